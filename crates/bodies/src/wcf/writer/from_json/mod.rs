//! Converts JSON to WCF calls in the XML that `DataContractSerializer` reads.
//!
//! That serializer skips an element with the wrong name, namespace or position without an error. So whatever the JSON
//! and the settings leave open is refused, not guessed.

mod items;
mod namespaces;
mod object;

use std::borrow::Cow;

use namespaces::{Namespace, SERVICE_PREFIX};
use object::{Object, encoded};

use super::binary_xml::{BinaryWriter, Tag};
use super::frame::Frame;
use super::options::contract_namespace;
use super::{WcfOptions, envelope};
use crate::json_index::{JsonIndex, Value};
use crate::xml::ARRAYS;
use crate::xml::write::{SCHEMA_INSTANCE, SERIALIZATION, check_list, scalar_text, split_name};
use crate::{BodyEncodeError, Lists};

pub(super) fn write(json: &str, options: &WcfOptions, lists: &Lists, frame: &mut Frame) -> Result<(), BodyEncodeError> {
    let index = JsonIndex::read(json)?;
    match index.value(0) {
        Value::Array => index.children(0).try_for_each(|value| call(&index, value, options, lists, frame)),
        _ => call(&index, 0, options, lists, frame),
    }
}

fn call(
    index: &JsonIndex,
    call: usize,
    options: &WcfOptions,
    lists: &Lists,
    frame: &mut Frame,
) -> Result<(), BodyEncodeError> {
    let malformed = || BodyEncodeError::new(r#"a WCF call in JSON must be like {"Operation":{"parameter":7}}"#);
    let members = if index.value(call) == Value::Object { index.members(call)? } else { Vec::new() };
    let [(name, value)] = <[_; 1]>::try_from(members).map_err(|_| malformed())?;
    let name = encoded(name)?;
    let (prefix, operation) = split_name(&name);
    let mut tag = Tag::new(prefix, operation);
    let object = match index.value(value) {
        Value::Object => Object::read(index, value, &mut tag)?,
        Value::Word("null") => Object::default(),
        _ => return Err(malformed()),
    };
    let service = match object.namespace.as_deref().or_else(|| tag.declared(prefix)) {
        Some(namespace) => namespace.to_owned(),
        None => options.namespace_of(operation)?,
    };
    tag.declare("", service.as_str());
    envelope::wrap(operation, options, frame, |xml| {
        let place = Place { parent: operation, namespace: Some(Namespace::Service), data: None };
        let mut writer = Writer { index, options, lists, service: &service, xml };
        writer.object(tag, object, None, place)
    })
}

struct Writer<'a> {
    index: &'a JsonIndex<'a>,
    options: &'a WcfOptions,
    lists: &'a Lists,
    /// The namespace of the service contract.
    service: &'a str,
    xml: &'a mut BinaryWriter,
}

/// What an element determines for its children.
#[derive(Clone, Copy)]
struct Place<'n> {
    /// The element's local name.
    parent: &'n str,
    /// The namespace of the children, if it is known.
    namespace: Option<Namespace>,
    /// The namespace of data contracts further down, if it is known.
    data: Option<Namespace>,
}

impl Writer<'_> {
    /// Writes an object's member. `item` is the name of the object's items, if it wraps a list.
    fn member(&mut self, name: &str, value: usize, item: Option<&str>, place: Place) -> Result<(), BodyEncodeError> {
        let (prefix, local) = split_name(name);
        let own_item = self.lists.item_of(Some(place.parent), local);
        let is_repeated = item == Some(local)
            || self.lists.is_repeated(Some(place.parent), local)
            || (!prefix.is_empty() && own_item.is_none());
        if is_repeated && self.index.value(value) == Value::Array {
            return self.index.children(value).try_for_each(|value| self.element(name, value, place));
        }
        let may_be_dictionary = |item| items::is_entry(item) && self.index.value(value) == Value::Object;
        if let Some(item) = own_item.filter(|item| !is_repeated && !may_be_dictionary(item)) {
            check_list(self.index, name, item, value)?;
        }
        self.element(name, value, place)
    }

    fn element(&mut self, name: &str, value: usize, place: Place) -> Result<(), BodyEncodeError> {
        let (prefix, local) = split_name(name);
        let mut tag = Tag::new(prefix, local);
        if prefix.is_empty() {
            tag.prefix = place.namespace.map_or("", Namespace::prefix).into();
        }
        let named_item = self.lists.item_of(Some(place.parent), local);
        match self.index.value(value) {
            Value::Object => match named_item {
                Some(entry) if self.is_dictionary(entry, value)? => self.dictionary(tag, entry, value, place),
                _ => {
                    let mut object = Object::read(self.index, value, &mut tag)?;
                    let inside = self.enter(&mut tag, local, named_item, Some(&mut object), place)?;
                    if !self.options.keep_order && inside.namespace.is_some() && named_item.is_none() {
                        object.sort();
                    }
                    self.object(tag, object, named_item, inside)
                }
            },
            Value::Array => self.list(tag, named_item.or_else(|| items::implied_by(local)), value, place),
            scalar => {
                check_namespace(&tag, place)?;
                let text = scalar_text(name, scalar)?;
                if text.is_none() {
                    tag.attributes.push(("i:nil".into(), "true".into()));
                    self.xml.require(&mut tag, "i", SCHEMA_INSTANCE);
                }
                self.xml.start(&tag)?;
                self.xml.end(&text.unwrap_or_default())
            }
        }
    }

    /// Declares the namespaces for the content of an object or list, and returns the place of that content.
    fn enter<'t, 'n>(
        &self,
        tag: &mut Tag<'t>,
        name: &'n str,
        item: Option<&str>,
        object: Option<&mut Object<'t>>,
        place: Place,
    ) -> Result<Place<'n>, BodyEncodeError> {
        let has_text = object.as_ref().is_some_and(|object| object.text.is_some());
        let written = object.and_then(|object| object.namespace.take());
        // Without members, or without a namespace from its parent, `@xmlns` can only mean the element itself.
        let has_own_prefix = tag.prefix != place.namespace.map_or("", Namespace::prefix);
        let is_own = written.is_some() && !has_own_prefix && (has_text || place.namespace.is_none());
        let setting = |name: &String| Cow::Owned(contract_namespace(name).into_owned());
        let exception = written.or_else(|| self.options.member_namespaces.get(name).map(setting));
        let is_exception = exception.is_some();
        let is_parameter = place.namespace == Some(Namespace::Service);
        let is_built_in = item.is_some_and(items::is_built_in) && !is_exception;
        let declared = exception.or_else(|| self.options.data_namespace.as_ref().filter(|_| is_parameter).map(setting));
        let data = declared.map(|namespace| Namespace::declare(tag, namespace)).or(place.data);
        if is_own {
            tag.prefix = data.map_or("", Namespace::prefix).into();
        } else {
            check_namespace(tag, place)?;
            self.keep_own_namespace(tag, place);
        }
        if is_parameter {
            self.xml.require(tag, "i", SCHEMA_INSTANCE);
        }
        let namespace = if is_built_in {
            self.xml.require(tag, Namespace::Arrays.prefix(), ARRAYS);
            Some(Namespace::Arrays)
        } else if items::is_entry(name) && !is_exception {
            place.namespace
        } else {
            data
        };
        Ok(Place { parent: name, namespace, data })
    }

    /// Gives a parameter a prefix if its members are in no namespace, which takes over the default one.
    fn keep_own_namespace(&self, tag: &mut Tag, place: Place) {
        let is_displaced = place.namespace == Some(Namespace::Service) && tag.declared("").is_some();
        if is_displaced && tag.prefix.is_empty() && !self.service.is_empty() {
            tag.prefix = SERVICE_PREFIX.into();
            tag.declare(SERVICE_PREFIX, self.service.to_owned());
        }
    }

    fn object<'t>(
        &mut self,
        mut tag: Tag<'t>,
        object: Object<'t>,
        item: Option<&str>,
        inside: Place,
    ) -> Result<(), BodyEncodeError> {
        if let Some(name) = object.type_name {
            let name = match inside.namespace.map(Namespace::prefix) {
                _ if name.contains(':') => name,
                Some("") => name,
                Some(prefix) => format!("{prefix}:{name}").into(),
                None => return Err(no_namespace(&tag.name)),
            };
            tag.attributes.push(("i:type".into(), name));
        }
        for (prefix, namespace) in [("i", SCHEMA_INSTANCE), ("z", SERIALIZATION)] {
            if tag.attributes.iter().any(|(name, _)| split_name(name).0 == prefix) {
                self.xml.require(&mut tag, prefix, namespace);
            }
        }
        let is_entry_part = |name: &str| matches!(split_name(name).1, "Key" | "Value");
        if inside.namespace == Some(Namespace::Arrays)
            && items::is_entry(inside.parent)
            && !object.members.iter().all(|(name, _)| is_entry_part(name))
        {
            return Err(BodyEncodeError::new(format!("{} must have only Key and Value", inside.parent)));
        }
        self.xml.start(&tag)?;
        for (name, value) in &object.members {
            self.member(name, *value, item, inside)?;
        }
        self.xml.end(&object.text.unwrap_or_default())
    }

    fn list(&mut self, mut tag: Tag, item: Option<&str>, array: usize, place: Place) -> Result<(), BodyEncodeError> {
        let name = tag.name.clone();
        let inside = self.enter(&mut tag, &name, item, None, place)?;
        self.xml.start(&tag)?;
        for value in self.index.children(array) {
            let Some(item) = item else {
                return Err(BodyEncodeError::new(format!(
                    "the service would skip the items of {name}; name the list with their type, as in \"{name}/string\""
                )));
            };
            let is_built_in = inside.namespace == Some(Namespace::Arrays);
            if is_built_in && items::is_value_type(item) && self.index.value(value) == Value::NULL {
                return Err(BodyEncodeError::new(format!(
                    "{name} has a null item; for a list of Nullable values, give it the namespace \"System\""
                )));
            }
            self.element(item, value, inside)?;
        }
        self.xml.end("")
    }

    /// Returns whether an object holds a dictionary's keys and values, and not the elements of its entries.
    fn is_dictionary(&self, entry: &str, object: usize) -> Result<bool, BodyEncodeError> {
        let is_xml = |name: &str| name.starts_with("@xmlns") || split_name(name).1 == entry;
        Ok(items::is_entry(entry) && !self.index.members(object)?.iter().any(|(name, _)| is_xml(name)))
    }

    fn dictionary(&mut self, mut tag: Tag, entry: &str, object: usize, place: Place) -> Result<(), BodyEncodeError> {
        let name = tag.name.clone();
        let inside = self.enter(&mut tag, &name, Some(entry), None, place)?;
        let prefix = inside.namespace.map_or("", Namespace::prefix);
        self.xml.start(&tag)?;
        for (key, value) in self.index.members(object)? {
            self.xml.start(&Tag::new(prefix, entry))?;
            self.xml.start(&Tag::new(prefix, "Key"))?;
            self.xml.end(&key)?;
            self.member("Value", value, None, Place { parent: entry, ..inside })?;
            self.xml.end("")?;
        }
        self.xml.end("")
    }
}

fn check_namespace(tag: &Tag, place: Place) -> Result<(), BodyEncodeError> {
    if tag.prefix.is_empty() && place.namespace.is_none() { Err(no_namespace(&tag.name)) } else { Ok(()) }
}

fn no_namespace(name: &str) -> BodyEncodeError {
    BodyEncodeError::new(format!("the data namespace is not set, and without it the service would skip {name}"))
}
