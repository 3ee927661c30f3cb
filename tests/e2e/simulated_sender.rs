//! A simulated queue manager that sends numbered messages and resends each until it is acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::net::{
    Clock, LinkSettings, Listener, MessageHandler, PeerLocation, ReceivedMessage, RetrySchedule, SendRequest,
    SessionHandle, SessionHandler, SessionLimits, SessionPool, SessionPoolConfig, Sessions, SettlementHandle,
    StopSwitch,
};
use msmq::session::SessionSettings;
use msmq::wire::{
    DeliveryMode, DirectField, FinalAckBody, Guid, MessageClass, MessageId, OrderAckBody, QueueField,
    TransactionHeader, TxSequenceId, UserHeader, UserKind, UserMessage, WideText,
};
use tokio::sync::mpsc;

use crate::harness::sender::now;

/// Time without an order acknowledgment after which all messages are resent. Windows waits 30 s.
const RESEND: Duration = Duration::from_secs(4);

/// The delivery mode of a sender. MS-MQQB 3.1.7.1.3 has two interpretations, so there are two transactional modes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendMode {
    /// Transactional; each message carries the previous sequence number.
    NamesPrevious,
    /// Transactional; the oldest unacknowledged message has 0 as its previous sequence number.
    NamesZero,
    Recoverable,
}

pub(crate) struct SimulatedSender {
    pub(crate) guid: Guid,
    queue: String,
    messages: u32,
    manner: SendMode,
    dead_letter: bool,
    /// Fixed, so that a resent message keeps its sent time.
    sent_time: u32,
    /// Interval between new messages.
    pace: Duration,
    /// Body size in bytes. The message number is padded with spaces.
    body: usize,
    /// The highest message number that may currently be sent.
    allowed: Arc<AtomicU32>,
    told: Arc<Mutex<ReceivedAcks>>,
}

/// The acknowledgments that a sender has received, and its progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReceivedAcks {
    /// The number up to which all messages are acknowledged in order.
    pub(crate) ordered: u32,
    pub(crate) finals: BTreeMap<u32, MessageClass>,
    pub(crate) sessions: u32,
    pub(crate) resends: u32,
    /// The highest message number sent.
    pub(crate) newest: u32,
    /// The highest number that a session has acknowledged.
    pub(crate) taken: u32,
    /// Recoverable messages that were acknowledged after a gap.
    ahead: BTreeSet<u32>,
}

impl SimulatedSender {
    pub(crate) fn new(number: u8, queue: &str, messages: u32, pace: Duration) -> Self {
        let guid = Guid::from_random([number + 1; 16]);
        Self {
            guid,
            queue: queue.to_owned(),
            messages,
            manner: SendMode::NamesPrevious,
            dead_letter: true,
            sent_time: now(),
            pace,
            body: 0,
            allowed: Arc::new(AtomicU32::new(messages)),
            told: Arc::default(),
        }
    }

    pub(crate) fn with_bodies_of(self, bytes: usize) -> Self {
        Self { body: bytes, ..self }
    }

    pub(crate) fn sending(self, manner: SendMode, dead_letter: bool) -> Self {
        Self { manner, dead_letter, ..self }
    }

    /// Limits sending to the first `messages` messages, so that a test can act mid-stream regardless of timing.
    pub(crate) fn allow(&self, messages: u32) {
        self.allowed.store(messages, Ordering::SeqCst);
    }

    pub(crate) fn told(&self) -> ReceivedAcks {
        self.look(ReceivedAcks::clone)
    }

    /// Like [`SimulatedSender::told`], but inspects the state without copying it.
    pub(crate) fn look<T>(&self, at: impl FnOnce(&ReceivedAcks) -> T) -> T {
        at(&self.told.lock().unwrap())
    }

    pub(crate) fn is_done(&self) -> bool {
        self.has_all_acks_for(self.messages)
    }

    /// Returns whether the first `messages` messages have all their acknowledgments.
    pub(crate) fn has_all_acks_for(&self, messages: u32) -> bool {
        let finals = if self.dead_letter && self.manner != SendMode::Recoverable { messages } else { 0 };
        self.look(|told| told.ordered >= messages && told.finals.len() >= finals as usize)
    }

    fn settings(&self) -> LinkSettings {
        let session = SessionSettings::new(self.guid);
        LinkSettings { session, max_packet: 4 << 20, slow_sender_timeout: Duration::from_secs(60) }
    }

    /// Accepts sessions from bridges and records their acknowledgments, until the future is dropped.
    pub(crate) async fn listen(&self, listener: Listener) {
        let (_switch, stop) = StopSwitch::new();
        let handler: Arc<dyn SessionHandler> = Arc::new(TestHandler(Arc::clone(&self.told)));
        listener.run(Clock::start(), self.settings(), handler, Sessions::new(SessionLimits::new(100)), stop).await;
    }

    /// Sends consecutively numbered messages until all are acknowledged.
    pub(crate) async fn run(&self, bridge: SocketAddr) {
        self.run_among(|| bridge).await;
    }

    /// Like [`SimulatedSender::run`], but calls `next_address` whenever a session ends or cannot be opened.
    pub(crate) async fn run_among(&self, mut next_address: impl FnMut() -> SocketAddr) {
        let seconds = Duration::from_secs;
        let (_switch, stop) = StopSwitch::new();
        let lanes = SessionPool::new(SessionPoolConfig {
            clock: Clock::start(),
            settings: self.settings(),
            reception: Arc::new(TestHandler(Arc::clone(&self.told))),
            sessions: Sessions::new(SessionLimits::new(100)),
            schedule: RetrySchedule {
                first: Duration::from_millis(40),
                longest: Duration::from_millis(40),
                connect: seconds(5),
            },
            most: 100,
            ping_port: None,
            stop,
        });
        while !self.is_done() {
            let located = PeerLocation { addresses: vec![next_address()], server: Guid::NULL };
            match lanes.open("bridge", Guid::NULL, || std::future::ready(Ok(located))).await {
                Ok(lane) => {
                    self.told.lock().unwrap().sessions += 1;
                    self.send(&lane).await;
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        lanes.abandon();
    }

    /// Sends and resends unacknowledged messages until the session closes.
    async fn send(&self, lane: &SessionHandle) {
        let (acknowledged, mut acknowledgments) = mpsc::unbounded_channel();
        let (mut next, mut last, mut progress) = (1, 0, Instant::now());
        loop {
            // Check this first, so that the last acknowledgments of a closing session are still processed.
            let is_open = lane.is_open();
            while let Ok(token) = acknowledgments.try_recv() {
                self.note_taken(token as u32);
            }
            if !is_open || self.is_done() {
                return;
            }
            let (ordered, newest) = self.look(|told| (told.ordered, told.newest));
            if ordered > last || ordered == newest {
                (last, progress) = (ordered, Instant::now());
            }
            if self.manner != SendMode::Recoverable && progress.elapsed() > RESEND {
                self.told.lock().unwrap().resends += 1;
                (next, progress) = (ordered + 1, Instant::now());
            }
            next = next.max(ordered + 1);
            while self.look(|told| told.ahead.contains(&next)) {
                next += 1;
            }
            if next > self.allowed.load(Ordering::SeqCst) {
                if let Ok(Some(token)) = tokio::time::timeout(Duration::from_millis(20), acknowledgments.recv()).await {
                    self.note_taken(token as u32);
                }
                continue;
            }
            let packet = self.message(next, ordered).to_packet().unwrap();
            let consignment = SendRequest {
                token: u64::from(next),
                packet,
                recoverable: true,
                alone: false,
                acknowledged: acknowledged.clone(),
            };
            if lane.send(consignment).await.is_err() {
                continue;
            }
            if next > newest {
                self.told.lock().unwrap().newest = next;
                if !self.pace.is_zero() {
                    tokio::time::sleep(self.pace).await;
                }
            }
            next += 1;
        }
    }

    /// Records a session acknowledgment, which is the only kind that a recoverable message gets.
    fn note_taken(&self, number: u32) {
        let told = &mut *self.told.lock().unwrap();
        told.taken = told.taken.max(number);
        if self.manner == SendMode::Recoverable && number > told.ordered {
            told.ahead.insert(number);
            while told.ahead.remove(&(told.ordered + 1)) {
                told.ordered += 1;
            }
        }
    }

    fn message(&self, number: u32, ordered: u32) -> UserMessage {
        let destination =
            QueueField::Direct(DirectField { name: WideText::from_text(&self.queue), ..Default::default() });
        let id = MessageId { source: self.guid, ordinal: number };
        let mut message = UserMessage::new(id, self.sent_time, Guid::NULL, destination);
        let mut flags = TransactionHeader::FIRST | TransactionHeader::LAST;
        if self.dead_letter {
            message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
            flags |= TransactionHeader::FINAL_ACK;
        }
        let after = |previous_sequence_number| {
            DeliveryMode::Transactional(TransactionHeader {
                flags,
                sequence_id: TxSequenceId { timestamp: 1_700_000_000, ordinal: 1 },
                sequence_number: number,
                previous_sequence_number,
                connector_queue_manager: None,
            })
        };
        message.delivery = match self.manner {
            SendMode::Recoverable => DeliveryMode::Recoverable,
            SendMode::NamesZero if number == ordered + 1 => after(0),
            SendMode::NamesZero | SendMode::NamesPrevious => after(number - 1),
        };
        message.properties.body = format!("{number:<0$}", self.body).into_bytes().into();
        message
    }
}

/// A background thread that runs senders.
pub(crate) struct SenderThread {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl SenderThread {
    pub(crate) fn start(sources: &[Arc<SimulatedSender>], bridge: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (running, stopped) = (sources.to_vec(), Arc::clone(&stop));
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
            runtime.block_on(async {
                for source in running {
                    tokio::spawn(async move { source.run(bridge).await });
                }
                while !stopped.load(Ordering::Relaxed) {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            });
            runtime.shutdown_background();
        });
        Self { stop, thread }
    }

    /// Stops the senders, dropping their sessions abruptly.
    pub(crate) fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap();
    }
}

struct TestHandler(Arc<Mutex<ReceivedAcks>>);

impl SessionHandler for TestHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(Self(Arc::clone(&self.0)))
    }

    fn ready(&self) -> BoxFuture<'static, ()> {
        std::future::ready(()).boxed()
    }
}

impl MessageHandler for TestHandler {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        let message = arrival.message;
        let mut told = self.0.lock().unwrap();
        match message.kind() {
            UserKind::OrderAck => {
                let body = OrderAckBody::decode(&message.properties.body).unwrap();
                told.ordered = told.ordered.max(body.sequence_number);
            }
            UserKind::FinalAck => {
                let body = FinalAckBody::decode(&message.properties.body).unwrap();
                told.finals.insert(body.sequence_number, message.properties.class);
            }
            UserKind::Message => panic!("nobody sends messages to a source"),
        }
        drop(told);
        verdict.stored();
    }
}
