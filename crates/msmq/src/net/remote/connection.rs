//! Finds an interface's port, connects, binds and makes calls.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::error::{Cause, Step, Transport};
use super::link::Link;
use super::trace::StepRecorder;
use super::{Anonymous, RemoteError, RemoteErrorKind, RemoteLogin, RemoteMachine, RemoteTrace};
use crate::net::{connect, resolve};
use crate::remote::{Call, Interface, RpcError, Status};

/// Keeps firewalls from forgetting a connection on which no call is made.
const KEEP_ALIVE: TcpKeepalive = TcpKeepalive::new().with_time(Duration::from_secs(60));

/// A bound connection to any RPC interface. It is public for tests against servers that have no Message Queuing.
#[derive(Debug)]
pub struct RpcConnection {
    host: String,
    address: SocketAddr,
    /// A call takes it and puts it back on success, so an error or a cancellation closes the socket.
    link: Option<Box<Link<TcpStream>>>,
    pub(super) is_sealed: bool,
    trace: Option<RemoteTrace>,
}

impl RpcConnection {
    /// Connects to the machine's port, or to one that its endpoint mapper names, and binds to `interface`.
    pub async fn open(
        machine: &RemoteMachine,
        login: &dyn RemoteLogin,
        interface: Interface,
    ) -> Result<Self, RemoteError> {
        let port = machine.port.unwrap_or(machine.mapper_port);
        let recorder = StepRecorder::begin(machine.trace.as_ref(), Step::Resolve, port, None);
        let resolved = resolve(&machine.host, port).await;
        let mut addresses = recorder.finish(resolved.map_err(|why| unconnected(machine, port, Step::Connect, why)))?;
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
        self.exchange(Step::Call, opnum, stub, Duration::ZERO, Ok, |_| None).await
    }

    /// Makes a call whose answer may begin `wait` later than usual.
    pub(super) async fn invoke<T>(&mut self, step: Step, call: Call<T>, wait: Duration) -> Result<T, RemoteError> {
        self.exchange(step, call.opnum(), call.stub(), wait, |answer| call.decode(&answer), |_| None).await
    }

    /// Like [`Self::invoke`], but a fault that `is_expected` gives `None` and leaves the connection open.
    pub(super) async fn try_invoke<T>(
        &mut self,
        step: Step,
        call: Call<T>,
        wait: Duration,
        is_expected: fn(Status) -> bool,
    ) -> Result<Option<T>, RemoteError> {
        let decode = |answer| call.decode(&answer).map(Some);
        self.exchange(step, call.opnum(), call.stub(), wait, decode, |status| is_expected(status).then_some(None)).await
    }

    async fn exchange<T>(
        &mut self,
        step: Step,
        opnum: u16,
        stub: &[u8],
        wait: Duration,
        decode: impl FnOnce(Bytes) -> Result<T, RpcError>,
        decode_fault: impl FnOnce(Status) -> Option<T>,
    ) -> Result<T, RemoteError> {
        let mut link = self.link.take().ok_or_else(|| self.error(step, Transport::Unusable))?;
        let recorder = StepRecorder::begin(self.trace.as_ref(), step, self.port(), Some(opnum));
        let result = match link.call(opnum, stub, wait, &recorder).await {
            Ok(answer) => {
                if step.returns_status() {
                    recorder.returned(&answer);
                }
                decode(answer).map_err(Cause::from)
            }
            Err(Cause::Rpc(RpcError::Failed(status))) if link.is_idle() => {
                decode_fault(status).ok_or(RpcError::Failed(status).into())
            }
            Err(cause) => Err(cause),
        };
        let value = recorder.finish(result.map_err(|cause| self.error(step, cause)))?;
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
            let record = |step| StepRecorder::begin(machine.trace.as_ref(), step, address.port(), None);
            let recorder = record(Step::Connect);
            let connected = connect(&[address], machine.connect_timeout).await;
            let refused = |error: &dyn ToString| unconnected(machine, address.port(), connecting, error.to_string());
            let stream = match recorder.finish(connected.map_err(|error| refused(&error))) {
                Ok((stream, _)) => stream,
                Err(error) => {
                    failures.push(error.cause.to_string());
                    continue;
                }
            };
            let (host, trace) = (machine.host.clone(), machine.trace.clone());
            let mut connection = Self { host, address, link: None, is_sealed: false, trace };
            let options = stream.set_nodelay(true).and(SockRef::from(&stream).set_tcp_keepalive(&KEEP_ALIVE));
            options.map_err(|error| connection.error(connecting, Transport::from(error)))?;
            let recorder = record(binding);
            let bound = async {
                let security = login.context().await.map_err(RpcError::from)?;
                connection.is_sealed = security.is_some();
                Link::bind(stream, interface, security, machine.call_timeout, &recorder).await
            };
            let bound = bound.await.map_err(|cause| connection.error(binding, cause));
            return Ok(Self { link: Some(Box::new(recorder.finish(bound)?)), ..connection });
        }
        Err(unconnected(machine, addresses.first().map_or(0, SocketAddr::port), connecting, failures.join("; ")))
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

fn unconnected(machine: &RemoteMachine, port: u16, step: Step, why: String) -> RemoteError {
    RemoteError { host: machine.host.clone(), port, step, cause: Transport::Connect(why).into() }
}

/// Keeps the scope of an IPv6 address.
const fn with_port(mut address: SocketAddr, port: u16) -> SocketAddr {
    address.set_port(port);
    address
}
