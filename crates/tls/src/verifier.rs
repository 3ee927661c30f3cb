//! Verifies a server's certificate as rustls does, with two additions: a certificate that is itself in the file of
//! authorities needs no issuer, and the usual defects of home-made certificates get errors of their own.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::{BasicConstraints, SubjectAltName};
use x509_cert::{Certificate, TbsCertificate, Version};

/// Why a certificate is refused, where the error of rustls would suggest another reason. `extension` is the one that
/// would name the server.
#[derive(thiserror::Error)]
pub(crate) enum Defect {
    #[error("has version 1")]
    Version1 { extension: String },
    #[error("has no subjectAltName")]
    NoAlternativeName { extension: String },
    #[error("is self-signed")]
    SelfSigned,
    #[error("is a CA certificate")]
    Authority,
}

/// rustls shows this form in its error.
impl fmt::Debug for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it {self}")
    }
}

#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) chains: Arc<WebPkiServerVerifier>,
    /// The certificates in the configured file of authorities.
    pub(crate) listed: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let error = match self.chains.verify_server_cert(end_entity, intermediates, name, ocsp_response, now) {
            Ok(verified) => return Ok(verified),
            Err(error) => error,
        };
        let Ok(certificate) = Certificate::from_der(end_entity) else { return Err(error) };
        let fields = certificate.tbs_certificate();
        let kind = if matches!(name, ServerName::IpAddress(_)) { "IP" } else { "DNS" };
        let extension = format!("subjectAltName={kind}:{}", name.to_str());
        let defect = match &error {
            _ if fields.version() == Version::V1 => Defect::Version1 { extension },
            _ if fields.issuer() == fields.subject() && self.listed.contains(end_entity) => {
                return verify_listed(end_entity, fields, name, now);
            }
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => {
                if has_alternative_name(fields) {
                    return Err(error);
                }
                Defect::NoAlternativeName { extension }
            }
            _ if fields.issuer() == fields.subject() => Defect::SelfSigned,
            _ if matches!(fields.get_extension::<BasicConstraints>(), Ok(Some((_, it))) if it.ca) => Defect::Authority,
            _ => return Err(error),
        };
        Err(CertificateError::Other(OtherError(Arc::new(defect))).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Checks the dates and the name of a self-signed certificate that the operator trusts. Its common name counts if it
/// has no other, because `openssl req -x509` writes only that, and no authority can have been misled about it.
fn verify_listed(
    der: &CertificateDer<'_>,
    fields: &TbsCertificate,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<ServerCertVerified, Error> {
    let validity = fields.validity();
    if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }
    let common_name = fields.subject().common_name().ok().flatten().filter(|_| !has_alternative_name(fields));
    if !common_name.is_some_and(|it| it.value().eq_ignore_ascii_case(&name.to_str())) {
        verify_server_name(&ParsedCertificate::try_from(der)?, name)?;
    }
    Ok(ServerCertVerified::assertion())
}

fn has_alternative_name(fields: &TbsCertificate) -> bool {
    !matches!(fields.get_extension::<SubjectAltName>(), Ok(None))
}
