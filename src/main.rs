//! The `mqbridge` program: the library's commands, with the RabbitMQ connector.

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use clap::builder::styling::AnsiColor;
use connector_amqp091::{Amqp091Connector, CHATTY_LOG_TARGETS};
use connector_api::Connector;
use mqbridge::commands::{BuiltInConnectors, CommandContext, Invocation};
use mqbridge::config::{ConnectorConfig, UriSource};
use mqbridge::daemon;

/// A message is allocated on one thread, stored on another and freed on a third. That causes lock contention in the C
/// library's allocator, especially musl's (docs/development/benchmarks.md, "The allocator").
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let shielded = daemon::shield_memory();
    let invocation = match Invocation::parse(std::env::args_os()) {
        Ok(invocation) => invocation,
        Err(exit) => return exit.into(),
    };
    let built_in = BuiltInConnectors { make_connector: connector, chatty_log_targets: &CHATTY_LOG_TARGETS };
    let mut context = CommandContext {
        out: &mut Highlighted::new(io::stdout()),
        err: &mut Highlighted::new(io::stderr()),
        environment: &|name| std::env::var(name).ok(),
        now: jiff::Timestamp::now(),
    };
    invocation.execute(&built_in, &shielded, &mut context).into()
}

fn connector(name: &str, config: &ConnectorConfig) -> Result<Arc<dyn Connector>, String> {
    match config {
        ConnectorConfig::Amqp091(config) => {
            let connector = Amqp091Connector::for_broker(name, config.with_uris(UriSource::brokers)?);
            Ok(Arc::new(connector.map_err(|error| error.to_string())?))
        }
    }
}

/// How the lines of `check` and `status` begin that a reader must not miss.
const HIGHLIGHTS: [(&str, AnsiColor); 5] = [
    ("OK: ", AnsiColor::Green),
    ("FAILED: ", AnsiColor::Red),
    ("ATTENTION: ", AnsiColor::Red),
    ("problem: ", AnsiColor::Red),
    ("! ", AnsiColor::Red),
];

/// Colours those lines on a terminal. The commands can't, because all that they print is escaped.
struct Highlighted<S> {
    stream: S,
    has_colour: bool,
}

impl<S: RawStream> Highlighted<S> {
    fn new(stream: S) -> Self {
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
