//! Reloading keys and the directory, and handling signals during a reload.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use test_support::wait::median;

use crate::harness::key_rotation::{locked, with_directory};

/// A reload waits up to ten seconds for a locked file. A shutdown must not wait for that.
#[test]
fn shutdown_does_not_wait_for_a_blocked_reload() {
    let setup = with_directory();
    let time_to_stop = || {
        let bridge = setup.spawn();
        let busy = locked(&setup);
        let began = Instant::now();
        bridge.signal("HUP");
        bridge.wait_for(|line| line["event"] == "reloading");
        assert!(bridge.stop().success());
        let took = began.elapsed();
        busy.unlock().unwrap();
        took
    };
    let times: [_; 5] = std::array::from_fn(|_| time_to_stop());
    assert!(median(&times) < Duration::from_secs(5), "the shutdown waits for the reload: {times:?}");
}

#[test]
fn a_pipe_in_the_directory_is_an_error_and_does_not_block() {
    let setup = with_directory();
    let bridge = setup.spawn();
    let mkfifo = |path: &Path| assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
    mkfifo(&setup.path().join("pipe"));
    let user = "[[user]]\nsid = \"S-1-1-0\"\nname = \"x\"\ncertificates = [\"pipe\"]\n";
    fs::write(setup.path().join("directory.toml"), user).unwrap();
    bridge.signal("HUP");
    let line = bridge.wait_for(|line| line["event"] == "config_not_reloaded");
    assert!(line["reason"].as_str().unwrap().contains("pipe is a pipe or a device, not a regular file"), "{line}");
    assert!(bridge.stop().success());
}
