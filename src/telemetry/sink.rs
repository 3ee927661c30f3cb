//! Writes log lines on a background thread.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use parking_lot::{Condvar, Mutex};

use super::journal::Journal;

/// A rendered log line, ready to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The text for stderr, including its line feed.
    pub line: String,
    /// The datagram for the journal. If it is present, `line` is written only if sending fails.
    pub datagram: Option<Vec<u8>>,
}

impl Record {
    fn size(&self) -> usize {
        self.line.len() + self.datagram.as_ref().map_or(0, Vec::len)
    }
}

/// A destination for rendered log lines.
pub trait Sink: Send + Sync {
    /// Queues a line without blocking. Returns `false` if the sink is full.
    fn put(&self, record: Record) -> bool;

    /// Waits up to `timeout` for all queued lines to be written.
    fn flush(&self, timeout: Duration);
}

/// A sink that writes on its own thread, so that a blocked pipe stalls only the log.
pub(super) struct BackgroundSink {
    queue: Arc<Queue>,
}

/// The most bytes that may wait for the writer thread. Lines beyond that are dropped and counted.
const MAX_WAITING: usize = 4 << 20;

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    /// Signals that lines were queued, or that all lines are written.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    records: VecDeque<Record>,
    bytes: usize,
    is_writing: bool,
    is_closed: bool,
}

impl BackgroundSink {
    pub(super) fn start(out: impl Write + Send + 'static, journal: Option<Journal>) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let of_thread = Arc::clone(&queue);
        thread::Builder::new().name("log".to_owned()).spawn(move || of_thread.write_to(out, journal.as_ref()))?;
        Ok(Self { queue })
    }
}

impl Sink for BackgroundSink {
    fn put(&self, record: Record) -> bool {
        let mut state = self.queue.state.lock();
        if state.bytes + record.size() > MAX_WAITING {
            return false;
        }
        state.bytes += record.size();
        state.records.push_back(record);
        drop(state);
        self.queue.changed.notify_all();
        true
    }

    fn flush(&self, timeout: Duration) {
        let mut state = self.queue.state.lock();
        let is_busy = |state: &mut State| !state.records.is_empty() || state.is_writing;
        self.queue.changed.wait_while_for(&mut state, is_busy, timeout);
    }
}

impl Drop for BackgroundSink {
    fn drop(&mut self) {
        self.queue.state.lock().is_closed = true;
        self.queue.changed.notify_all();
    }
}

impl fmt::Debug for BackgroundSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Background")
    }
}

impl Queue {
    fn write_to(&self, mut out: impl Write, journal: Option<&Journal>) {
        while let Some(records) = self.next_records() {
            for Record { line, datagram } in records {
                let sent = journal.zip(datagram).is_some_and(|(journal, datagram)| journal.send(&datagram).is_ok());
                if !sent {
                    write_line(&mut out, line.as_bytes());
                }
            }
        }
    }

    /// Waits for lines. `None` once there will be no more.
    fn next_records(&self) -> Option<VecDeque<Record>> {
        let mut state = self.state.lock();
        state.is_writing = false;
        self.changed.notify_all();
        let has_nothing = |state: &mut State| state.records.is_empty() && !state.is_closed;
        self.changed.wait_while(&mut state, has_nothing);
        if state.records.is_empty() {
            return None;
        }
        state.is_writing = true;
        state.bytes = 0;
        Some(std::mem::take(&mut state.records))
    }
}

/// Writes a line on a best-effort basis. Errors are ignored, because there is nowhere to report them.
fn write_line(out: &mut impl Write, mut rest: &[u8]) {
    // Retry briefly: another process that shares stderr may have made it non-blocking.
    const TIMEOUT: Duration = Duration::from_millis(10);
    let mut attempts_left = 100;
    while !rest.is_empty() {
        match out.write(rest) {
            Ok(0) => return,
            Ok(written) => rest = rest.get(written..).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && attempts_left > 0 => {
                attempts_left -= 1;
                thread::sleep(TIMEOUT);
            }
            Err(_) => return,
        }
    }
}
