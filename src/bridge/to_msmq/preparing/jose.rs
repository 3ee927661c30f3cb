//! Decrypts deliveries that are JWE-encrypted for this bridge.

use connector_api::IncomingMessage;

use crate::bridge::encryption::decryptor::{BodyDecryptor, JweOutcome};
use crate::bridge::encryption::key_use::KeyUser;
use crate::bridge::encryption::protector::ProtectError;
use crate::config::{Protection, ReturnRoute};
use crate::security::DecryptedJwe;

/// What a route has done about a JWE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JweHandling {
    /// The delivery is no JWE, or the route is transparent.
    NotTried,
    Decrypted,
    /// It is for a key that the bridge does not have, and passes through unchanged.
    ForOtherKey,
}

/// Returns the delivery with its decrypted body and inner content type, if it is a JWE that the route can decrypt.
pub(super) async fn decrypted(
    incoming: &IncomingMessage,
    route: &ReturnRoute,
    decryptor: &BodyDecryptor,
) -> Result<(Option<IncomingMessage>, JweHandling), ProtectError> {
    if route.protection == Protection::Transparent || !incoming.content_type.as_deref().is_some_and(is_jose) {
        return Ok((None, JweHandling::NotTried));
    }
    match decryptor.decrypt_jwe(&incoming.body).await? {
        JweOutcome::NoJwe => Ok((None, JweHandling::NotTried)),
        JweOutcome::ForOtherKey => Ok((None, JweHandling::ForOtherKey)),
        JweOutcome::Decrypted(DecryptedJwe { plaintext: body, content_type }, key) => {
            decryptor.record_use(key, &KeyUser::Route(route.name.clone()));
            Ok((Some(IncomingMessage { body, content_type, ..incoming.clone() }), JweHandling::Decrypted))
        }
        JweOutcome::Invalid(why) => Err(ProtectError::refused(
            format!("it is encrypted for this bridge but cannot be decrypted: {why}"),
            "correct the publisher's encryption",
        )),
    }
}

/// Whether a content type is one of the two JOSE types (RFC 7515 9.2), ignoring parameters.
pub(super) fn is_jose(content_type: &str) -> bool {
    let bare = content_type.split(';').next().unwrap_or_default().trim();
    ["application/jose", "application/jose+json"].iter().any(|jose| bare.eq_ignore_ascii_case(jose))
}
