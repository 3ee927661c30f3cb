//! A single connection to the broker: connecting, logging in and closing.

use std::fmt;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_rs::Runtime;
use async_rs::traits::Reactor;
use connector_api::{BrokerUri, Fault, FaultKind};
use futures_util::future::{Either, join_all};
use lapin::tcp::AsyncTcpStream;
use lapin::{Connection, ConnectionProperties};
use mqbridge_tls::ClientConfig;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::backlog::Backlog;
use crate::broker_channel::BrokerChannel;
use crate::channels::ChannelLimiter;
use crate::cork::WriteCork;
use crate::deliveries::ChannelDeliveries;
use crate::error::{ConnectError, ConnectStage, OpenError, is_unanswered};
use crate::request_limit::RequestLimit;
use crate::runtime::SanitizingRuntime;
use crate::sanitize::SanitizedStream;
use crate::settings::{CONNECT_TIMEOUT, ConnectionPurpose, Settings};
use crate::{login, tls};

/// How long the broker may still count a channel against its limits after the channel was closed.
pub(crate) const CHANNEL_RELEASE_DELAY: Duration = Duration::from_secs(1);
/// Separate from the connect timeout, which a silent name server would use up.
const RESOLVE_TIMEOUT: Duration = Duration::from_mins(1);

/// An established connection to the broker. It may have been lost since.
pub(crate) struct BrokerConnection {
    pub(crate) connection: Connection,
    /// The broker's URI, without credentials.
    pub(crate) peer: String,
    /// The URI that the connection was opened with.
    pub(crate) login: BrokerUri,
    /// The negotiated maximum frame size, in bytes.
    pub(crate) frame_max: usize,
    /// The reason why the connection was lost; `None` while it is up.
    pub(crate) lost: watch::Sender<Option<Fault>>,
    /// Whether the broker has blocked publishing (`connection.blocked`).
    pub(crate) blocked: watch::Sender<bool>,
    /// Cancelled when the broker does not open a channel, which no queue can cause.
    pub(crate) unresponsive: CancellationToken,
    pub(crate) channels: ChannelLimiter,
    pub(crate) cork: WriteCork,
    inlets: Mutex<Vec<Weak<ChannelDeliveries>>>,
    spare_channels: Mutex<Vec<BrokerChannel>>,
    request_limit: RequestLimit,
    line: SocketGuard,
}

impl fmt::Debug for BrokerConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link({})", self.peer)
    }
}

impl BrokerConnection {
    /// Makes one attempt to connect and log in within `limit`, which only for a probe includes the name lookup. Cancel
    /// safe: a half-open socket is closed.
    pub(crate) async fn open(
        uri: &BrokerUri,
        settings: &Settings,
        purpose: ConnectionPurpose,
        limit: Duration,
    ) -> Result<Self, ConnectError> {
        let limit = match uri.connection_timeout() {
            // A probe must not exceed the caller's timeout.
            Some(own) if purpose == ConnectionPurpose::Probing => own.min(limit),
            Some(own) => own,
            None => limit,
        };
        let tls = if uri.is_tls() { Some(tls::config(settings.broker.tls.clone()).await?) } else { None };
        let (line, cork) = (SocketGuard::default(), WriteCork::default());
        let resolved = if purpose == ConnectionPurpose::Probing { None } else { Some(resolve(uri).await?) };
        let connecting = async {
            let addresses = match resolved {
                Some(addresses) => addresses,
                None => resolve(uri).await?,
            };
            let connected =
                connect((uri, addresses), settings, purpose, tls, Arc::clone(&line.0), cork.clone(), limit).await;
            connected.map_err(|error| {
                // A failure before the AMQP handshake was recorded with more detail than lapin's error has.
                let failure = line.0.state.lock().failure.take();
                let with_certificate = settings.broker.tls.client.is_some();
                let failure = failure.unwrap_or_else(|| ConnectError::from_handshake(uri, with_certificate, &error));
                if line.0.is_rabbitmq.load(Ordering::Relaxed) {
                    failure.after_greeting(uri)
                } else {
                    failure.at_port_of(uri)
                }
            })
        };
        let silent =
            |_| ConnectError::Silent { peer: uri.endpoint(), stage: line.0.state.lock().stage, limit }.at_port_of(uri);
        let connection = timeout(limit, connecting).await.map_err(silent)??;
        let frame_max = connection.configuration().frame_max() as usize;
        let request_limit = RequestLimit {
            limit: settings.broker.confirm_timeout.max(uri.connection_timeout().unwrap_or(CONNECT_TIMEOUT)),
            connection: connection.status().clone(),
            backlog: line.0.backlog.clone(),
        };
        Ok(Self {
            connection,
            peer: uri.to_string(),
            login: uri.clone(),
            frame_max,
            lost: watch::Sender::new(None),
            blocked: watch::Sender::new(false),
            unresponsive: CancellationToken::new(),
            channels: ChannelLimiter::default(),
            cork,
            inlets: Mutex::default(),
            spare_channels: Mutex::default(),
            request_limit,
            line,
        })
    }

    /// Opens another connection to the node `peer`. Reads the credentials first, because they may have been rotated
    /// while the first connection stayed up.
    pub(crate) async fn open_beside(peer: &str, settings: &Settings, limit: Duration) -> Result<Self, Fault> {
        let reloaded = settings.broker.uris.reload().await;
        let uris = &settings.broker.uris.current().uris;
        let uri = uris.iter().find(|uri| uri.to_string() == peer).or(uris.first()).ok_or(ConnectError::NoUri)?;
        Self::open(uri, settings, ConnectionPurpose::Probing, limit).await.map_err(|error| match reloaded {
            Ok(()) => error.into(),
            Err(reload) => reload.added_to(error.into()),
        })
    }

    /// Returns whether the broker has introduced itself as RabbitMQ.
    pub(crate) fn is_rabbitmq(&self) -> bool {
        self.line.0.is_rabbitmq.load(Ordering::Relaxed)
    }

    pub(crate) async fn channel(&self) -> Result<BrokerChannel, OpenError> {
        let permit = self.channels.place()?;
        if self.channels.is_limited() {
            sleep(CHANNEL_RELEASE_DELAY).await;
        }
        let channel = self.request_limit.apply(0, "channel.open", self.connection.create_channel()).await;
        if channel.as_ref().is_err_and(is_unanswered) {
            self.unresponsive.cancel();
        }
        Ok(BrokerChannel::new(channel?, self.request_limit.clone(), permit.opened()))
    }

    /// Returns a channel that an earlier query has [left](Self::keep), or else a new one.
    pub(crate) async fn spare_channel(&self) -> Result<BrokerChannel, OpenError> {
        let spare = self.spare_channels.lock().pop();
        if let Some(channel) = spare { Ok(channel) } else { self.channel().await }
    }

    /// Keeps an open channel for the next query.
    pub(crate) fn keep(&self, channel: BrokerChannel) {
        self.spare_channels.lock().push(channel);
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.line.0.backlog
    }

    /// Registers a channel whose settlements [`close`](Self::close) waits for.
    pub(crate) fn register(&self, deliveries: &Arc<ChannelDeliveries>) {
        let mut inlets = self.inlets.lock();
        inlets.retain(|inlet| inlet.strong_count() > 0);
        inlets.push(Arc::downgrade(deliveries));
    }

    /// Closes the connection gracefully, and closes the socket after `limit` at the latest.
    pub(crate) async fn close(&self, limit: Duration) {
        self.backlog().disable();
        let inlets = std::mem::take(&mut *self.inlets.lock());
        let inlets: Vec<_> = inlets.iter().filter_map(Weak::upgrade).collect();
        let closing = async {
            join_all(inlets.iter().map(|inlet| inlet.prepare_close())).await;
            self.connection.close(200, "OK".into()).await
        };
        // The socket is closed anyway after a timeout or an error.
        let _ = timeout(limit, closing).await;
        self.line.0.hang_up();
    }

    /// Closes the socket and reports `fault` to all users of the connection.
    pub(crate) fn give_up(&self, fault: Fault) {
        self.line.0.hang_up();
        self.lost.send_replace(Some(fault));
    }
}

/// Waits until the connection is lost.
pub(crate) async fn loss(lost: &mut watch::Receiver<Option<Fault>>) -> Fault {
    let found = lost.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
    found.unwrap_or_else(|| Fault::plain(FaultKind::Connection, "the connector was dropped"))
}

async fn resolve(uri: &BrokerUri) -> Result<Vec<SocketAddr>, ConnectError> {
    let found = timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host((uri.host(), uri.port()))).await;
    let found = found.unwrap_or_else(|late| Err(late.into()));
    found.map(Iterator::collect).map_err(|source| ConnectError::Resolve { peer: uri.endpoint(), source })
}

async fn connect(
    (uri, addresses): (&BrokerUri, Vec<SocketAddr>),
    settings: &Settings,
    purpose: ConnectionPurpose,
    tls: Option<Arc<ClientConfig>>,
    line: Arc<SocketHandle>,
    cork: WriteCork,
    limit: Duration,
) -> lapin::Result<Connection> {
    let broker = &settings.broker;
    let name = match purpose {
        ConnectionPurpose::Publishing => broker.connection_name.clone(),
        ConnectionPurpose::Consuming | ConnectionPurpose::Reading | ConnectionPurpose::Probing => {
            format!("{} ({})", broker.connection_name, purpose.word())
        }
    };
    let properties = ConnectionProperties::default()
        .with_connection_name(name.into())
        .with_client_property("product".into(), "mqbridge".into())
        .with_client_property("version".into(), env!("CARGO_PKG_VERSION").into());
    let told = login::told(uri, broker.heartbeat);
    let host = uri.host().to_owned();
    let peer = uri.endpoint();
    // lapin runs this on its own thread, which cannot end before it returns, so each step has its own timeout.
    let runtime = SanitizingRuntime::current();
    Connection::connector(
        told,
        Runtime::new(runtime.clone()),
        async move |_, _| {
            let steps = async {
                line.reach(ConnectStage::Connecting);
                let share = limit / u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
                let mut outcome = Err(ConnectError::from_connect(&peer, std::io::ErrorKind::AddrNotAvailable.into()));
                for address in addresses.clone() {
                    let attempt = timeout(share, runtime.bare().tcp_connect_addr(address)).await;
                    outcome = attempt
                        .unwrap_or_else(|late| Err(late.into()))
                        .map_err(|source| ConnectError::from_connect(&peer, source));
                    if outcome.is_ok() {
                        break;
                    }
                }
                let plain = outcome?;
                let copy = plain.get_ref().as_fd().try_clone_to_owned();
                line.take_up(copy.map_err(|source| ConnectError::from_connect(&peer, source))?.into());

                let stream = match tls.clone() {
                    None => Either::Left(plain),
                    Some(config) => {
                        line.reach(ConnectStage::Tls);
                        let encrypted = tls::handshake(plain.into_inner(), &host, config).await;
                        Either::Right(encrypted.map_err(|error| ConnectError::from_tls(&peer, &error))?)
                    }
                };
                line.reach(ConnectStage::Handshake);
                let stream = SanitizedStream::new(cork.on(stream), line.backlog.clone());
                Ok(AsyncTcpStream::Plain(stream.noting_product(Arc::clone(&line.is_rabbitmq))))
            };
            steps.await.map_err(|error| line.fail(error))
        },
        properties,
    )
    .await
}

/// A guard that shuts the socket down when dropped. That also ends lapin's I/O thread, even if the peer does not
/// answer.
#[derive(Debug, Default)]
struct SocketGuard(Arc<SocketHandle>);

impl Drop for SocketGuard {
    fn drop(&mut self) {
        self.0.hang_up();
    }
}

/// A handle to lapin's socket, with the progress of the connection attempt.
#[derive(Debug, Default)]
struct SocketHandle {
    state: Mutex<SocketState>,
    backlog: Backlog,
    is_rabbitmq: Arc<AtomicBool>,
}

#[derive(Debug)]
struct SocketState {
    stage: ConnectStage,
    failure: Option<ConnectError>,
    stream: Option<TcpStream>,
    hung_up: bool,
}

impl Default for SocketState {
    fn default() -> Self {
        Self { stage: ConnectStage::Resolving, failure: None, stream: None, hung_up: false }
    }
}

impl SocketHandle {
    fn reach(&self, stage: ConnectStage) {
        self.state.lock().stage = stage;
    }

    /// Records the typed error and returns a copy of its text for lapin.
    fn fail(&self, error: ConnectError) -> lapin::Error {
        let told = std::io::Error::other(error.to_string());
        self.state.lock().failure = Some(error);
        told.into()
    }

    fn take_up(&self, stream: TcpStream) {
        let mut state = self.state.lock();
        if state.hung_up {
            let _ = stream.shutdown(Shutdown::Both);
        } else {
            state.stream = Some(stream);
        }
    }

    fn hang_up(&self) {
        self.backlog.disable();
        let mut state = self.state.lock();
        state.hung_up = true;
        if let Some(stream) = state.stream.take() {
            // An error means that it is closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}
