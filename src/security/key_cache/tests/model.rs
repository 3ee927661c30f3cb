//! Compares the cache with a model that has no shards: one list of machines, which it searches and sums at each step.

use std::collections::HashMap;

use proptest::prelude::*;

use super::super::machine::{KEY_BYTES, MACHINE_BYTES};
use super::*;

const LIFETIME: u64 = 200;

#[derive(Default)]
struct Model {
    max_machines: usize,
    max_keys: usize,
    max_bytes: usize,
    /// The least recently used comes first.
    machines: Vec<ModelMachine>,
    hits: u64,
    evictions: u64,
    evicted: HashMap<(u32, u8), CacheLimit>,
}

struct ModelMachine {
    id: u32,
    is_protected: bool,
    last_used: u64,
    /// The number of each key, and when it expires. The least recently used comes first.
    keys: Vec<(u8, u64)>,
}

fn bytes<'a>(machines: impl IntoIterator<Item = &'a ModelMachine>) -> usize {
    machines.into_iter().map(|machine| MACHINE_BYTES + machine.keys.len() * (KEY_BYTES + WRAPPED)).sum()
}

impl Model {
    fn get(&mut self, id: u32, number: u8, kind: LookupKind, now: u64) -> bool {
        let Some(index) = self.machines.iter().position(|machine| machine.id == id) else { return false };
        let keys = &mut self.machines[index].keys;
        let Some(position) = keys.iter().position(|key| key.0 == number) else { return false };
        let key = keys.remove(position);
        keys.push(key);
        if now < key.1 && kind == LookupKind::Arrival {
            let machine = self.machines.remove(index);
            self.machines.push(ModelMachine { is_protected: true, last_used: now, ..machine });
            self.hits += 1;
        }
        now < key.1
    }

    fn put(&mut self, id: u32, number: u8, now: u64) {
        let is_cached = self.get(id, number, LookupKind::Repeat, now);
        let mut machine = match self.machines.iter().position(|machine| machine.id == id) {
            Some(index) => self.machines.remove(index),
            None => ModelMachine { id, is_protected: false, last_used: now, keys: Vec::new() },
        };
        if !is_cached {
            self.evictions += machine.keys.extract_if(.., |key| key.0 == number).count() as u64;
            machine.keys.push((number, now + LIFETIME));
        }
        if machine.keys.len() > self.max_keys {
            self.evict(id, machine.keys.remove(0), CacheLimit::KeysPerMachine, now);
        }
        self.machines.push(ModelMachine { last_used: now, ..machine });
        while self.machines.len() > self.max_machines || bytes(&self.machines) > self.max_bytes {
            self.evict_machine(now);
        }
    }

    fn evict_machine(&mut self, now: u64) {
        let limit = if self.machines.len() > self.max_machines { CacheLimit::Machines } else { CacheLimit::Memory };
        let protected: Vec<_> = self.machines.iter().filter(|machine| machine.is_protected).collect();
        let is_protected = 5 * protected.len() > 4 * self.max_machines || 5 * bytes(protected) > 4 * self.max_bytes;
        let machine = self.machines.extract_if(.., |machine| machine.is_protected == is_protected).next().unwrap();
        for key in machine.keys {
            self.evict(machine.id, key, limit, now);
        }
    }

    fn evict(&mut self, id: u32, (number, expires): (u8, u64), limit: CacheLimit, now: u64) {
        self.evictions += 1;
        if now < expires {
            self.evicted.insert((id, number), limit);
        }
    }

    fn sweep(&mut self, now: u64) {
        for machine in &mut self.machines {
            self.evictions += machine.keys.extract_if(.., |key| key.1 <= now).count() as u64;
        }
        self.machines.retain(|machine| now < machine.last_used + LIFETIME);
    }

    fn stats(&self) -> KeyCacheStats {
        KeyCacheStats {
            hits: self.hits,
            evictions: self.evictions,
            machines: self.machines.iter().filter(|machine| !machine.keys.is_empty()).count(),
            keys: self.machines.iter().map(|machine| machine.keys.len()).sum(),
            ..KeyCacheStats::default()
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Looks up a key, and puts it or not, whatever the lookup has found.
    Message {
        machine: u32,
        number: u8,
        kind: LookupKind,
        puts: bool,
    },
    Wait(u64),
    Sweep,
    Clear,
}

fn step() -> impl Strategy<Value = Step> {
    // Some machines send often, and some share a shard.
    let (machine, number) = (prop_oneof![0..6_u32, 0..40_u32], prop_oneof![3 => Just(0), 1 => 0..5_u8]);
    let kind = prop_oneof![4 => Just(LookupKind::Arrival), 1 => Just(LookupKind::Repeat)];
    prop_oneof![
        200 => (machine, number, kind, prop::bool::weighted(0.7))
            .prop_map(|(machine, number, kind, puts)| Step::Message { machine, number, kind, puts }),
        4 => (0..LIFETIME).prop_map(Step::Wait),
        8 => Just(Step::Sweep),
        1 => Just(Step::Clear),
    ]
}

proptest! {
    #![proptest_config(test_support::seeds::properties(500))]

    #[test]
    fn the_cache_behaves_like_one_segmented_lru(
        max_machines in 1..25_usize,
        max_keys in 1..5_usize,
        max_bytes in 500..25_000_usize,
        steps in prop::collection::vec(step(), 0..400),
    ) {
        let (machines, keys_per_machine) = (max_machines.try_into().unwrap(), max_keys.try_into().unwrap());
        let limits = CacheLimits { machines, keys_per_machine, lifetime: Duration::from_millis(LIFETIME) };
        let cache = KeyCache::new(limits, max_bytes as u64);
        let (mut model, mut now) = (Model { max_machines, max_keys, max_bytes, ..Model::default() }, 0);
        for step in steps {
            now += 1;
            match step {
                Step::Message { machine, number, kind, puts } => {
                    let key = key(machine, number);
                    let expected = model.get(machine, number, kind, now).then(|| key.keys.operations());
                    prop_assert_eq!(get(&cache, &key, kind, at(now)).map(|keys| keys.operations()), expected);
                    let why = lock(&cache.evicted).take(key.source, key.id.tag());
                    prop_assert_eq!(why, model.evicted.remove(&(machine, number)));
                    if puts {
                        cache.put(&key, at(now));
                        model.put(machine, number, now);
                    }
                }
                Step::Wait(millis) => now += millis,
                Step::Sweep => {
                    cache.sweep(at(now));
                    model.sweep(now);
                }
                Step::Clear => {
                    cache.clear();
                    model.evictions += model.machines.drain(..).map(|machine| machine.keys.len() as u64).sum::<u64>();
                }
            }
            prop_assert_eq!(cache.stats(), model.stats());
            prop_assert_eq!((usage(&cache).machines, usage(&cache).bytes), (model.machines.len(), bytes(&model.machines)));
        }
    }
}
