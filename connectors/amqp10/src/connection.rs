//! A connection to a broker: the handshake, and attaching links.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use connector_api::{BrokerUri, Fault, FaultKind};
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::Fields;
use fe2o3_amqp::types::performatives::{Attach, ChannelMax, Detach, MaxFrameSize, Open};
use fe2o3_amqp::types::primitives::Value;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::cbs::Cbs;
use crate::dialect::{BrokerKind, Dialect, property};
use crate::error::BrokerError;
use crate::frame_stream::{FrameStream, MAX_FRAME, Stream, malformed};
use crate::link::{has_node, unique};
use crate::message_form::MessageForm;
use crate::session::{Session, unless_ended};
use crate::token::RenewedToken;
use crate::{Settings, sasl, tls};

pub(crate) const LINK_REFUSED: &str = "the broker refused the link";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Separate from the connect timeout, which a silent name server would use up.
const RESOLVE_TIMEOUT: Duration = Duration::from_mins(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// More than the outcomes of a route's largest window.
const MAX_DEFERRED: usize = 1 << 17;

pub(crate) struct Connection {
    pub(crate) session: Session,
    pub(crate) dialect: &'static Dialect,
    pub(crate) form: MessageForm,
    /// The prefix of topic addresses, if the broker has announced one.
    pub(crate) topic_prefix: Option<String>,
    /// Remembered, because the broker logs each denied request.
    pub(crate) is_management_denied: bool,
    cbs: Option<Box<Cbs>>,
    /// Frames that arrived while [`attach`](Self::attach) waited for another link.
    deferred: VecDeque<FrameBody>,
}

impl Connection {
    /// Connects, logs in and begins the session. `purpose` becomes part of the connection name that the broker shows.
    pub(crate) async fn open(uri: &BrokerUri, settings: &Settings, purpose: &str) -> Result<Self, BrokerError> {
        let token = match &settings.tokens {
            Some(source) => Some(RenewedToken::fetch(source, settings).await?),
            None => None,
        };
        let limit = uri.connection_timeout().unwrap_or(CONNECT_TIMEOUT);
        let opened = match resolve(uri, settings).await {
            Ok(addresses) => {
                let handshake = Box::pin(Self::handshake(uri, &addresses, settings, token, purpose));
                timeout(limit, handshake).await.unwrap_or_else(|_| Err(silence(limit, uri.management_port_remedy())))
            }
            Err(fault) => Err(fault.into()),
        };
        // No message has been sent yet.
        opened.map_err(|error| error.fault.without_content().within(&uri.endpoint()).into())
    }

    async fn handshake(
        uri: &BrokerUri,
        addresses: &[SocketAddr],
        settings: &Settings,
        token: Option<RenewedToken>,
        purpose: &str,
    ) -> Result<Self, BrokerError> {
        let (mut wire, open, dialect) =
            match exchange_opens(uri, addresses, settings, settings.dialect, purpose).await? {
                // Other brokers show the container id to people, so it is restricted only when necessary.
                (wire, _, dialect) if dialect.restricts_container_id && settings.dialect.is_none() => {
                    drop(wire);
                    exchange_opens(uri, addresses, settings, Some(dialect.kind), purpose).await?
                }
                opened => opened,
            };
        if let Some(time) = open.idle_time_out.filter(|time| *time > 0) {
            wire.beat_within(Duration::from_millis(time.into()));
        }
        let mut session = Session::begin(wire, &open).await?;
        let cbs = match token {
            Some(token) => Some(Box::new(Cbs::new(token, uri.host(), session.reserve_handles()?))),
            None => None,
        };
        let Settings { jms_property_names, jms_text_messages, .. } = *settings;
        Ok(Self {
            session,
            dialect,
            form: MessageForm { dialect, jms_property_names, jms_text_messages, clock: settings.clock },
            topic_prefix: property(&open, "topic-prefix").filter(|prefix| !prefix.is_empty()).map(str::to_owned),
            is_management_denied: false,
            cbs,
            deferred: VecDeque::new(),
        })
    }

    /// Returns the next frame; an empty one if only the state of the session may have changed. The end of the session
    /// or connection is an error. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<FrameBody, BrokerError> {
        match self.deferred.pop_front() {
            Some(frame) => Ok(frame),
            None => self.read().await,
        }
    }

    async fn read(&mut self) -> Result<FrameBody, BrokerError> {
        match &mut self.cbs {
            Some(cbs) => cbs.next(&mut self.session).await,
            None => self.session.next().await,
        }
    }

    /// Starts to attach a link. If its token is refused, [`next`](Self::next) returns an error with the link's
    /// [handle](BrokerError::refused_link), and the connection stays usable.
    pub(crate) fn begin_attach(&mut self, link: Attach) -> Result<(), BrokerError> {
        match &mut self.cbs {
            Some(cbs) => cbs.attach(link, &mut self.session),
            None => self.session.send(FrameBody::Attach(link)),
        }
    }

    /// Attaches a link and waits for the answer. Frames of other links are kept for [`next`](Self::next).
    pub(crate) async fn attach(&mut self, link: Attach) -> Result<Attach, BrokerError> {
        let (name, role, handle) = (link.name.clone(), link.role.clone(), link.handle.0);
        self.begin_attach(link)?;
        let answer = loop {
            match self.read().await? {
                FrameBody::Attach(answer) if answer.name == name && answer.role != role => break answer,
                other => self.defer(other)?,
            }
        };
        if has_node(&answer) {
            return Ok(answer);
        }
        let detach = self.wait_for_detach(&answer).await?;
        self.session.detach(handle, detach.closed)?;
        Err(BrokerError { refused_link: Some(handle), ..BrokerError::told(LINK_REFUSED, detach.error.as_ref()) })
    }

    /// Attaches and detaches a link. A broker may accept the attach and report its refusal only in the detach.
    pub(crate) async fn try_link(&mut self, link: Attach) -> Result<(), BrokerError> {
        let handle = link.handle.0;
        let answer = self.attach(link).await?;
        self.session.detach(handle, true)?;
        match self.wait_for_detach(&answer).await?.error {
            Some(error) => {
                Err(BrokerError { refused_link: Some(handle), ..BrokerError::told(LINK_REFUSED, Some(&error)) })
            }
            None => Ok(()),
        }
    }

    async fn wait_for_detach(&mut self, answer: &Attach) -> Result<Detach, BrokerError> {
        loop {
            match self.read().await? {
                FrameBody::Detach(detach) if detach.handle == answer.handle => return Ok(detach),
                other => self.defer(other)?,
            }
        }
    }

    /// Returns the first new frame that is wanted. The others are kept for [`next`](Self::next).
    pub(crate) async fn wait_for(&mut self, is_wanted: impl Fn(&FrameBody) -> bool) -> Result<FrameBody, BrokerError> {
        loop {
            match self.read().await? {
                frame if is_wanted(&frame) => return Ok(frame),
                other => self.defer(other)?,
            }
        }
    }

    /// No other link has credit at these times, so a transfer is an error.
    fn defer(&mut self, frame: FrameBody) -> Result<(), BrokerError> {
        if self.deferred.len() == MAX_DEFERRED || matches!(frame, FrameBody::Transfer { .. }) {
            return Err(BrokerError::new("the broker sends other frames instead of answering an attach"));
        }
        self.deferred.push_back(frame);
        Ok(())
    }

    pub(crate) const fn uses_tokens(&self) -> bool {
        self.cbs.is_some()
    }

    pub(crate) async fn close(&mut self) {
        // The socket is dropped anyway if the broker does not answer.
        let _ = within(CLOSE_TIMEOUT, self.session.close()).await;
    }
}

/// Limits the time for requests on an open connection, where silence usually comes from one queue.
pub(crate) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, BrokerError>>,
) -> Result<T, BrokerError> {
    timeout(limit, work).await.unwrap_or_else(|_| {
        let remedy = "check the state of the queue, and whether the broker is overloaded";
        Err(silence(limit, Some(remedy)).fault.of_kind(FaultKind::Other).into())
    })
}

fn silence(limit: Duration, remedy: Option<&str>) -> BrokerError {
    let cause = format!("no answer within {} s", limit.as_secs_f32());
    let remedy = remedy.unwrap_or("check whether the broker is overloaded, or another service listens on this port");
    BrokerError::with_remedy(FaultKind::Connection, cause, remedy)
}

/// Connects and logs in. Returns the broker's `open` frame and its dialect, which is detected unless `kind` is given.
async fn exchange_opens(
    uri: &BrokerUri,
    addresses: &[SocketAddr],
    settings: &Settings,
    kind: Option<BrokerKind>,
    purpose: &str,
) -> Result<(FrameStream, Open, &'static Dialect), BrokerError> {
    let socket = TcpStream::connect(addresses).await?;
    socket.set_nodelay(true)?;
    let mut stream: Stream = if uri.is_tls() {
        Box::new(tls::secure(socket, uri.host(), settings.broker.tls.clone()).await?)
    } else {
        Box::new(socket)
    };
    let mechanisms = sasl::log_in(&mut stream, uri, settings, settings.tokens.is_some()).await?;
    let heartbeat = uri.heartbeat().unwrap_or(settings.broker.heartbeat);
    let mut wire = FrameStream::new(stream, heartbeat);
    let name = format!("{} ({purpose})", settings.broker.connection_name);
    wire.send(FrameBody::Open(our_open(uri, name, heartbeat, kind)))?;
    // If access is denied, RabbitMQ closes the socket without an error frame.
    let answer = wire.next().await.map_err(|error| {
        let host = uri.virtual_host();
        let remedy =
            format!("check that the user may use virtual host {host:?} and has not reached a connection limit");
        let fault = Fault::new(FaultKind::Permission, "disconnected after the login", &remedy);
        fault.because(format!("{error} after the login; {remedy}"))
    })?;
    let FrameBody::Open(open) = unless_ended(answer)? else { return Err(malformed("no open")) };
    let detected = BrokerKind::of(&open, &mechanisms)?;
    let dialect = kind.unwrap_or(detected).dialect();
    Ok((wire, open, dialect))
}

async fn resolve(uri: &BrokerUri, settings: &Settings) -> Result<Vec<SocketAddr>, Fault> {
    if let Some(address) = settings.connect_to {
        return Ok(vec![address]);
    }
    let found = timeout(RESOLVE_TIMEOUT, lookup_host((uri.host(), uri.port()))).await;
    found.unwrap_or_else(|late| Err(late.into())).map(Iterator::collect).map_err(|error| {
        let remedy = "check the name servers, and the name in the URI";
        Fault::new(FaultKind::Connection, format!("cannot resolve the host ({error})"), remedy)
    })
}

fn our_open(uri: &BrokerUri, name: String, heartbeat: Duration, kind: Option<BrokerKind>) -> Open {
    let container_id = if kind.is_some_and(|kind| kind.dialect().restricts_container_id) {
        let is_allowed = |letter: &char| letter.is_ascii_alphanumeric() || "-._".contains(*letter);
        unique(&name.replace(' ', "_").chars().filter(is_allowed).take(200).collect::<String>())
    } else {
        unique(&name)
    };
    let mut properties = Fields::new();
    properties.insert("connection_name".into(), Value::String(name));
    Open {
        container_id,
        hostname: Some(match uri.virtual_host() {
            "" | "/" => uri.host().to_owned(),
            name => format!("vhost:{name}"),
        }),
        max_frame_size: MaxFrameSize(MAX_FRAME),
        channel_max: ChannelMax::default(),
        idle_time_out: heartbeat.as_millis().try_into().ok(),
        outgoing_locales: None,
        incoming_locales: None,
        offered_capabilities: None,
        desired_capabilities: None,
        properties: Some(properties),
    }
}
