//! Gives a reply from MSMQ the address and correlation id that its AMQP requester expects.

use connector_api::{Message, Value};

use super::ids::CORRELATION_ID;
use crate::config::{AmqpTarget, Brokers};
use crate::store::Requester;

/// Why a message on a route with `{reply_to}` has no address.
#[derive(Debug, thiserror::Error)]
pub(in crate::bridge) enum UnmatchedReply {
    #[error("it has no correlation id; the service must set it to the id or the correlation id of the request")]
    Uncorrelated,
    #[error(
        "its correlation id {0} matches no request; the request was forgotten (to.reply_timeout, too many requests, a \
         restored store), or another bridge sent it"
    )]
    Unknown(String),
    #[error("its request had no reply-to in the broker, or several clients have used its correlation id")]
    NoAddress,
    #[error("its request came from connector {0}, whose reply-to means nothing on this route's broker")]
    OtherBroker(String),
}

/// Addresses `reply`, a message of a route to `target`. `requester` is that of the request that it correlates with.
pub(in crate::bridge) fn address_reply(
    reply: &mut Message,
    target: &AmqpTarget,
    requester: Option<Requester>,
    brokers: &Brokers,
) -> Result<(), UnmatchedReply> {
    let is_by_reply_to = target.routing_key.is_reply_to();
    let Some(Requester { reply_to, correlation_id, id_type, connector }) = requester else {
        if is_by_reply_to {
            return Err(reply.correlation_id.take().map_or(UnmatchedReply::Uncorrelated, UnmatchedReply::Unknown));
        }
        return Ok(());
    };
    if is_by_reply_to {
        let reply_to = reply_to.ok_or(UnmatchedReply::NoAddress)?;
        if let Some(other) = connector.filter(|connector| !brokers.is_same(connector, &target.connector)) {
            return Err(UnmatchedReply::OtherBroker(other));
        }
        reply.address.routing_key = target.key_for_reply(&reply_to);
    }
    let replaced = std::mem::replace(&mut reply.correlation_id, correlation_id);
    if let Some(native) = replaced.filter(|_| reply.headers.get(CORRELATION_ID).is_none()) {
        reply.headers.set(CORRELATION_ID, Value::Text(native));
    }
    if let Some(id_type) = id_type.filter(|_| target.has_typed_ids()) {
        reply.headers.set(Requester::ID_TYPE_HEADER, Value::Text(id_type.name().to_owned()));
    }
    Ok(())
}
