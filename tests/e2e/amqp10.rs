//! Routes over AMQP 1.0. `cargo xtask test` skips the module of a missing broker by its name.

mod azure;
mod message_form_on_proton;
mod on_proton;
mod on_rabbitmq4;

use serde_json::{Value, json};
use testkit::{Release, SharedBroker};

use crate::harness::process::{RETURNING, mqbridge};
use crate::harness::setup::Setup;

const WINDOWS_QUEUE: &str = r"DIRECT=OS:win01\private$\orders";

/// Returns a setup with an AMQP 1.0 connector. `more` is inserted after the connector's `uris`.
fn setup(uri: &str, more: &str, routes: &[(&str, &str)]) -> Setup {
    let setup = Setup::with_broker(uri, RETURNING, routes);
    setup.edit("amqp091", "amqp10");
    setup.edit("[admin]", &format!("{more}\n[admin]"));
    setup.write("directory.toml", "");
    setup
}

fn route_to(queue: &str, address: &str, from: &str, to: &str) -> String {
    format!("[from]\nqueue = 'private$\\{queue}'\n{from}\n[to]\nconnector = 'rabbit'\naddress = '{address}'\n{to}\n")
}

#[track_caller]
fn assert_command(setup: &Setup, arguments: &[&str], succeeds: bool, words: &[&str]) {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success() == succeeds && words.iter().all(|word| said.contains(word)), "{words:?}: {said}");
}

#[test]
fn the_plugin_of_rabbitmq_3_is_refused() {
    if Release::of_this_run() != Release::Packaged {
        return testkit::skip("rabbitmq-3", &"the shared broker of this run is RabbitMQ 4");
    }
    let setup = setup(&SharedBroker::uri().unwrap(), "", &[("orders", &route_to("orders", "orders", "", ""))]);
    assert_command(&setup, &["check", "--online"], false, &["this is RabbitMQ 3.", "amqp091"]);
    let retry = setup.spawn().wait_for_event("connector_retry");
    assert!(retry["reason"].as_str().unwrap().contains("rabbitmq_amqp1_0"), "{retry}");
}

#[test]
fn configuration_errors_are_reported() {
    for (more, address, to, words) in [
        ("", "", "", "to.address: an address has 1 to 255 bytes"),
        ("", "/exchanges/a/b/c", "", "write %2F for /"),
        ("", "/queues/100%", "", "%25 for %"),
        ("", "q", "exchange = 'x'", "to.exchange: is for connectors of the type \"amqp091\""),
        ("", "q", "group_id = '{sender}'", "is not a placeholder"),
        ("user = 'u'", "q", "", "password_file: is missing"),
        ("password = 'p'", "q", "", "user: is missing"),
    ] {
        let setup = setup("amqp://127.0.0.1", more, &[("orders", &route_to("orders", address, "", to))]);
        assert_command(&setup, &["check"], false, &[words]);
    }
    let older = Setup::with_broker("amqp://127.0.0.1", "", &[("orders", &route_to("orders", "q", "", ""))]);
    assert_command(&older, &["check"], false, &["to.address: is for connectors of the type \"amqp10\""]);
}

#[test]
fn a_reload_replaces_a_connector_whose_options_have_changed() {
    let setup = setup("amqp://127.0.0.1:1", "dialect = 'auto'", &[("orders", &route_to("orders", "q", "", ""))]);
    let _bridge = setup.spawn();
    setup.edit("'auto'", "'artemis'");
    for changed in [json!(["rabbit"]), json!([])] {
        let output = mqbridge(&["reload", "--json", "--config"]).arg(setup.config()).output().unwrap();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report["connectors"]["changed"], changed, "{report}");
    }
}

#[test]
fn a_route_is_explained_in_the_terms_of_1_0() {
    let route = route_to("orders", "/queues/{queue}", "transactional = true", "group_id = 'g-{queue}'");
    let setup = setup("amqp://127.0.0.1", "", &[("orders", &route)]);
    assert_command(
        &setup,
        &["check", "--verbose"],
        true,
        &["AMQP 1.0 at", "address \"/queues/{queue}\", group id \"g-{queue}\""],
    );
    let words = ["sent to address \"/queues/orders\"", "group-id: g-orders", "durable: true", "msmq-transaction-last"];
    assert_command(&setup, &["route", "explain", r"DIRECT=OS:bridge01\private$\orders"], true, &words);
}

#[test]
fn a_label_does_not_choose_an_exchange() {
    let setup = setup("amqp://127.0.0.1", "", &[("orders", &route_to("orders", "{label}", "", ""))]);
    let explain = ["route", "explain", r"DIRECT=OS:bridge01\private$\orders", "--label", "/exchanges/x/key"];
    assert_command(&setup, &explain, true, &["sent to address \"%2Fexchanges%2Fx%2Fkey\""]);
}
