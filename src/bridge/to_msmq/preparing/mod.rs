//! Turns a delivery into the packet that is stored and sent: converts, translates, signs and encrypts it.

mod frame;
mod jose;
mod replay;
mod request;
mod sender_protection;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use connector_api::{Fault, FaultKind, IncomingMessage};
use msmq::wire::{FormatName, Guid, MessageId, QueuePath, UserMessage};
use tokio::sync::OnceCell;

pub(crate) use self::frame::Frame;
use self::jose::JweHandling;
use self::request::ReplyError;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::{MessageProtector, ProtectError};
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::Services;
use crate::bridge::services::guid_ids::GuidId;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::services::tap::{self, DeliveryEncryption};
use crate::bridge::tracking::deliveries::Deliveries;
use crate::bridge::tracking::deliveries::tracker::EntryNumber;
use crate::bridge::tracking::ids::ordinals::MessageIdAllocator;
use crate::bridge::tracking::ids::renumbering::renumber;
use crate::bridge::tracking::queues::outgoing::{OutgoingQueueError, OutgoingQueues, QueuePurpose, Retention};
use crate::bridge::tracking::requests::{PendingRequest, Requests};
use crate::bridge::translate::{
    Translated, TranslationContext, Unsendable, check_mode, for_windows, is_signed, pulled_from, returned,
    without_copied_response_queue,
};
use crate::config::main_file::machines::split_origin;
use crate::config::{BodyPolicy, Destination, Protection};
use crate::store::QueueId;

/// A delivery translated to an MSMQ message, with its encoded packet.
pub(crate) struct PreparedPacket {
    /// Boxed, because it is large and passes through several futures.
    pub(crate) message: Box<UserMessage>,
    pub(crate) packet: Frame,
    pub(crate) marks: OutgoingMarks,
    pub(crate) destination: FormatName,
    /// Why the body could not be converted to the format that the route requests.
    unwritten: Option<String>,
    jwe: JweHandling,
    /// The change that invalidates the sender's signature, unless that has version 1.0.
    signature_risk: Option<&'static str>,
    pub(crate) request: Result<Option<PendingRequest>, ReplyError>,
}

/// What the preparers of all routes use.
pub(crate) struct PreparerParts {
    pub(crate) services: Arc<Services>,
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) connections: Arc<Connections>,
    pub(crate) protector: MessageProtector,
    pub(crate) decryptor: BodyDecryptor,
    pub(crate) ordinals: MessageIdAllocator,
    pub(crate) deliveries: Deliveries,
    pub(crate) requests: Requests,
    pub(crate) admission: Arc<Admission>,
    /// The queue that receives acknowledgments for messages sent by this bridge.
    pub(crate) acks: FormatName,
    pub(crate) own_queues: Reloadable<OwnQueues>,
}

/// Prepares the messages of one route, for its consumer or for a queue command.
pub(crate) struct Preparer {
    route: Arc<ReturnEntry>,
    parts: Arc<PreparerParts>,
    /// The destination's queue manager GUID, used until the outgoing queue has had a session.
    first_machine: OnceCell<Option<Guid>>,
    has_dropped_correlation_id: AtomicBool,
}

impl Preparer {
    pub(crate) fn new(route: &Arc<ReturnEntry>, parts: &Arc<PreparerParts>) -> Self {
        Self {
            route: Arc::clone(route),
            parts: Arc::clone(parts),
            first_machine: OnceCell::new(),
            has_dropped_correlation_id: false.into(),
        }
    }

    /// Logs and counts a delivery that the route will store.
    pub(crate) fn report(&self, incoming: &IncomingMessage, prepared: &PreparedPacket, may_be_duplicate: bool) {
        let config = &self.route.config;
        self.warn_of_unreadable(incoming, prepared);
        let PreparedPacket { message, destination, unwritten, jwe, request, .. } = prepared;
        self.warn_of_lost_correlation(incoming, message, request.as_ref().err());
        if let Some(reason) = unwritten {
            self.route.counters.unread_body();
            tracing::warn!(
                event = "body_unwritten", route = %config.name, message_id = %message.id(),
                foreign_id = incoming.message_id.as_deref(), reason = %reason,
                "cannot convert a body for Windows; it is sent unchanged"
            );
        }
        if may_be_duplicate {
            self.route.counters.possible_duplicate();
            tracing::warn!(
                event = "possible_duplicate", route = %config.name, queue = %destination, message_id = %message.id(),
                foreign_id = incoming.message_id.as_deref(),
                "nothing shows whether a delivery repeats an earlier one, so it is sent and may arrive twice"
            );
        }
        tracing::debug!(
            event = "message_taken", route = %config.name, queue = %destination, message_id = %message.id(),
            foreign_id = incoming.message_id.as_deref(), correlation_id = incoming.correlation_id.as_deref(),
            "received a message from the broker"
        );
        let describe = || tap::taken(incoming, self.arrived(incoming, *jwe == JweHandling::Decrypted), message);
        self.parts.services.counters.taps.offer(&config.name, describe);
    }

    /// Warns if the receiver may be unable to decrypt or verify the message.
    fn warn_of_unreadable(&self, incoming: &IncomingMessage, prepared: &PreparedPacket) {
        let PreparedPacket { message, destination, jwe, signature_risk, .. } = prepared;
        let route = &self.route.config.name;
        let foreign_id = incoming.message_id.as_deref();
        if *jwe == JweHandling::ForOtherKey {
            tracing::warn!(
                event = "jwe_not_decrypted", route = %route, queue = %destination, message_id = %message.id(), foreign_id,
                "none of the bridge's keys decrypts an encrypted body (a JWE), so it is sent still encrypted -> if it is \
                 for a retired key, add that key to keys.former_key_files and publish the message again; if it is for \
                 the receiver, set security.mode = \"transparent\""
            );
        }
        if let Some(reason) = signature_risk.filter(|_| !self.route.has_risked_signature.swap(true, Ordering::Relaxed))
        {
            tracing::warn!(
                event = "signature_at_risk", route = %route, queue = %destination, message_id = %message.id(), foreign_id,
                reason,
                "the route changes messages whose signatures it cannot verify; their receiver will refuse them unless \
                 the signatures have version 1.0"
            );
        }
    }

    /// Prepares the delivery that the tracker knows as `number`, and returns its outgoing queue too.
    pub(crate) async fn prepare(
        &self,
        incoming: &IncomingMessage,
        number: EntryNumber,
    ) -> Result<(PreparedPacket, QueueId), ProtectError> {
        let prepared = self.translate(incoming, Some(number), self.parts.ordinals.next().await).await?;
        let queue = self.queue_for(&prepared.destination, &prepared.message).await?;
        Ok((prepared, queue))
    }

    /// Builds the final packet before it is stored, so that a body to be encrypted never reaches the disk as plaintext.
    /// `number` is the tracker's entry; a replayed delivery has none. The message gets `fresh` unless it keeps its own id.
    pub(crate) async fn translate(
        &self,
        incoming: &IncomingMessage,
        number: Option<EntryNumber>,
        fresh: MessageId,
    ) -> Result<PreparedPacket, ProtectError> {
        let config = &self.route.config;
        let (now, own_queues) = (self.parts.services.clock.unix_now(), self.parts.own_queues.now());
        let leads_to = &own_queues.of_connector(&config.from.connector);
        let context = TranslationContext { fresh, now, acks: &self.parts.acks, leads_to };
        check_mode(&incoming.headers, config.protection).map_err(|why| not_transparent(&why, incoming))?;
        let (opened, jwe) = jose::decrypted(incoming, config, &self.parts.decryptor).await?;
        let is_decrypted = sender_protection::is_decrypted(incoming, config, jwe);
        let incoming = opened.as_ref().unwrap_or(incoming);
        let (converted, unwritten) = self.convert(incoming, is_decrypted).await?;
        let incoming = converted.as_ref().unwrap_or(incoming);
        let own_request = without_copied_response_queue(incoming, config, &own_queues);
        let incoming = own_request.as_ref().unwrap_or(incoming);
        let Translated { destination, mut message } =
            returned(incoming, &self.route, &context, &own_queues).map_err(|why| unsendable(&why))?;
        if is_decrypted && !message.is_encrypted() {
            self.check_decrypted()?;
        }
        // An id with the bridge's own GUID could collide with one that it assigns.
        if message.id().source == context.fresh.source || !self.keep_id(number, incoming, &message, &destination).await
        {
            renumber(&mut message, context.fresh);
        }
        if let Some(id) = GuidId::in_correlation(message.properties.correlation_id) {
            // Boxed, so that its size does not add to the future of every other message.
            Box::pin(self.correlate_by_guid(id, incoming, &destination, &mut message)).await?;
        }
        let signature_risk = self.check_signature(incoming, &mut message)?;
        let request = self.track_request(incoming, &destination, &mut message, context.fresh);
        let (message, packet) = self.protect(Box::new(message), &destination).await?;
        // Only a replay may stop before it asks for the queue, which makes the same check.
        if number.is_none() {
            self.parts.outgoing.check_destination(&destination, QueuePurpose::Messages).map_err(no_queue)?;
        }
        Ok(PreparedPacket {
            marks: self.route.marks(&message),
            message,
            packet,
            destination,
            unwritten,
            jwe,
            signature_risk,
            request,
        })
    }

    /// Checks that the route has the keys with which it signs and encrypts.
    pub(crate) async fn check_keys(&self) -> Result<(), Fault> {
        let config = &self.route.config;
        self.parts.protector.check(&config.to.queue, config.protection).await.map_err(ProtectError::into_fault)
    }

    /// Signs and encrypts a new message as the route demands.
    async fn protect(
        &self,
        message: Box<UserMessage>,
        destination: &FormatName,
    ) -> Result<(Box<UserMessage>, Frame), ProtectError> {
        let protection = self.route.config.protection;
        let (message, signature) =
            self.parts.protector.seal(message, destination, protection, self.route.config.signing).await?;
        let packet = Frame::new(&message, signature, &self.route)?;
        self.check_size(packet.size())?;
        Ok((message, packet))
    }

    /// Refuses a packet that would not fit even into an empty queue.
    fn check_size(&self, size: usize) -> Result<(), ProtectError> {
        let quotas = [("to.quota", self.route.config.to.quota), ("[store] quota", self.parts.services.store.quota())];
        match quotas.into_iter().find(|(_, quota)| size as u64 > *quota) {
            Some((key, quota)) => Err(ProtectError::refused(
                format!("it can never fit into its outgoing queue, because {key} is {quota} bytes"),
                "raise that quota",
            )),
            None => Ok(()),
        }
    }

    /// Returns the outgoing queue for a message, and creates what it lacks.
    async fn queue_for(&self, destination: &FormatName, message: &UserMessage) -> Result<QueueId, ProtectError> {
        let retention = Retention::of(message, self.route.marks(message), self.route.config.to.quota);
        self.parts.outgoing.for_messages(destination, retention).await.map_err(no_queue)
    }

    fn arrived(&self, incoming: &IncomingMessage, is_opened: bool) -> DeliveryEncryption {
        match self.route.config.protection {
            _ if incoming.content_type.as_deref().is_some_and(jose::is_jose) => DeliveryEncryption::Jwe { is_opened },
            Protection::Transparent => DeliveryEncryption::Unchanged,
            Protection::Own { .. } => DeliveryEncryption::Clear,
        }
    }

    /// Applies `to.body` or `to.code_page`. Returns the converted delivery, or the reason why it passes through unchanged.
    async fn convert(
        &self,
        incoming: &IncomingMessage,
        was_encrypted: bool,
    ) -> Result<(Option<IncomingMessage>, Option<String>), ProtectError> {
        let is_secret =
            was_encrypted || matches!(self.route.config.protection, Protection::Own { encrypt: Some(_), .. });
        let policy = self.route.config.to.body.policy;
        match (for_windows(incoming, &self.route, &self.parts.services.cpu_pool).await, policy) {
            (Ok(converted), _) => Ok((converted, None)),
            (Err(error), BodyPolicy::Pass) => Ok((None, Some(error.reason(is_secret)))),
            (Err(error), BodyPolicy::SetAside) => {
                self.route.counters.unread_body();
                let cause = format!("its body can't be converted: {}", error.reason(true));
                let fault =
                    Fault::new(FaultKind::Other, cause, "correct the publisher's bodies, or to.body or to.schema");
                let with_details = |why: &str| fault.clone().because(format!("its body can't be converted: {why}"));
                Err(ProtectError::Refused(Fault::quoting(&error.reason(is_secret), with_details)))
            }
        }
    }

    /// Whether a message may keep the MSMQ id in its `message-id`.
    async fn keep_id(
        &self,
        number: Option<EntryNumber>,
        incoming: &IncomingMessage,
        message: &UserMessage,
        destination: &FormatName,
    ) -> bool {
        if !self.route.config.to.keep_message_id {
            return false;
        }
        // Without the tracker, a new id is the safe choice, unless it would invalidate a signature.
        let Some(number) = number else { return message.is_signed() };
        let machine = match (self.parts.outgoing.machine_of(destination), &self.route.config.to.queue) {
            (None, Destination::Fixed(_)) => {
                *self.first_machine.get_or_init(|| self.parts.connections.identify(destination)).await
            }
            (machine, _) => machine,
        };
        // Boxed, so that its size does not add to the future of every other message.
        if let Some(origin) = pulled_from(incoming)
            && Box::pin(self.may_know_id(origin, machine)).await
        {
            return false;
        }
        self.parts.deliveries.with(|tracker, _| tracker.keep_id(number, message.id(), machine.unwrap_or_default()))
    }

    /// Returns whether `machine` may already have received a message that was pulled from `origin`, and so would drop it.
    async fn may_know_id(&self, origin: &str, machine: Option<Guid>) -> bool {
        match (split_origin(origin), machine) {
            // A system queue holds what its machine has sent to others.
            (None | Some((_, QueuePath::System(_))), _) | (_, None) => true,
            (Some((section, _)), Some(machine)) => {
                self.parts.connections.identify_pulled(section).await.is_none_or(|pulled| pulled == machine)
            }
        }
    }
}

fn not_transparent(why: &Unsendable, incoming: &IncomingMessage) -> ProtectError {
    const MODE: &str = "if the destination has the private key, set mode = \"transparent\" in the route's [security]";
    let signature = if is_signed(incoming) { "; a 2.0 signature may also need keep_destination = true" } else { "" };
    ProtectError::refused(why.to_string(), &format!("{MODE}{signature}"))
}

fn unsendable(why: &Unsendable) -> ProtectError {
    let remedy = match why {
        Unsendable::Destination(reason) => return no_destination(reason),
        Unsendable::NoDestination(given) => {
            let fault = Fault::new(
                FaultKind::Other,
                "it has no destination",
                "let the publisher put a format name into reply-to",
            );
            let with_details = |given: &str| fault.clone().because(Unsendable::NoDestination(given.to_owned()));
            return ProtectError::Refused(Fault::quoting(given, with_details));
        }
        Unsendable::Label(_) => {
            "let the publisher shorten the label, or set to.label to a fixed text, which would invalidate a sender's \
             signature"
        }
        Unsendable::Header { .. } => "let the publisher correct that header",
        Unsendable::TooLarge { .. } => "let the publisher send smaller messages",
        Unsendable::Wire(_) => "let the publisher correct the message's headers",
    };
    ProtectError::refused(why.to_string(), remedy)
}

fn no_queue(why: OutgoingQueueError) -> ProtectError {
    match why {
        OutgoingQueueError::Never(reason) => no_destination(&reason),
        OutgoingQueueError::NotNow(reason) => ProtectError::later(reason),
        OutgoingQueueError::Store(error) => ProtectError::Later(store_fault(&error)),
    }
}

/// `reason` may quote the message's `reply-to`.
fn no_destination(reason: &str) -> ProtectError {
    let fault =
        Fault::new(FaultKind::Other, "its destination can't be used", "correct to.queue, or the publisher's reply-to");
    ProtectError::Lacking(Fault::quoting(reason, |reason| fault.clone().because(reason)))
}
