//! A consumer's part in the [shared ledger](crate::bridge::tracking::deliveries::ledger) of its route, for the life of one channel.
//!
//! Only a route that several bridges share runs this folder. `roster` decides whose turn it is to consume, and `takeover`
//! what to resend for a bridge that has failed. `ledger_link` and `resending` do the I/O.

pub(super) mod ledger_link;
pub(super) mod resending;
pub(crate) mod retransmission;
mod roster;
mod takeover;

use std::time::Duration;

use bytes::Bytes;
use msmq::Moment;
use msmq::sequence::SequencePosition;
use msmq::wire::{FinalAckBody, Guid, MessageClass, MessageId, TxSequenceId};

use self::roster::Roster;
use self::takeover::Takeover;
use crate::bridge::tracking::deliveries::Source;
use crate::bridge::tracking::deliveries::ledger::{
    Change, Entry, EntryKind, InvalidEntry, Ledger, ListedMessage, Note, Presence, SentMessage,
};
use crate::bridge::tracking::deliveries::tracker::{ChannelId, DeliveryTracker, SendOutcome};
use crate::bridge::tracking::queues::outgoing::inbox::Acknowledgment;
use crate::telemetry::wait::Awaited;

/// How long the broker may take to deliver an entry that was appended.
pub(crate) const LEDGER_TIMEOUT: Duration = Duration::from_secs(30);
/// The most changes in one entry, which keeps it below 150 KB.
const MAX_CHANGES: usize = 4096;
const MAX_FINAL_ACKS: usize = 1024;

#[derive(Debug)]
pub(crate) enum SharingEvent {
    /// The next entry of the stream.
    Read(Bytes),
    /// An order acknowledgment during a takeover.
    OrderAck(TxSequenceId, u32),
    /// A final acknowledgment for a message of another bridge, or a negative one for a sequence that is taken over.
    FinalAck(MessageId, MessageClass),
    /// The session of the takeover has ended, for this reason.
    TakeoverInterrupted(String),
    /// This message can't be resent, for this reason.
    ResendFailed(MessageId, String),
    /// An operator has given up the takeover that waits for this message.
    GiveUp(MessageId),
}

#[derive(Debug)]
pub(crate) enum SharingAction {
    /// Publish an entry to the stream, once.
    Append(Bytes),
    /// Publish an entry to the stream through the consuming channel, if the connector can.
    Verify(Bytes),
    /// Like `Append`, for a note on which no message waits.
    Announce(Bytes),
    /// Begin to consume, with [`Gate::take`](super::gate::Gate::take).
    Subscribe,
    /// Tell the destination that its final acknowledgments have been processed.
    SettleFinalAcks,
    /// Apply these acknowledgments, which another bridge has received, to this bridge's copies.
    ApplyAcks(Vec<Acknowledgment>),
    /// Close the session in the name of this bridge, and log how many messages were resent on it.
    EndTakeover(Guid, usize),
    ReportActive,
    /// Log that this many messages of a bridge are sent as new ones.
    ReportGivenUp(Guid, usize),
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
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Sharing {
    /// The entry that began this writer's part.
    hello: Entry,
    channel: ChannelId,
    ledger: Ledger,
    pub(crate) roster: Roster,
    phase: Phase,
    /// Set while an entry or round trip is outstanding.
    timeout_at: Option<Moment>,
    /// Whether no bridge was active before, so that nothing is known about redeliveries.
    is_first: bool,
    takeover: Option<Takeover>,
    /// A message that this bridge can't resend, and why. Only its own bridge or an operator can end that.
    obstacle: Option<(MessageId, String)>,
    given_up: Option<MessageId>,
    /// The last time at which a takeover held up the deliveries.
    pub(super) taken_over_at: Moment,
    /// Final acknowledgments that have to be appended, and acknowledgments from other bridges that have to be applied.
    to_relay: Vec<(String, u16)>,
    to_apply: Vec<Acknowledgment>,
    /// Whether final acknowledgments stay with the destination until the ledger shows their effect.
    has_final_acks: bool,
    is_relaying: bool,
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
    pub(crate) fn new(queue: u64, bridge: Guid, writer: u64, stamp: u32, presence: Presence) -> (Self, Bytes) {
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
            roster: Roster::new(presence),
            takeover: None,
            obstacle: None,
            given_up: None,
            taken_over_at: Moment::ZERO,
            to_relay: Vec::new(),
            to_apply: Vec::new(),
            has_final_acks: false,
            is_relaying: false,
            is_voiding: false,
            must_requeue: false,
            report: None,
        };
        (sharing, bytes)
    }

    /// Applies an entry from before the channel. Returns whether it was the last one.
    pub(crate) fn catch_up(&mut self, bytes: &[u8], now: Moment) -> Result<bool, InvalidEntry> {
        let entry = self.decode(bytes)?;
        if entry.is_note() {
            self.on_note(bytes, entry.writer, now);
        } else {
            self.ledger.apply(&entry);
        }
        Ok(entry == self.hello)
    }

    /// Returns the note that ends this channel's part.
    pub(crate) fn farewell(&self) -> Bytes {
        self.encode(&Note::Presence(self.roster.farewell()))
    }

    /// Returns the first message that waits for a takeover, and why if that is more than a missing acknowledgment.
    pub(crate) fn waiting_takeover(&self) -> Option<(MessageId, Option<String>)> {
        let resent = || self.takeover.as_ref().and_then(|it| Some((it.first_open()?, it.interruption.clone())));
        self.obstacle.clone().map(|(id, reason)| (id, Some(reason))).or_else(resent)
    }

    pub(crate) const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// Whether a takeover still waits for the destination to acknowledge this message.
    pub(super) fn awaits(&self, id: MessageId) -> bool {
        self.ledger.get(id).is_some_and(|record| record.is_open() && record.final_ack.is_none())
    }

    pub(super) fn open_own_records(&self) -> impl Iterator<Item = MessageId> {
        self.ledger.open_after(self.hello.bridge, Default::default())
    }

    /// Whether the bridge has to begin new sequences before it opens a channel.
    pub(crate) fn is_stamp_taken(&self) -> bool {
        self.ledger.is_stamp_taken(self.hello.stamp, self.hello.bridge)
    }

    /// Whether the bridge has to leave a time stamp that it has taken since, to make way in another ledger. Two bridges can
    /// do that at once and take the same one, so a standby leaves it only if it has the higher GUID.
    pub(crate) fn must_leave(&self, stamp: u32) -> bool {
        let own = self.hello.bridge;
        self.ledger.first_user_of(stamp).is_some_and(|first| first < own || first > own && self.phase != Phase::Standby)
    }

    /// Begins the work for a channel.
    pub(super) fn attach(&mut self, channel: ChannelId, tracker: &mut DeliveryTracker) {
        self.channel = channel;
        self.roster.on_caught_up();
        self.to_apply.extend(self.order_ack(self.ledger.records(), tracker));
        self.reconcile(tracker);
    }

    /// Returns the order acknowledgment that another bridge has received for the last of these records that this one still
    /// sends. The destination would repeat it only after the next resend, which can be hours away.
    fn order_ack<'a>(
        &self,
        mut records: impl DoubleEndedIterator<Item = &'a ListedMessage>,
        tracker: &DeliveryTracker,
    ) -> Option<Acknowledgment> {
        let is_own = |id: MessageId| id.source == self.hello.bridge && tracker.is_sent_from_here(id);
        let last = records.rfind(|it| it.outcome == Some(SendOutcome::Delivered) && is_own(it.sent.id))?;
        Some(Acknowledgment::Order { id: last.sent.sequence, number: last.sent.number })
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
        let is_resending = self.takeover.as_ref().is_some_and(|it| !it.is_acknowledged());
        self.is_voiding || self.must_requeue || self.obstacle.is_some() || is_resending
    }

    pub(super) fn awaited(&self) -> Option<Awaited> {
        let takeover =
            self.obstacle.as_ref().map(|_| Awaited::Resend).or(self.takeover.as_ref().map(|_| Awaited::Takeover));
        takeover.or(self.timeout_at.map(|_| Awaited::Ledger))
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        [self.timeout_at, self.roster.timeout_at(), Some(self.roster.heartbeat_at())].into_iter().flatten().min()
    }

    /// Returns why the channel has to end, if it has.
    pub(super) fn handle(
        &mut self,
        event: SharingEvent,
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Result<(), String> {
        if self.is_taking_over() {
            self.taken_over_at = now;
        }
        match event {
            SharingEvent::Read(bytes) => return self.on_entry(&bytes, tracker, now),
            SharingEvent::OrderAck(sequence, number) => {
                for id in self.takeover.iter_mut().flat_map(|takeover| takeover.on_order_ack(sequence, number)) {
                    tracker.on_finished_elsewhere(id, SendOutcome::Delivered, now);
                }
            }
            SharingEvent::FinalAck(id, class) => self.on_final_ack(id, class, tracker),
            SharingEvent::TakeoverInterrupted(reason) => {
                self.takeover.iter_mut().for_each(|takeover| takeover.interruption = Some(reason.clone()));
            }
            SharingEvent::ResendFailed(id, reason) => self.obstacle = Some((id, reason)),
            SharingEvent::GiveUp(id) => self.given_up = Some(id),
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
        if [self.timeout_at, self.roster.timeout_at()].into_iter().flatten().any(|at| at <= now) {
            return Err(format!(
                "the broker has not answered for {} s about the shared ledger",
                LEDGER_TIMEOUT.as_secs()
            ));
        }
        if let Some(action) = self.poll_takeover(tracker).or_else(|| self.poll_roster(now)) {
            return Ok(Some(action));
        }
        if self.report.is_some() || self.timeout_at.is_some() {
            return Ok(self.report.take());
        }
        if !self.to_relay.is_empty() {
            let note = Note::FinalAcks(self.to_relay.drain(..self.to_relay.len().min(MAX_FINAL_ACKS)).collect());
            (self.timeout_at, self.is_relaying) = (Some(now + LEDGER_TIMEOUT), true);
            return Ok(Some(SharingAction::Append(self.encode(&note))));
        }
        let mut entry = Entry { kind: EntryKind::Update, ..self.hello.clone() };
        let next = tracker.ledger_queue(self.channel).and_then(|queue| queue.sent.front().copied());
        let may_record = next.is_some_and(|next| !self.has_open_sequence_before(&next, tracker));
        match tracker.ledger_queue(self.channel).filter(|queue| may_record || !queue.changes.is_empty()) {
            Some(queue) => {
                entry.changes.extend(queue.changes.drain(..queue.changes.len().min(MAX_CHANGES)));
                // A change that preceded its record would be ignored.
                if may_record || entry.changes.iter().any(|(id, _)| self.ledger.get(*id).is_none()) {
                    entry.sent.extend(queue.sent.drain(..));
                }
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

    /// Rule 7 of the ledger. The sender goes on after the order acknowledgment, but the ledger shows that only later.
    fn has_open_sequence_before(&self, next: &SentMessage, tracker: &DeliveryTracker) -> bool {
        let open = self.ledger.open_before(next, None).filter_map(|id| self.ledger.get(id));
        let mut earlier = open.take_while(|record| record.sent.sequence < next.sequence);
        earlier.any(|record| record.sent.destination == next.destination && tracker.will_finish(record.sent.id))
    }

    fn poll_takeover(&mut self, tracker: &mut DeliveryTracker) -> Option<SharingAction> {
        if self.is_active()
            && let Some(id) = self.given_up.take().filter(|id| self.is_open(*id))
        {
            return Some(self.give_up(id.source, tracker));
        }
        if !self.to_apply.is_empty() {
            return Some(SharingAction::ApplyAcks(std::mem::take(&mut self.to_apply)));
        }
        if !self.is_voiding && !self.is_relaying && self.to_relay.is_empty() {
            if std::mem::take(&mut self.has_final_acks) {
                return Some(SharingAction::SettleFinalAcks);
            }
            if let Some(takeover) = self.takeover.take_if(|takeover| takeover.is_acknowledged()) {
                return Some(SharingAction::EndTakeover(takeover.bridge, takeover.count));
            }
        }
        None
    }

    fn poll_roster(&mut self, now: Moment) -> Option<SharingAction> {
        if self.roster.take_turn() {
            return Some(SharingAction::Subscribe);
        }
        let presence = self.roster.poll(&self.ledger, now)?;
        Some(SharingAction::Announce(self.encode(&Note::Presence(presence))))
    }

    /// Decides about the delivery of an open record. After [`Resend::At`], the caller must resend it.
    pub(super) fn resend(
        &mut self,
        (id, source): (MessageId, Source),
        bytes: usize,
        tracker: &mut DeliveryTracker,
    ) -> Resend {
        let Some(&ListedMessage { sent, final_ack, .. }) = self.ledger.get(id) else { return Resend::Wait };
        let last = self.takeover.as_ref().map(|takeover| takeover.last_before(&sent));
        if self.is_voiding || self.must_requeue || self.obstacle.is_some() || last == Some(None) {
            return Resend::Wait;
        }
        if final_ack.is_some_and(|class| class != MessageClass::ACK_RECEIVE) {
            // A standby has had its refusal. The order acknowledgment of a resend would pass for its delivery.
            self.make_void([id], tracker);
            return Resend::Wait;
        }
        if sent.destination != source.destination() {
            // The destination keeps a position for each name of a queue.
            self.obstacle = Some((id, "that bridge has sent them to another to.queue".to_owned()));
            return Resend::Wait;
        }
        let earlier: Vec<_> = self.ledger.open_before(&sent, last.flatten()).collect();
        if earlier.is_empty() {
            Resend::At(self.takeover.get_or_insert_with(|| Takeover::new(&sent)).send(&sent, bytes))
        } else if earlier.iter().any(|id| tracker.is_sent_from_here(*id)) {
            Resend::Wait
        } else {
            Resend::After(earlier.into_iter().filter_map(|id| self.ledger.get(id)).map(|record| record.sent).collect())
        }
    }

    /// Returns the open records of this bridge that its restored disk lacks, and that it has not resent yet.
    pub(super) fn own_to_resend(&self, tracker: &DeliveryTracker) -> impl Iterator<Item = SentMessage> {
        let takeover = self.takeover.as_ref().filter(|takeover| takeover.bridge == self.hello.bridge);
        let open = || self.ledger.open_after(self.hello.bridge, takeover.map_or_default(Takeover::last_position));
        let is_missing = |id: &MessageId| !tracker.is_sent_from_here(*id);
        // A restored disk lacks the latest records, so the last one decides whether to look at the others.
        let candidates = open().next_back().filter(is_missing).map(|_| open());
        candidates.into_iter().flatten().filter(is_missing).filter_map(|id| Some(self.ledger.get(id)?.sent))
    }

    pub(super) fn make_void(&mut self, ids: impl IntoIterator<Item = MessageId>, tracker: &mut DeliveryTracker) {
        for id in ids {
            self.takeover.iter_mut().for_each(|takeover| takeover.remove(id));
            tracker.append_changes(self.channel, [(id, Change::Void)]);
            self.is_voiding = true;
        }
    }

    fn give_up(&mut self, bridge: Guid, tracker: &mut DeliveryTracker) -> SharingAction {
        let open = self.ledger.records().filter(|record| record.is_open()).map(|record| record.sent.id);
        let open: Vec<_> = open.filter(|id| id.source == bridge && !tracker.is_sent_from_here(*id)).collect();
        let report = SharingAction::ReportGivenUp(bridge, open.len());
        (self.takeover, self.obstacle) = (None, None);
        self.make_void(open, tracker);
        report
    }

    fn is_open(&self, id: MessageId) -> bool {
        self.ledger.get(id).is_some_and(ListedMessage::is_open)
    }

    fn on_final_ack(&mut self, id: MessageId, mut class: MessageClass, tracker: &mut DeliveryTracker) {
        self.has_final_acks = true;
        if class != MessageClass::ACK_RECEIVE && self.is_active() && self.is_open(id) && !tracker.is_sent_from_here(id)
        {
            // Sent as a new message, it is refused again and becomes a dead letter here. Its former bridge needs no copy.
            self.make_void([id], tracker);
            class = MessageClass::ACK_RECEIVE;
        }
        if id.source != self.hello.bridge && self.ledger.get(id).is_some_and(|record| record.final_ack.is_none()) {
            self.to_relay.push((id.to_string(), class.0));
        }
    }

    fn on_note(&mut self, bytes: &[u8], writer: u64, now: Moment) {
        let Some(note) = Note::decode(bytes) else { return };
        let own = self.ledger.apply_note(&note).into_iter().filter(|record| record.sent.id.source == self.hello.bridge);
        self.to_apply.extend(own.filter_map(|ListedMessage { sent, final_ack, .. }| {
            let (sequence_id, sequence_number) = (sent.sequence, sent.number);
            let body = FinalAckBody { sequence_id, sequence_number, previous_sequence_number: 0, message: sent.id };
            Some(Acknowledgment::Final { body, class: final_ack? })
        }));
        match (note, writer == self.hello.writer) {
            (Note::Presence(presence), true) => self.roster.on_own_presence(presence.role, now),
            (Note::Presence(presence), false) => self.roster.on_presence(presence, writer, now),
            (Note::FinalAcks(_), true) => (self.timeout_at, self.is_relaying) = (None, false),
            (Note::FinalAcks(_), false) => {}
        }
    }

    fn encode(&self, note: &Note) -> Bytes {
        note.encode(self.hello.queue, self.hello.writer)
    }

    fn on_entry(&mut self, bytes: &[u8], tracker: &mut DeliveryTracker, now: Moment) -> Result<(), String> {
        let entry = self.decode(bytes).map_err(|error| format!("the shared ledger is unreadable: {error}"))?;
        if entry.is_note() {
            self.on_note(bytes, entry.writer, now);
            return Ok(());
        }
        let changes = self.ledger.apply(&entry);
        if self.obstacle.as_ref().is_some_and(|(id, _)| !self.is_open(*id)) {
            self.obstacle = None;
        }
        let own = (self.hello.bridge, self.hello.writer);
        let is_own = (entry.bridge, entry.writer) == own;
        if is_own {
            self.timeout_at = None;
            self.is_voiding &= tracker.ledger_queue(self.channel).is_some_and(|queue| !queue.is_empty());
        } else {
            self.foreign_changes += entry.changes.len() as u64;
            self.to_apply.extend(self.order_ack(changes.iter().filter_map(|(id, _)| self.ledger.get(*id)), tracker));
        }
        match self.phase {
            Phase::Joining if is_own => self.phase = Phase::Joined,
            Phase::Joined | Phase::Verifying | Phase::Active if self.ledger.active() != Some(own) => {
                self.phase = Phase::Standby;
                return Err(format!("bridge {} has taken over the route", entry.bridge));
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
