use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Buf;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

use super::buffers::{Input, Output};
use super::counters::cause;
use super::handler::{MessageHandler, SessionHandler, SettlementHandle, SettlementNotice};
use super::ports::canonical;
use super::session_handle::{CloseReasonCell, SendRequest, SessionHandle, WAITING};
use super::sessions::{SessionPermit, SessionRole};
use super::turned_away::{Caller, TurnAwayCause};
use super::unsettled::Unsettled;
use super::{Clock, Peer, ReceivedMessage, Sessions, Stop};
use crate::Moment;
use crate::session::{CloseCause, Event, Outgoing, Receipt, SendToken, Session, SessionSettings};
use crate::wire::{EstablishConnection, Frame, FrameSplitter, Guid, Malformed, Packet, UndecodableMessage};

/// The settings for every MSMQ connection.
#[derive(Clone, Copy, Debug)]
pub struct LinkSettings {
    /// The session protocol's settings.
    pub session: SessionSettings,
    /// The maximum packet size in bytes.
    pub max_packet: u32,
    /// The time in which a started packet must be complete, plus one second for each 8 KiB received.
    pub slow_sender_timeout: Duration,
}

/// The slowest tolerated transfer rate in bytes per second, allowed on top of the slow-sender timeout.
const SLOWEST_RATE: u64 = 8 * 1024;

pub(super) const NO_ROOM: &str = "refused: the limit queue_manager.max_sessions is reached";

/// Sending pauses while this many bytes are waiting to be written.
const MAX_OUTPUT: usize = 1024 * 1024;

/// The side that opened the connection.
#[derive(Debug)]
pub(super) enum ConnectionRole {
    /// The peer connected to this side.
    Acceptor,
    /// This side connected to the peer.
    Initiator {
        /// The expected queue manager; null for a direct format name.
        server: Guid,
        /// Whether the peer was pinged first.
        pinged: bool,
        /// Receives the open session, or the reason why it failed to open.
        caller: oneshot::Sender<Result<SessionHandle, String>>,
    },
}

/// Drives one connection until it ends.
pub(super) struct SessionDriver {
    clock: Clock,
    settings: LinkSettings,
    session: Session,
    reception: Arc<dyn SessionHandler>,
    intake: Box<dyn MessageHandler>,
    peer: Peer,
    permit: SessionPermit,
    input: Input,
    output: Output,
    /// When the first bytes of the incomplete packet at the front of the input arrived.
    packet_began: Option<Moment>,
    unsettled: Unsettled,
    told: (mpsc::UnboundedSender<SettlementNotice>, mpsc::UnboundedReceiver<SettlementNotice>),
    received: u64,
    progress: HandshakeProgress,
    /// Messages waiting to be sent. They move to `sent`, keyed by the session's token, until they are acknowledged.
    outbox: mpsc::Receiver<SendRequest>,
    session_handle: SessionHandle,
    end: CloseReasonCell,
    sent: HashMap<u64, SentMessage>,
    next_token: u64,
    /// The caller waiting for an outgoing session to open.
    caller: Option<oneshot::Sender<Result<SessionHandle, String>>>,
    called: bool,
    /// Whether the session was refused because the session limit is reached.
    is_over_session_limit: bool,
    /// The queue manager that has asked for this session, until one of its messages is settled.
    unserved: Option<Caller>,
}

struct SentMessage {
    token: u64,
    acknowledged: mpsc::UnboundedSender<u64>,
    /// False for order and final acknowledgments, which most sessions that only receive have outstanding.
    is_awaited: bool,
}

/// The handshake progress of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandshakeProgress {
    Silent,
    Speaking,
    Open,
}

/// The reason why a connection ended.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error("{0}")]
    Session(CloseCause),
    #[error("the peer closed the connection{}", if *.0 { " in the middle of a packet" } else { "" })]
    PeerClosed(bool),
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
    #[error("evicted: too many connections without a handshake")]
    Evicted,
    #[error("a packet was still incomplete after {0:?}")]
    SlowSender(Duration),
    #[error("shutting down")]
    Shutdown,
}

impl DisconnectReason {
    /// Returns the metric label value.
    const fn word(&self) -> &'static str {
        match self {
            Self::Session(cause) => cause.word(),
            Self::PeerClosed(_) => cause::PEER_CLOSED,
            Self::Io(_) => cause::CONNECTION_LOST,
            Self::Evicted => cause::EVICTED,
            Self::SlowSender(_) => cause::SLOW_SENDER,
            Self::Shutdown => cause::SHUTDOWN,
        }
    }

    const fn malformed(&self) -> Option<&Malformed> {
        match self {
            Self::Session(CloseCause::Malformed(malformed)) => Some(malformed),
            _ => None,
        }
    }
}

impl SessionDriver {
    pub(super) fn new(
        clock: Clock,
        settings: LinkSettings,
        reception: Arc<dyn SessionHandler>,
        peer: Peer,
        sessions: &Sessions,
        role: ConnectionRole,
    ) -> Self {
        let now = clock.now();
        let peer = Peer { address: canonical(peer.address), local: canonical(peer.local), ..peer };
        let end = CloseReasonCell::default();
        let (session_handle, outbox) = SessionHandle::new(peer, end.clone());
        let called = matches!(role, ConnectionRole::Initiator { .. });
        let (session, permit, caller) = match role {
            ConnectionRole::Acceptor => (Session::acceptor(settings.session, now), sessions.admit(), None),
            ConnectionRole::Initiator { server, pinged, caller } => {
                let call = if pinged { Session::initiator_after_ping } else { Session::initiator };
                (call(settings.session, server, now), sessions.own(), Some(caller))
            }
        };
        Self {
            clock,
            settings,
            session,
            intake: reception.begin(),
            reception,
            peer,
            permit,
            // Until the session is open, no valid packet is larger than `EstablishConnection`.
            input: Input::new(EstablishConnection::PACKET_SIZE as u32),
            output: Output::default(),
            packet_began: None,
            unsettled: Unsettled::new(settings.session.window, Arc::clone(&sessions.unsettled_bytes)),
            told: mpsc::unbounded_channel(),
            received: 0,
            progress: if called { HandshakeProgress::Speaking } else { HandshakeProgress::Silent },
            outbox,
            session_handle,
            end,
            sent: HashMap::new(),
            next_token: 0,
            caller,
            called,
            is_over_session_limit: false,
            unserved: None,
        }
    }

    /// Runs the session until it ends, then logs the reason.
    pub(super) async fn run(mut self, stream: TcpStream, mut shutdown: Stop) {
        // Small acknowledgments must not be delayed by Nagle's algorithm. A failure only costs latency.
        let _ = stream.set_nodelay(true);
        let (mut reader, mut writer) = stream.into_split();
        let ended = self.exchange(&mut reader, &mut writer, &mut shutdown).await;
        // Notify the session's senders before the final flush, which may take a while.
        self.end.set(ended.to_string(), matches!(ended, DisconnectReason::Session(CloseCause::Idle(_))));
        self.outbox.close();
        if let Some(caller) = self.caller.take() {
            // The caller may be gone during shutdown.
            let _ = caller.send(Err(ended.to_string()));
        }
        self.note_attempt(&ended);
        self.flush_and_shut_down(&mut writer).await;
        self.log(&ended);
    }

    async fn exchange(
        &mut self,
        reader: &mut OwnedReadHalf,
        writer: &mut OwnedWriteHalf,
        shutdown: &mut Stop,
    ) -> DisconnectReason {
        let mut could_read = true;
        loop {
            if let Err(ended) = self.drain() {
                return ended;
            }
            let may_read = self.unsettled.has_room();
            if !std::mem::replace(&mut could_read, may_read) {
                // Restart the slow-sender timer: the sender could not continue while reading was paused.
                self.packet_began = self.packet_began.map(|_| self.clock.now());
            }
            let deadline = self.deadline();
            let may_send = self.session.window_left() > 0 && self.output.remaining() < MAX_OUTPUT;
            tokio::select! {
                biased;
                told = self.told.1.recv() => {
                    if let Some(told) = told {
                        self.settle(told);
                    }
                }
                // Send before reading, so that continuous input cannot starve sending. The window bounds how much is
                // sent.
                Some(send_request) = self.outbox.recv(), if may_send => {
                    if self.send(send_request) >= WAITING && self.session.window_left() > 0 {
                        // Let the sender refill the queue, so that one write carries the whole window.
                        tokio::task::yield_now().await;
                    }
                }
                written = writer.write_buf(&mut self.output), if self.output.has_remaining() => {
                    if let Err(error) = written {
                        return error.into();
                    }
                }
                read = read_some(self.reception.ready(), reader, &mut self.input), if may_read => match read {
                    Ok(0) => return DisconnectReason::PeerClosed(!self.input.bytes.is_empty()),
                    Ok(_) => {}
                    Err(error) => return error.into(),
                },
                () = sleep_until(&self.clock, deadline) => {
                    let now = self.clock.now();
                    if let Some(ended) = self.overdue(now) {
                        return ended;
                    }
                    if !may_read || !self.is_reception_ready() {
                        self.session.excuse_silence();
                    }
                    self.session.handle_timeout(now);
                }
                () = self.permit.evicted.notified(), if self.progress != HandshakeProgress::Open && !self.called => return DisconnectReason::Evicted,
                () = shutdown.requested() => {
                    self.session.close(self.clock.now(), CloseCause::Local(DisconnectReason::Shutdown.to_string()));
                    return match self.drain() {
                        // An orderly shutdown, not an error.
                        Ok(()) | Err(DisconnectReason::Session(CloseCause::Local(_))) => DisconnectReason::Shutdown,
                        Err(ended) => ended,
                    };
                }
            }
        }
    }

    /// Makes all progress that needs no waiting: feeds input to the session, dispatches its events and collects its
    /// output.
    fn drain(&mut self) -> Result<(), DisconnectReason> {
        self.intake.begin_burst();
        let result = self.drain_session();
        self.intake.end_burst();
        result
    }

    fn drain_session(&mut self) -> Result<(), DisconnectReason> {
        loop {
            let mut moved = false;
            while let Some(event) = self.session.poll_event() {
                moved = true;
                self.react(event)?;
            }
            while let Some(bytes) = self.session.poll_transmit() {
                moved = true;
                self.output.push(bytes);
            }
            if self.unsettled.has_room() && !self.input.bytes.is_empty() {
                moved |= self.cut();
            }
            if !moved {
                return Ok(());
            }
        }
    }

    fn react(&mut self, event: Event) -> Result<(), DisconnectReason> {
        match event {
            Event::Opened { remote } => self.on_opened(remote),
            Event::Received { message, frame, receipt } => {
                self.received += 1;
                let verdict = self.verdict(receipt, &frame);
                self.intake.receive(ReceivedMessage { message, frame, peer: self.peer }, verdict);
            }
            Event::Closed(cause) => {
                while let Some(bytes) = self.session.poll_transmit() {
                    self.output.push(bytes);
                }
                return Err(DisconnectReason::Session(cause));
            }
            Event::Acknowledged(SendToken(token)) => {
                if let Some(SentMessage { token, acknowledged, is_awaited }) = self.sent.remove(&token) {
                    if is_awaited {
                        self.unsettled.on_acknowledgment();
                    }
                    // If the sender task is gone, it rereads its queue when it restarts.
                    let _ = acknowledged.send(token);
                }
            }
            // The window is checked before each send instead.
            Event::Writable => {}
        }
        Ok(())
    }

    fn on_opened(&mut self, remote: Guid) {
        self.progress = HandshakeProgress::Open;
        self.input.splitter = FrameSplitter::new(self.settings.max_packet);
        self.peer.queue_manager = remote;
        self.session_handle = self.session_handle.between(self.settings.session.local, self.peer);
        let role = if self.called { SessionRole::Initiator } else { SessionRole::Acceptor };
        let twin = self.permit.open(self.peer, self.clock.now(), role, self.session_handle.clone());
        tracing::info!(
            event = "session_opened", peer = %self.peer, source_machine = %remote, role = role.word(), "session opened"
        );
        if let Some(caller) = self.caller.take() {
            // If the caller is gone, the session stays available to others until it is idle.
            let _ = caller.send(Ok(self.session_handle.clone()));
        }
        if let Some(twin) = twin {
            tracing::warn!(
                event = "duplicate_queue_manager", peer = %self.peer, source_machine = %remote, other = %twin,
                "two addresses use the same queue manager identifier, so the messages of one can be dropped as \
                 duplicates"
            );
        }
    }

    /// Sends this message, then as many queued ones as the window and the output buffer allow. Returns their number.
    fn send(&mut self, send_request: SendRequest) -> usize {
        let (mut next, first) = (Some(send_request), self.next_token);
        let mut unwritten = self.output.remaining();
        while let Some(SendRequest { token, packet, recoverable, alone, acknowledged }) = next {
            unwritten += packet.len();
            let own = self.next_token;
            self.next_token += 1;
            let outgoing = Outgoing { token: SendToken(own), packet, recoverable, alone };
            if self.session.send(self.clock.now(), outgoing).is_ok() {
                self.sent.insert(own, SentMessage { token, acknowledged, is_awaited: !alone });
                if !alone {
                    self.unsettled.expect_acknowledgment();
                }
            }
            let room = self.session.window_left() > 0 && unwritten < MAX_OUTPUT;
            next = if room { self.outbox.try_recv().ok() } else { None };
        }
        (self.next_token - first) as usize
    }

    /// Processes the next frame of the input. Returns whether there was one.
    fn cut(&mut self) -> bool {
        let now = self.clock.now();
        match self.input.cut() {
            Ok(Some(frame)) => {
                self.packet_began = (!self.input.bytes.is_empty()).then_some(now);
                if self.progress == HandshakeProgress::Silent {
                    self.on_first_frame(now, &frame);
                }
                if let Err(packet) = self.session.handle_readable_frame(now, frame) {
                    self.on_unreadable(now, packet);
                }
                true
            }
            Ok(None) => {
                self.packet_began.get_or_insert(now);
                false
            }
            Err(malformed) => {
                self.input.bytes.clear();
                self.session.close(now, CloseCause::Malformed(malformed));
                true
            }
        }
    }

    fn verdict(&mut self, receipt: Receipt, frame: &Frame) -> SettlementHandle {
        let size = frame.bytes().len();
        self.unsettled.add(size);
        SettlementHandle::new(receipt, size, self.told.0.clone())
    }

    /// Offers an undecodable message to the handler, and closes the session if the handler declines it.
    fn on_unreadable(&mut self, now: Moment, packet: UndecodableMessage) {
        let (why, acknowledgment) = (packet.why(), packet.session());
        let Some(receipt) = self.session.receive_unreadable(now, &packet) else { return };
        let verdict = self.verdict(receipt, packet.frame());
        if self.intake.receive_unreadable(packet, self.peer, verdict) {
            self.received += 1;
            self.permit.malformed(&why);
            if let Some(header) = acknowledgment {
                self.session.handle_acknowledgment(now, &header);
            }
        } else {
            self.session.close(now, why.into());
        }
    }

    /// Handles the peer's first frame. A session slot is reserved only now, so that silent connections use none.
    fn on_first_frame(&mut self, now: Moment, frame: &Frame) {
        self.progress = HandshakeProgress::Speaking;
        if let Ok(Packet::Establish(EstablishConnection { client, server, .. })) = Packet::decode(frame) {
            self.unserved = Some(Caller { address: self.peer.address.ip(), machine: client, server });
            if self.reception.stands_in_for(server) {
                self.settings.session.local = server;
                self.session.answer_as(server);
            }
        }
        if !self.permit.has_capacity() {
            self.is_over_session_limit = true;
            self.session = Session::refusing_acceptor(self.settings.session, NO_ROOM.to_owned(), now);
        }
    }

    fn settle(&mut self, told: SettlementNotice) {
        let now = self.clock.now();
        let mut next = Some(told);
        let mut is_held = false;
        // One store commit settles many messages; drain them all so that they share one acknowledgment.
        while let Some(told) = next {
            match told {
                SettlementNotice::Settled { receipt, size, how } => {
                    self.unsettled.remove(size);
                    self.session.settle(now, receipt, how);
                    if !is_held {
                        self.note_served();
                    }
                }
                SettlementNotice::Hold(why) => {
                    is_held = true;
                    self.session.close(now, CloseCause::Local(why));
                }
            }
            next = self.told.1.try_recv().ok();
        }
        self.permit.count(self.received);
    }

    fn is_reception_ready(&self) -> bool {
        self.reception.ready().as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Returns the deadline and total allowance for the incomplete packet; `None` if there is none or reading is
    /// paused.
    fn packet_deadline(&self) -> Option<(Moment, Duration)> {
        let began = self.packet_began.filter(|_| self.unsettled.has_room())?;
        let line = Duration::from_secs(self.input.bytes.len() as u64 / SLOWEST_RATE);
        let allowed = self.settings.slow_sender_timeout + line;
        Some((began + allowed, allowed))
    }

    fn overdue(&self, now: Moment) -> Option<DisconnectReason> {
        let (deadline, allowed) = self.packet_deadline()?;
        (now >= deadline).then_some(DisconnectReason::SlowSender(allowed))
    }

    fn deadline(&self) -> Option<Moment> {
        let packet = self.packet_deadline().map(|(deadline, _)| deadline);
        [self.session.deadline(), packet].into_iter().flatten().min()
    }

    /// Flushes the last acknowledgments and shuts down the write side, within a short timeout.
    async fn flush_and_shut_down(&mut self, writer: &mut OwnedWriteHalf) {
        const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
        let final_flush = async {
            while self.output.has_remaining() && writer.write_buf(&mut self.output).await.is_ok_and(|n| n > 0) {}
            // The connection is dropped anyway.
            let _ = writer.shutdown().await;
        };
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, final_flush).await;
    }

    fn log(&self, ended: &DisconnectReason) {
        let peer = self.peer;
        let source_machine = peer.queue_manager;
        let received = self.received;
        match ended {
            DisconnectReason::Session(CloseCause::Idle(_))
            | DisconnectReason::PeerClosed(false)
            | DisconnectReason::Shutdown
                if self.progress == HandshakeProgress::Open =>
            {
                self.count(ended);
                tracing::info!(
                    event = "session_closed", peer = %peer, source_machine = %source_machine, received, reason = %ended,
                    "session closed"
                );
            }
            // The caller reports why an outgoing session failed to open.
            _ if self.called && self.progress != HandshakeProgress::Open => {
                tracing::debug!(
                    event = "connection_closed", peer = %peer, reason = %ended,
                    "connection closed before a session was established"
                );
            }
            // Port scans and health checks connect and disconnect without a handshake.
            DisconnectReason::PeerClosed(false) => {
                tracing::debug!(
                    event = "connection_closed", peer = %peer, reason = %ended,
                    "connection closed before a session was established"
                );
            }
            _ => {
                self.count(ended);
                tracing::warn!(
                    event = "session_closed", peer = %peer, source_machine = %source_machine, received, reason = %ended,
                    "session closed abnormally"
                );
            }
        }
    }
}

impl SessionDriver {
    fn count(&self, ended: &DisconnectReason) {
        let cause = if self.is_over_session_limit { cause::NO_ROOM } else { ended.word() };
        self.permit.ended(cause, ended.malformed());
    }

    fn note_served(&mut self) {
        if let Some(caller) = self.unserved.take() {
            self.permit.sessions.turned_away.forget(caller);
        }
    }

    /// Records a connection that has ended before any of its messages was settled.
    fn note_attempt(&mut self, ended: &DisconnectReason) {
        let Some(caller) = self.unserved else { return };
        let has_sent = !self.unsettled.is_empty() || !self.input.bytes.is_empty();
        let cause = match ended {
            DisconnectReason::Shutdown => return,
            // A peer that leaves without a message had nothing to send, or was a health check.
            DisconnectReason::Session(CloseCause::Idle(_))
            | DisconnectReason::PeerClosed(_)
            | DisconnectReason::Io(_)
                if !has_sent =>
            {
                return self.note_served();
            }
            DisconnectReason::Session(CloseCause::Local(_)) if self.is_over_session_limit => {
                TurnAwayCause::SessionLimit
            }
            DisconnectReason::Session(CloseCause::Local(_)) => TurnAwayCause::Held,
            DisconnectReason::Session(CloseCause::WrongServer { .. }) => TurnAwayCause::OtherQueueManager,
            DisconnectReason::Session(CloseCause::Initialization(_) | CloseCause::AckTimeout { .. })
            | DisconnectReason::PeerClosed(_)
            | DisconnectReason::Io(_)
            | DisconnectReason::SlowSender(_)
            | DisconnectReason::Evicted => TurnAwayCause::Network,
            DisconnectReason::Session(_) => TurnAwayCause::Protocol,
        };
        let dependencies = self.intake.dependencies();
        self.permit.sessions.turned_away.note(caller, cause, ended.to_string(), dependencies, self.clock.now());
    }
}

/// Reads once the handler is `ready`. Cancel safe.
async fn read_some(
    ready: impl Future<Output = ()>,
    reader: &mut OwnedReadHalf,
    input: &mut Input,
) -> io::Result<usize> {
    // Wait for data first, so that an idle connection does not keep polling `ready`.
    reader.readable().await?;
    ready.await;
    input.read(reader).await
}

async fn sleep_until(clock: &Clock, deadline: Option<Moment>) {
    match deadline {
        Some(deadline) => clock.sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
