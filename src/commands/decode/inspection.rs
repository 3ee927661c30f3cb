//! Inspects a message without a directory: verifies its signature against the attached certificate and decodes its
//! body.

use msmq::wire::UserMessage;
use serde_json::{Value, json};

use super::json::bytes as described_bytes;
use crate::bridge::ReadableBody;
use crate::security::{
    Authenticity, Cipher, CipherPolicy, ClearBody, DecryptError, HashAlgorithm, KeyForm, Keyring, Provider,
    SignaturePolicy, SignatureVersion,
};

/// Options for displaying decoded packets.
#[derive(Debug, Default)]
pub struct DecodeOptions {
    /// Whether to show message bodies.
    pub bodies: bool,
    /// Keys for decrypting bodies.
    pub keys: Option<Keyring>,
}

/// Accepts weak signatures too, because `decode` reports what was sent and applies no admission policy.
pub(super) const ANY_SIGNATURE: SignaturePolicy =
    SignaturePolicy { min_hash: HashAlgorithm::Md5, min_key_bits: 0, min_version: SignatureVersion::V1 };

/// Why a decrypted body is not shown as the body.
pub(in crate::commands) const AMBIGUOUS: &str =
    "the key has two forms that give different plaintexts, and the message does not show which one the sender used";

impl DecodeOptions {
    /// Adds the signature and decryption results to `shown`, and removes the body unless it was requested.
    pub(super) fn look_into(&self, message: &UserMessage, shown: &mut Value) {
        let mut body = self.open(message);
        let signature = check_signature(message, &mut body);
        let Some(fields) = shown.as_object_mut() else { return };
        if let Some(signature) = signature {
            fields.insert("signature_check".to_owned(), signature);
        }
        if let Some(Ok(body)) = body.take_if(|body| body.as_ref().is_ok_and(ClearBody::is_ambiguous)) {
            fields.insert("not_opened".to_owned(), json!({ "why": AMBIGUOUS }));
            if self.bodies {
                fields.insert("possible_bodies".to_owned(), possible_bodies(&body));
            }
        }
        if let (Some(Ok(body)), true) = (&body, message.is_encrypted())
            && self.bodies
        {
            fields.insert("opened_body".to_owned(), described_bytes(body.plaintext()));
        }
        if let Some(Ok(body)) = &body
            && self.bodies
            && !body.plaintext().is_empty()
            && !fields.contains_key("ack_body")
        {
            let readable = ReadableBody::of(body.plaintext(), message.properties.body_type);
            fields.insert("readable_body".to_owned(), json!(readable));
        }
        if let Some(Err(why)) = &body {
            fields.insert("not_opened".to_owned(), json!({ "why": why.to_string() }));
        }
        if !self.bodies
            && let Some(Value::Object(properties)) = fields.get_mut("properties")
        {
            properties.insert("body".to_owned(), json!({ "length": message.properties.body.len() }));
        }
    }

    /// Returns the plaintext body, or `None` if it is encrypted and no key was given.
    pub(in crate::commands) fn open(&self, message: &UserMessage) -> Option<Result<ClearBody, DecryptError>> {
        if let Some(clear) = ClearBody::of(message) {
            return Some(Ok(clear));
        }
        let keys = self.keys.as_ref()?;
        let policy = CipherPolicy { ciphers: Cipher::ALL.to_vec(), min_key_bits: 0 };
        Some(ClearBody::open(message, keys, &policy, &mut rand::rng()))
    }
}

/// Lists the plaintexts of an ambiguous body, each with the line of a route that selects it.
fn possible_bodies(body: &ClearBody) -> Value {
    let has_40_bits = body.sealed_with().is_some_and(|sealed_with| sealed_with.provider == Provider::Base);
    let setting = |form| match form {
        KeyForm::ZeroSalt => "from.key_salt = \"zero\"",
        KeyForm::AsTransported if has_40_bits => "from.key_salt = \"none\"",
        KeyForm::AsTransported => "from.rc2_effective_bits = 128",
        KeyForm::Effective40 => "from.rc2_effective_bits = 40",
    };
    body.readings()
        .map(|(plaintext, form)| json!({ "setting": setting(form), "body": described_bytes(plaintext) }))
        .collect()
}

/// Verifies the signature. Returns `None` for an unsigned message. If two plaintexts are possible, `body` becomes the
/// signed one.
pub(in crate::commands) fn check_signature(
    message: &UserMessage,
    body: &mut Option<Result<ClearBody, DecryptError>>,
) -> Option<Value> {
    if !message.is_signed() {
        return None;
    }
    let body = match body {
        Some(Ok(body)) => body,
        Some(Err(_)) => return Some(json!({ "genuine": null, "why": "the given key does not decrypt the body" })),
        None => return Some(json!({ "genuine": null, "why": "the body is encrypted; use --key to decrypt it" })),
    };
    Some(match Authenticity::of(message, body, &ANY_SIGNATURE) {
        Ok(authenticity) => {
            let proof = authenticity.proof()?;
            json!({
                "genuine": true,
                "version": proof.version().to_string(),
                "hash": proof.hash().to_string(),
                "reading": proof.reading().to_string(),
                "certificate": proof.certificate().names(),
            })
        }
        Err(bad) => json!({ "genuine": false, "why": bad.to_string() }),
    })
}
