use std::time::Duration;

use msmq::net::{Anonymous, RemoteErrorKind as Kind};
use msmq::remote::{Access, EndReceive};
use test_support::remote_client::{
    CLIENT, LOGIN, QUEUE, assert_fails, make_every_call, open, open_as, receive, receive_sizes, server_with,
};
use test_support::remote_read::{ANONYMOUS, Ack, CallKind, Request, Rights};
use test_support::wait::{self, TIMEOUT};

#[tokio::test]
async fn every_call_works_sealed() {
    let (server, machine) = server_with(&["one", "two"]);
    make_every_call(&machine, &LOGIN).await;
    let name = r"OS:win01\private$\orders".to_owned();
    let expected = [
        Request::Map,
        Request::Open { name, suffix: 0, access: 1, share_mode: 1, client: CLIENT.to_wire(), is_workgroup: false },
        Request::Peek { timeout_ms: 0 },
        Request::Start { request_id: 11, timeout_ms: 0 },
        Request::Start { request_id: 12, timeout_ms: 2000 },
        Request::Start { request_id: 13, timeout_ms: 20 },
        Request::End { request_id: 11, ack: Ack::GiveBack },
        Request::End { request_id: 12, ack: Ack::Delete },
        Request::Close,
    ];
    let (accounts, requests): (Vec<_>, Vec<_>) = server.calls().into_iter().map(|it| (it.account, it.request)).unzip();
    assert_eq!(requests, expected);
    assert!(accounts[0] == ANONYMOUS && accounts[1..].iter().all(|account| account == r"corp\mqbridge"));
    assert_eq!((server.remaining(QUEUE)[0].lookup_id, server.deleted(QUEUE)[0].lookup_id), (1, 2));
    assert_eq!((server.locked(QUEUE).len(), server.open_handles(QUEUE)), (0, 0));
}

#[tokio::test]
async fn every_call_works_anonymously() {
    let (server, machine) = server_with(&["one", "two"]);
    server.allow_anonymous(true);
    make_every_call(&machine, &Anonymous).await;
    assert_eq!((server.remaining_count(QUEUE), server.successful_logins()), (1, 0));
}

#[tokio::test]
async fn packets_of_any_size_arrive_unchanged() {
    let (server, machine) = server_with(&[]);
    server.allow_anonymous(true);
    // Every padding, both sides of the end of the first fragment, and the largest message.
    let sizes = || (0..=17).chain(5730..5760).chain([4 << 20]);
    let push = |packet: &[u8]| _ = server.push(QUEUE, packet.to_vec());
    receive_sizes(open(&machine).await.unwrap(), sizes(), push).await;
    wait::until("the handle is run down", || server.open_handles(QUEUE) == 0).await;
    receive_sizes(open_as(&machine, &Anonymous, QUEUE, Access::Receive).await.unwrap(), sizes(), push).await;
}

#[tokio::test]
async fn a_waiting_receive_returns_the_message_that_arrives() {
    let (server, machine) = server_with(&[]);
    let mut queue = open(&machine).await.unwrap();
    let send = async {
        wait::until("the receive waits", || server.calls().iter().any(|it| it.request.kind() == CallKind::Start)).await;
        server.push(QUEUE, "late");
    };
    assert_eq!(tokio::join!(queue.start_receive(1, TIMEOUT), send).0.unwrap().unwrap().packet, "late");
}

#[tokio::test]
async fn dropping_the_queue_frees_its_locks() {
    let (server, machine) = server_with(&["one"]);
    let mut queue = open(&machine).await.unwrap();
    receive(&mut queue, 1).await.unwrap();
    assert_eq!(server.locked(QUEUE).len(), 1);
    drop(queue);
    wait::until("the handle is run down", || server.open_handles(QUEUE) == 0).await;
    assert_eq!(receive(&mut open(&machine).await.unwrap(), 1).await.unwrap(), b"one");
}

#[tokio::test]
async fn ending_an_expired_receive_fails_and_deletes_nothing() {
    let (server, machine) = server_with(&["one"]);
    let mut queue = open(&machine).await.unwrap();
    receive(&mut queue, 1).await.unwrap();
    server.expire_all_locks();
    assert_fails(queue.end_receive(1, EndReceive::Delete).await, Kind::Other, "MQ_ERROR_INVALID_HANDLE");
    assert_eq!(server.remaining_count(QUEUE), 1);
}

#[tokio::test]
async fn a_queue_that_another_program_holds_can_only_be_peeked() {
    let (server, machine) = server_with(&["one"]);
    let other = server.hold_exclusively(QUEUE).unwrap();
    for access in [Access::Receive, Access::ReceiveExclusive] {
        assert_fails(open_as(&machine, &LOGIN, QUEUE, access).await, Kind::SharingViolation, "another program");
    }
    assert!(open_as(&machine, &LOGIN, QUEUE, Access::Peek).await.unwrap().peek().await.unwrap().is_some());
    server.release(other);
    open(&machine).await.unwrap();
}

#[tokio::test]
async fn a_missing_queue_or_right_is_named() {
    let (server, machine) = server_with(&[]);
    assert_fails(open_as(&machine, &LOGIN, "other", Access::Peek).await, Kind::QueueNotFound, "does not exist");
    server.set_rights(QUEUE, LOGIN.user, Rights::Peek);
    assert_fails(open(&machine).await, Kind::AccessDenied, "Receive Message");
    open_as(&machine, &LOGIN, QUEUE, Access::Peek).await.unwrap();
}

#[tokio::test]
async fn a_server_that_restarts_has_kept_its_messages() {
    let (server, machine) = server_with(&["one"]);
    let mut queue = open(&machine).await.unwrap();
    receive(&mut queue, 1).await.unwrap();
    server.stop();
    assert_fails(queue.end_receive(1, EndReceive::Delete).await, Kind::Unreachable, "ending a receive");
    assert_fails(open(&machine).await, Kind::Unreachable, &server.mapper_port().to_string());
    server.start();
    assert_eq!(receive(&mut open(&machine).await.unwrap(), 1).await.unwrap(), b"one");
}

#[tokio::test]
async fn the_server_delays_each_answer_by_the_round_trip() {
    let (server, machine) = server_with(&[]);
    let mut queue = open(&machine).await.unwrap();
    server.set_round_trip(Duration::from_millis(20));
    let started = std::time::Instant::now();
    queue.start_receive(1, Duration::from_millis(30)).await.unwrap();
    assert!(started.elapsed() >= Duration::from_millis(50));
}
