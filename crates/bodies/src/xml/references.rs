//! Resolves references to characters and predefined entities, as .NET does.

use std::borrow::Cow;

use quick_xml::escape::{EscapeError, ParseCharRefError, resolve_predefined_entity};
use quick_xml::events::BytesRef;

use crate::decode_error::{BodyDecodeError, malformed, unsupported};

/// Resolves a reference such as `amp` or `#xD`.
pub(crate) fn referenced(name: &str) -> Result<Cow<'static, str>, BodyDecodeError> {
    let letter = match BytesRef::new(name).resolve_char_ref() {
        Ok(Some(letter)) => Some(letter),
        Ok(None) => {
            return match resolve_predefined_entity(name) {
                Some(text) => Ok(text.into()),
                None => unsupported("its XML refers to an entity that is not predefined"),
            };
        }
        // XML forbids NUL, U+FFFE and U+FFFF, but .NET writes and reads them.
        Err(quick_xml::Error::Escape(EscapeError::InvalidCharRef(ParseCharRefError::IllegalCharacter(code)))) => {
            char::from_u32(code)
        }
        Err(_) => None,
    };
    letter.map_or_else(|| malformed("its XML has an invalid character reference"), |it| Ok(it.to_string().into()))
}

/// Resolves the references in an attribute's value.
pub(crate) fn unescaped(value: Cow<str>) -> Option<Cow<str>> {
    if !value.contains('&') {
        return Some(value);
    }
    let mut pieces = value.split('&');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once(';')?;
        text.extend([&referenced(name).ok()?, rest]);
    }
    Some(text.into())
}
