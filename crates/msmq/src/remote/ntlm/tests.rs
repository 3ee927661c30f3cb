use std::time::Duration;

use zeroize::Zeroizing;

use super::keys::{self, Key};
use super::messages::{self, Authenticate};
use super::{Ntlm, SecurityContext, SecurityError};
use crate::remote::Fragment;
use crate::remote::ndr::utf16;
use crate::remote::tests::script::{CHALLENGE, changed, hex, ntlm};

const NAMES: &str = "02000c00 44006f006d00610069006e00 01000c00 530065007200760065007200";
const SERVER_CHALLENGE: [u8; 8] = [0x01, 0x23, 0x45, 0x67, 0x89, 0xAB, 0xCD, 0xEF];
const LM_RESPONSE: &str = "86c35097ac9cec102554764a57cccc19 aaaaaaaaaaaaaaaa";

fn session_key() -> Key {
    Zeroizing::new([0x55; 16])
}

fn logged_in() -> Ntlm {
    let mut ntlm = ntlm();
    ntlm.last_token(&hex(CHALLENGE)).unwrap();
    ntlm
}

fn challenge_with(pairs: &str) -> Vec<u8> {
    let pairs = hex(pairs);
    let size = (pairs.len() as u16).to_le_bytes();
    changed([&hex(CHALLENGE)[..68], &pairs].concat(), 40, &[size, size].concat())
}

/// Returns the LM response, NT response, domain, user, workstation and key of an `AUTHENTICATE_MESSAGE`.
fn fields(message: &[u8]) -> [&[u8]; 6] {
    let number = |at: usize| usize::from(u16::from_le_bytes([message[at], message[at + 1]]));
    [12, 20, 28, 36, 44, 52].map(|at| &message[number(at + 4)..][..number(at)])
}

fn whole(body: &mut [u8]) -> Fragment<'_> {
    Fragment { header: &[], body, trailer: &[], signs_header: true }
}

#[test]
fn the_keys_and_responses_are_those_of_ms_nlmp_4_2_4() {
    let key = keys::response_key("Password", "User", "Domain");
    assert_eq!(key[..], hex("0c868a403bfd7a93a3001ef22ef02e3f"));
    let blob = keys::client_blob([0; 8], [0xAA; 8], &hex(&format!("{NAMES} 00000000")));
    assert_eq!(blob, hex(&format!("01010000 00000000 0000000000000000 aaaaaaaaaaaaaaaa 00000000 {NAMES} {:016}", 0)));
    assert_eq!(keys::lm_response(&key, SERVER_CHALLENGE, [0xAA; 8]), hex(LM_RESPONSE));
    let proof = keys::hmac(&key, &[&SERVER_CHALLENGE, &blob]);
    assert_eq!(proof[..], hex("68cd0ab851e51c96aabc927bebef6a1c"));
    let base_key = keys::hmac(&key, &[&*proof]);
    assert_eq!(base_key[..], hex("8de40ccadbc14a82f15cb0ad0de95ca3"));
    let encrypted_key = keys::encrypt_key(&base_key, &session_key());
    assert_eq!(encrypted_key[..], hex("c5dad2544fc9799094ce1ce90bc9d03e"));
    assert_eq!(keys::derive(&session_key(), "client-to-server sealing")[..], hex("59f600973cc4960a25480a7c196e4c58"));
    let signing_key = keys::derive(&session_key(), "client-to-server signing");
    assert_eq!(signing_key[..], hex("4788dc861b4782f35d43fd98fe1a2d39"));
    assert_eq!(keys::hmac(&signing_key, &[&[0; 4], &utf16("Plaintext")])[..8], hex("70352851f2564309"));

    // The specification's message has no MIC and another order in its payload, so its fields are compared.
    let theirs = hex(&format!(
        "4e544c4d53535000 03000000 180018006c000000 5400540084000000 0c000c0048000000 0800080054000000
         100010005c000000 10001000d8000000 358288e2 0501280a0000000f 44006f006d00610069006e00 5500730065007200
         43004f004d0050005500540045005200 {LM_RESPONSE} 68cd0ab851e51c96aabc927bebef6a1c 0101000000000000
         0000000000000000 aaaaaaaaaaaaaaaa 00000000 {NAMES} 0000000000000000 c5dad2544fc9799094ce1ce90bc9d03e"
    ));
    let ours = Authenticate {
        flags: 0xE28A_8233,
        lm_response: &hex(LM_RESPONSE),
        nt_response: &[&proof[..], &blob].concat(),
        domain: "Domain",
        user: "User",
        workstation: "COMPUTER",
        encrypted_key: &encrypted_key,
    };
    let ours = ours.encode().unwrap();
    assert_eq!((&ours[..12], fields(&ours)), (&theirs[..12], fields(&theirs)));
    assert_eq!(ours[60..64], hex("35828862"), "the specification's flags without 56-bit keys");
}

#[test]
fn the_sealed_message_is_that_of_ms_nlmp_4_2_4_4() {
    let mut body = utf16("Plaintext");
    let signature = logged_in().seal(whole(&mut body)).unwrap();
    assert_eq!(body, hex("54e50165bf1936dc996020c1811b0f06fb5f"));
    assert_eq!(signature, hex("01000000 7fb38ec5c55d4976 00000000"));
}

/// The specification has no example for this direction. These bytes were computed with OpenSSL's RC4 and HMAC.
#[test]
fn the_servers_fragments_are_verified_in_sequence_with_header_and_trailer() {
    let first = hex("6868 27666ec034c8 7474 01000000 5c6d806129474cd3 00000000");
    let second = hex("6868 4d498aa771f9 7474 01000000 3bb274ce6defd6d5 01000000");
    let unseal = |ntlm: &mut Ntlm, mut pdu: Vec<u8>| {
        let (header, rest) = pdu.split_at_mut(2);
        let (body, rest) = rest.split_at_mut(6);
        let (trailer, signature) = rest.split_at(2);
        ntlm.unseal(Fragment { header, body, trailer, signs_header: false }, signature).map(|()| body.to_vec())
    };
    let mut ntlm = logged_in();
    ntlm.seal(whole(&mut [0; 16])).unwrap();
    assert_eq!(unseal(&mut ntlm, first.clone()).unwrap(), b"answer");
    assert_eq!(unseal(&mut ntlm, second.clone()).unwrap(), b"answer");
    assert!(unseal(&mut ntlm, second.clone()).is_err(), "repeated");
    assert!(unseal(&mut logged_in(), second).is_err(), "out of sequence");
    for (at, byte) in first.iter().enumerate() {
        assert!(unseal(&mut logged_in(), changed(first.clone(), at, &[byte ^ 1])).is_err(), "{at}");
        assert!(at < 10 || unseal(&mut logged_in(), first[..at].to_vec()).is_err(), "a signature cut at {at}");
    }
}

#[test]
fn the_last_token_has_the_servers_time_the_target_and_a_mic() {
    // The server's own target name must not be repeated.
    let challenge =
        challenge_with(&format!("{NAMES} 06000400 01000000 09000200 7800 07000800 0102030405060708 00000000"));
    let mut ntlm = ntlm();
    let negotiate = ntlm.first_token().unwrap();
    let message = ntlm.last_token(&challenge).unwrap();
    let [lm_response, nt_response, .., encrypted_key] = fields(&message);
    assert_eq!(lm_response, [0; 24]);
    let blob = hex(&format!(
        "0101000000000000 0102030405060708 aaaaaaaaaaaaaaaa 00000000 {NAMES} 07000800 0102030405060708
         06000400 03000000 0a001000 {:032} 09001600 68006f00730074002f00530065007200760065007200 00000000 00000000",
        0
    ));
    let key = keys::response_key("Password", "User", "Domain");
    let proof = keys::hmac(&key, &[&SERVER_CHALLENGE, &blob]);
    assert_eq!(nt_response, [&proof[..], &blob].concat());
    assert_eq!(encrypted_key, keys::encrypt_key(&keys::hmac(&key, &[&*proof]), &session_key()));
    let mic = keys::hmac(&session_key(), &[&negotiate, &challenge, &changed(message.clone(), 72, &[0; 16])]);
    assert_eq!(message[72..88], *mic);
    assert!(ntlm.last_token(&challenge).is_err(), "the random bytes were used twice");
}

#[test]
fn without_the_servers_time_the_clients_is_sent_and_the_mic_stays() {
    let message = ntlm().last_token(&hex(CHALLENGE)).unwrap();
    let [lm_response, nt_response, ..] = fields(&message);
    assert_eq!(lm_response, hex(LM_RESPONSE));
    assert_eq!(nt_response[24..32], 116_444_736_000_000_000_u64.to_le_bytes(), "1970 as a FILETIME");
    assert_eq!(nt_response[76..84], hex("06000400 02000000"));
    assert_ne!(message[messages::MIC], [0; 16]);
}

#[test]
fn a_server_that_offers_less_gets_no_response() {
    for (flag, name) in [
        (0x01, "Unicode"),
        (0x10, "signing"),
        (0x20, "sealing"),
        (0x8_0000, "extended session security"),
        (0x2000_0000, "128-bit keys"),
        (0x4000_0000_u32, "key exchange"),
    ] {
        let mut ntlm = ntlm();
        let result = ntlm.last_token(&changed(hex(CHALLENGE), 20, &(0xE28A_8233 & !flag).to_le_bytes()));
        assert_eq!(result, Err(SecurityError::Unavailable(format!("the server offers NTLM without {name}"))));
        assert!(ntlm.seal(whole(&mut [0; 16])).is_err());
    }
}

#[test]
fn a_malformed_challenge_gets_no_response() {
    let valid = hex(CHALLENGE);
    let cut = (0..valid.len()).map(|size| valid[..size].to_vec());
    let others = [
        changed(valid.clone(), 8, &[3]),
        changed(valid.clone(), 40, &[0; 4]),
        changed(valid.clone(), 44, &[0xFF; 4]),
        challenge_with(NAMES),
        challenge_with("01000200 7800 00000000"),
        challenge_with(&format!("{NAMES} 07000100 00 00000000")),
        challenge_with(&format!("{NAMES} 0500d0ff {} 00000000", "00".repeat(0xFFD0))),
    ];
    for challenge in cut.chain(others) {
        assert!(matches!(ntlm().last_token(&challenge), Err(SecurityError::Unavailable(_))), "{challenge:02x?}");
    }
}

#[test]
fn the_three_forms_of_a_user_name_are_sent_as_windows_sends_them() {
    for (account, domain, user) in
        [(r"KÖLN\jürgen", "KÖLN", "jürgen"), ("a@b.example", "", "a@b.example"), ("a", "", "a")]
    {
        let mut ntlm = Ntlm::new(account, "hunter2", "bridge", "win01", [1; 24], Duration::MAX);
        assert_eq!(format!("{ntlm:?}"), format!("Ntlm {{ domain: {domain:?}, user: {user:?}, .. }}"));
        assert_eq!(fields(&ntlm.last_token(&hex(CHALLENGE)).unwrap())[2..5], [domain, user, "bridge"].map(utf16));
    }
}

#[test]
fn a_user_name_is_upper_cased_one_unit_at_a_time() {
    let upper = |name: &str| name.chars().map(keys::upper_case).collect::<String>();
    assert_eq!(upper("jürgen-ÿłжσ"), "JÜRGEN-ŸŁЖΣ");
    assert_eq!(upper("ßµıſﬁა𐐨"), "ßµıſﬁა𐐨");
    // Computed with OpenSSL from the name `JÜRGEN.WEIß`.
    assert_eq!(keys::response_key("pä€😀", "jürgen.weiß", "Köln")[..], hex("4c4b5ea816a249aa0903d4ad1c6172d2"));
}
