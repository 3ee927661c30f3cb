use std::fmt;

/// A message class identifier (MS-MQMQ 2.2.18.1.6). Not an enum, because application-defined values must be preserved.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageClass(pub u16);

macro_rules! classes {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        impl MessageClass {
            $($(#[$doc])* pub const $name: Self = Self($number);)*

            /// Returns the constant's name, such as `NACK_BAD_SIGNATURE`; `None` for an application-defined class.
            pub const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some(stringify!($name)),)*
                    _ => None,
                }
            }

            /// Every class that has a name.
            pub const NAMED: &'static [Self] = &[$(Self::$name),*];
        }
    };
}

classes! {
    /// An ordinary application message.
    NORMAL = 0x0000;
    /// A report message that tracks a delivery.
    REPORT = 0x0001;
    /// Positive arrival: the message reached its queue.
    ACK_REACH_QUEUE = 0x0002;
    /// A transactional message was received in order.
    ORDER_ACK = 0x00FF;
    /// Positive read: an application received the message.
    ACK_RECEIVE = 0x4000;
    /// The destination queue does not exist.
    NACK_BAD_DST_Q = 0x8000;
    /// The message was deleted before it reached its queue.
    NACK_DELETED = 0x8001;
    /// The message expired before it reached its queue.
    NACK_REACH_QUEUE_TIMEOUT = 0x8002;
    /// The queue is full.
    NACK_Q_EXCEED_QUOTA = 0x8003;
    /// The sender may not write to this queue.
    NACK_ACCESS_DENIED = 0x8004;
    /// The message exceeded the hop limit.
    NACK_HOP_COUNT_EXCEEDED = 0x8005;
    /// The signature is invalid, or does not belong to the sender.
    NACK_BAD_SIGNATURE = 0x8006;
    /// The body cannot be decrypted.
    NACK_BAD_ENCRYPTION = 0x8007;
    /// The sender could not encrypt the body. Missing from the enumeration, but documented for the message property.
    NACK_COULD_NOT_ENCRYPT = 0x8008;
    /// A transactional message was sent to a non-transactional queue.
    NACK_NOT_TRANSACTIONAL_Q = 0x8009;
    /// A non-transactional message was sent to a transactional queue.
    NACK_NOT_TRANSACTIONAL_MSG = 0x800A;
    /// The destination does not support the cryptographic provider.
    NACK_UNSUPPORTED_CRYPTO_PROVIDER = 0x800B;
    /// The queue was deleted with the message in it.
    NACK_Q_DELETED = 0xC000;
    /// The queue was purged with the message in it.
    NACK_Q_PURGED = 0xC001;
    /// The message expired in its queue before it was read.
    NACK_RECEIVE_TIMEOUT = 0xC002;
    /// The receiving application rejected the message.
    NACK_RECEIVE_REJECTED = 0xC004;
}

impl MessageClass {
    /// Returns whether this is a named class that reports the outcome of another message.
    pub const fn is_acknowledgment(self) -> bool {
        self.name().is_some() && !matches!(self, Self::NORMAL | Self::REPORT | Self::ORDER_ACK)
    }

    /// Returns a description of the outcome that this class reports.
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::ACK_REACH_QUEUE | Self::ORDER_ACK => "it has reached its queue",
            Self::ACK_RECEIVE => "it was read",
            Self::NACK_BAD_DST_Q => "there is no such queue",
            Self::NACK_DELETED => "it was deleted before it reached its queue",
            Self::NACK_REACH_QUEUE_TIMEOUT => "it expired before it reached its queue",
            Self::NACK_Q_EXCEED_QUOTA => "the queue is full",
            Self::NACK_ACCESS_DENIED => "its sender may not write to the queue",
            Self::NACK_HOP_COUNT_EXCEEDED => "it exceeded the hop limit",
            Self::NACK_BAD_SIGNATURE => "its signature is invalid, or does not belong to its sender",
            Self::NACK_BAD_ENCRYPTION => "its body can't be decrypted",
            Self::NACK_COULD_NOT_ENCRYPT => "its body could not be encrypted",
            Self::NACK_NOT_TRANSACTIONAL_Q => "it is transactional and the queue is not",
            Self::NACK_NOT_TRANSACTIONAL_MSG => "the queue is transactional and it is not",
            Self::NACK_UNSUPPORTED_CRYPTO_PROVIDER => "the destination does not support its cryptographic provider",
            Self::NACK_Q_DELETED => "the queue was deleted with the message in it",
            Self::NACK_Q_PURGED => "the queue was purged with the message in it",
            Self::NACK_RECEIVE_TIMEOUT => "it expired before it was read",
            Self::NACK_RECEIVE_REJECTED => "the receiving application rejected it",
            _ if self.is_negative() => "it was not delivered",
            _ => "it was accepted",
        }
    }

    /// Returns whether this class reports that a message was not delivered or not read.
    pub const fn is_negative(self) -> bool {
        self.0 & 0x8000 != 0
    }
}

/// Prints the name, or the number of an unnamed class.
impl fmt::Display for MessageClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "0x{:04X}", self.0),
        }
    }
}

impl fmt::Debug for MessageClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
