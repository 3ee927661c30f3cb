//! Measures the latency from a sender to its acknowledgment, and to a consumer.

use std::time::Instant;

use futures_util::StreamExt;
use lapin::options::{BasicCancelOptions, BasicConsumeOptions};
use lapin::types::FieldTable;

use super::daemon::{Bridge, route};
use super::flow::{Flow, Times};
use super::publisher::{properties, publish};
use super::queues::{Queue, channel};
use super::senders::{Sender, send_as};
use super::stats::{Cells, Table, percentile};
use super::{SETTINGS, TIMEOUT};

/// Messages a second, and messages.
const LOADS: [(usize, usize); 3] = [(100, 192), (1000, 1600), (10_000, 16_000)];

/// Timers count milliseconds, so the messages of one millisecond go together.
const fn flow(rate: usize) -> Flow {
    Flow::MSMQ.at(rate, rate.div_ceil(1000))
}

pub(super) async fn compare(queue: &Queue<'_>, table: &mut Table) {
    published("publisher", queue, queue, table).await;
    for acknowledge in SETTINGS {
        let directory = tempfile::tempdir().unwrap();
        let route = route("bench", &queue.name, acknowledge);
        let bridge = Bridge::with_route(directory.path(), &queue.uri(), &route, "");
        bridge.wait_until_forwarding().await;
        let mut sender = Sender::clear(0);
        for (rate, messages) in LOADS {
            let sending = send_as(bridge.address, sender.packets(messages), flow(rate));
            table.add(format!("{acknowledge}, {rate}/s"), consumed(queue, messages, sending).await);
        }
    }
    let source = queue.other().await;
    source.start_shovel(queue);
    published("shovel", &source, queue, table).await;
    source.stop_shovel();
}

async fn published(name: &str, first: &Queue<'_>, last: &Queue<'_>, table: &mut Table) {
    let channel = channel(first.broker).await;
    let publishing = |rate, messages| publish(&channel, &first.name, messages, flow(rate), |_| properties(None));
    // Warm up the path with one message.
    consumed(last, 1, publishing(1, 1)).await;
    for (rate, messages) in LOADS {
        table.add(format!("{name}, {rate}/s"), consumed(last, messages, publishing(rate, messages)).await);
    }
}

/// Messages arrive in the order in which they were sent.
async fn consumed(queue: &Queue<'_>, messages: usize, sending: impl Future<Output = Times>) -> Cells {
    const TAG: &str = "latency";
    let channel = channel(queue.broker).await;
    let options = BasicConsumeOptions { no_ack: true, ..Default::default() };
    let consumer = channel.basic_consume(queue.name.as_str().into(), TAG.into(), options, FieldTable::default()).await;
    let arrivals = consumer.unwrap().take(messages).map(|delivery| delivery.map(|_| Instant::now()).unwrap());
    let arrivals = tokio::spawn(arrivals.collect::<Vec<_>>());
    let Times { sent, acknowledged } = sending.await;
    let arrived = tokio::time::timeout(TIMEOUT, arrivals).await.unwrap().unwrap();
    channel.basic_cancel(TAG.into(), BasicCancelOptions::default()).await.unwrap();
    let millis = |ends: &[Instant], percent| {
        percentile(sent.iter().zip(ends).map(|(sent, end)| (*end - *sent).as_secs_f64() * 1e3), percent)
    };
    // The last ones wait for a timer, because nothing follows them.
    let acknowledged = &acknowledged[..messages.saturating_sub(Flow::MSMQ.window / 2).max(1)];
    vec![
        ("messages/s", messages as f64 / (arrived[messages - 1] - sent[0]).as_secs_f64()),
        ("ack p50 ms", millis(acknowledged, 50)),
        ("ack p99 ms", millis(acknowledged, 99)),
        ("consumer p50", millis(&arrived, 50)),
        ("consumer p99", millis(&arrived, 99)),
    ]
}
