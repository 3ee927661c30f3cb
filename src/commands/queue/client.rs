//! Sends the requests of `queue` to the running bridge, and follows those that take long.

use std::path::Path;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::admin::client::{ControlClient, ControlError, ResponseLine, ask};
use crate::admin::queues::order::QueueOrder;
use crate::admin::request::Request;
use crate::admin::socket::INTERRUPT;
use crate::bridge::QueueStatus;
use crate::commands::progress::Progress;
use crate::text::counted;

/// How long an interrupted command waits for the exact count. A step with `--rate 1` takes a second.
const LAST_STEP: Duration = Duration::from_secs(5);

pub(super) async fn queues(socket: &Path) -> Result<Vec<QueueStatus>, String> {
    ask(socket, Request::QueueList).await.map_err(|error| error.to_string())
}

pub(super) async fn begin(socket: &Path, order: &QueueOrder) -> Result<ControlClient, String> {
    ControlClient::begin(socket, &Request::Queue(order.clone())).await.map_err(|error| error.to_string())
}

pub(super) async fn next(client: &mut ControlClient) -> Result<ResponseLine, String> {
    client.next().await.map_err(|error| error.to_string())
}

pub(super) fn understood<T: DeserializeOwned>(answer: Value, socket: &Path) -> Result<T, String> {
    let unknown = |_| ControlError::Unknown { socket: socket.display().to_string() }.to_string();
    serde_json::from_value(answer).map_err(unknown)
}

/// Ctrl+C and SIGTERM, which no longer end the process once this exists.
pub(super) struct Interruption([Signal; 2]);

impl Interruption {
    pub(super) fn listen() -> Result<Self, String> {
        let listen = |kind| signal(kind).map_err(|error| format!("signals can't be received: {error}"));
        Ok(Self([listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?]))
    }

    pub(super) async fn arrives(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// The result of an operation that reports only counts.
pub(super) struct Outcome {
    pub(super) result: Value,
    /// An error if it was interrupted, to be returned after the result has been printed.
    pub(super) completion: Result<(), String>,
}

/// Runs an operation with a progress bar. However it ends, the operator learns how many messages were `done`.
pub(super) async fn follow(socket: &Path, order: &QueueOrder, done: &str) -> Result<Outcome, String> {
    let total = if order.conditions.is_empty() { Progress::total(socket, &order.queue).await } else { None };
    let progress = Progress::begin(total.map(|total| order.limit.map_or(total, |limit| limit.min(total))));
    let (mut interruption, mut client) = (Interruption::listen()?, begin(socket, order).await?);
    let mut messages = 0;
    let mut read_result = async |client: &mut ControlClient| loop {
        match client.next().await? {
            ResponseLine::End(result) => return Ok::<_, ControlError>(result),
            ResponseLine::Progress(counts) => messages = counts["messages"].as_u64().unwrap_or(messages),
            ResponseLine::Begin(_) | ResponseLine::Item(_) => {}
        }
        progress.set_position(messages);
    };
    let mut end = tokio::select! {
        end = read_result(&mut client) => Some(end),
        () = interruption.arrives() => None,
    };
    if end.is_none() {
        client.tell(INTERRUPT).await;
        end = tokio::time::timeout(LAST_STEP, read_result(&mut client)).await.ok();
    }
    let so_far = format!("{done} before that: {} or more", counted(messages, "message"));
    match end {
        Some(Ok(result)) => {
            let rest = || Err("interrupted; the other messages stay where they are".to_owned());
            Ok(Outcome { completion: if result["interrupted"] == true { rest() } else { Ok(()) }, result })
        }
        Some(Err(error @ ControlError::NoAnswer { .. })) if !order.dry_run => Err(format!("{error}; {so_far}")),
        Some(Err(error)) => Err(error.to_string()),
        None => Err(format!("interrupted; {so_far}")),
    }
}
