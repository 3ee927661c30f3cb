//! Damages a store in many ways and checks the salvage. The test oracle finds messages by markers in the file, without
//! parsing pages.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_executor::block_on;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::harness::moves::Moves;
use crate::store::{
    DeliveryRecord, Enqueued, NewDelivery, NewMessage, Position, ProtectedRow, QueueId, SetAside, Store, StoreOptions,
    StoredMessage,
};

const OPTIONS: StoreOptions =
    StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 100 };
const QUEUES: [&str; 3] = [r"private$\orders", r"outgoing:DIRECT=OS:win01\private$\in", "system$;deadletter"];
const MARKER: [u8; 4] = *b"MARK";
const BLOCK: usize = 4096;
const NOW: u32 = 1_800_000_000;

fn marker(number: u32) -> [u8; 8] {
    (u64::from(u32::from_be_bytes(MARKER)) << 32 | u64::from(number)).to_be_bytes()
}

fn number_of(message: &StoredMessage) -> u32 {
    message.received_at as u32
}

/// Builds a message with its marker in the row header and throughout the frame.
fn message(queue: QueueId, priority: u8, number: u32, length: usize) -> NewMessage {
    let frame: Vec<u8> = marker(number).into_iter().cycle().take(length).collect();
    NewMessage::plain(queue, priority, frame.into(), u64::from_be_bytes(marker(number)))
}

type Contents = BTreeMap<String, Vec<StoredMessage>>;

fn contents(store: &Store) -> Contents {
    let read = |(name, queue)| {
        let messages = store.reader(queue).next(usize::MAX, usize::MAX).unwrap();
        let bytes = messages.iter().map(|message| message.frame.len() as u64).sum();
        assert_eq!(store.depth(queue), crate::store::Depth { messages: messages.len() as u64, bytes });
        (name, messages)
    };
    store.queues().into_iter().map(read).collect()
}

/// A store file and its expected contents.
struct Sample {
    bytes: Vec<u8>,
    /// `store.queues`.
    names: Vec<u8>,
    waiting: BTreeMap<u32, (String, StoredMessage)>,
    removed: BTreeMap<u32, StoredMessage>,
    /// The blocks with bytes of each message, including old copies.
    blocks: BTreeMap<u32, BTreeSet<usize>>,
}

impl Sample {
    /// Adds and removes messages over many commits, so that free pages hold old rows. Returns the file as after a crash
    /// and after a clean stop.
    fn both() -> [Self; 2] {
        let (folder, mut random) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(25));
        let path = folder.path().join("store.redb");
        let store = Store::open(&path, OPTIONS).unwrap();
        let queues = QUEUES.map(|name| store.queue(name).unwrap());
        block_on(store.begin_life(NOW - 100)).unwrap();
        let (mut numbers, mut removed) = (0.., BTreeMap::new());
        for round in 0..24 {
            let mut batch = numbers.by_ref().take(if round < 23 { 30 } else { 5 }).map(|number| {
                let length = *[90, 1100, 1100, 1100, 1100, 1100, 2300, 4060, 9000].choose(&mut random).unwrap();
                let length = if number % 300 == 150 { 70_000 } else { length };
                message(queues[usize::from(number % 4 == 0)], if number % 9 == 0 { 5 } else { 0 }, number, length)
            });
            let first = batch.next().unwrap();
            block_on(store.restore(NewMessage { companions: batch.collect(), ..first }, None)).unwrap();
            if round % 4 == 2 {
                let mut gone = store.reader(queues[0]).next(random.random_range(20..50), usize::MAX).unwrap();
                let why = SetAside { origin: QUEUES[0].to_owned(), class: 1, reason: "refused".to_owned(), at: 1 };
                block_on(store.set_aside(queues[0], gone.remove(3).position, queues[2], why)).unwrap();
                // One stays behind, so that the queue is not strictly first in, first out.
                gone.remove(7);
                block_on(store.remove(queues[0], gone.iter().map(|message| message.position).collect())).unwrap();
                removed.extend(gone.into_iter().map(|message| (number_of(&message), message)));
            }
        }
        let (contents, crashed) = (contents(&store), fs::read(&path).unwrap());
        block_on(store.close(true)).unwrap();
        let names = fs::read(path.with_extension("queues")).unwrap();
        [crashed, fs::read(&path).unwrap()]
            .map(|bytes| Self { names: names.clone(), ..Self::new(bytes, &contents, removed.clone()) })
    }

    fn new(bytes: Vec<u8>, contents: &Contents, removed: BTreeMap<u32, StoredMessage>) -> Self {
        let mut blocks = BTreeMap::<u32, BTreeSet<usize>>::new();
        for (at, window) in bytes.array_windows::<8>().enumerate().filter(|(_, window)| window[0] == MARKER[0]) {
            if window.starts_with(&MARKER) {
                blocks.entry(u64::from_be_bytes(*window) as u32).or_default().extend([at / BLOCK, (at + 7) / BLOCK]);
            }
        }
        let waiting =
            contents.iter().flat_map(|(name, all)| all.iter().map(|it| (number_of(it), (name.clone(), it.clone()))));
        Self { bytes, names: Vec::new(), waiting: waiting.collect(), removed, blocks }
    }

    fn written_blocks(&self) -> Vec<usize> {
        let is_written = |(_, block): &(usize, &[u8])| block.iter().any(|byte| *byte != 0);
        self.bytes.chunks(BLOCK).enumerate().filter(is_written).map(|(index, _)| index).collect()
    }

    /// Verifies and salvages a file whose `damaged` bytes differ from the sample. Returns the report and the lost messages.
    fn check(&self, bytes: &[u8], damaged: Range<usize>, what: &str) -> (Report, Vec<u32>) {
        let folder = tempfile::tempdir().unwrap();
        let (path, kept) = (folder.path().join("store.redb"), folder.path().join("kept"));
        fs::write(&path, bytes).unwrap();
        fs::write(path.with_extension("queues"), &self.names).unwrap();
        let file = StoreFile::lock(&path).unwrap();
        let report = file.verify(&RecoveryProgress::default()).unwrap();
        let salvaged = file.salvage(&kept, NOW, &RecoveryProgress::default()).unwrap();
        assert_eq!(serde_json::json!(report), serde_json::json!(salvaged), "{what}");
        assert!(fs::read(&kept).unwrap() == bytes, "{what}: the damaged file is kept as it was");
        let again = StoreFile::lock(&path).unwrap().verify(&RecoveryProgress::default()).unwrap();
        assert!(!again.is_damaged(), "{what}: {again:?}");

        let store = Store::open(&path, OPTIONS).unwrap();
        let (mut lost, mut repeats): (BTreeSet<u32>, u64) = (self.waiting.keys().copied().collect(), 0);
        for (queue, messages) in contents(&store) {
            assert!(QUEUES.contains(&queue.as_str()), "{what}: {queue}");
            assert!(messages.is_sorted_by_key(|message| message.position));
            for message in messages {
                let number = number_of(&message);
                let waiting = self.waiting.get(&number).filter(|_| lost.remove(&number));
                let original = waiting.map(|(_, original)| original).or(self.removed.get(&number));
                assert!(
                    original.is_some_and(|it| it.frame == message.frame),
                    "{what}: {number} is altered or there twice"
                );
                let is_in_place = waiting.is_some_and(|(name, it)| {
                    (name, it.position, &it.reason) == (&queue, message.position, &message.reason)
                });
                if !is_in_place {
                    assert!(message.may_be_repeated, "{what}: {number} in {queue} is unmarked");
                    repeats += u64::from(waiting.is_none());
                }
            }
        }
        let damaged = damaged.start / BLOCK..damaged.end.div_ceil(BLOCK);
        for number in &lost {
            assert!(
                self.blocks[number].iter().any(|block| damaged.contains(block)),
                "{what}: {number} was intact\n{report:?}"
            );
            let queue = &self.waiting[number].0;
            let is_named = report.queues.iter().any(|it| it.name == *queue && it.is_affected());
            assert!(is_named || !report.is_exact, "{what}: {queue} is not named");
        }
        let (reported, may_repeat) = (report.total(|it| it.lost), report.total(|it| it.may_repeat));
        assert!(repeats <= may_repeat && (report.is_damaged() || lost.is_empty()), "{what}: {report:?}");
        assert!(!report.is_exact || reported + repeats == lost.len() as u64, "{what}: {lost:?} {report:?}");
        let queue = store.queue(QUEUES[0]).unwrap();
        let stored = block_on(store.restore(message(queue, 0, 99_999, 9000), None));
        assert!(matches!(stored, Ok(Enqueued::Stored(_))), "{what}: {stored:?}");
        (report, lost.into_iter().collect())
    }

    fn with(&self, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        change(&mut bytes);
        bytes
    }
}

#[test]
fn every_intact_message_survives_seeded_corruptions() {
    let samples = Sample::both().map(|sample| (sample.written_blocks(), sample));
    let (mut noticed, seeds) = ([0; 5], test_support::seeds::range(300));
    let runs = seeds.end - seeds.start;
    for seed in seeds {
        let mut random = StdRng::seed_from_u64(seed);
        let (written, sample) = samples.choose(&mut random).unwrap();
        let (kind, block) = (seed as usize % noticed.len(), written.choose(&mut random).unwrap() * BLOCK);
        // Half of these hit the structure at the start of a page.
        let at = block + random.random_range(0..if seed % 2 == 0 { 64 } else { BLOCK });
        let (bytes, damaged) = match kind {
            0 => (sample.with(|bytes| bytes[block..block + BLOCK].fill(0)), block..block + BLOCK),
            1 => (sample.with(|bytes| bytes[at] ^= 1 << random.random_range(0..8)), at..at + 1),
            2 => (sample.with(|bytes| bytes.truncate(at)), at..sample.bytes.len()),
            3 => (sample.with(|bytes| random.fill(&mut bytes[at..block + BLOCK.min(at - block + 9)])), at..at + 1),
            _ => {
                let start = *[0, 9, random.random_range(0..320)].choose(&mut random).unwrap();
                let end = start + *[1, 8, 320].choose(&mut random).unwrap();
                (sample.with(|bytes| random.fill(&mut bytes[start..end])), start..end)
            }
        };
        let (report, lost) = sample.check(&bytes, damaged.clone(), &format!("seed {seed}, kind {kind}, {damaged:?}"));
        assert!(kind != 1 || lost.len() <= 1, "seed {seed}: one bit has cost {lost:?}");
        let is_repaired = report.damage.iter().any(|line| line.ends_with("has a flipped bit")) && lost.is_empty();
        noticed[kind] += u64::from(if kind == 1 { is_repaired } else { report.is_damaged() });
    }
    assert!(noticed.iter().all(|count| *count >= runs / 15), "much of the damage hits pages in use: {noticed:?}");
}

/// Random damage seldom hits the few pages that everything else depends on.
#[test]
fn a_zeroed_page_without_messages_causes_no_loss_or_duplicates() {
    for sample in Sample::both() {
        let with_messages: BTreeSet<_> = sample.blocks.values().flatten().collect();
        let mut noticed = BTreeSet::new();
        // Unused parts of a page can have old bytes.
        let has_names = |block: usize| {
            sample.bytes[block * BLOCK..][..400].windows(7).any(|it| it == b"system$" || it == b"history")
        };
        for block in sample.written_blocks().into_iter().filter(|it| !with_messages.contains(it) || has_names(*it)) {
            let damaged = block * BLOCK..(block + 1) * BLOCK;
            let (report, _) =
                sample.check(&sample.with(|bytes| bytes[damaged.clone()].fill(0)), damaged, &block.to_string());
            let names: Vec<_> = report.queues.iter().map(|queue| queue.name.as_str()).collect();
            assert_eq!(
                (report.total(|it| it.messages), names),
                (sample.waiting.len() as u64, vec![QUEUES[1], QUEUES[0], QUEUES[2]])
            );
            noticed.extend(report.damage.iter().map(|line| line.split(':').next().unwrap().to_owned()));
        }
        let parts = ["free-page lists", "list of tables", "the file's header is damaged", "table lives", "table meta"];
        for part in parts.into_iter().chain(["table messages", "table queues", "table slices"]) {
            assert!(noticed.contains(part), "{part} in {noticed:?}");
        }
    }
}

#[test]
fn an_intact_store_has_no_damage_and_a_flipped_slot_bit_loses_no_commit() {
    for sample in Sample::both() {
        let (report, _) = sample.check(&sample.bytes, 0..0, "intact");
        assert!(!report.is_damaged() && report.consequences.is_empty(), "{report:?}");
        sample.check(&sample.with(|bytes| bytes[9] ^= 1), 0..0, "the other slot");
    }
}

#[test]
fn a_lost_message_loses_its_delivery_record_so_that_the_broker_can_replace_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store.redb");
    let store = Store::open(&path, OPTIONS).unwrap();
    let queue = store.queue(QUEUES[1]).unwrap();
    let positions: Vec<Position> = (0..3)
        .map(|number| {
            let record = DeliveryRecord { number, source: 1, fingerprint: [0; 16], flags: 0, kept_id: None };
            let stored = store.store_delivery(NewDelivery::new(
                ProtectedRow(message(queue, 0, number as u32, 9000)),
                "r".into(),
                record,
                None,
                false,
            ));
            block_on(stored).unwrap()
        })
        .collect();
    block_on(store.close(true)).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let is_second = |block: &&mut [u8]| block.windows(8).filter(|window| **window == marker(1)).count() > 400;
    bytes.chunks_mut(BLOCK).filter(is_second).for_each(|block| block.fill(0));
    fs::write(&path, bytes).unwrap();
    StoreFile::lock(&path).unwrap().salvage(&folder.path().join("kept"), NOW, &RecoveryProgress::default()).unwrap();
    let records = Store::open(&path, OPTIONS).unwrap().deliveries().unwrap();
    let records: Vec<_> = records.iter().map(|(record, row)| (record.number, row.map(|row| row.1))).collect();
    assert_eq!(records, [(0, Some(positions[0])), (2, Some(positions[2]))]);
}

/// Zeroes the blocks that contain `bytes`, and salvages the store.
fn salvage_without(path: &Path, bytes: &[u8]) -> (Report, Store) {
    let mut file = fs::read(path).unwrap();
    file.chunks_mut(BLOCK).filter(|block| block.windows(bytes.len()).any(|it| it == bytes)).for_each(|it| it.fill(0));
    fs::write(path, file).unwrap();
    let report =
        StoreFile::lock(path).unwrap().salvage(&path.with_extension("kept"), NOW, &RecoveryProgress::default());
    (report.unwrap(), Store::open(path, OPTIONS).unwrap())
}

/// Builds a store in which message 1 was added and removed in one epoch, and message 2 is queued in the next. All old
/// pages are preserved.
fn with_two_epochs(path: &Path, queue: &str) {
    let store = Store::open(path, OPTIONS).unwrap();
    let (queue, _pin) = (store.queue(queue).unwrap(), store.pin().unwrap());
    for number in [1, 2] {
        let gone = store.reader(queue).next(9, usize::MAX).unwrap().iter().map(|it| it.position).collect();
        block_on(store.remove(queue, gone)).unwrap();
        block_on(store.begin_life(NOW - 100 + number)).unwrap();
        block_on(store.restore(message(queue, 0, number, 100), None)).unwrap();
    }
    block_on(store.begin_life(NOW - 50)).unwrap();
    let crashed = fs::read(path).unwrap();
    block_on(store.close(true)).unwrap();
    fs::write(path, crashed).unwrap();
}

#[test]
fn an_old_copy_is_reported_as_a_duplicate_unless_its_sequence_number_would_collide() {
    for (queue, expected) in [(QUEUES[0], (1, 0)), (QUEUES[1], (0, 1))] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        with_two_epochs(&path, queue);
        let (report, _) = salvage_without(&path, &marker(2));
        assert_eq!((report.total(|it| it.may_repeat), report.total(|it| it.lost)), expected, "{queue}");
    }
}

#[test]
fn a_lost_queue_name_is_recovered_from_the_sidecar_file_or_generated() {
    for (has_names, expected) in [(true, QUEUES[0]), (false, r"private$\salvaged-1")] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("store.redb");
        with_two_epochs(&path, QUEUES[0]);
        if !has_names {
            fs::remove_file(path.with_extension("queues")).unwrap();
        }
        let (_, store) = salvage_without(&path, QUEUES[0].as_bytes());
        assert!(contents(&store)[expected].iter().map(number_of).eq([2]));
    }
}

#[test]
fn waiting_messages_get_a_new_epoch_when_the_epoch_table_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store.redb");
    with_two_epochs(&path, QUEUES[1]);
    let (report, store) = salvage_without(&path, &(NOW - 50).to_le_bytes());
    assert!(report.consequences.iter().any(|line| line.contains("new sequence numbers")), "{report:?}");
    assert_eq!(block_on(store.begin_life(NOW)).unwrap()[0], (0, NOW + 1));
}

#[test]
fn a_pinned_store_is_copied_consistently_while_it_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store.redb");
    let store = Store::open(&path, OPTIONS).unwrap();
    let queue = store.queue(QUEUES[0]).unwrap();
    let batch = |first: u32| NewMessage {
        companions: (first + 1..first + 20).map(|number| message(queue, 0, number, 2300)).collect(),
        ..message(queue, 0, first, 2300)
    };
    for round in 0..50 {
        block_on(store.restore(batch(20 * round), None)).unwrap();
    }
    assert!(matches!(StoreFile::lock(&path), Err(StoreError::InUse { .. })));
    let (pin, meter) = (store.pin().unwrap(), RecoveryProgress::default());
    let file = StoreFile::pinned(&path).unwrap();
    let survey = file.survey(&meter).unwrap();
    // Every page of that commit is freed, and would be reused.
    for round in 50..150 {
        let oldest = store.reader(queue).next(20, usize::MAX).unwrap().iter().map(|it| it.position).collect();
        block_on(store.remove_with(queue, oldest, vec![batch(20 * round)])).unwrap();
    }
    let copy = folder.path().join("copy.redb");
    let report = rebuild(&survey, &file.create_like(&copy).unwrap(), CopyPurpose::Backup).unwrap();
    assert!(pin.is_held() && !report.is_damaged(), "{report:?}");
    let copied = contents(&Store::open(&copy, OPTIONS).unwrap());
    assert!(copied[QUEUES[0]].iter().map(number_of).eq(0..1000));
    block_on(store.close(true)).unwrap();
    assert!(!pin.is_held() && StoreFile::lock(&path).is_ok(), "a pin does not keep the file locked");
}
