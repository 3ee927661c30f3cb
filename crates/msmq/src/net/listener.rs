use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::driver::{ConnectionRole, SessionDriver};
use super::ports::{ListenError, open_port, open_tcp};
use super::turned_away::{Caller, TurnAwayCause};
use super::{Clock, LinkSettings, Peer, SessionHandler, Sessions, Stop};
use crate::wire::Guid;

/// Listens on TCP 1801 and runs a session task for each connection (MS-MQQB 2.1.1, 3.1.5.10).
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
}

/// The delay after `accept` fails, typically for lack of file descriptors or memory.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

impl Listener {
    /// Binds the address. `[::]` covers all addresses of this machine, including IPv4.
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        let (socket, address) = open_port(address).await?;
        Ok(Self { socket, address })
    }

    /// Binds several addresses. If one is an IPv4 address, `[::]` with the same port covers only IPv6.
    ///
    /// # Errors
    /// Fails on the first address that cannot be bound.
    pub fn bind_all(addresses: &[SocketAddr]) -> Result<Vec<Self>, ListenError> {
        let opened = open_tcp(addresses)?.into_iter();
        Ok(opened.map(|(socket, address)| Self { socket, address }).collect())
    }

    /// Returns the bound address, with the actual port if port 0 was requested.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts connections until shutdown, then waits for their sessions to end.
    pub async fn run(
        self,
        clock: Clock,
        settings: LinkSettings,
        reception: Arc<dyn SessionHandler>,
        sessions: Sessions,
        shutdown: Stop,
    ) {
        let mut stop = shutdown.clone();
        let mut links = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.socket.accept() => match accepted {
                    Ok((stream, address)) => {
                        sessions.turned_away.forget(Caller::UNKNOWN);
                        let peer = Peer { address, local: local_address(&stream, self.address), queue_manager: Guid::NULL };
                        let link = SessionDriver::new(clock, settings, Arc::clone(&reception), peer, &sessions, ConnectionRole::Acceptor);
                        links.spawn(link.run(stream, shutdown.clone()));
                    }
                    Err(error) => {
                        tracing::warn!(event = "accept_failed", reason = %error, "a connection could not be accepted");
                        let reason = error.to_string();
                        sessions.turned_away.note(Caller::UNKNOWN, TurnAwayCause::NotAccepted, reason, Vec::new(), clock.now());
                        sessions.make_room();
                        clock.sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = links.join_next(), if !links.is_empty() => {}
                () = stop.requested() => break,
            }
        }
        drop(self.socket);
        while links.join_next().await.is_some() {}
    }
}

fn local_address(stream: &TcpStream, listening: SocketAddr) -> SocketAddr {
    stream.local_addr().unwrap_or(listening)
}
