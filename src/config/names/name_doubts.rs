//! Recognises names that are valid, but can't mean what their author has meant.

use std::net::IpAddr;

use msmq::wire::{DirectName, FormatName, Protocol, QueuePath};

use super::machine_address::{Host, MachineAddress};
use super::queue_name::after;
use super::queue_name_error::Misspelling;

/// How AMQP 1.0, JMS and STOMP begin the name of a queue, and that of an exchange or topic.
pub(super) const QUEUE_PREFIXES: [&str; 4] = ["/queues/", "/queue/", "/amq/queue/", "queue://"];
pub(super) const EXCHANGE_PREFIXES: [&str; 4] = ["/exchanges/", "/exchange/", "/topic/", "topic://"];

/// Returns whether a name has a wildcard of RabbitMQ, MQTT or ActiveMQ. A name such as `C#` has none.
pub(super) fn has_wildcard(name: &str) -> bool {
    name.contains('*') || name.split(['.', '/', '\\']).any(|word| ["#", ">"].contains(&word))
}

/// Returns whether a name has a word in braces or percent signs. A GUID in braces is none.
pub(super) fn has_placeholder(name: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|it| it.is_ascii_alphabetic() || it == b'_');
    // The reader has replaced variables, so what is left of this form was escaped on purpose.
    let name = name.replace("${", "");
    [('{', '}'), ('%', '%')].into_iter().any(|(open, close)| {
        name.match_indices(open).filter_map(|(at, _)| name[at + 1..].split_once(close)).any(|(word, _)| is_word(word))
    })
}

/// Returns the name behind one of the prefixes.
pub(super) fn name_after<'a>(text: &'a str, prefixes: [&str; 4]) -> Option<&'a str> {
    let path = prefixes.iter().find_map(|prefix| after(text, prefix))?;
    path.split('/').find(|part| !part.is_empty())
}

/// Checks the name of a queue in MSMQ, with or without its machine.
pub(in crate::config) fn of_queue(text: &str) -> Option<Misspelling> {
    let queue = text.rsplit('\\').next()?;
    let why = if has_wildcard(queue) {
        "MSMQ has no wildcards; write a route for each queue"
    } else if has_placeholder(text) {
        "the name of a queue in MSMQ has no placeholders; write a route for each queue"
    } else if name_after(queue, QUEUE_PREFIXES).or(name_after(queue, EXCHANGE_PREFIXES)).is_some()
        || queue.contains("://")
    {
        r"MSMQ has no such addresses; write a name such as 'private$\orders'"
    } else if queue.to_ascii_lowercase().contains("private$") {
        r"only private$ between backslashes makes a queue private, as in 'win01\private$\orders'"
    } else if queue.contains('@') && text.to_ascii_lowercase().contains(r"private$\") {
        "only NServiceBus and Rebus write the machine after an @; leave that part out"
    } else {
        return None;
    };
    Some(Misspelling::Literal { text: text.to_owned(), why })
}

/// Checks the machine in a direct name. Windows accepts a computer name only after `OS:`, and an address only after `TCP:`.
pub(in crate::config) fn of_machine(text: &str) -> Option<Misspelling> {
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
            let machine = match &address.host {
                Host::Name(machine) if !machine.eq_ignore_ascii_case("localhost") => machine,
                _ => "win01",
            };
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
