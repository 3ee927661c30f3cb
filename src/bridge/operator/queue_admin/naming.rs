//! Resolves the queue names that operators type, and classifies the queues in the store.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures_util::future::join_all;
use msmq::wire::{DirectName, FormatName, FormatNameError, Protocol, QueuePath};

use super::{QueueAdmin, QueueError};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::admission::Admission;
use crate::bridge::services::queue_names::{
    DEAD_LETTERS, FAILED, FINAL_PREFIX, JOURNAL, PREFIX, REFUSED, TRANSACTIONAL_DEAD_LETTERS, UNREADABLE, UNSENDABLE,
    system_queue,
};
use crate::bridge::tracking::queues::outgoing::QueuePurpose;
use crate::config::check_sub_queue;
use crate::config::main_file::machines::PULL_PREFIX;
use crate::config::names::queue_name::check_destination;
use crate::store::QueueId;

/// The system queues that MSMQ does not have. They are created on first use.
const OWN_QUEUES: [&str; 3] = [REFUSED, UNREADABLE, UNSENDABLE];

/// The purpose of a queue in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bridge) enum QueueKind {
    /// A route's queue.
    Route,
    /// A sub-queue that holds set-aside messages.
    SubQueue,
    /// Copies of forwarded or sent messages.
    Journal,
    /// Undeliverable and refused messages, and unreadable packets.
    DeadLetter,
    /// Messages waiting to be sent to another machine.
    Outgoing,
    /// Sent messages that wait until Windows reports what became of them.
    Sent,
    /// A queue whose route was removed from the configuration.
    NoRoute,
}

impl QueueKind {
    /// Classifies a queue by its name in the store.
    pub(in crate::bridge) fn of(name: &str, admission: &Admission) -> Self {
        if starts_with(name, PREFIX) {
            return Self::Outgoing;
        }
        if starts_with(name, FINAL_PREFIX) {
            return Self::Sent;
        }
        match name.split_once(';') {
            _ if [DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS].contains(&name) || OWN_QUEUES.contains(&name) => {
                Self::DeadLetter
            }
            Some((_, suffix)) if suffix == JOURNAL => Self::Journal,
            Some(_) => Self::SubQueue,
            None if route_of(name, admission).is_some() => Self::Route,
            None => Self::NoRoute,
        }
    }

    /// Whether its messages wait for an operator.
    pub(in crate::bridge) const fn holds_failed_messages(self) -> bool {
        matches!(self, Self::SubQueue | Self::DeadLetter)
    }

    /// Whether the senders of its messages have yet to learn what becomes of them.
    pub(super) const fn owes_acknowledgments(self) -> bool {
        matches!(self, Self::Route | Self::SubQueue | Self::NoRoute)
    }

    /// Returns the name used in `--json` output.
    pub(in crate::bridge) const fn word(self) -> &'static str {
        match self {
            Self::Route => "route",
            Self::SubQueue => "sub-queue",
            Self::Journal => "journal",
            Self::DeadLetter => "dead-letter",
            Self::Outgoing => "outgoing",
            Self::Sent => "sent",
            Self::NoRoute => "no-route",
        }
    }
}

/// Placeholder for the local address of a connection: typed names come with none, and the store has none.
pub(super) const CALLED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A queue name from an operator, resolved to a queue in the store.
#[derive(Clone, Debug)]
pub(super) struct ResolvedQueue {
    /// The canonical name in the store.
    pub(super) name: String,
    pub(super) kind: QueueKind,
    pub(super) id: QueueId,
}

impl ResolvedQueue {
    /// Returns the parent queue of a sub-queue or journal, or else the queue's own name.
    pub(super) fn whole(&self) -> &str {
        match self.kind {
            QueueKind::SubQueue | QueueKind::Journal => parent_of(&self.name),
            _ => &self.name,
        }
    }
}

impl QueueAdmin {
    /// Looks up a queue by any spelling of its name.
    pub(super) fn find(&self, text: &str) -> Result<ResolvedQueue, QueueError> {
        let name = self.canonical(text)?;
        match self.store.find(&name) {
            Some(id) => Ok(ResolvedQueue { kind: QueueKind::of(&name, &self.admission), name, id }),
            None if OWN_QUEUES.contains(&name.as_str()) => {
                Ok(ResolvedQueue { kind: QueueKind::DeadLetter, id: self.store.queue(&name)?, name })
            }
            None => Err(self.unknown(text, &name)),
        }
    }

    /// Like `find`, but creates a missing sub-queue of a route, outgoing queue or dead-letter queue. The name of a route
    /// means its queue. A dry run creates nothing.
    pub(super) fn find_or_make(&self, text: &str, is_dry_run: bool) -> Result<ResolvedQueue, QueueError> {
        let mut name = self.canonical(text)?;
        if self.store.find(&name).is_none() {
            let routes = self.admission.routes();
            let route = || routes.entries().iter().find(|route| route.config.name.eq_ignore_ascii_case(&name));
            name = system_queue(&name).map(str::to_owned).or_else(|| Some(route()?.path())).unwrap_or(name);
        }
        let kind = QueueKind::of(&name, &self.admission);
        // Also if the queue exists: a sender or an older version may have created it.
        if let Some(destination) = name.strip_prefix(PREFIX) {
            check_destination(destination).map_err(QueueError::Senseless)?;
        }
        if let Some(id) = self.store.find(&name) {
            return Ok(ResolvedQueue { name, kind, id });
        }
        let make = || if is_dry_run { Ok(QueueId::ABSENT) } else { self.store.queue(&name) };
        let id = match kind {
            QueueKind::Outgoing if is_dry_run => QueueId::ABSENT,
            QueueKind::SubQueue => {
                let Some((whole, sub_queue)) = name.split_once(';') else { return Err(self.unknown(text, &name)) };
                if route_of(whole, &self.admission).is_none() {
                    return Err(self.unknown(text, &name));
                }
                check_sub_queue(sub_queue)
                    .map_err(|why| QueueError::Senseless(format!("\";{sub_queue}\" can't be a sub-queue: {why}")))?;
                make()?
            }
            QueueKind::Outgoing => {
                let made = self.outgoing.queue(&destination(&name)?, QueuePurpose::Messages);
                made.map_err(|why| QueueError::Senseless(why.to_string()))?
            }
            QueueKind::DeadLetter => make()?,
            _ => return Err(self.unknown(text, &name)),
        };
        Ok(ResolvedQueue { name, kind, id })
    }

    /// Returns the route of this queue or of its parent queue.
    pub(super) fn route(&self, queue: &ResolvedQueue) -> Option<Arc<RouteEntry>> {
        route_of(queue.whole(), &self.admission)
    }

    /// Converts any spelling of a queue name to its name in the store.
    fn canonical(&self, text: &str) -> Result<String, QueueError> {
        let text = text.trim();
        if starts_with(text, PREFIX) {
            return Ok(format!("{PREFIX}{}", destination(text)?));
        }
        if starts_with(text, FINAL_PREFIX) {
            let name: FormatName =
                text.get(FINAL_PREFIX.len()..).unwrap_or_default().parse().map_err(|error| unreadable(&error))?;
            return Ok(format!("{FINAL_PREFIX}{name}"));
        }
        if let Some(name) = self.pulled(text) {
            return Ok(name);
        }
        let is_format_name = text.find('=').is_some_and(|equals| !text[..equals].contains(['\\', ';']));
        let name = if is_format_name {
            text.parse().map_err(|error| unreadable(&error))?
        } else {
            let (machine, path) = match text.split_once('\\') {
                Some((first, rest)) if !first.eq_ignore_ascii_case("private$") => (first, rest),
                _ => (".", text),
            };
            // These are not valid MSMQ queue names, so no sender can address them.
            if let Some(own) = OWN_QUEUES.iter().find(|own| machine == "." && path.eq_ignore_ascii_case(own)) {
                return Ok((*own).to_owned());
            }
            let queue: QueuePath = path.parse().map_err(|_| {
                QueueError::Senseless(format!("{text:?} is not a valid queue name; see mqbridge queue list"))
            })?;
            if machine == "." {
                return Ok(self.admission.routes().stored_path(&queue.to_string()));
            }
            // A foreign computer that is no longer configured may have left messages.
            if self.store.find(&text.to_lowercase()).is_some() {
                return Ok(text.to_lowercase());
            }
            FormatName::Direct(DirectName { protocol: Protocol::Os, address: machine.to_owned(), queue })
        };
        if let FormatName::Direct(direct) = &name
            && self.admission.is_ours(&name, CALLED)
        {
            return Ok(self.admission.routes().path_of(direct));
        }
        if let Ok(route) = self.admission.find(&name, CALLED) {
            return Ok(route.path());
        }
        let routes = self.admission.routes();
        let pulls_it = |route: &&Arc<RouteEntry>| matches!((route.config.from.pull.as_ref(), &name), (Some(source), FormatName::Direct(direct)) if source.is_named(direct));
        let remedy = match routes.entries().iter().find(pulls_it) {
            Some(route) => format!(
                "messages that were pulled from it are in {}, and \"queue peek --remote {}\" looks into it",
                route.queue_name, route.config.name
            ),
            None => format!("messages waiting to be sent to it are in {PREFIX}{name}"),
        };
        Err(QueueError::Senseless(format!("{name} is not a queue of this machine; {remedy}")))
    }

    /// Returns the store's name if `text` is a `pull:` queue or the name of a pulling route, with or without a suffix.
    fn pulled(&self, text: &str) -> Option<String> {
        // A public queue of this machine may be called `pull:x`, but has no backslash.
        if starts_with(text, PULL_PREFIX) && text.contains('\\') {
            return Some(text.to_lowercase());
        }
        let whole = parent_of(text);
        let routes = self.admission.routes();
        let mut pulling = routes.entries().iter().filter(|route| route.is_pulling());
        let route = pulling.find(|route| route.config.name.eq_ignore_ascii_case(whole))?;
        let suffix = text.strip_prefix(whole)?.to_lowercase();
        // A public queue keeps its name when a route gets the same one.
        self.store.find(&whole.to_lowercase()).is_none().then(|| route.path() + &suffix)
    }

    /// Logs a warning for each queue that holds messages but has no route, which would otherwise go unnoticed.
    /// `concerns` selects the queues by their parent queue name.
    pub(in crate::bridge) fn warn_of_orphaned_queues(&self, concerns: impl Fn(&str) -> bool) {
        for (name, queue) in self.store.queues() {
            if !concerns(parent_of(&name)) {
                continue;
            }
            let waits = match QueueKind::of(&name, &self.admission) {
                QueueKind::NoRoute => true,
                QueueKind::SubQueue => QueueKind::of(parent_of(&name), &self.admission) == QueueKind::NoRoute,
                QueueKind::Route
                | QueueKind::Journal
                | QueueKind::DeadLetter
                | QueueKind::Outgoing
                | QueueKind::Sent => false,
            };
            let messages = self.store.depth(queue).messages;
            if messages > 0 && waits {
                tracing::warn!(
                    event = "queue_without_route", queue = %name, count = messages,
                    replay = %self.services.replay.of(None, &name), "a queue holds messages but has no route; they stay until a route for it is configured"
                );
            }
        }
    }

    /// Deletes empty queues that have no route, with their sub-queues and journals. Call it only during startup, when
    /// nothing can write to them.
    pub(in crate::bridge) async fn drop_orphaned_queues(&self) {
        let queues = self.store.queues();
        let forsaken = queues.iter().filter(|(name, _)| QueueKind::of(name, &self.admission) == QueueKind::NoRoute);
        let dropped = forsaken.map(|(whole, _)| {
            let parts = queues.iter().filter(|(name, _)| parent_of(name) == whole).map(|(_, queue)| *queue);
            self.store.drop_queues(parts.collect(), Box::new(|| true))
        });
        // A disk failure is reported by the next write that matters; the queues then stay until the next start.
        let _ = join_all(dropped).await;
    }

    /// Returns the names of the routes of both directions.
    pub(super) fn route_names(&self) -> Vec<String> {
        let active = self.active_routes.now();
        let names = active.routes.entries().iter().map(|route| route.config.name.clone());
        names.chain(active.return_routes.iter().map(|route| route.config.name.clone())).collect()
    }

    fn unknown(&self, text: &str, name: &str) -> QueueError {
        let mut names: Vec<String> = self.store.queues().into_iter().map(|(name, _)| name).collect();
        names.extend(self.route_names());
        // The word itself is unknown only as a target.
        names.extend((!text.eq_ignore_ascii_case(FAILED)).then(|| FAILED.to_owned()));
        names.sort_by_cached_key(|other| strsim::damerau_levenshtein(&name.to_lowercase(), &other.to_lowercase()));
        let nearest = names.into_iter().next();
        let near = |other: &String| strsim::damerau_levenshtein(name, other) <= 2 + name.len() / 6;
        QueueError::Unknown { name: text.to_owned(), nearest: nearest.filter(near) }
    }
}

/// Parses the destination from the name of an outgoing queue.
pub(super) fn destination(name: &str) -> Result<FormatName, QueueError> {
    let text = name.get(PREFIX.len()..).unwrap_or_default();
    text.parse().map_err(|error| unreadable(&error))
}

/// Returns the destination if the name is that of an outgoing queue, or of the queue for its sent messages.
pub(super) fn outgoing_destination(name: &str) -> Option<Result<FormatName, QueueError>> {
    let text = name.strip_prefix(PREFIX).or_else(|| name.strip_prefix(FINAL_PREFIX))?;
    Some(text.parse().map_err(|error| unreadable(&error)))
}

fn unreadable(error: &FormatNameError) -> QueueError {
    QueueError::Senseless(error.to_string())
}

/// Strips the sub-queue or journal suffix from a queue name.
fn parent_of(name: &str) -> &str {
    name.split_once(';').map_or(name, |(whole, _)| whole)
}

fn route_of(name: &str, admission: &Admission) -> Option<Arc<RouteEntry>> {
    admission.routes().of_path(&name.to_lowercase()).cloned()
}

fn starts_with(text: &str, prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix))
}
