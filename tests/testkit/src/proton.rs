use std::fs;
use std::io::{self, BufRead, BufReader, Write};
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
};

const PACKAGE: &str = "proton_broker";

macro_rules! modules {
    ($($name:literal),*) => { &[$((concat!($name, ".py"), include_str!(concat!("proton_broker/", $name, ".py")))),*] };
}

/// The name and text of each file of the Python package.
const MODULES: &[(&str, &str)] = modules![
    "__init__",
    "__main__",
    "activemq",
    "artemis",
    "broker",
    "client",
    "codec",
    "generic",
    "ibm_mq",
    "nodes",
    "sasl",
    "service_bus",
    "service_bus_messages",
    "service_bus_tokens"
];

/// The broker that a [`ProtonBroker`] imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BrokerProfile {
    /// A broker that does not identify itself and has no rules of its own.
    Generic,
    /// Azure Service Bus.
    ServiceBus,
    /// `ActiveMQ` Artemis.
    Artemis,
    /// `ActiveMQ` Classic.
    ActiveMq,
    /// The AMQP channel of IBM MQ.
    IbmMq,
}

impl BrokerProfile {
    fn argument(self) -> &'static str {
        match self {
            Self::Generic => "generic",
            Self::ServiceBus => "service-bus",
            Self::Artemis => "artemis",
            Self::ActiveMq => "activemq",
            Self::IbmMq => "ibm-mq",
        }
    }
}

/// A small AMQP 1.0 broker built on Qpid Proton, with the login `guest`/`guest`. `proton_broker/__init__.py` lists its
/// commands.
#[derive(Debug)]
pub struct ProtonBroker {
    process: Mutex<Child>,
    directory: ScratchDir,
    ports: PortBlock,
    profile: BrokerProfile,
}

impl ProtonBroker {
    /// Installs Proton when it is missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        PROTON.install_if_missing()
    }

    /// Starts a generic broker without queues.
    pub fn running() -> Result<Self, TestkitError> {
        Self::with_profile(BrokerProfile::Generic)
    }

    /// Starts a broker without queues that behaves as `profile` does.
    pub fn with_profile(profile: BrokerProfile) -> Result<Self, TestkitError> {
        Self::install_if_missing()?;
        let (directory, ports) = (ScratchDir::new("proton")?, PortBlock::claim()?);
        write_package(&directory)?;
        let process = Mutex::new(spawn(&directory, ports.port(0), profile)?);
        let broker = Self { process, directory, ports, profile };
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
        self.ask(order).map(drop)
    }

    /// Returns the broker's addresses, queues and counters, as its command `state` describes them.
    pub fn state(&self) -> Result<Value, TestkitError> {
        self.ask(&json!({ "state": true }))
    }

    fn ask(&self, order: &Value) -> Result<Value, TestkitError> {
        let mut process = self.process();
        let Child { stdin: Some(input), stdout: Some(output), .. } = &mut *process else {
            return Err(TestkitError::NotRunning(NAME));
        };
        writeln!(input, "{order}").map_err(TestkitError::running(NAME))?;
        let mut answer = String::new();
        match BufReader::new(output).read_line(&mut answer).map_err(TestkitError::running(NAME))? {
            0 => Err(TestkitError::NotRunning(NAME)),
            _ => serde_json::from_str(&answer).map_err(io::Error::from).map_err(TestkitError::running(NAME)),
        }
    }

    /// Kills the broker and starts a new one, which listens once it has received its first command. Only the record of
    /// [`accepted`](Self::accepted) messages is kept.
    pub fn restart(&self) -> Result<(), TestkitError> {
        let mut process = self.process();
        process.kill().and_then(|()| process.wait()).map_err(TestkitError::running(NAME))?;
        *process = spawn(&self.directory, self.port(), self.profile)?;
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

fn write_package(directory: &ScratchDir) -> Result<(), TestkitError> {
    let package = directory.path().join(PACKAGE);
    fs::create_dir(&package).map_err(TestkitError::file("creating", &package))?;
    for (name, text) in MODULES {
        let path = package.join(name);
        fs::write(&path, text).map_err(TestkitError::file("writing", &path))?;
    }
    Ok(())
}

fn spawn(directory: &ScratchDir, port: u16, profile: BrokerProfile) -> Result<Child, TestkitError> {
    let mut python = Command::new(PYTHON);
    python.args(["-m", PACKAGE, &port.to_string(), profile.argument()]).current_dir(directory.path());
    python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(TestkitError::running(NAME))
}
