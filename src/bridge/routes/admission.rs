use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::foreign::Computer;
use super::left_behind::LeftBehind;
use super::rejection::{Aim, Rejection};
use super::{RouteEntry, RouteTable, is_destination};
use crate::bridge::services::live::Live;
use crate::config::own_names::OwnNames;
use crate::config::{Accepts, Privacy};
use crate::mqqb::wire::{BaseHeader, FormatName, Guid, QueuePath, UserMessage};

/// Judges messages: is the queue known and of the right kind, is the message in time, of a size and a sort that this
/// bridge can take? (MS-MQQB 3.1.5.8.2, 3.1.5.8.5, 3.1.7.1.2.)
#[derive(Debug)]
pub struct Admission {
    own: Guid,
    names: Live<OwnNames>,
    routes: Live<RouteTable>,
    max_message: u32,
    clock_skew: Duration,
    /// What was for names that are none of ours.
    pub(crate) left_behind: LeftBehind,
}

impl Admission {
    /// `own` is this queue manager; `clock_skew` is forgiven when a sender's clock is judged.
    pub fn new(own: Guid, names: OwnNames, routes: Live<RouteTable>, max_message: u32, clock_skew: Duration) -> Self {
        let (names, left_behind) = (Live::new(names), LeftBehind::default());
        Self { own, names, routes, max_message, clock_skew, left_behind }
    }

    pub(crate) const fn own_guid(&self) -> Guid {
        self.own
    }

    /// The routes that there are now.
    pub fn routes(&self) -> Arc<RouteTable> {
        self.routes.now()
    }

    /// Whether a queue of this name would surely be one of this machine: a name with a domain behind it that is not in
    /// `accept_as` may be another machine's, too. `called` is as for [`Admission::judge`].
    pub fn is_ours(&self, name: &FormatName, called: IpAddr) -> bool {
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

    /// The largest packet that is taken.
    pub(crate) const fn max_message(&self) -> u32 {
        self.max_message
    }

    /// The names of this machine.
    pub(crate) fn names(&self) -> Arc<OwnNames> {
        self.names.now()
    }

    /// Gives this machine other names. What was left with its senders for want of a name comes again; gives the number of
    /// sessions that begin anew for that. `None` when the names are the same.
    pub(crate) fn rename(&self, names: OwnNames, has_other_computers: bool) -> Option<usize> {
        if *self.names.now() == names && !has_other_computers {
            return None;
        }
        self.names.replace(names);
        Some(
            self.left_behind
                .call_again("queue_manager.accept_as has changed: what was for another machine is judged anew"),
        )
    }

    /// Why nobody can say now whether a message that no route takes is for a queue of this machine.
    pub(crate) fn undecided(&self, message: &UserMessage, rejection: &Rejection) -> Option<String> {
        self.undecided_name(&message.destination()?, rejection)
    }

    /// [`Self::undecided`] for a destination.
    pub(crate) fn undecided_name(&self, name: &FormatName, rejection: &Rejection) -> Option<String> {
        match (rejection, name) {
            (Rejection::UnknownQueue { .. }, FormatName::Public { queue, suffix: None }) => {
                self.routes().undecided(*queue)
            }
            _ => None,
        }
    }

    /// The route that takes a message of `size` bytes, or why none does. `called` is the address of ours that the
    /// sender connected to, `now` is in seconds since 1970.
    pub fn judge(
        &self,
        message: &UserMessage,
        size: usize,
        called: IpAddr,
        now: u64,
    ) -> Result<Arc<RouteEntry>, Rejection> {
        let machine = message.user.queue_manager_address;
        // Null is "this machine" everywhere.
        let computer = if machine.is_null() || machine == self.own { None } else { Some(self.computer(machine)?) };
        let hops = message.user.hop_count();
        if hops > MAX_HOPS {
            return Err(Rejection::HopCount { hops });
        }
        let name = message.destination().ok_or(Rejection::NoDestination)?;
        let route = self.find(&name, called)?;
        // Its body is encrypted for the computer that it is addressed to.
        if computer.is_some_and(|computer| computer.prefix != route.prefix()) {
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
        if !route.config.from.ignore_expiry {
            self.in_time(message, now)?;
        }
        if message.is_encrypted() && route.config.from.privacy == Privacy::None {
            return Err(Rejection::NotPrivate);
        }
        Ok(route)
    }

    fn computer(&self, machine: Guid) -> Result<Arc<Computer>, Rejection> {
        self.routes().foreign().by_guid(machine).cloned().ok_or(Rejection::OtherQueueManager { machine, own: self.own })
    }

    /// The route of a queue, in every spelling that means it.
    pub fn find(&self, name: &FormatName, called: IpAddr) -> Result<Arc<RouteEntry>, Rejection> {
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
                let path = routes.path_of(direct);
                routes.of_path(&path).ok_or_else(|| unknown(routes.nearest_to(&path)))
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

    /// Whether a name means the queue of this machine where acknowledgments come for what it sent.
    pub fn is_acks(&self, name: &FormatName, called: IpAddr) -> bool {
        match name {
            FormatName::Direct(direct) => {
                self.names.now().mean(direct, called)
                    && matches!(&direct.queue, QueuePath::Private { name, suffix: None } if name.eq_ignore_ascii_case(ACKS))
            }
            _ => false,
        }
    }

    /// Both limits run from the sent time; before the message is in its queue either one ends it (MS-MQMQ 2.2.18.1.6,
    /// `NACK_REACH_QUEUE_TIMEOUT`).
    fn in_time(&self, message: &UserMessage, now: u64) -> Result<(), Rejection> {
        let age = Duration::from_secs(now.saturating_sub(u64::from(message.user.sent_time)));
        let limits =
            [(message.base.time_to_reach_queue, Aim::ReachQueue), (message.user.time_to_be_received, Aim::BeReceived)];
        for (limit, aim) in limits {
            let allowed = Duration::from_secs(u64::from(limit));
            if limit != BaseHeader::INFINITE && age > allowed + self.clock_skew {
                return Err(Rejection::Expired { age, limit: allowed, aim });
            }
        }
        Ok(())
    }
}

/// The private queue for acknowledgments of what was sent from here.
pub(crate) const ACKS: &str = "acks";

/// `Flags.RC` has a valid range up to 0x1D.
const MAX_HOPS: u8 = 0x1D;
