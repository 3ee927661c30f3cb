//! The task that supervises a connection: it connects, monitors, reports the status and reconnects.

use std::sync::Arc;
use std::time::Duration;

use connector_api::{Credentials, Fault, FaultKind, Status, reconnect};
use futures_util::{Stream, StreamExt};
use lapin::Event;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::channels::{ChannelLimit, ChannelLimiter};
use crate::connection::BrokerConnection;
use crate::error::fault_of;
use crate::pool_status::PoolStatus;
use crate::settings::{CONNECT_TIMEOUT, ConnectionPurpose, Settings};
use crate::{backlog, token_renewal};

/// Timeout for closing a connection gracefully.
pub(crate) const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// The interval for polling the connection state: lapin sends no event when the broker closes a connection without an
/// error.
const STATE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The connection state that the supervisor shares with the connection's users.
#[derive(Debug)]
pub(crate) struct SharedStatus {
    pub(crate) status: watch::Sender<Status>,
    /// The current connection; `None` while disconnected.
    pub(crate) link: watch::Sender<Option<Arc<BrokerConnection>>>,
    /// The channel limit over which the broker closed the previous connection, if any.
    pub(crate) limit: Mutex<Option<ChannelLimit>>,
    /// The connection's zero-based index in its pool.
    pub(crate) number: usize,
    pub(crate) pool: Arc<PoolStatus>,
}

impl SharedStatus {
    pub(crate) fn set_status(&self, status: Status) {
        self.pool.set(self.number, status.clone());
        self.status.send_replace(status);
    }

    pub(crate) fn limit(&self) -> MutexGuard<'_, Option<ChannelLimit>> {
        self.limit.lock()
    }
}

pub(crate) struct Supervisor {
    pub(crate) purpose: ConnectionPurpose,
    pub(crate) settings: Arc<Settings>,
    pub(crate) shared: Arc<SharedStatus>,
    pub(crate) stop: CancellationToken,
}

/// The reason why the supervisor stopped monitoring a connection.
enum ConnectionEnd {
    Lost(Fault),
    Stop,
}

impl Supervisor {
    pub(crate) async fn run(self) {
        let mut reason = None;
        let mut failures = 0;
        let (reporter, purpose) = (&self.settings.reporter, self.purpose.word());
        while let Some(mut link) = self.connect(reason.take(), &mut failures).await {
            let limit = self.shared.limit().clone();
            // A route that waits for a channel retries on a new connection each time; do not log those connections.
            let is_news = limit.as_ref().is_none_or(|limit| limit.most > 0);
            link.channels = ChannelLimiter::within(limit);
            let link = Arc::new(link);
            // Subscribe before anyone can publish: lapin discards events that have no listener.
            let events = link.connection.events_listener();
            self.shared.set_status(Status::Up { peer: link.peer.clone() });
            if is_news {
                reporter.up(purpose, &link.peer, None);
            }
            self.shared.link.send_replace(Some(Arc::clone(&link)));
            let end = self.watch(&link, events, &mut failures).await;
            self.shared.link.send_replace(None);
            match end {
                ConnectionEnd::Lost(fault) => {
                    let why = reporter.explain(fault.clone());
                    let limit = ChannelLimit::of(&why.reveal().reason, link.channels.peak());
                    let is_news = is_news || limit.as_ref().is_none_or(|limit| limit.most > 0);
                    *self.shared.limit() = limit;
                    let lost = fault.edit(|it| it.reason = format!("connection to {} lost: {}", link.peer, it.reason));
                    link.give_up(reporter.explain(lost));
                    if is_news {
                        reporter.down(purpose, &link.peer, &why);
                    }
                    reason = Some(why);
                }
                ConnectionEnd::Stop => {
                    link.close(CLOSE_LIMIT).await;
                    link.give_up(Fault::plain(FaultKind::Connection, "the connector is closed"));
                    break;
                }
            }
        }
        self.shared.set_status(Status::Closed);
        reporter.closed(purpose);
    }

    /// Tries the URIs in turn until one connects. Returns `None` if the supervisor is stopped first.
    async fn connect(&self, fault: Option<Fault>, failures: &mut u32) -> Option<BrokerConnection> {
        self.shared.set_status(Status::Connecting { attempt: 0, fault });
        let settings = self.settings.as_ref();
        let open = |uri, credentials: Arc<Credentials>| async move {
            let index = credentials.uris.iter().position(|listed| *listed == uri).unwrap_or(0);
            let uri = credentials.uris.iter().cycle().nth(settings.first_uri + index).unwrap_or(&uri);
            BrokerConnection::open(uri, settings, self.purpose, CONNECT_TIMEOUT).await.map_err(Fault::from)
        };
        tokio::select! {
            link = settings.reporter.connect(self.purpose.word(), failures, open, |status| self.shared.set_status(status)) => Some(link),
            () = self.stop.cancelled() => None,
        }
    }

    /// Monitors the connection until it ends. A connection lost within `reconnect::STEADY` counts as a failed attempt,
    /// so that the backoff also applies to a broker that accepts connections and then drops them.
    async fn watch(
        &self,
        link: &BrokerConnection,
        events: impl Stream<Item = Event>,
        failures: &mut u32,
    ) -> ConnectionEnd {
        let connection = &link.connection;
        let mut events = Box::pin(events);
        let mut state_poll = interval(STATE_POLL_INTERVAL);
        let mut backlog_tick = interval(backlog::TICK);
        backlog_tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut steady = Box::pin(sleep(reconnect::STEADY));
        let mut is_steady = false;
        let mut renewal = Box::pin(token_renewal::keep_current(link, &self.settings));
        *failures = failures.saturating_add(1);
        let as_failed = *failures;
        loop {
            tokio::select! {
                () = self.stop.cancelled() => return ConnectionEnd::Stop,
                event = events.next() => match event {
                    Some(Event::ConnectionBlocked(why)) => self.show_blocked(link, &why),
                    Some(Event::ConnectionUnblocked) => self.show_unblocked(link),
                    // Channel errors raise this event too, so check the connection's state.
                    Some(Event::Error(error)) if !connection.status().connected() => return ConnectionEnd::Lost(fault_of(&error)),
                    _ => {}
                },
                () = link.unresponsive.cancelled() => {
                    // However long it has lasted, the next connection begins with another node.
                    *failures = as_failed.max(2);
                    return ConnectionEnd::Lost(Fault::plain(FaultKind::Connection, "the broker opens no channel"));
                }
                why = &mut renewal => return ConnectionEnd::Lost(why),
                _ = state_poll.tick() => {}
                _ = backlog_tick.tick(), if self.purpose == ConnectionPurpose::Consuming => link.backlog().tick(),
                () = &mut steady, if !is_steady => {
                    is_steady = true;
                    *failures = 0;
                }
            }
            if !connection.status().connected() {
                // The error event may not have arrived yet.
                let error = async {
                    loop {
                        match events.next().await {
                            Some(Event::Error(error)) => return Some(fault_of(&error)),
                            Some(_) => {}
                            None => return None,
                        }
                    }
                };
                let why = timeout(STATE_POLL_INTERVAL, error).await.ok().flatten();
                return ConnectionEnd::Lost(
                    why.unwrap_or_else(|| Fault::plain(FaultKind::Connection, "closed by the broker")),
                );
            }
        }
    }

    fn show_blocked(&self, link: &BrokerConnection, why: &str) {
        link.blocked.send_replace(true);
        let fault = Fault::new(FaultKind::Other, why, "free memory or disk on the broker").because(why);
        self.settings.reporter.blocked(self.purpose.word(), &link.peer, &fault);
        self.shared.set_status(Status::Blocked { peer: link.peer.clone(), fault });
    }

    fn show_unblocked(&self, link: &BrokerConnection) {
        link.blocked.send_replace(false);
        self.settings.reporter.unblocked(self.purpose.word(), &link.peer);
        self.shared.set_status(Status::Up { peer: link.peer.clone() });
    }
}
