//! A bridge with a pulling route whose machine never answers, and pulled messages for its queue.

use std::net::TcpListener;
use std::ops::Deref;

use bytes::Bytes;
use connector_api::{Message, Value};
use mqbridge::internals::bridge::Record;
use msmq::net::Clock;
use test_support::queued_packet::{QueueForm, stored};
use test_support::wait::eventually;

use crate::harness::orders_route::{orders, route};
use crate::harness::setup::{RunningBridge, Setup};

pub(super) const ORIGIN: &str = r"win01\private$\orders";
pub(super) const PULL: &str = r"pull:win01\private$\orders";
pub(super) const PULL_FAILED: &str = r"pull:win01\private$\orders;failed";
/// The queue of an ordinary route.
pub(super) const PLAIN: &str = r"private$\plain";
pub(super) const DEAD_LETTERS: &str = "system$;deadletter";
pub(super) const TRANSACTIONAL_DEAD_LETTERS: &str = "system$;deadxact";
pub(super) const ARRIVED: u32 = 1_700_000_060;

/// A port that accepts connections and says nothing.
pub(super) struct SilentMachine(TcpListener);

impl SilentMachine {
    pub(super) fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    pub(super) fn section(&self) -> String {
        let port = self.0.local_addr().unwrap().port();
        format!("[machines.win01]\nhost = '127.0.0.1'\nport = {port}\nlogin = 'none'\n")
    }
}

pub(super) struct PullSetup {
    setup: Setup,
    _machine: SilentMachine,
}

impl PullSetup {
    /// `from` and `rest` extend the pulling route `orders`, which publishes to the exchange of that name.
    pub(super) fn new(from: &str, rest: &str) -> Self {
        Self::with("", from, rest, &[route("plain", "", "")])
    }

    pub(super) fn with(process: &str, from: &str, rest: &str, others: &[(&'static str, String)]) -> Self {
        let machine = SilentMachine::new();
        let routes = [&[orders(&format!("machine = 'win01'\n{from}"), rest)], others].concat();
        Self { setup: Setup::new(&format!("{process}\n{}", machine.section()), &routes), _machine: machine }
    }
}

impl Deref for PullSetup {
    type Target = Setup;

    fn deref(&self) -> &Setup {
        &self.setup
    }
}

pub(super) fn now() -> u32 {
    Clock::start().unix_now() as u32
}

pub(super) fn order(ordinal: u32) -> QueueForm {
    QueueForm::new(ordinal, format!("body {ordinal}"))
}

/// Returns a packet that ends inside its user header.
pub(super) fn truncated(ordinal: u32) -> Bytes {
    order(ordinal).build().slice(..70)
}

pub(super) fn frame(packet: &[u8]) -> Bytes {
    stored(ORIGIN, 1 << 56 | 5, ARRIVED, packet)
}

pub(super) fn record(packet: &[u8]) -> Record {
    Record {
        priority: 0,
        received_at: now().into(),
        marks: 0,
        reason: None,
        route: None,
        foreign_id: None,
        frame: frame(packet),
    }
}

/// Stores the packets in a queue as pulled messages.
pub(super) async fn put(running: &RunningBridge, queue: &str, packets: impl IntoIterator<Item = Bytes>) {
    let records: Vec<_> = packets.into_iter().map(|packet| record(&packet)).collect();
    let counts = running.import(queue, &records).await.unwrap();
    assert_eq!(counts.messages, records.len() as u64, "{counts:?}");
}

pub(super) fn flag(message: &Message, name: &str) -> bool {
    match message.headers.get(name) {
        Some(Value::Bool(flag)) => *flag,
        other => panic!("{name}: {other:?}"),
    }
}

pub(super) fn reasons(running: &RunningBridge, queue: &str) -> Vec<String> {
    running.peek(queue).into_iter().map(|row| row.reason.unwrap()).collect()
}

/// Returns how many messages were refused with each outcome, once this outcome has its count. A refusal is counted just
/// after its message has left the queue.
pub(super) async fn refusals(running: &RunningBridge, outcome: &str, count: u64) -> Vec<(String, u64)> {
    let counted = || {
        let all: Vec<_> = running.report().refusals.into_iter().map(|it| (it.outcome, it.messages)).collect();
        all.iter().any(|it| it.0 == outcome && it.1 >= count).then_some(all)
    };
    eventually(outcome, counted).await
}
