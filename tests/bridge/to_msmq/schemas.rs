//! `to.schema` in a running bridge. The conversion itself is tested in `msmq-bodies`, and judged by .NET in `e2e`.

use connector_api::{IncomingMessage, MESSAGE_TYPE, Value};
use test_support::machine::FakeQueueManager;
use test_support::oracles::bodies::{SERVICE_SCHEMA, SHOP_SCHEMA};
use test_support::thread_log;

use super::until;
use crate::controlled::ControlledBridge;
use crate::harness::bridge::{arrived, message, send_as};
use crate::harness::process::mqbridge;
use crate::harness::sender::source;
use crate::harness::setup::{self, Setup, incoming, inward};

const SCHEMA: &str = r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema">
  <xs:element name="Order"><xs:complexType><xs:sequence>
    <xs:element name="Id" type="xs:int"/>
  </xs:sequence></xs:complexType></xs:element>
  <xs:element name="Refund"><xs:complexType><xs:sequence>
    <xs:element name="Id" type="xs:int"/>
  </xs:sequence></xs:complexType></xs:element>
</xs:schema>"#;

#[tokio::test]
async fn a_service_learns_the_class_of_a_body_or_the_member_that_is_wrong() {
    let keys = "body = 'json'\nbody_policy = 'pass'\nschema = 'shop.xsd'\nheaders.MT-MessageType = 'urn:message:Shop:{body_class}'";
    let route = inward("in", "x", "").replace("routing_key = \"x\"", "routing_key = 'shop.{body_class}'") + keys;
    let setup = Setup::new("", &[("in", route)]);
    setup.write("shop.xsd", SCHEMA);
    let bridge = setup.start().await;
    let messages = ["<Refund><Id>7</Id></Refund>", "<Order><Id>seven</Id></Order>", r#"{"Id":8}"#].into_iter().zip(1..);
    let messages = messages.map(|(body, ordinal)| {
        let mut message = message(source(), r"OS:bridge01\private$\in", ordinal);
        message.properties.set_body(body.into(), 0);
        message
    });
    send_as(source(), bridge.address, messages).await;
    let [refund, wrong, json] = arrived(&setup.system, 3).await.try_into().unwrap();
    let text = |text: &str| Some(Value::Text(text.to_owned()));
    assert_eq!((&refund.body.bytes()[..], &*refund.content_type), (&br#"{"Id":7}"#[..], "application/json"));
    assert_eq!(refund.address.routing_key, "shop.Refund");
    assert_eq!(refund.headers.get(MESSAGE_TYPE).cloned(), text("Refund"));
    assert_eq!(refund.headers.get("MT-MessageType").cloned(), text("urn:message:Shop:Refund"));
    let reason = "Order.Id is not a whole number from -2147483648 to 2147483647";
    assert_eq!(wrong.headers.get("msmq-body-unread").cloned(), text(reason));
    assert_eq!(wrong.content_type, "application/octet-stream");
    assert_eq!((&*json.content_type, json.headers.get("msmq-body-unread")), ("application/json", None));
    bridge.crash().await;
}

#[tokio::test]
async fn a_publisher_names_the_class_and_the_status_names_a_wrong_member() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let keys = "body = 'xml'\nschema = 'shop.xsd'\nlabel = '{body_class}'";
    let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), "", keys))]);
    setup.write("shop.xsd", SCHEMA);
    setup.know(&[&machine]);
    let bridge = ControlledBridge::new(&setup, setup.start().await);

    let easynetq = |body| IncomingMessage { kind: Some("Shop.Order, Shop".to_owned()), ..incoming(body) };
    let mut raw_masstransit = incoming(r#"{"id":7}"#);
    raw_masstransit.headers.set("MT-MessageType", Value::Text("urn:message:Shop:Refund;urn:message:Shop:Order".into()));
    let masstransit = incoming(r#"{"messageId":"a","messageType":["urn:message:Shop:Refund"],"message":{"id":7}}"#);
    for delivery in [easynetq(r#"{"Id":7}"#), raw_masstransit, masstransit, incoming("<Refund ><Id>7</Id></Refund>")] {
        setup.system.put("out", delivery);
    }
    for (message, class) in machine.wait_for(4).await.iter().zip(["Order", "Refund", "Refund", "Refund"]) {
        assert_eq!(message.properties.label.as_ref().unwrap().to_text(), class);
        assert!(message.properties.body.ends_with(format!("><Id>7</Id></{class}>").as_bytes()), "{message:?}");
    }

    let refused = [
        (easynetq(r#"{"Id":null}"#), "Order.Id is null"),
        (incoming(r#"{"Id":7}"#), "could be Order or Refund"),
        (incoming("<Invoice/>"), "has a root element that the schema does not name"),
    ];
    for (delivery, cause) in refused {
        setup.system.put("out", delivery);
        until("it is rejected", || setup.system.refused("out").len() == 1).await;
        let mut status = mqbridge(&["status", "--config"]);
        status.arg(setup.config());
        let output = tokio::task::spawn_blocking(move || status.output().unwrap()).await.unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(cause), "{output:?}");
    }
    assert_eq!(machine.inbox.messages().len(), 4);
    bridge.stop().await;
}

#[tokio::test]
async fn an_empty_object_fails_or_draws_a_warning_that_names_the_likely_reason() {
    const REASON: &str = "System.Text.Json does without IncludeFields";
    thread_log::install();
    for (policy, event, sent) in [("set-aside", "delivery_refused", 1), ("pass", "body_incomplete", 2)] {
        let mut machine = FakeQueueManager::new("win01");
        machine.switch_on().await;
        let keys = format!("body = 'xml'\nschema = 'shop.xsd'\nbody_policy = '{policy}'");
        let setup = Setup::new("", &[("back", setup::route(&machine.queue("q"), "", &keys))]);
        setup.write("shop.xsd", SCHEMA.replace("type=\"xs:int\"", "minOccurs=\"0\" type=\"xs:string\""));
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        for body in ["{}", r#"{"Id":"7"}"#] {
            setup.system.put("out", IncomingMessage { kind: Some("Order".to_owned()), ..incoming(body) });
        }
        let messages = machine.wait_for(sent).await;
        assert!(messages.iter().all(|message| message.properties.body.ends_with(b"</Order>")));
        assert!(messages[sent - 1].properties.body.ends_with(b"<Id>7</Id></Order>"));
        let [line] = &thread_log::take_lines(event)[..] else { panic!("not one {event}") };
        assert!(line.contains(REASON), "{line}");
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_reply_arrives_at_the_wcf_address_in_reply_to() {
    thread_log::install();
    for keys in ["", "schema = 'service.xsd'"] {
        let mut machine = FakeQueueManager::new("win01");
        machine.switch_on().await;
        let to = format!("body = 'wcf'\nbody_policy = 'set-aside'\nwcf.action = 'http://tempuri.org/IOrders/'\n{keys}");
        let setup = Setup::new("", &[("back", setup::route("{reply_to}", "", &to))]);
        setup.write("service.xsd", SERVICE_SCHEMA);
        setup.write("shop.xsd", SHOP_SCHEMA);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        let reply = |address: &str| IncomingMessage {
            reply_to: Some(address.to_owned()),
            kind: Some("Ping".to_owned()),
            ..incoming(if keys.is_empty() { r#"{"Ping":{}}"# } else { "{}" })
        };
        let address = "net.msmq://win01/private/replies";
        let mut with_header = reply("net.msmq://localhost/private/replies");
        with_header.headers.set("msmq-response-queue", Value::Text(machine.queue("replies")));
        for delivery in [reply("replies"), reply(address), with_header] {
            setup.system.put("out", delivery);
        }
        for message in machine.wait_for(2).await {
            assert_eq!(message.destination().unwrap().to_string(), r"DIRECT=OS:win01\private$\replies");
            assert!(String::from_utf8_lossy(&message.properties.body).contains(address), "{message:?}");
        }
        let [refusal] = &thread_log::take_lines("delivery_refused")[..] else { panic!("not one refusal") };
        assert!(refusal.contains("no destination") && !refusal.contains("its body"), "{refusal}");
        bridge.crash().await;
    }
}
