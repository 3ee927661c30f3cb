//! Measures a key cache hit among 1,000 machines with 4 keys each, compared with two general-purpose caches.

use std::hint::black_box;
use std::sync::{Arc, Barrier};
use std::time::Duration;

use bytes::Bytes;
use criterion::{Criterion, Throughput};
use mqbridge::mqqb::Moment;
use mqbridge::mqqb::wire::{Frame, Guid, UserMessage};
use mqbridge::security::{CacheLimits, Cipher, EncryptedBody, KeyCache, Keyring, Lookup, Provider, UnwrappedKeys};

use super::{key, message, policy, sealing_key};

const MACHINES: u32 = 1000;
const KEYS_PER_MACHINE: usize = 4;
const TOTAL: usize = MACHINES as usize * KEYS_PER_MACHINE;
const MAX_THREADS: usize = 16;

type Id = (Guid, Provider, Cipher, Bytes);

/// The same keys in each cache.
struct Caches {
    ours: KeyCache,
    moka: moka::sync::Cache<Id, Arc<UnwrappedKeys>>,
    quick_cache: quick_cache::sync::Cache<Id, Arc<UnwrappedKeys>>,
    /// One message for each thread and key. They share no memory, because shared reference counts would cause
    /// contention that is not the cache's.
    bodies: [Vec<EncryptedBody>; MAX_THREADS],
}

impl Caches {
    fn fill() -> Self {
        let receiver = key("qm-local-1024");
        let keyring = Keyring::new(&receiver);
        let limits = CacheLimits {
            machines: 1024.try_into().unwrap(),
            keys_per_machine: 16.try_into().unwrap(),
            lifetime: Duration::from_secs(3600),
        };
        let mut caches = Self {
            ours: KeyCache::new(limits),
            moka: moka::sync::Cache::new(2 * TOTAL as u64),
            quick_cache: quick_cache::sync::Cache::new(2 * TOTAL),
            bodies: Default::default(),
        };
        for machine in 0..MACHINES {
            for _ in 0..KEYS_PER_MACHINE {
                let mut message = message(machine, b"body");
                sealing_key(&receiver).seal(&mut message).unwrap();
                let packet = message.to_packet().unwrap();
                let [body, ..] = caches.bodies.each_mut().map(|bodies| {
                    let frame = Frame::new(Bytes::copy_from_slice(&packet)).unwrap();
                    let body = EncryptedBody::of(&UserMessage::decode(&frame).unwrap(), &policy()).unwrap();
                    bodies.push(body.clone());
                    body
                });
                let Lookup::Miss(flight) = caches.ours.look_up(&body, Moment::ZERO) else { panic!("it is new") };
                let opened = Arc::new(keyring.unwrap(&body, &mut rand::rng()));
                flight.land(&opened);
                let (_, proven) = body.open(&opened, &policy()).unwrap();
                caches.ours.put(&proven, Moment::ZERO);
                caches.moka.insert(id(&body), Arc::clone(&opened));
                caches.quick_cache.insert(id(&body), opened);
            }
        }
        caches
    }

    /// Looks up every key.
    fn all_of_ours(&self, thread: usize) {
        for body in self.in_order(thread) {
            let Lookup::Hit(keys) = self.ours.look_up(body, Moment::ZERO) else { panic!("all are there") };
            black_box(keys);
        }
    }

    fn all_of_moka(&self, thread: usize) {
        self.in_order(thread).for_each(|body| drop(black_box(self.moka.get(&id(body)).unwrap())));
    }

    fn all_of_quick_cache(&self, thread: usize) {
        self.in_order(thread).for_each(|body| drop(black_box(self.quick_cache.get(&id(body)).unwrap())));
    }

    /// The baseline: only reads the message, which here is seldom in the CPU cache. In a bridge it has just been
    /// decoded.
    fn none(&self, thread: usize) {
        for body in self.in_order(thread) {
            black_box(body.encryption_key().iter().fold(0, |sum, byte| sum ^ byte));
        }
    }

    fn in_order(&self, thread: usize) -> impl Iterator<Item = &EncryptedBody> {
        // A stride that visits every key, in an order that differs from that of the insertion and of the other threads.
        let stride = 1579 + 70 * thread;
        (0..TOTAL).map(move |at| &self.bodies[thread][at * stride % TOTAL])
    }
}

fn id(body: &EncryptedBody) -> Id {
    (body.source(), body.provider(), body.cipher(), body.encryption_key().clone())
}

/// Looks all keys up, as the thread with that number.
type LookUpAll = fn(&Caches, usize);

const ALL: [(&str, LookUpAll); 4] = [
    ("KeyCache", Caches::all_of_ours),
    ("moka", Caches::all_of_moka),
    ("quick_cache", Caches::all_of_quick_cache),
    ("none, the message is read", Caches::none),
];

/// Each thread goes through all keys in an order of its own.
pub(super) fn by_threads(criterion: &mut Criterion) {
    let caches = Caches::fill();
    for threads in [1, 2, MAX_THREADS] {
        compare(criterion, &caches, threads);
    }
}

/// Measures the CPU time of one thread, because wall-clock time would include the machine's other work.
fn compare(criterion: &mut Criterion, caches: &Caches, threads: usize) {
    let mut group = criterion.benchmark_group(format!("security/hit, threads: {threads}"));
    group.throughput(Throughput::Elements(TOTAL as u64));
    for (name, look_up_all) in ALL {
        group.bench_function(name, |bencher| {
            bencher.iter_custom(|rounds| {
                let start = Barrier::new(threads);
                let start = &start;
                std::thread::scope(|scope| {
                    let running: Vec<_> = (0..threads)
                        .map(|thread| {
                            scope.spawn(move || {
                                start.wait();
                                let began = time_on_processor();
                                (0..rounds).for_each(|_| look_up_all(caches, thread));
                                time_on_processor() - began
                            })
                        })
                        .collect();
                    let times = running.into_iter().map(|thread| thread.join().unwrap());
                    times.sum::<Duration>() / threads as u32
                })
            });
        });
    }
    group.finish();
    assert_eq!(caches.ours.figures().rsa_operations, TOTAL as u64, "one for each key, however often it is looked up");
}

/// Returns the CPU time of this thread.
fn time_on_processor() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.try_into().unwrap())
}
