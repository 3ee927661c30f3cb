//! A sender that keeps being turned away is a problem, and a stranger is none.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use connector_api::memory::PublishResponse;
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::store::{Store, StoreOptions};
use msmq::net::{Clock, SessionLimits, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{ConnectionParameters, EstablishConnection, Guid, Ping, UserMessage};
use serde_json::Value;
use testkit::PortBlock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::thread_log::ThreadLog;
use super::{TIMEOUT, until};
use crate::harness::bridge::{self, send_as, send_packets};
use crate::harness::orders_route::{ORDERS, message, orders, route, to, treat};
use crate::harness::setup::{RunningBridge, Setup};

const MACHINE: Guid = Guid::from_wire(*b"a sending server");
const OTHER: Guid = Guid::from_wire(*b"another machine.");
const THIRD: Guid = Guid::from_wire(*b"a third machine.");

struct Site {
    setup: Setup,
    log: ThreadLog,
    running: RunningBridge,
}

fn setup(tables: &str, from: &str) -> Setup {
    Setup::new(&format!("[log]\nformat = 'json'\nheartbeat = '10s'\n{tables}"), &[orders(from, "")])
}

impl Site {
    async fn start(setup: Setup, max_sessions: usize) -> Self {
        let log = ThreadLog::of(setup.path());
        let options = StoreOptions { quota: bridge::config(setup.path()).store.quota, ..bridge::OPTIONS };
        let store = Store::open(&setup.path().join("store.redb"), options).unwrap();
        let parts = bridge::parts(setup.path(), &setup.system, store);
        let parts = BridgeParts { session_limits: SessionLimits::new(max_sessions), ..parts };
        Self { running: bridge::start(parts).await, setup, log }
    }

    /// Makes attempts, each followed by a pause in which the bridge looks for problems.
    async fn repeat(&self, times: u32, pause_s: u32, attempt: impl AsyncFn(u32)) {
        for number in 0..times {
            attempt(number).await;
            self.log.pass_until(&self.setup, pause_s, r#""event":"heartbeat""#).await;
        }
    }

    async fn rest(&self) {
        self.repeat(3, 10, async |_| {}).await;
    }

    fn events(&self, event: &str) -> Vec<Value> {
        let lines = self.log.with(&format!(r#""event":"{event}""#));
        lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Asserts that exactly one problem has opened, which names the machine and has these words.
    #[track_caller]
    fn assert_problem(&self, words: &[&str]) {
        let opened = self.events("problem_opened");
        assert_eq!(opened.len(), 1, "{words:?}: {opened:?}");
        let text = opened[0]["message"].as_str().unwrap();
        assert!(text.contains(&format!("127.0.0.1 (queue manager {MACHINE})")), "{text}");
        assert!(words.iter().all(|word| text.contains(word)), "{words:?}: {text}");
        assert_eq!(opened[0]["kind"], "refused");
    }

    async fn assert_closed(self, outcome: &str) {
        self.rest().await;
        let outcomes: Vec<_> = self.events("problem_closed").iter().map(|line| line["outcome"].clone()).collect();
        assert_eq!(outcomes, [outcome]);
        assert_eq!(self.events("problem_opened").len(), 1);
        self.running.bridge.stop().await.unwrap();
    }
}

fn handshake(client: Guid, server: Guid) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    EstablishConnection::request(client, server, 1, false).encode(&mut bytes);
    ConnectionParameters::new(500, 20_000, 64).encode(&mut bytes);
    bytes.to_vec()
}

/// Writes the bytes, and waits until the bridge has closed the connection.
async fn say(address: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    // Either fails if the bridge has already reset the connection.
    let _ = stream.shutdown().await;
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

fn large(ordinal: u32) -> UserMessage {
    let mut message = message(ordinal);
    message.properties.set_body(vec![0; 400_000].into(), 0);
    message
}

async fn is_taken(address: SocketAddr, message: &UserMessage) -> bool {
    send_packets(MACHINE, address, [(message.to_packet().unwrap(), true)]).await.is_ok()
}

#[tokio::test]
async fn a_machine_beyond_max_sessions_is_a_problem_until_it_gets_a_session() {
    for pings_first in [false, true] {
        let (setup, ports) = (setup("", ""), PortBlock::claim().unwrap());
        let ping = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        setup.edit("ping = []", &format!("ping = ['{ping}']"));
        let site = Site::start(setup, 1).await;
        let addresses = [site.running.address];
        let mut first =
            dial(Clock::start(), &addresses, Guid::NULL, SessionSettings::new(OTHER), TIMEOUT).await.unwrap();
        first.send(SendToken(0), message(1).to_packet().unwrap(), true).unwrap();
        first.acknowledged().await.unwrap();
        let attempt = async |_| {
            if pings_first {
                let (socket, mut answer) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), [0; Ping::SIZE]);
                socket.send_to(&Ping::request(MACHINE, 1).encode(), ping).await.unwrap();
                socket.recv(&mut answer).await.unwrap();
                assert!(Ping::decode(&answer).unwrap().is_refusal());
            } else {
                assert!(!is_taken(addresses[0], &message(2)).await);
            }
        };
        site.repeat(2, 10, attempt).await;
        site.rest().await;
        assert_eq!(site.events("problem_opened"), [""; 0], "a short burst is no problem");
        site.repeat(6, 10, attempt).await;
        site.rest().await;
        site.assert_problem(&["more machines send than queue_manager.max_sessions permits", "raise that key"]);
        assert!(site.log.with("no action is needed").is_empty());
        first.close().await;
        until("the session is free", || site.running.report().sessions.is_empty()).await;
        assert!(is_taken(addresses[0], &message(2)).await);
        site.assert_closed("resolved").await;
    }
}

#[tokio::test]
async fn a_restart_with_a_higher_limit_ends_the_problem() {
    let mut site = Site::start(setup("", ""), 1).await;
    for is_raised in [false, true] {
        let address = site.running.address;
        let first = dial(Clock::start(), &[address], Guid::NULL, SessionSettings::new(OTHER), TIMEOUT).await.unwrap();
        site.repeat(4, 30, async |number| {
            until("only the first has a session", || site.running.report().sessions.len() == 1).await;
            assert_eq!(is_taken(address, &message(number + 1)).await, is_raised);
        })
        .await;
        site.rest().await;
        assert_eq!(site.events("problem_opened").len(), usize::from(!is_raised));
        first.close().await;
        let Site { setup, log, running } = site;
        running.bridge.stop().await.unwrap();
        drop(log);
        site = Site::start(setup, 2).await;
    }
    site.running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn each_way_in_which_the_sessions_of_a_known_machine_fail_is_a_problem() {
    let (open, packet) = (handshake(MACHINE, Guid::NULL), message(2).to_packet().unwrap());
    for (bytes, words) in [
        ([&open, &packet[..30]].concat(), ["connections break", "in the middle of a packet", "firewalls"]),
        ([&open[..], &[0x55; 64]].concat(), ["break the protocol", "decode --report", "bug report"]),
        ([&open[..], &open].concat(), ["break the protocol", "unexpected EstablishConnection", "decode --report"]),
    ] {
        let site = Site::start(setup("", ""), 9).await;
        send_as(MACHINE, site.running.address, [message(1)]).await;
        site.repeat(4, 30, async |_| say(site.running.address, &bytes).await).await;
        site.rest().await;
        site.assert_problem(&words);
        send_as(MACHINE, site.running.address, [message(2)]).await;
        site.assert_closed("resolved").await;
    }
}

#[tokio::test]
async fn a_machine_that_asks_for_another_guid_is_a_problem_although_its_direct_names_work() {
    let site = Site::start(setup("", ""), 9).await;
    site.repeat(4, 30, async |number| {
        say(site.running.address, &handshake(MACHINE, OTHER)).await;
        send_as(MACHINE, site.running.address, [message(number + 1)]).await;
    })
    .await;
    site.rest().await;
    site.assert_problem(&[&format!("meant for queue manager {OTHER}"), "mqbridge init --id"]);
    site.repeat(6, 600, async |_| {}).await;
    site.assert_closed("quiet").await;
}

#[tokio::test]
async fn a_machine_that_never_finds_room_is_a_problem_although_the_route_forwards() {
    let site = Site::start(setup("", "quota = '1 MiB'\nacknowledge = 'stored'"), 9).await;
    let address = site.running.address;
    site.setup.system.confirm_after(Duration::from_secs(20));
    site.repeat(4, 30, async |number| {
        site.running.wait_for_depth(ORDERS, 0).await;
        send_as(OTHER, address, [large(2 * number + 1), large(2 * number + 2)]).await;
        assert!(!is_taken(address, &large(100)).await);
    })
    .await;
    site.rest().await;
    site.assert_problem(&["cannot take a sender's next message", "quota"]);
    assert!(is_taken(address, &large(100)).await);
    site.assert_closed("resolved").await;
}

#[tokio::test]
async fn a_sender_that_waits_for_a_full_store_is_no_second_problem() {
    let site = Site::start(setup("[store]\nquota = '1 MiB'", "journal = true\nacknowledge = 'stored'"), 9).await;
    for ordinal in 1..=2 {
        assert!(is_taken(site.running.address, &large(ordinal)).await);
        site.running.wait_for_depth(ORDERS, 0).await;
    }
    site.repeat(4, 30, async |_| assert!(!is_taken(site.running.address, &large(3)).await)).await;
    site.rest().await;
    site.running.purge(&format!("{ORDERS};journal")).await.unwrap();
    assert!(is_taken(site.running.address, &large(3)).await);
    site.assert_closed("resolved").await;
}

#[tokio::test]
async fn a_sender_that_waits_for_the_broker_is_no_second_problem() {
    let site = Site::start(setup("", "quota = '1 MiB'\nacknowledge = 'stored'"), 9).await;
    site.setup.system.block("low on memory");
    send_as(MACHINE, site.running.address, [large(1), large(2)]).await;
    site.repeat(8, 30, async |_| assert!(!is_taken(site.running.address, &large(3)).await)).await;
    site.setup.system.unblock();
    site.running.wait_for_depth(ORDERS, 0).await;
    site.assert_closed("resolved").await;
}

#[tokio::test]
async fn a_route_that_holds_its_senders_explains_only_their_failures() {
    let from = "quota = '1 MiB'\nacknowledge = 'stored'";
    let large_for_other = |ordinal| UserMessage { properties: large(0).properties, ..to("other", ordinal) };
    for is_network in [true, false] {
        let routes = [orders(from, ""), route("other", from, "")];
        let site = Site::start(Setup::new("[log]\nformat = 'json'\nheartbeat = '10s'", &routes), 9).await;
        let address = site.running.address;
        treat(&site.setup, PublishResponse::Nack);
        send_as(OTHER, address, [large(1), large(2)]).await;
        send_as(MACHINE, address, [to("other", 3)]).await;
        site.setup.system.confirm_after(Duration::from_secs(20));
        let broken = [&handshake(MACHINE, Guid::NULL), &to("other", 4).to_packet().unwrap()[..30]].concat();
        site.repeat(4, 30, async |number| {
            assert!(send_packets(OTHER, address, [(large(5).to_packet().unwrap(), true)]).await.is_err());
            if is_network {
                return say(address, &broken).await;
            }
            site.running.wait_for_depth(r"private$\other", 0).await;
            send_as(THIRD, address, [10, 11].map(|ordinal| large_for_other(2 * number + ordinal))).await;
            assert!(!is_taken(address, &large_for_other(100)).await);
        })
        .await;
        site.rest().await;
        let opened = site.events("problem_opened");
        assert!(opened.iter().any(|line| line["route"] == "orders" && line["kind"] == "not-ready"), "{opened:?}");
        let refused: Vec<_> = opened.iter().filter(|line| line["kind"] == "refused").collect();
        assert_eq!(refused.len(), 1, "{opened:?}");
        let text = refused[0]["message"].as_str().unwrap();
        assert!(text.contains(&MACHINE.to_string()) && !text.contains(&OTHER.to_string()), "{text}");
        assert!(text.contains(if is_network { "connections break" } else { "cannot take" }), "{text}");
        site.running.crash().await;
    }
}

#[tokio::test]
async fn strangers_raise_no_alert_unless_one_retries_like_a_queue_manager() {
    let site = Site::start(setup("", ""), 9).await;
    let address = site.running.address;
    let scan = async |number: u32| {
        let new = Guid::derived(OTHER, &number.to_string());
        let probe = &handshake(OTHER, Guid::NULL)[..EstablishConnection::PACKET_SIZE];
        let exploit = [handshake(new, Guid::NULL), vec![0x55; 64]].concat();
        for bytes in [&[][..], b"GET / HTTP/1.1\r\nHost: bridge01\r\n\r\n", &handshake(new, OTHER), probe, &exploit] {
            say(address, bytes).await;
        }
    };
    site.repeat(25, 60, scan).await;
    // A scanner with a fixed probe: a burst of five minutes, and then a visit now and then.
    let fixed = async |_| say(address, &handshake(MACHINE, OTHER)).await;
    site.repeat(30, 10, fixed).await;
    site.repeat(20, 660, fixed).await;
    site.rest().await;
    assert_eq!(site.events("problem_opened"), [""; 0]);

    site.repeat(17, 60, fixed).await;
    site.rest().await;
    site.assert_problem(&["another queue manager"]);
    site.running.bridge.stop().await.unwrap();
}
