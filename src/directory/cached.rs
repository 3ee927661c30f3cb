//! Caches the results of another directory, so that not every message causes a lookup.
//!
//! An entry expires strictly at the end of its lifetime, counted from the start of the lookup: stale data never
//! authorizes a sender, even while the directory is down. Negative results are cached only briefly, because the object
//! may be about to be registered. Failures are cached with exponential back-off.
//!
//! Concurrent lookups of the same key share one request.
//!
//! Before refusing a message, callers request a [fresh result](Directory::user_by_sid_anew), in case of a recent
//! registration. Such refreshes are rate-limited per key, because untrusted senders can trigger them.

use std::borrow::Cow;
use std::fmt;
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use lru::LruCache;
use mqbridge_backoff::Exponential;
use msmq::Moment;
use msmq::net::Clock;
use msmq::wire::{Guid, SenderId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use super::{
    AccountState, Answer, CacheMode, Directory, DirectoryHealth, Machine, PathName, Queue, Unavailable, User, UserKey,
    UserQuery,
};

/// A caching wrapper around a directory. Cheap to clone; clones share the cache.
#[derive(Clone)]
pub struct CachedDirectory {
    behind: Arc<dyn Directory>,
    account_states: Arc<LookupCache<SenderId, AccountState>>,
    users_by_sid: Arc<LookupCache<UserQuery, User>>,
    users_by_certificate: Arc<LookupCache<UserQuery, User>>,
    machines_by_guid: Arc<LookupCache<Guid, Machine>>,
    machines_by_name: Arc<LookupCache<String, Machine>>,
    machines_by_queue: Arc<LookupCache<Guid, Machine>>,
    /// Has no entry for a machine that the reachable domains lack.
    possible_machines: Arc<LookupCache<String, ()>>,
    queues_by_guid: Arc<LookupCache<Guid, Queue>>,
    queues_by_path: Arc<LookupCache<String, Queue>>,
}

/// Hit and miss counters of one directory cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheCounts {
    /// Requests answered from the cache.
    pub hits: u64,
    /// Requests that started a lookup or waited for one in progress.
    pub misses: u64,
    /// Lookups sent to the underlying directory.
    pub lookups: u64,
}

impl CacheCounts {
    const fn plus(self, other: Self) -> Self {
        Self { hits: self.hits + other.hits, misses: self.misses + other.misses, lookups: self.lookups + other.lookups }
    }
}

/// Cache counters for each kind of directory lookup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheReport {
    /// Lookups of users by SID.
    pub users_by_sid: CacheCounts,
    /// Lookups of users by certificate digest.
    pub users_by_certificate: CacheCounts,
    /// Lookups of machines by GUID.
    pub machines_by_guid: CacheCounts,
    /// Lookups of machines by name.
    pub machines_by_name: CacheCounts,
    /// Lookups of queues by GUID.
    pub queues_by_guid: CacheCounts,
    /// Lookups of queues by path name.
    pub queues_by_path: CacheCounts,
}

impl CacheReport {
    /// Returns the sums over all kinds of lookup.
    pub fn total(&self) -> CacheCounts {
        let Self {
            users_by_sid,
            users_by_certificate,
            machines_by_guid,
            machines_by_name,
            queues_by_guid,
            queues_by_path,
        } = self;
        let all =
            [users_by_sid, users_by_certificate, machines_by_guid, machines_by_name, queues_by_guid, queues_by_path];
        all.iter().fold(CacheCounts::default(), |sum, counts| sum.plus(**counts))
    }
}

/// Lifetime of a cached "not found" result.
const ABSENT: Duration = Duration::from_secs(30);
/// A result younger than this counts as fresh.
const FRESH_AGE: Duration = Duration::from_secs(1);
/// Minimum interval between refreshes of a result that has already caused a refusal.
const BETWEEN_REFUSALS: Duration = Duration::from_secs(30);
/// Back-off after a failed lookup; doubles with each further failure.
const BACKOFF: Exponential = Exponential { first: Duration::from_secs(2), longest: Duration::from_secs(30) };
/// Timeout for one lookup in the underlying directory.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of cached entries per kind of lookup.
const ENTRIES: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
/// Maximum number of negative, failed and pending results per kind. They are cached separately, so that lookups of
/// unknown keys cannot evict valid entries.
const OTHERS: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
/// Limits on concurrent lookups. They are separate because senders choose which users and machines are looked up, and
/// must not starve the lookups of the bridge's own queues.
const MAX_USER_LOOKUPS: usize = 16;
const MAX_MACHINE_LOOKUPS: usize = 8;
const MAX_QUEUE_LOOKUPS: usize = 8;

impl CachedDirectory {
    /// Creates a cache in front of `behind` whose entries are valid for `lifetime`.
    pub fn new(behind: Arc<dyn Directory>, lifetime: Duration, clock: Clock) -> Self {
        let turns = |turns| Arc::new(Semaphore::new(turns));
        let (users, machines, queues) = (turns(MAX_USER_LOOKUPS), turns(MAX_MACHINE_LOOKUPS), turns(MAX_QUEUE_LOOKUPS));
        Self {
            behind,
            account_states: Arc::new(LookupCache::new(lifetime, clock, &users)),
            users_by_sid: Arc::new(LookupCache::new(lifetime, clock, &users)),
            users_by_certificate: Arc::new(LookupCache::new(lifetime, clock, &users)),
            machines_by_guid: Arc::new(LookupCache::new(lifetime, clock, &machines)),
            machines_by_name: Arc::new(LookupCache::new(lifetime, clock, &machines)),
            machines_by_queue: Arc::new(LookupCache::new(lifetime, clock, &queues)),
            possible_machines: Arc::new(LookupCache::new(BACKOFF.first, clock, &machines)),
            queues_by_guid: Arc::new(LookupCache::new(lifetime, clock, &queues)),
            queues_by_path: Arc::new(LookupCache::new(lifetime, clock, &queues)),
        }
    }

    /// Clears the cache. Lookups in progress still answer their callers, but are not cached.
    pub fn forget(&self) {
        self.account_states.forget();
        self.users_by_sid.forget();
        self.users_by_certificate.forget();
        self.machines_by_guid.forget();
        self.machines_by_name.forget();
        self.machines_by_queue.forget();
        self.possible_machines.forget();
        self.queues_by_guid.forget();
        self.queues_by_path.forget();
    }

    /// Returns the counters for each kind of lookup since startup.
    pub fn report(&self) -> CacheReport {
        CacheReport {
            users_by_sid: self.users_by_sid.counts(),
            users_by_certificate: self.users_by_certificate.counts(),
            machines_by_guid: self.machines_by_guid.counts(),
            machines_by_name: self.machines_by_name.counts(),
            queues_by_guid: self.queues_by_guid.counts().plus(self.machines_by_queue.counts()),
            queues_by_path: self.queues_by_path.counts(),
        }
    }

    /// Returns the cached result for `key`, or looks it up with `ask`.
    async fn answer<K, T>(
        &self,
        shelf: &Arc<LookupCache<K, T>>,
        key: K,
        wanted: CacheMode,
        ask: impl FnOnce(Arc<dyn Directory>, K) -> BoxFuture<'static, Answer<T>> + Send + 'static,
    ) -> Answer<T>
    where
        K: Clone + Eq + Hash + Send + 'static,
        T: Send + Sync + 'static,
    {
        let pending = match shelf.look(&key, wanted) {
            CacheProbe::Answer(answer) => return answer,
            CacheProbe::Pending(pending) => pending,
            CacheProbe::Nothing { number, failures, sender } => {
                let pending = sender.subscribe();
                let (shelf, behind) = (Arc::clone(shelf), Arc::clone(&self.behind));
                let asked_for = key.clone();
                // Run in a separate task: the first caller may be cancelled while others still wait.
                tokio::spawn(async move {
                    let asked_at = shelf.clock.now();
                    let asked = async {
                        let _turn = shelf.turns.acquire().await;
                        ask(behind, asked_for).await
                    };
                    let answer = tokio::time::timeout(LOOKUP_TIMEOUT, asked).await;
                    let answer = answer.unwrap_or_else(|_| {
                        Err(Unavailable { reason: format!("no answer within {LOOKUP_TIMEOUT:?}") })
                    });
                    shelf.keep(key, number, asked_at, wanted, failures, &answer);
                    let _ = sender.send(Some(answer));
                });
                pending
            }
        };
        await_lookup(pending).await
    }
}

async fn await_lookup<T>(mut pending: PendingLookup<T>) -> Answer<T> {
    let lost =
        || Unavailable { reason: "the lookup ended without a result; this is a bug, please report it".to_owned() };
    let answer = pending.wait_for(Option::is_some).await.map_err(|_| lost())?.clone();
    answer.unwrap_or_else(|| Err(lost()))
}

impl fmt::Debug for CachedDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CachedDirectory({:?})", self.behind)
    }
}

impl Directory for CachedDirectory {
    fn is_kept_elsewhere(&self) -> bool {
        self.behind.is_kept_elsewhere()
    }

    fn condition(&self) -> DirectoryHealth {
        DirectoryHealth { cache: Some(self.report()), ..self.behind.condition() }
    }

    fn advice(&self) -> Option<(String, String)> {
        self.behind.advice()
    }

    fn name(&self) -> String {
        self.behind.name()
    }

    fn names_of_groups<'a>(&self, user: &'a User) -> Cow<'a, [String]> {
        self.behind.names_of_groups(user)
    }

    fn user<'a>(&'a self, query: &'a UserQuery, mode: CacheMode) -> BoxFuture<'a, Answer<User>> {
        Box::pin(self.cached_user(query.clone(), mode))
    }

    fn lacks_machine<'a>(&'a self, name: &'a str) -> BoxFuture<'a, bool> {
        let ask = |behind: Arc<dyn Directory>, name: String| -> BoxFuture<'static, _> {
            Box::pin(async move { Ok((!behind.lacks_machine(&name).await).then(Arc::default)) })
        };
        let answer = self.answer(&self.possible_machines, name.to_lowercase(), CacheMode::Cached, ask);
        Box::pin(async { answer.await == Ok(None) })
    }

    fn account_state<'a>(&'a self, sender: &'a SenderId, mode: CacheMode) -> BoxFuture<'a, Answer<AccountState>> {
        let ask = move |behind: Arc<dyn Directory>, sender: SenderId| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.account_state(&sender, mode).await })
        };
        Box::pin(self.answer(&self.account_states, sender.clone(), mode, ask))
    }

    fn machine_by_guid(&self, guid: Guid, mode: CacheMode) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(self.machine(guid, mode))
    }

    fn machine_by_name<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        let ask = |behind: Arc<dyn Directory>, name: String| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.machine_by_name(&name).await })
        };
        Box::pin(self.answer(&self.machines_by_name, name.to_lowercase(), CacheMode::Cached, ask))
    }

    fn machine_of_queue(&self, queue: Guid) -> BoxFuture<'_, Answer<Machine>> {
        let ask = |behind: Arc<dyn Directory>, queue| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.machine_of_queue(queue).await })
        };
        Box::pin(self.answer(&self.machines_by_queue, queue, CacheMode::Cached, ask))
    }

    fn queue_by_guid(&self, guid: Guid) -> BoxFuture<'_, Answer<Queue>> {
        let ask = |behind: Arc<dyn Directory>, guid| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.queue_by_guid(guid).await })
        };
        Box::pin(self.answer(&self.queues_by_guid, guid, CacheMode::Cached, ask))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName, mode: CacheMode) -> BoxFuture<'a, Answer<Queue>> {
        Box::pin(self.queue(path, mode))
    }
}

impl CachedDirectory {
    async fn cached_user(&self, query: UserQuery, wanted: CacheMode) -> Answer<User> {
        let ask = |behind: Arc<dyn Directory>, query: UserQuery| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.user(&query, CacheMode::Cached).await })
        };
        let cache = match query.key {
            UserKey::Sid(_) => &self.users_by_sid,
            UserKey::Certificate(_) => &self.users_by_certificate,
        };
        self.answer(cache, query, wanted, ask).await
    }

    async fn machine(&self, guid: Guid, wanted: CacheMode) -> Answer<Machine> {
        let ask = |behind: Arc<dyn Directory>, guid| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.machine_by_guid(guid, CacheMode::Cached).await })
        };
        self.answer(&self.machines_by_guid, guid, wanted, ask).await
    }

    async fn queue(&self, path: &PathName, wanted: CacheMode) -> Answer<Queue> {
        let asked_for = path.clone();
        let ask = move |behind: Arc<dyn Directory>, _| -> BoxFuture<'static, _> {
            Box::pin(async move { behind.queue_by_path(&asked_for, CacheMode::Cached).await })
        };
        self.answer(&self.queues_by_path, path.identity(), wanted, ask).await
    }
}

/// When a cached result was requested, for deciding whether to refresh it.
#[derive(Clone, Copy, Debug)]
struct ResultAge {
    asked_at: Moment,
    /// Whether the result has been used to confirm a refusal.
    has_refused: bool,
}

impl ResultAge {
    /// Returns whether the result is fresh enough. One that has already caused a refusal is refreshed less often.
    fn serves(self, wanted: CacheMode, now: Moment) -> bool {
        let stays_new_for = if self.has_refused { BETWEEN_REFUSALS } else { FRESH_AGE };
        wanted == CacheMode::Cached || self.asked_at + stays_new_for > now
    }

    /// Records whether the result was used to confirm a refusal.
    fn note(&mut self, wanted: CacheMode) {
        self.has_refused |= wanted == CacheMode::Fresh;
    }
}

/// The cache for one kind of lookup.
struct LookupCache<K: Eq + Hash, T> {
    lifetime: Duration,
    clock: Clock,
    /// Limits concurrent lookups.
    turns: Arc<Semaphore>,
    state: Mutex<CacheState<K, T>>,
    hits: AtomicU64,
    misses: AtomicU64,
    lookups: AtomicU64,
}

struct CacheState<K: Eq + Hash, T> {
    entries: LruCache<K, CacheEntry<T>>,
    others: LruCache<K, LookupState<T>>,
    /// Number of lookups started; identifies the latest one.
    number: u64,
}

/// A cached object that the directory returned.
struct CacheEntry<T> {
    /// Expiry time.
    until: Moment,
    age: ResultAge,
    what: Arc<T>,
}

/// A negative, failed or pending lookup. May coexist with a cached entry that is being refreshed.
enum LookupState<T> {
    /// The object was not found; valid until `until`.
    Absent { until: Moment, age: ResultAge },
    /// The last `failures` lookups failed; no retry before `until`.
    Failed { until: Moment, failures: u32, why: Unavailable },
    /// A lookup is in progress.
    Asked { number: u64, failures: u32, pending: PendingLookup<T> },
}

/// Receives the result of a lookup in progress.
type PendingLookup<T> = watch::Receiver<Option<Answer<T>>>;

/// Result of checking the cache.
enum CacheProbe<T> {
    Answer(Answer<T>),
    Pending(PendingLookup<T>),
    /// Cache miss: the caller must perform the lookup and publish its result through `sender`.
    Nothing {
        number: u64,
        failures: u32,
        sender: watch::Sender<Option<Answer<T>>>,
    },
}

impl<K: Clone + Eq + Hash, T> LookupCache<K, T> {
    fn new(lifetime: Duration, clock: Clock, turns: &Arc<Semaphore>) -> Self {
        let turns = Arc::clone(turns);
        let state = CacheState { entries: LruCache::new(ENTRIES), others: LruCache::new(OTHERS), number: 0 };
        let zero = || AtomicU64::new(0);
        Self { lifetime, clock, turns, state: Mutex::new(state), hits: zero(), misses: zero(), lookups: zero() }
    }

    fn look(&self, key: &K, wanted: CacheMode) -> CacheProbe<T> {
        let now = self.clock.now();
        let mut state = self.state.lock();
        if let Some(entry) = state.entries.get_mut(key) {
            if entry.until > now && entry.age.serves(wanted, now) {
                entry.age.note(wanted);
                self.hits.fetch_add(1, Ordering::Relaxed);
                return CacheProbe::Answer(Ok(Some(Arc::clone(&entry.what))));
            }
            if entry.until <= now {
                state.entries.pop(key);
            }
        }
        let mut failures = 0;
        match state.others.get_mut(key) {
            Some(LookupState::Absent { until, age }) if *until > now && age.serves(wanted, now) => {
                age.note(wanted);
                self.hits.fetch_add(1, Ordering::Relaxed);
                return CacheProbe::Answer(Ok(None));
            }
            Some(LookupState::Failed { until, why, .. }) if *until > now => {
                self.hits.fetch_add(1, Ordering::Relaxed);
                return CacheProbe::Answer(Err(why.clone()));
            }
            // Ignore a lookup whose task ended without a result.
            Some(LookupState::Asked { pending, .. }) if pending.has_changed().is_ok() || pending.borrow().is_some() => {
                self.misses.fetch_add(1, Ordering::Relaxed);
                return CacheProbe::Pending(pending.clone());
            }
            Some(LookupState::Failed { failures: so_far, .. } | LookupState::Asked { failures: so_far, .. }) => {
                failures = *so_far;
            }
            Some(LookupState::Absent { .. }) | None => {}
        }
        self.misses.fetch_add(1, Ordering::Relaxed);
        self.lookups.fetch_add(1, Ordering::Relaxed);
        state.number += 1;
        let number = state.number;
        let (sender, pending) = watch::channel(None);
        state.others.put(key.clone(), LookupState::Asked { number, failures, pending });
        CacheProbe::Nothing { number, failures, sender }
    }

    /// Caches a result, unless the cache was cleared after the lookup started.
    fn keep(&self, key: K, number: u64, asked_at: Moment, wanted: CacheMode, failures: u32, answer: &Answer<T>) {
        let mut state = self.state.lock();
        if !matches!(state.others.peek(&key), Some(LookupState::Asked { number: current, .. }) if *current == number) {
            return;
        }
        state.others.pop(&key);
        let age = ResultAge { asked_at, has_refused: wanted == CacheMode::Fresh };
        match answer {
            Ok(Some(what)) => {
                let until = asked_at + self.lifetime;
                state.entries.put(key, CacheEntry { until, age, what: Arc::clone(what) });
            }
            Ok(None) => {
                state.entries.pop(&key);
                state.others.put(key, LookupState::Absent { until: asked_at + ABSENT, age });
            }
            Err(why) => {
                let rest = BACKOFF.delay(failures.saturating_add(1));
                let (until, failures) = (self.clock.now() + rest, failures.saturating_add(1));
                state.others.put(key, LookupState::Failed { until, failures, why: why.clone() });
            }
        }
    }

    fn forget(&self) {
        let mut state = self.state.lock();
        state.entries.clear();
        state.others.clear();
    }

    fn counts(&self) -> CacheCounts {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        CacheCounts { hits: read(&self.hits), misses: read(&self.misses), lookups: read(&self.lookups) }
    }
}
