//! For every message class in MS-MQMQ 2.2.18.1.6, either triggers it and checks the packet that the sender receives, or
//! states why the bridge never sends it.

use std::collections::BTreeSet;

use bytes::Bytes;
use connector_api::Address;
use connector_api::memory::PublishResponse;
use msmq::wire::{
    AckRequest, BaseHeader, DebugHeader, DeliveryMode, FormatName, Guid, MessageClass, MessageId, QueueField, UserKind,
    UserMessage,
};
use test_support::transactional_sender::{TransactionalSender, final_body};

use super::sequencing::QUEUE;
use super::{eventually, until};
use crate::harness::setup::{RunningBridge, Setup, inward};

/// A scenario that triggers one message class.
struct AckClassScenario {
    /// The class value from the specification. `name` is the name of its constant.
    class: u16,
    name: &'static str,
    when: &'static str,
    /// Keys for `[queue_manager]`. `from` and `rest` are the route's `[from]` keys and the text after `[to]`.
    process: &'static str,
    from: &'static str,
    rest: &'static str,
    /// Modifies the test message, which requests all acknowledgments.
    message: fn(UserMessage) -> UserMessage,
    /// What happens to the message after it is sent.
    meanwhile: ScenarioEvent,
    told: ExpectedAcks,
}

#[derive(PartialEq, Eq)]
enum ScenarioEvent {
    Nothing,
    /// The broker responds to the publish this way.
    Treated(PublishResponse),
    /// The broker is unreachable until the message expires.
    Expires,
    /// An operator purges the queue.
    Purged,
}

/// The acknowledgments that the sender should receive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ExpectedAcks {
    /// An administration acknowledgment, plus a final acknowledgment for a transactional message.
    Both,
    /// Only an administration acknowledgment. The scenario applies only to non-transactional messages.
    Plain,
    /// Like `Both`, but the scenario applies only to transactional messages.
    TransactionalOnly,
    /// Like `Both`, but the administration acknowledgment needs `insecure_nacks = true`.
    HeldBack,
    /// An administration acknowledgment of arrival; no final acknowledgment is due yet.
    Arrival,
    /// The order acknowledgment of a transactional message.
    Order,
    /// A report message for a traced message.
    Report,
}

const fn situation(class: u16, name: &'static str, when: &'static str, told: ExpectedAcks) -> AckClassScenario {
    AckClassScenario {
        class,
        name,
        when,
        process: "",
        from: "",
        rest: "",
        message: |message| message,
        meanwhile: ScenarioEvent::Nothing,
        told,
    }
}

const TO_NOTHING: &str = r"OS:bridge01\private$\nothing";

const TABLE: &[AckClassScenario] = &[
    situation(0x0001, "REPORT", "it is traced", ExpectedAcks::Report),
    situation(0x0002, "ACK_REACH_QUEUE", "it is on disk", ExpectedAcks::Arrival),
    situation(0x00FF, "ORDER_ACK", "it is on disk, and transactional", ExpectedAcks::Order),
    situation(0x4000, "ACK_RECEIVE", "the broker has confirmed it", ExpectedAcks::Both),
    AckClassScenario {
        message: |message| addressed(message, TO_NOTHING),
        ..situation(0x8000, "NACK_BAD_DST_Q", "no route has its queue", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        message: |message| addressed(message, r"OS:elsewhere\private$\orders"),
        // A transactional message would stay with its sender instead.
        ..situation(0x8000, "NACK_BAD_DST_Q", "it is for another machine", ExpectedAcks::Plain)
    },
    AckClassScenario {
        rest: "[on_failure]\nunroutable = \"dead-letter\"",
        meanwhile: ScenarioEvent::Treated(PublishResponse::Unroutable),
        ..situation(0x8000, "NACK_BAD_DST_Q", "the broker has no queue for it", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        message: |mut message| {
            message.user.sent_time -= 100;
            message.user.time_to_be_received = 10;
            message
        },
        ..situation(0x8002, "NACK_REACH_QUEUE_TIMEOUT", "its time was over when it came", ExpectedAcks::Both)
    },
    AckClassScenario {
        message: |mut message| {
            message.user.sent_time -= 100;
            message.base.time_to_reach_queue = 10;
            message
        },
        ..situation(
            0x8002,
            "NACK_REACH_QUEUE_TIMEOUT",
            "it came too late; its sender has given it up, too",
            ExpectedAcks::Plain,
        )
    },
    AckClassScenario {
        process: "max_message = \"8 KiB\"",
        message: large,
        ..situation(0x8003, "NACK_Q_EXCEED_QUOTA", "it is too large", ExpectedAcks::Both)
    },
    AckClassScenario {
        from: "quota = \"1 MiB\"\non_quota = \"refuse\"",
        message: large,
        ..situation(0x8003, "NACK_Q_EXCEED_QUOTA", "its queue is full", ExpectedAcks::Both)
    },
    AckClassScenario {
        from: "senders = [\"S-1-5-21-1-2-3-4\"]",
        ..situation(0x8004, "NACK_ACCESS_DENIED", "its sender is not let in", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        message: |mut message| {
            message.user.flags |= 0x1E;
            message
        },
        ..situation(0x8005, "NACK_HOP_COUNT_EXCEEDED", "thirty routing servers have passed it on", ExpectedAcks::Both)
    },
    AckClassScenario {
        from: "authenticate = \"required\"",
        ..situation(0x8006, "NACK_BAD_SIGNATURE", "it is not signed and has to be", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        message: |mut message| {
            let security = message.security.get_or_insert_default();
            security.signature.data = Bytes::from_static(&[1; 128]);
            security.sender_certificate.data = Bytes::from_static(b"no certificate");
            message.properties.hash_algorithm = 0x800C;
            message
        },
        ..situation(0x8006, "NACK_BAD_SIGNATURE", "its signature is none", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        from: "privacy = \"required\"",
        ..situation(0x8007, "NACK_BAD_ENCRYPTION", "it is not encrypted and has to be", ExpectedAcks::HeldBack)
    },
    AckClassScenario {
        from: "transactional = false",
        ..situation(
            0x8009,
            "NACK_NOT_TRANSACTIONAL_Q",
            "its queue is not transactional",
            ExpectedAcks::TransactionalOnly,
        )
    },
    AckClassScenario {
        from: "transactional = true",
        ..situation(0x800A, "NACK_NOT_TRANSACTIONAL_MSG", "its queue is transactional", ExpectedAcks::Plain)
    },
    AckClassScenario {
        meanwhile: ScenarioEvent::Purged,
        ..situation(0xC001, "NACK_Q_PURGED", "an operator has purged its queue", ExpectedAcks::Both)
    },
    AckClassScenario {
        message: |mut message| {
            message.user.time_to_be_received = 3600;
            message
        },
        meanwhile: ScenarioEvent::Expires,
        ..situation(0xC002, "NACK_RECEIVE_TIMEOUT", "its time was over in its queue", ExpectedAcks::Both)
    },
    AckClassScenario {
        rest: "[on_failure]\nrefused = \"dead-letter\"",
        meanwhile: ScenarioEvent::Treated(PublishResponse::Refuse),
        ..situation(0xC004, "NACK_RECEIVE_REJECTED", "the broker has refused it", ExpectedAcks::Both)
    },
    AckClassScenario {
        rest: "extension_limit = \"1 KiB\"\nextension_policy = \"dead-letter\"",
        message: |mut message| {
            message.properties.extension = Bytes::from(vec![b'x'; 2048]);
            message
        },
        ..situation(0xC004, "NACK_RECEIVE_REJECTED", "its extension has no form in AMQP", ExpectedAcks::Both)
    },
];

/// The classes that the bridge never sends, with the reason.
const NEVER: [(u16, &str, &str); 5] = [
    (0x0000, "NORMAL", "is that of messages that applications send, and answers none"),
    (
        0x8001,
        "NACK_DELETED",
        "is for a message that was deleted on its way, by its sender's or a routing queue manager. This one passes nothing on: \
         what waits in its outgoing queues is its own, and nobody else asked what becomes of it. What it can't read back \
         from its disk it sets aside under this class, and knows no sender to tell",
    ),
    (
        0x8008,
        "NACK_COULD_NOT_ENCRYPT",
        "is what a sending queue manager tells its own applications. What can't be encrypted here waits \
         in the AMQP queue that it came from, or goes to the dead-letter exchange of that, and is no message of MSMQ yet",
    ),
    (
        0x800B,
        "NACK_UNSUPPORTED_CRYPTO_PROVIDER",
        "is for a body whose provider the receiver does not have. Here ciphers are our own and providers are names; what \
         the specification has a receiver check of a body ends in NACK_BAD_ENCRYPTION, and no rule of MS-MQQB sends this",
    ),
    (
        0xC000,
        "NACK_Q_DELETED",
        "is for the messages of a queue that is deleted. Queues are routes here: whoever takes a route away keeps its \
         messages (`queue_without_route`), and can purge them, which says NACK_Q_PURGED",
    ),
];

#[test]
fn every_class_has_a_scenario_or_a_reason_never_to_be_sent() {
    let provoked: BTreeSet<_> = TABLE.iter().map(|row| (row.class, row.name)).collect();
    let never: BTreeSet<_> = NEVER.iter().map(|(class, name, _)| (*class, *name)).collect();
    assert!(provoked.is_disjoint(&never));
    let named: BTreeSet<_> = MessageClass::NAMED.iter().map(|class| (class.0, class.name().unwrap())).collect();
    assert_eq!(provoked.union(&never).copied().collect::<BTreeSet<_>>(), named);
}

#[tokio::test]
async fn each_class_is_sent_in_its_scenario() {
    // Run the scenarios concurrently, because they mostly wait.
    futures_util::future::join_all(TABLE.iter().map(async |row| {
        match row.told {
            ExpectedAcks::Both | ExpectedAcks::HeldBack => tokio::join!(provoke(row, false), provoke(row, true)).1,
            ExpectedAcks::Plain => provoke(row, false).await,
            ExpectedAcks::TransactionalOnly | ExpectedAcks::Arrival | ExpectedAcks::Order | ExpectedAcks::Report => {
                provoke(row, true).await;
            }
        }
        if row.told == ExpectedAcks::HeldBack {
            hold_back(row).await;
        }
    }))
    .await;
}

/// Runs a scenario and checks the resulting acknowledgments.
async fn provoke(row: &AckClassScenario, transactional: bool) {
    let what = format!(
        "0x{:04X} {} of a message that is {}transactional: {}",
        row.class,
        row.name,
        if transactional { "" } else { "not " },
        row.when
    );
    let scene = ScenarioRun::play(row, transactional, true).await;
    let classes = |came: &[UserMessage]| came.iter().map(|it| it.properties.class).collect::<Vec<_>>();
    let administration = || {
        let came = scene.received(UserKind::Message);
        came.into_iter().filter(|it| it.properties.correlation_id == scene.sent.id().to_wire()).collect::<Vec<_>>()
    };
    let is_this = |came: &UserMessage| came.properties.class.0 == row.class;
    match row.told {
        ExpectedAcks::Order => {
            let came = eventually(&what, || scene.received(UserKind::OrderAck).pop()).await;
            assert!(is_this(&came), "{what}: {}", came.properties.class);
        }
        ExpectedAcks::Report => {
            let report = eventually(&what, || scene.received(UserKind::Message).into_iter().find(is_this)).await;
            assert!(report.properties.label.unwrap().to_text().contains("received by"));
        }
        ExpectedAcks::Arrival => {
            until(&what, || administration().iter().any(is_this)).await;
        }
        ExpectedAcks::Both | ExpectedAcks::Plain | ExpectedAcks::TransactionalOnly | ExpectedAcks::HeldBack => {
            let reached = [0xC000, 0x4000].contains(&(row.class & 0xC000)) || row.meanwhile != ScenarioEvent::Nothing;
            let wanted: Vec<_> =
                reached.then_some(MessageClass::ACK_REACH_QUEUE).into_iter().chain([MessageClass(row.class)]).collect();
            until(&what, || administration().len() >= wanted.len()).await;
            assert_eq!(classes(&administration()), wanted, "{what}");
            if transactional {
                let last = eventually(&what, || scene.received(UserKind::FinalAck).pop()).await;
                assert_eq!(final_body(&last).message, scene.sent.id(), "{what}");
                assert!(is_this(&last), "{what}: the final one is {}", last.properties.class);
            }
        }
    }
    scene.running.bridge.stop().await.unwrap();
}

/// Checks that without `insecure_nacks` only the final acknowledgment is sent.
async fn hold_back(row: &AckClassScenario) {
    let scene = ScenarioRun::play(row, true, false).await;
    let last = eventually(row.name, || scene.received(UserKind::FinalAck).pop()).await;
    assert_eq!(last.properties.class.0, row.class);
    // An expired message is always acknowledged, so it serves as an end marker in the same queue.
    let mut sentinel = UserMessage { delivery: DeliveryMode::Recoverable, ..scene.sender.message(1, 2) };
    sentinel.user.admin = scene.sent.user.admin.clone();
    sentinel.properties.ack_request = AckRequest(0x0F);
    sentinel.user.sent_time -= 100;
    sentinel.user.time_to_be_received = 10;
    scene.sender.send(std::slice::from_ref(&sentinel)).await;
    let answers = |it: &UserMessage| it.properties.correlation_id == sentinel.id().to_wire();
    until(row.name, || scene.received(UserKind::Message).iter().any(answers)).await;
    assert!(scene.received(UserKind::Message).iter().all(|it| it.properties.class.0 != row.class), "{}", row.name);
    scene.running.bridge.stop().await.unwrap();
}

struct ScenarioRun {
    sender: TransactionalSender,
    sent: UserMessage,
    running: RunningBridge,
    _site: Setup,
}

impl ScenarioRun {
    async fn play(row: &AckClassScenario, transactional: bool, insecure_nacks: bool) -> Self {
        let from = if row.from.contains("transactional") { "" } else { "transactional = \"both\"\n" };
        let process = format!("insecure_nacks = {insecure_nacks}\n{}", row.process);
        let text = inward("orders", "orders", &format!("{from}{}", row.from)) + row.rest + "\n";
        let setup = Setup::new(&process, &[("in", text)]);
        let mut sender = TransactionalSender::new("win01", QUEUE);
        sender.machine.switch_on().await;
        setup.know(&[&sender.machine]);
        let reports = Guid::from_random([5; 16]);
        setup.know_queue(&sender.machine, "reports", reports);
        match &row.meanwhile {
            ScenarioEvent::Nothing => {}
            ScenarioEvent::Treated(treatment) => {
                let address = Address { exchange: "orders".to_owned(), routing_key: "x".to_owned() };
                setup.system.treat(address, treatment.clone());
            }
            ScenarioEvent::Expires | ScenarioEvent::Purged => setup.system.disconnect("away"),
        }
        let running = setup.start().await;
        sender.connect(running.address).await;
        let mut message = (row.message)(sender.message(0, 1));
        if !transactional {
            message.delivery = DeliveryMode::Recoverable;
        }
        message.properties.ack_request = AckRequest(0x0F);
        let admin: FormatName = sender.machine.queue("acks").parse().unwrap();
        message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
        if row.told == ExpectedAcks::Report {
            message.base.flags |= BaseHeader::TRACE;
            message.debug = Some(DebugHeader { queue: Some(reports), ..DebugHeader::default() });
        }
        sender.send(std::slice::from_ref(&message)).await;
        match row.meanwhile {
            ScenarioEvent::Nothing | ScenarioEvent::Treated(_) => {}
            ScenarioEvent::Expires => {
                setup.set_forward(2 * 3600);
                setup.system.reconnect();
            }
            ScenarioEvent::Purged => {
                let mut purge = running
                    .bridge
                    .view()
                    .internal()
                    .begin_purge(r"private$\orders", mqbridge::internals::bridge::Selector::default())
                    .unwrap();
                while purge.step().await.unwrap() {}
            }
        }
        Self { sender, sent: message, running, _site: setup }
    }

    /// Returns the received messages of one kind, without duplicates from session resends.
    fn received(&self, kind: UserKind) -> Vec<UserMessage> {
        let mut seen = BTreeSet::new();
        let mut new = |id: MessageId| seen.insert((id.source.to_string(), id.ordinal));
        let messages = self.sender.machine.inbox.messages().into_iter();
        messages.filter(|message| message.kind() == kind && new(message.id())).collect()
    }
}

fn addressed(mut message: UserMessage, direct: &str) -> UserMessage {
    let name: FormatName = format!("DIRECT={direct}").parse().unwrap();
    message.user.destination = QueueField::naming(&name, Guid::NULL).unwrap();
    message
}

fn large(mut message: UserMessage) -> UserMessage {
    message.properties.set_body(Bytes::from(vec![b'x'; 1 << 20]), 8);
    message
}
