//! Faults of the bridge's own machine and files.

use std::fs;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use testkit::SharedBroker;

use super::{Drill, HTTP, Opened, field};
use crate::harness::process::{BridgeProcess, TIMEOUT, eventually_within, route};
use crate::harness::setup::Setup;
use crate::volume::Volume;

fn setup() -> Setup {
    Setup::with_broker(&SharedBroker::uri().unwrap(), HTTP, &[("orders", &route("orders", "amq.topic", "new", "", ""))])
}

#[test]
fn a_full_disk() {
    let setup = setup();
    let Some(volume) = Volume::in_memory(&setup.path().join("state"), 64) else { return };
    let drill = Drill::on("full-disk", setup);
    let filler = volume.fill_up();
    let problem = drill.expect("the disk of state_dir is full", "senders keep", "free space on it");
    drop(filler);
    drill.recovers(problem, "resolved");
    // The bridge must end before its volume.
    drop(drill);
}

#[test]
fn a_store_that_was_moved() {
    let drill = Drill::on("store-moved", setup());
    let (file, elsewhere) = (drill.setup.path().join("state/store.redb"), drill.setup.path().join("elsewhere"));
    fs::rename(&file, &elsewhere).unwrap();
    let problem = drill.expect("store.redb has been deleted", "senders keep new messages", "move the file back");
    fs::rename(&elsewhere, &file).unwrap();
    drill.recovers(problem, "resolved");
}

#[test]
fn a_typing_error_in_a_route_file() {
    let drill = Drill::on("invalid-reload", setup());
    drill.edit("routes/orders.toml", "routing_key", "routing_kye");
    drill.bridge.signal("HUP");
    let problem = drill.expect("an error in orders.toml", "the previous configuration", "correct it and reload");
    drill.correct("routes/orders.toml", "routing_kye", "routing_key");
    drill.recovers(problem, "reloaded");
}

#[test]
fn a_start_after_a_crash_says_so_once() {
    let setup = setup();
    let crashes = |end: fn(BridgeProcess)| {
        let bridge = setup.spawn();
        let count = bridge.count("crash_detected");
        end(bridge);
        count
    };
    let stop = |bridge: BridgeProcess| assert!(bridge.stop().success());
    assert_eq!([crashes(BridgeProcess::kill), crashes(stop), crashes(stop)], [0, 1, 0]);
}

/// It takes the minute that senders must be turned away for.
#[test]
fn no_file_descriptor_for_a_connection() {
    let drill = Drill::on("no-descriptors", setup());
    drill.wait_for(&["event=ready"]);
    let limit = |files: &str| {
        let arguments = [format!("--pid={}", drill.bridge.pid()), format!("--nofile={files}:")];
        assert!(Command::new("prlimit").args(arguments).status().unwrap().success());
    };
    limit("3");
    let _sender = TcpStream::connect(drill.bridge.address).unwrap();
    let is_opened = |line: &String| line.contains("event=problem_opened") && line.contains("cannot accept connections");
    let line = eventually_within(TIMEOUT + Duration::from_mins(1), "the problem", || {
        drill.lines().into_iter().find(is_opened)
    });
    assert!(line.contains("Too many open files") && line.contains("raise LimitNOFILE="), "{line}");
    limit("1024");
    drill.recovers(Opened(format!(" problem={} ", field(&line, "problem"))), "resolved");
}
