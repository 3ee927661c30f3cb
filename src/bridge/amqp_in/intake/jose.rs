//! Deliveries that are encrypted for this bridge, as any library of JOSE does it.

use connector_api::Incoming;

use crate::bridge::encryption::opener::Opener;
use crate::bridge::encryption::sealer::Unsealed;
use crate::security::OpenedJwe;

/// The same delivery with what was in its JWE: body and content type, as if it had come in clear. `None` for one that is no
/// JWE, or somebody else's: it goes on as it came.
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
            Err(Unsealed::Refused(format!("it is encrypted for this bridge, and can't be opened: {why}")))
        }
        None => Err(Unsealed::Later("the bridge is stopping".to_owned())),
    }
}

/// Either form (RFC 7515 9.2), whatever parameters come with it.
pub(super) fn is_jose(content_type: &str) -> bool {
    let bare = content_type.split(';').next().unwrap_or_default().trim();
    ["application/jose", "application/jose+json"].iter().any(|jose| bare.eq_ignore_ascii_case(jose))
}
