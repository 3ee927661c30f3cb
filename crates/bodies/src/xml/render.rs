//! Converts XML to JSON in the literal shape, by the conventions of Python's `xmltodict`, except that values keep
//! their white space.

use quick_xml::events::BytesStart;
use quick_xml::name::{NamespaceResolver, ResolveResult};

use super::document::{Attribute, Document};
use super::members::Members;
use super::names::{NamedLists, SCHEMA_INSTANCE, local};
use crate::Lists;
use crate::decode_error::{BodyDecodeError, malformed};
use crate::json::JsonWriter;

pub(super) fn json(document: &Document, limit: usize, lists: &Lists) -> Result<Vec<u8>, BodyDecodeError> {
    let mut render = JsonRenderer::new(document, limit, lists);
    render.json.open('{')?;
    render.json.key(&[document.name(Document::ROOT)])?;
    render.element(None, Document::ROOT)?;
    render.json.close('}')?;
    Ok(render.json.into_text())
}

/// Converts the elements in a SOAP envelope's body; `null` if it has none.
pub(super) fn soap_body(
    document: &Document,
    body: usize,
    limit: usize,
    lists: &Lists,
) -> Result<Vec<u8>, BodyDecodeError> {
    let mut render = JsonRenderer::new(document, limit, lists);
    // Namespaces declared on the envelope and the body apply to the elements inside.
    render.declare(&document.tag(Document::ROOT))?;
    render.declare(&document.tag(body))?;
    render.value(body, &[], None)?;
    Ok(render.json.into_text())
}

struct JsonRenderer<'d, 'a> {
    document: &'d Document<'a>,
    lists: NamedLists<'d>,
    namespaces: NamespaceResolver,
    /// Whether `xml:space="preserve"` is in effect.
    preserves_space: bool,
    json: JsonWriter,
}

impl<'d, 'a> JsonRenderer<'d, 'a> {
    fn new(document: &'d Document<'a>, limit: usize, lists: &'d Lists) -> Self {
        let (lists, namespaces) = (NamedLists(lists), NamespaceResolver::default());
        Self { document, lists, namespaces, preserves_space: false, json: JsonWriter::new(limit) }
    }

    fn declare(&mut self, tag: &BytesStart) -> Result<(), BodyDecodeError> {
        self.namespaces
            .push(tag)
            .or_else(|_| malformed("its XML declares a reserved namespace, or too many namespaces"))
    }

    fn element(&mut self, parent: Option<&str>, element: usize) -> Result<(), BodyDecodeError> {
        let tag = self.document.tag(element);
        let item = self.lists.item_of(parent, tag.name().0);
        if tag.attributes_raw().trim().is_empty() {
            return self.value(element, &[], item);
        }
        let declares = tag.attributes_raw().contains("xmlns");
        if declares {
            self.declare(&tag)?;
        }
        let (attributes, outer) = (self.document.attributes(element)?, self.preserves_space);
        self.preserves_space = attributes.iter().find_map(Attribute::preserves_space).unwrap_or(outer);
        self.value(element, &attributes, item)?;
        self.preserves_space = outer;
        if declares {
            self.namespaces.pop();
        }
        Ok(())
    }

    /// Writes an element's value. `item` is the name of its items, if it is named as the wrapper of a list.
    fn value(&mut self, element: usize, attributes: &[Attribute], item: Option<&str>) -> Result<(), BodyDecodeError> {
        let document = self.document;
        let has_elements = document.elements(element).next().is_some();
        let is_literal = has_elements || self.preserves_space;
        let text = if is_literal { document.text(element) } else { document.significant_text(element) }?;
        let is_blank = trimmed(&text).is_empty();
        if !has_elements && is_blank && !attributes.is_empty() && self.is_nil(&document.tag(element)) {
            return self.json.raw("null");
        }
        let lists = match item {
            Some(item) if is_blank && self.has_only_items(element, attributes, item) => {
                return self.array(local(document.name(element)), document.elements(element));
            }
            Some(item) => vec![item],
            None if self.lists.0.is_empty() => Vec::new(),
            None => self.lists.repeated_in(document.name(element)),
        };
        // White space is layout only between elements, or in a list that has none.
        let text = if is_blank && (has_elements || !lists.is_empty()) {
            ""
        } else if has_elements && !self.preserves_space {
            trimmed(&text)
        } else {
            &text
        };
        if !has_elements && attributes.is_empty() && lists.is_empty() {
            return if text.is_empty() { self.json.raw("null") } else { self.json.string(text) };
        }
        self.json.open('{')?;
        for attribute in attributes {
            self.json.key(&["@", attribute.name])?;
            self.json.string(&attribute.value)?;
        }
        self.members(element, item, &lists)?;
        if !text.is_empty() {
            self.json.key(&["#text"])?;
            self.json.string(text)?;
        }
        self.json.close('}')
    }

    /// Returns whether the element is `nil`, with no attributes other than schema ones and namespace declarations.
    fn is_nil(&self, tag: &BytesStart) -> bool {
        tag.attributes().with_checks(false).has_nil(&self.namespaces)
            && tag.attributes().with_checks(false).flatten().all(|attribute| {
                attribute.key.as_namespace_binding().is_some()
                    || matches!(self.namespaces.resolve_attribute(attribute.key).0,
                        ResolveResult::Bound(namespace) if namespace.0 == SCHEMA_INSTANCE)
            })
    }

    /// Returns whether an array holds all the data of a wrapper. If not, the wrapper stays an object.
    fn has_only_items(&self, wrapper: usize, attributes: &[Attribute], item: &str) -> bool {
        attributes.iter().all(|attribute| attribute.declared_prefix().is_some() || attribute.name == "xml:space")
            && self.document.elements(wrapper).all(|child| local(self.document.name(child)) == item)
    }

    /// Writes the child elements. Those that share a name or are named as a list become an array, and so do the `lists`
    /// that have no elements.
    fn members(&mut self, parent: usize, item: Option<&str>, lists: &[&str]) -> Result<(), BodyDecodeError> {
        let (document, named) = (self.document, self.lists);
        let parent_name = if named.0.is_empty() { "" } else { local(document.name(parent)) };
        // A list has no prefix in its key, because an empty one has no element that could show it.
        let listed = |name| item.filter(|item| *item == local(name)).or_else(|| named.repeated(parent_name, name));
        let mut members = Members::new(document.elements(parent), |child| {
            let name = document.name(child);
            listed(name).unwrap_or(name)
        });
        for member in members.iter() {
            let name = document.name(member.first);
            let list = listed(name);
            self.json.key(&[list.unwrap_or(name)])?;
            if list.is_some() || member.is_repeated() {
                self.array(parent_name, member.elements())?;
            } else {
                self.element(Some(parent_name), member.first)?;
            }
        }
        for list in lists.iter().filter(|list| members.add_absent(list)) {
            self.json.key(&[list])?;
            self.json.raw("[]")?;
        }
        Ok(())
    }

    fn array(&mut self, parent: &str, items: impl Iterator<Item = usize>) -> Result<(), BodyDecodeError> {
        self.json.open('[')?;
        for item in items {
            self.element(Some(parent), item)?;
        }
        self.json.close(']')
    }
}

/// Removes surrounding white space. A final CR stays unless LF follows: it is not layout, but ends an HL7 segment.
fn trimmed(text: &str) -> &str {
    let text = text.trim_start();
    let (content, space) = text.split_at(text.trim_end().len());
    let mut returns = space.rmatch_indices('\r').map(|(at, _)| at + 1);
    let kept = returns.find(|end| !space[*end..].starts_with('\n')).unwrap_or(0);
    &text[..content.len() + kept]
}
