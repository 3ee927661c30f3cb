//! Machine-readable command output: with `--json`, standard output contains only the documented JSON.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use test_support::json_docs;
use testkit::SharedBroker;

use crate::harness::broker::{QueueConsumer, unique};
use crate::harness::process::{BridgeProcess, eventually, mqbridge, route, status};
use crate::harness::sender::{encoded, message, runtime};
use crate::harness::setup::Setup;

/// Returns a setup whose broker is unreachable, so that messages stay queued.
fn setup() -> Setup {
    let queue = |name: &str| route(name, "x", "{label}", "", "");
    Setup::with_broker("amqp://127.0.0.1:1", "", &[("orders", &queue("orders")), ("later", &queue("later"))])
}

fn json(arguments: &[&str]) -> (i32, Value, String) {
    let output = mqbridge(arguments).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"));
    (output.status.code().unwrap(), value, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn commands_report_their_results_as_json() {
    let setup = setup();
    let file = setup.config();
    let config = file.to_str().unwrap();
    let told = |arguments: &[&str]| {
        let (code, value, errors) = json(&[arguments, &["--json", "--config", config]].concat());
        assert_eq!(code, 0, "{arguments:?}: {errors}");
        value
    };
    let of = |value: &Value, keys: &[&str]| {
        for key in keys {
            assert!(value.get(key).is_some(), "no {key} in {value}");
        }
    };
    let checked = told(&["check", "--verbose"]);
    assert_eq!((&checked["errors"], &checked["done"]), (&0.into(), &true.into()), "{checked}");
    assert_eq!(checked["routes"], serde_json::json!(["later", "orders"]));
    let explained = told(&["route", "explain", r"DIRECT=OS:bridge01\private$\orders", "--label", "l"]);
    assert_eq!(explained["names"][0]["example"]["routing_key"], "l", "{explained}");
    let made = told(&["init"]);
    assert_eq!((&made["identity"], &made["store"]), (&"made".into(), &"made".into()));
    assert_eq!(told(&["init"])["key"], "kept");
    let (code, version, _) = json(&["version", "--json"]);
    assert_eq!((code, &version["version"]), (0, &env!("CARGO_PKG_VERSION").into()));

    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let (code, sent, errors) = json(&["send", "--port", &port, "--to", to, "--count", "50", "--json"]);
    assert_eq!((code, &sent["messages"]), (0, &50.into()), "{errors}");
    assert_eq!(sent["taken_by"], made["guid"]);
    let explain = |name: &str| told(&["route", "explain", name])["names"][0].clone();
    let report = status(&setup);
    let routes = report["routes"].as_array().unwrap();
    let orders = routes.iter().find(|route| route["name"] == "orders").unwrap();
    let private = orders["format_names"][0].as_str().unwrap();
    assert_eq!(explain(private)["route"]["name"], "orders");

    let orders = r"private$\orders";
    let exported = setup.path().join("orders.jsonl");
    let exported = exported.to_str().unwrap();
    let export = told(&["queue", "export", orders, exported]);
    assert_eq!((&export["messages"], &export["unreadable"]), (&50.into(), &0.into()), "{export}");
    let moved = told(&["queue", "move", orders, r"private$\orders;kept", "--dry-run"]);
    assert_eq!((&moved["moved"]["messages"], &moved["dry_run"]), (&50.into(), &true.into()), "{moved}");
    let imported = told(&["queue", "import", orders, exported]);
    of(&imported, &["queue", "file", "bytes", "unfit", "exported_from", "exported_at"]);
    assert_eq!((&imported["messages"], &imported["duplicates"]), (&50.into(), &50.into()), "{imported}");
    let purged = told(&["queue", "purge", orders, "--yes"]);
    assert_eq!(purged["removed"]["messages"], 100, "{purged}");
    let (code, refused, _) =
        json(&["route", "explain", r"DIRECT=OS:bridge01\private$\ordres", "--json", "--config", config]);
    assert_eq!((code, &refused["names"][0]["example"]["class"]), (1, &"NACK_BAD_DST_Q".into()), "{refused}");
    assert!(bridge.stop().success());
    // With the bridge stopped, the command reads the files and gives the same answer.
    assert_eq!(explain(private)["route"]["name"], "orders");

    of(&told(&["key", "rotate"]), &["key_file", "former_file", "former"]);
    of(&told(&["key", "show"]), &["key", "published", "former"]);
    assert_eq!(told(&["key", "retire", "--former", "1"])["remains_in"], Value::Null);
    of(&told(&["key", "new-cert"]), &["file", "md5", "owner"]);
    let key = setup.path().join("new.pem");
    let (code, new, _) = json(&["key", "new", key.to_str().unwrap(), "--json"]);
    assert_eq!((code, &new["file"]), (0, &key.to_str().unwrap().into()));
}

#[test]
fn explaining_local_queues_needs_no_machine_name_and_reports_messages_without_a_route() {
    let setup = setup();
    let file = setup.config();
    let config = file.to_str().unwrap();
    let explain = |name: &str| {
        let (code, told, _) = json(&["route", "explain", name, "--json", "--config", config]);
        (code, told["names"][0].clone())
    };
    let (code, told) = explain(r"private$\orders");
    assert_eq!((code, &told["route"]["name"]), (0, &"orders".into()), "{told}");
    let (code, told) = explain(r".\orders");
    assert_eq!((code, &told["example"]["outcome"]), (1, &"unknown-queue".into()), "{told}");
    let failures = told_failures(&explain(r"private$\orders").1);
    assert!(failures.iter().any(|line| line.contains("full") && line.contains("the route retries")), "{failures:?}");

    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let to = r"DIRECT=TCP:127.0.0.1\private$\later";
    assert_eq!(json(&["send", "--port", &port, "--to", to, "--count", "3", "--json"]).0, 0);
    std::fs::remove_file(setup.path().join("routes/later.toml")).unwrap();
    assert_eq!(json(&["reload", "--json", "--config", config]).0, 0);
    let (code, told) = explain(r"DIRECT=OS:bridge01\PRIVATE$\Later");
    let because = told["because"].as_str().unwrap();
    assert!(code == 1 && because.contains("wait in it (messages: 3)"), "{told}");
    assert_eq!(told["example"]["why"], because, "in words, too");
    assert!(bridge.stop().success());
}

fn told_failures(told: &Value) -> Vec<String> {
    let lines = told["failures"].as_array().unwrap().iter();
    lines.map(|line| format!("{}: {}", line["what"], line["is"])).collect()
}

/// Commands whose JSON is checked in `tests/domain` (which has Active Directory), in `tapping.rs`, or in
/// `tests/operator`.
const COMPARED_ELSEWHERE: &[&str] =
    &["directory register", "directory verify", "receive", "route rehearse", "route resend", "tap"];

#[test]
fn every_command_prints_the_documented_json() {
    let queue = |name: &str| route(name, "x", "{label}", "", "");
    let setup = Setup::with_broker(
        "amqp://127.0.0.1:1",
        "[directory]\nkind = \"file\"",
        &[("orders", &queue("orders")), ("later", &queue("later"))],
    );
    let (file, folder) = (setup.config(), setup.path().to_owned());
    let config = file.to_str().unwrap();
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let compared = RefCell::new(BTreeSet::new());
    // `condition` selects the row of the documented table, and `expected` is the exit code.
    let run = |command: &str, arguments: &[&str], condition: &str, expected: i32| {
        let mut words: Vec<_> = command.split(' ').collect();
        words.extend(arguments);
        if !["new", "send", "decode --report", "version", "key new", "route import"].contains(&command) {
            words.extend(["--config", config]);
        }
        words.push("--json");
        let (code, printed, errors) = json(&words);
        assert_eq!(code, expected, "{words:?}: {errors}");
        json_docs::compare(command, condition, &printed);
        compared.borrow_mut().insert(command.to_owned());
        printed
    };
    std::fs::write(path("directory.toml"), "").unwrap();
    run("check", &[], "", 0);
    run("init", &[], "", 0);
    run("init", &["--id", "c778ca24-7c5a-4060-80c0-aeee428d53ae"], "--id", 0);
    run("id", &[], "", 0);
    run("version", &[], "", 0);
    run("new", &[&path("first")], "", 0);
    run("key new", &[&path("new.pem"), "--public", &path("new.pub")], "", 0);
    run("key new-cert", &[], "", 0);
    run("key rotate", &[], "", 0);
    run("key show", &[], "", 0);
    assert_eq!(run("id", &[], "", 0)["former_keys"].as_array().unwrap().len(), 1);
    run("key retire", &["--former", "1"], "", 0);
    let machine = ["a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a", "--name", "win01", "--address", "10.1.2.3"];
    run("directory add-machine", &[&machine[..], &["--key-file", &path("new.pub")]].concat(), "", 0);
    run("directory public-key", &["win01"], "", 0);
    run("directory add-cert", &["win01", &path("state/qm-cert.der")], "", 0);
    run("directory check", &[], "", 0);
    run("directory show", &[], "", 0);
    std::fs::write(path("packet"), encoded(&message("orders", 1))).unwrap();
    // The other fields of a decoded packet depend on its kind.
    let (code, decoded, errors) = json(&["decode", &path("packet"), "--json"]);
    let fields = ["kind", "offset", "length", "properties"].map(|name| decoded[0].get(name).is_some());
    assert_eq!((code, fields), (0, [true; 4]), "{errors}: {decoded}");
    compared.borrow_mut().insert("decode".to_owned());
    run("decode --report", &[&path("packet")], "", 0);
    std::fs::write(path("inventory"), r#"{"machine": "win01", "queues": []}"#).unwrap();
    run("route import", &[&path("inventory"), "--dry-run"], "", 0);

    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let sent = run("send", &["--port", &port, "--to", to, "--count", "3"], "", 0);
    assert!(sent["first"].as_str().unwrap().ends_with(r"\1") && sent["final_acknowledgment"].is_null(), "{sent}");
    run("status", &[], "", 0);
    let explained = run("route explain", &[to, "--label", "l"], "", 0);
    assert_eq!(explained["names"][0]["verdict"], "taken");
    let explained = run("route explain", &[r"DIRECT=OS:bridge01\private$\none"], "", 1);
    assert_eq!(explained["names"][0]["verdict"], "refused");
    run("queue list", &[], "", 0);
    let orders = r"private$\orders";
    run("queue move", &[orders, r"private$\orders;kept", "--limit", "1"], "", 0);
    run("queue peek", &[orders], "", 0);
    assert!(run("queue peek", &[r"private$\orders;kept"], "", 0)[0]["set_aside_at"].is_string());
    assert_eq!(run("queue failed", &[], "", 0)["groups"][0]["route"], "orders");
    assert_eq!(run("queue replay", &[r"private$\orders;kept"], "", 0)["replayed"]["messages"], 1);
    run("queue export", &[orders, &path("orders.jsonl")], "", 0);
    run("queue import", &[orders, &path("orders.jsonl")], "", 0);
    run("queue purge", &[orders, "--yes"], "", 0);
    run("store verify", &[], "", 0);
    run("store backup", &[&path("backup.tar")], "", 0);
    run("reload", &[], "", 0);
    run("key rotate", &[], "", 0);
    run("reload", &[], "private key", 0);
    run("reload", &["--log-level", "debug"], "--log-level", 0);

    // The help text recommends `jq -r '.problems[].shown'`.
    std::fs::write(path("routes/orders.toml"), route("orders", "x", "{label}", "quoto = 1", "").trim_start()).unwrap();
    let faulty = run("reload", &[], "", 78);
    let (checked, shown) = (run("check", &[], "", 78), &faulty["problems"][0]);
    assert_eq!((&faulty["taken"], &faulty["log_level"]), (&false.into(), &Value::Null));
    assert_eq!(faulty["problems"].as_array().unwrap().len(), 1, "{faulty}");
    let (at, text) = (shown["file"].as_str().unwrap(), shown["text"].as_str().unwrap());
    let in_one_line = format!("{at}:3: from.quoto: {text}");
    assert_eq!((shown["shown"].as_str(), shown["line"].as_u64()), (Some(in_one_line.as_str()), Some(3)), "{faulty}");
    let problem =
        checked["problems"].as_array().unwrap().iter().find(|problem| problem["severity"] == "error").unwrap();
    assert_eq!((&problem["text"], &problem["line"]), (&shown["text"], &shown["line"]), "{checked}");
    assert_eq!((&checked["done"], checked["errors"].as_u64()), (&false.into(), Some(1)), "{checked}");
    assert_eq!((&checked["queue_manager"], &faulty["warnings"]), (&Value::Null, &serde_json::json!([])));
    assert!(bridge.stop().success());
    std::fs::remove_file(path("routes/orders.toml")).unwrap();
    run("store salvage", &[], "", 0);
    std::fs::remove_dir_all(path("state")).unwrap();
    run("store restore", &[&path("backup.tar")], "", 0);

    let compared = compared.into_inner();
    let left: Vec<_> = json_docs::commands().into_iter().filter(|command| !compared.contains(command)).collect();
    assert_eq!(left, COMPARED_ELSEWHERE, "every command of the table was run");
}

#[test]
fn send_reports_a_message_as_read_after_its_final_acknowledgment() {
    let uri = SharedBroker::uri().unwrap();
    let sink = unique("waited");
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let setup = Setup::with_broker(&uri, "", &[("orders", &route("orders", &sink, "x", "transactional = true", ""))]);
    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let wait = ["--delivery", "transactional", "--wait-final", "--timeout", "2m", "--json"];
    let (code, sent, errors) = json(&[&["send", "--port", &port, "--to", to], &wait[..]].concat());
    assert_eq!((code, &sent["final_acknowledgment"]), (0, &"ACK_RECEIVE".into()), "{errors}");
    json_docs::compare("send", "", &sent);
    assert!(bridge.stop().success());
}

/// The user needs this count to resend the remaining messages.
#[test]
fn a_disconnected_send_reports_how_many_were_acknowledged() {
    let setup = setup();
    let bridge = setup.spawn();
    let port = bridge.address.port().to_string();
    let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
    let many = ["send", "--port", &port, "--to", to, "--count", "1000000", "--timeout", "10m"];
    let sender = mqbridge(&many).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    // Wait for several windows, so that the sender has received some acknowledgments.
    eventually("hundreds are stored", || (waiting(&setup) > 500).then_some(()));
    bridge.kill();
    let Output { status, stderr, .. } = sender.wait_with_output().unwrap();
    let said = String::from_utf8(stderr).unwrap();
    assert_eq!(status.code(), Some(1), "{said}");
    let (count, why) = said
        .strip_prefix("mqbridge: ")
        .and_then(|said| said.split_once(" of 1000000 messages were acknowledged; "))
        .unwrap_or_else(|| panic!("{said}"));
    let acknowledged: u64 = count.parse().unwrap();
    assert!(acknowledged > 100 && !why.trim().is_empty(), "{said}");
    let bridge = setup.spawn();
    assert!(waiting(&setup) >= acknowledged, "{} of {acknowledged} are there", waiting(&setup));
    assert!(bridge.stop().success());
}

/// Returns the queue depth of the route `orders`.
fn waiting(setup: &Setup) -> u64 {
    let report = status(setup);
    let orders = report["routes"].as_array().unwrap().iter().find(|route| route["name"] == "orders").unwrap();
    orders["queue_messages"].as_u64().unwrap()
}

/// A bridge with 20 queued messages, for running commands in a pseudo-terminal.
struct TerminalFixture {
    setup: Setup,
    _bridge: BridgeProcess,
}

const ORDERS: &str = r"private$\orders";

impl TerminalFixture {
    fn new() -> Self {
        let setup = setup();
        let bridge = setup.spawn();
        let port = bridge.address.port().to_string();
        let to = r"DIRECT=TCP:127.0.0.1\private$\orders";
        let sent = mqbridge(&["send", "--port", &port, "--to", to, "--count", "20"]).output().unwrap();
        assert!(sent.status.success());
        Self { setup, _bridge: bridge }
    }

    /// Runs a `queue` subcommand in a terminal, with `behind` appended to the shell line and `answer` as input. Returns
    /// the terminal output and the exit code.
    fn types(&self, command: &[&str], behind: &str, answer: &str) -> (String, i32) {
        let (program, config) = (mqbridge(&[]).get_program().to_string_lossy().into_owned(), self.setup.config());
        let words = [&[&program, "queue"][..], command, &["--config", config.to_str().unwrap()]].concat();
        let line = words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" ") + behind;
        // `script` runs the command in a pseudo-terminal and copies its output.
        let mut script = Command::new("script");
        script.args(["-qec", &line, "/dev/null"]).current_dir(self.setup.path());
        // Use a terminal type that supports progress bars, regardless of the test environment.
        script.env("TERM", "xterm");
        let mut script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        script.stdin.take().unwrap().write_all(answer.as_bytes()).unwrap();
        let shown = script.wait_with_output().unwrap();
        (String::from_utf8(shown.stdout).unwrap(), shown.status.code().unwrap())
    }

    fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.setup.path().join(name)).unwrap()
    }
}

#[test]
fn progress_is_shown_at_a_terminal_and_nowhere_else() {
    let terminal = TerminalFixture::new();
    let kept = r"private$\orders;kept";
    for (command, done) in [
        (&["export", ORDERS, "a.jsonl"][..], "20 messages, "),
        (&["move", ORDERS, kept], "20 messages, "),
        (&["import", ORDERS, "a.jsonl"], "20 messages, "),
        (&["purge", kept, "--yes"], "20 messages, "),
    ] {
        let (shown, code) = terminal.types(command, " > stdout", "");
        assert_eq!(code, 0, "{command:?}: {shown}");
        assert!(shown.contains("of 20 messages") && shown.contains("left"), "{command:?}: {shown:?}");
        let said = terminal.file("stdout");
        assert!(said.starts_with(done) && said.lines().count() == 1, "{command:?}: {said:?}");
    }
    let (shown, code) = terminal.types(&["export", ORDERS, "b.jsonl"], " 2> stderr", "");
    assert!(code == 0 && !shown.contains("of 20 messages"), "{shown:?}");
    assert_eq!(terminal.file("stderr"), "");
}

#[test]
fn purge_removes_nothing_without_confirmation() {
    let terminal = TerminalFixture::new();
    for answer in ["n\n", "\n", "yeah\n"] {
        let (shown, code) = terminal.types(&["purge", ORDERS], "", answer);
        assert!(
            shown.contains(r"permanently remove 20 messages from private$\orders? [y/N] "),
            "{answer:?}: {shown:?}"
        );
        assert!(code == 1 && shown.contains("nothing was removed"), "{answer:?}: {shown:?}");
        assert_eq!(waiting(&terminal.setup), 20, "{answer:?}");
    }
    let (shown, code) = terminal.types(&["purge", ORDERS], "", "y\n");
    assert!(code == 0 && shown.contains("20 messages, "), "{shown:?}");
    assert_eq!(waiting(&terminal.setup), 0);
}
