//! Message admission: every name of a queue is accepted, and each refused message produces one warning with class and
//! reason and is not stored.

use bytes::Bytes;
use msmq::wire::{
    DeliveryMode, Guid, MessageClass, QueueField, SecurityHeader, SecurityItem, TransactionHeader, TxSequenceId,
    UserMessage,
};
use testkit::SharedBroker;

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{BridgeProcess, eventually, route, status};
use crate::harness::sender::{deliver, message, message_to, now, runtime};
use crate::harness::setup::Setup;

#[test]
fn a_queue_is_known_by_every_name_of_this_machine() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("names");
    let private = route("orders", &exchange, "private", "private_id = 0x0a", "");
    let public = format!(
        "[from]\nqueue = 'invoices'\nguid = \"e88196fa-168b-4561-b643-cdb98d806033\"\n\
         [to]\nconnector = \"rabbit\"\nexchange = \"{exchange}\"\nrouting_key = \"public\"\n"
    );
    let process = r#"accept_as = ["bridge01.corp.example", "10.1.2.3"]"#;
    let setup = Setup::with_broker(&uri, process, &[("orders", &private), ("invoices", &public)]);
    let bridge = setup.spawn();
    let own: Guid = status(&setup)["queue_manager"]["guid"].as_str().unwrap().parse().unwrap();

    let mut messages: Vec<UserMessage> = [
        r"OS:bridge01\private$\orders",
        r"OS:BRIDGE01\PRIVATE$\Orders",
        r"OS:bridge01.corp.example\private$\orders",
        r"OS:localhost\private$\orders",
        r"TCP:127.0.0.1\private$\orders",
        r"TCP:10.1.2.3\private$\ORDERS",
        r"OS:bridge01\invoices",
        r"TCP:10.1.2.3\Invoices",
    ]
    .iter()
    .enumerate()
    .map(|(index, name)| message_to(name, 1 + index as u32))
    .collect();
    let mut by_number = message("", 9);
    by_number.user.queue_manager_address = own;
    by_number.user.destination = QueueField::PrivateOnDestination(0x0a);
    messages.push(by_number);
    let mut by_guid = message("", 10);
    by_guid.user.queue_manager_address = own;
    by_guid.user.destination = QueueField::Public("e88196fa-168b-4561-b643-cdb98d806033".parse().unwrap());
    messages.push(by_guid);

    let keys = runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, &exchange).await;
        tokio::task::spawn_blocking(move || deliver(bridge.address, &messages)).await.unwrap();
        let mut received = application.receive(10).await;
        received.sort_by_key(ReceivedDelivery::ordinal);
        received.iter().map(|message| message.0.routing_key.to_string()).collect::<Vec<_>>()
    });
    let (private, public) = ("private".to_owned(), "public".to_owned());
    let expected: Vec<_> = (1..=10).map(|n| if [7, 8, 10].contains(&n) { &public } else { &private }).collect();
    assert_eq!(keys.iter().collect::<Vec<_>>(), expected);
}

/// A message that must be refused, and the expected refusal.
struct RefusalCase {
    what: &'static str,
    message: UserMessage,
    class: &'static str,
    outcome: &'static str,
}

#[test]
fn each_refusal_is_one_warning_with_class_and_reason_and_is_kept() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("refusals");
    let orders = route("orders", &exchange, "orders", "transactional = false", "");
    let setup = Setup::with_broker(&uri, "max_message = \"64 KiB\"", &[("orders", &orders)]);
    let refusals = refusals();
    let bridge = setup.spawn();
    for refused in &refusals {
        // The session acknowledges refused messages too.
        deliver(bridge.address, std::slice::from_ref(&refused.message));
    }
    for refused in &refusals {
        let id = refused.message.id().to_string();
        let line = bridge.wait_for(|line| line["message_id"] == id);
        let what = refused.what;
        assert_eq!(line["event"], "message_refused", "{what}");
        assert_eq!(line["level"], "warn", "{what}");
        assert_eq!(line["class"], refused.class, "{what}");
        assert_eq!(line["outcome"], refused.outcome, "{what}: {line}");
        assert!(!line["reason"].as_str().unwrap().is_empty(), "{what}");
        assert_eq!(lines_about(&bridge, &id), 1, "{what}");
    }
    let status = status(&setup);
    // Exclude the outgoing queues, which hold the acknowledgments of refused transactional messages.
    let queues = status["queues"].as_array().unwrap().iter().filter(|queue| queue["messages"] != 0);
    let queues = queues.filter(|queue| !queue["name"].as_str().unwrap().starts_with("outgoing:"));
    let kept: Vec<_> = queues.map(|queue| (queue["name"].as_str(), queue["messages"].as_u64())).collect();
    assert_eq!(kept, [(Some("system$;refused"), Some(refusals.len() as u64))]);
    assert_eq!(status["routes"][0]["received_messages"], 0);
}

fn lines_about(bridge: &BridgeProcess, id: &str) -> usize {
    bridge.log().iter().filter(|line| line["message_id"] == id).count()
}

fn refusals() -> Vec<RefusalCase> {
    let mut refusals = Vec::new();
    let mut add = |what, class: MessageClass, outcome, change: &dyn Fn(&mut UserMessage)| {
        let mut message = message("orders", 100 + refusals.len() as u32);
        change(&mut message);
        refusals.push(RefusalCase { what, message, class: class.name().unwrap(), outcome });
    };
    let to = |name: &'static str| {
        move |message: &mut UserMessage| message.user.destination = message_to(name, 0).user.destination
    };
    let bad_queue = MessageClass::NACK_BAD_DST_Q;
    add("an unknown queue", bad_queue, "unknown-queue", &to(r"OS:bridge01\private$\ordres"));
    add("a public queue of that name", bad_queue, "unknown-queue", &to(r"OS:bridge01\orders"));
    add("another machine", bad_queue, "other-host", &to(r"OS:bridge02\private$\orders"));
    add("a journal", bad_queue, "not-a-destination", &to(r"OS:bridge01\private$\orders;JOURNAL"));
    add("a sub-queue", bad_queue, "not-a-destination", &to(r"OS:bridge01\private$\orders;retry"));
    add("a dead-letter queue", bad_queue, "not-a-destination", &to(r"OS:bridge01\SYSTEM$;DEADLETTER"));
    add("no queue", bad_queue, "no-destination", &|message| message.user.destination = QueueField::None);
    add("another queue manager", bad_queue, "other-queue-manager", &|message| {
        message.user.queue_manager_address = Guid::from_random([7; 16]);
    });
    add("an unknown number", bad_queue, "unknown-queue", &|message| {
        message.user.destination = QueueField::PrivateOnDestination(0xFFFF);
    });
    add("too many hops", MessageClass::NACK_HOP_COUNT_EXCEEDED, "hop-count", &|message| message.user.flags |= 0x1E);
    add("too late for its queue", MessageClass::NACK_REACH_QUEUE_TIMEOUT, "expired", &|message| {
        message.user.sent_time = now() - 1000;
        message.base.time_to_reach_queue = 600;
    });
    add("too late to be read", MessageClass::NACK_REACH_QUEUE_TIMEOUT, "expired", &|message| {
        message.user.sent_time = now() - 1000;
        message.user.time_to_be_received = 0;
    });
    add("too large", MessageClass::NACK_Q_EXCEED_QUOTA, "too-large", &|message| {
        message.properties.body = vec![7; 65_000].into();
        message.properties.extension = vec![7; 1000].into();
    });
    add("transactional", MessageClass::NACK_NOT_TRANSACTIONAL_Q, "not-transactional-queue", &|message| {
        message.delivery = DeliveryMode::Transactional(TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: TxSequenceId { timestamp: 1, ordinal: 1 },
            sequence_number: 1,
            previous_sequence_number: 0,
            connector_queue_manager: None,
        });
    });
    let item = |bytes: &'static [u8]| SecurityItem::new(Bytes::from_static(bytes));
    add("signed", MessageClass::NACK_BAD_SIGNATURE, "bad-signature", &|message| {
        message.security = Some(SecurityHeader { signature: item(&[7; 128]), ..SecurityHeader::default() });
    });
    add("encrypted", MessageClass::NACK_BAD_ENCRYPTION, "unopened", &|message| {
        let flags = SecurityHeader::ENCRYPTED;
        message.security = Some(SecurityHeader { flags, encryption_key: item(&[7; 140]), ..SecurityHeader::default() });
    });
    refusals
}

#[test]
fn a_duplicate_message_is_published_once() {
    let uri = SharedBroker::uri().unwrap();
    let exchange = unique("again");
    // With "safe", a crash can mark the sender's next messages as possible duplicates.
    let orders = route("orders", &exchange, "orders", "acknowledge = \"stored\"", "");
    let setup = Setup::with_broker(&uri, "", &[("orders", &orders)]);
    let (first, other) = (message("orders", 1), message("orders", 2));
    let ordinals = runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, &exchange).await;
        let bridge = setup.spawn();
        let address = bridge.address;
        let sent = [first.clone(), first.clone()];
        tokio::task::spawn_blocking(move || deliver(address, &sent)).await.unwrap();
        application.receive(1).await;
        eventually("it has left", || (status(&setup)["routes"][0]["queue_messages"] == 0).then_some(()));
        bridge.kill();
        // Duplicate detection survives forwarding and a crash, and uses both the source GUID and the ordinal.
        let bridge = setup.spawn();
        let address = bridge.address;
        let mut elsewhere = first.clone();
        elsewhere.user.source_queue_manager = Guid::from_random([9; 16]);
        let sent = [first, elsewhere, other];
        tokio::task::spawn_blocking(move || deliver(address, &sent)).await.unwrap();
        let received = application.receive(2).await;
        received.iter().map(|message| (message.ordinal(), message.redelivered())).collect::<Vec<_>>()
    });
    assert_eq!(ordinals, [(1, false), (2, false)]);
}
