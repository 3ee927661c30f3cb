//! Key rotation loses no messages. These tests use the real process, its commands and SIGHUP. No broker is running, so
//! accepted messages stay in the store.

mod commands;
mod overlap;
mod reload;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}
