//! A running bridge that reads its broker's management API.

use std::time::Duration;

use connector_api::memory::PublishResponse;
use serde_json::{Value, json};
use test_support::machine::FakeQueueManager;
use test_support::management::{Answer, FakeManagement};
use test_support::thread_log;
use test_support::wait::{pass, until};

use crate::harness::orders_route::{ORDERS, arrived, message, orders, send, transactional, treat};
use crate::harness::process::{NO_BROKER, mqbridge, return_route, route};
use crate::harness::setup::{Builder, RunningBridge, Setup, incoming};

type Change<'a> = &'a dyn Fn(&FakeManagement);

const NEVER: Duration = Duration::from_hours(24);

fn api() -> FakeManagement {
    let api = FakeManagement::start();
    api.routing(&[("orders", "topic")], &[("orders", "#", "q")]);
    api.queues(&[("q", json!({}))]);
    api
}

fn setup(api: &FakeManagement, to: &str) -> Setup {
    let section = format!("[connectors.memory.management]\nurl = '{}'", api.url());
    Builder::in_process()
        .table(&section)
        .routes(&[orders("transactional = 'both'\nacknowledge = 'stored'", to)])
        .build()
}

fn readings(api: &FakeManagement) -> usize {
    api.requests().iter().filter(|request| request.contains("/api/overview")).count()
}

/// Returns when a reading that began after this call has taken effect, because the next one has begun.
async fn read_again(api: &FakeManagement) {
    let before = readings(api);
    while readings(api) < before + 2 {
        // Small steps, so that a reading in progress does not time out.
        pass(Duration::from_millis(500)).await;
    }
}

/// Sends five transactional messages after one that was confirmed, and returns how many the broker gets while it confirms
/// no more.
async fn in_flight(setup: &Setup, running: &RunningBridge, expected: usize) -> usize {
    send(running, [transactional(1)]).await;
    running.wait_for_depth(ORDERS, 0).await;
    let before = arrived(setup).len();
    setup.system.confirm_after(NEVER);
    send(running, (2..7).map(transactional)).await;
    until("they are published", || arrived(setup).len() >= before + expected).await;
    pass(Duration::from_secs(1)).await;
    arrived(setup).len() - before
}

#[tokio::test]
async fn ordered_messages_wait_for_each_confirm_only_in_doubt() {
    let rejecting = json!({ "x-max-length": 5, "x-overflow": "reject-publish" });
    let cases: [(Change<'_>, usize); 8] = [
        (&|_| {}, 5),
        (&|api| api.queues(&[("q", rejecting.clone())]), 1),
        (&|api| api.routing(&[("orders", "headers")], &[("orders", "", "q")]), 1),
        (&|api| api.queues(&[]), 1),
        (&|api| api.queues(&[("q", json!({ "x-queue-type": "other" }))]), 1),
        (&|api| api.set("overview", json!({ "rabbitmq_version": "4.4.0" })), 5),
        (&|api| api.set("overview", json!({ "rabbitmq_version": "5.0.0" })), 1),
        (&|api| api.answer("policies", Answer::Raw(String::new())), 1),
    ];
    for (to, (change, expected)) in ["", "strict_order = true"].into_iter().flat_map(|to| cases.map(|case| (to, case)))
    {
        let api = api();
        let setup = setup(&api, to);
        let running = setup.start().await;
        until("the first reading", || api.requests().len() >= 7).await;
        change(&api);
        read_again(&api).await;
        assert_eq!(in_flight(&setup, &running, expected).await, expected, "{to}");
        running.crash().await;
    }
}

#[tokio::test]
async fn after_a_negative_confirm_the_route_waits_although_the_api_is_silent() {
    let api = api();
    let setup = setup(&api, "");
    let running = setup.start().await;
    read_again(&api).await;
    api.answer("overview", Answer::Silence);
    treat(&setup, PublishResponse::Nack);
    send(&running, [message(100)]).await;
    until("the route fails", || running.failing().is_some()).await;
    treat(&setup, PublishResponse::Accept);
    // These widen the window again.
    send(&running, (101..140).map(message)).await;
    running.wait_for_depth(ORDERS, 0).await;
    assert_eq!(in_flight(&setup, &running, 1).await, 1);
    running.crash().await;
}

#[tokio::test]
async fn the_log_says_once_what_the_api_does_not_show() {
    thread_log::install();
    let api = api();
    api.set("overview", json!({ "rabbitmq_version": "5.0.0" }));
    let setup = setup(&api, "");
    let running = setup.start().await;
    read_again(&api).await;
    read_again(&api).await;
    let lines = thread_log::take_lines("management_incomplete");
    assert!(lines.len() == 1 && lines[0].contains("the rules of RabbitMQ 5.0"), "{lines:?}");
    assert!(lines[0].contains("use RabbitMQ 3.10 to 4.x") && !lines[0].contains("fix the error"), "{lines:?}");
    running.crash().await;
}

#[tokio::test]
async fn a_route_says_once_that_the_wait_limits_it() {
    thread_log::install();
    let setup = Setup::new("", &[orders("acknowledge = 'stored'", "strict_order = true")]);
    setup.system.block("to build a backlog");
    let running = setup.start().await;
    send(&running, (1..=1100).map(message)).await;
    setup.system.unblock();
    running.wait_for_depth(ORDERS, 0).await;
    let lines = thread_log::take_lines("order_limits_rate");
    assert_eq!(lines.len(), 1);
    assert!(
        ["[connectors.memory.management]", "strict_order = false"].iter().all(|it| lines[0].contains(it)),
        "{lines:?}"
    );
    running.crash().await;
}

/// Returns the report of `check --online` for the route "it", if the queue "q" is a quorum queue with these arguments.
fn check(version: &str, arguments: &Value, route: &str) -> Value {
    let api = api();
    let mut arguments = arguments.clone();
    arguments["x-queue-type"] = json!("quorum");
    api.set("overview", json!({ "rabbitmq_version": version }));
    api.queues(&[("q", arguments), ("dead", json!({}))]);
    api.routing(&[("dead", "fanout")], &[("dead", "", "dead")]);
    let section = format!("[connectors.rabbit.management]\nurl = '{}'", api.url());
    let setup = Setup::with_broker(NO_BROKER, &section, &[("it", route)]);
    let output = mqbridge(&["check", "--online", "--json", "--config"]).arg(setup.config()).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns all that `check --online` prints.
fn check_text(api: &FakeManagement, routes: &[(&str, &str)]) -> String {
    let section = format!("[connectors.rabbit.management]\nurl = '{}'", api.url());
    let setup = Setup::with_broker(NO_BROKER, &section, routes);
    let output = mqbridge(&["check", "--online", "--config"]).arg(setup.config()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("read bindings and policies"), "{text}");
    text
}

#[test]
fn on_every_known_version_only_a_rejecting_queue_makes_a_route_wait() {
    let api = api();
    let rejecting = json!({ "x-queue-type": "quorum", "x-max-length": 5, "x-overflow": "reject-publish" });
    api.queues(&[("open", json!({ "x-queue-type": "quorum" })), ("limited", rejecting)]);
    let [open, limited] = ["open", "limited"].map(|name| route(name, "", name, "transactional = true", ""));
    for (version, is_known) in
        [("3.9.29", false), ("3.12.14", true), ("4.0.9", true), ("4.3.5", true), ("4.10.0", true), ("5.0.0", false)]
    {
        api.set("overview", json!({ "rabbitmq_version": version }));
        let text = check_text(&api, &[("open", &open), ("limited", &limited)]);
        let found =
            ["route limited: waits", "route open: waits", "does not know the rules"].map(|it| text.contains(it));
        assert_eq!(found, [true, !is_known, !is_known], "{version}\n{text}");
    }
}

#[test]
fn a_further_binding_of_a_declared_queue_is_not_reported() {
    let api = api();
    api.queues(&[("orders", json!({})), ("pay", json!({}))]);
    let bindings = [
        ("shop", "orders.#.a.#", "orders"),
        // Version 0.7.0 has declared this one, and the service the next.
        ("shop", "orders.#.a.#.b.#", "orders"),
        ("shop", "*.eu.#", "orders"),
        ("shop", "pay.#", "pay"),
    ];
    api.routing(&[("shop", "topic")], &bindings);
    let declaring = |name, key| format!("declare = true\n{}", route(name, "shop", key, "transactional = true", ""));
    let orders = declaring("orders", "orders.{label}.a.{class}.b.{app_specific}");
    let text = check_text(&api, &[("orders", &orders), ("pay", &declaring("pay", "pay.{label}"))]);
    assert!(["queue \"orders\"", "DELETE", "waits for each"].iter().all(|it| !text.contains(it)), "{text}");
}

#[test]
fn a_risk_is_promised_until_the_api_excludes_it() {
    let risks = [
        ("loss", "broker-discards"),
        ("loss_of_kept", "broker-discards"),
        ("loss", "delivery-limit"),
        ("reordering", "delayed-retry"),
    ];
    let declared = json!({
        "x-dead-letter-exchange": "dead", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
        "x-delivery-limit": i32::MAX,
    });
    let back = |queue| return_route(queue, r"DIRECT=OS:win01\private$\q", "", "");
    for (version, arguments, route, expected) in [
        ("4.2.5", &declared, back("q"), [false; 4]),
        ("4.2.5", &declared, back("missing"), [true; 4]),
        ("4.3.5", &declared, back("q"), [false; 4]),
        ("5.0.0", &declared, back("q"), [true; 4]),
        ("4.2.5", &json!({ "x-dead-letter-exchange": "dead" }), back("q"), [false, true, true, false]),
        ("4.2.5", &declared, route("orders", "", "q", "", ""), [false; 4]),
        ("4.2.5", &declared, route("orders", "", "{label}", "", ""), [true, true, false, false]),
    ] {
        let report = check(version, arguments, &route);
        let has =
            |(list, risk): (&str, &str)| report["promises"]["it"][list].as_array().unwrap().contains(&json!(risk));
        assert_eq!(risks.map(has), expected, "{route}\n{report}");
        assert!(!report["problems"].to_string().contains("delivery limit"), "{report}");
    }
}

#[test]
fn the_settings_of_rabbitmq_4_3_are_reported_only_where_they_matter() {
    let back = return_route("q", r"DIRECT=OS:win01\private$\q", "", "delivery = 'transactional'");
    let shared = format!("shared = true\n{back}");
    let orders = route("orders", "", "q", "", "");
    let delayed = json!({ "x-delayed-retry-type": "all", "x-delayed-retry-min": 1000 });
    for (version, arguments, route, expected) in [
        ("4.3.0", &delayed, &shared, [true, true, false]),
        ("4.2.5", &delayed, &shared, [false; 3]),
        ("4.3.0", &json!({ "x-consumer-disconnected-timeout": 1000 }), &shared, [false; 3]),
        ("4.3.0", &json!({}), &orders, [false, false, true]),
        ("4.3.0", &json!({}), &format!("declare = true\n{orders}"), [false; 3]),
    ] {
        let problems = check(version, arguments, route)["problems"].to_string();
        let found = ["delays returned", "dead node", "no priority"].map(|text| problems.contains(text));
        assert_eq!(found, expected, "{route}\n{problems}");
    }
}

#[tokio::test]
async fn an_often_returned_delivery_is_taken_onto_the_disk_unless_its_queue_has_no_limit() {
    for (limit, unsettled) in [(20, 1), (i32::MAX, 3)] {
        let api = api();
        api.queues(&[("out", json!({ "x-queue-type": "quorum", "x-delivery-limit": limit }))]);
        let machine = FakeQueueManager::new("off");
        let section = format!("[connectors.memory.management]\nurl = '{}'", api.url());
        let back = crate::harness::setup::route(&machine.queue("q"), "settle_after = '20m'", "");
        let setup = Builder::in_process().table(&section).routes(&[("back", back)]).build();
        setup.know(&[&machine]);
        setup.system.declare("out");
        let running = setup.start().await;
        read_again(&api).await;
        // The first is acknowledged with the second, which would otherwise overtake it after a failure.
        for count in [1, 3, 2] {
            let mut message = incoming(&count.to_string());
            message.redelivered = true;
            message.headers.set("x-delivery-count", connector_api::Value::Int(count));
            setup.system.put("out", message);
        }
        until("the route has them", || setup.system.waiting("out") == 0).await;
        pass(Duration::from_secs(10)).await;
        until("the others are acknowledged", || setup.system.unsettled("out") == unsettled).await;
        running.crash().await;
    }
}
