//! Sends messages over the native MSMQ protocol, without a running bridge.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use msmq::net::{Clock, DialError, OutgoingSession, Sender, SenderError};
use msmq::session::SessionSettings;
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, Malformed, MessageClass, MessageId, MessageProperties, Protocol,
    QueueField, Sid, UserHeader, UserMessage, WideText,
};

use crate::bridge::Credentials;
use crate::security::{
    BodyEncryptionKey, Cipher, EncryptError, Provider, PublicKey, SignError, SignatureForm, SignatureVersion, Signer,
    fill_signed_defaults,
};

/// The messages to send, and their destination.
#[derive(Clone, Debug)]
pub(crate) struct SendRequest {
    /// The destination queue.
    pub to: FormatName,
    /// The host to connect to, if the destination names none or a proxy is in between.
    pub host: Option<String>,
    /// The TCP port; 1801 by default.
    pub port: u16,
    /// The message label.
    pub label: Option<String>,
    /// The message body.
    pub body: Bytes,
    /// The MSMQ body type.
    pub body_type: u32,
    /// The delivery mode.
    pub delivery: Mode,
    /// The priority, 0 to 7.
    pub priority: u8,
    /// The id of the message that this one answers.
    pub correlation_id: Option<MessageId>,
    /// The queue for replies.
    pub response_queue: Option<FormatName>,
    /// The queue for acknowledgment messages.
    pub admin_queue: Option<FormatName>,
    /// The application-specific number.
    pub app_specific: u32,
    /// Time to reach the queue, in seconds; `None` for no limit.
    pub time_to_reach_queue: Option<u32>,
    /// Time to be received, in seconds; `None` for no limit.
    pub time_to_be_received: Option<u32>,
    /// The extension property.
    pub extension: Bytes,
    /// The SID of the sending user, set before signing.
    pub sender: Option<Sid>,
    /// The key and certificate to sign with.
    pub sign: Option<Credentials>,
    /// The cipher and the receiver's public key, to encrypt the body.
    pub encrypt: Option<(Cipher, PublicKey)>,
    /// The number of copies to send.
    pub count: u32,
    /// Timeout for the whole operation.
    pub timeout: Duration,
    /// The GUID of the sending queue manager: any GUID that no other machine uses.
    pub source: Guid,
}

/// The delivery mode, which determines the acknowledgment to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Wait until the receiver has the message in memory.
    Express,
    /// Wait until the receiver has the message on disk.
    Recoverable,
    /// Wait until the receiver has the message on disk, exactly once and in order.
    Transactional {
        /// Whether to also wait for each message's final acknowledgment.
        wait_final: bool,
    },
}

/// The result of a successful send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    /// The id of the first message.
    pub first: MessageId,
    /// The number of messages sent.
    pub count: u32,
    /// The queue manager that acknowledged them.
    pub taken_by: Guid,
}

/// Why messages were not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The destination can't be reached by this protocol.
    #[error("cannot send to {name} over TCP 1801; {expected}")]
    Destination {
        /// The destination's format name.
        name: String,
        /// A hint at the names that are supported.
        expected: &'static str,
    },
    /// The queue's format name can't be encoded in a message.
    #[error("{0} can't be named as a response or administration queue")]
    Queue(String),
    /// The message violates the protocol's format or limits.
    #[error("the message can't be built: {0}")]
    Message(#[from] Malformed),
    /// The label is too long.
    #[error("the label has {0} characters; {max} are allowed", max = MessageProperties::MAX_LABEL_UNITS)]
    Label(usize),
    /// Signing failed.
    #[error("the message can't be signed: {0}")]
    Sign(#[from] SignError),
    /// Encryption failed.
    #[error("the body can't be encrypted: {0}")]
    Seal(#[from] EncryptError),
    /// The session could not be established, or it ended.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The session ended before all messages were acknowledged.
    #[error("{acknowledged} of {count} messages were acknowledged; {why}")]
    CutOff {
        /// The number of acknowledged messages.
        acknowledged: u32,
        /// The number of messages to send.
        count: u32,
        /// Why the session ended.
        why: DialError,
    },
    /// The receiver reported that a message was refused or later lost.
    #[error("{id} was not delivered: {class}, {}", .class.meaning())]
    Refused {
        /// The id of the message.
        id: MessageId,
        /// The class of the negative acknowledgment.
        class: MessageClass,
    },
    /// The session acknowledged all messages, but an order or final acknowledgment did not arrive in time.
    #[error(
        "the messages may or may not be in their queue: not all order and final acknowledgments arrived within \
         {0:?}; the receiver may send them on a connection of its own or not know the host in --to as its own, or a \
         message has expired or, with --wait-final, has not been read"
    )]
    NoFinalWord(Duration),
    /// Not all messages were acknowledged in time.
    #[error("only {acknowledged} of {count} messages were acknowledged in {timeout:?}")]
    Timeout {
        /// The number of acknowledged messages.
        acknowledged: u32,
        /// The number of messages to send.
        count: u32,
        /// The timeout that expired.
        timeout: Duration,
    },
}

/// How long to wait for the last acknowledgments to be written when the session closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Like `send`, but also returns whether all messages are known to be in their queue. If not, some may have been
/// refused.
pub(super) async fn deliver(request: &SendRequest, clock: Clock) -> Result<(Sent, bool), SendError> {
    let mut sender = None;
    let outcome = tokio::time::timeout(request.timeout, converse(request, clock, &mut sender)).await;
    let acknowledged = u32::try_from(sender.as_ref().map_or(0, Sender::acknowledged)).unwrap_or(u32::MAX);
    if let Some(sender) = sender {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, sender.close()).await;
    }
    match outcome {
        // Add the counts only if an established session ended while sending several messages.
        Ok(Err(SendError::Dial(
            why @ (DialError::Lost(_) | DialError::PeerClosed | DialError::Session(_) | DialError::Malformed(_)),
        ))) if request.count > 1 => Err(SendError::CutOff { acknowledged, count: request.count, why }),
        Ok(sent) => sent,
        Err(_) if acknowledged >= request.count => Err(SendError::NoFinalWord(request.timeout)),
        Err(_) => Err(SendError::Timeout { acknowledged, count: request.count, timeout: request.timeout }),
    }
}

/// Connects and sends. Leaves the sender in `slot`, so that its count can be read after a timeout.
async fn converse(request: &SendRequest, clock: Clock, slot: &mut Option<Sender>) -> Result<(Sent, bool), SendError> {
    // Report a wrong name before connecting.
    for name in [&request.response_queue, &request.admin_queue] {
        queue_field(name.as_ref())?;
    }
    let addresses = resolve(request).await?;
    let settings = SessionSettings {
        initialization_timeout: request.timeout,
        cleanup_timeout: request.timeout.max(Duration::from_mins(5)),
        ..SessionSettings::new(request.source)
    };
    let failed = |error| match error {
        SenderError::Session(error) => SendError::Dial(error),
        SenderError::Message(error) => SendError::Message(error),
        _ => SendError::Destination {
            name: request.to.to_string(),
            expected: "only names without a suffix are supported",
        },
    };
    let sender = slot.insert(Sender::connect_with(clock, &request.to, &addresses, settings).await.map_err(failed)?);
    let message = build(request, sender.message())?;
    let first = message.id();
    let ordinals = (0..request.count).map(|number| first.ordinal.wrapping_add(number));
    let copies = ordinals.clone().map(|ordinal| {
        let mut copy = message.clone();
        copy.user.message_id = ordinal;
        copy
    });
    let have_arrived = if let Mode::Transactional { .. } = request.delivery {
        sender.send_all_transactional(copies).await.map_err(|error| match error {
            SenderError::Refused(refusals) if let Some(&(position, class)) = refusals.first() => {
                let id = MessageId { ordinal: first.ordinal.wrapping_add(position as u32), ..first };
                SendError::Refused { id, class }
            }
            error => failed(error),
        })?;
        true
    } else if request.admin_queue == Some(own_queue(request.source)) {
        sender.session().take_messages();
        sender.send_all(copies).await.map_err(failed)?;
        let timeout = PendingArrivals::TIMEOUT.min(request.timeout / 2);
        PendingArrivals { waiting: ordinals.collect(), timeout }.wait(sender.session()).await?
    } else {
        sender.send_all(copies).await.map_err(failed)?;
        false
    };
    Ok((Sent { first, count: request.count, taken_by: sender.session().remote() }, have_arrived))
}

/// Returns a private queue of the sender itself. Acknowledgment messages for it arrive on the sending session.
pub(super) const fn own_queue(source: Guid) -> FormatName {
    FormatName::Private { machine: source, id: 1, suffix: None }
}

/// Tracks the messages whose arrival in the destination queue is not yet acknowledged.
struct PendingArrivals {
    waiting: BTreeSet<u32>,
    /// Timeout for the next acknowledgment.
    timeout: Duration,
}

impl PendingArrivals {
    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns whether all messages reached their queue. A receiver stays silent if it withholds refusals or can't
    /// reach the sender.
    async fn wait(&mut self, dialed: &mut OutgoingSession) -> Result<bool, SendError> {
        while !self.waiting.is_empty() {
            let Ok(received) = tokio::time::timeout(self.timeout, dialed.received()).await else { return Ok(false) };
            for message in received? {
                let id = MessageId::from_wire(message.properties.correlation_id);
                let class = message.properties.class;
                if class.is_negative() {
                    return Err(SendError::Refused { id, class });
                }
                if class == MessageClass::ACK_REACH_QUEUE {
                    self.waiting.remove(&id.ordinal);
                }
            }
        }
        Ok(true)
    }
}

async fn resolve(request: &SendRequest) -> Result<Vec<SocketAddr>, SendError> {
    let unreachable = |expected| SendError::Destination { name: request.to.to_string(), expected };
    if FormatName::is_list(&request.to.to_text()) {
        return Err(unreachable("it is a list, because a comma separates format names; send to each queue separately"));
    }
    let named = match &request.to {
        FormatName::Direct(direct) if matches!(direct.protocol, Protocol::Os | Protocol::Tcp) => Some(&direct.address),
        FormatName::Direct(_) => return Err(unreachable("only DIRECT=OS: and DIRECT=TCP: names are supported")),
        FormatName::Private { .. } | FormatName::Public { .. } => None,
        _ => return Err(unreachable("only DIRECT=, PRIVATE= and PUBLIC= names are supported")),
    };
    let host = request.host.as_ref().or(named).ok_or_else(|| unreachable("name its machine with --host"))?;
    let (host, port) = split_port(host).unwrap_or((host.as_str(), request.port));
    // "." is this machine in MSMQ's names.
    let host = if host == "." { "localhost" } else { host.trim_matches(['[', ']']) };
    let failed = |source| SendError::Dial(DialError::Resolve { host: host.to_owned(), source });
    let addresses: Vec<_> = tokio::net::lookup_host((host, port)).await.map_err(failed)?.collect();
    if addresses.is_empty() {
        return Err(failed(io::Error::new(io::ErrorKind::NotFound, "the name has no address")));
    }
    Ok(addresses)
}

/// Splits `host:port` and `[IPv6]:port`. A bare IPv6 address has no port.
fn split_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|(host, _)| host.ends_with(']') || !host.contains(':'))?;
    Some((host, port.parse().ok()?))
}

fn build(request: &SendRequest, mut message: UserMessage) -> Result<UserMessage, SendError> {
    message.base.flags = u16::from(request.priority.min(7));
    // A transactional message gets its sequence number when it is sent, and always has priority 0.
    message.delivery =
        if request.delivery == Mode::Express { DeliveryMode::Express } else { DeliveryMode::Recoverable };
    if let Mode::Transactional { wait_final } = request.delivery {
        message.base.flags = 0;
        if wait_final {
            // The signature covers this flag, so set it before signing.
            message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
        }
    }
    message.base.time_to_reach_queue = request.time_to_reach_queue.unwrap_or(message.base.time_to_reach_queue);
    message.user.time_to_be_received = request.time_to_be_received.unwrap_or(message.user.time_to_be_received);
    message.user.response = queue_field(request.response_queue.as_ref())?;
    message.user.admin = queue_field(request.admin_queue.as_ref())?;
    let properties = &mut message.properties;
    properties.ack_request = match &request.admin_queue {
        // Ask only for arrival acknowledgments: this process has exited by the time the message is read.
        Some(queue) if *queue == own_queue(request.source) => {
            AckRequest(AckRequest::POSITIVE_ARRIVAL | AckRequest::NEGATIVE_ARRIVAL)
        }
        Some(_) => AckRequest::EVERYTHING,
        None => AckRequest(0),
    };
    if let Some(label) = &request.label {
        let label = WideText::from_text(label);
        if label.units() > MessageProperties::MAX_LABEL_UNITS {
            return Err(SendError::Label(label.units()));
        }
        properties.label = Some(label);
    }
    if let Some(correlation) = request.correlation_id {
        properties.correlation_id = correlation.to_wire();
    }
    properties.body_type = request.body_type;
    properties.app_specific = request.app_specific;
    properties.extension = request.extension.clone();
    properties.body = request.body.clone();
    properties.allocation_body_size = request.body.len() as u32;
    protect(&mut message, request)?;
    Ok(message)
}

/// Signs and encrypts the message once for all copies, since the signature does not cover the message number.
fn protect(message: &mut UserMessage, request: &SendRequest) -> Result<(), SendError> {
    /// Minimum key size of the enhanced provider, in bits.
    const ENHANCED: usize = 1024;
    let random = &mut rand::rng();
    if let Some(sender) = &request.sender {
        message.security.get_or_insert_default().set_user(sender);
    }
    if let Some(Credentials { key, certificate }) = &request.sign {
        fill_signed_defaults(message, SignatureVersion::V2);
        let signer = Signer::for_windows(key, certificate, SignatureForm::default());
        let bytes = signer.reserve(message, SignatureVersion::V2)?;
        signer.complete(message, SignatureVersion::V2, &bytes, random)?;
    }
    if let Some((cipher, receiver)) = &request.encrypt {
        let provider = match cipher {
            Cipher::Aes128 | Cipher::Aes192 | Cipher::Aes256 => Provider::Aes,
            Cipher::Rc2 | Cipher::Rc4 if receiver.bits() < ENHANCED => Provider::Base,
            Cipher::Rc2 | Cipher::Rc4 => Provider::Enhanced,
        };
        BodyEncryptionKey::generate(provider, *cipher, receiver, random)?.seal(message)?;
    }
    Ok(())
}

fn queue_field(name: Option<&FormatName>) -> Result<QueueField, SendError> {
    let Some(name) = name else { return Ok(QueueField::None) };
    if FormatName::is_list(&name.to_text()) {
        return Err(SendError::Queue(format!("the list {name}")));
    }
    QueueField::naming(name, Guid::NULL).ok_or_else(|| SendError::Queue(name.to_string()))
}
