use std::fmt;
use std::str::FromStr;

use crate::config::reading::problem::{nearest, suggestion};
use crate::text::Quoted;

/// The name of the placeholder that [`Placeholder`] has no variant for.
pub(crate) const BODY_CLASS: &str = "body_class";

/// A template for routing keys: fixed text and placeholders, such as `orders.{label}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingKeyTemplate(Vec<TemplatePart>);

/// A piece of a [`RoutingKeyTemplate`].
#[derive(Clone, Debug, PartialEq, Eq)]
enum TemplatePart {
    Text(String),
    Value(Placeholder),
    /// `{body_class}`: the class that `to.schema` has found in the body.
    BodyClass,
    /// `{reply_to}`: the address of the request that a message replies to. Always the only part.
    ReplyTo,
}

/// A message field that can be inserted into a routing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Placeholder {
    /// `{label}`: the message's label.
    Label,
    /// `{queue}`: the queue's own name without `private$\`.
    Queue,
    /// `{class}`: the message class, by name or number.
    Class,
    /// `{app_specific}`: the application-specific number.
    AppSpecific,
    /// `{sender_machine}`: the GUID of the queue manager that originally sent the message.
    SenderMachine,
}

impl Placeholder {
    const ALL: [(&'static str, Self); 5] = [
        ("label", Self::Label),
        ("queue", Self::Queue),
        ("class", Self::Class),
        ("app_specific", Self::AppSpecific),
        ("sender_machine", Self::SenderMachine),
    ];

    pub(in crate::config) fn names() -> impl Iterator<Item = &'static str> {
        Self::ALL.into_iter().map(|(name, _)| name)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|(known, _)| *known == name).map(|(_, placeholder)| placeholder)
    }

    /// Returns the name that is written between the braces.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, placeholder)| *placeholder == self).map_or("", |(name, _)| name)
    }
}

/// Error for an invalid routing key template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadRoutingKey(String);

impl RoutingKeyTemplate {
    /// Routing keys are short strings (AMQP 0-9-1, 4.2.5.3).
    pub const MAX_LENGTH: usize = 255;

    pub(in crate::config) const REPLY_TO: &str = "{reply_to}";

    /// Parses the routing key or address of a route, which may also be `{reply_to}`.
    pub(in crate::config) fn of_route(text: &str) -> Result<Self, BadRoutingKey> {
        if text == Self::REPLY_TO { Ok(Self(vec![TemplatePart::ReplyTo])) } else { text.parse() }
    }

    /// Returns whether each message goes to the `reply-to` of its request.
    pub(crate) fn is_reply_to(&self) -> bool {
        matches!(self.0[..], [TemplatePart::ReplyTo])
    }

    /// Returns the key if the template has no placeholders.
    pub fn fixed(&self) -> Option<String> {
        match self.0.as_slice() {
            [] => Some(String::new()),
            [TemplatePart::Text(text)] => Some(text.clone()),
            _ => None,
        }
    }

    /// Returns a key with harmless values, if the template has placeholders for values of the message.
    pub(crate) fn example(&self) -> Option<String> {
        (self.fixed().is_none() && !self.is_reply_to()).then(|| self.render_with_class("x", |_| "x".to_owned()))
    }

    /// Returns whether the sender of a message decides a part of the key.
    pub(crate) fn depends_on_message(&self) -> bool {
        self.0.iter().any(|part| match part {
            TemplatePart::Value(placeholder) => *placeholder != Placeholder::Queue,
            TemplatePart::BodyClass => true,
            TemplatePart::Text(_) | TemplatePart::ReplyTo => false,
        })
    }

    pub(crate) fn has_body_class(&self) -> bool {
        self.0.contains(&TemplatePart::BodyClass)
    }

    /// Builds the key for one message. A long label can make it exceed [`RoutingKeyTemplate::MAX_LENGTH`].
    pub fn render(&self, value: impl FnMut(Placeholder) -> String) -> String {
        self.render_with_class("", value)
    }

    /// Like [`Self::render`], with the value for `{body_class}`.
    pub(crate) fn render_with_class(&self, class: &str, mut value: impl FnMut(Placeholder) -> String) -> String {
        let mut key = String::new();
        for part in &self.0 {
            match part {
                TemplatePart::Text(text) => key.push_str(text),
                TemplatePart::Value(placeholder) => key.push_str(&value(*placeholder)),
                TemplatePart::BodyClass => key.push_str(class),
                TemplatePart::ReplyTo => key.push_str(Self::REPLY_TO),
            }
        }
        key
    }
}

/// `{{` and `}}` stand for braces.
impl FromStr for RoutingKeyTemplate {
    type Err = BadRoutingKey;

    fn from_str(text: &str) -> Result<Self, BadRoutingKey> {
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut rest = text;
        while let Some(brace) = rest.find(['{', '}']) {
            literal.push_str(&rest[..brace]);
            let from_brace = &rest[brace..];
            if let Some(after) = from_brace.strip_prefix("{{") {
                literal.push('{');
                rest = after;
            } else if let Some(after) = from_brace.strip_prefix("}}") {
                literal.push('}');
                rest = after;
            } else if let Some((name, after)) = from_brace.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
                if !literal.is_empty() {
                    parts.push(TemplatePart::Text(std::mem::take(&mut literal)));
                }
                parts.push(if name == BODY_CLASS {
                    TemplatePart::BodyClass
                } else {
                    TemplatePart::Value(placeholder(name)?)
                });
                rest = after;
            } else {
                let why = format!("{} has a single brace; write {{{{ or }}}} for a literal brace", Quoted(text));
                return Err(BadRoutingKey(why));
            }
        }
        literal.push_str(rest);
        if !literal.is_empty() {
            parts.push(TemplatePart::Text(literal));
        }
        let fixed: usize =
            parts.iter().map(|part| if let TemplatePart::Text(text) = part { text.len() } else { 0 }).sum();
        if fixed > Self::MAX_LENGTH {
            return Err(BadRoutingKey(format!("a routing key has at most {} bytes, not {fixed}", Self::MAX_LENGTH)));
        }
        Ok(Self(parts))
    }
}

fn placeholder(name: &str) -> Result<Placeholder, BadRoutingKey> {
    if name == "reply_to" {
        return Err(BadRoutingKey(
            "{reply_to} must be the whole routing key or address, or the key in /exchanges/NAME/{reply_to}".to_owned(),
        ));
    }
    Placeholder::named(name).ok_or_else(|| {
        // Most routes have no schema, and could not use this one.
        let with_schema = nearest(name, [BODY_CLASS]);
        let names = Placeholder::names().chain(with_schema).chain(["reply_to"]);
        let hint = suggestion(name, names, "there are");
        BadRoutingKey(format!("{} is not a placeholder{hint}", Quoted(name)))
    })
}

/// Prints the template in the syntax of the configuration.
impl fmt::Display for RoutingKeyTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for part in &self.0 {
            match part {
                TemplatePart::Text(text) => f.write_str(&text.replace('{', "{{").replace('}', "}}"))?,
                TemplatePart::Value(placeholder) => write!(f, "{{{}}}", placeholder.name())?,
                TemplatePart::BodyClass => write!(f, "{{{BODY_CLASS}}}")?,
                TemplatePart::ReplyTo => f.write_str(Self::REPLY_TO)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_in() {
        let template: RoutingKeyTemplate =
            "a.{label}{queue}.{{x}}.{class}-{app_specific}/{sender_machine}".parse().unwrap();
        let key = template.render(|placeholder| placeholder.name().to_uppercase());
        assert_eq!(key, "a.LABELQUEUE.{x}.CLASS-APP_SPECIFIC/SENDER_MACHINE");
        assert_eq!(template.to_string(), "a.{label}{queue}.{{x}}.{class}-{app_specific}/{sender_machine}");
        let empty: RoutingKeyTemplate = "".parse().unwrap();
        assert_eq!(empty.render(|_| "x".to_owned()), "");
    }

    #[test]
    fn placeholders_inside_a_label_are_not_expanded() {
        let template: RoutingKeyTemplate = "{label}".parse().unwrap();
        assert_eq!(template.render(|_| "{queue}".to_owned()), "{queue}");
    }
}
