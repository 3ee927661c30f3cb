//! The certificates that come with signatures (MS-MQMQ 2.2.20.6, 2.2.21, 2.2.22).

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use rand::TryCryptoRng;
use rsa::pkcs1v15::SigningKey;
use rsa::pkcs8::der::asn1::{Any, BitString, UtcTime};
use rsa::pkcs8::der::oid::ObjectIdentifier;
use rsa::pkcs8::der::{Decode, Encode, Tag};
use rsa::pkcs8::spki::SubjectPublicKeyInfoOwned;
use sha2::Digest;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::builder::profile::BuilderProfile;
use x509_cert::builder::{Builder, CertificateBuilder};
use x509_cert::certificate::TbsCertificate;
use x509_cert::ext::pkix::{KeyUsage, KeyUsages};
use x509_cert::ext::{Extension, ToExtension};
use x509_cert::name::{Name, RdnSequence, RelativeDistinguishedName};
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::SubjectPublicKeyInfoRef;
use x509_cert::time::{Time, Validity};

use super::{HashAlgorithm, KeyError, PrivateKey, PublicKey};
use crate::text::Hex;

/// An X.509 certificate with an RSA key. Issuer and validity period are not checked here: as in MSMQ, the directory
/// decides whose certificate it is. [`Trust`](super::Trust) checks both.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    der: Bytes,
    key: PublicKey,
}

/// An error in parsing or creating a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// Not DER, or not X.509.
    #[error("the certificate is not valid X.509")]
    NotX509,
    /// The key is not an RSA key.
    #[error("the certificate's key is not an RSA key")]
    NotRsa,
    /// The RSA key is malformed or out of range.
    #[error("the certificate's RSA key is unusable: {0}")]
    Key(KeyError),
    /// The certificate could not be created.
    #[error("cannot create a certificate: {0}")]
    NotMade(&'static str),
}

impl Certificate {
    /// Reads an X.509 certificate in DER.
    pub fn from_der(der: Bytes) -> Result<Self, CertificateError> {
        let certificate = x509_cert::Certificate::from_der(&der).map_err(|_| CertificateError::NotX509)?;
        let info = certificate.tbs_certificate().subject_public_key_info();
        if info.algorithm.oid != rsa::pkcs1::ALGORITHM_OID {
            return Err(CertificateError::NotRsa);
        }
        let bits = info.subject_public_key.as_bytes().ok_or(CertificateError::NotRsa)?;
        let key = PublicKey::from_certificate(bits).map_err(CertificateError::Key)?;
        Ok(Self { der, key })
    }

    /// Returns the original DER encoding.
    pub const fn der(&self) -> &Bytes {
        &self.der
    }

    /// Returns the public key.
    pub const fn key(&self) -> &PublicKey {
        &self.key
    }

    /// Returns the MD5 digest under which directories list the certificate (MS-MQMQ 2.2.22). It is a lookup key, not a
    /// proof.
    pub fn digest(&self) -> [u8; 16] {
        md5::Md5::digest(&self.der).into()
    }

    /// Describes subject and issuer for display. The names are untrusted, so they are escaped and truncated.
    pub fn names(&self) -> String {
        let Ok(certificate) = x509_cert::Certificate::from_der(&self.der) else { return "without names".to_owned() };
        let tbs = certificate.tbs_certificate();
        let subject = EscapedName(tbs.subject().to_string());
        if tbs.issuer() == tbs.subject() {
            return format!("\"{subject}\", self-signed");
        }
        format!("\"{subject}\", issued by \"{}\"", EscapedName(tbs.issuer().to_string()))
    }

    /// Creates a self-signed certificate like MSMQ's "internal" user certificates: v3, `O=MSMQ`, the machine as
    /// `OU`, the user as `CN`, signed with SHA-256.
    ///
    /// It is valid from `not_before` (Unix seconds) for `days`.
    pub fn internal<R: TryCryptoRng + ?Sized>(
        key: &PrivateKey,
        user: &str,
        machine: &str,
        not_before: u64,
        days: u16,
        random: &mut R,
    ) -> Result<Self, CertificateError> {
        const NOT_MADE: fn(&'static str) -> CertificateError = CertificateError::NotMade;
        let time = |seconds| UtcTime::from_unix_duration(Duration::from_secs(seconds)).map(Time::UtcTime);
        let not_after = not_before.saturating_add(u64::from(days) * 24 * 60 * 60);
        let (Ok(begin), Ok(end)) = (time(not_before), time(not_after)) else {
            return Err(NOT_MADE("its dates must be between 1970 and 2049"));
        };
        let mut serial = [0; 16];
        random.try_fill_bytes(&mut serial).map_err(|_| NOT_MADE("the random number generator failed"))?;
        // The serial number must be positive.
        let [first, ..] = &mut serial;
        *first = *first & 0x7F | 0x40;
        let encoding = |_| NOT_MADE("a name in it can't be encoded");
        let profile = InternalCertificateProfile(distinguished_name(user, machine).map_err(encoding)?);
        let signer = SigningKey::<sha2::Sha256>::new(key.inner().clone());
        let info = SubjectPublicKeyInfoOwned::from_key(key.inner().as_public_key())
            .map_err(|_| NOT_MADE("its key can't be encoded"))?;
        let serial = SerialNumber::new(&serial).map_err(encoding)?;
        let unsigned = |_| NOT_MADE("it could not be signed");
        let mut builder =
            CertificateBuilder::new(profile, serial, Validity::new(begin, end), info).map_err(unsigned)?;
        let value = key.sign(HashAlgorithm::Sha256, &builder.finalize(&signer).map_err(unsigned)?, random);
        let value = value.ok_or(NOT_MADE("its key is too short, or the random number generator failed"))?;
        let value = BitString::from_bytes(&value).map_err(encoding)?;
        let made = builder.assemble(value, &signer).map_err(unsigned)?;
        Self::from_der(made.to_der().map_err(encoding)?.into())
    }
}

/// Displays a name truncated, with control and bidirectional formatting characters escaped.
struct EscapedName(String);

impl fmt::Display for EscapedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// Maximum length in characters, after escaping.
        const LONGEST: usize = 120;
        let mut room = LONGEST;
        for character in self.0.chars() {
            let is_invisible = character.is_control()
                || matches!(character, '\u{200B}'..='\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2060}'..='\u{206F}' | '\u{FEFF}');
            let shown = match character {
                character if is_invisible => character.escape_unicode().to_string(),
                '"' => "'".to_owned(),
                character => character.to_string(),
            };
            room = match room.checked_sub(shown.chars().count()) {
                Some(left) => left,
                None => return f.write_str("…"),
            };
            f.write_str(&shown)?;
        }
        Ok(())
    }
}

/// The builder profile of an internal certificate: one name as subject and issuer, and the key usage.
struct InternalCertificateProfile(Name);

impl BuilderProfile for InternalCertificateProfile {
    fn get_issuer(&self, subject: &Name) -> Name {
        subject.clone()
    }

    fn get_subject(&self) -> Name {
        self.0.clone()
    }

    fn build_extensions(
        &self,
        _: SubjectPublicKeyInfoRef<'_>,
        _: SubjectPublicKeyInfoRef<'_>,
        tbs: &TbsCertificate,
    ) -> x509_cert::builder::Result<Vec<Extension>> {
        Ok(vec![(&KeyUsage(KeyUsages::DigitalSignature.into())).to_extension(tbs.subject(), &[])?])
    }
}

/// Builds the name `O=MSMQ, OU=machine, CN=user` with UTF-8 strings.
fn distinguished_name(user: &str, machine: &str) -> rsa::pkcs8::der::Result<Name> {
    const ORGANIZATION: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.10");
    const ORGANIZATIONAL_UNIT: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.11");
    const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
    let mut names = RdnSequence::default();
    for (oid, text) in [(ORGANIZATION, "MSMQ"), (ORGANIZATIONAL_UNIT, machine), (COMMON_NAME, user)] {
        let value = Any::new(Tag::Utf8String, text.as_bytes())?;
        let mut name = RelativeDistinguishedName::default();
        name.insert(AttributeTypeAndValue { oid, value })?;
        names.push(name);
    }
    Name::from_der(&names.to_der()?)
}

/// Shows only the key size and digest, because a certificate's names are untrusted.
impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Certificate({} bits, md5 {})", self.key.bits(), Hex(&self.digest()))
    }
}
