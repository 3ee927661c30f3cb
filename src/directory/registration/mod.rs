//! Registration of a queue manager in Active Directory, so that Windows machines can find it: the required objects and
//! attributes (MS-MQDSSM 3.1.6.1.1, 3.1.6.1.2), and the changes that create them. No I/O.
//!
//! * [`Registration`]: the desired state.
//! * [`ExistingObjects`]: the current state; [`changes`] computes the difference.
//! * [`render`]: formats the changes as LDIF for an administrator.
//! * [`report`]: what a Windows sender can do with the current state.

mod changes;
mod descriptor;
mod ldif;
mod names;
mod report;

use std::path::PathBuf;

use bytes::Bytes;
pub use changes::first_certificate;
pub(crate) use changes::{Attribute, Change, ExistingObjects, Object, UnreadableCertificates, changes};
pub use ldif::render;
pub(crate) use ldif::render_as_comments;
use msmq::wire::{Guid, QueuePath};
pub(super) use names::queue_names;
pub(crate) use names::{MAX_COMPUTER_NAME, child, computer_account, computer_name, has_too_long_a_name};
pub(crate) use report::{
    Finding, as_foreign, has_other_keys, how_to_enable, report, report_of_foreign, signed_messages, signing,
    too_long_a_name,
};

use super::ldap::dns_domain;
use super::published::write_public_keys;
use super::{PublicKeys, digest};
use crate::config::{Accepts, Authenticate, Config, Privacy, Route};
use crate::security::Provider;

/// The directory objects that a queue manager should have.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    /// The computer name.
    pub name: String,
    /// All host names that the bridge accepts as its own in messages.
    pub accepted: Vec<String>,
    /// Text that names the extra options which `directory register` needs for this object; empty if there are none.
    pub options: &'static str,
    /// The computer object, with the attributes to use if it is created.
    pub computer: Object,
    /// Whether to create the computer object if it does not exist.
    pub create_computer: bool,
    /// The certificate that the queue manager signs with; `None` when it signs nothing.
    pub certificate: Option<Bytes>,
    /// The queue manager object.
    pub manager: Object,
    /// The public keys to publish.
    pub keys: PublicKeys,
    /// The public queues to register.
    pub queues: Vec<RegisteredQueue>,
}

/// A public queue that should be in the directory.
#[derive(Clone, Debug)]
pub(crate) struct RegisteredQueue {
    /// The queue name, without the machine name.
    pub name: String,
    /// Name of the route that receives the queue's messages.
    pub route: String,
    /// The object's `cn`: the queue name, shortened if it is too long.
    pub common_name: String,
    /// The queue's GUID on the bridge. A GUID assigned by the directory overrides it, unless the route sets one.
    pub guid: Guid,
    /// Whether the route sets the GUID explicitly.
    pub has_own_guid: bool,
    /// The queue object.
    pub object: Object,
    /// Whether the route has `transactional = "both"` in its file, which the directory cannot express.
    pub takes_both: bool,
}

/// Registration options from the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RegistrationOptions {
    /// The distinguished name of the computer.
    pub computer_dn: String,
    /// Whether to create the computer object if it does not exist.
    pub create_computer: bool,
    /// Whether to register as a foreign computer.
    pub foreign: bool,
    /// Whether the published keys belong to a party other than the bridge.
    pub has_others_keys: bool,
    /// The queue manager's sites (`QueueManager.SiteIdentifierList`).
    pub sites: Vec<Guid>,
}

/// A published key that is on disk but not yet loaded by the running bridge, which therefore refuses messages encrypted
/// for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnloadedKey {
    /// The cryptographic provider that the key is for.
    pub provider: Provider,
    /// Path of the key file.
    pub file: PathBuf,
    /// Process id of the running bridge, if known.
    pub process: Option<i32>,
}

/// `OperatingSystemType` values for a Windows server and for a non-Windows system (MS-MQDSSM 3.1.6.1.1.4).
const OS_SERVER: u32 = 0x0000_0400;
const OS_FOREIGN: u32 = 0x0000_0100;
/// `mSMQServiceType` value for neither a routing nor a directory server (MS-MQDSSM 3.1.6.1.1.5).
const NO_SERVICE: u32 = 0x0000_0000;
/// `ACCOUNTDISABLE` in `userAccountControl`.
pub(super) const DISABLED: u32 = 0x0002;
/// With `WORKSTATION_TRUST_ACCOUNT`. The account has no password, so it must not be able to log in.
const DISABLED_COMPUTER: u32 = 0x1000 | DISABLED;
/// A sender cannot read a queue manager whose computer lacks one of these (MS-MQDSSM 3.1.6.11.1).
const REQUIRED_OF_COMPUTER: [&str; 2] = ["dNSHostName", "servicePrincipalName"];
/// `Queue.BasePriority`.
const BASE_PRIORITY: u32 = 0;

impl Registration {
    /// Builds the desired registration for a configuration. `own` is the queue manager's GUID.
    pub(crate) fn new(
        config: &Config,
        own: Guid,
        keys: PublicKeys,
        certificate: Option<Bytes>,
        choices: &RegistrationOptions,
    ) -> Self {
        let name = config.queue_manager.name.clone();
        let manager_dn = child("msmq", &choices.computer_dn);
        let accept_as = &config.queue_manager.accept_as;
        let options = match (choices.foreign, choices.has_others_keys) {
            (true, _) => ", with --foreign and the same --key-file",
            (false, true) => ", with the same --key-file",
            (false, false) => "",
        };
        let queues = config.routes.iter().filter_map(|route| RegisteredQueue::of(route, own, &manager_dn)).collect();
        Self {
            accepted: [&name].into_iter().chain(accept_as).cloned().collect(),
            options,
            computer: computer(&name, accept_as, choices),
            create_computer: choices.create_computer,
            certificate,
            manager: manager(manager_dn, config, &keys, choices),
            keys,
            queues,
            name,
        }
    }
}

fn computer(name: &str, other_names: &[String], choices: &RegistrationOptions) -> Object {
    let short = computer_name(name).to_lowercase();
    let mut names = other_names.iter().map(String::as_str).chain([name]);
    let long = names.find(|name| name.to_lowercase().strip_prefix(&short).is_some_and(|rest| rest.starts_with('.')));
    let mut attributes = vec![
        Attribute::once("objectClass", "computer"),
        Attribute::once("sAMAccountName", computer_account(name)),
        Attribute::once("userAccountControl", DISABLED_COMPUTER.to_string()),
    ];
    let long = long.map(str::to_owned).or_else(|| Some(format!("{short}.{}", dns_domain(&choices.computer_dn)?)));
    if let Some(long) = long {
        attributes.push(Attribute::once("servicePrincipalName", format!("HOST/{long}")));
        attributes.push(Attribute::once("dNSHostName", long));
    }
    Object { dn: choices.computer_dn.clone(), attributes }
}

/// Returns whether `userAccountControl` and `pwdLastSet` show a computer as registration creates it: disabled, and
/// without a password.
pub(super) fn is_as_registered(flags: &[Bytes], password_set_at: &[Bytes]) -> bool {
    /// `PASSWD_NOTREQD`, which a server may add to a new account.
    const NEEDS_NO_PASSWORD: u32 = 0x0020;
    password_set_at == ["0"]
        && [DISABLED_COMPUTER, DISABLED_COMPUTER | NEEDS_NO_PASSWORD].iter().any(|it| flags == [it.to_string()])
}

fn manager(dn: String, config: &Config, keys: &PublicKeys, choices: &RegistrationOptions) -> Object {
    let os = if choices.foreign { OS_FOREIGN } else { OS_SERVER };
    let mut attributes = vec![
        Attribute::once("objectClass", "mSMQConfiguration"),
        Attribute::kept("mSMQOSType", os.to_string()),
        Attribute::kept("mSMQServiceType", NO_SERVICE.to_string()),
        Attribute::kept("mSMQForeign", flag(choices.foreign)),
        Attribute::kept("mSMQRoutingServices", flag(false)),
        Attribute::kept("mSMQDsServices", flag(false)),
        Attribute::kept("mSMQDependentClientServices", flag(false)),
        Attribute::kept("mSMQQuota", kibibytes(config.store.quota)),
        Attribute::kept("mSMQEncryptKey", write_public_keys(keys)),
    ];
    if !choices.sites.is_empty() {
        let sites = choices.sites.iter().map(|site| Bytes::copy_from_slice(&site.to_wire())).collect();
        attributes.push(Attribute { name: "mSMQSites", values: sites, is_kept: true });
    }
    Object { dn, attributes }
}

impl RegisteredQueue {
    /// Builds the queue object for a route. Returns `None` for a private queue, or if `in_directory` is false.
    fn of(route: &Route, own: Guid, manager_dn: &str) -> Option<Self> {
        let from = &route.from;
        let QueuePath::Public { name, .. } = &from.queue else { return None };
        if !from.in_directory {
            return None;
        }
        let privacy = match from.privacy {
            // MS-MQDSSM 3.1.6.1.2.4
            Privacy::None => 0,
            Privacy::Optional => 1,
            Privacy::Required => 2,
        };
        let (common_name, rest) = queue_names(name);
        let mut attributes = vec![
            Attribute::once("objectClass", "mSMQQueue"),
            // Set only on creation, so that an administrator's label is preserved.
            Attribute::once("mSMQLabelEx", route.name.clone()),
            Attribute::kept("mSMQTransactional", flag(from.announced == Accepts::Transactional)),
            Attribute::kept("mSMQAuthenticate", flag(from.authenticate == Authenticate::Required)),
            Attribute::kept("mSMQPrivacyLevel", privacy.to_string()),
            Attribute::kept("mSMQJournal", flag(from.journal.is_some())),
            Attribute::kept("mSMQQueueQuota", kibibytes(from.quota)),
            Attribute::once("mSMQBasePriority", BASE_PRIORITY.to_string()),
            // Set only on creation; administrators manage the access list afterwards.
            Attribute::once("nTSecurityDescriptor", descriptor::of_new_queue()),
        ];
        attributes.extend(from.journal.map(|journal| Attribute::kept("mSMQQueueJournalQuota", kibibytes(journal))));
        attributes.extend(rest.map(|rest| Attribute::kept("mSMQQueueNameExt", rest)));
        Some(Self {
            name: name.clone(),
            route: route.name.clone(),
            guid: from.guid_at(own),
            has_own_guid: from.guid.is_some(),
            object: Object { dn: child(&common_name, manager_dn), attributes },
            common_name,
            takes_both: from.announced == Accepts::Both,
        })
    }
}

impl RegisteredQueue {
    /// Returns whether `object` is this queue's directory object.
    fn is(&self, object: &Object) -> bool {
        let name = object.values("cn").first().and_then(|name| std::str::from_utf8(name).ok());
        name.is_some_and(|name| name.to_lowercase() == self.common_name.to_lowercase())
    }
}

const fn flag(is_set: bool) -> &'static str {
    if is_set { "TRUE" } else { "FALSE" }
}

/// Formats a quota in KiB, clamped to the directory's 31-bit range.
fn kibibytes(bytes: u64) -> String {
    (bytes / 1024).clamp(1, i32::MAX as u64).to_string()
}

/// Returns a certificate's digest as a value for `mSMQDigests`.
fn digest_value(certificate: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&digest(certificate).0)
}
