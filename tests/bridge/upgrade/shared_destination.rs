//! Version 0.4.0 has left the dead letters of two routes to one queue, without recording which are whose.

use serde_json::json;
use test_support::machine::FakeQueueManager;
use test_support::upgrade_fixtures::{manifest, unpack};

use super::{DEAD_LETTERS, contents, make_original, set_clock};
use crate::controlled::ControlledBridge;
use crate::harness::bridge::store;
use crate::harness::setup::{Setup, incoming, route};

const STATE: &str = "format-3-routes";
/// A minute after the bridge stopped.
const RESTARTED_AT: i64 = 1_798_871_540;
const ORIGIN: &str = r"outgoing:DIRECT=OS:win02\private$\orders";

fn site() -> (Setup, FakeQueueManager) {
    let mut setup = Setup::new("", &[]);
    unpack(STATE, setup.path());
    make_original(&setup.path().join("state/store.watermark"));
    set_clock(&setup, RESTARTED_AT);
    setup.guid = "cc5ae49d-bee6-4fca-925d-ba856fc6bd6f".parse().unwrap();
    for queue in ["orders", "tests", "notices"] {
        setup.system.declare(queue);
    }
    let win02 = FakeQueueManager::new("win02");
    setup.know(&[&win02]);
    (setup, win02)
}

async fn start(setup: &Setup) -> ControlledBridge {
    ControlledBridge::new(setup, setup.start_on(store(&setup.path().join("state")).await).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_would_have_to_guess_changes_nothing_and_says_how_to_select() {
    let (setup, _win02) = site();
    assert_eq!(contents(&setup).await, manifest(STATE));
    // `orders` is now the only route to that queue, but three of the messages are not its own.
    std::fs::remove_file(setup.path().join("routes/tests.toml")).unwrap();
    let bridge = start(&setup).await;
    // With this priority, a command reads the new dead letter before the old ones.
    let mut new = incoming("new");
    new.priority = Some(7);
    setup.system.put("orders", new);
    bridge.running.wait_for_depth(DEAD_LETTERS, 24).await;

    for route in ["orders", "tests", "-"] {
        for command in ["purge failed --yes --limit 1", "replay failed --rate 1", "move failed notices", "failed"] {
            let why = bridge.queue(&format!("{command} --where route={route}")).await.unwrap_err();
            assert!(why.contains(&format!("failed --where route='?' --where origin='{ORIGIN}'")), "{why}");
        }
    }
    assert_eq!(bridge.queue("replay notices").await.unwrap()["replayed"]["messages"], 0);
    let summary = bridge.queue("failed").await.unwrap();
    let groups =
        summary["groups"].as_array().unwrap().iter().map(|it| json!([it["route"], it["origin"], it["messages"]]));
    assert_eq!(groups.collect::<Vec<_>>(), [json!(["orders", null, 1]), json!([null, ORIGIN, 23])]);

    assert_eq!(bridge.queue("failed --where route=?").await.unwrap()["messages"], 23);
    let purged =
        bridge.queue(&format!("purge failed --where route=? --where origin={ORIGIN} --where label=tests --yes")).await;
    assert_eq!(purged.unwrap()["removed"]["messages"], 3);
    assert_eq!(bridge.queue("replay failed").await.unwrap()["replayed"]["destinations"], json!({ ORIGIN: 21 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn old_messages_follow_a_redirected_route_only_when_they_are_moved_to_it() {
    let (setup, mut win02) = site();
    for name in ["orders", "tests", "notices"] {
        let file = format!("routes/{name}.toml");
        setup.write(&file, std::fs::read_to_string(setup.path().join(&file)).unwrap().replace(r"$\", r"$\new-"));
    }
    let bridge = start(&setup).await;
    assert!(bridge.queue("replay orders").await.unwrap_err().contains("an older version"));
    let waiting = r"outgoing:DIRECT=OS:win02\private$\notices";
    for queue in ["failed", waiting] {
        let replayed = &bridge.queue(&format!("replay {queue}")).await.unwrap()["replayed"];
        assert!(replayed["messages"] == 0 && replayed["skipped"].to_string().contains("queue move"), "{replayed}");
    }
    bridge
        .queue(&format!("move failed tests --where route=? --where origin={ORIGIN} --where label=tests"))
        .await
        .unwrap();
    // They expire again, and now have a route.
    bridge.running.wait_for_balance("tests", [3, 0, 0, 3, 0]).await;

    bridge.queue(&format!("move {waiting} --where route=? notices")).await.unwrap();
    bridge.queue(r"move private$\invoices;journal notices").await.unwrap();
    win02.switch_on().await;
    for (message, body) in win02.wait_for(3).await.iter().zip(["notices 1", "notices 2", r#"<invoice id="1"/>"#]) {
        assert_eq!(message.properties.body, body);
        assert_eq!(message.destination().unwrap().to_string(), win02.queue("new-notices"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_that_cannot_encrypt_takes_no_plaintext_dead_letters() {
    let (setup, win02) = site();
    setup.append("[directory]\nkind = 'file'\npath = 'directory.toml'");
    setup.write("routes/secret.toml", route(&win02.queue("secret"), "", "[security]\nencrypt = 'aes256'"));
    let bridge = start(&setup).await;
    let moved = &bridge.queue("move failed secret --where route=?").await.unwrap()["moved"];
    assert!(moved["unfit"] == 23 && moved["unfit_reason"].to_string().contains("has no key"), "{moved}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_waiting_messages_keeps_known_and_unknown_routes_apart() {
    let (setup, _win02) = site();
    let bridge = start(&setup).await;
    let waiting = r"outgoing:DIRECT=OS:win02\private$\notices";
    setup.system.put("notices", incoming("new"));
    bridge.running.wait_for_depth(waiting, 3).await;
    for command in ["export", "import"] {
        bridge.queue(&format!("{command} {waiting} {}", setup.path().join("file").display())).await.unwrap();
    }
    let purged = bridge.queue(&format!("purge {waiting} --where route=? --yes")).await.unwrap();
    assert_eq!(purged["removed"]["messages"], 4);
    assert_eq!(bridge.running.depth(waiting), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_route_to_a_destination_replays_its_old_messages_but_does_not_purge_them() {
    let (setup, mut win02) = site();
    let bridge = start(&setup).await;
    let waiting = format!("outgoing:{}", win02.queue("notices"));
    for _ in 0..2 {
        bridge.queue(&format!("move {waiting} deadletter")).await.unwrap();
        let refused = bridge.queue("purge failed --where route=notices --yes").await.unwrap_err();
        assert!(refused.contains("an older version"), "{refused}");
        assert_eq!(bridge.queue("replay notices").await.unwrap()["replayed"]["destinations"], json!({ &waiting: 2 }));
    }
    for shared in ["orders", "tests"] {
        assert!(bridge.queue(&format!("replay {shared}")).await.unwrap_err().contains("an older version"));
    }
    win02.switch_on().await;
    assert_eq!(win02.wait_for(2).await[1].properties.body, "notices 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_without_a_route_needs_the_protection_of_every_route_to_its_destination() {
    let (setup, win02) = site();
    setup.append("[directory]\nkind = 'file'");
    setup.write("routes/orders.toml", route(&win02.queue("orders"), "", "[security]\nencrypt = 'aes256'"));
    let bridge = start(&setup).await;
    for command in ["replay failed".to_owned(), format!("move deadletter {ORIGIN}")] {
        let answer = bridge.queue(&command).await.unwrap().to_string();
        assert!(answer.contains("it is not encrypted with aes256, which a route to its destination"), "{answer}");
    }
    assert_eq!(bridge.running.depth(DEAD_LETTERS), 23);
}
