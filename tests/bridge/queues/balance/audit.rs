//! Follows every message by the number in its body, and compares the result with the bridge's balances.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mqbridge::internals::bridge::RouteBalance;
use msmq::wire::{TxSequenceId, UserMessage};

use super::site::{MISTYPED_QUEUE, OUTWARD, Site};

const MARK: &[u8] = b"message #";
const DIGITS: usize = 6;
/// More than the headers of any stored message.
const HEADERS: u64 = 2048;

pub(super) fn body(number: u32, size: usize) -> Bytes {
    let mut body = [MARK, format!("{number:0DIGITS$}").as_bytes()].concat();
    body.resize(size.max(body.len()), b' ');
    body.into()
}

/// Finds the number in a body, or in any stored form of a message.
pub(super) fn number_in(bytes: &[u8]) -> u32 {
    let start = bytes.windows(MARK.len()).position(|window| window == MARK).unwrap() + MARK.len();
    std::str::from_utf8(&bytes[start..start + DIGITS]).unwrap().parse().unwrap()
}

/// Identifies one transmission of a transactional message. A replay gives it another place.
pub(super) fn place(message: &UserMessage) -> Option<(TxSequenceId, u32)> {
    message.transaction().map(|header| (header.sequence_id, header.sequence_number))
}

#[derive(Default)]
pub(super) struct Model {
    /// The messages that the bridge has acknowledged, and those that were put into its broker queues.
    pub(super) owed: BTreeSet<u32>,
    /// The messages that are to be refused, each with the queue for its copy and its size.
    pub(super) refusable: BTreeMap<u32, (&'static str, usize)>,
    /// The messages whose discard the configuration allows.
    pub(super) discardable: BTreeSet<u32>,
    pub(super) purged: BTreeSet<u32>,
    /// The discards that purges have counted. With imported copies, these are more than the purged messages.
    pub(super) purge_discards: u64,
    /// The transmissions that got a negative final acknowledgment.
    pub(super) refused_by_machine: BTreeSet<(TxSequenceId, u32)>,
    last_number: u32,
    /// The messages that were missing at the last audit.
    audited: BTreeSet<u32>,
    /// The messages that were discarded as the bridge crashed, perhaps before it counted them.
    discarded_in_crash: BTreeSet<u32>,
    discards_before_start: u64,
    published_before_start: usize,
}

impl Model {
    pub(super) const fn next_number(&mut self) -> u32 {
        self.last_number += 1;
        self.last_number
    }

    /// Carries over the totals, because the balances begin anew.
    pub(super) fn restarted(&mut self, balances: &[RouteBalance], published: usize) {
        self.discards_before_start += balances.iter().map(|balance| balance.discarded).sum::<u64>();
        self.published_before_start = published;
    }
}

impl Site {
    /// Returns what is wrong. That may be transient, because the bridge counts a message after it has moved it.
    pub(super) fn audit(&mut self) -> Result<(), String> {
        let balances = self.running.bridge.view().balances();
        self.check_figures(&balances)?;
        let missing = self.missing();
        let in_broker: usize = OUTWARD.iter().map(|route| self.setup.system.waiting(route.name)).sum();
        self.allow_discards_at_full_quota(&missing);
        let Model { discardable, discards_before_start, purge_discards, .. } = &self.model;
        let unexplained: Vec<_> = missing.difference(discardable).collect();
        if unexplained.len() > in_broker {
            return Err(format!("{unexplained:?} are gone without a reason; the broker has {in_broker}"));
        }
        let counted = discards_before_start + balances.iter().map(|balance| balance.discarded).sum::<u64>();
        let countable = missing.difference(&self.model.discarded_in_crash).count();
        if counted + (in_broker as u64) < purge_discards + countable as u64 {
            return Err(format!(
                "{counted} discards were counted for {purge_discards} purged messages and {missing:?}"
            ));
        }
        self.model.audited = missing;
        Ok(())
    }

    /// Called after a crash. Messages expire on a timer, so a crash can fall between a discard and its count.
    pub(super) fn allow_uncounted_discards(&mut self) {
        let vanished = &self.missing() - &self.model.audited;
        self.model.discarded_in_crash.extend(&vanished & &self.model.discardable);
    }

    fn check_figures(&self, balances: &[RouteBalance]) -> Result<(), String> {
        if let Some(it) = balances.iter().find(|it| it.accepted != it.delivered + it.waiting + it.kept + it.discarded) {
            return Err(format!("{it:?} does not add up"));
        }
        let inward = balances.iter().filter(|balance| ["orders", MISTYPED_QUEUE].contains(&balance.route.as_str()));
        let delivered: u64 = inward.map(|balance| balance.delivered).sum();
        let published = self.setup.system.arrived().len() - self.model.published_before_start;
        if delivered != published as u64 {
            return Err(format!("{delivered} count as delivered, and the broker has got {published}"));
        }
        let (queues, sum) =
            (self.occupied_queues(), |of: fn(&RouteBalance) -> u64| balances.iter().map(of).sum::<u64>());
        let rows = |kinds: [&str; 2]| -> u64 {
            queues.iter().filter(|queue| kinds.contains(&queue.kind.as_str())).map(|queue| queue.messages).sum()
        };
        let (waiting, kept) = (rows(["route", "outgoing"]), rows(["sub-queue", "dead-letter"]));
        // What was in a shared queue at the start, or was imported into one, is in no balance.
        if sum(|balance| balance.waiting) != waiting || sum(|balance| balance.kept) > kept {
            return Err(format!("the queues have {waiting} waiting and {kept} kept messages"));
        }
        Ok(())
    }

    /// Returns the messages that are not delivered, in a queue of the bridge, or purged.
    fn missing(&self) -> BTreeSet<u32> {
        // Queues first: a message that leaves one has already arrived.
        let mut found = self.model.purged.clone();
        found.extend(self.occupied_queues().iter().flat_map(|queue| self.numbers_in(&queue.name)));
        found.extend(self.setup.system.arrived().iter().map(|message| number_in(message.body.bytes())));
        let mut received = self.machine.inbox.messages();
        received.retain(|message| place(message).is_none_or(|place| !self.model.refused_by_machine.contains(&place)));
        found.extend(received.iter().map(|message| number_in(&message.properties.body)));
        &self.model.owed - &found
    }

    fn allow_discards_at_full_quota(&mut self, missing: &BTreeSet<u32>) {
        let queues = self.occupied_queues();
        for number in missing {
            if let Some((name, size)) = self.model.refusable.get(number) {
                let used = queues.iter().find(|queue| queue.name == *name).map_or(0, |queue| queue.bytes);
                if used + *size as u64 + HEADERS > self.settings.refused_quota {
                    self.model.discardable.insert(*number);
                }
            }
        }
    }
}
