//! .NET Message Framing (MC-NMF 2.2), in the two modes that MSMQ carries.

use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, malformed, unsupported};

/// The version 1.0 record, followed by the type byte of the mode record.
pub(super) const START: [u8; 4] = [0, 1, 0, 1];
pub(super) const VIA: u8 = 2;
pub(super) const KNOWN_ENCODING: u8 = 3;
const EXTENSIBLE_ENCODING: u8 = 4;
pub(super) const SIZED_ENVELOPE: u8 = 6;
pub(super) const END: u8 = 7;
pub(super) const PREAMBLE_END: u8 = 12;

pub(crate) fn is_frame(body: &[u8]) -> bool {
    matches!(body.strip_prefix(&START), Some([1..=4, VIA, ..]))
}

#[derive(Clone, Copy)]
pub(super) enum Encoding {
    Text,
    /// MC-NBFS.
    Binary,
    /// MC-NBFSE: each envelope is preceded by a string table.
    BinarySession,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FramingMode {
    /// Everything after the preamble is one envelope.
    SingletonSized,
    /// A session: each envelope has its own record.
    Simplex,
}

pub(super) struct Frame<'a> {
    cursor: Cursor<'a>,
    mode: FramingMode,
    pub(super) encoding: Encoding,
}

impl<'a> Frame<'a> {
    /// Reads the preamble of a body for which [`is_frame`] is true.
    pub(super) fn read(body: &'a [u8]) -> Result<Self, BodyDecodeError> {
        let mut cursor = Cursor { body, at: START.len() };
        let mode = match cursor.array()? {
            [3, VIA] => FramingMode::Simplex,
            [4, VIA] => FramingMode::SingletonSized,
            [mode, _] => return unsupported(format!("its WCF frame has mode {mode}, which MSMQ does not use")),
        };
        cursor.text_bytes()?;
        let encoding = encoding(&mut cursor)?;
        if mode == FramingMode::Simplex && cursor.peek() == Some(PREAMBLE_END) {
            cursor.byte()?;
        }
        Ok(Self { cursor, mode, encoding })
    }

    pub(super) fn is_session(&self) -> bool {
        self.mode == FramingMode::Simplex
    }

    pub(super) fn next_envelope(&mut self) -> Result<Option<&'a [u8]>, BodyDecodeError> {
        if self.mode == FramingMode::SingletonSized {
            let rest = self.cursor.take(self.cursor.body.len() - self.cursor.at)?;
            return Ok(Some(rest).filter(|rest| !rest.is_empty()));
        }
        match self.cursor.byte()? {
            SIZED_ENVELOPE => self.cursor.text_bytes().map(Some),
            END if self.cursor.peek().is_none() => Ok(None),
            record => malformed(format!("its WCF frame has an unexpected record of type {record}")),
        }
    }
}

fn encoding(cursor: &mut Cursor) -> Result<Encoding, BodyDecodeError> {
    match cursor.byte()? {
        KNOWN_ENCODING => match cursor.byte()? {
            0..=5 => Ok(Encoding::Text),
            6 => unsupported("its WCF encoding is MTOM, which is not supported"),
            7 => Ok(Encoding::Binary),
            8 => Ok(Encoding::BinarySession),
            number => unsupported(format!("its WCF encoding {number} is unknown")),
        },
        EXTENSIBLE_ENCODING => match cursor.text()?.split(';').next().unwrap_or_default().trim() {
            "text/xml" | "application/xml" | "application/soap+xml" => Ok(Encoding::Text),
            "application/soap+msbin1" => Ok(Encoding::Binary),
            "application/soap+msbinsession1" => Ok(Encoding::BinarySession),
            _ => unsupported("its WCF encoding is compressed or custom, which is not supported"),
        },
        _ => malformed("its WCF frame names no encoding"),
    }
}
