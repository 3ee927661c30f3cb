//! Converts simple values between their spellings in XML and in JSON, if their .NET type can hold them exactly.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::error::Failure;
use super::model::{Namespace, fold};
use super::temporal::Temporal;
use crate::values;
use crate::xml::write::plain_number;

const UNREADABLE_TIME: &str = "has a value, but the XmlSerializer of .NET Framework reads every TimeSpan and \
    DateTimeOffset as its default; carry the value in a member of another type";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Simple {
    Text,
    Boolean,
    Integer {
        min: i64,
        max: u64,
    },
    Decimal,
    Float,
    Double,
    Temporal(Temporal),
    /// A `TimeSpan` or `DateTimeOffset` that .NET Framework writes as an empty element, and reads as its default.
    Unwritten(Temporal),
    Guid,
    Char,
    Base64,
    Hex,
    Enumeration(Enumeration),
    /// Values that are separated by spaces: an array in an attribute.
    List(Box<Self>),
    /// `XmlQualifiedName`, which System.Text.Json cannot read.
    QualifiedName,
}

/// A simple value in JSON.
pub(super) enum Scalar<'a> {
    String(Cow<'a, str>),
    /// A number or a boolean.
    Word(Cow<'a, str>),
    Array(Vec<Self>),
}

/// Returns the types that need no file.
pub(super) fn built_in() -> impl Iterator<Item = (Namespace, &'static str, Simple)> {
    // .NET has no type for the unbounded integers and the partial dates, so a class keeps them in a string.
    const STRINGS: &str = "string normalizedString token language Name NCName NMTOKEN NMTOKENS ID IDREF IDREFS ENTITY \
        ENTITIES NOTATION anyURI anySimpleType duration gYear gYearMonth gMonth gMonthDay gDay integer positiveInteger \
        negativeInteger nonPositiveInteger nonNegativeInteger";
    let integer = |min, max| Simple::Integer { min, max };
    let of_xsd = [
        ("boolean", Simple::Boolean),
        ("byte", integer(i8::MIN.into(), 0x7f)),
        ("short", integer(i16::MIN.into(), 0x7fff)),
        ("int", integer(i32::MIN.into(), 0x7fff_ffff)),
        ("long", integer(i64::MIN, i64::MAX.unsigned_abs())),
        ("unsignedByte", integer(0, u8::MAX.into())),
        ("unsignedShort", integer(0, u16::MAX.into())),
        ("unsignedInt", integer(0, u32::MAX.into())),
        ("unsignedLong", integer(0, u64::MAX)),
        ("decimal", Simple::Decimal),
        ("float", Simple::Float),
        ("double", Simple::Double),
        ("dateTime", Simple::Temporal(Temporal::DateTime)),
        ("date", Simple::Temporal(Temporal::Date)),
        ("time", Simple::Temporal(Temporal::Time)),
        ("base64Binary", Simple::Base64),
        ("hexBinary", Simple::Hex),
        ("QName", Simple::QualifiedName),
    ];
    let of_dotnet = [
        ("guid", Simple::Guid),
        ("char", Simple::Char),
        ("TimeSpan", Simple::Temporal(Temporal::TimeSpan)),
        ("duration", Simple::Temporal(Temporal::TimeSpan)),
        ("dateTimeOffset", Simple::Temporal(Temporal::DateTime)),
        ("dateOnly", Simple::Temporal(Temporal::DateOnly)),
        ("timeOnly", Simple::Temporal(Temporal::TimeOnly)),
    ];
    let strings = STRINGS.split(' ').map(|name| (name, Simple::Text));
    let of_xsd = strings.chain(of_xsd).map(|(name, simple)| (Namespace::XSD, name, simple));
    of_xsd.chain(of_dotnet.into_iter().flat_map(|(name, simple)| {
        [(Namespace::WSDL_TYPES, name, simple.clone()), (Namespace::SERIALIZATION, name, simple)]
    }))
}

impl Simple {
    /// Returns whether the .NET type has no null.
    pub(super) const fn is_value_type(&self) -> bool {
        !matches!(self, Self::Text | Self::Base64 | Self::Hex | Self::List(_) | Self::QualifiedName)
    }

    /// Returns whether System.Text.Json writes the type without quotes.
    pub(super) const fn is_word(&self) -> bool {
        matches!(self, Self::Boolean | Self::Integer { .. } | Self::Decimal | Self::Float | Self::Double)
    }

    /// Returns the XML for the default value of a value type.
    pub(super) fn zero(&self) -> Option<String> {
        match self {
            Self::Temporal(temporal) => Some(temporal.zero().to_owned()),
            Self::Guid => Some(uuid::Uuid::nil().to_string()),
            Self::Enumeration(enumeration) => enumeration.names_of(0),
            _ => self.is_value_type().then(|| "0".to_owned()),
        }
    }

    /// Returns the steps that a conversion takes beyond reading the text: each name is compared with all others.
    pub(super) fn effort(&self, text: &str) -> usize {
        let names = || text.split([' ', '\t', '\r', '\n', ',']).count();
        match self {
            Self::Enumeration(enumeration) => names() * enumeration.members.len() / 4,
            Self::List(item) => item.effort(text),
            _ => 0,
        }
    }

    pub(super) fn to_json<'a>(&self, xml: &'a str) -> Result<Scalar<'a>, Failure> {
        let text = xml.trim_ascii();
        let scalar = match self {
            Self::Text => Some(Scalar::String(xml.into())),
            Self::Float | Self::Double if let Some([_, json]) = not_finite(text) => Some(Scalar::String(json.into())),
            Self::Boolean | Self::Integer { .. } | Self::Decimal | Self::Float | Self::Double => {
                self.word(text).map(Scalar::Word)
            }
            Self::Unwritten(Temporal::TimeSpan) if text.is_empty() => Some(string("00:00:00")),
            Self::Unwritten(_) if text.is_empty() => Some(string("0001-01-01T00:00:00+00:00")),
            Self::Temporal(temporal) | Self::Unwritten(temporal) => temporal.to_json(text).map(Scalar::String),
            Self::Guid => guid(text).map(Scalar::String),
            Self::Char => text.parse::<u16>().ok().and_then(|unit| char::from_u32(unit.into())).map(string),
            Self::Base64 => base64(text).map(|(text, _)| Scalar::String(text)),
            Self::Hex => from_hex(text).map(|bytes| string(BASE64_STANDARD.encode(bytes))),
            Self::Enumeration(enumeration) => enumeration.to_json(text),
            Self::List(item) => {
                let items = text.split_ascii_whitespace().map(|text| item.to_json(text));
                Some(Scalar::Array(items.collect::<Result<_, _>>()?))
            }
            Self::QualifiedName => None,
        };
        scalar.ok_or_else(|| self.mismatch())
    }

    /// Converts the text of a JSON string, number or boolean. A number may be quoted, as `MassTransit` writes decimals.
    pub(super) fn to_xml<'a>(&self, json: &'a str) -> Result<Cow<'a, str>, Failure> {
        let xml = match self {
            Self::Text => Some(json.into()),
            Self::Float | Self::Double if let Some([xml, _]) = not_finite(json) => Some(xml.into()),
            Self::Boolean | Self::Integer { .. } | Self::Decimal | Self::Float | Self::Double => self.word(json),
            Self::Temporal(temporal) => temporal.to_xml(json),
            Self::Unwritten(temporal) => match temporal.to_xml(json) {
                Some(xml) if !is_zero(&xml) => return Err(Failure::new(UNREADABLE_TIME)),
                zero => zero.map(|_| "".into()),
            },
            Self::Guid => guid(json),
            Self::Char => {
                json.parse::<char>().ok().and_then(|it| u16::try_from(it).ok()).map(|it| it.to_string().into())
            }
            Self::Base64 => base64(json).map(|(text, _)| text),
            Self::Hex => base64(json).map(|(_, bytes)| to_hex(&bytes).into()),
            Self::Enumeration(enumeration) => enumeration.to_xml(json)?.map(Cow::Owned),
            Self::List(_) | Self::QualifiedName => None,
        };
        xml.ok_or_else(|| self.mismatch())
    }

    /// Returns a spelling of a boolean or a finite number that is valid in both formats.
    fn word<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        if *self == Self::Boolean {
            let is = |word: &str, digit| text.eq_ignore_ascii_case(word) || text == digit;
            return [("true", "1"), ("false", "0")].into_iter().find(|it| is(it.0, it.1)).map(|it| it.0.into());
        }
        let number = values::json_number(text)?;
        let plain = |number: &str| Cow::Owned(plain_number(number).into_owned());
        match *self {
            Self::Integer { min, max } => {
                let number = if number.contains(['.', 'e', 'E']) { plain(&number) } else { number };
                let value = number.parse::<i128>().ok().filter(|value| (min.into()..=max.into()).contains(value))?;
                // An unsigned type does not read `-0`.
                Some(if value == 0 { "0".into() } else { number })
            }
            Self::Decimal => {
                Some(if number.contains(['e', 'E']) { plain(&number) } else { number }).filter(|it| is_decimal(it))
            }
            Self::Float => number.parse::<f32>().is_ok_and(f32::is_finite).then_some(number),
            _ => number.parse::<f64>().is_ok_and(f64::is_finite).then_some(number),
        }
    }

    pub(super) fn mismatch(&self) -> Failure {
        let expected = match self {
            Self::Text => "a string",
            Self::Boolean => "true or false",
            Self::Integer { min, max } => return Failure::new(format!("is not a whole number from {min} to {max}")),
            Self::Decimal => "a number that a decimal can hold without rounding",
            Self::Float => "a number in the range of a float",
            Self::Double => "a number in the range of a double",
            Self::Temporal(temporal) | Self::Unwritten(temporal) => temporal.description(),
            Self::Guid => "a GUID",
            Self::Char => "a single character",
            Self::Base64 | Self::Hex => "a valid encoding of bytes",
            Self::Enumeration(_) => "a value that the schema lists for its enumeration",
            Self::List(_) => "an array of values without spaces",
            Self::QualifiedName => return Failure::new("is an XmlQualifiedName, which has no form in JSON"),
        };
        Failure::new(format!("is not {expected}"))
    }
}

fn string(text: impl Into<String>) -> Scalar<'static> {
    Scalar::String(text.into().into())
}

/// Returns the spellings of NaN or an infinity in XML and in JSON.
fn not_finite(text: &str) -> Option<[&'static str; 2]> {
    [["NaN", "NaN"], ["INF", "Infinity"], ["-INF", "-Infinity"]].into_iter().find(|spellings| spellings.contains(&text))
}

/// Returns whether XML spells the default value of a value type that is no enumeration.
pub(super) fn is_zero(xml: &str) -> bool {
    xml == "false" || xml.trim_start_matches("0001-01-01").bytes().all(|byte| b"0.:+-PTSZ".contains(&byte))
}

/// A .NET `decimal` is an integer of 96 bits with up to 28 of its digits after the point.
pub(super) fn is_decimal(number: &str) -> bool {
    let digits = number.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let fraction = fraction.trim_end_matches('0');
    let append =
        |value: u128, digit: char| Some(value * 10 + u128::from(digit.to_digit(10)?)).filter(|it| *it < 1 << 96);
    fraction.len() <= 28 && whole.chars().chain(fraction.chars()).try_fold(0, append).is_some()
}

fn guid(text: &str) -> Option<Cow<'static, str>> {
    uuid::Uuid::try_parse(text).ok().map(|guid| guid.to_string().into())
}

/// Returns Base64 without line breaks, and its bytes.
fn base64(text: &str) -> Option<(Cow<'_, str>, Vec<u8>)> {
    let has_spaces = text.bytes().any(|byte| byte.is_ascii_whitespace());
    let text: Cow<str> = if has_spaces { text.split_ascii_whitespace().collect() } else { text.into() };
    let bytes = BASE64_STANDARD.decode(text.as_bytes()).ok()?;
    Some((text, bytes))
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? * 16 + digit(*low)?) as u8)).collect()
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string can't fail.
        let _ = write!(text, "{byte:02X}");
        text
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Enumeration {
    /// Each name, with its number if the schema states it.
    members: Arc<[(String, Option<i128>)]>,
    /// Whether the other numbers follow from the position.
    has_numbers: bool,
    is_flags: bool,
}

impl Enumeration {
    pub(super) fn new(members: Vec<(String, Option<i128>)>, has_numbers: bool) -> Self {
        Self { members: members.into(), has_numbers, is_flags: false }
    }

    pub(super) fn as_flags(&self) -> Self {
        Self { is_flags: true, ..self.clone() }
    }

    fn numbered(&self) -> impl Iterator<Item = (&str, i128)> {
        self.members.iter().zip(0..).map(|((name, number), position)| {
            let implied = if self.is_flags { 1 << position.min(64) } else { position };
            (name.as_str(), number.unwrap_or(implied))
        })
    }

    /// Returns the number, as System.Text.Json does by default, or else the names.
    fn to_json(&self, xml: &str) -> Option<Scalar<'static>> {
        let number_of = |name: &str| self.numbered().find(|(known, _)| *known == name).map(|(_, number)| number);
        let names: Vec<_> = if self.is_flags { xml.split_ascii_whitespace().collect() } else { vec![xml] };
        let number = names.iter().try_fold(0, |all, name| Some(all | number_of(name)?))?;
        let is_known = self.has_numbers || names.is_empty();
        Some(if is_known { Scalar::Word(number.to_string().into()) } else { string(names.join(", ")) })
    }

    fn to_xml(&self, json: &str) -> Result<Option<String>, Failure> {
        if let Some(name) = self.name_like(json) {
            return Ok(Some(name.to_owned()));
        }
        match json.parse() {
            Ok(number) if self.has_numbers => Ok(self.names_of(number)),
            Ok(0) if self.is_flags => Ok(Some(String::new())),
            Ok(_) => Err(Failure::new(
                "is a number, but the schema knows its enumeration only by name; publish the name, as \
                 JsonStringEnumConverter does",
            )),
            Err(_) if self.is_flags => {
                let names = json.split(',').map(|name| self.name_like(name.trim_ascii()));
                Ok(names.collect::<Option<Vec<_>>>().map(|names| names.join(" ")))
            }
            Err(_) => Ok(None),
        }
    }

    /// Returns whether XML spells the value that a member has before it is set. Without numbers, that is the first.
    pub(super) fn is_default(&self, xml: &str) -> bool {
        xml.is_empty() || self.names_of(0).is_some_and(|name| name == xml)
    }

    /// Finds a name as it is, or else the only one that differs in case and separators.
    fn name_like(&self, given: &str) -> Option<&str> {
        let names = || self.members.iter().map(|(name, _)| name.as_str());
        names().find(|name| *name == given).or_else(|| {
            let folded = fold(given, &mut String::new()).to_owned();
            let mut buffer = String::new();
            let mut similar = names().filter(|name| fold(name, &mut buffer) == folded);
            similar.next().filter(|_| similar.next().is_none() && given.parse::<i128>().is_err())
        })
    }

    fn names_of(&self, number: i128) -> Option<String> {
        if let Some((name, _)) = self.numbered().find(|(_, known)| *known == number) {
            return Some(name.to_owned());
        }
        let flags = || self.numbered().filter(|(_, flag)| *flag != 0 && number & flag == *flag);
        let is_complete = self.is_flags && flags().fold(0, |all, (_, flag)| all | flag) == number;
        is_complete.then(|| flags().map(|(name, _)| name).collect::<Vec<_>>().join(" "))
    }
}
