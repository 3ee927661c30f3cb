//! A bridge host with a fixed address, whose executable, configuration and disk the test can replace.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use msmq::wire::Guid;
use serde_json::Value;
use testkit::PortBlock;

use super::balance::assert_balanced;
use super::program;
use super::senders::SenderGroup;
use super::sink::SinkQueue;
use crate::harness::broker::unique;
use crate::harness::process::{BridgeProcess, RETURNING, route, until};
use crate::harness::setup::{Builder, Setup};

/// The machine name that senders use for all hosts.
pub(super) const SHARED_NAME: &str = "orders";

pub(super) struct BridgeHost {
    bridge: Option<BridgeProcess>,
    pub(super) program: PathBuf,
    /// Identifies the current state directory. Used as the routing key, so each message shows which state it came from.
    life: String,
    exchange: String,
    setup: Setup,
    ports: PortBlock,
}

impl BridgeHost {
    /// Creates a stopped host without routes.
    pub(super) fn new(uris: &[String], sink: &SinkQueue, senders: &SenderGroup) -> Self {
        let mut host = Self::with_directory(uris, &senders.directory(), "2s");
        host.exchange.clone_from(&sink.name);
        host
    }

    /// Like `new`, but without a sink. `machines` is the text of `directory.toml`.
    pub(super) fn with_directory(uris: &[String], machines: &str, shutdown_timeout: &str) -> Self {
        let ports = PortBlock::claim().unwrap();
        let port = ports.port(0);
        let setup = Builder::new()
            .name(&format!("bridge{port}"))
            .listen(format!("127.0.0.1:{port}"))
            .settings(&format!("accept_as = [\"{SHARED_NAME}\"]\nshutdown_timeout = \"{shutdown_timeout}\""))
            .settings(RETURNING)
            .connector("rabbit", uris)
            .table("[log]\nformat = \"json\"")
            .directory(machines)
            .build();
        Self { bridge: None, program: program(), life: unique("life"), exchange: String::new(), setup, ports }
    }

    /// Writes the route of a queue. `acknowledge` is optional because the released version lacks that key.
    pub(super) fn route(&self, queue: &str, acknowledge: Option<&str>) {
        let setting = acknowledge.map_or_default(|setting| format!("acknowledge = \"{setting}\""));
        // No queue is bound to this exchange, so a message that is set aside counts as lost.
        let aside = "[on_failure]\nrefused = \"exchange:amq.fanout\"";
        let aside = if acknowledge == Some("confirmed") { aside } else { "" };
        let text = route(queue, &self.exchange, "${LIFE}", &format!("transactional = \"both\"\n{setting}"), aside);
        self.write_route(queue, &text);
    }

    pub(super) fn write_route(&self, name: &str, text: &str) {
        self.setup.write(&format!("routes/{name}.toml"), text);
    }

    pub(super) fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.port(0)).into()
    }

    pub(super) fn start(&mut self) {
        let bridge = BridgeProcess::spawn(self.command(&["run"]));
        let first = bridge.wait_for(|line| line["event"] == "listening" || line["not_json"].is_string());
        assert_eq!(first["event"], "listening", "{:?}", bridge.log());
        self.bridge = Some(bridge);
    }

    /// Returns the bridge's GUID from its log, because running a command would delay the fault injection.
    pub(super) fn guid(&self) -> Guid {
        let line = self.bridge.as_ref().unwrap().wait_for(|line| line["guid"].is_string());
        line["guid"].as_str().unwrap().parse().unwrap()
    }

    pub(super) fn kill(&mut self) {
        self.bridge.take().unwrap().kill();
    }

    pub(super) fn stop(&mut self) {
        assert!(self.bridge.take().unwrap().stop().success());
    }

    pub(super) fn lose_disk(&mut self) {
        fs::remove_dir_all(self.setup.path().join("state")).unwrap();
        self.life = unique("life");
    }

    pub(super) fn reload(&self) {
        self.ask(&["reload"]);
    }

    fn status(&self) -> Value {
        serde_json::from_slice(&self.ask(&["status", "--json"])).unwrap()
    }

    /// Asserts the balance of every route, unless the executable is an older release that has no balances.
    pub(super) fn assert_balanced(&self) {
        let is_this_build = self.program.as_os_str() == env!("CARGO_BIN_EXE_mqbridge");
        if is_this_build || self.status().get("balances").is_some() {
            assert_balanced(|| self.status());
        }
    }

    pub(super) fn wait_until_forwarded(&self) {
        until("the bridge has no message", || {
            self.status()["routes"].as_array().unwrap().iter().all(|route| route["queue_messages"] == 0)
        });
    }

    /// Waits until all messages and acknowledgments are sent. This can take ten seconds, because sessions acknowledge
    /// express messages, such as order acknowledgments, late.
    pub(super) fn wait_until_empty(&self) {
        self.wait_until_forwarded();
        until("the bridge owes no acknowledgment", || self.status()["final_acks_owed"] == 0);
    }

    pub(super) fn wait_until_consuming(&self) {
        self.bridge.as_ref().unwrap().wait_for_event("route_forwarding");
    }

    fn ask(&self, arguments: &[&str]) -> Vec<u8> {
        let output = self.command(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).arg("--config").arg(self.setup.config());
        command.env("LIFE", &self.life).stdin(Stdio::null());
        command
    }
}

impl Drop for BridgeHost {
    /// Prints the bridge's last log lines if the test failed.
    fn drop(&mut self) {
        if let Some(bridge) = self.bridge.as_ref().filter(|_| std::thread::panicking()) {
            for line in bridge.log().iter().rev().take(20).rev() {
                eprintln!("{}: {line}", self.life);
            }
        }
    }
}
