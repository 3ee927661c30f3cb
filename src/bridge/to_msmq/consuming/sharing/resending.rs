//! Resends messages in the name of the bridge that has recorded them in the shared ledger. They are not stored: the broker
//! keeps them until the destination has acknowledged them.

use std::sync::Arc;
use std::time::Duration;

use msmq::net::{SendRequest, SessionHandle};
use msmq::sequence::SequencePosition;
use msmq::wire::{FormatName, Guid, MessageId, UserMessage};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::SharingEvent;
use super::ledger_link::{LedgerClient, LedgerLink, MAX_ACKNOWLEDGMENTS};
use super::retransmission::{REPEAT_INTERVAL, Retransmission};
use crate::bridge::services::peers::addressing::addressed;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::services::stored::read_packet;
use crate::bridge::to_msmq::consuming::consumer::{Event, TranslationJob};
use crate::bridge::to_msmq::preparing::{PreparedPacket, Preparer};
use crate::bridge::tracking::acks::takeovers::{Interest, Subscription, TakenAck};
use crate::bridge::tracking::queues::outgoing::inbox::Acknowledgment;
use crate::protected_packet::ProtectedPacket;

const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// Sends the packets of a takeover until it is dropped. It keeps them, so a lost session returns nothing to the broker.
pub(crate) struct TakeoverSession {
    packets: watch::Sender<Packets>,
    is_paused: watch::Sender<bool>,
    failure: watch::Receiver<String>,
    _tasks: JoinSet<()>,
    _subscriptions: [Subscription; 2],
}

type Packets = Retransmission<(ProtectedPacket, Arc<UserMessage>)>;

impl TakeoverSession {
    /// It must pause while the route does not read its ledger, because nobody would pass on the final acknowledgments.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        self.packets.borrow().is_acknowledged()
    }

    /// Resolves when a session fails, and to `None` without a takeover. Cancel safe.
    pub(super) async fn interruption<P>(takeover: &mut Option<Self>) -> Option<Event<P>> {
        let failure = &mut takeover.as_mut()?.failure;
        failure.changed().await.ok()?;
        Some(Event::Sharing(SharingEvent::TakeoverInterrupted(failure.borrow().clone())))
    }
}

struct Resender {
    connections: Arc<Connections>,
    bridge: Guid,
    destination: FormatName,
    machines: Machines,
    packets: watch::Sender<Packets>,
    failure: watch::Sender<String>,
}

impl Resender {
    async fn run(self, mut is_paused: watch::Receiver<bool>) {
        while is_paused.wait_for(|it| !it).await.is_ok() {
            tokio::select! {
                () = self.keep_sending() => {}
                _ = is_paused.wait_for(|it| *it) => {}
            }
        }
    }

    async fn keep_sending(&self) {
        // They end with this future. Otherwise the destination would go on sending the former bridge's acknowledgments here.
        let connections = self.connections.for_queue_manager(self.bridge);
        loop {
            let key = connections.locator.session_key(&self.destination);
            let reason = match connections.open(&key, &self.destination).await {
                Ok(session) => {
                    self.machines.add(session.peer());
                    connections.pool.worked(&key).await;
                    self.send_until_closed(&session).await
                }
                Err(unreachable) => unreachable.fault.reveal().reason.clone(),
            };
            self.failure.send_replace(reason);
            connections.clock.sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// Returns why it has stopped.
    async fn send_until_closed(&self, session: &SessionHandle) -> String {
        self.packets.send_modify(Packets::on_session_opened);
        let mut changes = self.packets.subscribe();
        loop {
            let mut next = None;
            self.packets.send_if_modified(|packets| {
                next = packets.poll();
                false
            });
            let Some(((packet, message), position)) = next else {
                tokio::select! {
                    () = session.closed() => return session.reason(),
                    Ok(()) = changes.changed() => {}
                    () = self.connections.clock.sleep(REPEAT_INTERVAL) => self.packets.send_modify(Packets::on_silence),
                }
                continue;
            };
            let packet = match addressed(packet.bytes(), &message, Some(position), session.peer(), &self.destination) {
                Ok(packet) => packet,
                Err(malformed) => return malformed.to_string(),
            };
            // Only the order acknowledgment counts.
            let acknowledged = mpsc::unbounded_channel().0;
            let request = SendRequest { token: 0, packet, recoverable: true, alone: false, acknowledged };
            if session.send(request).await.is_err() {
                return session.reason();
            }
        }
    }
}

async fn note_order_acks(mut acknowledgments: mpsc::Receiver<TakenAck>, packets: watch::Sender<Packets>) {
    while let Some((acknowledgment, _)) = acknowledgments.recv().await {
        if let Acknowledgment::Order { number, .. } = acknowledgment {
            packets.send_modify(|packets| packets.on_order_ack(number));
        }
    }
}

impl LedgerLink {
    /// The error is the event that a failure has caused.
    #[expect(clippy::result_large_err, reason = "the error is the event that the caller handles next")]
    pub(crate) async fn resend<P>(
        &mut self,
        preparer: &Preparer,
        job: Box<TranslationJob>,
        id: MessageId,
        position: SequencePosition,
    ) -> Result<(), Event<P>> {
        let route = &self.client.route;
        let failed = |reason| Event::Sharing(SharingEvent::ResendFailed(id, reason));
        let PreparedPacket { packet, destination, .. } =
            match preparer.translate(&job.message, Some(job.number), id).await {
                Ok(prepared) => prepared,
                Err(why) if why.is_waited_for(&route.config.to.queue) => return Err(Event::ResendDeferred(job)),
                Err(why) => return Err(failed(why.into_reason())),
            };
        let packet = packet.finish().await.map_err(|why| Event::ChannelLost(why.into_fault()))?;
        // Only the finished packet has the signature.
        let message = Arc::new(read_packet(packet.bytes()).map_err(|invalid| failed(invalid.to_string()))?);
        let takeover = self.takeover.take().unwrap_or_else(|| self.begin_takeover(destination, id, position));
        self.takeover.insert(takeover).packets.send_modify(|packets| packets.push((packet, message), position));
        route.counters.duplicate();
        tracing::debug!(
            event = "delivery_repeated", route = %route.config.name, foreign_id = job.message.message_id.as_deref(),
            "a delivery that another bridge had recorded is resent in its name"
        );
        Ok(())
    }

    fn begin_takeover(&self, destination: FormatName, id: MessageId, position: SequencePosition) -> TakeoverSession {
        let LedgerClient { connections, ack_receiver, machines, .. } = &*self.client;
        let interest = if id.source == connections.own { Interest::OwnSequence } else { Interest::ForeignSequence };
        let subscribe = |to| ack_receiver.takeovers.subscribe(machines.clone(), interest(position.id), to);
        let (acknowledge, acknowledgments) = mpsc::channel(MAX_ACKNOWLEDGMENTS);
        let (report_failure, failure) = watch::channel(String::new());
        let packets = watch::Sender::new(Packets::new());
        let is_paused = watch::Sender::new(false);
        let resender = Resender {
            connections: Arc::clone(connections),
            bridge: id.source,
            destination,
            machines: machines.clone(),
            packets: packets.clone(),
            failure: report_failure,
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(resender.run(is_paused.subscribe()));
        tasks.spawn(note_order_acks(acknowledgments, packets.clone()));
        TakeoverSession {
            packets,
            is_paused,
            failure,
            _tasks: tasks,
            _subscriptions: [self.acknowledgments.0.clone(), acknowledge].map(subscribe),
        }
    }
}
