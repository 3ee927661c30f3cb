//! Checks an answer before the library parses it, and turns a refusal into a cause and a remedy.

use std::time::Duration;

use azure_core::http::headers::HeaderName;
use azure_core::http::{Body, Request};
use bytes::Bytes;
use hyper::header::RETRY_AFTER;
use hyper::{Response, StatusCode};
use serde_json::Value;
use url::form_urlencoded;

use crate::error::TokenError;
use crate::transport::Destination;

/// In seconds. The library panics on an `expires_in` that leaves its range of dates.
const LONGEST_LIFETIME: i64 = 366 * 24 * 3600;
/// In characters.
const LONGEST_DESCRIPTION: usize = 400;

/// Returns the body of an answer that contains a token.
pub(crate) fn check(
    answer: Response<Bytes>,
    request: &Request,
    destination: &Destination,
) -> Result<Bytes, TokenError> {
    // Another body, such as a proxy's error page, is never shown.
    let json: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
    let status = answer.status();
    if status.is_success() {
        let has_token = json["access_token"].as_str().is_some_and(|token| !token.is_empty());
        let has_expiry = match destination {
            Destination::LoginHost { .. } => {
                json["expires_in"].as_i64().is_some_and(|seconds| (1..=LONGEST_LIFETIME).contains(&seconds))
            }
            Destination::MetadataService { .. } => json["expires_on"].is_string(),
        };
        return if has_token && has_expiry { Ok(answer.into_body()) } else { Err(TokenError::malformed()) };
    }
    // App Service has `message`.
    let cause = match json["error_description"].as_str().or(json["message"].as_str()) {
        Some(description) => format!("HTTP {}, {}", status.as_u16(), one_line(&without_secrets(description, request))),
        None => format!("HTTP {status}"),
    };
    let seconds = answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    let remedy = remedy(json["error_codes"][0].as_u64(), status, destination);
    Err(TokenError { retry_after: seconds.map(Duration::from_secs), ..TokenError::new(cause, remedy) })
}

/// The codes are those of "Microsoft Entra authentication and authorization error codes".
fn remedy(code: Option<u64>, status: StatusCode, destination: &Destination) -> &'static str {
    match (code, status.as_u16(), destination) {
        (Some(7_000_215), ..) => "use the Value of the client secret, not its Secret ID",
        (Some(7_000_222), ..) => "create a new client secret",
        (Some(700_016), ..) => "check entra.client_id and entra.tenant_id",
        (Some(90_002 | 900_023), ..) => "check entra.tenant_id and entra.authority_host",
        (Some(70_021 | 700_211..=700_213), ..) => {
            "add a federated credential with the token's issuer, subject and audience to the identity"
        }
        (Some(700_024), ..) => "check that entra.token_file is being renewed",
        (_, 408 | 429 | 500.., _) | (_, 404 | 410, Destination::MetadataService { .. }) => {
            "the service is busy or unavailable; wait for the next attempt"
        }
        (_, _, Destination::MetadataService { .. }) => {
            "assign a managed identity to this machine, and name a user-assigned one in entra.client_id"
        }
        (Some(_), ..) => "look up the code at https://login.microsoftonline.com/error",
        (None, ..) => "check entra.authority_host",
    }
}

/// Removes the secrets of the request, in case the server quotes them.
fn without_secrets(text: &str, request: &Request) -> String {
    let form = match request.body() {
        Body::Bytes(form) => &form[..],
        Body::SeekableStream(_) => &[],
    };
    let fields = form_urlencoded::parse(form).filter(|(name, _)| name == "client_secret" || name == "client_assertion");
    let header = request.headers().get_optional_string(&HeaderName::from_static("x-identity-header"));
    let secrets = fields.map(|(_, value)| value.into_owned()).chain(header).filter(|secret| !secret.is_empty());
    secrets.fold(text.to_owned(), |text, secret| {
        let encoded: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        text.replace(&secret, "…").replace(&encoded, "…")
    })
}

/// Omits the trace id and time, so that a repeated refusal has the same text and is logged once.
fn one_line(description: &str) -> String {
    let text = description.split("Trace ID:").next().unwrap_or_default();
    let words: Vec<_> =
        text.split(|it: char| it.is_whitespace() || it.is_control()).filter(|it| !it.is_empty()).collect();
    words.join(" ").trim_end_matches('.').chars().take(LONGEST_DESCRIPTION).collect()
}
