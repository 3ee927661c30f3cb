//! The names that mean this machine. The running bridge and the diagnostic commands both ask here.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;

use crate::config::queue_name::is_with_domain;
use crate::mqqb::wire::{DirectName, Protocol};

/// Every name and address by which this machine is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnNames {
    /// `queue_manager.name` in lower case.
    name: String,
    names: HashMap<String, OwnName>,
    addresses: HashMap<IpAddr, OwnName>,
}

/// Why a name means this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnName {
    /// `queue_manager.name`.
    Configured,
    /// It is in `queue_manager.accept_as`.
    AcceptAs,
    /// `localhost`, `.`, or a loopback address.
    Local,
    /// The address that the sender connected to.
    Called,
}

/// Behind "the name is".
impl fmt::Display for OwnName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Configured => "queue_manager.name",
            Self::AcceptAs => "one of queue_manager.accept_as",
            Self::Local => "what every machine calls itself",
            Self::Called => "the address that the sender connects to",
        })
    }
}

impl OwnNames {
    /// `name` and `accept_as` of the configuration. `localhost`, `.` and loopback addresses always mean this machine.
    pub fn new<'a>(name: &'a str, accept_as: impl IntoIterator<Item = &'a str>) -> Self {
        let mut own = Self { name: name.to_lowercase(), names: HashMap::new(), addresses: HashMap::new() };
        let local = ["localhost", "."].map(|name| (name, OwnName::Local));
        let others = accept_as.into_iter().map(|name| (name, OwnName::AcceptAs));
        for (called, why) in std::iter::once((name, OwnName::Configured)).chain(local).chain(others) {
            match address(called) {
                Some(address) => {
                    own.addresses.entry(address).or_insert(why);
                }
                None => {
                    own.names.entry(called.to_lowercase()).or_insert(why);
                }
            }
        }
        own
    }

    /// Whether a direct name means this machine. `called` is the address that the sender connected to: whoever names
    /// it names us.
    pub fn mean(&self, name: &DirectName, called: IpAddr) -> bool {
        self.why(name, called).is_some()
    }

    /// Why a direct name means this machine; `None` when it does not. `queue_manager.name` does with any domain behind it, for
    /// Windows knows itself by its full DNS name.
    pub fn why(&self, name: &DirectName, called: IpAddr) -> Option<OwnName> {
        let is_in_a_domain = || {
            matches!(name.protocol, Protocol::Tcp | Protocol::Os)
                && address(&name.address).is_none()
                && is_with_domain(&name.address, &self.name)
        };
        self.why_exactly(name, called).or_else(|| is_in_a_domain().then_some(OwnName::Configured))
    }

    /// The same without names that only begin as this machine's does: what is sent to one of those may be for another machine of
    /// that name in another domain.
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

/// A full name of DNS may end with a point. A point alone is this machine.
fn without_root(name: &str) -> &str {
    name.strip_suffix('.').filter(|rest| !rest.is_empty()).unwrap_or(name)
}

/// An address in any spelling, IPv6 with or without brackets.
fn address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse::<IpAddr>().ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqqb::wire::FormatName;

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
