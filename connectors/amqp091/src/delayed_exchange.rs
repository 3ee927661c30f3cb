//! Recognises the messages that a delayed exchange holds back.
//!
//! An exchange of the type `x-delayed-message` routes such a message only when its time has come. Until then it matches
//! no queue, so the broker would return a mandatory one, and deliver it as well. Any other exchange ignores the header,
//! and there the message must stay mandatory.

use connector_api::{Fault, Message, Value};
use lapin::ExchangeKind;
use lapin::options::ExchangeDeclareOptions;
use lapin::types::{FieldTable, is_sendable_short_string};

use crate::broker_channel::BrokerChannel;
use crate::connection::BrokerConnection;
use crate::entity_checks::refuses_access;
use crate::error::{OpenError, has_declared_type};
use crate::side_connections::SideConnections;

const HEADER: &str = "x-delay";
const TYPE: &str = "x-delayed-message";

/// Returns whether the message asks for a delay that the plugin applies: from 1 to 2³² − 1 milliseconds.
pub(crate) fn has_delay(message: &Message) -> bool {
    let millis = match message.headers.get(HEADER) {
        Some(Value::Int(millis)) => u32::try_from(*millis).ok(),
        Some(Value::Text(millis)) => millis.parse().ok(),
        _ => None,
    };
    millis.is_some_and(|millis| millis > 0) && !message.address.exchange.is_empty()
}

/// What the broker has told about an exchange.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ExchangeType {
    /// With the options that it has.
    Delayed(ExchangeDeclareOptions),
    Other,
    /// The broker has the plugin, but the user lacks the configure permission. Messages stay mandatory.
    Unknown,
}

/// Asks the node `peer` whether an exchange is a delayed one.
pub(crate) async fn type_of(side: &SideConnections, peer: &str, exchange: &str) -> Result<ExchangeType, Fault> {
    let context = format!("cannot check whether exchange {exchange:?} applies {HEADER}");
    let side = side.open(peer, false).await.map_err(|fault| fault.within(&context))?;
    let answer = find_type(&side.link, exchange).await;
    side.close().await;
    answer.map_err(|error| error.into_fault().within(&context))
}

async fn find_type(link: &BrokerConnection, exchange: &str) -> Result<ExchangeType, OpenError> {
    if !is_sendable_short_string(exchange) {
        return Ok(ExchangeType::Other);
    }
    for (durable, auto_delete) in [(true, false), (false, false), (true, true), (false, true)] {
        let options = ExchangeDeclareOptions { durable, auto_delete, ..ExchangeDeclareOptions::default() };
        match declare_again(&link.channel().await?, exchange, options).await {
            Ok(()) => return Ok(ExchangeType::Delayed(options)),
            Err(error) if refuses_access(&error) => return Ok(ExchangeType::Unknown),
            Err(error) if has_declared_type(&error).ok_or_else(|| error.clone())? => {}
            Err(_) => break,
        }
    }
    // A delayed exchange can also differ in an alternate exchange, but then the broker returns nothing.
    Ok(ExchangeType::Other)
}

/// Succeeds only for a delayed exchange with these options. AMQP cannot query a type, but the broker compares it with
/// that of a second declaration. This one cannot create the exchange, because it lacks the argument `x-delayed-type`.
pub(crate) async fn declare_again(
    channel: &BrokerChannel,
    exchange: &str,
    options: ExchangeDeclareOptions,
) -> lapin::Result<()> {
    let kind = ExchangeKind::Custom(TYPE.into());
    let declaring = channel.raw.exchange_declare(exchange.into(), kind, options, FieldTable::default());
    channel.request("exchange.declare", declaring).await
}
