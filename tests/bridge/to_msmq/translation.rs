//! Translation of broker messages into MSMQ messages.

use bytes::Bytes;
use connector_api::{Headers, IncomingMessage, Value};
use msmq::wire::{DeliveryMode, FormatName, MessageId};
use test_support::machine::FakeQueueManager;
use test_support::wait::rejections;

use super::{body, bridge_to_online_machine, eventually, until};
use crate::harness::setup::{Setup, incoming, inward, route};

fn with_headers(headers: impl IntoIterator<Item = (&'static str, Value)>) -> IncomingMessage {
    let mut message = incoming("x");
    for (name, value) in headers {
        message.headers.set(name, value);
    }
    message
}

#[tokio::test]
async fn all_properties_with_an_msmq_equivalent_are_translated() {
    let mut machine = FakeQueueManager::new("forms");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&machine.queue("replies"), "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let mut headers = Headers::new();
    headers.set("msmq-label", Value::Text("Grüße".to_owned()));
    headers.set("msmq-app-specific", Value::Int(0xFFFF_FFFF));
    headers.set("msmq-body-type", Value::Int(31));
    headers.set("msmq-class", Value::Int(0x1234));
    headers.set("msmq-extension", Value::Bytes(Bytes::from_static(&[0, 1, 0xFF])));
    headers.set("msmq-response-queue", Value::Text(r"DIRECT=OS:win07\private$\answers".to_owned()));
    setup.system.put(
        "out",
        IncomingMessage {
            message_id: Some(r"c778ca24-7c5a-4060-80c0-aeee428d53ae\4294967295".to_owned()),
            correlation_id: Some(r"11111111-2222-3333-4444-555555555555\7".to_owned()),
            priority: Some(7),
            durable: false,
            is_transient: true,
            expiration: Some(90_001),
            headers,
            ..incoming("body")
        },
    );
    let message = machine.wait_for(1).await.remove(0);
    assert_eq!(message.id().to_string(), r"c778ca24-7c5a-4060-80c0-aeee428d53ae\4294967295");
    let correlation = MessageId::from_wire(message.properties.correlation_id);
    assert_eq!(correlation.to_string(), r"11111111-2222-3333-4444-555555555555\7");
    assert_eq!(message.base.priority(), 7);
    assert_eq!(message.delivery, DeliveryMode::Express);
    assert_eq!(message.user.time_to_be_received, 91);
    assert_eq!(message.base.time_to_reach_queue, 4 * 24 * 3600);
    assert_eq!(message.destination().unwrap().to_string(), machine.queue("replies"));
    assert_eq!(message.response_queue().unwrap().to_string(), r"DIRECT=OS:win07\private$\answers");
    let properties = &message.properties;
    assert_eq!(properties.label.as_ref().unwrap().to_text(), "Grüße");
    assert_eq!(properties.app_specific, 0xFFFF_FFFF);
    assert_eq!(properties.body_type, 31);
    assert_eq!(properties.class.0, 0x1234);
    assert_eq!(properties.extension.as_ref(), [0, 1, 0xFF]);
    assert_eq!(body(&message), "body");
    until("the delivery is settled", || setup.system.unsettled("out") == 0).await;
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_plain_message_gets_msmq_defaults() {
    let (machine, setup, bridge) =
        bridge_to_online_machine("plain", "", "body_type = \"bytes\"\ntime_to_reach_queue = \"1h\"").await;
    setup.system.put("out", incoming("one"));
    setup.system.put("out", IncomingMessage { message_id: Some("not one of MSMQ's".to_owned()), ..incoming("two") });
    let messages = machine.wait_for(2).await;
    assert!(messages.iter().all(|message| message.id().source == setup.guid));
    assert_eq!(messages[1].id().ordinal, messages[0].id().ordinal + 1);
    let message = &messages[0];
    assert_eq!(message.delivery, DeliveryMode::Recoverable);
    assert_eq!(message.base.priority(), 3);
    assert_eq!(message.properties.body_type, 0x1011);
    assert_eq!(message.base.time_to_reach_queue, 3600);
    assert_eq!(message.user.time_to_be_received, u32::MAX);
    assert_eq!(message.properties.correlation_id, [0; 20]);
    assert_eq!((message.properties.label.clone(), message.response_queue()), (None, None));
    assert_eq!(message.admin_queue().unwrap().to_string(), r"DIRECT=TCP:127.0.0.1\private$\acks_arrival");
    bridge.bridge.stop().await.unwrap();
}

/// Each of these messages is rejected to the broker's dead-letter queue, and the route continues.
#[tokio::test]
async fn untranslatable_messages_are_refused_without_blocking_the_route() {
    let (machine, setup, bridge) = bridge_to_online_machine("refused", "", "").await;
    let bad = [
        with_headers([("msmq-label", Value::Text("x".repeat(250)))]),
        with_headers([("msmq-label", Value::Text("a\0b".to_owned()))]),
        with_headers([("msmq-label", Value::Int(1))]),
        with_headers([("msmq-app-specific", Value::Int(-1))]),
        with_headers([("msmq-app-specific", Value::Text("one".to_owned()))]),
        with_headers([("msmq-class", Value::Int(65_536))]),
        with_headers([("msmq-body-type", Value::Bool(true))]),
        with_headers([("msmq-extension", Value::Int(1))]),
        IncomingMessage { body: Bytes::from(vec![0; 5 << 20]), ..incoming("") },
        IncomingMessage { body: Bytes::from(vec![0; (4 << 20) - 100]), ..incoming("") },
    ];
    let count = bad.len();
    for message in bad {
        setup.system.put("out", message);
    }
    // None of these properties causes a refusal.
    let mut nested = Headers::new();
    nested.set("deep", Value::List(vec![Value::Table(Headers::new()), Value::Null]));
    setup.system.put(
        "out",
        IncomingMessage {
            correlation_id: Some("c".repeat(300)),
            reply_to: Some("nonsense".to_owned()),
            content_type: Some("text/xml".to_owned()),
            ..with_headers([
                ("msmq-label", Value::Null),
                ("table", Value::Table(nested)),
                ("bytes", Value::Bytes(Bytes::from_static(&[0xFF, 0xFE]))),
                ("msmq-response-queue", Value::Text("nowhere".to_owned())),
            ])
        },
    );
    let message = machine.wait_for(1).await.remove(0);
    assert_eq!(message.properties.correlation_id, [0; 20]);
    assert_eq!(message.response_queue(), None);
    rejections(&setup.system, "out", count).await;
    assert_eq!(bridge.report().return_routes[0].rejected_messages, count as u64);
    assert_eq!(machine.inbox.messages().len(), 1);
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn unmapped_properties_are_carried_in_the_extension_if_configured() {
    let (machine, setup, bridge) = bridge_to_online_machine("carried", "", "carry_headers = true").await;
    let mut message = with_headers([
        ("tenant", Value::Text("acme".to_owned())),
        ("raw", Value::Bytes(Bytes::from_static(&[0xAB, 0x01]))),
        ("msmq-label", Value::Text("label".to_owned())),
    ]);
    message.content_type = Some("text/xml".to_owned());
    message.app_id = Some("shop".to_owned());
    setup.system.put("out", message);
    setup.system.put("out", with_headers([("tenant", Value::Null), ("msmq-extension", Value::Text("own".to_owned()))]));
    let messages = machine.wait_for(2).await;
    let carried: serde_json::Value = serde_json::from_slice(&messages[0].properties.extension).unwrap();
    assert_eq!(
        carried,
        serde_json::json!({ "content_type": "text/xml", "app_id": "shop", "headers": { "tenant": "acme", "raw": { "hex": "ab01" } } })
    );
    assert_eq!(messages[1].properties.extension.as_ref(), b"own");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn each_message_can_name_its_destination() {
    let (mut first, mut second) = (FakeQueueManager::new("first"), FakeQueueManager::new("second"));
    first.switch_on().await;
    second.switch_on().await;
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    setup.know(&[&first, &second]);
    let bridge = setup.start().await;
    setup.system.put("out", IncomingMessage { reply_to: Some(first.queue("a")), ..incoming("1") });
    setup.system.put("out", with_headers([("msmq-response-queue", Value::Text(second.queue("b")))]));
    setup.system.put("out", IncomingMessage { reply_to: Some("amq.gen-abc".to_owned()), ..incoming("nobody") });
    setup.system.put(
        "out",
        IncomingMessage { reply_to: Some(r"DIRECT=OS:x\private$\q;journal".to_owned()), ..incoming("nobody") },
    );
    setup.system.put(
        "out",
        IncomingMessage { reply_to: Some("DL=c778ca24-7c5a-4060-80c0-aeee428d53ae".to_owned()), ..incoming("nobody") },
    );
    let message = first.wait_for(1).await.remove(0);
    assert_eq!(message.destination(), first.queue("a").parse::<FormatName>().ok());
    assert_eq!(message.response_queue(), None, "a reply needs no reply");
    assert_eq!(second.wait_for(1).await[0].destination(), second.queue("b").parse::<FormatName>().ok());
    rejections(&setup.system, "out", 3).await;
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_format_name_in_a_delivery_may_have_the_prefix_of_dotnet() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route("{reply_to}", "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let [a, b] = ["a", "b"].map(|queue| machine.queue(queue));
    let header = || with_headers([("msmq-response-queue", Value::Text(format!("formatname:{b}")))]);
    setup.system.put("out", IncomingMessage { reply_to: Some(format!("FormatName:{a}")), ..header() });
    let first = machine.wait_for(1).await.remove(0);
    assert_eq!((first.destination(), first.response_queue()), (a.parse().ok(), b.parse().ok()));
    setup.system.put("out", header());
    assert_eq!(machine.wait_for(2).await[1].destination(), b.parse().ok());
    bridge.bridge.stop().await.unwrap();
}

/// The reply address of a request is translated, in either direction, to the queue of the route that leads back to the
/// requester.
#[tokio::test]
async fn replies_are_routed_in_both_directions() {
    let mut machine = FakeQueueManager::new("requester");
    machine.switch_on().await;
    let setup =
        Setup::new("", &[("back", route(&machine.queue("replies"), "", "")), ("in", inward("requests", "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let mut request = super::acknowledgments::message(r"OS:bridge01\private$\requests", 1);
    let queue: FormatName = machine.queue("replies").to_uppercase().parse().unwrap();
    request.user.response = msmq::wire::QueueField::naming(&queue, request.user.queue_manager_address).unwrap();
    super::acknowledgments::send(bridge.address, &[request.clone()]).await;
    let arrived = eventually("the request", || setup.system.arrived().pop()).await;
    assert_eq!(arrived.reply_to.as_deref(), Some("out"));
    // The responder uses the request's message ID as the correlation ID.
    setup.system.put("out", IncomingMessage { correlation_id: Some(arrived.message_id), ..incoming("answer") });
    let answer = machine.wait_for(1).await.remove(0);
    assert_eq!(MessageId::from_wire(answer.properties.correlation_id), request.id());
    // A request in the other direction. Its `reply-to` is the target address of the route "in".
    setup.system.put("out", IncomingMessage { reply_to: Some("x".to_owned()), ..incoming("question") });
    let question = machine.wait_for(2).await.remove(1);
    assert_eq!(question.response_queue().unwrap().to_string(), r"DIRECT=OS:bridge01\private$\requests");
    bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_delivery_that_names_a_list_of_queues_is_not_sent() {
    let mut machine = FakeQueueManager::new("lists");
    machine.switch_on().await;
    let (one, list) = (machine.queue("a"), format!("{},{}", machine.queue("a"), machine.queue("b")));
    for destination in ["{reply_to}", &one] {
        let before = machine.inbox.messages().len();
        let transparent = route(destination, "", "[security]\nmode = \"transparent\"");
        let setup = Setup::new("", &[("back", transparent)]);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        let with_list =
            |name| IncomingMessage { reply_to: Some(one.clone()), ..with_headers([(name, Value::Text(list.clone()))]) };
        setup.system.put("out", IncomingMessage { reply_to: Some(list.clone()), ..incoming("x") });
        setup.system.put("out", with_list("msmq-response-queue"));
        setup.system.put("out", with_list("msmq-admin-queue"));
        setup.system.put("out", IncomingMessage { reply_to: Some(one.clone()), ..incoming("good") });
        assert_eq!(body(&machine.wait_for(before + 1).await[before]), "good");
        until("three are refused", || bridge.report().return_routes[0].rejected_messages == 3).await;
        bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_pulled_dead_letter_returns_as_an_ordinary_message_and_an_acknowledgment_stays_one() {
    const NACK_RECEIVE_TIMEOUT: u16 = 0xC002;
    let mut machine = FakeQueueManager::new("returns");
    machine.switch_on().await;
    let setup = Setup::new("", &[("back", route(&machine.queue("orders"), "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let origins = [r"win01\system$;deadletter", r"win01\SYSTEM$;DEADXACT", r"win01\private$\acks"];
    for origin in origins.map(|origin| Value::Text(origin.to_owned())).into_iter().chain([Value::Null]) {
        let class = Value::Int(NACK_RECEIVE_TIMEOUT.into());
        setup.system.put("out", with_headers([("msmq-class", class), ("msmq-pulled-from", origin)]));
    }
    let classes: Vec<_> = machine.wait_for(4).await.iter().map(|message| message.properties.class.0).collect();
    assert_eq!(classes, [0, 0, NACK_RECEIVE_TIMEOUT, NACK_RECEIVE_TIMEOUT]);
    bridge.crash().await;
}
