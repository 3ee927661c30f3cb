//! Replays the corpus of the fuzz target `session`, and random inputs, in every test run.

use test_support::oracles::session;
use test_support::packets::SeededRng;

#[test]
fn the_corpus_satisfies_the_invariants() {
    let inputs = test_support::corpus::read("session");
    assert!(!inputs.is_empty());
    for (number, input) in inputs.iter().enumerate() {
        println!("input {number}");
        session::session(input);
    }
}

#[test]
fn random_operations_satisfy_the_invariants() {
    for seed in 0..800 {
        let mut chance = SeededRng::new(seed);
        let length = chance.between(4, 300);
        let input: Vec<u8> = (0..length).map(|_| chance.next() as u8).collect();
        println!("seed {seed}");
        session::session(&input);
    }
}
