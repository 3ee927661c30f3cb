use base64ct::{Base64UrlUnpadded, Encoding};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::content::EncryptedContent;

/// A parsed JWE (RFC 7516 7), from the compact form or from JSON with one or more recipients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParsedJwe {
    pub(super) receivers: Vec<JweRecipient>,
    pub(super) sealed: EncryptedContent,
}

/// One recipient of a JWE: its header and encrypted content key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JweRecipient {
    pub(super) header: Header,
    pub(super) encrypted_key: Vec<u8>,
}

/// The JWE header fields that are used (RFC 7516 4.1).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Header {
    pub(super) alg: String,
    pub(super) enc: String,
    pub(super) kid: Option<String>,
    pub(super) cty: Option<String>,
    /// Only its presence matters: compression is not supported.
    pub(super) zip: Option<Value>,
    /// Only its presence matters: no critical extension is supported.
    pub(super) crit: Option<Value>,
}

/// The JSON serialization, flattened for one recipient (`header`, `encrypted_key`) or general.
#[derive(Deserialize)]
struct JsonJwe {
    protected: Option<String>,
    unprotected: Option<Map<String, Value>>,
    #[serde(flatten)]
    only: JsonReceiver,
    recipients: Option<Vec<JsonReceiver>>,
    aad: Option<String>,
    iv: String,
    ciphertext: String,
    tag: String,
}

#[derive(Deserialize)]
struct JsonReceiver {
    header: Option<Map<String, Value>>,
    encrypted_key: Option<String>,
}

impl ParsedJwe {
    /// Parses either serialization. Returns `None` if the text is not a JWE.
    pub(super) fn read(text: &str) -> Option<Self> {
        let text = text.trim();
        if text.starts_with('{') { Self::read_json(text) } else { Self::read_compact(text) }
    }

    fn read_compact(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let (header, key, vector, ciphertext, tag) =
            (parts.next()?, parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        if parts.next().is_some() {
            return None;
        }
        let receiver = JweRecipient { header: joined([Some(protected(header)?)])?, encrypted_key: decode(key)? };
        let sealed = EncryptedContent {
            initialization_vector: decode(vector)?,
            ciphertext: decode(ciphertext)?,
            tag: decode(tag)?,
            associated: header.as_bytes().to_vec(),
        };
        Some(Self { receivers: vec![receiver], sealed })
    }

    fn read_json(text: &str) -> Option<Self> {
        let JsonJwe { protected: shared, unprotected, only, recipients, aad, iv, ciphertext, tag } =
            serde_json::from_str(text).ok()?;
        let shared_header = match &shared {
            Some(shared) => Some(protected(shared)?),
            None => None,
        };
        let receivers = recipients.unwrap_or_else(|| vec![only]);
        let receivers = receivers.into_iter().map(|JsonReceiver { header, encrypted_key }| {
            let header = joined([shared_header.clone(), unprotected.clone(), header])?;
            Some(JweRecipient { header, encrypted_key: decode(&encrypted_key.unwrap_or_default())? })
        });
        let mut associated = shared.unwrap_or_default();
        if let Some(aad) = aad {
            associated.push('.');
            associated.push_str(&aad);
        }
        Some(Self {
            receivers: receivers.collect::<Option<_>>()?,
            sealed: EncryptedContent {
                initialization_vector: decode(&iv)?,
                ciphertext: decode(&ciphertext)?,
                tag: decode(&tag)?,
                associated: associated.into_bytes(),
            },
        })
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    Base64UrlUnpadded::decode_vec(text).ok()
}

fn protected(text: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&decode(text)?).ok()
}

/// Merges the parts of a header, which must not share any name (RFC 7516 7.2.1).
fn joined<const PARTS: usize>(parts: [Option<Map<String, Value>>; PARTS]) -> Option<Header> {
    let mut header = Map::new();
    for (name, value) in parts.into_iter().flatten().flatten() {
        if header.insert(name, value).is_some() {
            return None;
        }
    }
    serde_json::from_value(Value::Object(header)).ok()
}
