//! Replays the corpus of the fuzz target `rpc`, and damaged copies of it, in every test run.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use test_support::oracles::rpc::rpc;

fn corpus() -> Vec<Vec<u8>> {
    let inputs = test_support::corpus::read("rpc");
    assert!(!inputs.is_empty());
    inputs
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    for input in corpus() {
        rpc(&input);
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(4000))]

    #[test]
    fn damaged_inputs_satisfy_the_invariants(
        mut input in select(corpus()),
        damage in prop::collection::vec((any::<Index>(), prop_oneof![0..20_u8, any::<u8>()]), 1..5),
    ) {
        for (at, byte) in damage {
            *at.get_mut(&mut input) = byte;
        }
        rpc(&input);
    }
}
