//! The rules of ARCHITECTURE.md that the compiler cannot check.
#![cfg(test)]

mod error_text;
mod layers;
mod rules;
mod source;
mod tiers;

use std::fs;

#[test]
fn nothing_is_left_unfinished() {
    for root in ["src", "crates", "connectors", "tests/harness", "tests/support", "tests/testkit"] {
        for file in source::files(root) {
            let text = fs::read_to_string(&file).unwrap();
            for word in ["todo!(", "unimplemented!(", "dbg!(", "#[ignore", "FIXME", "XXX"] {
                assert!(!text.contains(word), "{}: {word}", file.display());
            }
        }
    }
}
