use bytes::{BufMut, Bytes, BytesMut};

use crate::wire::reader::Reader;
use crate::wire::writer::{Write, size_field};
use crate::wire::{DirectName, FormatName, Guid, Malformed, Padding, WideText};

/// A queue reference in a `UserHeader` (MS-MQMQ 2.2.18.1.5, 2.2.18.1.7 and the tables of 2.2.19.2).
///
/// The legal type codes depend on the field: `{0,3,5,7}` for the destination, `{0,2,3,5,6,7}` for the administration
/// queue, `{0..7}` for the response queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum QueueField {
    /// 0: no queue.
    #[default]
    None,
    /// 1, response only: the administration queue.
    SameAsAdmin,
    /// 2: a private queue of the source machine.
    PrivateOnSource(u32),
    /// 3: a private queue of the destination machine.
    PrivateOnDestination(u32),
    /// 4, response only: a private queue of the machine that hosts the administration queue.
    PrivateOnAdminHost(u32),
    /// 5: a public queue.
    Public(Guid),
    /// 6: a private queue of an explicitly named machine.
    Private {
        /// The queue manager that hosts the queue.
        machine: Guid,
        /// The queue's number on that machine.
        id: u32,
    },
    /// 7: a direct name.
    Direct(DirectField),
}

/// A direct name on the wire: without `DIRECT=`, such as `OS:host\private$\orders` (MS-MQMQ 2.2.18.1.5.2).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectField {
    /// The name.
    pub name: WideText,
    /// The padding to a multiple of 4 bytes from the start of the header; its content is arbitrary.
    pub padding: Padding,
}

impl QueueField {
    /// Creates the field for a direct format name.
    pub fn direct(name: &DirectName) -> Self {
        let name = WideText::from_text(&name.to_text());
        Self::Direct(DirectField { name, padding: Padding::NONE })
    }

    /// Returns the field for `name` in a message to the machine `destination`. It is legal as administration or
    /// response queue, and as destination if the queue is on that machine.
    ///
    /// Returns `None` for names that have no such field: lists, machines, connectors, multicast, and GUID names with a
    /// suffix.
    pub fn naming(name: &FormatName, destination: Guid) -> Option<Self> {
        match name {
            FormatName::Direct(name) => Some(Self::direct(name)),
            FormatName::Public { queue, suffix: None } => Some(Self::Public(*queue)),
            FormatName::Private { machine, id, suffix: None } if *machine == destination => {
                Some(Self::PrivateOnDestination(*id))
            }
            FormatName::Private { machine, id, suffix: None } => Some(Self::Private { machine: *machine, id: *id }),
            _ => None,
        }
    }

    /// Returns the 3-bit type code for the header's flags.
    pub const fn type_code(&self) -> u8 {
        match self {
            Self::None => 0,
            Self::SameAsAdmin => 1,
            Self::PrivateOnSource(_) => 2,
            Self::PrivateOnDestination(_) => 3,
            Self::PrivateOnAdminHost(_) => 4,
            Self::Public(_) => 5,
            Self::Private { .. } => 6,
            Self::Direct(_) => 7,
        }
    }
}

/// Describes one of the three queue fields of the `UserHeader`: its names for errors, its flag position and its legal
/// type codes.
#[derive(Clone, Copy, Debug)]
pub(in crate::wire) struct QueueFieldLayout {
    /// The field's name, such as `UserHeader.AdminQueue`.
    field: &'static str,
    /// The name of its length field, such as `UserHeader.AdminQueue.Count`.
    count: &'static str,
    /// The name of its type code, such as `UserHeader.Flags.AQ`.
    code: &'static str,
    /// The bit offset of the type code in the flags.
    pub(super) shift: u32,
    /// Bit n is set if type code n is legal.
    codes: u8,
}

impl QueueFieldLayout {
    pub(super) const DESTINATION: Self = Self {
        field: "UserHeader.DestinationQueue",
        count: "UserHeader.DestinationQueue.Count",
        code: "UserHeader.Flags.DQ",
        shift: 10,
        codes: 0b1010_1001,
    };
    pub(super) const ADMIN: Self = Self {
        field: "UserHeader.AdminQueue",
        count: "UserHeader.AdminQueue.Count",
        code: "UserHeader.Flags.AQ",
        shift: 13,
        codes: 0b1110_1101,
    };
    pub(super) const RESPONSE: Self = Self {
        field: "UserHeader.ResponseQueue",
        count: "UserHeader.ResponseQueue.Count",
        code: "UserHeader.Flags.RQ",
        shift: 16,
        codes: 0b1111_1111,
    };

    /// Extracts the type code from the flags, and fails if it is not legal for this field.
    fn code(self, flags: u32) -> Result<u32, Malformed> {
        let code = flags >> self.shift & 0x7;
        match self.codes >> code & 1 {
            1 => Ok(code),
            _ => Err(Malformed::value(self.code, u64::from(code))),
        }
    }
}

impl QueueField {
    /// Returns the encoded field without padding, which is what the default reading of A-02 signs.
    pub fn to_wire(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.write(&mut out);
        out.freeze()
    }

    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::None | Self::SameAsAdmin => {}
            Self::PrivateOnSource(id) | Self::PrivateOnDestination(id) | Self::PrivateOnAdminHost(id) => {
                out.put_u32_le(*id);
            }
            Self::Public(queue) => out.guid(*queue),
            Self::Private { machine, id } => {
                out.guid(*machine);
                out.put_u32_le(*id);
            }
            Self::Direct(direct) => {
                out.put_u16_le(direct.count() as u16);
                out.text(&direct.name);
            }
        }
    }

    /// Reads the field that the flags announce at `place`, in a header that begins at `start`.
    pub(super) fn decode(
        place: QueueFieldLayout,
        flags: u32,
        start: usize,
        reader: &mut Reader<'_>,
    ) -> Result<Self, Malformed> {
        Ok(match place.code(flags)? {
            1 => Self::SameAsAdmin,
            2 => Self::PrivateOnSource(reader.u32(place.field)?),
            3 => Self::PrivateOnDestination(reader.u32(place.field)?),
            4 => Self::PrivateOnAdminHost(reader.u32(place.field)?),
            5 => Self::Public(reader.guid(place.field)?),
            6 => Self::Private { machine: reader.guid(place.field)?, id: reader.u32(place.field)? },
            7 => {
                let count = reader.u16(place.count)?;
                let name = reader.text(u64::from(count), place.count, place.field)?;
                Self::Direct(DirectField { name, padding: reader.padding(start, place.field)? })
            }
            _ => Self::None,
        })
    }

    /// Appends the field to a header that begins at `start`.
    pub(super) fn encode(&self, place: QueueFieldLayout, start: usize, out: &mut BytesMut) -> Result<(), Malformed> {
        place.code(u32::from(self.type_code()) << place.shift)?;
        if let Self::Direct(direct) = self {
            let _: u16 = size_field(direct.count(), u16::MAX.into(), place.count)?;
        }
        self.write(out);
        if let Self::Direct(direct) = self {
            out.pad(start, direct.padding);
        }
        Ok(())
    }
}

impl DirectField {
    /// Returns `Count`: the name's size in bytes, including its NUL.
    pub const fn count(&self) -> usize {
        self.name.units() * 2 + 2 /* NUL */
    }
}
