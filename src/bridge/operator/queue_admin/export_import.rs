//! Exports the messages of a queue, and imports them again.

use std::collections::HashSet;

use bytes::Bytes;
use futures_util::future::join_all;
use msmq::wire::{MessageClass, MessageId, UserMessage};
use serde::{Deserialize, Serialize};

use super::naming::{QueueKind, ResolvedQueue};
use super::planning::{Admitted, Candidate};
use super::selection::{Purpose, Selection};
use super::{QueueAdmin, QueueError, Selector, decode};
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::store::{Enqueued, NewMessage, Origin, Position, RoutedMessage, SetAside, StoredMessage, Stream};

/// An exported message, with all the metadata that the store has for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The priority, 0 to 7.
    pub priority: u8,
    /// When the message was received, in Unix seconds.
    pub received_at: u64,
    /// Flags that record what was verified when the message was admitted.
    pub marks: u8,
    /// Why it was set aside.
    pub reason: Option<RecordReason>,
    /// The route to MSMQ that has stored it.
    pub route: Option<String>,
    /// The id that its publisher has given it.
    pub foreign_id: Option<String>,
    /// The packet, exactly as it was received. That of a pulled message follows a header with its origin.
    pub frame: Bytes,
}

/// Why an exported message was set aside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordReason {
    /// The queue that the message was set aside from.
    pub origin: String,
    /// The acknowledgment class for the failure.
    pub class: u16,
    /// The reason as text.
    pub reason: String,
    /// When the message was set aside, in Unix seconds.
    pub at: u64,
}

impl RecordReason {
    fn into_stored(self) -> SetAside {
        let Self { origin, class, reason, at } = self;
        SetAside { origin, class, reason, at }
    }
}

impl Record {
    fn of(RoutedMessage { stored, route, foreign_id }: RoutedMessage) -> Self {
        Self {
            priority: stored.position.priority(),
            received_at: stored.received_at,
            marks: stored.marks,
            reason: stored.reason.map(|SetAside { origin, class, reason, at }| RecordReason {
                origin,
                class,
                reason,
                at,
            }),
            route,
            foreign_id,
            frame: stored.frame,
        }
    }
}

/// Records, and their queue if the export is of several.
type Batch = (Option<String>, Vec<Record>);

/// An export in progress. The messages stay in their queue.
pub struct Export {
    selection: Selection,
    /// How many more messages the limit allows.
    wanted: u64,
}

impl QueueAdmin {
    /// Starts exporting the selected messages that are currently in a queue.
    pub fn begin_export(&self, name: &str, selector: &Selector) -> Result<Export, QueueError> {
        let selection = self.select(name, selector, Purpose::General)?;
        Ok(Export { selection, wanted: selector.limit.unwrap_or(u64::MAX) })
    }

    /// Returns whether a name means failed messages of several queues.
    pub(crate) fn is_group(&self, name: &str) -> bool {
        self.select(name, &Selector::default(), Purpose::General).is_ok_and(|selection| selection.is_group)
    }

    /// Starts importing previously exported messages into a queue.
    pub fn begin_import(&self, queue: &str) -> Result<Import, QueueError> {
        let queue = self.find_or_make(queue, false)?;
        let mut known = KnownIds::default();
        let mut messages = self.select_in(queue.clone(), Vec::new())?;
        while known.has_room() && messages.read()?.is_some() {
            while let Some(message) = messages.pop(&queue)? {
                if let Some(packet) = decode(&message.stored) {
                    known.note(packet.message());
                }
            }
        }
        let (quota, stream) = (self.quota(&queue), Stream::new());
        Ok(Import { queues: self.clone(), quota, queue, known, stream, imported: ImportCounts::default() })
    }
}

impl Export {
    /// Returns the queue's name in the store.
    pub fn queue(&self) -> &str {
        &self.selection.name
    }

    /// Returns the selected messages of one read; `None` at the end.
    pub fn step(&mut self) -> Result<Option<Batch>, QueueError> {
        let Some(queue) = self.selection.read()?.filter(|_| self.wanted > 0) else { return Ok(None) };
        let mut records = Vec::new();
        while self.wanted > 0
            && let Some(message) = self.selection.pop(&queue)?
        {
            records.push(Record::of(message));
            self.wanted -= 1;
        }
        Ok(Some((self.selection.is_group.then_some(queue.name), records)))
    }

    /// Returns the number of unreadable messages that were skipped.
    pub const fn unreadable(&self) -> u64 {
        self.selection.unreadable
    }
}

/// A bounded set of the ids and sent times of messages that are already in the queue.
#[derive(Default)]
struct KnownIds(HashSet<(MessageId, u32)>);

impl KnownIds {
    const MOST: usize = 1_000_000;

    fn has_room(&self) -> bool {
        self.0.len() < Self::MOST
    }

    /// Records a message and returns whether it is new.
    fn note(&mut self, message: &UserMessage) -> bool {
        let id = (message.id(), message.user.sent_time);
        if self.has_room() { self.0.insert(id) } else { !self.0.contains(&id) }
    }
}

/// The progress of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportCounts {
    /// The number of messages imported.
    pub messages: u64,
    /// The total size of the imported messages, in bytes.
    pub bytes: u64,
    /// How many imported messages were already in the queue, which now has them twice. Only the first million ids are
    /// tracked.
    pub duplicates: u64,
    /// The number of messages skipped because they do not belong in the queue.
    pub unfit: u64,
    /// Why the first of those messages was skipped.
    pub unfit_reason: Option<String>,
}

/// An import in progress. Dropping it ends the import; messages already imported stay.
pub struct Import {
    queues: QueueAdmin,
    queue: ResolvedQueue,
    quota: u64,
    known: KnownIds,
    /// Preserves order: once one message fails to be stored, later ones fail too.
    stream: Stream,
    imported: ImportCounts,
}

impl Import {
    /// Returns the progress so far.
    pub const fn imported(&self) -> &ImportCounts {
        &self.imported
    }

    /// Stores the messages in the given order.
    pub async fn put(&mut self, records: Vec<Record>) -> Result<(), QueueError> {
        self.queues.check_not_stopping()?;
        if let Some(latest) = records.iter().map(|record| record.received_at).max() {
            self.queues.store.note_import(latest).await?;
        }
        let mut stored = Vec::with_capacity(records.len());
        for mut record in records {
            let route = record.route.take();
            let size = record.frame.len() as u64;
            match self.fitting(&mut record, route.as_deref()).await {
                Ok(packet) => {
                    let is_new = packet.as_ref().is_none_or(|packet| self.known.note(packet.message()));
                    let Record { priority, received_at, marks, reason, foreign_id, frame, .. } = record;
                    let reason = self.reason(reason, &frame, packet.as_ref());
                    let message = NewMessage {
                        marks,
                        queue_quota: self.quota,
                        stream: Some(self.stream.clone()),
                        ..NewMessage::plain(self.queue.id, priority, frame, received_at)
                    };
                    let route = route.filter(|_| {
                        matches!(self.queue.kind, QueueKind::DeadLetter | QueueKind::Outgoing | QueueKind::Sent)
                    });
                    let origin = Origin { foreign_id: foreign_id.filter(|_| route.is_some()), route: route.clone() };
                    let outcome = self.queues.store.restore_routed(message, reason.clone(), origin);
                    stored.push(async move { (size, is_new, reason, route, outcome.await) });
                }
                Err(why) => {
                    self.imported.unfit += 1;
                    self.imported.unfit_reason.get_or_insert(why);
                }
            }
        }
        let mut failed = None;
        for (size, is_new, reason, route, outcome) in join_all(stored).await {
            match outcome {
                Ok(Enqueued::Stored(_)) => {
                    self.queues.count_entered(&self.queue, reason.as_ref(), route.as_deref());
                    self.imported.messages += 1;
                    self.imported.bytes += size;
                    self.imported.duplicates += u64::from(!is_new);
                }
                Ok(_) => {}
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        failed.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Decodes a record, and gives it the form in which it may be put into the queue that the operator chose.
    async fn fitting(&self, record: &mut Record, route: Option<&str>) -> Result<Option<StoredPacket>, String> {
        // A route would rely on the marks of a pulled message.
        record.marks = if PulledPacket::is_frame(&record.frame) { 0 } else { record.marks & 0xF };
        let stored = StoredMessage {
            position: Position::of_lowest_priority(0),
            frame: record.frame.clone(),
            received_at: record.received_at,
            may_be_repeated: true,
            marks: record.marks,
            reason: record.reason.clone().map(RecordReason::into_stored),
        };
        let selector = Selector::default();
        let candidate = Candidate::new(None, &stored, &selector);
        match self.queues.admit(&candidate, route, &self.queue).await.map_err(|why| why.to_string())? {
            Admitted::Local(marks) => record.marks = marks,
            Admitted::Outgoing(packet) => record.frame = packet.bytes().clone(),
        }
        Ok(candidate.packet)
    }

    /// Returns the set-aside reason to store: sub-queues and dead-letter queues always have one, other queues never.
    fn reason(&self, reason: Option<RecordReason>, frame: &Bytes, packet: Option<&StoredPacket>) -> Option<SetAside> {
        let route_queue = || match packet {
            Some(StoredPacket::Session(message)) => self.queues.queue_of(message),
            _ => self.queues.pulling_queue_of(frame),
        };
        match self.queue.kind {
            QueueKind::Route | QueueKind::Outgoing | QueueKind::Sent | QueueKind::NoRoute | QueueKind::Journal => None,
            QueueKind::SubQueue | QueueKind::DeadLetter => Some(match reason {
                Some(reason) => reason.into_stored(),
                None => SetAside {
                    origin: route_queue().unwrap_or_else(|| self.queue.whole().to_owned()),
                    class: MessageClass::NORMAL.0,
                    reason: "imported by an operator".to_owned(),
                    at: self.queues.services.clock.unix_now(),
                },
            }),
        }
    }
}

impl Drop for Import {
    fn drop(&mut self) {
        if self.imported.messages > 0 {
            tracing::info!(
                event = "queue_imported", queue = %self.queue.name, count = self.imported.messages,
                bytes = self.imported.bytes, duplicates = self.imported.duplicates,
                "an operator imported messages into a queue"
            );
        }
    }
}
