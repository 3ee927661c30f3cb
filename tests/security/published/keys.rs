//! Reading and writing the `MQDSPUBLICKEYS` structure.

use mqbridge::internals::directory::PublicKeys;
use mqbridge::internals::directory::published::{Malformed, read_public_keys, write_public_keys};
use mqbridge::internals::security::{Provider, PublicKey};

use super::hex_file;

fn key(name: &str) -> PublicKey {
    PublicKey::from_blob(&hex_file(&format!("{name}.publickeyblob.hex"))).unwrap()
}

fn entry(provider: &str, blob: &[u8]) -> Vec<u8> {
    let name: Vec<u8> = provider.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect();
    let mut entry = (blob.len() as u32).to_le_bytes().to_vec();
    entry.extend((name.len() as u32).to_le_bytes());
    entry.extend(1_u32.to_le_bytes());
    entry.extend(name);
    entry.extend(blob);
    entry
}

fn value(count: u32, entries: &[&[u8]]) -> Vec<u8> {
    let entries = entries.concat();
    let size = 8 + entries.len() as u32;
    [&size.to_le_bytes()[..], &count.to_le_bytes(), &entries].concat()
}

#[test]
fn the_vectors_are_read_and_written_again_byte_for_byte() {
    let local = PublicKeys {
        base: Some(key("qm-local-512")),
        enhanced: Some(key("qm-local-1024")),
        aes: Some(key("qm-local-2048")),
    };
    for (file, keys) in [("qm-local", local), ("qm-other", PublicKeys::all(key("qm-other-1024")))] {
        let published = hex_file(&format!("{file}.mqdspublickeys.hex"));
        let read = read_public_keys(&published).unwrap();
        assert_eq!((&read.keys, read.unknown, read.damaged), (&keys, 0, 0), "{file}");
        assert_eq!(write_public_keys(&keys), published, "{file}");
    }
}

#[test]
fn a_bad_key_loses_only_itself() {
    let (first, second) = (key("qm-local-1024"), key("qm-other-1024"));
    let (blob, other) = (first.to_blob(), second.to_blob());
    let [base, enhanced, aes] = Provider::ALL.map(|provider| entry(provider.name(), &blob));
    let upper_case = entry(&Provider::Base.name().to_uppercase(), &blob);
    let (strange, nameless) = (entry("Contoso Provider", &blob), entry("", &blob));
    let junk = entry(Provider::Base.name(), b"junk");
    let again = entry(Provider::Base.name(), &other);
    let mut endless = enhanced.clone();
    endless[..4].copy_from_slice(&u32::MAX.to_le_bytes());
    let mut odd = enhanced.clone();
    odd[4..8].copy_from_slice(&3_u32.to_le_bytes());
    for (what, published, expected, unknown, damaged) in [
        ("none", value(0, &[]), "", 0, 0),
        ("all, in another order", value(3, &[&aes, &base, &enhanced]), "base enhanced aes", 0, 0),
        ("capitals", value(1, &[&upper_case]), "base", 0, 0),
        ("a provider of others", value(2, &[&strange, &aes]), "aes", 1, 0),
        ("no provider", value(2, &[&nameless, &aes]), "aes", 1, 0),
        ("junk", value(2, &[&junk, &aes]), "aes", 0, 1),
        ("junk, then a key", value(2, &[&junk, &base]), "base", 0, 1),
        ("two of a provider", value(3, &[&base, &again, &aes]), "base aes", 0, 1),
        ("cut", value(2, &[&base, &aes[..aes.len() - 1]]), "base", 0, 1),
        ("a length beyond the end", value(3, &[&base, &endless, &aes]), "base", 0, 1),
        ("half a character", value(1, &[&odd]), "", 1, 0),
        ("more said than there are", value(u32::MAX, &[&base]), "base", 0, 1),
        ("bytes behind", [value(1, &[&base]), aes.clone()].concat(), "base", 0, 0),
        ("bytes behind that are counted", [value(2, &[&base]), aes.clone()].concat(), "base", 0, 1),
    ] {
        let read = read_public_keys(&published).unwrap();
        let names: Vec<_> = read.keys.named().map(|(name, _)| name).collect();
        assert_eq!((names.join(" ").as_str(), read.unknown, read.damaged), (expected, unknown, damaged), "{what}");
        assert!(read.keys.named().all(|(_, key)| key == &first), "{what}");
    }
    let mut longer = value(1, &[&base]);
    longer[..4].copy_from_slice(&u32::MAX.to_le_bytes());
    assert!(read_public_keys(&longer).unwrap().keys.base.is_some(), "it says more than there is");
}

#[test]
fn a_value_without_a_header_is_refused() {
    for size in 0..8 {
        let error = read_public_keys(&[0; 8][..size]).unwrap_err();
        assert_eq!(error, Malformed::TooShort { value: "MQDSPUBLICKEYS", size, least: 8 });
    }
    let error = read_public_keys(&[7, 0, 0, 0, 0, 0, 0, 0]).unwrap_err();
    assert_eq!(error.to_string(), "MQDSPUBLICKEYS declares a length of 7 bytes; the minimum is 8");
}
