//! Connects a consumer's [`Sharing`] to the simulated stream, and its takeovers to the simulated receiver.

use std::collections::VecDeque;

use msmq::Moment;
use msmq::sequence::SequencePosition;
use msmq::wire::{Guid, MessageClass, TxSequenceId, UserMessage};
use rand::RngExt;

use super::Io;
use crate::bridge::simulation::to_msmq::{World, number};
use crate::bridge::to_msmq::consuming::sharing::retransmission::{REPEAT_INTERVAL, Retransmission};
use crate::bridge::to_msmq::consuming::sharing::{Sharing, SharingAction, SharingEvent};
use crate::bridge::tracking::deliveries::Fingerprinter;
use crate::bridge::tracking::deliveries::ledger::Presence;

pub(super) struct LedgerLink {
    queue: usize,
    writer: u64,
    offset: usize,
    /// Present until it has read its own first entry.
    greeting: Option<Sharing>,
    pub(super) takeover: Option<TakeoverSession>,
}

pub(super) struct TakeoverSession {
    bridge: Guid,
    sequence: TxSequenceId,
    packets: Retransmission<UserMessage>,
    pub(super) bodies: Vec<u32>,
    sent_at: Moment,
    order_acks: VecDeque<(TxSequenceId, u32)>,
    /// The first negative final acknowledgment, once it has been passed on.
    refusal: Option<SequencePosition>,
}

impl TakeoverSession {
    pub(super) fn send(&mut self, queue: usize, io: &mut Io<'_>) {
        let now = io.world.now;
        if now < io.world.windows.off_until {
            self.cut();
        }
        while io.world.windows.reads(queue, now) && io.world.turn() {
            if let Some((message, position)) = self.packets.poll() {
                io.world.windows.receive((io.address, queue), &message, Some(position), now);
            } else if now >= self.sent_at + REPEAT_INTERVAL {
                self.packets.on_silence();
            } else {
                break;
            }
            self.sent_at = now;
        }
    }

    pub(super) fn cut(&mut self) {
        self.packets.on_session_opened();
    }

    /// Returns whether the acknowledgment belongs to a takeover alone. It names no bridge, only a sequence.
    pub(super) fn offer(&mut self, sequence: TxSequenceId, number: u32, own: Guid) -> bool {
        if self.sequence != sequence {
            return false;
        }
        self.packets.on_order_ack(number);
        self.order_acks.push_back((sequence, number));
        self.bridge != own
    }

    /// Whether the destination has answered after the end of the session's channel.
    pub(super) fn is_answered(&self, queue: usize, world: &World) -> bool {
        self.packets.is_acknowledged() || world.windows.refusal(self.bridge, queue, world.now).is_some()
    }
}

impl LedgerLink {
    pub(super) fn open(queue: usize, fingerprinter: &Fingerprinter, started_at: Moment, io: &mut Io<'_>) -> Self {
        let process = (started_at.since_start().as_millis() as u64) << 8 | io.address as u64;
        let writer = io.world.rng.random();
        let presence = Presence { guid: io.disk.guid.to_string(), process, ..Presence::default() };
        let (sharing, hello) = Sharing::new(fingerprinter.queue(), io.disk.guid, writer, io.disk.stamp(), presence);
        io.world.streams[queue].append(writer, hello);
        Self { queue, writer, offset: 0, greeting: Some(sharing), takeover: None }
    }

    /// Returns the state once it has caught up with the stream.
    pub(super) fn catch_up(&mut self, world: &World) -> Option<Sharing> {
        for entry in &world.streams[self.queue].entries[self.offset..] {
            self.offset += 1;
            if self.greeting.as_mut()?.catch_up(entry, world.now).unwrap() {
                return self.greeting.take();
            }
        }
        None
    }

    pub(super) fn close(self, world: &mut World) {
        if world.rng.random() {
            world.streams[self.queue].lose(self.writer);
        }
    }

    pub(super) fn resend(&mut self, message: UserMessage, position: SequencePosition, now: Moment) {
        let bridge = message.id().source;
        let session = self.takeover.get_or_insert_with(|| TakeoverSession {
            bridge,
            sequence: position.id,
            packets: Retransmission::new(),
            bodies: Vec::new(),
            sent_at: now,
            order_acks: VecDeque::new(),
            refusal: None,
        });
        assert_eq!((session.bridge, session.sequence), (bridge, position.id), "a session has one sequence");
        session.bodies.push(number(&message.properties.body));
        session.packets.push(message, position);
    }

    pub(super) fn act(&mut self, action: SharingAction, world: &mut World) {
        match action {
            SharingAction::Append(entry) | SharingAction::Announce(entry) | SharingAction::Verify(entry) => {
                world.streams[self.queue].append(self.writer, entry);
            }
            SharingAction::SettleFinalAcks => {
                let session = self.takeover.as_mut().unwrap();
                world.windows.on_refusal_taken(session.bridge, self.queue, session.refusal.take().unwrap());
            }
            SharingAction::EndTakeover(_, count) => {
                self.takeover = None;
                world.audit.taken_over += count;
            }
            SharingAction::ReportGivenUp(..) => self.takeover = None,
            SharingAction::ReportActive | SharingAction::Subscribe | SharingAction::ApplyAcks(_) => {}
        }
    }

    pub(super) fn event(&mut self, io: &mut Io<'_>) -> Option<SharingEvent> {
        if let Some(session) = &mut self.takeover {
            session.send(self.queue, io);
            if session.refusal.is_none()
                && let Some((position, id)) = io.world.windows.refusal(session.bridge, self.queue, io.world.now)
            {
                session.refusal = Some(position);
                return Some(SharingEvent::FinalAck(id, MessageClass::NACK_ACCESS_DENIED));
            }
            if let Some((sequence, number)) = session.order_acks.pop_front() {
                return Some(SharingEvent::OrderAck(sequence, number));
            }
        }
        let entry = io.world.streams[self.queue].entries.get(self.offset).cloned().filter(|_| io.world.turn())?;
        self.offset += 1;
        Some(SharingEvent::Read(entry))
    }
}
