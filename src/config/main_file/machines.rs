//! `[machines.NAME]`: the Windows machines whose queues are pulled.

pub(in crate::config) mod login;
pub(crate) mod queue;
pub(in crate::config) mod section;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use msmq::wire::{DirectName, FormatName, QueuePath};

use super::directory::PasswordSource;
use crate::config::reading::values::Time;

/// The prefix of a pulling route's queue in the store.
pub(crate) const PULL_PREFIX: &str = "pull:";

/// The port of the endpoint mapper on Windows.
pub(crate) const MAPPER_PORT: u16 = 135;

/// A Windows machine that routes pull from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MachineConfig {
    /// The name of its section.
    pub(crate) name: String,
    pub(crate) host: String,
    /// The port of MSMQ's RPC service; `None` to ask the endpoint mapper.
    pub(crate) port: Option<u16>,
    pub(crate) mapper_port: u16,
    /// How long a call may go without a byte of its answer.
    pub(crate) call_timeout: Duration,
    pub(crate) login: MachineLogin,
}

/// `login`: how the bridge authenticates to a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MachineLogin {
    /// Anonymous and unencrypted.
    None,
    Ntlm {
        account: Account,
        password: PasswordSource,
    },
    Kerberos {
        account: Account,
        keytab: PathBuf,
    },
}

/// `user`, as `DOMAIN\name`, `name@domain` or `name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Account(pub(crate) String);

/// The part of a pulling route's `[from]` that `MsmqSource` has no field for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PullSource {
    pub(crate) machine: MachineConfig,
    /// The name under which the queue is opened.
    pub(crate) queue: DirectName,
    /// Whether other readers are locked out.
    pub(crate) exclusive: bool,
    /// Maximum number of messages locked at once.
    pub(crate) prefetch: u16,
    /// `from.transactional`, which is only for the addresses of frameworks.
    pub(crate) is_transactional: Option<bool>,
}

impl PullSource {
    /// Returns the queue with its machine's section name, such as `win01\private$\orders`.
    pub(crate) fn origin(&self) -> String {
        format!("{}\\{}", self.machine.name, self.queue.queue)
    }

    /// Returns the route's queue in the bridge, such as `pull:win01\private$\orders`.
    pub(crate) fn queue_name(&self) -> String {
        local_queue_of(&self.origin())
    }

    /// Returns the same machine with another queue, which is written as in `from.queue`.
    pub(crate) fn with_queue(&self, text: &str) -> Result<Self, queue::PulledQueueError> {
        let parsed = queue::parse(text, &self.machine, |_| false)?;
        // The route's own name may be the only one that Windows knows itself by.
        let is_whole = text.parse::<FormatName>().is_ok();
        let queue = if is_whole { parsed } else { DirectName { queue: parsed.queue, ..self.queue.clone() } };
        Ok(Self { queue, ..self.clone() })
    }

    /// Returns whether `address` is a name or address of the queue's machine.
    pub(crate) fn is_on(&self, address: &str) -> bool {
        self.machine.is_called(address) || queue::is_same_host(address, &self.queue.address)
    }

    /// Returns whether a sender's direct name refers to the pulled queue.
    pub(crate) fn is_named(&self, name: &DirectName) -> bool {
        self.is_on(&name.address)
            && crate::config::names::queue_name::folded(&name.queue)
                == crate::config::names::queue_name::folded(&self.queue.queue)
    }
}

/// Returns the bridge's queue for messages that are pulled from `origin`. A backslash replaces the semicolon of a suffix,
/// because on the bridge a semicolon leads to that queue's own journal or sub-queue.
pub(crate) fn local_queue_of(origin: &str) -> String {
    format!("{PULL_PREFIX}{}", origin.replace(';', "\\"))
}

/// Splits what [`PullSource::origin`] returns into the machine's section and the queue.
pub(crate) fn split_origin(origin: &str) -> Option<(&str, QueuePath)> {
    let (machine, queue) = origin.split_once('\\')?;
    Some((machine, queue.parse().ok()?))
}

/// Describes the machine for `mqbridge check`, without secrets.
impl fmt::Display for MachineConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{}, port {port}", self.host)?,
            None => write!(f, "{}, endpoint mapper on port {}", self.host, self.mapper_port)?,
        }
        match &self.login {
            MachineLogin::None => f.write_str(", anonymous and unencrypted")?,
            MachineLogin::Ntlm { account, .. } => write!(f, ", as {} with NTLM", account.0)?,
            MachineLogin::Kerberos { account, keytab } => {
                write!(f, ", as {} with Kerberos and the keys in {}", account.0, keytab.display())?;
            }
        }
        write!(f, ", call timeout {}", Time(self.call_timeout))
    }
}
