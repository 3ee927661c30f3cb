//! Lookups of only what a check needs to know about a user. The rest may need a domain that is unreachable, or a right
//! that the bridge lacks, and must not delay the message.

use msmq::wire::Sid;

use super::CertificateDigest;
use crate::security::AccessList;

/// Selects a user, and the parts of its entry that the bridge needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UserQuery {
    pub(crate) key: UserKey,
    pub(crate) detail: UserDetail,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum UserKey {
    Sid(Sid),
    Certificate(CertificateDigest),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum UserDetail {
    All,
    /// The SID and the certificates.
    Certificates,
    /// The name, and enough groups to evaluate this list.
    Access(AccessList),
}

impl UserQuery {
    pub(crate) fn by_sid(sid: &Sid, detail: UserDetail) -> Self {
        Self { key: UserKey::Sid(sid.clone()), detail }
    }

    pub(crate) const fn by_certificate(digest: CertificateDigest, detail: UserDetail) -> Self {
        Self { key: UserKey::Certificate(digest), detail }
    }
}
