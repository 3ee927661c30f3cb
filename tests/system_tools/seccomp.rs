//! The bridge runs under a filter of system calls.

use std::process::{Command, Stdio};

use test_support::event_docs::assert_documented;
use test_support::event_log::assert_reason;

use crate::harness::process::{BridgeProcess, NO_BROKER, program, route};
use crate::harness::setup::Setup;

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

#[test]
fn a_process_that_may_not_change_its_limits_logs_that_and_runs() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "orders", "x", "", ""))]);
    setup.edit("\"info\"", "\"debug\"");
    let mut python = Command::new(std::env::var("MQBRIDGE_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned()));
    python
        .args(["-c", WITHOUT_LIMITS])
        .arg(program())
        .args(["run", "--config"])
        .arg(setup.path().join("mqbridge.toml"));
    python.env_remove("NOTIFY_SOCKET").env_remove("JOURNAL_STREAM").stdin(Stdio::null());
    let process = BridgeProcess::follow(python);
    for event in ["memory_unshielded", "file_limit"] {
        let line = process.wait_for_event(event);
        assert_documented(&line);
        assert_reason(&line, "os error 1)");
    }
}
