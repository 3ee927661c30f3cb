//! Resolves format names to the network addresses of their machines.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use connector_api::{Fault, FaultKind};
use futures_util::{StreamExt, stream};
use msmq::net::{PeerLocation, SessionHandle};
use msmq::wire::{DirectName, FormatName, Guid, Protocol, QueuePath};
use tokio::sync::watch;

use super::resolve;
use super::return_addresses::ReturnAddresses;
use crate::config::{Addresses, Config};
use crate::directory::registration::computer_name;
use crate::directory::{CacheMode, Directory, Host, Machine, MachineAddress, PathName, Unavailable, optional_machine};

/// The port of every MSMQ machine (MS-MQQB 2.1.1).
const PORT: u16 = 1801;

/// Why a machine's addresses are unknown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LocateError {
    #[error(transparent)]
    Directory(#[from] Unavailable),
    #[error("cannot find the machine that hosts {0}: the queue is not in the directory")]
    UnknownQueue(Box<FormatName>),
    #[error("cannot find queue manager {0}: it has no session with this bridge and is not in the directory")]
    UnknownMachine(Guid),
    /// The machine's own name does not resolve. Holds the resolver's message.
    #[error(
        "{0}; check the name servers and the name, or add the machine to [addresses] in the main configuration file"
    )]
    MachineName(String),
    #[error("{0:?} is not a host name, because it has a port")]
    Port(String),
    /// No host name that is listed for the machine resolves. Holds the resolver's last message.
    #[error("{0}")]
    ListedHost(String),
}

impl From<LocateError> for Fault {
    fn from(error: LocateError) -> Self {
        let (cause, remedy) = match &error {
            LocateError::Directory(_) => (error.to_string(), "check the directory"),
            LocateError::UnknownQueue(_) | LocateError::UnknownMachine(_) => {
                (error.to_string(), "add it to the directory, or use a DIRECT= name")
            }
            LocateError::Port(_) => {
                (error.to_string(), "write only the machine's name in the queue's name, and its port in [addresses]")
            }
            LocateError::MachineName(why) | LocateError::ListedHost(why) => {
                // Only the resolver's words tell a wrong name from a failure of DNS.
                (why.clone(), "check the name servers and the name, or add it to [addresses]")
            }
        };
        Self::new(FaultKind::Machine, cause, remedy).because(error)
    }
}

/// Returns a key that identifies the machine of a format name.
fn machine_key(name: &FormatName) -> String {
    match name {
        FormatName::Direct(DirectName { protocol, address, .. }) => format!("{protocol}:{address}").to_lowercase(),
        FormatName::Private { machine, suffix: None, .. } => machine.to_string(),
        // Only the directory knows the machine of a public queue. A foreign computer needs sessions of its own.
        other => other.to_string().to_lowercase(),
    }
}

/// Returns the queue manager GUID in a private format name, or the null GUID for other names.
pub(crate) const fn known_machine(name: &FormatName) -> Guid {
    match name {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    }
}

/// Resolves the machine of a queue to addresses (MS-MQQB 3.1.5.2.1): from `[addresses]`, else the directory, else DNS.
#[derive(Clone, Debug)]
pub(crate) struct Locator {
    directory: Option<Arc<dyn Directory>>,
    return_addresses: ReturnAddresses,
    configured: watch::Sender<AddressTable>,
    reloads: watch::Sender<()>,
    /// Whether a machine counts as located only if all of its host names resolve.
    needs_all_hosts: bool,
}

/// The `[addresses]` table and the machines that routes pull from, with a version that counts their changes.
#[derive(Debug, Default)]
pub(crate) struct AddressTable {
    addresses: Addresses,
    /// The host of each pulled machine, by its lower-case section name.
    pulled: BTreeMap<String, String>,
    version: u64,
    /// How often a reload has found a machine at another address, by machine key.
    moves: BTreeMap<String, u64>,
}

impl Locator {
    /// Creates a locator with an empty `[addresses]` table.
    pub(crate) fn new(directory: Option<Arc<dyn Directory>>, return_addresses: ReturnAddresses) -> Self {
        Self {
            directory,
            return_addresses,
            configured: watch::Sender::default(),
            reloads: watch::Sender::default(),
            needs_all_hosts: false,
        }
    }

    pub(crate) fn directory(&self) -> Option<Arc<dyn Directory>> {
        self.directory.clone()
    }

    /// Sets the `[addresses]` table from a configuration.
    pub(crate) fn with_addresses(self, config: &Config) -> Self {
        self.set_addresses(config);
        self
    }

    /// Replaces `[addresses]` and the pulled machines, for all clones.
    pub(crate) fn set_addresses(&self, config: &Config) {
        let machines = config.pulling_routes().map(|(_, source)| &source.machine);
        let pulled: BTreeMap<_, _> = machines.map(|it| (it.name.to_lowercase(), it.host.clone())).collect();
        self.configured.send_if_modified(|current| {
            let is_new = current.addresses != config.addresses || current.pulled != pulled;
            if is_new {
                current.addresses.clone_from(&config.addresses);
                current.pulled = pulled;
                current.version = current.version.wrapping_add(1);
            }
            is_new
        });
    }

    /// Returns the machines of `[addresses]` with their IP addresses, or with `None` if a host name does not resolve.
    pub(crate) async fn resolve_listed(&self) -> Vec<(String, Option<Vec<IpAddr>>)> {
        const AT_ONCE: usize = 8;
        let listed: Vec<_> =
            self.configured.borrow().addresses.iter().map(|(name, it)| (name.clone(), it.clone())).collect();
        let resolve = |(name, addresses): (String, Vec<MachineAddress>)| async move {
            let found = resolve_all(&addresses, false).await.ok();
            (name, found.map(|found| found.iter().map(SocketAddr::ip).collect()))
        };
        stream::iter(listed).map(resolve).buffer_unordered(AT_ONCE).collect().await
    }

    /// Returns the section names of the machines that routes pull from.
    pub(super) fn pulled_machines(&self) -> Vec<String> {
        self.configured.borrow().pulled.keys().cloned().collect()
    }

    /// Returns a name under which a pulled machine is reached on port 1801: its section's if `[addresses]` or the
    /// directory knows that, else its host.
    pub(super) async fn pulled_machine(&self, section: &str) -> Option<FormatName> {
        let host = self.configured.borrow().pulled.get(section)?.clone();
        let is_listed =
            self.entry(section).is_some() || self.listed_machine(section).await.is_ok_and(|it| it.is_some());
        let address = if is_listed { section.to_owned() } else { host };
        let queue = QueuePath::Public { name: String::new(), suffix: None };
        Some(FormatName::Direct(DirectName { protocol: Protocol::Os, address, queue }))
    }

    /// Has the names behind open connections resolved again, in the background.
    pub(crate) fn resolve_again(&self) {
        self.reloads.send_replace(());
    }

    pub(super) fn reloads(&self) -> watch::Receiver<()> {
        self.reloads.subscribe()
    }

    /// Whether the machine of a queue is no longer at the other end of `session`.
    pub(super) async fn has_left(&self, name: &FormatName, session: &SessionHandle) -> Result<bool, LocateError> {
        // The host name that fails may be the one that leads to the session.
        let strict = Self { needs_all_hosts: true, ..self.clone() };
        let addresses = match name {
            FormatName::Private { machine, .. } => strict.addresses_of(*machine).await?,
            name => Some(strict.locate(name.clone()).await?.addresses),
        };
        // Other names also use sessions that the machine has opened, from any port.
        let port = matches!(name, FormatName::Direct(_)).then(|| session.peer().address.port());
        let is_peer =
            |it: &SocketAddr| it.ip().to_canonical() == session.ip() && port.is_none_or(|port| port == it.port());
        Ok(addresses.is_some_and(|addresses| !addresses.iter().any(is_peer)))
    }

    /// Gives a machine a new session key, so that its queues leave their session.
    pub(super) fn retire_session_key(&self, name: &FormatName) {
        self.configured.send_modify(|table| *table.moves.entry(machine_key(name)).or_default() += 1);
    }

    /// Subscribes to changes of `[addresses]`, and so of session keys.
    pub(crate) fn changes(&self) -> watch::Receiver<AddressTable> {
        self.configured.subscribe()
    }

    /// The key under which queues share a session and its retry timer. It changes with the machine's entry in `[addresses]`,
    /// and when its name has moved, so that neither the old session nor the old timer applies to the new address.
    pub(crate) fn session_key(&self, name: &FormatName) -> String {
        let configured = self.configured.borrow();
        let machine = machine_key(name);
        let key = format!("{machine} {}", configured.moves.get(&machine).unwrap_or(&0));
        if let FormatName::Direct(direct) = name {
            match configured.addresses.of(&direct.address) {
                Some(addresses) => return format!("{key} {addresses:?}"),
                None if !self.has_directory() => return key,
                None => {}
            }
        }
        // Only the directory knows which entry applies.
        format!("{key} {}", configured.version)
    }

    /// The entry of `[addresses]` that applies to the machine of a queue.
    pub(crate) async fn configured(
        &self,
        name: &FormatName,
    ) -> Result<Option<(String, Vec<MachineAddress>)>, Unavailable> {
        if let FormatName::Direct(direct) = name
            && let Some(entry) = self.entry(&direct.address)
        {
            return Ok(Some(entry));
        }
        Ok(self.machine_for_address(name).await?.and_then(|machine| self.entry_of(&machine)))
    }

    /// Like [`Self::machine`], but a direct name that the reachable domains lack is left to DNS.
    pub(crate) async fn machine_for_address(&self, name: &FormatName) -> Result<Option<Arc<Machine>>, Unavailable> {
        match name {
            FormatName::Direct(direct) => self.listed_machine(&direct.address).await,
            name => self.machine(name).await,
        }
    }

    fn entry(&self, name: &str) -> Option<(String, Vec<MachineAddress>)> {
        Some((name.to_owned(), self.configured.borrow().addresses.of(name)?.to_vec()))
    }

    /// The entry for a machine's name, else for one of its host names in the directory.
    fn entry_of(&self, machine: &Machine) -> Option<(String, Vec<MachineAddress>)> {
        let hosts = machine.addresses.iter().filter_map(|address| match &address.host {
            Host::Name(name) => Some(name),
            Host::Ip(_) => None,
        });
        std::iter::once(&machine.name).chain(hosts).find_map(|name| self.entry(name))
    }

    /// Resolves a machine of the directory: by `[addresses]`, else by its directory addresses, else by its name.
    async fn addresses(&self, machine: &Machine) -> Result<Vec<SocketAddr>, LocateError> {
        match self.entry_of(machine) {
            Some((_, addresses)) => resolve_all(&addresses, self.needs_all_hosts).await,
            None if machine.addresses.is_empty() => resolve_machine(&machine.name).await,
            None => resolve_all(&machine.addresses, self.needs_all_hosts).await,
        }
    }

    /// Whether a directory is configured.
    pub(crate) const fn has_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// Resolves the current addresses of the machine that hosts `name`.
    ///
    /// # Errors
    /// Fails if the machine is unknown, or the directory or DNS lookup fails.
    pub(crate) async fn locate(&self, name: FormatName) -> Result<PeerLocation, LocateError> {
        match name {
            FormatName::Direct(DirectName { protocol: Protocol::Os | Protocol::Tcp, address, .. }) => {
                Ok(PeerLocation { addresses: self.addresses_of_host(&address).await?, server: Guid::NULL })
            }
            FormatName::Private { machine: guid, .. } => {
                let addresses = match self.addresses_of(guid).await? {
                    Some(addresses) => addresses,
                    None => vec![self.last_address(guid).ok_or(LocateError::UnknownMachine(guid))?],
                };
                Ok(PeerLocation { addresses, server: guid })
            }
            other => {
                let machine = self.machine_of(&other).await?;
                let machine = machine.ok_or_else(|| LocateError::UnknownQueue(Box::new(other)))?;
                Ok(PeerLocation { addresses: self.addresses(&machine).await?, server: machine.guid })
            }
        }
    }

    /// Resolves the host of a direct name. DNS decides if the directory does not answer (MS-MQQB 3.1.7.4), unless the
    /// machine's other name in the directory could have an entry in `[addresses]`.
    async fn addresses_of_host(&self, host: &str) -> Result<Vec<SocketAddr>, LocateError> {
        if let Some((_, addresses)) = self.entry(host) {
            return resolve_all(&addresses, self.needs_all_hosts).await;
        }
        match self.listed_machine(host).await {
            Ok(Some(machine)) => self.addresses(&machine).await,
            Ok(None) if host.parse().is_ok_and(|it: MachineAddress| it.port.is_some()) => {
                Err(LocateError::Port(host.to_owned()))
            }
            Ok(None) => resolve_machine(bare(host)).await,
            // An open session stays until the directory says that its machine has moved.
            Err(error) if self.needs_all_hosts || self.may_have_entry(host) => Err(error.into()),
            Err(error) => resolve_machine(bare(host)).await.map_err(|_| error.into()),
        }
    }

    /// Returns whether `[addresses]` has the same computer name in another form.
    fn may_have_entry(&self, host: &str) -> bool {
        let is_same = |name: &str| computer_name(name).eq_ignore_ascii_case(computer_name(host));
        self.configured.borrow().addresses.iter().any(|(name, _)| is_same(name))
    }

    /// Resolves a queue manager through the directory; `None` if it is not listed there.
    ///
    /// # Errors
    /// Fails if the directory or DNS lookup fails.
    pub(crate) async fn addresses_of(&self, machine: Guid) -> Result<Option<Vec<SocketAddr>>, LocateError> {
        match self.machine_by_guid(machine).await? {
            Some(machine) => self.addresses(&machine).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the address that the machine of a queue last sent from, if it is known.
    pub(crate) fn last_ip(&self, name: &FormatName) -> Option<IpAddr> {
        self.return_addresses.ip_for_queue(name)
    }

    /// Returns the machine's last known IP address with the MSMQ port; it does not listen on its source port.
    pub(crate) fn last_address(&self, machine: Guid) -> Option<SocketAddr> {
        self.return_addresses.ip_of(machine).map(|ip| SocketAddr::new(ip, PORT))
    }

    /// Returns a queue's alternative format names: by its machine's other names and addresses, and by its GUID or
    /// number.
    pub(crate) async fn spellings(&self, name: &FormatName) -> Result<Vec<FormatName>, Unavailable> {
        let FormatName::Direct(direct) = name else { return Ok(Vec::new()) };
        let Some(machine) = self.listed_machine(&direct.address).await? else { return Ok(Vec::new()) };
        let called = |protocol, address: String| {
            FormatName::Direct(DirectName { protocol, address, queue: direct.queue.clone() })
        };
        let mut names = vec![called(Protocol::Os, machine.name.clone())];
        for address in &machine.addresses {
            names.push(match &address.host {
                Host::Ip(ip) => called(Protocol::Tcp, ip.to_string()),
                Host::Name(name) => called(Protocol::Os, name.clone()),
            });
        }
        let path = PathName { machine: machine.name.clone(), queue: direct.queue.clone() };
        let queue = match &self.directory {
            Some(directory) => directory.queue_by_path(&path, CacheMode::Cached).await?,
            None => None,
        };
        if let Some(queue) = queue {
            names.extend(queue.guid.map(|queue| FormatName::Public { queue, suffix: None }));
            let private = queue.private_id.map(|id| FormatName::Private { machine: machine.guid, id, suffix: None });
            names.extend(private);
        }
        Ok(names)
    }

    /// Looks up the machine of a destination queue in the directory.
    pub(crate) async fn machine(&self, name: &FormatName) -> Result<Option<Arc<Machine>>, Unavailable> {
        match name {
            FormatName::Direct(direct) => self.machine_by_name(&direct.address).await,
            FormatName::Private { machine, .. } => self.machine_by_guid(*machine).await,
            other => self.machine_of(other).await,
        }
    }

    async fn machine_of(&self, name: &FormatName) -> Result<Option<Arc<Machine>>, Unavailable> {
        let (Some(directory), FormatName::Public { queue, .. }) = (&self.directory, name) else { return Ok(None) };
        directory.machine_of_queue(*queue).await
    }

    /// Looks up a machine in the directory by its computer name.
    pub(crate) async fn machine_by_name(&self, name: &str) -> Result<Option<Arc<Machine>>, Unavailable> {
        match &self.directory {
            Some(directory) => directory.machine_by_name(name).await,
            None => Ok(None),
        }
    }

    /// Like [`Self::machine_by_name`], for a caller that can do without an entry.
    async fn listed_machine(&self, name: &str) -> Result<Option<Arc<Machine>>, Unavailable> {
        match &self.directory {
            Some(directory) => optional_machine(directory.as_ref(), name).await,
            None => Ok(None),
        }
    }

    pub(super) async fn machine_by_guid(&self, guid: Guid) -> Result<Option<Arc<Machine>>, Unavailable> {
        match &self.directory {
            Some(directory) => directory.machine_by_guid(guid, CacheMode::Cached).await,
            None => Ok(None),
        }
    }
}

async fn resolve_machine(name: &str) -> Result<Vec<SocketAddr>, LocateError> {
    resolve(name, PORT).await.map_err(LocateError::MachineName)
}

/// Resolves all addresses, preserving their order.
async fn resolve_all(listed: &[MachineAddress], needs_all: bool) -> Result<Vec<SocketAddr>, LocateError> {
    let mut addresses = Vec::new();
    let mut failure = None;
    for address in listed {
        let port = address.port.unwrap_or(PORT);
        match &address.host {
            Host::Ip(ip) => addresses.push(SocketAddr::new(*ip, port)),
            // A name that does not resolve must not hide the other addresses.
            Host::Name(name) => match resolve(name, port).await {
                Ok(found) => addresses.extend(found),
                Err(reason) => failure = Some(reason),
            },
        }
    }
    match failure {
        Some(reason) if needs_all || addresses.is_empty() => Err(LocateError::ListedHost(reason)),
        _ => Ok(addresses),
    }
}

/// Converts an MSMQ address to a host name: "." is the local machine, and IPv6 addresses may be in brackets.
fn bare(address: &str) -> &str {
    if address == "." { "localhost" } else { address.trim_matches(['[', ']']) }
}
