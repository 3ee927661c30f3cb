//! Messages whose rows are written late or never.
//!
//! A message is *safe* once the broker has confirmed it or it is on disk. Tests named `rule_N_…` check these rules:
//!
//! 1. No acknowledgment is sent for a message before it is safe.
//! 2. An order acknowledgment covers only safe or refused messages, without a gap.
//! 3. A duplicate is not published while the original is known. It is acknowledged when the original is safe.
//! 4. A session may begin anywhere in a sequence. With `"confirmed"`, a later gap closes the session.
//! 5. Writing a message to disk does not publish it again.
//! 6. Messages in memory and on disk share one order.
//! 7. Requested acknowledgment messages are on disk or delivered before the sender may delete the message.
//! 8. Every message that this bridge may have published before is marked as redelivered; some new ones are too.
//! 9. Quotas, time limits and operator commands do not affect a message that awaits its confirm.
//! 10. All routes share one memory limit, and each `"confirmed"` route has a reserved share.
//! 11. A session stays open while its messages wait.
//! 12. Journals and sub-queues are on disk.
//! 13. With `"confirmed"`, the sender waits until its acknowledgment messages are delivered, for at most 5 seconds.

mod simulation;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use mqbridge::internals::store::{
    Enqueued, InSequence, NewMessage, Offer, OfferCallback, Position, QueueId, Refusal, RetentionQueue, ReturnAddress,
    SequenceKey, Store, StoreError, StoreOptions, StoredMessage, Stream, WritePolicy,
};
use msmq::sequence::{OrderCheck, SequencePosition};
use msmq::wire::TxSequenceId;

use crate::harness::memory_store::{MemoryDisk, NOW, block_on, frames, id, memory, message, options, put, read_all};
use crate::harness::moves::Moves;

const WITHOUT_ROWS: [WritePolicy; 2] = [WritePolicy::Late, WritePolicy::Never];

type OfferResults = Arc<Mutex<Vec<(u32, Result<Enqueued, StoreError>)>>>;

struct ResultRecorder(u32, OfferResults);

impl OfferCallback for ResultRecorder {
    fn taken(&mut self, _: Position) {}

    fn settled(self: Box<Self>, outcome: Result<Enqueued, StoreError>) {
        self.1.lock().unwrap().push((self.0, outcome));
    }
}

/// A sender's session. Sources with odd numbers send transactional messages.
struct SenderSession {
    source: u8,
    queue: QueueId,
    writing: WritePolicy,
    stream: Stream,
    outcomes: OfferResults,
}

const PLAIN: u8 = 0;
const TRANSACTIONAL: u8 = 1;

impl SenderSession {
    fn new(source: u8, queue: QueueId, writing: WritePolicy) -> Self {
        Self { source, queue, writing, stream: Stream::new(), outcomes: OfferResults::default() }
    }

    fn message(&self, number: u32) -> Offer {
        let id = id(self.source, number);
        let sequence = (self.source % 2 == TRANSACTIONAL).then(|| InSequence {
            key: SequenceKey { source: id.source, destination: [0; 16] },
            place: SequencePosition { id: TxSequenceId { timestamp: 1, ordinal: 1 }, number, previous: number - 1 },
            from: ReturnAddress { ip: IpAddr::from([10, 0, 0, 1]), direct: true },
        });
        let message = NewMessage {
            duplicate_key: sequence.is_none().then_some(id),
            sequence,
            stream: Some(self.stream.clone()),
            ..message(self.queue, 0, [&number.to_be_bytes()[..], &[self.source]].concat())
        };
        let waiter = Box::new(ResultRecorder(number, Arc::clone(&self.outcomes)));
        Offer { message, id, writing: self.writing, may_be_repeated: false, waiter }
    }

    fn send(&self, store: &Store, numbers: impl IntoIterator<Item = u32>) {
        numbers.into_iter().for_each(|number| store.offer(self.message(number)));
        catch_up(store);
    }

    fn refuse(&self, number: u32, refuse: impl FnOnce(Refusal, Box<dyn OfferCallback>)) {
        let Offer { message, waiter, .. } = self.message(number);
        let (sequence, stream) = (message.sequence.unwrap(), message.stream);
        refuse(Refusal { sequence, received_at: NOW, stream, companions: Vec::new() }, waiter);
    }

    /// Returns the messages that the sender may delete.
    fn acknowledged(&self) -> Vec<u32> {
        let outcomes = self.outcomes.lock().unwrap();
        let is_safe = |outcome: &Result<_, _>| {
            matches!(outcome, Ok(Enqueued::Stored(_) | Enqueued::Duplicate | Enqueued::OutOfTurn(OrderCheck::Past, _)))
        };
        outcomes.iter().filter(|(_, outcome)| is_safe(outcome)).map(|(number, _)| *number).collect()
    }
}

/// Lets the writer finish its pending work without forcing a commit. Parked requests need several iterations.
fn catch_up(store: &Store) {
    let enough = store.pulse().turns + 12;
    while store.pulse().turns < enough {
        assert!(!store.has_lost_its_writer());
        std::thread::yield_now();
    }
}

fn number(message: &StoredMessage) -> u32 {
    u32::from_be_bytes(message.frame[..4].try_into().unwrap())
}

fn waiting(store: &Store, queue: QueueId) -> Vec<u32> {
    read_all(store, queue).iter().map(number).collect()
}

/// Simulates broker confirms for these messages.
fn confirm(store: &Store, queue: QueueId, numbers: &[u32]) {
    let confirmed = read_all(store, queue).into_iter().filter(|message| numbers.contains(&number(message)));
    block_on(store.remove(queue, confirmed.map(|message| message.position).collect())).unwrap();
    catch_up(store);
}

fn after_crash(disk: &MemoryDisk) -> Store {
    Store::open_on(disk.copy(), options()).unwrap()
}

#[test]
fn a_promptly_confirmed_message_is_never_written() {
    for (source, writing) in [PLAIN, TRANSACTIONAL].into_iter().zip(WITHOUT_ROWS) {
        let (disk, store, queue) = memory();
        let session = SenderSession::new(source, queue, writing);
        session.send(&store, [1]);
        let (operations, all) = (disk.operations(), (1..=1000).collect::<Vec<_>>());
        session.send(&store, 2..=1000);
        assert_eq!((store.depth(queue).messages, store.oldest(queue)), (1000, Ok(Some(NOW))));
        confirm(&store, queue, &all);
        assert_eq!((session.acknowledged(), disk.operations(), store.depth(queue).bytes), (all, operations, 0));
    }
}

#[test]
fn rule_1_only_what_is_safe_is_acknowledged_or_known_after_a_crash() {
    for source in [PLAIN, TRANSACTIONAL] {
        let (disk, store, queue) = memory();
        let session = SenderSession::new(source, queue, WritePolicy::Late);
        session.send(&store, 1..=3);
        assert!(session.acknowledged().is_empty());
        confirm(&store, queue, &[1]);
        assert_eq!(session.acknowledged(), [1]);
        block_on(store.checkpoint()).unwrap();
        let next = after_crash(&disk);
        SenderSession::new(source, queue, WritePolicy::Late).send(&next, 1..=3);
        assert_eq!(waiting(&next, queue), [2, 3], "the first is a duplicate, and the others must not be");
        block_on(store.write_head(queue)).unwrap();
        assert_eq!(session.acknowledged(), [1, 2, 3]);
        assert_eq!(waiting(&after_crash(&disk), queue), [2, 3]);
    }
}

#[test]
fn rule_2_a_sequence_ends_before_its_first_message_that_is_not_safe() {
    let (_, store, queue) = memory();
    let session = SenderSession::new(TRANSACTIONAL, queue, WritePolicy::Never);
    let on_disk = || {
        block_on(store.checkpoint()).unwrap();
        store.sequences().unwrap()[0].1.last.number
    };
    session.send(&store, 1..=3);
    session.refuse(4, |refusal, waiter| store.refuse(refusal, |it| waiter.settled(it)));
    session.send(&store, [5]);
    confirm(&store, queue, &[1, 3]);
    assert_eq!((session.outcomes.lock().unwrap().len(), on_disk()), (1, 1));
    confirm(&store, queue, &[2]);
    assert_eq!((session.acknowledged(), on_disk(), waiting(&store, queue)), (vec![1, 2, 3], 4, vec![5]));
}

#[test]
fn rule_3_a_duplicate_of_a_message_in_flight_waits_for_the_original() {
    for source in [PLAIN, TRANSACTIONAL] {
        let (_, store, queue) = memory();
        let [first, second, gone] = [(); 3].map(|()| SenderSession::new(source, queue, WritePolicy::Never));
        first.send(&store, 1..=2);
        confirm(&store, queue, &[1]);
        gone.send(&store, [2]);
        store.end_stream(&gone.stream);
        second.send(&store, 1..=3);
        assert_eq!(*gone.outcomes.lock().unwrap(), [(2, Err(StoreError::Interrupted))]);
        assert_eq!((second.acknowledged(), waiting(&store, queue)), (vec![1], vec![2]));
        confirm(&store, queue, &[2]);
        assert_eq!((second.acknowledged(), waiting(&store, queue)), (vec![1, 2], vec![3]));
    }
}

#[test]
fn rule_2_a_message_whose_route_is_gone_is_refused_only_when_those_before_it_are_safe() {
    let (_, store, queue) = memory();
    let session = SenderSession::new(TRANSACTIONAL, queue, WritePolicy::Never);
    session.send(&store, [1]);
    session.refuse(2, |refusal, waiter| store.refuse_without_queue(refusal, |it| waiter.settled(it)));
    catch_up(&store);
    assert_eq!(session.outcomes.lock().unwrap().len(), 0);
    confirm(&store, queue, &[1]);
    assert_eq!(session.outcomes.lock().unwrap().len(), 2);
}

#[test]
fn rule_3_a_message_that_has_waited_for_a_day_is_known_when_it_comes_again() {
    let (_, store, queue) = memory();
    let (session, later) = (SenderSession::new(PLAIN, queue, WritePolicy::Never), NOW + 86_400);
    session.send(&store, [1]);
    block_on(store.expire_history(later)).unwrap();
    confirm(&store, queue, &[1]);
    let mut repeat = session.message(1);
    repeat.message.received_at = later;
    store.offer(repeat);
    catch_up(&store);
    assert_eq!(session.acknowledged(), [1, 1]);
}

#[test]
fn rule_9_a_message_in_memory_counts_toward_the_store_quota() {
    let store = Store::open_on(MemoryDisk::new(), StoreOptions { quota: 10, ..options() }).unwrap();
    let [first, second] =
        ["a", "b"].map(|name| SenderSession::new(PLAIN, store.queue(name).unwrap(), WritePolicy::Late));
    first.send(&store, 1..=2);
    second.send(&store, [3]);
    assert_eq!(*second.outcomes.lock().unwrap(), [(3, Err(StoreError::Full { used: 10, quota: 10 }))]);
}

#[test]
fn rule_5_a_message_that_gets_its_row_is_not_read_again() {
    let (disk, store, queue) = memory();
    let session = SenderSession::new(PLAIN, queue, WritePolicy::Late);
    let mut reader = store.reader(queue);
    session.send(&store, 1..=3);
    let published = reader.next(2, usize::MAX).unwrap();
    block_on(store.write_head(queue)).unwrap();
    session.send(&store, [4]);
    assert_eq!(reader.next(9, usize::MAX).unwrap().iter().map(number).collect::<Vec<_>>(), [3, 4]);
    block_on(store.remove(queue, published.iter().map(|message| message.position).collect())).unwrap();
    assert_eq!(waiting(&after_crash(&disk), queue), [3]);
}

#[test]
fn rule_6_priority_and_arrival_decide_the_order_wherever_a_message_is() {
    let (disk, store, queue) = memory();
    let other = store.queue("other").unwrap();
    let session = SenderSession::new(PLAIN, queue, WritePolicy::Never);
    // Long enough to be cut into slices.
    let frame = |number: u32| [&number.to_be_bytes()[..], &vec![number as u8; 200_000]].concat();
    for (number, priority, has_row) in
        [(1, 0, true), (2, 0, false), (3, 5, false), (4, 0, true), (5, 5, true), (6, 0, false)]
    {
        if has_row {
            block_on(store.requeue(other, put(&store, message(other, priority, frame(number))), queue)).unwrap();
        } else {
            store.offer(Offer { message: message(queue, priority, frame(number)), ..session.message(number) });
            catch_up(&store);
        }
    }
    let (mut reader, expected) = (store.reader(queue), [3, 5, 1, 2, 4, 6]);
    assert_eq!(expected.map(|_| number(&reader.next(1, 1).unwrap()[0])), expected);
    assert!(session.acknowledged().is_empty());
    block_on(store.write_head(queue)).unwrap();
    assert_eq!(frames(&read_all(&after_crash(&disk), queue)), expected.map(frame));
}

#[test]
fn rule_7_acknowledgments_are_on_disk_before_a_sender_may_delete_its_message() {
    for writing in WITHOUT_ROWS {
        let (disk, store, queue) = memory();
        let answers = store.queue("answers").unwrap();
        let session = SenderSession::new(PLAIN, queue, writing);
        let mut offer = session.message(1);
        offer.message.companions.push(message(answers, 0, "reached"));
        store.offer(offer);
        catch_up(&store);
        assert_eq!(store.depth(answers).messages, 0, "nobody hears of a message that is not safe");
        let position = read_all(&store, queue)[0].position;
        let stalled = disk.gate.write().unwrap();
        let removal = store.remove_with(queue, vec![position], vec![message(answers, 0, "received")]);
        crate::harness::memory_store::wait_until("it is being written", || store.pulse().is_at_disk);
        assert!(session.acknowledged().is_empty());
        drop(stalled);
        block_on(removal).unwrap();
        assert_eq!(session.acknowledged(), [1]);
        assert_eq!(frames(&read_all(&after_crash(&disk), answers)), [&b"reached"[..], b"received"]);
    }
}

#[test]
fn rule_8_what_may_have_been_published_without_a_row_is_marked_after_a_crash() {
    let marks = |store: &Store, queue, writing| {
        SenderSession::new(PLAIN, queue, writing).send(store, [2, 5000]);
        SenderSession::new(TRANSACTIONAL, queue, writing).send(store, [2]);
        read_all(store, queue).iter().map(|message| message.may_be_repeated).collect::<Vec<_>>()
    };
    let (disk, store, queue) = memory();
    let session = SenderSession::new(PLAIN, queue, WritePolicy::Late);
    session.send(&store, [1]);
    block_on(store.expire_history(NOW + 100)).unwrap();
    for writing in [WritePolicy::AtOnce, WritePolicy::Late, WritePolicy::Never] {
        let crashed = disk.copy();
        // A clean run in between does not clear the redelivery marks.
        block_on(Store::open_on(crashed.clone(), options()).unwrap().close(true)).unwrap();
        assert_eq!(marks(&after_crash(&crashed), queue, writing), [true, false, false]);
    }
    confirm(&store, queue, &[1]);
    block_on(store.expire_history(NOW + 100)).unwrap();
    assert_eq!(
        marks(&after_crash(&disk), queue, WritePolicy::Late),
        [false; 3],
        "an idle sender's numbers are released"
    );
    session.send(&store, [3]);
    block_on(store.close(true)).unwrap();
    assert_eq!(marks(&after_crash(&disk), queue, WritePolicy::Late), [false; 4], "so are all at an orderly stop");
}

#[test]
fn rule_9_a_quota_is_checked_on_arrival_and_includes_messages_in_memory() {
    let (_, store, queue) = memory();
    let session = SenderSession::new(PLAIN, queue, WritePolicy::Late);
    for number in 1..=3 {
        let mut offer = session.message(number);
        offer.message.queue_quota = 10;
        store.offer(offer);
    }
    catch_up(&store);
    assert_eq!(waiting(&store, queue), [1, 2]);
    assert_eq!(session.outcomes.lock().unwrap()[2], (3, Err(StoreError::QueueFull { used: 10, quota: 10 })));
}

#[test]
fn rule_10_memory_is_bounded_over_all_queues() {
    let (_, store, late) = memory();
    let frame = Bytes::from(vec![0; 4 << 20]);
    let sessions = [(2, 12), (4, 12), (6, 57)].map(|(source, count)| {
        let session = SenderSession::new(source, store.queue(&source.to_string()).unwrap(), WritePolicy::Never);
        for number in 1..=count {
            let mut offer = session.message(number);
            offer.message.frame = frame.clone();
            store.offer(offer);
            catch_up(&store);
        }
        session
    });
    let depths = || sessions.each_ref().map(|session| store.depth(session.queue).bytes >> 20);
    assert_eq!(depths(), [32, 32, 0]);
    assert_eq!(sessions[2].outcomes.lock().unwrap()[0], (57, Err(StoreError::NoMemory)), "256 MiB have waited");
    let session = SenderSession::new(PLAIN, late, WritePolicy::Late);
    session.send(&store, [1]);
    assert_eq!(session.acknowledged(), [1], "it was written");
    confirm(&store, sessions[0].queue, &[0]);
    assert_eq!(depths(), [16, 32, 0]);
}

#[test]
fn rule_10_messages_that_can_be_written_may_use_all_the_memory() {
    let (_, store, queue) = memory();
    let (session, frame) = (SenderSession::new(PLAIN, queue, WritePolicy::Late), Bytes::from(vec![0; 4 << 20]));
    for number in 1..=17 {
        assert_eq!(session.acknowledged(), [0; 0], "before message {number}");
        let mut offer = session.message(number);
        offer.message.frame = frame.clone();
        store.offer(offer);
        catch_up(&store);
    }
    assert_eq!(session.acknowledged().len(), 17);
}

#[test]
fn rule_10_the_queue_with_the_most_waiting_bytes_gives_way() {
    let (_, store, queue) = memory();
    let stuck = SenderSession::new(2, store.queue("stuck").unwrap(), WritePolicy::Never);
    let frame = Bytes::from(vec![0; 4 << 20]);
    for number in 1..=72 {
        let mut offer = stuck.message(number);
        offer.message.frame = frame.clone();
        store.offer(offer);
        catch_up(&store);
    }
    // A duplicate waits for its original.
    let healthy = SenderSession::new(PLAIN, queue, WritePolicy::Never);
    healthy.send(&store, [1]);
    healthy.send(&store, [1]);
    confirm(&store, queue, &[1]);
    assert_eq!(healthy.acknowledged(), [1, 1]);
    assert_eq!(stuck.outcomes.lock().unwrap()[0], (72, Err(StoreError::NoMemory)));
}

#[test]
fn rule_12_a_retained_message_gets_a_row_without_affecting_its_neighbors() {
    let (disk, store, queue) = memory();
    let kept = store.queue("kept").unwrap();
    let session = SenderSession::new(PLAIN, queue, WritePolicy::Never);
    session.send(&store, 1..=4);
    let all = read_all(&store, queue);
    block_on(store.requeue(queue, all[1].position, kept)).unwrap();
    let journal = Some(RetentionQueue { queue: kept, quota: u64::MAX });
    block_on(store.remove_keeping(queue, vec![all[2].position], Vec::new(), journal)).unwrap();
    block_on(store.close(true)).unwrap();
    let next = after_crash(&disk);
    assert_eq!((session.acknowledged(), waiting(&next, kept), waiting(&next, queue)), (vec![2, 3], vec![2, 3], vec![]));
}
