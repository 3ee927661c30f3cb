//! The liveness of the store's writer thread, as reported to health checks.

use std::sync::{Arc, Condvar, Mutex, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use mqbridge::internals::store::{Medium, Store, WriterLiveness};

use crate::harness::memory_store::{MemoryDisk, TIMEOUT, answer, message, options};

/// A disk whose syncs can be made to hang.
#[derive(Debug)]
struct HangingDisk {
    disk: Arc<MemoryDisk>,
    state: Mutex<HangState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct HangState {
    hangs: bool,
    /// Whether a sync is currently blocked.
    is_waited_for: bool,
}

impl HangingDisk {
    fn hang(&self, hangs: bool) {
        self.state.lock().unwrap().hangs = hangs;
        self.changed.notify_all();
    }

    fn wait_until_it_is_waited_for(&self) {
        let state = self.state.lock().unwrap();
        let waited = self.changed.wait_timeout_while(state, TIMEOUT, |state| !state.is_waited_for).unwrap();
        assert!(!waited.1.timed_out(), "nobody syncs");
    }
}

impl Medium for HangingDisk {
    fn length(&self) -> io::Result<u64> {
        Medium::length(&*self.disk)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.disk.read(offset, out)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.disk.set_length(length)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.disk.write(offset, data)
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state.lock().unwrap();
        state.is_waited_for = true;
        self.changed.notify_all();
        // Time out, because a failing test drops the store, which waits for this sync.
        state = self.changed.wait_timeout_while(state, TIMEOUT, |state| state.hangs).unwrap().0;
        state.is_waited_for = false;
        drop(state);
        self.disk.sync()
    }
}

fn until(store: &Store, what: &str, is_so: impl Fn(WriterLiveness) -> bool) -> WriterLiveness {
    let began = Instant::now();
    loop {
        let pulse = store.pulse();
        if is_so(pulse) {
            return pulse;
        }
        assert!(began.elapsed() < TIMEOUT, "not {what}: {pulse:?}");
        thread::sleep(Duration::from_millis(2));
    }
}

/// Returns two liveness samples taken 100 ms apart.
fn twice(store: &Store) -> [WriterLiveness; 2] {
    let first = store.pulse();
    thread::sleep(Duration::from_millis(100));
    [first, store.pulse()]
}

#[test]
fn idle_disk_bound_and_stuck_writers_are_distinguishable() {
    let disk = Arc::new(HangingDisk { disk: MemoryDisk::new(), state: Mutex::default(), changed: Condvar::new() });
    let store = Store::open_on(disk.clone(), options()).unwrap();
    let queue = store.queue("q").unwrap();
    // An idle writer still advances its counter when it is probed.
    let first = store.pulse();
    until(&store, "turning", |pulse| pulse.turns > first.turns + 2 && !pulse.is_at_disk);

    disk.hang(true);
    let (done, outcome) = mpsc::channel();
    store.submit(message(queue, 3, b"x".to_vec()), move |result| done.send(result.is_ok()).unwrap());
    // `is_at_disk` alone is not enough, because it is also set briefly before each batch.
    disk.wait_until_it_is_waited_for();
    let [before, after] = twice(&store);
    assert_eq!((before.turns, after.turns, after.is_at_disk), (before.turns, before.turns, true));
    disk.hang(false);
    assert!(answer(&outcome));
    until(&store, "turning again", |pulse| pulse.turns > after.turns + 1 && !pulse.is_at_disk);

    // A blocking callback stalls the thread without a disk wait.
    let (free, held) = mpsc::channel::<()>();
    let (told, is_told) = mpsc::channel();
    store.submit(message(queue, 3, b"y".to_vec()), move |_| {
        told.send(()).unwrap();
        let _ = held.recv_timeout(TIMEOUT);
    });
    answer(&is_told);
    let [before, after] = twice(&store);
    assert_eq!((after.turns, after.is_at_disk), (before.turns, false), "stuck");
    free.send(()).unwrap();
    until(&store, "turning in the end", |pulse| pulse.turns > after.turns + 1);
}
