//! The remote read client against Scapy's server, which shares no code with it.

use msmq::net::{Anonymous, QueueBrowser, RemoteErrorKind as Kind, RemoteMachine};
use msmq::remote::Access;
use msmq::wire::FormatName;
use serde_json::{Value, json};
use test_support::remote_client::{
    CLIENT, LOGIN, QUEUE, WRONG_LOGIN, assert_fails, machine, make_every_call, open, open_as, receive_sizes,
};
use testkit::{ScapyServer, TestkitError};

fn with_queue(started: Result<ScapyServer, TestkitError>, packets: &[&str]) -> Option<(ScapyServer, RemoteMachine)> {
    let server = testkit::require("scapy", started)?;
    server.create_queue(QUEUE).unwrap();
    for packet in packets {
        server.push(QUEUE, packet.as_bytes()).unwrap();
    }
    let machine = machine(server.mapper_port());
    Some((server, machine))
}

/// Checks what `make_every_call` has sent at this authentication level.
fn assert_every_call(server: &ScapyServer, level: u8) {
    let start = |action: u32, timeout: u32, request_id: u32| {
        json!({
            "call": "R_StartReceive", "LookupId": 0, "hCursor": 0, "ulAction": action, "ulTimeout": timeout,
            "dwRequestId": request_id, "dwMaxBodySize": 0x50_0000, "dwMaxCompoundMessageSize": 0x50_0000,
        })
    };
    let expected = [
        json!({
            "call": "R_OpenQueue", "m_qft": 3, "m_SuffixAndFlags": 0, "m_pDirectID": r"OS:win01\private$\orders",
            "dwAccess": 1, "dwShareMode": 1, "pClientId": CLIENT.to_text().to_lowercase(), "fNonRoutingServer": 1,
            "Major": 6, "Minor": 1, "fWorkgroup": u8::from(level == 1),
        }),
        start(0x8000_0000, 0, u32::MAX),
        start(0, 0, 11),
        start(0, 2000, 12),
        start(0, 20, 13),
        json!({ "call": "R_EndReceive", "dwAck": 1, "dwRequestId": 11 }),
        json!({ "call": "R_EndReceive", "dwAck": 2, "dwRequestId": 12 }),
        json!({ "call": "R_CloseQueue" }),
    ];
    let calls = server.calls().unwrap();
    assert_eq!(calls.len(), expected.len());
    for (call, expected) in calls.iter().zip(&expected) {
        assert_has(call, expected);
        assert_has(call, &json!({ "level": level, "unread": 0 }));
    }
    assert_eq!(server.remaining(QUEUE).unwrap(), [b"one"]);
}

#[track_caller]
fn assert_has(call: &Value, fields: &Value) {
    for (name, value) in fields.as_object().unwrap() {
        assert_eq!(&call[name], value, "{name} in {call}");
    }
}

#[tokio::test]
async fn scapy_decodes_every_sealed_call() {
    let Some((server, machine)) = with_queue(ScapyServer::running(), &["one", "two"]) else { return };
    make_every_call(&machine, &LOGIN).await;
    assert_every_call(&server, 6);
}

#[tokio::test]
async fn scapy_decodes_every_anonymous_call() {
    let Some((server, machine)) = with_queue(ScapyServer::anonymous(), &["one", "two"]) else { return };
    make_every_call(&machine, &Anonymous).await;
    assert_every_call(&server, 1);
}

#[tokio::test]
async fn scapy_decodes_each_access_and_each_length_of_a_name() {
    let Some((server, machine)) = with_queue(ScapyServer::running(), &[]) else { return };
    for (queue, access, bits, share_mode) in
        [("a", Access::Peek, 0x20, 0), ("ab", Access::Receive, 1, 0), ("aufträge", Access::ReceiveExclusive, 1, 1)]
    {
        server.create_queue(queue).unwrap();
        assert_eq!(open_as(&machine, &LOGIN, queue, access).await.unwrap().port(), server.rpc_port());
        let name = format!(r"OS:win01\{queue}");
        let expected = json!({ "m_pDirectID": name, "dwAccess": bits, "dwShareMode": share_mode, "unread": 0 });
        assert_has(server.calls().unwrap().last().unwrap(), &expected);
    }
}

#[tokio::test]
async fn scapy_decodes_suffixes_and_the_calls_of_a_cursor() {
    let Some((server, machine)) = with_queue(ScapyServer::running(), &["of the main queue"]) else { return };
    for (queue, kind, flags, name) in [
        (r"private$\orders;journal", 3, 0x81, QUEUE),
        ("system$;deadletter", 3, 0x82, "system$"),
        ("system$;deadxact", 3, 0x83, "system$"),
        (r"private$\orders;poison", 8, 5, r"private$\orders;poison"),
    ] {
        server.create_queue(queue).unwrap();
        for packet in ["one", "two"] {
            server.push(queue, packet.as_bytes()).unwrap();
        }
        let direct = FormatName::parse_direct(&format!(r"OS:win01\{queue}")).unwrap();
        let mut browser = QueueBrowser::open(&machine, &LOGIN, &direct, CLIENT).await.unwrap();
        for expected in [Some("one"), Some("two"), None, None] {
            assert_eq!(browser.next_message().await.unwrap().map(|message| message.packet), expected.map(Into::into));
        }
        browser.close().await.unwrap();
        let peek = |action: u32| json!({ "call": "R_StartReceive", "hCursor": 11, "ulAction": action, "ulTimeout": 0 });
        let expected = [
            json!({
                "m_qft": kind, "m_SuffixAndFlags": flags, "m_pDirectID": format!(r"OS:win01\{name}"), "dwAccess": 0x20,
                "dwShareMode": 0,
            }),
            json!({ "call": "R_CreateCursor" }),
            peek(0x8000_0000),
            peek(0x8000_0001),
            peek(0x8000_0001),
            json!({ "call": "R_CloseCursor", "hCursor": 11 }),
            json!({ "call": "R_CloseQueue" }),
        ];
        for (call, expected) in server.calls().unwrap().iter().rev().zip(expected.iter().rev()) {
            assert_has(call, expected);
            assert_has(call, &json!({ "unread": 0 }));
        }
    }
}

#[tokio::test]
async fn packets_of_any_size_arrive_unchanged() {
    let Some((server, machine)) = with_queue(ScapyServer::running(), &[]) else { return };
    // Every padding, both sides of the end of Scapy's first fragment, and the largest message.
    let sizes = (0..=17).chain(4120..4130).chain([4 << 20]);
    receive_sizes(open(&machine).await.unwrap(), sizes, |packet| server.push(QUEUE, packet).unwrap()).await;
    assert_eq!(server.remaining(QUEUE).unwrap().len(), 0);
}

#[tokio::test]
async fn each_refusal_has_its_kind() {
    let Some((_server, machine)) = with_queue(ScapyServer::running(), &[]) else { return };
    assert_fails(open_as(&machine, &WRONG_LOGIN, QUEUE, Access::Peek).await, Kind::LoginRefused, "password");
    assert_fails(open_as(&machine, &Anonymous, QUEUE, Access::Peek).await, Kind::LoginUnavailable, "demands a login");
    assert_fails(open_as(&machine, &LOGIN, "other", Access::Peek).await, Kind::QueueNotFound, "does not exist");
    let _first = open(&machine).await.unwrap();
    assert_fails(open(&machine).await, Kind::SharingViolation, "another program");
}
