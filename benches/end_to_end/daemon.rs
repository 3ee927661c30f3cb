//! Runs the bridge as a separate process.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use mqbridge::internals::bridge::Status;
use mqbridge::internals::security::{PrivateKey, PublicKey};
use rustix::process::{Pid, Signal, kill_process};

use super::program::Program;
use super::queues::REFUSED;
use super::{TIMEOUT, WINDOW, link};
use crate::harness::setup::Builder;

/// The file of a route from a private queue.
pub(super) fn route(from: &str, to: &str, acknowledge: &str) -> String {
    let route = format!(
        "[from]\nqueue = 'private$\\{from}'\nacknowledge = '{acknowledge}'\n\
         [to]\nconnector = 'rabbit'\nexchange = ''\nrouting_key = '{to}'\nmax_in_flight = {WINDOW}\n"
    );
    if acknowledge != "confirmed" {
        return route;
    }
    format!("{route}[on_failure]\nrefused = 'exchange:{REFUSED}'\nunroutable = 'exchange:{REFUSED}'\n")
}

pub(super) struct Bridge {
    child: Child,
    pub(super) started: Instant,
    pub(super) address: SocketAddr,
    socket: PathBuf,
    key: PathBuf,
}

impl Bridge {
    pub(super) fn with_route(directory: &Path, uri: &str, route: &str, process: &str) -> Self {
        Self::with_routes(directory, uri, &[("bench", route.to_owned())], process)
    }

    pub(super) fn with_routes(directory: &Path, uri: &str, routes: &[(&str, String)], process: &str) -> Self {
        Self::configure(directory, uri, routes, process);
        Self::run(directory)
    }

    /// Writes the configuration. `process` is added to the main file.
    pub(super) fn configure(directory: &Path, uri: &str, routes: &[(&str, String)], process: &str) {
        Builder::new()
            .name("bench")
            .any_port()
            .settings(process)
            .connector("rabbit", &[uri])
            .table(&link::keys(uri))
            .table("[admin]\nsocket = \"admin.sock\"")
            .table("[log]\nformat = \"json\"")
            .routes(routes)
            .write_to(directory);
    }

    pub(super) fn reload(directory: &Path) {
        let output = command(&["reload"], directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub(super) fn run(directory: &Path) -> Self {
        Self::start(&Program::under_test(), directory)
    }

    /// Starts the bridge that is configured in `directory`, and waits until it listens.
    pub(super) fn start(program: &Program, directory: &Path) -> Self {
        let (started, mut said) = (Instant::now(), Vec::new());
        let mut child = program.command(&["run"], directory).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let address = lines
            .by_ref()
            .map_while(Result::ok)
            .inspect(|line| said.push(line.clone()))
            .find_map(|line| {
                let line: serde_json::Value = serde_json::from_str(&line).ok()?;
                (line["event"] == "listening").then(|| line["address"].as_str().unwrap().parse().unwrap())
            })
            .unwrap_or_else(|| panic!("the bridge does not listen: {said:#?}"));
        std::thread::spawn(move || lines.for_each(drop));
        let [socket, key] = ["admin.sock", "state/qm.pem"].map(|name| directory.join(name));
        Self { child, started, address, socket, key }
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGTERM and waits for the exit.
    pub(super) fn stop(mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        assert!(self.child.wait().unwrap().success());
    }

    /// Returns the public key that senders encrypt with.
    pub(super) fn public_key(&self) -> PublicKey {
        PrivateKey::from_pem(&std::fs::read_to_string(&self.key).unwrap()).unwrap().public().clone()
    }

    pub(super) async fn status(&self) -> Status {
        mqbridge::internals::admin::client::ask_status(&self.socket).await.unwrap()
    }

    pub(super) async fn wait_until_forwarding(&self) {
        loop {
            let report = self.status().await;
            let Some(route) = report.routes.iter().find(|route| route.state != "forwarding") else { return };
            assert!(self.started.elapsed() < TIMEOUT, "{route:?}");
            tokio::time::sleep(self.started.elapsed() / 8).await;
        }
    }

    /// User and system time of its threads. The sum in `stat` counts in steps of 10 ms, which is too coarse.
    pub(super) fn cpu(&self) -> Duration {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let texts = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok());
        texts.map(|text| Duration::from_nanos(text.split(' ').next().unwrap().parse().unwrap())).sum()
    }

    /// Returns the process's memory in MiB.
    pub(super) fn resident(&self) -> f64 {
        self.memory("VmRSS:")
    }

    /// Returns the most memory that the process has had, in MiB.
    pub(super) fn peak_resident(&self) -> f64 {
        self.memory("VmHWM:")
    }

    fn memory(&self, field: &str) -> f64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("it runs");
        line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
    }
}

pub(super) fn command(words: &[&str], directory: &Path) -> Command {
    Program::under_test().command(words, directory)
}

impl Drop for Bridge {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
