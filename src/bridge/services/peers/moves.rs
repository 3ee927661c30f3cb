//! Notices after a reload that a name no longer leads to the machine that the bridge is connected to.
//!
//! The lookups run in tasks of their own, so a slow one delays neither the reload nor messages. One that fails proves
//! nothing, so it is repeated while the connection stays.

use std::time::Duration;

use msmq::net::SessionHandle;
use msmq::wire::FormatName;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::locator::Locator;
use super::resolve;

/// The sessions that were chosen for a name.
#[derive(Default)]
pub(crate) struct SessionWatches(Mutex<Vec<SessionWatch>>);

struct SessionWatch {
    key: String,
    session: SessionHandle,
    _task: JoinSet<()>,
}

impl SessionWatches {
    /// Retires the session key `key` once `name` leads elsewhere. Subscribe to `reloads` before the session is opened, so
    /// that a reload during the handshake counts.
    pub(super) fn add(
        &self,
        locator: &Locator,
        key: &str,
        name: &FormatName,
        session: &SessionHandle,
        reloads: watch::Receiver<()>,
    ) {
        let mut watches = self.0.lock();
        watches.retain(|it| it.session.is_open());
        if !watches.iter().any(|it| it.session.peer() == session.peer() && it.key == key) {
            let mut task = JoinSet::new();
            task.spawn(follow(locator.clone(), key.to_owned(), name.clone(), session.clone(), reloads));
            watches.push(SessionWatch { key: key.to_owned(), session: session.clone(), _task: task });
        }
    }
}

async fn follow(
    locator: Locator,
    key: String,
    name: FormatName,
    session: SessionHandle,
    mut reloads: watch::Receiver<()>,
) {
    let following = async {
        while reloads.changed().await.is_ok() {
            let has_left = until_answered(|| Box::pin(locator.has_left(&name, &session))).await;
            // If the key has changed, the queues have already left this session.
            if has_left && locator.session_key(&name) == key {
                locator.retire_session_key(&name);
            }
        }
    };
    tokio::select! {
        () = following => {}
        () = session.closed() => {}
    }
}

async fn until_answered<T, E, F: Future<Output = Result<T, E>>>(lookup: impl Fn() -> F) -> T {
    let mut delay = Duration::from_secs(1);
    loop {
        if let Ok(answer) = lookup().await {
            return answer;
        }
        tokio::time::sleep(delay).await;
        delay = Duration::from_mins(1).min(delay * 2);
    }
}

/// Watches the host of a pulling route. A remote read does not tell which address it uses, so any that is gone counts.
#[derive(Default)]
pub(crate) struct HostWatch(JoinSet<()>);

impl HostWatch {
    pub(crate) fn start(locator: &Locator, host: String) -> Self {
        let mut reloads = locator.reloads();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let before = resolve(&host, 0).await.ok();
            while reloads.changed().await.is_ok() {
                let now = until_answered(|| resolve(&host, 0)).await;
                if before.as_ref().is_none_or(|before| before.iter().any(|address| !now.contains(address))) {
                    return;
                }
            }
        });
        Self(task)
    }

    /// Returns true once, after the host has moved.
    pub(crate) fn take_move(&mut self) -> bool {
        self.0.try_join_next().is_some()
    }
}
