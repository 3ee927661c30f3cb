//! The script and the rules that sites have copied from version 0.5.0 report each kind of loss. Never edit their fixtures.

use std::fs;
use std::net::SocketAddr;

use msmq::wire::{DeliveryMode, MessageClass, TransactionHeader, TxSequenceId};
use testkit::SharedBroker;

use super::{Mailbox, PrivateJournal, Scene, start_rsyslog};
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{route, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

#[test]
fn the_released_alerts_report_each_loss_and_no_silence_after_a_start() {
    let Some(journal) = PrivateJournal::start() else { return };
    let Some(()) = testkit::require("rsyslog", testkit::install_rsyslog_if_missing()) else { return };
    let uri = SharedBroker::uri().unwrap();
    let queue = unique("orders");
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    let orders = route("orders", "", &queue, "journal = true\njournal_quota = '1 MiB'", "");
    let scene = Scene { journal: &journal, setup: Setup::with_broker(&uri, "", &[("orders", &orders)]) };
    scene.setup.edit("\"json\"", "\"journald\"");
    let mailbox = Mailbox::open();
    let _rsyslog = start_rsyslog(&journal, "tests/fixtures/alerts/mqbridge.conf", scene.setup.path(), &mailbox);
    mailbox.wait_for("SILENT");
    let script = fs::canonicalize("tests/fixtures/alerts/mqbridge-alerts.sh").unwrap();
    let job = format!("'{}' /run/alerts 900", script.display());

    let bridge = scene.start();
    let address: SocketAddr = journal.wait_for("MQBRIDGE_EVENT=ready", "MQBRIDGE_ADDRESS").parse().unwrap();
    let mut printed = journal.shell(&job);
    assert!(printed.lines().all(|line| line.contains("event=starting")), "{printed}");
    let mut expect = |subject: &str, words: &str| {
        until(words, || {
            printed += &journal.shell(&job);
            printed.contains(words)
        });
        let mail = mailbox.wait_for(subject);
        assert!(mail.body.contains(words) && mail.body.contains(" -> "), "{mail:?}");
    };

    // The second message belongs to an earlier sequence, as after a restore of its sender.
    let [current, stale] = [(10, 2), (11, 1)].map(|(ordinal, sequence)| {
        let mut order = message("orders", ordinal);
        order.base.set_priority(0);
        order.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: TxSequenceId { timestamp: 1, ordinal: sequence },
            sequence_number: 1,
            previous_sequence_number: 0,
            connector_queue_manager: None,
        });
        order
    });
    deliver(address, &[current]);
    deliver(address, &[stale]);
    expect("EVENT message_at_risk", "belongs to an older sequence");

    for ordinal in [2, 3] {
        let mut large = message("orders", ordinal);
        large.properties.set_body(vec![0; 600_000].into(), 8);
        deliver(address, &[large]);
    }
    expect("EVENT copy_lost", "without a journal copy");

    let mut refusal = message("acks", 4);
    refusal.properties.class = MessageClass::NACK_ACCESS_DENIED;
    refusal.user.response = message("invoices", 0).user.destination;
    deliver(address, &[refusal]);
    expect("EVENT message_lost", "invoices has failed on Windows, because its sender may not write to the queue");

    assert!(bridge.stop().success());
    for file in ["state/store.redb", "state/qm.pem"] {
        fs::remove_file(scene.setup.path().join(file)).unwrap();
    }
    let _bridge = scene.start();
    expect("EVENT identity_lost", "private key is missing");
    expect("OPENED problem 1 (state-lost)", "has lost its private key and its store");
    assert!(printed.contains("event=message_lost warning=store_made"), "{printed}");
}
