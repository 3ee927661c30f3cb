use std::time::{Duration, UNIX_EPOCH};

use msmq::remote::{Fragment, SecurityContext};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use rasn_kerberos::{Authenticator, EncApRepPart};
use rskrb5::{ap_rep, ap_req};

use super::messages::{PEERS_TIME, der, error, ticket};
use super::*;
use crate::context::Context;
use crate::wrap::{Direction, Sender};

const SERVERS_SEQUENCE: u32 = 77;
const BODY: [u8; 32] = [7; 32];

/// Starts a login, `after` the peer's time.
fn started(after: Duration) -> (Context, Authenticator) {
    let ticket = ticket();
    let mut context = Context::new(&ticket, "win01".to_owned(), UNIX_EPOCH + PEERS_TIME + after).unwrap();
    let request = ap_req::decode_ap_req(&context.first_token().unwrap()).unwrap();
    (context, ap_req::decrypt_ap_req_authenticator(&request, &ticket.session_key, 11).unwrap())
}

fn reply(authenticator: &Authenticator, key: &EncryptionKey) -> Vec<u8> {
    let (ctime, cusec) = (authenticator.ctime.clone(), authenticator.cusec.clone());
    let part = EncApRepPart { ctime, cusec, subkey: None, seq_number: Some(SERVERS_SEQUENCE) };
    ap_rep::encode_build_ap_rep(&part, key, None).unwrap()
}

/// Returns a complete context, and the sending side of a server that has chosen no key of its own.
fn established() -> (Context, Direction) {
    let (mut context, authenticator) = started(Duration::from_nanos(1_234_567));
    context.last_token(&reply(&authenticator, &key(AES256, 1))).unwrap();
    let subkey = EncryptionKey { etype: AES256, value: authenticator.subkey.unwrap().value.to_vec() };
    (context, Direction::new(Sender::Acceptor, &subkey, false, SERVERS_SEQUENCE).unwrap())
}

/// Splits a PDU into a header of 24 bytes, the body, a trailer of 8, and the signature.
fn parts(pdu: &mut [u8]) -> (Fragment<'_>, &[u8]) {
    let (header, rest) = pdu.split_at_mut(24);
    let (body, rest) = rest.split_at_mut(BODY.len());
    let (trailer, signature) = rest.split_at(8);
    (Fragment { header, body, trailer, signs_header: true }, signature)
}

fn sealed(seal: impl FnOnce(Fragment<'_>) -> Result<Vec<u8>, SecurityError>) -> Vec<u8> {
    let mut pdu = [&[1; 24][..], &BODY, &[2; 8]].concat();
    let signature = seal(parts(&mut pdu).0).unwrap();
    [pdu, signature].concat()
}

fn unseal(context: &mut Context, pdu: &[u8]) -> Result<Vec<u8>, SecurityError> {
    let mut pdu = pdu.to_vec();
    let (fragment, signature) = parts(&mut pdu);
    context.unseal(fragment, signature)?;
    Ok(parts(&mut pdu).0.body.to_vec())
}

#[test]
fn a_server_that_does_not_prove_its_identity_gets_no_call() {
    let (mut context, authenticator) = started(Duration::ZERO);
    let (_, other_login) = started(Duration::from_micros(1));
    assert_unavailable(context.last_token(&[]), "does not offer mutual authentication");
    for answer in [reply(&authenticator, &key(AES256, 2)), reply(&other_login, &key(AES256, 1)), b"NTLMSSP\0".to_vec()]
    {
        assert!(matches!(context.last_token(&answer), Err(SecurityError::Signature(_))));
    }
    assert_unavailable(context.seal(parts(&mut [0; 64]).0), "not complete");
}

#[test]
fn a_rejected_ticket_is_explained_with_and_without_gss_framing() {
    let (mut context, _) = started(Duration::from_secs(400));
    assert_unavailable(context.last_token(&error(37)), "this machine and win01 differ by 400 s");
    let oid = der(6, b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
    let framed = der(0x60, &[oid, vec![3, 0], error(41)].concat());
    assert_unavailable(context.last_token(&framed), "setspn -Q host/win01");
}

#[test]
fn a_change_to_any_byte_of_a_fragment_is_refused() {
    let (mut context, mut server) = established();
    let pdu = sealed(|fragment| server.seal(fragment, [3; 16]));
    for position in 0..pdu.len() {
        let mut changed = pdu.clone();
        changed[position] ^= 2;
        assert!(matches!(unseal(&mut context, &changed), Err(SecurityError::Signature(_))), "{position}");
    }
    assert_eq!(unseal(&mut context, &pdu).unwrap(), BODY);
}

#[test]
fn skipped_repeated_and_reflected_fragments_are_refused() {
    let (mut context, mut server) = established();
    let [first, second] = [(); 2].map(|()| sealed(|fragment| server.seal(fragment, [3; 16])));
    let own = sealed(|fragment| context.seal(fragment));
    assert_eq!(own.len(), 64 + context.signature_len());
    assert!(unseal(&mut context, &own).is_err());
    assert!(unseal(&mut context, &second).is_err());
    unseal(&mut context, &first).unwrap();
    assert!(unseal(&mut context, &first).is_err());
    // The number in the clear header is not covered by the checksum.
    let mut renumbered = first;
    renumbered[64..80].copy_from_slice(&second[64..80]);
    assert!(unseal(&mut context, &renumbered).is_err());
    unseal(&mut context, &second).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1801), ..ProptestConfig::default() })]

    #[test]
    fn damaged_tokens_cause_no_panic(position: usize, byte: u8, length in 0_usize..200) {
        let (mut context, authenticator) = started(Duration::ZERO);
        let (mut complete, mut server) = established();
        let damage = |mut token: Vec<u8>| {
            let position = position % token.len();
            token[position] = byte;
            token
        };
        for token in [error(37), reply(&authenticator, &key(AES256, 2))] {
            prop_assert!(context.last_token(&token[..length.min(token.len())]).is_err());
            prop_assert!(context.last_token(&damage(token)).is_err());
        }
        let mut pdu = damage(sealed(|fragment| server.seal(fragment, [3; 16])));
        pdu.resize(64 + length + usize::from(length >= 76), byte);
        prop_assert!(unseal(&mut complete, &pdu).is_err());
    }
}

#[test]
fn no_input_of_the_fuzz_corpus_is_accepted() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/kerberos")).unwrap();
    let accepted: Vec<_> = folder.map(|file| crate::accepts(&std::fs::read(file.unwrap().path()).unwrap())).collect();
    assert!(!accepted.is_empty() && !accepted.contains(&true), "{accepted:?}");
}
