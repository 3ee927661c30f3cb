use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Clock, DialError, OutgoingSession, dial, resolve};
use crate::session::{SendToken, SessionSettings};
use crate::wire::{
    DeliveryMode, FormatName, FormatNameError, Guid, Malformed, MessageId, Protocol, QueueField, UserMessage,
};

const PORT: u16 = 1801;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// `VT_BSTR`: UTF-16 text.
const STRING: u32 = 8;

/// Sends messages to one queue over one session.
///
/// The caller is responsible for a message until the call that sends it returns `Ok`; the remote machine has then
/// stored or refused it. A `Sender` does not reconnect, and machines close a session after a few idle minutes. After an
/// error, connect again and pass the same [`UserMessage`] to [`Sender::send_all`]; the receiver detects duplicates by
/// message id.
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
        Ok(Self { session, clock, last, machine, destination, sent: 0, acknowledged: 0, has_failed: false })
    }

    /// Sends a recoverable message and waits for its acknowledgment, which may take half a second.
    ///
    /// The body is a string for COM and for .NET's `ActiveXMessageFormatter`.
    pub async fn send(&mut self, text: &str) -> Result<(), SenderError> {
        let mut message = self.message();
        message.properties.set_body(text.encode_utf16().flat_map(u16::to_le_bytes).collect(), STRING);
        self.send_all([message]).await
    }

    /// Returns an empty recoverable message for the queue, with the next id. Fill it in and pass it to
    /// [`Sender::send_all`].
    pub fn message(&mut self) -> UserMessage {
        self.last.ordinal = self.last.ordinal.wrapping_add(1);
        let now = u32::try_from(self.clock.unix_now()).unwrap_or(u32::MAX);
        let message = UserMessage::new(self.last, now, self.machine, self.destination.clone());
        UserMessage { delivery: DeliveryMode::Recoverable, ..message }
    }

    /// Sends messages as fast as the session's window allows, and waits until all are acknowledged.
    pub async fn send_all(&mut self, messages: impl IntoIterator<Item = UserMessage>) -> Result<(), SenderError> {
        for message in messages {
            let packet = message.to_packet()?;
            while self.has_failed
                || self.session.send(SendToken(self.sent), packet.clone(), message.is_recoverable()).is_err()
            {
                self.wait().await?;
            }
            self.sent += 1;
        }
        while self.acknowledged < self.sent {
            self.wait().await?;
        }
        Ok(())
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

    async fn wait(&mut self) -> Result<(), DialError> {
        // A closed session has no timers, so waiting on it might never end.
        if self.has_failed {
            return Err(DialError::Lost(io::ErrorKind::NotConnected.into()));
        }
        let tokens = self.session.acknowledged().await.inspect_err(|_| self.has_failed = true)?;
        self.acknowledged += tokens.len() as u64;
        Ok(())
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
