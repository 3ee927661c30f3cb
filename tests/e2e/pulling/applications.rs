//! What applications do with pulled messages: read converted bodies, reply, and fall behind.

use std::process::{Command, Stdio};

use lapin::BasicProperties;
use lapin::options::BasicGetOptions;
use lapin::types::{AMQPValue, FieldTable};
use mqbridge::internals::bridge::translate::frameworks::read;
use mqbridge::internals::config::Framework;
use serde_json::{Value, json};
use test_support::queued_packet::QueueForm;
use testkit::SharedBroker;

use super::fixture::{
    Application, ORDERS, PullSetup, first_arrivals, machine, order, pulling, stop, wait_until_empty, windows,
};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, ReceivedDelivery, declare_durable, unique};
use crate::harness::process::{return_route, route, until};
use crate::harness::sender::runtime;
use crate::message_format::python;

const RESPONSE_QUEUE: &str = r"DIRECT=OS:win01\private$\shop";
const REPLY_TO: &str = "NServiceBus.ReplyToAddress";

fn request(ordinal: u32) -> QueueForm {
    QueueForm { response: RESPONSE_QUEUE.strip_prefix("DIRECT=").map(str::to_owned), ..order(ordinal) }
}

#[test]
fn a_reply_to_a_pulled_request_reaches_its_response_queue() {
    let (uri, windows, replies) = (SharedBroker::uri().unwrap(), windows(), unique("replies"));
    let application = Application::new(&uri);
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&replies, None).await });
    let (there, back) = (pulling(&application.exchange, "", ""), return_route(&replies, RESPONSE_QUEUE, "", ""));
    let pull = PullSetup::with(&uri, &machine("win01", windows.mapper_port()), &[("orders", &there), ("shop", &back)]);
    let receiver = BlockingMachine::known_to(&pull.setup, "win01");
    // Windows sends the acknowledgments, so the bridge must send nothing but the replies.
    let requests = [1, 2, 3].map(|ordinal| request(ordinal).asking_for_everything(r"OS:win01\private$\acks"));
    for request in &requests {
        windows.push(ORDERS, request.build());
    }
    let bridge = pull.start();
    let mut responder = Command::new(python());
    responder.args(["tests/e2e/respond_with_pika.py", &uri, &application.exchange, "3"]).stdin(Stdio::null());
    assert!(responder.status().unwrap().success());

    for (reply, request) in receiver.wait_for(3).iter().zip(&requests) {
        assert_eq!(reply.destination().unwrap().to_string(), RESPONSE_QUEUE);
        assert_eq!(reply.properties.correlation_id, request.id.to_wire());
        assert_eq!(reply.properties.body, [b"answer to ", &request.body[..]].concat());
    }
    wait_until_empty(&windows);
    stop(bridge);
    assert_eq!(receiver.messages().len(), 3);
}

#[test]
fn an_nservicebus_endpoint_gets_json_and_headers_and_replies() {
    let (uri, windows, runtime) = (SharedBroker::uri().unwrap(), windows(), runtime());
    let (orders, shop) = (unique("orders"), unique("shop"));
    let endpoint = runtime.block_on(Publisher::connect(&uri));
    for queue in [&orders, &shop] {
        runtime.block_on(endpoint.declare(queue, None));
    }
    let to = "body = 'json'\nunpack = 'nservicebus'\ntranslate_addresses = true";
    let there =
        route("orders", "", &orders, "machine = 'win01'", to).replace("'private$", r"'DIRECT=OS:win01\private$");
    let back = return_route(&shop, RESPONSE_QUEUE, "", "pack = 'nservicebus'\ntranslate_addresses = true");
    let pull = PullSetup::with(&uri, &machine("win01", windows.mapper_port()), &[("orders", &there), ("shop", &back)]);
    let receiver = BlockingMachine::known_to(&pull.setup, "win01");
    let headers = [("NServiceBus.EnclosedMessageTypes", "Shop.PlaceOrder"), (REPLY_TO, "shop@WIN01")]
        .map(|(key, value)| format!("<HeaderInfo><Key>{key}</Key><Value>{value}</Value></HeaderInfo>"));
    let form = QueueForm {
        extension: format!("<?xml version=\"1.0\"?><ArrayOfHeaderInfo>{}</ArrayOfHeaderInfo>", headers.concat()).into(),
        body: "<?xml version=\"1.0\"?><PlaceOrder><Customer>Zoë &amp; Co</Customer></PlaceOrder>".into(),
        ..request(1)
    };
    windows.push(ORDERS, form.transactional(1, 0).build());
    let bridge = pull.start();

    let request = runtime.block_on(endpoint.take(&orders, 1)).remove(0);
    assert_eq!(
        serde_json::from_slice::<Value>(request.body()).unwrap(),
        json!({ "PlaceOrder": { "Customer": "Zoë & Co" } })
    );
    assert_eq!(request.0.properties.content_type().as_ref().unwrap().as_str(), "application/json");
    assert_eq!(request.text("NServiceBus.EnclosedMessageTypes").unwrap(), "Shop.PlaceOrder");
    assert_eq!(request.text(REPLY_TO).unwrap(), shop);

    let mut headers = FieldTable::default();
    for (name, value) in [("NServiceBus.MessageIntent", "Reply"), (REPLY_TO, &orders)] {
        headers.insert(name.into(), AMQPValue::LongString(value.into()));
    }
    let properties = BasicProperties::default().with_reply_to(orders.as_str().into()).with_headers(headers);
    runtime.block_on(endpoint.publish(&shop, properties, b"placed"));
    let reply = receiver.wait_for(1).remove(0);
    assert_eq!(reply.destination().unwrap().to_string(), RESPONSE_QUEUE);
    // Windows knows the endpoint by the pulled queue, not by a queue of the bridge.
    let headers = read(Framework::NServiceBus, &reply.properties.extension).unwrap();
    assert_eq!(headers.get(REPLY_TO), Some("orders@win01"));
    assert_eq!(reply.response_queue().unwrap().to_string(), r"DIRECT=OS:win01\private$\orders");
    stop(bridge);
}

/// Pulls into a queue that holds five messages and rejects more, and checks the order of the first arrivals.
fn pull_into_a_full_queue(form: fn(u32) -> QueueForm) {
    const MESSAGES: u32 = 60;
    let (uri, windows, runtime, queue) = (SharedBroker::uri().unwrap(), windows(), runtime(), unique("limited"));
    let client = runtime.block_on(Publisher::connect(&uri));
    let limit =
        [("x-max-length", AMQPValue::LongInt(5)), ("x-overflow", AMQPValue::LongString("reject-publish".into()))];
    runtime.block_on(declare_durable(&client.channel, &queue, &limit));
    for ordinal in 1..=MESSAGES {
        windows.push(ORDERS, form(ordinal).build());
    }
    let pull = PullSetup::new(&uri, windows.mapper_port(), &route("orders", "", &queue, "machine = 'win01'", ""));
    let bridge = pull.start();
    bridge.wait_for_event("message_retried");
    let mut received = Vec::new();
    until("all have arrived", || {
        // Frees space while the bridge publishes. The queue fills again between the rounds.
        for _ in 0..40 {
            let get = client.channel.basic_get(queue.as_str().into(), BasicGetOptions { no_ack: true });
            received.extend(runtime.block_on(get).unwrap().map(|message| ReceivedDelivery(message.delivery)));
        }
        first_arrivals(&received).len() == MESSAGES as usize
    });
    assert_eq!(first_arrivals(&received), (1..=MESSAGES).collect::<Vec<_>>());
    wait_until_empty(&windows);
    stop(bridge);
}

#[test]
fn a_full_queue_keeps_the_order_of_transactional_messages() {
    pull_into_a_full_queue(|ordinal| order(ordinal).transactional(ordinal, ordinal - 1));
}

#[test]
fn a_full_queue_keeps_the_order_of_other_messages() {
    pull_into_a_full_queue(order);
}
