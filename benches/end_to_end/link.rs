//! How the bridge and the programs beside it reach the broker: with TLS if `MQBRIDGE_BENCH_TLS` is 1.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use async_rs::traits::{Executor, Reactor, RuntimeKit};
use async_rs::util::Task;
use async_rs::{Runtime, Tokio};
use futures_util::{AsyncRead, AsyncWrite, Stream};
use lapin::tcp::AsyncTcpStream;
use lapin::{Connection, ConnectionProperties};
use mqbridge_tls::TlsStream;
use testkit::PrivateBroker;
use tokio::net::TcpStream;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};

/// The file of the broker's certificate authority, if TLS is used.
static AUTHORITY: OnceLock<PathBuf> = OnceLock::new();

pub(super) fn use_tls(broker: &PrivateBroker) {
    AUTHORITY.set(broker.certificates().unwrap().authority_file()).unwrap();
}

pub(super) fn uri(broker: &PrivateBroker) -> String {
    if AUTHORITY.get().is_some() { broker.tls_uri() } else { broker.uri() }
}

/// Returns the keys that a connector needs for this URI.
pub(super) fn keys(uri: &str) -> String {
    let authority = AUTHORITY.get().filter(|_| uri.starts_with("amqps:"));
    authority.map_or_default(|file| format!("tls.ca_file = '{}'", file.display()))
}

pub(super) async fn connect(broker: &PrivateBroker) -> Connection {
    let properties = ConnectionProperties::default();
    if AUTHORITY.get().is_none() {
        return Connection::connect(&broker.uri(), properties).await.unwrap();
    }
    let runtime = TlsRuntime(Tokio::current());
    let connect = {
        let runtime = runtime.clone();
        async move |uri: lapin::uri::AMQPUri, _| {
            Ok(AsyncTcpStream::Plain(runtime.tcp_connect_addr(([127, 0, 0, 1], uri.authority.port).into()).await?))
        }
    };
    Connection::connector(broker.tls_uri().parse().unwrap(), Runtime::new(runtime), connect, properties).await.unwrap()
}

/// Gives lapin the bridge's TLS library. Its own TLS features would also change the program that is measured.
#[derive(Clone, Debug)]
struct TlsRuntime(Tokio);

impl RuntimeKit for TlsRuntime {}

impl Executor for TlsRuntime {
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

impl Reactor for TlsRuntime {
    type TcpStream = Compat<Box<TlsStream<TcpStream>>>;
    type Sleep = <Tokio as Reactor>::Sleep;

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
        async {
            let config = mqbridge_tls::client_config(AUTHORITY.get().map(PathBuf::as_path), None).unwrap();
            Ok(Box::new(mqbridge_tls::handshake(connecting.await?.into_inner(), "localhost", config).await?).compat())
        }
    }
}
