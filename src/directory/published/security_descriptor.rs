//! Derives a queue's send permissions from its security descriptor.

use msmq::wire::Guid;

use super::acl::{self, AceKind, Rights};
use crate::security::{Access, AccessEntry, AccessList, Trustee};

/// Size of a self-relative descriptor's header, in bytes.
const HEADER_SIZE: usize = 1 /* Revision */ + 1 /* Sbz1 */ + 2 /* Control */
    + 4 /* OffsetOwner */ + 4 /* OffsetGroup */ + 4 /* OffsetSacl */ + 4 /* OffsetDacl */;
/// `Control` flag: the descriptor has a DACL.
const DACL_PRESENT: u16 = 0x0004;
/// `Control` flag: the descriptor uses offsets instead of pointers.
const SELF_RELATIVE: u16 = 0x8000;

/// `MQSEC_WRITE_MESSAGE` (MS-MQMQ 2.2.24).
const WRITE_MESSAGE: u32 = 0x0000_0004;
/// `GENERIC_WRITE`, which maps to `MQSEC_QUEUE_GENERIC_WRITE` and includes the right to send.
const GENERIC_WRITE: u32 = 0x4000_0000;
/// `GENERIC_ALL`, which maps to `MQSEC_QUEUE_GENERIC_ALL` and includes the right to send.
const GENERIC_ALL: u32 = 0x1000_0000;
/// Bits that exist only in Active Directory's access masks, not in MSMQ's. A mask with any of them is a directory mask.
const DIRECTORY_RIGHTS: u32 = 0x0000_FFC0;
/// `ADS_RIGHT_DS_READ_PROP`, which is `MQSEC_SET_QUEUE_PROPERTIES`.
const READ_PROPERTIES: u32 = 0x0000_0010;
/// `ADS_RIGHT_DS_WRITE_PROP`, which is `MQSEC_GET_QUEUE_PROPERTIES`.
const WRITE_PROPERTIES: u32 = 0x0000_0020;
/// `ADS_RIGHT_DS_CONTROL_ACCESS`, which covers control access rights such as `msmq-Send`.
const CONTROL_ACCESS: u32 = 0x0000_0100;
/// `msmq-Send`, the control access right of the directory to send to a queue: 06bd3202-df3e-11d1-9c86-006008764d0e.
const MSMQ_SEND: Guid =
    Guid::from_wire([0x02, 0x32, 0xBD, 0x06, 0x3E, 0xDF, 0xD1, 0x11, 0x9C, 0x86, 0x00, 0x60, 0x08, 0x76, 0x4D, 0x0E]);
/// S-1-3-4 (Owner Rights), which stands for the object's owner.
const OWNER_RIGHTS: [u8; 12] = [1, 1, 0, 0, 0, 0, 0, 3, 4, 0, 0, 0];

/// Error: a security descriptor is invalid or truncated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadDescriptor {
    /// The descriptor is shorter than its header.
    #[error("the security descriptor has {0} bytes; the minimum is 20")]
    TooShort(usize),
    /// The descriptor's revision is not 1.
    #[error("the security descriptor has revision {0}; expected 1")]
    Revision(u8),
    /// The descriptor holds pointers, which are meaningless outside the machine that created it.
    #[error("the security descriptor is not self-relative")]
    Absolute,
    /// The DACL offset is out of range.
    #[error("the access list offset {offset} is invalid for a security descriptor of {size} bytes")]
    Offset {
        /// The declared offset of the DACL.
        offset: u32,
        /// Size of the descriptor in bytes.
        size: usize,
    },
    /// An entry refers to the owner, whose SID is invalid.
    #[error("the owner of the security descriptor is not a valid SID")]
    Owner,
    /// The access list is shorter than its declared size.
    #[error("the access list of the security descriptor is truncated")]
    ListCut,
    /// The access list's revision is neither 2 nor 4.
    #[error("the access list of the security descriptor has revision {0}; expected 2 or 4")]
    ListRevision(u8),
    /// An entry is truncated or lacks the SID that its type requires.
    #[error("entry {number} of the access list is truncated or has no valid SID")]
    Entry {
        /// Index of the entry, starting at 1.
        number: u16,
    },
}

/// Derives a queue's access list for sending from its `nTSecurityDescriptor`. This is the access check of MS-DTYP
/// 2.5.3.2 for `MQSEC_WRITE_MESSAGE`, without an object tree or a principal-self SID (MS-MQQB 3.1.5.8.3).
///
/// A missing DACL allows all senders and an empty one denies all. The LDAP search must therefore request the owner and
/// the DACL (`OWNER_SECURITY_INFORMATION`, `DACL_SECURITY_INFORMATION`). An entry that cannot be evaluated makes the
/// list [unreadable](AccessList::unreadable), unless it does not concern sending.
///
/// Entries use two kinds of access mask: MSMQ's (MS-MQMQ 2.2.24), and Active Directory's, which comes from parent
/// objects, the schema's default and directory tools. They give the same bits different meanings; for example,
/// `MQSEC_WRITE_MESSAGE` is "list contents" in the directory. docs/development/spec-notes.md explains how they are distinguished.
pub fn access_list(descriptor: &[u8]) -> Result<AccessList, BadDescriptor> {
    let Some(([revision, _, c0, c1, offsets @ ..], _)) = descriptor.split_first_chunk::<HEADER_SIZE>() else {
        return Err(BadDescriptor::TooShort(descriptor.len()));
    };
    if *revision != 1 {
        return Err(BadDescriptor::Revision(*revision));
    }
    let control = u16::from_le_bytes([*c0, *c1]);
    if control & SELF_RELATIVE == 0 {
        return Err(BadDescriptor::Absolute);
    }
    let [owner, _, _, dacl] = [0, 4, 8, 12].map(|at| {
        let bytes = offsets.get(at..).and_then(|bytes| bytes.first_chunk());
        bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes))
    });
    if control & DACL_PRESENT == 0 || dacl == 0 {
        return Ok(AccessList::everyone());
    }
    let behind = |offset: u32| {
        let at = usize::try_from(offset).ok().filter(|at| *at >= HEADER_SIZE)?;
        descriptor.get(at..)
    };
    let acl = behind(dacl).ok_or(BadDescriptor::Offset { offset: dacl, size: descriptor.len() })?;
    let owner = || match owner {
        0 => Ok(None),
        offset => behind(offset).and_then(acl::read_sid).map(Some).ok_or(BadDescriptor::Owner),
    };

    let mut entries = Vec::new();
    for ace in acl::read(acl)?.into_iter().filter(|ace| !ace.is_inherit_only()) {
        let is_inherited = ace.is_inherited();
        let rights = match ace.kind {
            AceKind::Access(rights) if rights.concern_sending(is_inherited) => rights,
            AceKind::Access(_) => continue,
            AceKind::Other(code) => return Ok(unsupported_entry(code)),
        };
        if let Some(code) = rights.conditional {
            return Ok(unsupported_entry(code));
        }
        let access = if rights.is_denied { Access::Deny } else { Access::Allow };
        let trustee = if rights.sid.as_wire()[..] == OWNER_RIGHTS { owner()? } else { Some(rights.sid) };
        entries.extend(trustee.map(|sid| AccessEntry { access, trustee: Trustee::Sid(sid) }));
    }
    Ok(AccessList::new(entries))
}

fn unsupported_entry(code: u8) -> AccessList {
    AccessList::unreadable(format!("the security descriptor has an entry of type 0x{code:02X}, which is not supported"))
}

impl Rights {
    /// Returns whether these rights cover sending. An ambiguous mask counts in a deny entry, but not in an allow entry.
    fn concern_sending(&self, is_inherited: bool) -> bool {
        let Self { mask, .. } = *self;
        if let Some(object_type) = self.object_type {
            return object_type == MSMQ_SEND && mask & CONTROL_ACCESS != 0;
        }
        let of_queue = mask & (WRITE_MESSAGE | GENERIC_WRITE | GENERIC_ALL) != 0;
        let of_directory = mask & (CONTROL_ACCESS | GENERIC_ALL) != 0;
        // Read-properties without write-properties indicates a directory mask, in which the send bit means "list
        // contents". As an MSMQ mask it would allow setting a queue's properties but not reading them.
        let reads_only = mask & (READ_PROPERTIES | WRITE_PROPERTIES) == READ_PROPERTIES;
        if self.is_denied {
            of_queue || of_directory
        } else if is_inherited || reads_only || mask & DIRECTORY_RIGHTS != 0 {
            of_directory
        } else {
            of_queue
        }
    }
}
