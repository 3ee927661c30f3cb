//! Control socket handlers for the queue commands: peek, move, purge, export and import.

pub(crate) mod record;

use std::io;

use serde_json::{Value, json};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::socket::{JsonLines, MAX_LINE, Request};
pub(crate) use crate::bridge::PeekedMessage;
use crate::bridge::{BridgeView, Condition, Export, Import, MoveRequest, QueueAdmin, QueueError, Record};

type Socket = JsonLines<OwnedReadHalf, OwnedWriteHalf>;

/// The most records, and bytes, imported in one batch.
const BATCH: usize = 64;
const BATCH_BYTES: usize = 4 << 20;

/// Handles a request about one queue. If the client disconnects, the operation ends; completed steps are not undone.
pub(in crate::admin) async fn answer(view: &BridgeView, request: Request, lines: &mut Socket) -> io::Result<()> {
    let queues = view.internal();
    let end = match request {
        Request::QueuePeek { queue, limit } => peek(queues, &queue, limit, lines).await?,
        Request::QueuePeekBodies { queue, limit } => peek_bodies(queues, &queue, limit, lines).await?,
        Request::QueueMove { from, to, conditions, limit, rate, dry_run } => {
            match conditions.iter().map(|text| text.parse::<Condition>()).collect() {
                Ok(conditions) => {
                    let order = MoveRequest { from, to, conditions, limit, rate, dry_run };
                    shift(queues, order, lines).await?
                }
                Err(error) => Err(error.to_string()),
            }
        }
        Request::QueuePurge { queue } => purge(queues, &queue, lines).await?,
        Request::QueueExport { queue } => match queues.begin_export(&queue) {
            Ok(export) => self::export(view, export, lines).await?,
            Err(error) => Err(error.to_string()),
        },
        Request::QueueImport { queue } => match queues.begin_import(&queue) {
            Ok(import) => self::import(import, lines).await?,
            Err(error) => Err(error.to_string()),
        },
        Request::Status | Request::QueueList | Request::Reload | Request::LogLevel { .. } => {
            Err("not a queue request".to_owned())
        }
    };
    let end = match end {
        Ok(end) => json!({ "ok": end }),
        Err(why) => json!({ "error": why }),
    };
    lines.send(&end).await
}

/// The final line of a response: the result, or an error message.
type FinalResponse = Result<Value, String>;

async fn peek(queues: &QueueAdmin, queue: &str, limit: u64, lines: &mut Socket) -> io::Result<FinalResponse> {
    let mut peek = match queues.peek(queue) {
        Ok(peek) => peek,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let mut left = usize::try_from(limit).unwrap_or(usize::MAX);
    while left > 0 {
        let rows = match peek.next_messages(left) {
            Ok(rows) if rows.is_empty() => break,
            Ok(rows) => rows,
            Err(error) => return Ok(Err(error.to_string())),
        };
        left -= rows.len().min(left);
        for shown in rows {
            lines.send(&json!({ "item": shown })).await?;
        }
    }
    Ok(Ok(json!({ "left": peek.left() })))
}

async fn peek_bodies(queues: &QueueAdmin, queue: &str, limit: u64, lines: &mut Socket) -> io::Result<FinalResponse> {
    let mut peek = match queues.peek(queue) {
        Ok(peek) => peek,
        Err(error) => return Ok(Err(error.to_string())),
    };
    for _ in 0..limit {
        let shown = match peek.next_with_body().await {
            Ok(Some(shown)) => shown,
            Ok(None) => break,
            Err(error) => return Ok(Err(error.to_string())),
        };
        lines.send(&json!({ "item": shown })).await?;
    }
    Ok(Ok(json!({ "left": peek.left() })))
}

async fn shift(queues: &QueueAdmin, order: MoveRequest, lines: &mut Socket) -> io::Result<FinalResponse> {
    let mut shift = match queues.begin_move(order) {
        Ok(shift) => shift,
        Err(error) => return Ok(Err(error.to_string())),
    };
    loop {
        match shift.step().await {
            Ok(true) => lines.send(&json!({ "progress": shift.tally() })).await?,
            Ok(false) => return Ok(Ok(json!(shift.tally()))),
            Err(error) => return Ok(Err(so_far(&error, shift.tally().messages, "moved"))),
        }
    }
}

async fn purge(queues: &QueueAdmin, queue: &str, lines: &mut Socket) -> io::Result<FinalResponse> {
    let mut purge = match queues.begin_purge(queue) {
        Ok(purge) => purge,
        Err(error) => return Ok(Err(error.to_string())),
    };
    loop {
        match purge.step().await {
            Ok(true) => lines.send(&json!({ "progress": purge.tally() })).await?,
            Ok(false) => return Ok(Ok(json!(purge.tally()))),
            Err(error) => return Ok(Err(so_far(&error, purge.tally().messages, "removed"))),
        }
    }
}

async fn export(view: &BridgeView, mut export: Export, lines: &mut Socket) -> io::Result<FinalResponse> {
    let guid = view.guid().to_string();
    lines.send(&json!({ "begin": { "queue": export.queue(), "queue_manager": guid } })).await?;
    loop {
        let records = match export.some() {
            Ok(records) => records,
            Err(error) => return Ok(Err(error.to_string())),
        };
        if records.is_empty() {
            return Ok(Ok(json!({ "unreadable": export.unreadable() })));
        }
        for record in &records {
            lines.send(&json!({ "item": record::write(record) })).await?;
        }
    }
}

async fn import(mut import: Import, lines: &mut Socket) -> io::Result<FinalResponse> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    loop {
        let line = lines.receive_more().await?;
        let next = match line.as_deref() {
            None => return Ok(Err(cut_off(&import))),
            Some(line) if line.len() as u64 > MAX_LINE => return Ok(Err("a record is too long".to_owned())),
            Some(line) if is_end(line) => None,
            Some(line) => match record::read(line) {
                Ok(record) => Some(record),
                Err(why) => return Ok(Err(format!("a line {why}"))),
            },
        };
        let is_last = next.is_none();
        bytes += next.as_ref().map_or(0, |record: &Record| record.frame.len());
        batch.extend(next);
        if is_last || batch.len() >= BATCH || bytes >= BATCH_BYTES {
            bytes = 0;
            if let Err(error) = import.put(std::mem::take(&mut batch)).await {
                return Ok(Err(so_far(&error, import.imported().messages, "imported")));
            }
        }
        if is_last {
            return Ok(Ok(json!(import.imported())));
        }
    }
}

fn is_end(line: &[u8]) -> bool {
    serde_json::from_slice::<Value>(line).is_ok_and(|value| value == json!({ "end": true }))
}

fn cut_off(import: &Import) -> String {
    format!("the end marker is missing; {} messages were imported", import.imported().messages)
}

pub(super) fn so_far(error: &QueueError, count: u64, done: &str) -> String {
    match count {
        0 => error.to_string(),
        count => format!("{error}; {count} messages were {done} before that"),
    }
}

#[doc(hidden)]
pub use crate::compat::admin_queues::*;
