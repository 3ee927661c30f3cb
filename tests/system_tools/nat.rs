//! A bridge in a container with a published port, in network namespaces:
//!
//! ```text
//! Windows 10.1.0.5 --- 10.1.0.4 host 172.17.0.1 --- 172.17.0.2 bridge
//! ```

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;

use msmq::wire::{FormatName, Guid, MessageClass, QueueField, UserMessage};
use test_support::transactional_sender::TransactionalSender;
use test_support::wait::until;
use testkit::NetworkNamespace;
use tokio::runtime::Runtime;

use crate::harness::bridge::arrived;
use crate::harness::setup::{Builder, RunningBridge, Setup, inward, route};
use crate::harness::transactional_receiver::{depth, final_ack, order_ack, put};

const WINDOWS: &str = "10.1.0.5:1801";
const PUBLISHED: &str = "10.1.0.4:1801";

/// What the host does with the source address of an incoming connection.
#[derive(Clone, Copy, Debug)]
enum Source {
    /// Docker's usual rules, or `externalTrafficPolicy: Local`.
    Kept,
    /// Docker's proxy, `externalTrafficPolicy: Cluster`, or a load balancer. The port is published on that address too.
    Replaced,
}

/// The test's thread is on Windows.
struct Site {
    bridge: RunningBridge,
    setup: Setup,
    windows: TransactionalSender,
    runtime: Option<Runtime>,
    _namespaces: [Arc<NetworkNamespace>; 3],
}

impl Site {
    /// `is_listed` means that the directory has the machine with its GUID. Otherwise only its address is known.
    async fn start(source: Source, is_listed: bool) -> Option<Self> {
        let new = || testkit::require("network-namespaces", NetworkNamespace::new()).map(Arc::new);
        let (outside, host, container) = (new()?, new()?, new()?);
        connect(&outside, &host, &container, source);
        let mut windows = TransactionalSender::new("win01", r"TCP:10.1.0.4\private$\orders");
        windows.machine.address = WINDOWS.parse().unwrap();
        let back = route(&windows.machine.queue("invoices"), "", "delivery = 'transactional'");
        let setup = Builder::in_process()
            .listen("0.0.0.0:1801")
            .impatient()
            .settings("accept_as = ['10.1.0.4']\nshutdown_timeout = '1s'")
            .table(if is_listed { "" } else { "[addresses]\nwin01 = '10.1.0.5'" })
            .routes(&[("orders", inward("orders", "orders", "transactional = true")), ("back", back)])
            .build();
        if is_listed {
            setup.know(&[&windows.machine]);
        }
        let (runtime, bridge) = thread::scope(|threads| {
            let start = || {
                container.enter().unwrap();
                let (inside, mut runtime) = (Arc::clone(&container), tokio::runtime::Builder::new_multi_thread());
                runtime.worker_threads(1).enable_all().on_thread_start(move || inside.enter().unwrap());
                let runtime = runtime.build().unwrap();
                let bridge = runtime.block_on(setup.start());
                (runtime, bridge)
            };
            threads.spawn(start).join().unwrap()
        });
        outside.enter().unwrap();
        windows.machine.switch_on().await;
        Some(Self { bridge, setup, windows, runtime: Some(runtime), _namespaces: [outside, host, container] })
    }

    /// Ends all sessions, as their idle timers do.
    async fn fall_idle(&mut self) {
        self.windows.disconnect();
        self.windows.machine.switch_off().await;
        until("no session", || self.bridge.report().sessions.is_empty()).await;
        self.windows.machine.switch_on().await;
    }

    /// Sends an order or final acknowledgment in a session of its own, to the address that Windows has seen the bridge
    /// at (MS-MQQB 3.1.7.17).
    async fn acknowledge(&mut self, mut acknowledgment: UserMessage) {
        let queue = FormatName::parse_direct(r"TCP:10.1.0.4\private$\order_queue$").unwrap();
        let user = &mut acknowledgment.user;
        (user.queue_manager_address, user.destination) = (Guid::NULL, QueueField::direct(&queue));
        self.windows.connect(published()).await;
        self.windows.send(&[acknowledgment]).await;
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

fn published() -> SocketAddr {
    PUBLISHED.parse().unwrap()
}

fn connect(outside: &NetworkNamespace, host: &NetworkNamespace, container: &NetworkNamespace, source: Source) {
    let (published_on, masqueraded) = match source {
        Source::Kept => ("10.1.0.4", "oifname outside"),
        Source::Replaced => ("{ 10.1.0.4, 172.17.0.1 }", ""),
    };
    let (outside_id, container_id) = (outside.id(), container.id());
    host.run(&format!(
        "ip link add name outside type veth peer name eth0 netns {outside_id}
         ip link add name inside type veth peer name eth0 netns {container_id}
         ip address add 10.1.0.4/24 dev outside; ip link set outside up
         ip address add 172.17.0.1/16 dev inside; ip link set inside up
         echo 1 > /proc/sys/net/ipv4/ip_forward
         nft add table ip nat
         nft 'add chain ip nat before {{ type nat hook prerouting priority -100; }}'
         nft 'add chain ip nat after {{ type nat hook postrouting priority 100; }}'
         nft 'add rule ip nat before ip daddr {published_on} tcp dport 1801 dnat to 172.17.0.2'
         nft 'add rule ip nat after {masqueraded} masquerade'"
    ))
    .unwrap();
    outside.run("ip address add 10.1.0.5/24 dev eth0; ip link set eth0 up").unwrap();
    container
        .run("ip address add 172.17.0.2/16 dev eth0; ip link set eth0 up; ip route add default via 172.17.0.1")
        .unwrap();
}

async fn from_windows(source: Source, is_listed: bool) {
    let Some(mut site) = Site::start(source, is_listed).await else { return };
    // The final acknowledgments are due only after the session has ended.
    site.setup.system.disconnect("away");
    site.windows.connect(published()).await;
    site.windows.send_numbers(1..=20).await;
    site.windows.wait_for_order(20).await;
    let seen_as = site.bridge.report().sessions[0].peer.clone();
    assert_eq!(seen_as.starts_with("10.1.0.5"), matches!(source, Source::Kept), "{seen_as}");
    site.fall_idle().await;
    site.setup.system.reconnect();
    let bodies: Vec<_> =
        arrived(&site.setup.system, 20).await.iter().map(|message| message.body.bytes().clone()).collect();
    assert_eq!(bodies, (1..=20).map(|number: u32| number.to_string()).collect::<Vec<_>>());
    if matches!((source, is_listed), (Source::Replaced, false)) {
        // Nothing tells the bridge where that GUID is, so the acknowledgments wait for the machine's next session.
        until("they wait", || depth(&site.bridge, "outgoing:PRIVATE=") >= 20).await;
        site.windows.connect(published()).await;
    }
    site.windows.wait_for_finals(&(1..=20).map(|number| (number, MessageClass::ACK_RECEIVE)).collect::<Vec<_>>()).await;
}

async fn to_windows(source: Source) {
    let Some(mut site) = Site::start(source, false).await else { return };
    let machine = site.windows.machine.guid;
    put(&site.setup, 0..3);
    let sent = site.windows.machine.wait_for(3).await;
    let numbers: Vec<_> = sent.iter().map(|message| message.transaction().unwrap().sequence_number).collect();
    assert_eq!(numbers, [1, 2, 3]);
    site.acknowledge(order_ack(machine, &site.setup, &sent[2])).await;
    until("all await their final acknowledgments", || depth(&site.bridge, "sent:") == 3).await;
    // A program reads or rejects each message long after the bridge's session has ended.
    for (message, left) in sent.iter().zip([2, 1, 0]) {
        site.fall_idle().await;
        let class = if left == 1 { MessageClass::NACK_RECEIVE_TIMEOUT } else { MessageClass::ACK_RECEIVE };
        site.acknowledge(final_ack(machine, &site.setup, message, class)).await;
        until("the final acknowledgment counts", || depth(&site.bridge, "sent:") == left).await;
    }
    assert_eq!((depth(&site.bridge, "system$;deadxact"), site.setup.system.unsettled("out")), (1, 0));
}

#[tokio::test]
async fn a_sender_behind_a_published_port_gets_its_acknowledgments() {
    from_windows(Source::Kept, false).await;
}

#[tokio::test]
async fn a_sender_with_a_replaced_address_gets_them_at_its_address_in_the_directory() {
    from_windows(Source::Replaced, true).await;
}

#[tokio::test]
async fn a_sender_with_a_replaced_address_and_no_entry_gets_them_in_its_next_session() {
    from_windows(Source::Replaced, false).await;
}

#[tokio::test]
async fn a_receiver_s_acknowledgments_count_behind_a_published_port() {
    to_windows(Source::Kept).await;
}

#[tokio::test]
async fn a_receiver_s_acknowledgments_count_although_its_address_is_replaced() {
    to_windows(Source::Replaced).await;
}
