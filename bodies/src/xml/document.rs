use std::borrow::Cow;

use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesCData, BytesRef, BytesStart, BytesText, Event};

use crate::decode_error::{BodyDecodeError, excessive, malformed, unsupported};
use crate::limits;

/// An XML text with an index of its elements and text nodes, for reading them in any order.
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

    pub(super) const ROOT: usize = 0;

    /// Returns the text from the root element onward.
    pub(crate) fn without_prolog(&self) -> &'a str {
        self.text.get(self.nodes[Self::ROOT].start as usize..).unwrap_or_default()
    }

    /// Returns an element's start tag, with its attributes.
    pub(super) fn tag(&self, element: usize) -> BytesStart<'a> {
        let tag = self.piece(element).trim_start_matches('<').trim_end_matches('>').trim_end_matches('/');
        BytesStart::from_content(tag, name_length(tag))
    }

    pub(super) fn name(&self, element: usize) -> &'a str {
        let tag = &self.piece(element)[1..];
        &tag[..name_length(tag)]
    }

    pub(super) fn elements(&self, parent: usize) -> impl Iterator<Item = usize> + '_ {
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

    /// Returns the text directly inside an element. Line endings are normalized as XML specifies, unless
    /// `own_line_ends` is set.
    pub(super) fn text(&self, element: usize, own_line_ends: bool) -> Result<Cow<'a, str>, BodyDecodeError> {
        let mut text = Cow::Borrowed("");
        for child in self.children(element) {
            let piece = self.piece(child);
            let piece = match self.nodes[child].kind {
                NodeKind::Element => continue,
                NodeKind::Text if own_line_ends => piece.into(),
                NodeKind::Text => BytesText::from_escaped(piece).xml10_content(),
                NodeKind::CData => {
                    let piece = &piece["<![CDATA[".len()..piece.len() - "]]>".len()];
                    if own_line_ends { piece.into() } else { BytesCData::new(piece).xml10_content() }
                }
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

fn name_length(tag: &str) -> usize {
    tag.find(|letter: char| letter.is_ascii_whitespace() || matches!(letter, '/' | '>')).unwrap_or(tag.len())
}

/// Resolves a reference such as `amp` or `#xD`.
fn referenced(name: &str) -> Result<Cow<'static, str>, BodyDecodeError> {
    match BytesRef::new(name).resolve_char_ref() {
        Ok(Some(letter)) => Ok(letter.to_string().into()),
        Ok(None) => match resolve_predefined_entity(name) {
            Some(text) => Ok(text.into()),
            None => unsupported("its XML refers to an entity that is not predefined"),
        },
        // XML forbids NUL, but .NET writes and reads it.
        Err(_) if matches!(name, "#x0" | "#0") => Ok("\0".into()),
        Err(_) => malformed("its XML has an invalid character reference"),
    }
}
