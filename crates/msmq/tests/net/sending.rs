//! Sending messages through a session handle.

use std::collections::BTreeSet;
use std::time::Duration;

use msmq::net::{SendRequest, SessionHandle};
use test_support::thread_log;

use crate::peer::{PeerListener, ScriptedPeer};
use crate::{LocalQueueManager, TestSender, packet_with};

/// More messages than a session buffers while its window is full.
const MANY: u32 = 100;

/// Opens a session and returns the local queue manager, the session handle and the peer.
async fn session(window: u16) -> (LocalQueueManager, SessionHandle, ScriptedPeer) {
    let (place, caller) = (PeerListener::new().await, LocalQueueManager::new());
    let (peer, session) = tokio::join!(place.session(window), caller.open(place.address()));
    (caller, session.unwrap(), peer)
}

#[tokio::test(start_paused = true)]
async fn messages_go_out_in_order_and_their_tokens_come_back() {
    let (_caller, session, mut peer) = session(64).await;
    let mut sender = TestSender::new();
    for ordinal in 1..=3 {
        sender.send(&session, ordinal).await;
    }
    for ordinal in 1..=3 {
        assert_eq!(peer.ordinal().await, ordinal);
    }
    peer.acknowledge(2, 2).await;
    assert_eq!((sender.token().await, sender.token().await), (1, 2));
    peer.acknowledge(3, 1).await;
    assert_eq!(sender.token().await, 3);
    assert!(session.is_open());
}

#[tokio::test(start_paused = true)]
async fn a_closed_session_returns_the_messages_that_it_has_not_taken_over() {
    let (_caller, session, mut peer) = session(2).await;
    let mut sender = TestSender::new();
    sender.send(&session, 1).await;
    assert_eq!(peer.ordinal().await, 1);
    peer.acknowledge(1, 1).await;
    assert_eq!(sender.token().await, 1);
    let waiting: Vec<_> = (2..=MANY)
        .map(|ordinal| (session.clone(), sender.consignment(ordinal)))
        .map(|(session, consignment)| tokio::spawn(async move { session.send(consignment).await }))
        .collect();
    assert_eq!((peer.ordinal().await, peer.ordinal().await), (2, 3));
    assert!(peer.hears_nothing().await, "the window is full");
    drop(peer);
    session.closed().await;
    assert!(!session.is_open());
    assert_eq!(session.reason(), "the peer closed the connection");
    let mut given_back = Vec::new();
    for task in waiting {
        given_back.extend(task.await.unwrap().err().map(|consignment| consignment.token));
    }
    // The session kept the first messages and returned the rest. The sender resumes after the last acknowledgment.
    let first = given_back[0];
    assert!((4..=u64::from(MANY) / 2).contains(&first), "from {first} on");
    assert_eq!(given_back, (first..=u64::from(MANY)).collect::<Vec<_>>());
    let late = session.send(sender.consignment(MANY + 1)).await;
    assert_eq!(late.unwrap_err().token, u64::from(MANY) + 1);
    assert!(sender.has_no_more());
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgment_of_what_was_never_sent_ends_the_session_with_one_line() {
    for (number, stored, expected) in [
        (2, 1, "the peer acknowledged message 2, which was never sent"),
        (1, 2, "the peer acknowledged recoverable message 2, which was never sent"),
    ] {
        let (_caller, session, mut peer) = session(64).await;
        let sender = TestSender::new();
        sender.send(&session, 1).await;
        assert_eq!(peer.ordinal().await, 1);
        peer.acknowledge_storage(number, stored).await;
        session.closed().await;
        assert_eq!(session.reason(), expected);
        assert!(peer.packet().await.is_none(), "the connection is closed, and nothing is acknowledged");
        let lines = thread_log::take_lines("session_closed");
        assert!(lines.len() == 1 && lines[0].contains(expected) && lines[0].contains("WARN"), "{lines:?}");
        assert!(sender.has_no_more(), "a header with a lie in it acknowledges nothing");
    }
}

#[tokio::test(start_paused = true)]
async fn several_senders_share_a_window_of_one() {
    const EACH: u32 = 20;
    let (_caller, session, mut peer) = session(1).await;
    let senders: Vec<_> = (0..3_u32)
        .map(|number| {
            let session = session.clone();
            tokio::spawn(async move {
                let mut sender = TestSender::new();
                let mine = || (1..=EACH).map(|count| number * 100 + count);
                for ordinal in mine() {
                    sender.send(&session, ordinal).await;
                }
                for ordinal in mine() {
                    assert_eq!(sender.token().await, u64::from(ordinal), "each gets its own tokens back, in order");
                }
                assert!(sender.has_no_more());
            })
        })
        .collect();
    let mut latest = [0; 3];
    let mut orders = BTreeSet::new();
    for count in 1..=3 * EACH as u16 {
        let ordinal = peer.ordinal().await;
        let (sender, place) = ((ordinal / 100) as usize, ordinal % 100);
        assert_eq!(place, latest[sender] + 1, "each sender's messages are in order");
        latest[sender] = place;
        orders.insert(latest);
        assert!(peer.hears_nothing().await, "a second message before the first is acknowledged");
        peer.acknowledge(count, 1).await;
    }
    for sender in senders {
        sender.await.unwrap();
    }
    assert!(orders.iter().any(|latest| latest.iter().all(|place| (1..EACH).contains(place))), "they take turns");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_read_fills_its_own_buffers_and_not_our_memory() {
    let (_caller, session, peer) = session(64).await;
    let sender = TestSender::new();
    let packet = packet_with(1, vec![0; 3 << 20].into());
    let tasks: Vec<_> = (0..60)
        .map(|_| (session.clone(), SendRequest { packet: packet.clone(), ..sender.consignment(1) }))
        .map(|(session, consignment)| tokio::spawn(async move { session.send(consignment).await }))
        .collect();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let taken_over = tasks.iter().filter(|task| task.is_finished()).count();
    // The session buffers 16 messages, the socket writer one or two, and the kernel a few more.
    assert!((17..25).contains(&taken_over), "{taken_over} messages of 3 MiB are taken over");
    drop(peer);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_falls_silent_loses_the_session_after_twice_the_ack_timeout() {
    let (_caller, session, mut peer) = session(64).await;
    let sender = TestSender::new();
    sender.send(&session, 1).await;
    assert_eq!(peer.ordinal().await, 1);
    session.closed().await;
    assert_eq!(session.reason(), "1 messages stayed unacknowledged and the peer was silent for 40s");
    assert!(sender.has_no_more());
}

#[tokio::test(start_paused = true)]
async fn messages_and_acknowledgments_go_both_ways_on_one_session() {
    let (caller, session, mut peer) = session(64).await;
    let mut sender = TestSender::new();
    peer.write(&crate::packet(900)).await;
    sender.send(&session, 1).await;
    assert_eq!(peer.ordinal().await, 1);
    let Some(msmq::wire::Packet::SessionAck(ack)) = peer.packet().await else { panic!("no SessionAck") };
    assert_eq!((ack.header.ack_sequence_number, ack.header.recoverable_ack_bits), (1, 1));
    assert_eq!((ack.header.user_sequence_number, ack.header.recoverable_sequence_number), (1, 1), "what we sent");
    peer.acknowledge_having_sent(1, 1, 1).await;
    assert_eq!(sender.token().await, 1);
    assert_eq!(caller.sessions.report()[0].received, 1);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(session.is_open());
}
