//! The token endpoints, from Microsoft's documents:
//!
//! * the login host: "Microsoft identity platform and the OAuth 2.0 client credentials flow";
//! * virtual machines: "How to use managed identities for Azure resources on an Azure VM to acquire an access token";
//! * App Service and Container Apps: the REST endpoint reference in "Use managed identities for App Service".

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::json;

use super::TokenServer;
use super::http::{Request, Response};

const RESOURCE: &str = "https://servicebus.azure.net";
const JWT_BEARER: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The behaviour and the records of a [`TokenServer`].
#[derive(Debug)]
pub struct Issuer {
    /// The accepted client secret, federated token and `X-IDENTITY-HEADER`.
    pub secret: String,
    /// The lifetime of new tokens, in whole seconds.
    pub lifetime: Duration,
    /// Replaces all answers.
    pub outage: Option<Outage>,
    /// The number of token requests.
    pub requests: usize,
    /// Each issued token, after the proof that was given for it: `client_secret`, `client_assertion`, `metadata` or
    /// `x-identity-header`.
    pub issued: Vec<(&'static str, String)>,
    /// The target and the `Proxy-Authorization` of each `CONNECT`.
    pub tunnels: Vec<(String, Option<String>)>,
}

/// A failure of a [`TokenServer`].
#[derive(Clone, Debug)]
pub enum Outage {
    /// Requests get no answer.
    Silent,
    /// Requests get status 429, and this `Retry-After`.
    Throttled(u32),
    /// Requests get this status and body.
    Answer(u16, String),
}

impl Issuer {
    pub(super) fn new(secret: &str) -> Self {
        let (secret, lifetime) = (secret.to_owned(), Duration::from_secs(3599));
        Self { secret, lifetime, outage: None, requests: 0, issued: Vec::new(), tunnels: Vec::new() }
    }

    pub(super) fn answer(&mut self, request: &Request, is_tls: bool) -> Option<Response> {
        self.requests += 1;
        let tenant = request.path.strip_prefix('/').and_then(|path| path.strip_suffix("/oauth2/v2.0/token"));
        Some(match (&self.outage, request.method.as_str(), request.path.as_str(), tenant) {
            (Some(Outage::Silent), ..) => return None,
            (Some(Outage::Throttled(time)), ..) => Response { retry_after: Some(*time), ..Response::new(429, &"") },
            (Some(Outage::Answer(status, body)), ..) => Response::new(*status, body),
            _ if request.header("host").is_none() => Response::new(400, &""),
            (_, "POST", _, Some(tenant)) if is_tls => self.client_credentials(request, tenant),
            (_, "GET", "/metadata/identity/oauth2/token", _) if !is_tls => self.virtual_machine(request),
            (_, "GET", "/msi/token", _) if !is_tls => self.app_service(request),
            _ => Response::new(404, &""),
        })
    }

    fn client_credentials(&mut self, request: &Request, tenant: &str) -> Response {
        let refuse = |status, error: &str, code: u32, text: &str| {
            let trace = format!("Trace ID: {}\r\nCorrelation ID: 0\r\nTimestamp: 2016-01-09 02:02:12Z", self.requests);
            let description = format!("AADSTS{code}: {text}\r\n{trace}");
            Response::new(status, &json!({ "error": error, "error_description": description, "error_codes": [code] }))
        };
        let field = |name| field(&request.form, name);
        if tenant != TokenServer::TENANT_ID {
            return refuse(400, "invalid_request", 90_002, &format!("Tenant '{tenant}' not found."));
        }
        let is_form = request.header("content-type") == Some("application/x-www-form-urlencoded");
        if !is_form || field("grant_type") != Some("client_credentials") {
            return refuse(400, "invalid_request", 900_144, "The request body must contain 'grant_type'.");
        }
        if field("client_id") != Some(TokenServer::CLIENT_ID) {
            return refuse(400, "unauthorized_client", 700_016, "The application was not found in the directory.");
        }
        if field("scope").and_then(|scope| scope.strip_suffix("/.default")) != Some(RESOURCE) {
            return refuse(400, "invalid_scope", 70_011, "The value of 'scope' is not valid.");
        }
        let proof = match (field("client_secret"), field("client_assertion_type"), field("client_assertion")) {
            (Some(secret), None, None) if secret == self.secret => "client_secret",
            (Some(_), None, None) => {
                return refuse(401, "invalid_client", 7_000_215, "Invalid client secret provided.");
            }
            (None, Some(JWT_BEARER), Some(token)) if token == self.secret => "client_assertion",
            (None, Some(JWT_BEARER), Some(_)) => {
                return refuse(401, "invalid_client", 700_213, "No matching federated identity record found.");
            }
            _ => {
                return refuse(
                    401,
                    "invalid_client",
                    7_000_218,
                    "A 'client_assertion' or 'client_secret' is required.",
                );
            }
        };
        let (token, _) = self.issue(proof);
        let lifetime = self.lifetime.as_secs();
        Response::new(200, &json!({ "token_type": "Bearer", "expires_in": lifetime, "access_token": token }))
    }

    fn virtual_machine(&mut self, request: &Request) -> Response {
        let problem = match request.header("metadata") {
            Some("true") => query_problem(request, "2018-02-01"),
            _ => Some("Required metadata header not specified"),
        };
        match problem {
            Some(text) => Response::new(400, &json!({ "error": "invalid_request", "error_description": text })),
            None => self.managed_token("metadata"),
        }
    }

    fn app_service(&mut self, request: &Request) -> Response {
        if request.header("x-identity-header") != Some(&self.secret) {
            return Response::new(401, &"");
        }
        match query_problem(request, "2019-08-01") {
            Some(text) => Response::new(400, &json!({ "statusCode": 400, "message": text })),
            None => self.managed_token("x-identity-header"),
        }
    }

    fn managed_token(&mut self, proof: &'static str) -> Response {
        let (token, expiry) = self.issue(proof);
        let body = json!({
            "access_token": token, "refresh_token": "", "expires_in": self.lifetime.as_secs().to_string(),
            "expires_on": expiry.to_string(), "resource": RESOURCE, "token_type": "Bearer",
        });
        Response::new(200, &body)
    }

    /// Returns a token and its expiry, which is rounded up so that it lasts for the whole lifetime.
    fn issue(&mut self, proof: &'static str) -> (String, u64) {
        let expiry = (SystemTime::now() + self.lifetime).duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() + 1;
        let token = TokenServer::token(self.issued.len());
        self.issued.push((proof, token.clone()));
        (token, expiry)
    }
}

fn query_problem(request: &Request, oldest_version: &str) -> Option<&'static str> {
    let field = |name| field(&request.query, name);
    if field("api-version").is_none_or(|version| version < oldest_version) {
        Some("api-version is invalid or was not specified")
    } else if field("resource") != Some(RESOURCE) {
        Some("The resource principal was not found")
    } else {
        field("client_id").filter(|id| *id != TokenServer::CLIENT_ID).map(|_| "Identity not found")
    }
}

fn field<'a>(fields: &'a BTreeMap<String, String>, name: &str) -> Option<&'a str> {
    fields.get(name).map(String::as_str)
}
