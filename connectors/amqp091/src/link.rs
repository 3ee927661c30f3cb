//! One connection to the broker, from its making to its end.

use std::fmt;
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use async_rs::Runtime;
use connector_api::BrokerUri;
use futures_util::future::join_all;
use lapin::tcp::{AsyncTcpStream, RustlsConnector};
use lapin::{Channel, Connection, ConnectionProperties};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::backlog::Backlog;
use crate::channels::{Channels, Place};
use crate::cork::Cork;
use crate::deliveries::Deliveries;
use crate::error::{ConnectError, Stage};
use crate::lane::Purpose;
use crate::lanes::NotOpened;
use crate::runtime::ScreeningTokio;
use crate::screen::Screened;
use crate::settings::Settings;
use crate::{login, tls};

/// The broker counts a channel for a moment longer than it is there.
pub(crate) const SETTLING: Duration = Duration::from_secs(1);

/// A connection that is up, or was.
pub(crate) struct Link {
    pub(crate) connection: Connection,
    /// Where to, without credentials.
    pub(crate) peer: String,
    /// Largest frame that both sides take, in bytes.
    pub(crate) frame_max: usize,
    /// Why it was lost, once it was.
    pub(crate) lost: watch::Sender<Option<String>>,
    /// Whether the broker has said that it takes nothing for now.
    pub(crate) blocked: watch::Sender<bool>,
    pub(crate) channels: Channels,
    pub(crate) cork: Cork,
    inlets: Mutex<Vec<Weak<Deliveries>>>,
    line: Line,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link({})", self.peer)
    }
}

impl Link {
    /// Connects and logs in, once, within the limit. Cancel safe: what was half made is hung up.
    pub(crate) async fn open(
        uri: &BrokerUri,
        settings: &Settings,
        purpose: Purpose,
        limit: Duration,
    ) -> Result<Self, ConnectError> {
        let limit = match uri.connection_timeout() {
            // Whoever only looks has no more time than it was given.
            Some(own) if purpose == Purpose::Probing => own.min(limit),
            Some(own) => own,
            None => limit,
        };
        let tls = if uri.is_tls() { Some(tls::connector(&settings.broker.tls).await?) } else { None };
        let (line, cork) = (Line::default(), Cork::default());
        let connecting = connect(uri, settings, purpose, tls, Arc::clone(&line.0), cork.clone(), limit);
        let connection = match timeout(limit, connecting).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => {
                // What went wrong before AMQP's handshake is known first-hand.
                let failure = line.0.state().failure.take();
                let with_certificate = settings.broker.tls.client.is_some();
                return Err(failure.unwrap_or_else(|| ConnectError::from_handshake(uri, with_certificate, &error)));
            }
            Err(_) => {
                let stage = line.0.state().stage;
                return Err(ConnectError::Silent { peer: uri.endpoint(), stage, limit });
            }
        };
        let frame_max = connection.configuration().frame_max() as usize;
        Ok(Self {
            connection,
            peer: uri.to_string(),
            frame_max,
            lost: watch::Sender::new(None),
            blocked: watch::Sender::new(false),
            channels: Channels::default(),
            cork,
            inlets: Mutex::default(),
            line,
        })
    }

    /// Opens a channel, which has the place while it is there.
    pub(crate) async fn channel(&self) -> Result<(Channel, Place), NotOpened> {
        let place = self.channels.place()?;
        if self.channels.is_limited() {
            sleep(SETTLING).await;
        }
        let channel = self.connection.create_channel().await?;
        Ok((channel, place.opened()))
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.line.0.backlog
    }

    /// Registers a channel whose settlements [`close`](Self::close) waits for.
    pub(crate) fn register(&self, deliveries: &Arc<Deliveries>) {
        let mut inlets = self.inlets.lock().unwrap_or_else(PoisonError::into_inner);
        inlets.retain(|inlet| inlet.strong_count() > 0);
        inlets.push(Arc::downgrade(deliveries));
    }

    /// Says goodbye, and hangs up after the limit whether or not there was an answer.
    pub(crate) async fn close(&self, limit: Duration) {
        self.backlog().disable();
        let inlets = std::mem::take(&mut *self.inlets.lock().unwrap_or_else(PoisonError::into_inner));
        let inlets: Vec<_> = inlets.iter().filter_map(Weak::upgrade).collect();
        let closing = async {
            join_all(inlets.iter().map(|inlet| inlet.prepare_close())).await;
            self.connection.close(200, "OK".into()).await
        };
        // No answer, or a connection that is lost already: both end in hanging up.
        let _ = timeout(limit, closing).await;
        self.line.0.hang_up();
    }

    /// Ends it: everything that uses it hears why.
    pub(crate) fn give_up(&self, reason: &str) {
        self.line.0.hang_up();
        self.lost.send_replace(Some(reason.to_owned()));
    }
}

/// Waits until the connection is lost.
pub(crate) async fn loss(lost: &mut watch::Receiver<Option<String>>) -> String {
    let found = lost.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
    found.unwrap_or_else(|| "the connector is gone".to_owned())
}

async fn connect(
    uri: &BrokerUri,
    settings: &Settings,
    purpose: Purpose,
    tls: Option<RustlsConnector>,
    line: Arc<Socket>,
    cork: Cork,
    limit: Duration,
) -> lapin::Result<Connection> {
    let broker = &settings.broker;
    let name = match purpose {
        Purpose::Publishing => broker.connection_name.clone(),
        Purpose::Consuming | Purpose::Probing => format!("{} ({})", broker.connection_name, purpose.word()),
    };
    let properties = ConnectionProperties::default()
        .with_connection_name(name.into())
        .with_client_property("product".into(), "mqbridge".into())
        .with_client_property("version".into(), env!("CARGO_PKG_VERSION").into());
    let told = login::told(uri, broker.heartbeat);
    let (host, port, peer) = (uri.host().to_owned(), uri.port(), uri.endpoint());
    // lapin runs this in its own thread, which only ends when this does: hence limits of its own.
    let runtime = ScreeningTokio::current();
    Connection::connector(
        told,
        Runtime::new(runtime.clone()),
        async move |_, _| {
            let steps = async {
                line.reach(Stage::Resolving);
                let found = timeout(limit, tokio::net::lookup_host((host.as_str(), port))).await;
                let found = found.unwrap_or_else(|late| Err(late.into()));
                let addresses: Vec<_> =
                    found.map_err(|source| ConnectError::Resolve { peer: peer.clone(), source })?.collect();

                line.reach(Stage::Connecting);
                let share = limit / u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
                let mut outcome = Err(ConnectError::from_connect(&peer, std::io::ErrorKind::AddrNotAvailable.into()));
                for address in addresses {
                    let attempt = timeout(share, AsyncTcpStream::connect(runtime.bare(), address)).await;
                    outcome = attempt
                        .unwrap_or_else(|late| Err(late.into()))
                        .map_err(|source| ConnectError::from_connect(&peer, source));
                    if outcome.is_ok() {
                        break;
                    }
                }
                let mut stream = outcome?;
                if let AsyncTcpStream::Plain(plain) = &stream {
                    let copy = plain.get_ref().as_fd().try_clone_to_owned();
                    line.take_up(copy.map_err(|source| ConnectError::from_connect(&peer, source))?.into());
                }

                if let Some(tls) = &tls {
                    line.reach(Stage::Tls);
                    stream =
                        stream.into_rustls(tls, &host).await.map_err(|error| ConnectError::from_tls(&peer, &error))?;
                }
                line.reach(Stage::Handshake);
                Ok(AsyncTcpStream::Plain(Screened::new(cork.on(stream), line.backlog.clone())))
            };
            steps.await.map_err(|error| line.fail(error))
        },
        properties,
    )
    .await
}

/// Hangs up when dropped: the socket of a connection that nobody holds any more is closed, and with it ends the thread
/// in which lapin serves it, even when the peer does not answer.
#[derive(Debug, Default)]
struct Line(Arc<Socket>);

impl Drop for Line {
    fn drop(&mut self) {
        self.0.hang_up();
    }
}

/// A hand on lapin's socket, and how far it came.
#[derive(Debug, Default)]
struct Socket {
    state: Mutex<SocketState>,
    backlog: Backlog,
}

#[derive(Debug)]
struct SocketState {
    stage: Stage,
    failure: Option<ConnectError>,
    stream: Option<TcpStream>,
    hung_up: bool,
}

impl Default for SocketState {
    fn default() -> Self {
        Self { stage: Stage::Resolving, failure: None, stream: None, hung_up: false }
    }
}

impl Socket {
    fn state(&self) -> MutexGuard<'_, SocketState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reach(&self, stage: Stage) {
        self.state().stage = stage;
    }

    /// Keeps the error in its own form; lapin gets another to give up with.
    fn fail(&self, error: ConnectError) -> lapin::Error {
        let told = std::io::Error::other(error.to_string());
        self.state().failure = Some(error);
        told.into()
    }

    fn take_up(&self, stream: TcpStream) {
        let mut state = self.state();
        if state.hung_up {
            let _ = stream.shutdown(Shutdown::Both);
        } else {
            state.stream = Some(stream);
        }
    }

    fn hang_up(&self) {
        self.backlog.disable();
        let mut state = self.state();
        state.hung_up = true;
        if let Some(stream) = state.stream.take() {
            // An error means that it is closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}
