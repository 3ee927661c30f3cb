//! MSMQ sessions of the simulated Windows machine. It resends messages until they are acknowledged, and accepts all
//! incoming ones.

use std::collections::BTreeMap;
use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use msmq::net::{
    Clock, LinkSettings, Listener, MessageHandler, PeerLocation, ReceivedMessage, RetrySchedule, SendRequest,
    SessionHandler, SessionLimits, SessionPool, SessionPoolConfig, Sessions, SettlementHandle, StopSwitch,
};
use msmq::session::SessionSettings;
use msmq::wire::{Guid, MAX_PACKET_SIZE, UserMessage};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

use crate::harness::process::TIMEOUT;

const RETRY: Duration = Duration::from_millis(50);

pub(super) struct StandInSessions {
    pub(super) address: SocketAddr,
    pub(super) outgoing: mpsc::UnboundedSender<UserMessage>,
    _runtime: Runtime,
    _switch: StopSwitch,
    // Dropped after the sessions that send into it.
    pub(super) incoming: std::sync::mpsc::Receiver<UserMessage>,
}

impl StandInSessions {
    /// Starts the sessions. Every message goes to `peer`, regardless of its destination.
    pub(super) fn start(own: Guid, peer: SocketAddr) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(Listener::bind(([127, 0, 0, 1], 0).into())).unwrap();
        let address = listener.address();
        let (arrived, incoming) = std::sync::mpsc::channel();
        let (outgoing, to_send) = mpsc::unbounded_channel();
        let (switch, stop) = StopSwitch::new();
        let (clock, sessions, session) =
            (Clock::start(), Sessions::new(SessionLimits::new(100)), SessionSettings::new(own));
        let settings = LinkSettings { session, max_packet: MAX_PACKET_SIZE, slow_sender_timeout: TIMEOUT };
        let reception: Arc<dyn SessionHandler> = Arc::new(TestHandler(arrived));
        runtime.spawn(listener.run(clock, settings, Arc::clone(&reception), sessions.clone(), stop.clone()));
        let schedule = RetrySchedule { first: RETRY, longest: RETRY, connect: TIMEOUT };
        let parts =
            SessionPoolConfig { clock, settings, reception, sessions, schedule, most: 100, ping_port: None, stop };
        runtime.spawn(deliver(SessionPool::new(parts), peer, to_send));
        Self { address, outgoing, _runtime: runtime, _switch: switch, incoming }
    }
}

async fn deliver(lanes: SessionPool, peer: SocketAddr, mut to_send: mpsc::UnboundedReceiver<UserMessage>) {
    let mut kept = BTreeMap::<u64, UserMessage>::new();
    let mut count = 0;
    let (acknowledged, mut tokens) = mpsc::unbounded_channel();
    loop {
        let located = PeerLocation { addresses: vec![peer], server: Guid::NULL };
        let Ok(lane) = lanes.open("peer", Guid::NULL, || ready(Ok(located))).await else {
            tokio::time::sleep(RETRY).await;
            continue;
        };
        let mut next = 0;
        'session: loop {
            for (&token, message) in kept.range(next..) {
                let (packet, recoverable) = (message.to_packet().unwrap(), message.is_recoverable());
                let acknowledged = acknowledged.clone();
                if lane.send(SendRequest { token, packet, recoverable, alone: false, acknowledged }).await.is_err() {
                    break 'session;
                }
                next = token + 1;
            }
            tokio::select! {
                biased;
                Some(token) = tokens.recv() => drop(kept.remove(&token)),
                () = lane.closed() => break,
                Some(message) = to_send.recv() => {
                    count += 1;
                    kept.insert(count, message);
                }
            }
        }
    }
}

#[derive(Clone)]
struct TestHandler(std::sync::mpsc::Sender<UserMessage>);

impl SessionHandler for TestHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }
}

impl MessageHandler for TestHandler {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        self.0.send(*arrival.message).unwrap();
        verdict.stored();
    }
}
