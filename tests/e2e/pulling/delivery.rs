//! A backlog and later messages arrive in order and in their documented form, from both servers and over both protocols.

use lapin::types::AMQPValue;
use test_support::queued_packet::{Placement, QueueForm};
use test_support::remote_read::RemoteReadServer;
use testkit::{ScapyServer, SharedBroker};

/// A server with the queue [`ORDERS`].
trait Source {
    fn mapper(&self) -> u16;
    fn enqueue(&self, form: &QueueForm);
    fn is_empty(&self) -> bool;
}

use super::fixture::{Application, ORDERS, ORIGIN, PullSetup, order, pulling, stop, windows};
use crate::harness::broker::ReceivedDelivery;
use crate::harness::process::until;
use crate::harness::sender::now;

impl Source for RemoteReadServer {
    fn mapper(&self) -> u16 {
        self.mapper_port()
    }

    fn enqueue(&self, form: &QueueForm) {
        self.push(ORDERS, form.build());
    }

    fn is_empty(&self) -> bool {
        assert_eq!(self.violations(), [""; 0]);
        self.remaining_count(ORDERS) == 0
    }
}

impl Source for ScapyServer {
    fn mapper(&self) -> u16 {
        self.mapper_port()
    }

    fn enqueue(&self, form: &QueueForm) {
        self.push(ORDERS, &form.build()).unwrap();
    }

    fn is_empty(&self) -> bool {
        self.remaining(ORDERS).unwrap().is_empty()
    }
}

#[derive(Clone, Copy)]
enum Protocol {
    Amqp091,
    Amqp10,
}

/// More messages than a route locks at once. They have one priority, so that Windows does not reorder them.
fn backlog() -> Vec<QueueForm> {
    let large: Vec<_> = (0..4_000_000_u32).map(|at| (at.wrapping_mul(0x9E37_79B1) >> 24) as u8).collect();
    let special = [
        QueueForm { recoverable: false, extension_headers: Placement::Absent, ..order(41) },
        QueueForm { extension_headers: Placement::Behind, ..order(42) }.decrypted(),
        order(43).over_http(),
        QueueForm::new(44, large),
        order(45).signed(&[1; 128], b"not a certificate"),
        QueueForm::new(46, ""),
    ];
    (1..=40).map(order).chain(special).collect()
}

/// Transactional messages whose sequence numbers have gaps, as when another reader has taken some.
fn later() -> Vec<QueueForm> {
    (47..=56).map(|ordinal| order(ordinal).transactional(3 * ordinal, 3 * ordinal - 1)).collect()
}

fn assert_form(message: &ReceivedDelivery, form: &QueueForm, started: u32) {
    let (id, properties) = (form.id.to_string(), &message.0.properties);
    assert_eq!(message.id(), id);
    assert!(message.body() == form.body, "the body of {id}");
    assert_eq!(properties.delivery_mode().unwrap_or(1), if form.recoverable { 2 } else { 1 }, "{id}");
    assert_eq!((*properties.timestamp(), properties.expiration()), (Some(form.sent_time.into()), &None), "{id}");
    for (name, text) in [
        ("msmq-pulled-from", ORIGIN),
        ("msmq-destination", r"DIRECT=OS:win01\private$\orders"),
        ("msmq-source-machine", &form.id.source.to_string()),
        ("msmq-label", &form.label),
    ] {
        assert_eq!(message.text(name).as_deref(), Some(text), "{name} of {id}");
    }
    for (name, flag) in [
        ("msmq-was-encrypted", form.privacy_level != 0),
        ("msmq-windows-authenticated", form.security.as_ref().is_some_and(|it| !it.signature.is_empty())),
        ("msmq-authenticated", false),
    ] {
        assert_eq!(message.flag(name), Some(flag), "{name} of {id}");
    }
    let arrived = message.number("msmq-arrived").unwrap();
    assert!((i64::from(started)..=i64::from(now())).contains(&arrived), "{arrived} of {id}");
    // Over AMQP 1.0 the table is flattened.
    let last = match message.header("msmq-transaction") {
        Some(AMQPValue::FieldTable(table)) => table.inner().get("last"),
        _ => message.header("msmq-transaction-last"),
    };
    assert_eq!(last, form.transaction.map(|_| &AMQPValue::Boolean(true)), "{id}");
}

fn drain(source: &impl Source, protocol: Protocol) {
    let uri = match protocol {
        Protocol::Amqp091 => SharedBroker::uri().unwrap(),
        Protocol::Amqp10 => SharedBroker::newest_uri().unwrap(),
    };
    let application = Application::new(&uri);
    let route = pulling(&application.exchange, "", "");
    let pull = match protocol {
        Protocol::Amqp091 => PullSetup::new(&uri, source.mapper(), &route),
        Protocol::Amqp10 => {
            let (head, _) = route.split_once("exchange =").unwrap();
            let route = format!("{head}address = '/exchanges/{}/x'", application.exchange);
            let pull = PullSetup::new(&uri, source.mapper(), &route);
            pull.edit("amqp091", "amqp10");
            pull
        }
    };
    let started = now();
    let enqueue = |forms: Vec<QueueForm>| {
        for form in &forms {
            source.enqueue(form);
        }
        forms
    };
    let expect = |forms: &[QueueForm]| {
        let received = application.receive(forms.len());
        for (message, form) in received.iter().zip(forms) {
            assert_form(message, form, started);
        }
        until("an empty queue on Windows", || source.is_empty());
        received
    };

    let backlog = enqueue(backlog());
    let bridge = pull.start();
    // An earlier reader may have published as many as it could lock.
    let marked = expect(&backlog).into_iter().filter(ReceivedDelivery::redelivered).map(|message| message.ordinal());
    assert_eq!(marked.collect::<Vec<_>>(), (1..=32).collect::<Vec<_>>());
    expect(&enqueue(later()));

    let status = pull.status_when("all confirms", |status| status["routes"][0]["confirmed_messages"] == 56);
    assert_eq!(status["pulls"][0]["pulled_messages"], 56);
    assert_eq!(status["problems"], serde_json::json!([]));
    let log = stop(bridge);
    assert!(!log.iter().any(|line| line["event"] == "pull_failed" || line["event"] == "pull_given_back"));
}

fn drain_scapy(protocol: Protocol) {
    const PACKET_PRIVACY: u8 = 6;
    let Some(server) = testkit::require("scapy", ScapyServer::running()) else { return };
    server.create_queue(ORDERS).unwrap();
    drain(&server, protocol);
    let calls = server.calls().unwrap();
    assert!(calls.iter().all(|call| call["level"] == PACKET_PRIVACY), "{calls:?}");
    assert_eq!(calls.iter().filter(|call| call["call"] == "R_EndReceive" && call["dwAck"] == 2).count(), 56);
    assert_eq!(calls.last().unwrap()["call"], "R_CloseQueue");
}

#[test]
fn a_queue_is_drained_over_amqp_0_9_1() {
    drain(&windows(), Protocol::Amqp091);
}

mod on_scapy {
    #[test]
    fn a_queue_is_drained_over_amqp_0_9_1() {
        super::drain_scapy(super::Protocol::Amqp091);
    }
}

mod on_rabbitmq4 {
    #[test]
    fn a_queue_is_drained_over_amqp_1_0() {
        super::drain(&super::windows(), super::Protocol::Amqp10);
    }

    mod on_scapy {
        use super::super::{Protocol, drain_scapy};

        #[test]
        fn a_queue_is_drained_over_amqp_1_0() {
            drain_scapy(Protocol::Amqp10);
        }
    }
}
