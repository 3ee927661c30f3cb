//! The events of a real process to which the operating system denies something.

use std::io::Write;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use serde_json::Value;
use test_support::event_docs::assert_documented;
use test_support::event_log::assert_reason;
use test_support::process::{BridgeProcess, program};

use super::process::SystemdService;

/// Runs its arguments with a filter that denies `prlimit64`, as `SystemCallFilter=` of systemd can.
const WITHOUT_LIMITS: &str = r#"
import ctypes, errno, os, sys
ALLOW, ERRNO = 0x7FFF0000, 0x00050000
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
assert seccomp.seccomp_rule_add(rules, ERRNO | errno.EPERM, seccomp.seccomp_syscall_resolve_name(b"prlimit64"), 0) == 0
assert seccomp.seccomp_load(rules) == 0
os.execv(sys.argv[1], sys.argv[1:])
"#;

fn documented(process: &BridgeProcess, event: &str) -> Value {
    let line = process.wait_for_event(event);
    assert_documented(&line);
    line
}

#[test]
fn a_process_that_may_not_change_its_limits_logs_that_and_runs() {
    let setup = SystemdService::new("");
    let mut python = Command::new(std::env::var("MQBRIDGE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned()));
    python
        .args(["-c", WITHOUT_LIMITS])
        .arg(program())
        .args(["run", "--config"])
        .arg(setup.path().join("mqbridge.toml"));
    python.env_remove("NOTIFY_SOCKET").env_remove("JOURNAL_STREAM").stdin(Stdio::null());
    let process = BridgeProcess::follow(python);
    for event in ["memory_unshielded", "file_limit"] {
        assert_reason(&documented(&process, event), "os error 1)");
    }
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
    test_support::process::eventually("the control socket", || {
        UnixStream::connect(setup.path().join("admin.sock")).ok()
    })
}
