//! Converts JSON to XML (the inverse of `render`), and text to the form that `XmlMessageFormatter` reads.

mod escape;
mod name;
mod prefixes;
mod scalar;

use std::borrow::Cow;
use std::collections::HashSet;

pub(crate) use escape::{push_attribute, push_content, push_text};
pub(crate) use name::{encode_name, invalid_name, is_name, split_name};
use prefixes::Prefixes;
pub(crate) use prefixes::{XML, check_binding, check_space, undeclared};
pub(crate) use scalar::{plain_number, scalar_text};

pub(crate) use super::names::{SCHEMA_INSTANCE, SERIALIZATION};
use crate::encode_error::BodyEncodeError;
use crate::json_index::{JsonIndex, Member, Value};
use crate::{Lists, limits};

pub(crate) const DECLARATION: &str = "<?xml version=\"1.0\"?>\n";

/// Wraps text in the XML that `new XmlMessageFormatter(new[] { typeof(string) })` reads.
pub(crate) fn write_text(text: &str) -> String {
    let mut xml = format!("{DECLARATION}<string>");
    push_content(&mut xml, text);
    xml + "</string>"
}

pub(crate) fn write(json: &str, lists: &Lists) -> Result<String, BodyEncodeError> {
    let index = JsonIndex::read(json)?;
    let (name, value) = root(&index, lists)?;
    let mut writer = Writer {
        index: &index,
        lists,
        prefixes: Prefixes::default(),
        xml: DECLARATION.to_owned(),
        limit: limits::result_size(json.len()),
    };
    writer.element(&name, value, Parent::default())?;
    Ok(writer.xml)
}

fn root<'a>(index: &JsonIndex<'a>, lists: &'a Lists) -> Result<Member<'a>, BodyEncodeError> {
    let refuse =
        |reason: &str| BodyEncodeError::about_form(format!("XML needs exactly one root element, but {reason}"));
    match index.value(0) {
        Value::Object => {
            let [(name, value)] = <[_; 1]>::try_from(index.members(0)?)
                .map_err(|members| refuse(&format!("the JSON object has {} members", members.len())))?;
            if name.starts_with(['@', '#']) {
                return Err(refuse("the JSON object's member is an attribute or text"));
            }
            if !is_name(&name) || split_name(&name).1.contains(':') {
                return Err(invalid_name(&name));
            }
            Ok((name, value))
        }
        Value::Array => match lists.root() {
            Some(name) => Ok((name.into(), 0)),
            None => Err(refuse("the JSON is an array; name one list such as \"ArrayOfLine/Line\" for it")),
        },
        value => Ok((simple_name(value)?.into(), 0)),
    }
}

/// Returns the element name that `XmlSerializer` uses for a scalar.
fn simple_name(value: Value) -> Result<&'static str, BodyEncodeError> {
    Ok(match value {
        Value::Word("null") => return Err(BodyEncodeError::new("a top-level null can't be converted to XML")),
        Value::Word("true" | "false") => "boolean",
        Value::Word(number) if number.parse::<i32>().is_ok() => "int",
        Value::Word(number) if number.parse::<i64>().is_ok() => "long",
        Value::Word(_) => "double",
        _ => "string",
    })
}

/// Returns the items of a list such as `ArrayOfInt`. For a class, the list's name does not show the case of theirs.
fn implied_item(list: &str) -> Option<&str> {
    const SIMPLE: [&str; 16] = [
        "string",
        "int",
        "long",
        "short",
        "byte",
        "unsignedInt",
        "unsignedLong",
        "unsignedShort",
        "unsignedByte",
        "boolean",
        "decimal",
        "double",
        "float",
        "dateTime",
        "guid",
        "base64Binary",
    ];
    let item = list.strip_prefix("ArrayOf")?;
    if item.starts_with("ArrayOf") { Some(item) } else { SIMPLE.into_iter().find(|it| it.eq_ignore_ascii_case(item)) }
}

/// Refuses a value that is not the list that the route names, from which .NET would read no items.
pub(crate) fn check_list(index: &JsonIndex, name: &str, item: &str, value: usize) -> Result<(), BodyEncodeError> {
    let is_list = match index.value(value) {
        Value::Array | Value::Word("null") | Value::String("\"\"") => true,
        Value::Object => {
            let members = index.members(value)?;
            members.iter().all(|(name, _)| name.starts_with(['@', '$']))
                || members.iter().any(|(name, _)| split_name(name).1 == item)
        }
        _ => false,
    };
    if is_list { Ok(()) } else { Err(BodyEncodeError::new(format!("{name} is named as a list, but is not an array"))) }
}

struct Writer<'i, 'a> {
    index: &'i JsonIndex<'a>,
    lists: &'i Lists,
    prefixes: Prefixes,
    xml: String,
    limit: usize,
}

#[derive(Clone, Copy, Default)]
struct Parent<'n> {
    /// The local name, or `None` for the root's parent.
    name: Option<&'n str>,
    /// Whether the JSON has declared the prefix `xsi`.
    declares_xsi: bool,
    /// Whether the JSON has declared the namespace of `nil` under any prefix, as that from .NET's own XML does.
    wants_nil: bool,
}

impl Writer<'_, '_> {
    /// Writes an object's member. An array that is not a named list becomes repeated elements.
    fn member(&mut self, name: &str, value: usize, parent: Parent) -> Result<(), BodyEncodeError> {
        let name = encode_name(name)?;
        let item = if self.lists.is_empty() { None } else { self.lists.item_of(parent.name, split_name(&name).1) };
        match (self.index.value(value), item) {
            // `XmlSerializer` throws on `xsi:nil` for a value type, and reads it as an empty string or object unless
            // the member is declared nullable. Every type can be absent.
            (Value::Word("null"), _) if !parent.wants_nil => Ok(()),
            (Value::Array, None) => self.index.children(value).try_for_each(|item| self.element(&name, item, parent)),
            (_, Some(item)) => {
                check_list(self.index, &name, item, value)?;
                self.element(&name, value, parent)
            }
            (_, None) => self.element(&name, value, parent),
        }
    }

    fn element(&mut self, name: &str, value: usize, parent: Parent) -> Result<(), BodyEncodeError> {
        if self.xml.len() > self.limit {
            return Err(BodyEncodeError::about_form(format!("its XML would be larger than {} bytes", self.limit)));
        }
        self.xml.push('<');
        self.xml.push_str(name);
        match self.index.value(value) {
            Value::Object => self.object(name, value, parent)?,
            Value::Array => self.list(name, value, parent)?,
            scalar => {
                self.prefixes.check_element(name)?;
                let Some(text) = scalar_text(name, scalar)? else {
                    self.xml.extend([" xsi:nil=\"true\" xmlns:xsi=\"", SCHEMA_INSTANCE, "\"/>"]);
                    return Ok(());
                };
                self.xml.push('>');
                push_content(&mut self.xml, &text);
            }
        }
        self.xml.push_str("</");
        self.xml.push_str(name);
        self.xml.push('>');
        Ok(())
    }

    fn list(&mut self, name: &str, array: usize, parent: Parent) -> Result<(), BodyEncodeError> {
        self.prefixes.check_element(name)?;
        let (prefix, local) = split_name(name);
        let Some(item) = self.lists.item_of(parent.name, local).or_else(|| implied_item(local)) else {
            let kind = if parent.name.is_some() { "has a nested array" } else { "is an array at the root" };
            return Err(BodyEncodeError::new(format!("{name} {kind}, and no list such as \"{local}/Item\" is named")));
        };
        let item: Cow<str> = if prefix.is_empty() { item.into() } else { format!("{prefix}:{item}").into() };
        self.xml.push('>');
        let parent = Parent { name: Some(local), ..parent };
        self.index.children(array).try_for_each(|value| self.element(&item, value, parent))
    }

    fn object(&mut self, name: &str, object: usize, mut parent: Parent) -> Result<(), BodyEncodeError> {
        let members = self.index.members(object)?;
        let outer_prefixes = self.prefixes.count();
        let is_attribute = |name: &str| name.starts_with('@') || name == "$type";
        if members.iter().any(|(name, _)| is_attribute(name)) {
            self.attributes(&members, &mut parent)?;
        }
        self.prefixes.check_element(name)?;
        self.xml.push('>');
        let parent = Parent { name: Some(split_name(name).1), ..parent };
        for (name, value) in &members {
            if name == "#text" {
                push_content(&mut self.xml, &scalar_text(name, self.index.value(*value))?.unwrap_or_default());
            } else if !is_attribute(name) {
                self.member(name, *value, parent)?;
            }
        }
        self.prefixes.truncate(outer_prefixes);
        Ok(())
    }

    /// Writes the attributes among `members`, and notes their declarations in `scope`.
    fn attributes(&mut self, members: &[Member], scope: &mut Parent) -> Result<(), BodyEncodeError> {
        let mut names = HashSet::new();
        let mut prefixed = Vec::new();
        let mut uses_xsi = false;
        for (key, value) in members {
            let name = match key.strip_prefix('@') {
                Some(name) => encode_name(name)?,
                None if key == "$type" => "xsi:type".into(),
                None => continue,
            };
            // An empty attribute makes `XmlSerializer` throw for a number, so null is left out.
            let text = scalar_text(key, self.index.value(*value))?.or_else(|| (name == "xmlns").then(Cow::default));
            if let Some(text) = text {
                match split_name(&name) {
                    ("", "xmlns") => self.prefixes.declare("", &text)?,
                    ("xmlns", prefix) => self.prefixes.declare(prefix, &text)?,
                    ("", _) => {}
                    _ => prefixed.push(name.clone()),
                }
                check_space(&name, &text)?;
                push_attribute(&mut self.xml, &name, &text);
                scope.declares_xsi |= name == "xmlns:xsi";
                scope.wants_nil |= name.starts_with("xmlns:") && text == SCHEMA_INSTANCE;
                uses_xsi |= name.starts_with("xsi:");
            }
            if !names.insert(name) {
                return Err(BodyEncodeError::new(format!("the attribute {key} occurs twice")));
            }
        }
        if uses_xsi && !scope.declares_xsi {
            push_attribute(&mut self.xml, "xmlns:xsi", SCHEMA_INSTANCE);
            self.prefixes.declare("xsi", SCHEMA_INSTANCE)?;
        }
        self.prefixes.check_attributes(&prefixed)
    }
}
