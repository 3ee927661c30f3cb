//! Invariants of a session, driven by operations that are read from the input.
//!
//! The input has a role, a window size, and then operations: valid or invalid frames from the peer, receipts, messages
//! to send, and the passing of time. The session must not panic, acknowledge an unsettled message, report an
//! acknowledgment that it did not get, hold an unbounded number of messages, or close twice.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::Moment;
use msmq::session::{CloseCause, Event, Outgoing, Receipt, SendToken, Session, SessionSettings, Settled};
use msmq::wire::{
    BaseHeader, ConnectionParameters, EstablishConnection, Frame, Guid, Packet, SessionAck, SessionHeader,
    UndecodableMessage, append_session_header,
};

use crate::packets::{PacketTemplates, guid, start};

/// The message limit for one run. Beyond it the sequence numbers wrap, which the checks below do not model.
const MAX_MESSAGES: usize = 60_000;
/// The maximum number of unacknowledged messages on either side.
const MAX_UNACKNOWLEDGED: usize = 0x7FFF;

/// Runs the operations of the input.
pub fn session(input: &[u8]) {
    let mut input = FuzzInput(input);
    let mut driver = SessionChecker::new(&mut input);
    while let Some(operation) = input.byte() {
        driver.operate(operation, &mut input);
        if operation & 0x80 == 0 {
            driver.drain();
        }
        driver.check();
    }
    driver.drain();
    driver.check();
}

/// The remaining input. Reads past its end return zero.
struct FuzzInput<'a>(&'a [u8]);

impl<'a> FuzzInput<'a> {
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    fn small(&mut self) -> u8 {
        self.byte().unwrap_or_default()
    }

    fn number(&mut self) -> u16 {
        u16::from_le_bytes([self.small(), self.small()])
    }

    fn bytes(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        taken
    }
}

/// The session under test, and a model of its expected state.
struct SessionChecker {
    session: Session,
    now: Moment,
    window: u16,
    packets: PacketTemplates,
    receipts: Vec<(usize, Receipt)>,
    /// For each received message, whether it is recoverable and whether it is settled.
    received: Vec<(bool, bool)>,
    recoverable_received: usize,
    /// The length of the settled prefix of the received messages, and the number of recoverable ones in it.
    row: usize,
    recoverable_row: usize,
    /// The messages handed to the session for sending.
    sent: Vec<SentMessage>,
    recoverable_sent: usize,
    /// The number of messages transmitted, and the number of recoverable ones among them.
    left: usize,
    recoverable_left: usize,
    acknowledged: usize,
    /// What the peer claims to have received.
    claimed: u16,
    claimed_recoverable: Vec<bool>,
    closed: bool,
}

struct SentMessage {
    /// The message's number among the recoverable messages, if it is recoverable.
    recoverable: Option<usize>,
    acknowledged: bool,
}

impl SessionChecker {
    fn new(input: &mut FuzzInput<'_>) -> Self {
        let role = input.small();
        let window = input.number();
        let settings = SessionSettings { window, ..SessionSettings::new(guid(1)) };
        let now = start();
        let server = if role & 2 == 0 { guid(2) } else { Guid::NULL };
        let session = match role % 4 {
            0 | 2 => Session::initiator(settings, server, now),
            1 => Session::acceptor(settings, now),
            _ => Session::refusing_acceptor(settings, "full".into(), now),
        };
        let mut driver = Self {
            session,
            now,
            window,
            packets: PacketTemplates::new(),
            receipts: Vec::new(),
            received: Vec::new(),
            recoverable_received: 0,
            row: 0,
            recoverable_row: 0,
            sent: Vec::new(),
            recoverable_sent: 0,
            left: 0,
            recoverable_left: 0,
            acknowledged: 0,
            claimed: 0,
            claimed_recoverable: vec![false; MAX_MESSAGES + 1],
            closed: false,
        };
        driver.drain();
        if role & 4 == 0 {
            driver.shake_hands(role, input);
        }
        driver
    }

    /// Completes the handshake, so that the fuzzer need not discover it.
    fn shake_hands(&mut self, role: u8, input: &mut FuzzInput<'_>) {
        let request = EstablishConnection::request(guid(1), guid(2), 0, false);
        let establish = match role % 2 {
            0 => request.response(guid(2), false),
            _ => EstablishConnection::request(guid(2), guid(1), 0, true),
        };
        self.hear(encoded(|out| establish.encode(out)));
        self.hear(encoded(|out| ConnectionParameters::new(500, 20_000, input.number()).encode(out)));
        self.drain();
    }

    fn operate(&mut self, operation: u8, input: &mut FuzzInput<'_>) {
        match operation & 0x7F {
            0..14 => self.messages(operation & 1 != 0, usize::from(input.small() & 0x1F) + 1, None),
            14 | 15 => self.messages(operation & 1 != 0, usize::from(input.small()) + 1, None),
            16..24 => {
                let header = self.header(input);
                self.messages(operation & 1 != 0, 1, Some(header));
            }
            24..40 => {
                let header = self.header(input);
                self.hear(encoded(|out| SessionAck::new(header).encode(out)));
            }
            40..56 => self.settle(usize::from(input.small()), Settled::Stored),
            56..60 => self.settle(usize::from(input.small()), Settled::Rejected),
            60..64 => {
                while !self.receipts.is_empty() {
                    self.settle(0, Settled::Stored);
                }
            }
            64 => drop(self.take_receipt(usize::from(input.small()))),
            65..80 => {
                for _ in 0..=input.small() {
                    self.send(operation & 1 != 0);
                }
            }
            80..96 => self.wait(Duration::from_millis(u64::from(input.number()))),
            96..104 => self.wait_for_deadline(),
            104 => self.session.close(self.now, CloseCause::Local("enough".into())),
            105 => {
                let request = EstablishConnection::request(guid(input.small()), guid(input.small()), 0, true);
                self.hear(encoded(|out| request.encode(out)));
            }
            106 => {
                let request = EstablishConnection::request(guid(input.small()), guid(input.small()), 0, true);
                let answer = request.response(guid(input.small()), input.small() & 1 != 0);
                self.hear(encoded(|out| answer.encode(out)));
            }
            107 => {
                let parameters =
                    ConnectionParameters::new(input.number().into(), input.number().into(), input.number());
                self.hear(encoded(|out| parameters.encode(out)));
            }
            108..112 => {
                let length = usize::from(input.number());
                if let Ok(frame) = Frame::new(Bytes::copy_from_slice(input.bytes(length))) {
                    self.hear_frame(frame, operation & 1 != 0);
                }
            }
            _ => self.wait(Duration::from_secs(u64::from(input.small()))),
        }
    }

    /// Builds a session header from the peer. It correctly acknowledges the last few messages, unless the input asks
    /// for a wrong one.
    fn header(&mut self, input: &mut FuzzInput<'_>) -> SessionHeader {
        let lies = input.small();
        let received = self.received.len();
        let recoverable = self.recoverable_received;
        let ack = self.left.saturating_sub(usize::from(input.small() & 0xF));
        let base = self.recoverable_left.saturating_sub(usize::from(input.small() & 0x3F)).max(1);
        let true_bits = (1_u64 << (self.recoverable_left + 1 - base).min(32)) - 1;
        let bits = u32::from(input.number()) | u32::from(input.number()) << 16;
        SessionHeader {
            ack_sequence_number: if lies & 1 == 0 { ack as u16 } else { input.number() },
            recoverable_ack_sequence_number: if lies & 16 == 0 { base as u16 } else { input.number() },
            recoverable_ack_bits: if lies & 32 == 0 { bits & true_bits as u32 } else { bits },
            user_sequence_number: if lies & 2 == 0 { received as u16 } else { input.number() },
            recoverable_sequence_number: if lies & 4 == 0 { recoverable as u16 } else { input.number() },
            window_size: if lies & 8 == 0 { 64 } else { input.number() },
            reserved: 0,
        }
    }

    fn messages(&mut self, recoverable: bool, count: usize, header: Option<SessionHeader>) {
        for _ in 0..count {
            if self.received.len() >= MAX_MESSAGES {
                return;
            }
            let mut bytes = self.packets.message(self.received.len() as u32, recoverable);
            if let Some(mut header) = header {
                header.user_sequence_number = header.user_sequence_number.wrapping_add(1);
                header.recoverable_sequence_number =
                    header.recoverable_sequence_number.wrapping_add(u16::from(recoverable));
                bytes = append_session_header(&bytes, &header);
            }
            self.hear(bytes);
        }
    }

    fn hear(&mut self, bytes: Bytes) {
        self.hear_frame(Frame::new(bytes).expect("we make whole packets"), false);
    }

    /// Records what a frame acknowledges, then passes it to the session. Unreadable messages are kept if the input asks
    /// for that.
    fn hear_frame(&mut self, frame: Frame, keeps: bool) {
        let header = match Packet::decode(&frame) {
            Ok(Packet::SessionAck(ack)) => Some(ack.header),
            Ok(Packet::User(message)) => message.session.map(|session| session.header),
            Err(_) if keeps && frame.base().has(BaseHeader::SESSION_HEADER) => {
                frame.bytes().last_chunk().map(SessionHeader::decode)
            }
            _ => None,
        };
        if let Some(header) = &header {
            self.claimed = self.claimed.max(header.ack_sequence_number);
            for number in header.recoverable_acknowledged() {
                if let Some(claimed) = self.claimed_recoverable.get_mut(usize::from(number)) {
                    *claimed = true;
                }
            }
        }
        if keeps {
            // Handle earlier events first to preserve the order.
            self.drain();
            if let Err(packet) = self.session.handle_readable_frame(self.now, frame) {
                self.keep(&packet);
            }
        } else {
            self.session.handle_frame(self.now, frame);
        }
        if let Some(header) = header {
            let truth = could_be(self.sent.len(), header.ack_sequence_number)
                && header
                    .recoverable_acknowledged()
                    .all(|number| could_be(self.recoverable_sent, number) && number > 0);
            assert!(truth || self.session.is_closed(), "{header:?}: {} were sent", self.sent.len());
        }
    }

    fn keep(&mut self, packet: &UndecodableMessage) {
        let Some(receipt) = self.session.receive_unreadable(self.now, packet) else { return };
        self.receipts.push((self.received.len(), receipt));
        self.received.push((packet.is_recoverable(), false));
        self.recoverable_received += usize::from(packet.is_recoverable());
        if let Some(header) = packet.session() {
            self.session.handle_acknowledgment(self.now, &header);
        }
    }

    fn take_receipt(&mut self, place: usize) -> Option<(usize, Receipt)> {
        let place = place.checked_rem(self.receipts.len())?;
        Some(self.receipts.swap_remove(place))
    }

    fn settle(&mut self, place: usize, settled: Settled) {
        if let Some((number, receipt)) = self.take_receipt(place) {
            self.received[number].1 = true;
            self.session.settle(self.now, receipt, settled);
        }
    }

    fn send(&mut self, recoverable: bool) {
        if self.sent.len() >= MAX_MESSAGES {
            return;
        }
        let room = self.session.window_left();
        let packet = self.packets.message(self.sent.len() as u32, recoverable);
        let token = SendToken(self.sent.len() as u64);
        let sent = self.session.send(self.now, Outgoing { token, packet, recoverable, alone: false }).is_ok();
        assert_eq!(sent, room > 0, "room for {room}");
        if sent {
            self.recoverable_sent += usize::from(recoverable);
            let recoverable = recoverable.then_some(self.recoverable_sent);
            self.sent.push(SentMessage { recoverable, acknowledged: false });
        }
    }

    fn wait(&mut self, by: Duration) {
        let end = self.now + by;
        for _ in 0..100 {
            if self.session.deadline().is_none_or(|deadline| deadline > end) {
                self.now = end;
                return;
            }
            self.wait_for_deadline();
        }
        panic!("a hundred deadlines in {by:?}");
    }

    fn wait_for_deadline(&mut self) {
        let Some(deadline) = self.session.deadline() else { return };
        self.now = self.now.max(deadline);
        self.session.handle_timeout(self.now);
        assert!(self.session.deadline().is_none_or(|next| next > self.now), "the deadline does not move");
    }

    fn drain(&mut self) {
        while let Some(event) = self.session.poll_event() {
            assert!(!self.closed, "something happens after the end");
            match event {
                Event::Received { message, receipt, .. } => {
                    self.receipts.push((self.received.len(), receipt));
                    self.received.push((message.is_recoverable(), false));
                    self.recoverable_received += usize::from(message.is_recoverable());
                }
                Event::Acknowledged(SendToken(token)) => self.acknowledged(token as usize),
                Event::Closed(_) => self.closed = true,
                Event::Opened { .. } | Event::Writable => {}
            }
        }
        while let Some(bytes) = self.session.poll_transmit() {
            let frame = Frame::new(bytes).expect("we send whole packets");
            if !frame.base().has(BaseHeader::INTERNAL) {
                self.recoverable_left += usize::from(self.sent[self.left].recoverable.is_some());
                self.left += 1;
            }
            if frame.base().has(BaseHeader::SESSION_HEADER) {
                match Packet::decode(&frame).expect("we send what we can read") {
                    Packet::SessionAck(ack) => self.leaves(&ack.header),
                    Packet::User(message) => self.leaves(&message.session.expect("it is flagged").header),
                    other => panic!("a session header on {other:?}"),
                }
            }
        }
        assert_eq!(self.closed, self.session.is_closed());
    }

    /// Checks that an acknowledgment from the session is correct under every reading of the specification, and that its
    /// counts match the traffic.
    fn leaves(&mut self, header: &SessionHeader) {
        while let Some((recoverable, true)) = self.received.get(self.row) {
            self.row += 1;
            self.recoverable_row += usize::from(*recoverable);
        }
        let (row, recoverable_row) = (self.row, self.recoverable_row);
        let beyond = &self.received[row..usize::from(header.ack_sequence_number).max(row)];
        assert!(!beyond.contains(&(false, false)), "{header:?} passes an unsettled express message");
        assert!(beyond.last().is_none_or(|last| *last == (false, true)), "{header:?}: {row} are settled");
        assert!(usize::from(header.recoverable_ack_sequence_number) <= recoverable_row, "{header:?}");
        for number in header.recoverable_acknowledged() {
            assert!((1..=recoverable_row).contains(&usize::from(number)), "{header:?}: {recoverable_row} are settled");
        }
        assert_eq!(usize::from(header.user_sequence_number), self.left, "{header:?}");
        assert_eq!(usize::from(header.recoverable_sequence_number), self.recoverable_left, "{header:?}");
        assert_ne!(header.window_size, 0, "{header:?}");
    }

    fn acknowledged(&mut self, token: usize) {
        let sent = &mut self.sent[token];
        assert!(!std::mem::replace(&mut sent.acknowledged, true), "{token} is acknowledged twice");
        self.acknowledged += 1;
        match sent.recoverable {
            Some(number) => assert!(self.claimed_recoverable[number], "nobody claimed to have stored {number}"),
            None => assert!(token < usize::from(self.claimed), "nobody claimed to have received {token}"),
        }
    }

    fn check(&self) {
        assert!(self.session.unsettled() <= MAX_UNACKNOWLEDGED);
        assert!(self.session.window_left() <= usize::from(self.window.clamp(1, MAX_UNACKNOWLEDGED as u16)));
        assert_eq!(self.session.deadline().is_none(), self.session.is_closed());
        assert!(self.sent.len() - self.acknowledged <= MAX_UNACKNOWLEDGED);
    }
}

/// Returns whether the number, modulo 2^16, is in the more recent half of the sent numbers.
fn could_be(sent: usize, number: u16) -> bool {
    let back = usize::from((sent as u16).wrapping_sub(number));
    back <= sent.min(0x7FFF)
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut bytes = BytesMut::new();
    encode(&mut bytes);
    bytes.freeze()
}
