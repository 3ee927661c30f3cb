//! The syntax of `to.address`, the target of a route to an AMQP 1.0 broker, including RabbitMQ's paths.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::routing_key::{BadRoutingKey, RoutingKeyTemplate};
use crate::text::Quoted;

const QUEUES: &str = "/queues/";
const EXCHANGES: &str = "/exchanges/";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why `to.address` is invalid.
#[derive(Debug, thiserror::Error)]
pub(in crate::config) enum AddressError {
    #[error("an address has 1 to 255 bytes, without spaces around it")]
    Length,
    #[error("{} is not /queues/NAME or /exchanges/NAME/KEY; in names and keys write %2F for / and %25 for %", Quoted(.0))]
    Path(String),
    #[error(transparent)]
    Template(#[from] BadRoutingKey),
}

/// Returns the exchange and the template. The exchange is empty, and part of the template, except in
/// `/exchanges/NAME/{reply_to}`.
pub(in crate::config) fn parse(text: &str) -> Result<(String, RoutingKeyTemplate), AddressError> {
    if text.is_empty() || text.len() > RoutingKeyTemplate::MAX_LENGTH || text.trim() != text {
        return Err(AddressError::Length);
    }
    for (prefix, most_parts) in [(QUEUES, 1), (EXCHANGES, 2)] {
        let Some(path) = text.strip_prefix(prefix) else { continue };
        let is_escape = |after: &str| after.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        let has_name = !path.is_empty() && !path.starts_with('/');
        if !has_name || path.split('/').count() > most_parts || !path.split('%').skip(1).all(is_escape) {
            return Err(AddressError::Path(text.to_owned()));
        }
    }
    let path = text.strip_prefix(EXCHANGES).and_then(|path| path.split_once('/'));
    Ok(match path.filter(|(exchange, key)| *key == RoutingKeyTemplate::REPLY_TO && !exchange.contains('{')) {
        Some((exchange, key)) => (unescape(exchange).into_owned(), RoutingKeyTemplate::of_route(key)?),
        None => (String::new(), RoutingKeyTemplate::of_route(text)?),
    })
}

pub(in crate::config) fn of_exchange(exchange: &str, key: &RoutingKeyTemplate) -> String {
    format!("{EXCHANGES}{}/{key}", escape(exchange))
}

/// Returns the address of the exchange, if the `beginning` of an address names one in full.
pub(in crate::config) fn exchange_of(beginning: &str) -> Option<String> {
    let (exchange, _) = beginning.strip_prefix(EXCHANGES)?.split_once('/')?;
    Some(format!("{EXCHANGES}{exchange}"))
}

/// Returns whether an address has RabbitMQ's path form, whose parts are percent-encoded.
pub(in crate::config) fn is_path(address: &str) -> bool {
    [QUEUES, EXCHANGES].iter().any(|prefix| address.starts_with(prefix))
}

/// Percent-encodes a part of a path.
pub(in crate::config) fn escape(value: &str) -> String {
    utf8_percent_encode(value, RESERVED).collect()
}

/// Returns the name in `/queues/NAME`.
pub(in crate::config) fn queue_of(address: &str) -> Option<Cow<'_, str>> {
    address.strip_prefix(QUEUES).map(unescape)
}

/// Returns the name and the key in `/exchanges/NAME/KEY`. A missing key is empty.
pub(in crate::config) fn exchange_and_key(address: &str) -> Option<(Cow<'_, str>, Cow<'_, str>)> {
    let path = address.strip_prefix(EXCHANGES)?;
    let (exchange, key) = path.split_once('/').unwrap_or((path, ""));
    Some((unescape(exchange), unescape(key)))
}

fn unescape(part: &str) -> Cow<'_, str> {
    percent_decode_str(part).decode_utf8_lossy()
}
