//! The security descriptor of a new queue (MS-DTYP 2.4.6).

use msmq::wire::Guid;

/// `msmq-Send`, the control access right to send to a queue: 06bd3202-df3e-11d1-9c86-006008764d0e.
const MSMQ_SEND: Guid =
    Guid::from_wire([0x02, 0x32, 0xBD, 0x06, 0x3E, 0xDF, 0xD1, 0x11, 0x9C, 0x86, 0x00, 0x60, 0x08, 0x76, 0x4D, 0x0E]);
/// `RIGHT_DS_CONTROL_ACCESS`: grants the control access right that the entry names.
const CONTROL_ACCESS: u32 = 0x0000_0100;
/// `READ_CONTROL`, `RIGHT_DS_LIST_OBJECT`, `RIGHT_DS_READ_PROPERTY`, `RIGHT_DS_LIST_CONTENTS`.
const READ: u32 = 0x0002_0000 | 0x80 | 0x10 | 0x04;
/// Full control of a directory object.
const ALL: u32 = 0x000F_01FF;

/// S-1-1-0, everyone.
const EVERYONE: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];
/// S-1-5-11, authenticated users.
const AUTHENTICATED_USERS: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 5, 11, 0, 0, 0];
/// S-1-5-18, the system.
const SYSTEM: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 5, 18, 0, 0, 0];
/// S-1-5-32-544, the administrators.
const ADMINISTRATORS: &[u8] = &[1, 2, 0, 0, 0, 0, 0, 5, 32, 0, 0, 0, 0x20, 2, 0, 0];
/// S-1-3-4, the object's owner.
const OWNER: &[u8] = &[1, 1, 0, 0, 0, 0, 0, 3, 4, 0, 0, 0];

/// Builds a descriptor that lets everyone send, and lets authenticated users read. The schema's default would let
/// only administrators send. The route or an administrator can restrict senders further.
///
/// It uses Active Directory's access masks: there, MSMQ's mask for sending would let everyone change the queue's
/// properties.
pub(super) fn of_new_queue() -> Vec<u8> {
    /// `ACL_REVISION_DS`, for entries with an object type.
    const ACL_REVISION: u8 = 0x04;
    let entries = [
        entry(0x05 /* ACCESS_ALLOWED_OBJECT_ACE */, CONTROL_ACCESS, Some(MSMQ_SEND), EVERYONE),
        entry(0x00 /* ACCESS_ALLOWED_ACE */, READ, None, AUTHENTICATED_USERS),
        entry(0x00, ALL, None, ADMINISTRATORS),
        entry(0x00, ALL, None, SYSTEM),
        entry(0x00, ALL, None, OWNER),
    ];
    let size = 8 /* the list's head */ + entries.iter().map(Vec::len).sum::<usize>();
    // Revision, Sbz1, Control (SE_DACL_PRESENT and SE_SELF_RELATIVE); no owner, group or SACL; the DACL follows.
    let mut bytes = vec![1, 0, 0x04, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 20, 0, 0, 0];
    bytes.extend_from_slice(&[ACL_REVISION, 0]);
    bytes.extend_from_slice(&(size as u16).to_le_bytes());
    bytes.extend_from_slice(&(entries.len() as u16).to_le_bytes());
    bytes.extend_from_slice(&[0, 0]);
    bytes.extend(entries.concat());
    bytes
}

fn entry(kind: u8, mask: u32, object_type: Option<Guid>, sid: &[u8]) -> Vec<u8> {
    let mut content = mask.to_le_bytes().to_vec();
    if let Some(object_type) = object_type {
        content.extend_from_slice(&1_u32.to_le_bytes() /* ACE_OBJECT_TYPE_PRESENT */);
        content.extend_from_slice(&object_type.to_wire());
    }
    content.extend_from_slice(sid);
    let size = 4 /* AceType, AceFlags, AceSize */ + content.len();
    let mut bytes = vec![kind, 0];
    bytes.extend_from_slice(&(size as u16).to_le_bytes());
    bytes.extend(content);
    bytes
}

#[cfg(test)]
mod tests {
    use msmq::wire::SenderId;

    use super::*;
    use crate::directory::published::access_list;
    use crate::security::Groups;

    #[test]
    fn everyone_may_send_to_a_new_queue() {
        let list = access_list(&of_new_queue()).unwrap();
        assert_eq!(list.why_unreadable(), None);
        for sender in [SenderId::None, SenderId::Sid("S-1-5-21-1-2-3-1104".parse().unwrap())] {
            assert!(list.permit(&sender, Groups::default()).is_ok());
        }
    }
}
