use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use msmq::net::{MessageHandler, Peer, ReceivedMessage, SessionHandler, SettlementHandle};
use msmq::wire::{AckRequest, Guid, MessageClass, MessageId, UserMessage};

use super::SESSION_WINDOW;
use super::acknowledging::{OfferDetails, OfferedMessage, PendingAck};
use super::duplicate_key::DuplicateKeys;
use super::session::SessionIngress;
use super::unreadable::UnreadablePacketCounts;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::admission::{Admission, RouteCache};
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::{SecurityCheckResult, SecurityChecker};
use crate::bridge::services::Services;
use crate::bridge::tracking::acks::Acknowledger;
use crate::bridge::tracking::acks::delayed_acks::{DelayedAckSlot, DelayedAcks};
use crate::bridge::tracking::acks::delivery_wait::DeliveryWait;
use crate::bridge::tracking::acks::order_acks::{DestinationKeys, OrderAcks, in_sequence};
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::acks::trace_report::report_queue;
use crate::bridge::tracking::queues::dead_letters::DeadLetters;
use crate::bridge::tracking::queues::refused::RefusedQueue;
use crate::config::{Acknowledge, OnQuota};
use crate::store::{InSequence, NewMessage, Offer, OverflowAction, SetAside, Stream, WritePolicy};
use crate::telemetry::warnings::NO_COPY;

/// Entry point for incoming messages: runs the admission checks, stores admitted messages and acknowledges them.
#[derive(Clone)]
pub(crate) struct Ingress {
    pub(crate) services: Arc<Services>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) acknowledger: Acknowledger,
    pub(super) ack_receiver: Arc<AckReceiver>,
    pub(crate) order_acks: OrderAcks,
    pub(crate) dead_letters: DeadLetters,
    pub(super) refused: RefusedQueue,
    pub(crate) checker: SecurityChecker,
    pub(crate) unreadable: UnreadablePacketCounts,
    delivery_wait: Arc<DeliveryWait>,
    /// Holds back acknowledgments until the related acknowledgment messages are sent. One per session.
    answers_first: DelayedAcks,
    /// Number of messages that the session has offered to the store.
    offered: Arc<AtomicU64>,
    duplicate_keys: DuplicateKeys,
}

impl Ingress {
    /// Creates the ingress for a store.
    pub(crate) fn new(
        services: Arc<Services>,
        acknowledger: Acknowledger,
        ack_receiver: Arc<AckReceiver>,
        dead_letters: DeadLetters,
        refused: RefusedQueue,
        checker: SecurityChecker,
    ) -> Self {
        let unreadable = UnreadablePacketCounts::default();
        Self {
            delivery_wait: Arc::new(DeliveryWait::new(services.store.clone(), services.clock)),
            order_acks: OrderAcks::new(services.clock, Arc::clone(&services.counters)),
            admission: Arc::clone(&acknowledger.admission),
            services,
            acknowledger,
            ack_receiver,
            dead_letters,
            refused,
            checker,
            unreadable,
            answers_first: DelayedAcks::default(),
            offered: Arc::default(),
            duplicate_keys: DuplicateKeys::default(),
        }
    }
}

impl fmt::Debug for Ingress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ingress").finish_non_exhaustive()
    }
}

impl SessionHandler for Ingress {
    fn ready(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.services.store.ready())
    }

    fn stands_in_for(&self, server: Guid) -> bool {
        self.admission.stands_in_for(server)
    }

    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(SessionIngress::new(Self {
            answers_first: DelayedAcks::default(),
            offered: Arc::default(),
            duplicate_keys: DuplicateKeys::default(),
            ..self.clone()
        }))
    }
}

/// The reason that is kept with a message refused by a full queue.
const QUEUE_WAS_FULL: &str = "its queue was full";

/// An incoming message with the result of its admission checks.
pub(crate) struct CheckedMessage {
    pub(crate) arrival: ReceivedMessage,
    /// The route that accepts the message, or the reason for refusing it.
    pub(crate) outcome: Result<Arc<RouteEntry>, Rejection>,
    /// Set, with the reason, if it is not known yet whether the queue belongs to this machine.
    pub(crate) undecided: Option<String>,
    /// Sequence position; `None` unless transactional.
    pub(crate) sequence: Option<InSequence>,
    pub(crate) verdict: SettlementHandle,
    pub(crate) now: u64,
}

impl Ingress {
    /// Runs the admission checks that need no I/O. Returns `None` if the message is already settled.
    pub(crate) fn judge(
        &self,
        arrival: ReceivedMessage,
        verdict: SettlementHandle,
        now: u64,
        destinations: &mut DestinationKeys,
        routes: &mut RouteCache,
    ) -> Option<CheckedMessage> {
        let ReceivedMessage { message, frame, peer } = &arrival;
        let peer = *peer;
        destinations.note_machine(&self.acknowledger.return_addresses, peer);
        self.note_acknowledgment(message, peer);
        self.note_requester(message, peer);
        let size = frame.bytes().len();
        let outcome = match self.admission.judge_cached(message, size, peer.local.ip(), now, routes) {
            Ok(route) => route.check_size(size, &self.services.store).map(|()| route),
            // Without a route, the bridge itself is the recipient, and has logged it.
            Err(rejection) if rejection.has_no_queue() && self.is_for_acks(message, peer) => {
                verdict.rejected();
                return None;
            }
            Err(rejection) => Err(rejection),
        };
        let undecided = outcome.as_ref().err().and_then(|rejection| self.admission.undecided(message, rejection));
        let sequence = in_sequence(message, peer, destinations);
        Some(CheckedMessage { arrival, outcome, undecided, sequence, verdict, now })
    }

    /// Closes the session without acknowledging the message, so that the sender keeps it.
    pub(crate) fn hold(checked: CheckedMessage, reason: &str) {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, outcome, verdict, .. } = checked;
        if let Ok(route) = &outcome {
            route.counters.held();
        }
        tracing::warn!(
            event = "message_held", route = outcome.as_ref().ok().map(|route| route.config.name.as_str()),
            queue = message.destination().map(tracing::field::display), peer = %peer, source_machine = %message.id().source,
            message_id = %message.id(), reason = %reason,
            "cannot check a message now; its session is closed and the sender keeps the message"
        );
        verdict.hold(reason.to_owned());
    }

    /// Puts a message into its queue. The session acknowledges it once it is written or confirmed.
    pub(crate) fn store(
        &self,
        checked: CheckedMessage,
        route: Arc<RouteEntry>,
        examined: SecurityCheckResult,
        stream: &Stream,
    ) {
        let SecurityCheckResult { marks, decrypted } = examined;
        let CheckedMessage { arrival: ReceivedMessage { message, frame, peer }, sequence, verdict, now, .. } = checked;
        let size = frame.bytes().len();
        let mut new = NewMessage {
            queue: route.queue,
            // Transactional messages keep their sequence order regardless of priority.
            priority: if sequence.is_some() { 0 } else { message.base.priority() },
            frame: frame.bytes().clone(),
            received_at: now,
            duplicate_key: sequence.is_none().then(|| self.duplicate_keys.of(&message, &route.path, marks)),
            sent_time: message.user.sent_time,
            sequence,
            foreign: None,
            marks: marks.to_bits(),
            companions: self.on_arrival(&message, peer),
            queue_quota: route.config.from.quota,
            counts_too: None,
            stream: Some(stream.clone()),
            if_full: None,
        };
        let mut keeping = None;
        if route.config.from.on_quota == OnQuota::Refuse {
            let class = MessageClass::NACK_Q_EXCEED_QUOTA;
            let (origin, reason) = (route.queue_name.clone(), QUEUE_WAS_FULL.to_owned());
            // Without a place for the copy, a full queue holds the message. The store reports its own failure.
            if let Ok((dead_letter, place)) =
                self.copy_if_full(&message, &new, SetAside { origin, class: class.0, reason, at: now })
            {
                new.if_full = Some(OverflowAction { answers: self.everything(&message, class, peer), dead_letter });
                keeping = Some(place);
            }
        }
        let writing = route.write_policy();
        // Another bridge may already have published the first messages of a session.
        let is_early = self.offered.fetch_add(1, Ordering::Relaxed) < u64::from(SESSION_WINDOW);
        let may_be_repeated = writing == WritePolicy::Never && is_early;
        let (id, reply) = (message.id(), self.reply(Some(&route), &message, peer, sequence, verdict));
        let (stream, services) = (stream.clone(), Arc::clone(&self.services));
        let decrypted = decrypted.filter(|_| writing != WritePolicy::AtOnce);
        let details = Some(OfferDetails { route, message, decrypted, marks, size, peer, stream, keeping, services });
        self.services.store.offer(Offer {
            message: new,
            id,
            writing,
            may_be_repeated,
            waiter: Box::new(OfferedMessage { details, decoded: None, decrypted: None, reply }),
        });
    }

    /// Prepares the acknowledgment of the session's next message.
    pub(super) fn reply(
        &self,
        route: Option<&Arc<RouteEntry>>,
        message: &UserMessage,
        peer: Peer,
        sequence: Option<InSequence>,
        verdict: SettlementHandle,
    ) -> PendingAck {
        let is_confirmed = route.is_some_and(|route| route.config.from.acknowledge == Acknowledge::Confirmed);
        let answers_in = is_confirmed.then(|| self.acknowledger.answers_queue(message, peer.local.ip())).flatten();
        if answers_in.is_some() {
            self.answers_first.begin(&self.delivery_wait, &verdict);
        }
        let hold = if is_confirmed { self.answers_first.hold(answers_in) } else { DelayedAckSlot::default() };
        let computer = sequence.and_then(|_| self.admission.addressed_computer(message));
        PendingAck { verdict, sequence, computer, order_acks: self.order_acks.clone(), hold, is_confirmed }
    }
}

impl Ingress {
    /// Builds the acknowledgment message of this class, if the sender requested it.
    pub(crate) fn companions(&self, message: &UserMessage, class: MessageClass, peer: Peer) -> Vec<NewMessage> {
        self.acknowledger.companion(message, class, peer.local.ip()).into_iter().collect()
    }

    /// Builds the acknowledgment and report messages for a message that has reached its queue.
    fn on_arrival(&self, message: &UserMessage, peer: Peer) -> Vec<NewMessage> {
        let mut sent = self.companions(message, MessageClass::ACK_REACH_QUEUE, peer);
        sent.extend(self.acknowledger.report(message));
        sent
    }

    /// Builds all acknowledgments of this class that the sender must get, including the final acknowledgment.
    fn everything(&self, message: &UserMessage, class: MessageClass, peer: Peer) -> Vec<NewMessage> {
        self.acknowledger.all(message, class, peer.local.ip())
    }

    /// Records which peer requested acknowledgments or reports to which queues, so that outgoing queues are shared
    /// fairly among peers.
    fn note_requester(&self, message: &UserMessage, peer: Peer) {
        let asks = message.properties.ack_request != AckRequest::default();
        let admin = if asks { message.admin_queue() } else { None };
        for queue in admin.into_iter().chain(report_queue(message)) {
            self.acknowledger.outgoing.note_requester(&queue, peer.address.ip());
        }
    }

    /// Returns whether this acknowledges a message sent by the bridge. If no route accepts it, it is only logged.
    fn is_for_acks(&self, message: &UserMessage, peer: Peer) -> bool {
        message.properties.class.is_acknowledgment()
            && message.destination().is_some_and(|name| self.admission.is_acks(&name, peer.local.ip()))
    }

    fn note_acknowledgment(&self, message: &UserMessage, peer: Peer) {
        let class = message.properties.class;
        if !self.is_for_acks(message, peer) {
            return;
        }
        let about = MessageId::from_wire(message.properties.correlation_id);
        if class.is_negative() {
            // An acknowledgment names the original destination as its response queue.
            let queue = message.response_queue().map_or_default(|queue| format!(" for {queue}"));
            tracing::warn!(
                event = "message_not_delivered", message_id = %about, class = %class, peer = %peer,
                source_machine = %message.id().source,
                "a message{queue} has failed on Windows, because {}; {NO_COPY}",
                class.meaning()
            );
        } else {
            tracing::debug!(
                event = "message_delivered", message_id = %about, class = %class, peer = %peer,
                source_machine = %message.id().source, "a message sent by the bridge reached its queue or was received"
            );
        }
    }
}
