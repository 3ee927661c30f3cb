//! Connects a consumer's [`Sharing`] to the simulated stream, and its takeovers to the simulated receiver.

use std::collections::VecDeque;

use rand::RngExt;

use super::Io;
use crate::bridge::amqp_in::consumer::{Sharing, SharingAction, SharingEvent};
use crate::bridge::deliveries::Fingerprinter;
use crate::bridge::deliveries::ledger::Presence;
use crate::bridge::simulation::to_msmq::World;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{Guid, MessageClass, TxSequenceId, UserMessage};

pub(super) struct LedgerLink {
    queue: usize,
    writer: u64,
    offset: usize,
    /// Present until it has read its own first entry.
    greeting: Option<Sharing>,
    takeover: Option<TakeoverSession>,
}

struct TakeoverSession {
    bridge: Guid,
    last: (UserMessage, SequencePosition),
    in_transit: VecDeque<(UserMessage, SequencePosition)>,
    order_acks: VecDeque<(TxSequenceId, u32)>,
    /// The first negative final acknowledgment, once it has been passed on.
    refusal: Option<SequencePosition>,
}

impl LedgerLink {
    pub(super) fn open(queue: usize, fingerprinter: Fingerprinter, io: &mut Io<'_>) -> Self {
        let writer = io.world.rng.random();
        let (sharing, hello) = Sharing::new(
            fingerprinter.queue(),
            io.disk.guid,
            writer,
            io.disk.stamp(),
            Presence { process: writer, ..Presence::default() },
        );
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

    pub(super) const fn is_taking_over(&self) -> bool {
        self.takeover.is_some()
    }

    pub(super) fn resend(&mut self, message: UserMessage, position: SequencePosition) {
        let (bridge, last) = (message.id().source, (message, position));
        let session = self.takeover.get_or_insert_with(|| TakeoverSession {
            bridge,
            last: last.clone(),
            in_transit: VecDeque::new(),
            order_acks: VecDeque::new(),
            refusal: None,
        });
        assert_eq!((session.bridge, session.last.1.id), (bridge, position.id), "a session has one sequence");
        session.in_transit.push_back(last.clone());
        session.last = last;
    }

    /// Returns whether the acknowledgment belongs to a takeover alone. It names no bridge, only a sequence.
    pub(super) fn offer(&mut self, sequence: TxSequenceId, number: u32, own: Guid) -> bool {
        let Some(session) = self.takeover.as_mut().filter(|session| session.last.1.id == sequence) else {
            return false;
        };
        session.order_acks.push_back((sequence, number));
        session.bridge != own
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
            // About every ten seconds, as the real session does.
            if io.world.rng.random_ratio(1, 200) {
                session.in_transit.push_back(session.last.clone());
            }
            while let Some((message, position)) = session.in_transit.pop_front_if(|_| io.world.turn()) {
                io.world.windows.receive((io.address, self.queue), &message, Some(position), io.world.now);
            }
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
