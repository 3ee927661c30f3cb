//! Applies the batch requests that read or write delivery records.

use redb::WriteTransaction;

use super::{Batch, QuotaMode, in_stream};
use crate::store::engine_errors::DatabaseFailure;
use crate::store::schema::Provenance;
use crate::store::{
    DeliveryUpdate, Enqueued, NewDelivery, NewMessage, Position, StoreError, StoredDelivery, deliveries, schema,
};

impl<'r> Batch<'_, 'r> {
    pub(super) fn store_delivery(
        &mut self,
        transaction: &WriteTransaction,
        NewDelivery { message, route, foreign_id, record, request, is_retry }: &'r NewDelivery,
    ) -> Result<Result<StoredDelivery, StoreError>, DatabaseFailure> {
        if *is_retry
            && let Some((_, (_, position))) = deliveries::find(&transaction.open_table(schema::NOTES)?, record.number)?
        {
            return Ok(Ok(self.stored(message, position)));
        }
        let provenance = Provenance { route: Some(route), foreign_id: foreign_id.as_deref() };
        let stored = in_stream(message.stream.as_ref(), || self.store(message, QuotaMode::HighWater, provenance));
        let position = match stored {
            Ok(Enqueued::Stored(position)) => position,
            Ok(other) => return Ok(Err(StoreError::Disk(format!("unexpected outcome for a delivery: {other:?}")))),
            Err(error) => return Ok(Err(error)),
        };
        self.new_deliveries.push((record, (message.queue, position)));
        self.notes.extend(request);
        self.keep_copy(message, position);
        Ok(Ok(self.stored(message, position)))
    }

    fn stored(&self, message: &NewMessage, position: Position) -> StoredDelivery {
        let state = &*self.writer_state;
        let used = state.ledger.bytes_with_another(message.queue, message.counts_too);
        let is_full = state.quota.check_high_water(state.bytes_in_quota(), used, message.queue_quota).is_err();
        StoredDelivery { position, is_full }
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
