//! Placeholders in `to.type`, `to.headers` and `to.label`.

use connector_api::{IncomingMessage, MESSAGE_TYPE, Value};
use msmq::wire::WideText;

use super::bodies::sent;
use super::{bridge_to_online_machine, until};
use crate::harness::bridge::{arrived, message, send_as};
use crate::harness::sender::source;
use crate::harness::setup::{Setup, incoming, inward};

#[tokio::test]
async fn the_label_becomes_the_type_and_part_of_a_header() {
    let keys = r#"type = '{label}'
        headers.about = '{"queue": "{queue}", "what": "{label}", "other": {unknown}}'"#;
    let setup = Setup::new("", &[("in", inward("in", "x", "") + keys)]);
    let bridge = setup.start().await;
    let mut messages = [1, 2].map(|ordinal| message(source(), r"OS:bridge01\private$\in", ordinal));
    messages[0].properties.label = Some(WideText::from_text("Placed {queue}"));
    messages[1].properties.label = None;
    send_as(source(), bridge.address, messages).await;
    let published = arrived(&setup.system, 2).await;
    let about = r#"{"queue": "in", "what": "Placed {queue}", "other": {unknown}}"#;
    assert_eq!(published[0].headers.get(MESSAGE_TYPE), Some(&Value::Text("Placed {queue}".to_owned())));
    assert_eq!(published[0].headers.get("about"), Some(&Value::Text(about.to_owned())));
    assert_eq!(published[1].headers.get(MESSAGE_TYPE), None);
    bridge.crash().await;
}

fn of_type(kind: &str) -> IncomingMessage {
    IncomingMessage { kind: Some(kind.to_owned()), ..incoming("") }
}

#[tokio::test]
async fn the_type_becomes_the_label_unless_it_is_too_long() {
    let mut labelled = of_type("Placed\0rest");
    labelled.headers.set("msmq-label", Value::Text("7".to_owned()));
    let messages = sent("label = '{type}/{label}/{routing_key}/{queue}'", vec![labelled, incoming("")]).await;
    let labels: Vec<_> = messages.iter().map(|message| message.properties.label.as_ref().unwrap().to_text()).collect();
    assert_eq!(labels, ["Placed/7/out/out", "//out/out"]);

    let (_machine, setup, bridge) = bridge_to_online_machine("win01", "", "label = '{type}'").await;
    setup.system.put("out", of_type(&"x".repeat(250)));
    until("it is rejected", || setup.system.refused("out").len() == 1).await;
    bridge.crash().await;
}
