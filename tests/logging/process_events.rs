//! The events of a real process to which the operating system denies something.

use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use serde_json::Value;
use test_support::event_docs::assert_documented;
use test_support::event_log::assert_reason;

use super::process::SystemdService;
use crate::harness::process::BridgeProcess;

fn documented(process: &BridgeProcess, event: &str) -> Value {
    let line = process.wait_for_event(event);
    assert_documented(&line);
    line
}

#[test]
fn side_files_of_the_store_that_cannot_be_written_are_logged_and_the_bridge_runs() {
    let setup = SystemdService::new("");
    for file in ["store.queues", "store.spare"] {
        std::fs::create_dir_all(setup.path().join("state").join(file)).unwrap();
    }
    let process = setup.start(&[]);
    for event in ["queue_names_not_written", "store_spare_not_filled"] {
        assert_reason(&documented(&process, event), "Is a directory");
    }
    process.wait_for_event("listening");
}

#[test]
fn a_control_client_that_takes_no_answer_is_logged_as_debug() {
    let setup = SystemdService::new("");
    let process = setup.start(&[]);
    let mut client = connect(&setup);
    client.shutdown(Shutdown::Read).unwrap();
    client.write_all(b"nonsense\n").unwrap();
    let line = documented(&process, "control_failed");
    assert_eq!(line["level"], "debug");
    assert_reason(&line, "Broken pipe");
}

#[test]
fn a_control_client_that_cannot_be_accepted_is_logged_as_a_warning() {
    const OPEN_FILES: u32 = 64;
    let setup = SystemdService::new("");
    let process = BridgeProcess::start_with_open_files(&setup.path().join("mqbridge.toml"), OPEN_FILES);
    let _clients: Vec<_> = (0..OPEN_FILES).map(|_| connect(&setup)).collect();
    let line = process.wait_for(|line| line["event"] == "control_failed" && line["level"] == "warn");
    assert_documented(&line);
    assert_reason(&line, "os error 24");
}

fn connect(setup: &SystemdService) -> UnixStream {
    crate::harness::process::eventually("the control socket", || {
        UnixStream::connect(setup.path().join("admin.sock")).ok()
    })
}
