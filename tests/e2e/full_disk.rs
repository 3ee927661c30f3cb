//! The store's disk is full. Only stored messages are acknowledged, and the operations that free space still work:
//! forwarding, purging, and their acknowledgments.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use msmq::wire::MessageClass;
use serde_json::Value;
use testkit::{PortBlock, Proxy, SharedBroker};

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::duplicates::DuplicateTracker;
use crate::harness::process::{BridgeProcess, eventually_within, mqbridge, route, status};
use crate::harness::sender::runtime;
use crate::harness::setup::{Builder, Setup};
use crate::simulated_sender::{SenderThread, SimulatedSender};
use crate::volume::Volume;

/// Maximum time without progress. Generous, because a debug build moves many megabytes alongside other tests.
const NO_PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
/// Overall timeout, even with progress.
const OVERALL_TIMEOUT: Duration = Duration::from_mins(20);
const VOLUME_MIB: u32 = 48;
const BODY: usize = 32 << 10;
/// Messages per sender. The two senders together send nearly twice the volume's capacity.
const MESSAGES: u32 = 1_200;

#[test]
fn a_full_disk_delays_messages_but_loses_none() {
    let uri = SharedBroker::uri().unwrap();
    let broker_port = port_of(&uri);
    let sink = unique("full");
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let proxy = Proxy::refusing(broker_port).unwrap();
    let ports = PortBlock::claim().unwrap();
    let address: SocketAddr = format!("127.0.0.1:{}", ports.port(0)).parse().unwrap();
    let routes = ["in", "other"].map(|name| (name, route(name, &sink, name, "transactional = true", "")));
    let routes: Vec<_> = routes.iter().map(|(name, text)| (*name, text.as_str())).collect();
    let setup = Builder::with_broker(&proxy.uri()).listen(address).routes(&routes).build();
    let Some(volume) = Volume::in_memory(&setup.path().join("state"), VOLUME_MIB) else { return };
    let bridge = setup.spawn();
    let sources = [(0, "in"), (1, "other")].map(|(number, queue)| {
        let queue = format!(r"OS:bridge01\private$\{queue}");
        Arc::new(SimulatedSender::new(number, &queue, MESSAGES, Duration::ZERO).with_bodies_of(BODY))
    });

    // The broker is unreachable, so the senders fill the disk.
    let sending = SenderThread::start(&sources, address);
    let measure = || ProgressSnapshot::of(&setup, &sources);
    let wait_while_progressing =
        |what: &str, is_so: &dyn Fn(&ProgressSnapshot) -> bool| wait_while_progressing(what, &bridge, measure, is_so);
    wait_while_progressing("the disk is full", &|_| bridge.log().iter().any(is_full));
    wait_until_quiet(&sources);
    bridge.wait_for(|line| line["event"] == "session_closed" && line["level"] == "warn");
    sending.stop();
    wait_while_progressing("their sessions are closed", &|_| status(&setup)["sessions"] == Value::Array(Vec::new()));
    let held = measure().waiting;
    let ordered = sources.each_ref().map(|source| source.told().ordered);
    assert!(ordered.iter().zip(&held).all(|(ordered, held)| u64::from(*ordered) <= *held), "{ordered:?} of {held:?}");
    assert!(held.iter().sum::<u64>() < u64::from(2 * MESSAGES), "it was not full");
    assert!(sources.iter().all(|source| source.told().finals.is_empty()));

    // The senders are offline, so an acknowledgment must be stored for each purged or forwarded message.
    let config = setup.config();
    let purge = ["queue", "purge", r"private$\other", "--yes", "--config", config.to_str().unwrap()];
    let purged = mqbridge(&purge).output().unwrap();
    assert!(purged.status.success(), "{}", String::from_utf8_lossy(&purged.stderr));
    wait_while_progressing("what was purged is owed", &|now| now.owed >= held[1]);
    // Fill all remaining space, as other programs on the same disk might.
    let others = volume.fill_up();
    eprintln!("full disk: {held:?} messages held, then {} bytes were taken by others", others.bytes());
    proxy.heal().unwrap();
    wait_while_progressing("all that waited is forwarded", &|now| now.waiting == [0, 0]);
    wait_while_progressing("all of it is owed", &|now| now.owed >= held[0] + held[1]);
    drop(others);

    // Fill the disk again. This time other files also take the space reserved for removals, and then release it.
    proxy.cut();
    let sending = SenderThread::start(&sources, address);
    let half = u64::from(MESSAGES) / 2;
    wait_while_progressing("half of the rest has come", &|now| now.waiting.iter().sum::<u64>() > half);
    let others = volume.fill_up();
    wait_until_quiet(&sources);
    proxy.heal().unwrap();
    std::thread::sleep(Duration::from_secs(2));
    drop(others);

    // The bridge recovers without operator action.
    let done = |_: &ProgressSnapshot| sources.iter().all(|source| source.is_done());
    wait_while_progressing("both have been told of everything", &done);
    sending.stop();
    wait_while_progressing("nothing waits", &|now| now.waiting == [0, 0]);
    let told = sources.each_ref().map(|source| source.told());
    let arrived =
        arrived(&uri, &sink, &sources, told.iter().map(|told| told.finals.len()).sum::<usize>() - held[1] as usize);
    for (number, source) in sources.iter().enumerate() {
        let finals = &told[number].finals;
        let read = finals.iter().filter(|(_, class)| **class == MessageClass::ACK_RECEIVE).map(|(number, _)| *number);
        assert_eq!(arrived[&source.guid.to_string()], read.collect::<Vec<_>>(), "once each, in order, and no others");
    }
    assert!(told[0].finals.values().all(|class| *class == MessageClass::ACK_RECEIVE));
    let purged: Vec<_> = told[1].finals.iter().filter(|(_, class)| **class != MessageClass::ACK_RECEIVE).collect();
    assert_eq!(purged.len() as u64, held[1]);
    assert!(
        purged.iter().all(|(number, class)| **class == MessageClass::NACK_Q_PURGED && u64::from(**number) <= held[1])
    );
    report(&bridge, &held, &told);
    assert!(bridge.stop().success());
}

#[test]
fn a_safe_route_goes_on_with_a_full_disk_while_the_broker_confirms() {
    let (uri, sink) = (SharedBroker::uri().unwrap(), unique("full"));
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let ports = PortBlock::claim().unwrap();
    let address: SocketAddr = format!("127.0.0.1:{}", ports.port(0)).parse().unwrap();
    let route = route("in", &sink, "in", "transactional = true\nacknowledge = \"safe\"", "");
    let proxy = Proxy::to(port_of(&uri)).unwrap();
    let setup = Builder::with_broker(&proxy.uri()).listen(address).route("in", &route).build();
    let Some(volume) = Volume::in_memory(&setup.path().join("state"), VOLUME_MIB) else { return };
    let bridge = setup.spawn();
    bridge.wait_for_event("route_forwarding");
    proxy.stall();
    let _others = volume.fill_up();
    let source =
        |number| SimulatedSender::new(number, r"OS:bridge01\private$\in", 200, Duration::ZERO).with_bodies_of(BODY);
    let sources = [0, 1].map(source).map(Arc::new);
    let sending = SenderThread::start(&sources, address);
    bridge.wait_for_event("messages_not_written");
    assert!(sources.iter().all(|source| source.told().ordered == 0), "nobody has them yet");
    proxy.heal().unwrap();
    eventually_within(NO_PROGRESS_TIMEOUT, "both are told of everything", || {
        sources.iter().all(|it| it.is_done()).then_some(())
    });
    sending.stop();
    assert!(arrived(&uri, &sink, &sources, 400).into_values().all(|numbers| numbers.into_iter().eq(1..=200)));
    bridge.kill();
}

pub(crate) fn port_of(uri: &str) -> u16 {
    uri.rsplit_once(':').and_then(|(_, rest)| rest.split('/').next()?.parse().ok()).unwrap()
}

fn report(bridge: &BridgeProcess, held: &[u64; 2], told: &[crate::simulated_sender::ReceivedAcks; 2]) {
    let log = bridge.log();
    let count = |event: &str| log.iter().filter(|line| line["event"] == event).count();
    let [first, second] = told;
    eprintln!(
        "| a full disk of {VOLUME_MIB} MiB | |\n| --- | --- |\n| messages of {BODY} bytes | {} |\n| on it when it was full | {} |\n\
         | of these purged | {} |\n| final acknowledgments | {} |\n| lost, out of order, twice | 0 |\n| sessions | {} |\n\
         | message_held, store_failed | {}, {} |",
        2 * MESSAGES,
        held[0] + held[1],
        held[1],
        first.finals.len() + second.finals.len(),
        first.sessions + second.sessions,
        count("message_held"),
        count("store_failed"),
    );
}

/// Returns the numbers of each source's published messages in order, without duplicates.
fn arrived(uri: &str, sink: &str, sources: &[Arc<SimulatedSender>; 2], count: usize) -> BTreeMap<String, Vec<u32>> {
    let mut arrived: BTreeMap<String, Vec<u32>> = sources.iter().map(|it| (it.guid.to_string(), Vec::new())).collect();
    let received = runtime().block_on(async {
        let mut received = Vec::new();
        let application = QueueConsumer::declare(uri, sink).await;
        // Count distinct IDs, because a marked message can be a first arrival if the original was lost with a
        // connection.
        let all = |received: &[ReceivedDelivery]| {
            received.len() >= count && received.iter().map(ReceivedDelivery::id).collect::<BTreeSet<_>>().len() >= count
        };
        application.receive_until(|received| all(received) || received.len() >= 2 * count, &mut received).await;
        received
    });
    let mut copies = DuplicateTracker::default();
    for message in received {
        let id = message.id();
        let of_source = arrived.get_mut(id.rsplit_once('\\').unwrap().0).expect("one of the sources");
        let number: u32 = std::str::from_utf8(message.body()).unwrap().trim_end().parse().unwrap();
        if of_source.last().is_none_or(|last| *last < number) {
            of_source.push(number);
        }
        copies.add(&message);
    }
    arrived
}

fn is_full(line: &Value) -> bool {
    line["event"] == "message_held" && line["reason"].as_str().is_some_and(|reason| reason.contains("nearly full"))
}

/// A snapshot of the counters that show progress.
#[derive(Debug, PartialEq, Eq)]
struct ProgressSnapshot {
    /// The queue depth of each route.
    waiting: [u64; 2],
    owed: u64,
    ordered: [u32; 2],
    finals: [usize; 2],
}

impl ProgressSnapshot {
    fn of(setup: &Setup, sources: &[Arc<SimulatedSender>; 2]) -> Self {
        let report = status(setup);
        let told = sources.each_ref().map(|source| source.told());
        Self {
            waiting: [0, 1].map(|number| report["routes"][number]["queue_messages"].as_u64().unwrap()),
            owed: report["final_acks_owed"].as_u64().unwrap(),
            ordered: told.each_ref().map(|told| told.ordered),
            finals: told.each_ref().map(|told| told.finals.len()),
        }
    }
}

/// Waits for a condition as long as the counters show progress.
fn wait_while_progressing(
    what: &str,
    bridge: &BridgeProcess,
    measure: impl Fn() -> ProgressSnapshot,
    is_so: impl Fn(&ProgressSnapshot) -> bool,
) {
    let last = || {
        let log = bridge.log();
        let lines: Vec<_> = log[log.len().saturating_sub(30)..].iter().map(ToString::to_string).collect();
        lines.join("\n")
    };
    let end = Instant::now() + OVERALL_TIMEOUT;
    let (mut measured, mut moved) = (measure(), Instant::now());
    while !is_so(&measured) {
        assert!(
            moved.elapsed() < NO_PROGRESS_TIMEOUT,
            "nothing has moved for {NO_PROGRESS_TIMEOUT:?}: {what}; {measured:?}\n{}",
            last()
        );
        assert!(Instant::now() < end, "not in {OVERALL_TIMEOUT:?}: {what}; {measured:?}\n{}", last());
        // Poll slowly, because each measurement starts a process.
        std::thread::sleep(Duration::from_millis(500));
        let now = measure();
        if now != measured {
            (measured, moved) = (now, Instant::now());
        }
    }
}

/// Waits until no source has received a new order acknowledgment for two seconds.
fn wait_until_quiet(sources: &[Arc<SimulatedSender>; 2]) {
    let ordered = || sources.each_ref().map(|source| source.told().ordered);
    let (mut last, mut quiet) = (ordered(), 0);
    eventually_within(OVERALL_TIMEOUT, "no more is taken", || {
        std::thread::sleep(Duration::from_millis(150));
        (last, quiet) = if ordered() == last { (last, quiet + 1) } else { (ordered(), 0) };
        (quiet == 10).then_some(())
    });
}
