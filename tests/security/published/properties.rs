//! Property tests for the keys, certificates and access lists stored in Active Directory.

use std::fs;

use bytes::Bytes;
use mqbridge::internals::directory::PublicKeys;
use mqbridge::internals::directory::published::{
    access_list, read_public_keys, read_sign_certificates, write_public_keys, write_sign_certificates,
};
use mqbridge::internals::security::{Groups, PublicKey};
use msmq::wire::{SenderId, Sid};
use proptest::prelude::*;
use test_support::{corpus, hex};

use crate::harness::oracles::published;

const SIDS: [&str; 3] = ["S-1-5-21-1-2-3-1104", "S-1-5-21-1-2-3-513", "S-1-1-0"];

/// An access control entry: allow or deny, the inherit-only flag, the mask and an index into [`SIDS`].
#[derive(Clone, Copy, Debug)]
struct Ace {
    is_denied: bool,
    is_inherit_only: bool,
    mask: u32,
    who: usize,
}

fn ace() -> impl Strategy<Value = Ace> {
    let mask =
        prop_oneof![Just(0x04_u32), Just(0x0002_0024), Just(0x000F_003F), Just(0x3B), Just(0x000F_0000), Just(0)];
    (any::<bool>(), prop::bool::weighted(0.2), mask, 0..SIDS.len())
        .prop_map(|(is_denied, is_inherit_only, mask, who)| Ace { is_denied, is_inherit_only, mask, who })
}

fn descriptor(aces: &[Ace]) -> Vec<u8> {
    let mut entries = Vec::new();
    for ace in aces {
        let sid: Sid = SIDS[ace.who].parse().unwrap();
        entries.extend([u8::from(ace.is_denied), if ace.is_inherit_only { 0x0A } else { 0 }]);
        entries.extend((8 + sid.as_wire().len() as u16).to_le_bytes());
        entries.extend(ace.mask.to_le_bytes());
        entries.extend(sid.as_wire());
    }
    let mut bytes = vec![1, 0, 0x04, 0x80];
    bytes.extend([0, 0, 0, 20].map(u32::to_le_bytes).as_flattened());
    bytes.extend([2, 0]);
    bytes.extend([8 + entries.len() as u16, aces.len() as u16, 0].map(u16::to_le_bytes).as_flattened());
    bytes.extend(entries);
    bytes
}

/// The access check of MS-DTYP 2.5.3.2, for the one right to write messages.
fn may_send(aces: &[Ace], token: &[usize]) -> bool {
    for ace in aces.iter().filter(|ace| !ace.is_inherit_only && token.contains(&ace.who)) {
        if ace.mask & 0x04 != 0 {
            return !ace.is_denied;
        }
    }
    false
}

proptest! {
    #![proptest_config(test_support::seeds::properties(512))]

    #[test]
    fn arbitrary_values_satisfy_the_invariants(input in prop::collection::vec(any::<u8>(), 0..400)) {
        published::published(&input);
    }

    /// Mutated corpus entries reach deeper code than random bytes.
    #[test]
    fn mutated_corpus_inputs_satisfy_the_invariants(input in corpus::damaged("published")) {
        published::published(&input);
    }

    /// For entries in any order, the result matches the reference access check.
    #[test]
    fn access_lists_match_the_reference_access_check(aces in prop::collection::vec(ace(), 0..8)) {
        let list = access_list(&descriptor(&aces)).unwrap();
        let [user, group] = [SIDS[0], SIDS[1]].map(|text| text.parse::<Sid>().unwrap());
        let sender = SenderId::Sid(user);
        let permit = |sids: &[Sid]| list.permit(&sender, Groups { names: &[], sids }).is_ok();
        prop_assert_eq!(permit(&[group]), may_send(&aces, &[0, 1, 2]), "{}", list);
        prop_assert_eq!(permit(&[]), may_send(&aces, &[0, 2]), "{}", list);
    }

    #[test]
    fn certificates_that_are_written_are_read(
        contents in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..600), 0..20),
    ) {
        let certificates: Vec<Bytes> = contents.into_iter().map(framed).collect();
        let read = read_sign_certificates(&write_sign_certificates(&certificates)).unwrap();
        prop_assert_eq!((read.certificates, read.damaged), (certificates, 0));
    }

    #[test]
    fn keys_that_are_written_are_read(base in key(), enhanced in key(), aes in key()) {
        let keys = PublicKeys { base, enhanced, aes };
        let read = read_public_keys(&write_public_keys(&keys)).unwrap();
        prop_assert_eq!((read.keys, read.unknown, read.damaged), (keys, 0, 0));
    }
}

#[test]
fn the_corpus_satisfies_the_invariants() {
    let corpus = corpus::read("published");
    assert!(corpus.len() > 15);
    for input in corpus {
        published::published(&input);
    }
}

/// Wraps `content` in a DER SEQUENCE.
fn framed(content: Vec<u8>) -> Bytes {
    let size = content.len();
    let mut der = match size {
        0..=0x7F => vec![0x30, size as u8],
        0x80..=0xFF => vec![0x30, 0x81, size as u8],
        _ => vec![0x30, 0x82, (size >> 8) as u8, size as u8],
    };
    der.extend(content);
    der.into()
}

fn key() -> impl Strategy<Value = Option<PublicKey>> {
    let keys = ["qm-local-512", "qm-local-1024", "qm-other-1024", "qm-local-2048"].map(|name| {
        let path = format!("{}/tests/fixtures/vectors/keys/{name}.publickeyblob.hex", env!("CARGO_MANIFEST_DIR"));
        let blob = hex::decode(&fs::read_to_string(path).unwrap());
        PublicKey::from_blob(&blob).unwrap()
    });
    prop::option::of(prop::sample::select(keys.to_vec()))
}
