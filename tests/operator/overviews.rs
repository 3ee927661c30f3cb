//! The text of `check` and `status`, for few and for many routes. `MQBRIDGE_WRITE_REFERENCE=1` rewrites the snapshots.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::process::{NO_BROKER, mqbridge, program, return_route, route};

fn assert_snapshot(name: &str, output: &str) {
    let path = Path::new("tests/operator/overviews").join(name);
    if std::env::var_os("MQBRIDGE_WRITE_REFERENCE").is_some() {
        fs::write(&path, output).unwrap();
    }
    assert!(output == fs::read_to_string(&path).unwrap(), "{} differs from:\n{output}", path.display());
    // A problem of the configuration stays on one line, as a compiler's does.
    let wide = output.lines().find(|line| line.chars().count() > 100 && !line.contains(": warning: "));
    assert_eq!(wide, None);
}

/// Returns a folder with the three routes of the default template.
fn starter() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    assert!(mqbridge(&["new", "--broker", NO_BROKER]).current_dir(&folder).output().unwrap().status.success());
    folder
}

/// Runs `script` with the program as `$P`, and returns both output streams in their order.
fn screen(folder: &TempDir, script: &str) -> String {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{script} 2>&1")]).env("P", program()).env("MQBRIDGE_CONFIG", "mqbridge.toml");
    String::from_utf8(shell.current_dir(folder).stdin(Stdio::null()).output().unwrap().stdout).unwrap()
}

#[test]
fn check_with_3_routes() {
    assert_snapshot("check-3.txt", &screen(&starter(), r#""$P" check"#));
    assert_snapshot("check-3-verbose.txt", &screen(&starter(), r#""$P" check --verbose"#));
}

#[test]
fn check_with_30_routes_prints_only_each_route_the_warnings_and_a_verdict() {
    let folder = starter();
    let write = |name: &str, text: String| fs::write(folder.path().join("routes").join(name), text).unwrap();
    for name in (1..=24).map(|number| format!("shop-{number:02}")) {
        write(&format!("{name}.toml"), route(&name, "shops", &name, "", ""));
    }
    let transactional =
        |name| return_route(name, &format!(r"DIRECT=OS:win01\private$\{name}"), "", "delivery = 'transactional'");
    write("invoices.toml", format!("shared = true{}", route("invoices", "x", "k", "transactional = true", "")));
    write("payments.toml", transactional("payments"));
    write("receipts.toml", format!("shared = true\n{}", transactional("receipts")));
    write("audit.toml.txt", String::new());
    let output = screen(&folder, r#""$P" check"#);
    assert_snapshot("check-30.txt", &output);
    assert_eq!(screen(&folder, r#""$P" check --verbose"#).matches("\npromise ").count(), 5);
    let last_screen: Vec<_> = output.lines().rev().collect();
    assert!(last_screen.len() <= 40, "{output}");
    assert!(last_screen[0].starts_with("OK: the configuration is valid, with 30 routes and 1 warning"));
    assert!(last_screen[2].starts_with("routes/audit.toml.txt: warning: "));
    assert_eq!(last_screen.iter().filter(|line| line.ends_with(", in order within a priority")).count(), 30);
}

#[test]
fn the_promise_follows_the_settings() {
    let folder = starter();
    screen(&folder, r#"printf '[machines.win02]\nuser = "u"\npassword = "p"\n' >> mqbridge.toml"#);
    let from_msmq = |from, to| route("it", "x", "k", from, to);
    for (route, expected) in [
        (from_msmq("transactional = true", ""), "overtaken within its priority only\n       if a second bridge"),
        (
            from_msmq("transactional = true", "transactional_order = false"),
            "overtaken within its priority only\n       if the broker rejects",
        ),
        (from_msmq("machine = 'win02'\nexclusive = false", ""), "it: at least once, in any order\n"),
        (
            return_route("q", r"DIRECT=OS:win01\q", "", "delivery = 'express'"),
            "it: best effort, in order within a priority\n",
        ),
    ] {
        fs::write(folder.path().join("routes/it.toml"), route).unwrap();
        let output = screen(&folder, r#""$P" route explain it"#);
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn a_failed_check_ends_with_its_errors_and_says_which_part_has_failed() {
    let folder = starter();
    let output = screen(&folder, r#""$P" check --online"#);
    let last: Vec<_> = output.lines().rev().collect();
    assert!(last[0].starts_with("FAILED: the configuration is valid, but"), "{output}");
    assert!(last[1].starts_with("mqbridge: connector rabbit: "), "{output}");
    fs::write(folder.path().join("routes/echo.toml"), "[").unwrap();
    let output = screen(&folder, r#""$P" check --online"#);
    assert!(output.ends_with("\nFAILED: correct the errors above, and check again\n"), "{output}");
}

#[test]
fn only_a_terminal_gets_colours() {
    let folder = starter();
    let on_terminal = |command: &str| {
        screen(&folder, &format!("SHELL=/bin/sh TERM=xterm NO_COLOR= CLICOLOR=1 script -qc '{command}' /dev/null"))
    };
    assert!(on_terminal(r#""$P" check"#).contains("\n\u{1b}[32mOK: "));
    for command in [r#""$P" check | cat"#, r#"NO_COLOR=1 "$P" check"#] {
        let plain = on_terminal(command);
        assert!(plain.contains("\nOK: ") && !plain.contains('\u{1b}'), "{plain}");
    }
}

/// Returns the answer of a healthy bridge. A real one would have other times and counts in each run.
fn healthy(from_msmq: &[String], to_msmq: &[&str]) -> Value {
    let routes = from_msmq.iter().map(|name| {
        json!({
            "name": name, "queue": name, "format_names": [], "connector": "rabbit", "state": "forwarding",
            "received_messages": 0, "duplicates": 0, "confirmed_messages": 0, "rejected_messages": 0,
            "dead_lettered_messages": 0, "queue_messages": 0, "queue_bytes": 0, "queue_oldest_seconds": 0,
        })
    });
    let return_routes = to_msmq.iter().map(|name| {
        json!({
            "name": name, "queue": name, "connector": "rabbit", "state": "forwarding", "duplicates": 0,
            "destination": format!(r"DIRECT=OS:win01\private$\{name}"), "received_messages": 0, "rejected_messages": 0,
        })
    });
    let names = from_msmq.iter().map(String::as_str).chain(to_msmq.iter().copied());
    let balances = names.zip(1_u64..).map(|(name, number)| {
        let count = number.pow(7) % 1_000_003;
        json!({ "route": name, "accepted": count, "delivered": count, "waiting": 0, "kept": 0, "discarded": 0 })
    });
    let guid = "b6bc16c9-b403-4457-9d6a-e5b7d04ebb54";
    json!({
        "queue_manager": { "name": "bridge01", "guid": guid, "version": "1.2.3", "listen": ["[::]:1801"], "uptime_s": 7200 },
        "ready": true, "rejected_without_route": 0, "queues": [], "problems": [],
        "routes": routes.collect::<Value>(), "return_routes": return_routes.collect::<Value>(),
        "balances": balances.collect::<Value>(),
        "connectors": [{ "name": "rabbit", "state": "up", "peer": "rabbit1:5672", "attempt": 0 }],
        "sessions": [{ "peer": "192.0.2.7:50112", "source_machine": "992fdb96-0086-4d26-8727-e0bc3dc12f2d", "role": "acceptor", "age_s": 90, "received_messages": 129 }],
    })
}

fn status(answer: &Value) -> String {
    let folder = starter();
    fs::create_dir(folder.path().join("state")).unwrap();
    let listener = UnixListener::bind(folder.path().join("state/admin.sock")).unwrap();
    let line = json!({ "ok": answer });
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        BufReader::new(&stream).read_line(&mut String::new()).unwrap();
        writeln!(stream, "{line}").unwrap();
    });
    screen(&folder, r#""$P" status"#)
}

fn marked(output: &str) -> Vec<&str> {
    output.lines().filter_map(|line| line.strip_prefix("! ")?.split(' ').next()).collect()
}

#[test]
fn status_with_3_routes() {
    assert_snapshot("status-3.txt", &status(&healthy(&["echo".into(), "orders".into()], &["to-win01"])));
}

#[test]
fn status_with_30_routes_marks_the_one_with_failed_messages_and_not_the_standby() {
    let shops: Vec<_> = (1..=27).map(|number| format!("shop-{number:02}")).collect();
    let mut answer = healthy(&shops, &["laboratory-results-north", "payments", "receipts"]);
    answer["balances"][16] =
        json!({ "route": "shop-17", "accepted": 905, "delivered": 900, "waiting": 0, "kept": 5, "discarded": 0 });
    answer["queues"] =
        json!([{ "name": r"private$\shop-17;failed", "kind": "sub-queue", "messages": 5, "bytes": 6120 }]);
    answer["problems"] = json!([{
        "kind": "set-aside", "text": "5 failed messages that the bridge could not forward", "routes": ["shop-17"],
        "remedy": "mqbridge queue failed shows why; fix the cause, then replay them, or purge them for good",
    }]);
    let bridge = |name, role| json!({ "name": name, "guid": "", "role": role });
    answer["bridges"] = json!({ "receipts": [bridge("bridge01", "standby"), bridge("bridge02", "active")] });
    let output = status(&answer);
    assert_snapshot("status-30.txt", &output);
    assert_eq!(marked(&output), ["shop-17"]);
    assert!(crate::harness::terminal::words(&output).contains(" receipts standby "));
}

#[test]
fn neither_advice_nor_failed_messages_in_an_exchange_mark_a_route() {
    let mut answer = healthy(&["orders".into()], &["payments", "receipts"]);
    answer["balances"][0]["kept"] = 1.into();
    answer["problems"] = json!([
        { "kind": "broker-setting", "text": "", "routes": ["orders", "payments"] },
        { "kind": "destination-failing", "text": "", "sending_routes": ["receipts"] },
    ]);
    assert_eq!(marked(&status(&answer)), ["receipts"]);
}
