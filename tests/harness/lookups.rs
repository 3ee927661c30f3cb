//! Looks up the whole entry of a user.

use mqbridge::internals::directory::{Answer, CacheMode, CertificateDigest, Directory, User, UserDetail, UserQuery};
use msmq::wire::Sid;

pub(crate) trait UserLookups: Directory {
    async fn user_by_sid(&self, sid: &Sid) -> Answer<User> {
        self.user(&UserQuery::by_sid(sid, UserDetail::All), CacheMode::Cached).await
    }

    async fn fresh_user_by_sid(&self, sid: &Sid) -> Answer<User> {
        self.user(&UserQuery::by_sid(sid, UserDetail::All), CacheMode::Fresh).await
    }

    async fn user_by_certificate(&self, digest: CertificateDigest) -> Answer<User> {
        self.user(&UserQuery::by_certificate(digest, UserDetail::All), CacheMode::Cached).await
    }
}

impl<D: Directory + ?Sized> UserLookups for D {}
