//! From a broker to Windows: the real consumer, ledger, transmitter and sequence between models of broker, disk and receiver.

mod audit;
mod bridge;
mod broker;
mod disk;
mod windows;

use std::time::Duration;

use connector_api::{Address, IncomingMessage};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::bridge::Bridge;
use self::broker::Broker;
use self::windows::Windows;
use crate::mqqb::Moment;

const SEEDS: u64 = 24;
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
    BrokerCut,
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
    /// It stores a copy and then rejects the delivery. Beyond this many copies, it counts a discard instead.
    KeptUpTo(usize),
    /// It only rejects the delivery, which the audit must notice.
    Rejected,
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
    /// Whether messages that were sent and unsettled when their channel ended may arrive twice.
    allows_repeats: bool,
    /// Whether Windows answers a message of an obsolete sequence with an order acknowledgment, as MS-MQQB says.
    answers_obsolete: bool,
    unsendable: Unsendable,
    /// Without one, the broker drops what is rejected.
    has_dead_letter_exchange: bool,
}

impl Scenario {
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
    windows: Windows,
    audit: audit::Audit,
}

impl World {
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
        self.broker
            .publish(number, &IncomingMessage { message_id, ..IncomingMessage::new(address, body.to_string().into()) });
        self.audit.published.push(body);
    }
}

fn number(body: &[u8]) -> u32 {
    std::str::from_utf8(body).unwrap().parse().unwrap()
}

fn simulate(scenario: Scenario) {
    let routes = bridge::routes(scenario);
    for seed in super::seeds(SEEDS) {
        println!("seed {seed}: {scenario:?}");
        let mut world = World {
            scenario,
            rng: StdRng::seed_from_u64(seed),
            now: Moment::default(),
            broker: Broker::new(scenario.marks_redeliveries, scenario.has_dead_letter_exchange),
            windows: Windows::new(scenario.answers_obsolete),
            audit: audit::Audit::default(),
        };
        let ids = *scenario.ids.choose(&mut world.rng).unwrap();
        // Frequent faults also strike during the recovery from the previous fault.
        let steps_per_fault = *[35, 6].choose(&mut world.rng).unwrap();
        let mut bridges: Vec<_> = (0..scenario.bridges).map(|_| Bridge::new(routes.clone(), &mut world)).collect();
        let mut unpublished = 0..MESSAGES;
        for step in 0.. {
            world.now = world.now + STEP;
            if world.rng.random_ratio(1, 70) {
                let burst = world.rng.random_range(6..30);
                unpublished.by_ref().take(burst).for_each(|number| world.publish(number, ids));
            }
            // The first messages pass undisturbed: the ledger can't know of identical messages before it has seen two.
            let is_warm =
                scenario.distinct_bodies == MESSAGES || world.windows.queues.iter().all(|queue| queue.len() > 3);
            if step < STEPS_WITH_FAULTS && is_warm && world.rng.random_ratio(1, steps_per_fault) {
                let fault = *scenario.faults.choose(&mut world.rng).unwrap();
                bridges[world.rng.random_range(0..scenario.bridges)].inject(fault, &mut world);
            }
            for bridge in &mut bridges {
                bridge.step(&mut world);
            }
            if step % 50 == 0 {
                audit::check_accounts(&world, &bridges);
            }
            if unpublished.is_empty() && world.broker.is_empty() && bridges.iter().all(Bridge::owns_nothing) {
                break;
            }
            assert!(step < 20_000, "messages are stuck");
        }
        audit::check_outcome(&world, &bridges);
    }
}

const ONE_BRIDGE: Scenario = Scenario {
    bridges: 1,
    faults: &[Fault::Crash, Fault::Restart, Fault::Reload, Fault::BrokerCut, Fault::SessionCut, Fault::WindowsOff],
    transactional: true,
    settle_after: Some(Duration::from_secs(2)),
    ids: &[Ids::Missing, Ids::Reused, Ids::Msmq],
    marks_redeliveries: true,
    distinct_bodies: MESSAGES,
    allows_repeats: false,
    answers_obsolete: true,
    unsendable: Unsendable::Absent,
    has_dead_letter_exchange: true,
};
const REJECTING: Scenario = Scenario {
    faults: &[Fault::Crash, Fault::Restart, Fault::Reload, Fault::BrokerCut, Fault::WindowsOff, Fault::StoreFull],
    unsendable: Unsendable::KeptUpTo(usize::MAX),
    has_dead_letter_exchange: false,
    ..ONE_BRIDGE
};
const NEVER_DUE: Option<Duration> = Some(Duration::from_mins(25));

#[test]
fn one_bridge_delivers_transactional_messages_once_and_in_order() {
    simulate(ONE_BRIDGE);
    simulate(Scenario { settle_after: None, ..ONE_BRIDGE });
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
fn identical_messages_are_not_lost() {
    simulate(Scenario { distinct_bodies: 2, ids: &[Ids::Missing, Ids::Reused], ..ONE_BRIDGE });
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
fn a_lost_disk_loses_nothing_before_settle_after() {
    let faults = &[Fault::WindowsOff, Fault::BrokerCut, Fault::Restart, Fault::Reload, Fault::DiskLost, Fault::Restore];
    simulate(Scenario { faults, settle_after: NEVER_DUE, allows_repeats: true, ..ONE_BRIDGE });
}

#[test]
fn after_a_restore_nothing_is_stuck_and_no_new_message_is_dropped() {
    use Fault::{Crash, Restart, Restore, Snapshot, WindowsOff};
    let restored = Scenario { settle_after: NEVER_DUE, allows_repeats: true, ..ONE_BRIDGE };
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
        simulate(Scenario { bridges: 2, faults: &[Fault::Restart, Fault::Reload], settle_after, ..ONE_BRIDGE });
    }
}

#[test]
fn two_failing_bridges_duplicate_only_in_doubt_messages() {
    use Fault::{BrokerCut, Crash, DiskLost, Reload, Restart, Restore, SessionCut, WindowsOff};
    let cluster = Scenario { bridges: 2, settle_after: None, allows_repeats: true, ..ONE_BRIDGE };
    simulate(Scenario {
        faults: &[Crash, Restart, Reload, BrokerCut, SessionCut, WindowsOff, DiskLost, Restore],
        ..cluster
    });
    simulate(Scenario { transactional: false, faults: &[Crash, Reload, BrokerCut, SessionCut, DiskLost], ..cluster });
}

#[test]
fn a_rejected_delivery_is_kept_without_a_dead_letter_exchange() {
    simulate(REJECTING);
    simulate(Scenario { bridges: 2, transactional: false, settle_after: None, allows_repeats: true, ..REJECTING });
}

#[test]
fn a_rejected_delivery_is_discarded_only_beyond_the_refused_quota() {
    simulate(Scenario { unsendable: Unsendable::KeptUpTo(20), ..REJECTING });
}

#[test]
#[should_panic(expected = "the balance")]
fn the_audit_notices_a_rejection_without_a_copy() {
    simulate(Scenario { unsendable: Unsendable::Rejected, ..REJECTING });
}
