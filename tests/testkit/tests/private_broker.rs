//! Starting, breaking and stopping a private broker.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use testkit::{BrokerOptions, PrivateBroker, Release, require};

/// The protocol header with which an AMQP 0-9-1 client starts a connection.
const PROTOCOL_HEADER: &[u8] = b"AMQP\0\0\x09\x01";
const FRAME_HEADER: usize = 1 /* type */ + 2 /* channel */ + 4 /* size */;

/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn it_crashes_keeps_its_data_freezes_and_leaves_nothing_behind() {
    let broker = PrivateBroker::running().unwrap();
    let directory = broker.directory().to_owned();
    assert!(speaks_amqp(broker.port(), TIMEOUT));
    broker.rabbitmqctl(&["add_vhost", "kept"]).unwrap();
    assert!(broker.cpu_time().unwrap() > Duration::from_millis(500), "starting costs seconds of processor time");

    broker.pause().unwrap();
    assert!(!speaks_amqp(broker.port(), Duration::from_millis(300)), "a frozen node answers nothing");
    broker.resume().unwrap();
    assert!(speaks_amqp(broker.port(), TIMEOUT));

    broker.kill().unwrap();
    assert!(TcpStream::connect(("127.0.0.1", broker.port())).is_err(), "nothing listens after a crash");
    assert!(broker.cpu_time().is_err());
    broker.start().unwrap();
    assert!(broker.rabbitmqctl(&["list_vhosts"]).unwrap().contains("kept"));

    let node = node_of(&directory);
    assert!(is_running(&node));
    drop(broker);
    assert!(!directory.exists());
    assert!(!is_running(&node));
}

#[test]
fn the_newest_release_stands_beside_the_packaged_one() {
    let [packaged, newest] = [Release::Packaged, Release::Newest].map(|release| {
        let broker = PrivateBroker::new(BrokerOptions { release: Some(release), ..BrokerOptions::default() })?;
        broker.start().map(|()| broker)
    });
    let version = |broker: &PrivateBroker| {
        let version = broker.rabbitmqctl(&["version"]).unwrap();
        let number = |part: &str| part.trim().parse::<u32>().unwrap();
        number(version.split('.').next().unwrap())
    };
    assert!(version(&packaged.unwrap()) >= 3);
    let Some(newest) = require("rabbitmq-4", newest) else { return };
    assert!(version(&newest) >= 4);
    newest.restart().unwrap();
    assert!(speaks_amqp(newest.port(), TIMEOUT));
}

#[test]
fn it_does_not_outlive_a_killed_owner() {
    let mut owner = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "owner_of_a_broker", "--nocapture"])
        .env(OWNER, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(owner.stdout.take().unwrap()).lines().map_while(Result::ok);
    let directory = lines.find_map(|line| line.split_once("DIRECTORY=").map(|(_, path)| PathBuf::from(path))).unwrap();
    let port = lines.find_map(|line| line.split_once("PORT=").map(|(_, port)| port.parse::<u16>().unwrap())).unwrap();
    assert!(speaks_amqp(port, TIMEOUT));
    let node = node_of(&directory);
    assert!(is_running(&node));

    owner.kill().unwrap();
    owner.wait().unwrap();
    wait_until("the node to be gone", || !is_running(&node));
    wait_until("its directory to be gone", || !directory.exists());
}

const OWNER: &str = "TESTKIT_OWNER_OF_A_BROKER";

/// Not a test by itself: the process that [`it_does_not_outlive_a_killed_owner`] starts and kills.
#[test]
fn owner_of_a_broker() {
    if std::env::var_os(OWNER).is_none() {
        return;
    }
    let broker = PrivateBroker::running().unwrap();
    println!("DIRECTORY={}\nPORT={}", broker.directory().display(), broker.port());
    // Block until the parent process kills this one or exits.
    let _ = std::io::stdin().read_to_end(&mut Vec::new());
}

/// Finds the node's process. Its port cannot show whether it runs, because another test may reuse the port.
fn node_of(directory: &Path) -> String {
    std::fs::read_to_string(directory.join("rabbitmq.pid")).unwrap().trim().to_owned()
}

/// Returns whether the process runs. A zombie process has an empty command line.
fn is_running(process: &str) -> bool {
    std::fs::read(format!("/proc/{process}/cmdline")).is_ok_and(|line| !line.is_empty())
}

fn speaks_amqp(port: u16, patience: Duration) -> bool {
    let Ok(mut stream) = TcpStream::connect(("127.0.0.1", port)) else { return false };
    stream.set_read_timeout(Some(patience)).unwrap();
    stream.write_all(PROTOCOL_HEADER).unwrap();
    stream.read_exact(&mut [0; FRAME_HEADER]).is_ok()
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TIMEOUT, "waited for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}
