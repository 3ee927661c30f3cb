//! A broker that keeps its connection, and leaves one request unanswered.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use connector_amqp091::Amqp091Connector;
use connector_api::conformance::reasons;
use connector_api::{BrokerConfig, BrokerEntity, Connector, InletOptions, Status};
use test_support::event_log::EventLog;
use testkit::ScriptedBroker;
use tokio::time::timeout;

use crate::peer::{TIMEOUT, await_status, connector, make, open};

const CHANNEL_OPEN: (u16, u16) = (20, 10);
const CHANNEL_CLOSE: (u16, u16) = (20, 40);
const DECLARE: (u16, u16) = (50, 10);
const QOS: (u16, u16) = (60, 10);
const CONSUME: (u16, u16) = (60, 20);
const CONFIRM_SELECT: (u16, u16) = (85, 10);

/// On a busy machine other requests reach this limit too, and are repeated.
const LIMIT: Duration = Duration::from_secs(1);

fn impatient(brokers: &[&ScriptedBroker]) -> Amqp091Connector {
    let uri = |broker: &&ScriptedBroker| format!("{}?connection_timeout={}", broker.uri(), LIMIT.as_millis());
    let uris = brokers.iter().map(|broker| uri(broker).parse().unwrap()).collect();
    make(BrokerConfig { confirm_timeout: LIMIT, ..BrokerConfig::new(uris) })
}

/// The broker ignores the next request with this method whenever the flag is set, and clears the flag.
fn ignoring(method: (u16, u16), is_set: bool) -> (ScriptedBroker, Arc<AtomicBool>) {
    let flag = Arc::new(AtomicBool::new(is_set));
    let ignores = Arc::clone(&flag);
    let script =
        move |call: &testkit::Call| (call.method == method && ignores.swap(false, Ordering::SeqCst)).then(Vec::new);
    (ScriptedBroker::start(script).unwrap(), flag)
}

fn inward() -> InletOptions {
    InletOptions { route: "inward".to_owned(), address: "queue".to_owned(), prefetch: 1 }
}

async fn subscribe(connector: &Amqp091Connector) -> Box<dyn connector_api::Inlet> {
    let subscribing = async {
        loop {
            let inlet = connector.inlet(inward()).await;
            if inlet.has_opened() {
                return inlet;
            }
        }
    };
    timeout(TIMEOUT, subscribing).await.expect("the route subscribes")
}

#[tokio::test]
async fn an_inlet_names_the_request_that_got_no_answer_and_subscribes_again() {
    let check = async |(method, name): ((u16, u16), &str)| {
        let (broker, _) = ignoring(method, true);
        let connector = impatient(&[&broker]);
        let mut inlet = timeout(TIMEOUT, connector.inlet(inward())).await.unwrap();
        let error = timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap_err();
        assert!(error.to_string().starts_with("the broker has not answered"), "{name}: {error}");
        subscribe(&connector).await;
    };
    let requests = [(CHANNEL_OPEN, "channel.open"), (DECLARE, "queue.declare"), (QOS, "qos"), (CONSUME, "consume")];
    futures_util::future::join_all(requests.map(check)).await;
}

#[tokio::test]
async fn an_outlet_opens_after_a_request_without_an_answer() {
    let log = EventLog::capture();
    for method in [CHANNEL_OPEN, CONFIRM_SELECT] {
        let (broker, _) = ignoring(method, true);
        open(&impatient(&[&broker]), "outward").await;
    }
    let retries = log.lines("outlet_retry");
    let unanswered = retries.iter().filter(|line| line.to_string().contains("the broker has not answered"));
    assert!(unanswered.count() >= 2, "{retries:?}");
}

#[tokio::test]
async fn an_open_inlet_fails_when_its_channel_stops_answering() {
    let (broker, ignores) = ignoring(QOS, false);
    let connector = impatient(&[&broker]);
    let mut inlet = subscribe(&connector).await;
    ignores.store(true, Ordering::SeqCst);
    let round_trip = inlet.round_trip().unwrap();
    let error = tokio::select! {
        () = round_trip => panic!("there was no answer"),
        received = timeout(TIMEOUT, inlet.receive()) => received.unwrap().unwrap_err(),
    };
    assert!(error.to_string().starts_with("the broker has not answered basic.qos"), "{error}");
}

#[tokio::test]
async fn the_next_inlet_does_not_wait_without_end_for_the_close_of_the_last() {
    let (broker, ignores) = ignoring(CHANNEL_CLOSE, false);
    let connector = impatient(&[&broker]);
    let inlet = subscribe(&connector).await;
    ignores.store(true, Ordering::SeqCst);
    drop(inlet);
    subscribe(&connector).await;
    assert!(!ignores.load(Ordering::SeqCst));
}

#[tokio::test]
async fn a_server_that_opens_no_channel_is_left_for_the_next() {
    let useless = ScriptedBroker::start(|call| (call.method == CHANNEL_OPEN).then(Vec::new)).unwrap();
    let working = ScriptedBroker::start(|_| None).unwrap();
    let connector = impatient(&[&useless, &working]);
    open(&connector, "outward").await;
    let status = await_status(&connector, Status::is_connected).await;
    assert_eq!(status, Status::Up { peer: working.uri().replace("guest:guest@", "") });
}

/// The first server has the whole time limit of the tests.
#[tokio::test]
async fn a_silent_server_holds_up_neither_a_route_nor_a_check() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let working = ScriptedBroker::start(|_| None).unwrap();
    let connector = connector(&[&format!("amqp://guest:guest@{}", silent.local_addr().unwrap()), &working.uri()]);
    let both = async { tokio::join!(open(&connector, "outward"), connector.probe(2 * TIMEOUT)) };
    assert_eq!(timeout(TIMEOUT / 2, both).await.unwrap().1, Ok(()));
}

#[tokio::test]
async fn a_check_names_the_queues_that_it_cannot_check_and_goes_on() {
    let declarations = AtomicUsize::new(0);
    let broker = ScriptedBroker::start(move |call| {
        match (call.method == DECLARE).then(|| declarations.fetch_add(1, Ordering::SeqCst))? {
            0 => Some(Vec::new()),
            1 => Some(call.close_connection(541, "INTERNAL_ERROR")),
            2 => Some(call.refuse(404, "NOT_FOUND - no queue 'missing' in vhost '/'")),
            _ => None,
        }
    });
    let broker = broker.unwrap();
    let queues = ["silent", "fatal", "missing", "sound"].map(|name| BrokerEntity::Queue(name.to_owned()));
    let findings = reasons(&connector(&[&broker.uri()]).missing(&queues, Duration::from_secs(20)).await.unwrap());
    let expected = ["queue \"silent\": no answer", "queue \"fatal\": 541 INTERNAL_ERROR", "queue \"missing\": 404"];
    assert!(findings.len() == 3 && findings.iter().zip(expected).all(|(it, words)| it.contains(words)), "{findings:?}");
}
