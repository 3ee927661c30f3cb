//! Applies the batch requests that read or write delivery records.

use redb::WriteTransaction;

use super::Batch;
use crate::store::engine_errors::DatabaseFailure;
use crate::store::{DeliveryRecord, DeliveryUpdate, Enqueued, NewMessage, Note, StoreError, deliveries, schema};

impl<'r> Batch<'_, 'r> {
    pub(super) fn store_delivery(
        &mut self,
        transaction: &WriteTransaction,
        message: &'r NewMessage,
        (record, request): &'r (DeliveryRecord, Option<Note>),
        is_retry: bool,
    ) -> Result<Result<Enqueued, StoreError>, DatabaseFailure> {
        if is_retry
            && let Some((_, (_, position))) = deliveries::find(&transaction.open_table(schema::NOTES)?, record.number)?
        {
            return Ok(Ok(Enqueued::Stored(position)));
        }
        let outcome = self.store_in_stream(message, false);
        if let Ok(Enqueued::Stored(position)) = outcome {
            self.new_deliveries.push((record, (message.queue, position)));
            self.notes.extend(request);
        }
        Ok(outcome)
    }

    pub(super) fn update_deliveries(&mut self, update: &'r DeliveryUpdate) -> Result<(), DatabaseFailure> {
        for rows in update.remove_rows.chunk_by(|a, b| a.0 == b.0) {
            let Some((queue, _)) = rows.first() else { continue };
            self.remove(*queue, &rows.iter().map(|(_, position)| *position).collect::<Vec<_>>())?;
        }
        self.delivery_updates.push(update);
        Ok(())
    }

    pub(super) fn write_deliveries(&mut self, transaction: &WriteTransaction) -> Result<(), DatabaseFailure> {
        if self.new_deliveries.is_empty() && self.delivery_updates.is_empty() {
            return Ok(());
        }
        let mut notes = transaction.open_table(schema::NOTES)?;
        deliveries::insert_all(&mut notes, &self.new_deliveries)?;
        for update in &self.delivery_updates {
            deliveries::apply(&mut notes, update)?;
        }
        self.writer_state.notes = redb::ReadableTableMetadata::len(&notes)?;
        Ok(())
    }
}
