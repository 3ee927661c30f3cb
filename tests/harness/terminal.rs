//! Runs commands with standard output and standard error combined, as a user sees them.

use std::io::{Read, Seek};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use crate::harness::process::{TIMEOUT, mqbridge};
use crate::harness::setup::Setup;

/// A running command with captured output. It is killed on drop.
pub struct CapturedCommand {
    child: Child,
    screen: NamedTempFile,
}

impl CapturedCommand {
    pub fn start(command: &mut Command) -> Self {
        let screen = tempfile::Builder::new().append(true).tempfile().unwrap();
        let output = || screen.as_file().try_clone().unwrap();
        let child = command.stdin(Stdio::null()).stdout(output()).stderr(output()).spawn().unwrap();
        Self { child, screen }
    }

    pub fn text(&self) -> String {
        let (mut file, mut bytes) = (self.screen.reopen().unwrap(), Vec::new());
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub fn wait_for(&mut self, wanted: &str) {
        self.wait_until(wanted, |terminal| {
            let has_ended = terminal.status().is_some();
            let is_there = terminal.text().contains(wanted);
            assert!(is_there || !has_ended, "it ended without {wanted:?}:\n{}", terminal.text());
            is_there.then_some(())
        });
    }

    /// Returns the exit status, or `None` while the command is running.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    pub fn wait(&mut self) -> ExitStatus {
        self.wait_until("its end", Self::status)
    }

    /// Sends SIGINT, like Ctrl-C, and waits for the command to exit.
    pub fn interrupt(&mut self) -> ExitStatus {
        if self.status().is_none() {
            crate::harness::process::signal("INT", self.child.id());
        }
        self.wait()
    }

    fn wait_until<T>(&mut self, what: &str, mut look: impl FnMut(&mut Self) -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(found) = look(self) {
                return found;
            }
            assert!(Instant::now() < deadline, "not in {TIMEOUT:?}: {what}\n{}", self.text());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for CapturedCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a command to completion. Returns its exit code and output.
pub fn finish(command: &mut Command) -> (i32, String) {
    let mut terminal = CapturedCommand::start(command);
    (terminal.wait().code().unwrap(), terminal.text())
}

/// Runs a command with the setup's configuration; it must succeed.
pub fn operate(setup: &Setup, arguments: &[&str]) -> String {
    let (code, text) = finish(mqbridge(arguments).arg("--config").arg(setup.config()));
    assert_eq!(code, 0, "{arguments:?}: {text}");
    text
}

/// Starts `mqbridge receive` on a loopback port.
pub fn receiver(port: u16) -> CapturedCommand {
    let mut terminal = CapturedCommand::start(&mut mqbridge(&["receive", "--listen", &format!("127.0.0.1:{port}")]));
    terminal.wait_for("listening");
    terminal
}

/// Sends a message with this label to a private queue of the bridge.
pub fn send(port: u16, queue: &str, label: &str) {
    let to = format!(r"DIRECT=TCP:127.0.0.1\private$\{queue}");
    let (code, text) = finish(&mut mqbridge(&["send", "--port", &port.to_string(), "--to", &to, "--label", label]));
    assert_eq!(code, 0, "{text}");
}

/// Returns the words of a command's output with single spaces, whatever its columns and line breaks.
pub fn words(output: &str) -> String {
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}
