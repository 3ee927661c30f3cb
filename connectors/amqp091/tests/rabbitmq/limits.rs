//! Per-user and per-node channel limits. The broker closes the whole connection when one is exceeded.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use connector_amqp091::Amqp091Connector;
use connector_api::conformance::{numbered, numbers};
use connector_api::{Address, Connector, InletOptions, Outlet, Status};
use futures_util::future::join_all;
use testkit::Release;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{BrokerClient, ExclusiveBroker, TIMEOUT, await_status, connector, deliver_one, open, options};

const ALLOWED: usize = 3;

/// Enough deliveries on one route for the waiting routes to retry several times.
const MANY: usize = 300;
const PACE: Duration = Duration::from_millis(20);

/// The number of messages that each route has delivered on its current outlet.
type DeliveryCounts = Arc<Mutex<BTreeMap<usize, usize>>>;

fn name(route: usize) -> String {
    format!("route {route}")
}

/// Publishes like a route, opening a new outlet whenever one fails.
async fn forward(connector: Arc<Amqp091Connector>, route: usize, address: Address, runs: DeliveryCounts) {
    loop {
        let mut outlet = connector.outlet(options(&name(route))).await;
        while deliver_one(&mut *outlet, numbered(&address, route)).await.is_ok() {
            *runs.lock().unwrap().entry(route).or_default() += 1;
            sleep(PACE).await;
        }
        runs.lock().unwrap().remove(&route);
    }
}

/// Waits until at least `going` routes deliver steadily and all others report why they wait. Returns the number that
/// wait.
async fn settled(
    connector: &Amqp091Connector,
    runs: &DeliveryCounts,
    routes: usize,
    going: usize,
    words: &str,
) -> usize {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let present = runs.lock().unwrap().clone();
        let waiting: Vec<_> = (0..routes).filter_map(|route| connector.held_up(&name(route))).collect();
        let go_on = present.values().filter(|run| **run >= MANY).count();
        if go_on >= going
            && go_on + waiting.len() == routes
            && waiting.iter().all(|fault| fault.reveal().reason.contains(words))
        {
            return waiting.len();
        }
        assert!(Instant::now() < deadline, "{present:?}, {waiting:?}");
        sleep(PACE).await;
    }
}

async fn try_limit(fragile: &ExclusiveBroker, uri: &str, words: &str, limit: impl AsyncFn(&str)) {
    let address = BrokerClient::at(fragile.broker.uri()).queue(&[]).await;
    let connector = Arc::new(connector(&[uri]));
    limit(&ALLOWED.to_string()).await;
    let (runs, mut routes) = (DeliveryCounts::default(), JoinSet::new());
    // The broker counts a channel shortly after opening it, so some may exceed the limit. Add routes until one is
    // refused.
    loop {
        assert!(routes.len() < 5 * ALLOWED, "the broker refuses nobody");
        for route in routes.len()..routes.len().max(ALLOWED) + 2 {
            routes.spawn(forward(Arc::clone(&connector), route, address.clone(), Arc::clone(&runs)));
        }
        if settled(&connector, &runs, routes.len(), ALLOWED, words).await > 0 {
            break;
        }
    }
    limit("1000").await;
    settled(&connector, &runs, routes.len(), routes.len(), "").await;
    routes.shutdown().await;
    connector.close().await;
}

async fn add_user(fragile: &ExclusiveBroker) -> String {
    let add = |broker: &testkit::PrivateBroker| {
        broker.rabbitmqctl(&["add_user", "narrow", "secret"]).unwrap();
        broker.rabbitmqctl(&["set_permissions", "narrow", ".*", ".*", ".*"]).unwrap();
    };
    fragile.act(add).await;
    format!("amqp://narrow:secret@127.0.0.1:{}/%2f", fragile.broker.port())
}

async fn limit_user(fragile: &ExclusiveBroker, most: &str) {
    let limits = format!("{{\"max-channels\": {most}}}");
    fragile.act(move |broker| drop(broker.rabbitmqctl(&["set_user_limits", "narrow", &limits]).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_within_the_limit_of_a_user_go_on_and_the_others_say_why_they_wait() {
    let fragile = ExclusiveBroker::turn().await;
    let uri = add_user(&fragile).await;
    try_limit(&fragile, &uri, "user limit of (3)", async |most| limit_user(&fragile, most).await).await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "narrow"]).unwrap())).await;
}

/// RabbitMQ has this limit since 3.13, so `cargo xtask test` runs this test only on RabbitMQ 4.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_within_the_limit_of_a_node_go_on_and_the_others_say_why_they_wait() {
    if Release::of_this_run() == Release::Packaged {
        return testkit::skip("rabbitmq-4", &format!("set {}=newest", Release::VARIABLE));
    }
    let fragile = ExclusiveBroker::turn().await;
    let limit = async |most: &str| {
        let code = format!("application:set_env(rabbit, channel_max_per_node, {most}).");
        fragile.act(move |broker| drop(broker.rabbitmqctl(&["eval", &code]).unwrap())).await;
    };
    let uri = fragile.broker.uri();
    try_limit(&fragile, &uri, "maximum allowed limit of (3)", limit).await;
    limit("infinity").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inlet_waits_for_the_channel_of_an_outlet_without_disturbing_it() {
    let fragile = ExclusiveBroker::turn().await;
    let uri = add_user(&fragile).await;
    limit_user(&fragile, "1").await;
    let address = BrokerClient::at(fragile.broker.uri()).queue(&[]).await;
    let connector = connector(&[&uri]);
    let mut outlet = open(&connector, "outward").await;
    fragile.wait_for_limit("channel", "narrow").await;
    let inward = InletOptions { route: "inward".to_owned(), address: address.routing_key.clone(), prefetch: 1 };
    let inlet = connector.inlet(inward);
    tokio::pin!(inlet);
    let deadline = Instant::now() + TIMEOUT;
    let reason = loop {
        assert!(timeout(PACE, &mut inlet).await.is_err(), "there is no channel");
        assert!(deliver_one(&mut *outlet, numbered(&address, 0)).await.is_ok());
        if let Some(fault) = connector.held_up("inward") {
            let reason = fault.reveal().reason.clone();
            break reason;
        }
        assert!(Instant::now() < deadline, "nobody says why the route waits");
    };
    assert!(reason.contains("limit of (1)") && reason.contains("set_user_limits"), "{reason}");
    assert!(!reason.contains("narrow"), "{reason}");
    drop(outlet);
    let mut inlet = timeout(TIMEOUT, &mut inlet).await.expect("its channel is free");
    timeout(TIMEOUT, inlet.receive()).await.expect("it delivers").unwrap().accept();
    connector.close().await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "narrow"]).unwrap())).await;
}

/// The `channel_max` of the tests that need a second connection.
const PER_CONNECTION: usize = 40;

fn with_few_channels(uri: &str) -> Amqp091Connector {
    connector(&[&format!("{uri}?channel_max={PER_CONNECTION}")])
}

/// Uses all channels of a connection, and then opens one more.
async fn open_one_too_many(connector: &Amqp091Connector, address: &Address) -> (Vec<Box<dyn Outlet>>, Box<dyn Outlet>) {
    // A channel that takes long to open fails its first message, and the route opens its outlet again.
    let used = async |route| loop {
        let mut outlet = open(connector, &name(route)).await;
        if deliver_one(&mut *outlet, numbered(address, route)).await.is_ok() {
            return outlet;
        }
    };
    let first = timeout(TIMEOUT, join_all((0..PER_CONNECTION).map(used))).await.unwrap();
    (first, timeout(TIMEOUT, used(PER_CONNECTION)).await.unwrap())
}

/// Returns the number of channels of the user `narrow` on each connection, in ascending order.
async fn channels(fragile: &ExclusiveBroker) -> Vec<usize> {
    let (send, list) = tokio::sync::oneshot::channel();
    let words = ["list_connections", "user", "channels"];
    fragile.act(move |broker| send.send(broker.rabbitmqctl(&words).unwrap()).unwrap()).await;
    let list = list.await.unwrap();
    let mut counts: Vec<_> = list.lines().filter_map(|line| line.strip_prefix("narrow")?.trim().parse().ok()).collect();
    counts.sort_unstable();
    counts
}

#[tokio::test]
async fn idle_outlets_beyond_the_first_have_neither_channel_nor_connection() {
    let fragile = ExclusiveBroker::turn().await;
    let (peer, uri) = (BrokerClient::at(fragile.broker.uri()), add_user(&fragile).await);
    let (address, connector) = (peer.queue(&[]).await, with_few_channels(&uri));
    let _idle = join_all((1000..2000).map(async |route| open(&connector, &name(route)).await)).await;
    assert_eq!(channels(&fragile).await, [32]);
    let (_first, mut last) = open_one_too_many(&connector, &address).await;
    for attempt in 0.. {
        assert!(attempt < 20, "the channels stay open");
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(31)).await;
        tokio::time::resume();
        if channels(&fragile).await == [32] {
            break;
        }
    }
    assert_eq!(deliver_one(&mut *last, numbered(&address, 0)).await, Ok(()));
    assert_eq!(numbers(&peer.drain(&address).await).len(), PER_CONNECTION + 2);
    connector.close().await;
    fragile.act(|broker| drop(broker.rabbitmqctl(&["delete_user", "narrow"]).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_routes_get_a_second_connection_and_its_blocking_is_reported() {
    let fragile = ExclusiveBroker::turn().await;
    let address = BrokerClient::at(fragile.broker.uri()).queue(&[]).await;
    let connector = with_few_channels(&fragile.broker.uri());
    let (_first, mut last) = open_one_too_many(&connector, &address).await;
    let set_watermark = async |limit: &'static str| {
        let words = ["set_vm_memory_high_watermark", "absolute", limit];
        fragile.act(move |broker| drop(broker.rabbitmqctl(&words).unwrap())).await;
    };
    set_watermark("1MB").await;
    // The alarm blocks a connection when it next publishes, and only the second one does.
    let is_blocked = |status: &Status| matches!(status, Status::Blocked { .. });
    let publish = async {
        for _ in 0..MANY {
            drop(last.deliver(vec![numbered(&address, 0)]).await);
            sleep(5 * PACE).await;
        }
    };
    tokio::select! {
        _ = await_status(&connector, is_blocked) => {}
        () = publish => panic!("the status is not blocked"),
    }
    set_watermark("4GB").await;
    await_status(&connector, |status| matches!(status, Status::Up { .. })).await;
    connector.close().await;
}
