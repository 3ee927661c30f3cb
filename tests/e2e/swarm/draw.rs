//! Draws the case of a seed.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::case::{
    ACKNOWLEDGE, Action, Case, Change, DELIVERY, Direction, Disturbance, Failure, Fault, Flapping, Ids, Queue,
    RouteCase, SECURITY, Scope, Security, Settings, Step, Target, Workload,
};
use super::config;
use super::message::Machine;
use super::relay::DETECTION_SECONDS;

/// The default of RabbitMQ 4. Older versions have none.
const DELIVERY_LIMIT: u32 = 20;

const FAULTS: [Fault; 12] = [
    Fault::WindowsOff,
    Fault::WindowsSilent,
    Fault::WindowsSlow,
    Fault::OrderAcksWithheld,
    Fault::WindowsRefusesLate,
    Fault::DiskHung,
    Fault::DiskFull,
    Fault::ConnectionsCut,
    Fault::ConnectionsStalled,
    Fault::BrokerFrozen,
    Fault::MemoryAlarm,
    Fault::OtherConsumer,
];

const CHANGES: [Change; 11] = [
    Change::Revision,
    Change::Name,
    Change::Source,
    Change::Destination,
    Change::Ledger,
    Change::Acknowledge,
    Change::Delivery,
    Change::Security,
    Change::Protocol,
    Change::Window,
    Change::Quota,
];

impl Case {
    pub(super) fn draw(seed: u64, scope: Scope) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let bridges = pick(random, if scope.is_cluster { &[2, 3] } else { &[1, 1, 2, 3] });
        let count = pick(random, &[1, 1, 2, 2, 3]);
        let routes: Vec<_> = (0..count).map(|_| RouteCase::draw(random, scope, bridges)).collect();
        let has_heartbeats = random.random_ratio(1, 3);
        let has_target = |target| routes.iter().any(|route| route.settings.target == target);
        let has_replies = has_target(Target::ReplyTo);
        let mut faults: Vec<_> = FAULTS.sample(random, 2).copied().collect();
        faults.extend(scope.is_cluster.then(|| pick(random, &[Fault::NodeCutOff, Fault::NodeCutOff, Fault::NodeDown])));
        faults.extend(has_heartbeats.then_some(Fault::ConnectionsHalfOpen));
        faults.extend((has_replies || has_target(Target::Fixed(Machine::Second))).then_some(Fault::SecondWindowsOff));
        let mut steps = draw_steps(random, &faults);
        if random.random_ratio(if has_replies { 2 } else { 1 }, 4) {
            let at = random.random_range(0..steps.len());
            steps[at] = Step::Flapping(Flapping::draw(random, has_replies));
        }
        let has_short_consumer_timeout = random.random_ratio(1, 8);
        Self {
            seed,
            bridges,
            has_short_consumer_timeout,
            has_management: random.random(),
            has_heartbeats,
            routes,
            steps,
        }
    }
}

impl RouteCase {
    fn draw(random: &mut StdRng, scope: Scope, bridges: usize) -> Self {
        let settings = Settings::draw(random, scope);
        let queue = if settings.declares {
            Queue::declared_by(settings)
        } else {
            Queue {
                is_quorum: scope.is_cluster || random.random_ratio(2, 3),
                has_single_active_consumer: random.random_ratio(if bridges > 1 { 7 } else { 4 }, 8),
                delivery_limit: (!scope.has_amqp10 && random.random_ratio(7, 8)).then_some(DELIVERY_LIMIT),
            }
        };
        let mut workload = Workload::draw(random, scope);
        // MSMQ gives a transactional message no priority.
        workload.has_priorities &= settings.direction == Direction::ToMsmq || !settings.is_transactional();
        // Each message then waits for a timer of Windows.
        if settings.window == Some(1) {
            workload.backlog.0 = workload.backlog.0.min(4);
            workload.burst = workload.burst.min(3);
            workload.has_priorities = false;
        }
        Self { settings, queue, workload }
    }
}

impl Flapping {
    fn draw(random: &mut StdRng, has_replies: bool) -> Self {
        let failure = match random.random_range(0..8) {
            0..4 => Failure::Action(Action::DropConnections),
            4..6 => Failure::Fault(Fault::WindowsOff),
            _ => pick(
                random,
                &[
                    Failure::Fault(Fault::ConnectionsCut),
                    Failure::Fault(Fault::ConnectionsStalled),
                    Failure::Action(Action::DropWindowsLink),
                ],
            ),
        };
        let is_client_off = has_replies && random.random_ratio(3, 4);
        let exceeds_limit = random.random_ratio(if is_client_off { 1 } else { 2 }, 3);
        Self {
            failure,
            times: random.random_range(if exceeds_limit { DELIVERY_LIMIT + 3..=40 } else { 3..=6 }),
            pause: pick(random, &[5, 8]),
            background: if is_client_off { Fault::SecondWindowsOff } else { Fault::WindowsSlow },
            seconds: if is_client_off { pick(random, &[0, 100]) } else { 0 },
        }
    }
}

/// Each seed has only some kinds of fault and action, so that it repeats and combines those.
fn draw_steps(random: &mut StdRng, faults: &[Fault]) -> Vec<Step> {
    let all_actions = [
        Action::Kill,
        Action::Kill,
        Action::KillAndLoseDisk,
        Action::Stop,
        Action::DropConnections,
        Action::DropWindowsLink,
        Action::Reload(pick(random, &CHANGES)),
        Action::Reload(pick(random, &CHANGES)),
        Action::Restart(pick(random, &CHANGES)),
        Action::Restart(pick(random, &CHANGES)),
        Action::Purge,
        Action::Replay,
    ];
    let mut actions: Vec<_> = all_actions.sample(random, 3).copied().collect();
    // A start of RabbitMQ takes as long as a whole seed.
    actions.extend(random.random_ratio(1, 6).then_some(Action::KillBroker));
    let draw_step = |random: &mut StdRng| match random.random_range(0..10) {
        0 => Step::Trickle,
        1 => Step::Silence(pick(random, &[100, 320])),
        kind => {
            let fault = (kind < 8).then(|| pick(random, faults));
            let least = if fault == Some(Fault::ConnectionsHalfOpen) { DETECTION_SECONDS } else { 0 };
            Step::Disturbance(Disturbance {
                fault,
                action: (kind >= 5).then(|| pick(random, &actions)),
                seconds: least + pick(random, &[0, 2, 2, 90, 90, 220]),
                overlaps_next: random.random_ratio(1, 4),
            })
        }
    };
    (0..random.random_range(2..=4)).map(|_| draw_step(random)).collect()
}

impl Settings {
    /// Draws each key on its own, until the bridge accepts the combination.
    fn draw(random: &mut StdRng, scope: Scope) -> Self {
        let direction = pick(random, &[Direction::ToAmqp, Direction::ToMsmq, Direction::ToMsmq]);
        let direction = scope.direction.unwrap_or(direction);
        let is_to_msmq = direction == Direction::ToMsmq;
        let has_ledger = is_to_msmq && random.random_ratio(1, 2);
        let draws = std::iter::repeat_with(|| Self {
            direction,
            acknowledge: scope.acknowledge.unwrap_or_else(|| pick(random, &ACKNOWLEDGE)),
            delivery: pick(random, &[DELIVERY[0], DELIVERY[1], DELIVERY[2], DELIVERY[2]]),
            security: if random.random() { Security::Plain } else { pick(random, &SECURITY) },
            is_amqp10: scope.has_amqp10 && random.random_ratio(1, 4),
            window: pick(random, &[None, None, None, Some(1), Some(64)]),
            quota_mib: pick(random, &[None, None, None, Some(1), Some(8)]),
            ledger: has_ledger.then_some(0),
            has_dead_letters: random.random_ratio(7, 8),
            destination: random.random_ratio(1, 3).into(),
            has_varying_key: !is_to_msmq && random.random_ratio(1, 3),
            declares: is_to_msmq && random.random_ratio(1, 4),
            target: match random.random_range(0..10) {
                0..5 if is_to_msmq && !has_ledger => Target::ReplyTo,
                5 if is_to_msmq => Target::Fixed(Machine::Second),
                _ => Target::Fixed(Machine::First),
            },
            ..Self::SHARED
        });
        draws.take(1000).find(|settings| config::is_accepted(*settings)).expect("the bridge accepts some route")
    }
}

impl Workload {
    fn draw(random: &mut StdRng, scope: Scope) -> Self {
        const SIZES: [&[usize]; 5] =
            [&[4], &[0, 4, 1000], &[0, 4, 1000], &[100, 50_000], &[0, 4, 4, 1000, 1000, 1000, 50_000, 4_000_000]];
        let sizes = pick(random, &SIZES);
        let backlog = match random.random_range(0..16) {
            0 => (1200, 50_000),
            1 => (16, 4_000_000),
            2 => (scope.messages, 100),
            3..7 => (random.random_range(1..=scope.messages.div_ceil(10)), 100),
            _ => (0, 0),
        };
        Self {
            backlog,
            burst: if sizes.contains(&4_000_000) { 8 } else { pick(random, &[1, 10, 10, 150]) },
            sizes,
            ids: if random.random_ratio(3, 4) { Ids::Unique } else { Ids::Mixed },
            has_time_limits: random.random_ratio(1, 3),
            has_misaddressed: random.random_ratio(1, 4),
            has_priorities: random.random_ratio(1, 4),
            asks_for_final_acks: random.random(),
        }
    }
}

pub(super) fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}
