#![no_main]

#[path = "../../tests/harness/oracles/published.rs"]
mod oracle;

libfuzzer_sys::fuzz_target!(|input: &[u8]| oracle::published(input));
