//! The entries of a directory: users, machines and queues.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use md5::{Digest, Md5};
use msmq::wire::{Guid, QueuePath, Sid};

pub(super) use crate::config::names::machine_address::is_host_name;
pub use crate::config::names::machine_address::{Host, MachineAddress};
use crate::config::names::queue_name::check_name;
use crate::security::{AccessList, Cipher, Provider, PublicKey};
use crate::text::Hex;

/// A user (`User`, MS-MQDMPR 3.1.1.15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's security identifier.
    pub sid: Sid,
    /// Account name, as `DOMAIN\name`.
    pub name: String,
    /// Names of the user's groups.
    pub groups: Vec<String>,
    /// SIDs of the user's groups.
    pub group_sids: Vec<Sid>,
    /// The user's registered certificates, DER-encoded.
    pub certificates: Vec<Bytes>,
    /// Whether the registered certificate list is damaged, so that `certificates` may be incomplete.
    pub has_damaged_certificates: bool,
}

/// A machine with a queue manager (`QueueManager`, MS-MQDMPR 3.1.1.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The queue manager's identifier.
    pub guid: Guid,
    /// The computer name.
    pub name: String,
    /// Network addresses in order of preference. May be empty; the computer name can be resolved too.
    pub addresses: Vec<MachineAddress>,
    /// Public keys for encrypting messages to this machine.
    pub keys: PublicKeys,
    /// Whether the published keys are unreadable, so that a key missing from `keys` may still exist.
    pub has_damaged_keys: bool,
    /// The machine's signing certificates, DER-encoded.
    pub certificates: Vec<Bytes>,
    /// Whether the registered certificate list is damaged, so that `certificates` may be incomplete.
    pub has_damaged_certificates: bool,
}

/// Error: a machine has no usable public key for the cipher.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoKey(String);

impl Machine {
    /// Returns the key for a cipher: the AES provider's for AES; for RC2 and RC4 the enhanced provider's, or else the
    /// base provider's.
    pub fn key_for(&self, cipher: Cipher) -> Result<(Provider, &PublicKey), NoKey> {
        let PublicKeys { base, enhanced, aes } = &self.keys;
        match cipher {
            Cipher::Aes128 | Cipher::Aes192 | Cipher::Aes256 => self.first_key(cipher.name(), &[(Provider::Aes, aes)]),
            Cipher::Rc2 | Cipher::Rc4 => {
                self.first_key(cipher.name(), &[(Provider::Enhanced, enhanced), (Provider::Base, base)])
            }
        }
    }

    /// Returns the key of the strongest provider available, since a JWE is not tied to a provider.
    pub fn key_for_jwe(&self) -> Result<&PublicKey, NoKey> {
        let PublicKeys { base, enhanced, aes } = &self.keys;
        let all = [(Provider::Aes, aes), (Provider::Enhanced, enhanced), (Provider::Base, base)];
        self.first_key("a JWE", &all).map(|(_, key)| key)
    }

    /// Returns the first key present. Fails if it is too short for its provider.
    fn first_key<'a>(
        &self,
        purpose: &str,
        keys: &[(Provider, &'a Option<PublicKey>)],
    ) -> Result<(Provider, &'a PublicKey), NoKey> {
        let name = &self.name;
        let (provider, key) =
            keys.iter().find_map(|(provider, key)| Some((*provider, key.as_ref()?))).ok_or_else(|| {
                let why = if self.has_damaged_keys { "; its published keys are damaged" } else { "" };
                NoKey(format!("machine {name} has no key for {purpose} in the directory{why}"))
            })?;
        let (bits, least) = (key.bits(), provider.min_key_bits());
        if bits < least {
            return Err(NoKey(format!(
                "the key of machine {name} for {purpose} has {bits} bits; the minimum is {least}"
            )));
        }
        Ok((provider, key))
    }
}

/// The public keys of a machine, one for each cryptographic provider of Windows (`PublicEncryptionKeyList`,
/// MS-MQDMPR 3.1.1.1). Absent where the machine has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublicKeys {
    /// Key for the base provider.
    pub base: Option<PublicKey>,
    /// Key for the enhanced provider.
    pub enhanced: Option<PublicKey>,
    /// Key for the AES provider.
    pub aes: Option<PublicKey>,
}

impl PublicKeys {
    /// Uses the same key for all providers.
    pub fn all(key: PublicKey) -> Self {
        Self { base: Some(key.clone()), enhanced: Some(key.clone()), aes: Some(key) }
    }

    /// Returns the keys that are present, each with its provider's name in the configuration.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, &PublicKey)> {
        let all = [("base", &self.base), ("enhanced", &self.enhanced), ("aes", &self.aes)];
        all.into_iter().filter_map(|(name, key)| Some((name, key.as_ref()?)))
    }
}

/// A queue (`Queue`, MS-MQDMPR 3.1.1.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The queue's path name.
    pub path: PathName,
    /// The queue's GUID, as used in `PUBLIC=` format names.
    pub guid: Option<Guid>,
    /// The queue's number on its machine, as used in `PRIVATE=` format names.
    pub private_id: Option<u32>,
    /// Access list for senders; `None` if the directory specifies none.
    pub access: Option<AccessList>,
    /// Whether the queue accepts only transactional messages.
    pub is_transactional: Option<bool>,
    /// Whether the queue accepts only authenticated messages.
    pub authenticate: Option<bool>,
    /// Whether the queue requires or forbids encrypted messages.
    pub privacy: Option<PrivacyLevel>,
    /// The queue's quota in KiB.
    pub quota_kib: Option<u32>,
}

/// Whether a queue accepts encrypted or unencrypted messages (`PrivacyLevel`, MS-MQDMPR 3.1.1.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrivacyLevel {
    /// Only unencrypted messages.
    None,
    /// Both encrypted and unencrypted messages.
    Optional,
    /// Only encrypted messages.
    Body,
}

impl PrivacyLevel {
    /// Converts a value of `mSMQPrivacyLevel` (MS-MQDSSM 3.1.6.1.2.4). Returns `None` for an undefined value.
    pub const fn of_attribute(value: u32) -> Option<Self> {
        match value {
            0 => Some(Self::None),
            1 => Some(Self::Optional),
            2 => Some(Self::Body),
            _ => None,
        }
    }
}

/// MD5 hash of a DER certificate, by which directories index it (`CertificateDigestList`, MS-MQDMPR 3.1.1.15). For
/// lookups only; it is no proof of identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CertificateDigest(pub [u8; 16]);

/// Computes the digest of a DER-encoded certificate.
pub fn digest(certificate: &[u8]) -> CertificateDigest {
    CertificateDigest(Md5::digest(certificate).into())
}

/// Formats the digest as hexadecimal.
impl fmt::Display for CertificateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Hex(&self.0), f)
    }
}

impl fmt::Debug for CertificateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// MSMQ path name of a queue: `machine\queue` or `machine\private$\queue` (MS-MQMQ 2.1.1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PathName {
    /// The computer name.
    pub machine: String,
    /// The queue's path on that machine.
    pub queue: QueuePath,
}

impl PathName {
    /// Returns the lower-case form used to compare path names.
    pub fn identity(&self) -> String {
        self.to_string().to_lowercase()
    }

    /// Returns whether the queue is private. A private queue has a number on its machine instead of a GUID.
    pub const fn is_private(&self) -> bool {
        matches!(self.queue, QueuePath::Private { .. })
    }
}

/// Error: the text is not a valid queue path name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a machine and a queue, such as 'bridge01\\orders' or 'bridge01\\private$\\orders'")]
pub struct NotAPathName(());

impl FromStr for PathName {
    type Err = NotAPathName;

    fn from_str(text: &str) -> Result<Self, NotAPathName> {
        let (machine, queue) = text.split_once('\\').ok_or(NotAPathName(()))?;
        if !is_host_name(machine) {
            return Err(NotAPathName(()));
        }
        let queue: QueuePath = queue.parse().map_err(|_| NotAPathName(()))?;
        match &queue {
            QueuePath::Private { name, suffix: None } | QueuePath::Public { name, suffix: None }
                if check_name(name).is_ok() =>
            {
                Ok(Self { machine: machine.to_owned(), queue })
            }
            _ => Err(NotAPathName(())),
        }
    }
}

impl fmt::Display for PathName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\\{}", self.machine, self.queue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_print_as_they_are_written() {
        for text in ["10.1.2.3", "10.1.2.3:1802", "fd00::1", "[fd00::1]:1802", "win01", "win01.corp.example:1802"] {
            assert_eq!(text.parse::<MachineAddress>().unwrap().to_string(), text);
        }
        let bracketed: MachineAddress = "[fd00::1]".parse().unwrap();
        assert_eq!(bracketed, MachineAddress { host: Host::Ip("fd00::1".parse().unwrap()), port: None });
        for text in
            ["", "10.1.2", "10.1.2.256", "10.1.2.3:0", "win01:", "win01:x", "win 01", "http://win01", r"win01\q"]
        {
            assert!(text.parse::<MachineAddress>().is_err(), "{text}");
        }
    }

    #[test]
    fn path_names_include_their_machine() {
        let path = |text: &str| text.parse::<PathName>();
        assert_eq!(path(r"Bridge01\PRIVATE$\Orders").unwrap().identity(), r"bridge01\private$\orders");
        assert!(path(r"bridge01\private$\orders").unwrap().is_private());
        assert!(!path(r"bridge01\orders").unwrap().is_private());
        for text in [
            "orders",
            r"private$\orders",
            r"\orders",
            r"bridge01\",
            r"bridge01\orders;journal",
            r"b\a\c",
            r"b\private$\a\c",
            r"b\a,c",
        ] {
            assert!(path(text).is_err(), "{text}");
        }
    }
}
