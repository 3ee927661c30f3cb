//! Decides which kind of JSON value an element becomes.
//!
//! A list is recognized only by what an empty one also shows. Otherwise its shape would depend on its length.

use super::collections::Collection;
use super::dataset::DataSet;
use super::element::{DeclaredType, Element, ListMark, Place};
use super::scope::Namespace;
use crate::decode_error::BodyDecodeError;
use crate::xml::document::Document;
use crate::xml::names::{NamedLists, local};

pub(super) enum Form<'a> {
    Null,
    Text,
    /// An array of all children.
    List {
        is_named_by_type: bool,
    },
    Collection(Collection<'a>),
    DataSet(Box<DataSet<'a>>),
    Object,
}

impl<'a> Form<'a> {
    pub(super) fn of(
        document: &Document<'a>,
        element: &Element<'a>,
        place: &Place<'a>,
        lists: NamedLists,
    ) -> Result<Self, BodyDecodeError> {
        if element.is_nil && element.attributes.is_empty() {
            return Ok(Self::Null);
        }
        let item = lists.item_of(place.parent, element.name);
        if element.is_container() {
            let is_inferred = is_list(document, element, place);
            let has_only = |item| document.elements(element.index).all(|child| local(document.name(child)) == item);
            if item.map_or(is_inferred, has_only) {
                return Ok(Self::List { is_named_by_type: is_inferred || item.is_some_and(is_list_type) });
            }
            if let Some(collection) = Collection::read(document, element)? {
                return Ok(Self::Collection(collection));
            }
            if let Some(set) = DataSet::read(document, element)? {
                return Ok(Self::DataSet(Box::new(set)));
            }
        }
        let has_members = element.has_children
            || !element.attributes.is_empty()
            || item.is_some()
            || !lists.repeated_in(element.name).is_empty();
        let is_object = match element.declared_type {
            DeclaredType::Simple => false,
            DeclaredType::Named(_) => true,
            DeclaredType::None => {
                place.is_named_by_type
                    && element.is_blank()
                    && !matches!(local(element.name), "string" | "base64Binary" | "anyURI")
            }
        };
        Ok(if has_members || is_object { Self::Object } else { Self::Text })
    }
}

fn is_list(document: &Document, element: &Element, place: &Place) -> bool {
    let mut names = document.elements(element.index).map(|child| document.name(child));
    let first = names.next();
    let is_marked = match element.list_mark {
        Some(ListMark::Size) => true,
        // Other writers declare a namespace on any ancestor.
        Some(ListMark::ArraysNamespace) => {
            first.is_none_or(|name| element.scope.namespace_of(name) == Namespace::Arrays)
        }
        None => false,
    };
    let has_list_type = match &element.declared_type {
        DeclaredType::Simple => false,
        DeclaredType::Named(name) => is_list_type(name),
        // A member may have any name.
        DeclaredType::None => {
            place.is_named_by_type && is_list_type(local(element.name)) || is_list_in_dictionary(element, place)
        }
    };
    let item = first.map(local);
    (is_marked || has_list_type) && names.all(|name| Some(local(name)) == item)
}

fn is_list_type(name: &str) -> bool {
    name.strip_prefix("ArrayOf").is_some_and(|item| !item.is_empty())
}

/// The name of a dictionary's entry has the types of its key and value, as in `KeyValueOfstringArrayOfint`.
fn is_list_in_dictionary(element: &Element, place: &Place) -> bool {
    if local(element.name) != "Value" || element.namespace() != Namespace::Arrays {
        return false;
    }
    // The limit keeps the time linear if an entry with a long name has many values.
    let types = place.parent.filter(|name| name.len() < 1024).and_then(|name| name.strip_prefix("KeyValueOf"));
    // After a generic type, `ArrayOf` may be one of its arguments.
    types.and_then(|types| types.split_once("ArrayOf")).is_some_and(|(key, _)| !key.is_empty() && !key.contains("Of"))
}
