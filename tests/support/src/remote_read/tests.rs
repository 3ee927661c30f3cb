use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use bytes::Bytes;

use super::ndr::utf16;
use super::ntlm::{Sealing, response_key};
use super::*;
use crate::packets;

const QUEUE: &str = r"private$\orders";
const NOW: Duration = Duration::from_secs(1_700_000_000);

fn queue_with(count: u64) -> Queues {
    let mut queues = Queues::new();
    queues.create(QUEUE);
    queues.push_backlog(QUEUE, count, |number| number.to_string().into(), NOW);
    queues
}

fn reader(queues: &mut Queues) -> Handle {
    queues.open(QUEUE, Access::Receive, Share::Shared).unwrap()
}

fn start(queues: &mut Queues, handle: Handle, request_id: u32, now: Duration) -> Option<u64> {
    queues.start_receive(handle, request_id, now).unwrap().map(|message| message.lookup_id)
}

fn ids(messages: &[Message]) -> Vec<u64> {
    messages.iter().map(|message| message.lookup_id).collect()
}

#[test]
fn messages_are_ordered_by_priority_then_by_arrival() {
    let mut queues = queue_with(1);
    for priority in [0, 7, 3, 7] {
        let mut message = packets::message(msmq::wire::DeliveryMode::Express);
        message.base.set_priority(priority);
        queues.push(QUEUE, packets::encode(&message), NOW);
    }
    assert_eq!(ids(&queues.remaining(QUEUE)), [3, 5, 1, 4, 2]);
}

#[test]
fn a_message_is_locked_until_it_is_deleted_or_returns_to_its_place() {
    let mut queues = queue_with(3);
    let handle = reader(&mut queues);
    assert_eq!([1, 2].map(|id| start(&mut queues, handle, id, NOW)), [Some(1), Some(2)]);
    assert_eq!(queues.start_receive(handle, 2, NOW), Err(Status::INVALID_PARAMETER));
    let third = Message { packet: Bytes::from("2"), lookup_id: 3, arrived: 1_700_000_000 };
    assert_eq!(queues.peek(handle, NOW), Ok(Some(third)));
    queues.end_receive(handle, 2, Ack::Delete, NOW).unwrap();
    assert_eq!(queues.end_receive(handle, 2, Ack::Delete, NOW), Err(Status::INVALID_PARAMETER));
    queues.end_receive(handle, 1, Ack::GiveBack, NOW).unwrap();
    assert_eq!(queues.end_receive(handle, 1, Ack::Delete, NOW), Err(Status::INVALID_HANDLE));
    assert_eq!((ids(&queues.remaining(QUEUE)), ids(&queues.deleted(QUEUE))), (vec![1, 3], vec![2]));
}

#[test]
fn an_expired_lock_deletes_nothing() {
    let mut queues = queue_with(1);
    let handle = reader(&mut queues);
    assert_eq!(start(&mut queues, handle, 1, NOW), Some(1));
    assert_eq!(start(&mut queues, handle, 2, NOW + Duration::from_secs(299)), None);
    assert!(queues.end_receive(handle, 1, Ack::Delete, NOW + Duration::from_secs(300)).is_err());
    assert_eq!((queues.remaining_count(QUEUE), queues.locked(QUEUE).len()), (1, 0));
}

#[test]
fn a_rundown_frees_the_locks_of_its_handle_and_a_close_does_not() {
    let mut queues = queue_with(2);
    let (lost, closed) = (reader(&mut queues), reader(&mut queues));
    start(&mut queues, lost, 1, NOW);
    start(&mut queues, closed, 1, NOW);
    queues.run_down(lost);
    queues.close(closed).unwrap();
    assert_eq!((ids(&queues.locked(QUEUE)), queues.open_handles(QUEUE)), (vec![2], 0));
    queues.expire_all_locks();
    assert_eq!(queues.locked(QUEUE), []);
}

#[test]
fn an_exclusive_reader_excludes_other_readers_but_no_peeker() {
    let mut queues = queue_with(1);
    let shared = reader(&mut queues);
    assert_eq!(queues.open(QUEUE, Access::Receive, Share::Exclusive), Err(Status::SHARING_VIOLATION));
    queues.close(shared).unwrap();
    queues.open(QUEUE, Access::Receive, Share::Exclusive).unwrap();
    assert_eq!(queues.open(QUEUE, Access::Receive, Share::Shared), Err(Status::SHARING_VIOLATION));
    let peeker = queues.open(&QUEUE.to_uppercase(), Access::Peek, Share::Shared).unwrap();
    assert_eq!(queues.start_receive(peeker, 1, NOW), Err(Status::ACCESS_DENIED));
}

#[test]
fn a_backlog_is_made_only_as_it_is_read() {
    let mut queues = queue_with(1 << 50);
    let handle = reader(&mut queues);
    for id in 0..3 {
        assert_eq!(queues.start_receive(handle, id, NOW).unwrap().unwrap().packet, id.to_string());
        queues.end_receive(handle, id, Ack::Delete, NOW).unwrap();
    }
    assert_eq!((queues.remaining_count(QUEUE), ids(&queues.deleted(QUEUE))), ((1 << 50) - 3, vec![1, 2, 3]));
}

/// The values are those of MS-NLMP 4.2.4.1.1 and 4.2.4.4.
#[test]
fn ntlm_agrees_with_the_published_example() {
    assert_eq!(
        u128::from_be_bytes(response_key("Password", "User", "Domain")),
        0x0c86_8a40_3bfd_7a93_a300_1ef2_2ef0_2e3f
    );
    let sealed = [&0x54e5_0165_bf19_36dc_9960_20c1_811b_0f06_u128.to_be_bytes()[..], &[0xfb, 0x5f]].concat();
    let signature = 0x0100_0000_7fb3_8ec5_c55d_4976_0000_0000_u128.to_be_bytes();
    let (mut sealing, mut data) = (Sealing::new(&[0x55; 16]), sealed.clone());
    sealing.unseal(&mut data, 0..18, &signature).unwrap();
    assert_eq!(data, utf16("Plaintext"));
    assert!(sealing.unseal(&mut sealed.clone(), 0..18, &signature).is_err(), "a replay");
}

#[test]
fn a_stopped_server_ends_its_connections_and_starts_again_on_its_ports() {
    let server = RemoteReadServer::running();
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, server.rpc_port()));
    let mut idle = connect().unwrap();
    server.stop();
    assert!(!matches!(idle.read(&mut [0]), Ok(1)));
    assert!(connect().is_err());
    server.start();
    let mut stranger = connect().unwrap();
    stranger.write_all(b"GET / HTTP/1.0\r\n").unwrap();
    stranger.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(server.violations(), ["not RPC version 5"]);
}
