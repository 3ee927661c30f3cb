//! Selects the messages that a queue command works on: from one queue, from all failed messages, or from those of a route.

use std::collections::{HashMap, VecDeque};

use msmq::wire::FormatName;

use super::naming::{QueueKind, ResolvedQueue};
use super::origin::RouteRecord;
use super::{Condition, QueueAdmin, QueueError, STEP, decode_beginning};
use crate::bridge::services::queue_names::{FAILED, REFUSED, UNSENDABLE, system_queue};
use crate::bridge::services::reader_lock::OperatorLockGuard;
use crate::store::{Reader, RoutedMessage, StoreError, StoredMessage};
use crate::text::shell_quoted;

/// The most bytes that one step reads.
const STEP_BYTES: usize = 4 << 20;
/// The most reads of one step among failed messages. A rare match would otherwise cost a commit of its own.
const STEP_READS: usize = 16;
/// The most origins whose routes are cached. Senders choose the origins of refused messages.
const MAX_ORIGINS: usize = 1024;

/// What `--where route=` calls the route of a message that an older version has stored.
pub(crate) const UNKNOWN_ROUTE: &str = "?";

/// The options that all queue commands share.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    /// Only messages that pass all of these are selected.
    pub filters: Vec<Condition>,
    /// The most messages.
    pub limit: Option<u64>,
    /// The most messages per second.
    pub rate: Option<u32>,
    /// Run the checks and count, but change nothing.
    pub dry_run: bool,
}

impl Selector {
    /// Returns how many messages the next step may handle, after `done` have been.
    pub(super) fn step_size(&self, done: u64) -> usize {
        let left = self.limit.map_or(u64::MAX, |limit| limit.saturating_sub(done));
        // Ten steps a second, so that the rate is even.
        let by_rate = self.rate.map_or(STEP, |rate| (rate as usize).div_ceil(10));
        STEP.min(by_rate).min(usize::try_from(left).unwrap_or(usize::MAX))
    }
}

/// What a command does with the messages. It decides what a name means that both a route and a queue have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The name means the queue.
    General,
    /// It means the failed messages, because waiting ones need no replay. A route's name also selects the messages that
    /// an older version has stored, if they can be of no other route.
    Failures,
    /// The command fails where a wrong guess would delete other messages than the operator has in mind.
    Purge,
}

/// The selected messages of a snapshot, queue by queue and in order.
pub(super) struct Selection {
    /// The name of the queue in the store, or else of the group or route.
    pub(super) name: String,
    /// Whether the name is not that of one queue.
    pub(super) is_group: bool,
    /// The number of messages in the queues at the start.
    pub(super) total: u64,
    /// The number of damaged messages that were skipped.
    pub(super) unreadable: u64,
    pub(super) admin: QueueAdmin,
    purpose: Purpose,
    /// Those that need no decoding come first.
    filters: Vec<Condition>,
    queues: VecDeque<(ResolvedQueue, Reader)>,
    /// Messages of the first queue that have been read but not filtered. They may have left it since.
    read: VecDeque<RoutedMessage>,
    /// The further reads, and their bytes, that the current step may have.
    allowance: (usize, usize),
    /// The routes of origins on this machine.
    routes: HashMap<String, String>,
    /// The same messages once more, until [`Self::check_step`] has read them.
    unchecked: Option<Box<Self>>,
}

impl ResolvedQueue {
    /// Returns the arguments that select an older version's messages which have the destination of this one.
    pub(super) fn unknown_routes(&self, stored: &StoredMessage) -> String {
        let origin = shell_quoted(self.origin_of(stored));
        match self.kind {
            QueueKind::DeadLetter => format!("{FAILED} --where route='{UNKNOWN_ROUTE}' --where origin={origin}"),
            _ => format!("{} --where route='{UNKNOWN_ROUTE}'", shell_quoted(&self.name)),
        }
    }
}

impl QueueAdmin {
    pub(super) fn select(&self, text: &str, selector: &Selector, purpose: Purpose) -> Result<Selection, QueueError> {
        let mut filters = selector.filters.clone();
        let group = text.trim().to_lowercase();
        let route = self.route_names().into_iter().find(|name| name.eq_ignore_ascii_case(&group));
        let is_group = group == FAILED || system_queue(&group) == Some(REFUSED);
        let is_reserved = is_group || system_queue(&group).is_some();
        let route = match route {
            _ if is_reserved => None,
            None if self.find(text).is_err() && self.is_former_route(&group)? => Some(group.clone()),
            route => route,
        };
        let means_failures = purpose == Purpose::Failures && (is_reserved || route.is_some());
        let queue = self.find(text).ok().filter(|queue| !means_failures || queue.kind != QueueKind::Route);
        // A purge by a route's name deletes failed messages only with a filter, and waiting ones only without.
        if purpose == Purpose::Purge
            && let Some(route) = &route
            && queue.is_some() != filters.is_empty()
        {
            let waiting = self.admission.routes().by_name(route).map(|route| route.path());
            // A public queue can have the route's name, unless its machine is named too.
            let waiting = waiting.map(|it| shell_quoted(&if it.contains('\\') { it } else { format!(".\\{it}") }));
            let waiting = waiting.map_or_default(|queue| format!(", or {queue} for those that wait"));
            let choices = format!("write \"{FAILED} --where route={route}\" for its failed messages{waiting}");
            return Err(QueueError::Senseless(format!("{route} is a route; {choices}")));
        }
        let selection = match (queue, route) {
            (Some(queue), _) => self.select_in(queue, filters),
            (None, _) if is_group => {
                let mut queues = self.failed_queues();
                queues.retain(|queue| group == FAILED || [REFUSED, UNSENDABLE].contains(&queue.name.as_str()));
                Selection::new(self, group, true, queues, filters)
            }
            (None, Some(route)) => {
                filters.push(Condition::Route(route.clone()));
                Selection::new(self, route, true, self.failed_queues(), filters)
            }
            (None, None) => self.select_in(self.find(system_queue(&group).unwrap_or(text))?, filters),
        }?;
        Ok(Selection { purpose, ..selection })
    }

    /// Like `select`, for a command that changes messages. It must begin with [`Selection::check_step`].
    pub(super) fn select_to_change(
        &self,
        text: &str,
        selector: &Selector,
        purpose: Purpose,
    ) -> Result<Selection, QueueError> {
        let mut selection = self.select(text, selector, purpose)?;
        let routes = self.admission.routes();
        if selection.filters.iter().filter_map(Condition::route).any(|name| routes.by_name(name).is_none()) {
            let mut unchecked = self.select(text, selector, purpose)?;
            unchecked.skip_frames();
            selection.unchecked = Some(Box::new(unchecked));
        }
        Ok(selection)
    }

    pub(super) fn select_in(&self, queue: ResolvedQueue, filters: Vec<Condition>) -> Result<Selection, QueueError> {
        Selection::new(self, queue.name.clone(), false, vec![queue], filters)
    }

    /// Returns whether failed messages have the name of this route, which is not configured.
    fn is_former_route(&self, name: &str) -> Result<bool, QueueError> {
        if name.is_empty() || name.contains(['\\', ';']) {
            return Ok(false);
        }
        let mut queues = self.failed_queues();
        queues.retain(|queue| queue.kind == QueueKind::DeadLetter && queue.name != REFUSED);
        let mut failed = Selection::new(self, String::new(), true, queues, Vec::new())?;
        failed.skip_frames();
        while let Some(queue) = failed.read()? {
            while let Some(message) = failed.pop(&queue)? {
                if failed.route_of(&queue, &message).is_ok_and(|route| route.eq_ignore_ascii_case(name)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns the sub-queues and the dead-letter queues that have messages.
    pub(super) fn failed_queues(&self) -> Vec<ResolvedQueue> {
        let resolve = |(name, id): (String, _)| ResolvedQueue { kind: QueueKind::of(&name, &self.admission), name, id };
        let queues = self.store.occupied_queues().into_iter().map(resolve);
        let mut queues: Vec<_> = queues.filter(|queue| queue.kind.holds_failed_messages()).collect();
        queues.sort_by(|one, other| one.name.cmp(&other.name));
        queues
    }
}

impl Selection {
    fn new(
        admin: &QueueAdmin,
        name: String,
        is_group: bool,
        queues: Vec<ResolvedQueue>,
        mut filters: Vec<Condition>,
    ) -> Result<Self, QueueError> {
        filters.sort_by_key(Condition::needs_frame);
        let (mut total, mut readers) = (0, VecDeque::new());
        for queue in queues {
            // All messages of a sub-queue have the same route.
            if is_group && queue.kind == QueueKind::SubQueue {
                let route = admin.route_with_queue(queue.whole());
                if !filters.iter().filter_map(Condition::route).all(|wanted| wanted.eq_ignore_ascii_case(&route)) {
                    continue;
                }
            }
            total += admin.store.depth(queue.id).messages;
            let reader = admin.store.snapshot(queue.id)?;
            readers.push_back((queue, reader));
        }
        let (admin, read, routes) = (admin.clone(), VecDeque::new(), HashMap::new());
        Ok(Self {
            name,
            is_group,
            total,
            unreadable: 0,
            admin,
            purpose: Purpose::General,
            filters,
            queues: readers,
            read,
            allowance: (0, 0),
            routes,
            unchecked: None,
        })
    }

    /// Leaves the frames of the messages empty, unless a filter needs them. The time then does not depend on their size.
    pub(super) fn skip_frames(&mut self) {
        if !self.filters.iter().any(Condition::needs_frame) {
            self.queues.iter_mut().for_each(|(_, reader)| reader.skip_frames());
        }
    }

    /// Reads ahead, so that a command which would have to guess a route fails before it has changed anything. Returns
    /// whether there may be more to check.
    pub(super) fn check_step(&mut self) -> Result<bool, QueueError> {
        let Some(unchecked) = &mut self.unchecked else { return Ok(false) };
        match unchecked.read()? {
            Some(queue) => while unchecked.pop(&queue)?.is_some() {},
            None => self.unchecked = None,
        }
        Ok(self.unchecked.is_some())
    }

    /// Leaves out the messages of one queue.
    pub(super) fn exclude(&mut self, excluded: &ResolvedQueue) {
        self.queues.retain(|(queue, _)| queue.id != excluded.id);
    }

    pub(super) const fn is_filtered(&self) -> bool {
        !self.filters.is_empty()
    }

    pub(super) fn is_by_route(&self) -> bool {
        self.filters.iter().any(|filter| filter.route().is_some())
    }

    /// Returns the only queue, if the selection is not a group and has not ended.
    pub(super) fn queue(&self) -> Option<&ResolvedQueue> {
        self.queues.front().filter(|_| !self.is_group).map(|(queue, _)| queue)
    }

    /// Waits until no message of the selection is in flight. Failed messages never are.
    pub(super) async fn lock(&self) -> Result<Option<OperatorLockGuard>, QueueError> {
        match self.queue() {
            Some(queue) => self.admin.reader_lock(queue).await,
            None => Ok(None),
        }
    }

    /// Reads the next messages for [`Self::pop`], unless some are left. Returns their queue; `None` at the end.
    pub(super) fn read(&mut self) -> Result<Option<ResolvedQueue>, StoreError> {
        while let Some((queue, reader)) = self.queues.front_mut() {
            if !self.read.is_empty() {
                // Other messages may leave their queue as soon as the step has released its lock.
                self.allowance = if queue.kind.holds_failed_messages() { (STEP_READS, STEP_BYTES) } else { (0, 0) };
                return Ok(Some(queue.clone()));
            }
            match reader.next_routed(STEP, STEP_BYTES) {
                Ok(messages) if messages.is_empty() => drop(self.queues.pop_front()),
                Ok(messages) => self.read = messages.into(),
                Err(StoreError::Unreadable { position, .. }) => {
                    self.unreadable += 1;
                    reader.skip(position);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Returns the next message of the first queue, unless the step has read enough.
    fn next_read(&mut self) -> Option<RoutedMessage> {
        if let (true, (reads @ 1.., bytes @ 1..), Some((_, reader))) =
            (self.read.is_empty(), self.allowance, self.queues.front_mut())
        {
            // The next step meets an error again, and handles it.
            self.read = reader.next_routed(STEP, bytes).ok()?.into();
            self.allowance = (reads - 1, bytes.saturating_sub(self.read.iter().map(|it| it.stored.frame.len()).sum()));
        }
        self.read.pop_front()
    }

    /// Returns the next selected message of `queue`; `None` at the end of the step.
    pub(super) fn pop(&mut self, queue: &ResolvedQueue) -> Result<Option<RoutedMessage>, QueueError> {
        if self.filters.is_empty() {
            return Ok(self.next_read());
        }
        let now = self.admin.services.clock.unix_now();
        while let Some(routed) = self.next_read() {
            let stored = &routed.stored;
            let mut message = None;
            let mut passes = |filter: &Condition| {
                let decoded = filter.needs_frame().then(|| &*message.get_or_insert_with(|| decode_beginning(stored)));
                filter.holds(queue, &routed, decoded.and_then(Option::as_ref), now)
            };
            if self.filters.iter().all(&mut passes) && self.has_wanted_route(queue, &routed)? {
                return Ok(Some(routed));
            }
        }
        Ok(None)
    }

    fn has_wanted_route(&mut self, queue: &ResolvedQueue, message: &RoutedMessage) -> Result<bool, QueueError> {
        if !self.is_by_route() {
            return Ok(true);
        }
        let route = self.route_of(queue, message);
        let mut wanted = self.filters.iter().filter_map(Condition::route);
        let UnknownRoute { destination } = match route {
            Ok(route) => return Ok(wanted.all(|wanted| wanted.eq_ignore_ascii_case(&route))),
            Err(unknown) => unknown,
        };
        let Some(name) = wanted.find(|name| *name != UNKNOWN_ROUTE) else { return Ok(true) };
        if self.purpose == Purpose::Failures
            && self.admin.only_sender(&destination)?.is_some_and(|route| route.config.name.eq_ignore_ascii_case(name))
        {
            return Ok(wanted.all(|other| other.eq_ignore_ascii_case(name)));
        }
        if !self.admin.may_have_sent(name, &destination)? {
            return Ok(false);
        }
        Err(QueueError::Senseless(format!(
            "cannot select by route, because an older version has stored messages for {destination} without theirs; \
             replay, move or purge those first (mqbridge queue peek {})",
            queue.unknown_routes(&message.stored)
        )))
    }

    /// Returns the name of a message's route; empty if it has none.
    pub(super) fn route_of(&mut self, queue: &ResolvedQueue, message: &RoutedMessage) -> Result<String, UnknownRoute> {
        let origin = match queue.route_record(message.stored.reason.as_ref(), message.route.as_deref()) {
            RouteRecord::Name(name) => return Ok(name.to_owned()),
            RouteRecord::Missing(destination) => return Err(UnknownRoute { destination }),
            RouteRecord::Queue(origin) => origin,
        };
        if let Some(route) = self.routes.get(origin) {
            return Ok(route.clone());
        }
        if self.routes.len() >= MAX_ORIGINS {
            self.routes.clear();
        }
        Ok(self.routes.entry(origin.to_owned()).or_insert(self.admin.route_with_queue(origin)).clone())
    }
}

/// A message for Windows that is stored without its route.
pub(super) struct UnknownRoute {
    destination: FormatName,
}
