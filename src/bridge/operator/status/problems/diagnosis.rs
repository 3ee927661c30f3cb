//! Chooses the words of a fault for an audience. The fault itself is made where it occurs.

use connector_api::{Description, Fault, FaultKind};

use super::Audience;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Diagnosis {
    pub(super) cause: String,
    /// Replaces the usual effect on messages.
    pub(super) effect: Option<String>,
    pub(super) remedy: String,
    /// The whole error.
    pub(super) reason: String,
}

impl Diagnosis {
    pub(super) fn of(fault: &Fault, audience: Audience) -> Self {
        let Description { cause, effect, remedy, reason, .. } = audience.describe(fault).clone();
        let general = match fault.kind() {
            FaultKind::Connection => "check the broker and the network; the bridge reconnects by itself",
            FaultKind::Login | FaultKind::Permission => "check the login and its permissions",
            FaultKind::Disk => "check the disk of state_dir",
            FaultKind::Machine | FaultKind::Destination => {
                "check the machine, its Message Queuing service and TCP port 1801"
            }
            _ => "run mqbridge check --online, and read the log of the broker or machine concerned",
        };
        Self { cause, effect, remedy: remedy.unwrap_or_else(|| general.to_owned()), reason }
    }
}
