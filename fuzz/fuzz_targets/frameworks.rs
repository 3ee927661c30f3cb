#![no_main]

#[path = "../../tests/harness/oracles/frameworks.rs"]
mod oracle;

libfuzzer_sys::fuzz_target!(|input: &[u8]| oracle::frameworks(input));
