//! State directories written by earlier versions, from `tests/fixtures/upgrade`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The name of each fixture, and whether the bridge that wrote it was shut down cleanly.
pub const STATES: [(&str, bool); 5] =
    [("format-1", true), ("format-1-late", false), ("format-2-early", true), ("format-2", false), ("format-3", true)];

/// Returns the path of a file in the fixture folder.
pub fn file(name: &str) -> PathBuf {
    crate::root().join("tests/fixtures/upgrade").join(name)
}

/// Unpacks the named fixture into the subdirectory `state` of `into`.
pub fn unpack(name: &str, into: &Path) {
    let archive = file(&format!("{name}.tar.gz"));
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(into).status().unwrap();
    assert!(unpacked.success());
}

/// Returns the messages in the fixture by queue, as the version that wrote it listed them.
pub fn manifest(name: &str) -> BTreeMap<String, Vec<String>> {
    let mut queues: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in fs::read_to_string(file(&format!("{name}.tsv"))).unwrap().lines().skip(1) {
        let (queue, message) = line.split_once('\t').unwrap();
        queues.entry(queue.to_owned()).or_default().push(message.to_owned());
    }
    queues
}
