//! Log events of a reload, and coalescing of reload requests.

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Instant;
use std::{fs, thread};

use bytes::Bytes;
use msmq::wire::{DeliveryMode, SecurityHeader, SecurityItem, TransactionHeader, TxSequenceId, UserMessage};
use rustix::process::{Pid, Signal, kill_process};

use super::commands::{count, reload, setup, write};
use crate::harness::pki::{AUTHORITY, CertificateRequest, Pki};
use crate::harness::process::{TIMEOUT, eventually, mqbridge, route, status};
use crate::harness::sender::{deliver, message, message_to};
use crate::harness::setup::Setup;

#[test]
fn each_change_is_logged() {
    let setup = setup("");
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1), message("steady", 1)]);
    write(&setup, "more", &route("more", "more", "more", "", ""));
    write(&setup, "steady", &route("steady", "steady", "steady", "", "max_in_flight = 3"));
    fs::remove_file(setup.path().join("routes/orders.toml")).unwrap();
    setup.edit("repeat_limit = 100000", "repeat_limit = 100001");
    bridge.signal("HUP");
    let line = bridge.wait_for(|line| line["event"] == "config_reloaded");
    assert_eq!(line["level"], "info");
    for (field, count) in [("added", 1), ("changed", 1), ("removed", 1), ("unchanged", 0)] {
        assert_eq!(line[field].as_u64(), Some(count), "{field}: {line}");
    }
    for (event, route) in [("route_added", "more"), ("route_changed", "steady"), ("route_removed", "orders")] {
        bridge.wait_for(|line| line["event"] == event && line["route"] == route && line["level"] == "info");
        assert_eq!(count(&bridge, event), 1);
    }
    let waits = bridge.wait_for(|line| line["event"] == "change_waits_for_restart");
    assert_eq!((waits["level"].as_str(), waits["key"].as_str()), (Some("warn"), Some("log.repeat_limit")));
    // The bridge warns about messages left in the removed route's queue, as it does at startup.
    let left = bridge.wait_for(|line| line["event"] == "queue_without_route");
    assert_eq!((left["queue"].as_str(), left["count"].as_u64()), (Some("private$\\orders"), Some(1)));
    let shown = status(&setup);
    let names: Vec<_> = shown["routes"].as_array().unwrap().iter().map(|route| route["name"].clone()).collect();
    assert_eq!(names, ["more", "steady"]);
    assert_eq!(shown["routes"][1]["queue_messages"].as_u64(), Some(1));
    assert!(bridge.stop().success());
}

/// One reload serves all requests made before it began, and the last reload sees the last change.
#[test]
fn reload_signals_are_coalesced_and_the_last_change_is_applied() {
    let setup = setup("");
    let bridge = setup.spawn();
    let hang_up = || kill_process(Pid::from_raw(bridge.pid().cast_signed()).unwrap(), Signal::HUP).unwrap();
    // Hold the lock that a key rotation takes, which blocks the reload.
    let identity = fs::File::open(setup.path().join("state/identity")).unwrap();
    identity.lock().unwrap();
    let held = Instant::now();
    hang_up();
    bridge.wait_for(|line| line["event"] == "reloading");
    for number in 1..=40 {
        write(&setup, "orders", &route("orders", "orders", &format!("key{number}"), "", ""));
        hang_up();
    }
    write(&setup, "last", &route("last", "last", "last", "", ""));
    hang_up();
    identity.unlock().unwrap();
    // A blocked reload times out after ten seconds, so a stalled test machine can cause extra reloads.
    let given_up = usize::try_from(held.elapsed().as_secs() / 10).unwrap();
    bridge.wait_for_count(2, |line| ["config_reloaded", "config_not_reloaded"].iter().any(|end| line["event"] == *end));
    bridge.wait_for(|line| line["event"] == "route_added" && line["route"] == "last");
    // A final reload changes nothing, so the last change was already applied.
    let (_, out, _) = reload(&setup, &[]);
    assert!(out.contains("no route has changed; 3 routes are unchanged"), "{out}");
    // Expect the final reload and two for the signals. The last signal can add two more if it was pending in the kernel
    // or in the bridge's signal handler when the second reload began.
    let readings = bridge.wait_for_count(3, |line| line["event"] == "reloading").len();
    assert!((3..=5 + given_up).contains(&readings), "{readings}");
    // The stop signal is handled even right after a SIGHUP.
    hang_up();
    assert!(bridge.stop().success());
}

/// A message for an unknown machine name stays with its sender and is logged once. A reload is enough to add the name.
#[test]
fn a_name_is_added_without_a_restart() {
    let setup = setup("");
    setup.edit("name = \"bridge01\"", "name = \"bridge01\"\naccept_as = [\"old.example\"]");
    let bridge = setup.spawn();
    let messages = [1, 2, 3].map(|number| {
        let mut message = message_to(r"OS:shop.example\private$\orders", number);
        message.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: TxSequenceId { timestamp: 7, ordinal: 1 },
            sequence_number: number,
            previous_sequence_number: number - 1,
            connector_queue_manager: None,
        });
        message
    });
    deliver(bridge.address, &messages);
    let left = bridge.wait_for(|line| line["event"] == "message_left_with_sender");
    assert_eq!((left["level"].as_str(), left["outcome"].as_str()), (Some("warn"), Some("other-host")));
    let reason = left["reason"].as_str().unwrap();
    assert!(reason.contains("shop.example") && reason.contains("queue_manager.accept_as"), "{reason}");
    assert_eq!(count(&bridge, "message_left_with_sender"), 1, "the log says it once");
    assert_eq!(count(&bridge, "message_refused"), 0);
    setup.edit("old.example", "shop.example");
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("queue_manager.accept_as: changed to shop.example"), "{out}");
    bridge.wait_for(|line| line["event"] == "own_names_changed" && line["level"] == "info");
    assert!(bridge.stop().success());
}

/// Changing a secret file counts as a change of the connector that references it.
#[test]
fn a_file_that_a_connector_names_counts_as_part_of_it() {
    let setup = setup("");
    let uris = setup.path().join("uris");
    let put = |text: &str| {
        fs::write(&uris, text).unwrap();
        fs::set_permissions(&uris, fs::Permissions::from_mode(0o600)).unwrap();
    };
    put("amqp://guest:one@127.0.0.1:1/%2f\n");
    setup.edit("uris = [\"amqp://guest:guest@127.0.0.1:1/%2f\"]", "uri_file = \"uris\"");
    let bridge = setup.spawn();
    assert!(reload(&setup, &[]).1.contains("no route has changed"));
    put("amqp://guest:two@127.0.0.1:1/%2f\n");
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!(code, 0, "{err}");
    for line in ["connector rabbit: changed", "route orders: changed", "route steady: changed"] {
        assert!(out.contains(line), "{line}: {out}");
    }
    put("amqp://guest:t/wo@127.0.0.1:1/%2f\n");
    let (code, _, err) = reload(&setup, &[]);
    assert!(code == 78 && err.contains("connectors.rabbit.uri_file") && !err.contains("t/wo"), "{err}");
    assert_eq!(err.matches("uris:1").count(), 1, "said once: {err}");
    assert!(bridge.stop().success());
}

/// Trusted certificates count as part of the route or connector that references them.
#[test]
fn changed_certificates_count_as_changes_of_their_route_or_connector() {
    let authorities = Pki::new();
    authorities.issue("old", &AUTHORITY, None);
    authorities.issue("new", &CertificateRequest { subject: "another root", key: "qm-local-4096", ..AUTHORITY }, None);
    let setup = setup("");
    let put = |name: &str, authority: &str| fs::write(setup.path().join(name), authorities.pem(authority)).unwrap();
    put("trusted.pem", "old");
    put("broker.pem", "old");
    setup.edit(
        "uris = [\"amqp://guest:guest@127.0.0.1:1/%2f\"]",
        "uris = [\"amqps://guest:guest@127.0.0.1:1/%2f\"]\ntls.ca_file = \"broker.pem\"",
    );
    write(&setup, "orders", &route("orders", "orders", "orders", "trust = [\"trusted.pem\"]", ""));
    let bridge = setup.spawn();
    let said = || {
        let (code, out, err) = reload(&setup, &[]);
        assert_eq!(code, 0, "{err}");
        out.lines().skip(1).map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(said(), ["no route has changed; 2 routes are unchanged"]);
    put("trusted.pem", "new");
    assert_eq!(said(), ["route orders: changed", "1 route is unchanged"]);
    put("broker.pem", "new");
    assert_eq!(
        said(),
        ["route orders: changed", "route steady: changed", "connector rabbit: changed", "0 routes are unchanged"]
    );
    assert_eq!(said(), ["no route has changed; 2 routes are unchanged"]);
    assert!(bridge.stop().success());
}

fn from(sid: [u8; 4], ordinal: u32) -> UserMessage {
    let mut message = message("orders", ordinal);
    let sid = [&[1, 5, 0, 0, 0, 0, 0, 5, 21, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0][..], &sid].concat();
    let sender_id = SecurityItem::new(Bytes::from(sid));
    message.security = Some(SecurityHeader { flags: 1, sender_id, ..SecurityHeader::default() });
    message
}

/// A queue's access list in the directory takes effect on reload, even if the route is unchanged.
#[test]
fn directory_access_lists_are_reloaded() {
    let setup = setup("[directory]\nkind = \"file\"");
    let directory = |setup: &Setup, access: &str| {
        let path: &Path = setup.path();
        let text = format!("[[queue]]\npath = 'bridge01\\private$\\orders'\naccess = [\"{access}\"]\n");
        fs::write(path.join("directory.toml"), text).unwrap();
    };
    directory(&setup, "S-1-5-21-1-2-3-1104");
    let bridge = setup.spawn();
    let (first, second) = ([0x50, 4, 0, 0], [0x51, 4, 0, 0]);
    deliver(bridge.address, &[from(first, 1), from(second, 2)]);
    let waiting = || status(&setup)["routes"][0]["queue_messages"].as_u64().unwrap();
    assert_eq!(waiting(), 1);
    directory(&setup, "S-1-5-21-1-2-3-1105");
    let (code, out, err) = reload(&setup, &[]);
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("no route has changed; 2 routes are unchanged"), "{out}");
    deliver(bridge.address, &[from(first, 3), from(second, 4)]);
    assert_eq!(waiting(), 2);
    bridge.wait_for_exactly(2, |line| line["event"] == "message_refused");
    // A missing file is an error, because without the access list anyone could send.
    fs::remove_file(setup.path().join("directory.toml")).unwrap();
    let (code, _, err) = reload(&setup, &[]);
    assert!(code == 78 && err.contains("directory.toml: does not exist, but had entries"), "{err}");
    assert!(bridge.stop().success());
    let again = mqbridge(&["run", "--config", setup.config().to_str().unwrap()]).output().unwrap();
    let err = String::from_utf8_lossy(&again.stderr);
    assert!(again.status.code() == Some(1) && err.contains("does not exist, but had entries"), "{err}");
    // An empty file removes all entries explicitly.
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    assert!(setup.spawn().stop().success());
}

/// SIGHUP can arrive at any point of startup. The test holds the process there by making it print more configuration
/// errors than its pipe can buffer.
#[test]
fn a_signal_before_the_bridge_runs_does_not_end_the_process() {
    const PIPE: usize = 64 << 10;
    let setup = setup("");
    // Only 50 errors are printed, so each has a long key.
    let nonsense = (0..50).map(|number| format!("key{number:04000} = 1\n")).collect::<Vec<_>>().concat();
    fs::write(setup.config(), nonsense + &fs::read_to_string(setup.config()).unwrap()).unwrap();
    let mut process = mqbridge(&["run", "--config", setup.config().to_str().unwrap()]);
    let mut process = process.stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = process.stderr.take().unwrap();
    let ((begun, has_begun), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel());
    let reader = thread::spawn(move || {
        errors.read_exact(&mut [0]).unwrap();
        begun.send(()).unwrap();
        may_go_on.recv().unwrap();
        let mut rest = Vec::new();
        errors.read_to_end(&mut rest).unwrap()
    });
    has_begun.recv_timeout(TIMEOUT).unwrap();
    kill_process(Pid::from_child(&process), Signal::HUP).unwrap();
    go_on.send(()).unwrap();
    let status = eventually("it ends", || process.try_wait().unwrap());
    assert_eq!(status.code(), Some(78), "{status}");
    assert!(reader.join().unwrap() > 2 * PIPE, "it did not stand still");
}
