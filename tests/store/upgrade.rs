//! Stores of earlier versions are read completely and in order. Stores of later versions are not modified.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use mqbridge::internals::store::{
    BrokerMessageKey, Enqueued, NewMessage, SequenceKey, Store, StoreOptions, StoredMessage,
};
use msmq::wire::{DeliveryMode, Frame, Guid, MessageId, Packet, UserMessage};
use sha2::{Digest, Sha256};
use test_support::hex;
use test_support::upgrade_fixtures::{STATES, manifest, unpack};

use crate::harness::memory_store::{MemoryDisk, SeededRng, block_on, message, options, read_all, submit};

/// Unpacks the named fixture and returns its folder and the store's path.
fn unpacked(name: &str) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    unpack(name, directory.path());
    let store = directory.path().join("state/store.redb");
    (directory, store)
}

fn decoded(stored: &StoredMessage) -> UserMessage {
    match Packet::decode(&Frame::new(stored.frame.clone()).unwrap()).unwrap() {
        Packet::User(message) => *message,
        other => panic!("{other:?}"),
    }
}

/// Formats a message as a line of the manifest.
fn described(stored: &StoredMessage) -> String {
    let message = decoded(stored);
    let delivery = match message.delivery {
        DeliveryMode::Express => "express",
        DeliveryMode::Recoverable => "recoverable",
        DeliveryMode::Transactional(_) => "transactional",
    };
    let (class, reason) = stored.reason.as_ref().map_or((0, ""), |why| (why.class, why.reason.as_str()));
    let body = &message.properties.body;
    let hash = hex::encode(&Sha256::digest(body));
    let (id, priority) = (message.id(), stored.position.priority());
    format!("{id}\t{priority}\t{delivery}\t{}\t{hash}\t{class:#06x}\t{reason}", body.len())
}

/// Returns options with a duplicate history that never expires, so that the fixtures' age does not matter.
fn state() -> StoreOptions {
    StoreOptions { history_lifetime: std::time::Duration::from_secs(1 << 40), ..options() }
}

fn meta(path: &Path) -> BTreeMap<String, u64> {
    let database = redb::Database::open(path).unwrap();
    let transaction = redb::ReadableDatabase::begin_read(&database).unwrap();
    let table = transaction.open_table(redb::TableDefinition::<&str, u64>::new("meta")).unwrap();
    let rows = redb::ReadableTable::iter(&table).unwrap().map(Result::unwrap);
    rows.map(|(key, value)| (key.value().to_owned(), value.value())).collect()
}

#[test]
fn every_message_of_every_earlier_version_is_there_in_its_order() {
    for (name, was_stopped_in_order) in STATES {
        let (_directory, path) = unpacked(name);
        let written_by = meta(&path)["version"];
        assert!(name.starts_with(&format!("format-{written_by}")));
        let store = Store::open(&path, state()).unwrap();
        let expected = manifest(name);
        assert!(expected.values().map(Vec::len).sum::<usize>() >= 252);
        let queues: Vec<String> = store.queues().into_iter().map(|(queue, _)| queue).collect();
        for (queue, messages) in &expected {
            assert!(queues.contains(queue), "{name}: {queue} in {queues:?}");
            let queue = store.queue(queue).unwrap();
            let stored = read_all(&store, queue);
            assert_eq!(&stored.iter().map(described).collect::<Vec<_>>(), messages, "{name}");
            assert_eq!(store.depth(queue).messages, messages.len() as u64);
            assert_eq!(store.depth(queue).bytes, stored.iter().map(|stored| stored.frame.len() as u64).sum::<u64>());
            assert!(stored.iter().all(|stored| stored.may_be_repeated != was_stopped_in_order), "{name}");
        }
        for dead in read_all(&store, store.queue("system$;deadletter").unwrap()) {
            let (why, number) = (dead.reason.clone().unwrap(), u64::from(decoded(&dead).id().ordinal));
            assert_eq!((why.origin.as_str(), why.at), (r"private$\orders", 1_796_025_600 + 1000 + number));
            assert_eq!(dead.received_at, 1_796_025_600 + number);
        }
        block_on(store.close(true)).unwrap();
        drop(store);
        assert_eq!(meta(&path)["version"], 5, "{name}: an earlier version must not open it any more");
        // Check again after the conversion.
        let store = Store::open(&path, state()).unwrap();
        for (queue, messages) in &expected {
            let stored = read_all(&store, store.queue(queue).unwrap());
            assert_eq!(&stored.iter().map(described).collect::<Vec<_>>(), messages, "{name}");
        }
    }
}

#[test]
fn a_kill_or_a_power_loss_at_any_point_of_a_conversion_leaves_a_whole_store() {
    for name in ["format-1", "format-2"] {
        let (_directory, path) = unpacked(name);
        let (original, expected) = (MemoryDisk::with(fs::read(path).unwrap()), manifest(name));
        let is_converted = |operations: u64| {
            let disk = original.copy();
            disk.die_in(operations);
            let is_converted = Store::open_on(disk.clone(), state()).is_ok();
            for found in [disk.copy(), disk.after_power_loss(&mut SeededRng(operations))] {
                let store = Store::open_on(found, state()).unwrap();
                for (queue, messages) in &expected {
                    let stored = read_all(&store, store.find(queue).unwrap());
                    assert_eq!(&stored.iter().map(described).collect::<Vec<_>>(), messages, "{name}, {operations}");
                }
            }
            is_converted
        };
        let operations = (0..500).position(is_converted);
        assert!(operations > Some(4), "{name}: the conversion took {operations:?} operations");
    }
}

#[test]
fn the_duplicate_history_of_earlier_versions_is_kept() {
    for (name, _) in STATES {
        let (_directory, path) = unpacked(name);
        let store = Store::open(&path, state()).unwrap();
        let orders = store.queue(r"private$\orders").unwrap();
        let source = |machine: u8| format!("{machine:08x}-aaaa-4bbb-8ccc-ddddeeeeffff").parse::<Guid>().unwrap();
        let again = |machine, ordinal| {
            let duplicate_key = Some(MessageId { source: source(machine), ordinal });
            submit(&store, NewMessage { duplicate_key, ..message(orders, 3, "again") }).unwrap()
        };
        // Queued messages and dead letters.
        for ordinal in [1, 77, 150, 201, 212] {
            assert_eq!(again(7, ordinal), Enqueued::Duplicate, "{name}: {ordinal}");
        }
        assert!(matches!(again(7, 151), Enqueued::Stored(_)), "{name}");
        if name.starts_with("format-1") {
            // Messages that were already forwarded.
            for ordinal in [1, 10, 11, 100] {
                assert_eq!(again(8, ordinal), Enqueued::Duplicate, "{name}: {ordinal}");
            }
            assert!(matches!(again(8, 101), Enqueued::Stored(_)), "{name}");
        } else {
            let key = SequenceKey { source: source(8), destination: *b"a destination 16" };
            let (_, state) = *store.sequences().unwrap().iter().find(|(known, _)| *known == key).unwrap();
            assert_eq!((state.last.number, state.last.id.ordinal), (100, 1), "it goes on behind what was taken");
        }
        if name != "format-1" {
            let foreign = |key: u8| {
                let foreign = Some(BrokerMessageKey { key: [key; 16], may_be_repeated: true });
                submit(&store, NewMessage { foreign, ..message(orders, 3, "again") }).unwrap()
            };
            assert_eq!((foreign(1), foreign(20)), (Enqueued::Duplicate, Enqueued::Duplicate), "{name}");
            assert!(matches!(foreign(21), Enqueued::Stored(_)), "{name}");
            let marks: Vec<u8> = read_all(&store, orders).iter().map(|stored| stored.marks).collect();
            assert!([1, 2, 3].iter().all(|mark| marks.contains(mark)), "{name}: what was proven of them stays proven");
            assert_eq!(block_on(store.take_ordinals(1)).unwrap(), 501, "{name}: no number is given twice");
        }
    }
}

#[test]
fn a_store_of_a_later_version_keeps_its_messages_and_its_version() {
    let (_directory, path) = unpacked("format-2-early");
    let database = redb::Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    let table = redb::TableDefinition::<&str, u64>::new("meta");
    transaction.open_table(table).unwrap().insert("version", 6).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let (rows, written) = (meta(&path), Bytes::from(fs::read(&path).unwrap()));
    for _ in 0..2 {
        let error = Store::open(&path, options()).unwrap_err().to_string();
        assert!(
            error.contains(
                "the file was written by a later version of mqbridge, in format 6; this version reads format 5"
            ),
            "{error}"
        );
    }
    assert_eq!(meta(&path), rows);
    let now = fs::read(&path).unwrap();
    assert_eq!(now.len(), written.len());
    // With the version number restored, all messages are readable.
    let database = redb::Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    transaction.open_table(table).unwrap().insert("version", 2).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let store = Store::open(&path, options()).unwrap();
    for (queue, messages) in manifest("format-2-early") {
        let stored = read_all(&store, store.queue(&queue).unwrap());
        assert_eq!(stored.iter().map(described).collect::<Vec<_>>(), messages);
    }
}
