use std::fmt;

use bytes::Bytes;
use rand::TryCryptoRng;
use zeroize::Zeroizing;

use super::content::ContentEncryption;
use super::serialized::{Header, JweRecipient, ParsedJwe};
use crate::security::{KeyFingerprint, Keyring, PrivateKey, PublicKey};

/// A parsed incoming JWE (RFC 7516), which may be for any recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedJwe(ParsedJwe);

/// The decrypted content of a JWE addressed to this queue manager.
#[derive(Clone, PartialEq, Eq)]
pub struct DecryptedJwe {
    /// The decrypted content.
    pub plaintext: Bytes,
    /// The content's media type (`cty`), if the sender gave one.
    pub content_type: Option<String>,
}

/// The reason why a JWE addressed to this queue manager cannot be decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadJwe {
    /// The key or content algorithm is not supported.
    #[error(
        "it uses {0:?} for the key and {1:?} for the content; expected RSA-OAEP or RSA-OAEP-256, and one of \
         A128GCM, A192GCM, A256GCM, A128CBC-HS256, A192CBC-HS384 and A256CBC-HS512"
    )]
    Algorithm(String, String),
    /// The content is compressed (`zip`).
    #[error("it is compressed (zip), which is not supported")]
    Compressed,
    /// The header lists critical extensions (`crit`).
    #[error("it requires a critical JOSE extension (crit), and none is supported")]
    Critical,
    /// The RSA key is shorter than RFC 7518 4.2 and 4.3 require.
    #[error("it is encrypted for a key of {0} bits; a JWE requires at least {least} (RFC 7518 4.3)", least = PublicKey::MIN_JWE_BITS)]
    ShortKey(usize),
    /// Any other failure. The causes are deliberately indistinguishable.
    #[error("it is damaged, or its encryption does not match its header")]
    Closed,
}

/// The key encryption algorithm of a JWE (RFC 7518 4.3).
#[derive(Clone, Copy)]
enum KeyEncryption {
    RsaOaep,
    RsaOaep256,
}

/// A decrypted content key, with the recipient header and private key that matched.
struct MatchedRecipient<'a> {
    header: &'a Header,
    private: &'a PrivateKey,
    content_key: Zeroizing<Vec<u8>>,
}

/// Maximum RSA operations for finding a matching recipient, because the sender controls their number.
const MAX_RSA_OPERATIONS: usize = 16;

impl ReceivedJwe {
    /// Parses the compact or JSON serialization. Returns `None` if the text is not a JWE, such as another JOSE object.
    pub fn read(text: &[u8]) -> Option<Self> {
        ParsedJwe::read(std::str::from_utf8(text).ok()?).map(Self)
    }

    /// Decrypts the JWE with a key of at least `min_bits`, and also returns which key that was. Returns `None` if it is
    /// for another recipient. Blocks for milliseconds per key.
    pub fn open<R: TryCryptoRng + ?Sized>(
        &self,
        keyring: &Keyring,
        min_bits: usize,
        random: &mut R,
    ) -> Result<Option<(DecryptedJwe, KeyFingerprint)>, BadJwe> {
        let Some(MatchedRecipient { header, private, content_key }) = self.find(keyring, random)? else {
            return Ok(None);
        };
        if header.crit.is_some() {
            return Err(BadJwe::Critical);
        }
        if header.zip.is_some() {
            return Err(BadJwe::Compressed);
        }
        let encryption = ContentEncryption::of(&header.enc).ok_or_else(|| other_algorithm(header))?;
        let bits = private.public().bits();
        if bits < min_bits {
            return Err(BadJwe::ShortKey(bits));
        }
        let plaintext = encryption.open(&content_key, &self.0.sealed).ok_or(BadJwe::Closed)?;
        let jwe = DecryptedJwe { plaintext: plaintext.into(), content_type: header.cty.as_deref().map(media_type) };
        Ok(Some((jwe, private.fingerprint())))
    }

    /// Finds the recipient whose `kid` names one of the keys. Senders may use key names of their own, so otherwise it
    /// tries each key.
    fn find<'a, R: TryCryptoRng + ?Sized>(
        &'a self,
        keyring: &'a Keyring,
        random: &mut R,
    ) -> Result<Option<MatchedRecipient<'a>>, BadJwe> {
        let receivers = &self.0.receivers;
        let named = receivers.iter().find_map(|one| Some((one, keyring.called(one.header.kid.as_deref()?)?)));
        if let Some((JweRecipient { header, encrypted_key }, private)) = named {
            let encryption = KeyEncryption::of(&header.alg).ok_or_else(|| other_algorithm(header))?;
            let content_key = encryption.open(private, encrypted_key, random).ok_or(BadJwe::Closed)?;
            return Ok(Some(MatchedRecipient { header, private, content_key }));
        }
        let keys = keyring.private_keys();
        let all = receivers.iter().flat_map(|receiver| keys.iter().map(move |private| (receiver, *private)));
        let likely = all.filter_map(|(JweRecipient { header, encrypted_key }, private)| {
            let fits = encrypted_key.len() == private.public().size();
            Some((header, encrypted_key, private, KeyEncryption::of(&header.alg).filter(|_| fits)?))
        });
        for (header, encrypted_key, private, encryption) in likely.take(MAX_RSA_OPERATIONS) {
            if let Some(content_key) = encryption.open(private, encrypted_key, random) {
                return Ok(Some(MatchedRecipient { header, private, content_key }));
            }
        }
        Ok(None)
    }
}

impl KeyEncryption {
    fn of(alg: &str) -> Option<Self> {
        match alg {
            "RSA-OAEP" => Some(Self::RsaOaep),
            "RSA-OAEP-256" => Some(Self::RsaOaep256),
            _ => None,
        }
    }

    fn open<R: TryCryptoRng + ?Sized>(
        self,
        private: &PrivateKey,
        encrypted_key: &[u8],
        random: &mut R,
    ) -> Option<Zeroizing<Vec<u8>>> {
        match self {
            Self::RsaOaep => private.decrypt_oaep_sha1(encrypted_key, random),
            Self::RsaOaep256 => private.decrypt_oaep(encrypted_key, random),
        }
    }
}

/// Builds the error for an unsupported algorithm, truncating the sender-controlled names.
fn other_algorithm(header: &Header) -> BadJwe {
    const LONGEST: usize = 32;
    let [alg, enc] = [&header.alg, &header.enc].map(|name| name.chars().take(LONGEST).collect());
    BadJwe::Algorithm(alg, enc)
}

/// Expands `cty` to a media type: a value without a slash implies `application/` (RFC 7516 4.1.12).
fn media_type(cty: &str) -> String {
    if cty.contains('/') { cty.to_owned() } else { format!("application/{cty}") }
}

/// Shows the size, never the content.
impl fmt::Debug for DecryptedJwe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OpenedJwe({} bytes, {:?})", self.plaintext.len(), self.content_type)
    }
}
