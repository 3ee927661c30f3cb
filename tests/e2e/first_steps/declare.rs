//! `declare = true` against a real RabbitMQ.

use std::fs;

use lapin::options::{BasicGetOptions, BasicRejectOptions, ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, Connection, ConnectionProperties, ExchangeKind};
use testkit::{BrokerOptions, PrivateBroker, Release};

use crate::harness::process::{NO_BROKER, eventually, mqbridge, return_route, route, status, until};
use crate::harness::setup::Setup;
use crate::harness::terminal::{finish, operate, send, words};
use crate::harness::virtual_host::VirtualHost;

/// A placeholder destination; no message is sent to it.
const MACHINE: &str = r"DIRECT=OS:win01\private$\q";

pub(crate) fn declaring(route: &str) -> String {
    format!("declare = true\n{route}")
}

/// Returns the sorted rows of a `rabbitmqctl` listing, without the broker's built-in objects.
fn list(broker: &PrivateBroker, arguments: &[&str]) -> Vec<String> {
    let text = broker.rabbitmqctl(&[arguments, &["--no-table-headers"]].concat()).unwrap();
    let rows = text.lines().filter(|row| !row.is_empty() && !row.starts_with('\t') && !row.starts_with("amq."));
    let mut rows: Vec<_> = rows.map(|row| row.replace('\t', " ")).collect();
    rows.sort();
    rows
}

fn with_channel<T>(uri: &str, work: impl AsyncFnOnce(&Channel) -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let connection = Connection::connect(uri, ConnectionProperties::default()).await.unwrap();
        let channel = connection.create_channel().await.unwrap();
        let result = work(&channel).await;
        // On a busy machine lapin can report the state `Closing` as the result of this very close.
        if let Err(error) = connection.close(200, "OK".into()).await {
            assert!(matches!(error.kind(), lapin::ErrorKind::InvalidConnectionState(_)), "{error}");
        }
        result
    })
}

/// Waits for the next message of a queue, rejects it, and returns its routing key.
fn reject_next(uri: &str, queue: &str, requeue: bool) -> String {
    let take = async |channel: &Channel| {
        // The queue may not exist yet.
        let message = channel.basic_get(queue.into(), BasicGetOptions::default()).await.ok()??;
        message.delivery.reject(BasicRejectOptions { requeue }).await.unwrap();
        // A round trip, so that the channel does not close before the reject has reached the queue.
        let passive = QueueDeclareOptions { passive: true, ..Default::default() };
        channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap();
        Some(message.delivery.routing_key.to_string())
    };
    eventually(&format!("a message in {queue}"), || with_channel(uri, take))
}

fn creates_and_repairs(release: Release) {
    let broker = PrivateBroker::new(BrokerOptions { release: Some(release), ..Default::default() }).unwrap();
    let on_failure = "[on_failure]\nrefused = 'exchange:refused'\nunroutable = 'drop'";
    let orders = declaring(&route("orders", "shop", "{queue}.{label}", "", on_failure));
    let replies = declaring(&return_route("replies", MACHINE, "", ""));
    let sites = [(); 3].map(|()| Setup::with_broker(&broker.uri(), "", &[("orders", &orders), ("replies", &replies)]));

    // Three bridges start before their broker.
    let bridges = sites.each_ref().map(Setup::spawn);
    let port = bridges[0].address.port();
    send(port, "orders", "with.dots");
    broker.start().unwrap();
    // The route's queue has no delivery limit, which is 20 by default on RabbitMQ 4.
    for attempt in 0..=25 {
        assert_eq!(reject_next(&broker.uri(), "orders", attempt < 25), "orders.with.dots");
    }
    for bridge in &bridges {
        for name in ["orders", "replies"] {
            bridge.wait_for(|line| line["event"] == "route_forwarding" && line["route"] == name);
        }
    }
    let topology = || {
        let bindings = list(&broker, &["list_bindings", "source_name", "destination_name", "routing_key"]);
        [
            list(&broker, &["list_queues", "name", "type", "durable"]),
            list(&broker, &["list_exchanges", "name", "type"]),
            bindings,
        ]
    };
    let expected = [
        ["orders", "orders.dead", "refused", "replies", "replies.dead"]
            .map(|name| format!("{name} quorum true"))
            .to_vec(),
        ["orders.dead", "refused", "replies.dead", "shop"].map(|name| format!("{name} topic")).to_vec(),
        ["orders.dead orders.dead #", "refused refused #", "replies.dead replies.dead #", "shop orders orders.#"]
            .map(str::to_owned)
            .to_vec(),
    ];
    assert_eq!(topology(), expected);
    // The rejected message is dead-lettered, and survives more requeues than the default delivery limit of RabbitMQ 4.
    for _ in 0..25 {
        assert_eq!(reject_next(&broker.uri(), "orders.dead", true), "orders.with.dots");
    }

    // Deleting the queue closes no channel, so the route must recreate it when the next message is unroutable.
    broker.rabbitmqctl(&["delete_queue", "orders"]).unwrap();
    send(port, "orders", "after-delete");
    assert_eq!(reject_next(&broker.uri(), "orders", false), "orders.after-delete");

    for command in ["stop_app", "reset", "start_app"] {
        broker.rabbitmqctl(&[command]).unwrap();
    }
    send(port, "orders", "after-reset");
    assert_eq!(reject_next(&broker.uri(), "orders", false), "orders.after-reset");
    until("everything is back", || topology() == expected);

    fs::write(sites[0].path().join("routes/audit.toml"), declaring(&route("audit", "", "{queue}-log", "", "")))
        .unwrap();
    operate(&sites[0], &["reload"]);
    send(port, "audit", "");
    assert_eq!(reject_next(&broker.uri(), "audit-log", false), "audit-log");
    bridges[0].wait_for(|line| line["event"] == "declared" && line["queue"] == "audit-log");
}

#[test]
fn routes_declare_missing_objects_and_recreate_deleted_ones() {
    creates_and_repairs(Release::Packaged);
}

#[test]
fn routes_declare_missing_objects_on_rabbitmq4() {
    let Some(()) = testkit::require("rabbitmq-4", Release::Newest.install_if_missing()) else { return };
    creates_and_repairs(Release::Newest);
}

#[test]
fn existing_objects_stay_and_a_missing_permission_holds_up_only_its_route() {
    let host = VirtualHost::new();
    with_channel(&host.guest_uri(), async |channel| {
        let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
        channel.exchange_declare("old".into(), ExchangeKind::Direct, durable, FieldTable::default()).await.unwrap();
        let mut arguments = FieldTable::default();
        arguments.insert("x-max-length".into(), AMQPValue::LongInt(7));
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        channel.queue_declare("old".into(), durable, arguments).await.unwrap();
    });
    let objects = || {
        [
            list(host.broker, &["list_queues", "-p", &host.name, "name", "type", "arguments"]),
            list(host.broker, &["list_exchanges", "-p", &host.name, "name", "type"]),
        ]
    };
    let before = objects();
    let [old, fresh] = ["old", "fresh"].map(|name| declaring(&route(name, name, "key", "", "")));
    let back = declaring(&return_route("back", MACHINE, "", ""));
    let setup = Setup::with_broker(&host.uri(), "", &[("old", &old), ("fresh", &fresh), ("back", &back)]);
    let checked = operate(&setup, &["check", "--verbose", "--online"]);
    let line =
        r#"  creates if missing: queue "fresh", bound to exchange "fresh" with "key", dead letters in "fresh.dead""#;
    assert!(words(&checked).contains(&words(line)), "{checked}");
    assert_eq!(objects(), before);

    host.set_permissions("^$", ".*", ".*");
    let bridge = setup.spawn();
    send(bridge.address.port(), "fresh", "");
    send(bridge.address.port(), "old", "");
    assert_eq!(reject_next(&host.guest_uri(), "old", false), "key");
    let failed = bridge.wait_for(|line| line["event"] == "declare_failed" && line["route"] == "fresh");
    assert!(failed["reason"].as_str().unwrap().contains("configure, write and read permissions"), "{failed}");
    assert!(status(&setup).to_string().contains(r#"route fresh: queue \"fresh.dead\" can't be created"#));
    assert_eq!(objects(), before);

    host.set_permissions(".*", ".*", ".*");
    assert_eq!(reject_next(&host.guest_uri(), "fresh", false), "key");
    until("the problem is gone", || !status(&setup).to_string().contains("can't be created"));
    assert!(bridge.stop().success());

    // A user who may only publish can't bind, and uses the binding that exists.
    host.set_permissions("^$", "^old$", "^$");
    let bridge = setup.spawn();
    send(bridge.address.port(), "old", "");
    bridge.wait_for(|line| line["event"] == "declare_failed" && line["route"] == "old");
    until("the message is in its queue", || {
        list(host.broker, &["list_queues", "-p", &host.name, "name", "messages"]).contains(&"old 1".to_owned())
    });
}

#[test]
fn check_refuses_what_can_not_be_declared() {
    let amqp10 = "[connectors.bus]\ntype = 'amqp10'\nuris = ['amqp://127.0.0.1:1']";
    let plain = route("q", "x", "k", "", "");
    for (text, expected) in [
        (declaring("[from]\nqueue = 'q'\n[to]\nconnector = 'bus'\naddress = 'q'"), "AMQP 1.0 has no standard way"),
        (declaring(&return_route("q", MACHINE, "", "").replace("rabbit", "bus")), "AMQP 1.0 has no standard way"),
        (declaring(&route("q", "", "{label}", "", "")), "names no fixed queue"),
        (declaring(&route("q", "", "", "", "")), "names no fixed queue"),
        (declaring(&return_route(&"q".repeat(251), MACHINE, "", "")), "may have 250 bytes"),
        (declaring(&return_route("amq.q", MACHINE, "", "")), "are reserved"),
        (format!("{plain}declare = true"), "move this line to the top of the file"),
    ] {
        let setup = Setup::with_broker(NO_BROKER, amqp10, &[("it", &text)]);
        let (code, said) = finish(mqbridge(&["check", "--config"]).arg(setup.config()));
        assert!(code == 78 && said.contains("declare: ") && said.contains(expected), "{text}: {said}");
    }
}
