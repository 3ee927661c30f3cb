//! Looks up public queues in Active Directory.

use std::sync::Arc;

use msmq::wire::{Guid, QueuePath};

use super::super::published::access_list;
use super::super::{Answer, Machine, PathName, PrivacyLevel, Queue, Unavailable};
use super::connection::{Scope, Search, SearchControl};
use super::machines::guid_of;
use super::searching::Wanted;
use super::{Entry, InvalidAttribute, LdapDirectory, dn, filter, only};
use crate::config::names::queue_name::folded;
use crate::directory::registration::queue_names;
use crate::security::AccessList;
use crate::text::Escaped;

const ATTRIBUTES: [&str; 8] = [
    "objectGUID",
    "cn",
    "mSMQQueueNameExt",
    "mSMQTransactional",
    "mSMQAuthenticate",
    "mSMQPrivacyLevel",
    "mSMQQueueQuota",
    "nTSecurityDescriptor",
];

/// Length of the suffix in the `cn` of a long queue name: a dash and an eight-digit hash (MS-MQDSSM 3.1.6.1.2.5).
const HASH: usize = 1 + 8;
/// Maximum length of a `cn`, in UTF-16 units.
const WHOLE: usize = 64;

impl LdapDirectory {
    /// Looks up the queue of a `PUBLIC=guid` format name.
    pub(super) async fn find_queue(&self, guid: Guid) -> Answer<Queue> {
        self.queue_entry(guid).await?.map(|entry| queue(&entry).map(Arc::new)).transpose()
    }

    /// Looks up the machine that has this queue. That needs no right to read the queue's access list.
    pub(super) async fn find_machine_of_queue(&self, guid: Guid) -> Answer<Machine> {
        let queue = self.queue_entry(guid).await?;
        let Some(computer) = queue.as_ref().and_then(|it| dn::parent(&it.dn)).and_then(dn::parent) else {
            return Ok(None);
        };
        match self.queue_managers_of(computer).await?.pop() {
            Some(manager) => self.machine(&manager).await.map(Some),
            None => Ok(None),
        }
    }

    async fn queue_entry(&self, guid: Guid) -> Result<Option<Entry>, Unavailable> {
        let filter = filter::and(&[filter::class("mSMQQueue"), filter::bytes("objectGUID", &guid.to_wire())]);
        let base = &self.servers.config().base_dn;
        only(self.queues(base, Scope::Subtree, &filter).await?, &format!("queue {guid}"))
    }

    /// Looks up a queue by path name. Private queues are never in Active Directory.
    pub(super) async fn find_queue_at(&self, path: &PathName) -> Answer<Queue> {
        let QueuePath::Public { name, suffix: None } = &path.queue else { return Ok(None) };
        let Some(manager) = self.queue_manager_named(&path.machine, Wanted::One).await? else { return Ok(None) };
        let named = match front(name) {
            Some(front) => filter::prefix("cn", &front),
            None => filter::text("cn", name),
        };
        let filter = filter::and(&[filter::class("mSMQQueue"), named]);
        let wanted = folded(name);
        let mut found = Vec::new();
        for entry in self.queues(&manager.dn, Scope::OneLevel, &filter).await? {
            if folded(&queue_name(&entry)?) == wanted {
                found.push(entry);
            }
        }
        match only(found, &format!("queue {}", Escaped(&path.to_string())))? {
            Some(entry) => queue(&entry).map(Arc::new).map(Some),
            None => Ok(None),
        }
    }

    async fn queues(&self, base: &str, scope: Scope, filter: &str) -> Result<Vec<Entry>, Unavailable> {
        let control = Some(SearchControl::Descriptor);
        self.search(&Search { base, scope, filter, attributes: &ATTRIBUTES, control }, Wanted::One).await
    }
}

/// Builds a `Queue` from its directory object (MS-MQDSSM 3.1.6.11.2).
fn queue(entry: &Entry) -> Result<Queue, Unavailable> {
    let machine = dn::parent(&entry.dn).and_then(dn::parent).and_then(dn::own_name);
    let machine = machine
        .ok_or_else(|| Unavailable { reason: format!("{} is not inside a computer object", Escaped(&entry.dn)) })?;
    let path = PathName { machine, queue: QueuePath::Public { name: queue_name(entry)?, suffix: None } };
    let flag = |name| flag(entry, name);
    let privacy = match entry.number("mSMQPrivacyLevel")? {
        None => Some(PrivacyLevel::Optional),
        Some(value) => {
            let level = u32::try_from(value).ok().and_then(PrivacyLevel::of_attribute);
            Some(level.ok_or_else(|| entry.damaged("mSMQPrivacyLevel", "is not 0, 1 or 2"))?)
        }
    };
    let quota = entry.number("mSMQQueueQuota")?;
    Ok(Queue {
        path,
        guid: Some(guid_of(entry)?),
        private_id: None,
        access: Some(access(entry)?),
        is_transactional: Some(flag("mSMQTransactional")?),
        authenticate: Some(flag("mSMQAuthenticate")?),
        privacy,
        // 0xFFFFFFFF means unlimited; the directory stores it as -1.
        quota_kib: quota.and_then(|quota| u32::try_from(quota).ok()).filter(|quota| *quota != u32::MAX),
    })
}

/// Returns the queue's access list for sending. Fails if the descriptor may not be read; a damaged one yields a list
/// that denies all senders and gives the reason.
fn access(entry: &Entry) -> Result<AccessList, Unavailable> {
    const ATTRIBUTE: &str = "nTSecurityDescriptor";
    const DENIED: &str = "may not be read; grant the account in bind_dn the right \"Read permissions\"";
    let value = entry.value(ATTRIBUTE)?.ok_or_else(|| entry.damaged(ATTRIBUTE, DENIED))?;
    Ok(access_list(value).unwrap_or_else(|error| {
        AccessList::unreadable(entry.damaged(ATTRIBUTE, format_args!("is damaged: {error}")).0)
    }))
}

/// Reads a flag attribute. `mSMQAuthenticate` and `mSMQTransactional` are numbers in MS-MQDSSM but booleans in the
/// schema (MS-ADA2), so both forms are accepted.
fn flag(entry: &Entry, name: &str) -> Result<bool, InvalidAttribute> {
    match entry.text(name)? {
        None | Some("FALSE" | "0") => Ok(false),
        Some("TRUE" | "1") => Ok(true),
        Some(_) => Err(entry.damaged(name, "is not a boolean")),
    }
}

/// Reassembles a queue's name from `cn` and `mSMQQueueNameExt` (MS-MQDSSM 3.1.6.11.2.1).
fn queue_name(entry: &Entry) -> Result<String, InvalidAttribute> {
    let name = entry.text("cn")?.map(str::to_owned).or_else(|| dn::own_name(&entry.dn));
    let name = name.ok_or_else(|| entry.damaged("cn", "is missing"))?;
    let extension = entry.text("mSMQQueueNameExt")?.unwrap_or_default();
    let units = name.encode_utf16().count();
    let mut name = name;
    // Escape characters counted when the name was truncated, so a truncated `cn` may be shorter than 64 units.
    if units == WHOLE || !extension.is_empty() {
        name = front_of(&name, units.saturating_sub(HASH));
    }
    name.push_str(extension);
    name.retain(|letter| letter != '\\');
    Ok(name)
}

/// Returns the `cn` prefix for a queue name that is too long for a `cn`, or `None` if it fits.
fn front(name: &str) -> Option<String> {
    let (common_name, rest) = queue_names(name);
    rest.and(common_name.rsplit_once('-')).map(|(front, _)| front.to_owned())
}

/// Returns the first `units` UTF-16 units, without splitting a character.
fn front_of(text: &str, units: usize) -> String {
    let mut left = units;
    let fits = |letter: &char| {
        let fits = letter.len_utf16() <= left;
        left = left.saturating_sub(letter.len_utf16());
        fits
    };
    text.chars().take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DN: &str = "CN=orders,CN=msmq,CN=WIN01,CN=Computers,DC=corp,DC=example";

    #[test]
    fn a_long_queue_name_is_joined_from_two_attributes() {
        let long = "orders-of-the-department-for-everything-that-has-a-name-longer-than-most-others";
        let front = front(long).unwrap();
        assert_eq!(front.len(), 55);
        let cn = format!("{front}-0123abcd");
        let entry =
            Entry::of(DN, &[("cn", &[cn.as_bytes()]), ("mSMQQueueNameExt", &[long.get(55..).unwrap().as_bytes()])]);
        assert_eq!(queue_name(&entry).unwrap(), long);
        // Each escaped character takes one more unit.
        let escaped = format!("{}{}", "a/".repeat(15), "b".repeat(40));
        let cut = super::front(&escaped).unwrap();
        assert_eq!(cut, escaped.get(..40).unwrap());
        let cn = format!("{cut}-0123abcd");
        let entry =
            Entry::of(DN, &[("cn", &[cn.as_bytes()]), ("mSMQQueueNameExt", &[escaped.get(40..).unwrap().as_bytes()])]);
        assert_eq!(queue_name(&entry).unwrap(), escaped);
        assert_eq!(super::front(&"a".repeat(63)), None);
        assert!(super::front(&"a".repeat(64)).is_some());
    }

    #[test]
    fn missing_attributes_use_the_msmq_defaults() {
        let guid = Guid::derived(Guid::NULL, "x");
        let entry = Entry::of(
            DN,
            &[
                ("objectGUID", &[&guid.to_wire()]),
                ("cn", &[b"Orders"]),
                // Without a DACL, everyone may send.
                ("nTSecurityDescriptor", &[&[1, 0, 0, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]]),
            ],
        );
        let read = queue(&entry).unwrap();
        assert_eq!(read.path.to_string(), r"WIN01\Orders");
        assert_eq!((read.guid, read.private_id), (Some(guid), None));
        assert_eq!((read.is_transactional, read.authenticate), (Some(false), Some(false)));
        assert_eq!((read.privacy, read.quota_kib), (Some(PrivacyLevel::Optional), None));
        assert_eq!(read.access, Some(AccessList::everyone()));
    }

    #[test]
    fn a_missing_or_damaged_security_descriptor_is_an_error() {
        let of = |value: &[&[u8]]| access(&Entry::of(DN, &[("nTSecurityDescriptor", value)]));
        let reason = of(&[]).unwrap_err().reason;
        assert!(reason.contains(DN) && reason.contains("may not be read"), "{reason}");
        let damaged = of(&[&[1, 2, 3]]).unwrap();
        assert!(damaged.to_string().contains(DN), "{damaged}");
    }

    #[test]
    fn flags_and_numbers_are_read_strictly() {
        let of = |name: &str, value: &str| {
            let entry = Entry::of(DN, &[(name, &[value.as_bytes()])]);
            flag(&entry, name).is_ok()
        };
        assert!(of("mSMQTransactional", "TRUE") && of("mSMQTransactional", "0") && !of("mSMQTransactional", "yes"));
    }
}
