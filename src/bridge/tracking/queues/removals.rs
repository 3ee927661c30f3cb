use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use msmq::Moment;
use msmq::net::Clock;

use crate::store::{NewMessage, Position, QueueId, RetentionQueue, Store, StoreError};

/// Maximum number of messages per retried removal.
const RETRY_BATCH: usize = 32;
/// Delay before retrying a failed removal.
const PAUSE: Duration = Duration::from_secs(1);
/// How many removals are gathered, and for how long, so that they share one sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gathering {
    pub(crate) count: usize,
    pub(crate) delay: Duration,
}

/// Takes messages out of their queue in another way than by deleting them, and does its own retries.
pub(crate) type Disposal = Box<dyn Fn(Vec<Position>) -> BoxFuture<'static, Result<(), StoreError>> + Send + Sync>;

/// The pending removals of one queue. Failed removals are retried. Until one succeeds, a restart would send its
/// messages again (marked as redelivered where possible), so nothing is lost.
pub(crate) struct Removals {
    store: Store,
    clock: Clock,
    queue: QueueId,
    /// The journal that receives copies of removed messages.
    journal: Option<RetentionQueue>,
    /// What becomes of gathered messages, if they are not deleted.
    disposal: Option<Disposal>,
    /// The route or the destination, for the log.
    name: String,
    running: FuturesUnordered<BoxFuture<'static, Removal>>,
    /// The batch being collected, and when its removal starts.
    gathered: Option<(Moment, Vec<Position>)>,
    /// Removals that were abandoned because the store was closed.
    given_up: VecDeque<Vec<Position>>,
}

/// The result of removing a batch of messages.
struct Removal {
    positions: Vec<Position>,
    companions: Vec<NewMessage>,
    journal: Option<RetentionQueue>,
    /// On success, the number of messages that did not fit into the journal.
    result: Result<u64, StoreError>,
}

impl Removals {
    pub(crate) fn new(store: Store, clock: Clock, queue: QueueId, name: String) -> Self {
        let running = FuturesUnordered::new();
        Self {
            store,
            clock,
            queue,
            journal: None,
            disposal: None,
            name,
            running,
            gathered: None,
            given_up: VecDeque::new(),
        }
    }

    /// Copies removed messages to this journal, up to its quota.
    pub(crate) fn keeping(self, journal: Option<RetentionQueue>) -> Self {
        Self { journal, ..self }
    }

    /// Passes gathered messages to `disposal`.
    pub(crate) fn by(self, disposal: Disposal) -> Self {
        Self { disposal: Some(disposal), ..self }
    }

    /// Removes messages, and stores their acknowledgments in the same transaction.
    pub(crate) fn start(&self, positions: Vec<Position>, companions: Vec<NewMessage>) {
        self.start_keeping(positions, companions, self.journal);
    }

    /// Like [`Removals::start`], but without journal copies. For messages that were not delivered.
    pub(crate) fn start_without_copies(&self, positions: Vec<Position>, companions: Vec<NewMessage>) {
        self.start_keeping(positions, companions, None);
    }

    fn start_keeping(&self, positions: Vec<Position>, companions: Vec<NewMessage>, journal: Option<RetentionQueue>) {
        let removal = self.store.remove_keeping(self.queue, positions.clone(), companions.clone(), journal);
        self.running.push(Box::pin(async move { Removal { positions, companions, journal, result: removal.await } }));
    }

    /// Adds messages to the next batch of removals. With a journal they are removed at once, to keep their order in it.
    pub(crate) fn gather(&mut self, positions: Vec<Position>, Gathering { count, delay }: Gathering) {
        let (_, gathered) = self.gathered.get_or_insert_with(|| (self.clock.now() + delay, Vec::new()));
        gathered.extend(positions);
        if gathered.len() >= count || self.journal.is_some() {
            self.start_gathered();
        }
    }

    /// Returns the size of the next batch so far.
    pub(crate) fn gathered(&self) -> usize {
        self.gathered.as_ref().map_or(0, |(_, positions)| positions.len())
    }

    fn start_gathered(&mut self) {
        let Some((_, positions)) = self.gathered.take() else { return };
        match &self.disposal {
            Some(dispose) => self.add(positions.clone(), dispose(positions)),
            None => self.start(positions, Vec::new()),
        }
    }

    /// Like [`Removals::start`], but first awaits `telling`, which sends acknowledgments directly and returns those
    /// that must be stored.
    pub(crate) fn start_after(
        &self,
        positions: Vec<Position>,
        telling: impl Future<Output = Vec<NewMessage>> + Send + 'static,
    ) {
        let (store, queue, journal) = (self.store.clone(), self.queue, self.journal);
        self.running.push(Box::pin(async move {
            let companions = telling.await;
            let result = store.remove_keeping(queue, positions.clone(), companions.clone(), journal).await;
            Removal { positions, companions, journal, result }
        }));
    }

    /// Tracks an externally started `removal`. That future does its own retries.
    pub(crate) fn add(
        &self,
        positions: Vec<Position>,
        removal: impl Future<Output = Result<(), StoreError>> + Send + 'static,
    ) {
        self.running.push(Box::pin(async move {
            Removal { positions, companions: Vec::new(), journal: None, result: removal.await.map(|()| 0) }
        }));
    }

    /// Returns whether no removal is pending.
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.gathered.is_none()
    }

    /// Waits for the next removal to finish and returns the removed positions, or none if it failed and will be
    /// retried. Never resolves while no removal is pending. Cancel safe.
    pub(crate) async fn next(&mut self) -> Vec<Position> {
        let Removal { positions, companions, journal, result } = loop {
            let due = self.gathered.as_ref().map(|(due, _)| *due);
            tokio::select! {
                Some(removal) = self.running.next() => break removal,
                () = self.clock.sleep_until(due.unwrap_or_default()), if due.is_some() => self.start_gathered(),
                else => std::future::pending().await,
            }
        };
        match result {
            Ok(not_kept) => {
                if let Some(RetentionQueue { quota, .. }) = self.journal.filter(|_| not_kept > 0) {
                    tracing::warn!(
                        event = "journal_full", route = %self.name, count = not_kept, quota,
                        "the journal is full; messages were forwarded without a journal copy"
                    );
                }
                positions
            }
            Err(StoreError::Closed) => {
                self.given_up.push_back(positions);
                Vec::new()
            }
            Err(error) => {
                tracing::warn!(
                    event = "removal_failed", route = %self.name, count = positions.len(), reason = %error,
                    "cannot remove finished messages from the store; the removal will be retried"
                );
                self.try_again(&positions, companions, journal);
                Vec::new()
            }
        }
    }

    /// Returns whether no removal was abandoned.
    pub(crate) fn is_clean(&self) -> bool {
        self.given_up.is_empty()
    }

    /// Retries in small batches: on a full disk a small removal may succeed and free space for the next.
    fn try_again(&self, positions: &[Position], companions: Vec<NewMessage>, journal: Option<RetentionQueue>) {
        // Removing an unwritten message acknowledges it, which must not happen before its acknowledgment messages are
        // on disk.
        let is_one = !companions.is_empty() && self.store.is_any_in_head(self.queue, positions);
        let mut companions = Some(companions);
        for piece in positions.chunks(if is_one { positions.len() } else { RETRY_BATCH }) {
            let (store, clock, queue) = (self.store.clone(), self.clock, self.queue);
            let positions = piece.to_vec();
            let companions = companions.take().unwrap_or_default();
            self.running.push(Box::pin(async move {
                clock.sleep(PAUSE).await;
                let result = store.remove_keeping(queue, positions.clone(), companions.clone(), journal).await;
                Removal { positions, companions, journal, result }
            }));
        }
    }
}
