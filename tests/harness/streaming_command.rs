//! Helpers that run a streaming command such as `receive` or `tap`, and send messages to it.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use serde_json::Value;

use crate::harness::process::{TIMEOUT, eventually, mqbridge};

pub struct StreamingCommand {
    child: Child,
    /// The first line on standard error, which announces that the command is ready.
    pub greeting: String,
    pub notices: Receiver<String>,
    lines: Arc<Mutex<Vec<String>>>,
    reader: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub struct FinishedCommand {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl StreamingCommand {
    pub fn start(arguments: &[&str]) -> Self {
        let mut follower = Self::unread(arguments);
        follower.read();
        follower
    }

    /// Starts a command without reading its standard output yet.
    pub fn unread(arguments: &[&str]) -> Self {
        Self::writing_to(arguments, Stdio::piped())
    }

    pub fn writing_to(arguments: &[&str], out: Stdio) -> Self {
        let mut child = mqbridge(arguments).stdout(out).stderr(Stdio::piped()).spawn().unwrap();
        let (errors, (notice, notices)) = (BufReader::new(child.stderr.take().unwrap()), channel());
        std::thread::spawn(move || errors.lines().try_for_each(|line| notice.send(line.unwrap() + "\n")));
        let mut follower = Self { child, greeting: String::new(), notices, lines: Arc::default(), reader: None };
        follower.greeting = follower.next_notice();
        follower
    }

    pub fn read(&mut self) {
        let (out, lines) = (BufReader::new(self.child.stdout.take().unwrap()), Arc::clone(&self.lines));
        let read = move || out.lines().for_each(|line| lines.lock().unwrap().push(line.unwrap() + "\n"));
        self.reader = Some(std::thread::spawn(read));
    }

    pub fn lines_read(&self) -> usize {
        self.lines.lock().unwrap().len()
    }

    /// Waits for the next line on standard error.
    pub fn next_notice(&self) -> String {
        self.notices.recv_timeout(TIMEOUT).unwrap()
    }

    pub fn receive(more: &[&str]) -> Self {
        Self::start(&[&["receive", "--listen", "127.0.0.1:0"], more].concat())
    }

    /// Returns the address on which `receive` listens.
    pub fn address(&self) -> SocketAddr {
        let address = self.greeting.strip_prefix("listening at ").unwrap_or_else(|| panic!("{}", self.greeting));
        address.split(' ').next().unwrap().parse().unwrap()
    }

    pub fn interrupt(self) -> FinishedCommand {
        crate::harness::process::signal("INT", self.child.id());
        self.wait()
    }

    pub fn wait(mut self) -> FinishedCommand {
        let code = eventually("the command ends", || self.child.try_wait().unwrap()).code();
        let err = self.notices.iter().collect();
        if let Some(reader) = self.reader.take() {
            reader.join().unwrap();
        }
        let out = self.lines.lock().unwrap().concat();
        FinishedCommand { code, out, err }
    }
}

impl Drop for StreamingCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl FinishedCommand {
    /// Asserts that the command succeeded, and parses its output as JSON lines.
    pub fn objects(&self) -> Vec<Value> {
        assert_eq!(self.code, Some(0), "{}", self.err);
        self.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

pub fn run(arguments: &[&str], input: &[u8]) -> FinishedCommand {
    let mut command = mqbridge(arguments);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // Ignore write errors, because a command that fails early does not read its input.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    FinishedCommand { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

pub fn done(arguments: &[&str]) -> String {
    let ended = run(arguments, b"");
    assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.err);
    ended.out
}

pub const ORDERS: &str = r"DIRECT=OS:bridge01\private$\orders";

pub fn send(address: SocketAddr, to: &str, more: &[&str]) -> String {
    done(&[&["send", "--host", &address.to_string(), "--to", to, "--timeout", "2m"], more].concat())
}

/// Returns the path of a key file from the test vectors.
pub fn key_file(name: &str) -> String {
    format!("{}/tests/fixtures/vectors/keys/{name}", test_support::root().display())
}

/// Returns the argument for `send --sign`.
pub fn signer() -> String {
    format!("{},{}", key_file("user-a-1024.pem"), key_file("user-a-1024-internal.der"))
}
