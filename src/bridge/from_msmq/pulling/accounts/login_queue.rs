//! Lets logins take turns, without waiting for ever for one that hangs.

use std::time::Duration;

use futures_util::future::select_all;
use msmq::Moment;
use msmq::net::Clock;
use tokio::sync::{Mutex, watch};

/// Admits callers in order of arrival. Holds the open turns with their start times, newest first.
#[derive(Debug, Default)]
pub(super) struct LoginQueue(Mutex<Vec<(watch::Receiver<()>, Moment)>>);

/// Dropping it ends the turn.
pub(super) type Turn = watch::Sender<()>;

impl LoginQueue {
    /// Waits until the newest open turn is older than the first lease, the one before it older than the second, and so
    /// on. Cancel safe.
    pub(super) async fn enter(&self, clock: Clock, leases: impl Fn() -> &'static [Duration]) -> Turn {
        let mut open = self.0.lock().await;
        loop {
            open.retain(|(turn, _)| turn.has_changed().is_ok());
            let ends = open.iter().zip(leases()).map(|((_, since), lease)| *since + *lease);
            let Some(until) = ends.max().filter(|until| *until > clock.now()) else { break };
            tokio::select! {
                _ = select_all(open.iter_mut().map(|(turn, _)| Box::pin(turn.changed()))) => {}
                () = clock.sleep_until(until) => {}
            }
        }
        let (turn, ended) = watch::channel(());
        open.insert(0, (ended, clock.now()));
        turn
    }
}
