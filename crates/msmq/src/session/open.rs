use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::inbound::{BIT_FIELD, ReceiveWindow};
use super::outbound::{HALF_RANGE, SendWindow};
use super::settings::Timeouts;
use super::{CloseCause, Event, Outgoing, Receipt, Session, SessionState};
use crate::Moment;
use crate::timers::{Timer, Timers};
use crate::wire::{Frame, SessionAck, SessionHeader, UserMessage};

/// The keep-alive interval while received messages are unsettled: half of the shortest legal `AckTimeout`. Any
/// `SessionAck` restarts the sender's Session Ack Wait Timer (3.1.5.5.5).
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// The state of an open session: received and sent messages, and acknowledgment timing.
#[derive(Debug)]
pub(super) struct OpenSession {
    pub(super) inbound: ReceiveWindow,
    pub(super) outbound: SendWindow,
    own_window: u16,
    timeouts: Timeouts,
    /// `SessionActive`: a message was sent or received since the Session Cleanup Timer last expired.
    active: bool,
    /// `ReceivedAck`: a packet was received since the Session Ack Wait Timer last expired.
    heard: bool,
    /// Whether settled messages are acknowledged immediately: the Session Ack Send Timer has expired, or the last
    /// acknowledgment could not cover them all.
    overdue: bool,
    keep_alive: KeepAlive,
}

/// The schedule of keep-alive `SessionAck` packets, which are sent even if they acknowledge nothing.
#[derive(Debug, Default)]
struct KeepAlive {
    next: Option<Moment>,
    is_due: bool,
}

/// Packet and timer handling of an open session (MS-MQQB 3.1.5.5, 3.1.5.8, 3.1.6.2 to 3.1.6.4).
impl Session {
    /// Processes a user message (3.1.5.8). Every non-internal packet is counted, regardless of its content and outcome
    ///
    pub(super) fn handle_message(&mut self, message: Box<UserMessage>, frame: Frame) -> Result<(), CloseCause> {
        let receipt = self.receive(message.is_recoverable())?;
        let piggy_backed = message.session;
        self.events.push_back(Event::Received { message, frame, receipt });
        // Process the header after counting the message. The message is delivered even if the counts differ
        // (MS-MQMQ note 14).
        piggy_backed.map_or(Ok(()), |session| self.handle_session_header(&session.header))
    }

    /// Counts a received message and returns its receipt.
    pub(super) fn receive(&mut self, recoverable: bool) -> Result<Receipt, CloseCause> {
        let SessionState::Open(open) = &mut self.state else { return Err(self.unexpected("UserMessage")) };
        if open.inbound.unsettled() >= usize::from(HALF_RANGE) {
            return Err(CloseCause::Overrun(open.inbound.unsettled()));
        }
        let number = open.inbound.receive(recoverable);
        open.active = true;
        open.heard = true;
        open.keep_alive.next.get_or_insert(self.clock + KEEP_ALIVE);
        self.timers.start_or_shorten(Timer::AckSend, self.clock, open.acknowledgment_delay(recoverable));
        self.tally.received += 1;
        Ok(Receipt { session: self.identity, number })
    }

    /// Processes a `SessionAck` (3.1.5.5).
    pub(super) fn handle_session_ack(&mut self, ack: &SessionAck) -> Result<(), CloseCause> {
        self.handle_session_header(&ack.header)
    }

    pub(super) fn handle_session_header(&mut self, header: &SessionHeader) -> Result<(), CloseCause> {
        let SessionState::Open(open) = &mut self.state else { return Err(self.unexpected("SessionAck")) };
        open.heard = true;
        let before = self.events.len();
        open.outbound.set_peer_window(header.window_size);
        open.outbound.acknowledged(header, &mut self.events)?;
        self.tally.acknowledged += (self.events.len() - before) as u64;
        open.validate_counts(header)?;
        if open.outbound.is_waiting() {
            self.timers.start(Timer::AckWait, self.clock, open.timeouts.ack_wait());
        }
        if open.outbound.take_writable() {
            self.events.push_back(Event::Writable);
        }
        Ok(())
    }

    /// Prevents an acknowledgment timeout while the driver has paused reading. Call it before
    /// [`Session::handle_timeout`]. It applies only while messages are unsettled, when keep-alives would detect a dead
    /// peer.
    pub fn excuse_silence(&mut self) {
        if let SessionState::Open(open) = &mut self.state {
            open.heard |= open.inbound.unsettled() > 0;
        }
    }

    pub(super) fn next_keep_alive(&self) -> Option<Moment> {
        let SessionState::Open(open) = &self.state else { return None };
        open.keep_alive.next
    }

    pub(super) fn end_keep_alive_timer(&mut self) {
        if let SessionState::Open(open) = &mut self.state {
            open.restart_keep_alive(self.clock);
            open.keep_alive.is_due = open.inbound.unsettled() > 0 || open.owes();
        }
    }

    /// Handles the Session Cleanup Timer (3.1.6.2). A session is not idle while either side awaits an acknowledgment,
    /// nor for one more period after that.
    pub(super) fn end_cleanup_timer(&mut self) -> Result<(), CloseCause> {
        let SessionState::Open(open) = &mut self.state else { return Ok(()) };
        let is_waiting = open.inbound.unsettled() > 0 || open.outbound.is_waiting();
        if !std::mem::replace(&mut open.active, is_waiting) {
            return Err(CloseCause::Idle(self.settings.cleanup_timeout));
        }
        self.timers.start(Timer::Cleanup, self.clock, self.settings.cleanup_timeout);
        Ok(())
    }

    /// Handles the Session Ack Wait Timer (3.1.6.3).
    pub(super) fn end_ack_wait_timer(&mut self) -> Result<(), CloseCause> {
        let SessionState::Open(open) = &mut self.state else { return Ok(()) };
        let heard = std::mem::take(&mut open.heard);
        if !open.outbound.is_waiting() {
            return Ok(());
        }
        let waited = open.timeouts.ack_wait();
        if !heard {
            return Err(CloseCause::AckTimeout { unacknowledged: open.outbound.waiting(), waited });
        }
        self.timers.start(Timer::AckWait, self.clock, waited);
        Ok(())
    }

    /// Handles the Session Ack Send Timer (3.1.6.4).
    pub(super) fn end_ack_send_timer(&mut self) {
        if let SessionState::Open(open) = &mut self.state {
            open.overdue = true;
        }
    }
}

impl OpenSession {
    pub(super) fn new(own_window: u16, peer_window: u16, timeouts: Timeouts) -> Self {
        Self {
            inbound: ReceiveWindow::default(),
            outbound: SendWindow::new(own_window, peer_window),
            own_window,
            timeouts,
            active: false,
            heard: false,
            overdue: false,
            keep_alive: KeepAlive::default(),
        }
    }

    /// Appends an outgoing message to `transmit`, preceded by an acknowledgment if one is due or nearly due (3.1.7.1.3,
    /// 3.1.7.11). The acknowledgment is a separate packet, because it is ambiguous whether `PacketSize` includes a
    /// piggybacked header.
    pub(super) fn send(
        &mut self,
        message: Outgoing,
        timers: &mut Timers,
        now: Moment,
        transmit: &mut VecDeque<Bytes>,
    ) -> Result<(), Outgoing> {
        if !self.outbound.has_window_slot() {
            return Err(message);
        }
        let Outgoing { token, packet, recoverable, alone } = message;
        let soon = self.owes() && timers.is_mostly_over(Timer::AckSend, now);
        if alone {
            // An `OrderAck` deletes only messages that have their session acknowledgment (3.1.5.6).
            while self.owes() {
                transmit.push_back(encode(self.acknowledge(timers, now)));
            }
        } else if soon || self.is_acknowledgment_due() {
            // The header reports the number of messages sent before it, so count this one afterwards (3.1.5.5.5).
            transmit.push_back(encode(self.acknowledge(timers, now)));
        }
        self.outbound.send(token, recoverable);
        self.active = true;
        timers.start_if_stopped(Timer::AckWait, now, self.timeouts.ack_wait());
        transmit.push_back(packet);
        Ok(())
    }

    /// Returns a `SessionAck` packet if one is due.
    pub(super) fn due_acknowledgment(&mut self, timers: &mut Timers, now: Moment) -> Option<Bytes> {
        self.is_acknowledgment_due().then(|| encode(self.acknowledge(timers, now)))
    }

    /// Returns the `SessionAck` packets for all settled messages, to send before the session ends.
    pub(super) fn last_acknowledgments(&mut self) -> VecDeque<Bytes> {
        let mut packets = VecDeque::new();
        while self.owes() {
            packets.push_back(encode(self.header()));
        }
        packets
    }

    /// Returns whether any settled message is unacknowledged.
    fn owes(&self) -> bool {
        let owed = self.inbound.owed();
        owed.all > 0 || owed.recoverable > 0
    }

    /// Returns whether to acknowledge now: half the smaller window (at least one message) or 32 recoverable
    /// messages are pending, or a timer has expired.
    fn is_acknowledgment_due(&self) -> bool {
        let owed = self.inbound.owed();
        let half = u64::from(self.outbound.window() / 2).max(1);
        owed.all >= half || owed.recoverable >= BIT_FIELD || self.overdue && self.owes() || self.keep_alive.is_due
    }

    fn restart_keep_alive(&mut self, now: Moment) {
        self.keep_alive = KeepAlive { next: (self.inbound.unsettled() > 0).then(|| now + KEEP_ALIVE), is_due: false };
    }

    /// Returns the header for an acknowledgment sent now, and restarts the timer for the messages that it does not
    /// cover.
    fn acknowledge(&mut self, timers: &mut Timers, now: Moment) -> SessionHeader {
        self.restart_keep_alive(now);
        if !self.owes() {
            // A keep-alive must not postpone the timer.
            return self.header();
        }
        let header = self.header();
        // What exceeds the bit field follows at once, or it would keep up to half of the sender's window occupied.
        self.overdue = self.owes();
        let left = self.inbound.unacknowledged();
        if left.all == 0 && left.recoverable == 0 {
            timers.stop(Timer::AckSend);
        } else {
            timers.start(Timer::AckSend, now, self.acknowledgment_delay(left.recoverable > 0));
        }
        header
    }

    fn header(&mut self) -> SessionHeader {
        let acknowledgment = self.inbound.acknowledge();
        let sent = self.outbound.sent();
        SessionHeader {
            ack_sequence_number: acknowledgment.sequence_number,
            recoverable_ack_sequence_number: acknowledgment.recoverable_sequence_number,
            recoverable_ack_bits: acknowledgment.recoverable_bits,
            user_sequence_number: on_the_wire(sent.all),
            recoverable_sequence_number: on_the_wire(sent.recoverable),
            window_size: self.own_window,
            reserved: 0,
        }
    }

    fn acknowledgment_delay(&self, recoverable: bool) -> Duration {
        if recoverable { self.timeouts.recoverable_ack_delay() } else { self.timeouts.express_ack_delay() }
    }

    /// Checks the peer's counts of sent messages against the counts received (3.1.5.5.5).
    fn validate_counts(&self, header: &SessionHeader) -> Result<(), CloseCause> {
        let received = self.inbound.received();
        for (what, theirs, ours) in [
            ("messages", header.user_sequence_number, on_the_wire(received.all)),
            ("recoverable messages", header.recoverable_sequence_number, on_the_wire(received.recoverable)),
        ] {
            if theirs != ours {
                return Err(CloseCause::Counts { what, theirs, ours });
            }
        }
        Ok(())
    }
}

/// Truncates a number to the 16 bits of a `SessionHeader` field.
pub(super) const fn on_the_wire(number: u64) -> u16 {
    number as u16
}

fn encode(header: SessionHeader) -> Bytes {
    let mut bytes = BytesMut::with_capacity(SessionAck::PACKET_SIZE);
    SessionAck::new(header).encode(&mut bytes);
    bytes.freeze()
}
