//! Reloading keys and the directory, and handling signals during a reload.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use mqbridge::identity::Identity;
use test_support::setup::Setup;
use test_support::wait::median;

use super::{done, key, setup, state};

const DIRECTORY: &str = "[directory]\nkind = \"file\"";
const SIGNING: &str = "[from]\nconnector = \"rabbit\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\in'\n\
                       [security]\nsign = true\n";

/// Returns a site with a file directory, which is reloaded before the keys.
fn with_directory() -> Setup {
    let setup = setup(DIRECTORY);
    fs::write(setup.path().join("directory.toml"), "").unwrap();
    done(&setup, &["init"]);
    setup
}

fn locked(setup: &Setup) -> fs::File {
    let identity = fs::File::open(state(setup, "identity")).unwrap();
    identity.lock().unwrap();
    identity
}

/// A rotation installs the key before the certificate. A reload in between would create a certificate and sign with it
/// just before it is replaced.
#[test]
fn keys_are_not_read_in_the_middle_of_a_rotation() {
    let setup = with_directory();
    fs::write(setup.path().join("routes/out.toml"), SIGNING).unwrap();
    done(&setup, &["key", "new-cert"]);
    let bridge = setup.spawn();
    let rotating = locked(&setup);
    done(&setup, &["key", "new", "fresh.pem"]);
    fs::rename(state(&setup, "qm.pem"), state(&setup, "qm-key.former-1.pem")).unwrap();
    fs::rename(setup.path().join("fresh.pem"), state(&setup, "qm.pem")).unwrap();
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "reloading");
    // The bridge keeps the file open while it waits for the lock.
    test_support::process::until("it waits for the lock", || {
        let mut open = fs::read_dir(format!("/proc/{}/fd", bridge.pid())).unwrap().flatten();
        open.any(|file| fs::read_link(file.path()).is_ok_and(|path| path.ends_with("state/identity")))
    });
    let is_there = |event: &str| bridge.log().iter().any(|line| line["event"] == event);
    assert!(!is_there("keys_reloaded") && !is_there("certificate_made"), "{:?}", bridge.log());
    let state_dir = setup.path().join("state");
    let identity = Identity::open(&state_dir, None).unwrap();
    let made = identity.renew_certificate(&state_dir, "bridge01", &mut rand::rng(), Timestamp::UNIX_EPOCH).unwrap();
    rotating.unlock().unwrap();
    let line = bridge.wait_for(|line| line["event"] == "keys_reloaded");
    assert_eq!(line["former"].as_u64(), Some(1));
    assert!(!is_there("certificate_made"));
    assert!(fs::read(state(&setup, "qm-cert.der")).unwrap() == made.der()[..]);
    assert!(made.key() == key(&state(&setup, "qm.pem")).public());
}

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
