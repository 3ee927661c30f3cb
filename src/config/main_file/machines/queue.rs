//! Parses `from.queue` of a pulling route into the name under which the queue is opened.

use std::borrow::Cow;
use std::net::IpAddr;

use msmq::wire::{DirectName, FormatName, Protocol, QueuePath};

use super::MachineConfig;
use crate::config::names::machine_address::is_host_name;
use crate::config::names::queue_name;
use crate::config::names::queue_name::is_with_domain;
use crate::config::names::queue_name_error::QueueNameError;
use crate::text::{Escaped, Quoted};

/// Why a text does not name a queue that can be pulled. The first `String` is the name as it was written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PulledQueueError {
    #[error(transparent)]
    Name(QueueNameError),
    #[error("{} is a number, not a name; write the queue's name, such as 'private$\\orders'", Quoted(.0))]
    Number(String),
    #[error("{} has no valid machine: write DIRECT=OS: with a host name, or DIRECT=TCP: with an IP address", Quoted(.0))]
    Address(String),
    #[error(
        "{} is a queue of {}, but from.machine is \"{machine}\"; correct one of them, or write only '{}'",
        Quoted(.text),
        Quoted(.address),
        Escaped(.queue)
    )]
    OtherMachine { text: String, address: String, machine: String, queue: String },
}

/// Parses the queue's path, and ignores its machine.
pub(crate) fn parse_path(text: &str) -> Result<QueuePath, PulledQueueError> {
    queue_name::parse_readable(&without_dotnet_name(text)).map_err(|error| match error {
        QueueNameError::Number(text) => PulledQueueError::Number(text),
        other => PulledQueueError::Name(other),
    })
}

/// Replaces the names that System.Messaging has for journals and dead letters by those of MS-MQMQ 2.1.2.
fn without_dotnet_name(text: &str) -> Cow<'_, str> {
    let (parent, last) = text.rsplit_once('\\').unwrap_or((".", text));
    let keyword = match last.to_ascii_lowercase().as_str() {
        _ if parent.rsplit('\\').next().is_some_and(|part| part.eq_ignore_ascii_case("private$")) => {
            return text.into();
        }
        "journal$" if parent.contains('\\') => return format!("{parent};journal").into(),
        "journal$" => "journal",
        "deadletter$" => "deadletter",
        "xactdeadletter$" => "deadxact",
        _ => return text.into(),
    };
    format!("{parent}\\system$;{keyword}").into()
}

/// Returns the name to open on `machine`. `is_another` tells whether an address is that of any configured machine.
///
/// A whole direct name is kept as it is written, because Windows may know itself by another name than `host`.
pub(crate) fn parse(
    text: &str,
    machine: &MachineConfig,
    is_another: impl Fn(&str) -> bool,
) -> Result<DirectName, PulledQueueError> {
    let text = &*without_dotnet_name(text);
    let queue = parse_path(text)?;
    let Some(address) = queue_name::machine_of(text).filter(|address| !is_local(address)) else {
        return Ok(machine.direct_name(queue));
    };
    let whole = match text.parse() {
        Ok(FormatName::Direct(name)) => Some(name),
        _ => None,
    };
    if let Some(name) = &whole
        && !(if name.protocol == Protocol::Tcp { ip_of(&address).is_some() } else { is_host_name(&address) })
    {
        return Err(PulledQueueError::Address(text.to_owned()));
    }
    // Only DNS could tell whether a name and an IP address are one machine.
    let may_be_it = || ip_of(&address).is_some() != ip_of(&machine.host).is_some() && !is_another(&address);
    match whole {
        Some(name) if machine.is_called(&address) || may_be_it() => Ok(name),
        None if machine.is_called(&address) => Ok(machine.direct_name(queue)),
        // The "machine" may be a misspelled `private$`.
        None if let Err(hint) = queue_name::check_spelling(text) => Err(PulledQueueError::Name(hint.into())),
        _ => Err(PulledQueueError::OtherMachine {
            text: text.to_owned(),
            address,
            machine: machine.name.clone(),
            queue: queue.to_string(),
        }),
    }
}

/// Returns whether a program on the Windows machine means that machine by this address.
fn is_local(address: &str) -> bool {
    address == "." || address.eq_ignore_ascii_case("localhost") || ip_of(address).is_some_and(|ip| ip.is_loopback())
}

pub(in crate::config) fn ip_of(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

/// Compares two addresses, or two names of which one may lack the domain.
pub(in crate::config) fn is_same_host(one: &str, other: &str) -> bool {
    let (one, other) = (one.trim_end_matches('.'), other.trim_end_matches('.'));
    match (ip_of(one), ip_of(other)) {
        (None, None) => one.eq_ignore_ascii_case(other) || is_with_domain(one, other) || is_with_domain(other, one),
        (one, other) => one == other,
    }
}

impl MachineConfig {
    /// Returns whether `address` is the section's name or the host.
    pub(crate) fn is_called(&self, address: &str) -> bool {
        is_same_host(address, &self.name) || is_same_host(address, &self.host)
    }

    fn direct_name(&self, queue: QueuePath) -> DirectName {
        let protocol = if ip_of(&self.host).is_some() { Protocol::Tcp } else { Protocol::Os };
        DirectName { protocol, address: self.host.trim_end_matches('.').to_owned(), queue }
    }
}
