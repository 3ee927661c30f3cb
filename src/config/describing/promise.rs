//! What a route promises. `check` and `route explain` print it, and the swarm test holds each route to its fields.

use std::fmt;

use msmq::wire::FormatName;
use serde::Serialize;

use crate::config::routes::msmq_source::{Accepts, Acknowledge, Expiry};
use crate::config::routes::on_failure::Unroutable;
use crate::config::routes::return_route::{Delivery, Destination, ReturnRoute};
use crate::config::routes::route::Route;
use crate::config::validated::Config;

/// Each list has all the events that can break that part of the promise.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Promise {
    #[serde(skip)]
    direction: Direction,
    loss: Vec<Risk>,
    /// The loss of dead letters, of refused messages, and of the copies that would become dead letters.
    loss_of_kept: Vec<Risk>,
    duplicates: Vec<Risk>,
    reordering: Vec<Risk>,
    /// Whether Windows answers only the bridge that has first sent a message (MS-MQQB 3.1.7.17).
    takeover_needs_former_bridge: bool,
    /// The change that would make the promise stronger.
    stronger: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    FromMsmq,
    /// With the delivery of all its messages, if the route sets one.
    ToMsmq(Option<Delivery>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Risk {
    DiskLost,
    Failure,
    Failover,
    SecondBridge,
    OtherConsumer,
    NoSingleActiveConsumer,
    MissingId,
    EqualMessages,
    ReusedId,
    LateRepeat,
    LedgerLost,
    Resend,
    SourceChanged,
    DestinationMoved,
    RouteChanged,
    Express,
    Refusal,
    /// The part of [`Self::Refusal`] that remains if the route checks the arrival of its messages.
    #[serde(rename = "refusal")]
    WithheldRefusal,
    Discarded,
    BrokerDiscards,
    DelayedExchange,
    BrokerExpiry,
    /// The part of [`Self::BrokerExpiry`] that the sender has accepted.
    #[serde(rename = "broker-expiry")]
    UnreportedExpiry,
    Republished,
    DeliveryLimit,
    DelayedRetry,
    LateRedelivery,
    BrokerRejects,
    BrokerRejectsNonTransactional,
    UnboundKey,
}

/// What the management API has shown of a route's queues. The default is to know nothing, which excludes no risk.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct BrokerFacts {
    pub(crate) has_single_active_consumer: bool,
    pub(crate) never_rejects: bool,
    pub(crate) never_discards: bool,
    /// Whether a message becomes a dead letter when its own time limit ends.
    pub(crate) keeps_expired: bool,
    /// Whether dead letters also survive a crash of the broker while it moves them.
    pub(crate) never_loses_kept: bool,
    pub(crate) never_delays_returns: bool,
    pub(crate) has_max_priority: bool,
    pub(crate) has_delivery_limit: Option<bool>,
}

impl Risk {
    fn clause(self, direction: Direction) -> &'static str {
        match self {
            Self::DiskLost => "the bridge loses its disk",
            Self::Failure => "the bridge, the broker or a connection fails",
            Self::Failover => "another bridge continues after a failure",
            Self::SecondBridge => "a second bridge serves the route",
            Self::OtherConsumer => "another program reads the queue",
            Self::NoSingleActiveConsumer => "the queue has no single active consumer",
            Self::MissingId => "it has no unique message-id",
            Self::EqualMessages => "it equals an earlier one and has no unique message-id",
            Self::ReusedId => "it has the MSMQ id of an earlier one",
            Self::LateRepeat => "it is resent after Windows has forgotten its id, which takes 30 minutes",
            Self::LedgerLost => "the broker loses the ledger",
            Self::Resend => "you run mqbridge route resend",
            Self::SourceChanged => "the route's section [from] changes while it is in transit",
            Self::DestinationMoved => "the name in to.queue moves to another machine while it is in transit",
            Self::RouteChanged => "the route changes while it is in transit",
            Self::Express if direction == Direction::FromMsmq => "it is express and the broker restarts",
            Self::Express if direction == Direction::ToMsmq(None) => {
                "its publisher sets delivery mode 1 and Windows restarts"
            }
            Self::Express => "it is express and Windows restarts",
            Self::Refusal => "Windows refuses it, or its time limit ends there",
            Self::WithheldRefusal => "it expires on Windows, or a silent refusal there is brief or outlasts its copy",
            Self::Discarded => "the route's settings discard it",
            Self::BrokerDiscards => "a limit of the broker's queue discards it",
            Self::DelayedExchange => "a delayed exchange has no queue for it, or loses its node",
            Self::BrokerExpiry => "its time limit ends in a queue of the broker that keeps no dead letters",
            Self::UnreportedExpiry => "it expires in the broker, and its sender asks for no dead letter or receipt",
            Self::Republished => "a publisher or a shovel publishes it again, even with the same message-id",
            Self::DeliveryLimit => "it goes back to the broker's queue until it reaches a delivery limit",
            Self::DelayedRetry => "the queue delays returned messages",
            Self::LateRedelivery => "a classic queue's priorities or a delay hold it back during a takeover",
            Self::BrokerRejects => "the broker rejects a message",
            Self::BrokerRejectsNonTransactional => "it is not transactional and the broker rejects it",
            Self::UnboundKey => "its routing key has no binding",
        }
    }
}

const USE_CONFIRMED: &str = "With shared = true, the route would survive a lost disk and could run on several bridges.";

fn selected<T: Copy>(choices: &[(T, bool)]) -> Vec<T> {
    choices.iter().filter_map(|(choice, applies)| applies.then_some(*choice)).collect()
}

impl Route {
    /// Returns whether some messages of these kinds keep their order even if the broker rejects one.
    pub(crate) fn is_ordered(&self, kinds: Accepts) -> bool {
        self.to.strict_order || self.to.transactional_order && kinds != Accepts::NonTransactional
    }

    pub(crate) fn promise(&self, broker: BrokerFacts) -> Promise {
        let uses_disk = self.from.acknowledge != Acknowledge::Confirmed;
        let is_ordered = self.is_ordered(self.from.accepts);
        let (is_transactional, may_reject) = (self.from.accepts == Accepts::Transactional, !broker.never_rejects);
        let is_partly_ordered = is_ordered && !is_transactional && !self.to.strict_order;
        let may_reorder = may_reject && (!is_ordered || is_partly_ordered);
        let stronger = [
            ("With to.strict_order = true, a rejection would not change the order.", may_reorder),
            (USE_CONFIRMED, uses_disk),
        ];
        Promise {
            direction: Direction::FromMsmq,
            loss: selected(&[
                (Risk::DiskLost, uses_disk),
                (Risk::Express, !is_transactional),
                (Risk::Discarded, self.unroutable == Unroutable::Drop),
                (Risk::BrokerDiscards, !broker.never_discards),
                (Risk::DelayedExchange, self.to.properties.headers.iter().any(|(name, _)| name == "x-delay")),
                (Risk::BrokerExpiry, !broker.keeps_expired && self.from.expiry == Expiry::Enforced),
                (Risk::UnreportedExpiry, !broker.keeps_expired && self.from.expiry == Expiry::Guarded),
            ]),
            loss_of_kept: selected(&[(Risk::DiskLost, true), (Risk::BrokerDiscards, !broker.never_loses_kept)]),
            duplicates: selected(&[
                (Risk::Failure, true),
                (Risk::SecondBridge, true),
                (Risk::BrokerRejects, may_reject),
            ]),
            reordering: selected(&[
                (Risk::BrokerRejects, may_reject && !is_ordered),
                (Risk::BrokerRejectsNonTransactional, may_reject && is_partly_ordered),
                (Risk::UnboundKey, self.unroutable == Unroutable::RetryUntilOthersPass),
                (Risk::SecondBridge, uses_disk),
                (Risk::OtherConsumer, self.from.pull.as_ref().is_some_and(|source| !source.exclusive)),
            ]),
            takeover_needs_former_bridge: false,
            stronger: selected(&stronger).first().copied(),
        }
    }
}

impl ReturnRoute {
    pub(crate) fn promise(&self, broker: BrokerFacts) -> Promise {
        let (uses_disk, has_ledger) = (self.from.acknowledge != Acknowledge::Confirmed, self.from.ledger.is_some());
        let is_transactional = self.to.delivery == Some(Delivery::Transactional);
        let is_direct = matches!(self.to.queue, Destination::Fixed(FormatName::Direct(_)));
        let stronger = [
            (
                "With delivery-limit = 2147483647 on the queue, returned messages would stay in it.",
                broker.has_delivery_limit == Some(true),
            ),
            (
                "With to.delivery = \"transactional\", Windows would report every refusal and drop redeliveries.",
                !is_transactional,
            ),
            (USE_CONFIRMED, !has_ledger && self.to.queue != Destination::ReplyTo),
            ("With a DIRECT= name in to.queue, a standby could take over alone.", has_ledger && !is_direct),
        ];
        Promise {
            direction: Direction::ToMsmq(self.to.delivery),
            loss: selected(&[
                (Risk::DiskLost, uses_disk),
                (Risk::Refusal, !is_transactional && !self.checks_arrival()),
                (Risk::WithheldRefusal, self.checks_arrival()),
                (Risk::Express, matches!(self.to.delivery, None | Some(Delivery::Express))),
                (Risk::EqualMessages, true),
                (Risk::ReusedId, !is_transactional && self.to.keep_message_id),
                (Risk::Discarded, !self.to.keep_expired),
                (Risk::BrokerDiscards, !broker.never_discards),
                (Risk::BrokerExpiry, !broker.keeps_expired),
                // Even a message that the queue keeps as a dead letter has left the route, unseen by the bridge.
                (Risk::DeliveryLimit, broker.has_delivery_limit != Some(false)),
            ]),
            loss_of_kept: selected(&[(Risk::DiskLost, true), (Risk::BrokerDiscards, !broker.never_loses_kept)]),
            duplicates: selected(&[
                (Risk::Republished, true),
                (Risk::MissingId, true),
                (Risk::DiskLost, !has_ledger),
                (Risk::Failover, !has_ledger),
                (Risk::LateRepeat, !is_transactional),
                (Risk::LedgerLost, has_ledger),
                (Risk::Resend, has_ledger),
                (Risk::LateRedelivery, has_ledger && (broker.has_max_priority || !broker.never_delays_returns)),
                (Risk::OtherConsumer, has_ledger),
                (Risk::SourceChanged, true),
                (Risk::DestinationMoved, true),
            ]),
            reordering: selected(&[
                (Risk::SecondBridge, uses_disk),
                (Risk::NoSingleActiveConsumer, !has_ledger && !broker.has_single_active_consumer),
                (Risk::OtherConsumer, true),
                (Risk::DelayedRetry, !broker.never_delays_returns),
                (Risk::RouteChanged, true),
            ]),
            takeover_needs_former_bridge: has_ledger && !is_direct,
            stronger: selected(&stronger).first().copied(),
        }
    }
}

impl Config {
    /// Returns the promise of each route, without knowledge of the broker.
    pub(crate) fn promises(&self) -> impl Iterator<Item = (&str, Promise)> {
        let unknown = BrokerFacts::default();
        let from_msmq = self.routes.iter().map(move |it| (&*it.name, it.promise(unknown)));
        let to_msmq = self.return_routes.iter();
        from_msmq.chain(to_msmq.map(move |it| (&*it.name, it.promise(unknown))))
    }
}

impl Promise {
    pub(crate) fn risks_delivery_limit(&self) -> bool {
        self.loss.contains(&Risk::DeliveryLimit)
    }

    /// Returns what holds apart from the listed exceptions.
    pub(crate) fn headline(&self) -> &'static str {
        match self.direction {
            // For a route that pulls beside other readers, they are no exception.
            Direction::FromMsmq if self.reordering.contains(&Risk::OtherConsumer) => "at least once, in any order",
            Direction::ToMsmq(Some(Delivery::Transactional)) => "once per publish, in order within a priority",
            Direction::ToMsmq(Some(Delivery::Express)) => "best effort, in order within a priority",
            Direction::FromMsmq | Direction::ToMsmq(_) => "at least once, in order within a priority",
        }
    }

    /// Many crashes can reach a delivery limit, and a takeover has risks of its own. The lists name both.
    const fn after_crash(&self) -> &'static str {
        match self.direction {
            Direction::FromMsmq => "A crash and restart of the bridge loses no message, but can repeat some.",
            Direction::ToMsmq(Some(Delivery::Transactional)) => {
                "With unique message-ids, a crash and restart neither loses nor repeats a message."
            }
            Direction::ToMsmq(_) => {
                "With unique message-ids, a crash and restart loses no message, but can repeat some."
            }
        }
    }
}

/// Prints the headline, and below it one indented line for each exception.
impl fmt::Display for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n  {}", self.headline(), self.after_crash())?;
        if !self.loss.contains(&Risk::DiskLost) {
            writeln!(f, "  Messages in transit survive the loss of the bridge's disk, but failed ones on it do not.")?;
        }
        if self.takeover_needs_former_bridge {
            writeln!(f, "  After a crash, a standby waits until the crashed bridge is back.")?;
        }
        let loss =
            if self.direction == Direction::FromMsmq { ", and can be lost if refused_quota is full" } else { "" };
        writeln!(f, "  A failed message is overtaken until you replay it{loss}.")?;
        for (what, risks) in
            [("lost", &self.loss), ("repeated", &self.duplicates), ("overtaken within its priority", &self.reordering)]
        {
            if risks.is_empty() {
                writeln!(f, "  A message is never {what}.")?;
            } else {
                writeln!(f, "  A message can be {what} only")?;
            }
            for (index, risk) in risks.iter().enumerate() {
                writeln!(f, "    {} if {}", if index == 0 { "  " } else { "or" }, risk.clause(self.direction))?;
            }
        }
        self.stronger.iter().try_for_each(|stronger| writeln!(f, "  {stronger}"))
    }
}
