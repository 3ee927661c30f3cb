//! Recognises the messages that a delayed exchange holds back.
//!
//! An exchange of the type `x-delayed-message` routes such a message only when its time has come. Until then it matches
//! no queue, so the broker would return a mandatory one, and deliver it as well. Any other exchange ignores the header,
//! and there the message must stay mandatory.

use connector_api::{Fault, Message, Value};
use lapin::ExchangeKind;
use lapin::options::ExchangeDeclareOptions;
use lapin::types::{FieldTable, ShortString};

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

/// Asks the node `peer` whether an exchange is a delayed one.
pub(crate) async fn is_delayed(side: &SideConnections, peer: &str, exchange: &str) -> Result<bool, Fault> {
    let Ok(name) = ShortString::try_new(exchange) else { return Ok(false) };
    let context = format!("cannot check whether exchange {exchange:?} applies {HEADER}");
    let side = side.open(peer, false).await.map_err(|fault| fault.within(&context))?;
    let answer = declare_again(&side.link, name).await;
    side.close().await;
    answer.map_err(|error| error.into_fault().within(&context))
}

/// AMQP cannot query a type, but the broker compares it with that of a second declaration. This one cannot create the
/// exchange, because it lacks the argument `x-delayed-type`.
async fn declare_again(link: &BrokerConnection, name: ShortString) -> Result<bool, OpenError> {
    let channel = link.channel().await?;
    let options = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
    let declaring =
        channel.raw.exchange_declare(name, ExchangeKind::Custom(TYPE.into()), options, FieldTable::default());
    let Err(error) = channel.request("exchange.declare", declaring).await else { return Ok(true) };
    if refuses_access(&error) {
        // The broker knows the type, but does not let this user ask. Only the route's header is left to go by.
        return Ok(true);
    }
    has_declared_type(&error).ok_or_else(|| error.into())
}
