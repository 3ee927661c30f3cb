//! `Sender` against a machine that follows each reading of the specification.

use std::net::Ipv4Addr;
use std::time::Duration;

use msmq::acks::{final_ack, order_ack};
use msmq::sequence::IncomingSequence;
use msmq::wire::{DeliveryMode, MessageClass, MessageId, Packet, UserKind, UserMessage};
use msmq::{Sender, SenderError};
use tokio::time::timeout;

use crate::THEIRS;
use crate::peer::PeerListener;
use crate::readings::{ACK_DELAY, OF_SESSIONS, Reading, ScriptedSession, advance_time_in_steps};

const OF_RECEIVERS: [Reading; 5] = [
    Reading::RecoverableOrderAck,
    Reading::AnyStart,
    Reading::OrderAckOfZero,
    Reading::NoPreviousNumber,
    Reading::DirectOrderQueue,
];
const ACK_ID: MessageId = MessageId { source: THEIRS, ordinal: 1 };
const SOON: Duration = Duration::from_secs(6);
const IN_DOUBT: &str = "the machine has refused a message: NACK_BAD_DST_Q, there is no such queue; it has not \
                        confirmed the later ones within 10s, so they may be missing from the queue";

/// Returns each reading, with both readings of A-19.
fn all_readings() -> impl Iterator<Item = [Reading; 2]> {
    let readings = OF_SESSIONS.into_iter().chain(OF_RECEIVERS);
    readings.flat_map(|reading| [[reading, Reading::AsTheBridge], [reading, Reading::RefusalOnly]])
}

/// The body decides what happens to a message: `r` finds no queue, `e` has expired, `q` exceeds the quota, `.` is fine.
fn refusal(body: u8) -> Option<MessageClass> {
    match body {
        b'r' => Some(MessageClass::NACK_BAD_DST_Q),
        b'e' => Some(MessageClass::NACK_REACH_QUEUE_TIMEOUT),
        b'q' => Some(MessageClass::NACK_Q_EXCEED_QUOTA),
        _ => None,
    }
}

/// A receiver as in MS-MQQB 3.1.5.8.
struct Machine {
    session: ScriptedSession,
    sequence: IncomingSequence,
    is_order_ack_due: bool,
    queue: Vec<MessageId>,
}

impl Machine {
    async fn serve(&mut self) {
        loop {
            match timeout(ACK_DELAY, self.session.packet()).await {
                Ok(Some(Packet::User(message))) => self.receive(&message).await,
                Ok(Some(_)) => {}
                Ok(None) => return,
                Err(_) => self.acknowledge().await,
            }
        }
    }

    async fn receive(&mut self, message: &UserMessage) {
        let body = message.properties.body[0];
        // The quota is checked after the sequence has advanced (3.1.5.8.8).
        let is_early = matches!(body, b'r' | b'e');
        if is_early && self.session.follows(Reading::RefusalNotStored) {
            return self.refuse(message).await;
        }
        self.session.store(message);
        let Some(header) = message.transaction() else { return self.queue.push(message.id()) };
        if body == b'e' && self.session.follows(Reading::SilentExpiry) {
            return;
        }
        self.sequence.id = header.sequence_id;
        if is_early && self.session.follows(Reading::RefusalOnly) {
            self.is_order_ack_due |= self.session.follows(Reading::OrderAckOfZero);
            return self.refuse(message).await;
        }
        let number = self.sequence.number;
        let may_skip = number == 0 && self.session.follows(Reading::AnyStart);
        if header.sequence_number > number && (header.previous_sequence_number <= number || may_skip) {
            self.sequence.number = header.sequence_number;
            match refusal(body) {
                Some(_) => self.refuse(message).await,
                None => self.queue.push(message.id()),
            }
        }
        self.is_order_ack_due = self.sequence.number > 0 || self.session.follows(Reading::OrderAckOfZero);
    }

    async fn refuse(&mut self, message: &UserMessage) {
        let class = refusal(message.properties.body[0]).unwrap();
        self.answer(final_ack(ACK_ID, 1, self.direct(), message, class).unwrap()).await;
    }

    async fn acknowledge(&mut self) {
        if !self.session.has_headers_on_messages() {
            self.session.acknowledge().await;
        }
        if std::mem::take(&mut self.is_order_ack_due) {
            let mut sequence = self.sequence;
            sequence.id.timestamp ^= u32::from(self.session.follows(Reading::OwnSequenceInOrderAck));
            self.answer(order_ack(ACK_ID, 1, THEIRS, self.direct(), sequence)).await;
        }
        self.session.acknowledge().await;
    }

    fn direct(&self) -> Option<std::net::IpAddr> {
        self.session.follows(Reading::DirectOrderQueue).then_some(Ipv4Addr::LOCALHOST.into())
    }

    async fn answer(&mut self, mut ack: UserMessage) {
        if ack.kind() == UserKind::OrderAck && self.session.follows(Reading::RecoverableOrderAck) {
            ack.delivery = DeliveryMode::Recoverable;
        }
        if self.session.follows(Reading::NoPreviousNumber) {
            let mut body = ack.properties.body.to_vec();
            body[12..16].fill(0);
            ack.properties.body = body.into();
        }
        if !self.session.follows(Reading::OwnConnection) {
            self.session.send(ack).await;
        }
    }
}

struct Pair {
    sender: Sender,
    machine: Machine,
    readings: Vec<Reading>,
}

impl Pair {
    async fn new(readings: &[Reading]) -> Self {
        let listener = PeerListener::new().await;
        let connecting = Sender::connect_at(r"DIRECT=OS:there\private$\orders", listener.address());
        let (sender, session) = tokio::join!(connecting, ScriptedSession::accept(&listener, readings));
        let machine =
            Machine { session, sequence: IncomingSequence::default(), is_order_ack_due: false, queue: Vec::new() };
        Self { sender: sender.unwrap(), machine, readings: readings.to_vec() }
    }

    fn messages(&mut self, bodies: &str) -> Vec<UserMessage> {
        let message = |body| {
            let mut message = self.sender.message();
            message.properties.set_body(vec![body].into(), 0);
            message
        };
        bodies.bytes().map(message).collect()
    }

    /// Sends a transactional message for each character. Returns `None` if the call is cancelled after `limit`.
    async fn send_for(&mut self, limit: Duration, bodies: &str) -> Option<Result<(), SenderError>> {
        let messages = self.messages(bodies);
        tokio::select! {
            outcome = timeout(limit, self.sender.send_all_transactional(messages)) => outcome.ok(),
            () = self.machine.serve() => panic!("{:?}: the session has ended", self.readings),
        }
    }

    /// Checks that the call names exactly the refused messages, and that the others are in the queue.
    async fn expect_exact_outcome(&mut self, limit: Duration, bodies: &str) {
        let case = format!("{:?}, {bodies}", self.readings);
        self.machine.queue.clear();
        let reported = match self.send_for(limit, bodies).await {
            Some(Ok(())) => Vec::new(),
            Some(Err(SenderError::Refused(refusals))) if !refusals.is_empty() => refusals,
            other => panic!("{case}: {other:?}"),
        };
        let expected = bodies.bytes().enumerate().filter_map(|(position, body)| Some((position, refusal(body)?)));
        assert_eq!(reported, expected.collect::<Vec<_>>(), "{case}");
        assert_eq!(self.machine.queue.len(), bodies.matches('.').count(), "{case}");
        assert!(self.machine.queue.is_sorted_by_key(|id| id.ordinal), "{case}");
        assert!(!self.machine.is_order_ack_due, "{case}: the order acknowledgment stays with the machine");
    }

    /// Checks that the call fails as a whole, and so does the next one. Returns the reason.
    async fn expect_failure(&mut self, limit: Duration, bodies: &str) -> String {
        let outcome = self.send_for(limit, bodies).await;
        let Some(Err(SenderError::Session(reason))) = outcome else {
            panic!("{:?}, {bodies}: {outcome:?}", self.readings)
        };
        assert!(matches!(self.send_for(SOON, ".").await, Some(Err(SenderError::Session(_)))));
        reason.to_string()
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_queue_is_reported_within_seconds_and_the_next_call_succeeds() {
    advance_time_in_steps();
    for readings in all_readings().chain([[Reading::RefusalNotStored; 2]]) {
        for bodies in ["r", "rrr", "..r", "e"] {
            let mut pair = Pair::new(&readings).await;
            for bodies in [bodies, bodies, "..", bodies, "."] {
                pair.expect_exact_outcome(SOON, bodies).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn messages_after_a_refusal_count_as_accepted_only_if_they_are_confirmed() {
    advance_time_in_steps();
    for readings in all_readings() {
        for bodies in ["r..", ".r.", ".r.r", "q.q."] {
            let mut pair = Pair::new(&readings).await;
            let checked = if readings[0] == Reading::AnyStart { bodies.trim_start_matches('r') } else { bodies };
            if readings[1] == Reading::RefusalOnly && checked.contains("r.") {
                assert_eq!(pair.expect_failure(Duration::from_secs(15), bodies).await, IN_DOUBT);
            } else {
                pair.expect_exact_outcome(SOON, bodies).await;
                pair.expect_exact_outcome(SOON, ".").await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn batches_larger_than_the_window_are_accepted_or_refused() {
    advance_time_in_steps();
    for readings in all_readings() {
        let mut pair = Pair::new(&readings).await;
        for body in [".", "r", "."] {
            pair.expect_exact_outcome(Duration::from_mins(1), &body.repeat(70)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_that_fill_the_window_for_good_fail_the_call_with_their_reason() {
    advance_time_in_steps();
    let mut pair = Pair::new(&[Reading::RefusalNotStored]).await;
    assert_eq!(pair.expect_failure(Duration::from_secs(15), &"r".repeat(70)).await, IN_DOUBT);
}

#[tokio::test(start_paused = true)]
async fn express_and_recoverable_messages_are_acknowledged() {
    advance_time_in_steps();
    for reading in OF_SESSIONS {
        let mut pair = Pair::new(&[reading]).await;
        let mut messages = pair.messages(&".".repeat(70));
        messages.iter_mut().step_by(5).for_each(|message| message.delivery = DeliveryMode::Express);
        let ids: Vec<_> = messages.iter().map(UserMessage::id).collect();
        tokio::select! {
            outcome = pair.sender.send_all(messages) => assert!(outcome.is_ok(), "{reading:?}: {outcome:?}"),
            () = pair.machine.serve() => panic!("{reading:?}: the session has ended"),
        }
        assert_eq!(pair.machine.queue, ids, "{reading:?}");
        assert_eq!(pair.sender.acknowledged(), 70, "{reading:?}");
    }
}

/// A-14: `AckSequenceNumber` says only that the message has arrived.
#[tokio::test(start_paused = true)]
async fn a_recoverable_message_without_its_bit_is_not_reported_as_stored() {
    advance_time_in_steps();
    let Pair { mut sender, mut machine, .. } = Pair::new(&[]).await;
    let answering = async {
        machine.session.packet().await.unwrap();
        machine.session.acknowledge().await;
    };
    let outcome = tokio::join!(sender.send("order"), answering).0;
    assert!(matches!(outcome, Err(SenderError::Session(_))), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_usable_answer_fails_and_names_the_causes() {
    advance_time_in_steps();
    for (reading, bodies) in [
        (Reading::OwnConnection, "."),
        (Reading::OwnConnection, "r"),
        (Reading::OwnSequenceInOrderAck, "."),
        (Reading::SilentExpiry, ".e."),
    ] {
        let reason = Pair::new(&[reading]).await.expect_failure(Duration::from_secs(310), bodies).await;
        for cause in ["within 300s", "a connection of its own", "the host in the queue's name", "has expired"] {
            assert!(reason.contains(cause), "{reading:?}: {reason}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusals_of_a_cancelled_call_are_not_blamed_on_the_next_one() {
    advance_time_in_steps();
    for reading in [Reading::AsTheBridge, Reading::RefusalOnly] {
        let mut pair = Pair::new(&[reading]).await;
        assert!(pair.send_for(ACK_DELAY / 2, "r").await.is_none());
        pair.expect_exact_outcome(SOON, "rr").await;
        assert!(pair.send_for(ACK_DELAY / 2, "r").await.is_none());
        if reading == Reading::RefusalOnly {
            assert_eq!(pair.expect_failure(Duration::from_secs(15), ".").await, IN_DOUBT);
        } else {
            pair.expect_exact_outcome(SOON, ".").await;
        }
    }
}
