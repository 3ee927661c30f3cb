//! Runs the real process in a temporary directory, with an unreachable broker.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Instant;

use super::TIMEOUT;
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, route};
use crate::harness::setup::Setup;

/// A bridge that logs at debug level, and gets only those of systemd's variables that the test sets.
pub(crate) struct SystemdService(Setup);

impl SystemdService {
    /// Creates a service with one route and these additional `[queue_manager]` keys.
    pub(crate) fn new(process: &str) -> Self {
        let setup = Setup::with_broker(NO_BROKER, process, &[("orders", &route("orders", "orders", "x", "", ""))]);
        setup.edit("\"info\"", "\"debug\"");
        Self(setup)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn start(&self, environment: &[(&str, &str)]) -> BridgeProcess {
        let mut command = mqbridge(&["run", "--config", self.0.config().to_str().unwrap()]);
        for name in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "JOURNAL_STREAM"] {
            command.env_remove(name);
        }
        command.envs(environment.iter().copied());
        BridgeProcess::spawn(command)
    }
}

pub(crate) fn is_renewal(word: &[String]) -> bool {
    matches!(word, [line] if line.starts_with("STATUS="))
}

/// A mock systemd notification socket.
pub(crate) struct MockSystemd(pub(crate) UnixDatagram);

impl MockSystemd {
    /// Receives the next notification, split into lines.
    pub(crate) fn word(&self) -> Vec<String> {
        self.next().expect("a word")
    }

    /// Receives the next notification, skipping the periodic status updates for `systemctl status`.
    pub(crate) fn news(&self) -> Vec<String> {
        loop {
            let word = self.word();
            if !is_renewal(&word) {
                return word;
            }
        }
    }

    /// Returns all pending notifications without blocking.
    pub(crate) fn rest(&self) -> Vec<Vec<String>> {
        self.0.set_nonblocking(true).unwrap();
        let words = std::iter::from_fn(|| self.next().ok()).collect();
        self.0.set_nonblocking(false).unwrap();
        words
    }

    fn next(&self) -> std::io::Result<Vec<String>> {
        let mut bytes = [0; 4096];
        let length = test_support::wait::retry_interrupted(|| self.0.recv(&mut bytes))?;
        let text = String::from_utf8(bytes[..length].to_vec()).unwrap();
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Receives notifications up to and including the first one that contains `line`.
    pub(crate) fn words_until(&self, line: &str) -> Vec<Vec<String>> {
        let mut words = Vec::new();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            assert!(Instant::now() < deadline, "no {line}: {words:?}");
            let word = self.word();
            let is_it = word.iter().any(|found| found == line);
            words.push(word);
            if is_it {
                return words;
            }
        }
    }
}
