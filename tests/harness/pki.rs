//! Creates certificate authorities and certificates with the `openssl` command.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use bytes::Bytes;
use mqbridge::internals::security::Certificate;

/// A temporary folder of test certificates.
pub struct Pki {
    folder: tempfile::TempDir,
}

/// The properties of a certificate to issue.
pub struct CertificateRequest<'a> {
    pub subject: &'a str,
    /// The name of a key in the test vectors.
    pub key: &'a str,
    /// Extensions in OpenSSL's configuration syntax. If empty, a version 1 certificate is issued.
    pub extensions: &'a str,
    pub hash: &'a str,
    /// The first year of validity.
    pub from: u32,
    pub until: u32,
}

/// A currently valid certificate for signing messages.
pub const LEAF: CertificateRequest<'_> = CertificateRequest {
    subject: "partner",
    key: "partner-2048",
    extensions: "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature",
    hash: "sha256",
    from: 2020,
    until: 2099,
};

/// A certificate authority without a path length limit.
pub const AUTHORITY: CertificateRequest<'_> = CertificateRequest {
    subject: "root",
    key: "qm-local-2048",
    extensions: "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign",
    ..LEAF
};

impl Pki {
    pub fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = "[ca]\ndefault_ca = any\n[any]\ndatabase = index\nserial = serial\nnew_certs_dir = .\n\
                      unique_subject = no\npolicy = any_name\n[any_name]\ncommonName = supplied\n";
        fs::write(folder.path().join("ca.cnf"), config).unwrap();
        fs::write(folder.path().join("serial"), "01").unwrap();
        fs::write(folder.path().join("index"), "").unwrap();
        Self { folder }
    }

    /// Issues the certificate `name`.pem. `issuer` names the issuer's certificate and key; `None` makes it self-signed.
    pub fn issue(&self, name: &str, request: &CertificateRequest<'_>, issuer: Option<(&str, &str)>) {
        let (subject, key) = (format!("/CN={}", request.subject), key_file(request.key));
        self.openssl(&["req", "-new", "-key", &key, "-subj", &subject, "-out", "request"]);
        fs::write(self.folder.path().join("extensions"), request.extensions).unwrap();
        let out = format!("{name}.pem");
        let (from, until) = (format!("{}0101000000Z", request.from), format!("{}0101000000Z", request.until));
        let mut arguments = vec!["ca", "-batch", "-notext", "-config", "ca.cnf", "-in", "request", "-out", &out];
        arguments.extend(["-md", request.hash, "-startdate", &from, "-enddate", &until]);
        if !request.extensions.is_empty() {
            arguments.extend(["-extfile", "extensions"]);
        }
        let (certificate, issuers_key) = match issuer {
            Some((issuer, key)) => (format!("{issuer}.pem"), key_file(key)),
            None => (String::new(), key.clone()),
        };
        arguments.extend(["-keyfile", &issuers_key]);
        if issuer.is_none() {
            arguments.push("-selfsign");
        } else {
            arguments.extend(["-cert", &certificate]);
        }
        self.openssl(&arguments);
    }

    /// Copies a certificate of the test vectors to `name`.pem.
    pub fn adopt(&self, name: &str) {
        let der = keys().join(format!("{name}.der"));
        self.openssl(&["x509", "-inform", "DER", "-in", der.to_str().unwrap(), "-out", &format!("{name}.pem")]);
    }

    /// Returns the path of the named certificate.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.pem"))
    }

    pub fn pem(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap()
    }

    pub fn der(&self, name: &str) -> Bytes {
        self.openssl(&["x509", "-in", &format!("{name}.pem"), "-outform", "DER", "-out", "der"]);
        fs::read(self.folder.path().join("der")).unwrap().into()
    }

    pub fn certificate(&self, name: &str) -> Certificate {
        Certificate::from_der(self.der(name)).unwrap()
    }

    fn openssl(&self, arguments: &[&str]) {
        let output = Command::new("openssl").current_dir(self.folder.path()).args(arguments).output();
        let output = output.unwrap_or_else(|error| {
            panic!("openssl is needed to make certificates; install it: apt install openssl ({error})")
        });
        assert!(output.status.success(), "openssl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

fn keys() -> PathBuf {
    test_support::root().join("tests/fixtures/vectors/keys")
}

fn key_file(name: &str) -> String {
    keys().join(format!("{name}.pem")).to_str().unwrap().to_owned()
}
