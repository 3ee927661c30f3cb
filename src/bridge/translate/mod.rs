//! Translates between MSMQ and AMQP messages; no other module knows both forms. [`to_amqp`] implements the manual's
//! table "AMQP form of a message", and [`to_msmq`] its inverse. Body, extension, label, identifiers, priority and
//! application value survive a round trip byte for byte, unless a route converts bodies.

mod addressing;
mod body_type;
mod carried;
mod conversion;
mod deadline;
mod decrypted;
pub(crate) mod frameworks;
mod ids;
mod journal_copy;
mod pulled;
mod reply;
mod signed_headers;
mod to_amqp;
mod to_msmq;
mod windows_body;

pub(super) use self::addressing::{ReplyAddress, without_copied_response_queue};
pub(super) use self::body_type::BODY_UNREAD;
pub(super) use self::conversion::ConversionResult;
pub(super) use self::decrypted::{has_copied_mark, is_marked_decrypted, mark_decrypted};
pub(super) use self::ids::{is_correlated_by_own_id, is_signed};
pub(super) use self::journal_copy::{JournalCopy, resent};
pub(super) use self::pulled::{add_pulled_headers, pulled_from};
pub(super) use self::reply::address_reply;
pub(super) use self::signed_headers::{Invalidation, why_invalidated};
pub(super) use self::to_amqp::{
    DestinationText, QueueTime, example_to_amqp, forwarded, routing_key_of, sender_id, time_left,
};
pub(crate) use self::to_amqp::{ForwardedBody, ProcessedBody, Untranslatable};
pub(super) use self::to_msmq::security_header::check_mode;
#[cfg(test)]
pub(super) use self::to_msmq::with_endpoints;
pub(crate) use self::to_msmq::{ReplyQueueLookup, Translated, TranslationContext, Unsendable, encode};
pub(super) use self::to_msmq::{make_transactional, returned};
pub(super) use self::windows_body::for_windows;
