//! A message body as `receive` and `tap` print it.

use std::fmt::Write as _;

use base64ct::{Base64, Encoding};
use serde::Serialize;

use crate::bridge::{BodyForm, ReadableBody};
use crate::text::{Escaped, counted};

/// A message body prepared for output. The field names are those of `--json`.
#[derive(Debug, Serialize)]
pub(super) struct PrintedBody {
    /// The body as text or JSON, if it has such a form.
    body: Option<String>,
    /// Whether `body` is truncated.
    body_cut: bool,
    body_base64: String,
    /// Size and hex prefix, printed as text when `body` is `None`.
    #[serde(skip)]
    summary: String,
}

impl PrintedBody {
    pub(super) fn clear(bytes: &[u8], body_type: u32) -> Self {
        let ReadableBody { shown, omitted_bytes, raw, .. } = ReadableBody::or_raw(bytes, body_type);
        let raw = raw.filter(|raw| raw.form == BodyForm::Text);
        let body_cut = omitted_bytes.is_some() || raw.as_ref().is_some_and(|raw| raw.is_cut);
        Self { body: shown.or(raw.map(|raw| raw.shown)), body_cut, ..Self::binary(bytes, "") }
    }

    pub(super) fn ciphertext(bytes: &[u8]) -> Self {
        Self::binary(bytes, " of ciphertext")
    }

    /// Marks the body as truncated.
    pub(super) fn cut(self) -> Self {
        Self { body_cut: true, ..self }
    }

    fn binary(bytes: &[u8], kind: &str) -> Self {
        const SHOWN_BYTES: usize = 32;
        let mut summary = format!("{}{kind}: ", counted(bytes.len(), "byte"));
        for byte in bytes.iter().take(SHOWN_BYTES) {
            let _ = write!(summary, "{byte:02x}");
        }
        if bytes.len() > SHOWN_BYTES {
            summary.push('…');
        }
        Self { body: None, body_cut: false, body_base64: Base64::encode_string(bytes), summary }
    }

    /// Formats the body with every line indented, so that it can't imitate another message.
    pub(super) fn to_text(&self) -> String {
        let body = match self.body.as_deref() {
            Some("") => "(empty)",
            Some(body) => body,
            None => &self.summary,
        };
        let mut text = String::new();
        for (index, line) in body.lines().chain(self.body_cut.then_some("… (cut)")).enumerate() {
            let _ = writeln!(text, "  {:<12}{}", if index == 0 { "body" } else { "" }, Escaped(line));
        }
        text
    }
}
