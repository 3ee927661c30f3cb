//! The directory cache saves lookups and never returns expired entries. These tests run in virtual time.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use mqbridge::internals::directory::cached::{CacheCounts, CachedDirectory};
use mqbridge::internals::directory::{
    AccountState, Answer, CacheMode, CertificateDigest, Directory, Machine, PathName, PublicKeys, Queue, Unavailable,
    User, UserKey, UserQuery,
};
use msmq::net::Clock;
use msmq::wire::{Guid, SenderId, Sid};
use tokio::time::{advance, sleep};

use super::fake_domain::{alice, senders, win01};
use crate::harness::domain_objects::path;
use crate::harness::lookups::UserLookups;

const LIFETIME: Duration = Duration::from_mins(20);

/// How the fake directory responds to a lookup.
#[derive(Clone, Copy, Debug)]
enum LookupBehavior {
    Knows,
    KnowsNobody,
    Fails,
    Hangs,
}

/// A fake directory that counts lookups.
#[derive(Debug)]
struct FakeDirectory {
    mood: Mutex<LookupBehavior>,
    /// The latency of each lookup.
    delay: Duration,
    asked: AtomicUsize,
    of_user: Mutex<BTreeMap<Sid, usize>>,
}

impl FakeDirectory {
    fn new(mood: LookupBehavior) -> Arc<Self> {
        Self::taking(mood, Duration::ZERO)
    }

    fn taking(mood: LookupBehavior, delay: Duration) -> Arc<Self> {
        let (mood, asked, of_user) = (Mutex::new(mood), AtomicUsize::new(0), Mutex::default());
        Arc::new(Self { mood, delay, asked, of_user })
    }

    fn cached(self: &Arc<Self>) -> CachedDirectory {
        CachedDirectory::new(Arc::clone(self) as Arc<dyn Directory>, LIFETIME, Clock::start())
    }

    fn set(&self, mood: LookupBehavior) {
        *self.mood.lock().unwrap() = mood;
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }

    async fn answer<T>(&self, entry: T) -> Answer<T> {
        let number = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mood = *self.mood.lock().unwrap();
        sleep(self.delay).await;
        match mood {
            LookupBehavior::Knows => Ok(Some(Arc::new(entry))),
            LookupBehavior::KnowsNobody => Ok(None),
            LookupBehavior::Fails => Err(Unavailable { reason: format!("failure {number}") }),
            LookupBehavior::Hangs => pending().await,
        }
    }
}

fn user(sid: &Sid) -> User {
    User {
        sid: sid.clone(),
        name: "CORP\\x".to_owned(),
        groups: vec![],
        group_sids: vec![],
        certificates: vec![],
        has_damaged_certificates: false,
    }
}

fn machine(guid: Guid) -> Machine {
    Machine {
        guid,
        name: "WIN01".to_owned(),
        addresses: Vec::new(),
        keys: PublicKeys::default(),
        has_damaged_keys: false,
        certificates: Vec::new(),
        has_damaged_certificates: false,
    }
}

fn queue(path: PathName) -> Queue {
    Queue {
        path,
        guid: None,
        private_id: None,
        access: None,
        is_transactional: None,
        authenticate: None,
        privacy: None,
        quota_kib: None,
    }
}

impl Directory for FakeDirectory {
    fn user<'a>(&'a self, query: &'a UserQuery, _: CacheMode) -> BoxFuture<'a, Answer<User>> {
        let UserKey::Sid(sid) = &query.key else { return Box::pin(self.answer(user(&alice()))) };
        *self.of_user.lock().unwrap().entry(sid.clone()).or_default() += 1;
        Box::pin(self.answer(user(sid)))
    }

    fn account_state<'a>(&'a self, _: &'a SenderId, _: CacheMode) -> BoxFuture<'a, Answer<AccountState>> {
        Box::pin(async { Ok(None) })
    }

    fn machine_by_guid(&self, guid: Guid, _: CacheMode) -> BoxFuture<'_, Answer<Machine>> {
        Box::pin(self.answer(machine(guid)))
    }

    fn machine_by_name<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Answer<Machine>> {
        Box::pin(self.answer(machine(win01())))
    }

    fn queue_by_guid(&self, _: Guid) -> BoxFuture<'_, Answer<Queue>> {
        Box::pin(self.answer(queue(path(r"win01\orders"))))
    }

    fn queue_by_path<'a>(&'a self, path: &'a PathName, _: CacheMode) -> BoxFuture<'a, Answer<Queue>> {
        Box::pin(self.answer(queue(path.clone())))
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_expires_exactly_at_the_end_of_its_lifetime() {
    let behind = FakeDirectory::new(LookupBehavior::Knows);
    let cached = behind.cached();
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    advance(LIFETIME - Duration::from_millis(1)).await;
    behind.set(LookupBehavior::Fails);
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!(behind.asked(), 1);
    advance(Duration::from_millis(1)).await;
    // The directory is down, and the expired entry is not used as a fallback.
    assert!(cached.user_by_sid(&alice()).await.is_err());
    assert_eq!(behind.asked(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_lifetime_starts_when_the_lookup_starts() {
    let behind = FakeDirectory::taking(LookupBehavior::Knows, Duration::from_secs(30));
    let cached = behind.cached();
    cached.user_by_sid(&alice()).await.unwrap();
    advance(LIFETIME - Duration::from_secs(30)).await;
    cached.user_by_sid(&alice()).await.unwrap();
    assert_eq!(behind.asked(), 2);
}

#[tokio::test(start_paused = true)]
async fn absence_is_cached_for_half_a_minute() {
    let behind = FakeDirectory::new(LookupBehavior::KnowsNobody);
    let cached = behind.cached();
    assert_eq!(cached.user_by_sid(&alice()).await, Ok(None));
    behind.set(LookupBehavior::Knows);
    advance(Duration::from_millis(29_999)).await;
    assert_eq!(cached.user_by_sid(&alice()).await, Ok(None));
    advance(Duration::from_millis(1)).await;
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!(behind.asked(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_failing_directory_is_retried_with_backoff_and_never_reports_absence() {
    let behind = FakeDirectory::new(LookupBehavior::Fails);
    let cached = behind.cached();
    let mut asked_after = Vec::new();
    let mut last = 0;
    // Simulate ten messages a second for two minutes.
    for tenth in 0..1200_u32 {
        assert!(cached.user_by_sid(&alice()).await.is_err());
        if behind.asked() > last {
            last = behind.asked();
            asked_after.push(tenth / 10);
        }
        advance(Duration::from_millis(100)).await;
    }
    assert_eq!(asked_after, [0, 2, 6, 14, 30, 60, 90]);
    behind.set(LookupBehavior::Knows);
    advance(Duration::from_secs(30)).await;
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    // The backoff starts over at the next failure.
    behind.set(LookupBehavior::Fails);
    advance(LIFETIME).await;
    assert!(cached.user_by_sid(&alice()).await.is_err());
    let asked = behind.asked();
    advance(Duration::from_secs(2)).await;
    assert!(cached.user_by_sid(&alice()).await.is_err());
    assert_eq!(behind.asked(), asked + 1);
}

#[tokio::test(start_paused = true)]
async fn concurrent_lookups_of_one_entry_share_a_request() {
    for mood in [LookupBehavior::Knows, LookupBehavior::KnowsNobody, LookupBehavior::Fails] {
        let behind = FakeDirectory::taking(mood, Duration::from_secs(1));
        let cached = behind.cached();
        let sid = alice();
        let answers = join_all((0..100).map(|_| cached.user_by_sid(&sid))).await;
        assert_eq!(behind.asked(), 1);
        assert!(answers.windows(2).all(|pair| pair[0] == pair[1]), "{mood:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lookup_continues_when_its_first_caller_is_cancelled() {
    let behind = FakeDirectory::taking(LookupBehavior::Knows, Duration::from_secs(1));
    let cached = behind.cached();
    let (first, sid) = (cached.clone(), alice());
    let first = tokio::spawn(async move { first.user_by_sid(&sid).await });
    tokio::task::yield_now().await;
    let (second, sid) = (cached.clone(), alice());
    let second = tokio::spawn(async move { second.user_by_sid(&sid).await });
    tokio::task::yield_now().await;
    first.abort();
    assert!(second.await.unwrap().unwrap().is_some());
    assert_eq!(behind.asked(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_hanging_lookup_times_out_after_a_minute_without_blocking_others() {
    let behind = FakeDirectory::new(LookupBehavior::Hangs);
    let cached = behind.cached();
    let (asker, sid) = (cached.clone(), alice());
    let hanging = tokio::spawn(async move { asker.user_by_sid(&sid).await });
    tokio::task::yield_now().await;
    behind.set(LookupBehavior::Knows);
    assert!(cached.user_by_sid(&senders()).await.unwrap().is_some());
    advance(Duration::from_secs(60)).await;
    let reason = hanging.await.unwrap().unwrap_err().reason;
    assert!(reason.contains("no answer within 60s"), "{reason}");
    advance(Duration::from_secs(2)).await;
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
}

/// Senders control which users and machines are looked up, so those lookups must not starve the bridge's queue lookups.
#[tokio::test(start_paused = true)]
async fn slow_sender_lookups_do_not_block_queue_lookups() {
    let behind = FakeDirectory::new(LookupBehavior::Hangs);
    let cached = behind.cached();
    for number in 0..100 {
        let (asker, stranger) = (cached.clone(), format!("S-1-5-21-9-9-9-{number}").parse::<Sid>().unwrap());
        tokio::spawn(async move { asker.user_by_sid(&stranger).await });
        let (asker, digest) = (cached.clone(), CertificateDigest([number; 16]));
        tokio::spawn(async move { asker.user_by_certificate(digest).await });
        let (asker, stranger) = (cached.clone(), Guid::derived(Guid::NULL, &number.to_string()));
        tokio::spawn(async move { asker.machine_by_guid(stranger, CacheMode::Cached).await });
    }
    sleep(Duration::from_secs(1)).await;
    assert_eq!(behind.asked(), 16 + 8, "this much may be asked for senders at once");
    behind.set(LookupBehavior::Knows);
    let began = tokio::time::Instant::now();
    assert!(cached.queue_by_path(&path(r"win01\orders"), CacheMode::Cached).await.unwrap().is_some());
    assert!(cached.queue_by_guid(win01()).await.unwrap().is_some());
    assert_eq!(began.elapsed(), Duration::ZERO);
}

/// Hanging user lookups do not block machine lookups, and vice versa.
#[tokio::test(start_paused = true)]
async fn users_and_machines_do_not_wait_for_each_other() {
    for is_about_users in [true, false] {
        let behind = FakeDirectory::new(LookupBehavior::Hangs);
        let cached = behind.cached();
        for number in 0..100 {
            let asker = cached.clone();
            tokio::spawn(async move {
                if is_about_users {
                    let _ = asker.user_by_sid(&format!("S-1-5-21-9-9-9-{number}").parse().unwrap()).await;
                } else {
                    let _ = asker.machine_by_name(&format!("win{number}")).await;
                }
            });
        }
        sleep(Duration::from_secs(1)).await;
        behind.set(LookupBehavior::Knows);
        let began = tokio::time::Instant::now();
        if is_about_users {
            assert!(cached.machine_by_guid(win01(), CacheMode::Cached).await.unwrap().is_some());
        } else {
            assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
        }
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn clearing_the_cache_also_discards_lookups_in_flight() {
    let behind = FakeDirectory::taking(LookupBehavior::Knows, Duration::from_secs(1));
    let cached = behind.cached();
    let (asker, sid) = (cached.clone(), alice());
    let on_its_way = tokio::spawn(async move { asker.user_by_sid(&sid).await });
    tokio::task::yield_now().await;
    // Alice is removed and the cache is cleared while an earlier lookup is still in flight.
    behind.set(LookupBehavior::KnowsNobody);
    cached.forget();
    assert!(on_its_way.await.unwrap().unwrap().is_some());
    assert_eq!(cached.user_by_sid(&alice()).await, Ok(None));
    behind.set(LookupBehavior::Knows);
    cached.forget();
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!(behind.asked(), 3);
}

#[tokio::test(start_paused = true)]
async fn lookups_of_absent_entries_do_not_evict_existing_ones() {
    let behind = FakeDirectory::new(LookupBehavior::Knows);
    let cached = behind.cached();
    cached.user_by_sid(&alice()).await.unwrap();
    behind.set(LookupBehavior::KnowsNobody);
    for number in 0..20_000 {
        let nobody: Sid = format!("S-1-5-21-9-9-9-{number}").parse().unwrap();
        assert_eq!(cached.user_by_sid(&nobody).await, Ok(None));
    }
    let asked = behind.asked();
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    assert_eq!(behind.asked(), asked);
}

/// A lookup is repeated before a message is refused. Untrusted senders can trigger that, so it is rate-limited.
#[tokio::test(start_paused = true)]
async fn refreshes_before_a_refusal_are_rate_limited() {
    for (before, after) in
        [(LookupBehavior::Knows, LookupBehavior::KnowsNobody), (LookupBehavior::KnowsNobody, LookupBehavior::Knows)]
    {
        let behind = FakeDirectory::new(before);
        let cached = behind.cached();
        let is_known = |mood| matches!(mood, LookupBehavior::Knows);
        assert_eq!(cached.user_by_sid(&alice()).await.unwrap().is_some(), is_known(before));
        // The entry is too recent to be refreshed.
        assert_eq!(cached.fresh_user_by_sid(&alice()).await.unwrap().is_some(), is_known(before));
        assert_eq!(behind.asked(), 1);
        behind.set(after);
        advance(Duration::from_secs(31)).await;
        assert_eq!(cached.fresh_user_by_sid(&alice()).await.unwrap().is_some(), is_known(after));
        // The refreshed entry also serves ordinary lookups.
        assert_eq!(cached.user_by_sid(&alice()).await.unwrap().is_some(), is_known(after));
        assert_eq!(behind.asked(), 2);
    }
    // Simulate ten refusals a second for five minutes.
    let behind = FakeDirectory::new(LookupBehavior::Knows);
    let cached = behind.cached();
    for _ in 0..3000 {
        assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
        assert!(cached.fresh_user_by_sid(&alice()).await.unwrap().is_some());
        advance(Duration::from_millis(100)).await;
    }
    assert_eq!(behind.asked(), 10);
    // A failed refresh is an error, and leaves the cached entry in place for other lookups.
    behind.set(LookupBehavior::Fails);
    advance(Duration::from_secs(30)).await;
    assert!(cached.fresh_user_by_sid(&alice()).await.is_err());
    assert!(cached.user_by_sid(&alice()).await.unwrap().is_some());
    assert!(
        cached.machine_by_guid(win01(), CacheMode::Cached).await.is_err()
            && cached.machine_by_guid(win01(), CacheMode::Fresh).await.is_err()
    );
}

/// Names are case-insensitive. Each kind of entry has its own cache and counters.
#[tokio::test(start_paused = true)]
async fn every_kind_of_entry_is_cached_and_counted() {
    let behind = FakeDirectory::new(LookupBehavior::Knows);
    let cached = behind.cached();
    for round in 1..=3 {
        cached.user_by_sid(&alice()).await.unwrap();
        cached.user_by_certificate(CertificateDigest([1; 16])).await.unwrap();
        cached.machine_by_guid(win01(), CacheMode::Cached).await.unwrap();
        cached.machine_by_name(if round == 1 { "win01" } else { "WIN01" }).await.unwrap();
        cached.queue_by_guid(win01()).await.unwrap();
        cached
            .queue_by_path(&path(if round == 1 { r"win01\orders" } else { r"WIN01\Orders" }), CacheMode::Cached)
            .await
            .unwrap();
        assert_eq!(behind.asked(), 6);
    }
    let report = cached.report();
    let expected = CacheCounts { hits: 2, misses: 1, lookups: 1 };
    for counts in [
        report.users_by_sid,
        report.users_by_certificate,
        report.machines_by_guid,
        report.machines_by_name,
        report.queues_by_guid,
        report.queues_by_path,
    ] {
        assert_eq!(counts, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_messages_of_fifty_users_cost_fifty_lookups() {
    let behind = FakeDirectory::taking(LookupBehavior::Knows, Duration::from_millis(5));
    let cached = behind.cached();
    let sids: Vec<Sid> = (0..50).map(|user| format!("S-1-5-21-1-2-3-{}", 2000 + user).parse().unwrap()).collect();
    let messages = (0..10_000).map(|message| {
        let (cached, sid) = (cached.clone(), sids[message * 7 % 50].clone());
        tokio::spawn(async move { cached.user_by_sid(&sid).await.unwrap().unwrap().sid == sid })
    });
    for message in messages.collect::<Vec<_>>() {
        assert!(message.await.unwrap());
    }
    assert_eq!(behind.asked(), 50);
    assert!(behind.of_user.lock().unwrap().values().all(|asked| *asked == 1));
    assert_eq!(cached.report().users_by_sid.lookups, 50);
}
