//! Separates an element's data from the attributes that serializers add.

use std::borrow::Cow;

use super::scope::{Namespace, Scope};
use crate::decode_error::BodyDecodeError;
use crate::xml::document::{Attribute, Document, is_blank};
use crate::xml::names::{ARRAYS, local};

/// The context that an element gives to its children.
#[derive(Clone, Default)]
pub(super) struct Place<'a> {
    /// The local name of the parent.
    pub(super) parent: Option<&'a str>,
    pub(super) scope: Scope<'a>,
    /// Whether the element is named after its type or operation, as roots and items are, and not after a member.
    pub(super) is_named_by_type: bool,
}

pub(super) struct Element<'a> {
    pub(super) index: usize,
    pub(super) name: &'a str,
    pub(super) scope: Scope<'a>,
    /// The attributes that hold data.
    pub(super) attributes: Vec<Attribute<'a>>,
    pub(super) text: Cow<'a, str>,
    pub(super) has_children: bool,
    pub(super) is_nil: bool,
    pub(super) declared_type: DeclaredType,
    pub(super) list_mark: Option<ListMark>,
    /// `z:Id`.
    pub(super) id: Option<Cow<'a, str>>,
    /// `z:Ref`.
    pub(super) reference: Option<Cow<'a, str>>,
}

/// The type in `xsi:type`, or in the `z:Type` of `NetDataContractSerializer`.
#[derive(PartialEq, Eq)]
pub(super) enum DeclaredType {
    None,
    /// A built-in type such as `xsd:int`.
    Simple,
    Named(String),
}

/// An attribute that `DataContractSerializer` writes on a list, whatever its length.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ListMark {
    /// The declaration of the namespace for simple items and dictionary entries.
    ArraysNamespace,
    /// `z:Size`.
    Size,
}

impl<'a> Element<'a> {
    pub(super) fn read(document: &Document<'a>, index: usize, outer: &Scope<'a>) -> Result<Self, BodyDecodeError> {
        let attributes = document.attributes(index)?;
        let scope = outer.enter(&attributes)?;
        let has_children = document.elements(index).next().is_some();
        let text = if scope.preserves_space { document.text(index) } else { document.significant_text(index) }?;
        let mut element = Self {
            index,
            name: document.name(index),
            scope,
            attributes: Vec::new(),
            text: if has_children && is_blank(&text) { "".into() } else { text },
            has_children,
            is_nil: false,
            declared_type: DeclaredType::None,
            list_mark: None,
            id: None,
            reference: None,
        };
        for attribute in attributes {
            element.add(attribute);
        }
        element.is_nil &= element.is_blank();
        Ok(element)
    }

    fn add(&mut self, attribute: Attribute<'a>) {
        if let Some(prefix) = attribute.declared_prefix() {
            if !prefix.is_empty() && attribute.value == ARRAYS {
                self.list_mark = self.list_mark.max(Some(ListMark::ArraysNamespace));
            }
            return;
        }
        match self.scope.attribute(attribute.name) {
            (Namespace::SchemaInstance, "nil") => self.is_nil = matches!(attribute.value.trim(), "true" | "1"),
            (Namespace::SchemaInstance, "type") => {
                let name = attribute.value.trim();
                self.declared_type = match self.scope.namespace_of(name) {
                    Namespace::Schema | Namespace::Serialization | Namespace::WsdlTypes => DeclaredType::Simple,
                    _ => DeclaredType::Named(local(name).to_owned()),
                };
            }
            (Namespace::Serialization, "Type") if self.declared_type == DeclaredType::None => {
                let is_simple = !self.has_children && attribute.value.starts_with("System.");
                self.declared_type =
                    if is_simple { DeclaredType::Simple } else { DeclaredType::Named(attribute.value.into_owned()) };
            }
            (Namespace::Serialization, "Id") => self.id = Some(attribute.value),
            (Namespace::Serialization, "Ref") => self.reference = Some(attribute.value),
            (Namespace::Serialization, "Size") => self.list_mark = Some(ListMark::Size),
            (Namespace::SchemaInstance, "schemaLocation" | "noNamespaceSchemaLocation")
            | (Namespace::Serialization, "Type" | "Assembly") => {}
            _ if attribute.name == "xml:space" => {}
            _ => self.attributes.push(attribute),
        }
    }

    /// Returns whether the element has no children, and no text other than white space.
    pub(super) fn is_blank(&self) -> bool {
        !self.has_children && is_blank(&self.text)
    }

    /// Returns whether all of the element's data is in its children.
    pub(super) fn is_container(&self) -> bool {
        self.attributes.is_empty() && is_blank(&self.text) && !self.is_nil && self.reference.is_none()
    }

    pub(super) fn namespace(&self) -> Namespace {
        self.scope.namespace_of(self.name)
    }

    /// Returns the place of the element's children.
    pub(super) fn inside(&self, is_named_by_type: bool) -> Place<'a> {
        Place { parent: Some(local(self.name)), scope: self.scope.clone(), is_named_by_type }
    }
}
