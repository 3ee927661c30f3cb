//! Runs the `mqbridge queue` commands against a bridge process. The broker is unreachable, so messages stay queued.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::harness::process::{self, NO_BROKER, mqbridge, route, until};
use crate::harness::setup::Setup;

pub(super) struct QueueCommandFixture {
    pub(super) process: process::BridgeProcess,
    pub(super) setup: Setup,
}

impl QueueCommandFixture {
    fn start() -> Self {
        Self::of(Setup::with_broker(NO_BROKER, "", &[("orders", &route("orders", "x", "x", "", ""))]))
    }

    pub(super) fn of(setup: Setup) -> Self {
        let bridge = Self { process: setup.spawn(), setup };
        until("the bridge answers", || bridge.run(&["queue", "list"]).0 == 0);
        bridge
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.setup.path().join(name)
    }

    /// Runs a command. Returns its exit code, standard output and standard error.
    pub(super) fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        let mut command = mqbridge(arguments);
        if arguments[0] != "send" {
            command.arg("--config").arg(self.path("mqbridge.toml"));
        }
        let output = command.output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub(super) fn ok(&self, arguments: &[&str]) -> String {
        let (code, out, errors) = self.run(arguments);
        assert_eq!(code, 0, "{arguments:?}: {out}{errors}");
        out
    }

    pub(super) fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.ok(arguments)).unwrap()
    }

    pub(super) fn depth(&self, queue: &str) -> u64 {
        let queues = self.json(&["queue", "list", "--json"]);
        let found = queues.as_array().unwrap().iter().find(|found| found["name"] == queue);
        found.map_or(0, |found| found["messages"].as_u64().unwrap())
    }

    fn send(&self, count: &str, label: &str) {
        let port = self.process.address.port().to_string();
        let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
        self.ok(&["send", "--to", to, "--port", &port, "--count", count, "--label", label, "--body", "b"]);
    }
}

const ORDERS: &str = r"private$\orders";
const LATER: &str = r"private$\orders;later";

#[test]
fn queue_commands_list_move_export_purge_and_import() {
    let bridge = QueueCommandFixture::start();
    bridge.send("300", "order");
    bridge.send("2", "invoice");
    let queues = bridge.json(&["queue", "list", "--json"]);
    let row = queues.as_array().unwrap().iter().find(|row| row["name"] == ORDERS).unwrap();
    assert_eq!(row["kind"], "route");
    assert_eq!(row["messages"], 302);
    assert!(row["bytes"].as_u64().unwrap() > 302 && row["oldest_age_s"].is_u64());
    assert!(bridge.ok(&["queue", "list"]).contains(ORDERS));

    let rows = bridge.json(&["queue", "peek", ORDERS, "--limit", "250", "--json"]);
    let rows = rows.as_array().unwrap();
    assert_eq!(rows.len(), 250, "more than a step at once");
    let keys: Vec<_> = rows[0].as_object().unwrap().keys().cloned().collect();
    assert_eq!(
        keys,
        ["message_id", "label", "class", "reason", "origin", "set_aside_at", "bytes", "sent_at", "delivery"]
    );
    assert!(rows[0]["set_aside_at"].is_null(), "nobody has: {}", rows[0]);
    assert!(bridge.ok(&["queue", "peek", ORDERS]).lines().count() == 20);
    for (limit, left) in [(&["--limit", "301"][..], "1 message more"), (&["--json"], "282 messages more")] {
        let (_, _, said) = bridge.run(&[&["queue", "peek", ORDERS], limit].concat());
        assert_eq!(said, format!("mqbridge: {left} in {ORDERS}; use --limit to show more\n"));
    }
    assert_eq!(bridge.run(&["queue", "peek", ORDERS, "--limit", "302"]).2, "", "all are shown");
    assert_eq!(bridge.json(&["queue", "peek", r"system$;deadletter", "--json"]), Value::Array(Vec::new()));

    let dry = bridge.ok(&["queue", "move", ORDERS, LATER, "--where", "label=invoice", "--dry-run"]);
    assert!(dry.starts_with("2 messages, ") && dry.contains("would be moved"), "{dry}");
    let began = jiff::Timestamp::now().as_second();
    let moved = bridge.ok(&["queue", "move", ORDERS, LATER, "--where", "label=invoice"]);
    assert!(moved.starts_with("2 messages, "), "{moved}");
    assert_eq!((bridge.depth(ORDERS), bridge.depth(LATER)), (300, 2));
    let shown = bridge.ok(&["queue", "peek", LATER]);
    let row = &bridge.json(&["queue", "peek", LATER, "--json"])[0];
    let set_aside: jiff::Timestamp = row["set_aside_at"].as_str().unwrap().parse().unwrap();
    let now = jiff::Timestamp::now().as_second();
    assert!((began..=now).contains(&set_aside.as_second()), "it was just now: {row}");
    assert!(shown.contains(&format!("from {ORDERS} at {set_aside}: moved by an operator\n")), "{shown}");
    let status = bridge.json(&["status", "--json"]);
    assert_eq!(status["routes"][0]["set_aside_messages"], 2);
    assert!(crate::harness::terminal::words(&bridge.ok(&["status"])).contains(" 302 - 300 2 - "));

    let file = bridge.path("orders.jsonl");
    let file = file.to_str().unwrap();
    bridge.ok(&["queue", "export", ORDERS, file]);
    assert_eq!(bridge.depth(ORDERS), 300, "they stay");
    let (code, _, errors) = bridge.run(&["queue", "export", ORDERS, file]);
    assert_eq!(code, 1);
    assert!(errors.contains("already exists"), "{errors}");

    let (code, _, errors) = bridge.run(&["queue", "purge", ORDERS]);
    assert_eq!(code, 1);
    assert!(errors.contains("--yes"), "{errors}");
    assert_eq!(bridge.depth(ORDERS), 300, "nobody was asked");
    assert!(bridge.ok(&["queue", "purge", ORDERS, "--yes"]).starts_with("300 messages, "));
    assert_eq!(bridge.depth(ORDERS), 0);

    let before = std::fs::read(file).unwrap();
    let damaged = bridge.path("damaged.jsonl");
    let mut bytes = before.clone();
    let place = bytes.len() / 2;
    bytes[place] = if bytes[place] == b'A' { b'B' } else { b'A' };
    std::fs::write(&damaged, bytes).unwrap();
    let (code, _, errors) = bridge.run(&["queue", "import", ORDERS, damaged.to_str().unwrap()]);
    assert_eq!(code, 1);
    assert!(errors.contains("is damaged") && errors.contains("nothing was imported"), "{errors}");
    assert_eq!(bridge.depth(ORDERS), 0);

    assert!(bridge.ok(&["queue", "import", ORDERS, file]).starts_with("300 messages, "));
    assert_eq!(bridge.depth(ORDERS), 300);
    let (code, _, errors) = bridge.run(&["queue", "import", ORDERS, file]);
    assert_eq!((code, bridge.depth(ORDERS)), (0, 600));
    assert!(errors.starts_with("300 of them were already in the queue"), "{errors}");
    // An import followed by an export reproduces the same records.
    bridge.ok(&["queue", "purge", ORDERS, "--yes"]);
    bridge.ok(&["queue", "import", ORDERS, file]);
    let again = bridge.path("again.jsonl");
    bridge.ok(&["queue", "export", ORDERS, again.to_str().unwrap()]);
    assert_eq!(records(&again), records(Path::new(file)));
}

/// Returns the lines of an export file without its header and trailer.
fn records(file: &Path) -> Vec<String> {
    let lines: Vec<String> = std::fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
    lines[1..lines.len() - 1].to_vec()
}

#[test]
fn invalid_queue_commands_print_a_clear_error() {
    let bridge = QueueCommandFixture::start();
    for (arguments, code, part) in [
        (
            &["queue", "peek", r"private$\ordres"][..],
            1,
            r"there is no queue private$\ordres (did you mean 'private$\orders'?); see mqbridge queue list",
        ),
        (&["queue", "peek", "faild"], 1, "there is no queue faild (did you mean failed?)"),
        (&["queue", "move", ORDERS, r"private$\other"], 1, r"there is no queue private$\other"),
        (
            &["queue", "move", ORDERS, LATER, "--where", "lable=x"],
            2,
            "unknown field \"lable\"; use one of id, route, reason",
        ),
        (&["queue", "purge", r"private$\nothing", "--yes"], 1, "there is no queue"),
        (&["queue", "import", ORDERS, "/nonexistent"], 1, "/nonexistent can't be read"),
        (&["queue", "import", ORDERS, "Cargo.toml"], 1, "is not a file of mqbridge queue export"),
        (&["queue", "export", ORDERS, "/nonexistent/x"], 1, "/nonexistent/x can't be written"),
    ] {
        let (exit, _, errors) = bridge.run(arguments);
        assert_eq!(exit, code, "{arguments:?}: {errors}");
        assert!(errors.contains(part), "{arguments:?}: {errors}");
    }
}

#[test]
fn commands_refuse_a_list_of_queues_as_destination() {
    const ONE: &str = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let (bridge, list) = (QueueCommandFixture::start(), format!("{ONE},{ONE}"));
    let port = bridge.process.address.port().to_string();
    for arguments in [
        &["send", "--port", &port, "--to", &list][..],
        &["send", "--port", &port, "--to", ONE, "--response-queue", &list],
        &["send", "--port", &port, "--to", ONE, "--admin-queue", &list],
        &["queue", "move", "system$;deadletter", r"outgoing:DIRECT=OS:a.invalid\q,DIRECT=OS:b.invalid\q"],
    ] {
        let (code, _, errors) = bridge.run(arguments);
        assert!(code != 0 && errors.contains(" list"), "{arguments:?}: {errors}");
    }
    assert_eq!(bridge.depth(ORDERS), 0);
    assert!(!bridge.ok(&["queue", "list"]).contains(','));
}
