//! Pings before connecting (MS-MQQB 3.1.5.2.2, 3.1.7.6, 3.1.7.8).

use std::net::SocketAddr;
use std::time::Duration;

use msmq::net::{Clock, PeerLocation, PingResponder, SessionLimits, Sessions, StopSwitch};
use msmq::wire::{Guid, OperatingSystem, Ping};
use tokio::net::UdpSocket;

use crate::peer::{CLOSED_ADDRESS, PeerListener};
use crate::{LocalQueueManager, OURS, THEIRS};

/// Starts a ping responder that answers according to its session limits. Returns its port and stop switch.
fn responder(limits: SessionLimits) -> (u16, StopSwitch) {
    let responder = PingResponder::bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let port = responder.address().port();
    let (switch, stop) = StopSwitch::new();
    tokio::spawn(responder.run(Clock::start(), THEIRS, Sessions::new(limits), stop));
    (port, switch)
}

/// Binds a socket on which the test receives pings and answers them itself.
async fn silent() -> (u16, UdpSocket) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    (socket.local_addr().unwrap().port(), socket)
}

async fn question(socket: &UdpSocket) -> (Ping, SocketAddr) {
    let mut datagram = [0; 64];
    let asked = tokio::time::timeout(Duration::from_mins(10), socket.recv_from(&mut datagram));
    let (length, from) = asked.await.expect("nobody asks").unwrap();
    assert_eq!(length, Ping::SIZE);
    (Ping::decode(&datagram).unwrap(), from)
}

#[tokio::test(start_paused = true)]
async fn a_positive_ping_response_leads_to_a_connection_that_reports_the_ping() {
    let place = PeerListener::new().await;
    let (port, _switch) = responder(SessionLimits::new(1));
    let caller = LocalQueueManager::asking(Some(port));
    let script = async {
        let mut peer = place.connection().await;
        let request = peer.request().await;
        assert!(!request.operating_system.has(OperatingSystem::NO_PING_SENT), "SE is 0 after a ping");
        assert!(request.operating_system.has(OperatingSystem::SERVER));
    };
    let ((), outcome) = tokio::join!(script, caller.open(place.address()));
    assert!(outcome.is_err(), "the script ends there");
}

#[tokio::test(start_paused = true)]
async fn a_refusing_ping_response_prevents_the_connection() {
    let place = PeerListener::new().await;
    let (port, _switch) = responder(SessionLimits { open: 0, pending: 1 });
    let caller = LocalQueueManager::asking(Some(port));
    let failure = caller.open(place.address()).await.unwrap_err();
    let address = place.address();
    let expected = format!("not connecting to {address}: its ping response indicates that it would refuse a session");
    assert_eq!((failure.reason, failure.attempt), (expected, 1));
    assert!(place.is_left_alone().await);
}

#[tokio::test(start_paused = true)]
async fn a_silent_machine_is_pinged_twice_for_a_second_each() {
    let place = PeerListener::new().await;
    let (port, socket) = silent().await;
    let caller = LocalQueueManager::asking(Some(port));
    let before = caller.clock.now();
    let failure = caller.open(place.address()).await.unwrap_err();
    let waited = caller.clock.now() - before;
    assert!(waited >= Duration::from_secs(2) && waited < Duration::from_millis(2100), "{waited:?}");
    let expected = format!(
        "not connecting to {}: no answer to 2 pings on UDP 127.0.0.1:{port}; set ping_first = false to connect without a ping",
        place.address()
    );
    assert_eq!(failure.reason, expected);
    let ((first, _), (second, _)) = (question(&socket).await, question(&socket).await);
    assert_eq!((first.flags, first.queue_manager), (0, OURS));
    assert_eq!(second.cookie, first.cookie + 1, "each question has its own cookie");
    assert!(tokio::time::timeout(Duration::from_secs(5), question(&socket)).await.is_err(), "twice");
    assert!(place.is_left_alone().await);
}

#[tokio::test(start_paused = true)]
async fn only_the_matching_ping_response_counts() {
    let place = PeerListener::new().await;
    let (port, socket) = silent().await;
    let caller = LocalQueueManager::asking(Some(port));
    let script = async {
        let (first, _) = question(&socket).await;
        let (second, from) = question(&socket).await;
        let answer = second.response(THEIRS, false);
        let mut no_ping = answer.encode();
        no_ping[2] ^= 1;
        for datagram in [
            &Ping { flags: Ping::REFUSED, ..first }.encode()[..],
            &no_ping,
            &answer.encode()[..Ping::SIZE - 1],
            b"",
            &answer.encode(),
        ] {
            socket.send_to(datagram, from).await.unwrap();
        }
        place.session(64).await
    };
    let (_peer, outcome) = tokio::join!(script, caller.open(place.address()));
    assert!(outcome.is_ok(), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_closed_ping_port_is_reported_immediately() {
    let (place, port) = (PeerListener::new().await, CLOSED_ADDRESS.port());
    let caller = LocalQueueManager::asking(Some(port));
    let before = caller.clock.now();
    let reason = caller.open(place.address()).await.unwrap_err().reason;
    assert!(reason.contains(&format!("a ping to UDP 127.0.0.1:{port} failed")), "{reason}");
    assert!(caller.clock.now() - before < Duration::from_secs(1));
    assert!(place.is_left_alone().await);
}

#[tokio::test(start_paused = true)]
async fn each_address_is_pinged_before_connecting() {
    // The addresses differ only in their TCP port. The first answers pings but refuses connections.
    let place = PeerListener::new().await;
    let (port, _switch) = responder(SessionLimits::new(1));
    let caller = LocalQueueManager::asking(Some(port));
    let located = PeerLocation { addresses: vec![CLOSED_ADDRESS, place.address()], server: Guid::NULL };
    let opening = caller.pool.open("there", Guid::NULL, || std::future::ready(Ok(located)));
    let (_peer, outcome) = tokio::join!(place.session(64), opening);
    assert!(outcome.is_ok(), "{outcome:?}");
}
