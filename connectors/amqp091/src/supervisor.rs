//! The task that keeps the connection: connects, watches, reports, and connects again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use connector_api::Status;
use connector_api::reconnect::{self, Attempt};
use futures_util::StreamExt;
use lapin::Event;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::backlog;
use crate::channels::{ChannelLimit, Channels};
use crate::error::describe;
use crate::lane::Purpose;
use crate::link::Link;
use crate::settings::Settings;

/// How long the broker may take to answer the goodbye.
pub(crate) const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// lapin reports the loss of a connection by an event, except where the broker closes it without an error.
const LOOK_AFTER: Duration = Duration::from_secs(1);

/// What the supervisor shows to the others.
#[derive(Debug)]
pub(crate) struct Board {
    pub(crate) status: watch::Sender<Status>,
    /// The connection, while there is one.
    pub(crate) link: watch::Sender<Option<Arc<Link>>>,
    /// The limit over which the broker has closed the last connection.
    pub(crate) limit: Mutex<Option<ChannelLimit>>,
}

impl Board {
    pub(crate) fn limit(&self) -> MutexGuard<'_, Option<ChannelLimit>> {
        self.limit.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Supervisor {
    pub(crate) purpose: Purpose,
    pub(crate) settings: Arc<Settings>,
    pub(crate) board: Arc<Board>,
    /// Its sender says when to stop by being dropped.
    pub(crate) stop: watch::Receiver<()>,
}

/// Why the supervisor stops watching a connection.
enum End {
    Lost(String),
    Stop,
}

impl Supervisor {
    pub(crate) async fn run(mut self) {
        let mut reason = None;
        let mut failures = 0;
        while let Some(mut link) = self.connect(reason.take(), &mut failures).await {
            let limit = self.board.limit().clone();
            // A route that waits for a channel asks for one again and again, each time on a new connection.
            let is_news = limit.as_ref().is_none_or(|limit| limit.most > 0);
            link.channels = Channels::within(limit);
            let link = Arc::new(link);
            self.show_up(&link.peer, is_news);
            self.board.link.send_replace(Some(Arc::clone(&link)));
            let end = self.watch(&link, &mut failures).await;
            self.board.link.send_replace(None);
            match end {
                End::Lost(why) => {
                    let limit = ChannelLimit::of(&why, link.channels.peak());
                    let is_news = is_news || limit.as_ref().is_none_or(|limit| limit.most > 0);
                    *self.board.limit() = limit;
                    link.give_up(&format!("connection to {} lost: {why}", link.peer));
                    if is_news {
                        self.log_down(&link.peer, &why);
                    }
                    reason = Some(why);
                }
                End::Stop => {
                    link.close(CLOSE_LIMIT).await;
                    link.give_up("the connector is closed");
                    break;
                }
            }
        }
        self.show(Status::Closed);
        let (connector, purpose) = self.subject();
        tracing::info!(event = "connector_closed", connector, purpose, "connector closed");
    }

    /// Tries the addresses in turn until one works; `None` when it is time to stop.
    async fn connect(&self, reason: Option<String>, failures: &mut u32) -> Option<Link> {
        self.show(Status::Connecting { attempt: 0, reason });
        let settings = self.settings.as_ref();
        let tell = |failed: Attempt| {
            self.log_retry(&failed);
            self.show(Status::Connecting { attempt: failed.number, reason: Some(failed.reason) });
        };
        let open = |uri, _| async move { Link::open(&uri, settings, self.purpose, settings.connect_timeout).await };
        let mut stop = self.stop.clone();
        tokio::select! {
            link = settings.broker.uris.connect(failures, open, tell) => Some(link),
            _ = stop.changed() => None,
        }
    }

    /// Reports on the connection until it ends. A connection that is lost before it was steady counts as a failure, so
    /// that a broker that takes connections and drops them again is not besieged.
    async fn watch(&mut self, link: &Link, failures: &mut u32) -> End {
        let connection = &link.connection;
        let mut events = Box::pin(connection.events_listener());
        let mut look_after = interval(LOOK_AFTER);
        let mut backlog_tick = interval(backlog::TICK);
        backlog_tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut steady = Box::pin(sleep(reconnect::STEADY));
        let mut is_steady = false;
        *failures = failures.saturating_add(1);
        loop {
            tokio::select! {
                _ = self.stop.changed() => return End::Stop,
                event = events.next() => match event {
                    Some(Event::ConnectionBlocked(why)) => self.show_blocked(link, why),
                    Some(Event::ConnectionUnblocked) => self.show_unblocked(link),
                    // A channel's error is such an event too: the connection's own state decides.
                    Some(Event::Error(error)) if !connection.status().connected() => return End::Lost(describe(&error)),
                    _ => {}
                },
                _ = look_after.tick() => {}
                _ = backlog_tick.tick(), if self.purpose == Purpose::Consuming => link.backlog().tick(),
                () = &mut steady, if !is_steady => {
                    is_steady = true;
                    *failures = 0;
                }
            }
            if !connection.status().connected() {
                // Its event may be on the way.
                let error = async {
                    loop {
                        match events.next().await {
                            Some(Event::Error(error)) => return Some(describe(&error)),
                            Some(_) => {}
                            None => return None,
                        }
                    }
                };
                let why = timeout(LOOK_AFTER, error).await.ok().flatten();
                return End::Lost(why.unwrap_or_else(|| "the broker closed it".to_owned()));
            }
        }
    }

    fn show(&self, status: Status) {
        self.board.status.send_if_modified(|present| {
            let modified = *present != status;
            *present = status;
            modified
        });
    }

    fn show_up(&self, peer: &str, is_news: bool) {
        self.show(Status::Up { peer: peer.to_owned() });
        let (connector, purpose) = self.subject();
        if is_news {
            tracing::info!(event = "connector_up", connector, purpose, peer, "connected");
        }
    }

    fn show_blocked(&self, link: &Link, reason: String) {
        link.blocked.send_replace(true);
        let peer = link.peer.as_str();
        let (connector, purpose) = self.subject();
        tracing::warn!(
            event = "connector_blocked",
            connector,
            purpose,
            peer,
            reason,
            "the broker takes nothing for now"
        );
        self.show(Status::Blocked { peer: peer.to_owned(), reason });
    }

    fn show_unblocked(&self, link: &Link) {
        link.blocked.send_replace(false);
        let peer = link.peer.as_str();
        let (connector, purpose) = self.subject();
        tracing::info!(event = "connector_unblocked", connector, purpose, peer, "the broker takes messages again");
        self.show(Status::Up { peer: peer.to_owned() });
    }

    fn log_down(&self, peer: &str, reason: &str) {
        let (connector, purpose) = self.subject();
        tracing::warn!(event = "connector_down", connector, purpose, peer, reason, "connection lost");
    }

    /// A reason that was told already is only worth a word to those who look closely.
    fn log_retry(&self, failed: &Attempt) {
        let Attempt { number: attempt, reason, is_news } = failed;
        let (connector, purpose) = self.subject();
        if *is_news {
            tracing::warn!(event = "connector_retry", connector, purpose, attempt, reason, "can't connect");
        } else {
            tracing::debug!(event = "connector_retry", connector, purpose, attempt, reason, "still can't connect");
        }
    }

    /// What the log names: the connector, and which of its connections.
    fn subject(&self) -> (&str, &str) {
        (&self.settings.name, self.purpose.word())
    }
}
