//! Flipped bits anywhere in the file. Some damage ends the process, so each test runs itself as a child.

use std::process::{Command, Output};
use std::sync::Arc;
use std::{env, io};

use mqbridge::internals::store::{Medium, Store, StoreError};

use crate::harness::memory_store::{SeededRng, memory, message, options, stored, submit, submit_together};

/// Set only in the child process.
const FIRST_SEED: &str = "MQBRIDGE_TEST_ROT_SEED";
const SEEDS: u64 = 300;

fn child(test: &str, first_seed: u64) -> Output {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]).env(FIRST_SEED, first_seed.to_string()).env("RUST_BACKTRACE", "0");
    command.output().unwrap()
}

fn assert_exits_with_the_remedy(output: &Output) {
    let said = String::from_utf8_lossy(&output.stderr);
    let has_remedy = said.lines().last().is_some_and(|line| line.contains("damaged") && line.contains("store salvage"));
    assert!(output.status.code() == Some(1) && has_remedy, "{}: {said}", output.status);
}

/// The engine may return an error, abort or miss the damage. The store must respond and never return a frame that was
/// not stored.
#[test]
fn a_rotten_file_is_an_error_and_nothing_worse() {
    if let Ok(seed) = env::var(FIRST_SEED) {
        return rot_from(seed.parse().unwrap());
    }
    let (mut seed, mut intact, mut exits) = (0, 0, 0);
    while seed < SEEDS {
        let output = child("rot::a_rotten_file_is_an_error_and_nothing_worse", seed);
        for (_, count) in String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.split_once("intact "))
        {
            (seed, intact) = (seed + 1, intact + count.parse::<usize>().unwrap());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!said.contains("panicked at"), "{said}");
        if output.status.success() {
            break;
        }
        assert_exits_with_the_remedy(&output);
        (seed, exits) = (seed + 1, exits + 1);
    }
    assert!(seed == SEEDS && intact > 1000 && exits <= 3, "{seed} files, {intact} messages, {exits} exits");
}

fn rot_from(first_seed: u64) {
    let (disk, store, queue) = memory();
    let sent: Vec<_> = (0..60_u8).map(|n| SeededRng(n.into()).bytes(usize::from(n) * 200)).collect();
    // A single commit makes the file, and so the damage, reproducible.
    for outcome in submit_together(&store, sent.iter().map(|frame| message(queue, 3, frame.clone())).collect()) {
        stored(&outcome);
    }
    drop(store);
    for seed in first_seed..SEEDS {
        let rotten = disk.copy();
        let mut random = SeededRng(seed);
        for _ in 0..=random.below(20) {
            rotten.flip(random.below(rotten.length() * 8));
        }
        let intact = Store::open_on(rotten, options()).map_or(0, |store| read_and_write(&store, &sent));
        println!("intact {intact}");
    }
}

/// Reads the queue and then writes a message. Returns the number of readable messages.
fn read_and_write(store: &Store, sent: &[impl AsRef<[u8]>]) -> usize {
    let Some((_, queue)) = store.queues().into_iter().next() else { return 0 };
    let (mut reader, mut intact) = (store.reader(queue), 0);
    for _ in 0..200 {
        match reader.next(5, usize::MAX) {
            Ok(some) if some.is_empty() => break,
            Ok(some) => {
                intact += some.len();
                assert!(some.iter().all(|message| sent.iter().any(|frame| frame.as_ref() == message.frame)));
            }
            Err(StoreError::Unreadable { position, .. }) => reader.skip(position),
            Err(_) => break,
        }
    }
    // The write may fail, but it must not hang.
    let _ = submit(store, message(queue, 3, "more"));
    intact
}

/// A storage medium that panics on every use and again when it is dropped.
#[derive(Debug)]
struct PanickingMedium;

impl Medium for PanickingMedium {
    fn length(&self) -> io::Result<u64> {
        let _unwound = Self;
        panic!("the first time")
    }

    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        self.sync()
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        self.sync()
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        self.sync()
    }

    fn sync(&self) -> io::Result<()> {
        self.length().map(drop)
    }
}

impl Drop for PanickingMedium {
    fn drop(&mut self) {
        panic!("the second time");
    }
}

#[test]
fn a_second_panic_of_the_engine_exits_with_the_remedy() {
    if env::var_os(FIRST_SEED).is_some() {
        return drop(Store::open_on(Arc::new(PanickingMedium), options()));
    }
    let output = child("rot::a_second_panic_of_the_engine_exits_with_the_remedy", 0);
    assert_exits_with_the_remedy(&output);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("panicked at tests/store/rot.rs"), "a panic outside the engine is a bug: {said}");
}
