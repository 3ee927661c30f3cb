//! A stand-in on loopback for Microsoft Entra ID, Azure's managed identity services and a corporate proxy.

mod http;
mod issuer;

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use base64ct::{Base64UrlUnpadded, Encoding};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use self::http::Request;
pub use self::issuer::{Issuer, Outage};
use crate::{Certificates, ScratchDir, TestkitError};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;
const IDLE_LIMIT: Duration = Duration::from_mins(1);

/// Issues tokens for Service Bus. One port serves HTTPS as the login host, and HTTP as the metadata service and as a
/// proxy. The proxy's tunnels end in this server, whatever host they name.
#[derive(Debug)]
pub struct TokenServer {
    port: u16,
    shared: Arc<Shared>,
    certificates: Certificates,
    _directory: ScratchDir,
}

#[derive(Debug)]
struct Shared {
    tls: Arc<ServerConfig>,
    issuer: Mutex<Issuer>,
    is_stopped: AtomicBool,
}

impl TokenServer {
    /// The only tenant.
    pub const TENANT_ID: &str = "aaaabbbb-0000-cccc-1111-dddd2222eeee";
    /// The only application, and the only user-assigned identity.
    pub const CLIENT_ID: &str = "00001111-aaaa-2222-bbbb-3333cccc4444";
    /// The start of every access token: the Base64 of `{"typ":"JWT",`.
    pub const TOKEN_PREFIX: &str = "eyJ0eXAiOiJKV1Qi";

    /// Starts a server that accepts `secret` as client secret, federated token and `X-IDENTITY-HEADER`.
    pub fn start(secret: &str) -> Result<Self, TestkitError> {
        let directory = ScratchDir::new("tokens")?;
        let certificates = Certificates::make(&directory.path().join("tls"), "unused")?;
        let failed = |source| TestkitError::Io { what: "starting the token server".to_owned(), source };
        let tls = Arc::new(tls_config(&certificates).map_err(|error| failed(io::Error::other(error)))?);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?;
        let port = listener.local_addr().map_err(failed)?.port();
        let shared = Arc::new(Shared { tls, issuer: Mutex::new(Issuer::new(secret)), is_stopped: false.into() });
        let server = Arc::clone(&shared);
        thread::spawn(move || {
            for socket in listener.incoming().flatten().take_while(|_| !server.is_stopped.load(Ordering::SeqCst)) {
                let server = Arc::clone(&server);
                // An error ends only this connection, and the client reports it.
                thread::spawn(move || server.serve(socket));
            }
        });
        Ok(Self { port, shared, certificates, _directory: directory })
    }

    /// Returns the token that is issued after `number` others, so that a broker can be told of it in advance.
    pub fn token(number: usize) -> String {
        let parts = [r#"{"typ":"JWT","alg":"RS256"}"#, &format!(r#"{{"uti":"{number}"}}"#), "signature"];
        parts.map(|part| Base64UrlUnpadded::encode_string(part.as_bytes())).join(".")
    }

    /// The URL of the login host.
    pub fn authority_host(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// The URL of the metadata service and of the proxy.
    pub fn http_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The certificate of the login host's CA.
    pub fn ca_file(&self) -> PathBuf {
        self.certificates.authority_file()
    }

    /// Gives access to the server's behaviour and records. Requests wait until the guard is dropped.
    pub fn issuer(&self) -> MutexGuard<'_, Issuer> {
        self.shared.issuer()
    }
}

impl Drop for TokenServer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
    }
}

impl Shared {
    fn issuer(&self) -> MutexGuard<'_, Issuer> {
        self.issuer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, mut socket: TcpStream) -> io::Result<()> {
        socket.set_read_timeout(Some(IDLE_LIMIT))?;
        let mut first = [0];
        socket.peek(&mut first)?;
        if first != [TLS_HANDSHAKE] {
            let request = Request::read(&mut socket)?;
            if request.method != "CONNECT" {
                return self.answer(&request, false, &mut socket);
            }
            let login = request.header("proxy-authorization").map(str::to_owned);
            self.issuer().tunnels.push((request.path, login));
            socket.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")?;
        }
        let mut stream =
            StreamOwned::new(ServerConnection::new(Arc::clone(&self.tls)).map_err(io::Error::other)?, socket);
        self.answer(&Request::read(&mut stream)?, true, &mut stream)
    }

    fn answer(&self, request: &Request, is_tls: bool, stream: &mut (impl Read + Write)) -> io::Result<()> {
        let response = self.issuer().answer(request, is_tls);
        match response {
            Some(response) => response.write(stream),
            None => io::copy(stream, &mut io::sink()).map(drop),
        }
    }
}

fn tls_config(certificates: &Certificates) -> Result<ServerConfig, Box<dyn std::error::Error + Send + Sync>> {
    let chain = vec![CertificateDer::from_pem_file(certificates.server_file())?];
    let key = PrivateKeyDer::from_pem_file(certificates.server_key_file())?;
    #[expect(deprecated, reason = "the provider that the bridge uses")]
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    Ok(builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, key)?)
}
