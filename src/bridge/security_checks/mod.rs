//! The security checks on messages from MSMQ: at arrival in a session, and in the forwarder if they were pulled.

pub(super) mod diagnosis;
mod pulled;

use std::sync::Arc;

use tokio::sync::watch;

use crate::bridge::encryption::decryptor::DecryptionRequester;
use crate::bridge::encryption::throttle::DecryptionAttempt;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::{AccessListSource, Rejection};
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{Authenticate, Privacy};
use crate::directory::{CertificateDigest, Directory, Machine, PrivacyLevel, Queue, Unavailable, User};
use crate::mqqb::wire::{SecurityHeader, SenderId, UserMessage};
use crate::net::Clock;
use crate::security::{
    AccessDenied, AccessList, Authenticity, Certificate, Cipher, ClaimedSender, ClearBody, DecryptError,
    DirectoryAnswer, EncryptedBody, Groups, Provider, RecoveredSignature, SignatureClaim, WrongOwner,
};
use crate::telemetry::{Counters, GENUINE, OPENED, UNOPENED, UNREAD};

/// Runs the security checks on incoming messages: signature, sender identity, queue access and decryption (MS-MQQB
/// 3.1.5.8.3).
#[derive(Clone, Debug)]
pub(crate) struct SecurityChecker {
    directory: Option<Arc<dyn Directory>>,
    cpu_pool: CpuPool,
    clock: Clock,
    counters: Arc<Counters>,
}

/// The result of the security checks for an admitted message.
#[derive(Debug, Default)]
pub(crate) struct SecurityCheckResult {
    pub(crate) marks: AuthenticationFlags,
    /// The body, if it had to be decrypted.
    pub(crate) decrypted: Option<ClearBody>,
}

/// Why a message was not admitted.
#[derive(Debug)]
pub(crate) enum NotAdmitted {
    /// The message is refused permanently.
    Refused(Rejection),
    /// The checks cannot be completed now; the sender keeps the message and retries.
    Later(String),
}

/// Reason for abandoning a message whose session has ended. The sender will send it again.
const SESSION_ENDED: &str = "the session ended while the message waited to be decrypted";

/// Lets the security checks detect that a message's session has ended.
#[derive(Clone, Debug)]
pub(crate) struct SessionLiveness(watch::Receiver<()>);

impl SessionLiveness {
    /// Returns a handle that reports the session as ended once the returned `watch::Sender` is dropped.
    pub(crate) fn begin() -> (watch::Sender<()>, Self) {
        let (sender, receiver) = watch::channel(());
        (sender, Self(receiver))
    }

    /// Waits until the session ends. Cancel safe.
    async fn ended(&mut self) {
        while self.0.changed().await.is_ok() {}
    }
}

impl From<Rejection> for NotAdmitted {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection)
    }
}

impl From<Unavailable> for NotAdmitted {
    fn from(unavailable: Unavailable) -> Self {
        Self::Later(unavailable.to_string())
    }
}

/// The directory entry of a message's sender.
#[derive(Default)]
enum SenderEntry {
    #[default]
    Unknown,
    User(Arc<User>),
    Machine(Arc<Machine>),
}

impl SecurityChecker {
    pub(crate) const fn new(
        directory: Option<Arc<dyn Directory>>,
        cpu_pool: CpuPool,
        clock: Clock,
        counters: Arc<Counters>,
    ) -> Self {
        Self { directory, cpu_pool, clock, counters }
    }

    /// Returns whether any security check applies. Most messages are neither signed nor encrypted, and most queues
    /// accept them from any sender.
    pub(crate) fn is_needed(message: &UserMessage, route: &RouteEntry) -> bool {
        message.is_signed() || message.is_encrypted() || Self::has_requirements(route)
    }

    /// Returns whether the route may refuse a message that is neither signed nor encrypted.
    fn has_requirements(route: &RouteEntry) -> bool {
        let from = &route.config.from;
        from.authenticate == Authenticate::Required
            || from.privacy == Privacy::Required
            || !route.access.now().is_empty()
            || route.object.is_some()
    }

    /// Runs the security checks for the queue of `route`, and returns what was verified.
    pub(crate) async fn examine(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        requester: DecryptionRequester,
        session: &mut SessionLiveness,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        let outcome = self.run_checks(message, route, requester, session).await;
        if let Err(NotAdmitted::Refused(rejection)) = &outcome {
            match rejection {
                Rejection::BadSignature(_) | Rejection::WrongOwner { .. } | Rejection::Untrusted { .. } => {
                    self.counters.signatures.count(rejection.terms().reason);
                }
                Rejection::Unopened(_) => self.counters.bodies.count(UNOPENED),
                _ => {}
            }
        }
        outcome
    }

    async fn run_checks(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        requester: DecryptionRequester,
        session: &mut SessionLiveness,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        let from = &route.config.from;
        if from.privacy == Privacy::Required && !message.is_encrypted() {
            return Err(Rejection::NotEncrypted.into());
        }
        // A transparent route does not decrypt, so it cannot verify an encrypted message. It forwards the signature as
        // evidence.
        let is_opened = matches!(route.handling, BodyHandling::NonTransparent { .. }) || !message.is_encrypted();
        let claim = if is_opened { SignatureClaim::of(message, &route.signatures) } else { Ok(None) };
        let claim = claim.map_err(Rejection::BadSignature)?;
        let (claimant, demands) = self.admit(message, route, claim.as_ref()).await?;
        let (signature, unread) = match claim {
            Some(claim) => match self.open_signature(message, claim).await {
                Err(NotAdmitted::Refused(Rejection::BadSignature(bad))) if bad.is_unread() && !demands.proof => {
                    (None, Some(bad))
                }
                opened => (Some(opened?), None),
            },
            None => (None, None),
        };
        // Decrypt only after the access checks: repeated decryption attempts can be used as an oracle to recover a
        // body.
        let (body, attempt) = match (ClearBody::of(message), &route.handling) {
            (Some(body), _) => (Some(body), None),
            (None, BodyHandling::Transparent) => (None, None),
            (None, BodyHandling::NonTransparent { opener, ciphers, .. }) => {
                let sealed = EncryptedBody::of(message, ciphers).map_err(Rejection::Unopened)?;
                // The header shows that nothing can decide this body, so spare the RSA operation and the sender's
                // allowance of failed attempts.
                if (sealed.cipher(), sealed.provider()) == (Cipher::Rc4, Provider::Base)
                    && signature.is_none()
                    && route.key_forms().of_40_bits.is_none()
                    && !message.properties.body.is_empty()
                {
                    return Err(ambiguous(Cipher::Rc4));
                }
                let attempt = tokio::select! {
                    biased;
                    attempt = opener.attempt(requester) => attempt,
                    () = session.ended() => return Err(NotAdmitted::Later(SESSION_ENDED.to_owned())),
                };
                match opener.open_sealed(&sealed, ciphers, requester).await {
                    Ok(body) => {
                        self.counters.bodies.count(OPENED);
                        (Some(body), attempt)
                    }
                    Err(unopened) => {
                        if let (Some(attempt), false) = (attempt, unopened == DecryptError::Closed) {
                            attempt.mark_harmless();
                        }
                        return Err(Rejection::Unopened(unopened).into());
                    }
                }
            }
        };
        // A hash mismatch or an ambiguous body also counts as a failed decryption attempt.
        let (authenticity, mut body) = match (signature, body) {
            (Some(signature), Some(body)) => {
                let (authenticity, body) = self.verify(message, signature, body).await?;
                (authenticity, Some(body))
            }
            (_, body) => (Authenticity::Unsigned, body),
        };
        if let Some(body) = &mut body {
            body.resolve(route.key_forms()).map_err(|sealed_with| ambiguous(sealed_with.cipher))?;
        }
        attempt.map(DecryptionAttempt::mark_harmless).unwrap_or_default();
        let owner = claimant.owner(&authenticity);
        if let Some(proof) = authenticity.proof() {
            self.counters.signatures.count(GENUINE);
            tracing::debug!(
                event = "signature_verified", route = %route.config.name, source_machine = %message.id().source, message_id = %message.id(),
                version = %proof.version(), hash = %proof.hash(), reading = %proof.described(), owner = owner.is_proven(),
                "message signature verified"
            );
        }
        if let Some(unread) = &unread {
            self.counters.signatures.count(UNREAD);
            tracing::warn!(
                event = "signature_unread", route = %route.config.name, source_machine = %message.id().source,
                message_id = %message.id(), reason = %unread,
                "cannot parse the message signature; the message is delivered as not authenticated"
            );
        }
        let marks = AuthenticationFlags {
            signature_unread: unread.is_some(),
            ..AuthenticationFlags::of(&authenticity, &owner)
        };
        Ok(SecurityCheckResult { marks, decrypted: body.filter(|_| message.is_encrypted()) })
    }

    /// Runs the checks that depend neither on the body nor on the validity of the signature.
    async fn admit(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
    ) -> Result<(ClaimedSender, SecurityRequirements), NotAdmitted> {
        let admitted = self.admit_by(message, route, claim, CacheMode::Kept).await;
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
        if is_by_directory { self.admit_by(message, route, claim, CacheMode::New).await } else { admitted }
    }

    async fn admit_by(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        claim: Option<&SignatureClaim>,
        answers: CacheMode,
    ) -> Result<(ClaimedSender, SecurityRequirements), NotAdmitted> {
        let certificate = claim.map(SignatureClaim::certificate);
        let claimed = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
        let object = self.object(route, answers).await?;
        let demands = SecurityRequirements::of(route, object.as_deref());
        demands.check_privacy(message)?;
        let listed = object.as_ref().and_then(|object| object.access.as_ref());
        let of_route = route.access.now();
        let has_lists = !of_route.is_empty() || listed.is_some();
        let sender = match (&claimed, claim.is_some() || has_lists) {
            (Ok(claimed), true) => self.look_up(claimed, answers).await?,
            _ => SenderEntry::Unknown,
        };
        let claimant = ClaimedSender::of(message, certificate, |_| sender.certificates());
        let claimant = claimant.map_err(|wrong| match wrong {
            WrongOwner::DirectoryUnavailable => NotAdmitted::Later(wrong.to_string()),
            wrong => {
                let certificate = certificate.map(described).unwrap_or_default();
                Rejection::WrongOwner { wrong, certificate, has_directory: self.directory.is_some() }.into()
            }
        })?;
        let trusted = match (certificate, &route.trust) {
            (Some(certificate), Some(trust)) => {
                let checked = trust.judge(certificate, &claimant, self.clock.unix_now());
                Some(checked.map_err(|wrong| Rejection::Untrusted { wrong, certificate: described(certificate) })?)
            }
            _ => None,
        };
        if demands.proof && !claimant.is_registered() && trusted.is_none() {
            return Err(Rejection::Unproven { signed: message.is_signed() }.into());
        }
        let of_route = of_route.iter().map(|(list, access)| (*list, access));
        for (list, access) in of_route.chain(listed.map(|access| (AccessListSource::Descriptor, access))) {
            let permitted = self.permit(access, claimant.sender(), &sender);
            permitted.map_err(|denied| Rejection::AccessDenied { list, denied })?;
        }
        Ok((claimant, demands))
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
    async fn object(&self, route: &RouteEntry, answers: CacheMode) -> Result<Option<Arc<Queue>>, Unavailable> {
        let Some(directory) = &self.directory else { return Ok(None) };
        route.ask(directory.as_ref(), answers == CacheMode::New).await
    }

    /// Performs the RSA public key operation on a signature.
    async fn open_signature(
        &self,
        message: &UserMessage,
        claim: SignatureClaim,
    ) -> Result<RecoveredSignature, NotAdmitted> {
        let opened = if is_short(message, claim.certificate()) {
            claim.open()
        } else {
            self.cpu_pool.run(move || claim.open()).await.ok_or_else(broken)?
        };
        opened.map_err(|bad| Rejection::BadSignature(bad).into())
    }

    /// Compares the hashes. Returns the body too: where two plaintexts are possible, the signature selects one.
    async fn verify(
        &self,
        message: &UserMessage,
        signature: RecoveredSignature,
        mut body: ClearBody,
    ) -> Result<(Authenticity, ClearBody), NotAdmitted> {
        let (verified, body) = if is_short(message, signature.certificate()) {
            (signature.verify(message, &mut body), body)
        } else {
            let message = message.clone();
            let verify = move || (signature.verify(&message, &mut body), body);
            self.cpu_pool.run(verify).await.ok_or_else(broken)?
        };
        Ok((verified.map_err(Rejection::BadSignature)?, body))
    }

    async fn look_up(&self, sender: &SenderId, answers: CacheMode) -> Result<SenderEntry, Unavailable> {
        let Some(directory) = &self.directory else { return Ok(SenderEntry::Unknown) };
        Ok(match (sender, answers) {
            (SenderId::None, _) => SenderEntry::Unknown,
            (SenderId::Sid(sid), CacheMode::Kept) => directory.user_by_sid(sid).await?.into(),
            (SenderId::Sid(sid), CacheMode::New) => directory.user_by_sid_anew(sid).await?.into(),
            (SenderId::QueueManager(guid), CacheMode::Kept) => directory.machine_by_guid(*guid).await?.into(),
            (SenderId::QueueManager(guid), CacheMode::New) => directory.machine_by_guid_anew(*guid).await?.into(),
        })
    }
}

/// Whether cached directory entries may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheMode {
    /// Use cached entries.
    Kept,
    /// Query the directory again, as far as its rate limit allows.
    New,
}

/// A queue's security requirements: the stricter of the route's and the directory's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SecurityRequirements {
    /// The sender must be authenticated.
    proof: bool,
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

/// Size limits (key bits, body bytes, other signed bytes) for verifying a signature inline instead of on the CPU pool.
/// Within them verification takes under a millisecond, or a few if every signature layout is tried and fails.
const SHORT_KEY: usize = 2048;
const SHORT_BODY: usize = 64 << 10;
const SHORT_REST: usize = 8 << 10;

/// Returns whether the signature is cheap enough to verify inline. The body is hashed once; the fields after it are
/// hashed once per candidate layout.
fn is_short(message: &UserMessage, certificate: &Certificate) -> bool {
    let lists = message.multi_queue.as_ref().map_or(0, |multi_queue| {
        let lists = [&multi_queue.destination, &multi_queue.administration, &multi_queue.response];
        lists.iter().map(|list| list.format_name_list.len() + list.padding.len()).sum()
    });
    certificate.key().bits() <= SHORT_KEY
        && message.properties.body.len() <= SHORT_BODY
        && message.properties.extension.len() + lists <= SHORT_REST
}

/// The result for a body with two possible plaintexts. [`diagnosis`] tells it from an excluded cipher, because the route
/// allows this one. The sender gets the same acknowledgment as for any other body that is not decrypted.
fn ambiguous(cipher: Cipher) -> NotAdmitted {
    Rejection::Unopened(DecryptError::Cipher(cipher)).into()
}

/// The result for a verification task that panicked. The sender keeps the message, so that a bug does not lose it.
fn broken() -> NotAdmitted {
    NotAdmitted::Later("signature verification failed with an internal error".to_owned())
}

/// Describes a certificate by its names and by the digest under which directories list it.
fn described(certificate: &Certificate) -> String {
    format!("{}, MD5 {}", certificate.names(), CertificateDigest(certificate.digest()))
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::mqqb::wire::{Guid, MessageId, QueueField, WideText};
    use crate::security::{HashAlgorithm, PrivateKey, SignatureForm, SignaturePolicy, SignatureVersion, Signer};

    fn signed(bits: usize, body: usize, extension: usize) -> UserMessage {
        let file = format!("{}/tests/fixtures/vectors/keys/qm-local-{bits}.pem", env!("CARGO_MANIFEST_DIR"));
        let key = PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap();
        let certificate = Certificate::internal(&key, "a", "b", 1_700_000_000, 365, &mut rand::rng()).unwrap();
        let id = MessageId { source: Guid::derived(Guid::NULL, "x"), ordinal: 1 };
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        message.properties.label = Some(WideText::from_text("label"));
        message.properties.extension = vec![1; extension].into();
        message.properties.set_body(vec![1; body].into(), 8);
        let hash = HashAlgorithm::Sha256;
        let signer = Signer { key: &key, certificate: &certificate, hash, form: SignatureForm::Property };
        signer.sign(&mut message, SignatureVersion::V2, &mut rand::rng()).unwrap();
        message
    }

    /// While the CPU pool is busy, cheap verifications run inline and expensive ones wait without blocking.
    #[tokio::test]
    async fn expensive_signature_checks_run_on_the_cpu_pool() {
        let cpu_pool = CpuPool::new(2);
        let checker = SecurityChecker::new(None, cpu_pool.clone(), Clock::start(), Arc::default());
        for (bits, body, extension, is_short) in [
            (2048, 64 << 10, 8 << 10, true),
            (4096, 1, 0, false),
            (1024, (64 << 10) + 1, 0, false),
            (1024, 1, (8 << 10) + 1, false),
        ] {
            let message = signed(bits, body, extension);
            let claim = SignatureClaim::of(&message, &SignaturePolicy::default()).unwrap().unwrap();
            let body = ClearBody::of(&message).unwrap();
            let stop = cpu_pool.stop().await;
            let opened = claim.clone().open().unwrap();
            let at_once = checker.open_signature(&message, claim.clone()).now_or_never();
            assert_eq!(at_once.is_some(), is_short, "{bits}");
            let at_once = checker.verify(&message, opened.clone(), body.clone()).now_or_never();
            assert_eq!(at_once.is_some(), is_short, "{bits}");
            drop(stop);
            assert!(checker.open_signature(&message, claim).await.is_ok());
            assert!(checker.verify(&message, opened, body).await.unwrap().0.proof().is_some());
        }
    }
}
