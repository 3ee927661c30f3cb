//! Ordered routes that read the management API, while a node of the cluster is down.

use std::time::Duration;

use msmq::wire::WideText;
use serde_json::json;
use test_support::management::Administrator;
use testkit::PrivateCluster;

use super::site::{Report, options, section};
use crate::harness::broker::{Publisher, ReceivedDelivery};
use crate::harness::process::{route, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

/// A channel waits for a quorum queue's majority five seconds longer than this setting says.
const SHORT_WAIT: &str = "application:set_env(kernel, net_ticktime, 1).";
/// The bridge reads the API at its start and five seconds later, and then not for a minute.
const TWO_READINGS: Duration = Duration::from_secs(7);
const MESSAGES: u32 = 6;

/// One test, because a cluster takes long to start.
#[test]
fn no_message_is_overtaken() {
    let cluster = PrivateCluster::running_with(&options()).unwrap();
    let [healthy, _, failing] = cluster.nodes() else { panic!("three nodes") };
    let (admin, on_failing) =
        (Administrator::new(healthy.management_port()), Administrator::new(failing.management_port()));
    admin.user("watcher", "monitoring", "^$");
    admin.exchange("labels", "direct");
    admin.queue("steady", &json!({ "x-queue-type": "quorum" }));
    for name in ["varying", "fixed"] {
        on_failing.queue(name, &json!({ "x-queue-type": "quorum", "x-quorum-initial-group-size": 2 }));
    }
    on_failing.queue("limited", &json!({}));
    admin.policy("policies", "limited", &json!({ "max-length": 5, "overflow": "reject-publish" }));
    admin.bind("labels", "steady", "q/steady");
    admin.bind("labels", "varying", "q/varying");
    admin.exchange("both", "fanout");
    admin.bind("both", "", "q/steady");
    admin.bind("both", "", "q/limited");
    healthy.rabbitmqctl(&["eval", SHORT_WAIT]).unwrap();

    let ordered =
        |name, exchange, key| route(name, exchange, key, "", "strict_order = true\n[on_failure]\nunroutable = 'drop'");
    let routes = [("varying", ordered("varying", "labels", "{label}")), ("fixed", ordered("fixed", "", "fixed"))];
    let setup = |routes: &[(&str, &str)]| Setup::with_broker(&healthy.uri(), &section(&admin.url()), routes);
    let running = setup(&routes.each_ref().map(|(name, text)| (*name, text.as_str())));
    let bridge = running.spawn();
    let labelled = |queue, label, ordinal| {
        let mut message = message(queue, ordinal);
        message.properties.label = Some(WideText::from_text(label));
        message
    };
    deliver(bridge.address, &[labelled("varying", "steady", 100)]);
    let before = Report::of(&running);
    std::thread::sleep(TWO_READINGS);

    failing.kill().unwrap();
    for (name, first) in [("varying", 0), ("fixed", MESSAGES)] {
        deliver(bridge.address, &(first..first + MESSAGES).map(|it| labelled(name, name, it + 1)).collect::<Vec<_>>());
    }
    let limited = setup(&[("limited", &ordered("limited", "", "limited")), ("both", &ordered("both", "both", "key"))]);
    let during = Report::of(&limited);
    let has_failed = |name| bridge.log().iter().any(|line| line["event"] == "route_failing" && line["route"] == name);
    until("both queues have rejected a message", || has_failed("varying") && has_failed("fixed"));
    failing.start().unwrap();

    let arrivals = ["varying", "fixed"].map(|name| {
        let deliveries =
            runtime().block_on(async { Publisher::connect(&healthy.uri()).await.take(name, MESSAGES as usize).await });
        deliveries.iter().map(ReceivedDelivery::ordinal).collect::<Vec<_>>()
    });
    assert!(arrivals.iter().all(|it| it.is_sorted()), "{arrivals:?}\n{}", during.text);
    during.assert(during.succeeds, &["because queue \"limited\" is not running", "route both: waits"], &[]);
    before.assert(true, &["route varying: waits", "gets only some of the messages"], &["route fixed: waits"]);
}
