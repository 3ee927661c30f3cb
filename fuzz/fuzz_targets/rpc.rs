#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| test_support::oracles::rpc::rpc(input));
