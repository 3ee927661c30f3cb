//! Finds the elements that a data contract's `z:Ref` refers to.

use std::borrow::Cow;
use std::collections::HashMap;

use super::element::{Element, Place};
use super::form::Form;
use crate::decode_error::{BodyDecodeError, excessive};
use crate::limits;
use crate::xml::document::Document;
use crate::xml::names::NamedLists;

/// The number of bytes of XML that references may still repeat. It bounds the work, which the size of the result does
/// not: much of the XML leaves no trace there.
pub(crate) struct CopyBudget(usize);

impl CopyBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(bytes)
    }

    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), BodyDecodeError> {
        let Some(rest) = self.0.checked_sub(bytes) else { return excessive("its XML has too many references") };
        self.0 = rest;
        Ok(())
    }
}

/// The elements with a `z:Id`.
#[derive(Default)]
pub(super) struct Targets<'a> {
    /// Each parameter of a call numbers its objects from 1, so an id can have several elements, in document order.
    by_id: HashMap<Cow<'a, str>, Vec<Target<'a>>>,
    count: usize,
}

struct Target<'a> {
    index: usize,
    /// `None` for an object, which keeps its identity.
    place: Option<Place<'a>>,
}

impl<'a> Targets<'a> {
    /// Records an element and its descendants.
    pub(super) fn add(
        &mut self,
        document: &Document<'a>,
        index: usize,
        place: &Place<'a>,
        lists: NamedLists,
    ) -> Result<(), BodyDecodeError> {
        let mut element = Element::read(document, index, &place.scope)?;
        let form = Form::of(document, &element, place, lists)?;
        if let Some(id) = element.id.take().filter(|_| element.reference.is_none()) {
            if self.count == limits::NAMES {
                return excessive(format!("its XML has references among more than {} objects", limits::NAMES));
            }
            self.count += 1;
            let place = (!matches!(form, Form::Object)).then(|| place.clone());
            self.by_id.entry(id).or_insert_with(|| Vec::with_capacity(1)).push(Target { index, place });
        }
        let inside = element.inside(matches!(form, Form::List { is_named_by_type: true }));
        // A schema is not data, and has just been read. Entering it would read nested ones again at every level.
        let schemas = usize::from(matches!(form, Form::DataSet(_)));
        drop(form);
        document.elements(index).skip(schemas).try_for_each(|child| self.add(document, child, &inside, lists))
    }

    /// Returns the string, list or other value without identity that the element `from` refers to.
    pub(super) fn value(&self, id: &str, from: usize) -> Option<(usize, Place<'a>)> {
        let targets = self.by_id.get(id)?;
        let target = targets[..targets.partition_point(|target| target.index < from)].last()?;
        Some((target.index, target.place.clone()?))
    }
}
