//! A lost identity, key or store is a problem until it is back or the operator accepts the loss.

use std::fs;

use test_support::event_docs::assert_documented;

use crate::harness::process::{BridgeProcess, mqbridge, status};
use crate::harness::setup::{Builder, Setup};

fn setup() -> Setup {
    let setup = Builder::new().any_port().table("[log]\nformat = 'json'").build();
    fs::create_dir(setup.path().join("mqbridge")).unwrap();
    assert_eq!(problems_of_a_run(&setup), "", "a first start");
    setup
}

/// Starts the bridge with a cache directory, as its systemd unit does.
fn start(setup: &Setup) -> BridgeProcess {
    let mut command = mqbridge(&["run", "--config"]);
    command.arg(setup.config()).env("CACHE_DIRECTORY", setup.path().join("mqbridge"));
    BridgeProcess::follow(command)
}

fn problems_of_a_run(setup: &Setup) -> String {
    let bridge = start(setup);
    let report = status(setup);
    assert!(bridge.stop().success());
    report["problems"].as_array().unwrap().iter().map(|problem| problem["cause"].as_str().unwrap()).collect()
}

#[test]
fn a_loss_outlasts_restarts_and_ends_when_the_file_is_back() {
    for (name, lost) in [
        ("state/store.redb", "store"),
        ("state/qm.pem", "private key"),
        ("state/identity", "identity"),
        ("state", "identity and its private key and its store"),
    ] {
        let setup = setup();
        let path = setup.path().join(name);
        fs::rename(&path, setup.path().join("away")).unwrap();
        for _ in 0..2 {
            assert_eq!(problems_of_a_run(&setup), format!("the bridge has lost its {lost}"));
        }
        fs::rename(&path, setup.path().join("replacement")).unwrap();
        fs::rename(setup.path().join("away"), &path).unwrap();
        assert_eq!(problems_of_a_run(&setup), "", "{name} is back");
    }
}

#[test]
fn restoring_a_backup_ends_the_problem() {
    let setup = setup();
    let store = |arguments: &[&str]| {
        let mut command = mqbridge(&["store"]);
        let output = command.args(arguments).arg("--config").arg(setup.config()).current_dir(setup.path()).output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    };
    store(&["backup", "backup.tar"]);
    fs::remove_dir_all(setup.path().join("state")).unwrap();
    assert_ne!(problems_of_a_run(&setup), "");
    fs::rename(setup.path().join("state"), setup.path().join("replacement")).unwrap();
    store(&["restore", "backup.tar"]);
    assert_eq!(problems_of_a_run(&setup), "");
}

#[test]
fn the_operator_accepts_a_loss_as_the_remedy_says() {
    let setup = setup();
    fs::remove_file(setup.path().join("state/identity")).unwrap();
    let bridge = start(&setup);
    for event in ["identity_made", "identity_lost"] {
        assert_documented(&bridge.wait_for_event(event));
    }
    let problem = bridge.wait_for_event("problem_opened");
    fs::remove_file(problem["remedy"].as_str().unwrap().split_once("delete ").unwrap().1).unwrap();
    bridge.wait_for_words("problem_closed", &["state-lost", "has accepted the loss"]);
    assert!(bridge.stop().success());
    assert_eq!(problems_of_a_run(&setup), "");
}

#[test]
fn init_does_not_hide_a_loss() {
    for (name, lost) in [("state/qm.pem", "private key"), ("state", "identity and its private key and its store")] {
        let setup = setup();
        fs::rename(setup.path().join(name), setup.path().join("away")).unwrap();
        assert!(mqbridge(&["init", "--config"]).arg(setup.config()).output().unwrap().status.success());
        assert_eq!(problems_of_a_run(&setup), format!("the bridge has lost its {lost}"));
    }
}

#[test]
fn an_edited_record_does_not_end_the_problem() {
    let setup = setup();
    fs::remove_file(setup.path().join("state/identity")).unwrap();
    problems_of_a_run(&setup);
    let file = setup.path().join("state/state.lost");
    let from_notepad = format!("\u{feff}{}", fs::read_to_string(&file).unwrap().replace('\n', "\r\n"));
    for (text, lost) in [(from_notepad.as_str(), "identity"), ("", "state"), ("see ticket 4711", "state")] {
        fs::write(&file, text).unwrap();
        assert_eq!(problems_of_a_run(&setup), format!("the bridge has lost its {lost}"));
    }
}
