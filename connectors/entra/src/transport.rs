//! The HTTP client for `azure_identity`: one connection for each request, and no redirects.

use std::sync::Arc;

use azure_core::error::ErrorKind;
use azure_core::http::headers::Headers;
use azure_core::http::{AsyncRawResponse, Body, HttpClient, Request, StatusCode};
use bytes::Bytes;
use hyper::header::HOST;
use hyper::{Response, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use mqbridge_http::{BoxError, exchange};
use mqbridge_tls::{Advice, ClientConfig};
use tokio::net::TcpStream;
use tower_service::Service;
use url::{Position, Url};

use crate::error::{SettingsError, TokenError, causes};
use crate::response;
use crate::settings::Proxy;

/// Tokens have a few kilobytes.
const MAX_RESPONSE: usize = 256 << 10;

/// Where requests go.
#[derive(Clone)]
pub(crate) enum Destination {
    LoginHost {
        proxy: Option<Box<Intercept>>,
    },
    /// Never reached through a proxy, which would see the token and has another identity.
    MetadataService {
        host: Option<Url>,
    },
}

impl Destination {
    pub(crate) fn login_host(host: &Url, proxy: Option<&Proxy>) -> Result<Self, SettingsError> {
        let Some(Proxy { url, exceptions }) = proxy else { return Ok(Self::LoginHost { proxy: None }) };
        let host: Uri = host.as_str().parse().map_err(|_| SettingsError::AuthorityHost)?;
        let through = |url: &str| Matcher::builder().https(url).no(exceptions.as_str()).build_lossy().intercept(&host);
        // The matcher treats an invalid URL like an exception, so ask about the exceptions with a valid one.
        if through("http://proxy").is_none() {
            return Ok(Self::LoginHost { proxy: None });
        }
        let proxy = through(url.expose()).filter(|proxy| proxy.uri().scheme_str() == Some("http"));
        Ok(Self::LoginHost { proxy: Some(Box::new(proxy.ok_or(SettingsError::Proxy)?)) })
    }

    pub(crate) const fn network_remedy(&self) -> &'static str {
        match self {
            Self::LoginHost { proxy: None } => "allow outgoing HTTPS to this host, or set HTTPS_PROXY",
            Self::LoginHost { proxy: Some(_) } => "check the proxy in HTTPS_PROXY, and its password",
            Self::MetadataService { .. } => {
                "managed identities exist only in Azure; elsewhere use another entra.method"
            }
        }
    }
}

pub(crate) struct Client {
    pub(crate) destination: Destination,
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

#[async_trait::async_trait]
impl HttpClient for Client {
    /// Reports refusals as errors of the kind `Other`. The library can't parse those of Entra ID, whose descriptions
    /// contain escapes, and would retry those of the metadata service regardless of its options.
    async fn execute_request(&self, request: &Request) -> azure_core::Result<AsyncRawResponse> {
        let body = self.send(request).await.and_then(|answer| response::check(answer, request, &self.destination));
        let body = body.map_err(|error| azure_core::Error::new(ErrorKind::Other, error))?;
        Ok(AsyncRawResponse::from_bytes(StatusCode::Ok, Headers::new(), body))
    }
}

impl Client {
    async fn send(&self, request: &Request) -> Result<Response<Bytes>, TokenError> {
        let unreachable = |error: BoxError| {
            let cause = causes(&*error).map(ToString::to_string).collect::<Vec<_>>().join(": ");
            TokenError::new(cause, self.destination.network_remedy())
        };
        let host = match &self.destination {
            Destination::MetadataService { host: Some(host) } => host,
            _ => request.url(),
        };
        let message = to_hyper(request, host).map_err(unreachable)?;
        let socket = self.connect(host).await.map_err(unreachable)?;
        let Some(tls) = &self.tls else { return exchange(socket, message, MAX_RESPONSE).await.map_err(unreachable) };
        let name = host.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let stream = mqbridge_tls::handshake(socket, name, Arc::clone(tls)).await.map_err(|error| {
            let Advice { cause, .. } = Advice::of_handshake(&error, name, "entra");
            TokenError::new(
                format!("TLS failed: {cause} ({error})"),
                "if a proxy inspects TLS, set entra.ca_file to its CA; otherwise update the system's CA certificates",
            )
        })?;
        exchange(stream, message, MAX_RESPONSE).await.map_err(unreachable)
    }

    async fn connect(&self, host: &Url) -> Result<TcpStream, BoxError> {
        let host: Uri = host[..Position::BeforePath].parse()?;
        let mut direct = HttpConnector::new();
        direct.enforce_http(self.tls.is_none());
        let Destination::LoginHost { proxy: Some(proxy) } = &self.destination else {
            return Ok(direct.call(host).await?.into_inner());
        };
        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
        if let Some(login) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(login.clone());
        }
        Ok(tunnel.call(host).await?.into_inner())
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

fn to_hyper(request: &Request, host: &Url) -> Result<hyper::Request<Bytes>, BoxError> {
    let Body::Bytes(body) = request.body() else { return Err("the request's body is a stream".into()) };
    let mut message = hyper::Request::builder()
        .method(request.method().as_str())
        .uri(request.path_and_query())
        .header(HOST, &host[Position::BeforeHost..Position::AfterPort]);
    for (name, value) in request.headers().iter() {
        message = message.header(name.as_str(), value.as_str());
    }
    Ok(message.body(body.clone())?)
}
