//! A command that keeps printing, and `send` to feed it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::thread::JoinHandle;

use serde_json::Value;

use crate::process::{eventually, mqbridge};

pub(crate) struct Follower {
    pub(crate) child: Child,
    /// The first line on standard error, which says that the command is ready.
    pub(crate) greeting: String,
    errors: BufReader<ChildStderr>,
    reader: Option<JoinHandle<String>>,
}

#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Follower {
    pub(crate) fn start(arguments: &[&str]) -> Self {
        let mut follower = Self::unread(arguments);
        follower.read();
        follower
    }

    /// Its standard output is a pipe that is not read yet.
    pub(crate) fn unread(arguments: &[&str]) -> Self {
        let mut child = mqbridge(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (mut errors, mut greeting) = (BufReader::new(child.stderr.take().unwrap()), String::new());
        errors.read_line(&mut greeting).unwrap();
        Self { child, greeting, errors, reader: None }
    }

    pub(crate) fn read(&mut self) {
        let out = self.child.stdout.take().unwrap();
        self.reader = Some(std::thread::spawn(|| std::io::read_to_string(out).unwrap()));
    }

    pub(crate) fn receive(more: &[&str]) -> Self {
        Self::start(&[&["receive", "--listen", "127.0.0.1:0"], more].concat())
    }

    /// Where `receive` listens.
    pub(crate) fn address(&self) -> SocketAddr {
        let address = self.greeting.strip_prefix("listening at ").unwrap_or_else(|| panic!("{}", self.greeting));
        address.split(' ').next().unwrap().parse().unwrap()
    }

    pub(crate) fn interrupt(self) -> Ended {
        assert!(Command::new("kill").args(["-INT", &self.child.id().to_string()]).status().unwrap().success());
        self.wait()
    }

    pub(crate) fn wait(mut self) -> Ended {
        let code = eventually("the command ends", || self.child.try_wait().unwrap()).code();
        let mut err = String::new();
        self.errors.read_to_string(&mut err).unwrap();
        Ended { code, out: self.reader.take().map(|reader| reader.join().unwrap()).unwrap_or_default(), err }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    /// The objects of a command that has succeeded.
    pub(crate) fn objects(&self) -> Vec<Value> {
        assert_eq!(self.code, Some(0), "{}", self.err);
        self.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

pub(crate) fn run(arguments: &[&str], input: &[u8]) -> Ended {
    let mut command = mqbridge(arguments);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A command that fails early does not read it.
    let _ = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Ended { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

pub(crate) fn done(arguments: &[&str]) -> String {
    let ended = run(arguments, b"");
    assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.err);
    ended.out
}

pub(crate) const ORDERS: &str = r"DIRECT=OS:bridge01\private$\orders";

pub(crate) fn send(address: SocketAddr, to: &str, more: &[&str]) -> String {
    done(&[&["send", "--host", &address.to_string(), "--to", to, "--timeout", "2m"], more].concat())
}

/// A file of the test vectors.
pub(crate) fn key_file(name: &str) -> String {
    format!("{}/tests/fixtures/vectors/keys/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// The value of `send --sign`.
pub(crate) fn signer() -> String {
    format!("{},{}", key_file("user-a-1024.pem"), key_file("user-a-1024-internal.der"))
}
