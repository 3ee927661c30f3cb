//! The bridge's behaviour with a read-only state directory.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use msmq::wire::MessageClass;
use serde_json::Value;
use testkit::{PortBlock, SharedBroker};

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::duplicates::DuplicateTracker;
use crate::harness::process::{NO_BROKER, eventually, mqbridge, route};
use crate::harness::sender::runtime;
use crate::harness::setup::{Builder, Setup};
use crate::simulated_sender::{ReceivedAcks, SenderThread, SimulatedSender};
use crate::volume::Volume;

#[test]
fn startup_fails_with_a_clear_error_on_a_read_only_state_directory() {
    for has_run_before in [false, true] {
        let setup = Setup::with_broker(NO_BROKER, "", &[("in", &route("in", "in", "in", "", ""))]);
        let state = setup.path().join("state");
        let is_root = std::fs::metadata("/proc/self").unwrap().uid() == 0;
        let volume = if is_root { Volume::in_memory(&state, 16) } else { None };
        std::fs::create_dir_all(&state).unwrap();
        if has_run_before {
            assert!(setup.spawn().stop().success());
        }
        match &volume {
            Some(volume) => volume.become_read_only(),
            // Permissions do not restrict root, so the test needs a volume. `Volume` has recorded the skip.
            None if is_root => return,
            None => withdraw(&state),
        }
        let way = if volume.is_some() { "a volume that is mounted read-only" } else { "a directory of mode 500" };
        eprintln!("read-only: {way}, {}", if has_run_before { "with its state" } else { "empty" });

        let output = mqbridge(&["run", "--config", setup.config().to_str().unwrap()]).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "failed, and not for its configuration");
        let log = String::from_utf8(output.stderr).unwrap();
        let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
        let complaints: Vec<_> =
            lines.iter().filter(|line| line["level"] == "error" || line["level"] == "warn").collect();
        let [complaint] = complaints[..] else { panic!("one complaint is enough:\n{log}") };
        assert_eq!(complaint["event"], "failed");
        let reason = complaint["reason"].as_str().unwrap();
        assert!(reason.contains(state.to_str().unwrap()), "it names the place: {reason}");
        let cause = if volume.is_some() { "Read-only file system" } else { "Permission denied" };
        assert!(reason.contains(cause), "it names the cause: {reason}");
        assert!(!reason.contains("damaged") && !reason.contains("restore"), "nothing is damaged: {reason}");
        eprintln!("read-only: {reason}");
        if volume.is_none() {
            std::fs::set_permissions(&state, Permissions::from_mode(0o700)).unwrap();
        }
    }
}

const MESSAGES: u32 = 400;

/// A file system becomes read-only this way after an I/O error.
#[test]
fn a_volume_that_becomes_read_only_under_a_bridge_loses_nothing_that_was_acknowledged() {
    let uri = SharedBroker::uri().unwrap();
    let sink = unique("read-only");
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let ports = PortBlock::claim().unwrap();
    let address: SocketAddr = ([127, 0, 0, 1], ports.port(0)).into();
    let in_route = route("in", &sink, "in", "transactional = true", "");
    let setup = Builder::with_broker(&uri).listen(address).route("in", &in_route).build();
    let Some(volume) = Volume::on_a_device(&setup.path().join("state"), &setup.path().join("image"), 64) else {
        return;
    };
    let bridge = setup.spawn();
    let source = Arc::new(SimulatedSender::new(0, r"OS:bridge01\private$\in", MESSAGES, Duration::from_millis(5)));
    source.allow(MESSAGES / 2);
    let sending = SenderThread::start(&[Arc::clone(&source)], address);
    eventually("some are acknowledged", || (source.told().ordered > MESSAGES / 8).then_some(()));

    volume.break_down();
    source.allow(MESSAGES);
    // A sync that is in progress when the volume fails may report an I/O error first.
    let failed = bridge.wait_for_words("store_failed", &["Read-only file system"]);
    let reason = failed["reason"].as_str().unwrap();
    assert_eq!(reason.matches("store.redb").count(), 1, "{reason}");
    bridge.wait_for(|line| line["event"] == "session_closed" && line["level"] == "warn");
    // Acknowledgments in transit still arrive, then they stop. A working bridge would acknowledge everything in this
    // time.
    let what = |told: &ReceivedAcks| (told.ordered, told.finals.len());
    let (mut after, mut since) = (source.told(), Instant::now());
    eventually("nothing more is acknowledged", || {
        let now = source.told();
        if what(&now) != what(&after) {
            (after, since) = (now, Instant::now());
        }
        (since.elapsed() > Duration::from_secs(3)).then_some(())
    });
    assert!(after.ordered < MESSAGES, "acknowledged, and not on disk");
    volume.repair();

    // The bridge recovers without a restart.
    bridge.wait_for(|line| line["event"] == "store_reopened");
    eventually("the source has been told of everything", || source.is_done().then_some(()));
    let told = source.told();
    assert!(told.finals.values().all(|class| *class == MessageClass::ACK_RECEIVE));
    let received = runtime().block_on(async {
        let mut received = Vec::new();
        let all = |received: &[ReceivedDelivery]| received.last().is_some_and(|it| it.ordinal() == MESSAGES);
        QueueConsumer::declare(&uri, &sink).await.receive_until(all, &mut received).await;
        received
    });
    let (mut expected, mut copies) = (1, DuplicateTracker::default());
    for message in &received {
        copies.add(message);
        if message.ordinal() >= expected {
            assert_eq!(message.ordinal(), expected, "out of order");
            expected += 1;
        }
    }
    eprintln!(
        "read-only: {} of {MESSAGES} were acknowledged when the volume failed; all arrived, {} repeats, {} sessions",
        after.ordered,
        received.len() - MESSAGES as usize,
        told.sessions
    );
    sending.stop();
    assert!(bridge.stop().success());
}

fn withdraw(state: &Path) {
    for entry in std::fs::read_dir(state).unwrap() {
        std::fs::set_permissions(entry.unwrap().path(), Permissions::from_mode(0o400)).unwrap();
    }
    std::fs::set_permissions(state, Permissions::from_mode(0o500)).unwrap();
}
