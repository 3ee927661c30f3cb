//! The headers that only a pulled message has.

use connector_api::{Headers, IncomingMessage, Value};
use msmq::wire::{QueuePath, SystemQueue};

use super::decrypted::WAS_ENCRYPTED;
use super::signed_headers::text;
use crate::bridge::services::stored_packet::PulledMessage;
use crate::config::main_file::machines::split_origin;

const PULLED_FROM: &str = "msmq-pulled-from";

/// Adds where a message was pulled from, and what Windows noted about it.
pub(in crate::bridge) fn add_pulled_headers(pulled: &PulledMessage, headers: &mut Headers) {
    headers.set(PULLED_FROM, Value::Text(pulled.origin.clone()));
    headers.set("msmq-arrived", Value::Int(pulled.arrived.into()));
    headers.set(WAS_ENCRYPTED, Value::Bool(pulled.queued.was_encrypted));
    headers.set("msmq-windows-authenticated", Value::Bool(pulled.queued.windows_authenticated));
}

/// Returns the machine and queue that a delivery was once pulled from.
pub(in crate::bridge) fn pulled_from(incoming: &IncomingMessage) -> Option<&str> {
    text(&incoming.headers, PULLED_FROM)
}

/// Returns whether a delivery was pulled from a dead-letter queue. Its class is then the reason for its failure.
pub(super) fn is_pulled_dead_letter(incoming: &IncomingMessage) -> bool {
    let queue = pulled_from(incoming).and_then(split_origin).map(|(_, queue)| queue);
    matches!(queue, Some(QueuePath::System(SystemQueue::DeadLetter | SystemQueue::TransactionalDeadLetter)))
}
