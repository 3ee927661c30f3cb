//! Reloads while messages are in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use connector_api::memory::PublishResponse;
use connector_api::{Address, Value};
use mqbridge::internals::store::Store;
use test_support::wait::{TIMEOUT, eventually, pass, until};
use tokio::sync::oneshot;

use super::fixture::{ReloadRig, RunningBridge, ordinal, send};
use crate::harness::bridge::OPTIONS;
use crate::harness::memory_store::MemoryDisk;
use crate::harness::sender;

/// Waits until at least `count` messages have arrived at the exchange.
async fn wait_for(setup: &ReloadRig, exchange: &str, count: usize) {
    until(&format!("{count} messages at {exchange}"), || setup.arrived(exchange).len() >= count).await;
}

fn up_to(last: u32) -> Vec<u32> {
    (1..=last).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_reloads_do_not_lose_duplicate_or_reorder_messages() {
    const MESSAGES: u32 = 1500;
    let setup = ReloadRig::new("");
    setup.route("steady", "steady", "", "");
    setup.route("shifting", "shifting", "", "max_in_flight = 16");
    // Delay confirms, so that messages are always in flight.
    setup.system.confirm_after(Duration::from_millis(3));
    let mut running = setup.start().await;
    let address = running.address;
    let sending = ["steady", "shifting"].map(|queue| {
        tokio::spawn(async move {
            let mut dialed = sender::connect(address).await.unwrap();
            for first in (1..=MESSAGES).step_by(50) {
                send(&mut dialed, queue, first..first + 50).await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            dialed
        })
    });
    let mut coming = sender::connect(address).await.unwrap();
    let mut came = 0;
    for round in 0..12 {
        // Changing the journal, window or name replaces the route but keeps its queue.
        setup.route("shifting", "shifting", "journal = true", &format!("max_in_flight = {}", 16 + round % 5));
        if round % 7 == 3 {
            setup.remove("shifting");
            setup.route("renamed", "shifting", "", "strict_order = true");
        }
        setup.route("coming", "coming", "", "");
        let changes = running.reload(&setup).await.unwrap();
        assert!(changes.routes.unchanged.contains(&"steady".to_owned()), "{changes:?}");
        send(&mut coming, "coming", came + 1..=came + 100).await;
        came += 100;
        // Queued messages survive the removal of their route.
        setup.remove("coming");
        if round % 7 == 3 {
            setup.remove("renamed");
        }
        setup.route("shifting", "shifting", "", "max_in_flight = 64");
        running.reload(&setup).await.unwrap();
        assert!(running.route("coming").is_none());
    }
    setup.route("coming", "coming", "", "");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.routes.unchanged, ["shifting", "steady"]);
    for sent in sending {
        // The original session was never closed.
        drop(sent.await.unwrap());
    }
    for (exchange, last) in [("steady", MESSAGES), ("shifting", MESSAGES), ("coming", came)] {
        wait_for(&setup, exchange, last as usize).await;
        assert_eq!(setup.arrived(exchange), up_to(last), "{exchange}");
    }
    let repeats = setup.system.arrived();
    let repeats = repeats.iter().filter(|message| message.headers.get("msmq-redelivered") == Some(&Value::Bool(true)));
    assert_eq!(repeats.count(), 0);
    // The last confirms arrive after their messages.
    let confirmed = || running.route("steady").unwrap().confirmed_messages == u64::from(MESSAGES);
    until("all are confirmed", confirmed).await;
    assert_eq!(running.route("steady").unwrap().received_messages, u64::from(MESSAGES));
    let counted = running.route("shifting").unwrap();
    assert_eq!(counted.duplicates, 0);
    running.bridge.stop().await.unwrap();
}

/// The old route waits for outstanding confirms. Messages that arrive meanwhile are stored and published afterwards.
#[tokio::test]
async fn a_changed_route_starts_after_in_flight_messages_are_confirmed() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "max_in_flight = 8");
    setup.route("other", "other", "", "");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.block("the test says so");
    send(&mut dialed, "orders", 1..=20).await;
    let changed = |setup: &ReloadRig| setup.route("orders", "orders", "", "max_in_flight = 4");
    changed(&setup);
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(
        (&*changes.routes.changed, &*changes.routes.unchanged),
        (&["orders".to_owned()][..], &["other".to_owned()][..])
    );
    send(&mut dialed, "orders", 21..=40).await;
    // Change the route again before the first change has completed.
    setup.route("orders", "orders", "", "max_in_flight = 2");
    running.reload(&setup).await.unwrap();
    send(&mut dialed, "orders", 41..=60).await;
    pass(Duration::from_millis(200)).await;
    assert!(setup.system.arrived().is_empty());
    assert_eq!(running.route("orders").unwrap().queue_messages, 60, "all are stored");
    setup.system.unblock();
    wait_for(&setup, "orders", 60).await;
    until("all are confirmed", || running.route("orders").unwrap().queue_messages == 0).await;
    assert_eq!(setup.arrived("orders"), up_to(60));
    assert_eq!(running.sessions().len(), 1, "{:?}", running.sessions());
    running.bridge.stop().await.unwrap();
}

/// An unresponsive broker must not block the route change. Unconfirmed messages are republished and marked as
/// redelivered.
#[tokio::test]
async fn a_route_change_does_not_wait_forever_for_an_unresponsive_broker() {
    let setup = ReloadRig::new("shutdown_timeout = \"1s\"");
    setup.route("orders", "orders", "", "max_in_flight = 8");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.block("the test says so");
    send(&mut dialed, "orders", 1..=20).await;
    // The forwarder does not top up a nearly full window.
    eventually("they are handed over", || Some(in_flight(&running)).filter(|count| *count >= 6)).await;
    setup.process(
        "shutdown_timeout = \"1s\"",
        "[connectors.second]\ntype = \"amqp091\"\nuris = [\"amqp://127.0.0.2\"]\n",
    );
    setup.route("orders", "orders", "", "connector = \"second\"");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.connectors.added, ["second"]);
    until("the new route has begun", || setup.gate.begun("orders") == 2).await;
    setup.system.unblock();
    until("all are confirmed", || running.route("orders").unwrap().queue_messages == 0).await;
    let mut arrived = setup.system.arrived();
    // The first broker did accept the messages that it never confirmed.
    let handed_over = arrived.len() as u32 - 20;
    assert!((6..=8).contains(&handed_over), "{handed_over}");
    let held: Vec<_> = arrived.drain(..handed_over as usize).collect();
    assert_eq!(held.iter().map(ordinal).collect::<Vec<_>>(), up_to(handed_over));
    assert_eq!(arrived.iter().map(ordinal).collect::<Vec<_>>(), up_to(20));
    let is_marked =
        |message: &&connector_api::Message| message.headers.get("msmq-redelivered") == Some(&Value::Bool(true));
    let marked: Vec<_> = arrived.iter().filter(is_marked).map(ordinal).collect();
    assert_eq!(marked, up_to(handed_over), "those that were handed over, and no others");
    // The abandoned publishes are settled by now, so the stop is clean and unpublished messages are not marked as
    // redelivered.
    setup.system.disconnect("the test says so");
    send(&mut dialed, "orders", 21..=22).await;
    running.bridge.stop().await.unwrap();
    let running = setup.start().await;
    setup.system.reconnect();
    let before = handed_over as usize + 20;
    wait_for(&setup, "orders", before + 2).await;
    let arrived = setup.system.arrived();
    let marked: Vec<_> = arrived.iter().skip(before).filter(is_marked).map(ordinal).collect();
    assert_eq!(marked, Vec::<u32>::new());
    running.bridge.stop().await.unwrap();
}

/// A removed connector is closed only when its last route has finished, even one stopped by an earlier reload.
#[tokio::test]
async fn a_removed_connector_closes_after_its_in_flight_messages_are_confirmed() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "max_in_flight = 32");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.block("the test says so");
    send(&mut dialed, "orders", 1..=8).await;
    wait_for_in_flight(&running, 8).await;
    setup.route("orders", "orders", "", "max_in_flight = 4");
    running.reload(&setup).await.unwrap();
    setup.process("", "heartbeat = \"7s\"\n");
    let changes = running.reload(&setup).await.unwrap();
    assert_eq!(changes.connectors.changed, ["memory"]);
    // Allow time for a premature close to happen.
    pass(Duration::from_millis(300)).await;
    setup.system.unblock();
    until("all are confirmed", || running.route("orders").unwrap().queue_messages == 0).await;
    assert_eq!(setup.arrived("orders"), up_to(8), "each once");
    running.bridge.stop().await.unwrap();
}

/// Waits until `count` messages are in flight. Needs a much larger window, because a nearly full one is not topped up.
async fn wait_for_in_flight(running: &RunningBridge, count: u32) {
    until("they are handed over", || in_flight(running) == count).await;
}

fn in_flight(running: &RunningBridge) -> u32 {
    let routes = running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).routes;
    routes.iter().map(|route| u32::try_from(route.metrics.reading.in_flight).unwrap()).sum()
}

/// Blocks the disk's syncs until it is released.
struct BlockedDisk {
    free: mpsc::Sender<()>,
    holding: JoinHandle<()>,
}

/// Starts blocking syncs. The block times out, so that a deadlocked single-threaded test still ends.
async fn hold(disk: Arc<MemoryDisk>) -> BlockedDisk {
    let ((stands, standing), (free, freed)) = (oneshot::channel(), mpsc::channel());
    let holding = std::thread::spawn(move || {
        let _held = disk.gate.write().unwrap();
        stands.send(()).unwrap();
        let _ = freed.recv_timeout(TIMEOUT);
    });
    standing.await.unwrap();
    BlockedDisk { free, holding }
}

impl BlockedDisk {
    fn give_back(self) {
        drop(self.free);
        self.holding.join().unwrap();
    }
}

/// Other tasks on the same thread keep running while a reload waits for the disk to create a queue.
#[tokio::test]
async fn a_reload_waiting_for_the_disk_blocks_no_other_task() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    let disk = MemoryDisk::new();
    let mut running = setup.start_on(Store::open_on(disk.clone(), OPTIONS).unwrap()).await;
    let held = hold(disk).await;
    setup.route("coming", "coming", "journal = true", "");
    {
        let mut reloading = std::pin::pin!(running.reload(&setup));
        let early = tokio::time::timeout(Duration::from_millis(200), &mut reloading).await;
        assert!(early.is_err(), "time went on only when the disk had answered: {early:?}");
        held.give_back();
        assert_eq!(reloading.await.unwrap().routes.added, ["coming"]);
    }
    running.bridge.stop().await.unwrap();
}

/// Messages confirmed during a route's shutdown are removed, however long it takes to set aside the others.
#[tokio::test]
async fn a_slow_disk_does_not_make_the_next_route_send_again_what_was_confirmed() {
    // Long enough for a busy machine.
    let setup = ReloadRig::new("shutdown_timeout = \"10s\"");
    let orders = |window: u32| {
        let to =
            format!("routing_key = \"{{label}}\"\nmax_in_flight = {window}\n[on_failure]\nrefused = \"dead-letter\"");
        let text =
            format!("[from]\nqueue = 'private$\\orders'\n[to]\nconnector = \"memory\"\nexchange = \"orders\"\n{to}\n");
        std::fs::write(setup.path().join("routes/orders.toml"), text).unwrap();
    };
    orders(32);
    let disk = MemoryDisk::new();
    let mut running = setup.start_on(Store::open_on(disk.clone(), OPTIONS).unwrap()).await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    let last = Address { exchange: "orders".to_owned(), routing_key: "message 8".to_owned() };
    setup.system.treat(last, PublishResponse::Refuse);
    setup.system.block("the test says so");
    send(&mut dialed, "orders", 1..=8).await;
    wait_for_in_flight(&running, 8).await;
    let held = hold(disk).await;
    orders(4);
    running.reload(&setup).await.unwrap();
    setup.system.unblock();
    wait_for(&setup, "orders", 7).await;
    // Longer than the shutdown timeout.
    pass(Duration::from_millis(10_500)).await;
    held.give_back();
    until("nothing waits", || running.route("orders").unwrap().queue_messages == 0).await;
    assert_eq!(setup.arrived("orders"), up_to(7), "each once");
    assert_eq!(running.route("orders").unwrap().dead_lettered_messages, 1);
    running.bridge.stop().await.unwrap();
}

/// A stop during reloads is clean, and accepted messages are still there at the next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_during_reloads_loses_nothing() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", "", "");
    setup.system.confirm_after(Duration::from_millis(5));
    let running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    send(&mut dialed, "orders", 1..=500).await;
    let RunningBridge { bridge, .. } = running;
    let reloader = bridge.reloader();
    let (stopped, done) = (AtomicBool::new(false), &AtomicBool::new(false));
    let changing = async {
        for window in (1..=64).cycle() {
            setup.route("orders", "orders", "", &format!("max_in_flight = {window}"));
            let config = mqbridge::internals::config::load(&setup.path().join("mqbridge.toml"), |_| None).unwrap();
            let (connectors, routes) = (BTreeMap::default(), BTreeSet::default());
            let renewal =
                mqbridge::internals::bridge::ReloadInput { config: &config, connectors, routes, directory: None };
            let Ok(plan) = reloader.plan(renewal).await else { break };
            if reloader.carry_out(plan).await.is_err() || done.load(Ordering::SeqCst) {
                stopped.store(true, Ordering::SeqCst);
                break;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let stopping = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let result = bridge.stop().await;
        done.store(true, Ordering::SeqCst);
        result
    };
    let (result, ()) = tokio::join!(stopping, changing);
    result.unwrap();
    let running = setup.start().await;
    wait_for(&setup, "orders", 500).await;
    let mut arrived = setup.arrived("orders");
    arrived.dedup();
    assert_eq!(arrived, up_to(500));
    assert!(stopped.load(Ordering::SeqCst));
    running.bridge.stop().await.unwrap();
}
