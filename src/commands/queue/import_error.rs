//! The errors of reading a file for `queue import`.

use std::io;

use super::export_file::VERSION;
use super::packet_file::MAX_MIB;
use crate::admin::queues::record::RecordError;
use crate::admin::socket::MAX_LINE;

/// Why a file can't be imported. The messages are worded to follow the file's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum ImportFileError {
    #[error("can't be read: {0}")]
    Read(#[from] io::Error),
    #[error("can't be read again: {0}")]
    Rewind(#[source] io::Error),
    #[error("is not a file of mqbridge queue export, of MSMQ packets, or of messages from RabbitMQ in JSON")]
    UnknownFormat,
    #[error("has format version {0}; this mqbridge reads version {VERSION}")]
    Version(u32),
    #[error("is truncated after line {line}: the checksum line is missing")]
    NoTrailer { line: u64 },
    #[error("is damaged: line {line} {source}")]
    Record { line: u64, source: RecordError },
    #[error("is damaged: its content does not match the checksum line")]
    Checksum,
    #[error("is damaged: data follows the checksum line")]
    TrailingData,
    #[error("is damaged: a line is longer than the limit of {} GiB", MAX_LINE >> 30)]
    LineTooLong,
    #[error("was truncated while it was being read")]
    Shrunk,
    #[error("is UTF-16 text; save an export as UTF-8, and packets byte for byte")]
    Utf16,
    #[error(transparent)]
    NotText(#[from] crate::text::NotText),
    #[error("is larger than {MAX_MIB} MiB; save fewer messages in each file")]
    TooLarge,
    #[error("is not a list of messages from RabbitMQ: {0}")]
    NotAList(#[source] serde_json::Error),
    #[error("is damaged: message {number} is not a complete MSMQ message ({reason})")]
    Packet { number: usize, reason: String },
}
