//! The way of a stored MSMQ message into an outgoing queue. Its route may demand more protection than when it was stored.

use std::sync::Arc;

use bytes::Bytes;
use msmq::wire::{FormatName, MessageClass, UserMessage};

use super::Candidate;
use super::sending::readdress;
use crate::bridge::operator::queue_admin::QueueAdmin;
use crate::bridge::operator::queue_admin::move_refusal::MoveRefusal;
use crate::bridge::operator::queue_admin::origin::sends_to;
use crate::bridge::routes::outgoing_marks::{OutgoingMarks, may_check_arrival};
use crate::bridge::routes::return_entry::{ReturnEntry, routes_to};
use crate::bridge::services::stored::{deadline, read_packet};
use crate::bridge::tracking::ids::renumbering::renumber;
use crate::bridge::tracking::queues::outgoing::Retention;
use crate::bridge::translate::encode;
use crate::config::Destination;
use crate::config::names::queue_name::is_same_name;
use crate::protected_packet::{ProtectedPacket, RequiredProtection};
use crate::store::{Change, NewMessage, ProtectedRow, QueueId, Requeue};

impl QueueAdmin {
    /// Returns the packet in which `route` may send a message today. Only a message's own route signs or encrypts it,
    /// because one without a route may come from any peer.
    pub(super) async fn protect(
        &self,
        mut message: UserMessage,
        route: Option<&Arc<ReturnEntry>>,
        destination: &FormatName,
    ) -> Result<ProtectedPacket, MoveRefusal> {
        if let Some(route) = route.filter(|_| !message.is_encrypted()) {
            message = self.seal(message, route, destination).await?;
        }
        let active = self.active_routes.now();
        let mut routes = routes_to(active.return_routes.iter().map(|it| &it.config), &destination.to_string());
        if let Some(route) = route {
            // Unless the message's route sends to `destination`, those that do count as well.
            routes.retain(|other| other.to.queue != Destination::ReplyTo && !sends_to(route, destination));
            routes.push(&route.config);
        } else if message.properties.class != MessageClass::NORMAL {
            // No route demands anything of an acknowledgment.
            routes.clear();
        }
        ProtectedPacket::new(encode(&message).map_err(MoveRefusal::other)?, &message, routes).map_err(|missing| {
            if message.is_encrypted() { MoveRefusal::Unprotectable(missing) } else { MoveRefusal::Unprotected(missing) }
        })
    }

    /// Returns the route that protects the messages recorded under `name`. If that route has been renamed or removed, it
    /// is the only one to their destination.
    pub(super) fn protecting_route(&self, name: &str, destination: &FormatName) -> Option<Arc<ReturnEntry>> {
        self.return_route(name).or_else(|| {
            let active = self.active_routes.now();
            match routes_to(active.return_routes.iter().map(|it| &it.config), &destination.to_string())[..] {
                [only] if !name.is_empty() => self.return_route(&only.name),
                _ => None,
            }
        })
    }

    async fn seal(
        &self,
        mut message: UserMessage,
        route: &ReturnEntry,
        destination: &FormatName,
    ) -> Result<UserMessage, MoveRefusal> {
        let protection = route.config.protection;
        let required = RequiredProtection::of([&route.config]);
        if required == RequiredProtection::default() {
            return Ok(message);
        }
        if required.signature {
            // An earlier signature may have another key, sender or version. The new one covers the destination.
            message.security = None;
            if let Some(former) = message.destination().filter(|name| !is_same_name(name, destination)) {
                readdress(&mut message, &former, destination).map_err(MoveRefusal::Other)?;
            }
        }
        match self
            .preparer_parts
            .protector
            .seal(Box::new(message), destination, protection, route.config.signing)
            .await?
        {
            (message, Some(signature)) => Ok(signature.complete(*message).await?),
            (message, None) => Ok(*message),
        }
    }

    /// Starts the time limits of an expired message again. No signature covers the sent time.
    pub(super) fn renew(&self, message: &mut UserMessage) {
        let now = self.services.clock.unix_now();
        if deadline(message).is_some_and(|deadline| now > deadline) {
            message.user.sent_time = u32::try_from(now).unwrap_or(u32::MAX);
        }
    }

    /// Gives a message a new id if Windows has noted its own. The reply to a request may then name either.
    pub(super) async fn renumber_if_known(&self, candidate: &Candidate<'_>, message: &mut UserMessage) {
        if candidate.has_known_id() && !candidate.selector.dry_run {
            let id = self.preparer_parts.ordinals.next().await;
            self.preparer_parts.requests.add_id(message.id(), id);
            renumber(message, id);
        }
    }

    /// Builds the move that sends a message again, as `packet`. A transactional one gets a new sequence number, which
    /// is derived from the row's position.
    pub(in crate::bridge::operator::queue_admin) fn resend(
        &self,
        candidate: &Candidate<'_>,
        packet: &ProtectedPacket,
        (to, quota): (QueueId, u64),
        route: Option<&str>,
    ) -> Result<Requeue, MoveRefusal> {
        let stored = candidate.stored;
        let message = read_packet(packet.bytes()).map_err(MoveRefusal::other)?;
        let (former, sender) = (OutgoingMarks::from_bits(stored.marks), route.and_then(|name| self.return_route(name)));
        let checks_arrival = sender.as_ref().map_or(former.checks_arrival, |it| it.config.to.checks_arrival);
        let marks = OutgoingMarks {
            checks_arrival: checks_arrival && may_check_arrival(&message),
            is_request: false,
            ..former
        };
        if let Some(retention) = Retention::of(&message, marks, sender.map_or(quota, |it| it.config.to.quota)) {
            self.outgoing.retain(to, retention).map_err(MoveRefusal::other)?;
        }
        self.outgoing.by_number(to.number()).inspect(|queue| queue.copies().ask_next());
        let change = if *packet.bytes() == stored.frame {
            Change::Marks(marks.to_bits())
        } else {
            let row = NewMessage::plain(to, message.base.priority(), Bytes::new(), self.services.clock.unix_now());
            let row = NewMessage { marks: marks.to_bits(), queue_quota: quota, ..row };
            Change::Replace(Box::new(ProtectedRow::new(packet, row)))
        };
        Ok(Requeue { position: stored.position, to, quota, change, route: route.map(str::to_owned) })
    }
}
