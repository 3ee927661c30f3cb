use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::net::UdpSocket;

use super::driver::NO_ROOM;
use super::ports::{ListenError, canonical, open_udp};
use super::turned_away::{Caller, TurnAwayCause};
use super::{Clock, Sessions, Stop};
use crate::wire::{Guid, Ping};

/// Answers MSMQ pings on UDP 3527 (MS-MQQB 2.1.2, 3.1.7.7). Versions up to Windows Server 2003 send one before they
/// connect, to ask whether a session would be accepted.
#[derive(Debug)]
pub struct PingResponder {
    socket: UdpSocket,
    address: SocketAddr,
}

impl PingResponder {
    /// Binds the address. `[::]` covers all addresses of this machine, including IPv4.
    pub fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let source = || io::Error::from(io::ErrorKind::AddrNotAvailable);
        Self::bind_all(&[address])?.pop().ok_or_else(|| ListenError { address, source: source() })
    }

    /// Binds several addresses, like [`Listener::bind_all`](super::Listener::bind_all).
    ///
    /// # Errors
    /// Fails on the first address that cannot be bound.
    pub fn bind_all(addresses: &[SocketAddr]) -> Result<Vec<Self>, ListenError> {
        let opened = open_udp(addresses)?.into_iter();
        Ok(opened.map(|(socket, address)| Self { socket, address }).collect())
    }

    /// Returns the bound address, with the actual port if port 0 was requested.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers pings until shutdown. Other datagrams are ignored.
    pub async fn run(self, clock: Clock, own: Guid, sessions: Sessions, mut shutdown: Stop) {
        let mut datagram = [0; 2 * Ping::SIZE];
        loop {
            let received = tokio::select! {
                received = self.socket.recv_from(&mut datagram) => received,
                () = shutdown.requested() => return,
            };
            let (length, from) = match received {
                Ok(received) => received,
                Err(error) => {
                    // For example "connection refused", caused by an earlier response whose requester is gone.
                    tracing::debug!(event = "ping_failed", reason = %error, "a ping could not be received");
                    clock.sleep(Duration::from_millis(10)).await;
                    continue;
                }
            };
            let Some(request) = datagram.get(..length).and_then(Ping::decode) else { continue };
            let is_refused = !sessions.has_room();
            if is_refused {
                // Such a machine never connects, so this is the only sign of it.
                let caller =
                    Caller { address: canonical(from).ip(), machine: request.queue_manager, server: Guid::NULL };
                sessions.turned_away.note(
                    caller,
                    TurnAwayCause::SessionLimit,
                    NO_ROOM.to_owned(),
                    Vec::new(),
                    clock.now(),
                );
            }
            let answer = request.response(own, is_refused).encode();
            if let Err(error) = self.socket.send_to(&answer, from).await {
                tracing::debug!(event = "ping_failed", peer = %canonical(from), reason = %error, "a ping could not be answered");
            }
        }
    }
}

/// The number of pings sent before giving up, since a datagram may be lost.
const ATTEMPTS: u32 = 2;
/// Ping Response Timer (MS-MQQB 3.1.2.9).
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The failure of the ping that precedes a connection attempt.
#[derive(Debug, thiserror::Error)]
pub(super) enum PingError {
    #[error("its ping response indicates that it would refuse a session")]
    Refused,
    #[error("no answer to {ATTEMPTS} pings on UDP {0}; set ping_first = false to connect without a ping")]
    Silent(SocketAddr),
    #[error("a ping to UDP {to} failed: {source}; set ping_first = false to connect without a ping")]
    Failed { to: SocketAddr, source: io::Error },
}

/// Pings the machine at `to` to ask whether it would accept a session (MS-MQQB 3.1.5.2.2, 3.1.7.6, 3.1.7.8). `cookies`
/// is the `PingCookie`, incremented for each request.
pub(super) async fn ask(to: SocketAddr, own: Guid, cookies: &AtomicU32) -> Result<(), PingError> {
    let failed = |source| PingError::Failed { to, source };
    let any = if to.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).await.map_err(failed)?;
    // Connecting filters out datagrams from other hosts and makes "port unreachable" an error.
    socket.connect(to).await.map_err(failed)?;
    let mut failure = PingError::Silent(to);
    for _ in 0..ATTEMPTS {
        let request = Ping::request(own, cookies.fetch_add(1, Ordering::Relaxed).wrapping_add(1));
        match tokio::time::timeout(ANSWER_TIME, question(&socket, &request)).await {
            Ok(Ok(answer)) if answer.is_refusal() => return Err(PingError::Refused),
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(source)) => failure = failed(source),
            Err(_) => failure = PingError::Silent(to),
        }
    }
    Err(failure)
}

async fn question(socket: &UdpSocket, request: &Ping) -> io::Result<Ping> {
    let mut datagram = [0; 2 * Ping::SIZE];
    socket.send(&request.encode()).await?;
    loop {
        let length = socket.recv(&mut datagram).await?;
        let answer = datagram.get(..length).and_then(Ping::decode);
        if let Some(answer) = answer.filter(|answer| answer.answers(request)) {
            return Ok(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Shutdown;

    use serde_json::Value;
    use test_support::event_log::{EventLog, assert_reason};

    use super::*;
    use crate::net::{SessionLimits, StopSwitch};

    /// Returns a responder and a requester that has sent it a ping. Only a connected socket is told of errors.
    async fn pinged() -> (PingResponder, UdpSocket) {
        let responder = PingResponder::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let requester = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        responder.socket.connect(requester.local_addr().unwrap()).await.unwrap();
        requester.send_to(&Ping::request(Guid::NULL, 1).encode(), responder.address).await.unwrap();
        (responder, requester)
    }

    async fn first_failure(responder: PingResponder) -> Value {
        let (log, (_switch, stop)) = (EventLog::capture(), StopSwitch::new());
        tokio::spawn(responder.run(Clock::start(), Guid::NULL, Sessions::new(SessionLimits::new(1)), stop));
        let logged = async {
            while log.lines("ping_failed").is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), logged).await.unwrap();
        log.only("ping_failed")
    }

    #[tokio::test]
    async fn a_failure_to_receive_is_logged() {
        let (responder, requester) = pinged().await;
        // The requester now takes only its own datagrams, so the answer causes "port unreachable".
        requester.connect(requester.local_addr().unwrap()).await.unwrap();
        let line = first_failure(responder).await;
        assert!(line.get("peer").is_none(), "{line}");
        assert_reason(&line, "refused");
    }

    #[tokio::test]
    async fn a_failure_to_answer_is_logged() {
        let (responder, requester) = pinged().await;
        socket2::SockRef::from(&responder.socket).shutdown(Shutdown::Write).unwrap();
        assert_eq!(first_failure(responder).await["peer"], requester.local_addr().unwrap().to_string());
    }
}
