//! Parses the files beside a schema, and selects those that belong to it.
//!
//! Microsoft's tools write one file for each namespace, and their imports name no file. So a file is found by its target
//! namespace. The file of a base class does not import those of its derived classes at all. An include does name its
//! file.

use std::borrow::Cow;
use std::collections::HashSet;

use roxmltree::{Document, Node};

use super::InvalidSchema;
use super::model::{Namespace, XSD};
use crate::xml;

pub(super) struct File<'a> {
    pub(super) name: &'a str,
    document: Document<'a>,
}

/// A file that belongs to the schema.
#[derive(Clone, Copy)]
pub(super) struct Selected<'f> {
    pub(super) file: &'f File<'f>,
    /// That of the file, unless it has none and takes that of the file that includes it.
    pub(super) namespace: &'f str,
}

impl<'f> From<&'f File<'f>> for Selected<'f> {
    fn from(file: &'f File<'f>) -> Self {
        Self { file, namespace: file.namespace() }
    }
}

impl<'a> File<'a> {
    fn parse(name: &'a str, text: &'a str) -> Result<Self, InvalidSchema> {
        let invalid = |line, problem| InvalidSchema { file: name.to_owned(), line, problem };
        // The parser is recursive, so a reader that is not must limit the depth first.
        if let Err(limit @ crate::BodyDecodeError::Excessive(_)) = xml::Document::read(text) {
            return Err(invalid(None, limit.to_string()));
        }
        let document = Document::parse(text).map_err(|error| invalid(None, format!("its XML is invalid: {error}")))?;
        let file = Self { name, document };
        if !file.root().has_tag_name((XSD, "schema")) {
            let problem = "the root element is not xs:schema; export the schema with xsd.exe or svcutil";
            return Err(file.invalid(file.root(), problem));
        }
        Ok(file)
    }

    pub(super) fn root(&self) -> Node<'_, 'a> {
        self.document.root_element()
    }

    pub(super) fn namespace(&self) -> &str {
        self.root().attribute("targetNamespace").unwrap_or_default()
    }

    pub(super) fn invalid(&self, node: Node, problem: impl Into<String>) -> InvalidSchema {
        let line = self.document.text_pos_at(node.range().start).row;
        InvalidSchema { file: self.name.to_owned(), line: Some(line), problem: problem.into() }
    }

    fn globals(&self, kind: &'static str) -> impl Iterator<Item = Node<'_, 'a>> {
        self.root().children().filter(move |node| node.has_tag_name((XSD, kind)))
    }

    /// Returns whether `svcutil` could have written the file. It gives each type a nillable element of the same name, and
    /// unlike `xsd.exe` it never spells out `maxOccurs="1"`.
    pub(super) fn may_be_data_contract(&self) -> bool {
        let nillable = self.globals("element").filter(|element| element.attribute("nillable") == Some("true"));
        let elements: HashSet<_> = nillable.map(|element| element.attribute("name")).collect();
        let mut types = self.globals("complexType").chain(self.globals("simpleType")).peekable();
        let is_plain_attribute = |node: Node| node.has_tag_name((XSD, "attribute")) && node.has_attribute("name");
        types.peek().is_some()
            && types.all(|node| elements.contains(&node.attribute("name")))
            && !self.root().descendants().any(|it| it.attribute("maxOccurs") == Some("1") || is_plain_attribute(it))
    }

    /// Returns whether only `svcutil` could have written the file. One with nothing but lists looks the same from both
    /// tools.
    pub(super) fn is_data_contract(&self) -> bool {
        let is_single_member = |node: Node| {
            node.has_tag_name((XSD, "element"))
                && node.parent() != Some(self.root())
                && !node.has_attribute("maxOccurs")
        };
        self.may_be_data_contract()
            && (self.namespace().starts_with("http://schemas.datacontract.org/")
                || self.globals("simpleType").next().is_some()
                || self.root().descendants().any(is_single_member))
    }

    fn bases(&self) -> impl Iterator<Item = (&str, &str)> {
        let extensions = self.root().descendants().filter(|node| node.has_tag_name((XSD, "extension")));
        extensions.filter_map(|node| resolve(node, node.attribute("base")?))
    }
}

/// Returns the namespace and the local name of a qualified name in an attribute of `node`.
pub(super) fn resolve<'a>(node: Node<'a, '_>, name: &'a str) -> Option<(&'a str, &'a str)> {
    match name.trim().split_once(':') {
        Some(("xml", local)) => Some((xml::write::XML, local)),
        Some((prefix, local)) => Some((node.lookup_namespace_uri(Some(prefix))?, local)),
        None => Some((node.lookup_namespace_uri(None).unwrap_or_default(), name.trim())),
    }
}

/// Calls `then` with the first of `files`, followed by those that belong to it.
pub(super) fn with_selected<T>(
    files: &[(String, Vec<u8>)],
    then: impl FnOnce(&[Selected]) -> Result<T, InvalidSchema>,
) -> Result<T, InvalidSchema> {
    let invalid = |name: &str, problem: String| InvalidSchema { file: name.to_owned(), line: None, problem };
    let texts: Vec<_> = files.iter().map(|(name, bytes)| (name, decode(bytes))).collect();
    let mut parsed = texts.iter().map(|(name, text)| match text {
        Ok(text) => File::parse(name, text),
        Err(problem) => Err(invalid(name, problem.clone())),
    });
    let main = parsed.next().ok_or_else(|| invalid("the schema", "it has no file".to_owned()))??;
    if Namespace::KNOWN[1..].contains(&main.namespace()) {
        let problem = "it has only .NET's own simple types; name the file that has the message's class";
        return Err(invalid(main.name, problem.to_owned()));
    }
    let others: Vec<_> = parsed.collect();
    then(&Folder { main: &main, files: &others }.select()?)
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    if !xml::is_xml(bytes) {
        return Err("it is not XML; export the schema with xsd.exe or svcutil".to_owned());
    }
    xml::decode(bytes).map_err(|error| error.to_string())
}

/// Returns the file name in a `schemaLocation`. Only that counts, so nothing is ever fetched.
fn file_name(location: Option<&str>) -> &str {
    location.and_then(|location| location.trim().rsplit(['/', '\\']).next()).unwrap_or_default()
}

struct Folder<'f> {
    main: &'f File<'f>,
    /// The files beside the main one. An invalid one matters only if it is included, or an import is not found.
    files: &'f [Result<File<'f>, InvalidSchema>],
}

impl<'f> Folder<'f> {
    fn select(&self) -> Result<Vec<Selected<'f>>, InvalidSchema> {
        let main = self.main;
        let bases: Vec<(_, HashSet<_>)> = self.files.iter().flatten().map(|it| (it, it.bases().collect())).collect();
        let mut namespaces: HashSet<_> = Namespace::KNOWN.into_iter().skip(1).chain([main.namespace()]).collect();
        let mut selected = vec![Selected::from(main)];
        let mut next = 0;
        while let Some(&Selected { file, namespace: own }) = selected.get(next) {
            next += 1;
            for include in file.globals("include") {
                let included = self.included(file, include, own)?;
                match selected.iter().find(|known| known.file.name == included.name) {
                    None => selected.push(Selected { file: included, namespace: own }),
                    Some(known) if known.namespace == own => {}
                    Some(_) => {
                        let problem = format!("{} is used in two namespaces; give each a copy", included.name);
                        return Err(file.invalid(include, problem));
                    }
                }
            }
            for import in file.globals("import") {
                let namespace = import.attribute("namespace").unwrap_or_default();
                if namespace == file.namespace() {
                    let problem = "a file cannot import its own namespace; give it a targetNamespace of its own";
                    return Err(file.invalid(import, problem));
                }
                if namespaces.insert(namespace) {
                    let found = self.find(namespace, import.attribute("schemaLocation"));
                    selected.push(found.map_err(|problem| file.invalid(import, problem))?.into());
                }
            }
            let classes: HashSet<_> = file.globals("complexType").filter_map(|node| node.attribute("name")).collect();
            let is_own = |(namespace, name): &(&str, &str)| *namespace == own && classes.contains(name);
            for (other, _) in bases.iter().filter(|(_, bases)| bases.iter().any(is_own)) {
                if namespaces.insert(other.namespace()) {
                    let found = self.find(other.namespace(), None);
                    selected.push(found.map_err(|problem| other.invalid(other.root(), problem))?.into());
                }
            }
        }
        Ok(selected)
    }

    /// Finds the file that `include` names, which is a node of `file`, for `namespace`.
    fn included(&self, file: &File, include: Node, namespace: &str) -> Result<&'f File<'f>, InvalidSchema> {
        let name = file_name(include.attribute("schemaLocation"));
        let files = || std::iter::once(self.main).chain(self.files.iter().flatten());
        // Windows ignores the letter case.
        let found =
            files().find(|it| it.name == name).or_else(|| files().find(|it| it.name.eq_ignore_ascii_case(name)));
        let Some(found) = found else {
            let mut invalid = self.files.iter().filter_map(|file| file.as_ref().err());
            let missing = || format!("the included file {name:?} is not among the .xsd files in the same folder");
            let own = invalid.find(|invalid| invalid.file.eq_ignore_ascii_case(name));
            return Err(own.cloned().unwrap_or_else(|| file.invalid(include, missing())));
        };
        if ["", namespace].contains(&found.namespace()) {
            return Ok(found);
        }
        Err(file.invalid(include, format!("{} has another targetNamespace, so it needs xs:import", found.name)))
    }

    /// Finds the file of a namespace.
    fn find(&self, namespace: &str, location: Option<&str>) -> Result<&'f File<'f>, String> {
        let found: Vec<_> = self.files.iter().flatten().filter(|file| file.namespace() == namespace).collect();
        let name = file_name(location);
        if let Some(named) = found.iter().find(|file| file.name.eq_ignore_ascii_case(name)) {
            return Ok(named);
        }
        let Some(first) = found.first() else {
            let invalid = self.files.iter().find_map(|file| file.as_ref().err());
            let hint = invalid.map_or_default(|invalid| format!(", or correct {invalid}"));
            return Err(format!(
                "no .xsd file in the same folder has the imported namespace {namespace:?}; copy all files that the tool \
                 has written{hint}"
            ));
        };
        match found.iter().find(|other| other.document.input_text() != first.document.input_text()) {
            Some(other) => Err(format!(
                "both {} and {} have the namespace {namespace:?}; give each schema a folder of its own",
                first.name, other.name
            )),
            None => Ok(first),
        }
    }
}
