//! RabbitMQ enforces the time limit of a message that asks for dead letters only in a queue that its route has created.

use lapin::options::QueueDeleteOptions;
use lapin::{Connection, ConnectionProperties};
use msmq::wire::UserHeader;

use crate::harness::broker::{Publisher, unique};
use crate::harness::process::route;
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

#[test]
fn a_message_that_asks_for_dead_letters_has_an_expiration_only_in_a_queue_that_its_route_has_created() {
    let broker = crate::broker();
    let (uri, runtime) = (broker.uri(), runtime());
    let client = runtime.block_on(Publisher::connect(&uri));
    let [existing, created] = ["existing", "created"].map(unique);
    runtime.block_on(client.declare(&existing, None));
    let declaring = |name, queue| format!("declare = true\n{}", route(name, "", queue, "", ""));
    let routes = [("existing", declaring("existing", &existing)), ("created", declaring("created", &created))];
    let setup = Setup::with_broker(&uri, "", &routes.each_ref().map(|(name, text)| (*name, text.as_str())));
    let mut ordinal = 0;
    // Starts the bridge, and returns which of the two queues get an expiration.
    let mut expiring = || {
        let bridge = setup.spawn();
        bridge.wait_for_event("ready");
        // RabbitMQ 3.10 fails on a channel that has consumed from an earlier queue of the same name and another type.
        let consumer = runtime.block_on(Publisher::connect(&uri));
        let found = [("existing", &existing), ("created", &created)].map(|(name, queue)| {
            ordinal += 1;
            let mut order = message(name, ordinal);
            order.user.time_to_be_received = 3600;
            order.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
            deliver(bridge.address, &[order]);
            let received = runtime.block_on(consumer.take(queue, 1)).remove(0);
            assert_eq!(received.ordinal(), ordinal);
            let expires = received.0.properties.expiration().is_some();
            assert_eq!(received.number("msmq-deadline").is_none(), expires);
            expires
        });
        assert!(bridge.log().iter().all(|line| line["level"] != "error" && line["event"] != "declare_failed"));
        assert!(bridge.stop().success());
        found
    };
    assert_eq!(expiring(), [false, true]);
    assert_eq!(expiring(), [false, true], "after a restart");

    runtime.block_on(async {
        let connection = Connection::connect(&uri, ConnectionProperties::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        channel.queue_delete(created.as_str().into(), QueueDeleteOptions::default()).await.unwrap();
        client.declare(&created, None).await;
    });
    assert_eq!(expiring(), [false, false], "after somebody has replaced the queue, and left its dead-letter queue");
}
