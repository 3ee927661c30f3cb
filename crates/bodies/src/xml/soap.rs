//! Finds the body and the action in a SOAP envelope.

use std::collections::HashMap;

use super::document::Document;
use super::names::{local, split};
use super::{CopyBudget, render, stable};
use crate::decode_error::{BodyDecodeError, malformed};
use crate::{JsonShape, ReadOptions};

/// The versions of WS-Addressing that WCF writes.
const ADDRESSING: [&str; 3] = [
    "http://www.w3.org/2005/08/addressing",
    "http://schemas.xmlsoap.org/ws/2004/08/addressing",
    "http://schemas.microsoft.com/ws/2005/05/addressing/none",
];

/// Converts the elements in the envelope's body to JSON. The body's own attributes belong to SOAP and are omitted.
pub(crate) fn body(
    document: &Document,
    limit: usize,
    copies: &mut CopyBudget,
    options: &ReadOptions,
) -> Result<Vec<u8>, BodyDecodeError> {
    let body = body_element(document)?;
    match options.shape {
        JsonShape::Literal => render::soap_body(document, body, limit, &options.lists),
        JsonShape::Stable => stable::soap_body(document, body, limit, copies, &options.lists),
    }
}

/// Returns the `Action` header of WS-Addressing, if the envelope has a readable one.
pub(crate) fn action(document: &Document) -> Option<String> {
    let header = part(document, "Header")?;
    let outer = [document.attributes(header).ok()?, document.attributes(Document::ROOT).ok()?];
    let outer: HashMap<_, _> =
        outer.iter().rev().flatten().filter_map(|it| Some((it.declared_prefix()?, it.value.as_ref()))).collect();
    let action = document.elements(header).find(|element| {
        let (prefix, "Action") = split(document.name(*element)) else { return false };
        let Ok(attributes) = document.attributes(*element) else { return false };
        let own = attributes.iter().find(|attribute| attribute.declared_prefix() == Some(prefix));
        let namespace = own.map(|attribute| attribute.value.as_ref()).or_else(|| outer.get(prefix).copied());
        namespace.is_some_and(|namespace| ADDRESSING.contains(&namespace))
    })?;
    Some(document.text(action).ok()?.trim().to_owned())
}

pub(crate) fn body_element(document: &Document) -> Result<usize, BodyDecodeError> {
    part(document, "Body").map_or_else(|| malformed("its XML is not a SOAP envelope with a body"), Ok)
}

pub(crate) fn part(document: &Document, name: &str) -> Option<usize> {
    let is_named = |element: usize, name: &str| local(document.name(element)) == name;
    document
        .elements(Document::ROOT)
        .find(|part| is_named(*part, name))
        .filter(|_| is_named(Document::ROOT, "Envelope"))
}
