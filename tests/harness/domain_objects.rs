//! Values for the objects of a domain, whether it is scripted or real.

use bytes::Bytes;
use mqbridge::internals::directory::published::write_public_keys;
use mqbridge::internals::directory::{PathName, PublicKeys};
use mqbridge::internals::security::PublicKey;
use msmq::wire::Sid;

pub fn path(text: &str) -> PathName {
    text.parse().unwrap()
}

/// Returns a dummy certificate with the outer structure of X.509, distinct for each name.
pub fn certificate(name: &str) -> Bytes {
    let tbs = [&[0x30, name.len() as u8 + 2, 0x0C, name.len() as u8][..], name.as_bytes()].concat();
    let algorithm = [0x30, 0x03, 0x06, 0x01, 0x2A];
    let signature = [0x03, 0x02, 0x00, 0xFF];
    let content = [&tbs[..], &algorithm, &signature].concat();
    [&[0x30, content.len() as u8][..], &content].concat().into()
}

pub fn key() -> PublicKey {
    let file = test_support::root().join("tests/fixtures/vectors/keys/qm-local-2048.pem");
    mqbridge::internals::security::PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap())
        .unwrap()
        .public()
        .clone()
}

/// Returns a self-relative descriptor that lets `sid` send to a queue and authenticated users read its object.
pub fn descriptor(sid: &Sid) -> Vec<u8> {
    let authenticated: Sid = "S-1-5-11".parse().unwrap();
    // `MQSEC_WRITE_MESSAGE`, and the rights that `ADS_RIGHT_GENERIC_READ` maps to.
    let entries: Vec<u8> = [(0x0000_0004_u32, sid), (0x0002_0094, &authenticated)]
        .into_iter()
        .flat_map(|(mask, sid)| {
            let size = (8 + sid.as_wire().len()) as u16;
            [&[0, 0][..], &size.to_le_bytes(), &mask.to_le_bytes(), sid.as_wire()].concat()
        })
        .collect();
    let list_size = (8 + entries.len()) as u16;
    let header = [1, 0, 0x04, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0];
    [&header[..], &[2, 0], &list_size.to_le_bytes(), &[2, 0, 0, 0], &entries].concat()
}

pub fn keys() -> Vec<u8> {
    write_public_keys(&PublicKeys::all(key()))
}
