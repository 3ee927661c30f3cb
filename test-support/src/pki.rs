//! Authorities and what they issue, made by the command line of OpenSSL.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use bytes::Bytes;
use mqbridge::security::Certificate;

/// A folder with certificates.
pub struct Pki {
    folder: tempfile::TempDir,
}

/// What is to be issued; the rest is as it should be.
pub struct Request<'a> {
    pub subject: &'a str,
    /// A key of the vectors.
    pub key: &'a str,
    /// Extensions as in OpenSSL's configuration; without any it makes a certificate of version 1.
    pub extensions: &'a str,
    pub hash: &'a str,
    /// Years.
    pub from: u32,
    pub until: u32,
}

/// Valid now and for long.
pub const LEAF: Request<'_> = Request {
    subject: "partner",
    key: "partner-2048",
    extensions: "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature",
    hash: "sha256",
    from: 2020,
    until: 2099,
};

/// An authority of any depth.
pub const AUTHORITY: Request<'_> = Request {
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

    /// A new certificate in `name`.pem. `issuer` is another such name and its key's, or nobody for one that signs itself.
    pub fn issue(&self, name: &str, request: &Request<'_>, issuer: Option<(&str, &str)>) {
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

    /// A certificate of the vectors as `name`.pem.
    pub fn adopt(&self, name: &str) {
        let der = keys().join(format!("{name}.der"));
        self.openssl(&["x509", "-inform", "DER", "-in", der.to_str().unwrap(), "-out", &format!("{name}.pem")]);
    }

    /// Where the certificate of this name is.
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
    crate::root().join("tests/fixtures/vectors/keys")
}

fn key_file(name: &str) -> String {
    keys().join(format!("{name}.pem")).to_str().unwrap().to_owned()
}
