//! Files as people save them, and answers that a correct peer never gives. Samba judges the successful exchanges, in
//! `tests/domain/rpc` of the root crate.

mod account;
mod config;
mod context;
mod kdc;
mod messages;

use std::path::PathBuf;

use msmq::remote::SecurityError;
use rskrb5::keytab::{EncryptionKey, Entry, Keytab, Principal};
use tempfile::TempDir;

const AES128: i32 = 17;
const AES256: i32 = 18;
const RC4: i32 = 23;

fn key(etype: i32, byte: u8) -> EncryptionKey {
    EncryptionKey { etype, value: vec![byte; if etype == AES256 { 32 } else { 16 }] }
}

/// Builds a keytab from principal, key version and encryption type. Each key's bytes are its version.
fn keytab(entries: &[(&str, u8, i32)]) -> Vec<u8> {
    let mut keytab = Keytab::new();
    for &(principal, version, etype) in entries {
        let (name, realm) = principal.split_once('@').unwrap();
        keytab.entries_mut().push(Entry {
            principal: Principal::new(realm, 1, name.split('/')),
            timestamp: 0,
            kvno8: version,
            kvno: version.into(),
            key: key(etype, version),
        });
    }
    keytab.to_bytes().unwrap()
}

fn save(folder: &TempDir, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    path
}

#[track_caller]
fn assert_unavailable<T>(result: Result<T, SecurityError>, expected: &str) {
    match result.err() {
        Some(SecurityError::Unavailable(text)) => assert!(text.contains(expected), "{text}"),
        other => panic!("{other:?}"),
    }
}
