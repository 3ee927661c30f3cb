#![no_main]

#[path = "../../tests/harness/oracles/security.rs"]
mod oracle;

libfuzzer_sys::fuzz_target!(|input: &[u8]| oracle::security(input));
