//! The PDUs of connection-oriented RPC (C706 12.6, MS-RPCE 2.2.2).

use bytes::{BufMut, BytesMut};

use super::RpcError;
use super::ndr::{self, Reader};
use crate::wire::Guid;

// PDU types.
pub(super) const REQUEST: u8 = 0;
pub(super) const RESPONSE: u8 = 2;
pub(super) const FAULT: u8 = 3;
pub(super) const BIND: u8 = 11;
pub(super) const BIND_ACK: u8 = 12;
pub(super) const BIND_NAK: u8 = 13;
pub(super) const ALTER_CONTEXT: u8 = 14;
pub(super) const ALTER_CONTEXT_RESP: u8 = 15;
pub(super) const AUTH3: u8 = 16;
pub(super) const SHUTDOWN: u8 = 17;

// Flags.
pub(super) const FIRST_FRAGMENT: u8 = 1;
pub(super) const LAST_FRAGMENT: u8 = 2;
pub(super) const HEADER_SIGNING: u8 = 4;

pub(super) const HEADER_SIZE: usize = 16;
/// The header of a request or response: the common header, `alloc_hint`, the presentation context and two bytes.
pub(super) const CALL_HEADER_SIZE: usize = 24;
pub(super) const TRAILER_SIZE: usize = 8;
/// The fragment size that the client proposes for both directions, as Windows does.
pub(super) const MAX_FRAGMENT_SIZE: u16 = 5840;
/// Little-endian integers, ASCII and IEEE floats.
const DATA_REPRESENTATION: [u8; 4] = [0x10, 0, 0, 0];
/// `RPC_C_AUTHN_LEVEL_PKT_PRIVACY`.
const PACKET_PRIVACY: u8 = 6;

/// The UUID and version of an RPC interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interface {
    uuid: Guid,
    major: u16,
    minor: u16,
}

impl Interface {
    /// `RemoteRead` (MS-MQRR 1.9).
    pub const REMOTE_READ: Self = Self::known(0x1a91_34dd_7b39_45ba_ad88_44d0_1ca4_7f28, 1);
    /// The endpoint mapper (C706 appendix O).
    pub const MAPPER: Self = Self::known(0xe1af_8308_5d1f_11c9_91a4_0800_2b14_a0fa, 3);
    /// The transfer syntax NDR 2.0, which is identified like an interface.
    pub(super) const NDR: Self = Self::known(0x8a88_5d04_1ceb_11c9_9fe8_0800_2b10_4860, 2);

    /// Names an interface.
    pub const fn new(uuid: Guid, major: u16, minor: u16) -> Self {
        Self { uuid, major, minor }
    }

    /// Returns whether a server with this interface can serve a client that wants the other.
    pub fn serves(self, wanted: Self) -> bool {
        self.uuid == wanted.uuid && self.major == wanted.major && self.minor >= wanted.minor
    }

    const fn known(uuid: u128, major: u16) -> Self {
        Self::new(Guid::from_wire(uuid::Uuid::from_u128(uuid).to_bytes_le()), major, 0)
    }

    pub(super) fn from_wire(bytes: [u8; 20]) -> Self {
        let [uuid @ .., major_low, major_high, minor_low, minor_high] = bytes;
        let (major, minor) = ([major_low, major_high], [minor_low, minor_high]);
        Self::new(Guid::from_wire(uuid), u16::from_le_bytes(major), u16::from_le_bytes(minor))
    }

    pub(super) fn to_wire(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        let mut rest = &mut bytes[..];
        rest.put_slice(&self.uuid.to_wire());
        rest.put_u16_le(self.major);
        rest.put_u16_le(self.minor);
        bytes
    }
}

/// The header that all PDUs share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) kind: u8,
    pub(super) flags: u8,
    /// The size of the whole PDU.
    pub(super) size: usize,
    /// The size of the token or signature at its end.
    pub(super) auth_size: usize,
    pub(super) call_id: u32,
}

impl Header {
    /// Returns `None` until the header has arrived.
    pub(super) fn decode(input: &[u8]) -> Result<Option<Self>, RpcError> {
        let Some(bytes) = input.first_chunk::<HEADER_SIZE>() else { return Ok(None) };
        let mut reader = Reader::new(bytes);
        let [5, 0 | 1, kind, flags, representation, ..] = reader.array::<8>("the header")? else {
            return Err(RpcError::Malformed("it is not RPC; check the port"));
        };
        if representation != DATA_REPRESENTATION[0] {
            return Err(RpcError::Malformed("it is not little-endian"));
        }
        let (size, auth_size) = (reader.u16("the header")?.into(), reader.u16("the header")?.into());
        let header = Self { kind, flags, size, auth_size, call_id: reader.u32("the header")? };
        if size < HEADER_SIZE + header.verifier_size() {
            return Err(RpcError::Malformed("a fragment is smaller than its header and signature"));
        }
        Ok(Some(header))
    }

    pub(super) fn encode(self, output: &mut BytesMut) -> Result<(), RpcError> {
        let (Ok(size), Ok(auth_size)) = (u16::try_from(self.size), u16::try_from(self.auth_size)) else {
            return Err(RpcError::InvalidRequest("the login token is larger than the 64 KiB that RPC can carry"));
        };
        output.reserve(self.size);
        output.put_slice(&[5, 0, self.kind, self.flags]);
        output.put_slice(&DATA_REPRESENTATION);
        output.put_u16_le(size);
        output.put_u16_le(auth_size);
        output.put_u32_le(self.call_id);
        Ok(())
    }

    /// Returns the size of the security trailer with its token or signature.
    pub(super) const fn verifier_size(self) -> usize {
        if self.auth_size == 0 { 0 } else { TRAILER_SIZE + self.auth_size }
    }
}

/// Returns a security trailer (MS-RPCE 2.2.2.11). A connection has one security context, number 0.
pub(super) const fn trailer(auth_type: u8, padding: u8) -> [u8; TRAILER_SIZE] {
    [auth_type, PACKET_PRIVACY, padding, 0, 0, 0, 0, 0]
}

/// Checks the server's security trailer against the client's. Returns the size of the padding before it, the trailer,
/// and the token or signature.
pub(super) fn split_verifier(verifier: &[u8], auth_type: u8) -> Result<(usize, &[u8], &[u8]), RpcError> {
    let (trailer, token) = verifier.split_first_chunk::<TRAILER_SIZE>().ok_or(RpcError::Unsigned)?;
    match *trailer {
        [other, ..] if other != auth_type => Err(RpcError::Malformed("it names another security provider")),
        [_, PACKET_PRIVACY, padding, _, 0, 0, 0, 0] => Ok((padding.into(), trailer, token)),
        [_, PACKET_PRIVACY, ..] => Err(RpcError::Malformed("it names another security context")),
        _ => Err(RpcError::Malformed("its authentication level is not packet privacy")),
    }
}

/// Appends a `bind`, `alter_context` or `auth3`, with the provider's number and token if there is a login.
///
/// These are never fragmented, whatever the token's size: version 5.0 of the protocol does not allow it.
pub(super) fn put_binding(
    output: &mut BytesMut,
    (kind, flags, call_id): (u8, u8, u32),
    body: &[u8],
    login: Option<(u8, &[u8])>,
) -> Result<(), RpcError> {
    let auth_size = login.map_or(0, |(_, token)| token.len());
    let mut header = Header { kind, flags: flags | FIRST_FRAGMENT | LAST_FRAGMENT, size: 0, auth_size, call_id };
    if login.is_some() && auth_size == 0 {
        return Err(RpcError::InvalidRequest("the security provider returned an empty token"));
    }
    header.size = HEADER_SIZE + body.len() + header.verifier_size();
    header.encode(output)?;
    output.put_slice(body);
    if let Some((auth_type, token)) = login {
        output.put_slice(&trailer(auth_type, 0));
        output.put_slice(token);
    }
    Ok(())
}

/// Returns the body of a `bind` or `alter_context` that proposes `interface` as presentation context 0.
pub(super) fn bind_body(interface: Interface, association_group: u32) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u16_le(MAX_FRAGMENT_SIZE);
    body.put_u16_le(MAX_FRAGMENT_SIZE);
    body.put_u32_le(association_group);
    body.put_slice(&[1, 0, 0, 0]); // One presentation context.
    body.put_slice(&[0, 0, 1, 0]); // Its number, and one transfer syntax.
    body.put_slice(&interface.to_wire());
    body.put_slice(&Interface::NDR.to_wire());
    body
}

/// A `bind_ack` or `alter_context_resp` that accepts the presentation context.
pub(super) struct BindAck {
    /// The largest fragment that the server receives.
    pub(super) max_fragment_size: u16,
    pub(super) association_group: u32,
}

impl BindAck {
    pub(super) fn decode(body: &[u8]) -> Result<Self, RpcError> {
        let mut reader = Reader::new(body);
        reader.u16("the fragment sizes")?;
        let max_fragment_size = reader.u16("the fragment sizes")?;
        let association_group = reader.u32("the association group")?;
        let address_size = reader.u16("the secondary address")?;
        reader.bytes(address_size.into(), "the secondary address")?;
        reader.align(4, "the bind's result")?;
        let [1, ..] = reader.array::<4>("the bind's result")? else {
            return Err(RpcError::Malformed("the bind does not have exactly one result"));
        };
        let (result, _reason) = (reader.u16("the bind's result")?, reader.u16("the bind's result")?);
        if result != 0 {
            return Err(RpcError::InterfaceRejected);
        }
        if reader.array("the transfer syntax")? != Interface::NDR.to_wire() {
            return Err(RpcError::Malformed("the transfer syntax is not NDR 2.0"));
        }
        Ok(Self { max_fragment_size, association_group })
    }
}

/// Returns `stub` with a verification trailer (MS-RPCE 2.2.2.13), which repeats the request's header inside the sealed
/// data. It also tells the server that the client offered header signing, in case somebody removed that flag.
pub(super) fn with_verification_trailer(stub: &[u8], call_id: u32, opnum: u16) -> Vec<u8> {
    let mut stub = stub.to_vec();
    ndr::pad(&mut stub, 4);
    stub.put_slice(&[0x8A, 0xE3, 0x13, 0x71, 0x02, 0xF4, 0x36, 0x71]);
    stub.put_slice(&[1, 0, 4, 0, 1, 0, 0, 0]); // rpc_sec_vt_bitmask
    stub.put_slice(&[3, 0x40, 16, 0, REQUEST, 0, 0, 0]); // rpc_sec_vt_header2, the last command
    stub.put_slice(&DATA_REPRESENTATION);
    stub.put_u32_le(call_id);
    stub.put_u16_le(0);
    stub.put_u16_le(opnum);
    stub
}
