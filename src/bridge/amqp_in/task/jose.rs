//! Decrypts deliveries that are JWE-encrypted for this bridge.

use connector_api::IncomingMessage;

use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::ProtectError;
use crate::security::DecryptedJwe;

/// Returns the delivery with its decrypted body and inner content type. Returns `None` if it is not a JWE or is for
/// another recipient; it then passes through unchanged.
pub(super) async fn decrypted(
    incoming: &IncomingMessage,
    decryptor: &BodyDecryptor,
) -> Result<Option<IncomingMessage>, ProtectError> {
    if !is_jose(incoming.content_type.as_deref().unwrap_or_default()) {
        return Ok(None);
    }
    match decryptor.decrypt_jwe(&incoming.body).await? {
        Ok(decrypted) => Ok(decrypted.map(|DecryptedJwe { plaintext: body, content_type }| IncomingMessage {
            body,
            content_type,
            ..incoming.clone()
        })),
        Err(why) => Err(ProtectError::refused(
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
