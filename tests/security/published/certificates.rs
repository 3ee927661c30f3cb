//! Reading and writing the `MQUSERSIGNCERTS` structure.

use bytes::Bytes;
use mqbridge::internals::directory::digest;
use mqbridge::internals::directory::published::{
    Malformed, add_sign_certificate, read_sign_certificates, write_sign_certificates,
};
use msmq::wire::Guid;

use super::{hex_file, key_file};

const OF_A: [&str; 5] = [
    "user-a-1024-internal",
    "user-a-1024-keyblob",
    "user-a-2048-internal",
    "user-a-2048-external",
    "user-a-p256-external",
];

fn certificate(name: &str) -> Bytes {
    key_file(&format!("{name}.der")).into()
}

/// Encodes an entry that contains `certificate`.
fn entry(certificate: &[u8]) -> Vec<u8> {
    let mut entry = digest(certificate).0.to_vec();
    entry.extend([0x11; 16]);
    entry.extend((certificate.len() as u32).to_le_bytes());
    entry.extend(certificate);
    entry
}

fn value(count: u32, entries: &[&[u8]]) -> Vec<u8> {
    [&count.to_le_bytes()[..], &entries.concat()].concat()
}

#[test]
fn the_vectors_are_read_and_written_again_byte_for_byte() {
    for (file, names) in [("user-a", &OF_A[..]), ("user-b", &["user-b-1024-internal"])] {
        let published = hex_file(&format!("{file}.mqusersigncerts.hex"));
        let read = read_sign_certificates(&published).unwrap();
        let certificates: Vec<Bytes> = names.iter().map(|name| certificate(name)).collect();
        assert_eq!((&read.certificates, read.damaged), (&certificates, 0), "{file}");

        let mut identifiers = Vec::new();
        let (mut again, mut at) = (None, 4);
        for certificate in &read.certificates {
            let identifier = Guid::from_wire(published[at + 16..at + 32].try_into().unwrap());
            again = Some(add_sign_certificate(again.as_deref(), identifier, certificate).unwrap());
            identifiers.push(at + 16..at + 32);
            at += 36 + certificate.len();
        }
        assert_eq!(again.as_ref(), Some(&published), "{file}");

        // Apart from the generated identifiers, writing the whole list gives the same bytes.
        let mut written = write_sign_certificates(&certificates);
        for identifier in identifiers {
            written[identifier.clone()].copy_from_slice(&published[identifier]);
        }
        assert_eq!(written, published, "{file}");
    }
}

#[test]
fn a_bad_entry_loses_only_itself() {
    let (a, b) = (certificate("user-a-1024-internal"), certificate("user-b-1024-internal"));
    let (entry_a, entry_b) = (entry(&a), entry(&b));
    let (none, junk, longer) = (entry(b""), entry(b"no certificate"), entry(&[&a[..], b"!"].concat()));
    let mut endless = entry(&a);
    endless[32..36].copy_from_slice(&u32::MAX.to_le_bytes());
    let cut = &entry_b[..entry_b.len() - 1];
    for (what, published, expected, damaged) in [
        ("none", value(0, &[]), vec![], 0),
        ("good", value(2, &[&entry_a, &entry_b]), vec![&a, &b], 0),
        ("empty", value(3, &[&entry_a, &none, &entry_b]), vec![&a, &b], 1),
        ("junk", value(3, &[&junk, &entry_a, &entry_b]), vec![&a, &b], 1),
        ("a byte too many", value(2, &[&longer, &entry_b]), vec![&b], 1),
        ("cut", value(2, &[&entry_a, cut]), vec![&a], 1),
        ("a length beyond the end", value(3, &[&entry_b, &endless, &entry_b]), vec![&b], 1),
        ("more said than there are", value(u32::MAX, &[&entry_a]), vec![&a], 1),
        ("fewer said than there are", value(1, &[&entry_a, &entry_b]), vec![&a], 0),
    ] {
        let read = read_sign_certificates(&published).unwrap();
        assert_eq!((read.certificates.iter().collect::<Vec<_>>(), read.damaged), (expected, damaged), "{what}");
    }
    for size in 0..4 {
        let error = read_sign_certificates(&[0; 4][..size]).unwrap_err();
        assert_eq!(error, Malformed::TooShort { value: "MQUSERSIGNCERTS", size, least: 4 });
    }
    assert_eq!(read_sign_certificates(&[]).unwrap_err().to_string(), "MQUSERSIGNCERTS has 0 bytes; the minimum is 4");
}

/// Existing entries are preserved even if damaged, and the added certificate can be found.
#[test]
fn adding_changes_nothing_else() {
    let (a, b) = (certificate("user-a-1024-internal"), certificate("user-b-1024-internal"));
    let identifier = Guid::from_wire([0x11; 16]);
    let add = |value: Option<&[u8]>| add_sign_certificate(value, identifier, &b);
    let (entry_a, entry_b, junk) = (entry(&a), entry(&b), entry(b"junk"));
    assert_eq!(add(None).unwrap(), value(1, &[&entry_b]));
    assert_eq!(add(Some(&value(2, &[&entry_a, &junk]))).unwrap(), value(3, &[&entry_a, &junk, &entry_b]));
    assert_eq!(add(Some(&value(1, &[&entry_a, b"behind"]))).unwrap(), value(2, &[&entry_a, &entry_b]));

    let damaged = Err(Malformed::Damaged { value: "MQUSERSIGNCERTS" });
    assert_eq!(add(Some(&value(2, &[&entry_a, &entry_a[..40]]))), damaged);
    assert_eq!(add(Some(&value(u32::MAX, &[&entry_a]))), damaged);
    assert!(add(Some(&[0; 3])).is_err());
}

#[test]
fn a_user_may_have_hundreds() {
    let one = certificate("user-a-2048-external");
    let many: Vec<Bytes> = (0..500_u32)
        .map(|number| {
            let mut der = one.to_vec();
            let at = der.len() - 4;
            der[at..].copy_from_slice(&number.to_le_bytes());
            der.into()
        })
        .collect();
    let published = write_sign_certificates(&many);
    assert_eq!(published.len(), 4 + 500 * (36 + one.len()));
    let read = read_sign_certificates(&published).unwrap();
    assert_eq!((read.certificates, read.damaged), (many, 0));
}
