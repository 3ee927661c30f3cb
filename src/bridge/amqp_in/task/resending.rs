//! Resends messages in the name of the bridge that has recorded them in the shared ledger. They are not stored: the broker
//! keeps them until the destination has acknowledged them.

use bytes::Bytes;
use tokio::sync::mpsc;

use super::ConsumerTask;
use super::preparation::{Packet, PreparedPacket};
use super::shared_ledger::LedgerLink;
use crate::bridge::acks::takeovers::{Interest, Subscription};
use crate::bridge::amqp_in::consumer::{Event, SharingEvent, TranslationJob};
use crate::bridge::peers::addressing::addressed;
use crate::bridge::peers::connections::Connections;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{FormatName, MessageId};
use crate::net::{SendRequest, SessionHandle};

pub(super) struct TakeoverSession {
    destination: FormatName,
    /// They must not outlast the takeover: the destination would go on sending the former bridge's acknowledgments there.
    connections: Connections,
    session: Option<SessionHandle>,
    /// The first packet names no predecessor, so the destination acknowledges it whatever else it has missed.
    first_packet: Bytes,
    packet_to_repeat: Bytes,
    _subscription: Subscription,
}

impl TakeoverSession {
    /// Sends the last packet, or the first if a session has failed. The error is the event that a failure has caused.
    pub(super) async fn repeat(&mut self) -> Result<(), Event<Packet>> {
        let session = if let Some(session) = &self.session {
            session.clone()
        } else {
            let key = self.connections.locator.session_key(&self.destination);
            let opened = self.connections.open(&key, &self.destination).await;
            let session = opened.map_err(|unreachable| self.interrupt(unreachable.fault.reveal().reason.clone()))?;
            self.session.insert(session).clone()
        };
        // Only the order acknowledgment counts.
        let (packet, acknowledged) = (self.packet_to_repeat.clone(), mpsc::unbounded_channel().0);
        let sent = session.send(SendRequest { token: 0, packet, recoverable: true, alone: false, acknowledged }).await;
        sent.map_err(|_| self.interrupt(session.reason()))
    }

    /// Resolves when the session ends. Cancel safe.
    pub(super) async fn interruption(takeover: &mut Option<Self>) -> Event<Packet> {
        let Some((session, takeover)) = takeover.as_mut().and_then(|it| Some((it.session.clone()?, it))) else {
            return std::future::pending().await;
        };
        session.closed().await;
        takeover.interrupt(session.reason())
    }

    fn interrupt(&mut self, reason: String) -> Event<Packet> {
        (self.session, self.packet_to_repeat) = (None, self.first_packet.clone());
        Event::Sharing(SharingEvent::TakeoverInterrupted(reason))
    }
}

impl ConsumerTask {
    /// The error is the event that a failure has caused.
    pub(super) async fn resend(
        &self,
        link: &mut LedgerLink,
        job: Box<TranslationJob>,
        id: MessageId,
        position: SequencePosition,
    ) -> Result<(), Event<Packet>> {
        let failed = |reason| Event::Sharing(SharingEvent::ResendFailed(id, reason));
        let PreparedPacket { message, packet, destination, .. } =
            match self.translate_as(&job.message, Some(job.number), id).await {
                Ok(prepared) => prepared,
                Err(why) if why.is_waited_for(&self.route.config.to.queue) => return Err(Event::ResendDeferred(job)),
                Err(why) => return Err(failed(why.into_reason())),
            };
        let packet = packet.finish().await.map_err(|why| Event::ChannelLost(why.into_fault()))?;
        let own_session =
            self.connections.open(&self.connections.locator.session_key(&destination), &destination).await;
        let own_session = own_session.map_err(|unreachable| Event::Unreachable(unreachable.fault))?;
        let packet = addressed(&packet, &message, Some(position), &own_session, &destination)
            .map_err(|malformed| failed(malformed.to_string()))?;
        let takeover = link.takeover.get_or_insert_with(|| {
            let interest =
                if id.source == self.connections.own { Interest::OwnSequence } else { Interest::ForeignSequence };
            let (machine, to) = (own_session.peer().queue_manager, link.acknowledgments.0.clone());
            TakeoverSession {
                destination,
                connections: self.connections.for_queue_manager(id.source),
                session: None,
                first_packet: packet.clone(),
                packet_to_repeat: Bytes::new(),
                _subscription: self.ack_receiver.takeovers.subscribe(machine, interest(position.id), to),
            }
        });
        takeover.packet_to_repeat = packet;
        self.route.counters.duplicate();
        tracing::debug!(
            event = "delivery_repeated", route = %self.route.config.name, foreign_id = job.message.message_id.as_deref(),
            "a delivery that another bridge had recorded is resent in its name"
        );
        takeover.repeat().await
    }
}
