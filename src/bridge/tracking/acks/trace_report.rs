//! Report messages, which record the hops of a traced message (MS-MQQB 1.3.6, 3.1.5.8.9).

use jiff::Timestamp;
use msmq::wire::{BaseHeader, FormatName, Guid, MessageClass, MessageId, QueueField, UserMessage, WideText};

/// The body type of text in UTF-16 (`VT_BSTR`).
const TEXT: u32 = 8;

/// Returns the report queue of a message, or `None` if it is not traced.
pub(crate) fn report_queue(message: &UserMessage) -> Option<FormatName> {
    let queue = message.debug.as_ref()?.queue.filter(|queue| !queue.is_null())?;
    message.base.has(BaseHeader::TRACE).then_some(FormatName::Public { queue, suffix: None })
}

/// Builds the report that a message arrived here. Reports are express and never traced themselves.
pub(crate) fn report(message: &UserMessage, id: MessageId, to: &FormatName, now: u64) -> UserMessage {
    let destination = QueueField::naming(to, Guid::NULL).unwrap_or_default();
    let mut report = UserMessage::new(id, u32::try_from(now).unwrap_or(u32::MAX), Guid::NULL, destination);
    report.properties.class = MessageClass::REPORT;
    report.properties.label = Some(WideText::from_text(&label(message, now)));
    let body = WideText::from_text(&body(message));
    report.properties.set_body(body.as_wire().clone(), TEXT);
    report
}

/// Formats the report's label: `qm-id:message-id:hops received by computer at time-date`.
fn label(message: &UserMessage, now: u64) -> String {
    let MessageId { source, ordinal } = message.id();
    let computer = source.to_string().to_uppercase();
    let machine = computer.get(..4).unwrap_or_default();
    let time = i64::try_from(now).ok().and_then(|now| Timestamp::from_second(now).ok()).unwrap_or_default();
    let time = time.strftime("%I:%M:%S %p %a,%b %d %y");
    let hops = message.user.hop_count();
    format!("{machine}:{ordinal:08X}:{hops:02X} received by {computer} at {time}")
}

fn body(message: &UserMessage) -> String {
    let queue = message.destination().map_or_default(|name| name.to_string());
    let id = message.id().ordinal;
    format!("<MESSAGE ID>{id:08X}</MESSAGE ID>\r\n<TARGET QUEUE>{queue}</TARGET QUEUE>\r\n")
}

#[cfg(test)]
mod tests {
    use msmq::wire::{DebugHeader, Frame};

    use super::*;

    #[test]
    fn a_trace_report_has_the_message_id_destination_and_time() {
        let source: Guid = "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap();
        let id = MessageId { source, ordinal: 0x2A };
        let to: FormatName = r"DIRECT=OS:bridge01\private$\orders".parse().unwrap();
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::naming(&to, Guid::NULL).unwrap());
        message.user.flags |= 3;
        assert_eq!(report_queue(&message), None);
        let queue = Guid::from_random([7; 16]);
        message.debug = Some(DebugHeader { queue: Some(queue), ..DebugHeader::default() });
        assert_eq!(report_queue(&message), None, "nothing but the queue was named");
        message.base.flags |= BaseHeader::TRACE;
        let to = report_queue(&message).unwrap();
        let own = MessageId { source: Guid::from_random([1; 16]), ordinal: 1 };
        let packet = report(&message, own, &to, 1_764_507_933).to_packet().unwrap();
        let report = UserMessage::decode(&Frame::new(packet).unwrap()).unwrap();
        assert_eq!(report.destination(), Some(FormatName::Public { queue, suffix: None }));
        assert_eq!(report.properties.class, MessageClass::REPORT);
        assert!(!report.is_recoverable());
        assert_eq!(
            report.properties.label.unwrap().to_text(),
            "C778:0000002A:03 received by C778CA24-7C5A-4060-80C0-AEEE428D53AE at 01:05:33 PM Sun,Nov 30 25"
        );
        let text = WideText::from_wire(report.properties.body).unwrap().to_text();
        assert_eq!(
            text,
            "<MESSAGE ID>0000002A</MESSAGE ID>\r\n<TARGET QUEUE>DIRECT=OS:bridge01\\private$\\orders</TARGET QUEUE>\r\n"
        );
    }
}
