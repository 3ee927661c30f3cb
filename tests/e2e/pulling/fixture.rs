//! A Windows machine with the queue `private$\orders`, a bridge that pulls from it, and the application behind RabbitMQ.

use std::collections::HashSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt;

use lapin::uri::AMQPUri;
use serde_json::Value;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::RemoteReadServer;
use testkit::{PortBlock, Proxy, ScapyServer};
use tokio::runtime::Runtime;

use crate::harness::broker::{QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{BridgeProcess, RETURNING, TIMEOUT, eventually, mqbridge, route, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

pub(crate) const ORDERS: &str = r"private$\orders";
pub(crate) const ORIGIN: &str = r"win01\private$\orders";
pub(crate) const LOCAL_QUEUE: &str = r"pull:win01\private$\orders";
/// Every password begins with this. It is ASCII, so it is found however an output escapes the rest.
const PASSWORD_PREFIX: &str = "Sc4py";
pub(crate) const WRONG_PASSWORD: &str = "Sc4py-wrong";

/// Starts a test server with the same account as Scapy's.
pub(crate) fn windows() -> RemoteReadServer {
    let windows = RemoteReadServer::running();
    windows.add_account(ScapyServer::USER, ScapyServer::PASSWORD);
    windows.create_queue(ORDERS);
    windows
}

pub(crate) fn order(ordinal: u32) -> QueueForm {
    QueueForm::new(ordinal, format!("body {ordinal}"))
}

pub(crate) fn push(windows: &RemoteReadServer, ordinals: RangeInclusive<u32>) {
    for ordinal in ordinals {
        windows.push(ORDERS, order(ordinal).build());
    }
}

pub(crate) fn wait_until_empty(windows: &RemoteReadServer) {
    until("an empty queue on Windows", || windows.remaining_count(ORDERS) == 0);
    assert_eq!(windows.violations(), [""; 0]);
}

/// Returns the section of a machine whose mapper has this port.
pub(crate) fn machine(name: &str, mapper_port: u16) -> String {
    format!(
        "[machines.{name}]\nhost = '127.0.0.1'\nmapper_port = {mapper_port}\nuser = '{}'\npassword_file = 'password'\n\
         call_timeout = '10m'\n",
        ScapyServer::USER
    )
}

/// Returns a route from the queue `orders` of `win01`, with extra keys for `[from]` and `[to]`.
pub(crate) fn pulling(exchange: &str, from: &str, to: &str) -> String {
    route("orders", exchange, "x", &format!("machine = 'win01'\n{from}"), to)
}

/// Like [`pulling`], with any `from.acknowledge`.
pub(crate) fn acknowledging(exchange: &str, acknowledge: &str) -> String {
    let on_failure = format!("[on_failure]\nrefused = 'exchange:{exchange}'");
    pulling(exchange, &format!("acknowledge = '{acknowledge}'"), &on_failure)
}

/// Starts a proxy to the broker, so that a test can cut one bridge's connections.
pub(crate) fn proxy_to(uri: &str) -> Proxy {
    Proxy::to(uri.parse::<AMQPUri>().unwrap().authority.port).unwrap()
}

#[track_caller]
pub(crate) fn assert_no_password(text: &str) {
    assert!(ScapyServer::PASSWORD.starts_with(PASSWORD_PREFIX));
    assert!(!text.contains(PASSWORD_PREFIX), "{text}");
}

/// Stops the bridge, and returns its log, which must not contain a password.
pub(crate) fn stop(mut bridge: BridgeProcess) -> Vec<Value> {
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    let log = bridge.log();
    assert!(log.iter().any(|line| line["level"] == "debug"));
    for line in &log {
        assert_no_password(&line.to_string());
    }
    log
}

/// Returns the ordinals of the messages in the order of their first copies.
pub(crate) fn first_arrivals(received: &[ReceivedDelivery]) -> Vec<u32> {
    let mut seen = HashSet::new();
    received.iter().map(ReceivedDelivery::ordinal).filter(|ordinal| seen.insert(*ordinal)).collect()
}

/// A bridge's configuration with an HTTP port and a debug log. Its methods assert that no output contains a password.
pub(crate) struct PullSetup {
    pub(crate) setup: Setup,
    pub(crate) http: SocketAddr,
    _ports: PortBlock,
}

impl PullSetup {
    /// Creates a setup with the machine `win01` and the route `orders`.
    pub(crate) fn new(uri: &str, mapper_port: u16, route: &str) -> Self {
        Self::with(uri, &machine("win01", mapper_port), &[("orders", route)])
    }

    pub(crate) fn with(uri: &str, machines: &str, routes: &[(&str, &str)]) -> Self {
        let ports = PortBlock::claim().unwrap();
        let http = SocketAddr::from(([127, 0, 0, 1], ports.port(0)));
        let setup = Setup::with_broker(uri, &format!("{RETURNING}\n[http]\nlisten = '{http}'\n{machines}"), routes);
        fs::write(setup.path().join("directory.toml"), "").unwrap();
        let pull = Self { setup, http, _ports: ports };
        pull.edit("level = \"info\"", "level = \"debug\"");
        pull.set_password(ScapyServer::PASSWORD);
        pull
    }

    /// Replaces text in `mqbridge.toml`.
    pub(crate) fn edit(&self, old: &str, new: &str) {
        self.setup.edit(old, new);
    }

    /// Replaces the file in one step, so that the bridge never reads a part of it.
    pub(crate) fn set_password(&self, password: &str) {
        let new = self.setup.path().join("password.new");
        fs::write(&new, format!("{password}\n")).unwrap();
        fs::set_permissions(&new, fs::Permissions::from_mode(0o600)).unwrap();
        fs::rename(new, self.setup.path().join("password")).unwrap();
    }

    /// Starts the bridge, and waits until it answers commands and HTTP requests.
    pub(crate) fn start(&self) -> BridgeProcess {
        let bridge = self.setup.spawn();
        bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
        until("the bridge answers", || self.try_command(&["status"]).is_ok());
        bridge
    }

    /// Returns the standard output of a command, or all of its output if it fails.
    pub(crate) fn try_command(&self, arguments: &[&str]) -> Result<String, String> {
        let output = mqbridge(arguments).arg("--config").arg(self.setup.config()).output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let all = format!("{out}{err}");
        assert_no_password(&all);
        if output.status.success() { Ok(out) } else { Err(all) }
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> String {
        self.try_command(arguments).unwrap_or_else(|output| panic!("{arguments:?}: {output}"))
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.command(&[arguments, &["--json"]].concat())).unwrap()
    }

    /// Waits until `wanted` holds for `status --json`, and returns that status.
    pub(crate) fn status_when(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        eventually(what, || Some(self.json(&["status"])).filter(&wanted))
    }

    /// Waits until the first pulling route has this state, and returns the status.
    pub(crate) fn wait_for_state(&self, state: &str) -> Value {
        self.status_when(state, |status| status["pulls"][0]["state"] == state)
    }

    /// Returns the status code and body of an HTTP response.
    pub(crate) fn get(&self, path: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_no_password(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
    }
}

/// A consumer of a new queue, which is bound to an exchange of the same name.
pub(crate) struct Application {
    pub(crate) exchange: String,
    consumer: QueueConsumer,
    runtime: Runtime,
}

impl Application {
    pub(crate) fn new(uri: &str) -> Self {
        let (exchange, runtime) = (unique("pulled"), runtime());
        Self { consumer: runtime.block_on(QueueConsumer::declare(uri, &exchange)), exchange, runtime }
    }

    pub(crate) fn receive(&self, count: usize) -> Vec<ReceivedDelivery> {
        self.runtime.block_on(self.consumer.receive(count))
    }

    pub(crate) fn ordinals(&self, count: usize) -> Vec<u32> {
        self.receive(count).iter().map(ReceivedDelivery::ordinal).collect()
    }

    /// Receives messages up to the first with this ordinal.
    pub(crate) fn receive_through(&self, ordinal: u32) -> Vec<ReceivedDelivery> {
        let mut received = Vec::new();
        let is_last = |received: &[ReceivedDelivery]| received.last().is_some_and(|last| last.ordinal() == ordinal);
        self.runtime.block_on(self.consumer.receive_until(is_last, &mut received));
        received
    }
}
