//! Failed messages as an operator sees them: by route and reason, with one way to select them.

use std::process::Stdio;

use msmq::wire::{UserHeader, UserMessage};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::commands::QueueCommandFixture;
use crate::harness::process::{NO_BROKER, mqbridge, route, until};
use crate::harness::sender::{deliver, message, message_to};
use crate::harness::setup::Setup;
use crate::harness::terminal::words;

const ORDERS: &str = r"private$\orders";
const REFUSED: &str = "system$;refused";

/// Starts a bridge whose route `invoices` refuses every message that is not transactional.
fn start(settings: &str) -> QueueCommandFixture {
    let routes = [("orders", ""), ("invoices", "transactional = true")];
    let routes = routes.map(|(name, from)| (name, route(name, "x", "x", from, "")));
    let routes = routes.each_ref().map(|(name, text)| (*name, text.as_str()));
    QueueCommandFixture::of(Setup::with_broker(NO_BROKER, settings, &routes))
}

/// Fails messages 1 to 3 on `invoices`, the last as a dead letter, 4 and 5 without a route, and 6 and 7 on `orders`.
fn with_failures() -> QueueCommandFixture {
    let bridge = start("");
    let queues = ["invoices", "invoices", "invoices", "ordrs", "ordrs", "orders", "orders", "orders"];
    let mut messages: Vec<_> = queues.into_iter().zip(1..).map(|(queue, ordinal)| message(queue, ordinal)).collect();
    messages[2].user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
    deliver(bridge.process.address, &messages);
    bridge.ok(&["queue", "move", ORDERS, r"private$\orders;failed", "--limit", "2"]);
    bridge
}

fn ordinals(bridge: &QueueCommandFixture, selection: &[&str]) -> Vec<u32> {
    let rows = bridge.json(&[&["queue", "peek", "--json"], selection].concat());
    let ordinal = |row: &Value| crate::harness::orders_route::ordinal(row["message_id"].as_str().unwrap());
    let mut ordinals: Vec<_> = rows.as_array().unwrap().iter().map(ordinal).collect();
    ordinals.sort_unstable();
    ordinals
}

#[test]
fn failed_messages_are_counted_and_found_by_route_and_reason() {
    let bridge = with_failures();
    let summary = bridge.json(&["queue", "failed", "--json"]);
    let groups = summary["groups"].as_array().unwrap().iter().map(|group| json!([group["route"], group["messages"]]));
    assert_eq!(json!(groups.collect::<Vec<_>>()), json!([["invoices", 3], ["orders", 2], [null, 2]]), "{summary}");
    let text = bridge.ok(&["queue", "failed"]);
    assert!(text.contains("moved by an operator") && text.contains("7 failed messages"), "{text}");
    assert_eq!(text.matches(" failed --config /").count(), 3, "a pasted command must reach this bridge: {text}");

    // An unquoted id loses its backslash in a shell.
    let id = format!("id={}", message("orders", 4).id()).replace('\\', "");
    for (selection, expected) in [
        (&[][..], &[1, 2, 3, 4, 5, 6, 7][..]),
        (&["refused"], &[1, 2, 4, 5]),
        (&["deadletter"], &[3]),
        (&["invoices"], &[1, 2, 3]),
        (&["Orders"], &[6, 7]),
        (&["failed", "--where", "route=-"], &[4, 5]),
        (&["--where", "reason=TRANSACTIONAL", "--where", "label=message 2"], &[2]),
        (&["--where", &id], &[4]),
        (&["refused", "--where", "newer_than=1h", "--limit", "3"], &[1, 2, 4]),
        (&[ORDERS, "--where", "route=orders"], &[8]),
    ] {
        assert_eq!(ordinals(&bridge, selection), expected, "{selection:?}");
    }
    let (_, _, said) = bridge.run(&["queue", "peek", "--where", "route=invoices", "--limit", "1"]);
    assert!(said.contains("2 messages more"), "{said}");

    let replayed = bridge.ok(&["queue", "replay", "orders"]);
    assert!(replayed.contains(r"2 to private$\orders"), "{replayed}");
    let moved = bridge.ok(&["queue", "move", "refused", "orders", "--where", r"origin=private$\ordrs"]);
    assert!(moved.starts_with("2 messages"), "{moved}");
    assert_eq!((ordinals(&bridge, &[]), bridge.depth(ORDERS)), (vec![1, 2, 3], 5));
}

#[test]
fn a_purge_deletes_only_the_selected_messages() {
    let bridge = with_failures();
    let id = format!("id={}", message("invoices", 2).id());
    let dry = bridge.ok(&["queue", "purge", REFUSED, "--where", &id, "--dry-run"]);
    assert!(dry.starts_with("1 message, ") && dry.contains("would be removed"), "{dry}");
    assert_eq!(ordinals(&bridge, &[]), [1, 2, 3, 4, 5, 6, 7]);
    bridge.ok(&["queue", "purge", REFUSED, "--where", &id, "--yes"]);
    bridge.ok(&["queue", "purge", "orders", "--where", "reason=operator", "--limit", "1", "--yes"]);
    assert_eq!((ordinals(&bridge, &[]), bridge.depth(ORDERS)), (vec![1, 3, 4, 5, 7], 1));

    // For a route that pulls, the same words delete the messages that wait.
    let (code, _, said) = bridge.run(&["queue", "purge", "orders", "--yes"]);
    assert!(code == 1 && said.contains("failed --where route=orders") && said.contains(ORDERS), "{said}");
    for unset in ["reason=", "route=", "id="] {
        assert_ne!(bridge.run(&["queue", "purge", "failed", "--where", unset, "--yes"]).0, 0, "{unset}");
    }
    bridge.ok(&["queue", "move", ORDERS, r"private$\orders;trial", "--dry-run"]);
    assert!(!bridge.ok(&["queue", "list"]).contains("trial"), "a dry run creates nothing");
    let file = bridge.path("none.jsonl");
    for command in [
        &["failed"][..],
        &["peek"],
        &["replay"],
        &["purge", "failed", "--yes"],
        &["move", "failed", "orders"],
        &["export", "failed", file.to_str().unwrap()],
    ] {
        let (code, _, said) = bridge.run(&[&["queue"], command, &["--where", "reason=no such words"]].concat());
        assert!(code == 0 && said.contains("no message matches --where"), "{command:?}: {said}");
    }
    assert_eq!(ordinals(&bridge, &[]), [1, 3, 4, 5, 7]);
}

#[test]
fn a_route_and_a_queue_of_one_name_are_not_confused() {
    let public = route("orders", "x", "x", "", "").replace(r"private$\orders", "orders");
    let bridge = QueueCommandFixture::of(Setup::with_broker(NO_BROKER, "", &[("orders", &public)]));
    deliver(bridge.process.address, &[1, 2].map(|ordinal| message_to(r"OS:bridge01\orders", ordinal)));
    bridge.ok(&["queue", "move", "orders", "orders;failed", "--limit", "1"]);
    assert_eq!(ordinals(&bridge, &["orders"]), [2], "the released meaning");
    let (code, _, said) = bridge.run(&["queue", "purge", "orders", "--where", "older_than=0s", "--yes"]);
    assert!(code == 1 && said.contains(r"'.\orders'"), "{said}");
    assert!(
        bridge.ok(&["queue", "purge", r".\orders", "--where", "label=message 2", "--yes"]).starts_with("1 message")
    );
    assert!(bridge.ok(&["queue", "replay", "orders"]).starts_with("1 message"));
    assert!(bridge.ok(&["queue", "purge", "orders", "--yes"]).starts_with("1 message"));
}

#[test]
fn an_export_of_all_failed_messages_returns_each_to_its_queue() {
    let bridge = with_failures();
    let (file, before) = (bridge.path("failed.jsonl"), bridge.json(&["queue", "peek", "--json"]));
    assert!(bridge.ok(&["queue", "export", "failed", file.to_str().unwrap()]).starts_with("7 messages"));
    assert!(bridge.ok(&["queue", "purge", "failed", "--yes"]).starts_with("7 messages"));
    assert!(bridge.ok(&["queue", "import", "failed", file.to_str().unwrap()]).starts_with("7 messages"));
    assert_eq!(bridge.json(&["queue", "peek", "--json"]), before);
    let part = bridge.path("part.jsonl");
    let exported = bridge.ok(&["queue", "export", "invoices", part.to_str().unwrap(), "--limit", "2"]);
    assert!(exported.starts_with("2 messages"), "{exported}");
}

#[test]
fn an_interrupted_command_says_how_far_it_got() {
    let bridge = start("");
    deliver(bridge.process.address, &(1..=600).map(|ordinal| message("orders", ordinal)).collect::<Vec<_>>());
    bridge.ok(&["queue", "move", ORDERS, r"private$\orders;failed"]);
    let replay = || {
        let (before, mut command) = (bridge.depth(ORDERS), mqbridge(&["queue", "replay", "orders", "--rate", "5"]));
        let child = command.arg("--config").arg(bridge.setup.config()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = child.spawn().unwrap();
        until("it has begun", || bridge.depth(ORDERS) >= before + 2);
        child
    };
    let child = replay();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let output = child.wait_with_output().unwrap();
    let [out, said] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.code() == Some(1) && said.contains("interrupted"), "{said}");
    assert!(out.starts_with(&format!("{} messages, ", bridge.depth(ORDERS))), "{out}");

    let child = replay();
    bridge.process.signal("KILL");
    let said = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
    assert!(said.contains("replayed before that: ") && said.contains(" or more"), "{said}");
}

#[test]
fn a_move_of_expired_messages_fails_as_a_replay_does() {
    let bridge = start("");
    // An imported packet can be older than its time limit.
    let file = bridge.path("order.bin");
    let mut old = message("orders", 1);
    (old.user.sent_time, old.user.time_to_be_received) = (old.user.sent_time - 7200, 3600);
    std::fs::write(&file, old.to_packet().unwrap()).unwrap();
    let (_, out, said) = bridge.run(&["queue", "import", ORDERS, file.to_str().unwrap()]);
    assert!(out.starts_with("0 messages") && said.contains("from.ignore_expiry"), "{out}{said}");
    bridge.ok(&["queue", "import", r"private$\orders;failed", file.to_str().unwrap()]);
    for command in [&["queue", "replay", "orders"][..], &["queue", "move", "failed", "orders"]] {
        let (code, out, said) = bridge.run(command);
        assert!(code == 1 && (out.clone() + &said).contains("because its time limit has passed"), "{out}{said}");
    }
}

#[test]
fn the_log_names_every_discarded_message() {
    let orders = route("orders", "x", "x", "", "");
    let setup = Setup::with_broker(NO_BROKER, "[store]\nrefused_quota = 0", &[("orders", &orders)]);
    setup.edit("repeat_limit = 100000", "");
    let bridge = QueueCommandFixture::of(setup);
    let messages: Vec<_> = (1..=300).map(|ordinal| message("ordrs", ordinal)).collect();
    deliver(bridge.process.address, &messages);
    let logged = || {
        let lines = bridge.process.log().into_iter().filter(|line| line["event"] == "message_discarded");
        let ids = |line: Value| {
            assert_eq!(line["reason"], "keeping-off");
            line["message_id"].as_str().or(line["message_ids"].as_str()).unwrap().to_owned()
        };
        lines.map(ids).collect::<Vec<_>>()
    };
    let expected: Vec<_> = messages.iter().map(UserMessage::id).map(|id| id.to_string()).collect();
    until("all ids", || logged().join(" ") == expected.join(" "));
    assert!(logged().len() < 100, "a line has many ids");
}

#[test]
fn status_has_one_line_for_each_route() {
    let routes: Vec<_> = (0..30).map(|number| format!("route{number:02}")).collect();
    let texts: Vec<_> = routes.iter().map(|name| route(name, "x", "x", "", "")).collect();
    let files: Vec<_> = routes.iter().zip(&texts).map(|(name, text)| (name.as_str(), text.as_str())).collect();
    let mut bridge = QueueCommandFixture::of(Setup::with_broker(NO_BROKER, "", &files));
    deliver(bridge.process.address, &[message("route07", 1), message("route07", 2)]);
    let QueueCommandFixture { process, setup } = bridge;
    assert!(process.stop().success());
    bridge = QueueCommandFixture::of(setup);
    let status = bridge.ok(&["status"]);
    let report: Vec<_> = status.lines().skip_while(|line| !line.starts_with("routes")).collect();
    for route in &routes {
        assert_eq!(report.iter().filter(|line| line.contains(route)).count(), 1, "{status}");
    }
    assert!(words(&status).contains(" waits for broker 2 - 2 - - "), "{status}");
    assert!(report.len() < 42, "{status}");
}

#[test]
fn status_and_log_no_longer_count_messages_that_have_been_replayed() {
    let bridge = start("");
    let refuse = |queue, ordinals: std::ops::Range<u32>| {
        deliver(bridge.process.address, &ordinals.map(|ordinal| message(queue, ordinal)).collect::<Vec<_>>());
    };
    let kept = || {
        let status = crate::harness::process::status(&bridge.setup);
        status["balances"].as_array().unwrap().iter().map(|it| it["kept"].as_u64().unwrap()).sum::<u64>()
    };
    let status = || words(&bridge.run(&["status"]).1);
    let wait_for = |event: &str, cause: &str| {
        let line = bridge.process.wait_for(|line| line["event"] == event && line["cause"].to_string().contains(cause));
        line["message"].to_string()
    };
    let add_route = |name: &str| {
        bridge.setup.write(&format!("routes/{name}.toml"), route(name, "x", "x", "", ""));
        bridge.ok(&["reload"]);
    };
    refuse("quotes", 1..21);
    wait_for("problem_opened", "quotes");
    add_route("quotes");
    assert!(status().contains("may be corrected"), "{}", status());
    std::fs::remove_file(bridge.setup.path().join("routes/quotes.toml")).unwrap();
    bridge.ok(&["reload"]);
    assert!(status().contains("add a route"), "{}", status());
    add_route("quotes");
    assert_eq!(kept(), 20);
    bridge.ok(&["queue", "replay", "quotes"]);
    assert_eq!(kept(), 0);
    wait_for("problem_closed", "quotes");

    refuse("ordrs", 21..41);
    wait_for("problem_opened", "ordrs");
    refuse("invoics", 41..51);
    bridge.ok(&["queue", "purge", "refused", "--limit", "5", "--yes"]);
    assert!(status().contains("20 messages from 127.0.0.1 failed (15 can still be replayed)"), "{}", status());
    bridge.ok(&["queue", "move", "refused", "orders", "--where", r"origin=private$\ordrs"]);
    assert_eq!(status().matches("can be replayed").count(), 1, "{}", status());
    bridge.ok(&["queue", "purge", "refused", "--yes"]);
    assert!(kept() == 0 && !status().contains("can be replayed"), "{}", status());
    add_route("ordrs");
    assert!(!wait_for("problem_closed", "ordrs").contains("replay"));
}
