//! Certificate chain validation. MSMQ verifies signatures, but leaves checking the issuer and validity period of an
//! external certificate to the receiver.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use mqbridge_tls::TlsError;
use mqbridge_tls::key_file::{self, Content};
use rsa::pkcs8::der::asn1::AnyRef;
use rsa::pkcs8::der::oid::ObjectIdentifier;
use rsa::pkcs8::der::{Decode, Encode, Header, Reader, SliceReader};
use rustls_pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, anchor_from_trusted_cert, ring};
use x509_cert::certificate::{TbsCertificate, Version};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, NameConstraints};

use super::{Certificate, ClaimedSender, HashAlgorithm, KeyError, PublicKey};

/// The trusted certificate authorities: roots, and the intermediates, which messages do not include. Without a root
/// nothing is trusted.
///
/// Chains are validated according to RFC 5280 6 by the library used for TLS. Revocation, the validity period of roots
/// and extended key usage are not checked.
#[derive(Clone, Default)]
pub struct Trust {
    roots: Vec<TrustAnchor<'static>>,
    intermediates: Vec<CertificateDer<'static>>,
}

/// Proof that a certificate is trusted, regardless of any signature made with it. Only [`Trust::judge`] creates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trusted(());

/// The reason why a certificate is not trusted. Reported to the sender as a bad signature.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Untrusted {
    /// The certificate is self-issued, like MSMQ's internal ones, so no authority vouches for it.
    #[error("the certificate is self-signed and is trusted only if the directory registers it for the sender")]
    SelfIssued,
    /// No chain leads to a root.
    #[error("the certificate was not issued by a trusted authority")]
    UnknownIssuer,
    /// An issuer's name matches, but its signature does not verify.
    #[error(
        "the signature of the certificate's issuer does not verify, or an RSA key in the chain has less than 2048 bits"
    )]
    IssuerSignature,
    /// The chain uses SHA-1, MD5, DSA, or a curve other than P-256 and P-384.
    #[error("a certificate of the chain is signed with an algorithm that is not accepted, such as SHA-1")]
    IssuerAlgorithm,
    /// A certificate of the chain has expired.
    #[error("{whose} has expired: it was valid until {}", Date(*.until))]
    Expired {
        /// Which certificate of the chain.
        whose: ChainPosition,
        /// The end of its validity, in Unix seconds.
        until: u64,
    },
    /// A certificate of the chain is not valid yet.
    #[error("{whose} is not yet valid: its validity starts at {}", Date(*.from))]
    NotYetValid {
        /// Which certificate of the chain.
        whose: ChainPosition,
        /// The start of its validity, in Unix seconds.
        from: u64,
    },
    /// A certificate is X.509 version 1 or 2.
    #[error("the certificate, or one in its chain, is not X.509 version 3")]
    Version,
    /// The key usage extension does not allow signatures.
    #[error("the certificate's key usage does not allow signatures")]
    Usage,
    /// A CA certificate was used to sign a message.
    #[error("the certificate is a CA certificate, which may not sign messages")]
    Authority,
    /// An issuer's basic, name or path length constraints are violated.
    #[error("an authority of the chain may not issue such a certificate")]
    Constraint,
    /// Any other error, such as an unknown critical extension, a malformed structure or an overlong chain.
    #[error("the certificate's chain can't be checked: {0}")]
    Other(String),
}

/// A certificate's position in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChainPosition {
    /// The sender's certificate, which came with the message.
    Senders,
    /// An intermediate certificate between the sender's and the root.
    Intermediate,
}

/// The reason why a file of CA certificates is unusable. The text is meant to follow the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadAuthority {
    /// The file contains no PEM certificate.
    #[error("contains no PEM certificate (BEGIN CERTIFICATE), and is no certificate in DER")]
    NoCertificate,
    /// The file contains a private key, which would allow its readers to issue certificates.
    #[error(
        "contains a private key; use the authority's certificate instead (BEGIN CERTIFICATE), and keep the key \
         secret"
    )]
    PrivateKey,
    /// The PEM has invalid base64 or no end line.
    #[error("is not valid PEM")]
    NotPem,
    /// The certificate at this position, counted from 1, is not X.509.
    #[error("contains invalid X.509 data (certificate {0})")]
    NotX509(usize),
    /// The certificate's basic constraints lack `cA`, which X.509 v3 requires of an issuer.
    #[error("contains a certificate that is not a CA certificate (certificate {0}); use the certificate of its issuer")]
    NoAuthority(usize),
    /// The certificate's key usage lacks `keyCertSign` (RFC 5280 6.1.4 (n)).
    #[error(
        "contains an authority that may not sign certificates (certificate {0}): its key usage lacks \
         keyCertSign; use the certificate of its issuer"
    )]
    MayNotSign(usize),
    /// The certificate has name constraints other than on DNS names and IP addresses.
    #[error(
        "contains an authority with unsupported name constraints (certificate {0}): only constraints on DNS \
         names and IP addresses can be enforced, not those on directory names, mail addresses or others"
    )]
    NameConstraints(usize),
    /// The certificate is self-issued, but an unsupported algorithm such as MD5 prevents checking whether it is
    /// self-signed.
    #[error(
        "contains a self-issued authority with an unsupported signature algorithm such as MD5 (certificate \
         {0}), so it cannot be identified as a root"
    )]
    UnknownSignature(usize),
    /// The authority's RSA key is shorter than chain validation requires.
    #[error("contains an authority whose RSA key has {bits} bits (certificate {at}); at least {least} are required", least = Trust::MIN_BITS)]
    ShortKey {
        /// The certificate's position in the file, counted from 1.
        at: usize,
        /// The key size in bits.
        bits: usize,
    },
}

impl Trust {
    /// The shortest RSA key of an issuer.
    pub const MIN_BITS: usize = 2048;

    /// Adds the certificates of a PEM file: self-signed ones as roots, the others as intermediates.
    pub fn add_pem(&mut self, pem: &[u8]) -> Result<(), BadAuthority> {
        let certificates = key_file::certificates(Path::new(""), pem).map_err(|error| match error {
            TlsError::Format { content: Content::PrivateKey, .. } => BadAuthority::PrivateKey,
            TlsError::Pem { .. } => BadAuthority::NotPem,
            _ => BadAuthority::NoCertificate,
        })?;
        let mut added = Self::default();
        for (certificate, position) in certificates.into_iter().zip(1..) {
            added.add(certificate, position)?;
        }
        self.roots.append(&mut added.roots);
        self.intermediates.append(&mut added.intermediates);
        Ok(())
    }

    fn add(&mut self, der: CertificateDer<'static>, at: usize) -> Result<(), BadAuthority> {
        let parsed = x509_cert::Certificate::from_der(&der).map_err(|_| BadAuthority::NotX509(at))?;
        let tbs = parsed.tbs_certificate();
        let is_root = match is_self_issued(tbs).then(|| is_self_signed(&der, &parsed)) {
            None => false,
            Some(Some(is_self_signed)) => is_self_signed,
            Some(None) => return Err(BadAuthority::UnknownSignature(at)),
        };
        let may_issue = match tbs.get_extension::<BasicConstraints>() {
            Ok(Some((_, constraints))) => constraints.ca,
            // Version 1 roots predate the extension, and are trusted because they are configured.
            Ok(None) => is_root && tbs.version() == Version::V1,
            Err(_) => false,
        };
        if !may_issue {
            return Err(BadAuthority::NoAuthority(at));
        }
        match tbs.get_extension::<KeyUsage>() {
            Ok(None) => {}
            Ok(Some((_, usage))) if usage.key_cert_sign() => {}
            _ => return Err(BadAuthority::MayNotSign(at)),
        }
        match tbs.get_extension::<NameConstraints>() {
            Ok(None) => {}
            Ok(Some((_, constraints))) if are_enforceable(&constraints) => {}
            _ => return Err(BadAuthority::NameConstraints(at)),
        }
        if let Some(bits) = rsa_bits(tbs).filter(|bits| *bits < Self::MIN_BITS) {
            return Err(BadAuthority::ShortKey { at, bits });
        }
        if is_root {
            let root = anchor_from_trusted_cert(&der).map_err(|_| BadAuthority::NotX509(at))?;
            self.roots.push(root.to_owned());
        } else {
            EndEntityCert::try_from(&der).map_err(|_| BadAuthority::NotX509(at))?;
            self.intermediates.push(der);
        }
        Ok(())
    }

    /// Whether there is a root.
    pub const fn has_root(&self) -> bool {
        !self.roots.is_empty()
    }

    /// Checks that a certificate is trusted at `now` (Unix seconds): it chains to a trusted authority, or it is
    /// self-issued and registered for the sender in the directory. Does not verify the message's signature.
    pub fn judge(&self, certificate: &Certificate, claimant: &ClaimedSender, now: u64) -> Result<Trusted, Untrusted> {
        match self.trace(certificate, now) {
            Err(Untrusted::SelfIssued) if claimant.is_registered() => Ok(Trusted(())),
            traced => traced.map(|()| Trusted(())),
        }
    }

    /// Checks that `certificate` chains to a root at `now` (Unix seconds).
    pub fn trace(&self, certificate: &Certificate, now: u64) -> Result<(), Untrusted> {
        let der = CertificateDer::from(&certificate.der()[..]);
        let parsed = x509_cert::Certificate::from_der(&der).map_err(|error| Untrusted::Other(error.to_string()))?;
        let tbs = parsed.tbs_certificate();
        if is_self_issued(tbs) {
            return Err(Untrusted::SelfIssued);
        }
        match tbs.get_extension::<KeyUsage>() {
            Ok(Some((_, usage))) if !usage.digital_signature() && !usage.non_repudiation() => {
                return Err(Untrusted::Usage);
            }
            Ok(_) => {}
            Err(error) => return Err(Untrusted::Other(error.to_string())),
        }
        let time = UnixTime::since_unix_epoch(Duration::from_secs(now));
        let chained = EndEntityCert::try_from(&der).and_then(|leaf| {
            leaf.verify_for_usage(ALGORITHMS, &self.roots, &self.intermediates, time, AnyUsage, None, None).map(drop)
        });
        chained.map_err(|error| untrusted(error, tbs))
    }
}

/// The accepted issuer algorithms: RSA of at least 2048 bits, P-256, P-384 and Ed25519, with SHA-256 or stronger.
const ALGORITHMS: &[&dyn SignatureVerificationAlgorithm] = &[
    ring::RSA_PKCS1_2048_8192_SHA256,
    ring::RSA_PKCS1_2048_8192_SHA384,
    ring::RSA_PKCS1_2048_8192_SHA512,
    ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
    ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
    ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
    ring::ECDSA_P256_SHA256,
    ring::ECDSA_P256_SHA384,
    ring::ECDSA_P384_SHA256,
    ring::ECDSA_P384_SHA384,
    ring::ED25519,
];

/// Accepts any extended key usage, because none is defined for MSMQ messages.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        Ok(())
    }
}

fn is_self_issued(tbs: &TbsCertificate) -> bool {
    tbs.issuer() == tbs.subject()
}

/// Returns whether a certificate is signed with its own key, or `None` for an unknown algorithm. SHA-1 is acceptable
/// here, because a configured root is trusted for its key, not its signature.
fn is_self_signed(der: &[u8], parsed: &x509_cert::Certificate) -> Option<bool> {
    let info = parsed.tbs_certificate().subject_public_key_info();
    let key = info.subject_public_key.as_bytes()?;
    let signature = parsed.signature().as_bytes()?;
    let signed = SliceReader::new(der).and_then(|mut outer| {
        Header::decode(&mut outer)?;
        outer.tlv_bytes()
    });
    let signed = signed.ok()?;
    if parsed.signature_algorithm().oid == SHA1_WITH_RSA {
        let key = PublicKey::from_certificate(key).ok()?;
        let mut hasher = HashAlgorithm::Sha1.start()?;
        hasher.update(signed);
        let content = [&[0][..], HashAlgorithm::Sha1.digest_info(), &hasher.finish()].concat();
        let encoded = key.open_signature(signature).unwrap_or_default();
        let padding = encoded.strip_prefix(&[0, 1]).and_then(|rest| rest.strip_suffix(&content[..]));
        return Some(padding.is_some_and(|padding| padding.len() >= 8 && padding.iter().all(|byte| *byte == 0xFF)));
    }
    let (of_key, of_signature) = (info.algorithm.to_der().ok()?, parsed.signature_algorithm().to_der().ok()?);
    let (of_key, of_signature) = (AnyRef::from_der(&of_key).ok()?, AnyRef::from_der(&of_signature).ok()?);
    let mut fitting = ALGORITHMS.iter().filter(|algorithm| {
        *algorithm.signature_alg_id() == *of_signature.value() && *algorithm.public_key_alg_id() == *of_key.value()
    });
    fitting.next().map(|algorithm| algorithm.verify_signature(key, signed, signature).is_ok())
}

/// RFC 8017 A.2.4.
const SHA1_WITH_RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.5");

/// Returns whether the constraints are only of kinds that chain validation enforces. A mail constraint would miss an
/// address in the subject, and a directory name constraint would refuse every certificate.
fn are_enforceable(constraints: &NameConstraints) -> bool {
    let subtrees = constraints.permitted_subtrees.iter().chain(&constraints.excluded_subtrees).flatten();
    subtrees.into_iter().all(|subtree| {
        let is_computer = matches!(subtree.base, GeneralName::DnsName(_) | GeneralName::IpAddress(_));
        is_computer && subtree.minimum == 0 && subtree.maximum.is_none()
    })
}

fn rsa_bits(tbs: &TbsCertificate) -> Option<usize> {
    let info = tbs.subject_public_key_info();
    if info.algorithm.oid != rsa::pkcs1::ALGORITHM_OID {
        return None;
    }
    match PublicKey::from_certificate(info.subject_public_key.as_bytes()?) {
        Ok(key) => Some(key.bits()),
        Err(KeyError::Size(bits)) => Some(bits),
        Err(_) => None,
    }
}

fn untrusted(error: Error, leaf: &TbsCertificate) -> Untrusted {
    let validity = leaf.validity();
    let whose = |time: UnixTime, of_leaf: x509_cert::time::Time| {
        let is_leafs = time.as_secs() == of_leaf.to_unix_duration().as_secs();
        if is_leafs { ChainPosition::Senders } else { ChainPosition::Intermediate }
    };
    match error {
        Error::UnknownIssuer => Untrusted::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => Untrusted::IssuerSignature,
        Error::UnsupportedSignatureAlgorithmContext(_) | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            Untrusted::IssuerAlgorithm
        }
        Error::CertExpired { not_after, .. } => {
            Untrusted::Expired { whose: whose(not_after, validity.not_after), until: not_after.as_secs() }
        }
        Error::CertNotValidYet { not_before, .. } => {
            Untrusted::NotYetValid { whose: whose(not_before, validity.not_before), from: not_before.as_secs() }
        }
        Error::UnsupportedCertVersion => Untrusted::Version,
        Error::CaUsedAsEndEntity => Untrusted::Authority,
        Error::EndEntityUsedAsCa | Error::NameConstraintViolation | Error::PathLenConstraintViolated => {
            Untrusted::Constraint
        }
        other => Untrusted::Other(format!("{other:?}")),
    }
}

impl fmt::Display for ChainPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Senders => "the certificate",
            Self::Intermediate => "an intermediate certificate",
        })
    }
}

/// Shows only the numbers of certificates.
impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trust({} roots, {} intermediates)", self.roots.len(), self.intermediates.len())
    }
}

/// Displays Unix seconds as a date.
struct Date(u64);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match i64::try_from(self.0).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok()) {
            Some(date) => date.fmt(f),
            None => write!(f, "{} s after 1970", self.0),
        }
    }
}
