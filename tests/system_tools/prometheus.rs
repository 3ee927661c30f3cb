//! Validates the metrics and the alert rules in `config/prometheus` with Prometheus and `promtool`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use connector_api::Address;
use connector_api::memory::PublishResponse;
use serde_json::Value;
use test_support::machine::FakeQueueManager;
use test_support::transactional_sender::TransactionalSender;
use test_support::wait::TIMEOUT;
use testkit::{PrivatePrometheus, require};

use crate::harness::metrics::{HttpEndpoint, expressions_of_dashboard};
use crate::harness::orders_route::ORDERS;
use crate::harness::pulled_orders::{pulling, windows};
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};
use crate::harness::sites;
use crate::harness::traffic::{express, message, send};

/// Returns whether Prometheus is installed, and records a skip if it is not.
fn is_there() -> bool {
    require("prometheus", PrivatePrometheus::install_if_missing()).is_some()
}

fn config() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("config/prometheus")
}

fn promtool(directory: &Path, arguments: &[&str], input: Option<&Path>) -> String {
    PrivatePrometheus::promtool(directory, arguments, input).unwrap_or_else(|error| panic!("{error}"))
}

/// Starts a bridge with routes in both directions and generates varied traffic.
async fn busy() -> (Setup, RunningBridge, HttpEndpoint, TransactionalSender) {
    let mut machine = FakeQueueManager::new("win01");
    let routes = [
        ("in", inward("orders", "x", "")),
        ("payments", inward("payments", "x", "transactional = true")),
        ("back", route(&machine.queue("replies"), "", "")),
    ];
    let setup = Setup::new("", &routes);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    machine.switch_on().await;
    send(bridge.address, &[express("orders", 1), message("orders", 2), message("nowhere", 3), message("payments", 4)])
        .await;
    let mut sender = TransactionalSender::new("win09", r"OS:bridge01\private$\payments");
    sender.connect(bridge.address).await;
    sender.send_numbers(1..=2).await;
    setup.system.put("out", incoming("one"));
    machine.wait_for(1).await;
    setup.system.treat(Address { exchange: "x".to_owned(), routing_key: "x".to_owned() }, PublishResponse::Refuse);
    send(bridge.address, &[message("orders", 5)]).await;
    served
        .wait_for(&[
            (r#"mqbridge_set_aside_messages{route="in"}"#, 1.0),
            (r#"mqbridge_confirmed_messages_total{route="payments"}"#, 2.0),
        ])
        .await;
    (setup, bridge, served, sender)
}

#[tokio::test(flavor = "multi_thread")]
async fn promtool_finds_nothing_wrong_with_the_metrics_of_a_busy_bridge() {
    if !is_there() {
        return;
    }
    let (_site, _bridge, served, _sender) = busy().await;
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("metrics.txt");
    fs::write(&page, served.scrape().await.text).unwrap();
    // `promtool` prints nothing if it finds no problem.
    assert_eq!(promtool(directory.path(), &["check", "metrics"], Some(&page)).trim(), "");
}

#[test]
fn promtool_finds_nothing_wrong_with_alerts_configuration_and_dashboard_and_the_alerts_pass_their_tests() {
    if !is_there() {
        return;
    }
    assert!(promtool(&config(), &["check", "config", "prometheus.yml"], None).contains("SUCCESS"));
    assert!(promtool(&config(), &["check", "rules", "alerts.yml"], None).contains("30 rules found"));
    assert!(promtool(&config(), &["test", "rules", "alerts.test.yml"], None).contains("SUCCESS"));
    // Substitute Grafana's variables, then wrap each expression in a rule so that `promtool` parses it.
    let expressions = expressions_of_dashboard().into_iter().filter(|text| !text.starts_with("label_values"));
    let rules = expressions.enumerate().map(|(number, expression)| {
        let plain = expression.replace("$__rate_interval", "5m").replace("$instance", ".*").replace("$route", ".*");
        format!("      - record: panel_{number}\n        expr: '{}'\n", plain.replace('\'', "''"))
    });
    let directory = tempfile::tempdir().unwrap();
    let text = format!("groups:\n  - name: dashboard\n    rules:\n{}", rules.collect::<String>());
    fs::write(directory.path().join("dashboard.yml"), text).unwrap();
    assert!(promtool(directory.path(), &["check", "rules", "dashboard.yml"], None).contains("SUCCESS"));
}

/// Returns the label `name` of each firing alert that has it.
fn firing(prometheus: &PrivatePrometheus, name: &str) -> Vec<String> {
    let answer: Value = serde_json::from_str(&prometheus.ask("/api/v1/alerts").unwrap()).unwrap();
    let alerts = answer["data"]["alerts"].as_array().cloned().unwrap_or_default();
    let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
    firing.filter_map(|alert| Some(alert["labels"][name].as_str()?.to_owned())).collect()
}

/// Starts Prometheus with the shipped alert rules, without their waiting times, and then `more_rules`.
async fn scraping(bridges: &[&HttpEndpoint], more_rules: &str) -> PrivatePrometheus {
    let alerts = fs::read_to_string(config().join("alerts.yml")).unwrap() + more_rules;
    let impatient: Vec<_> =
        alerts.lines().map(|line| if line.trim().starts_with("for: ") { "        for: 0s" } else { line }).collect();
    let targets: Vec<_> = bridges.iter().map(|bridge| bridge.address.to_string()).collect();
    let settings = fs::read_to_string(config().join("prometheus.yml")).unwrap();
    let settings = settings.replace("15s", "200ms").replace("['127.0.0.1:9180']", &format!("{targets:?}"));
    let files = [("prometheus.yml", settings), ("alerts.yml", impatient.join("\n"))];
    tokio::task::spawn_blocking(move || {
        PrivatePrometheus::running(&files.each_ref().map(|(name, text)| (*name, text.as_str()))).unwrap()
    })
    .await
    .unwrap()
}

/// Blocks until `holds` is true of the names of the firing alerts.
fn wait_for_alerts(prometheus: &PrivatePrometheus, what: &str, holds: impl Fn(&[String]) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let names = firing(prometheus, "alertname");
        if holds(&names) {
            return;
        }
        assert!(Instant::now() < deadline, "not in time: {what}; {names:?} fire");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_scrapes_the_bridge_and_alerts_on_a_broker_outage() {
    if !is_there() {
        return;
    }
    let (setup, _bridge, served, _sender) = busy().await;
    let prometheus = scraping(&[&served], "").await;
    let until = |what, holds: fn(&[String]) -> bool| wait_for_alerts(&prometheus, what, holds);
    tokio::task::block_in_place(|| {
        // A scrape that takes over 200 ms marks the bridge as down until the next scrape.
        until("a message is set aside, and nothing is down", |names| {
            let has = |name: &str| names.iter().any(|known| known == name);
            has("MqbridgeMessagesSetAside") && !has("MqbridgeConnectorDown") && !has("MqbridgeDown")
        });
    });
    setup.system.disconnect("the broker is away");
    tokio::task::block_in_place(|| {
        until("the connector is down", |names| names.iter().any(|name| name == "MqbridgeConnectorDown"));
    });
    setup.system.reconnect();
    tokio::task::block_in_place(|| {
        until("it is over", |names| !names.iter().any(|name| name == "MqbridgeConnectorDown"));
    });
    drop(served);
    tokio::task::block_in_place(|| until("nobody answers", |names| names.iter().any(|name| name == "MqbridgeDown")));
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_names_the_one_silent_site_of_twelve_after_a_restart() {
    if !is_there() {
        return;
    }
    let setup = sites::setup("");
    setup.set_forward(-2 * 86_400);
    let bridge = setup.start().await;
    sites::send_round(&bridge, 1, None).await;
    setup.set_forward(0);
    sites::send_round(&bridge, 2, Some(7)).await;
    bridge.bridge.stop().await.unwrap();
    let bridge = setup.start().await;
    let served = HttpEndpoint::of(&bridge).await;
    let prometheus = scraping(&[&served], "").await;
    tokio::task::block_in_place(|| {
        wait_for_alerts(&prometheus, "a silent site", |names| names.iter().any(|name| name == "MqbridgeSenderSilent"));
        assert_eq!(firing(&prometheus, "sender"), ["site07"]);
    });
}

/// Fires once Prometheus has seen both bridges, so that the silence of the other alerts means something.
const ONE_PULLS: &str = r#"
      - alert: OnePullsAndOneStandsBy
        expr: 'sum(mqbridge_pull_state{state="pulling"}) == 1 and sum(mqbridge_pull_state{state="standby"}) == 1'
"#;

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_alerts_only_if_no_bridge_can_pull() {
    if !is_there() {
        return;
    }
    let (windows, machine) = windows();
    let old_reader = windows.hold_exclusively(ORDERS).unwrap();
    let setups = [(); 2].map(|()| Setup::new(&machine, &[pulling()]));
    let bridges = [setups[0].start().await, setups[1].start().await];
    let served = [HttpEndpoint::of(&bridges[0]).await, HttpEndpoint::of(&bridges[1]).await];
    let prometheus = scraping(&served.each_ref(), ONE_PULLS).await;
    let expect = |wanted: &[&str]| {
        let is_exact = |names: &[String]| {
            // The free space on this machine is not under test.
            let names = names.iter().map(String::as_str).filter(|name| !name.starts_with("MqbridgeStateVolume"));
            names.collect::<BTreeSet<_>>() == wanted.iter().copied().collect()
        };
        tokio::task::block_in_place(|| wait_for_alerts(&prometheus, &format!("only {wanted:?}"), is_exact));
    };
    expect(&["MqbridgeOnlyStandbys"]);
    windows.release(old_reader);
    expect(&["OnePullsAndOneStandsBy"]);
    windows.stop();
    expect(&["MqbridgeNotReady", "MqbridgeRouteNotReady"]);
}
