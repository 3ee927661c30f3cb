//! Compares transactional with recoverable messages, with and without final acknowledgments.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use lapin::types::{AMQPValue, FieldTable};
use msmq::net::{
    Clock, LinkSettings, MessageHandler, PeerLocation, ReceivedMessage, RetrySchedule, SendRequest, SessionHandler,
    SessionLimits, SessionPool, SessionPoolConfig, Sessions, SettlementHandle, StopSwitch,
};
use msmq::session::SessionSettings;
use msmq::wire::{DeliveryMode, FinalAckBody, Guid, TransactionHeader, TxSequenceId, UserKind};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::daemon::{self, Bridge};
use super::flow::Flow;
use super::program::Program;
use super::publisher::{self, properties};
use super::queues::Queue;
use super::senders::Sender;
use super::stats::{Stats, Table, measure};
use super::{SOURCES, TIMEOUT};

pub(super) async fn compare(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let publish = |header| publisher::run(queue, messages, Flow::like_route(), properties(header));
    let plain = publish(None).await;
    table.add("publisher", plain.beside(plain));
    table.add("publisher, msmq-transaction", publish(Some(transaction())).await.beside(plain));
    let base = Case { kind: Kind::Recoverable, senders: SOURCES, transactional_order: false, has_management: false };
    let recoverable = run(queue, messages, base).await;
    table.add("recoverable", recoverable.beside(recoverable));
    // With transactional_order each sender waits for every confirm, so those rows get fewer messages.
    for (name, kind, senders, transactional_order, divisor) in [
        ("transactional_order false", Kind::Ordered, SOURCES, false, 1),
        ("transactional_order true", Kind::Ordered, SOURCES, true, 5),
        ("transactional_order false, 1 sender", Kind::Ordered, 1, false, 2),
        ("transactional_order true, 1 sender", Kind::Ordered, 1, true, 20),
    ] {
        let case = Case { kind, senders, transactional_order, has_management: false };
        table.add(name, run(queue, messages / divisor, case).await.beside(recoverable));
    }
    let case = Case { kind: Kind::Ordered, senders: 1, transactional_order: true, has_management: true };
    // One machine has no more than its window in flight, so neither has its peer.
    let alone = publisher::run(queue, messages, Flow::MSMQ, properties(Some(transaction()))).await;
    table.add("publisher, window of 1 sender", alone.beside(plain));
    table.add("management API, 1 sender, beside that", run(queue, messages, case).await.beside(alone));
}

/// Transactional messages that do not wait for their order, each with a final acknowledgment.
pub(super) async fn final_acks(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let base = Case { kind: Kind::Recoverable, senders: SOURCES, transactional_order: false, has_management: false };
    for program in Program::all() {
        let recoverable = run_with(&program, queue, messages, base).await;
        table.add(format!("recoverable{}", program.suffix), recoverable.beside(recoverable));
        let stats = run_with(&program, queue, messages, Case { kind: Kind::Final, ..base }).await;
        table.add(format!("final acks{}", program.suffix), stats.beside(recoverable));
    }
}

#[derive(Clone, Copy)]
struct Case {
    kind: Kind,
    senders: usize,
    transactional_order: bool,
    has_management: bool,
}

/// The kind of message that is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Recoverable,
    /// Transactional, without final acknowledgments.
    Ordered,
    /// Transactional, with a final acknowledgment for each.
    Final,
}

/// Returns the header of a single-message transaction.
fn transaction() -> FieldTable {
    let mut table = FieldTable::default();
    table.insert("index".into(), AMQPValue::LongLongInt(0));
    table.insert("first".into(), AMQPValue::Boolean(true));
    table.insert("last".into(), AMQPValue::Boolean(true));
    table
}

/// Returns the file of a route that takes both kinds of message.
pub(super) fn route(queue: &Queue<'_>, acknowledge: &str, transactional_order: bool) -> String {
    let keys = format!("transactional = 'both'\n[to]\ntransactional_order = {transactional_order}");
    daemon::route("bench", &queue.name, acknowledge).replacen("[to]", &keys, 1)
}

async fn run(queue: &Queue<'_>, messages: usize, case: Case) -> Stats {
    run_with(&Program::under_test(), queue, messages, case).await
}

async fn run_with(program: &Program, queue: &Queue<'_>, messages: usize, case: Case) -> Stats {
    let Case { kind, senders, transactional_order, has_management } = case;
    let directory = tempfile::tempdir().unwrap();
    let routes = [("bench", route(queue, "safe", transactional_order))];
    let api = format!("[connectors.rabbit.management]\nurl = 'http://127.0.0.1:{}'", queue.broker.management_port());
    Bridge::configure(directory.path(), &queue.uri(), &routes, if has_management { &api } else { "" });
    let bridge = Bridge::start(program, directory.path());
    bridge.wait_until_forwarding().await;
    if has_management {
        // The two readings after a start are no part of the steady state.
        tokio::time::sleep(Duration::from_secs(6)).await;
    }
    let each = messages / senders;
    let machines: Vec<_> = (0..senders).map(|number| Machine::new(number, each, kind)).collect();
    let mut sending = JoinSet::new();
    let work = async { sending = send_all(machines, bridge.address, queue).await };
    let stats = measure(queue.broker, each * senders, || bridge.cpu(), work).await;
    sending.shutdown().await;
    queue.purge().await;
    stats
}

/// Sends until the queue has every message, and the machines their final acknowledgments. Returns their sessions.
pub(super) async fn send_all(machines: Vec<Machine>, address: SocketAddr, queue: &Queue<'_>) -> JoinSet<()> {
    let (began, messages) = (Instant::now(), machines.iter().map(|machine| machine.packets.len()).sum());
    let awaited: Vec<_> = machines.iter().map(|machine| (machine.inbox.clone(), machine.final_acks)).collect();
    let sending = machines.into_iter().map(|machine| machine.send(address)).collect();
    queue.wait_for(messages).await;
    while awaited.iter().any(|(inbox, expected)| inbox.count() < *expected) {
        assert!(began.elapsed() < TIMEOUT, "final acknowledgments are missing");
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
    sending
}

/// A sender that receives acknowledgments on its own session.
pub(super) struct Machine {
    guid: Guid,
    packets: Vec<Bytes>,
    inbox: Inbox,
    /// The number of final acknowledgments that it expects.
    final_acks: usize,
}

/// Counts final acknowledgments. One that was not acknowledged in time comes again.
#[derive(Clone)]
struct Inbox(Arc<Finals>);

struct Finals {
    /// The numbers of the acknowledged messages.
    came: Vec<AtomicBool>,
    count: AtomicUsize,
}

impl Inbox {
    fn new(messages: usize) -> Self {
        let came = (0..=messages).map(|_| AtomicBool::new(false)).collect();
        Self(Arc::new(Finals { came, count: AtomicUsize::new(0) }))
    }

    fn count(&self) -> usize {
        self.0.count.load(Ordering::Relaxed)
    }
}

impl Machine {
    pub(super) fn new(number: usize, messages: usize, kind: Kind) -> Self {
        let mut sender = Sender::clear(number);
        let mut sequence_number = 0;
        let final_ack = if kind == Kind::Final { TransactionHeader::FINAL_ACK } else { 0 };
        let packets = sender.packets_with(messages, |message| {
            if kind != Kind::Recoverable {
                sequence_number += 1;
                message.delivery = DeliveryMode::Transactional(TransactionHeader {
                    flags: TransactionHeader::FIRST | TransactionHeader::LAST | final_ack,
                    sequence_id: TxSequenceId { timestamp: 1, ordinal: 1 },
                    sequence_number,
                    previous_sequence_number: sequence_number - 1,
                    connector_queue_manager: None,
                });
            }
        });
        let final_acks = if kind == Kind::Final { messages } else { 0 };
        Self { guid: sender.source(), packets, inbox: Inbox::new(messages), final_acks }
    }

    async fn send(self, address: SocketAddr) {
        let seconds = Duration::from_secs;
        let (_switch, stop) = StopSwitch::new();
        let lanes = SessionPool::new(SessionPoolConfig {
            clock: Clock::start(),
            settings: LinkSettings {
                session: SessionSettings::new(self.guid),
                max_packet: 4 << 20,
                slow_sender_timeout: seconds(60),
            },
            reception: Arc::new(self.inbox.clone()),
            sessions: Sessions::new(SessionLimits::new(10)),
            schedule: RetrySchedule { first: seconds(1), longest: seconds(1), connect: seconds(5) },
            most: 10,
            ping_port: None,
            stop,
        });
        let located = PeerLocation { addresses: vec![address], server: Guid::NULL };
        let lane = lanes.open("bridge", Guid::NULL, || std::future::ready(Ok(located))).await.unwrap();
        let (acknowledged, mut acknowledgments) = mpsc::unbounded_channel();
        let count = self.packets.len();
        for (token, packet) in (0..).zip(self.packets) {
            let consignment =
                SendRequest { token, packet, recoverable: true, alone: false, acknowledged: acknowledged.clone() };
            lane.send(consignment).await.unwrap();
        }
        for _ in 0..count {
            acknowledgments.recv().await.unwrap();
        }
        // The session stays open for final acknowledgments.
        std::future::pending::<()>().await;
    }
}

impl SessionHandler for Inbox {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> BoxFuture<'static, ()> {
        std::future::ready(()).boxed()
    }
}

impl MessageHandler for Inbox {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        if arrival.message.kind() == UserKind::FinalAck {
            let number = FinalAckBody::decode(&arrival.message.properties.body).unwrap().sequence_number;
            if !self.0.came[number as usize].swap(true, Ordering::Relaxed) {
                self.0.count.fetch_add(1, Ordering::Relaxed);
            }
        }
        verdict.stored();
    }
}
