//! `store.watermark`: a checkpoint of the message id and sequence counters at a known time.
//!
//! It is a separate file, so that it survives the loss of the store. An older watermark is still valid. It records the
//! identity of its own file, so that a restored copy can be detected.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{AtFlags, StatxFlags, statx};
use serde::{Deserialize, Serialize};

use super::Store;
use super::database::StoreLocation;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watermark {
    /// Time of the checkpoint, since the Unix epoch.
    pub(crate) time: Duration,
    /// The next message id at that time.
    pub(crate) next_id: u32,
    /// Whether this was written at shutdown.
    pub(crate) is_final: bool,
    /// Timestamp of the latest epoch, which is used in sequence ids.
    pub(crate) life: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct WatermarkFile {
    watermark: Watermark,
    restored_below: u64,
    /// Identity of the file that this was written to; see [`birth`].
    birth: Option<u64>,
}

/// What the watermark showed about the store's origin when it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Provenance {
    pub(super) watermark: Option<Watermark>,
    /// Whether the store is definitely a restored copy that no bridge has used yet.
    pub(super) is_restored: bool,
    /// Whether a bridge has ever run on the store.
    is_used: bool,
    /// See [`Store::restored_below`].
    pub(super) restored_below: u64,
}

impl Provenance {
    /// Compares the watermark file with the store's latest epoch timestamp (`life`) and `next_arrival`.
    pub(super) fn of(place: &StoreLocation, life: u32, next_arrival: u64) -> Self {
        let StoreLocation::File { path, .. } = place else { return Self::default() };
        // Without a watermark, a store from an older version is indistinguishable from a restored copy.
        let Some((contents, is_original)) = read(&path_beside(path)) else {
            return Self { restored_below: next_arrival, ..Self::default() };
        };
        let is_restored = !is_original || contents.watermark.life > life;
        let restored_below = if is_restored { next_arrival } else { contents.restored_below };
        Self { watermark: Some(contents.watermark), is_restored, is_used: life > 0, restored_below }
    }
}

impl Store {
    /// The watermark that was found when the store was opened.
    pub(crate) fn watermark(&self) -> Option<Watermark> {
        self.writer.shared.provenance.watermark
    }

    /// Whether this is the first use of a restored copy. A snapshot of the whole disk is not recognised.
    pub(crate) fn is_restored(&self) -> bool {
        self.writer.shared.provenance.is_restored
    }

    /// Whether the store is a restored one with a history, and not an empty one beside an old watermark.
    pub(crate) fn has_earlier_contents(&self) -> bool {
        self.is_restored() && self.writer.shared.provenance.is_used
    }

    /// Returns the arrival number below which messages may come from a restored copy.
    pub(crate) fn restored_below(&self) -> u64 {
        self.writer.shared.provenance.restored_below
    }

    /// Replaces the watermark file. Blocks on disk I/O.
    pub(crate) fn write_watermark(&self, watermark: Watermark) -> io::Result<()> {
        let StoreLocation::File { path, .. } = &self.writer.shared.place else { return Ok(()) };
        let restored_below = self.restored_below();
        write(path, |birth| WatermarkFile { watermark, restored_below, birth: Some(birth) })
    }
}

/// Returns the path of the watermark for the store file `store`.
pub(crate) fn path_beside(store: &Path) -> PathBuf {
    store.with_extension("watermark")
}

/// Makes the next start treat the store in the file `store` as restored.
pub(super) fn mark_as_restored(store: &Path) -> io::Result<()> {
    read(&path_beside(store))
        .map_or(Ok(()), |(contents, _)| write(store, |_| WatermarkFile { birth: None, ..contents }))
}

/// Reads the watermark, and returns whether the file is the original rather than a copy. A damaged file counts as
/// absent.
fn read(path: &Path) -> Option<(WatermarkFile, bool)> {
    fs::metadata(path).ok().filter(|file| file.is_file() && file.len() < 4096)?;
    let file = File::open(path).ok()?;
    let text = io::read_to_string(&file).ok()?;
    let (json, checksum) = text.trim_end().split_once('\n')?;
    let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(json.as_bytes()));
    let contents: WatermarkFile = serde_json::from_str(json).ok().filter(|_| is_intact)?;
    Some((contents, contents.birth == Some(birth(&file).ok()?)))
}

/// Replaces the watermark of the store file `store`. Root leaves it to the bridge's user, who could not read it otherwise.
fn write(store: &Path, contents: impl FnOnce(u64) -> WatermarkFile) -> io::Result<()> {
    let path = path_beside(store);
    let unfinished = path.with_extension("watermark.new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    let metadata = file.metadata()?;
    let owned = fs::metadata(&path).or_else(|_| fs::metadata(store));
    if let Some(owned) = owned.ok().filter(|owned| metadata.uid() == 0 && owned.uid() != 0) {
        std::os::unix::fs::fchown(&file, Some(owned.uid()), Some(owned.gid()))?;
    }
    let json = serde_json::to_string(&contents(birth(&file)?))?;
    file.write_all(format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes())).as_bytes())?;
    file.sync_data()?;
    fs::rename(unfinished, path)
}

/// Returns a value that copying does not preserve: the file's creation time, or else its inode number.
fn birth(file: &File) -> io::Result<u64> {
    // With musl, `Metadata::created` always fails, and the static build would take the store of any other for a copy.
    let status = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok();
    let created = status.filter(|status| status.stx_mask & StatxFlags::BTIME.bits() != 0).and_then(|status| {
        Some(Duration::new(status.stx_btime.tv_sec.try_into().ok()?, status.stx_btime.tv_nsec.min(999_999_999)))
    });
    created.map_or_else(|| Ok(file.metadata()?.ino()), |created| Ok(created.as_nanos() as u64))
}
