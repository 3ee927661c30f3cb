//! Translation of the AMQP `expiration` property into MSMQ time limits.

use connector_api::IncomingMessage;
use test_support::machine::FakeQueueManager;

use super::{body, eventually};
use crate::harness::setup::{Setup, incoming, route};

const EXPIRATION: u64 = 90_000;

/// RabbitMQ drops expired messages itself and never reduces `expiration`, so the full time limit starts when the bridge
/// receives the delivery.
#[tokio::test]
async fn the_time_limit_starts_when_the_delivery_is_received() {
    let mut machine = FakeQueueManager::new("limits-begin");
    let setup = Setup::new("", &[("back", route(&machine.queue("q"), "settle_after = \"1s\"", "dead_letter = true"))]);
    setup.know(&[&machine]);
    let put = |body: &str| setup.system.put("out", IncomingMessage { expiration: Some(EXPIRATION), ..incoming(body) });
    // The message waits for a minute in the broker.
    put("waited there");
    setup.set_forward(60);
    let bridge = setup.start().await;
    let stored = |count| {
        let bridge = &bridge;
        eventually("stored", move || (bridge.report().outgoing.first()?.queue_messages == count).then_some(()))
    };
    stored(1).await;
    let taken = now() + 60;
    // It then waits for another minute in the bridge.
    setup.set_forward(120);
    put("fresh");
    stored(2).await;
    machine.switch_on().await;
    let messages = machine.wait_for(2).await;
    assert_eq!(messages.iter().map(body).collect::<Vec<_>>(), ["waited there", "fresh"]);
    for (message, sent) in messages.iter().zip([taken, taken + 60]) {
        assert_eq!(message.user.time_to_be_received, 90, "all of it, from the moment when it was sent");
        assert!(u64::from(message.user.sent_time).abs_diff(sent) < 30, "{}", message.user.sent_time);
    }
    bridge.bridge.stop().await.unwrap();
}

fn now() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs()
}
