//! Keeps a route from taking back its messages while it would only return them again. Each condition is read from the
//! current state, so the route resumes however the cause has ended.

use std::time::Duration;

use connector_api::{Fault, FaultKind, Status};
use tokio::sync::watch;

use super::ConsumerTask;
use super::resending::TakeoverSession;
use crate::bridge::amqp_in::consumer::{CloseReason, Sharing};
use crate::bridge::services::route_state::RouteState;
use crate::mqqb::Moment;
use crate::mqqb::wire::MessageId;
use crate::telemetry::wait::Awaited;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Suspension {
    pause: Duration,
    /// What the route reports during the pause.
    fault: Fault,
    connection: watch::Receiver<Status>,
    /// When the connection or a channel has last failed.
    pub(super) failed_at: Moment,
    reloads: u64,
    /// How many messages the destination had acknowledged, if the channel has ended for lack of more.
    stalled_at: Option<u64>,
    pub(super) takeover: Option<UnfinishedTakeover>,
}

/// A takeover whose channel has ended. Its session continues, and shows when the destination answers again.
pub(super) struct UnfinishedTakeover {
    /// See [`Sharing::waiting_takeover`].
    pub(super) waiting: (MessageId, Option<String>),
    pub(super) session: Option<TakeoverSession>,
}

impl Suspension {
    pub(super) fn pause_takeover(&self, is_paused: bool) {
        self.takeover.iter().flat_map(|takeover| &takeover.session).for_each(|session| session.set_paused(is_paused));
    }
}

impl UnfinishedTakeover {
    pub(super) const fn awaited(&self) -> Awaited {
        if self.session.is_some() { Awaited::Takeover } else { Awaited::Resend }
    }
}

impl ConsumerTask {
    pub(super) fn suspend(
        &self,
        end: &CloseReason,
        pause: Duration,
        takeover: Option<UnfinishedTakeover>,
    ) -> Suspension {
        let mut connection = self.connector.inlet_status();
        connection.mark_unchanged();
        let reloads = self.services.counters.reloads().0;
        let stalled = self.required_destination().filter(|_| matches!(end, CloseReason::Stalled));
        Suspension {
            pause,
            fault: paused(end, pause),
            connection,
            failed_at: self.services.clock.now(),
            reloads,
            stalled_at: stalled.and_then(|name| self.outgoing.acknowledged(name)),
            takeover,
        }
    }

    /// Ends a suspension if the route may consume, and otherwise reports why it may not. Returns whether it may.
    pub(super) fn try_resume(&self, suspension: &mut Option<Suspension>, sharing: Option<&Sharing>) -> bool {
        let Some(current) = suspension else { return true };
        current.takeover.take_if(|takeover| !sharing.is_some_and(|sharing| self.is_waiting(takeover, sharing)));
        let fault = self.obstacle(current, sharing);
        if fault.is_none() && current.takeover.is_none() || current.reloads != self.services.counters.reloads().0 {
            *suspension = None;
        }
        let is_needed = suspension.is_some() && !sharing.is_some_and(|sharing| sharing.roster.has_active_peer());
        match fault.filter(|_| is_needed) {
            Some(fault) => self.fail(fault),
            None if sharing.is_some() => self.services.states.set(&self.route.config.name, RouteState::Forwarding),
            None => {}
        }
        suspension.is_none()
    }

    fn obstacle(&self, suspension: &mut Suspension, sharing: Option<&Sharing>) -> Option<Fault> {
        let now = self.services.clock.now();
        let status = suspension.connection.borrow_and_update();
        if status.has_changed() || !status.is_connected() {
            suspension.failed_at = now;
        }
        drop(status);
        let advanced = sharing.filter(|sharing| sharing.foreign_changes > 0);
        if advanced.is_some_and(|sharing| !sharing.roster.has_active_peer() && sharing.ledger().is_idle()) {
            // Another bridge has finished the messages, and has left.
            return None;
        }
        // A machine with a full disk still accepts sessions. The messages already sent are the better probe.
        if advanced.is_none()
            && self.required_destination().is_some_and(|name| self.outgoing.is_silent(name, suspension.stalled_at))
        {
            return Some(no_acknowledgment());
        }
        (now < suspension.failed_at + suspension.pause).then(|| suspension.fault.clone())
    }

    fn is_waiting(&self, takeover: &UnfinishedTakeover, sharing: &Sharing) -> bool {
        let (first, _) = takeover.waiting;
        sharing.ledger().get(first).is_some_and(|record| record.is_open() && record.final_ack.is_none())
            && !takeover.session.as_ref().is_some_and(TakeoverSession::is_acknowledged)
            && *self.route.sharing.given_up.borrow() != Some(first)
    }
}

pub(super) fn no_acknowledgment() -> Fault {
    let cause = "the destination does not acknowledge messages";
    Fault::new(FaultKind::Destination, cause, "check its disk and quotas").because(cause)
}

fn paused(end: &CloseReason, pause: Duration) -> Fault {
    let why = if let CloseReason::Lost(fault) = end { &fault.redacted().reason } else { "they could not be prepared" };
    let cause = "the same messages keep going back to the broker";
    let seconds = pause.as_secs();
    Fault::new(FaultKind::Other, cause, "check the connection; the route resumes by itself")
        .because(format!("{cause} ({why}); the route resumes once its connection has lasted for {seconds} s"))
        .edit(|it| it.effect = Some("the route pauses before they reach a delivery limit".to_owned()))
}
