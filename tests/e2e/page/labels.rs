//! No HTTP response of the bridge contains a message label or part of a body, however the message fails.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use msmq::wire::{UserMessage, WideText};
use serde_json::json;
use testkit::{PortBlock, ProtonBroker, SharedBroker};

use crate::harness::process::{TIMEOUT, mqbridge, route, until};
use crate::harness::sender::{deliver, message};
use crate::harness::setup::Setup;

const SECRET: &str = "Salary";
const PATHS: [&str; 7] =
    ["/status.json", "/senders.json", "/set-aside.json", "/history.json", "/metrics", "/readyz", "/livez"];

struct HttpFixture {
    setup: Setup,
    address: SocketAddr,
    _ports: PortBlock,
}

impl HttpFixture {
    fn new(uri: &str, routes: &[(&str, &str)]) -> Self {
        let ports = PortBlock::claim().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        Self {
            setup: Setup::with_broker(uri, &format!("[http]\nlisten = \"{address}\""), routes),
            address,
            _ports: ports,
        }
    }

    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    /// Waits until the response contains `text`, asserting meanwhile that no response contains the secret.
    fn wait_for(&self, path: &str, text: &str) {
        until(text, || {
            let is_there = self.get(path).contains(text);
            for answer in PATHS.map(|path| self.get(path)) {
                assert!(!answer.to_lowercase().contains(&SECRET.to_lowercase()), "{answer}");
            }
            is_there
        });
    }

    fn command(&self, arguments: &[&str]) -> String {
        String::from_utf8(mqbridge(arguments).arg("--config").arg(self.setup.config()).output().unwrap().stdout)
            .unwrap()
    }
}

fn labelled(queue: &str, ordinal: u32) -> UserMessage {
    let mut message = message(queue, ordinal);
    message.properties.label = Some(WideText::from_text(&format!("\"it's\" {SECRET} für {SECRET}")));
    message
}

#[test]
fn reasons_show_neither_a_label_nor_a_part_of_a_body() {
    let aside = |key| route("aside", "", key, "", "[on_failure]\nunroutable = ';failed'");
    let converting = route("bodies", "", "nowhere", "", "body = 'json'\nbody_policy = 'set-aside'");
    let stuck = route("stuck", "", "orders.{label}", "", "");
    let routes = [("stuck", &*stuck), ("aside", &aside("orders.{label}")), ("bodies", &converting)];
    let served = HttpFixture::new(&SharedBroker::uri().unwrap(), &routes);
    let bridge = served.setup.spawn();
    let mut xml = message("bodies", 3);
    xml.properties.set_body(format!("<?xml version='1.0' encoding='{SECRET}'?><a/>").into(), 0);
    deliver(bridge.address, &[labelled("stuck", 1), labelled("aside", 2), xml]);
    served.wait_for("/readyz", r#"NO_ROUTE, exchange "", routing key "…""#);
    served.wait_for("/status.json", r#"routing key \"…\""#);
    served.wait_for("/set-aside.json", "no queue was found for it");
    served.wait_for("/set-aside.json", "it was rejected");
    // The local `status` command does show the label.
    until("status has the key", || served.command(&["status"]).contains(SECRET));
    assert!(bridge.stop().success());

    // The stored reason must stay redacted after the template changes.
    fs::write(served.setup.path().join("routes/aside.toml"), aside("fixed")).unwrap();
    let _bridge = served.setup.spawn();
    served.wait_for("/set-aside.json", "no queue was found for it");
}

mod on_proton {
    use super::*;

    #[test]
    fn an_address_of_amqp_1_0_is_hidden() {
        let broker = ProtonBroker::running().unwrap();
        broker.order(&json!({ "queue": "q" })).unwrap();
        let route = "[from]\nqueue = 'private$\\stuck'\n[to]\nconnector = 'rabbit'\naddress = 'orders.{label}'\n";
        let served = HttpFixture::new(&broker.uri(), &[("stuck", route)]);
        served.setup.edit("amqp091", "amqp10");
        let bridge = served.setup.spawn();
        deliver(bridge.address, &[labelled("stuck", 1)]);
        served.wait_for("/status.json", "amqp:not-found");
        until("status has the address", || served.command(&["status"]).contains(SECRET));
    }
}
