use std::fmt;
use std::time::Duration;

use msmq::wire::{Guid, MessageClass};

use crate::config::names::machine_address::MachineAddress;
use crate::security::{AccessDenied, BadSignature, DecryptError, Untrusted, WrongOwner};

/// The reason for refusing a message. [`Rejection::code`] gives the acknowledgment class and metric label; `Display`
/// gives the text for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Rejection {
    /// `Flags.DQ` is 0.
    #[error("the message has no destination queue")]
    NoDestination,
    /// No route has this queue.
    #[error("no route has the queue {name}{}{}", did_you_mean(.nearest.as_deref()), as_registered(.registered.as_ref()))]
    UnknownQueue {
        /// The destination as the sender named it.
        name: String,
        /// A similarly named queue of this machine, suggested as a correction.
        nearest: Option<String>,
        /// Path and GUID from the directory, if it lists a queue of this machine whose route has a different GUID.
        registered: Option<(String, Guid)>,
    },
    /// The name refers to another machine, or to an alias of this one that is not configured.
    #[error("{name} is not a queue of this machine; {}", how_to_mean_this_machine(.name, .host))]
    OtherHost {
        /// The destination as the sender named it.
        name: String,
        /// The host part of the name.
        host: String,
    },
    /// The packet is for another queue manager: the bridge is not a router.
    #[error(
        "the message is for queue manager {machine}, but this is {own}; the bridge does not route to other \
         queue managers"
    )]
    OtherQueueManager {
        /// The addressed queue manager.
        machine: Guid,
        /// The GUID of this queue manager.
        own: Guid,
    },
    /// Journals, dead-letter queues and sub-queues do not accept messages from other machines.
    #[error("{name} does not accept messages from other machines")]
    NotADestination {
        /// The destination as the sender named it.
        name: String,
    },
    /// A non-transactional message was sent to a transactional queue.
    #[error(
        "the queue {name} is transactional, but the message is not; send it in a transaction, or set \
         from.transactional = \"both\""
    )]
    NotTransactionalMessage {
        /// The queue's name.
        name: String,
    },
    /// A transactional message was sent to a non-transactional queue.
    #[error(
        "the queue {name} is not transactional, but the message is; send it without a transaction, or set \
         from.transactional = \"both\""
    )]
    NotTransactionalQueue {
        /// The queue's name.
        name: String,
    },
    /// The message exceeded the maximum hop count.
    #[error("the message passed through {hops} routing servers; at most 29 are allowed")]
    HopCount {
        /// The hop count from `Flags.RC`.
        hops: u8,
    },
    /// The message expired before it arrived.
    #[error(
        "the message is {age:?} old and had {limit:?} to {}; if the sender's clock is wrong, raise queue_manager.clock_skew and restart the bridge",
        .aim.in_words()
    )]
    Expired {
        /// The time from the sender's timestamp to arrival.
        age: Duration,
        /// The time limit set by the sender.
        limit: Duration,
        /// Which time limit was exceeded.
        aim: TimeLimitKind,
    },
    /// The packet exceeds the configured maximum size.
    #[error("the packet has {size} bytes; queue_manager.max_message allows {limit}")]
    TooLarge {
        /// The packet size in bytes.
        size: usize,
        /// The configured maximum in bytes.
        limit: u32,
    },
    /// The signature is invalid or not allowed.
    #[error("{0}")]
    BadSignature(BadSignature),
    /// The signing certificate is not registered for the claimed sender.
    #[error("{wrong}; the certificate belongs to {certificate}{}", no_directory(*.has_directory))]
    WrongOwner {
        /// The certificate's names, and the digest under which directories list it.
        certificate: String,
        /// Why the owner check failed.
        wrong: WrongOwner,
        /// Whether a directory is configured.
        has_directory: bool,
    },
    /// The certificate does not satisfy `from.trust`.
    #[error("{wrong}; the certificate belongs to {certificate}")]
    Untrusted {
        /// The certificate's names, and the digest under which directories list it.
        certificate: String,
        /// Why the certificate is not trusted.
        wrong: Untrusted,
    },
    /// The queue requires authentication, and the sender is not authenticated.
    #[error(
        "the queue accepts authenticated senders only (from.authenticate, or mSMQAuthenticate in the \
         directory), and {}",
        if *.signed { "the message is signed but has no sender ID to look up in the directory; without one, the \
             certificate must be issued by an authority in from.trust" } else { "the message is not signed" }
    )]
    Unproven {
        /// Whether the message is signed.
        signed: bool,
    },
    /// The sender may not write to the queue.
    #[error("{list}: {denied}")]
    AccessDenied {
        /// The access list that denied access.
        list: AccessListSource,
        /// Why access was denied.
        denied: AccessDenied,
    },
    /// The sender's account may not log on, for example because it is disabled.
    #[error("{0}")]
    AccountDenied(String),
    /// The body cannot be decrypted.
    #[error("{0}")]
    Unopened(DecryptError),
    /// The queue requires encryption, and the body is not encrypted.
    #[error("the body is not encrypted, but from.privacy, or mSMQPrivacyLevel in the directory, requires encryption")]
    NotEncrypted,
    /// The queue forbids encryption, and the body is encrypted.
    #[error("the body is encrypted, but from.privacy, or mSMQPrivacyLevel in the directory, forbids encryption")]
    NotPrivate,
    /// The queue is full and its route has `on_quota = "refuse"`, or the message alone exceeds the quota.
    #[error("{0}")]
    QueueFull(String),
}

/// One of the two time limits of an MSMQ message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeLimitKind {
    /// `TimeToReachQueue`. When it passes, the sender discards the message too.
    ReachQueue,
    /// `TimeToBeReceived`.
    BeReceived,
}

impl TimeLimitKind {
    const fn in_words(self) -> &'static str {
        match self {
            Self::ReachQueue => "reach its queue",
            Self::BeReceived => "be received",
        }
    }
}

/// The source of an access list for a queue. A sender must be allowed by every list that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccessListSource {
    /// `from.senders`.
    Route,
    /// `access` of a `[[queue]]` in the directory file.
    Directory,
    /// The security descriptor of the queue's object in Active Directory.
    Descriptor,
}

/// Names the list as the configuration does.
impl fmt::Display for AccessListSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Route => "from.senders of the route",
            Self::Directory => "access of the [[queue]] in the directory",
            Self::Descriptor => "the security descriptor of the queue's object in the directory",
        })
    }
}

/// The acknowledgment class and metric label of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusalCode {
    /// The class of the negative acknowledgment.
    pub class: MessageClass,
    /// The stable label for metrics and logs.
    pub reason: &'static str,
}

impl Rejection {
    /// Returns whether a refused transactional message consumes its sequence number. One that exceeded
    /// `TimeToReachQueue` does not: the sender discards it too and skips the number.
    pub(crate) const fn takes_its_turn(&self) -> bool {
        !matches!(self, Self::Expired { aim: TimeLimitKind::ReachQueue, .. })
    }

    /// Returns whether the message is addressed to another machine, or to an alias that is not configured. A
    /// transactional message then stays with its sender, which would delete it on a negative acknowledgment.
    pub(crate) const fn is_for_others(&self) -> bool {
        matches!(self, Self::OtherHost { .. } | Self::OtherQueueManager { .. })
    }

    /// Returns whether the refused message is dead-lettered here if its sender requested that. A sender that was
    /// denied access gets no dead letters.
    pub(crate) const fn leaves_dead_letter(&self) -> bool {
        !matches!(self, Self::AccessDenied { .. } | Self::AccountDenied(_))
    }

    /// Returns whether the destination is not a queue of this machine. No sequence state is kept for such names,
    /// because their number is unbounded.
    pub(crate) const fn has_no_queue(&self) -> bool {
        matches!(
            self,
            Self::NoDestination
                | Self::UnknownQueue { .. }
                | Self::OtherHost { .. }
                | Self::OtherQueueManager { .. }
                | Self::NotADestination { .. }
        )
    }

    /// Returns the acknowledgment class and metric label.
    pub(crate) const fn code(&self) -> RefusalCode {
        match self {
            Self::NoDestination => RefusalCode::NO_DESTINATION,
            Self::UnknownQueue { .. } => RefusalCode::UNKNOWN_QUEUE,
            Self::OtherHost { .. } => RefusalCode::OTHER_HOST,
            Self::OtherQueueManager { .. } => RefusalCode::OTHER_QUEUE_MANAGER,
            Self::NotADestination { .. } => RefusalCode::NOT_A_DESTINATION,
            Self::NotTransactionalQueue { .. } => RefusalCode::NOT_TRANSACTIONAL_QUEUE,
            Self::NotTransactionalMessage { .. } => RefusalCode::NOT_TRANSACTIONAL_MESSAGE,
            Self::HopCount { .. } => RefusalCode::HOP_COUNT,
            Self::Expired { .. } => RefusalCode::EXPIRED,
            Self::TooLarge { .. } => RefusalCode::TOO_LARGE,
            Self::BadSignature(_) => RefusalCode::BAD_SIGNATURE,
            Self::WrongOwner { .. } => RefusalCode::WRONG_OWNER,
            Self::Untrusted { .. } => RefusalCode::UNTRUSTED,
            Self::Unproven { .. } => RefusalCode::UNPROVEN,
            Self::AccessDenied { .. } | Self::AccountDenied(_) => RefusalCode::ACCESS_DENIED,
            Self::Unopened(_) => RefusalCode::UNOPENED,
            Self::NotEncrypted => RefusalCode::NOT_ENCRYPTED,
            Self::NotPrivate => RefusalCode::NOT_PRIVATE,
            Self::QueueFull(_) => RefusalCode::QUEUE_FULL,
        }
    }
}

/// The class and label of each kind of refusal.
impl RefusalCode {
    const NO_DESTINATION: Self = Self::of("no-destination", MessageClass::NACK_BAD_DST_Q);
    /// No route has the queue.
    pub const UNKNOWN_QUEUE: Self = Self::of("unknown-queue", MessageClass::NACK_BAD_DST_Q);
    const OTHER_HOST: Self = Self::of("other-host", MessageClass::NACK_BAD_DST_Q);
    const OTHER_QUEUE_MANAGER: Self = Self::of("other-queue-manager", MessageClass::NACK_BAD_DST_Q);
    const NOT_A_DESTINATION: Self = Self::of("not-a-destination", MessageClass::NACK_BAD_DST_Q);
    const NOT_TRANSACTIONAL_QUEUE: Self = Self::of("not-transactional-queue", MessageClass::NACK_NOT_TRANSACTIONAL_Q);
    const NOT_TRANSACTIONAL_MESSAGE: Self =
        Self::of("not-transactional-message", MessageClass::NACK_NOT_TRANSACTIONAL_MSG);
    const HOP_COUNT: Self = Self::of("hop-count", MessageClass::NACK_HOP_COUNT_EXCEEDED);
    /// The message expired before it arrived.
    pub const EXPIRED: Self = Self::of("expired", MessageClass::NACK_REACH_QUEUE_TIMEOUT);
    const TOO_LARGE: Self = Self::of("too-large", MessageClass::NACK_Q_EXCEED_QUOTA);
    const BAD_SIGNATURE: Self = Self::of("bad-signature", MessageClass::NACK_BAD_SIGNATURE);
    const WRONG_OWNER: Self = Self::of("wrong-owner", MessageClass::NACK_BAD_SIGNATURE);
    const UNTRUSTED: Self = Self::of("untrusted", MessageClass::NACK_BAD_SIGNATURE);
    const UNPROVEN: Self = Self::of("unproven", MessageClass::NACK_BAD_SIGNATURE);
    const ACCESS_DENIED: Self = Self::of("access-denied", MessageClass::NACK_ACCESS_DENIED);
    const UNOPENED: Self = Self::of("unopened", MessageClass::NACK_BAD_ENCRYPTION);
    const NOT_ENCRYPTED: Self = Self::of("not-encrypted", MessageClass::NACK_BAD_ENCRYPTION);
    const NOT_PRIVATE: Self = Self::of("privacy", MessageClass::NACK_BAD_ENCRYPTION);
    const QUEUE_FULL: Self = Self::of("queue-full", MessageClass::NACK_Q_EXCEED_QUOTA);
    /// A message from the broker cannot be converted to MSMQ, or cannot be signed or encrypted as its route requires.
    pub const UNSENDABLE: Self = Self::of("unsendable", MessageClass::NACK_RECEIVE_REJECTED);

    /// All kinds of refusal of incoming MSMQ messages.
    pub const ALL: [Self; 19] = [
        Self::NO_DESTINATION,
        Self::UNKNOWN_QUEUE,
        Self::OTHER_HOST,
        Self::OTHER_QUEUE_MANAGER,
        Self::NOT_A_DESTINATION,
        Self::NOT_TRANSACTIONAL_QUEUE,
        Self::NOT_TRANSACTIONAL_MESSAGE,
        Self::HOP_COUNT,
        Self::EXPIRED,
        Self::TOO_LARGE,
        Self::BAD_SIGNATURE,
        Self::WRONG_OWNER,
        Self::UNTRUSTED,
        Self::UNPROVEN,
        Self::ACCESS_DENIED,
        Self::UNOPENED,
        Self::NOT_ENCRYPTED,
        Self::NOT_PRIVATE,
        Self::QUEUE_FULL,
    ];

    const fn of(reason: &'static str, class: MessageClass) -> Self {
        Self { class, reason }
    }
}

fn as_registered(registered: Option<&(String, Guid)>) -> String {
    let Some((path, guid)) = registered else { return String::new() };
    format!("; the directory lists it as {path}: set guid = \"{guid}\" in [from] of its route")
}

fn no_directory(has_directory: bool) -> &'static str {
    if has_directory { "" } else { "; no [directory] is configured to look up senders and their certificates" }
}

fn how_to_mean_this_machine(name: &str, host: &str) -> String {
    let unknown = || format!("if \"{host}\" means this machine, add it to queue_manager.accept_as and reload");
    wrong_form(name, host).map_or_else(unknown, str::to_owned)
}

/// Returns the remedy for a queue name that `accept_as` can't make one of this machine.
pub(crate) fn wrong_form(name: &str, host: &str) -> Option<&'static str> {
    if name.get(.."DIRECT=HTTP".len()).is_some_and(|start| start.eq_ignore_ascii_case("DIRECT=HTTP")) {
        return Some("MSMQ over HTTP is not supported; let the sender use DIRECT=OS: or DIRECT=TCP:");
    }
    if host.parse().is_ok_and(|address: MachineAddress| address.port.is_some()) {
        return Some(
            "the name of a queue has no port; let the sender leave it out, and give mqbridge send --port instead",
        );
    }
    host.eq_ignore_ascii_case("private$")
        .then_some("the machine name is missing; use DIRECT=OS:MACHINE\\private$\\NAME")
}

fn did_you_mean(name: Option<&str>) -> String {
    name.map_or_default(|name| format!("; did the sender mean {name}?"))
}
