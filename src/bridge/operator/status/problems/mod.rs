//! The problems that need an operator's attention. The log, `mqbridge status`, the status page and `/readyz` all show
//! this list.
//!
//! `observations` collects what is wrong, `grouping` makes one problem of the symptoms of one cause, `diagnosis`
//! chooses the words of its fault, and `lifecycle` decides when the log opens, repeats and closes it.

mod broker_settings;
mod conflicts;
mod diagnosis;
mod grouping;
pub(super) mod kept;
pub(super) mod lifecycle;
mod observations;
mod refusals;
mod silence;
mod stalls;
#[cfg(test)]
mod tests;
mod turned_away;

use msmq::Moment;
use serde::{Deserialize, Serialize};

use super::BridgeView;
use super::refusals::RecentRefusal;
use crate::bridge::encryption::key_use::KeyUse;
pub use crate::bridge::routes::redaction::Audience;
use crate::telemetry::naming::Namer;
use crate::text::Escaped;

/// A problem that needs an operator's attention. Its texts are single lines without control characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Problem {
    /// A stable identifier for scripts. Not an enum, because a newer bridge may report kinds that the client does not
    /// know.
    pub(crate) kind: String,
    /// The route, connector, destination or queue concerned; the first one if there are several.
    pub(crate) subject: Option<String>,
    /// Cause and effect, as people read them.
    pub(crate) text: String,
    #[serde(default)]
    pub(crate) cause: String,
    /// What happens to messages.
    #[serde(default)]
    pub(crate) effect: String,
    /// What to do. An older bridge has none for some problems.
    pub(crate) remedy: Option<String>,
    /// The whole error of the broker, the peer or the system, if `cause` shortens it.
    #[serde(default)]
    pub(crate) reason: Option<String>,
    /// The routes that have the problem.
    #[serde(default)]
    pub(crate) routes: Vec<String>,
    /// The routes that send to its destinations. They have the problem themselves only once they stop consuming.
    #[serde(default)]
    pub(crate) sending_routes: Vec<String>,
    /// The commands that replay the kept messages which the problem is about, one for each queue.
    #[serde(default)]
    pub(crate) replay: Vec<String>,
    #[serde(skip)]
    pub(super) facts: Facts,
}

/// What only the log needs to know of a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Facts {
    /// Stays the same for as long as the problem lasts.
    pub(super) key: String,
    /// How the text names the routes, such as `route orders: `.
    pub(super) prefix: String,
    pub(super) is_error: bool,
    /// Whether the state is normal for a few seconds, as after a start.
    pub(super) is_transient: bool,
    /// Whether the problem explains the backlogs of its routes and destinations.
    pub(super) stops_messages: bool,
    pub(super) destinations: Vec<String>,
    /// The queues of the store in which its messages wait. They outlive their routes.
    pub(super) queues: Vec<String>,
    /// The connector whose failure would hide the problem.
    pub(super) connector: Option<String>,
    /// The number of messages that were refused, discarded or kept.
    pub(super) count: Option<u64>,
    /// Whether it is about failed messages, which are safe and block no others.
    pub(super) has_kept_messages: bool,
    /// When the problem ends because nothing more has happened.
    pub(super) lapses_at: Option<Moment>,
}

impl BridgeView {
    pub(crate) fn key_use(&self) -> Vec<KeyUse> {
        self.decryptor.key_use()
    }

    /// Lists the problems, those that block messages first. Queries the file system.
    pub(crate) fn problems(&self, audience: Audience) -> Vec<Problem> {
        let (namer, mut problems): (&dyn Namer, _) = (self, grouping::problems(&self.observe(audience)));
        for Problem { text, facts, .. } in &mut problems {
            (*text, facts.prefix) = (namer.in_sentence(text), namer.in_sentence(&facts.prefix));
        }
        problems
    }

    /// Returns the command that replays the messages of a queue. For a sub-queue, it names the route.
    pub(crate) fn replay_command(&self, queue: &str) -> String {
        let active = self.active_routes.now();
        let route = queue.split_once(';').and_then(|(whole, _)| active.routes.of_path(whole));
        self.services.replay.of(route.map(|route| route.config.name.as_str()), queue)
    }

    /// Returns the kinds of refusal that occurred in the last hour, latest first.
    pub(crate) fn recent_refusals(&self) -> Vec<RecentRefusal> {
        let mut times = self.refusal_times.lock();
        times.sample(self.clock.now(), self.services.counters.refusals())
    }
}

impl Problem {
    fn new(kind: &str, cause: &str, effect: &str, remedy: &str) -> Self {
        let (cause, effect) = (one_line(cause), one_line(effect));
        Self {
            kind: kind.to_owned(),
            subject: None,
            text: format!("{cause}; {effect}"),
            cause,
            effect,
            remedy: Some(one_line(remedy)),
            reason: None,
            routes: Vec::new(),
            sending_routes: Vec::new(),
            replay: Vec::new(),
            facts: Facts { key: kind.to_owned(), ..Facts::default() },
        }
    }

    /// Returns cause, effect and remedy in one line.
    pub(crate) fn sentence(&self) -> String {
        self.remedy.as_ref().map_or_else(|| self.text.clone(), |remedy| format!("{} -> {remedy}", self.text))
    }

    fn worded(self, text: &str) -> Self {
        Self { text: one_line(text), ..self }
    }

    fn about(self, subject: &str) -> Self {
        Self { subject: Some(subject.to_owned()), ..self }
    }

    fn because(self, reason: Option<&str>) -> Self {
        let reason = reason.map(one_line).filter(|reason| !self.text.contains(reason));
        Self { reason, ..self }
    }

    /// Tells the problem apart from others of its kind.
    fn identified_by(mut self, parts: &[&str]) -> Self {
        self.facts.key = format!("{}\n{}", self.facts.key, parts.join("\n"));
        self
    }

    /// Begins the text with the routes, and makes the first one the subject.
    fn of_routes(mut self, routes: Vec<String>) -> Self {
        if !routes.is_empty() {
            self.facts.prefix = format!("{}: ", one_line(&named_routes(&routes)));
            self.text.insert_str(0, &self.facts.prefix);
        }
        Self { subject: routes.first().cloned(), routes, ..self }
    }

    const fn at_error_level(mut self) -> Self {
        self.facts.is_error = true;
        self
    }

    const fn counting(mut self, messages: u64) -> Self {
        self.facts.count = Some(messages);
        self
    }
}

fn named_routes(routes: &[String]) -> String {
    match routes {
        [route] => format!("route {route}"),
        [first, second] => format!("routes {first} and {second}"),
        routes => format!("{} routes", routes.len()),
    }
}

/// Escapes control characters: names and reasons come from other machines.
fn one_line(text: &str) -> String {
    Escaped(text).to_string()
}
