//! Captures the log separately for each test thread.

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::Once;

thread_local! {
    static TEXT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Installs the global subscriber. Call it before the code under test logs, because `tracing` caches for all threads
/// whether an event is enabled.
pub fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| tracing_subscriber::fmt().with_ansi(false).with_writer(|| ThreadLogWriter).init());
}

/// Returns this thread's lines (`info` and above) that contain `what`, and discards the others.
pub fn take_lines(what: &str) -> Vec<String> {
    let text = String::from_utf8(TEXT.take()).unwrap();
    text.lines().filter(|line| line.contains(what)).map(str::to_owned).collect()
}

struct ThreadLogWriter;

impl Write for ThreadLogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        TEXT.with_borrow_mut(|text| text.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
