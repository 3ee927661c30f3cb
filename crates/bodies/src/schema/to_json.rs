//! Converts XML to JSON by a schema, in one pass over the document.

pub(super) mod calls;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::ops::Range;

use super::error::{Effort, Failure};
use super::model::{Choice, Class, Content, Element, Member, Model, Name, Namespace, Occurs, Place, Root, TypeId};
use super::simple::{Scalar, Simple};
use super::{SchemaBody, temporal};
use crate::decode_error::BodyDecodeError;
use crate::json::JsonWriter;
use crate::xml::document::{Attribute, Document, is_blank};
use crate::xml::names::split;
use crate::{BodyFormat, limits};

const UNKNOWN_ELEMENT: &str = "has an element that the schema does not name in that place and namespace";

/// Converts the document from a body of `size` bytes.
pub(super) fn convert(model: &Model, document: &Document, size: usize) -> Result<SchemaBody, Failure> {
    let mut json = JsonWriter::new(limits::expanded_size(size));
    let mut effort = Effort::new();
    let mut converter = Converter::new(model, document, &mut json, &mut effort);
    let tag = converter.open(Document::ROOT)?;
    let root = root_of(model, &tag)?;
    converter.root(&tag, root)?;
    Ok(SchemaBody::new(json.into_text(), &root.class, BodyFormat::Xml))
}

/// Returns the class that the root element of a document stands for.
pub(super) fn class_of<'m>(model: &'m Model, document: &Document) -> Result<&'m str, Failure> {
    let tag = Converter::new(model, document, &mut JsonWriter::new(0), &mut Effort::new()).open(Document::ROOT)?;
    Ok(&root_of(model, &tag)?.class)
}

fn root_of<'m>(model: &'m Model, tag: &Tag) -> Result<&'m Root, Failure> {
    model.roots.iter().find(|root| tag.is(&root.element.name)).ok_or_else(|| unknown_root(model, tag))
}

/// The two serializers give one class different namespaces and names, so the likely reason is a schema for the other.
fn unknown_root(model: &Model, tag: &Tag) -> Failure {
    let failure = match model.roots.iter().find(|root| root.element.name.local == tag.local) {
        Some(root) => {
            let namespace = &model.namespaces[root.element.name.namespace.0];
            Failure::new(format!("has another namespace than the schema, which has {namespace:?}"))
                .in_member(&root.class)
        }
        None => Failure::quoting("has a root element that the schema does not name", tag.local),
    };
    failure.advising(if model.has_data_contracts {
        "if the sender uses XmlMessageFormatter, export the schema with xsd.exe, even for a class with [DataContract]"
    } else {
        "if the sender uses DataContractSerializer, export the schema with svcutil /dconly"
    })
}

struct Converter<'m, 'a> {
    model: &'m Model,
    document: &'m Document<'a>,
    json: &'m mut JsonWriter,
    /// The prefixes in scope, the innermost last. A namespace that the schema lacks is `None`.
    bindings: Vec<(&'a str, Option<Namespace>)>,
    /// The finished values with a `z:Id`: their type, and their JSON. That of an object lacks the braces and `$type`.
    shared: HashMap<Cow<'a, str>, (TypeId, Range<usize>)>,
    effort: &'m mut Effort,
    /// Whether a `float` has the digits of a `double`, as in a decoded WCF call.
    has_wide_floats: bool,
}

/// The start tag of an element.
#[derive(Default)]
struct Tag<'a> {
    node: usize,
    namespace: Option<Namespace>,
    local: &'a str,
    /// The attributes that are members.
    attributes: Vec<Attribute<'a>>,
    is_nil: bool,
    xsi_type: Option<Cow<'a, str>>,
    id: Option<Cow<'a, str>>,
    reference: Option<Cow<'a, str>>,
}

impl Tag<'_> {
    fn is(&self, name: &Name) -> bool {
        self.namespace == Some(name.namespace) && self.local == name.local
    }
}

/// The consecutive elements of one member.
struct Run<'m> {
    index: usize,
    elements: Vec<&'m Element>,
    count: usize,
}

impl<'m, 'a> Converter<'m, 'a> {
    fn new(model: &'m Model, document: &'m Document<'a>, json: &'m mut JsonWriter, effort: &'m mut Effort) -> Self {
        let bindings = vec![("", Some(Namespace::NONE)), ("xml", Some(Namespace::XML))];
        Self { model, document, json, bindings, shared: HashMap::new(), effort, has_wide_floats: false }
    }

    fn root(&mut self, tag: &Tag<'a>, root: &Root) -> Result<(), Failure> {
        let element = root.value();
        self.value(tag, element, Some(element.type_id)).map_err(|failure| failure.in_member(&root.class))
    }

    /// Reads a start tag, and adds its prefixes to the scope.
    fn open(&mut self, node: usize) -> Result<Tag<'a>, Failure> {
        let attributes = self.document.attributes(node)?;
        for attribute in &attributes {
            if let Some(prefix) = attribute.declared_prefix() {
                self.bindings.push((prefix, self.model.namespace_ids.get(&*attribute.value).copied()));
            }
        }
        if self.bindings.len() > limits::NAMESPACES {
            return Err(BodyDecodeError::Excessive("its XML declares too many namespaces".into()).into());
        }
        let (namespace, local) = self.resolve(self.document.name(node));
        let mut tag = Tag { node, namespace, local, ..Tag::default() };
        for attribute in attributes.into_iter().filter(|attribute| attribute.declared_prefix().is_none()) {
            match self.attribute_name(attribute.name) {
                (Some(Namespace::INSTANCE), "nil") => tag.is_nil = matches!(attribute.value.trim(), "true" | "1"),
                (Some(Namespace::INSTANCE), "type") => tag.xsi_type = Some(attribute.value),
                (Some(Namespace::SERIALIZATION), "Id") => tag.id = Some(attribute.value),
                (Some(Namespace::SERIALIZATION), "Ref") => tag.reference = Some(attribute.value),
                (Some(Namespace::INSTANCE | Namespace::SERIALIZATION), _) | (Some(Namespace::XML), "space") => {}
                _ => tag.attributes.push(attribute),
            }
        }
        Ok(tag)
    }

    fn resolve<'n>(&self, name: &'n str) -> (Option<Namespace>, &'n str) {
        let (prefix, local) = split(name);
        (self.bindings.iter().rfind(|(bound, _)| *bound == prefix).and_then(|(_, namespace)| *namespace), local)
    }

    fn attribute_name<'n>(&self, name: &'n str) -> (Option<Namespace>, &'n str) {
        if name.contains(':') { self.resolve(name) } else { (Some(Namespace::NONE), name) }
    }

    /// Calls `visit` for each child element, with its prefixes in scope.
    fn children(
        &mut self,
        parent: &Tag,
        mut visit: impl FnMut(&mut Self, usize, Tag<'a>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let outer = self.bindings.len();
        for (index, node) in self.document.elements(parent.node).enumerate() {
            let tag = self.open(node)?;
            visit(self, index, tag)?;
            self.bindings.truncate(outer);
        }
        Ok(())
    }

    /// Writes the value of an element. An object gets `$type` unless it has the type `declared`.
    fn value(&mut self, tag: &Tag<'a>, element: &Element, declared: Option<TypeId>) -> Result<(), Failure> {
        if let Some(id) = &tag.reference {
            return self.copy(id, declared);
        }
        let type_id = self.type_of(tag, element)?;
        let content = self.model.content(type_id);
        if tag.is_nil || !matches!(content, Content::Class(_)) {
            no_attributes(tag)?;
        }
        if tag.is_nil {
            if !is_blank(&self.text(tag)?) {
                return Err(Failure::new("is nil, and yet has text"));
            }
            if !element.is_nillable && self.model.simple(type_id).is_some_and(Simple::is_value_type) {
                return Err(Failure::new("is nil, which its type does not allow"));
            }
            return Ok(self.json.raw("null")?);
        }
        // Each parameter of a call numbers its objects anew.
        if let Some(id) = &tag.id {
            self.shared.remove(id);
        }
        let is_object = self.open_object(type_id, declared)?;
        let start = self.json.position();
        match content {
            Content::Simple(simple) => self.simple(simple, &self.text(tag)?)?,
            Content::Class(class) => self.members(tag, class)?,
            Content::List(items) => self.list(tag, items)?,
            Content::Dictionary { entry, key, value } => self.dictionary(tag, entry, [key, value])?,
            Content::DateTimeOffset(parts) => self.date_time_offset(tag, parts)?,
            Content::Any if is_blank(&self.text(tag)?) => self.json.raw("{}")?,
            Content::Any => return Err(Failure::new("may have any type, and names none with xsi:type")),
        }
        if let Some(id) = &tag.id {
            self.shared.insert(id.clone(), (type_id, start..self.json.position()));
        }
        self.close_object(is_object)
    }

    fn type_of(&self, tag: &Tag, element: &Element) -> Result<TypeId, Failure> {
        let Some(name) = &tag.xsi_type else { return Ok(element.type_id) };
        let (namespace, local) = self.resolve(name.trim());
        let is_allowed = |id: &TypeId| {
            *self.model.content(element.type_id) == Content::Any || self.model.distance(*id, element.type_id).is_some()
        };
        let found = namespace.and_then(|namespace| self.model.named(namespace, local)).filter(is_allowed);
        found.ok_or_else(|| Failure::quoting("has an xsi:type that the schema does not allow there", local))
    }

    /// Returns whether the type is a class. System.Text.Json reads `$type` only as the first member.
    fn open_object(&mut self, type_id: TypeId, declared: Option<TypeId>) -> Result<bool, Failure> {
        if self.model.class(type_id).is_none() {
            return Ok(false);
        }
        self.json.open('{')?;
        if let Some(name) = self.model.type_name(type_id).filter(|_| declared != Some(type_id)) {
            self.json.key(&["$type"])?;
            self.json.string(name)?;
        }
        Ok(true)
    }

    fn close_object(&mut self, is_object: bool) -> Result<(), Failure> {
        if is_object { Ok(self.json.close('}')?) } else { Ok(()) }
    }

    /// Repeats a shared value, as System.Text.Json does.
    fn copy(&mut self, id: &str, declared: Option<TypeId>) -> Result<(), Failure> {
        let cycle = || Failure::new("refers to an object that contains it or is missing, and JSON cannot express that");
        let (type_id, json) = self.shared.get(id).cloned().ok_or_else(cycle)?;
        let is_object = self.open_object(type_id, declared)?;
        self.json.repeat(json)?;
        self.close_object(is_object)
    }

    /// Returns the text of an element that may have no children.
    fn text(&self, tag: &Tag) -> Result<Cow<'a, str>, Failure> {
        match self.document.elements(tag.node).next() {
            Some(child) => Err(Failure::quoting(UNKNOWN_ELEMENT, split(self.document.name(child)).1)),
            None => Ok(self.document.significant_text(tag.node)?),
        }
    }

    fn no_text(&self, tag: &Tag) -> Result<(), Failure> {
        if is_blank(&self.document.significant_text(tag.node)?) {
            return Ok(());
        }
        Err(Failure::new("has text, where the schema has only elements"))
    }

    fn simple(&mut self, simple: &Simple, text: &str) -> Result<(), Failure> {
        self.effort.charge(simple.effort(text))?;
        let scalar = simple.to_json(text)?;
        match (simple, &scalar) {
            (Simple::Float, Scalar::Word(word))
                if self.has_wide_floats
                    && let Ok(single) = word.parse() =>
            {
                Ok(self.json.single(single)?)
            }
            _ => self.scalar(&scalar),
        }
    }

    /// Writes the text of an attribute, or of an element that has attributes.
    fn simple_of(&mut self, type_id: TypeId, text: &str) -> Result<(), Failure> {
        self.simple(self.model.simple(type_id).unwrap_or(&Simple::Text), text)
    }

    fn scalar(&mut self, scalar: &Scalar) -> Result<(), Failure> {
        match scalar {
            Scalar::String(text) => self.json.string(text)?,
            Scalar::Word(word) => self.json.raw(word)?,
            Scalar::Array(items) => {
                self.json.open('[')?;
                items.iter().try_for_each(|item| self.scalar(item))?;
                self.json.close(']')?;
            }
        }
        Ok(())
    }

    fn list(&mut self, tag: &Tag, items: &Choice) -> Result<(), Failure> {
        self.no_text(tag)?;
        self.json.open('[')?;
        self.children(tag, |this, index, item| {
            this.effort.charge(items.elements.len())?;
            let element = items.elements.iter().find(|element| item.is(&element.name));
            let element = element.ok_or_else(|| Failure::quoting(UNKNOWN_ELEMENT, item.local))?;
            this.value(&item, element, items.declared).map_err(|failure| failure.in_item(index))
        })?;
        Ok(self.json.close(']')?)
    }

    /// Calls `visit` for the two children of an element, which must be `parts` in that order.
    fn pair(
        &mut self,
        tag: &Tag,
        parts: [&Element; 2],
        mut visit: impl FnMut(&mut Self, usize, Tag<'a>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.no_text(tag)?;
        let mut rest = parts.iter();
        self.children(tag, |this, index, child| match rest.next() {
            Some(part) if child.is(&part.name) => visit(this, index, child),
            _ => Err(Failure::quoting(UNKNOWN_ELEMENT, child.local)),
        })?;
        rest.next().map_or(Ok(()), |part| Err(Failure::new("is missing").in_member(&part.name.local)))
    }

    fn dictionary(&mut self, tag: &Tag, entry: &Name, [key, value]: [&Element; 2]) -> Result<(), Failure> {
        self.no_text(tag)?;
        self.json.open('{')?;
        let mut keys = HashSet::new();
        self.children(tag, |this, index, child| {
            if !child.is(entry) {
                return Err(Failure::quoting(UNKNOWN_ELEMENT, child.local));
            }
            let written = this.pair(&child, [key, value], |this, position, part| match position {
                0 if keys.insert(this.key(&part, key)?) => Ok(()),
                0 => Err(Failure::new("repeats the key of an earlier entry")),
                _ => this.value(&part, value, Some(value.type_id)),
            });
            written.map_err(|failure| failure.in_item(index))
        })?;
        Ok(self.json.close('}')?)
    }

    /// Writes the key of a dictionary's entry as the name of a member, and returns that name.
    fn key(&mut self, tag: &Tag<'a>, element: &Element) -> Result<Vec<u8>, Failure> {
        let type_id = match tag.reference.as_ref().and_then(|id| self.shared.get(id)) {
            Some((type_id, _)) => *type_id,
            None => self.type_of(tag, element)?,
        };
        let start = self.json.position();
        match self.model.content(type_id) {
            // System.Text.Json writes such a key by name, although it writes a value by number.
            Content::Simple(simple @ Simple::Enumeration(_)) if tag.reference.is_none() => {
                let names = self.text(tag)?;
                self.effort.charge(simple.effort(&names))?;
                simple.to_json(&names)?;
                self.json.string(&names.split_ascii_whitespace().collect::<Vec<_>>().join(", "))?;
            }
            Content::Simple(_) | Content::DateTimeOffset(_) if !tag.is_nil || tag.reference.is_some() => {
                self.value(tag, element, None)?;
            }
            _ => return Err(Failure::new("has a key that is not a simple value, which JSON cannot express")),
        }
        Ok(self.json.make_key(start).to_vec())
    }

    fn date_time_offset(&mut self, tag: &Tag, parts: &[Element; 2]) -> Result<(), Failure> {
        let mut texts = [Cow::default(), Cow::default()];
        self.pair(tag, parts.each_ref(), |this, index, part| this.text(&part).map(|text| texts[index] = text))?;
        let time = temporal::with_offset(&texts[0], &texts[1]);
        Ok(self.json.string(&time.ok_or_else(|| Failure::new("is not a valid DateTimeOffset"))?)?)
    }

    /// Writes the members that the element has, and then those whose absence has a meaning.
    fn members(&mut self, tag: &Tag<'a>, class: &'m Class) -> Result<(), Failure> {
        if class.is_abstract {
            return Err(Failure::new("has an abstract class, and names no derived one with xsi:type"));
        }
        self.effort.charge(class.members.len())?;
        let mut is_present = vec![false; class.members.len()];
        for attribute in &tag.attributes {
            is_present[self.attribute(class, attribute)?] = true;
        }
        match class.members.iter().zip(&mut is_present).find(|(member, _)| matches!(member.place, Place::Text(_))) {
            Some((member, is_present)) => *is_present = self.text_member(tag, member)?,
            None => self.no_text(tag)?,
        }
        let mut run = None;
        self.children(tag, |this, _, child| this.child(class, &child, &mut is_present, &mut run))?;
        self.end_run(class, run)?;
        for (member, is_present) in class.members.iter().zip(is_present) {
            self.complete(class, member, is_present).map_err(|failure| failure.in_member(&member.name))?;
        }
        Ok(())
    }

    /// Writes an attribute, and returns the index of its member.
    fn attribute(&mut self, class: &Class, attribute: &Attribute) -> Result<usize, Failure> {
        let (namespace, local) = self.attribute_name(attribute.name);
        for &index in class.by_xml_name.get(local).into_iter().flatten() {
            let member = &class.members[index];
            if let Place::Attribute(declared) = &member.place
                && namespace == Some(declared.name.namespace)
            {
                self.json.key(&[&member.name])?;
                self.simple_of(declared.type_id, &attribute.value).map_err(|it| it.in_member(&member.name))?;
                return Ok(index);
            }
        }
        Err(unknown_attribute(attribute))
    }

    /// Writes the text of an element, and returns whether it has any.
    fn text_member(&mut self, tag: &Tag, member: &Member) -> Result<bool, Failure> {
        let text = self.document.significant_text(tag.node)?;
        // No flags are spelled as no text.
        let is_present = !text.is_empty() || member.occurs == Occurs::Required;
        if let (Place::Text(type_id), true) = (&member.place, is_present) {
            self.json.key(&[&member.name])?;
            self.simple_of(*type_id, &text).map_err(|failure| failure.in_member(&member.name))?;
        }
        Ok(is_present)
    }

    fn child(
        &mut self,
        class: &'m Class,
        tag: &Tag<'a>,
        is_present: &mut [bool],
        run: &mut Option<Run<'m>>,
    ) -> Result<(), Failure> {
        let current = run.as_ref().map(|run| run.index);
        let (index, choice, element) = self.find_member(class, tag, is_present, current)?;
        let member = &class.members[index];
        if current != Some(index) {
            self.end_run(class, run.take())?;
            self.json.key(&[&member.name])?;
            if member.occurs == Occurs::Repeated {
                self.json.open('[')?;
            }
        }
        is_present[index] = true;
        let run = run.get_or_insert_with(|| Run { index, elements: Vec::new(), count: 0 });
        run.elements.extend((choice.elements.len() > 1).then_some(element));
        let position = run.count;
        run.count += 1;
        let written = match &member.occurs {
            Occurs::Default(default) if self.is_empty_value(tag, element) => self.simple_of(element.type_id, default),
            _ => self.value(tag, element, choice.declared),
        };
        let written = written.map_err(|it| if member.occurs == Occurs::Repeated { it.in_item(position) } else { it });
        written.map_err(|failure| failure.in_member(&member.name))
    }

    /// Returns whether an element has no text, although its type needs some. It then stands for its default.
    fn is_empty_value(&self, tag: &Tag, element: &Element) -> bool {
        let needs_text = self.model.simple(element.type_id).is_some_and(|simple| simple.to_json("").is_err());
        needs_text && !tag.is_nil && tag.attributes.is_empty() && self.text(tag).is_ok_and(|text| text.is_empty())
    }

    /// Finds the first member that an element can still belong to. `current` is that of the element before it.
    fn find_member(
        &mut self,
        class: &'m Class,
        tag: &Tag,
        is_present: &[bool],
        current: Option<usize>,
    ) -> Result<(usize, &'m Choice, &'m Element), Failure> {
        let mut taken = None;
        for &index in class.by_xml_name.get(tag.local).into_iter().flatten() {
            let member = &class.members[index];
            let Place::Element(choice) = &member.place else { continue };
            self.effort.charge(choice.elements.len())?;
            let Some(element) = choice.elements.iter().find(|element| tag.is(&element.name)) else { continue };
            if !is_present[index] || member.occurs == Occurs::Repeated && current == Some(index) {
                return Ok((index, choice, element));
            }
            taken = Some(member);
        }
        Err(match taken {
            Some(member) => Failure::new("occurs again, where the schema does not allow it").in_member(&member.name),
            None => Failure::quoting(UNKNOWN_ELEMENT, tag.local),
        })
    }

    fn end_run(&mut self, class: &Class, run: Option<Run>) -> Result<(), Failure> {
        let Some(Run { index, elements, .. }) = run else { return Ok(()) };
        let member = &class.members[index];
        let is_repeated = member.occurs == Occurs::Repeated;
        if is_repeated {
            self.json.close(']')?;
        }
        let Some(companion) = class.companion(member, &Place::ElementName) else { return Ok(()) };
        self.json.key(&[&class.members[companion].name])?;
        let mut names = elements.iter().map(|element| Scalar::String(element.name.local.as_str().into()));
        if is_repeated {
            return self.scalar(&Scalar::Array(names.collect()));
        }
        names.try_for_each(|name| self.scalar(&name))
    }

    /// Writes what follows from the presence or absence of a member. An explicit null overrides the initial value that
    /// the class may give it.
    fn complete(&mut self, class: &Class, member: &Member, is_present: bool) -> Result<(), Failure> {
        if let Some(companion) = class.companion(member, &Place::Specified) {
            self.json.key(&[&class.members[companion].name])?;
            self.json.raw(if is_present { "true" } else { "false" })?;
        }
        if is_present || member.occurs == Occurs::Optional {
            return Ok(());
        }
        self.json.key(&[&member.name])?;
        match (&member.occurs, member.type_id()) {
            (Occurs::Default(default), Some(type_id)) => self.simple_of(type_id, default),
            (Occurs::Repeated, _) => Ok(self.json.raw("[]")?),
            (Occurs::Null, _) => Ok(self.json.raw("null")?),
            _ => Err(Failure::new("is missing")),
        }
    }
}

fn no_attributes(tag: &Tag) -> Result<(), Failure> {
    tag.attributes.first().map_or(Ok(()), |attribute| Err(unknown_attribute(attribute)))
}

fn unknown_attribute(attribute: &Attribute) -> Failure {
    Failure::quoting("has an attribute that the schema does not name", attribute.name)
}
