//! Writes rows into a new store, in commits of bounded size.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Bound;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use redb::{Key, TableDefinition, TableHandle, Value, WriteTransaction};

use crate::store::database::{Engine, StoreLocation};
use crate::store::engine_errors::{DatabaseFailure, catch_engine_panic};
use crate::store::{Medium, schema, writer};

const BATCH_BYTES: usize = 8 << 20;
/// Estimated memory overhead per buffered row.
const ROW_OVERHEAD: usize = 64;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

pub(super) struct StoreBuilder {
    engine: Engine,
    batch: BTreeMap<String, Rows>,
    batch_bytes: usize,
}

impl StoreBuilder {
    /// Creates a store with these tables at `offset`, the end of `file`.
    pub(super) fn new<'a>(
        file: &File,
        offset: u64,
        tables: impl Iterator<Item = &'a String>,
    ) -> Result<Self, DatabaseFailure> {
        let place = StoreLocation::Medium(Arc::new(FileTail { file: file.try_clone()?, offset }));
        let (engine, _) = place.open().map_err(|error| DatabaseFailure::new(error.to_string()))?;
        Ok(Self { engine, batch: tables.map(|name| (name.clone(), Rows::new())).collect(), batch_bytes: 0 })
    }

    /// Adds a row. Key and value are in redb's encoding.
    pub(super) fn put(&mut self, table: &str, key: &[u8], value: &[u8]) -> Result<(), DatabaseFailure> {
        self.batch.entry(table.to_owned()).or_default().push((key.to_vec(), value.to_vec()));
        self.batch_bytes += key.len() + value.len() + ROW_OVERHEAD;
        if self.batch_bytes < BATCH_BYTES { Ok(()) } else { self.commit() }
    }

    pub(super) fn finish(mut self) -> Result<(), DatabaseFailure> {
        self.commit()?;
        self.engine.close()
    }

    fn commit(&mut self) -> Result<(), DatabaseFailure> {
        let mut batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        catch_engine_panic(|| {
            let transaction = writer::begin(&self.engine)?;
            insert(&transaction, schema::META, &mut batch)?;
            insert(&transaction, schema::QUEUES, &mut batch)?;
            insert(&transaction, schema::MESSAGES, &mut batch)?;
            insert(&transaction, schema::SLICES, &mut batch)?;
            insert(&transaction, schema::FOREIGN, &mut batch)?;
            insert(&transaction, schema::HISTORY, &mut batch)?;
            insert(&transaction, schema::EPOCHS, &mut batch)?;
            insert(&transaction, schema::SEQUENCES, &mut batch)?;
            insert(&transaction, schema::NOTES, &mut batch)?;
            Ok(transaction.commit()?)
        })
    }
}

fn insert<K: Key + 'static, V: Value + 'static>(
    transaction: &WriteTransaction,
    definition: TableDefinition<'_, K, V>,
    batch: &mut BTreeMap<String, Rows>,
) -> Result<(), DatabaseFailure> {
    let Some(mut rows) = batch.remove(definition.name()) else { return Ok(()) };
    rows.sort_unstable_by(|a, b| K::compare(&a.0, &b.0));
    rows.dedup_by(|a, b| a.0 == b.0);
    let mut table = transaction.open_table(definition)?;
    let last = redb::ReadableTable::last(&table)?.map(|(key, _)| K::as_bytes(&key.value()).as_ref().to_vec());
    let inside = last.map_or(0, |last| rows.partition_point(|(key, _)| K::compare(key, &last).is_le()));
    let (inside, behind) = rows.split_at(inside);
    for (key, value) in inside {
        table.insert(K::from_bytes(key), V::from_bytes(value))?;
    }
    // Appending with a cursor packs the pages fully.
    let mut cursor = table.upper_bound_mut(Bound::<K::SelfType<'_>>::Unbounded)?;
    for (key, value) in behind {
        cursor.insert_before(K::from_bytes(key), V::from_bytes(value))?;
    }
    Ok(cursor.close()?)
}

/// Storage backend for the part of a file that starts at `offset`.
#[derive(Debug)]
struct FileTail {
    file: File,
    offset: u64,
}

impl Medium for FileTail {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len().saturating_sub(self.offset))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, self.offset + offset)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_len(self.offset + length)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, self.offset + offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
