//! `[machines.NAME]`: the Windows machines whose queues are pulled.

use std::path::PathBuf;
use std::time::Duration;

use super::PasswordSource;
use crate::mqqb::wire::DirectName;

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
}

impl PullSource {
    /// Returns the queue with its machine's section name, such as `win01\private$\orders`.
    pub(crate) fn origin(&self) -> String {
        format!("{}\\{}", self.machine.name, self.queue.queue)
    }
}
