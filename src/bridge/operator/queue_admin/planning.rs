//! The rules for putting a stored message into a queue. `move`, `replay` and `import` all come through here, so a
//! forged, unauthorised or expired message reaches a route by none of them, and no unprotected one an outgoing queue.

mod chosen;
mod configured;
mod outgoing;
mod sending;

use std::time::Duration;

use msmq::wire::{BaseHeader, UserMessage};

use super::move_refusal::MoveRefusal;
use super::naming::{QueueKind, ResolvedQueue, destination};
use super::{Condition, QueueAdmin, Selector};
use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::security_checks::diagnosis::RefusalDiagnosis;
use crate::bridge::security_checks::{NotAdmitted, Occasion, SecurityChecker, SessionLiveness};
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::{FINAL_PREFIX, REFUSED, TRANSACTIONAL_DEAD_LETTERS, UNREADABLE, UNSENDABLE};
use crate::bridge::services::stored_packet::StoredPacket;
use crate::bridge::to_msmq::sending::transmitter::IN_DOUBT;
use crate::bridge::translate::{QueueTime, time_left};
use crate::config::{Privacy, SecurityMode};
use crate::protected_packet::ProtectedPacket;
use crate::store::{Requeue, StoredMessage};

/// A message that an operator wants to put into another queue.
pub(super) struct Candidate<'a> {
    /// `None` for an import.
    from: Option<&'a ResolvedQueue>,
    stored: &'a StoredMessage,
    /// `None` if it is unreadable, or a delivery from a broker.
    pub(super) packet: Option<StoredPacket>,
    selector: &'a Selector,
}

/// The form in which a message may enter the queue that the operator has chosen.
pub(super) enum Admitted {
    /// Unchanged, and with these marks.
    Local(u8),
    Outgoing(ProtectedPacket),
}

/// Where a replay sends one message.
pub(super) struct Plan {
    /// The name of the queue.
    pub(super) to: String,
    /// The move. A dry run may lack it, because it creates no queue.
    pub(super) item: Option<Requeue>,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(from: Option<&'a ResolvedQueue>, stored: &'a StoredMessage, selector: &'a Selector) -> Self {
        let mut packet = StoredPacket::read(&stored.frame).ok();
        if let Some(StoredPacket::Pulled(pulled)) = &mut packet {
            pulled.drop_elapsed_time_limit(stored.received_at);
        }
        Self { from, stored, packet, selector }
    }

    fn message(&self) -> Option<&UserMessage> {
        self.packet.as_ref().map(StoredPacket::message)
    }

    fn is_dead_letter(&self) -> bool {
        self.from.is_some_and(|from| from.kind == QueueKind::DeadLetter)
    }

    /// Whether it is not transactional, and Windows has had it. Windows would drop it as a duplicate under its id.
    fn has_known_id(&self) -> bool {
        let own = || self.stored.reason.as_ref().map_or("", |why| &why.origin);
        self.from.map_or_else(own, |from| from.origin_of(self.stored)).starts_with(FINAL_PREFIX)
            && self.message().is_some_and(|message| message.transaction().is_none())
    }

    /// Whether it may never have passed the checks on arrival. A few classes also occur after admission, but a message
    /// without marks loses nothing by another check.
    fn may_be_unchecked(&self) -> bool {
        let class = self.stored.reason.as_ref().map(|why| why.class);
        let was_refused = self.stored.marks == 0 && RefusalCode::ALL.iter().any(|code| Some(code.class.0) == class);
        self.from.map_or(was_refused, |from| {
            self.is_dead_letter() && (was_refused || [REFUSED, UNREADABLE].contains(&from.name.as_str()))
        })
    }

    /// Checks that a route can forward the message if it was pulled.
    fn check_pulled(&self, route: &RouteEntry) -> Result<(), MoveRefusal> {
        let (config, is_pulled) = (&route.config, PulledPacket::is_frame(&self.stored.frame));
        if is_pulled && config.mode == SecurityMode::Transparent {
            return Err(MoveRefusal::PulledToTransparent { route: config.name.clone() });
        }
        if is_pulled && config.from.privacy == Privacy::Required {
            return Err(MoveRefusal::PulledToPrivate { route: config.name.clone() });
        }
        Ok(())
    }

    /// Checks that the queue holds this kind of message.
    fn check_kind(&self, to: &ResolvedQueue) -> Result<(), MoveRefusal> {
        let frame = &self.stored.frame;
        match (KeptDelivery::is_frame(frame), to.name == UNSENDABLE) {
            (true, true) => return Ok(()),
            (true, false) => return Err(MoveRefusal::Delivery),
            (false, true) => return Err(MoveRefusal::NotDelivery),
            (false, false) => {}
        }
        let is_transactional = self.message().map(|message| message.transaction().is_some());
        match (to.kind, is_transactional) {
            (QueueKind::Outgoing | QueueKind::Sent, _) if PulledPacket::is_frame(frame) => Err(MoveRefusal::Pulled),
            // Also an unreadable one: the route checks it again.
            (QueueKind::Route | QueueKind::SubQueue, _) if PulledPacket::is_frame(frame) => Ok(()),
            (QueueKind::DeadLetter, None) if to.name != TRANSACTIONAL_DEAD_LETTERS => Ok(()),
            (_, None) => Err(MoveRefusal::Unreadable),
            (QueueKind::DeadLetter, Some(is_transactional)) => match to.name.as_str() {
                UNREADABLE => Err(MoveRefusal::Readable),
                REFUSED => Ok(()),
                TRANSACTIONAL_DEAD_LETTERS => is_transactional.then_some(()).ok_or(MoveRefusal::NotTransactional),
                _ => (!is_transactional).then_some(()).ok_or(MoveRefusal::Transactional),
            },
            (_, Some(_)) => Ok(()),
        }
    }
}

impl QueueAdmin {
    /// Checks that a message may be put into a queue that the operator has chosen. `sender` is its recorded route.
    pub(super) async fn admit(
        &self,
        candidate: &Candidate<'_>,
        sender: Option<&str>,
        to: &ResolvedQueue,
    ) -> Result<Admitted, MoveRefusal> {
        candidate.check_kind(to)?;
        let route = self.route(to);
        // First the reasons that no other selection would remove.
        match (to.kind, &route) {
            (QueueKind::Outgoing, _) => self.check_sending(candidate)?,
            (QueueKind::Route, Some(route)) => candidate.check_pulled(route)?,
            _ => {}
        }
        self.check_choice(candidate, to)?;
        let is_unchecked = candidate.may_be_unchecked();
        let session = candidate.packet.as_ref().and_then(StoredPacket::session).filter(|_| is_unchecked);
        let marks = match (to.kind, route, session) {
            (QueueKind::Outgoing, ..) => {
                let mut message = candidate.message().ok_or(MoveRefusal::Unreadable)?.clone();
                if candidate.is_dead_letter() {
                    self.renew(&mut message);
                }
                self.renumber_if_known(candidate, &mut message).await;
                let destination = destination(&to.name)?;
                let sender = sender.and_then(|name| self.protecting_route(name, &destination));
                return Box::pin(self.protect(message, sender.as_ref(), &destination)).await.map(Admitted::Outgoing);
            }
            (QueueKind::Route, Some(route), _) => self.admit_to_route(candidate, &route, is_unchecked).await,
            (QueueKind::SubQueue, Some(route), Some(message)) => self.check_security(candidate, message, &route).await,
            // A route that is configured later would forward it.
            (QueueKind::Route | QueueKind::NoRoute | QueueKind::SubQueue | QueueKind::Journal, _, Some(_)) => Err(
                MoveRefusal::Other(format!("it failed on arrival, and no route of {} could check it again", to.name)),
            ),
            _ => Ok(candidate.stored.marks),
        };
        marks.map(Admitted::Local)
    }

    /// Checks that a route can forward a message now. Returns its marks in the route's queue.
    async fn admit_to_route(
        &self,
        candidate: &Candidate<'_>,
        route: &RouteEntry,
        is_unchecked: bool,
    ) -> Result<u8, MoveRefusal> {
        let stored = candidate.stored;
        candidate.check_pulled(route)?;
        // The forwarder checks a pulled message.
        let marks = match &candidate.packet {
            Some(StoredPacket::Session(message))
                if is_unchecked || SecurityChecker::is_needed_again(message, route) =>
            {
                self.check_security(candidate, message, route).await?
            }
            _ => stored.marks,
        };
        self.check_time_left(candidate, Some(route)).map(|_| marks)
    }

    /// Returns what is left of a message's time to be received, unless its route ignores that.
    fn check_time_left(
        &self,
        candidate: &Candidate<'_>,
        route: Option<&RouteEntry>,
    ) -> Result<Option<Duration>, MoveRefusal> {
        let stored = candidate.stored;
        let waited = Duration::from_secs(self.services.clock.unix_now().saturating_sub(stored.received_at));
        let stay = QueueTime { since: stored.received_at, waited };
        let left = candidate.message().and_then(|message| match (route, message.user.time_to_be_received) {
            (Some(route), _) => time_left(message, route, stay),
            (None, BaseHeader::INFINITE) => None,
            (None, limit) => Some(Duration::from_secs(limit.into()).saturating_sub(waited)),
        });
        match left {
            Some(Duration::ZERO) => Err(MoveRefusal::Expired),
            left => Ok(left),
        }
    }

    /// Returns what has been settled about a message's sender.
    async fn occasion(&self, candidate: &Candidate<'_>, route: &RouteEntry) -> Result<Occasion, MoveRefusal> {
        let StoredMessage { received_at, marks, may_be_repeated, ref reason, .. } = *candidate.stored;
        // Anybody can write marks into a file. An import flags each message as a possible repeat.
        let may_be_imported =
            may_be_repeated && self.store.imported_until().map_err(MoveRefusal::other)? >= Some(received_at);
        let Some(from) = candidate.from.filter(|_| !may_be_imported) else { return Ok(Occasion::Arrival) };
        let admitted_by = reason.as_ref().map_or(from.whole(), |why| &why.origin);
        let has_passed_lists = !candidate.may_be_unchecked()
            && admitted_by.to_lowercase() == route.path()
            && self.checker.requirements(route).await.is_ok()
            && route.has_same_lists_as_at(received_at, &self.store);
        let marks = candidate.message().map_or_default(|message| AuthenticationFlags::of_stored(message, marks));
        Ok(Occasion::Replay { received_at, marks, has_passed_lists })
    }

    /// Checks signature, sender, access and encryption, as far as they are not settled. Returns what was verified.
    async fn check_security(
        &self,
        candidate: &Candidate<'_>,
        message: &UserMessage,
        route: &RouteEntry,
    ) -> Result<u8, MoveRefusal> {
        if !SecurityChecker::is_needed(message, route) {
            return Ok(0);
        }
        let (_running, mut liveness) = SessionLiveness::begin();
        let checker = self.checker.on(self.occasion(candidate, route).await?);
        match checker.examine(message, route, DecryptionRequester::Route, &mut liveness).await {
            Ok(verified) => Ok(verified.marks.to_bits()),
            Err(NotAdmitted::Later(reason)) => Err(MoveRefusal::Other(reason)),
            Err(NotAdmitted::Refused(rejection)) => {
                Err(MoveRefusal::Other(RefusalDiagnosis::of(&rejection, message, Some(&route.config)).reason))
            }
        }
    }

    /// Checks that a message may be sent to another machine once more.
    fn check_sending(&self, candidate: &Candidate<'_>) -> Result<(), MoveRefusal> {
        let Some(message) = candidate.message().filter(|message| message.transaction().is_some()) else {
            return Ok(());
        };
        if !candidate.is_dead_letter() {
            return Err(MoveRefusal::MayHaveArrived);
        }
        // Acknowledgments go to the queue manager that a message names as its source.
        if message.id().source != self.admission.own_guid() {
            return Err(MoveRefusal::OtherSource);
        }
        let is_selected = candidate.selector.filters.iter().any(|filter| !matches!(filter, Condition::Route(_)));
        if !is_selected && candidate.stored.reason.as_ref().is_some_and(|why| why.reason == IN_DOUBT) {
            return Err(MoveRefusal::InDoubt);
        }
        Ok(())
    }
}

impl Selector {
    fn names_origin(&self) -> bool {
        self.filters.iter().any(|filter| matches!(filter, Condition::Origin(_)))
    }
}
