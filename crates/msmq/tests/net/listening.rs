//! Listening on IPv4 and IPv6 with one socket.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use msmq::net::{
    Clock, LinkSettings, Listener, MessageHandler, Peer, PingResponder, ReceivedMessage, SessionHandler, SessionLimits,
    Sessions, SettlementHandle, StopSwitch, dial,
};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{Guid, Ping};
use tokio::net::UdpSocket;

use crate::{OURS, THEIRS, packet};

const ALL_ADDRESSES: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0);

/// A handler that records the peer of each message.
#[derive(Clone, Default)]
struct PeerRecorder(Arc<Mutex<Vec<Peer>>>);

impl SessionHandler for PeerRecorder {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::ready(()))
    }
}

impl MessageHandler for PeerRecorder {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        self.0.lock().unwrap().push(arrival.peer);
        verdict.stored();
    }
}

/// Returns the loopback addresses available on this machine.
fn loopbacks() -> Vec<IpAddr> {
    let all = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
    all.into_iter().filter(|ip| std::net::UdpSocket::bind((*ip, 0)).is_ok()).collect()
}

#[tokio::test]
async fn senders_of_both_families_are_known_by_their_own_addresses() {
    let listener = Listener::bind(ALL_ADDRESSES).await.unwrap();
    let port = listener.address().port();
    let (guests, sessions) = (PeerRecorder::default(), Sessions::new(SessionLimits::new(10)));
    let settings = LinkSettings {
        session: SessionSettings::new(THEIRS),
        max_packet: 4 << 20,
        slow_sender_timeout: Duration::from_secs(60),
    };
    let (_switch, stop) = StopSwitch::new();
    tokio::spawn(listener.run(Clock::start(), settings, Arc::new(guests.clone()), sessions.clone(), stop));
    for (ordinal, ip) in (1..).zip(loopbacks()) {
        let address = SocketAddr::new(ip, port);
        let patience = Duration::from_mins(1);
        let mut dialed =
            dial(Clock::start(), &[address], Guid::NULL, SessionSettings::new(OURS), patience).await.unwrap();
        dialed.send(SendToken(0), packet(ordinal), true).unwrap();
        tokio::time::timeout(patience, dialed.acknowledged()).await.unwrap().unwrap();
        let guest = *guests.0.lock().unwrap().last().unwrap();
        assert_eq!((guest.address.ip(), guest.local), (ip, address));
        assert!(!guest.to_string().contains("ffff"), "{guest}");
        assert!(sessions.report().iter().any(|session| session.peer.address == guest.address));
        dialed.close().await;
    }
}

#[tokio::test]
async fn pings_of_both_families_are_answered() {
    let responder = PingResponder::bind(ALL_ADDRESSES).unwrap();
    let port = responder.address().port();
    let (_switch, stop) = StopSwitch::new();
    tokio::spawn(responder.run(Clock::start(), THEIRS, Sessions::new(SessionLimits::new(1)), stop));
    for ip in loopbacks() {
        let socket = UdpSocket::bind((ip, 0)).await.unwrap();
        socket.connect((ip, port)).await.unwrap();
        let request = Ping::request(OURS, 7);
        socket.send(&request.encode()).await.unwrap();
        let mut datagram = [0; 64];
        let length = tokio::time::timeout(Duration::from_mins(1), socket.recv(&mut datagram)).await.unwrap().unwrap();
        assert!(Ping::decode(&datagram[..length]).unwrap().answers(&request), "{ip}");
    }
}
