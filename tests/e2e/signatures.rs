//! Transparent routes keep signatures: from MSMQ through a broker to MSMQ, over either AMQP protocol.
//!
//! Signatures are made and verified here, from MS-MQMQ 2.5, without the bridge's code for that.

mod generate;
mod renewal;
mod specification;

use std::fs;

use msmq::wire::{AckRequest, DeliveryMode, Guid, QueueField, UserHeader, UserMessage};
use serde_json::{Value, json};
use testkit::{BrokerProfile, ProtonBroker, SharedBroker};

use self::generate::{MessageGenerator, PRIVATE_ID, SignatureCase, direct, public_queue};
use self::specification::{QueueHashForm, ReferenceSignatureVersion, ReferenceSigner};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{BridgeProcess, RETURNING, eventually, mqbridge};
use crate::harness::sender::{deliver, message_to, runtime, source};
use crate::harness::setup::{Builder, Setup};

/// The queue manager that senders address. The first bridge has its name and GUID, and the second one sends to it.
const RECEIVER: &str = "win01";
const ORDERS: &str = r"DIRECT=OS:win01\private$\orders";
const TRANSPARENT: &str = "[security]\nmode = 'transparent'\n";
const CASES: u32 = 600;

fn receiver_guid() -> Guid {
    Guid::derived(Guid::NULL, RECEIVER)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AmqpProtocol {
    Amqp091,
    Amqp10,
}

/// Two bridges with a broker between them, plus the sending and receiving machines.
struct BridgeChain {
    first: BridgeProcess,
    second: BridgeProcess,
    receiver: BlockingMachine,
    /// Receives the acknowledgments.
    _sender: BlockingMachine,
    _sites: [Setup; 2],
}

/// A pair of routes: `[from]` of the first bridge, the broker's queue, and `[to]` and `[security]` of the second
/// bridge.
struct RoutePair {
    from: String,
    queue: String,
    to: String,
}

impl RoutePair {
    fn orders(queue: String, to: &str) -> Self {
        Self { from: r"queue = 'private$\orders'".to_owned(), queue, to: to.to_owned() }
    }
}

impl BridgeChain {
    fn start(uri: &str, [there, back]: [AmqpProtocol; 2], ways: &[RoutePair]) -> Self {
        let setup = |name, protocol, route: &dyn Fn(&RoutePair) -> String| {
            let routes: Vec<_> = ways.iter().map(route).collect();
            let routes: Vec<_> = ["a", "b", "c"].into_iter().zip(routes.iter().map(String::as_str)).collect();
            let setup = Builder::with_broker(uri).name(name).settings(RETURNING).routes(&routes).build();
            if protocol == AmqpProtocol::Amqp10 {
                setup.edit("amqp091", "amqp10");
            }
            setup
        };
        let first = setup(RECEIVER, there, &|RoutePair { from, queue, .. }| {
            let key = if there == AmqpProtocol::Amqp10 { "address" } else { "exchange = ''\nrouting_key" };
            format!("[from]\n{from}\n[to]\nconnector = 'rabbit'\n{key} = '{queue}'\n{TRANSPARENT}")
        });
        let second = setup("bridge02", back, &|RoutePair { queue, to, .. }| {
            format!("[from]\nconnector = 'rabbit'\nqueue = '{queue}'\n[to]\n{to}")
        });
        let mut sender = BlockingMachine::new("win-a");
        sender.switch_on();
        for setup in [&first, &second] {
            setup.know_machine("win-a", source(), sender.address());
        }
        let receiver = BlockingMachine::known_to(&second, RECEIVER);
        let directory = second.path().join("directory.toml");
        let queue = format!("[[queue]]\npath = 'win01\\public'\nguid = '{}'\n", public_queue());
        fs::write(&directory, fs::read_to_string(&directory).unwrap() + &queue).unwrap();
        let id = receiver_guid().to_string();
        let init = mqbridge(&["init", "--id", &id]).arg("--config").arg(first.config()).output().unwrap();
        assert!(init.status.success(), "{init:?}");
        Self { first: first.spawn(), second: second.spawn(), receiver, _sender: sender, _sites: [first, second] }
    }

    /// Sends messages through both bridges. Returns the received messages, sorted by ordinal.
    fn carry(&self, messages: &[UserMessage]) -> Vec<UserMessage> {
        deliver(self.first.address, messages);
        let is_loss = |line: &Value| {
            matches!(line["event"].as_str(), Some("message_refused" | "message_set_aside" | "delivery_refused"))
        };
        let mut arrived = eventually("all messages arrive", || {
            assert_eq!(self.first.log().into_iter().chain(self.second.log()).find(is_loss), None);
            Some(self.receiver.messages()).filter(|arrived| arrived.len() >= messages.len())
        });
        arrived.sort_by_key(|message| message.id().ordinal);
        arrived
    }
}

fn declared(uri: &str) -> String {
    let queue = unique("signed");
    runtime().block_on(async { Publisher::connect(uri).await.declare(&queue, None).await });
    queue
}

/// Sends generated messages to a direct, a private and a public name.
fn assert_all_signatures_hold(uri: &str, protocols: [AmqpProtocol; 2], seed: u64, mut declare: impl FnMut() -> String) {
    let names = [
        (r"queue = 'private$\orders'".to_owned(), ORDERS.to_owned()),
        (
            format!("queue = 'private$\\numbered'\nprivate_id = {PRIVATE_ID}"),
            format!(r"PRIVATE={}\{PRIVATE_ID:08X}", receiver_guid()),
        ),
        (format!("queue = 'public'\nguid = '{}'", public_queue()), format!("PUBLIC={}", public_queue())),
    ];
    let ways =
        names.map(|(from, name)| RoutePair { from, queue: declare(), to: format!("queue = '{name}'\n{TRANSPARENT}") });
    let detour = BridgeChain::start(uri, protocols, &ways);
    let (signer, mut generator) = (ReferenceSigner::new(), MessageGenerator::new(seed));
    let cases: Vec<SignatureCase> =
        (1..=CASES).map(|ordinal| generator.case(ordinal, receiver_guid(), &signer)).collect();
    let arrived = detour.carry(&cases.iter().map(|case| case.message.clone()).collect::<Vec<_>>());
    for (case, arrived) in cases.iter().zip(&arrived) {
        let SignatureCase { message, plaintext, version, form } = case;
        assert_eq!((arrived.id(), &arrived.properties.body), (message.id(), &message.properties.body));
        assert!(signer.verifies(arrived, plaintext, *version, *form), "seed {seed}: {case:?} arrived as {arrived:?}");
        // Compare the resolved names too, because identical bytes can refer to different queues.
        assert_eq!(arrived.admin_queue(), message.admin_queue(), "seed {seed}: {case:?}");
        assert_eq!(arrived.response_queue(), message.response_queue(), "seed {seed}: {case:?}");
    }
    assert_eq!(detour.second.count("delivery_refused"), 0);
}

#[test]
fn every_signed_field_passes_amqp_0_9_1() {
    let uri = SharedBroker::uri().unwrap();
    assert_all_signatures_hold(&uri, [AmqpProtocol::Amqp091; 2], 1, || declared(&uri));
}

mod on_proton {
    use super::*;

    /// A third of the generated messages are encrypted.
    fn assert_transparent(profile: BrokerProfile) {
        let broker = ProtonBroker::with_profile(profile).unwrap();
        assert_all_signatures_hold(&broker.uri(), [AmqpProtocol::Amqp10; 2], 2, || {
            let queue = unique("signed");
            broker.order(&json!({ "queue": queue })).unwrap();
            queue
        });
    }

    #[test]
    fn signatures_and_ciphertext_pass_a_generic_broker() {
        assert_transparent(BrokerProfile::Generic);
    }

    #[test]
    fn signatures_and_ciphertext_pass_service_bus() {
        assert_transparent(BrokerProfile::ServiceBus);
    }

    #[test]
    fn signatures_and_ciphertext_pass_artemis() {
        assert_transparent(BrokerProfile::Artemis);
    }

    #[test]
    fn signatures_and_ciphertext_pass_activemq() {
        assert_transparent(BrokerProfile::ActiveMq);
    }

    #[test]
    fn signatures_and_ciphertext_pass_ibm_mq() {
        assert_transparent(BrokerProfile::IbmMq);
    }
}

mod on_rabbitmq4 {
    use super::*;

    #[test]
    fn every_signed_field_passes_from_one_protocol_to_the_other() {
        let uri = SharedBroker::newest_uri().unwrap();
        assert_all_signatures_hold(&uri, [AmqpProtocol::Amqp10, AmqpProtocol::Amqp091], 3, || declared(&uri));
        assert_all_signatures_hold(&uri, [AmqpProtocol::Amqp091, AmqpProtocol::Amqp10], 4, || declared(&uri));
    }
}

/// Returns a message that requests acknowledgments to a private queue of its sender.
fn asking(ordinal: u32) -> UserMessage {
    let mut message = message_to(r"OS:win01\private$\orders", ordinal);
    message.user.admin = QueueField::PrivateOnSource(9);
    message.user.response = QueueField::SameAsAdmin;
    message.properties.ack_request = AckRequest(AckRequest::NEGATIVE_ARRIVAL);
    message
}

fn signed(signer: &ReferenceSigner, mut message: UserMessage, version: ReferenceSignatureVersion) -> UserMessage {
    signer.sign(&mut message, version, QueueHashForm::Property);
    message
}

fn holds(signer: &ReferenceSigner, message: &UserMessage, version: ReferenceSignatureVersion) -> bool {
    signer.verifies(message, &message.properties.body, version, QueueHashForm::Property)
}

fn over_rabbitmq(to: &str) -> BridgeChain {
    let uri = SharedBroker::uri().unwrap();
    BridgeChain::start(&uri, [AmqpProtocol::Amqp091; 2], &[RoutePair::orders(declared(&uri), to)])
}

#[test]
fn a_1_0_signature_holds_for_another_queue_and_a_new_id_and_a_2_0_one_fails_on_the_bridge() {
    let to = format!("queue = 'DIRECT=OS:win01\\private$\\elsewhere'\nmessage_id = 'new'\n{TRANSPARENT}");
    let (detour, signer) = (over_rabbitmq(&to), ReferenceSigner::new());
    let sent = [signed(&signer, asking(1), ReferenceSignatureVersion::V1)];
    let arrived = detour.carry(&sent);
    assert!(holds(&signer, &arrived[0], ReferenceSignatureVersion::V1));
    assert_eq!(arrived[0].admin_queue(), sent[0].admin_queue());
    assert_ne!(arrived[0].id().source, source());
    deliver(detour.first.address, &[signed(&signer, asking(2), ReferenceSignatureVersion::V2)]);
    let event = detour.second.wait_for_event("delivery_refused");
    assert_eq!(
        (&event["foreign_id"], &event["kept_in"]),
        (&asking(2).id().to_string().into(), &"system$;unsendable".into())
    );
}

#[test]
fn settings_of_the_route_leave_alone_what_a_signature_covers() {
    let settings = "ack = ['receive']\njournal = true\ndead_letter = true\ndelivery = 'express'\nbody_type = 'bstr'\ncarry_headers = true";
    let (detour, signer) =
        (over_rabbitmq(&format!("queue = '{ORDERS}'\n{settings}\n{TRANSPARENT}")), ReferenceSigner::new());
    let versions = [ReferenceSignatureVersion::V1, ReferenceSignatureVersion::V2, ReferenceSignatureVersion::V3];
    let mut sent: Vec<_> =
        (1..).zip(versions).map(|(ordinal, version)| signed(&signer, asking(ordinal), version)).collect();
    sent.push(asking(4));
    let arrived = detour.carry(&sent);
    for (message, version) in arrived.iter().zip(versions) {
        assert!(holds(&signer, message, version), "{version:?}: {message:?}");
    }
    // The route's settings still apply to fields and messages that are not signed.
    assert!(arrived[0].user.has(UserHeader::POSITIVE_SOURCE_JOURNAL) && arrived[0].delivery == DeliveryMode::Express);
    assert!(!arrived[1].properties.extension.is_empty());
    assert_eq!(arrived[3].admin_queue().unwrap().to_string(), r"DIRECT=OS:bridge02\private$\acks");
}

#[test]
fn only_a_transparent_route_lets_a_publisher_name_the_administration_queue() {
    let signer = ReferenceSigner::new();
    let mut unsigned = asking(2);
    unsigned.user.admin = direct(r"OS:win-a\private$\acks");
    let sent = [signed(&signer, asking(1), ReferenceSignatureVersion::V1), unsigned];
    for message in over_rabbitmq(&format!("queue = '{ORDERS}'")).carry(&sent) {
        assert_eq!(message.admin_queue().unwrap().to_string(), r"DIRECT=TCP:127.0.0.1\private$\acks_arrival");
    }
    let arrived = over_rabbitmq(&format!("queue = '{ORDERS}'\n{TRANSPARENT}")).carry(&sent);
    assert_eq!(arrived[0].properties.ack_request, sent[0].properties.ack_request);
    // The first bridge has already sent the acknowledgment, and no signature covers the request flags.
    assert_eq!((arrived[1].admin_queue(), arrived[1].properties.ack_request), (sent[1].admin_queue(), AckRequest(0)));
}
