//! Compares the words that `check --online` prints with what becomes of messages that have time limits, priorities and
//! repeated ids. The swarm does the same for failures.

use lapin::BasicProperties;
use msmq::wire::UserHeader;
use serde_json::json;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};

use super::site::{Report, Site, Statistics, section};
use crate::harness::broker::{Publisher, ReceivedDelivery};
use crate::harness::process::{RETURNING, return_route, route, status, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

const EXPIRY: &str = "its time limit ends in a queue of the broker that keeps no dead letters";

/// Returns the exceptions that a promise lists for a message to be lost, repeated or overtaken.
fn exceptions(promise: &str, what: &str) -> String {
    let list = promise.lines().skip_while(|line| !line.contains(&format!("A message can be {what}"))).skip(1);
    list.take_while(|line| line.starts_with("    ")).collect()
}

fn promise(site: &Site, setup: &Setup) -> String {
    until("the API shows the queues", || site.lists_policies(""));
    Report::of(setup).text
}

#[test]
fn a_message_that_asks_for_dead_letters_expires_in_the_broker_only_where_the_promise_says_so() {
    let dead_letters = json!({ "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q.dead" });
    let enforced = "ignore_expiry = false";
    // The queue's arguments if it exists, whether the route declares it, and where the message ends.
    let cases = [
        (Some(json!({})), false, "", Some("q")),
        (Some(json!({})), true, "", Some("q")),
        (None, true, "", Some("q.dead")),
        (Some(json!({})), false, enforced, None),
        (Some(json!({ "x-dead-letter-exchange": "nowhere" })), false, enforced, None),
        (Some(dead_letters), false, enforced, Some("q.dead")),
    ];
    std::thread::scope(|scope| {
        for (arguments, declares, from, end) in &cases {
            scope.spawn(move || expire(arguments.as_ref(), *declares, from, *end));
        }
    });
}

fn expire(arguments: Option<&serde_json::Value>, declares: bool, from: &str, end: Option<&str>) {
    let site = Site::new(Statistics::On);
    site.admin.queue("z", &json!({}));
    if let Some(arguments) = arguments {
        site.admin.queue("q", arguments);
        // A queue of this name alone keeps no dead letters.
        site.admin.queue("q.dead", &json!({}));
    }
    let orders = format!("declare = {declares}\n{}", route("orders", "", "q", from, ""));
    let later = route("z", "", "z", "ignore_expiry = false", "");
    let setup = Setup::with_broker(&site.uri, "", &[("orders", &orders), ("z", &later)]);
    let bridge = setup.spawn();
    bridge.wait_for_event("ready");
    let promise = promise(&site, &site.setup(&[("orders", &orders)]));
    let mut ordinal = 0;
    for (index, queue) in ["orders", "z"].into_iter().enumerate() {
        // On a busy machine, a message can expire in the bridge.
        until("one is published", || {
            ordinal += 1;
            let mut message = message(queue, ordinal);
            message.user.time_to_be_received = 3;
            message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
            deliver(bridge.address, &[message]);
            status(&setup)["routes"][index]["confirmed_messages"] != 0
        });
    }
    let runtime = runtime();
    let client = runtime.block_on(Publisher::connect(&site.uri));
    let depth = |queue| runtime.block_on(client.depth(queue));
    // The later message of the route z shows when the time limit is over.
    until("the time limit is over", || depth("z") == 0);
    until("the message is at its end", || end.map_or_else(|| depth("q") == 0, |queue| depth(queue) > 0));
    assert_eq!(exceptions(&promise, "lost").contains(EXPIRY), end.is_none(), "{arguments:?}: {promise}");
    site.delete();
}

#[test]
fn a_backlog_from_msmq_keeps_only_the_order_that_the_headline_promises() {
    let site = Site::new(Statistics::On);
    site.admin.queue("q", &json!({}));
    let setup = site.setup(&[("orders", &route("orders", "", "q", "", "strict_order = true"))]);
    let promise = promise(&site, &setup);
    setup.edit(&site.uri, crate::harness::process::NO_BROKER);
    let bridge = setup.spawn();
    let messages = [1, 2, 3, 4, 5, 6].map(|ordinal| {
        let mut message = message("orders", ordinal);
        message.base.set_priority(if ordinal % 3 == 0 { 7 } else { 1 });
        message
    });
    // The sender repeats them, as after a lost acknowledgment.
    deliver(bridge.address, &messages);
    deliver(bridge.address, &messages);
    bridge.kill();
    setup.edit(crate::harness::process::NO_BROKER, &site.uri);
    let _bridge = setup.spawn();
    let arrived = runtime().block_on(async { Publisher::connect(&site.uri).await.take("q", 6).await });
    assert_eq!(arrived.iter().map(ReceivedDelivery::ordinal).collect::<Vec<_>>(), [3, 6, 1, 2, 4, 5]);
    assert!(promise.contains(": at least once, in order within a priority\n"), "{promise}");
    assert!(promise.contains("overtaken within its priority"), "{promise}");
    site.delete();
}

#[test]
fn a_publisher_causes_only_the_losses_repeats_and_overtaking_that_the_promise_names() {
    for (delivery, from, headline) in [
        ("transactional", "", "once per publish"),
        ("transactional", "shared = true\ndeclare = true", "once per publish"),
        ("recoverable", "", "at least once"),
        ("express", "", "best effort"),
    ] {
        let site = Site::new(Statistics::On);
        site.admin.queue("q", &json!({ "x-max-priority": 7, "x-single-active-consumer": true }));
        let windows = ReferenceReceiver::start(OrderAckMode::AtOnce);
        let out = format!("{from}\n{}", return_route("q", DESTINATION, "", &format!("delivery = '{delivery}'")));
        let settings = format!("{RETURNING}\n{}", section(&site.admin.url()));
        let setup = Setup::with_broker(&site.uri, &settings, &[("out", &out)]);
        setup.write("directory.toml", windows.directory());
        // 1 expires at once, 4 has a higher priority, and 2 is published twice with the same id.
        let messages = [1_u32, 2, 3, 4, 2, 5].map(|number| {
            let properties = BasicProperties::default()
                .with_message_id(format!("order-{number}").into())
                .with_priority(if number == 4 { 7 } else { 1 })
                .with_expiration(if number == 1 { "0" } else { "3600000" }.into());
            (properties, number.to_be_bytes())
        });
        runtime().block_on(async { Publisher::connect(&site.uri).await.publish_all("q", messages).await });
        let _bridge = setup.spawn();
        until("the last has arrived", || windows.state().accepted.contains(&5));
        assert_eq!(windows.state().accepted, [4, 2, 3, 2, 5], "{delivery}");
        let promise = promise(&site, &setup);
        assert!(promise.contains(&format!(": {headline}, in order within a priority\n")), "{promise}");
        assert!(exceptions(&promise, "lost").contains(EXPIRY), "{promise}");
        assert!(exceptions(&promise, "repeated").contains("again, even with the same message-id"), "{promise}");
        site.delete();
    }
}
