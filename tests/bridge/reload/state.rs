//! The effect of a reload on queues, counters and connectors.

use std::sync::Arc;

use msmq::session::SendToken;
use test_support::wait::{TIMEOUT, eventually, until};
use tokio::sync::Barrier;

use super::fixture::{ReloadRig, send};
use crate::harness::sender;

/// A queue keeps its messages when its route is removed or replaced.
#[tokio::test]
async fn messages_of_a_removed_route_wait_for_its_successor() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    setup.route("other", "other", "", "");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.disconnect("the test says so");
    send(&mut dialed, "orders", 1..=10).await;
    setup.remove("orders");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.routes.removed, ["orders"]);
    let queue = || {
        let queues = running.bridge.view().queues();
        queues.into_iter().find(|queue| queue.name == r"private$\orders").unwrap()
    };
    assert_eq!((queue().kind.as_str(), queue().messages), ("no-route", 10));
    // New messages are refused, as for any unknown queue.
    send(&mut dialed, "orders", 11..=12).await;
    assert_eq!(running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).rejected_without_route, 2);
    setup.system.reconnect();
    setup.route("again", "orders", "", "");
    running.reload(&setup).await.unwrap();
    until("they arrive", || setup.arrived("orders").len() == 10).await;
    assert_eq!(setup.arrived("orders"), (1..=10).collect::<Vec<_>>());
    send(&mut dialed, "orders", 13..=13).await;
    until("so does the next", || setup.arrived("orders").len() == 11).await;
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_metrics_of_a_removed_route_end_once_its_queues_are_empty() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "journal = true", "");
    setup.route("other", "other", "", "");
    setup.system.disconnect("the test says so");
    let mut running = setup.start().await;
    send(&mut sender::connect(running.address).await.unwrap(), "other", 1..=1).await;
    setup.remove("orders");
    setup.remove("other");
    setup.route("last", "last", "", "");
    running.reload(&setup).await.unwrap();
    let queues = running
        .bridge
        .view()
        .status(mqbridge::internals::bridge::Audience::Operator)
        .metrics
        .queues
        .into_iter()
        .map(|queue| queue.name);
    let queues: Vec<_> = queues.filter(|name| name.starts_with("private$")).collect();
    assert_eq!(queues, [r"private$\last", r"private$\other"]);
    running.bridge.stop().await.unwrap();
}

/// Messages that are waiting in the old queue stay there.
#[tokio::test]
async fn a_route_that_moves_to_another_queue_is_removed_and_added() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    let mut running = setup.start().await;
    setup.route("orders", "invoices", "", "");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!((changes.routes.removed, changes.routes.added), (vec!["orders".to_owned()], vec!["orders".to_owned()]));
    let mut dialed = sender::connect(running.address).await.unwrap();
    send(&mut dialed, "invoices", 1..=1).await;
    until("it arrives", || setup.arrived("invoices").len() == 1).await;
    running.bridge.stop().await.unwrap();
}

/// Connectors close concurrently, so a slow one does not delay the others.
#[tokio::test]
async fn connectors_close_concurrently_on_removal_and_on_stop() {
    let (second, third) = ("[connectors.second]", "[connectors.third]");
    let another = "type = \"amqp091\"\nuris = [\"amqp://127.0.0.1\"]\n";
    let setup = ReloadRig::new("");
    let three = format!("{second}\n{another}{third}\n{another}");
    let process = "shutdown_timeout = \"20s\"";
    setup.process(process, &three);
    let mut running = setup.start().await;
    *setup.gate.closing.lock().unwrap() = Some(Arc::new(Barrier::new(2)));
    setup.process(process, "");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.connectors.removed, ["second", "third"]);
    until("they are closed", || setup.gate.closed() == 2).await;
    setup.process(process, &format!("{second}\n{another}"));
    running.reload(&setup).await.unwrap();
    running.bridge.stop().await.unwrap();
    assert_eq!(setup.gate.closed(), 4);
}

/// A changed route inherits neither the stopped state nor the failure of its predecessor.
#[tokio::test]
async fn a_changed_route_starts_with_fresh_state() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    setup.route("steady", "steady", "", "");
    let mut running = setup.start().await;
    let reads = |running: &super::fixture::RunningBridge, word: &str| {
        (running.route("orders").unwrap().state == word).then_some(())
    };
    eventually("it works", || reads(&running, "forwarding")).await;
    setup.gate.is_open.send_replace(false);
    setup.route("orders", "orders", "", "max_in_flight = 3");
    running.reload(&setup).await.unwrap();
    eventually("it waits", || reads(&running, "waiting")).await;
    assert_eq!((setup.gate.begun("orders"), setup.gate.begun("steady")), (2, 1), "what went before counts no more");
    setup.gate.is_open.send_replace(true);
    eventually("it works again", || reads(&running, "forwarding")).await;
    running.bridge.stop().await.unwrap();
}

/// Two queues may swap their private numbers. A reload that gives both the same number is rejected.
#[tokio::test]
async fn private_queue_numbers_can_be_swapped_but_not_shared() {
    let setup = ReloadRig::new("");
    setup.route("one", "one", "private_id = 1001", "");
    setup.route("two", "two", "private_id = 1002", "");
    let mut running = setup.start().await;
    let names =
        |running: &super::fixture::RunningBridge, route: &str| running.route(route).unwrap().format_names[0].clone();
    assert!(names(&running, "one").ends_with("\\000003E9"), "{}", names(&running, "one"));
    setup.route("one", "one", "private_id = 1002", "");
    setup.route("two", "two", "private_id = 1001", "");
    running.reload(&setup).await.unwrap();
    assert!(names(&running, "two").ends_with("\\000003E9"), "{}", names(&running, "two"));
    // The same applies to a number that was assigned automatically.
    setup.route("three", "three", "", "");
    running.reload(&setup).await.unwrap();
    let free = names(&running, "three");
    let free = u32::from_str_radix(free.rsplit_once('\\').unwrap().1, 16).unwrap();
    setup.route("two", "two", &format!("private_id = {free}"), "");
    setup.route("four", "four", "", "");
    let problems = running.reload(&setup).await.unwrap_err();
    assert_eq!(problems.len(), 1);
    assert_eq!(problems[0].key.as_deref(), Some("from.private_id"));
    assert!(problems[0].text.contains("belongs to route"), "{}", problems[0].text);
    assert!(running.route("four").is_none() && names(&running, "two").ends_with("\\000003E9"));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_changed_connector_restarts_only_its_own_routes() {
    const SECOND: &str = "[connectors.second]\ntype = \"amqp091\"\nuris = [\"amqp://127.0.0.2\"]\n";
    let setup = ReloadRig::new("");
    setup.process("", SECOND);
    setup.route("one", "one", "", "");
    setup.route("two", "two", "", "connector = \"second\"");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    send(&mut dialed, "two", 1..=5).await;
    until("they arrive", || setup.arrived("two").len() == 5).await;
    setup.process("", &format!("{SECOND}heartbeat = \"7s\"\n"));
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(
        (&*changes.connectors.changed, &*changes.connectors.unchanged),
        (&["second".to_owned()][..], &["memory".to_owned()][..])
    );
    assert_eq!(
        (&*changes.routes.changed, &*changes.routes.unchanged),
        (&["two".to_owned()][..], &["one".to_owned()][..])
    );
    send(&mut dialed, "two", 6..=10).await;
    until("they arrive", || setup.arrived("two").len() == 10).await;
    until("it is ready", || running.bridge.view().readiness() == mqbridge::internals::bridge::Readiness::Ready).await;
    assert_eq!(running.route("two").unwrap().received_messages, 10, "what was counted goes on");
    // A removed connector does not affect readiness.
    setup.process("", "");
    setup.remove("two");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.connectors.removed, ["second"]);
    let connectors: Vec<_> = running
        .bridge
        .view()
        .status(mqbridge::internals::bridge::Audience::Operator)
        .connectors
        .into_iter()
        .map(|one| one.name)
        .collect();
    assert_eq!(connectors, ["memory"]);
    running.bridge.stop().await.unwrap();
}

/// `/metrics` lists the current routes and connectors. New ones start at zero, and their connections are monitored.
#[tokio::test]
async fn metrics_follow_the_current_routes_and_connectors() {
    const SECOND: &str = "[connectors.second]\ntype = \"amqp091\"\nuris = [\"amqp://127.0.0.2\"]\n";
    let setup = ReloadRig::new("");
    setup.route("one", "one", "", "");
    let mut running = setup.start().await;
    setup.process("", SECOND);
    setup.route("two", "two", "", "connector = \"second\"");
    running.reload(&setup).await.unwrap();
    let view = running.bridge.view();
    let stats = view.status(mqbridge::internals::bridge::Audience::Operator);
    let names: Vec<_> = stats.routes.iter().map(|route| route.name.as_str()).collect();
    assert_eq!(names, ["one", "two"]);
    let refused = stats.metrics.refusals.iter().filter(|(refusal, count)| refusal.route == "two" && **count == 0);
    assert_eq!(refused.count(), mqbridge::internals::bridge::RefusalCode::ALL.len());
    let second = || {
        view.status(mqbridge::internals::bridge::Audience::Operator)
            .connectors
            .into_iter()
            .find(|connector| connector.name == "second")
            .unwrap()
    };
    until("it is connected", || second().is_up).await;
    // Let the task that monitors the connection run between the steps.
    let a_moment = || tokio::time::sleep(std::time::Duration::from_millis(100));
    a_moment().await;
    setup.system.disconnect("the test says so");
    a_moment().await;
    setup.system.reconnect();
    until("it is seen to come again", || second().reconnects == 1).await;
    setup.process("", "");
    setup.remove("two");
    running.reload(&setup).await.unwrap();
    let stats = view.status(mqbridge::internals::bridge::Audience::Operator);
    assert_eq!(stats.routes.len(), 1);
    assert!(stats.metrics.refusals.keys().all(|refusal| refusal.route != "two"));
    assert!(stats.connectors.iter().all(|connector| connector.name == "memory"));
    running.bridge.stop().await.unwrap();
}

/// A reload cannot add a route that needs a directory to a bridge that was started without one.
#[tokio::test]
async fn a_route_that_needs_a_directory_is_rejected_without_one() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    let mut running = setup.start().await;
    setup.process("", "[directory]\nkind = \"file\"\n");
    std::fs::write(setup.path().join("directory.toml"), "").unwrap();
    assert!(running.reload(&setup).await.unwrap().routes.is_empty());
    setup.route("guarded", "guarded", "senders = [\"clerks\"]", "");
    let problems = running.reload(&setup).await.unwrap_err();
    assert_eq!(problems[0].key.as_deref(), Some("from.senders"));
    assert!(problems[0].file.ends_with("routes/guarded.toml"), "{}", problems[0]);
    assert!(problems[0].text.contains("only at startup"), "{}", problems[0]);
    running.bridge.stop().await.unwrap();
}

/// When an operator's move overlaps a route change, each message ends up in exactly one place.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_moves_messages_while_the_route_changes() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "max_in_flight = 8");
    setup.system.confirm_after(std::time::Duration::from_millis(2));
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.disconnect("the test says so");
    send(&mut dialed, "orders", 1..=1000).await;
    let order = crate::harness::queue_admin::MoveRequest {
        from: r"private$\orders".to_owned(),
        to: r"private$\orders;later".to_owned(),
        ..Default::default()
    };
    let mut moving = order.begin(running.bridge.view().internal()).unwrap();
    let moved = tokio::spawn(async move {
        while moving.step().await.unwrap() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        moving.tally().messages
    });
    setup.system.reconnect();
    for window in 1..=20 {
        setup.route("orders", "orders", "", &format!("max_in_flight = {window}"));
        running.reload(&setup).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let moved = moved.await.unwrap();
    assert!(moved > 0);
    until("the rest arrives", || {
        setup.arrived("orders").len() as u64 + moved == 1000 && running.route("orders").unwrap().queue_messages == 0
    })
    .await;
    let arrived = setup.arrived("orders");
    assert!(arrived.is_sorted_by(|one, next| one < next), "{arrived:?}");
    assert_eq!(running.route("orders").unwrap().set_aside_messages, moved);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_changed_option_restarts_its_route() {
    let setup = ReloadRig::new("");
    let back = |key: &str| {
        let route = "[from]\nconnector = 'memory'\nqueue = 'back'\n[to]\nqueue = '{reply_to}'";
        std::fs::write(setup.path().join("routes/back.toml"), format!("{route}\n{key}")).unwrap();
    };
    setup.route("orders", "orders", "", "transactional_order = false");
    back("message_id = 'new'");
    let mut running = setup.start().await;
    assert_eq!(running.reload(&setup).await.unwrap().routes.unchanged, ["back", "orders"]);
    setup.route("orders", "orders", "", "");
    back("");
    assert_eq!(running.reload(&setup).await.unwrap().routes.changed, ["back", "orders"]);
}

/// A session caches the route of its last destination.
#[tokio::test]
async fn an_open_session_follows_changed_routes_and_names() {
    let setup = ReloadRig::new("accept_as = [\"old.example\"]");
    setup.route("orders", "orders", "", "");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    let mut send = async |ordinal| {
        let message = sender::message_to(r"OS:old.example\private$\orders", ordinal);
        dialed.send(SendToken(0), sender::encoded(&message), true).unwrap();
        tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await.expect("an acknowledgment").unwrap();
    };
    send(1).await;
    setup.route("orders", "orders", "transactional = true", "");
    running.reload(&setup).await.unwrap();
    send(2).await;
    setup.route("orders", "orders", "", "");
    running.reload(&setup).await.unwrap();
    send(3).await;
    setup.process("", "");
    running.reload(&setup).await.unwrap();
    send(4).await;
    setup.process("accept_as = [\"old.example\"]", "");
    running.reload(&setup).await.unwrap();
    send(5).await;
    until("the last message arrives", || setup.arrived("orders").contains(&5)).await;
    assert_eq!(setup.arrived("orders"), [1, 3, 5]);
    running.bridge.stop().await.unwrap();
}
