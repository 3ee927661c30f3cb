//! Checks which messages an operator may move or import into which queue.

use std::net::{IpAddr, Ipv4Addr};

use bytes::Bytes;

use super::naming::{QueueKind, ResolvedQueue, destination};
use super::{Condition, QueueAdmin, QueueError};
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::{PREFIX, REFUSED, TRANSACTIONAL_DEAD_LETTERS, UNREADABLE, UNSENDABLE};
use crate::bridge::services::stored_packet::StoredPacket;
use crate::config::machines::local_queue_of;
use crate::config::{Privacy, SecurityMode};
use crate::mqqb::wire::{FormatName, UserMessage};
use crate::store::SetAside;
use crate::telemetry::text::shell_quoted;

/// Placeholder for the local address that the sender connected to, which is not stored. It was checked at admission.
const CALLED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Why a message may not be put into a queue.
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
    #[error(transparent)]
    Target(#[from] QueueError),
}

impl QueueAdmin {
    /// Checks that messages may be moved from one queue to the other.
    pub(super) fn check_move(&self, from: &ResolvedQueue, to: &ResolvedQueue) -> Result<(), QueueError> {
        let no = |why: String| Err(QueueError::Senseless(why));
        if from.id == to.id {
            return no(format!("{} is both the source and the target", to.name));
        }
        match (from.kind, to.kind) {
            (_, QueueKind::Journal) => {
                no(format!("{} is a journal and holds only copies of forwarded messages", to.name))
            }
            (_, QueueKind::NoRoute) => {
                no(format!("no route has the queue {}, so the messages would never be forwarded", to.name))
            }
            (_, QueueKind::Sent) => {
                no(format!("{} holds only messages that were already sent to another machine", to.name))
            }
            (QueueKind::Sent, QueueKind::Outgoing) => {
                no(format!("the messages in {} have already arrived at their destination", from.name))
            }
            (QueueKind::Outgoing | QueueKind::Sent, QueueKind::Route | QueueKind::SubQueue) => no(format!(
                "the messages in {} are for another machine and cannot be moved to a local queue",
                from.name
            )),
            (QueueKind::Route | QueueKind::SubQueue | QueueKind::NoRoute | QueueKind::Journal, QueueKind::Outgoing) => {
                no(format!(
                    "the messages in {} are for this machine and cannot be moved to an outgoing queue",
                    from.name
                ))
            }
            (QueueKind::Journal, QueueKind::DeadLetter) => no(format!(
                "{} holds copies of messages that were forwarded; they cannot become dead letters",
                from.name
            )),
            (_, QueueKind::SubQueue) if self.route(to).is_none() => {
                no(format!("no route has the queue {}", to.whole()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a message may be put into `to`. `packet` is `None` if `frame` is unreadable, and `from` for an
    /// import.
    pub(super) fn fits(
        &self,
        reason: Option<&SetAside>,
        frame: &Bytes,
        packet: Option<&StoredPacket>,
        from: Option<&ResolvedQueue>,
        to: &ResolvedQueue,
        conditions: &[Condition],
    ) -> Result<(), MoveRefusal> {
        match (KeptDelivery::is_frame(frame), to.name == UNSENDABLE) {
            (true, true) => return Ok(()),
            (true, false) => return Err(MoveRefusal::Delivery),
            (false, true) => return Err(MoveRefusal::NotDelivery),
            (false, false) => {}
        }
        if PulledPacket::is_frame(frame) {
            match to.kind {
                QueueKind::Outgoing | QueueKind::Sent => return Err(MoveRefusal::Pulled),
                // Also an unreadable one: the route checks it again.
                QueueKind::Route | QueueKind::SubQueue => {
                    self.check_pulled(to)?;
                    return check_origin(reason, from, to, conditions);
                }
                QueueKind::DeadLetter | QueueKind::Journal | QueueKind::NoRoute => {}
            }
        }
        let Some(message) = packet.map(StoredPacket::message) else {
            let is_kept = to.kind == QueueKind::DeadLetter && to.name != TRANSACTIONAL_DEAD_LETTERS;
            return if is_kept { Ok(()) } else { Err(MoveRefusal::Unreadable) };
        };
        if to.name == UNREADABLE {
            return Err(MoveRefusal::Readable);
        }
        let is_transactional = message.transaction().is_some();
        if is_transactional && to.kind == QueueKind::Outgoing {
            if from.is_none_or(|from| from.kind != QueueKind::DeadLetter) {
                return Err(MoveRefusal::MayHaveArrived);
            }
            // Acknowledgments go to the queue manager that a message names as its source.
            if message.id().source != self.admission.own_guid() {
                return Err(MoveRefusal::OtherSource);
            }
        }
        match to.kind {
            QueueKind::DeadLetter if to.name == REFUSED => Ok(()),
            QueueKind::DeadLetter => match (is_transactional, to.name == TRANSACTIONAL_DEAD_LETTERS) {
                (true, false) => Err(MoveRefusal::Transactional),
                (false, true) => Err(MoveRefusal::NotTransactional),
                _ => Ok(()),
            },
            QueueKind::Route | QueueKind::SubQueue => {
                // An admitted message may use a name that the bridge, or a foreign computer, had only when the message
                // arrived.
                let was_admitted = from.is_some_and(|from| from.kind != QueueKind::DeadLetter);
                // A dead letter that arrived from MSMQ goes by today's names, which may not be those that refused it.
                let arrived = reason.filter(|why| !why.origin.starts_with(PREFIX));
                let route = arrived.and_then(|_| self.admission.find(&message.destination()?, CALLED).ok());
                if !was_admitted && route.is_none() && !self.is_for_us(message) {
                    return Err(MoveRefusal::OtherMachine);
                }
                let is_unrouted =
                    |why: &SetAside| self.admission.routes().of_path(&why.origin.to_lowercase()).is_none();
                if arrived.is_some_and(is_unrouted) && route.is_some_and(|route| route.path() == to.whole()) {
                    return Ok(());
                }
                if from.is_none()
                    && let Some(queue) = self.queue_of(message).filter(|queue| queue != to.whole())
                {
                    return Err(MoveRefusal::OtherRoute { queue });
                }
                check_origin(reason, from, to, conditions)
            }
            QueueKind::Outgoing => {
                let destination = destination(&to.name)?;
                let name = message.destination();
                if !name.as_ref().is_some_and(|name| is_same_queue(name, &destination)) {
                    return Err(MoveRefusal::OtherDestination);
                }
                let is_elsewhere = name.is_some_and(|name| !is_same_name(&name, &destination));
                if is_elsewhere && message.is_signed() {
                    return Err(MoveRefusal::Signed);
                }
                if is_elsewhere && message.is_encrypted() {
                    return Err(MoveRefusal::Encrypted);
                }
                Ok(())
            }
            QueueKind::Journal | QueueKind::NoRoute | QueueKind::Sent => Ok(()),
        }
    }

    /// Checks that the route of `to` can forward a pulled message.
    pub(super) fn check_pulled(&self, to: &ResolvedQueue) -> Result<(), MoveRefusal> {
        match self.route(to).filter(|_| to.kind == QueueKind::Route).as_ref().map(|route| &route.config) {
            Some(route) if route.mode == SecurityMode::Transparent => {
                Err(MoveRefusal::PulledToTransparent { route: route.name.clone() })
            }
            Some(route) if route.from.privacy == Privacy::Required => {
                Err(MoveRefusal::PulledToPrivate { route: route.name.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Returns the queue of the route that pulls from where a pulled message comes from, if any.
    pub(super) fn pulling_queue_of(&self, frame: &Bytes) -> Option<String> {
        let origin = PulledPacket::from_frame(frame).ok()?.origin;
        self.admission.routes().of_path(&local_queue_of(&origin).to_lowercase()).map(|route| route.path())
    }

    /// Returns the route queue that a message is addressed to, if any.
    pub(super) fn queue_of(&self, message: &UserMessage) -> Option<String> {
        let (name, routes) = (message.destination()?, self.admission.routes());
        let route = match &name {
            FormatName::Direct(direct) => routes.by_direct(direct).cloned(),
            _ => self.admission.find(&name, CALLED).ok(),
        };
        route.map(|route| route.path())
    }

    fn is_for_us(&self, message: &UserMessage) -> bool {
        let Some(name) = message.destination() else { return false };
        match &name {
            FormatName::Direct(direct) => {
                self.admission.is_ours(&name, CALLED)
                    // A foreign computer's name with a domain suffix.
                    || self.admission.find(&name, CALLED).is_ok() && self.admission.routes().foreign().of_direct(direct).is_some()
                    || (direct.address.parse::<IpAddr>().is_ok()
                        && self.admission.routes().by_path(&direct.queue).is_some())
            }
            _ => self.admission.is_ours(&name, CALLED) || self.admission.find(&name, CALLED).is_ok(),
        }
    }
}

/// Checks that a dead letter or an imported message goes back to the queue that it was set aside from, unless the
/// operator has selected it by its origin.
fn check_origin(
    reason: Option<&SetAside>,
    from: Option<&ResolvedQueue>,
    to: &ResolvedQueue,
    conditions: &[Condition],
) -> Result<(), MoveRefusal> {
    let names_origin = conditions.iter().any(|condition| matches!(condition, Condition::Origin(_)));
    match reason {
        Some(why) if from.is_none_or(|from| from.kind == QueueKind::DeadLetter) && !names_origin => {
            let origin = why.origin.to_lowercase();
            if origin == to.whole() { Ok(()) } else { Err(MoveRefusal::OtherOrigin { origin }) }
        }
        _ => Ok(()),
    }
}

fn is_same_name(one: &FormatName, other: &FormatName) -> bool {
    one.to_string().eq_ignore_ascii_case(&other.to_string())
}

/// Whether two format names have the same queue name, possibly on different machines.
fn is_same_queue(one: &FormatName, other: &FormatName) -> bool {
    match (one, other) {
        (FormatName::Direct(one), FormatName::Direct(other)) => {
            one.queue.to_string().eq_ignore_ascii_case(&other.queue.to_string())
        }
        _ => is_same_name(one, other),
    }
}
