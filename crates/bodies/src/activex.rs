//! Converts bodies whose body type identifies their content: those from COM, VB6, VBScript and .NET's
//! `ActiveXMessageFormatter` (MS-MQMQ 2.2.12).

use std::borrow::Cow;

use crate::decode_error::{BodyDecodeError, malformed, unsupported};
use crate::json::{JsonWriter, not_finite};
use crate::values::{self, UtcOffset};
use crate::{Charset, CodePage, OutputFormat, limits, text, xml};

/// The body types of a byte array: the one that COM and .NET use, and the one that BizTalk uses.
pub(crate) const BYTES: [u32; 2] = [0x1011, 0x2011];

/// The body type of a `BSTR`.
pub(crate) const STRING: u32 = 8;

/// The body type of 8-bit text (`VT_LPSTR`).
pub(crate) const ANSI_STRING: u32 = 30;

/// The body type of UTF-16 text from C and System.Messaging (`VT_LPWSTR`).
pub(crate) const WIDE_STRING: u32 = 31;

/// The body type that `BinaryMessageFormatter` sets.
pub(crate) const DOTNET_BINARY: u32 = 0x300;

enum VariantValue<'a> {
    Null,
    String(text::Decoded<'a>),
    /// A date or a GUID, which is a string in JSON.
    Text(String),
    /// A number or boolean, written the same way in JSON and in text.
    Plain(String),
    Single(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

/// Returns whether the body type alone determines how to read the body. If not, the format is detected from the
/// content.
pub(crate) fn is_self_describing(body_type: u32) -> bool {
    body_type != 0 && body_type != DOTNET_BINARY && !BYTES.contains(&body_type)
}

/// Returns the converted body, and the original charset if it is a string that stays text.
pub(crate) fn read(
    body: &[u8],
    body_type: u32,
    wanted: OutputFormat,
    code_page: Option<CodePage>,
) -> Result<(Vec<u8>, Option<Charset>), BodyDecodeError> {
    let value = value(body, body_type, code_page)?;
    let charset = match &value {
        VariantValue::String(decoded) if wanted == OutputFormat::Text => Some(decoded.charset),
        _ => None,
    };
    Ok((convert(value, wanted, body.len())?, charset))
}

fn convert(value: VariantValue, wanted: OutputFormat, size: usize) -> Result<Vec<u8>, BodyDecodeError> {
    let mut json = JsonWriter::new(limits::result_size(size));
    match (wanted, value) {
        (OutputFormat::Text, VariantValue::Null) => return Ok(Vec::new()),
        (OutputFormat::Text, VariantValue::Text(text)) => return Ok(text.into()),
        (OutputFormat::Text, VariantValue::String(text::Decoded { text, .. })) => {
            return Ok(match xml::declared_as_utf8(&text) {
                Cow::Owned(redeclared) => redeclared.into(),
                Cow::Borrowed(_) => text.into_owned().into(),
            });
        }
        (OutputFormat::Text, VariantValue::Bytes(_)) => return unsupported("a byte array can't be converted to text"),
        (OutputFormat::Text, VariantValue::Single(number)) if not_finite(number.into()).is_some() => {
            return Ok(not_finite(number.into()).unwrap_or_default().into());
        }
        (OutputFormat::Text, VariantValue::Double(number)) if not_finite(number).is_some() => {
            return Ok(not_finite(number).unwrap_or_default().into());
        }
        (_, VariantValue::Null) => json.raw("null")?,
        (_, VariantValue::String(decoded)) => json.string(&decoded.text)?,
        (_, VariantValue::Text(text)) => json.string(&text)?,
        (_, VariantValue::Plain(text)) => json.raw(&text)?,
        (_, VariantValue::Single(number)) => json.single(number)?,
        (_, VariantValue::Double(number)) => json.double(number)?,
        (_, VariantValue::Bytes(bytes)) => json.base64(bytes)?,
    }
    Ok(json.into_text())
}

fn value(body: &[u8], body_type: u32, code_page: Option<CodePage>) -> Result<VariantValue<'_>, BodyDecodeError> {
    Ok(match body_type {
        1 => VariantValue::Null,
        2 => VariantValue::Plain(i16::from_le_bytes(sized(body)?).to_string()),
        // An error code (`VT_ERROR`) is read as an integer.
        3 | 10 | 22 => VariantValue::Plain(i32::from_le_bytes(sized(body)?).to_string()),
        4 => VariantValue::Single(f32::from_le_bytes(sized(body)?)),
        5 => VariantValue::Double(f64::from_le_bytes(sized(body)?)),
        6 => VariantValue::Plain(values::currency(i64::from_le_bytes(sized(body)?))),
        7 => date(sized(body)?)?,
        STRING | WIDE_STRING => VariantValue::String(text::decode_wide(body, code_page)?),
        // COM writes a boolean as two bytes, System.Messaging as one.
        11 => match body {
            [low] => VariantValue::Plain((*low != 0).to_string()),
            body => VariantValue::Plain((sized(body)? != [0, 0]).to_string()),
        },
        16 => VariantValue::Plain(i8::from_le_bytes(sized(body)?).to_string()),
        17 => VariantValue::Plain(u8::from_le_bytes(sized(body)?).to_string()),
        18 => VariantValue::Plain(u16::from_le_bytes(sized(body)?).to_string()),
        19 | 23 => VariantValue::Plain(u32::from_le_bytes(sized(body)?).to_string()),
        20 => VariantValue::Plain(i64::from_le_bytes(sized(body)?).to_string()),
        21 => VariantValue::Plain(u64::from_le_bytes(sized(body)?).to_string()),
        ANSI_STRING => VariantValue::String(text::decode_ansi(body, code_page)?),
        72 => VariantValue::Text(uuid::Uuid::from_bytes_le(sized(body)?).to_string()),
        65 | 0x1011 | 0x2011 => VariantValue::Bytes(body),
        68 | 69 => return unsupported("a serialized COM object can be read only by its own class"),
        number => return unsupported(format!("the body type {number} is not supported")),
    })
}

fn sized<const N: usize>(body: &[u8]) -> Result<[u8; N], BodyDecodeError> {
    body.try_into().or_else(|_| malformed(format!("its type requires {N} bytes, but the body has {}", body.len())))
}

/// Converts a date. OLE dates are floating-point numbers, but System.Messaging writes .NET ticks instead; read as a
/// float, those are too small to be a plausible date.
fn date(bytes: [u8; 8]) -> Result<VariantValue<'static>, BodyDecodeError> {
    let (days, ticks) = (f64::from_le_bytes(bytes), i64::from_le_bytes(bytes));
    let text = if ticks > 0 && days < 1e-9 { values::date(ticks, UtcOffset::Unknown) } else { values::ole_date(days) };
    match text {
        Some(text) => Ok(VariantValue::Text(text)),
        None => malformed("its date is out of range"),
    }
}

/// Encodes text for COM, VB6, VBScript and `ActiveXMessageFormatter`.
pub(crate) fn write_text(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}
