//! Counts failed messages by route and reason, for `queue failed`.

use std::cmp::Reverse;
use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::selection::{Purpose, Selection};
use super::{QueueAdmin, QueueError, Selector};
use crate::text::timestamp;

/// The most reasons that are counted separately. Senders choose what is in them.
const MAX_GROUPS: usize = 200;
/// The number of messages from which the count takes longer than a commit.
const LONG_SCAN: u64 = 10_000;
/// The most messages of a queue that the status reads.
const SAMPLE: u64 = 2000;
const OTHER_REASONS: &str = "other reasons; select these messages with --where to see them";

/// The failed messages of one route that have one reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FailureGroup {
    /// `None` for messages that no route has.
    pub(crate) route: Option<String>,
    /// The outgoing queue, for messages that an older version has stored without their route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<String>,
    /// Numbers in which the messages differ are replaced by "…".
    pub(crate) reason: String,
    pub(crate) messages: u64,
    /// When the first and the last of them failed (RFC 3339).
    pub(crate) oldest_at: Option<String>,
    pub(crate) newest_at: Option<String>,
}

#[derive(PartialEq, Eq, Hash)]
struct GroupKey {
    route: String,
    origin: Option<String>,
    /// The reason without its numbers.
    pattern: String,
}

struct Tally {
    /// The reason, as long as all messages have the same.
    reason: Option<String>,
    messages: u64,
    oldest: u64,
    newest: u64,
}

/// A count in progress.
pub(crate) struct Summary {
    selection: Selection,
    groups: HashMap<GroupKey, Tally>,
    /// The latest reason, with and without its numbers. Messages fail in bursts.
    last_reason: (String, String),
    /// Whether the messages that have failed since the start are left out.
    only_earlier: bool,
    skipped: u64,
    pub(crate) messages: u64,
}

impl QueueAdmin {
    pub(crate) fn begin_summary(&self, name: &str, selector: &Selector) -> Result<Summary, QueueError> {
        let selection = self.select(name, selector, Purpose::Failures)?;
        if let Some(queue) = selection.queue().filter(|queue| !queue.kind.holds_failed_messages()) {
            return Err(QueueError::Senseless(format!("the messages in {} have not failed", queue.name)));
        }
        if selection.total > LONG_SCAN {
            self.store.prepare_for_scan();
        }
        Ok(Summary::new(selection, false))
    }

    /// Counts the first messages of a queue, for the status. Blocks on the disk.
    pub(crate) fn first_failures(&self, queue: &str, only_earlier: bool) -> Result<Vec<FailureGroup>, QueueError> {
        let mut summary = Summary::new(self.select_in(self.find(queue)?, Vec::new())?, only_earlier);
        while summary.messages + summary.skipped < SAMPLE && summary.step()? {}
        Ok(summary.groups())
    }
}

impl Summary {
    fn new(mut selection: Selection, only_earlier: bool) -> Self {
        selection.skip_frames();
        Self {
            selection,
            groups: HashMap::new(),
            last_reason: Default::default(),
            only_earlier,
            skipped: 0,
            messages: 0,
        }
    }

    /// Counts the next messages, and returns whether there may be more.
    pub(crate) fn step(&mut self) -> Result<bool, QueueError> {
        let Some(queue) = self.selection.read()? else { return Ok(false) };
        while let Some(message) = self.selection.pop(&queue)? {
            let stored = &message.stored;
            if self.only_earlier && self.selection.admin.store.is_new(stored.position) {
                self.skipped += 1;
                continue;
            }
            let (reason, at) = stored.reason.as_ref().map_or(("", stored.received_at), |why| (&why.reason, why.at));
            if self.last_reason.0 != reason {
                self.last_reason = (reason.to_owned(), with_numbers_hidden(reason));
            }
            let route = self.selection.route_of(&queue, &message);
            let origin = route.is_err().then(|| queue.origin_of(stored).to_owned());
            let mut key = GroupKey { route: route.unwrap_or_default(), origin, pattern: self.last_reason.1.clone() };
            if self.groups.len() >= MAX_GROUPS && !self.groups.contains_key(&key) {
                OTHER_REASONS.clone_into(&mut key.pattern);
            }
            let first = || Tally { reason: Some(reason.to_owned()), messages: 0, oldest: at, newest: at };
            let tally = self.groups.entry(key).or_insert_with(first);
            tally.reason.take_if(|first| first != reason);
            (tally.messages, tally.oldest, tally.newest) =
                (tally.messages + 1, tally.oldest.min(at), tally.newest.max(at));
            self.messages += 1;
        }
        Ok(true)
    }

    /// Returns the groups by route, the largest of a route first.
    pub(crate) fn groups(&self) -> Vec<FailureGroup> {
        let groups = self.groups.iter().map(|(GroupKey { route, origin, pattern }, tally)| FailureGroup {
            route: Some(route.clone()).filter(|route| !route.is_empty()),
            origin: origin.clone(),
            reason: tally.reason.as_ref().unwrap_or(pattern).clone(),
            messages: tally.messages,
            oldest_at: timestamp(tally.oldest),
            newest_at: timestamp(tally.newest),
        });
        let mut groups: Vec<_> = groups.collect();
        groups.sort_by_cached_key(|it| {
            (it.route.is_none(), it.route.clone(), it.origin.clone(), Reverse(it.messages), it.reason.clone())
        });
        groups
    }

    pub(crate) const fn unreadable(&self) -> u64 {
        self.selection.unreadable
    }
}

/// Replaces the words that are numbers, such as sizes and ages. Digits in names and addresses stay.
fn with_numbers_hidden(reason: &str) -> String {
    let mut pattern = String::with_capacity(reason.len());
    for word in reason.split_inclusive([' ', '(', ')', ',', ';']) {
        let rest = word.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let is_number = rest.len() < word.len() && matches!(rest, "" | " " | ")" | "," | ";" | ": ");
        pattern.extend(if is_number { ["…", rest] } else { [word, ""] });
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_ages_are_hidden_but_names_are_not() {
        assert_eq!(
            with_numbers_hidden(r"win01 at 10.1.2.3 sent 4711 bytes (17) to q\2; MSMQ allows 4194304"),
            r"win01 at 10.1.2.3 sent … bytes (…) to q\2; MSMQ allows …"
        );
    }
}
