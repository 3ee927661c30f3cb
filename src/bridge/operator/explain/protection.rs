//! A signed or encrypted example message. The explainer has no keys, so the message has only the fields of such a one.

use bytes::Bytes;
use msmq::wire::{SecurityHeader, SecurityItem, SenderId, UserMessage};

use super::{ExampleOutcome, Explainer};
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::security_checks::{NotAdmitted, SecurityChecker};
use crate::directory::{CacheMode, UserDetail, UserQuery};
use crate::security::{Cipher, DecryptError, HashAlgorithm, Provider, WrongOwner};

/// The cipher and the hash algorithm that Windows chooses.
const CIPHER: Cipher = Cipher::Aes256;
const HASH: HashAlgorithm = HashAlgorithm::Sha512;
/// The size of an RSA value for a key of 2048 bits.
const RSA_SIZE: usize = 256;
const WRAPPED_KEY_SIZE: usize = 12 + RSA_SIZE;

/// When the example message is encrypted.
#[derive(Clone, Copy, Debug)]
pub enum ExampleEncryption {
    /// Not even if the route requires it.
    Never,
    /// If the route or the directory would otherwise refuse it.
    IfRequired,
    /// Whatever the route requires.
    Always,
}

impl Explainer {
    /// Signs and encrypts the message as far as its queue requires, and returns notes that say so.
    pub(super) async fn protect(
        &self,
        message: &mut UserMessage,
        route: &RouteEntry,
        encryption: ExampleEncryption,
    ) -> Vec<String> {
        // A failed lookup is reported when the message is checked.
        let required = self.checker.requirements(route).await.unwrap_or_default();
        let must_encrypt = match encryption {
            ExampleEncryption::Never => false,
            ExampleEncryption::IfRequired => required.encrypted,
            ExampleEncryption::Always => true,
        };
        // Otherwise no signature could prove anything.
        let must_sign = required.proof && (self.checker.directory().is_some() || route.trust.is_some());
        [must_encrypt.then(|| encrypt(message, route)), must_sign.then(|| sign(message))]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Runs the checks that need no key, and takes a signature for valid.
    pub(super) async fn check(
        &self,
        checker: &SecurityChecker,
        message: &UserMessage,
        route: &RouteEntry,
    ) -> Result<AuthenticationFlags, NotAdmitted> {
        let sender = message.security.as_ref().and_then(|security| security.sender().ok());
        match sender.filter(|_| message.is_signed()) {
            None => drop(checker.check_transparent(message, route).await?),
            Some(SenderId::Sid(sid)) => {
                let directory = checker.directory();
                let user = match directory {
                    Some(directory) => {
                        directory.user(&UserQuery::by_sid(&sid, UserDetail::Certificates), CacheMode::Cached).await?
                    }
                    None => None,
                };
                let wrong = if user.is_some() { WrongOwner::OtherCertificate } else { WrongOwner::UnknownSender };
                let (certificate, has_directory) = ("nobody that the directory lists".to_owned(), directory.is_some());
                let mut outcome = Err(Rejection::WrongOwner { wrong, certificate, has_directory }.into());
                for certificate in user.iter().flat_map(|user| &user.certificates) {
                    if outcome.is_err() {
                        outcome = checker.check_transparent(&with_certificate(message, certificate), route).await;
                    }
                }
                outcome?;
            }
            Some(_) => checker.requirements(route).await?.check_privacy(message)?,
        }
        let is_verified = match &route.handling {
            BodyHandling::Transparent => !message.is_encrypted(),
            BodyHandling::NonTransparent { ciphers, .. }
                if message.is_encrypted() && !ciphers.ciphers.contains(&CIPHER) =>
            {
                return Err(Rejection::Unopened(DecryptError::Cipher(CIPHER)).into());
            }
            BodyHandling::NonTransparent { .. } => true,
        };
        let (is_signed, has_owner) = (message.is_signed(), checker.directory().is_some());
        Ok(AuthenticationFlags {
            authenticated: is_signed && is_verified && has_owner,
            certificate_verified: is_signed && is_verified && !has_owner,
            certificate_checked: is_signed && !is_verified,
            signature: (is_signed && is_verified).then_some(route.signatures.min_version),
            signature_unread: false,
        })
    }
}

impl From<NotAdmitted> for ExampleOutcome {
    fn from(why: NotAdmitted) -> Self {
        match why {
            NotAdmitted::Refused(rejection) => Self::refused(&rejection),
            NotAdmitted::Later(why) => Self::Held { why },
        }
    }
}

fn encrypt(message: &mut UserMessage, route: &RouteEntry) -> String {
    let security = message.security.get_or_insert_default();
    security.flags |= SecurityHeader::ENCRYPTED | SecurityHeader::DATA_PRESENT;
    security.encryption_key = SecurityItem::new(vec![0; WRAPPED_KEY_SIZE].into());
    message.properties.encryption_algorithm = CIPHER.calg();
    message.properties.privacy_level = Provider::Aes.privacy_level();
    let recipient = match route.handling {
        BodyHandling::Transparent => "the consumer, and the route passes the ciphertext on",
        BodyHandling::NonTransparent { .. } => "the bridge, and the route decrypts it",
    };
    format!("this message is encrypted with {CIPHER} for {recipient}")
}

fn sign(message: &mut UserMessage) -> String {
    let security = message.security.get_or_insert_default();
    let note = match security.sender() {
        Ok(SenderId::Sid(sid)) => format!("this message is signed by {sid}"),
        _ => "this message is signed by a sender that the route admits; --sender checks a particular one".to_owned(),
    };
    security.flags |= SecurityHeader::DEFAULT_PROVIDER | SecurityHeader::DATA_PRESENT;
    security.signature = SecurityItem::new(vec![0; RSA_SIZE].into());
    security.sender_certificate = SecurityItem::new(vec![0; RSA_SIZE].into());
    message.properties.hash_algorithm = HASH.calg();
    note
}

fn with_certificate(message: &UserMessage, certificate: &Bytes) -> UserMessage {
    let mut message = message.clone();
    message.security.get_or_insert_default().sender_certificate = SecurityItem::new(certificate.clone());
    message
}
