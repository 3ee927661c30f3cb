//! The headers that only a pulled message has.

use connector_api::{Headers, Value};

use crate::bridge::services::stored_packet::PulledMessage;

/// Adds where a message was pulled from, and what Windows noted about it.
pub(in crate::bridge) fn add_pulled_headers(pulled: &PulledMessage, headers: &mut Headers) {
    headers.set("msmq-pulled-from", Value::Text(pulled.origin.clone()));
    headers.set("msmq-arrived", Value::Int(pulled.arrived.into()));
    headers.set("msmq-was-encrypted", Value::Bool(pulled.queued.was_encrypted));
    headers.set("msmq-windows-authenticated", Value::Bool(pulled.queued.windows_authenticated));
}
