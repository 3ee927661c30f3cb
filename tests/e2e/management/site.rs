//! The brokers that the tests of the management API share, and a virtual host for each test.

use std::path::Path;
use std::sync::LazyLock;

use serde_json::{Value, json};
use test_support::management::Administrator;
use testkit::{BrokerOptions, PrivateBroker};

use crate::harness::broker::unique;
use crate::harness::process::mqbridge;
use crate::harness::setup::Setup;

/// Statistics follow a change within a fraction of a second, instead of five.
const QUICK_TICKS: &str = "[{rabbit, [{quorum_tick_interval, 400}, {stream_tick_interval, 400}]}].\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Statistics {
    On,
    /// As in RabbitMQ's container image, but with the totals of queues.
    Off,
}

/// A virtual host of its own.
pub(super) struct Site {
    pub(super) admin: Administrator,
    pub(super) uri: String,
}

/// What `check --online --verbose` says.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) succeeds: bool,
    pub(super) text: String,
}

impl Statistics {
    pub(super) fn broker(self) -> &'static PrivateBroker {
        static ON: LazyLock<PrivateBroker> = LazyLock::new(|| start("collect_statistics_interval = 400\n"));
        static OFF: LazyLock<PrivateBroker> = LazyLock::new(|| {
            start("management_agent.disable_metrics_collector = true\nmanagement.enable_queue_totals = true\n")
        });
        if self == Self::On { &ON } else { &OFF }
    }
}

pub(super) fn options() -> BrokerOptions {
    BrokerOptions { plugins: vec!["rabbitmq_management"], ..BrokerOptions::default() }
}

fn start(settings: &str) -> PrivateBroker {
    let broker = PrivateBroker::new(options()).unwrap();
    let file = broker.directory().join("rabbitmq.conf");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + settings).unwrap();
    std::fs::write(broker.directory().join("advanced.config"), QUICK_TICKS).unwrap();
    broker.start().unwrap();
    Administrator::new(broker.management_port()).user("watcher", "monitoring", "^$");
    broker
}

/// Returns the section that names the API.
pub(super) fn section(url: &str) -> String {
    format!("[connectors.rabbit.management]\nurl = '{url}'\nuser = 'watcher'\npassword = 'watcher'")
}

impl Site {
    pub(super) fn new(statistics: Statistics) -> Self {
        let broker = statistics.broker();
        let admin = Administrator::new(broker.management_port()).add_host(&unique("site"));
        admin.permit("watcher", "^$");
        Self { uri: broker.uri().replace("%2f", &admin.host), admin }
    }

    /// Returns the folder of a bridge that reads the API.
    pub(super) fn setup(&self, routes: &[(&str, &str)]) -> Setup {
        Setup::with_broker(&self.uri, &section(&self.admin.url()), routes)
    }

    /// Returns whether the list of queues has their policies' definitions.
    pub(super) fn lists_policies(&self, query: &str) -> bool {
        self.queues(query).iter().all(|row| row.get("effective_policy_definition").is_some())
    }

    /// Returns the rows of the queues.
    pub(super) fn queues(&self, query: &str) -> Vec<Value> {
        let rows = self.admin.request("GET", &format!("queues/{}?{query}", self.admin.host), &json!({}));
        rows.as_array().unwrap().clone()
    }

    /// Deletes the virtual host, whose queues would otherwise keep the broker busy.
    pub(super) fn delete(self) {
        self.admin.request("DELETE", &format!("vhosts/{}", self.admin.host), &json!({}));
    }
}

impl Report {
    pub(super) fn of(setup: &Setup) -> Self {
        Self::of_file(&setup.config())
    }

    pub(super) fn of_file(config: &Path) -> Self {
        let output = mqbridge(&["check", "--online", "--verbose", "--config"]).arg(config).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        Self { succeeds: output.status.success(), text }
    }

    #[track_caller]
    pub(super) fn assert(&self, succeeds: bool, expected: &[&str], absent: &[&str]) {
        let has = |text: &&str| self.text.contains(text);
        let is_right = self.succeeds == succeeds && expected.iter().all(has) && !absent.iter().any(has);
        assert!(is_right, "{expected:?}, not {absent:?}:\n{}", self.text);
    }
}
