//! Text from other machines stays text in the output of every command.

use msmq::wire::{QueueField, WideText};
use serde_json::Value;

use crate::harness::process::{NO_BROKER, mqbridge, route, until};
use crate::harness::setup::Setup;

/// An escape sequence, line breaks, a C1 control and direction marks.
const HOSTILE: &str = "a\u{1b}[2J\r\nforged\u{9b}1m\u{202e}\u{61c}\u{2028}z";
const ORDERS: &str = r"private$\orders";

#[test]
fn no_command_prints_control_characters_or_lines_from_a_message() {
    let setup = Setup::with_broker(
        NO_BROKER,
        "[addresses]\nwin01 = '127.0.0.1:1'",
        &[("orders", &route("orders", "x", "x", "", ""))],
    );
    let bridge = setup.spawn();
    let run = |arguments: &[&str]| {
        let mut command = mqbridge(arguments);
        if !matches!(arguments[0], "send" | "decode") {
            command.arg("--config").arg(setup.path().join("mqbridge.toml"));
        }
        let output = command.output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_raw = |letter: char| letter != '\n' && letter.is_control() || "\u{202e}\u{61c}\u{2028}".contains(letter);
        assert!(!text.contains(is_raw) && !text.contains("\nforged"), "{arguments:?}: {text:?}");
        text
    };
    until("the bridge answers", || run(&["queue", "list"]).contains(ORDERS));
    // Nothing listens at the address of this machine, so the acknowledgment waits in its outgoing queue.
    let admin = format!(r"DIRECT=OS:win01\private$\{HOSTILE}");
    let (port, to) = (bridge.address.port().to_string(), format!(r"DIRECT=TCP:127.0.0.1\{ORDERS}"));
    run(&["send", "--port", &port, "--to", &to, "--admin-queue", &admin, "--label", HOSTILE, "--body", HOSTILE]);
    until("the acknowledgment waits", || run(&["queue", "list"]).contains("forged"));

    let (outgoing, unknown) = (format!("outgoing:{admin}"), format!(r"DIRECT=TCP:127.0.0.1\private$\{HOSTILE}"));
    let (packet, export) = (setup.path().join("packet"), setup.path().join("export"));
    let mut message = crate::harness::vectors::message(HOSTILE.as_bytes());
    message.properties.label = Some(WideText::from_text(HOSTILE));
    message.user.admin = QueueField::naming(&admin.parse().unwrap(), message.id().source).unwrap();
    std::fs::write(&packet, message.to_packet().unwrap()).unwrap();
    let (packet, export) = (packet.to_str().unwrap(), export.to_str().unwrap());
    for arguments in [
        &["queue", "list"][..],
        &["status"],
        &["queue", "peek", ORDERS, "--body"],
        &["queue", "peek", &unknown],
        &["queue", "move", &outgoing, "system$;deadletter", "--dry-run"],
        &["route", "explain", &unknown],
        &["route", "explain", &to, "--label", HOSTILE, "--response-queue", &admin],
        &["decode", packet, "--body"],
    ] {
        assert!(run(arguments).contains("forged"), "{arguments:?}");
        run(&[arguments, &["--json"]].concat());
    }
    run(&["send", "--port", &port, "--to", &unknown]);
    run(&["status"]);
    run(&["queue", "export", &outgoing, export]);
    run(&["queue", "import", "system$;deadletter", export]);

    let queues: Vec<Value> = serde_json::from_str(&run(&["queue", "list", "--json"])).unwrap();
    assert!(queues.iter().any(|queue| queue["name"] == outgoing), "JSON keeps the name: {queues:?}");
    assert!(run(&["queue", "purge", &outgoing, "--yes"]).contains("removed from"));
}
