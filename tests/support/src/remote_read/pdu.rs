//! The PDUs of connection-oriented RPC (C706 12.6, MS-RPCE 2.2.2).

use super::ndr::{Reader, Writer};
use super::ntlm::{SIGNATURE_LEN, Sealing};
use super::{Violation, require};

pub(super) const REQUEST: u8 = 0;
pub(super) const BIND: u8 = 11;
pub(super) const AUTH3: u8 = 16;
const RESPONSE: u8 = 2;
const FAULT: u8 = 3;
const BIND_ACK: u8 = 12;
const BIND_NAK: u8 = 13;

pub(super) const FIRST: u8 = 1;
pub(super) const LAST: u8 = 2;
const HEADER_SIGN: u8 = 4;
const OBJECT_UUID: u8 = 0x80;

pub(super) const HEADER_LEN: usize = 16;
/// The header of a request or response.
const CALL_HEADER_LEN: usize = 24;
const TRAILER_LEN: usize = 8;
/// The fragment size of Windows on TCP.
const MAX_FRAGMENT: u16 = 5840;
/// `MustRecvFragSize` of C706.
const MIN_FRAGMENT: u16 = 1432;

pub(super) const NTLM: u8 = 10;
pub(super) const PACKET_PRIVACY: u8 = 6;

/// A UUID as it is sent, then the major and minor version.
pub(super) type Syntax = [u8; 20];

pub(super) const fn syntax(uuid: u128, major: u8) -> Syntax {
    let b = uuid.to_be_bytes();
    [
        b[3], b[2], b[1], b[0], b[5], b[4], b[7], b[6], b[8], b[9], b[10], b[11], b[12], b[13], b[14], b[15], major, 0,
        0, 0,
    ]
}

pub(super) const NDR: Syntax = syntax(0x8a88_5d04_1ceb_11c9_9fe8_0800_2b10_4860, 2);

/// The security trailer without its padding length (MS-RPCE 2.2.2.11).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Auth {
    pub(super) provider: u8,
    pub(super) level: u8,
    context_id: u32,
}

/// A PDU from the client.
pub(super) struct Pdu {
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) call_id: u32,
    pub(super) auth: Option<Auth>,
    /// Where the security trailer begins, or the PDU's length.
    body_end: usize,
    padding: usize,
    bytes: Vec<u8>,
}

/// Checks a header, and returns the length of its PDU.
pub(super) fn length(header: &[u8; HEADER_LEN]) -> Result<usize, Violation> {
    require(header[0] == 5 && header[1] <= 1, "not RPC version 5")?;
    require(header[4..8] == [0x10, 0, 0, 0], "not little-endian")?;
    let length = usize::from(u16::from_le_bytes([header[8], header[9]]));
    require((HEADER_LEN..=MAX_FRAGMENT.into()).contains(&length), "the fragment length is out of range")?;
    Ok(length)
}

impl Pdu {
    pub(super) fn parse(bytes: Vec<u8>) -> Result<Self, Violation> {
        let mut header = Reader::new(&bytes[10..]);
        let token_len = usize::from(header.u16()?);
        let call_id = u32::from_le_bytes(header.array(1)?);
        let (mut auth, mut body_end, mut padding) = (None, bytes.len(), 0);
        if token_len > 0 {
            require(HEADER_LEN + TRAILER_LEN + token_len <= bytes.len(), "the token is longer than its PDU")?;
            body_end -= TRAILER_LEN + token_len;
            require(body_end % 4 == 0, "the security trailer is not aligned")?;
            let mut trailer = Reader::new(&bytes[body_end..]);
            let [provider, level, pad_length, _] = trailer.array(1)?;
            (auth, padding) = (Some(Auth { provider, level, context_id: trailer.u32()? }), pad_length.into());
            require(HEADER_LEN + padding <= body_end, "the padding is longer than the body")?;
        }
        Ok(Self { kind: bytes[2], flags: bytes[3], call_id, auth, body_end, padding, bytes })
    }

    pub(super) fn body(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..self.body_end - self.padding]
    }

    pub(super) fn token(&self) -> &[u8] {
        self.bytes.get(self.body_end + TRAILER_LEN..).unwrap_or_default()
    }

    /// Decrypts and verifies a request.
    pub(super) fn unseal(&mut self, sealing: &mut Sealing) -> Result<(), Violation> {
        require(self.body_end >= CALL_HEADER_LEN, "the request has no header")?;
        require((self.body_end - CALL_HEADER_LEN).is_multiple_of(16), "the request is not padded to 16 bytes")?;
        let (signed, signature) = self.bytes.split_at_mut(self.body_end + TRAILER_LEN);
        sealing.unseal(signed, CALL_HEADER_LEN..self.body_end, signature)
    }

    /// Returns the context id, the opnum and the data of a request.
    pub(super) fn request(&self) -> Result<(u16, u16, &[u8]), Violation> {
        require(self.flags & OBJECT_UUID == 0, "neither interface has objects")?;
        let mut body = Reader::new(self.body());
        let _allocation_hint = body.u32()?;
        Ok((body.u16()?, body.u16()?, body.rest()))
    }
}

/// What a bind has agreed on.
#[derive(Clone, Copy)]
pub(super) struct Binding {
    /// The accepted presentation context.
    pub(super) context_id: Option<u16>,
    max_fragment: usize,
}

/// Answers a bind. It accepts the context that names `interface` and NDR.
pub(super) fn bind_ack(
    bind: &Pdu,
    interface: Syntax,
    port: u16,
    token: &[u8],
) -> Result<(Binding, Vec<u8>), Violation> {
    let mut body = Reader::new(bind.body());
    let (transmit, receive, _group) = (body.u16()?.min(MAX_FRAGMENT), body.u16()?.min(MAX_FRAGMENT), body.u32()?);
    require(transmit.min(receive) >= MIN_FRAGMENT, "the fragment size is below the minimum")?;
    let [count, ..] = body.array::<4>(1)?;
    let port = format!("{port}\0");
    let mut ack = Writer::default().u16(receive).u16(transmit).u32(0x1801).u16(port.len() as u16);
    ack = ack.bytes(port.as_bytes()).u32(count.into());
    let mut binding = Binding { context_id: None, max_fragment: receive.into() };
    for _ in 0..count {
        let (id, [syntaxes, _], wanted) = (body.u16()?, body.array(1)?, body.array::<20>(1)?);
        let has_ndr = body.bytes(usize::from(syntaxes) * NDR.len())?.chunks(NDR.len()).any(|syntax| syntax == NDR);
        ack = if wanted == interface && has_ndr {
            binding.context_id = Some(id);
            ack.u16(0).u16(0).bytes(&NDR)
        } else {
            // Rejected by the provider: it lacks the transfer syntax (2) or the interface (1).
            ack.u16(2).u16(if wanted == interface { 2 } else { 1 }).bytes(&[0; 20])
        };
    }
    let flags = FIRST | LAST | (bind.flags & HEADER_SIGN);
    Ok((binding, build(BIND_ACK, flags, bind.call_id, &ack.0, bind.auth.map(|auth| (auth, 0, token)))))
}

/// Rejects a bind with `authentication_type_not_recognized` (MS-RPCE 2.2.2.5).
pub(super) fn unknown_provider(call_id: u32) -> Vec<u8> {
    build(BIND_NAK, FIRST | LAST, call_id, &Writer::default().u16(8).bytes(&[1, 5, 0]).align(4).0, None)
}

pub(super) fn fault(call_id: u32, binding: Binding, code: u32) -> Vec<u8> {
    let body = Writer::default().u32(32).u16(binding.context_id.unwrap_or(0)).u16(0).u32(code).u32(0);
    build(FAULT, FIRST | LAST, call_id, &body.0, None)
}

/// Splits an answer into response PDUs, and seals each as it is taken.
pub(super) fn responses<'a>(
    call_id: u32,
    binding: Binding,
    data: &'a [u8],
    mut security: Option<(Auth, &'a mut Sealing)>,
) -> impl Iterator<Item = Vec<u8>> + 'a {
    let room = (binding.max_fragment - CALL_HEADER_LEN - TRAILER_LEN - SIGNATURE_LEN) / 16 * 16;
    data.chunks(room).enumerate().map(move |(index, chunk)| {
        let left = data.len() - index * room;
        let flags = if index == 0 { FIRST } else { 0 } | if left == chunk.len() { LAST } else { 0 };
        let mut body = Writer::default().u32(left as u32).u16(binding.context_id.unwrap_or(0)).u16(0).bytes(chunk).0;
        let Some((auth, sealing)) = &mut security else { return build(RESPONSE, flags, call_id, &body, None) };
        let padding = chunk.len().next_multiple_of(16) - chunk.len();
        body.resize(body.len() + padding, 0xBB);
        let mut pdu = build(RESPONSE, flags, call_id, &body, Some((*auth, padding as u8, &[0; SIGNATURE_LEN])));
        let body_end = HEADER_LEN + body.len();
        let (signed, signature) = pdu.split_at_mut(body_end + TRAILER_LEN);
        signature.copy_from_slice(&sealing.seal(signed, CALL_HEADER_LEN..body_end));
        pdu
    })
}

/// `auth` has the trailer, the length of the padding that ends `body`, and the token.
fn build(kind: u8, flags: u8, call_id: u32, body: &[u8], auth: Option<(Auth, u8, &[u8])>) -> Vec<u8> {
    let token_len = auth.map_or(0, |(_, _, token)| token.len());
    let length = HEADER_LEN + body.len() + auth.map_or(0, |_| TRAILER_LEN + token_len);
    let pdu = Writer(Vec::with_capacity(length)).bytes(&[5, 0, kind, flags, 0x10, 0, 0, 0]);
    let pdu = pdu.u16(length as u16).u16(token_len as u16).u32(call_id).bytes(body);
    let Some((auth, padding, token)) = auth else { return pdu.0 };
    pdu.bytes(&[auth.provider, auth.level, padding, 0]).u32(auth.context_id).bytes(token).0
}
