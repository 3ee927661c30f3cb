//! The headers that only a pulled message has.

use connector_api::{Headers, IncomingMessage, Value};

use super::signed_headers::text;
use crate::bridge::services::stored_packet::PulledMessage;

const PULLED_FROM: &str = "msmq-pulled-from";

/// Adds where a message was pulled from, and what Windows noted about it.
pub(in crate::bridge) fn add_pulled_headers(pulled: &PulledMessage, headers: &mut Headers) {
    headers.set(PULLED_FROM, Value::Text(pulled.origin.clone()));
    headers.set("msmq-arrived", Value::Int(pulled.arrived.into()));
    headers.set("msmq-was-encrypted", Value::Bool(pulled.queued.was_encrypted));
    headers.set("msmq-windows-authenticated", Value::Bool(pulled.queued.windows_authenticated));
}

/// Returns the machine and queue that a delivery was once pulled from.
pub(in crate::bridge) fn pulled_from(incoming: &IncomingMessage) -> Option<&str> {
    text(&incoming.headers, PULLED_FROM)
}
