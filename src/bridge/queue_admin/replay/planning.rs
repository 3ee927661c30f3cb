//! Decides where the current configuration sends one kept message, or why it sends it nowhere.
//!
//! Messages are grouped by the reason, so a reason names no age, size or id.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::ReplayRequest;
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::msmq_out::transmitter::IN_DOUBT;
use crate::bridge::queue_admin::move_checks::MoveRefusal;
use crate::bridge::queue_admin::naming::{QueueKind, ResolvedQueue, destination};
use crate::bridge::queue_admin::readmission::may_be_unchecked;
use crate::bridge::queue_admin::{QueueAdmin, decode};
use crate::bridge::queues::outgoing::{NO_CALLED_ADDRESS, QueuePurpose};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX, REFUSED, ROUTE_PREFIX, UNREADABLE};
use crate::bridge::services::stored_packet::StoredPacket;
use crate::bridge::translate::{QueueTime, time_left};
use crate::config::Destination;
use crate::config::queue_name::check_destination;
use crate::mqqb::wire::{FormatName, Guid, QueueField, UserMessage};
use crate::store::{Change, Requeue, StoredMessage};
use crate::telemetry::text::shell_quoted;

const EXPIRED: &str = "its time limit has passed; to deliver it anyway, set from.ignore_expiry = true and reload";

/// Where one message goes.
pub(super) struct Plan {
    /// The name of the queue.
    pub(super) to: String,
    /// The move. A dry run may lack it, because it creates no queue.
    pub(super) item: Option<Requeue>,
}

impl QueueAdmin {
    pub(super) async fn plan_replay(
        &self,
        from: &ResolvedQueue,
        stored: &StoredMessage,
        request: &ReplayRequest,
    ) -> Result<Plan, String> {
        let origin = match (from.kind, &stored.reason) {
            (QueueKind::DeadLetter, Some(why)) => &why.origin,
            _ => from.whole(),
        };
        if KeptDelivery::is_frame(&stored.frame) {
            return self.plan_delivery(stored, origin, request.dry_run).await;
        }
        if PulledPacket::is_frame(&stored.frame) {
            return self.plan_pulled(from, stored, origin);
        }
        let message = decode(stored).and_then(StoredPacket::into_session);
        let message = message.ok_or_else(|| MoveRefusal::Unreadable.to_string())?.into();
        if origin.starts_with(PREFIX) || origin.starts_with(FINAL_PREFIX) {
            self.plan_outgoing(from, stored, message, origin, request)
        } else {
            self.plan_incoming(from, stored, &message, origin).await
        }
    }

    /// Plans for a message from an MSMQ session. One that was admitted returns to its route; any other is checked as if
    /// it arrived again.
    async fn plan_incoming(
        &self,
        from: &ResolvedQueue,
        stored: &StoredMessage,
        message: &UserMessage,
        origin: &str,
    ) -> Result<Plan, String> {
        let class = stored.reason.as_ref().map(|why| why.class);
        let is_unchecked = from.kind == QueueKind::DeadLetter
            && ([REFUSED, UNREADABLE].contains(&from.name.as_str()) || may_be_unchecked(stored.marks, class));
        let own_route = self.admission.routes().of_path(&origin.to_lowercase()).cloned();
        let (route, marks) = if let Some(route) = own_route.filter(|_| !is_unchecked) {
            (route, stored.marks)
        } else {
            let (size, called) = (stored.frame.len(), called_address(from, message, origin));
            // Its time to reach the queue stopped running when it arrived here.
            let route = self.admission.judge(message, size, called, stored.received_at);
            let route = route.map_err(|rejection| match rejection {
                Rejection::UnknownQueue { .. } => format!(
                    "{rejection} (to choose a queue yourself: mqbridge queue move {} QUEUE --where origin={})",
                    shell_quoted(&from.name),
                    shell_quoted(origin)
                ),
                rejection => reason_of(rejection),
            })?;
            route.check_size(size, &self.store).map_err(reason_of)?;
            let marks = self.readmit(message, &route).await?;
            (route, marks)
        };
        self.plan_for_route(from, stored, Some(message), &route, marks)
    }

    /// Plans for a pulled message. The forwarder checks it, even if it is unreadable.
    fn plan_pulled(&self, from: &ResolvedQueue, stored: &StoredMessage, origin: &str) -> Result<Plan, String> {
        let routes = self.admission.routes();
        let pulling = || routes.of_path(&self.pulling_queue_of(&stored.frame)?);
        let route = routes.of_path(&origin.to_lowercase()).or_else(pulling);
        let route = route.ok_or_else(|| format!("no route has the queue {origin}"))?;
        let to = ResolvedQueue { name: route.path(), kind: QueueKind::Route, id: route.queue };
        self.check_pulled(&to).map_err(|why| why.to_string())?;
        self.plan_for_route(from, stored, decode(stored).as_ref().map(StoredPacket::message), route, stored.marks)
    }

    fn plan_for_route(
        &self,
        from: &ResolvedQueue,
        stored: &StoredMessage,
        message: Option<&UserMessage>,
        route: &RouteEntry,
        marks: u8,
    ) -> Result<Plan, String> {
        let waited = Duration::from_secs(self.clock.unix_now().saturating_sub(stored.received_at));
        let stay = QueueTime { since: stored.received_at, waited };
        if message.and_then(|message| time_left(message, route, stay)) == Some(Duration::ZERO) {
            return Err(EXPIRED.to_owned());
        }
        // A message in a sub-queue already counts towards the quota.
        let quota = if from.whole() == route.path() { u64::MAX } else { route.config.from.quota };
        let item = Requeue { position: stored.position, to: route.queue, quota, change: Change::Marks(marks) };
        Ok(Plan { to: route.path(), item: Some(item) })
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
        stored: &StoredMessage,
        mut message: UserMessage,
        origin: &str,
        request: &ReplayRequest,
    ) -> Result<Plan, String> {
        let origin =
            origin.strip_prefix(FINAL_PREFIX).map_or_else(|| origin.to_owned(), |name| format!("{PREFIX}{name}"));
        let former = destination(&origin).map_err(|why| why.to_string())?;
        let route = self.sending_route(&former, &origin)?;
        let current = route.as_deref().and_then(fixed_destination).unwrap_or(&former);
        let is_changed = !is_same(current, &former);
        if from.kind == QueueKind::Outgoing && !is_changed {
            return Err("it is in the right queue already, and waits for its destination".to_owned());
        }
        if message.transaction().is_some() {
            if from.kind == QueueKind::Outgoing {
                return Err(MoveRefusal::MayHaveArrived.to_string());
            }
            // Acknowledgments go to the queue manager that a message names as its source.
            if message.id().source != self.admission.own_guid() {
                return Err(MoveRefusal::OtherSource.to_string());
            }
            if request.conditions.is_empty() && stored.reason.as_ref().is_some_and(|why| why.reason == IN_DOUBT) {
                return Err("it may have arrived; check the destination, then select it with --where".to_owned());
            }
        }
        check_destination(&current.to_string())?;
        if is_changed {
            readdress(&mut message, &former, current)?;
        }
        let to = format!("{PREFIX}{current}");
        if request.dry_run {
            return Ok(Plan { to, item: None });
        }
        let queue = self.outgoing.queue(current, QueuePurpose::Messages).map_err(|why| why.to_string())?;
        let quota = route.as_ref().map_or(u64::MAX, |route| route.config.to.quota);
        let item =
            self.outgoing.replayed((queue, quota), stored, message, is_changed).map_err(|why| why.to_string())?;
        Ok(Plan { to, item: Some(item) })
    }

    /// Returns the route that has this destination, or else the one that had it last.
    fn sending_route(&self, name: &FormatName, queue: &str) -> Result<Option<Arc<ReturnEntry>>, String> {
        let active = self.active_routes.now();
        let sends = |route: &&Arc<ReturnEntry>| fixed_destination(route).is_some_and(|own| is_same(own, name));
        if let Some(route) = active.return_routes.iter().find(sends) {
            return Ok(Some(Arc::clone(route)));
        }
        let former = self.store.route_of(queue).map_err(|why| why.to_string())?;
        Ok(active.return_routes.iter().find(|route| Some(&route.config.name) == former.as_ref()).cloned())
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

fn reason_of(rejection: Rejection) -> String {
    match rejection {
        Rejection::Expired { .. } => EXPIRED.to_owned(),
        Rejection::TooLarge { limit, .. } => format!("it is larger than queue_manager.max_message, {limit} bytes"),
        rejection => rejection.to_string(),
    }
}

const fn fixed_destination(route: &ReturnEntry) -> Option<&FormatName> {
    match &route.config.to.queue {
        Destination::Fixed(name) => Some(name),
        Destination::ReplyTo => None,
    }
}

fn is_same(one: &FormatName, other: &FormatName) -> bool {
    one.to_text().to_lowercase() == other.to_text().to_lowercase()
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
