//! Checks the sender's identity and its access to the queue, which needs no plaintext.

use std::sync::Arc;

use super::{NotAdmitted, SecurityChecker};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::{AccessListSource, Rejection};
use crate::config::{Authenticate, Privacy};
use crate::directory::{CertificateDigest, Machine, PrivacyLevel, Queue, Unavailable, User};
use crate::mqqb::wire::{SecurityHeader, SenderId, UserMessage};
use crate::security::{
    AccessDenied, AccessList, Certificate, ClaimedSender, DirectoryAnswer, Groups, SignatureClaim, WrongOwner,
};

impl SecurityChecker {
    /// Checks that the queue accepts this sender. It relies on the signature's claim, which the caller must verify.
    pub(super) async fn check_access(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
    ) -> Result<(ClaimedSender, SecurityRequirements), NotAdmitted> {
        let admitted = self.check_access_with(message, route, claim, CacheMode::Cached).await;
        let is_by_directory = matches!(
            admitted,
            Err(NotAdmitted::Refused(
                Rejection::WrongOwner { .. }
                    | Rejection::Unproven { .. }
                    | Rejection::AccessDenied { .. }
                    | Rejection::NotEncrypted
                    | Rejection::NotPrivate
            ))
        );
        // A certificate may have been registered, or access granted, since the directory entry was cached.
        if is_by_directory { self.check_access_with(message, route, claim, CacheMode::Fresh).await } else { admitted }
    }

    async fn check_access_with(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
        cache_mode: CacheMode,
    ) -> Result<(ClaimedSender, SecurityRequirements), NotAdmitted> {
        let certificate = claim.map(SignatureClaim::certificate);
        let claimed = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
        let object = self.object(route, cache_mode).await?;
        let requirements = SecurityRequirements::of(route, object.as_deref());
        requirements.check_privacy(message)?;
        let listed = object.as_ref().and_then(|object| object.access.as_ref());
        let of_route = route.access.now();
        let has_lists = !of_route.is_empty() || listed.is_some();
        let sender = match (&claimed, claim.is_some() || has_lists) {
            (Ok(claimed), true) => self.look_up(claimed, cache_mode).await?,
            _ => SenderEntry::Unknown,
        };
        let claimed_sender = ClaimedSender::of(message, certificate, |_| sender.certificates());
        let claimed_sender = claimed_sender.map_err(|wrong| match wrong {
            WrongOwner::DirectoryUnavailable => NotAdmitted::Later(wrong.to_string()),
            wrong => {
                let certificate = certificate.map(described).unwrap_or_default();
                Rejection::WrongOwner { wrong, certificate, has_directory: self.directory.is_some() }.into()
            }
        })?;
        let trusted = match (certificate, &route.trust) {
            (Some(certificate), Some(trust)) => {
                let checked = trust.judge(certificate, &claimed_sender, self.clock.unix_now());
                Some(checked.map_err(|wrong| Rejection::Untrusted { wrong, certificate: described(certificate) })?)
            }
            _ => None,
        };
        if requirements.proof && !claimed_sender.is_registered() && trusted.is_none() {
            return Err(Rejection::Unproven { signed: message.is_signed() }.into());
        }
        // A queue manager needs no token, so its account matters only for its signature.
        if matches!(sender, SenderEntry::User(_)) || claimed_sender.is_registered() {
            self.check_account(claimed_sender.sender(), cache_mode).await?;
        }
        let of_route = of_route.iter().map(|(list, access)| (*list, access));
        for (list, access) in of_route.chain(listed.map(|access| (AccessListSource::Descriptor, access))) {
            let permitted = self.permit(access, claimed_sender.sender(), &sender);
            permitted.map_err(|denied| Rejection::AccessDenied { list, denied })?;
        }
        Ok((claimed_sender, requirements))
    }

    async fn check_account(&self, sender: &SenderId, cache_mode: CacheMode) -> Result<(), NotAdmitted> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let state = directory.account_state(sender, cache_mode == CacheMode::Fresh).await?;
        let denial = state.and_then(|state| state.denial(self.clock.unix_now()));
        denial.map_or(Ok(()), |why| Err(Rejection::of_account(why).into()))
    }

    fn permit(&self, access: &AccessList, claimed: &SenderId, sender: &SenderEntry) -> Result<(), AccessDenied> {
        let (SenderEntry::User(user), Some(directory)) = (sender, &self.directory) else {
            return access.permit(claimed, Groups::default()).map(drop);
        };
        let groups = Groups { names: &directory.names_of_groups(user), sids: &user.group_sids };
        access.permit_user(claimed, Some(&user.name), groups).map(drop)
    }

    /// Looks up the route's queue object in an external directory. If the directory is unavailable, the sender keeps
    /// the message.
    async fn object(&self, route: &RouteEntry, cache_mode: CacheMode) -> Result<Option<Arc<Queue>>, Unavailable> {
        let Some(directory) = &self.directory else { return Ok(None) };
        route.ask(directory.as_ref(), cache_mode == CacheMode::Fresh).await
    }

    async fn look_up(&self, sender: &SenderId, cache_mode: CacheMode) -> Result<SenderEntry, Unavailable> {
        let Some(directory) = &self.directory else { return Ok(SenderEntry::Unknown) };
        Ok(match (sender, cache_mode) {
            (SenderId::None, _) => SenderEntry::Unknown,
            (SenderId::Sid(sid), CacheMode::Cached) => directory.user_by_sid(sid).await?.into(),
            (SenderId::Sid(sid), CacheMode::Fresh) => directory.user_by_sid_anew(sid).await?.into(),
            (SenderId::QueueManager(guid), CacheMode::Cached) => directory.machine_by_guid(*guid).await?.into(),
            (SenderId::QueueManager(guid), CacheMode::Fresh) => directory.machine_by_guid_anew(*guid).await?.into(),
        })
    }
}

/// Whether cached directory entries may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheMode {
    /// Use cached entries.
    Cached,
    /// Query the directory again, as far as its rate limit allows.
    Fresh,
}

/// A queue's security requirements: the stricter of the route's and the directory's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SecurityRequirements {
    /// The sender must be authenticated.
    pub(super) proof: bool,
    /// The body must be encrypted.
    encrypted: bool,
    /// The body must not be encrypted.
    clear: bool,
}

impl SecurityRequirements {
    fn of(route: &RouteEntry, object: Option<&Queue>) -> Self {
        let from = &route.config.from;
        let privacy = object.and_then(|object| object.privacy);
        Self {
            proof: from.authenticate == Authenticate::Required
                || object.is_some_and(|object| object.authenticate == Some(true)),
            encrypted: from.privacy == Privacy::Required || privacy == Some(PrivacyLevel::Body),
            clear: from.privacy == Privacy::None || privacy == Some(PrivacyLevel::None),
        }
    }

    fn check_privacy(self, message: &UserMessage) -> Result<(), Rejection> {
        match message.is_encrypted() {
            false if self.encrypted => Err(Rejection::NotEncrypted),
            true if self.clear => Err(Rejection::NotPrivate),
            _ => Ok(()),
        }
    }
}

/// Describes a certificate by its names and by the digest under which directories list it.
fn described(certificate: &Certificate) -> String {
    format!("{}, MD5 {}", certificate.names(), CertificateDigest(certificate.digest()))
}

/// The directory entry of a message's sender.
enum SenderEntry {
    Unknown,
    User(Arc<User>),
    Machine(Arc<Machine>),
}

impl SenderEntry {
    fn certificates(&self) -> DirectoryAnswer<'_> {
        let (certificates, is_damaged) = match self {
            Self::Unknown => return DirectoryAnswer::Unknown,
            Self::User(user) => (&user.certificates, user.has_damaged_certificates),
            Self::Machine(machine) => (&machine.certificates, machine.has_damaged_certificates),
        };
        if is_damaged { DirectoryAnswer::Damaged(certificates) } else { DirectoryAnswer::Certificates(certificates) }
    }
}

impl From<Option<Arc<User>>> for SenderEntry {
    fn from(found: Option<Arc<User>>) -> Self {
        found.map_or(Self::Unknown, Self::User)
    }
}

impl From<Option<Arc<Machine>>> for SenderEntry {
    fn from(found: Option<Arc<Machine>>) -> Self {
        found.map_or(Self::Unknown, Self::Machine)
    }
}
