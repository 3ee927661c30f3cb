//! Dropping queues is atomic, applies only to empty queues and never causes a number to be reused.

use mqbridge::internals::store::{QueueId, Store, StoreError};

use crate::harness::memory_store::{block_on, message, options, put, submit};

fn drop_unused(store: &Store, queues: &[QueueId]) -> bool {
    block_on(store.drop_queues(queues.to_vec(), Box::new(|| true))).unwrap()
}

#[test]
fn only_empty_unused_queues_are_dropped_atomically() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store.redb");
    let store = Store::open(&path, options()).unwrap();
    let [kept, one, two] = ["kept", "one", "two"].map(|name| store.queue(name).unwrap());
    put(&store, message(two, 3, "x"));
    assert!(!drop_unused(&store, &[one, two]), "two has a message");
    assert!(!block_on(store.drop_queues(vec![one], Box::new(|| false))).unwrap(), "it is used");
    assert_eq!(store.queues().len(), 3);
    assert!(drop_unused(&store, &[one]));
    assert_eq!((store.find("one"), store.find("two")), (None, Some(two)));
    assert!(!drop_unused(&store, &[one]), "it is not there any more");
    assert!(
        matches!(submit(&store, message(one, 3, "lost")).unwrap_err(), StoreError::NoSuchQueue(queue) if queue == one)
    );
    let again = store.open_queue("one").unwrap();
    assert!(again != one && again != kept && again != two, "whoever has the old number means no other queue");
    put(&store, message(again, 3, "y"));
    block_on(store.close(false)).unwrap();
    let store = Store::open(&path, options()).unwrap();
    assert_eq!(store.queues().len(), 3);
    assert_eq!(store.depth(store.find("one").unwrap()).messages, 1);
}

/// The arrival counter is restored from the queues' rows, and the queue with the highest number may be dropped.
#[test]
fn arrival_numbers_are_not_reused_after_a_queue_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store.redb");
    let store = Store::open(&path, options()).unwrap();
    let kept = store.queue("kept").unwrap();
    let busy = store.queue("busy").unwrap();
    let mut last = None;
    for _ in 0..50 {
        let position = put(&store, message(busy, 3, "x"));
        block_on(store.remove(busy, vec![position])).unwrap();
        last = Some(position.arrival());
    }
    assert!(!drop_unused(&store, &[kept, busy]), "one must be left that remembers");
    assert!(drop_unused(&store, &[busy]));
    block_on(store.close(false)).unwrap();
    let store = Store::open(&path, options()).unwrap();
    let position = put(&store, message(store.find("kept").unwrap(), 3, "y"));
    assert!(Some(position.arrival()) > last);
}
