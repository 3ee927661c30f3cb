//! Message signatures, access control and encryption, as pure functions over bytes: no I/O, no clock, and randomness is
//! passed in.
//!
//! * [`Authenticity`] is the result of verifying a signature, [`SenderIdentity`] identifies the sender, and [`Permit`]
//!   authorizes it. The steps that need no plaintext run first: [`SignatureClaim`], [`ClaimedSender`], [`RecoveredSignature`].
//! * [`Trust`] holds the trusted certificate authorities.
//! * [`ClearBody`] is a plaintext: a [`EncryptedBody`] decrypted with a key from a [`Keyring`] or a [`KeyCache`].
//! * [`Signer`] and [`BodyEncryptionKey`] sign and encrypt outgoing messages.
//! * [`Jwe`] encrypts for recipients that are not queue managers; [`ReceivedJwe`] decrypts what they send.
//! * [`PrivateKey`], [`PublicKey`] and [`Certificate`] read and write PEM, PUBLICKEYBLOB and X.509.
//!
//! [`RecoveredSignature`], [`VerifiedSignature`], [`ClaimedSender`], [`SenderIdentity`], [`Permit`], [`ClearBody`], [`Trusted`] and [`ProvenKey`]
//! can be created only by the function that performs the corresponding check.

mod access;
mod authenticity;
mod certificate;
mod cipher;
mod decryption;
mod encryption;
mod hash;
mod jwe;
mod key_cache;
mod keyring;
mod keys;
mod owner;
mod provider;
mod public_key_blob;
mod send_key_cache;
mod signature_layout;
mod signed_fields;
mod signing;
mod simple_blob;
mod single_flight;
mod trust;

pub(crate) use access::Permit;
pub use access::{Access, AccessDenied, AccessEntry, AccessList, Groups, Trustee};
pub use authenticity::{Authenticity, BadSignature, SignaturePolicy, VerifiedSignature};
pub(crate) use authenticity::{CarriedSignature, RecoveredSignature, SignatureClaim};
pub use certificate::{Certificate, CertificateError};
pub(crate) use cipher::KnownKeyForms;
pub use cipher::{Cipher, KeyForm};
use decryption::UnwrappedKey;
pub use decryption::{CipherPolicy, ClearBody, DecryptError, EncryptedBody, ProvenKey, UnwrappedKeys};
pub use encryption::{BodyEncryptionKey, EncryptError};
pub use hash::HashAlgorithm;
pub(crate) use jwe::JweEncryptError;
pub use jwe::{BadJwe, DecryptedJwe, Jwe, ReceivedJwe};
pub(crate) use key_cache::{CacheLimit, KeyCacheStats};
pub use key_cache::{CacheLimits, KeyCache, Lookup, LookupKind};
pub use keyring::Keyring;
pub(crate) use keyring::PrivateKeyInfo;
pub use keys::{KeyError, PrivateKey, PublicKey};
pub(crate) use keys::{KeyFileError, KeyFingerprint};
pub use owner::{ClaimedSender, DirectoryAnswer, SenderIdentity, WrongOwner};
pub use provider::Provider;
pub use send_key_cache::SendKeyCache;
pub use signature_layout::{FormatNameLists, QueueNames, SignatureLayout, SignatureVersion};
pub(crate) use signing::fill_signed_defaults;
pub use signing::{SignError, SignatureForm, Signer};
pub(crate) use simple_blob::check_encryption;
pub use trust::{BadAuthority, ChainPosition, Trust, Untrusted};
