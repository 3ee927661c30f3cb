//! A running bridge and the traffic of one case, for the sections that count instead of timing.

use std::time::{Duration, Instant};

use bytes::Bytes;
use tempfile::TempDir;
use test_support::receiver::{OrderAckMode, ReferenceReceiver};
use tokio::task::JoinSet;

use super::daemon::{Bridge, route};
use super::program::Program;
use super::queues::Queue;
use super::senders::{Sender, send};
use super::transactional::{self, Kind};
use super::{BODY, SOURCES, TIMEOUT, back, scale};

/// The body of the case `large`, whose instructions are mostly copies.
const LARGE: usize = 1 << 20;

/// Returns how many messages a case sends where the usual one sends `usual`.
pub(super) fn messages(case: &str, usual: usize) -> usize {
    match case {
        "large" => usual / 16,
        _ => usual,
    }
}

pub(super) struct Workload {
    pub(super) bridge: Bridge,
    traffic: Traffic,
    _directory: TempDir,
}

enum Traffic {
    /// With the body.
    Recoverable(Vec<Sender>, Bytes),
    /// With the sessions of each run, which has new machines. They stay open, because the bridge would otherwise spend
    /// the later runs on order acknowledgments that it can't deliver.
    Transactional(Kind, Vec<JoinSet<()>>),
    /// With the number of messages so far.
    ToMsmq(ReferenceReceiver, usize),
}

impl Workload {
    /// Starts a bridge that reaches the broker at `uri`. `process` is added to its main file. Returns `None` if that
    /// version of the program lacks a setting.
    pub(super) async fn start(
        case: &str,
        program: &Program,
        queue: &Queue<'_>,
        uri: &str,
        process: &str,
    ) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        if let Some(delivery) = case.strip_prefix("to-msmq") {
            let receiver = ReferenceReceiver::start(OrderAckMode::AtOnce);
            let to = if delivery.is_empty() { "" } else { "delivery = 'transactional'" };
            let route = back::route(queue, "", to);
            back::configure(directory.path(), uri, &receiver, route, process);
            program.init(directory.path());
            let bridge = Bridge::start(program, directory.path());
            return Some(Self { bridge, traffic: Traffic::ToMsmq(receiver, 0), _directory: directory });
        }
        let count = case.strip_suffix("-routes").map_or(1, |count| count.parse().unwrap());
        let names: Vec<_> = (0..count).map(scale::name).collect();
        let text = |name: &str| match case {
            "stored" => route(name, &queue.name, "stored"),
            "transactional" | "final-acks" => transactional::route(queue, "confirmed", case == "transactional"),
            _ => route(name, &queue.name, "confirmed"),
        };
        let routes = names.iter().map(|name| (name.as_str(), text(name)));
        Bridge::configure(directory.path(), uri, &routes.collect::<Vec<_>>(), process);
        program.init(directory.path());
        let bridge = Bridge::start(program, directory.path());
        bridge.wait_until_forwarding().await;
        let recoverable =
            |sender: &dyn Fn(usize) -> Sender, body| Traffic::Recoverable((0..SOURCES).map(sender).collect(), body);
        let traffic = match case {
            "transactional" => Traffic::Transactional(Kind::Ordered, Vec::new()),
            "final-acks" => Traffic::Transactional(Kind::Final, Vec::new()),
            "encrypted" => recoverable(&|number| Sender::sealed(number, &bridge.public_key()), BODY.clone()),
            "large" => recoverable(&Sender::clear, vec![b'x'; LARGE].into()),
            _ => recoverable(&Sender::clear, BODY.clone()),
        };
        Some(Self { bridge, traffic, _directory: directory })
    }

    /// Moves this many messages through the bridge.
    pub(super) async fn run(&mut self, queue: &Queue<'_>, messages: usize) {
        let (address, each) = (self.bridge.address, messages / SOURCES);
        match &mut self.traffic {
            Traffic::Recoverable(senders, body) => {
                let share = |sender: &mut Sender| {
                    send(address, sender.packets_with(each, |message| message.properties.set_body(body.clone(), 0)))
                };
                senders.iter_mut().map(share).collect::<JoinSet<_>>().join_all().await;
                queue.wait_for(messages).await;
            }
            Traffic::Transactional(kind, sessions) => {
                let used = sessions.len() * SOURCES;
                let machines = (used..used + SOURCES).map(|number| transactional::Machine::new(number, each, *kind));
                sessions.push(transactional::send_all(machines.collect(), address, queue).await);
            }
            Traffic::ToMsmq(receiver, published) => {
                back::publish_numbered(queue, *published, messages).await;
                *published += messages;
                let began = Instant::now();
                while receiver.state().accepted.len() < *published {
                    assert!(began.elapsed() < TIMEOUT, "the receiver lacks messages");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        }
        queue.purge().await;
    }

    pub(super) fn stop(self) {
        // A killed bridge would leave its open deliveries to the next case.
        if matches!(self.traffic, Traffic::ToMsmq(..)) {
            self.bridge.stop();
        }
    }
}
