//! Converts XML to JSON in the stable shape, in which one type always has one shape as far as the XML or the route's
//! lists show the type.

mod collections;
mod dataset;
mod element;
mod form;
mod references;
mod scope;

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::rc::Rc;

use dataset::DataSet;
use element::{DeclaredType, Element, Place};
use form::Form;
pub(crate) use references::CopyBudget;
use references::Targets;
use scope::Scope;

use super::document::Document;
use super::members::Members;
use super::names::{NamedLists, local, plain, split};
use crate::Lists;
use crate::decode_error::BodyDecodeError;
use crate::json::JsonWriter;

pub(super) fn json(document: &Document, limit: usize, lists: &Lists) -> Result<Vec<u8>, BodyDecodeError> {
    let mut copies = CopyBudget::new(limit);
    let top = Place { is_named_by_type: true, ..Place::default() };
    let mut render = Renderer::new(document, None, top.clone(), limit, &mut copies, lists);
    render.json.open('{')?;
    render.json.key(&[plain(document.name(Document::ROOT))])?;
    render.element(Document::ROOT, &top)?;
    render.json.close('}')?;
    Ok(render.json.into_text())
}

/// Converts the elements in a SOAP envelope's body to an object.
pub(super) fn soap_body(
    document: &Document,
    body: usize,
    limit: usize,
    copies: &mut CopyBudget,
    lists: &Lists,
) -> Result<Vec<u8>, BodyDecodeError> {
    let envelope = Scope::default().enter(&document.attributes(Document::ROOT)?)?;
    let body = Element::read(document, body, &envelope)?;
    let top = body.inside(true);
    let mut render = Renderer::new(document, Some(body.index), top.clone(), limit, copies, lists);
    render.json.open('{')?;
    render.members(&body, &top, Arrays::default())?;
    render.text(&body)?;
    render.json.close('}')?;
    Ok(render.json.into_text())
}

struct Renderer<'d, 'a> {
    document: &'d Document<'a>,
    lists: NamedLists<'d>,
    /// The SOAP body, or `None` if the whole document is converted.
    body: Option<usize>,
    /// The place of the outermost converted elements.
    top: Place<'a>,
    /// Collected at the first reference.
    targets: Option<Targets<'a>>,
    copies: &'d mut CopyBudget,
    /// Whether a value is being repeated for a reference.
    is_copy: bool,
    /// The nested tables of the `DataSet` that is being written.
    nested_tables: Option<Rc<HashMap<String, BTreeSet<String>>>>,
    json: JsonWriter,
}

/// The members of an object that are always arrays, beside those that the route names as repeated.
#[derive(Clone, Copy, Default)]
struct Arrays<'n> {
    /// The items of a wrapper that has more data than an array can hold.
    item: Option<&'n str>,
    tables: Option<&'n BTreeSet<String>>,
    all: bool,
}

impl<'d, 'a> Renderer<'d, 'a> {
    fn new(
        document: &'d Document<'a>,
        body: Option<usize>,
        top: Place<'a>,
        limit: usize,
        copies: &'d mut CopyBudget,
        lists: &'d Lists,
    ) -> Self {
        let (lists, json) = (NamedLists(lists), JsonWriter::new(limit));
        Self { document, lists, body, top, targets: None, copies, is_copy: false, nested_tables: None, json }
    }

    fn element(&mut self, index: usize, place: &Place<'a>) -> Result<(), BodyDecodeError> {
        let document = self.document;
        let element = Element::read(document, index, &place.scope)?;
        if let Some(id) = element.reference.as_ref().filter(|_| element.is_blank() && element.attributes.is_empty()) {
            return self.reference(id, index);
        }
        match Form::of(document, &element, place, self.lists)? {
            Form::Null => self.json.raw("null"),
            Form::Text if element.reference.is_none() => self.json.string(&element.text),
            Form::List { is_named_by_type } => self.array(document.elements(index), &element.inside(is_named_by_type)),
            Form::Collection(collection) => self.array(collection.items.into_iter(), &collection.place),
            Form::DataSet(set) => self.data_set(&element, *set),
            Form::Text | Form::Object => self.object(&element, place),
        }
    }

    /// Repeats a shared string or list, so that it looks like any other. Objects can form cycles, and stay references.
    fn reference(&mut self, id: &str, from: usize) -> Result<(), BodyDecodeError> {
        if self.targets.is_none() {
            self.targets = Some(self.find_targets()?);
        }
        let Some((index, place)) = self.targets.as_ref().and_then(|targets| targets.value(id, from)) else {
            return self.object_reference(id);
        };
        self.copies.charge(self.document.size(index))?;
        let was_copy = mem::replace(&mut self.is_copy, true);
        self.element(index, &place)?;
        self.is_copy = was_copy;
        Ok(())
    }

    fn find_targets(&self) -> Result<Targets<'a>, BodyDecodeError> {
        let mut targets = Targets::default();
        let mut add = |element| targets.add(self.document, element, &self.top, self.lists);
        match self.body {
            Some(body) => self.document.elements(body).try_for_each(add)?,
            None => add(Document::ROOT)?,
        }
        Ok(targets)
    }

    fn object_reference(&mut self, id: &str) -> Result<(), BodyDecodeError> {
        self.json.open('{')?;
        self.string_member(&["$ref"], id)?;
        self.json.close('}')
    }

    fn object(&mut self, element: &Element<'a>, place: &Place<'a>) -> Result<(), BodyDecodeError> {
        if let Some(id) = element.id.as_ref().filter(|_| self.is_copy) {
            return self.object_reference(id);
        }
        self.json.open('{')?;
        for (key, id) in [("$id", &element.id), ("$ref", &element.reference)] {
            if let Some(id) = id {
                self.string_member(&[key], id)?;
            }
        }
        if let DeclaredType::Named(name) = &element.declared_type {
            self.string_member(&["$type"], name)?;
        }
        self.attributes(element)?;
        let nested = self.nested_tables.clone();
        let tables = nested.as_ref().and_then(|nested| nested.get(local(element.name)));
        let item = self.lists.item_of(place.parent, element.name);
        self.members(element, &element.inside(false), Arrays { item, tables, all: false })?;
        self.text(element)?;
        self.json.close('}')
    }

    /// Writes the attributes without their prefixes, except for `xml:` and for names that would then collide.
    fn attributes(&mut self, element: &Element) -> Result<(), BodyDecodeError> {
        let mut uses = HashMap::<_, usize>::new();
        if element.attributes.iter().any(|attribute| attribute.name.contains(':')) {
            for attribute in &element.attributes {
                *uses.entry(local(attribute.name)).or_default() += 1;
            }
        }
        for attribute in &element.attributes {
            let (prefix, name) = split(attribute.name);
            let keeps_prefix = prefix == "xml" || uses.get(name).is_some_and(|uses| *uses > 1);
            self.string_member(&["@", if keeps_prefix { attribute.name } else { name }], &attribute.value)?;
        }
        Ok(())
    }

    /// Writes the children by their plain names. Children that share one become an array, so that none is lost.
    fn members(&mut self, parent: &Element<'a>, inside: &Place<'a>, arrays: Arrays) -> Result<(), BodyDecodeError> {
        let document = self.document;
        let mut members = Members::new(document.elements(parent.index), |child| plain(document.name(child)));
        for member in members.iter() {
            let name = document.name(member.first);
            self.json.key(&[plain(name)])?;
            let is_array = member.is_repeated()
                || arrays.all
                || arrays.item == Some(local(name))
                || arrays.tables.is_some_and(|tables| tables.contains(local(name)))
                || inside.parent.is_some_and(|parent| self.lists.repeated(parent, name).is_some());
            if is_array {
                self.array(member.elements(), inside)?;
            } else {
                self.element(member.first, inside)?;
            }
        }
        let tables = arrays.tables.into_iter().flatten().map(String::as_str);
        let lists = self.lists.repeated_in(parent.name).into_iter().chain(arrays.item).chain(tables);
        self.empty_arrays(lists.map(plain).filter(|list| members.add_absent(list)))
    }

    fn empty_arrays<'n>(&mut self, keys: impl Iterator<Item = &'n str>) -> Result<(), BodyDecodeError> {
        for key in keys {
            self.json.key(&[key])?;
            self.json.raw("[]")?;
        }
        Ok(())
    }

    fn text(&mut self, element: &Element) -> Result<(), BodyDecodeError> {
        // Without attributes or a type, a blank element is an object only because it could have had children.
        let is_layout = element.is_blank() && element.attributes.is_empty();
        if element.is_nil {
            self.json.key(&["#text"])?;
            self.json.raw("null")
        } else if element.text.is_empty() || is_layout {
            Ok(())
        } else {
            self.string_member(&["#text"], &element.text)
        }
    }

    fn array(&mut self, items: impl Iterator<Item = usize>, place: &Place<'a>) -> Result<(), BodyDecodeError> {
        self.json.open('[')?;
        for item in items {
            self.element(item, place)?;
        }
        self.json.close(']')
    }

    /// Writes each table as an array of rows, then the original rows and the errors if there are any.
    fn data_set(&mut self, element: &Element<'a>, set: DataSet<'a>) -> Result<(), BodyDecodeError> {
        self.json.open('{')?;
        if let DeclaredType::Named(name) = &element.declared_type {
            self.string_member(&["$type"], name)?;
        }
        let outer = self.nested_tables.replace(Rc::new(set.tables.nested));
        let rows = Arrays { all: true, ..Arrays::default() };
        match &set.current {
            Some(current) => {
                self.members(current, &current.inside(true), Arrays { tables: Some(&set.tables.top), ..rows })?;
            }
            None => self.empty_arrays(set.tables.top.iter().map(String::as_str))?,
        }
        // The other sections have no nested rows.
        self.nested_tables = None;
        for section in &set.sections {
            self.json.key(&["$", local(section.name)])?;
            self.json.open('{')?;
            self.members(section, &section.inside(true), rows)?;
            self.json.close('}')?;
        }
        self.nested_tables = outer;
        self.json.close('}')
    }

    fn string_member(&mut self, key: &[&str], value: &str) -> Result<(), BodyDecodeError> {
        self.json.key(key)?;
        self.json.string(value)
    }
}
