//! A fake MSMQ machine that records the messages it receives, and can be told to fail.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::acks;
use msmq::net::{
    Clock, LinkSettings, Listener, MessageHandler, PeerLocation, ReceivedMessage, RetrySchedule, SendRequest,
    SessionHandler, SessionLimits, SessionPool, SessionPoolConfig, Sessions, SettlementHandle, StopSwitch,
};
use msmq::session::SessionSettings;
use msmq::wire::{Guid, MessageClass, MessageId, UserMessage};
use testkit::PortBlock;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// A fake MSMQ machine that can be switched on and off.
pub struct FakeQueueManager {
    pub name: String,
    /// The bridge finds this address in its directory, which is the only way to use a port other than 1801.
    pub address: SocketAddr,
    pub guid: Guid,
    pub inbox: Arc<Inbox>,
    running: Option<(StopSwitch, JoinHandle<()>)>,
    /// Keeps the port reserved while the machine is switched off.
    _ports: PortBlock,
}

#[derive(Default)]
pub struct Inbox {
    messages: Mutex<Vec<UserMessage>>,
    /// Sessions break at the n-th message from now, until this is changed. 0 means never.
    breaks_after: AtomicUsize,
    /// Whether verdicts are withheld, so that nothing is acknowledged.
    silent: AtomicBool,
    /// Messages beyond this count are neither stored nor acknowledged.
    most: Mutex<Option<usize>>,
    kept: Mutex<Vec<SettlementHandle>>,
}

impl FakeQueueManager {
    pub fn new(name: &str) -> Self {
        let guid = Guid::derived(Guid::NULL, name);
        let ports = PortBlock::claim().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        Self { name: name.to_owned(), address, guid, inbox: Arc::default(), running: None, _ports: ports }
    }

    pub async fn switch_on(&mut self) {
        let clock = Clock::start();
        let mut session = SessionSettings::new(self.guid);
        session.window = 64;
        let settings = LinkSettings { session, max_packet: 4 << 20, slow_sender_timeout: Duration::from_secs(60) };
        let listener = Listener::bind(self.address).await.unwrap();
        let (switch, stop) = StopSwitch::new();
        let handler = self.handler();
        let task = tokio::spawn(listener.run(clock, settings, Arc::new(handler.clone()), handler.sessions, stop));
        self.running = Some((switch, task));
    }

    /// Switches the machine off. Its sessions break without being closed.
    pub async fn switch_off(&mut self) {
        if let Some((switch, task)) = self.running.take() {
            task.abort();
            let _ = task.await;
            drop(switch);
            testkit::wait_until_closed(self.address).unwrap();
        }
    }

    /// Opens a session with the bridge, and receives the messages that the bridge sends on it.
    pub async fn call(&self, bridge: SocketAddr) -> (SessionPool, StopSwitch) {
        let clock = Clock::start();
        let session = SessionSettings::new(self.guid);
        let (switch, stop) = StopSwitch::new();
        let (seconds, handler) = (Duration::from_secs, self.handler());
        let lanes = SessionPool::new(SessionPoolConfig {
            clock,
            settings: LinkSettings { session, max_packet: 4 << 20, slow_sender_timeout: seconds(60) },
            reception: Arc::new(handler.clone()),
            sessions: handler.sessions,
            schedule: RetrySchedule { first: seconds(1), longest: seconds(1), connect: seconds(120) },
            most: 100,
            ping_port: None,
            stop,
        });
        let located = PeerLocation { addresses: vec![bridge], server: Guid::NULL };
        lanes.open("bridge", Guid::NULL, || std::future::ready(Ok(located))).await.unwrap();
        (lanes, switch)
    }

    fn handler(&self) -> TestHandler {
        TestHandler {
            inbox: Arc::clone(&self.inbox),
            guid: self.guid,
            sessions: Sessions::new(SessionLimits::new(100)),
        }
    }

    pub fn queue(&self, name: &str) -> String {
        format!(r"DIRECT=OS:{}\private$\{name}", self.name)
    }

    pub async fn wait_for(&self, count: usize) -> Vec<UserMessage> {
        let inbox = &self.inbox;
        crate::wait::eventually(&format!("{count} messages at {}", self.address), || {
            let messages = inbox.messages.lock().unwrap();
            (messages.len() >= count).then(|| messages.clone())
        })
        .await
    }
}

impl Inbox {
    pub fn messages(&self) -> Vec<UserMessage> {
        self.messages.lock().unwrap().clone()
    }

    pub fn break_after(&self, messages: usize) {
        self.breaks_after.store(messages, Ordering::SeqCst);
    }

    pub fn take_no_more_than(&self, most: Option<usize>) {
        *self.most.lock().unwrap() = most;
    }

    pub fn be_silent(&self, silent: bool) {
        self.silent.store(silent, Ordering::SeqCst);
    }
}

#[derive(Clone)]
struct TestHandler {
    inbox: Arc<Inbox>,
    guid: Guid,
    sessions: Sessions,
}

impl TestHandler {
    /// Reports the arrival of a message if the bridge has asked on its own account. Tests answer `to.ack` themselves.
    fn answer(&self, ReceivedMessage { message, peer, .. }: &ReceivedMessage) {
        let class = MessageClass::ACK_REACH_QUEUE;
        let queue = message.admin_queue().filter(|queue| queue.to_string().ends_with("acks_arrival"));
        let Some(queue) = queue.filter(|_| acks::is_requested(message, class)) else { return };
        let id = MessageId { source: self.guid, ordinal: message.id().ordinal };
        let ack = acks::administration_ack(id, message.user.sent_time.into(), &queue, message, class);
        let (packet, acknowledged) = (ack.to_packet().unwrap(), mpsc::unbounded_channel().0);
        let request = SendRequest { token: 0, packet, recoverable: ack.is_recoverable(), alone: false, acknowledged };
        if let Some(session) = self.sessions.lanes_to(peer.queue_manager).into_iter().find(|it| it.peer() == *peer) {
            tokio::spawn(async move { session.send(request).await });
        }
    }
}

impl SessionHandler for TestHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(self.clone())
    }

    fn ready(&self) -> BoxFuture<'static, ()> {
        std::future::ready(()).boxed()
    }
}

impl MessageHandler for TestHandler {
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle) {
        if self.inbox.most.lock().unwrap().is_some_and(|most| self.inbox.messages.lock().unwrap().len() >= most) {
            return self.inbox.kept.lock().unwrap().push(verdict);
        }
        let left = self.inbox.breaks_after.load(Ordering::SeqCst);
        if left == 1 {
            return verdict.hold("the test says so".to_owned());
        }
        if left > 1 {
            self.inbox.breaks_after.store(left - 1, Ordering::SeqCst);
        }
        self.inbox.messages.lock().unwrap().push(UserMessage::clone(&arrival.message));
        if self.inbox.silent.load(Ordering::SeqCst) {
            self.inbox.kept.lock().unwrap().push(verdict);
        } else {
            verdict.stored();
            self.answer(&arrival);
        }
    }
}
