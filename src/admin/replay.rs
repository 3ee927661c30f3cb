//! The control socket's request for `queue replay`.

use std::io;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::queues::so_far;
use super::socket::JsonLines;
use crate::bridge::{BridgeView, Condition, ReplayRequest};

/// The released [`Request`](super::socket::Request) cannot get another variant.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub(crate) enum ReplayOrder {
    QueueReplay {
        queue: String,
        /// `FIELD=VALUE`.
        conditions: Vec<String>,
        limit: Option<u64>,
        rate: Option<u32>,
        dry_run: bool,
    },
}

/// Replays a queue. If the client disconnects, the replay ends; completed steps are not undone.
pub(super) async fn answer(
    view: &BridgeView,
    ReplayOrder::QueueReplay { queue, conditions, limit, rate, dry_run }: ReplayOrder,
    lines: &mut JsonLines<OwnedReadHalf, OwnedWriteHalf>,
) -> io::Result<()> {
    let conditions = match conditions.iter().map(|text| text.parse::<Condition>()).collect() {
        Ok(conditions) => conditions,
        Err(error) => return lines.send(&json!({ "error": error.to_string() })).await,
    };
    let mut replay = match view.internal().begin_replay(ReplayRequest { queue, conditions, limit, rate, dry_run }) {
        Ok(replay) => replay,
        Err(error) => return lines.send(&json!({ "error": error.to_string() })).await,
    };
    let end = loop {
        match replay.step().await {
            Ok(true) => lines.send(&json!({ "progress": { "messages": replay.counts().messages } })).await?,
            Ok(false) => break json!({ "ok": replay.counts() }),
            Err(error) => break json!({ "error": so_far(&error, replay.counts().messages, "replayed") }),
        }
    };
    // Ends the replay, so that it is in the log when the command returns.
    drop(replay);
    lines.send(&end).await
}
