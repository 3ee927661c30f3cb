//! Store guarantees beyond those of `model.rs`, which covers order, limits, quotas, restarts and duplicates.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use mqbridge::internals::store::{Depth, Enqueued, NewMessage, SetAside, Store, StoreError, StoreOptions};

use crate::harness::memory_store::{
    LIFETIME, MemoryDisk, NOW, SeededRng, block_on, frames, id, memory, message, options, put, read_all, stored,
    submit, submit_all, submit_together,
};
use crate::harness::moves::Moves;

fn expect_stored(outcome: &Result<Enqueued, StoreError>) {
    stored(outcome);
}

fn aside(origin: &str) -> SetAside {
    SetAside { origin: origin.to_owned(), class: 0x8003, reason: "refused: no such exchange".to_owned(), at: NOW + 1 }
}

// --- Order

#[test]
fn messages_are_read_by_priority_and_then_by_arrival() {
    let (_, store, queue) = memory();
    for (priority, frame) in [(3, "a"), (0, "b"), (7, "c"), (3, "d"), (7, "e"), (0, "f"), (5, "g")] {
        put(&store, message(queue, priority, frame));
    }
    assert_eq!(frames(&read_all(&store, queue)), [b"c", b"e", b"g", b"a", b"d", b"b", b"f"]);
    let priorities: Vec<u8> = read_all(&store, queue).iter().map(|read| read.position.priority()).collect();
    assert_eq!(priorities, [7, 7, 5, 3, 3, 0, 0]);
}

// --- Durability

#[test]
fn stored_messages_survive_a_restart() {
    let (disk, store, queue) = memory();
    let other = store.queue("Other").unwrap();
    let first = put(&store, message(queue, 3, "first"));
    put(&store, message(queue, 4, "second"));
    put(&store, message(other, 3, "third"));
    block_on(store.remove(queue, vec![first])).unwrap();
    drop(store);
    let store = Store::open_on(disk, options()).unwrap();
    assert_eq!(store.queues(), [("Other".to_owned(), other), (r"private$\orders".to_owned(), queue)]);
    assert_eq!(store.queue("OTHER"), Ok(other));
    let read = read_all(&store, queue);
    assert_eq!(frames(&read), [b"second"]);
    assert_eq!(read[0].received_at, NOW);
    assert_eq!(read[0].reason, None);
    assert_eq!(store.depth(queue), Depth { messages: 1, bytes: 6 });
    assert_eq!(store.depth(other), Depth { messages: 1, bytes: 5 });
    assert_eq!(store.total_depth(), Depth { messages: 2, bytes: 11 });
    assert_eq!(store.oldest(queue), Ok(Some(NOW)));
}

#[test]
fn frames_of_any_length_come_back_byte_for_byte() {
    let (disk, store, queue) = memory();
    let mut random = SeededRng(1);
    let mut lengths = vec![0, 1, 100, 1024, 300_000, 4 << 20];
    // Test the lengths around each point where the slicing changes.
    for page in [2048, 4096, 8192, 16_384, 32_768, 65_536, 131_072] {
        lengths.extend((page - 120)..(page + 8));
    }
    let sent: Vec<Vec<u8>> = lengths.iter().map(|length| random.bytes(*length)).collect();
    for chunk in sent.chunks(32) {
        for outcome in submit_all(&store, chunk.iter().map(|frame| message(queue, 3, frame.clone())).collect()) {
            stored(&outcome);
        }
    }
    assert!(frames(&read_all(&store, queue)) == sent, "while it is open");
    drop(store);
    let store = Store::open_on(disk, options()).unwrap();
    let read = read_all(&store, queue);
    assert!(frames(&read) == sent, "after a restart");
    assert_eq!(store.depth(queue).bytes, lengths.iter().sum::<usize>() as u64);
    block_on(store.remove(queue, read.iter().map(|read| read.position).collect())).unwrap();
    assert_eq!(store.depth(queue), Depth::default());
}

/// Returns the disk space allocated to a file.
fn on_disk(path: &Path) -> u64 {
    fs::metadata(path).unwrap().blocks() * 512
}

#[test]
fn the_file_does_not_grow_to_twice_the_data_and_is_used_again() {
    let directory = tempfile::tempdir().unwrap();
    for length in [1024, 2100, 5000, 70_000, 4 << 20] {
        let path = directory.path().join(format!("{length}.redb"));
        let store = Store::open(&path, options()).unwrap();
        let queue = store.queue("q").unwrap();
        let frame = bytes::Bytes::from(SeededRng(length as u64).bytes(length));
        let count = (16 << 20) / length;
        let fill = || {
            let messages: Vec<_> = (0..count).map(|_| message(queue, 3, frame.clone())).collect();
            submit_all(&store, messages).iter().for_each(expect_stored);
        };
        fill();
        let at_first = on_disk(&path);
        let percent = at_first * 100 / (count * length) as u64;
        println!("{length} bytes: {percent} % on disk");
        assert!(percent < 175, "{length} bytes take {percent} % on disk");
        for _ in 0..2 {
            let positions = read_all(&store, queue).iter().map(|read| read.position).collect();
            block_on(store.remove(queue, positions)).unwrap();
            fill();
        }
        let later = on_disk(&path);
        assert!(later < at_first + at_first / 2, "{length} bytes: {at_first} at first, {later} in the end");
    }
}

#[test]
fn only_the_owner_can_access_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store.redb");
    let _store = Store::open(&path, options()).unwrap();
    assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
}

// --- Removal and moving

#[test]
fn a_message_set_aside_keeps_its_frame_and_says_why() {
    let (disk, store, queue) = memory();
    let failed = store.queue(r"private$\orders;failed").unwrap();
    let frame = SeededRng(5).bytes(100_000);
    let bad = put(&store, message(queue, 5, frame.clone()));
    put(&store, message(queue, 5, "good"));
    block_on(store.set_aside(queue, bad, failed, aside(r"private$\orders"))).unwrap();
    assert_eq!(frames(&read_all(&store, queue)), [b"good"]);
    assert_eq!(store.depth(failed), Depth { messages: 1, bytes: 100_000 });
    assert_eq!(store.depth(queue), Depth { messages: 1, bytes: 4 });
    drop(store);

    let store = Store::open_on(disk, options()).unwrap();
    let [set_aside] = &read_all(&store, failed)[..] else { panic!("there is one") };
    assert!(set_aside.frame == frame);
    assert_eq!(set_aside.reason, Some(aside(r"private$\orders")));
    assert_eq!(set_aside.position.priority(), 5);
    assert_eq!(set_aside.received_at, NOW);
    // Repeat the request, as after a lost reply.
    block_on(store.set_aside(queue, bad, failed, aside("again"))).unwrap();
    assert_eq!(store.depth(failed).messages, 1);

    block_on(store.requeue(failed, set_aside.position, queue)).unwrap();
    let read = read_all(&store, queue);
    assert_eq!(read.len(), 2);
    assert!(read[1].frame == frame, "it goes to the end of the queue");
    assert_eq!(read[1].reason, None);
    block_on(store.remove(queue, vec![read[1].position])).unwrap();
    assert_eq!(store.total_depth(), Depth { messages: 1, bytes: 4 });
}

// --- Duplicates

#[test]
fn duplicates_are_detected_by_source_and_ordinal_even_within_a_batch() {
    let (_, store, queue) = memory();
    let keyed = |source, ordinal, frame: &'static str| {
        let mut message = message(queue, 3, frame);
        message.duplicate_key = Some(id(source, ordinal));
        message
    };
    let commits = store.commits();
    let outcomes = submit_together(
        &store,
        vec![keyed(1, 7, "a"), keyed(1, 7, "a"), keyed(2, 7, "b"), keyed(1, 8, "c"), keyed(1, 7, "a")],
    );
    assert_eq!(store.commits(), commits + 1);
    let told: Vec<bool> = outcomes.iter().map(|outcome| outcome == &Ok(Enqueued::Duplicate)).collect();
    assert_eq!(told, [false, true, false, false, true]);
    assert_eq!(frames(&read_all(&store, queue)), [b"a", b"b", b"c"]);
    assert_eq!(submit(&store, keyed(2, 7, "b")), Ok(Enqueued::Duplicate));
    assert_eq!(store.commits(), commits + 1, "nothing has changed");
    stored(&submit(&store, keyed(2, 8, "d")));
    // Messages without a duplicate key are not checked here.
    put(&store, message(queue, 3, "e"));
    put(&store, message(queue, 3, "e"));
}

#[test]
fn a_history_entry_expires_one_lifetime_after_its_last_arrival() {
    let (disk, store, queue) = memory();
    let at = |received_at| {
        let mut message = message(queue, 3, "a");
        message.duplicate_key = Some(id(1, 7));
        message.received_at = received_at;
        message
    };
    stored(&submit(&store, at(NOW)));
    assert_eq!(submit(&store, at(NOW + LIFETIME)), Ok(Enqueued::Duplicate));
    // The extended lifetime is persisted.
    drop(store);
    let store = Store::open_on(disk.clone(), options()).unwrap();
    assert_eq!(block_on(store.expire_history(NOW + 2 * LIFETIME)), Ok(0));
    assert_eq!(submit(&store, at(NOW + 2 * LIFETIME)), Ok(Enqueued::Duplicate));
    stored(&submit(&store, at(NOW + 3 * LIFETIME + 1)));
    assert_eq!(block_on(store.expire_history(NOW + 4 * LIFETIME + 2)), Ok(1));
    drop(store);
    let store = Store::open_on(disk, options()).unwrap();
    stored(&submit(&store, at(NOW + 3 * LIFETIME + 2)));
}

#[test]
fn a_message_that_was_not_stored_is_not_remembered() {
    let (_, store, queue) = memory();
    let mut new = message(queue, 3, "abc");
    new.duplicate_key = Some(id(1, 7));
    let mut refused = new.clone();
    refused.queue_quota = 2;
    assert_eq!(submit(&store, refused), Err(StoreError::QueueFull { used: 0, quota: 2 }));
    stored(&submit(&store, new));
}

#[test]
fn the_history_keeps_the_newest_rows() {
    let disk = MemoryDisk::new();
    let options = StoreOptions { history_rows: 10, ..options() };
    let store = Store::open_on(disk.clone(), options).unwrap();
    let queue = store.queue("q").unwrap();
    let keyed = |ordinal: u32| {
        let mut message = message(queue, 3, "a");
        message.duplicate_key = Some(id(1, ordinal * 2));
        message
    };
    submit_all(&store, (0..50).map(keyed).collect()).iter().for_each(expect_stored);
    drop(store);
    let store = Store::open_on(disk, options).unwrap();
    for ordinal in 40..50 {
        assert_eq!(submit(&store, keyed(ordinal)), Ok(Enqueued::Duplicate), "{ordinal}");
    }
    stored(&submit(&store, keyed(39)));
}

// --- Quotas

/// The quota is checked when the request is executed, so a concurrent move between the two queues does not change the
/// total.
#[test]
fn messages_moved_to_a_queue_that_shares_the_quota_still_count() {
    let (_, store, queue) = memory();
    let sent = store.queue("sent").unwrap();
    let next = || NewMessage { queue_quota: 1000, counts_too: Some(sent), ..message(queue, 3, vec![0; 100]) };
    let positions: Vec<_> = submit_together(&store, (0..10).map(|_| next()).collect()).iter().map(stored).collect();
    // Submit all moves at once, so that no intermediate state is visible.
    let shifts: Vec<_> = positions.into_iter().map(|position| store.shift(queue, position, sent)).collect();
    assert_eq!(submit(&store, next()), Err(StoreError::QueueFull { used: 1000, quota: 1000 }));
    for shift in shifts {
        block_on(shift).unwrap();
    }
    assert_eq!((store.depth(queue).bytes, store.depth(sent).bytes), (0, 1000));
    assert_eq!(submit(&store, next()), Err(StoreError::QueueFull { used: 1000, quota: 1000 }));
    block_on(store.remove(sent, read_all(&store, sent)[..3].iter().map(|read| read.position).collect())).unwrap();
    let outcomes = submit_together(&store, (0..4).map(|_| next()).collect());
    outcomes[..3].iter().for_each(expect_stored);
    assert_eq!(outcomes[3], Err(StoreError::QueueFull { used: 1000, quota: 1000 }));
}

// --- Redelivery after a crash

// --- Acknowledgments and ordinals

/// The operation that is committed together with an acknowledgment.
#[derive(Clone, Copy, Debug)]
enum AcknowledgedOperation {
    Stored,
    Removed,
    SetAside,
}

#[test]
fn an_acknowledgment_is_committed_atomically_with_its_operation() {
    for fate in [AcknowledgedOperation::Stored, AcknowledgedOperation::Removed, AcknowledgedOperation::SetAside] {
        let (mut with, mut without) = (0, 0);
        for seed in 0..120 {
            let mut random = SeededRng(seed);
            let (disk, store, queue) = memory();
            let acknowledgments = store.queue("acknowledgments").unwrap();
            let failed = store.queue("failed").unwrap();
            let first = put(&store, message(queue, 3, "first"));
            disk.die_in(seed / 2);
            let acknowledgment = vec![message(acknowledgments, 3, "acknowledgment")];
            // The power may have failed, so check only what is on disk afterwards.
            let told = match fate {
                AcknowledgedOperation::Stored => {
                    let second = NewMessage { companions: acknowledgment, ..message(queue, 3, "second") };
                    submit(&store, second).map(drop)
                }
                AcknowledgedOperation::Removed => block_on(store.remove_with(queue, vec![first], acknowledgment)),
                AcknowledgedOperation::SetAside => block_on(store.move_with(
                    queue,
                    first,
                    failed,
                    mqbridge::internals::store::Reason::Set(aside("q")),
                    acknowledgment,
                )),
            };
            let found = disk.after_power_loss(&mut random);
            drop(store);
            let store = Store::open_on(found, options()).unwrap();
            let happened = match fate {
                AcknowledgedOperation::Stored => store.depth(queue).messages == 2,
                AcknowledgedOperation::Removed => store.depth(queue).messages == 0,
                AcknowledgedOperation::SetAside => store.depth(failed).messages == 1,
            };
            assert_eq!(store.depth(acknowledgments).messages == 1, happened, "{fate:?}, seed {seed}");
            assert!(happened || told.is_err(), "{fate:?}, seed {seed}: it was said to have happened");
            *if happened { &mut with } else { &mut without } += 1;
        }
        println!("{fate:?}: {with} happened, {without} did not");
        assert!(with > 0 && without > 0, "{fate:?}: {with} happened, {without} did not");
    }
}

#[test]
fn what_is_not_stored_is_not_acknowledged() {
    let (_, store, queue) = memory();
    let acknowledgments = store.queue("acknowledgments").unwrap();
    let mut new = NewMessage {
        duplicate_key: Some(id(1, 7)),
        companions: vec![message(acknowledgments, 3, "acknowledgment")],
        ..message(queue, 3, "order")
    };
    put(&store, new.clone());
    assert_eq!(submit(&store, new.clone()), Ok(Enqueued::Duplicate));
    (new.duplicate_key, new.queue_quota) = (None, 0);
    submit(&store, new).unwrap_err();
    assert_eq!(store.depth(acknowledgments).messages, 1, "neither a duplicate nor what is refused");
}

#[test]
fn an_ordinal_is_never_given_twice() {
    let mut given = std::collections::BTreeSet::new();
    let mut disk = MemoryDisk::new();
    for round in 0..60 {
        let mut random = SeededRng(round);
        let store = Store::open_on(disk.clone(), options()).unwrap();
        disk.die_in(random.below(120) as u64);
        for _ in 0..5 {
            let count = 1 + random.below(9) as u32;
            let Ok(first) = block_on(store.take_ordinals(count)) else { break };
            assert!(first > 0);
            for ordinal in first..first + count {
                assert!(given.insert(ordinal), "{ordinal} is given again in round {round}");
            }
        }
        let found = disk.after_power_loss(&mut random);
        drop(store);
        disk = found;
    }
    println!("{} ordinals", given.len());
    assert!(given.len() > 200, "only {} were given", given.len());
}
