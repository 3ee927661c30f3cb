//! Computes the changes that bring the existing directory objects to the desired state.

use bytes::Bytes;
use msmq::wire::Guid;

use super::{REQUIRED_OF_COMPUTER, RegisteredQueue, Registration, digest_value};
use crate::directory::published::{add_sign_certificate, read_sign_certificates, sign_certificate_identifier};

/// An Active Directory object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The object's distinguished name.
    pub dn: String,
    /// The attributes that are relevant to registration.
    pub attributes: Vec<Attribute>,
}

/// An attribute with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// The attribute's LDAP name.
    pub name: &'static str,
    /// The attribute's raw values.
    pub values: Vec<Bytes>,
    /// Whether registration keeps the attribute at these values. Other attributes are only set when the object is
    /// created.
    pub is_kept: bool,
}

impl Attribute {
    pub(super) fn once(name: &'static str, value: impl Into<Bytes>) -> Self {
        Self { name, values: vec![value.into()], is_kept: false }
    }

    pub(super) fn kept(name: &'static str, value: impl Into<Bytes>) -> Self {
        Self { name, values: vec![value.into()], is_kept: true }
    }

    /// Returns whether `values` equals this attribute's values, in any order.
    fn is(&self, values: &[Bytes]) -> bool {
        self.values.len() == values.len() && self.values.iter().all(|value| values.contains(value))
    }
}

impl Object {
    /// Returns the values of an attribute; empty if it is absent.
    pub fn values(&self, name: &str) -> &[Bytes] {
        let attribute = self.attributes.iter().find(|attribute| attribute.name.eq_ignore_ascii_case(name));
        attribute.map_or(&[], |attribute| &attribute.values)
    }

    /// Whether this queue manager is registered as a foreign computer.
    pub fn is_foreign(&self) -> bool {
        self.values("mSMQForeign").iter().any(|flag| flag.eq_ignore_ascii_case(b"TRUE"))
    }

    /// Returns the object's `objectGUID`.
    pub fn guid(&self) -> Option<Guid> {
        let [value] = self.values("objectGUID") else { return None };
        value[..].try_into().ok().map(Guid::from_wire)
    }

    /// Returns the attributes with `is_kept` whose values differ in `found`.
    pub(super) fn differences(&self, found: &Self) -> Vec<Attribute> {
        let differs = |attribute: &&Attribute| attribute.is_kept && !attribute.is(found.values(attribute.name));
        self.attributes.iter().filter(differs).cloned().collect()
    }
}

/// The objects of a registration that currently exist in the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExistingObjects {
    /// The computer object.
    pub computer: Option<Object>,
    /// The queue manager object.
    pub manager: Option<Object>,
    /// All queue objects of that queue manager, including those that the bridge did not create.
    pub queues: Vec<Object>,
}

impl ExistingObjects {
    /// The attributes to read from each object.
    pub(crate) const ATTRIBUTES: [&'static str; 23] = [
        "cn",
        "objectGUID",
        "sAMAccountName",
        "dNSHostName",
        "mSMQSignCertificates",
        "mSMQDigests",
        "mSMQOSType",
        "mSMQServiceType",
        "mSMQForeign",
        "mSMQRoutingServices",
        "mSMQDsServices",
        "mSMQDependentClientServices",
        "mSMQQuota",
        "mSMQEncryptKey",
        "mSMQSites",
        "mSMQTransactional",
        "mSMQAuthenticate",
        "mSMQPrivacyLevel",
        "mSMQJournal",
        "mSMQQueueQuota",
        "mSMQQueueJournalQuota",
        "mSMQQueueNameExt",
        "nTSecurityDescriptor",
    ];

    /// Returns [`Self::ATTRIBUTES`], whose length is part of the public API, and the further ones that are needed.
    pub(crate) fn attributes() -> Vec<&'static str> {
        [&Self::ATTRIBUTES[..], &["servicePrincipalName", "userAccountControl", "pwdLastSet"]].concat()
    }

    /// Returns a state in which only the computer object exists, with no known attributes.
    pub(crate) fn computer_alone(dn: &str) -> Self {
        Self { computer: Some(Object { dn: dn.to_owned(), attributes: Vec::new() }), ..Self::default() }
    }

    /// Finds a queue's object by its `cn`, because a distinguished name can be spelled in several ways.
    pub(crate) fn queue(&self, wanted: &RegisteredQueue) -> Option<&Object> {
        self.queues.iter().find(|queue| wanted.is(queue))
    }
}

/// A change to one directory object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates an object.
    Add {
        /// Description of the object, for display.
        what: String,
        /// The object to create.
        object: Object,
    },
    /// Updates attributes of an existing object. Only the previous values of these attributes are removed.
    Modify {
        /// Description of the object, for display.
        what: String,
        /// The object's distinguished name.
        dn: String,
        /// Values to delete. They must still exist, so the change fails after a concurrent modification.
        removed: Vec<Attribute>,
        /// Attributes whose values are replaced.
        replaced: Vec<Attribute>,
        /// Values to add to the existing ones.
        added: Vec<Attribute>,
    },
}

/// Error: an object's registered certificates are unreadable, so none can be added.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("mSMQSignCertificates of {dn} can't be read ({why}); nothing was changed")]
pub struct UnreadableCertificates {
    dn: String,
    why: String,
}

/// Returns the changes that are needed, in the order in which they must be applied.
///
/// # Errors
/// Fails if the computer's existing certificates are unreadable, because they would be lost.
pub(crate) fn changes(wanted: &Registration, found: &ExistingObjects) -> Result<Vec<Change>, UnreadableCertificates> {
    let mut changes = Vec::new();
    if let Some(computer) = &found.computer {
        changes.extend(of_computer(wanted, computer)?);
    } else {
        let mut object = wanted.computer.clone();
        object.attributes.extend(certificate_attributes(wanted, &object)?);
        changes.push(Change::Add { what: format!("computer {}", wanted.name), object });
    }
    let mut compare = |what: String, object: &Object, found: Option<&Object>| match found {
        None => changes.push(Change::Add { what, object: object.clone() }),
        Some(found) => {
            let replaced = object.differences(found);
            if !replaced.is_empty() {
                changes.push(Change::Modify {
                    what,
                    dn: found.dn.clone(),
                    removed: Vec::new(),
                    replaced,
                    added: Vec::new(),
                });
            }
        }
    };
    compare(format!("queue manager {}", wanted.name), &wanted.manager, found.manager.as_ref());
    for queue in &wanted.queues {
        compare(format!("queue {}", queue.name), &queue.object, found.queue(queue));
    }
    Ok(changes)
}

impl Registration {
    /// Returns the changes that add the names of a computer that has not been read. The server refuses a name that the
    /// computer has, so each is a change of its own.
    pub(crate) fn name_changes(&self) -> impl Iterator<Item = Change> {
        let names = self.computer.attributes.iter().filter(|it| REQUIRED_OF_COMPUTER.contains(&it.name));
        names.map(|name| Change::Modify {
            what: format!("{} of computer {}", name.name, self.name),
            dn: self.computer.dn.clone(),
            removed: Vec::new(),
            replaced: Vec::new(),
            added: vec![name.clone()],
        })
    }
}

/// Returns the change that registers a user's first certificate. The list is a single-valued attribute, so the server
/// refuses the change if the user already has one.
///
/// # Errors
/// Fails if the certificate list cannot be built.
pub fn first_certificate(user_dn: &str, certificate: &Bytes) -> Result<Change, UnreadableCertificates> {
    let user = Object { dn: user_dn.to_owned(), attributes: Vec::new() };
    let added = with_certificate(certificate, &user)?;
    let what = format!("certificate of {user_dn}");
    Ok(Change::Modify { what, dn: user.dn, removed: Vec::new(), replaced: Vec::new(), added })
}

/// Returns the change that adds what the computer lacks: its names, and the bridge's certificate (MS-MQDSSM 3.1.6.1.1.9).
fn of_computer(wanted: &Registration, computer: &Object) -> Result<Option<Change>, UnreadableCertificates> {
    const LIST: &str = "mSMQSignCertificates";
    let mut added = certificate_attributes(wanted, computer)?;
    // A computer that has not been read may have them, and the server would then refuse the change.
    if !computer.attributes.is_empty() {
        let is_missing =
            |it: &&Attribute| REQUIRED_OF_COMPUTER.contains(&it.name) && computer.values(it.name).is_empty();
        added.extend(wanted.computer.attributes.iter().filter(is_missing).cloned());
    }
    if added.is_empty() {
        return Ok(None);
    }
    // The list is a single value. Delete the value that was read and add the new one atomically, so that a certificate
    // added concurrently is not lost.
    let former = computer.values(LIST).first().filter(|_| added.iter().any(|attribute| attribute.name == LIST));
    let removed = former.map(|former| Attribute::once(LIST, former.clone())).into_iter().collect();
    let what = format!("computer {}", wanted.name);
    Ok(Some(Change::Modify { what, dn: computer.dn.clone(), removed, replaced: Vec::new(), added }))
}

/// Returns the certificate and digest attributes that the computer still lacks.
fn certificate_attributes(wanted: &Registration, computer: &Object) -> Result<Vec<Attribute>, UnreadableCertificates> {
    wanted.certificate.as_ref().map_or(Ok(Vec::new()), |certificate| with_certificate(certificate, computer))
}

fn with_certificate(certificate: &Bytes, owner: &Object) -> Result<Vec<Attribute>, UnreadableCertificates> {
    let unreadable = |why: String| UnreadableCertificates { dn: owner.dn.clone(), why };
    let digest = digest_value(certificate);
    let list = owner.values("mSMQSignCertificates").first();
    let known = match list {
        Some(list) => read_sign_certificates(list).map_err(|error| unreadable(error.to_string()))?.certificates,
        None => Vec::new(),
    };
    let mut attributes = Vec::new();
    if !known.contains(certificate) {
        let identifier = sign_certificate_identifier(certificate);
        let list = add_sign_certificate(list.map(|list| &list[..]), identifier, certificate);
        attributes.push(Attribute::once("mSMQSignCertificates", list.map_err(|error| unreadable(error.to_string()))?));
    }
    if !owner.values("mSMQDigests").contains(&digest) {
        attributes.push(Attribute::once("mSMQDigests", digest));
    }
    Ok(attributes)
}
