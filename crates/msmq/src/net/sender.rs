use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Clock, DialError, OutgoingSession, dial, resolve};
use crate::session::{CloseCause, SendToken, SessionSettings};
use crate::wire::{
    DeliveryMode, FormatName, FormatNameError, Guid, Malformed, MessageClass, MessageId, Protocol, QueueField,
    UserMessage,
};

const PORT: u16 = 1801;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for the order acknowledgment of refusals. It would otherwise stay queued for a sender that never
/// returns, but a machine need not send one.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for an answer about the messages after a refusal: `MaximumOrderAckDelay` (MS-MQQB 3.1.3.2).
const AFTER_REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// `VT_BSTR`: UTF-16 text.
const STRING: u32 = 8;

/// Sends messages to one queue over one session.
///
/// The caller is responsible for a message until the call that sends it returns `Ok`. Only a transactional send reports
/// a refusal; the protocol acknowledges other messages alike whether the machine has stored or refused them.
///
/// `Ok` from a transactional send means that the machine has confirmed the messages, and has refused none before that.
/// So it assumes that a refusal comes first, and on this session. A `Sender` does not listen on port 1801, so it misses
/// what a machine sends on a connection of its own: without the confirmation the call fails after five minutes, and
/// without the refusal alone it returns `Ok`. A refusal that comes after its call has returned fails the next call.
///
/// A `Sender` does not reconnect, and machines close a session after a few idle minutes. After
/// [`SenderError::Session`], connect again and send the same messages. The machine recognises a repeated
/// [`UserMessage`] of [`Sender::send_all`] by its id, but it may queue a repeated transactional message twice.
#[derive(Debug)]
pub struct Sender {
    session: OutgoingSession,
    clock: Clock,
    last: MessageId,
    /// The destination queue manager; null for a direct format name.
    machine: Guid,
    destination: QueueField,
    sent: u64,
    acknowledged: u64,
    has_failed: bool,
    /// How long a transactional send waits for its next answer: as long as an idle session stays open.
    answer_timeout: Duration,
}

/// An error of a [`Sender`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SenderError {
    /// The queue's name is not a format name.
    #[error(transparent)]
    Name(#[from] FormatNameError),
    /// The format name is of a kind that this protocol cannot send to.
    #[error("{0} can't be sent to; use a DIRECT=OS:, DIRECT=TCP:, PRIVATE= or PUBLIC= name of one queue")]
    Unsupported(String),
    /// The format name contains no host.
    #[error("{0} does not name a host; use Sender::connect_at")]
    NoHost(String),
    /// The host name could not be resolved.
    #[error("{0}")]
    Resolve(String),
    /// The message cannot be encoded, for example because it is too large. The session stays open.
    #[error("the message can't be encoded: {0}")]
    Message(#[from] Malformed),
    /// The session could not be opened, or has ended.
    #[error(transparent)]
    Session(#[from] DialError),
    /// The machine has refused these transactional messages: the position of each in the call, from 0, and the reason.
    /// It has accepted the call's other messages, and the session stays open.
    #[error("{}", describe(.0))]
    Refused(Vec<(usize, MessageClass)>),
}

fn describe(refusals: &[(usize, MessageClass)]) -> String {
    match refusals {
        [] => "the machine has refused no message".to_owned(),
        [(_, class)] => format!("the machine has refused a message: {class}, {}", class.meaning()),
        [(_, class), ..] => {
            format!("the machine has refused {} messages; the first: {class}, {}", refusals.len(), class.meaning())
        }
    }
}

fn describe_silence(refusal: Option<MessageClass>, limit: Duration) -> String {
    match refusal {
        Some(class) => format!(
            "the machine has refused a message: {class}, {}; it has not confirmed the later ones within {limit:?}, so \
             they may be missing from the queue",
            class.meaning()
        ),
        None => format!(
            "the machine has not confirmed the transactional messages within {limit:?}; it may answer on a connection \
             of its own, or not know the host in the queue's name as its own, or a message has expired on the way, or \
             one that asks for a final acknowledgment has not been read"
        ),
    }
}

impl Sender {
    /// Connects to port 1801 of the machine in a direct name, such as `DIRECT=OS:win01\private$\orders`.
    pub async fn connect(queue: &str) -> Result<Self, SenderError> {
        let queue: FormatName = queue.parse()?;
        // Checked first, so that an unsupported name is not reported as an unknown host.
        destination(&queue)?;
        let FormatName::Direct(direct) = &queue else { return Err(SenderError::NoHost(queue.to_string())) };
        let host = if direct.address == "." { "localhost" } else { direct.address.trim_matches(['[', ']']) };
        let addresses = resolve(host, PORT).await.map_err(SenderError::Resolve)?;
        Self::connect_with(Clock::start(), &queue, &addresses, new_machine()).await
    }

    /// Connects to `address`, regardless of the machine in the name. This also works for `PRIVATE=` and `PUBLIC=`
    /// names.
    pub async fn connect_at(queue: &str, address: SocketAddr) -> Result<Self, SenderError> {
        Self::connect_with(Clock::start(), &queue.parse()?, &[address], new_machine()).await
    }

    /// Connects to the first of `addresses` that answers, as the queue manager `settings.local`.
    ///
    /// Message ids count from 1. If that GUID has sent before, set the ids yourself, or messages are dropped as
    /// duplicates.
    pub async fn connect_with(
        clock: Clock,
        queue: &FormatName,
        addresses: &[SocketAddr],
        settings: SessionSettings,
    ) -> Result<Self, SenderError> {
        let (server, destination) = destination(queue)?;
        let session = dial(clock, addresses, server, settings, CONNECT_TIMEOUT).await?;
        let machine = if matches!(queue, FormatName::Direct(_)) { Guid::NULL } else { session.remote() };
        let last = MessageId { source: settings.local, ordinal: 0 };
        Ok(Self {
            session,
            clock,
            last,
            machine,
            destination,
            sent: 0,
            acknowledged: 0,
            has_failed: false,
            answer_timeout: settings.cleanup_timeout,
        })
    }

    /// Sends a recoverable message and waits for its acknowledgment, which may take half a second. `Ok` means that the
    /// machine has stored or refused the message.
    ///
    /// The body is a string for COM and for .NET's `ActiveXMessageFormatter`.
    pub async fn send(&mut self, text: &str) -> Result<(), SenderError> {
        let message = self.text_message(text);
        self.send_all([message]).await
    }

    /// Sends a text like [`Sender::send`], but as a transactional message. `Ok` means that it is in its queue.
    ///
    /// A queue that does not exist or is not transactional causes [`SenderError::Refused`].
    pub async fn send_transactional(&mut self, text: &str) -> Result<(), SenderError> {
        let message = self.text_message(text);
        self.send_all_transactional([message]).await
    }

    /// Returns an empty recoverable message for the queue, with the next id. Fill it in and pass it to
    /// [`Sender::send_all`] or [`Sender::send_all_transactional`]. A clone has the same id, and can be dropped as a repeat.
    pub fn message(&mut self) -> UserMessage {
        self.last.ordinal = self.last.ordinal.wrapping_add(1);
        let now = u32::try_from(self.clock.unix_now()).unwrap_or(u32::MAX);
        let message = UserMessage::new(self.last, now, self.machine, self.destination.clone());
        UserMessage { delivery: DeliveryMode::Recoverable, ..message }
    }

    /// Sends messages as fast as the session's window allows, and waits until all are acknowledged.
    pub async fn send_all(&mut self, messages: impl IntoIterator<Item = UserMessage>) -> Result<(), SenderError> {
        for message in messages {
            self.transmit(&message).await?;
        }
        Ok(self.flush().await?)
    }

    /// Sends each message as a transaction of its own, and waits until the machine has put all into the queue, in order.
    /// All go to this sender's queue with the priority 0, and one that another `Sender` has made gets a new id.
    ///
    /// What happens to a message in its queue is reported only if it asks for a journal copy or a dead letter
    /// ([`asks_for_final`](crate::acks::asks_for_final)). The call then also waits until a program has read it.
    ///
    /// The machine must answer on this session, and the call fails after five minutes without an answer. A machine may
    /// ignore the messages that follow a refusal; the call then fails after ten seconds with [`SenderError::Session`].
    /// If the call is cancelled, or fails with another error than [`SenderError::Refused`], any of its messages may
    /// have arrived.
    pub async fn send_all_transactional(
        &mut self,
        messages: impl IntoIterator<Item = UserMessage>,
    ) -> Result<(), SenderError> {
        self.session.sequence.begin_batch();
        for mut message in messages {
            // A machine that sends only the refusal may never free that message's place in the window.
            while self.session.window_left() == 0 {
                self.wait_for_answer(self.time_limit()).await.inspect_err(|_| self.has_failed = true)?;
            }
            self.adopt(&mut message);
            self.session.sequence.number(&mut message).map_err(DialError::Session)?;
            self.transmit(&message).await?;
            // Only now, so that an invalid message or a cancelled call leaves no gap.
            self.session.sequence.on_sent(&message);
        }
        self.wait_for_batch().await.inspect_err(|_| self.has_failed = true)?;
        let refusals = self.session.sequence.end_batch();
        if refusals.is_empty() { Ok(()) } else { Err(SenderError::Refused(refusals)) }
    }

    /// Returns the number of messages acknowledged since connecting.
    pub const fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Returns the session, for reading what the remote machine sends back. Send only through the `Sender`.
    pub const fn session(&mut self) -> &mut OutgoingSession {
        &mut self.session
    }

    /// Closes the connection. Dropping the sender also closes it, but without acknowledging received messages.
    pub async fn close(self) {
        self.session.close().await;
    }

    fn text_message(&mut self, text: &str) -> UserMessage {
        let mut message = self.message();
        message.properties.set_body(text.encode_utf16().flat_map(u16::to_le_bytes).collect(), STRING);
        message
    }

    /// The machine keeps a sequence for each source and destination, so all messages of ours must have the same.
    fn adopt(&mut self, message: &mut UserMessage) {
        let user = &mut message.user;
        if user.source_queue_manager != self.last.source {
            self.last.ordinal = self.last.ordinal.wrapping_add(1);
            user.source_queue_manager = self.last.source;
            user.message_id = self.last.ordinal;
        }
        user.queue_manager_address = self.machine;
        user.destination.clone_from(&self.destination);
    }

    async fn transmit(&mut self, message: &UserMessage) -> Result<(), SenderError> {
        let packet = message.to_packet()?;
        while self.has_failed
            || self.session.send(SendToken(self.sent), packet.clone(), message.is_recoverable()).is_err()
        {
            self.wait().await?;
        }
        self.sent += 1;
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), DialError> {
        while self.acknowledged < self.sent {
            self.wait().await?;
        }
        Ok(())
    }

    async fn wait_for_batch(&mut self) -> Result<(), DialError> {
        self.check_open()?;
        while !(self.is_acknowledged() && self.session.sequence.is_batch_complete()) {
            let limit = if self.session.sequence.is_rest_refused() { REFUSAL_TIMEOUT } else { self.time_limit() };
            match self.wait_for_answer(limit).await {
                Err(_) if self.session.sequence.is_rest_refused() => break,
                outcome => outcome?,
            }
        }
        let Some((id, class)) = self.session.sequence.late_refusal() else { return Ok(()) };
        let text =
            format!("the machine has refused {id} after an earlier call had ended: {class}, {}", class.meaning());
        Err(DialError::Session(CloseCause::Local(text)))
    }

    /// Returns whether no session acknowledgment is due. A refusal need not get one.
    const fn is_acknowledged(&self) -> bool {
        self.acknowledged + self.session.sequence.refused() >= self.sent
    }

    fn time_limit(&self) -> Duration {
        match self.session.sequence.blocking_refusal() {
            Some(_) => AFTER_REFUSAL_TIMEOUT,
            None if self.is_acknowledged() => self.answer_timeout,
            // A slow machine keeps the session alive, and the session's own timer detects a dead one.
            None => Duration::MAX,
        }
    }

    async fn wait_for_answer(&mut self, limit: Duration) -> Result<(), DialError> {
        let progress = |it: &Self| (it.acknowledged, it.session.window_left(), it.session.sequence.progress());
        let before = progress(self);
        let answer = async {
            while progress(self) == before {
                self.wait().await?;
            }
            Ok(())
        };
        let outcome = tokio::time::timeout(limit, answer).await;
        outcome.unwrap_or_else(|_| {
            let text = describe_silence(self.session.sequence.blocking_refusal(), limit);
            Err(DialError::Session(CloseCause::Local(text)))
        })
    }

    async fn wait(&mut self) -> Result<(), DialError> {
        self.check_open()?;
        let tokens = self.session.step().await.inspect_err(|_| self.has_failed = true)?;
        self.acknowledged += tokens.len() as u64;
        Ok(())
    }

    /// A closed session has no timers, so waiting on it might never end.
    fn check_open(&self) -> Result<(), DialError> {
        if self.has_failed { Err(DialError::Lost(io::ErrorKind::NotConnected.into())) } else { Ok(()) }
    }
}

fn new_machine() -> SessionSettings {
    SessionSettings::new(Guid::from_random(rand::random()))
}

/// Returns the expected queue manager (null for any) and the queue's field for the `UserHeader`.
fn destination(queue: &FormatName) -> Result<(Guid, QueueField), SenderError> {
    let server = match queue {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    };
    let is_native =
        !matches!(queue, FormatName::Direct(name) if !matches!(name.protocol, Protocol::Os | Protocol::Tcp));
    let field = QueueField::naming(queue, server).filter(|_| is_native && !FormatName::is_list(&queue.to_text()));
    Ok((server, field.ok_or_else(|| SenderError::Unsupported(queue.to_string()))?))
}
