//! Measures routes that pull from a test server, which delays each answer like a network.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use msmq::net::{RemoteLogin, RemoteMachine, RemoteQueue};
use msmq::remote::{Access, EndReceive, Ntlm, SecurityContext, SecurityError};
use msmq::wire::{FormatName, Guid};
use test_support::remote_read::{RemoteReadServer, loopback_round_trip};

use super::daemon::{Bridge, route};
use super::queues::Queue;
use super::scale::name;
use super::stats::{Table, measure, own_cpu};
use super::{BODY, SETTINGS, TIMEOUT};
use crate::harness::orders_route::message;

const ACCOUNT: &str = r"CORP\bench";
const PASSWORD: &str = "bench";
const QUEUE: &str = r"private$\bench";
/// How long each run would take at the limit.
const RUN: Duration = Duration::from_secs(5);

/// The rate beside the limit of two round trips for each message, and beside a reader that does nothing else.
pub(super) async fn rate(queue: &Queue<'_>, table: &mut Table) {
    for millis in [1, 10] {
        let round_trip = Duration::from_millis(millis);
        let limit = 0.5 / round_trip.as_secs_f64();
        let messages = (RUN.as_millis() / round_trip.as_millis() / 2) as usize;
        let windows = windows(1);
        // The server adds only what is missing to the round trip.
        let loopback = loopback_round_trip(round_trip);
        windows.set_round_trip(round_trip.saturating_sub(loopback));
        let mut reader = open(&windows).await;
        push(&windows, messages);
        let bare = measure(queue.broker, messages, own_cpu, read_all(&mut reader, messages)).await;
        reader.close().await.unwrap();
        let mut add = |what: &str, rate: f64, cpu: f64| {
            let cells = vec![
                ("messages/s", rate),
                ("of limit", rate / limit),
                ("of reader", rate / bare.rate),
                ("CPU µs", cpu),
                ("loopback µs", loopback.as_secs_f64() * 1e6),
            ];
            table.add(format!("{millis} ms, {what}"), cells);
        };
        add("reader (CPU with server)", bare.rate, bare.client_cpu);
        for acknowledge in SETTINGS {
            let directory = tempfile::tempdir().unwrap();
            let bridge = start(directory.path(), &windows, queue, 1, acknowledge).await;
            let stats = measure(queue.broker, messages, || bridge.cpu(), async {
                push(&windows, messages);
                until(|| windows.remaining_count(QUEUE) == 0).await;
                queue.wait_for(messages).await;
            })
            .await;
            add(acknowledge, stats.rate, stats.client_cpu);
            bridge.stop();
            queue.purge().await;
        }
    }
}

/// Routes whose queues are empty.
pub(super) async fn idle(queue: &Queue<'_>, table: &mut Table) {
    const IDLE: Duration = Duration::from_secs(30);
    for routes in [1, 200] {
        let (directory, windows) = (tempfile::tempdir().unwrap(), windows(routes));
        let bridge = start(directory.path(), &windows, queue, routes, "safe").await;
        let (started, before) = (bridge.started.elapsed(), bridge.cpu());
        tokio::time::sleep(IDLE).await;
        let share = bridge.cpu().saturating_sub(before).as_secs_f64() / IDLE.as_secs_f64();
        let cells =
            vec![("start s", started.as_secs_f64()), ("% of a core", share * 100.0), ("MiB", bridge.resident())];
        table.add(format!("{routes} routes"), cells);
    }
}

/// The most memory in use while a backlog is pulled without a network delay.
pub(super) async fn backlog(queue: &Queue<'_>, messages: usize, table: &mut Table) {
    for messages in [messages / 8, messages / 2, messages * 2] {
        let (directory, windows) = (tempfile::tempdir().unwrap(), windows(1));
        let bridge = start(directory.path(), &windows, queue, 1, "safe").await;
        let mut most = 0.0_f64;
        let stats = measure(queue.broker, messages, || bridge.cpu(), async {
            push(&windows, messages);
            while windows.remaining_count(QUEUE) > 0 {
                let left = windows.remaining_count(QUEUE);
                tokio::time::sleep(Duration::from_millis(100)).await;
                until(|| windows.remaining_count(QUEUE) < left.max(1)).await;
                most = most.max(bridge.resident());
            }
            queue.wait_for(messages).await;
        })
        .await;
        table.add(format!("{messages} messages"), [stats.cells(), vec![("MiB", most)]].concat());
        queue.purge().await;
    }
}

fn windows(queues: usize) -> RemoteReadServer {
    let windows = RemoteReadServer::running();
    windows.set_log_limit(0);
    windows.add_account(ACCOUNT, PASSWORD);
    (0..queues).for_each(|index| windows.create_queue(&format!(r"private$\{}", name(index))));
    windows
}

fn push(windows: &RemoteReadServer, messages: usize) {
    let (template, body) = (message(0), BODY.clone());
    windows.push_backlog(QUEUE, messages as u64, move |number| {
        let mut message = template.clone();
        message.user.message_id = number as u32;
        message.properties.set_body(body.clone(), 0);
        message.to_packet().unwrap()
    });
}

/// Starts a bridge, and waits until its routes have opened their queues.
async fn start(
    directory: &Path,
    windows: &RemoteReadServer,
    queue: &Queue<'_>,
    routes: usize,
    acknowledge: &str,
) -> Bridge {
    let names: Vec<_> = (0..routes).map(name).collect();
    let pulling = |name: &str| route(name, &queue.name, acknowledge).replace("[from]", "[from]\nmachine = 'win01'");
    let routes: Vec<_> = names.iter().map(|name| (name.as_str(), pulling(name))).collect();
    let machine = format!(
        "[machines.win01]\nhost = '127.0.0.1'\nmapper_port = {}\nuser = '{ACCOUNT}'\npassword = '{PASSWORD}'\n",
        windows.mapper_port()
    );
    let bridge = Bridge::with_routes(directory, &queue.uri(), &routes, &machine);
    until(|| names.iter().all(|name| windows.open_handles(&format!(r"private$\{name}")) == 1)).await;
    bridge
}

async fn until(mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < TIMEOUT);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

struct Login;

impl RemoteLogin for Login {
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>> {
        let ntlm: Box<dyn SecurityContext> =
            Box::new(Ntlm::new(ACCOUNT, PASSWORD, "bench", "win01", [1; 24], Duration::ZERO));
        Box::pin(async { Ok(Some(ntlm)) })
    }
}

async fn open(windows: &RemoteReadServer) -> RemoteQueue {
    let machine = RemoteMachine::new("127.0.0.1").with_mapper_port(windows.mapper_port());
    let Ok(FormatName::Direct(name)) = format!(r"DIRECT=OS:win01\{QUEUE}").parse() else { panic!("not a direct name") };
    RemoteQueue::open(&machine, &Login, &name, Access::ReceiveExclusive, Guid::NULL).await.unwrap()
}

async fn read_all(reader: &mut RemoteQueue, messages: usize) {
    for id in 0..messages as u32 {
        reader.start_receive(id, Duration::ZERO).await.unwrap().unwrap();
        reader.end_receive(id, EndReceive::Delete).await.unwrap();
    }
}
