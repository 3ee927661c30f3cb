use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::mqqb::Moment;
use crate::net::Clock;
use crate::store::{Keep, NewMessage, Position, QueueId, Store, StoreError};

/// Messages of a removal that is tried again.
const PIECE: usize = 32;
/// How long after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// How long removals that nobody waits for are gathered, and up to how many messages, so that one sync serves them all.
const GATHERING: Duration = Duration::from_millis(10);
const GATHERED: usize = 64;

/// Removals of one queue on their way to the disk. One that fails is tried again: until it succeeds its messages would
/// go out again after a restart, marked as repeats where there is a mark, and so nothing is lost.
pub(crate) struct Removals {
    store: Store,
    clock: Clock,
    queue: QueueId,
    /// For copies of what is removed.
    journal: Option<Keep>,
    /// The route or the destination, for the log.
    name: String,
    running: FuturesUnordered<BoxFuture<'static, Removal>>,
    /// Messages whose removal starts at this moment.
    gathered: Option<(Moment, Vec<Position>)>,
    /// Those that met a closed store.
    given_up: VecDeque<Vec<Position>>,
}

/// What became of the removal of these messages.
struct Removal {
    positions: Vec<Position>,
    companions: Vec<NewMessage>,
    journal: Option<Keep>,
    /// How many were not kept.
    result: Result<u64, StoreError>,
}

impl Removals {
    pub(crate) fn new(store: Store, clock: Clock, queue: QueueId, name: String) -> Self {
        let running = FuturesUnordered::new();
        Self { store, clock, queue, journal: None, name, running, gathered: None, given_up: VecDeque::new() }
    }

    /// What is removed goes into this journal, as far as there is room.
    pub(crate) fn keeping(self, journal: Option<Keep>) -> Self {
        Self { journal, ..self }
    }

    /// Removes messages, and stores what is to be said of it in the same transaction.
    pub(crate) fn start(&self, positions: Vec<Position>, companions: Vec<NewMessage>) {
        self.start_keeping(positions, companions, self.journal);
    }

    /// As [`Removals::start`], for messages that were not delivered: the journal gets none of them.
    pub(crate) fn start_without_copies(&self, positions: Vec<Position>, companions: Vec<NewMessage>) {
        self.start_keeping(positions, companions, None);
    }

    fn start_keeping(&self, positions: Vec<Position>, companions: Vec<NewMessage>, journal: Option<Keep>) {
        let removal = self.store.remove_keeping(self.queue, positions.clone(), companions.clone(), journal);
        self.running.push(Box::pin(async move { Removal { positions, companions, journal, result: removal.await } }));
    }

    /// Removes messages soon, together with those that follow. A journal gets them at once, to keep their order.
    pub(crate) fn gather(&mut self, positions: Vec<Position>) {
        let (_, gathered) = self.gathered.get_or_insert_with(|| (self.clock.now() + GATHERING, Vec::new()));
        gathered.extend(positions);
        if gathered.len() >= GATHERED || self.journal.is_some() {
            self.start_gathered();
        }
    }

    fn start_gathered(&mut self) {
        if let Some((_, positions)) = self.gathered.take() {
            self.start(positions, Vec::new());
        }
    }

    /// As [`Removals::start`], once the companions have been tried without the store: `telling` leaves those that are to be stored.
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

    /// Waits for a message that is taken out of the queue by `removal`, which tries as long as there is hope.
    pub(crate) fn add(
        &self,
        position: Position,
        removal: impl Future<Output = Result<(), StoreError>> + Send + 'static,
    ) {
        self.running.push(Box::pin(async move {
            Removal {
                positions: vec![position],
                companions: Vec::new(),
                journal: None,
                result: removal.await.map(|()| 0),
            }
        }));
    }

    /// Whether any is on its way.
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.gathered.is_none()
    }

    /// Waits for the next one to end, and says which messages are gone with it: none when it failed and is tried again.
    /// Never resolves while none is on its way. Cancel safe.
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
                if let Some(Keep { quota, .. }) = self.journal.filter(|_| not_kept > 0) {
                    tracing::warn!(
                        event = "journal_full", route = %self.name, count = not_kept, quota,
                        "the journal is full: messages were forwarded and no copies of them are kept"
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
                    "messages that are done with could not be removed from the store yet"
                );
                self.try_again(&positions, companions, journal);
                Vec::new()
            }
        }
    }

    /// Whether nothing was given up.
    pub(crate) fn is_clean(&self) -> bool {
        self.given_up.is_empty()
    }

    /// In small pieces: on a full disk a small one may go through, and makes room for the next.
    fn try_again(&self, positions: &[Position], companions: Vec<NewMessage>, journal: Option<Keep>) {
        // The removal of a message without a row acknowledges it: that must not happen before its answers are on disk.
        let is_one = !companions.is_empty() && self.store.is_any_in_head(self.queue, positions);
        let mut companions = Some(companions);
        for piece in positions.chunks(if is_one { positions.len() } else { PIECE }) {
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
