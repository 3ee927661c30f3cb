//! Two bridges back to back (AMQP to MSMQ to AMQP), in both directions at once, with exactly-once delivery between
//! them. The test kills the bridges and the broker, and breaks the connections.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Write as _;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties};
use mqbridge::mqqb::wire::Guid;
use serde_json::Value;
use test_support::process::{BridgeProcess, RETURNING, mqbridge, return_route, route, status};
use test_support::sender::runtime;
use test_support::setup::{Builder, Setup};
use testkit::{PortBlock, PrivateBroker, Proxy};

use super::balance::assert_balanced;
use super::{number, pause};
use crate::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::duplicates::DuplicateTracker;

/// Maximum age of RabbitMQ's queue counts, which it updates every five seconds.
const QUEUE_COUNT_MAX_AGE: Duration = Duration::from_secs(6);
const NAMES: [&str; 2] = ["first", "second"];
/// Injected in rotation, each at least once. Bridge kills are the most frequent fault.
const FAULTS: [InjectedFault; 10] = [
    InjectedFault::BridgeKilled(0),
    InjectedFault::BridgeKilled(1),
    InjectedFault::SessionsCut,
    InjectedFault::SessionsStalled,
    InjectedFault::BrokerConnectionCut,
    InjectedFault::BothKilled,
    InjectedFault::BrokerFrozen,
    InjectedFault::BrokerStopped,
    InjectedFault::BrokerKilled,
    InjectedFault::MemoryAlarm,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum InjectedFault {
    BridgeKilled(usize),
    BothKilled,
    SessionsCut,
    SessionsStalled,
    BrokerConnectionCut,
    BrokerFrozen,
    BrokerStopped,
    BrokerKilled,
    MemoryAlarm,
}

#[test]
fn two_bridges_deliver_exactly_once_and_in_order_under_faults() {
    let messages = number("MQBRIDGE_CHAOS_MESSAGES", 4_000) / 2;
    let pause = pause();
    // There is one publisher for each direction, and it also waits for each confirm.
    let pace = Duration::from_micros(u64::from(number("MQBRIDGE_CHAOS_PACE_US", 25_000)) / 20);
    let world = BackToBackTopology::new();
    let mut bridges = world.sites.each_ref().map(|setup| Some(setup.spawn()));
    let began = Instant::now();
    let feeders =
        [0, 1].map(|from| PublisherThread::start(world.broker.uri(), &world.sources[from], from, messages, pace));

    let mut happened: BTreeMap<InjectedFault, u32> = BTreeMap::new();
    for round in 0.. {
        // Inject each fault once, then continue until the publishers have finished.
        if round >= FAULTS.len() && feeders.iter().all(|feeder| feeder.thread.is_finished()) {
            break;
        }
        let fault = FAULTS[round % FAULTS.len()];
        std::thread::sleep(pause);
        world.strike(fault, pause, &mut bridges);
        *happened.entry(fault).or_default() += 1;
        if !matches!(fault, InjectedFault::BridgeKilled(_) | InjectedFault::BothKilled) {
            world.kill(&[round % 2], &mut bridges);
            *happened.entry(InjectedFault::BridgeKilled(round % 2)).or_default() += 1;
        }
        assert!(began.elapsed() < Duration::from_secs(3600), "it never ends");
    }
    let fed = feeders.map(|feeder| feeder.thread.join().unwrap());
    world.wait_until_nothing_is_outstanding();
    let took = began.elapsed();
    for site in &world.sites {
        assert_balanced(|| status(site));
    }

    let repeats = [0, 1].map(|from| {
        let received = runtime().block_on(world.receive_all(1 - from, messages));
        judge(&received, from, messages, &fed[from])
    });
    assert!(bridges.into_iter().flatten().map(BridgeProcess::stop).all(|status| status.success()));
    eprintln!("{}", table(&happened, messages, &fed, &repeats, took));
}

/// A broker and two bridges, with a proxy on every connection.
struct BackToBackTopology {
    broker: PrivateBroker,
    /// The proxy from each bridge to the broker.
    to_broker: [Proxy; 2],
    /// The proxy in front of each bridge's MSMQ port.
    to_bridge: [Proxy; 2],
    sites: [Setup; 2],
    /// The broker queue that each bridge consumes from. It publishes to its entry in `sinks`.
    sources: [String; 2],
    sinks: [String; 2],
    _ports: PortBlock,
}

impl BackToBackTopology {
    fn new() -> Self {
        let broker = PrivateBroker::running().unwrap();
        let ports = PortBlock::claim().unwrap();
        let to_broker = [0, 1].map(|_| Proxy::to(broker.port()).unwrap());
        let to_bridge = [0, 1].map(|number| Proxy::to(ports.port(number)).unwrap());
        let sources = NAMES.map(|name| unique(&format!("from-{name}")));
        let sinks = NAMES.map(|name| unique(&format!("into-{name}")));
        runtime().block_on(async {
            for (source, sink) in sources.iter().zip(&sinks) {
                Publisher::connect(&broker.uri()).await.declare_for_one_consumer(source).await;
                drop(QueueConsumer::declare(&broker.uri(), sink).await);
            }
        });
        let sites = [0, 1].map(|own| {
            let other = NAMES[1 - own];
            let there = return_route(
                &sources[own],
                &format!(r"DIRECT=OS:{other}\private$\in"),
                "",
                "delivery = \"transactional\"\ndead_letter = true",
            );
            let here = route("in", &sinks[own], "in", "transactional = true", "");
            let address = format!("127.0.0.1:{}", ports.port(own as u16));
            let routes: [(&str, &str); 2] = [("there", &there), ("here", &here)];
            Builder::with_broker(&to_broker[own].uri())
                .name(NAMES[own])
                .listen(&address)
                .settings(RETURNING)
                .routes(&routes)
                .build()
        });
        let world = Self { broker, to_broker, to_bridge, sites, sources, sinks, _ports: ports };
        let guids = world.sites.each_ref().map(identity);
        for own in [0, 1] {
            let address = ([127, 0, 0, 1], world.to_bridge[1 - own].port()).into();
            world.sites[own].know_machine(NAMES[1 - own], guids[1 - own], address);
        }
        world
    }

    fn kill(&self, victims: &[usize], bridges: &mut [Option<BridgeProcess>; 2]) {
        for victim in victims {
            bridges[*victim].take().unwrap().kill();
        }
        for victim in victims {
            bridges[*victim] = Some(self.sites[*victim].spawn());
        }
    }

    fn strike(&self, fault: InjectedFault, pause: Duration, bridges: &mut [Option<BridgeProcess>; 2]) {
        let heal = |proxies: &[Proxy; 2]| proxies.iter().for_each(|proxy| proxy.heal().unwrap());
        match fault {
            InjectedFault::BridgeKilled(victim) => self.kill(&[victim], bridges),
            InjectedFault::BothKilled => self.kill(&[0, 1], bridges),
            InjectedFault::SessionsCut => {
                self.to_bridge.iter().for_each(Proxy::cut);
                std::thread::sleep(pause / 2);
                heal(&self.to_bridge);
            }
            InjectedFault::SessionsStalled => {
                self.to_bridge.iter().for_each(Proxy::stall);
                std::thread::sleep(pause);
                // Data in transit is lost with the connections.
                self.to_bridge.iter().for_each(Proxy::drop_connections);
                heal(&self.to_bridge);
            }
            InjectedFault::BrokerConnectionCut => {
                self.to_broker.iter().for_each(Proxy::cut);
                std::thread::sleep(pause / 2);
                heal(&self.to_broker);
            }
            InjectedFault::BrokerFrozen => {
                self.broker.pause().unwrap();
                std::thread::sleep(pause);
                self.broker.resume().unwrap();
            }
            InjectedFault::BrokerStopped => {
                self.broker.rabbitmqctl(&["stop_app"]).unwrap();
                std::thread::sleep(pause / 2);
                self.broker.rabbitmqctl(&["start_app"]).unwrap();
            }
            InjectedFault::BrokerKilled => self.broker.restart().unwrap(),
            InjectedFault::MemoryAlarm => {
                self.broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.000001"]).unwrap();
                std::thread::sleep(pause);
                self.broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.6"]).unwrap();
            }
        }
    }

    /// Waits until all queues are empty and no acknowledgment is pending between the bridges.
    fn wait_until_nothing_is_outstanding(&self) {
        let mut left = Vec::new();
        let deadline = Instant::now() + Duration::from_secs(180);
        let mut clear_since: Option<Instant> = None;
        while Instant::now() < deadline {
            left = self.outstanding();
            if !left.is_empty() {
                clear_since = None;
            } else if clear_since.get_or_insert_with(Instant::now).elapsed() > QUEUE_COUNT_MAX_AGE {
                return;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        panic!("outstanding at the end: {left:?}");
    }

    fn outstanding(&self) -> Vec<String> {
        let mut left = Vec::new();
        let depths = self.depths();
        for (number, setup) in self.sites.iter().enumerate() {
            let report = status(setup);
            let mut note = |what: &str, value: &Value| {
                if value.as_u64().expect("a number") != 0 {
                    left.push(format!("{} at {}: {what}", value, NAMES[number]));
                }
            };
            note("acknowledgments owed", &report["final_acks_owed"]);
            for queue in report["queues"].as_array().unwrap() {
                note(queue["name"].as_str().unwrap(), &queue["messages"]);
            }
            for outgoing in report["outgoing"].as_array().unwrap() {
                for count in ["queue_messages", "unacknowledged_messages", "final_acks_awaited"] {
                    note(&format!("{count} for {}", outgoing["destination"]), &outgoing[count]);
                }
            }
            note("messages in RabbitMQ", &depths.get(&self.sources[number]).copied().unwrap_or(0).into());
        }
        left
    }

    /// Returns the depth of each RabbitMQ queue, including unacknowledged deliveries. The counts lag by a few seconds.
    fn depths(&self) -> HashMap<String, u64> {
        let listed = self.broker.rabbitmqctl(&["list_queues", "name", "messages"]).unwrap();
        listed
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .filter_map(|(name, count)| Some((name.to_owned(), count.trim().parse().ok()?)))
            .collect()
    }

    async fn receive_all(&self, number: usize, messages: u32) -> Vec<ReceivedDelivery> {
        let application = QueueConsumer::declare(&self.broker.uri(), &self.sinks[number]).await;
        application.receive_all(messages as usize).await
    }
}

/// Creates a bridge's identity and returns its GUID.
fn identity(setup: &Setup) -> Guid {
    std::fs::write(setup.path().join("directory.toml"), "").unwrap();
    let config = setup.config();
    let config = config.to_str().unwrap();
    assert!(mqbridge(&["init", "--config", config]).output().unwrap().status.success());
    let shown = mqbridge(&["id", "--json", "--config", config]).output().unwrap();
    let shown: Value = serde_json::from_slice(&shown.stdout).unwrap();
    shown["guid"].as_str().unwrap().parse().unwrap()
}

/// A thread that publishes messages one at a time, retrying each until it is confirmed.
struct PublisherThread {
    thread: JoinHandle<RepublishedNumbers>,
}

/// The numbers of the messages that were published again because no confirm arrived.
type RepublishedNumbers = HashSet<u32>;

impl PublisherThread {
    fn start(uri: String, queue: &str, from: usize, messages: u32, pace: Duration) -> Self {
        let queue = queue.to_owned();
        let thread = std::thread::spawn(move || runtime().block_on(feed(&uri, &queue, from, messages, pace)));
        Self { thread }
    }
}

async fn feed(uri: &str, queue: &str, from: usize, messages: u32, pace: Duration) -> RepublishedNumbers {
    let began = Instant::now();
    let mut again = HashSet::new();
    let mut publisher = None;
    let mut next = 0;
    while next < messages {
        assert!(began.elapsed() < Duration::from_secs(3600), "it never ends");
        let connected = match publisher.take() {
            Some(connected) => Ok(connected),
            None => connect(uri).await,
        };
        let Ok((connection, channel)) = connected else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let publishing = tokio::time::timeout(Duration::from_secs(10), publish(&channel, queue, from, next)).await;
        if publishing.is_ok_and(|published| published == Ok(true)) {
            publisher = Some((connection, channel));
            next += 1;
            tokio::time::sleep(pace).await;
        } else {
            again.insert(next);
        }
    }
    again
}

async fn connect(uri: &str) -> Result<(Connection, Channel), lapin::Error> {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    Ok((connection, channel))
}

async fn publish(channel: &Channel, queue: &str, from: usize, number: u32) -> Result<bool, lapin::Error> {
    let id = format!("order {number} of {from}");
    let properties = BasicProperties::default().with_delivery_mode(2).with_message_id(id.into());
    let options = BasicPublishOptions { mandatory: true, ..Default::default() };
    let body = number.to_string();
    let published = channel.basic_publish("".into(), queue.into(), options, body.as_bytes(), properties).await?;
    Ok(matches!(published.await?, Confirmation::Ack(None)))
}

/// Asserts that no message is lost or reordered, and that duplicates keep their ID and are marked. Returns the
/// duplicate counts.
fn judge(received: &[ReceivedDelivery], from: usize, messages: u32, fed: &RepublishedNumbers) -> DuplicateCounts {
    let mut ids: HashMap<u32, String> = HashMap::new();
    let mut repeats = DuplicateCounts::default();
    let mut expected = 0;
    for message in received {
        let number: u32 = std::str::from_utf8(message.body()).unwrap().parse().unwrap();
        let (id, was_published_again) = (message.id(), fed.contains(&number));
        if !was_published_again {
            repeats.copies.add(message);
        }
        if let Some(first) = ids.get(&number) {
            if was_published_again {
                repeats.published_again += 1;
            } else {
                assert_eq!(*first, id, "message {number} came again as another");
            }
            continue;
        }
        assert_eq!(number, expected, "a message of {} came out of order", NAMES[from]);
        expected += 1;
        ids.insert(number, id);
    }
    assert_eq!(expected, messages, "of those of {}", NAMES[from]);
    assert_eq!(ids.values().collect::<HashSet<_>>().len(), ids.len(), "no two messages are called the same");
    repeats
}

#[derive(Default)]
struct DuplicateCounts {
    /// Duplicates from the receiving bridge, which republishes unconfirmed messages.
    copies: DuplicateTracker,
    /// Duplicates from the test's own publisher.
    published_again: u32,
}

fn table(
    happened: &BTreeMap<InjectedFault, u32>,
    messages: u32,
    fed: &[RepublishedNumbers; 2],
    repeats: &[DuplicateCounts; 2],
    took: Duration,
) -> String {
    let mut table = String::from("| two bridges back to back | how often |\n| --- | --- |\n");
    for (fault, count) in happened {
        let _ = writeln!(table, "| {fault:?} | {count} |");
    }
    let both = |of: fn(&DuplicateCounts) -> u32| repeats.iter().map(of).sum::<u32>();
    for (what, count) in [
        ("messages, half each way", messages * 2),
        ("lost", 0),
        ("out of order", 0),
        ("repeats in AMQP, each with its own id and marked", both(|repeats| repeats.copies.repeats())),
        ("of these, arrived before what they repeat", both(|repeats| repeats.copies.late() as u32)),
        (
            "messages that the program published again for want of a confirm",
            fed.iter().map(|fed| fed.len() as u32).sum(),
        ),
        ("of these, arrived again", both(|repeats| repeats.published_again)),
        ("messages and acknowledgments outstanding at the end", 0),
        ("seconds", took.as_secs() as u32),
    ] {
        let _ = writeln!(table, "| {what} | {count} |");
    }
    table
}
