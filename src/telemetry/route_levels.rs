//! Finds the log level for a line when some routes have their own.

use std::collections::HashMap;
use std::fmt;

use lru::LruCache;
use parking_lot::Mutex;
use tracing::Event;
use tracing::field::{Field, Visit};

use crate::config::{Config, Destination, LogLevel};

/// How many messages are followed at once.
const MAX_FOLLOWED: usize = 1 << 16;

/// The levels of the routes that have one.
///
/// Routes share outgoing queues, so the lines about sending name no route. Such a line belongs to a route if it names
/// the route's destination, or a message that the route has taken.
#[derive(Debug)]
pub(super) struct RouteLevels {
    routes: HashMap<String, LogLevel>,
    /// By lower-case format name.
    destinations: HashMap<String, LogLevel>,
    /// By message id.
    followed: Mutex<LruCache<String, LogLevel>>,
}

/// The fields that tell which route a line belongs to.
#[derive(Debug, Default)]
pub(super) struct Subject {
    route: Option<String>,
    queue: Option<String>,
    message_id: Option<String>,
}

impl RouteLevels {
    /// Returns `None` if no route has its own level.
    pub(super) fn of(config: &Config) -> Option<Self> {
        let mut destinations = HashMap::new();
        for route in &config.return_routes {
            if let (Destination::Fixed(name), Some(level)) = (&route.to.queue, config.route_log_levels.get(&route.name))
            {
                let shared = destinations.entry(name.to_string().to_lowercase()).or_insert(*level);
                *shared = (*level).max(*shared);
            }
        }
        let routes: HashMap<_, _> = config.route_log_levels.clone().into_iter().collect();
        (!routes.is_empty()).then(|| Self { routes, destinations, followed: Mutex::new(LruCache::unbounded()) })
    }

    pub(super) fn most_verbose(&self) -> Option<LogLevel> {
        self.routes.values().copied().max()
    }

    /// Returns the level that applies to a line. `general` is the level of the whole log.
    pub(super) fn level(&self, subject: Subject, general: LogLevel) -> LogLevel {
        let Subject { route, queue, message_id } = subject;
        let Some(route) = route else {
            let of_message = message_id.and_then(|id| self.followed.lock().peek(&id).copied());
            let of_queue = || self.destinations.get(&queue?.to_lowercase()).copied();
            // The line may concern other routes too, so it is never hidden.
            return of_message.or_else(of_queue).map_or(general, |level| level.max(general));
        };
        let Some(&level) = self.routes.get(&route) else { return general };
        if let Some(id) = message_id.filter(|_| level > general) {
            let mut followed = self.followed.lock();
            followed.put(id, level);
            if followed.len() > MAX_FOLLOWED {
                followed.pop_lru();
            }
        }
        level
    }
}

impl Subject {
    /// Formats only what is needed, because most debug lines of a busy bridge belong to other routes.
    pub(super) fn of(event: &Event<'_>) -> Self {
        let mut subject = Self::default();
        event.record(&mut subject);
        subject
    }

    fn slot(&mut self, field: &Field) -> Option<&mut Option<String>> {
        match field.name() {
            "route" => Some(&mut self.route),
            "queue" if self.route.is_none() => Some(&mut self.queue),
            "message_id" => Some(&mut self.message_id),
            _ => None,
        }
    }
}

impl Visit for Subject {
    fn record_str(&mut self, field: &Field, value: &str) {
        if let Some(slot) = self.slot(field) {
            *slot = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if let Some(slot) = self.slot(field) {
            *slot = Some(format!("{value:?}"));
        }
    }
}
