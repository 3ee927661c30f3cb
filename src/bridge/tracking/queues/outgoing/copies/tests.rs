use std::collections::{BTreeSet, VecDeque};

use msmq::wire::Guid;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

fn at(seconds: u64) -> Moment {
    Moment::from_start(Duration::from_secs(seconds))
}

fn row(number: u32) -> Position {
    Position::of_lowest_priority(number.into())
}

fn id(ordinal: u32) -> MessageId {
    MessageId { source: Guid::NULL, ordinal }
}

fn rows(numbers: impl IntoIterator<Item = u32>) -> Vec<Position> {
    numbers.into_iter().map(row).collect()
}

/// Sends messages and acknowledges their receipt. Returns the requests among them.
fn send(copies: &mut Copies, numbers: impl IntoIterator<Item = u32>, seconds: u64) -> Vec<u32> {
    let send = |number: &u32| {
        let is_request = copies.on_send(row(*number), id(*number), false, at(seconds));
        copies.on_kept(&[row(*number)], at(seconds));
        is_request
    };
    numbers.into_iter().filter(send).collect()
}

fn decide(copies: &mut Copies, seconds: u64) -> Decided {
    assert_eq!(copies.on_tick(false, at(seconds)), Decided::default());
    copies.on_tick(false, at(seconds + 1))
}

#[test]
fn a_later_answer_releases_the_copies_before_it() {
    let mut copies = Copies::default();
    assert_eq!(send(&mut copies, 1..=3, 0), [1]);
    copies.on_answer(id(1));
    assert_eq!(send(&mut copies, 4..=5, 0), [4]);
    copies.on_answer(id(4));
    assert_eq!(decide(&mut copies, 0), Decided { released: rows([2, 3]), in_doubt: Vec::new() });
    assert_eq!(copies.silence(), None);
    assert_eq!(copies.on_tick(false, at(0) + LINGER).released, [row(5)]);
}

#[test]
fn an_answer_that_precedes_its_session_acknowledgment_ends_a_silence() {
    let mut copies = Copies::default();
    assert_eq!(send(&mut copies, [1], 0), [1]);
    assert!(copies.on_send(row(2), id(2), false, at(60)));
    copies.on_answer(id(2));
    copies.on_tick(false, at(61));
    copies.on_kept(&[row(2)], at(61));
    assert_eq!(decide(&mut copies, 62).in_doubt, [row(1)]);
    assert_eq!(copies.silence(), None);
}

#[test]
fn the_copies_on_both_sides_of_an_unanswered_request_are_in_doubt() {
    let mut copies = Copies::default();
    send(&mut copies, 1..=2, 0);
    copies.on_answer(id(1));
    assert_eq!(send(&mut copies, 3..=4, 0), [3]);
    assert_eq!(decide(&mut copies, 0), Decided::default());
    assert_eq!(copies.on_tick(false, at(86_400)), Decided::default());
    assert_eq!(copies.silence(), Some((at(0), 0)));
    assert_eq!(send(&mut copies, 5..=6, 86_400), [5]);
    copies.on_answer(id(5));
    assert_eq!(decide(&mut copies, 86_400), Decided { released: Vec::new(), in_doubt: rows(2..=4) });
    assert_eq!(copies.silence(), None);
}

#[test]
fn an_answer_that_is_overtaken_still_counts() {
    let mut copies = Copies::default();
    assert_eq!([send(&mut copies, 1..=2, 0), send(&mut copies, [3], 10)], [[1], [3]]);
    copies.on_answer(id(3));
    assert_eq!(copies.on_tick(false, at(11)), Decided::default());
    copies.on_answer(id(1));
    assert_eq!(copies.on_tick(false, at(12)), Decided { released: rows([2]), in_doubt: Vec::new() });
}

#[test]
fn an_early_release_stops_at_a_lower_priority_and_at_an_unanswered_request() {
    let mut copies = Copies::default();
    send(&mut copies, 1..=2, 0);
    copies.on_answer(id(1));
    send(&mut copies, 3..=4, 0);
    copies.on_answer(id(3));
    let urgent = Position::new(7, 5);
    assert!(copies.on_send(urgent, id(5), false, at(0)));
    copies.on_kept(&[urgent], at(0));
    copies.on_answer(id(5));
    assert_eq!(copies.release_early(), [row(2)]);
    assert_eq!(decide(&mut copies, 0).released, [row(4)]);

    assert_eq!([send(&mut copies, 6..=7, 1), send(&mut copies, [8], 10)], [[6], [8]]);
    copies.on_answer(id(8));
    assert_eq!(copies.release_early(), []);
    assert_eq!(decide(&mut copies, 10).in_doubt, rows(6..=7));
}

#[test]
fn a_busy_destination_is_asked_less_often() {
    let mut copies = Copies::default();
    assert_eq!(send(&mut copies, 1..=100, 0), [1]);
    copies.on_answer(id(1));
    assert_eq!([send(&mut copies, 101..=200, 0), send(&mut copies, 201..=300, 1)], [vec![], vec![201]]);
}

#[test]
fn a_silent_machine_is_asked_about_300_times_a_day() {
    let mut copies = Copies::default();
    let requests = (0..86_400_u32).step_by(10).filter(|second| {
        let is_request = !send(&mut copies, [*second], (*second).into()).is_empty();
        copies.on_tick(false, at((*second).into()));
        is_request
    });
    assert!((288..350).contains(&requests.count()));
}

#[test]
fn a_message_that_is_sent_again_asks_for_the_same() {
    let restored = |number, state| SentCopy { position: row(number), id: id(number), state, is_journaled: false };
    let in_transit = vec![restored(1, CopyState::Sent), restored(2, CopyState::Unsent)];
    let mut copies = Copies::restored(in_transit, Vec::new(), at(0));
    let mut requests = |seconds| [1, 2, 3].map(|number| copies.on_send(row(number), id(number), false, at(seconds)));
    assert_eq!([requests(0), requests(60)], [[false, true, false]; 2]);
    copies.on_answer(id(2));
    assert!(!copies.on_send(row(2), id(2), false, at(61)));
}

#[test]
fn dropping_keeps_the_request_that_puts_later_copies_in_doubt() {
    let mut copies = Copies::default();
    send(&mut copies, 1..=32, 0);
    copies.on_tick(false, at(0));
    assert_eq!(copies.drop_oldest(), rows(2..=4));
    assert_eq!(copies.silence(), Some((at(0), 3)));
    send(&mut copies, [33], 60);
    copies.on_answer(id(33));
    assert_eq!(decide(&mut copies, 60).in_doubt, rows([1].into_iter().chain(5..=32)));
}

#[test]
fn a_silent_destination_loses_its_copies_only_if_it_is_unused_and_one_of_many() {
    let mut copies = Copies::default();
    send(&mut copies, 1..=2, 0);
    assert_eq!(copies.on_tick(true, at(60)), Decided::default());
    assert_eq!(copies.on_tick(false, at(0) + LINGER), Decided::default());
    assert_eq!(copies.on_tick(true, at(0) + LINGER).released, rows(1..=2));
    assert_eq!((copies.silence(), copies.is_empty()), (None, true));
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Queue {
    Open,
    Refusing,
    Missing,
}

/// A machine whose answers and session acknowledgments are late by chance, and a bridge that restarts.
#[derive(Default)]
struct World {
    copies: Copies,
    now: u64,
    last: u32,
    answers: VecDeque<(u32, bool)>,
    unacknowledged: VecDeque<u32>,
    /// The messages that the queue has not taken.
    lost: BTreeSet<Position>,
    failed: BTreeSet<Position>,
}

impl World {
    fn send(&mut self, queue: Queue) {
        self.last += 1;
        let is_request = self.copies.on_send(row(self.last), id(self.last), false, at(self.now));
        self.unacknowledged.push_back(self.last);
        self.lost.extend((queue != Queue::Open).then_some(row(self.last)));
        if queue == Queue::Refusing || queue == Queue::Open && is_request {
            self.answers.push_back((self.last, queue == Queue::Refusing));
        }
    }

    fn answer(&mut self) {
        let Some((number, is_negative)) = self.answers.pop_front() else { return };
        assert!(self.copies.find(id(number)).is_some(), "no copy of {number}");
        self.failed.extend(is_negative.then_some(row(number)));
        self.copies.on_answer(id(number));
    }

    fn acknowledge(&mut self) {
        self.copies.on_kept(&rows(self.unacknowledged.drain(..)), at(self.now));
    }

    fn tick(&mut self) {
        self.now += 1;
        self.failed.extend(self.copies.on_tick(false, at(self.now)).in_doubt);
    }

    fn restart(&mut self) {
        self.acknowledge();
        let on_disk = self.copies.kept.iter().filter(|copy| copy.state != CopyState::Answered);
        self.copies = Copies::restored(Vec::new(), on_disk.copied().collect(), at(self.now));
    }

    /// Lets enough time pass for the next message to be a request.
    fn rest(&mut self) {
        self.acknowledge();
        (0..self.answers.len()).for_each(|_| self.answer());
        (0..3).for_each(|_| self.tick());
        self.now += MAX_REQUEST_INTERVAL.as_secs();
    }
}

#[test]
fn every_message_that_the_queue_has_not_taken_fails_and_no_other_unless_it_was_missing() {
    for seed in 0..500 {
        let (mut random, mut world) = (StdRng::seed_from_u64(seed), World::default());
        let kinds = if seed % 2 == 0 { 2 } else { 3 };
        for _ in 0..6 {
            let queue = [Queue::Open, Queue::Refusing, Queue::Missing][random.random_range(0..kinds)];
            for _ in 0..random.random_range(0..200) {
                match random.random_range(0..40) {
                    0 => world.restart(),
                    1..5 => world.tick(),
                    5..10 => world.acknowledge(),
                    10..20 => world.answer(),
                    20 => drop(world.copies.release_early()),
                    _ => world.send(queue),
                }
            }
            world.rest();
        }
        world.send(Queue::Open);
        world.rest();
        assert!(world.lost.is_subset(&world.failed), "seed {seed}");
        assert!(kinds == 3 || world.lost == world.failed, "seed {seed}");
        assert_eq!(world.copies.silence(), None, "seed {seed}");
    }
}
