//! The conversations of `config/examples/nservicebus`. File names cite the sources of `NServiceBus`, its transports and
//! `ServiceControl`.

use lapin::types::FieldTable;
use lapin::{BasicProperties, ExchangeKind};
use msmq::wire::{MessageId, QueueField};
use serde_json::Value;

use super::example::{Headers, Rabbit, TRACEPARENT, Windows, as_text, file, headers, table, to_string};
use super::{REQUEST, list};

const REPLY_TO: &str = "NServiceBus.ReplyToAddress";
const INTENT: &str = "NServiceBus.MessageIntent";
const CORRELATION_ID: &str = "NServiceBus.CorrelationId";
const CONTENT_TYPE: &str = "NServiceBus.ContentType";
const TYPES: &str = "NServiceBus.EnclosedMessageTypes";
const FAILED_QUEUE: &str = "NServiceBus.FailedQ";
const ACKNOWLEDGEMENT_QUEUE: &str = "ServiceControl.Retry.AcknowledgementQueue";
const BODY: &[u8] = br#"{"OrderId":7}"#;

fn message(kind: &str, intent: &str, reply_to: &str) -> Headers {
    headers(&[
        ("NServiceBus.MessageId", &format!("id of {kind}")),
        (CORRELATION_ID, REQUEST),
        (CONTENT_TYPE, "application/json"),
        (TYPES, kind),
        (INTENT, intent),
        (REPLY_TO, reply_to),
        ("traceparent", TRACEPARENT),
    ])
}

fn application_value(headers: &Headers) -> u32 {
    let intents = (1..).zip(["Send", "Publish", "Subscribe", "Unsubscribe", "Reply"]);
    intents.filter(|(_, intent)| headers.get(INTENT).is_some_and(|it| it == intent)).map(|(number, _)| number).sum()
}

fn format_name(address: &str) -> String {
    let (queue, machine) = address.split_once('@').unwrap();
    format!(r"DIRECT=OS:{machine}\private$\{queue}")
}

/// `MsmqUtilities.cs` and `MsmqMessageDispatcher.cs`.
fn send_on_msmq(windows: &mut Windows, address: &str, headers: &Headers) {
    let (queue, machine) = address.split_once('@').unwrap();
    windows.send(queue, machine, true, |message| {
        let pairs: Vec<_> = headers.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let properties = &mut message.properties;
        properties.extension = list(&pairs).into();
        properties.app_specific = application_value(headers);
        properties.correlation_id =
            MessageId { source: headers[CORRELATION_ID].parse().unwrap(), ordinal: 0 }.to_wire();
        properties.set_body(BODY.into(), 0);
        let response = format_name(&headers[REPLY_TO]).parse().unwrap();
        message.user.response = QueueField::naming(&response, message.user.queue_manager_address).unwrap();
    });
}

/// `MsmqUtilities.cs`, which throws at a repeated key. The native fields must be those that it would have written.
fn receive_on_msmq(windows: &mut Windows, queue: &str) -> Headers {
    let message = windows.receive(queue);
    assert!(message.transaction().is_some(), "a transactional queue refuses it");
    let mut headers = Headers::new();
    for item in str::from_utf8(&message.properties.extension).unwrap().split("<Key>").skip(1) {
        let (key, rest) = item.split_once("</Key><Value>").unwrap();
        assert_eq!(headers.insert(key.to_owned(), rest.split_once("</Value>").unwrap().0.to_owned()), None);
    }
    assert!(!headers.keys().any(|key| key.starts_with("msmq-")), "{headers:?}");
    assert_eq!(message.properties.app_specific, application_value(&headers));
    let response = message.response_queue().map(|name| name.to_string());
    assert_eq!(response, headers.get(REPLY_TO).map(|address| format_name(address)));
    headers
}

/// `BasicPropertiesExtensions.cs`, and `Send` in `ConventionalRoutingTopology.cs`.
fn send_on_rabbitmq(rabbit: &Rabbit, exchange: &str, headers: &Headers) {
    let content_type = headers.get(CONTENT_TYPE).map_or("application/octet-stream", String::as_str);
    let mut properties = BasicProperties::default()
        .with_message_id(headers["NServiceBus.MessageId"].as_str().into())
        .with_content_type(content_type.into())
        .with_headers(table(headers));
    if let Some(id) = headers.get(CORRELATION_ID) {
        properties = properties.with_correlation_id(id.as_str().into());
    }
    if let Some(address) = headers.get(REPLY_TO) {
        properties = properties.with_reply_to(address.as_str().into());
    }
    rabbit.publish(exchange, "", properties, BODY);
}

/// `MessageConverter.cs`: all headers become text, and three properties replace their headers.
fn receive_on_rabbitmq(rabbit: &Rabbit, queue: &str) -> Headers {
    fn flattened(table: &FieldTable) -> String {
        table.inner().iter().map(|(key, value)| format!("{key}={}", to_string(value))).collect::<Vec<_>>().join(",")
    }
    let delivery = rabbit.take(queue);
    assert_eq!(delivery.body(), BODY);
    let (mut headers, properties) = (as_text(&delivery, flattened), &delivery.0.properties);
    for (key, property) in [
        (REPLY_TO, properties.reply_to()),
        (CORRELATION_ID, properties.correlation_id()),
        (CONTENT_TYPE, properties.content_type()),
    ] {
        headers.extend(property.as_ref().map(|value| (key.to_owned(), value.to_string())));
    }
    headers
}

#[test]
fn the_example_carries_every_conversation() {
    let rabbit = Rabbit::with_definitions("nservicebus");
    // `Initialize` in `ConventionalRoutingTopology.cs`.
    for address in ["sales", "error"] {
        rabbit.queue(address, &[("x-queue-type", "quorum")]);
        rabbit.exchange(address, ExchangeKind::Fanout);
        rabbit.bind_queue(address, address, "");
    }
    let mut windows = Windows::with_bridge("nservicebus", &rabbit);
    send_and_reply(&rabbit, &mut windows);
    subscribe_and_publish(&rabbit, &mut windows);
    fail_and_retry(&rabbit, &mut windows);
    windows.finish();
}

/// A reply goes to the address in the header (`ReplyConnector.cs`).
fn send_and_reply(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_msmq(windows, "sales@bridge01", &message("PlaceOrder", "Send", "shop@WIN01"));
    let request = receive_on_rabbitmq(rabbit, "sales");
    assert_eq!([&request[CONTENT_TYPE], &request[CORRELATION_ID]], ["application/json", REQUEST]);
    assert_eq!([&request[REPLY_TO], &request["traceparent"]], ["shop", TRACEPARENT]);
    send_on_rabbitmq(rabbit, &request[REPLY_TO], &message("OrderPlaced", "Reply", "sales"));
    let reply = receive_on_msmq(windows, "shop");
    assert_eq!([&reply[TYPES], &reply[CORRELATION_ID], &reply["traceparent"]], ["OrderPlaced", REQUEST, TRACEPARENT]);

    send_on_rabbitmq(rabbit, "shop", &message("CheckStock", "Send", "sales"));
    let request = receive_on_msmq(windows, "shop");
    send_on_msmq(windows, &request[REPLY_TO], &message("InStock", "Reply", "shop@WIN01"));
    assert_eq!(receive_on_rabbitmq(rabbit, "sales")[TYPES], "InStock");
}

fn subscribe_and_publish(rabbit: &Rabbit, windows: &mut Windows) {
    // `Publish` in `ConventionalRoutingTopology.cs`. The definitions have the subscription.
    rabbit.exchange("Sales:OrderAccepted", ExchangeKind::Fanout);
    send_on_rabbitmq(rabbit, "Sales:OrderAccepted", &message("Sales.OrderAccepted", "Publish", "sales"));
    assert_eq!(receive_on_msmq(windows, "shop")[TYPES], "Sales.OrderAccepted");

    let request: Value = std::fs::read_to_string(file("nservicebus", "subscribe.json")).unwrap().parse().unwrap();
    let request: Headers = serde_json::from_value(request["properties"]["headers"].clone()).unwrap();
    rabbit.publish("shop", "", BasicProperties::default().with_headers(table(&request)), b"");
    // `SubscriptionReceiverBehavior.cs` stores this address, and the publisher sends each event to it.
    let subscription = receive_on_msmq(windows, "shop");
    assert_eq!([&subscription[INTENT], &subscription["NServiceBus.SubscriberEndpoint"]], ["Subscribe", "sales"]);
    assert!(subscription["SubscriptionMessageType"].starts_with("Shop.CartClosed, "));
    let event = message("Shop.CartClosed", "Publish", "shop@WIN01");
    send_on_msmq(windows, &subscription["NServiceBus.SubscriberAddress"], &event);
    assert_eq!(receive_on_rabbitmq(rabbit, "sales")[TYPES], "Shop.CartClosed");
}

fn fail_and_retry(rabbit: &Rabbit, windows: &mut Windows) {
    send_on_msmq(windows, "sales@bridge01", &message("CancelOrder", "Send", "shop@WIN01"));
    // `MoveToError.cs` forwards all headers.
    let mut failed = receive_on_rabbitmq(rabbit, "sales");
    assert_eq!([&failed["msmq-extension"], &failed["msmq-app-specific"]], ["RabbitMQ.Client.BinaryTableValue", "1"]);
    failed.extend(headers(&[(FAILED_QUEUE, "sales"), ("NServiceBus.ExceptionInfo.Message", "no such order")]));
    send_on_rabbitmq(rabbit, "error", &failed);
    let mut retry = receive_on_msmq(windows, "error");
    assert_eq!(
        [&retry["NServiceBus.ExceptionInfo.Message"], &retry[CONTENT_TYPE]],
        ["no such order", "application/json"]
    );
    assert_eq!(retry[REPLY_TO], "shop@win01");

    // `HeaderFilter.cs`, `RetryProcessor.cs` and `ReturnToSender.cs`.
    let failed_queue = retry.remove(FAILED_QUEUE).unwrap();
    retry.remove("NServiceBus.ExceptionInfo.Message");
    retry.extend(headers(&[("ServiceControl.Retry.UniqueMessageId", "u1"), (ACKNOWLEDGEMENT_QUEUE, "error@WIN01")]));
    send_on_msmq(windows, &failed_queue, &retry);
    let retried = receive_on_rabbitmq(rabbit, "sales");
    assert_eq!([&retried["NServiceBus.MessageId"], &retried[REPLY_TO]], ["id of CancelOrder", "shop"]);

    // `RetryAcknowledgementBehavior.cs`.
    let confirmation = headers(&[
        ("NServiceBus.MessageId", "id of the confirmation"),
        ("NServiceBus.ControlMessage", "True"),
        ("ServiceControl.Retry.UniqueMessageId", &retried["ServiceControl.Retry.UniqueMessageId"]),
    ]);
    send_on_rabbitmq(rabbit, &retried[ACKNOWLEDGEMENT_QUEUE], &confirmation);
    assert_eq!(receive_on_msmq(windows, "error")["ServiceControl.Retry.UniqueMessageId"], "u1");
}
