//! Sends over the native protocol like any queue manager, without a running bridge.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use crate::bridge::Credentials;
use crate::mqqb::session::SessionSettings;
use crate::mqqb::wire::{
    AckRequest, DeliveryMode, FinalAckBody, FormatName, Guid, Malformed, MessageClass, MessageId, MessageProperties,
    OrderAckBody, Protocol, QueueField, Sid, TransactionHeader, TxSequenceId, UserHeader, UserKind, UserMessage,
    WideText,
};
use crate::net::{Clock, DialError, Dialed, Sender, SenderError};
use crate::security::{
    CannotSeal, CannotSign, Cipher, HashAlgorithm, Provider, PublicKey, SealingKey, SignatureForm, SignatureVersion,
    Signer,
};

/// What to send, and where.
#[derive(Clone, Debug)]
pub struct SendRequest {
    /// The destination queue.
    pub to: FormatName,
    /// The machine to connect to, when the destination does not say it or something else is between.
    pub host: Option<String>,
    /// Its port; 1801 by default.
    pub port: u16,
    /// The first message's label.
    pub label: Option<String>,
    /// The body.
    pub body: Bytes,
    /// The body's type.
    pub body_type: u32,
    /// How they are delivered.
    pub delivery: Mode,
    /// 0 to 7.
    pub priority: u8,
    /// The message it answers.
    pub correlation_id: Option<MessageId>,
    /// Where replies go.
    pub response_queue: Option<FormatName>,
    /// Where acknowledgments go.
    pub admin_queue: Option<FormatName>,
    /// The application's number.
    pub app_specific: u32,
    /// Seconds to reach the queue; `None` for ever.
    pub time_to_reach_queue: Option<u32>,
    /// Seconds to be received; `None` for ever.
    pub time_to_be_received: Option<u32>,
    /// The extension.
    pub extension: Bytes,
    /// The user who sends it, put in before it is signed.
    pub sender: Option<Sid>,
    /// What it is signed with.
    pub sign: Option<Credentials>,
    /// What its body is encrypted with, and for whom.
    pub encrypt: Option<(Cipher, PublicKey)>,
    /// How many messages of this kind.
    pub count: u32,
    /// For everything together.
    pub timeout: Duration,
    /// The sending queue manager: any identifier will do that no other machine has.
    pub source: Guid,
}

/// How messages are delivered, and so what is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Received.
    Express,
    /// On disk.
    Recoverable,
    /// On disk, exactly once and in order.
    Transactional {
        /// Whether what becomes of each message is waited for, too.
        wait_final: bool,
    },
}

/// What was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// The first message.
    pub first: MessageId,
    /// How many.
    pub count: u32,
    /// The queue manager that took them.
    pub taken_by: Guid,
}

/// Why messages were not sent.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The destination can't be reached by this protocol.
    #[error("{name} can't be sent to over TCP 1801; {expected}")]
    Destination {
        /// The destination.
        name: String,
        /// What can.
        expected: &'static str,
    },
    /// A queue that can't be named in a message.
    #[error("{0} can't be named as a response or administration queue")]
    Queue(String),
    /// The message does not fit the protocol.
    #[error("the message can't be built: {0}")]
    Message(#[from] Malformed),
    /// The label is too long.
    #[error("the label has {0} characters; {max} are allowed", max = MessageProperties::MAX_LABEL_UNITS)]
    Label(usize),
    /// It can't be signed.
    #[error("the message can't be signed: {0}")]
    Sign(#[from] CannotSign),
    /// It can't be encrypted.
    #[error("the body can't be encrypted: {0}")]
    Seal(#[from] CannotSeal),
    /// No session, or it ended.
    #[error(transparent)]
    Dial(#[from] DialError),
    /// The session ended before all that were to be sent had had their turn.
    #[error("{acknowledged} of {count} messages were acknowledged; {why}")]
    CutOff {
        /// How many were.
        acknowledged: u32,
        /// Out of how many.
        count: u32,
        /// How it ended.
        why: DialError,
    },
    /// The receiver says that a message was refused, or lost later.
    #[error("{id} was not delivered: {class}, {}", .class.meaning())]
    Refused {
        /// The message.
        id: MessageId,
        /// What it says.
        class: MessageClass,
    },
    /// The session has acknowledged all messages, and what was waited for beside that has not come.
    #[error(
        "the receiver has the messages, but not all order and final acknowledgments came in {0:?}; perhaps it sends them to another \
         address"
    )]
    NoFinalWord(Duration),
    /// Not in time.
    #[error("only {acknowledged} of {count} messages were acknowledged in {timeout:?}")]
    Timeout {
        /// How many were.
        acknowledged: u32,
        /// Out of how many.
        count: u32,
        /// The time.
        timeout: Duration,
    },
}

/// For the last acknowledgments to be written.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends and waits for the acknowledgments: an express message was received then, a recoverable one is on disk, a
/// transactional one had its turn.
pub async fn send(request: &SendRequest, clock: Clock) -> Result<Sent, SendError> {
    deliver(request, clock).await.map(|(sent, _)| sent)
}

/// The same, and whether all messages are known to have reached their queue. Otherwise they are there, or were refused.
pub(super) async fn deliver(request: &SendRequest, clock: Clock) -> Result<(Sent, bool), SendError> {
    let mut sender = None;
    let outcome = tokio::time::timeout(request.timeout, converse(request, clock, &mut sender)).await;
    let acknowledged = u32::try_from(sender.as_ref().map_or(0, Sender::acknowledged)).unwrap_or(u32::MAX);
    if let Some(sender) = sender {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, sender.close()).await;
    }
    match outcome {
        // Where nothing can be reached, and of a single message, that says it all.
        Ok(Err(SendError::Dial(
            why @ (DialError::Lost(_) | DialError::PeerClosed | DialError::Session(_) | DialError::Malformed(_)),
        ))) if request.count > 1 => Err(SendError::CutOff { acknowledged, count: request.count, why }),
        Ok(sent) => sent,
        Err(_) if acknowledged >= request.count => Err(SendError::NoFinalWord(request.timeout)),
        Err(_) => Err(SendError::Timeout { acknowledged, count: request.count, timeout: request.timeout }),
    }
}

/// Leaves the sender in `slot`, where its count outlives a timeout.
async fn converse(request: &SendRequest, clock: Clock, slot: &mut Option<Sender>) -> Result<(Sent, bool), SendError> {
    let addresses = resolve(request).await?;
    let settings = SessionSettings {
        initialization_timeout: request.timeout,
        cleanup_timeout: request.timeout.max(Duration::from_mins(5)),
        ..SessionSettings::new(request.source)
    };
    let failed = |error| match error {
        SenderError::Session(error) => SendError::Dial(error),
        SenderError::Message(error) => SendError::Message(error),
        _ => SendError::Destination { name: request.to.to_string(), expected: "names without a suffix can" },
    };
    let sender = slot.insert(Sender::connect_with(clock, &request.to, &addresses, settings).await.map_err(failed)?);
    let message = build(request, sender.message())?;
    let first = message.id();
    let mut arrivals = (request.admin_queue == Some(own_queue(request.source))).then(|| Arrivals {
        waiting: (0..request.count).map(|number| first.ordinal.wrapping_add(number)).collect(),
        patience: Arrivals::PATIENCE.min(request.timeout / 2),
    });
    let mut sequence = match request.delivery {
        Mode::Transactional { wait_final } => Some(Sequence::new(first, request.count, wait_final, clock)),
        Mode::Express | Mode::Recoverable => None,
    };
    if sequence.is_some() || arrivals.is_some() {
        sender.session().take_messages();
    }
    let copies = (0..request.count).map(|number| {
        let mut copy = message.clone();
        copy.user.message_id = first.ordinal.wrapping_add(number);
        if let Some(sequence) = &sequence {
            sequence.number(&mut copy, number + 1);
        }
        copy
    });
    sender.send_all(copies).await.map_err(failed)?;
    let session = sender.session();
    let have_arrived = match (&mut sequence, &mut arrivals) {
        (Some(sequence), _) => sequence.wait(session).await.map(|()| true)?,
        (None, Some(arrivals)) => arrivals.wait(session).await?,
        (None, None) => false,
    };
    Ok((Sent { first, count: request.count, taken_by: session.remote() }, have_arrived))
}

/// A queue of the sender itself. Acknowledgment messages for it come on the session that the messages went by.
pub(super) const fn own_queue(source: Guid) -> FormatName {
    FormatName::Private { machine: source, id: 1, suffix: None }
}

/// Messages that the receiver has, and has not yet put into their queue.
struct Arrivals {
    waiting: BTreeSet<u32>,
    /// For the next answer.
    patience: Duration,
}

impl Arrivals {
    const PATIENCE: Duration = Duration::from_secs(5);

    /// Says whether all have reached their queue. A receiver that withholds refusals says nothing of those, and one that does not
    /// find the way back says nothing at all.
    async fn wait(&mut self, dialed: &mut Dialed) -> Result<bool, SendError> {
        while !self.waiting.is_empty() {
            let Ok(received) = tokio::time::timeout(self.patience, dialed.received()).await else { return Ok(false) };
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

/// The sequence of one run: a fresh one, of a queue manager that was never there before.
struct Sequence {
    id: TxSequenceId,
    first: MessageId,
    count: u32,
    wait_final: bool,
    is_in_order: bool,
    /// Messages of which it is known what became of them.
    settled: BTreeSet<u32>,
    /// The first that came to nothing.
    refused: Option<SendError>,
}

impl Sequence {
    fn new(first: MessageId, count: u32, wait_final: bool, clock: Clock) -> Self {
        // Seconds fit until 2106.
        let id = TxSequenceId { timestamp: clock.unix_now() as u32, ordinal: rand::random() };
        Self { id, first, count, wait_final, is_in_order: false, settled: BTreeSet::new(), refused: None }
    }

    fn number(&self, message: &mut UserMessage, number: u32) {
        let mut header = TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: self.id,
            sequence_number: number,
            previous_sequence_number: number - 1,
            connector_queue_manager: None,
        };
        header.set_transaction_index(number);
        if self.wait_final {
            // Either this or the flag of `build` may be what the receiver goes by.
            header.flags |= TransactionHeader::FINAL_ACK;
        }
        message.delivery = DeliveryMode::Transactional(header);
    }

    /// Waits for the order acknowledgment of the last message, and for the final one of each when those are wanted. Also
    /// when one has come to nothing: what is not taken here would wait at the other side for a machine that never comes.
    async fn wait(&mut self, dialed: &mut Dialed) -> Result<(), SendError> {
        while !self.is_done() {
            for message in dialed.received().await? {
                self.take(&message)?;
            }
        }
        self.refused.take().map_or(Ok(()), Err)
    }

    fn is_done(&self) -> bool {
        let is_settled = self.settled.len() as u64 >= u64::from(self.count);
        self.is_in_order && (!self.wait_final || is_settled || self.refused.is_some())
    }

    fn take(&mut self, message: &UserMessage) -> Result<(), SendError> {
        let properties = &message.properties;
        match message.kind() {
            UserKind::OrderAck => {
                let body = OrderAckBody::decode(&properties.body)?;
                self.is_in_order |= body.sequence_id == self.id && body.sequence_number >= self.count;
            }
            UserKind::FinalAck => {
                let body = FinalAckBody::decode(&properties.body)?;
                if body.sequence_id == self.id && body.message.source == self.first.source {
                    if properties.class != MessageClass::ACK_RECEIVE {
                        let refused = SendError::Refused { id: body.message, class: properties.class };
                        self.refused.get_or_insert(refused);
                    }
                    self.settled.insert(body.sequence_number);
                }
            }
            UserKind::Message => {}
        }
        Ok(())
    }
}

async fn resolve(request: &SendRequest) -> Result<Vec<SocketAddr>, SendError> {
    let unreachable = |expected| SendError::Destination { name: request.to.to_string(), expected };
    let named = match &request.to {
        FormatName::Direct(direct) if matches!(direct.protocol, Protocol::Os | Protocol::Tcp) => Some(&direct.address),
        FormatName::Direct(_) => return Err(unreachable("DIRECT=OS: and DIRECT=TCP: names can")),
        FormatName::Private { .. } | FormatName::Public { .. } => None,
        _ => return Err(unreachable("DIRECT=, PRIVATE= and PUBLIC= names can")),
    };
    let host = request.host.as_ref().or(named).ok_or_else(|| unreachable("say with --host which machine has it"))?;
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
    // A transactional message gets its place when it is sent, and nothing overtakes it.
    message.delivery =
        if request.delivery == Mode::Express { DeliveryMode::Express } else { DeliveryMode::Recoverable };
    if let Mode::Transactional { wait_final } = request.delivery {
        message.base.flags = 0;
        if wait_final {
            // Signatures cover it, so it is set before there is one.
            message.user.flags |= UserHeader::NEGATIVE_SOURCE_JOURNAL;
        }
    }
    message.base.time_to_reach_queue = request.time_to_reach_queue.unwrap_or(message.base.time_to_reach_queue);
    message.user.time_to_be_received = request.time_to_be_received.unwrap_or(message.user.time_to_be_received);
    message.user.response = queue_field(request.response_queue.as_ref())?;
    message.user.admin = queue_field(request.admin_queue.as_ref())?;
    let properties = &mut message.properties;
    properties.ack_request = match &request.admin_queue {
        // Nobody is there any more when the message is read.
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

/// Signs and encrypts: once for all copies, since no signature covers the number of a message.
fn protect(message: &mut UserMessage, request: &SendRequest) -> Result<(), SendError> {
    /// Bits of the shortest key that the enhanced provider has.
    const ENHANCED: usize = 1024;
    let random = &mut rand::rng();
    if let Some(sender) = &request.sender {
        message.security.get_or_insert_default().set_user(sender);
    }
    if let Some(Credentials { key, certificate }) = &request.sign {
        let signer = Signer { key, certificate, hash: HashAlgorithm::Sha256, form: SignatureForm::default() };
        signer.sign(message, SignatureVersion::V2, random)?;
    }
    if let Some((cipher, receiver)) = &request.encrypt {
        let provider = match cipher {
            Cipher::Aes128 | Cipher::Aes192 | Cipher::Aes256 => Provider::Aes,
            Cipher::Rc2 | Cipher::Rc4 if receiver.bits() < ENHANCED => Provider::Base,
            Cipher::Rc2 | Cipher::Rc4 => Provider::Enhanced,
        };
        SealingKey::generate(provider, *cipher, receiver, random)?.seal(message)?;
    }
    Ok(())
}

fn queue_field(name: Option<&FormatName>) -> Result<QueueField, SendError> {
    let Some(name) = name else { return Ok(QueueField::None) };
    QueueField::naming(name, Guid::NULL).ok_or_else(|| SendError::Queue(name.to_string()))
}
