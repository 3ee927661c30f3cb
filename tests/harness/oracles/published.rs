//! Invariants of the parsers for the keys, certificates and access lists that Active Directory stores.

use bytes::Bytes;
use mqbridge::internals::directory::published::{
    access_list, add_sign_certificate, read_public_keys, read_sign_certificates, write_public_keys,
    write_sign_certificates,
};
use mqbridge::internals::security::{AccessList, Groups};
use msmq::wire::{Guid, SenderId, Sid};

/// The outer DER structure of a certificate.
const CERTIFICATE: &[u8] = &[0x30, 0x02, 0x05, 0x00];
/// Senders whose SIDs are in the corpus, and one whose SID is not.
const SENDERS: [&str; 4] = ["S-1-5-21-1-2-3-1104", "S-1-5-32-545", "S-1-5-7", "S-1-5-21-9-8-7-4242"];
/// Well-known SIDs that match other users: Everyone, Authenticated Users and Owner Rights.
const MANY: [&str; 3] = ["S-1-1-0", "S-1-5-11", "S-1-3-4"];

/// Checks one input: the first byte selects the parser for the rest.
pub fn published(input: &[u8]) {
    let Some((kind, value)) = input.split_first() else { return };
    match kind % 3 {
        0 => sign_certificates(value),
        1 => public_keys(value),
        _ => descriptor(value),
    }
}

/// Checks that a parsed certificate list survives a round trip, and can be extended without loss.
fn sign_certificates(value: &[u8]) {
    let Ok(read) = read_sign_certificates(value) else { return };
    let sizes: usize = read.certificates.iter().map(|certificate| certificate.len() + 36).sum();
    assert!(sizes <= value.len() && read.damaged <= value.len() / 36 + 1, "no more than there is");
    let again = read_sign_certificates(&write_sign_certificates(&read.certificates));
    assert_eq!(again.map(|again| (again.certificates, again.damaged)), Ok((read.certificates.clone(), 0)));
    if let Ok(added) = add_sign_certificate(Some(value), Guid::NULL, CERTIFICATE) {
        let mut expected = read;
        expected.certificates.push(Bytes::from_static(CERTIFICATE));
        assert_eq!(read_sign_certificates(&added), Ok(expected), "one more, and the others as they were");
    }
}

/// Checks that parsed keys survive a round trip.
fn public_keys(value: &[u8]) {
    let Ok(read) = read_public_keys(value) else { return };
    assert!(read.unknown + read.damaged <= value.len() / 12 + 1, "no more than there is");
    let again = read_public_keys(&write_public_keys(&read.keys));
    assert_eq!(again.map(|again| (again.keys, again.unknown, again.damaged)), Ok((read.keys, 0, 0)));
}

/// Checks that an access list admits only the senders that it names.
fn descriptor(value: &[u8]) {
    let Ok(list) = access_list(value) else { return };
    assert!(list.entries().len() <= value.len() / 16 + 1, "no more than there is");
    assert!(!list.to_string().is_empty(), "it can be shown");
    if list == AccessList::everyone() {
        // The descriptor has no access list, or one with just that entry.
        return;
    }
    let names = |text: &str| text.parse::<Sid>().is_ok_and(|sid| holds(value, sid.as_wire()));
    for sender in SENDERS {
        let Ok(sid) = sender.parse() else { continue };
        if list.permit(&SenderId::Sid(sid), Groups::default()).is_ok() {
            assert!(names(sender) || MANY.into_iter().any(names), "{sender} is let in by {list}");
        }
    }
    if list.permit(&SenderId::None, Groups::default()).is_ok() {
        assert!(names("S-1-1-0") || names("S-1-5-7"), "without sender id let in by {list}");
    }
}

fn holds(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
