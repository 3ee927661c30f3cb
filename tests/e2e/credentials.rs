//! A rotated `uri_file` or `password_file` takes effect without a reload.

pub(crate) mod tokens_on_rabbitmq4;

use serde_json::Value;
use test_support::projected_volume::ProjectedVolume;
use testkit::PrivateBroker;

use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{BridgeProcess, route, status, until};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::harness::virtual_host::VirtualHost;

const URI_FILE: &str = "uri_file = 'secret/login'";
const OLD: &str = "old-s3cret";
const NEW: &str = "new-s3cret";

/// Starts a bridge whose connector has these `keys`, with a secret volume that contains the file `login`.
fn start(protocol: &str, keys: &str, route: &str, login: &str) -> (Setup, ProjectedVolume, BridgeProcess) {
    let setup = Setup::with_broker("URI", "", &[("orders", route)]);
    setup.edit("uris = [\"URI\"]", keys);
    setup.edit("amqp091", protocol);
    setup.edit("\"info\"", "\"debug\"");
    let mut secret = ProjectedVolume::at(&setup.path().join("secret"));
    secret.publish(&[("login", login)]);
    let bridge = setup.spawn();
    (setup, secret, bridge)
}

fn route_to(address: &str) -> String {
    format!("[from]\nqueue = 'private$\\orders'\n[to]\nconnector = 'rabbit'\naddress = '{address}'\n")
}

fn password_file(port: u16, user: &str) -> String {
    format!("uris = ['amqp://127.0.0.1:{port}']\nuser = '{user}'\npassword_file = 'secret/login'")
}

fn add_user(broker: &PrivateBroker, user: &str) {
    broker.rabbitmqctl(&["add_user", user, OLD]).unwrap();
    broker.rabbitmqctl(&["set_permissions", user, ".*", ".*", ".*"]).unwrap();
}

fn wait_for_warning(bridge: &BridgeProcess, words: &[&str]) {
    let has_words = |reason: &str| words.iter().all(|word| reason.contains(word));
    bridge.wait_for(|line| line["level"] == "warn" && line["reason"].as_str().is_some_and(has_words));
}

fn assert_rotated_once(mut bridge: BridgeProcess) {
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    assert_eq!(["credentials_reloaded", "reloading"].map(|event| bridge.count(event)), [1, 0]);
    for line in bridge.log().iter().map(Value::to_string) {
        assert!(!line.contains("s3cret"), "{line}");
    }
}

#[test]
fn amqp_0_9_1_keeps_its_login_while_the_file_is_unusable_and_then_follows_it() {
    let host = VirtualHost::new();
    let name = unique("rotated");
    let runtime = runtime();
    host.set_password(OLD);
    let application = runtime.block_on(QueueConsumer::declare(&host.guest_uri(), &name));
    let proxy = testkit::Proxy::to(host.broker.port()).unwrap();
    let uri = |password: &str| host.uri_with(password, proxy.port());
    let (_site, mut secret, bridge) = start("amqp091", URI_FILE, &route("orders", &name, "key", "", ""), &uri(OLD));
    bridge.wait_for_event("connector_up");

    secret.publish(&[]);
    proxy.cut();
    wait_for_warning(&bridge, &["the previous credentials stay in use", "login does not exist"]);
    proxy.heal().unwrap();
    bridge.wait_for_events("connector_up", 2);

    host.set_password(NEW);
    proxy.drop_connections();
    for (text, why) in [
        (String::new(), "holds no URI"),
        (uri("new/s3cret"), "login:1: "),
        (uri(NEW) + "?auth_mechanism=external", "logs in by certificate"),
    ] {
        secret.publish(&[("login", &text)]);
        wait_for_warning(&bridge, &["refuses the login", "the previous credentials stay in use", why]);
    }
    secret.publish(&[("login", &uri(NEW))]);
    deliver(bridge.address, &[message("orders", 1)]);
    assert_eq!(runtime.block_on(application.receive(1))[0].ordinal(), 1);
    assert_rotated_once(bridge);
}

#[test]
fn amqp_0_9_1_takes_a_password_file_as_it_is_and_follows_it() {
    const ODD: &str = "a/s3cret@%2F:?#";
    let host = VirtualHost::new();
    host.set_password(ODD);
    let proxy = testkit::Proxy::to(host.broker.port()).unwrap();
    let keys = password_file(proxy.port(), &host.name).replace("']", &format!("/{}']", host.name));
    let declaring = format!("declare = true{}", route("orders", "", "orders", "", ""));
    let (setup, mut secret, bridge) = start("amqp091", &keys, &declaring, &format!("{ODD}\n"));
    until("the route runs", || status(&setup)["routes"][0]["state"] == "forwarding");

    host.set_password(NEW);
    secret.publish(&[("login", NEW)]);
    proxy.drop_connections();
    bridge.wait_for_events("connector_up", 2);
    deliver(bridge.address, &[message("orders", 1)]);
    runtime().block_on(async { Publisher::connect(&host.guest_uri()).await.take("orders", 1).await });
    assert_rotated_once(bridge);
}

#[test]
fn the_extra_connection_of_a_declaring_route_uses_the_rotated_password() {
    let host = VirtualHost::new();
    let runtime = runtime();
    host.set_password(OLD);
    let uri = |password: &str| host.uri_with(password, host.broker.port());
    let declaring = format!("declare = true{}", route("orders", "", "orders", "", ""));
    let (setup, mut secret, bridge) = start("amqp091", URI_FILE, &declaring, &uri(OLD));
    until("the route runs", || status(&setup)["routes"][0]["state"] == "forwarding");

    host.set_password(NEW);
    secret.publish(&[("login", &uri(NEW))]);
    // The returned message makes the route declare again, while its first connection stays up.
    host.broker.rabbitmqctl(&["delete_queue", "-p", &host.name, "orders"]).unwrap();
    deliver(bridge.address, &[message("orders", 1)]);
    until("the message is confirmed", || status(&setup)["routes"][0]["queue_messages"] == 0);
    runtime.block_on(async { Publisher::connect(&host.guest_uri()).await.take("orders", 1).await });
    assert_eq!(["connector_up", "declare_failed"].map(|event| bridge.count(event)), [1, 0]);
    assert_rotated_once(bridge);
}

#[test]
fn the_check_of_direct_replies_uses_the_rotated_password() {
    let host = VirtualHost::new();
    host.set_password(OLD);
    let uri = |password: &str| host.uri_with(password, host.broker.port());
    let replies = route("orders", "", "{label}", "", "") + "[on_failure]\nunroutable = ';failed'";
    let (setup, mut secret, bridge) = start("amqp091", URI_FILE, &replies, &uri(OLD));
    until("the route runs", || status(&setup)["routes"][0]["state"] == "forwarding");

    host.set_password(NEW);
    secret.publish(&[("login", &uri(NEW))]);
    let mut reply = message("orders", 1);
    reply.properties.label = Some(msmq::wire::WideText::from_text("amq.rabbitmq.reply-to.gone"));
    deliver(bridge.address, &[reply]);
    wait_for_warning(&bridge, &["the requester has disconnected"]);
    assert_rotated_once(bridge);
}

mod on_proton {
    use serde_json::json;
    use testkit::ProtonBroker;

    use super::*;

    #[test]
    fn amqp_1_0_follows_both_files() {
        let broker = ProtonBroker::running().unwrap();
        broker.order(&json!({ "queue": "q" })).unwrap();
        let uri = |password: &str| format!("amqp://guest:{password}@127.0.0.1:{}", broker.port());
        for (count, keys, [old, invalid, new], why) in [
            (1, password_file(broker.port(), "guest"), [OLD, "\n", "guest\n"].map(str::to_owned), "is empty"),
            (2, URI_FILE.to_owned(), [uri(OLD), uri(NEW) + "?auth_mechanism=amqplain", uri("guest")], "amqplain"),
        ] {
            let (_site, mut secret, bridge) = start("amqp10", &keys, &route_to("q"), &old);
            secret.publish(&[("login", &invalid)]);
            wait_for_warning(&bridge, &["refuses the login", "the previous credentials stay in use", why]);
            secret.publish(&[("login", &new)]);
            deliver(bridge.address, &[message("orders", 1)]);
            until("the broker has the message", || broker.accepted().unwrap().len() == count);
            assert_rotated_once(bridge);
        }
    }
}

mod on_rabbitmq4 {
    use testkit::{Release, SharedBroker};

    use super::*;

    /// RabbitMQ keeps open connections after a change of password, so only the route's next connection is refused.
    #[test]
    fn a_route_of_amqp_1_0_follows_the_file_while_the_connector_stays_up() {
        let (broker, runtime) = (SharedBroker::start(Release::Newest).unwrap(), runtime());
        let port = broker.port();
        let proxy = testkit::Proxy::to(port).unwrap();
        let uri = |user, password, port| format!("amqp://{user}:{password}@127.0.0.1:{port}");
        for (user, keys, old, new, connections) in [
            ("one", password_file(port, "one"), OLD.to_owned(), NEW.to_owned(), 1),
            ("two", URI_FILE.to_owned(), uri("two", OLD, port), uri("two", NEW, port), 1),
            ("moved", URI_FILE.to_owned(), uri("moved", OLD, port), uri("moved", NEW, proxy.port()), 2),
        ] {
            add_user(&broker, user);
            let name = unique("rotated");
            let application = runtime.block_on(QueueConsumer::declare(&broker.uri(), &name));
            let (_site, mut secret, bridge) =
                start("amqp10", &keys, &route_to(&format!("/exchanges/{name}/key")), &old);
            deliver(bridge.address, &[message("orders", 1)]);
            runtime.block_on(application.receive(1));

            broker.rabbitmqctl(&["change_password", user, NEW]).unwrap();
            secret.publish(&[("login", &new)]);
            let listed = broker.rabbitmqctl(&["list_connections", "pid", "container_id"]).unwrap();
            let line = listed.lines().find(|line| line.contains("(orders)")).unwrap_or_else(|| panic!("{listed}"));
            broker.rabbitmqctl(&["close_connection", line.split('\t').next().unwrap(), "rotation"]).unwrap();
            deliver(bridge.address, &[message("orders", 2)]);
            assert_eq!(runtime.block_on(application.receive(1))[0].ordinal(), 2);
            bridge.wait_for_exactly(connections, |line| line["event"] == "connector_up");
            assert_rotated_once(bridge);
        }
    }
}
