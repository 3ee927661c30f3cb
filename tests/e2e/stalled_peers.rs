//! Backpressure: while the destination is offline, the bridge consumes only up to its quota and then waits.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use lapin::BasicProperties;
use testkit::{Proxy, SharedBroker};

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{RETURNING, eventually, eventually_within, return_route, route, status};
use crate::harness::sender::{connect, deliver, encoded, message, runtime, send_all};
use crate::harness::setup::Setup;

const MESSAGES: u32 = 4_000;
const BODY: usize = 16 << 10;
const QUOTA: u64 = 1 << 20;
const PREFETCH: u64 = 64;
/// Timeout for the whole transfer on a busy machine.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(5);

#[test]
fn an_offline_destination_keeps_memory_within_the_limit() {
    let uri = SharedBroker::uri().unwrap();
    let queue = unique("standstill");
    let from = format!("prefetch = {PREFETCH}\nsettle_after = \"1s\"");
    let route = return_route(&queue, r"DIRECT=OS:win01\private$\q", &from, "quota = \"1 MiB\"");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    let mut machine = BlockingMachine::new("win01");
    machine.introduce_to(&setup);
    let publisher = runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        publisher
    });
    drop(publisher);
    let began = Instant::now();
    let mut bridge = setup.spawn();
    // The connection to the broker has buffers of its own, which do not depend on the backlog.
    bridge.wait_for_event("route_forwarding");
    let before = bridge.memory();
    let feeder = {
        let (uri, queue) = (uri.clone(), queue.clone());
        std::thread::spawn(move || runtime().block_on(feed(&uri, &queue)))
    };
    eventually("the route says that its queue is full", || {
        let report = status(&setup);
        let route = &report["return_routes"][0];
        (route["state"] == "failing" && route["reason"].as_str().unwrap().contains("full")).then_some(())
    });
    feeder.join().unwrap();
    // Watch long enough to detect a bridge that keeps consuming.
    let mut most = 0;
    let until = Instant::now() + Duration::from_secs(4);
    while Instant::now() < until {
        most = most.max(bridge.memory());
        std::thread::sleep(Duration::from_millis(100));
    }
    let waiting = &status(&setup)["outgoing"][0];
    let bytes = waiting["queue_bytes"].as_u64().unwrap();
    let taken = waiting["queue_messages"].as_u64().unwrap();
    assert!(bytes >= QUOTA && taken <= QUOTA / BODY as u64 + PREFETCH, "{taken} messages with {bytes} bytes wait");
    // A quorum queue that is too busy to answer reports no messages.
    let left = eventually("the broker reports the depth", || {
        let left = runtime().block_on(async { Publisher::connect(&uri).await.depth(&queue).await });
        (left > 0).then_some(left)
    });
    assert!(u64::from(left) + taken + PREFETCH >= u64::from(MESSAGES), "{left} are still in RabbitMQ, {taken} here");
    // Skip summaries that were logged before the queue was full.
    bridge.wait_for(|line| {
        line["event"] == "outgoing_summary"
            && (&line["queue_bytes"], &line["state"]) == (&waiting["queue_bytes"], &"failing".into())
    });
    let allowed = QUOTA + PREFETCH * BODY as u64;
    let grown = most.saturating_sub(before);
    eprintln!(
        "standstill: the bridge grew by {} MiB, {} MiB of messages wait",
        grown >> 20,
        (MESSAGES as usize * BODY) >> 20
    );
    assert!(grown < 2 * allowed + (16 << 20), "it grew by {grown} bytes; prefetch and quota allow {allowed}");

    let back = Instant::now();
    machine.take_no_more_than(100);
    machine.switch_on();
    machine.wait_for(100);
    // A second outage, in the middle of a session.
    machine.switch_off();
    machine.switch_on();
    let arrived = eventually_within(TRANSFER_TIMEOUT, "all have arrived", || {
        let arrived = first_arrivals(&machine);
        (arrived.len() == MESSAGES as usize).then_some(arrived)
    });
    eprintln!("standstill: all had arrived {:.1} s after the machine was back", back.elapsed().as_secs_f64());
    assert_eq!(arrived, (0..MESSAGES).collect::<Vec<_>>());
    eventually("the route forwards again", || {
        (status(&setup)["return_routes"][0]["state"] == "forwarding").then_some(())
    });
    let failing = bridge.log().iter().filter(|line| line["event"] == "route_failing").count();
    // Failures are not logged per message or per attempt. A route counts as recovered after five seconds without
    // errors, which can happen in between on a busy machine.
    let most = 12 + began.elapsed().as_secs() / 5;
    assert!(failing as u64 <= most, "one trouble is {failing} lines in the log");
    // One line per session, not one each time the queue drains.
    bridge.wait_for_exactly(2, |line| line["event"] == "outgoing_connected");
    bridge.signal("TERM");
    let closed = bridge.wait_for_count(2, |line| line["event"] == "session_closed").pop().unwrap();
    assert_eq!((&closed["reason"], &closed["level"]), (&"shutting down".into(), &"info".into()));
    assert!(bridge.wait().success());
}

#[test]
fn many_senders_of_the_largest_messages_wait_in_their_sessions() {
    const SENDERS: u32 = 64;
    const SIZE: usize = 4_000_000;
    let orders = route("orders", "orders", "x", "acknowledge = \"confirmed\"", "");
    let orders = orders + "[on_failure]\nrefused = \"exchange:refused\"\n";
    // A route that can store keeps the ports open.
    let routes = [("orders", orders.as_str()), ("other", &route("other", "other", "x", "", ""))];
    let setup = Setup::with_broker("amqp://127.0.0.1:1", "", &routes);
    let bridge = setup.spawn();
    let (address, body) = (bridge.address, bytes::Bytes::from(vec![b'x'; SIZE]));
    let packet = |ordinal| {
        let mut message = message("orders", ordinal);
        message.properties.set_body(body.clone(), 0);
        (encoded(&message), true)
    };
    let mut has_arrived = None;
    runtime().block_on(async {
        for sender in 1..=SENDERS {
            let (packets, mut session) = ([2 * sender, 2 * sender + 1].map(packet), connect(address).await.unwrap());
            tokio::spawn(async move { send_all(&mut session, &packets).await });
        }
        let began = Instant::now();
        // Watch long enough to detect a bridge that keeps reading.
        while has_arrived.is_none_or(|since: Instant| since.elapsed() < Duration::from_secs(2)) {
            let memory = bridge.memory();
            assert!(memory < 400 << 20 && began.elapsed() < TRANSFER_TIMEOUT, "{} MiB", memory >> 20);
            assert_eq!(bridge.log().into_iter().find(|line| line["event"] == "session_closed"), None);
            if memory > u64::from(SENDERS) * SIZE as u64 {
                has_arrived.get_or_insert_with(Instant::now);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
}

/// Sets a long heartbeat interval, so that a connection that the test stalls does not time out.
fn with_rare_heartbeats(config: &str, confirm_timeout: &str) -> String {
    config.replace("uris =", &format!("heartbeat = \"10m\"\nconfirm_timeout = \"{confirm_timeout}\"\nuris ="))
}

/// A confirm is outstanding, so a graceful stop would wait for the full shutdown timeout.
#[test]
fn a_second_signal_exits_immediately_and_is_logged() {
    let uri = SharedBroker::uri().unwrap();
    let port = uri.rsplit_once(':').and_then(|(_, rest)| rest.split('/').next()?.parse().ok()).unwrap();
    let proxy = Proxy::to(port).unwrap();
    let sink = unique("second-signal");
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let route = route("orders", &sink, "x", "", "");
    let setup = Setup::with_broker(&proxy.uri(), "shutdown_timeout = \"10m\"", &[("orders", &route)]);
    let config = std::fs::read_to_string(setup.config()).unwrap();
    let config = config.replace("level = \"info\"", "level = \"debug\"");
    std::fs::write(setup.config(), with_rare_heartbeats(&config, "1h")).unwrap();
    let mut bridge = setup.spawn();
    bridge.wait_for(|line| line["event"] == "route_forwarding");
    proxy.stall();
    deliver(bridge.address, &[message("orders", 1)]);
    bridge.wait_for(|line| line["event"] == "message_published");
    bridge.signal("TERM");
    bridge.wait_for(|line| line["event"] == "stopping");
    std::thread::sleep(Duration::from_millis(500));
    assert!(!bridge.log().iter().any(|line| line["event"] == "stopped"), "it waits for the confirm");
    bridge.signal("TERM");
    let line = bridge.wait_for(|line| line["event"] == "stopped");
    assert_eq!((&line["clean"], &line["level"]), (&false.into(), &"warn".into()), "{line}");
    assert!(bridge.wait().success());
    // As after `kill -9`, acknowledged messages are kept and forwarded.
    drop(bridge);
    proxy.drop_connections();
    proxy.heal().unwrap();
    let bridge = setup.spawn();
    let received = runtime().block_on(async { QueueConsumer::declare(&uri, &sink).await.receive(1).await });
    assert_eq!(received[0].body(), b"body 1");
    assert!(bridge.stop().success());
}

fn first_arrivals(machine: &BlockingMachine) -> Vec<u32> {
    let mut seen = HashSet::new();
    let numbers = machine
        .messages()
        .into_iter()
        .map(|message| u32::from_be_bytes(message.properties.body[..4].try_into().unwrap()));
    numbers.filter(|number| seen.insert(*number)).collect()
}

async fn feed(uri: &str, queue: &str) {
    let messages = (0..MESSAGES).map(|number| {
        let mut body = vec![b'x'; BODY];
        body[..4].copy_from_slice(&number.to_be_bytes());
        let id = format!("standstill {number}");
        (BasicProperties::default().with_delivery_mode(2).with_message_id(id.into()), body)
    });
    Publisher::connect(uri).await.publish_all(queue, messages).await;
}

/// The connection stays open but silent. The route reports that and resumes when the broker responds.
#[test]
fn a_broker_that_confirms_nothing_is_reported_and_gets_its_messages_again() {
    let uri = SharedBroker::uri().unwrap();
    let port = uri.rsplit_once(':').and_then(|(_, rest)| rest.split('/').next()?.parse().ok()).unwrap();
    let proxy = Proxy::to(port).unwrap();
    let sink = unique("no-confirm");
    runtime().block_on(async { drop(QueueConsumer::declare(&uri, &sink).await) });
    let setup = Setup::with_broker(&proxy.uri(), "", &[("orders", &route("orders", &sink, "x", "", ""))]);
    let config = std::fs::read_to_string(setup.config()).unwrap();
    std::fs::write(setup.config(), with_rare_heartbeats(&config, "1s")).unwrap();
    let bridge = setup.spawn();
    bridge.wait_for(|line| line["event"] == "route_forwarding");
    proxy.stall();
    deliver(bridge.address, &[message("orders", 1)]);
    let failed = bridge.wait_for(|line| line["event"] == "outlet_failed");
    assert_eq!((&failed["route"], &failed["level"]), (&"orders".into(), &"warn".into()));
    assert!(failed["reason"].as_str().unwrap().contains("neither confirmed nor refused anything for 1 s"), "{failed}");
    let failing = bridge.wait_for(|line| line["event"] == "route_failing");
    assert_eq!(failing["reason"], failed["reason"]);
    proxy.drop_connections();
    proxy.heal().unwrap();
    runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, &sink).await;
        // The first, unmarked copy may have arrived as well.
        let mut received = Vec::new();
        application.receive_until(|messages| messages.iter().any(ReceivedDelivery::redelivered), &mut received).await;
        assert!(received.iter().all(|message| message.body() == b"body 1"));
    });
    assert!(bridge.stop().success());
}
