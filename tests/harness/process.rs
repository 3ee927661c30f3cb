//! Runs the bridge as a child process, and reads its log.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::Value;
pub use test_support::wait::TIMEOUT;

use crate::harness::setup::Setup;

/// A broker URI at which nothing listens.
pub const NO_BROKER: &str = "amqp://guest:guest@127.0.0.1:1/%2f";

/// Settings for a bridge that sends to other machines: a file directory and short retry intervals.
pub const RETURNING: &str = "retry_interval = \"100ms\"\nretry_interval_max = \"1s\"\n[directory]\nkind = \"file\"";

/// Returns a route from an AMQP queue to a format name, with extra keys for `[from]` and `[to]`.
pub fn return_route(queue: &str, destination: &str, from: &str, to: &str) -> String {
    format!("[from]\nconnector = \"rabbit\"\nqueue = \"{queue}\"\n{from}\n[to]\nqueue = '{destination}'\n{to}\n")
}

/// Returns a route from `private$\name` to an exchange, with extra keys for `[from]` and `[to]`.
pub fn route(name: &str, exchange: &str, routing_key: &str, from: &str, to: &str) -> String {
    format!(
        r#"
[from]
queue = 'private$\{name}'
{from}

[to]
connector = "rabbit"
exchange = "{exchange}"
routing_key = "{routing_key}"
{to}
"#
    )
}

/// Returns the path of the program under test, which cargo passes to integration tests.
pub fn program() -> PathBuf {
    std::env::var_os("CARGO_BIN_EXE_mqbridge").expect("run this test through `cargo test`").into()
}

pub fn mqbridge(arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command.args(arguments).stdin(Stdio::null());
    command
}

/// Sends a signal, such as `INT`. It uses the shell's `kill`, because a minimal system has no program of that name.
pub fn signal(name: &str, pid: u32) {
    assert!(Command::new("sh").args(["-c", "kill -$0 $1", name, &pid.to_string()]).status().unwrap().success());
}

pub struct BridgeProcess {
    child: Child,
    log: Arc<CapturedLog>,
    follower: Option<JoinHandle<()>>,
    pub address: SocketAddr,
}

#[derive(Default)]
struct CapturedLog {
    lines: Mutex<Vec<Value>>,
    news: Condvar,
}

impl BridgeProcess {
    pub fn start(config: &Path) -> Self {
        Self::follow(mqbridge(&["run", "--config", config.to_str().unwrap()]))
    }

    /// Like [`BridgeProcess::start`], with a limit on open files.
    pub fn start_with_open_files(config: &Path, limit: u32) -> Self {
        let mut command = Command::new("sh");
        let run = format!("ulimit -n {limit} && exec \"$0\" run --config \"$1\"");
        command.args(["-c", &run]).arg(program()).arg(config).stdin(Stdio::null());
        Self::follow(command)
    }

    /// Runs a bridge that logs JSON, and waits until it listens.
    pub fn follow(command: Command) -> Self {
        let mut bridge = Self::spawn(command);
        let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "tcp");
        bridge.address = listening["address"].as_str().unwrap().parse().unwrap();
        bridge
    }

    /// Starts the process without waiting for it, so `address` is not set.
    pub fn spawn(mut command: Command) -> Self {
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let log = Arc::new(CapturedLog::default());
        let stderr = child.stderr.take().unwrap();
        let followed = Arc::clone(&log);
        let follower = std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                if std::env::var_os("MQBRIDGE_TEST_LOG").is_some() {
                    eprintln!("bridge: {line}");
                }
                let value = serde_json::from_str(&line).unwrap_or_else(|_| serde_json::json!({ "not_json": line }));
                followed.lines.lock().unwrap().push(value);
                followed.news.notify_all();
            }
        });
        Self { child, log, follower: Some(follower), address: SocketAddr::from(([127, 0, 0, 1], 0)) }
    }

    /// Waits for a log line that matches `wanted`.
    pub fn wait_for(&self, wanted: impl Fn(&Value) -> bool) -> Value {
        self.wait_for_count(1, wanted).pop().unwrap()
    }

    pub fn wait_for_event(&self, event: &str) -> Value {
        self.wait_for_events(event, 1).remove(0)
    }

    pub fn wait_for_events(&self, event: &str, count: usize) -> Vec<Value> {
        self.wait_for_count(count, |line| line["event"] == event)
    }

    /// Returns how often the event has been logged so far.
    pub fn count(&self, event: &str) -> usize {
        self.log().iter().filter(|line| line["event"] == event).count()
    }

    /// Waits until `count` matching lines have been logged.
    pub fn wait_for_count(&self, count: usize, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        let deadline = Instant::now() + TIMEOUT;
        let mut lines = self.log.lines.lock().unwrap();
        loop {
            let found: Vec<_> = lines.iter().filter(|line| wanted(line)).cloned().collect();
            if found.len() >= count {
                return found;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "{} of {count} lines came", found.len());
            lines = self.log.news.wait_timeout(lines, left.min(Duration::from_millis(200))).unwrap().0;
        }
    }

    /// Waits until `count` matching lines have been logged, and asserts that there are no more.
    pub fn wait_for_exactly(&self, count: usize, wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        let found = self.wait_for_count(count, wanted);
        assert_eq!(found.len(), count, "{found:#?}");
        found
    }

    /// Returns the log so far. Logging is asynchronous, so the log is complete only after the process has exited.
    pub fn log(&self) -> Vec<Value> {
        self.log.lines.lock().unwrap().clone()
    }

    /// Resident heap and stacks, in bytes. The program's code is left out: the kernel maps its pages on first use and
    /// drops them at will.
    pub fn memory(&self) -> u64 {
        self.memory_figure("RssAnon:")
    }

    /// The highest resident memory so far, in bytes.
    pub fn peak_memory(&self) -> u64 {
        self.memory_figure("VmHWM:")
    }

    fn memory_figure(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("it runs");
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(mut self) -> ExitStatus {
        self.signal("TERM");
        self.wait()
    }

    /// Waits for the first line with this event that contains all of the words.
    pub fn wait_for_words(&self, event: &str, words: &[&str]) -> Value {
        let has_words = |text: String| words.iter().all(|word| text.contains(word));
        self.wait_for_count(1, |line| line["event"] == event && has_words(line.to_string())).remove(0)
    }

    /// Pauses the process with SIGSTOP, and waits until all of its threads have stopped.
    pub fn freeze(&self) {
        testkit::freeze(self.pid()).unwrap();
    }

    pub fn signal(&self, name: &str) {
        signal(name, self.pid());
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until the process has exited and its whole log has been read.
    pub fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                if let Some(follower) = self.follower.take() {
                    follower.join().unwrap();
                }
                return status;
            }
            assert!(Instant::now() < deadline, "the bridge does not end");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for BridgeProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            // A failed wait for the log has poisoned the lock.
            let lines = self.log.lines.lock().unwrap_or_else(PoisonError::into_inner);
            eprintln!("the end of the log of bridge {}:\n{}", self.pid(), show(&lines));
        }
    }
}

/// Runs `mqbridge status --json` and returns the parsed output.
pub fn status(setup: &Setup) -> Value {
    let output = mqbridge(&["status", "--json", "--config", setup.config().to_str().unwrap()]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Polls until `ask` returns a value. Panics after the timeout.
pub fn eventually<T>(what: &str, ask: impl FnMut() -> Option<T>) -> T {
    eventually_within(TIMEOUT, what, ask)
}

/// Polls until the condition holds. Panics after the timeout.
pub fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    eventually(what, || is_so().then_some(()));
}

/// Like [`eventually`], with another timeout.
pub fn eventually_within<T>(patience: Duration, what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + patience;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not in {patience:?}: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn show(lines: &[Value]) -> String {
    lines.iter().skip(lines.len().saturating_sub(30)).map(Value::to_string).collect::<Vec<_>>().join("\n")
}
