//! The properties that a route gives its messages: `to.headers`, `to.type`, `to.message_id` and `to.correlation_id` for a
//! broker, and `to.label` for MSMQ.

use msmq::wire::MessageProperties;

use crate::config::names::routing_key::{BODY_CLASS, Placeholder};
use crate::config::reading::raw::Section;
use crate::text::Quoted;

/// Names and types are short strings (AMQP 0-9-1, 4.2.5.3).
const SHORT_STRING: usize = 255;
/// All headers of a message must fit into one frame, of 128 KiB by default.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// The placeholders of `to.label`.
const OF_DELIVERY: [&str; 5] = ["type", "label", "routing_key", "queue", BODY_CLASS];

/// The properties that a route to a broker sets. The texts may have [placeholders](fill).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AmqpProperties {
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) kind: Option<String>,
    /// `to.message_id = "guid"`.
    pub(crate) has_guid_ids: bool,
    /// `to.correlation_id`. Without it, only a request that has no correlation id gets its own id there.
    pub(crate) correlation: Option<Correlation>,
}

/// What a route publishes as the correlation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Correlation {
    /// The one that the sender has set, if any.
    Keep,
    /// The message's own MSMQ id.
    MsmqId,
}

impl AmqpProperties {
    pub(in crate::config) fn read(to: &Section<'_>) -> Self {
        let section = to.inline_section("headers");
        let mut headers = Vec::new();
        for (name, line, texts) in section.named_values("a string") {
            match (why_reserved(name), texts.as_slice()) {
                (Some(why), _) => section.error(name, line, format!("{} can't be set: {why}", Quoted(name))),
                (None, [text]) => headers.push((name.to_owned(), text.value.clone())),
                (None, _) => section.error(name, line, "a header has one string as its value".to_owned()),
            }
        }
        if headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_HEADER_BYTES {
            to.key_error("headers", "the headers have more than 16 KiB together".to_owned());
        }
        let kind = to.text("type");
        let placeholders: Vec<_> = Placeholder::names().chain([BODY_CLASS]).collect();
        for (key, text) in
            headers.iter().map(|(_, text)| ("headers", text)).chain(kind.iter().map(|it| ("type", &it.value)))
        {
            check_placeholders(to, key, text, &placeholders);
        }
        if let Some(text) = kind.as_ref().filter(|text| !(1..=SHORT_STRING).contains(&text.value.len())) {
            to.error("type", text.line, format!("a type has 1 to {SHORT_STRING} bytes"));
        }
        let has_guid_ids = to.choice("message_id", &[("keep", false), ("guid", true)]).is_some_and(|it| it.value);
        let correlation = to.choice("correlation_id", &[("keep", Correlation::Keep), ("msmq-id", Correlation::MsmqId)]);
        Self {
            headers,
            kind: kind.map(|text| text.value),
            has_guid_ids,
            correlation: correlation.map(|choice| choice.value),
        }
    }

    /// Returns the lines for `mqbridge check`. Values of headers are left out, because one may be a secret.
    pub(in crate::config) fn describe(&self) -> impl Iterator<Item = String> {
        let headers = self.headers.iter().map(|(name, _)| format!("sets the header {}", Quoted(name)));
        let kind = self.kind.iter().map(|kind| format!("sets the type {}", Quoted(kind)));
        let ids = [
            self.has_guid_ids.then_some("publishes a GUID as message-id"),
            (self.correlation == Some(Correlation::MsmqId))
                .then_some("publishes each message's MSMQ id as its correlation-id"),
        ];
        headers.chain(kind).chain(ids.into_iter().flatten().map(str::to_owned))
    }
}

fn why_reserved(name: &str) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    if !(1..=SHORT_STRING).contains(&name.len()) {
        Some("the name of a header has 1 to 255 bytes")
    } else if ["msmq-", "msmq_", "x-opt-mqbridge-"].iter().any(|prefix| lower.starts_with(prefix)) {
        Some("consumers rely on the bridge's own headers to describe the message")
    } else if ["CC", "BCC"].contains(&name) {
        Some("RabbitMQ routes by this header; add a binding instead")
    } else {
        None
    }
}

/// Replaces each `{name}` for which `value` has one, and `{{name}}` with `{name}`. Other braces are text, because a header
/// may hold JSON.
pub(crate) fn fill(text: &str, mut value: impl FnMut(&str) -> Option<String>) -> String {
    fill_with(text, |name, _| value(name))
}

/// Like [`fill`], but also tells `value` whether the name is in double braces.
fn fill_with(text: &str, mut value: impl FnMut(&str, bool) -> Option<String>) -> String {
    let mut pieces = text.split('{');
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    let mut follows_brace = false;
    for piece in pieces {
        let placeholder = piece.split_once('}').and_then(|(name, rest)| {
            let is_escaped = follows_brace && rest.starts_with('}');
            let value = value(name, is_escaped)?;
            // The outer braces are text already.
            Some((if is_escaped { name.to_owned() } else { value }, rest))
        });
        match placeholder {
            Some((value, rest)) => filled.extend([&value, rest]),
            None => filled.extend(["{", piece]),
        }
        follows_brace = piece.is_empty();
    }
    filled
}

fn check_placeholders(to: &Section<'_>, key: &'static str, text: &str, known: &[&str]) {
    fill_with(text, |name, is_escaped| {
        let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        if name == BODY_CLASS && !is_escaped {
            require_schema(to, key);
        } else if is_word && !is_escaped && !known.contains(&name) {
            let known = known.join("}, {");
            to.key_warning(key, format!("{{{name}}} is used as it is, because the placeholders here are {{{known}}}"));
        }
        None
    });
}

/// Reports `key`, which has the placeholder `{body_class}`, unless the route has a schema.
pub(super) fn require_schema(to: &Section<'_>, key: &'static str) {
    if !to.has("schema") {
        to.key_error(key, format!("{{{BODY_CLASS}}} needs to.schema, which names the classes"));
    }
}

pub(super) fn read_label(to: &Section<'_>) -> Option<String> {
    let label = to.text("label")?;
    let most = MessageProperties::MAX_LABEL_UNITS;
    if label.value.encode_utf16().count() > most || label.value.contains('\0') {
        to.error("label", label.line, format!("a label has at most {most} characters, and no NUL"));
    }
    check_placeholders(to, "label", &label.value, &OF_DELIVERY);
    Some(label.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_braces_of_a_placeholder_are_special() {
        for (text, filled) in [
            ("{queue}", "orders"),
            ("{{queue}}", "{queue}"),
            ("{{queue}} {queue}{{queue}}", "{queue} orders{queue}"),
            ("{{{queue}}}", "{{queue}}"),
            ("{{queue}", "{orders"),
            ("{{other}} {} {{}} }{", "{{other}} {} {{}} }{"),
            (r#"{"a":{"b":{queue}}}"#, r#"{"a":{"b":orders}}"#),
            (r#"{"a":{"b":"{{queue}}"}}"#, r#"{"a":{"b":"{queue}"}}"#),
        ] {
            assert_eq!(fill(text, |name| (name == "queue").then(|| "orders".to_owned())), filled);
        }
    }
}
