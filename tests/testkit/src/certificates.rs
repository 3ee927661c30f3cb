use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::TestkitError;
use crate::process::run;
use crate::scratch::{private_dir, random};

/// P-256 keys are fast to generate. The key files are not encrypted.
const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const VALIDITY: &str = "-days 30";

/// A private certificate authority with a server and a client certificate, generated with the `openssl` command.
#[derive(Clone, Debug)]
pub struct Certificates {
    directory: PathBuf,
}

impl Certificates {
    /// Generates the certificates in `directory`. The server certificate is for `localhost` and 127.0.0.1, and the
    /// client certificate has the common name `client`.
    pub fn make(directory: &Path, client: &str) -> Result<Self, TestkitError> {
        Self::make_for(directory, "DNS:localhost,IP:127.0.0.1", client)
    }

    /// Like [`make`](Self::make), with other server names in OpenSSL's syntax: `DNS:NAME,IP:ADDRESS`.
    pub(crate) fn make_for(directory: &Path, server: &str, client: &str) -> Result<Self, TestkitError> {
        private_dir(directory)?;
        let made = Self { directory: directory.to_owned() };
        made.authority()?;
        made.certificate("server", "localhost", server, "serverAuth")?;
        made.certificate("client", client, &format!("DNS:{client}"), "clientAuth")?;
        Ok(made)
    }

    /// The authority's certificate (PEM).
    pub fn authority_file(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// The server's certificate (PEM).
    pub fn server_file(&self) -> PathBuf {
        self.directory.join("server.pem")
    }

    /// The server's private key (PEM, PKCS#8).
    pub fn server_key_file(&self) -> PathBuf {
        self.directory.join("server.key")
    }

    /// The client's certificate (PEM).
    pub fn client_file(&self) -> PathBuf {
        self.directory.join("client.pem")
    }

    /// The client's private key (PEM, PKCS#8).
    pub fn client_key_file(&self) -> PathBuf {
        self.directory.join("client.key")
    }

    fn authority(&self) -> Result<(), TestkitError> {
        // Each authority gets its own name, as real ones have.
        let name = format!("testkit-authority-{:08x}", random());
        self.openssl(&format!(
            "req -x509 {NEW_KEY} -keyout ca.key -out ca.pem {VALIDITY} -subj /CN={name} \
             -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign"
        ))
    }

    fn certificate(&self, file: &str, name: &str, alternatives: &str, usage: &str) -> Result<(), TestkitError> {
        let extensions = self.directory.join(format!("{file}.ext"));
        fs::write(&extensions, format!("subjectAltName={alternatives}\nextendedKeyUsage={usage}\n"))
            .map_err(TestkitError::file("writing", &extensions))?;
        self.openssl(&format!("req -new {NEW_KEY} -keyout {file}.key -out {file}.csr -subj /CN={name}"))?;
        self.openssl(&format!(
            "x509 -req -in {file}.csr -CA ca.pem -CAkey ca.key -CAcreateserial {VALIDITY} \
             -extfile {file}.ext -out {file}.pem"
        ))
    }

    fn openssl(&self, arguments: &str) -> Result<(), TestkitError> {
        run(Command::new("openssl").args(arguments.split_whitespace()).current_dir(&self.directory)).map(drop)
    }
}
