//! The one form of the requests that select messages. The released [`Request`] cannot get further variants or fields.

use serde::{Deserialize, Serialize};

use crate::admin::socket::Request;
use crate::bridge::{BadCondition, PeekDetail, Selector};

/// What to do with the selected messages. The names differ from the released ones, so that an older bridge refuses a
/// request instead of ignoring its conditions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command")]
pub(crate) enum QueueAction {
    #[serde(rename = "queue-failed")]
    Summarize,
    #[serde(rename = "queue-peek-selected")]
    Peek { body: PeekDetail },
    #[serde(rename = "queue-export-selected")]
    Export,
    #[serde(rename = "queue-move-selected")]
    Move { to: String },
    #[serde(rename = "queue-replay")]
    Replay,
    #[serde(rename = "queue-purge-selected")]
    Purge,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueueOrder {
    #[serde(flatten)]
    pub(crate) action: QueueAction,
    /// A queue, a route, or a group of failed messages.
    pub(crate) queue: String,
    /// `FIELD=VALUE`.
    pub(crate) conditions: Vec<String>,
    pub(crate) limit: Option<u64>,
    pub(crate) rate: Option<u32>,
    pub(crate) dry_run: bool,
}

impl QueueOrder {
    /// Creates an order for all messages of a queue.
    pub(crate) const fn new(action: QueueAction, queue: String) -> Self {
        Self { action, queue, conditions: Vec::new(), limit: None, rate: None, dry_run: false }
    }

    pub(super) fn selector(&self) -> Result<Selector, BadCondition> {
        let filters = self.conditions.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        Ok(Selector { filters, limit: self.limit, rate: self.rate, dry_run: self.dry_run })
    }

    pub(super) fn of_released(request: Request) -> Option<Self> {
        let peek = |queue, limit, readable| Self {
            limit: Some(limit),
            ..Self::new(QueueAction::Peek { body: PeekDetail { readable, raw: false } }, queue)
        };
        Some(match request {
            Request::QueuePeek { queue, limit } => peek(queue, limit, false),
            Request::QueuePeekBodies { queue, limit } => peek(queue, limit, true),
            Request::QueueMove { from, to, conditions, limit, rate, dry_run } => {
                Self { action: QueueAction::Move { to }, queue: from, conditions, limit, rate, dry_run }
            }
            Request::QueuePurge { queue } => Self::new(QueueAction::Purge, queue),
            Request::QueueExport { queue } => Self::new(QueueAction::Export, queue),
            _ => return None,
        })
    }

    /// Returns the released request that means the same, if there is one. A bridge that has not been restarted since an
    /// upgrade knows only those.
    pub(crate) fn to_released(&self) -> Option<Request> {
        let Self { action, queue, conditions, limit, rate, dry_run } = self.clone();
        match (action, limit) {
            (QueueAction::Move { to }, _) => {
                Some(Request::QueueMove { from: queue, to, conditions, limit, rate, dry_run })
            }
            _ if dry_run || !conditions.is_empty() => None,
            (QueueAction::Peek { body: PeekDetail { readable, raw: false } }, Some(limit)) => Some(if readable {
                Request::QueuePeekBodies { queue, limit }
            } else {
                Request::QueuePeek { queue, limit }
            }),
            (QueueAction::Purge, None) => Some(Request::QueuePurge { queue }),
            (QueueAction::Export, None) => Some(Request::QueueExport { queue }),
            _ => None,
        }
    }
}
