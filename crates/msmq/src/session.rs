//! One TCP session between two queue managers (MS-MQQB 3.1.1.3.1, 3.1.1.4, 3.1.1.6.1, 3.1.5).
//!
//! # Driver contract
//! A [`Session`] does no I/O and reads no clock. The code that drives it must:
//! 1. report each input: [`Session::handle_frame`], [`Session::handle_timeout`], [`Session::send`],
//!    [`Session::settle`], [`Session::close`];
//! 2. after one or several inputs, drain [`Session::poll_event`] and [`Session::poll_transmit`] until both are empty;
//! 3. arm one timer at [`Session::deadline`] and call [`Session::handle_timeout`] when it expires.
//!
//! The moments passed in must not decrease. Report a framing error with [`Session::close`] and
//! [`CloseCause::Malformed`]. Pausing reads while [`Session::unsettled`] is a window or more lets TCP slow down a
//! sender that ignores the window. A driver that can store malformed messages uses [`Session::handle_readable_frame`];
//! otherwise they end the session.
//!
//! # Guarantees
//! * A message is acknowledged only after its receipt and those of all earlier messages are settled, except that an
//!   express message does not wait for recoverable ones. Receipts may be settled late and in any order.
//! * While receipts are outstanding the session is not idle, and it sends a `SessionAck` every 10 s to keep the sender
//!   waiting. A driver that loses a receipt must close the session.
//! * Settling is cheap, and acknowledging is deferred to [`Session::poll_transmit`]: receipts settled together cost one
//!   acknowledgment packet per 32 recoverable messages.
//! * Each token of [`Session::send`] is returned in [`Event::Acknowledged`] at most once. When the session closes, the
//!   remaining messages must be resent on the next one; the peer may already have received them.
//! * [`Event::Closed`] is emitted once, as the last event.

mod close_cause;
mod event;
mod handshake;
mod inbound;
mod open;
mod outbound;
mod settings;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
pub use close_cause::CloseCause;
pub use event::{Event, Outgoing, Receipt, SendToken, Settled};
use open::OpenSession;
pub use settings::SessionSettings;
use settings::Timeouts;

use super::Moment;
use super::timers::{Timer, Timers};
use super::wire::{BaseHeader, EstablishConnection, Frame, Guid, Packet, SessionHeader, UndecodableMessage};

/// The I/O-free state machine of one session, as acceptor or initiator.
#[derive(Debug)]
pub struct Session {
    settings: SessionSettings,
    /// A unique id that distinguishes this session's receipts from those of others.
    identity: u64,
    state: SessionState,
    remote: Option<Guid>,
    timers: Timers,
    /// The latest moment passed in.
    clock: Moment,
    events: VecDeque<Event>,
    transmit: VecDeque<Bytes>,
    tally: SessionMessageCounts,
}

/// The protocol state of a session (MS-MQQB 3.1.1.3.1, `SessionState`).
///
/// ```text
///   acceptor                                                initiator
///      |                                                        | sends EstablishConnection
///      v                                                        v
///   WaitingForRequest (WAITING_EC_MSG)                      WaitingForAnswer (WAITING_ECR_MSG)
///      | EstablishConnection came, is answered                  | answer came, sends ConnectionParameters
///      v                                                        v
///   WaitingForParameters (WAITING_CP_MSG)                   WaitingForAnsweredParameters (WAITING_CPR_MSG)
///      | ConnectionParameters came, is answered                 | answer came
///      +-----------------------> OpenSession (OPEN) <------------------+
///                                  | UserMessage, SessionAck: stays open
///                                  v
///   every state ---------------> Closed (CLOSED)
///     any other packet, a refusal, a timeout, a count mismatch, a local close
/// ```
///
/// `WAITING_RECONNECT` is handled by the code that creates sessions.
#[derive(Debug)]
enum SessionState {
    /// The acceptor waits for `EstablishConnection`.
    WaitingForRequest {
        /// The reason to refuse the session, if it is to be refused.
        refusal: Option<String>,
    },
    /// The acceptor has answered and waits for `ConnectionParameters`.
    WaitingForParameters {
        /// Whether the session was made for a direct format name.
        direct: bool,
    },
    /// The initiator has sent `EstablishConnection` and waits for the answer.
    WaitingForAnswer {
        /// The expected queue manager; null for a direct format name.
        server: Guid,
        /// When the request was sent.
        asked: Moment,
    },
    /// The initiator has sent its parameters and waits for the answer.
    WaitingForAnsweredParameters {
        /// The timeouts that it proposed.
        timeouts: Timeouts,
    },
    /// Messages can flow in both directions.
    Open(Box<OpenSession>),
    /// The session has ended.
    Closed,
}

impl SessionState {
    const fn name(&self) -> &'static str {
        match self {
            Self::WaitingForRequest { .. } => "waiting for EstablishConnection",
            Self::WaitingForParameters { .. } => "waiting for ConnectionParameters",
            Self::WaitingForAnswer { .. } => "waiting for the answer to EstablishConnection",
            Self::WaitingForAnsweredParameters { .. } => "waiting for the answer to ConnectionParameters",
            Self::Open(_) => "open",
            Self::Closed => "closed",
        }
    }
}

/// The message counts of one session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionMessageCounts {
    /// Messages received.
    pub received: u64,
    /// Received messages that were settled as [`Settled::Stored`].
    pub stored: u64,
    /// Received messages that were settled as [`Settled::Rejected`].
    pub rejected: u64,
    /// Messages sent.
    pub sent: u64,
    /// Sent messages that the peer has acknowledged.
    pub acknowledged: u64,
}

impl Session {
    /// Creates the session for an incoming connection (3.1.5.10). The handshake must finish within the initialization
    /// timeout.
    pub fn acceptor(settings: SessionSettings, now: Moment) -> Self {
        Self::new(settings, SessionState::WaitingForRequest { refusal: None }, now)
    }

    /// Creates an acceptor that refuses the session (2.2.1, `InternalHeader.Flags.CS`) and then closes with
    /// [`CloseCause::Local`] and this `reason`.
    pub fn refusing_acceptor(settings: SessionSettings, reason: String, now: Moment) -> Self {
        Self::new(settings, SessionState::WaitingForRequest { refusal: Some(reason) }, now)
    }

    /// Sets the queue manager that an acceptor answers as. Must be called before it has answered.
    pub(crate) const fn answer_as(&mut self, local: Guid) {
        self.settings.local = local;
    }

    /// Creates the session for an outgoing connection (3.1.5.2.3). `server` is the expected queue manager, or null for
    /// a direct format name.
    pub fn initiator(settings: SessionSettings, server: Guid, now: Moment) -> Self {
        Self::calling(settings, server, false, now)
    }

    /// Like `initiator`, and indicates to the peer that a ping preceded the connection (3.1.5.2.2).
    pub fn initiator_after_ping(settings: SessionSettings, server: Guid, now: Moment) -> Self {
        Self::calling(settings, server, true, now)
    }

    fn calling(settings: SessionSettings, server: Guid, ping_sent: bool, now: Moment) -> Self {
        let mut session = Self::new(settings, SessionState::WaitingForAnswer { server, asked: now }, now);
        session.put_establish(&EstablishConnection::request(settings.local, server, now.as_timestamp(), ping_sent));
        session
    }

    fn new(settings: SessionSettings, state: SessionState, now: Moment) -> Self {
        static SESSIONS: AtomicU64 = AtomicU64::new(0);
        let mut timers = Timers::default();
        timers.start(Timer::Initialization, now, settings.initialization_timeout);
        Self {
            settings,
            identity: SESSIONS.fetch_add(1, Ordering::Relaxed),
            state,
            remote: None,
            timers,
            clock: now,
            events: VecDeque::new(),
            transmit: VecDeque::new(),
            tally: SessionMessageCounts::default(),
        }
    }

    /// Processes a received packet.
    pub fn handle_frame(&mut self, now: Moment, frame: Frame) {
        if let Err(packet) = self.handle_readable_frame(now, frame) {
            self.end(packet.why().into());
        }
    }

    /// Like [`Session::handle_frame`], for a driver that can store messages that cannot be decoded.
    ///
    /// # Errors
    /// Returns a correctly framed but undecodable message if the session is open. The message has not been counted: the
    /// driver must call [`Session::receive_unreadable`] or close the session.
    pub fn handle_readable_frame(&mut self, now: Moment, frame: Frame) -> Result<(), UndecodableMessage> {
        self.advance(now);
        if self.is_closed() {
            return Ok(());
        }
        let outcome = match Packet::decode(&frame) {
            Ok(Packet::User(message)) => self.handle_message(message, frame),
            Ok(Packet::SessionAck(ack)) => self.handle_session_ack(&ack),
            Ok(Packet::Establish(packet)) => self.handle_establish(&packet),
            Ok(Packet::Parameters(packet)) => self.handle_parameters(&packet),
            Err(malformed) if self.is_open() && !frame.base().has(BaseHeader::INTERNAL) => {
                return Err(UndecodableMessage::new(frame, malformed));
            }
            Err(malformed) => Err(CloseCause::Malformed(malformed)),
        };
        self.end_on_error(outcome);
        Ok(())
    }

    /// Counts an undecodable message like any other, to be acknowledged once its receipt is settled. Returns `None` if
    /// the session has ended. Pass any `SessionHeader` that it carried to [`Session::handle_acknowledgment`].
    pub fn receive_unreadable(&mut self, now: Moment, packet: &UndecodableMessage) -> Option<Receipt> {
        self.advance(now);
        let receipt = self.receive(packet.is_recoverable());
        receipt.map_err(|cause| self.end(cause)).ok()
    }

    /// Processes the `SessionHeader` carried by an undecodable message.
    pub fn handle_acknowledgment(&mut self, now: Moment, header: &SessionHeader) {
        self.advance(now);
        if self.is_open() {
            let outcome = self.handle_session_header(header);
            self.end_on_error(outcome);
        }
    }

    /// Runs the timers that have expired.
    pub fn handle_timeout(&mut self, now: Moment) {
        self.advance(now);
        if self.next_keep_alive().is_some_and(|next| next <= now) {
            self.end_keep_alive_timer();
        }
        while let Some(timer) = self.timers.take_ended(now) {
            let outcome = match timer {
                Timer::Initialization => Err(CloseCause::Initialization(self.settings.initialization_timeout)),
                Timer::Cleanup => self.end_cleanup_timer(),
                Timer::AckWait => self.end_ack_wait_timer(),
                Timer::AckSend => {
                    self.end_ack_send_timer();
                    Ok(())
                }
            };
            self.end_on_error(outcome);
        }
    }

    /// Settles a received message. [`Session::poll_transmit`] emits the acknowledgment when it is due.
    #[expect(clippy::needless_pass_by_value, reason = "taking the receipt by value prevents settling it twice")]
    pub fn settle(&mut self, now: Moment, receipt: Receipt, settled: Settled) {
        self.advance(now);
        let SessionState::Open(open) = &mut self.state else { return };
        if receipt.session != self.identity {
            return;
        }
        open.inbound.settle(receipt.number);
        match settled {
            Settled::Stored => self.tally.stored += 1,
            Settled::Rejected => self.tally.rejected += 1,
        }
    }

    /// Sends a message immediately.
    ///
    /// # Errors
    /// Returns the message if the session is not open yet (wait for [`Event::Opened`]), the window is full (wait for
    /// [`Event::Writable`]), or the session is closed.
    pub fn send(&mut self, now: Moment, message: Outgoing) -> Result<(), Outgoing> {
        self.advance(now);
        let SessionState::Open(open) = &mut self.state else { return Err(message) };
        open.send(message, &mut self.timers, now, &mut self.transmit)?;
        self.tally.sent += 1;
        Ok(())
    }

    /// Closes the session locally, after acknowledging the settled messages.
    pub fn close(&mut self, now: Moment, cause: CloseCause) {
        self.advance(now);
        self.end(cause);
    }

    /// Returns the next bytes to write to the peer.
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        if let Some(packet) = self.transmit.pop_front() {
            return Some(packet);
        }
        match &mut self.state {
            SessionState::Open(open) => open.due_acknowledgment(&mut self.timers, self.clock),
            _ => None,
        }
    }

    /// Returns the next event for the driver.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns when to call [`Session::handle_timeout`]; `None` if the session is closed.
    pub fn deadline(&self) -> Option<Moment> {
        self.timers.next().into_iter().chain(self.next_keep_alive()).min()
    }

    /// Returns how many more messages the window allows now.
    pub fn window_left(&self) -> usize {
        match &self.state {
            SessionState::Open(open) => open.outbound.window_left(),
            _ => 0,
        }
    }

    /// Returns how many received messages cannot be acknowledged yet, because they or earlier ones are unsettled.
    pub fn unsettled(&self) -> usize {
        match &self.state {
            SessionState::Open(open) => open.inbound.unsettled(),
            _ => 0,
        }
    }

    /// Returns the remote queue manager, once the handshake has identified it.
    pub const fn remote(&self) -> Option<Guid> {
        self.remote
    }

    /// Returns whether the handshake is complete and the session has not ended.
    pub const fn is_open(&self) -> bool {
        matches!(self.state, SessionState::Open(_))
    }

    /// Returns whether the session has ended.
    pub const fn is_closed(&self) -> bool {
        matches!(self.state, SessionState::Closed)
    }

    /// Returns the session's message counts so far.
    pub const fn tally(&self) -> SessionMessageCounts {
        self.tally
    }

    fn advance(&mut self, now: Moment) {
        self.clock = self.clock.max(now);
    }

    fn unexpected(&self, packet: &'static str) -> CloseCause {
        CloseCause::Unexpected { packet, state: self.state.name() }
    }

    fn end_on_error(&mut self, outcome: Result<(), CloseCause>) {
        if let Err(cause) = outcome {
            self.end(cause);
        }
    }

    /// Closes the session (3.1.5.9). The protocol has no packet for it: the connection simply ends.
    fn end(&mut self, cause: CloseCause) {
        match std::mem::replace(&mut self.state, SessionState::Closed) {
            SessionState::Closed => return,
            SessionState::Open(mut open) if !cause.is_count_mismatch() => {
                self.transmit.extend(open.last_acknowledgments());
            }
            _ => {}
        }
        self.timers.stop_all();
        self.events.push_back(Event::Closed(cause));
    }
}
