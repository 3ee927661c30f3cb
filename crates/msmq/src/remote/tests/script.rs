//! A server's PDUs, written from C706 and MS-RPCE without the client's encoders.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use proptest::test_runner::Config;

use crate::remote::{Fragment, Ntlm, SecurityContext, SecurityError};

pub(crate) const NDR: &str = "045d888a eb1c c911 9fe808002b104860 02000000";
pub(crate) const REMOTE_READ: &str = "dd34911a 397b ba45 ad8844d01ca47f28 01000000";
/// The answer of a start that returns `hello`.
pub(crate) const HELLO: &str = "00000060 00000000 01000000 00000000 01000000 00000200 01000000 00000000
    05000000 05000000 04000200 05000000 68656c6c 6f000000 00000000";
/// The answer of a start that finds nothing.
pub(crate) const EMPTY: &str = "00000000 00000000 00000000 00000000 00000000 00000000 1b000ec0";
/// MS-NLMP 4.2.4.3.
pub(crate) const CHALLENGE: &str = "4e544c4d53535000 02000000 0c000c0038000000 33828ae2 0123456789abcdef
    0000000000000000 2400240044000000 060070170000000f 530065007200760065007200
    02000c00 44006f006d00610069006e00 01000c00 530065007200760065007200 00000000";

pub(crate) fn seeded() -> Config {
    test_support::seeds::properties(256)
}

pub(crate) fn hex(text: &str) -> Vec<u8> {
    let digits: String = text.split_whitespace().collect();
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// Returns `bytes` with `new` written at an offset.
pub(crate) fn changed(mut bytes: Vec<u8>, at: usize, new: &[u8]) -> Vec<u8> {
    bytes[at..at + new.len()].copy_from_slice(new);
    bytes
}

/// `verifier` is the security trailer with its token, or empty.
pub(crate) fn pdu(kind: u8, flags: u8, call: u32, body: &[u8], verifier: &[u8]) -> Vec<u8> {
    let sizes = [16 + body.len() + verifier.len(), verifier.len().saturating_sub(8)];
    let [size, auth_size] = sizes.map(|size| u16::try_from(size).unwrap().to_le_bytes());
    [&[5, 0, kind, flags, 0x10, 0, 0, 0][..], &size, &auth_size, &call.to_le_bytes(), body, verifier].concat()
}

/// The server's fragment size is at offset 18, the result at 36.
pub(crate) fn bind_ack(login: Option<(u8, &[u8])>) -> Vec<u8> {
    let body = hex(&format!("d016 d016 78563412 0500 3231303300 ff 01000000 0000 0000 {NDR}"));
    match login {
        Some((provider, token)) => pdu(12, 7, 1, &body, &[&[provider, 6, 0, 0, 0, 0, 0, 0], token].concat()),
        None => pdu(12, 3, 1, &body, &[]),
    }
}

pub(crate) fn ntlm_bind_ack() -> Vec<u8> {
    bind_ack(Some((10, &hex(CHALLENGE))))
}

pub(crate) fn alter_context_resp() -> Vec<u8> {
    pdu(15, 3, 1, &hex(&format!("d016 d016 78563412 0000 ffff 01000000 0000 0000 {NDR}")), &[])
}

/// The `alloc_hint` is at offset 16, the presentation context at 20.
pub(crate) fn response(flags: u8, call: u32, data: &[u8]) -> Vec<u8> {
    pdu(2, flags, call, &[&[0; 8], data].concat(), &[])
}

/// Splits `data` into fragments of `size` bytes, and encodes each from its flags and data.
pub(crate) fn fragments(data: &[u8], size: usize, mut encode: impl FnMut(u8, &[u8]) -> Vec<u8>) -> Vec<u8> {
    let last = data.len().div_ceil(size) - 1;
    let flags = |at| u8::from(at == 0) + 2 * u8::from(at == last);
    data.chunks(size).enumerate().map(|(at, data)| encode(flags(at), data)).collect::<Vec<_>>().concat()
}

pub(crate) fn fault(call: u32, status: u32) -> Vec<u8> {
    pdu(3, 3, call, &[[0; 4], [0; 4], status.to_le_bytes(), [0; 4]].concat(), &[])
}

/// The answer of `ept_map` with a tower for each port. All name the address 127.0.0.9. The first is at offset 48 if it
/// is the only one.
pub(crate) fn mapped(ports: &[u16]) -> Vec<u8> {
    let count = format!("{:02x}000000", ports.len());
    let mut answer = [vec![0; 20], hex(&format!("{count} 08000000 00000000 {count}"))].concat();
    answer.extend(hex("03000000").repeat(ports.len()));
    for port in ports {
        answer.extend(hex(&format!("4b000000 4b000000 {} ff", tower(*port, "7f000009"))));
    }
    [answer, vec![0; 4]].concat()
}

pub(crate) fn tower(port: u16, address: &str) -> String {
    format!(
        "0500 1300 0d dd34911a397bba45ad8844d01ca47f28 0100 0200 0000
         1300 0d 045d888aeb1cc9119fe808002b104860 0200 0200 0000
         0100 0b 0200 0000  0100 07 0200 {port:04x}  0100 09 0400 {address}"
    )
}

/// The account, client challenge, session key and server of MS-NLMP 4.2.1.
pub(crate) fn ntlm() -> Ntlm {
    let random = [[0xAA; 8], [0x55; 8], [0x55; 8]].concat().try_into().unwrap();
    Ntlm::new(r"Domain\User", "Password", "COMPUTER", "Server", random, Duration::ZERO)
}

/// Stands in for Kerberos on both sides: type 16, a first token beyond one fragment, and signatures of 76 bytes.
#[derive(Default)]
pub(crate) struct FakeKerberos {
    sent: u32,
    received: u32,
}

impl FakeKerberos {
    pub(crate) const TICKET_SIZE: usize = 48_000;

    pub(crate) fn response(&mut self, flags: u8, call: u32, data: &[u8]) -> Vec<u8> {
        let padding = data.len().next_multiple_of(16) - data.len();
        let body = [&[0; 8], data, &vec![0xFF; padding]].concat();
        self.sealed(pdu(2, flags, call, &body, &[&[16, 6, padding as u8, 0, 0, 0, 0, 0][..], &[0; 76]].concat()))
    }

    pub(crate) fn fault(&mut self, call: u32, code: u32) -> Vec<u8> {
        let body = [&[0; 8][..], &code.to_le_bytes(), &[0; 4]].concat();
        let mut pdu = pdu(3, 3, call, &body, &[&[16, 6, 0, 0, 0, 0, 0, 0][..], &[0; 76]].concat());
        let (header, verifier) = pdu.split_at_mut(32);
        let (trailer, signature) = verifier.split_at_mut(8);
        signature.copy_from_slice(&self.seal(Fragment { header, body: &mut [], trailer, signs_header: true }).unwrap());
        pdu
    }

    /// Seals a PDU that has room for its signature.
    pub(crate) fn sealed(&mut self, mut pdu: Vec<u8>) -> Vec<u8> {
        let (fragment, signature) = Self::parts(&mut pdu);
        signature.copy_from_slice(&self.seal(fragment).unwrap());
        pdu
    }

    /// Returns the data of a sealed request.
    pub(crate) fn unsealed(&mut self, mut pdu: Vec<u8>) -> Vec<u8> {
        let (fragment, signature) = Self::parts(&mut pdu);
        assert_eq!(fragment.body.len() % 16, 0);
        let size = fragment.body.len() - usize::from(fragment.trailer[2]);
        self.unseal(fragment, signature).unwrap();
        pdu[24..24 + size].to_vec()
    }

    fn parts(pdu: &mut [u8]) -> (Fragment<'_>, &mut [u8]) {
        let (header, rest) = pdu.split_at_mut(24);
        let (body, rest) = rest.split_at_mut(rest.len() - 84);
        let (trailer, signature) = rest.split_at_mut(8);
        (Fragment { header, body, trailer, signs_header: true }, signature)
    }

    fn signature(sequence: &mut u32, clear: &Fragment<'_>) -> Vec<u8> {
        *sequence += 1;
        let mut hasher = DefaultHasher::new();
        (sequence, &clear.body, clear.signs_header.then_some((clear.header, clear.trailer))).hash(&mut hasher);
        hasher.finish().to_le_bytes().into_iter().cycle().take(76).collect()
    }

    pub(crate) fn invert(body: &mut [u8]) {
        for byte in body {
            *byte = !*byte;
        }
    }
}

impl SecurityContext for FakeKerberos {
    fn auth_type(&self) -> u8 {
        16
    }

    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError> {
        Ok(vec![1; Self::TICKET_SIZE])
    }

    fn last_token(&mut self, answer: &[u8]) -> Result<Vec<u8>, SecurityError> {
        Ok([b"re: ", answer].concat())
    }

    fn signature_len(&self) -> usize {
        76
    }

    fn seal(&mut self, fragment: Fragment<'_>) -> Result<Vec<u8>, SecurityError> {
        let signature = Self::signature(&mut self.sent, &fragment);
        Self::invert(fragment.body);
        Ok(signature)
    }

    fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        Self::invert(fragment.body);
        let is_valid = Self::signature(&mut self.received, &fragment) == signature;
        is_valid.then_some(()).ok_or_else(|| SecurityError::Signature("wrong checksum".to_owned()))
    }
}
