//! Finds an interface's port, connects, binds and makes calls.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::error::{Cause, Step, Transport};
use super::link::Link;
use super::{Anonymous, RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine};
use crate::net::{connect, resolve};
use crate::remote::{Call, Interface, RpcError};

/// Keeps firewalls from forgetting a connection on which no call is made.
const KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new().with_time(Duration::from_secs(60));

/// A bound connection to any RPC interface. It is public for tests against servers that have no Message Queuing.
#[derive(Debug)]
pub struct RpcConnection {
    host: String,
    address: SocketAddr,
    /// A call takes it and puts it back on success, so an error or a cancellation closes the socket.
    link: Option<Box<Link<TcpStream>>>,
}

impl RpcConnection {
    /// Connects to the machine's port, or to one that its endpoint mapper names, and binds to `interface`.
    pub async fn open(
        machine: &RemoteMachine,
        login: &dyn RemoteLogin,
        interface: Interface,
    ) -> Result<Self, RemoteError> {
        let port = machine.port.unwrap_or(machine.mapper_port);
        let mut addresses = resolve(&machine.host, port).await.map_err(|why| RemoteError {
            host: machine.host.clone(),
            port,
            step: Step::Connect,
            cause: Transport::Connect(why).into(),
        })?;
        if machine.port.is_none() {
            let (mapper, ports) = match Self::map(machine, &addresses, &Anonymous, interface).await {
                // MS-RPCE 3.1.1.1.3: a machine can restrict its mapper to clients that log in.
                Err(error) if error.denies_access() => Self::map(machine, &addresses, login, interface).await?,
                anonymous => anonymous?,
            };
            addresses.sort_by_key(|address| *address != mapper);
            let with_ports = |address| ports.iter().map(move |&port| with_port(address, port));
            addresses = addresses.into_iter().flat_map(with_ports).collect();
        }
        Self::bind(machine, &addresses, login, interface, (Step::Connect, Step::Bind)).await
    }

    /// Returns the server's port.
    pub const fn port(&self) -> u16 {
        self.address.port()
    }

    /// Calls a method with parameters that are already encoded, and returns the data of its response.
    pub async fn call(&mut self, opnum: u16, stub: &[u8]) -> Result<Bytes, RemoteError> {
        self.exchange(Step::Call, opnum, stub, Duration::ZERO, Ok).await
    }

    /// Makes a call whose answer may begin `wait` later than usual.
    pub(super) async fn invoke<T>(&mut self, step: Step, call: Call<T>, wait: Duration) -> Result<T, RemoteError> {
        self.exchange(step, call.opnum(), call.stub(), wait, |answer| call.decode(&answer)).await
    }

    async fn exchange<T>(
        &mut self,
        step: Step,
        opnum: u16,
        stub: &[u8],
        wait: Duration,
        decode: impl FnOnce(Bytes) -> Result<T, RpcError>,
    ) -> Result<T, RemoteError> {
        let mut link = self.link.take().ok_or_else(|| self.error(step, Transport::Unusable))?;
        let answer = link.call(opnum, stub, wait).await.map_err(|cause| self.error(step, cause))?;
        let value = decode(answer).map_err(|error| self.error(step, error))?;
        self.link = Some(link);
        Ok(value)
    }

    /// Returns the address at which the mapper answered, and the ports of `interface`.
    async fn map(
        machine: &RemoteMachine,
        addresses: &[SocketAddr],
        login: &dyn RemoteLogin,
        interface: Interface,
    ) -> Result<(SocketAddr, Vec<u16>), RemoteError> {
        let mut mapper = Self::bind(machine, addresses, login, Interface::MAPPER, (Step::Map, Step::Map)).await?;
        let endpoints = mapper.invoke(Step::Map, Call::map(interface), Duration::ZERO).await?;
        let matching = endpoints.iter().filter(|endpoint| endpoint.interface.serves(interface));
        let ports: Vec<_> = matching.map(|endpoint| endpoint.port).collect();
        if ports.is_empty() {
            return Err(mapper.error(Step::Map, RpcError::Malformed("its towers are for another interface")));
        }
        Ok((mapper.address, ports))
    }

    /// Binds at the first of `addresses` that accepts a connection. A failed bind is not repeated at the others, so
    /// there is at most one login.
    async fn bind(
        machine: &RemoteMachine,
        addresses: &[SocketAddr],
        login: &dyn RemoteLogin,
        interface: Interface,
        (connecting, binding): (Step, Step),
    ) -> Result<Self, RemoteError> {
        let mut failures = Vec::new();
        for &address in addresses {
            match connect(&[address], machine.connect_timeout).await {
                Ok((stream, _)) => {
                    let unbound = Self { host: machine.host.clone(), address, link: None };
                    let options = stream.set_nodelay(true).and(SockRef::from(&stream).set_tcp_keepalive(&KEEP_ALIVE));
                    options.map_err(|error| unbound.error(connecting, Transport::from(error)))?;
                    let context = login.context().await;
                    let security = context.map_err(|error| unbound.error(binding, RpcError::from(error)))?;
                    let bound = Link::bind(stream, interface, security, machine.call_timeout).await;
                    let link = bound.map_err(|cause| unbound.error(binding, cause))?;
                    return Ok(Self { link: Some(Box::new(link)), ..unbound });
                }
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(RemoteError {
            host: machine.host.clone(),
            port: addresses.first().map_or(0, SocketAddr::port),
            step: connecting,
            cause: Transport::Connect(failures.join("; ")).into(),
        })
    }

    fn error(&self, step: Step, cause: impl Into<Cause>) -> RemoteError {
        RemoteError { host: self.host.clone(), port: self.port(), step, cause: cause.into() }
    }
}

impl RemoteError {
    fn denies_access(&self) -> bool {
        matches!(self.kind(), RemoteErrorKind::LoginUnavailable | RemoteErrorKind::AccessDenied)
    }
}

/// Keeps the scope of an IPv6 address.
const fn with_port(mut address: SocketAddr, port: u16) -> SocketAddr {
    address.set_port(port);
    address
}
