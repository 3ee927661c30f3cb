//! Each metric changes when the event that it counts occurs.

use std::sync::atomic::{AtomicI64, Ordering};

use connector_api::Address;
use connector_api::memory::PublishResponse;
use mqbridge::internals::security::{Certificate, HashAlgorithm, PrivateKey, SignatureForm, SignatureVersion, Signer};
use msmq::net::Clock;
use msmq::wire::{Guid, SecurityItem};
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;
use tokio::io::AsyncWriteExt;

use crate::harness::metrics::HttpEndpoint;
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};
use crate::harness::traffic::{SOURCE, express, message, now, open_from, send};

const ORDERS: &str = r"OS:bridge01\private$\payments";

/// Starts a bridge with two routes from MSMQ (one unpacks headers) and one route to an offline MSMQ machine.
async fn world(process: &str) -> (Setup, RunningBridge, HttpEndpoint, FakeQueueManager) {
    let machine = FakeQueueManager::new("win01");
    let back = route(&machine.queue("replies"), "", "");
    let routes = [
        ("in", inward("orders", "x", "") + "unpack = \"nservicebus\"\n"),
        ("payments", inward("payments", "x", "transactional = true")),
        ("back", back),
    ];
    let setup = Setup::new(process, &routes);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    (setup, bridge, served, machine)
}

fn to(exchange: &str) -> Address {
    Address { exchange: exchange.to_owned(), routing_key: "x".to_owned() }
}

#[tokio::test(flavor = "multi_thread")]
async fn received_and_forwarded_messages_are_counted_by_route_and_kind() {
    let (setup, bridge, served, _machine) = world("").await;
    let before = served.scrape().await;
    let zero = [
        r#"mqbridge_received_messages_total{route="in",kind="express"}"#,
        r#"mqbridge_received_bytes_total{route="in"}"#,
        r#"mqbridge_confirmed_messages_total{route="in"}"#,
        r#"mqbridge_bridge_latency_seconds_count{route="in"}"#,
        r#"mqbridge_session_opens_total{role="acceptor"}"#,
        r#"mqbridge_session_closes_total{cause="peer-closed"}"#,
    ];
    for series in zero {
        assert_eq!(before.of(series), 0.0, "{series}");
    }
    assert!(before.of("mqbridge_start_time_seconds") + 60.0 > f64::from(now()));
    // Withhold confirms until the store time of each message is recorded.
    setup.system.block("until all are stored");
    let third = message("orders", 3);
    send(bridge.address, &[express("orders", 1), express("orders", 2), third.clone()]).await;
    served.wait_for(&[(r#"mqbridge_inflight_messages{route="in"}"#, 3.0)]).await;
    setup.system.unblock();
    let after = served
        .wait_for(&[
            (r#"mqbridge_received_messages_total{route="in",kind="express"}"#, 2.0),
            (r#"mqbridge_received_messages_total{route="in",kind="recoverable"}"#, 1.0),
            (r#"mqbridge_received_messages_total{route="payments",kind="transactional"}"#, 0.0),
            (r#"mqbridge_confirmed_messages_total{route="in"}"#, 3.0),
            (r#"mqbridge_bridge_latency_seconds_count{route="in"}"#, 3.0),
            (r#"mqbridge_bridge_latency_seconds_bucket{route="in",le="60"}"#, 3.0),
            (r#"mqbridge_session_opens_total{role="acceptor"}"#, 1.0),
            (r#"mqbridge_session_closes_total{cause="peer-closed"}"#, 1.0),
            (r#"mqbridge_sessions{role="acceptor"}"#, 0.0),
            (r#"mqbridge_queue_messages{queue="private$\\orders"}"#, 0.0),
        ])
        .await;
    assert!(after.of(r#"mqbridge_received_bytes_total{route="in"}"#) > 300.0);
    let took = after.of(r#"mqbridge_bridge_latency_seconds_sum{route="in"}"#);
    assert!(took > 0.0 && took < 60.0, "{took}");
    assert!(after.of("mqbridge_store_commits_total") > before.of("mqbridge_store_commits_total"));
    // A resent message is counted as a duplicate.
    send(bridge.address, &[third]).await;
    served.wait_for(&[("mqbridge_duplicates_total", 1.0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_are_counted_by_route_reason_and_class_without_sender_chosen_labels() {
    let (_site, bridge, served, _machine) = world("").await;
    let series = served.scrape().await.series().count();
    let mut late = message("orders", 1);
    late.base.time_to_reach_queue = 1;
    late.user.sent_time = now() - 100;
    let strange: Vec<_> = (10..20).map(|number| message(&format!("stranger{number}"), number)).collect();
    send(bridge.address, &[&[late, message("payments", 2)], &strange[..]].concat()).await;
    let after = served
        .wait_for(&[
            (r#"mqbridge_rejected_messages_total{route="in",reason="expired",class="NACK_REACH_QUEUE_TIMEOUT"}"#, 1.0),
            (r#"mqbridge_rejected_messages_total{route="",reason="unknown-queue",class="NACK_BAD_DST_Q"}"#, 10.0),
            (
                r#"mqbridge_rejected_messages_total{route="payments",reason="not-transactional-message",class="NACK_NOT_TRANSACTIONAL_MSG"}"#,
                1.0,
            ),
            ("mqbridge_expired_total", 1.0),
        ])
        .await;
    // That queue appears with its first message.
    let others = after.series().filter(|series| !series.contains("system$;refused"));
    assert_eq!(others.count(), series, "nothing that was sent has made a series");
    assert!(!after.text.contains("stranger"));
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_that_can_not_be_read_are_counted() {
    let (_site, bridge, served, _machine) = world("").await;
    let mut broken = message("orders", 1);
    broken.properties.extension = "<ArrayOfHeaderInfo><Header".into();
    send(bridge.address, &[broken, message("orders", 2)]).await;
    let confirmed = (r#"mqbridge_confirmed_messages_total{route="in"}"#, 2.0);
    served.wait_for(&[(r#"mqbridge_unparsed_headers_total{route="in"}"#, 1.0), confirmed]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undelivered_messages_are_counted_by_outcome() {
    let (setup, bridge, served, _machine) = world("").await;
    setup.system.treat(to("x"), PublishResponse::Refuse);
    send(bridge.address, &[message("orders", 1)]).await;
    served
        .wait_for(&[
            (r#"mqbridge_set_aside_messages_total{route="in"}"#, 1.0),
            (r#"mqbridge_set_aside_messages{route="in"}"#, 1.0),
        ])
        .await;
    setup.system.treat(to("x"), PublishResponse::Unroutable);
    send(bridge.address, &[message("orders", 2)]).await;
    let series = r#"mqbridge_returned_messages_total{route="in"}"#;
    super::eventually("it comes back", || {
        let stats = bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        (stats.routes[0].metrics.reading.returned > 0).then_some(())
    })
    .await;
    let metrics = served.wait_for(&[(r#"mqbridge_route_ready{route="in"}"#, 0.0), ("mqbridge_ready", 0.0)]).await;
    assert!(metrics.of(series) > 0.0);
    assert!(metrics.of(r#"mqbridge_retried_messages_total{route="in"}"#) > 0.0);
    assert_eq!(metrics.of(r#"mqbridge_queue_messages{queue="private$\\orders"}"#), 1.0);
    assert!(metrics.of(r#"mqbridge_queue_bytes{queue="private$\\orders"}"#) > 100.0);
    assert!(metrics.of("mqbridge_store_bytes") > 200.0, "that which is set aside, too");
    setup.system.treat(to("x"), PublishResponse::Accept);
    served
        .wait_for(&[
            (r#"mqbridge_route_ready{route="in"}"#, 1.0),
            ("mqbridge_ready", 1.0),
            (r#"mqbridge_queue_messages{queue="private$\\orders"}"#, 0.0),
        ])
        .await;
}

/// Covers dead letters configured by the route, and messages that expire in the bridge.
#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_and_expired_messages_are_counted() {
    let refused = format!("{}\n[on_failure]\nrefused = \"dead-letter\"\n", inward("orders", "x", ""));
    let mut setup = Setup::new("", &[("in", refused)]);
    let wall: &AtomicI64 = Box::leak(Box::default());
    setup.clock = Some(Clock::start().off_by(wall));
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    setup.system.treat(to("x"), PublishResponse::Refuse);
    send(bridge.address, &[message("orders", 1)]).await;
    served
        .wait_for(&[
            (r#"mqbridge_dead_lettered_messages_total{route="in"}"#, 1.0),
            (r#"mqbridge_queue_messages{queue="system$;deadletter"}"#, 1.0),
            ("mqbridge_expired_total", 0.0),
        ])
        .await;
    setup.system.disconnect("away");
    let mut short = message("orders", 2);
    short.user.time_to_be_received = 60;
    send(bridge.address, &[short]).await;
    wall.store(120, Ordering::Relaxed);
    setup.system.reconnect();
    served
        .wait_for(&[
            ("mqbridge_expired_total", 1.0),
            (r#"mqbridge_dead_lettered_messages_total{route="in"}"#, 2.0),
            (r#"mqbridge_queue_messages{queue="system$;deadletter"}"#, 2.0),
        ])
        .await;
}

/// Single-threaded, so that the task that counts reconnections sees the disconnect before the test does. It would miss
/// a connection that is restored sooner.
#[tokio::test]
async fn a_blocked_or_disconnected_connector_is_reported_with_its_backlog() {
    let (setup, bridge, served, _machine) = world("").await;
    served
        .wait_for(&[
            (r#"mqbridge_connector_up{connector="memory"}"#, 1.0),
            (r#"mqbridge_connector_blocked{connector="memory"}"#, 0.0),
            (r#"mqbridge_route_ready{route="in"}"#, 1.0),
            (r#"mqbridge_route_ready{route="back"}"#, 1.0),
            (r#"mqbridge_reconnects_total{connector="memory"}"#, 0.0),
        ])
        .await;
    setup.system.block("alarm");
    send(bridge.address, &[message("orders", 1), message("orders", 2)]).await;
    served
        .wait_for(&[
            (r#"mqbridge_connector_blocked{connector="memory"}"#, 1.0),
            (r#"mqbridge_connector_up{connector="memory"}"#, 1.0),
            (r#"mqbridge_inflight_messages{route="in"}"#, 2.0),
            (r#"mqbridge_route_ready{route="in"}"#, 0.0),
            (r#"mqbridge_queue_messages{queue="private$\\orders"}"#, 2.0),
        ])
        .await;
    super::eventually("a second passes", || {
        let stats = bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        stats.metrics.queues.iter().any(|queue| queue.name == r"private$\orders" && queue.oldest >= 1).then_some(())
    })
    .await;
    assert!(served.scrape().await.of(r#"mqbridge_queue_oldest_seconds{queue="private$\\orders"}"#) >= 1.0);
    setup.system.unblock();
    served
        .wait_for(&[
            (r#"mqbridge_inflight_messages{route="in"}"#, 0.0),
            (r#"mqbridge_connector_blocked{connector="memory"}"#, 0.0),
            (r#"mqbridge_queue_oldest_seconds{queue="private$\\orders"}"#, 0.0),
        ])
        .await;
    setup.system.disconnect("away");
    served.wait_for(&[(r#"mqbridge_connector_up{connector="memory"}"#, 0.0), ("mqbridge_ready", 0.0)]).await;
    // The in-memory broker uses one connection for both directions.
    setup.system.reconnect();
    served
        .wait_for(&[
            (r#"mqbridge_connector_up{connector="memory"}"#, 1.0),
            (r#"mqbridge_reconnects_total{connector="memory"}"#, 1.0),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn out_of_order_messages_and_pending_acknowledgments_are_counted() {
    let (setup, bridge, served, _machine) = world("").await;
    let mut sender = TransactionalSender::new("win09", ORDERS);
    sender.connect(bridge.address).await;
    sender.send(&[sender.message(0, 1), sender.message(2, 3)]).await;
    sender.wait_for_order(1).await;
    let metrics = served
        .wait_for(&[
            (r#"mqbridge_received_messages_total{route="payments",kind="transactional"}"#, 1.0),
            (r#"mqbridge_out_of_sequence_total{reason="gap"}"#, 1.0),
            (r#"mqbridge_out_of_sequence_total{reason="stale"}"#, 0.0),
            ("mqbridge_final_acks_owed", 0.0),
            (r#"mqbridge_sessions{role="acceptor"}"#, 1.0),
        ])
        .await;
    assert!(metrics.of("mqbridge_order_acks_sent_total") >= 1.0);
    // The sender has the earlier acknowledgments. It disconnects before the next final acknowledgments are due.
    setup.system.block("until it is gone");
    sender.send_numbers(2..=3).await;
    sender.disconnect();
    served.wait_for(&[(r#"mqbridge_sessions{role="acceptor"}"#, 0.0)]).await;
    setup.system.unblock();
    let owed = super::eventually("the machine is owed what became of them", || {
        let stats = bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        (stats.final_acks_owed > 0).then_some(stats.final_acks_owed)
    })
    .await;
    assert!(served.scrape().await.of("mqbridge_final_acks_owed") >= owed as f64);
}

#[tokio::test(flavor = "multi_thread")]
async fn sent_and_refused_outgoing_messages_are_counted() {
    let (setup, _bridge, served, mut machine) = world("").await;
    let queue = r#"queue="outgoing:DIRECT=OS:win01\\private$\\replies""#;
    setup.system.put("out", incoming("one"));
    setup.system.put("out", incoming("two"));
    served
        .wait_for(&[
            (r#"mqbridge_received_messages_total{route="back",kind="recoverable"}"#, 2.0),
            (&format!("mqbridge_queue_messages{{{queue}}}"), 2.0),
            (r#"mqbridge_destinations{state="failing"}"#, 1.0),
            ("mqbridge_sent_messages_total", 0.0),
        ])
        .await;
    machine.switch_on().await;
    machine.wait_for(2).await;
    served
        .wait_for(&[
            ("mqbridge_sent_messages_total", 2.0),
            (&format!("mqbridge_queue_messages{{{queue}}}"), 0.0),
            (r#"mqbridge_destinations{state="failing"}"#, 0.0),
            (r#"mqbridge_sessions{role="initiator"}"#, 1.0),
            (r#"mqbridge_session_opens_total{role="initiator"}"#, 1.0),
        ])
        .await;
    let mut long = incoming("three");
    long.headers.set("msmq-label", connector_api::Value::Text("x".repeat(300)));
    setup.system.put("out", long);
    served
        .wait_for(&[(
            r#"mqbridge_rejected_messages_total{route="back",reason="unsendable",class="NACK_RECEIVE_REJECTED"}"#,
            1.0,
        )])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn outgoing_transactional_messages_are_tracked_until_their_final_acknowledgment() {
    let mut machine = FakeQueueManager::new("win02");
    let routes = [("back", route(&machine.queue("replies"), "", "delivery = \"transactional\"\njournal = true"))];
    let setup = Setup::new("", &routes);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    machine.switch_on().await;
    setup.system.put("out", incoming("one"));
    machine.wait_for(1).await;
    served.wait_for(&[("mqbridge_unacknowledged_messages", 1.0), ("mqbridge_sent_messages_total", 0.0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_expire_before_sending_are_counted() {
    let machine = FakeQueueManager::new("win03");
    let routes = [("back", route(&machine.queue("replies"), "", "time_to_reach_queue = \"1s\""))];
    let setup = Setup::new("", &routes);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    setup.system.put("out", incoming("one"));
    served.wait_for(&[("mqbridge_expired_total", 1.0), ("mqbridge_sent_messages_total", 0.0)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_packets_duplicate_guids_and_clock_skew_are_reported() {
    let (_site, bridge, served, _machine) = world("").await;
    let mut session = open_from([127, 0, 0, 1], bridge.address, SOURCE).await;
    session.write_all(&[0x11; 64]).await.unwrap();
    served
        .wait_for(&[
            (r#"mqbridge_session_closes_total{cause="malformed"}"#, 1.0),
            (r#"mqbridge_parse_errors_total{header="BaseHeader"}"#, 1.0),
            ("mqbridge_duplicate_queue_managers_total", 0.0),
        ])
        .await;
    let twin = Guid::from_random([5; 16]);
    let _one = open_from([127, 0, 0, 1], bridge.address, twin).await;
    let _other = open_from([127, 0, 0, 2], bridge.address, twin).await;
    served
        .wait_for(&[("mqbridge_duplicate_queue_managers_total", 1.0), (r#"mqbridge_sessions{role="acceptor"}"#, 2.0)])
        .await;
    let (mut ahead, mut behind) = (message("orders", 1), message("orders", 2));
    ahead.user.sent_time += 4000;
    behind.user.sent_time -= 7000;
    send(bridge.address, &[ahead]).await;
    send(bridge.address, &[behind]).await;
    super::eventually("both are seen", || {
        let skew = bridge.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).metrics.skew;
        (skew.ahead > 3900 && skew.behind >= 7000).then_some(())
    })
    .await;
    let metrics = served.scrape().await;
    assert!((3900.0..=4000.0).contains(&metrics.of(r#"mqbridge_clock_skew_seconds{direction="ahead"}"#)));
    assert!((7000.0..7100.0).contains(&metrics.of(r#"mqbridge_clock_skew_seconds{direction="behind"}"#)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_store_file_is_reported_and_unstored_messages_are_counted() {
    let (setup, bridge, served, _machine) = world("").await;
    let before = served.scrape().await;
    assert_eq!(before.of("mqbridge_store_writable"), 1.0);
    assert_eq!(before.of("mqbridge_store_quota_bytes"), f64::from(1 << 30));
    assert!(before.of("mqbridge_store_file_bytes") > 0.0);
    let volume = |name| before.of(&format!("mqbridge_state_volume_{name}_bytes"));
    assert!(volume("size") > volume("free") && volume("free") > 0.0 && volume("reserve") > 0.0);
    std::fs::remove_file(setup.path().join("store.redb")).unwrap();
    assert!(!send(bridge.address, &[message("orders", 1)]).await, "its session is closed");
    served
        .wait_for(&[
            ("mqbridge_store_writable", 0.0),
            ("mqbridge_ready", 0.0),
            (r#"mqbridge_held_messages_total{route="in"}"#, 1.0),
            (r#"mqbridge_session_closes_total{cause="local"}"#, 1.0),
        ])
        .await;
    let (head, body) = served.ask("/livez").await;
    assert!(head.starts_with("HTTP/1.1 200 ") && body == "alive\n", "a restart would not help: {head} {body}");
    let (head, body) = served.ask("/readyz").await;
    assert!(head.starts_with("HTTP/1.1 503 ") && body.contains("has been deleted"), "{head} {body}");
}

/// Windows sends four zero bytes in place of an absent 1.0 signature.
#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_signature_is_counted() {
    let (setup, bridge, served, _machine) = world("").await;
    let key = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/vectors/keys/user-a-1024.pem");
    let key = PrivateKey::from_pem(&std::fs::read_to_string(key).unwrap()).unwrap();
    let certificate = Certificate::internal(&key, "a", "b", 1_700_000_000, 365, &mut rand::rng()).unwrap();
    let (hash, form) = (HashAlgorithm::Sha256, SignatureForm::Property);
    let signer = Signer { key: &key, certificate: &certificate, hash, form };
    let mut genuine = message("orders", 1);
    signer.sign(&mut genuine, SignatureVersion::V2, &mut rand::rng()).unwrap();
    let mut unread = message("orders", 2);
    unread.security.clone_from(&genuine.security);
    unread.security.as_mut().unwrap().signature = SecurityItem::new(vec![0; 4].into());
    unread.properties.hash_algorithm = genuine.properties.hash_algorithm;
    send(bridge.address, &[genuine, unread]).await;
    served
        .wait_for(&[
            (r#"mqbridge_signature_checks_total{result="genuine"}"#, 1.0),
            (r#"mqbridge_signature_checks_total{result="unread"}"#, 1.0),
            (r#"mqbridge_confirmed_messages_total{route="in"}"#, 2.0),
        ])
        .await;
    assert_eq!(setup.system.arrived().len(), 2);
}

/// Reloads and directory lookups are triggered in other tests; this one only reads their metrics.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_outage_affects_readiness_but_not_liveness() {
    let optional = format!("required = false\n{}", inward("notes", "y", ""));
    let setup = Setup::new("", &[("in", inward("orders", "x", "")), ("notes", optional)]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    served.wait_for(&[("mqbridge_ready", 1.0)]).await;
    setup.system.treat(to("y"), PublishResponse::Nack);
    send(bridge.address, &[message("notes", 1)]).await;
    served.wait_for(&[(r#"mqbridge_route_ready{route="notes"}"#, 0.0), ("mqbridge_ready", 1.0)]).await;
    assert!(served.ask("/readyz").await.0.starts_with("HTTP/1.1 200 "), "the route is not required");
    setup.system.disconnect("the broker is down");
    served.wait_for(&[("mqbridge_ready", 0.0)]).await;
    let (head, body) = served.ask("/readyz").await;
    let problem =
        "connector memory is not connected: the broker is down; messages of routes in and notes wait, none is lost -> ";
    assert!(head.starts_with("HTTP/1.1 503 ") && body.starts_with(problem), "{head} {body}");
    let report = bridge.report();
    assert!(
        !report.ready && report.not_ready == ["route in: connector memory is not connected"],
        "{:?}",
        report.not_ready
    );
    let status = mqbridge::internals::commands::status::render(report);
    assert!(status.contains("\nnot ready: see the problems above\n"), "{status}");
    assert!(served.ask("/livez").await.0.starts_with("HTTP/1.1 200 "));
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_that_can_not_be_converted_are_counted_both_ways() {
    let machine = FakeQueueManager::new("win01");
    let back = route(&machine.queue("replies"), "", "body = 'xml'");
    let setup = Setup::new("", &[("in", inward("orders", "x", "") + "body = 'json'\n"), ("back", back)]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let mut broken = message("orders", 1);
    broken.properties.set_body("<Order>".into(), 0);
    send(bridge.address, &[broken]).await;
    setup.system.put("out", incoming("no JSON"));
    let counted = [r#"mqbridge_unread_bodies_total{route="in"}"#, r#"mqbridge_unread_bodies_total{route="back"}"#];
    HttpEndpoint::of(&bridge).await.wait_for(&counted.map(|series| (series, 1.0))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_messages_are_counted() {
    let setup = Setup::new("", &[("in", inward("orders", "x", "") + "[on_failure]\nunroutable = \"drop\"")]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    setup.system.treat(to("x"), PublishResponse::Unroutable);
    send(bridge.address, &[message("orders", 1), message("orders", 2)]).await;
    let metrics = served.wait_for(&[(r#"mqbridge_dropped_messages_total{route="in"}"#, 2.0)]).await;
    assert_eq!(metrics.of(r#"mqbridge_confirmed_messages_total{route="in"}"#), 0.0);
}
