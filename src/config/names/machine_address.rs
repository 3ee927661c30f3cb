//! The address of another machine, as written in `[addresses]` and the directory.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// The host and optional port of another machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MachineAddress {
    /// The IP address, or a name to resolve.
    pub host: Host,
    /// The port, if it is not the default 1801.
    pub port: Option<u16>,
}

/// An IP address or a host name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Host {
    /// An IP address.
    Ip(IpAddr),
    /// A host name.
    Name(String),
}

/// Error for text that is not a valid machine address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an IP address or a host name, with or without a port, is expected, such as 10.1.2.3, 10.1.2.3:1801 or win01.corp.example"
)]
pub struct ParseMachineAddressError(());

impl FromStr for MachineAddress {
    type Err = ParseMachineAddressError;

    fn from_str(text: &str) -> Result<Self, ParseMachineAddressError> {
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if let Ok(ip) = bare.parse() {
            return Ok(Self { host: Host::Ip(ip), port: None });
        }
        if let Ok(address) = text.parse::<SocketAddr>() {
            let port = Some(address.port()).filter(|port| *port > 0).ok_or(ParseMachineAddressError(()))?;
            return Ok(Self { host: Host::Ip(address.ip()), port: Some(port) });
        }
        let (name, port) = match text.split_once(':') {
            Some((name, port)) => {
                let port = port.parse().ok().filter(|port: &u16| *port > 0).ok_or(ParseMachineAddressError(()))?;
                (name, Some(port))
            }
            None => (text, None),
        };
        if !is_host_name(name) {
            return Err(ParseMachineAddressError(()));
        }
        Ok(Self { host: Host::Name(name.to_owned()), port })
    }
}

/// Prints the address in the syntax of the configuration.
impl fmt::Display for MachineAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.host, self.port) {
            (Host::Ip(ip), None) => ip.fmt(f),
            (Host::Ip(ip), Some(port)) => SocketAddr::new(*ip, port).fmt(f),
            (Host::Name(name), None) => f.write_str(name),
            (Host::Name(name), Some(port)) => write!(f, "{name}:{port}"),
        }
    }
}

/// Returns whether `name` is a valid host name. Text of only digits and dots is treated as an address.
pub(crate) fn is_host_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 253
        && !name.starts_with(['.', '-'])
        && name.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_' | '.'))
        && name.chars().any(|letter| !letter.is_ascii_digit() && letter != '.')
}
