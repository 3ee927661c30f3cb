//! The metric families of `/metrics`, with their help texts.

use msmq::net::SessionRole;

use super::text::PrometheusWriter;
use crate::bridge::{Discards, PullStatus, RefusalCode, RouteBalance, RouteMetrics, RouteStatus, Status};
use crate::directory::cached::CacheReport;
use crate::telemetry::pull::PullState;
use crate::telemetry::{Latency, Metric, OutwardCounter, RouteCounter};
use crate::version::{COMMIT, RELEASE};

/// The states by which outgoing queues are counted. Stopped queues are not counted.
const DESTINATION_STATES: [&str; 4] = ["connected", "failing", "idle", "waiting"];

/// Renders all metrics in the Prometheus text format.
pub(super) fn write(status: &Status) -> String {
    let mut text = PrometheusWriter::default();
    process(&mut text, status);
    routes(&mut text, status);
    balance(&mut text, &status.balances, &status.metrics.discards);
    messages_in(&mut text, status);
    pulling(&mut text, &status.pulls);
    messages_on(&mut text, &status.routes);
    queues(&mut text, status);
    outward(&mut text, status);
    sessions(&mut text, status);
    senders(&mut text, status);
    security(&mut text, status);
    connectors_and_directory(&mut text, status);
    store(&mut text, status);
    text.finish()
}

fn process(text: &mut PrometheusWriter, status: &Status) {
    let (taken, faulty) = status.metrics.reloads;
    text.family("mqbridge_build_info", "The version and commit of this build. Always 1.")
        .sample(&[("version", RELEASE), ("commit", COMMIT)], 1);
    text.family("mqbridge_start_time_seconds", "Start time of the bridge, in Unix seconds.")
        .one(status.metrics.started_at);
    text.family("mqbridge_ready", "1 while every required route can forward, as in /readyz.")
        .one(u8::from(status.ready));
    text.family("mqbridge_config_reloads_total", "Configuration reloads, by result.")
        .by("result", [("ok", taken), ("failed", faulty)]);
}

/// Writes the given counters for each route, labelled with the route name.
fn counted<'a>(
    text: &mut PrometheusWriter,
    counters: &[RouteCounter],
    routes: impl Iterator<Item = (&'a String, &'a RouteMetrics)>,
) {
    let routes: Vec<_> = routes.collect();
    for family in counters.chunk_by(|one, next| one.metric().name == next.metric().name) {
        let Metric { name, help, .. } = family[0].metric();
        let mut samples = text.family(name, help);
        for (name, route) in &routes {
            for counter in family {
                let labels = [&[("route", name.as_str())], counter.metric().labels].concat();
                samples.sample(&labels, route.reading.of(*counter));
            }
        }
    }
}

fn routes(text: &mut PrometheusWriter, status: &Status) {
    let mut info = text.family("mqbridge_route_info", "The configured routes. Always 1.");
    let from_msmq = status.routes.iter().map(|it| (&it.name, "from-msmq", &it.queue, &it.connector, &it.metrics));
    let to_msmq = status.return_routes.iter().map(|it| (&it.name, "to-msmq", &it.queue, &it.connector, &it.metrics));
    for (name, direction, queue, connector, metrics) in from_msmq.chain(to_msmq) {
        let labels = [
            ("route", name.as_str()),
            ("direction", direction),
            ("queue", queue),
            ("connector", connector),
            ("required", if metrics.is_required { "true" } else { "false" }),
        ];
        info.sample(&labels, 1);
    }
    let help = "1 while the route's connector is connected and not blocked, and the route is not failing.";
    text.family("mqbridge_route_ready", help)
        .by("route", status.route_metrics().map(|(name, route)| (name, u8::from(route.not_ready.is_empty()))));
}

fn balance(text: &mut PrometheusWriter, balances: &[RouteBalance], discards: &[Discards]) {
    let help = "The balance of a route since the start: accepted is the sum of the other parts.";
    let mut parts = text.family("mqbridge_balance_messages", help);
    for RouteBalance { route, accepted, delivered, waiting, kept, discarded } in balances {
        let counts = [accepted, delivered, waiting, kept, discarded];
        for (part, count) in ["accepted", "delivered", "waiting", "kept", "discarded"].into_iter().zip(counts) {
            parts.sample(&[("route", route), ("part", part)], count);
        }
    }
    let help = "Acknowledged messages that were discarded. The route label is empty if they had no route.";
    let mut discarded = text.family("mqbridge_discarded_messages_total", help);
    for Discards { route, reason, messages } in discards {
        discarded.sample(&[("route", route), ("reason", reason)], messages);
    }
}

fn messages_in(text: &mut PrometheusWriter, status: &Status) {
    use RouteCounter::{Duplicates, Express, Held, ReceivedBytes, Recoverable, Transactional, UnreadBodies};
    counted(text, &[Express, Recoverable, Transactional, ReceivedBytes, Held, UnreadBodies], status.route_metrics());
    let help = "Messages that failed on arrival. The route label is empty if they matched no route.";
    let mut rejected = text.family("mqbridge_rejected_messages_total", help);
    for (refusal, count) in &status.metrics.refusals {
        let class = refusal.class.to_string();
        rejected.sample(&[("route", &refusal.route), ("reason", refusal.reason), ("class", &class)], count);
    }
    let duplicates: u64 = status.route_metrics().map(|(_, route)| route.reading.duplicates).sum();
    text.counter(Duplicates.metric(), duplicates);
    let help = "Transactional messages received out of sequence: earlier ones are missing, or their sequence is \
         obsolete.";
    text.family("mqbridge_out_of_sequence_total", help).by("reason", status.metrics.out_of_sequence.iter().copied());
}

/// Writes the metrics of the routes that pull from Windows.
fn pulling(text: &mut PrometheusWriter, pulls: &[PullStatus]) {
    let mut states =
        text.family("mqbridge_pull_state", "1 for the current state of a pulling route, 0 for the others.");
    for pull in pulls {
        for state in PullState::WORDS {
            states.sample(&[("route", &pull.route), ("state", state)], u8::from(pull.state == state));
        }
    }
    let by_route = |value: fn(&PullStatus) -> u64| pulls.iter().map(move |pull| (&pull.route, value(pull)));
    text.family("mqbridge_pulled_messages_total", "Messages read from a queue on Windows, including repeated ones.")
        .by("route", by_route(|pull| pull.pulled_messages));
    text.family("mqbridge_pull_given_back_total", "Pulled messages that were left in their queue on Windows.")
        .by("route", by_route(|pull| pull.given_back_messages));
    text.family("mqbridge_pull_repeated_total", "Pulled messages that were recognised as duplicates.")
        .by("route", by_route(|pull| pull.repeated_messages));
    text.family("mqbridge_pull_last_age_seconds", "How long the latest pulled message had waited on Windows.")
        .by("route", by_route(|pull| pull.last_age_s));
}

/// Writes the metrics of forwarding from MSMQ to the broker.
fn messages_on(text: &mut PrometheusWriter, routes: &[RouteStatus]) {
    use RouteCounter::{Confirmed, DeadLettered, Dropped, InFlight, Retried, Returned, SetAside, Unparsed};
    let metrics = routes.iter().map(|route| (&route.name, &route.metrics));
    counted(text, &[Confirmed, Retried, Returned, SetAside, DeadLettered, Unparsed, Dropped], metrics.clone());
    text.family("mqbridge_set_aside_messages", "Failed messages currently in the sub-queues of a route.")
        .by("route", routes.iter().map(|route| (&route.name, route.set_aside_messages)));
    counted(text, &[InFlight], metrics);
    let help = "Time from storing a message to its confirm by the broker.";
    let mut latency = text.histogram("mqbridge_bridge_latency_seconds", help);
    for RouteStatus { name, latency: reading, .. } in routes {
        latency.distribution(&[("route", name)], &Latency::BOUNDS, &reading.cumulative, reading.sum);
    }
}

fn queues(text: &mut PrometheusWriter, status: &Status) {
    let queues = &status.metrics.queues;
    text.family("mqbridge_queue_messages", "Messages currently in a queue.")
        .by("queue", queues.iter().map(|queue| (&queue.name, queue.messages)));
    text.family("mqbridge_queue_bytes", "Total size of the messages currently in a queue.")
        .by("queue", queues.iter().map(|queue| (&queue.name, queue.bytes)));
    text.family("mqbridge_queue_quota_bytes", "Size limit of a route's queue.")
        .by("queue", queues.iter().filter_map(|queue| Some((&queue.name, queue.quota?))));
    let help = "Age of the message at the head of a queue; 0 when the queue is empty.";
    text.family("mqbridge_queue_oldest_seconds", help)
        .by("queue", queues.iter().map(|queue| (&queue.name, queue.oldest)));
}

/// Writes the metrics of sending to other MSMQ machines.
fn outward(text: &mut PrometheusWriter, status: &Status) {
    let outward = &status.metrics.outward;
    text.family("mqbridge_destinations", "Outgoing queues, by connection state.").by(
        "state",
        DESTINATION_STATES.map(|state| (state, status.outgoing.iter().filter(|queue| queue.state == state).count())),
    );
    let help = "How long an outgoing queue has had messages without any being acknowledged; 0 when it is empty.";
    text.family("mqbridge_outgoing_stalled_seconds", help)
        .by("queue", status.metrics.stalled.iter().map(|(queue, seconds)| (queue, seconds)));
    text.counter(OutwardCounter::Sent.metric(), outward.sent);
    text.counter(OutwardCounter::Resent.metric(), outward.resent);
    let late = status.metrics.refusals.iter().filter(|(refusal, _)| refusal.reason == RefusalCode::EXPIRED.reason);
    let late: u64 = late.map(|(_, count)| count).sum();
    let waited: u64 = status.routes.iter().map(|route| route.metrics.reading.expired).sum();
    text.counter(OutwardCounter::Expired.metric(), late + waited + outward.expired);
    let help = "Transactional messages that were sent and have no order acknowledgment yet.";
    text.family("mqbridge_unacknowledged_messages", help)
        .one(status.outgoing.iter().map(|queue| queue.unacknowledged_messages).sum::<u64>());
    let help = "Transactional messages that have their order acknowledgment and await their final acknowledgment.";
    text.family("mqbridge_final_acks_awaited", help)
        .one(status.outgoing.iter().map(|queue| queue.final_acks_awaited).sum::<u64>());
    let help = "Order and final acknowledgments waiting to be sent to the senders of transactional messages.";
    text.family("mqbridge_final_acks_owed", help).one(status.final_acks_owed);
    text.counter(OutwardCounter::OrderAcks.metric(), outward.order_acks);
    let routes = status.return_routes.iter().map(|route| (&route.name, &route.metrics));
    counted(text, &[RouteCounter::PossibleDuplicates], routes);
}

fn sessions(text: &mut PrometheusWriter, status: &Status) {
    let counts = &status.metrics.session_counts;
    let open = |role| (role, status.sessions.iter().filter(|session| session.role == role).count());
    text.family("mqbridge_sessions", "Open sessions: acceptor if the peer connected, initiator if the bridge did.")
        .by("role", [SessionRole::Acceptor, SessionRole::Initiator].map(SessionRole::word).map(open));
    text.family("mqbridge_sessions_limit", "Maximum number of concurrent sessions from other machines.")
        .one(status.metrics.session_limit);
    text.family("mqbridge_pending_connections", "Connections that have not completed the MSMQ handshake.")
        .one(status.metrics.pending_connections);
    text.family("mqbridge_session_opens_total", "Sessions that were opened.").by("role", counts.opened.iter().copied());
    let help = "Closed sessions, and connections closed for an error or a limit before the handshake completed.";
    text.family("mqbridge_session_closes_total", help).by("cause", counts.closes.iter().copied());
    text.family("mqbridge_parse_errors_total", "Malformed packets, by the header that was invalid.")
        .by("header", counts.malformed.iter().copied());
    let help = "Sessions opened with a queue manager GUID that another address was using.";
    text.family("mqbridge_duplicate_queue_managers_total", help).one(counts.twins);
    let help = "Largest difference between a sender's clock and this machine's, seen in messages of the last ten \
         minutes.";
    text.family("mqbridge_clock_skew_seconds", help)
        .by("direction", [("ahead", status.metrics.skew.ahead), ("behind", status.metrics.skew.behind)]);
}

fn senders(text: &mut PrometheusWriter, status: &Status) {
    let help = "When the last message of a machine with a name was accepted, in Unix seconds; 0 if none was.";
    let times = status.metrics.senders.iter().map(|sender| (sender.name.as_str(), sender.last_message.unwrap_or(0)));
    text.family("mqbridge_sender_last_message_time_seconds", help).by("sender", times);
}

fn security(text: &mut PrometheusWriter, status: &Status) {
    text.family("mqbridge_signature_checks_total", "Signature checks, by result.")
        .by("result", status.metrics.signatures.iter().copied());
    let help = "Attempts to decrypt the body of a message from another machine, by result.";
    text.family("mqbridge_decrypt_total", help).by("result", status.metrics.bodies.iter().copied());
    let cache = &status.key_cache;
    text.family("mqbridge_key_cache_hits_total", "Encrypted bodies whose session key was cached.")
        .one(cache.hits + cache.joined);
    text.family("mqbridge_key_cache_misses_total", "Encrypted bodies whose session key needed an RSA operation.")
        .one(cache.misses);
    text.family(
        "mqbridge_key_cache_evictions_total",
        "Session keys evicted for capacity, for age, or with their private key.",
    )
    .one(cache.evictions);
    text.family("mqbridge_key_cache_keys", "Session keys in the cache.").one(cache.keys);
    text.family("mqbridge_key_cache_machines", "Sending machines with cached session keys.").one(cache.machines);
    text.family("mqbridge_rsa_operations_total", "RSA private key operations to decrypt session keys.")
        .one(cache.rsa_operations);
    text.family("mqbridge_rsa_seconds_total", "Total time spent in RSA operations to decrypt session keys.")
        .one(cache.rsa_time.as_secs_f64());
}

fn connectors_and_directory(text: &mut PrometheusWriter, status: &Status) {
    let connectors = &status.connectors;
    text.family("mqbridge_connector_up", "1 while all connections of a connector are up.")
        .by("connector", connectors.iter().map(|connector| (&connector.name, u8::from(connector.is_up))));
    text.family("mqbridge_connector_blocked", "1 while the broker blocks publishing.")
        .by("connector", connectors.iter().map(|connector| (&connector.name, u8::from(connector.is_blocked))));
    let help = "Lost connections of a connector that were re-established.";
    text.family("mqbridge_reconnects_total", help)
        .by("connector", connectors.iter().map(|connector| (&connector.name, connector.reconnects)));
    let directory = status.directory.as_ref();
    text.family("mqbridge_directory_up", "1 while the directory is reachable. Absent without [directory].")
        .maybe(directory.map(|directory| u8::from(directory.state != "unreachable")));
    let cache = directory.and_then(|directory| directory.cache.as_ref().map(CacheReport::total));
    let help = "Directory lookups answered from the cache.";
    text.family("mqbridge_directory_cache_hits_total", help).maybe(cache.map(|cache| cache.hits));
    text.family("mqbridge_directory_lookups_total", "Lookups sent to the directory server.")
        .maybe(cache.map(|cache| cache.lookups));
}

fn store(text: &mut PrometheusWriter, status: &Status) {
    let store = &status.metrics.store;
    text.family("mqbridge_store_bytes", "Total size of the messages in all queues.").one(store.used);
    text.family("mqbridge_store_quota_bytes", "Limit on the total size of the messages in the store.").one(store.quota);
    text.family("mqbridge_store_file_bytes", "Size of the store file, which does not shrink.").one(store.file);
    text.family("mqbridge_store_commits_total", "Transactions committed by the store.").one(store.commits);
    text.family("mqbridge_store_failures_total", "Failed writes to the store.").one(store.failures);
    let help = "1 while the store file is in place and the last write succeeded.";
    text.family("mqbridge_store_writable", help).one(u8::from(store.is_writable));
    let volume = store.volume;
    text.family("mqbridge_state_volume_size_bytes", "Size of the volume that holds the state directory.")
        .maybe(volume.map(|volume| volume.size));
    text.family(
        "mqbridge_state_volume_free_bytes",
        "Free space on the state volume, including the reserve for removals.",
    )
    .maybe(volume.map(|volume| volume.free));
    let help = "Space on the state volume reserved for removals. No messages are accepted when less is free.";
    text.family("mqbridge_state_volume_reserve_bytes", help).maybe(volume.map(|volume| volume.reserve));
}

#[cfg(test)]
mod tests;
