//! The bridges of a shared ledger, and whose turn it is to consume. A state machine without I/O.
//!
//! A bridge consumes only after it has found the queue without a consumer, so the order does not depend on the queue's
//! single active consumer. Several bridges can find that at once. Each then writes a claim, and the first in the stream wins.
//!
//! The count of consumers is only a hint, because RabbitMQ counts those of a failed node until that node is back. So a
//! consumer that is no bridge of the ledger delays a claim only for as long as a dead one can keep its messages.

use std::collections::BTreeMap;
use std::time::Duration;

use connector_api::QueueCounts;
use msmq::Moment;

use super::LEDGER_TIMEOUT;
use crate::bridge::routes::sharing::{BridgeStatus, Conflict};
use crate::bridge::tracking::deliveries::ledger::{Ledger, Presence, Role};

const HEARTBEAT: Duration = Duration::from_secs(30);
/// A bridge that has missed two heartbeats is gone.
const SILENCE: Duration = Duration::from_secs(75);
/// After this many notes in a row, heartbeats pause while messages are open. They would push those out of the stream.
const MAX_NOTES_WHILE_OPEN: u32 = 1000;
/// How long the winner of a claim may take to begin consuming, and how long the others wait for that.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(15);
const CLAIM_LIFETIME: Duration = Duration::from_secs(20);
/// How long the queue's counts must contradict the ledger before they are believed.
const CONTRADICTION: Duration = Duration::from_secs(5);
const MAX_PEERS: usize = 64;

#[derive(Debug)]
struct Peer {
    presence: Presence,
    writer: u64,
    seen_at: Moment,
}

/// How many consumers the queue and the ledger show, and during which time they have.
#[derive(Clone, Copy, Debug)]
struct Consumers {
    in_queue: u32,
    in_ledger: u32,
    since: Moment,
    until: Moment,
}

impl Consumers {
    fn have_lasted(self, time: Duration) -> bool {
        self.until >= self.since + time
    }
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Roster {
    own: Presence,
    /// By GUID. One with the own GUID has a copy of this bridge's state.
    peers: BTreeMap<String, Peer>,
    is_note_due: bool,
    heartbeat_at: Moment,
    /// Set while a note has not been read back.
    timeout_at: Option<Moment>,
    /// Set between winning a claim and consuming.
    subscribe_by: Option<Moment>,
    must_subscribe: bool,
    has_cancelled: bool,
    /// Whether another bridge may have begun to consume since the queue was last asked for its counts.
    is_contested: bool,
    counts: Option<Consumers>,
    has_changed: bool,
}

impl Roster {
    pub(crate) fn new(own: Presence) -> Self {
        Self { own, is_note_due: true, has_changed: true, ..Self::default() }
    }

    /// Forgets the bridges that were seen before this channel, except for their claims. Those that are alive answer.
    pub(super) fn on_caught_up(&mut self) {
        self.peers.retain(|guid, peer| peer.presence.role == Role::Claiming && *guid != self.own.guid);
    }

    pub(super) fn on_presence(&mut self, presence: Presence, writer: u64, now: Moment) {
        if presence.process == self.own.process {
            return;
        }
        let before = self.peers.remove(&presence.guid);
        self.has_changed = true;
        if presence.role == Role::Gone || self.peers.len() >= MAX_PEERS {
            return;
        }
        let before = before.filter(|peer| peer.writer == writer).map(|peer| peer.presence.role);
        self.is_note_due |= before.is_none();
        self.is_contested |= presence.role != Role::Standby && before != Some(presence.role);
        if presence.role == Role::Consuming && before == Some(Role::Claiming) {
            self.forget_consumers();
        }
        self.peers.insert(presence.guid.clone(), Peer { presence, writer, seen_at: now });
    }

    /// Handles a note of this channel that was read back.
    pub(super) fn on_own_presence(&mut self, role: Role, now: Moment) {
        (self.timeout_at, self.has_changed) = (None, true);
        self.peers.retain(|_, peer| now < peer.seen_at + SILENCE);
        if role != Role::Claiming
            || self.own.role != Role::Claiming
            || self.subscribe_by.is_some()
            || self.has_cancelled
        {
            return;
        }
        if self.is_contested {
            self.set_role(Role::Standby);
        } else {
            (self.must_subscribe, self.subscribe_by) = (true, Some(now + SUBSCRIBE_TIMEOUT));
        }
    }

    /// Notes that the queue is asked for its counts.
    pub(crate) fn on_query(&mut self, now: Moment) {
        let is_claiming = |peer: &Peer| peer.presence.role == Role::Claiming && now < peer.seen_at + CLAIM_LIFETIME;
        if self.own.role == Role::Standby {
            self.is_contested = self.peers.values().any(is_claiming);
        }
    }

    /// `dead_after` is how long a dead consumer can keep its messages.
    pub(crate) fn on_counts(&mut self, counts: Option<QueueCounts>, dead_after: Duration, now: Moment) {
        let is_standby = self.own.role == Role::Standby;
        // Without counts, only the queue's single active consumer keeps the order. The inlet reports a missing queue.
        let Some(QueueCounts { ready, consumers }) = counts else { return self.must_subscribe |= is_standby };
        let in_ledger = u32::from(!is_standby || self.has_active_peer());
        let same = self.counts.filter(|it| (it.in_queue, it.in_ledger) == (consumers, in_ledger));
        let counts = Consumers { in_queue: consumers, in_ledger, since: same.map_or(now, |it| it.since), until: now };
        self.counts = Some(counts);
        self.has_changed = true;
        let is_vacant = match (consumers, in_ledger) {
            (0, 0) => true,
            // A quorum queue that is too busy to answer reports no messages and no consumers.
            (0, _) => ready > 0 || counts.have_lasted(CONTRADICTION),
            (_, 0) => ready > 0 && counts.have_lasted(dead_after),
            _ => false,
        };
        if is_standby && is_vacant && !self.is_contested {
            self.set_role(Role::Claiming);
        }
    }

    pub(crate) fn has_active_peer(&self) -> bool {
        self.peers.values().any(|peer| peer.presence.role != Role::Standby)
    }

    pub(crate) fn on_subscribed(&mut self) {
        self.subscribe_by = None;
        self.counts = None;
        self.forget_consumers();
        self.set_role(Role::Consuming);
    }

    /// Claims the queue for the rest of the channel. A classic queue does not count a cancelled consumer, although that may
    /// still hold deliveries, which another bridge would overtake.
    pub(crate) const fn on_cancel(&mut self) {
        self.has_cancelled = true;
        self.set_role(Role::Claiming);
    }

    /// Returns once that the bridge has to begin consuming.
    pub(super) fn take_turn(&mut self) -> bool {
        std::mem::take(&mut self.must_subscribe)
    }

    /// Returns the note to append now, if any.
    pub(super) fn poll(&mut self, ledger: &Ledger, now: Moment) -> Option<Presence> {
        if self.heartbeat_at <= now {
            self.heartbeat_at = now + HEARTBEAT;
            self.is_note_due |= ledger.notes_in_a_row() < MAX_NOTES_WHILE_OPEN || ledger.is_idle();
        }
        if self.timeout_at.is_some() || !std::mem::take(&mut self.is_note_due) {
            return None;
        }
        self.timeout_at = Some(now + LEDGER_TIMEOUT);
        Some(Presence { term: ledger.term_writer(), is_idle: ledger.is_idle(), ..self.own.clone() })
    }

    /// It names no term, because the channel may have ended with its stream, and a new stream must not look used.
    pub(super) fn farewell(&self) -> Presence {
        Presence { role: Role::Gone, ..self.own.clone() }
    }

    /// Returns when the broker's answer is overdue.
    pub(super) fn timeout_at(&self) -> Option<Moment> {
        self.timeout_at.into_iter().chain(self.subscribe_by).min()
    }

    pub(super) const fn heartbeat_at(&self) -> Moment {
        self.heartbeat_at
    }

    /// Returns the bridges and their conflicts, if they may have changed since the last call.
    pub(crate) fn take_changes(&mut self) -> Option<(Vec<BridgeStatus>, Vec<Conflict>)> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        let peers = self.peers.values().map(|peer| &peer.presence);
        let has_stranger = self.counts.is_some_and(|it| it.in_queue > it.in_ledger && it.have_lasted(CONTRADICTION));
        let mut conflicts = Vec::from_iter(has_stranger.then_some(Conflict::Stranger));
        for Presence { guid, name, settings, .. } in peers.clone() {
            conflicts.extend((*guid == self.own.guid).then(|| Conflict::SameIdentity(name.clone())));
            for (key, own) in &self.own.settings {
                if let Some(theirs) = settings.get(key).filter(|theirs| !theirs.eq_ignore_ascii_case(own)) {
                    let (bridge, key, theirs, own) = (name.clone(), key.clone(), theirs.clone(), own.clone());
                    conflicts.push(Conflict::Setting { bridge, key, theirs, own });
                }
            }
        }
        let status = |Presence { guid, name, role, .. }: &Presence| BridgeStatus {
            name: name.clone(),
            guid: guid.clone(),
            role: if *role == Role::Consuming { "active" } else { "standby" }.to_owned(),
        };
        Some((std::iter::once(&self.own).chain(peers).map(status).collect(), conflicts))
    }

    const fn set_role(&mut self, role: Role) {
        (self.own.role, self.is_note_due, self.has_changed) = (role, true, true);
    }

    /// Another bridge has found the queue without a consumer. If one of these is alive, its next note brings it back.
    fn forget_consumers(&mut self) {
        self.peers.retain(|_, peer| peer.presence.role != Role::Consuming);
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Returns the second in which a standby claims a queue that always counts one consumer.
    fn claims_at(peer: Role, ready: u32) -> Option<u64> {
        let mut roster = Roster::new(Presence::default());
        roster.on_presence(Presence { process: 1, role: peer, ..Presence::default() }, 1, Moment::ZERO);
        (0..1000).find(|second| {
            let now = Moment::from_start(Duration::from_secs(*second));
            roster.on_query(now);
            roster.on_counts(Some(QueueCounts { ready, consumers: 1 }), Duration::from_secs(65), now);
            roster.own.role == Role::Claiming
        })
    }

    #[test]
    fn only_a_bridge_of_the_ledger_keeps_a_standby_from_waiting_messages() {
        assert_eq!(claims_at(Role::Standby, 1), Some(65));
        assert_eq!(claims_at(Role::Standby, 0), None);
        assert_eq!(claims_at(Role::Consuming, 1), None);
    }

    #[test]
    fn a_standby_waits_for_the_farewell_of_a_cancelled_consumer() {
        let (now, counts) = (Moment::ZERO, Some(QueueCounts { ready: 1, consumers: 0 }));
        let mut active = Roster::new(Presence { process: 1, ..Presence::default() });
        let mut standby = Roster::new(Presence::default());
        active.on_subscribed();
        active.on_cancel();
        let claim = active.poll(&Ledger::default(), now).unwrap();
        active.on_own_presence(claim.role, now);
        assert!(!active.take_turn());
        for (note, role) in [(claim, Role::Standby), (active.farewell(), Role::Claiming)] {
            standby.on_presence(note, 1, now);
            standby.on_query(now);
            standby.on_counts(counts, SILENCE, now);
            assert_eq!(standby.own.role, role);
        }
    }

    /// Three bridges ask, write, read and subscribe with random delays, and the consumer leaves now and then.
    #[test]
    fn however_the_bridges_interleave_one_consumes_at_a_time() {
        for seed in test_support::seeds::range(200) {
            let (mut random, now, ledger) = (StdRng::seed_from_u64(seed), Moment::ZERO, Ledger::default());
            let new =
                |process: u64| Roster::new(Presence { guid: process.to_string(), process, ..Presence::default() });
            let (mut rosters, mut read) = ([0, 1, 2].map(new), [0; 3]);
            let (mut answers, mut unwritten) = ([None::<Option<u32>>; 3], [None, None, None]);
            let (mut stream, mut consumer, mut turns) = (Vec::<(usize, Presence)>::new(), None, 0);
            for _ in 0..4000 {
                let index = random.random_range(0..3);
                let roster = &mut rosters[index];
                match (random.random_range(0..6), answers[index]) {
                    (0, None) => _ = (roster.on_query(now), answers[index] = Some(None)),
                    (0, Some(None)) => answers[index] = Some(Some(consumer.is_some().into())),
                    (0, Some(Some(consumers))) => {
                        roster.on_counts(Some(QueueCounts { ready: 1, consumers }), SILENCE, now);
                        answers[index] = None;
                    }
                    (1, _) => match unwritten[index].take() {
                        Some(presence) => stream.push((index, presence)),
                        None => unwritten[index] = roster.poll(&ledger, now),
                    },
                    (2 | 3, _) if let Some((writer, presence)) = stream.get(read[index]).cloned() => {
                        read[index] += 1;
                        if writer == index {
                            roster.on_own_presence(presence.role, now);
                        } else {
                            roster.on_presence(presence, writer as u64, now);
                        }
                    }
                    (4, _) if roster.take_turn() => {
                        assert_eq!(consumer.replace(index), None, "seed {seed}");
                        roster.on_subscribed();
                        turns += 1;
                    }
                    (5, _) if consumer == Some(index) && random.random_ratio(1, 8) => {
                        consumer = None;
                        roster.set_role(Role::Standby);
                    }
                    _ => {}
                }
            }
            assert!(turns > 2, "seed {seed}: {turns} turns");
        }
    }
}
