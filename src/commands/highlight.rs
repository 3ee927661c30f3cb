//! Colours the lines of `check` and `status` that a reader must not miss.

use std::io::{self, Write};

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::AnsiColor;

/// How those lines begin.
const HIGHLIGHTS: [(&str, AnsiColor); 5] = [
    ("OK: ", AnsiColor::Green),
    ("FAILED: ", AnsiColor::Red),
    ("ATTENTION: ", AnsiColor::Red),
    ("problem: ", AnsiColor::Red),
    ("! ", AnsiColor::Red),
];

/// Colours those lines on a terminal. The commands can't, because all that they print is escaped.
pub(super) struct Highlighted<S> {
    stream: S,
    has_colour: bool,
}

impl<S: RawStream> Highlighted<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { has_colour: stream.is_terminal() && AutoStream::choice(&stream) != ColorChoice::Never, stream }
    }
}

impl<S: Write> Write for Highlighted<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.has_colour {
            return self.stream.write(bytes);
        }
        for line in String::from_utf8_lossy(bytes).split_inclusive('\n') {
            let style = HIGHLIGHTS.iter().find(|(start, _)| line.starts_with(start)).map(|(_, it)| it.on_default());
            match style.zip(line.strip_suffix('\n')) {
                Some((style, line)) => writeln!(self.stream, "{style}{line}{style:#}")?,
                None => self.stream.write_all(line.as_bytes())?,
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}
