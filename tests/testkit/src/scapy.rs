//! Scapy's DCE/RPC server, as an independent judge of the calls of MS-MQRR. Scapy is GPL, so it runs only in a process of
//! its own.

use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};

use crate::install::{Programs, install_once, run_installer};
use crate::process::run;
use crate::scratch::user_root;
use crate::{PortBlock, TestkitError};

const NAME: &str = "Scapy's RPC server";
/// The package has no program of its own.
const PYTHON: Programs = Programs { programs: &["/var/lib/dpkg/info/python3-venv.list"], packages: &["python3-venv"] };
/// Scapy needs `cryptography` for NTLM.
const PACKAGES: [&str; 3] = ["scapy==2.8.0", "scapy-rpc==0.0.8", "cryptography==51.0.1"];
const SCRIPT: &str = include_str!("scapy_server/remote_read.py");

/// A machine whose queues can be read remotely, with an endpoint mapper, on 127.0.0.1. It answers to any machine name in
/// a queue's name.
#[derive(Debug)]
pub struct ScapyServer {
    process: Mutex<Child>,
    ports: PortBlock,
}

impl ScapyServer {
    /// The account that may log in. Scapy accepts its name in any domain.
    pub const USER: &str = r"CORP\mqbridge";
    /// The password of [`USER`](Self::USER).
    pub const PASSWORD: &str = "Sc4py-pässword";

    /// Installs Scapy with pip into a virtual environment, unless an earlier run has done so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        python().map(drop)
    }

    /// Starts a server without queues that demands NTLM and packet privacy.
    pub fn running() -> Result<Self, TestkitError> {
        Self::start(&[Self::USER.rsplit('\\').next().unwrap_or_default(), Self::PASSWORD])
    }

    /// Starts a server without queues for readers that do not log in.
    pub fn anonymous() -> Result<Self, TestkitError> {
        Self::start(&[])
    }

    fn start(login: &[&str]) -> Result<Self, TestkitError> {
        let (mut python, ports) = (Command::new(python()?), PortBlock::claim()?);
        python.args(["-I", "-X", "utf8", "-c", SCRIPT]).args([0, 1].map(|port| ports.port(port).to_string()));
        let process = python.args(login).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let server = Self { process: Mutex::new(process.map_err(TestkitError::running(NAME))?), ports };
        // It reads commands once it listens.
        server.calls()?;
        Ok(server)
    }

    /// Returns the port of the endpoint mapper, which needs no login.
    pub fn mapper_port(&self) -> u16 {
        self.ports.port(0)
    }

    /// Returns the port of the remote read interface.
    pub fn rpc_port(&self) -> u16 {
        self.ports.port(1)
    }

    /// Creates a queue such as `private$\orders`.
    pub fn create_queue(&self, queue: &str) -> Result<(), TestkitError> {
        self.ask(&json!({ "create": queue })).map(drop)
    }

    /// Appends a message, whatever its priority. A reader gets exactly these bytes.
    pub fn push(&self, queue: &str, packet: &[u8]) -> Result<(), TestkitError> {
        self.ask(&json!({ "push": queue, "packet": Base64::encode_string(packet) })).map(drop)
    }

    /// Returns the packets that have not been deleted, locked ones included.
    pub fn remaining(&self, queue: &str) -> Result<Vec<Vec<u8>>, TestkitError> {
        let packets: Vec<String> =
            serde_json::from_value(self.ask(&json!({ "remaining": queue }))?).map_err(invalid)?;
        packets.iter().map(|packet| Base64::decode_vec(packet).map_err(invalid)).collect()
    }

    /// Returns an object for each call so far, as Scapy decoded it: the method's name in `call`, the arguments under
    /// their names in the IDL, the authentication `level`, and the count of `unread` bytes after the last argument.
    pub fn calls(&self) -> Result<Vec<Value>, TestkitError> {
        serde_json::from_value(self.ask(&json!({ "calls": true }))?).map_err(invalid)
    }

    fn ask(&self, command: &Value) -> Result<Value, TestkitError> {
        let mut process = self.process();
        let Child { stdin: Some(input), stdout: Some(output), .. } = &mut *process else {
            return Err(TestkitError::NotRunning(NAME));
        };
        input.write_all(format!("{command}\n").as_bytes()).map_err(TestkitError::running(NAME))?;
        let mut answer = String::new();
        match BufReader::new(output).read_line(&mut answer).map_err(TestkitError::running(NAME))? {
            0 => Err(TestkitError::NotRunning(NAME)),
            _ => serde_json::from_str(&answer).map_err(invalid),
        }
    }

    fn process(&self) -> MutexGuard<'_, Child> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ScapyServer {
    fn drop(&mut self) {
        let mut process = self.process();
        let _ = process.kill().and_then(|()| process.wait());
    }
}

/// Returns a Python that has [`PACKAGES`].
fn python() -> Result<PathBuf, TestkitError> {
    // Debian's Python cannot create a virtual environment without a further package.
    if run(Command::new("python3").args(["-c", "import ensurepip"])).is_err() {
        PYTHON.install_if_missing()?;
    }
    let environment = user_root()?.join(PACKAGES.join("+").replace("==", "-"));
    let python = environment.join("bin/python");
    install_once(&environment, |environment| {
        run_installer(Command::new("python3").args(["-m", "venv"]).arg(environment))?;
        let mut pip = Command::new(&python);
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--only-binary", ":all:"]);
        run_installer(pip.args(PACKAGES))
    })?;
    Ok(python)
}

fn invalid(error: impl std::fmt::Display) -> TestkitError {
    TestkitError::running(NAME)(io::Error::other(format!("invalid reply: {error}")))
}
