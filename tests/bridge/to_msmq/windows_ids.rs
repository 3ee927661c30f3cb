//! Message IDs as Windows prints them: .NET uses a signed ordinal, COM uses braces and upper case.

use connector_api::{IncomingMessage, Value};
use msmq::wire::{MessageId, UserMessage};

use super::acknowledgments::{message, send};
use super::{body, bridge_to_online_machine, eventually};
use crate::harness::setup::{Setup, incoming, inward};

const SOURCE: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";

/// Ordinals as text, signed as in .NET or unsigned, and their values.
const ORDINALS: [(&str, u32); 5] =
    [("7", 7), ("2147483647", 0x7FFF_FFFF), ("-2147483648", 0x8000_0000), ("-1", u32::MAX), ("4294967295", u32::MAX)];

fn correlation(message: &UserMessage) -> MessageId {
    MessageId::from_wire(message.properties.correlation_id)
}

#[test]
fn every_id_format_is_parsed_and_one_is_written() {
    for (printed, ordinal) in ORDINALS {
        for source in [SOURCE.to_owned(), format!("{{{}}}", SOURCE.to_uppercase())] {
            for text in [format!(r"{source}\{printed}"), format!(" {source} \\ {printed}\r\n")] {
                let id: MessageId = text.parse().unwrap();
                assert_eq!(id.to_string(), format!(r"{SOURCE}\{ordinal}"), "{text:?}");
            }
        }
    }
    for bad in ["", "7", SOURCE, r"\7", "x\\7"].map(str::to_owned).into_iter().chain(
        ["", "x", "-", "- 1", "-2147483649", "4294967296", "0x7", r"7\7"].map(|ordinal| format!(r"{SOURCE}\{ordinal}")),
    ) {
        assert!(bad.parse::<MessageId>().is_err(), "{bad}");
    }
}

#[tokio::test]
async fn identifiers_keep_their_value_on_the_way_to_msmq() {
    let (machine, setup, bridge) = bridge_to_online_machine("ids", "", "").await;
    for (printed, ordinal) in ORDINALS {
        // Use a distinct source GUID for each case, so that none is dropped as a duplicate.
        let source = format!("{{{ordinal:08X}-7C5A-4060-80C0-{:012X}}}", printed.len());
        let id = format!(r"{source}\{printed}");
        setup.system.put(
            "out",
            IncomingMessage {
                message_id: Some(id.clone()),
                correlation_id: Some(format!(" {id} ")),
                ..incoming(&ordinal.to_string())
            },
        );
        let mut by_header = incoming(&ordinal.to_string());
        by_header.headers.set("msmq-correlation-id", Value::Text(id));
        setup.system.put("out", by_header);
    }
    setup.system.put("out", IncomingMessage { correlation_id: Some(format!(" {{{SOURCE}}} ")), ..incoming("0") });
    let messages = machine.wait_for(2 * ORDINALS.len() + 1).await;
    for message in &messages {
        assert_eq!(correlation(message).ordinal.to_string(), body(message));
        assert!(!correlation(message).source.is_null());
    }
    let own = messages.iter().filter(|message| message.id().source != setup.guid);
    assert_eq!(own.map(|message| message.id().ordinal).collect::<Vec<_>>(), ORDINALS.map(|(_, ordinal)| ordinal));
    bridge.bridge.stop().await.unwrap();
}

/// An endpoint on RabbitMQ matches replies by the exact text of its request ID.
#[tokio::test]
async fn a_framework_gets_its_original_id_text_back() {
    let route = inward("orders", "orders", "") + "unpack = \"nservicebus\"\n";
    let setup = Setup::new("", &[("in", route)]);
    let bridge = setup.start().await;
    let id = MessageId { source: SOURCE.parse().unwrap(), ordinal: u32::MAX };
    let mut reply = message(r"OS:bridge01\private$\orders", 1);
    reply.properties.correlation_id = id.to_wire();
    let plain = UserMessage { properties: reply.properties.clone(), ..message(r"OS:bridge01\private$\orders", 2) };
    let header = format!(r"<HeaderInfo><Key>NServiceBus.CorrelationId</Key><Value>{SOURCE}\-1</Value></HeaderInfo>");
    reply.properties.extension = format!("<ArrayOfHeaderInfo>{header}</ArrayOfHeaderInfo>").into();
    send(bridge.address, &[reply, plain]).await;
    let arrived = eventually("both", || Some(setup.system.arrived()).filter(|arrived| arrived.len() == 2)).await;
    let ids: Vec<_> = arrived.iter().map(|message| message.correlation_id.clone().unwrap()).collect();
    assert_eq!(ids, [format!(r"{SOURCE}\-1"), format!(r"{SOURCE}\4294967295")]);
    bridge.bridge.stop().await.unwrap();
}
