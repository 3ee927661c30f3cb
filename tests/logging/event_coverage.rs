//! Accounts for every log event. Most are triggered here and compared with their rows in `docs/events.md`; the others
//! are listed with the file of the test that covers them.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;

use connector_api::memory::PublishResponse;
use msmq::net::{Clock, dial};
use msmq::session::SessionSettings;
use msmq::wire::{
    DeliveryMode, FormatName, Guid, MessageClass, MessageId, OrderAckBody, QueueField, TxSequenceId, UserMessage,
    WideText,
};
use proc_macro2::{TokenStream, TokenTree};
use serde_json::Value;
use test_support::event_docs::{compare, events_of_document};
use test_support::machine::FakeQueueManager;

use super::process::SystemdService;
use super::pulling;
use super::rare_events::{self, LoopbackProxy, send_as};
use crate::harness::orders_route::{FAILED, ORDERS, message, orders, send, to, transactional, treat};
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::{capture, sender};

/// Events that other tests trigger and check, with the test file.
const TESTED_ELSEWHERE: &[(&str, &str)] = &[
    ("message_held", "tests/e2e/full_disk.rs"),
    ("ready", "tests/logging/start.rs"),
    ("identity_made", "tests/logging/lost_state.rs"),
    ("identity_lost", "tests/logging/lost_state.rs"),
    ("message_lost", "tests/logging/losses.rs"),
    ("message_at_risk", "tests/logging/losses.rs"),
    ("copy_lost", "tests/logging/losses.rs"),
    ("crash_detected", "tests/e2e/drill/own_faults.rs"),
    ("management_incomplete", "tests/bridge/management.rs"),
    ("order_limits_rate", "tests/bridge/management.rs"),
    ("messages_overtaken", "tests/bridge/queues/unbound_keys.rs"),
    ("problem_opened", "tests/logging/volume.rs"),
    ("problem_continues", "tests/logging/volume.rs"),
    ("problem_closed", "tests/logging/volume.rs"),
    ("heartbeat", "tests/logging/volume.rs"),
    ("sender_summary", "tests/logging/senders.rs"),
    ("message_ordered", "tests/logging/route_levels.rs"),
    ("tap_attached", "tests/e2e/tapping.rs"),
    ("accept_failed", "tests/e2e/bad_input.rs"),
    ("sessions_limited", "tests/e2e/bad_input.rs"),
    ("bodies_slowed", "tests/security/admission/padding_oracle.rs"),
    ("key_cache_too_small", "tests/security/admission/key_cache.rs"),
    ("key_cache_miss", "tests/e2e/security_advice.rs"),
    ("key_cache_summary", "tests/e2e/security_advice.rs"),
    ("connector_up", "connectors/amqp091/tests/rabbitmq/events.rs"),
    ("connector_down", "connectors/amqp091/tests/rabbitmq/events.rs"),
    ("connector_closed", "connectors/amqp091/tests/rabbitmq/events.rs"),
    ("inlet_failed", "connectors/amqp091/tests/rabbitmq/events.rs"),
    ("link_closed", "tests/e2e/amqp10/on_proton.rs"),
    ("delivery_unreadable", "tests/e2e/amqp10/on_proton.rs"),
    ("address_is_topic", "tests/e2e/amqp10/on_proton/profiles.rs"),
    ("backout_failed", "tests/e2e/amqp10/on_proton/profiles.rs"),
    ("lock_renewal_failed", "tests/e2e/amqp10/on_proton/profiles.rs"),
    ("messages_not_written", "tests/e2e/full_disk.rs"),
    ("store_failed", "tests/e2e/full_disk.rs"),
    ("store_reopened", "tests/e2e/read_only.rs"),
    ("store_missing", "tests/e2e/commands.rs"),
    ("store_found", "tests/e2e/commands.rs"),
    ("directory_unreachable", "tests/directory/ldap/mismatches.rs"),
    ("guid_differs", "tests/directory/ldap/mismatches.rs"),
    ("queue_not_in_directory", "tests/directory/ldap/mismatches.rs"),
    ("directory_reloaded", "tests/bridge/reload/commands.rs"),
    ("certificate_made", "tests/operator/key_rotation/commands.rs"),
    ("log_lines_lost", "tests/operator/logs.rs"),
    ("headers_unparsed", "tests/e2e/frameworks.rs"),
    ("address_untranslated", "tests/e2e/frameworks/addresses.rs"),
    ("header_lost", "tests/e2e/frameworks/addresses.rs"),
    ("body_unread", "tests/e2e/bodies.rs"),
    ("body_incomplete", "tests/bridge/to_msmq/schemas.rs"),
    ("reply_unmatched", "tests/bridge/to_msmq/guid_ids.rs"),
    ("body_unwritten", "tests/e2e/bodies.rs"),
    ("config_not_reloaded", "tests/bridge/reload/commands.rs"),
    ("change_waits_for_restart", "tests/bridge/reload/events.rs"),
    ("log_level_changed", "tests/bridge/reload/commands.rs"),
    ("message_left_with_sender", "tests/bridge/reload/events.rs"),
    ("own_names_changed", "tests/bridge/reload/events.rs"),
    ("signature_unread", "tests/security/admission/unreadable_signatures.rs"),
    ("signature_unproven", "tests/bridge/pulled_messages/signatures.rs"),
    ("jwe_not_decrypted", "tests/main_paths/readability.rs"),
    ("former_key_used", "tests/operator/key_rotation/overlap.rs"),
    ("signature_at_risk", "tests/bridge/encryption/transparent.rs"),
    ("jwe_key_short", "tests/bridge/encryption/reencryption.rs"),
    ("deliveries_returned", "tests/bridge/to_msmq/outage.rs"),
    ("reply_to_dropped", "tests/bridge/to_msmq/requests.rs"),
    ("correlation_id_dropped", "tests/bridge/to_msmq/requests.rs"),
    ("requests_forgotten", "tests/bridge/to_msmq/requests.rs"),
    ("requester_unchecked", "tests/e2e/replies/calls.rs"),
    ("possible_duplicate", "tests/bridge/to_msmq/redelivery.rs"),
    ("delivery_records_expired", "tests/bridge/to_msmq/redelivery.rs"),
    ("copies_discarded", "tests/bridge/to_msmq/shared_ledger.rs"),
    ("ledger_joined", "tests/bridge/to_msmq/shared_ledger.rs"),
    ("takeover_finished", "tests/bridge/to_msmq/shared_ledger.rs"),
    ("takeover_failed", "tests/e2e/swarm/takeovers.rs"),
    ("stream_without_replica", "tests/e2e/swarm/sharing.rs"),
    ("store_restored", "tests/bridge/to_msmq/restore.rs"),
    ("message_in_doubt", "tests/bridge/to_msmq/restore.rs"),
    ("time_gap", "tests/bridge/to_msmq/restore.rs"),
    ("watermark_not_written", "tests/bridge/to_msmq/restore.rs"),
    ("store_damaged", "tests/e2e/backup.rs"),
    ("store_converting", "tests/e2e/backup.rs"),
    ("token_renewal_failed", "tests/e2e/amqp10/azure.rs"),
    ("credentials_reloaded", "tests/e2e/credentials.rs"),
    ("directory_password_kept", "tests/directory/ldap/rotation.rs"),
    ("modes_repaired", "tests/e2e/kubernetes.rs"),
    ("modes_not_repaired", "tests/e2e/kubernetes.rs"),
    ("machine_moved", "tests/bridge/to_msmq/address_discovery.rs"),
    ("final_ack_not_sent", "tests/logging/disk_events.rs"),
    ("report_not_sent", "tests/logging/disk_events.rs"),
    ("order_ack_not_stored", "tests/logging/disk_events.rs"),
    ("companion_not_stored", "tests/logging/disk_events.rs"),
    ("ordinals_not_taken", "tests/logging/disk_events.rs"),
    ("history_not_expired", "tests/logging/disk_events.rs"),
    ("expiry_check_failed", "tests/logging/disk_events.rs"),
    ("delivery_records_not_written", "tests/logging/disk_events.rs"),
    ("outgoing_queue_dropped", "tests/logging/disk_events.rs"),
    ("outgoing_queue_not_dropped", "tests/logging/disk_events.rs"),
    ("message_unreadable", "tests/logging/disk_events.rs"),
    ("queue_unreadable", "tests/logging/disk_events.rs"),
    ("outgoing_queue_unreadable", "tests/logging/disk_events.rs"),
    ("messages_sent_again", "tests/logging/bridge_events.rs"),
    ("packet_unreadable", "tests/logging/bridge_events.rs"),
    ("ports_closed", "tests/logging/bridge_events.rs"),
    ("keys_slowed", "tests/logging/bridge_events.rs"),
    ("number_taken", "tests/logging/bridge_events.rs"),
    ("directory_unavailable", "tests/logging/bridge_events.rs"),
    ("connector_not_closed", "tests/logging/bridge_events.rs"),
    ("memory_unshielded", "tests/system_tools/seccomp.rs"),
    ("file_limit", "tests/system_tools/seccomp.rs"),
    ("queue_names_not_written", "tests/logging/process_events.rs"),
    ("store_spare_not_filled", "tests/logging/process_events.rs"),
    ("control_failed", "tests/logging/process_events.rs"),
    ("connector_blocked", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("connector_unblocked", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("outlet_failed", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("outlet_retry", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("inlet_retry", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("declare_failed", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("declared", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("settlements_unconfirmed", "connectors/amqp091/tests/scripted_broker/events.rs"),
    ("directory_ambiguous", "tests/directory/ldap/lookups.rs"),
    ("directory_damaged", "tests/directory/ldap/lookups.rs"),
    ("directory_connected", "tests/directory/ldap/failover.rs"),
    ("directory_lost", "tests/directory/ldap/failover.rs"),
    ("acknowledgments_overdue", "src/bridge/tracking/acks/delivery_wait.rs"),
    ("delivery_records_damaged", "src/store/deliveries.rs"),
    ("store_stalled", "src/daemon/systemd.rs"),
    ("store_answers", "src/daemon/systemd.rs"),
    ("bridge_stuck", "src/daemon/systemd.rs"),
    ("message_out_of_order", "tests/operator/receiving.rs"),
    ("no_ipv6", "crates/msmq/src/net/ports.rs"),
    ("ping_failed", "crates/msmq/src/net/ping.rs"),
    ("route_added", "tests/bridge/reload/events.rs"),
    ("route_changed", "tests/bridge/reload/events.rs"),
    ("route_removed", "tests/bridge/reload/events.rs"),
];

/// Triggers all events that this test covers.
async fn everything() {
    crate::harness::log_examples::both_messages().await;
    coming_in().await;
    in_sequence().await;
    going_out().await;
    pulling::all().await;
    rare_events::all().await;
}

async fn coming_in() {
    let [first, second] = ["[on_failure]\nunroutable = \"drop\"\n", "[on_failure]\nrefused = \"dead-letter\"\n"];
    let journaled = "journal = true\njournal_quota = \"1 MiB\"";
    let setup = Setup::new(
        "[store]\ndead_letter_quota = \"1 MiB\"",
        &[orders(journaled, first), crate::harness::orders_route::route("letters", "", second)],
    );
    let letters = connector_api::Address { exchange: "letters".to_owned(), routing_key: "x".to_owned() };
    setup.system.treat(letters, PublishResponse::Refuse);
    let running = setup.start().await;
    send(&running, [message(1), message(1)]).await;
    send(&running, [to("nothing", 2)]).await;
    // Larger than the journal's quota.
    let mut large = message(3);
    large.properties.set_body(vec![b'x'; 1_200_000].into(), 8);
    send(&running, [large]).await;
    capture::wait_for("no copy", |line| line["event"] == "journal_full").await;
    treat(&setup, PublishResponse::Unroutable);
    send(&running, [message(8)]).await;
    capture::wait_for("it is dropped", |line| line["event"] == "unroutable_dropped").await;
    treat(&setup, PublishResponse::Refuse);
    send(&running, [message(4), message(5)]).await;
    running.wait_for_depth(FAILED, 2).await;
    running.replay(FAILED).await;
    running.wait_for_depth(FAILED, 2).await;
    treat(&setup, PublishResponse::Nack);
    running.shift(FAILED, ORDERS, &[]).await.unwrap();
    capture::wait_for("the route fails", |line| line["event"] == "route_failing").await;
    setup.system.disconnect("away");
    let rows = running.export(ORDERS);
    running.import(ORDERS, &rows).await.unwrap();
    running.purge(ORDERS).await.unwrap();
    // One dead letter that fits the quota, and one that does not.
    let mut larger = to("letters", 7);
    larger.properties.set_body(vec![b'x'; 1_200_000].into(), 8);
    setup.system.reconnect();
    send(&running, [to("letters", 6), larger]).await;
    capture::wait_for("no room", |line| line["event"] == "dead_letter_failed").await;
    running.bridge.stop().await.unwrap();
    // Remove the route whose queue still holds the oversized message.
    std::fs::remove_file(setup.path().join("routes/letters.toml")).unwrap();
    setup.start().await.bridge.stop().await.unwrap();
}

async fn in_sequence() {
    let setup = Setup::new("", &[orders("transactional = true", "")]);
    let running = setup.start().await;
    let older = |mut message: UserMessage| {
        let DeliveryMode::Transactional(header) = &mut message.delivery else { panic!() };
        header.sequence_id = TxSequenceId { timestamp: 1_600_000_000, ordinal: 1 };
        message
    };
    // The order acknowledgment arrives on this session, which takes no messages.
    let settings = SessionSettings { local: transactional(1).user.source_queue_manager, ..sender::settings() };
    let mut session = dial(Clock::start(), &[running.address], Guid::NULL, settings, super::TIMEOUT).await.unwrap();
    sender::send_all(&mut session, &[(sender::encoded(&transactional(1)), true)]).await.unwrap();
    tokio::select! {
        ended = session.acknowledged() => panic!("{ended:?}"),
        _ = capture::wait_for("the order acknowledgment", |line| line["event"] == "message_ignored") => {}
    }
    session.close().await;
    capture::wait_for("the first", |line| {
        line["event"] == "message_stored" && line["queue"] == r"DIRECT=OS:bridge01\private$\orders"
    })
    .await;
    send(&running, [transactional(1)]).await;
    // A session may start at any sequence number, but must then continue in order.
    send(&running, [transactional(5)]).await;
    capture::wait_for("a later one", |line| line["event"] == "sequence_resumed").await;
    let gap = vec![transactional(6), transactional(9)];
    for (messages, event) in [(gap, "sequence_gap"), (vec![older(transactional(2))], "sequence_stale")] {
        // The session acknowledges these too. Their sender keeps them until the order acknowledgment.
        send(&running, messages).await;
        capture::wait_for(event, |line| line["event"] == event).await;
    }
    running.bridge.stop().await.unwrap();
}

async fn going_out() {
    let mut machine = FakeQueueManager::new("win02");
    // This machine stays offline.
    let gone = FakeQueueManager::new("win04");
    let destination = machine.queue("replies");
    let setup = Setup::new(
        "",
        &[
            ("replies", route(&destination, "", "time_to_reach_queue = \"1s\"\ndead_letter = true")),
            ("gone", route(&gone.queue("replies"), "", "").replace("\"out\"", "\"gone\"")),
            ("asked", route("{reply_to}", "", "").replace("\"out\"", "\"asked\"")),
            (
                "exact",
                route(&machine.queue("exact"), "", "delivery = \"transactional\"").replace("\"out\"", "\"exact\""),
            ),
        ],
    );
    for queue in ["asked", "exact", "gone"] {
        setup.system.declare(queue);
    }
    setup.know(&[&machine, &gone]);
    let running = setup.start().await;
    // Sending is retried repeatedly, and messages with a time limit eventually expire.
    setup.system.put("gone", incoming("patient"));
    setup.system.put("out", incoming("too late"));
    for (event, queue) in [
        ("outgoing_failing", &gone.queue("replies")),
        ("outgoing_retry_failed", &gone.queue("replies")),
        ("message_not_sent", &destination),
    ] {
        capture::wait_for(event, |line| line["event"] == event && line["queue"] == *queue).await;
    }
    machine.switch_on().await;
    // This message names no destination.
    setup.system.put("asked", incoming("where to?"));
    capture::wait_for("no destination", |line| line["event"] == "delivery_refused").await;
    setup.system.put("exact", incoming("once"));
    machine.wait_for(1).await;
    setup.system.drop_connections("cut");
    capture::wait_for("it comes again", |line| line["event"] == "delivery_repeated").await;
    negative_acknowledgment(&running, &machine).await;
    order_acknowledgment(&running, &mut machine, setup.guid).await;
    twice(&running, &machine).await;
    running.bridge.stop().await.unwrap();
}

/// Makes the machine send a negative acknowledgment for a message.
async fn negative_acknowledgment(running: &RunningBridge, machine: &FakeQueueManager) {
    let sent = machine.wait_for(1).await.remove(0);
    let mut ack = to("acks", 21);
    let acks: FormatName = r"DIRECT=OS:bridge01\private$\acks".parse().unwrap();
    ack.user.destination = QueueField::naming(&acks, Guid::NULL).unwrap();
    ack.properties.class = MessageClass::NACK_ACCESS_DENIED;
    ack.properties.correlation_id = sent.id().to_wire();
    send(running, [ack]).await;
    capture::wait_for("it has come to nothing", |line| line["event"] == "message_not_delivered").await;
}

/// Sends a valid order acknowledgment, and then one for a message that was never sent.
async fn order_acknowledgment(running: &RunningBridge, machine: &mut FakeQueueManager, bridge: Guid) {
    let sent = machine.wait_for(1).await.remove(0);
    // Without an open session, acknowledgments from an address not known to be the machine's are not trusted.
    machine.switch_off().await;
    let id = machine.guid.to_string();
    let is_over = |line: &Value| line["event"] == "session_closed" && line["source_machine"] == id.as_str();
    capture::wait_for("its end", is_over).await;
    let header = sent.transaction().unwrap();
    let said = |sequence_id: TxSequenceId| {
        let number = header.sequence_number;
        let body = OrderAckBody {
            sequence_id,
            sequence_number: number,
            previous_sequence_number: number - 1,
            reserved: [0; 20],
        };
        let id = MessageId { source: machine.guid, ordinal: 1 };
        let queue = QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID);
        let mut message = UserMessage::new(id, 1, bridge, queue);
        message.delivery = DeliveryMode::Recoverable;
        message.properties.class = MessageClass::ORDER_ACK;
        message.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
        message.properties.set_body(body.encode(), 0);
        message
    };
    let unknown = TxSequenceId { timestamp: 1, ordinal: 1 };
    let detour = LoopbackProxy::to(running).await;
    send_as(machine.guid, detour.address, [said(header.sequence_id)]).await;
    send_as(machine.guid, running.address, [said(unknown), said(header.sequence_id)]).await;
    for event in ["acknowledgment_from_elsewhere", "acknowledgment_ignored", "messages_acknowledged"] {
        capture::wait_for(event, |line| line["event"] == event).await;
    }
}

/// Connects with the same machine GUID from two addresses.
async fn twice(running: &RunningBridge, machine: &FakeQueueManager) {
    let detour = LoopbackProxy::to(running).await;
    let first = machine.call(running.address).await;
    let second = machine.call(detour.address).await;
    capture::wait_for("a clone", |line| line["event"] == "duplicate_queue_manager").await;
    drop((first, second));
}

/// Returns the log lines that only the real process writes, not an in-process bridge.
fn of_the_process() -> Vec<Value> {
    let mut lines = Vec::new();
    let setup = SystemdService::new("shutdown_timeout = \"1s\"\n[http]\nlisten = \"127.0.0.1:0\"\n");
    let mut process = setup.start(&[("NOTIFY_SOCKET", "/nonexistent/notify")]);
    process.wait_for_event("notify_failed");
    process.wait_for_events("listening", 2);
    process.wait_for_events("connector_retry", 2);
    // Send a request that is not HTTP.
    let http = process.wait_for_events("listening", 2).remove(1)["address"].as_str().unwrap().to_owned();
    std::io::Write::write_all(&mut std::net::TcpStream::connect(http).unwrap(), b"nonsense\r\n\r\n").unwrap();
    process.wait_for_event("health_failed");
    drop(UnixStream::connect(setup.path().join("admin.sock")).unwrap());
    let port = process.wait_for_event("listening")["address"].as_str().unwrap().to_owned();
    drop(std::net::TcpStream::connect(&port).unwrap());
    process.wait_for_event("connection_closed");
    let nowhere = format!(r"DIRECT=TCP:{}\private$\nowhere", port.split(':').next().unwrap());
    let send = ["send", "--port", port.rsplit(':').next().unwrap(), "--to", &nowhere];
    std::process::Command::new(env!("CARGO_BIN_EXE_mqbridge")).args(send).output().unwrap();
    process.wait_for_event("message_refused");
    process.signal("HUP");
    process.wait_for_event("config_reloaded");
    process.signal("TERM");
    assert!(process.wait().success());
    // The final summary repeats this event only if there are new refusals.
    assert_eq!(process.wait_for_events("refusals_without_route", 1).len(), 1);
    lines.extend(process.log());
    // Start without the key and the store.
    for file in ["qm.pem", "store.redb"] {
        std::fs::remove_file(setup.path().join("state").join(file)).unwrap();
    }
    let odd = route(r"DIRECT=OS:win01\private$\replies", "", "[security]\nsignature_form = \"wire\"");
    std::fs::write(setup.path().join("routes/replies.toml"), odd.replace("\"memory\"", "\"rabbit\"")).unwrap();
    let mut process = setup.start(&[]);
    process.wait_for_event("config_warning");
    process.wait_for_event("store_made");
    process.wait_for_events("listening", 2);
    process.signal("TERM");
    assert!(process.wait().success());
    lines.extend(process.log());
    // Start with a regular file in place of the state directory.
    let setup = SystemdService::new("");
    std::fs::write(setup.path().join("state"), "a file").unwrap();
    let mut process = setup.start(&[]);
    process.wait_for_event("failed");
    assert!(!process.wait().success());
    lines.extend(process.log());
    lines
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_is_logged_as_documented() {
    capture::install();
    let process = tokio::task::spawn_blocking(of_the_process);
    everything().await;
    let mut lines = process.await.unwrap();
    lines.extend(capture::json());
    let document = events_of_document();
    let mut seen = BTreeMap::<String, BTreeSet<String>>::new();
    let mut faults = BTreeSet::new();
    for line in &lines {
        let name = line["event"].as_str().unwrap();
        // Lines from libraries use their module path as the event name.
        if name.contains("::") || !name.contains('_') && !document.contains_key(name) {
            continue;
        }
        let Some(row) = document.get(name) else {
            faults.insert(format!("{name} is not documented"));
            continue;
        };
        seen.entry(name.to_owned()).or_default().insert(line["level"].as_str().unwrap().to_owned());
        faults.extend(compare(name, line, row));
    }
    assert!(faults.is_empty(), "{faults:#?}");
    let elsewhere: BTreeSet<&str> = TESTED_ELSEWHERE.iter().map(|(name, _)| *name).collect();
    let missing: Vec<_> =
        document.keys().filter(|name| !seen.contains_key(*name) && !elsewhere.contains(name.as_str())).collect();
    assert!(missing.is_empty(), "these happen in no test: {missing:?}");
}

#[test]
fn each_event_that_is_tested_elsewhere_is_named_by_the_test_code_of_its_file() {
    let document = events_of_document();
    let mut faults = Vec::new();
    for (name, file) in TESTED_ELSEWHERE {
        assert!(document.contains_key(*name), "{name} is not documented");
        if !words_of_tests(file, &std::fs::read_to_string(file).unwrap()).contains(*name) {
            faults.push(format!("the tests in {file} do not name {name}"));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn comments_identifiers_and_log_statements_do_not_count_as_naming_an_event() {
    let text = r#"
        const PRODUCT: &str = "product";
        #[cfg(test)]
        mod tests {
            /// "documentation"
            fn identifier() {
                // "comment"
                tracing::warn!(event = "statement");
                assert!(line.contains("event=asserted"));
            }
        }"#;
    assert_eq!(words_of_tests("src/a.rs", text), ["asserted", "event"].map(str::to_owned).into());
}

/// Returns the words in the literals of a file's test code.
fn words_of_tests(file: &str, text: &str) -> BTreeSet<String> {
    let is_all_tests = file.split(['/', '.']).any(|part| part == "tests");
    let tests = if is_all_tests { text } else { text.split_once("#[cfg(test)]").unwrap_or_default().1 };
    let mut words = BTreeSet::new();
    let mut streams = vec![tests.parse::<TokenStream>().unwrap()];
    while let Some(stream) = streams.pop() {
        let mut tokens = stream.into_iter();
        while let Some(token) = tokens.next() {
            match token {
                // Skip attributes, which include documentation comments, and the arguments of log statements.
                TokenTree::Punct(_) | TokenTree::Ident(_) if ["#", "tracing"].contains(&&*token.to_string()) => {
                    tokens.find(|token| matches!(token, TokenTree::Group(_)));
                }
                TokenTree::Group(group) => streams.push(group.stream()),
                TokenTree::Literal(literal) => {
                    let text = literal.to_string();
                    let pieces = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
                    words.extend(pieces.filter(|word| !word.is_empty()).map(str::to_owned));
                }
                _ => {}
            }
        }
    }
    words
}
