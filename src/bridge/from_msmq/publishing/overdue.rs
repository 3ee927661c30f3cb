//! Writes in-memory messages to disk when the broker has not confirmed them in time. The store has no clock of its own
//! to do that.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use msmq::net::{Clock, Stop};

use crate::bridge::routes::pace::ConfirmPace;
use crate::bridge::routes::{RouteEntry, RouteTable};
use crate::bridge::services::live::Reloadable;
use crate::config::Acknowledge;
use crate::store::{HeadState, QueueId, Store, StoreError};

/// Interval for checking the in-memory queue heads while they hold messages.
const TICK: Duration = ConfirmPace::SOON;
/// Number of ticks after which an unconfirmed message is overdue (100 ms), besides the transfer time of its head.
const OVERDUE_TICKS: usize = 4;
/// Half a session window. If a stalled head holds this many messages, a sender is about to block.
const STALLED_MESSAGES: usize = 32;
/// Maximum delay before confirms of unwritten messages are recorded on disk. After a crash, unrecorded ones may be
/// published twice.
const CHECKPOINT: Duration = Duration::from_secs(1);
/// Delay after a failed write.
const PAUSE: Duration = Duration::from_secs(1);

/// The states of a queue head at the ticks since its oldest message arrived, newest first.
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
            if route.is_none_or(|route| route.config.from.acknowledge != Acknowledge::Confirmed)
                && is_overdue(head, store.head_bytes(head.queue), sightings)
            {
                writes.push(write(store, head, route));
            }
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

/// Adds `head` to the sightings, unless it is overdue.
fn is_overdue(head: HeadState, bytes: u64, sightings: &mut HeadHistory) -> bool {
    sightings.retain(|then| head.oldest <= then.newest);
    let transfer_ticks = (ConfirmPace::transfer_time(bytes).as_millis() / TICK.as_millis()) as usize;
    let is_stalled = sightings.get(transfer_ticks).is_some_and(|then| head.oldest == then.oldest);
    let is_overdue =
        sightings.len() >= OVERDUE_TICKS + transfer_ticks || is_stalled && head.messages >= STALLED_MESSAGES;
    if !is_overdue {
        sightings.push_front(head);
    }
    is_overdue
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

    /// Returns the tick at which a head of `bytes` is written, given its oldest and newest message at each tick.
    fn written_at(bytes: u64, spans: impl IntoIterator<Item = (u64, u64)>) -> Option<usize> {
        let mut sightings = HeadHistory::new();
        spans.into_iter().position(|(oldest, newest)| {
            let head = HeadState { queue: QueueId(1), messages: (newest - oldest + 1) as usize, oldest, newest };
            is_overdue(head, bytes, &mut sightings)
        })
    }

    #[test]
    fn the_oldest_message_is_written_after_100_ms_or_when_a_waiting_sender_is_stalled() {
        assert_eq!(written_at(1000, [(1, 1); 10]), Some(4));
        assert_eq!(written_at(1000, [(1, 32); 10]), Some(1));
        assert_eq!(written_at(1000, (1..10).map(|tick| (tick, tick + 63))), Some(4), "it moves, but too slowly");
        assert_eq!(written_at(1000, (1..100).map(|tick| (tick * 20, tick * 20 + 63))), None);
    }

    #[test]
    fn a_head_of_16_mib_has_a_second_more() {
        assert_eq!(written_at(16 << 20, [(1, 4); 50]), Some(44));
        assert_eq!(written_at(16 << 20, [(1, 64); 50]), Some(41));
        assert_eq!(written_at(16 << 20, (1..100).map(|tick| (tick, tick + 63))), Some(44), "10 MiB a second");
        assert_eq!(written_at(16 << 20, (1..100).map(|tick| (tick * 2, tick * 2 + 63))), None, "20 MiB a second");
    }
}
