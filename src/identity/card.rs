//! The public identity of a queue manager, as printed by `mqbridge id`.

use std::fmt;

use serde::Serialize;

use super::{FormerKey, Identity, PrivateKeys, PublishedKey};
use crate::config::QueueManagerConfig;
use crate::security::{KeyError, Provider, PublicKey};
use crate::text::Hex;

/// The public identity of a queue manager: names, GUID and public keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct IdentityCard {
    /// The computer name.
    pub name: String,
    /// The queue manager's GUID, in lower case.
    pub guid: String,
    /// Creation time of the identity, in RFC 3339 format.
    pub created: String,
    /// All names and addresses that the bridge accepts as its own, starting with the computer name.
    pub names: Vec<String>,
    /// The distinct public keys that senders encrypt for.
    pub public_keys: Vec<PublicKeyCard>,
    /// Previously published keys that can still decrypt messages.
    pub former_keys: Vec<FormerKeyCard>,
}

/// A public key in PEM and PUBLICKEYBLOB form, for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PublicKeyCard {
    /// The Windows cryptographic providers that use this key: `base`, `enhanced`, `aes`.
    pub providers: Vec<String>,
    /// Key length in bits.
    pub bits: usize,
    /// The fingerprint that `status --keys` shows; see [`PublicKey::fingerprint`].
    pub fingerprint: String,
    /// The key as a PEM-encoded `SubjectPublicKeyInfo`.
    pub pem: String,
    /// PUBLICKEYBLOB (MS-MQQB 2.4.1), hexadecimal.
    pub publickeyblob: String,
}

/// Description of a key that is no longer published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FormerKeyCard {
    /// Path of the private key file.
    pub file: String,
    /// The number to pass to `key retire --former`; absent if the configuration names the file.
    pub number: Option<u32>,
    /// Key length in bits.
    pub bits: usize,
    /// Fingerprint of the public key; see [`PublicKey::fingerprint`].
    pub fingerprint: String,
}

impl Identity {
    /// Returns the public description of this identity and its keys.
    pub fn card(&self, config: &QueueManagerConfig, keys: &PrivateKeys) -> Result<IdentityCard, KeyError> {
        let published = keys.published.iter().map(PublicKeyCard::of_published);
        Ok(IdentityCard {
            name: config.name.clone(),
            guid: self.guid.to_string(),
            created: self.created.to_string(),
            names: std::iter::once(&config.name).chain(&config.accept_as).cloned().collect(),
            public_keys: published.collect::<Result<_, _>>()?,
            former_keys: keys.former.iter().map(FormerKeyCard::of).collect(),
        })
    }
}

impl PublicKeyCard {
    /// Describes a public key that is used for `providers`.
    pub fn of(key: &PublicKey, providers: &[Provider]) -> Result<Self, KeyError> {
        Ok(Self {
            providers: providers.iter().map(ToString::to_string).collect(),
            bits: key.bits(),
            fingerprint: key.fingerprint()?,
            pem: key.to_pem()?,
            publickeyblob: Hex(&key.to_blob()).to_string(),
        })
    }

    /// Describes a published key and its providers.
    pub fn of_published(key: &PublishedKey) -> Result<Self, KeyError> {
        Self::of(key.key.public(), &key.providers)
    }

    /// Returns a suffix that names the key's providers, or an empty string if it is used for all.
    pub fn purpose(&self) -> String {
        if self.providers.len() == Provider::ALL.len() {
            String::new()
        } else {
            format!(" for {}", self.providers.join(" and "))
        }
    }
}

impl FormerKeyCard {
    /// Describes a former key.
    pub fn of(key: &FormerKey) -> Self {
        let public = key.key.public();
        Self {
            file: key.file.display().to_string(),
            number: key.number,
            bits: public.bits(),
            fingerprint: public.fingerprint().unwrap_or_default(),
        }
    }
}

/// Formats the key as one line of text.
impl fmt::Display for FormerKeyCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, number, bits, fingerprint } = self;
        write!(f, "{file}, RSA with {bits} bits")?;
        if let Some(number) = number {
            write!(f, ", number {number}")?;
        }
        write!(f, ", fingerprint {fingerprint}")
    }
}

/// Formats the identity as `mqbridge id` prints it.
impl fmt::Display for IdentityCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "name   {}", self.name)?;
        writeln!(f, "guid   {}", self.guid)?;
        writeln!(f, "made   {}", self.created)?;
        writeln!(f, "names  {}", self.names.join(", "))?;
        for key in &self.public_keys {
            writeln!(f, "\npublic key{}, RSA with {} bits, fingerprint {}", key.purpose(), key.bits, key.fingerprint)?;
            writeln!(f, "{}", key.pem)?;
            writeln!(f, "the same key as PUBLICKEYBLOB, hexadecimal\n{}", key.publickeyblob)?;
        }
        if !self.former_keys.is_empty() {
            writeln!(f, "\nformer keys, still used for decryption")?;
        }
        for key in &self.former_keys {
            writeln!(f, "{key}")?;
        }
        Ok(())
    }
}
