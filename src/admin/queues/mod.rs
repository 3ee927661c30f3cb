//! Control socket handlers for the queue commands.

mod import;
pub(crate) mod order;
pub(crate) mod record;

use std::io;

use serde_json::{Value, json};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use self::order::{QueueAction, QueueOrder};
use super::socket::{JsonLines, Request};
pub(crate) use crate::bridge::PeekedMessage;
use crate::bridge::{BridgeView, Export, Move, Peek, PeekDetail, Purge, QueueError, Replay, RoutedRecord, Summary};

type Socket = JsonLines<OwnedReadHalf, OwnedWriteHalf>;

/// Why a request ends without a result.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Queue(#[from] QueueError),
    #[error("{0}")]
    Other(String),
}

/// Handles a released request about a queue.
pub(in crate::admin) async fn answer(view: &BridgeView, request: Request, lines: &mut Socket) -> io::Result<()> {
    let end = match request {
        Request::QueueImport { queue } => import::run(view.internal(), &queue, lines).await,
        request => match QueueOrder::of_released(request) {
            Some(order) => run(view, order, lines).await,
            None => Err(Failure::Other("not a queue request".to_owned())),
        },
    };
    finish(end, lines).await
}

/// Handles an order. If the client disconnects, the operation ends; completed steps are not undone.
pub(in crate::admin) async fn carry_out(view: &BridgeView, order: QueueOrder, lines: &mut Socket) -> io::Result<()> {
    finish(run(view, order, lines).await, lines).await
}

async fn finish(end: Result<Value, Failure>, lines: &mut Socket) -> io::Result<()> {
    match end {
        Ok(end) => lines.send(&json!({ "ok": end })).await,
        Err(Failure::Socket(error)) => Err(error),
        Err(why) => lines.send(&json!({ "error": why.to_string() })).await,
    }
}

async fn run(view: &BridgeView, order: QueueOrder, lines: &mut Socket) -> Result<Value, Failure> {
    let (queues, name) = (view.internal(), &order.queue);
    let selector = order.selector().map_err(|error| Failure::Other(error.to_string()))?;
    match order.action {
        QueueAction::Summarize => drive(queues.begin_summary(name, &selector)?, "counted", lines).await,
        QueueAction::Peek { body } => peek(queues.peek_selected(name, &selector)?, order.limit, body, lines).await,
        QueueAction::Export => export(view, queues.export_selected(name, &selector)?, lines).await,
        QueueAction::Move { to } => drive(queues.move_selected(name, &to, selector)?, "moved", lines).await,
        QueueAction::Replay => drive(queues.replay_selected(name, selector)?, "replayed", lines).await,
        QueueAction::Purge => drive(queues.purge_selected(name, selector)?, "removed", lines).await,
    }
}

async fn peek(mut peek: Peek, limit: Option<u64>, body: PeekDetail, lines: &mut Socket) -> Result<Value, Failure> {
    while let Some(found) = peek.step(limit.unwrap_or(u64::MAX), body).await? {
        match found {
            Some(message) => lines.send(&json!({ "item": message })).await?,
            None => searching(lines).await?,
        }
    }
    Ok(json!({ "left": peek.left() }))
}

async fn export(view: &BridgeView, mut export: Export, lines: &mut Socket) -> Result<Value, Failure> {
    let guid = view.guid().to_string();
    lines.send(&json!({ "begin": { "queue": export.queue(), "queue_manager": guid } })).await?;
    while let Some((queue, records)) = export.step()? {
        if records.is_empty() {
            searching(lines).await?;
        }
        for RoutedRecord { record, route } in records {
            lines.send(&json!({ "item": record::write_from(&record, route, queue.clone()) })).await?;
        }
    }
    Ok(json!({ "unreadable": export.unreadable() }))
}

/// Keeps the client, and the routes on this thread, going while no message matches.
async fn searching(lines: &mut Socket) -> io::Result<()> {
    tokio::task::yield_now().await;
    lines.send(&json!({ "progress": "searching" })).await
}

/// An operation that reports only counts.
trait Operation {
    async fn advance(&mut self) -> Result<bool, QueueError>;

    /// Returns an object with the key `messages`.
    fn progress(&self) -> Value;

    fn result(&self) -> Value {
        self.progress()
    }
}

/// Runs an operation until it ends or the client interrupts it. It is dropped, and so logged, before the client returns.
async fn drive(mut operation: impl Operation, done: &str, lines: &mut Socket) -> Result<Value, Failure> {
    loop {
        match operation.advance().await {
            Ok(true) => lines.send(&json!({ "progress": operation.progress() })).await?,
            Ok(false) => return Ok(operation.result()),
            Err(error) => return Err(so_far(&error, operation.progress()["messages"].as_u64().unwrap_or(0), done)),
        }
        // A step in which nothing matches waits for nothing.
        tokio::task::yield_now().await;
        if lines.is_interrupted() {
            let mut result = operation.result();
            result["interrupted"] = true.into();
            return Ok(result);
        }
    }
}

impl Operation for Summary {
    async fn advance(&mut self) -> Result<bool, QueueError> {
        self.step()
    }

    fn progress(&self) -> Value {
        json!({ "messages": self.messages })
    }

    fn result(&self) -> Value {
        json!({ "messages": self.messages, "groups": self.groups(), "unreadable": self.unreadable() })
    }
}

impl Operation for Move {
    async fn advance(&mut self) -> Result<bool, QueueError> {
        self.step().await
    }

    fn progress(&self) -> Value {
        json!(self.tally())
    }
}

impl Operation for Replay {
    async fn advance(&mut self) -> Result<bool, QueueError> {
        self.step().await
    }

    fn progress(&self) -> Value {
        json!({ "messages": self.counts().messages })
    }

    fn result(&self) -> Value {
        json!(self.counts())
    }
}

impl Operation for Purge {
    async fn advance(&mut self) -> Result<bool, QueueError> {
        self.step().await
    }

    fn progress(&self) -> Value {
        json!(self.tally())
    }
}

fn so_far(error: &dyn std::fmt::Display, count: u64, done: &str) -> Failure {
    Failure::Other(match count {
        0 => error.to_string(),
        count => format!("{error}; {count} messages were {done} before that"),
    })
}
