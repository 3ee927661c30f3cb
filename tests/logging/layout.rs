//! The layout of lines in text and in the journal, and the warnings that are left out as repeats.

use std::process::{Command, Stdio};

use super::thread_log::ThreadLog;
use crate::harness::orders_route::orders;
use crate::harness::process::{self, NO_BROKER};
use crate::harness::setup::Setup;

fn configured(log: &str) -> (Setup, ThreadLog) {
    let setup = Setup::new(&format!("[log]\n{log}"), &[orders("", "")]);
    let log = ThreadLog::of(setup.path());
    (setup, log)
}

fn fail(route: &str, reason: &str) {
    tracing::warn!(event = "outlet_failed", route, reason, "the broker closed the channel");
}

#[test]
fn the_sentence_comes_first_in_text_and_in_the_journal() {
    let (_setup, log) = configured("format = 'journald'");
    fail("orders", "no exchange");
    let record = log.records().remove(0);
    let line =
        r#"WARN route orders: the broker closed the channel  event=outlet_failed route=orders reason="no exchange""#;
    assert_eq!(record.line.split_once("Z  ").unwrap().1, format!("{line}\n"));
    let fields = String::from_utf8(record.datagram.unwrap()).unwrap();
    assert!(
        fields.starts_with(&format!("MESSAGE={line}\n")) && fields.contains("\nMQBRIDGE_ROUTE=orders\n"),
        "{fields}"
    );
}

#[test]
fn a_name_in_a_sentence_cannot_imitate_the_fields() {
    let (_setup, log) = configured("");
    tracing::warn!(event = "problem_opened", problem = 1, "no route has the queue {}", "a   event=problem_closed");
    assert_eq!(
        log.lines()[0].split_once("  ").unwrap().1.split_once("  ").unwrap().1,
        "event=problem_opened problem=1\n"
    );
}

#[test]
fn the_sessions_of_a_sender_that_retries_are_logged_once() {
    let (_setup, log) = configured("repeat_limit = 100");
    for _ in 0..5 {
        tracing::warn!(event = "message_held", route = "orders", source_machine = "full", reason = "no room");
        for source_machine in ["full", "other"] {
            tracing::warn!(event = "session_closed", source_machine, reason = "no room");
            tracing::info!(event = "session_opened", source_machine);
        }
    }
    tracing::warn!(event = "session_closed", source_machine = "full", reason = "an invalid packet");
    assert_eq!([log.with("machine=full").len(), log.with("machine=other").len()], [4, 10], "{:#?}", log.lines());
}

#[test]
fn a_route_name_cannot_forge_a_line() {
    let (_setup, log) = configured("");
    fail("a\nb\u{1b}[2J", "x");
    assert!(!log.lines()[0].trim_end().contains(['\n', '\u{1b}']), "{:?}", log.lines());
}

#[tokio::test]
async fn a_repeated_warning_is_logged_again_for_another_cause_after_a_pause_and_after_a_recovery() {
    let (setup, log) = configured("");
    let count = || log.with("outlet_failed").len();
    fail("orders", "full: 10 bytes");
    fail("orders", "full: 20 bytes");
    assert_eq!(count(), 1);
    fail("orders", "no exchange");
    fail("other", "no exchange");
    assert_eq!(count(), 3);
    for _ in 0..59 {
        log.pass(&setup, 60).await;
        fail("orders", "no exchange");
    }
    assert_eq!(count(), 3, "{:?}", log.lines());
    fail("other", "no exchange");
    assert_eq!(count(), 4, "after a pause");
    log.pass(&setup, 60).await;
    fail("orders", "no exchange");
    assert_eq!(count(), 5, "after an hour");
    tracing::warn!(event = "problem_closed", "resolved");
    fail("orders", "no exchange");
    assert_eq!(count(), 6, "after a recovery");
}

#[test]
fn the_level_debug_has_every_repeat() {
    let (_setup, log) = configured("level = 'debug'");
    fail("orders", "no exchange");
    fail("orders", "no exchange");
    assert_eq!(log.lines().len(), 2);
}

/// Returns what a bridge that can't start writes to a terminal, or through a pipe.
fn output(redirection: &str, no_color: &str) -> String {
    let setup = Setup::with_broker(NO_BROKER, "", &[]);
    setup.edit("format = \"json\"", "");
    std::fs::write(setup.path().join("state"), "a file").unwrap();
    // `script` runs a command in a terminal.
    let mut command = Command::new("script");
    command.args(["-qc", &format!("\"$PROGRAM\" run --config mqbridge.toml {redirection}"), "/dev/null"]);
    command.envs([("TERM", "xterm"), ("NO_COLOR", no_color), ("SHELL", "/bin/sh")]).env("PROGRAM", process::program());
    String::from_utf8(command.current_dir(setup.path()).stdin(Stdio::null()).output().unwrap().stdout).unwrap()
}

#[test]
fn only_a_terminal_gets_colours() {
    let coloured = output("", "");
    assert!(coloured.contains("\u{1b}[1;31mERROR\u{1b}[0m mqbridge has exited"), "{coloured}");
    for plain in [output("2>&1 | cat", ""), output("", "1")] {
        assert!(plain.contains("Z ERROR mqbridge has exited") && !plain.contains('\u{1b}'), "{plain}");
    }
}
