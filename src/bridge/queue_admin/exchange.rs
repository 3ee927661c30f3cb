use std::collections::HashSet;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::naming::{Kind, Named};
use super::{InternalQueues, Messages, QueueError, STEP, decode, read};
use crate::mqqb::wire::{MessageClass, MessageId, UserMessage};
use crate::store::{Enqueued, NewMessage, SetAside, StoredMessage, Stream};

/// A message as it is exported: everything that the store knows of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// 0 to 7, where it stood.
    pub priority: u8,
    /// Seconds since 1970 (UTC).
    pub received_at: u64,
    /// What was proven of it.
    pub marks: u8,
    /// Why it was set aside.
    pub reason: Option<RecordReason>,
    /// The packet, exactly as it came.
    pub frame: Bytes,
}

/// Why an exported message was set aside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordReason {
    /// The queue it came from.
    pub origin: String,
    /// The class that its sender would be told.
    pub class: u16,
    /// In words.
    pub reason: String,
    /// Seconds since 1970 (UTC).
    pub at: u64,
}

impl Record {
    fn of(stored: StoredMessage) -> Self {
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
            frame: stored.frame,
        }
    }
}

/// An export that is under way. The messages stay where they are.
pub struct Export {
    queue: Named,
    messages: Messages,
}

impl InternalQueues {
    /// Begins to read what is in a queue now.
    pub fn begin_export(&self, queue: &str) -> Result<Export, QueueError> {
        let queue = self.find(queue)?;
        Ok(Export { messages: Messages::of(self, &queue)?, queue })
    }

    /// Begins to put messages into a queue that were exported from one.
    pub fn begin_import(&self, queue: &str) -> Result<Import, QueueError> {
        let queue = self.find_or_make(queue)?;
        let mut known = Known::default();
        let mut messages = Messages::of(self, &queue)?;
        while known.has_room() {
            let some = messages.next(STEP)?;
            if some.is_empty() {
                break;
            }
            for message in some.iter().filter_map(decode) {
                known.note(message.id());
            }
        }
        let (quota, stream) = (self.quota(&queue), Stream::new());
        Ok(Import { queues: self.clone(), quota, queue, known, stream, imported: Imported::default() })
    }
}

impl Export {
    /// The queue, as the store names it.
    pub fn queue(&self) -> &str {
        &self.queue.name
    }

    /// The next messages; empty at the end.
    pub fn some(&mut self) -> Result<Vec<Record>, QueueError> {
        Ok(self.messages.next(STEP)?.into_iter().map(Record::of).collect())
    }

    /// Messages that can't be read and are left out.
    pub const fn unreadable(&self) -> u64 {
        self.messages.unreadable
    }
}

/// Identifiers of messages that are in the queue already, of so many at the most.
#[derive(Default)]
struct Known(HashSet<MessageId>);

impl Known {
    const MOST: usize = 1_000_000;

    fn has_room(&self) -> bool {
        self.0.len() < Self::MOST
    }

    /// Whether it is new.
    fn note(&mut self, id: MessageId) -> bool {
        if self.has_room() { self.0.insert(id) } else { !self.0.contains(&id) }
    }
}

/// What has been imported until now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imported {
    /// Messages that were put in.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// How many of them were there already: they are in the queue twice now. Not counted beyond a million messages.
    pub duplicates: u64,
    /// Messages that were left out because they don't belong there.
    pub unfit: u64,
    /// Why, of the first of them.
    pub unfit_reason: Option<String>,
}

/// An import that is under way. Dropped, it ends, and what was put in stays.
pub struct Import {
    queues: InternalQueues,
    queue: Named,
    quota: u64,
    known: Known,
    /// Nothing is put in behind what could not be.
    stream: Stream,
    imported: Imported,
}

impl Import {
    /// What has been put in until now.
    pub const fn imported(&self) -> &Imported {
        &self.imported
    }

    /// Puts messages in, in their order.
    pub async fn put(&mut self, records: Vec<Record>) -> Result<(), QueueError> {
        self.queues.go_on()?;
        let mut stored = Vec::with_capacity(records.len());
        for record in records {
            let size = record.frame.len() as u64;
            match self.fitting(&record) {
                Ok(message) => {
                    let is_new = message.as_ref().is_none_or(|message| self.known.note(message.id()));
                    let Record { priority, received_at, marks, reason, frame } = record;
                    let reason = self.reason(reason, message.as_ref());
                    let message = NewMessage {
                        marks: marks & 0xF,
                        queue_quota: self.quota,
                        stream: Some(self.stream.clone()),
                        ..NewMessage::plain(self.queue.id, priority, frame, received_at)
                    };
                    let outcome = self.queues.store.restore(message, reason);
                    stored.push(async move { (size, is_new, outcome.await) });
                }
                Err(why) => {
                    self.imported.unfit += 1;
                    self.imported.unfit_reason.get_or_insert(why);
                }
            }
        }
        let mut failed = None;
        for (size, is_new, outcome) in join_all(stored).await {
            match outcome {
                Ok(Enqueued::Stored(_)) => {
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

    /// The message of a record, when it can be read and may be put in. Where it is put is for the operator to say.
    fn fitting(&self, record: &Record) -> Result<Option<UserMessage>, String> {
        let message = read(&record.frame);
        self.queues.fits(None, message.as_ref(), None, &self.queue, &[])?;
        Ok(message)
    }

    /// In a queue where messages wait none has a reason; where they are set aside every one has.
    fn reason(&self, reason: Option<RecordReason>, message: Option<&UserMessage>) -> Option<SetAside> {
        match self.queue.kind {
            Kind::Route | Kind::Outgoing | Kind::Sent | Kind::NoRoute | Kind::Journal => None,
            Kind::SubQueue | Kind::DeadLetter => Some(match reason {
                Some(RecordReason { origin, class, reason, at }) => SetAside { origin, class, reason, at },
                None => SetAside {
                    origin: message
                        .and_then(|message| self.queues.queue_of(message))
                        .unwrap_or_else(|| self.queue.whole().to_owned()),
                    class: MessageClass::NORMAL.0,
                    reason: "imported by an operator".to_owned(),
                    at: self.queues.clock.unix_now(),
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
                "an operator has put exported messages into a queue"
            );
        }
    }
}
