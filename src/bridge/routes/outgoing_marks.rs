use msmq::wire::{QueueField, UserMessage};

/// What is stored with a message for Windows. A message from Windows has its `AuthenticationFlags` in the same bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutgoingMarks {
    /// The message becomes a dead letter if it fails, even without the dead-letter flag in its packet.
    pub(crate) keeps_failed: bool,
    /// The bridge asks Windows whether the message has reached its queue.
    pub(crate) checks_arrival: bool,
    /// In `sent:`: the message has asked for a positive acknowledgment, which has not come.
    pub(crate) is_request: bool,
}

impl OutgoingMarks {
    const KEEPS_FAILED: u8 = 0x2;
    const CHECKS_ARRIVAL: u8 = 0x4;
    pub(crate) const REQUEST: u8 = 0x8;

    pub(crate) fn to_bits(self) -> u8 {
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        bit(self.keeps_failed, Self::KEEPS_FAILED)
            | bit(self.checks_arrival, Self::CHECKS_ARRIVAL)
            | bit(self.is_request, Self::REQUEST)
    }

    pub(crate) const fn from_bits(bits: u8) -> Self {
        Self {
            keeps_failed: bits & Self::KEEPS_FAILED != 0,
            checks_arrival: bits & Self::CHECKS_ARRIVAL != 0,
            is_request: bits & Self::REQUEST != 0,
        }
    }
}

/// Whether the bridge may add its own administration queue to a message, and Windows would answer. Every version of a
/// signature covers that field.
pub(crate) fn may_check_arrival(message: &UserMessage) -> bool {
    message.transaction().is_none()
        && message.user.admin == QueueField::None
        && !message.is_signed()
        && !message.properties.class.is_acknowledgment()
}
