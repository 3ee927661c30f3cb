//! Decodes the text records of binary XML (MC-NBFX 2.2.3).
//!
//! Dates and durations use the XML Schema formats, as .NET and the specification's examples do, although its prose
//! differs.

use std::borrow::Cow;
use std::fmt::{Display, UpperExp};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use encoding_rs::UTF_16LE;
use uuid::Uuid;

use super::dictionary::Dictionary;
use crate::cursor::{Cursor, utf8};
use crate::decode_error::{BodyDecodeError, malformed};
use crate::values::{self, UtcOffset};

pub(super) const FLOAT: u8 = 0x90;

/// Reads the text of a record whose type byte has been read.
pub(super) fn read<'a>(
    record: u8,
    cursor: &mut Cursor<'a>,
    dictionary: &Dictionary<'a>,
) -> Result<Cow<'a, str>, BodyDecodeError> {
    Ok(match record {
        0x80 => "0".into(),
        0x82 => "1".into(),
        0x84 => "false".into(),
        0x86 => "true".into(),
        0x88 => i8::from_le_bytes(cursor.array()?).to_string().into(),
        0x8a => i16::from_le_bytes(cursor.array()?).to_string().into(),
        0x8c => cursor.int()?.to_string().into(),
        0x8e => i64::from_le_bytes(cursor.array()?).to_string().into(),
        FLOAT => single_or_double(f32::from_le_bytes(cursor.array()?)).into(),
        0x92 => float(f64::from_le_bytes(cursor.array()?)).into(),
        0x94 => decimal(cursor)?.into(),
        0x96 => date(u64::from_le_bytes(cursor.array()?))?.into(),
        0x98 | 0x9a | 0x9c => utf8(sized(record - 0x98, cursor)?)?.into(),
        0x9e | 0xa0 | 0xa2 => BASE64_STANDARD.encode(sized(record - 0x9e, cursor)?).into(),
        0xa8 => "".into(),
        0xaa => dictionary.string(cursor)?.into(),
        0xac => Uuid::from_bytes_le(cursor.array()?).urn().to_string().into(),
        0xae => values::duration(i64::from_le_bytes(cursor.array()?)).into(),
        0xb0 => Uuid::from_bytes_le(cursor.array()?).to_string().into(),
        0xb2 => u64::from_le_bytes(cursor.array()?).to_string().into(),
        0xb4 => (cursor.byte()? != 0).to_string().into(),
        0xb6 | 0xb8 | 0xba => match UTF_16LE.decode_without_bom_handling(sized(record - 0xb6, cursor)?) {
            (text, false) => text,
            _ => return malformed("a string in its binary XML is not UTF-16"),
        },
        0xbc => [prefix(cursor.byte()?)?, ":", dictionary.string(cursor)?].concat().into(),
        _ => return malformed(format!("its binary XML has an unexpected record of type {record:#04x}")),
    })
}

/// Reads a [`FLOAT`] record whose value is known to be a `float`, which needs fewer digits.
pub(super) fn single(cursor: &mut Cursor) -> Result<String, BodyDecodeError> {
    Ok(float(f32::from_le_bytes(cursor.array()?)))
}

/// Reads a [`FLOAT`] record with the digits of a `double`, which are exact for both types.
pub(super) fn wide(cursor: &mut Cursor) -> Result<String, BodyDecodeError> {
    Ok(float(f64::from(f32::from_le_bytes(cursor.array()?))))
}

/// Returns the one-letter prefix at this position in the alphabet.
pub(super) fn prefix(number: u8) -> Result<&'static str, BodyDecodeError> {
    let number = usize::from(number);
    "abcdefghijklmnopqrstuvwxyz"
        .get(number..=number)
        .map_or_else(|| malformed("its binary XML has a prefix beyond z"), Ok)
}

/// Reads length-prefixed bytes. Three consecutive record types have lengths of one, two and four bytes; `offset` counts
/// from the first type.
fn sized<'a>(offset: u8, cursor: &mut Cursor<'a>) -> Result<&'a [u8], BodyDecodeError> {
    let length = match offset {
        0 => cursor.byte()?.into(),
        2 => u16::from_le_bytes(cursor.array()?).into(),
        _ => cursor.count()?,
    };
    cursor.take(length as usize)
}

/// Formats a [`FLOAT`] record, which .NET also writes for a `double` if no bits are lost. The digits of the `double` are
/// right for both types, but would turn the `float` 0.1 into 0.10000000149011612. So the `float` wins where it is a
/// decimal number within its precision and the `double` is not.
fn single_or_double(single: f32) -> String {
    let digits = |text: &str| {
        let mantissa = text.split('E').next().unwrap_or_default();
        mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count()
    };
    let double = float(f64::from(single));
    if digits(&double) <= f64::DIGITS as usize {
        return double;
    }
    Some(float(single)).filter(|single| digits(single) <= f32::DIGITS as usize).unwrap_or(double)
}

fn float(number: impl Into<f64> + Copy + Display + UpperExp) -> String {
    match number.into() {
        f64::INFINITY => "INF".to_owned(),
        f64::NEG_INFINITY => "-INF".to_owned(),
        wide if wide.abs() >= 1e15 => format!("{number:E}").replace('E', "E+"),
        wide if wide != 0.0 && wide.abs() < 1e-5 => format!("{number:E}"),
        _ => number.to_string(),
    }
}

/// Reads a `DECIMAL` (MS-OAUT 2.2.26).
fn decimal(cursor: &mut Cursor) -> Result<String, BodyDecodeError> {
    let [_, _, scale, sign] = cursor.array()?;
    let (high, low) = (u32::from_le_bytes(cursor.array()?), u64::from_le_bytes(cursor.array()?));
    if scale > 28 {
        return malformed("a decimal in its binary XML has more than 28 fractional digits");
    }
    Ok(values::decimal(u128::from(high) << 64 | u128::from(low), sign != 0, scale.into()))
}

fn date(bits: u64) -> Result<String, BodyDecodeError> {
    let ticks = (bits << 2 >> 2).cast_signed();
    let date = match bits >> 62 {
        0 => values::date(ticks, UtcOffset::Unknown),
        1 => values::date(ticks, UtcOffset::Utc),
        // The sender has converted a local time to UTC. Before the year 1, the 62 bits are negative.
        _ => values::instant(ticks << 2 >> 2).or_else(|| values::instant(ticks)),
    };
    date.map_or_else(|| malformed("a date in its binary XML is out of range"), Ok)
}
