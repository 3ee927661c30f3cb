//! Resends messages in the name of the bridge that has recorded them in the shared ledger. They are not stored: the broker
//! keeps them until the destination has acknowledged them.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::ConsumerTask;
use super::preparation::{Packet, PreparedPacket};
use super::shared_ledger::{LedgerLink, MAX_ACKNOWLEDGMENTS};
use crate::bridge::acks::takeovers::{Interest, Subscription, TakenAck};
use crate::bridge::amqp_in::consumer::{Event, SharingEvent, TranslationJob};
use crate::bridge::peers::addressing::addressed;
use crate::bridge::peers::connections::Connections;
use crate::bridge::queues::outgoing::inbox::Acknowledgment;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{FormatName, Guid, MessageId};
use crate::net::{SendRequest, SessionHandle};

/// A destination acknowledges within ten seconds (MS-MQQB 3.1.3.2), but the acknowledgment can be lost or go to the former
/// bridge. Each repetition of a message asks for another one.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// After this many repetitions, all open messages are repeated: the destination rejects the last if it has ignored another.
const REPEATS_OF_LAST: u32 = 6;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// Sends the packets of a takeover until it is dropped. It keeps them, so a lost session returns nothing to the broker.
pub(super) struct TakeoverSession {
    packets: watch::Sender<Packets>,
    is_paused: watch::Sender<bool>,
    failure: watch::Receiver<String>,
    _tasks: JoinSet<()>,
    _subscriptions: [Subscription; 2],
}

#[derive(Default)]
struct Packets {
    by_number: BTreeMap<u32, Bytes>,
    acknowledged: u32,
}

impl Packets {
    fn last_number(&self) -> u32 {
        self.by_number.last_key_value().map_or(0, |(number, _)| *number)
    }

    fn after(&self, number: u32) -> Option<(u32, Bytes)> {
        let (number, packet) = self.by_number.range((Bound::Excluded(number), Bound::Unbounded)).next()?;
        Some((*number, packet.clone()))
    }
}

impl TakeoverSession {
    /// It must pause while the route does not read its ledger, because nobody would pass on the final acknowledgments.
    pub(super) fn set_paused(&self, is_paused: bool) {
        self.is_paused.send_replace(is_paused);
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        let packets = self.packets.borrow();
        packets.acknowledged >= packets.last_number()
    }

    /// Resolves when a session fails, and to `None` without a takeover. Cancel safe.
    pub(super) async fn interruption(takeover: &mut Option<Self>) -> Option<Event<Packet>> {
        let failure = &mut takeover.as_mut()?.failure;
        failure.changed().await.ok()?;
        Some(Event::Sharing(SharingEvent::TakeoverInterrupted(failure.borrow().clone())))
    }
}

struct Resender {
    connections: Arc<Connections>,
    bridge: Guid,
    destination: FormatName,
    packets: watch::Receiver<Packets>,
    failure: watch::Sender<String>,
}

impl Resender {
    async fn run(mut self, mut is_paused: watch::Receiver<bool>) {
        while is_paused.wait_for(|it| !it).await.is_ok() {
            tokio::select! {
                () = self.keep_sending() => {}
                _ = is_paused.wait_for(|it| *it) => {}
            }
        }
    }

    async fn keep_sending(&mut self) {
        // They end with this future. Otherwise the destination would go on sending the former bridge's acknowledgments here.
        let connections = self.connections.for_queue_manager(self.bridge);
        loop {
            let key = connections.locator.session_key(&self.destination);
            let reason = match connections.open(&key, &self.destination).await {
                Ok(session) => {
                    connections.pool.worked(&key).await;
                    self.send_until_closed(&session).await;
                    session.reason()
                }
                Err(unreachable) => unreachable.fault.reveal().reason.clone(),
            };
            self.failure.send_replace(reason);
            connections.clock.sleep(RECONNECT_INTERVAL).await;
        }
    }

    async fn send_until_closed(&mut self, session: &SessionHandle) {
        let mut sent = self.packets.borrow().acknowledged;
        let mut repeats = 0;
        loop {
            let next = self.packets.borrow_and_update().after(sent);
            let Some((number, packet)) = next else {
                tokio::select! {
                    () = session.closed() => return,
                    Ok(()) = self.packets.changed() => {}
                    () = self.connections.clock.sleep(REPEAT_INTERVAL) => {
                        repeats = (repeats + 1) % REPEATS_OF_LAST;
                        sent = sent.saturating_sub(1);
                        if repeats == 0 {
                            sent = sent.min(self.packets.borrow().acknowledged);
                        }
                    }
                }
                continue;
            };
            // Only the order acknowledgment counts.
            let acknowledged = mpsc::unbounded_channel().0;
            if session
                .send(SendRequest { token: 0, packet, recoverable: true, alone: false, acknowledged })
                .await
                .is_err()
            {
                return;
            }
            sent = number;
        }
    }
}

async fn note_order_acks(mut acknowledgments: mpsc::Receiver<TakenAck>, packets: watch::Sender<Packets>) {
    while let Some((acknowledgment, _)) = acknowledgments.recv().await {
        if let Acknowledgment::Order { number, .. } = acknowledgment {
            packets.send_modify(|packets| packets.acknowledged = number.min(packets.last_number()));
        }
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
        let packet = addressed(&packet, &message, Some(position), link.destination, &destination)
            .map_err(|malformed| failed(malformed.to_string()))?;
        let takeover = link.takeover.take().unwrap_or_else(|| self.begin_takeover(link, destination, id, position));
        link.takeover
            .insert(takeover)
            .packets
            .send_modify(|packets| drop(packets.by_number.insert(position.number, packet)));
        self.route.counters.duplicate();
        tracing::debug!(
            event = "delivery_repeated", route = %self.route.config.name, foreign_id = job.message.message_id.as_deref(),
            "a delivery that another bridge had recorded is resent in its name"
        );
        Ok(())
    }

    fn begin_takeover(
        &self,
        link: &LedgerLink,
        destination: FormatName,
        id: MessageId,
        position: SequencePosition,
    ) -> TakeoverSession {
        let interest =
            if id.source == self.connections.own { Interest::OwnSequence } else { Interest::ForeignSequence };
        let subscribe =
            |to| self.ack_receiver.takeovers.subscribe(link.destination.queue_manager, interest(position.id), to);
        let (acknowledge, acknowledgments) = mpsc::channel(MAX_ACKNOWLEDGMENTS);
        let (report_failure, failure) = watch::channel(String::new());
        let packets = watch::Sender::default();
        let is_paused = watch::Sender::new(false);
        let resender = Resender {
            connections: Arc::clone(&self.connections),
            bridge: id.source,
            destination,
            packets: packets.subscribe(),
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
            _subscriptions: [link.acknowledgments.0.clone(), acknowledge].map(subscribe),
        }
    }
}
