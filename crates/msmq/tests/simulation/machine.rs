//! A simulated queue manager, with durable state and with memory that a crash erases.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::Moment;
use msmq::session::{CloseCause, Event, Outgoing, SendToken, Session, SessionSettings, Settled};
use msmq::wire::{BaseHeader, FrameSplitter, MAX_PACKET_SIZE, Packet, SessionHeader};
use test_support::packets::{SeededRng, frame};

use crate::audit::DeliveryAudit;
use crate::disk::{
    DESTINATIONS, PendingReceipt, PendingWrite, SimulatedDisk, SimulatedMessage, WriteLatency, WriteQueues, WriteResult,
};

pub(crate) struct SimulatedMachine {
    pub(crate) settings: SessionSettings,
    /// The messages to send, as (time, destination, recoverable).
    pub(crate) plan: VecDeque<(Moment, usize, bool)>,
    pub(crate) disk: SimulatedDisk,
    /// `None` while the machine is down.
    pub(crate) memory: Option<VolatileState>,
    pub(crate) up_at: Option<Moment>,
    /// The number of crashes so far.
    pub(crate) life: u64,
    pace: WriteLatency,
}

/// The state that is lost in a crash.
pub(crate) struct VolatileState {
    queues: [OutgoingQueue; DESTINATIONS],
    ordinals: Range<u32>,
    writers: WriteQueues,
    /// Whether the next receipt is dropped.
    loses_receipt: bool,
    ends: BTreeMap<u64, ConnectionEndpoint>,
    /// The connection used for sending. All queues share its window.
    lane: Option<u64>,
    /// The number of failures since the last success.
    failures: u32,
    /// The earliest time of the next connection attempt.
    call_at: Moment,
}

/// The outgoing queue of one destination.
#[derive(Default)]
struct OutgoingQueue {
    letters: VecDeque<SimulatedMessage>,
    /// The number of leading messages already sent on the current connection.
    sent: usize,
}

/// This machine's end of a connection.
struct ConnectionEndpoint {
    session: Session,
    cutter: FrameSplitter,
    buffer: BytesMut,
    received: Vec<ReceivedState>,
}

/// A message received on a connection.
struct ReceivedState {
    recoverable: bool,
    /// Whether its receipt has been settled.
    settled: bool,
}

/// The ledgers for both directions, as seen from one machine.
pub(crate) struct DeliveryAudits<'a> {
    pub(crate) sending: &'a mut DeliveryAudit,
    pub(crate) receiving: &'a mut DeliveryAudit,
}

/// Output of a machine to the network.
pub(crate) enum NetworkOutput {
    Packet(u64, Bytes),
    Closed(u64, CloseCause),
}

impl SimulatedMachine {
    pub(crate) fn new(
        settings: SessionSettings,
        plan: VecDeque<(Moment, usize, bool)>,
        pace: WriteLatency,
        now: Moment,
    ) -> Self {
        let memory = Some(VolatileState::new(&SimulatedDisk::default(), pace, now));
        Self { settings, plan, disk: SimulatedDisk::default(), memory, up_at: None, life: 0, pace }
    }

    /// Returns the time of the machine's next scheduled action, other than connecting.
    pub(crate) fn next_moment(&self) -> Option<Moment> {
        let Some(memory) = &self.memory else { return self.up_at };
        let deadlines = memory.ends.values().filter_map(|end| end.session.deadline());
        let planned = self.plan.front().map(|(at, ..)| *at);
        deadlines.chain(planned).chain(memory.writers.next_due()).min()
    }

    /// Returns when the machine next wants to connect to its peer.
    pub(crate) fn wants_to_call_at(&self) -> Option<Moment> {
        let memory = self.memory.as_ref()?;
        let has_work = memory.queues.iter().any(|queue| !queue.letters.is_empty());
        (has_work && memory.ends.is_empty()).then_some(memory.call_at)
    }

    /// Returns whether nothing is left to send or write.
    pub(crate) fn is_done(&self) -> bool {
        let Some(memory) = &self.memory else { return false };
        self.plan.is_empty()
            && memory.writers.next_due().is_none()
            && memory.queues.iter().all(|queue| queue.letters.is_empty())
    }

    /// Runs all actions that are due at `now`.
    pub(crate) fn advance(&mut self, now: Moment, ledgers: &mut DeliveryAudits<'_>) {
        if self.up_at.is_some_and(|at| at <= now) {
            self.up_at = None;
            self.memory = Some(VolatileState::new(&self.disk, self.pace, now));
        }
        let Some(memory) = &mut self.memory else { return };
        while let Some((_, destination, recoverable)) = self.plan.pop_front_if(|(at, ..)| *at <= now) {
            if memory.ordinals.is_empty() {
                memory.ordinals = self.disk.reserve_ordinals();
            }
            let ordinal = memory.ordinals.next().expect("some were reserved");
            let letter = SimulatedMessage { ordinal, destination, recoverable };
            ledgers.sending.made(letter, self.life);
            memory.queues[destination].letters.push_back(letter);
            // A recoverable message is on disk before the application's send returns.
            self.disk.outgoing[destination].extend(recoverable.then_some(letter));
        }
        while let Some(write) = memory.writers.take_due(now) {
            let (slip, settled) = match self.disk.commit(write) {
                WriteResult::Settled(letter, slip) => {
                    ledgers.receiving.settled(letter);
                    (slip, if letter.is_refused() { Settled::Rejected } else { Settled::Stored })
                }
                WriteResult::Duplicate(slip) => {
                    ledgers.receiving.duplicates += 1;
                    (slip, Settled::Stored)
                }
                WriteResult::Removed => continue,
            };
            if std::mem::take(&mut memory.loses_receipt) {
                if let Some(end) = memory.ends.get_mut(&slip.connection) {
                    end.session.close(now, CloseCause::Local("a verdict was dropped".into()));
                }
                continue;
            }
            if let Some(end) = memory.ends.get_mut(&slip.connection) {
                end.received[slip.place].settled = true;
                end.session.settle(now, slip.receipt, settled);
            } else if let Some(other) = memory.ends.values_mut().next() {
                // Another session must ignore this receipt.
                other.session.settle(now, slip.receipt, settled);
            }
        }
        for end in memory.ends.values_mut() {
            if end.session.deadline().is_some_and(|deadline| deadline <= now) {
                end.session.handle_timeout(now);
                assert!(end.session.deadline().is_none_or(|next| next > now), "the deadline does not move");
            }
        }
    }

    pub(crate) fn connect(&mut self, connection: u64, session: Session) {
        if let Some(memory) = &mut self.memory {
            let (cutter, buffer) = (FrameSplitter::new(MAX_PACKET_SIZE), BytesMut::new());
            memory.ends.insert(connection, ConnectionEndpoint { session, cutter, buffer, received: Vec::new() });
        }
    }

    /// Records a failed connection attempt.
    pub(crate) fn call_failed(&mut self, now: Moment) {
        if let Some(memory) = &mut self.memory {
            memory.fail(now);
        }
    }

    pub(crate) fn has_end(&self, connection: u64) -> bool {
        self.memory.as_ref().is_some_and(|memory| memory.ends.contains_key(&connection))
    }

    /// Handles bytes received on a connection.
    pub(crate) fn hears(&mut self, now: Moment, connection: u64, bytes: &[u8]) {
        let Some(end) = self.memory.as_mut().and_then(|memory| memory.ends.get_mut(&connection)) else { return };
        end.buffer.extend_from_slice(bytes);
        while let Some(frame) = end.cutter.cut(&mut end.buffer).expect("TCP does not change bytes") {
            end.session.handle_frame(now, frame);
        }
    }

    /// Handles the peer closing a connection.
    pub(crate) fn hears_end(&mut self, now: Moment, connection: u64) {
        if let Some(memory) = &mut self.memory {
            memory.leave(now, connection);
        }
    }

    /// Closes a randomly chosen session from the local side.
    pub(crate) fn close_one(&mut self, now: Moment, chance: &mut SeededRng) -> bool {
        let Some(memory) = &mut self.memory else { return false };
        let at = chance.below(memory.ends.len() as u64) as usize;
        let Some(end) = memory.ends.values_mut().nth(at) else { return false };
        end.session.close(now, CloseCause::Local("the operator wants it".into()));
        true
    }

    /// Fails a pending write and closes the session that received the message.
    pub(crate) fn fail_write(&mut self, now: Moment, chance: &mut SeededRng) -> bool {
        let Some(memory) = &mut self.memory else { return false };
        let Some(connection) = memory.writers.fail_one(chance) else { return false };
        if let Some(end) = memory.ends.get_mut(&connection) {
            end.session.close(now, CloseCause::Local("the disk is full".into()));
        }
        true
    }

    /// Drops the receipt of a message that is being stored. This closes its session, and sometimes another.
    pub(crate) fn lose_receipt(&mut self, now: Moment, chance: &mut SeededRng) -> bool {
        let Some(memory) = &mut self.memory else { return false };
        memory.loses_receipt = memory.writers.next_due().is_some();
        let is_lost = memory.loses_receipt;
        if is_lost && chance.percent(50) {
            self.close_one(now, chance);
        }
        is_lost
    }

    /// Crashes the machine, which stays down until `until`. Returns its connections.
    pub(crate) fn crash(
        &mut self,
        until: Moment,
        ledgers: &mut DeliveryAudits<'_>,
        chance: &mut SeededRng,
    ) -> Vec<u64> {
        let Some(mut memory) = self.memory.take() else { return Vec::new() };
        self.up_at = Some(until);
        self.life += 1;
        for write in memory.writers.take_some(chance) {
            match self.disk.commit(write) {
                WriteResult::Settled(letter, _) => ledgers.receiving.settled(letter),
                WriteResult::Duplicate(_) => ledgers.receiving.duplicates += 1,
                WriteResult::Removed => {}
            }
        }
        ledgers.receiving.forgotten.extend(self.disk.forget().iter().map(|id| id.ordinal));
        memory.ends.into_keys().collect()
    }

    /// Fills the send window and handles session events until none are left. Returns the output for the network.
    pub(crate) fn speaks(
        &mut self,
        now: Moment,
        ledgers: &mut DeliveryAudits<'_>,
        chance: &mut SeededRng,
    ) -> Vec<NetworkOutput> {
        let mut said = Vec::new();
        let Some(memory) = &mut self.memory else { return said };
        loop {
            memory.pump(now, self.settings, chance);
            let before = said.len();
            let mut quiet = true;
            for connection in memory.ends.keys().copied().collect::<Vec<_>>() {
                while let Some(event) = memory.ends.get_mut(&connection).and_then(|end| end.session.poll_event()) {
                    quiet = false;
                    let closed = memory.react(now, connection, event, ledgers, chance);
                    let Some(end) = memory.ends.get_mut(&connection) else { continue };
                    said.extend(end.packets().map(|it| NetworkOutput::Packet(connection, it)));
                    if let Some(cause) = closed {
                        let is_waiting = end.received.iter().any(|message| !message.settled);
                        assert!(!(is_waiting && matches!(cause, CloseCause::Idle(_))), "idle with unsettled messages");
                        memory.leave(now, connection);
                        said.push(NetworkOutput::Closed(connection, cause));
                    }
                }
                if let Some(end) = memory.ends.get_mut(&connection) {
                    said.extend(end.packets().map(|it| NetworkOutput::Packet(connection, it)));
                }
            }
            if quiet && said.len() == before {
                return said;
            }
        }
    }
}

impl ConnectionEndpoint {
    /// Returns the packets to transmit, checking that each acknowledgment is correct under every interpretation.
    fn packets(&mut self) -> impl Iterator<Item = Bytes> {
        std::iter::from_fn(|| {
            let packet = self.session.poll_transmit()?;
            let frame = frame(packet.clone());
            if frame.base().has(BaseHeader::SESSION_HEADER) {
                match Packet::decode(&frame).expect("we send what we can read") {
                    Packet::SessionAck(ack) => self.audit(&ack.header),
                    Packet::User(message) => message.session.iter().for_each(|session| self.audit(&session.header)),
                    _ => {}
                }
            }
            Some(packet)
        })
    }

    fn audit(&self, header: &SessionHeader) {
        let row = self.received.iter().take_while(|message| message.settled).count();
        let recoverable_row = self.received[..row].iter().filter(|message| message.recoverable).count();
        let number = usize::from(header.ack_sequence_number);
        let beyond = &self.received[row..number.max(row)];
        assert!(beyond.iter().all(|it| it.settled || it.recoverable), "{number} passes an unsettled express message");
        assert!(beyond.last().is_none_or(|it| !it.recoverable), "acknowledges {number}, settled are {row}");
        let base = usize::from(header.recoverable_ack_sequence_number);
        assert!(base <= recoverable_row, "base {base}, settled recoverable are {recoverable_row}");
        for bit in header.recoverable_acknowledged() {
            assert!((1..=recoverable_row).contains(&usize::from(bit)), "bit {bit} of {recoverable_row}");
        }
    }
}

impl VolatileState {
    /// Creates the state after a start, with the outgoing queues loaded from disk.
    fn new(disk: &SimulatedDisk, pace: WriteLatency, now: Moment) -> Self {
        Self {
            queues: disk.outgoing.each_ref().map(|letters| OutgoingQueue { letters: letters.clone(), sent: 0 }),
            ordinals: 0..0,
            writers: WriteQueues::new(pace),
            loses_receipt: false,
            ends: BTreeMap::new(),
            lane: None,
            failures: 0,
            call_at: now,
        }
    }

    fn react(
        &mut self,
        now: Moment,
        connection: u64,
        event: Event,
        ledgers: &mut DeliveryAudits<'_>,
        chance: &mut SeededRng,
    ) -> Option<CloseCause> {
        match event {
            Event::Opened { .. } => {
                self.lane.get_or_insert(connection);
            }
            Event::Writable => {}
            Event::Received { message, receipt, .. } => {
                let (id, letter) = (message.id(), SimulatedMessage::read(&message));
                let received = &mut self.ends.get_mut(&connection).expect("it has said so").received;
                let slip = PendingReceipt { connection, place: received.len(), receipt };
                received.push(ReceivedState { recoverable: letter.recoverable, settled: false });
                self.writers.submit(now, PendingWrite::Arrival { id, letter, slip, has_row: false }, chance);
            }
            Event::Acknowledged(SendToken(token)) => {
                assert_eq!(self.lane, Some(connection), "an acknowledgment from a session that was given up");
                self.failures = 0;
                let mut queues = self.queues.iter_mut();
                let letter = queues.find_map(|queue| queue.take(token)).expect("acknowledged once, after it was sent");
                ledgers.sending.acknowledged(letter);
                if letter.recoverable {
                    self.writers.submit(now, PendingWrite::Removal(letter), chance);
                }
            }
            Event::Closed(cause) => return Some(cause),
        }
        None
    }

    /// Fills the shared window from the queues in random order.
    fn pump(&mut self, now: Moment, settings: SessionSettings, chance: &mut SeededRng) {
        let Some(end) = self.lane.and_then(|lane| self.ends.get_mut(&lane)) else { return };
        let mut turn = chance.below(DESTINATIONS as u64) as usize;
        let mut passed = 0;
        while passed < DESTINATIONS && end.session.window_left() > 0 {
            let queue = &mut self.queues[turn % DESTINATIONS];
            turn += 1;
            passed += 1;
            let Some(letter) = queue.letters.get(queue.sent).copied() else { continue };
            let (token, packet) = (SendToken(u64::from(letter.ordinal)), letter.packet(settings.local));
            let outcome =
                end.session.send(now, Outgoing { token, packet, recoverable: letter.recoverable, alone: false });
            outcome.expect("there was room");
            queue.sent += 1;
            passed = 0;
        }
    }

    /// Removes a closed connection. Its unacknowledged messages are resent on another open connection or a new one.
    fn leave(&mut self, now: Moment, connection: u64) {
        if self.ends.remove(&connection).is_none() {
            return;
        }
        if self.lane == Some(connection) {
            let open = self.ends.iter().rev().find(|(_, end)| end.session.is_open());
            self.lane = open.map(|(connection, _)| *connection);
            self.queues.iter_mut().for_each(|queue| queue.sent = 0);
        }
        self.fail(now);
    }

    fn fail(&mut self, now: Moment) {
        let wait = Duration::from_millis(200) * (1 << self.failures.min(5));
        self.failures += 1;
        self.call_at = now + wait;
    }
}

impl OutgoingQueue {
    fn take(&mut self, token: u64) -> Option<SimulatedMessage> {
        let at = self.letters.iter().take(self.sent).position(|letter| u64::from(letter.ordinal) == token)?;
        self.sent -= 1;
        self.letters.remove(at)
    }
}
