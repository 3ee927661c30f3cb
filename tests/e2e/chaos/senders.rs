//! The simulated MSMQ senders of a chaos run. They send at full speed up to a limit that the test raises.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use msmq::net::Listener;
use testkit::PortBlock;
use tokio::runtime::Runtime;

use super::host::SHARED_NAME;
use crate::harness::process::TIMEOUT;
use crate::simulated_sender::{ReceivedAcks, SendMode, SimulatedSender};

/// Delivery mode and dead-letter option of each sender. Each half of the list covers every mode.
const KINDS: [(SendMode, bool); 8] = [
    (SendMode::NamesPrevious, true),
    (SendMode::NamesZero, false),
    (SendMode::Recoverable, false),
    (SendMode::NamesZero, true),
    (SendMode::NamesPrevious, false),
    (SendMode::Recoverable, true),
    (SendMode::NamesZero, true),
    (SendMode::Recoverable, false),
];

pub(super) struct SenderGroup {
    pub(super) sources: Vec<Arc<SimulatedSender>>,
    /// Number of messages per sender.
    pub(super) each: u32,
    runtime: Runtime,
    ports: PortBlock,
}

impl SenderGroup {
    /// Creates eight senders for a single queue, otherwise four per queue. They listen but may not send yet.
    pub(super) fn new(queues: &[&str], messages: u32) -> Self {
        let count = KINDS.len().max(4 * queues.len());
        let each = messages.div_ceil(count as u32);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut senders = Self { sources: Vec::new(), each, runtime, ports: PortBlock::claim().unwrap() };
        for (number, (manner, dead_letter)) in (0..count).zip(KINDS.into_iter().cycle()) {
            let queue = format!(r"OS:{SHARED_NAME}\private$\{}", queues[number / 4 % queues.len()]);
            let source =
                Arc::new(SimulatedSender::new(number as u8, &queue, each, Duration::ZERO).sending(manner, dead_letter));
            source.allow(0);
            senders.sources.push(Arc::clone(&source));
            let listener = senders.runtime.block_on(Listener::bind(senders.address(number))).unwrap();
            senders.runtime.spawn(async move { source.listen(listener).await });
        }
        senders
    }

    fn address(&self, number: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.port(number as u16)).into()
    }

    /// Returns a `directory.toml` with the senders' listening addresses.
    pub(super) fn directory(&self) -> String {
        let machines = self.sources.iter().enumerate().map(|(number, source)| {
            let (guid, address) = (source.guid, self.address(number));
            format!("[[machine]]\nguid = \"{guid}\"\nname = \"sender{number}\"\naddresses = [\"{address}\"]\n")
        });
        machines.collect::<Vec<_>>().join("\n")
    }

    /// Starts the senders, which reconnect after failures. `resolve` maps a sender index and an attempt number to an
    /// address.
    pub(super) fn call(&self, resolve: impl Fn(usize, usize) -> SocketAddr + Clone + Send + 'static) {
        for (number, source) in self.sources.iter().cloned().enumerate() {
            let (resolve, mut attempts) = (resolve.clone(), 0..);
            self.runtime
                .spawn(async move { source.run_among(move || resolve(number, attempts.next().unwrap())).await });
        }
    }

    pub(super) fn allow(&self, each: u32) {
        for source in &self.sources {
            source.allow(each);
        }
    }

    pub(super) fn sum(&self, of: fn(&ReceivedAcks) -> u32) -> u32 {
        self.sources.iter().map(|source| source.look(of)).sum()
    }

    /// Returns the number of messages with a session or order acknowledgment.
    pub(super) fn acknowledged(&self) -> u32 {
        self.sum(|told| told.taken.max(told.ordered))
    }

    /// Waits until every sender has all acknowledgments for its first `each` messages.
    pub(super) fn wait_for_all_acks(&self, each: u32) {
        self.wait_until(|| self.sources.iter().all(|source| source.has_all_acks_for(each)));
    }

    /// Polls frequently, so that a fault can follow immediately. Progress extends the timeout, because a transactional
    /// backlog needs one confirm round trip per message.
    pub(super) fn wait_until(&self, is_so: impl Fn() -> bool) {
        let (mut deadline, mut best) = (Instant::now() + TIMEOUT, 0);
        while !is_so() {
            let progress = self.acknowledged() + self.sum(|told| told.finals.len() as u32);
            if progress > best {
                (deadline, best) = (Instant::now() + TIMEOUT, progress);
            }
            assert!(Instant::now() < deadline, "the senders are stuck: {:#?}", self.summary());
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn summary(&self) -> Vec<String> {
        let line = |ReceivedAcks { newest, taken, ordered, finals, sessions, .. }: &ReceivedAcks| {
            format!("{newest} sent, {taken} taken, {ordered} ordered, {} final, {sessions} sessions", finals.len())
        };
        self.sources.iter().map(|source| source.look(line)).collect()
    }
}
