//! `to.address`: the target address of a route to an AMQP 1.0 broker.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::problem::Quoted;
use super::route::AmqpTarget;
use super::routing_key::{BadRoutingKey, RoutingKeyTemplate};

const QUEUES: &str = "/queues/";
const EXCHANGES: &str = "/exchanges/";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why `to.address` is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("an address has 1 to 255 bytes, without spaces around it")]
    Length,
    #[error("{} is not /queues/NAME or /exchanges/NAME/KEY; in names and keys write %2F for / and %25 for %", Quoted(.0))]
    Path(String),
    #[error(transparent)]
    Template(#[from] BadRoutingKey),
}

pub(super) fn parse(text: &str) -> Result<RoutingKeyTemplate, AddressError> {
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
    Ok(RoutingKeyTemplate::of_route(text)?)
}

/// Returns the address of the exchange, if the `beginning` of an address names one in full.
pub(super) fn exchange_of(beginning: &str) -> Option<String> {
    let (exchange, _) = beginning.strip_prefix(EXCHANGES)?.split_once('/')?;
    Some(format!("{EXCHANGES}{exchange}"))
}

impl AmqpTarget {
    /// Returns whether an address has RabbitMQ's path form, whose parts are percent-encoded. Encoding also prevents a
    /// label from producing this form and so choosing an exchange.
    pub(crate) fn is_path(&self, address: &str) -> bool {
        self.is_address && [QUEUES, EXCHANGES].iter().any(|prefix| address.starts_with(prefix))
    }

    /// Percent-encodes a placeholder's value for an address in path form.
    pub(crate) fn escape(value: &str) -> String {
        utf8_percent_encode(value, RESERVED).collect()
    }

    /// Returns the `reply_to` value that directs replies to this route's target.
    pub(crate) fn reply_key(&self) -> Option<String> {
        let key = self.routing_key.fixed()?;
        let queue = key.strip_prefix(QUEUES).filter(|_| self.is_address);
        Some(queue.map(|queue| percent_decode_str(queue).decode_utf8_lossy().into_owned()).unwrap_or(key))
    }
}
