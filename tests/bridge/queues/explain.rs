//! The explanation of a format name matches what happens to a real message sent to that name.

use std::collections::BTreeMap;
use std::sync::Arc;

use connector_api::Value;
use mqbridge::internals::bridge::{
    Example, ExampleDelivery, ExampleEncryption, ExampleOutcome, ExplainedProperty, Explainer, FIRST_PRIVATE_ID,
    NameExplanation, Verdict,
};
use mqbridge::internals::directory::file::FileDirectory;
use mqbridge::internals::store::queues_in;
use msmq::net::Clock;
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MessageClass, MessageId, QueueField, TransactionHeader, UserKind,
    UserMessage, WideText,
};
use test_support::machine::FakeQueueManager;

use super::{eventually, until};
use crate::harness::orders_route;
use crate::harness::orders_route::send;
use crate::harness::setup::Setup;

const PROCESS: &str = "accept_as = [\"bridge01.corp.example\", \"10.1.2.3\"]\ninsecure_nacks = true\n";
const INVOICES: &str = "e88196fa-168b-4561-b643-cdb98d806033";

fn setup() -> Setup {
    let route = |queue: &str, from: &str, key: &str| {
        format!(
            "[from]\nqueue = '{queue}'\n{from}\n[to]\nconnector = \"memory\"\nexchange = \"orders\"\nrouting_key = \"{key}\"\n"
        )
    };
    let there = "[from]\nconnector = \"memory\"\nqueue = \"out\"\n[to]\nqueue = 'DIRECT=OS:win01\\private$\\replies'\n";
    Setup::new(
        PROCESS,
        &[
            ("orders", route(r"private$\orders", "", "{label}.{queue}.{app_specific}.{class}.{sender_machine}")),
            ("invoices", route("invoices", &format!("guid = \"{INVOICES}\""), "x")),
            ("exact", route(r"private$\exact", "transactional = true", "x")),
            ("either", route(r"private$\either", "transactional = \"both\"", "x")),
            ("listed", route(r"private$\listed", "senders = [\"S-1-5-21-1-2-3-1104\"]", "x")),
            ("signed", route(r"private$\signed", "authenticate = \"required\"", "x")),
            ("sealed", route(r"private$\sealed", "privacy = \"required\"", "x")),
            ("replies", there.to_owned()),
        ],
    )
}

async fn explainer(setup: &Setup, numbers: &BTreeMap<String, u32>) -> Explainer {
    let config = mqbridge::internals::config::load(&setup.path().join("mqbridge.toml"), |_| None).unwrap();
    let directory = FileDirectory::open(&setup.path().join("directory.toml"), &|_| None).unwrap().0;
    let stored = serde_json::from_value(serde_json::json!({ "numbers": numbers, "records": {} })).unwrap();
    Explainer::new(config, setup.guid, &stored, Some(Arc::new(directory)), Clock::start()).await.unwrap()
}

/// Builds the real message for an example, with acknowledgments requested to `machine`.
fn real(setup: &Setup, name: &FormatName, example: &Example, machine: &FakeQueueManager, ordinal: u32) -> UserMessage {
    let now = orders_route::message(1).user.sent_time;
    let (machine_of_queue, destination) = match name {
        FormatName::Private { machine, id, .. } => (*machine, QueueField::PrivateOnDestination(*id)),
        name => (setup.guid, QueueField::naming(name, setup.guid).unwrap()),
    };
    let id = MessageId { source: example.machine.unwrap(), ordinal };
    let mut message = UserMessage::new(id, now, machine_of_queue, destination);
    message.delivery = match example.delivery {
        Some(ExampleDelivery::Transactional) => match orders_route::transactional(1).delivery {
            DeliveryMode::Transactional(header) => DeliveryMode::Transactional(TransactionHeader {
                flags: TransactionHeader::FIRST | TransactionHeader::LAST | 1 << 4,
                ..header
            }),
            other => other,
        },
        Some(ExampleDelivery::Express) => DeliveryMode::Express,
        _ => DeliveryMode::Recoverable,
    };
    message.properties.label = example.label.as_deref().map(WideText::from_text);
    message.properties.app_specific = example.app_specific;
    message.properties.set_body(bytes::Bytes::new(), example.body_type);
    if let Some(sid) = &example.sender {
        message.security.get_or_insert_default().set_user(sid);
    }
    if let Some(queue) = &example.response_queue {
        message.user.response = QueueField::naming(queue, setup.guid).unwrap();
    }
    let admin: FormatName = machine.queue("acks").parse().unwrap();
    message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
    message.properties.ack_request = AckRequest(0x0F);
    message
}

/// Returns the classes of the acknowledgments that `machine` received for a message.
fn ack_classes_for(machine: &FakeQueueManager, id: MessageId) -> Vec<MessageClass> {
    let messages = machine.inbox.messages().into_iter().filter(|message| message.kind() == UserKind::Message);
    let about = messages.filter(|message| MessageId::from_wire(message.properties.correlation_id) == id);
    about.map(|message| message.properties.class).collect()
}

fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Table(table) => {
            let fields: Vec<_> = table.iter().map(|(name, value)| format!("{name} = {}", text(value))).collect();
            format!("{{ {} }}", fields.join(", "))
        }
        other => format!("{other:?}"),
    }
}

/// Returns the test cases: format names of queue manager `own` and of other machines, each with an example message.
/// `orders` is the private queue number of the orders queue.
fn table(own: Guid, orders: u32) -> Vec<(String, Example)> {
    let other = Guid::from_random([7; 16]);
    let sender = Guid::from_random([9; 16]);
    let plain = Example { machine: Some(sender), label: Some("l".to_owned()), app_specific: 7, ..Example::default() };
    let with = |change: &dyn Fn(&mut Example)| {
        let mut example = plain.clone();
        change(&mut example);
        example
    };
    let mut table: Vec<(String, Example)> = Vec::new();
    for name in [
        r"DIRECT=OS:bridge01\private$\orders".to_owned(),
        r"direct=os:BRIDGE01\PRIVATE$\Orders".to_owned(),
        r"DIRECT=OS:Bridge01.Corp.Example\private$\orders".to_owned(),
        r"DIRECT=TCP:10.1.2.3\private$\ORDERS".to_owned(),
        r"DIRECT=TCP:127.0.0.1\private$\orders".to_owned(),
        r"DIRECT=OS:localhost\private$\orders".to_owned(),
        r"DIRECT=OS:.\private$\orders".to_owned(),
        format!(r"PRIVATE={own:X}\{orders:08X}"),
        format!(r"private={own}\{orders:x}"),
        format!("PUBLIC={INVOICES}"),
        format!("public={}", INVOICES.to_uppercase()),
        r"DIRECT=OS:bridge01\invoices".to_owned(),
        r"DIRECT=OS:bridge01\Invoices".to_owned(),
        // No route matches these names.
        r"DIRECT=OS:bridge01\private$\ordres".to_owned(),
        r"DIRECT=OS:bridge01\orders".to_owned(),
        r"DIRECT=OS:bridge01\private$\invoices".to_owned(),
        r"DIRECT=OS:bridge02\private$\orders".to_owned(),
        r"DIRECT=TCP:10.1.2.4\private$\orders".to_owned(),
        r"DIRECT=OS:bridge01\private$\orders;JOURNAL".to_owned(),
        r"DIRECT=OS:bridge01\private$\orders;retry".to_owned(),
        r"DIRECT=OS:bridge01\SYSTEM$;DEADLETTER".to_owned(),
        format!(r"PRIVATE={own}\0000FFFF"),
        format!(r"PRIVATE={other}\{orders:08X}"),
        format!("PUBLIC={other}"),
        // These routes have security requirements.
        r"DIRECT=OS:bridge01\private$\listed".to_owned(),
        r"DIRECT=OS:bridge01\private$\sealed".to_owned(),
        r"DIRECT=OS:bridge01\private$\either".to_owned(),
    ] {
        table.push((name, plain.clone()));
    }
    let orders = r"DIRECT=OS:bridge01\private$\orders";
    let transactional = with(&|example| example.delivery = Some(ExampleDelivery::Transactional));
    let sids = ["S-1-5-21-1-2-3-1104", "S-1-5-21-1-2-3-1105"]
        .map(|sid| with(&|example| example.sender = Some(sid.parse().unwrap())));
    let [listed, unlisted] = sids;
    for (name, example) in [
        (orders, transactional.clone()),
        (orders, with(&|example| example.delivery = Some(ExampleDelivery::Express))),
        (orders, with(&|example| example.body_type = 8)),
        (orders, with(&|example| example.label = None)),
        (orders, with(&|example| example.label = Some("x".repeat(249)))),
        (orders, with(&|example| example.response_queue = Some(r"DIRECT=OS:WIN01\private$\replies".parse().unwrap()))),
        (orders, with(&|example| example.response_queue = Some(r"DIRECT=OS:win02\private$\replies".parse().unwrap()))),
        (r"DIRECT=OS:bridge01\private$\exact", with(&|example| example.delivery = Some(ExampleDelivery::Recoverable))),
        (r"DIRECT=OS:bridge01\private$\exact", transactional),
        (r"DIRECT=OS:bridge01\private$\listed", listed),
        (r"DIRECT=OS:bridge01\private$\listed", unlisted.clone()),
        (r"DIRECT=OS:bridge01\private$\signed", unlisted),
    ] {
        table.push((name.to_owned(), example));
    }
    table
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_explanation_matches_the_outcome_of_a_real_message() {
    let setup = setup();
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    setup.know(&[&machine]);
    let running = setup.start().await;
    let report = running.report();
    let numbers: BTreeMap<String, u32> = report
        .routes
        .iter()
        .filter_map(|route| match route.format_names[0].parse() {
            Ok(FormatName::Private { id, .. }) => Some((route.queue.clone(), id)),
            _ => None,
        })
        .collect();
    let orders = numbers[r"private$\orders"];
    let own = setup.guid;
    let explainer = explainer(&setup, &numbers).await;

    let table = table(own, orders);
    let mut messages = Vec::new();
    for (index, (text, example)) in table.iter().enumerate() {
        let name: FormatName = text.parse().unwrap();
        messages.push(real(&setup, &name, example, &machine, 1 + u32::try_from(index).unwrap()));
    }
    let ids: Vec<MessageId> = messages.iter().map(UserMessage::id).collect();
    send(&running, messages).await;
    let first_told = |id: &MessageId| ack_classes_for(&machine, *id).first().copied();
    until("all senders are told", || ids.iter().all(|id| first_told(id).is_some())).await;

    let mut outcomes = BTreeMap::new();
    for ((text, example), id) in table.iter().zip(&ids) {
        let name: FormatName = text.parse().unwrap();
        let element = explainer.explain(&name, example, ExampleEncryption::Never).await.unwrap();
        let class = first_told(id).unwrap();
        let what = format!("{text} {example:?}: {element:?}");
        *outcomes.entry(class.to_string()).or_insert(0) += 1;
        match element.example.as_ref().unwrap() {
            ExampleOutcome::Published { .. } => {
                assert_eq!((class, element.verdict), (MessageClass::ACK_REACH_QUEUE, Verdict::Taken), "{what}");
                let find = || setup.system.arrived().into_iter().find(|message| message.message_id == id.to_string());
                let arrived = eventually("it is published", find).await;
                compare(&element, &arrived, &what);
            }
            ExampleOutcome::Refused { class: expected, .. } => assert_eq!(&class.to_string(), expected, "{what}"),
            ExampleOutcome::SetAside { .. } => {
                assert_eq!(class, MessageClass::ACK_REACH_QUEUE, "{what}");
                let set_aside = || running.report().routes.iter().map(|route| route.set_aside_messages).sum::<u64>();
                until("it is set aside", || set_aside() == 1).await;
            }
            ExampleOutcome::Held { why } => panic!("{what}: {why}"),
        }
    }
    // Make sure that the cases cover several different outcomes.
    assert!(outcomes.len() >= 5, "{outcomes:?}");

    // The queue numbers can also be read from the store file, but only while the bridge is stopped.
    let file = setup.path().join("store.redb");
    assert!(queues_in(&file).is_err());
    running.bridge.stop().await.unwrap();
    let of_file: BTreeMap<_, _> = queues_in(&file).unwrap().into_iter().collect();
    for (queue, number) in numbers {
        assert_eq!(FIRST_PRIVATE_ID + of_file[&queue].number(), number, "{queue}");
    }
}

fn compare(element: &NameExplanation, arrived: &connector_api::Message, what: &str) {
    let Some(ExampleOutcome::Published { exchange, routing_key, properties, headers }) = &element.example else {
        panic!()
    };
    assert_eq!((exchange, routing_key), (&arrived.address.exchange, &arrived.address.routing_key), "{what}");
    // Only the real message names an administration queue.
    let real: Vec<_> = arrived.headers.iter().filter(|(name, _)| *name != "msmq-admin-queue").collect();
    let real: Vec<_> = real.into_iter().map(|(name, value)| (name.to_owned(), text(value))).collect();
    let explained: Vec<_> = headers.iter().map(|header| (header.name.clone(), header.value.clone())).collect();
    assert_eq!(explained, real, "{what}");
    let property =
        |name: &str| properties.iter().find(|property| property.name == name).map(|found| found.value.clone());
    assert_eq!(property("reply-to"), arrived.reply_to, "{what}");
    assert_eq!(property("priority"), Some(arrived.priority.to_string()), "{what}");
    assert_eq!(property("delivery-mode").as_deref(), Some(if arrived.durable { "2" } else { "1" }), "{what}");
    assert_eq!(property("content-type").as_ref(), Some(&arrived.content_type), "{what}");
    let unexplained: Vec<&ExplainedProperty> = headers.iter().filter(|header| header.from == "the message").collect();
    assert!(unexplained.is_empty(), "{unexplained:?}");
}

#[tokio::test]
async fn remote_queues_are_explained_with_their_route_and_address() {
    let setup = setup();
    let mut machine = FakeQueueManager::new("win01");
    // This address is never dialed. A loopback address would be treated as the local machine.
    machine.address = "10.1.2.9:1801".parse().unwrap();
    setup.know(&[&machine]);
    let explainer = explainer(&setup, &BTreeMap::new()).await;
    let explain = async |name: &str| {
        explainer.explain(&name.parse().unwrap(), &Example::default(), ExampleEncryption::Never).await.unwrap()
    };
    for name in [r"DIRECT=OS:WIN01\PRIVATE$\Replies", &format!(r"DIRECT=TCP:{}\private$\replies", machine.address.ip())]
    {
        let element = explain(name).await;
        assert_eq!(element.verdict, Verdict::LeadsElsewhere, "{name}");
        let way = element.way.unwrap();
        assert_eq!(way.routes[0].name, "replies");
        assert_eq!(way.routes[0].outgoing_queue, r"outgoing:DIRECT=OS:win01\private$\replies");
        assert!(way.found_by.contains("the directory has the machine win01"), "{}", way.found_by);
        assert_eq!(way.addresses, [machine.address.to_string()]);
    }
    let element = explain(r"DIRECT=OS:win01\private$\others").await;
    assert_eq!(element.verdict, Verdict::Refused);
    assert!(element.because.contains("add it to queue_manager.accept_as"), "{}", element.because);
    for (name, why) in [
        (r"DIRECT=OS:private$\orders", r"; the machine name is missing; use DIRECT=OS:MACHINE\private$\NAME"),
        (r"DIRECT=HTTP://bridge01/msmq/private$/orders", "; MSMQ over HTTP is not supported;"),
    ] {
        let element = explain(name).await;
        assert!(element.because.contains(why) && !element.because.contains("accept_as"), "{}", element.because);
    }
    // The format names are unknown until the bridge has run once.
    let element = explain(r"DIRECT=OS:bridge01\private$\orders").await;
    assert!(element.route.unwrap().format_names.is_empty());
    assert!(element.notes.iter().any(|note| note.contains("when the bridge first runs")), "{:?}", element.notes);
}

/// Covers the three outcomes: set aside, dead-lettered, and blocking the route.
#[tokio::test]
async fn undeliverable_messages_go_where_the_explanation_predicts() {
    let setup =
        Setup::new("", &[orders_route::orders("", "extension_limit = \"1 KiB\"\nextension_policy = \"dead-letter\"")]);
    setup.know(&[]);
    let explainer = explainer(&setup, &BTreeMap::new()).await;
    let name = r"DIRECT=OS:bridge01\private$\orders".parse().unwrap();
    let element = explainer.explain(&name, &Example::default(), ExampleEncryption::Never).await.unwrap();
    let said = |of: &str| &element.failures.iter().find(|line| line.what.contains(of)).unwrap().is;
    assert!(said("on_failure.refused").contains(r"moved to private$\orders;failed"), "{:?}", element.failures);
    assert!(said("on_failure.unroutable").contains("the route retries"), "{:?}", element.failures);
    assert!(said("a permission is missing").contains("the route retries"), "{:?}", element.failures);
    assert!(said("to.extension_limit").contains("moved to system$;deadletter"), "{:?}", element.failures);

    let running = setup.start().await;
    let mut long = orders_route::message(1);
    long.properties.extension = vec![7; 2000].into();
    send(&running, [long]).await;
    running.wait_for_depth(r"system$;deadletter", 1).await;
    running.bridge.stop().await.unwrap();
}
