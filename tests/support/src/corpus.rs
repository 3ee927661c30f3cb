//! Reads the corpora of the fuzz targets.

use std::fs;

use proptest::prelude::*;
use proptest::sample::{Index, select};

pub fn read(target: &str) -> Vec<Vec<u8>> {
    let folder = crate::root().join("fuzz/corpus").join(target);
    let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files.into_iter().map(|file| fs::read(file).unwrap()).collect()
}

/// Generates corpus inputs with a few bytes changed, sometimes truncated. The first byte, which selects the kind, is
/// kept.
pub fn damaged(target: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let changes = prop::collection::vec(any::<(Index, u8)>(), 1..4);
    let cut = prop::option::weighted(0.2, any::<Index>());
    (select(read(target)), changes, cut).prop_map(|(mut input, changes, cut)| {
        let rest = input.len() - 1;
        for (at, byte) in changes {
            input[1 + at.index(rest)] = byte;
        }
        input.truncate(1 + cut.map_or(rest, |cut| cut.index(rest)));
        input
    })
}
