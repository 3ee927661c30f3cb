//! Transcodes XML to WCF calls: an operation's element, a SOAP envelope, or several of them within `<Session>`.

use std::mem;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use super::binary_xml::{ADDRESSING, BinaryWriter, SOAP, Tag};
use super::frame::Frame;
use super::{WcfOptions, envelope};
use crate::BodyEncodeError;
use crate::xml::references::{referenced, unescaped};
use crate::xml::write::split_name;

pub(super) fn write(text: &str, options: &WcfOptions, frame: &mut Frame) -> Result<(), BodyEncodeError> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let mut source = Source { reader, depth: 0, text: String::new(), options };
    let not_one_root = || BodyEncodeError::new("its XML does not have exactly one root element");
    let root = source.part()?.ok_or_else(not_one_root)?;
    if root.name == "Session" && root.prefix.is_empty() && root.declarations.is_empty() {
        while let Some(call) = source.part()? {
            source.call(call, frame)?;
        }
    } else {
        source.call(root, frame)?;
    }
    source.part()?.map_or(Ok(()), |_| Err(not_one_root()))
}

struct Source<'a> {
    reader: Reader<&'a [u8]>,
    depth: usize,
    /// The text between the last two tags.
    text: String,
    options: &'a WcfOptions,
}

/// The WS-Addressing headers of an envelope.
#[derive(Default)]
struct Addressing {
    has_action: bool,
    to: Option<String>,
}

impl Source<'_> {
    fn call(&mut self, mut root: Tag, frame: &mut Frame) -> Result<(), BodyEncodeError> {
        match (root.name.as_ref(), root.declared(&root.prefix)) {
            ("Envelope", Some(SOAP)) => return self.envelope(&root, frame),
            ("Envelope", Some("http://schemas.xmlsoap.org/soap/envelope/") | None) => {
                return Err(BodyEncodeError::new(format!("netMsmqBinding needs a SOAP 1.2 envelope, in {SOAP}")));
            }
            _ => {}
        }
        let mut implied_levels = None;
        if root.prefix.is_empty() && root.declared("").is_none() {
            let namespace = self.options.namespace_of(&root.name)?;
            // The service's namespace is right for the parameters, but not for their members.
            implied_levels = (!namespace.is_empty()).then_some(1);
            root.declare("", namespace);
        }
        envelope::wrap(&root.name, self.options, frame, |xml| self.copy(&root, implied_levels, xml))
    }

    fn envelope(&mut self, envelope: &Tag, frame: &mut Frame) -> Result<(), BodyEncodeError> {
        let is_part =
            |xml: &BinaryWriter, tag: &Tag, name: &str| tag.name == name && xml.namespace_of(tag) == Some(SOAP);
        let malformed = || BodyEncodeError::new("its SOAP envelope must have a body, and at most a header before it");
        let mut xml = frame.writer();
        xml.start(envelope)?;
        let mut part = self.part()?;
        let header = part.take_if(|tag| is_part(&xml, tag, "Header"));
        xml.start(header.as_ref().unwrap_or(&Tag::new(envelope.prefix.as_ref(), "Header")))?;
        let first_header = xml.bytes().len();
        let mut addressing = Addressing::default();
        if header.is_some() {
            addressing = self.headers(&mut xml)?;
            part = self.part()?;
        }
        xml.end("")?;

        let body = part.filter(|tag| is_part(&xml, tag, "Body")).ok_or_else(malformed)?;
        xml.start(&body)?;
        let mut operation = None;
        while let Some(tag) = self.part()? {
            self.copy(&tag, None, &mut xml)?;
            operation.get_or_insert(tag.name);
        }
        xml.end("")?;
        xml.end("")?;
        if self.part()?.is_some() {
            return Err(malformed());
        }

        let mut missing = frame.writer();
        if !addressing.has_action {
            envelope::header(&mut missing, "Action", &self.options.action_of(operation.as_deref())?)?;
        }
        let address = addressing.to.as_deref().map_or_else(|| envelope::address(self.options), Ok)?;
        if addressing.to.is_none() {
            envelope::header(&mut missing, "To", address)?;
        }
        let (before, after) = xml.bytes().split_at(first_header);
        frame.add(&[before, missing.bytes(), after].concat(), address)
    }

    /// Copies the headers, and replaces the address.
    fn headers(&mut self, xml: &mut BinaryWriter) -> Result<Addressing, BodyEncodeError> {
        let mut found = Addressing::default();
        while let Some(tag) = self.part()? {
            if !matches!(tag.name.as_ref(), "Action" | "To") || xml.namespace_of(&tag) != Some(ADDRESSING) {
                self.copy(&tag, None, xml)?;
                continue;
            }
            let has_child = self.child()?.is_some();
            let mut value = self.text.trim();
            let is_repeated = if tag.name == "To" {
                value = self.options.address.as_deref().unwrap_or(value);
                found.to.replace(value.to_owned()).is_some()
            } else {
                mem::replace(&mut found.has_action, true)
            };
            if has_child || is_repeated || value.is_empty() {
                return Err(BodyEncodeError::new(format!("its {} header must occur once, with a URI", tag.name)));
            }
            xml.start(&tag)?;
            xml.end(value)?;
        }
        Ok(found)
    }

    /// Copies an element. If the XML has not declared its default namespace, `implied_levels` is the number of levels
    /// below it that may rely on that namespace.
    fn copy(
        &mut self,
        tag: &Tag,
        implied_levels: Option<isize>,
        xml: &mut BinaryWriter,
    ) -> Result<(), BodyEncodeError> {
        if implied_levels.is_some_and(isize::is_negative) && tag.prefix.is_empty() {
            let name = &tag.name;
            return Err(BodyEncodeError::new(format!("the service would skip {name}, which has no namespace")));
        }
        xml.start(tag)?;
        while let Some(child) = self.child()? {
            xml.text(&self.text)?;
            let levels = implied_levels.filter(|_| child.declared("").is_none()).map(|levels| levels - 1);
            self.copy(&child, levels, xml)?;
        }
        xml.end(&self.text)
    }

    /// Like [`Self::child`], where text is not allowed.
    fn part(&mut self) -> Result<Option<Tag<'static>>, BodyEncodeError> {
        let child = self.child()?;
        if !self.text.trim().is_empty() {
            return Err(BodyEncodeError::new("its XML has text outside the operation and the headers"));
        }
        Ok(child)
    }

    /// Reads up to the next tag. Returns `None` at the end of the current element or of the document.
    fn child(&mut self) -> Result<Option<Tag<'static>>, BodyEncodeError> {
        self.text.clear();
        loop {
            let at = self.reader.buffer_position();
            let malformed = || BodyEncodeError::about_form(format!("its XML is not well-formed at byte {at}"));
            match self.reader.read_event().map_err(|_| malformed())? {
                Event::Start(start) => {
                    self.depth += 1;
                    return tag(&start).map(Some).ok_or_else(malformed);
                }
                Event::End(_) => {
                    self.depth = self.depth.checked_sub(1).ok_or_else(malformed)?;
                    return Ok(None);
                }
                Event::Text(text) => self.text.push_str(&text.xml10_content()),
                Event::CData(text) => self.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => self.text.push_str(&referenced(&reference).map_err(|_| malformed())?),
                Event::Decl(_) | Event::PI(_) | Event::Comment(_) => {}
                Event::DocType(_) => return Err(BodyEncodeError::new("its XML has a DTD, which SOAP does not allow")),
                Event::Eof if self.depth == 0 => return Ok(None),
                Event::Eof | Event::Empty(_) => return Err(malformed()),
            }
        }
    }
}

fn tag(start: &BytesStart) -> Option<Tag<'static>> {
    let (prefix, name) = split_name(start.name().0);
    let mut tag = Tag::new(prefix.to_owned(), name.to_owned());
    // The library's check for duplicates is quadratic; the writer has its own.
    for attribute in start.attributes().with_checks(false) {
        let attribute = attribute.ok()?;
        // XML 1.0, 3.3.3. The library's normalization refuses references that .NET reads.
        let spaced = attribute.value.replace("\r\n", " ").replace(['\t', '\n', '\r'], " ");
        let value = unescaped(spaced.into())?.into_owned();
        match split_name(attribute.key.0) {
            ("", "xmlns") => tag.declare("", value),
            ("xmlns", prefix) => tag.declare(prefix.to_owned(), value),
            _ => tag.attributes.push((attribute.key.0.to_owned().into(), value.into())),
        }
    }
    Some(tag)
}
