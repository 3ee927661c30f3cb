//! Each fault on each call.

use std::time::Duration;

use msmq::net::{RemoteError, RemoteErrorKind as Kind, RemoteMachine};
use msmq::remote::EndReceive;
use test_support::remote_client::{HOST, QUEUE, assert_fails, open, receive, server_with, time_out};
use test_support::remote_read::{CallKind, Fault};
use test_support::wait;

const SEALED_CALLS: [CallKind; 5] = [CallKind::Open, CallKind::Peek, CallKind::Start, CallKind::End, CallKind::Close];
const MQ_ERROR: u32 = 0xC00E_0001;

/// Opens the queue and makes one call of this kind. An end asks to delete.
async fn attempt(machine: &RemoteMachine, call: CallKind) -> Result<(), RemoteError> {
    let mut queue = open(machine).await?;
    let result = match call {
        CallKind::Map | CallKind::Open => return Ok(()),
        CallKind::CreateCursor | CallKind::CloseCursor => unreachable!("a receiving queue has no cursor"),
        CallKind::Close => return queue.close().await,
        CallKind::Peek => queue.peek().await.map(drop),
        CallKind::Start => queue.start_receive(1, Duration::ZERO).await.map(drop),
        CallKind::End => {
            receive(&mut queue, 1).await.unwrap();
            queue.end_receive(1, EndReceive::Delete).await
        }
    };
    assert_eq!(queue.peek().await.is_err(), result.is_err(), "an error makes the queue unusable");
    result
}

/// Checks the error, and that a message is gone only if the server has executed the end that deletes it.
async fn assert_outcome(call: CallKind, fault: Fault, kind: Kind) {
    println!("{call:?} with {fault:?}");
    let (server, machine) = server_with(&["one", "two"]);
    server.fail_next(call, fault);
    let result = match fault {
        Fault::Silence | Fault::SilenceAfter => {
            time_out(attempt(&machine, call), || server.pending_faults() == 0).await
        }
        _ => attempt(&machine, call).await,
    };
    let port = if call == CallKind::Map { server.mapper_port() } else { server.rpc_port() };
    assert_fails(result, kind, &format!("{HOST} port {port}, "));
    wait::until("the connections have ended", || server.open_connections() == 0).await;
    let is_executed = !matches!(fault, Fault::CutBefore | Fault::Silence | Fault::Code(_) | Fault::Status(_));
    let first: &[u8] = if call == CallKind::End && is_executed { b"two" } else { b"one" };
    assert_eq!(receive(&mut open(&machine).await.unwrap(), 1).await.unwrap(), first);
    assert_eq!(server.deleted(QUEUE).len(), usize::from(first == b"two"));
    assert_eq!(server.violations(), [""; 0]);
}

async fn assert_on_sealed_calls(fault: Fault, kind: Kind) {
    for call in SEALED_CALLS {
        assert_outcome(call, fault, kind).await;
    }
}

#[tokio::test]
async fn a_cut_or_silence_makes_the_machine_unreachable() {
    for fault in [Fault::CutBefore, Fault::CutAfter, Fault::Silence, Fault::SilenceAfter] {
        for call in [CallKind::Map, CallKind::Peek, CallKind::Start, CallKind::End, CallKind::Close] {
            assert_outcome(call, fault, Kind::Unreachable).await;
        }
        // The open is the first call after the login, which may be what the server objects to.
        assert_outcome(CallKind::Open, fault, Kind::LoginUnanswered).await;
    }
}

#[tokio::test]
async fn codes_mean_the_same_in_a_fault_and_in_a_status() {
    for (code, kind) in [
        (MQ_ERROR, Kind::Other),
        (0xC00E_0003, Kind::QueueNotFound),
        (0xC00E_005A, Kind::QueueNotFound),
        (0xC00E_0009, Kind::SharingViolation),
        (0xC00E_0025, Kind::AccessDenied),
    ] {
        assert_on_sealed_calls(Fault::Code(code), kind).await;
        assert_on_sealed_calls(Fault::Status(code), kind).await;
    }
    assert_outcome(CallKind::Map, Fault::Code(0x6BB), Kind::Other).await;
    assert_outcome(CallKind::Map, Fault::Status(0x6BB), Kind::Other).await;
}

#[tokio::test]
async fn a_fault_with_the_code_0_is_not_a_success() {
    assert_on_sealed_calls(Fault::Code(0), Kind::Other).await;
}

#[tokio::test]
async fn a_denial_after_the_first_answer_is_not_a_refused_login() {
    assert_outcome(CallKind::Start, Fault::Code(5), Kind::AccessDenied).await;
}

#[tokio::test]
async fn a_malformed_or_oversized_answer_is_refused() {
    for fault in [Fault::Malformed, Fault::Oversized] {
        assert_outcome(CallKind::Map, fault, Kind::Protocol).await;
        assert_on_sealed_calls(fault, Kind::Protocol).await;
    }
}

#[tokio::test]
async fn an_answer_without_the_right_signature_is_refused() {
    assert_on_sealed_calls(Fault::BadSignature, Kind::Protocol).await;
    assert_on_sealed_calls(Fault::Unsigned, Kind::Protocol).await;
}

#[tokio::test]
async fn the_last_fragment_of_a_long_answer_is_verified() {
    let (server, machine) = server_with(&[]);
    server.push(QUEUE, vec![7; 50_000]);
    server.fail_next(CallKind::Start, Fault::BadSignature);
    assert_fails(attempt(&machine, CallKind::Start).await, Kind::Protocol, "signature");
}

#[tokio::test]
async fn a_part_of_a_message_is_refused() {
    assert_outcome(CallKind::Peek, Fault::TruncatedSection, Kind::Protocol).await;
    assert_outcome(CallKind::Start, Fault::TruncatedSection, Kind::Protocol).await;
}
