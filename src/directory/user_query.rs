//! Lookups of only what a check needs to know about a user. The rest may need a domain that is unreachable, or a right
//! that the bridge lacks, and must not delay the message.

use msmq::wire::Sid;

use super::CertificateDigest;
use crate::security::AccessList;

/// Selects a user, and the parts of its entry that the bridge needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UserQuery {
    /// Which user.
    pub key: UserKey,
    /// How much of its entry.
    pub detail: UserDetail,
}

/// What identifies a user.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UserKey {
    /// Its security identifier.
    Sid(Sid),
    /// A certificate that is registered for it.
    Certificate(CertificateDigest),
}

/// A part of a user's entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UserDetail {
    /// The whole entry.
    All,
    /// The SID and the certificates.
    Certificates,
    /// The name, and enough groups to evaluate this list.
    Access(AccessList),
}

impl UserQuery {
    /// Selects a user by its security identifier.
    pub fn by_sid(sid: &Sid, detail: UserDetail) -> Self {
        Self { key: UserKey::Sid(sid.clone()), detail }
    }

    /// Selects the user for whom a certificate is registered.
    pub const fn by_certificate(digest: CertificateDigest, detail: UserDetail) -> Self {
        Self { key: UserKey::Certificate(digest), detail }
    }
}
