//! A session that has stopped reading because its messages are not settled.
//!
//! Rule 11: a session stays open while its messages wait.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use msmq::net::{MessageHandler, PeerLocation, ReceivedMessage, SessionHandler, SettlementHandle};
use msmq::wire::{Guid, Packet};
use test_support::wait::until;

use crate::peer::PeerListener;
use crate::{LocalQueueManager, TestSender, packet, packet_with};

#[derive(Clone, Default)]
struct NeverSettlingHandler(Arc<Mutex<Vec<SettlementHandle>>>);

impl SessionHandler for NeverSettlingHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::ready(()))
    }
}

impl MessageHandler for NeverSettlingHandler {
    fn receive(&mut self, _: ReceivedMessage, verdict: SettlementHandle) {
        self.0.lock().unwrap().push(verdict);
    }
}

#[tokio::test]
async fn rule_11_a_session_that_stops_reading_stays_open_as_long_as_its_peer() {
    let held = NeverSettlingHandler::default();
    let (caller, place) = (LocalQueueManager::with(None, Arc::new(held.clone())), PeerListener::new().await);
    let (session, mut peer) = tokio::join!(caller.open(place.address()), place.session(64));
    let session = session.unwrap();
    TestSender::new().send(&session, 1).await;
    assert_eq!(peer.ordinal().await, 1);
    peer.write(&(1..=140).flat_map(packet).collect::<Vec<u8>>()).await;

    tokio::time::pause();
    for _ in 0..100 {
        let Some(Packet::SessionAck(ack)) = peer.packet().await else { panic!("{}", session.reason()) };
        assert_eq!((ack.header.ack_sequence_number, ack.header.recoverable_ack_bits), (0, 0));
    }
    assert_eq!(held.0.lock().unwrap().len(), 128, "two windows are read");

    drop(peer);
    tokio::time::timeout(Duration::from_mins(10), session.closed()).await.expect("the link ends");
    assert!(session.reason().starts_with("connection lost"), "{}", session.reason());
}

#[tokio::test]
async fn the_messages_of_other_sessions_do_not_keep_one_from_reading_its_acknowledgments() {
    let held = NeverSettlingHandler::default();
    let (caller, mut sessions, mut sent) = (LocalQueueManager::with(None, Arc::new(held.clone())), Vec::new(), 0);
    for (name, count, size) in [("a", 3, 3 << 20), ("b", 3, 3 << 20), ("c", 1, 300_000)] {
        let place = PeerListener::new().await;
        let location = PeerLocation { addresses: vec![place.address()], server: Guid::NULL };
        let opening = caller.pool.open(name, Guid::NULL, || std::future::ready(Ok(location)));
        let (session, mut peer) = tokio::join!(opening, place.session(64));
        for ordinal in 1..=count {
            peer.write(&packet_with(ordinal, vec![0; size].into())).await;
            sent += 1;
        }
        until("they are read", || held.0.lock().unwrap().len() == sent).await;
        sessions.push((session.unwrap(), peer));
    }
    let ((session, mut peer), mut sender) = (sessions.pop().unwrap(), TestSender::new());
    sender.send(&session, 1).await;
    while !matches!(peer.packet().await.unwrap(), Packet::User(_)) {}
    peer.acknowledge_having_sent(1, 1, 1).await;
    assert_eq!(sender.token().await, 1);
}
