//! Builds the model from the files of a schema, and refuses what Microsoft's tools do not write.

mod classes;
mod operations;

use std::collections::HashMap;

use roxmltree::Node;

use super::InvalidSchema;
use super::files::{File, Selected, resolve};
use super::model::{Content, Element, Model, Name, Namespace, Root, Type, TypeId, XSD};
use super::simple::{self, Enumeration, Simple};
use super::temporal::Temporal;
use crate::limits;
use crate::xml::names::SERIALIZATION;

/// The facets that only narrow a type. .NET's serializers do not check them either.
const FACETS: [&str; 11] = [
    "pattern",
    "length",
    "minLength",
    "maxLength",
    "minInclusive",
    "maxInclusive",
    "minExclusive",
    "maxExclusive",
    "totalDigits",
    "fractionDigits",
    "whiteSpace",
];

/// The type `xs:anyType`.
const ANY: TypeId = 0;

pub(super) fn compile(files: &[Selected]) -> Result<Model, InvalidSchema> {
    let mut compiler = Compiler::default();
    compiler.add_built_in_types();
    let mut roots = Vec::new();
    compiler.model.has_data_contracts = files.iter().any(|selected| selected.file.is_data_contract());
    for &Selected { file, namespace } in files {
        let is_data_contract = compiler.model.has_data_contracts && file.may_be_data_contract();
        compiler.model.files.push(file.name.to_owned());
        let namespace = compiler.namespace(namespace);
        let schema = Source { file, node: file.root(), namespace, is_data_contract };
        compiler.declare_globals(schema, &mut roots)?;
    }
    compiler.add_roots(&roots)?;
    // Anonymous types are appended while this runs.
    let mut id = 0;
    while id < compiler.model.types.len() {
        compiler.define(id, 0)?;
        id += 1;
    }
    compiler.add_operations();
    match files.first().map(|selected| selected.file) {
        Some(main) if compiler.model.roots.is_empty() => Err(main.invalid(
            main.root(),
            "the schema has no global xs:element, so no body can match it; name the file that has the message's class",
        )),
        _ => Ok(compiler.finish_classes()),
    }
}

/// A node of a schema, with what it inherits from its file.
#[derive(Clone, Copy)]
struct Source<'f> {
    file: &'f File<'f>,
    node: Node<'f, 'f>,
    namespace: Namespace,
    is_data_contract: bool,
}

impl<'f> Source<'f> {
    /// Returns the local name, or an empty one for an element that is not of XML Schema.
    fn kind(self) -> &'f str {
        if self.node.tag_name().namespace() == Some(XSD) { self.node.tag_name().name() } else { "" }
    }

    /// Returns the child elements, without annotations.
    fn children(self) -> impl Iterator<Item = Self> {
        let elements = self.node.children().filter(Node::is_element).map(move |node| Self { node, ..self });
        elements.filter(|child| child.kind() != "annotation")
    }

    fn only_child(self) -> Result<Self, InvalidSchema> {
        let mut children = self.children();
        let first = children.next().ok_or_else(|| self.invalid(format!("xs:{} is empty", self.kind())))?;
        children.next().map_or(Ok(first), |second| Err(second.unsupported()))
    }

    fn attribute(self, name: &str) -> Option<&'f str> {
        self.node.attribute(name)
    }

    fn required(self, name: &str) -> Result<&'f str, InvalidSchema> {
        self.attribute(name).ok_or_else(|| self.invalid(format!("xs:{} lacks the attribute {name}", self.kind())))
    }

    fn is_set(self, flag: &str) -> bool {
        matches!(self.attribute(flag), Some("true" | "1"))
    }

    /// Returns what a data contract notes about this node under `name`.
    fn annotation(self, name: &str) -> Option<Node<'f, 'f>> {
        let annotation = self.node.children().find(|child| child.has_tag_name((XSD, "annotation")))?;
        annotation.descendants().find(|node| node.has_tag_name((SERIALIZATION, name)))
    }

    fn invalid(self, problem: impl Into<String>) -> InvalidSchema {
        self.file.invalid(self.node, problem)
    }

    fn unsupported(self) -> InvalidSchema {
        let prefix = if self.kind().is_empty() { "" } else { "xs:" };
        self.not_supported(&format!("{prefix}{} at this place", self.node.tag_name().name()))
    }

    fn not_supported(self, what: &str) -> InvalidSchema {
        self.invalid(format!("{what} is not supported; export the schema from the class with xsd.exe or svcutil"))
    }
}

#[derive(Default)]
struct Compiler<'f> {
    model: Model,
    /// The types whose content is not compiled yet.
    pending: HashMap<TypeId, Source<'f>>,
    /// The anonymous types, by their file and position, because an element can refer to the one that contains it.
    anonymous: HashMap<(Namespace, &'f str, usize), TypeId>,
    /// The global elements, attributes and groups, by their kind and name.
    globals: HashMap<(&'f str, Name), Source<'f>>,
    built_in_count: usize,
    member_count: usize,
}

impl<'f> Compiler<'f> {
    fn namespace(&mut self, uri: &str) -> Namespace {
        let Model { namespaces, namespace_ids, .. } = &mut self.model;
        *namespace_ids.entry(uri.to_owned()).or_insert_with(|| {
            namespaces.push(uri.to_owned());
            Namespace(namespaces.len() - 1)
        })
    }

    fn add_type(&mut self, name: Option<Name>, content: Content) -> TypeId {
        let id = self.model.types.len();
        if let Some(name) = &name {
            self.model.has_unqualified_names |= name.namespace == Namespace::NONE;
            self.model.type_ids.entry(name.local.clone()).or_default().push(id);
        }
        self.model.types.push(Type { name, content });
        id
    }

    fn add_built_in_types(&mut self) {
        for uri in Namespace::KNOWN {
            self.namespace(uri);
        }
        self.add_type(Some(Name { namespace: Namespace::XSD, local: "anyType".to_owned() }), Content::Any);
        for (namespace, local, simple) in simple::built_in() {
            self.add_type(Some(Name { namespace, local: local.to_owned() }), Content::Simple(simple));
        }
        self.built_in_count = self.model.types.len();
    }

    fn declare_globals(&mut self, schema: Source<'f>, roots: &mut Vec<Source<'f>>) -> Result<(), InvalidSchema> {
        for global in schema.children().filter(|child| !matches!(child.kind(), "import" | "include")) {
            let kind = global.kind();
            if !is_type(global) && !matches!(kind, "element" | "attribute" | "attributeGroup" | "group") {
                return Err(global.unsupported());
            }
            let name = Name { namespace: schema.namespace, local: xml_name(global)? };
            let is_repeated = match kind {
                _ if !is_type(global) => self.globals.insert((kind, name), global).is_some(),
                _ if self.model.named(name.namespace, &name.local).is_some() => true,
                _ if let Some(simple) = unwritten_time(global) => {
                    self.add_type(Some(name), Content::Simple(simple));
                    false
                }
                _ => {
                    let id = self.add_type(Some(name), Content::Any);
                    self.pending.insert(id, global).is_some()
                }
            };
            if is_repeated {
                return Err(global.invalid(format!("{:?} is declared twice", global.required("name")?)));
            }
            roots.extend((kind == "element").then_some(global));
        }
        Ok(())
    }

    fn add_roots(&mut self, globals: &[Source<'f>]) -> Result<(), InvalidSchema> {
        let elements = globals.iter().map(|global| self.element(*global)).collect::<Result<Vec<_>, _>>()?;
        let mut uses = vec![0; self.model.types.len()];
        for element in &elements {
            uses[element.type_id] += 1;
        }
        for element in elements {
            // `XmlRoot` can rename the element, so the type's name is closer to the class, unless others share it.
            let is_own = uses[element.type_id] == 1 && element.type_id >= self.built_in_count;
            let of_type = self.model.type_name(element.type_id).filter(|_| is_own);
            let class = of_type.unwrap_or(&element.name.local).to_owned();
            self.model.roots.push(Root { element, class, parameter: None });
        }
        Ok(())
    }

    /// Compiles a type, unless that is done. `depth` is the number of types that wait for it as their base.
    fn define(&mut self, id: TypeId, depth: usize) -> Result<(), InvalidSchema> {
        let Some(&source) = self.pending.get(&id) else { return Ok(()) };
        if depth > limits::DEPTH {
            return Err(source.invalid(format!("the type derives from itself, or from over {} others", limits::DEPTH)));
        }
        self.model.types[id].content = match source.kind() {
            "simpleType" => Content::Simple(self.simple_type(source, depth)?),
            _ => self.complex_type(source, depth)?,
        };
        self.pending.remove(&id);
        Ok(())
    }

    /// Resolves the qualified name in an attribute.
    fn name_in(&mut self, source: Source<'f>, attribute: &str) -> Result<Name, InvalidSchema> {
        let text = source.required(attribute)?;
        let undeclared = || source.invalid(format!("the prefix of {text:?} is not declared"));
        let (uri, local) = resolve(source.node, text).ok_or_else(undeclared)?;
        // The declarations of an included file without a namespace have moved to that of the including file.
        let is_own = uri.is_empty() && source.file.namespace().is_empty();
        let namespace = if is_own { source.namespace } else { self.namespace(uri) };
        Ok(Name { namespace, local: local.to_owned() })
    }

    fn undefined(&self, source: Source, name: &Name) -> InvalidSchema {
        let uri = &self.model.namespaces[name.namespace.0];
        source.invalid(format!("{:?} of the namespace {uri:?} is not defined in the schema", name.local))
    }

    /// Returns the type that `attribute` names, or else the anonymous one in the first child.
    fn type_of(&mut self, source: Source<'f>, attribute: &str) -> Result<Option<TypeId>, InvalidSchema> {
        if source.attribute(attribute).is_some() {
            let name = self.name_in(source, attribute)?;
            return self
                .model
                .named(name.namespace, &name.local)
                .map(Some)
                .ok_or_else(|| self.undefined(source, &name));
        }
        let Some(inner) = source.children().next().filter(|it| is_type(*it)) else { return Ok(None) };
        let key = (inner.namespace, inner.file.name, inner.node.range().start);
        if !self.anonymous.contains_key(&key) {
            let id = self.add_type(None, Content::Any);
            self.anonymous.insert(key, id);
            self.pending.insert(id, inner);
        }
        Ok(self.anonymous.get(&key).copied())
    }

    /// Returns the content of a simple type, and `None` for any other.
    fn simple(&mut self, id: TypeId, depth: usize) -> Result<Option<&Simple>, InvalidSchema> {
        if self.pending.get(&id).is_some_and(|source| source.kind() == "simpleType") {
            self.define(id, depth)?;
        }
        Ok(self.model.simple(id))
    }

    fn simple_type(&mut self, source: Source<'f>, depth: usize) -> Result<Simple, InvalidSchema> {
        let derivation = source.only_child()?;
        let base = match derivation.kind() {
            "restriction" => self.type_of(derivation, "base")?,
            "list" => self.type_of(derivation, "itemType")?,
            _ => return Err(derivation.unsupported()),
        };
        let base = self.simple(base.unwrap_or(ANY), depth + 1)?.cloned();
        let base = base.ok_or_else(|| derivation.invalid("a simple type must be based on a simple type"))?;
        let is_known = |child: &Source| is_type(*child) || FACETS.contains(&child.kind());
        let values: Vec<_> = derivation.children().filter(|child| !is_known(child)).collect();
        if let Some(other) = values.iter().find(|child| child.kind() != "enumeration") {
            return Err(other.unsupported());
        }
        Ok(match (derivation.kind(), base) {
            ("list", Simple::Enumeration(names)) if derivation.attribute("itemType").is_none() => {
                Simple::Enumeration(names.as_flags())
            }
            ("list", Simple::List(_)) => return Err(derivation.not_supported("a list of lists")),
            ("list", item) => Simple::List(Box::new(item)),
            (_, Simple::Text) if !values.is_empty() => Simple::Enumeration(enumeration(source, &values)?),
            (_, base) => base,
        })
    }

    /// Returns the declaration that an element or attribute refers to, or else itself.
    fn declaration(&mut self, source: Source<'f>) -> Result<Source<'f>, InvalidSchema> {
        if source.attribute("ref").is_none() {
            return Ok(source);
        }
        let key = (source.kind(), self.name_in(source, "ref")?);
        self.globals.get(&key).copied().ok_or_else(|| self.undefined(source, &key.1))
    }

    /// Compiles the declaration of an element or an attribute.
    fn element(&mut self, source: Source<'f>) -> Result<Element, InvalidSchema> {
        let source = self.declaration(source)?;
        if let Some(other) = source.children().find(|child| !is_type(*child)) {
            return Err(other.unsupported());
        }
        let is_element = source.kind() == "element";
        let is_present = |name: &&str| is_element && source.attribute(name).is_some();
        if let Some(name) = ["substitutionGroup", "fixed"].into_iter().find(is_present) {
            return Err(source.not_supported(&format!("the attribute {name}")));
        }
        let root = source.file.root();
        let default_form = root.attribute(if is_element { "elementFormDefault" } else { "attributeFormDefault" });
        let is_qualified =
            source.node.parent() == Some(root) || source.attribute("form").or(default_form) == Some("qualified");
        let namespace = if is_qualified { source.namespace } else { Namespace::NONE };
        self.model.has_unqualified_names |= is_element && namespace == Namespace::NONE;
        let type_id = self.type_of(source, "type")?.unwrap_or(ANY);
        Ok(Element {
            name: Name { namespace, local: xml_name(source)? },
            type_id,
            is_nillable: source.is_set("nillable"),
        })
    }
}

fn is_type(source: Source) -> bool {
    matches!(source.kind(), "simpleType" | "complexType")
}

/// Recognizes the two structs of which the `XmlSerializer` of .NET Framework writes nothing but an empty element.
fn unwritten_time(source: Source) -> Option<Simple> {
    let temporal = match source.attribute("name")? {
        "TimeSpan" => Temporal::TimeSpan,
        "DateTimeOffset" => Temporal::DateTime,
        _ => return None,
    };
    (source.kind() == "complexType" && source.children().next().is_none()).then_some(Simple::Unwritten(temporal))
}

/// Returns the attribute `name`, which will be written into XML as it is.
fn xml_name(source: Source) -> Result<String, InvalidSchema> {
    match source.required("name")?.trim() {
        name if crate::xml::is_name(name) && !name.contains(':') => Ok(name.to_owned()),
        name => Err(source.invalid(format!("{name:?} is not a valid XML name"))),
    }
}

/// Only the schema of a data contract has the numbers. It leaves out those that follow from the position.
fn enumeration(source: Source, values: &[Source]) -> Result<Enumeration, InvalidSchema> {
    let mut members = Vec::new();
    for value in values {
        let number = value.annotation("EnumerationValue").map(|node| node.text().unwrap_or_default().trim().parse());
        let number = number.transpose().map_err(|_| value.invalid("the EnumerationValue is not a whole number"))?;
        members.push((value.required("value")?.to_owned(), number));
    }
    let has_numbers = source.is_data_contract || members.iter().any(|(_, number)| number.is_some());
    Ok(Enumeration::new(members, has_numbers))
}
