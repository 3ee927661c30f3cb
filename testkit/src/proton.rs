use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};

use crate::install::Programs;
use crate::{PortBlock, ScratchDir, TestkitError};

const NAME: &str = "the Proton broker";
const PYTHON: &str = "/usr/bin/python3";
const PROTON: Programs = Programs {
    programs: &[PYTHON, "/usr/lib/python3/dist-packages/proton/__init__.py"],
    packages: &["python3-qpid-proton"],
    instead: "",
};

/// A small AMQP 1.0 broker built on Qpid Proton, with the login `guest`/`guest`. `proton_broker.py` lists its commands.
#[derive(Debug)]
pub struct ProtonBroker {
    process: Mutex<Child>,
    directory: ScratchDir,
    ports: PortBlock,
}

impl ProtonBroker {
    /// Installs Proton when it is missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROTON.install_if_missing()
    }

    /// Starts a broker without queues.
    pub fn running() -> Result<Self, TestkitError> {
        Self::install_if_missing()?;
        let (directory, ports) = (ScratchDir::new("proton")?, PortBlock::claim()?);
        let broker = Self { process: Mutex::new(spawn(&directory, ports.port(0))?), directory, ports };
        broker.order(&json!({}))?;
        Ok(broker)
    }

    /// Returns the broker's port on loopback.
    pub fn port(&self) -> u16 {
        self.ports.port(0)
    }

    /// Returns the broker's URI, with credentials.
    pub fn uri(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}", self.port())
    }

    /// Sends a command to the broker, and waits until it has been executed.
    pub fn order(&self, order: &Value) -> Result<(), TestkitError> {
        let mut process = self.process();
        let Child { stdin: Some(input), stdout: Some(output), .. } = &mut *process else {
            return Err(TestkitError::NotRunning(NAME));
        };
        writeln!(input, "{order}").map_err(TestkitError::running(NAME))?;
        match BufReader::new(output).read_line(&mut String::new()).map_err(TestkitError::running(NAME))? {
            0 => Err(TestkitError::NotRunning(NAME)),
            _ => Ok(()),
        }
    }

    /// Kills the broker and starts a new one, which listens once it has received its first command. Only the record of
    /// [`accepted`](Self::accepted) messages is kept.
    pub fn restart(&self) -> Result<(), TestkitError> {
        let mut process = self.process();
        process.kill().and_then(|()| process.wait()).map_err(TestkitError::running(NAME))?;
        *process = spawn(&self.directory, self.port())?;
        Ok(())
    }

    /// Returns the messages that the broker has accepted, as Proton decoded them.
    pub fn accepted(&self) -> Result<Vec<Value>, TestkitError> {
        let path = self.directory.path().join("journal");
        let journal = fs::read_to_string(&path).map_err(TestkitError::file("reading", &path))?;
        // The last line may still be incomplete.
        Ok(journal.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }

    fn process(&self) -> MutexGuard<'_, Child> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for ProtonBroker {
    fn drop(&mut self) {
        let mut process = self.process();
        let _ = process.kill().and_then(|()| process.wait());
    }
}

fn spawn(directory: &ScratchDir, port: u16) -> Result<Child, TestkitError> {
    let mut python = Command::new(PYTHON);
    python.args(["-c", include_str!("proton_broker.py"), &port.to_string()]).current_dir(directory.path());
    python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(TestkitError::running(NAME))
}
