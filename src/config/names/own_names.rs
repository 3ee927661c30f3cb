//! The names that refer to this machine. Used by both the running bridge and the diagnostic commands.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;

use msmq::wire::{DirectName, Protocol};

use super::queue_name::is_with_domain;

/// All names and addresses that refer to this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnNames {
    /// `queue_manager.name` in lower case.
    name: String,
    names: HashMap<String, OwnName>,
    addresses: HashMap<IpAddr, OwnName>,
    /// The same addresses, in the order of the configuration.
    listed: Vec<IpAddr>,
}

/// Why a name refers to this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnName {
    /// The name is `queue_manager.name`.
    Configured,
    /// The name is in `queue_manager.accept_as`.
    AcceptAs,
    /// `localhost`, `.`, or a loopback address.
    Local,
    /// The address that the sender connected to.
    Called,
}

/// Worded to follow "the name is".
impl fmt::Display for OwnName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configured => "queue_manager.name",
            Self::AcceptAs => "one of queue_manager.accept_as",
            Self::Local => "a name for the local machine",
            Self::Called => "the address that the sender connects to",
        })
    }
}

impl OwnNames {
    /// Creates the set from `name` and `accept_as`. `localhost`, `.` and loopback addresses are always included.
    pub(crate) fn new<'a>(name: &'a str, accept_as: impl IntoIterator<Item = &'a str>) -> Self {
        let (names, addresses, listed) = Default::default();
        let mut own = Self { name: name.to_lowercase(), names, addresses, listed };
        let local = ["localhost", "."].map(|name| (name, OwnName::Local));
        let others = accept_as.into_iter().map(|name| (name, OwnName::AcceptAs));
        for (called, why) in std::iter::once((name, OwnName::Configured)).chain(local).chain(others) {
            match address(called) {
                Some(address) => {
                    own.addresses.entry(address).or_insert(why);
                    own.listed.push(address);
                }
                None => {
                    own.names.entry(called.to_lowercase()).or_insert(why);
                }
            }
        }
        own
    }

    /// Returns `queue_manager.name` in lower case.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the addresses among the configured names.
    pub(crate) fn addresses(&self) -> &[IpAddr] {
        &self.listed
    }

    /// Returns whether a direct name refers to this machine. `called`, the address that the sender connected to, always
    /// does.
    pub(crate) fn mean(&self, name: &DirectName, called: IpAddr) -> bool {
        self.why(name, called).is_some()
    }

    /// Returns why a direct name refers to this machine, or `None` if it does not. `queue_manager.name` matches with
    /// any domain, because Windows knows itself by its full DNS name.
    pub(crate) fn why(&self, name: &DirectName, called: IpAddr) -> Option<OwnName> {
        let is_in_a_domain = || {
            matches!(name.protocol, Protocol::Tcp | Protocol::Os)
                && address(&name.address).is_none()
                && is_with_domain(&name.address, &self.name)
        };
        self.why_exactly(name, called).or_else(|| is_in_a_domain().then_some(OwnName::Configured))
    }

    /// Like `why`, but does not match this machine's name with an unlisted domain, which may belong to another machine.
    pub(crate) fn why_exactly(&self, name: &DirectName, called: IpAddr) -> Option<OwnName> {
        match name.protocol {
            Protocol::Tcp | Protocol::Os => match address(&name.address) {
                Some(address) if address.is_loopback() => Some(OwnName::Local),
                Some(address) => self
                    .addresses
                    .get(&address)
                    .copied()
                    .or_else(|| (address == called.to_canonical()).then_some(OwnName::Called)),
                None => self.names.get(&without_root(&name.address).to_lowercase()).copied(),
            },
            Protocol::Http | Protocol::Https | Protocol::Ipx | Protocol::Spx => None,
        }
    }
}

/// Strips the trailing dot of a fully qualified DNS name. A single dot means this machine and is kept.
fn without_root(name: &str) -> &str {
    name.strip_suffix('.').filter(|rest| !rest.is_empty()).unwrap_or(name)
}

/// Parses an IP address in any notation, IPv6 with or without brackets.
fn address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use msmq::wire::FormatName;

    use super::*;

    fn mean(own: &OwnNames, direct: &str) -> bool {
        own.mean(&FormatName::parse_direct(direct).unwrap(), "10.9.8.7".parse().unwrap())
    }

    #[test]
    fn every_spelling_of_this_machine_is_recognised_and_no_other() {
        let own = OwnNames::new("Bridge01", ["bridge01.corp.example", "10.1.2.3", "fd00::1"]);
        for ours in [
            r"OS:bridge01\private$\q",
            r"OS:BRIDGE01\private$\q",
            r"OS:Bridge01.Corp.Example\private$\q",
            r"OS:bridge01.other.example\private$\q",
            r"OS:bridge01.corp.example.\private$\q",
            r"OS:localhost\q",
            r"OS:.\q",
            r"TCP:127.0.0.1\q",
            r"TCP:127.9.9.9\q",
            r"OS:127.0.0.1\q",
            r"TCP:10.1.2.3\private$\q",
            r"OS:10.1.2.3\private$\q",
            r"TCP:10.9.8.7\private$\q",
            r"TCP:fd00::1\q",
            r"TCP:[fd00:0:0::1]\q",
            r"TCP:::1\q",
        ] {
            assert!(mean(&own, ours), "{ours}");
        }
        for other in [
            r"OS:bridge02\q",
            r"OS:bridge011.corp.example\q",
            r"OS:corp.bridge01\q",
            r"TCP:10.1.2.4\q",
            r"HTTP://bridge01/msmq\q",
        ] {
            assert!(!mean(&own, other), "{other}");
        }
    }
}
