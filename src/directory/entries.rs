use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use md5::{Digest, Md5};

pub(super) use crate::config::machine_address::is_host_name;
pub use crate::config::machine_address::{Host, MachineAddress, NotAMachineAddress};
use crate::config::queue_name::check_name;
use crate::mqqb::wire::{Guid, QueuePath, Sid};
use crate::security::{AccessList, Cipher, Provider, PublicKey};

/// A user (`User`, MS-MQDMPR 3.1.1.15).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// Who it is.
    pub sid: Sid,
    /// `DOMAIN\name`.
    pub name: String,
    /// The groups it is in, by name.
    pub groups: Vec<String>,
    /// The groups it is in that are known by their SID.
    pub group_sids: Vec<Sid>,
    /// The certificates that are registered for it, DER.
    pub certificates: Vec<Bytes>,
    /// Whether what is registered is damaged, so that there may have been more.
    pub has_damaged_certificates: bool,
}

/// A machine with a queue manager (`QueueManager`, MS-MQDMPR 3.1.1.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The queue manager's identifier.
    pub guid: Guid,
    /// The computer name.
    pub name: String,
    /// Where it can be reached, the best first. May be empty: its name is an address too.
    pub addresses: Vec<MachineAddress>,
    /// What is encrypted for it is encrypted with these.
    pub keys: PublicKeys,
    /// Whether what is published of them can't be read at all: that there is no key then says nothing.
    pub has_damaged_keys: bool,
    /// The certificates that it signs with, DER.
    pub certificates: Vec<Bytes>,
    /// Whether what is registered of them is damaged, so that there may have been more.
    pub has_damaged_certificates: bool,
}

/// A machine without the key that a cipher takes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoKey(String);

impl Machine {
    /// The key for a cipher: of the provider with AES, or of the better one of those with RC2 and RC4.
    pub fn key_for(&self, cipher: Cipher) -> Result<(Provider, &PublicKey), NoKey> {
        let PublicKeys { base, enhanced, aes } = &self.keys;
        match cipher {
            Cipher::Aes128 | Cipher::Aes192 | Cipher::Aes256 => self.first_key(cipher.name(), &[(Provider::Aes, aes)]),
            Cipher::Rc2 | Cipher::Rc4 => {
                self.first_key(cipher.name(), &[(Provider::Enhanced, enhanced), (Provider::Base, base)])
            }
        }
    }

    /// The best key that the machine has: a JWE belongs to no provider.
    pub fn key_for_jwe(&self) -> Result<&PublicKey, NoKey> {
        let PublicKeys { base, enhanced, aes } = &self.keys;
        let all = [(Provider::Aes, aes), (Provider::Enhanced, enhanced), (Provider::Base, base)];
        self.first_key("a JWE", &all).map(|(_, key)| key)
    }

    /// The first key that there is, when it is long enough for its provider.
    fn first_key<'a>(
        &self,
        purpose: &str,
        keys: &[(Provider, &'a Option<PublicKey>)],
    ) -> Result<(Provider, &'a PublicKey), NoKey> {
        let name = &self.name;
        let (provider, key) =
            keys.iter().find_map(|(provider, key)| Some((*provider, key.as_ref()?))).ok_or_else(|| {
                let why = if self.has_damaged_keys { "; what is published there is damaged" } else { "" };
                NoKey(format!("machine {name} has no key for {purpose} in the directory{why}"))
            })?;
        let (bits, least) = (key.bits(), provider.min_key_bits());
        if bits < least {
            return Err(NoKey(format!(
                "the key of machine {name} for {purpose} has {bits} bits, and {least} is the least"
            )));
        }
        Ok((provider, key))
    }
}

/// The public keys of a machine, one for each cryptographic provider of Windows (`PublicEncryptionKeyList`,
/// MS-MQDMPR 3.1.1.1). Absent where the machine has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublicKeys {
    /// For the base provider.
    pub base: Option<PublicKey>,
    /// For the enhanced provider.
    pub enhanced: Option<PublicKey>,
    /// For the provider with AES.
    pub aes: Option<PublicKey>,
}

impl PublicKeys {
    /// One key for all providers.
    pub fn all(key: PublicKey) -> Self {
        Self { base: Some(key.clone()), enhanced: Some(key.clone()), aes: Some(key) }
    }

    /// Those that there are, with the provider's name in the configuration.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, &PublicKey)> {
        let all = [("base", &self.base), ("enhanced", &self.enhanced), ("aes", &self.aes)];
        all.into_iter().filter_map(|(name, key)| Some((name, key.as_ref()?)))
    }
}

/// A queue (`Queue`, MS-MQDMPR 3.1.1.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// Where it is.
    pub path: PathName,
    /// Its identifier, for `PUBLIC=`.
    pub guid: Option<Guid>,
    /// Its number on its machine, for `PRIVATE=`.
    pub private_id: Option<u32>,
    /// Who may send to it. `None`: the directory says nothing of that.
    pub access: Option<AccessList>,
    /// Whether it is for transactional messages, and for no others.
    pub is_transactional: Option<bool>,
    /// Whether it takes authenticated messages only.
    pub authenticate: Option<bool>,
    /// Whether it takes encrypted messages only, or none.
    pub privacy: Option<PrivacyLevel>,
    /// How much its messages may take, in KiB.
    pub quota_kib: Option<u32>,
}

/// Which messages a queue takes, encrypted or not (`PrivacyLevel`, MS-MQDMPR 3.1.1.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrivacyLevel {
    /// Only those that are not encrypted.
    None,
    /// Both.
    Optional,
    /// Only encrypted ones.
    Body,
}

impl PrivacyLevel {
    /// What a value of `mSMQPrivacyLevel` means (MS-MQDSSM 3.1.6.1.2.4); `None` for one that is not in the table.
    pub const fn of_attribute(value: u32) -> Option<Self> {
        match value {
            0 => Some(Self::None),
            1 => Some(Self::Optional),
            2 => Some(Self::Body),
            _ => None,
        }
    }
}

/// The MD5 hash of a certificate in DER, by which directories list it (`CertificateDigestList`, MS-MQDMPR 3.1.1.15). It
/// finds a certificate and proves nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CertificateDigest(pub [u8; 16]);

/// The digest of a certificate in DER.
pub fn digest(certificate: &[u8]) -> CertificateDigest {
    CertificateDigest(Md5::digest(certificate).into())
}

/// Hexadecimal.
impl fmt::Display for CertificateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for CertificateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A queue of a machine: `machine\queue` or `machine\private$\queue` (MS-MQMQ 2.1.1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PathName {
    /// The computer name.
    pub machine: String,
    /// The queue there.
    pub queue: QueuePath,
}

impl PathName {
    /// The text by which two path names are told apart.
    pub fn identity(&self) -> String {
        self.to_string().to_lowercase()
    }

    /// Whether the queue is private, which has a number on its machine and no identifier of its own.
    pub const fn is_private(&self) -> bool {
        matches!(self.queue, QueuePath::Private { .. })
    }
}

/// Text that is not a path name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a machine and its queue are expected, such as 'bridge01\\orders' or 'bridge01\\private$\\orders'")]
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
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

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
    fn path_names_name_their_machine() {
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
