//! One session of the receiver on a blocking socket, with its Order Ack Send Timer.

use std::collections::{BTreeMap, HashSet};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use msmq::Moment;
use msmq::session::{Event, Outgoing, SendToken, Session, SessionSettings, Settled};
use msmq::wire::{FrameSplitter, Guid, MAX_PACKET_SIZE};

use super::state::{ReceiverState, SequenceKey};
use super::{OrderAckMode, POLL};

/// MS-MQQB 3.1.3.2.
const ORDER_ACK_TIMEOUT: Duration = Duration::from_millis(500);
const MAXIMUM_ORDER_ACK_DELAY: Duration = Duration::from_secs(10);

pub(super) struct Connection {
    stream: TcpStream,
    input: BytesMut,
    session: Session,
    /// The peer, once the session is open.
    remote: Option<Guid>,
    is_dialed: bool,
    /// Sequences that received a message since the last order acknowledgment.
    pending: HashSet<SequenceKey>,
    order_ack_due: Option<Moment>,
    last_order_ack: Moment,
    /// Recoverable acknowledgments to repeat on the next session if this one ends.
    in_flight: BTreeMap<SendToken, Outgoing>,
}

impl Connection {
    pub(super) fn accepted(stream: TcpStream, own: Guid) -> Self {
        Self::new(stream, Session::acceptor(SessionSettings::new(own), Moment::ZERO))
    }

    pub(super) fn dialed(stream: TcpStream, own: Guid, remote: Guid) -> Self {
        Self {
            is_dialed: true,
            ..Self::new(stream, Session::initiator(SessionSettings::new(own), remote, Moment::ZERO))
        }
    }

    fn new(stream: TcpStream, session: Session) -> Self {
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(POLL)).unwrap();
        Self {
            stream,
            input: BytesMut::new(),
            session,
            remote: None,
            is_dialed: false,
            pending: HashSet::new(),
            order_ack_due: None,
            last_order_ack: Moment::ZERO,
            in_flight: BTreeMap::new(),
        }
    }

    pub(super) fn serve(mut self, state: &Mutex<ReceiverState>, is_on: &AtomicBool) {
        let (began, skipped_before, mut buffer) = (Instant::now(), state.lock().unwrap().skipped, vec![0; 1 << 17]);
        while is_on.load(Ordering::SeqCst)
            && !self.session.is_closed()
            && let Some(length) = self.read(&mut buffer)
        {
            {
                let mut state = state.lock().unwrap();
                let now = Moment::from_start(began.elapsed() + state.skipped.saturating_sub(skipped_before));
                state.bytes_read += length;
                self.receive(&mut state, now);
                if skipped_before >= state.mutes_sessions_before {
                    self.acknowledge(&mut state, now);
                }
                self.session.handle_timeout(now);
            }
            let packets: Vec<_> = std::iter::from_fn(|| self.session.poll_transmit()).collect();
            if self.stream.write_all(&packets.concat()).is_err() {
                break;
            }
        }
        if let Some(remote) = self.remote {
            let mut state = state.lock().unwrap();
            state.outboxes.entry(remote).or_default().extend(self.in_flight.into_values());
            state.sessions.entry((remote, self.is_dialed)).and_modify(|count| *count -= 1);
        }
    }

    /// Returns the number of bytes read, or `None` if the connection has ended.
    fn read(&mut self, buffer: &mut [u8]) -> Option<usize> {
        match self.stream.read(buffer) {
            Ok(length) => {
                self.input.extend_from_slice(&buffer[..length]);
                (length > 0).then_some(length)
            }
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted).then_some(0),
        }
    }

    fn receive(&mut self, state: &mut ReceiverState, now: Moment) {
        let cutter = FrameSplitter::new(MAX_PACKET_SIZE);
        // A paused receiver still completes handshakes, so that it counts as reachable.
        while !(self.session.is_open() && state.is_paused()) {
            let Some(frame) = cutter.cut(&mut self.input).unwrap() else { return };
            self.session.handle_frame(now, frame);
            while let Some(event) = self.session.poll_event() {
                match event {
                    Event::Received { message, receipt, .. } => {
                        if let Some(sequence) = state.receive(&message, self.session.remote().unwrap()) {
                            self.schedule_order_ack(sequence, now);
                        }
                        self.session.settle(now, receipt, Settled::Stored);
                    }
                    Event::Acknowledged(token) => _ = self.in_flight.remove(&token),
                    Event::Opened { remote } => {
                        *state.sessions.entry((*self.remote.insert(remote), self.is_dialed)).or_default() += 1;
                    }
                    Event::Writable | Event::Closed(_) => {}
                }
            }
        }
    }

    /// 3.1.5.8.6: each message restarts the timer, until the last order acknowledgment is too long ago.
    fn schedule_order_ack(&mut self, sequence: SequenceKey, now: Moment) {
        self.pending.insert(sequence);
        if self.order_ack_due.is_none() || now < self.last_order_ack + MAXIMUM_ORDER_ACK_DELAY {
            self.order_ack_due = Some(now + ORDER_ACK_TIMEOUT);
        }
    }

    fn acknowledge(&mut self, state: &mut ReceiverState, now: Moment) {
        let is_due = self.order_ack_due.is_some_and(|due| match state.order_acks {
            OrderAckMode::AtOnce => true,
            OrderAckMode::Timer => due <= now,
            OrderAckMode::Withheld => false,
        });
        if is_due {
            (self.order_ack_due, self.last_order_ack) = (None, now);
            self.pending.drain().for_each(|sequence| state.acknowledge(&sequence));
        }
        state.release_answers();
        let remote = self.session.remote().filter(|remote| state.may_answer_on(*remote, self.is_dialed));
        let Some(outbox) = remote.and_then(|remote| state.outboxes.get_mut(&remote)) else { return };
        for ack in outbox.drain(..outbox.len().min(self.session.window_left())) {
            if ack.recoverable {
                state.final_acks_sent += usize::from(ack.alone);
                self.in_flight.insert(ack.token, ack.clone());
            }
            self.session.send(now, ack).unwrap();
        }
    }
}
