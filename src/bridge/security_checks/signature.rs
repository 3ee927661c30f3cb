//! Verifies signatures: inline if that is cheap, and otherwise on the CPU pool.

use msmq::wire::UserMessage;

use super::{NotAdmitted, SecurityChecker};
use crate::bridge::routes::rejection::Rejection;
use crate::security::{Authenticity, Certificate, ClearBody, RecoveredSignature, SignatureClaim};

impl SecurityChecker {
    /// Performs the RSA public key operation on a signature.
    pub(super) async fn recover_signature(
        &self,
        message: &UserMessage,
        claim: SignatureClaim,
    ) -> Result<RecoveredSignature, NotAdmitted> {
        let recovered = if is_short(message, claim.certificate()) {
            claim.open()
        } else {
            self.cpu_pool.run(move || claim.open()).await.ok_or_else(internal_error)?
        };
        recovered.map_err(|bad| Rejection::BadSignature(bad).into())
    }

    /// Compares the hashes. Returns the body too: where two plaintexts are possible, the signature selects one.
    pub(super) async fn verify_signature(
        &self,
        message: &UserMessage,
        signature: RecoveredSignature,
        mut body: ClearBody,
    ) -> Result<(Authenticity, ClearBody), NotAdmitted> {
        let (verified, body) = if is_short(message, signature.certificate()) {
            (signature.verify(message, &mut body), body)
        } else {
            let message = message.clone();
            let verify = move || (signature.verify(&message, &mut body), body);
            self.cpu_pool.run(verify).await.ok_or_else(internal_error)?
        };
        Ok((verified.map_err(Rejection::BadSignature)?, body))
    }
}

/// Size limits (key bits, body bytes, other signed bytes) for verifying a signature inline instead of on the CPU pool.
/// Within them verification takes under a millisecond, or a few if every signature layout is tried and fails.
const SHORT_KEY: usize = 2048;
const SHORT_BODY: usize = 64 << 10;
const SHORT_REST: usize = 8 << 10;

/// Returns whether the signature is cheap enough to verify inline. The body is hashed once; the fields after it are
/// hashed once per candidate layout.
fn is_short(message: &UserMessage, certificate: &Certificate) -> bool {
    let lists = message.multi_queue.as_ref().map_or(0, |multi_queue| {
        let lists = [&multi_queue.destination, &multi_queue.administration, &multi_queue.response];
        lists.iter().map(|list| list.format_name_list.len() + list.padding.len()).sum()
    });
    certificate.key().bits() <= SHORT_KEY
        && message.properties.body.len() <= SHORT_BODY
        && message.properties.extension.len() + lists <= SHORT_REST
}

/// The result for a verification task that panicked. The sender keeps the message, so that a bug does not lose it.
fn internal_error() -> NotAdmitted {
    NotAdmitted::Later("signature verification failed with an internal error".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use msmq::net::Clock;
    use msmq::wire::{Guid, MessageId, QueueField, WideText};

    use super::*;
    use crate::bridge::services::cpu_pool::CpuPool;
    use crate::security::{HashAlgorithm, PrivateKey, SignatureForm, SignaturePolicy, SignatureVersion, Signer};

    fn signed(bits: usize, body: usize, extension: usize) -> UserMessage {
        let file = format!("{}/tests/fixtures/vectors/keys/qm-local-{bits}.pem", env!("CARGO_MANIFEST_DIR"));
        let key = PrivateKey::from_pem(&std::fs::read_to_string(file).unwrap()).unwrap();
        let certificate = Certificate::internal(&key, "a", "b", 1_700_000_000, 365, &mut rand::rng()).unwrap();
        let id = MessageId { source: Guid::derived(Guid::NULL, "x"), ordinal: 1 };
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        message.properties.label = Some(WideText::from_text("label"));
        message.properties.extension = vec![1; extension].into();
        message.properties.set_body(vec![1; body].into(), 8);
        let hash = HashAlgorithm::Sha256;
        let signer = Signer { key: &key, certificate: &certificate, hash, form: SignatureForm::Property };
        signer.sign(&mut message, SignatureVersion::V2, &mut rand::rng()).unwrap();
        message
    }

    /// While the CPU pool is busy, cheap verifications run inline and expensive ones wait without blocking.
    #[tokio::test]
    async fn expensive_signature_checks_run_on_the_cpu_pool() {
        let cpu_pool = CpuPool::new(2);
        let checker = SecurityChecker::new(None, cpu_pool.clone(), Clock::start(), Arc::default());
        for (bits, body, extension, is_short) in [
            (2048, 64 << 10, 8 << 10, true),
            (4096, 1, 0, false),
            (1024, (64 << 10) + 1, 0, false),
            (1024, 1, (8 << 10) + 1, false),
        ] {
            let message = signed(bits, body, extension);
            let claim = SignatureClaim::of(&message, &SignaturePolicy::default()).unwrap().unwrap();
            let body = ClearBody::of(&message).unwrap();
            let stop = cpu_pool.stop().await;
            let opened = claim.clone().open().unwrap();
            let at_once = checker.recover_signature(&message, claim.clone()).now_or_never();
            assert_eq!(at_once.is_some(), is_short, "{bits}");
            let at_once = checker.verify_signature(&message, opened.clone(), body.clone()).now_or_never();
            assert_eq!(at_once.is_some(), is_short, "{bits}");
            drop(stop);
            assert!(checker.recover_signature(&message, claim).await.is_ok());
            assert!(checker.verify_signature(&message, opened, body).await.unwrap().0.proof().is_some());
        }
    }
}
