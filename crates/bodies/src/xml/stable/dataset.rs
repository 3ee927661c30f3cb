//! Reads the schema and the diffgram that .NET writes for a `DataSet` or `DataTable`.

use std::collections::{BTreeSet, HashMap};

use super::element::Element;
use super::scope::Namespace;
use crate::decode_error::BodyDecodeError;
use crate::xml::document::Document;
use crate::xml::names::local;

pub(super) struct DataSet<'a> {
    pub(super) tables: Tables,
    /// The parent of the current rows. A set without rows has none.
    pub(super) current: Option<Element<'a>>,
    /// The diffgram's `before` and `errors`.
    pub(super) sections: Vec<Element<'a>>,
}

/// The tables that a schema declares, so that each is an array even with fewer than two rows.
#[derive(Default)]
pub(super) struct Tables {
    pub(super) top: BTreeSet<String>,
    /// The tables whose rows are within the rows of another, by the name of that one.
    pub(super) nested: HashMap<String, BTreeSet<String>>,
}

impl<'a> DataSet<'a> {
    /// Returns `None` if the element has anything other than a schema and a diffgram as .NET writes them.
    pub(super) fn read(document: &Document<'a>, element: &Element<'a>) -> Result<Option<Self>, BodyDecodeError> {
        let mut children = document.elements(element.index);
        let (Some(schema), Some(diffgram), None) = (children.next(), children.next(), children.next()) else {
            return Ok(None);
        };
        if [schema, diffgram].map(|child| local(document.name(child))) != ["schema", "diffgram"] {
            return Ok(None);
        }
        let diffgram = Element::read(document, diffgram, &element.scope)?;
        if diffgram.namespace() != Namespace::DiffGram || !diffgram.is_container() {
            return Ok(None);
        }
        let mut set = Self { tables: Tables::default(), current: None, sections: Vec::new() };
        for part in document.elements(diffgram.index) {
            let part = Element::read(document, part, &diffgram.scope)?;
            let is_new = set.sections.iter().all(|section| local(section.name) != local(part.name));
            match (part.namespace(), local(part.name)) {
                _ if !part.is_container() => return Ok(None),
                (Namespace::DiffGram, "before" | "errors") if is_new => set.sections.push(part),
                _ if set.current.is_none() => set.current = Some(part),
                _ => return Ok(None),
            }
        }
        let mut top = BTreeSet::new();
        set.tables.collect(document, schema, false, &mut top)?;
        set.tables.top = top;
        Ok(Some(set))
    }
}

impl Tables {
    /// Adds the repeated elements that a part of the schema declares to `tables`, and records those within other tables.
    fn collect(
        &mut self,
        document: &Document,
        part: usize,
        is_repeated: bool,
        tables: &mut BTreeSet<String>,
    ) -> Result<(), BodyDecodeError> {
        for child in document.elements(part) {
            let attributes = document.attributes(child)?;
            let value = |name| attributes.iter().find(|it| local(it.name) == name).map(|it| it.value.as_ref());
            let is_repeated = is_repeated || value("maxOccurs") == Some("unbounded");
            match (local(document.name(child)), value("name").or_else(|| value("ref").map(local))) {
                ("element", Some(_)) if value("IsDataSet") == Some("true") => {
                    self.collect(document, child, false, tables)?;
                }
                // A valid name has no prefix. Many that differ only in theirs would cost time in every row.
                ("element", Some(name)) if !name.contains(':') => {
                    let mut nested = BTreeSet::new();
                    self.collect(document, child, false, &mut nested)?;
                    if !nested.is_empty() {
                        self.nested.entry(name.to_owned()).or_default().extend(nested);
                    }
                    tables.extend(is_repeated.then(|| name.to_owned()));
                }
                // A named type belongs to no element here.
                (_, Some(_)) => {}
                (_, None) => self.collect(document, child, is_repeated, tables)?,
            }
        }
        Ok(())
    }
}
