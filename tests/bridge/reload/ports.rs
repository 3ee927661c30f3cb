//! The listening ports close while no route can acknowledge messages, so that senders fail over to another bridge.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use msmq::session::SendToken;
use msmq::wire::Ping;
use test_support::remote_read::RemoteReadServer;
use test_support::wait::{TIMEOUT, pass, until};
use testkit::PortBlock;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::fixture::{ReloadRig, RunningBridge, send};
use crate::harness::setup::Setup;
use crate::harness::{process, sender};

const CONFIRMED: &str = "acknowledge = \"confirmed\"";
const REFUSAL_EXCHANGE: &str = "[on_failure]\nrefused = \"exchange:refused\"";
const CUT_OFF: &str = "none reaches its broker";

async fn closed_because(running: &RunningBridge, why: &str) {
    let says_so = |it: &String| it.starts_with("the MSMQ ports are closed") && it.contains(why);
    until(why, || {
        running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).not_ready.iter().any(says_so)
    })
    .await;
    assert!(!listens(running));
}

fn listens(running: &RunningBridge) -> bool {
    running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).queue_manager.listen
        == [running.address.to_string()]
}

async fn answers_ping(port: u16, patience: Duration) -> bool {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.send_to(&Ping::request(sender::source(), 1).encode(), ("127.0.0.1", port)).await.unwrap();
    matches!(timeout(patience, socket.recv(&mut [0; 64])).await, Ok(Ok(_)))
}

#[tokio::test]
async fn the_ports_close_during_a_broker_outage_and_reopen_once_they_are_free() {
    let (setup, ports) = (ReloadRig::new(""), PortBlock::claim().unwrap());
    let (file, ping) = (setup.path().join("mqbridge.toml"), ports.port(1));
    let text = std::fs::read_to_string(&file).unwrap().replace(":0\"", &format!(":{}\"", ports.port(0)));
    std::fs::write(file, text.replace("ping = []", &format!("ping = [\"127.0.0.1:{ping}\"]"))).unwrap();
    setup.route("orders", "orders", CONFIRMED, REFUSAL_EXCHANGE);
    let running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    send(&mut dialed, "orders", [1]).await;

    setup.system.disconnect("the cluster is away");
    let second = sender::encoded(&sender::message("orders", 2));
    dialed.send(SendToken(0), second.clone(), true).unwrap();
    assert!(timeout(TIMEOUT, dialed.acknowledged()).await.unwrap().is_err(), "closed, and nothing acknowledged");
    closed_because(&running, CUT_OFF).await;
    testkit::wait_until_closed(running.address).unwrap();
    assert!(!answers_ping(ping, Duration::from_millis(200)).await);

    let other_program = TcpListener::bind(running.address).unwrap();
    setup.system.reconnect();
    closed_because(&running, "cannot listen on").await;
    drop(other_program);
    until("it is ready", || {
        running.bridge.view().status(mqbridge::internals::bridge::Audience::Operator).not_ready.is_empty()
    })
    .await;
    assert!(answers_ping(ping, TIMEOUT).await);
    let packets = [(second, true), (sender::encoded(&sender::message("orders", 3)), true)];
    sender::send_all(&mut sender::connect(running.address).await.unwrap(), &packets).await.unwrap();
    assert_eq!(setup.arrived("orders"), [1, 2, 3]);
}

#[tokio::test]
async fn the_ports_follow_reloads_and_keep_the_number_that_the_system_chose() {
    let setup = ReloadRig::new("");
    setup.route("orders", "orders", CONFIRMED, REFUSAL_EXCHANGE);
    setup.route("prices", "prices", "", "");
    let mut running = setup.start().await;
    let mut dialed = sender::connect(running.address).await.unwrap();
    setup.system.disconnect("the cluster is away");
    pass(Duration::from_secs(3)).await;
    // One route can acknowledge from disk, so the ports are open.
    send(&mut dialed, "prices", [1]).await;

    setup.remove("prices");
    running.reload(&setup).await.unwrap();
    closed_because(&running, CUT_OFF).await;

    setup.route("prices", "prices", "", "");
    running.reload(&setup).await.unwrap();
    until("it listens", || listens(&running)).await;
    send(&mut sender::connect(running.address).await.unwrap(), "prices", [2]).await;
}

#[test]
fn a_bridge_without_its_broker_starts_with_closed_ports_and_stops_cleanly() {
    let ports = PortBlock::claim().unwrap();
    let nobody = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
    let route = process::route("orders", "orders", "x", CONFIRMED, REFUSAL_EXCHANGE);
    let setup = Setup::with_broker(&format!("amqp://{nobody}"), "", &[("orders", &route)]);
    let bridge = setup.spawn();
    assert!(bridge.wait_for_event("ports_closed")["reason"].as_str().unwrap().contains(CUT_OFF));
    process::until("status says so", || process::status(&setup)["not_ready"].to_string().contains(CUT_OFF));
    assert!(bridge.stop().success());
}

#[tokio::test]
async fn a_pulling_route_does_not_keep_the_ports_open() {
    let (setup, server) = (ReloadRig::new(""), RemoteReadServer::running());
    setup.process("", &format!("[machines.win01]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", server.rpc_port()));
    setup.route("orders", "orders", CONFIRMED, REFUSAL_EXCHANGE);
    setup.route("pulled", "orders", "machine = 'win01'", "");
    let running = setup.start().await;
    setup.system.disconnect("the cluster is away");
    closed_because(&running, CUT_OFF).await;
}
