//! The result of a rehearsal, as text and as JSON.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::bridge::{
    BodyPreview, Breakdown, Extremes, MAX_UNREADABLE_IN_A_ROW, ProbeError, RehearsalFindings, RehearsedMessage, preview,
};
use crate::commands::output::write_escaped;
use crate::commands::pulling_route::RemoteTarget;
use crate::config::names::queue_name::is_destination;
use crate::text::{counted, span};

/// How many groups of a breakdown the text lists. The JSON has all.
const GROUPS_SHOWN: usize = 10;
const BODY_BYTES_SHOWN: usize = 400;

/// Why the rehearsal read no further.
pub(super) enum End {
    OfQueue,
    Limit,
    Interrupted,
    Failed(ProbeError),
}

pub(super) struct Outcome<'a> {
    pub(super) target: &'a RemoteTarget,
    pub(super) end: End,
    pub(super) findings: &'a RehearsalFindings,
}

impl Outcome<'_> {
    pub(super) const fn is_success(&self) -> bool {
        matches!(self.end, End::OfQueue | End::Limit) && self.findings.is_clean()
    }

    pub(super) fn error(&self) -> Option<String> {
        if let End::Failed(error) = &self.end { Some(error.to_string()) } else { None }
    }

    pub(super) fn to_json(&self, with_bodies: bool) -> Value {
        let end = match self.end {
            End::OfQueue => "end-of-queue",
            End::Limit => "limit",
            End::Interrupted => "interrupted",
            End::Failed(_) => "failed",
        };
        let example = |message: &RehearsedMessage| {
            json!({
                "message_id": message.message_id,
                "label": message.label,
                "destination": message.destination,
                "routing_key": message.routing_key,
                "content_type": message.content_type,
                "bytes": message.body.len(),
                "body": with_bodies.then(|| body_of(message)),
            })
        };
        let mut all = json!(self.findings);
        all["route"] = json!(self.target.route);
        all["queue"] = json!(self.target.source.origin());
        all["end"] = json!(end);
        all["error"] = json!(self.error());
        all["examples"] = self.findings.examples.iter().map(example).collect();
        all
    }

    pub(super) fn to_text(&self, with_bodies: bool) -> String {
        let (RemoteTarget { route, source }, findings, mut text) = (self.target, self.findings, String::new());
        let end = match self.end {
            End::Failed(_) if findings.messages == 0 => return text,
            End::OfQueue if findings.messages == 0 => {
                let _ =
                    write_escaped!(text, "route {route}: {} has no message that is free to look at", source.origin());
                if is_destination(&source.queue.queue) {
                    let _ = write_escaped!(
                        text,
                        "If its reader keeps it empty, turn on its journal on Windows, wait for traffic, and rehearse with \
                         --queue '{};journal'",
                        source.queue.queue
                    );
                }
                return text;
            }
            End::OfQueue => "to its end",
            End::Limit => "up to --limit; more are waiting",
            End::Interrupted => "until the interruption",
            End::Failed(_) => "until the failure",
        };
        let read = counted(findings.messages, "message");
        let _ = write_escaped!(text, "route {route}: peeked at {read} of {}, {end}", source.origin());
        text += "Nothing was taken or published.\n\n";
        let _ = writeln!(text, "would be forwarded: {}", findings.forwarded);
        breakdown(&mut text, "would fail, and go where on_failure says", &findings.refused);
        if let Some(number) = findings.stops_at {
            let _ = writeln!(
                text,
                "the route would stop at message {number}, which follows {MAX_UNREADABLE_IN_A_ROW} unreadable ones and is \
                 unreadable too; the counts include the messages after it"
            );
        }
        for (title, reasons) in [
            ("would wait, because a check can't be made now", &findings.held),
            ("forwarded with a body that does not convert", &findings.unconverted_bodies),
            ("forwarded with headers that can't be unpacked", &findings.unparsed_headers),
        ] {
            if reasons.messages > 0 {
                breakdown(&mut text, title, reasons);
            }
        }
        if findings.unproven_signatures > 0 {
            let _ = writeln!(text, "signed, but forwarded as not authenticated: {}", findings.unproven_signatures);
        }
        self.write_statistics(&mut text);
        self.write_examples(&mut text, with_bodies);
        text
    }

    fn write_statistics(&self, text: &mut String) {
        let findings = self.findings;
        if findings.forwarded > 0 {
            *text += "\nrouting keys:\n";
            groups(text, &findings.routing_keys, |key, _| format!("\"{key}\""));
        }
        if let (Some(sizes), Some(ages)) = (findings.body_bytes, findings.age_seconds) {
            let Extremes { min, mean, max, .. } = sizes;
            let _ = writeln!(text, "\nbodies: {min} to {max} bytes, {mean} on average");
            let [min, mean, max] = [ages.min, ages.mean, ages.max].map(span);
            let _ = writeln!(text, "ages: {min} to {max}, {mean} on average");
        }
    }

    fn write_examples(&self, text: &mut String, with_bodies: bool) {
        for message in &self.findings.examples {
            let _ = writeln!(text, "\nexample {}", message.message_id);
            for (name, value) in [("label", &message.label), ("sent to", &message.destination)] {
                if let Some(value) = value {
                    let _ = write_escaped!(text, "  {name}: {value}");
                }
            }
            let _ = write_escaped!(text, "  routing key: \"{}\"", message.routing_key);
            let _ = write_escaped!(text, "  body: {}, {}", counted(message.body.len(), "byte"), message.content_type);
            if with_bodies {
                let body = body_of(message);
                let _ = write_escaped!(text, "    {}{}", body.shown, if body.is_cut { "…" } else { "" });
            }
        }
    }
}

fn body_of(message: &RehearsedMessage) -> BodyPreview {
    preview(&message.body, message.body_type.unwrap_or_default(), BODY_BYTES_SHOWN)
}

fn breakdown(text: &mut String, title: &str, reasons: &Breakdown) {
    let _ = writeln!(text, "{title}: {}", reasons.messages);
    groups(text, reasons, |reason, id| id.map_or_else(|| reason.to_owned(), |id| format!("{reason} (first: {id})")));
}

/// Lists the largest groups. `describe` gets a group's text and the id of its first message.
fn groups(text: &mut String, breakdown: &Breakdown, describe: impl Fn(&str, Option<&str>) -> String) {
    let mut left = breakdown.messages;
    for group in breakdown.groups().into_iter().take(GROUPS_SHOWN) {
        left -= group.messages;
        let _ =
            write_escaped!(text, "{:>8}  {}", group.messages, describe(&group.text, group.first_message_id.as_deref()));
    }
    if left > 0 {
        let _ = writeln!(text, "{left:>8}  others");
    }
}
