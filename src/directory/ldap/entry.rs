//! An LDAP search result entry: an object with the requested attributes.

use bytes::Bytes;
use ldap3::asn1::{PL, StructureTag};
use percent_encoding::percent_decode_str;

use crate::text::Escaped;

/// An LDAP object. Attribute values are raw bytes, which the caller interprets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// The object's distinguished name.
    pub(super) dn: String,
    attributes: Vec<(String, Vec<Bytes>)>,
}

/// Error: an attribute has an invalid value. The message names the attribute and the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct InvalidAttribute(pub(super) String);

impl Entry {
    /// Parses a `SearchResultEntry` (RFC 4511, 4.5.2). Returns `None` if it is malformed.
    pub(super) fn read(tag: StructureTag) -> Option<Self> {
        let mut parts = constructed(tag)?.into_iter();
        let dn = text(parts.next()?)?;
        let read = |attribute: StructureTag| {
            let mut parts = constructed(attribute)?.into_iter();
            let name = text(parts.next()?)?;
            let values = constructed(parts.next()?)?.into_iter().map(|value| primitive(value).map(Bytes::from));
            Some((name, values.collect::<Option<Vec<_>>>()?))
        };
        let attributes = constructed(parts.next()?)?.into_iter().map(read).collect::<Option<_>>()?;
        Some(Self { dn, attributes })
    }

    /// Returns the total bytes of the DN, attribute names and values.
    pub(super) fn size(&self) -> usize {
        let of_attribute =
            |(name, values): &(String, Vec<Bytes>)| name.len() + values.iter().map(Bytes::len).sum::<usize>();
        self.dn.len() + self.attributes.iter().map(of_attribute).sum::<usize>()
    }

    /// Returns all values of an attribute; empty if it is absent or access is denied.
    pub(super) fn values(&self, name: &str) -> &[Bytes] {
        let found = self.attributes.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map_or(&[], |(_, values)| values)
    }

    /// Returns the value of a single-valued attribute.
    pub(super) fn value(&self, name: &str) -> Result<Option<&Bytes>, InvalidAttribute> {
        match self.values(name) {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            _ => Err(self.damaged(name, "has more than one value")),
        }
    }

    /// Returns the value of a single-valued attribute as text.
    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, InvalidAttribute> {
        let Some(value) = self.value(name)? else { return Ok(None) };
        std::str::from_utf8(value).map(Some).map_err(|_| self.damaged(name, "is not valid UTF-8"))
    }

    /// Returns the value of a single-valued attribute as a decimal integer.
    pub(super) fn number(&self, name: &str) -> Result<Option<i64>, InvalidAttribute> {
        let Some(value) = self.text(name)? else { return Ok(None) };
        value.parse().map(Some).map_err(|_| self.damaged(name, "is not a number"))
    }

    /// Returns an error for an invalid attribute of this object.
    pub(super) fn damaged(&self, name: &str, why: impl std::fmt::Display) -> InvalidAttribute {
        InvalidAttribute(format!("{name} of {} {why}", Escaped(&self.dn)))
    }
}

/// Parses a `SearchResultReference` (RFC 4511, 4.5.3), and returns the DN in its first URL; empty if that has none.
pub(super) fn referenced_dn(tag: StructureTag) -> Option<String> {
    let url = text(constructed(tag)?.into_iter().next()?)?;
    let path = url.splitn(4, '/').nth(3).unwrap_or_default().split('?').next()?;
    Some(percent_decode_str(path).decode_utf8_lossy().into_owned())
}

fn constructed(tag: StructureTag) -> Option<Vec<StructureTag>> {
    match tag.payload {
        PL::C(parts) => Some(parts),
        PL::P(_) => None,
    }
}

fn primitive(tag: StructureTag) -> Option<Vec<u8>> {
    match tag.payload {
        PL::P(bytes) => Some(bytes),
        PL::C(_) => None,
    }
}

fn text(tag: StructureTag) -> Option<String> {
    String::from_utf8(primitive(tag)?).ok()
}

#[cfg(test)]
impl Entry {
    /// Builds an entry for tests.
    pub(super) fn of(dn: &str, attributes: &[(&str, &[&[u8]])]) -> Self {
        let values = |values: &[&[u8]]| values.iter().map(|value| Bytes::copy_from_slice(value)).collect();
        let attributes = attributes.iter().map(|(name, given)| ((*name).to_owned(), values(given))).collect();
        Self { dn: dn.to_owned(), attributes }
    }
}
