//! Checks that a queue which an operator has named for `move` or `import` is where a message belongs.

use std::net::IpAddr;

use bytes::Bytes;
use msmq::wire::{FormatName, UserMessage};

use super::Candidate;
use crate::bridge::operator::queue_admin::move_refusal::MoveRefusal;
use crate::bridge::operator::queue_admin::naming::{CALLED, QueueKind, ResolvedQueue, destination};
use crate::bridge::operator::queue_admin::{QueueAdmin, QueueError};
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::config::main_file::machines::local_queue_of;
use crate::config::names::queue_name::{folded, is_same_name};
use crate::store::SetAside;

impl QueueAdmin {
    /// Checks that messages may be moved from one queue to the other.
    pub(in crate::bridge::operator::queue_admin) fn check_move(
        &self,
        from: &ResolvedQueue,
        to: &ResolvedQueue,
    ) -> Result<(), QueueError> {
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
            (QueueKind::Journal, QueueKind::Outgoing) => {
                no(format!("only a route to MSMQ can send the copies in {}; name one as the target", from.name))
            }
            (QueueKind::Route | QueueKind::SubQueue | QueueKind::NoRoute, QueueKind::Outgoing) => no(format!(
                "the messages in {} are for this machine and cannot be moved to an outgoing queue",
                from.name
            )),
            (QueueKind::Journal, QueueKind::DeadLetter) => no(format!(
                "{} holds copies of messages that were forwarded; they cannot become failed messages",
                from.name
            )),
            (_, QueueKind::SubQueue) if self.route(to).is_none() => {
                no(format!("no route has the queue {}", to.whole()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a message is meant for `to`.
    pub(super) fn check_choice(&self, candidate: &Candidate<'_>, to: &ResolvedQueue) -> Result<(), MoveRefusal> {
        // The reason in an imported file proves nothing.
        let reason = candidate.from.and(candidate.stored.reason.as_ref());
        match (to.kind, candidate.packet.as_ref().and_then(StoredPacket::session)) {
            (QueueKind::Route | QueueKind::SubQueue, None) => check_origin(candidate, reason, to),
            (QueueKind::Route | QueueKind::SubQueue, Some(message)) => {
                // An admitted message may use a name that the bridge, or a foreign computer, had only when the message
                // arrived.
                let was_admitted = candidate.from.is_some() && !candidate.is_dead_letter();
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
                if candidate.from.is_none()
                    && let Some(queue) = self.queue_of(message).filter(|queue| queue != to.whole())
                {
                    return Err(MoveRefusal::OtherRoute { queue });
                }
                check_origin(candidate, reason, to)
            }
            (QueueKind::Outgoing, Some(message)) => {
                let destination = destination(&to.name)?;
                let name = message.destination();
                if !name.as_ref().is_some_and(|name| is_same_queue(name, &destination)) {
                    return Err(MoveRefusal::OtherDestination);
                }
                // With `security.keep_destination`, a message names another machine than its outgoing queue.
                let is_from_there = reason.is_some_and(|why| why.origin.eq_ignore_ascii_case(&to.name));
                let is_elsewhere = !is_from_there && name.is_some_and(|name| !is_same_name(&name, &destination));
                if is_elsewhere && message.is_signed() {
                    return Err(MoveRefusal::Signed);
                }
                if is_elsewhere && message.is_encrypted() {
                    return Err(MoveRefusal::Encrypted);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns the queue of the route that pulls from where a pulled message comes from, if any.
    pub(in crate::bridge::operator::queue_admin) fn pulling_queue_of(&self, frame: &Bytes) -> Option<String> {
        let origin = PulledPacket::from_frame(frame).ok()?.origin;
        self.admission.routes().of_path(&local_queue_of(&origin).to_lowercase()).map(|route| route.path())
    }

    /// Returns the route queue that a message is addressed to, if any.
    pub(in crate::bridge::operator::queue_admin) fn queue_of(&self, message: &UserMessage) -> Option<String> {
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

/// Checks that a dead letter goes back to the queue that it came from, unless the operator has selected it by its origin.
fn check_origin(candidate: &Candidate<'_>, reason: Option<&SetAside>, to: &ResolvedQueue) -> Result<(), MoveRefusal> {
    match reason.map(|why| why.origin.to_lowercase()) {
        Some(origin) if candidate.is_dead_letter() && !candidate.selector.names_origin() && origin != to.whole() => {
            Err(MoveRefusal::OtherOrigin { origin })
        }
        _ => Ok(()),
    }
}

/// Whether two format names have the same queue name, possibly on different machines.
fn is_same_queue(one: &FormatName, other: &FormatName) -> bool {
    match (one, other) {
        (FormatName::Direct(one), FormatName::Direct(other)) => folded(&one.queue) == folded(&other.queue),
        _ => is_same_name(one, other),
    }
}
