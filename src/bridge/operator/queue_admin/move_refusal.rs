//! Why a message may not be put into a queue. A replay groups messages by this text, so it names no age, size or id.

use super::QueueError;
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::services::queue_names::{TRANSACTIONAL_DEAD_LETTERS, UNREADABLE, UNSENDABLE};
use crate::protected_packet::MissingProtection;
use crate::text::shell_quoted;

#[derive(Debug, thiserror::Error)]
pub(super) enum MoveRefusal {
    #[error("it can't be read")]
    Unreadable,
    #[error("it is readable, and {UNREADABLE} is only for unreadable packets")]
    Readable,
    #[error(
        "it is transactional and may have arrived; to send it again, put it into {TRANSACTIONAL_DEAD_LETTERS} first"
    )]
    MayHaveArrived,
    #[error("it is transactional, and only the machine that sent it can send it again")]
    OtherSource,
    #[error("it is transactional; use {TRANSACTIONAL_DEAD_LETTERS}")]
    Transactional,
    #[error("it is not transactional, and {TRANSACTIONAL_DEAD_LETTERS} is only for transactional messages")]
    NotTransactional,
    #[error("it is a delivery from a broker, which belongs in {UNSENDABLE}; mqbridge queue replay sends it")]
    Delivery,
    #[error("it is an MSMQ message, and {UNSENDABLE} is only for deliveries from a broker")]
    NotDelivery,
    #[error("it is for a queue of another machine")]
    OtherMachine,
    #[error("it is for a queue of this machine, and only journal copies of such messages can be sent to another")]
    ThisMachine,
    #[error("route {route} has another destination and another kind of to.delivery, so Windows would refuse it")]
    OtherDelivery { route: String },
    #[error(
        "it is {0}, which a route to its destination demands; that route protects it if you run mqbridge queue move \
         with the route's name as the target"
    )]
    Unprotected(MissingProtection),
    #[error(
        "it is {0}, which the route now demands, and only its receiver can decrypt it; publish it again, or replay it \
         with the route's former [security]"
    )]
    Unprotectable(MissingProtection),
    #[error("it has already arrived at its destination")]
    Arrived,
    #[error(
        "it is not recorded as a message of that route; queue move takes it with --where route=NAME, or route='?' if that is unknown"
    )]
    OtherSender,
    #[error(
        "an older version stored it without its route, which may have a new destination; choose one with mqbridge \
         queue move {selection} ROUTE"
    )]
    UnknownRoute { selection: String },
    #[error("it is encrypted, and no route has the queue {queue} to decrypt it")]
    NotDecrypted { queue: String },
    #[error(
        "it is signed or encrypted, and route {route} is transparent; move it to {route}, and let a transparent route \
         send it from the broker"
    )]
    Transparent { route: String },
    #[error("it is for {queue}")]
    OtherRoute { queue: String },
    #[error("it comes from {origin}; queue move takes it with --where origin={}", shell_quoted(origin))]
    OtherOrigin { origin: String },
    #[error("it is for another queue")]
    OtherDestination,
    #[error("its signature covers the name of the original machine, so it would be refused")]
    Signed,
    #[error("it is encrypted for the original machine, and no other can decrypt it")]
    Encrypted,
    #[error("it was pulled from a queue on Windows, and a pulled message can't be sent to another machine")]
    Pulled,
    #[error("it was pulled from Windows, which decrypts bodies, but route {route} is transparent")]
    PulledToTransparent { route: String },
    #[error("it was pulled from Windows, which decrypts bodies, but from.privacy of route {route} requires encryption")]
    PulledToPrivate { route: String },
    #[error("its time limit has passed; to deliver it anyway, set from.ignore_expiry = true and reload")]
    Expired,
    #[error("it may have arrived; check the destination, then select it with --where")]
    InDoubt,
    #[error("{0}")]
    Other(String),
    #[error(transparent)]
    Target(#[from] QueueError),
}

impl MoveRefusal {
    pub(super) fn other(why: impl std::fmt::Display) -> Self {
        Self::Other(why.to_string())
    }
}

impl From<ProtectError> for MoveRefusal {
    fn from(error: ProtectError) -> Self {
        Self::Other(error.into_reason())
    }
}
