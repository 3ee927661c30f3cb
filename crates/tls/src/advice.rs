//! Gives the cause and the remedy of a TLS failure.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError, Error};

use crate::TlsError;
use crate::verifier::Defect;

/// The cipher suites of rustls.
const SUITES: &str = "TLS 1.3, or TLS 1.2 with ECDHE and AES-GCM or ChaCha20, as Windows does since Server 2016";

/// The cause of a failure in a few words, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advice {
    /// Names the peer or the file.
    pub cause: String,
    /// An instruction for the operator.
    pub remedy: String,
}

impl Advice {
    /// Explains a failed handshake with `peer`. `section` has the key `ca_file` in the configuration, such as `tls`.
    pub fn of_handshake(error: &io::Error, peer: &str, section: &str) -> Self {
        // Windows closes the connection without an alert if it shares no cipher suite.
        Self::of_stream(error, peer, section).unwrap_or_else(|| Self {
            cause: format!("{peer} ends the TLS handshake"),
            remedy: format!("check that this port expects TLS, and that it offers {SUITES}"),
        })
    }

    /// Like [`of_handshake`](Self::of_handshake), but `None` if the error is not one of TLS. With TLS 1.3, a server
    /// refuses a client's certificate only after the handshake.
    pub fn of_stream(error: &io::Error, peer: &str, section: &str) -> Option<Self> {
        let (cause, remedy) = match error.get_ref()?.downcast_ref::<Error>()? {
            Error::InvalidCertificate(error) => {
                let (defect, remedy) = of_certificate(error, section);
                (format!("the certificate of {peer} {defect}"), remedy)
            }
            Error::InvalidMessage(_) => {
                (format!("{peer} does not speak TLS"), "use the server's TLS port, or connect without TLS".to_owned())
            }
            Error::AlertReceived(Alert::CertificateRequired) => (
                format!("{peer} asks for a client certificate"),
                format!("set {section}.cert_file and {section}.key_file"),
            ),
            Error::AlertReceived(Alert::CertificateExpired) => {
                (format!("{peer} finds the client certificate expired"), format!("renew {section}.cert_file"))
            }
            Error::AlertReceived(
                Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::UnsupportedCertificate
                | Alert::CertificateUnknown
                | Alert::CertificateRevoked,
            ) => (
                format!("{peer} does not accept the client certificate"),
                format!("use a {section}.cert_file from a CA that the server trusts"),
            ),
            _ => (
                format!("TLS with {peer} fails"),
                format!("it must offer {SUITES}, and may ask for a client certificate; its log has the reason"),
            ),
        };
        Some(Self { cause, remedy })
    }

    /// Explains why a TLS configuration could not be built.
    pub fn of_files(error: &TlsError, section: &str) -> Self {
        let (cause, remedy) = match error {
            TlsError::Format { path, content, remedy } => {
                (format!("{} {}", path.display(), content.in_words()), remedy.clone())
            }
            TlsError::NoSystemAuthorities => {
                ("the system has no CA certificates".to_owned(), format!("set {section}.ca_file"))
            }
            TlsError::Identity { key_file, source: Error::InconsistentKeys(_) } => (
                format!("the key in {} does not belong to the client certificate", key_file.display()),
                format!("correct {section}.cert_file or {section}.key_file"),
            ),
            TlsError::Identity { source: Error::InvalidCertificate(_), .. } => (
                "the client certificate is invalid, or has version 1".to_owned(),
                "have it reissued with an extension, such as extendedKeyUsage=clientAuth".to_owned(),
            ),
            TlsError::Identity { key_file, .. } => (
                format!("the key in {} is of an unsupported kind", key_file.display()),
                "use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519".to_owned(),
            ),
            error => (error.to_string(), "correct the file".to_owned()),
        };
        Self { cause, remedy }
    }
}

/// Returns what is wrong with a server's certificate, and the remedy.
fn of_certificate(error: &CertificateError, section: &str) -> (String, String) {
    use CertificateError as Error;
    let (defect, remedy) = match error {
        Error::Other(other) if let Some(defect) = other.0.downcast_ref::<Defect>() => {
            let remedy = match defect {
                Defect::Version1 { extension } | Defect::NoAlternativeName { extension } => {
                    format!("reissue it with {extension} in the -extfile of openssl x509 -req")
                }
                Defect::SelfSigned => format!("set {section}.ca_file to a copy of it"),
                Defect::Authority => "reissue it with basicConstraints=CA:FALSE".to_owned(),
            };
            return (defect.to_string(), remedy);
        }
        Error::UnknownIssuer | Error::BadSignature => {
            let remedy = format!("set {section}.ca_file to its CA's file, with any intermediate CAs");
            return ("is not trusted".to_owned(), remedy);
        }
        Error::NotValidForName | Error::NotValidForNameContext { .. } => {
            ("is for another host", "connect by a host name that is in the certificate, or reissue the certificate")
        }
        Error::Expired | Error::ExpiredContext { .. } => ("has expired", "renew it, or correct this machine's clock"),
        Error::NotValidYet | Error::NotValidYetContext { .. } => ("is not valid yet", "correct this machine's clock"),
        Error::InvalidPurpose | Error::InvalidPurposeContext { .. } => {
            ("is not for servers", "reissue it with extendedKeyUsage=serverAuth")
        }
        _ => ("is not acceptable", "reissue it and its CAs with SHA-256, and with keys of at least 2048 bits for RSA"),
    };
    (defect.to_owned(), remedy.to_owned())
}
