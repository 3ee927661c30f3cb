//! The one place that accounts for a discarded message, and the closed list of reasons for it.

use bytes::Bytes;
use msmq::wire::UserMessage;

use super::balance::{Account, Balances};
use super::kept_delivery::KeptDelivery;
use super::stored_packet::{StoredPacket, pulled_id};

/// Why an acknowledged message may be discarded: somebody asked for it, or a stated quota is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiscardReason {
    Purged,
    Unroutable,
    Expired,
    RefusedByDestination,
    KeepingOff,
    QuotaFull,
}

impl DiscardReason {
    pub(crate) const ALL: [Self; 6] =
        [Self::Purged, Self::Unroutable, Self::Expired, Self::RefusedByDestination, Self::KeepingOff, Self::QuotaFull];

    /// Returns the stable label for logs and metrics.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Purged => "purged",
            Self::Unroutable => "unroutable",
            Self::Expired => "expired",
            Self::RefusedByDestination => "refused-by-destination",
            Self::KeepingOff => "keeping-off",
            Self::QuotaFull => "quota-full",
        }
    }

    const fn explanation(self) -> &'static str {
        match self {
            Self::Purged => "an operator purged its queue",
            Self::Unroutable => "no queue is bound for it, and on_failure.unroutable is \"drop\"",
            Self::Expired => {
                "it expired before it was sent -> publish it again if it is still needed, and set to.dead_letter = \
                 true to keep such messages"
            }
            Self::RefusedByDestination => {
                "the destination refused it -> check the queue and its permissions on Windows, publish the message \
                 again, and set to.dead_letter = true to keep such messages"
            }
            Self::KeepingOff => {
                "it failed, and the configuration allows no copy -> raise [store] refused_quota to keep such \
                 messages, correct the cause that mqbridge status shows, and let the sender send this message again"
            }
            Self::QuotaFull => {
                "it failed, and [store] refused_quota has no room for it -> replay the failed messages, or export \
                 and purge them, or raise the quota and restart; then let the sender send this message again"
            }
        }
    }
}

/// What the log says about a discarded message.
#[derive(Clone, Debug, Default)]
pub(crate) struct MessageIdentity {
    /// The MSMQ id, or the `message-id` of a delivery.
    pub(crate) id: Option<String>,
    pub(crate) label: Option<String>,
    /// The id that the publisher has given a message for MSMQ.
    pub(crate) foreign_id: Option<String>,
}

impl MessageIdentity {
    pub(crate) fn of(message: &UserMessage) -> Self {
        let label = message.properties.label.as_ref().map(ToString::to_string);
        Self { id: Some(message.id().to_string()), label, foreign_id: None }
    }

    /// Reads as much as possible from any frame in the store.
    pub(crate) fn of_frame(frame: &Bytes) -> Self {
        if let Ok(delivery) = KeptDelivery::from_frame(frame) {
            return delivery.identity();
        }
        let unreadable = |_| Self { id: pulled_id(frame).map(|id| id.to_string()), ..Self::default() };
        StoredPacket::read(frame).map_or_else(unreadable, |packet| Self::of(packet.message()))
    }
}

impl Balances {
    /// Counts and logs a message that the bridge has acknowledged and no longer has.
    pub(crate) fn discard(&self, account: Account, route: Option<&str>, message: &MessageIdentity, why: DiscardReason) {
        self.discarded(account, route.unwrap_or_default(), why);
        let (message_id, label, reason) = (message.id.as_deref(), message.label.as_deref(), why.word());
        // These two are everyday work for those who ask for them.
        if matches!(why, DiscardReason::Purged | DiscardReason::Unroutable) {
            tracing::info!(
                event = "message_discarded",
                route,
                message_id,
                foreign_id = message.foreign_id,
                label,
                reason,
                "a message was discarded: {}",
                why.explanation()
            );
        } else {
            tracing::warn!(
                event = "message_discarded",
                route,
                message_id,
                foreign_id = message.foreign_id,
                label,
                reason,
                "a message was discarded: {}",
                why.explanation()
            );
        }
    }
}
