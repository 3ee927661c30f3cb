//! No acknowledged message is lost when the bridge or the broker is killed.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::harness::broker::{QueueConsumer, ReceivedDelivery};
use crate::harness::duplicates::DuplicateTracker;
use crate::harness::process::{BridgeProcess, eventually_within, route};
use crate::harness::sender::{connect, encoded, message, runtime, send_all};
use crate::harness::setup::Setup;

const MESSAGES: u32 = 10_000;
/// Timeout for one phase. Generous, because a slow handshake also lengthens the session's acknowledgment timeout.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(5);

/// Sends 10,000 recoverable messages while the broker is killed once and the bridge twice.
#[test]
fn ten_thousand_messages_outlive_a_killed_broker_and_a_killed_bridge() {
    let broker = crate::broker();
    let uri = broker.uri();
    let exchange = "storm";
    let routes = [("storm", route("storm", exchange, "storm", "", "max_in_flight = 100").leak() as &str)];
    let setup = Setup::with_broker(&uri, "", &routes);
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, exchange).await) });

    let bridge = setup.spawn();
    let address = Arc::new(Mutex::new(bridge.address));
    let progress = Arc::new(Mutex::new(0));
    let sender = {
        let (address, progress) = (Arc::clone(&address), Arc::clone(&progress));
        std::thread::spawn(move || send_until_done(&address, &progress))
    };
    wait_until(&progress, MESSAGES / 10);
    let bridge = kill_and_restart(bridge, &setup, &address);
    wait_until(&progress, MESSAGES * 3 / 10);
    broker.kill().unwrap();
    wait_until(&progress, MESSAGES / 2);
    let bridge = kill_and_restart(bridge, &setup, &address);
    broker.restart().unwrap();
    wait_until(&progress, MESSAGES * 8 / 10);
    let bridge = kill_and_restart(bridge, &setup, &address);
    wait_until(&progress, MESSAGES);
    sender.join().unwrap();

    let received = runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, exchange).await;
        let mut received = Vec::new();
        let all = |messages: &[ReceivedDelivery]| {
            messages.iter().map(ReceivedDelivery::ordinal).collect::<HashSet<_>>().len() == MESSAGES as usize
        };
        // Counting distinct messages is slow, so do it only once the last message has arrived.
        let last = |messages: &[ReceivedDelivery]| messages.last().is_some_and(|it| it.ordinal() == MESSAGES);
        application.receive_until(|messages| last(messages) && all(messages), &mut received).await;
        received
    });
    assert!(bridge.stop().success());

    let mut copies = DuplicateTracker::default();
    let mut newest = 0;
    for message in &received {
        let ordinal = message.ordinal();
        if ordinal > newest {
            assert_eq!(ordinal, newest + 1, "message {ordinal} came out of order");
            newest = ordinal;
        }
        copies.add(message);
        assert_eq!(message.body(), format!("body {ordinal}").as_bytes());
    }
    assert_eq!(newest, MESSAGES);
    eprintln!("storm: {MESSAGES} messages sent, {} arrived, {} repeats, all marked", received.len(), copies.repeats());
}

fn kill_and_restart(bridge: BridgeProcess, setup: &Setup, address: &Mutex<SocketAddr>) -> BridgeProcess {
    // Hold the lock, so that the sender does not connect to a port that another test may get meanwhile.
    let mut address = address.lock().unwrap();
    bridge.kill();
    let bridge = setup.spawn();
    *address = bridge.address;
    bridge
}

fn wait_until(progress: &Mutex<u32>, acknowledged: u32) {
    eventually_within(TRANSFER_TIMEOUT, "the sender gets on", || {
        (*progress.lock().unwrap() >= acknowledged).then_some(())
    });
}

/// Sends like MSMQ: keeps unacknowledged messages and resends them in order on a new session.
fn send_until_done(address: &Mutex<SocketAddr>, progress: &Mutex<u32>) {
    let packets: Vec<_> = (1..=MESSAGES).map(|ordinal| (encoded(&message("storm", ordinal)), true)).collect();
    runtime().block_on(async {
        let mut done = 0;
        while done < packets.len() {
            let called = *address.lock().unwrap();
            let Ok(mut dialed) = connect(called).await else {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            };
            while done < packets.len() {
                // Send in batches, so that the test sees progress, and slowly enough to be interrupted.
                let portion = &packets[done..packets.len().min(done + 200)];
                match send_all(&mut dialed, portion).await {
                    Ok(()) => done += portion.len(),
                    Err((acknowledged, _)) => {
                        done += acknowledged;
                        *progress.lock().unwrap() = done as u32;
                        break;
                    }
                }
                *progress.lock().unwrap() = done as u32;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    });
}

#[test]
fn one_copy_of_a_message_may_be_unmarked_in_any_arrival_order() {
    // Each case lists the marks of the arriving copies, then the expected numbers of duplicates and late originals.
    for (arriving, expected) in [
        (vec![false], Some((0, 0))),
        // The unmarked original was lost in a crash.
        (vec![true], Some((0, 0))),
        (vec![false, true, true], Some((2, 0))),
        (vec![true, false, true], Some((2, 1))),
        (vec![true, true], Some((1, 0))),
        (vec![false, false], None),
        (vec![false, true, false], None),
        (vec![true, false, false], None),
    ] {
        let mut copies = DuplicateTracker::default();
        copies.note("another", false).unwrap();
        let noted = arriving.iter().try_for_each(|is_marked| copies.note("one", *is_marked));
        let found = noted.ok().map(|()| (copies.repeats(), copies.late()));
        assert_eq!(found, expected, "{arriving:?}");
    }
}
