//! Encodes and decodes `mSMQEncryptKey`, the public keys of a queue manager.

use bytes::Bytes;
use msmq::wire::WideText;

use super::super::PublicKeys;
use super::{Malformed, take, take_u32};
use crate::security::{Provider, PublicKey};

/// Name of the structure, for error messages.
const NAME: &str = "MQDSPUBLICKEYS";
/// Size of the header before the first key, in bytes.
const HEADER_SIZE: usize = 4 /* ulLen */ + 4 /* cNumofKeys */;
/// Size of the MQDSPUBLICKEY header before the provider name, in bytes (MS-MQMQ 2.2.1).
const ENTRY_HEADER_SIZE: usize = 4 /* ulKeyLen */ + 4 /* ulProviderLen */ + 4 /* ulProviderType */;

/// The public keys that a queue manager publishes in `mSMQEncryptKey`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishedKeys {
    /// Keys of the providers that MSMQ uses for messages.
    pub keys: PublicKeys,
    /// Number of keys of other providers.
    pub unknown: usize,
    /// Number of skipped entries: invalid keys, duplicates for a provider, and one more if the value is truncated.
    pub damaged: usize,
}

/// Parses MQDSPUBLICKEYS (MS-MQMQ 2.2.2), assigning the keys by provider name.
pub fn read_public_keys(value: &[u8]) -> Result<PublishedKeys, Malformed> {
    let mut rest = value;
    let (Some(announced), Some(count)) = (take_u32(&mut rest), take_u32(&mut rest)) else {
        return Err(Malformed::TooShort { value: NAME, size: value.len(), least: HEADER_SIZE });
    };
    let entries = usize::try_from(announced).ok().and_then(|announced| announced.checked_sub(HEADER_SIZE));
    let entries = entries.ok_or(Malformed::Length { value: NAME, announced, least: HEADER_SIZE })?;
    // Ignore bytes after the declared length. If that length is too large, read what is there.
    let mut rest = rest.get(..entries).unwrap_or(rest);
    let mut read = PublishedKeys::default();
    for _ in 0..count {
        let Some((provider, blob)) = take_key(&mut rest) else {
            // The start of any later entry is unknown.
            read.damaged += 1;
            break;
        };
        let Some(provider) = provider_named(provider) else {
            read.unknown += 1;
            continue;
        };
        let key = place_of(&mut read.keys, provider);
        match PublicKey::from_blob(blob) {
            Ok(its_key) if key.is_none() => *key = Some(its_key),
            Ok(_) | Err(_) => read.damaged += 1,
        }
    }
    Ok(read)
}

/// Encodes the keys that are present as MQDSPUBLICKEYS.
pub fn write_public_keys(keys: &PublicKeys) -> Vec<u8> {
    let PublicKeys { base, enhanced, aes } = keys;
    let all = [(Provider::Base, base), (Provider::Enhanced, enhanced), (Provider::Aes, aes)];
    let (mut count, mut entries) = (0_u32, Vec::new());
    for (provider, key) in all.into_iter().filter_map(|(provider, key)| Some((provider, key.as_ref()?))) {
        let name = WideText::from_text(provider.name());
        let blob = key.to_blob();
        entries.reserve(ENTRY_HEADER_SIZE + name.as_wire().len() + 2 /* NUL */ + blob.len());
        entries.extend_from_slice(&(blob.len() as u32).to_le_bytes());
        entries.extend_from_slice(&(name.as_wire().len() as u32 + 2/* NUL */).to_le_bytes());
        entries.extend_from_slice(&provider.type_code().to_le_bytes());
        entries.extend_from_slice(name.as_wire());
        entries.extend_from_slice(&[0, 0]);
        entries.extend_from_slice(&blob);
        count += 1;
    }
    let mut value = Vec::with_capacity(HEADER_SIZE + entries.len());
    value.extend_from_slice(&((HEADER_SIZE + entries.len()) as u32).to_le_bytes());
    value.extend_from_slice(&count.to_le_bytes());
    value.append(&mut entries);
    value
}

/// Consumes the next entry and returns its provider name and key. Returns `None` if the value is truncated.
fn take_key<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (key, name) = (take_u32(rest)?, take_u32(rest)?);
    take_u32(rest /* ulProviderType, which the name says too */)?;
    let name = take(rest, usize::try_from(name).ok()?)?;
    Some((name, take(rest, usize::try_from(key).ok()?)?))
}

/// Returns the provider with this NUL-terminated UTF-16 name, ignoring case as Windows does.
fn provider_named(wide: &[u8]) -> Option<Provider> {
    let (units, _) = wide.as_chunks::<2>();
    let end = units.iter().position(|unit| *unit == [0, 0]).unwrap_or(units.len());
    let name = units.get(..end)?.as_flattened();
    Provider::ALL.into_iter().find(|provider| {
        let length = provider.name().len() * 2;
        name.len() == length
            && WideText::from_wire(Bytes::copy_from_slice(name))
                .is_some_and(|name| name.to_text().eq_ignore_ascii_case(provider.name()))
    })
}

const fn place_of(keys: &mut PublicKeys, provider: Provider) -> &mut Option<PublicKey> {
    match provider {
        Provider::Base => &mut keys.base,
        Provider::Enhanced => &mut keys.enhanced,
        Provider::Aes => &mut keys.aes,
    }
}
