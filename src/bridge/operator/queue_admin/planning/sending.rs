//! Plans how a stored message is sent to another machine, by its own route or by one that the operator has chosen.

use std::sync::Arc;

use msmq::wire::{FormatName, Guid, QueueField, UserMessage};

use super::{Candidate, Plan};
use crate::bridge::from_msmq::publishing::preparation::decrypt;
use crate::bridge::operator::queue_admin::QueueAdmin;
use crate::bridge::operator::queue_admin::move_refusal::MoveRefusal;
use crate::bridge::operator::queue_admin::naming::{QueueKind, ResolvedQueue, outgoing_destination};
use crate::bridge::operator::queue_admin::origin::{RouteRecord, fixed_destination};
use crate::bridge::routes::BodyHandling;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::queue_names::{PREFIX, SYSTEM_JOURNAL};
use crate::bridge::services::stored_packet::StoredPacket;
use crate::bridge::to_msmq::preparing::Preparer;
use crate::bridge::tracking::queues::outgoing::QueuePurpose;
use crate::bridge::translate::{JournalCopy, make_transactional};
use crate::config::Delivery;
use crate::config::names::queue_name::{check_destination, is_same_name};

impl QueueAdmin {
    /// Plans for a message that is moved to a route to MSMQ. `is_meant` if it is that route's, or was selected by route.
    pub(in crate::bridge::operator::queue_admin) async fn plan_handover(
        &self,
        from: &ResolvedQueue,
        candidate: &Candidate<'_>,
        record: RouteRecord<'_>,
        sender: &Arc<ReturnEntry>,
        is_meant: bool,
    ) -> Result<Plan, MoveRefusal> {
        match (from.kind, record) {
            (QueueKind::Journal, _) if from.name != SYSTEM_JOURNAL => self.plan_copy(from, candidate, sender).await,
            (QueueKind::Journal | QueueKind::Sent, _) => Err(MoveRefusal::Arrived),
            (_, RouteRecord::Queue(_)) => Err(MoveRefusal::ThisMachine),
            _ if !is_meant => Err(MoveRefusal::OtherSender),
            _ => self.plan_sending(from, candidate, Some(Arc::clone(sender)), Some(&sender.config.name)).await,
        }
    }

    /// Plans for a message of `route`, and records `name` as its route. It follows the route if that has got another
    /// `to.queue`, and keeps its destination if it has no route.
    pub(super) async fn plan_sending(
        &self,
        from: &ResolvedQueue,
        candidate: &Candidate<'_>,
        route: Option<Arc<ReturnEntry>>,
        name: Option<&str>,
    ) -> Result<Plan, MoveRefusal> {
        if KeptDelivery::is_frame(&candidate.stored.frame) {
            return self.plan_delivery(candidate, route).await;
        }
        let message = candidate.packet.as_ref().and_then(StoredPacket::session).ok_or(MoveRefusal::Unreadable)?;
        let former = outgoing_destination(from.origin_of(candidate.stored)).ok_or(MoveRefusal::ThisMachine)??;
        let current = route.as_deref().and_then(fixed_destination).unwrap_or(&former);
        let is_changed = !is_same_name(current, &former);
        if from.kind == QueueKind::Outgoing && !is_changed {
            return Err(MoveRefusal::other("it is in the right queue already, and waits for its destination"));
        }
        self.check_sending(candidate)?;
        check_destination(&current.to_string()).map_err(MoveRefusal::Other)?;
        let mut message = UserMessage::clone(message);
        self.renumber_if_known(candidate, &mut message).await;
        // A transactional queue refuses other messages, and the remedy is to change the route.
        if let Some(config) = route.as_ref().map(|route| &route.config)
            && config.to.delivery == Some(Delivery::Transactional)
            && candidate.has_known_id()
        {
            make_transactional(&mut message, config);
        }
        if let Some(config) = route.as_ref().map(|route| &route.config).filter(|_| is_changed) {
            if (config.to.delivery == Some(Delivery::Transactional)) != message.transaction().is_some() {
                return Err(MoveRefusal::OtherDelivery { route: config.name.clone() });
            }
            readdress(&mut message, &former, current).map_err(MoveRefusal::Other)?;
        }
        self.renew(&mut message);
        let protecting = route.clone().or_else(|| self.protecting_route(name?, current));
        let packet = Box::pin(self.protect(message, protecting.as_ref(), current)).await?;
        let to = format!("{PREFIX}{current}");
        if candidate.selector.dry_run {
            return Ok(Plan { to, item: None });
        }
        let queue = self.outgoing.queue(current, QueuePurpose::Messages).map_err(MoveRefusal::other)?;
        let quota = route.as_ref().map_or(u64::MAX, |route| route.config.to.quota);
        Ok(Plan { to, item: Some(self.resend(candidate, &packet, (queue, quota), name)?) })
    }

    /// Plans for a delivery from a broker. Its route translates it again, or else the one that the broker would deliver to.
    async fn plan_delivery(
        &self,
        candidate: &Candidate<'_>,
        route: Option<Arc<ReturnEntry>>,
    ) -> Result<Plan, MoveRefusal> {
        let kept = KeptDelivery::from_frame(&candidate.stored.frame).map_err(MoveRefusal::other)?;
        let consumes = |route: &ReturnEntry| {
            route.config.from.connector == kept.connector && route.config.from.queue == kept.queue
        };
        let route = route.or_else(|| self.only_return_route(consumes)).ok_or_else(|| {
            let KeptDelivery { connector, queue, .. } = &kept;
            MoveRefusal::Other(format!("no route consumes the queue {queue} of connector {connector}, or several do"))
        })?;
        let preparer = Preparer::new(&route, &self.preparer_parts);
        let (destination, item) =
            Box::pin(preparer.replayed(kept, candidate.stored.position, candidate.selector.dry_run)).await?;
        Ok(Plan { to: format!("{PREFIX}{destination}"), item })
    }

    /// Plans for a copy in the journal of a route from MSMQ.
    async fn plan_copy(
        &self,
        journal: &ResolvedQueue,
        candidate: &Candidate<'_>,
        sender: &Arc<ReturnEntry>,
    ) -> Result<Plan, MoveRefusal> {
        let packet = candidate.packet.as_ref().ok_or(MoveRefusal::Unreadable)?;
        let message = packet.message();
        let route = self.route(journal);
        let time_left = self.check_time_left(candidate, route.as_deref())?;
        let plaintext = match route.as_deref().map(|route| (route, &route.handling)) {
            Some((route, BodyHandling::Transparent)) if message.is_signed() || message.is_encrypted() => {
                return Err(MoveRefusal::Transparent { route: route.config.name.clone() });
            }
            _ if !message.is_encrypted() => message.properties.body.clone(),
            Some((route, BodyHandling::NonTransparent { decryptor, ciphers, .. })) => {
                decrypt(message, route, decryptor, ciphers).await.map_err(MoveRefusal::other)?.plaintext().clone()
            }
            _ => return Err(MoveRefusal::NotDecrypted { queue: journal.whole().to_owned() }),
        };
        let copy = JournalCopy { packet, plaintext, time_left };
        let preparer = Preparer::new(sender, &self.preparer_parts);
        let (destination, item) =
            Box::pin(preparer.send_copy(copy, candidate.stored.position, candidate.selector.dry_run)).await?;
        Ok(Plan { to: format!("{PREFIX}{destination}"), item })
    }
}

/// Gives a message another destination. The other queues in it may be encoded relative to that.
pub(super) fn readdress(message: &mut UserMessage, former: &FormatName, current: &FormatName) -> Result<(), String> {
    if message.is_signed() || message.is_encrypted() {
        return Err(format!(
            "it is signed or encrypted for {former}, and its route now sends to {current}; mqbridge queue move can \
             send it to the former destination"
        ));
    }
    let machine = match current {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    };
    let field = |name: Option<FormatName>| name.and_then(|name| QueueField::naming(&name, machine));
    let (admin, response) = (field(message.admin_queue()), field(message.response_queue()));
    let user = &mut message.user;
    user.destination = field(Some(current.clone())).ok_or_else(|| format!("{current} cannot be a destination"))?;
    (user.queue_manager_address, user.admin, user.response) =
        (machine, admin.unwrap_or_default(), response.unwrap_or_default());
    Ok(())
}
