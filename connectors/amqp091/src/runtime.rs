//! The async runtime given to lapin: tokio, with streams that are [`SanitizedStream`] and [`CorkedStream`].

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use async_rs::Tokio;
use async_rs::traits::{Executor, Reactor, RuntimeKit};
use async_rs::util::Task;
use futures_util::future::Either;
use futures_util::{AsyncRead, AsyncWrite, Stream};

use crate::backlog::Backlog;
use crate::cork::{CorkedStream, WriteCork};
use crate::sanitize::SanitizedStream;
use crate::tls::EncryptedStream;

/// The underlying TCP or TLS stream.
pub(crate) type BareStream = Either<<Tokio as Reactor>::TcpStream, EncryptedStream>;

/// An adapter for the tokio runtime in which it was created.
#[derive(Clone, Debug)]
pub(crate) struct SanitizingRuntime(Tokio);

impl SanitizingRuntime {
    pub(crate) fn current() -> Self {
        Self(Tokio::current())
    }

    /// Returns the plain runtime, for creating a [`BareStream`].
    pub(crate) const fn bare(&self) -> &Tokio {
        &self.0
    }
}

impl RuntimeKit for SanitizingRuntime {}

impl Executor for SanitizingRuntime {
    type Task<T: Send + 'static> = <Tokio as Executor>::Task<T>;

    fn block_on<T, F: Future<Output = T>>(&self, future: F) -> T {
        self.0.block_on(future)
    }

    fn spawn<T: Send + 'static, F: Future<Output = T> + Send + 'static>(&self, future: F) -> Task<Self::Task<T>> {
        self.0.spawn(future)
    }

    fn spawn_blocking<T: Send + 'static, F: FnOnce() -> T + Send + 'static>(&self, work: F) -> Task<Self::Task<T>> {
        self.0.spawn_blocking(work)
    }
}

impl Reactor for SanitizingRuntime {
    type TcpStream = SanitizedStream<CorkedStream<BareStream>>;
    type Sleep = <Tokio as Reactor>::Sleep;

    /// Unsupported: only needed for externally created sockets, which lapin does not use.
    fn register<H: Read + Write + Send + 'static>(
        &self,
        _socket: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Self::TcpStream, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.0.sleep(duration)
    }

    fn interval(&self, period: Duration) -> impl Stream<Item = Instant> + Send + 'static {
        self.0.interval(period)
    }

    fn tcp_connect_addr(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::TcpStream>> + Send + 'static {
        let connecting = self.0.tcp_connect_addr(address);
        async { Ok(SanitizedStream::new(WriteCork::default().on(Either::Left(connecting.await?)), Backlog::default())) }
    }
}
