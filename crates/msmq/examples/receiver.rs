//! A stand-in for the bridge that answers `windows/pilot.ps1`: `cargo run --example receiver -- --help`.
//!
//! It shows the layer below `Receiver`, which a program needs to refuse messages or to answer on their session. It
//! acknowledges every message at once. To receive messages, start with the example `receive` instead.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line program")]

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use msmq::acks;
use msmq::net::{
    Clock, LinkSettings, Listener, MessageHandler, ReceivedMessage, SendRequest, SessionHandler, SessionLimits,
    Sessions, SettlementHandle, StopSwitch,
};
use msmq::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use msmq::session::SessionSettings;
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MAX_PACKET_SIZE, MessageClass, MessageId, QueueField,
    TransactionHeader, TxSequenceId, UserKind, UserMessage,
};
use tokio::sync::mpsc;

const USAGE: &str = "\
usage: receiver ADDRESS:PORT [--count N] [--timeout SECONDS] [--echo QUEUE]

Listens for MSMQ sessions and prints the incoming messages. Port 0 selects a free port. With --count it exits after N
messages, and fails if they have not arrived within --timeout seconds (default 60).

With --echo it answers windows/pilot.ps1 as a bridge does: it acknowledges messages for QUEUE, such as private$\\pilot, and
returns them to their response queue. Those for QUEUE-new-id come back with an id of the receiver, and those for
QUEUE-transactional as transactional messages. It refuses all others.

example: receiver 127.0.0.1:1801";

/// Suffixes of the `--echo` queue name.
const NEW_ID: &str = "-new-id";
const TRANSACTIONAL: &str = "-transactional";

pub(crate) struct Arguments {
    address: SocketAddr,
    count: Option<usize>,
    timeout: Duration,
    echo: Option<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    let Some(arguments) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return 2.into();
    };
    let timeout = if arguments.count.is_some() { arguments.timeout } else { Duration::MAX };
    match tokio::time::timeout(timeout, receive(&arguments)).await {
        Ok(Ok(())) => 0.into(),
        Ok(Err(error)) => {
            eprintln!("receiver: {error}");
            1.into()
        }
        Err(_) => {
            eprintln!("receiver: the messages did not arrive within {timeout:?}");
            1.into()
        }
    }
}

pub(crate) async fn receive(arguments: &Arguments) -> Result<(), Box<dyn std::error::Error>> {
    let listener = Listener::bind(arguments.address).await?;
    println!("listening at {}", listener.address());
    let (found, mut messages) = mpsc::unbounded_channel();
    let settings = LinkSettings {
        session: SessionSettings::new(Guid::from_random(rand::random())),
        max_packet: MAX_PACKET_SIZE,
        slow_sender_timeout: Duration::from_secs(60),
    };
    let (switch, stop) = StopSwitch::new();
    let reception: Arc<dyn SessionHandler> = Arc::new(PrintHandler(found));
    let sessions = Sessions::new(SessionLimits::new(100));
    let listening = tokio::spawn(listener.run(Clock::start(), settings, reception, sessions.clone(), stop));
    let last = MessageId { source: settings.session.local, ordinal: 0 };
    let mut echo =
        arguments.echo.clone().map(|queue| Echo { queue, last, sequences: HashMap::new(), sent: HashMap::new() });
    let mut seen = 0;
    while arguments.count.is_none_or(|count| seen < count) {
        let Some(arrival) = messages.recv().await else { break };
        print(&arrival.message);
        for answer in echo.as_mut().map_or_default(|echo| echo.answers(&arrival)) {
            if let Err(why) = send_back(&answer, arrival.peer.queue_manager, &sessions).await {
                eprintln!("receiver: cannot send an answer: {why}");
            }
        }
        seen += 1;
    }
    // Stop gracefully, so that the last acknowledgments are sent.
    switch.stop();
    listening.await?;
    Ok(())
}

/// Acknowledges each message as soon as it is queued for printing.
#[derive(Clone)]
struct PrintHandler(mpsc::UnboundedSender<ReceivedMessage>);

impl SessionHandler for PrintHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::ready(()))
    }
}

impl MessageHandler for PrintHandler {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        match self.0.send(arrival) {
            Ok(()) => verdict.stored(),
            Err(_) => verdict.hold("the receiver is shutting down".to_owned()),
        }
    }
}

/// The state for the answers of `--echo`, which are sent only to direct format names.
struct Echo {
    queue: String,
    last: MessageId,
    /// The incoming sequences, by sender and destination.
    sequences: HashMap<(Guid, String), IncomingSequence>,
    /// The sequence id and last number of the transactional answers, by response queue.
    sent: HashMap<String, (TxSequenceId, u32)>,
}

impl Echo {
    fn answers(&mut self, arrival: &ReceivedMessage) -> Vec<UserMessage> {
        let message = arrival.message.as_ref();
        let destination = message.destination_text().unwrap_or_default();
        let path = destination.split_once('\\').map_or("", |(_, path)| path);
        let suffixes = ["", "-transparent", NEW_ID, TRANSACTIONAL];
        let suffix = suffixes.into_iter().find(|suffix| path.eq_ignore_ascii_case(&format!("{}{suffix}", self.queue)));
        let is_known = suffix.is_some();
        let mut answers = Vec::new();
        let now = message.user.sent_time;
        if let Some(place) = message.transaction().map(SequencePosition::of) {
            let sequence = self.sequences.entry((message.id().source, destination)).or_default();
            let turn = sequence.turn(place);
            match turn {
                OrderCheck::Now => *sequence = IncomingSequence::after(place),
                OrderCheck::Past => {}
                OrderCheck::NotYet | OrderCheck::Stale => return answers,
            }
            let last = *sequence;
            let sender = Some(arrival.peer.address.ip().to_canonical());
            if turn == OrderCheck::Now && !is_known {
                answers.extend(acks::final_ack(
                    self.next_id(),
                    now.into(),
                    sender,
                    message,
                    MessageClass::NACK_BAD_DST_Q,
                ));
            }
            answers.push(acks::order_ack(self.next_id(), now.into(), message.id().source, sender, last));
            if turn == OrderCheck::Past {
                return answers;
            }
            if is_known && acks::asks_for_final(message) {
                answers.extend(acks::final_ack(self.next_id(), now.into(), sender, message, MessageClass::ACK_RECEIVE));
            }
        }
        let classes: &[_] = if is_known {
            &[MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE]
        } else {
            &[MessageClass::NACK_BAD_DST_Q]
        };
        if let Some(queue @ FormatName::Direct(_)) = message.admin_queue() {
            for class in classes.iter().filter(|class| acks::is_requested(message, **class)) {
                answers.push(acks::administration_ack(self.next_id(), now.into(), &queue, message, *class));
            }
        }
        if is_known && let Some(FormatName::Direct(queue)) = message.response_queue() {
            // The bridge keeps the message id.
            let id = if suffix == Some("") { message.id() } else { self.next_id() };
            let mut echo = UserMessage::new(id, now, Guid::NULL, QueueField::direct(&queue));
            echo.base.set_priority(message.base.priority());
            echo.user.time_to_be_received = message.user.time_to_be_received;
            echo.properties = message.properties.clone();
            echo.properties.ack_request = AckRequest(0);
            if suffix == Some(TRANSACTIONAL) {
                self.make_transactional(&mut echo);
            }
            answers.push(echo);
        }
        answers
    }

    /// Makes the answer a transaction of its own, and the next one in its queue's sequence.
    fn make_transactional(&mut self, answer: &mut UserMessage) {
        let first = TxSequenceId { timestamp: answer.user.sent_time, ordinal: answer.id().ordinal };
        let (sequence_id, last) = self.sent.entry(answer.destination_text().unwrap_or_default()).or_insert((first, 0));
        let mut header = TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: *sequence_id,
            sequence_number: last.wrapping_add(1),
            previous_sequence_number: *last,
            connector_queue_manager: None,
        };
        *last = header.sequence_number;
        header.set_transaction_index(answer.id().ordinal);
        answer.delivery = DeliveryMode::Transactional(header);
        answer.base.set_priority(0);
    }

    const fn next_id(&mut self) -> MessageId {
        self.last.ordinal = self.last.ordinal.wrapping_add(1);
        self.last
    }
}

/// Sends an answer on the session that the peer opened, without retries.
async fn send_back(answer: &UserMessage, to: Guid, sessions: &Sessions) -> Result<(), String> {
    let consignment = SendRequest {
        token: 0,
        packet: answer.to_packet().map_err(|error| error.to_string())?,
        recoverable: answer.is_recoverable(),
        alone: answer.kind() != UserKind::Message,
        acknowledged: mpsc::unbounded_channel().0,
    };
    let lane = sessions.lanes_to(to).pop().ok_or("the session has ended")?;
    lane.send(consignment).await.map_err(|_| lane.reason())
}

fn print(message: &UserMessage) {
    println!("message {}", message.id());
    let properties = &message.properties;
    let correlation = MessageId::from_wire(properties.correlation_id);
    for (name, value) in [
        ("for", message.destination_text()),
        ("label", properties.label.as_ref().map(ToString::to_string)),
        ("answers", (correlation != MessageId::default()).then(|| correlation.to_string())),
        ("replies to", message.response_queue_text()),
    ] {
        if let Some(value) = value {
            println!("  {name:<12} {value}");
        }
    }
    match std::str::from_utf8(&properties.body) {
        Ok(text) => println!("  {:<12} {text}", "body"),
        Err(_) => println!("  {:<12} {} bytes", "body", properties.body.len()),
    }
}

pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Option<Arguments> {
    let mut parsed = Arguments {
        address: arguments.next()?.parse().ok()?,
        count: None,
        timeout: Duration::from_secs(60),
        echo: None,
    };
    while let Some(option) = arguments.next() {
        match option.as_str() {
            "--count" => parsed.count = Some(arguments.next()?.parse().ok()?),
            "--timeout" => parsed.timeout = Duration::from_secs(arguments.next()?.parse().ok()?),
            "--echo" => parsed.echo = Some(arguments.next()?),
            _ => return None,
        }
    }
    Some(parsed)
}
