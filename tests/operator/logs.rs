//! Logging: each event is exactly one line, whatever its content.

use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use mqbridge::internals::config::{LogConfig, LogFormat, LogLevel};
use mqbridge::internals::telemetry::line::Layout;
use mqbridge::internals::telemetry::log::{self, LogHandle, Record, Sink};
use serde_json::{Value, json};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;

/// An in-memory log with a virtual clock.
struct TestLog {
    handle: LogHandle,
    memory: MemorySink,
    now: Arc<Mutex<Timestamp>>,
    dispatch: tracing::Dispatch,
}

#[derive(Clone)]
struct MemorySink {
    lines: Arc<Mutex<Vec<String>>>,
    /// The remaining capacity in lines.
    room: Arc<Mutex<usize>>,
}

impl Sink for MemorySink {
    fn put(&self, record: Record) -> bool {
        let mut room = self.room.lock().unwrap();
        if *room == 0 {
            return false;
        }
        *room -= 1;
        self.lines.lock().unwrap().push(record.line);
        true
    }

    fn flush(&self, _: Duration) {}
}

impl TestLog {
    fn new(config: LogConfig) -> Self {
        // With only one subscriber in the process, `tracing` lets one thread decide for all which call sites are
        // enabled, without a lock. A second subscriber prevents that.
        static SECOND: OnceLock<tracing::Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| tracing::Dispatch::new(tracing_subscriber::registry().with(LevelFilter::OFF)));
        let memory = MemorySink { lines: Arc::default(), room: Arc::new(Mutex::new(usize::MAX)) };
        let now = Arc::new(Mutex::new("2026-11-30T06:22:23.123Z".parse().unwrap()));
        let clock = Arc::clone(&now);
        let (layer, handle) =
            log::layer(config, &["noisy"], Layout::Plain, memory.clone(), move || *clock.lock().unwrap());
        let dispatch = tracing::Dispatch::new(tracing_subscriber::registry().with(layer));
        Self { handle, memory, now, dispatch }
    }

    fn text() -> Self {
        Self::new(LogConfig::default())
    }

    fn json() -> Self {
        Self::new(LogConfig { format: LogFormat::Json, ..LogConfig::default() })
    }

    /// Runs `act` and returns the lines that it logged.
    fn lines(&self, act: impl FnOnce()) -> Vec<String> {
        tracing::dispatcher::with_default(&self.dispatch, act);
        self.taken()
    }

    fn taken(&self) -> Vec<String> {
        let lines = std::mem::take(&mut *self.memory.lines.lock().unwrap());
        for line in &lines {
            assert!(line.ends_with('\n') && line.matches('\n').count() == 1, "one event, one line: {line:?}");
        }
        lines.into_iter().map(|line| line.trim_end_matches('\n').to_owned()).collect()
    }

    fn objects(&self, act: impl FnOnce()) -> Vec<Value> {
        self.lines(act).iter().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn set_level(&self, level: LogLevel) {
        self.handle.set_level(level);
    }

    fn pass(&self, time: SignedDuration) {
        *self.now.lock().unwrap() += time;
    }
}

fn refuse(route: &str) {
    tracing::warn!(event = "message_refused", route = %route, "refused a message");
}

#[test]
fn text_is_one_readable_line() {
    let lines = TestLog::text().lines(|| {
        let class = "NACK_BAD_DST_Q";
        tracing::warn!(
            event = "message_refused", route = %"orders", class = %class, queue = %r"private$\orders", attempt = 3,
            elapsed_ms = 1.5, reason = "no such queue", redelivered = false, label = "", "refused a message"
        );
        tracing::info!(event = "started");
        tracing::error!(event = "store_failed", answer = "a=b", path = %r#"C:\a "b""#, "the store failed");
    });
    assert_eq!(
        lines,
        [
            "2026-11-30T06:22:23.123Z  WARN route orders: refused a message  event=message_refused route=orders \
             class=NACK_BAD_DST_Q queue=private$\\orders attempt=3 elapsed_ms=1.5 reason=\"no such queue\" \
             redelivered=false label=\"\"",
            "2026-11-30T06:22:23.123Z  INFO   event=started",
            "2026-11-30T06:22:23.123Z ERROR the store failed  event=store_failed answer=\"a=b\" path=\"C:\\a \\\"b\\\"\"",
        ]
    );
}

/// Backslashes are not doubled, so a name can be copied from the log unchanged.
#[test]
fn backslashes_are_not_doubled_and_values_are_delimited() {
    for (value, shown) in [
        (r"no queue private$\orders", r#""no queue private$\orders""#),
        (r#"a \" b=c"#, r#""a \\\" b=c""#),
        (r"ends with a \", r#""ends with a \\""#),
        (r#"two \\" b=c"#, r#""two \\\\\" b=c""#),
        ("two\nlines", r#""two\nlines""#),
    ] {
        let lines = TestLog::text().lines(|| tracing::warn!(event = "x", reason = value));
        assert_eq!(lines, [format!("2026-11-30T06:22:23.123Z  WARN   event=x reason={shown}")]);
    }
}

#[test]
fn json_is_flat_and_keeps_types() {
    let objects = TestLog::json().objects(|| {
        tracing::warn!(
            event = "message_refused", route = %"orders", attempt = 3, offset = -7_i64, big = u64::MAX, ratio = 0.5,
            endless = f64::INFINITY, redelivered = true, reason = ?Some("x"), r#type = "a", "refused {} message", "a"
        );
        tracing::info!(event = "started");
    });
    assert_eq!(
        objects[0],
        json!({
            "ts": "2026-11-30T06:22:23.123Z", "level": "warn", "event": "message_refused", "route": "orders", "attempt": 3,
            "offset": -7, "big": u64::MAX, "ratio": 0.5, "endless": "inf", "redelivered": true, "reason": "Some(\"x\")",
            "type": "a", "message": "refused a message",
        })
    );
    assert_eq!(objects[1], json!({ "ts": "2026-11-30T06:22:23.123Z", "level": "info", "event": "started" }));
    let first = TestLog::json().lines(|| refuse("orders")).remove(0);
    assert!(
        first.starts_with("{\"ts\":\"2026-11-30T06:22:23.123Z\",\"level\":\"warn\",\"event\":\"message_refused\","),
        "{first}"
    );
}

#[test]
fn no_peer_can_forge_a_line() {
    let hostile = [
        "a\n2026-11-30T06:22:23.123Z ERROR forged",
        "\r\x1b[2J\x07\x00",
        "\u{85}\u{9b}31m",
        "\u{2028}\u{2029}",
        "\u{202E}gnp.exe\u{2066}",
        "\"},{\"level\":\"error\"",
        "\\\" \\u0000 \u{1F4A9} ä",
        "\u{7f}",
    ];
    for value in hostile {
        let (text, json) = (TestLog::text(), TestLog::json());
        let act = || tracing::warn!(event = "message_refused", label = %value, reason = value, "{value}");
        for line in text.lines(act).iter().chain(&json.lines(act)) {
            assert!(
                !line.chars().any(|character| {
                    character.is_control() || matches!(character, '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
                }),
                "{line:?}"
            );
        }
        let objects = json.objects(act);
        assert_eq!(objects.len(), 1);
        assert_eq!(
            (&objects[0]["label"], &objects[0]["reason"], &objects[0]["message"]),
            (&json!(value), &json!(value), &json!(value))
        );
    }
}

#[test]
fn event_fields_cannot_override_built_in_fields() {
    let objects = TestLog::json().objects(|| {
        tracing::warn!(event = "x", ts = "never", level = 7, "a message");
    });
    assert_eq!(
        objects[0],
        json!({
            "ts": "2026-11-30T06:22:23.123Z", "level": "warn", "event": "x", "ts_": "never", "level_": 7, "message": "a message",
        })
    );
}

#[test]
fn long_values_are_cut() {
    /// A value whose `Debug` output continues until the writer fails.
    struct EndlessDebug;
    impl std::fmt::Debug for EndlessDebug {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            loop {
                f.write_str("ä")?;
            }
        }
    }
    let lines = TestLog::json().lines(|| tracing::warn!(event = "x", a = ?EndlessDebug, b = "ä".repeat(100_000)));
    assert!(lines[0].len() < 5000, "{}", lines[0].len());
    let object: Value = serde_json::from_str(&lines[0]).unwrap();
    assert!(object["a"].as_str().unwrap().ends_with("ä…") && object["b"].as_str().unwrap().ends_with("ä…"));
}

#[test]
fn libraries_log_only_problems_and_never_message_contents() {
    let log = TestLog::text();
    let speak = || {
        tracing::warn!(target: "lapin::returned", message = "returned", body = ?b"s3cret", frame = %"s3cret", error = %"x y", channel = 7);
        tracing::info!(target: "lapin", "connected");
        tracing::debug!(target: "lapin", response = "s3cret", "start-ok");
        tracing::trace!(target: "lapin", command = ?"s3cret", "frame");
        tracing::debug!(event = "ours", reason = "y");
    };
    let warning = "2026-11-30T06:22:23.123Z  WARN returned  event=lapin::returned error=\"x y\" channel=7";
    assert_eq!(log.lines(speak), [warning]);
    log.set_level(LogLevel::Trace);
    assert_eq!(
        log.lines(speak),
        [
            warning,
            "2026-11-30T06:22:23.123Z  INFO connected  event=lapin",
            "2026-11-30T06:22:23.123Z DEBUG start-ok  event=lapin",
            "2026-11-30T06:22:23.123Z TRACE frame  event=lapin",
            "2026-11-30T06:22:23.123Z DEBUG   event=ours reason=y",
        ]
    );
}

#[test]
fn the_level_changes_while_running() {
    let log = TestLog::text();
    let speak = || {
        tracing::error!(event = "e");
        tracing::warn!(event = "w");
        tracing::info!(event = "i");
        tracing::debug!(event = "d");
        tracing::trace!(event = "t");
    };
    for (level, shown) in
        [(LogLevel::Info, 3), (LogLevel::Error, 1), (LogLevel::Trace, 5), (LogLevel::Warn, 2), (LogLevel::Debug, 4)]
    {
        log.set_level(level);
        assert_eq!(log.handle.level(), level);
        assert_eq!(log.lines(speak).len(), shown, "{level:?}");
    }
}

#[test]
fn repeats_are_counted_by_event_and_route() {
    let log = TestLog::text();
    let lines = log.lines(|| {
        for _ in 0..25 {
            refuse("orders");
            refuse("prices");
        }
        tracing::warn!(event = "session_refused", "no more room");
    });
    assert_eq!(lines.len(), 21, "ten of each route, and another event");

    log.pass(SignedDuration::from_millis(9_999));
    assert_eq!(log.lines(|| refuse("orders")), [] as [&str; 0], "the window is not over");
    log.pass(SignedDuration::from_millis(1));
    let lines = log.lines(|| refuse("orders"));
    assert_eq!(
        lines,
        [
            "2026-11-30T06:22:33.123Z  WARN route orders: similar lines were suppressed  event=message_refused route=orders suppressed=16",
            "2026-11-30T06:22:33.123Z  WARN route prices: similar lines were suppressed  event=message_refused route=prices suppressed=15",
            "2026-11-30T06:22:33.123Z  WARN route orders: refused a message  event=message_refused route=orders",
        ]
    );
    // A window with no suppressed lines ends without a summary.
    log.pass(SignedDuration::from_secs(60));
    assert_eq!(log.lines(|| refuse("orders")).len(), 1);
}

/// At most `repeat_limit` lines are logged per event and route in ten seconds, followed by one line with `suppressed`.
#[test]
fn the_limit_is_exact_at_its_edges() {
    for limit in [1, 10] {
        let log = TestLog::new(LogConfig { repeat_limit: limit, ..LogConfig::default() });
        let count = |lines: &[String]| lines.iter().filter(|line| line.contains("suppressed=")).count();
        let refuse_times = |times: u32| log.lines(|| (0..times).for_each(|_| refuse("orders")));
        // Exactly at the limit nothing is suppressed, so there is no summary.
        assert_eq!(refuse_times(limit).len() as u32, limit);
        log.pass(SignedDuration::from_secs(10));
        let lines = refuse_times(limit);
        assert_eq!((lines.len() as u32, count(&lines)), (limit, 0));
        // One line over the limit is suppressed and reported in a summary.
        assert_eq!(refuse_times(1).len(), 0);
        log.pass(SignedDuration::from_secs(10));
        log.handle.settle();
        let lines = log.taken();
        assert_eq!((lines.len(), count(&lines)), (1, 1), "{lines:?}");
        assert!(lines[0].ends_with("route=orders suppressed=1"), "{lines:?}");
        // The window starts at its first line, not at a fixed clock boundary.
        log.pass(SignedDuration::from_secs(7));
        assert_eq!(refuse_times(limit + 2).len() as u32, limit);
        log.pass(SignedDuration::from_millis(9_999));
        assert_eq!(refuse_times(1).len(), 0);
        log.pass(SignedDuration::from_millis(1));
        let lines = refuse_times(1);
        assert_eq!((lines.len(), count(&lines)), (2, 1), "{lines:?}");
        assert!(lines[0].ends_with("suppressed=3"), "{lines:?}");
    }
}

/// A flood of one event does not suppress others. Events without a route have their own limit.
#[test]
fn events_and_routes_do_not_share_a_limit() {
    let log = TestLog::new(LogConfig { repeat_limit: 1, ..LogConfig::default() });
    let lines = log.lines(|| {
        for _ in 0..3 {
            refuse("orders");
            tracing::warn!(event = "message_refused");
            tracing::warn!(event = "body_unread", route = %"orders");
            tracing::warn!(event = "message_refused", route = %"Orders");
        }
    });
    assert_eq!(lines.len(), 4, "{lines:?}");
    log.handle.flush();
    let lines = log.taken();
    assert_eq!(lines.len(), 4, "{lines:?}");
    assert!(lines.iter().all(|line| line.ends_with("suppressed=2")), "{lines:?}");
}

#[test]
fn counts_are_shown_on_request_and_at_the_end() {
    let log = TestLog::json();
    let refuse_many = || (0..13).for_each(|_| refuse("orders"));
    assert_eq!(log.lines(refuse_many).len(), 10);
    log.handle.settle();
    assert_eq!(log.taken(), [] as [&str; 0], "not due yet");
    log.pass(SignedDuration::from_secs(10));
    log.handle.settle();
    let counted = log.taken();
    let object: Value = serde_json::from_str(&counted[0]).unwrap();
    assert_eq!(
        object,
        json!({
            "ts": "2026-11-30T06:22:33.123Z", "level": "warn", "event": "message_refused", "route": "orders", "suppressed": 3,
            "message": "similar lines were suppressed",
        })
    );
    log.handle.settle();
    assert_eq!(log.taken(), [] as [&str; 0], "once");

    assert_eq!(log.lines(refuse_many).len(), 10);
    log.handle.flush();
    assert_eq!(log.taken().len(), 1, "at the end nothing stays uncounted");
}

#[test]
fn events_that_are_the_only_record_of_a_message_list_every_id() {
    let log = TestLog::json();
    let ids: Vec<_> = (0..3000).map(|number| format!(r"c778ca24-7c5a-4060-80c0-aeee428d53ae\{number}")).collect();
    let mut lines = log.lines(|| {
        for id in &ids {
            tracing::warn!(event = "possible_duplicate", route = "back", message_id = %id);
            tracing::warn!(event = "message_discarded", route = "back", message_id = %id, reason = "expired");
            tracing::info!(event = "message_discarded", route = "back", message_id = %id, reason = "purged");
        }
    });
    // The last lists do not wait for the end of their ten seconds.
    log.handle.settle();
    lines.extend(log.taken());
    assert!(lines.len() < 1100 && lines.iter().all(|line| line.len() < 8000), "{} lines", lines.len());
    let lines: Vec<Value> = lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    for reason in [Value::Null, json!("expired"), json!("purged")] {
        let lines = lines.iter().filter(|line| line["reason"] == reason);
        let logged = lines.map(|line| line["message_id"].as_str().or(line["message_ids"].as_str()).unwrap());
        assert!(logged.flat_map(|ids| ids.split(' ')).eq(&ids), "{reason}");
    }
}

#[test]
fn session_events_are_rate_limited_and_hide_no_warning() {
    let log = TestLog::new(LogConfig { repeat_limit: 2, ..LogConfig::default() });
    let lines = log.lines(|| {
        for _ in 0..50 {
            tracing::info!(event = "session_opened", peer = %"10.1.2.3:4");
            tracing::info!(event = "session_closed", peer = %"10.1.2.3:4");
        }
        tracing::warn!(event = "session_closed", peer = %"10.1.2.3:4");
    });
    assert_eq!(lines.len(), 5, "{lines:?}");
    assert!(lines[4].contains(" WARN ") && lines[4].contains("event=session_closed"), "{lines:?}");
    log.pass(SignedDuration::from_secs(10));
    log.handle.settle();
    let counted = log.taken();
    assert_eq!(counted.len(), 2, "{counted:?}");
    assert!(
        counted[0].contains(" INFO similar lines were suppressed  event=session_closed suppressed=48"),
        "{counted:?}"
    );
    assert!(
        counted[1].contains(" INFO similar lines were suppressed  event=session_opened suppressed=48"),
        "{counted:?}"
    );
}

#[test]
fn state_changes_summaries_and_messages_are_not_limited() {
    let log = TestLog::new(LogConfig { level: LogLevel::Debug, repeat_limit: 1, ..LogConfig::default() });
    let lines = log.lines(|| {
        for _ in 0..50 {
            tracing::info!(event = "route_summary", route = %"orders");
            tracing::debug!(event = "message_stored", route = %"orders");
            tracing::error!(event = "store_failed");
        }
    });
    assert_eq!(lines.len(), 101);
}

#[test]
fn the_worst_level_counts_and_a_clock_that_goes_back_ends_the_window() {
    let log = TestLog::new(LogConfig { repeat_limit: 1, ..LogConfig::default() });
    let lines = log.lines(|| {
        refuse("orders");
        refuse("orders");
        tracing::error!(event = "message_refused", route = %"orders");
    });
    assert_eq!(lines.len(), 1);
    log.pass(SignedDuration::from_hours(-1));
    assert_eq!(
        log.lines(|| refuse("orders")),
        [
            "2026-11-30T05:22:23.123Z ERROR route orders: similar lines were suppressed  event=message_refused route=orders suppressed=2",
            "2026-11-30T05:22:23.123Z  WARN route orders: refused a message  event=message_refused route=orders",
        ]
    );
}

#[test]
fn dropped_lines_are_counted() {
    let log = TestLog::text();
    *log.memory.room.lock().unwrap() = 1;
    let state_changes = || (0..4).for_each(|_| tracing::info!(event = "x"));
    assert_eq!(log.lines(state_changes).len(), 1);
    *log.memory.room.lock().unwrap() = 10;
    assert_eq!(
        log.lines(|| tracing::info!(event = "y")),
        [
            "2026-11-30T06:22:23.123Z  INFO   event=y",
            "2026-11-30T06:22:23.123Z  WARN log lines were dropped because the log output was blocked -> check the program that reads the log, and run mqbridge status to see problems and discarded messages  event=log_lines_lost lost=3",
        ]
    );
}

#[test]
fn a_dropped_alert_is_made_up_for() {
    let log = TestLog::text();
    *log.memory.room.lock().unwrap() = 0;
    assert!(log.lines(|| tracing::warn!(event = "message_discarded")).is_empty());
    *log.memory.room.lock().unwrap() = 10;
    let lines = log.lines(|| tracing::info!(event = "y"));
    assert!(lines[2].contains("event=message_at_risk warning=log_lines_lost"), "{lines:?}");
}

/// Runs `the_log_of_a_process` in a child process with the given stderr. Before exiting, the child flushes the log the
/// given number of times.
fn in_own_process(stderr: Stdio, patience: u32) -> std::process::Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "logs::the_log_of_a_process", "--nocapture"])
        .env("MQBRIDGE_TEST_LOG", patience.to_string())
        .stdout(Stdio::null())
        .stderr(stderr)
        .spawn()
        .unwrap()
}

/// Does nothing unless another test runs it in a process of its own.
#[test]
fn the_log_of_a_process() {
    let Ok(patience) = std::env::var("MQBRIDGE_TEST_LOG") else { return };
    let patience: u32 = patience.parse().unwrap();
    std::panic::set_hook(Box::new(|_| std::process::exit(1)));
    let nowhere = Path::new("/nonexistent");
    let json = LogConfig { format: LogFormat::Json, ..LogConfig::default() };
    let handle = log::init(&json, &[], nowhere).unwrap();
    assert!(matches!(log::init(&LogConfig::default(), &[], nowhere), Err(log::LogError::AlreadyStarted)));
    for number in 0..20_000 {
        tracing::info!(event = "counted", number, filler = %"x".repeat(400), "a line");
    }
    (0..patience).for_each(|_| handle.flush());
    // The last lines may have been dropped, which is reported with the next line that is written.
    tracing::info!(event = "last");
    (0..patience).for_each(|_| handle.flush());
    // The exit code shows the parent that nothing panicked or hung.
    std::process::exit(42);
}

#[test]
fn a_process_logs_to_stderr_and_loses_nothing_that_is_read() {
    let mut child = in_own_process(Stdio::piped(), 30);
    let mut text = String::new();
    child.stderr.take().unwrap().read_to_string(&mut text).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(42));
    let numbers: Vec<u64> = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .filter_map(|object| object["number"].as_u64())
        .collect();
    let lost: u64 = text.matches("\"lost\":").count() as u64;
    assert!(numbers.is_sorted(), "lines keep their order");
    assert!(lost > 0 || numbers.len() == 20_000, "{} lines, and nothing was said of the others", numbers.len());
    assert!(numbers.len() > 5_000, "{}", numbers.len());
}

#[test]
fn a_stderr_that_is_broken_stops_nothing() {
    // The read end of the pipe is closed.
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);
    assert_eq!(in_own_process(writer.into(), 1).wait().unwrap().code(), Some(42));
    // No space left.
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    assert_eq!(in_own_process(full.into(), 1).wait().unwrap().code(), Some(42));
    // The reader never reads, and 20,000 lines far exceed the pipe's capacity.
    let (reader, mut writer) = io::pipe().unwrap();
    writer.write_all(b"x").unwrap();
    assert_eq!(in_own_process(writer.into(), 1).wait().unwrap().code(), Some(42));
    drop(reader);
}

#[test]
fn a_library_that_logs_message_contents_is_silenced_at_every_level() {
    let say = || {
        tracing::error!(target: "noisy::channels", "what we log in our own words");
        tracing::warn!(target: "noisier", "something else");
    };
    let log = TestLog::text();
    let lines = log.lines(say);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("noisier"));
    let log = TestLog::new(LogConfig { level: LogLevel::Debug, ..LogConfig::default() });
    assert_eq!(log.lines(say).len(), 1);
}

#[test]
fn level_queries_match_the_configured_level() {
    for (level, shown) in [(LogLevel::Debug, true), (LogLevel::Info, false)] {
        let log = TestLog::new(LogConfig { level, ..LogConfig::default() });
        log.lines(|| assert_eq!(tracing::enabled!(tracing::Level::DEBUG), shown));
    }
}
