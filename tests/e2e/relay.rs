//! Two bridges in series (AMQP to MSMQ to AMQP), both killed repeatedly.

mod outage;
mod standby;

use std::collections::{HashMap, HashSet};
use std::sync::mpsc;
use std::time::Duration;

use lapin::BasicProperties;
use msmq::wire::Guid;
use testkit::{PortBlock, SharedBroker};

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{BridgeProcess, RETURNING, return_route, route};
use crate::harness::sender::runtime;
use crate::harness::setup::Builder;

const MESSAGES: u32 = 2_000;
const KILLS: usize = 20;
/// Source GUID in the MSMQ-style IDs of every second message. The other messages have arbitrary IDs.
const SOURCE: [u8; 16] = *b"where they began";

#[test]
fn nothing_is_lost_between_two_bridges_that_are_killed_twenty_times() {
    let uri = SharedBroker::uri().unwrap();
    let (source, sink) = (unique("source"), unique("sink"));
    runtime().block_on(async {
        Publisher::connect(&uri).await.declare_for_one_consumer(&source).await;
        drop(QueueConsumer::declare(&uri, &sink).await);
    });
    let ports = PortBlock::claim().unwrap();
    let address = format!("127.0.0.1:{}", ports.port(0));
    let second = Builder::with_broker(&uri)
        .name("second")
        .listen(&address)
        .route("in", &route("in", &sink, "in", "", ""))
        .build();
    let back = return_route(&source, r"DIRECT=OS:second\private$\in", "", "delivery = \"recoverable\"");
    let first = Builder::with_broker(&uri).name("first").settings(RETURNING).route("back", &back).build();
    first.know_machine("second", Guid::from_random([2; 16]), address.parse().unwrap());

    let mut bridges = [first.spawn(), second.spawn()].map(Some);
    let sites = [first, second];
    let (done, is_done) = mpsc::channel();
    let feeder = {
        let (uri, source) = (uri.clone(), source.clone());
        std::thread::spawn(move || {
            runtime().block_on(feed(&uri, &source));
            let _ = done.send(());
        })
    };
    let mut chance = SeededRng(0x2545_F491_4F6C_DD1D);
    for _ in 0..KILLS {
        std::thread::sleep(Duration::from_millis(chance.below(300)));
        let victim = chance.below(2) as usize;
        bridges[victim].take().unwrap().kill();
        std::thread::sleep(Duration::from_millis(chance.below(100)));
        bridges[victim] = Some(sites[victim].spawn());
    }
    let fed_while_killing = is_done.try_recv().is_ok();
    feeder.join().unwrap();

    let received = runtime().block_on(async {
        let application = QueueConsumer::declare(&uri, &sink).await;
        let all = |messages: &[ReceivedDelivery]| {
            // Counting distinct messages is slow, so do it only once the last message has arrived.
            messages.last().is_some_and(|it| number(it) == MESSAGES - 1)
                && messages.iter().map(number).collect::<HashSet<_>>().len() == MESSAGES as usize
        };
        let mut received = Vec::new();
        application.receive_until(all, &mut received).await;
        received
    });
    assert!(bridges.into_iter().flatten().map(BridgeProcess::stop).all(|status| status.success()));

    let mut ids = HashMap::new();
    let mut expected = 0;
    for message in &received {
        let (number, id) = (number(message), message.id());
        if let Some(first) = ids.get(&number) {
            assert_eq!(*first, id, "message {number} came again as another");
            continue;
        }
        assert_eq!(number, expected, "message {number} came out of order");
        expected += 1;
        if let Some(own) = own_id(number) {
            assert_eq!(id, own, "an identifier of MSMQ is kept");
        }
        ids.insert(number, id);
    }
    assert_eq!(expected, MESSAGES);
    assert_eq!(ids.values().collect::<HashSet<_>>().len(), ids.len(), "no two messages are called the same");
    eprintln!(
        "relay: {MESSAGES} messages, {KILLS} kills{}, {} repeats",
        if fed_while_killing { ", the last ones after all were published" } else { "" },
        received.len() - ids.len()
    );
}

fn number(message: &ReceivedDelivery) -> u32 {
    std::str::from_utf8(message.body()).unwrap().parse().unwrap()
}

/// Returns the MSMQ-style ID of the message with this number, if it has one.
fn own_id(number: u32) -> Option<String> {
    number.is_multiple_of(2).then(|| format!("{}\\{}", Guid::from_wire(SOURCE), number + 1))
}

/// Publishes the messages slowly enough for the kills to interrupt the flow.
async fn feed(uri: &str, queue: &str) {
    let publisher = Publisher::connect(uri).await;
    for number in 0..MESSAGES {
        let id = own_id(number).unwrap_or_else(|| format!("order {number}"));
        let properties = BasicProperties::default().with_delivery_mode(2).with_message_id(id.into());
        publisher.publish(queue, properties, number.to_string().as_bytes()).await;
        if number.is_multiple_of(5) {
            tokio::time::sleep(Duration::from_millis(15)).await;
        }
    }
}

/// An xorshift generator, so that the kills are timed the same in every run.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % limit
    }
}
