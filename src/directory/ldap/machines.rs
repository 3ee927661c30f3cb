//! Looks up queue managers in Active Directory.

use std::sync::Arc;

use msmq::wire::Guid;

use super::super::entries::is_host_name;
use super::super::published::read_public_keys;
use super::super::{Answer, Host, Machine, MachineAddress, PublicKeys, Unavailable};
use super::connection::{Scope, Search};
use super::searching::Wanted;
use super::{Entry, LdapDirectory, dn, filter, only, users};
use crate::directory::registration::{MAX_COMPUTER_NAME, computer_name};
use crate::text::Escaped;

/// Object class of a queue manager, which is a child of its computer object (MS-MQDSSM 2.2.1).
pub(super) const QUEUE_MANAGER: &str = "mSMQConfiguration";
/// Attributes to read from a queue manager object.
const OF_QUEUE_MANAGER: [&str; 2] = ["objectGUID", "mSMQEncryptKey"];

impl LdapDirectory {
    /// Looks up a queue manager by GUID.
    pub(super) async fn find_machine(&self, guid: Guid) -> Answer<Machine> {
        match self.queue_manager(guid).await? {
            Some(entry) => self.machine(&entry).await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) async fn queue_manager(&self, guid: Guid) -> Result<Option<Entry>, Unavailable> {
        let filter = filter::and(&[filter::class(QUEUE_MANAGER), filter::bytes("objectGUID", &guid.to_wire())]);
        only(self.below_base(&filter, &OF_QUEUE_MANAGER, Wanted::One).await?, &format!("queue manager {guid}"))
    }

    /// Looks up a queue manager by computer name.
    pub(super) async fn find_machine_named(&self, name: &str) -> Answer<Machine> {
        match self.queue_manager_named(name, Wanted::One).await? {
            Some(entry) => self.machine(&entry).await.map(Some),
            None => Ok(None),
        }
    }

    /// Finds the queue manager object of a computer, given its account name or DNS name.
    pub(super) async fn queue_manager_named(
        &self,
        name: &str,
        wanted: Wanted<'_>,
    ) -> Result<Option<Entry>, Unavailable> {
        let name = name.strip_suffix('.').unwrap_or(name);
        if !is_host_name(name) {
            return Ok(None);
        }
        let filter = filter::and(&[filter::class("computer"), called(name)]);
        let mut found = Vec::new();
        for computer in self.below_base(&filter, &["sAMAccountName"], wanted).await? {
            found.extend(self.queue_managers_of(&computer.dn).await?);
        }
        only(found, &format!("the queue manager of {}", Escaped(name)))
    }

    pub(super) async fn queue_managers_of(&self, computer: &str) -> Result<Vec<Entry>, Unavailable> {
        let filter = &filter::class(QUEUE_MANAGER);
        let search =
            Search { base: computer, scope: Scope::OneLevel, filter, attributes: &OF_QUEUE_MANAGER, control: None };
        self.search(&search, Wanted::One).await
    }

    /// Builds a `Machine` from a queue manager object and its parent computer object (MS-MQDSSM 3.1.6.11.1).
    pub(super) async fn machine(&self, entry: &Entry) -> Result<Arc<Machine>, Unavailable> {
        let guid = guid_of(entry)?;
        let computer = dn::parent(&entry.dn);
        let named = computer.and_then(|computer| Some((computer, dn::own_name(computer)?)));
        let Some((computer, name)) = named else {
            return Err(Unavailable { reason: format!("{} is not inside a computer object", Escaped(&entry.dn)) });
        };
        let computer = self.object(computer, &["objectClass", "dNSHostName", "mSMQSignCertificates"]).await?;
        // Without a DNS name, connections use the computer name.
        let host = computer.text("dNSHostName")?.filter(|host| is_host_name(host));
        let addresses = host.map(|host| MachineAddress { host: Host::Name(host.to_owned()), port: None });
        let addresses = addresses.into_iter().collect();
        let (certificates, has_damaged_certificates) = users::certificates(&computer);
        let (keys, has_damaged_keys) = keys(entry);
        Ok(Arc::new(Machine { guid, name, addresses, keys, has_damaged_keys, certificates, has_damaged_certificates }))
    }
}

/// Builds the filter that finds a computer by name.
///
/// The account name decides, because it is unique in a domain and only administrators can change it. An object name is
/// unique only within its container, so any user who may create objects can claim it, and a computer sets its own DNS
/// name. A DNS name therefore matches only if the account name matches too.
fn called(name: &str) -> String {
    let account = |name: &str| filter::text("sAMAccountName", &format!("{name}$"));
    let own = computer_name(name);
    let cut: String = own.chars().take(MAX_COMPUTER_NAME).collect();
    let is_whole = cut == own;
    if own != name {
        let accounts = if is_whole { account(own) } else { filter::or(&[account(own), account(&cut)]) };
        return filter::and(&[filter::text("dNSHostName", name), accounts]);
    }
    if is_whole {
        return account(name);
    }
    // For a truncated account name, the full name must match the DNS name or the `cn`.
    let rest = filter::or(&[filter::prefix("dNSHostName", &format!("{name}.")), filter::text("cn", name)]);
    filter::or(&[account(name), filter::and(&[account(&cut), rest])])
}

/// Returns an object's `objectGUID`.
pub(super) fn guid_of(entry: &Entry) -> Result<Guid, Unavailable> {
    const ATTRIBUTE: &str = "objectGUID";
    let bytes = entry.value(ATTRIBUTE)?.and_then(|value| <[u8; 16]>::try_from(&value[..]).ok());
    let bytes = bytes.ok_or_else(|| entry.damaged(ATTRIBUTE, "is not a GUID, or may not be read"))?;
    Ok(Guid::from_wire(bytes))
}

/// Returns a machine's published encryption keys, and whether the attribute is entirely unreadable. A computer writes
/// it itself, so damage is only logged and does not make it unknown as a sender.
fn keys(entry: &Entry) -> (PublicKeys, bool) {
    const ATTRIBUTE: &str = "mSMQEncryptKey";
    let read = match entry.value(ATTRIBUTE) {
        Ok(None) => return (PublicKeys::default(), false),
        Ok(Some(value)) => {
            read_public_keys(value).map_err(|error| entry.damaged(ATTRIBUTE, format_args!("is damaged: {error}")))
        }
        Err(damaged) => Err(damaged),
    };
    let (keys, why, has_none) = match read {
        Ok(read) if read.damaged == 0 => return (read.keys, false),
        Ok(read) => {
            let why = format_args!("is damaged: {} unreadable key(s)", read.damaged);
            (read.keys, entry.damaged(ATTRIBUTE, why), false)
        }
        Err(damaged) => (PublicKeys::default(), damaged, true),
    };
    tracing::warn!(
        event = "directory_damaged", object = %Escaped(&entry.dn), attribute = ATTRIBUTE, reason = %why,
        "ignoring damaged public keys of a machine"
    );
    (keys, has_none)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_computer_is_searched_by_its_account_name() {
        assert_eq!(called("Bridge01"), r"(sAMAccountName=Bridge01\24)");
        assert_eq!(
            called("bridge01.corp.example"),
            r"(&(dNSHostName=bridge01.corp.example)(sAMAccountName=bridge01\24))"
        );
        // The account name is truncated to 15 characters.
        assert_eq!(
            called("bridge-of-stones1"),
            r"(|(sAMAccountName=bridge-of-stones1\24)(&(sAMAccountName=bridge-of-stone\24)(|(dNSHostName=bridge-of-stones1.*)(cn=bridge-of-stones1))))"
        );
        assert_eq!(
            called("bridge-of-stones1.corp.example"),
            r"(&(dNSHostName=bridge-of-stones1.corp.example)(|(sAMAccountName=bridge-of-stones1\24)(sAMAccountName=bridge-of-stone\24)))"
        );
    }
}
