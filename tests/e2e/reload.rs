//! Repeated reloads with traffic in both directions: no message is lost, duplicated or reordered, and sessions stay
//! open.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use lapin::BasicProperties;
use msmq::net::OutgoingSession;
use msmq::session::SendToken;
use testkit::SharedBroker;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{BridgeProcess, RETURNING, TIMEOUT, eventually, return_route, route, status};
use crate::harness::sender::{self, connect, encoded, message, runtime};
use crate::harness::setup::Setup;
use crate::simulated_sender::SimulatedSender;

const RELOADS: usize = 15;
/// Number of messages in each stream.
const MESSAGES: u32 = 900;
/// Timeout for the whole transfer on a busy machine.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(5);
/// Interval between messages.
const PACE: Duration = Duration::from_millis(6);

struct BrokerNames {
    steady: String,
    shifting: String,
    coming: String,
    out: String,
}

/// Writes a route file atomically.
fn put(setup: &Setup, name: &str, text: &str) {
    let new = setup.path().join("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, setup.path().join(format!("routes/{name}.toml"))).unwrap();
}

/// Changes every route except `steady`. One route exists only in every second round.
fn change(setup: &Setup, names: &BrokerNames, round: usize) {
    let to = format!("max_in_flight = {}", 8 + round % 50);
    put(setup, "shifting", &route("shifting", &names.shifting, "x", "transactional = true", &to));
    let from = format!("prefetch = {}", 16 + round % 30);
    put(setup, "back", &return_route(&names.out, r"DIRECT=OS:win01\private$\in", &from, ""));
    if round % 2 == 1 {
        put(setup, "coming", &route("coming", &names.coming, "x", "", ""));
    } else if round > 0 {
        fs::remove_file(setup.path().join("routes/coming.toml")).unwrap();
    }
}

#[test]
fn a_configuration_that_changes_under_load_loses_and_reorders_nothing() {
    let uri = SharedBroker::uri().unwrap();
    let names = BrokerNames {
        steady: unique("steady"),
        shifting: unique("shifting"),
        coming: unique("coming"),
        out: unique("out"),
    };
    runtime().block_on(async {
        for exchange in [&names.steady, &names.shifting, &names.coming] {
            drop(QueueConsumer::declare(&uri, exchange).await);
        }
        Publisher::connect(&uri).await.declare(&names.out, None).await;
    });
    let setup = Setup::with_broker(
        &uri,
        RETURNING,
        &[("steady", &route("steady", &names.steady, "x", "", "max_in_flight = 32"))],
    );
    change(&setup, &names, 0);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let address = bridge.address;

    let source = Arc::new(SimulatedSender::new(0, r"OS:bridge01\private$\shifting", MESSAGES, PACE));
    let transactional = {
        let source = Arc::clone(&source);
        std::thread::spawn(move || {
            runtime().block_on(async { tokio::time::timeout(TRANSFER_TIMEOUT, source.run(address)).await })
        })
    };
    let sent = Arc::new(AtomicU32::new(0));
    let recoverable = send_steadily(address, &sent);
    let publishing = publish_steadily(&uri, &names.out);

    let mut came = 0;
    let mut longest = Duration::ZERO;
    for round in 1..=RELOADS {
        change(&setup, &names, round);
        let asked = Instant::now();
        bridge.signal("HUP");
        bridge.wait_for_count(round, |line| line["event"] == "config_reloaded");
        longest = longest.max(asked.elapsed());
        if round % 2 == 1 {
            came = send_some(&bridge, came);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    let sent_by_reloads = sent.load(Ordering::SeqCst);
    eprintln!(
        "{RELOADS} reloads, the longest took {longest:?}; {sent_by_reloads} of {MESSAGES} messages were sent meanwhile"
    );
    let dialed = recoverable.join().unwrap();
    transactional.join().unwrap().expect("it was told of all");
    publishing.join().unwrap();
    assert_eq!(source.told().sessions, 1, "the session of the transactional messages stayed");
    // The other sender also kept its session, and all its messages arrived on it.
    let shown = status(&setup);
    let sessions = shown["sessions"].as_array().unwrap();
    // Filter by machine, because closed sessions of other senders may still be listed.
    let its_own = sessions.iter().filter(|session| session["source_machine"] == sender::source().to_string());
    let received: Vec<_> = its_own.filter_map(|session| session["received_messages"].as_u64()).collect();
    assert!(received.contains(&MESSAGES.into()), "{sessions:?}");
    drop(dialed);

    let expected: Vec<_> = (1..=MESSAGES).collect();
    for (exchange, count) in [(&names.steady, MESSAGES), (&names.shifting, MESSAGES), (&names.coming, came)] {
        let received =
            runtime().block_on(async { QueueConsumer::declare(&uri, exchange).await.receive(count as usize).await });
        let ordinals: Vec<_> = received.iter().map(ReceivedDelivery::ordinal).collect();
        assert_eq!(ordinals, expected[..count as usize], "{exchange}: each once, in order");
    }
    let numbers = |machine: &BlockingMachine| -> Vec<u32> {
        let bodies = machine.messages().into_iter().map(|message| message.properties.body);
        bodies.map(|body| std::str::from_utf8(&body).unwrap().parse().unwrap()).collect()
    };
    machine.wait_for(MESSAGES as usize);
    assert_eq!(numbers(&machine), expected, "each once, in order");
    eventually("nothing waits", || {
        let shown = status(&setup);
        let routes = shown["routes"].as_array().unwrap().iter();
        routes.clone().all(|route| route["queue_messages"].as_u64() == Some(0)).then_some(())
    });
    let log = bridge.log();
    let event = |event: &str| log.iter().filter(|line| line["event"] == event).count();
    assert_eq!((event("route_changed"), event("config_not_reloaded")), (2 * RELOADS, 0));
    assert_eq!((event("route_added"), event("route_removed")), (RELOADS.div_ceil(2), RELOADS / 2));
    assert_eq!(log.iter().filter(|line| line["event"] == "connector_up").count(), 2, "the connections stayed");
    assert!(bridge.stop().success());
}

/// Sends recoverable messages on one session. The thread returns the session, still open.
fn send_steadily(address: SocketAddr, sent: &Arc<AtomicU32>) -> JoinHandle<OutgoingSession> {
    let sent = Arc::clone(sent);
    std::thread::spawn(move || {
        runtime().block_on(async {
            let mut dialed = connect(address).await.unwrap();
            let acknowledged = async |dialed: &mut OutgoingSession| {
                tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await.expect("an acknowledgment").unwrap();
            };
            for ordinal in 1..=MESSAGES {
                // An error here would mean that the session was closed.
                while dialed.window_left() == 0 {
                    acknowledged(&mut dialed).await;
                }
                dialed.send(SendToken(0), encoded(&message("steady", ordinal)), true).unwrap();
                sent.store(ordinal, Ordering::SeqCst);
                tokio::time::sleep(PACE).await;
            }
            while dialed.window_left() < 64 {
                acknowledged(&mut dialed).await;
            }
            dialed
        })
    })
}

fn publish_steadily(uri: &str, queue: &str) -> JoinHandle<()> {
    let (uri, queue) = (uri.to_owned(), queue.to_owned());
    std::thread::spawn(move || {
        runtime().block_on(async {
            let publisher = Publisher::connect(&uri).await;
            for number in 1..=MESSAGES {
                let id = format!("out-{number}");
                let properties = BasicProperties::default().with_delivery_mode(2).with_message_id(id.as_str().into());
                let body = number.to_string();
                let published = publisher.publish(&queue, properties, body.as_bytes());
                tokio::time::timeout(TIMEOUT, published).await.expect("a confirm");
                tokio::time::sleep(PACE).await;
            }
        });
    })
}

/// Sends 20 messages to the route that is added and removed, while it exists.
fn send_some(bridge: &BridgeProcess, came: u32) -> u32 {
    let messages: Vec<_> = (came + 1..=came + 20).map(|ordinal| message("coming", ordinal)).collect();
    sender::deliver(bridge.address, &messages);
    came + 20
}
