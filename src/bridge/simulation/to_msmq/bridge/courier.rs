//! Connects a [`Transmitter`] to the simulated disk and receiver.

use std::collections::VecDeque;

use msmq::sequence::{Epochs, OutgoingSequence, SequenceNumbering, SequencePosition};
use msmq::wire::MessageClass;
use rand::RngExt;

use super::{Intake, Io, Write};
use crate::bridge::services::stored::read_packet;
use crate::bridge::simulation::to_msmq::disk::body;
use crate::bridge::simulation::to_msmq::number;
use crate::bridge::to_msmq::sending::transmitter::{Action, AfterAck, PollContext, Transmission, Transmitter};
use crate::bridge::tracking::acks::settlement::FinalAckAction;
use crate::bridge::tracking::deliveries::tracker::SendOutcome;
use crate::store::{Position, QueueId};

const WINDOW: usize = 4;

pub(super) struct Courier {
    queue: QueueId,
    transmitter: Transmitter,
    sequence: OutgoingSequence,
    read_from: u64,
    session: Option<Session>,
    /// A removal that must be committed before sending continues.
    awaits: Option<Cause>,
}

#[derive(Default)]
struct Session {
    messages: VecDeque<Transmission>,
    acknowledgments: VecDeque<u64>,
}

/// Why a row is removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    SessionAck,
    OrderAck,
    FinalAck(SequencePosition),
    GivenUp,
}

impl Courier {
    pub(super) fn new(queue: QueueId, epochs: Epochs, restored_below: u64) -> Self {
        let sequence = OutgoingSequence::new(SequenceNumbering::new(epochs, queue.0));
        Self {
            queue,
            transmitter: Transmitter::new(queue, restored_below),
            sequence,
            read_from: 0,
            session: None,
            awaits: None,
        }
    }

    pub(super) fn cut(&mut self) {
        if self.session.take().is_some() {
            self.transmitter.on_session_closed(false, &mut self.sequence);
        }
    }

    pub(super) fn on_removed(&mut self, position: Position, cause: Cause, io: &mut Io<'_>) {
        self.awaits.take_if(|awaited| *awaited == cause);
        match cause {
            Cause::SessionAck => self.transmitter.on_removed(1),
            Cause::OrderAck => {}
            Cause::FinalAck(place) => io.world.windows.on_refusal_taken(io.disk.guid, self.queue.0 as usize, place),
            Cause::GivenUp => _ = self.sequence.finish(position.arrival(), io.world.now),
        }
    }

    pub(super) fn step(&mut self, intake: &mut Intake, io: &mut Io<'_>) {
        self.sequence.add_lives(&Epochs::new(io.disk.epochs.clone()));
        if io.world.now < io.world.windows.off_until {
            self.cut();
        }
        self.run_session(io);
        if self.awaits.is_none() {
            self.take_answer(intake, io);
        }
        if io.disk.read(self.queue, self.read_from).next().is_some() {
            self.transmitter.on_arrival();
        }
        self.act(io);
    }

    fn act(&mut self, io: &mut Io<'_>) {
        let (now, unix_now) = (io.world.now, io.unix_now);
        while self.awaits.is_none()
            && self.session.as_ref().is_none_or(|it| it.messages.len() + it.acknowledgments.len() < WINDOW)
        {
            match self.transmitter.poll(&mut PollContext {
                tracker: io.tracker,
                sequence: &mut self.sequence,
                now,
                unix_now,
            }) {
                Some(Action::Read { from_start, .. }) => {
                    let from = if from_start { 0 } else { self.read_from };
                    let rows: Vec<_> = io.disk.read(self.queue, from).take(2 * WINDOW).cloned().collect();
                    self.read_from = rows.last().map_or(from, |last| last.position.arrival() + 1);
                    self.transmitter.on_read(rows, &mut self.sequence, now);
                }
                Some(Action::Connect) if now >= io.world.windows.off_until && io.world.turn() => {
                    self.session = Some(Session::default());
                    self.transmitter.on_session_opened(&mut self.sequence, now);
                }
                Some(Action::Send(transmission)) => {
                    io.world.audit.sent[self.queue.0 as usize].insert(number(&transmission.message.properties.body));
                    self.session.as_mut().unwrap().messages.push_back(transmission);
                }
                Some(Action::GiveUp(rows)) => {
                    for row in rows {
                        self.fail(row.position, row.keep, Cause::GivenUp, io);
                    }
                }
                Some(Action::ReportResend(_)) => {}
                Some(Action::Connect) | None => return,
            }
        }
    }

    fn run_session(&mut self, io: &mut Io<'_>) {
        let Some(session) = &mut self.session else { return };
        while let Some(token) = session.acknowledgments.pop_front_if(|_| io.world.turn()) {
            let ticket = self.transmitter.on_acknowledged(token).unwrap();
            if ticket.disposal == AfterAck::AwaitOrderAck {
                let row = io.disk.rows.get(&(self.queue, ticket.position));
                io.world.audit.received[self.queue.0 as usize].extend(row.map(body));
                io.tracker.on_received((self.queue, ticket.position), io.world.now);
            } else {
                io.writes.push_back(Write::Remove(
                    (self.queue, ticket.position),
                    SendOutcome::Delivered,
                    Cause::SessionAck,
                ));
            }
        }
        while let Some(Transmission { token, message, place, .. }) = session
            .messages
            .pop_front_if(|_| io.world.windows.reads(self.queue.0 as usize, io.world.now) && io.world.turn())
        {
            io.world.windows.receive((io.address, self.queue.0 as usize), &message, place, io.world.now);
            session.acknowledgments.push_back(token);
        }
    }

    fn take_answer(&mut self, intake: &mut Intake, io: &mut Io<'_>) {
        let (now, queue) = (io.world.now, self.queue);
        let row = |arrival| (queue, Position::of_lowest_priority(arrival));
        if let Some((place, id)) = io.world.windows.refusal(io.disk.guid, queue.0 as usize, now) {
            let stored =
                self.sequence.arrival(place.id, place.number).and_then(|arrival| io.disk.rows.get(&row(arrival)));
            let message = stored.map(|stored| (stored.position, read_packet(&stored.frame).unwrap()));
            let Some((position, message)) = message.filter(|(_, message)| message.id() == id) else {
                // A takeover of the bridge's own sequence gets it too.
                if intake.takeover().is_none() {
                    let body = io.world.windows.refused_body(id);
                    io.world.audit.refused_without_copy[queue.0 as usize].push(body);
                    io.world.windows.on_refusal_taken(io.disk.guid, queue.0 as usize, place);
                }
                return;
            };
            let fate = FinalAckAction::of(&message, MessageClass::NACK_ACCESS_DENIED);
            self.sequence.finish(position.arrival(), now);
            self.fail(position, fate == FinalAckAction::DeadLetter, Cause::FinalAck(place), io);
        } else if let Some((id, number)) = io.world.windows.order_ack((io.address, queue.0 as usize), now) {
            let is_lost = io.world.scenario.loses_order_acks && io.world.rng.random_ratio(1, 12);
            let is_foreign = self.sequence.arrival(id, number).is_none() && io.tracker.is_foreign(id);
            if is_lost || intake.takeover().is_some_and(|it| it.offer(id, number, io.disk.guid)) || is_foreign {
                return;
            }
            let done = self.sequence.on_order_ack(id, number, now);
            io.writes.extend(
                done.iter().map(|done| Write::Remove(row(done.arrival), SendOutcome::Delivered, Cause::OrderAck)),
            );
        }
    }

    fn fail(&mut self, position: Position, keep: bool, cause: Cause, io: &mut Io<'_>) {
        self.awaits = Some(cause);
        io.writes.push_back(Write::Remove(
            (self.queue, position),
            if keep { SendOutcome::DeadLetter } else { SendOutcome::Removed },
            cause,
        ));
    }
}
