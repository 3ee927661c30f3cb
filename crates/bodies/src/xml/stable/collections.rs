//! Finds the items of the standard collections that `DataContractSerializer` writes as their private fields.

use super::element::{Element, Place};
use super::scope::Namespace;
use crate::decode_error::BodyDecodeError;
use crate::xml::document::Document;
use crate::xml::names::local;

/// A `Queue`, `Stack` or `ReadOnlyCollection`.
pub(super) struct Collection<'a> {
    /// The items in `foreach` order, without the unused capacity.
    pub(super) items: Vec<usize>,
    pub(super) place: Place<'a>,
}

impl<'a> Collection<'a> {
    /// Returns `None` if the element is no such collection, or if its fields contradict each other.
    pub(super) fn read(document: &Document<'a>, element: &Element<'a>) -> Result<Option<Self>, BodyDecodeError> {
        let Some(first) = document.elements(element.index).next() else { return Ok(None) };
        if element.scope.namespace_of(document.name(first)) != Namespace::Collections {
            return Ok(None);
        }
        let fields: Vec<_> = document.elements(element.index).take(7).collect();
        let names: Vec<_> = fields.iter().map(|field| local(document.name(*field))).collect();
        let arrange = match names[..] {
            ["_array", "_head", "_size", "_tail", "_version"]
            | ["_array", "_growFactor", "_head", "_size", "_tail", "_version"] => queue,
            ["_array", "_size", "_version"] => stack,
            ["list"] => |slots, _, _| Some(slots),
            _ => return Ok(None),
        };
        let array = Element::read(document, first, &element.scope)?;
        if !array.is_container() {
            return Ok(None);
        }
        let number = |name: &str| {
            let field = fields.iter().zip(&names).find(|(_, other)| **other == name)?.0;
            document.text(*field).ok()?.trim().parse().ok()
        };
        let items = arrange(document.elements(first).collect(), number("_size"), number("_head"));
        Ok(items.map(|items| Self { items, place: array.inside(true) }))
    }
}

/// A queue is a ring buffer: its items wrap around to the start of the array.
fn queue(mut slots: Vec<usize>, size: Option<usize>, head: Option<usize>) -> Option<Vec<usize>> {
    let (size, head) = size.zip(head).filter(|(size, head)| *size.max(head) <= slots.len())?;
    slots.rotate_left(head);
    slots.truncate(size);
    Some(slots)
}

fn stack(mut slots: Vec<usize>, size: Option<usize>, _head: Option<usize>) -> Option<Vec<usize>> {
    slots.truncate(size.filter(|size| *size <= slots.len())?);
    slots.reverse();
    Some(slots)
}
