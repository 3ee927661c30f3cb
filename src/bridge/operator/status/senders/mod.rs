//! The list of senders, as `status --senders`, the page and the metrics show it.

pub(super) mod upkeep;

use std::collections::BTreeMap;
use std::net::IpAddr;

use msmq::wire::{Guid, Sid};
use serde::{Deserialize, Serialize};

use super::BridgeView;
use crate::bridge::services::senders::Sender;
use crate::telemetry::naming::Namer;
use crate::text::timestamp;

/// The most names that get a metric and a summary.
const MAX_NAMED: usize = 1000;

/// The answer of `status --senders --json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SenderList {
    /// The machines, beginning with the one that has been silent longest. Those without an accepted message come last.
    pub senders: Vec<SenderStatus>,
}

/// One machine in the list of senders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SenderStatus {
    /// Its name in the directory or in `[addresses]`.
    pub name: Option<String>,
    /// The address from which it has last sent.
    pub address: Option<IpAddr>,
    /// Its queue manager's GUID.
    pub source_machine: Option<String>,
    /// When its last message was accepted (RFC 3339).
    pub last_message_at: Option<String>,
    /// The seconds since then.
    pub silent_seconds: Option<u64>,
    /// Its messages that a route has accepted since the start.
    pub accepted_messages: u64,
    /// Its messages that have failed since the start, on arrival or later.
    pub failed_messages: u64,
    /// The routes that it has used.
    pub routes: Vec<String>,
    /// The SID of the user who has last signed with a registered certificate.
    pub sender_id: Option<String>,
    /// That user's name.
    pub sender_name: Option<String>,
    /// The MD5 digest of the last certificate, by which the directory lists it.
    pub certificate: Option<String>,
}

/// The totals of the machines that have one name, which can be several behind one address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NamedSender {
    pub(crate) name: String,
    /// In Unix seconds.
    pub(crate) last_message: Option<u64>,
    pub(crate) accepted: u64,
    pub(crate) failed: u64,
    pub(crate) source: NameSource,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NameSource {
    /// A machine with this name is in the list.
    #[default]
    Listed,
    /// It is known only from the configuration. The directory file also has its GUID.
    Configured(Option<Guid>),
}

impl BridgeView {
    /// Returns the list of senders, with the configured machines that have sent nothing.
    pub fn senders(&self) -> SenderList {
        let (names, now) = (&self.services.senders.names, self.clock.unix_now());
        let mut machines = self.services.senders.all();
        machines.sort_unstable_by_key(|(machine, it)| (it.last_message.is_none(), it.last_message, *machine));
        let row = |(machine, sender): &(Guid, Sender)| {
            let signer = sender.details.signer.as_ref();
            let user = signer.and_then(|signer| signer.user.as_ref());
            SenderStatus {
                name: names.of_sender(*machine, sender),
                address: sender.address,
                source_machine: Some(machine.to_string()),
                last_message_at: sender.last_message.and_then(timestamp),
                silent_seconds: sender.last_message.map(|last| now.saturating_sub(last)),
                accepted_messages: sender.accepted,
                failed_messages: sender.failed,
                routes: sender.details.routes.clone(),
                sender_id: user.map(Sid::to_string),
                sender_name: user.and_then(|user| names.of_user(user)),
                certificate: signer.map(|signer| signer.certificate.to_string()),
            }
        };
        let unheard = self.by_name(&machines).into_iter().filter_map(|named| {
            let NameSource::Configured(machine) = named.source else { return None };
            let source_machine = machine.map(|machine| machine.to_string());
            Some(SenderStatus { name: Some(named.name), source_machine, ..SenderStatus::default() })
        });
        SenderList { senders: machines.iter().map(row).chain(unheard).collect() }
    }

    pub(super) fn named_senders(&self) -> Vec<NamedSender> {
        self.by_name(&self.services.senders.all())
    }

    /// Returns the first [`MAX_NAMED`] names in alphabetical order, but those with an accepted message before the others.
    fn by_name(&self, machines: &[(Guid, Sender)]) -> Vec<NamedSender> {
        let names = &self.services.senders.names;
        let mut all = BTreeMap::new();
        for (name, machine) in names.configured(MAX_NAMED) {
            all.entry(name.to_lowercase()).or_insert(NamedSender {
                name,
                source: NameSource::Configured(machine),
                ..NamedSender::default()
            });
        }
        for (machine, sender) in machines {
            let Some(name) = names.of_sender(*machine, sender) else { continue };
            let named = all.entry(name.to_lowercase()).or_insert(NamedSender { name, ..NamedSender::default() });
            (named.last_message, named.source) = (named.last_message.max(sender.last_message), NameSource::Listed);
            named.accepted += sender.accepted;
            named.failed += sender.failed;
        }
        let mut all: Vec<_> = all.into_values().collect();
        all.sort_by_key(|named| named.last_message.is_none());
        all.truncate(MAX_NAMED);
        all
    }
}

impl Namer for BridgeView {
    fn machine(&self, machine: Guid, address: Option<IpAddr>) -> Option<String> {
        self.services.senders.name_of(machine, address)
    }

    fn user(&self, sid: &Sid) -> Option<String> {
        self.services.senders.names.of_user(sid)
    }
}
