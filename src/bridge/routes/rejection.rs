use std::fmt;
use std::time::Duration;

use crate::mqqb::wire::{Guid, MessageClass};
use crate::security::{AccessDenied, BadSignature, Unopened, Untrusted, WrongOwner};

/// Why a message is refused. What each one means on the wire and in the metrics is [`Rejection::terms`]; what it
/// means to the operator is its `Display`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// `Flags.DQ` is 0.
    #[error("the message names no destination queue")]
    NoDestination,
    /// No route has this queue.
    #[error("no route has the queue {name}{}{}", did_you_mean(.nearest.as_deref()), as_registered(.registered.as_ref()))]
    UnknownQueue {
        /// The destination as the sender named it.
        name: String,
        /// A queue of this machine that it may have meant.
        nearest: Option<String>,
        /// What the directory has under that identifier: a queue of this machine that goes by another one here.
        registered: Option<(String, Guid)>,
    },
    /// The name means another machine, or a name of ours that we were not told.
    #[error("{name} is not a queue of this machine; {}", how_to_mean_this_machine(.name, .host))]
    OtherHost {
        /// The destination as the sender named it.
        name: String,
        /// The host part.
        host: String,
    },
    /// The packet is for another queue manager: the bridge is not a router.
    #[error("the message is for queue manager {machine}, and this is {own}; the bridge does not route")]
    OtherQueueManager {
        /// Whom it is for.
        machine: Guid,
        /// Our own.
        own: Guid,
    },
    /// Journals, dead-letter queues and sub-queues take no messages from outside.
    #[error("{name} takes no messages from other machines")]
    NotADestination {
        /// The destination as the sender named it.
        name: String,
    },
    /// A message without a transaction for a queue that takes transactional ones only.
    #[error(
        "a message that is not transactional for the queue {name}, which is; let the sender use a transaction, or write \
         from.transactional = \"both\""
    )]
    NotTransactionalMessage {
        /// The queue.
        name: String,
    },
    /// A transactional message for a queue that is not transactional.
    #[error(
        "a transactional message for the queue {name}, which is not transactional; let the sender send without a \
         transaction, or write from.transactional = true"
    )]
    NotTransactionalQueue {
        /// The queue.
        name: String,
    },
    /// Too many hops.
    #[error("{hops} routing servers have passed the message on; 29 are allowed")]
    HopCount {
        /// `Flags.RC`.
        hops: u8,
    },
    /// It came too late.
    #[error(
        "the message is {age:?} old and had {limit:?} to {}; if the sender's clock is wrong, raise queue_manager.clock_skew",
        .aim.in_words()
    )]
    Expired {
        /// By the sender's clock and ours.
        age: Duration,
        /// What the sender gave it.
        limit: Duration,
        /// For what.
        aim: Aim,
    },
    /// Larger than the configuration allows.
    #[error("the packet has {size} bytes; queue_manager.max_message allows {limit}")]
    TooLarge {
        /// Its size.
        size: usize,
        /// The limit.
        limit: u32,
    },
    /// The signature does not prove what the message says.
    #[error("{0}")]
    BadSignature(BadSignature),
    /// The signature is somebody else's.
    #[error("{wrong}; the certificate is that of {certificate}{}", no_directory(*.has_directory))]
    WrongOwner {
        /// The certificate's names and its digest, by which directories list it.
        certificate: String,
        /// What is wrong.
        wrong: WrongOwner,
        /// Whether there is a directory that could know better.
        has_directory: bool,
    },
    /// The signature is genuine, and `from.trust` does not let its certificate count.
    #[error("{wrong}; the certificate is that of {certificate}")]
    Untrusted {
        /// The certificate's names and its digest, by which directories list it.
        certificate: String,
        /// What is wrong.
        wrong: Untrusted,
    },
    /// Nothing proves who sent it, and the queue wants that.
    #[error(
        "the queue takes proven senders only (from.authenticate, or mSMQAuthenticate in the directory), and {}",
        if *.signed { "the message is signed and names no sender whose certificate the directory could have; without a sender id only an authority in from.trust proves it" } else { "the message is not signed" }
    )]
    Unproven {
        /// Whether there is a signature all the same.
        signed: bool,
    },
    /// The sender may not write to the queue.
    #[error("{list}: {denied}")]
    AccessDenied {
        /// By which list; another one may let it in.
        list: SendersList,
        /// Why.
        denied: AccessDenied,
    },
    /// The body is encrypted and can't be opened here.
    #[error("{0}")]
    Unopened(Unopened),
    /// The body is clear and the queue takes encrypted ones only.
    #[error("the body is not encrypted, and from.privacy, or mSMQPrivacyLevel in the directory, wants it to be")]
    NotEncrypted,
    /// The body is encrypted and the queue takes clear ones only.
    #[error("the body is encrypted, and from.privacy, or mSMQPrivacyLevel in the directory, allows clear ones only")]
    NotPrivate,
    /// The route's queue is full and the route says to refuse.
    #[error("{0}")]
    QueueFull(String),
}

/// What a time limit is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    /// `TimeToReachQueue`. Its sender gives the message up itself.
    ReachQueue,
    /// `TimeToBeReceived`.
    BeReceived,
}

impl Aim {
    const fn in_words(self) -> &'static str {
        match self {
            Self::ReachQueue => "reach its queue",
            Self::BeReceived => "be received",
        }
    }
}

/// Where it is written who may send to a queue. Each list that there is must let a sender in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendersList {
    /// `from.senders`.
    Route,
    /// `access` of a `[[queue]]` in the directory file.
    Directory,
    /// The security descriptor of the queue's object in Active Directory.
    Descriptor,
}

/// As the configuration calls it.
impl fmt::Display for SendersList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Route => "from.senders of the route",
            Self::Directory => "access of the [[queue]] in the directory",
            Self::Descriptor => "the security descriptor of the queue's object in the directory",
        })
    }
}

/// What a refusal means to everybody but the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// What the sender would be told.
    pub class: MessageClass,
    /// The stable word for metrics and logs.
    pub reason: &'static str,
}

impl Rejection {
    /// Whether a transactional message has had its turn with this. One that came too late to reach its queue has not:
    /// its sender gives it up too, and bridges the gap.
    pub const fn takes_its_turn(&self) -> bool {
        !matches!(self, Self::Expired { aim: Aim::ReachQueue, .. })
    }

    /// Whether another machine is meant, or a name of this one that the bridge was not told of. A transactional message stays
    /// with its sender then: told of a refusal, the sender deletes it.
    pub const fn is_for_others(&self) -> bool {
        matches!(self, Self::OtherHost { .. } | Self::OtherQueueManager { .. })
    }

    /// Whether the computer that refuses a message keeps it as a dead letter, when its sender wants that. Of one that somebody
    /// sends who may not, nothing is kept.
    pub const fn leaves_dead_letter(&self) -> bool {
        !matches!(self, Self::AccessDenied { .. })
    }

    /// Whether no queue of this machine is meant. No sequence is kept for those: there is no end of names.
    pub const fn has_no_queue(&self) -> bool {
        matches!(
            self,
            Self::NoDestination
                | Self::UnknownQueue { .. }
                | Self::OtherHost { .. }
                | Self::OtherQueueManager { .. }
                | Self::NotADestination { .. }
        )
    }

    /// What it means to everybody else.
    pub const fn terms(&self) -> Terms {
        match self {
            Self::NoDestination => Terms::NO_DESTINATION,
            Self::UnknownQueue { .. } => Terms::UNKNOWN_QUEUE,
            Self::OtherHost { .. } => Terms::OTHER_HOST,
            Self::OtherQueueManager { .. } => Terms::OTHER_QUEUE_MANAGER,
            Self::NotADestination { .. } => Terms::NOT_A_DESTINATION,
            Self::NotTransactionalQueue { .. } => Terms::NOT_TRANSACTIONAL_QUEUE,
            Self::NotTransactionalMessage { .. } => Terms::NOT_TRANSACTIONAL_MESSAGE,
            Self::HopCount { .. } => Terms::HOP_COUNT,
            Self::Expired { .. } => Terms::EXPIRED,
            Self::TooLarge { .. } => Terms::TOO_LARGE,
            Self::BadSignature(_) => Terms::BAD_SIGNATURE,
            Self::WrongOwner { .. } => Terms::WRONG_OWNER,
            Self::Untrusted { .. } => Terms::UNTRUSTED,
            Self::Unproven { .. } => Terms::UNPROVEN,
            Self::AccessDenied { .. } => Terms::ACCESS_DENIED,
            Self::Unopened(_) => Terms::UNOPENED,
            Self::NotEncrypted => Terms::NOT_ENCRYPTED,
            Self::NotPrivate => Terms::NOT_PRIVATE,
            Self::QueueFull(_) => Terms::QUEUE_FULL,
        }
    }
}

/// The table.
impl Terms {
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
    /// The time of the message was over when it came.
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
    /// What comes from a foreign system and has no form in MSMQ, or can't be protected as its route says.
    pub const UNSENDABLE: Self = Self::of("unsendable", MessageClass::NACK_RECEIVE_REJECTED);

    /// All that can become of a message from another machine.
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
    format!("; the directory has it as {path}: write guid = \"{guid}\" into [from] of its route")
}

fn no_directory(has_directory: bool) -> &'static str {
    if has_directory {
        ""
    } else {
        "; there is no [directory] in which senders and their certificates could be looked up"
    }
}

fn how_to_mean_this_machine(name: &str, host: &str) -> String {
    let is_by_url = name.get(.."DIRECT=HTTP".len()).is_some_and(|start| start.eq_ignore_ascii_case("DIRECT=HTTP"));
    if is_by_url {
        "MSMQ over HTTP is not supported; let the sender use DIRECT=OS: or DIRECT=TCP:".to_owned()
    } else if host.eq_ignore_ascii_case("private$") {
        "the machine is missing, as in DIRECT=OS:MACHINE\\private$\\NAME".to_owned()
    } else {
        format!("if \"{host}\" means this machine, add it to queue_manager.accept_as and reload")
    }
}

fn did_you_mean(name: Option<&str>) -> String {
    name.map(|name| format!("; did the sender mean {name}?")).unwrap_or_default()
}
