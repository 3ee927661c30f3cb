//! Transfers between queues keep the order, respect quotas and are atomic under power loss.

use mqbridge::internals::store::{
    Enqueued, IfFull, Position, QueueId, Reason, RetentionQueue, SetAside, Store, StoreError, Transfer, TransferItem,
};

use crate::harness::memory_store::{MemoryDisk, NOW, SeededRng, block_on, frames, message, options, put, read_all};

fn why(reason: &str) -> SetAside {
    SetAside { origin: "a".to_owned(), class: 0xC004, reason: reason.to_owned(), at: NOW }
}

fn transfer(from: QueueId, to: QueueId, positions: &[Position]) -> Transfer {
    let item = |position: &Position| TransferItem { position: *position, is_repeat: false, companions: Vec::new() };
    let items = positions.iter().map(item).collect();
    Transfer { from, to, items, reason: Reason::KeepOr(why("moved")), quota: u64::MAX, if_full: IfFull::Stop }
}

/// Stores a mix of small and sliced messages with two priorities.
fn some(store: &Store, queue: QueueId) -> Vec<Position> {
    let sizes = [10, 3000, 5000, 70_000, 1, 20_000];
    (0..).zip(sizes).map(|(number, size)| put(store, message(queue, 3 + number % 2, vec![number; size]))).collect()
}

#[test]
fn order_frames_marks_and_times_stay_and_reasons_are_kept() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|name| store.queue(name).unwrap());
    some(&store, a);
    let mut marked = message(a, 3, &b"marked"[..]);
    marked.marks = 0xA;
    marked.received_at = NOW - 5;
    put(&store, marked);
    let before = read_all(&store, a);
    let positions: Vec<_> = before.iter().map(|message| message.position).collect();
    let moved = block_on(store.transfer(transfer(a, b, &positions))).unwrap();
    assert_eq!((moved.moved, moved.removed, moved.stopped), (positions, 0, None));
    let there = read_all(&store, b);
    assert_eq!(frames(&there), frames(&before));
    for (now, then) in there.iter().zip(&before) {
        assert_eq!((now.marks, now.received_at, now.may_be_repeated), (then.marks, then.received_at, false));
        assert_eq!(now.reason, Some(why("moved")));
    }
    // A second move keeps the first reason, and a move back to an ordinary queue clears it.
    let positions: Vec<_> = there.iter().map(|message| message.position).collect();
    let again = Transfer { reason: Reason::KeepOr(why("again")), ..transfer(b, c, &positions) };
    block_on(store.transfer(again)).unwrap();
    let there = read_all(&store, c);
    assert!(there.iter().all(|message| message.reason == Some(why("moved"))));
    let positions: Vec<_> = there.iter().map(|message| message.position).collect();
    block_on(store.transfer(Transfer { reason: Reason::None, ..transfer(c, a, &positions) })).unwrap();
    let back = read_all(&store, a);
    assert_eq!(frames(&back), frames(&before));
    assert!(back.iter().all(|message| message.reason.is_none()));
    assert_eq!((store.depth(b).messages, store.depth(c).bytes), (0, 0));
}

#[test]
fn a_transfer_skips_removed_messages_and_stops_at_the_quota() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let [a, b] = ["a", "b"].map(|name| store.queue(name).unwrap());
    let positions: Vec<_> = (0..4_u8).map(|number| put(&store, message(a, 3, vec![number; 1000]))).collect();
    block_on(store.remove(a, vec![positions[1]])).unwrap();
    let companions = |number: u8| vec![message(a, 0, vec![number; 3])];
    let mut order = Transfer { quota: 2500, ..transfer(a, b, &positions) };
    for (number, item) in (10..).zip(&mut order.items) {
        item.companions = companions(number);
    }
    let done = block_on(store.transfer(order)).unwrap();
    assert_eq!(done.moved, [positions[0], positions[2]]);
    assert_eq!(done.stopped, Some(StoreError::QueueFull { used: 2000, quota: 2500 }));
    assert_eq!(frames(&read_all(&store, b)), [&[0; 1000][..], &[2; 1000]]);
    let left = read_all(&store, a);
    assert_eq!(
        frames(&left),
        [&[3; 1000][..], &[10; 3], &[12; 3]],
        "companions of what was moved, and of nothing else"
    );
    let rest = Transfer { quota: 2500, if_full: IfFull::Remove, ..transfer(a, b, &positions) };
    let done = block_on(store.transfer(rest)).unwrap();
    assert_eq!((done.moved, done.removed, done.stopped), (Vec::new(), 1, None));
    assert_eq!((store.depth(a).messages, store.depth(b).messages), (2, 2));
}

#[test]
fn a_journal_keeps_what_fits_and_all_messages_are_removed() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let [a, journal] = ["a", "a;journal"].map(|name| store.queue(name).unwrap());
    let positions: Vec<_> = (0..5_u8).map(|number| put(&store, message(a, 3, vec![number; 10_000]))).collect();
    let keep = Some(RetentionQueue { queue: journal, quota: 35_000 });
    let not_kept = block_on(store.remove_keeping(a, positions.clone(), Vec::new(), keep)).unwrap();
    assert_eq!((not_kept, store.depth(a).messages), (2, 0));
    let kept = read_all(&store, journal);
    assert_eq!(kept.iter().map(|message| message.frame[0]).collect::<Vec<_>>(), [0, 1, 2]);
    assert!(kept.iter().all(|message| message.may_be_repeated && message.reason.is_none()));
    // Repeat the request, as after a commit that reported failure but succeeded.
    assert_eq!(block_on(store.remove_keeping(a, positions, Vec::new(), keep)).unwrap(), 0);
    assert_eq!(store.depth(journal).messages, 3);
}

#[test]
fn a_snapshot_is_unaffected_by_later_changes() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let a = store.queue("a").unwrap();
    let old = |number: u8, priority| put(&store, message(a, priority, vec![number]));
    let first = old(1, 3);
    old(2, 3);
    old(3, 0);
    let mut snapshot = store.snapshot(a).unwrap();
    for (number, priority) in [(10, 7), (11, 3), (12, 0)] {
        put(&store, message(a, priority, vec![number]));
    }
    block_on(store.remove(a, vec![first])).unwrap();
    let mut given = Vec::new();
    loop {
        let messages = snapshot.next(1, usize::MAX).unwrap();
        if messages.is_empty() {
            break;
        }
        given.extend(messages.iter().map(|message| message.frame[0]));
    }
    assert_eq!(given, [2, 3]);
    let empty = store.queue("b").unwrap();
    let mut snapshot = store.snapshot(empty).unwrap();
    put(&store, message(empty, 3, vec![1]));
    assert!(snapshot.next(10, usize::MAX).unwrap().is_empty());
}

#[test]
fn restored_messages_keep_their_reason_and_stop_at_the_quota() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let a = store.queue("a").unwrap();
    let stream = mqbridge::internals::store::Stream::new();
    let restored: Vec<_> = [(1_u8, 1000), (2, 5000), (3, 10)]
        .into_iter()
        .map(|(number, size)| {
            let mut message = message(a, 3, vec![number; size]);
            message.queue_quota = 3000;
            message.stream = Some(stream.clone());
            store.restore(message, Some(why("because")))
        })
        .collect();
    let outcomes: Vec<_> = restored.into_iter().map(block_on).collect();
    assert!(matches!(outcomes[0], Ok(Enqueued::Stored(_))));
    assert_eq!(outcomes[1], Err(StoreError::QueueFull { used: 1000, quota: 3000 }));
    assert_eq!(outcomes[2], Err(StoreError::Interrupted));
    let [message] = read_all(&store, a).try_into().unwrap();
    assert_eq!((message.reason, message.may_be_repeated), (Some(why("because")), true));
}

/// After a power loss, each message is intact, in order and in exactly one queue.
#[test]
fn a_transfer_survives_a_power_loss_at_any_point() {
    let mut random = SeededRng(7);
    for dies_in in 0..40 {
        let disk = MemoryDisk::new();
        let store = Store::open_on(disk.clone(), options()).unwrap();
        let [a, b] = ["a", "b"].map(|name| store.queue(name).unwrap());
        some(&store, a);
        let before = read_all(&store, a);
        let positions: Vec<_> = before.iter().map(|message| message.position).collect();
        disk.die_in(dies_in);
        let (first, second) = positions.split_at(3);
        let outcomes = [first, second].map(|positions| block_on(store.transfer(transfer(a, b, positions))));
        let disk = disk.after_power_loss(&mut random);
        drop(store);
        let store = Store::open_on(disk, options()).unwrap();
        let (left, moved) = (read_all(&store, a), read_all(&store, b));
        let all: Vec<_> = frames(&moved).into_iter().chain(frames(&left)).collect();
        assert_eq!(all, frames(&before), "{dies_in}: those moved are the first ones");
        let told: usize = outcomes.iter().flatten().map(|outcome| outcome.moved.len()).sum();
        assert!(moved.len() >= told, "{dies_in}: {told} were said to be moved, and {} are", moved.len());
        assert_eq!(store.depth(a).messages + store.depth(b).messages, 6);
    }
}
