//! The keys for requests of AMQP clients: `to.response_queue` and `to.reply_timeout`.

use std::cell::LazyCell;
use std::time::Duration;

use msmq::wire::{DirectName, FormatName, Protocol};

use super::machines::section::Machines;
use super::machines::{self};
use super::problem::{Problem, Severity};
use super::process::QueueManagerConfig;
use super::queue_name_error::QueueNameError;
use super::raw::Section;
use super::values::Time;
use super::{Brokers, Config, Options, ReturnRoute, Route, queue_name};

/// A day more than a request may take to reach its queue by default.
const TIMEOUT: Duration = Duration::from_hours(5 * 24);

/// How a route to MSMQ prepares requests for their replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplyOptions {
    pub(crate) response_queue: ResponseQueue,
    /// How long the bridge remembers a request.
    pub(crate) timeout: Duration,
}

/// `to.response_queue`: the response queue of requests whose `reply-to` is an address in the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResponseQueue {
    /// The queue of the route that leads to that address, else that of the connector's route with `{reply_to}`.
    Automatic,
    /// No reply is expected.
    None,
    /// The queue of a route with `{reply_to}`, or one that a route pulls from, by its direct name.
    Named(FormatName),
}

impl Default for ReplyOptions {
    fn default() -> Self {
        Self { response_queue: ResponseQueue::Automatic, timeout: TIMEOUT }
    }
}

impl ReplyOptions {
    pub(super) fn read(to: &Section<'_>, machine: Option<&QueueManagerConfig>, machines: Option<&Machines>) -> Self {
        let queue = to.text("response_queue");
        let queue =
            queue.and_then(|text| to.parsed("response_queue", &text, |text| response_queue(text, machine, machines)));
        let timeout = to.time("reply_timeout", Duration::from_secs(1)..=Duration::from_hours(365 * 24));
        let is_named = queue.as_ref().is_some_and(|queue| queue.value != ResponseQueue::None);
        let keys = [("response_queue", is_named), ("reply_timeout", timeout.is_some())];
        for (key, _) in keys.into_iter().filter(|(_, is_set)| *is_set && to.has("pack")) {
            to.key_error(key, "a framework matches its own replies; remove this key or to.pack".to_owned());
        }
        Self {
            response_queue: queue.map_or(ResponseQueue::Automatic, |queue| queue.value),
            timeout: timeout.map_or(TIMEOUT, |time| time.value),
        }
    }

    /// Returns each key, and whether it differs from the default.
    pub(super) fn changed_keys(&self) -> [(&'static str, bool); 2] {
        [
            ("to.response_queue", self.response_queue != ResponseQueue::Automatic),
            ("to.reply_timeout", self.timeout != TIMEOUT),
        ]
    }

    /// Describes the settings for `mqbridge check`, unless they are the defaults.
    pub(super) fn describe(&self) -> Option<String> {
        let timeout = Time(self.timeout);
        match &self.response_queue {
            ResponseQueue::Automatic => (self.timeout != TIMEOUT).then(|| format!("expects replies for {timeout}")),
            ResponseQueue::None => Some("expects no replies for the broker".to_owned()),
            ResponseQueue::Named(queue) => Some(format!("expects replies in {queue} for {timeout}")),
        }
    }
}

/// A direct name is kept as it is written, because Windows may know the bridge only by another name or its address.
/// Warns of each `to.response_queue` that leads to a `{reply_to}` route of another broker or virtual host.
pub(super) fn warn_of_other_brokers(config: &Config, options: &Options) -> Vec<Problem> {
    let brokers = LazyCell::new(|| Brokers::of(config));
    let warning = |route: &ReturnRoute| {
        let ResponseQueue::Named(FormatName::Direct(name)) = options.return_route(&route.name).replies.response_queue
        else {
            return None;
        };
        let own = &config.queue_manager;
        let is_own = own.is_called(&name.address) || queue_name::is_with_domain(&name.address, &own.name);
        let has_queue = |other: &Route| {
            options.machine_of(&other.name, &own.name) == own.name
                && queue_name::identity(&other.from.queue) == queue_name::identity(&name.queue)
        };
        let is_named = |other: &&Route| {
            options.pull(&other.name).map_or_else(|| is_own && has_queue(other), |source| source.is_named(&name))
        };
        let other = config.routes.iter().find(is_named).filter(|other| other.to.routing_key.is_reply_to())?;
        let (asks, answers) = (&route.from.connector, &other.to.connector);
        let text = format!(
            "requests come from connector {asks}, but route {} publishes their replies through connector {answers}, which \
             has another broker or virtual host. A reply goes to the queue there that has the name of the client's \
             reply-to; unless the clients read it there, name a queue whose route uses connector {asks}",
            other.name
        );
        let (file, key) = (config.route_file(&route.name), Some("to.response_queue".to_owned()));
        (asks != answers && !brokers.is_same(asks, answers)).then_some(Problem {
            severity: Severity::Warning,
            file,
            line: None,
            key,
            text,
        })
    };
    config.return_routes.iter().filter_map(warning).collect()
}

fn response_queue(
    text: &str,
    machine: Option<&QueueManagerConfig>,
    machines: Option<&Machines>,
) -> Result<ResponseQueue, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(ResponseQueue::None);
    }
    let queue = match (queue_name::parse_local(text, machine), machines.filter(|machines| !machines.is_empty())) {
        (Ok(queue), _) => queue,
        (Err(why @ QueueNameError::OtherMachine { .. }), Some(machines)) => {
            return on_pulled_machine(text, machines).map(ResponseQueue::Named).ok_or_else(|| why.to_string());
        }
        (Err(why), _) => return Err(why.to_string()),
    };
    let address = machine.map_or_default(|machine| machine.name.clone());
    let own = FormatName::Direct(DirectName { protocol: Protocol::Os, address, queue });
    Ok(ResponseQueue::Named(text.parse().ok().filter(|name| matches!(name, FormatName::Direct(_))).unwrap_or(own)))
}

/// Parses the name of a queue that a route may pull from. Whether one does is checked once all routes are known.
fn on_pulled_machine(text: &str, machines: &Machines) -> Option<FormatName> {
    let by_path = || machines::queue::parse(text, machines.called(&queue_name::machine_of(text)?)?, |_| false).ok();
    text.parse().ok().or_else(|| by_path().map(FormatName::Direct))
}
