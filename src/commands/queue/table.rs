//! Formats queues and messages for a terminal.

use std::fmt::Write;

use crate::admin::queues::PeekedMessage;
use crate::bridge::{BodyForm, QueueStatus, ReadableBody};
use crate::commands::output::write_escaped;
use crate::text::{Escaped, span};

/// Formats the table of `queue list`.
pub(super) fn list(queues: &[QueueStatus]) -> String {
    // Senders choose the names of outgoing queues. Escape them first, so that the columns stay aligned.
    let names: Vec<_> = queues.iter().map(|queue| Escaped(&queue.name).to_string()).collect();
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0).clamp(30, 80);
    let mut out = String::new();
    // Writing to a string does not fail.
    let _ = writeln!(out, "{:<width$}  {:<11}  {:>10}  {:>14}  oldest", "queue", "kind", "messages", "bytes");
    for (name, queue) in names.iter().zip(queues) {
        let oldest = queue.oldest_age_s.map_or_else(|| "-".to_owned(), span);
        let QueueStatus { kind, messages, bytes, .. } = queue;
        let _ = writeln!(out, "{name:<width$}  {kind:<11}  {messages:>10}  {bytes:>14}  {oldest}");
    }
    out
}

impl PeekedMessage {
    /// Formats a peeked message. An undecodable packet is written as a hex dump that `mqbridge decode` can read.
    pub(super) fn to_text(&self) -> String {
        let mut out = row(self);
        if let Some(queue) = &self.queue {
            let is_for_windows = self.origin.as_ref().is_some_and(|origin| origin.starts_with("outgoing:"));
            let without = if is_for_windows { "no route known" } else { "no route" };
            let route = self.route.as_ref().map_or_else(|| without.to_owned(), |route| format!("route {route}"));
            let _ = write_escaped!(out, "    {route}, now in {queue}");
        }
        if let Some(origin) = &self.pulled_from {
            let arrived = self.arrived_at.as_deref().unwrap_or("-");
            let _ = write_escaped!(out, "    pulled from {origin}, where it arrived at {arrived}");
        }
        if let Some(why) = self.unreadable.as_ref().filter(|why| self.reason.as_ref() != Some(why)) {
            let _ = writeln!(out, "    {}", Escaped(why));
        }
        out.extend(self.readable_body.as_ref().map(body));
        let Some(packet) = self.packet.as_ref().filter(|packet| packet.form == BodyForm::Hex) else { return out };
        for (number, line) in packet.shown.as_bytes().chunks(32).enumerate() {
            let _ = write!(out, "    {:08x}:", number * 16);
            for byte in line.chunks(2) {
                let _ = write!(out, " {}", String::from_utf8_lossy(byte));
            }
            out.push('\n');
        }
        if packet.is_cut {
            let _ = writeln!(out, "    … of {} bytes; mqbridge queue export writes all of them", packet.bytes);
        }
        out
    }
}

fn body(body: &ReadableBody) -> String {
    let mut out = match (&body.unread, &body.form) {
        (Some(why), _) => format!("    body not decoded: {}\n", Escaped(why)),
        (None, Some(form)) => format!("    body ({form}):\n"),
        (None, None) => "    body:\n".to_owned(),
    };
    let raw = body.raw.as_ref();
    for line in body.shown.as_deref().or(raw.map(|raw| raw.shown.as_str())).unwrap_or_default().lines() {
        let _ = writeln!(out, "      {}", Escaped(line));
    }
    if let Some(raw) = raw.filter(|raw| raw.is_cut) {
        let _ = writeln!(out, "    … of {} bytes", raw.bytes);
    }
    if let Some(bytes) = body.omitted_bytes {
        let _ = writeln!(out, "    … and {bytes} more bytes");
    }
    out
}

fn row(row: &PeekedMessage) -> String {
    let shown = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let mut out = String::new();
    let label = row.label.as_deref().unwrap_or_default();
    let (id, delivery, sent) = (
        shown(&row.message_id.as_ref().or(row.stored_id.as_ref()).cloned()),
        shown(&row.delivery),
        shown(&row.sent_at),
    );
    let _ = write_escaped!(out, "{id:<48}  {sent:<20}  {delivery:<13}  {:>9} bytes  {label:?}", row.bytes);
    if let Some(id) = &row.foreign_id {
        let _ = write_escaped!(out, "    published with message-id {id}");
    }
    if row.class.is_some() || row.reason.is_some() {
        let from = row.origin.as_ref().map_or_default(|origin| format!(" from {origin}"));
        let reason = row.reason.as_ref().map_or_default(|reason| format!(": {reason}"));
        let at = row.set_aside_at.as_ref().map_or_default(|at| format!(" at {at}"));
        let _ = write_escaped!(out, "    {}{from}{at}{reason}", shown(&row.class));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::BodyPreview;

    #[test]
    fn a_packet_that_cannot_be_read_is_shown_as_a_dump_that_can_be_decoded() {
        let shown = "10000300".to_owned() + &"ab".repeat(14);
        let packet = BodyPreview { form: BodyForm::Hex, shown, bytes: 18, is_cut: true };
        let shown = PeekedMessage { bytes: 18, packet: Some(packet), ..PeekedMessage::default() };
        let text = shown.to_text();
        let dump: Vec<&str> = text.lines().filter(|line| line.contains("0000")).collect();
        assert_eq!(dump, ["    00000000: 10 00 03 00 ab ab ab ab ab ab ab ab ab ab ab ab", "    00000010: ab ab"]);
        assert!(text.contains("of 18 bytes"), "{text}");
        let json = serde_json::to_value(&shown).unwrap();
        assert_eq!((&json["bytes"], &json["packet"]["form"]), (&18.into(), &"hex".into()));
        assert_eq!(serde_json::from_value::<PeekedMessage>(json).unwrap().bytes, 18);
    }

    /// The fields of an imported message come from a file and can contain anything.
    #[test]
    fn message_text_cannot_inject_lines() {
        let message = PeekedMessage {
            label: Some("a\nb".to_owned()),
            class: Some("NACK_DELETED".to_owned()),
            reason: Some("\u{1b}[31mred\nfake".to_owned()),
            origin: Some("\u{202e}queue".to_owned()),
            ..PeekedMessage::default()
        };
        let text = row(&message);
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(!text.contains(['\u{1b}', '\u{202e}']), "{text}");
    }
}
