//! Leaves out the lines that only repeat the symptoms of a problem. The problem's own lines report how it goes on.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};

use super::line::LogLine;
use crate::text::without_numbers;

/// The warnings and alerts that are logged for each attempt while their cause lasts.
const SYMPTOMS: [&str; 18] = [
    "connector_retry",
    "copy_lost",
    "dead_letter_failed",
    "declare_failed",
    "delivery_records_not_written",
    "directory_unreachable",
    "expiry_check_failed",
    "history_not_expired",
    "inlet_failed",
    "message_at_risk",
    "message_held",
    "messages_not_written",
    "outgoing_failing",
    "outlet_failed",
    "removal_failed",
    "route_failing",
    "store_failed",
    "watermark_not_written",
];

/// The lines that every route logs when its connector comes or goes.
const ROUTE_STATES: [&str; 3] = ["route_forwarding", "route_stopped", "route_waiting"];

/// The lines that a sender repeats each time it offers a message that the bridge cannot take.
const SESSIONS: [&str; 2] = ["session_opened", "session_closed"];

/// With more routes, one cause would fill a screen if each route reported it.
const FEW_ROUTES: usize = 10;

/// A symptom that returns after this long is news. All retries are more frequent by default.
const EPISODE_GAP: SignedDuration = SignedDuration::from_mins(2);

/// A symptom that goes on is logged again after this long.
const REPEAT_AFTER: SignedDuration = SignedDuration::from_hours(1);

/// Reasons can contain text from peers. At this many symptoms, all are forgotten.
const MAX_SYMPTOMS: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Repeats {
    has_many_routes: bool,
    /// The number of `declared` lines that were left out. `None` unless the bridge is starting.
    declared: Option<usize>,
    episodes: HashMap<Symptom, Episode>,
    /// When the bridge last left a message with each machine.
    held: HashMap<String, Timestamp>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Symptom {
    event: String,
    /// The route, destination, connector or sender.
    subject: Option<String>,
    reason: String,
}

#[derive(Debug)]
struct Episode {
    logged: Timestamp,
    seen: Timestamp,
}

impl Episode {
    fn is_over(&self, now: Timestamp) -> bool {
        // The clock may have been set back.
        now.duration_since(self.seen).abs() >= EPISODE_GAP || now.duration_since(self.logged) >= REPEAT_AFTER
    }
}

impl Repeats {
    pub(super) const fn set_routes(&mut self, routes: usize) {
        self.has_many_routes = routes > FEW_ROUTES;
    }

    /// Counts what many routes create at the start, and adds the sum to the line `ready`. Returns whether `line` was counted.
    pub(super) fn sum_up_start(&mut self, line: &mut LogLine) -> bool {
        match (line.event.as_str(), self.declared) {
            ("starting", _) => self.declared = Some(0),
            ("reloading", _) => self.declared = None,
            ("declared", Some(count)) if self.has_many_routes => {
                self.declared = Some(count + 1);
                return true;
            }
            ("ready", Some(count)) => {
                self.declared = None;
                if count > 0 {
                    line.message = format!("{}; exchanges and queues created: {count}", line.message);
                }
            }
            _ => {}
        }
        false
    }

    /// Returns whether a line tells nothing new.
    pub(super) fn is_repeat(&mut self, line: &LogLine, now: Timestamp) -> bool {
        let event = line.event.as_str();
        if ["problem_closed", "queue_purged"].contains(&event) {
            // The same fault after a recovery, or after an operator has made room, is news.
            self.episodes.clear();
            self.held.clear();
        }
        let machine = line.text("source_machine");
        if let ("message_held", Some(machine)) = (event, machine) {
            self.note_held(machine, now);
        }
        let is_retry = SESSIONS.contains(&event) && machine.is_some_and(|machine| self.is_held(machine, now));
        if !is_retry && !SYMPTOMS.contains(&event) {
            return self.has_many_routes && ROUTE_STATES.contains(&event);
        }
        let warning = line.text("warning");
        let subject = match line.text("route").or(machine.filter(|_| is_retry)) {
            Some(_) if self.has_many_routes && warning.is_none() => None,
            route => route.or_else(|| line.text("connector")).or_else(|| line.text("queue")),
        };
        let reason = without_numbers(warning.or_else(|| line.text("reason")).unwrap_or_default());
        let symptom = Symptom { event: event.to_owned(), subject: subject.map(str::to_owned), reason };
        if let Some(episode) = self.episodes.get_mut(&symptom).filter(|episode| !episode.is_over(now)) {
            episode.seen = now;
            return true;
        }
        if self.episodes.len() >= MAX_SYMPTOMS {
            self.episodes.clear();
        }
        self.episodes.insert(symptom, Episode { logged: now, seen: now });
        false
    }

    fn note_held(&mut self, machine: &str, now: Timestamp) {
        if self.held.len() >= MAX_SYMPTOMS {
            self.held.clear();
        }
        self.held.insert(machine.to_owned(), now);
    }

    fn is_held(&self, machine: &str, now: Timestamp) -> bool {
        self.held.get(machine).is_some_and(|at| now.duration_since(*at).abs() < EPISODE_GAP)
    }
}
