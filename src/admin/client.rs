//! The commands' side of the control socket.

use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::net::UnixStream;

use super::request::{Request, UNKNOWN_REQUEST};
use super::socket::{JsonLines, LINE_TIMEOUT, MAX_LINE};
use crate::bridge::Status;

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

/// Asks a running bridge for its status.
pub async fn ask_status(path: &Path) -> Result<Status, ControlError> {
    ask(path, Request::Status).await
}

/// Asks a running bridge for its status, and also returns its process id if that is known.
pub(crate) async fn ask_process(path: &Path) -> Result<(Status, Option<i32>), ControlError> {
    let mut conversation = ControlClient::begin(path, &Request::Status).await?;
    Ok((conversation.end().await?, conversation.process))
}

/// Sends a request and returns the final result.
pub(crate) async fn ask<T: DeserializeOwned>(path: &Path, request: Request) -> Result<T, ControlError> {
    ControlClient::begin(path, &request).await?.end().await
}

/// The client side of a request to a running bridge.
pub(crate) struct ControlClient {
    socket: String,
    /// The bridge's process id; `None` if it runs in another PID namespace.
    process: Option<i32>,
    lines: JsonLines,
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
    pub(crate) async fn begin(path: &Path, request: &Request) -> Result<Self, ControlError> {
        let socket = path.display().to_string();
        let stream = UnixStream::connect(path).await;
        let stream = stream.map_err(|source| ControlError::NotRunning { socket: socket.clone(), source })?;
        let process = stream.peer_cred().ok().and_then(|peer| peer.pid()).filter(|&pid| pid > 0);
        let mut conversation = Self { socket, process, lines: JsonLines::new(stream) };
        conversation.lines.send(&json!(request)).await.map_err(|source| conversation.no_answer(source))?;
        Ok(conversation)
    }

    /// Sends a further line of a request. Returns `false` if the bridge no longer reads, in which case it has already
    /// responded.
    pub(crate) async fn tell(&mut self, line: &[u8]) -> bool {
        self.lines.send_line(line).await.is_ok()
    }

    /// Skips to the final result and returns it.
    async fn end<T: DeserializeOwned>(&mut self) -> Result<T, ControlError> {
        loop {
            if let ResponseLine::End(answer) = self.next().await? {
                return serde_json::from_value(answer).map_err(|_| self.unknown());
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
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn truncated_and_unrecognised_responses_give_distinct_errors() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control.sock");
        let listener = UnixListener::bind(&path).unwrap();
        for (answer, what) in [
            ("{\"ok\": {\"ver", "cut off"),
            ("", "cut off"),
            ("{\"so\": 1}\n", "the same version"),
            ("{\"error\": \"not a request: x\"}\n", "is older than this command"),
        ] {
            let served = async {
                let (reader, mut writer) = listener.accept().await.unwrap().0.into_split();
                BufReader::new(reader).lines().next_line().await.unwrap();
                writer.write_all(answer.as_bytes()).await.unwrap();
            };
            let (error, ()) = tokio::join!(ask::<Value>(&path, Request::Status), served);
            let error = error.unwrap_err().to_string();
            assert!(error.contains(what), "{answer:?}: {error}");
        }
    }
}
