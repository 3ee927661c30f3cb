//! Two bridges back to back: transactional messages travel from one broker to the other exactly once and in order,
//! despite connection failures and crashes. `MQBRIDGE_FIRST_SEED` selects other moments for the faults.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use connector_api::{Body, IncomingMessage, Message, Value};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use testkit::PortBlock;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::{eventually, until};
use crate::harness::setup::{Builder, RunningBridge, Setup, incoming, inward, route};

/// A TCP proxy whose connections the test can cut.
struct BreakableProxy {
    address: SocketAddr,
    connections: Arc<Mutex<Vec<JoinHandle<()>>>>,
    task: JoinHandle<()>,
}

impl BreakableProxy {
    async fn to(destination: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let connections: Arc<Mutex<Vec<JoinHandle<()>>>> = Arc::default();
        let task = tokio::spawn({
            let connections = Arc::clone(&connections);
            async move {
                while let Ok((mut near, _)) = listener.accept().await {
                    let connection = tokio::spawn(async move {
                        let Ok(mut far) = TcpStream::connect(destination).await else { return };
                        let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
                    });
                    connections.lock().unwrap().push(connection);
                }
            }
        });
        Self { address, connections, task }
    }

    fn cut(&self) {
        for connection in self.connections.lock().unwrap().drain(..) {
            connection.abort();
        }
    }
}

impl Drop for BreakableProxy {
    fn drop(&mut self) {
        self.cut();
        self.task.abort();
    }
}

/// A sending and a receiving bridge, connected through a proxy.
struct BridgePair {
    sender: Setup,
    receiver: Setup,
    line: BreakableProxy,
    /// Keeps the receiver's port reserved while it is down.
    _ports: PortBlock,
}

impl BridgePair {
    async fn new(to: &str) -> Self {
        let ports = PortBlock::claim().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        let orders = inward("orders", "orders", "transactional = true");
        let receiver = Builder::in_process().name("bridge02").listen(address).impatient().route("in", &orders).build();
        let line = BreakableProxy::to(address).await;
        let to = format!("delivery = \"transactional\"\n{to}");
        let sender = Setup::new("", &[("back", route(r"DIRECT=OS:bridge02\private$\orders", "", &to))]);
        sender.know_machine("bridge02", receiver.guid, line.address);
        Self { sender, receiver, line, _ports: ports }
    }

    fn put(&self, numbers: std::ops::Range<u32>) {
        for number in numbers {
            let message = IncomingMessage { message_id: Some(format!("id {number}")), ..incoming(&number.to_string()) };
            self.sender.system.put("out", message);
        }
    }
}

/// Returns the generator for the moments of faults. The harness shows the seed if the test fails.
fn seeded() -> StdRng {
    let seed = test_support::seeds::first();
    eprintln!("MQBRIDGE_FIRST_SEED={seed}");
    StdRng::seed_from_u64(seed)
}

fn number(message: &Message) -> u32 {
    let Body::Clear(body) = &message.body else { panic!("a clear body") };
    std::str::from_utf8(body).unwrap().parse().unwrap()
}

fn is_published_again(message: &Message) -> bool {
    message.headers.get("msmq-redelivered") == Some(&Value::Bool(true))
}

async fn nothing_is_left(sender: &RunningBridge) {
    eventually("all are acknowledged", || {
        let outgoing = sender.report().outgoing;
        let queue = outgoing.first()?;
        (queue.queue_messages == 0 && queue.unacknowledged_messages == 0 && queue.final_acks_awaited == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn messages_arrive_once_in_order_and_are_removed_when_acknowledged() {
    for keep in ["", "dead_letter = true\njournal = true"] {
        let pair = BridgePair::new(keep).await;
        let (sender, receiver) = (pair.sender.start().await, pair.receiver.start().await);
        pair.put(0..300);
        until("all have arrived", || pair.receiver.system.arrived().len() >= 300).await;
        nothing_is_left(&sender).await;
        let numbers: Vec<_> = pair.receiver.system.arrived().iter().map(number).collect();
        assert_eq!(numbers, (0..300).collect::<Vec<_>>());
        until("the deliveries are settled", || pair.sender.system.unsettled("out") == 0).await;
        until("they are counted", || sender.report().outgoing[0].sent_messages == 300).await;
        let report = sender.report();
        eventually("the order is acknowledged", || sender.report().outgoing[0].last_acknowledged).await;
        let kept = |name: &str| report.queues.iter().find(|queue| queue.name == name).map_or(0, |queue| queue.messages);
        assert_eq!(kept("system$;journal"), if keep.is_empty() { 0 } else { 300 });
        assert_eq!(kept("system$;deadxact"), 0);
        sender.bridge.stop().await.unwrap();
        receiver.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn order_survives_connection_failures_and_sender_crashes() {
    let pair = BridgePair::new("").await;
    let receiver = pair.receiver.start().await;
    let mut sender = pair.sender.start().await;
    let mut random = seeded();
    for round in 0..8 {
        pair.put(round * 100..(round + 1) * 100);
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(random.random_range(5..120))).await;
            pair.line.cut();
        }
        if round % 2 == 1 {
            sender.crash().await;
            sender = pair.sender.start().await;
        }
    }
    until("all have arrived", || pair.receiver.system.arrived().len() >= 800).await;
    nothing_is_left(&sender).await;
    let numbers: Vec<_> = pair.receiver.system.arrived().iter().map(number).collect();
    assert_eq!(numbers, (0..800).collect::<Vec<_>>());
    sender.bridge.stop().await.unwrap();
    receiver.bridge.stop().await.unwrap();
}

/// After a crash the receiver republishes unconfirmed messages, marked as redelivered. It never stores a message twice.
#[tokio::test]
async fn order_survives_crashes_of_both_bridges() {
    let pair = BridgePair::new("dead_letter = true").await;
    let mut sender = Some(pair.sender.start().await);
    let mut receiver = Some(pair.receiver.start().await);
    let mut random = seeded();
    for round in 0..8 {
        pair.put(round * 60..(round + 1) * 60);
        tokio::time::sleep(Duration::from_millis(random.random_range(20..250))).await;
        match round % 3 {
            0 => pair.line.cut(),
            1 => {
                receiver.take().unwrap().crash().await;
                receiver = Some(pair.receiver.start().await);
            }
            _ => {
                sender.take().unwrap().crash().await;
                tokio::time::sleep(Duration::from_millis(random.random_range(0..700))).await;
                sender = Some(pair.sender.start().await);
            }
        }
    }
    let (sender, receiver) = (sender.unwrap(), receiver.unwrap());
    let all = || {
        let arrived = pair.receiver.system.arrived();
        let mut ids: HashMap<_, u32> = HashMap::new();
        let mut first = Vec::new();
        for message in &arrived {
            let id = message.message_id.clone();
            match ids.insert(id, number(message)) {
                Some(before) => assert!(before == number(message) && is_published_again(message)),
                None => first.push(number(message)),
            }
        }
        first
    };
    until("all have arrived", || all().len() >= 480).await;
    nothing_is_left(&sender).await;
    assert_eq!(all(), (0..480).collect::<Vec<_>>());
    sender.bridge.stop().await.unwrap();
    receiver.bridge.stop().await.unwrap();
}
