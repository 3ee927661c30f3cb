//! Faults of RabbitMQ, and of the way to it.

use std::net::TcpListener;
use std::time::Duration;

use lapin::ExchangeKind;
use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueuePurgeOptions};
use lapin::types::{AMQPValue, FieldTable};
use testkit::{PrivateBroker, SharedBroker};

use super::{Drill, HTTP, WAIT};
use crate::harness::broker::{Publisher, QueueConsumer, declare_durable, unique};
use crate::harness::process::{return_route, route, status, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::pulling::fixture::proxy_to;

/// No test sends a message there.
const REPLIES: &str = r"DIRECT=OS:win01\private$\replies";

fn orders(exchange: &str) -> String {
    route("orders", exchange, "new", "", "")
}

#[test]
fn a_wrong_password() {
    let uri = SharedBroker::uri().unwrap().replace(":guest@", ":wrong@");
    let drill = Drill::start("wrong-password", &uri, &[("orders", &orders("amq.topic"))]);
    let problem = drill.expect("refuses the login", WAIT, "correct the user name and password");
    drill.correct("mqbridge.toml", ":wrong@", ":guest@");
    drill.recovers(problem, "reloaded");
}

#[test]
fn a_wrong_virtual_host() {
    let uri = SharedBroker::uri().unwrap().replace("/%2f", "/prod");
    let drill = Drill::start("wrong-virtual-host", &uri, &[("orders", &orders("amq.topic"))]);
    let problem = drill.expect("has no virtual host \"prod\"", WAIT, "or correct the URI");
    drill.correct("mqbridge.toml", "/prod", "/%2f");
    drill.recovers(problem, "reloaded");
}

#[test]
fn a_stopped_broker_is_one_problem_for_a_hundred_busy_routes() {
    let (uri, exchange, runtime) = (SharedBroker::uri().unwrap(), unique("busy"), runtime());
    let (proxy, client) = (proxy_to(&uri), runtime.block_on(Publisher::connect(&uri)));
    runtime.block_on(QueueConsumer::declare(&uri, &exchange));
    let names: Vec<_> = (0..100).map(|number| format!("r{number}")).collect();
    let (from_msmq, to_msmq) = names.split_at(90);
    let mut files: Vec<_> = from_msmq.iter().map(|name| (name, route(name, &exchange, "x", "", ""))).collect();
    for name in to_msmq {
        let queue = unique(name);
        runtime.block_on(client.declare(&queue, None));
        files.push((name, return_route(&queue, REPLIES, "", "")));
    }
    let files: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    let drill = Drill::start("broker-stopped", &proxy.uri(), &files);
    let is_forwarding = || {
        let report = status(&drill.setup);
        let routes = ["routes", "return_routes"].into_iter().flat_map(|list| report[list].as_array().unwrap());
        routes
            .filter(|route| route["state"] == "forwarding" && route["queue_messages"].as_u64().unwrap_or(0) == 0)
            .count()
            == 100
    };
    until("all routes forward", is_forwarding);
    // The connection breaks while every route has a message in flight.
    proxy.stall();
    let messages: Vec<_> = from_msmq.iter().zip(1..).map(|(name, ordinal)| message(name, ordinal)).collect();
    deliver(drill.bridge.address, &messages);
    proxy.cut();
    let problem = drill.expect("connector rabbit is not connected", "messages of 100 routes wait", "the broker");
    assert_eq!(drill.kinds(), ["connector"]);
    let shown = drill.command(&["status", "--config", "mqbridge.toml"]);
    assert_eq!((shown.matches("problem: ").count(), shown.matches("not ready: ").count()), (1, 1), "{shown}");
    // Long enough for several retries and a round of summaries.
    std::thread::sleep(Duration::from_secs(11));
    proxy.heal().unwrap();
    drill.recovers(problem, "resolved");
    until("all routes forward again", is_forwarding);
    let lines = drill.lines();
    let outage = lines.iter().skip_while(|line| !line.contains(" WARN "));
    let outage: Vec<_> =
        outage.filter(|line| !line.contains("event=session_") && !line.contains("_summary ")).collect();
    // `tests/logging/volume.rs` has the lines that an hour adds.
    assert!(outage.len() <= 11, "{outage:#?}");
}

#[test]
fn a_missing_exchange() {
    let (uri, exchange) = (SharedBroker::uri().unwrap(), unique("shop"));
    let drill = Drill::start("missing-exchange", &uri, &[("orders", &orders(&exchange))]);
    drill.send("orders", 1);
    let cause = format!("the broker has no exchange '{exchange}'");
    let problem = drill.expect(&cause, "messages wait in the bridge", "create it, or correct to.exchange");
    until("several attempts", || super::http(&drill.http, "/metrics").1.lines().any(has_retried_often));
    runtime().block_on(async {
        // An exchange that got its binding in a second step would cause another problem in between.
        let bound = unique("bound");
        let consumer = QueueConsumer::declare(&uri, &bound).await;
        let mut arguments = FieldTable::default();
        arguments.insert("alternate-exchange".into(), AMQPValue::LongString(bound.into()));
        let client = Publisher::connect(&uri).await;
        let options = ExchangeDeclareOptions::default();
        client.channel.exchange_declare(exchange.into(), ExchangeKind::Topic, options, arguments).await.unwrap();
        consumer.receive(1).await
    });
    drill.recovers(problem, "resolved");
    assert_eq!((drill.count("event=outlet_failed"), drill.count("event=route_failing")), (1, 1));
}

fn has_retried_often(metric: &str) -> bool {
    let count = metric.strip_prefix("mqbridge_retried_messages_total{route=\"orders\"} ");
    count.is_some_and(|count| count.parse::<u64>().unwrap() >= 3)
}

#[test]
fn a_missing_binding() {
    let (uri, exchange, runtime) = (SharedBroker::uri().unwrap(), unique("shop"), runtime());
    runtime.block_on(async { QueueConsumer::declare(&uri, &exchange).await.unbind().await });
    let drill = Drill::start("missing-binding", &uri, &[("orders", &orders(&exchange))]);
    drill.send("orders", 1);
    let problem = drill.expect("no queue matches exchange", "messages wait in the bridge", "bind a queue");
    runtime.block_on(async { QueueConsumer::declare(&uri, &exchange).await.receive(1).await });
    drill.recovers(problem, "resolved");
}

#[test]
fn a_full_queue() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("full"), runtime());
    let client = runtime.block_on(Publisher::connect(&uri));
    let key = queue.replace("full", "k");
    runtime.block_on(async {
        let limit =
            [("x-max-length", AMQPValue::LongInt(1)), ("x-overflow", AMQPValue::LongString("reject-publish".into()))];
        declare_durable(&client.channel, &queue, &limit).await;
        let (options, arguments) = (QueueBindOptions::default(), FieldTable::default());
        client
            .channel
            .queue_bind(queue.as_str().into(), "amq.direct".into(), key.as_str().into(), options, arguments)
            .await
            .unwrap();
    });
    let drill = Drill::start("full-queue", &uri, &[("orders", &route("orders", "amq.direct", &key, "", ""))]);
    drill.send("orders", 1);
    drill.send("orders", 2);
    let problem =
        drill.expect("a queue in the broker is full", "messages wait in the bridge", "let its consumers catch up");
    runtime.block_on(client.channel.queue_purge(queue.as_str().into(), QueuePurgeOptions::default())).unwrap();
    drill.recovers(problem, "resolved");
}

#[test]
fn a_missing_queue() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("replies"));
    let replies = return_route(&queue, REPLIES, "", "");
    let drill = Drill::start("missing-queue", &uri, &[("replies", &replies)]);
    let cause = format!("the broker has no queue '{queue}'");
    let problem = drill.expect(&cause, "the broker may drop what is published", "create it, or correct from.queue");
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    drill.recovers(problem, "resolved");
    assert_eq!(drill.count("event=inlet_failed"), 1);
}

#[test]
fn a_missing_permission_and_a_memory_alarm() {
    let broker = PrivateBroker::running().unwrap();
    runtime().block_on(QueueConsumer::declare(&broker.uri(), "shop"));

    broker.rabbitmqctl(&["clear_permissions", "guest"]).unwrap();
    let drill = Drill::start("missing-permission", &broker.uri(), &[("orders", &orders("shop"))]);
    let problem = drill.expect("no access to virtual host \"/\"", WAIT, "rabbitmqctl set_permissions");
    broker.rabbitmqctl(&["set_permissions", "-p", "/", "guest", ".*", "^$", ".*"]).unwrap();
    drill.recovers(problem, "resolved");
    drill.send("orders", 1);
    let problem =
        drill.expect("access to exchange 'shop'", "messages wait in the bridge", "rabbitmqctl set_permissions");
    broker.rabbitmqctl(&["set_permissions", "guest", ".*", ".*", ".*"]).unwrap();
    drill.recovers(problem, "resolved");

    broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.000001"]).unwrap();
    let drill = Drill::start("memory-alarm", &broker.uri(), &[("orders", &orders("shop"))]);
    drill.send("orders", 1);
    let problem = drill.expect("is blocked: low on memory", WAIT, "free memory or disk on the broker");
    drill.expect_state("orders", "waits for broker");
    assert_eq!(status(&drill.setup)["routes"][0]["state"], "forwarding", "JSON is released");
    broker.rabbitmqctl(&["set_vm_memory_high_watermark", "0.8"]).unwrap();
    drill.recovers(problem, "resolved");
}

#[test]
fn a_missing_queue_of_the_default_exchange() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("reader"));
    let drill = Drill::start("missing-default-queue", &uri, &[("orders", &route("orders", "", &queue, "", ""))]);
    drill.send("orders", 1);
    let (cause, remedy) = (format!("the broker has no queue {queue:?}"), format!("create the queue {queue:?}"));
    let problem = drill.expect(&cause, "messages wait in the bridge", &remedy);
    assert_eq!(drill.count("bind"), 0);
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    drill.recovers(problem, "resolved");
}

/// Like RabbitMQ's web server, the listener waits in silence for the end of a request.
#[test]
fn the_port_of_the_management_page() {
    let uri = SharedBroker::uri().unwrap();
    // A developer's own RabbitMQ can have one of the two ports.
    let listener = [15672, 15671].into_iter().find_map(|port| TcpListener::bind(("127.18.3.1", port)).ok()).unwrap();
    let wrong = format!("amqp://guest:guest@{}/%2f?connection_timeout=1000", listener.local_addr().unwrap());
    for (name, kind) in [("management-port", "amqp091"), ("management-port-amqp10", "amqp10")] {
        let route = "[from]\nqueue = 'q'\n[to]\nconnector = 'rabbit'\n".to_owned()
            + if kind == "amqp10" { "address = 'q'" } else { "exchange = 'amq.topic'" };
        let setup = Setup::with_broker(&wrong, HTTP, &[("orders", &route)]);
        setup.edit("amqp091", kind);
        let drill = Drill::on(name, setup);
        let problem = drill.expect("127.18.3.1", WAIT, "which speaks HTTP; write the port of AMQP");
        assert_eq!(drill.count("overloaded"), 0);
        // The shared broker may lack the plugin for AMQP 1.0.
        if kind == "amqp091" {
            drill.correct("mqbridge.toml", &wrong, &uri);
            drill.recovers(problem, "reloaded");
        }
    }
}

#[test]
fn a_missing_binding_of_each_other_kind_of_exchange() {
    let (uri, runtime) = (SharedBroker::uri().unwrap(), runtime());
    let client = runtime.block_on(Publisher::connect(&uri));
    for kind in [ExchangeKind::Direct, ExchangeKind::Fanout, ExchangeKind::Headers] {
        let name = unique("kind");
        let options = ExchangeDeclareOptions::default();
        runtime
            .block_on(client.channel.exchange_declare(name.as_str().into(), kind, options, FieldTable::default()))
            .unwrap();
        let drill = Drill::start("missing-binding-of-other-kind", &uri, &[("orders", &orders(&name))]);
        drill.send("orders", 1);
        let problem = drill.expect("routing key \"new\"", "messages wait in the bridge", "bind a queue");
        runtime.block_on(async {
            client.declare(&name, None).await;
            let (name, options) = (name.as_str(), QueueBindOptions::default());
            client
                .channel
                .queue_bind(name.into(), name.into(), "new".into(), options, FieldTable::default())
                .await
                .unwrap();
        });
        drill.recovers(problem, "resolved");
    }
}
