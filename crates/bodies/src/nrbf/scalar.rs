//! Single values: primitives, and the classes that stand for one value, such as `Guid` and `SqlMoney`.

use std::borrow::Cow;

use super::class::Member;
use super::graph::{ObjectGraph, Value, integer, length};
use super::primitive::{Primitive, signed, unsigned};
use super::record::ValueEncoding;
use crate::JsonShape;
use crate::cursor::utf8;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::json::JsonWriter;
use crate::values::{self, UtcOffset};

const TICKS_PER_DAY: i64 = 864_000_000_000;

pub(super) enum Scalar<'a> {
    Null,
    Boolean(bool),
    Integer(i128),
    Single(f32),
    Double(f64),
    /// A number in the syntax of JSON.
    Decimal(Cow<'a, str>),
    Text(Cow<'a, str>),
    Bytes(&'a [u8]),
}

impl<'a> Scalar<'a> {
    /// Returns the value if it is a single one; `None` for a collection, or an object with members.
    pub(super) fn of(graph: &ObjectGraph<'a>, value: Value<'a>) -> Result<Option<Self>, BodyDecodeError> {
        match value {
            Value::Null => Ok(Some(Self::Null)),
            Value::Text(text) => Ok(Some(Self::Text(text.into()))),
            Value::Primitive(primitive, bytes) => Self::primitive(primitive, bytes).map(Some),
            Value::Object(object) => match graph.class(object) {
                Some(class) => class.scalar.map_or(Ok(None), |scalar| scalar.read(graph, object)),
                None => Ok(bytes(graph, Some(value))?.map(Self::Bytes)),
            },
        }
    }

    pub(super) fn primitive(primitive: Primitive, bytes: &'a [u8]) -> Result<Self, BodyDecodeError> {
        let bits = unsigned(bytes);
        Ok(match primitive {
            Primitive::Boolean => Self::Boolean(bits != 0),
            Primitive::Char => Self::Text(utf8(bytes)?.into()),
            Primitive::Decimal => match utf8(bytes)? {
                text if values::is_json_number(text) => Self::Decimal(text.into()),
                _ => return malformed("a decimal in the .NET binary data is not a number"),
            },
            Primitive::Double => Self::Double(f64::from_bits(bits)),
            Primitive::Single => Self::Single(f32::from_bits(bits as u32)),
            Primitive::Byte | Primitive::UInt16 | Primitive::UInt32 | Primitive::UInt64 => Self::Integer(bits.into()),
            Primitive::SByte | Primitive::Int16 | Primitive::Int32 | Primitive::Int64 => {
                Self::Integer(signed(bytes).into())
            }
            Primitive::TimeSpan => Self::Text(values::time_span(signed(bytes)).into()),
            Primitive::DateTime => return date_with_kind(bits),
        })
    }

    pub(super) fn write(&self, json: &mut JsonWriter) -> Result<(), BodyDecodeError> {
        match self {
            Self::Null => json.raw("null"),
            Self::Boolean(value) => json.raw(if *value { "true" } else { "false" }),
            Self::Integer(number) => json.number(*number),
            Self::Single(number) => json.single(*number),
            Self::Double(number) => json.double(*number),
            Self::Decimal(number) => json.raw(number),
            Self::Text(text) => json.string(text),
            Self::Bytes(bytes) => json.base64(bytes),
        }
    }
}

/// A class whose instances are written as one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScalarClass {
    /// A boxed primitive or an enumeration.
    Boxed,
    Decimal,
    DateTime,
    DateTimeOffset,
    TimeSpan,
    Guid,
    Uri,
    /// `DBNull` and other singletons (`UnitySerializationHolder`).
    Unity,
    StringBuilder,
    MemoryStream,
    Version,
    BigInteger,
    SqlBoolean,
    /// A number or a string, with a flag for null.
    SqlValue,
    SqlMoney,
    SqlDecimal,
    SqlDateTime,
    SqlGuid,
    SqlBinary,
}

impl ScalarClass {
    pub(super) fn of(name: &str, members: &[Member], shape: JsonShape) -> Option<Self> {
        let name = name.strip_prefix("System.").unwrap_or_default();
        let only = if let [only] = members { only.written } else { "" };
        let is_literal = shape == JsonShape::Literal;
        Some(match name {
            "Data.SqlTypes.SqlBoolean" => Self::SqlBoolean,
            _ if only == "value__" => Self::Boxed,
            // The literal shape also unwraps other classes whose only field has this name.
            _ if only == "m_value" && (is_literal || !(name.is_empty() || name.contains('.'))) => Self::Boxed,
            "IntPtr" | "UIntPtr" => Self::Boxed,
            "Decimal" => Self::Decimal,
            "DateTime" => Self::DateTime,
            "DateTimeOffset" => Self::DateTimeOffset,
            "TimeSpan" => Self::TimeSpan,
            "Guid" => Self::Guid,
            "Uri" => Self::Uri,
            "UnitySerializationHolder" => Self::Unity,
            _ if is_literal => return None,
            "Text.StringBuilder" => Self::StringBuilder,
            "IO.MemoryStream" => Self::MemoryStream,
            "Version" => Self::Version,
            "Numerics.BigInteger" => Self::BigInteger,
            _ => match name.strip_prefix("Data.SqlTypes.Sql")? {
                "Byte" | "Int16" | "Int32" | "Int64" | "Single" | "Double" | "String" => Self::SqlValue,
                "Money" => Self::SqlMoney,
                "Decimal" => Self::SqlDecimal,
                "DateTime" => Self::SqlDateTime,
                "Guid" => Self::SqlGuid,
                "Binary" => Self::SqlBinary,
                _ => return None,
            },
        })
    }

    /// Returns the value of an instance; `None` if it lacks the expected members.
    pub(super) fn read<'a>(
        self,
        graph: &ObjectGraph<'a>,
        object: usize,
    ) -> Result<Option<Scalar<'a>>, BodyDecodeError> {
        let text = |text: String| Scalar::Text(text.into());
        Ok(match self {
            Self::Boxed => match graph.pick(object, ["value__", "value"])? {
                [Some(value), _] | [_, Some(value)] => return primitive(value),
                _ => None,
            },
            Self::Decimal => return decimal(graph.pick(object, ["flags", "hi", "mid", "lo"])?.map(integer)),
            Self::DateTime => match graph.pick(object, ["dateData", "ticks"])? {
                [Some(Value::Primitive(Primitive::UInt64, bits)), _] => Some(date_with_kind(unsigned(bits))?),
                [_, Some(Value::Primitive(Primitive::Int64, ticks))] => Some(date(signed(ticks), UtcOffset::Unknown)?),
                _ => None,
            },
            Self::DateTimeOffset => {
                let [utc, offset] = graph.pick(object, ["DateTime", "OffsetMinutes"])?;
                let minutes = integer(offset).and_then(|minutes| i16::try_from(minutes).ok());
                let (Some(Value::Primitive(Primitive::DateTime, utc)), Some(minutes)) = (utc, minutes) else {
                    return Ok(None);
                };
                Some(date(ticks(unsigned(utc)), UtcOffset::Minutes(minutes))?)
            }
            Self::TimeSpan => integer(graph.pick(object, ["ticks"])?[0]).map(values::time_span).map(text),
            Self::Guid => {
                let parts = graph.pick(object, ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k"])?.map(integer);
                let [a, b, c, rest @ ..] = parts.map(|part| part.unwrap_or_default().cast_unsigned());
                let guid = uuid::Uuid::from_fields(a as u32, b as u16, c as u16, &rest.map(|part| part as u8));
                (!parts.contains(&None)).then(|| text(guid.to_string()))
            }
            Self::Uri => match graph.pick(object, ["AbsoluteUri", "RelativeUri"])? {
                [Some(Value::Text("")), Some(Value::Text(uri))] | [Some(Value::Text(uri)), _] => {
                    Some(Scalar::Text(uri.into()))
                }
                _ => None,
            },
            Self::Unity => {
                const NULL: i64 = 2;
                (graph.pick(object, ["UnityType"])?.map(integer) == [Some(NULL)]).then_some(Scalar::Null)
            }
            Self::StringBuilder => match graph.pick(object, ["StringValue"])? {
                [Some(Value::Text(value))] => Some(Scalar::Text(value.into())),
                _ => None,
            },
            Self::MemoryStream => {
                let [buffer, start, end] = graph.pick(object, ["buffer", "origin", "length"])?;
                let range = length(start).zip(length(end)).map(|(start, end)| start as usize..end as usize);
                bytes(graph, buffer)?.zip(range).and_then(|(buffer, range)| buffer.get(range)).map(Scalar::Bytes)
            }
            Self::Version => {
                // The parts that are not set are -1.
                let parts = graph.pick(object, ["Major", "Minor", "Build", "Revision"])?;
                let parts: Vec<_> = parts.into_iter().map_while(length).map(|part| part.to_string()).collect();
                (parts.len() >= 2).then(|| text(parts.join(".")))
            }
            Self::BigInteger => big_integer(graph, object)?.map(|digits| Scalar::Decimal(digits.into())),
            _ => return self.read_sql(graph, object),
        })
    }

    /// Reads a type of `System.Data.SqlTypes`.
    fn read_sql<'a>(self, graph: &ObjectGraph<'a>, object: usize) -> Result<Option<Scalar<'a>>, BodyDecodeError> {
        let [is_set, value] = graph.pick(object, ["fNotNull", "value"])?;
        if matches!(is_set, Some(Value::Primitive(Primitive::Boolean, [0]))) || matches!(value, Some(Value::Null)) {
            return Ok(Some(Scalar::Null));
        }
        Ok(match (self, value) {
            (Self::SqlBoolean, _) => match integer(value) {
                Some(0) => Some(Scalar::Null),
                Some(state @ (1 | 2)) => Some(Scalar::Boolean(state == 2)),
                _ => None,
            },
            (Self::SqlValue, Some(Value::Text(text))) => Some(Scalar::Text(text.into())),
            (Self::SqlValue, Some(value)) => return primitive(value),
            (Self::SqlMoney, _) => integer(value).map(|amount| Scalar::Decimal(values::currency(amount).into())),
            (Self::SqlBinary, _) => bytes(graph, value)?.map(Scalar::Bytes),
            (Self::SqlGuid, _) => bytes(graph, value)?
                .and_then(|bytes| uuid::Uuid::from_slice_le(bytes).ok())
                .map(|guid| Scalar::Text(guid.to_string().into())),
            (Self::SqlDecimal, _) => {
                let names = ["bStatus", "bScale", "data4", "data3", "data2", "data1"];
                let [status, scale, words @ ..] = graph.pick(object, names)?.map(integer);
                let scale = scale.and_then(|scale| u8::try_from(scale).ok());
                let (Some(status), Some(scale), Some(number)) = (status, scale, join(words)) else { return Ok(None) };
                let (is_set, is_negative) = (status & 1 != 0, status & 2 != 0);
                let digits = values::decimal(number, is_negative, scale.into());
                Some(if is_set { Scalar::Decimal(digits.into()) } else { Scalar::Null })
            }
            (Self::SqlDateTime, _) => {
                const DAYS_BEFORE_1900: i128 = 693_595;
                let [Some(day), Some(time)] = graph.pick(object, ["day", "time"])?.map(integer) else {
                    return Ok(None);
                };
                // The time is in 300ths of a second, which .NET rounds to milliseconds.
                let milliseconds = (i128::from(time) * 20 + 3) / 6;
                let ticks = (i128::from(day) + DAYS_BEFORE_1900) * i128::from(TICKS_PER_DAY) + milliseconds * 10_000;
                Some(date(ticks.try_into().unwrap_or(i64::MAX), UtcOffset::Unknown)?)
            }
            _ => None,
        })
    }
}

fn primitive(value: Value) -> Result<Option<Scalar>, BodyDecodeError> {
    let Value::Primitive(primitive, bytes) = value else { return Ok(None) };
    Scalar::primitive(primitive, bytes).map(Some)
}

/// Returns the contents of a value that is a byte array.
fn bytes<'a>(graph: &ObjectGraph<'a>, value: Option<Value<'a>>) -> Result<Option<&'a [u8]>, BodyDecodeError> {
    let Some((array, values)) = graph.as_array(value)? else { return Ok(None) };
    array.length().filter(|_| array.has_bytes()).map(|length| values.bytes(length)).transpose()
}

/// Joins up to four words of 32 bits, the most significant first.
fn join<const N: usize>(words: [Option<i64>; N]) -> Option<u128> {
    words.into_iter().try_fold(0, |number, word| Some(number << 32 | u128::from(word?.cast_unsigned() as u32)))
}

fn decimal([flags, words @ ..]: [Option<i64>; 4]) -> Result<Option<Scalar<'static>>, BodyDecodeError> {
    let (Some(flags), Some(number)) = (flags, join(words)) else { return Ok(None) };
    let scale = (flags.cast_unsigned() >> 16 & 0xff) as usize;
    if scale > 28 {
        return malformed("a decimal in the .NET binary data has more than 28 fractional digits");
    }
    Ok(Some(Scalar::Decimal(values::decimal(number, flags < 0, scale).into())))
}

/// Returns the digits of a `BigInteger`. A small one is just its `sign`; a large one has words of 32 bits.
fn big_integer(graph: &ObjectGraph, object: usize) -> Result<Option<String>, BodyDecodeError> {
    const MAX_WORDS: u32 = 1024;
    const GROUP: u64 = 1_000_000_000;
    let [sign, words] = graph.pick(object, ["sign", "bits"])?;
    let Some(sign) = integer(sign) else { return Ok(None) };
    let Some((array, values)) = graph.as_array(words)? else { return Ok(Some(sign.to_string())) };
    let (ValueEncoding::Primitive(Primitive::UInt32), Some(count)) = (array.kind, array.length()) else {
        return Ok(None);
    };
    // The time for the change of base is quadratic.
    if count > MAX_WORDS {
        return excessive(format!("an integer in the .NET binary data has more than {} bits", MAX_WORDS * 32));
    }
    graph.charge_budget((count * count / 4) as usize)?;
    let mut groups = Vec::new();
    for word in values.bytes(count * 4)?.rchunks(4) {
        let mut carry = unsigned(word);
        for group in &mut groups {
            carry += *group << 32;
            (*group, carry) = (carry % GROUP, carry / GROUP);
        }
        while carry > 0 {
            groups.push(carry % GROUP);
            carry /= GROUP;
        }
    }
    let mut digits = format!("{}{}", if sign < 0 { "-" } else { "" }, groups.pop().unwrap_or_default());
    digits.extend(groups.iter().rev().map(|group| format!("{group:09}")));
    Ok(Some(digits))
}

/// Returns the low 62 bits of a `DateTime`. The high two are its kind (MS-NRBF 2.1.1.5).
fn ticks(bits: u64) -> i64 {
    (bits << 2 >> 2).cast_signed()
}

fn date_with_kind(bits: u64) -> Result<Scalar<'static>, BodyDecodeError> {
    const LAST: i64 = 3_155_378_975_999_999_999;
    const BEFORE_FIRST: i64 = (1 << 62) - TICKS_PER_DAY;
    // .NET writes a local time as the clock shows it. A writer that uses `DateTime.ToBinary` subtracts the UTC offset,
    // which moves `MinValue` and `MaxValue` out of range.
    let is_local = bits >> 63 == 1;
    match ticks(bits) {
        BEFORE_FIRST.. if is_local => date(0, UtcOffset::Unknown),
        ticks if is_local && (LAST..LAST + TICKS_PER_DAY).contains(&ticks) => date(LAST, UtcOffset::Unknown),
        _ => in_range(values::date_with_kind(bits)),
    }
}

fn date(ticks: i64, offset: UtcOffset) -> Result<Scalar<'static>, BodyDecodeError> {
    in_range(values::date(ticks, offset))
}

fn in_range(date: Option<String>) -> Result<Scalar<'static>, BodyDecodeError> {
    match date {
        Some(text) => Ok(Scalar::Text(text.into())),
        None => malformed("a date in the .NET binary data is out of range"),
    }
}
