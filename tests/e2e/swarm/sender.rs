//! A Windows machine that sends the messages of one route, and keeps each until it is acknowledged. Its timers skip with
//! those of the bridges.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Provider};
use msmq::Moment;
use msmq::session::{Event, Outgoing, SendToken, Session, SessionSettings, Settled};
use msmq::wire::{
    DeliveryMode, FrameSplitter, Guid, MAX_PACKET_SIZE, MessageId, OrderAckBody, TransactionHeader, TxSequenceId,
    UserHeader, UserKind, UserMessage, WideText,
};
use testkit::PortBlock;

use super::case::{RouteCase, Security};
use super::config::{KEY, SHARED_NAME};
use super::message::{Kind, Message, TIME_LIMIT_SECONDS};
use crate::harness::sender::message_to;
use crate::harness::vectors;

const POLL: Duration = Duration::from_millis(10);
/// Windows resends transactional messages after 30 s, which would hide a stall of the bridge.
const RESEND: Duration = Duration::from_secs(10);

pub(super) struct Sender {
    index: usize,
    guid: Guid,
    key: Option<BodyEncryptionKey>,
    state: Arc<Mutex<SenderState>>,
    threads: Vec<JoinHandle<()>>,
    ports: PortBlock,
}

#[derive(Default)]
pub(super) struct SenderState {
    /// The bridges that the sender tries in turn.
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) skipped: Duration,
    pub(super) unacknowledged: BTreeMap<u32, UserMessage>,
    pub(super) acknowledged: usize,
    is_stopped: bool,
}

impl Sender {
    pub(super) fn start(index: usize, route: &RouteCase) -> Self {
        let (guid, ports) = (Guid::from_random([index as u8 + 20; 16]), PortBlock::claim().unwrap());
        let key = matches!(route.settings.security, Security::Encrypted | Security::Transparent).then(|| {
            let receiver = vectors::key(KEY);
            BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes128, receiver.public(), &mut rand::rng()).unwrap()
        });
        let listener = TcpListener::bind(("127.0.0.1", ports.port(0))).unwrap();
        listener.set_nonblocking(true).unwrap();
        let state = Arc::<Mutex<SenderState>>::default();
        let (dialing, listening) = (Arc::clone(&state), Arc::clone(&state));
        let threads = vec![
            thread::spawn(move || dial(guid, &dialing)),
            thread::spawn(move || listen(guid, &listener, &listening)),
        ];
        Self { index, guid, key, state, threads, ports }
    }

    /// Returns the sender's entry in `directory.toml`.
    pub(super) fn directory(&self) -> String {
        let (guid, index, port) = (self.guid, self.index, self.ports.port(0));
        format!("[[machine]]\nguid = '{guid}'\nname = 'sender{index}'\naddresses = ['127.0.0.1:{port}']\n")
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SenderState> {
        self.state.lock().unwrap()
    }

    pub(super) fn send(&self, route: &RouteCase, message: Message) {
        let queue = if message.kind == Kind::Misaddressed { "missing".to_owned() } else { format!("in{}", self.index) };
        let mut packet = message_to(&format!(r"OS:{SHARED_NAME}\private$\{queue}"), message.number);
        let id = MessageId { source: self.guid, ordinal: message.number };
        packet.user.source_queue_manager = id.source;
        (packet.properties.label, packet.properties.body) =
            (Some(WideText::from_text(&message.label())), message.body());
        if message.kind == Kind::TimeLimited {
            packet.user.time_to_be_received = TIME_LIMIT_SECONDS;
        }
        if let Some(priority) = message.lane.priority {
            packet.base.set_priority(priority);
        }
        let mut flags = TransactionHeader::FIRST | TransactionHeader::LAST;
        if route.workload.asks_for_final_acks {
            packet.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
            flags |= TransactionHeader::FINAL_ACK;
        }
        packet.delivery = match route.settings.delivery {
            "express" => DeliveryMode::Express,
            "recoverable" => DeliveryMode::Recoverable,
            _ => DeliveryMode::Transactional(TransactionHeader {
                flags,
                sequence_id: TxSequenceId { timestamp: 1_700_000_000, ordinal: 1 },
                sequence_number: message.number,
                previous_sequence_number: message.number - 1,
                connector_queue_manager: None,
            }),
        };
        if let Some(key) = self.key.as_ref().filter(|_| message.size > 0) {
            key.seal(&mut packet).unwrap();
        }
        self.state().unacknowledged.insert(message.number, packet);
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok() || thread::panicking(), "the sender failed");
        }
    }
}

fn dial(guid: Guid, state: &Mutex<SenderState>) {
    let mut attempt = 0;
    loop {
        thread::sleep(3 * POLL);
        let address = match &*state.lock().unwrap() {
            state if state.is_stopped => return,
            state if state.unacknowledged.is_empty() || state.addresses.is_empty() => continue,
            state => state.addresses[attempt % state.addresses.len()],
        };
        if let Ok(stream) = TcpStream::connect(address) {
            serve(stream, Session::initiator(SessionSettings::new(guid), Guid::NULL, Moment::ZERO), true, state);
            // Otherwise a bridge that closes every session would never be idle, and no time would pass.
            thread::sleep(15 * POLL);
        }
        attempt += 1;
    }
}

/// Accepts the sessions on which bridges send the acknowledgments that they still owe.
fn listen(guid: Guid, listener: &TcpListener, state: &Mutex<SenderState>) {
    thread::scope(|scope| {
        while !state.lock().unwrap().is_stopped {
            let Ok((stream, _)) = listener.accept() else {
                thread::sleep(2 * POLL);
                continue;
            };
            let session = Session::acceptor(SessionSettings::new(guid), Moment::ZERO);
            scope.spawn(move || serve(stream, session, false, state));
        }
    });
}

fn serve(mut stream: TcpStream, mut session: Session, is_sending: bool, state: &Mutex<SenderState>) {
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(POLL)).unwrap();
    let (began, skipped_before) = (Instant::now(), state.lock().unwrap().skipped);
    let (mut input, mut buffer) = (BytesMut::new(), vec![0; 1 << 16]);
    let (mut next, mut progress) = (0, (0, Moment::ZERO));
    while !session.is_closed() {
        let packets: Vec<_> = std::iter::from_fn(|| session.poll_transmit()).collect();
        if packets.iter().any(|packet| stream.write_all(packet).is_err()) {
            return;
        }
        match stream.read(&mut buffer) {
            Ok(length @ 1..) => input.extend_from_slice(&buffer[..length]),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            _ => return,
        }
        let state = &mut *state.lock().unwrap();
        if state.is_stopped {
            return;
        }
        let now = Moment::from_start(began.elapsed() + state.skipped.saturating_sub(skipped_before));
        while let Some(frame) = FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut input).unwrap() {
            session.handle_frame(now, frame);
        }
        while let Some(event) = session.poll_event() {
            state.handle(event, &mut session, now);
        }
        session.handle_timeout(now);
        let first = state.unacknowledged.values().next();
        if first.is_none_or(|first| first.transaction().is_none()) || progress.0 != state.acknowledged {
            progress = (state.acknowledged, now);
        } else if now >= progress.1 + RESEND {
            (next, progress.1) = (0, now);
        }
        while let Some((number, outgoing)) = state.next(next).filter(|_| is_sending && session.window_left() > 0) {
            session.send(now, outgoing()).unwrap();
            next = number + 1;
        }
    }
}

impl SenderState {
    fn handle(&mut self, event: Event, session: &mut Session, now: Moment) {
        let before = self.unacknowledged.len();
        match event {
            Event::Received { message, receipt, .. } => {
                if message.kind() == UserKind::OrderAck {
                    let ordered = OrderAckBody::decode(&message.properties.body).unwrap().sequence_number;
                    self.unacknowledged = self.unacknowledged.split_off(&(ordered + 1));
                }
                session.settle(now, receipt, Settled::Stored);
            }
            Event::Acknowledged(SendToken(number)) => {
                if self.unacknowledged.get(&(number as u32)).is_some_and(|message| message.transaction().is_none()) {
                    self.unacknowledged.remove(&(number as u32));
                }
            }
            Event::Opened { .. } | Event::Writable | Event::Closed(_) => {}
        }
        self.acknowledged += before - self.unacknowledged.len();
    }

    /// Returns the first message from this number on, and a function that encodes it. The oldest unacknowledged one
    /// has no predecessor (MS-MQQB 3.1.7.1.3).
    fn next(&self, from: u32) -> Option<(u32, impl FnOnce() -> Outgoing)> {
        let (&number, message) = self.unacknowledged.range(from..).next()?;
        let encode = move || {
            let mut message = message.clone();
            if let DeliveryMode::Transactional(header) = &mut message.delivery
                && self.unacknowledged.keys().next() == Some(&number)
            {
                header.previous_sequence_number = 0;
            }
            let (token, recoverable) = (SendToken(number.into()), message.is_recoverable());
            Outgoing { token, packet: message.to_packet().unwrap(), recoverable, alone: false }
        };
        Some((number, encode))
    }
}
