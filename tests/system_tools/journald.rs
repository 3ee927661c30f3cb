//! The real journald reads the fields that the bridge sends.

use std::process::Command;

/// A script that starts a private journald in its own mount namespace, runs [`the_log_of_a_process`] and queries the
/// journal.
const WITH_JOURNALD: &str = r#"
set -e
mount -t tmpfs none /run
if [ -d /var/log/journal ]; then mount -t tmpfs none /var/log/journal; fi
mkdir -p /run/systemd /run/log
/lib/systemd/systemd-journald mqbridge & journald=$!
trap 'kill $journald; wait $journald' EXIT
socket=/run/systemd/journal.mqbridge/socket
for attempt in $(seq 600); do [ -S $socket ] && break; sleep 0.1; done
MQBRIDGE_TEST_JOURNAL=$socket "$0" --exact journald::the_log_of_a_process --nocapture >&2 || [ $? = 42 ]
journalctl --namespace=mqbridge --sync >&2
journalctl --namespace=mqbridge --no-pager -o json MQBRIDGE_ROUTE=orders + MQBRIDGE_EVENT=store_failed
"#;

/// Checks against the real journald, if it is installed and this process may create a mount namespace.
#[test]
fn the_real_journal_parses_the_fields_correctly() {
    let mut command = Command::new("timeout");
    let unshared = ["120", "unshare", "--mount", "sh", "-c"];
    let Some(()) = testkit::require("journald", testkit::install_journald_if_missing()) else { return };
    let probe = Command::new("unshare").args(["--mount", "sh", "-c", "mount -t tmpfs none /run"]).output().unwrap();
    if !probe.status.success() {
        return testkit::skip("mount", &String::from_utf8_lossy(&probe.stderr));
    }
    let own = std::env::current_exe().unwrap();
    let output =
        command.args(unshared).arg(WITH_JOURNALD).arg(own).env("MQBRIDGE_TEST_FORMAT", "journald").output().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    let found = String::from_utf8_lossy(&output.stdout);
    let entries: Vec<serde_json::Value> = found
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok())
        .filter(|entry: &serde_json::Value| entry.is_object())
        .collect();
    let [first, second] = entries.as_slice() else { panic!("{found}\n{complaint}") };
    for (name, value) in [
        ("PRIORITY", "4"),
        ("SYSLOG_IDENTIFIER", "mqbridge"),
        ("_TRANSPORT", "journal"),
        ("MQBRIDGE_EVENT", "message_refused"),
        ("MQBRIDGE_QUEUE", r"private$\orders"),
        ("MQBRIDGE_MESSAGE_ID", r"c778ca24\7"),
        ("MQBRIDGE_REASON", "one line\nand another=\n"),
    ] {
        assert_eq!(first[name], value, "{name}");
    }
    assert_eq!((&second["MQBRIDGE_EVENT"], &second["PRIORITY"]), (&"store_failed".into(), &"3".into()));
}

/// Does nothing unless another test runs it in a process of its own.
#[test]
fn the_log_of_a_process() {
    crate::harness::journal::log_and_exit_if_asked();
}
