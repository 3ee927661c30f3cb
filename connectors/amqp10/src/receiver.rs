//! The receiving side of a session: manages credit and window, and sends the outcomes of deliveries.

mod backout;
mod link;
mod locks;
mod sessions;

use std::future::pending;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use connector_api::InletOptions;
use fe2o3_amqp::frames::amqp::FrameBody;
use fe2o3_amqp::types::definitions::{Error, ErrorCondition, Fields, Role};
use fe2o3_amqp::types::messaging::{Accepted, DeliveryState, Modified, Rejected, Released};
use fe2o3_amqp::types::performatives::{Disposition, Flow};
use fe2o3_amqp::types::primitives::Value;
use tokio::time::Interval;

use self::backout::Backout;
pub(crate) use self::link::MAX_MESSAGE;
use self::link::{AssembledDelivery, ReceivingLink};
use self::locks::Locks;
use self::sessions::SessionLinks;
pub(crate) use self::sessions::requires_sessions;
use crate::connection::Connection;
use crate::dialect::Addresses;
use crate::direction::Direction;
use crate::error::{BrokerError, DEAD_LETTER, ILLEGAL_STATE, one_line};
use crate::frame_stream::{MAX_FRAME, ticker};
use crate::link::{handle_in, receiver};
use crate::request::Response;

/// The limit on bytes received but not yet handed out. An incomplete message does not count, so it cannot stall the
/// link.
const MAX_BUFFERED: usize = 16 << 20;
/// The silence after which a drain counts as answered, on a broker that locks deliveries.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(250);

pub(crate) struct RawDelivery {
    pub(crate) id: u32,
    /// `None` if the message exceeds [`MAX_MESSAGE`].
    pub(crate) payload: Option<Bytes>,
}

enum Links {
    One(ReceivingLink),
    Sessions(SessionLinks),
}

pub(crate) struct Receiver {
    pub(crate) connection: Connection,
    links: Links,
    locks: Option<Locks>,
    backout: Option<Backout>,
    /// Drives `locks`, `backout` and the sessions; absent if there are none.
    ticks: Option<Interval>,
    prefetch: u32,
    /// The time since the drain began or last brought a message.
    draining_for: Option<Duration>,
    is_detached: bool,
    /// The first and last id of a run of accepted deliveries that has not been sent to the broker yet.
    accepted: Option<(u32, u32)>,
}

impl Receiver {
    pub(crate) async fn attach(
        mut connection: Connection,
        options: &InletOptions,
        direction: &Arc<Direction>,
    ) -> Result<Self, BrokerError> {
        let (dialect, route) = (connection.dialect, &options.route);
        let qualified = dialect.qualified(&options.address);
        let node = dialect.source(&qualified, connection.topic_prefix.as_deref())?;
        let handle = connection.session.reserve_handle()?;
        let mut locks =
            dialect.locks_deliveries.then(|| Locks::new(route, node.address, &mut connection)).transpose()?;
        let links = match connection.attach(receiver(handle, node)).await {
            Ok(answer) => Links::One(ReceivingLink::new(handle, &answer)?),
            Err(error) if locks.is_some() && requires_sessions(&error) => {
                Links::Sessions(SessionLinks::new(node.address, connection.session.handles.clone()))
            }
            Err(error)
                if dialect.addresses == Addresses::RoutingTypes
                    && error.condition == ILLEGAL_STATE
                    && error.text().contains("queue support") =>
            {
                return Err(dialect.topic_as_source());
            }
            Err(error) => return Err(error),
        };
        // Later, a closed session window could hold back the answer to the token.
        if let Some(locks) = locks.as_mut().filter(|_| connection.uses_tokens()) {
            locks.attach(&mut connection)?;
        }
        let backout = dialect.backout_suffix.map(|suffix| {
            let queue = direction.settings.backout_queue.clone().unwrap_or_else(|| format!("{}{suffix}", node.address));
            Backout::new(direction, route, node.address, queue)
        });
        let ticks = (locks.is_some() || backout.is_some()).then(|| ticker(TICK));
        // Link credit can't limit bytes; the session window can.
        connection.session.incoming_window = 0;
        let prefetch = options.prefetch.max(1).into();
        Ok(Self {
            connection,
            links,
            locks,
            backout,
            ticks,
            prefetch,
            draining_for: None,
            is_detached: false,
            accepted: None,
        })
    }

    /// Handles one frame or timer. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<RawDelivery>, BrokerError> {
        let Some(ticks) = &mut self.ticks else {
            let frame = self.connection.next().await?;
            return self.on_frame(frame);
        };
        let moved = async {
            match &mut self.backout {
                Some(backout) => backout.next().await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = ticks.tick() => self.on_tick()?,
            id = moved => id.map_or(Ok(()), |id| self.accept(id))?,
            frame = self.connection.next() => return self.on_frame(frame?),
        }
        Ok(None)
    }

    fn on_frame(&mut self, frame: FrameBody) -> Result<Option<RawDelivery>, BrokerError> {
        let session = &mut self.connection.session;
        let delivery = match (&mut self.links, &mut self.locks) {
            (_, Some(locks)) if locks.owns(&frame) => locks.on_frame(frame, session).map(|()| None)?,
            (Links::Sessions(links), Some(locks)) => links.on_frame(frame, session, locks)?,
            (Links::One(link), _) if handle_in(&frame) == Some(link.their_handle) => link.on_frame(frame, session)?,
            _ => {
                if let FrameBody::Flow(Flow { echo: true, handle: None, .. }) = frame {
                    session.send(FrameBody::Flow(session.flow()))?;
                }
                None
            }
        };
        if let Some(locks) = &mut self.locks {
            locks.flush(session)?;
        }
        let Some(AssembledDelivery { id, tag, payload }) = delivery else { return Ok(None) };
        self.draining_for = self.draining_for.and(Some(Duration::ZERO));
        let payload = payload.map(BytesMut::freeze);
        // The lock of a session covers its messages.
        if let (Links::One(_), Some(locks), Some(tag)) = (&self.links, &mut self.locks, tag) {
            locks.hold_message(id, tag, payload.as_deref().unwrap_or_default());
        }
        if let (Some(backout), Some(payload)) = (&mut self.backout, &payload) {
            backout.keep(id, payload.clone());
        }
        Ok(Some(RawDelivery { id, payload }))
    }

    fn on_tick(&mut self) -> Result<(), BrokerError> {
        if let Some(backout) = &mut self.backout {
            backout.pass(TICK);
        }
        let name = match &mut self.links {
            Links::One(link) => {
                self.draining_for = self.draining_for.map(|time| time + TICK);
                if self.locks.is_some() && self.draining_for >= Some(DRAIN_TIMEOUT) {
                    link.end_drain();
                }
                link.name.as_str()
            }
            Links::Sessions(links) => links.pass(TICK, &mut self.connection.session).map(|()| "")?,
        };
        self.locks.as_mut().map_or(Ok(()), |locks| locks.renew(name, &mut self.connection))
    }

    /// Returns the number of deliveries that the broker may still send.
    pub(crate) fn credit(&self) -> u32 {
        match &self.links {
            Links::One(link) => link.credit,
            Links::Sessions(links) => links.credit(),
        }
    }

    /// Returns whether an outcome has not taken effect yet.
    pub(crate) fn is_settling(&self) -> bool {
        self.backout.as_ref().is_some_and(Backout::is_moving)
            || matches!(&self.links, Links::Sessions(links) if links.has_unconfirmed())
    }

    /// Widens the session window to what the buffer limit allows, once half of it is used. Never shrinks it.
    pub(crate) fn renew_window(&mut self, buffered: usize) -> Result<(), BrokerError> {
        let session = &mut self.connection.session;
        let window = MAX_BUFFERED.saturating_sub(buffered) as u32 / MAX_FRAME;
        if window <= 2 * session.incoming_window {
            return Ok(());
        }
        session.incoming_window = window;
        session.send(FrameBody::Flow(session.flow()))
    }

    /// Returns the bytes of unsettled messages that must count as buffered.
    pub(crate) fn excess_bytes(&self) -> usize {
        self.backout.as_ref().map_or(0, Backout::excess_bytes)
    }

    /// Closes the link. Before it answers, RabbitMQ applies the settlements that the session has held back, and
    /// requeues the other messages in their original positions. Ending the session instead would lose those
    /// settlements.
    pub(crate) async fn detach(&mut self) -> Result<(), BrokerError> {
        self.begin_detach()?;
        while !matches!(self.connection.next().await?, FrameBody::Detach(_)) {}
        Ok(())
    }

    fn begin_detach(&mut self) -> Result<(), BrokerError> {
        match &self.links {
            Links::One(link) if !std::mem::replace(&mut self.is_detached, true) => {
                self.connection.session.detach(link.handle, true)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether unsettled messages stay unavailable for a while unless [`close`](Self::close) is called.
    pub(crate) const fn holds_locks(&self) -> bool {
        self.locks.is_some()
    }

    /// Returns the unsettled messages to the broker, and closes the connection.
    pub(crate) async fn close(&mut self) -> Result<(), BrokerError> {
        self.flush_settlements()?;
        // Service Bus would keep them locked until their locks expire. With credit, it would send them here again.
        if let (Links::One(link), Some(locks)) = (&mut self.links, &mut self.locks) {
            link.end_drain();
            let session = &mut self.connection.session;
            session.send(FrameBody::Flow(link.flow(session)))?;
            for id in locks.take_messages() {
                self.put_back(id, true)?;
            }
        }
        if self.connection.dialect.holds_back_settlements {
            self.begin_detach()?;
        }
        self.connection.close().await;
        Ok(())
    }

    /// Gives the broker credit for what the prefetch allows beside this many unsettled deliveries.
    pub(crate) fn grant(&mut self, unsettled: u32) -> Result<(), BrokerError> {
        let room = self.prefetch.saturating_sub(unsettled + self.backout.as_ref().map_or(0, Backout::unsettled));
        match &mut self.links {
            Links::One(link) => link.grant(room, &mut self.connection.session),
            Links::Sessions(links) => links.grant(room, self.prefetch, &mut self.connection),
        }
    }

    /// Asks the broker to use up its credit.
    pub(crate) fn drain(&mut self) -> Result<(), BrokerError> {
        self.draining_for = Some(Duration::ZERO);
        match &mut self.links {
            Links::One(link) => link.drain(&mut self.connection.session),
            Links::Sessions(links) => links.stop(&mut self.connection.session),
        }
    }

    /// Waits until the broker has processed the settlements of a drained link.
    pub(crate) async fn sync(&mut self) -> Result<(), BrokerError> {
        self.flush_settlements()?;
        // RabbitMQ's echo reply comes from the queue itself. Other brokers may not answer an echo.
        if let (Links::One(link), true) = (&self.links, self.connection.dialect.holds_back_settlements) {
            // Echo twice: the first can overtake settlements that the session holds back for a busy quorum queue.
            for _ in 0..2 {
                let session = &mut self.connection.session;
                session.send(FrameBody::Flow(Flow { echo: true, ..link.flow(session) }))?;
                while !matches!(self.connection.next().await?, FrameBody::Flow(Flow { handle: Some(_), .. })) {}
            }
        }
        self.connection.session.wire.flush().await
    }

    /// Accepts a delivery. The disposition is batched until [`flush_settlements`](Self::flush_settlements).
    pub(crate) fn accept(&mut self, id: u32) -> Result<(), BrokerError> {
        self.on_settled(id);
        match &mut self.accepted {
            Some((_, last)) if last.checked_add(1) == Some(id) => *last = id,
            _ => {
                self.flush_accepted()?;
                self.accepted = Some((id, id));
            }
        }
        Ok(())
    }

    /// Sends the batched dispositions, and releases the sessions that are done.
    pub(crate) fn flush_settlements(&mut self) -> Result<(), BrokerError> {
        self.flush_accepted()?;
        match (&mut self.links, &mut self.locks) {
            (Links::Sessions(links), Some(locks)) => links.release_finished(&mut self.connection.session, locks),
            _ => Ok(()),
        }
    }

    fn flush_accepted(&mut self) -> Result<(), BrokerError> {
        let Some((first, last)) = self.accepted.take() else { return Ok(()) };
        self.send_outcome(first, last, Accepted {}.into())
    }

    /// Makes a delivery a dead letter.
    pub(crate) fn reject(&mut self, id: u32, reason: Option<&str>) -> Result<(), BrokerError> {
        if let Some(backout) = &mut self.backout {
            backout.start(id);
            return Ok(());
        }
        let description = one_line(reason.unwrap_or("see the log of mqbridge"));
        // Service Bus copies these two entries to the dead letter. With any other condition it delivers the message again.
        let info = Fields::from_iter([
            ("DeadLetterReason".into(), Value::String("RefusedByMqbridge".to_owned())),
            ("DeadLetterErrorDescription".into(), Value::String(description.clone())),
        ]);
        let condition = ErrorCondition::Custom(DEAD_LETTER.into());
        let error = Some(Error::new(condition, format!("refused by mqbridge: {description}"), info));
        self.settle(id, DeliveryState::Rejected(Rejected { error }))
    }

    /// Requeues a delivery. One that the bridge has seen must be marked as a redelivery.
    pub(crate) fn put_back(&mut self, id: u32, was_seen: bool) -> Result<(), BrokerError> {
        let state = if was_seen && !self.connection.dialect.marks_redeliveries {
            DeliveryState::Modified(Modified {
                delivery_failed: Some(true),
                undeliverable_here: None,
                message_annotations: None,
            })
        } else {
            Released {}.into()
        };
        self.settle(id, state)
    }

    fn settle(&mut self, id: u32, state: DeliveryState) -> Result<(), BrokerError> {
        self.on_settled(id);
        self.send_outcome(id, id, state)
    }

    fn send_outcome(&mut self, first: u32, last: u32, state: DeliveryState) -> Result<(), BrokerError> {
        let (last, state, settled) = (Some(last), Some(state), matches!(self.links, Links::One(_)));
        let disposition = Disposition { role: Role::Receiver, first, last, settled, state, batchable: false };
        self.connection.session.send(FrameBody::Disposition(disposition))
    }

    fn on_settled(&mut self, id: u32) {
        if let Links::Sessions(links) = &mut self.links {
            links.on_outcome(id);
        }
        if let Some(locks) = &mut self.locks {
            locks.release_message(id);
        }
        if let Some(backout) = &mut self.backout {
            backout.forget(id);
        }
    }
}

/// Runs the parsers of this module, for fuzzing.
pub(crate) fn parse(payload: &Bytes) {
    let response = Response(payload.clone());
    black_box((response.id(), response.status(), locks::expiration(&response), backout::readdressed(payload, "")));
}
