//! `to.translate_addresses`: rewrites the addresses of endpoints in a message for the side that it goes to.

use std::net::IpAddr;

use msmq::wire::{FormatName, MessageId};

use super::dialect::{Dialect, keys};
use super::{FrameworkHeaders, body_fields};
use crate::bridge::routes::replies::endpoints::{BrokerNaming, Endpoints, MsmqEndpoint};
use crate::config::Framework;
use crate::config::names::queue_name::check_destination;
use crate::text::abridged;

/// The most characters of a name that a remedy repeats.
const MAX_NAME: usize = 255;

/// The header with the queue that a message failed in, where a retry is sent.
const FAILED_QUEUE: &str = "NServiceBus.FailedQ";
/// The stops of a Rebus routing slip, separated by semicolons.
const ITINERARY: &str = "rbs2-itinerary";
/// Addresses that the frameworks never send to. They need no route.
const INFORMATIVE: [&str; 2] = ["rbs2-sender-address", "sourceAddress"];

/// The types of the Rebus messages that have the subscriber's address in their body.
const SUBSCRIPTION_REQUESTS: [&str; 2] =
    ["Rebus.Messages.Control.SubscribeRequest", "Rebus.Messages.Control.UnsubscribeRequest"];

/// The side that a message goes to, with the ID under which it is logged.
#[derive(Clone, Copy)]
pub(super) enum Towards<'a> {
    Broker(MessageId),
    Msmq(Option<&'a str>),
}

/// Translates the addresses of one message.
pub(super) struct AddressTranslator<'a> {
    pub(super) endpoints: &'a Endpoints,
    pub(super) dialect: Dialect,
    pub(super) towards: Towards<'a>,
    /// The route for which warnings are logged; `None` if they have been already.
    pub(super) route: Option<&'a str>,
}

/// Why an address stays as it is.
enum Untranslated<'a> {
    /// It is valid on the other side already.
    Needless,
    NoRouteToMsmq {
        queue: &'a str,
        machine: &'a str,
    },
    NoRouteToBroker(&'a str),
    /// The address must say whether the queue is transactional, and a wrong guess would lose the sender's messages.
    UnknownKind,
    Malformed,
}

impl AddressTranslator<'_> {
    /// Translates the address headers. `before` has the headers that the message had in MSMQ: an address that comes back
    /// gets its former spelling.
    pub(super) fn headers(&self, headers: &mut FrameworkHeaders, before: &FrameworkHeaders) {
        for &key in self.address_headers(headers) {
            let Some(value) = headers.get(key) else { continue };
            let for_broker = |former: &str| map_addresses(key, former, |address| self.for_broker(address).ok());
            let translated = match before.get(key) {
                Some(former) if former == value || for_broker(former) == value => former.to_owned(),
                _ => map_addresses(key, value, |address| self.address(key, address)),
            };
            headers.set(key, translated);
        }
    }

    fn address_headers(&self, headers: &FrameworkHeaders) -> &'static [&'static str] {
        let is_audit = || headers.get("NServiceBus.ProcessingEnded").is_some() && headers.get(FAILED_QUEUE).is_none();
        match self.dialect {
            // Nobody replies to an audit message. NServiceBus.MessagingBridge leaves it unchanged too.
            Dialect::NServiceBus if is_audit() => &[],
            Dialect::NServiceBus => &[
                "NServiceBus.ReplyToAddress",
                "NServiceBus.SubscriberAddress",
                FAILED_QUEUE,
                "ServiceControl.Retry.AcknowledgementQueue",
            ],
            Dialect::Rebus => {
                &["rbs2-return-address", "rbs2-sender-address", "rbs2-source-queue", "rbs2-defer-recipient", ITINERARY]
            }
            Dialect::MassTransit => &["MT-Fault-InputAddress"],
        }
    }

    /// Returns the body with its addresses translated, if it has any. `body` is `None` if it must not be changed.
    pub(super) fn body(&self, headers: &FrameworkHeaders, body: Option<&[u8]>) -> Option<Vec<u8>> {
        let is_subscription = |kind: &str| SUBSCRIPTION_REQUESTS.iter().any(|request| kind.starts_with(request));
        let fields: &[&str] = match self.dialect {
            Dialect::MassTransit => &["responseAddress", "faultAddress", "sourceAddress"],
            Dialect::Rebus if headers.get(keys(Framework::Rebus).kind).is_some_and(is_subscription) => {
                &["SubscriberAddress"]
            }
            Dialect::Rebus | Dialect::NServiceBus => return None,
        };
        let translate = |index: usize, address: &str| self.address(fields.get(index)?, address);
        let why = match body.map(|body| body_fields::replace(body, fields, translate)) {
            Some(Ok(edited)) => return edited,
            Some(Err(body_fields::Unreadable)) => "the addresses are in the body, which is not JSON or XML in UTF-8",
            None => "the addresses are in the body, which is signed, encrypted or converted",
        };
        self.warn(why);
        None
    }

    /// Returns the translation of the address in a header or field. Warns if it needs one and has none.
    pub(super) fn address(&self, field: &str, address: &str) -> Option<String> {
        let translated = match self.towards {
            _ if address.is_empty() => return None,
            Towards::Broker(_) => self.for_broker(address),
            Towards::Msmq(_) => self.for_msmq(address),
        };
        let why = match translated {
            Ok(translated) => return Some(translated),
            Err(Untranslated::Needless) => return None,
            Err(_) if INFORMATIVE.contains(&field) => return None,
            Err(Untranslated::NoRouteToMsmq { queue, machine }) => {
                format!("add a route with to.queue = '{}'", direct_name(&abridged(queue, MAX_NAME), &abridged(machine, MAX_NAME)))
            }
            Err(Untranslated::NoRouteToBroker(name)) => {
                format!("add a route from 'private$\\{0}' that publishes to \"{0}\"", abridged(name, MAX_NAME))
            }
            Err(Untranslated::UnknownKind) => {
                "its queue is pulled, and MassTransit must be told whether it is transactional; write from.transactional in \
                 the pulling route"
                    .to_owned()
            }
            Err(Untranslated::Malformed) => "the address names no machine or queue".to_owned(),
        };
        self.warn(&format!("no route leads back to {field}: {why}"));
        None
    }

    fn warn(&self, reason: &str) {
        let Some(route) = self.route else { return };
        let (message_id, foreign_id) = match self.towards {
            Towards::Broker(id) => (Some(id.to_text()), None),
            Towards::Msmq(id) => (None, id),
        };
        tracing::warn!(
            event = "address_untranslated", route = %route, message_id = message_id.as_deref(), foreign_id, reason = %reason,
            "an address in a message stays as it is; replies or retries that are sent to it will not arrive"
        );
    }

    const fn naming(&self) -> BrokerNaming {
        match self.dialect {
            Dialect::NServiceBus | Dialect::MassTransit => BrokerNaming::Exchange,
            Dialect::Rebus => BrokerNaming::RoutingKey,
        }
    }

    fn for_broker<'a>(&self, address: &'a str) -> Result<String, Untranslated<'a>> {
        let (queue, machine) = match self.dialect {
            Dialect::MassTransit => match parse_uri(address)? {
                Uri::Msmq { queue, machine } => (queue, machine),
                Uri::Broker(_) => return Err(Untranslated::Needless),
            },
            _ if self.endpoints.in_msmq(address, self.naming()).is_some() => return Err(Untranslated::Needless),
            _ => address.split_once('@').ok_or(Untranslated::Malformed)?,
        };
        let name = self.endpoints.in_broker(queue, machine, self.naming());
        let name = name.ok_or(Untranslated::NoRouteToMsmq { queue, machine })?;
        // With `queue:`, MassTransit would declare the queue, and fail if its arguments differ.
        Ok(if self.dialect == Dialect::MassTransit { format!("exchange:{name}") } else { name })
    }

    fn for_msmq<'a>(&self, address: &'a str) -> Result<String, Untranslated<'a>> {
        let name = match self.dialect {
            Dialect::MassTransit => match parse_uri(address)? {
                Uri::Broker(name) => name,
                Uri::Msmq { .. } => return Err(Untranslated::Needless),
            },
            Dialect::NServiceBus | Dialect::Rebus => address,
        };
        let Some(MsmqEndpoint { queue, machine, is_transactional }) = self.endpoints.in_msmq(name, self.naming())
        else {
            // For Rebus, `a@b` may also be a routing key and an exchange.
            let is_msmq = |(queue, machine)| {
                self.dialect == Dialect::NServiceBus
                    || self.endpoints.in_broker(queue, machine, self.naming()).is_some()
            };
            let is_needless = name.split_once('@').is_some_and(is_msmq);
            return Err(if is_needless { Untranslated::Needless } else { Untranslated::NoRouteToBroker(name) });
        };
        Ok(match self.dialect {
            // MassTransit 2 cannot ask a remote queue whether it is transactional.
            Dialect::MassTransit => {
                format!("msmq://{machine}/{queue}?tx={}", is_transactional.ok_or(Untranslated::UnknownKind)?)
            }
            Dialect::NServiceBus | Dialect::Rebus => format!("{queue}@{machine}"),
        })
    }
}

/// Replaces each address in a header's value for which `translate` returns another.
fn map_addresses(key: &str, value: &str, translate: impl Fn(&str) -> Option<String>) -> String {
    let addresses = value.split(|separator| separator == ';' && key == ITINERARY);
    addresses.map(|address| translate(address).unwrap_or_else(|| address.to_owned())).collect::<Vec<_>>().join(";")
}

/// An address of `MassTransit`.
enum Uri<'a> {
    Msmq { queue: &'a str, machine: &'a str },
    Broker(&'a str),
}

fn parse_uri(address: &str) -> Result<Uri<'_>, Untranslated<'_>> {
    let address = address.split_once('?').map_or(address, |(address, _query)| address);
    let (scheme, rest) = address.split_once(':').ok_or(Untranslated::Malformed)?;
    let path = rest.strip_prefix("//").and_then(|rest| rest.split_once('/'));
    match (scheme.to_ascii_lowercase().as_str(), path) {
        ("msmq", Some((machine, queue))) => Ok(Uri::Msmq { queue, machine }),
        ("queue" | "exchange", _) => Ok(Uri::Broker(rest)),
        ("rabbitmq" | "rabbitmqs" | "amqp" | "amqps", Some((_host, path))) => {
            Ok(Uri::Broker(path.rsplit_once('/').map_or(path, |(_virtual_host, name)| name)))
        }
        _ => Err(Untranslated::Malformed),
    }
}

/// Returns the queue that the frameworks open for `queue@machine`, unless no queue can have that name.
pub(super) fn format_name(address: &str) -> Option<FormatName> {
    let (queue, machine) = address.split_once('@')?;
    let name = direct_name(queue, machine);
    check_destination(&name).ok()?;
    name.parse().ok()
}

fn direct_name(queue: &str, machine: &str) -> String {
    let protocol = if machine.parse::<IpAddr>().is_ok() { "TCP" } else { "OS" };
    format!("DIRECT={protocol}:{machine}\\private$\\{queue}")
}

#[cfg(test)]
mod tests {
    use super::format_name;

    #[test]
    fn a_list_of_addresses_is_not_a_response_queue() {
        assert_eq!(format_name("a@win01").unwrap().to_string(), r"DIRECT=OS:win01\private$\a");
        assert_eq!(["a@win01,b@win02", "a,b@win01"].map(format_name), [None, None]);
    }
}
