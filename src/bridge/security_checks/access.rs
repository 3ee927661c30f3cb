//! Checks the sender's identity and its access to the queue, which needs no plaintext.

use std::sync::Arc;

use bytes::Bytes;
use msmq::wire::{SecurityHeader, SenderId, UserMessage};

use super::{NotAdmitted, SecurityChecker};
use crate::bridge::routes::rejection::{AccessListSource, Rejection};
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::config::{Authenticate, Privacy};
use crate::directory::{
    AccountState, Answer, CacheMode, CertificateDigest, Directory, Machine, PrivacyLevel, Queue, Unavailable, User,
    UserDetail, UserQuery,
};
use crate::security::{
    AccessDenied, AccessList, Certificate, ClaimedSender, DirectoryAnswer, Groups, Permit, SignatureClaim,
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
                    | Rejection::AccountDenied(_)
                    | Rejection::NotEncrypted
                    | Rejection::NotPrivate
            ))
        );
        // A certificate may have been registered, or access granted, since the directory entry was cached.
        if is_by_directory { self.check_access_with(message, route, claim, CacheMode::Fresh).await } else { admitted }
    }

    /// Asks the directory only what can change the outcome. A check that it does not answer makes the message wait,
    /// unless another check refuses it.
    async fn check_access_with(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
        cache_mode: CacheMode,
    ) -> Result<(ClaimedSender, SecurityRequirements), NotAdmitted> {
        let mut unanswered = Unanswered::default();
        let object = unanswered.note(self.object(route, cache_mode).await).flatten();
        let requirements = SecurityRequirements::of(route, object.as_deref());
        requirements.check_privacy(message)?;
        let claimed = self.check_certificate(message, route, claim, requirements, cache_mode).await?;
        let of_route = route.access.now();
        let of_route = of_route.iter().map(|(source, list)| (*source, list));
        let of_object =
            object.iter().filter_map(|object| Some((AccessListSource::Descriptor, object.access.as_ref()?)));
        // A queue manager needs no token, so its account matters only for its signature.
        let mut does_account_count = claimed.is_registered();
        for (source, list) in of_route.chain(of_object) {
            if list.is_open() || self.occasion.has_passed_lists() {
                continue;
            }
            does_account_count |= matches!(claimed.sender(), SenderId::Sid(_));
            if let Some(Err(denied)) = unanswered.note(self.permit(list, claimed.sender(), cache_mode).await) {
                return Err(Rejection::AccessDenied { list: source, denied }.into());
            }
        }
        if does_account_count
            && let Some(rules) = self.occasion.account_rules(message, &claimed)
            && let Some(Some(state)) = unanswered.note(self.account_state(claimed.sender(), cache_mode).await)
        {
            let check = |time| state.denial(rules, time).map_or(Ok(()), Err);
            self.occasion.in_time(self.clock.unix_now(), check).map_err(Rejection::AccountDenied)?;
        }
        unanswered.0.map_or(Ok((claimed, requirements)), |error| Err(error.into()))
    }

    /// Checks that a certificate belongs to the sender, and that the queue gets the proof that it demands.
    async fn check_certificate(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
        requirements: SecurityRequirements,
        cache_mode: CacheMode,
    ) -> Result<ClaimedSender, NotAdmitted> {
        let certificate = claim.map(SignatureClaim::certificate);
        let sender = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
        let signer = match (certificate, &sender) {
            (Some(certificate), _) if self.occasion.has_proven_sender() => SignerEntry::Proven(certificate.der()),
            (Some(_), Ok(sender)) => self.signer(sender, cache_mode).await?,
            _ => SignerEntry::Unknown,
        };
        // Without a directory, the consumer of a transparent route knows whose certificate it is.
        let is_left_to_consumer = self.directory.is_none()
            && !requirements.proof
            && message.is_encrypted()
            && matches!(route.handling, BodyHandling::Transparent);
        let claimed =
            ClaimedSender::of(message, certificate.filter(|_| !is_left_to_consumer), |_| signer.certificates());
        let claimed = claimed.map_err(|wrong| -> NotAdmitted {
            let certificate = certificate.map_or_default(described);
            Rejection::WrongOwner { wrong, certificate, has_directory: self.directory.is_some() }.into()
        })?;
        if let (Some(certificate), Some(trust)) = (certificate, &route.trust) {
            let judged = self.occasion.in_time(self.clock.unix_now(), |time| trust.judge(certificate, &claimed, time));
            judged.map_err(|wrong| Rejection::Untrusted { wrong, certificate: described(certificate) })?;
        } else if requirements.proof && !claimed.is_registered() {
            return Err(Rejection::Unproven { signed: message.is_signed() }.into());
        }
        Ok(claimed)
    }

    async fn permit(
        &self,
        list: &AccessList,
        sender: &SenderId,
        cache_mode: CacheMode,
    ) -> Result<Result<Permit, AccessDenied>, Unavailable> {
        if let (SenderId::Sid(sid), Some(directory)) = (sender, &self.directory)
            && !list.is_decided(sid, None, Groups::default())
            && let query = UserQuery::by_sid(sid, UserDetail::Access(list.clone()))
            && let Some(user) = directory.user(&query, cache_mode).await?
        {
            let groups = Groups { names: &directory.names_of_groups(&user), sids: &user.group_sids };
            return Ok(list.permit_user(sender, Some(&user.name), groups));
        }
        Ok(list.permit(sender, Groups::default()))
    }

    async fn account_state(&self, sender: &SenderId, cache_mode: CacheMode) -> Answer<AccountState> {
        let Some(directory) = &self.directory else { return Ok(None) };
        directory.account_state(sender, cache_mode).await
    }

    /// Returns what the queue demands now. The route learns that from its queue object, too.
    pub(crate) async fn requirements(&self, route: &RouteEntry) -> Result<SecurityRequirements, Unavailable> {
        Ok(SecurityRequirements::of(route, self.object(route, CacheMode::Cached).await?.as_deref()))
    }

    pub(crate) fn directory(&self) -> Option<&dyn Directory> {
        self.directory.as_deref()
    }

    /// Looks up the route's queue object in an external directory.
    async fn object(&self, route: &RouteEntry, cache_mode: CacheMode) -> Answer<Queue> {
        let Some(directory) = self.directory.as_ref().filter(|_| !self.occasion.has_passed_lists()) else {
            return Ok(None);
        };
        route.ask(directory.as_ref(), cache_mode, self.clock).await
    }

    async fn signer(&self, sender: &SenderId, cache_mode: CacheMode) -> Result<SignerEntry<'static>, Unavailable> {
        let Some(directory) = &self.directory else { return Ok(SignerEntry::Unknown) };
        let found = match sender {
            SenderId::None => None,
            SenderId::Sid(sid) => directory
                .user(&UserQuery::by_sid(sid, UserDetail::Certificates), cache_mode)
                .await?
                .map(SignerEntry::User),
            SenderId::QueueManager(guid) => {
                directory.machine_by_guid(*guid, cache_mode).await?.map(SignerEntry::Machine)
            }
        };
        Ok(found.unwrap_or(SignerEntry::Unknown))
    }
}

/// The first lookup that has failed.
#[derive(Default)]
struct Unanswered(Option<Unavailable>);

impl Unanswered {
    fn note<T>(&mut self, answer: Result<T, Unavailable>) -> Option<T> {
        answer.map_err(|error| self.0.get_or_insert(error)).ok()
    }
}

/// A queue's security requirements: the stricter of the route's and the directory's settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecurityRequirements {
    /// The sender must be authenticated.
    pub(crate) proof: bool,
    /// The body must be encrypted.
    pub(crate) encrypted: bool,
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

    pub(crate) fn check_privacy(self, message: &UserMessage) -> Result<(), Rejection> {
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

/// The directory entry of a signed message's sender.
enum SignerEntry<'a> {
    Unknown,
    User(Arc<User>),
    Machine(Arc<Machine>),
    /// The entry had this certificate when the message arrived.
    Proven(&'a Bytes),
}

impl SignerEntry<'_> {
    fn certificates(&self) -> DirectoryAnswer<'_> {
        let (certificates, is_damaged) = match self {
            Self::Unknown => return DirectoryAnswer::Unknown,
            Self::Proven(certificate) => return DirectoryAnswer::Certificates(std::slice::from_ref(certificate)),
            Self::User(user) => (&user.certificates, user.has_damaged_certificates),
            Self::Machine(machine) => (&machine.certificates, machine.has_damaged_certificates),
        };
        if is_damaged { DirectoryAnswer::Damaged(certificates) } else { DirectoryAnswer::Certificates(certificates) }
    }
}
