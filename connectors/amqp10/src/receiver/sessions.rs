//! Receives from a Service Bus entity that requires sessions. Each link locks one session, so that its messages arrive
//! in order and at one receiver. It releases the session only when the broker has confirmed all their outcomes:
//! a message whose outcome was lost would come again without a mark.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::{Fields, ReceiverSettleMode, Role};
use fe2o3_amqp::types::messaging::{DeliveryState, FilterSet, Rejected, Source};
use fe2o3_amqp::types::performatives::{Attach, Disposition};
use fe2o3_amqp::types::primitives::{Symbol, Value};

use super::link::{AssembledDelivery, ReceivingLink};
use super::locks::Locks;
use crate::connection::{Connection, LINK_REFUSED};
use crate::error::{BrokerError, DEAD_LETTER, NOT_ALLOWED, NOT_FOUND, TIMEOUT, UNAUTHORIZED};
use crate::link::{self, handle_in, has_node};
use crate::session::Session;

const FILTER: &str = "com.microsoft:session-filter";
/// The most sessions that are locked at once.
const MAX_SESSIONS: u32 = 32;
/// How long the broker may wait for a session with messages before it answers an attach.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// A session that has credit and sends nothing for this long is released.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// A busy session is released after this long, so that it cannot keep others waiting.
const MAX_HOLD: Duration = Duration::from_secs(30);
/// The pause after a request for the next session has failed, and how many such failures in a row end the inlet.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);
const MAX_ACCEPT_FAILURES: u32 = 10;
/// How long the broker may take to confirm an outcome or a detach.
const CONFIRM_TIMEOUT: Duration = Duration::from_mins(1);
/// The year 1970 in .NET ticks, which count 100 ns from the year 1.
const UNIX_EPOCH_TICKS: i64 = 621_355_968_000_000_000;

/// Returns whether a link was refused because it named no session.
pub(crate) fn requires_sessions(error: &BrokerError) -> bool {
    error.condition == NOT_ALLOWED && error.text().contains("requires sessions")
}

/// The link that waits for the next session with messages.
struct PendingLink {
    name: String,
    handle: u32,
    /// Set when the broker has refused the link; its detach follows.
    their_handle: Option<u32>,
    waited: Duration,
}

/// A link whose handle stays in use until the broker has answered its detach.
struct ClosingLink {
    handle: u32,
    their_handle: u32,
}

struct SessionLink {
    link: ReceivingLink,
    /// The deliveries that the broker has not settled.
    unsettled: BTreeSet<u32>,
    received: u32,
    idle: Duration,
    held: Duration,
    /// The link gets no more credit.
    is_finishing: bool,
}

impl SessionLink {
    fn finish(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        if std::mem::replace(&mut self.is_finishing, true) {
            return Ok(());
        }
        self.idle = Duration::ZERO;
        self.link.drain(session)
    }

    /// Detaching returns any message in transit with its session.
    fn is_finished(&self) -> bool {
        self.is_finishing && self.unsettled.is_empty() && self.link.credit == 0
    }
}

pub(super) struct SessionLinks {
    address: String,
    handles: Range<u32>,
    pending: Option<PendingLink>,
    active: Vec<SessionLink>,
    closing: Vec<ClosingLink>,
    /// The deliveries whose outcomes are sent, and not confirmed yet.
    unconfirmed: BTreeSet<u32>,
    /// How long the broker has confirmed nothing of `closing` and `unconfirmed`.
    unanswered: Duration,
    accept_pause: Duration,
    accept_failures: u32,
    is_stopped: bool,
}

impl SessionLinks {
    pub(super) fn new(address: &str, mut handles: Range<u32>) -> Self {
        handles.end = handles.end.min(handles.start + MAX_SESSIONS);
        Self {
            address: address.to_owned(),
            handles,
            pending: None,
            active: Vec::new(),
            closing: Vec::new(),
            unconfirmed: BTreeSet::new(),
            unanswered: Duration::ZERO,
            accept_pause: Duration::ZERO,
            accept_failures: 0,
            is_stopped: false,
        }
    }

    pub(super) fn has_unconfirmed(&self) -> bool {
        !self.unconfirmed.is_empty()
    }

    pub(super) fn credit(&self) -> u32 {
        self.active.iter().map(|held| held.link.credit).sum()
    }

    /// Distributes credit, so that at most `room` more messages arrive, and asks for another session if some is left.
    pub(super) fn grant(&mut self, room: u32, prefetch: u32, connection: &mut Connection) -> Result<(), BrokerError> {
        let mut free = room.saturating_sub(self.credit());
        // One share is left for the next session.
        let share = (prefetch / (self.active.len() as u32 + 1)).max(1);
        // The newest first, because the others have had their turn.
        for held in self.active.iter_mut().rev().filter(|held| !held.is_finishing) {
            // Most sessions are short, so credit starts small and grows with each message.
            let limit = (prefetch / MAX_SESSIONS).max(1).saturating_add(held.received);
            let credit = share.saturating_sub(held.unsettled.len() as u32).min(limit).min(held.link.credit + free);
            free -= credit.saturating_sub(held.link.credit);
            held.link.grant(credit, &mut connection.session)?;
        }
        if self.pending.is_some() || !self.accept_pause.is_zero() || self.is_stopped {
            return Ok(());
        }
        let used = self.active.iter().map(|held| held.link.handle).chain(self.closing.iter().map(|link| link.handle));
        match self.handles.clone().find(|handle| used.clone().all(|other| other != *handle)) {
            Some(handle) if free > 0 => self.accept_next(handle, connection),
            Some(_) => Ok(()),
            None if !self.closing.is_empty() => Ok(()),
            // More sessions may be waiting, so each of these gets only the credit that it has.
            None => self.active.iter_mut().try_for_each(|held| held.finish(&mut connection.session)),
        }
    }

    fn accept_next(&mut self, handle: u32, connection: &mut Connection) -> Result<(), BrokerError> {
        let filter = FilterSet::from_iter([(Symbol::from(FILTER), Value::Null)]);
        let source = Source { filter: Some(filter), ..Source::from(self.address.as_str()) };
        let properties = Fields::from_iter([(Symbol::from(TIMEOUT), Value::Uint(ACCEPT_TIMEOUT.as_millis() as u32))]);
        let attach = Attach {
            properties: Some(properties),
            rcv_settle_mode: ReceiverSettleMode::Second,
            ..link::receiver_from(handle, source)
        };
        self.pending =
            Some(PendingLink { name: attach.name.clone(), handle, their_handle: None, waited: Duration::ZERO });
        connection.begin_attach(attach)
    }

    pub(super) fn on_frame(
        &mut self,
        frame: FrameBody,
        session: &mut Session,
        locks: &mut Locks,
    ) -> Result<Option<AssembledDelivery>, BrokerError> {
        let theirs = handle_in(&frame);
        if let Some(held) = self.active.iter_mut().find(|held| Some(held.link.their_handle) == theirs) {
            held.idle = Duration::ZERO;
            let delivery = held.link.on_frame(frame, session)?;
            if let Some(delivery) = &delivery {
                held.unsettled.insert(delivery.id);
                held.received = held.received.saturating_add(1);
            }
            return Ok(delivery);
        }
        match (frame, &mut self.pending) {
            (FrameBody::Disposition(disposition), _) if disposition.role == Role::Sender => {
                self.on_confirmed(&disposition)?;
            }
            (FrameBody::Attach(answer), Some(pending)) if answer.name == pending.name => {
                pending.their_handle = Some(answer.handle.0);
                if has_node(&answer) {
                    let handle = pending.handle;
                    self.on_accepted(handle, &answer, session, locks)?;
                }
            }
            (FrameBody::Detach(detach), Some(pending)) if pending.their_handle == theirs => {
                session.detach(pending.handle, detach.closed)?;
                self.on_refused(BrokerError::told(LINK_REFUSED, detach.error.as_ref()))?;
            }
            (FrameBody::Detach(detach), _) => {
                self.closing.retain(|link| link.their_handle != detach.handle.0);
                self.unanswered = Duration::ZERO;
            }
            _ => {}
        }
        Ok(None)
    }

    fn on_confirmed(&mut self, Disposition { first, last, state, .. }: &Disposition) -> Result<(), BrokerError> {
        if let Some(DeliveryState::Rejected(Rejected { error: Some(error) })) = state {
            let error = BrokerError::told("the broker could not settle a message, and delivers it again", Some(error));
            if error.condition != DEAD_LETTER {
                return Err(error);
            }
        }
        let span = last.unwrap_or(*first).wrapping_sub(*first);
        // Ids wrap around, so a range is compared with every id.
        let candidates = if span == 0 { *first..=*first } else { 0..=u32::MAX };
        for id in self.unconfirmed.extract_if(candidates, |id| id.wrapping_sub(*first) <= span) {
            for held in &mut self.active {
                held.unsettled.remove(&id);
            }
            self.unanswered = Duration::ZERO;
        }
        Ok(())
    }

    /// A passing failure must not end the sessions that are held.
    fn on_refused(&mut self, error: BrokerError) -> Result<(), BrokerError> {
        (self.pending, self.accept_pause) = (None, ACCEPT_PAUSE);
        self.accept_failures = if error.condition == TIMEOUT { 0 } else { self.accept_failures + 1 };
        let is_permanent = [NOT_FOUND, UNAUTHORIZED, NOT_ALLOWED].contains(&error.condition.as_str());
        if is_permanent || self.accept_failures == MAX_ACCEPT_FAILURES { Err(error) } else { Ok(()) }
    }

    fn on_accepted(
        &mut self,
        handle: u32,
        answer: &Attach,
        session: &mut Session,
        locks: &mut Locks,
    ) -> Result<(), BrokerError> {
        let link = ReceivingLink::new(handle, answer)?;
        // Service Bus sometimes answers so when no session has messages (azure-service-bus-dotnet, issue 375).
        let Some(id) = session_id(answer) else {
            self.closing.push(ClosingLink { handle, their_handle: link.their_handle });
            (self.pending, self.accept_pause) = (None, ACCEPT_PAUSE);
            return session.detach(handle, true);
        };
        locks.hold_session(&link.name, id, locked_until(answer));
        (self.pending, self.accept_failures) = (None, 0);
        self.active.push(SessionLink {
            link,
            unsettled: BTreeSet::new(),
            received: 0,
            idle: Duration::ZERO,
            held: Duration::ZERO,
            is_finishing: self.is_stopped,
        });
        Ok(())
    }

    pub(super) fn on_outcome(&mut self, id: u32) {
        self.unconfirmed.insert(id);
    }

    /// Detaches the links that are done.
    pub(super) fn release_finished(&mut self, session: &mut Session, locks: &mut Locks) -> Result<(), BrokerError> {
        for SessionLink { link, .. } in self.active.extract_if(.., |held| held.is_finished()) {
            locks.release_session(&link.name);
            self.closing.push(ClosingLink { handle: link.handle, their_handle: link.their_handle });
            session.detach(link.handle, true)?;
        }
        Ok(())
    }

    pub(super) fn pass(&mut self, time: Duration, session: &mut Session) -> Result<(), BrokerError> {
        self.accept_pause = self.accept_pause.saturating_sub(time);
        let is_waiting = self.has_unconfirmed() || !self.closing.is_empty();
        self.unanswered = if is_waiting { self.unanswered + time } else { Duration::ZERO };
        if self.unanswered > CONFIRM_TIMEOUT {
            return Err(BrokerError::new("the broker does not confirm outcomes, or the release of a session"));
        }
        if let Some(pending) = &mut self.pending {
            pending.waited += time;
            if pending.waited > 4 * ACCEPT_TIMEOUT {
                return Err(BrokerError::new("the broker does not answer the request for the next session"));
            }
        }
        for held in &mut self.active {
            held.held += time;
            if held.link.credit > 0 && session.incoming_window > 0 {
                held.idle += time;
            }
            if held.is_finishing && held.idle >= IDLE_TIMEOUT {
                held.link.end_drain();
            } else if held.idle >= IDLE_TIMEOUT || held.held >= MAX_HOLD {
                held.finish(session)?;
            }
        }
        Ok(())
    }

    /// Drains all links, and accepts no more sessions.
    pub(super) fn stop(&mut self, session: &mut Session) -> Result<(), BrokerError> {
        self.is_stopped = true;
        self.active.iter_mut().try_for_each(|held| held.finish(session))
    }
}

fn session_id(answer: &Attach) -> Option<&str> {
    let value = match answer.source.as_ref()?.filter.as_ref()?.get(&Symbol::from(FILTER))? {
        Value::Described(described) => &described.value,
        plain => plain,
    };
    if let Value::String(id) = value { Some(id) } else { None }
}

/// Returns the end of the session's lock, in milliseconds since 1970.
fn locked_until(answer: &Attach) -> Option<i64> {
    match answer.properties.as_ref()?.get(&Symbol::from("com.microsoft:locked-until-utc"))? {
        Value::Long(ticks) => Some(ticks.saturating_sub(UNIX_EPOCH_TICKS) / 10_000),
        _ => None,
    }
}
