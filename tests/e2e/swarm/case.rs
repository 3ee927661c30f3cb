//! What a run consists of: routes, their messages and queues, and the faults.

use super::config;
use super::message::Machine;

#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) seed: u64,
    pub(super) bridges: usize,
    /// Whether RabbitMQ's `consumer_timeout` is a few seconds.
    pub(super) has_short_consumer_timeout: bool,
    /// Whether the bridges read the management API, so that ordered messages need not wait for each confirm.
    pub(super) has_management: bool,
    /// Whether the bridges notice a silent broker by missing heartbeats.
    pub(super) has_heartbeats: bool,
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
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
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
    /// Whether a route to MSMQ creates its first queue itself.
    pub(super) declares: bool,
    pub(super) target: Target,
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

/// Where a route to MSMQ sends its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Fixed(Machine),
    ReplyTo,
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
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(super) struct Workload {
    /// The number and size of the messages that wait before the start.
    pub(super) backlog: (u32, usize),
    /// The most messages of one burst.
    pub(super) burst: u32,
    pub(super) sizes: &'static [usize],
    pub(super) ids: Ids,
    pub(super) has_time_limits: bool,
    pub(super) has_misaddressed: bool,
    pub(super) has_priorities: bool,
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
    Flapping(Flapping),
}

/// A backlog meets the same short failure again and again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flapping {
    pub(super) failure: Failure,
    pub(super) times: u32,
    /// The seconds before each failure, at least 2.
    pub(super) pause: u32,
    /// The fault that keeps the backlog from draining meanwhile.
    pub(super) background: Fault,
    /// How long that fault lasts after the last failure.
    pub(super) seconds: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    Action(Action),
    Fault(Fault),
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
    /// The faults above hit only the first machine.
    SecondWindowsOff,
    DiskHung,
    DiskFull,
    ConnectionsCut,
    /// Data to and from the broker is held, and lost at the end.
    ConnectionsStalled,
    /// The open connections to the broker fall silent, and new ones work. The broker keeps their consumers until the end,
    /// or until it misses heartbeats after 40 real seconds. It needs [`Case::has_heartbeats`].
    ConnectionsHalfOpen,
    BrokerFrozen,
    MemoryAlarm,
    /// Another program is the active consumer, and acknowledges nothing.
    OtherConsumer,
    /// The node of a bridge that has not sent last is partitioned from the others.
    NodeCutOff,
    /// A node of the cluster is killed, and starts again at the end.
    NodeDown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Kill,
    KillAndLoseDisk,
    Stop,
    DropConnections,
    /// Ends the sessions of the first Windows machine.
    DropWindowsLink,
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
pub(super) const DELIVERY: [&str; 3] = ["express", "recoverable", "transactional"];
pub(super) const SECURITY: [Security; 4] =
    [Security::Plain, Security::Transparent, Security::Signed, Security::Encrypted];

impl Target {
    pub(super) const fn machines(&self) -> &[Machine] {
        match self {
            Self::Fixed(machine) => std::slice::from_ref(machine),
            Self::ReplyTo => &Machine::ALL,
        }
    }
}

impl Queue {
    /// Returns the queue that a route with `declare = true` creates.
    pub(super) fn declared_by(settings: Settings) -> Self {
        Self { is_quorum: true, has_single_active_consumer: settings.ledger.is_some(), delivery_limit: None }
    }
}

impl Fault {
    /// Returns the machine that has this fault, if it is one of Windows.
    pub(super) const fn machine(self) -> Option<Machine> {
        match self {
            Self::WindowsOff
            | Self::WindowsSilent
            | Self::WindowsSlow
            | Self::OrderAcksWithheld
            | Self::WindowsRefusesLate => Some(Machine::First),
            Self::SecondWindowsOff => Some(Machine::Second),
            _ => None,
        }
    }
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
        declares: false,
        target: Target::Fixed(Machine::First),
        name: 0,
        source: 0,
        destination: 0,
        revision: 0,
    };

    /// Returns the settings after a change, or with another revision if the bridge would not accept it.
    pub(super) fn changed(self, change: Change, scope: Scope) -> Self {
        let revised = Self { revision: self.revision + 1, ..self };
        let is_to_msmq = self.direction == Direction::ToMsmq;
        let next_ledger = self.ledger.map(|number| number + 1);
        let changed = match change {
            Change::Name => Self { name: self.name + 1, ..self },
            Change::Source if is_to_msmq => Self { source: self.source + 1, ledger: next_ledger, ..self },
            Change::Destination if is_to_msmq && self.target != Target::ReplyTo => {
                Self { destination: self.destination + 1, ..self }
            }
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

    /// Returns the quota in bytes.
    pub(super) fn quota(self) -> usize {
        self.quota_mib.map_or(usize::MAX, |size| (size as usize) << 20)
    }

    pub(super) fn is_confirmed(self) -> bool {
        self.acknowledge == "confirmed"
    }

    pub(super) fn is_transactional(self) -> bool {
        self.delivery == "transactional"
    }
}

fn following<T: Copy + PartialEq>(choices: &[T], current: T) -> T {
    *choices.iter().cycle().skip_while(|choice| **choice != current).nth(1).unwrap()
}
