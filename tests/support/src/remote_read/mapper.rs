//! The endpoint mapper's `ept_map` (MS-RPCE 2.2.1.2.5; towers: C706 appendices I and L).

use std::net::Ipv4Addr;

use super::ndr::{Reader, Writer};
use super::pdu::{NDR, Syntax, syntax};
use super::{Violation, require};

pub(super) const INTERFACE: Syntax = syntax(0xe1af_8308_5d1f_11c9_91a4_0800_2b14_a0fa, 3);
pub(super) const EPT_MAP: u16 = 3;
pub(super) const NOT_REGISTERED: u32 = 0x16C9_A0D6;

/// A floor's protocol with its data, and its address.
type Floor = (Vec<u8>, Vec<u8>);

pub(super) struct Query {
    floors: Vec<Floor>,
    max_towers: u32,
}

impl Query {
    pub(super) fn parse(data: &[u8]) -> Result<Self, Violation> {
        let mut data = Reader::new(data);
        let object = data.u32()?;
        if object != 0 {
            data.bytes(16)?;
        }
        // These are full pointers: an equal value would mean the same referent.
        require(![0, object].contains(&data.u32()?), "the pointer to the tower is null or an alias")?;
        let (size, length) = (data.u32()?, data.u32()?);
        require(size == length, "the lengths of the tower disagree")?;
        let mut tower = Reader::new(data.bytes(length as usize)?);
        let count = tower.u16()?;
        let mut side = || -> Result<Vec<u8>, Violation> {
            let length = u16::from_le_bytes(tower.array(1)?);
            Ok(tower.bytes(length.into())?.to_vec())
        };
        let floors = (0..count).map(|_| Ok((side()?, side()?))).collect::<Result<_, Violation>>()?;
        tower.finish()?;
        require(data.array(4)? == [0; 20], "the first lookup has a handle")?;
        let max_towers = data.u32()?;
        require((1..=500).contains(&max_towers), "max_towers is out of range")?;
        data.finish()?;
        Ok(Self { floors, max_towers })
    }

    /// Answers for a mapper that knows only `interface`, on TCP `port`.
    pub(super) fn answer(&self, interface: Syntax, port: u16) -> Vec<u8> {
        let of_syntax = |syntax: Syntax| ([&[0x0D], &syntax[..18]].concat(), syntax[18..].to_vec());
        let floors: [Floor; 5] = [
            of_syntax(interface),
            of_syntax(NDR),
            (vec![0x0B], vec![0, 0]),
            (vec![0x07], port.to_be_bytes().to_vec()),
            (vec![0x09], Ipv4Addr::LOCALHOST.octets().to_vec()),
        ];
        if !self.floors.iter().map(|floor| &floor.0).eq(floors.iter().map(|floor| &floor.0)) {
            return self.failure(NOT_REGISTERED);
        }
        let mut tower = Writer::default().u16(floors.len() as u16);
        for side in floors.iter().flat_map(|(protocol, address)| [protocol, address]) {
            tower = tower.bytes(&(side.len() as u16).to_le_bytes()).bytes(side);
        }
        let length = tower.0.len() as u32;
        self.towers(1).pointer().u32(length).u32(length).bytes(&tower.0).u32(0).0
    }

    pub(super) fn failure(&self, status: u32) -> Vec<u8> {
        self.towers(0).u32(status).0
    }

    fn towers(&self, count: u32) -> Writer {
        Writer::default().bytes(&[0; 20]).u32(count).u32(self.max_towers).u32(0).u32(count)
    }
}
