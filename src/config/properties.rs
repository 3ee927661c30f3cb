//! The values that a route gives every message: `to.headers` and `to.type` for a broker, and `to.label` for MSMQ.

use super::problem::Quoted;
use super::raw::Section;
use crate::mqqb::wire::MessageProperties;

/// Names and types are short strings (AMQP 0-9-1, 4.2.5.3).
const SHORT_STRING: usize = 255;
/// All headers of a message must fit into one frame, of 128 KiB by default.
const MAX_HEADER_BYTES: usize = 16 << 10;

/// `to.headers` and `to.type`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FixedProperties {
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) kind: Option<String>,
}

impl FixedProperties {
    pub(super) fn read(to: &Section<'_>) -> Self {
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
        for (key, text) in
            headers.iter().map(|(_, text)| ("headers", text)).chain(kind.iter().map(|it| ("type", &it.value)))
        {
            warn_of_placeholder(to, key, text);
        }
        if let Some(text) = kind.as_ref().filter(|text| !(1..=SHORT_STRING).contains(&text.value.len())) {
            to.error("type", text.line, format!("a type has 1 to {SHORT_STRING} bytes"));
        }
        Self { headers, kind: kind.map(|text| text.value) }
    }

    /// Returns each key, and whether it is set.
    pub(super) const fn changed_keys(&self) -> [(&'static str, bool); 2] {
        [("to.headers", !self.headers.is_empty()), ("to.type", self.kind.is_some())]
    }

    /// Returns the lines for `mqbridge check`. Values of headers are left out, because one may be a secret.
    pub(super) fn describe(&self) -> impl Iterator<Item = String> {
        let headers = self.headers.iter().map(|(name, _)| format!("sets the header {}", Quoted(name)));
        headers.chain(self.kind.iter().map(|kind| format!("sets the type {}", Quoted(kind))))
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

fn warn_of_placeholder(to: &Section<'_>, key: &'static str, text: &str) {
    let name = text.split_once('{').and_then(|(_, rest)| rest.split_once('}')).map(|(name, _)| name);
    if name.is_some_and(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')) {
        to.key_warning(
            key,
            format!("{} is used as it is; only routing keys and addresses have placeholders", Quoted(text)),
        );
    }
}

pub(super) fn read_label(to: &Section<'_>) -> Option<String> {
    let label = to.text("label")?;
    let most = MessageProperties::MAX_LABEL_UNITS;
    if label.value.encode_utf16().count() > most || label.value.contains('\0') {
        to.error("label", label.line, format!("a label has at most {most} characters, and no NUL"));
    }
    warn_of_placeholder(to, "label", &label.value);
    Some(label.value)
}
