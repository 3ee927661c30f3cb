#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| assert!(!mqbridge_kerberos::accepts(input)));
