//! A scripted LDAP server that uses TLS.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use mqbridge::internals::config::LdapUri;
use mqbridge::internals::directory::ldap::LdapDirectory;
use msmq::net::Clock;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::ber;
use crate::harness::pki::Pki;

/// A request received by the fake server.
#[derive(Clone, Debug)]
pub(crate) enum LdapRequest {
    Login { dn: String, password: String },
    Search(SearchRequest),
}

#[derive(Clone, Debug)]
pub(crate) struct SearchRequest {
    pub(crate) base: String,
    /// The filter in its BER encoding.
    pub(crate) filter: Vec<u8>,
    pub(crate) attributes: Vec<String>,
    /// The OIDs of the controls.
    pub(crate) controls: Vec<String>,
    /// The paging cookie; empty for the first page.
    pub(crate) cookie: Vec<u8>,
}

impl SearchRequest {
    /// Returns whether the filter contains `name`.
    pub(crate) fn is_about(&self, name: &str) -> bool {
        self.filter.windows(name.len()).any(|window| window == name.as_bytes())
    }

    pub(crate) fn wants(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|wanted| wanted == attribute)
    }
}

/// A scripted response of the fake server.
#[derive(Clone, Debug)]
pub(crate) enum ScriptedResponse {
    /// The login succeeds.
    Welcome,
    /// The login fails with this result code and text.
    Unwelcome(u8, String),
    /// Sends these entries as the complete result.
    Entries(Vec<Vec<u8>>),
    /// Sends these entries and a cookie for the next page.
    Page(Vec<Vec<u8>>, Vec<u8>),
    /// Sends these entries and references, then this result code with an optional referral.
    Ends(Vec<Vec<u8>>, u8, Option<String>),
    /// Sends these entries, then stops responding.
    Hangs(Vec<Vec<u8>>),
    /// Sends these entries, then closes the connection.
    Drops(Vec<Vec<u8>>),
    /// Sends these bytes instead of an LDAP message.
    Raw(Vec<u8>),
}

pub(crate) type ResponseScript = dyn Fn(&LdapRequest) -> ScriptedResponse + Send + Sync;

pub(crate) struct FakeServer {
    port: u16,
    shared: Arc<ServerState>,
    acceptor: Option<thread::JoinHandle<()>>,
}

struct ServerState {
    script: Mutex<Arc<ResponseScript>>,
    connections: Mutex<Vec<TcpStream>>,
    is_down: AtomicBool,
    is_over: AtomicBool,
    accepted: AtomicUsize,
    logins: AtomicUsize,
    answered_logins: AtomicUsize,
    searches: AtomicUsize,
}

impl FakeServer {
    /// Starts a server with a valid certificate.
    pub(crate) fn new(script: impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync + 'static) -> Self {
        Self::with_certificate("server", script)
    }

    /// Starts a server with the test certificate `name`.
    pub(crate) fn with_certificate(
        name: &str,
        script: impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let shared = Arc::new(ServerState {
            script: Mutex::new(Arc::new(script)),
            connections: Mutex::default(),
            is_down: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            accepted: AtomicUsize::new(0),
            logins: AtomicUsize::new(0),
            answered_logins: AtomicUsize::new(0),
            searches: AtomicUsize::new(0),
        });
        let (config, serving) = (tls(name), Arc::clone(&shared));
        let acceptor = thread::spawn(move || serving.accept(&listener, &config));
        Self { port, shared, acceptor: Some(acceptor) }
    }

    pub(crate) fn uri(&self) -> LdapUri {
        LdapUri::parse(&format!("ldaps://127.0.0.1:{}", self.port)).unwrap()
    }

    /// Replaces the response script.
    pub(crate) fn say(&self, script: impl Fn(&LdapRequest) -> ScriptedResponse + Send + Sync + 'static) {
        *self.shared.script.lock().unwrap() = Arc::new(script);
    }

    /// Simulates an outage by closing all connections and rejecting new ones, or ends the outage.
    pub(crate) fn set_down(&self, is_down: bool) {
        self.shared.is_down.store(is_down, Ordering::SeqCst);
        if is_down {
            self.shared.end_connections();
        }
    }

    pub(crate) fn accepted(&self) -> usize {
        self.shared.accepted.load(Ordering::SeqCst)
    }

    pub(crate) fn logins(&self) -> usize {
        self.shared.logins.load(Ordering::SeqCst)
    }

    /// Returns the number of logins whose response has been sent.
    pub(crate) fn answered_logins(&self) -> usize {
        self.shared.answered_logins.load(Ordering::SeqCst)
    }

    pub(crate) fn searches(&self) -> usize {
        self.shared.searches.load(Ordering::SeqCst)
    }

    /// Returns a directory client for this server only.
    pub(crate) fn directory(&self) -> LdapDirectory {
        directory(&[self])
    }
}

/// Returns a directory client for `servers`.
pub(crate) fn directory(servers: &[&FakeServer]) -> LdapDirectory {
    let uris = servers.iter().map(|server| server.uri()).collect();
    LdapDirectory::new(super::fake_domain::config(uris, &super::fake_domain::pki().path("root")), Clock::start())
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
        self.shared.end_connections();
        self.acceptor.take().unwrap().join().unwrap();
    }
}

impl ServerState {
    fn accept(self: &Arc<Self>, listener: &TcpListener, config: &Arc<ServerConfig>) {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            if self.is_over.load(Ordering::SeqCst) {
                return;
            }
            self.accepted.fetch_add(1, Ordering::SeqCst);
            if self.is_down.load(Ordering::SeqCst) {
                continue;
            }
            self.connections.lock().unwrap().push(stream.try_clone().unwrap());
            let (serving, config) = (Arc::clone(self), Arc::clone(config));
            // The thread ends when the connection closes.
            thread::spawn(move || {
                let tls = ServerConnection::new(config).unwrap();
                let _ = serving.serve(StreamOwned::new(tls, stream));
            });
        }
    }

    fn end_connections(&self) {
        for stream in self.connections.lock().unwrap().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    fn serve(&self, mut stream: StreamOwned<ServerConnection, TcpStream>) -> io::Result<()> {
        let mut input = Vec::new();
        loop {
            while let Some((_, message, rest)) = ber::first(&input) {
                let (message, rest) = (message.to_vec(), rest.to_vec());
                input = rest;
                let Some((id, asked)) = read(&message) else { return Ok(()) };
                match &asked {
                    LdapRequest::Login { .. } => self.logins.fetch_add(1, Ordering::SeqCst),
                    LdapRequest::Search(_) => self.searches.fetch_add(1, Ordering::SeqCst),
                };
                let script = Arc::clone(&self.script.lock().unwrap());
                let stays = answer(&mut stream, &id, script(&asked))?;
                if let LdapRequest::Login { .. } = &asked {
                    self.answered_logins.fetch_add(1, Ordering::SeqCst);
                }
                if !stays {
                    return stream.sock.shutdown(Shutdown::Both);
                }
            }
            let mut buffer = [0; 4096];
            match stream.read(&mut buffer)? {
                0 => return Ok(()),
                count => input.extend_from_slice(&buffer[..count]),
            }
        }
    }
}

const PAGED_RESULTS: &str = "1.2.840.113556.1.4.319";

/// Sends `answer` and returns whether the connection stays open.
fn answer(stream: &mut impl Write, id: &[u8], answer: ScriptedResponse) -> io::Result<bool> {
    const LOGGED_IN: u8 = 0x61;
    const FOUND: u8 = 0x65;
    let (operations, stays) = match answer {
        ScriptedResponse::Welcome => (vec![ber::result(LOGGED_IN, 0, "", None)], true),
        ScriptedResponse::Unwelcome(code, text) => (vec![ber::result(LOGGED_IN, code, &text, None)], true),
        ScriptedResponse::Entries(mut entries) => {
            entries.push(ber::result(FOUND, 0, "", None));
            (entries, true)
        }
        ScriptedResponse::Ends(mut entries, code, referral) => {
            entries.push(ber::result(FOUND, code, "so it is", referral.as_deref()));
            (entries, true)
        }
        ScriptedResponse::Page(mut entries, cookie) => {
            // Controls follow the operation.
            let value = ber::element(0x30, &[ber::element(0x02, &[0]), ber::element(0x04, &cookie)].concat());
            let control = [ber::element(0x04, PAGED_RESULTS.as_bytes()), ber::element(0x04, &value)].concat();
            let controls = ber::element(0xA0, &ber::element(0x30, &control));
            entries.push([ber::result(FOUND, 0, "", None), controls].concat());
            (entries, true)
        }
        ScriptedResponse::Hangs(entries) => (entries, true),
        ScriptedResponse::Drops(entries) => (entries, false),
        ScriptedResponse::Raw(bytes) => {
            stream.write_all(&bytes)?;
            stream.flush()?;
            return Ok(true);
        }
    };
    for operation in operations {
        stream.write_all(&ber::element(0x30, &[ber::element(0x02, id), operation].concat()))?;
    }
    stream.flush()?;
    Ok(stays)
}

/// Parses an LDAP message into its ID and request. Returns `None` if it needs no response.
fn read(message: &[u8]) -> Option<(Vec<u8>, LdapRequest)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let parts = ber::all(message);
    let (_, id) = parts[0];
    let (tag, operation) = parts[1];
    let operation = ber::all(operation);
    let controls: Vec<_> = parts.get(2).map_or(Vec::new(), |(_, controls)| {
        ber::all(controls).into_iter().map(|(_, control)| ber::all(control)).collect()
    });
    let paged = controls.iter().find(|control| control[0].1 == PAGED_RESULTS.as_bytes());
    let cookie = paged.map(|control| {
        let (_, value) = control.last().unwrap();
        ber::all(ber::first(value).unwrap().1)[1].1.to_vec()
    });
    let asked = match tag {
        0x60 => LdapRequest::Login { dn: text(operation[1].1), password: text(operation[2].1) },
        0x63 => LdapRequest::Search(SearchRequest {
            base: text(operation[0].1),
            filter: operation[6].1.to_vec(),
            attributes: ber::all(operation[7].1).into_iter().map(|(_, name)| text(name)).collect(),
            controls: controls.iter().map(|control| text(control[0].1)).collect(),
            cookie: cookie.unwrap_or_default(),
        }),
        _ => return None,
    };
    Some((id.to_vec(), asked))
}

fn tls(certificate: &str) -> Arc<ServerConfig> {
    let pki = super::fake_domain::pki();
    let certificate = CertificateDer::from_pem_slice(&pki.pem(certificate)).unwrap();
    let key =
        format!("{}/tests/fixtures/vectors/keys/{}.pem", env!("CARGO_MANIFEST_DIR"), crate::harness::pki::LEAF.key);
    let key = PrivateKeyDer::from_pem_slice(&std::fs::read(key).unwrap()).unwrap();
    #[expect(deprecated, reason = "the provider that the bridge uses")]
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![certificate], key).unwrap())
}

/// Issues the test CA and server certificates.
pub(crate) fn issue(pki: &Pki) {
    use crate::harness::pki::{AUTHORITY, CertificateRequest, LEAF};
    let server = CertificateRequest {
        subject: "127.0.0.1",
        extensions: "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature\nextendedKeyUsage=serverAuth\n\
                     subjectAltName=IP:127.0.0.1,DNS:localhost",
        ..LEAF
    };
    let other = CertificateRequest {
        extensions: "basicConstraints=CA:FALSE\nextendedKeyUsage=serverAuth\nsubjectAltName=DNS:dc9.corp.example",
        ..LEAF
    };
    pki.issue("root", &AUTHORITY, None);
    pki.issue("stranger", &CertificateRequest { subject: "stranger", key: "qm-local-4096", ..AUTHORITY }, None);
    let root = Some(("root", AUTHORITY.key));
    pki.issue("server", &server, root);
    pki.issue("expired", &CertificateRequest { until: 2021, ..server }, root);
    pki.issue("other", &other, root);
}
