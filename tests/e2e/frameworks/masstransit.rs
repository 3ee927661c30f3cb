//! The conversations of `config/examples/masstransit`. File names cite the sources of `MassTransit`: version 2.10 for
//! MSMQ, and version 8 for RabbitMQ.

use lapin::types::AMQPValue;
use lapin::{BasicProperties, ExchangeKind};
use serde_json::{Value, json};

use super::REQUEST;
use super::example::{Headers, Rabbit, TRACEPARENT, Windows, headers, table};
use crate::harness::broker::ReceivedDelivery;

const ENVELOPE: &str = "application/vnd.masstransit+json";
/// `SetUriHostToLocalMachineName` in `MsmqEndpointAddress.cs`.
const SHOP: &str = "msmq://win01/shop?tx=false&recoverable=true";
const SALES: &str = "rabbitmq://rabbit1/masstransit/sales";

/// `Envelope.cs` and `JsonMessageEnvelope.cs`.
fn envelope(kind: &str, sender: &str) -> Value {
    json!({
        "requestId": REQUEST, "sourceAddress": sender, "responseAddress": sender, "headers": {},
        "messageType": [format!("urn:message:{kind}")], "message": { "responseAddress": SHOP },
    })
}

fn assert_is(envelope: &Value, kind: &str) {
    assert_eq!(envelope["messageType"][0], format!("urn:message:{kind}"));
    assert_eq!((&envelope["requestId"], &envelope["message"]["responseAddress"]), (&json!(REQUEST), &json!(SHOP)));
}

fn response_address(envelope: &Value) -> &str {
    envelope["responseAddress"].as_str().unwrap()
}

/// `OutboundMsmqTransport.cs` and `MsmqUriExtensions.cs`.
fn send_on_msmq(windows: &mut Windows, address: &str, envelope: &Value) {
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let (machine, queue) = path.strip_prefix("msmq://").unwrap().split_once('/').unwrap();
    windows.send(queue, machine, query.contains("tx=true"), |message| {
        message.properties.extension = json!({ "Content-Type": ENVELOPE }).to_string().into();
        message.properties.set_body(format!("{envelope:#}").into(), 0);
    });
}

/// `InboundMsmqTransport.cs`. With another content type, `SupportedMessageSerializers.cs` expects XML of version 1.
fn receive_on_msmq(windows: &mut Windows, queue: &str) -> (Headers, Value) {
    let message = windows.receive(queue);
    let headers: Headers = serde_json::from_slice(&message.properties.extension).unwrap();
    assert_eq!(headers["Content-Type"], ENVELOPE);
    (headers, serde_json::from_slice(&message.properties.body).unwrap())
}

/// `RabbitMqEndpointAddress.cs`, `RabbitMqSendSettings.cs` and `RabbitMqSendTransportContext.cs`.
fn send_on_rabbitmq(rabbit: &Rabbit, address: &str, envelope: &Value) {
    let exchange = address.strip_prefix("exchange:").unwrap();
    rabbit.exchange(exchange, ExchangeKind::Fanout);
    let properties = BasicProperties::default()
        .with_message_id(REQUEST.into())
        .with_content_type(ENVELOPE.into())
        .with_headers(table(&headers(&[("MT-Activity-Id", TRACEPARENT)])));
    rabbit.publish(exchange, "", properties, envelope.to_string().as_bytes());
}

/// `RabbitMqReceiveContext.cs` prefers the property to the header.
fn receive_on_rabbitmq(rabbit: &Rabbit, queue: &str) -> (ReceivedDelivery, Value) {
    let delivery = rabbit.take(queue);
    assert_eq!(delivery.0.properties.content_type().as_ref().unwrap().as_str(), ENVELOPE);
    let envelope = serde_json::from_slice(delivery.body()).unwrap();
    (delivery, envelope)
}

/// A receive endpoint and an error queue both have an exchange and a queue of the same name.
fn declare(rabbit: &Rabbit, name: &str) {
    rabbit.exchange(name, ExchangeKind::Fanout);
    rabbit.queue(name, &[]);
    rabbit.bind_queue(name, name, "");
}

#[test]
fn the_example_carries_every_conversation() {
    let rabbit = Rabbit::with_definitions("masstransit");
    declare(&rabbit, "sales");
    // The endpoint has a consumer of this event.
    rabbit.exchange("Shop:CartClosed", ExchangeKind::Fanout);
    rabbit.bind_exchange("sales", "Shop:CartClosed");
    let mut windows = Windows::with_bridge("masstransit", &rabbit);
    request_and_respond(&rabbit, &mut windows);
    publish(&rabbit, &mut windows);
    fail_and_retry(&rabbit, &mut windows);
    windows.finish();
}

/// `Respond` in `ReceiveContext.cs`, and `ConsumeContextEndpointExtensions.cs`.
fn request_and_respond(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_msmq(windows, "msmq://bridge01/sales", &envelope("Shop:PlaceOrder", SHOP));
    let (_, request) = receive_on_rabbitmq(rabbit, "sales");
    assert_is(&request, "Shop:PlaceOrder");
    send_on_rabbitmq(rabbit, response_address(&request), &envelope("Sales:OrderPlaced", SALES));
    let (headers, response) = receive_on_msmq(windows, "shop");
    assert_is(&response, "Sales:OrderPlaced");
    assert_eq!(headers["MT-Activity-Id"], TRACEPARENT);

    send_on_rabbitmq(rabbit, "exchange:shop", &envelope("Sales:CheckStock", SALES));
    let (_, request) = receive_on_msmq(windows, "shop");
    assert_eq!(request["sourceAddress"], "msmq://bridge01/sales?tx=true");
    send_on_msmq(windows, response_address(&request), &envelope("Shop:InStock", SHOP));
    assert_is(&receive_on_rabbitmq(rabbit, "sales").1, "Shop:InStock");
}

fn publish(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_rabbitmq(rabbit, "exchange:Sales:OrderAccepted", &envelope("Sales:OrderAccepted", SALES));
    assert_is(&receive_on_msmq(windows, "shop").1, "Sales:OrderAccepted");
    // `RoutingConfigurator.cs` sends every published message of a type to a fixed address.
    send_on_msmq(windows, "msmq://bridge01/cart_closed", &envelope("Shop:CartClosed", SHOP));
    assert_is(&receive_on_rabbitmq(rabbit, "sales").1, "Shop:CartClosed");
}

fn fail_and_retry(rabbit: &Rabbit, windows: &mut Windows) {
    let mut command = envelope("Shop:CancelOrder", SHOP);
    command["faultAddress"] = json!("msmq://WIN01/Shop");
    send_on_msmq(windows, "msmq://bridge01/sales", &command);
    let (delivery, failed) = receive_on_rabbitmq(rabbit, "sales");
    // `GenerateFault` in `ConsumeContextEndpointExtensions.cs`.
    send_on_rabbitmq(rabbit, failed["faultAddress"].as_str().unwrap(), &envelope("MassTransit:Fault", SALES));
    assert_is(&receive_on_msmq(windows, "shop").1, "MassTransit:Fault");

    // `RabbitMqMoveTransport.cs` copies the properties, so the headers keep their types.
    let mut moved = delivery.0.properties.headers().clone().unwrap();
    for (key, value) in [("MT-Fault-Message", "no such order"), ("MT-Fault-InputAddress", SALES)] {
        moved.insert(key.into(), AMQPValue::LongString(value.into()));
    }
    declare(rabbit, "sales_error");
    rabbit.publish("sales_error", "", delivery.0.properties.clone().with_headers(moved), delivery.body());
    let (headers, retry) = receive_on_msmq(windows, "sales_error");
    assert_eq!(headers["MT-Fault-Message"], "no such order");
    assert_eq!(response_address(&retry), "msmq://win01/shop?tx=false");

    send_on_msmq(windows, &headers["MT-Fault-InputAddress"], &retry);
    let (_, retried) = receive_on_rabbitmq(rabbit, "sales");
    assert_is(&retried, "Shop:CancelOrder");
    assert_eq!(response_address(&retried), "exchange:shop");
}
