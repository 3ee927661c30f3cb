//! Ordinary settings whose effect is easy to misjudge. RabbitMQ shows the effect, and the bridge must agree.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::json;
use test_support::management::Administrator;
use testkit::Release;

use super::WINDOWS;
use super::comparison::{Cause, compare};
use super::site::{Report, Site, Statistics, section};
use super::topology::{RouteKind, TTL_MILLIS, Topology};
use crate::harness::process::{return_route, route};
use crate::harness::setup::Setup;

#[track_caller]
fn assert_losses(topology: &Topology, statistics: Statistics, expected: &[(&str, Cause)]) {
    let facts = compare(topology, statistics).unwrap_or_else(|report| panic!("{report}"));
    assert_eq!(facts.losses.into_iter().collect::<Vec<_>>(), expected);
}

fn is_rabbitmq_4() -> bool {
    Release::of_this_run() == Release::Newest
}

#[test]
fn a_policy_for_all_queues_expires_dead_letters() {
    let arguments = [("dead-letter-exchange", json!("dlx0"))];
    let topology = Topology::chain(RouteKind::FixedKey, "classic", arguments);
    assert_losses(
        &topology.with_policy([("message-ttl", json!(TTL_MILLIS))]),
        Statistics::On,
        &[("d0", Cause::Expiry)],
    );
}

#[test]
fn a_policy_for_all_queues_expires_refused_messages() {
    let topology = Topology::chain(RouteKind::Refusing, "classic", []);
    assert_losses(
        &topology.with_policy([("message-ttl", json!(TTL_MILLIS))]),
        Statistics::On,
        &[("m0", Cause::Expiry)],
    );
}

#[test]
fn the_overflow_of_a_policy_wins_only_in_a_quorum_queue() {
    let arguments = [("max-length", json!(2)), ("overflow", json!("reject-publish"))];
    for (kind, losses) in [("quorum", &[("m0", Cause::Length)][..]), ("classic", &[])] {
        let topology = Topology::chain(RouteKind::FixedKey, kind, arguments.clone());
        let policy = [("overflow", json!("drop-head")), ("delivery-limit", json!(100_000))];
        let policy = policy.into_iter().take(if kind == "quorum" { 2 } else { 1 });
        assert_losses(&topology.with_policy(policy), Statistics::On, losses);
    }
}

#[test]
fn a_negative_delivery_limit_permits_no_return_before_rabbitmq_4() {
    let topology = Topology::chain(RouteKind::ToMsmq, "quorum", [("delivery-limit", json!(-1))]);
    assert_losses(&topology, Statistics::On, if is_rabbitmq_4() { &[] } else { &[("m0", Cause::Returns)] });
}

#[test]
fn the_delivery_limit_of_nservicebus_stands_for_none() {
    let topology = Topology::chain(RouteKind::FixedKey, "quorum", []);
    assert_losses(&topology.with_policy([("delivery-limit", json!(100_000))]), Statistics::On, &[]);
}

#[test]
fn a_queue_that_delays_rejected_messages_loses_none() {
    let arguments = [("dead-letter-exchange", json!("dlx0")), ("delivery-limit", json!(100_000))];
    let delay = [("dead-letter-exchange", json!("in")), ("message-ttl", json!(TTL_MILLIS))];
    let topology = Topology::chain(RouteKind::FixedKey, "quorum", arguments).with_dead_letter_arguments(delay);
    assert_losses(&topology, Statistics::On, &[]);
}

/// The broker without statistics also has `enable_queue_totals`, with which some versions send the key `type` twice.
#[test]
fn a_list_with_totals_is_read() {
    let site = Site::new(Statistics::Off);
    for kind in ["classic", "quorum", "stream"] {
        site.admin.queue(kind, &json!({ "x-queue-type": kind }));
    }
    let setup = site.setup(&[("orders", &route("orders", "", "quorum", "transactional = true", ""))]);
    Report::of(&setup).assert(true, &["read bindings and policies"], &["waits for each confirm"]);
    site.delete();
}

#[test]
fn an_operator_policy_is_reported_or_said_to_be_invisible() {
    let topology = Topology::chain(RouteKind::FixedKey, "classic", []).with_operator_policy([("max-length", json!(2))]);
    for statistics in [Statistics::On, Statistics::Off] {
        assert_losses(&topology, statistics, &[("m0", Cause::Length)]);
    }
}

#[test]
fn a_ledger_must_keep_its_recent_entries() {
    let site = Site::new(Statistics::On);
    let stream = json!({ "x-queue-type": "stream", "x-max-length-bytes": 20_000_000, "x-stream-max-segment-size-bytes": 2_000_000 });
    site.admin.queue("receipts", &json!({ "x-single-active-consumer": true }));
    site.admin.queue("receipts.ledger", &stream);
    let shared = format!("shared = true\n{}", return_route("receipts", WINDOWS, "", "delivery = 'transactional'"));
    let setup = site.setup(&[("receipts", &shared)]);
    Report::of(&setup).assert(true, &["read bindings"], &["warning: queue"]);
    for policy in [json!({ "max-age": "1h" }), json!({ "max-length-bytes": 3_000_000 })] {
        site.admin.policy("policies", "receipts.ledger", &policy);
        Report::of(&setup).assert(true, &["\"receipts.ledger\" is a ledger whose retention"], &[]);
    }
    site.delete();
}

#[test]
fn behind_a_proxy_that_decodes_paths_only_the_own_virtual_host_counts() {
    let (other, broker) = (Site::new(Statistics::On), Statistics::On.broker());
    let own = Administrator::new(broker.management_port());
    own.queue("proxied", &json!({ "x-max-length": 5, "x-overflow": "reject-publish" }));
    other.admin.queue("proxied", &json!({ "x-message-ttl": 60_000 }));
    let orders = route("orders", "", "proxied", "transactional = true", "");
    let setup =
        Setup::with_broker(&broker.uri(), &section(&decoding_proxy(broker.management_port())), &[("o", &orders)]);
    Report::of(&setup).assert(true, &["\"proxied\" may reject messages"], &["message TTL", "lists nothing"]);

    own.user("stranger", "monitoring", "^$");
    own.request("DELETE", &own.path("permissions", "stranger"), &json!({}));
    other.admin.permit("stranger", "^$");
    setup.edit("user = 'watcher'\npassword = 'watcher'", "user = 'stranger'\npassword = 'stranger'");
    Report::of(&setup).assert(true, &["lists nothing of the virtual host", "waits for each confirm"], &["message TTL"]);
    other.delete();
}

/// Returns the URL of a proxy that decodes `%2F` and merges slashes, as nginx does if `proxy_pass` has a path.
fn decoding_proxy(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut client in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&client).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
            let head = lines.collect::<Vec<_>>().join("\r\n").replace("/%2F", "/");
            let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
            write!(server, "{head}\r\nConnection: close\r\n\r\n").unwrap();
            std::io::copy(&mut server, &mut client).unwrap();
        }
    });
    url
}
