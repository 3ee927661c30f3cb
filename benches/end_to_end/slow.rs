//! Measures the senders' rate when the broker confirms after 300 ms.

use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::daemon::{Bridge, route};
use super::queues::Queue;
use super::senders::{Sender, intake_rate};
use super::stats::Table;
use super::{SETTINGS, SOURCES, WINDOW};

const DELAY: Duration = Duration::from_millis(300);

pub(super) async fn compare(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (uri, port) = (format!("amqp://guest:guest@{}/%2f", listener.local_addr().unwrap()), queue.broker.port());
    let proxy = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(delay_answers(client, TcpStream::connect(("127.0.0.1", port)).await.unwrap()));
        }
    });
    for acknowledge in SETTINGS {
        let messages = if acknowledge == "confirmed" { 8 * WINDOW } else { 4 * messages };
        let directory = tempfile::tempdir().unwrap();
        let bridge = Bridge::with_route(directory.path(), &uri, &route("bench", &queue.name, acknowledge), "");
        bridge.wait_until_forwarding().await;
        let shares = (0..SOURCES).map(|number| Sender::clear(number).packets(messages / SOURCES)).collect();
        table.add(acknowledge, vec![("messages/s", intake_rate(bridge.address, shares).await)]);
    }
    proxy.abort();
    queue.purge().await;
}

/// Runs until either side closes.
async fn delay_answers(mut client: TcpStream, mut broker: TcpStream) {
    client.set_nodelay(true).and(broker.set_nodelay(true)).unwrap();
    let ((mut from_client, mut to_client), (mut from_broker, mut to_broker)) = (client.split(), broker.split());
    let (delay, mut delayed) = mpsc::unbounded_channel();
    let reading = async {
        let mut answer = BytesMut::with_capacity(4096);
        while from_broker.read_buf(&mut answer).await.is_ok_and(|count| count > 0) {
            delay.send((Instant::now() + DELAY, answer.split())).unwrap();
        }
    };
    let writing = async {
        while let Some((due, answer)) = delayed.recv().await {
            tokio::time::sleep_until(due).await;
            if to_client.write_all(&answer).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        _ = tokio::io::copy(&mut from_client, &mut to_broker) => {}
        () = reading => {}
        () = writing => {}
    }
}
