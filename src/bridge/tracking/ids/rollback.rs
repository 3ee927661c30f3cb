//! Keeps message ids and sequences unique when the state goes back in time: a restored backup, a lost store, a snapshot.
//!
//! Only the clock does not go back with the state. So each start skips the ids that could have been used since the last
//! watermark, and begins sequences whose time stamp is later than any that was used. A process that finds a gap in its own
//! time may have been resumed from a snapshot, and does the same.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::net::{Clock, Stop};
use msmq::sequence::{Epochs, OutgoingSequence};
use msmq::wire::Guid;
use tokio::sync::{mpsc, watch};

use super::ordinals::{ClockGapDetector, MessageIdAllocator, ids_to_skip};
use crate::bridge::services::stored::until_written;
use crate::store::{Store, StoreError, Watermark};

const TICK: Duration = Duration::from_secs(1);
const WATERMARK_INTERVAL: Duration = Duration::from_mins(1);

/// Writes the watermarks of a running bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RollbackGuard {
    store: Store,
    clock: Clock,
    pub(crate) ordinals: MessageIdAllocator,
    epochs: watch::Sender<EpochState>,
    requests: mpsc::UnboundedSender<PendingEpoch>,
}

#[derive(Debug)]
struct EpochState {
    epochs: Vec<(u64, u32)>,
    /// The number of new epochs that were requested and are not known to be committed.
    pending: usize,
}

impl EpochState {
    /// Results can come in another order than their commits. With an outdated one, a message would be sent in one sequence
    /// now and in another after a restart, and would arrive twice.
    fn on_committed(&mut self, epochs: Vec<(u64, u32)>) {
        self.pending -= 1;
        if epochs.last().map(|(_, stamp)| stamp) > self.epochs.last().map(|(_, stamp)| stamp) {
            self.epochs = epochs;
        }
    }
}

type PendingEpoch = BoxFuture<'static, Result<Vec<(u64, u32)>, StoreError>>;

impl RollbackGuard {
    /// Moves ids and sequences past all that may have been used. The future watches the clock until `stop`.
    pub(crate) async fn start(
        own: Guid,
        store: &Store,
        clock: Clock,
        mut stop: Stop,
    ) -> Result<(Self, impl Future<Output = ()> + use<>), StoreError> {
        let (watermark, now) = (store.watermark(), clock.since_epoch());
        if store.is_restored() {
            tracing::warn!(
                event = "store_restored",
                count = store.total_depth().messages,
                age_s = watermark.map(|watermark| now.saturating_sub(watermark.time).as_secs()),
                "the store is a copy or was replaced: its messages may have been delivered already, and later ones are missing"
            );
        } else if store.follows_crash() {
            tracing::warn!(
                event = "crash_detected",
                queue_messages = store.total_depth().messages,
                "the last run crashed, or stopped with unconfirmed messages; no acknowledged message is lost, but the \
                 broker may get some again, marked with msmq-redelivered"
            );
        }
        let first_id = first_id(watermark, store.take_ordinals(0).await?, now);
        let stamp = next_stamp(clock).max(watermark.map_or(0, |watermark| watermark.life.saturating_add(1)));
        let epochs = watch::Sender::new(EpochState { epochs: store.begin_life(stamp).await?, pending: 0 });
        let (requests, requested) = mpsc::unbounded_channel();
        let on_gap = {
            let (store, epochs, requests) = (store.clone(), epochs.clone(), requests.clone());
            move || request_epoch(&store, clock, &epochs, &requests)
        };
        let ordinals =
            MessageIdAllocator::starting_at(own, store.clone(), first_id, ClockGapDetector::new(clock, on_gap)).await?;
        let guard = Self { store: store.clone(), clock, ordinals, epochs, requests };
        guard.write_watermark(false).await;
        Ok((guard.clone(), async move {
            tokio::select! {
                () = guard.watch_clock() => {}
                () = guard.complete_lives(requested) => {}
                () = guard.write_watermarks(&mut stop) => {}
            }
        }))
    }

    pub(crate) fn epochs(&self) -> EpochWatch {
        EpochWatch { state: self.epochs.subscribe(), is_current: true }
    }

    /// Begins new sequences, with a later time stamp.
    pub(crate) fn begin_epoch(&self) {
        request_epoch(&self.store, self.clock, &self.epochs, &self.requests);
    }

    /// Returns the time stamp of the current sequences, once no new one is being committed.
    pub(crate) async fn stamp(&self) -> u32 {
        let mut epochs = self.epochs.subscribe();
        let state = epochs.wait_for(|state| state.pending == 0).await;
        state.ok().and_then(|state| state.epochs.last().map(|(_, stamp)| *stamp)).unwrap_or(0)
    }

    /// Like [`Self::stamp`], but returns `None` instead of waiting.
    pub(crate) fn committed_stamp(&self) -> Option<u32> {
        let state = self.epochs.borrow();
        state.epochs.last().filter(|_| state.pending == 0).map(|(_, stamp)| *stamp)
    }

    /// Writes the watermark. A failure is only logged, because the previous watermark stays valid.
    pub(crate) async fn write_watermark(&self, is_final: bool) {
        let (time, next_id) = (self.clock.since_epoch(), self.ordinals.peek());
        let life = self.epochs.borrow().epochs.last().map_or(0, |(_, stamp)| *stamp);
        let (store, watermark) = (self.store.clone(), Watermark { time, next_id, is_final, life });
        let written = tokio::task::spawn_blocking(move || store.write_watermark(watermark)).await;
        if let Err(error) = written.unwrap_or_else(|error| Err(error.into())) {
            tracing::warn!(event = "watermark_not_written", reason = %error, "cannot write store.watermark; retrying in a minute");
        }
    }

    async fn write_watermarks(&self, stop: &mut Stop) {
        loop {
            tokio::select! {
                () = self.clock.sleep(WATERMARK_INTERVAL) => self.write_watermark(false).await,
                () = stop.requested() => return,
            }
        }
    }

    async fn watch_clock(&self) {
        loop {
            self.clock.sleep(TICK).await;
            self.ordinals.observe_clock();
        }
    }

    async fn complete_lives(&self, mut requested: mpsc::UnboundedReceiver<PendingEpoch>) {
        while let Some(attempt) = requested.recv().await {
            let retry = || self.store.begin_life(next_stamp(self.clock)).boxed();
            // The store logs its failures.
            if let Ok(epochs) = until_written(self.clock, attempt, retry, |_: &StoreError| ()).await {
                self.epochs.send_modify(|state| state.on_committed(epochs));
            }
        }
    }
}

/// An outgoing queue's subscription to the store's epochs, which determine its sequence ids.
#[derive(Clone, Debug)]
pub(crate) struct EpochWatch {
    state: watch::Receiver<EpochState>,
    is_current: bool,
}

impl EpochWatch {
    pub(crate) fn latest(&self) -> Epochs {
        Epochs::new(self.state.borrow().epochs.iter().copied())
    }

    /// Passes new epochs to `sequence`. Returns `false` while one is being committed, because rows cannot be numbered
    /// then.
    pub(crate) fn update(&mut self, sequence: &mut OutgoingSequence) -> bool {
        if self.state.has_changed().unwrap_or(false) {
            let state = self.state.borrow_and_update();
            sequence.add_lives(&Epochs::new(state.epochs.iter().copied()));
            self.is_current = state.pending == 0;
        }
        self.is_current
    }

    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Resolves when [`Self::update`] has returned `false` and may now return `true`. Cancel safe.
    pub(crate) async fn committed(&self) {
        if self.is_current || self.state.clone().changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

fn request_epoch(
    store: &Store,
    clock: Clock,
    epochs: &watch::Sender<EpochState>,
    requests: &mpsc::UnboundedSender<PendingEpoch>,
) {
    epochs.send_modify(|state| state.pending += 1);
    // Submit at once, ahead of the next message. After the stop, the result is not needed.
    let _ = requests.send(store.begin_life(next_stamp(clock)).boxed());
}

/// Returns the next second as a time stamp. Senders never use a time stamp early, so this one is unused.
fn next_stamp(clock: Clock) -> u32 {
    u32::try_from(clock.unix_now() + 1).unwrap_or(u32::MAX)
}

/// Returns the first message id that is safe to use. `reserved` is the end of the ids that the store has reserved.
fn first_id(watermark: Option<Watermark>, reserved: u32, now: Duration) -> u32 {
    /// The store's reservation is ahead of its own watermark by less than this.
    const MAX_LEAD: u32 = 1 << 28;
    let Some(watermark) = watermark else {
        let is_unused = reserved == 1;
        return if is_unused { reserved } else { reserved.wrapping_add(ids_to_skip(now)) };
    };
    // After a crash the reservation counts, so that a clock that was set back does no harm.
    let is_ahead = !watermark.is_final && reserved.wrapping_sub(watermark.next_id) < MAX_LEAD;
    let base = if is_ahead { reserved } else { watermark.next_id };
    // With a clock behind the watermark, any time may have passed.
    base.wrapping_add(ids_to_skip(now.checked_sub(watermark.time).unwrap_or(now)))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn two_routes_that_begin_an_epoch_at_once_end_with_the_one_on_disk() {
        for stamps in [[101, 102], [102, 101]] {
            let mut state = EpochState { epochs: vec![(1, 100)], pending: 2 };
            for stamp in stamps {
                state.on_committed(vec![(1, stamp)]);
            }
            assert_eq!((state.epochs, state.pending), (vec![(1, 102)], 0));
        }
    }

    const START: Duration = Duration::from_secs(1_800_000_000);

    /// The state on disk: watermark and reservation.
    type State = (Option<Watermark>, u32);

    /// Runs a bridge for a while, and returns the ids that it has used.
    fn run(state: &mut State, now: &mut Duration, random: &mut StdRng) -> Range<u64> {
        *now += Duration::from_millis(random.random_range(100..60_000));
        let first = first_id(state.0, state.1, *now);
        let milliseconds = random.random_range(1..60_000);
        let count = milliseconds * random.random_range(0..=65);
        *now += Duration::from_millis(milliseconds.into());
        let next_id = first.wrapping_add(count);
        *state = (Some(Watermark { time: *now, next_id, is_final: true, life: 0 }), next_id.wrapping_add(65_536));
        u64::from(first)..u64::from(first) + u64::from(count)
    }

    #[test]
    fn no_id_is_reused_however_often_a_copy_is_restored_or_the_store_is_lost() {
        for seed in 0..500 {
            let (mut random, mut now, mut state) = (StdRng::seed_from_u64(seed), START, (None, 1 + seed as u32 % 2));
            let mut used = vec![run(&mut state, &mut now, &mut random)];
            let copy = state;
            for _ in 0..30 {
                match random.random_range(0..3) {
                    0 => state = copy,
                    1 => state.1 = 1,
                    _ => {}
                }
                let ids = run(&mut state, &mut now, &mut random);
                assert!(used.iter().all(|earlier| earlier.end <= ids.start), "seed {seed}: {ids:?} after {used:?}");
                used.push(ids);
            }
        }
    }

    #[test]
    fn an_old_copy_or_a_wrong_clock_skips_a_billion_ids_without_wrapping() {
        let watermark = Watermark { time: START, next_id: 7, is_final: true, life: 0 };
        let hour = Duration::from_hours(1);
        for now in (10..2000).map(|hours| START + hour * hours).chain([START - hour]) {
            let skipped = first_id(Some(watermark), 7, now) - 7;
            assert!((1 << 30..1 << 31).contains(&skipped), "{now:?}: {skipped}");
        }
    }

    #[test]
    fn after_a_crash_the_reservation_counts_even_if_the_clock_was_set_back() {
        let watermark = Watermark { time: START, next_id: 7, is_final: false, life: 0 };
        assert_eq!(first_id(Some(watermark), 900_000, START), 900_000);
        assert_eq!(first_id(Some(watermark), 1, START), 7, "a new store");
    }
}
