//! Opens the identity and the store, and tells a lost state from a first start.
//!
//! A start creates what is missing, so the next one would find nothing wrong. The file `state.lost` therefore names the
//! replacements, and the loss is a problem until they are replaced in turn, or the operator deletes that file.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use msmq::wire::Guid;

use super::{DaemonError, STORE_FILE, store_options};
use crate::config::Config;
use crate::config::reading::files::{MAX_FILE_SIZE, read_any};
use crate::identity::{CreatedParts, IDENTITY_FILE, Identity};
use crate::store::{Store, watermark};
use crate::telemetry::LostState;
use crate::version::VERSION;

pub(crate) const LOST_FILE: &str = "state.lost";

/// Has no private key, so that a key that the bridge retires later is really gone from memory.
pub(super) struct State {
    pub(super) guid: Guid,
    pub(super) store: Store,
    pub(super) lost: Option<LostState>,
}

/// Which parts an earlier run had, and this start has not found.
#[derive(Clone, Copy)]
struct Missing {
    identity: bool,
    key: bool,
    store: bool,
}

impl State {
    /// `cache_dir` is a folder of this service outside the state's volume, if there is one.
    pub(super) async fn open(config: &Config, cache_dir: Option<PathBuf>) -> Result<Self, DaemonError> {
        let state_dir = &config.queue_manager.state_dir;
        let store_file = state_dir.join(STORE_FILE);
        let has_store = fs::metadata(&store_file).is_ok_and(|file| file.len() > 0);
        let key_file = config.keys.private_key_file.as_deref();
        let (identity, made) = Identity::open_or_create(state_dir, key_file, &mut rand::rng(), jiff::Timestamp::now())?;
        log_start(config, identity.guid, made.identity);

        let record = cache_dir.map(|folder| folder.join("guid"));
        let guid = identity.guid.to_string();
        let last_guid = record.as_ref().and_then(|record| read_any(record, MAX_FILE_SIZE).ok());
        let is_other_guid = last_guid.as_ref().is_some_and(|last| last.trim_ascii() != guid.as_bytes());
        let is_used = watermark::path_beside(&store_file).exists();
        let missing = if is_other_guid && !is_used {
            // The whole directory is new, even if `mqbridge init` has filled it.
            Missing { identity: true, key: made.key || key_file.is_none(), store: true }
        } else {
            let has_run = is_used || has_store || !made.identity;
            Missing { identity: has_run && made.identity, key: has_run && made.key, store: has_run && !has_store }
        };
        missing.log(&identity, &store_file);

        let store = Store::open(&store_file, store_options(config))?;
        if !made.identity {
            // Only a new identity may start at the first message id. An old one may have had another store.
            store.take_ordinals(1).await?;
        }
        let lost = missing.remember(state_dir.join(LOST_FILE), &identity, store.has_earlier_contents());
        let lost =
            lost.map_err(|source| DaemonError::System { what: "cannot update state.lost in state_dir", source })?;
        if let Err(error) = give_store_to_bridge(state_dir) {
            tracing::warn!(
                event = "config_warning",
                reason = %error,
                "the bridge runs as root, and cannot give its store to the owner of its identity, who then cannot \
                 start it -> change the owner of the files in state_dir"
            );
        }
        if let Some(record) = record.filter(|_| is_other_guid || last_guid.is_none())
            && let Err(error) = fs::write(&record, guid + "\n")
        {
            let reason = format!("cannot write {}: {error}", record.display());
            tracing::warn!(
                event = "config_warning",
                reason,
                "messages are not affected, but the bridge cannot write the file by which it detects a lost state \
                 directory -> make CacheDirectory= of its unit writable"
            );
        }
        Ok(Self { guid: identity.guid, store, lost })
    }
}

/// If root created the store or the record of a loss, changes its owner to the owner of the identity file.
pub(crate) fn give_store_to_bridge(state_dir: &Path) -> io::Result<()> {
    let identity = fs::metadata(state_dir.join(IDENTITY_FILE))?;
    for entry in fs::read_dir(state_dir)? {
        let entry = entry?;
        if (entry.path().file_stem().is_some_and(|stem| stem == "store") || entry.file_name() == LOST_FILE)
            && entry.metadata()?.uid() == 0
            && identity.uid() != 0
            && rustix::process::geteuid().is_root()
        {
            lchown(entry.path(), Some(identity.uid()), Some(identity.gid()))?;
        }
    }
    Ok(())
}

/// Records an identity or key that `mqbridge init` has replaced, so that the next start reports it. An empty store is
/// what the operator has asked for.
pub(crate) fn note_replaced(state_dir: &Path, identity: &Identity, made: CreatedParts) -> io::Result<()> {
    let has_run = watermark::path_beside(&state_dir.join(STORE_FILE)).exists();
    if has_run && made != CreatedParts::default() {
        Missing { identity: made.identity, key: made.key, store: false }.remember(
            state_dir.join(LOST_FILE),
            identity,
            false,
        )?;
    }
    Ok(())
}

impl Missing {
    fn log(self, identity: &Identity, store_file: &Path) {
        if self.identity {
            tracing::warn!(
                event = "identity_made", guid = %identity.guid,
                "the bridge has run before, but its identity is missing, so it now has a new one; Windows takes it for \
                 another machine"
            );
        }
        if self.key {
            tracing::warn!(
                event = "key_made", file = %identity.key_file.display(),
                "the bridge's private key is missing, so it now has a new one; messages that are encrypted for the old \
                 key fail until that key is back"
            );
        }
        if self.store {
            tracing::warn!(
                event = "store_made", file = %store_file.display(),
                "the bridge's store is missing, so it now has an empty one; the messages that waited in the old store \
                 are lost unless it comes back"
            );
        }
    }

    /// Adds the missing parts to `file`, removes those that are back, and returns what remains.
    fn remember(self, file: PathBuf, identity: &Identity, is_store_back: bool) -> io::Result<Option<LostState>> {
        let before = if file.exists() { read_any(&file, MAX_FILE_SIZE)? } else { Vec::new() };
        let (before, ..) = encoding_rs::UTF_8.decode(&before);
        let before: Vec<_> = before.trim().lines().map(str::trim).collect();
        let fingerprint = identity.key.public().fingerprint().map_err(io::Error::other)?;
        let mut lines: Vec<_> = before.iter().copied().map(str::to_owned).collect();
        let mut parts = Vec::new();
        for (part, is_missing, is_back, replacement) in [
            ("identity", self.identity, false, identity.guid.to_string()),
            ("private key", self.key, false, fingerprint),
            ("store", self.store, is_store_back, "an empty one".to_owned()),
        ] {
            let beginning = format!("The lost {part} was replaced with");
            // A GUID or key that is back no longer matches its line.
            let line = format!("{beginning} {replacement}.");
            lines.retain(|other| !other.starts_with(&beginning));
            if is_missing || !is_back && before.contains(&line.as_str()) {
                lines.push(line);
                parts.push(part);
            }
        }
        if lines != before {
            // Root runs `init` in a folder of the bridge's user, so never write through a link.
            if file.symlink_metadata().is_ok() {
                fs::remove_file(&file)?;
            }
            if !lines.is_empty() {
                writeln!(fs::File::create_new(&file)?, "{}", lines.join("\n"))?;
            }
        }
        if parts.is_empty() {
            // A file that a crash or an editor has damaged is no proof that the loss is over.
            parts.push("state");
        }
        Ok(file.exists().then_some(LostState { parts, file }))
    }
}

fn log_start(config: &Config, guid: Guid, new_identity: bool) {
    let manager = &config.queue_manager;
    // The alerts mail this line, and it can be the only sign of a volume that is not mounted.
    let news = " with a new identity; unless this is its first start, stop it and check the volume of state_dir";
    tracing::info!(
        event = "starting",
        version = VERSION,
        queue_manager = %manager.name,
        guid = %guid,
        state_dir = %manager.state_dir.display(),
        new_identity,
        routes = config.routes.len() + config.return_routes.len(),
        "mqbridge is starting{}",
        if new_identity { news } else { "" }
    );
    for warning in config.inspect().warnings() {
        tracing::warn!(event = "config_warning", reason = %warning, "{warning}");
    }
}
