//! Restores the security header from the AMQP headers of a transparent route, without verifying anything.

use bytes::{BufMut, Bytes, BytesMut};
use connector_api::{Headers, Value};
use msmq::wire::{Guid, SecurityHeader, SecurityItem, Sid, UserMessage, WideText};

use super::Unsendable;
use super::header_values::{boolean, integer, is_lost};
use crate::bridge::translate::signed_headers::text;
use crate::config::Protection;

/// Values of `SecurityHeader.Flags.ST`, the type of the sender ID.
const USER: u16 = 1;
const QUEUE_MANAGER: u16 = 2;

const KEY: &str = "msmq-dest-symm-key";
const ENCRYPTED: &str = "msmq-encrypted";
const MISSING: &str = "missing, but the other security headers require it";

/// Refuses ciphertext on a route that is not transparent, because only [`restore`] passes its key on.
pub(in crate::bridge) fn check_mode(headers: &Headers, protection: Protection) -> Result<(), Unsendable> {
    if protection == Protection::Transparent {
        return Ok(());
    }
    let has_key = || headers.get(KEY).is_some_and(|key| *key != Value::Null && text(headers, KEY) != Some(""));
    if boolean(headers, ENCRYPTED).ok().flatten().unwrap_or_else(has_key) {
        let what = "needed to decrypt the body, and only a route with security.mode = \"transparent\" sends it";
        return Err(Unsendable::Header { name: KEY, what });
    }
    Ok(())
}

/// Restores sender ID, certificate, signature and encrypted key.
pub(super) fn restore(headers: &Headers, message: &mut UserMessage) -> Result<(), Unsendable> {
    let mut security = SecurityHeader::default();
    if let Some(sender) = text(headers, "msmq-sender-id").map(str::trim).filter(|sender| !sender.is_empty()) {
        let (kind, id) = match (sender.parse::<Sid>(), sender.parse::<Guid>()) {
            (Ok(sid), _) => (USER, sid.as_wire().clone()),
            (_, Ok(guid)) => (QUEUE_MANAGER, Bytes::copy_from_slice(&guid.to_wire())),
            _ => return Err(Unsendable::Header { name: "msmq-sender-id", what: "neither a SID nor a GUID" }),
        };
        security.flags |= kind;
        security.sender_id = SecurityItem::new(id);
    }
    security.sender_certificate = item(headers, "msmq-sender-cert")?;
    security.provider_info = provider_info(headers)?;
    security.signature = item(headers, "msmq-signature")?;
    let properties = &mut message.properties;
    if !security.signature.data.is_empty() {
        properties.hash_algorithm = needed(headers, "msmq-hash-alg")?;
        if security.provider_info.data.is_empty() {
            security.flags |= SecurityHeader::DEFAULT_PROVIDER;
        }
    }
    let key = item(headers, KEY)?;
    let is_key_lost = headers.get(KEY).is_some_and(is_lost);
    if boolean(headers, ENCRYPTED)?.unwrap_or(is_key_lost || !key.data.is_empty()) {
        if key.data.is_empty() {
            let lost = "lost: a program turned its bytes into text, so nobody can decrypt the body";
            return Err(Unsendable::Header { name: KEY, what: if is_key_lost { lost } else { MISSING } });
        }
        security.flags |= SecurityHeader::ENCRYPTED;
        security.encryption_key = key;
        properties.encryption_algorithm = needed(headers, "msmq-encryption-alg")?;
        properties.privacy_level = needed(headers, "msmq-privacy-level")?;
    }
    if security != SecurityHeader::default() {
        security.flags |= SecurityHeader::DATA_PRESENT;
        message.security = Some(security);
    }
    Ok(())
}

fn item(headers: &Headers, name: &'static str) -> Result<SecurityItem, Unsendable> {
    match headers.get(name).filter(|value| !is_lost(value)) {
        Some(Value::Bytes(bytes)) => Ok(SecurityItem::new(bytes.clone())),
        Some(Value::Text(text)) if text.is_empty() => Ok(SecurityItem::default()),
        Some(Value::Null) | None => Ok(SecurityItem::default()),
        Some(_) => Err(Unsendable::Header { name, what: "not bytes" }),
    }
}

fn needed(headers: &Headers, name: &'static str) -> Result<u32, Unsendable> {
    integer(headers, name)?.ok_or(Unsendable::Header { name, what: MISSING })
}

/// Builds `ProviderInfo` (MS-MQMQ 2.2.20.6): type, name, NUL.
fn provider_info(headers: &Headers) -> Result<SecurityItem, Unsendable> {
    let Some(name) = text(headers, "msmq-provider-name") else { return Ok(SecurityItem::default()) };
    let mut info = BytesMut::new();
    info.put_u32_le(needed(headers, "msmq-provider-type")?);
    info.put_slice(WideText::from_text(name).as_wire());
    info.put_u16_le(0);
    Ok(SecurityItem::new(info.freeze()))
}
