//! The file that `send --encrypt` names: a public key, a private key, or the output of `mqbridge id`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use mqbridge_tls::{TlsError, key_file};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::security::{Cipher, KeyError, PrivateKey, Provider, PublicKey};
use crate::text;

/// Maximum file size, far more than `mqbridge id` prints.
const MAX_BYTES: u64 = 1 << 20;
const HEADING: &str = "public key for ";
const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const END: &str = "-----END PUBLIC KEY-----";

/// Why a key file is unusable. The text is worded to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum KeyFileError {
    #[error("can't be read: {0}")]
    Read(#[from] io::Error),
    #[error("has more than {MAX_BYTES} bytes, which is too large for a key")]
    TooLarge,
    #[error("is empty")]
    Empty,
    #[error("is not usable: {0}")]
    Key(#[from] KeyError),
    /// Has the file's name itself.
    #[error(transparent)]
    Format(TlsError),
    #[error("is not the output of \"mqbridge id --json\": {0}")]
    Json(#[from] serde_json::Error),
    #[error("is not an RSA public key (PEM or PUBLICKEYBLOB), a private key, or the output of \"mqbridge id\"")]
    Unknown,
    #[error("has no key for the {0} provider, which {1} needs")]
    NoProvider(Provider, Cipher),
}

/// The public keys in the output of `id --json` and `key show --json`.
#[derive(Deserialize)]
struct PublicKeyList {
    #[serde(alias = "published")]
    public_keys: Vec<ListedKey>,
}

#[derive(Deserialize)]
struct ListedKey {
    /// Empty if the key is for all providers.
    providers: Vec<String>,
    pem: String,
}

/// Reads the key to encrypt for with `cipher`. The path `-` is standard input.
pub(super) fn read(path: &Path, cipher: Cipher) -> Result<PublicKey, KeyFileError> {
    let input: Box<dyn Read> = if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Zeroizing::new(Vec::new());
    if input.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
        return Err(KeyFileError::TooLarge);
    }
    match PublicKey::from_blob(&bytes) {
        Err(KeyError::NotAPublicKey) => {}
        blob => return Ok(blob?),
    }
    match key_file::private_key(path, &bytes) {
        Ok(_) => return Ok(PrivateKey::from_file(&bytes)?.public().clone()),
        Err(error @ TlsError::Format { .. }) => return Err(KeyFileError::Format(error)),
        Err(_) => {}
    }
    let text = text::decode(&bytes).map_err(|_| KeyFileError::Unknown)?;
    let listed = match text.trim() {
        "" => return Err(KeyFileError::Empty),
        json if json.starts_with('{') => serde_json::from_str::<PublicKeyList>(json)?.public_keys,
        text => listed_in(text),
    };
    if listed.is_empty() {
        return Err(KeyFileError::Unknown);
    }
    let provider = match cipher {
        Cipher::Aes128 | Cipher::Aes192 | Cipher::Aes256 => Provider::Aes,
        Cipher::Rc2 | Cipher::Rc4 => Provider::Enhanced,
    };
    let key = listed.iter().find(|key| key.providers.is_empty() || key.providers.contains(&provider.to_string()));
    Ok(PublicKey::from_pem(&key.ok_or(KeyFileError::NoProvider(provider, cipher))?.pem)?)
}

/// Returns the PEM blocks of a text, each with the providers from a heading such as `public key for base and enhanced,
/// RSA …`.
fn listed_in(text: &str) -> Vec<ListedKey> {
    let (mut keys, mut providers, mut pem) = (Vec::new(), Vec::new(), None::<String>);
    // PowerShell may pad lines to the width of its console.
    for line in text.lines().map(str::trim) {
        if let Some(heading) = line.strip_prefix(HEADING) {
            providers = heading.split(',').take(1).flat_map(|names| names.split(" and ")).map(str::to_owned).collect();
        } else if line == BEGIN {
            pem = Some(String::new());
        }
        if let Some(pem) = &mut pem {
            pem.extend([line, "\n"]);
        }
        if let Some(pem) = pem.take_if(|_| line == END) {
            keys.push(ListedKey { providers: std::mem::take(&mut providers), pem });
        }
    }
    keys
}
