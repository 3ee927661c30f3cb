use super::document::{Attribute, Document};
use super::names::SERIALIZATION;
use crate::decode_error::BodyDecodeError;
use crate::json::{JsonWriter, not_finite};
use crate::{JsonShape, values};

/// A scalar as `XmlSerializer` writes it, such as `<int>5</int>`.
pub(super) enum XmlScalar {
    Null,
    Text(String),
    /// A number or boolean, as XML text and as JSON.
    Plain {
        text: String,
        json: String,
    },
    /// NaN or an infinity, with its XML text.
    NotFinite {
        text: String,
        number: f64,
    },
}

impl XmlScalar {
    pub(super) fn into_text(self) -> String {
        match self {
            Self::Null => String::new(),
            Self::Text(text) | Self::Plain { text, .. } | Self::NotFinite { text, .. } => text,
        }
    }

    pub(super) fn json(self, limit: usize) -> Result<Vec<u8>, BodyDecodeError> {
        let mut json = JsonWriter::new(limit);
        match self {
            Self::Null => json.raw("null")?,
            Self::Text(text) => json.string(&text)?,
            Self::Plain { json: value, .. } => json.raw(&value)?,
            Self::NotFinite { number, .. } => json.string(not_finite(number).unwrap_or_default())?,
        }
        Ok(json.into_text())
    }
}

/// Reads a document that is a single scalar. Returns `None` for other XML, or if the value does not match the element's
/// type.
pub(super) fn read(document: &Document, shape: JsonShape) -> Option<XmlScalar> {
    let root = Document::ROOT;
    let name = document.name(root);
    let is_text = matches!(name, "string" | "guid" | "dateTime" | "base64Binary" | "TimeSpan" | "QName" | "char");
    let is_integer = matches!(
        name,
        "int" | "long" | "short" | "byte" | "unsignedInt" | "unsignedLong" | "unsignedShort" | "unsignedByte"
    );
    let is_other = matches!(name, "boolean" | "decimal" | "double" | "float");
    if !(is_text || is_integer || is_other) || document.elements(root).next().is_some() {
        return None;
    }
    let tag = document.tag(root);
    let mut resolver = quick_xml::name::NamespaceResolver::default();
    resolver.push(&tag).ok()?;
    if tag.attributes().with_checks(false).has_nil(&resolver) {
        return Some(XmlScalar::Null);
    }
    let attributes = document.attributes(root).ok()?;
    let holds_no_data = |attribute: &Attribute| match attribute.name {
        // `DataContractSerializer` writes the same scalars in a namespace.
        "xmlns" => shape == JsonShape::Stable && attribute.value == SERIALIZATION,
        "xml:space" => shape == JsonShape::Stable,
        name => name.starts_with("xmlns:"),
    };
    if !attributes.iter().all(holds_no_data) {
        return None;
    }
    let preserves_space = attributes.iter().find_map(Attribute::preserves_space) == Some(true);
    let text = if preserves_space { document.text(root) } else { document.significant_text(root) }.ok()?.into_owned();
    if name == "char" {
        let letter = char::from_u32(text.trim().parse().ok()?)?;
        return Some(XmlScalar::Text(letter.into()));
    }
    if is_text {
        return Some(XmlScalar::Text(text));
    }
    let text = text.trim().to_owned();
    let json = match name {
        "boolean" => match &text[..] {
            "true" | "1" => "true".to_owned(),
            "false" | "0" => "false".to_owned(),
            _ => return None,
        },
        "double" | "float" => {
            let number = match &text[..] {
                "INF" => f64::INFINITY,
                "-INF" => f64::NEG_INFINITY,
                "NaN" => f64::NAN,
                _ => return number(text),
            };
            return Some(XmlScalar::NotFinite { text, number });
        }
        "decimal" => return number(text),
        _ => text.parse::<i128>().ok()?.to_string(),
    };
    Some(XmlScalar::Plain { text, json })
}

fn number(text: String) -> Option<XmlScalar> {
    let json = values::json_number(&text)?.into_owned();
    Some(XmlScalar::Plain { text, json })
}
