//! Signs outgoing messages (MS-MQQB 3.1.7.1.4). Everything that a message can make fail comes first, so that a route can
//! go on to its next message while the RSA operation runs.

use std::sync::Arc;

use connector_api::{Fault, FaultKind};
use msmq::wire::{Guid, SecurityHeader, SecurityItem, Sid, UserMessage};
use parking_lot::RwLock;

use super::protector::{Credentials, ProtectError};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{SignAs, SigningOptions};
use crate::directory::{CacheMode, CertificateDigest, Directory, UserDetail, UserQuery};
use crate::security::{Certificate, SignError, SignatureForm, SignatureVersion, Signer, fill_signed_defaults};

#[derive(Debug)]
pub(super) struct MessageSigner {
    own: Guid,
    credentials: RwLock<Option<Arc<Credentials>>>,
    directory: Option<Arc<dyn Directory>>,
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
    pub(super) fn new(own: Guid, credentials: Option<Credentials>, directory: Option<Arc<dyn Directory>>) -> Self {
        Self { own, credentials: RwLock::new(credentials.map(Arc::new)), directory, cpu_pool: CpuPool::all() }
    }

    pub(super) fn replace(&self, credentials: Option<Credentials>) {
        *self.credentials.write() = credentials.map(Arc::new);
    }

    pub(super) fn credentials(&self) -> Result<Arc<Credentials>, ProtectError> {
        let credentials = self.credentials.read().clone();
        credentials.ok_or_else(|| ProtectError::later("cannot sign the message: the bridge has no signing certificate"))
    }

    /// Gives the message its security header.
    pub(super) async fn begin(
        &self,
        message: &mut UserMessage,
        form: SignatureForm,
        SigningOptions { sign_as, version }: SigningOptions,
    ) -> Result<PendingSignature, ProtectError> {
        const QUEUE_MANAGER: u16 = 2;
        let credentials = self.credentials()?;
        let mut security = SecurityHeader::default();
        match sign_as {
            SignAs::Account => security.set_user(&self.account(&credentials.certificate).await?),
            SignAs::Anonymous => {}
            SignAs::QueueManager => {
                security.flags = QUEUE_MANAGER;
                security.sender_id = SecurityItem::new(self.own.to_wire().to_vec().into());
            }
        }
        message.security = Some(security);
        // Only bridges accept a queue manager, and their consumers would see the empty label.
        if sign_as != SignAs::QueueManager {
            fill_signed_defaults(message, version);
        }
        let signed_bytes =
            Signer::for_windows(&credentials.key, &credentials.certificate, form).reserve(message, version)?;
        Ok(PendingSignature { credentials, form, version, signed_bytes, cpu_pool: self.cpu_pool.clone() })
    }

    /// Returns the account in which a receiver will find `certificate`.
    async fn account(&self, certificate: &Certificate) -> Result<Sid, ProtectError> {
        let directory = self.directory.as_ref().ok_or_else(|| no_account(false))?;
        let query = UserQuery::by_certificate(CertificateDigest(certificate.digest()), UserDetail::Certificates);
        let user = directory.user(&query, CacheMode::Cached).await?;
        let user = user.filter(|user| user.certificates.contains(certificate.der()));
        user.map(|user| user.sid.clone()).ok_or_else(|| no_account(directory.is_kept_elsewhere()))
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
