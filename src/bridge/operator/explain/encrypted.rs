//! An encrypted example message. The explainer has no keys, so the message has only the fields of an encrypted one.

use super::Explainer;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::routes::{BodyHandling, RouteEntry};
use crate::bridge::security_checks::{NotAdmitted, SecurityCheckResult};
use crate::mqqb::wire::{SecurityHeader, SecurityItem, UserMessage};
use crate::security::{Cipher, DecryptError, Provider};

/// The cipher that Windows chooses.
const CIPHER: Cipher = Cipher::Aes256;
/// The size of a symmetric key that is wrapped for an RSA key of 2048 bits.
const WRAPPED_KEY_SIZE: usize = 12 + 256;

/// When the example message is encrypted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExampleEncryption {
    Never,
    /// If the route or the directory would otherwise refuse it.
    IfRequired,
    Always,
}

/// Marks the message as encrypted, and returns a note that says so.
pub(super) fn mark(message: &mut UserMessage, route: &RouteEntry) -> String {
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

impl Explainer {
    pub(super) async fn must_encrypt(
        &self,
        encryption: ExampleEncryption,
        message: &UserMessage,
        route: &RouteEntry,
    ) -> bool {
        match encryption {
            ExampleEncryption::Never => false,
            ExampleEncryption::IfRequired => {
                let checked = self.checker.check_transparent(message, route).await;
                matches!(checked, Err(NotAdmitted::Refused(Rejection::NotEncrypted)))
            }
            ExampleEncryption::Always => true,
        }
    }

    /// Runs the checks that need no key, and removes the mark if the route would decrypt the message.
    pub(super) async fn check_encrypted(
        &self,
        message: &mut UserMessage,
        route: &RouteEntry,
    ) -> Result<SecurityCheckResult, NotAdmitted> {
        let checked = self.checker.check_transparent(message, route).await?;
        if let BodyHandling::NonTransparent { ciphers, .. } = &route.handling {
            if !ciphers.ciphers.contains(&CIPHER) {
                return Err(Rejection::Unopened(DecryptError::Cipher(CIPHER)).into());
            }
            message.security.get_or_insert_default().flags &= !SecurityHeader::ENCRYPTED;
        }
        Ok(checked)
    }
}
