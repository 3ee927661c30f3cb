//! The header names of each framework. `MassTransit` 2 shares the extension format of Rebus, and nothing else.

use super::{FrameworkHeaders, rebus};
use crate::config::Framework;

/// The `NServiceBus` header with the message intent.
const INTENT: &str = "NServiceBus.MessageIntent";
/// The message intents. In MSMQ they are also stored as the application value, numbered from 1.
const INTENTS: [&str; 5] = ["Send", "Publish", "Subscribe", "Unsubscribe", "Reply"];

/// The start of the content types of `MassTransit`'s envelopes.
const MASSTRANSIT_ENVELOPE: &str = "application/vnd.masstransit";

/// The framework that a message belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    NServiceBus,
    Rebus,
    MassTransit,
}

/// A framework's header keys for the standard AMQP properties.
pub(super) struct PropertyHeaderKeys {
    pub(super) message_id: &'static str,
    pub(super) correlation_id: &'static str,
    pub(super) content_type: &'static str,
    pub(super) kind: &'static str,
}

pub(super) const fn keys(framework: Framework) -> PropertyHeaderKeys {
    match framework {
        Framework::NServiceBus => PropertyHeaderKeys {
            message_id: "NServiceBus.MessageId",
            correlation_id: "NServiceBus.CorrelationId",
            content_type: "NServiceBus.ContentType",
            kind: "NServiceBus.EnclosedMessageTypes",
        },
        Framework::Rebus => PropertyHeaderKeys {
            message_id: "rbs2-msg-id",
            correlation_id: "rbs2-corr-id",
            content_type: "rbs2-content-type",
            kind: "rbs2-msg-type",
        },
    }
}

impl Dialect {
    /// Tells Rebus and `MassTransit` apart by the content type: that in the headers, or else the AMQP property.
    pub(super) fn of(framework: Framework, headers: &FrameworkHeaders, content_type: Option<&str>) -> Self {
        let content_type = headers.get(rebus::CONTENT_TYPE).or(content_type);
        match framework {
            Framework::NServiceBus => Self::NServiceBus,
            Framework::Rebus if content_type.is_some_and(|it| it.starts_with(MASSTRANSIT_ENVELOPE)) => {
                Self::MassTransit
            }
            Framework::Rebus => Self::Rebus,
        }
    }

    /// Returns the content type that the headers state.
    pub(super) fn content_type(self, headers: &FrameworkHeaders) -> Option<&str> {
        match self {
            Self::NServiceBus => headers.get(keys(Framework::NServiceBus).content_type),
            Self::Rebus => {
                headers.get(keys(Framework::Rebus).content_type).or_else(|| headers.get(rebus::CONTENT_TYPE))
            }
            Self::MassTransit => headers.get(rebus::CONTENT_TYPE),
        }
    }

    /// Returns the header with the reply address. `MassTransit` has it in the body.
    pub(super) const fn reply_header(self) -> Option<&'static str> {
        match self {
            Self::NServiceBus => Some("NServiceBus.ReplyToAddress"),
            Self::Rebus => Some("rbs2-return-address"),
            Self::MassTransit => None,
        }
    }
}

/// Whether only the framework itself writes a header with this key.
pub(super) fn is_own(framework: Framework, key: &str) -> bool {
    match framework {
        Framework::NServiceBus => key.starts_with("NServiceBus.") || key == "CorrId",
        Framework::Rebus => rebus::is_own(key),
    }
}

/// Adds the intent header from the application value, where `NServiceBus` up to version 4 stored it.
pub(super) fn state_intent(app_specific: u32, headers: &mut FrameworkHeaders) {
    if let Some((_, intent)) = (1..).zip(INTENTS).find(|(number, _)| *number == app_specific) {
        headers.complete(INTENT, intent);
    }
}

/// Returns the application value for the intent header.
pub(super) fn intent(headers: &FrameworkHeaders) -> Option<u32> {
    let given = headers.get(INTENT)?;
    (1..).zip(INTENTS).find(|(_, intent)| intent.eq_ignore_ascii_case(given)).map(|(number, _)| number)
}

/// Whether an application value stands for an intent.
pub(super) fn is_intent(app_specific: u32) -> bool {
    (1..).zip(INTENTS).any(|(number, _)| number == app_specific)
}
