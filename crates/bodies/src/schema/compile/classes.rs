//! Compiles complex types to classes, lists and dictionaries, with the member names that they have in .NET.

use std::collections::{HashMap, HashSet};

use super::{ANY, Compiler, Source};
use crate::limits;
use crate::schema::InvalidSchema;
use crate::schema::model::{Choice, Class, Content, Element, Member, Model, Namespace, Occurs, Place, TypeId, fold};
use crate::schema::simple::Simple;
use crate::xml::names::undecorated;

const SYSTEM: &str = "http://schemas.datacontract.org/2004/07/System";
const GENERIC_COLLECTIONS: &str = "http://schemas.datacontract.org/2004/07/System.Collections.Generic";

impl<'f> Compiler<'f> {
    pub(super) fn complex_type(&mut self, source: Source<'f>, depth: usize) -> Result<Content, InvalidSchema> {
        let mut class = Class::default();
        let mut body = source;
        let mut is_mixed = source.is_set("mixed");
        if source.children().any(|child| matches!(child.kind(), "complexContent" | "simpleContent")) {
            let content = source.only_child()?;
            is_mixed |= content.is_set("mixed");
            body = content.only_child()?;
            class = self.inherit(body, depth)?;
        }
        class.is_abstract = source.is_set("abstract");
        class.is_data_contract = source.is_data_contract;
        let inherited = class.members.len();
        for child in body.children() {
            match child.kind() {
                "sequence" => self.sequence(child, &mut class.members)?,
                "choice" => class.members.extend(self.choice(child)?),
                _ => self.attributes(child, &mut class.members, 0)?,
            }
        }
        if is_mixed && !class.members.iter().any(|member| matches!(member.place, Place::Text(_))) {
            class.members.push(text_member(self.string(), Occurs::Null));
        }
        self.count_members(source, class.members.len())?;
        if let Some(special) = self.collection_or_time(source, &class)? {
            return Ok(special);
        }
        self.add_companions(&mut class, inherited);
        if source.file.namespace() == GENERIC_COLLECTIONS || source.file.namespace() == SYSTEM {
            class.members.iter_mut().for_each(name_as_property);
        }
        index(&mut class);
        Ok(Content::Class(class))
    }

    fn count_members(&mut self, source: Source, count: usize) -> Result<(), InvalidSchema> {
        self.member_count += count;
        if self.member_count > limits::NAMES {
            return Err(source.invalid(format!("the schema has more than {} members", limits::NAMES)));
        }
        Ok(())
    }

    fn string(&self) -> TypeId {
        self.model.named(Namespace::XSD, "string").unwrap_or(ANY)
    }

    /// Returns a class with the members that an `xs:extension` inherits.
    fn inherit(&mut self, extension: Source<'f>, depth: usize) -> Result<Class, InvalidSchema> {
        let name = self.name_in(extension, "base")?;
        match extension.kind() {
            "extension" => {}
            // This is the long form of a type without a base.
            "restriction" if self.model.named(name.namespace, &name.local) == Some(ANY) => return Ok(Class::default()),
            _ => return Err(extension.unsupported()),
        }
        let base = self.type_of(extension, "base")?.unwrap_or(ANY);
        self.define(base, depth + 1)?;
        let (base, members) = match self.model.content(base) {
            Content::Class(class) => (Some(base), class.members.clone()),
            Content::Simple(simple) if simple.is_value_type() => (None, vec![text_member(base, Occurs::Required)]),
            Content::Simple(_) => (None, vec![text_member(base, Occurs::Null)]),
            // HL7 declares a field of varying type in this way. Only its text has a form in JSON.
            Content::Any => (None, vec![text_member(self.string(), Occurs::Null)]),
            _ => return Err(extension.not_supported("the extension of a list")),
        };
        Ok(Class { base, members, ..Class::default() })
    }

    fn sequence(&mut self, sequence: Source<'f>, members: &mut Vec<Member>) -> Result<(), InvalidSchema> {
        for particle in sequence.children() {
            if self.is_wildcard(particle)? {
                continue;
            }
            if is_repeated(sequence) || is_optional(sequence) {
                return Err(sequence.not_supported("an optional or repeated xs:sequence"));
            }
            match particle.kind() {
                "element" => members.push(self.element_member(particle)?),
                "choice" => members.extend(self.choice(particle)?),
                _ => return Err(particle.unsupported()),
            }
        }
        Ok(())
    }

    /// Recognizes the content of an `XmlElement`, a `DataSet` or an `ISerializable`, which has no form in JSON. Such a
    /// class must not make the schema unusable for the others.
    fn is_wildcard(&mut self, particle: Source<'f>) -> Result<bool, InvalidSchema> {
        let is_reference = particle.kind() == "element" && particle.attribute("ref").is_some();
        Ok(particle.kind() == "any" || is_reference && self.name_in(particle, "ref")?.namespace == Namespace::XSD)
    }

    fn element_member(&mut self, source: Source<'f>) -> Result<Member, InvalidSchema> {
        let element = self.element(source)?;
        let default = self.default_of(source, &element)?;
        let simple = self.simple(element.type_id, 0)?;
        let occurs = match default {
            _ if is_repeated(source) => Occurs::Repeated,
            Some(default) if is_optional(source) => Occurs::Default(default),
            _ if element.is_nillable => Occurs::Null,
            _ if !is_optional(source) => Occurs::Required,
            // `EmitDefaultValue = false` leaves out a zero.
            _ if source.annotation("DefaultValue").is_some() => {
                simple.and_then(Simple::zero).map_or(Occurs::Optional, Occurs::Default)
            }
            // A data contract makes every reference type nillable.
            _ if source.is_data_contract || simple.is_some_and(Simple::is_value_type) => Occurs::Optional,
            _ => Occurs::Null,
        };
        let name = json_name(&element.name.local);
        let choice = Choice { declared: Some(element.type_id), elements: vec![element] };
        Ok(Member { name, place: Place::Element(choice), occurs, companion: None })
    }

    /// The schema does not show the name of a member that can be one of several elements. It gets the name that
    /// `xsd.exe` gives it.
    fn choice(&mut self, source: Source<'f>) -> Result<Option<Member>, InvalidSchema> {
        let mut elements = Vec::new();
        for particle in source.children() {
            match particle.kind() {
                _ if self.is_wildcard(particle)? => {}
                "element" => elements.push(self.element(particle)?),
                _ => return Err(particle.unsupported()),
            }
        }
        if elements.is_empty() {
            return Ok(None);
        }
        let is_list = is_repeated(source) || source.children().any(is_repeated);
        let (name, occurs) = if is_list { ("Items", Occurs::Repeated) } else { ("Item", Occurs::Null) };
        let place = Place::Element(Choice { elements, declared: None });
        Ok(Some(Member { name: name.to_owned(), place, occurs, companion: None }))
    }

    /// Adds an attribute, or those of a group. `depth` is the number of groups around it.
    fn attributes(&mut self, source: Source<'f>, members: &mut Vec<Member>, depth: usize) -> Result<(), InvalidSchema> {
        match source.kind() {
            "attribute" => members.extend(self.attribute(source)?),
            "attributeGroup" if depth > limits::DEPTH => return Err(source.invalid("the group contains itself")),
            "attributeGroup" => {
                let group = self.declaration(source)?;
                // Groups that repeat each other expand exponentially.
                self.count_members(source, group.node.children().count().div_ceil(2))?;
                group.children().try_for_each(|child| self.attributes(child, members, depth + 1))?;
            }
            // A body that makes use of it fails, because JSON has no place for such content.
            "anyAttribute" => {}
            _ => return Err(source.unsupported()),
        }
        Ok(())
    }

    fn attribute(&mut self, source: Source<'f>) -> Result<Option<Member>, InvalidSchema> {
        let reference = source.attribute("ref").map(|_| self.name_in(source, "ref")).transpose()?;
        let (attribute, default) = match reference {
            // The ids of shared objects are not members.
            Some(name) if name.namespace == Namespace::SERIALIZATION => return Ok(None),
            Some(name) if name.namespace == Namespace::XML && crate::xml::is_name(&name.local) => {
                (Element { name, type_id: self.string(), is_nillable: false }, None)
            }
            _ => {
                let mut attribute = self.element(source)?;
                if attribute.type_id == ANY {
                    attribute.type_id = self.string();
                }
                let default = self.default_of(source, &attribute)?;
                (attribute, default)
            }
        };
        let is_fixed = source.attribute("fixed").is_some();
        let simple = self.simple(attribute.type_id, 0)?;
        let simple = simple.ok_or_else(|| source.invalid("an attribute must have a simple type"))?;
        let occurs = match default {
            Some(default) => Occurs::Default(default),
            // `xsd.exe` calls an array required, although `XmlSerializer` leaves out one that is null.
            None if matches!(simple, Simple::List(_)) => Occurs::Null,
            None if source.attribute("use") == Some("required") => Occurs::Required,
            // A class starts with the fixed value, which a null would replace.
            None if is_fixed || simple.is_value_type() => Occurs::Optional,
            None => Occurs::Null,
        };
        let name = json_name(&attribute.name.local);
        Ok(Some(Member { name, place: Place::Attribute(attribute), occurs, companion: None }))
    }

    fn default_of(&mut self, source: Source<'f>, element: &Element) -> Result<Option<String>, InvalidSchema> {
        let declaration = self.declaration(source)?;
        let Some(default) = source.attribute("default").or(declaration.attribute("default")) else { return Ok(None) };
        match self.simple(element.type_id, 0)? {
            Some(simple) if simple.to_json(default).is_ok() => Ok(Some(default.to_owned())),
            _ => Err(source.invalid(format!("the default {default:?} is not a value of its type"))),
        }
    }

    /// Recognizes the complex types that System.Text.Json does not write as an object with their members.
    fn collection_or_time(&mut self, source: Source<'f>, class: &Class) -> Result<Option<Content>, InvalidSchema> {
        let name = source.attribute("name");
        if source.file.namespace() == SYSTEM && name == Some("DateTimeOffset") {
            return Ok(Some(Content::DateTimeOffset(self.pair(source)?)));
        }
        let [Member { place: Place::Element(items), occurs: Occurs::Repeated, .. }] = class.members.as_slice() else {
            return Ok(None);
        };
        if let (Some(_), [entry]) = (source.annotation("IsDictionary"), items.elements.as_slice()) {
            let [key, value] = self.pair(source.only_child()?.only_child()?.only_child()?)?;
            return Ok(Some(Content::Dictionary { entry: entry.name.clone(), key, value }));
        }
        // For `XmlSerializer`, a class whose only member is a repeated element looks the same, except for its name.
        let is_root = source.node.parent().and_then(|element| element.parent()) == Some(source.file.root());
        let is_list = source.is_data_contract || name.map_or(!is_root, |name| name.starts_with("ArrayOf"));
        Ok((is_list && class.base.is_none()).then(|| Content::List(items.clone())))
    }

    fn pair(&mut self, complex_type: Source<'f>) -> Result<[Element; 2], InvalidSchema> {
        match complex_type.only_child()?.children().collect::<Vec<_>>()[..] {
            [first, second] => Ok([self.element(first)?, self.element(second)?]),
            _ => Err(complex_type.invalid("this type must have exactly two elements")),
        }
    }

    /// Adds the members in which a class for `XmlSerializer` keeps what its other members cannot show.
    pub(super) fn add_companions(&self, class: &mut Class, inherited: usize) {
        let names: HashSet<_> = class.members.iter().map(|member| member.name.clone()).collect();
        let is_nullable = |simple: &Simple| !simple.is_value_type();
        for index in inherited..class.members.len() {
            let member = &class.members[index];
            let (suffix, place) = match (&member.place, &member.occurs) {
                (Place::Attribute(attribute), _) if self.model.simple(attribute.type_id).is_some_and(is_nullable) => {
                    continue;
                }
                (_, Occurs::Optional) if !class.is_data_contract => ("Specified", Place::Specified),
                (Place::Element(choice), _) if self.needs_element_name(choice) => ("ElementName", Place::ElementName),
                _ => continue,
            };
            let name = format!("{}{suffix}", member.name);
            if !names.contains(&name) {
                class.members[index].companion = Some(class.members.len());
                class.members.push(Member { name, place, occurs: Occurs::Optional, companion: None });
            }
        }
    }

    /// Returns whether JSON does not show the element of a value: `$type` does so only for distinct, named classes.
    fn needs_element_name(&self, choice: &Choice) -> bool {
        let is_named_class = |id: TypeId| {
            let is_pending = self.pending.get(&id).is_some_and(|source| source.kind() == "complexType");
            self.model.type_name(id).is_some() && (is_pending || self.model.class(id).is_some())
        };
        let mut types = HashSet::new();
        choice.elements.len() > 1
            && !choice.elements.iter().all(|it| is_named_class(it.type_id) && types.insert(it.type_id))
    }

    /// Adds what is known only when all classes are: the derived classes, and the common base class of each choice.
    pub(super) fn finish_classes(self) -> Model {
        let mut model = self.model;
        let bases: Vec<_> = (0..model.types.len()).map(|id| model.class(id).and_then(|class| class.base)).collect();
        let ancestors = |id: TypeId| std::iter::successors(Some(id), |id| bases[*id]);
        let declare = |choice: &mut Choice| {
            let mut types = choice.elements.iter().map(|element| element.type_id);
            let first = types.next();
            choice.declared = types.fold(first, |common, other| {
                ancestors(common?).find(|base| ancestors(other).any(|ancestor| ancestor == *base))
            });
        };
        for id in 0..model.types.len() {
            for base in ancestors(id).skip(1) {
                if let Content::Class(base) = &mut model.types[base].content {
                    base.derived.push(id);
                }
            }
            match &mut model.types[id].content {
                Content::List(items) => declare(items),
                Content::Class(class) => {
                    for member in &mut class.members {
                        if let Place::Element(choice) = &mut member.place {
                            declare(choice);
                        }
                    }
                }
                _ => {}
            }
        }
        model.has_several_messages = count_messages(&model) > 1;
        model
    }
}

/// Counts the roots that no other type contains. The tools also export an element for each part of a class.
fn count_messages(model: &Model) -> usize {
    let mut parts = HashSet::new();
    for (id, content) in model.types.iter().map(|it| &it.content).enumerate() {
        let elements: Vec<_> = match content {
            Content::Class(class) => class.members.iter().flat_map(Member::elements).collect(),
            Content::List(items) => items.elements.iter().collect(),
            Content::Dictionary { key, value, .. } => vec![key, value],
            _ => continue,
        };
        parts.extend(elements.into_iter().map(|element| element.type_id).filter(|part| *part != id));
    }
    let is_message = |id: &TypeId| model.simple(*id).is_none() && !model.ancestors(*id).any(|it| parts.contains(&it));
    model.roots.iter().map(|root| root.element.type_id).filter(is_message).count()
}

fn is_optional(particle: Source) -> bool {
    particle.attribute("minOccurs") == Some("0")
}

fn is_repeated(particle: Source) -> bool {
    !matches!(particle.attribute("maxOccurs"), None | Some("0" | "1"))
}

/// The schema does not show the name of the member with an element's text. It gets the name that `xsd.exe` gives it.
fn text_member(type_id: TypeId, occurs: Occurs) -> Member {
    Member { name: "Value".to_owned(), place: Place::Text(type_id), occurs, companion: None }
}

/// A data contract has the private fields of `KeyValuePair` and `Tuple`, and System.Text.Json their properties.
fn name_as_property(member: &mut Member) {
    match member.name.as_str() {
        "key" | "value" => member.name[..1].make_ascii_uppercase(),
        name if name.starts_with("m_Item") => member.name.replace_range(.."m_".len(), ""),
        _ => {}
    }
}

/// Returns the name of the .NET member: without the parts that the compiler has generated, and with the characters that
/// XML has encoded as in `Unit_x0020_Price`.
fn json_name(local: &str) -> String {
    let mut pieces = undecorated(local).split("_x");
    let mut name = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let encoded = piece.split_once('_').filter(|(digits, _)| matches!(digits.len(), 4 | 8));
        match encoded.and_then(|(digits, rest)| Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest))) {
            Some((letter, rest)) => name.extend([letter].into_iter().chain(rest.chars())),
            None => name.extend(["_x", piece]),
        }
    }
    name
}

/// Fills the tables of a class. A name that is in use gets a number, as from `xsd.exe`.
pub(super) fn index(class: &mut Class) {
    let mut buffer = String::new();
    let mut uses = HashMap::<String, usize>::new();
    for (index, member) in class.members.iter_mut().enumerate() {
        let count = uses.entry(member.name.clone()).or_default();
        if *count > 0 {
            member.name = format!("{}{count}", member.name);
        }
        *count += 1;
        class.by_json_name.entry(fold(&member.name, &mut buffer).to_owned()).or_default().push(index);
        for element in member.elements() {
            class.by_xml_name.entry(element.name.local.clone()).or_default().push(index);
        }
    }
}
