//! Converts bodies whose body type identifies their content: those from COM, VB6, VBScript and .NET's
//! `ActiveXMessageFormatter` (MS-MQMQ 2.2.12).

use std::borrow::Cow;

use encoding_rs::{UTF_16LE, WINDOWS_1252};

use crate::json::{Json, not_finite};
use crate::unread::{Unread, malformed, unsupported};
use crate::values::{self, Zone};
use crate::{Wanted, limits, xml};

/// The body types of a byte array: the one that COM and .NET use, and the one that BizTalk uses.
pub(crate) const BYTES: [u32; 2] = [0x1011, 0x2011];

/// The body type of a `BSTR`.
pub(crate) const STRING: u32 = 8;

enum Value<'a> {
    Null,
    Text(Cow<'a, str>),
    /// A number or boolean, written the same way in JSON and in text.
    Plain(String),
    Single(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// Returns whether the body type alone determines how to read the body. If not, the format is detected from the
/// content.
pub(crate) fn says_all(body_type: u32) -> bool {
    const DOTNET_BINARY: u32 = 0x300;
    body_type != 0 && body_type != DOTNET_BINARY && !BYTES.contains(&body_type)
}

pub(crate) fn read(body: &[u8], body_type: u32, wanted: Wanted) -> Result<Vec<u8>, Unread> {
    let value = value(body, body_type)?;
    let mut json = Json::new(limits::result_size(body.len()));
    match (wanted, value) {
        (Wanted::Text, Value::Null) => return Ok(Vec::new()),
        (Wanted::Text, Value::Text(text)) => return Ok(xml::declared_as_utf8(&text).into_owned().into()),
        (Wanted::Text, Value::Bytes(_)) => return unsupported("a byte array can't be converted to text"),
        (Wanted::Text, Value::Single(number)) if not_finite(number.into()).is_some() => {
            return Ok(not_finite(number.into()).unwrap_or_default().into());
        }
        (Wanted::Text, Value::Double(number)) if not_finite(number).is_some() => {
            return Ok(not_finite(number).unwrap_or_default().into());
        }
        (_, Value::Null) => json.raw("null")?,
        (_, Value::Text(text)) => json.string(&text)?,
        (_, Value::Plain(text)) => json.raw(&text)?,
        (_, Value::Single(number)) => json.single(number)?,
        (_, Value::Double(number)) => json.double(number)?,
        (_, Value::Bytes(bytes)) => json.base64(bytes)?,
    }
    Ok(json.into_text())
}

fn value(body: &[u8], body_type: u32) -> Result<Value<'_>, Unread> {
    Ok(match body_type {
        1 => Value::Null,
        2 => Value::Plain(i16::from_le_bytes(sized(body)?).to_string()),
        // An error code (`VT_ERROR`) is read as an integer.
        3 | 10 | 22 => Value::Plain(i32::from_le_bytes(sized(body)?).to_string()),
        4 => Value::Single(f32::from_le_bytes(sized(body)?)),
        5 => Value::Double(f64::from_le_bytes(sized(body)?)),
        6 => Value::Plain(values::currency(i64::from_le_bytes(sized(body)?))),
        7 => date(sized(body)?)?,
        STRING | 31 => utf16(body)?,
        // COM writes a boolean as two bytes, System.Messaging as one.
        11 => match body {
            [low] => Value::Plain((*low != 0).to_string()),
            body => Value::Plain((sized(body)? != [0, 0]).to_string()),
        },
        16 => Value::Plain(i8::from_le_bytes(sized(body)?).to_string()),
        17 => Value::Plain(u8::from_le_bytes(sized(body)?).to_string()),
        18 => Value::Plain(u16::from_le_bytes(sized(body)?).to_string()),
        19 | 23 => Value::Plain(u32::from_le_bytes(sized(body)?).to_string()),
        20 => Value::Plain(i64::from_le_bytes(sized(body)?).to_string()),
        21 => Value::Plain(u64::from_le_bytes(sized(body)?).to_string()),
        30 => Value::Text(WINDOWS_1252.decode_without_bom_handling(body.strip_suffix(&[0]).unwrap_or(body)).0),
        72 => Value::Text(uuid::Uuid::from_bytes_le(sized(body)?).to_string().into()),
        65 | 0x1011 | 0x2011 => Value::Bytes(body),
        68 | 69 => return unsupported("a serialized COM object can be read only by its own class"),
        number => return unsupported(format!("the body type {number} is not supported")),
    })
}

fn sized<const N: usize>(body: &[u8]) -> Result<[u8; N], Unread> {
    body.try_into().or_else(|_| malformed(format!("its type requires {N} bytes, but the body has {}", body.len())))
}

/// Converts a date. OLE dates are floating-point numbers, but System.Messaging writes .NET ticks instead; read as a
/// float, those are too small to be a plausible date.
fn date(bytes: [u8; 8]) -> Result<Value<'static>, Unread> {
    let (days, ticks) = (f64::from_le_bytes(bytes), i64::from_le_bytes(bytes));
    let text = if ticks > 0 && days < 1e-9 { values::date(ticks, Zone::Unknown) } else { values::ole_date(days) };
    match text {
        Some(text) => Ok(Value::Text(text.into())),
        None => malformed("its date is out of range"),
    }
}

/// Decodes UTF-16 text, without the trailing NUL that some programs include.
fn utf16(body: &[u8]) -> Result<Value<'_>, Unread> {
    let body = if body.len().is_multiple_of(2) { body.strip_suffix(&[0, 0]).unwrap_or(body) } else { body };
    match UTF_16LE.decode_with_bom_removal(body) {
        (text, false) => Ok(Value::Text(text)),
        _ => malformed("its text is not UTF-16"),
    }
}

/// Encodes text for COM, VB6, VBScript and `ActiveXMessageFormatter`.
pub(crate) fn write_text(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}
