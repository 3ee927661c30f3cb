//! `tap`, `reload` and the queue commands on a pulling route.

use std::fs;

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};
use testkit::{ScapyServer, SharedBroker};

use super::fixture::{
    Application, LOCAL_QUEUE, ORDERS, ORIGIN, PullSetup, assert_no_password, machine, order, pulling, push, stop,
    wait_until_empty, windows,
};
use crate::harness::process::until;
use crate::harness::streaming_command::StreamingCommand;

#[test]
fn unreadable_and_refused_packets_are_tapped_kept_and_exported_unchanged() {
    let (uri, windows) = (SharedBroker::uri().unwrap(), windows());
    let application = Application::new(&uri);
    let pull = PullSetup::new(&uri, windows.mapper_port(), &pulling(&application.exchange, "", ""));
    pull.edit("ping = []", "ping = []\nmax_message = '1MiB'");
    let bridge = pull.start();
    let config = pull.setup.config();
    let tap = ["tap", "orders", "--body", "--json", "--count", "5", "--config", config.to_str().unwrap()];
    let tap = StreamingCommand::start(&tap);
    let mut large = order(4);
    large.body = vec![7; 2 << 20];
    // All have the same priority.
    let kept =
        [order(2).build().slice(..100), [&order(3).build()[..4], b"not a packet"].concat().into(), large.build()];
    push(&windows, 1..=1);
    for packet in &kept {
        windows.push(ORDERS, packet.clone());
    }
    push(&windows, 5..=5);
    assert_eq!(application.ordinals(2), [1, 5]);
    wait_until_empty(&windows);

    let tapped = tap.wait();
    assert_no_password(&tapped.out);
    let (published, set_aside): (Vec<_>, Vec<_>) =
        tapped.objects().into_iter().partition(|event| event["outcome"] == "published");
    let published: Value = published.iter().map(|event| json!([event["label"], event["body"]])).collect();
    assert_eq!(published, json!([["order 1", "body 1"], ["order 5", "body 5"]]));
    assert!(set_aside.iter().all(|event| event["outcome"] == "set-aside" && event["reason"].is_string()));

    // Windows no longer has them, so they must outlive a crash.
    bridge.wait_for_events("message_set_aside", kept.len());
    bridge.kill();
    until("a closed queue", || windows.open_handles(ORDERS) == 0);
    pull.edit("\nmax_message = '1MiB'", "");
    let bridge = pull.start();
    let (failed, file) = (format!("{LOCAL_QUEUE};failed"), pull.setup.path().join("failed.export"));
    let shown = pull.command(&["queue", "peek", &failed]);
    assert_eq!(shown.matches(&format!("pulled from {ORIGIN}")).count(), kept.len(), "{shown}");
    pull.command(&["queue", "export", &failed, file.to_str().unwrap()]);
    let export = fs::read_to_string(file).unwrap();
    let records = export.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let frames: Vec<_> = records.filter_map(|it| Some(Base64::decode_vec(it["frame"].as_str()?).unwrap())).collect();
    assert!(frames == kept, "{:?}", frames.iter().map(Vec::len).collect::<Vec<_>>());

    // Without the limit the large one passes, and the others are set aside again.
    pull.command(&["queue", "move", &failed, LOCAL_QUEUE]);
    assert!(application.receive_through(4).pop().unwrap().body() == large.body);
    bridge.wait_for_events("message_set_aside", 2);
    stop(bridge);
}

#[test]
fn reloads_add_a_route_change_its_machine_and_remove_it() {
    let (uri, old, new) = (SharedBroker::uri().unwrap(), windows(), windows());
    let application = Application::new(&uri);
    let pull = PullSetup::with(&uri, "", &[]);
    let bridge = pull.start();
    let route = pull.setup.path().join("routes/orders.toml");
    let reload = |change: &str| {
        let report = pull.json(&["reload"]);
        assert_eq!((&report["routes"][change], &report["next_start"]), (&json!(["orders"]), &json!([])), "{report}");
    };

    push(&old, 1..=3);
    let section = machine("win01", old.mapper_port());
    pull.edit("[admin]", &format!("{section}[admin]"));
    fs::write(&route, pulling(&application.exchange, "", "")).unwrap();
    reload("added");
    assert_eq!(application.ordinals(3), [1, 2, 3]);
    wait_until_empty(&old);
    reload("unchanged");
    assert_eq!(old.successful_logins(), 1);

    // An error beside a password leaves the route running, and does not quote the password.
    let password = format!("password = '{}'", ScapyServer::PASSWORD);
    pull.edit("password_file = 'password'", &format!("{password} oops"));
    for command in ["check", "reload"] {
        assert!(pull.try_command(&[command]).unwrap_err().contains("mqbridge.toml"));
    }
    push(&old, 4..=4);
    assert_eq!(application.ordinals(1), [4]);

    push(&new, 5..=6);
    pull.edit(" oops", "");
    pull.edit(&format!("mapper_port = {}", old.mapper_port()), &format!("port = {}", new.rpc_port()));
    assert!(pull.command(&["check", "--verbose"]).contains(ScapyServer::USER));
    reload("changed");
    assert_eq!(application.ordinals(2), [5, 6]);
    until("the old machine is left", || old.open_connections() == 0);
    wait_until_empty(&new);

    fs::remove_file(route).unwrap();
    reload("removed");
    until("the new machine is left", || new.open_connections() == 0);
    assert_eq!(pull.json(&["status"])["pulls"], json!([]));
    assert!(!pull.get("/metrics").1.contains("mqbridge_pull_state{"));
    stop(bridge);
}
