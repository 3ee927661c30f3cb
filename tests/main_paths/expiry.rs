//! Messages that expire while Windows is off leave their outgoing queue together.

use std::io::{Read, Write};
use std::net::TcpStream;

use lapin::BasicProperties;
use test_support::machine::FakeQueueManager;

use crate::harness::broker::{Publisher, unique};
use crate::harness::metrics::ScrapedMetrics;
use crate::harness::process::{BridgeProcess, RETURNING, return_route};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

const COUNT: u32 = 300;

fn commits(bridge: &BridgeProcess) -> f64 {
    let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let address = listening["address"].as_str().unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    ScrapedMetrics::read(body.to_owned()).of("mqbridge_store_commits_total")
}

#[test]
fn expired_messages_take_less_than_a_commit_each() {
    let broker = crate::broker();
    let queue = unique("offers");
    let runtime = runtime();
    let publisher = runtime.block_on(Publisher::connect(&broker.uri()));
    runtime.block_on(publisher.declare_for_one_consumer(&queue));
    let message = |number: u32| (BasicProperties::default(), number.to_be_bytes());
    runtime.block_on(publisher.publish_all(&queue, (1..=COUNT).map(message)));
    let windows = runtime.block_on(async { FakeQueueManager::new("win01") });
    let offers = return_route(&queue, &windows.queue("offers"), "", "time_to_reach_queue = '1s'");
    let setup = Setup::with_broker(&broker.uri(), RETURNING, &[("offers", &offers)]);
    setup.append("[http]\nlisten = '127.0.0.1:0'\n");
    setup.know(&[&windows]);

    let bridge = setup.spawn();
    bridge.wait_for_events("message_not_sent", COUNT as usize);
    let commits = commits(&bridge);
    assert!(commits < f64::from(COUNT), "{commits} commits");
}
