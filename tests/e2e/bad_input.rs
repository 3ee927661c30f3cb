//! Invalid input closes its own session with one log line and does not affect other sessions.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use msmq::wire::{EstablishConnection, Guid};
use serde_json::Value;
use test_support::hex;
use testkit::SharedBroker;

use crate::harness::broker::unique;
use crate::harness::process::{BridgeProcess, eventually, route, status};
use crate::harness::sender::{RawConnection, deliver, encoded, message, source};
use crate::harness::setup::Setup;

fn setup(process: &str) -> Setup {
    // The broker is irrelevant here, because messages are acknowledged once they are stored.
    let uri = SharedBroker::uri().unwrap();
    Setup::with_broker(&uri, process, &[("orders", &route("orders", &unique("nowhere"), "x", "", ""))])
}

/// Returns the single `session_closed` log line of a connection.
fn closing_line(bridge: &BridgeProcess, local: SocketAddr) -> Value {
    let peer = local.to_string();
    let line = bridge.wait_for(|line| line["event"] == "session_closed" && line["peer"] == peer);
    let closed = |line: &&Value| line["event"] == "session_closed" && line["peer"] == peer;
    assert_eq!(bridge.log().iter().filter(closed).count(), 1);
    line
}

#[test]
fn every_malformed_packet_closes_its_session_with_one_line_that_names_the_field() {
    let setup = setup("");
    let bridge = setup.spawn();
    // This session must stay open throughout the test.
    let mut witness = RawConnection::open(bridge.address);
    let mut tried = 0;
    let mut vectors: Vec<_> =
        std::fs::read_dir("tests/fixtures/vectors").unwrap().map(|entry| entry.unwrap().path()).collect();
    vectors.sort();
    for path in vectors.iter().filter(|path| path.extension().is_some_and(|extension| extension == "json")) {
        let vector: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        if vector["expect"]["verdict"] != "malformed" {
            continue;
        }
        let name = vector["name"].as_str().unwrap();
        let bytes = hex::decode(vector["packet"].as_str().unwrap());
        let mut raw = RawConnection::open(bridge.address);
        let local = raw.0.local_addr().unwrap();
        raw.write(&bytes);
        raw.wait_for_close();
        // Find the line by its position, because this many connections may reuse a port.
        let line = bridge.wait_for_exactly(tried + 1, |line| line["event"] == "session_closed").remove(tried);
        let reason = line["reason"].as_str().unwrap();
        assert_eq!(line["peer"], local.to_string(), "{name}");
        assert_eq!(line["level"], "warn", "{name}");
        assert!(reason.starts_with("malformed packet: "), "{name}: {reason}");
        tried += 1;
    }
    assert_eq!(tried, 105);
    witness.write(&encoded(&message("orders", 1)));
    eventually("the witness's message is stored", || {
        (status(&setup)["routes"][0]["received_messages"] == 1).then_some(())
    });
    assert!(bridge.stop().success());
}

/// A description, a function that sends the input, and the expected text of the close reason.
type BadInputCase<'a> = (&'a str, &'a dyn Fn(&mut RawConnection), &'a str);

#[test]
fn packets_at_the_wrong_time_close_the_session() {
    let setup = setup("");
    let bridge = setup.spawn();
    let mut establish = BytesMut::new();
    EstablishConnection::request(source(), Guid::NULL, 1, false).encode(&mut establish);
    let mut wrong_server = BytesMut::new();
    EstablishConnection::request(source(), Guid::from_random([9; 16]), 1, false).encode(&mut wrong_server);

    let user_first = |raw: &mut RawConnection| raw.write(&encoded(&message("orders", 1)));
    let establish_twice = |raw: &mut RawConnection| {
        raw.write(&establish);
        raw.write(&establish);
    };
    // The declared size alone must close the session, before the rest of the packet arrives.
    let large = b"\x10\0\x03\0LIOR\0\0\x40\0\xFF\xFF\xFF\xFF";
    let cases: [BadInputCase<'_>; 5] = [
        ("a message before the session is open", &user_first, "unexpected"),
        ("4 MiB before the handshake", &|raw| raw.write(large), "BaseHeader.PacketSize"),
        ("establish twice", &establish_twice, "unexpected"),
        ("another server", &|raw| raw.write(&wrong_server), "meant for queue manager"),
        ("HTTP", &|raw| raw.write(b"GET / HTTP/1.1\r\nHost: bridge01\r\n\r\n"), "malformed packet"),
    ];
    for (what, send, reason) in cases {
        let mut raw = RawConnection::connect(bridge.address);
        let local = raw.0.local_addr().unwrap();
        send(&mut raw);
        if what == "another server" {
            let answer = raw.read(EstablishConnection::PACKET_SIZE);
            assert_eq!(answer[18] & 0x10, 0x10, "InternalHeader.Flags.CS");
        }
        raw.wait_for_close();
        let line = closing_line(&bridge, local);
        assert!(line["reason"].as_str().unwrap().contains(reason), "{what}: {line}");
    }
}

#[test]
fn slow_and_silent_senders_are_disconnected() {
    // Use one bridge for each timeout, so that the short handshake timeout cannot hit the slow sender.
    let (slow, mute) = (setup("slow_sender_timeout = \"1s\""), setup("handshake_timeout = \"1s\""));
    let bridge = slow.spawn();
    let mut half = RawConnection::open(bridge.address);
    let packet = encoded(&message("orders", 1));
    half.write(&packet[..packet.len() / 2]);
    let half_address = half.0.local_addr().unwrap();

    let mut drip = RawConnection::connect(bridge.address);
    let drip_address = drip.0.local_addr().unwrap();
    let dripping = std::thread::spawn(move || {
        // The bridge closes the connection long before the packet is complete.
        for byte in &packet {
            if std::io::Write::write_all(&mut drip.0, &[*byte]).is_err() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        false
    });

    half.wait_for_close();
    assert!(closing_line(&bridge, half_address)["reason"].as_str().unwrap().contains("incomplete"));
    assert!(dripping.join().unwrap());
    assert!(closing_line(&bridge, drip_address)["reason"].as_str().unwrap().contains("incomplete"));

    let bridge = mute.spawn();
    let mut silent = RawConnection::connect(bridge.address);
    let silent_address = silent.0.local_addr().unwrap();
    silent.wait_for_close();
    assert!(closing_line(&bridge, silent_address)["reason"].as_str().unwrap().contains("handshake"));
}

#[test]
fn two_thousand_silent_connections_do_not_block_other_senders() {
    let setup = setup("max_sessions = 100");
    let bridge = setup.spawn();
    let mut silent = Vec::new();
    for _ in 0..2000 {
        silent.push(std::net::TcpStream::connect(bridge.address).unwrap());
    }
    deliver(bridge.address, &[message("orders", 1)]);
    assert_eq!(status(&setup)["routes"][0]["received_messages"], 1);
    let kilobytes = resident_kilobytes(bridge.pid());
    assert!(kilobytes < 200 * 1024, "{kilobytes} KiB are resident");
    drop(silent);
    assert!(bridge.stop().success());
}

#[test]
fn connections_stay_within_the_limit_of_open_files() {
    let setup = setup("");
    let bridge = BridgeProcess::start_with_open_files(&setup.config(), 256);
    let warned = bridge.wait_for(|line| line["event"] == "sessions_limited");
    assert_eq!((&warned["limit"], &warned["max_sessions"]), (&256.into(), &1024.into()));
    assert!(warned["message"].as_str().unwrap().contains("LimitNOFILE="), "{warned}");
    let silent: Vec<_> = (0..400).map(|_| std::net::TcpStream::connect(bridge.address).unwrap()).collect();
    let sessions: Vec<_> = (0..100).map(|_| RawConnection::open(bridge.address)).collect();
    let mut message = message("orders", 1);
    // The last session still has enough file descriptors to deliver a message.
    message.properties.body = vec![1; 100_000].into();
    deliver(bridge.address, &[message]);
    // Rejected connections close with a short delay, so a few accepts may fail on a busy machine. Without the limit,
    // half of them would fail.
    let failed = bridge.log().iter().filter(|line| line["event"] == "accept_failed").count();
    assert!(failed < 100, "{failed}");
    drop((silent, sessions));
    assert!(bridge.stop().success());
}

#[test]
fn sessions_over_the_limit_are_refused_until_slots_are_free() {
    let setup = setup("max_sessions = 2");
    let bridge = setup.spawn();
    let first = RawConnection::open(bridge.address);
    let _second = RawConnection::open(bridge.address);
    let mut third = RawConnection::connect(bridge.address);
    let mut establish = BytesMut::new();
    EstablishConnection::request(source(), Guid::NULL, 1, false).encode(&mut establish);
    third.write(&establish);
    let answer = third.read(EstablishConnection::PACKET_SIZE);
    assert_eq!(answer[18] & 0x10, 0x10, "InternalHeader.Flags.CS: refused");
    third.wait_for_close();
    assert!(closing_line(&bridge, third.0.local_addr().unwrap())["reason"].as_str().unwrap().contains("max_sessions"));
    drop(first);
    eventually("a place is free again", || (status(&setup)["sessions"].as_array().unwrap().len() == 1).then_some(()));
    deliver(bridge.address, &[message("orders", 1)]);
}

fn resident_kilobytes(pid: u32) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = text.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}
