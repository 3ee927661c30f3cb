//! Parses the binary form of an access control list (MS-DTYP 2.4.4, 2.4.5).

use bytes::Bytes;
use msmq::wire::{Guid, Sid};

use super::security_descriptor::BadDescriptor;
use super::{take, take_u32};

/// Size of the ACL header in bytes.
const HEADER_SIZE: usize = 1 /* AclRevision */ + 1 /* Sbz1 */ + 2 /* AclSize */ + 2 /* AceCount */ + 2 /* Sbz2 */;
/// `ACL_REVISION` and `ACL_REVISION_DS`.
const REVISIONS: [u8; 2] = [0x02, 0x04];
/// Size of the header that all entry types share, in bytes.
const ACE_HEADER_SIZE: usize = 1 /* AceType */ + 1 /* AceFlags */ + 2 /* AceSize */;

/// An access control entry.
#[derive(Debug)]
pub(super) struct Ace {
    pub(super) flags: u8,
    pub(super) kind: AceKind,
}

impl Ace {
    /// Returns whether `INHERIT_ONLY_ACE` is set: the entry does not apply to the object itself.
    pub(super) const fn is_inherit_only(&self) -> bool {
        self.flags & 0x08 != 0
    }

    /// Returns whether `INHERITED_ACE` is set: the entry comes from a parent object.
    pub(super) const fn is_inherited(&self) -> bool {
        self.flags & 0x10 != 0
    }
}

/// The type-specific content of an access control entry.
#[derive(Debug)]
pub(super) enum AceKind {
    /// Allows or denies rights.
    Access(Rights),
    /// Any other entry type, with its type code.
    Other(u8),
}

/// The rights that an entry allows or denies to a SID.
#[derive(Debug)]
pub(super) struct Rights {
    pub(super) is_denied: bool,
    pub(super) mask: u32,
    /// The property or control access right to which the entry is limited.
    pub(super) object_type: Option<Guid>,
    /// The entry's type code if it is conditional (a "callback" entry).
    pub(super) conditional: Option<u8>,
    pub(super) sid: Sid,
}

/// Parses the entries of the ACL at the start of `bytes`.
pub(super) fn read(bytes: &[u8]) -> Result<Vec<Ace>, BadDescriptor> {
    let Some(([revision, _, s0, s1, c0, c1, _, _], _)) = bytes.split_first_chunk::<HEADER_SIZE>() else {
        return Err(BadDescriptor::ListCut);
    };
    if !REVISIONS.contains(revision) {
        return Err(BadDescriptor::ListRevision(*revision));
    }
    let size = usize::from(u16::from_le_bytes([*s0, *s1]));
    let mut rest = bytes.get(HEADER_SIZE..size).ok_or(BadDescriptor::ListCut)?;
    let count = u16::from_le_bytes([*c0, *c1]);
    (1..=count).map(|number| read_ace(&mut rest).ok_or(BadDescriptor::Entry { number })).collect()
}

/// Parses the next entry. Returns `None` if it does not match its declared size or type.
fn read_ace(rest: &mut &[u8]) -> Option<Ace> {
    let ([code, flags, s0, s1], _) = rest.split_first_chunk::<ACE_HEADER_SIZE>()?;
    let size = usize::from(u16::from_le_bytes([*s0, *s1]));
    if !size.is_multiple_of(4) {
        return None;
    }
    let content = take(rest, size)?.get(ACE_HEADER_SIZE..)?;
    Some(Ace { flags: *flags, kind: read_kind(*code, content)? })
}

fn read_kind(code: u8, mut content: &[u8]) -> Option<AceKind> {
    let (is_denied, has_object, is_conditional) = match code {
        0x00 => (false, false, false), // ACCESS_ALLOWED_ACE_TYPE
        0x01 => (true, false, false),  // ACCESS_DENIED_ACE_TYPE
        0x05 => (false, true, false),  // ACCESS_ALLOWED_OBJECT_ACE_TYPE
        0x06 => (true, true, false),   // ACCESS_DENIED_OBJECT_ACE_TYPE
        0x09 => (false, false, true),  // ACCESS_ALLOWED_CALLBACK_ACE_TYPE
        0x0A => (true, false, true),   // ACCESS_DENIED_CALLBACK_ACE_TYPE
        0x0B => (false, true, true),   // ACCESS_ALLOWED_CALLBACK_OBJECT_ACE_TYPE
        0x0C => (true, true, true),    // ACCESS_DENIED_CALLBACK_OBJECT_ACE_TYPE
        _ => return Some(AceKind::Other(code)),
    };
    let mask = take_u32(&mut content)?;
    let (object_type, content) = if has_object { split_object_type(content)? } else { (None, content) };
    // Any bytes after the SID are a condition or padding.
    let sid = read_sid(content)?;
    Some(AceKind::Access(Rights { is_denied, mask, object_type, conditional: is_conditional.then_some(code), sid }))
}

/// Parses `Flags`, `ObjectType` and `InheritedObjectType`, and returns the object type and the remaining bytes.
/// `InheritedObjectType` affects only child objects and is ignored.
fn split_object_type(mut content: &[u8]) -> Option<(Option<Guid>, &[u8])> {
    let flags = take_u32(&mut content)?;
    let mut guid = |bit| if flags & bit == 0 { Some(&[][..]) } else { take(&mut content, 16) };
    let object_type = guid(0x01 /* ACE_OBJECT_TYPE_PRESENT */)?;
    guid(0x02 /* ACE_INHERITED_OBJECT_TYPE_PRESENT */)?;
    Some((object_type.try_into().ok().map(Guid::from_wire), content))
}

/// Parses the SID at the start of `bytes` (MS-DTYP 2.4.2.2).
pub(super) fn read_sid(bytes: &[u8]) -> Option<Sid> {
    let [0x01 /* Revision */, count, ..] = bytes else { return None };
    let size = 1 /* Revision */ + 1 /* SubAuthorityCount */ + 6 /* IdentifierAuthority */ + 4 * usize::from(*count);
    Sid::from_wire(Bytes::copy_from_slice(bytes.get(..size)?))
}
