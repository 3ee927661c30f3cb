//! The security checks on messages from MSMQ: at arrival in a session, and in the forwarder if they were pulled.
//!
//! [`SecurityChecker::run_checks`] applies the route's security mode. The checks then run in this order: the sender and
//! its [`access`] to the queue, the decryption of the body, and the [`signature`], which covers the plaintext. A
//! transparent route leaves the last two to the consumer of an encrypted message.

mod access;
mod certificates;
pub(super) mod diagnosis;
mod occasion;
mod pulled;
mod signature;

use std::sync::Arc;

use msmq::net::Clock;
use msmq::wire::{SenderId, UserMessage};
use tokio::sync::watch;

use self::certificates::CertificateCache;
pub(crate) use self::occasion::Occasion;
use crate::bridge::encryption::decryptor::{BodyDecryptor, DecryptFailure, DecryptionRequester};
use crate::bridge::encryption::key_use::KeyUser;
use crate::bridge::encryption::throttle::DecryptionAttempt;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{Authenticate, Privacy};
use crate::directory::{Directory, Unavailable};
use crate::security::{
    Authenticity, BadSignature, Cipher, CipherPolicy, ClaimedSender, ClearBody, DecryptError, EncryptedBody, Provider,
    RecoveredSignature, SignatureClaim, SignatureVersion,
};
use crate::telemetry::{Counters, GENUINE, OPENED, UNOPENED, UNREAD};

/// Runs the security checks on incoming messages: signature, sender identity, queue access and decryption (MS-MQQB
/// 3.1.5.8.3).
#[derive(Clone, Debug)]
pub(crate) struct SecurityChecker {
    directory: Option<Arc<dyn Directory>>,
    certificates: Arc<CertificateCache>,
    cpu_pool: CpuPool,
    clock: Clock,
    counters: Arc<Counters>,
    occasion: Occasion,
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

impl From<DecryptFailure> for NotAdmitted {
    fn from(failure: DecryptFailure) -> Self {
        match failure {
            DecryptFailure::Invalid(error) => Self::Refused(Rejection::Unopened(error)),
            DecryptFailure::Interrupted(interrupted) => Self::Later(interrupted.to_string()),
        }
    }
}

impl From<Unavailable> for NotAdmitted {
    fn from(unavailable: Unavailable) -> Self {
        Self::Later(unavailable.to_string())
    }
}

/// A sender that may use the queue, provided that its signature matches the body.
struct AdmittedSender {
    claimed: ClaimedSender,
    signature: Option<RecoveredSignature>,
    /// Why the signature could not be parsed. The message then counts as unsigned.
    unread_signature: Option<BadSignature>,
}

impl SecurityChecker {
    pub(crate) fn new(
        directory: Option<Arc<dyn Directory>>,
        cpu_pool: CpuPool,
        clock: Clock,
        counters: Arc<Counters>,
    ) -> Self {
        Self {
            directory,
            certificates: Arc::new(CertificateCache::new()),
            cpu_pool,
            clock,
            counters,
            occasion: Occasion::Arrival,
        }
    }

    /// Returns a checker for a message that has been in a queue before.
    pub(crate) fn on(&self, occasion: Occasion) -> Self {
        Self { occasion, ..self.clone() }
    }

    /// Returns whether any security check applies. Most messages are neither signed nor encrypted, and most queues
    /// accept them from any sender.
    pub(crate) fn is_needed(message: &UserMessage, route: &RouteEntry) -> bool {
        message.is_signed() || message.is_encrypted() || Self::has_requirements(route)
    }

    /// Returns whether the route may refuse a message that another route, or its own former settings, have admitted.
    pub(crate) fn is_needed_again(message: &UserMessage, route: &RouteEntry) -> bool {
        Self::is_restricted(route) || SignatureClaim::of(message, &route.signatures).is_err()
    }

    /// Returns whether the route restricts senders, privacy or the versions of signatures.
    pub(crate) fn is_restricted(route: &RouteEntry) -> bool {
        let from = &route.config.from;
        Self::has_requirements(route)
            || from.privacy == Privacy::None
            || route.trust.is_some()
            || route.signatures.min_version > SignatureVersion::V1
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
                    self.counters.signatures.count(rejection.code().reason);
                }
                Rejection::Unopened(_) => self.counters.bodies.count(UNOPENED),
                _ => {}
            }
        }
        outcome
    }

    /// Applies the route's security mode, which matters only for an encrypted message.
    async fn run_checks(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        requester: DecryptionRequester,
        session: &mut SessionLiveness,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        match (ClearBody::of(message), &route.handling) {
            (Some(body), _) => self.check_unencrypted(message, route, body).await,
            (None, BodyHandling::Transparent) => self.check_transparent(message, route).await,
            (None, BodyHandling::NonTransparent { decryptor, ciphers, .. }) => {
                self.check_non_transparent(message, route, decryptor, ciphers, requester, session).await
            }
        }
    }

    async fn check_unencrypted(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        body: ClearBody,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        if route.config.from.privacy == Privacy::Required {
            return Err(Rejection::NotEncrypted.into());
        }
        let sender = self.admit_sender(message, route).await?;
        let (marks, _) = self.authenticate(message, route, sender, body).await?;
        Ok(SecurityCheckResult { marks, decrypted: None })
    }

    /// Checks everything but the body and the signature itself.
    pub(crate) async fn check_transparent(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        let checks_certificates = self.directory.is_some()
            || route.trust.is_some()
            || route.config.from.authenticate == Authenticate::Required;
        let claim = if checks_certificates { self.claim(message, route)? } else { None };
        let (claimed, _) = self.check_access(message, route, claim.as_ref()).await?;
        let is_trusted = claim.is_some() && route.trust.is_some() && *claimed.sender() == SenderId::None;
        let certificate_checked = claimed.is_registered() || is_trusted;
        let marks = AuthenticationFlags { certificate_checked, ..AuthenticationFlags::default() };
        Ok(SecurityCheckResult { marks, decrypted: None })
    }

    /// Decrypts only for a sender with access, and limits its failures, because they can serve as an oracle to recover
    /// a body.
    async fn check_non_transparent(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        decryptor: &BodyDecryptor,
        ciphers: &CipherPolicy,
        requester: DecryptionRequester,
        session: &mut SessionLiveness,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        let sender = self.admit_sender(message, route).await?;
        let encrypted = EncryptedBody::of(message, ciphers).map_err(Rejection::Unopened)?;
        if sender.signature.is_none() && is_always_ambiguous(message, &encrypted, route) {
            return Err(ambiguous(encrypted.cipher()));
        }
        let attempt = tokio::select! {
            biased;
            attempt = decryptor.begin_attempt(requester) => attempt,
            () = session.ended() => return Err(NotAdmitted::Later(SESSION_ENDED.to_owned())),
        };
        // From here on, an early return counts as a failed attempt.
        let body = match decryptor.decrypt(&encrypted, ciphers, requester).await {
            Ok(body) => body,
            Err(failure) => {
                if !failure.depends_on_key() {
                    mark_harmless(attempt);
                }
                return Err(failure.into());
            }
        };
        self.counters.bodies.count(OPENED);
        let (marks, body) = self.authenticate(message, route, sender, body).await?;
        mark_harmless(attempt);
        if let (DecryptionRequester::Sender { address, .. }, Some(key)) = (requester, body.private_key()) {
            decryptor.record_use(key, &KeyUser::Machine(encrypted.source(), address));
        }
        Ok(SecurityCheckResult { marks, decrypted: Some(body) })
    }

    fn claim(&self, message: &UserMessage, route: &RouteEntry) -> Result<Option<SignatureClaim>, Rejection> {
        SignatureClaim::with_parser(message, &route.signatures, |der| self.certificates.parse(der))
            .map_err(Rejection::BadSignature)
    }

    /// Runs the checks that need no plaintext: the sender's identity and access, and the RSA part of its signature.
    async fn admit_sender(&self, message: &UserMessage, route: &RouteEntry) -> Result<AdmittedSender, NotAdmitted> {
        let claim = self.claim(message, route)?;
        let (claimed, requirements) = self.check_access(message, route, claim.as_ref()).await?;
        let mut sender = AdmittedSender { claimed, signature: None, unread_signature: None };
        if let Some(claim) = claim {
            match self.recover_signature(message, claim).await {
                Err(NotAdmitted::Refused(Rejection::BadSignature(bad))) if bad.is_unread() && !requirements.proof => {
                    sender.unread_signature = Some(bad);
                }
                recovered => sender.signature = Some(recovered?),
            }
        }
        Ok(sender)
    }

    /// Verifies the sender's signature over the plaintext. Returns what it proves, and the body with one plaintext.
    async fn authenticate(
        &self,
        message: &UserMessage,
        route: &RouteEntry,
        AdmittedSender { claimed, signature, unread_signature }: AdmittedSender,
        body: ClearBody,
    ) -> Result<(AuthenticationFlags, ClearBody), NotAdmitted> {
        let (authenticity, mut body) = match signature {
            Some(signature) => self.verify_signature(message, signature, body).await?,
            None => (Authenticity::Unsigned, body),
        };
        body.resolve(route.config.from.key_forms).map_err(|parameters| ambiguous(parameters.cipher))?;
        let owner = claimed.owner(&authenticity);
        if let Some(proof) = authenticity.proof() {
            self.counters.signatures.count(GENUINE);
            tracing::debug!(
                event = "signature_verified", route = %route.config.name, source_machine = %message.id().source, message_id = %message.id(),
                version = %proof.version(), hash = %proof.hash(), reading = %proof.described(), owner = owner.is_proven(),
                "message signature verified"
            );
        }
        if let Some(reason) = &unread_signature {
            self.counters.signatures.count(UNREAD);
            tracing::warn!(
                event = "signature_unread", route = %route.config.name, source_machine = %message.id().source,
                message_id = %message.id(), reason = %reason,
                "cannot parse the message signature; the message is delivered as not authenticated"
            );
        }
        let signature_unread = unread_signature.is_some();
        Ok((AuthenticationFlags { signature_unread, ..AuthenticationFlags::of(&authenticity, &owner) }, body))
    }
}

fn mark_harmless(attempt: Option<DecryptionAttempt>) {
    if let Some(attempt) = attempt {
        attempt.mark_harmless();
    }
}

/// Returns whether the header already shows that only a signature could decide between two plaintexts. Refusing such a
/// body at once spares the RSA operation, and the sender's limit of failed attempts.
fn is_always_ambiguous(message: &UserMessage, body: &EncryptedBody, route: &RouteEntry) -> bool {
    (body.cipher(), body.provider()) == (Cipher::Rc4, Provider::Base)
        && route.config.from.key_forms.of_40_bits.is_none()
        && !message.properties.body.is_empty()
}

/// The result for a body with two possible plaintexts. [`diagnosis`] tells it from an excluded cipher, because the route
/// allows this one. The sender gets the same acknowledgment as for any other body that is not decrypted.
fn ambiguous(cipher: Cipher) -> NotAdmitted {
    Rejection::Unopened(DecryptError::Cipher(cipher)).into()
}
