//! Simulates transactional messages between two machines that crash, over connections that break. The sender keeps each
//! message until its final acknowledgment, the receiver accepts each once and in order, and its application gets each
//! at least once. An auditor checks both disks after every step.
//!
//! Sessions are simulated elsewhere. Here a connection is a queue of messages that loses its tail when it breaks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use msmq::Moment;
use msmq::sequence::{
    Epochs, IncomingSequence, OrderAckSchedule, OrderCheck, OutgoingSequence, SendAction, SequenceNumbering,
    SequencePosition,
};
use test_support::packets::{SeededRng, start};

const MAX_STEPS: usize = 200_000;
/// Once the faults are over, the next acknowledgment must come within this: a resend may be 6 h away.
const TIMEOUT: Duration = Duration::from_hours(8);

crate::report::report! {
    steps: "a step",
    cuts: "a break of a connection",
    lost: "a message that got lost though its connection did not break",
    sender_crashes: "a crash of the sender",
    receiver_crashes: "a crash of the receiver",
    resends: "the end of the Transactional Ack Wait Timer",
    order_acks: "an order acknowledgment",
    duplicates: "a message that came again",
    gaps: "a message that came before its turn",
    refusals: "a refusal",
    expired: "a message that expired with its sender",
    published_again: "a message that was published again",
    finals_first: "a final acknowledgment before the order acknowledgment",
}

/// The final outcome of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FinalOutcome {
    Read,
    Refused,
}

#[derive(Clone, Copy, Debug)]
enum SenderPacket {
    Message {
        arrival: u64,
        place: SequencePosition,
    },
    /// The final acknowledgment is on disk.
    FinalTaken {
        arrival: u64,
    },
}

#[derive(Clone, Copy, Debug)]
enum ReceiverPacket {
    Order(IncomingSequence),
    Final { arrival: u64, fate: FinalOutcome },
}

/// The sender's durable state.
#[derive(Default)]
struct Outbox {
    /// Messages without an order acknowledgment.
    waiting: BTreeSet<u64>,
    /// Messages with an order acknowledgment but no final acknowledgment.
    sent: BTreeSet<u64>,
    finals: BTreeMap<u64, FinalOutcome>,
    expired: BTreeSet<u64>,
    next_arrival: u64,
}

/// The receiver's durable state.
#[derive(Default)]
struct Inbox {
    sequence: IncomingSequence,
    /// Accepted messages, each with the earliest time at which the application may receive it.
    waiting: VecDeque<(u64, Moment)>,
    /// Final acknowledgments that the sender has not yet stored.
    owed: BTreeMap<u64, FinalOutcome>,
}

/// A write of the receiver that is not durable yet.
#[derive(Clone, Copy)]
enum PendingWrite {
    Take {
        arrival: u64,
        place: SequencePosition,
    },
    /// Removes a message that the application has received.
    Remove {
        arrival: u64,
    },
    Forget {
        arrival: u64,
    },
}

struct Receiver {
    disk: Inbox,
    /// Pending writes in order, each with the time at which it becomes durable.
    writes: VecDeque<(Moment, PendingWrite)>,
    schedule: OrderAckSchedule,
    /// Messages passed to the application since the last crash. Each is passed once per epoch.
    publishing: BTreeSet<u64>,
    /// Final acknowledgments sent on this connection.
    told: BTreeSet<u64>,
}

struct Connection {
    forth: VecDeque<(Moment, SenderPacket)>,
    back: VecDeque<(Moment, ReceiverPacket)>,
}

pub(crate) struct TransactionalSimulation {
    chance: SeededRng,
    now: Moment,
    outbox: Outbox,
    sequence: OutgoingSequence,
    /// The read position in the outgoing queue.
    cursor: u64,
    plan: VecDeque<Moment>,
    receiver: Receiver,
    connection: Option<Connection>,
    connect_at: Moment,
    latency: Duration,
    write_time: u64,
    refuse_percent: u64,
    expire_percent: u64,
    /// The application's maximum processing time, in milliseconds.
    application_time: u64,
    /// The messages that the application received, in order.
    published: Vec<u64>,
    /// The messages that the receiver accepted, in order, whatever their outcome.
    taken: Vec<u64>,
    refused: BTreeSet<u64>,
    next_fault: Option<Moment>,
    fault_pace: u64,
    faults_end: Moment,
    last_progress: Moment,
    report: Report,
}

fn numbering() -> SequenceNumbering {
    SequenceNumbering::new(Epochs::new([(1, 1_700_000_000)]), 3)
}

impl TransactionalSimulation {
    pub(crate) fn new(seed: u64) -> Self {
        let mut chance = SeededRng::new(seed);
        let fault_pace = [300, 3000, 60_000][chance.below(3) as usize];
        let faults_end = start() + Duration::from_millis(chance.below(fault_pace * 15));
        let count = chance.between(1, 60);
        let mut at = start();
        let bursts = chance.percent(50);
        let plan: VecDeque<_> = (0..count)
            .map(|_| {
                let pause = if bursts && !chance.percent(10) { 0 } else { chance.below(fault_pace) };
                at = at + Duration::from_millis(pause);
                at
            })
            .collect();
        let mut world = Self {
            now: start(),
            outbox: Outbox { next_arrival: 1, ..Outbox::default() },
            sequence: OutgoingSequence::new(numbering()),
            cursor: 0,
            receiver: Receiver::new(Inbox::default(), start()),
            connection: None,
            connect_at: start(),
            latency: Duration::from_millis(if chance.percent(10) { chance.below(5000) } else { chance.below(50) }),
            write_time: if chance.percent(20) { 20_000 } else { 200 },
            refuse_percent: [0, 10, 50][chance.below(3) as usize],
            expire_percent: [0, 0, 15][chance.below(3) as usize],
            application_time: [1, 1000, 60_000][chance.below(3) as usize],
            published: Vec::new(),
            taken: Vec::new(),
            refused: BTreeSet::new(),
            next_fault: None,
            fault_pace,
            faults_end,
            last_progress: plan.back().copied().unwrap_or(start()),
            plan,
            report: Report::default(),
            chance,
        };
        world.plan_fault();
        world
    }

    pub(crate) fn run(mut self) -> Report {
        for step in 0..MAX_STEPS {
            if self.is_done() {
                self.report.steps = step as u64;
                self.final_audit();
                return self.report;
            }
            self.now = self.next_moment().expect("something is going to happen").max(self.now);
            let calm_since = self.last_progress.max(self.faults_end);
            assert!(self.now <= calm_since + TIMEOUT, "stuck at {:?}", self.now - start());
            self.step();
            self.audit();
        }
        panic!("no end after {MAX_STEPS} steps");
    }

    fn is_done(&self) -> bool {
        let Outbox { waiting, sent, .. } = &self.outbox;
        self.now >= self.faults_end
            && self.plan.is_empty()
            && waiting.is_empty()
            && sent.is_empty()
            && self.receiver.disk.owed.is_empty()
            && self.receiver.disk.waiting.is_empty()
            && self.receiver.writes.is_empty()
            && self.connection.as_ref().is_none_or(|connection| connection.forth.is_empty())
    }

    fn next_moment(&self) -> Option<Moment> {
        let connection = self.connection.as_ref();
        let forth = connection.and_then(|it| it.forth.front()).map(|(at, _)| *at);
        let back = connection.and_then(|it| it.back.front()).map(|(at, _)| *at);
        let resend = connection.and_then(|_| self.sequence.due());
        let call = connection.is_none().then_some(self.connect_at);
        let write = self.receiver.writes.front().map(|(at, _)| *at);
        let end = (self.now < self.faults_end).then_some(self.faults_end);
        let order = self.receiver.schedule.due();
        let mut waiting = self.receiver.disk.waiting.iter();
        let read = waiting.find(|(arrival, _)| !self.receiver.publishing.contains(arrival)).map(|(_, at)| *at);
        let planned = self.plan.front().copied();
        let moments = [forth, back, resend, call, write, end, order, read, self.next_fault, planned];
        moments.into_iter().flatten().min()
    }

    fn step(&mut self) {
        if self.next_fault.is_some_and(|at| at <= self.now) {
            self.fault();
            self.plan_fault();
        }
        if self.connection.is_none() && self.connect_at <= self.now {
            self.connection = Some(Connection { forth: VecDeque::new(), back: VecDeque::new() });
            self.read_anew();
            self.receiver.told.clear();
        }
        while self.plan.front().is_some_and(|at| *at <= self.now) {
            self.plan.pop_front();
            self.outbox.waiting.insert(self.outbox.next_arrival);
            // Leave gaps, because other queues share the arrival counter.
            self.outbox.next_arrival += self.chance.between(1, 3);
        }
        self.hear_forth();
        self.hear_back();
        self.write();
        if self.connection.is_some() && self.sequence.is_due(self.now) {
            self.report.resends += 1;
            self.read_anew();
        }
        self.send();
        self.receive();
    }

    fn read_anew(&mut self) {
        self.cursor = 0;
        self.sequence.begin();
    }

    /// Sends all waiting messages in order.
    fn send(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        while let Some(arrival) = self.outbox.waiting.range(self.cursor + 1..).next().copied() {
            match self.sequence.step(arrival) {
                SendAction::Wait => return,
                SendAction::Skip => {}
                SendAction::Send(_) if self.chance.percent(self.expire_percent) => {
                    // The message expires instead, and the sequence skips it.
                    self.outbox.waiting.remove(&arrival);
                    // An earlier transmission may already have been accepted.
                    self.outbox.expired.insert(arrival);
                    self.sequence.finish(arrival, self.now);
                    self.report.expired += 1;
                }
                SendAction::Send(place) => {
                    self.sequence.sent(arrival, true, self.now);
                    let at = self.now + self.latency;
                    connection.forth.push_back((at, SenderPacket::Message { arrival, place }));
                }
            }
            self.cursor = arrival;
        }
        self.sequence.read_to_the_end(self.now);
    }

    fn hear_forth(&mut self) {
        while let Some(connection) = &mut self.connection
            && let Some((_, said)) = connection.forth.pop_front_if(|(at, _)| *at <= self.now)
        {
            let write = match said {
                SenderPacket::Message { arrival, place } => PendingWrite::Take { arrival, place },
                SenderPacket::FinalTaken { arrival } => PendingWrite::Forget { arrival },
            };
            self.submit(write);
        }
    }

    fn submit(&mut self, write: PendingWrite) {
        let at = self.now + Duration::from_millis(self.chance.below(self.write_time));
        let last = self.receiver.writes.back().map_or(at, |(last, _)| at.max(*last));
        self.receiver.writes.push_back((last, write));
    }

    /// Applies the writes that are due.
    fn write(&mut self) {
        while let Some((_, write)) = self.receiver.writes.pop_front_if(|(at, _)| *at <= self.now) {
            match write {
                PendingWrite::Take { arrival, place } => self.take(arrival, place),
                PendingWrite::Remove { arrival } => {
                    let first = self.receiver.disk.waiting.pop_front();
                    assert_eq!(first.map(|(first, _)| first), Some(arrival), "the application reads in order");
                    self.receiver.publishing.remove(&arrival);
                    self.receiver.disk.owed.insert(arrival, FinalOutcome::Read);
                }
                PendingWrite::Forget { arrival } => {
                    self.receiver.disk.owed.remove(&arrival);
                }
            }
        }
    }

    fn take(&mut self, arrival: u64, place: SequencePosition) {
        let disk = &mut self.receiver.disk;
        let turn = disk.sequence.turn(place);
        match turn {
            OrderCheck::Now => {
                disk.sequence = IncomingSequence::after(place);
                self.taken.push(arrival);
                if self.chance.percent(self.refuse_percent) {
                    disk.owed.insert(arrival, FinalOutcome::Refused);
                    self.refused.insert(arrival);
                    self.report.refusals += 1;
                } else {
                    let wait = Duration::from_millis(self.chance.below(self.application_time));
                    disk.waiting.push_back((arrival, self.now + wait));
                }
            }
            OrderCheck::Past => self.report.duplicates += 1,
            OrderCheck::NotYet => self.report.gaps += 1,
            OrderCheck::Stale => panic!("there is one sequence"),
        }
        if disk.sequence.number > 0 {
            self.receiver.schedule.on_message(self.now);
        }
    }

    /// Sends the acknowledgments that are due and passes messages to the application.
    fn receive(&mut self) {
        let receiver = &mut self.receiver;
        if receiver.schedule.due().is_some_and(|due| due <= self.now) {
            receiver.schedule.on_sent(self.now);
            if let Some(connection) = &mut self.connection {
                let at = self.now + self.latency;
                connection.back.push_back((at, ReceiverPacket::Order(receiver.disk.sequence)));
                self.report.order_acks += 1;
            }
        }
        if let Some(connection) = &mut self.connection {
            for (arrival, fate) in &receiver.disk.owed {
                if receiver.told.insert(*arrival) {
                    let at = self.now + self.latency;
                    connection.back.push_back((at, ReceiverPacket::Final { arrival: *arrival, fate: *fate }));
                }
            }
        }
        let mut removed = Vec::new();
        for (arrival, at) in &receiver.disk.waiting {
            if receiver.publishing.contains(arrival) {
                continue;
            }
            // No message overtakes one that is still waiting.
            if *at > self.now {
                break;
            }
            receiver.publishing.insert(*arrival);
            if self.published.contains(arrival) {
                self.report.published_again += 1;
            }
            self.published.push(*arrival);
            removed.push(*arrival);
        }
        for arrival in removed {
            self.submit(PendingWrite::Remove { arrival });
        }
    }

    fn hear_back(&mut self) {
        while let Some(connection) = &mut self.connection
            && let Some((_, said)) = connection.back.pop_front_if(|(at, _)| *at <= self.now)
        {
            self.last_progress = self.now;
            match said {
                ReceiverPacket::Order(IncomingSequence { id, number }) => {
                    for acknowledged in self.sequence.on_order_ack(id, number, self.now) {
                        let arrival = acknowledged.arrival;
                        assert!(self.taken.contains(&arrival), "{arrival} is acknowledged and was never taken");
                        assert!(acknowledged.awaits_final);
                        if self.outbox.waiting.remove(&arrival) {
                            self.outbox.sent.insert(arrival);
                        }
                    }
                }
                ReceiverPacket::Final { arrival, fate } => {
                    self.report.finals_first += u64::from(self.outbox.waiting.contains(&arrival));
                    self.sequence.finish(arrival, self.now);
                    self.outbox.waiting.remove(&arrival);
                    self.outbox.sent.remove(&arrival);
                    let before = self.outbox.finals.insert(arrival, fate);
                    assert!(before.is_none_or(|before| before == fate), "{arrival} was {before:?} and is {fate:?}");
                    let at = self.now + self.latency;
                    connection.forth.push_back((at, SenderPacket::FinalTaken { arrival }));
                }
            }
        }
    }

    fn plan_fault(&mut self) {
        let at = self.now + Duration::from_millis(self.chance.between(1, self.fault_pace * 2));
        self.next_fault = (at < self.faults_end).then_some(at);
    }

    fn fault(&mut self) {
        match self.chance.below(4) {
            3 => {
                // TCP never drops a message in mid-stream, but a faulty queue manager might.
                let Some(connection) = &mut self.connection else { return };
                let victim = self.chance.below(connection.forth.len() as u64 + 1) as usize;
                if matches!(connection.forth.get(victim), Some((_, SenderPacket::Message { .. }))) {
                    connection.forth.remove(victim);
                    self.report.lost += 1;
                }
            }
            0 => {
                self.report.cuts += 1;
                self.cut();
            }
            1 => {
                self.report.sender_crashes += 1;
                self.cut();
                self.sequence = OutgoingSequence::new(numbering());
            }
            _ => {
                self.report.receiver_crashes += 1;
                self.cut();
                // Some of the pending writes still become durable.
                let durable = self.chance.below(self.receiver.writes.len() as u64 + 1) as usize;
                for (at, _) in self.receiver.writes.iter_mut().take(durable) {
                    *at = self.now;
                }
                self.receiver.writes.truncate(durable);
                self.write();
                let disk = std::mem::take(&mut self.receiver.disk);
                self.receiver = Receiver::new(disk, self.now);
            }
        }
    }

    /// Breaks the connection, losing the in-flight messages from a random point on.
    fn cut(&mut self) {
        let Some(mut connection) = self.connection.take() else { return };
        let heard = self.chance.below(connection.forth.len() as u64 + 1) as usize;
        let heard: Vec<_> = connection.forth.drain(..heard).map(|(_, said)| said).collect();
        for said in heard {
            let write = match said {
                SenderPacket::Message { arrival, place } => PendingWrite::Take { arrival, place },
                SenderPacket::FinalTaken { arrival } => PendingWrite::Forget { arrival },
            };
            self.submit(write);
        }
        self.sequence.on_session_end();
        self.connect_at = self.now + Duration::from_millis(self.chance.between(1, self.fault_pace));
    }

    /// Checks that messages are stored exactly once and in order, and that the application gets only stored messages,
    /// in order.
    fn audit(&self) {
        assert!(self.taken.is_sorted_by(|a, b| a < b), "{:?}", self.taken);
        let mut last = 0;
        let mut seen = BTreeSet::new();
        for arrival in &self.published {
            if seen.insert(*arrival) {
                assert!(*arrival > last, "{arrival} is published after {last}");
                last = *arrival;
            }
            assert!(!self.refused.contains(arrival) && self.taken.contains(arrival));
        }
        for arrival in &self.outbox.sent {
            assert!(self.taken.contains(arrival), "{arrival} left the queue and was never taken");
        }
    }

    fn final_audit(&self) {
        let published: BTreeSet<_> = self.published.iter().copied().collect();
        for arrival in &self.taken {
            let fate = if self.refused.contains(arrival) { FinalOutcome::Refused } else { FinalOutcome::Read };
            assert_eq!(published.contains(arrival), fate == FinalOutcome::Read, "{arrival}");
            assert_eq!(self.outbox.finals.get(arrival), Some(&fate), "{arrival}");
        }
        // Every message was accepted or expired at its sender.
        for arrival in self.outbox.finals.keys().chain(&self.outbox.expired) {
            assert!(*arrival < self.outbox.next_arrival);
        }
        assert!(self.receiver.disk.waiting.is_empty(), "the application has all");
    }
}

impl Receiver {
    fn new(disk: Inbox, now: Moment) -> Self {
        Self {
            disk,
            writes: VecDeque::new(),
            schedule: OrderAckSchedule::new(now),
            publishing: BTreeSet::new(),
            told: BTreeSet::new(),
        }
    }
}
