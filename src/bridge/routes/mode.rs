//! The security mode of a route from MSMQ. `security_checks` applies it when a message arrives, and
//! `from_msmq::publishing::preparation` when the message is published.

use super::{RouteServices, policies};
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::reencryptor::Reencryptor;
use crate::config::{self, SecurityMode};
use crate::security::CipherPolicy;

/// The route's security mode. A transparent route has no decryptor, so it cannot decrypt a body by mistake.
#[derive(Clone, Debug)]
pub(crate) enum BodyHandling {
    /// The ciphertext and its wrapped key are forwarded unchanged.
    Transparent,
    /// Encrypted bodies are decrypted.
    NonTransparent {
        /// The decryptor. All routes share it, and with it the key cache.
        decryptor: BodyDecryptor,
        /// The allowed ciphers and key sizes.
        ciphers: CipherPolicy,
        /// The re-encryptor, if the route encrypts the bodies again for their consumer.
        reencryptor: Option<Reencryptor>,
    },
}

impl BodyHandling {
    pub(super) fn new(config: &config::Route, services: &RouteServices) -> Self {
        let RouteServices { decryptor, protector, .. } = services;
        match config.mode {
            SecurityMode::Transparent => Self::Transparent,
            SecurityMode::NonTransparent => Self::NonTransparent {
                decryptor: decryptor.clone(),
                ciphers: policies::ciphers(&config.from.ciphers),
                reencryptor: config.reseal.clone().map(|recipient| Reencryptor::new(recipient, protector.clone())),
            },
        }
    }
}
