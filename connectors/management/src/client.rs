//! The requests to the management API.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use connector_api::{Fault, FaultKind, Secret, TlsFiles};
use mqbridge_http::header::{ACCEPT, AUTHORIZATION, HOST};
use mqbridge_http::{BoxError, Request, Response, StatusCode, exchange};
use mqbridge_tls::{Advice, ClientConfig};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use url::{Host, Position, Url};

use crate::error::{ReadError, UrlError};
use crate::responses::{Listing, Page, Refusal, Responses, Row};
use crate::topology::Topology;

/// The largest page that RabbitMQ permits.
const PAGE_SIZE: usize = 500;
const MAX_PAGES: usize = 100;
/// Bindings and consumers come in one piece. This is enough for about 300,000.
const MAX_RESPONSE: usize = 32 << 20;

/// The address of a management API: scheme, host, port, and the broker's `management.path_prefix` if it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiUrl(Url);

impl FromStr for ApiUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let mut url = Url::parse(text).map_err(|_| UrlError::Form)?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlError::Login);
        }
        if !["http", "https"].contains(&url.scheme()) || url.query().is_some() {
            return Err(UrlError::Form);
        }
        let path = url.path().trim_end_matches('/');
        let prefix = format!("{}/", path.strip_suffix("/api").unwrap_or(path));
        url.set_path(&prefix);
        // A browser shows the current page there.
        url.set_fragment(None);
        Ok(Self(url))
    }
}

impl ApiUrl {
    /// Returns whether the connection is encrypted.
    pub fn is_tls(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Returns whether the host is this machine.
    pub fn is_loopback(&self) -> bool {
        match self.0.host() {
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            host => host == Some(Host::Domain("localhost")),
        }
    }
}

impl fmt::Display for ApiUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str().trim_end_matches('/'))
    }
}

/// A user and its password. With OAuth 2, the password is the token.
#[derive(Clone, Debug)]
pub struct Login(Secret);

impl Login {
    /// Creates a login for HTTP's basic authentication.
    pub fn new(user: &str, password: &str) -> Self {
        Self(Secret::new(format!("Basic {}", Base64::encode_string(format!("{user}:{password}").as_bytes()))))
    }
}

/// Reads one virtual host.
#[derive(Debug)]
pub struct Client {
    url: ApiUrl,
    virtual_host: String,
    login: Login,
    tls: Option<Arc<ClientConfig>>,
}

impl Client {
    /// Reads the certificate files, and so blocks. Does not connect.
    pub fn new(url: ApiUrl, virtual_host: &str, login: Login, files: &TlsFiles) -> Result<Self, ReadError> {
        let tls = url.is_tls().then(|| mqbridge_tls::client_config(files.ca_file.as_deref(), files.identity()));
        let tls = tls.transpose().map_err(|error| ReadError::Tls(error.to_string()))?;
        Ok(Self { url, virtual_host: virtual_host.to_owned(), login, tls })
    }

    /// Reads the topology within `timeout`. That takes seven requests, and one more for each further 500 queues or
    /// exchanges. A broker before 4.2.5 with operator policies has its queues listed twice.
    pub async fn read(&self, timeout: Duration) -> Result<Topology, ReadError> {
        let responses =
            tokio::time::timeout(timeout, self.responses()).await.map_err(|_| ReadError::Timeout(timeout))??;
        off_thread(move || Ok(Topology::from(responses))).await
    }

    /// Returns the fault behind an error of [`read`](Self::read).
    pub fn fault(&self, error: &ReadError) -> Fault {
        match error {
            ReadError::Handshake { advice: Advice { cause, remedy, .. }, .. } => {
                Fault::new(FaultKind::Connection, format!("TLS failed: {cause}"), remedy)
            }
            // A server that wants a client certificate closes the connection only after the handshake.
            ReadError::Network(_) if self.tls.is_some() => {
                let remedy =
                    "check management.url, and set management.tls.cert_file if the API asks for a client certificate";
                Fault::new(FaultKind::Connection, error.to_string(), remedy)
            }
            ReadError::Refused(_) => Fault::new(FaultKind::Login, error.to_string(), error.remedy()),
            _ => Fault::new(FaultKind::Connection, error.to_string(), error.remedy()),
        }
    }

    async fn responses(&self) -> Result<Responses, ReadError> {
        let mut responses = Responses {
            overview: self.get("overview", "?disable_stats=true&columns=rabbitmq_version").await?,
            // The statistics are seconds old, and missing for a new queue. Without them the answer is current.
            queues: self.pages("disable_stats=true").await?,
            exchanges: self.pages("disable_stats=true").await?,
            bindings: self.list().await?,
            policies: self.list().await?,
            operator_policies: self.list().await?,
            // RabbitMQ refuses this if its statistics are off.
            consumers: match self.list().await {
                Err(ReadError::Status { status: 400, .. }) => None,
                consumers => Some(consumers?),
            },
            statistics: Vec::new(),
        };
        if responses.lacks_operator_policies() && responses.consumers.is_some() {
            responses.statistics = self.pages("disable_stats=false").await?;
        }
        Ok(responses)
    }

    async fn list<T: Listing>(&self) -> Result<Vec<T>, ReadError> {
        Ok(self.own(self.get(T::RESOURCE, &self.query::<T>("")).await?))
    }

    async fn pages<T: Listing>(&self, option: &str) -> Result<Vec<T>, ReadError> {
        let mut items = Vec::new();
        for number in 1..=MAX_PAGES {
            let query = self.query::<T>(&format!("page={number}&page_size={PAGE_SIZE}&{option}&"));
            let page: Page<Row<T>> = match self.get(T::RESOURCE, &query).await {
                // The list has become shorter since the previous page.
                Err(ReadError::Status { status: 400, .. }) if number > 1 => return Ok(items),
                page => page?,
            };
            if page.page_count > MAX_PAGES || page.items.len() > PAGE_SIZE {
                break;
            }
            items.extend(self.own(page.items));
            if number >= page.page_count {
                return Ok(items);
            }
        }
        Err(ReadError::TooMany { resource: T::RESOURCE, limit: MAX_PAGES * PAGE_SIZE })
    }

    fn query<T: Listing>(&self, options: &str) -> String {
        format!("/{}?{options}columns=vhost,{}", utf8_percent_encode(&self.virtual_host, NON_ALPHANUMERIC), T::COLUMNS)
    }

    /// A proxy that decodes `%2F` turns a request for the default virtual host into one for all.
    fn own<T>(&self, rows: Vec<Row<T>>) -> Vec<T> {
        rows.into_iter().filter(|row| row.virtual_host == self.virtual_host).map(|row| row.entry).collect()
    }

    async fn get<T: DeserializeOwned + Send + 'static>(
        &self,
        resource: &'static str,
        rest: &str,
    ) -> Result<T, ReadError> {
        let (head, body) = self.send(&format!("{}api/{resource}{rest}", self.url.0.path())).await?.into_parts();
        match head.status {
            StatusCode::OK => {
                // The parser's own text could quote the answer.
                let malformed = move |error: serde_json::Error| ReadError::Malformed {
                    resource,
                    line: error.line(),
                    column: error.column(),
                };
                off_thread(move || serde_json::from_slice(&body).map_err(malformed)).await
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(ReadError::Refused(Refusal::reason(&body))),
            status => Err(ReadError::Status { status: status.as_u16(), resource }),
        }
    }

    async fn send(&self, path: &str) -> Result<Response<Bytes>, ReadError> {
        let url = &self.url.0;
        let request = Request::get(path)
            .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
            .header(ACCEPT, "application/json")
            .header(AUTHORIZATION, self.login.0.expose())
            .body(Bytes::new())
            .map_err(network)?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let socket =
            TcpStream::connect((host, url.port_or_known_default().unwrap_or_default())).await.map_err(network)?;
        let Some(tls) = &self.tls else { return exchange(socket, request, MAX_RESPONSE).await.map_err(network) };
        let stream = mqbridge_tls::handshake(socket, host, Arc::clone(tls)).await.map_err(|error| {
            let advice = Advice::of_handshake(&error, host, "management.tls");
            ReadError::Handshake { reason: error.to_string(), advice }
        })?;
        exchange(stream, request, MAX_RESPONSE).await.map_err(network)
    }
}

fn network(error: impl Into<BoxError>) -> ReadError {
    ReadError::Network(error.into().to_string())
}

/// A large answer takes long enough to delay other tasks.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReadError> + Send + 'static,
) -> Result<T, ReadError> {
    spawn_blocking(work).await.map_err(network)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_may_be_written_as_a_browser_or_the_documentation_shows_it() {
        for text in
            ["http://r:15672", "http://r:15672/", "http://r:15672/#/queues", "http://r:15672/api/", " HTTP://R:15672"]
        {
            assert_eq!(text.parse::<ApiUrl>().unwrap().to_string(), "http://r:15672");
        }
        assert_eq!("https://r/mq/api".parse::<ApiUrl>().unwrap().to_string(), "https://r/mq");
        for text in ["r:15672", "amqp://r", "http://r?a", ""] {
            assert_eq!(text.parse::<ApiUrl>(), Err(UrlError::Form), "{text}");
        }
        assert_eq!("http://me:secret@r".parse::<ApiUrl>(), Err(UrlError::Login));
    }
}
