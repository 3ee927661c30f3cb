//! Position-preserving moves and store epochs, on which the numbering of transactional messages depends.

use mqbridge::internals::store::{Depth, NewMessage, Position, Store};

use crate::harness::memory_store::{MemoryDisk, SeededRng, block_on, message, options, put, read_all};

#[test]
fn a_message_that_keeps_its_position_is_found_by_it() {
    let disk = MemoryDisk::new();
    let store = Store::open_on(disk.clone(), options()).unwrap();
    let (outgoing, sent) = (store.queue("outgoing").unwrap(), store.queue("sent").unwrap());
    let frames: Vec<_> = (0..6).map(|n| SeededRng(n).bytes(if n % 2 == 0 { 20 } else { 70_000 })).collect();
    let positions: Vec<_> = frames.iter().map(|frame| put(&store, message(outgoing, 0, frame.clone()))).collect();
    // Move the messages out of order while others arrive.
    for n in [3, 0, 5, 1] {
        block_on(store.shift(outgoing, positions[n], sent)).unwrap();
        put(&store, message(outgoing, 0, "another"));
    }
    drop(store);
    let store = Store::open_on(disk, options()).unwrap();
    for (n, frame) in frames.iter().enumerate() {
        let (here, there) = if [3, 0, 5, 1].contains(&n) { (sent, outgoing) } else { (outgoing, sent) };
        let position = Position::of_lowest_priority(positions[n].arrival());
        assert_eq!(position, positions[n]);
        assert!(store.message(here, position).unwrap().unwrap().frame == *frame);
        assert!(store.message(there, position).unwrap().is_none());
    }
    assert_eq!(store.depth(sent), Depth { messages: 4, bytes: 20 + 3 * 70_000 });
    let read: Vec<_> = read_all(&store, sent).iter().map(|message| message.position).collect();
    assert_eq!(read, [0, 1, 3, 5].map(|n| positions[n]));
    block_on(store.remove(sent, read)).unwrap();
    assert_eq!(store.depth(sent), Depth::default());
}

#[test]
fn epochs_increase_and_are_kept_while_they_have_messages() {
    let disk = MemoryDisk::new();
    let open = || Store::open_on(disk.clone(), options()).unwrap();
    let begin = |store: &Store, now| block_on(store.begin_life(now)).unwrap();
    let store = open();
    let queue = store.queue("q").unwrap();
    assert_eq!(begin(&store, 100), [(1, 100)]);
    let first = put(&store, message(queue, 0, "a"));
    drop(store);
    let store = open();
    let second = first.arrival() + 1;
    assert_eq!(begin(&store, 200), [(1, 100), (second, 200)]);
    drop(store);
    // No message has arrived, but a restored store cannot know that.
    let store = open();
    assert_eq!(begin(&store, 50), [(1, 100), (second, 201)], "the clock was set back");
    let later = put(&store, message(queue, 0, "b"));
    put(&store, message(queue, 5, "c"));
    block_on(store.remove(queue, vec![first])).unwrap();
    drop(store);
    let store = open();
    let third = later.arrival() + 2;
    assert_eq!(begin(&store, 300), [(second, 201), (third, 300)], "nothing is left of the first");
    block_on(store.remove(queue, vec![later])).unwrap();
    drop(store);
    assert_eq!(begin(&open(), 400), [(third, 400)]);
}

#[test]
fn an_epoch_is_kept_for_a_message_of_the_same_commit() {
    let store = Store::open_on(MemoryDisk::new(), options()).unwrap();
    let queue = store.queue("q").unwrap();
    block_on(store.begin_life(100)).unwrap();
    let (tell, begun) = std::sync::mpsc::channel();
    let together = store.clone();
    // The callback of a refused message runs on the writer, which then finds both requests waiting.
    store.submit(NewMessage { queue_quota: 0, ..message(queue, 0, "x") }, move |_| {
        together.submit(message(queue, 0, "a"), drop);
        tell.send(together.begin_life(200)).unwrap();
    });
    assert_eq!(block_on(begun.recv().unwrap()).unwrap(), [(1, 100), (2, 200)]);
}
