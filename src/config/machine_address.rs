//! The address of another machine, as `[addresses]` and the directory write it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// Where a machine can be reached.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MachineAddress {
    /// Its address, or a name to be resolved.
    pub host: Host,
    /// The port, where it is not 1801.
    pub port: Option<u16>,
}

/// An IP address or a host name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Host {
    /// An address.
    Ip(IpAddr),
    /// A name.
    Name(String),
}

/// Text that is not the address of a machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an IP address or a host name, with or without a port, is expected, such as 10.1.2.3, 10.1.2.3:1801 or win01.corp.example"
)]
pub struct NotAMachineAddress(());

impl FromStr for MachineAddress {
    type Err = NotAMachineAddress;

    fn from_str(text: &str) -> Result<Self, NotAMachineAddress> {
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if let Ok(ip) = bare.parse() {
            return Ok(Self { host: Host::Ip(ip), port: None });
        }
        if let Ok(address) = text.parse::<SocketAddr>() {
            let port = Some(address.port()).filter(|port| *port > 0).ok_or(NotAMachineAddress(()))?;
            return Ok(Self { host: Host::Ip(address.ip()), port: Some(port) });
        }
        let (name, port) = match text.split_once(':') {
            Some((name, port)) => {
                let port = port.parse().ok().filter(|port: &u16| *port > 0).ok_or(NotAMachineAddress(()))?;
                (name, Some(port))
            }
            None => (text, None),
        };
        if !is_host_name(name) {
            return Err(NotAMachineAddress(()));
        }
        Ok(Self { host: Host::Name(name.to_owned()), port })
    }
}

/// As it is written in the file.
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

/// Whether this can be the name of a computer. Four numbers with dots are meant to be an address.
pub(crate) fn is_host_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= 253
        && !name.starts_with(['.', '-'])
        && name.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_' | '.'))
        && name.chars().any(|letter| !letter.is_ascii_digit() && letter != '.')
}
