//! A serialized class, and how its instances appear in the JSON.

use std::borrow::Cow;

use super::layout::CollectionClass;
use super::names;
use super::record::ValueEncoding;
use super::scalar::ScalarClass;
use crate::JsonShape;
use crate::decode_error::BodyDecodeError;

#[derive(Debug)]
pub(super) struct Member<'a> {
    /// The name as serialized, such as `Base+<Name>k__BackingField`.
    pub(super) written: &'a str,
    /// The name in the JSON.
    pub(super) name: Cow<'a, str>,
    pub(super) kind: ValueEncoding,
    /// Whether the member belongs to the implementation of a standard collection.
    pub(super) is_internal: bool,
}

impl<'a> Member<'a> {
    pub(super) fn new(written: &'a str) -> Self {
        Self { written, name: written.into(), kind: ValueEncoding::Record, is_internal: false }
    }
}

#[derive(Debug)]
pub(super) struct Class<'a> {
    /// The name as `Type.ToString()` prints it, without assemblies.
    pub(super) name: Cow<'a, str>,
    pub(super) members: Box<[Member<'a>]>,
    /// Set if an instance is a single value, such as a date.
    pub(super) scalar: Option<ScalarClass>,
    /// Set for a standard collection and its subclasses.
    pub(super) collection: Option<CollectionClass>,
}

impl<'a> Class<'a> {
    pub(super) fn new(
        written: &'a str,
        mut members: Vec<Member<'a>>,
        shape: JsonShape,
    ) -> Result<Self, BodyDecodeError> {
        match shape {
            JsonShape::Literal => names::assign_literal(&mut members)?,
            JsonShape::Stable => names::assign_stable(&mut members, written.starts_with("System.")),
        }
        let without_arguments = written.split_once('[').map_or(written, |(name, _)| name);
        Ok(Self {
            name: names::type_name(written),
            scalar: ScalarClass::of(without_arguments, &members, shape),
            collection: CollectionClass::of(without_arguments, &mut members, shape),
            members: members.into(),
        })
    }

    /// Returns whether an instance is written as its contents alone, without `$type` and members.
    pub(super) fn is_plain_collection(&self) -> bool {
        self.collection.is_some_and(|collection| collection.is_plain)
    }
}
