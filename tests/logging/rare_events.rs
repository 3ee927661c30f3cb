//! Triggers rare log events: disk failures, a panicking store callback, signatures, and undeliverable acknowledgments.

use std::sync::mpsc::RecvTimeoutError;

use connector_api::Address;
use connector_api::memory::PublishResponse;
use mqbridge::internals::security::SignatureVersion;
use mqbridge::internals::store::Store;
use msmq::net::{Clock, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{AckRequest, DirectField, Guid, QueueField, UserMessage, WideText};
use test_support::machine::FakeQueueManager;

use super::TIMEOUT;
use crate::harness::memory_store::{self, MemoryDisk};
use crate::harness::orders_route::{message, orders, send, treat};
use crate::harness::setup::{RunningBridge, Setup, incoming, route};
use crate::harness::{capture, vectors};

pub(crate) async fn all() {
    disk_that_fails().await;
    caller_that_panics();
    signed().await;
    undeliverable_acks().await;
    copies().await;
    exchange_without_a_queue().await;
}

async fn exchange_without_a_queue() {
    let setup = Setup::new("", &[orders("", "[on_failure]\nrefused = \"exchange:refused\"")]);
    treat(&setup, PublishResponse::Refuse);
    let refused = Address { exchange: "refused".to_owned(), routing_key: "orders".to_owned() };
    setup.system.treat(refused, PublishResponse::Unroutable);
    let running = setup.start().await;
    send(&running, [message(71)]).await;
    capture::wait_for("it is not taken", |line| line["event"] == "refusal_exchange_failed").await;
    running.bridge.stop().await.unwrap();
}

async fn disk_that_fails() {
    let disk = MemoryDisk::new();
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start_on(Store::open_on(disk.clone(), memory_store::options()).unwrap()).await;
    setup.system.block("the test says so");
    send(&running, [message(31)]).await;
    capture::wait_for("it is handed over", |line| {
        line["event"] == "message_published" && line["message_id"].as_str().unwrap().ends_with("\\31")
    })
    .await;
    disk.set_capacity(Some(0));
    disk.fail_in(0);
    setup.system.unblock();
    capture::wait_for("it can't be removed", |line| line["event"] == "removal_failed").await;
    send_and_fail(&running).await;
    disk.heal();
    disk.set_capacity(None);
    capture::wait_for("it goes on", |line| line["event"] == "store_reopened").await;
    running.wait_for_depth(crate::harness::orders_route::ORDERS, 0).await;
    running.bridge.stop().await.unwrap();
}

async fn send_and_fail(running: &RunningBridge) {
    let settings = SessionSettings::new(Guid::from_random([9; 16]));
    let mut dialed = dial(Clock::start(), &[running.address], Guid::NULL, settings, TIMEOUT).await.unwrap();
    dialed.send(SendToken(0), message(32).to_packet().unwrap(), true).unwrap();
    let acknowledged = tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await;
    acknowledged.expect("the end of the session").unwrap_err();
}

fn caller_that_panics() {
    let store = Store::open_on(MemoryDisk::new(), memory_store::options()).unwrap();
    let queue = store.queue("q").unwrap();
    let (told, is_told) = std::sync::mpsc::channel::<()>();
    store.submit(memory_store::message(queue, 3, b"x".to_vec()), move |_| {
        let _told = told;
        panic!("the test says so");
    });
    assert_eq!(is_told.recv_timeout(TIMEOUT), Err(RecvTimeoutError::Disconnected), "the call has ended");
    // The writer thread survives, and has logged the panic by the time this write completes.
    memory_store::put(&store, memory_store::message(queue, 3, b"y".to_vec()));
}

async fn signed() {
    let from = "private_id = 10\nignore_expiry = true\nauthenticate = \"optional\"";
    let mut setup = Setup::new("[directory]\nkind = \"file\"\npath = \"directory.toml\"", &[orders(from, "")]);
    setup.guid = "c778ca24-7c5a-4060-80c0-aeee428d53ae".parse().unwrap();
    let certificate =
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys/user-a-1024-internal.der");
    let people = format!(
        "[[user]]\nsid = \"S-1-5-21-1552933431-374529340-4150820168-1104\"\nname = 'CORP\\a'\ncertificates = ['{}']\n",
        certificate.display()
    );
    std::fs::write(setup.path().join("directory.toml"), people).unwrap();
    let running = setup.start().await;
    send(&running, [vectors::signed(b"x", SignatureVersion::V2)]).await;
    capture::wait_for("it is genuine", |line| line["event"] == "signature_verified").await;
    running.bridge.stop().await.unwrap();
}

/// Sends messages whose administration queues cannot be used as destinations.
async fn undeliverable_acks() {
    let setup = Setup::new("", &[orders("", "")]);
    let running = setup.start().await;
    let mut asking = message(41);
    let name = WideText::from_text(r"HTTP://win01/msmq/private$/acks");
    asking.user.admin = QueueField::Direct(DirectField { name, ..DirectField::default() });
    asking.properties.ack_request = AckRequest(0x0F);
    send(&running, [asking]).await;
    capture::wait_for("nobody is told", |line| line["event"] == "acknowledgment_not_sent").await;
    running.bridge.stop().await.unwrap();
}

/// Exceeds the quota for journal copies of sent messages.
async fn copies() {
    let mut machine = FakeQueueManager::new("win03");
    machine.switch_on().await;
    let setup = Setup::new(
        "[store]\njournal_quota = \"1 MiB\"",
        &[("replies", route(&machine.queue("replies"), "", "journal = true"))],
    );
    setup.know(&[&machine]);
    let running = setup.start().await;
    setup.system.put("out", incoming(&"x".repeat(1_200_000)));
    capture::wait_for("no copy", |line| line["event"] == "keepsakes_full").await;
    running.bridge.stop().await.unwrap();
}

/// A local TCP proxy to a bridge, which makes connections appear to come from another address.
pub(crate) struct LoopbackProxy {
    pub(crate) address: std::net::SocketAddr,
    way: tokio::task::JoinHandle<()>,
}

impl LoopbackProxy {
    pub(crate) async fn to(running: &RunningBridge) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, bridge) = (listener.local_addr().unwrap(), running.address);
        let way = tokio::spawn(async move {
            let (mut caller, _) = listener.accept().await.unwrap();
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
            let mut called = socket.connect(bridge).await.unwrap();
            let _ = tokio::io::copy_bidirectional(&mut caller, &mut called).await;
        });
        Self { address, way }
    }
}

impl Drop for LoopbackProxy {
    fn drop(&mut self) {
        self.way.abort();
    }
}

/// Sends messages as the machine `sender`, and waits until each is settled.
pub(crate) async fn send_as(
    sender: Guid,
    address: std::net::SocketAddr,
    messages: impl IntoIterator<Item = UserMessage>,
) {
    let settings = SessionSettings::new(sender);
    let mut dialed = dial(Clock::start(), &[address], Guid::NULL, settings, TIMEOUT).await.unwrap();
    for message in messages {
        dialed.send(SendToken(0), message.to_packet().unwrap(), true).unwrap();
        tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await.unwrap().unwrap();
    }
    dialed.close().await;
}
