//! `from.ledger` as an operator meets it: the configuration, `check --online`, and the pilot's takeover.

use std::fs;

use serde_json::Value;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::{PortBlock, SharedBroker};

use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, return_route, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;
use crate::harness::terminal::finish;

const TRANSACTIONAL: &str = "delivery = 'transactional'";

fn shared(queue: &str, ledger: &str) -> String {
    return_route(queue, DESTINATION, &format!("acknowledge = 'confirmed'\nledger = '{ledger}'"), TRANSACTIONAL)
}

/// Adds up the takeovers in a log. One crash leads to several if Windows answers faster than the broker redelivers.
pub(crate) fn resent(log: &[Value]) -> u64 {
    log.iter().filter(|line| line["event"] == "takeover_finished").map(|line| line["count"].as_u64().unwrap()).sum()
}

#[test]
fn check_says_what_a_ledger_needs() {
    let amqp10 = "[connectors.bus]\ntype = 'amqp10'\nuris = ['amqp://127.0.0.1:1']";
    for (text, expected) in [
        (shared("q", "l").replace("rabbit", "bus"), "is a RabbitMQ stream"),
        (shared("q", ""), "1 to 255 bytes"),
        (shared("q", "q"), r#"such as "q.ledger""#),
        (shared("q", "l").replace(TRANSACTIONAL, ""), r#"to.delivery = "transactional""#),
        (shared("q", "l").replace("confirmed", "safe"), r#"write acknowledge = "confirmed""#),
    ] {
        let setup = Setup::with_broker(NO_BROKER, amqp10, &[("it", &text)]);
        let (code, said) = finish(mqbridge(&["check", "--config"]).arg(setup.config()));
        assert!(code == 78 && said.contains("from.ledger: ") && said.contains(expected), "{text}: {said}");
    }
}

#[test]
fn one_line_makes_a_route_shared() {
    let check = |route: &str, arguments: &[&str]| {
        let setup = Setup::with_broker(NO_BROKER, "[addresses]\nwin01 = '127.0.0.1:1'", &[("it", route)]);
        let (code, said) = finish(mqbridge(arguments).arg("--config").arg(setup.config()));
        (code, said.replace(setup.path().to_str().unwrap(), ""))
    };
    let (plain, long) = (return_route("q", DESTINATION, "", TRANSACTIONAL), shared("q", "q.ledger"));
    let short = format!("shared = true\n{plain}");
    assert_eq!(
        check(&short, &["check", "--verbose"]),
        check(&format!("required = false\n{long}"), &["check", "--verbose"])
    );
    let promise = "lost only\n       if it equals an earlier one and has no unique message-id\n    or if a limit of";
    for command in [&["check", "--verbose"][..], &["route", "explain", DESTINATION]] {
        assert!(check(&short, command).1.contains(promise), "{command:?}");
        assert!(check(&plain, command).1.contains("With shared = true"), "{command:?}");
        let json: Value = serde_json::from_str(&check(&short, &[command, &["--json"]].concat()).1).unwrap();
        assert_eq!(
            json["promises"]["it"]["reordering"],
            serde_json::json!(["other-consumer", "delayed-retry", "route-changed"])
        );
    }

    let inbound = "shared = true\n[from]\nqueue = 'private$\\q'\n[to]\nconnector = 'rabbit'\nexchange = 'e'";
    let written_out = inbound.replace("shared = true\n[from]", "[from]\nacknowledge = 'confirmed'");
    assert_eq!(
        check(inbound, &["check", "--verbose"]),
        check(&format!("{written_out}\n[on_failure]\nrefused = 'exchange:refused'"), &["check", "--verbose"])
    );
    for (route, expected) in [
        (short.replace("[to]", "acknowledge = 'safe'\n[to]"), "from.acknowledge: a shared route leaves each message"),
        (short.replace(DESTINATION, "{reply_to}"), "shared: a shared route consumes only while"),
    ] {
        let (code, said) = check(&route, &["check", "--verbose"]);
        assert!(code == 78 && said.contains(expected), "{said}");
    }
}

#[test]
fn a_copied_route_file_needs_a_ledger_of_its_own() {
    let check = |ledger| {
        let setup =
            Setup::with_broker(NO_BROKER, "", &[("first", &shared("a", "l")), ("second", &shared("b", ledger))]);
        finish(mqbridge(&["check", "--config"]).arg(setup.config()))
    };
    let (code, said) = check("l");
    assert!(code == 78 && said.contains(r#"from.ledger: "l" is also the ledger of route "first""#), "{said}");
    assert_eq!(check("other").0, 0);
}

#[test]
fn check_online_opens_the_ledger() {
    let (uri, queue, other) = (SharedBroker::uri().unwrap(), unique("ledger"), unique("ledger"));
    let declaring = |route| format!("declare = true\n{route}");
    let check = |route: &str| {
        let setup = Setup::with_broker(&uri, "[addresses]\nwin01 = '127.0.0.1:1'", &[("it", route)]);
        finish(mqbridge(&["check", "--online", "--verbose", "--config"]).arg(setup.config())).1
    };
    let ledger = format!("{queue}.ledger");
    assert!(check(&shared(&queue, &ledger)).contains("cannot open the shared ledger"));
    let said = check(&declaring(shared(&queue, &ledger)));
    assert!(said.contains("creates if missing: stream") && !said.contains("cannot open the shared"), "{said}");

    let creator =
        Setup::with_broker(&uri, "", &[("it", &declaring(return_route(&other, DESTINATION, "", "")))]).spawn();
    creator.wait_for_event("route_forwarding");
    assert!(check(&declaring(shared(&queue, &other))).contains("it must be a queue of the type stream"));
}

/// Follows "A takeover" in `docs/pilot.md`.
#[test]
fn the_takeover_of_the_pilot_delivers_each_message_once() {
    let (uri, queue, folder) = (SharedBroker::uri().unwrap(), unique("takeover"), tempfile::tempdir().unwrap());
    let (windows, ports) = (ReferenceReceiver::start(OrderAckMode::Withheld), PortBlock::claim().unwrap());
    let (file, listen) = (|name| folder.path().join(name), format!("127.0.0.1:{}", ports.port(0)));
    let new =
        finish(mqbridge(&["new", "--template", "pilot", "--broker", &uri, "--listen", &listen]).arg(folder.path()));
    assert_eq!(new.0, 0, "{}", new.1);
    fs::remove_dir_all(file("routes")).unwrap();
    fs::create_dir(file("routes")).unwrap();
    let route = fs::read_to_string(file("takeover/pilot-takeover.toml")).unwrap();
    fs::write(file("routes/takeover.toml"), route.replace("= \"pilot", &format!("= \"{queue}"))).unwrap();
    fs::write(file("directory.toml"), windows.directory()).unwrap();
    fs::write(file("mqbridge.toml"), fs::read_to_string(file("mqbridge.toml")).unwrap() + "[log]\nformat = 'json'")
        .unwrap();

    let bridge = BridgeProcess::start(&file("mqbridge.toml"));
    bridge.wait_for_event("route_forwarding");
    runtime().block_on(async {
        let client = Publisher::connect(&uri).await;
        for number in 1..=200_u32 {
            let properties = lapin::BasicProperties::default().with_message_id(number.to_string().into());
            let (key, options) = (format!("{queue}-takeover").into(), lapin::options::BasicPublishOptions::default());
            let published =
                client.channel.basic_publish("".into(), key, options, &number.to_be_bytes(), properties).await;
            published.unwrap().await.unwrap();
        }
    });
    until("they are sent", || windows.state().highest == 200);
    bridge.kill();
    fs::rename(file("state"), file("state.old")).unwrap();
    windows.state().order_acks = OrderAckMode::Timer;
    let bridge = BridgeProcess::start(&file("mqbridge.toml"));
    until("all are resent", || resent(&bridge.log()) == 200);
    assert!(bridge.stop().success());
    assert_eq!(windows.state().accepted, (1..=200).collect::<Vec<_>>());
}
