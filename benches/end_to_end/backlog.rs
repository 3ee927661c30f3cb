//! Measures how storing, crash recovery and forwarding scale with the backlog.

use bytes::Bytes;
use testkit::Proxy;

use super::daemon::{Bridge, route};
use super::queues::Queue;
use super::senders::{Sender, intake_rate};
use super::stats::{Table, measure};
use super::{SOURCES, number};

const BODY: &[u8] = &[b'x'; 100];

pub(super) async fn compare(queue: &Queue<'_>, table: &mut Table) {
    let large = number("MQBRIDGE_BENCH_BACKLOG", 500_000);
    let measured = large / 20;
    for backlog in [large / 10, large] {
        let proxy = Proxy::refusing(queue.broker.port()).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let route = route("bench", &queue.name, "safe").replacen("[to]", "quota = \"100 GiB\"\n[to]", 1);
        let bridge = Bridge::with_route(directory.path(), &proxy.uri(), &route, "[store]\nquota = \"100 GiB\"\n");
        let shares = (0..SOURCES).map(Sender::clear).map(|mut sender| {
            sender.packets_with(backlog / SOURCES, |message| message.properties.set_body(Bytes::from_static(BODY), 0))
        });
        let stored = intake_rate(bridge.address, shares.collect()).await;
        let mut cells = vec![("stored/s", stored), ("MiB", bridge.resident())];
        // Killed, as in a crash.
        drop(bridge);
        proxy.heal().unwrap();
        queue.purge().await;
        let bridge = Bridge::run(directory.path());
        cells.push(("start ms", bridge.started.elapsed().as_secs_f64() * 1e3));
        let early = queue.reaches(1).await;
        cells.extend(measure(queue.broker, measured, || bridge.cpu(), queue.reaches(early + measured)).await.cells());
        table.add(format!("{backlog} messages"), cells);
    }
    queue.purge().await;
}
