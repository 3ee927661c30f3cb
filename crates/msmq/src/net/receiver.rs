//! A queue manager without queues, which passes each message to the program.

mod acknowledger;
mod history;
mod inbox;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use self::acknowledger::Acknowledger;
use self::history::DuplicateHistory;
use self::inbox::Inbox;
use super::{
    Clock, LinkSettings, ListenError, Listener, Peer, ReceivedMessage, SessionLimits, Sessions, SettlementHandle,
    StopSwitch,
};
use crate::sequence::OrderCheck;
use crate::session::SessionSettings;
use crate::wire::{Guid, MAX_PACKET_SIZE, UserKind, UserMessage};

const MAX_SESSIONS: usize = 64;
/// `VT_BSTR` and `VT_LPWSTR`.
const UTF_16_TYPES: [u32; 2] = [8, 31];

/// Receives the messages that up to 64 machines at a time send to this one, for any queue name.
///
/// A message stays with its sender until the program calls [`Delivery::acknowledge`]. While it runs, the receiver drops
/// repeats of the last 65,536 messages, and passes on each sender's transactional messages once and in order. One
/// that is out of order closes its session, so that the sender keeps it.
///
/// It has no store, so it cannot promise that across a restart: a message whose acknowledgment had not reached the
/// sender comes again, even a transactional one. It also checks no signature or permission, and does not decrypt.
#[derive(Debug)]
pub struct Receiver {
    address: SocketAddr,
    inbox: Inbox,
    history: DuplicateHistory,
    acknowledger: Acknowledger,
    switch: StopSwitch,
    listening: JoinHandle<()>,
}

/// A message that its sender still owns.
///
/// Dropping it closes the sender's session, so that the sender delivers the message again when it has reconnected.
#[derive(Debug)]
#[must_use = "the sender repeats a message that is not acknowledged"]
pub struct Delivery<'a> {
    receiver: &'a mut Receiver,
    arrival: ReceivedMessage,
    verdict: SettlementHandle,
}

impl Receiver {
    /// Listens at `address`, with a random GUID. Windows sends only to port 1801.
    pub async fn bind(address: SocketAddr) -> Result<Self, ListenError> {
        Self::bind_as(address, Guid::from_random(rand::random())).await
    }

    /// Listens as the queue manager `machine`, which senders that use `PRIVATE=` or `PUBLIC=` names ask for.
    pub async fn bind_as(address: SocketAddr, machine: Guid) -> Result<Self, ListenError> {
        let listener = Listener::bind(address).await?;
        let settings = LinkSettings {
            session: SessionSettings::new(machine),
            max_packet: MAX_PACKET_SIZE,
            slow_sender_timeout: Duration::from_mins(1),
        };
        let clock = Clock::start();
        let inbox = Inbox::new();
        let sessions = Sessions::new(SessionLimits::new(MAX_SESSIONS));
        let (switch, stop) = StopSwitch::new();
        Ok(Self {
            address: listener.address(),
            history: DuplicateHistory::new(),
            acknowledger: Acknowledger::new(machine, clock, sessions.clone()),
            listening: tokio::spawn(listener.run(clock, settings, Arc::new(inbox.handler()), sessions, stop)),
            inbox,
            switch,
        })
    }

    /// Returns the bound address, with the actual port if port 0 was requested.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next new message. Cancel safe.
    pub async fn receive(&mut self) -> Delivery<'_> {
        loop {
            let (arrival, verdict) = self.inbox.next().await;
            if arrival.message.kind() != UserKind::Message {
                // An order or final acknowledgment, for a machine that had this address before.
                verdict.rejected();
                continue;
            }
            match self.history.check(&arrival.message, arrival.peer.address) {
                OrderCheck::Now => return Delivery { receiver: self, arrival, verdict },
                OrderCheck::Past => {
                    verdict.stored();
                    self.acknowledge_order(&arrival).await;
                }
                // After a session acknowledgment, the sender might skip the message in its next session. A restarted
                // receiver would accept the next one, whose order acknowledgment deletes this one too.
                OrderCheck::NotYet | OrderCheck::Stale => {
                    tracing::warn!(
                        event = "message_out_of_order", message_id = %arrival.message.id(), peer = %arrival.peer,
                        "a transactional message is out of order and stays with its sender"
                    );
                    verdict.hold("a transactional message is out of order".to_owned());
                }
            }
        }
    }

    /// Sends the last acknowledgments and closes all sessions. Call it before the program ends, or the senders repeat
    /// the messages of the last moment.
    pub async fn close(self) {
        self.acknowledger.close().await;
        self.switch.stop();
        // It fails only if the runtime is shutting down.
        let _ = self.listening.await;
    }

    async fn acknowledge_order(&mut self, arrival: &ReceivedMessage) {
        if let Some(sequence) = self.history.sequence(&arrival.message) {
            self.acknowledger.send_order_acks(arrival, sequence).await;
        }
    }
}

impl Delivery<'_> {
    /// Returns the message, with its body and all properties.
    pub const fn message(&self) -> &UserMessage {
        &self.arrival.message
    }

    /// Returns the machine that has delivered the message.
    pub const fn peer(&self) -> Peer {
        self.arrival.peer
    }

    /// Returns the body if it is a string as [`Sender::send`](super::Sender::send) and COM write it, or UTF-8 such as
    /// the XML of .NET. Returns `None` for other bodies, and for encrypted ones.
    pub fn text(&self) -> Option<String> {
        let properties = &self.message().properties;
        if self.message().is_encrypted() {
            return None;
        }
        if !UTF_16_TYPES.contains(&properties.body_type) {
            return String::from_utf8(properties.body.to_vec()).ok();
        }
        let (units, []) = properties.body.as_chunks() else { return None };
        char::decode_utf16(units.iter().copied().map(u16::from_le_bytes)).collect::<Result<_, _>>().ok()
    }

    /// Tells the sender that the program has consumed the message, so that the sender deletes it.
    pub async fn acknowledge(self) {
        let Self { receiver, arrival, verdict } = self;
        receiver.history.record(&arrival.message);
        verdict.stored();
        receiver.acknowledger.send_administration_acks(&arrival).await;
        receiver.acknowledge_order(&arrival).await;
    }
}
