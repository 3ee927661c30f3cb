//! Writes in-memory messages to disk when the broker has not confirmed them in time. The store has no clock of its own
//! to do that.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::bridge::routes::pace::ConfirmPace;
use crate::bridge::routes::{RouteEntry, RouteTable};
use crate::bridge::services::live::Reloadable;
use crate::config::Acknowledge;
use crate::net::{Clock, Stop};
use crate::store::{HeadState, QueueId, Store, StoreError};

/// Interval for checking the in-memory queue heads while they hold messages.
const TICK: Duration = ConfirmPace::SOON;
/// Number of ticks after which an unconfirmed message is overdue (100 ms).
const OVERDUE_TICKS: usize = 4;
/// Half a session window. If a stalled head holds this many messages, a sender is about to block.
const STALLED_MESSAGES: usize = 32;
/// Maximum delay before confirms of unwritten messages are recorded on disk. After a crash, unrecorded ones may be
/// published twice.
const CHECKPOINT: Duration = Duration::from_secs(1);
/// Delay after a failed write.
const PAUSE: Duration = Duration::from_secs(1);

/// The state of a queue head at recent ticks, newest first.
type HeadHistory = VecDeque<HeadState>;

/// Writes overdue messages and checkpoints until `stop`.
pub(crate) async fn write_overdue(store: Store, routes: Reloadable<RouteTable>, clock: Clock, mut stop: Stop) {
    tokio::select! {
        () = watch(&store, &routes, clock) => {}
        () = stop.requested() => {}
    }
}

async fn watch(store: &Store, routes: &Reloadable<RouteTable>, clock: Clock) {
    let mut seen: HashMap<QueueId, HeadHistory> = HashMap::new();
    let mut checkpoint = None;
    loop {
        if seen.is_empty() {
            tokio::select! {
                biased;
                () = store.head_filled() => {}
                () = clock.sleep_until(checkpoint.unwrap_or_default()), if checkpoint.is_some() => {}
            }
        }
        let due = *checkpoint.get_or_insert(clock.now() + CHECKPOINT);
        clock.sleep(TICK).await;
        let (table, mut before) = (routes.now(), std::mem::take(&mut seen));
        let mut writes = Vec::new();
        for head in store.heads() {
            let sightings = seen.entry(head.queue).or_insert(before.remove(&head.queue).unwrap_or_default());
            // A queue without a route always writes its messages to disk, whatever its former route's setting.
            let route = table.by_queue(head.queue);
            if is_overdue(head, sightings)
                && route.is_none_or(|route| route.config.from.acknowledge != Acknowledge::Confirmed)
            {
                writes.push(write(store, head, route));
            }
            sightings.push_front(head);
            sightings.truncate(OVERDUE_TICKS);
        }
        let mut has_failed = join_all(writes).await.iter().any(Result::is_err);
        if clock.now() >= due {
            checkpoint = None;
            // The store logs its own errors.
            has_failed |= store.checkpoint().await.is_err();
        }
        if has_failed {
            clock.sleep(PAUSE).await;
        }
    }
}

fn is_overdue(head: HeadState, sightings: &HeadHistory) -> bool {
    let is_old = sightings.get(OVERDUE_TICKS - 1).is_some_and(|then| head.oldest <= then.newest);
    is_old || head.messages >= STALLED_MESSAGES && sightings.front().is_some_and(|then| head.oldest == then.oldest)
}

async fn write(store: &Store, head: HeadState, route: Option<&Arc<RouteEntry>>) -> Result<(), StoreError> {
    store.write_head(head.queue).await.inspect_err(|error| {
        tracing::warn!(
            event = "messages_not_written", route = route.map(|route| route.config.name.as_str()), count = head.messages,
            reason = %error, "cannot write unconfirmed messages to disk; their senders keep them and wait"
        );
    })?;
    if let Some(route) = route {
        route.pace.missed();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the tick at which a head is written, given its oldest and newest message at each tick.
    fn written_at(spans: impl IntoIterator<Item = (u64, u64)>) -> Option<usize> {
        let mut sightings = HeadHistory::new();
        spans.into_iter().position(|(oldest, newest)| {
            let head = HeadState { queue: QueueId(1), messages: (newest - oldest + 1) as usize, oldest, newest };
            let is_overdue = is_overdue(head, &sightings);
            sightings.push_front(head);
            is_overdue
        })
    }

    #[test]
    fn the_oldest_message_is_written_after_100_ms_or_when_a_waiting_sender_is_stalled() {
        assert_eq!(written_at([(1, 1); 10]), Some(4));
        assert_eq!(written_at([(1, 32); 10]), Some(1));
        assert_eq!(written_at((1..10).map(|tick| (tick, tick + 63))), Some(4), "it moves, but too slowly");
        assert_eq!(written_at((1..100).map(|tick| (tick * 20, tick * 20 + 63))), None);
    }
}
