//! Parses certificate and public key files.

use bytes::Bytes;
use rsa::pkcs8::der::asn1::AnyRef;
use rsa::pkcs8::der::{Decode, Reader, SliceReader, Tag, Tagged, pem};

use crate::config::file_error::FileError;
use crate::security::{Certificate, CertificateError, KeyError, PublicKey};

/// Why a certificate or public key file is unusable. The messages are worded to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MaterialError {
    #[error(transparent)]
    Read(#[from] FileError),
    #[error("is not a certificate in DER or PEM (BEGIN CERTIFICATE) format")]
    NotACertificate,
    #[error("holds more than one certificate or key; write each certificate into a file of its own")]
    Several,
    #[error("is not PEM: {0}")]
    NotPem(pem::Error),
    #[error("holds a private key; a certificate is expected, and the private key must stay with its owner")]
    PrivateKeyForCertificate,
    #[error("holds a private key; extract the public key with: openssl pkey -pubout")]
    PrivateKeyForPublicKey,
    #[error("cannot be used: {0}")]
    Key(#[source] KeyError),
}

/// Parses a DER or PEM certificate and returns it as DER.
pub(crate) fn certificate(bytes: &[u8]) -> Result<Bytes, MaterialError> {
    const BEGIN: &[u8] = b"-----BEGIN ";
    let Some(begin) = find(bytes, BEGIN) else {
        return if is_certificate(bytes) {
            Ok(Bytes::copy_from_slice(bytes))
        } else {
            Err(MaterialError::NotACertificate)
        };
    };
    if is_certificate(bytes) {
        // A DER certificate may happen to contain the PEM marker.
        return Ok(Bytes::copy_from_slice(bytes));
    }
    let rest = bytes.get(begin..).unwrap_or_default();
    if find(rest.get(BEGIN.len()..).unwrap_or_default(), BEGIN).is_some() {
        return Err(MaterialError::Several);
    }
    let (label, der) = pem::decode_vec(rest.trim_ascii_end()).map_err(MaterialError::NotPem)?;
    if label.contains("PRIVATE KEY") {
        return Err(MaterialError::PrivateKeyForCertificate);
    }
    if label != "CERTIFICATE" || !is_certificate(&der) {
        return Err(MaterialError::NotACertificate);
    }
    Ok(der.into())
}

/// Checks only the outer X.509 structure: certificate body, algorithm and signature (RFC 5280 4.1). The contents are
/// parsed when a signature is verified.
fn is_certificate(der: &[u8]) -> bool {
    let outline = || {
        let outer = AnyRef::from_der(der).ok().filter(|outer| outer.tag() == Tag::Sequence)?;
        let mut reader = SliceReader::new(outer.value()).ok()?;
        for tag in [Tag::Sequence, Tag::Sequence, Tag::BitString] {
            AnyRef::decode(&mut reader).ok().filter(|part| part.tag() == tag)?;
        }
        reader.is_finished().then_some(())
    };
    outline().is_some()
}

/// Returns the reason if the certificate definitely cannot verify signatures, otherwise `None`.
pub(crate) fn fault_of_certificate(der: &Bytes) -> Option<CertificateError> {
    match Certificate::from_der(der.clone()) {
        Err(error @ (CertificateError::NotRsa | CertificateError::Key(_))) => Some(error),
        Ok(_) | Err(CertificateError::NotX509 | CertificateError::NotMade(_)) => None,
    }
}

/// Parses a public key in PEM or PUBLICKEYBLOB format.
pub(crate) fn public_key(bytes: &[u8]) -> Result<PublicKey, MaterialError> {
    let read = match std::str::from_utf8(bytes) {
        Ok(text) if text.contains("PRIVATE KEY-----") => {
            return Err(MaterialError::PrivateKeyForPublicKey);
        }
        Ok(text) if text.contains("-----BEGIN ") => PublicKey::from_pem(text),
        _ => PublicKey::from_blob(bytes),
    };
    read.map_err(MaterialError::Key)
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}
