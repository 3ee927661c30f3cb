//! One supervised connection of a connector.
//!
//! Publishing and consuming use separate connections, so that a broker that blocks publishers does not block consumers:
//! lapin writes nothing to a blocked connection, not even acknowledgments.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use connector_api::Status;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::channels::ChannelLimit;
use crate::link::Link;
use crate::settings::Settings;
use crate::supervisor::{Board, CLOSE_LIMIT, Supervisor};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Publishing,
    Consuming,
    Probing,
}

impl Purpose {
    /// Returns the name used in logs.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Publishing => "publishing",
            Self::Consuming => "consuming",
            Self::Probing => "probing",
        }
    }
}

/// The lifecycle state of a supervised connection.
enum Course {
    New,
    /// Dropping the sender stops the supervisor.
    Running(#[expect(dead_code, reason = "held for being dropped")] watch::Sender<()>),
    Closed,
}

pub(crate) struct Lane {
    purpose: Purpose,
    settings: Arc<Settings>,
    board: Arc<Board>,
    course: Mutex<Course>,
}

impl Lane {
    /// Creates the connection's state without connecting.
    pub(crate) fn new(purpose: Purpose, settings: &Arc<Settings>) -> Self {
        let board = Board {
            status: watch::Sender::new(Status::Connecting { attempt: 0, reason: None }),
            link: watch::Sender::new(None),
            limit: Mutex::new(None),
        };
        Self { purpose, settings: Arc::clone(settings), board: Arc::new(board), course: Mutex::new(Course::New) }
    }

    /// Starts the supervisor, unless it has already been started.
    pub(crate) fn start(&self) {
        let mut course = self.course();
        if matches!(*course, Course::New) {
            let (sender, stop) = watch::channel(());
            *course = Course::Running(sender);
            let (settings, board) = (Arc::clone(&self.settings), Arc::clone(&self.board));
            tokio::spawn(Supervisor { purpose: self.purpose, settings, board, stop }.run());
        }
    }

    /// Starts the connection like [`start`](Self::start) and subscribes to its status.
    pub(crate) fn status(&self) -> watch::Receiver<Status> {
        self.start();
        self.board.status.subscribe()
    }

    /// Returns the current status without starting the connection.
    pub(crate) fn present_status(&self) -> Status {
        self.board.status.borrow().clone()
    }

    /// Returns the channel limit if the broker closed the last connection over its very first channel.
    pub(crate) fn refusal(&self) -> Option<ChannelLimit> {
        self.board.limit().clone().filter(|limit| limit.most == 0)
    }

    /// Waits until the connection is up and returns it. Never resolves after the final close.
    pub(crate) async fn link(&self) -> Arc<Link> {
        let mut links = self.board.link.subscribe();
        let link = links.wait_for(Option::is_some).await.ok().and_then(|link| link.clone());
        match link {
            Some(link) => link,
            // Unreachable, because `self` owns the sender.
            None => std::future::pending().await,
        }
    }

    /// Starts closing the connection permanently.
    pub(crate) fn stop(&self) {
        let was = std::mem::replace(&mut *self.course(), Course::Closed);
        if matches!(was, Course::New) {
            self.board.status.send_replace(Status::Closed);
        }
    }

    /// Waits until the connection is closed.
    pub(crate) async fn closed(&self) {
        let mut status = self.board.status.subscribe();
        // The supervisor has its own timeout; this one applies if the runtime is too busy to run it.
        let _ = timeout(CLOSE_LIMIT + CLOSE_LIMIT / 5, status.wait_for(|status| *status == Status::Closed)).await;
    }

    fn course(&self) -> MutexGuard<'_, Course> {
        self.course.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
