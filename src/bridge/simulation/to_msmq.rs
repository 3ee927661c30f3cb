//! From a broker to Windows: the real gate, consumer, tracker, transmitter and sequence between models of broker, disk and
//! receiver.

mod audit;
mod bridge;
mod broker;
mod disk;
mod persistent;
mod stream;
mod windows;

use std::ops::Range;
use std::time::Duration;

use connector_api::{Address, IncomingMessage};
use msmq::Moment;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::bridge::Bridge;
use self::broker::Broker;
use self::disk::MESSAGE_BYTES;
use self::stream::LedgerStream;
use self::windows::Windows;

const SEEDS: u64 = 24;
/// Each of these has found a fault, so they always run.
const REGRESSIONS: [u64; 4] = [18, 42, 54, 55];
const MESSAGES: u32 = 120;
/// A fanout exchange feeds both queues. Each has a route to a queue of the same Windows machine.
const QUEUES: usize = 2;
const STEP: Duration = Duration::from_millis(50);
const STEPS_WITH_FAULTS: u32 = 900;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Crash,
    Restart,
    Reload,
    /// The bridge crashes, and the broker notices that seconds or minutes later.
    PowerLoss,
    /// The bridge crashes, and its connector gets another name.
    Rename,
    BrokerCut,
    /// The bridge loses its connection, and the broker notices that seconds or minutes later.
    UnnoticedCut,
    /// The connection carries nothing for a while, and then ends.
    Stall,
    /// The broker closes the connection, and the bridge runs on without noticing it.
    Severed,
    /// The same, after the bridge has been suspended.
    Suspended,
    /// The connection ends, and open messages expire in the broker.
    Expiry,
    SessionCut,
    WindowsOff,
    DiskLost,
    /// The disk is restored from an earlier copy, and the bridge detects it.
    Restore,
    /// The disk is rolled back to an earlier copy, and the bridge cannot detect it.
    Snapshot,
    /// The bridge's clock jumps five days ahead.
    ClockJump,
    /// The store takes no new message for a while.
    StoreFull,
}

/// What a bridge does with a delivery that it cannot send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unsendable {
    /// There are no such deliveries.
    Absent,
    /// It stores a copy and then rejects the delivery. At this many copies it waits, until an operator takes them.
    KeptUpTo(usize),
    /// It only rejects the delivery, which the audit must notice.
    Rejected,
}

/// The messages that may arrive twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Duplicates {
    /// One without an id for each channel that has ended, if it was reported as a possible duplicate.
    OnePerChannelWithoutId,
    ReportedWithoutId,
    Reported,
    /// Also those that were sent and unsettled when their channel ended.
    InDoubt,
    /// Those that the route's printed promise permits. It also judges their order.
    AsPromised,
}

/// Ways to break the gate's rule, which the simulation must notice.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
struct Flaws {
    /// A route consumes although its disk is full.
    overlooks_room: bool,
    forgets_history: bool,
    never_pauses: bool,
    /// At a full quota, a route cancels its consumer while deliveries are on their way.
    cancels_at_once: bool,
}

/// What publishers put into `message-id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ids {
    Missing,
    Reused,
    /// MSMQ ids, each on the three parts of a split message.
    Msmq,
}

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
struct Scenario {
    bridges: usize,
    faults: &'static [Fault],
    transactional: bool,
    /// `None` for "confirmed".
    settle_after: Option<Duration>,
    ids: &'static [Ids],
    marks_redeliveries: bool,
    /// The number of messages after which bodies repeat.
    distinct_bodies: u32,
    duplicates: Duplicates,
    has_shared_ledger: bool,
    /// Whether the queues lack a single active consumer. A late redelivery is then overtaken.
    has_competing_consumers: bool,
    /// A classic queue no longer counts a cancelled consumer that holds deliveries, and returns messages to their places.
    is_classic: bool,
    loses_order_acks: bool,
    /// Whether Windows answers a message of an obsolete sequence with an order acknowledgment, as MS-MQQB says.
    answers_obsolete: bool,
    unsendable: Unsendable,
    /// Without one, the broker drops what is rejected.
    has_dead_letter_exchange: bool,
    /// Whether the route pauses by withholding credit, as over AMQP 1.0.
    has_credit: bool,
    /// Whether the messages name their destination, so that a route learns its outgoing queues only from them.
    has_replies: bool,
    prefetch: u16,
    /// The most messages of the first size in one outgoing queue.
    quota: u64,
    /// How many times as large the later messages are.
    growth: u64,
    /// The broker closes a channel that holds a delivery for this long.
    consumer_timeout: Option<Duration>,
    order_ack_delay: Duration,
    /// The chance that a further delivery arrives in a step.
    link_speed: f64,
    has_priorities: bool,
    /// Whether a bridge with a ledger consumes only when it is its turn. Otherwise it waits as a consumer of the queue.
    takes_turns: bool,
    flaws: Flaws,
}

impl Scenario {
    const fn is_urgent(&self, body: u32) -> bool {
        self.has_priorities && body % 5 == 3
    }

    /// Returns what a message counts for in an outgoing queue.
    const fn size(&self, body: u32) -> u64 {
        MESSAGE_BYTES * if body % 60 < 20 { 1 } else { self.growth }
    }

    fn is_unsendable(&self, body: u32) -> bool {
        // Some are adjacent, so that a rejection is in transit while the next copy is written.
        self.unsendable != Unsendable::Absent && matches!(body % 13, 4 | 5 | 9)
    }
}

/// Everything outside the bridges.
struct World {
    scenario: Scenario,
    rng: StdRng,
    now: Moment,
    broker: Broker,
    streams: [LedgerStream; QUEUES],
    windows: Windows,
    is_key_missing: bool,
    /// The replies for a client that is gone. Each route has a further outgoing queue for them, which nothing sends.
    for_gone_client: Range<u32>,
    /// How often an operator has reloaded the bridges.
    reloads: u32,
    audit: audit::Audit,
}

impl World {
    fn new(scenario: Scenario, rng: StdRng) -> Self {
        Self {
            scenario,
            rng,
            now: Moment::default(),
            broker: Broker::new(scenario),
            streams: Default::default(),
            windows: Windows::new(scenario.answers_obsolete, scenario.order_ack_delay),
            is_key_missing: false,
            for_gone_client: 0..0,
            reloads: 0,
            audit: audit::Audit::default(),
        }
    }

    fn step(&mut self, time: Duration, bridges: &mut [Bridge]) {
        self.now = self.now + time;
        self.broker.step(self.now, &mut self.audit);
        self.streams.iter_mut().for_each(|stream| stream.step(|| self.rng.random_bool(0.6)));
        for bridge in bridges {
            bridge.step(self);
        }
    }

    /// Randomly decides whether a possibly slow component runs in this step.
    fn turn(&mut self) -> bool {
        self.rng.random_bool(0.6)
    }

    fn publish(&mut self, number: u32, ids: Ids) {
        let body = number % self.scenario.distinct_bodies;
        let message_id = match ids {
            Ids::Missing => None,
            Ids::Reused => Some("order-17".to_owned()),
            Ids::Msmq => Some(format!(r"c778ca24-7c5a-4060-80c0-aeee428d53ae\{}", number / 3)),
        };
        let address = Address { exchange: "events".to_owned(), routing_key: String::new() };
        let priority = self.scenario.is_urgent(body).then_some(7);
        let padded = format!("{body:<0$}", (self.scenario.size(body) - MESSAGE_BYTES) as usize);
        let message = IncomingMessage { message_id, priority, ..IncomingMessage::new(address, padded.into()) };
        self.broker.publish(number, message);
        self.audit.published.push(body);
    }
}

fn number(body: &[u8]) -> u32 {
    std::str::from_utf8(body).unwrap().trim_end().parse().unwrap()
}

/// Returns the number of messages that were resent for another bridge.
fn simulate(scenario: Scenario) -> usize {
    let (routes, mut taken_over) = (bridge::routes(scenario), 0);
    for seed in test_support::seeds::range(SEEDS).chain(REGRESSIONS) {
        println!("seed {seed}: {scenario:?}");
        let mut world = World::new(scenario, StdRng::seed_from_u64(seed));
        let ids = *scenario.ids.choose(&mut world.rng).unwrap();
        // Frequent faults also strike during the recovery from the previous fault.
        let steps_per_fault = *[35, 6].choose(&mut world.rng).unwrap();
        let mut bridges: Vec<_> =
            (0..scenario.bridges).map(|address| Bridge::new(address, routes.clone(), &mut world)).collect();
        let mut unpublished = 0..MESSAGES;
        for step in 0.. {
            if world.rng.random_ratio(1, 70) {
                let burst = world.rng.random_range(6..30);
                unpublished.by_ref().take(burst).for_each(|number| world.publish(number, ids));
            }
            // The tracker can't know of equal messages before it has seen two. Until then it trusts an id, and it takes an
            // equal message for the redelivery of one that has expired.
            let needs_twins = scenario.distinct_bodies < MESSAGES
                && (ids != Ids::Missing || scenario.faults.contains(&Fault::Expiry));
            let is_warm = !needs_twins || world.windows.queues.iter().all(|queue| queue.len() > 3);
            if step < STEPS_WITH_FAULTS && is_warm && world.rng.random_ratio(1, steps_per_fault) {
                let fault = *scenario.faults.choose(&mut world.rng).unwrap();
                bridges[world.rng.random_range(0..scenario.bridges)].inject(fault, &mut world);
            }
            world.step(STEP, &mut bridges);
            if step % 50 == 0 {
                audit::check_accounts(&world, &bridges);
            }
            if unpublished.is_empty() && world.broker.is_empty() && bridges.iter().all(Bridge::owns_nothing) {
                break;
            }
            assert!(step < 40_000, "messages are stuck");
        }
        audit::check_outcome(&world, &bridges, ids);
        world.streams.iter().for_each(LedgerStream::check_sequences);
        taken_over += world.audit.taken_over;
    }
    taken_over
}

const ONE_BRIDGE: Scenario = Scenario {
    bridges: 1,
    faults: &[Fault::Crash, Fault::Restart, Fault::Reload, Fault::BrokerCut, Fault::SessionCut, Fault::WindowsOff],
    transactional: true,
    settle_after: Some(Duration::from_secs(2)),
    ids: &[Ids::Missing, Ids::Reused, Ids::Msmq],
    marks_redeliveries: true,
    distinct_bodies: MESSAGES,
    duplicates: Duplicates::OnePerChannelWithoutId,
    has_shared_ledger: false,
    has_competing_consumers: false,
    is_classic: false,
    loses_order_acks: false,
    answers_obsolete: true,
    unsendable: Unsendable::Absent,
    has_dead_letter_exchange: true,
    has_credit: false,
    has_replies: false,
    prefetch: 12,
    quota: 30,
    growth: 1,
    consumer_timeout: None,
    order_ack_delay: Duration::from_millis(500),
    link_speed: 0.6,
    has_priorities: false,
    takes_turns: false,
    flaws: Flaws { overlooks_room: false, forgets_history: false, never_pauses: false, cancels_at_once: false },
};
const REJECTING: Scenario = Scenario {
    faults: &[Fault::Crash, Fault::Restart, Fault::Reload, Fault::BrokerCut, Fault::WindowsOff, Fault::StoreFull],
    unsendable: Unsendable::KeptUpTo(usize::MAX),
    // A rejected delivery has no record, so it hides the redelivery that would prove those before it.
    duplicates: Duplicates::ReportedWithoutId,
    has_dead_letter_exchange: false,
    ..ONE_BRIDGE
};
const SHARED_LEDGER: Scenario = Scenario {
    bridges: 3,
    faults: &[
        Fault::Crash,
        Fault::PowerLoss,
        Fault::Restart,
        Fault::Reload,
        Fault::Rename,
        Fault::BrokerCut,
        Fault::Stall,
        Fault::Severed,
        Fault::Suspended,
        Fault::SessionCut,
        Fault::WindowsOff,
        Fault::DiskLost,
    ],
    settle_after: None,
    duplicates: Duplicates::ReportedWithoutId,
    has_shared_ledger: true,
    ..ONE_BRIDGE
};
const NEVER_DUE: Option<Duration> = Some(Duration::from_mins(25));
/// A "safe" route that takes over only what Windows has acknowledged.
const PATIENT: Scenario = Scenario { settle_after: NEVER_DUE, quota: 1000, ..ONE_BRIDGE };

#[test]
fn one_bridge_delivers_transactional_messages_once_and_in_order() {
    simulate(ONE_BRIDGE);
    simulate(Scenario { settle_after: None, ..ONE_BRIDGE });
}

#[test]
fn failures_at_a_full_quota_cause_no_further_duplicates() {
    use Fault::{Crash, PowerLoss, Severed, Stall, UnnoticedCut, WindowsOff};
    let faults = &[PowerLoss, UnnoticedCut, Stall, Severed, Crash, WindowsOff];
    for has_credit in [false, true] {
        let full = Scenario { quota: 3, has_credit, ..ONE_BRIDGE };
        simulate(full);
        simulate(Scenario { faults, duplicates: Duplicates::ReportedWithoutId, ..full });
    }
    for is_classic in [false, true] {
        simulate(Scenario { quota: 3, takes_turns: true, is_classic, ..SHARED_LEDGER });
    }
}

#[test]
fn one_bridge_gives_windows_one_id_for_each_recoverable_message() {
    simulate(Scenario { transactional: false, ..ONE_BRIDGE });
}

#[test]
fn unflagged_redeliveries_are_recognised_by_their_ids() {
    simulate(Scenario { marks_redeliveries: false, ids: &[Ids::Reused, Ids::Msmq], ..ONE_BRIDGE });
}

#[test]
fn one_bridge_recognises_a_redelivery_after_any_delay_and_rename() {
    use Fault::{Crash, PowerLoss, Rename, Severed, Stall, UnnoticedCut, WindowsOff};
    let faults = &[PowerLoss, UnnoticedCut, Stall, Severed, Crash, Rename, WindowsOff];
    let late = Scenario { faults, duplicates: Duplicates::ReportedWithoutId, ..ONE_BRIDGE };
    for has_competing_consumers in [false, true] {
        simulate(Scenario { has_competing_consumers, ..late });
        simulate(Scenario { has_competing_consumers, marks_redeliveries: false, ids: &[Ids::Reused], ..late });
    }
}

#[test]
fn lost_settlements_leave_one_message_without_an_id_in_doubt() {
    simulate(Scenario { faults: &[Fault::Stall], ids: &[Ids::Missing], settle_after: None, ..ONE_BRIDGE });
}

#[test]
fn identical_messages_are_not_lost() {
    use Fault::{BrokerCut, Crash, Expiry, Stall};
    let identical = Scenario { distinct_bodies: 2, ids: &[Ids::Missing, Ids::Reused], ..ONE_BRIDGE };
    simulate(identical);
    simulate(Scenario { faults: &[BrokerCut, Stall, Crash, Expiry], ..identical });
    // Each body comes twice, so that a repetition can be in transit before the tracker has seen any.
    simulate(Scenario { faults: &[BrokerCut, Stall, Crash], distinct_bodies: 60, ids: &[Ids::Missing], ..identical });
    simulate(Scenario { distinct_bodies: 2, ids: &[Ids::Missing], ..SHARED_LEDGER });
}

#[test]
fn bridges_with_a_shared_ledger_deliver_once_and_in_order() {
    // A short run can do without a takeover.
    let is_full_run = test_support::seeds::range(SEEDS).count() as u64 >= SEEDS;
    for scenario in
        [SHARED_LEDGER, Scenario { loses_order_acks: true, ..SHARED_LEDGER }, Scenario { bridges: 1, ..SHARED_LEDGER }]
    {
        assert!(simulate(scenario) > 100 || !is_full_run);
    }
}

#[test]
fn a_shared_ledger_skips_messages_that_have_left_the_broker() {
    use Fault::{Crash, DiskLost, Expiry, SessionCut, Suspended};
    simulate(Scenario { faults: &[Expiry, Crash, DiskLost, Suspended, SessionCut], ..SHARED_LEDGER });
}

#[test]
fn a_shared_ledger_loses_nothing_with_competing_consumers() {
    let reported = Scenario { duplicates: Duplicates::Reported, ..SHARED_LEDGER };
    simulate(Scenario { has_competing_consumers: true, bridges: 2, ids: &[Ids::Reused], ..reported });
}

#[test]
fn a_shared_ledger_loses_nothing_with_a_restored_disk() {
    use Fault::{Crash, Restore, Snapshot, WindowsOff};
    let faults = &[Crash, Restore, Snapshot, WindowsOff];
    // A single bridge takes over only its own sequences.
    for bridges in [3, 1] {
        simulate(Scenario { bridges, faults, duplicates: Duplicates::Reported, ..SHARED_LEDGER });
    }
}

#[test]
fn a_clock_jump_loses_nothing() {
    for transactional in [true, false] {
        simulate(Scenario {
            transactional,
            faults: &[Fault::WindowsOff, Fault::ClockJump, Fault::Crash],
            ..ONE_BRIDGE
        });
    }
}

#[test]
fn before_settle_after_a_lost_disk_loses_only_what_windows_has_acknowledged() {
    let faults = &[Fault::WindowsOff, Fault::BrokerCut, Fault::Restart, Fault::Reload, Fault::DiskLost, Fault::Restore];
    simulate(Scenario { faults, duplicates: Duplicates::InDoubt, ..PATIENT });
}

#[test]
fn after_a_restore_nothing_is_stuck_and_no_new_message_is_dropped() {
    use Fault::{Crash, Restart, Restore, Snapshot, WindowsOff};
    let restored = Scenario { duplicates: Duplicates::InDoubt, ..PATIENT };
    let faults = &[WindowsOff, Crash, Restart, Restore, Snapshot];
    simulate(Scenario { faults, ..restored });
    simulate(Scenario { faults: &[WindowsOff, Restart, Snapshot], ..restored });
    // A restored bridge does not know which original MSMQ ids it has used (docs/guarantees.md).
    simulate(Scenario { faults, transactional: false, ids: &[Ids::Missing, Ids::Reused], ..restored });
    simulate(Scenario { faults: &[WindowsOff, Crash, Restart, Restore], answers_obsolete: false, ..restored });
}

#[test]
fn two_bridges_hand_over_without_duplicates() {
    for settle_after in [NEVER_DUE, None] {
        simulate(Scenario { bridges: 2, faults: &[Fault::Restart, Fault::Reload], settle_after, ..PATIENT });
    }
}

#[test]
fn two_failing_bridges_duplicate_only_in_doubt_messages() {
    use Fault::{BrokerCut, Crash, DiskLost, Reload, Restart, Restore, SessionCut, WindowsOff};
    let cluster = Scenario { bridges: 2, settle_after: None, duplicates: Duplicates::InDoubt, ..ONE_BRIDGE };
    simulate(Scenario {
        faults: &[Crash, Restart, Reload, BrokerCut, SessionCut, WindowsOff, DiskLost, Restore],
        ..cluster
    });
    simulate(Scenario { transactional: false, faults: &[Crash, Reload, BrokerCut, SessionCut, DiskLost], ..cluster });
}

#[test]
fn a_rejected_delivery_is_kept_without_a_dead_letter_exchange() {
    simulate(REJECTING);
    simulate(Scenario {
        bridges: 2,
        transactional: false,
        settle_after: None,
        duplicates: Duplicates::InDoubt,
        ..REJECTING
    });
}

#[test]
fn a_delivery_waits_in_the_broker_until_there_is_room_for_its_copy() {
    simulate(Scenario { unsendable: Unsendable::KeptUpTo(10), ..REJECTING });
}

#[test]
#[should_panic(expected = "the balance")]
fn the_audit_notices_a_rejection_without_a_copy() {
    simulate(Scenario { unsendable: Unsendable::Rejected, ..REJECTING });
}
