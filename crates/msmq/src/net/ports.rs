//! Binds listening sockets. `[::]` covers both IPv6 and IPv4 regardless of the system default, and falls back to
//! `0.0.0.0` on a machine without IPv6.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::io::Errno;
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

/// The failure to bind a listening address.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {source}{}", remedy(.source))]
pub struct ListenError {
    /// The address that could not be bound.
    pub address: SocketAddr,
    /// The operating system's error.
    pub source: io::Error,
}

/// Returns a hint to append to the error; only on Linux.
fn remedy(source: &io::Error) -> &'static str {
    match source.kind() {
        _ if !cfg!(target_os = "linux") => "",
        io::ErrorKind::AddrInUse => {
            "; another program, perhaps another bridge, uses the port: \"ss -lntup\" shows which"
        }
        io::ErrorKind::AddrNotAvailable => "; this machine has no such address: [::] listens on all its addresses",
        io::ErrorKind::PermissionDenied => "; ports below 1024 require root or CAP_NET_BIND_SERVICE",
        _ => "",
    }
}

/// Binds a TCP listener and returns it with its actual address, which matters if port 0 was requested.
pub async fn open_port(address: SocketAddr) -> Result<(TcpListener, SocketAddr), ListenError> {
    let opened = open(address, &[], bind_tcp, log_no_ipv6)?;
    // A single address always yields a socket.
    opened.ok_or_else(|| ListenError { address, source: io::Error::from(io::ErrorKind::AddrNotAvailable) })
}

/// Binds a set of TCP listeners.
pub(super) fn open_tcp(addresses: &[SocketAddr]) -> Result<Vec<(TcpListener, SocketAddr)>, ListenError> {
    open_all(addresses, bind_tcp, log_no_ipv6)
}

/// Binds a set of UDP sockets. Does not log missing IPv6, because the TCP listeners already have.
pub(super) fn open_udp(addresses: &[SocketAddr]) -> Result<Vec<(UdpSocket, SocketAddr)>, ListenError> {
    open_all(addresses, bind_udp, |_, _| {})
}

/// Converts an IPv4-mapped address such as `::ffff:10.0.0.1`, which dual-stack sockets report, to plain IPv4.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, address.port()),
        IpAddr::V6(_) => address,
    }
}

/// The address families that a socket bound to `[::]` accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AddressFamilies {
    Both,
    Ipv6,
}

fn open_all<S>(
    addresses: &[SocketAddr],
    bind: impl Fn(SocketAddr, AddressFamilies) -> io::Result<(S, SocketAddr)>,
    no_ipv6: fn(SocketAddr, &io::Error),
) -> Result<Vec<(S, SocketAddr)>, ListenError> {
    addresses.iter().filter_map(|address| open(*address, addresses, &bind, no_ipv6).transpose()).collect()
}

fn log_no_ipv6(address: SocketAddr, error: &io::Error) {
    tracing::info!(
        event = "no_ipv6", address = %address, reason = %error, "IPv6 is not available; listening on IPv4 only"
    );
}

/// Binds one address of the set `all`. Returns `None` if IPv6 is unavailable and the set has an IPv4 address for the
/// same port.
fn open<S>(
    address: SocketAddr,
    all: &[SocketAddr],
    bind: impl Fn(SocketAddr, AddressFamilies) -> io::Result<(S, SocketAddr)>,
    no_ipv6: fn(SocketAddr, &io::Error),
) -> Result<Option<(S, SocketAddr)>, ListenError> {
    let is_everywhere = address.ip() == Ipv6Addr::UNSPECIFIED;
    let has_ipv4_too = all.iter().any(|other| other.is_ipv4() && other.port() == address.port());
    let families = if is_everywhere && !has_ipv4_too { AddressFamilies::Both } else { AddressFamilies::Ipv6 };
    let failed = |address| move |source| ListenError { address, source };
    match bind(address, families) {
        Err(error) if is_everywhere && is_without_ipv6(&error) => {
            no_ipv6(address, &error);
            if has_ipv4_too {
                return Ok(None);
            }
            let address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), address.port());
            bind(address, families).map(Some).map_err(failed(address))
        }
        result => result.map(Some).map_err(failed(address)),
    }
}

fn is_without_ipv6(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}

fn bind_tcp(address: SocketAddr, families: AddressFamilies) -> io::Result<(TcpListener, SocketAddr)> {
    /// The length of the kernel's accept queue.
    const BACKLOG: i32 = 1024;
    let socket = socket(address, families, Type::STREAM, Protocol::TCP)?;
    // Allows binding while connections of an earlier run are still closing. Windows does not need this, and there it
    // would let two programs share the port.
    #[cfg(not(windows))]
    socket.set_reuse_address(true)?;
    socket.bind(&SockAddr::from(address))?;
    socket.listen(BACKLOG)?;
    let listener = TcpListener::from_std(socket.into())?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

fn bind_udp(address: SocketAddr, families: AddressFamilies) -> io::Result<(UdpSocket, SocketAddr)> {
    let socket = socket(address, families, Type::DGRAM, Protocol::UDP)?;
    socket.bind(&SockAddr::from(address))?;
    let socket = UdpSocket::from_std(socket.into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

fn socket(address: SocketAddr, families: AddressFamilies, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(families == AddressFamilies::Ipv6)?;
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use test_support::event_log::EventLog;

    use super::*;

    type Bound = (SocketAddr, AddressFamilies);

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Returns the addresses bound on a machine with IPv6, and on one without.
    fn opened(texts: &[&str]) -> [Vec<String>; 2] {
        let with = |address: SocketAddr, families| Ok(((address, families), address));
        let without = |address: SocketAddr, families| match address {
            SocketAddr::V4(_) => with(address, families),
            SocketAddr::V6(_) => Err(Errno::AFNOSUPPORT.into()),
        };
        let shown = |opened: Vec<(Bound, SocketAddr)>| {
            let one = |((address, families), _): (Bound, SocketAddr)| match (address, families) {
                (SocketAddr::V6(_), AddressFamilies::Ipv6) => format!("{address} only"),
                _ => address.to_string(),
            };
            opened.into_iter().map(one).collect()
        };
        let addresses = addresses(texts);
        let quiet = |_: SocketAddr, _: &io::Error| {};
        [shown(open_all(&addresses, with, quiet).unwrap()), shown(open_all(&addresses, without, quiet).unwrap())]
    }

    #[test]
    fn the_unspecified_address_binds_all_available_address_families() {
        assert_eq!(opened(&["[::]:1801"]), [["[::]:1801"], ["0.0.0.0:1801"]]);
        assert_eq!(opened(&["0.0.0.0:1801"]), [["0.0.0.0:1801"], ["0.0.0.0:1801"]]);
    }

    #[test]
    fn the_ipv6_wildcard_is_ipv6_only_when_an_ipv4_address_shares_its_port() {
        for both in [["0.0.0.0:1801", "[::]:1801"], ["10.0.0.1:1801", "[::]:1801"]] {
            assert_eq!(opened(&both), [vec![both[0], "[::]:1801 only"], vec![both[0]]]);
        }
        assert_eq!(opened(&["[::]:1801", "10.0.0.1:1802"])[0], ["[::]:1801", "10.0.0.1:1802"]);
    }

    #[test]
    fn the_lack_of_ipv6_is_logged() {
        let log = EventLog::capture();
        let without = |address: SocketAddr, _| match address {
            SocketAddr::V4(_) => Ok(((), address)),
            SocketAddr::V6(_) => Err(Errno::AFNOSUPPORT.into()),
        };
        open_all(&addresses(&["[::]:1801"]), without, log_no_ipv6).unwrap();
        let line = log.only("no_ipv6");
        assert_eq!(line["address"], "[::]:1801");
        assert_eq!(line["reason"], io::Error::from(Errno::AFNOSUPPORT).to_string());
    }

    #[test]
    fn an_unavailable_address_is_an_error() {
        let missing = |address: SocketAddr, _| {
            Err::<((), SocketAddr), _>(match address {
                SocketAddr::V4(_) => Errno::ADDRINUSE.into(),
                SocketAddr::V6(_) => Errno::ADDRNOTAVAIL.into(),
            })
        };
        let error = open_all(&addresses(&["[2001:db8::1]:1801"]), missing, |_, _| {}).unwrap_err();
        assert!(
            error.to_string().contains("[2001:db8::1]:1801") && error.to_string().contains("[::] listens"),
            "{error}"
        );
        let error = open_all(&addresses(&["[::]:1801"]), missing, |_, _| {}).unwrap_err();
        assert_eq!(error.address, "0.0.0.0:1801".parse().unwrap());
    }

    #[tokio::test]
    async fn ipv4_and_ipv6_listeners_can_share_a_port() {
        let [(first, at)] = open_tcp(&addresses(&["127.0.0.1:0"])).unwrap().try_into().unwrap();
        drop(first);
        let port = at.port();
        for order in [
            [format!("127.0.0.1:{port}"), format!("[::]:{port}")],
            [format!("[::]:{port}"), format!("127.0.0.1:{port}")],
        ] {
            let order = addresses(&order.each_ref().map(String::as_str));
            assert!(!open_tcp(&order).unwrap().is_empty());
            assert!(!open_udp(&order).unwrap().is_empty());
        }
    }

    #[test]
    fn ipv4_mapped_addresses_are_canonicalized() {
        for (came, known) in [
            ("[::ffff:10.0.0.1]:1801", "10.0.0.1:1801"),
            ("10.0.0.1:1801", "10.0.0.1:1801"),
            ("[fe80::1%3]:1801", "[fe80::1%3]:1801"),
        ] {
            assert_eq!(canonical(came.parse().unwrap()).to_string(), known);
        }
    }
}
