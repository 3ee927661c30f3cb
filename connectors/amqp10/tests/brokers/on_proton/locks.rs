//! Message locks and dead letters on the Service Bus profile. Its locks expire only when a test advances its clock.

use connector_api::{Connector, Value};
use serde_json::json;
use testkit::{BrokerProfile, ProtonBroker};
use tokio::time::timeout;

use super::tokens::{TOKEN, TestTokens};
use super::{number, send, start, state_when};
use crate::client::{TIMEOUT, assert_says, config, connector, inlet, make_with, receive};

fn broker_with_locks_of(seconds: u32) -> ProtonBroker {
    start(BrokerProfile::ServiceBus, &[json!({ "queue": "q", "lock": seconds, "tokens": { TOKEN: 3600 } })])
}

/// Waits until each of this many locks has been renewed.
pub(super) async fn wait_for_renewal(broker: &ProtonBroker, counter: &str, locks: u64) {
    let before = broker.state().unwrap()[counter].as_u64().unwrap();
    // Two rounds, because the first may have begun before this call.
    state_when(broker, |state| state[counter].as_u64().unwrap() >= before + 2 * locks).await;
}

#[tokio::test]
async fn unsettled_messages_stay_locked_beyond_the_lock_duration() {
    let broker = broker_with_locks_of(2);
    let connector = make_with(config(&broker.uri()), |settings| settings.tokens = Some(TestTokens::new(3_600_000)));
    send(&connector, "q", 0..150).await;
    let (mut inlet, mut deliveries) = (inlet(&connector, "q").await, Vec::new());
    for _ in 0..150 {
        deliveries.push(receive(&mut *inlet).await);
    }
    for _ in 0..2 {
        broker.order(&json!({ "advance": 1.5 })).unwrap();
        wait_for_renewal(&broker, "lock_renewals", 150).await;
    }
    for delivery in deliveries {
        delivery.accept();
    }
    let state = state_when(&broker, |state| state["queues"]["q"]["messages"] == 0).await;
    assert_eq!(state["expired_locks"], 0);
}

#[tokio::test]
async fn a_lost_lock_ends_the_inlet_and_the_messages_come_again() {
    let broker = broker_with_locks_of(2);
    let connector = connector(&broker.uri());
    send(&connector, "q", 0..2).await;
    let mut first = inlet(&connector, "q").await;
    let _unsettled = [receive(&mut *first).await, receive(&mut *first).await];
    broker.order(&json!({ "management_status": 410 })).unwrap();
    assert_says(&timeout(TIMEOUT, first.receive()).await.unwrap(), &["a lock expired", "lock duration"]);
    broker.order(&json!({ "management_status": null })).unwrap();
    let mut second = inlet(&connector, "q").await;
    let again = [receive(&mut *second).await, receive(&mut *second).await];
    assert_eq!(again.each_ref().map(number), [0, 1]);
}

#[tokio::test]
async fn closing_the_connector_unlocks_its_messages() {
    let broker = broker_with_locks_of(60);
    let first = connector(&broker.uri());
    send(&first, "q", 0..1).await;
    let mut open = inlet(&first, "q").await;
    let _unsettled = receive(&mut *open).await;
    first.close().await;
    let second = connector(&broker.uri());
    assert_eq!(number(&receive(&mut *inlet(&second, "q").await).await), 0);
}

#[tokio::test]
async fn a_dead_letter_has_its_reason() {
    let broker = broker_with_locks_of(60);
    let connector = connector(&broker.uri());
    send(&connector, "q", 0..1).await;
    let mut source = inlet(&connector, "q").await;
    receive(&mut *source).await.receipt.refuse_because(&format!("it is\ntoo {}", "long ".repeat(2000)));
    let headers = receive(&mut *inlet(&connector, "q/$DeadLetterQueue").await).await.message.headers;
    assert_eq!(headers.get("DeadLetterReason"), Some(&Value::Text("RefusedByMqbridge".to_owned())));
    let description = headers.get("DeadLetterErrorDescription");
    assert!(
        matches!(description, Some(Value::Text(text)) if text.starts_with("it is too long") && text.len() <= 4096),
        "{description:?}"
    );
}
