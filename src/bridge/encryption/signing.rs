//! Signs outgoing messages (MS-MQQB 3.1.7.1.4). Everything that a message can make fail comes first, so that a route can
//! go on to its next message while the RSA operation runs.

use std::sync::{Arc, PoisonError, RwLock};

use connector_api::{Fault, FaultKind};

use super::protector::{Credentials, ProtectError};
use crate::bridge::peers::locator::Locator;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{SignAs, SigningOptions};
use crate::directory::{CertificateDigest, Directory, Unavailable};
use crate::mqqb::wire::{FormatName, Guid, SecurityHeader, SecurityItem, SenderId, Sid, UserMessage};
use crate::security::{Certificate, SignError, SignatureForm, SignatureVersion, Signer, fill_signed_defaults};

#[derive(Debug)]
pub(super) struct MessageSigner {
    own: Guid,
    credentials: RwLock<Option<Arc<Credentials>>>,
    locator: Locator,
    /// Its own, so that a backlog to sign does not delay the decryption of incoming messages.
    cpu_pool: CpuPool,
}

/// The RSA operation that a message still needs. Until then, its signature is zeros.
#[must_use]
pub(crate) struct PendingSignature {
    credentials: Arc<Credentials>,
    form: SignatureForm,
    version: SignatureVersion,
    signed_bytes: Vec<u8>,
    cpu_pool: CpuPool,
}

impl MessageSigner {
    pub(super) fn new(own: Guid, credentials: Option<Credentials>, locator: Locator) -> Self {
        Self { own, credentials: RwLock::new(credentials.map(Arc::new)), locator, cpu_pool: CpuPool::all() }
    }

    pub(super) fn replace(&self, credentials: Option<Credentials>) {
        *self.credentials.write().unwrap_or_else(PoisonError::into_inner) = credentials.map(Arc::new);
    }

    pub(super) fn credentials(&self) -> Result<Arc<Credentials>, ProtectError> {
        let credentials = self.credentials.read().unwrap_or_else(PoisonError::into_inner).clone();
        credentials.ok_or_else(|| ProtectError::later("cannot sign the message: the bridge has no signing certificate"))
    }

    /// Gives the message its security header.
    pub(super) async fn begin(
        &self,
        message: &mut UserMessage,
        destination: &FormatName,
        form: SignatureForm,
        SigningOptions { sign_as, version }: SigningOptions,
    ) -> Result<PendingSignature, ProtectError> {
        const QUEUE_MANAGER: u16 = 2;
        let credentials = self.credentials()?;
        let sender = self.sender(sign_as, &credentials.certificate, destination).await?;
        let security = message.security.insert(SecurityHeader::default());
        match &sender {
            SenderId::None => {}
            SenderId::Sid(sid) => security.set_user(sid),
            SenderId::QueueManager(guid) => {
                security.flags = QUEUE_MANAGER;
                security.sender_id = SecurityItem::new(guid.to_wire().to_vec().into());
            }
        }
        // Only bridges accept a queue manager, and their consumers would see the empty label.
        if !matches!(sender, SenderId::QueueManager(_)) {
            fill_signed_defaults(message, version);
        }
        let signed_bytes =
            Signer::for_windows(&credentials.key, &credentials.certificate, form).reserve(message, version)?;
        Ok(PendingSignature { credentials, form, version, signed_bytes, cpu_pool: self.cpu_pool.clone() })
    }

    async fn sender(
        &self,
        sign_as: Option<SignAs>,
        certificate: &Certificate,
        destination: &FormatName,
    ) -> Result<SenderId, ProtectError> {
        let has_domain = self.locator.directory().is_some_and(Directory::is_kept_elsewhere);
        let queue_manager = SenderId::QueueManager(self.own);
        Ok(match sign_as {
            Some(SignAs::Anonymous) => SenderId::None,
            Some(SignAs::Account) => {
                SenderId::Sid(self.account(certificate).await?.ok_or_else(|| no_account(has_domain))?)
            }
            None if has_domain && self.locator.machine(destination).await?.is_some() => {
                self.account(certificate).await?.map_or(queue_manager, SenderId::Sid)
            }
            None | Some(SignAs::QueueManager) => queue_manager,
        })
    }

    /// Returns the account in which a receiver will find `certificate`.
    async fn account(&self, certificate: &Certificate) -> Result<Option<Sid>, Unavailable> {
        let Some(directory) = self.locator.directory() else { return Ok(None) };
        let user = directory.user_by_certificate(CertificateDigest(certificate.digest())).await?;
        Ok(user.filter(|user| user.certificates.contains(certificate.der())).map(|user| user.sid.clone()))
    }
}

impl PendingSignature {
    /// Puts the signature into `message`, which may have been encrypted meanwhile.
    pub(crate) async fn complete(self, mut message: UserMessage) -> Result<UserMessage, ProtectError> {
        let Self { credentials, form, version, signed_bytes, cpu_pool } = self;
        let signed = cpu_pool.run(move || {
            let signer = Signer::for_windows(&credentials.key, &credentials.certificate, form);
            signer.complete(&mut message, version, &signed_bytes, &mut rand::rng())?;
            Ok(message)
        });
        signed.await.unwrap_or_else(|| Err(ProtectError::later("the bridge is stopping")))
    }
}

/// Windows would refuse the message, and so lose it unless it is transactional.
fn no_account(has_domain: bool) -> ProtectError {
    let remedy = if has_domain {
        "run mqbridge directory register --apply"
    } else {
        "add qm-cert.der of the state directory to its account with mqbridge directory add-cert, and reload"
    };
    let cause = "cannot sign the message: no account in the directory has the bridge's certificate";
    ProtectError::Later(Fault::new(FaultKind::Other, cause, remedy))
}

impl From<SignError> for ProtectError {
    fn from(error: SignError) -> Self {
        let cause = format!("cannot sign the message: {error}");
        match error {
            // The bridge's credentials are at fault, not the message.
            SignError::Failed(_) | SignError::OtherKey => Self::later(cause),
            _ => Self::refused(cause, "change the message, or how the route signs"),
        }
    }
}
