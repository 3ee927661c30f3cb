//! One route can be watched while the others stay quiet.

use test_support::machine::FakeQueueManager;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};

use super::thread_log::ThreadLog;
use super::until;
use crate::harness::orders_route::{self, orders, send, to};
use crate::harness::process::{self, NO_BROKER, mqbridge};
use crate::harness::sender::{deliver, message};
use crate::harness::setup::{Setup, incoming, route};

const DEBUG: &str = "log_level = 'debug'\n";

/// Returns the events of the lines that have this message id.
fn trail(log: &ThreadLog, id: &str) -> Vec<String> {
    let lines = log.with(&format!(" message_id={id} ")).into_iter().chain(log.with(&format!(" message_id={id}\n")));
    let mut events: Vec<_> =
        lines.map(|line| line.split_once("  event=").unwrap().1.split(' ').next().unwrap().to_owned()).collect();
    events.sort();
    events
}

#[tokio::test]
async fn a_route_from_msmq_logs_its_messages_and_no_others() {
    let watched = ("orders", DEBUG.to_owned() + &orders("", "").1);
    let setup = Setup::new("", &[watched, orders_route::route("other", "", "")]);
    let log = ThreadLog::of(setup.path());
    let running = setup.start().await;
    send(&running, [to("other", 1), to("orders", 2)]).await;
    until("both arrive", || running.report().routes.iter().all(|route| route.confirmed_messages == 1)).await;
    running.bridge.stop().await.unwrap();
    let trail = trail(&log, &to("orders", 2).id().to_string());
    assert!(
        ["message_confirmed", "message_published"].iter().all(|event| trail.iter().any(|it| it == event)),
        "{trail:?}"
    );
    assert!(log.with("DEBUG").iter().all(|line| line.contains("route orders: ")), "{:#?}", log.lines());
}

#[tokio::test]
async fn a_route_to_msmq_logs_its_messages_to_their_end() {
    let mut receiver = ReferenceReceiver::start(OrderAckMode::AtOnce);
    let mut machine = FakeQueueManager::new("win02");
    machine.switch_on().await;
    let transactional = route(DESTINATION, "", "delivery = 'transactional'\ndead_letter = false");
    let of = |queue: &str, text: String| text.replace("\"out\"", &format!("'{queue}'"));
    let routes = [
        ("payments", DEBUG.to_owned() + &transactional),
        ("replies", DEBUG.to_owned() + &of("answers", route("{reply_to}", "", ""))),
        ("other", of("rest", route(&machine.queue("other"), "", ""))),
    ];
    let setup = Setup::new("", &routes);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    setup.know(&[&machine]);
    let log = ThreadLog::of(setup.path());
    let mut reply = incoming("reply");
    reply.reply_to = Some(machine.queue("replies"));
    for (queue, message) in [("out", incoming("payment")), ("answers", reply), ("rest", incoming("other"))] {
        setup.system.declare(queue);
        setup.system.put(queue, message);
    }
    let running = setup.start().await;
    machine.wait_for(2).await;
    let id_of = |route: &str| {
        let taken = log.with(&format!("event=message_taken route={route} ")).pop()?;
        Some(taken.split_once("message_id=")?.1.split_whitespace().next()?.to_owned())
    };
    for (route, end) in [("payments", "message_ordered"), ("replies", "message_sent")] {
        until(end, || id_of(route).is_some_and(|id| trail(&log, &id).iter().any(|event| event == end))).await;
    }
    running.bridge.stop().await.unwrap();
    assert!(log.with("DEBUG").iter().all(|line| !line.contains("other")), "{:#?}", log.lines());
    receiver.switch_off();
}

#[tokio::test]
async fn a_quiet_route_still_logs_its_problems() {
    let setup = Setup::new("", &[("orders", "log_level = 'error'\n".to_owned() + &orders("", "").1)]);
    let log = ThreadLog::of(setup.path());
    tracing::warn!(event = "outlet_failed", route = "orders", "hidden");
    tracing::warn!(event = "problem_opened", problem = 1, route = "orders", "routes orders and other: shown");
    assert!(
        matches!(&log.lines()[..], [line] if line.contains("WARN routes orders and other: shown")),
        "{:?}",
        log.lines()
    );
}

#[test]
fn a_reload_changes_the_level_without_restarting_the_route() {
    let text = process::route("orders", "orders", "x", "", "");
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &text)]);
    let mut bridge = setup.spawn();
    for (ordinal, level) in [(1, ""), (2, DEBUG), (3, "")] {
        std::fs::write(setup.path().join("routes/orders.toml"), level.to_owned() + &text).unwrap();
        assert!(mqbridge(&["reload", "--config", setup.config().to_str().unwrap()]).output().unwrap().status.success());
        deliver(bridge.address, &[message("orders", ordinal)]);
        if level == DEBUG {
            bridge.wait_for_event("message_stored");
        }
    }
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    let stored = bridge.wait_for_exactly(1, |line| line["event"] == "message_stored");
    assert_eq!(stored[0]["message_id"], message("orders", 2).id().to_string());
    assert_eq!(bridge.count("route_changed"), 0);
}
