//! What `check --online` and a running bridge learn from RabbitMQ's management API.

mod cases;
mod comparison;
mod failed_node;
mod leftovers;
mod promise_words;
mod shipped;
mod site;
mod topology;
mod trial;

use serde_json::{Value, json};
use test_support::management::FakeManagement;
use testkit::{Release, SharedBroker};

use self::site::{Report, Site, Statistics, section};
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{mqbridge, return_route, route, status, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::simulated_sender::SendMode;

const WINDOWS: &str = r"DIRECT=OS:win01\private$\q";

#[track_caller]
fn assert_check(setup: &Setup, succeeds: bool, expected: &[&str], absent: &[&str]) {
    Report::of(setup).assert(succeeds, expected, absent);
}

fn reload(setup: &Setup) {
    assert!(mqbridge(&["reload", "--config"]).arg(setup.config()).output().unwrap().status.success());
}

#[test]
fn a_full_queue_does_not_change_the_order() {
    let Site { admin, uri } = Site::new(Statistics::On);
    let (arrivals, _) = crate::full_queue::forward_on(&uri, &section(&admin.url()), SendMode::NamesPrevious);
    assert!(arrivals.is_sorted(), "{arrivals:?}");
}

#[test]
fn check_reports_what_loses_messages() {
    let site = Site::new(Statistics::On);
    let admin = &site.admin;
    admin.exchange("shop", "topic");
    let orders = route("orders", "shop", "orders.{label}", "transactional = true", "");
    let setup = site.setup(&[("orders", &orders)]);
    assert_check(&setup, false, &["leads keys like \"orders.#\" to a queue", "bind a queue", "1 error"], &[]);
    let dropping = format!("{orders}[on_failure]\nunroutable = 'drop'");
    assert_check(&site.setup(&[("events", &dropping)]), true, &[], &["no binding of"]);

    admin.queue("orders", &json!({}));
    admin.bind("shop", "orders.#", "q/orders");
    assert_check(&setup, true, &["read bindings and policies"], &["queue \"orders\"", "waits for each confirm"]);

    admin.request("PUT", &admin.path("queues", "fleeting"), &json!({ "durable": false }));
    admin.queue("counted", &json!({ "x-queue-type": "quorum", "x-delivery-limit": 3 }));
    admin.bind("shop", "*.eu", "q/fleeting");
    admin.bind("shop", "#", "q/counted");
    admin.policy(
        "policies",
        "orders",
        &json!({ "max-length": 9, "message-ttl": 60_000, "dead-letter-exchange": "dead" }),
    );
    let of_orders = ["drop-head", "\"orders\" has a message TTL of 1"];
    let others = ["\"fleeting\" is not durable", "\"counted\" has a delivery limit of 3"];
    assert_check(&setup, true, &[of_orders, others].concat(), &[]);

    admin.exchange("dead", "fanout");
    admin.bind("dead", "", "q/orders");
    assert_check(&setup, true, &of_orders, &[]);
    admin.queue("dead", &json!({}));
    admin.bind("dead", "", "q/dead");
    setup.edit("user = ", "ignore_queues = ['fleeting', 'counted']\nuser = ");
    assert_check(&setup, true, &[], &[of_orders, others].concat());

    admin.policy("policies", "counted", &json!({ "max-length": 9, "overflow": "reject-publish" }));
    assert_check(
        &setup,
        true,
        &["waits for each confirm to keep its order, because queue \"counted\" may reject"],
        &[],
    );
    admin.policy("policies", "counted", &json!({ "max-length": 9, "overflow": "reject-publish-dlx" }));
    setup.edit(", 'counted'", "");
    assert_check(&setup, true, &["\"counted\" has a length limit with drop-head"], &[]);
    setup.edit("password = 'watcher'", "password = 'wrong'");
    assert_check(&setup, false, &["access refused", "the tag monitoring"], &["wrong"]);
}

#[test]
fn check_reports_what_hinders_a_consumer() {
    let site = Site::new(Statistics::On);
    let admin = &site.admin;
    admin.queue("invoices", &json!({ "x-queue-type": "quorum" }));
    let invoices = return_route("invoices", WINDOWS, "settle_after = '5m'", "delivery = 'transactional'");
    let setups = [(); 2].map(|()| site.setup(&[("invoices", &invoices)]));
    assert_check(&setups[0], true, &[], &["serves several bridges", "consumer timeout"]);
    let _bridges = setups.each_ref().map(Setup::spawn);
    until("both consumers are seen", || Report::of(&setups[0]).text.contains("x-single-active-consumer"));
    // RabbitMQ 3.10 has only a timeout for the whole broker, and does not show it.
    if Release::of_this_run() == Release::Newest {
        admin.policy("policies", "invoices", &json!({ "consumer-timeout": 120_000 }));
        assert_check(&setups[0], true, &["consumer timeout of 2", "delivery limit of 20"], &[]);
    }
}

#[test]
fn a_running_bridge_follows_a_policy() {
    let site = Site::new(Statistics::On);
    let admin = &site.admin;
    admin.queue("results", &json!({}));
    admin.policy("policies", "results", &json!({ "message-ttl": 60_000 }));
    let setup = site.setup(&[("results", &route("results", "", "results", "", ""))]);
    let bridge = setup.spawn();
    let is = |line: &Value, event: &str, kind: &str| line["event"] == event && line["kind"] == kind;
    let opened = bridge.wait_for(|line| is(line, "problem_opened", "broker-setting"));
    assert!(opened.to_string().contains("has a message TTL"), "{opened}");
    assert_eq!(status(&setup)["ready"], true);

    setup.edit("password = 'watcher'", "password = 'wrong'");
    reload(&setup);
    bridge.wait_for(|line| is(line, "problem_opened", "management"));
    deliver(bridge.address, &[message("results", 1)]);
    runtime().block_on(async { Publisher::connect(&site.uri).await.take("results", 1).await });
    assert_eq!(bridge.count("problem_closed"), 0);

    admin.request("DELETE", &admin.path("policies", "results"), &json!({}));
    setup.edit("password = 'wrong'", "password = 'watcher'");
    reload(&setup);
    for kind in ["broker-setting", "management"] {
        bridge.wait_for(|line| is(line, "problem_closed", kind));
    }
}

/// RabbitMQ 4.3 can't be installed for the tests.
#[test]
fn check_warns_where_the_default_priority_changes_the_order() {
    let (uri, name, api) = (SharedBroker::uri().unwrap(), unique("ranked"), FakeManagement::start());
    runtime().block_on(QueueConsumer::declare(&uri, &name));
    let quorum = json!({ "x-queue-type": "quorum" });
    for (version, arguments, to, warning) in [
        ("4.3.0", &quorum, "", Some("wait behind all that have no priority")),
        ("4.3.0", &quorum, "priority = 'omit'", None),
        ("4.2.5", &quorum, "", None),
        ("3.10.8", &json!({ "x-max-priority": 7 }), "", Some("overtake all that have no priority")),
    ] {
        api.set("overview", json!({ "rabbitmq_version": version }));
        api.queues(&[(&name, arguments.clone())]);
        let setup = Setup::with_broker(&uri, &section(&api.url()), &[("orders", &route("orders", "", &name, "", to))]);
        assert_check(&setup, true, warning.as_slice(), if warning.is_some() { &[] } else { &["no priority"] });
    }
}

#[test]
fn a_route_sets_headers_type_and_priority() {
    let (uri, name, runtime) = (SharedBroker::uri().unwrap(), unique("fixed"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &name));
    for (rule, priority) in [("'omit'", None), ("[0, 1, 2, 4, 5]", Some(4))] {
        let to = format!("headers = {{ __TypeId__ = 'shop.Order' }}\ntype = 'Order'\npriority = {rule}");
        let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &name, "k", "", &to))]);
        let bridge = setup.spawn();
        deliver(bridge.address, &[message("orders", 1)]);
        crate::harness::broker::assert_fixed_properties(&runtime.block_on(application.receive(1))[0], priority);
    }
}

#[test]
fn new_writes_the_management_section() {
    let folder = tempfile::tempdir().unwrap();
    let new = |url| mqbridge(&["new", "--management", url]).current_dir(folder.path()).output().unwrap().status.code();
    assert_eq!([new("rabbit1:15672"), new("https://rabbit1:15671/#/queues")], [Some(2), Some(0)]);
    assert!(!std::fs::read_to_string(folder.path().join("mqbridge.toml")).unwrap().contains("management.url"));
    let summary = mqbridge(&["check", "--verbose", "--config", "mqbridge.toml"])
        .current_dir(folder.path())
        .output()
        .unwrap()
        .stdout;
    assert!(String::from_utf8(summary).unwrap().contains("reads bindings and policies from https://rabbit1:15671"));
}
