//! The three messages of a login (MS-NLMP 2.2.1).

use std::ops::Range;

use bytes::BufMut;

use crate::remote::ndr::{Reader, utf16};
use crate::remote::{RpcError, SecurityError};

const SIGNATURE: &[u8; 8] = b"NTLMSSP\0";
/// Version 6.1, build 7601, revision 15. Servers only log it, but expect the field before the MIC.
const VERSION: [u8; 8] = [6, 1, 0xB1, 0x1D, 0, 0, 0, 15];
/// The place of the MIC in the `AUTHENTICATE_MESSAGE`. The payload follows it.
pub(super) const MIC: Range<usize> = 72..88;

/// The flags that the server must accept (MS-NLMP 2.2.2.5).
const REQUIRED: [(u32, &str); 6] = [
    (0x0000_0001, "Unicode"),
    (0x0000_0010, "signing"),
    (0x0000_0020, "sealing"),
    (0x0008_0000, "extended session security"),
    (0x2000_0000, "128-bit keys"),
    (0x4000_0000, "key exchange"),
];
/// `REQUEST_TARGET`, `NEGOTIATE_NTLM`, `NEGOTIATE_ALWAYS_SIGN` and `NEGOTIATE_VERSION`.
const ALSO_OFFERED: u32 = 0x0000_0004 | 0x0000_0200 | 0x0000_8000 | 0x0200_0000;
const NEGOTIATE_TARGET_INFO: u32 = 0x0080_0000;

// The ids of attribute-value pairs (MS-NLMP 2.2.2.1).
const AV_EOL: u16 = 0;
const AV_NB_COMPUTER_NAME: u16 = 1;
const AV_NB_DOMAIN_NAME: u16 = 2;
const AV_FLAGS: u16 = 6;
const AV_TIMESTAMP: u16 = 7;
const AV_TARGET_NAME: u16 = 9;
const AV_CHANNEL_BINDINGS: u16 = 10;
/// The bit of `AV_FLAGS` that announces the MIC.
const HAS_MIC: u32 = 2;

fn offered() -> u32 {
    REQUIRED.iter().fold(ALSO_OFFERED, |flags, (flag, _)| flags | flag)
}

/// Returns the `NEGOTIATE_MESSAGE`.
pub(super) fn negotiate() -> Vec<u8> {
    let no_domain_or_workstation = [0; 16];
    [&SIGNATURE[..], &1_u32.to_le_bytes(), &offered().to_le_bytes(), &no_domain_or_workstation, &VERSION].concat()
}

/// A `CHALLENGE_MESSAGE` that offers enough security.
pub(super) struct Challenge<'a> {
    pub(super) flags: u32,
    pub(super) nonce: [u8; 8],
    /// The server's time as a `FILETIME`.
    pub(super) time: Option<[u8; 8]>,
    av_flags: u32,
    /// The pairs that the client repeats.
    pairs: Vec<(u16, &'a [u8])>,
}

impl<'a> Challenge<'a> {
    pub(super) fn decode(message: &'a [u8]) -> Result<Self, SecurityError> {
        let unavailable = |why: String| Err(SecurityError::Unavailable(why));
        let challenge = match Self::parse(message) {
            Ok(challenge) => challenge,
            Err(error) => return unavailable(format!("the server's NTLM challenge is a {error}")),
        };
        let missing = REQUIRED.iter().filter(|(flag, _)| challenge.flags & flag == 0);
        let missing: Vec<_> = missing.map(|(_, name)| *name).collect();
        if !missing.is_empty() {
            return unavailable(format!("the server offers NTLM without {}", missing.join(", ")));
        }
        // MS-NLMP 3.1.5.1.2 demands both when messages are sealed.
        let has = |wanted| challenge.pairs.iter().any(|(id, _)| *id == wanted);
        if !has(AV_NB_COMPUTER_NAME) || !has(AV_NB_DOMAIN_NAME) {
            return unavailable("the server's NTLM challenge lacks its computer or domain name".to_owned());
        }
        Ok(challenge)
    }

    fn parse(message: &'a [u8]) -> Result<Self, RpcError> {
        let mut reader = Reader::new(message);
        if reader.array("its type")? != *SIGNATURE || reader.u32("its type")? != 2 {
            return Err(RpcError::Malformed("it has another signature or type"));
        }
        reader.bytes(8, "the target name")?;
        let flags = reader.u32("the flags")?;
        let nonce = reader.array("the server challenge")?;
        reader.bytes(8, "the reserved field")?;
        let (size, offset) = (reader.u16("the target info")?, reader.u32("the target info")?);
        let mut challenge = Self { flags, nonce, time: None, av_flags: 0, pairs: Vec::new() };
        if size == 0 {
            return Ok(challenge);
        }
        let mut reader = Reader::new(message);
        reader.bytes(offset as usize, "the target info")?;
        let mut reader = Reader::new(reader.bytes(size.into(), "the target info")?);
        loop {
            // Pairs are not aligned.
            let id = u16::from_le_bytes(reader.array("the target info")?);
            let size = u16::from_le_bytes(reader.array("the target info")?);
            let value = reader.bytes(size.into(), "the target info")?;
            match id {
                AV_EOL => return Ok(challenge),
                AV_FLAGS => challenge.av_flags |= Reader::new(value).u32("the flags")?,
                // Only the client may state these. Repeating them would let a relay choose the target.
                AV_TARGET_NAME | AV_CHANNEL_BINDINGS => {}
                AV_TIMESTAMP => {
                    challenge.time = Some(Reader::new(value).array("the timestamp")?);
                    challenge.pairs.push((id, value));
                }
                _ => challenge.pairs.push((id, value)),
            }
        }
    }

    /// Returns the server's pairs with the client's own. The MIC is always announced, so that removing the server's
    /// timestamp does not remove it.
    pub(super) fn client_target_info(&self, target: &str) -> Result<Vec<u8>, SecurityError> {
        let (flags, target) = ((self.av_flags | HAS_MIC).to_le_bytes(), utf16(target));
        let own = [(AV_FLAGS, &flags[..]), (AV_CHANNEL_BINDINGS, &[0; 16]), (AV_TARGET_NAME, &target), (AV_EOL, &[])];
        let mut info = Vec::new();
        for (id, value) in self.pairs.iter().copied().chain(own) {
            info.put_u16_le(id);
            info.put_u16_le(size_of_field(value)?);
            info.put_slice(value);
        }
        Ok(info)
    }
}

/// An `AUTHENTICATE_MESSAGE`.
pub(super) struct Authenticate<'a> {
    /// The server's flags.
    pub(super) flags: u32,
    pub(super) lm_response: &'a [u8],
    pub(super) nt_response: &'a [u8],
    pub(super) domain: &'a str,
    pub(super) user: &'a str,
    pub(super) workstation: &'a str,
    pub(super) encrypted_key: &'a [u8],
}

impl Authenticate<'_> {
    /// Encodes the message with zeros for the MIC.
    pub(super) fn encode(&self) -> Result<Vec<u8>, SecurityError> {
        let [domain, user, workstation] = [self.domain, self.user, self.workstation].map(utf16);
        let fields = [self.lm_response, self.nt_response, &domain, &user, &workstation, self.encrypted_key];
        let mut message = SIGNATURE.to_vec();
        message.put_u32_le(3);
        let mut payload = Vec::new();
        for field in fields {
            let size = size_of_field(field)?;
            message.put_u16_le(size);
            message.put_u16_le(size);
            message.put_u32_le((MIC.end + payload.len()) as u32);
            payload.put_slice(field);
            // Text must begin at an even offset.
            payload.put_bytes(0, field.len() % 2);
        }
        message.put_u32_le(ALSO_OFFERED | (self.flags & (offered() | NEGOTIATE_TARGET_INFO)));
        message.put_slice(&VERSION);
        message.put_bytes(0, MIC.len());
        message.put_slice(&payload);
        Ok(message)
    }
}

fn size_of_field(field: &[u8]) -> Result<u16, SecurityError> {
    let too_long = |_| SecurityError::Unavailable("a name or the server's challenge is too long for NTLM".to_owned());
    u16::try_from(field.len()).map_err(too_long)
}
