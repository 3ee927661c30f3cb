//! Finds the queue that the current configuration sends a failed message to, for `replay`.

use std::net::IpAddr;
use std::sync::Arc;

use super::{Candidate, Plan};
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::queue_admin::QueueAdmin;
use crate::bridge::queue_admin::move_refusal::MoveRefusal;
use crate::bridge::queue_admin::naming::{QueueKind, ResolvedQueue, is_same_name, outgoing_destination};
use crate::bridge::queue_admin::origin::fixed_destination;
use crate::bridge::queues::outgoing::{NO_CALLED_ADDRESS, QueuePurpose};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::{PREFIX, REFUSED, ROUTE_PREFIX, short_name};
use crate::bridge::services::stored_packet::StoredPacket;
use crate::config::queue_name::check_destination;
use crate::mqqb::wire::{FormatName, Guid, QueueField, UserMessage};
use crate::store::{Change, Requeue, StoredMessage};
use crate::telemetry::text::shell_quoted;

impl QueueAdmin {
    pub(in crate::bridge::queue_admin) async fn plan_replay(
        &self,
        from: &ResolvedQueue,
        candidate: &Candidate<'_>,
    ) -> Result<Plan, MoveRefusal> {
        let (stored, origin) = (candidate.stored, from.origin_of(candidate.stored));
        if KeptDelivery::is_frame(&stored.frame) {
            return self.plan_delivery(stored, origin, candidate.selector.dry_run).await.map_err(MoveRefusal::Other);
        }
        let routes = self.admission.routes();
        let own_route = routes.of_path(&origin.to_lowercase()).cloned();
        let (route, is_unchecked) = if PulledPacket::is_frame(&stored.frame) {
            let route = own_route.or_else(|| routes.of_path(&self.pulling_queue_of(&stored.frame)?).cloned());
            (route.ok_or_else(|| MoveRefusal::Other(format!("no route has the queue {origin}")))?, false)
        } else {
            let message = candidate.packet.as_ref().and_then(StoredPacket::session).ok_or(MoveRefusal::Unreadable)?;
            match (outgoing_destination(origin), own_route) {
                (Some(former), _) => return self.plan_outgoing(from, candidate, message, &former?),
                (None, Some(route)) if !candidate.may_be_unchecked() => (route, false),
                (None, _) => (self.judge_again(from, stored, message, origin)?, true),
            }
        };
        let change = Change::Marks(self.admit_to_route(candidate, &route, is_unchecked).await?);
        // A message in a sub-queue already counts towards the quota.
        let quota = if from.whole() == route.path() { u64::MAX } else { route.config.from.quota };
        Ok(Plan { to: route.path(), item: Some(Requeue { position: stored.position, to: route.queue, quota, change }) })
    }

    /// Finds the route of a message as if it arrived again.
    fn judge_again(
        &self,
        from: &ResolvedQueue,
        stored: &StoredMessage,
        message: &UserMessage,
        origin: &str,
    ) -> Result<Arc<RouteEntry>, MoveRefusal> {
        let (size, called) = (stored.frame.len(), called_address(from, message, origin));
        // Its time to reach the queue stopped running when it arrived here.
        let route = self.admission.judge(message, size, called, stored.received_at);
        route.and_then(|route| route.check_size(size, &self.store).map(|()| route)).map_err(|why| match why {
            Rejection::Expired { .. } => MoveRefusal::Expired,
            Rejection::TooLarge { limit, .. } => {
                MoveRefusal::Other(format!("it is larger than queue_manager.max_message, {limit} bytes"))
            }
            Rejection::UnknownQueue { .. } => MoveRefusal::Other(format!(
                "{why} (to choose a route yourself: mqbridge queue move {} ROUTE --where origin={})",
                shell_quoted(short_name(&from.name)),
                shell_quoted(origin)
            )),
            why => MoveRefusal::other(why),
        })
    }

    /// Plans for a delivery from a broker: its route translates it again.
    async fn plan_delivery(&self, stored: &StoredMessage, origin: &str, is_dry_run: bool) -> Result<Plan, String> {
        let kept = KeptDelivery::from_frame(&stored.frame).map_err(|why| why.to_string())?;
        let active = self.active_routes.now();
        let is_named = |route: &&Arc<ReturnEntry>| origin.strip_prefix(ROUTE_PREFIX) == Some(&route.config.name);
        let consumes = |route: &&Arc<ReturnEntry>| {
            route.config.from.connector == kept.connector && route.config.from.queue == kept.queue
        };
        let routes = || active.return_routes.iter();
        let route = routes().filter(consumes).find(is_named).or_else(|| routes().find(consumes));
        let route = route.or_else(|| routes().find(is_named));
        let (route, connector) = route
            .and_then(|route| Some((route, active.connectors.get(&route.config.from.connector)?)))
            .ok_or_else(|| format!("no route consumes the queue {} of connector {}", kept.queue, kept.connector))?;
        let task = self.consumers.task(route, Arc::clone(connector));
        let replayed = Box::pin(task.replayed(kept, stored.position, is_dry_run)).await;
        let (destination, item) = replayed.map_err(ProtectError::into_reason)?;
        Ok(Plan { to: format!("{PREFIX}{destination}"), item })
    }

    /// Plans for a message to another machine. It follows its route if that has got another `to.queue`.
    fn plan_outgoing(
        &self,
        from: &ResolvedQueue,
        candidate: &Candidate<'_>,
        message: &UserMessage,
        former: &FormatName,
    ) -> Result<Plan, MoveRefusal> {
        let route = self.sending_routes(former)?.into_iter().next();
        let current = route.as_deref().and_then(fixed_destination).unwrap_or(former);
        let is_changed = !is_same_name(current, former);
        if from.kind == QueueKind::Outgoing && !is_changed {
            return Err(MoveRefusal::other("it is in the right queue already, and waits for its destination"));
        }
        self.check_sending(candidate)?;
        check_destination(&current.to_string()).map_err(MoveRefusal::Other)?;
        let mut message = message.clone();
        if is_changed {
            readdress(&mut message, former, current).map_err(MoveRefusal::Other)?;
        }
        let to = format!("{PREFIX}{current}");
        if candidate.selector.dry_run {
            return Ok(Plan { to, item: None });
        }
        let queue = self.outgoing.queue(current, QueuePurpose::Messages).map_err(MoveRefusal::other)?;
        let quota = route.as_ref().map_or(u64::MAX, |route| route.config.to.quota);
        let item = self.outgoing.replayed((queue, quota), candidate.stored, message, is_changed);
        Ok(Plan { to, item: Some(item.map_err(MoveRefusal::other)?) })
    }
}

/// Returns the address that the sender connected to, which is not stored. If the destination has an IP address, that
/// is it, unless the message was refused for its host. The origin is then the whole destination.
fn called_address(from: &ResolvedQueue, message: &UserMessage, origin: &str) -> IpAddr {
    match message.destination() {
        Some(name) if from.name == REFUSED && name.to_string() == origin => NO_CALLED_ADDRESS,
        Some(FormatName::Direct(name)) => name.address.trim_matches(['[', ']']).parse().unwrap_or(NO_CALLED_ADDRESS),
        _ => NO_CALLED_ADDRESS,
    }
}

/// Gives a message another destination. The other queues in it may be encoded relative to that.
fn readdress(message: &mut UserMessage, former: &FormatName, current: &FormatName) -> Result<(), String> {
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
