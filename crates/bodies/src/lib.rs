//! Converts MSMQ message bodies between the formats of Windows programs and text or JSON.
//!
//! Pure functions over bytes: no I/O and no clock. Bodies are only parsed; the types that they name are never
//! instantiated.
//!
//! ```
//! use msmq_bodies::{OutputFormat, ReadOptions, WriteFormat, WriteOptions, decode_body, encode_body};
//!
//! let json = br#"{"OrderingScope":{"Id":7}}"#;
//! let written = encode_body(json, "application/json", &WriteOptions::new(WriteFormat::Xml))?;
//! let again = decode_body(&written.body, written.body_type, OutputFormat::Json, &ReadOptions::default())?;
//! assert_eq!(&again.body[..], br#"{"OrderingScope":{"Id":"7"}}"#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Why not the crate `nrbf`
//!
//! `nrbf` 0.2.2 builds a tree of values, which cannot represent shared objects or cycles. It rejects 23 of the 62
//! binary fixtures here, including dictionaries and tables. It also trusts the sizes that a body declares: 32 bytes
//! with a long run of nulls make it allocate until the process aborts.

mod activex;
mod charset;
mod code_page;
mod cursor;
mod decode_error;
mod encode_error;
mod formats;
mod json;
mod json_index;
mod limits;
mod lists;
mod nrbf;
mod options;
mod original_text;
mod reading;
mod schema;
mod text;
mod transcoding;
mod values;
mod wcf;
mod writing;
mod xml;

pub use charset::{Charset, CharsetError};
pub use code_page::{CodePage, UnknownCodePage};
pub use decode_error::BodyDecodeError;
pub use encode_error::BodyEncodeError;
pub use formats::{BodyFormat, DecodedBody, EncodedBody, OutputFormat};
pub use lists::{ListError, Lists};
pub use options::{JsonShape, ReadOptions, WriteFormat, WriteOptions};
pub use original_text::OriginalText;
pub use reading::decode_body;
pub use schema::{InvalidSchema, Schema, SchemaBody, SchemaMismatch};
pub use text::evidence::{is_evidently_utf8, is_evidently_utf16, is_utf8_text};
pub use transcoding::transcode;
pub use wcf::writer::*;
pub use writing::encode_body;
pub use xml::encoding::is_xml;
