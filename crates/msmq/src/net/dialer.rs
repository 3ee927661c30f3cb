use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::Clock;
use super::buffers::{Input, Output};
use crate::sequence::single_session::SingleSessionSequence;
use crate::session::{CloseCause, Event, Outgoing, SendToken, Session, SessionSettings, Settled};
use crate::wire::{Guid, MAX_PACKET_SIZE, Malformed, TxSequenceId, UserMessage};

/// An outgoing session that has completed its handshake and is ready to send (MS-MQQB 3.1.5.2).
#[derive(Debug)]
pub struct OutgoingSession {
    clock: Clock,
    stream: TcpStream,
    session: Session,
    input: Input,
    output: Output,
    acknowledged: Vec<SendToken>,
    /// The messages received on this session; `None` while receiving is not enabled.
    received: Option<Vec<UserMessage>>,
    /// Takes the order and final acknowledgments of a `Sender`, even while receiving is not enabled.
    pub(super) sequence: SingleSessionSequence,
    remote: Option<Guid>,
}

/// The reason why an outgoing session could not be opened, or has ended.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The host name could not be resolved.
    #[error("cannot resolve {host}: {source}; if it is not in DNS, give its address with --host")]
    Resolve {
        /// The host name.
        host: String,
        /// The resolver's error.
        source: io::Error,
    },
    /// None of the addresses accepted a connection.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// The last address tried.
        address: SocketAddr,
        /// The error at that address.
        source: io::Error,
    },
    /// The connection broke.
    #[error("the connection was lost: {0}")]
    Lost(#[from] io::Error),
    /// The peer closed the connection.
    #[error("the peer closed the connection; check its log for the reason")]
    PeerClosed,
    /// The protocol closed the session.
    #[error("{0}")]
    Session(CloseCause),
    /// The peer sent data that is not a valid packet.
    #[error("the peer does not speak the MSMQ protocol: {0}")]
    Malformed(#[from] Malformed),
}

/// Connects to the first of `addresses` that answers and performs the handshake.
///
/// `server` is the remote queue manager's GUID, or null for a direct format name. `connect_timeout` applies to each
/// address.
pub async fn dial(
    clock: Clock,
    addresses: &[SocketAddr],
    server: Guid,
    settings: SessionSettings,
    connect_timeout: Duration,
) -> Result<OutgoingSession, DialError> {
    let (stream, _) = connect(addresses, connect_timeout).await?;
    OutgoingSession::establish(clock, stream, server, settings).await
}

/// Limits the number of concurrent DNS lookups.
static LOOKUPS: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(16);

/// Resolves a host name to its socket addresses.
///
/// # Errors
/// Returns a message that names the host.
pub async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    // An IP address must not wait behind slow lookups.
    if let Ok(ip) = host.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let name = host.to_owned();
    resolve_with(host, async move { tokio::net::lookup_host((name, port)).await.map(Iterator::collect) }).await
}

async fn resolve_with(
    host: &str,
    lookup: impl Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
) -> Result<Vec<SocketAddr>, String> {
    /// Longer than the system's resolver takes to get past silent name servers. It only makes a hung lookup visible.
    const RESOLVE_TIMEOUT: Duration = Duration::from_mins(1);
    let answer = async {
        let permit = LOOKUPS.acquire().await;
        // A lookup blocks a thread and cannot be cancelled, so it keeps its permit after the caller has left.
        let task = tokio::spawn(async move {
            let _permit = permit;
            lookup.await
        });
        task.await.unwrap_or_else(|error| Err(io::Error::other(error)))
    };
    let addresses: Vec<_> = match tokio::time::timeout(RESOLVE_TIMEOUT, answer).await {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) => return Err(format!("cannot resolve {host}: {error}")),
        Err(_) => return Err(format!("cannot resolve {host}: no name server answered in {RESOLVE_TIMEOUT:?}")),
    };
    if addresses.is_empty() { Err(format!("cannot resolve {host}: it has no address")) } else { Ok(addresses) }
}

/// Connects to the first of `addresses` that accepts the connection within `limit`.
pub async fn connect(addresses: &[SocketAddr], limit: Duration) -> Result<(TcpStream, SocketAddr), DialError> {
    let mut failure = None;
    for &address in addresses {
        match tokio::time::timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok((stream, address)),
            Ok(Err(source)) => failure = Some(DialError::Connect { address, source }),
            Err(_) => {
                let source = io::Error::new(io::ErrorKind::TimedOut, format!("no answer in {limit:?}"));
                failure = Some(DialError::Connect { address, source });
            }
        }
    }
    Err(failure.unwrap_or_else(|| DialError::Resolve {
        host: "the destination".to_owned(),
        source: io::Error::new(io::ErrorKind::NotFound, "no address"),
    }))
}

impl OutgoingSession {
    async fn establish(
        clock: Clock,
        stream: TcpStream,
        server: Guid,
        settings: SessionSettings,
    ) -> Result<Self, DialError> {
        stream.set_nodelay(true)?;
        // A receiver ignores a sequence with a lower id than the machine's previous one. Seconds fit until 2106.
        let now = clock.since_epoch();
        let sequence_id = TxSequenceId { timestamp: now.as_secs() as u32, ordinal: now.subsec_nanos() };
        let mut dialed = Self {
            clock,
            stream,
            session: Session::initiator(settings, server, clock.now()),
            input: Input::new(MAX_PACKET_SIZE),
            output: Output::default(),
            acknowledged: Vec::new(),
            received: None,
            sequence: SingleSessionSequence::new(sequence_id),
            remote: None,
        };
        while dialed.remote.is_none() {
            dialed.turn().await?;
        }
        Ok(dialed)
    }

    /// Returns the remote queue manager's GUID.
    pub fn remote(&self) -> Guid {
        self.remote.unwrap_or_default()
    }

    /// Returns how many more messages [`OutgoingSession::send`] accepts now.
    pub fn window_left(&self) -> usize {
        self.session.window_left()
    }

    /// Queues a message, or returns it if the window is full. It is written during the next [`OutgoingSession::acknowledged`].
    pub fn send(&mut self, token: SendToken, packet: Bytes, recoverable: bool) -> Result<(), Outgoing> {
        self.session.send(self.clock.now(), Outgoing { token, packet, recoverable, alone: false })
    }

    /// Drives the session until at least one message is acknowledged, and returns the tokens. Cancel safe.
    pub async fn acknowledged(&mut self) -> Result<Vec<SendToken>, DialError> {
        loop {
            self.drain()?;
            if !self.acknowledged.is_empty() {
                return Ok(std::mem::take(&mut self.acknowledged));
            }
            self.turn().await?;
        }
    }

    /// Enables receiving: from now on incoming messages are acknowledged and kept for [`OutgoingSession::received`].
    pub fn take_messages(&mut self) {
        self.received.get_or_insert_default();
    }

    /// Drives the session until at least one message has arrived, and returns all that have. Cancel safe.
    pub async fn received(&mut self) -> Result<Vec<UserMessage>, DialError> {
        self.take_messages();
        loop {
            self.drain()?;
            if let Some(received) = self.received.as_mut().filter(|received| !received.is_empty()) {
                return Ok(std::mem::take(received));
            }
            self.turn().await?;
        }
    }

    /// Writes the pending output and closes the connection.
    pub async fn close(mut self) {
        self.session.close(self.clock.now(), CloseCause::Local("done".to_owned()));
        while let Some(bytes) = self.session.poll_transmit() {
            self.output.push(bytes);
        }
        // Errors are harmless here: at worst an acknowledgment is lost, and the peer resends that message.
        let _ = self.stream.write_all_buf(&mut self.output).await;
        let _ = self.stream.shutdown().await;
    }

    /// Like [`Self::acknowledged`], but returns after one turn, because a packet that acknowledges no message can still
    /// open the window. Cancel safe.
    pub(super) async fn step(&mut self) -> Result<Vec<SendToken>, DialError> {
        if self.acknowledged.is_empty() {
            self.turn().await?;
        }
        Ok(std::mem::take(&mut self.acknowledged))
    }

    /// Performs one read, one write or one timer expiry. Cancel safe.
    async fn turn(&mut self) -> Result<(), DialError> {
        self.drain()?;
        let deadline = self.session.deadline();
        let (mut reader, mut writer) = self.stream.split();
        tokio::select! {
            written = writer.write_buf(&mut self.output), if self.output.has_remaining() => {
                written?;
            }
            read = self.input.read(&mut reader) => {
                if read? == 0 {
                    return Err(DialError::PeerClosed);
                }
            }
            () = async {
                match deadline {
                    Some(deadline) => self.clock.sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            } => self.session.handle_timeout(self.clock.now()),
        }
        self.drain()
    }

    fn drain(&mut self) -> Result<(), DialError> {
        while let Some(frame) = self.input.cut()? {
            self.session.handle_frame(self.clock.now(), frame);
        }
        while let Some(event) = self.session.poll_event() {
            match event {
                Event::Opened { remote } => self.remote = Some(remote),
                Event::Acknowledged(token) => self.acknowledged.push(token),
                Event::Writable => {}
                Event::Received { message, receipt, .. } => {
                    if self.sequence.take_acknowledgment(&message) {
                        self.session.settle(self.clock.now(), receipt, Settled::Stored);
                    } else if let Some(received) = &mut self.received {
                        received.push(*message);
                        self.session.settle(self.clock.now(), receipt, Settled::Stored);
                    } else {
                        // Receiving is not enabled. The message is left unsettled, so its sender keeps it.
                        tracing::debug!(
                            event = "message_ignored", message_id = %message.id(),
                            "ignoring a message received on a send-only session"
                        );
                        drop(receipt);
                    }
                }
                Event::Closed(cause) => return Err(DialError::Session(cause)),
            }
        }
        while let Some(bytes) = self.session.poll_transmit() {
            self.output.push(bytes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_is_used_and_silence_is_blamed_on_the_name_servers() {
        let address = SocketAddr::from(([127, 0, 0, 1], 1801));
        let after = |seconds| async move {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(vec![address])
        };
        for seconds in [15, 45] {
            assert_eq!(resolve_with("win01", after(seconds)).await, Ok(vec![address]));
        }
        let error = resolve_with("win01", after(600)).await.unwrap_err();
        assert_eq!(error, "cannot resolve win01: no name server answered in 60s");
    }
}
