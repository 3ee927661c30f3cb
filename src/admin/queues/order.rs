//! The request that selects messages.

use serde::{Deserialize, Serialize};

use crate::bridge::{BadCondition, PeekDetail, Selector};

/// What to do with the selected messages.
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
    pub(super) fn selector(&self) -> Result<Selector, BadCondition> {
        let filters = self.conditions.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        Ok(Selector { filters, limit: self.limit, rate: self.rate, dry_run: self.dry_run })
    }
}
