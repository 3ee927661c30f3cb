//! Helpers for store tests: an in-memory disk that can fail, fill up and lose unsynced writes, and blocking calls to
//! the store.

use std::sync::{Arc, Mutex, MutexGuard, RwLock, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use mqbridge::internals::store::{
    Enqueued, Medium, NewMessage, Position, QueueId, Store, StoreError, StoreOptions, StoredMessage,
};
use msmq::wire::{Guid, MessageId};
pub use test_support::wait::TIMEOUT;

/// The unit in which a write is torn.
const SECTOR: usize = 512;
/// The size of a database page.
const PAGE: usize = 4096;

/// An in-memory disk with fault injection.
#[derive(Debug, Default)]
pub struct MemoryDisk {
    state: Mutex<DiskState>,
    /// Syncs block while a test holds the write lock.
    pub gate: RwLock<()>,
}

#[derive(Default)]
struct DiskState {
    /// The content that reads return.
    live: Vec<u8>,
    /// The content at the last sync.
    synced: Vec<u8>,
    /// The writes since the last sync.
    unsynced: Vec<(usize, Vec<u8>)>,
    /// The number of writes, length changes and syncs so far.
    operations: u64,
    /// The number of reads so far.
    reads: u64,
    /// The operation at which power is lost: it and all later ones fail.
    dies_at: Option<u64>,
    /// The one operation that fails. It may have taken effect anyway.
    fails_at: Option<u64>,
    /// The one read that fails.
    read_fails_at: Option<u64>,
    /// Writes beyond this offset fail with `ENOSPC`.
    capacity: Option<usize>,
}

impl std::fmt::Debug for DiskState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes after {} operations", self.live.len(), self.operations)
    }
}

impl MemoryDisk {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    pub fn dying_at(operation: u64) -> Arc<Self> {
        let disk = Self::default();
        disk.state().dies_at = Some(operation);
        Arc::new(disk)
    }

    /// Makes one operation fail, counted from now.
    pub fn fail_in(&self, operations: u64) {
        let mut state = self.state();
        state.fails_at = Some(state.operations + operations);
    }

    /// Removes all injected faults.
    pub fn heal(&self) {
        let mut state = self.state();
        (state.fails_at, state.read_fails_at, state.dies_at, state.capacity) = (None, None, None, None);
    }

    /// Makes the disk lose power after this many more operations.
    pub fn die_in(&self, operations: u64) {
        let mut state = self.state();
        state.dies_at = Some(state.operations + operations);
    }

    pub fn fail_read_in(&self, reads: u64) {
        let mut state = self.state();
        state.read_fails_at = Some(state.reads + reads);
    }

    pub fn set_capacity(&self, bytes: Option<usize>) {
        self.state().capacity = bytes;
    }

    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    pub fn length(&self) -> usize {
        self.state().live.len()
    }

    /// Returns a new disk with the current content.
    pub fn copy(&self) -> Arc<Self> {
        let live = self.state().live.clone();
        Self::with(live)
    }

    pub fn with(live: Vec<u8>) -> Arc<Self> {
        let state = Mutex::new(DiskState { synced: live.clone(), live, ..DiskState::default() });
        Arc::new(Self { state, gate: RwLock::default() })
    }

    /// Returns the disk after a power loss: all synced data, and a random part of the unsynced writes.
    pub fn after_power_loss(&self, random: &mut SeededRng) -> Arc<Self> {
        let state = self.state();
        let mut image = state.synced.clone();
        let fate = random.below(4);
        if fate != 0 && state.live.len() > image.len() && random.below(2) == 0 {
            image.resize(state.live.len(), 0);
        }
        for (start, data) in &state.unsynced {
            for (number, sector) in data.chunks(SECTOR).enumerate() {
                let at = start + number * SECTOR;
                let kept = match fate {
                    0 => 0,
                    1 => sector.len(),
                    2 => sector.len() * random.below(2),
                    _ if random.below(8) == 0 => random.below(sector.len() + 1),
                    _ => sector.len() * random.below(2),
                };
                if let Some(place) = image.get_mut(at..at + kept) {
                    place.copy_from_slice(&sector[..kept]);
                }
            }
        }
        Self::with(image)
    }

    /// Finds the bytes `old` on the disk and lets `change` corrupt them. Returns whether they were found.
    pub fn damage(&self, old: &[u8], change: impl FnOnce(&mut [u8])) -> bool {
        let mut state = self.state();
        let found = state.live.windows(old.len()).position(|window| window == old);
        if let Some(at) = found {
            change(&mut state.live[at..at + old.len()]);
        }
        found.is_some()
    }

    /// Zeroes the first page that contains `bytes`. Returns whether there is one.
    pub fn zero_page_of(&self, bytes: &[u8]) -> bool {
        let contains_them = |page: &&mut [u8]| page.windows(bytes.len()).any(|window| window == bytes);
        self.state().live.chunks_mut(PAGE).find(contains_them).map(|page| page.fill(0)).is_some()
    }

    pub fn flip(&self, bit: usize) {
        self.state().live[bit / 8] ^= 1 << (bit % 8);
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap()
    }
}

impl DiskState {
    /// Counts an operation. Returns an error if the power is off, and `true` if the operation must fail after taking
    /// effect.
    fn operation(&mut self) -> io::Result<bool> {
        let number = self.operations;
        self.operations += 1;
        if self.dies_at.is_some_and(|dies_at| number >= dies_at) {
            return Err(io::Error::other("the power has gone"));
        }
        Ok(self.fails_at == Some(number))
    }
}

fn injected() -> io::Error {
    io::Error::from_raw_os_error(5 /* EIO */)
}

impl Medium for MemoryDisk {
    fn length(&self) -> io::Result<u64> {
        Ok(self.state().live.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut state = self.state();
        let number = state.reads;
        state.reads += 1;
        if state.read_fails_at == Some(number) {
            return Err(injected());
        }
        let start = usize::try_from(offset).unwrap();
        let bytes = state.live.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        let mut state = self.state();
        let fails = state.operation()?;
        // As in a file system, the new length becomes durable with a later write or sync.
        state.live.resize(usize::try_from(length).unwrap(), 0);
        if fails { Err(injected()) } else { Ok(()) }
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.state();
        let fails = state.operation()?;
        let start = usize::try_from(offset).unwrap();
        if state.capacity.is_some_and(|capacity| start + data.len() > capacity) {
            return Err(io::Error::from_raw_os_error(28 /* ENOSPC */));
        }
        // A failed write may be partial.
        let data = if fails { &data[..data.len() / 2] } else { data };
        let place = state.live.get_mut(start..start + data.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        place.copy_from_slice(data);
        state.unsynced.push((start, data.to_vec()));
        if fails { Err(injected()) } else { Ok(()) }
    }

    fn sync(&self) -> io::Result<()> {
        drop(self.gate.read().unwrap());
        let mut state = self.state();
        if state.operation()? {
            // As on Linux, the data of a failed sync can still be read but never reaches the disk, even if a later sync
            // succeeds.
            state.unsynced.clear();
            return Err(injected());
        }
        let state = &mut *state;
        state.synced.resize(state.live.len(), 0);
        for (start, data) in state.unsynced.drain(..) {
            // The file may have been truncated since the write.
            let end = (start + data.len()).min(state.synced.len());
            if let Some(place) = state.synced.get_mut(start..end) {
                place.copy_from_slice(&data[..end - start]);
            }
        }
        Ok(())
    }
}

/// A seeded `SplitMix64` random number generator.
#[derive(Clone, Debug)]
pub struct SeededRng(pub u64);

impl SeededRng {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.next() % limit as u64).unwrap()
    }

    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length + 8);
        while bytes.len() < length {
            bytes.extend_from_slice(&self.next().to_le_bytes());
        }
        bytes.truncate(length);
        bytes
    }
}

/// Creates a store with one queue on a new in-memory disk.
pub fn memory() -> (Arc<MemoryDisk>, Store, QueueId) {
    let disk = MemoryDisk::new();
    let store = Store::open_on(disk.clone(), options()).unwrap();
    let queue = store.queue(r"private$\orders").unwrap();
    (disk, store, queue)
}

pub const LIFETIME: u64 = 1800;
pub const NOW: u64 = 1_700_000_000;

pub fn options() -> StoreOptions {
    StoreOptions { quota: 1 << 40, history_lifetime: Duration::from_secs(LIFETIME), history_rows: 10_000 }
}

pub fn message(queue: QueueId, priority: u8, frame: impl Into<Bytes>) -> NewMessage {
    let frame = frame.into();
    NewMessage {
        queue,
        priority,
        frame,
        received_at: NOW,
        duplicate_key: None,
        sequence: None,
        sent_time: 0,
        foreign: None,
        marks: 0,
        queue_quota: u64::MAX,
        counts_too: None,
        stream: None,
        companions: Vec::new(),
        if_full: None,
    }
}

pub fn id(source: u8, ordinal: u32) -> MessageId {
    MessageId { source: Guid::from_wire([source; 16]), ordinal }
}

/// Submits the messages and waits for the result of each.
pub fn submit_all(store: &Store, messages: Vec<NewMessage>) -> Vec<Result<Enqueued, StoreError>> {
    let (told, outcomes) = mpsc::channel();
    let count = messages.len();
    for (number, message) in messages.into_iter().enumerate() {
        let told = told.clone();
        store.submit(message, move |outcome| told.send((number, outcome)).unwrap());
    }
    in_order(&outcomes, count)
}

/// Receives `count` numbered results and sorts them by number.
fn in_order<T>(outcomes: &mpsc::Receiver<(usize, T)>, count: usize) -> Vec<T> {
    let mut results: Vec<_> = (0..count).map(|_| answer(outcomes)).collect();
    results.sort_by_key(|(number, _)| *number);
    assert!(results.iter().map(|(number, _)| *number).eq(0..count), "each is told once");
    results.into_iter().map(|(_, outcome)| outcome).collect()
}

/// Waits for the next result from the store.
pub fn answer<T>(told: &mpsc::Receiver<T>) -> T {
    told.recv_timeout(TIMEOUT).unwrap_or_else(|error| panic!("the store tells nothing: {error}"))
}

/// Like [`submit_all`], but in a single commit. The messages are submitted from a callback of the writer, so it finds
/// them all waiting.
pub fn submit_together(store: &Store, messages: Vec<NewMessage>) -> Vec<Result<Enqueued, StoreError>> {
    let Some(first) = messages.first() else { return Vec::new() };
    let (told, outcomes) = mpsc::channel();
    let count = messages.len();
    // The zero quota makes the store refuse this message.
    let nothing = NewMessage { queue_quota: 0, duplicate_key: None, frame: Bytes::from_static(b"x"), ..first.clone() };
    let together = store.clone();
    store.submit(nothing, move |_| {
        for (number, message) in messages.into_iter().enumerate() {
            let told = told.clone();
            together.submit(message, move |outcome| told.send((number, outcome)).unwrap());
        }
    });
    in_order(&outcomes, count)
}

pub fn submit(store: &Store, message: NewMessage) -> Result<Enqueued, StoreError> {
    submit_all(store, vec![message]).remove(0)
}

/// Stores a message and returns its position.
pub fn put(store: &Store, message: NewMessage) -> Position {
    stored(&submit(store, message))
}

pub fn stored(outcome: &Result<Enqueued, StoreError>) -> Position {
    match outcome {
        Ok(Enqueued::Stored(position)) => *position,
        other => panic!("not stored: {other:?}"),
    }
}

/// Waits for one store request, with a timeout.
pub fn block_on<T>(outcome: impl Future<Output = T>) -> T {
    run(async { tokio::time::timeout(TIMEOUT, outcome).await.expect("the store answers") })
}

/// Runs a longer future that has its own timeouts.
pub fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(test)
}

/// Polls until the condition holds. Panics after the timeout.
pub fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < TIMEOUT, "not in {TIMEOUT:?}: {what}");
        thread::sleep(Duration::from_millis(1));
    }
}

/// Reads all messages of a queue in order. Retries while the store recovers from a disk error.
pub fn read_all(store: &Store, queue: QueueId) -> Vec<StoredMessage> {
    let mut reader = store.reader(queue);
    let mut all = Vec::new();
    let began = Instant::now();
    loop {
        let disturbed = match reader.next(100, 1 << 20) {
            Ok(some) if some.is_empty() => {
                // If the store was reopened between two reads, a failed commit that reached the disk anyway can appear
                // out of order.
                if all.is_sorted_by_key(|message: &StoredMessage| message.position) {
                    return all;
                }
                true
            }
            Ok(some) => {
                all.extend(some);
                false
            }
            Err(StoreError::Disk(_)) => {
                thread::sleep(Duration::from_millis(5));
                true
            }
            Err(error) => panic!("{error}"),
        };
        if disturbed {
            assert!(began.elapsed() < TIMEOUT, "the queue can't be read in order");
            reader.rewind();
            all.clear();
        }
    }
}

pub fn frames(messages: &[StoredMessage]) -> Vec<&[u8]> {
    messages.iter().map(|message| &message.frame[..]).collect()
}
