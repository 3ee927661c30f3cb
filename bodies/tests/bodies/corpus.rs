//! The fuzz target's checks, on its corpus and on damaged copies of it.

use std::fs;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use test_support::oracles::bodies;

fn corpus() -> Vec<Vec<u8>> {
    let folder = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../fuzz/corpus/bodies")).unwrap();
    let mut inputs: Vec<_> = folder.map(|entry| fs::read(entry.unwrap().path()).unwrap()).collect();
    inputs.sort();
    assert!(inputs.len() > 20);
    inputs
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    for input in corpus() {
        bodies::bodies(&input);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 5000, failure_persistence: None, rng_seed: RngSeed::Fixed(1801), ..ProptestConfig::default()
    })]

    #[test]
    fn damaged_bodies_satisfy_the_invariants(
        mut input in select(corpus()),
        changes in prop::collection::vec(any::<(Index, u8)>(), 1..4),
    ) {
        for (at, byte) in changes {
            *at.get_mut(&mut input) = byte;
        }
        bodies::bodies(&input);
    }
}
