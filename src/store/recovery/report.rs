//! The results of verifying a store.

use serde::Serialize;

use super::tree::TreeDamage;

/// Maximum number of damaged pages listed individually per table.
const MAX_LISTED: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Report {
    /// The store's format; `None` if it can't be read.
    pub(crate) format: Option<u64>,
    /// Descriptions of the damage found.
    pub(crate) damage: Vec<String>,
    /// Queues with messages or losses, by name.
    pub(crate) queues: Vec<QueueReport>,
    /// Whether the counts of lost messages are exact rather than estimates.
    pub(crate) is_exact: bool,
    /// Further effects of a salvage, such as possible duplicates.
    pub(crate) consequences: Vec<&'static str>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct QueueReport {
    pub(crate) name: String,
    /// Number of messages that can be read completely.
    pub(crate) messages: u64,
    /// Number of `messages` that are readable only after a salvage.
    pub(crate) recovered: u64,
    /// Number of recovered messages that may have left the queue before the damage.
    pub(crate) may_repeat: u64,
    pub(crate) lost: u64,
    #[serde(skip)]
    pub(super) bytes: u64,
}

impl QueueReport {
    pub(crate) const fn is_affected(&self) -> bool {
        self.recovered > 0 || self.lost > 0
    }
}

impl Report {
    pub(crate) fn is_damaged(&self) -> bool {
        !self.damage.is_empty()
    }

    pub(crate) fn total(&self, count: impl Fn(&QueueReport) -> u64) -> u64 {
        self.queues.iter().map(count).fold(0, u64::saturating_add)
    }

    pub(super) fn add_pages(&mut self, part: &str, damage: &TreeDamage) {
        let gaps = damage.gaps.iter().map(|gap| (gap.offset, "is damaged"));
        let mut pages = gaps.chain(damage.repaired.iter().map(|offset| (*offset, "has a flipped bit")));
        let listed = pages.by_ref().take(MAX_LISTED);
        self.damage.extend(listed.map(|(offset, what)| format!("{part}: the page at byte {offset} {what}")));
        if let more @ 1.. = pages.count() {
            self.damage.push(format!("{part}: {more} more pages are damaged"));
        }
    }
}
