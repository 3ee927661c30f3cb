//! Signature verification (MS-MQQB 3.1.5.8.3, first half).

mod signed_hash;

use bytes::Bytes;
use msmq::wire::{UserMessage, WideText};
use signed_hash::{SignaturePosition, SignedHash};

use super::hash::Hasher;
use super::signed_fields::{beginning, find_reading};
use super::{Certificate, CertificateError, ClearBody, HashAlgorithm, SignatureLayout, SignatureVersion};

/// What Windows writes in place of a 1.0 signature if it signs only with a later version.
const NO_SIGNATURE: [u8; 4] = [0; 4];

/// The result of verifying a message's signature. Only `RecoveredSignature::verify` creates a [`VerifiedSignature`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authenticity {
    /// The message has no signature. A certificate alone proves nothing.
    Unsigned,
    /// The message was signed with the certificate's key. [`Owner`](super::SenderIdentity) determines whose certificate it is.
    Proven(Box<VerifiedSignature>),
}

/// The details of a verified signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedSignature {
    certificate: Certificate,
    version: SignatureVersion,
    hash: HashAlgorithm,
    reading: SignatureLayout,
    place: SignaturePosition,
    /// The message has no label, and an empty one was signed.
    has_implied_label: bool,
}

/// The minimum requirements for accepting a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignaturePolicy {
    /// The weakest accepted hash algorithm.
    pub min_hash: HashAlgorithm,
    /// The shortest accepted key, in bits.
    pub min_key_bits: usize,
    /// The lowest accepted signature version. A signature does not state its version, so signed data can be passed off
    /// as a different message signed under an earlier version.
    pub min_version: SignatureVersion,
}

impl SignaturePolicy {
    /// The longest accepted signing key, in bits. The sender chooses the key and thus the cost of verification: 8192
    /// bits with a 32-bit exponent take a hundred times as long as common keys.
    pub const MAX_KEY_BITS: usize = 4096;
    /// The largest accepted public exponent. Real keys use 65537.
    pub const MAX_EXPONENT: u32 = 1 << 17;
}

/// Accepts SHA-1, 1024-bit keys and every version, which Windows produced for many years.
impl Default for SignaturePolicy {
    fn default() -> Self {
        Self { min_hash: HashAlgorithm::Sha1, min_key_bits: 1024, min_version: SignatureVersion::V1 }
    }
}

/// The reason why a signature is not accepted. The sender gets the same acknowledgment class for all of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadSignature {
    /// The message has no certificate to verify the signature with.
    #[error("the message has a signature but no certificate")]
    NoCertificate,
    /// The certificate is invalid or unsupported.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The hash algorithm is not listed in MS-MQMQ 2.2.19.3.
    #[error("the hash algorithm 0x{0:X} is unknown")]
    UnknownHash(u32),
    /// The hash algorithm is MD2 or MD4.
    #[error("the hash algorithm {0} is obsolete and not supported")]
    ObsoleteHash(HashAlgorithm),
    /// The hash algorithm is weaker than the policy allows.
    #[error("the hash algorithm {found} is weaker than the required minimum, {least}")]
    WeakHash {
        /// The message's hash algorithm.
        found: HashAlgorithm,
        /// The policy's minimum.
        least: HashAlgorithm,
    },
    /// The key is shorter than the policy allows.
    #[error("the certificate's key has {found} bits; at least {least} are required")]
    ShortKey {
        /// The key size in bits.
        found: usize,
        /// The policy's minimum in bits.
        least: usize,
    },
    /// The key is so long that verification would be too expensive.
    #[error("the certificate's key has {0} bits; at most {most} are allowed for a signature", most = SignaturePolicy::MAX_KEY_BITS)]
    LongKey(usize),
    /// The public exponent is so large that verification would be too expensive.
    #[error("the public exponent of the certificate's key is {0}; at most {most} is allowed", most = SignaturePolicy::MAX_EXPONENT)]
    Exponent(u32),
    /// The signature's length differs from the key's, and no key-sized part of it is a valid signature.
    #[error("the signature has {found} octets, but the certificate's key has {modulus}")]
    Length {
        /// The signature's length in bytes.
        found: usize,
        /// The modulus length in bytes.
        modulus: usize,
    },
    /// The signature does not decode to a hash of the stated algorithm with the certificate's key.
    #[error("the signature is not a valid {0} signature for the certificate's key")]
    NotOpened(HashAlgorithm),
    /// The label contains a NUL. Readers stop there but the hash does not, so the rest could hide another message's
    /// fields.
    #[error("the label of the signed message contains a NUL")]
    LabelWithNul,
    /// The signature version is lower than the policy allows.
    #[error("the message has a version {found} signature; from.min_signature requires at least {least}")]
    WeakVersion {
        /// The version under which the signature verifies.
        found: SignatureVersion,
        /// The policy's minimum.
        least: SignatureVersion,
    },
    /// The signed hash does not match the message under any supported layout.
    #[error("the message does not match its signature: the hash differs")]
    HashDiffers,
}

impl BadSignature {
    /// Returns whether the signature merely has an unknown format, so that it is neither verified nor known to be
    /// invalid.
    pub const fn is_unread(&self) -> bool {
        matches!(self, Self::Length { .. })
    }

    /// Rebuilds the error for a message whose signature is already known to have an unknown format.
    pub(crate) fn of_unread(message: &UserMessage) -> Option<Self> {
        let found = CarriedSignature::of(message)?.value.len();
        let certificate = Certificate::from_der(message.security.as_ref()?.sender_certificate.data.clone()).ok()?;
        Some(Self::Length { found, modulus: certificate.key().size() })
    }
}

/// A message's raw signature, and the versions that it may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CarriedSignature {
    /// The signature as on the wire.
    pub value: Bytes,
    /// The candidate versions, in the order of preference.
    pub versions: &'static [SignatureVersion],
}

impl CarriedSignature {
    /// Returns the signature from the security header, else from the multi-queue header (MS-MQQB 3.1.5.8.3; A-22
    /// and A-53 in `docs/development/spec-notes.md`).
    pub(crate) fn of(message: &UserMessage) -> Option<Self> {
        use SignatureVersion::{V1, V2, V3};
        let header = message.security.as_ref().map(|security| &security.signature.data);
        let header = header.filter(|value| !value.is_empty());
        let lists = message.multi_queue.as_ref().map(|multi_queue| &multi_queue.signature.value);
        let lists = lists.filter(|value| !value.is_empty());
        match lists {
            Some(value) if header.is_none_or(|header| header[..] == NO_SIGNATURE) => {
                Some(Self { value: value.clone(), versions: &[V3] })
            }
            _ => Some(Self { value: header?.clone(), versions: &[V2, V1, V3] }),
        }
    }

    /// Returns whether it may be, or contain, a 1.0 signature.
    pub(crate) fn may_have_version_1(&self) -> bool {
        self.versions.contains(&SignatureVersion::V1) && !self.value.starts_with(&NO_SIGNATURE)
    }
}

/// An unverified signature whose certificate parses, and whose key and hash algorithm satisfy the policy. Only
/// [`SignatureClaim::of`] creates it.
#[derive(Clone, Debug)]
pub(crate) struct SignatureClaim {
    signature: CarriedSignature,
    certificate: Certificate,
    hash: HashAlgorithm,
    start: Hasher,
    min_version: SignatureVersion,
}

/// A signature from which the certificate's key recovered one or two hashes, not yet compared with the message. Only
/// [`SignatureClaim::open`] creates it. It needs no plaintext, so forged signatures are refused before any decryption.
#[derive(Clone, Debug)]
pub(crate) struct RecoveredSignature {
    claim: SignatureClaim,
    signed: Vec<SignedHash>,
}

impl SignatureClaim {
    /// Extracts the signature of `message` and checks it against the policy. Returns `None` if the message is not
    /// signed.
    pub(crate) fn of(message: &UserMessage, policy: &SignaturePolicy) -> Result<Option<Self>, BadSignature> {
        Self::with_parser(message, policy, |der| Certificate::from_der(der.clone()))
    }

    /// Like [`Self::of`], for a caller that caches parsed certificates.
    pub(crate) fn with_parser(
        message: &UserMessage,
        policy: &SignaturePolicy,
        parse: impl FnOnce(&Bytes) -> Result<Certificate, CertificateError>,
    ) -> Result<Option<Self>, BadSignature> {
        let Some(signature) = CarriedSignature::of(message) else { return Ok(None) };
        if message.properties.label.as_ref().is_some_and(WideText::has_nul) {
            return Err(BadSignature::LabelWithNul);
        }
        let calg = message.properties.hash_algorithm;
        let hash = HashAlgorithm::from_calg(calg).ok_or(BadSignature::UnknownHash(calg))?;
        let start = hash.start().ok_or(BadSignature::ObsoleteHash(hash))?;
        if hash < policy.min_hash {
            return Err(BadSignature::WeakHash { found: hash, least: policy.min_hash });
        }
        let security = message.security.as_ref();
        let certificate = security.map(|security| &security.sender_certificate.data);
        let certificate = certificate.filter(|certificate| !certificate.is_empty());
        let certificate = parse(certificate.ok_or(BadSignature::NoCertificate)?)?;
        let key = certificate.key();
        if key.bits() < policy.min_key_bits {
            return Err(BadSignature::ShortKey { found: key.bits(), least: policy.min_key_bits });
        }
        if key.bits() > SignaturePolicy::MAX_KEY_BITS {
            return Err(BadSignature::LongKey(key.bits()));
        }
        if key.exponent() > SignaturePolicy::MAX_EXPONENT {
            return Err(BadSignature::Exponent(key.exponent()));
        }
        Ok(Some(Self { signature, certificate, hash, start, min_version: policy.min_version }))
    }

    /// Returns the claimed signer's certificate.
    pub(crate) const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Recovers the signed hash with the certificate's key. Costs one or two RSA operations, or up to four if the field
    /// may hold two signatures.
    pub(crate) fn open(self) -> Result<RecoveredSignature, BadSignature> {
        let signed = SignedHash::open_all(&self.signature.value, self.certificate.key(), self.hash)?;
        Ok(RecoveredSignature { claim: self, signed })
    }
}

impl RecoveredSignature {
    /// Returns the signer's certificate.
    pub(crate) const fn certificate(&self) -> &Certificate {
        &self.claim.certificate
    }

    /// Compares the signed hash with `message` and its decrypted `body`.
    ///
    /// The hash covers the plaintext. If two plaintexts are possible (RC2 and RC4 with the salts and key lengths of
    /// ), the signature selects one, and `body` is updated to it.
    pub(crate) fn verify(self, message: &UserMessage, body: &mut ClearBody) -> Result<Authenticity, BadSignature> {
        let Self { claim: SignatureClaim { signature, certificate, hash, start, min_version: least }, signed } = self;
        // Try the plaintext, any alternative plaintext, and the ciphertext.
        let ciphertext = message.is_encrypted().then_some(&message.properties.body);
        let plaintexts = [Some(body.plaintext()), body.alternative()];
        let bodies = plaintexts.into_iter().chain([ciphertext]).enumerate();
        // An absent label may be signed as the empty string, a lone NUL. It directly follows the body.
        let implied_labels: &[&[u8]] = if message.properties.label.is_none() { &[&[], &[0, 0]] } else { &[&[]] };
        // Of two signatures the stronger one counts. A single one most likely has the default version of Windows.
        let mut versions = signature.versions.to_vec();
        if signed.len() == 1 {
            versions.sort_unstable();
        }
        let matched = bodies.filter_map(|(at, bytes)| Some((at, bytes?))).find_map(|(at, bytes)| {
            let mut up_to_body = start.clone();
            beginning(message, bytes, |part| up_to_body.update(part));
            versions.iter().find_map(|version| {
                let mut found = None;
                let reading = find_reading(message, *version, |ending| {
                    found = implied_labels.iter().find_map(|label| {
                        let mut hash = up_to_body.clone();
                        hash.update(label);
                        hash.update(ending);
                        let hash = hash.finish();
                        Some((signed.iter().find(|signed| signed.hash == hash)?, !label.is_empty()))
                    });
                    found.is_some()
                })?;
                Some((at, *version, reading, found?))
            })
        });
        let (at, version, mut reading, (signed, has_implied_label)) = matched.ok_or(BadSignature::HashDiffers)?;
        if version < least {
            return Err(BadSignature::WeakVersion { found: version, least });
        }
        reading.ciphertext = at == 2;
        reading.digest_info = signed.digest_info;
        reading.big_endian = signed.big_endian;
        // A signature of the ciphertext fits either plaintext.
        if !reading.ciphertext {
            body.choose(at == 1);
        }
        let place = signed.place;
        let proof = VerifiedSignature { certificate, version, hash, reading, place, has_implied_label };
        Ok(Authenticity::Proven(Box::new(proof)))
    }
}

impl Authenticity {
    /// Verifies the signature of `message` and its decrypted `body` in one step.
    pub fn of(message: &UserMessage, body: &mut ClearBody, policy: &SignaturePolicy) -> Result<Self, BadSignature> {
        match SignatureClaim::of(message, policy)? {
            Some(claim) => claim.open()?.verify(message, body),
            None => Ok(Self::Unsigned),
        }
    }

    /// Returns the proof if the message is signed.
    pub fn proof(&self) -> Option<&VerifiedSignature> {
        match self {
            Self::Unsigned => None,
            Self::Proven(proof) => Some(proof),
        }
    }
}

impl VerifiedSignature {
    /// Returns the signer's certificate.
    pub const fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the signature version, which determines the signed fields.
    pub const fn version(&self) -> SignatureVersion {
        self.version
    }

    /// Returns the hash algorithm.
    pub const fn hash(&self) -> HashAlgorithm {
        self.hash
    }

    /// Returns the interpretation of the specification under which the signature verified.
    pub const fn reading(&self) -> SignatureLayout {
        self.reading
    }

    /// Describes that interpretation for the log, with the signature's position if its field holds other data too.
    pub fn described(&self) -> String {
        let label = if self.has_implied_label { " label=empty" } else { "" };
        format!("{}{label}{}", self.reading, self.place)
    }
}
