//! Encodes and decodes packets (MS-MQQB 2.2, MS-MQMQ 2.2.18 to 2.2.20).
//!
//! A [`FrameSplitter`] only finds packet boundaries; [`Packet::decode`] parses the content. Variable-length fields are
//! slices of the frame, so decoding copies no body. Padding and reserved bytes are preserved, so encoding a decoded
//! packet reproduces its bytes.

mod class;
mod error;
mod frame;
mod guid;
mod header;
mod header_scan;
mod internal;
mod names;
mod order;
mod packet;
mod padding;
mod ping;
#[cfg(feature = "remote")]
pub(crate) mod queue_form;
mod reader;
mod sid;
mod undecodable;
mod user_message;
mod wide;
mod writer;

#[cfg(test)]
mod tests;

pub use class::MessageClass;
pub use error::{Malformed, MalformedReason};
pub use frame::{Frame, FrameSplitter, MAX_PACKET_SIZE};
pub use guid::{Guid, MessageId, NotAMessageId};
pub use header::{
    AckRequest, AddressList, BaseHeader, DebugHeader, DirectField, ListElement, ListName, MessageProperties,
    MultiQueueHeader, MultiQueueSignature, QueueField, SecurityHeader, SecurityItem, SenderId, SessionHeader,
    SoapHeader, SoapSection, TransactionHeader, TxSequenceId, UserHeader,
};
pub use internal::{ConnectionParameters, EstablishConnection, InternalHeader, OperatingSystem, SessionAck};
pub use names::{DirectName, FormatName, FormatNameError, Protocol, QueuePath, QueueSuffix, SystemQueue};
pub use order::{FinalAckBody, OrderAckBody};
pub use packet::{Packet, UserKind};
pub use padding::Padding;
pub use ping::Ping;
pub use sid::{NotASid, Sid};
pub use undecodable::UndecodableMessage;
pub use user_message::{DeliveryMode, PiggyBackedSession, UserMessage, append_session_header};
pub use wide::WideText;
