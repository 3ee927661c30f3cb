//! The control socket: a Unix socket, accessible only to its owner, that exchanges lines of JSON. Each request is one
//! line.
//!
//! A response ends with `{"ok": …}` or `{"error": …}`. A long one first streams `{"begin": …}`, `{"item": …}` and
//! `{"progress": …}` lines. Timeouts apply to each line, not to the whole response, so a slow operation continues as
//! long as it makes progress.

use std::fmt::Display;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use msmq::net::Stop;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot, watch};

use super::read_gate::BlockingReadGate;
use super::reload::ReloadReply;
use super::request::{Request, UNKNOWN_REQUEST};
use super::{pin, queues, tap};
use crate::bridge::{Audience, BridgeView, Stopping, StoredNames};
use crate::config::LogLevel;
use crate::telemetry::log::LogHandle;

/// An error in opening the control socket.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the control socket {socket}: {source}")]
pub struct SocketError {
    /// The socket path.
    pub socket: String,
    /// The underlying I/O error.
    pub source: io::Error,
}

/// The maximum length of a request line, in bytes.
const MAX_REQUEST: u64 = 64 * 1024;
/// The maximum length of any other line, in either direction: enough for the record of a kept delivery of 512 MiB, the most
/// that RabbitMQ allows.
pub(crate) const MAX_LINE: u64 = 1 << 30;
/// The line with which a client ends a running move, replay or purge, and still gets its result.
pub(crate) const INTERRUPT: &[u8] = b"{\"interrupt\":true}\n";
/// How long to wait for a request. Also the interval of progress lines during a reload.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for each further line to be read or written.
pub(super) const LINE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long taps may take to write their last lines when the bridge stops.
const LAST_LINES: Duration = Duration::from_millis(500);

/// The listening control socket. Its file is removed on drop.
#[derive(Debug)]
pub struct ControlSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl ControlSocket {
    /// Opens the socket. A stale file from a killed bridge is replaced; a socket that is in use is not.
    pub fn bind(path: &Path) -> Result<Self, SocketError> {
        let failed = |source| SocketError { socket: path.display().to_string(), source };
        if std::os::unix::net::UnixStream::connect(path).is_ok() {
            return Err(failed(io::Error::new(io::ErrorKind::AddrInUse, "another bridge is listening on it")));
        }
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
        let listener = UnixListener::bind(path).map_err(|error| match error.kind() {
            // An older package's file names a folder that only systemd creates.
            kind @ io::ErrorKind::NotFound => failed(io::Error::new(
                kind,
                "its folder does not exist; create it, or remove the key admin.socket to have the socket in state_dir",
            )),
            _ => failed(error),
        })?;
        std::fs::set_permissions(path, Permissions::from_mode(0o600)).map_err(failed)?;
        Ok(Self { listener, path: path.to_owned() })
    }

    /// Serves requests until shutdown.
    pub async fn run(self, handler: ControlHandler, mut shutdown: Stop) {
        loop {
            let stream = tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        tracing::warn!(event = "control_failed", reason = %error, "cannot accept a connection on the control socket");
                        tokio::time::sleep(Duration::from_millis(100)).await;
                        continue;
                    }
                },
                () = shutdown.requested() => break,
            };
            tokio::spawn(attend(stream, handler.clone()));
        }
        handler.stopping.send_replace(());
        let _ = tokio::time::timeout(LAST_LINES, handler.stopping.closed()).await;
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If removal fails, the next start replaces the file.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A handler of control socket requests.
trait RequestHandler {
    /// Handles a request and writes its whole response.
    async fn answer(&self, request: Request, lines: &mut JsonLines) -> io::Result<()>;
}

/// The control socket's request handler for a running bridge. Cheap to clone.
#[derive(Clone)]
pub struct ControlHandler {
    view: Arc<BridgeView>,
    reload: mpsc::Sender<ReloadReply>,
    log: LogHandle,
    turn: BlockingReadGate,
    /// Changes when the bridge stops. Each tap holds a receiver.
    stopping: watch::Sender<()>,
}

impl RequestHandler for ControlHandler {
    async fn answer(&self, request: Request, lines: &mut JsonLines) -> io::Result<()> {
        let view = &self.view;
        match request {
            Request::Status => self.read(|view| json!({ "ok": view.status(Audience::Operator) }), lines).await,
            Request::Senders => self.read(|view| json!({ "ok": view.senders() }), lines).await,
            Request::Reload => self.reload(lines).await,
            Request::LogLevel { level } => {
                let level = level.parse::<LogLevel>().inspect(|level| self.log.change_level(*level));
                lines.send(&last_line(level.map(|level| json!({ "log_level": level.word() })))).await
            }
            Request::QueueList => self.read(|view| json!({ "ok": view.queues() }), lines).await,
            Request::QueueImport { queue } => queues::import(view, &queue, lines).await,
            Request::RouteResend { route } => {
                lines.send(&last_line(view.give_up_takeover(&route).map(|()| json!({ "route": route })))).await
            }
            Request::StoredNames => self.read(|view| last_line(StoredNames::of_store(view.store())), lines).await,
            Request::StorePin => pin::answer(view, lines).await,
            Request::Tap { route, bodies } => tap::answer(view, route, bodies, self.stopping.subscribe(), lines).await,
            Request::Queue(order) => queues::carry_out(view, order, lines).await,
        }
    }
}

/// Returns the line that ends a response.
fn last_line(result: Result<impl Serialize, impl Display>) -> Value {
    result.map_or_else(|error| json!({ "error": error.to_string() }), |value| json!({ "ok": value }))
}

impl ControlHandler {
    /// Creates the handler from the bridge's view, the channel for reload requests and the log handle.
    pub fn new(view: Arc<BridgeView>, reload: mpsc::Sender<ReloadReply>, log: LogHandle) -> Self {
        Self { view, reload, log, turn: BlockingReadGate::new(), stopping: watch::Sender::new(()) }
    }

    /// Responds with a line that has to be read from the store, off the event loop.
    async fn read(
        &self,
        line: impl FnOnce(&BridgeView) -> Value + Send + 'static,
        lines: &mut JsonLines,
    ) -> io::Result<()> {
        let view = Arc::clone(&self.view);
        let read = self.turn.read(move || line(&view)).await;
        lines.send(&read.unwrap_or_else(|error| json!({ "error": error.to_string() }))).await
    }

    /// Requests a reload and responds with its report. Sends progress lines meanwhile, since the files may be on a slow
    /// network file system.
    async fn reload(&self, lines: &mut JsonLines) -> io::Result<()> {
        let keys_before = self.view.key_use();
        let (asked, mut answer) = oneshot::channel();
        let stopping = || json!({ "error": Stopping.to_string() });
        if self.reload.send(asked).await.is_err() {
            return lines.send(&stopping()).await;
        }
        loop {
            let outcome = tokio::select! {
                outcome = &mut answer => outcome,
                () = tokio::time::sleep(REQUEST_TIMEOUT) => {
                    lines.send(&json!({ "progress": "reading" })).await?;
                    continue;
                }
            };
            let end = match outcome {
                Ok(Ok(report)) => json!({ "ok": report.with_key_changes(&keys_before, &self.view.key_use()) }),
                Ok(Err(Stopping)) | Err(_) => stopping(),
            };
            return lines.send(&end).await;
        }
    }
}

/// A connection that reads and writes lines of JSON, with timeouts.
pub(crate) struct JsonLines {
    reader: BufReader<OwnedReadHalf>,
    /// The beginning of a line whose read was cancelled.
    partial: Vec<u8>,
    writer: OwnedWriteHalf,
}

impl JsonLines {
    pub(crate) fn new(stream: UnixStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self { reader: BufReader::new(reader), partial: Vec::new(), writer }
    }

    /// Reads the next line; `None` at the end of the stream. The last line may lack its line feed. A line longer than
    /// `most` is truncated to `most + 1` bytes. Cancel safe.
    pub(crate) async fn receive(&mut self, most: u64, timeout: Duration) -> io::Result<Option<Vec<u8>>> {
        let mut limited = (&mut self.reader).take((most + 1).saturating_sub(self.partial.len() as u64));
        let read = tokio::time::timeout(timeout, limited.read_until(b'\n', &mut self.partial));
        read.await.map_err(|_| too_slow(timeout))??;
        Ok(Some(std::mem::take(&mut self.partial)).filter(|line| !line.is_empty()))
    }

    /// Reads the next line of a multi-line exchange.
    pub(crate) async fn receive_more(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.receive(MAX_LINE, LINE_TIMEOUT).await
    }

    /// Returns whether the client has sent [`INTERRUPT`], without waiting for it.
    pub(crate) fn is_interrupted(&mut self) -> bool {
        let is_interrupted = matches!(self.reader.fill_buf().now_or_never(), Some(Ok(it)) if it.starts_with(INTERRUPT));
        if is_interrupted {
            self.reader.consume(INTERRUPT.len());
        }
        is_interrupted
    }

    pub(crate) async fn send(&mut self, value: &Value) -> io::Result<()> {
        self.send_line(format!("{value}\n").as_bytes()).await
    }

    /// Returns the raw reader and writer, which have no timeouts.
    pub(super) const fn halves(&mut self) -> (&mut BufReader<OwnedReadHalf>, &mut OwnedWriteHalf) {
        (&mut self.reader, &mut self.writer)
    }

    /// Writes a line that already ends with a line feed.
    pub(crate) async fn send_line(&mut self, line: &[u8]) -> io::Result<()> {
        // Use the long timeout, because the reader may do work for each line.
        let sent = tokio::time::timeout(LINE_TIMEOUT, self.writer.write_all(line));
        sent.await.map_err(|_| too_slow(LINE_TIMEOUT))?
    }
}

fn too_slow(timeout: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("timed out after {timeout:?}"))
}

/// Serves one connection, and logs its failure.
async fn attend(stream: UnixStream, answers: impl RequestHandler) {
    match converse(stream, answers).await {
        Ok(()) => {}
        Err(error) => {
            tracing::debug!(event = "control_failed", reason = %error, "a control socket connection failed");
        }
    }
}

async fn converse(stream: UnixStream, answers: impl RequestHandler) -> io::Result<()> {
    let mut lines = JsonLines::new(stream);
    while let Some(line) = lines.receive(MAX_REQUEST, REQUEST_TIMEOUT).await? {
        if line.len() as u64 > MAX_REQUEST {
            let why = format!("a request may have at most {MAX_REQUEST} bytes, including its line feed");
            // Close the connection, because the start of the next request is unknown.
            return lines.send(&json!({ "error": why })).await;
        }
        match serde_json::from_slice(&line) {
            Ok(request @ Request::Tap { .. }) => return answers.answer(request, &mut lines).await,
            Ok(request) => answers.answer(request, &mut lines).await?,
            Err(error) => lines.send(&json!({ "error": format!("{UNKNOWN_REQUEST}: {error}") })).await?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A handler that answers every request with this value.
    struct FixedResponse(Value);

    impl RequestHandler for FixedResponse {
        async fn answer(&self, _: Request, lines: &mut JsonLines) -> io::Result<()> {
            lines.send(&json!({ "ok": self.0 })).await
        }
    }

    /// Sends these bytes and returns the response lines.
    async fn answers(bytes: &[u8]) -> Vec<Value> {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let served = tokio::spawn(async { converse(ours, FixedResponse(json!("report"))).await });
        theirs.write_all(bytes).await.unwrap();
        theirs.shutdown().await.unwrap();
        served.await.unwrap().unwrap();
        let mut lines = BufReader::new(theirs).lines();
        let mut answers = Vec::new();
        while let Ok(Some(line)) = lines.next_line().await {
            answers.push(serde_json::from_str(&line).unwrap());
        }
        answers
    }

    #[tokio::test]
    async fn every_request_gets_a_response_and_invalid_ones_get_an_error() {
        const STATUS: &[u8] = b"{\"command\":\"status\"}\n";
        let ok = || json!({ "ok": "report" });
        assert_eq!(answers(STATUS).await, [ok()]);
        assert_eq!(answers(&STATUS[..STATUS.len() - 1]).await, [ok()], "the last line needs no line feed");
        for oddity in [&b"\xFF\xFE\n"[..], b"\n", b"{\"command\":\"\xC3\x28\"}\n", b"GET / HTTP/1.1\r\n", b"\0\n"] {
            let answers = answers(&[oddity, STATUS].concat()).await;
            let sentence = answers[0]["error"].as_str().unwrap();
            assert!(sentence.starts_with("not a request: "), "{sentence}");
            assert_eq!(answers[1..], [ok()], "the next request is understood");
        }
    }

    #[tokio::test]
    async fn an_overlong_request_is_refused_and_not_buffered() {
        let longest = format!("{:>width$}\n", "{\"command\":\"status\"}", width = MAX_REQUEST as usize - 1);
        assert_eq!(answers(longest.repeat(2).as_bytes()).await, [json!({ "ok": "report" }), json!({ "ok": "report" })]);
        let answers = answers(format!(" {longest}").as_bytes()).await;
        assert!(answers[0]["error"].as_str().unwrap().contains("at most 65536 bytes"), "{answers:?}");
        assert_eq!(answers.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_reads_is_dropped() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let report = "x".repeat(1 << 20);
        let served = tokio::spawn(attend(ours, FixedResponse(json!(report))));
        theirs.write_all(b"{\"command\":\"status\"}\n").await.unwrap();
        // In virtual time, fail after two minutes if the client is never dropped.
        tokio::time::timeout(Duration::from_mins(2), served).await.unwrap().unwrap();
    }
}
