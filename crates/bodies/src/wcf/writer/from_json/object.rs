//! Sorts the members of a JSON object into the parts of an element.

use std::borrow::Cow;

use super::namespaces::check_declaration;
use crate::BodyEncodeError;
use crate::json_index::{JsonIndex, Member};
use crate::wcf::writer::binary_xml::Tag;
use crate::xml::write::{encode_name, scalar_text, split_name};

#[derive(Default)]
pub(super) struct Object<'a> {
    /// `@xmlns`.
    pub(super) namespace: Option<Cow<'a, str>>,
    /// `$type`.
    pub(super) type_name: Option<Cow<'a, str>>,
    /// `#text`.
    pub(super) text: Option<Cow<'a, str>>,
    /// The child elements, by their names in XML.
    pub(super) members: Vec<Member<'a>>,
}

impl<'a> Object<'a> {
    /// Reads an object, and adds its attributes and prefixes to `tag`.
    pub(super) fn read(index: &JsonIndex<'a>, object: usize, tag: &mut Tag<'a>) -> Result<Self, BodyEncodeError> {
        let mut parts = Self::default();
        for (key, value) in index.members(object)? {
            let attribute = match key.as_ref() {
                "$id" => "z:Id",
                "$ref" => "z:Ref",
                "$type" => "i:type",
                "#text" => {
                    let text = scalar_text(&key, index.value(value))?.unwrap_or_default();
                    parts.text.get_or_insert_default().to_mut().push_str(&text);
                    continue;
                }
                key if key.starts_with('@') => &key[1..],
                _ => {
                    parts.members.push((encoded(key)?, value));
                    continue;
                }
            };
            let Some(text) = scalar_text(&key, index.value(value))? else { continue };
            match split_name(attribute) {
                ("", "xmlns") => parts.namespace = Some(text),
                ("i", "type") => parts.type_name = Some(text),
                ("xmlns", prefix) => {
                    check_declaration(prefix, &text)?;
                    tag.declare(prefix.to_owned(), text);
                }
                _ => tag.attributes.push((encode_name(attribute)?.into_owned().into(), text)),
            }
        }
        Ok(parts)
    }

    /// Puts the members in the order of a data contract, unless prefixes show that they are already XML.
    pub(super) fn sort(&mut self) {
        if self.members.iter().all(|(name, _)| !name.contains(':')) {
            // Encoded names have no surrogates, so their bytes compare as .NET's UTF-16 does.
            self.members.sort_by(|(one, _), (other, _)| one.cmp(other));
        }
    }
}

pub(super) fn encoded(name: Cow<'_, str>) -> Result<Cow<'_, str>, BodyEncodeError> {
    match name {
        Cow::Borrowed(name) => encode_name(name),
        Cow::Owned(name) => Ok(encode_name(&name)?.into_owned().into()),
    }
}
