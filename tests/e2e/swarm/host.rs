//! One bridge of a run: its process, its folder, and its connections to the broker's nodes.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use msmq::wire::Guid;
use serde_json::Value;
use testkit::{PortBlock, PrivateBroker, Proxy};

use super::preload::Preload;
use super::rabbit::Brokers;
use super::relay::{HEARTBEAT_SECONDS, Relay};
use super::{config, scheduler};
use crate::chaos::program;
use crate::harness::process::BridgeProcess;
use crate::harness::setup::Setup;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Host {
    pub(super) process: Option<BridgeProcess>,
    pub(super) program: PathBuf,
    pub(super) guid: Guid,
    pub(super) preload: Preload,
    /// One for each node, beginning with the one that the bridge tries first, and one for the management API if it is used.
    pub(super) proxies: Vec<Proxy>,
    /// One behind each node's proxy, if the bridge uses heartbeats.
    pub(super) relays: Vec<Relay>,
    name: String,
    lost_disks: u32,
    /// The logs of the processes that have ended.
    former_log: Vec<Value>,
    setup: Setup,
    ports: PortBlock,
}

impl Host {
    pub(super) fn new(
        index: usize,
        brokers: Brokers<'_>,
        has_amqp10: bool,
        has_heartbeats: bool,
        machines: &str,
    ) -> Self {
        let (name, ports, nodes) = (format!("bridge{index}"), PortBlock::claim().unwrap(), brokers.nodes());
        let own_first = nodes.iter().cycle().skip(index).take(nodes.len());
        let mut targets: Vec<_> = own_first.map(PrivateBroker::port).collect();
        let mut relays = Vec::new();
        if has_heartbeats {
            relays = targets.into_iter().map(Relay::to).collect();
            targets = relays.iter().map(Relay::port).collect();
        }
        let proxies: Vec<_> = targets.into_iter().map(|port| Proxy::to(port).unwrap()).collect();
        let heartbeat = if has_heartbeats { HEARTBEAT_SECONDS } else { u16::MAX.into() };
        let uris: Vec<_> = proxies.iter().map(|proxy| format!("{}?heartbeat={heartbeat}", proxy.uri())).collect();
        let setup = config::bridge(&name, [ports.port(0), ports.port(1)], &uris, has_amqp10, machines);
        let preload = Preload::create(setup.path().join("preload"));
        Self {
            process: None,
            program: program(),
            guid: Guid::NULL,
            preload,
            proxies,
            relays,
            name,
            lost_disks: 0,
            former_log: Vec::new(),
            setup,
            ports,
        }
    }

    pub(super) fn read_management(&mut self, node: &PrivateBroker, has_amqp10: bool) {
        let proxy = Proxy::to(node.management_port()).unwrap();
        config::add_management(&self.setup, proxy.port(), has_amqp10);
        self.proxies.push(proxy);
    }

    pub(super) fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.port(0)).into()
    }

    pub(super) fn write_routes(&self, routes: &[(String, String)]) {
        let folder = self.setup.path().join("routes");
        fs::remove_dir_all(&folder).unwrap();
        fs::create_dir(&folder).unwrap();
        for (name, text) in routes {
            self.setup.write(&format!("routes/{name}.toml"), text);
        }
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.setup.path().join(file)).unwrap()
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        self.setup.write(file, text);
    }

    pub(super) fn start(&mut self) {
        let mut command = self.command(&["run"]);
        self.preload.load_into(&mut command);
        let process = BridgeProcess::spawn(command);
        let started = process.wait_for(|line| line["guid"].is_string() || line["not_json"].is_string());
        self.guid = started["guid"].as_str().unwrap_or_else(|| panic!("{:?}", process.log())).parse().unwrap();
        self.process = Some(process);
        crate::harness::process::until("the bridge answers", || self.get("/livez").is_some());
    }

    /// Waits for the end of the process, and returns whether it has succeeded.
    pub(super) fn reap(&mut self) -> bool {
        let mut process = self.process.take().unwrap();
        let status = process.wait();
        self.former_log.extend(process.log());
        status.success()
    }

    pub(super) fn kill(&mut self) {
        self.process.as_ref().unwrap().signal("KILL");
        self.reap();
    }

    /// Replaces a folder of a stopped bridge with a copy of another.
    pub(super) fn copy_folder(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.setup.path().join(name));
        // A bridge waits for the wall clock before it uses a sequence's time stamp, so that no restored copy chooses the
        // same one. Skipped time ends that wait early, so make up for it.
        if let Ok(text) = fs::read_to_string(to.join("store.watermark")) {
            let file: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
            let stamp = file["watermark"]["life"].as_u64().unwrap();
            crate::harness::process::until("the time stamp is past", || {
                u64::from(crate::harness::sender::now()) > stamp
            });
        }
        if to.exists() {
            fs::remove_dir_all(&to).unwrap();
        }
        assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
    }

    pub(super) fn lose_disk(&mut self) {
        fs::remove_dir_all(self.setup.path().join("state")).unwrap();
        self.lost_disks += 1;
    }

    /// Starts one of the operator's commands. It writes to the file `output`, so that it never blocks.
    pub(super) fn ask(&self, arguments: &[&str]) -> Child {
        let output = fs::File::create(self.setup.path().join("output")).unwrap();
        self.command(arguments).stderr(output.try_clone().unwrap()).stdout(output).spawn().unwrap()
    }

    pub(super) fn check(&self) -> Value {
        serde_json::from_slice(&self.command(&["check", "--json"]).output().unwrap().stdout).unwrap()
    }

    pub(super) fn status(&self) -> Value {
        let text = crate::harness::process::eventually("the bridge shows its status", || self.get("/status.json"));
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    pub(super) fn log(&self) -> Vec<Value> {
        let mut lines = self.former_log.clone();
        lines.extend(self.process.iter().flat_map(BridgeProcess::log));
        lines
    }

    /// Waits until the bridge has had a turn, in which it notices the last skip.
    pub(super) fn wake(&self) {
        let began = Instant::now();
        let _ = self.get("/livez");
        assert!(began.elapsed() < ANSWER_TIMEOUT, "{} does not answer", self.name);
    }

    /// Returns the bridge's CPU time, and its traffic with the broker in bytes.
    pub(super) fn activity(&self) -> (Duration, usize) {
        let time = self.process.iter().map(|process| scheduler::cpu_time(process.pid())).sum();
        // A proxy in front of a relay would also count heartbeats.
        let direct = self.proxies[self.relays.len()..].iter().map(Proxy::bytes_forwarded);
        (time, self.relays.iter().map(Relay::traffic).chain(direct).sum())
    }

    pub(super) fn falls_asleep(&self) -> bool {
        self.process.as_ref().is_none_or(|process| scheduler::falls_asleep(process.pid()))
    }

    pub(super) fn waits_for_disk(&self) -> bool {
        self.process.as_ref().is_some_and(|process| test_support::wait::waits_for_disk(process.pid()))
    }

    pub(super) fn get(&self, path: &str) -> Option<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.ports.port(1))).ok()?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer.split_once("\r\n\r\n").filter(|(head, _)| head.contains(" 200 ")).map(|(_, body)| body.to_owned())
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).arg("--config").arg(self.setup.config()).stdin(Stdio::null());
        command.env("STORE", format!("{}-{}", self.name, self.lost_disks));
        command
    }
}
