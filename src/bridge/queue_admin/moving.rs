//! Moves messages between queues for `queue move`.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};

use super::naming::{QueueKind, ResolvedQueue};
use super::{
    Condition, OperationCounts, QueueAdmin, QueueError, QueueSnapshot, STEP, decode, decode_beginning, step_size,
};
use crate::bridge::deliveries::tracker::SendOutcome;
use crate::bridge::services::queue_names::{REFUSED, UNSENDABLE};
use crate::bridge::services::reader_lock::OperatorLockGuard;
use crate::bridge::services::stored_packet::{SessionMessage, StoredPacket};
use crate::mqqb::wire::MessageClass;
use crate::store::{Change, IfFull, NewMessage, Reason, Requeue, SetAside, StoredMessage, Transfer, TransferItem};

/// A request to move messages between queues.
#[derive(Clone, Debug, Default)]
pub struct MoveRequest {
    /// The source queue.
    pub from: String,
    /// The target queue.
    pub to: String,
    /// Only messages that meet all these conditions are moved.
    pub conditions: Vec<Condition>,
    /// The most messages to move.
    pub limit: Option<u64>,
    /// The most messages to move per second.
    pub rate: Option<u32>,
    /// Count the matching messages without moving them.
    pub dry_run: bool,
}

/// A move in progress. Dropping it ends the move; messages already moved stay in the target.
pub struct Move {
    queues: QueueAdmin,
    from: ResolvedQueue,
    to: ResolvedQueue,
    order: MoveRequest,
    messages: QueueSnapshot,
    /// The messages that were read but not yet filtered. One that has since left its queue is not moved.
    read: VecDeque<StoredMessage>,
    /// Bytes that the target may hold.
    quota: u64,
    tally: OperationCounts,
}

/// A message that is to be moved.
struct MoveCandidate {
    stored: StoredMessage,
    /// `None` if it is unreadable or was pulled.
    message: Option<SessionMessage>,
}

impl QueueAdmin {
    /// Starts moving the messages that are currently in a queue, in order. Later arrivals are not moved.
    pub fn begin_move(&self, order: MoveRequest) -> Result<Move, QueueError> {
        let from = self.find(&order.from)?;
        let to = self.find_or_make(&order.to)?;
        self.check_move(&from, &to)?;
        Ok(Move {
            messages: QueueSnapshot::of(self, &from)?,
            read: VecDeque::new(),
            quota: self.quota(&to),
            queues: self.clone(),
            from,
            to,
            order,
            tally: OperationCounts::default(),
        })
    }

    /// Returns the size in bytes up to which an operator may fill a queue.
    pub(super) fn quota(&self, queue: &ResolvedQueue) -> u64 {
        let quota = match queue.kind {
            QueueKind::Route | QueueKind::SubQueue => self.route(queue).map(|route| route.config.from.quota),
            QueueKind::Journal => self.route(queue).and_then(|route| route.config.from.journal),
            QueueKind::DeadLetter if [REFUSED, UNSENDABLE].contains(&queue.name.as_str()) => Some(self.refused_quota),
            QueueKind::DeadLetter => Some(self.dead_letter_quota),
            QueueKind::Outgoing | QueueKind::Sent | QueueKind::NoRoute => None,
        };
        quota.unwrap_or(u64::MAX)
    }
}

impl Move {
    /// Returns the counts of messages moved so far, or that a dry run would have moved.
    pub const fn tally(&self) -> &OperationCounts {
        &self.tally
    }

    /// Moves the next batch, and returns whether there may be more.
    pub async fn step(&mut self) -> Result<bool, QueueError> {
        self.queues.check_not_stopping()?;
        let most = step_size(self.tally.messages, self.order.limit, self.order.rate);
        if most == 0 {
            return Ok(false);
        }
        if self.order.dry_run {
            let Some(candidates) = self.candidates(most).await? else { return Ok(false) };
            self.count(&candidates);
            return Ok(true);
        }
        let mut reader_lock = self.queues.reader_lock(&self.from).await?;
        let Some(candidates) = self.candidates(most).await? else { return Ok(false) };
        let moved = if self.from.kind == QueueKind::DeadLetter && self.to.kind != QueueKind::DeadLetter {
            self.requeue(candidates).await?
        } else {
            self.transfer(candidates, reader_lock.as_mut()).await?
        };
        drop(reader_lock);
        self.queues.pace(moved, self.order.rate).await;
        Ok(self.tally.stopped.is_none())
    }

    /// Returns up to `most` matching messages from one read of the queue; `None` at the end.
    async fn candidates(&mut self, most: usize) -> Result<Option<Vec<MoveCandidate>>, QueueError> {
        if self.read.is_empty() {
            self.read = self.messages.next(STEP)?.into();
            self.tally.unreadable = self.messages.unreadable;
        }
        if self.read.is_empty() {
            return Ok(None);
        }
        let now = self.queues.clock.unix_now();
        let mut candidates = Vec::new();
        while candidates.len() < most
            && let Some(mut stored) = self.read.pop_front()
        {
            let packet = decode(&stored);
            let conditions = &self.order.conditions;
            let beginning = if packet.is_none() { decode_beginning(&stored) } else { None };
            let known = packet.as_ref().map(StoredPacket::message).or(beginning.as_ref());
            if !conditions.iter().all(|condition| condition.holds(&stored, known, now)) {
                continue;
            }
            let reason = stored.reason.as_ref();
            let fits = self.queues.fits(reason, &stored.frame, packet.as_ref(), Some(&self.from), &self.to, conditions);
            let message = packet.and_then(StoredPacket::into_session);
            let marks = match fits {
                Ok(()) if self.from.kind == QueueKind::DeadLetter => {
                    self.queues.marks_in(&self.to, message.as_ref(), stored.marks, reason.map(|why| why.class)).await
                }
                Ok(()) => Ok(stored.marks),
                Err(why) => Err(why.to_string()),
            };
            match marks {
                Ok(marks) => {
                    stored.marks = marks;
                    candidates.push(MoveCandidate { stored, message });
                }
                Err(why) => {
                    self.tally.unfit += 1;
                    self.tally.unfit_reason.get_or_insert(why);
                }
            }
        }
        Ok(Some(candidates))
    }

    fn count(&mut self, candidates: &[MoveCandidate]) {
        self.tally.messages += candidates.len() as u64;
        self.tally.bytes += candidates.iter().map(|candidate| candidate.stored.frame.len() as u64).sum::<u64>();
    }

    async fn transfer(
        &mut self,
        candidates: Vec<MoveCandidate>,
        reader_lock: Option<&mut OperatorLockGuard>,
    ) -> Result<u64, QueueError> {
        let sizes: Vec<_> = candidates.iter().map(|one| (one.stored.position, one.stored.frame.len() as u64)).collect();
        // Mark possible duplicates: a sent but unacknowledged message may have arrived, and a journal copy was
        // forwarded.
        let always = matches!(self.from.kind, QueueKind::Outgoing | QueueKind::Sent | QueueKind::Journal);
        let items = candidates.into_iter().map(|candidate| {
            let position = candidate.stored.position;
            let published = reader_lock.as_ref().is_some_and(|reader_lock| reader_lock.published.contains(&position));
            TransferItem { position, is_repeat: always || published, companions: self.answers(&candidate) }
        });
        let transfer = Transfer {
            from: self.from.id,
            to: self.to.id,
            items: items.collect(),
            reason: self.reason(),
            quota: self.quota,
            if_full: IfFull::Stop,
        };
        let done = self.queues.store.transfer(transfer).await?;
        if let Some(reader_lock) = reader_lock {
            for position in &done.moved {
                reader_lock.published.remove(position);
            }
        }
        self.queues.deliveries.removed(self.from.id, &done.moved, SendOutcome::Removed);
        self.queues.count_moved(&self.from, &self.to, done.moved.len());
        self.tally.messages += done.moved.len() as u64;
        let moved = |position| done.moved.binary_search(position).is_ok();
        self.tally.bytes += sizes.iter().filter(|(position, _)| moved(position)).map(|(_, size)| size).sum::<u64>();
        self.tally.stopped = done.stopped.map(|error| format!("{}: {error}", self.to.name));
        Ok(done.moved.len() as u64)
    }

    fn reason(&self) -> Reason {
        match self.to.kind {
            QueueKind::Route | QueueKind::Outgoing => Reason::None,
            _ => Reason::KeepOr(SetAside {
                origin: self.from.whole().to_owned(),
                class: MessageClass::NORMAL.0,
                reason: "moved by an operator".to_owned(),
                at: self.queues.clock.unix_now(),
            }),
        }
    }

    /// Returns dead letters to a route, or sends them to their destination again.
    async fn requeue(&mut self, candidates: Vec<MoveCandidate>) -> Result<u64, QueueError> {
        let (to, quota) = (self.to.id, self.quota);
        let (mut items, mut originals) = (Vec::new(), Vec::new());
        for MoveCandidate { stored, message } in candidates {
            let item = match message.filter(|_| self.to.kind == QueueKind::Outgoing) {
                Some(message) => self.queues.outgoing.replayed((to, quota), &stored, message.into(), false),
                None => Ok(Requeue { position: stored.position, to, quota, change: Change::Marks(stored.marks) }),
            };
            match item {
                Ok(item) => items.push(item),
                Err(why) => {
                    self.tally.stopped = Some(format!("{}: {why}", self.to.name));
                    break;
                }
            }
            originals.push(stored);
        }
        let before = self.tally.messages;
        let results = self.queues.store.requeue_all(self.from.id, items, self.reason()).await?;
        for (stored, result) in originals.iter().zip(results) {
            match result {
                Ok(true) => {
                    self.queues.count_requeued(&self.from, to, stored);
                    self.tally.messages += 1;
                    self.tally.bytes += stored.frame.len() as u64;
                }
                Ok(false) => {}
                Err(error) => self.tally.stopped = Some(format!("{}: {error}", self.to.name)),
            }
        }
        Ok(self.tally.messages - before)
    }

    /// Returns the negative acknowledgments for a message that this move dead-letters.
    fn answers(&self, candidate: &MoveCandidate) -> Vec<NewMessage> {
        let waited = matches!(self.from.kind, QueueKind::Route | QueueKind::SubQueue | QueueKind::NoRoute);
        if self.to.kind != QueueKind::DeadLetter || !waited {
            return Vec::new();
        }
        let class = candidate.stored.reason.as_ref().map(|why| MessageClass(why.class));
        let class = class.filter(|class| class.is_negative()).unwrap_or(MessageClass::NACK_Q_PURGED);
        self.queues.answers(candidate.message.as_ref(), class)
    }

    fn log(&self) {
        if self.order.dry_run || self.tally.messages == 0 {
            return;
        }
        tracing::info!(
            event = "queue_moved", queue = %self.from.name, to = %self.to.name, count = self.tally.messages,
            bytes = self.tally.bytes, "an operator moved messages"
        );
    }
}

impl Drop for Move {
    fn drop(&mut self) {
        self.log();
    }
}

impl QueueAdmin {
    /// Returns the acknowledgments of this class to send for a message.
    pub(super) fn answers(&self, message: Option<&SessionMessage>, class: MessageClass) -> Vec<NewMessage> {
        // A placeholder: the address that the sender connected to was checked at admission.
        const CALLED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
        message.map(|message| self.acknowledger.all(message, class, CALLED)).unwrap_or_default()
    }
}
