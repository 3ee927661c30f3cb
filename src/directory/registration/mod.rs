//! What a queue manager has in Active Directory, so that Windows machines find it: which objects with which attributes
//! (MS-MQDSSM 3.1.6.1.1, 3.1.6.1.2), and what has to change there. Pure functions, no I/O.
//!
//! * [`Registration`] — what there should be.
//! * [`Found`] — what there is; [`changes`] — from the one to the other.
//! * [`render`] — the changes as LDIF, for whoever may apply them.
//! * [`report`] — what a Windows sender can do with what there is.

mod changes;
mod descriptor;
mod ldif;
mod names;
mod report;

use std::path::PathBuf;

use bytes::Bytes;

use super::published::write_public_keys;
use super::{PublicKeys, digest};
use crate::config::{Accepts, Authenticate, Config, Privacy, Route};
use crate::mqqb::wire::{Guid, QueuePath};
use crate::security::Provider;

pub use changes::{Attribute, Change, Found, Object, UnreadableCertificates, changes, first_certificate};
pub use ldif::render;
pub use names::{MAX_COMPUTER_NAME, child, computer_account, computer_name, has_too_long_a_name};
pub use report::{Finding, as_foreign, report, signing, too_long_a_name};
pub(crate) use report::{has_other_keys, report_of_foreign};

/// What a queue manager should have in the directory.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The computer name.
    pub name: String,
    /// All names that the bridge takes for its own in messages.
    pub accepted: Vec<String>,
    /// The options that belong to each `directory register` of this object, in words; empty when none do.
    pub options: &'static str,
    /// The computer that the queue manager is on. Its attributes are those of a new one.
    pub computer: Object,
    /// Whether it is made when it is not there.
    pub create_computer: bool,
    /// The certificate that the queue manager signs with; `None` when it signs nothing.
    pub certificate: Option<Bytes>,
    /// The queue manager.
    pub manager: Object,
    /// Its keys.
    pub keys: PublicKeys,
    /// Its public queues.
    pub queues: Vec<RegisteredQueue>,
}

/// A public queue that should be in the directory.
#[derive(Clone, Debug)]
pub struct RegisteredQueue {
    /// Its name, without its machine.
    pub name: String,
    /// The route that takes its messages.
    pub route: String,
    /// What its object is called: the name, or what fits into that of an object.
    pub common_name: String,
    /// The identifier that the bridge knows it by, unless the directory gives it another one and the route does not fix it.
    pub guid: Guid,
    /// Whether the route fixes it.
    pub has_own_guid: bool,
    /// The object.
    pub object: Object,
    /// Whether it takes messages of both kinds, which the directory has no word for.
    pub takes_both: bool,
}

/// What of a registration is chosen on the command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choices {
    /// The distinguished name of the computer.
    pub computer_dn: String,
    /// Whether the computer is made when it is not there.
    pub create_computer: bool,
    /// Whether it is registered as a foreign computer.
    pub foreign: bool,
    /// Whether the keys are not the bridge's but somebody else's.
    pub has_others_keys: bool,
    /// The sites that it is in (`QueueManager.SiteIdentifierList`).
    pub sites: Vec<Guid>,
}

/// A published key that is on disk, and that the running bridge has not read: it refuses what is encrypted for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadKey {
    /// Whose provider's it is.
    pub provider: Provider,
    /// Where it is kept.
    pub file: PathBuf,
    /// The bridge, where that is known.
    pub process: Option<i32>,
}

/// `OperatingSystemType` of a server, and of a system that is none of Windows' (MS-MQDSSM 3.1.6.1.1.4).
const OS_SERVER: u32 = 0x0000_0400;
const OS_FOREIGN: u32 = 0x0000_0100;
/// Neither a routing nor a directory server, as `mSMQServiceType` says it (MS-MQDSSM 3.1.6.1.1.5).
const NO_SERVICE: u32 = 0x0000_0000;
/// `WORKSTATION_TRUST_ACCOUNT` and `ACCOUNTDISABLE`: the object is there, and nobody logs in with it.
const DISABLED_COMPUTER: u32 = 0x1000 | 0x0002;
/// `Queue.BasePriority`.
const BASE_PRIORITY: u32 = 0;

impl Registration {
    /// What the queue manager of a configuration should have. `own` is its identifier.
    pub fn new(config: &Config, own: Guid, keys: PublicKeys, certificate: Option<Bytes>, choices: &Choices) -> Self {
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

fn computer(name: &str, other_names: &[String], choices: &Choices) -> Object {
    let short = computer_name(name).to_lowercase();
    let mut names = other_names.iter().map(String::as_str).chain([name]);
    let long = names.find(|name| name.to_lowercase().strip_prefix(&short).is_some_and(|rest| rest.starts_with('.')));
    let mut attributes = vec![
        Attribute::once("objectClass", "computer"),
        Attribute::once("sAMAccountName", computer_account(name)),
        Attribute::once("userAccountControl", DISABLED_COMPUTER.to_string()),
    ];
    attributes.extend(long.map(|long| Attribute::once("dNSHostName", long.to_owned())));
    Object { dn: choices.computer_dn.clone(), attributes }
}

fn manager(dn: String, config: &Config, keys: &PublicKeys, choices: &Choices) -> Object {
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
    /// The queue of a route; `None` for a private one, which no directory has, and for one that is to have no object.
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
        let (common_name, rest) = names::queue_names(name);
        let mut attributes = vec![
            Attribute::once("objectClass", "mSMQQueue"),
            // What an administrator writes in its place stays.
            Attribute::once("mSMQLabelEx", route.name.clone()),
            Attribute::kept("mSMQTransactional", flag(from.accepts == Accepts::Transactional)),
            Attribute::kept("mSMQAuthenticate", flag(from.authenticate == Authenticate::Required)),
            Attribute::kept("mSMQPrivacyLevel", privacy.to_string()),
            Attribute::kept("mSMQJournal", flag(from.journal.is_some())),
            Attribute::kept("mSMQQueueQuota", kibibytes(from.quota)),
            Attribute::once("mSMQBasePriority", BASE_PRIORITY.to_string()),
            // Whose access list it is from then on, the bridge's last.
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
            takes_both: from.accepts == Accepts::Both,
        })
    }
}

impl RegisteredQueue {
    /// Whether this is its object.
    fn is(&self, object: &Object) -> bool {
        let name = object.values("cn").first().and_then(|name| std::str::from_utf8(name).ok());
        name.is_some_and(|name| name.to_lowercase() == self.common_name.to_lowercase())
    }
}

const fn flag(is_set: bool) -> &'static str {
    if is_set { "TRUE" } else { "FALSE" }
}

/// A quota in the directory's unit, which has 31 bits of it.
fn kibibytes(bytes: u64) -> String {
    (bytes / 1024).clamp(1, i32::MAX as u64).to_string()
}

/// The digest by which the directory finds a certificate, as a value.
fn digest_value(certificate: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&digest(certificate).0)
}
