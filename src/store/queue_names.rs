//! `store.queues`: a copy of the queue names by id, which salvage uses if their page is destroyed.
//!
//! It has one JSON line per queue; later lines override earlier ones. Only recovery reads it, so it is never synced: a
//! failed write can at worst lose a name during salvage.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::database::StoreLocation;
use super::depth::QueueLedger;

/// Lines of dropped queues that may pile up before the file is rewritten.
const MAX_OBSOLETE: usize = 10_000;
const MAX_SIZE: u64 = 64 << 20;

/// Tracks which queues have been written to `store.queues`.
#[derive(Debug, Default)]
pub(super) struct QueueNames {
    highest: Option<u32>,
    lines: usize,
}

impl QueueNames {
    /// Appends the queues that are new since the last call. The first call rewrites the file.
    pub(super) fn update(&mut self, place: &StoreLocation, ledger: &QueueLedger) {
        let StoreLocation::File { path, .. } = place else { return };
        let highest = ledger.numbers().next_back().map_or(0, |queue| queue.0);
        if self.highest >= Some(highest) {
            return;
        }
        let written = self.highest.filter(|_| self.lines < ledger.numbers().len() + MAX_OBSOLETE);
        let new = ledger.numbers().rev().take_while(|queue| Some(queue.0) > written);
        let lines = new.filter_map(|queue| Some(format!("{}\n", serde_json::json!([queue.0, ledger.name(queue)?]))));
        let lines: Vec<_> = lines.collect();
        let mut options = OpenOptions::new();
        options.create(true).write(true).append(written.is_some()).truncate(written.is_none()).mode(0o600);
        if let Err(error) =
            options.open(path_beside(path)).and_then(|mut file| file.write_all(lines.concat().as_bytes()))
        {
            tracing::debug!(event = "queue_names_not_written", reason = %error, "cannot write store.queues");
        }
        *self = Self { highest: Some(highest), lines: written.map_or(0, |_| self.lines) + lines.len() };
    }
}

/// Reads the queue names for the store file `store`, skipping unreadable lines.
pub(super) fn read(store: &Path) -> BTreeMap<u32, String> {
    let path = path_beside(store);
    let lines =
        path.is_file().then(|| File::open(path).ok()).flatten().map(|file| BufReader::new(file.take(MAX_SIZE)).lines());
    lines.into_iter().flatten().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok()).collect()
}

fn path_beside(store: &Path) -> PathBuf {
    store.with_extension("queues")
}
