//! Control socket handlers for the queue commands.

mod import;
pub(crate) mod order;
pub(crate) mod record;

use std::io;

use serde_json::{Value, json};

use self::order::{QueueAction, QueueOrder};
use super::socket::JsonLines;
pub(crate) use crate::bridge::PeekedMessage;
use crate::bridge::{BridgeView, Export, Move, Peek, PeekDetail, Purge, QueueError, Replay, Summary};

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

pub(in crate::admin) async fn import(view: &BridgeView, queue: &str, lines: &mut JsonLines) -> io::Result<()> {
    finish(import::run(view.internal(), queue, lines).await, lines).await
}

/// Handles an order. If the client disconnects, the operation ends; completed steps are not undone.
pub(in crate::admin) async fn carry_out(view: &BridgeView, order: QueueOrder, lines: &mut JsonLines) -> io::Result<()> {
    finish(run(view, order, lines).await, lines).await
}

async fn finish(end: Result<Value, Failure>, lines: &mut JsonLines) -> io::Result<()> {
    match end {
        Ok(end) => lines.send(&json!({ "ok": end })).await,
        Err(Failure::Socket(error)) => Err(error),
        Err(why) => lines.send(&json!({ "error": why.to_string() })).await,
    }
}

async fn run(view: &BridgeView, order: QueueOrder, lines: &mut JsonLines) -> Result<Value, Failure> {
    let (queues, name) = (view.internal(), &order.queue);
    let selector = order.selector().map_err(|error| Failure::Other(error.to_string()))?;
    match order.action {
        QueueAction::Summarize => drive(queues.begin_summary(name, &selector)?, "counted", lines).await,
        QueueAction::Peek { body } => peek(queues.begin_peek(name, &selector)?, order.limit, body, lines).await,
        QueueAction::Export => export(view, queues.begin_export(name, &selector)?, lines).await,
        QueueAction::Move { to } => drive(queues.begin_move(name, &to, selector)?, "moved", lines).await,
        QueueAction::Replay => drive(queues.begin_replay(name, selector)?, "replayed", lines).await,
        QueueAction::Purge => drive(queues.begin_purge(name, selector)?, "removed", lines).await,
    }
}

async fn peek(mut peek: Peek, limit: Option<u64>, body: PeekDetail, lines: &mut JsonLines) -> Result<Value, Failure> {
    while let Some(found) = peek.step(limit.unwrap_or(u64::MAX), body).await? {
        match found {
            Some(message) => lines.send(&json!({ "item": message })).await?,
            None => searching(lines).await?,
        }
    }
    Ok(json!({ "left": peek.left() }))
}

async fn export(view: &BridgeView, mut export: Export, lines: &mut JsonLines) -> Result<Value, Failure> {
    let guid = view.guid().to_string();
    lines.send(&json!({ "begin": { "queue": export.queue(), "queue_manager": guid } })).await?;
    while let Some((queue, records)) = export.step()? {
        if records.is_empty() {
            searching(lines).await?;
        }
        for record in records {
            lines.send(&json!({ "item": record::write_from(&record, queue.clone()) })).await?;
        }
    }
    Ok(json!({ "unreadable": export.unreadable() }))
}

/// Keeps the client, and the routes on this thread, going while no message matches.
async fn searching(lines: &mut JsonLines) -> io::Result<()> {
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
async fn drive(mut operation: impl Operation, done: &str, lines: &mut JsonLines) -> Result<Value, Failure> {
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
