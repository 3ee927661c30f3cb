//! Delivery records, which link a message in an outgoing queue to the broker delivery that it came from.
//!
//! A record is committed together with its message and outlives it, so that a redelivery is recognized after a crash.

use std::ops::Bound;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use msmq::wire::{Guid, MessageId};
use redb::{ReadableTable, Table};

use super::engine_errors::DatabaseFailure;
use super::request_queue::Request;
use super::{NewMessage, Note, Position, QueueId, RequestRecord, Store, StoreError, answer, schema};
use crate::protected_packet::ProtectedPacket;

/// Persistent record of one delivery from a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeliveryRecord {
    /// Record number; increases in arrival order.
    pub(crate) number: u64,
    /// Digest of the connector, the broker's queue, the destination and the shared ledger.
    pub(crate) source: u64,
    pub(crate) fingerprint: [u8; 16],
    pub(crate) flags: u8,
    /// The original MSMQ id, if the message keeps it, and the destination machine's GUID (null if unknown).
    pub(crate) kept_id: Option<(MessageId, Guid)>,
}

/// A message from a broker that is to be stored.
#[derive(Debug)]
pub(crate) struct NewDelivery {
    pub(super) message: NewMessage,
    pub(super) route: Arc<str>,
    /// The id that its publisher has given it.
    pub(crate) foreign_id: Option<String>,
    pub(super) record: DeliveryRecord,
    /// Its request record, if it expects a reply.
    pub(super) request: Option<Note>,
    pub(super) is_retry: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredDelivery {
    pub(crate) position: Position,
    /// Whether its queue has now reached its own quota or the store's.
    pub(crate) is_full: bool,
}

/// A message of a route for an outgoing queue.
#[derive(Clone, Debug)]
pub(crate) struct ProtectedRow(pub(super) NewMessage);

impl ProtectedRow {
    /// Gives `row` its frame.
    pub(crate) fn new(packet: &ProtectedPacket, row: NewMessage) -> Self {
        Self(NewMessage { frame: packet.bytes().clone(), ..row })
    }
}

impl NewDelivery {
    /// Set `is_retry` after an error, which may have hidden a successful commit: the message is then not stored twice.
    pub(crate) fn new(
        ProtectedRow(message): ProtectedRow,
        route: Arc<str>,
        record: DeliveryRecord,
        request: Option<&RequestRecord>,
        is_retry: bool,
    ) -> Self {
        Self { message, route, foreign_id: None, record, request: request.map(RequestRecord::note), is_retry }
    }
}

/// Queue and position of a stored message.
pub(crate) type RowKey = (QueueId, Position);

/// Changes to delivery records and message rows that are committed together. Idempotent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeliveryUpdate {
    /// Flags to add, by record number. Missing records are ignored.
    pub(crate) set_flags: Vec<(u64, u8)>,
    pub(crate) remove_records: Vec<u64>,
    pub(crate) remove_rows: Vec<RowKey>,
}

pub(super) type Notes<'t> = Table<'t, &'static [u8], &'static [u8]>;

const SUBJECT: u8 = b'd';

impl DeliveryUpdate {
    pub(crate) const fn is_empty(&self) -> bool {
        self.set_flags.is_empty() && self.remove_records.is_empty() && self.remove_rows.is_empty()
    }
}

impl DeliveryRecord {
    /// The delivery has a `message-id`.
    pub(crate) const HAS_ID: u8 = 0x01;
    /// The delivery may have been settled, even if its message is still stored: the broker may have no copy.
    pub(crate) const OWNED: u8 = 0x02;
    /// Another message with the same fingerprint was seen.
    pub(crate) const NOT_UNIQUE: u8 = 0x04;
    /// The message left its outgoing queue without reaching its destination queue.
    pub(crate) const UNDELIVERED: u8 = 0x08;
    /// The delivery is not settled before the record is `OWNED`, even if its message is gone.
    pub(crate) const OPEN_UNTIL_OWNED: u8 = 0x10;
    /// The delivery came shortly before its channel failed, so the broker may deliver it again.
    pub(crate) const AWAITED: u8 = 0x20;
    /// The broker has confirmed the settlements of its source up to this one.
    pub(crate) const CONFIRMED: u8 = 0x40;
    /// The route has a shared ledger: the message may be sent only while that lists it.
    pub(crate) const SHARED: u8 = 0x80;

    pub(crate) const fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn encode(&self, (queue, position): RowKey) -> Vec<u8> {
        let mut value = Vec::with_capacity(80);
        value.put_u8(self.flags);
        value.put_slice(&schema::message_key(queue, position));
        value.put_u64(self.source);
        value.put_slice(&self.fingerprint);
        if let Some((id, machine)) = self.kept_id {
            value.put_slice(&id.to_wire());
            value.put_slice(&machine.to_wire());
        }
        value.put_u32(crc32fast::hash(&value));
        value
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<(Self, RowKey)> {
        let number = u64::from_be_bytes(*key.last_chunk()?);
        let (mut rest, checksum) = value.split_last_chunk()?;
        if crc32fast::hash(rest) != u32::from_be_bytes(*checksum) {
            return None;
        }
        let (flags, queue) = (rest.try_get_u8().ok()?, QueueId(rest.try_get_u32().ok()?));
        let position = Position { inverse_priority: rest.try_get_u8().ok()?, arrival: rest.try_get_u64().ok()? };
        let source = rest.try_get_u64().ok()?;
        let (&fingerprint, rest) = rest.split_first_chunk()?;
        let kept_id = match rest.split_first_chunk() {
            Some((id, machine)) => Some((MessageId::from_wire(*id), Guid::from_wire(*machine.first_chunk()?))),
            None => None,
        };
        Some((Self { number, source, fingerprint, flags, kept_id }, (queue, position)))
    }
}

impl Store {
    /// Like [`Store::submit`] for each message, but also beyond the quotas, and commits its records with it. It does not
    /// block, so await [`Store::ready`] first.
    pub(crate) fn submit_deliveries(
        &self,
        deliveries: Vec<NewDelivery>,
        done: impl FnOnce(Vec<Result<StoredDelivery, StoreError>>) + Send + 'static,
    ) {
        self.writer.shared.push(Request::StoreDeliveries { deliveries, done: Box::new(done) });
    }

    /// Commits an update, even if the future is dropped.
    pub(crate) fn update_deliveries(
        &self,
        update: DeliveryUpdate,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::UpdateDeliveries { update, done });
        outcome
    }

    /// Reads all records in order, each with its row if the message is still there.
    pub(crate) fn deliveries(&self) -> Result<Vec<(DeliveryRecord, Option<RowKey>)>, StoreError> {
        self.writer.shared.read(|transaction| {
            let messages = transaction.open_table(schema::MESSAGES)?;
            let (mut records, mut damaged) = (Vec::new(), 0_u64);
            for entry in transaction.open_table(schema::NOTES)?.range(&key(0)[..]..=&key(u64::MAX)[..])? {
                let (key, value) = entry?;
                match DeliveryRecord::decode(key.value(), value.value()) {
                    Some((record, row)) => {
                        records.push((record, messages.get(&schema::message_key(row.0, row.1))?.map(|_| row)));
                    }
                    None => damaged += 1,
                }
            }
            if damaged > 0 {
                tracing::warn!(
                    event = "delivery_records_damaged",
                    count = damaged,
                    "damaged delivery records are ignored; their messages may be sent twice"
                );
            }
            Ok(records)
        })
    }
}

fn key(number: u64) -> [u8; 9] {
    let mut key = [SUBJECT; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of the message that a note refers to, if the note is a delivery record.
pub(super) fn row_of(key: &[u8], value: &[u8]) -> Option<schema::MessageKey> {
    let (_, (queue, position)) = DeliveryRecord::decode(key, value).filter(|_| key.first() == Some(&SUBJECT))?;
    Some(schema::message_key(queue, position))
}

pub(super) fn find(notes: &Notes<'_>, number: u64) -> Result<Option<(DeliveryRecord, RowKey)>, DatabaseFailure> {
    let key = key(number);
    Ok(notes.get(&key[..])?.and_then(|value| DeliveryRecord::decode(&key, value.value())))
}

/// Inserts consecutive numbers through a cursor, which builds each page once.
pub(super) fn insert_all(notes: &mut Notes<'_>, records: &[(&DeliveryRecord, RowKey)]) -> Result<(), DatabaseFailure> {
    for run in records.chunk_by(|(a, _), (b, _)| a.number.checked_add(1) == Some(b.number)) {
        let (Some((first, _)), Some((last, _))) = (run.first(), run.last()) else { continue };
        let (first, last) = (key(first.number), key(last.number));
        // A cursor cannot overwrite, and the number of a damaged record may be used again.
        if run.len() == 1 || notes.range(&first[..]..=&last[..])?.next().is_some() {
            run.iter().try_for_each(|(record, row)| insert(notes, record, *row))?;
            continue;
        }
        let mut cursor = notes.upper_bound_mut(Bound::Included(&first[..]))?;
        for (record, row) in run {
            cursor.insert_before(&key(record.number)[..], record.encode(*row).as_slice())?;
        }
        cursor.close()?;
    }
    Ok(())
}

fn insert(notes: &mut Notes<'_>, record: &DeliveryRecord, row: RowKey) -> Result<(), DatabaseFailure> {
    notes.insert(&key(record.number)[..], record.encode(row).as_slice())?;
    Ok(())
}

/// Applies the part of an update that concerns records.
pub(super) fn apply(notes: &mut Notes<'_>, update: &DeliveryUpdate) -> Result<(), DatabaseFailure> {
    for (number, flags) in &update.set_flags {
        if let Some((record, row)) = find(notes, *number)? {
            insert(notes, &DeliveryRecord { flags: record.flags | flags, ..record }, row)?;
        }
    }
    for run in update.remove_records.chunk_by(|a, b| a.checked_add(1) == Some(*b)) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
        notes.retain_in(&key(*first)[..]..=&key(*last)[..], |_, _| false)?;
    }
    Ok(())
}

#[cfg(test)]
impl Store {
    pub(super) async fn store_delivery(&self, delivery: NewDelivery) -> Result<Position, StoreError> {
        let (done, outcome) = answer();
        self.submit_deliveries(vec![delivery], |mut outcomes| done(outcomes.remove(0).map(|it| it.position)));
        outcome.await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use test_support::event_log::EventLog;

    use super::*;
    use crate::store::StoreOptions;

    fn record(number: u64) -> DeliveryRecord {
        let guid = Guid::from_random([7; 16]);
        let kept_id = (number == 1).then_some((MessageId { source: guid, ordinal: 9 }, guid));
        DeliveryRecord { number, source: 3, fingerprint: [number as u8; 16], flags: DeliveryRecord::HAS_ID, kept_id }
    }

    #[test]
    fn a_damaged_record_is_not_decoded() {
        let row = (QueueId(4), Position::new(3, 77));
        let value = record(1).encode(row);
        assert_eq!(DeliveryRecord::decode(&key(1), &value), Some((record(1), row)));
        for at in 0..value.len() {
            let mut flipped = value.clone();
            flipped[at] ^= 1;
            assert_eq!(DeliveryRecord::decode(&key(1), &flipped), None);
            assert_eq!(DeliveryRecord::decode(&key(1), &value[..at]), None);
        }
    }

    #[tokio::test]
    async fn records_outlive_their_rows_and_a_retry_stores_nothing_twice() {
        let folder = tempfile::tempdir().unwrap();
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let queue = store.queue("q").unwrap();
        let mut rows = Vec::new();
        for (number, is_retry) in [(1, false), (2, false), (3, true), (3, true)] {
            let stored = store.store_delivery(NewDelivery::new(
                ProtectedRow(NewMessage::plain(queue, 0, "x".into(), 0)),
                "r".into(),
                record(number),
                None,
                is_retry,
            ));
            rows.push((queue, stored.await.unwrap()));
        }
        assert_eq!((rows[2], store.depth(queue).messages), (rows[3], 3));
        store.remove(queue, vec![rows[0].1]).await.unwrap();
        let set_flags = vec![(2, DeliveryRecord::OWNED), (4, DeliveryRecord::OWNED)];
        let update = DeliveryUpdate { set_flags, remove_records: vec![3], remove_rows: vec![rows[2]] };
        store.update_deliveries(update).await.unwrap();
        let owned = DeliveryRecord { flags: DeliveryRecord::HAS_ID | DeliveryRecord::OWNED, ..record(2) };
        assert_eq!(store.deliveries().unwrap(), [(record(1), None), (owned, Some(rows[1]))]);
        assert_eq!(store.depth(queue).messages, 1);
    }

    #[tokio::test]
    async fn a_record_that_is_damaged_on_disk_is_logged_and_ignored() {
        let (log, folder) = (EventLog::capture(), tempfile::tempdir().unwrap());
        let path = folder.path().join("store.redb");
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let store = Store::open(&path, options).unwrap();
        let queue = store.queue("q").unwrap();
        let damaged = DeliveryRecord { fingerprint: *b"will be damaged.", ..record(1) };
        for record in [damaged, record(2)] {
            let stored = store.store_delivery(NewDelivery::new(
                ProtectedRow(NewMessage::plain(queue, 0, "x".into(), 0)),
                "r".into(),
                record,
                None,
                false,
            ));
            stored.await.unwrap();
        }
        store.close(true).await.unwrap();
        let mut file = std::fs::read(&path).unwrap();
        while let Some(at) = file.windows(16).position(|bytes| bytes == b"will be damaged.") {
            file[at] ^= 1;
        }
        std::fs::write(&path, file).unwrap();
        let records = Store::open(&path, options).unwrap().deliveries().unwrap();
        assert_eq!(records.iter().map(|(record, _)| record.number).collect::<Vec<_>>(), [2]);
        assert_eq!(log.only("delivery_records_damaged")["count"], 1);
    }

    #[test]
    fn runs_of_records_are_inserted_between_others_and_replace_them() {
        let database = redb::Builder::new().create_with_backend(redb::backends::InMemoryBackend::new()).unwrap();
        let transaction = database.begin_write().unwrap();
        let mut notes = transaction.open_table(schema::NOTES).unwrap();
        let row = |arrival| (QueueId(1), Position::new(3, arrival));
        for (arrival, numbers) in [(1, vec![1, 2, 8, 9, 5]), (2, vec![3, 4]), (3, vec![6, 7, 8])] {
            let records: Vec<_> = numbers.into_iter().map(record).collect();
            let records: Vec<_> = records.iter().map(|record| (record, row(arrival))).collect();
            assert!(insert_all(&mut notes, &records).is_ok());
        }
        for (number, arrival) in (1..).zip([1, 1, 2, 2, 1, 3, 3, 3, 1]) {
            assert_eq!(find(&notes, number).ok().flatten(), Some((record(number), row(arrival))));
        }
    }
}
