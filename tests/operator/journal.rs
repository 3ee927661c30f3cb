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
    crate::harness::journal::log_and_exit_if_asked();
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
                "WARN route orders: refused a message  event=message_refused route=orders queue=private$\\orders \
                 message_id=c778ca24\\7 attempt=3 redelivered=true reason=\"one line\\nand another=\\n\"",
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
        assert_eq!((&*second["PRIORITY"], &*second["MQBRIDGE_EVENT"]), ("3", "store_failed"));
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
        assert!(
            text.contains("Z  WARN route orders: refused a message  event=message_refused route=orders"),
            "{format} {stream:?}: {text}"
        );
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
    assert!(text.contains("Z  WARN route orders: refused a message  event=message_refused route=orders"), "{text}");
}
