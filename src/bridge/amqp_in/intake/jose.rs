//! Decrypts deliveries that are JWE-encrypted for this bridge.

use connector_api::Incoming;

use crate::bridge::encryption::opener::Opener;
use crate::bridge::encryption::sealer::Unsealed;
use crate::security::OpenedJwe;

/// Returns the delivery with its decrypted body and inner content type. Returns `None` if it is not a JWE or is for
/// another recipient; it then passes through unchanged.
pub(super) async fn opened(incoming: &Incoming, opener: &Opener) -> Result<Option<Incoming>, Unsealed> {
    if !is_jose(incoming.content_type.as_deref().unwrap_or_default()) {
        return Ok(None);
    }
    match opener.open_jwe(&incoming.body).await {
        Some(Ok(opened)) => Ok(opened.map(|OpenedJwe { plaintext: body, content_type }| Incoming {
            body,
            content_type,
            ..incoming.clone()
        })),
        Some(Err(why)) => {
            Err(Unsealed::Refused(format!("it is encrypted for this bridge but cannot be decrypted: {why}")))
        }
        None => Err(Unsealed::Later("the bridge is stopping".to_owned())),
    }
}

/// Whether a content type is one of the two JOSE types (RFC 7515 9.2), ignoring parameters.
pub(super) fn is_jose(content_type: &str) -> bool {
    let bare = content_type.split(';').next().unwrap_or_default().trim();
    ["application/jose", "application/jose+json"].iter().any(|jose| bare.eq_ignore_ascii_case(jose))
}
