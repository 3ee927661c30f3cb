//! A consumer's part in the [shared ledger](crate::bridge::deliveries::ledger) of its route, for the life of one channel.

use std::time::Duration;

use bytes::Bytes;

use super::takeover::Takeover;
use crate::bridge::deliveries::Source;
use crate::bridge::deliveries::ledger::{Change, Entry, EntryKind, InvalidEntry, Ledger, SentMessage};
use crate::bridge::deliveries::tracker::{ChannelId, DeliveryTracker, SendOutcome};
use crate::mqqb::Moment;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{Guid, MessageId, TxSequenceId};
use crate::telemetry::wait::Awaited;

/// How long the broker may take to deliver an entry that was appended.
pub(crate) const LEDGER_TIMEOUT: Duration = Duration::from_secs(30);
/// The most changes in one entry, which keeps it below 100 KB.
const MAX_CHANGES: usize = 4096;

#[derive(Debug)]
pub(crate) enum SharingEvent {
    /// The next entry of the stream.
    Read(Bytes),
    /// An order acknowledgment during a takeover.
    OrderAck(TxSequenceId, u32),
    /// The destination has refused a message of the sequence that is taken over.
    Refused(MessageId),
    /// The messages of this bridge can't be resent in its name, for this reason.
    TakeoverFailed(Guid, String),
}

#[derive(Debug)]
pub(crate) enum SharingAction {
    /// Publish an entry to the stream, once.
    Append(Bytes),
    /// Publish an entry to the stream through the consuming channel, if the connector can.
    Verify(Bytes),
    /// Send the last resent message again.
    Repeat,
    /// Tell the destination that its negative final acknowledgments have been processed.
    SettleRefusals,
    /// Close the session in the name of this bridge, and log how many messages were resent on it.
    EndTakeover(Guid, usize),
    ReportActive,
    /// Log that this many messages of a bridge are sent as new ones, and why.
    ReportFailure(Guid, usize, String),
}

/// What to do with a delivery that another bridge has recorded.
pub(super) enum Resend {
    At(SequencePosition),
    /// These earlier messages have to be resent first, or be made void.
    After(Vec<SentMessage>),
    Wait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Standby,
    Joining,
    /// The `Join` was read back. A round trip has to show that the channel was still open then: a bridge that was
    /// suspended can hold deliveries that another one has long since completed.
    Joined,
    /// The answer to the round trip waits behind a backlog that may not fit into memory. So an entry that is published
    /// through the same channel, and read back, counts as an answer too.
    Verifying,
    Active,
}

#[derive(Debug)]
pub(crate) struct Sharing {
    /// The entry that began this writer's part.
    hello: Entry,
    channel: ChannelId,
    ledger: Ledger,
    phase: Phase,
    /// Set while an entry or round trip is outstanding.
    timeout_at: Option<Moment>,
    /// Whether no bridge was active before, so that nothing is known about redeliveries.
    is_first: bool,
    takeover: Option<Takeover>,
    /// Whether changes that make records void have not been read back.
    is_voiding: bool,
    /// Whether deliveries have lost their records. They come again as new messages, on the next channel.
    must_requeue: bool,
    report: Option<SharingAction>,
    /// The entry of [`SharingAction::Verify`]. It changes nothing, and has a writer of its own.
    proof: Bytes,
    /// The number of changes that other bridges have appended.
    pub(super) foreign_changes: u64,
}

impl Sharing {
    /// Returns the state and its first entry. Append that, and then pass the stream to [`Self::catch_up`].
    pub(crate) fn new(queue: u64, bridge: Guid, writer: u64, stamp: u32) -> (Self, Bytes) {
        let hello =
            Entry { kind: EntryKind::Hello, queue, bridge, writer, stamp, changes: Vec::new(), sent: Vec::new() };
        let bytes = hello.encode();
        let sharing = Self {
            proof: Entry { kind: EntryKind::Update, writer: !writer, ..hello.clone() }.encode(),
            foreign_changes: 0,
            hello,
            channel: ChannelId::default(),
            ledger: Ledger::default(),
            phase: Phase::Standby,
            timeout_at: None,
            is_first: false,
            takeover: None,
            is_voiding: false,
            must_requeue: false,
            report: None,
        };
        (sharing, bytes)
    }

    /// Applies an entry from before the channel. Returns whether it was the last one.
    pub(crate) fn catch_up(&mut self, bytes: &[u8]) -> Result<bool, InvalidEntry> {
        let entry = self.decode(bytes)?;
        self.ledger.apply(&entry);
        Ok(entry == self.hello)
    }

    pub(crate) const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Whether the bridge has to begin new sequences before it opens a channel.
    pub(crate) fn is_stamp_taken(&self) -> bool {
        self.ledger.is_stamp_taken(self.hello.stamp, self.hello.bridge)
    }

    /// Begins the work for a channel.
    pub(super) fn attach(&mut self, channel: ChannelId, tracker: &mut DeliveryTracker) {
        self.channel = channel;
        self.reconcile(tracker);
    }

    fn reconcile(&self, tracker: &mut DeliveryTracker) {
        tracker.reconcile(self.channel, &self.ledger, self.hello.bridge);
    }

    pub(super) fn is_active(&self) -> bool {
        self.phase == Phase::Active
    }

    pub(super) const fn is_first(&self) -> bool {
        self.is_first
    }

    /// Whether other deliveries have to wait, because they would overtake those that are taken over.
    pub(super) fn is_taking_over(&self) -> bool {
        self.is_voiding || self.must_requeue || self.takeover.as_ref().is_some_and(|it| !it.is_acknowledged())
    }

    pub(super) fn awaited(&self) -> Option<Awaited> {
        self.timeout_at.map(|_| Awaited::Ledger).or(self.takeover.as_ref().map(|_| Awaited::Takeover))
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.timeout_at.into_iter().chain(self.takeover.as_ref().map(|takeover| takeover.repeat_at)).min()
    }

    /// Returns why the channel has to end, if it has.
    pub(super) fn handle(
        &mut self,
        event: SharingEvent,
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Result<(), String> {
        match event {
            SharingEvent::Read(bytes) => return self.on_entry(&bytes, tracker, now),
            SharingEvent::OrderAck(sequence, number) => {
                for id in self.takeover.iter_mut().flat_map(|takeover| takeover.on_order_ack(sequence, number, now)) {
                    tracker.on_finished_elsewhere(id, SendOutcome::Delivered, now);
                }
            }
            // Sent as a new message, it is refused again, and then there is a copy to keep as a dead letter.
            SharingEvent::Refused(id) => {
                self.takeover.iter_mut().for_each(|takeover| takeover.has_refusals = true);
                let is_elsewhere = !tracker.is_sent_from_here(id);
                self.make_void(is_elsewhere.then_some(id), tracker);
            }
            SharingEvent::TakeoverFailed(bridge, reason) => self.give_up(bridge, reason, tracker),
        }
        Ok(())
    }

    /// Whether the consumer has to make a round trip now.
    pub(super) fn begin_round_trip(&mut self, now: Moment) -> bool {
        if self.phase == Phase::Joined {
            (self.phase, self.timeout_at) = (Phase::Verifying, Some(now + LEDGER_TIMEOUT));
            self.report = Some(SharingAction::Verify(self.proof.clone()));
            return true;
        }
        false
    }

    pub(super) fn is_proof(&self, entry: &Bytes) -> bool {
        *entry == self.proof
    }

    pub(super) fn on_round_trip(&mut self, tracker: &mut DeliveryTracker, now: Moment) {
        if self.phase == Phase::Verifying {
            (self.phase, self.timeout_at, self.report) = (Phase::Active, None, Some(SharingAction::ReportActive));
            self.reconcile(tracker);
            tracker.import(self.channel, &self.ledger, now);
        }
    }

    /// Returns the next action, or why the channel has to end. `has_delivery` is whether one waits to be admitted.
    pub(super) fn poll(
        &mut self,
        has_delivery: bool,
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Result<Option<SharingAction>, String> {
        if self.timeout_at.is_some_and(|at| at <= now) {
            return Err(format!(
                "the broker has not answered for {} s about the shared ledger",
                LEDGER_TIMEOUT.as_secs()
            ));
        }
        if !self.is_voiding {
            if self.takeover.as_mut().is_some_and(|takeover| std::mem::take(&mut takeover.has_refusals)) {
                return Ok(Some(SharingAction::SettleRefusals));
            }
            if let Some(takeover) = self.takeover.take_if(|takeover| takeover.is_acknowledged()) {
                return Ok(Some(SharingAction::EndTakeover(takeover.bridge, takeover.count)));
            }
        }
        if let Some(takeover) = self.takeover.as_mut().filter(|takeover| takeover.repeat_at <= now) {
            if takeover.repeat(now) {
                return Ok(Some(SharingAction::Repeat));
            }
            let (bridge, reason) =
                (takeover.bridge, "the destination sends no order acknowledgment for them".to_owned());
            self.give_up(bridge, reason, tracker);
        }
        if self.report.is_some() || self.timeout_at.is_some() {
            return Ok(self.report.take());
        }
        let mut entry = Entry { kind: EntryKind::Update, ..self.hello.clone() };
        match tracker.ledger_queue(self.channel).filter(|queue| !queue.is_empty()) {
            Some(queue) => {
                entry.sent.extend(queue.sent.drain(..));
                entry.changes.extend(queue.changes.drain(..queue.changes.len().min(MAX_CHANGES)));
            }
            None if self.must_requeue && self.takeover.is_none() => {
                return Err("messages that could not be taken over from another bridge are fetched again".to_owned());
            }
            None if self.phase == Phase::Standby && has_delivery => {
                (self.phase, self.is_first, entry.kind) = (Phase::Joining, !self.ledger.is_used(), EntryKind::Join);
            }
            None => return Ok(None),
        }
        self.timeout_at = Some(now + LEDGER_TIMEOUT);
        Ok(Some(SharingAction::Append(entry.encode())))
    }

    /// Decides about the delivery of an open record. After [`Resend::At`], the caller must resend it.
    pub(super) fn resend(
        &mut self,
        (id, source): (MessageId, Source),
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Resend {
        let Some(sent) = self.ledger.get(id).map(|record| record.sent) else { return Resend::Wait };
        let last = self.takeover.as_ref().map(|takeover| takeover.last_before(&sent));
        if self.is_voiding || last == Some(None) {
            return Resend::Wait;
        }
        if sent.destination != source.destination() {
            // The destination keeps a position for each name of a queue.
            self.give_up(id.source, "that bridge has sent them to another to.queue".to_owned(), tracker);
            return Resend::Wait;
        }
        let earlier: Vec<_> = self.ledger.open_before(&sent, last.flatten()).collect();
        if earlier.is_empty() {
            Resend::At(self.takeover.get_or_insert_with(|| Takeover::new(&sent, now)).send(&sent, now))
        } else if earlier.iter().any(|id| tracker.is_sent_from_here(*id)) {
            Resend::Wait
        } else {
            Resend::After(earlier.into_iter().filter_map(|id| self.ledger.get(id)).map(|record| record.sent).collect())
        }
    }

    pub(super) fn make_void(&mut self, ids: impl IntoIterator<Item = MessageId>, tracker: &mut DeliveryTracker) {
        for id in ids {
            self.takeover.iter_mut().for_each(|takeover| takeover.remove(id));
            tracker.append_changes(self.channel, [(id, Change::Void)]);
            self.is_voiding = true;
        }
    }

    fn give_up(&mut self, bridge: Guid, reason: String, tracker: &mut DeliveryTracker) {
        let open = self.ledger.records().filter(|record| record.is_open()).map(|record| record.sent.id);
        let open: Vec<_> = open.filter(|id| id.source == bridge && !tracker.is_sent_from_here(*id)).collect();
        (self.takeover, self.report) = (None, Some(SharingAction::ReportFailure(bridge, open.len(), reason)));
        self.make_void(open, tracker);
    }

    fn on_entry(&mut self, bytes: &[u8], tracker: &mut DeliveryTracker, now: Moment) -> Result<(), String> {
        let entry = self.decode(bytes).map_err(|error| format!("the shared ledger is unreadable: {error}"))?;
        let changes = self.ledger.apply(&entry);
        let own = (self.hello.bridge, self.hello.writer);
        let is_own = (entry.bridge, entry.writer) == own;
        if is_own {
            self.timeout_at = None;
            self.is_voiding &= tracker.ledger_queue(self.channel).is_some_and(|queue| !queue.is_empty());
        } else {
            self.foreign_changes += entry.changes.len() as u64;
        }
        match self.phase {
            Phase::Joining if is_own => self.phase = Phase::Joined,
            Phase::Joined | Phase::Verifying | Phase::Active if self.ledger.active() != Some(own) => {
                self.phase = Phase::Standby;
                return Err(format!(
                    "bridge {} has taken over the route; if that happens again and again, give the queue a single \
                     active consumer",
                    entry.bridge
                ));
            }
            Phase::Active => {
                if is_own {
                    tracker.on_listed(&entry.sent);
                }
                for (id, change) in changes {
                    if !is_own {
                        self.takeover.iter_mut().for_each(|takeover| takeover.remove(id));
                    }
                    self.must_requeue |= tracker.on_ledger_changed(id, change, now);
                }
            }
            Phase::Standby | Phase::Joining | Phase::Joined | Phase::Verifying => {}
        }
        Ok(())
    }

    fn decode(&self, bytes: &[u8]) -> Result<Entry, InvalidEntry> {
        let entry = Entry::decode(bytes)?;
        if entry.queue == self.hello.queue { Ok(entry) } else { Err(InvalidEntry::OtherQueue) }
    }
}
