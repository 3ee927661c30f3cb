//! The server side of NTLM v2 with sealing (MS-NLMP 3.2.5.1, 3.3.2, 3.4). It accepts nothing weaker.

use std::ops::Range;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use md4::Md4;
use md5::{Digest, Md5};
use rc4::{Rc4, StreamCipher};

use super::ndr::{Reader, Writer, from_utf16, utf16};
use super::{Violation, require};

pub(super) const SIGNATURE_LEN: usize = 16;

const MAGIC: &[u8] = b"NTLMSSP\0";
/// Unicode, sign, seal, NTLM, extended session security, 128 bits and key exchange (2.2.2.5).
const REQUIRED_FLAGS: u32 = 0x1 | 0x10 | 0x20 | 0x200 | 0x8_0000 | 0x2000_0000 | 0x4000_0000;
/// Always sign, version and 56 bits.
const OPTIONAL_FLAGS: u32 = 0x8000 | 0x200_0000 | 0x8000_0000;
/// Target name, target is a domain, and target info.
const TARGET_FLAGS: u32 = 0x4 | 0x1_0000 | 0x80_0000;
const CHALLENGE_HEADER_LEN: usize = 56;
const MIC: Range<usize> = 72..88;

const AV_END: u16 = 0;
const AV_FLAGS: u16 = 6;
const AV_TIMESTAMP: u16 = 7;
const AV_TARGET_NAME: u16 = 9;
const AV_FLAG_MIC: u8 = 2;
const SECONDS_FROM_1601_TO_1970: u64 = 11_644_473_600;

type Key = [u8; 16];

/// A login that waits for the client's `AUTHENTICATE_MESSAGE`.
pub(super) struct Challenge {
    negotiate: Vec<u8>,
    pub(super) token: Vec<u8>,
    nonce: [u8; 8],
    pairs: Vec<(u16, Vec<u8>)>,
}

impl Challenge {
    pub(super) fn new(negotiate: &[u8], nonce: [u8; 8], now: Duration) -> Result<Self, Violation> {
        let offered = message(negotiate, 1)?.u32()?;
        require(offered & REQUIRED_FLAGS == REQUIRED_FLAGS, "the NEGOTIATE_MESSAGE lacks a required flag")?;
        let (name, time) = (utf16("CORP"), (now.as_secs() + SECONDS_FROM_1601_TO_1970) * 10_000_000);
        let pairs = vec![
            (2, name.clone()),
            (1, utf16("WIN01")),
            (4, utf16("corp.example")),
            (3, utf16("win01.corp.example")),
            (AV_TIMESTAMP, time.to_le_bytes().to_vec()),
        ];
        let add = |info: Writer, (id, value): &(u16, Vec<u8>)| info.u16(*id).u16(value.len() as u16).bytes(value);
        let info = pairs.iter().fold(Writer::default(), add).u16(AV_END).u16(0).0;
        let (name_len, info_len) = (name.len() as u16, info.len() as u16);
        let token = Writer::default().bytes(MAGIC).u32(2).u16(name_len).u16(name_len).u32(CHALLENGE_HEADER_LEN as u32);
        let token = token.u32(REQUIRED_FLAGS | TARGET_FLAGS | (offered & OPTIONAL_FLAGS)).bytes(&nonce).bytes(&[0; 8]);
        let token = token.u16(info_len).u16(info_len).u32((CHALLENGE_HEADER_LEN + name.len()) as u32);
        let token = token.bytes(&[10, 0, 0x7C, 0x4F, 0, 0, 0, 15]).bytes(&name).bytes(&info).0;
        Ok(Self { negotiate: negotiate.to_vec(), token, nonce, pairs })
    }

    /// Returns `None` if the proof does not match the password.
    pub(super) fn verify(&self, answer: &Authenticate<'_>, password: &str) -> Result<Option<Sealing>, Violation> {
        let (proof, blob) = answer.nt_response.split_at_checked(16).ok_or("the NT response is too short")?;
        let response_key = response_key(password, &answer.user, &answer.domain);
        if hmac(&response_key, &[&self.nonce, blob]) != proof {
            return Ok(None);
        }
        self.check_blob(blob)?;
        let mut session_key: Key = answer.session_key.try_into().map_err(|_| "the session key is not 16 bytes")?;
        rc4(&hmac(&response_key, &[proof])).apply_keystream(&mut session_key);
        let (before, mic, after) = (&answer.token[..MIC.start], &answer.token[MIC], &answer.token[MIC.end..]);
        let expected = hmac(&session_key, &[&self.negotiate, &self.token, before, &[0; 16], after]);
        require(expected == mic, "the MIC is wrong")?;
        Ok(Some(Sealing::new(&session_key)))
    }

    /// Checks an `NTLMv2_CLIENT_CHALLENGE` (2.2.2.7) against the client's duties in 3.1.5.1.2.
    fn check_blob(&self, blob: &[u8]) -> Result<(), Violation> {
        let mut blob = Reader::new(blob);
        require(blob.bytes(8)? == [1, 1, 0, 0, 0, 0, 0, 0], "not an NTLMv2 response")?;
        let (time, _nonce_and_reserved) = (blob.bytes(8)?.to_vec(), blob.bytes(12)?);
        require(self.pairs.contains(&(AV_TIMESTAMP, time)), "the response does not use the server's time")?;
        let mut pairs = Vec::new();
        while let (id @ 1.., length) = (blob.u16()?, blob.u16()?) {
            pairs.push((id, blob.bytes(length.into())?.to_vec()));
        }
        require(self.pairs.iter().all(|pair| pairs.contains(pair)), "the response lacks a pair of the challenge")?;
        let first_byte = |wanted| pairs.iter().find(|(id, _)| *id == wanted).and_then(|(_, value)| value.first());
        require(first_byte(AV_FLAGS).is_some_and(|flags| flags & AV_FLAG_MIC != 0), "the response announces no MIC")?;
        require(first_byte(AV_TARGET_NAME).is_some(), "the response has no target name")
    }
}

/// An `AUTHENTICATE_MESSAGE` (2.2.1.3).
pub(super) struct Authenticate<'a> {
    pub(super) user: String,
    pub(super) domain: String,
    nt_response: &'a [u8],
    session_key: &'a [u8],
    token: &'a [u8],
}

impl<'a> Authenticate<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Result<Self, Violation> {
        require(token.len() >= MIC.end, "the AUTHENTICATE_MESSAGE has no room for a MIC")?;
        let mut header = message(token, 3)?;
        let mut field = || -> Result<&'a [u8], Violation> {
            let (length, _, offset) = (usize::from(header.u16()?), header.u16()?, header.u32()? as usize);
            require(length == 0 || offset >= MIC.end, "a field overlaps the header")?;
            Ok(token.get(offset..offset + length).ok_or("a field lies outside the token")?)
        };
        let (lm_response, nt_response, domain, user) = (field()?, field()?, field()?, field()?);
        let (_workstation, session_key) = (field()?, field()?);
        require(lm_response.iter().all(|byte| *byte == 0), "an LM response, although the challenge has a time")?;
        require(header.u32()? & REQUIRED_FLAGS == REQUIRED_FLAGS, "the AUTHENTICATE_MESSAGE lacks a required flag")?;
        Ok(Self { user: from_utf16(user)?, domain: from_utf16(domain)?, nt_response, session_key, token })
    }
}

/// Checks the start of a token, and returns a reader for the rest.
fn message(token: &[u8], kind: u32) -> Result<Reader<'_>, Violation> {
    let mut reader = Reader::new(token);
    require(reader.bytes(MAGIC.len())? == MAGIC && reader.u32()? == kind, "not the expected NTLM message")?;
    Ok(reader)
}

/// The keys and counters of a connection. A signature covers all of `signed`; only its part `body` is encrypted.
pub(super) struct Sealing {
    incoming: Direction,
    outgoing: Direction,
}

impl Sealing {
    pub(super) fn new(session_key: &Key) -> Self {
        Self {
            incoming: Direction::new(session_key, "client-to-server"),
            outgoing: Direction::new(session_key, "server-to-client"),
        }
    }

    pub(super) fn seal(&mut self, signed: &mut [u8], body: Range<usize>) -> Vec<u8> {
        let checksum = self.outgoing.checksum(signed);
        self.outgoing.stream.apply_keystream(&mut signed[body]);
        self.outgoing.signature(checksum)
    }

    pub(super) fn unseal(&mut self, signed: &mut [u8], body: Range<usize>, signature: &[u8]) -> Result<(), Violation> {
        self.incoming.stream.apply_keystream(&mut signed[body]);
        let checksum = self.incoming.checksum(signed);
        require(self.incoming.signature(checksum) == signature, "a signature is wrong")
    }
}

struct Direction {
    signing_key: Key,
    stream: Rc4,
    sequence: u32,
}

impl Direction {
    fn new(session_key: &Key, name: &str) -> Self {
        let derive = |purpose: &str| -> Key {
            let constant = format!("session key to {name} {purpose} key magic constant\0");
            Md5::new().chain_update(session_key).chain_update(constant).finalize().into()
        };
        Self { signing_key: derive("signing"), stream: rc4(&derive("sealing")), sequence: 0 }
    }

    fn checksum(&self, clear: &[u8]) -> [u8; 8] {
        *hmac(&self.signing_key, &[&self.sequence.to_le_bytes(), clear]).first_chunk().unwrap()
    }

    fn signature(&mut self, mut checksum: [u8; 8]) -> Vec<u8> {
        self.stream.apply_keystream(&mut checksum);
        let signature = Writer::default().u32(1).bytes(&checksum).u32(self.sequence).0;
        self.sequence = self.sequence.wrapping_add(1);
        signature
    }
}

/// `NTOWFv2` of 3.3.2.
pub(super) fn response_key(password: &str, user: &str, domain: &str) -> Key {
    hmac(&Md4::digest(utf16(password)).into(), &[&utf16(&user.to_uppercase()), &utf16(domain)])
}

fn hmac(key: &Key, parts: &[&[u8]]) -> Key {
    parts.iter().fold(Hmac::<Md5>::new_from_slice(key).unwrap(), Mac::chain_update).finalize().into_bytes().into()
}

fn rc4(key: &Key) -> Rc4 {
    Rc4::new_from_slice(key).unwrap()
}
