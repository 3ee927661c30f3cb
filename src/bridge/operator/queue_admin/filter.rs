//! The `--where` conditions that select messages.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use msmq::wire::{Guid, MessageClass, MessageId, UserMessage};

use super::naming::ResolvedQueue;
use super::{identity, message_id};
use crate::config::parse_time;
use crate::store::StoredMessage;

/// A `--where FIELD=VALUE` condition on a message. Text comparisons ignore case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Matches the message id, `guid\ordinal`.
    MessageId(String),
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
}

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
        Ok(match field {
            "message_id" => {
                let bare = value.replace(['{', '}'], "");
                let id: MessageId =
                    bare.parse().map_err(|error| bad(format!("{value:?} is not a message id: {error}")))?;
                Self::MessageId(id.to_string())
            }
            "label" => Self::Label(value.to_lowercase()),
            "class" => Self::Class(class(value).ok_or_else(|| {
                bad(format!("{value:?} is not a class such as NACK_RECEIVE_REJECTED or a number such as 0xC004"))
            })?),
            "reason" => Self::Reason(value.to_lowercase()),
            "origin" => Self::Origin(value.to_lowercase()),
            "source_machine" => {
                Self::SourceMachine(value.parse().map_err(|_| bad(format!("{value:?} is not a GUID")))?)
            }
            "older_than" => Self::OlderThan(parse_time(value).map_err(|error| bad(error.to_string()))?),
            _ => {
                return Err(bad(format!(
                    "unknown field {field:?}; use message_id, label, class, reason, origin, source_machine or \
                     older_than"
                )));
            }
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
            Self::MessageId(id) => write!(f, "message_id={id}"),
            Self::Label(label) => write!(f, "label={label}"),
            Self::Class(class) => write!(f, "class={class}"),
            Self::Reason(part) => write!(f, "reason={part}"),
            Self::Origin(queue) => write!(f, "origin={queue}"),
            Self::SourceMachine(machine) => write!(f, "source_machine={machine}"),
            Self::OlderThan(age) => write!(f, "older_than={}ms", age.as_millis()),
        }
    }
}

impl Condition {
    /// Whether a message meets the condition. `message` is `None` if the packet cannot be decoded.
    fn holds(&self, stored: &StoredMessage, message: Option<&UserMessage>, now: u64) -> bool {
        let why = stored.reason.as_ref();
        match self {
            Self::MessageId(id) => identity(stored, message).id.is_some_and(|own| own == *id),
            Self::Label(wanted) => identity(stored, message).label.unwrap_or_default().to_lowercase() == *wanted,
            Self::Class(class) => {
                let own = || message.map(|message| message.properties.class);
                why.map(|why| MessageClass(why.class)).or_else(own) == Some(*class)
            }
            Self::Reason(part) => why.is_some_and(|why| why.reason.to_lowercase().contains(part)),
            Self::Origin(queue) => why.is_some_and(|why| why.origin.to_lowercase() == *queue),
            Self::SourceMachine(machine) => message_id(stored, message).is_some_and(|id| id.source == *machine),
            Self::OlderThan(age) => now.saturating_sub(why.map_or(stored.received_at, |why| why.at)) > age.as_secs(),
        }
    }
}

const FIELDS: [&str; 9] =
    ["id", "route", "reason", "label", "class", "origin", "source_machine", "older_than", "newer_than"];

/// A `--where` condition of the commands. The released [`Condition`] cannot get further variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    Condition(Condition),
    /// Matches the id that `queue peek` shows. The second value is the text as an MSMQ id, if it is one.
    Id(String, Option<MessageId>),
    /// Matches the name of the message's route; `-` for messages without a route, and `?` if it is unknown.
    Route(String),
    NewerThan(Duration),
}

impl FromStr for Filter {
    type Err = BadCondition;

    fn from_str(text: &str) -> Result<Self, BadCondition> {
        let id = |value: &str| Self::Id(value.to_owned(), msmq_id(value));
        match text.split_once('=') {
            Some((field, _)) if !FIELDS.contains(&field) && field != "message_id" => {
                Err(BadCondition(format!("unknown field {field:?}; use one of {}", FIELDS.join(", "))))
            }
            Some((field @ ("id" | "route"), "")) => Err(BadCondition(format!("{field} has no value"))),
            Some(("id", value)) => Ok(id(value)),
            // The message-id of a delivery can be any text.
            Some(("message_id", value)) => Ok(text.parse().map_or_else(|_| id(value), Self::Condition)),
            Some(("route", value)) => Ok(Self::Route(value.to_owned())),
            Some(("newer_than", value)) => {
                parse_time(value).map(Self::NewerThan).map_err(|error| BadCondition(error.to_string()))
            }
            _ => text.parse().map(Self::Condition),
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

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Condition(condition) => condition.fmt(f),
            Self::Id(id, _) => write!(f, "id={id}"),
            Self::Route(route) => write!(f, "route={route}"),
            Self::NewerThan(age) => write!(f, "newer_than={}ms", age.as_millis()),
        }
    }
}

impl Filter {
    pub(super) const fn needs_frame(&self) -> bool {
        !matches!(
            self,
            Self::Route(_)
                | Self::NewerThan(_)
                | Self::Condition(Condition::Reason(_) | Condition::Origin(_) | Condition::OlderThan(_))
        )
    }

    /// Whether a message passes, apart from [its route](Self::route).
    pub(super) fn holds(
        &self,
        queue: &ResolvedQueue,
        stored: &StoredMessage,
        message: Option<&UserMessage>,
        now: u64,
    ) -> bool {
        match self {
            Self::Condition(condition) => condition.holds(stored, message, now),
            Self::Id(_, Some(id)) if message_id(stored, message) == Some(*id) => true,
            Self::Id(text, _) => identity(stored, message).id.unwrap_or_else(|| stored_id(queue, stored)) == *text,
            Self::Route(_) => true,
            Self::NewerThan(age) => !Condition::OlderThan(*age).holds(stored, message, now),
        }
    }

    /// Returns the route that the filter asks for; empty for the messages without one.
    pub(super) fn route(&self) -> Option<&str> {
        match self {
            Self::Route(name) if name == "-" => Some(""),
            Self::Route(name) => Some(name),
            _ => None,
        }
    }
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
            r"message_id=c778ca24-7c5a-4060-80c0-aeee428d53ae\17",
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
        let braced = r"message_id={C778CA24-7C5A-4060-80C0-AEEE428D53AE}\17".parse::<Condition>().unwrap();
        assert_eq!(braced.to_string(), r"message_id=c778ca24-7c5a-4060-80c0-aeee428d53ae\17");
        let signed = r"message_id=c778ca24-7c5a-4060-80c0-aeee428d53ae\-2".parse::<Condition>().unwrap();
        assert_eq!(signed.to_string(), r"message_id=c778ca24-7c5a-4060-80c0-aeee428d53ae\4294967294");
        for (text, part) in [
            ("label", "is not FIELD=VALUE"),
            ("lable=x", "unknown field \"lable\"; use message_id, label"),
            ("class=NACK", "is not a class such as"),
            ("message_id=17", "GUID\\NUMBER"),
            ("source_machine=win01", "is not a GUID"),
            ("older_than=5", "is not a time"),
        ] {
            let error = text.parse::<Condition>().unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
