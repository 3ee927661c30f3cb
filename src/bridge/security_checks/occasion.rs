//! When a message is checked. Its sender is judged once, when the message reaches its first queue, so a later check
//! relies on what was found then.

use msmq::wire::{MessageClass, UserMessage};

use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::directory::AccountRules;
use crate::security::ClaimedSender;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Occasion {
    /// Also an import, because a file proves nothing.
    #[default]
    Arrival,
    /// The message comes from a queue on Windows. It has marks if it has been verified, and has then failed.
    Pull { marks: AuthenticationFlags },
    /// An operator returns a stored message to a route.
    Replay {
        /// In Unix seconds.
        received_at: u64,
        marks: AuthenticationFlags,
        /// Whether the route's queue has admitted the message with the access lists that it still has.
        has_passed_lists: bool,
    },
}

impl Occasion {
    /// Returns whether the directory had the message's certificate for its sender.
    pub(super) const fn has_proven_sender(self) -> bool {
        matches!(self, Self::Pull { marks } | Self::Replay { marks, .. } if marks.authenticated || marks.certificate_checked)
    }

    pub(super) const fn has_passed_lists(self) -> bool {
        matches!(self, Self::Replay { has_passed_lists: true, .. })
    }

    /// Returns the rules that the sender's account still has to meet.
    pub(super) fn account_rules(self, message: &UserMessage, sender: &ClaimedSender) -> Option<AccountRules> {
        match self {
            _ if self.has_proven_sender() => None,
            // Windows has admitted it, but need not have looked at the account of its signer.
            Self::Pull { .. } if message.properties.class != MessageClass::NACK_ACCESS_DENIED => {
                sender.is_registered().then_some(AccountRules::Active)
            }
            _ => Some(AccountRules::Logon),
        }
    }

    /// Runs a check that depends on the time. A stored message also passes if it would have passed on arrival.
    pub(super) fn in_time<T, E>(self, now: u64, check: impl Fn(u64) -> Result<T, E>) -> Result<T, E> {
        check(now).or_else(|error| match self {
            Self::Replay { received_at, .. } => check(received_at),
            Self::Arrival | Self::Pull { .. } => Err(error),
        })
    }
}
