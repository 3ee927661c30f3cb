//! One mistake is one problem, and nothing is reported after its repair, or without a mistake.

use msmq::wire::UserHeader;
use test_support::transactional_sender::TransactionalSender;

use crate::harness::process::{NO_BROKER, mqbridge, route, status};
use crate::harness::sender::{deliver, message, message_to};
use crate::harness::setup::Setup;

/// The repair that the guide teaches.
const MOVE: &[&str] = &["queue", "move", "failed", "orders", "--where", r"origin=private$\ordrs"];

fn setup(settings: &str) -> Setup {
    Setup::with_broker(NO_BROKER, settings, &[("orders", &route("orders", "x", "x", "transactional = 'both'", ""))])
}

fn run(setup: &Setup, arguments: &[&str]) {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Leaves out the missing broker.
fn kinds(setup: &Setup) -> Vec<String> {
    let report = status(setup);
    let kinds = report["problems"].as_array().unwrap().iter().map(|problem| problem["kind"].as_str().unwrap());
    kinds.filter(|kind| *kind != "connector").map(str::to_owned).collect()
}

#[test]
fn a_mistyped_queue_is_one_problem_that_closes_with_its_repair() {
    for (repair, flags) in [(MOVE, 0), (&["queue", "purge", "failed", "--yes"], UserHeader::NEGATIVE_SOURCE_JOURNAL)] {
        let setup = setup("");
        let bridge = setup.spawn();
        let mut messages = [1, 2].map(|ordinal| message("ordrs", ordinal));
        messages[1].user.flags |= flags;
        deliver(bridge.address, &messages);
        bridge.wait_for_words("problem_opened", &["ordrs", "mqbridge queue replay"]);
        assert_eq!(kinds(&setup), ["refused"]);
        run(&setup, repair);
        assert_eq!(kinds(&setup), [""; 0]);
        bridge.wait_for_words("problem_closed", &["ordrs"]);
        deliver(bridge.address, &[message("ordrs", 3)]);
        bridge.wait_for_count(2, |line| line["event"] == "problem_opened" && line["kind"] == "refused");
    }
}

#[test]
fn each_cause_closes_with_its_own_messages_and_older_ones_stay_reported() {
    let setup = setup("");
    setup.write("routes/bills.toml", route("bills", "x", "x", "", ""));
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("old", 1)]);
    assert!(bridge.stop().success());
    let bridge = setup.spawn();
    let to_linuxbox = |queue, ordinal| message_to(&format!(r"OS:linuxbox\private$\{queue}"), ordinal);
    deliver(bridge.address, &[to_linuxbox("orders", 2), to_linuxbox("bills", 3), message("ordrs", 4)]);
    bridge.wait_for_events("message_refused", 3);
    assert_eq!(kinds(&setup), ["refused", "refused", "refused-kept"]);
    assert!(status(&setup).to_string().contains("1 failed message that"), "none is counted twice");
    setup.edit("state_dir =", "accept_as = ['linuxbox']\nstate_dir =");
    run(&setup, &["reload"]);
    run(&setup, &["queue", "replay", "failed"]);
    assert_eq!(kinds(&setup), ["refused", "refused-kept"]);
    run(&setup, MOVE);
    assert_eq!(kinds(&setup), ["refused-kept"]);
}

#[test]
fn a_full_quota_is_no_problem_once_it_has_room() {
    let setup = setup("[store]\nrefused_quota = '4 KiB'");
    let bridge = setup.spawn();
    deliver(bridge.address, &(1..=40).map(|ordinal| message("ordrs", ordinal)).collect::<Vec<_>>());
    bridge.wait_for_events("message_refused", 40);
    assert_eq!(kinds(&setup), ["discarded", "refused"]);
    run(&setup, MOVE);
    assert_eq!(kinds(&setup), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_just_after_a_transactional_message_logs_no_warning() {
    let setup = setup("");
    let mut bridge = setup.spawn();
    let mut sender = TransactionalSender::new("win01", r"OS:bridge01\private$\orders");
    // Like Windows, it has not yet acknowledged the order acknowledgment when the bridge stops.
    sender.machine.inbox.be_silent(true);
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=1).await;
    sender.wait_for_order(1).await;
    bridge.wait_for_event("problem_opened");
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    let stopping = bridge.log().into_iter().skip_while(|line| line["event"] != "stopping");
    let warnings: Vec<_> = stopping.filter(|line| line["level"] != "info").collect();
    assert!(warnings.is_empty(), "{warnings:?}");
}
