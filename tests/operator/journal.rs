//! Under systemd the log goes to the journal as structured fields. These tests read a socket with their own parser,
//! based on systemd's description of the protocol.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use mqbridge::config::{LogConfig, LogFormat, LogLevel};
use mqbridge::telemetry::log;

type JournalEntry = BTreeMap<String, Vec<u8>>;

/// Parses an entry of the journal's native protocol. A field is either `NAME=value` and a newline, or `NAME`, a
/// newline, a 64-bit little-endian length, the value and a newline.
fn parse(mut rest: &[u8]) -> JournalEntry {
    let mut entry = JournalEntry::new();
    while !rest.is_empty() {
        let end = rest.iter().position(|byte| *byte == b'\n').expect("each field ends");
        let (line, behind) = (&rest[..end], &rest[end + 1..]);
        let (name, value) = if let Some(equals) = line.iter().position(|byte| *byte == b'=') {
            rest = behind;
            (&line[..equals], line[equals + 1..].to_vec())
        } else {
            let (length, behind) = behind.split_first_chunk::<8>().expect("a length");
            let (value, behind) = behind.split_at(usize::try_from(u64::from_le_bytes(*length)).unwrap());
            rest = behind.strip_prefix(b"\n").expect("each value ends");
            (line, value.to_vec())
        };
        let name = String::from_utf8(name.to_vec()).unwrap();
        let is_letter = |character: char| matches!(character, 'A'..='Z' | '0'..='9' | '_');
        assert!(!name.is_empty() && name.len() <= 64 && name.chars().all(is_letter), "{name}");
        assert!(!name.starts_with(|first: char| first == '_' || first.is_ascii_digit()), "{name}");
        assert!(entry.insert(name, value).is_none(), "twice");
    }
    entry
}

fn receive(journal: &UnixDatagram) -> Option<BTreeMap<String, String>> {
    let mut bytes = vec![0; 1 << 20];
    let length = test_support::wait::retry_interrupted(|| journal.recv(&mut bytes)).ok()?;
    let text = |value| String::from_utf8(value).unwrap();
    Some(parse(&bytes[..length]).into_iter().map(|(name, value)| (name, text(value))).collect())
}

fn journal_at(path: &Path) -> UnixDatagram {
    let journal = UnixDatagram::bind(path).unwrap();
    journal.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
    journal
}

/// Runs [`the_log_of_a_process`] in a child process and returns its stderr.
fn run(folder: &Path, format: &str, stream: Option<&str>) -> String {
    let stderr = folder.join("stderr");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", "journal::the_log_of_a_process", "--nocapture"])
        .env("MQBRIDGE_TEST_JOURNAL", folder.join("socket"))
        .env("MQBRIDGE_TEST_FORMAT", format)
        .env_remove("JOURNAL_STREAM")
        .stdout(Stdio::null())
        .stderr(File::create(&stderr).unwrap());
    let named = File::open(&stderr).unwrap().metadata().unwrap();
    match stream {
        Some("this") => command.env("JOURNAL_STREAM", format!("{}:{}", named.dev(), named.ino())),
        Some(other) => command.env("JOURNAL_STREAM", other),
        None => &mut command,
    };
    assert_eq!(command.status().unwrap().code(), Some(42));
    let mut text = String::new();
    File::open(&stderr).unwrap().read_to_string(&mut text).unwrap();
    text
}

/// Does nothing unless another test runs it in a process of its own.
#[test]
fn the_log_of_a_process() {
    let Some(journal) = std::env::var_os("MQBRIDGE_TEST_JOURNAL") else { return };
    std::panic::set_hook(Box::new(|_| std::process::exit(1)));
    let format = match std::env::var("MQBRIDGE_TEST_FORMAT").unwrap().as_str() {
        "auto" => LogFormat::Auto,
        "journald" => LogFormat::Journald,
        "json" => LogFormat::Json,
        _ => LogFormat::Text,
    };
    let config = LogConfig { format, level: LogLevel::Debug, ..LogConfig::default() };
    let handle = log::init(&config, &[], Path::new(&journal)).unwrap();
    tracing::warn!(
        event = "message_refused", route = %"orders", queue = %r"private$\orders", message_id = %r"c778ca24\7", attempt = 3,
        redelivered = true, reason = "one line\nand another=\n", "refused a message"
    );
    tracing::error!(event = "store_failed");
    tracing::debug!(event = "message_stored", r#type = "x", "ä");
    tracing::info!(target: "lapin::a", { error.code = 5 }, "it says");
    // Each flush waits at most two seconds, and the writer thread may be delayed for longer.
    (0..30).for_each(|_| handle.flush());
    std::process::exit(42);
}

#[test]
fn each_field_arrives_under_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let journal = journal_at(&folder.path().join("socket"));
    for (format, stream) in [("journald", None), ("auto", Some("this"))] {
        assert_eq!(run(folder.path(), format, stream), "", "nothing is said twice");
        let first = receive(&journal).expect("it comes");
        let expected = [
            (
                "MESSAGE",
                "message_refused route=orders queue=private$\\orders message_id=c778ca24\\7 attempt=3 redelivered=true \
                 reason=\"one line\\nand another=\\n\"  refused a message",
            ),
            ("PRIORITY", "4"),
            ("SYSLOG_IDENTIFIER", "mqbridge"),
            ("MQBRIDGE_EVENT", "message_refused"),
            ("MQBRIDGE_ROUTE", "orders"),
            ("MQBRIDGE_QUEUE", r"private$\orders"),
            ("MQBRIDGE_MESSAGE_ID", r"c778ca24\7"),
            ("MQBRIDGE_ATTEMPT", "3"),
            ("MQBRIDGE_REDELIVERED", "true"),
            ("MQBRIDGE_REASON", "one line\nand another=\n"),
            ("MQBRIDGE_MESSAGE", "refused a message"),
        ];
        assert_eq!(first, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let second = receive(&journal).expect("it comes");
        assert_eq!((&*second["PRIORITY"], &*second["MESSAGE"]), ("3", "store_failed"));
        assert!(!second.contains_key("MQBRIDGE_MESSAGE"));
        let third = receive(&journal).expect("it comes");
        assert_eq!((&*third["PRIORITY"], &*third["MQBRIDGE_TYPE"]), ("7", "x"));
        let fourth = receive(&journal).expect("it comes");
        assert_eq!((&*fourth["MQBRIDGE_EVENT"], &*fourth["MQBRIDGE_ERROR_CODE"]), ("lapin::a", "5"));
    }
}

/// Child processes of a service inherit `JOURNAL_STREAM` even if their stderr is redirected.
#[test]
fn the_journal_is_written_to_only_where_stderr_is_read_by_it_or_the_configuration_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let journal = journal_at(&folder.path().join("socket"));
    journal.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    for (format, stream) in [
        ("auto", None),
        ("auto", Some("1:2")),
        ("auto", Some("")),
        ("auto", Some("x:y")),
        ("auto", Some("1")),
        ("text", Some("this")),
    ] {
        let text = run(folder.path(), format, stream);
        assert!(text.contains("Z  WARN message_refused route=orders"), "{format} {stream:?}: {text}");
        assert!(receive(&journal).is_none(), "{format} {stream:?}");
    }
    let text = run(folder.path(), "json", Some("this"));
    assert!(text.lines().all(|line| line.starts_with('{')) && text.lines().count() == 4, "{text}");
    assert!(receive(&journal).is_none());
}

#[test]
fn without_the_journal_lines_are_on_stderr() {
    let folder = tempfile::tempdir().unwrap();
    // The socket does not exist.
    assert_eq!(run(folder.path(), "journald", None).lines().count(), 4);
    assert_eq!(run(folder.path(), "auto", Some("this")).lines().count(), 4);
    // The socket is stale. Shutting it down also affects the copy in a child process that another test is spawning.
    journal_at(&folder.path().join("socket")).shutdown(std::net::Shutdown::Both).unwrap();
    let text = run(folder.path(), "journald", Some("this"));
    assert_eq!(text.lines().count(), 4, "{text}");
    assert!(text.contains("Z  WARN message_refused route=orders"), "{text}");
}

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
MQBRIDGE_TEST_JOURNAL=$socket "$0" --exact journal::the_log_of_a_process --nocapture >&2 || [ $? = 42 ]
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
    assert_eq!((&second["MESSAGE"], &second["PRIORITY"]), (&"store_failed".into(), &"3".into()));
}
