//! Parsing of the command line, and its error messages.

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use mqbridge::internals::commands::send::{Delivery, Lifetime};
use mqbridge::internals::commands::{Cli, Command, Exit};
use mqbridge::internals::security::Cipher;

fn parse(arguments: &[&str]) -> Result<Command, String> {
    let arguments = std::iter::once("mqbridge").chain(arguments.iter().copied());
    Cli::try_parse_from(arguments).map(|cli| cli.command).map_err(|error| error.to_string())
}

#[test]
fn the_definitions_agree_with_each_other() {
    Cli::definition().debug_assert();
}

#[test]
fn invalid_selections_are_reported() {
    for (arguments, expected) in [
        (&["move", "a"][..], "<TO>"),
        (&["move", "a", "b", "--where", "older_than=5"], "the unit is missing"),
        (&["move", "a", "b", "--rate", "0"], "0 is not in 1.."),
        (&["peek", "a", "--limit", "0"], "0 is not in 1.."),
        (&["export", "a"], "<FILE>"),
    ] {
        let error = parse(&[&["queue"][..], arguments].concat()).unwrap_err();
        assert!(error.contains(expected), "{expected} is not in {error}");
    }
}

#[test]
fn commands_find_their_configuration() {
    let Ok(Command::Check(check)) = parse(&["check", "--config", "c.toml", "--online"]) else { panic!("check") };
    assert_eq!((check.config.config.as_path(), check.online), (Path::new("c.toml"), true));
    let Ok(Command::Run(run)) = parse(&["run"]) else { panic!("run") };
    assert_eq!((run.config.config.as_path(), run.require_state), (Path::new("/etc/mqbridge/mqbridge.toml"), false));
    let Ok(Command::Status(status)) = parse(&["status", "--json"]) else { panic!("status") };
    assert!(status.json);
    let Ok(Command::Decode(decode)) = parse(&["decode", "-"]) else { panic!("decode") };
    assert_eq!((decode.file.as_path(), decode.json), (Path::new("-"), false));
}

#[test]
fn a_message_can_be_described_in_full() {
    let arguments = r"send --to DIRECT=OS:bridge01\private$\orders --label order --body x --body-type 0x1011 --delivery express
        --priority 7 --correlation-id {C778CA24-7C5A-4060-80C0-AEEE428D53AE}\17 --response-queue DIRECT=OS:me\private$\r
        --admin-queue PUBLIC=a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a --app-specific 4294967295 --time-to-reach-queue 4d
        --sign alice.pem,alice.der --sender s-1-5-21-1-2-3-1104 --encrypt AES256,bridge01.pem
        --time-to-be-received infinite --extension-file e --count 5 --timeout 500ms";
    let Ok(Command::Send(send)) = parse(&arguments.split_whitespace().collect::<Vec<_>>()) else { panic!("send") };
    assert_eq!(send.to.to_string(), r"DIRECT=OS:bridge01\private$\orders");
    assert_eq!((send.label.as_str(), send.body.as_deref(), send.body_type), ("order", Some("x"), 0x1011));
    assert_eq!((send.delivery, send.priority, send.app_specific, send.count), (Delivery::Express, 7, u32::MAX, 5));
    assert_eq!(send.correlation_id.unwrap().to_string(), r"c778ca24-7c5a-4060-80c0-aeee428d53ae\17");
    assert_eq!(send.time_to_reach_queue, Lifetime::For(Duration::from_hours(96)));
    assert_eq!(send.sign.unwrap().certificate, Path::new("alice.der"));
    assert_eq!(send.sender.unwrap().to_string(), "S-1-5-21-1-2-3-1104");
    assert_eq!(send.encrypt.unwrap().cipher, Cipher::Aes256);
    assert_eq!(send.time_to_be_received, Lifetime::Infinite);
    assert_eq!(send.timeout, Duration::from_millis(500));

    let Ok(Command::Send(send)) = parse(&["send", "--to", r"DIRECT=OS:b\q"]) else { panic!("send") };
    assert_eq!((send.delivery, send.priority, send.count), (Delivery::Recoverable, 3, 1));
    assert_eq!((send.timeout, send.wait_final), (Duration::from_secs(30), false));

    let transactional = ["send", "--to", r"DIRECT=OS:b\q", "--delivery", "transactional", "--wait-final"];
    let Ok(Command::Send(send)) = parse(&transactional) else { panic!("send") };
    assert_eq!((send.delivery, send.wait_final), (Delivery::Transactional, true));
}

#[test]
fn invalid_message_options_are_reported() {
    let label = "x".repeat(250);
    for (arguments, expected) in [
        (vec![], "--to <FORMATNAME>"),
        (vec!["--to", "orders"], "\"orders\" is not a format name"),
        (vec!["--to", r"DIRECT=OS:b\q", "--priority", "8"], "8 is not in 0..=7"),
        (vec!["--to", r"DIRECT=OS:b\q", "--body", "x", "--body-file", "y"], "cannot be used with"),
        (vec!["--to", r"DIRECT=OS:b\q", "--timeout", "30"], "the unit is missing"),
        (vec!["--to", r"DIRECT=OS:b\q", "--label", &label], "a label has at most 249 characters, not 250"),
        (vec!["--to", r"DIRECT=OS:b\q", "--correlation-id", "17"], "GUID\\NUMBER is expected"),
        (vec!["--to", r"DIRECT=OS:b\q", "--body-type", "bytes"], "a number of 32 bits is expected"),
        (vec!["--to", r"DIRECT=OS:b\q", "--count", "0"], "0 is not in 1.."),
        (vec!["--to", r"DIRECT=OS:b\q", "--sign", "alice.pem"], "two files are expected, such as alice.pem,alice.der"),
        (vec!["--to", r"DIRECT=OS:b\q", "--sender", "S-1-5-21-1-2-3-1104x"], "is not a SID: S-1-, an authority and"),
        (vec!["--to", r"DIRECT=OS:b\q", "--encrypt", "des,b.pem"], "aes128, aes192, aes256, rc2 or rc4 and a file"),
        (vec!["--to", r"DIRECT=OS:b\q", "--encrypt", "aes256"], "such as aes256,bridge01.pem"),
    ] {
        let error = parse(&[&["send"], arguments.as_slice()].concat()).unwrap_err();
        assert!(error.contains(expected), "{expected} is not in {error}");
    }
}

#[test]
fn exit_codes_have_the_documented_values() {
    assert_eq!([Exit::Done, Exit::Failed, Exit::Usage, Exit::Configuration].map(|exit| exit as u8), [0, 1, 2, 78]);
    let arguments = |last: &str| ["mqbridge".into(), last.into()];
    assert_eq!(Cli::from_arguments(arguments("--nonsense")).map(drop), Err(Exit::Usage));
    assert_eq!(Cli::from_arguments(arguments("--version")).map(drop), Err(Exit::Done));
}

#[test]
fn the_version_says_what_was_built() {
    let (exit, out, _) = crate::harness::command::run(&["version"]);
    assert_eq!(exit, Exit::Done);
    assert!(out.starts_with(concat!("mqbridge ", env!("CARGO_PKG_VERSION"), " (commit ")), "{out}");
    assert!(out.ends_with("\nfeatures: amqp091, amqp10\n"), "{out}");
}
