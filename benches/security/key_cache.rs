//! Measures hits and insertions in a full key cache, beside two general-purpose caches.

use std::hint::black_box;
use std::sync::Barrier;
use std::time::{Duration, Instant};

use bytes::Bytes;
use criterion::Criterion;
use mqbridge::internals::security::{
    CacheLimits, Cipher, EncryptedBody, KeyCache, Keyring, Lookup, LookupKind, ProvenKey, Provider, UnwrappedKeys,
};
use msmq::Moment;
use msmq::wire::{Guid, SecurityItem, UserMessage};

use super::{key, message, policy, sealing_key};

const SIZES: [usize; 2] = [1000, 100_000];
const THREADS: [usize; 3] = [1, 2, 16];
/// The lookups of each thread, and the insertions of each round.
const OPERATIONS: usize = 200_000;
/// The sizes take turns, so that the machine's other work affects both alike. The table has the medians.
const ROUNDS: usize = 3;

type Id = (Guid, Provider, Cipher, Bytes);

/// A cache under test.
trait Cache: Sync {
    fn with_capacity(machines: usize) -> Self;
    fn is_hit(&self, body: &EncryptedBody, now: Moment) -> bool;
    fn insert(&self, key: &NewKey, now: Moment);
}

/// A key after its RSA operation, in memory of its own.
struct NewKey {
    body: EncryptedBody,
    proven: ProvenKey,
}

impl Cache for KeyCache {
    fn with_capacity(machines: usize) -> Self {
        let (machines, keys_per_machine) = (machines.try_into().unwrap(), 16.try_into().unwrap());
        Self::new(CacheLimits { machines, keys_per_machine, lifetime: Duration::from_hours(12) }, u64::MAX)
    }

    fn is_hit(&self, body: &EncryptedBody, now: Moment) -> bool {
        matches!(self.look_up(body, LookupKind::Arrival, now), Lookup::Hit(_))
    }

    fn insert(&self, key: &NewKey, now: Moment) {
        self.put(&key.proven, now);
    }
}

/// The general caches hold the same data, but have no limit for each machine, no expiry and no shared RSA operations.
type Moka = moka::sync::Cache<Id, ProvenKey>;
type QuickCache = quick_cache::sync::Cache<Id, ProvenKey>;

impl Cache for Moka {
    fn with_capacity(machines: usize) -> Self {
        Self::new(machines as u64)
    }

    fn is_hit(&self, body: &EncryptedBody, _: Moment) -> bool {
        self.get(&id(body, Bytes::clone)).is_some()
    }

    fn insert(&self, key: &NewKey, _: Moment) {
        Self::insert(self, id(&key.body, |wrapped| Bytes::copy_from_slice(wrapped)), key.proven.clone());
    }
}

impl Cache for QuickCache {
    fn with_capacity(machines: usize) -> Self {
        Self::new(machines)
    }

    fn is_hit(&self, body: &EncryptedBody, _: Moment) -> bool {
        self.get(&id(body, Bytes::clone)).is_some()
    }

    fn insert(&self, key: &NewKey, _: Moment) {
        Self::insert(self, id(&key.body, |wrapped| Bytes::copy_from_slice(wrapped)), key.proven.clone());
    }
}

fn id(body: &EncryptedBody, own: impl Fn(&Bytes) -> Bytes) -> Id {
    (body.source(), body.provider(), body.cipher(), own(body.encryption_key()))
}

/// Any number of machines. They all use one symmetric key, so that the benchmark needs only one RSA operation.
#[derive(Clone)]
struct Senders {
    message: UserMessage,
    keys: UnwrappedKeys,
}

impl Senders {
    fn new() -> Self {
        let (receiver, mut message) = (key("qm-local-2048"), message(0, b"body"));
        sealing_key(&receiver).seal(&mut message).unwrap();
        let keys = Keyring::new(&receiver).unwrap(&EncryptedBody::of(&message, &policy()).unwrap(), &mut rand::rng());
        Self { message, keys }
    }

    /// Returns a copy for another thread, because a shared reference count would cause contention of its own.
    fn for_thread(&self) -> Self {
        let mut copy = self.clone();
        let wrapped = &mut copy.message.security.as_mut().unwrap().encryption_key;
        *wrapped = SecurityItem::new(Bytes::copy_from_slice(&wrapped.data));
        copy
    }

    fn body(&mut self, machine: usize) -> EncryptedBody {
        let spread = (machine as u128).wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835);
        self.message.user.source_queue_manager = Guid::from_wire(spread.to_le_bytes());
        EncryptedBody::of(&self.message, &policy()).unwrap()
    }

    fn new_key(&mut self, machine: usize) -> NewKey {
        let body = self.body(machine);
        NewKey { proven: body.open(&self.keys, &policy()).unwrap().1, body }
    }
}

/// The benchmark's clock advances by a microsecond with each operation.
fn moment(operation: usize) -> Moment {
    Moment::from_start(Duration::from_micros(operation as u64))
}

fn filled<C: Cache>(senders: &mut Senders, machines: usize) -> C {
    let cache = C::with_capacity(machines);
    (0..machines).for_each(|machine| cache.insert(&senders.new_key(machine), moment(machine)));
    cache
}

/// Returns the CPU time of a hit in nanoseconds. Wall-clock time would include the other threads' turns.
fn hit(cache: &impl Cache, senders: &Senders, machines: usize, threads: usize) -> f64 {
    let start = Barrier::new(threads);
    let look_up = |thread: usize| {
        // The stride visits the machines in an order that differs from that of the insertion and of the other threads.
        let (mut senders, stride) = (senders.for_thread(), 1579 + 70 * thread);
        let bodies: Vec<_> = (0..machines).map(|step| senders.body(step * stride % machines)).collect();
        start.wait();
        let began = thread_cpu_time();
        let lookups = bodies.iter().cycle().take(OPERATIONS).enumerate();
        let hits = lookups.filter(|(step, body)| cache.is_hit(black_box(body), moment(machines + step))).count();
        // A general cache may evict a few before it is quite full.
        assert!(hits > OPERATIONS / 10 * 9, "{hits}");
        thread_cpu_time().saturating_sub(began)
    };
    let total: Duration = std::thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|thread| scope.spawn(move || look_up(thread))).collect();
        running.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    total.as_nanos() as f64 / (threads * OPERATIONS) as f64
}

/// Inserts new machines, each of which evicts another. Returns the mean and the 99.9th percentile in nanoseconds.
#[allow(clippy::disallowed_methods, reason = "a measurement")]
fn insertion(cache: &impl Cache, senders: &mut Senders, machines: usize) -> [f64; 2] {
    let insert = |machine| {
        let (key, began) = (senders.new_key(machine), Instant::now());
        cache.insert(&key, moment(machine));
        began.elapsed().as_nanos() as f64
    };
    let mut times: Vec<_> = (machines..machines + OPERATIONS).map(insert).collect();
    times.sort_by(f64::total_cmp);
    [times.iter().sum::<f64>() / OPERATIONS as f64, times[OPERATIONS - OPERATIONS / 1000]]
}

/// Returns the columns of one row of the table.
fn round<C: Cache>(senders: &mut Senders, machines: usize) -> Vec<f64> {
    let hits = {
        let cache: C = filled(senders, machines);
        THREADS.map(|threads| hit(&cache, senders, machines, threads))
    };
    // Without hits no machine is protected, so the insertions go through all of the cache's memory.
    [&hits[..], &insertion(&filled::<C>(senders, machines), senders, machines)].concat()
}

#[allow(clippy::print_stdout, reason = "the result")]
fn print_rows<C: Cache>(name: &str, senders: &mut Senders) {
    let rounds = [(); ROUNDS].map(|()| SIZES.map(|machines| round::<C>(senders, machines)));
    let [small, large] = [0, 1].map(|size| {
        let median = |column: usize| {
            let mut values = rounds.each_ref().map(|round| round[size][column]);
            values.sort_by(f64::total_cmp);
            values[ROUNDS / 2]
        };
        (0..THREADS.len() + 2).map(median).collect::<Vec<_>>()
    });
    let ratios: Vec<_> = large.iter().zip(&small).map(|(large, small)| large / small).collect();
    for (row, cells, decimals) in
        [(SIZES[0].to_string(), small, 0), (SIZES[1].to_string(), large, 0), ("ratio".into(), ratios, 2)]
    {
        print!("{name:<12}{row:>9}");
        for cell in cells {
            print!("{cell:>16.decimals$}");
        }
        println!();
    }
}

/// Prints a table of its own, because Criterion has no percentiles of single operations.
#[allow(clippy::print_stdout, reason = "the result")]
pub(super) fn compare(_: &mut Criterion) {
    let mut senders = Senders::new();
    let before = resident_bytes();
    let cache: KeyCache = filled(&mut senders, SIZES[1]);
    println!("A machine with one key takes {} bytes in the key cache.\n", (resident_bytes() - before) / SIZES[1]);
    drop(cache);

    let hits = THREADS.map(|threads| format!("{:>16}", format!("hit, {threads} thr."))).concat();
    println!("{:<12}{:>9}{hits}{:>16}{:>16}", "nanoseconds", "machines", "insertion", "99.9th perc.");
    print_rows::<KeyCache>("KeyCache", &mut senders);
    print_rows::<Moka>("moka", &mut senders);
    print_rows::<QuickCache>("quick_cache", &mut senders);
}

fn thread_cpu_time() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap()
}

fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() * 1024
}
