//! Tests against Qpid Proton: here its generic broker, and in the modules its profiles of other brokers.

mod backout;
mod conformance;
mod locks;
mod own_broker;
mod queue_or_topic;
mod sessions;
mod tokens;

use std::ops::Range;
use std::time::{Duration, Instant};

use connector_api::conformance::{ArrivedMessage, numbered, numbers, reasons};
use connector_api::{Body, BrokerConfig, BrokerEntity, Connector, Delivery, Message, Value};
use serde_json::json;
use test_support::inlet_load::{expect, publish, subscribe};
use testkit::{BrokerProfile, ProtonBroker};

pub(crate) use self::tokens::TOKEN;
use crate::client::{TIMEOUT, assert_says, at, config, connector, deliver, inlet, make, receive};

/// Starts a broker and sends it commands.
fn start(profile: BrokerProfile, orders: &[serde_json::Value]) -> ProtonBroker {
    let broker = ProtonBroker::with_profile(profile).unwrap();
    for order in orders {
        broker.order(order).unwrap();
    }
    broker
}

/// Waits for a state of the broker, and returns it.
async fn state_when(broker: &ProtonBroker, is_reached: impl Fn(&serde_json::Value) -> bool) -> serde_json::Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let state = broker.state().unwrap();
        if is_reached(&state) {
            return state;
        }
        assert!(Instant::now() < deadline, "the broker's state stays {state}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the number of a [`numbered`] message.
fn number(delivery: &Delivery) -> usize {
    numbers(&[ArrivedMessage::from(&delivery.message)])[0]
}

/// Sends [`numbered`] messages.
async fn send(connector: &dyn Connector, address: &str, numbers: Range<usize>) {
    let outcomes = deliver(connector, numbers.map(|number| numbered(&at(address), number)).collect()).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[tokio::test]
async fn each_outcome_has_its_meaning() {
    let broker = ProtonBroker::running().unwrap();
    for (answer, seconds, words) in [
        ("release", 60, ["Retry", "released"]),
        ("modify", 60, ["Retry", "released"]),
        ("com.microsoft:server-busy", 60, ["Retry", "throttling"]),
        ("amqp:not-allowed", 60, ["Refused", "amqp:not-allowed (said by Proton)"]),
        ("silence", 1, ["Retry", "confirm_timeout"]),
    ] {
        broker.order(&json!({ "queue": "q", "answer": answer })).unwrap();
        let connector = make(BrokerConfig { confirm_timeout: Duration::from_secs(seconds), ..config(&broker.uri()) });
        assert_says(&deliver(&connector, vec![numbered(&at("q"), 0)]).await, &words);
    }
}

#[tokio::test]
async fn a_message_that_is_too_large_costs_one_message() {
    let broker = ProtonBroker::running().unwrap();
    let small = numbered(&at("q"), 0);
    let large = Message { body: Body::Clear(vec![0; 5000].into()), ..small.clone() };
    for (habit, reason, next) in [("max_size", "is 4096", "Ok"), ("hidden_size", "message-size-exceeded", "Retry")] {
        broker.order(&json!({ "queue": "q", habit: 4096 })).unwrap();
        let outcomes = deliver(&connector(&broker.uri()), vec![large.clone(), small.clone()]).await;
        assert_says(&outcomes[0], &["Refused", reason]);
        assert_says(&outcomes[1], &[next]);
    }
}

#[tokio::test]
async fn more_addresses_than_the_broker_allows_links() {
    let broker = ProtonBroker::running().unwrap();
    for number in 0..120 {
        broker.order(&json!({ "queue": format!("q{number}") })).unwrap();
    }
    let burst: Vec<_> = (0..150).map(|number| numbered(&at(format!("q{}", number % 120)), number)).collect();
    assert_eq!(deliver(&connector(&broker.uri()), burst).await, vec![Ok(()); 150]);
    assert_eq!(broker.accepted().unwrap().len(), 150);
}

#[tokio::test]
async fn logins_and_rights_are_checked() {
    let broker = ProtonBroker::running().unwrap();
    for (login, words) in [("guest:wrong@", "refuses the login"), ("", "set user and password")] {
        assert_says(&connector(&broker.uri().replace("guest:guest@", login)).probe(TIMEOUT).await, &[words]);
    }
    let (connector, names) = (connector(&broker.uri()), ["send", "listen"].map(str::to_owned));
    for name in &names {
        broker.order(&json!({ "queue": name, "rights": name })).unwrap();
    }
    let unwritable = reasons(&connector.unwritable(&names, TIMEOUT).await.unwrap());
    let unreadable = reasons(&connector.missing(&names.map(BrokerEntity::Queue), TIMEOUT).await.unwrap());
    assert_eq!((unwritable.len(), unreadable.len()), (1, 1));
    assert_says(&unwritable, &["listen", "unauthorized-access"]);
    assert_says(&unreadable, &["send", "unauthorized-access"]);
    assert_says(&deliver(&connector, vec![numbered(&at("listen"), 0)]).await, &["Retry", "permissions"]);
}

#[tokio::test]
async fn formats_of_other_clients_are_read_and_a_redirect_is_reported() {
    let broker = ProtonBroker::running().unwrap();
    // The id 7, the subject "s" and the string "hi"; two data sections; the number 1.
    let put = ["005373c0080453074040a10173005377a1026869", "005375a00161005375a00162", "0053775401"];
    broker.order(&json!({ "queue": "q", "put": put })).unwrap();
    let connector = connector(&broker.uri());
    let (mut inlet, mut messages) = (inlet(&connector, "q").await, Vec::new());
    for body in [&b"hi"[..], b"ab", b"\0\x53\x77\x54\x01"] {
        let delivery = receive(&mut *inlet).await;
        assert_eq!(delivery.message.body, body);
        delivery.receipt.accept();
        messages.push(delivery.message);
    }
    assert_eq!(messages[0].message_id.as_deref(), Some("7"));
    assert_eq!(messages[0].headers.get("msmq-label"), Some(&Value::Text("s".to_owned())));
    assert_eq!(messages[2].kind.as_deref(), Some("amqp-1.0"));
    broker.order(&json!({ "close": "amqp:connection:redirect" })).unwrap();
    assert_says(&inlet.receive().await, &["network-host localhost", "does not follow redirects"]);
}

#[tokio::test]
async fn a_transaction_travels_as_three_properties() {
    let broker = ProtonBroker::running().unwrap();
    broker.order(&json!({ "queue": "q" })).unwrap();
    let (connector, mut message) = (connector(&broker.uri()), numbered(&at("q"), 0));
    let parts = [("index", Value::Int(7)), ("first", Value::Bool(true)), ("last", Value::Bool(false))];
    message
        .headers
        .set("msmq-transaction", Value::Table(parts.into_iter().map(|(key, value)| (key.into(), value)).collect()));
    assert_eq!(deliver(&connector, vec![message.clone()]).await, [Ok(())]);
    let properties = &broker.accepted().unwrap()[0]["properties"];
    let flat = ["index", "first", "last"].map(|key| &properties[format!("msmq-transaction-{key}")]);
    assert_eq!(json!(flat), json!([7, true, false]));
    assert_eq!(receive(&mut *inlet(&connector, "q").await).await.message.headers, message.headers);
}

#[tokio::test]
async fn an_inlet_with_more_than_its_buffer_under_way_closes_in_order() {
    let broker = ProtonBroker::running().unwrap();
    broker.order(&json!({ "queue": "q" })).unwrap();
    let connector = connector(&broker.uri());
    publish(&connector, "q", 0, 40, 1 << 20).await;
    for numbers in [0..1, 1..40] {
        let mut inlet = subscribe(&connector, "q").await;
        for number in numbers {
            expect(&mut *inlet, number).await.accept();
        }
        assert!(!inlet.marks_redeliveries());
        tokio::time::timeout(TIMEOUT, inlet.close()).await.unwrap();
    }
}
