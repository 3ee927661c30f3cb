//! Converts XML to JSON by the conventions of Python's `xmltodict`.

use std::collections::{HashMap, HashSet};

use quick_xml::XmlVersion;
use quick_xml::events::BytesStart;
use quick_xml::name::NamespaceResolver;

use super::document::Document;
use crate::decode_error::{BodyDecodeError, malformed};
use crate::json::JsonWriter;

pub(super) fn json(document: &Document, limit: usize) -> Result<Vec<u8>, BodyDecodeError> {
    JsonRenderer::new(document, limit).document(Document::ROOT)
}

/// Converts the elements in a SOAP envelope's body to JSON; `null` if it has none.
pub(crate) fn soap_body(document: &Document, limit: usize) -> Result<Vec<u8>, BodyDecodeError> {
    let local = |element: usize| document.name(element).rsplit(':').next();
    let body = document.elements(Document::ROOT).find(|element| local(*element) == Some("Body"));
    let (Some("Envelope"), Some(body)) = (local(Document::ROOT), body) else {
        return malformed("its XML is not a SOAP envelope with a body");
    };
    let mut render = JsonRenderer::new(document, limit);
    // Namespaces declared on the envelope and the body apply to the elements inside.
    render.declare(&document.tag(Document::ROOT))?;
    render.declare(&document.tag(body))?;
    // Omit the body's own attributes, which belong to SOAP.
    render.value(body, &BytesStart::new("Body"))?;
    Ok(render.json.into_text())
}

struct JsonRenderer<'d, 'a> {
    document: &'d Document<'a>,
    namespaces: NamespaceResolver,
    json: JsonWriter,
}

impl<'d, 'a> JsonRenderer<'d, 'a> {
    fn new(document: &'d Document<'a>, limit: usize) -> Self {
        Self { document, namespaces: NamespaceResolver::default(), json: JsonWriter::new(limit) }
    }

    fn declare(&mut self, tag: &BytesStart) -> Result<(), BodyDecodeError> {
        self.namespaces
            .push(tag)
            .or_else(|_| malformed("its XML declares a reserved namespace, or too many namespaces"))
    }

    fn document(mut self, root: usize) -> Result<Vec<u8>, BodyDecodeError> {
        self.json.open('{')?;
        self.json.key(&[self.document.name(root)])?;
        self.element(root)?;
        self.json.close('}')?;
        Ok(self.json.into_text())
    }

    fn element(&mut self, element: usize) -> Result<(), BodyDecodeError> {
        let tag = self.document.tag(element);
        let declares = tag.attributes_raw().contains("xmlns");
        if declares {
            self.declare(&tag)?;
        }
        self.value(element, &tag)?;
        if declares {
            self.namespaces.pop();
        }
        Ok(())
    }

    fn value(&mut self, element: usize, tag: &BytesStart) -> Result<(), BodyDecodeError> {
        let text = self.document.text(element, false)?;
        let text = text.trim();
        let has_attributes = !tag.attributes_raw().trim().is_empty();
        let has_elements = self.document.elements(element).next().is_some();
        if !has_elements && (!has_attributes || self.is_nil(tag, text)) {
            return if text.is_empty() { self.json.raw("null") } else { self.json.string(text) };
        }
        self.json.open('{')?;
        if has_attributes {
            self.attributes(tag)?;
        }
        if has_elements {
            self.elements(element)?;
        }
        if !text.is_empty() {
            self.json.key(&["#text"])?;
            self.json.string(text)?;
        }
        self.json.close('}')
    }

    /// Returns whether the element is empty and `nil`, with no attributes other than schema ones and namespace
    /// declarations.
    fn is_nil(&self, tag: &BytesStart, text: &str) -> bool {
        text.is_empty()
            && tag.attributes().with_checks(false).has_nil(&self.namespaces)
            && tag.attributes().with_checks(false).flatten().all(|attribute| {
                let schema = "http://www.w3.org/2001/XMLSchema-instance";
                attribute.key.as_namespace_binding().is_some()
                    || matches!(self.namespaces.resolve_attribute(attribute.key).0,
                        quick_xml::name::ResolveResult::Bound(namespace) if namespace.0 == schema)
            })
    }

    fn attributes(&mut self, tag: &BytesStart) -> Result<(), BodyDecodeError> {
        let mut names = HashSet::new();
        // The library's own duplicate check is quadratic.
        for attribute in tag.attributes().with_checks(false) {
            let attribute = attribute.or_else(|error| malformed(format!("its XML is not well-formed: {error}")))?;
            if !names.insert(attribute.key.0) {
                return malformed("its XML has an element with a duplicate attribute");
            }
            let value = attribute
                .normalized_value(XmlVersion::Implicit1_0)
                .or_else(|_| malformed("its XML has an attribute with an unknown reference"))?;
            self.json.key(&["@", attribute.key.0])?;
            self.json.string(&value)?;
        }
        Ok(())
    }

    /// Writes the child elements grouped by name, in order of first occurrence. Elements that share a name become an
    /// array.
    fn elements(&mut self, parent: usize) -> Result<(), BodyDecodeError> {
        let mut first = HashMap::new();
        let mut elements = Vec::new();
        for element in self.document.elements(parent) {
            elements.push((*first.entry(self.document.name(element)).or_insert(element as u32), element as u32));
        }
        drop(first);
        elements.sort_unstable();
        for alike in elements.chunk_by(|one, other| one.0 == other.0) {
            let [(_, element), more @ ..] = alike else { continue };
            self.json.key(&[self.document.name(*element as usize)])?;
            if more.is_empty() {
                self.element(*element as usize)?;
                continue;
            }
            self.json.open('[')?;
            for (_, element) in alike {
                self.element(*element as usize)?;
            }
            self.json.close(']')?;
        }
        Ok(())
    }
}
