//! One LDAP connection: TLS, login, paged searches and writes.

use std::collections::HashSet;
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(super) use ldap3::Scope;
use ldap3::asn1::{PL, parse_tag};
use ldap3::controls::{Control, MakeCritical as _, PagedResults, RawControl};
use ldap3::{
    DerefAliases, Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Mod, ResultEntry, SearchOptions,
    StdStream,
};
use mqbridge_tls::{Advice, ClientConfig};
use msmq::net::{self, Clock};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::dn;
use super::entry::{Entry, referenced_dn};
use super::guard::{ResponseValidator, check_elements};
use crate::config::reading::files::read_bytes;
use crate::config::{LdapConfig, LdapSecurity, LdapUri, Password};
use crate::text::Escaped;

/// An authenticated connection to one LDAP server. Supports concurrent requests.
pub(super) struct Connection {
    ldap: Ldap,
    guard: ResponseValidator,
    /// The server's URI, for error messages.
    server: LdapUri,
    /// The configured search base.
    base_dn: String,
    /// Timeout for one request.
    request_timeout: Duration,
    /// Whether any search has succeeded on this connection.
    pub(super) has_answered: AtomicBool,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connection({})", self.server)
    }
}

/// Parameters of an LDAP search.
#[derive(Clone, Debug)]
pub(super) struct Search<'a> {
    pub(super) base: &'a str,
    pub(super) scope: Scope,
    pub(super) filter: &'a str,
    pub(super) attributes: &'a [&'static str],
    pub(super) control: Option<SearchControl>,
}

impl<'a> Search<'a> {
    /// Reads one object.
    pub(super) const fn object(dn: &'a str, attributes: &'a [&'static str]) -> Self {
        Self { base: dn, scope: Scope::Base, filter: "(objectClass=*)", attributes, control: None }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SearchControl {
    /// Requests only the owner, group and DACL of `nTSecurityDescriptor`. Otherwise the SACL is included, which only
    /// administrators may read, and the server then omits the whole attribute (MS-ADTS 3.1.1.3.4.1.11).
    Descriptor,
    /// Requests each DN with the SID of its object, as text (MS-ADTS 3.1.1.3.4.1.5).
    ExtendedNames,
    /// Ends the search after one page, as a sample of a result that may be huge.
    FirstPage,
}

/// A failed LDAP request. `reason` includes the server's URI.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub(super) struct LdapFailure {
    pub(super) kind: LdapFailureKind,
    pub(super) reason: String,
}

/// Category of an LDAP failure, which determines how to retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LdapFailureKind {
    /// The connection failed or was lost; a new one may work.
    Lost,
    /// The request timed out; avoid this server for a while.
    Slow,
    /// The TLS handshake failed; another server may work.
    Tls(Advice),
    /// The bind was refused, as it would be by the domain's other servers. Has the reason that Active Directory gave.
    Login(Option<&'static str>),
    /// The request was refused; a retry does not help until the directory changes.
    Refused,
}

/// The result code for a search base that is not on this server.
const REFERRAL: u32 = 10;
/// Entries per result page; Active Directory's maximum.
const PAGE: i32 = 1000;
/// Maximum number of entries in a search result.
const MAX_ENTRIES: usize = 100_000;
/// Maximum bytes in a search result, which is held in memory as a whole.
const MAX_ANSWER: usize = 64 << 20;

/// A verified TLS connection, on which nothing has been sent yet.
pub(super) struct Transport {
    server: LdapUri,
    config: Arc<LdapConfig>,
    guard: ResponseValidator,
    stream: StdStream,
    /// What is left of the connect timeout.
    remaining: Duration,
}

impl Transport {
    /// Connects within the connect timeout, which also covers reading the CA file.
    pub(super) async fn open(server: &LdapUri, config: &Arc<LdapConfig>, clock: Clock) -> Result<Self, LdapFailure> {
        // Outside the timeout, which one silent name server would use up.
        let addresses = net::resolve(&server.host, server.port).await.map_err(|why| broken(why).at(server))?;
        let started = clock.now();
        let opened = timeout(config.connect_timeout, secure(server, &addresses, config)).await;
        let (guard, stream) =
            opened.unwrap_or_else(|_| Err(timed_out(config))).map_err(|failure| failure.at(server))?;
        let remaining = config.connect_timeout.saturating_sub(clock.now().saturating_since(started));
        Ok(Self { server: server.clone(), config: Arc::clone(config), guard, stream, remaining })
    }

    /// Binds within the rest of the connect timeout. Waiting for another login does not count against it.
    pub(super) async fn log_in(self, password: Password) -> Result<Connection, LdapFailure> {
        let server = self.server.clone();
        let config = Arc::clone(&self.config);
        // ldap3 panics on a valid LDAP message that is not a bind response, so isolate it in its own task.
        let binding = tokio::spawn(timeout(self.remaining, bind(self, password)));
        let bound = match AbortOnDrop(binding).join().await {
            Ok(Ok(bound)) => bound,
            Ok(Err(_)) => Err(timed_out(&config)),
            Err(_) => Err(broken("the server sent an invalid response to the login")),
        };
        bound.map_err(|failure| failure.at(&server))
    }
}

impl LdapFailure {
    fn at(self, server: &LdapUri) -> Self {
        Self { kind: self.kind, reason: format!("{server}: {}", self.reason) }
    }
}

impl Connection {
    /// Returns the server's URI.
    pub(super) const fn server(&self) -> &LdapUri {
        &self.server
    }

    /// Returns whether the connection is known to be closed.
    pub(super) fn is_closed(&self) -> bool {
        self.ldap.clone().is_closed()
    }

    /// Runs a search and returns all matching entries. A result that ends before the server reports completion is an
    /// error. The caller follows referrals.
    pub(super) async fn search(&self, search: &Search<'_>) -> Result<SearchResults, LdapFailure> {
        let found = timeout(self.request_timeout, self.all_pages(search)).await;
        let found = found.unwrap_or_else(|_| {
            Err(LdapFailure {
                kind: LdapFailureKind::Slow,
                reason: format!("no answer within {:?}", self.request_timeout),
            })
        });
        match found {
            Ok(mut found) => {
                self.has_answered.store(true, Ordering::Relaxed);
                // The global catalog has searched every domain (MS-ADTS 3.1.1.1.8).
                found.references.retain(|partition| !is_catalog(&self.server) && dn::may_be_domain(partition));
                Ok(found)
            }
            Err(failure) => Err(failure.at(&self.server)),
        }
    }

    /// Creates an object.
    pub(super) async fn add(&self, dn: &str, attributes: Vec<(Vec<u8>, HashSet<Vec<u8>>)>) -> Result<(), LdapFailure> {
        let mut ldap = self.ldap.clone();
        self.written(timeout(self.request_timeout, ldap.add(dn, attributes)).await)
    }

    /// Applies all changes to an object atomically.
    pub(super) async fn modify(&self, dn: &str, changes: Vec<Mod<Vec<u8>>>) -> Result<(), LdapFailure> {
        let mut ldap = self.ldap.clone();
        self.written(timeout(self.request_timeout, ldap.modify(dn, changes)).await)
    }

    fn written(&self, outcome: Result<Result<LdapResult, LdapError>, Elapsed>) -> Result<(), LdapFailure> {
        let failure = match outcome {
            Ok(Ok(result)) if result.rc == 0 => return Ok(()),
            Ok(Ok(result)) => refused(&result),
            Ok(Err(error)) => lost(&error, &self.guard),
            Err(_) => LdapFailure {
                kind: LdapFailureKind::Slow,
                reason: format!(
                    "no answer within {:?}; the change may or may not have been applied",
                    self.request_timeout
                ),
            },
        };
        Err(failure.at(&self.server))
    }

    /// Adds a hint to the failure if the result code means that the configured `base_dn` does not exist.
    fn no_answer(&self, base: &str, failure: LdapFailure, code: u32) -> LdapFailure {
        /// Result codes `referral` (which Active Directory returns for a base outside its partitions) and
        /// `noSuchObject`.
        const NOT_HERE: [u32; 2] = [REFERRAL, 32];
        if base != self.base_dn || !NOT_HERE.contains(&code) {
            return failure;
        }
        LdapFailure {
            kind: failure.kind,
            reason: format!("base_dn {} does not exist: {}", Escaped(base), failure.reason),
        }
    }

    async fn all_pages(&self, search: &Search<'_>) -> Result<SearchResults, LdapFailure> {
        let mut found = SearchResults::default();
        let mut cookie = Vec::new();
        // A page may be empty without being the last; the caller's timeout bounds this loop.
        loop {
            cookie = self.page(search, cookie, &mut found).await?;
            if cookie.is_empty() || matches!(search.control, Some(SearchControl::FirstPage)) {
                return Ok(found);
            }
        }
    }

    /// Fetches one page of results. Returns the cookie for the next page, which is empty after the last.
    async fn page(
        &self,
        search: &Search<'_>,
        cookie: Vec<u8>,
        found: &mut SearchResults,
    ) -> Result<Vec<u8>, LdapFailure> {
        let mut controls: Vec<RawControl> = vec![PagedResults { size: PAGE, cookie }.critical().into()];
        controls.extend(search.control.and_then(SearchControl::encoded));
        let seconds = i32::try_from(self.request_timeout.as_secs().max(1)).unwrap_or(i32::MAX);
        let options = SearchOptions::new().deref(DerefAliases::Never).timelimit(seconds);
        let mut ldap = self.ldap.clone();
        ldap.with_controls(controls).with_search_options(options);
        let stream = ldap.streaming_search(search.base, search.scope, search.filter, search.attributes).await;
        let mut stream = stream.map_err(|error| lost(&error, &self.guard))?;
        while let Some(item) = stream.next().await.map_err(|error| lost(&error, &self.guard))? {
            if !item.is_intermediate() {
                found.add(item)?;
            }
        }
        let result = stream.finish().await;
        if result.rc != 0 {
            let failure = self.no_answer(search.base, refused(&result), result.rc);
            if result.rc != REFERRAL || !found.entries.is_empty() {
                return Err(failure);
            }
            found.referral = Some(format!("{}: {failure}", self.server));
            return Ok(Vec::new());
        }
        next_page(&result.ctrls)
    }
}

/// Accumulates the entries of a search within the size limits.
#[derive(Default)]
pub(super) struct SearchResults {
    pub(super) entries: Vec<Entry>,
    /// The domains below the base that the server has not searched, in the form of [`dn::identity`].
    pub(super) references: Vec<String>,
    /// Set if the server does not have the base: the error to report unless another server has it.
    pub(super) referral: Option<String>,
    size: usize,
}

impl SearchResults {
    fn add(&mut self, item: ResultEntry) -> Result<(), LdapFailure> {
        let malformed =
            || LdapFailure { kind: LdapFailureKind::Lost, reason: "the server sent a malformed entry".to_owned() };
        if item.is_ref() {
            let partition = dn::identity(&referenced_dn(item.0).ok_or_else(malformed)?);
            self.size = self.size.saturating_add(partition.len());
            self.references.push(partition);
        } else {
            let entry = Entry::read(item.0).ok_or_else(malformed)?;
            self.size = self.size.saturating_add(entry.size());
            self.entries.push(entry);
        }
        let refused = |reason| Err(LdapFailure { kind: LdapFailureKind::Refused, reason });
        if self.entries.len() + self.references.len() > MAX_ENTRIES {
            return refused(format!("the search result has more than {MAX_ENTRIES} entries"));
        }
        if self.size > MAX_ANSWER {
            return refused(format!("the search result has more than {MAX_ANSWER} bytes"));
        }
        Ok(())
    }
}

/// Task handle that aborts the task when dropped.
struct AbortOnDrop<T>(tokio::task::JoinHandle<T>);

impl<T> AbortOnDrop<T> {
    async fn join(mut self) -> Result<T, tokio::task::JoinError> {
        (&mut self.0).await
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn broken(reason: impl fmt::Display) -> LdapFailure {
    LdapFailure { kind: LdapFailureKind::Lost, reason: reason.to_string() }
}

fn timed_out(config: &LdapConfig) -> LdapFailure {
    let reason = format!("timed out connecting and logging in after {:?}", config.connect_timeout);
    LdapFailure { kind: LdapFailureKind::Slow, reason }
}

async fn secure(
    server: &LdapUri,
    addresses: &[SocketAddr],
    config: &LdapConfig,
) -> Result<(ResponseValidator, StdStream), LdapFailure> {
    let ca_file = config.ca_file.clone();
    let tls = tokio::task::spawn_blocking(move || tls_config(ca_file.as_deref())).await.map_err(broken)?;
    let tls = tls.map_err(broken)?;
    let (mut stream, _) = net::connect(addresses, config.connect_timeout).await.map_err(broken)?;
    if server.security == LdapSecurity::StartTls {
        start_tls(&mut stream).await.map_err(broken)?;
    }
    let stream = mqbridge_tls::handshake(stream, &server.host, tls).await.map_err(|why| {
        let advice = Advice::of_handshake(&why, &server.host, "directory.tls");
        LdapFailure {
            reason: format!("TLS: {}; {} ({why})", advice.cause, advice.remedy),
            kind: LdapFailureKind::Tls(advice),
        }
    })?;
    let (guard, stream) = ResponseValidator::new(stream).map_err(broken)?;
    Ok((guard, StdStream::Unix(stream)))
}

async fn bind(transport: Transport, password: Password) -> Result<Connection, LdapFailure> {
    let Transport { server, config, guard, stream, .. } = transport;
    // ldap3 requires an `ldapi` URL for a Unix stream; the URL itself is not used.
    let settings = LdapConnSettings::new().set_std_stream(stream);
    let connected = LdapConnAsync::with_settings(settings, "ldapi:///").await;
    let (connection, mut ldap) = connected.map_err(|error| broken(cause(&error)))?;
    tokio::spawn(async move {
        // Ignore the error: the next request reports the lost connection.
        let _ = connection.drive().await;
    });
    let login = ldap.simple_bind(&config.bind_dn, password.expose()).await;
    let login = login.map_err(|error| lost(&error, &guard))?;
    if login.rc != 0 {
        return Err(bind_failure(&config.bind_dn, &login));
    }
    let (base_dn, request_timeout) = (config.base_dn.clone(), config.timeout);
    Ok(Connection { ldap, guard, server, base_dn, request_timeout, has_answered: AtomicBool::new(false) })
}

pub(super) fn is_catalog(server: &LdapUri) -> bool {
    of_controller(server) != *server
}

/// Replaces a port of the global catalog, which has only some attributes and is read-only, with the server's own.
pub(super) fn of_controller(uri: &LdapUri) -> LdapUri {
    let port = match uri.port {
        3268 => 389,
        3269 => 636,
        port => port,
    };
    LdapUri { port, ..uri.clone() }
}

/// Builds the TLS configuration, which trusts the CAs of the file or of the system. Blocks on file I/O.
pub(super) fn tls_config(ca_file: Option<&Path>) -> Result<Arc<ClientConfig>, String> {
    const MAX_FILE_SIZE: u64 = 1 << 20;
    let config = match ca_file {
        Some(file) => {
            let pem = read_bytes(file, MAX_FILE_SIZE).map_err(|why| format!("{} {why}", file.display()))?;
            mqbridge_tls::client_config_from_pem(file, &pem)
        }
        None => mqbridge_tls::client_config(None, None),
    };
    config.map_err(|error| error.to_string())
}

/// Sends `StartTLS`, the only unencrypted exchange. Only the response's result code is used (RFC 4511, 4.14).
async fn start_tls(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), String> {
    const OID: &[u8] = b"1.3.6.1.4.1.1466.20037";
    /// Size limit for the response, which may include a diagnostic message.
    const MAX_ANSWER: usize = 4096;
    // LDAPMessage { messageID 1, extendedReq [APPLICATION 23] { requestName [0] OID } }
    let mut request = vec![0x30, 29, 0x02, 1, 1, 0x77, 24, 0x80, 22];
    request.extend_from_slice(OID);
    let failed = |error: std::io::Error| format!("StartTLS: {error}");
    stream.write_all(&request).await.map_err(failed)?;
    let mut head = [0; 2];
    stream.read_exact(&mut head).await.map_err(failed)?;
    let [tag, length] = head;
    let no_ldap = || "StartTLS: the response is not LDAP".to_owned();
    let mut size = usize::from(length);
    if length >= 0x80 {
        let mut bytes = vec![0; size - 0x80];
        stream.read_exact(&mut bytes).await.map_err(failed)?;
        size = bytes.iter().fold(0, |size: usize, byte| size.saturating_mul(256).saturating_add(usize::from(*byte)));
    }
    if tag != 0x30 || size > MAX_ANSWER {
        return Err(no_ldap());
    }
    let mut answer = vec![0; size];
    stream.read_exact(&mut answer).await.map_err(failed)?;
    match result_code(&answer) {
        Some(0) => Ok(()),
        Some(code) => Err(format!("StartTLS is refused with result code {code}")),
        None => Err(no_ldap()),
    }
}

/// Returns the result code of an extended response to message 1.
fn result_code(message: &[u8]) -> Option<u8> {
    let rest = message.strip_prefix(&[0x02, 1, 1])?.strip_prefix(&[0x78])?;
    let (&length, rest) = rest.split_first()?;
    // In the BER long form, the low bits give the number of length bytes to skip.
    let rest = if length < 0x80 { rest } else { rest.get(usize::from(length - 0x80)..)? };
    rest.strip_prefix(&[0x0A, 1])?.first().copied()
}

impl SearchControl {
    fn encoded(self) -> Option<RawControl> {
        let (oid, crit, flags) = match self {
            Self::Descriptor => ("1.2.840.113556.1.4.801", true, 7),
            Self::ExtendedNames => ("1.2.840.113556.1.4.529", false, 1),
            Self::FirstPage => return None,
        };
        // SEQUENCE { INTEGER }
        Some(RawControl { ctype: oid.to_owned(), crit, val: Some(vec![0x30, 3, 0x02, 1, flags]) })
    }
}

/// Returns the cookie for the next page (RFC 2696). A server that does not page has already sent everything.
fn next_page(controls: &[Control]) -> Result<Vec<u8>, LdapFailure> {
    const PAGED_RESULTS: &str = "1.2.840.113556.1.4.319";
    let Some(Control(_, raw)) = controls.iter().find(|Control(_, raw)| raw.ctype == PAGED_RESULTS) else {
        return Ok(Vec::new());
    };
    let cookie = raw.val.as_deref().and_then(|value| {
        // SEQUENCE { INTEGER, OCTET STRING }, nested in an opaque value that the guard has not validated.
        check_elements(value).ok()?;
        let (_, tag) = parse_tag(value).ok()?;
        let PL::C(parts) = tag.payload else { return None };
        match parts.into_iter().nth(1)?.payload {
            PL::P(cookie) => Some(cookie),
            PL::C(_) => None,
        }
    });
    cookie.ok_or_else(|| LdapFailure {
        kind: LdapFailureKind::Lost,
        reason: "the server sent a malformed paging control".to_owned(),
    })
}

fn lost(error: &LdapError, guard: &ResponseValidator) -> LdapFailure {
    match error {
        LdapError::FilterParsing | LdapError::AdapterInit(_) => {
            LdapFailure { kind: LdapFailureKind::Refused, reason: format!("invalid LDAP request: {error}") }
        }
        _ => LdapFailure {
            kind: LdapFailureKind::Lost,
            reason: format!("the connection was lost: {}", guard.reason().map_or_else(|| cause(error), str::to_owned)),
        },
    }
}

/// Describes an error without ldap3's internal details.
fn cause(error: &LdapError) -> String {
    match error {
        LdapError::Io { source } => source.to_string(),
        LdapError::EndOfStream | LdapError::OpSend { .. } | LdapError::ResultRecv { .. } => {
            "closed before the server responded".to_owned()
        }
        other => other.to_string(),
    }
}

fn refused(result: &LdapResult) -> LdapFailure {
    /// Result codes for which another connection may work: `operationsError` (Active Directory's "not bound"), `busy`
    /// and `unavailable`.
    const OF_THE_SERVER: [u32; 3] = [1, 51, 52];
    let kind = if OF_THE_SERVER.contains(&result.rc) { LdapFailureKind::Lost } else { LdapFailureKind::Refused };
    LdapFailure { kind, reason: format!("the server returned {}", described(result)) }
}

fn bind_failure(bind_dn: &str, result: &LdapResult) -> LdapFailure {
    /// Result codes that concern the account or the bind method: `authMethodNotSupported`, `strongerAuthRequired`,
    /// `confidentialityRequired`, `inappropriateAuthentication`, `invalidCredentials`, `insufficientAccessRights` and
    /// `unwillingToPerform`.
    const OF_THE_LOGIN: [u32; 7] = [7, 8, 13, 48, 49, 50, 53];
    let meaning = meaning_of_login(&result.text);
    let kind = if OF_THE_LOGIN.contains(&result.rc) { LdapFailureKind::Login(meaning) } else { LdapFailureKind::Lost };
    let meaning = meaning.map_or_default(|meaning| format!(": {meaning}"));
    LdapFailure { kind, reason: format!("login as {} was refused{meaning}: {}", Escaped(bind_dn), described(result)) }
}

/// Translates the Windows error code in Active Directory's bind diagnostic, such as `data 52e`.
fn meaning_of_login(text: &str) -> Option<&'static str> {
    let code = text.split("data ").nth(1)?.split([',', ' ', '\0']).next()?;
    match code {
        "525" => Some("there is no such user"),
        "52e" => Some("wrong name or password"),
        "530" => Some("login is not allowed at this time of day"),
        "531" => Some("login is not allowed from this machine"),
        "532" => Some("the password has expired"),
        "533" => Some("the account is disabled"),
        "701" => Some("the account has expired"),
        "773" => Some("the password must be changed first"),
        "775" => Some("the account is locked out"),
        _ => None,
    }
}

/// Formats a result code with its name and the server's diagnostic message.
fn described(result: &LdapResult) -> String {
    let name = match result.rc {
        1 => "operationsError",
        3 => "timeLimitExceeded",
        4 => "sizeLimitExceeded",
        8 => "strongerAuthRequired",
        10 => "a referral to another server",
        11 => "adminLimitExceeded",
        12 => "unavailableCriticalExtension",
        32 => "noSuchObject",
        34 => "invalidDNSyntax",
        49 => "invalidCredentials",
        50 => "insufficientAccessRights",
        51 => "busy",
        52 => "unavailable",
        53 => "unwillingToPerform",
        _ => "an error",
    };
    let text = result.text.trim_end_matches('\0').trim();
    let text: String = text.chars().take(200).collect();
    let text = if text.is_empty() { text } else { format!(", \"{}\"", Escaped(&text)) };
    format!("{name} (result code {}){text}", result.rc)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_starttls_result_code_is_parsed_strictly() {
        // { messageID 1, [APPLICATION 24] { resultCode, matchedDN "", diagnosticMessage "" } }
        assert_eq!(result_code(&[0x02, 1, 1, 0x78, 7, 0x0A, 1, 0, 4, 0, 4, 0]), Some(0));
        assert_eq!(result_code(&[0x02, 1, 1, 0x78, 0x84, 0, 0, 0, 7, 0x0A, 1, 52, 4, 0, 4, 0]), Some(52));
        for other in
            [&[][..], &[0x02, 1, 2, 0x78, 7, 0x0A, 1, 0], &[0x02, 1, 1, 0x61, 7, 0x0A, 1, 0], &[0x02, 1, 1, 0x78, 0xFF]]
        {
            assert_eq!(result_code(other), None, "{other:?}");
        }
    }

    #[test]
    fn active_directory_login_error_codes_are_explained() {
        let text = "80090308: LdapErr: DSID-0C09050F, comment: AcceptSecurityContext error, data 775, v4563\0";
        assert_eq!(meaning_of_login(text), Some("the account is locked out"));
        assert_eq!(meaning_of_login("data"), None);
    }
}
