//! Message signatures, access control and encryption, as pure functions over bytes: no I/O, no clock, and randomness is
//! passed in.
//!
//! * [`Authenticity`] is the result of verifying a signature, [`Owner`] identifies the sender, and [`Permit`]
//!   authorizes it. The steps that need no plaintext run first: [`SignatureClaim`], [`Claimant`], [`OpenedSignature`].
//! * [`Trust`] holds the trusted certificate authorities.
//! * [`ClearBody`] is a plaintext: a [`SealedBody`] decrypted with a key from a [`Keyring`] or a [`KeyCache`].
//! * [`Signer`] and [`SealingKey`] sign and encrypt outgoing messages.
//! * [`Jwe`] encrypts for recipients that are not queue managers; [`ReceivedJwe`] decrypts what they send.
//! * [`PrivateKey`], [`PublicKey`] and [`Certificate`] read and write PEM, PUBLICKEYBLOB and X.509.
//!
//! [`OpenedSignature`], [`Proof`], [`Claimant`], [`Owner`], [`Permit`], [`ClearBody`], [`Trusted`] and [`ProvenKey`]
//! can be created only by the function that performs the corresponding check.

mod access;
mod authenticity;
mod certificate;
mod cipher;
mod flight;
mod hash;
mod jwe;
mod key_cache;
mod keyring;
mod keys;
mod opening;
mod owner;
mod provider;
mod public_key_blob;
mod reading;
mod sealing;
mod send_key_cache;
mod signed_fields;
mod signing;
mod simple_blob;
mod trust;

pub use access::{Access, AccessDenied, AccessEntry, AccessList, Groups, Permit, Trustee};
pub use authenticity::{
    Authenticity, BadSignature, CarriedSignature, OpenedSignature, Proof, SignatureClaim, SignaturePolicy,
};
pub use certificate::{Certificate, CertificateError, UserCertificate};
pub use cipher::{Cipher, KeyForm};
pub use flight::{Flight, Landing};
pub use hash::HashAlgorithm;
pub use jwe::{BadJwe, CannotSealJwe, Jwe, OpenedJwe, ReceivedJwe, UnopenedJwe};
pub use key_cache::{CacheFigures, CacheLimits, KeyCache, Lookup};
pub use keyring::{Holding, Keyring};
pub use keys::{KeyError, PrivateKey, PublicKey};
pub use opening::{CipherPolicy, ClearBody, ProvenKey, SealedBody, SealedWith, Unopened, UnwrappedKeys};
pub use owner::{Claimant, DirectoryAnswer, Owner, WrongOwner};
pub use provider::Provider;
pub use reading::{FormatNameLists, QueueNames, Reading, SignatureVersion};
pub use sealing::{CannotSeal, SealingKey};
pub use send_key_cache::SendKeyCache;
pub use signing::{CannotSign, SignatureForm, Signer};
pub use trust::{BadAuthority, Trust, Trusted, Untrusted, Whose};

use opening::UnwrappedKey;
