#![no_main]

#[path = "../../tests/harness/oracles/captures.rs"]
mod oracle;

libfuzzer_sys::fuzz_target!(|input: &[u8]| oracle::capture(input));
