//! A reload waits for a key rotation. Only root can see that in the bridge's open files.

use std::fs;

use jiff::Timestamp;
use mqbridge::internals::identity::Identity;

use crate::harness::key_rotation::{done, key, locked, state, with_directory};

const SIGNING: &str = "[from]\nconnector = \"rabbit\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\in'\n\
                       [security]\nsign = true\n";

/// A rotation installs the key before the certificate. A reload in between would create a certificate and sign with it
/// just before it is replaced.
#[test]
fn keys_are_not_read_in_the_middle_of_a_rotation() {
    let setup = with_directory();
    fs::write(setup.path().join("routes/out.toml"), SIGNING).unwrap();
    done(&setup, &["key", "new-cert"]);
    let bridge = setup.spawn();
    if let Err(error) = fs::read_link(format!("/proc/{}/fd/0", bridge.pid())) {
        return testkit::skip("root", &format!("the bridge's open files cannot be read: {error}"));
    }
    let rotating = locked(&setup);
    done(&setup, &["key", "new", "fresh.pem"]);
    fs::rename(state(&setup, "qm.pem"), state(&setup, "qm-key.former-1.pem")).unwrap();
    fs::rename(setup.path().join("fresh.pem"), state(&setup, "qm.pem")).unwrap();
    bridge.signal("HUP");
    bridge.wait_for(|line| line["event"] == "reloading");
    // The bridge keeps the file open while it waits for the lock.
    crate::harness::process::until("it waits for the lock", || {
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
