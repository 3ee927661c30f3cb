//! Carries a time limit through a broker in a header, where the broker does not enforce it.

use std::sync::atomic::Ordering;

use connector_api::{Headers, IncomingMessage, Value};
use msmq::wire::{AckRequest, UserHeader, UserMessage};

use super::ids::message_id;
use crate::bridge::routes::RouteEntry;
use crate::config::Expiry;

/// The last second in which a message may be received, since 1970 (UTC) by the bridge's clock.
const HEADER: &str = "msmq-deadline";

/// The milliseconds that every broker's own field holds: 49 days.
const LONGEST_EXPIRATION: u64 = 0xFFFF_FFFF;

/// Adds the header if it is needed, and returns the expiration for the broker. `left` is the remaining time in
/// milliseconds, and `arrived` is when the bridge got the message.
pub(super) fn publish(
    message: &UserMessage,
    route: &RouteEntry,
    arrived: u64,
    left: u64,
    headers: &mut Headers,
) -> Option<u64> {
    // The sender is told that the message was received, and nobody would learn that the broker has discarded it.
    let must_stay = route.config.from.expiry == Expiry::Guarded
        && asks_for_outcome(message)
        && !route.keeps_expired.load(Ordering::Relaxed);
    if must_stay || left > LONGEST_EXPIRATION {
        // The limit runs from the arrival, or earlier if the message was then older than the clocks can differ.
        let start = arrived.min(u64::from(message.user.sent_time).saturating_add(route.clock_skew.as_secs()));
        let deadline = start.saturating_add(message.user.time_to_be_received.into());
        headers.set(HEADER, Value::Int(i64::try_from(deadline).unwrap_or(i64::MAX)));
    }
    (!must_stay).then_some(left)
}

fn asks_for_outcome(message: &UserMessage) -> bool {
    let receipts = message.properties.ack_request;
    message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL)
        || receipts.asks(AckRequest::POSITIVE_READ)
        || receipts.asks(AckRequest::NEGATIVE_READ)
}

/// Shortens the time to be received of a message for Windows to the deadline of its delivery.
pub(super) fn restore(incoming: &IncomingMessage, user: &mut UserHeader) {
    let Some(deadline) = deadline_of(incoming) else { return };
    if deadline < user.sent_time {
        // With its first sent time it expires on the bridge, which keeps it, and a replay has its whole time limit.
        let sent = incoming.timestamp.and_then(|sent| u32::try_from(sent).ok());
        user.sent_time = sent.map_or(deadline, |sent| sent.min(deadline));
    }
    user.time_to_be_received = user.time_to_be_received.min(deadline - user.sent_time);
}

/// The header counts only where an expiration would have survived too. A dead letter has lost that, and so have a reply
/// with the headers of its request, and a failed message whose headers a framework has turned into text.
fn deadline_of(incoming: &IncomingMessage) -> Option<u32> {
    let Value::Int(deadline) = incoming.headers.get(HEADER)? else { return None };
    let is_dead_letter = ["x-death", "x-opt-deaths"].iter().any(|name| incoming.headers.get(name).is_some());
    u32::try_from(*deadline).ok().filter(|_| !is_dead_letter && message_id(incoming).is_some())
}
