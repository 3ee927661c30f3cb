//! The problems of senders that keep being turned away. Their messages wait on Windows, and expire there unseen.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use msmq::net::{TurnAwayCause, TurnedAway};

use super::observations::{Observations, RouteFault, WaitingPlace};
use super::{Audience, Problem};
use crate::bridge::operator::status::BridgeView;
use crate::bridge::operator::status::refusals::RECENT;
use crate::bridge::operator::status::route_health::Obstacle;
use crate::bridge::routes::dependency::Dependency;
use crate::telemetry::refusal_causes::explain_refusal;
use crate::text::counted;

/// The attempts, and the time that they span, after which a machine is reported.
const PERSISTENCE: (u32, Duration) = (3, Duration::from_mins(1));
/// The same for a machine that has never sent a message, and fails through no fault of the bridge. A scanner can speak
/// the handshake too, but only a queue manager keeps retrying.
const PERSISTENCE_OF_UNKNOWN: (u32, Duration) = (15, Duration::from_mins(15));

const MAX_NAMED: usize = 3;

impl BridgeView {
    /// Returns the machines that need attention. `seen` has the other problems.
    pub(super) fn turned_away(&self, seen: &Observations) -> Vec<TurnedAway> {
        let holds = |route: &RouteFault| match route.obstacle {
            Obstacle::Space => true,
            Obstacle::Pulling | Obstacle::Opening => false,
            _ => matches!(route.waiting, WaitingPlace::BridgeAndWindows | WaitingPlace::Windows),
        };
        let routes = self.internal.admission.routes();
        let holding = seen.routes.iter().filter(|route| holds(route)).map(|route| &route.route);
        let holding = holding.chain(seen.stalls.values().flatten()).filter_map(|name| routes.by_name(name));
        let failed = holding.map(|route| Dependency::Route(route.queue));
        let failed = failed.chain(seen.directory.is_some().then_some(Dependency::Directory));
        let failed: HashSet<_> = failed.map(Dependency::number).collect();
        let mut reported = Vec::new();
        self.sessions.retain_turned_away(|peer| {
            let failure = peer.cause;
            // All senders need the store.
            let is_held = seen.store.is_some() || peer.dependencies.iter().any(|it| failed.contains(it));
            // The time of another problem does not count, because the sender needs a moment to recover from it.
            let is_explained = is_held && matches!(failure, TurnAwayCause::Held | TurnAwayCause::Network);
            // The bridge has reached itself, which its destination reports.
            if is_explained || peer.machine == self.guid {
                return false;
            }
            let is_known = self.internal.acknowledger.return_addresses.ip_of(peer.machine) == Some(peer.address);
            let is_sender = is_known
                || matches!(failure, TurnAwayCause::NotAccepted | TurnAwayCause::SessionLimit | TurnAwayCause::Held);
            let (attempts, span) = if is_sender { PERSISTENCE } else { PERSISTENCE_OF_UNKNOWN };
            let persists = peer.attempts >= attempts && peer.last.saturating_since(peer.first) >= span;
            let applies = seen.now.saturating_since(peer.last) < if persists { RECENT } else { TurnedAway::MAX_PAUSE };
            reported.extend((persists && applies).then(|| peer.clone()));
            applies
        });
        reported
    }
}

/// Returns one problem for each class of failure, so that no number of peers lengthens the list.
pub(super) fn problems(seen: &Observations) -> impl Iterator<Item = Problem> {
    let mut by_failure = BTreeMap::<_, Vec<_>>::new();
    for peer in &seen.turned_away {
        by_failure.entry(peer.cause).or_default().push(peer);
    }
    by_failure.into_iter().filter_map(|(failure, peers)| problem(failure, &peers, seen))
}

fn problem(failure: TurnAwayCause, peers: &[&TurnedAway], seen: &Observations) -> Option<Problem> {
    let first = peers.first()?;
    let (cause, remedy) = match failure {
        TurnAwayCause::NotAccepted => (
            "the bridge cannot accept connections",
            "raise LimitNOFILE= in the systemd unit and restart the bridge, or free files and memory on its machine",
        ),
        TurnAwayCause::SessionLimit => (
            "more machines send than queue_manager.max_sessions permits",
            "raise that key, and also the limit of open files if the log has sessions_limited; then restart the bridge",
        ),
        TurnAwayCause::Held => (
            "the bridge cannot take a sender's next message",
            "correct that cause, or raise the quota that it names; message_held in the log has the route",
        ),
        TurnAwayCause::OtherQueueManager => explain_refusal("other-queue-manager")?,
        TurnAwayCause::Network => (
            "a sender's connections break before a message has arrived",
            "check the firewalls and proxies on the way; for large messages on a slow line, raise \
             queue_manager.slow_sender_timeout and restart the bridge",
        ),
        TurnAwayCause::Protocol => (
            "a sender's packets break the protocol as the bridge reads it",
            "capture its traffic, run mqbridge decode --report on the capture, and attach the result to a bug report",
        ),
    };
    // The reason can quote a packet.
    let has_detail = seen.audience == Audience::Operator && failure != TurnAwayCause::SessionLimit;
    let cause = if has_detail { format!("{cause} ({})", first.reason) } else { cause.to_owned() };
    let effect = format!("the messages of {} wait on the sending side, where they can expire", machines(peers, seen));
    let mut problem = Problem::new("refused", &cause, &effect, remedy).identified_by(&[&format!("{failure:?}")]);
    problem.subject = (!first.address.is_unspecified()).then(|| first.address.to_string());
    problem.facts.lapses_at = peers.iter().map(|peer| peer.last + RECENT).max();
    Some(problem)
}

fn machines(peers: &[&TurnedAway], seen: &Observations) -> String {
    let named = peers.iter().take(MAX_NAMED).filter(|peer| !peer.address.is_unspecified());
    let named: Vec<_> = named
        .map(|peer| format!("{} (queue manager {})", seen.peer(peer.machine, peer.address), peer.machine))
        .collect();
    match peers.len() - named.len() {
        _ if named.is_empty() => "machines without a session".to_owned(),
        0 => named.join(", "),
        others => format!("{} and {}", named.join(", "), counted(others, "other machine")),
    }
}
