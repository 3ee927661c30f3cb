//! Simulated MSMQ senders, well-behaved and flooding.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use mqbridge::internals::security::{BodyEncryptionKey, Cipher, Provider, PublicKey};
use msmq::net::{Clock, OutgoingSession, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{DeliveryMode, DirectField, Guid, MessageId, QueueField, SecurityItem, UserMessage, WideText};
use rand::Rng;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket};

use super::BODY;
use super::flow::{Flow, Times};

/// A machine and the number of its last message.
pub(super) struct Sender {
    source: Guid,
    ordinal: u32,
    queue: WideText,
    /// The session key for its bodies.
    key: Option<BodyEncryptionKey>,
}

pub(super) fn sealing_key(receiver: &PublicKey) -> BodyEncryptionKey {
    BodyEncryptionKey::generate(Provider::Aes, Cipher::Aes256, receiver, &mut rand::rng()).unwrap()
}

impl Sender {
    /// The machine of that number, which sends in clear.
    pub(super) fn clear(number: usize) -> Self {
        let source = Guid::derived(Guid::NULL, &number.to_string());
        Self { source, ordinal: 0, queue: WideText::from_text(r"OS:bench\private$\bench"), key: None }
    }

    /// The machine of that number, which encrypts for `receiver` with one key.
    pub(super) fn sealed(number: usize, receiver: &PublicKey) -> Self {
        Self { key: Some(sealing_key(receiver)), ..Self::clear(number) }
    }

    /// Sends to this private queue from now on.
    pub(super) fn to(&mut self, queue: &str) -> &mut Self {
        self.queue = WideText::from_text(&format!(r"OS:bench\private$\{queue}"));
        self
    }

    /// The next packets.
    pub(super) fn packets(&mut self, count: usize) -> Vec<Bytes> {
        self.packets_with(count, |_| {})
    }

    /// Returns the machine's queue manager GUID.
    pub(super) const fn source(&self) -> Guid {
        self.source
    }

    /// The next packets, each changed before it is encoded.
    pub(super) fn packets_with(&mut self, count: usize, mut change: impl FnMut(&mut UserMessage)) -> Vec<Bytes> {
        (0..count)
            .map(|_| {
                let mut message = self.message();
                change(&mut message);
                if let Some(key) = &self.key {
                    key.seal(&mut message).unwrap();
                }
                message.to_packet().unwrap()
            })
            .collect()
    }

    fn message(&mut self) -> UserMessage {
        let sent = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() as u32;
        self.ordinal += 1;
        let destination = QueueField::Direct(DirectField { name: self.queue.clone(), ..Default::default() });
        let id = MessageId { source: self.source, ordinal: self.ordinal };
        let mut message = UserMessage::new(id, sent, Guid::NULL, destination);
        message.delivery = DeliveryMode::Recoverable;
        message.properties.label = Some(WideText::from_text("bench"));
        message.properties.set_body(BODY.clone(), 0);
        message
    }
}

/// Sends, and waits until all is acknowledged.
pub(super) async fn send(address: SocketAddr, packets: Vec<Bytes>) -> Times {
    send_as(address, packets, Flow::MSMQ).await
}

pub(super) async fn send_as(address: SocketAddr, packets: Vec<Bytes>, flow: Flow) -> Times {
    let mut dialed = connect(address, flow.window as u16).await;
    let (began, mut times) = (Instant::now(), Times::default());
    while times.acknowledged.len() < packets.len() {
        let (next, now) = (times.sent.len(), Instant::now());
        let has_room = next < packets.len() && dialed.window_left() > 0;
        if has_room && flow.due(began, next) <= now {
            dialed.send(SendToken(next as u64), packets[next].clone(), true).unwrap();
            times.sent.push(now);
            continue;
        }
        tokio::select! {
            biased;
            tokens = dialed.acknowledged() => {
                times.acknowledged.extend(std::iter::repeat_n(Instant::now(), tokens.unwrap().len()));
            }
            () = tokio::time::sleep_until(flow.due(began, next).into()), if has_room => {}
        }
    }
    times
}

/// Messages a second that the bridge acknowledges, with a session for each share.
pub(super) async fn intake_rate(address: SocketAddr, shares: Vec<Vec<Bytes>>) -> f64 {
    let began = Instant::now();
    let senders: Vec<_> = shares.into_iter().map(|share| tokio::spawn(send(address, share))).collect();
    let (mut messages, mut ended) = (0, began);
    for sender in senders {
        let acknowledged = sender.await.unwrap().acknowledged;
        // The last ones may wait for a timer, because nothing follows them.
        let counted = acknowledged.len() - Flow::MSMQ.window;
        messages += counted;
        ended = ended.max(acknowledged[counted - 1]);
    }
    messages as f64 / (ended - began).as_secs_f64()
}

pub(super) async fn connect(address: SocketAddr, window: u16) -> OutgoingSession {
    let settings = SessionSettings {
        local: Guid::from_random(rand::random()),
        window,
        ack_timeout: Duration::from_secs(20),
        initialization_timeout: Duration::from_secs(60),
        cleanup_timeout: Duration::from_secs(300),
    };
    dial(Clock::start(), &[address], Guid::NULL, settings, Duration::from_secs(5)).await.unwrap()
}

/// Starts a proxy for one source address, and returns the proxy's address. The bridge limits each address separately.
pub(super) async fn from_address(source: Ipv4Addr, bridge: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind((source, 0).into()).unwrap();
            let mut far = socket.connect(bridge).await.unwrap();
            // Runs until either side closes.
            tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
        }
    });
    address
}

/// Starts a proxy that gives a flooder an address of its own.
pub(super) async fn from_elsewhere(bridge: SocketAddr) -> SocketAddr {
    from_address(Ipv4Addr::new(127, 0, 0, 2), bridge).await
}

/// Kinds of floods that force RSA operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flood {
    /// Random bytes as encrypted keys, over one session.
    Invented,
    /// The same, over a new session for each eight of them.
    InventedOverManySessions,
    /// Random keys alternating with valid messages.
    InventedAmongGood,
    /// Valid messages, each with a new key.
    Fresh,
}

impl Flood {
    pub(super) const ALL: [Self; 4] =
        [Self::Invented, Self::InventedOverManySessions, Self::InventedAmongGood, Self::Fresh];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Invented => "invented keys",
            Self::InventedOverManySessions => "invented keys, 8 a session",
            Self::InventedAmongGood => "invented keys among good ones",
            Self::Fresh => "a genuine new key each time",
        }
    }

    /// The number of messages before throttling starts: an address's first RSA operations are not limited.
    pub(super) const fn unhindered(self) -> usize {
        match self {
            Self::Fresh => 64,
            _ => 16,
        }
    }

    /// Enough packets that the cache has forgotten the first ones when they come again.
    pub(super) fn packets(self, receiver: &PublicKey) -> Vec<Bytes> {
        const COUNT: usize = 4096;
        let mut sender = Sender { queue: WideText::from_text(r"OS:bench\private$\flood"), ..Sender::clear(100) };
        let good = sealing_key(receiver);
        let packet = |number| {
            let mut message = sender.message();
            match self {
                Self::Fresh => sealing_key(receiver).seal(&mut message).unwrap(),
                _ => good.seal(&mut message).unwrap(),
            }
            if self != Self::Fresh && (self != Self::InventedAmongGood || number % 2 == 0) {
                let item = &mut message.security.as_mut().unwrap().encryption_key;
                let mut blob = item.data.to_vec();
                // Behind the header; little-endian, and below the modulus.
                let value = blob.get_mut(12..).unwrap();
                rand::rng().fill_bytes(value);
                *value.last_mut().unwrap() = 0;
                *item = SecurityItem::new(blob.into());
            }
            message.to_packet().unwrap()
        };
        (0..COUNT).map(packet).collect()
    }

    /// Floods at full speed until aborted, and counts what was acknowledged.
    pub(super) async fn run(self, address: SocketAddr, packets: Vec<Bytes>, acknowledged: Arc<AtomicUsize>) {
        let mut packets = packets.iter().cycle();
        let per_session = if self == Self::InventedOverManySessions { 8 } else { usize::MAX };
        loop {
            let mut dialed = connect(address, 64).await;
            let (mut sent, mut done) = (0, 0);
            while done < per_session {
                while sent < per_session && dialed.window_left() > 0 {
                    let packet = packets.next().unwrap().clone();
                    dialed.send(SendToken(sent as u64), packet, true).unwrap();
                    sent += 1;
                }
                let news = dialed.acknowledged().await.unwrap().len();
                acknowledged.fetch_add(news, Ordering::Relaxed);
                done += news;
            }
            dialed.close().await;
        }
    }
}
