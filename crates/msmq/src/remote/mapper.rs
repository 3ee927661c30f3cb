//! The endpoint mapper's `ept_map` (MS-RPCE 2.2.1.2.5) and its protocol towers (C706 appendix L).

use bytes::{BufMut, Bytes};

use super::ndr::{self, Reader};
use super::{Call, Interface, RpcError, Status};

/// Message Queuing listens on several ports, of which a firewall may admit only some.
const MAX_TOWERS: u32 = 8;

// The protocol identifiers of floors (C706 appendix I).
const UUID: u8 = 0x0D;
const CONNECTION_ORIENTED: u8 = 0x0B;
const TCP: u8 = 0x07;
const IP: u8 = 0x09;

/// A TCP port on which a server offers an interface. The tower's address is left out on purpose: the mapper must not
/// send the client, and its login, to another machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// The interface.
    pub interface: Interface,
    /// The port.
    pub port: u16,
}

impl Call<Vec<Endpoint>> {
    /// `ept_map`: asks for the TCP endpoints of `interface`. A successful answer has at least one.
    pub fn map(interface: Interface) -> Self {
        let tower = tower(interface);
        let size = tower.len() as u32;
        let mut stub = Vec::new();
        stub.put_u32_le(1); // A pointer to the null object.
        stub.put_bytes(0, 16);
        ndr::put_u32s(&mut stub, &[2, size, size]);
        stub.put_slice(&tower);
        ndr::pad(&mut stub, 4);
        stub.put_bytes(0, 20); // entry_handle
        stub.put_u32_le(MAX_TOWERS);
        Self { opnum: 3, stub, decode: mapped }
    }
}

fn tower(interface: Interface) -> Vec<u8> {
    let mut tower = vec![5, 0];
    let mut floor = |protocol: u8, left: &[u8], right: &[u8]| {
        tower.put_u16_le(left.len() as u16 + 1);
        tower.put_u8(protocol);
        tower.put_slice(left);
        tower.put_u16_le(right.len() as u16);
        tower.put_slice(right);
    };
    for syntax in [interface, Interface::NDR] {
        let [uuid_and_major @ .., minor_low, minor_high] = syntax.to_wire();
        floor(UUID, &uuid_and_major, &[minor_low, minor_high]);
    }
    floor(CONNECTION_ORIENTED, &[], &[0; 2]);
    floor(TCP, &[], &[0; 2]);
    floor(IP, &[], &[0; 4]);
    tower
}

fn mapped(answer: &Bytes) -> Result<Vec<Endpoint>, RpcError> {
    let mut reader = Reader::new(answer);
    reader.bytes(20, "the entry handle")?;
    let count = reader.u32("the number of towers")?;
    let (capacity, offset, length) = (reader.u32("the towers")?, reader.u32("the towers")?, reader.u32("the towers")?);
    if offset != 0 || length != count || count > capacity.min(MAX_TOWERS) {
        return Err(RpcError::Malformed("the number of towers is wrong"));
    }
    let mut towers = 0;
    for _ in 0..count {
        towers += usize::from(reader.pointer("the towers")?);
    }
    let mut endpoints = Vec::new();
    for _ in 0..towers {
        let size = reader.u32("a tower")?;
        if reader.u32("a tower")? != size {
            return Err(RpcError::Malformed("a tower has two different sizes"));
        }
        let endpoint = endpoint(reader.bytes(size as usize, "a tower")?)?;
        endpoints.extend(endpoint.filter(|endpoint| !endpoints.contains(endpoint)));
    }
    match reader.status()? {
        Status::OK if towers == 0 => Err(RpcError::Failed(Status::NOT_REGISTERED)),
        Status::OK if endpoints.is_empty() => Err(RpcError::Malformed("no tower has a TCP port")),
        Status::OK => Ok(endpoints),
        status => Err(RpcError::Failed(status)),
    }
}

/// Returns `None` for a tower of another transport or transfer syntax.
fn endpoint(tower: &[u8]) -> Result<Option<Endpoint>, RpcError> {
    // Nothing in a tower is aligned.
    fn side<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], RpcError> {
        let size = u16::from_le_bytes(reader.array("a tower")?);
        reader.bytes(size.into(), "a tower")
    }
    fn syntax((left, right): (&[u8], &[u8])) -> Option<Interface> {
        [left.strip_prefix(&[UUID])?, right].concat().try_into().ok().map(Interface::from_wire)
    }
    let mut reader = Reader::new(tower);
    let count = reader.u16("a tower")?;
    let floors = (0..count).map(|_| Ok((side(&mut reader)?, side(&mut reader)?)));
    let floors = floors.collect::<Result<Vec<_>, RpcError>>()?;
    let [interface, transfer, ([CONNECTION_ORIENTED], _), ([TCP], &[high, low]), ..] = floors[..] else {
        return Ok(None);
    };
    let port = u16::from_be_bytes([high, low]);
    let is_usable = port != 0 && syntax(transfer) == Some(Interface::NDR);
    Ok(syntax(interface).filter(|_| is_usable).map(|interface| Endpoint { interface, port }))
}
