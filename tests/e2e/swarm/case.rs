//! What a seed stands for: routes, their messages and queues, and the faults.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::config;

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    pub(super) bridges: usize,
    /// Whether RabbitMQ's `consumer_timeout` is a few seconds.
    pub(super) has_short_consumer_timeout: bool,
    /// Whether the bridges read the management API, so that ordered messages need not wait for each confirm.
    pub(super) has_management: bool,
    pub(super) routes: Vec<RouteCase>,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(super) struct RouteCase {
    pub(super) settings: Settings,
    pub(super) queue: Queue,
    pub(super) workload: Workload,
}

/// The keys of a route's file. The numbers in names count how often they were changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) direction: Direction,
    pub(super) acknowledge: &'static str,
    pub(super) delivery: &'static str,
    pub(super) security: Security,
    pub(super) is_amqp10: bool,
    /// `from.prefetch` or `to.max_in_flight`.
    pub(super) window: Option<u32>,
    pub(super) quota_mib: Option<u32>,
    pub(super) ledger: Option<u32>,
    pub(super) has_dead_letters: bool,
    /// Whether the routing key has the label, and a second quorum queue gets some of the keys.
    pub(super) has_varying_key: bool,
    pub(super) name: u32,
    pub(super) source: u32,
    pub(super) destination: u32,
    /// A key that affects no message, but restarts the route.
    pub(super) revision: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    ToAmqp,
    ToMsmq,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Security {
    Plain,
    Transparent,
    Signed,
    Encrypted,
}

/// The route's queue in RabbitMQ.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queue {
    pub(super) is_quorum: bool,
    pub(super) has_single_active_consumer: bool,
    /// `None` leaves the broker's default.
    pub(super) delivery_limit: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Workload {
    /// The number and size of the messages that wait before the start.
    pub(super) backlog: (u32, usize),
    /// The most messages of one burst.
    pub(super) burst: u32,
    pub(super) sizes: &'static [usize],
    pub(super) ids: Ids,
    pub(super) has_time_limits: bool,
    pub(super) has_misaddressed: bool,
    pub(super) asks_for_final_acks: bool,
}

/// What a publisher puts into `message-id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ids {
    Unique,
    /// Mostly nothing. Now and then an id that other messages have too, which may have the form of MSMQ.
    Mixed,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Single messages, seconds apart.
    Trickle,
    /// No message for this many seconds.
    Silence(u32),
    Disturbance(Disturbance),
}

/// A burst of messages, which meets a fault, an action, or an action during a fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Disturbance {
    pub(super) fault: Option<Fault>,
    pub(super) action: Option<Action>,
    /// How long the fault lasts.
    pub(super) seconds: u32,
    /// Whether the next step begins before the routes have recovered.
    pub(super) overlaps_next: bool,
}

/// A state that lasts until the test ends it. A fault of one bridge hits the one that has sent last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    WindowsOff,
    /// It accepts sessions, and reads no message.
    WindowsSilent,
    WindowsSlow,
    OrderAcksWithheld,
    /// It accepts transactional messages, and reports afterwards that their queue was purged.
    WindowsRefusesLate,
    DiskHung,
    DiskFull,
    ConnectionsCut,
    /// Data to and from the broker is held, and lost at the end.
    ConnectionsStalled,
    BrokerFrozen,
    MemoryAlarm,
    /// Another program is the active consumer, and acknowledges nothing.
    OtherConsumer,
    /// The node of a bridge that has not sent last is partitioned from the others.
    NodeCutOff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Kill,
    KillAndLoseDisk,
    Stop,
    DropConnections,
    KillBroker,
    Reload(Change),
    Restart(Change),
    Purge,
    Replay,
}

/// The key that an operator changes in the first route, on all bridges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Revision,
    Name,
    Source,
    Destination,
    Ledger,
    Acknowledge,
    Delivery,
    Security,
    Protocol,
    Window,
    Quota,
}

/// What the brokers of a run can do, and what its caller has chosen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) has_amqp10: bool,
    pub(super) is_cluster: bool,
    pub(super) direction: Option<Direction>,
    pub(super) acknowledge: Option<&'static str>,
    /// The most small messages in a backlog.
    pub(super) messages: u32,
}

pub(super) const ACKNOWLEDGE: [&str; 3] = ["stored", "safe", "confirmed"];
const DELIVERY: [&str; 3] = ["express", "recoverable", "transactional"];
const SECURITY: [Security; 4] = [Security::Plain, Security::Transparent, Security::Signed, Security::Encrypted];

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
        let (steps, has_short_consumer_timeout) = (draw_steps(random, scope), random.random_ratio(1, 8));
        // A message may go back three times from each bridge for each fault, and once for each action.
        let returns = 2 + (3 * bridges as u32 + 2) * steps.len() as u32;
        let draw_route = |random: &mut StdRng| {
            let settings = Settings::draw(random, scope);
            let queue = Queue {
                is_quorum: scope.is_cluster || random.random_ratio(2, 3),
                has_single_active_consumer: random.random_ratio(if bridges > 1 { 7 } else { 4 }, 8),
                delivery_limit: pick(random, &[None, Some(returns)]).or((returns > 20).then_some(returns)),
            };
            let mut workload = Workload::draw(random, scope);
            // Each message then waits for a timer of Windows.
            if settings.window == Some(1) {
                (workload.backlog.0, workload.burst) = (workload.backlog.0.min(4), workload.burst.min(3));
            }
            RouteCase { settings, queue, workload }
        };
        let mut routes: Vec<_> = (0..pick(random, &[1, 1, 2, 2, 3])).map(|_| draw_route(random)).collect();
        let has_management = random.random();
        for route in routes.iter_mut().filter(|route| route.settings.direction == Direction::ToAmqp) {
            route.settings.has_varying_key = random.random_ratio(1, 3);
        }
        Self { seed, bridges, has_short_consumer_timeout, has_management, routes, steps }
    }
}

/// Each seed has only some kinds of fault and action, so that it repeats and combines those.
fn draw_steps(random: &mut StdRng, scope: Scope) -> Vec<Step> {
    let mut faults: Vec<_> = FAULTS.sample(random, 2).copied().collect();
    faults.extend(scope.is_cluster.then_some(Fault::NodeCutOff));
    let all_actions = [
        Action::Kill,
        Action::Kill,
        Action::KillAndLoseDisk,
        Action::Stop,
        Action::DropConnections,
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
        kind => Step::Disturbance(Disturbance {
            fault: (kind < 8).then(|| pick(random, &faults)),
            action: (kind >= 5).then(|| pick(random, &actions)),
            seconds: pick(random, &[0, 2, 2, 90, 90, 220]),
            overlaps_next: random.random_ratio(1, 4),
        }),
    };
    (0..random.random_range(2..=4)).map(|_| draw_step(random)).collect()
}

impl Settings {
    /// The route of the template `cluster` from RabbitMQ to Windows.
    pub(super) const SHARED: Self = Self {
        direction: Direction::ToMsmq,
        acknowledge: "confirmed",
        delivery: "transactional",
        security: Security::Plain,
        is_amqp10: false,
        window: None,
        quota_mib: None,
        ledger: Some(0),
        has_dead_letters: true,
        has_varying_key: false,
        name: 0,
        source: 0,
        destination: 0,
        revision: 0,
    };

    /// Draws each key on its own, until the bridge accepts the combination.
    fn draw(random: &mut StdRng, scope: Scope) -> Self {
        let direction = pick(random, &[Direction::ToAmqp, Direction::ToMsmq, Direction::ToMsmq]);
        let direction = scope.direction.unwrap_or(direction);
        let has_ledger = direction == Direction::ToMsmq && random.random_ratio(1, 2);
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
            ..Self::SHARED
        });
        draws.take(1000).find(|settings| config::is_accepted(*settings)).expect("the bridge accepts some route")
    }

    /// Returns the settings after a change, or with another revision if the bridge would not accept it.
    pub(super) fn changed(self, change: Change, scope: Scope) -> Self {
        let revised = Self { revision: self.revision + 1, ..self };
        let is_to_msmq = self.direction == Direction::ToMsmq;
        let next_ledger = self.ledger.map(|number| number + 1);
        let changed = match change {
            Change::Name => Self { name: self.name + 1, ..self },
            Change::Source if is_to_msmq => Self { source: self.source + 1, ledger: next_ledger, ..self },
            Change::Destination if is_to_msmq => Self { destination: self.destination + 1, ..self },
            Change::Ledger if is_to_msmq => {
                Self { ledger: next_ledger.map_or(Some(self.revision + 10), |it| (it == 1).then_some(1)), ..revised }
            }
            Change::Acknowledge if self.acknowledge == "safe" => Self { acknowledge: "confirmed", ..self },
            Change::Acknowledge => Self { acknowledge: "safe", ledger: None, ..self },
            Change::Delivery if is_to_msmq => {
                Self { delivery: following(&DELIVERY, self.delivery), ledger: None, ..self }
            }
            Change::Security if is_to_msmq => Self { security: following(&SECURITY, self.security), ..self },
            Change::Protocol if scope.has_amqp10 => Self { is_amqp10: !self.is_amqp10, ledger: None, ..self },
            Change::Window => Self { window: self.window.xor(Some(64)), ..self },
            Change::Quota => Self { quota_mib: self.quota_mib.xor(Some(8)), ..self },
            _ => revised,
        };
        if config::is_accepted(changed) { changed } else { revised }
    }

    pub(super) fn is_confirmed(self) -> bool {
        self.acknowledge == "confirmed"
    }

    pub(super) fn is_transactional(self) -> bool {
        self.delivery == "transactional"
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
            asks_for_final_acks: random.random(),
        }
    }
}

pub(super) fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}

fn following<T: Copy + PartialEq>(choices: &[T], current: T) -> T {
    *choices.iter().cycle().skip_while(|choice| **choice != current).nth(1).unwrap()
}
