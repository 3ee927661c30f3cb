//! After a power loss or a kill, acknowledged messages are present, none is partly written, and order and counters are
//! correct.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use bytes::Bytes;
use mqbridge::internals::store::{
    Depth, Enqueued, NewMessage, Position, QueueId, SetAside, Store, StoreError, StoredMessage,
};
use msmq::wire::MessageId;

use crate::harness::memory_store::{
    MemoryDisk, NOW, SeededRng, TIMEOUT, answer, block_on, id, message, options, read_all, submit_together,
};
use crate::harness::moves::Moves;

/// The state that a client of the store expects, based on its requests and their results.
#[derive(Default)]
struct ExpectedState {
    queues: Vec<QueueId>,
    /// Messages whose storage was acknowledged and whose removal was not requested.
    stored: BTreeMap<(QueueId, Position), Bytes>,
    /// Messages that were submitted but not acknowledged.
    maybe_stored: BTreeMap<Bytes, MessageId>,
    /// Messages whose removal was requested but not acknowledged.
    maybe_removed: BTreeMap<(QueueId, Position), Bytes>,
    /// Messages whose move was requested but not acknowledged.
    maybe_moved: BTreeMap<(QueueId, Position), Bytes>,
    /// Messages whose move to the last queue was acknowledged.
    moved: BTreeSet<Bytes>,
    removed: BTreeSet<Bytes>,
    ids: BTreeMap<Bytes, MessageId>,
    next_ordinal: u32,
    highest: Option<Position>,
}

const QUEUES: [&str; 3] = ["a", "b", "dead"];

/// Runs up to `steps` random operations, stopping at the first failure.
fn work(store: &Store, random: &mut SeededRng, steps: usize) -> ExpectedState {
    let mut known = ExpectedState::default();
    for name in QUEUES {
        match store.queue(name) {
            Ok(queue) => known.queues.push(queue),
            Err(_) => return known,
        }
    }
    for _ in 0..steps {
        let going_on = match random.below(6) {
            0..3 => known.store_some(store, random),
            3 => known.remove_some(store, random),
            4 => known.store_and_remove_in_one_commit(store, random),
            _ => known.move_one(store, random),
        };
        if !going_on {
            break;
        }
    }
    known
}

impl ExpectedState {
    fn new_messages(&mut self, random: &mut SeededRng) -> Vec<NewMessage> {
        let count = 1 + random.below(6);
        let new = (0..count).map(|_| {
            let ordinal = self.next_ordinal;
            self.next_ordinal += 1;
            let length = match random.below(12) {
                0 => random.below(40_000),
                1..4 => random.below(6000),
                _ => random.below(300),
            };
            let mut frame = ordinal.to_be_bytes().to_vec();
            frame.extend(random.bytes(length));
            let mut new = message(self.queues[random.below(2)], random.below(8) as u8, frame);
            new.duplicate_key = Some(id(3, ordinal));
            self.ids.insert(new.frame.clone(), id(3, ordinal));
            new
        });
        new.collect()
    }

    fn told(&mut self, new: &[NewMessage], outcomes: &[Result<Enqueued, StoreError>]) -> bool {
        let mut good = true;
        for (new, outcome) in new.iter().zip(outcomes) {
            match outcome {
                Ok(Enqueued::Stored(position)) => {
                    self.highest = self.highest.max(Some(*position));
                    self.stored.insert((new.queue, *position), new.frame.clone());
                }
                Ok(other) => panic!("it was new, and is {other:?}"),
                Err(_) => {
                    self.maybe_stored.insert(new.frame.clone(), self.ids[&new.frame]);
                    good = false;
                }
            }
        }
        good
    }

    fn store_some(&mut self, store: &Store, random: &mut SeededRng) -> bool {
        let new = self.new_messages(random);
        let outcomes = submit_together(store, new.clone());
        self.told(&new, &outcomes)
    }

    /// Picks a queue and some of its remaining messages.
    fn choose(&mut self, random: &mut SeededRng) -> (QueueId, Vec<(Position, Bytes)>) {
        let queue = self.queues[random.below(2)];
        let of_queue = self.stored.iter().filter(|((q, _), _)| *q == queue);
        let some = of_queue.filter(|_| random.below(3) == 0).take(5);
        (queue, some.map(|((_, position), frame)| (*position, frame.clone())).collect())
    }

    fn remove_some(&mut self, store: &Store, random: &mut SeededRng) -> bool {
        let (queue, chosen) = self.choose(random);
        let result = block_on(store.remove(queue, chosen.iter().map(|(position, _)| *position).collect()));
        self.told_removed(queue, chosen, &result)
    }

    fn told_removed(
        &mut self,
        queue: QueueId,
        chosen: Vec<(Position, Bytes)>,
        result: &Result<(), StoreError>,
    ) -> bool {
        for (position, frame) in chosen {
            self.stored.remove(&(queue, position));
            if result.is_ok() {
                self.removed.insert(frame);
            } else {
                self.maybe_removed.insert((queue, position), frame);
            }
        }
        result.is_ok()
    }

    fn store_and_remove_in_one_commit(&mut self, store: &Store, random: &mut SeededRng) -> bool {
        let (queue, chosen) = self.choose(random);
        let new = self.new_messages(random);
        let positions = chosen.iter().map(|(position, _)| *position).collect();
        let (told, removal) = mpsc::channel();
        let handle = store.clone();
        let nothing = NewMessage { queue_quota: 0, ..message(queue, 0, "x") };
        store.submit(nothing, move |_| {
            told.send(handle.remove(queue, positions)).unwrap();
        });
        let outcomes = submit_together(store, new.clone());
        let removed = block_on(answer(&removal));
        let good = self.told_removed(queue, chosen, &removed);
        self.told(&new, &outcomes) && good
    }

    fn move_one(&mut self, store: &Store, random: &mut SeededRng) -> bool {
        let (queue, chosen) = self.choose(random);
        let Some((position, frame)) = chosen.into_iter().next() else { return true };
        let why = SetAside { origin: "a".into(), class: 1, reason: "refused".into(), at: NOW };
        let result = block_on(store.set_aside(queue, position, self.queues[2], why));
        self.stored.remove(&(queue, position));
        if result.is_ok() {
            self.moved.insert(frame);
        } else {
            self.maybe_moved.insert((queue, position), frame);
        }
        result.is_ok()
    }

    /// Compares the expected state with the store. `after_restart` is set if the store was reopened after an unclean
    /// shutdown.
    fn check(&self, store: &Store, after_restart: bool) {
        let mut expected = self.stored.clone();
        let mut seen = BTreeSet::new();
        let look = look(store);
        let mut total = Depth::default();
        for (number, found) in look.queues.into_iter().enumerate() {
            let Some(QueueContents { queue, depth, messages }) = found else {
                assert!(self.queues.get(number).is_none(), "the queue {} was acknowledged", QUEUES[number]);
                continue;
            };
            assert!(messages.is_sorted_by_key(|message| message.position), "in order");
            let bytes = messages.iter().map(|message| message.frame.len() as u64).sum();
            assert_eq!(depth, Depth { messages: messages.len() as u64, bytes }, "the counters of {}", QUEUES[number]);
            total = Depth { messages: total.messages + depth.messages, bytes: total.bytes + depth.bytes };
            for message in messages {
                let place = (queue, message.position);
                assert!(seen.insert(message.frame.clone()), "each once");
                assert_eq!(message.reason.is_some(), number == 2, "a reason in the last queue, and there only");
                assert!(!after_restart || message.may_be_repeated);
                if let Some(frame) = expected.remove(&place) {
                    assert_eq!(frame, message.frame);
                } else if number == 2 {
                    let known = self.moved.contains(&message.frame)
                        || self.maybe_moved.values().any(|frame| *frame == message.frame);
                    assert!(known, "nobody moved it");
                } else {
                    let known = self.maybe_stored.contains_key(&message.frame)
                        || self.maybe_removed.get(&place) == Some(&message.frame)
                        || self.maybe_moved.get(&place) == Some(&message.frame);
                    assert!(known, "nobody stored it, or its removal was acknowledged");
                }
            }
        }
        assert_eq!(look.total, total);
        assert!(expected.is_empty(), "{} acknowledged messages are lost", expected.len());
        for frame in self.moved.iter().chain(self.maybe_moved.values()) {
            assert!(seen.contains(frame), "moved, and in neither queue");
        }
    }

    /// Checks that acknowledged messages are now duplicates, that unacknowledged ones are duplicates only if stored,
    /// and that no arrival number is reused.
    fn check_what_comes_next(&self, store: &Store) {
        let [a, ..] = self.queues[..] else { return };
        let before: BTreeSet<Bytes> =
            self.queues.iter().flat_map(|queue| read_all(store, *queue)).map(|message| message.frame).collect();
        for (frame, id) in &self.ids {
            let mut again = message(a, 3, frame.clone());
            again.duplicate_key = Some(*id);
            let outcome = crate::harness::memory_store::submit(store, again).unwrap();
            match outcome {
                Enqueued::Duplicate => assert!(
                    !self.maybe_stored.contains_key(frame) || before.contains(frame),
                    "what is not there is no duplicate"
                ),
                Enqueued::Stored(position) => {
                    assert!(self.maybe_stored.contains_key(frame), "it was acknowledged, and not known again");
                    assert!(!before.contains(frame), "it is there, and not known again");
                    let highest = self.highest.map(|highest| highest.to_string());
                    assert!(self.is_after_all(position), "{position} after {highest:?}");
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn is_after_all(&self, position: Position) -> bool {
        let arrival = |position: Position| -> u64 {
            position.to_string().rsplit(' ').next().and_then(|number| number.parse().ok()).unwrap()
        };
        self.stored.keys().all(|(_, earlier)| arrival(*earlier) < arrival(position))
    }
}

/// A snapshot of the store's messages and counters.
#[derive(PartialEq)]
struct StoreSnapshot {
    queues: [Option<QueueContents>; QUEUES.len()],
    total: Depth,
}

#[derive(PartialEq)]
struct QueueContents {
    queue: QueueId,
    depth: Depth,
    messages: Vec<StoredMessage>,
}

/// Reads snapshots until two in a row are equal. After reporting a failure, the writer reopens the database, which can
/// change the contents during a read.
fn look(store: &Store) -> StoreSnapshot {
    let mut before = look_once(store);
    for _ in 0..10 {
        let now = look_once(store);
        if now == before {
            return now;
        }
        before = now;
    }
    panic!("nobody writes, and what is there changes");
}

fn look_once(store: &Store) -> StoreSnapshot {
    let queues = QUEUES.map(|name| {
        let queue = store.queues().into_iter().find(|(n, _)| n == name)?.1;
        Some(QueueContents { queue, messages: read_all(store, queue), depth: store.depth(queue) })
    });
    StoreSnapshot { queues, total: store.total_depth() }
}

/// Runs `test` for each seed, and returns their number. It uses several threads because the tests mostly wait.
fn for_each_seed(full_run: u64, test: impl Fn(u64) + Sync) -> u64 {
    let seeds = test_support::seeds::range(full_run);
    let next = AtomicU64::new(seeds.start);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        break;
                    }
                    test(seed);
                }
            });
        }
    });
    seeds.end - seeds.start
}

/// Opens a new store on a disk that loses power at operation `dies_at`. Returns `None` if that happens before the store is
/// complete; such a file never gets its final name, so it need not open again.
fn create_before_power_loss(dies_at: u64) -> Option<(Arc<MemoryDisk>, Store)> {
    let disk = MemoryDisk::dying_at(dies_at);
    match Store::open_on(disk.clone(), options()) {
        Ok(store) => Some((disk, store)),
        Err(error) => {
            assert!(disk.operations() > dies_at, "the store does not open although the disk works: {error}");
            None
        }
    }
}

#[test]
fn acknowledged_messages_survive_a_power_loss_at_any_point() {
    let checked = AtomicU64::new(0);
    let runs = for_each_seed(2000, |seed| {
        let mut random = SeededRng(seed);
        // The power loss falls anywhere between file creation and the end of the workload.
        let Some((disk, store)) = create_before_power_loss(random.below(600) as u64) else { return };
        let known = work(&store, &mut random, 25);
        drop(store);
        for _ in 0..2 {
            let found = disk.after_power_loss(&mut random);
            let store = Store::open_on(found, options()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            known.check(&store, true);
            known.check_what_comes_next(&store);
        }
        checked.fetch_add(1, Ordering::Relaxed);
    });
    let checked = checked.into_inner();
    assert!(
        (runs * 3 / 5..runs).contains(&checked),
        "most runs, but not all, lose power after the store is created: {checked}"
    );
}

#[test]
fn a_second_power_loss_during_recovery_loses_nothing() {
    for_each_seed(300, |seed| {
        let mut random = SeededRng(seed ^ 0xABCD);
        let (disk, store) = create_before_power_loss(200 + random.below(200) as u64).expect("created in time");
        let known = work(&store, &mut random, 25);
        drop(store);
        let mut found = disk.after_power_loss(&mut random);
        for _ in 0..3 {
            found.die_in(random.below(12) as u64);
            drop(Store::open_on(found.clone(), options()));
            found = found.after_power_loss(&mut random);
        }
        known.check(&Store::open_on(found, options()).unwrap(), true);
    });
}

#[test]
fn a_failed_operation_is_atomic_and_the_store_recovers() {
    for_each_seed(600, |seed| {
        let mut random = SeededRng(seed);
        let disk = MemoryDisk::new();
        let store = Store::open_on(disk.clone(), options()).unwrap();
        disk.fail_in(seed % 600);
        let mut known = work(&store, &mut random, 25);
        known.check(&store, false);
        disk.heal();
        // The store recovers without a restart.
        if known.queues.len() < QUEUES.len() {
            known.queues = QUEUES.iter().map(|name| store.queue(name).unwrap()).collect();
        }
        assert!(known.store_some(&store, &mut random), "seed {seed}: it goes on");
        known.check(&store, false);
        known.check_what_comes_next(&store);
        drop(store);
        // Unacknowledged writes may be on disk; acknowledged ones must be.
        let found = disk.after_power_loss(&mut random);
        known.check(&Store::open_on(found, options()).unwrap(), false);
    });
}

// --- Killing a real process

const CHILD: &str = "MQBRIDGE_TEST_STORE_CHILD";

/// The body of the child process. It does nothing when run as an ordinary test.
#[test]
fn child_that_is_killed() {
    let Some(path) = std::env::var_os(CHILD) else { return };
    let store = Store::open(path.as_ref(), options()).unwrap();
    let queue = store.queue("q").unwrap();
    let (told, outcomes) = mpsc::channel();
    let under_way = 40_u32;
    let submit = |number: u32| {
        let told = told.clone();
        let mut new = message(queue, (number % 8) as u8, frame_of(number));
        new.duplicate_key = Some(id(1, number));
        store.submit(new, move |outcome| told.send((number, outcome)).unwrap());
    };
    (0..under_way).for_each(submit);
    let mut out = std::io::stdout().lock();
    let mut to_remove = Vec::new();
    // The process is killed long before this limit.
    for (next, (number, outcome)) in (under_way..10_000_000).zip(&outcomes) {
        let Ok(Enqueued::Stored(position)) = outcome else { panic!("{outcome:?}") };
        writeln!(out, "stored {number}").unwrap();
        if number % 3 == 0 {
            to_remove.push((number, position));
        }
        if to_remove.len() == 20 {
            block_on(store.remove(queue, to_remove.iter().map(|(_, position)| *position).collect())).unwrap();
            for (number, _) in to_remove.drain(..) {
                writeln!(out, "removed {number}").unwrap();
            }
        }
        submit(next);
    }
}

fn frame_of(number: u32) -> Vec<u8> {
    let mut frame = number.to_be_bytes().to_vec();
    frame.resize(4 + (number as usize * 37) % 3000, number as u8);
    frame
}

#[test]
fn acknowledged_messages_survive_sigkill() {
    for round in 0..5_u64 {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("store.redb");
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "crash::child_that_is_killed", "--nocapture", "--test-threads=1"])
            .env(CHILD, &path)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stored = BTreeSet::new();
        let mut removed = BTreeSet::new();
        let out = BufReader::new(child.stdout.take().unwrap());
        let (said, lines) = mpsc::channel();
        let listener = thread::spawn(move || out.lines().map_while(Result::ok).try_for_each(|line| said.send(line)));
        let mut killed = false;
        loop {
            let line = match lines.recv_timeout(TIMEOUT) {
                Ok(line) => line,
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    child.kill().unwrap();
                    panic!("it says nothing for {TIMEOUT:?}, after {} messages", stored.len());
                }
            };
            // The last line may be truncated, so use only complete lines.
            let mut words = line.split(' ');
            match (words.next(), words.next().and_then(|number| number.parse::<u32>().ok())) {
                (Some("stored"), Some(number)) => drop(stored.insert(number)),
                (Some("removed"), Some(number)) => drop(removed.insert(number)),
                _ => {}
            }
            if !killed && stored.len() as u64 > 300 + round * 211 {
                child.kill().unwrap();
                killed = true;
            }
        }
        assert!(killed, "it ended by itself");
        child.wait().unwrap();
        listener.join().unwrap().unwrap();

        let store = Store::open(&path, options()).unwrap();
        let queue = store.queue("q").unwrap();
        let read = read_all(&store, queue);
        assert!(read.is_sorted_by_key(|message| message.position));
        assert_eq!(store.depth(queue).messages, read.len() as u64);
        let mut found = BTreeSet::new();
        for message in &read {
            let number = u32::from_be_bytes(message.frame[..4].try_into().unwrap());
            assert!(message.frame == frame_of(number), "{number} is whole");
            assert!(message.may_be_repeated);
            assert!(found.insert(number), "{number} is there once");
        }
        // The number on the last line may be truncated.
        let last = stored.iter().next_back().copied();
        for number in stored.difference(&removed).filter(|number| Some(**number) != last) {
            let asked = number % 3 == 0;
            assert!(asked || found.contains(number), "{number} was acknowledged and is lost");
        }
        for number in &removed {
            assert!(!found.contains(number), "the removal of {number} was acknowledged");
        }
        let mut again = message(queue, 3, frame_of(1));
        again.duplicate_key = Some(id(1, 1));
        assert_eq!(crate::harness::memory_store::submit(&store, again), Ok(Enqueued::Duplicate));
    }
}

/// Checks the simulated disk itself. The seeds are independent of each other and of the machine.
#[test]
fn the_disk_loses_what_was_not_synced() {
    use mqbridge::internals::store::Medium;
    let disk: Arc<MemoryDisk> = MemoryDisk::new();
    disk.set_length(4096).unwrap();
    disk.write(0, &[1; 1024]).unwrap();
    disk.sync().unwrap();
    disk.write(1024, &[2; 2048]).unwrap();
    let mut lost = 0;
    for seed in 0..100 {
        let found = disk.after_power_loss(&mut SeededRng(seed));
        let mut bytes = [0; 4096];
        found.read(0, &mut bytes).unwrap();
        assert_eq!(bytes[..1024], [1; 1024], "what was synced stays");
        lost += usize::from(bytes[1024..3072] != [2; 2048]);
    }
    assert!((30..95).contains(&lost), "{lost}");
}
