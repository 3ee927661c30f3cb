//! Deliveries that cannot be sent are kept, and messages to Windows are replayed to where their route now sends them.

use connector_api::{IncomingMessage, Value};
use mqbridge::internals::bridge::Selector;
use test_support::machine::FakeQueueManager;
use test_support::wait::{rejections, until};

use crate::harness::orders_route::replay;
use crate::harness::setup::{Builder, RunningBridge, Setup, incoming, route};

const UNSENDABLE: &str = "system$;unsendable";

fn labelled(body: &str) -> IncomingMessage {
    let mut message = incoming(body);
    message.message_id = Some(format!("id-{body}"));
    message.headers.set("msmq-label", Value::Text(format!("label {body}")));
    message
}

async fn restart(running: RunningBridge, setup: &Setup, route: String) -> RunningBridge {
    running.bridge.stop().await.unwrap();
    Builder::in_process().settings("retry_interval = '100ms'").routes(&[("back", route)]).write_to(setup.path());
    setup.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_delivery_is_kept_and_a_replay_translates_it_again() {
    let mut machine = FakeQueueManager::new("win-a");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    setup.know(&[&machine]);
    setup.system.put("out", labelled("1"));
    setup.system.put("out", labelled("2"));
    let running = setup.start().await;
    rejections(&setup.system, "out", 2).await;
    running.wait_for_balance("back", [2, 0, 0, 2, 0]).await;
    let row = &running.peek(UNSENDABLE)[0];
    assert_eq!((row.message_id.as_deref(), row.label.as_deref()), (Some("id-1"), Some("label 1")));
    let counts = running.replay(UNSENDABLE).await;
    assert!(counts.messages == 0 && counts.skipped.keys().all(|why| why.contains("no destination")), "{counts:?}");

    let running = restart(running, &setup, route(&machine.queue("q"), "", "")).await;
    let dry_run = Selector { dry_run: true, ..Selector::default() };
    assert_eq!(replay(&running.bridge, UNSENDABLE, dry_run).await.unwrap().messages, 2);
    assert!(running.report().outgoing.is_empty() && running.depth(UNSENDABLE) == 2);
    assert_eq!(running.replay(UNSENDABLE).await.messages, 2);
    let messages = machine.wait_for(2).await;
    assert_eq!(messages.iter().map(|message| &message.properties.body[..]).collect::<Vec<_>>(), [b"1", b"2"]);
    assert_eq!(messages[0].properties.label.as_ref().unwrap().to_string(), "label 1");
    running.wait_for_balance("back", [2, 2, 0, 0, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_rejection_leaves_one_copy_of_a_message_with_an_id_and_loses_none_without() {
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    let put = |redelivered| {
        for mut message in [labelled("1"), incoming("same"), incoming("same")] {
            message.redelivered = redelivered;
            setup.system.put("out", message);
        }
    };
    put(false);
    let running = setup.start().await;
    rejections(&setup.system, "out", 3).await;
    running.crash().await;
    setup.system.drop_connections("the bridge has crashed");
    // What a broker does if the rejections have not reached it.
    put(true);
    let running = setup.start().await;
    rejections(&setup.system, "out", 3).await;
    let with_id = running.peek(UNSENDABLE).into_iter().map(|row| row.message_id.is_some());
    assert_eq!(with_id.collect::<Vec<_>>(), [true, false, false, false, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_stays_in_the_broker_while_the_queue_for_its_copy_is_full() {
    let setup = Setup::new("[store]\nrefused_quota = '1 MiB'", &[("back", route("{reply_to}", "", ""))]);
    for _ in 0..3 {
        setup.system.put("out", incoming(&"x".repeat(400_000)));
    }
    let running = setup.start().await;
    let reason = || running.report().return_routes[0].reason.clone().unwrap_or_default();
    until("the route reports it", || reason().contains("system$;unsendable is full")).await;
    running.wait_for_balance("back", [2, 0, 0, 2, 0]).await;
    assert_eq!(setup.system.unsettled("out") + setup.system.waiting("out"), 1);

    running.purge(UNSENDABLE).await.unwrap();
    rejections(&setup.system, "out", 3).await;
    running.wait_for_balance("back", [3, 0, 0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_stays_in_the_broker_while_its_copy_cannot_be_stored() {
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    let running = setup.start().await;
    let (file, away) = (setup.path().join("store.redb"), setup.path().join("away"));
    std::fs::rename(&file, &away).unwrap();
    setup.system.put("out", labelled("1"));
    until("the route fails", || running.report().return_routes[0].state == "failing").await;
    assert_eq!(setup.system.refused("out"), []);
    std::fs::rename(&away, &file).unwrap();
    rejections(&setup.system, "out", 1).await;
    assert_eq!(running.depth(UNSENDABLE), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_messages_and_dead_letters_follow_a_corrected_destination() {
    let (mistyped, mut machine) = (FakeQueueManager::new("wn-a"), FakeQueueManager::new("win-a"));
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&mistyped.queue("ordrs"), "settle_after = '1s'", ""))]);
    setup.know(&[&mistyped, &machine]);
    setup.system.put("out", labelled("1"));
    setup.system.put("out", labelled("2"));
    let running = setup.start().await;
    let former = format!("outgoing:{}", mistyped.queue("ordrs"));
    running.wait_for_depth(&former, 2).await;
    until("the bridge has the only copies", || setup.system.unsettled("out") == 0).await;
    assert_eq!(running.shift(&former, "system$;deadletter", &["label=label 1"]).await.unwrap().messages, 1);
    assert_eq!(running.replay(&former).await.messages, 0, "the route still sends there");

    let running = restart(running, &setup, route(&machine.queue("orders"), "", "")).await;
    assert_eq!(running.replay("system$;deadletter").await.messages, 1);
    assert_eq!(running.replay(&former).await.messages, 1);
    for (message, body) in machine.wait_for(2).await.iter().zip(["1", "2"]) {
        assert_eq!(message.properties.body, body);
        assert_eq!(message.destination().unwrap().to_string(), machine.queue("orders"));
    }
    running.wait_for_balance("back", [2, 2, 0, 0, 0]).await;
}
