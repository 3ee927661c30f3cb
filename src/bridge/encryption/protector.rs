use std::sync::Arc;

use connector_api::{Fault, FaultKind};
use msmq::net::Clock;
use msmq::wire::{FormatName, Guid, UserMessage};

use super::decryptor::Interrupted;
use super::signing::{MessageSigner, PendingSignature};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::peers::locator::Locator;
use crate::config::{Destination, Protection, SigningOptions};
use crate::directory::{Machine, NoKey, Unavailable, remedy_for_unknown_destination};
use crate::protected_packet::MissingProtection;
use crate::security::{
    Certificate, Cipher, EncryptError, PrivateKey, Provider, PublicKey, SendKeyCache, check_encryption,
};

/// The signing key and certificate of this queue manager.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The private key.
    pub key: PrivateKey,
    /// The certificate with the matching public key.
    pub certificate: Certificate,
}

/// Signs and encrypts outgoing MSMQ messages (MS-MQQB 3.1.7.1.4, 3.1.7.1.5). Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct MessageProtector(Arc<Inner>);

/// The shared state for signing and encrypting on the CPU pool.
#[derive(Debug)]
pub(crate) struct Inner {
    signer: MessageSigner,
    locator: Locator,
    keys: SendKeyCache,
    cpu_pool: CpuPool,
    clock: Clock,
}

/// The reason why a message cannot be signed or encrypted as its route requires.
#[derive(Debug)]
pub(crate) enum ProtectError {
    /// A permanent error caused by the message itself.
    Refused(Fault),
    /// The destination lacks an entry or key in the configuration or the directory.
    Lacking(Fault),
    /// A transient error, or the bridge's own credentials are missing.
    Later(Fault),
}

impl ProtectError {
    /// Returns whether the message waits and is retried. A missing destination key is waited for only on a route with a
    /// fixed destination; otherwise it would block the messages for all other destinations.
    pub(crate) const fn is_waited_for(&self, destination: &Destination) -> bool {
        match self {
            Self::Refused(_) => false,
            Self::Lacking(_) => matches!(destination, Destination::Fixed(_)),
            Self::Later(_) => true,
        }
    }

    pub(crate) fn refused(cause: impl Into<String>, remedy: &str) -> Self {
        let cause = cause.into();
        Self::Refused(Fault::new(FaultKind::Other, &cause, remedy).because(cause))
    }

    pub(crate) fn later(reason: impl Into<String>) -> Self {
        Self::Later(Fault::plain(FaultKind::Other, reason))
    }

    pub(crate) fn into_fault(self) -> Fault {
        match self {
            Self::Refused(fault) | Self::Lacking(fault) | Self::Later(fault) => fault,
        }
    }

    /// Returns the reason for an operator. It may quote the message.
    pub(crate) fn into_reason(self) -> String {
        self.into_fault().reveal().reason.clone()
    }
}

/// The machine, key and cipher for which a body is encrypted.
#[derive(Clone, Debug)]
pub(crate) struct RecipientKey {
    pub(crate) machine: Guid,
    pub(crate) key: PublicKey,
    pub(crate) provider: Provider,
    pub(crate) cipher: Cipher,
}

impl From<Interrupted> for ProtectError {
    fn from(interrupted: Interrupted) -> Self {
        Self::later(interrupted.to_string())
    }
}

impl From<MissingProtection> for ProtectError {
    fn from(missing: MissingProtection) -> Self {
        Self::refused(
            format!("it is {missing}, although its route requires that protection"),
            "check the route's [security]",
        )
    }
}

impl From<Unavailable> for ProtectError {
    fn from(unavailable: Unavailable) -> Self {
        Self::Later(Fault::new(FaultKind::Other, unavailable.to_string(), "check the directory").because(unavailable))
    }
}

impl MessageProtector {
    pub(crate) fn new(
        own: Guid,
        credentials: Option<Credentials>,
        locator: Locator,
        keys: SendKeyCache,
        cpu_pool: CpuPool,
        clock: Clock,
    ) -> Self {
        let signer = MessageSigner::new(own, credentials, locator.directory());
        Self(Arc::new(Inner { signer, locator, keys, cpu_pool, clock }))
    }

    /// Replaces the signing credentials.
    pub(crate) fn replace(&self, credentials: Option<Credentials>) {
        self.0.signer.replace(credentials);
    }

    /// Begins the message's signature, then encrypts it for the machine of `destination`, as `protection` requires. All
    /// other fields must be final. On a transparent route, only checks the form of the publisher's encryption.
    pub(crate) async fn seal(
        &self,
        mut message: Box<UserMessage>,
        destination: &FormatName,
        protection: Protection,
        signing: SigningOptions,
    ) -> Result<(Box<UserMessage>, Option<PendingSignature>), ProtectError> {
        let Protection::Own { sign, encrypt } = protection else {
            check_encryption(&message).map_err(|why| {
                ProtectError::refused(format!("nobody could decrypt it: {why}"), "correct the publisher's encryption")
            })?;
            return Ok((message, None));
        };
        let signature = match sign {
            Some(form) => Some(self.0.signer.begin(&mut message, form, signing).await?),
            None => None,
        };
        let Some(cipher) = encrypt else { return Ok((message, signature)) };
        let receiver = self.receiver(destination, cipher).await?;
        let sealed = self.blocking(move |inner| {
            inner.encrypt(&mut message, &receiver).map_err(|why| match why {
                EncryptError::Failed => ProtectError::later(why.to_string()),
                EncryptError::NoSuchCipher { .. } => ProtectError::Lacking(key_fault(&why)),
                EncryptError::Encrypted => ProtectError::refused(
                    format!("cannot encrypt the message: {why}"),
                    "use a transparent route for it",
                ),
            })?;
            Ok((message, signature))
        });
        sealed.await.unwrap_or_else(|| Err(ProtectError::later("the bridge is stopping")))
    }

    /// Checks that a route has its signing credentials and, for a fixed destination, the recipient's key.
    pub(crate) async fn check(&self, destination: &Destination, protection: Protection) -> Result<(), ProtectError> {
        let Protection::Own { sign, encrypt } = protection else { return Ok(()) };
        if let (Some(cipher), Destination::Fixed(name)) = (encrypt, destination) {
            self.receiver(name, cipher).await?;
        }
        if sign.is_some() {
            self.0.signer.credentials()?;
        }
        Ok(())
    }

    /// Runs `work` on the CPU pool. Returns `None` only if the runtime is shutting down.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Inner) -> T + Send + 'static,
    ) -> Option<T> {
        let inner = Arc::clone(&self.0);
        self.0.cpu_pool.run(move || work(&inner)).await
    }

    pub(crate) fn locator(&self) -> &Locator {
        &self.0.locator
    }

    async fn receiver(&self, destination: &FormatName, cipher: Cipher) -> Result<RecipientKey, ProtectError> {
        let machine = self.0.locator.machine(destination).await?.ok_or_else(|| {
            let cause =
                format!("cannot encrypt the message: the directory has no machine for {destination}, and so no key");
            let is_domain = self.0.locator.directory().is_some_and(|directory| directory.is_kept_elsewhere());
            ProtectError::Lacking(Fault::new(
                FaultKind::Other,
                cause,
                remedy_for_unknown_destination(destination, is_domain),
            ))
        })?;
        RecipientKey::of(&machine, cipher).map_err(|why| no_key(&machine, &why))
    }
}

/// Treats a missing key as transient if the machine's published keys are damaged, because it may have one.
fn no_key(machine: &Machine, why: &NoKey) -> ProtectError {
    if machine.has_damaged_keys { ProtectError::Later(key_fault(why)) } else { ProtectError::Lacking(key_fault(why)) }
}

fn key_fault(why: &dyn std::error::Error) -> Fault {
    let cause = format!("cannot encrypt the message: {why}");
    Fault::new(FaultKind::Other, &cause, "correct the machine's key in the directory, or the route's cipher")
        .because(cause)
}

impl Inner {
    /// Encrypts the body for `receiver`, with a cached or newly generated symmetric key.
    pub(crate) fn encrypt(&self, message: &mut UserMessage, receiver: &RecipientKey) -> Result<(), EncryptError> {
        let RecipientKey { machine, key, provider, cipher } = receiver;
        let key = self.keys.key_for(*machine, key, *provider, *cipher, self.clock.now(), &mut rand::rng());
        key?.seal(message)
    }
}

impl RecipientKey {
    /// Selects the machine's public key for `cipher`.
    pub(crate) fn of(machine: &Machine, cipher: Cipher) -> Result<Self, NoKey> {
        let (provider, key) = machine.key_for(cipher)?;
        Ok(Self { machine: machine.guid, key: key.clone(), provider, cipher })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::PublicKeys;

    /// The error must tell the operator which machine lacks which key.
    #[test]
    fn the_missing_key_error_names_the_machine() {
        let key = |bits| {
            let file = format!("{}/tests/fixtures/vectors/keys/qm-local-{bits}.pem", env!("CARGO_MANIFEST_DIR"));
            PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap().public().clone()
        };
        let machine = |keys| Machine {
            guid: Guid::NULL,
            name: "win01".to_owned(),
            addresses: Vec::new(),
            keys,
            has_damaged_keys: false,
            certificates: Vec::new(),
            has_damaged_certificates: false,
        };
        let why = |keys, cipher| RecipientKey::of(&machine(keys), cipher).unwrap_err().to_string();
        let old = PublicKeys { base: Some(key(512)), enhanced: Some(key(1024)), aes: None };
        assert_eq!(why(old.clone(), Cipher::Aes256), "machine win01 has no key for aes256 in the directory");
        assert_eq!(why(PublicKeys::default(), Cipher::Rc2), "machine win01 has no key for rc2 in the directory");
        assert_eq!(
            why(PublicKeys::all(key(512)), Cipher::Aes128),
            "the key of machine win01 for aes128 has 512 bits; the minimum is 1024"
        );
        assert_eq!(RecipientKey::of(&machine(old), Cipher::Rc4).unwrap().provider, Provider::Enhanced);
        let damaged = Machine { has_damaged_keys: true, ..machine(PublicKeys::default()) };
        let missing = RecipientKey::of(&damaged, Cipher::Rc2).unwrap_err();
        assert!(missing.to_string().ends_with("in the directory; its published keys are damaged"), "{missing}");
        assert!(matches!(no_key(&damaged, &missing), ProtectError::Later(_)));
        let none = machine(PublicKeys::default());
        assert!(matches!(no_key(&none, &RecipientKey::of(&none, Cipher::Rc2).unwrap_err()), ProtectError::Lacking(_)));
        let base = PublicKeys { base: Some(key(512)), ..PublicKeys::default() };
        assert_eq!(RecipientKey::of(&machine(base), Cipher::Rc4).unwrap().provider, Provider::Base);
    }
}
