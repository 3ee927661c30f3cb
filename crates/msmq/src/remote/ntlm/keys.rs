//! The keys and responses of NTLM version 2 (MS-NLMP 3.3.2, 3.4.5).

use hmac::{Hmac, KeyInit, Mac};
use md4::Md4;
use md5::{Digest, Md5};
use rc4::{Rc4, StreamCipher};
use zeroize::Zeroizing;

use crate::remote::ndr::utf16;

pub(super) type Key = Zeroizing<[u8; 16]>;

/// `NTOWFv2`.
pub(super) fn response_key(password: &str, user: &str, domain: &str) -> Key {
    let hash = Zeroizing::new(Md4::digest(Zeroizing::new(utf16(password))).into());
    hmac(&hash, &[&utf16(&user.chars().map(upper_case).collect::<String>()), &utf16(domain)])
}

/// Upper-cases as Windows does: one UTF-16 unit for one, and only between letters that map to each other. So `ß`, `µ`,
/// `ı` and everything outside the Basic Multilingual Plane stay as they are.
pub(super) fn upper_case(letter: char) -> char {
    // Windows' table is older than the capitals of Georgian.
    if letter.len_utf16() > 1 || ('\u{10D0}'..='\u{10FF}').contains(&letter) {
        return letter;
    }
    let mut upper = letter.to_uppercase();
    match (upper.next(), upper.next()) {
        (Some(upper), None) if upper.to_lowercase().eq([letter]) => upper,
        _ => letter,
    }
}

/// The part of the NT response that follows the proof; `temp` in the specification.
pub(super) fn client_blob(time: [u8; 8], client_challenge: [u8; 8], target_info: &[u8]) -> Vec<u8> {
    [&[1, 1, 0, 0, 0, 0, 0, 0][..], &time, &client_challenge, &[0; 4], target_info, &[0; 4]].concat()
}

pub(super) fn lm_response(response_key: &Key, server_challenge: [u8; 8], client_challenge: [u8; 8]) -> Vec<u8> {
    [&hmac(response_key, &[&server_challenge, &client_challenge])[..], &client_challenge].concat()
}

/// `EncryptedRandomSessionKey`. With version 2, the key exchange key is the session base key.
pub(super) fn encrypt_key(session_base_key: &Key, session_key: &Key) -> [u8; 16] {
    let mut encrypted = **session_key;
    rc4(session_base_key).apply_keystream(&mut encrypted);
    encrypted
}

/// `SIGNKEY` or `SEALKEY`, for a `purpose` such as "client-to-server signing".
pub(super) fn derive(session_key: &Key, purpose: &str) -> Key {
    let constant = format!("session key to {purpose} key magic constant\0");
    Zeroizing::new(Md5::new().chain_update(session_key).chain_update(constant).finalize().into())
}

/// HMAC-MD5 over the concatenation of `parts`.
pub(super) fn hmac(key: &Key, parts: &[&[u8]]) -> Key {
    // HMAC pads its key with zeros to one block. Doing it here avoids the constructor that can fail.
    let mut block = Zeroizing::new([0; 64]);
    block[..16].copy_from_slice(&**key);
    let mut mac = <Hmac<Md5> as KeyInit>::new((&*block).into());
    for part in parts {
        mac.update(part);
    }
    Zeroizing::new(mac.finalize().into_bytes().into())
}

pub(super) fn rc4(key: &Key) -> Rc4 {
    // RC4 repeats its key, so this equals the key of 16 bytes and avoids the constructor that can fail.
    let doubled = Zeroizing::new(std::array::from_fn::<u8, 32, _>(|at| key[at % 16]));
    Rc4::new((&*doubled).into())
}
