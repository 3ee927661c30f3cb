//! Checks that each value appears under the right metric name. All input values differ, so a swap is detected.

use std::collections::BTreeMap;
use std::time::Duration;

use msmq::net::SessionCounts;
use msmq::wire::MessageClass;

use super::*;
use crate::bridge::operator::status::report::{BridgeMetrics, QueueMetrics, ReturnRouteStatus};
use crate::bridge::operator::status::senders::NamedSender;
use crate::bridge::{ConnectorStatus, DirectoryStatus, KeyCacheStatus, OutgoingStatus, SessionStatus};
use crate::directory::cached::CacheCounts;
use crate::store::{StoreCondition, VolumeSpace};
use crate::telemetry::{LatencyReading, OutwardReading, Refusal, RouteReading, SkewReading};

fn metrics() -> BridgeMetrics {
    BridgeMetrics {
        started_at: 101,
        reloads: (102, 103),
        refusals: BTreeMap::from([
            (refusal("", "unknown-queue", MessageClass::NACK_BAD_DST_Q), 401),
            (refusal("in", "expired", MessageClass::NACK_REACH_QUEUE_TIMEOUT), 402),
        ]),
        discards: vec![Discards { route: "in".to_owned(), reason: "purged", messages: 706 }],
        queues: vec![
            QueueMetrics { name: "a".to_owned(), messages: 411, bytes: 412, oldest: 413, quota: Some(414) },
            QueueMetrics { name: "b".to_owned(), messages: 415, bytes: 416, oldest: 417, quota: None },
        ],
        stalled: vec![("outgoing:*".to_owned(), 423)],
        outward: OutwardReading { sent: 431, resent: 432, expired: 433, order_acks: 434 },
        session_limit: 454,
        pending_connections: 453,
        session_counts: SessionCounts {
            opened: vec![("acceptor", 456), ("initiator", 457)],
            closes: vec![("evicted", 458)],
            malformed: vec![("BaseHeader", 459)],
            twins: 460,
        },
        senders: vec![NamedSender { name: "site\"07".to_owned(), last_message: Some(461), ..NamedSender::default() }],
        signatures: vec![("genuine", 471), ("bad-signature", 472)],
        bodies: vec![("opened", 473), ("failed", 474)],
        out_of_sequence: vec![("gap", 475), ("stale", 476)],
        skew: SkewReading { ahead: 511, behind: 512 },
        store: StoreCondition {
            used: 541,
            quota: 542,
            file: 543,
            volume: Some(VolumeSpace { size: 544, free: 545, reserve: 546 }),
            commits: 547,
            failures: 548,
            is_writable: false,
        },
    }
}

fn status() -> Status {
    let pull = PullStatus {
        route: "in".to_owned(),
        queue: String::new(),
        state: "standby".to_owned(),
        reason: None,
        pulled_messages: 601,
        given_back_messages: 602,
        repeated_messages: 603,
        last_age_s: 604,
    };
    let name = || "in".to_owned();
    let balance =
        RouteBalance { route: name(), accepted: 701, delivered: 702, waiting: 703, kept: 704, discarded: 705 };
    let outgoing = |state: &str| OutgoingStatus { state: state.to_owned(), ..OutgoingStatus::default() };
    let busy = OutgoingStatus { unacknowledged_messages: 441, final_acks_awaited: 443, ..outgoing("failing") };
    let session = |role: &str| SessionStatus { role: role.to_owned(), ..SessionStatus::default() };
    let users_by_sid = CacheCounts { hits: 531, misses: 532, lookups: 533 };
    let cache = Some(CacheReport { users_by_sid, ..CacheReport::default() });
    Status {
        ready: true,
        final_acks_owed: 442,
        routes: vec![RouteStatus {
            name: name(),
            queue: r"private$\in".to_owned(),
            connector: "in-connector".to_owned(),
            set_aside_messages: 240,
            latency: LatencyReading { cumulative: (220..=234).collect(), sum: 0.25 },
            metrics: RouteMetrics { is_required: true, not_ready: vec![String::new()], ..route(200) },
            ..RouteStatus::default()
        }],
        return_routes: vec![ReturnRouteStatus {
            name: "back".to_owned(),
            queue: "back-queue".to_owned(),
            connector: "back-connector".to_owned(),
            metrics: route(300),
            ..ReturnRouteStatus::default()
        }],
        outgoing: vec![busy, outgoing("idle"), outgoing("idle"), outgoing("stopped")],
        sessions: ["acceptor", "initiator", "initiator"].map(session).into(),
        directory: Some(DirectoryStatus { cache, ..DirectoryStatus::default() }),
        connectors: vec![connector("c", true, 521), connector("d", false, 522)],
        key_cache: KeyCacheStatus {
            hits: 1000,
            misses: 501,
            joined: 2000,
            evictions: 502,
            rsa_operations: 503,
            machines: 504,
            keys: 505,
            rsa_time: Duration::from_millis(506_500),
            ..KeyCacheStatus::default()
        },
        pulls: vec![pull],
        balances: vec![balance],
        metrics: metrics(),
        ..Status::default()
    }
}

/// Builds a connector that is either up or blocked.
fn connector(name: &str, is_up: bool, reconnects: u64) -> ConnectorStatus {
    ConnectorStatus { name: name.to_owned(), is_up, is_blocked: !is_up, reconnects, ..ConnectorStatus::default() }
}

/// Builds the metrics of a route whose counters start at `base`.
fn route(base: u64) -> RouteMetrics {
    RouteMetrics {
        reading: RouteReading {
            express: base + 1,
            recoverable: base + 2,
            transactional: base + 3,
            received_bytes: base + 4,
            duplicates: base + 5,
            held: base + 6,
            confirmed: base + 7,
            retried: base + 8,
            returned: base + 9,
            expired: base + 10,
            dead_lettered: base + 11,
            set_aside: base + 12,
            unparsed: base + 13,
            in_flight: base + 14,
            unread_bodies: base + 15,
            dropped: base + 99,
            possible_duplicates: base + 98,
        },
        ..RouteMetrics::default()
    }
}

fn refusal(route: &str, reason: &'static str, class: MessageClass) -> Refusal {
    Refusal { route: route.to_owned(), reason, class }
}

const EXPECTED: &str = r#"mqbridge_start_time_seconds 101
mqbridge_ready 1
mqbridge_config_reloads_total{result="ok"} 102
mqbridge_config_reloads_total{result="failed"} 103
mqbridge_route_info{route="in",direction="from-msmq",queue="private$\\in",connector="in-connector",required="true"} 1
mqbridge_route_info{route="back",direction="to-msmq",queue="back-queue",connector="back-connector",required="false"} 1
mqbridge_route_ready{route="in"} 0
mqbridge_route_ready{route="back"} 1
mqbridge_balance_messages{route="in",part="accepted"} 701
mqbridge_balance_messages{route="in",part="delivered"} 702
mqbridge_balance_messages{route="in",part="waiting"} 703
mqbridge_balance_messages{route="in",part="kept"} 704
mqbridge_balance_messages{route="in",part="discarded"} 705
mqbridge_discarded_messages_total{route="in",reason="purged"} 706
mqbridge_received_messages_total{route="in",kind="express"} 201
mqbridge_received_messages_total{route="in",kind="recoverable"} 202
mqbridge_received_messages_total{route="in",kind="transactional"} 203
mqbridge_received_messages_total{route="back",kind="express"} 301
mqbridge_received_messages_total{route="back",kind="recoverable"} 302
mqbridge_received_messages_total{route="back",kind="transactional"} 303
mqbridge_received_bytes_total{route="in"} 204
mqbridge_received_bytes_total{route="back"} 304
mqbridge_held_messages_total{route="in"} 206
mqbridge_held_messages_total{route="back"} 306
mqbridge_unread_bodies_total{route="in"} 215
mqbridge_unread_bodies_total{route="back"} 315
mqbridge_rejected_messages_total{route="",reason="unknown-queue",class="NACK_BAD_DST_Q"} 401
mqbridge_rejected_messages_total{route="in",reason="expired",class="NACK_REACH_QUEUE_TIMEOUT"} 402
mqbridge_duplicates_total 510
mqbridge_out_of_sequence_total{reason="gap"} 475
mqbridge_out_of_sequence_total{reason="stale"} 476
mqbridge_pull_state{route="in",state="opening"} 0
mqbridge_pull_state{route="in",state="pulling"} 0
mqbridge_pull_state{route="in",state="standby"} 1
mqbridge_pull_state{route="in",state="paused"} 0
mqbridge_pull_state{route="in",state="failing"} 0
mqbridge_pulled_messages_total{route="in"} 601
mqbridge_pull_given_back_total{route="in"} 602
mqbridge_pull_repeated_total{route="in"} 603
mqbridge_pull_last_age_seconds{route="in"} 604
mqbridge_confirmed_messages_total{route="in"} 207
mqbridge_retried_messages_total{route="in"} 208
mqbridge_returned_messages_total{route="in"} 209
mqbridge_set_aside_messages_total{route="in"} 212
mqbridge_dead_lettered_messages_total{route="in"} 211
mqbridge_unparsed_headers_total{route="in"} 213
mqbridge_dropped_messages_total{route="in"} 299
mqbridge_set_aside_messages{route="in"} 240
mqbridge_inflight_messages{route="in"} 214
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.005"} 220
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.01"} 221
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.025"} 222
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.05"} 223
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.1"} 224
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.25"} 225
mqbridge_bridge_latency_seconds_bucket{route="in",le="0.5"} 226
mqbridge_bridge_latency_seconds_bucket{route="in",le="1"} 227
mqbridge_bridge_latency_seconds_bucket{route="in",le="2.5"} 228
mqbridge_bridge_latency_seconds_bucket{route="in",le="10"} 229
mqbridge_bridge_latency_seconds_bucket{route="in",le="60"} 230
mqbridge_bridge_latency_seconds_bucket{route="in",le="600"} 231
mqbridge_bridge_latency_seconds_bucket{route="in",le="3600"} 232
mqbridge_bridge_latency_seconds_bucket{route="in",le="86400"} 233
mqbridge_bridge_latency_seconds_bucket{route="in",le="+Inf"} 234
mqbridge_bridge_latency_seconds_sum{route="in"} 0.25
mqbridge_bridge_latency_seconds_count{route="in"} 234
mqbridge_queue_messages{queue="a"} 411
mqbridge_queue_messages{queue="b"} 415
mqbridge_queue_bytes{queue="a"} 412
mqbridge_queue_bytes{queue="b"} 416
mqbridge_queue_quota_bytes{queue="a"} 414
mqbridge_queue_oldest_seconds{queue="a"} 413
mqbridge_queue_oldest_seconds{queue="b"} 417
mqbridge_destinations{state="connected"} 0
mqbridge_destinations{state="failing"} 1
mqbridge_destinations{state="idle"} 2
mqbridge_destinations{state="waiting"} 0
mqbridge_outgoing_stalled_seconds{queue="outgoing:*"} 423
mqbridge_sent_messages_total 431
mqbridge_resent_messages_total 432
mqbridge_expired_total 1045
mqbridge_unacknowledged_messages 441
mqbridge_final_acks_awaited 443
mqbridge_final_acks_owed 442
mqbridge_order_acks_sent_total 434
mqbridge_possible_duplicates_total{route="back"} 398
mqbridge_sessions{role="acceptor"} 1
mqbridge_sessions{role="initiator"} 2
mqbridge_sessions_limit 454
mqbridge_pending_connections 453
mqbridge_session_opens_total{role="acceptor"} 456
mqbridge_session_opens_total{role="initiator"} 457
mqbridge_session_closes_total{cause="evicted"} 458
mqbridge_parse_errors_total{header="BaseHeader"} 459
mqbridge_duplicate_queue_managers_total 460
mqbridge_clock_skew_seconds{direction="ahead"} 511
mqbridge_clock_skew_seconds{direction="behind"} 512
mqbridge_sender_last_message_time_seconds{sender="site\"07"} 461
mqbridge_signature_checks_total{result="genuine"} 471
mqbridge_signature_checks_total{result="bad-signature"} 472
mqbridge_decrypt_total{result="opened"} 473
mqbridge_decrypt_total{result="failed"} 474
mqbridge_key_cache_hits_total 3000
mqbridge_key_cache_misses_total 501
mqbridge_key_cache_evictions_total 502
mqbridge_key_cache_keys 505
mqbridge_key_cache_machines 504
mqbridge_rsa_operations_total 503
mqbridge_rsa_seconds_total 506.5
mqbridge_connector_up{connector="c"} 1
mqbridge_connector_up{connector="d"} 0
mqbridge_connector_blocked{connector="c"} 0
mqbridge_connector_blocked{connector="d"} 1
mqbridge_reconnects_total{connector="c"} 521
mqbridge_reconnects_total{connector="d"} 522
mqbridge_directory_up 1
mqbridge_directory_cache_hits_total 531
mqbridge_directory_lookups_total 533
mqbridge_store_bytes 541
mqbridge_store_quota_bytes 542
mqbridge_store_file_bytes 543
mqbridge_store_commits_total 547
mqbridge_store_failures_total 548
mqbridge_store_writable 0
mqbridge_state_volume_size_bytes 544
mqbridge_state_volume_free_bytes 545
mqbridge_state_volume_reserve_bytes 546"#;

#[test]
fn every_value_is_exported_under_its_metric_name() {
    let text = write(&status());
    let samples: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
    let (build, rest) = samples.split_first().unwrap();
    assert_eq!(*build, format!("mqbridge_build_info{{version=\"{RELEASE}\",commit=\"{COMMIT}\"}} 1"));
    assert_eq!(rest, EXPECTED.lines().collect::<Vec<_>>());
}
