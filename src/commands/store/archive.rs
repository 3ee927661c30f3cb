//! The backup file, format 1: a tar archive with these members, in this order.
//!
//! ```text
//! mqbridge-backup.json   the manifest
//! files/PATH             the configuration and the files that it names, by their absolute paths
//! state/NAME             the other files of the state directory
//! state/store.redb       the store, which has checksums of its own
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tar::{Archive, Builder, Header};
use zeroize::Zeroizing;

use super::StoreCommandError;

const FORMAT: u32 = 1;
const MANIFEST: &str = "mqbridge-backup.json";
const STORE: &str = "state/store.redb";
const BLOCK: u64 = 512;
/// Maximum size of any member except the store, far more than is needed.
const MAX_MEMBER: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileOwner {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl FileOwner {
    pub(super) fn of(metadata: &std::fs::Metadata) -> Self {
        Self { uid: metadata.uid(), gid: metadata.gid() }
    }
}

/// Metadata about the bridge and the time at which a backup was made.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BackupOrigin {
    pub(super) version: String,
    /// Seconds since 1970.
    pub(super) created: i64,
    pub(super) queue_manager: String,
    /// The main configuration file.
    pub(super) config: PathBuf,
    /// The user that ran the bridge.
    pub(super) owner: FileOwner,
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    format: u32,
    #[serde(flatten)]
    origin: BackupOrigin,
    /// SHA-256 by member name.
    members: BTreeMap<PathBuf, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MemberLocation {
    /// A file of the state directory, by relative path.
    State(PathBuf),
    /// A configuration file, by absolute path.
    Config(PathBuf),
}

pub(super) struct Member {
    pub(super) location: MemberLocation,
    pub(super) owner: FileOwner,
    pub(super) mode: u32,
    pub(super) contents: Zeroizing<Vec<u8>>,
}

impl MemberLocation {
    fn member_name(&self) -> PathBuf {
        match self {
            Self::State(name) => Path::new("state").join(name),
            Self::Config(path) => Path::new("files").join(path.strip_prefix("/").unwrap_or(path)),
        }
    }

    fn from_member_name(name: &Path) -> Option<Self> {
        let is_plain = name.components().all(|part| matches!(part, Component::Normal(_))) && name.iter().count() > 1;
        let state = name.strip_prefix("state").map(|name| Self::State(name.to_owned()));
        let config = || name.strip_prefix("files").map(|path| Self::Config(Path::new("/").join(path)));
        state.or_else(|_| config()).ok().filter(|_| is_plain)
    }
}

impl Member {
    pub(super) fn read(path: &Path, location: MemberLocation) -> io::Result<Self> {
        let metadata = std::fs::metadata(path)?;
        if !metadata.is_file() || metadata.len() > MAX_MEMBER {
            return Err(io::Error::other("it is not a regular file of at most 64 MiB"));
        }
        let contents = Zeroizing::new(std::fs::read(path)?);
        Ok(Self { location, owner: FileOwner::of(&metadata), mode: metadata.mode() & 0o666, contents })
    }
}

/// Writes a backup into an empty file. `append_store` adds the store at the file's end.
pub(super) fn write<T>(
    mut file: &File,
    origin: BackupOrigin,
    members: &[Member],
    append_store: impl FnOnce(&File) -> io::Result<T>,
) -> io::Result<T> {
    let (owner, created) = (origin.owner, origin.created.unsigned_abs());
    let header = |size: u64, mode, FileOwner { uid, gid }| {
        let mut header = Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        header.set_mode(mode);
        header.set_uid(uid.into());
        header.set_gid(gid.into());
        header.set_mtime(created);
        header
    };
    let digests = members.iter().map(|member| (member.location.member_name(), digest(&member.contents))).collect();
    let manifest = serde_json::to_vec_pretty(&Manifest { format: FORMAT, origin, members: digests })?;
    let mut builder = Builder::new(file);
    builder.append_data(&mut header(manifest.len() as u64, 0o600, owner), MANIFEST, &manifest[..])?;
    for Member { location, owner, mode, contents } in members {
        builder.append_data(
            &mut header(contents.len() as u64, *mode, *owner),
            location.member_name(),
            &contents[..],
        )?;
    }
    // The store is built in place, which needs no second copy. Its header follows when its size is known.
    let header_at = file.stream_position()?;
    file.write_all(&[0; BLOCK as usize])?;
    let result = append_store(file)?;
    let size = file.seek(SeekFrom::End(0))? - header_at - BLOCK;
    let mut store = header(size, 0o600, owner);
    store.set_path(STORE)?;
    store.set_cksum();
    file.write_all_at(store.as_bytes(), header_at)?;
    io::copy(&mut io::repeat(0).take(size.next_multiple_of(BLOCK) - size), &mut file)?;
    builder.finish().map(|()| result)
}

/// Returns whether a file starts with the manifest of a backup.
pub(super) fn is_backup(path: &Path) -> bool {
    let mut start = [0; MANIFEST.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == *MANIFEST.as_bytes()
}

/// An opened backup. All members except the store have been verified.
pub(super) struct Backup {
    pub(super) origin: BackupOrigin,
    pub(super) members: Vec<Member>,
    file: File,
    store_start: u64,
    store_size: u64,
}

impl Backup {
    pub(super) fn open(path: &Path) -> Result<Self, StoreCommandError> {
        let shown = path.display();
        // Opening a pipe would wait for a writer.
        let is_file = std::fs::metadata(path).map_err(StoreCommandError::of("read", path))?.is_file();
        let file = is_file.then(|| File::open(path)).transpose().map_err(StoreCommandError::of("read", path))?;
        let Some(file) = file.filter(|_| is_backup(path)) else {
            return Err(StoreCommandError::Refused(format!(
                "{shown} is not a file made by \"mqbridge store backup\"; if it is compressed or a pipe, write it to a plain file first"
            )));
        };
        Self::read(file)
            .map_err(|error| StoreCommandError::Refused(format!("the backup {shown} can't be used: {error}")))
    }

    /// Returns a reader for the store. All such readers share one position.
    pub(super) fn store(&self) -> io::Result<io::Take<File>> {
        let mut file = self.file.try_clone()?;
        file.seek(SeekFrom::Start(self.store_start))?;
        Ok(file.take(self.store_size))
    }

    /// Returns whether the file at `path` equals the backup's store.
    pub(super) fn has_same_store(&self, path: &Path) -> io::Result<bool> {
        const CHUNK: usize = 1 << 20;
        let other = File::open(path)?;
        if other.metadata()?.len() != self.store_size {
            return Ok(false);
        }
        let (mut ours, mut theirs) = (vec![0; CHUNK], vec![0; CHUNK]);
        for offset in (0..self.store_size).step_by(CHUNK) {
            let length = (self.store_size - offset).min(CHUNK as u64) as usize;
            self.file.read_exact_at(&mut ours[..length], self.store_start + offset)?;
            other.read_exact_at(&mut theirs[..length], offset)?;
            if ours[..length] != theirs[..length] {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read(file: File) -> io::Result<Self> {
        let damaged = |what: &dyn std::fmt::Debug| io::Error::other(format!("{what:?} is damaged or truncated"));
        let length = file.metadata()?.len();
        let mut archive = Archive::new(&file);
        let (mut manifest, mut members) = (None::<Manifest>, Vec::new());
        for entry in archive.entries()? {
            let mut entry = entry.map_err(|_| damaged(&"the archive"))?;
            let (name, size) = (entry.path()?.into_owned(), entry.size());
            let is_store = name == Path::new(STORE);
            if entry.raw_file_position().saturating_add(size) > length || !is_store && size > MAX_MEMBER {
                return Err(damaged(&name));
            }
            if let Some(Manifest { origin, members: missing, .. }) = manifest.take_if(|_| is_store) {
                let store_start = entry.raw_file_position();
                if let Some(name) = missing.keys().next() {
                    return Err(damaged(name));
                }
                return Ok(Self { origin, members, file, store_start, store_size: size });
            }
            let mut contents = Zeroizing::new(Vec::with_capacity(size as usize));
            entry.read_to_end(&mut contents)?;
            let Some(manifest) = &mut manifest else {
                manifest = Some(read_manifest(&contents)?);
                continue;
            };
            let is_intact = manifest.members.remove(&name) == Some(digest(&contents));
            let location =
                MemberLocation::from_member_name(&name).filter(|_| is_intact).ok_or_else(|| damaged(&name))?;
            let header = entry.header();
            let owner = FileOwner { uid: header.uid()? as u32, gid: header.gid()? as u32 };
            members.push(Member { location, owner, mode: header.mode()? & 0o666, contents });
        }
        Err(damaged(&"the archive"))
    }
}

fn read_manifest(text: &[u8]) -> io::Result<Manifest> {
    let invalid = |error| io::Error::other(format!("its manifest is damaged: {error}"));
    let value: serde_json::Value = serde_json::from_slice(text).map_err(invalid)?;
    if let Some(format) = value["format"].as_u64().filter(|format| *format > FORMAT.into()) {
        return Err(io::Error::other(format!("it was made by a later version of mqbridge, in format {format}")));
    }
    serde_json::from_value(value).map_err(invalid)
}

pub(super) fn digest(contents: &[u8]) -> String {
    Sha256::digest(contents).iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// Returns the absolute path without `..`. Symbolic links are kept, because the configuration refers to them.
pub(super) fn normalized(path: &Path) -> Result<PathBuf, StoreCommandError> {
    let mut normal = PathBuf::new();
    for part in std::path::absolute(path).map_err(StoreCommandError::of("locate", path))?.components() {
        match part {
            Component::ParentDir => _ = normal.pop(),
            part => normal.push(part),
        }
    }
    Ok(normal)
}
