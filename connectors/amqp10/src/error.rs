//! The connector's error type: a fault with the broker's error condition.

use std::{fmt, io};

use connector_api::{Fault, FaultKind};
use fe2o3_amqp::types::definitions::{Error, ErrorCondition};
use fe2o3_amqp::types::primitives::{Symbol, Value};
use mqbridge_tls::Advice;

pub(crate) const NOT_FOUND: &str = "amqp:not-found";
pub(crate) const UNAUTHORIZED: &str = "amqp:unauthorized-access";
pub(crate) const TOO_LARGE: &str = "amqp:link:message-size-exceeded";
pub(crate) const FORCED: &str = "amqp:connection:forced";
pub(crate) const ILLEGAL_STATE: &str = "amqp:illegal-state";
pub(crate) const NOT_ALLOWED: &str = "amqp:not-allowed";
pub(crate) const DEAD_LETTER: &str = "com.microsoft:dead-letter";
const BUSY: &str = "com.microsoft:server-busy";
pub(crate) const TIMEOUT: &str = "com.microsoft:timeout";

/// Transient error conditions: they describe the broker's state, not a problem with the message.
const TRANSIENT_CONDITIONS: [&str; 14] = [
    NOT_FOUND,
    UNAUTHORIZED,
    BUSY,
    FORCED,
    ILLEGAL_STATE,
    TIMEOUT,
    "amqp:internal-error",
    "amqp:link:detach-forced",
    "amqp:link:transfer-limit-exceeded",
    "amqp:resource-deleted",
    "amqp:resource-limit-exceeded",
    "amqp:resource-locked",
    "com.microsoft:entity-disabled",
    "com.microsoft:operation-cancelled",
];

const MOST_CHARACTERS: usize = 1000;

/// Following one would send the password to a host that is not configured.
const NO_REDIRECTS: &str = "the bridge does not follow redirects: put the new location into the configuration";

#[derive(Clone, Debug)]
pub(crate) struct BrokerError {
    /// The broker's error condition; empty if there is none.
    pub(crate) condition: String,
    /// Its reason is one line of limited length.
    pub(crate) fault: Fault,
    /// The handle of a link that was refused, if the connection is still usable.
    pub(crate) refused_link: Option<u32>,
}

impl BrokerError {
    /// Creates an error without a known remedy. The text may quote an address.
    pub(crate) fn new(text: impl AsRef<str>) -> Self {
        Fault::unclassified(text.as_ref()).into()
    }

    /// Creates an error whose texts quote no address.
    pub(crate) fn with_remedy(kind: FaultKind, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Fault::new(kind, cause, remedy).into()
    }

    pub(crate) fn text(&self) -> &str {
        &self.fault.reveal().reason
    }

    /// Creates an error from a description of the broker's action and the AMQP error that it sent.
    pub(crate) fn told(what: &str, error: Option<&Error>) -> Self {
        let Some(error) = error else { return Self::new(what) };
        let Symbol(condition) = match &error.condition {
            ErrorCondition::AmqpError(known) => known.into(),
            ErrorCondition::ConnectionError(known) => known.into(),
            ErrorCondition::SessionError(known) => known.into(),
            ErrorCondition::LinkError(known) => known.into(),
            ErrorCondition::Custom(other) => other.clone(),
        };
        let (kind, remedy) = match condition.as_str() {
            NOT_FOUND => {
                (FaultKind::Other, Some("create it in the broker; this connector does not create queues or exchanges"))
            }
            UNAUTHORIZED => (FaultKind::Permission, Some("check the user's permissions")),
            BUSY => (FaultKind::Other, Some("the broker is throttling its clients")),
            "amqp:connection:redirect" | "amqp:link:redirect" => (FaultKind::Other, Some(NO_REDIRECTS)),
            _ => (FaultKind::Other, None),
        };
        let words = error.description.as_deref().map_or_default(|words| format!(" ({})", without_user(words)));
        let place = if remedy == Some(NO_REDIRECTS) { new_location(error) } else { String::new() };
        let fault = Fault::quoting(what, |what| {
            Fault::quoting(&format!("{words}{place}"), |details| {
                let cause = format!("{what}: {condition}{details}");
                remedy.map_or_else(|| Fault::plain(kind, &cause), |remedy| Fault::new(kind, &cause, remedy))
            })
        });
        Self { condition, ..fault.into() }
    }

    pub(crate) fn is_transient(&self) -> bool {
        TRANSIENT_CONDITIONS.contains(&self.condition.as_str())
    }
}

impl From<Fault> for BrokerError {
    fn from(fault: Fault) -> Self {
        let fault = fault.edit(|it| (it.cause, it.reason) = (one_line(&it.cause), one_line(&it.reason)));
        Self { condition: String::new(), fault, refused_link: None }
    }
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl From<io::Error> for BrokerError {
    fn from(error: io::Error) -> Self {
        if let Some(Advice { cause, remedy, .. }) = Advice::of_stream(&error, "the broker", "tls") {
            return Self::with_remedy(FaultKind::Connection, cause, format!("{remedy} ({error})"));
        }
        Self::from(match error.kind() {
            io::ErrorKind::UnexpectedEof => Fault::plain(FaultKind::Connection, "the broker closed the connection"),
            io::ErrorKind::ConnectionRefused => Fault::new(
                FaultKind::Connection,
                "connection refused",
                "check that the broker is running and listens on this port",
            ),
            _ => Fault::plain(FaultKind::Connection, error.to_string()),
        })
    }
}

pub(crate) fn one_line(text: &str) -> String {
    text.chars().map(|letter| if letter.is_control() { ' ' } else { letter }).take(MOST_CHARACTERS).collect()
}

fn new_location(error: &Error) -> String {
    let field = |name: &str| match error.info.as_ref()?.get(&Symbol::from(name))? {
        Value::String(text) => Some(format!(", {name} {text}")),
        Value::Ushort(port) => Some(format!(", {name} {port}")),
        Value::Int(port) => Some(format!(", {name} {port}")),
        _ => None,
    };
    ["network-host", "port", "address"].into_iter().filter_map(field).collect()
}

/// Removes the user name, which is part of the credentials, from the end of a RabbitMQ refusal.
fn without_user(words: &str) -> &str {
    words.rsplit_once(" for user '").map_or(words, |(before, _)| before)
}
