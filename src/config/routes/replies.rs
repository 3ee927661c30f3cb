//! The keys for requests of AMQP clients: `to.response_queue` and `to.reply_timeout`.

use std::time::Duration;

use msmq::wire::{DirectName, FormatName, Protocol};

use crate::config::main_file::machines;
use crate::config::main_file::machines::section::Machines;
use crate::config::main_file::process::QueueManagerConfig;
use crate::config::names::queue_name;
use crate::config::names::queue_name_error::QueueNameError;
use crate::config::reading::raw::Section;
use crate::config::reading::values::Time;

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
    pub(in crate::config) fn read(
        to: &Section<'_>,
        machine: Option<&QueueManagerConfig>,
        machines: Option<&Machines>,
    ) -> Self {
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

    /// Describes the settings for `mqbridge check`, unless they are the defaults.
    pub(in crate::config) fn describe(&self) -> Option<String> {
        let timeout = Time(self.timeout);
        match &self.response_queue {
            ResponseQueue::Automatic => (self.timeout != TIMEOUT).then(|| format!("expects replies for {timeout}")),
            ResponseQueue::None => Some("expects no replies for the broker".to_owned()),
            ResponseQueue::Named(queue) => Some(format!("expects replies in {queue} for {timeout}")),
        }
    }
}

/// A direct name is kept as it is written, because Windows may know the bridge only by another name or its address.
fn response_queue(
    text: &str,
    machine: Option<&QueueManagerConfig>,
    machines: Option<&Machines>,
) -> Result<ResponseQueue, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(ResponseQueue::None);
    }
    let queue = match (
        queue_name::parse_local(text, machine.map(QueueManagerConfig::names)),
        machines.filter(|machines| !machines.is_empty()),
    ) {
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
/// A direct name is kept as it is written, because Windows may know the bridge only by another name or its address.
fn on_pulled_machine(text: &str, machines: &Machines) -> Option<FormatName> {
    let by_path = || machines::queue::parse(text, machines.called(&queue_name::machine_of(text)?)?, |_| false).ok();
    text.parse().ok().or_else(|| by_path().map(FormatName::Direct))
}
