//! Headers of frameworks in the extension field. Parsing them must be safe for any content.

mod addresses;
mod forwarding;
mod round_trip;

use proptest::prelude::*;
use test_support::corpus;

use crate::harness::oracles::frameworks::frameworks;

#[test]
fn the_fuzz_corpus_does_not_panic() {
    let corpus = corpus::read("frameworks");
    assert!(corpus.len() > 30);
    for input in corpus {
        // Parse each input in both framework formats.
        for kind in [0, 1] {
            frameworks(&[&[kind], input.get(1..).unwrap_or_default()].concat());
        }
    }
}

proptest! {
    #![proptest_config(test_support::seeds::properties(512))]

    /// Mutated corpus files reach deeper into the parser than random bytes.
    #[test]
    fn mutated_header_lists_do_not_panic(
        file in prop::sample::select(corpus::read("frameworks")),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut in any::<prop::sample::Index>(),
        is_cut in any::<bool>(),
    ) {
        let mut input = file;
        for (at, byte) in changes {
            let at = at.index(input.len());
            input[at] = byte;
        }
        if is_cut {
            input.truncate(cut.index(input.len()));
        }
        frameworks(&input);
    }
}
