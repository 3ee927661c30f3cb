//! The one place that knows both message worlds: the table "AMQP form of a message" of the interface, read forwards by
//! [`to_amqp`] and backwards by [`to_msmq`]. Body, extension, label, identifiers, priority and application value come back
//! byte for byte, unless a route converts bodies.

mod carried;
mod conversion;
pub mod frameworks;
mod signed_headers;
mod to_amqp;
mod to_msmq;

pub(super) use conversion::{Conversion, for_windows};
pub(super) use signed_headers::why_invalidated;
pub use to_amqp::{Contents, Found, Resealed, Untranslatable, to_amqp};
pub(super) use to_amqp::{Stay, forwarded, time_left};
pub use to_msmq::{Circumstances, LeadsTo, Translated, Unsendable, encode, to_msmq};
