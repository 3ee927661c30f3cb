#![no_main]

#[path = "../../tests/harness/oracles/store.rs"]
mod oracle;

libfuzzer_sys::fuzz_target!(|input: &[u8]| oracle::store(input));
