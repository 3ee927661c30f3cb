use std::borrow::Cow;
use std::collections::HashSet;

use quick_xml::Reader;
use quick_xml::events::attributes::Attributes;
use quick_xml::events::{BytesStart, Event};

use super::references::{referenced, unescaped};
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::limits;

/// An XML text with an index of its elements and text nodes, for reading them in any order.
///
/// Line ends and the white space in attributes are not normalized, although XML asks for it. `XmlMessageFormatter`
/// neither escapes nor normalizes them, and in formats such as HL7 they are data.
#[derive(Debug)]
pub(crate) struct Document<'a> {
    text: &'a str,
    /// The nodes in document order; an element is followed by its descendants.
    nodes: Vec<Node>,
}

#[derive(Debug, Clone, Copy)]
struct Node {
    kind: NodeKind,
    start: u32,
    end: u32,
    /// The index of the first node after this one and its descendants.
    next: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeKind {
    Element,
    Text,
    CData,
    Reference,
}

/// An attribute, with the references in its value resolved.
pub(crate) struct Attribute<'a> {
    pub(crate) name: &'a str,
    pub(crate) value: Cow<'a, str>,
}

impl<'a> Attribute<'a> {
    /// Returns the prefix that this attribute declares, which is empty for the default namespace.
    pub(crate) fn declared_prefix(&self) -> Option<&'a str> {
        if self.name == "xmlns" { Some("") } else { self.name.strip_prefix("xmlns:") }
    }

    /// Returns whether `xml:space` asks to keep white space; `None` for any other attribute.
    pub(super) fn preserves_space(&self) -> Option<bool> {
        (self.name == "xml:space").then(|| self.value.trim() == "preserve")
    }
}

impl<'a> Document<'a> {
    pub(crate) fn read(text: &'a str) -> Result<Self, BodyDecodeError> {
        if u32::try_from(text.len()).is_err() {
            return excessive("its XML is larger than 4 GiB");
        }
        // Strip the byte order mark: the reader would skip it without counting its bytes.
        let text = text.trim_start_matches('\u{feff}');
        let mut reader = Reader::from_str(text);
        let mut nodes = Vec::<Node>::new();
        let mut open = Vec::new();
        let mut roots = 0;
        loop {
            if nodes.len() > limits::NODES {
                return excessive(format!("its XML has more than {} elements and text nodes", limits::NODES));
            }
            let start = reader.buffer_position() as u32;
            let event =
                reader.read_event().or_else(|_| malformed(format!("its XML is not well-formed at byte {start}")))?;
            let end = reader.buffer_position() as u32;
            let number = nodes.len() as u32;
            let mut add = |kind| nodes.push(Node { kind, start, end, next: number + 1 });
            match event {
                Event::Start(_) | Event::Empty(_) => {
                    roots += u32::from(open.is_empty());
                    add(NodeKind::Element);
                    if matches!(event, Event::Start(_)) {
                        open.push(number);
                    }
                    if open.len() > limits::DEPTH {
                        return excessive(format!("its elements are nested more than {} deep", limits::DEPTH));
                    }
                }
                Event::End(_) => {
                    if let Some(element) = open.pop() {
                        nodes[element as usize].next = number;
                    }
                }
                Event::Text(_) if !open.is_empty() => add(NodeKind::Text),
                Event::CData(_) if !open.is_empty() => add(NodeKind::CData),
                Event::GeneralRef(_) if !open.is_empty() => add(NodeKind::Reference),
                Event::Text(text) if text.trim().is_empty() => {}
                Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) => {
                    return malformed("its XML has text outside the root element");
                }
                Event::Eof if open.is_empty() && roots == 1 => return Ok(Self { text, nodes }),
                Event::Eof => return malformed("its XML does not have exactly one complete root element"),
                Event::Decl(_) | Event::PI(_) | Event::DocType(_) | Event::Comment(_) => {}
            }
        }
    }

    pub(crate) const ROOT: usize = 0;

    /// Returns the text from the root element onward.
    pub(crate) fn without_prolog(&self) -> &'a str {
        self.text.get(self.nodes[Self::ROOT].start as usize..).unwrap_or_default()
    }

    /// Returns an element's start tag, with its attributes.
    pub(super) fn tag(&self, element: usize) -> BytesStart<'a> {
        let tag = self.tag_content(element);
        BytesStart::from_content(tag, name_length(tag))
    }

    fn tag_content(&self, element: usize) -> &'a str {
        self.piece(element).trim_start_matches('<').trim_end_matches('>').trim_end_matches('/')
    }

    pub(crate) fn attributes(&self, element: usize) -> Result<Vec<Attribute<'a>>, BodyDecodeError> {
        let tag = self.tag_content(element);
        let (mut attributes, mut names) = (Vec::new(), HashSet::new());
        // The library's own duplicate check is quadratic.
        for attribute in Attributes::new(tag, name_length(tag)).with_checks(false) {
            let attribute = attribute.or_else(|error| malformed(format!("its XML is not well-formed: {error}")))?;
            if !names.insert(attribute.key.0) {
                return malformed("its XML has an element with a duplicate attribute");
            }
            let Some(value) = unescaped(attribute.value) else {
                return malformed("its XML has an attribute with an unknown reference");
            };
            attributes.push(Attribute { name: attribute.key.0, value });
        }
        Ok(attributes)
    }

    /// Returns the number of bytes from the start of an element to the first node after it.
    pub(super) fn size(&self, element: usize) -> usize {
        let Node { start, next, .. } = self.nodes[element];
        self.nodes.get(next as usize).map_or(self.text.len(), |next| next.start as usize) - start as usize
    }

    pub(crate) fn name(&self, element: usize) -> &'a str {
        let tag = &self.piece(element)[1..];
        &tag[..name_length(tag)]
    }

    pub(crate) fn elements(&self, parent: usize) -> impl Iterator<Item = usize> + '_ {
        self.children(parent).filter(|child| self.nodes[*child].kind == NodeKind::Element)
    }

    fn children(&self, parent: usize) -> impl Iterator<Item = usize> + '_ {
        let end = self.nodes[parent].next as usize;
        let mut next = parent + 1;
        std::iter::from_fn(move || {
            let child = (next < end).then_some(next)?;
            next = self.nodes[child].next as usize;
            Some(child)
        })
    }

    fn piece(&self, node: usize) -> &'a str {
        let Node { start, end, .. } = self.nodes[node];
        self.text.get(start as usize..end as usize).unwrap_or_default()
    }

    /// Returns the text directly inside an element.
    pub(super) fn text(&self, element: usize) -> Result<Cow<'a, str>, BodyDecodeError> {
        self.joined(self.children(element))
    }

    /// Like [`Self::text`], but without the indentation around child elements and CDATA sections, as .NET reads it.
    pub(crate) fn significant_text(&self, element: usize) -> Result<Cow<'a, str>, BodyDecodeError> {
        let kind = |node: usize| self.nodes[node].kind;
        if !self.children(element).any(|child| matches!(kind(child), NodeKind::Element | NodeKind::CData)) {
            return self.text(element);
        }
        // The reader splits text at references.
        let (mut previous, end) = (NodeKind::Element, self.nodes[element].next as usize);
        self.joined(self.children(element).filter(|&child| {
            let follows_reference = std::mem::replace(&mut previous, kind(child)) == NodeKind::Reference;
            let precedes_reference = child + 1 < end && kind(child + 1) == NodeKind::Reference;
            kind(child) != NodeKind::Text || follows_reference || precedes_reference || !is_blank(self.piece(child))
        }))
    }

    fn joined(&self, nodes: impl Iterator<Item = usize>) -> Result<Cow<'a, str>, BodyDecodeError> {
        let mut text = Cow::Borrowed("");
        for node in nodes {
            let piece = self.piece(node);
            let piece = match self.nodes[node].kind {
                NodeKind::Element => continue,
                NodeKind::Text => piece.into(),
                NodeKind::CData => piece["<![CDATA[".len()..piece.len() - "]]>".len()].into(),
                NodeKind::Reference => referenced(&piece[1..piece.len() - 1])?,
            };
            if text.is_empty() {
                text = piece;
            } else {
                text.to_mut().push_str(&piece);
            }
        }
        Ok(text)
    }
}

/// Returns whether the text has only the white space of XML.
pub(crate) fn is_blank(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'))
}

fn name_length(tag: &str) -> usize {
    tag.find(|letter: char| letter.is_ascii_whitespace() || matches!(letter, '/' | '>')).unwrap_or(tag.len())
}
