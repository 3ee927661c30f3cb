//! Reads keys and certificates from files as people save them. Every setting that takes one uses this reader.
//!
//! PEM may be in UTF-8 or UTF-16, may have any white space and any text between its blocks, and may have a key and
//! certificates in one file. A single certificate may also be in DER. For other formats, the error has the command that
//! converts them.

use std::path::Path;
use std::time::Duration;

use base64ct::{Base64, Encoding};
use rustls_pki_types::pem::{self, PemObject, SectionKind};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use x509_cert::Certificate;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Reader, SliceReader, Tag, Tagged};
use zeroize::Zeroizing;

use crate::TlsError;

/// What a file contains instead of the wanted key or certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// PKCS#12, as Windows exports a certificate with its key.
    Pfx,
    /// PKCS#7, as Windows exports a chain of certificates.
    P7b,
    /// A private key with a passphrase.
    EncryptedKey,
    /// A private key in DER.
    DerKey,
    /// A private key, where only public data belongs.
    PrivateKey,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Certificate,
    PrivateKey,
    PublicKey,
}

struct Block {
    label: String,
    der: Zeroizing<Vec<u8>>,
}

/// Returns the certificates in `bytes`, the contents of `path`. There is at least one.
pub fn certificates(path: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    if is_certificate(bytes) {
        return Ok(vec![bytes.to_vec().into()]);
    }
    read(path, bytes, Wanted::Certificate)
}

/// Returns the first private key in `bytes`, the contents of `path`.
pub fn private_key(path: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    Ok(read(path, bytes, Wanted::PrivateKey)?.swap_remove(0))
}

/// Returns the first public key in `bytes`, the contents of `path`. The file must not have a private key as well.
pub fn public_key(path: &Path, bytes: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, TlsError> {
    Ok(read(path, bytes, Wanted::PublicKey)?.swap_remove(0))
}

/// Checks only the outer structure of X.509: certificate body, algorithm and signature (RFC 5280 4.1).
pub fn is_certificate(der: &[u8]) -> bool {
    is_sequence_of(der, &[Tag::Sequence, Tag::Sequence, Tag::BitString])
}

/// Returns the end of a certificate's validity, as time since 1970.
pub fn expiry(der: &[u8]) -> Option<Duration> {
    Some(Certificate::from_der(der).ok()?.tbs_certificate().validity().not_after.to_unix_duration())
}

/// Returns at least one object.
fn read<T: PemObject>(path: &Path, bytes: &[u8], wanted: Wanted) -> Result<Vec<T>, TlsError> {
    let what = match wanted {
        Wanted::Certificate => "certificate",
        Wanted::PrivateKey => "private key",
        Wanted::PublicKey => "public key",
    };
    let invalid = |source| TlsError::Pem { path: path.to_owned(), what, source };
    if let Some(content) = binary_content(bytes) {
        return Err(unusable(path, content, true, wanted));
    }
    let (mut found, mut other) = (Vec::new(), None);
    for Block { label, der } in blocks(bytes).map_err(invalid)? {
        // The certificate authority of Windows labels a P7B as a certificate.
        let content = binary_content(&der).filter(|content| *content != Content::DerKey);
        let is_encrypted = label.starts_with("ENCRYPTED ").then_some(Content::EncryptedKey);
        if let Some(content) = content.or(is_encrypted) {
            other = Some(content);
            continue;
        }
        let Ok(kind) = SectionKind::try_from(label.as_bytes()) else { continue };
        if wanted != Wanted::PrivateKey && label.ends_with("PRIVATE KEY") {
            other = other.or(Some(Content::PrivateKey));
        } else {
            found.extend(T::from_pem(kind, der.to_vec()));
        }
    }
    match other {
        Some(content) if found.is_empty() || wanted == Wanted::PublicKey => Err(unusable(path, content, false, wanted)),
        _ if !found.is_empty() => Ok(found),
        _ if wanted == Wanted::Certificate => Err(TlsError::NoCertificate { path: path.to_owned() }),
        _ => Err(invalid(pem::Error::NoItemsFound)),
    }
}

fn blocks(bytes: &[u8]) -> Result<Vec<Block>, pem::Error> {
    // PEM is ASCII. Without all other bytes, UTF-16 and byte order marks are gone, also in concatenated files.
    let mut text = Zeroizing::new(String::with_capacity(bytes.len()));
    text.extend(bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)));
    let (mut parts, mut blocks) = (text.split("-----"), Vec::new());
    while let Some(part) = parts.next() {
        let Some(label) = part.strip_prefix("BEGIN ") else { continue };
        let (body, end) = (parts.next().unwrap_or_default(), parts.next());
        if end.and_then(|end| end.strip_prefix("END ")) != Some(label) {
            return Err(pem::Error::MissingSectionEnd { end_marker: format!("-----END {label}-----").into() });
        }
        // OpenSSL's older form of an encrypted key has headers.
        if body.contains("Proc-Type: 4,ENCRYPTED") {
            blocks.push(Block { label: format!("ENCRYPTED {label}"), der: Zeroizing::default() });
            continue;
        }
        let mut der = Zeroizing::new(Vec::with_capacity(body.len()));
        der.extend(body.bytes().filter(|byte| !byte.is_ascii_whitespace()));
        let decoded = Base64::decode_in_place(&mut der).map_err(|error| pem::Error::Base64Decode(error.to_string()));
        let length = decoded?.len();
        der.truncate(length);
        blocks.push(Block { label: label.to_owned(), der });
    }
    Ok(blocks)
}

/// Recognizes a format by the first member of its outer sequence. Windows may write these in BER, without a length.
fn binary_content(bytes: &[u8]) -> Option<Content> {
    const SIGNED_DATA: [u8; 11] = [6, 9, 0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 7, 2];
    let [0x30, length, rest @ ..] = bytes else { return None };
    match rest.get(usize::from(length.saturating_sub(0x80))..)? {
        [2, 1, 3, ..] => Some(Content::Pfx),
        [2, 1, 0 | 1, ..] => Some(Content::DerKey),
        members if members.starts_with(&SIGNED_DATA) => Some(Content::P7b),
        _ => is_sequence_of(bytes, &[Tag::Sequence, Tag::OctetString]).then_some(Content::EncryptedKey),
    }
}

fn is_sequence_of(der: &[u8], tags: &[Tag]) -> bool {
    let outline = || {
        let outer = AnyRef::from_der(der).ok().filter(|outer| outer.tag() == Tag::Sequence)?;
        let mut reader = SliceReader::new(outer.value()).ok()?;
        for tag in tags {
            AnyRef::decode(&mut reader).ok().filter(|part| part.tag() == *tag)?;
        }
        reader.is_finished().then_some(())
    };
    outline().is_some()
}

fn unusable(path: &Path, content: Content, is_der: bool, wanted: Wanted) -> TlsError {
    let convert = |command: &str| {
        // A PFX may be converted for more than one setting.
        let ending = match wanted {
            Wanted::Certificate => ".cert.pem",
            Wanted::PrivateKey => ".key.pem",
            Wanted::PublicKey => ".pub.pem",
        };
        let form = if is_der && content != Content::Pfx { " -inform DER" } else { "" };
        let quoted = |suffix| format!("'{}{suffix}'", path.display().to_string().replace('\'', r"'\''"));
        format!(
            "use the file that this command writes: openssl {command}{form} -in {} -out {}",
            quoted(""),
            quoted(ending)
        )
    };
    let (content, remedy) = match (content, wanted) {
        (Content::Pfx, Wanted::PrivateKey) => (content, convert("pkcs12 -legacy -nodes")),
        (Content::Pfx, Wanted::Certificate) => (content, convert("pkcs12 -legacy -nokeys")),
        (Content::P7b, Wanted::Certificate) => (content, convert("pkcs7 -print_certs")),
        (Content::P7b, _) => (content, "it has only certificates, so name the file of the key".to_owned()),
        (_, Wanted::PrivateKey) => (content, convert("pkey")),
        (Content::Pfx, Wanted::PublicKey) => {
            (content, "only its owner may have it, so ask for the public key".to_owned())
        }
        (_, Wanted::PublicKey) => {
            (Content::PrivateKey, format!("only its owner may have it, so {}", convert("pkey -pubout")))
        }
        (_, Wanted::Certificate) => {
            (Content::PrivateKey, "name the certificate instead, and keep the key secret".to_owned())
        }
    };
    TlsError::Format { path: path.to_owned(), content, remedy }
}

impl Content {
    pub(crate) const fn in_words(self) -> &'static str {
        match self {
            Self::Pfx => "is a PFX file (PKCS#12)",
            Self::P7b => "is a P7B file (PKCS#7)",
            Self::EncryptedKey => "holds a private key that is protected by a password",
            Self::DerKey => "holds a private key in DER format",
            Self::PrivateKey => "holds a private key",
        }
    }
}
