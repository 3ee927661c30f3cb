//! `mqbridge init --if-new`: creates the state on a first start, and refuses to replace a lost one.
//!
//! An empty state directory does not show whether it is new or has lost its content. A record in another place does.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use msmq::wire::Guid;
use serde_json::json;

use super::make;
use crate::commands::output::CommandOutput;
use crate::config::Config;
use crate::config::reading::files::{MAX_FILE_SIZE, read_any};
use crate::daemon::{DaemonError, STORE_FILE, require_finished_restore};
use crate::identity::{IDENTITY_FILE, IdentityError, read_guid};

#[derive(Debug, thiserror::Error)]
pub(super) enum FirstStartError {
    #[error(
        "{} holds no identity, but {} shows that this bridge has had one, so its state is lost or not mounted. Mount the \
         volume that holds it, or restore a backup with: mqbridge store restore. To start as a new queue manager, without \
         the former messages and keys, delete that file",
        state_dir.display(),
        evidence.display()
    )]
    Lost { state_dir: PathBuf, evidence: PathBuf },
    #[error("--record {} is inside the state directory, and would be lost with it", .0.display())]
    RecordInside(PathBuf),
    #[error("{} can't be read: {}", .0.display(), .1)]
    Read(PathBuf, io::Error),
    #[error("{} can't be written: {}", .0.display(), .1)]
    Write(PathBuf, io::Error),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Restoring(#[from] DaemonError),
    #[error("{0}")]
    Create(String),
}

pub(super) fn prepare(
    config: &Config,
    record: Option<&Path>,
    now: Timestamp,
) -> Result<CommandOutput, FirstStartError> {
    let state_dir = &config.queue_manager.state_dir;
    if let Some(record) = record.filter(|record| is_inside(record, state_dir)) {
        return Err(FirstStartError::RecordInside(record.to_owned()));
    }
    require_finished_restore(state_dir)?;
    let created = if exists(&state_dir.join(IDENTITY_FILE))? {
        // A missing key or store stays missing, so that `run --require-state` can report it.
        None
    } else {
        for evidence in [Some(state_dir.join(STORE_FILE).as_path()), record].into_iter().flatten() {
            if exists(evidence)? {
                return Err(FirstStartError::Lost { state_dir: state_dir.clone(), evidence: evidence.to_owned() });
            }
        }
        Some(make(config, now).map_err(FirstStartError::Create)?)
    };
    let guid = read_guid(state_dir)?;
    if let Some(record) = record {
        write_record(record, guid).map_err(|error| FirstStartError::Write(record.to_owned(), error))?;
    }
    Ok(created.unwrap_or_else(|| {
        let json = json!({ "guid": guid.to_string(), "state_dir": state_dir, "identity": "kept" });
        CommandOutput::new(format!("kept identity {guid} in {}\n", state_dir.display()), json)
    }))
}

fn exists(path: &Path) -> Result<bool, FirstStartError> {
    path.try_exists().map_err(|error| FirstStartError::Read(path.to_owned(), error))
}

fn is_inside(path: &Path, directory: &Path) -> bool {
    let [path, directory] = [path, directory].map(std::path::absolute);
    path.is_ok_and(|path| directory.is_ok_and(|directory| path.starts_with(directory)))
}

/// Writes the record unless it is current. Only its existence is evaluated, so a torn write does no harm.
fn write_record(record: &Path, guid: Guid) -> io::Result<()> {
    let text =
        format!("# While this file exists, mqbridge does not replace a lost state directory.\nguid = \"{guid}\"\n");
    match read_any(record, MAX_FILE_SIZE) {
        Ok(current) if current == text.as_bytes() => return Ok(()),
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = File::create(record)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
