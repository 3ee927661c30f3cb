use rand::TryCryptoRng;
use subtle::Choice;
use zeroize::Zeroizing;

use super::{EncryptedBody, PrivateKey, Provider, PublicKey, UnwrappedKey, UnwrappedKeys};

/// The private keys of this queue manager: for each provider the published key, and former ones that senders may still
/// use.
///
/// To rotate a key, [put](Keyring::put) the new one, publish it, and leave out the former one once no sender can
/// still use it. Windows keeps directory keys, and encrypted bodies in its outgoing queues, for days.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    /// Ordered newest first within each provider.
    keys: Vec<(Provider, PrivateKey)>,
}

/// The non-secret description of a private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrivateKeyInfo {
    /// The fingerprint of the public key; see [`PublicKey::fingerprint`].
    pub fingerprint: String,
    /// Bits of the modulus.
    pub bits: usize,
    /// The providers for which the key is published.
    pub published: Vec<Provider>,
    /// The providers for which it is a former key that still decrypts.
    pub former: Vec<Provider>,
}

impl Keyring {
    /// Maximum number of keys tried for a message; each costs an RSA operation.
    pub const MAX_KEYS_PER_PROVIDER: usize = 4;
    /// Maximum number of former keys per provider.
    pub const MAX_FORMER: usize = Self::MAX_KEYS_PER_PROVIDER - 1 /* published */;
    /// Maximum size of a decryption key, in bits.
    pub const MAX_BITS: usize = 4096;

    /// Creates a keyring with one key for all providers.
    pub fn new(key: &PrivateKey) -> Self {
        let mut ring = Self::default();
        for provider in Provider::ALL {
            ring.put(provider, key.clone());
        }
        ring
    }

    /// Makes `key` the published key of `provider`. An existing key moves to the front; beyond
    /// [`Keyring::MAX_KEYS_PER_PROVIDER`] the oldest is dropped. Returns `false` if the key is too long to be added.
    pub fn put(&mut self, provider: Provider, key: PrivateKey) -> bool {
        if key.public().bits() > Self::MAX_BITS {
            return false;
        }
        self.keys.retain(|(at, held)| *at != provider || held.public() != key.public());
        self.keys.insert(0, (provider, key));
        let mut of_provider = 0;
        self.keys.retain(|(at, _)| {
            of_provider += usize::from(*at == provider);
            *at != provider || of_provider <= Self::MAX_KEYS_PER_PROVIDER
        });
        true
    }

    /// Returns whether this keyring can decrypt everything that `former` can.
    pub fn opens_all_of(&self, former: &Self) -> bool {
        former.keys.iter().all(|(provider, key)| self.of(*provider).any(|held| held.public() == key.public()))
    }

    /// Describes each distinct key, the published ones first.
    pub fn holdings(&self) -> Vec<PrivateKeyInfo> {
        let mut holdings: Vec<(&PublicKey, PrivateKeyInfo)> = Vec::new();
        for provider in Provider::ALL {
            for key in self.of(provider).map(PrivateKey::public) {
                if !holdings.iter().any(|(held, _)| *held == key) {
                    let fingerprint = key.fingerprint().unwrap_or_default();
                    let (published, former) = (Vec::new(), Vec::new());
                    holdings.push((key, PrivateKeyInfo { fingerprint, bits: key.bits(), published, former }));
                }
                let is_published = self.published(provider) == Some(key);
                for (_, holding) in holdings.iter_mut().filter(|(held, _)| *held == key) {
                    if is_published { &mut holding.published } else { &mut holding.former }.push(provider);
                }
            }
        }
        let mut holdings: Vec<PrivateKeyInfo> = holdings.into_iter().map(|(_, holding)| holding).collect();
        holdings.sort_by_key(|holding| holding.published.is_empty());
        holdings
    }

    /// Returns the public key to publish for a provider.
    pub fn published(&self, provider: Provider) -> Option<&PublicKey> {
        self.of(provider).next().map(PrivateKey::public)
    }

    /// Returns the distinct private keys of all providers.
    pub(crate) fn private_keys(&self) -> Vec<&PrivateKey> {
        let mut keys: Vec<&PrivateKey> = Vec::new();
        for (_, key) in &self.keys {
            if !keys.iter().any(|held| held.public() == key.public()) {
                keys.push(key);
            }
        }
        keys
    }

    /// Finds a key by its JOSE key ID (`kid`, RFC 7517 4.5): either its fingerprint, or its thumbprint (RFC 7638),
    /// which libraries use by default.
    pub(super) fn called(&self, name: &str) -> Option<&PrivateKey> {
        self.private_keys().into_iter().find(|key| {
            let public = key.public();
            public.fingerprint().is_ok_and(|it| it.eq_ignore_ascii_case(name)) || public.thumbprint() == name
        })
    }

    fn of(&self, provider: Provider) -> impl Iterator<Item = &PrivateKey> {
        self.keys.iter().filter(move |(at, _)| *at == provider).map(|(_, key)| key)
    }

    /// Unwraps a body's symmetric key. Costs one RSA operation per private key with the right provider and length,
    /// usually one except during rotation. Blocks for milliseconds.
    ///
    /// The results are candidates: only decrypting the body shows which one is right. An empty result is also reported
    /// only then.
    pub fn unwrap<R: TryCryptoRng + ?Sized>(&self, body: &EncryptedBody, random: &mut R) -> UnwrappedKeys {
        let mut candidates = Vec::new();
        let mut operations = 0;
        for private in self.of(body.provider()) {
            let Some(value) = body.blob().value_for(private.public().size()) else { continue };
            operations += 1;
            if let Some(opened) = private.decrypt(&value, random) {
                // The result's length would reveal a failure. Zeroize the remainder too, so that the total is always
                // the modulus length.
                let _rest = Zeroizing::new(vec![0_u8; private.public().size().saturating_sub(opened.len())]);
                let key = UnwrappedKey::new(body.provider(), body.cipher(), &opened, private);
                candidates.push(Candidate { private, value, key });
            }
        }
        operations += keep_one(&mut candidates, random);
        UnwrappedKeys::new(candidates.into_iter().map(|candidate| candidate.key).collect(), operations)
    }
}

/// The symmetric key that a private key yields for a wrapped `value`.
struct Candidate<'a> {
    private: &'a PrivateKey,
    value: Vec<u8>,
    key: UnwrappedKey,
}

/// Leaves at most one candidate usable, and returns the number of RSA operations that this took.
///
/// A wrong private key yields a pseudorandom key of the right length about once in a hundred times, and RC4 has no
/// padding to detect it. The RSA padding decides such a tie. If it is invalid for all, the last candidate stays, so
/// that neither the outcome nor the time tells a sender whether it was valid.
fn keep_one<R: TryCryptoRng + ?Sized>(candidates: &mut [Candidate<'_>], random: &mut R) -> u64 {
    if candidates.iter().map(|candidate| candidate.key.is_usable().unwrap_u8()).sum::<u8>() < 2 {
        return 0;
    }
    let mut tied: Vec<_> = candidates.iter_mut().filter(|candidate| candidate.key.is_usable().into()).collect();
    let Some((last, others)) = tied.split_last_mut() else { return 0 };
    let mut is_decided = Choice::from(0);
    for Candidate { private, value, key } in others.iter_mut().map(|candidate| &mut **candidate) {
        let is_recipient = private.is_recipient(value, key.size(), random);
        key.set_usable(is_recipient & !is_decided);
        is_decided |= is_recipient;
    }
    last.key.set_usable(!is_decided);
    others.len() as u64
}
