//! Simulates four senders, a reader and a broker around a store whose disk fails and loses power, for each write
//! policy.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use mqbridge::internals::store::{Position, QueueId, Reader, Store, WritePolicy};

use super::{SenderSession, TRANSACTIONAL, catch_up, number};
use crate::harness::memory_store::{MemoryDisk, NOW, SeededRng, block_on, memory, options};

const MESSAGES: u32 = 30;
const WRITE_POLICIES: [WritePolicy; 3] = [WritePolicy::AtOnce, WritePolicy::Late, WritePolicy::Never];

struct SimulatedSender {
    session: SenderSession,
    /// The messages that are not yet acknowledged.
    kept: BTreeSet<u32>,
    /// The number of the last message sent in this session.
    sent: u32,
}

struct StoreSimulation {
    seed: u64,
    random: SeededRng,
    disk: Arc<MemoryDisk>,
    store: Store,
    queue: QueueId,
    reader: Reader,
    senders: Vec<SimulatedSender>,
    unconfirmed: Vec<Position>,
    /// The highest number that the broker has received from each sender.
    highest: HashMap<u8, u32>,
    unmarked: HashSet<(u8, u32)>,
}

impl SimulatedSender {
    fn reconnect(&mut self, store: &Store) {
        store.end_stream(&self.session.stream);
        self.session = SenderSession::new(self.session.source, self.session.queue, self.session.writing);
        self.sent = 0;
    }

    fn send(&mut self, store: &Store, count: usize) {
        for told in self.session.acknowledged() {
            let covers_all_before = self.session.source % 2 == TRANSACTIONAL;
            self.kept.retain(|kept| *kept > told || *kept < told && !covers_all_before);
        }
        if self.session.stream.is_broken() {
            self.reconnect(store);
        }
        for number in self.kept.range(self.sent + 1..).take(count) {
            store.offer(self.session.message(*number));
            self.sent = *number;
        }
    }
}

impl StoreSimulation {
    fn new(seed: u64, writing: WritePolicy) -> Self {
        let (disk, store, queue) = memory();
        let sender = |source| SimulatedSender {
            session: SenderSession::new(source, queue, writing),
            kept: (1..=MESSAGES).collect(),
            sent: 0,
        };
        let (senders, reader) = ((0..4).map(sender).collect(), store.reader(queue));
        let (unconfirmed, highest, unmarked) = Default::default();
        Self { seed, random: SeededRng(seed), disk, store, queue, reader, senders, unconfirmed, highest, unmarked }
    }

    fn publish(&mut self, count: usize) {
        // If the store is recovering from an error, a later step reads the messages.
        for message in self.reader.next(count, usize::MAX).unwrap_or_default() {
            let (seed, source, number) = (self.seed, message.frame[4], number(&message));
            let highest = self.highest.entry(source).or_default();
            assert!(number <= *highest + 1, "seed {seed}: {number} of {source} came behind {highest}");
            *highest = number.max(*highest);
            let is_told = message.may_be_repeated || self.unmarked.insert((source, number));
            assert!(is_told, "seed {seed}: {number} of {source} came twice without a mark");
            self.unconfirmed.push(message.position);
        }
    }

    /// Confirms a random subset of the published messages. Failed removals are retried.
    fn confirm(&mut self) {
        let confirmed: Vec<_> = self.unconfirmed.extract_if(.., |_| self.random.below(4) > 0).collect();
        if block_on(self.store.remove(self.queue, confirmed.clone())).is_err() {
            self.unconfirmed.extend(confirmed);
        }
    }

    fn lose_power(&mut self) {
        self.disk = self.disk.after_power_loss(&mut self.random);
        self.store = Store::open_on(self.disk.clone(), options()).unwrap();
        self.reader = self.store.reader(self.queue);
        self.unconfirmed.clear();
        self.senders.iter_mut().for_each(|sender| sender.reconnect(&self.store));
    }

    fn step(&mut self, changes_writing: bool) {
        let (count, sender) = (1 + self.random.below(6), &mut self.senders[self.random.below(4)]);
        // Background writes may fail; the senders then get an error or keep waiting.
        match self.random.below(40) {
            0 => self.lose_power(),
            1 => self.disk.fail_in(self.random.below(12) as u64),
            2 | 3 => sender.reconnect(&self.store),
            4 | 5 if sender.session.writing != WritePolicy::Never => drop(self.store.write_head(self.queue)),
            6 => drop(self.store.expire_history(NOW + 100)),
            7..=9 if changes_writing => sender.session.writing = WRITE_POLICIES[count % 3],
            10..=22 => sender.send(&self.store, count),
            23..=32 => self.publish(count * 2),
            _ => self.confirm(),
        }
        if self.random.below(2) == 0 {
            catch_up(&self.store);
        }
    }

    fn finish(mut self) {
        self.disk.heal();
        let is_done = (0..1000).any(|_| {
            self.senders.iter_mut().for_each(|sender| sender.send(&self.store, 64));
            catch_up(&self.store);
            self.publish(1000);
            self.confirm();
            self.senders.iter().all(|sender| sender.kept.is_empty()) && self.store.depth(self.queue).messages == 0
        });
        assert!(is_done, "seed {}: it is stuck", self.seed);
        assert_eq!(self.highest.into_values().collect::<Vec<_>>(), [MESSAGES; 4], "seed {}: some are lost", self.seed);
    }
}

#[test]
fn nothing_is_lost_or_reordered_and_every_redelivery_is_marked() {
    for seed in test_support::seeds::range(90) {
        let mut world = StoreSimulation::new(seed, WRITE_POLICIES[seed as usize % 3]);
        for _ in 0..150 {
            world.step(seed % 2 == 1);
        }
        world.finish();
    }
}
