//! The writer thread: the only code that opens write transactions. It uses group commit without a timer.
//!
//! The writer takes all queued requests, applies them in one transaction, commits, and runs their callbacks. The next
//! batch accumulates during the sync, so batches grow with disk latency while a single message is never delayed.
//!
//! A failed commit fails its whole batch, but may still have reached the disk. redb stops working after an I/O error,
//! so the writer reopens the database and reloads its state. If that or the next batch fails, it backs off and fails
//! new requests immediately.

mod heads;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mqbridge_backoff::Exponential;
use redb::{Durability, ReadTransaction, ReadableDatabase, ReadableTable, TableError, TableHandle, WriteTransaction};

use super::batch::{self, Epochs, OrdinalCounter, RequestOutcome, WriterState};
use super::broker_history::BrokerHistory;
use super::database::{Engine, StoreLocation};
use super::deferred::parked::ParkedRequests;
use super::deferred::pending::PendingMessages;
use super::deferred::reservations::{self, IdReservations};
use super::depth::{Queue, QueueLedger};
use super::engine_errors::{DatabaseFailure, catch_engine_panic};
use super::history::DuplicateHistory;
use super::queue_names::QueueNames;
use super::quota::StoreQuota;
use super::request_queue::{CloseRequest, Request, WriterWork};
use super::schema::{self, QueueRow};
use super::sequences::Sequences;
use super::watermark::Provenance;
use super::{Shared, StoreError, StoreOptions, gaps};

/// Interval at which the writer drains its queue during a back-off.
const TICK: Duration = Duration::from_millis(25);
/// The pause after a failed write.
const BACK_OFF: Exponential = Exponential { first: Duration::from_millis(50), longest: Duration::from_millis(3200) };
/// Capacity of the scratch buffer that is kept between batches.
const SCRATCH_BYTES: usize = 1 << 20;

/// Preallocates the disk space for removals, and logs a failure.
pub(super) fn fill_spare(place: &StoreLocation) {
    if let Err(error) = place.fill_spare() {
        tracing::warn!(
            event = "store_spare_not_filled", reason = %error,
            "cannot write store.spare, the file in state_dir that reserves disk space; if the volume fills up, \
             delivered messages may stay in the store until space is freed"
        );
    }
}

/// Creates missing tables, loads the writer state, and records on disk that the store is open.
pub(super) fn prepare(
    engine: &Engine,
    place: &StoreLocation,
    options: &StoreOptions,
) -> Result<(WriterState, Provenance), StoreError> {
    catch_engine_panic(|| prepare_or_refuse(engine, place, options)).map_err(|fault| place.failed(&fault.why))
}

fn prepare_or_refuse(
    engine: &Engine,
    place: &StoreLocation,
    options: &StoreOptions,
) -> Result<(WriterState, Provenance), DatabaseFailure> {
    let transaction = begin(engine)?;
    let is_ours = transaction.list_tables()?.any(|table| table.name() == schema::META.name());
    if !is_ours && transaction.list_tables()?.next().is_some() {
        return Err(DatabaseFailure::new("the file is a database of another program"));
    }
    let ledger;
    let repeated_below;
    let follows_crash;
    let ordinals;
    let lives;
    let provenance;
    {
        let mut meta = transaction.open_table(schema::META)?;
        let number = |value: Option<redb::AccessGuard<'_, u64>>| value.map(|value| value.value());
        let version = number(meta.get(schema::META_VERSION)?);
        version.map_or(Ok(()), schema::check_format).map_err(|error| DatabaseFailure::new(error.to_string()))?;
        ledger = read_ledger(&transaction.open_table(schema::QUEUES)?)?;
        if let Some(from) = version.filter(|version| *version < schema::VERSION) {
            tracing::warn!(
                event = "store_converting", file = %place, from, to = schema::VERSION,
                "converting the store to the format of this version; older versions can't open it afterwards"
            );
        }
        lives = read_epochs(&transaction.open_table(schema::EPOCHS)?)?;
        let life = lives.begun.last_key_value().map_or(0, |(_, stamp)| *stamp);
        provenance = Provenance::of(place, life, ledger.next_arrival());
        let is_new = version.is_none();
        let is_clean = number(meta.get(schema::META_CLEAN)?) == Some(1) && !provenance.is_restored;
        let was_left_open = !is_new && !is_clean;
        // No bridge has run on the store that `init` leaves, or on a backup of it.
        let is_unused = life == 0 && provenance.watermark.is_none() && ledger.next_arrival() <= 1;
        follows_crash = was_left_open && !is_unused;
        repeated_below = if was_left_open {
            ledger.next_arrival()
        } else {
            number(meta.get(schema::META_REPEATED_BELOW)?).unwrap_or(0)
        };
        ordinals = read_ordinals(&meta)?;
        meta.insert(schema::META_VERSION, schema::VERSION)?;
        meta.insert(schema::META_CLEAN, 0)?;
        meta.insert(schema::META_REPEATED_BELOW, repeated_below)?;
        transaction.open_table(schema::MESSAGES)?;
        transaction.open_table(schema::SLICES)?;
    }
    let history = read_history(&transaction.open_table(schema::HISTORY)?, options)?;
    let foreign = read_foreign(&transaction.open_table(schema::FOREIGN)?)?;
    let sequences =
        read_sequences(&transaction.open_table(schema::SEQUENCES)?, &transaction.open_table(schema::NOTES)?)?;
    let reservations = read_reservations(&transaction.open_table(schema::NOTES)?)?;
    let notes = redb::ReadableTableMetadata::len(&transaction.open_table(schema::NOTES)?)?;
    transaction.commit()?;
    let quota = Arc::new(StoreQuota::new(options.quota));
    let writer_state = WriterState {
        ledger,
        history,
        foreign,
        sequences,
        notes,
        quota,
        volume: None,
        repeated_below,
        follows_crash,
        ordinals,
        lives,
        reservations,
        pending: PendingMessages::default(),
        parked: ParkedRequests::default(),
        is_stale: false,
    };
    Ok((writer_state, provenance))
}

pub(super) fn begin(engine: &Engine) -> Result<WriteTransaction, DatabaseFailure> {
    let mut transaction = engine.get()?.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    // Quick repair makes opening after a crash take milliseconds at any size, and makes commits two-phase: if the first
    // sync fails the previous state remains, and if the second fails all data of the new state is already on disk.
    transaction.set_quick_repair(true);
    Ok(transaction)
}

fn read_ordinals(meta: &impl ReadableTable<&'static str, u64>) -> Result<OrdinalCounter, DatabaseFailure> {
    let next = meta.get(schema::META_NEXT_ORDINAL)?.map_or(1, |next| next.value());
    Ok(OrdinalCounter { next: u32::try_from(next).unwrap_or(1), changed: false })
}

fn read_epochs(table: &impl ReadableTable<u64, u32>) -> Result<Epochs, DatabaseFailure> {
    let mut lives = Epochs::default();
    for entry in table.iter()? {
        let (first, begun) = entry?;
        lives.begun.insert(first.value(), begun.value());
    }
    Ok(lives)
}

fn read_ledger(queues: &impl ReadableTable<u32, &'static [u8]>) -> Result<QueueLedger, DatabaseFailure> {
    let mut rows = Vec::new();
    for entry in queues.iter()? {
        let (queue, row) = entry?;
        let row = QueueRow::decode(row.value()).map_err(|why| {
            DatabaseFailure::damage(&format!("the row of queue {} can't be read: {why}", queue.value()))
        })?;
        rows.push((queue.value(), row));
    }
    Ok(QueueLedger::from_rows(rows))
}

fn read_history(
    table: &impl ReadableTable<&'static schema::HistoryKey, &'static schema::HistoryRow>,
    options: &StoreOptions,
) -> Result<DuplicateHistory, DatabaseFailure> {
    let mut history = DuplicateHistory::new(options.history_lifetime.as_secs(), options.history_rows);
    for entry in table.iter()? {
        let (key, row) = entry?;
        history.load(key.value(), row.value());
    }
    Ok(history)
}

fn read_foreign(
    table: &impl ReadableTable<u64, &'static super::broker_history::BrokerMessageDigest>,
) -> Result<BrokerHistory, DatabaseFailure> {
    let mut history = BrokerHistory::default();
    for entry in table.iter()? {
        let (number, key) = entry?;
        history.load(number.value(), *key.value());
    }
    Ok(history)
}

fn read_sequences(
    table: &impl ReadableTable<&'static schema::SequenceRowKey, &'static schema::SequenceRow>,
    notes: &impl ReadableTable<&'static [u8], &'static [u8]>,
) -> Result<Sequences, DatabaseFailure> {
    let mut sequences = Sequences::default();
    for entry in table.iter()? {
        let (key, row) = entry?;
        sequences.load(key.value(), row.value());
    }
    for entry in notes.range(gaps::KEYS)? {
        let (key, value) = entry?;
        sequences
            .gaps
            .load(key.value(), value.value())
            .ok_or_else(|| DatabaseFailure::damage("a gap in a sequence can't be read"))?;
    }
    Ok(sequences)
}

fn read_reservations(
    notes: &impl ReadableTable<&'static [u8], &'static [u8]>,
) -> Result<IdReservations, DatabaseFailure> {
    let mut reservations = IdReservations::default();
    for entry in notes.range(reservations::KEYS)? {
        let (key, value) = entry?;
        reservations
            .load(key.value(), value.value())
            .ok_or_else(|| DatabaseFailure::damage("a reservation can't be read"))?;
    }
    Ok(reservations)
}

/// Main loop of the writer thread. Runs until the store is closed and all submitted requests are done.
pub(super) fn serve(shared: &Shared, options: StoreOptions, writer_state: Box<WriterState>, names: QueueNames) {
    shared.line.serve_on_this_thread();
    let shelf = || shared.writer_state.lock();
    let mut writer = Writer {
        shared,
        options,
        writer_state,
        names,
        scratch: Vec::new(),
        to_wake: Vec::new(),
        has_failed_to_reopen: false,
    };
    let mut failures = 0;
    loop {
        shared.beat.turn();
        if !writer.writer_state.is_stale {
            *shelf() = Some(writer.writer_state);
            shared.line.wait();
            // Take the state back; other threads only use it in place, under the lock.
            let Some(writer_state) = shelf().take() else { return };
            writer.writer_state = writer_state;
        }
        match shared.line.take() {
            WriterWork::Batch(batch) => {
                writer.turn(batch, &mut failures);
                writer.to_wake.drain(..).for_each(|queue| queue.wake());
            }
            WriterWork::Close(closing) => return writer.close(closing),
        }
    }
}

struct Writer<'a> {
    shared: &'a Shared,
    options: StoreOptions,
    writer_state: Box<WriterState>,
    names: QueueNames,
    scratch: Vec<u8>,
    /// Queues whose readers are woken after the callbacks of the batch.
    to_wake: Vec<Arc<Queue>>,
    has_failed_to_reopen: bool,
}

impl Writer<'_> {
    fn turn(&mut self, batch: Vec<Request>, failures: &mut u32) {
        if (self.shared.suspect.swap(false, Ordering::AcqRel) || self.writer_state.is_stale)
            && let Err(error) = self.reopen()
        {
            self.shared.record.failed();
            refuse(batch, &error);
            return self.recover(failures, error);
        }
        let batch = self.refuse_without_file(batch);
        let batch = self.dispatch(batch);
        let batch = self.write_heads_for(batch);
        if batch.is_empty() {
            return;
        }
        match self.write(&batch) {
            Ok(outcomes) => {
                *failures = 0;
                for (request, outcome) in batch.into_iter().zip(outcomes) {
                    catch_panic(|| request.settle(outcome));
                }
            }
            Err(error) => {
                self.shared.record.failed();
                let (messages, others): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_message);
                refuse(messages, &error);
                let rest = self.write_one_by_one(others);
                self.shared.record.is_failing();
                if rest.as_ref().is_some_and(Vec::is_empty) {
                    tracing::error!(event = "store_failed", reason = %error,
                        "cannot store new messages, so their senders keep them -> free space on the disk of \
                         state_dir");
                    *failures = 0;
                    return;
                }
                refuse(rest.unwrap_or_default(), &error);
                self.recover(failures, error);
            }
        }
    }

    /// Fails the batch's messages if the store file is missing: acknowledging writes to a deleted file would lose them.
    /// Removals may continue.
    fn refuse_without_file(&self, batch: Vec<Request>) -> Vec<Request> {
        if !batch.iter().any(is_message) {
            return batch;
        }
        let _at_disk = self.shared.beat.at_disk();
        let Err(error) = self.shared.look_for_file() else { return batch };
        let (messages, others) = batch.into_iter().partition(is_message);
        refuse(messages, &error);
        others
    }

    /// Retries requests individually: on a full disk, a removal may succeed without the messages of its batch and free
    /// space. Returns the requests that still failed, or `None` if there were none to try.
    fn write_one_by_one(&mut self, requests: Vec<Request>) -> Option<Vec<Request>> {
        if requests.is_empty() {
            return None;
        }
        let mut requests = requests.into_iter();
        let shared = self.shared;
        let _lent = shared.place.allow_spare_space();
        if self.reopen().is_ok() {
            while let Some(request) = requests.next() {
                let Ok(outcomes) = self.write(std::slice::from_ref(&request)) else {
                    return Some(std::iter::once(request).chain(requests).collect());
                };
                if let Some(outcome) = outcomes.into_iter().next() {
                    catch_panic(|| request.settle(outcome));
                }
            }
        }
        Some(requests.collect())
    }

    /// Applies a batch and commits it.
    fn write(&mut self, batch: &[Request]) -> Result<Vec<RequestOutcome>, StoreError> {
        let shared = self.shared;
        let _at_disk = shared.beat.at_disk();
        let transaction = if let Ok(transaction) = catch_engine_panic(|| self.begin()) {
            transaction
        } else {
            // A reader may have hit an I/O error. Nothing of this batch has been attempted yet, so reopen and retry.
            self.reopen()?;
            catch_engine_panic(|| self.begin()).map_err(|fault| self.failed(&fault))?
        };
        if batch.iter().any(may_grow_file) {
            self.refresh_free_space();
        }
        self.writer_state.is_stale = true;
        let (writer_state, scratch) = (&mut *self.writer_state, &mut self.scratch);
        let result = catch_engine_panic(|| {
            let (outcomes, changed) = batch::apply(&transaction, shared, writer_state, scratch, batch)?;
            if changed {
                transaction.commit()?;
            } else {
                transaction.abort()?;
            }
            Ok((outcomes, changed))
        });
        scratch.clear();
        scratch.shrink_to(SCRATCH_BYTES);
        let (outcomes, changed) = result.map_err(|fault| self.failed(&fault))?;
        self.writer_state.is_stale = false;
        if changed {
            self.shared.record.committed(self.writer_state.content().history_rows);
            self.writer_state.history.saved();
            self.writer_state.foreign.saved();
            self.writer_state.sequences.saved();
            self.writer_state.reservations.saved();
            self.writer_state.ordinals.changed = false;
            self.writer_state.lives.changed = false;
            self.writer_state.quota.on_commit(&self.writer_state.ledger);
            self.to_wake.extend(self.writer_state.ledger.publish(&self.shared.queues));
            self.names.update(&shared.place, &self.writer_state.ledger);
        }
        self.settle_heads(batch);
        if changed {
            fill_spare(&shared.place);
        }
        Ok(outcomes)
    }

    fn refresh_free_space(&mut self) {
        let place = &self.shared.place;
        self.writer_state.volume =
            place.volume().map(|volume| volume.with_free_pages(place.allocated(), &self.writer_state.content()));
    }

    fn begin(&self) -> Result<WriteTransaction, DatabaseFailure> {
        let engine = self.shared.engine.read();
        begin(engine.as_ref().ok_or_else(|| DatabaseFailure::new("the database is not open"))?)
    }

    /// Reopens the database after a failed batch. After consecutive failures it first backs off exponentially, failing
    /// new requests meanwhile.
    fn recover(&mut self, failures: &mut u32, mut error: StoreError) {
        refuse(self.writer_state.parked.take_all(), &error);
        loop {
            tracing::error!(
                event = "store_failed",
                reason = %error,
                attempt = *failures + 1,
                "cannot write to the store; no messages are acknowledged until it recovers -> check that the disk of \
                 state_dir works and has free space"
            );
            if *failures > 0 && !self.back_off(*failures, &error) {
                return;
            }
            *failures = failures.saturating_add(1);
            match self.reopen() {
                Ok(()) => return,
                Err(again) => error = again,
            }
        }
    }

    /// Waits out the back-off, failing all queued requests. Returns false if the store is closing.
    fn back_off(&self, failures: u32, error: &StoreError) -> bool {
        let ticks = BACK_OFF.delay(failures).as_millis() / TICK.as_millis();
        for _ in 0..ticks {
            self.shared.beat.turn();
            let (batch, closed) = self.shared.line.drain();
            refuse(batch, error);
            if closed {
                return false;
            }
            self.shared.line.pause(TICK);
        }
        true
    }

    /// Reopens the database and reloads the writer state from it.
    fn reopen(&mut self) -> Result<(), StoreError> {
        let result = self.reload();
        // Opening writes to the file. An idle store has no other evidence that its disk works again.
        if std::mem::replace(&mut self.has_failed_to_reopen, result.is_err()) && result.is_ok() {
            self.shared.record.reopened();
        }
        result
    }

    fn reload(&mut self) -> Result<(), StoreError> {
        let shared = self.shared;
        let _at_disk = shared.beat.at_disk();
        let _lent = shared.place.allow_spare_space();
        self.shared.look_for_file()?;
        self.writer_state.is_stale = true;
        drop(self.shared.engine.write().take());
        let engine =
            shared.place.reopen().inspect_err(|error| shared.note_damage(&DatabaseFailure::new(error.to_string())))?;
        let writer_state = &mut self.writer_state;
        let result = catch_engine_panic(|| {
            let transaction = engine.get()?.begin_read()?;
            check_version(&transaction)?;
            let mut ledger = read_ledger(&transaction.open_table(schema::QUEUES)?)?;
            ledger.carry_counters_from(&writer_state.ledger);
            writer_state.history = read_history(&transaction.open_table(schema::HISTORY)?, &self.options)?;
            writer_state.foreign = read_foreign(&transaction.open_table(schema::FOREIGN)?)?;
            writer_state.sequences =
                read_sequences(&transaction.open_table(schema::SEQUENCES)?, &transaction.open_table(schema::NOTES)?)?;
            // A failed commit's ordinals were never returned to a caller; committed ones must not be reused.
            let next = read_ordinals(&transaction.open_table(schema::META)?)?.next.max(writer_state.ordinals.next);
            writer_state.lives = read_epochs(&transaction.open_table(schema::EPOCHS)?)?;
            // Uncommitted history and sequence state is lost, as in a crash, so reload the reservations as in doubt.
            writer_state.reservations = read_reservations(&transaction.open_table(schema::NOTES)?)?;
            writer_state.ordinals = OrdinalCounter { next, changed: false };
            writer_state.ledger = ledger;
            transaction.close()?;
            Ok(engine)
        });
        let engine = result.map_err(|fault| self.failed(&fault))?;
        // Publish the depths before readers get the database, so that both agree.
        self.writer_state.ledger.publish_all(&self.shared.queues);
        *self.shared.engine.write() = Some(engine);
        self.find_written().map_err(|fault| self.failed(&fault))?;
        self.writer_state.is_stale = false;
        self.shared.queues.wake_all();
        tracing::info!(event = "store_reopened", place = %self.shared.place, "the store was reopened and is writable again");
        Ok(())
    }

    fn close(&mut self, closing: Option<CloseRequest>) {
        let shared = self.shared;
        let _at_disk = shared.beat.at_disk();
        let clean = closing.as_ref().is_some_and(|closing| closing.clean);
        let saved = if closing.is_some() && !self.writer_state.is_stale { self.save() } else { Ok(()) };
        refuse(self.writer_state.parked.take_all(), &StoreError::Closed);
        self.writer_state.pending.give_up(shared).tell();
        let marked = catch_engine_panic(|| {
            if clean {
                let transaction = self.begin()?;
                transaction.open_table(schema::META)?.insert(schema::META_CLEAN, 1)?;
                transaction.commit()?;
            }
            Ok(())
        });
        let engine = self.shared.engine.write().take();
        let closed = engine.ok_or_else(|| DatabaseFailure::new("the database is not open")).and_then(Engine::close);
        self.shared.closed.store(true, Ordering::Release);
        self.shared.queues.wake_all();
        if let Some(closing) = closing {
            let result = saved.and(marked.and(closed).map_err(|fault| self.failed(&fault)));
            catch_panic(|| (closing.done)(result));
        }
    }

    /// Commits in-memory messages and state at shutdown, so that the next start has no id blocks in doubt.
    fn save(&mut self) -> Result<(), StoreError> {
        let shared = self.shared;
        match self.write_late_heads() {
            // None of these messages was acknowledged, so their senders still have them.
            Ok(()) | Err(StoreError::VolumeFull { .. } | StoreError::Missing(_)) => {}
            Err(error) => return Err(error),
        }
        self.writer_state.release_blocks(shared, None);
        if !self.writer_state.changed() {
            return Ok(());
        }
        let _lent = shared.place.allow_spare_space();
        self.write(&[]).map(drop)
    }

    fn failed(&self, fault: &DatabaseFailure) -> StoreError {
        self.shared.failed(fault)
    }
}

/// Checks that the reopened file is still a store in the current format.
fn check_version(transaction: &ReadTransaction) -> Result<(), DatabaseFailure> {
    let meta = match transaction.open_table(schema::META) {
        Err(TableError::TableDoesNotExist(_)) => return Err(DatabaseFailure::new("the store file was replaced")),
        meta => meta?,
    };
    match meta.get(schema::META_VERSION)?.map(|version| version.value()) {
        Some(schema::VERSION) => Ok(()),
        _ => Err(DatabaseFailure::new("the store file was replaced")),
    }
}

/// Returns whether a request may add data to the file.
fn may_grow_file(request: &Request) -> bool {
    is_message(request)
        || matches!(request, Request::Remove { .. } | Request::Transfer { .. } | Request::Requeue { .. })
}

/// Returns whether a request carries an incoming message. Refusals count too, because they are ordered with stored
/// messages.
const fn is_message(request: &Request) -> bool {
    matches!(
        request,
        Request::Offer(_)
            | Request::Store { .. }
            | Request::StoreDeliveries { .. }
            | Request::Refuse { .. }
            | Request::Replace { .. }
            | Request::Restore { .. }
    )
}

fn refuse(batch: Vec<Request>, error: &StoreError) {
    for request in batch {
        catch_panic(|| request.fail(error.clone()));
    }
}

/// Runs a callback and catches its panic, so that the other callbacks and the writer keep running.
pub(super) fn catch_panic(call: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(call)).is_err() {
        tracing::error!(
            event = "store_callback_panicked",
            "a store callback panicked, and the bridge continues -> check mqbridge status, and report this as a bug"
        );
    }
}
