//! `mqbridge receive`: a queue manager that prints messages instead of storing them.

mod history;
mod printed;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use self::history::DuplicateHistory;
use self::printed::PrintedMessage;
use super::context::{CommandContext, Exit, report_failure};
use super::decode::inspection::DecodeOptions;
use super::files;
use super::output::json_line;
use crate::bridge::ConsumedAcks;
use crate::mqqb::sequence::OrderCheck;
use crate::mqqb::session::SessionSettings;
use crate::mqqb::wire::{Guid, MAX_PACKET_SIZE, MessageId, UserKind, UserMessage};
use crate::net::{
    Clock, LinkSettings, ListenError, Listener, MessageHandler, Peer, ReceivedMessage, SendRequest, SessionHandler,
    SessionLimits, Sessions, SettlementHandle, StopSwitch,
};
use crate::security::Keyring;
use crate::telemetry::text::counted;

/// Act as an MSMQ machine: print the messages that arrive, and discard them
///
/// For trying routes without Windows. The command needs no configuration. It accepts every message for every queue name, and
/// acknowledges it after printing it. The sender then deletes the message, so do not point production traffic here. Signatures
/// are checked against the certificate in the message, not against a directory.
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  mqbridge receive\n  mqbridge receive --count 1 --key billing.pem\n  \
                        mqbridge receive --listen 0.0.0.0:1801 --json | jq -r .body")]
pub(super) struct ReceiveArgs {
    /// The IP address and TCP port to listen on. Port 0 selects a free one
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:1802")]
    listen: SocketAddr,
    /// Exit after this many messages. Later ones stay with their senders
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Decrypt bodies with this private key, as "key new" writes it
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The GUID of this machine, for senders that use PRIVATE= or PUBLIC= names. Otherwise it is random
    #[arg(long, value_name = "GUID", value_parser = Guid::from_str)]
    id: Option<Guid>,
    /// Print one JSON object per message, each on one line
    #[arg(long)]
    json: bool,
}

const MAX_SESSIONS: usize = 64;
/// How long to wait for space in the session's send window for an acknowledgment.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait at the end for senders to confirm final acknowledgments.
const LINGER: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum ReceiveError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("signals can't be received: {0}")]
    Signals(io::Error),
    #[error("standard output can't be written: {0}; the message stays with its sender")]
    Output(io::Error),
    #[error("stopped after {received} of {}", counted(*.wanted, "message"))]
    Interrupted { received: u64, wanted: u64 },
}

pub(super) async fn run(args: &ReceiveArgs, context: &mut CommandContext<'_>) -> Exit {
    let keys = match args.key.as_deref().map(files::private_key).transpose() {
        Ok(key) => key.as_ref().map(Keyring::new),
        Err(why) => return report_failure(context, &why),
    };
    // Sessions log why they fail, for example when a sender addresses another GUID. They run on this thread.
    let warnings = tracing_subscriber::fmt().with_writer(io::stderr).with_max_level(tracing::Level::WARN);
    let _warnings = tracing::subscriber::set_default(warnings.with_target(false).without_time().finish());
    match listen(args, DecodeOptions { bodies: true, keys }, context).await {
        Ok(()) => Exit::Done,
        Err(error) => report_failure(context, &error),
    }
}

async fn listen(
    args: &ReceiveArgs,
    looking: DecodeOptions,
    context: &mut CommandContext<'_>,
) -> Result<(), ReceiveError> {
    let mut interrupt = signal(SignalKind::interrupt()).map_err(ReceiveError::Signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(ReceiveError::Signals)?;
    let listener = Listener::bind(args.listen).await?;
    let (clock, guid) = (Clock::start(), args.id.unwrap_or_else(|| Guid::from_random(rand::random())));
    let _ = writeln!(
        context.err,
        "listening at {} as machine {guid}; messages for any queue are printed, acknowledged and discarded",
        listener.address()
    );
    let settings = LinkSettings {
        session: SessionSettings::new(guid),
        max_packet: MAX_PACKET_SIZE,
        slow_sender_timeout: Duration::from_mins(1),
    };
    // Bounded by the sessions: each stops reading while too many of its messages have no verdict.
    let (inbox, mut arrivals) = mpsc::unbounded_channel();
    let (sessions, (switch, stop)) = (Sessions::new(SessionLimits::new(MAX_SESSIONS)), StopSwitch::new());
    let listening = tokio::spawn(listener.run(clock, settings, Arc::new(Inbox(inbox)), sessions.clone(), stop));
    let (confirm, mut confirmed) = mpsc::unbounded_channel();
    let mut receiver = Receiver {
        looking,
        as_json: args.json,
        history: DuplicateHistory::new(),
        // Random, so that a second run with the same --id does not repeat message ids.
        acks: ConsumedAcks::new(MessageId { source: guid, ordinal: rand::random() }, clock),
        sessions,
        confirm,
        stalled: None,
        received: 0,
    };
    let outcome = loop {
        let received = receiver.received;
        if args.count == Some(received) {
            break Ok(());
        }
        tokio::select! {
            Some((arrival, verdict)) = arrivals.recv() => {
                if let Err(error) = receiver.take(&arrival, verdict, context).await {
                    break Err(ReceiveError::Output(error));
                }
                continue;
            }
            Some(_) = confirmed.recv() => continue,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        break args.count.map_or(Ok(()), |wanted| Err(ReceiveError::Interrupted { received, wanted }));
    };
    // The channel closes when no session holds an unconfirmed final acknowledgment.
    drop(receiver);
    let _ = tokio::time::timeout(LINGER, async { while confirmed.recv().await.is_some() {} }).await;
    // Closing a session acknowledges what was printed. Messages still in `arrivals` are not acknowledged.
    switch.stop();
    let _ = listening.await;
    outcome
}

/// Passes messages from the sessions to the [`Receiver`].
#[derive(Clone)]
struct Inbox(mpsc::UnboundedSender<(ReceivedMessage, SettlementHandle)>);

impl SessionHandler for Inbox {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::ready(()))
    }
}

impl MessageHandler for Inbox {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        // A dropped verdict leaves the message with its sender.
        let _ = self.0.send((arrival, verdict));
    }
}

struct Receiver {
    looking: DecodeOptions,
    as_json: bool,
    history: DuplicateHistory,
    acks: ConsumedAcks,
    sessions: Sessions,
    /// Notified when a sender confirms a recoverable acknowledgment.
    confirm: mpsc::UnboundedSender<u64>,
    /// The last sender that did not accept an acknowledgment in time. It is not waited for again.
    stalled: Option<Peer>,
    received: u64,
}

impl Receiver {
    /// Prints a new message, and only then acknowledges it.
    async fn take(
        &mut self,
        arrival: &ReceivedMessage,
        verdict: SettlementHandle,
        context: &mut CommandContext<'_>,
    ) -> io::Result<()> {
        let message = arrival.message.as_ref();
        if message.kind() != UserKind::Message {
            // An order or final acknowledgment, for a machine that had this address before.
            verdict.rejected();
            return Ok(());
        }
        let (turn, sequence) = self.history.admit(message);
        let mut acks = Vec::new();
        match turn {
            OrderCheck::Now => {
                let printed = PrintedMessage::new(arrival, &self.looking);
                let text = if self.as_json { json_line(&printed) } else { printed.to_text() };
                context.out.write_all(text.as_bytes())?;
                context.out.flush()?;
                self.received += 1;
                acks = self.acks.administrative(arrival);
            }
            OrderCheck::Past => {}
            OrderCheck::NotYet | OrderCheck::Stale => {
                let _ = writeln!(context.err, "{} is out of order and stays with its sender", message.id());
                verdict.rejected();
                return Ok(());
            }
        }
        verdict.stored();
        acks.extend(sequence.map(|sequence| self.acks.transactional(arrival, sequence)).unwrap_or_default());
        for ack in acks {
            if !self.send(&ack, arrival.peer).await && self.stalled.replace(arrival.peer) != Some(arrival.peer) {
                let _ = writeln!(context.err, "{} does not accept acknowledgment messages", arrival.peer);
            }
        }
        Ok(())
    }

    /// Returns whether the acknowledgment was handed to the session of `peer`.
    async fn send(&self, ack: &UserMessage, peer: Peer) -> bool {
        let lane = self.sessions.lanes_to(peer.queue_manager).into_iter().find(|lane| lane.peer() == peer);
        let (Some(lane), Ok(packet)) = (lane, ack.to_packet()) else { return false };
        let recoverable = ack.is_recoverable();
        // Express messages are confirmed only after ten seconds or more, which is too long to wait for.
        let acknowledged = if recoverable { self.confirm.clone() } else { mpsc::unbounded_channel().0 };
        let alone = ack.kind() != UserKind::Message;
        let sending = lane.send(SendRequest { token: 0, packet, recoverable, alone, acknowledged });
        let timeout = if self.stalled == Some(peer) { Duration::ZERO } else { SEND_TIMEOUT };
        matches!(tokio::time::timeout(timeout, sending).await, Ok(Ok(())))
    }
}
