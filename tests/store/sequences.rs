//! Transactional sequences in the store. Despite interruptions, each message is stored or refused exactly once and in
//! order, and no acknowledged message is lost.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, mpsc};

use mqbridge::internals::store::{
    Enqueued, InSequence, NewMessage, OverflowAction, QueueId, Refusal, ReturnAddress, SequenceKey, Store, StoreError,
    Stream,
};
use msmq::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use msmq::wire::{Guid, TxSequenceId};

use crate::harness::memory_store::{MemoryDisk, NOW, SeededRng, answer, block_on, message, options, read_all, submit};

const SEQUENCE: TxSequenceId = TxSequenceId { timestamp: 77, ordinal: 3 };

fn in_sequence(source: u8, previous: u32, number: u32) -> InSequence {
    InSequence {
        key: SequenceKey { source: Guid::from_wire([source; 16]), destination: [1; 16] },
        place: SequencePosition { id: SEQUENCE, number, previous },
        from: ReturnAddress { ip: IpAddr::V4(Ipv4Addr::new(10, 0, 0, source)), direct: true },
    }
}

/// A sender that keeps its messages until they are acknowledged.
struct SequenceSender {
    source: u8,
    /// The highest number that was acknowledged as stored, refused or duplicate.
    told: u32,
    made: u32,
}

struct SequenceFixture {
    disk: Arc<MemoryDisk>,
    store: Store,
    queue: QueueId,
    answers: QueueId,
    random: SeededRng,
}

impl SequenceFixture {
    fn new(seed: u64) -> Self {
        let disk = MemoryDisk::new();
        let store = Store::open_on(disk.clone(), options()).unwrap();
        let (queue, answers) = (store.queue("queue").unwrap(), store.queue("answers").unwrap());
        Self { disk, store, queue, answers, random: SeededRng(seed) }
    }

    fn text(source: u8, number: u32) -> String {
        format!("{source}:{number}")
    }

    /// Returns whether the test refuses this message, as it does every fifth.
    fn is_refused(number: u32) -> bool {
        number.is_multiple_of(5)
    }

    /// Sends all unacknowledged messages in order in one session and records the results.
    fn send(&self, sender: &mut SequenceSender) {
        let stream = Stream::new();
        let (told, outcomes) = mpsc::channel();
        let mut previous = 0;
        for number in sender.told + 1..=sender.made {
            let told = told.clone();
            let sequence = in_sequence(sender.source, previous, number);
            let text = Self::text(sender.source, number);
            let tell = move |outcome| told.send((number, outcome)).unwrap();
            if Self::is_refused(number) {
                let companions = vec![message(self.answers, 3, text)];
                self.store
                    .refuse(Refusal { sequence, received_at: NOW, stream: Some(stream.clone()), companions }, tell);
            } else {
                let new = NewMessage {
                    sequence: Some(sequence),
                    stream: Some(stream.clone()),
                    ..message(self.queue, 0, text)
                };
                self.store.submit(new, tell);
            }
            previous = number;
        }
        let mut is_whole = true;
        for _ in sender.told..sender.made {
            let (number, outcome) = answer(&outcomes);
            match outcome {
                Ok(Enqueued::Stored(_) | Enqueued::Refused { .. } | Enqueued::OutOfTurn(OrderCheck::Past, _)) => {
                    assert!(is_whole, "{number} behind one that failed");
                    assert_eq!(number, sender.told + 1);
                    sender.told = number;
                }
                Ok(other) => panic!("{number}: {other:?}"),
                Err(_) => is_whole = false,
            }
        }
    }

    fn restart(&mut self) {
        let found = self.disk.after_power_loss(&mut self.random);
        let old = std::mem::replace(&mut self.store, Store::open_on(found.clone(), options()).unwrap());
        drop(old);
        self.disk = found;
    }

    /// Returns the stored message numbers of each source, in order.
    fn numbers(&self, queue: QueueId) -> BTreeMap<u8, Vec<u32>> {
        let mut numbers: BTreeMap<u8, Vec<u32>> = BTreeMap::new();
        for message in read_all(&self.store, queue) {
            let text = String::from_utf8(message.frame.to_vec()).unwrap();
            let (source, number) = text.split_once(':').unwrap();
            numbers.entry(source.parse().unwrap()).or_default().push(number.parse().unwrap());
        }
        numbers
    }

    fn audit(&self, senders: &[SequenceSender]) {
        let (stored, refused) = (self.numbers(self.queue), self.numbers(self.answers));
        for SequenceSender { source, told, made } in senders {
            let empty = Vec::new();
            let stored = stored.get(source).unwrap_or(&empty);
            let refused = refused.get(source).unwrap_or(&empty);
            let mut all: Vec<u32> = stored.iter().chain(refused).copied().collect();
            all.sort_unstable();
            let last = all.len() as u32;
            assert!((*told..=*made).contains(&last), "{source}: {last} of {told} to {made}");
            assert_eq!(all, (1..=last).collect::<Vec<_>>(), "{source}: once each");
            assert!(stored.is_sorted() && refused.is_sorted(), "{source}: in order");
            assert!(refused.iter().all(|number| Self::is_refused(*number)));
        }
    }
}

#[test]
fn each_message_is_stored_or_refused_once_and_in_order_despite_power_losses() {
    let mut losses = 0;
    let seeds = test_support::seeds::range(150);
    for seed in seeds.clone() {
        let mut bench = SequenceFixture::new(seed);
        let mut senders: Vec<_> = (1..=3).map(|source| SequenceSender { source, told: 0, made: 0 }).collect();
        for _ in 0..12 {
            let dies = bench.random.below(3) == 0;
            if dies {
                bench.disk.die_in(bench.random.below(40) as u64);
            }
            for sender in &mut senders {
                sender.made += bench.random.below(8) as u32;
                bench.send(sender);
            }
            if dies {
                bench.restart();
                losses += 1;
            }
            bench.audit(&senders);
        }
        for sender in &mut senders {
            bench.send(sender);
            assert_eq!(sender.told, sender.made);
        }
        bench.audit(&senders);
    }
    assert!(losses > 2 * seeds.count(), "{losses}");
}

#[test]
fn a_message_out_of_order_changes_nothing() {
    let bench = SequenceFixture::new(1);
    let place = |previous, number| NewMessage {
        sequence: Some(in_sequence(1, previous, number)),
        ..message(bench.queue, 0, number.to_string())
    };
    let nothing = IncomingSequence::default();
    assert_eq!(submit(&bench.store, place(1, 2)), Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, nothing)));
    assert!(bench.store.sequences().unwrap().is_empty());
    assert!(matches!(submit(&bench.store, place(0, 1)), Ok(Enqueued::Stored(_))));
    let first = IncomingSequence { id: SEQUENCE, number: 1 };
    assert_eq!(submit(&bench.store, place(0, 1)), Ok(Enqueued::OutOfTurn(OrderCheck::Past, first)));
    assert_eq!(submit(&bench.store, place(2, 3)), Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, first)));
    let states = bench.store.sequences().unwrap();
    let (key, state) = states[0];
    let sequence = in_sequence(1, 0, 1);
    assert_eq!((states.len(), key, state.last, state.seen, state.from), (1, sequence.key, first, NOW, sequence.from));
    assert_eq!(bench.store.depth(bench.queue).messages, 1);
}

/// A message that exceeds the quota does not advance the sequence, unless its route refuses such messages.
#[test]
fn a_full_queue_advances_the_sequence_only_if_it_refuses_the_message() {
    let bench = SequenceFixture::new(1);
    let place = |number: u32, quota, if_full| NewMessage {
        sequence: Some(in_sequence(1, number - 1, number)),
        queue_quota: quota,
        if_full,
        ..message(bench.queue, 0, number.to_string())
    };
    assert_eq!(submit(&bench.store, place(1, 0, None)), Err(StoreError::QueueFull { used: 0, quota: 0 }));
    assert!(bench.store.sequences().unwrap().is_empty());
    let answer = OverflowAction { answers: vec![message(bench.answers, 3, "full")], dead_letter: None };
    let refused = Enqueued::Refused { used: 0, quota: 0, kept: false };
    assert_eq!(submit(&bench.store, place(1, 0, Some(answer))), Ok(refused));
    assert_eq!(bench.store.depth(bench.answers).messages, 1);
    assert!(matches!(submit(&bench.store, place(2, 100, None)), Ok(Enqueued::Stored(_))));
}

/// A sender that spoofs another machine from a different address must not end that machine's sequence through a refused
/// message.
#[test]
fn a_refusal_from_another_address_does_not_start_a_new_sequence() {
    let bench = SequenceFixture::new(1);
    let first = NewMessage { sequence: Some(in_sequence(1, 0, 1)), ..message(bench.queue, 0, "1") };
    assert!(matches!(submit(&bench.store, first), Ok(Enqueued::Stored(_))));
    let last = IncomingSequence { id: SEQUENCE, number: 1 };
    let refuse = |sequence| {
        let (told, outcome) = mpsc::channel();
        let companions = vec![message(bench.answers, 3, "no")];
        let refusal = Refusal { sequence, received_at: NOW, stream: None, companions };
        bench.store.refuse(refusal, move |outcome| told.send(outcome).unwrap());
        answer(&outcome)
    };
    let mut later = in_sequence(1, 0, u32::MAX);
    later.place.id = TxSequenceId { timestamp: u32::MAX, ordinal: u32::MAX };
    let mut stranger = later;
    stranger.from.ip = IpAddr::V4(Ipv4Addr::new(10, 9, 9, 9));
    assert_eq!(refuse(stranger), Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, last)));
    assert_eq!(bench.store.sequences().unwrap()[0].1.last, last);
    assert_eq!(bench.store.depth(bench.answers).messages, 0);
    let refused = Enqueued::Refused { used: 0, quota: 0, kept: false };
    assert_eq!(refuse(later), Ok(refused), "the machine itself may");
}

/// A session may begin after a gap, unless a message in that gap was dropped here.
#[test]
fn the_first_message_of_a_sequence_in_a_stream_is_accepted_despite_a_gap() {
    let bench = SequenceFixture::new(1);
    let stored = |stream: &Stream, previous, number| {
        let sequence = in_sequence(1, previous, number);
        let new = message(bench.queue, 0, number.to_string());
        let outcome =
            submit(&bench.store, NewMessage { sequence: Some(sequence), stream: Some(stream.clone()), ..new });
        (outcome.unwrap(), stream.began_late(&sequence))
    };
    let last = |number| IncomingSequence { id: SEQUENCE, number };
    let first = Stream::new();
    let (outcome, late) = stored(&first, 100, 101);
    assert!(matches!(outcome, Enqueued::Stored(_)));
    assert_eq!(late, Some(IncomingSequence::default()));
    assert_eq!(stored(&first, 102, 103), (Enqueued::OutOfTurn(OrderCheck::NotYet, last(101)), None));
    assert!(matches!(stored(&first, 101, 102), (Enqueued::Stored(_), None)));

    let second = Stream::new();
    assert_eq!(stored(&second, 101, 102), (Enqueued::OutOfTurn(OrderCheck::Past, last(102)), None), "a repeat is one");
    assert_eq!(stored(&second, 109, 110), (Enqueued::OutOfTurn(OrderCheck::NotYet, last(102)), None));
    let third = Stream::new();
    assert_eq!(stored(&third, 109, 110), (Enqueued::OutOfTurn(OrderCheck::NotYet, last(102)), None), "103 was dropped");
    assert!(matches!(stored(&third, 109, 110), (Enqueued::Stored(_), Some(late)) if late == last(102)), "the oldest");
    assert!(matches!(stored(&Stream::new(), 119, 120), (Enqueued::Stored(_), Some(late)) if late == last(110)));
}

/// A refused message from a new address does not advance its sequence, but still counts as seen in its stream.
#[test]
fn a_refused_message_holds_up_nothing_in_its_stream() {
    let bench = SequenceFixture::new(1);
    let first = NewMessage { sequence: Some(in_sequence(1, 0, 1)), ..message(bench.queue, 0, "1") };
    assert!(matches!(submit(&bench.store, first), Ok(Enqueued::Stored(_))));
    let stream = Stream::new();
    let anew = |previous, number| {
        let mut sequence = in_sequence(1, previous, number);
        sequence.place.id.ordinal += 1;
        sequence.from.ip = IpAddr::V4(Ipv4Addr::new(10, 9, 9, 9));
        sequence
    };
    let refuse = |sequence| {
        let (told, outcome) = mpsc::channel();
        let refusal = Refusal { sequence, received_at: NOW, stream: Some(stream.clone()), companions: Vec::new() };
        bench.store.refuse(refusal, move |outcome| told.send(outcome).unwrap());
        answer(&outcome)
    };
    let before = IncomingSequence { id: SEQUENCE, number: 1 };
    assert_eq!(refuse(anew(0, 1)), Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, before)));
    let store = |sequence| {
        let new = message(bench.queue, 0, "next");
        submit(&bench.store, NewMessage { sequence: Some(sequence), stream: Some(stream.clone()), ..new })
    };
    assert_eq!(store(anew(2, 3)), Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, before)), "2 is missing");
    assert!(matches!(store(anew(1, 2)), Ok(Enqueued::Stored(_))));
    assert!(matches!(store(anew(2, 3)), Ok(Enqueued::Stored(_))));
}

/// Acknowledgments of refusals count toward the quotas; otherwise any sender could fill the store with them.
#[test]
fn a_refusal_whose_acknowledgment_exceeds_the_quota_does_not_advance_the_sequence() {
    let bench = SequenceFixture::new(1);
    let (told, outcome) = mpsc::channel();
    let companions = vec![NewMessage { queue_quota: 1, ..message(bench.answers, 3, "no") }];
    let refusal = Refusal { sequence: in_sequence(1, 0, 1), received_at: NOW, stream: None, companions };
    bench.store.refuse(refusal, move |outcome| told.send(outcome).unwrap());
    assert_eq!(answer(&outcome), Err(StoreError::QueueFull { used: 0, quota: 1 }));
    assert!(bench.store.sequences().unwrap().is_empty());
}

/// A store in format 1 has no sequences, and its other data is kept.
#[test]
fn a_store_without_sequences_is_opened() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store.redb");
    {
        let store = Store::open(&path, options()).unwrap();
        let queue = store.queue("queue").unwrap();
        assert!(matches!(submit(&store, message(queue, 3, "old")), Ok(Enqueued::Stored(_))));
        block_on(store.close(true)).unwrap();
    }
    {
        let database = redb::Database::open(&path).unwrap();
        let transaction = database.begin_write().unwrap();
        let sequences = redb::TableDefinition::<&[u8; 32], &[u8; 37]>::new("sequences");
        assert!(transaction.delete_table(sequences).unwrap());
        transaction.open_table(redb::TableDefinition::<&str, u64>::new("meta")).unwrap().insert("version", 1).unwrap();
        transaction.commit().unwrap();
    }
    let store = Store::open(&path, options()).unwrap();
    let queue = store.queue("queue").unwrap();
    assert_eq!(read_all(&store, queue)[0].frame.as_ref(), b"old");
    let next = NewMessage { sequence: Some(in_sequence(1, 0, 1)), ..message(queue, 0, "new") };
    assert!(matches!(submit(&store, next), Ok(Enqueued::Stored(_))));
    block_on(store.close(true)).unwrap();
    let store = Store::open(&path, options()).unwrap();
    assert_eq!(store.sequences().unwrap().len(), 1);
}
