//! The `--where` conditions that select messages.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use msmq::wire::{Guid, MessageClass, MessageId, UserMessage};

use super::naming::ResolvedQueue;
use super::{identity, message_id};
use crate::config::parse_time;
use crate::store::{RoutedMessage, StoredMessage};

/// A `--where FIELD=VALUE` condition on a message. Text comparisons ignore case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Matches the id that `queue peek` shows. The second value is the text as an MSMQ id, if it is one.
    Id(String, Option<MessageId>),
    /// Matches the name of the message's route; `-` for messages without a route, and `?` if it is unknown.
    Route(String),
    /// Matches the whole label.
    Label(String),
    /// Matches the class that the message was set aside with, or else its own class.
    Class(MessageClass),
    /// Matches a substring of the set-aside reason.
    Reason(String),
    /// Matches the queue that the message was set aside from.
    Origin(String),
    /// Matches the sending queue manager.
    SourceMachine(Guid),
    /// Matches messages that have been in their queue for longer than this.
    OlderThan(Duration),
    /// Matches the others.
    NewerThan(Duration),
}

const FIELDS: &str = "id, route, reason, label, class, origin, source_machine, older_than, newer_than";

/// An error in parsing a `--where` condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadCondition(String);

impl FromStr for Condition {
    type Err = BadCondition;

    fn from_str(text: &str) -> Result<Self, BadCondition> {
        let bad = |why: String| BadCondition(why);
        let Some((field, value)) = text.split_once('=') else {
            return Err(bad(format!("{text:?} is not FIELD=VALUE, such as label=order")));
        };
        let time = || parse_time(value).map_err(|error| bad(error.to_string()));
        Ok(match field {
            "id" | "route" if value.is_empty() => return Err(bad(format!("{field} has no value"))),
            "id" => Self::Id(value.to_owned(), msmq_id(value)),
            "route" => Self::Route(value.to_owned()),
            "label" => Self::Label(value.to_lowercase()),
            "class" => Self::Class(class(value).ok_or_else(|| {
                bad(format!("{value:?} is not a class such as NACK_RECEIVE_REJECTED or a number such as 0xC004"))
            })?),
            "reason" => Self::Reason(value.to_lowercase()),
            "origin" => Self::Origin(value.to_lowercase()),
            "source_machine" => {
                Self::SourceMachine(value.parse().map_err(|_| bad(format!("{value:?} is not a GUID")))?)
            }
            "older_than" => Self::OlderThan(time()?),
            "newer_than" => Self::NewerThan(time()?),
            _ => return Err(bad(format!("unknown field {field:?}; use one of {FIELDS}"))),
        })
    }
}

fn class(text: &str) -> Option<MessageClass> {
    let named = |class: &&MessageClass| class.name().is_some_and(|name| name.eq_ignore_ascii_case(text));
    MessageClass::NAMED.iter().find(named).copied().or_else(|| {
        let number = match text.strip_prefix("0x") {
            Some(digits) => u16::from_str_radix(digits, 16),
            None => text.parse(),
        };
        number.ok().map(MessageClass)
    })
}

/// Formats the condition as `FIELD=VALUE`, with text in lower case.
impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id, _) => write!(f, "id={id}"),
            Self::Route(route) => write!(f, "route={route}"),
            Self::Label(label) => write!(f, "label={label}"),
            Self::Class(class) => write!(f, "class={class}"),
            Self::Reason(part) => write!(f, "reason={part}"),
            Self::Origin(queue) => write!(f, "origin={queue}"),
            Self::SourceMachine(machine) => write!(f, "source_machine={machine}"),
            Self::OlderThan(age) => write!(f, "older_than={}ms", age.as_millis()),
            Self::NewerThan(age) => write!(f, "newer_than={}ms", age.as_millis()),
        }
    }
}

impl Condition {
    pub(super) const fn needs_frame(&self) -> bool {
        matches!(self, Self::Id(..) | Self::Label(_) | Self::Class(_) | Self::SourceMachine(_))
    }

    /// Returns the route that the condition asks for; empty for the messages without one.
    pub(super) fn route(&self) -> Option<&str> {
        match self {
            Self::Route(name) if name == "-" => Some(""),
            Self::Route(name) => Some(name),
            _ => None,
        }
    }

    /// Whether a message passes, apart from [its route](Self::route). `message` is `None` if it cannot be decoded.
    pub(super) fn holds(
        &self,
        queue: &ResolvedQueue,
        RoutedMessage { stored, foreign_id, .. }: &RoutedMessage,
        message: Option<&UserMessage>,
        now: u64,
    ) -> bool {
        let why = stored.reason.as_ref();
        let age = now.saturating_sub(why.map_or(stored.received_at, |why| why.at));
        match self {
            Self::Id(_, Some(id)) if message_id(stored, message) == Some(*id) => true,
            Self::Id(text, _) if foreign_id.as_ref() == Some(text) => true,
            Self::Id(text, _) => identity(stored, message).id.unwrap_or_else(|| stored_id(queue, stored)) == *text,
            Self::Route(_) => true,
            Self::Label(wanted) => identity(stored, message).label.unwrap_or_default().to_lowercase() == *wanted,
            Self::Class(class) => {
                let own = || message.map(|message| message.properties.class);
                why.map(|why| MessageClass(why.class)).or_else(own) == Some(*class)
            }
            Self::Reason(part) => why.is_some_and(|why| why.reason.to_lowercase().contains(part)),
            Self::Origin(queue) => why.is_some_and(|why| why.origin.to_lowercase() == *queue),
            Self::SourceMachine(machine) => message_id(stored, message).is_some_and(|id| id.source == *machine),
            Self::OlderThan(limit) => age > limit.as_secs(),
            Self::NewerThan(limit) => age <= limit.as_secs(),
        }
    }
}

/// Reads an MSMQ id, also one whose backslash a shell has removed or JSON has doubled.
fn msmq_id(text: &str) -> Option<MessageId> {
    const GUID_LENGTH: usize = 36;
    let bare = text.replace(['{', '}', '\\'], "");
    let (source, ordinal) = bare.split_at_checked(GUID_LENGTH)?;
    format!("{source}\\{ordinal}").parse().ok()
}

/// Returns an id for a stored message that has none: many publishers set no `message-id`.
pub(super) fn stored_id(queue: &ResolvedQueue, stored: &StoredMessage) -> String {
    format!("stored-{}-{}", queue.id.number(), stored.position.arrival())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_understood_however_a_shell_has_treated_its_backslash() {
        let id = r"c778ca24-7c5a-4060-80c0-aeee428d53ae\17";
        for typed in [id.to_owned(), id.replace('\\', ""), id.replace('\\', r"\\"), id.to_uppercase()] {
            assert_eq!(msmq_id(&typed), id.parse().ok(), "{typed}");
        }
        assert_eq!(["order-17", &id[..36], &"é".repeat(40)].map(msmq_id), [None; 3]);
    }

    #[test]
    fn a_condition_round_trips_through_text() {
        for text in [
            "route=-",
            "newer_than=1000ms",
            r"id=c778ca24-7c5a-4060-80c0-aeee428d53ae\17",
            "label=a=b",
            "label=",
            "class=NACK_Q_PURGED",
            "class=0x1234",
            "reason=too long",
            r"origin=private$\orders",
            "source_machine=c778ca24-7c5a-4060-80c0-aeee428d53ae",
            "older_than=90000ms",
        ] {
            assert_eq!(text.parse::<Condition>().unwrap().to_string(), text);
        }
        for (text, part) in [
            ("label", "is not FIELD=VALUE"),
            ("lable=x", "unknown field \"lable\"; use one of id, route"),
            ("class=NACK", "is not a class such as"),
            ("id=", "id has no value"),
            ("source_machine=win01", "is not a GUID"),
            ("older_than=5", "is not a time"),
        ] {
            let error = text.parse::<Condition>().unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
