//! Keys, certificates and access lists as MSMQ keeps them in Active Directory.

mod access_lists;
mod certificates;
mod keys;
mod properties;

use std::fs;

use test_support::hex;

/// Reads a key file of the test vectors.
fn key_file(name: &str) -> Vec<u8> {
    fs::read(format!("{}/tests/fixtures/vectors/keys/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Reads and decodes a hexadecimal key file of the test vectors.
fn hex_file(name: &str) -> Vec<u8> {
    let text = String::from_utf8(key_file(name)).unwrap();
    hex::decode(&text).to_vec()
}
