#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| mqbridge::internals::bridge::check_ledger(input));
