//! Messages that Qpid Proton publishes with AMQP 1.0, and that RabbitMQ converts for a route that consumes with 0-9-1.

use std::process::Command;

use msmq::wire::{DeliveryMode, MessageId, UserMessage, WideText};
use test_support::body_encoders::utf16;
use testkit::{ProtonBroker, Release, SharedBroker};

use crate::bodies::stdout;
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, return_route};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;
use crate::text_readers::Program;

const REQUEST: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";

#[test]
fn rabbitmq_3_converts_messages_that_windows_gets_as_they_were_published() {
    if Release::of_this_run() != Release::Packaged {
        return testkit::skip("rabbitmq-3", &"the shared broker of this run is RabbitMQ 4");
    }
    check(&SharedBroker::uri().unwrap(), "/amq/queue/");
}

#[test]
fn rabbitmq_4_converts_messages_that_windows_gets_as_they_were_published() {
    let Some(uri) = testkit::require("rabbitmq-4", SharedBroker::newest_uri()) else { return };
    check(&uri, "/queues/");
}

fn check(uri: &str, address_prefix: &str) {
    let Some(()) = testkit::require("qpid-proton", ProtonBroker::install_if_missing()) else { return };
    let Some(program) = Program::compile() else { return };
    let queue = unique("converted");
    runtime().block_on(async { Publisher::connect(uri).await.declare(&queue, None).await });
    let route = return_route(&queue, r"DIRECT=OS:win01\private$\q", "", "");
    let setup = Setup::with_broker(uri, RETURNING, &[("back", &route)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let (url, address) = (uri.trim_end_matches("/%2f"), format!("{address_prefix}{queue}"));
    stdout(Command::new("/usr/bin/python3").args(["tests/e2e/converted_messages/publish.py", url, &address]));

    let messages = machine.wait_for(7);
    assert!(messages.iter().all(|message| message.delivery == DeliveryMode::Recoverable), "{messages:?}");
    let bodies: Vec<_> = messages.iter().map(|it| (&it.properties.body[..], it.properties.body_type)).collect();
    let (long, wide) = ([b'x'; 300], utf16("Käse"));
    let expected = [(&long[..], 30), ("Käse".as_bytes(), 0), (&wide, 8), (b"\0\xff", 0), (b"\0\x53\x77", 0), (b"", 0)];
    assert_eq!(bodies[1..], expected);
    assert_eq!(program.read("XmlMessageFormatter", &messages[0].properties), "Käse Чай");
    let long = &messages[1].properties;
    assert_eq!((long.label.as_ref().map(WideText::to_text).as_deref(), long.app_specific), (Some("long"), 7));
    let correlation = |message: &UserMessage| MessageId::from_wire(message.properties.correlation_id).to_text();
    assert_eq!([&messages[5], &messages[6]].map(correlation), [format!(r"{REQUEST}\0"), format!(r"{REQUEST}\5")]);
    let refusal = bridge.wait_for_event("delivery_refused");
    assert!(refusal["reason"].as_str().unwrap().contains("such as a map"), "{refusal}");
    assert!(bridge.stop().success());
}
