//! `[foreign_computers.NAME]`: computers that the bridge represents. Each has its own name, GUID, queues and public
//! key, and its private key stays with the consumer.

use std::collections::BTreeMap;
use std::path::PathBuf;

use msmq::wire::{FormatName, Guid};

use super::process::QueueManagerConfig;
use crate::config::names::queue_name::is_with_domain;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::Section;
use crate::text::Quoted;

/// Maximum length of a computer account's name.
const MAX_NAME: usize = 15;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ForeignComputer {
    /// The computer name, in lower case.
    pub(crate) name: String,
    /// The configured GUID. If `None`, the directory's GUID and [`Self::guid_at`] apply.
    pub(crate) guid: Option<Guid>,
    /// The key that `directory register` publishes.
    pub(crate) public_key_file: Option<PathBuf>,
}

/// The foreign computers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ForeignComputers {
    by_name: BTreeMap<String, ForeignComputer>,
}

impl ForeignComputer {
    /// Returns the configured GUID, or else one derived from the name and the bridge's GUID `own`.
    pub(crate) fn guid_at(&self, own: Guid) -> Guid {
        self.guid.unwrap_or_else(|| Guid::derived(own, &format!("computer {}", self.name)))
    }

    /// Returns an error message if the configured GUID differs from `registered`, the one in the directory.
    pub(crate) fn guid_conflict(&self, registered: Guid) -> Option<String> {
        let (name, configured) = (&self.name, self.guid.filter(|guid| *guid != registered)?);
        Some(format!(
            "the directory has {name} as {registered} and [foreign_computers.{name}] as {configured}, so the bridge refuses \
             its senders; remove guid there and reload"
        ))
    }

    /// Returns the queue manager settings that senders see for this computer. Its DNS name is in the bridge's domain.
    pub(in crate::config) fn as_queue_manager(&self, bridge: &QueueManagerConfig) -> QueueManagerConfig {
        let short = bridge.name.split('.').next().unwrap_or_default();
        let mut names = bridge.accept_as.iter().chain([&bridge.name]);
        let domain = names.find(|name| is_with_domain(name, short)).and_then(|name| name.get(short.len()..));
        let accept_as = domain.map(|domain| format!("{}{domain}", self.name)).into_iter().collect();
        QueueManagerConfig { name: self.name.clone(), accept_as, ..bridge.clone() }
    }
}

impl ForeignComputers {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &ForeignComputer> {
        self.by_name.values()
    }

    /// Finds the computer with a host name, with or without a domain.
    pub(in crate::config) fn named(&self, host: &str) -> Option<&ForeignComputer> {
        self.by_name.get(&host.split('.').next()?.to_lowercase())
    }

    /// Finds the computer that a destination unambiguously refers to. A name with a domain may be another machine's.
    pub(in crate::config) fn of_queue(&self, name: &FormatName) -> Option<&ForeignComputer> {
        match name {
            FormatName::Direct(direct) => self.by_name.get(&direct.address.to_lowercase()),
            FormatName::Private { machine, .. } => self.iter().find(|computer| computer.guid == Some(*machine)),
            _ => None,
        }
    }

    /// Finds a computer by its name in lower case.
    pub(crate) fn get(&self, name: &str) -> Option<&ForeignComputer> {
        self.by_name.get(name)
    }
}

pub(in crate::config) fn read(section: &Section<'_>, bridge: &QueueManagerConfig) -> ForeignComputers {
    let mut computers = ForeignComputers::default();
    for (name, entry) in section.entries() {
        let guid = entry.text("guid").and_then(|text| entry.parsed("guid", &text, |text| read_guid(text, &computers)));
        let public_key_file = entry.path("public_key_file", FileUse::Public).map(|path| path.value);
        entry.finish();
        if let Some(fault) = fault_of_name(name, bridge, &computers) {
            entry.section_error(format!("{} {fault}", Quoted(name)));
            continue;
        }
        let computer =
            ForeignComputer { name: name.to_lowercase(), guid: guid.map(|guid| guid.value), public_key_file };
        computers.by_name.insert(computer.name.clone(), computer);
    }
    computers
}

fn read_guid(text: &str, others: &ForeignComputers) -> Result<Guid, String> {
    let guid = text.parse::<Guid>().map_err(|error| error.to_string())?;
    match others.iter().find(|other| other.guid == Some(guid)) {
        Some(other) => Err(format!("{guid} is also the GUID of foreign computer {}", other.name)),
        None if guid.is_null() => Err("the null GUID is not a valid identity".to_owned()),
        None => Ok(guid),
    }
}

fn fault_of_name(name: &str, bridge: &QueueManagerConfig, others: &ForeignComputers) -> Option<&'static str> {
    let is_valid = name.len() <= MAX_NAME
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
        && !name.bytes().all(|byte| byte.is_ascii_digit());
    let mut own_names = bridge.accept_as.iter().map(String::as_str).chain([bridge.name.as_str(), "localhost"]);
    if !is_valid {
        Some("is not a computer name: use 1 to 15 letters, digits, \"-\" and \"_\", not digits alone, and no domain")
    } else if own_names.any(|own| own.eq_ignore_ascii_case(name) || is_with_domain(own, name)) {
        Some("is a name of the bridge itself (queue_manager.name or accept_as); a foreign computer needs another")
    } else if others.named(name).is_some() {
        Some("differs only in case from another foreign computer")
    } else {
        None
    }
}
