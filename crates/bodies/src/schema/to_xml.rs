//! Converts JSON to XML by a schema.

pub(super) mod calls;

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::fmt::Write as _;

use super::error::{Effort, Failure};
use super::model::{Choice, Class, Content, Element, Member, Model, Name, Namespace, Occurs, Place, Root, TypeId};
use super::naming::{self, Named};
use super::selection::{Selector, TYPE_MEMBER};
use super::simple::{Simple, is_zero};
use super::{SchemaBody, temporal};
use crate::json_index::{self, JsonIndex, Value, unescaped};
use crate::xml::write::{DECLARATION, push_attribute, push_content};
use crate::{BodyEncodeError, BodyFormat, limits};

/// The likely reason for an object without members.
const FIELDS_LEFT_OUT: &str = "the publisher has probably left out the fields of its class, as System.Text.Json does \
    without IncludeFields";

pub(super) fn convert(model: &Model, text: &str, type_names: &[String]) -> Result<SchemaBody, Failure> {
    let json = JsonIndex::read(text)?;
    let (value, in_envelope) = unwrapped(&json)?;
    let named = roots_named(model, &names(&in_envelope, type_names))?;
    let mut writer = Writer::new(model, &json, text.len());
    writer.xml.push_str(DECLARATION);
    let root = writer.root(&named, value)?;
    Ok(writer.finish(&root.class, BodyFormat::Xml))
}

/// Returns the message in the envelope that `MassTransit` publishes by default, and the names of its types. For any
/// other JSON, it returns the whole.
fn unwrapped<'a>(json: &JsonIndex<'a>) -> Result<(usize, Vec<Cow<'a, str>>), Failure> {
    let members = members_of(json, 0)?;
    let member = |wanted: &str| members.iter().find(|(name, _)| name == wanted).map(|(_, value)| *value);
    let (Some(message), Some(types)) = (member("message"), member("messageType")) else { return Ok((0, Vec::new())) };
    let urn = |name| match json.value(name) {
        Value::String(name) if name.starts_with("\"urn:message:") => unescaped(name).ok(),
        _ => None,
    };
    let names: Vec<_> = json.children(types).filter_map(urn).collect();
    Ok((if names.is_empty() { 0 } else { message }, names))
}

/// Returns the publisher's names for the class, the most exact one first.
fn names<'n>(in_envelope: &'n [Cow<str>], type_names: &'n [String]) -> Vec<&'n str> {
    /// A class names itself, and then its base classes and interfaces.
    const MOST_NAMES: usize = 32;
    let names = in_envelope.iter().map(AsRef::as_ref).chain(type_names.iter().flat_map(|names| names.split(';')));
    names.take(MOST_NAMES).filter(|name| !name.is_empty()).collect()
}

/// If the schema has none of `names`, the publisher may only have its own name for the one message of the schema. Among
/// several, the members could fit the wrong one.
fn roots_named<'m>(model: &'m Model, names: &[&str]) -> Result<Named<'m>, Failure> {
    match (naming::find(model, &model.roots, names), names.first()) {
        (Some(named), _) => Ok(named),
        (None, Some(name)) if model.has_several_messages => {
            Err(Failure::quoting("is published with a type that is no class of the schema", name))
        }
        (None, _) => Ok(Named { roots: model.roots.iter().collect(), derived: None }),
    }
}

fn members_of<'a>(json: &JsonIndex<'a>, value: usize) -> Result<Vec<json_index::Member<'a>>, BodyEncodeError> {
    if json.value(value) == Value::Object { json.members(value) } else { Ok(Vec::new()) }
}

struct Writer<'m, 'a> {
    model: &'m Model,
    json: &'m JsonIndex<'a>,
    selector: Selector<'m, 'a>,
    xml: String,
    limit: usize,
    default_namespace: Namespace,
    /// The other namespaces in use. The root declares their prefixes.
    prefixed: BTreeSet<usize>,
    /// Whether the current root has a simple value at any level.
    has_value: bool,
    /// The first class in the current root of which the JSON has an object without members.
    empty_class: Option<&'m str>,
    warning: Option<String>,
    is_empty: bool,
}

impl<'m, 'a> Writer<'m, 'a> {
    fn new(model: &'m Model, json: &'m JsonIndex<'a>, size: usize) -> Self {
        Self {
            model,
            json,
            selector: Selector { model, json, effort: Effort::new(), buffer: String::new() },
            xml: String::new(),
            limit: limits::expanded_size(size),
            default_namespace: Namespace::NONE,
            prefixed: BTreeSet::new(),
            has_value: false,
            empty_class: None,
            warning: None,
            is_empty: false,
        }
    }

    fn finish(self, class: &str, form: BodyFormat) -> SchemaBody {
        SchemaBody { warning: self.warning, is_empty: self.is_empty, ..SchemaBody::new(self.xml.into(), class, form) }
    }

    /// Writes a value as one of the named roots, and returns that.
    fn root(&mut self, named: &Named<'m>, value: usize) -> Result<&'m Root, Failure> {
        if self.json.is_null(value) {
            return Err(Failure::new("is null"));
        }
        let members = members_of(self.json, value)?;
        let elements: Vec<_> = named.roots.iter().map(|root| root.value()).collect();
        let selected = self.selector.select_root(&elements, named.derived, value, &members);
        let (element, type_id) = selected.map_err(|failure| self.explained(failure, value))?;
        let root = named.roots.iter().find(|root| root.value() == element);
        let root = *root.ok_or_else(|| Failure::new("has none of the types that the schema allows"))?;

        let start = self.xml.len();
        let is_qualified = !self.model.has_unqualified_names;
        self.default_namespace = if is_qualified { root.element.name.namespace } else { Namespace::NONE };
        if root.parameter.is_some() {
            self.start(&root.element.name)?;
            self.xml.push('>');
        }
        self.typed_element(element, type_id, value, &members).map_err(|failure| failure.in_member(&root.class))?;
        if root.parameter.is_some() {
            self.end(&root.element.name);
        }
        self.declare_namespaces(start);
        self.report_empty_class();
        Ok(root)
    }

    /// Adds the likely reason to the failure of an object without members.
    fn explained(&self, failure: Failure, value: usize) -> Failure {
        if self.is_empty_object(value) { failure.advising(FIELDS_LEFT_OUT) } else { failure }
    }

    fn is_empty_object(&self, value: usize) -> bool {
        self.json.value(value) == Value::Object && self.json.children(value).next().is_none()
    }

    /// Beside other values, an empty object may well be one whose members are all null, so it is only worth a warning.
    fn report_empty_class(&mut self) {
        let has_value = std::mem::take(&mut self.has_value);
        let Some(class) = self.empty_class.take().filter(|_| !self.is_empty) else { return };
        self.warning = Some(format!("an object is empty, although the class {class} has members; {FIELDS_LEFT_OUT}"));
        self.is_empty = !has_value;
    }

    /// Declares the namespaces in use in the tag that begins at `start`.
    fn declare_namespaces(&mut self, start: usize) {
        let mut declarations = String::new();
        if self.default_namespace != Namespace::NONE {
            push_attribute(&mut declarations, "xmlns", &self.model.namespaces[self.default_namespace.0]);
        }
        push_attribute(&mut declarations, "xmlns:xsi", Namespace::KNOWN[Namespace::INSTANCE.0]);
        for index in std::mem::take(&mut self.prefixed) {
            push_attribute(&mut declarations, &format!("xmlns:n{index}"), &self.model.namespaces[index]);
        }
        let name_length = self.xml[start..].find([' ', '>']).unwrap_or_default();
        self.xml.insert_str(start + name_length, &declarations);
    }

    /// Appends a qualified name. The default namespace does not apply to an attribute.
    fn push_name(&mut self, name: &Name, is_attribute: bool) {
        match name.namespace {
            Namespace::NONE => {}
            Namespace::XML => self.xml.push_str("xml:"),
            namespace if namespace == self.default_namespace && !is_attribute => {}
            Namespace(index) => {
                self.prefixed.insert(index);
                // Writing to a string can't fail.
                let _ = write!(self.xml, "n{index}:");
            }
        }
        self.xml.push_str(&name.local);
    }

    /// Begins a start tag, and leaves it open for attributes.
    fn start(&mut self, name: &Name) -> Result<(), Failure> {
        if self.xml.len() > self.limit {
            return Err(
                BodyEncodeError::about_form(format!("its XML would be larger than {} bytes", self.limit)).into()
            );
        }
        self.xml.push('<');
        self.push_name(name, false);
        Ok(())
    }

    fn end(&mut self, name: &Name) {
        self.xml.push_str("</");
        self.push_name(name, false);
        self.xml.push('>');
    }

    fn start_typed(&mut self, element: &Element, type_id: TypeId) -> Result<(), Failure> {
        self.start(&element.name)?;
        if let Some(name) = self.model.types[type_id].name.as_ref().filter(|_| type_id != element.type_id) {
            self.xml.push_str(" xsi:type=\"");
            self.push_name(name, false);
            self.xml.push('"');
        }
        Ok(())
    }

    fn text_element(&mut self, element: &Element, type_id: TypeId, text: &str) -> Result<(), Failure> {
        self.has_value = true;
        self.start_typed(element, type_id)?;
        self.xml.push('>');
        push_content(&mut self.xml, text);
        self.end(&element.name);
        Ok(())
    }

    fn nil(&mut self, element: &Element) -> Result<(), Failure> {
        self.start(&element.name)?;
        self.xml.push_str(" xsi:nil=\"true\"/>");
        Ok(())
    }

    /// Writes a value as one of `elements`.
    fn element(&mut self, elements: &[&'m Element], value: usize) -> Result<(), Failure> {
        if self.json.is_null(value) {
            return self.nil(elements.iter().find(|element| element.is_nillable).ok_or_else(not_nullable)?);
        }
        let members = members_of(self.json, value)?;
        let (element, type_id) = self.selector.select(elements, value, &members)?;
        self.typed_element(element, type_id, value, &members)
    }

    /// Like [`Self::element`]. `name` is the value in JSON, if any, that names the element.
    fn chosen(&mut self, choice: &'m Choice, value: usize, name: Option<usize>) -> Result<(), Failure> {
        if let [only] = choice.elements.as_slice() {
            return self.element(&[only], value);
        }
        self.selector.effort.charge(choice.elements.len())?;
        let name = name.map(|name| self.scalar(name)).transpose()?.flatten();
        let is_named = |element: &&Element| name.as_ref().is_none_or(|it| it.eq_ignore_ascii_case(&element.name.local));
        match choice.elements.iter().filter(is_named).collect::<Vec<_>>().as_slice() {
            [] => Err(Failure::new("has an ElementName that is not the name of one of its elements")),
            elements => self.element(elements, value),
        }
    }

    fn typed_element(
        &mut self,
        element: &'m Element,
        type_id: TypeId,
        value: usize,
        members: &[json_index::Member<'a>],
    ) -> Result<(), Failure> {
        let content = self.model.content(type_id);
        if let Content::Simple(simple) = content {
            let text = self.simple(simple, value)?;
            return self.text_element(element, type_id, &text);
        }
        self.start_typed(element, type_id)?;
        if !matches!(content, Content::Class(_)) {
            self.xml.push('>');
        }
        match (content, self.json.value(value)) {
            (Content::Class(class), Value::Object) => {
                let name = self.model.type_name(type_id).unwrap_or(&element.name.local);
                self.object(class, name, members).map_err(|failure| self.explained(failure, value))?;
            }
            (Content::List(items), _) => self.items(items, value, None)?,
            (Content::Dictionary { entry, key, value }, Value::Object) => self.entries(entry, key, value, members)?,
            (Content::DateTimeOffset(elements), _) => {
                let texts = self.scalar(value)?.and_then(|text| temporal::split_offset(&text));
                let texts = texts.ok_or_else(|| Failure::new("is not a date and time with an offset"))?;
                elements.iter().zip(texts).try_for_each(|(part, text)| self.text_element(part, part.type_id, &text))?;
            }
            (Content::Any, _) => {}
            _ => return Err(Failure::new("is not an object")),
        }
        self.end(&element.name);
        Ok(())
    }

    /// Returns the text of a string, number or boolean.
    fn scalar(&self, value: usize) -> Result<Option<Cow<'a, str>>, Failure> {
        Ok(match self.json.value(value) {
            Value::String(text) => Some(unescaped(text).map_err(|_| Failure::new("has an unpaired surrogate"))?),
            Value::Word("null") | Value::Object | Value::Array => None,
            Value::Word(word) => Some(word.into()),
        })
    }

    fn simple(&mut self, simple: &Simple, value: usize) -> Result<Cow<'a, str>, Failure> {
        self.has_value = true;
        // The XML of an unwritten time looks like an empty object, so a publisher may have made it one.
        if matches!(simple, Simple::Unwritten(_)) && self.is_empty_object(value) {
            return Ok("".into());
        }
        if let (Simple::List(item), Value::Array) = (simple, self.json.value(value)) {
            let texts = self.json.children(value).map(|value| self.simple(item, value));
            let texts = texts.collect::<Result<Vec<_>, _>>()?;
            let is_one_word = |text: &Cow<str>| !text.is_empty() && !text.contains([' ', '\t', '\r', '\n']);
            return if texts.iter().all(is_one_word) { Ok(texts.join(" ").into()) } else { Err(simple.mismatch()) };
        }
        let text = self.scalar(value)?.ok_or_else(|| simple.mismatch())?;
        self.selector.effort.charge(simple.effort(&text))?;
        match text {
            Cow::Borrowed(text) => simple.to_xml(text),
            Cow::Owned(text) if *simple == Simple::Text => Ok(text.into()),
            Cow::Owned(text) => Ok(simple.to_xml(&text)?.into_owned().into()),
        }
    }

    /// `names` is the array, if any, that names the element of each item.
    fn items(&mut self, items: &'m Choice, array: usize, names: Option<usize>) -> Result<(), Failure> {
        if self.json.value(array) != Value::Array {
            return Err(Failure::new("is not an array"));
        }
        let json = self.json;
        let mut names = names.into_iter().flat_map(|names| json.children(names));
        for (index, item) in json.children(array).enumerate() {
            self.chosen(items, item, names.next()).map_err(|failure| failure.in_item(index))?;
        }
        Ok(())
    }

    fn entries(
        &mut self,
        entry: &Name,
        key: &Element,
        value: &'m Element,
        members: &[json_index::Member],
    ) -> Result<(), Failure> {
        // The keys of a `Hashtable` may have any type.
        let string = self.model.named(Namespace::XSD, "string");
        let key_type = string.filter(|_| *self.model.content(key.type_id) == Content::Any).unwrap_or(key.type_id);
        let mut keys = HashSet::new();
        for (index, (name, json)) in members.iter().enumerate() {
            let mut write = || {
                let unusable = || Failure::new("has a key that is not a simple value, which JSON cannot express");
                let simple = self.model.simple(key_type).ok_or_else(unusable)?;
                self.selector.effort.charge(simple.effort(name))?;
                let text = simple.to_xml(name).map_err(|failure| failure.in_member(&key.name.local))?;
                self.start(entry)?;
                self.xml.push('>');
                self.text_element(key, key_type, &text)?;
                if !keys.insert(text) {
                    return Err(Failure::new("repeats the key of an earlier entry"));
                }
                self.element(&[value], *json)?;
                self.end(entry);
                Ok(())
            };
            write().map_err(|failure: Failure| failure.in_item(index))?;
        }
        Ok(())
    }

    /// Writes the attributes and the content of an object, in the order of its class.
    fn object(&mut self, class: &'m Class, name: &'m str, members: &[json_index::Member]) -> Result<(), Failure> {
        let values = self.values_by_member(class, members)?;
        if !values.is_empty() && values.iter().all(Option::is_none) {
            self.empty_class.get_or_insert(name);
        }
        for is_attribute in [true, false] {
            for (member, value) in class.members.iter().zip(&values) {
                if matches!(member.place, Place::Attribute(_)) == is_attribute {
                    let companion = member.companion.and_then(|index| values[index]);
                    self.member(class, member, *value, companion).map_err(|it| it.in_member(&member.name))?;
                }
            }
            if is_attribute {
                self.xml.push('>');
            }
        }
        Ok(())
    }

    fn values_by_member(
        &mut self,
        class: &Class,
        members: &[json_index::Member],
    ) -> Result<Vec<Option<usize>>, Failure> {
        self.selector.effort.charge(class.members.len())?;
        let mut values = vec![None; class.members.len()];
        for (name, value) in members.iter().filter(|(name, _)| name != TYPE_MEMBER) {
            match class.member_named(name, &mut self.selector.buffer) {
                Some(index) if values[index].replace(*value).is_none() => {}
                Some(index) => return Err(Failure::new("occurs twice").in_member(&class.members[index].name)),
                // Nothing is lost with it.
                None if self.json.is_null(*value) => {}
                None => return Err(Failure::quoting("has a member that the schema does not name", name)),
            }
        }
        Ok(values)
    }

    fn member(
        &mut self,
        class: &Class,
        member: &'m Member,
        value: Option<usize>,
        companion: Option<usize>,
    ) -> Result<(), Failure> {
        let is_null = value.is_some_and(|value| self.json.is_null(value));
        let value = value.filter(|_| !is_null);
        let flag = companion.filter(|_| class.companion(member, &Place::Specified).is_some());
        let value = match (value, flag.map(|flag| self.json.value(flag))) {
            (None, Some(Value::Word("true"))) => {
                return Err(Failure::new("is missing, although it is marked Specified"));
            }
            (None, _) => return self.without_value(class, member, is_null),
            (Some(value), Some(Value::Word("false"))) => return self.unspecified(member, value),
            (Some(value), _) => value,
        };
        let model = self.model;
        let simple = |type_id| model.simple(type_id).unwrap_or(&Simple::Text);
        match &member.place {
            Place::Element(items) if member.occurs == Occurs::Repeated => self.items(items, value, companion)?,
            Place::Element(choice) => self.chosen(choice, value, companion)?,
            Place::Attribute(attribute) => {
                let text = self.simple(simple(attribute.type_id), value)?;
                let start = self.xml.len();
                self.push_name(&attribute.name, true);
                let name = self.xml.split_off(start);
                push_attribute(&mut self.xml, &name, &text);
            }
            Place::Text(type_id) => {
                let text = self.simple(simple(*type_id), value)?;
                push_content(&mut self.xml, &text);
            }
            Place::Specified | Place::ElementName => {}
        }
        Ok(())
    }

    /// Handles a member whose `…Specified` is false. `XmlSerializer` would drop its value, and a service easily forgets
    /// to set the flag.
    fn unspecified(&mut self, member: &Member, value: usize) -> Result<(), Failure> {
        let model = self.model;
        let Some(simple) = member.type_id().and_then(|type_id| model.simple(type_id)) else { return Ok(()) };
        let is_unset = match simple {
            Simple::Enumeration(names) => {
                self.json.value(value) == Value::Word("0")
                    || self.simple(simple, value).is_ok_and(|name| names.is_default(&name))
            }
            _ => is_zero(&self.simple(simple, value)?),
        };
        if is_unset { Ok(()) } else { Err(Failure::new("has a value, although it is not marked Specified")) }
    }

    /// Handles a member that is null or missing. Leaving it out must not give the reader another value in its place.
    fn without_value(&mut self, class: &Class, member: &Member, is_null: bool) -> Result<(), Failure> {
        let nillable = match &member.place {
            Place::Element(choice) => choice.elements.first().filter(|element| element.is_nillable),
            _ => None,
        };
        match (&member.occurs, nillable) {
            (Occurs::Null, Some(element)) => self.nil(element),
            (Occurs::Default(_), Some(element)) if is_null => self.nil(element),
            (Occurs::Required | Occurs::Default(_), _) if is_null => Err(not_nullable()),
            (Occurs::Optional, _) if is_null && class.is_data_contract => Err(not_nullable()),
            (Occurs::Required, _) => Err(Failure::new("is missing")),
            _ => Ok(()),
        }
    }
}

fn not_nullable() -> Failure {
    Failure::new("is null, which the schema does not allow")
}
