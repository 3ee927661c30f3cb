//! The other tests rely on the Rust server to notice a client's mistakes.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use msmq::net::RemoteLogin;
use msmq::remote::{Access, Fragment, SecurityContext, SecurityError};
use test_support::remote_client::{LOGIN, QUEUE, open_as, server_with};

/// The offset of the MIC in an `AUTHENTICATE_MESSAGE`.
const MIC: usize = 72;

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    Mic,
    /// Changes this byte of each signature.
    Signature(usize),
}

struct Mistaken(Mistake, Box<dyn SecurityContext>);

impl RemoteLogin for Mistake {
    fn context(&self) -> BoxFuture<'_, Result<Option<Box<dyn SecurityContext>>, SecurityError>> {
        async { Ok(LOGIN.context().await?.map(|ntlm| Box::new(Mistaken(*self, ntlm)) as _)) }.boxed()
    }
}

impl SecurityContext for Mistaken {
    fn auth_type(&self) -> u8 {
        self.1.auth_type()
    }

    fn first_token(&mut self) -> Result<Vec<u8>, SecurityError> {
        self.1.first_token()
    }

    fn last_token(&mut self, answer: &[u8]) -> Result<Vec<u8>, SecurityError> {
        let mut token = self.1.last_token(answer)?;
        token[MIC] ^= u8::from(self.0 == Mistake::Mic);
        Ok(token)
    }

    fn signature_len(&self) -> usize {
        self.1.signature_len()
    }

    fn seal(&mut self, fragment: Fragment<'_>) -> Result<Vec<u8>, SecurityError> {
        let mut signature = self.1.seal(fragment)?;
        if let Mistake::Signature(index) = self.0 {
            signature[index] ^= 1;
        }
        Ok(signature)
    }

    fn unseal(&mut self, fragment: Fragment<'_>, signature: &[u8]) -> Result<(), SecurityError> {
        self.1.unseal(fragment, signature)
    }
}

#[tokio::test]
async fn the_server_checks_the_mic_the_checksum_and_the_sequence_number() {
    for (mistake, violation) in [
        (Mistake::Mic, "the MIC is wrong"),
        (Mistake::Signature(4), "a signature is wrong"),
        (Mistake::Signature(12), "a signature is wrong"),
    ] {
        let (server, machine) = server_with(&[]);
        assert!(open_as(&machine, &mistake, QUEUE, Access::Peek).await.is_err());
        assert_eq!(server.violations(), [violation]);
    }
}
