//! The control socket: a Unix socket, accessible only to its owner, that exchanges lines of JSON. Each request is one
//! line.
//!
//! A response ends with `{"ok": …}` or `{"error": …}`. A long one first streams `{"begin": …}`, `{"item": …}` and
//! `{"progress": …}` lines. Timeouts apply to each line, not to the whole response, so a slow operation continues as
//! long as it makes progress.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use msmq::net::Stop;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot, watch};

use super::pin::{self, PinRequest};
use super::queues::order::QueueOrder;
use super::queues::{self};
use super::read_gate::BlockingReadGate;
use super::reload::{ReloadAnswer, ReloadReply};
use super::resend::{self, ResendRequest};
use super::stored_names::{self, NamesRequest};
use super::tap::{self, TapRequest};
use crate::bridge::{Audience, BridgeView, StatusReport, Stopping};
use crate::config::LogLevel;
use crate::telemetry::log::LogHandle;

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub enum Request {
    /// Get the report that `mqbridge status` shows.
    Status,
    /// Reload the configuration.
    Reload,
    /// Change the log level until the next reload.
    LogLevel {
        /// `error`, `warn`, `info`, `debug` or `trace`.
        level: String,
    },
    /// List all queues in the store.
    QueueList,
    /// Show the first messages of a queue.
    QueuePeek {
        /// The queue name.
        queue: String,
        /// The most messages to show.
        limit: u64,
    },
    /// Show the first messages of a queue, with their bodies.
    QueuePeekBodies {
        /// The queue name.
        queue: String,
        /// The most messages to show.
        limit: u64,
    },
    /// Move messages from one queue to another.
    QueueMove {
        /// The source queue.
        from: String,
        /// The target queue.
        to: String,
        /// `FIELD=VALUE` conditions, all of which a message must meet.
        conditions: Vec<String>,
        /// The most messages to move.
        limit: Option<u64>,
        /// The most messages to move per second.
        rate: Option<u32>,
        /// Count the matching messages without moving them.
        dry_run: bool,
    },
    /// Remove all messages from a queue.
    QueuePurge {
        /// The queue name.
        queue: String,
    },
    /// Stream all messages of a queue as export records.
    QueueExport {
        /// The queue name.
        queue: String,
    },
    /// Import messages. One record per line follows, and then `{"end": true}`.
    QueueImport {
        /// The target queue.
        queue: String,
    },
}

/// Why a request to the control socket failed.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The connection to the socket failed.
    #[error(
        "no bridge answers at {socket}: {source}; is the service or \"mqbridge run\" running, and are you its user or root?"
    )]
    NotRunning {
        /// The socket path.
        socket: String,
        /// The connection error.
        source: io::Error,
    },
    /// The connection broke or timed out before the response was complete.
    #[error("the bridge at {socket} did not answer: {source}")]
    NoAnswer {
        /// The socket path.
        socket: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The response was not understood, probably because the bridge is of another version.
    #[error(
        "cannot understand the answer of the bridge at {socket}; check that it is the same version as this \
         command"
    )]
    Unknown {
        /// The socket path.
        socket: String,
    },
    /// The bridge does not know the request.
    #[error("the running bridge is older than this command, and has changed nothing; restart it")]
    OlderBridge,
    /// The bridge responded with an error.
    #[error("{0}")]
    Refused(String),
}

/// How every version begins its answer to a request that it does not know. This is part of the protocol.
const UNKNOWN_REQUEST: &str = "not a request";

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
const LINE_TIMEOUT: Duration = Duration::from_mins(1);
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
    pub async fn run(self, desk: ControlHandler, mut shutdown: Stop) {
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
            tokio::spawn(attend(stream, desk.clone()));
        }
        desk.stopping.send_replace(());
        let _ = tokio::time::timeout(LAST_LINES, desk.stopping.closed()).await;
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        // If removal fails, the next start replaces the file.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A handler of control socket requests.
pub(crate) trait RequestHandler {
    /// Handles a request and writes its whole response.
    async fn answer(&self, request: Request, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()>;

    /// Handles a [`PinRequest`].
    async fn pin(&self, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()>;

    /// Handles a [`TapRequest`].
    async fn tap(&self, request: TapRequest, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()>;

    /// Handles a [`QueueOrder`].
    async fn order(&self, order: QueueOrder, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()>;

    /// Returns the response to a [`NamesRequest`].
    async fn stored_names(&self) -> Value;

    /// Returns the response to a [`ResendRequest`].
    fn resend(&self, request: ResendRequest) -> Value;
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
    async fn answer(&self, request: Request, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
        match request {
            Request::Status => self.read(|view| view.full_status(Audience::Operator), lines).await,
            Request::QueueList => self.read(BridgeView::queues, lines).await,
            Request::Reload => self.reload(lines).await,
            Request::LogLevel { level } => match level.parse::<LogLevel>() {
                Ok(level) => {
                    self.log.change_level(level);
                    lines.send(&json!({ "ok": { "log_level": level.word() } })).await
                }
                Err(error) => lines.send(&json!({ "error": error.to_string() })).await,
            },
            request => queues::answer(&self.view, request, lines).await,
        }
    }

    async fn pin(&self, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
        pin::answer(&self.view, lines).await
    }

    async fn tap(&self, request: TapRequest, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
        tap::answer(&self.view, request, self.stopping.subscribe(), lines).await
    }

    async fn order(&self, order: QueueOrder, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
        queues::carry_out(&self.view, order, lines).await
    }

    fn resend(&self, request: ResendRequest) -> Value {
        resend::answer(&self.view, request)
    }

    async fn stored_names(&self) -> Value {
        let view = Arc::clone(&self.view);
        let read = self.turn.read(move || stored_names::answer(&view)).await;
        read.unwrap_or_else(|error| json!({ "error": error.to_string() }))
    }
}

impl ControlHandler {
    /// Creates the handler from the bridge's view, the channel for reload requests and the log handle.
    pub fn new(view: Arc<BridgeView>, reload: mpsc::Sender<ReloadReply>, log: LogHandle) -> Self {
        Self { view, reload, log, turn: BlockingReadGate::new(), stopping: watch::Sender::new(()) }
    }

    /// Responds with a value that has to be read from the store, off the event loop.
    async fn read<T: Serialize>(
        &self,
        what: impl FnOnce(&BridgeView) -> T + Send + 'static,
        lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>,
    ) -> io::Result<()> {
        let view = Arc::clone(&self.view);
        let end = match self.turn.read(move || json!({ "ok": what(&view) })).await {
            Ok(end) => end,
            Err(error) => json!({ "error": error.to_string() }),
        };
        lines.send(&end).await
    }

    /// Requests a reload and responds with its report. Sends progress lines meanwhile, since the files may be on a slow
    /// network file system.
    async fn reload(&self, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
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
                Ok(Ok(report)) => json!({ "ok": ReloadAnswer::new(report, &keys_before, &self.view.key_use()) }),
                Ok(Err(Stopping)) | Err(_) => stopping(),
            };
            return lines.send(&end).await;
        }
    }
}

/// A connection that reads and writes lines of JSON, with timeouts.
pub(crate) struct JsonLines<R, W> {
    reader: BufReader<R>,
    /// The beginning of a line whose read was cancelled.
    partial: Vec<u8>,
    writer: W,
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> JsonLines<R, W> {
    pub(crate) fn new(reader: R, writer: W) -> Self {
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
    pub(super) const fn halves(&mut self) -> (&mut BufReader<R>, &mut W) {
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
    let (reader, writer) = stream.into_split();
    let mut lines = JsonLines::new(reader, writer);
    while let Some(line) = lines.receive(MAX_REQUEST, REQUEST_TIMEOUT).await? {
        if line.len() as u64 > MAX_REQUEST {
            let why = format!("a request may have at most {MAX_REQUEST} bytes, including its line feed");
            // Close the connection, because the start of the next request is unknown.
            return lines.send(&json!({ "error": why })).await;
        }
        match serde_json::from_slice(&line) {
            Ok(request) => answers.answer(request, &mut lines).await?,
            Err(_) if serde_json::from_slice::<PinRequest>(&line).is_ok() => answers.pin(&mut lines).await?,
            Err(_) if serde_json::from_slice::<NamesRequest>(&line).is_ok() => {
                lines.send(&answers.stored_names().await).await?;
            }
            Err(_) if let Ok(order) = serde_json::from_slice(&line) => answers.order(order, &mut lines).await?,
            Err(_) if let Ok(request) = serde_json::from_slice(&line) => lines.send(&answers.resend(request)).await?,
            Err(error) => match serde_json::from_slice(&line) {
                Ok(request) => return answers.tap(request, &mut lines).await,
                Err(_) => lines.send(&json!({ "error": format!("{UNKNOWN_REQUEST}: {error}") })).await?,
            },
        }
    }
    Ok(())
}

/// Asks a running bridge for its status.
pub async fn ask_status(path: &Path) -> Result<StatusReport, ControlError> {
    ask_process(path).await.map(|(report, _)| report)
}

/// Asks a running bridge for its status, and also returns its process id if that is known.
pub(crate) async fn ask_process(path: &Path) -> Result<(StatusReport, Option<i32>), ControlError> {
    let mut conversation = ControlClient::begin(path, &Request::Status).await?;
    let answer = conversation.end().await?;
    let report =
        serde_json::from_value(answer).map_err(|_| ControlError::Unknown { socket: path.display().to_string() })?;
    Ok((report, conversation.process))
}

/// Sends a request and returns the final result.
pub(crate) async fn ask(path: &Path, request: impl Serialize) -> Result<Value, ControlError> {
    ControlClient::begin(path, &request).await?.end().await
}

/// The client side of a request to a running bridge.
pub(crate) struct ControlClient {
    socket: String,
    /// The bridge's process id; `None` if it runs in another PID namespace.
    process: Option<i32>,
    lines: JsonLines<OwnedReadHalf, OwnedWriteHalf>,
}

/// One line of a response from the control socket.
#[derive(Debug)]
pub(crate) enum ResponseLine {
    /// The header that precedes the items.
    Begin(Value),
    /// One item, such as a message.
    Item(Value),
    /// A progress update.
    Progress(Value),
    /// The final result.
    End(Value),
}

impl ControlClient {
    pub(crate) async fn begin(path: &Path, request: &impl Serialize) -> Result<Self, ControlError> {
        let socket = path.display().to_string();
        let stream = UnixStream::connect(path).await;
        let stream = stream.map_err(|source| ControlError::NotRunning { socket: socket.clone(), source })?;
        let process = stream.peer_cred().ok().and_then(|peer| peer.pid()).filter(|&pid| pid > 0);
        let (reader, writer) = stream.into_split();
        let mut conversation = Self { socket, process, lines: JsonLines::new(reader, writer) };
        let request = serde_json::to_value(request).unwrap_or_default();
        conversation.lines.send(&request).await.map_err(|source| conversation.no_answer(source))?;
        Ok(conversation)
    }

    /// Sends a further line of a request. Returns `false` if the bridge no longer reads, in which case it has already
    /// responded.
    pub(crate) async fn tell(&mut self, line: &[u8]) -> bool {
        self.lines.send_line(line).await.is_ok()
    }

    /// Skips to the final result and returns it.
    async fn end(&mut self) -> Result<Value, ControlError> {
        loop {
            if let ResponseLine::End(answer) = self.next().await? {
                return Ok(answer);
            }
        }
    }

    /// Reads the next line of the response.
    pub(crate) async fn next(&mut self) -> Result<ResponseLine, ControlError> {
        let unknown = || ControlError::Unknown { socket: self.socket.clone() };
        let line = self.lines.receive(MAX_LINE, LINE_TIMEOUT).await.map_err(|source| self.no_answer(source))?;
        // A line without its line feed is a truncated response, even if it parses.
        let line = line
            .filter(|line| line.ends_with(b"\n"))
            .ok_or_else(|| self.no_answer(io::Error::new(io::ErrorKind::UnexpectedEof, "the answer was cut off")))?;
        let mut answer: Value = serde_json::from_slice(&line).map_err(|_| unknown())?;
        let mut part = |key: &str| answer.get_mut(key).map(Value::take);
        if let Some(error) = part("error") {
            return Err(match error.as_str().unwrap_or("no answer") {
                why if why.starts_with(UNKNOWN_REQUEST) => ControlError::OlderBridge,
                why => ControlError::Refused(why.to_owned()),
            });
        }
        None.or_else(|| part("begin").map(ResponseLine::Begin))
            .or_else(|| part("item").map(ResponseLine::Item))
            .or_else(|| part("progress").map(ResponseLine::Progress))
            .or_else(|| part("ok").map(ResponseLine::End))
            .ok_or_else(unknown)
    }

    fn no_answer(&self, source: io::Error) -> ControlError {
        ControlError::NoAnswer { socket: self.socket.clone(), source }
    }

    /// Returns the error for an unexpected response.
    pub(crate) fn unknown(&self) -> ControlError {
        ControlError::Unknown { socket: self.socket.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A handler that answers every request with this value.
    struct FixedResponse(Value);

    impl RequestHandler for FixedResponse {
        async fn answer(&self, _: Request, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
            lines.send(&json!({ "ok": self.0 })).await
        }

        async fn pin(&self, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
            self.answer(Request::Status, lines).await
        }

        async fn tap(&self, _: TapRequest, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
            self.answer(Request::Status, lines).await
        }

        async fn order(&self, _: QueueOrder, lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>) -> io::Result<()> {
            self.answer(Request::Status, lines).await
        }

        fn resend(&self, _: ResendRequest) -> Value {
            json!({ "ok": self.0 })
        }

        async fn stored_names(&self) -> Value {
            json!({ "ok": self.0 })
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
    async fn truncated_and_unrecognised_responses_give_distinct_errors() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control.sock");
        let listener = UnixListener::bind(&path).unwrap();
        for (answer, what) in [("{\"ok\": {\"ver", "cut off"), ("", "cut off"), ("{\"so\": 1}\n", "the same version")] {
            let served = async {
                let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
                BufReader::new(reader).lines().next_line().await.unwrap();
                writer.write_all(answer.as_bytes()).await.unwrap();
            };
            let (error, ()) = tokio::join!(ask(&path, Request::Status), served);
            let error = error.unwrap_err().to_string();
            assert!(error.contains(what), "{answer:?}: {error}");
        }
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
