//! `to.body` and `to.body_policy`.

use msmq_bodies::{OutputFormat, TargetFormat};

use super::raw::Section;
use super::route::SecurityMode;

/// How a route converts bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyConversion<Form> {
    /// The target format (`to.body`).
    pub form: Form,
    /// What to do if conversion fails (`to.body_policy`).
    pub policy: BodyPolicy,
}

/// What happens to a message whose body can't be converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyPolicy {
    /// Forward the message with its body unchanged.
    Pass,
    /// Treat the message as refused.
    SetAside,
}

pub(super) const TO_AMQP: [(&str, Option<OutputFormat>); 3] =
    [("as-is", None), ("text", Some(OutputFormat::Text)), ("json", Some(OutputFormat::Json))];

pub(super) const TO_MSMQ: [(&str, Option<TargetFormat>); 4] = [
    ("as-is", None),
    ("activex-string", Some(TargetFormat::ActiveXString)),
    ("xml-string", Some(TargetFormat::XmlString)),
    ("xml", Some(TargetFormat::Xml)),
];

impl BodyConversion<OutputFormat> {
    pub(crate) fn describe(self) -> String {
        let form = match self.form {
            OutputFormat::Text => "text in UTF-8",
            OutputFormat::Json => "JSON",
        };
        let others = match self.policy {
            BodyPolicy::Pass => "pass unchanged, with the header msmq-body-unread",
            BodyPolicy::SetAside => "are treated as refused messages",
        };
        format!("bodies become {form} (to.body); unreadable ones {others}")
    }
}

impl BodyConversion<TargetFormat> {
    pub(crate) fn describe(self) -> String {
        let form = match self.form {
            TargetFormat::ActiveXString => "text becomes a string for COM and ActiveXMessageFormatter",
            TargetFormat::XmlString => "text becomes a string for XmlMessageFormatter",
            TargetFormat::Xml => "JSON becomes XML",
        };
        let others = match self.policy {
            BodyPolicy::Pass => "pass unchanged",
            BodyPolicy::SetAside => "are rejected, so the broker dead-letters or drops them",
        };
        format!("{form} (to.body); other bodies {others}")
    }
}

/// Reads `to.body` and `to.body_policy`. Returns `None` if bodies are not converted.
pub(super) fn read<Form: Copy>(
    to: &Section<'_>,
    forms: &[(&'static str, Option<Form>)],
    mode: SecurityMode,
) -> Option<BodyConversion<Form>> {
    let body = to.choice("body", forms);
    let policy = to.choice("body_policy", &[("pass", BodyPolicy::Pass), ("set-aside", BodyPolicy::SetAside)]);
    let Some(form) = body.as_ref().and_then(|body| body.value) else {
        let is_misspelled = body.is_none() && to.has("body");
        if let Some(policy) = policy.filter(|policy| policy.value == BodyPolicy::SetAside && !is_misspelled) {
            to.warning("body_policy", policy.line, "has no effect while to.body is \"as-is\"".to_owned());
        }
        return None;
    };
    if mode == SecurityMode::Transparent {
        let text =
            "a transparent route forwards bodies unchanged; remove this key, or write mode = \"non-transparent\"";
        to.key_error("body", text.to_owned());
    }
    Some(BodyConversion { form, policy: policy.map_or(BodyPolicy::Pass, |policy| policy.value) })
}
