//! The parameters of the methods, against the IDL of MS-MQRR and MS-RPCE.

use std::time::Duration;

use bytes::Bytes;

use super::script::{EMPTY, HELLO, changed, hex, mapped, tower};
use crate::remote::{Access, Call, EndReceive, Interface, QueueHandle, RemoteMessage, RpcError, Status};
use crate::wire::{DirectName, FormatName, Guid, QueuePath};

const HANDLE: &str = "00000000 0102030405060708090a0b0c0d0e0f10";

fn open(name: &str, access: Access) -> Result<Call<QueueHandle>, RpcError> {
    Call::open_queue(&FormatName::parse_direct(name).unwrap(), access, Guid::from_wire([0xCC; 16]))
}

fn opened(answer: Vec<u8>) -> Result<QueueHandle, RpcError> {
    open(r"OS:w\q", Access::Peek).unwrap().decode(&answer.into())
}

fn handle() -> QueueHandle {
    opened(hex(HANDLE)).unwrap()
}

fn started(answer: Vec<u8>) -> Result<Option<RemoteMessage>, RpcError> {
    Call::peek(handle(), 0).decode(&answer.into())
}

fn ports(answer: Vec<u8>) -> Result<Vec<u16>, RpcError> {
    let endpoints = Call::map(Interface::REMOTE_READ).decode(&answer.into())?;
    let matching = endpoints.iter().filter(|endpoint| endpoint.interface.serves(Interface::REMOTE_READ));
    Ok(matching.map(|endpoint| endpoint.port).collect())
}

#[track_caller]
fn assert_request<T>(call: &Call<T>, opnum: u16, stub: &str) {
    assert_eq!((call.opnum(), call.stub()), (opnum, &hex(stub)[..]));
}

#[test]
fn open_sends_the_name_in_utf16_and_the_access() {
    let rest = "cccccccccccccccccccccccccccccccc 01000000 06 01 b11d 01000000";
    let padded = "03000000 03000000 00000200 07000000 00000000 07000000 4f0053003a0077005c00e4000000 0000";
    for (access, fields) in [
        (Access::Peek, "20000000 00000000"),
        (Access::Receive, "01000000 00000000"),
        (Access::ReceiveExclusive, "01000000 01000000"),
    ] {
        assert_request(&open(r"OS:w\ä", access).unwrap(), 2, &format!("{padded} {fields} {rest}"));
    }
    let pair = "03000000 03000000 00000200 08000000 00000000 08000000 4f0053003a0077005c003dd800de0000";
    assert_request(&open(r"OS:w\😀", Access::Receive).unwrap(), 2, &format!("{pair} 01000000 00000000 {rest}"));
}

#[test]
fn journals_dead_letters_and_sub_queues_have_their_type_and_flags() {
    for (name, format) in [
        (r"OS:w\private$\q;JOURNAL", "03 81 0000 03"),
        (r"OS:w\system$;JOURNAL", "03 81 0000 03"),
        (r"OS:w\system$;DEADLETTER", "03 82 0000 03"),
        (r"OS:w\system$;DEADXACT", "03 83 0000 03"),
        (r"OS:w\q;poison", "08 05 0000 08"),
    ] {
        let call = open(name, Access::Receive).unwrap();
        assert_eq!(call.stub()[..5], hex(format), "{name}");
        let text: Vec<_> = name.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(call.stub()[24..].starts_with(&text), "{name}");
    }
}

#[test]
fn a_cursor_is_created_moved_and_closed() {
    let create = Call::create_cursor(handle());
    assert_request(&create, 4, HANDLE);
    let cursor = create.decode(&hex("0b000000 00000000").into()).unwrap();
    let peek =
        |action| format!("{HANDLE} 00000000 0000000000000000 0b000000 {action} 00000000 09000000 00005000 00005000");
    assert_request(&Call::peek_current(handle(), cursor, 9), 7, &peek("00000080"));
    assert_request(&Call::peek_next(handle(), cursor, 9), 7, &peek("01000080"));
    assert_request(&Call::close_cursor(handle(), cursor), 5, &format!("{HANDLE} 0b000000"));
    assert_eq!(create.decode(&vec![0; 8].into()), Err(RpcError::Malformed("the cursor is null")));
    assert_eq!(create.decode(&hex("00000000 07000ec0").into()), Err(RpcError::Failed(Status::new(0xC00E_0007))));
}

#[test]
fn a_name_that_could_open_another_queue_is_not_sent() {
    assert!(matches!(open(r"HTTP://w/msmq\q", Access::Receive), Err(RpcError::InvalidRequest(_))));
    for name in ["a\0b".to_owned(), "a".repeat(70_000)] {
        let queue = QueuePath::Public { name, suffix: None };
        let name = DirectName { queue, ..FormatName::parse_direct(r"OS:w\q").unwrap() };
        assert!(Call::open_queue(&name, Access::Receive, Guid::NULL).is_err());
    }
}

#[test]
fn start_end_and_close_send_their_parameters() {
    let start = |fields| format!("{HANDLE} 00000000 0000000000000000 00000000 {fields} 00005000 00005000");
    assert_request(&Call::start_receive(handle(), 9, Duration::from_secs(2)), 7, &start("00000000 d0070000 09000000"));
    assert_request(&Call::start_receive(handle(), 9, Duration::MAX), 7, &start("00000000 feffffff 09000000"));
    assert_request(&Call::peek(handle(), 9), 7, &start("00000080 00000000 09000000"));
    assert_request(&Call::end_receive(handle(), 9, EndReceive::Delete), 9, &format!("{HANDLE} 02000000 09000000"));
    assert_request(&Call::end_receive(handle(), 9, EndReceive::GiveBack), 9, &format!("{HANDLE} 01000000 09000000"));
    assert_request(&Call::close_queue(handle()), 3, HANDLE);
}

#[test]
fn a_start_returns_a_message_nothing_or_its_status() {
    let hello = RemoteMessage { packet: Bytes::from_static(b"hello"), lookup_id: 1, arrived: 0x6000_0000 };
    assert_eq!(started(hex(HELLO)), Ok(Some(hello.clone())));
    for code in ["1b000ec0", "1d000ec0", "88000ec0"] {
        assert_eq!(started(changed(hex(EMPTY), hex(EMPTY).len() - 4, &hex(code))), Ok(None), "{code}");
    }
    let padding_and_pointers = [(4, 4), (20, 4), (30, 2), (40, 4), (53, 3)];
    let filled = padding_and_pointers.iter().fold(hex(HELLO), |bytes, &(at, size)| changed(bytes, at, &[9; 4][..size]));
    assert_eq!(started(filled), Ok(Some(hello)));
    let error = started(changed(hex(HELLO), 56, &hex("07000ec0"))).unwrap_err();
    assert_eq!(error.to_string(), "the server answered with an error (MQ_ERROR_INVALID_HANDLE, 0xC00E0007)");
}

#[test]
fn a_cut_or_inconsistent_section_is_no_message() {
    assert_eq!(started(changed(hex(HELLO), 32, &[6])), Err(RpcError::Cut { sent: 5, full: 6 }));
    let two_sections = "00000060 00000000 01000000 00000000 02000000 00000200 02000000
        01000000 09000000 01000000 04000200  02000000 02000000 02000000 08000200
        01000000 68000000  02000000 21210000  00000000";
    assert_eq!(started(hex(two_sections)), Err(RpcError::Cut { sent: 3, full: 11 }));
    // The count, its copy, the type, the full size, the size and its copy.
    for (at, value) in [(16, 2), (24, 0), (28, 1), (32, 4), (36, 4), (44, 4)] {
        assert!(matches!(started(changed(hex(HELLO), at, &[value])), Err(RpcError::Malformed(_))), "{at}");
    }
    let huge = |offsets: [usize; 2]| offsets.iter().fold(hex(HELLO), |bytes, &at| changed(bytes, at, &[0xFF; 4]));
    assert!(matches!(started(huge([16, 24])), Err(RpcError::Malformed(_))));
    assert_eq!(started(huge([36, 44])), Err(RpcError::Truncated("the packet")));
    assert!(matches!(started(vec![0; 28]), Err(RpcError::Malformed(_))), "success without a section");
}

#[test]
fn a_shorter_or_longer_answer_is_refused() {
    fn check<T>(call: &Call<T>, answer: &[u8]) {
        let longer = Bytes::from([answer, &[0; 8]].concat());
        for size in 0..=longer.len() {
            assert_eq!(call.decode(&longer.slice(..size)).is_ok(), size == answer.len(), "{size}");
        }
    }
    check(&open(r"OS:w\q", Access::Peek).unwrap(), &hex(HANDLE));
    check(&Call::peek(handle(), 0), &hex(HELLO));
    check(&Call::peek(handle(), 0), &hex(EMPTY));
    check(&Call::end_receive(handle(), 1, EndReceive::Delete), &[0; 4]);
    check(&Call::close_queue(handle()), &[0; 24]);
    check(&Call::map(Interface::REMOTE_READ), &mapped(&[2103, 2105]));
}

#[test]
fn a_null_handle_and_a_failed_end_are_errors() {
    assert_eq!(opened(vec![0; 20]), Err(RpcError::Malformed("the queue handle is null")));
    let ended = Call::end_receive(handle(), 1, EndReceive::Delete).decode(&hex("1b000ec0").into());
    assert_eq!(ended, Err(RpcError::Failed(Status::new(0xC00E_001B))));
}

#[test]
fn the_mapper_is_asked_for_a_tcp_tower() {
    let (object, handle) = ("00".repeat(16), "00".repeat(20));
    let stub = format!("01000000 {object} 02000000 4b000000 4b000000 {} 00 {handle} 08000000", tower(0, "00000000"));
    assert_request(&Call::map(Interface::REMOTE_READ), 3, &stub);
}

#[test]
fn only_tcp_towers_of_the_interface_give_a_port() {
    assert_eq!(ports(mapped(&[49668, 0, 2103, 2103, 2105])), Ok(vec![49668, 2103, 2105]));
    let with = |at: usize, value| ports(changed(mapped(&[2103]), 48 + at, &[value]));
    assert_eq!(with(5, 0), Ok(vec![]), "another UUID");
    assert_eq!(with(21, 2), Ok(vec![]), "another major version");
    // Three floors, no UUID, another transfer syntax, connectionless, UDP.
    for (at, value) in [(0, 3), (4, 0), (30, 0), (54, 0x0A), (61, 0x08)] {
        assert_eq!(with(at, value), Err(RpcError::Malformed("no tower has a TCP port")), "{at}");
    }
    assert_eq!(with(0, 6), Err(RpcError::Truncated("a tower")));
    for at in [20, 28, 32, 40] {
        assert!(matches!(ports(changed(mapped(&[2103]), at, &[2])), Err(RpcError::Malformed(_))), "{at}");
    }
    assert!(ports(mapped(&[2103; 9])).is_err());
    for none in [mapped(&[]), changed(mapped(&[]), 36, &hex("d6a0c916"))] {
        assert_eq!(ports(none), Err(RpcError::Failed(Status::NOT_REGISTERED)));
    }
}
