//! Finds the queue that the current configuration sends a failed message to, for `replay`.

use std::net::IpAddr;
use std::sync::Arc;

use msmq::wire::{FormatName, UserMessage};

use super::{Candidate, Plan};
use crate::bridge::operator::queue_admin::QueueAdmin;
use crate::bridge::operator::queue_admin::move_refusal::MoveRefusal;
use crate::bridge::operator::queue_admin::naming::ResolvedQueue;
use crate::bridge::operator::queue_admin::origin::{RouteRecord, fixed_destination};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::REFUSED;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::bridge::tracking::queues::outgoing::NO_CALLED_ADDRESS;
use crate::config::names::queue_name::is_same_name;
use crate::store::{Change, Requeue, StoredMessage};
use crate::text::shell_quoted;

impl QueueAdmin {
    pub(in crate::bridge::operator::queue_admin) async fn plan_replay(
        &self,
        from: &ResolvedQueue,
        candidate: &Candidate<'_>,
        record: RouteRecord<'_>,
    ) -> Result<Plan, MoveRefusal> {
        let stored = candidate.stored;
        let origin = match record {
            RouteRecord::Name(name) => {
                return self.plan_sending(from, candidate, self.return_route(name), Some(name)).await;
            }
            RouteRecord::Missing(destination) => {
                self.check_not_redirected(from, stored, &destination)?;
                // The route stays unrecorded, so that no later purge relies on this inference.
                return self.plan_sending(from, candidate, self.only_sender(&destination)?, None).await;
            }
            RouteRecord::Queue(origin) => origin,
        };
        let routes = self.admission.routes();
        let own_route = routes.of_path(&origin.to_lowercase()).cloned();
        let (route, is_unchecked) = if PulledPacket::is_frame(&stored.frame) {
            let route = own_route.or_else(|| routes.of_path(&self.pulling_queue_of(&stored.frame)?).cloned());
            (route.ok_or_else(|| MoveRefusal::Other(format!("no route has the queue {origin}")))?, false)
        } else {
            let message = candidate.packet.as_ref().and_then(StoredPacket::session).ok_or(MoveRefusal::Unreadable)?;
            match own_route {
                Some(route) if !candidate.may_be_unchecked() => (route, false),
                _ => (self.judge_again(from, stored, message, origin)?, true),
            }
        };
        let change = Change::Marks(self.admit_to_route(candidate, &route, is_unchecked).await?);
        // A message in a sub-queue already counts towards the quota.
        let quota = if from.whole() == route.path() { u64::MAX } else { route.config.from.quota };
        let item = Requeue { position: stored.position, to: route.queue, quota, change, route: None };
        Ok(Plan { to: route.path(), item: Some(item) })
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
                "{why} (to choose a route yourself: mqbridge queue move failed ROUTE --where origin={})",
                shell_quoted(origin)
            )),
            why => MoveRefusal::other(why),
        })
    }

    /// Checks that no route which may have sent a message of an older version has got another destination.
    fn check_not_redirected(
        &self,
        from: &ResolvedQueue,
        stored: &StoredMessage,
        destination: &FormatName,
    ) -> Result<(), MoveRefusal> {
        let former = self.former_sender(destination)?;
        if former.as_deref().and_then(fixed_destination).is_none_or(|current| is_same_name(current, destination)) {
            return Ok(());
        }
        Err(MoveRefusal::UnknownRoute { selection: from.unknown_routes(stored) })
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
