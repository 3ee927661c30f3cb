//! What earlier versions have left, as it is kept in `tests/fixtures/upgrade`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Each state that is kept, and whether its revision was stopped in order.
pub const STATES: [(&str, bool); 5] =
    [("format-1", true), ("format-1-late", false), ("format-2-early", true), ("format-2", false), ("format-3", true)];

/// A file beside them.
pub fn file(name: &str) -> PathBuf {
    crate::root().join("tests/fixtures/upgrade").join(name)
}

/// Puts a copy of the state of that name into a directory, as its `state`.
pub fn unpack(name: &str, into: &Path) {
    let archive = file(&format!("{name}.tar.gz"));
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(into).status().unwrap();
    assert!(unpacked.success());
}

/// What the revision that made it read, by queue, without the name of the queue.
pub fn manifest(name: &str) -> BTreeMap<String, Vec<String>> {
    let mut queues: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in fs::read_to_string(file(&format!("{name}.tsv"))).unwrap().lines().skip(1) {
        let (queue, message) = line.split_once('\t').unwrap();
        queues.entry(queue.to_owned()).or_default().push(message.to_owned());
    }
    queues
}
