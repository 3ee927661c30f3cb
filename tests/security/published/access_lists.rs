//! Evaluating the send right in a queue's security descriptor.

use mqbridge::internals::directory::published::{BadDescriptor, access_list};
use mqbridge::internals::security::{AccessDenied, AccessList, Groups};
use msmq::wire::{Guid, SenderId, Sid};

const ANNA: &str = "S-1-5-21-1-2-3-1104";
const SENDERS: &str = "S-1-5-21-1-2-3-513";
const GUEST: &str = "S-1-5-21-1-2-3-501";
const EVERYONE: &str = "S-1-1-0";
const ANONYMOUS: &str = "S-1-5-7";
const SELF: &str = "S-1-5-10";
const AUTHENTICATED: &str = "S-1-5-11";
const CREATOR_OWNER: &str = "S-1-3-0";
const OWNER_RIGHTS: &str = "S-1-3-4";
const OLD_SYSTEMS: &str = "S-1-5-32-554";

const ALLOW: u8 = 0x00;
const DENY: u8 = 0x01;
const ALLOW_OBJECT: u8 = 0x05;
const DENY_OBJECT: u8 = 0x06;

const INHERIT_ONLY: u8 = 0x08;
const INHERITED: u8 = 0x10;

/// `MQSEC_WRITE_MESSAGE`.
const WRITE: u32 = 0x04;
/// `MQSEC_QUEUE_GENERIC_ALL`, `MQSEC_QUEUE_GENERIC_READ`.
const QUEUE_ALL: u32 = 0x000F_003F;
const QUEUE_READ: u32 = 0x0002_002B;
/// The access mask bit with which Active Directory grants a control access right.
const CONTROL_ACCESS: u32 = 0x0100;

fn sid(text: &str) -> Sid {
    text.parse().unwrap()
}

fn ace_with(code: u8, flags: u8, content: &[u8]) -> Vec<u8> {
    let size = 4 + content.len() as u16;
    [&[code, flags][..], &size.to_le_bytes(), content].concat()
}

fn ace(code: u8, flags: u8, mask: u32, who: &str) -> Vec<u8> {
    ace_with(code, flags, &[&mask.to_le_bytes()[..], sid(who).as_wire()].concat())
}

fn allow(mask: u32, who: &str) -> Vec<u8> {
    ace(ALLOW, 0, mask, who)
}

fn deny(mask: u32, who: &str) -> Vec<u8> {
    ace(DENY, 0, mask, who)
}

fn object_ace(code: u8, flags: u8, mask: u32, types: [Option<&str>; 2], who: &str) -> Vec<u8> {
    let bits = u32::from(types[0].is_some()) | u32::from(types[1].is_some()) << 1;
    let mut content = [mask, bits].map(u32::to_le_bytes).as_flattened().to_vec();
    for guid in types.into_iter().flatten() {
        content.extend(guid.parse::<Guid>().unwrap().to_wire());
    }
    content.extend(sid(who).as_wire());
    ace_with(code, flags, &content)
}

const SEND: Option<&str> = Some("06bd3202-df3e-11d1-9c86-006008764d0e");
const RECEIVE: Option<&str> = Some("06bd3200-df3e-11d1-9c86-006008764d0e");

fn acl(aces: &[Vec<u8>]) -> Vec<u8> {
    let entries = aces.concat();
    let numbers = [8 + entries.len() as u16, aces.len() as u16, 0].map(u16::to_le_bytes);
    [&[0x04, 0][..], numbers.as_flattened(), &entries].concat()
}

/// Returns a descriptor with Anna as the owner.
fn descriptor_of(acl: &[u8]) -> Vec<u8> {
    let owner = sid(ANNA);
    let dacl = 20 + owner.as_wire().len() as u32;
    let offsets = [20, 0, 0, dacl].map(u32::to_le_bytes);
    [&[1, 0, 0x04, 0x80][..], offsets.as_flattened(), owner.as_wire(), acl].concat()
}

fn descriptor(aces: &[Vec<u8>]) -> Vec<u8> {
    descriptor_of(&acl(aces))
}

/// Lists which of these may send: Anna (a member of [`SENDERS`]), the guest, a sender without an ID, and a queue
/// manager.
fn who_may(list: &AccessList) -> String {
    let groups = [sid(SENDERS)];
    let of_anna = Groups { names: &[], sids: &groups };
    let machine = SenderId::QueueManager(Guid::from_wire([1; 16]));
    let all = [
        ("anna", SenderId::Sid(sid(ANNA)), of_anna),
        ("guest", SenderId::Sid(sid(GUEST)), Groups::default()),
        ("unnamed", SenderId::None, Groups::default()),
        ("machine", machine, Groups::default()),
    ];
    let let_in = all.into_iter().filter(|(_, sender, groups)| list.permit(sender, *groups).is_ok());
    let_in.map(|(name, ..)| name).collect::<Vec<_>>().join(" ")
}

fn check(rows: &[(&str, &[Vec<u8>], &str)]) {
    for (what, aces, expected) in rows {
        let list = access_list(&descriptor(aces)).unwrap();
        assert_eq!(who_may(&list), *expected, "{what}: {list}");
    }
}

const ALL: &str = "anna guest unnamed machine";

#[test]
fn a_missing_list_allows_all_and_an_empty_one_denies_all() {
    let mut absent = descriptor(&[deny(WRITE, EVERYONE)]);
    absent[2] = 0;
    let mut null = descriptor(&[deny(WRITE, EVERYONE)]);
    null[16..20].fill(0);
    for bytes in [absent, null] {
        assert_eq!(access_list(&bytes), Ok(AccessList::everyone()));
    }
    check(&[("empty", &[], ""), ("everyone", &[allow(WRITE, EVERYONE)], ALL)]);
}

#[test]
fn the_first_entry_that_concerns_the_sender_decides() {
    check(&[
        ("allow", &[allow(WRITE, ANNA)], "anna"),
        ("by group", &[allow(WRITE, SENDERS)], "anna"),
        ("deny before", &[deny(WRITE, ANNA), allow(WRITE, EVERYONE)], "guest"),
        ("deny behind", &[allow(WRITE, EVERYONE), deny(WRITE, ANNA)], ALL),
        ("deny a group", &[deny(WRITE, SENDERS), allow(WRITE, ANNA)], ""),
        ("deny another", &[deny(WRITE, GUEST), allow(WRITE, ANNA)], "anna"),
        ("deny everyone", &[deny(WRITE, EVERYONE), allow(WRITE, ANNA)], ""),
        ("in between", &[allow(WRITE, ANNA), deny(WRITE, SENDERS), allow(WRITE, EVERYONE)], "anna guest"),
    ]);
}

#[test]
fn only_the_right_to_send_counts() {
    check(&[
        ("read", &[allow(QUEUE_READ, ANNA)], ""),
        ("all", &[allow(QUEUE_ALL, ANNA)], "anna"),
        ("generic write", &[allow(0x4000_0000, ANNA)], "anna"),
        ("generic all", &[allow(0x1000_0000, ANNA)], "anna"),
        ("generic read", &[allow(0x8000_0000, ANNA)], ""),
        ("generic execute", &[allow(0x2000_0000, ANNA)], ""),
        ("maximum allowed", &[allow(0x0200_0000, ANNA)], ""),
        ("all but to send", &[allow(QUEUE_ALL & !WRITE, ANNA)], ""),
        ("nothing", &[allow(0, EVERYONE)], ""),
        ("deny to read", &[deny(QUEUE_READ, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("deny nothing", &[deny(0, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("deny maximum allowed", &[deny(0x0200_0000, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("deny generic write", &[deny(0x4000_0000, ANNA), allow(WRITE, EVERYONE)], "guest"),
        ("deny generic all", &[deny(0x1000_0000, ANNA), allow(WRITE, EVERYONE)], "guest"),
    ]);
}

/// Uses the descriptors that MSMQ writes for a new queue (MS-MQDMPR 3.1.7.1.3.1).
#[test]
fn new_queues_are_as_msmq_makes_them() {
    check(&[
        ("of a domain user", &[allow(0x0002_0020, EVERYONE), allow(QUEUE_ALL, ANNA)], "anna"),
        ("of others", &[allow(QUEUE_ALL, EVERYONE)], ALL),
        ("for SOAP", &[allow(0x0002_0024, EVERYONE), allow(WRITE, ANONYMOUS), allow(QUEUE_ALL, ANNA)], ALL),
    ]);
}

#[test]
fn well_known_sids_match_the_senders_they_stand_for() {
    check(&[
        ("authenticated users", &[allow(WRITE, AUTHENTICATED)], "anna"),
        ("not authenticated users", &[deny(WRITE, AUTHENTICATED), allow(WRITE, EVERYONE)], "guest"),
        ("anonymous", &[allow(WRITE, ANONYMOUS)], "unnamed"),
        ("not anonymous", &[deny(WRITE, ANONYMOUS), allow(WRITE, EVERYONE)], "anna guest"),
        (
            "anonymous before a denial",
            &[allow(WRITE, ANONYMOUS), deny(WRITE, ANNA), allow(WRITE, EVERYONE)],
            "guest unnamed",
        ),
        ("self", &[allow(WRITE, SELF)], ""),
        ("not self", &[deny(WRITE, SELF), allow(WRITE, EVERYONE)], ALL),
        ("creator", &[allow(WRITE, CREATOR_OWNER)], ""),
        ("not creator", &[deny(WRITE, CREATOR_OWNER), allow(WRITE, EVERYONE)], ALL),
        ("owner", &[allow(WRITE, OWNER_RIGHTS)], "anna"),
        ("not owner", &[deny(WRITE, OWNER_RIGHTS), allow(WRITE, EVERYONE)], "guest"),
    ]);
    for placeholder in [SELF, CREATOR_OWNER] {
        let list = access_list(&descriptor(&[allow(WRITE, placeholder)])).unwrap();
        let claims_it = SenderId::Sid(sid(placeholder));
        assert!(list.permit(&claims_it, Groups::default()).is_err(), "nobody is {placeholder}, say what he may");
    }
    let list = access_list(&descriptor(&[allow(WRITE, AUTHENTICATED)])).unwrap();
    assert!(list.permit(&SenderId::Sid(sid(ANONYMOUS)), Groups::default()).is_err());

    let mut of_nobody = descriptor(&[allow(WRITE, OWNER_RIGHTS)]);
    of_nobody[4..8].fill(0);
    assert_eq!(who_may(&access_list(&of_nobody).unwrap()), "", "without owner");
    of_nobody[4..8].copy_from_slice(&4000_u32.to_le_bytes());
    assert_eq!(access_list(&of_nobody), Err(BadDescriptor::Owner));
}

#[test]
fn inherit_only_entries_do_not_apply_to_the_queue() {
    check(&[
        ("allow", &[ace(ALLOW, INHERIT_ONLY, WRITE, EVERYONE)], ""),
        ("deny", &[ace(DENY, INHERIT_ONLY, WRITE, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("unknown", &[ace(0x13, INHERIT_ONLY | 0x02, WRITE, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("conditional", &[ace(0x0A, INHERIT_ONLY, WRITE, EVERYONE), allow(WRITE, EVERYONE)], ALL),
        ("children too", &[ace(ALLOW, 0x03, WRITE, ANNA)], "anna"),
    ]);
}

#[test]
fn an_object_entry_applies_only_if_it_names_the_send_right() {
    let object = |code, mask, types| object_ace(code, 0, mask, types, ANNA);
    let all = || allow(WRITE, EVERYONE);
    check(&[
        ("whole", &[object(ALLOW_OBJECT, WRITE, [None, None])], "anna"),
        ("not the whole", &[object(DENY_OBJECT, WRITE, [None, None]), all()], "guest"),
        ("heirs of a type", &[object(ALLOW_OBJECT, WRITE, [None, RECEIVE])], "anna"),
        ("another part", &[object(ALLOW_OBJECT, QUEUE_ALL, [RECEIVE, None])], ""),
        ("not another part", &[object(DENY_OBJECT, QUEUE_ALL, [RECEIVE, None]), all()], ALL),
        ("msmq-Send", &[object(ALLOW_OBJECT, CONTROL_ACCESS, [SEND, None])], "anna"),
        ("msmq-Send from above", &[object_ace(ALLOW_OBJECT, INHERITED, CONTROL_ACCESS, [SEND, RECEIVE], ANNA)], "anna"),
        ("not msmq-Send", &[object(DENY_OBJECT, CONTROL_ACCESS, [SEND, None]), all()], "guest"),
        ("msmq-Send without the right", &[object(ALLOW_OBJECT, 0x10, [SEND, None])], ""),
        ("msmq-Receive", &[object(ALLOW_OBJECT, CONTROL_ACCESS, [RECEIVE, None])], ""),
    ]);
}

/// In Active Directory's own rights, the `MQSEC_WRITE_MESSAGE` bit means "list contents", which all users have.
#[test]
fn the_directorys_own_rights_are_not_taken_for_those_of_queues() {
    // The schema's default for queues: D:(A;;RPWPCRCCDCLCLORCWOWDSDDTSW;;;DA)(A;;RPLCLORC;;;AU).
    let (full, list) = (0x000F_01FF, 0x0002_0094);
    check(&[
        ("schema", &[allow(full, ANNA), allow(list, AUTHENTICATED)], "anna"),
        ("list", &[allow(list, EVERYONE)], ""),
        // LCRP and LCRPRC as an administrator selects them, then MSMQ's masks for sending and reading properties.
        ("list contents and read", &[allow(0x14, EVERYONE), allow(0x0002_0014, ANNA)], ""),
        ("send and get properties", &[allow(0x0002_0024, ANNA)], "anna"),
        ("send and all properties", &[allow(0x34, ANNA)], "anna"),
        (
            "list contents from above",
            &[ace(ALLOW, INHERITED | 0x02, WRITE, OLD_SYSTEMS), ace(ALLOW, INHERITED, WRITE, ANNA)],
            "",
        ),
        ("generic write from above", &[ace(ALLOW, INHERITED, 0x4000_0000, ANNA)], ""),
        ("full from above", &[ace(ALLOW, INHERITED | 0x02, full, ANNA)], "anna"),
        ("control access", &[allow(CONTROL_ACCESS, ANNA)], "anna"),
        ("not control access", &[deny(CONTROL_ACCESS, ANNA), allow(WRITE, EVERYONE)], "guest"),
        ("not, from above", &[ace(DENY, INHERITED, WRITE, ANNA), allow(WRITE, EVERYONE)], "guest"),
    ]);
}

#[test]
fn an_entry_that_cannot_be_evaluated_denies_all_with_a_reason() {
    for code in [0x02, 0x03, 0x04, 0x07, 0x08, 0x0D, 0x0E, 0x0F, 0x10, 0x11, 0x12, 0x13, 0x14, 0xFF] {
        let list = access_list(&descriptor(&[allow(WRITE, EVERYONE), ace_with(code, 0, &[])])).unwrap();
        let reason = format!("the security descriptor has an entry of type 0x{code:02X}, which is not supported");
        assert_eq!(list, AccessList::unreadable(reason.clone()));
        assert_eq!(who_may(&list), "");
        let denied = list.permit(&SenderId::Sid(sid(ANNA)), Groups::default()).unwrap_err();
        assert_eq!(denied, AccessDenied::Unreadable(reason));
    }
    let list = access_list(&descriptor(&[ace_with(0x13, 0, &[])])).unwrap();
    let denied = list.permit(&SenderId::None, Groups::default()).unwrap_err();
    assert_eq!(
        denied.to_string(),
        "cannot evaluate the access list, so all senders are denied: the security descriptor has an entry of type 0x13, which \
         is not supported"
    );
}

/// Conditional entries cannot be evaluated, which matters only if they concern the send right.
#[test]
fn conditions_are_not_evaluated() {
    let condition = b"artx\xF8\x02\0\0\0x\0\0";
    let with_condition = |code, mask: u32, types: &[u8]| {
        ace_with(code, 0, &[&mask.to_le_bytes()[..], types, sid(ANNA).as_wire(), condition].concat())
    };
    let whole = [0; 4];
    let receive = [&[1, 0, 0, 0][..], &RECEIVE.unwrap().parse::<Guid>().unwrap().to_wire()].concat();
    for (code, types) in [(0x09, &[][..]), (0x0A, &[]), (0x0B, &whole), (0x0C, &whole)] {
        let of_sending =
            access_list(&descriptor(&[with_condition(code, WRITE, types), allow(WRITE, EVERYONE)])).unwrap();
        let reason = format!("the security descriptor has an entry of type 0x{code:02X}, which is not supported");
        assert_eq!(of_sending.why_unreadable(), Some(reason.as_str()));
        let of_reading = with_condition(code, QUEUE_READ, types);
        check(&[("of reading", &[of_reading, allow(WRITE, EVERYONE)], ALL)]);
    }
    for code in [0x0B, 0x0C] {
        check(&[("a part", &[with_condition(code, QUEUE_ALL, &receive), allow(WRITE, EVERYONE)], ALL)]);
    }
}

#[test]
fn a_damaged_descriptor_is_refused_as_a_whole() {
    let good = descriptor(&[allow(WRITE, EVERYONE), allow(WRITE, ANNA)]);
    assert!(access_list(&good).is_ok());
    for size in 0..good.len() {
        assert!(access_list(&good[..size]).is_err(), "cut to {size} bytes");
    }
    let changed = |at: usize, bytes: &[u8]| {
        let mut bad = good.clone();
        bad[at..at + bytes.len()].copy_from_slice(bytes);
        access_list(&bad).unwrap_err()
    };
    let dacl = 20 + sid(ANNA).as_wire().len();
    let (first, second) = (1, 2);
    for (what, at, bytes, error) in [
        ("revision", 0, &[2][..], BadDescriptor::Revision(2)),
        ("absolute", 3, &[0], BadDescriptor::Absolute),
        ("offset beyond", 16, &[0xFF; 4], BadDescriptor::Offset { offset: u32::MAX, size: good.len() }),
        ("offset into the header", 16, &[4, 0, 0, 0], BadDescriptor::Offset { offset: 4, size: good.len() }),
        ("list revision", dacl, &[3], BadDescriptor::ListRevision(3)),
        ("list size zero", dacl + 2, &[0, 0], BadDescriptor::ListCut),
        ("list size beyond", dacl + 2, &[0xFF, 0xFF], BadDescriptor::ListCut),
        ("list ends before its entries", dacl + 2, &[8, 0], BadDescriptor::Entry { number: first }),
        ("more entries said", dacl + 4, &[3, 0], BadDescriptor::Entry { number: 3 }),
        ("entry size zero", dacl + 8 + 2, &[0, 0], BadDescriptor::Entry { number: first }),
        ("entry size odd", dacl + 8 + 2, &[21, 0], BadDescriptor::Entry { number: first }),
        ("entry without its SID", dacl + 8 + 2, &[8, 0], BadDescriptor::Entry { number: first }),
        ("SID longer than its entry", dacl + 8 + 9, &[2], BadDescriptor::Entry { number: first }),
        ("SID of 255 numbers", dacl + 8 + 20 + 9, &[255], BadDescriptor::Entry { number: second }),
        ("SID of revision 2", dacl + 8 + 20 + 8, &[2], BadDescriptor::Entry { number: second }),
    ] {
        assert_eq!(changed(at, bytes), error, "{what}");
    }
    assert_eq!(
        changed(dacl + 8 + 2, &[8, 0]).to_string(),
        "entry 1 of the access list is truncated or has no valid SID"
    );
    let mut object = object_ace(ALLOW_OBJECT, 0, CONTROL_ACCESS, [SEND, RECEIVE], ANNA);
    object[8] = 1;
    assert_eq!(access_list(&descriptor(&[object])), Err(BadDescriptor::Entry { number: 1 }), "a GUID for a SID");
    let longer = [
        allow(WRITE, EVERYONE),
        ace_with(ALLOW, 0, &[&WRITE.to_le_bytes()[..], sid(ANNA).as_wire(), &[0; 8]].concat()),
    ];
    check(&[("an entry longer than it need be", &longer, ALL)]);
}
