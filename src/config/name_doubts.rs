//! Recognises names that are valid, but can't mean what their author has meant.

use std::net::IpAddr;

use super::machine_address::{Host, MachineAddress};
use super::queue_name::after;
use super::queue_name_error::Misspelling;
use super::routing_key::{BODY_CLASS, Placeholder};
use crate::mqqb::wire::{DirectName, FormatName, Protocol, QueuePath};

/// How AMQP 1.0, JMS and STOMP begin the name of a queue, topic or exchange.
const BROKER_PREFIXES: [&str; 8] =
    ["/queues/", "/queue/", "/amq/queue/", "/exchanges/", "/exchange/", "/topic/", "queue://", "topic://"];

/// Returns whether a name has a wildcard of RabbitMQ, MQTT or ActiveMQ. A name such as `C#` has none.
pub(super) fn has_wildcard(name: &str) -> bool {
    name.contains('*') || name.split(['.', '/', '\\']).any(|word| ["#", ">"].contains(&word))
}

pub(super) fn has_placeholder(name: &str) -> bool {
    Placeholder::names().chain([BODY_CLASS, "reply_to"]).any(|known| name.contains(&format!("{{{known}}}")))
}

/// Returns the name behind the prefix of another protocol.
pub(super) fn broker_path(text: &str) -> Option<&str> {
    let path = BROKER_PREFIXES.iter().find_map(|prefix| after(text, prefix))?;
    path.split('/').find(|part| !part.is_empty())
}

/// Checks the name of a queue in MSMQ, with or without its machine.
pub(super) fn of_queue(text: &str) -> Option<Misspelling> {
    let queue = text.rsplit('\\').next()?;
    let why = if has_wildcard(queue) {
        "MSMQ has no wildcards; write a route for each queue"
    } else if has_placeholder(text) {
        "the name of a queue in MSMQ has no placeholders; write a route for each queue"
    } else if broker_path(queue).is_some() || queue.contains("://") {
        r"MSMQ has no such addresses; write a name such as 'private$\orders'"
    } else {
        return None;
    };
    Some(Misspelling::Literal { text: text.to_owned(), why })
}

/// Checks the machine in a direct name. Windows accepts a computer name only after `OS:`, and an address only after `TCP:`.
pub(super) fn of_machine(text: &str) -> Option<Misspelling> {
    let FormatName::Direct(name) = text.parse().ok()? else { return None };
    if !matches!(name.protocol, Protocol::Os | Protocol::Tcp) || name.address == "." {
        return None;
    }
    let text = text.to_owned();
    let on = |protocol, address: &str, queue: &QueuePath| {
        FormatName::Direct(DirectName { protocol, address: address.to_owned(), queue: queue.clone() }).to_string()
    };
    let (what, meant) = match (name.address.parse(), name.protocol) {
        (Ok(address @ MachineAddress { port: Some(_), .. }), _) => {
            let machine = if let Host::Name(machine) = &address.host { machine } else { "win01" };
            let entry = format!("\"{machine}\" = \"{address}\"");
            return Some(Misspelling::Port { text, meant: on(Protocol::Os, machine, &name.queue), entry });
        }
        (Ok(MachineAddress { host: Host::Ip(IpAddr::V4(_)), .. }), Protocol::Os) => (
            "has an IP address after OS:, which Windows does not accept",
            on(Protocol::Tcp, &name.address, &name.queue),
        ),
        (Ok(MachineAddress { host: Host::Name(_), .. }), Protocol::Tcp) => (
            "has a computer name after TCP:, which Windows does not accept",
            on(Protocol::Os, &name.address, &name.queue),
        ),
        (Ok(_), _) => return None,
        (Err(_), _) => match &name.queue {
            QueuePath::Public { name: queue, suffix } if name.address.eq_ignore_ascii_case("private$") => {
                let queue = QueuePath::Private { name: queue.clone(), suffix: suffix.clone() };
                ("names no machine", on(Protocol::Os, "MACHINE", &queue))
            }
            queue => ("has neither a computer name nor an IP address", on(Protocol::Os, "MACHINE", queue)),
        },
    };
    Some(Misspelling::Machine { text, what, meant })
}
