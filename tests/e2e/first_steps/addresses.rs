//! The `[addresses]` section, which maps machines to network addresses.

use std::fs;

use testkit::{PortBlock, SharedBroker};

use super::declare::declaring;
use crate::harness::process::{NO_BROKER, mqbridge, return_route, route};
use crate::harness::setup::Setup;
use crate::harness::terminal::{CapturedCommand, finish, operate, receiver, send};

const GUID: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";
/// Makes timer-driven retries too slow to affect the test.
const SLOW_RETRY: &str = "retry_interval = \"10m\"\nretry_interval_max = \"10m\"";

/// Returns a setup that relays messages from `private$\in` through the broker to `destination`.
fn setup(name: &str, process: &str, destination: &str) -> Setup {
    let queue = format!("{name}-{}", std::process::id());
    let routes = [route("in", "", &queue, "", ""), return_route(&queue, destination, "", "")].map(|it| declaring(&it));
    Setup::with_broker(&SharedBroker::uri().unwrap(), process, &[("in", &routes[0]), ("out", &routes[1])])
}

fn set_addresses(setup: &Setup, lines: &str) {
    let text = fs::read_to_string(setup.config()).unwrap();
    let rest = text.split("[addresses]").next().unwrap();
    fs::write(setup.config(), format!("{rest}[addresses]\n{lines}\n")).unwrap();
}

#[test]
fn a_reload_redirects_waiting_messages_and_an_open_session() {
    let (setup, ports) = (setup("addresses", SLOW_RETRY, r"DIRECT=OS:Win01\private$\q"), PortBlock::claim().unwrap());
    let [closed, first, second] = [0, 1, 2].map(|offset| ports.port(offset));
    let (mut at_first, mut at_second) = (receiver(first), receiver(second));
    set_addresses(&setup, &format!("win01 = '127.0.0.1:{closed}'"));
    let bridge = setup.spawn();
    send(bridge.address.port(), "in", "has-waited");
    bridge.wait_for_event("outgoing_failing");

    set_addresses(&setup, &format!("WIN01 = ['127.0.0.1:{closed}', '127.0.0.1:{first}']"));
    assert!(!operate(&setup, &["reload"]).contains("restart"));
    at_first.wait_for("has-waited");

    set_addresses(&setup, &format!("win01 = '127.0.0.1:{second}'"));
    operate(&setup, &["reload"]);
    send(bridge.address.port(), "in", "has-moved");
    at_second.wait_for("has-moved");
    assert!(!at_first.text().contains("has-moved"));

    assert!(operate(&setup, &["check", "--verbose"]).contains(&format!("  connects to win01 at 127.0.0.1:{second}\n")));
    let explained = operate(&setup, &["route", "explain", r"DIRECT=OS:win01\private$\q"]);
    assert!(
        explained.contains("[addresses] lists") && explained.contains(&format!("at 127.0.0.1:{second}")),
        "{explained}"
    );
}

#[test]
fn an_entry_overrides_the_address_in_the_directory() {
    let process = format!("{SLOW_RETRY}\n[directory]\nkind = 'file'");
    let (setup, ports) =
        (setup("overrides", &process, &format!(r"PRIVATE={GUID}\0000000a")), PortBlock::claim().unwrap());
    setup.know_machine("win01", GUID.parse().unwrap(), ([127, 0, 0, 1], ports.port(0)).into());
    let address = format!("127.0.0.1:{}", ports.port(1));
    let mut machine = CapturedCommand::start(&mut mqbridge(&["receive", "--listen", &address, "--id", GUID]));
    machine.wait_for("listening");
    let bridge = setup.spawn();
    send(bridge.address.port(), "in", "by-guid");
    bridge.wait_for_event("outgoing_failing");
    set_addresses(&setup, &format!("win01 = '{address}'"));
    operate(&setup, &["reload"]);
    machine.wait_for("by-guid");
}

#[test]
fn a_wrong_entry_is_named_with_its_remedy() {
    let setup = Setup::with_broker(NO_BROKER, "", &[("in", &route("in", "x", "x", "", ""))]);
    for (lines, expected) in [
        ("win01 = '10.1.2.3:0'", "addresses.win01: \"10.1.2.3:0\" is not a valid address"),
        ("win01 = 1802", "a string or a list of strings is expected, not an integer"),
        ("win01 = []", "has no address"),
        ("win01.corp.example = '10.1.2.3'", "put a name that contains dots in quotes"),
        ("'10.1.2.3' = 'win01'", "is not a computer name"),
        ("bridge01 = '10.1.2.3'", "is a name of this bridge"),
        ("win01 = '10.1.2.3'\nWIN01 = '10.1.2.4'", "is listed twice"),
    ] {
        set_addresses(&setup, lines);
        let (code, said) = finish(mqbridge(&["check", "--config"]).arg(setup.config()));
        assert!(code == 78 && said.contains(expected) && said.contains("\n1 error"), "{lines}: {said}");
    }
}
