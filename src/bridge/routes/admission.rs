use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use msmq::wire::{BaseHeader, DirectName, FormatName, Guid, QueuePath, UserMessage};

use super::foreign::ForeignComputerEntry;
use super::misaddressed::MisaddressedSessions;
use super::rejection::{Rejection, TimeLimitKind};
use super::{RouteEntry, RouteTable};
use crate::bridge::routes::destination_cache::DestinationCache;
use crate::bridge::services::live::Reloadable;
use crate::config::names::own_names::OwnNames;
use crate::config::names::queue_name::is_destination;
use crate::config::{Accepts, Expiry, Privacy, QueueManagerConfig};

/// Admission checks for incoming messages: the queue must be known and of the right kind, and the message must not be
/// expired, too large or of an unsupported type (MS-MQQB 3.1.5.8.2, 3.1.5.8.5, 3.1.7.1.2).
#[derive(Debug)]
pub(crate) struct Admission {
    own: Guid,
    names: Reloadable<OwnNames>,
    routes: Reloadable<RouteTable>,
    max_message: u32,
    clock_skew: Duration,
    /// Sessions whose transactional messages were left with the sender because they name another machine.
    pub(crate) left_behind: MisaddressedSessions,
}

/// The route of a session's last destination.
pub(crate) type RouteCache = DestinationCache<ResolvedRoute>;

/// A route, with everything that its lookup depended on. The references are weak, so that an idle session keeps no
/// removed route alive. They still keep the addresses from being reused.
#[derive(Debug)]
pub(crate) struct ResolvedRoute {
    routes: Weak<RouteTable>,
    names: Weak<OwnNames>,
    called: IpAddr,
    route: Weak<RouteEntry>,
}

impl Admission {
    /// `own` is this queue manager's GUID. `clock_skew` is the tolerance for the sender's clock in the expiry check.
    pub(crate) fn new(
        own: Guid,
        names: OwnNames,
        routes: Reloadable<RouteTable>,
        max_message: u32,
        clock_skew: Duration,
    ) -> Self {
        let (names, left_behind) = (Reloadable::new(names), MisaddressedSessions::default());
        Self { own, names, routes, max_message, clock_skew, left_behind }
    }

    pub(crate) const fn own_guid(&self) -> Guid {
        self.own
    }

    pub(crate) fn from_config(manager: &QueueManagerConfig, own: Guid, routes: Reloadable<RouteTable>) -> Self {
        let names = OwnNames::new(&manager.name, manager.accept_as.iter().map(String::as_str));
        Self::new(own, names, routes, manager.max_message, manager.clock_skew)
    }

    /// Returns the current route table.
    pub(crate) fn routes(&self) -> Arc<RouteTable> {
        self.routes.now()
    }

    /// Returns whether `name` certainly refers to a queue of this machine. A fully qualified host name that is not in
    /// `accept_as` could belong to another machine. `called` is the local address that the sender connected to.
    pub(crate) fn is_ours(&self, name: &FormatName, called: IpAddr) -> bool {
        match name {
            FormatName::Direct(direct) => {
                self.names.now().why_exactly(direct, called).is_some()
                    || !direct.address.contains('.') && self.routes().foreign().of_direct(direct).is_some()
            }
            FormatName::Private { machine, .. } => *machine == self.own || self.stands_in_for(*machine),
            _ => false,
        }
    }

    /// Whether this is the GUID of one of the bridge's foreign computers.
    pub(crate) fn stands_in_for(&self, machine: Guid) -> bool {
        self.routes().foreign().by_guid(machine).is_some()
    }

    /// The GUID of the foreign computer that a message is addressed to. Direct names carry none.
    pub(crate) fn addressed_computer(&self, message: &UserMessage) -> Option<Guid> {
        let machine = message.user.queue_manager_address;
        (!machine.is_null() && machine != self.own && self.stands_in_for(machine)).then_some(machine)
    }

    /// Returns the maximum accepted packet size.
    pub(crate) const fn max_message(&self) -> u32 {
        self.max_message
    }

    /// Returns the host names and addresses of this machine.
    pub(crate) fn names(&self) -> Arc<OwnNames> {
        self.names.now()
    }

    /// Replaces this machine's names, and closes the sessions that left messages with their senders, so that those are
    /// sent again. Returns the number of closed sessions, or `None` if nothing changed.
    pub(crate) fn rename(&self, names: OwnNames, has_other_computers: bool) -> Option<usize> {
        if *self.names.now() == names && !has_other_computers {
            return None;
        }
        self.names.replace(names);
        Some(self.left_behind.close_sessions(
            "queue_manager.accept_as changed; failed messages addressed to another machine are \
                     checked again",
        ))
    }

    /// Returns the reason if it cannot be determined yet whether a message without a route is for a queue of this
    /// machine.
    pub(crate) fn undecided(&self, message: &UserMessage, rejection: &Rejection) -> Option<String> {
        self.undecided_name(&message.destination()?, rejection)
    }

    /// Like [`Self::undecided`], but takes the destination name.
    pub(crate) fn undecided_name(&self, name: &FormatName, rejection: &Rejection) -> Option<String> {
        match (rejection, name) {
            (Rejection::UnknownQueue { .. }, FormatName::Public { queue, suffix: None }) => {
                self.routes().undecided(*queue)
            }
            _ => None,
        }
    }

    /// Returns the route that accepts a message of `size` bytes, or the reason for refusing it. `called` is the local
    /// address that the sender connected to; `now` is Unix time in seconds.
    pub(crate) fn judge(
        &self,
        message: &UserMessage,
        size: usize,
        called: IpAddr,
        now: u64,
    ) -> Result<Arc<RouteEntry>, Rejection> {
        self.judge_cached(message, size, called, now, &mut RouteCache::default())
    }

    /// Like [`Self::judge`], but looks the route up only if the destination or the configuration has changed.
    pub(crate) fn judge_cached(
        &self,
        message: &UserMessage,
        size: usize,
        called: IpAddr,
        now: u64,
        cache: &mut RouteCache,
    ) -> Result<Arc<RouteEntry>, Rejection> {
        let machine = message.user.queue_manager_address;
        // A null GUID always means this machine.
        let computer = if machine.is_null() || machine == self.own { None } else { Some(self.computer(machine)?) };
        let hops = message.user.hop_count();
        if hops > MAX_HOPS {
            return Err(Rejection::HopCount { hops });
        }
        let route = self.resolve(message, called, cache)?;
        // The route must belong to the addressed computer, because the body is encrypted with that computer's key.
        if computer.is_some_and(|computer| computer.prefix != route.prefix()) {
            let name = message.destination().ok_or(Rejection::NoDestination)?;
            return Err(Rejection::UnknownQueue { name: name.to_string(), nearest: None, registered: None });
        }
        let name = || route.queue_name.clone();
        match (route.config.from.accepts, message.transaction().is_some()) {
            (Accepts::NonTransactional, true) => return Err(Rejection::NotTransactionalQueue { name: name() }),
            (Accepts::Transactional, false) => return Err(Rejection::NotTransactionalMessage { name: name() }),
            _ => {}
        }
        if size > self.max_message as usize {
            return Err(Rejection::TooLarge { size, limit: self.max_message });
        }
        if route.config.from.expiry != Expiry::Ignored {
            self.in_time(message, now)?;
        }
        if message.is_encrypted() && route.config.from.privacy == Privacy::None {
            return Err(Rejection::NotPrivate);
        }
        Ok(route)
    }

    fn resolve(
        &self,
        message: &UserMessage,
        called: IpAddr,
        cache: &mut RouteCache,
    ) -> Result<Arc<RouteEntry>, Rejection> {
        // Read before the lookup, so that a concurrent reload leaves an entry that never matches.
        let (routes, names) = (self.routes(), self.names());
        let is_current = |last: &&ResolvedRoute| {
            last.routes.as_ptr() == Arc::as_ptr(&routes)
                && last.names.as_ptr() == Arc::as_ptr(&names)
                && last.called == called
        };
        if let Some(route) = cache.get(message).filter(is_current).and_then(|last| last.route.upgrade()) {
            return Ok(route);
        }
        let route = self.find(&message.destination().ok_or(Rejection::NoDestination)?, called)?;
        let (routes, names) = (Arc::downgrade(&routes), Arc::downgrade(&names));
        cache.set(message, ResolvedRoute { routes, names, called, route: Arc::downgrade(&route) });
        Ok(route)
    }

    fn computer(&self, machine: Guid) -> Result<Arc<ForeignComputerEntry>, Rejection> {
        self.routes().foreign().by_guid(machine).cloned().ok_or(Rejection::OtherQueueManager { machine, own: self.own })
    }

    /// Returns the route of a queue, given any of its format names.
    pub(crate) fn find(&self, name: &FormatName, called: IpAddr) -> Result<Arc<RouteEntry>, Rejection> {
        let routes = self.routes();
        let unknown = |nearest| Rejection::UnknownQueue { name: name.to_string(), nearest, registered: None };
        let found = match name {
            FormatName::Direct(direct) => {
                if !self.names.now().mean(direct, called) && routes.foreign().of_direct(direct).is_none() {
                    return Err(Rejection::OtherHost { name: name.to_string(), host: direct.address.clone() });
                }
                if !is_destination(&direct.queue) {
                    return Err(Rejection::NotADestination { name: name.to_string() });
                }
                routes.by_direct(direct).ok_or_else(|| unknown(routes.nearest_to(&routes.path_of(direct))))
            }
            FormatName::Private { machine, id, suffix: None } if *machine == self.own || machine.is_null() => {
                routes.by_private_id(*id).ok_or_else(|| unknown(None))
            }
            FormatName::Private { machine, id, suffix: None } => {
                routes.by_number(&self.computer(*machine)?.prefix, *id).ok_or_else(|| unknown(None))
            }
            FormatName::Public { queue, suffix: None } => {
                routes.by_guid(*queue).ok_or_else(|| Rejection::UnknownQueue {
                    name: name.to_string(),
                    nearest: None,
                    registered: routes.registered_as(*queue).map(|path| (path.to_string(), *queue)),
                })
            }
            _ => Err(Rejection::NotADestination { name: name.to_string() }),
        };
        found.cloned()
    }

    /// Returns the queue whose route publishes replies to their requesters on this connector.
    pub(crate) fn reply_queue(&self, connector: &str) -> Option<FormatName> {
        self.routes().reply_queue(connector, self.names().name())
    }

    /// Returns whether `name` is one of this machine's administration queues for acknowledgments of sent messages.
    pub(crate) fn is_acks(&self, name: &FormatName, called: IpAddr) -> bool {
        match name {
            FormatName::Direct(direct) => {
                self.names.now().mean(direct, called) && [ACKS, ARRIVAL_ACKS].iter().any(|it| is_private(direct, it))
            }
            _ => false,
        }
    }

    /// Checks both time limits. They run from the sent time, and either one expires a message that has not reached its
    /// queue yet (MS-MQMQ 2.2.18.1.6, `NACK_REACH_QUEUE_TIMEOUT`).
    fn in_time(&self, message: &UserMessage, now: u64) -> Result<(), Rejection> {
        let age = Duration::from_secs(now.saturating_sub(u64::from(message.user.sent_time)));
        let limits = [
            (message.base.time_to_reach_queue, TimeLimitKind::ReachQueue),
            (message.user.time_to_be_received, TimeLimitKind::BeReceived),
        ];
        for (limit, aim) in limits {
            let allowed = Duration::from_secs(u64::from(limit));
            if limit != BaseHeader::INFINITE && age > allowed + self.clock_skew {
                return Err(Rejection::Expired { age, limit: allowed, aim });
            }
        }
        Ok(())
    }
}

/// The private queue that receives the acknowledgments of `to.ack`. A route can forward them.
pub(crate) const ACKS: &str = "acks";
/// The private queue that receives the acknowledgments that the bridge asks for on its own account.
pub(crate) const ARRIVAL_ACKS: &str = "acks_arrival";

/// Returns whether a direct name has this private queue, on whichever machine.
pub(crate) fn is_private(direct: &DirectName, queue: &str) -> bool {
    matches!(&direct.queue, QueuePath::Private { name, suffix: None } if name.eq_ignore_ascii_case(queue))
}

/// `Flags.RC` has a valid range up to 0x1D.
const MAX_HOPS: u8 = 0x1D;
