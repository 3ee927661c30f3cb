//! The conversations of `config/examples/rebus`. File names cite the sources of Rebus and its transports.

use lapin::{BasicProperties, ExchangeKind};
use serde_json::{Value, json};

use super::example::{Headers, Rabbit, TRACEPARENT, Windows, as_text, headers, table};

const RETURN_ADDRESS: &str = "rbs2-return-address";
const SOURCE_QUEUE: &str = "rbs2-source-queue";
const TYPE: &str = "rbs2-msg-type";
const JSON: &str = "application/json;charset=utf-8";
const SUBSCRIBE: &str = "Rebus.Messages.Control.SubscribeRequest, Rebus";

struct Message {
    headers: Headers,
    body: Value,
}

/// `AssignDefaultHeadersStep.cs`, and the header of Rebus.OpenTelemetry.
fn message(kind: &str, sender: &str, body: Value) -> Message {
    let headers = headers(&[
        ("rbs2-msg-id", &format!("id of {kind}")),
        ("rbs2-content-type", JSON),
        (TYPE, kind),
        (RETURN_ADDRESS, sender),
        ("rbs2-sender-address", sender),
        ("rbs-ot-tracestate", TRACEPARENT),
    ]);
    Message { headers, body }
}

/// `MsmqTransport.cs` and `MsmqHeaderSerializer.cs`. Rebus sets no response queue.
fn send_on_msmq(windows: &mut Windows, address: &str, sent: &Message) {
    let (queue, machine) = address.split_once('@').unwrap();
    windows.send(queue, machine, true, |message| {
        message.properties.extension = json!(sent.headers).to_string().into();
        message.properties.set_body(sent.body.to_string().into(), 0);
    });
}

fn receive_on_msmq(windows: &mut Windows, queue: &str) -> Message {
    let message = windows.receive(queue);
    assert!(message.transaction().is_some(), "a transactional queue refuses it");
    Message {
        headers: serde_json::from_slice(&message.properties.extension).unwrap(),
        body: serde_json::from_slice(&message.properties.body).unwrap(),
    }
}

/// `CreateBasicProperties` in `RabbitMqTransport.cs`, and `FullyQualifiedRoutingKey.cs`.
fn send_on_rabbitmq(rabbit: &Rabbit, address: &str, sent: &Message) {
    let (key, exchange) = address.rsplit_once('@').unwrap_or((address, "RebusDirect"));
    let properties = BasicProperties::default()
        .with_message_id(sent.headers["rbs2-msg-id"].as_str().into())
        .with_content_type("application/json".into())
        .with_content_encoding("utf-8".into())
        .with_headers(table(&sent.headers));
    rabbit.publish(exchange, key, properties, sent.body.to_string().as_bytes());
}

/// `CreateTransportMessage` in `RabbitMqTransport.cs`.
fn receive_on_rabbitmq(rabbit: &Rabbit, queue: &str) -> Message {
    let delivery = rabbit.take(queue);
    assert_eq!(delivery.0.properties.content_type().as_ref().unwrap().as_str(), JSON);
    Message {
        headers: as_text(&delivery, |_| "System.Collections.Generic.Dictionary`2[System.String,System.Object]".into()),
        body: serde_json::from_slice(delivery.body()).unwrap(),
    }
}

#[test]
fn the_example_carries_every_conversation() {
    let rabbit = Rabbit::with_definitions("rebus");
    // `CreateQueueAsync` in `RabbitMqTransport.cs`.
    rabbit.exchange("RebusDirect", ExchangeKind::Direct);
    rabbit.exchange("RebusTopics", ExchangeKind::Topic);
    for address in ["sales", "error"] {
        rabbit.queue(address, &[]);
        rabbit.bind_queue(address, "RebusDirect", address);
    }
    let mut windows = Windows::with_bridge("rebus", &rabbit);
    send_and_reply(&rabbit, &mut windows);
    subscribe_and_publish(&rabbit, &mut windows);
    fail_and_retry(&rabbit, &mut windows);
    windows.finish();
}

/// `Reply` in `RebusBus.cs`.
fn send_and_reply(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_msmq(windows, "sales@bridge01", &message("PlaceOrder", "shop@WIN01", json!({ "Id": 7 })));
    let request = receive_on_rabbitmq(rabbit, "sales");
    assert_eq!([&request.headers[RETURN_ADDRESS], &request.headers["traceparent"]], ["shop", TRACEPARENT]);
    send_on_rabbitmq(rabbit, &request.headers[RETURN_ADDRESS], &message("OrderPlaced", "sales", request.body));
    let reply = receive_on_msmq(windows, "shop");
    assert_eq!((reply.headers[TYPE].as_str(), &reply.body), ("OrderPlaced", &json!({ "Id": 7 })));

    send_on_rabbitmq(rabbit, "shop", &message("CheckStock", "sales", json!({})));
    let request = receive_on_msmq(windows, "shop");
    send_on_msmq(windows, &request.headers[RETURN_ADDRESS], &message("InStock", "shop@WIN01", json!({})));
    assert_eq!(receive_on_rabbitmq(rabbit, "sales").headers[TYPE], "InStock");
}

/// `InnerSubscribe` in `RebusBus.cs` puts the address into the body, and `InternalHandlersContributor.cs` registers it.
fn subscribe_and_publish(rabbit: &Rabbit, windows: &mut Windows) {
    let subscription = |subscriber: &str, topic: &str| {
        message(SUBSCRIBE, subscriber, json!({ "SubscriberAddress": subscriber, "Topic": topic }))
    };
    send_on_msmq(windows, "sales@bridge01", &subscription("shop@WIN01", "Sales.OrderAccepted, Sales"));
    // `RegisterSubscriber` in `RabbitMqTransport.cs`.
    let request = receive_on_rabbitmq(rabbit, "sales").body;
    rabbit.bind_queue(
        request["SubscriberAddress"].as_str().unwrap(),
        "RebusTopics",
        request["Topic"].as_str().unwrap(),
    );
    send_on_rabbitmq(rabbit, "Sales.OrderAccepted, Sales@RebusTopics", &message("OrderAccepted", "sales", json!({})));
    assert_eq!(receive_on_msmq(windows, "shop").headers[TYPE], "OrderAccepted");

    send_on_rabbitmq(rabbit, "shop", &subscription("sales", "Shop.CartClosed, Shop"));
    let request = receive_on_msmq(windows, "shop").body;
    let subscriber = request["SubscriberAddress"].as_str().unwrap();
    send_on_msmq(windows, subscriber, &message("CartClosed", "shop@WIN01", json!({})));
    assert_eq!(receive_on_rabbitmq(rabbit, "sales").headers[TYPE], "CartClosed");
}

/// `DeadletterQueueErrorHandler.cs`.
fn fail_and_retry(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_msmq(windows, "sales@bridge01", &message("CancelOrder", "shop@WIN01", json!({})));
    let mut failed = receive_on_rabbitmq(rabbit, "sales");
    assert_eq!(failed.headers["msmq-extension"], "RabbitMQ.Client.BinaryTableValue");
    failed.headers.extend(headers(&[("rbs2-error-details", "no such order"), (SOURCE_QUEUE, "sales")]));
    send_on_rabbitmq(rabbit, "error", &failed);
    let mut retry = receive_on_msmq(windows, "error");
    assert_eq!([&retry.headers["rbs2-error-details"], &retry.headers[RETURN_ADDRESS]], ["no such order", "shop@win01"]);

    retry.headers.remove("rbs2-error-details");
    send_on_msmq(windows, &retry.headers[SOURCE_QUEUE], &retry);
    let retried = receive_on_rabbitmq(rabbit, "sales").headers;
    assert_eq!(
        [&retried["rbs2-msg-id"], &retried[RETURN_ADDRESS], &retried[SOURCE_QUEUE]],
        ["id of CancelOrder", "shop", "sales"]
    );
}
