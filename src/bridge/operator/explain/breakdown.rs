//! Summaries of many messages, in a fixed amount of memory.

use std::cmp::Reverse;

use msmq::wire::MessageId;
use serde::{Serialize, Serializer};

use crate::text::{prefix, without_numbers};

/// How many different texts a breakdown tells apart.
const MAX_GROUPS: usize = 100;
/// A reason may quote a sender's text of any length.
const MAX_TEXT_BYTES: usize = 1000;

/// Counts messages by a text, such as a routing key or a reason.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Breakdown {
    pub(crate) messages: u64,
    #[serde(serialize_with = "largest_first")]
    groups: Vec<Group>,
    /// The messages whose text first appeared when all groups were in use.
    pub(crate) ungrouped: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Group {
    #[serde(skip)]
    key: String,
    /// The text of the first message.
    pub(crate) text: String,
    pub(crate) messages: u64,
    pub(crate) first_message_id: Option<String>,
}

impl Breakdown {
    pub(super) fn count(&mut self, text: &str, id: Option<MessageId>) {
        self.count_as(prefix(text, MAX_TEXT_BYTES).to_owned(), text, id);
    }

    /// Like [`Self::count`], but reasons that differ only in sizes or positions are one group.
    pub(super) fn count_reason(&mut self, reason: &str, id: Option<MessageId>) {
        self.count_as(without_numbers(prefix(reason, MAX_TEXT_BYTES)), reason, id);
    }

    /// Returns the groups, the largest first.
    pub(crate) fn groups(&self) -> Vec<&Group> {
        sorted(&self.groups)
    }

    fn count_as(&mut self, key: String, text: &str, id: Option<MessageId>) {
        self.messages += 1;
        if let Some(group) = self.groups.iter_mut().find(|group| group.key == key) {
            group.messages += 1;
        } else if self.groups.len() < MAX_GROUPS {
            let (text, first_message_id) = (prefix(text, MAX_TEXT_BYTES).to_owned(), id.map(MessageId::to_text));
            self.groups.push(Group { key, text, messages: 1, first_message_id });
        } else {
            self.ungrouped += 1;
        }
    }
}

fn sorted(groups: &[Group]) -> Vec<&Group> {
    let mut sorted: Vec<_> = groups.iter().collect();
    sorted.sort_by_key(|group| Reverse(group.messages));
    sorted
}

fn largest_first<S: Serializer>(groups: &[Group], serializer: S) -> Result<S::Ok, S::Error> {
    sorted(groups).serialize(serializer)
}

/// The smallest, mean and largest of some numbers.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Extremes {
    pub(crate) min: u64,
    pub(crate) mean: u64,
    pub(crate) max: u64,
    #[serde(skip)]
    sum: u64,
    #[serde(skip)]
    count: u64,
}

impl Extremes {
    /// Adds a number to the earlier ones, if there are any.
    pub(super) fn with(earlier: Option<Self>, number: u64) -> Self {
        let Self { min, max, sum, count, .. } =
            earlier.unwrap_or(Self { min: number, mean: 0, max: 0, sum: 0, count: 0 });
        let (sum, count) = (sum.saturating_add(number), count + 1);
        Self { min: min.min(number), mean: sum / count, max: max.max(number), sum, count }
    }
}
