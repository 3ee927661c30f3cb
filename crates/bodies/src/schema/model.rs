//! The classes of a schema, in the form that the conversions need.

use std::collections::HashMap;

use super::simple::Simple;
use crate::xml::names::{SCHEMA_INSTANCE, SERIALIZATION};
use crate::xml::write::XML;

pub(super) const XSD: &str = "http://www.w3.org/2001/XMLSchema";
/// The namespace of the simple types that `XmlSerializer` adds to those of XML Schema.
pub(super) const WSDL_TYPES: &str = "http://microsoft.com/wsdl/types/";

/// An index into [`Model::namespaces`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Namespace(pub(super) usize);

impl Namespace {
    /// The first namespaces of every model. All but the empty one are built in, and need no file.
    pub(super) const KNOWN: [&str; 6] = ["", XSD, WSDL_TYPES, SERIALIZATION, SCHEMA_INSTANCE, XML];
    pub(super) const NONE: Self = Self(0);
    pub(super) const XSD: Self = Self(1);
    pub(super) const WSDL_TYPES: Self = Self(2);
    pub(super) const SERIALIZATION: Self = Self(3);
    pub(super) const INSTANCE: Self = Self(4);
    pub(super) const XML: Self = Self(5);
}

/// An index into [`Model::types`].
pub(super) type TypeId = usize;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Name {
    pub(super) namespace: Namespace,
    pub(super) local: String,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Model {
    pub(super) files: Vec<String>,
    pub(super) namespaces: Vec<String>,
    pub(super) namespace_ids: HashMap<String, Namespace>,
    pub(super) types: Vec<Type>,
    /// The named types, by their local name.
    pub(super) type_ids: HashMap<String, Vec<TypeId>>,
    /// The global elements, any of which can be the root of a body.
    pub(super) roots: Vec<Root>,
    /// The roots that can be the call of a WCF service, each with its parameters as its type.
    pub(super) operations: Vec<Root>,
    /// Whether `svcutil` has exported data contracts.
    pub(super) has_data_contracts: bool,
    /// Whether several roots are messages in their own right, and not just parts of another.
    pub(super) has_several_messages: bool,
    /// Whether an element or a type has no namespace. XML can name those only where there is no default namespace.
    pub(super) has_unqualified_names: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Root {
    pub(super) element: Element,
    /// The name of its .NET class, as far as the schema shows it.
    pub(super) class: String,
    /// For an operation that takes nothing but one object: that parameter, which is the whole JSON.
    pub(super) parameter: Option<Element>,
}

impl Root {
    /// Returns the element that the JSON stands for.
    pub(super) fn value(&self) -> &Element {
        self.parameter.as_ref().unwrap_or(&self.element)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Type {
    /// `None` for an anonymous type.
    pub(super) name: Option<Name>,
    pub(super) content: Content,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// .NET's `object`: each value names its type with `xsi:type`.
    Any,
    Simple(Simple),
    Class(Class),
    /// An element around the items of a list.
    List(Choice),
    Dictionary {
        entry: Name,
        key: Element,
        value: Element,
    },
    /// A data contract's `DateTimeOffset`: the time in UTC, and the offset in minutes.
    DateTimeOffset([Element; 2]),
}

/// The declaration of an element or an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Element {
    pub(super) name: Name,
    pub(super) type_id: TypeId,
    pub(super) is_nillable: bool,
}

/// The elements that can stand for one value. There is usually only one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) elements: Vec<Element>,
    /// The type that the value has in the class, if the elements show it. An object of another type gets `$type`.
    pub(super) declared: Option<TypeId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Class {
    pub(super) base: Option<TypeId>,
    /// The classes that derive from this one, also indirectly.
    pub(super) derived: Vec<TypeId>,
    pub(super) is_abstract: bool,
    pub(super) is_data_contract: bool,
    /// In the order of the XML, the inherited ones first.
    pub(super) members: Vec<Member>,
    /// The members, by the local names of their elements and attributes.
    pub(super) by_xml_name: HashMap<String, Vec<usize>>,
    /// The members, by their [folded](fold) names.
    pub(super) by_json_name: HashMap<String, Vec<usize>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    /// The name in JSON.
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) occurs: Occurs,
    /// A further member that `XmlSerializer` keeps beside this one: `…Specified` or `…ElementName`.
    pub(super) companion: Option<usize>,
}

/// Where the XML has a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Element(Choice),
    Attribute(Element),
    Text(TypeId),
    /// Nowhere: it says whether another member is present.
    Specified,
    /// Nowhere: it says which element of its choice another member has.
    ElementName,
}

/// What the absence of a member from the XML means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Occurs {
    /// It is an error.
    Required,
    /// The member is an empty list.
    Repeated,
    Null,
    /// The member has this value, as XML spells it.
    Default(String),
    /// The member has no value, but its type has no null either.
    Optional,
}

impl Model {
    pub(super) fn content(&self, id: TypeId) -> &Content {
        &self.types[id].content
    }

    pub(super) fn class(&self, id: TypeId) -> Option<&Class> {
        match self.content(id) {
            Content::Class(class) => Some(class),
            _ => None,
        }
    }

    pub(super) fn simple(&self, id: TypeId) -> Option<&Simple> {
        match self.content(id) {
            Content::Simple(simple) => Some(simple),
            _ => None,
        }
    }

    pub(super) fn named(&self, namespace: Namespace, local: &str) -> Option<TypeId> {
        let is_in_namespace = |id: &TypeId| self.types[*id].name.as_ref().is_some_and(|it| it.namespace == namespace);
        self.type_ids.get(local)?.iter().copied().find(is_in_namespace)
    }

    pub(super) fn type_name(&self, id: TypeId) -> Option<&str> {
        self.types[id].name.as_ref().map(|name| name.local.as_str())
    }

    /// Returns a type, followed by its base classes.
    pub(super) fn ancestors(&self, id: TypeId) -> impl Iterator<Item = TypeId> {
        std::iter::successors(Some(id), |id| self.class(*id)?.base)
    }

    /// Returns the number of steps from a type up to `base`, or `None` if it does not derive from that.
    pub(super) fn distance(&self, id: TypeId, base: TypeId) -> Option<usize> {
        self.ancestors(id).position(|ancestor| ancestor == base)
    }
}

impl Member {
    /// Returns its attribute, or the elements that it can be.
    pub(super) fn elements(&self) -> &[Element] {
        match &self.place {
            Place::Element(choice) => &choice.elements,
            Place::Attribute(attribute) => std::slice::from_ref(attribute),
            Place::Text(_) | Place::Specified | Place::ElementName => &[],
        }
    }

    /// Returns the type, unless the member can be one of several elements.
    pub(super) const fn type_id(&self) -> Option<TypeId> {
        match &self.place {
            Place::Element(choice) => choice.declared,
            Place::Attribute(Element { type_id, .. }) | Place::Text(type_id) => Some(*type_id),
            Place::Specified | Place::ElementName => None,
        }
    }
}

impl Class {
    /// Returns the companion of a member, if it is of that kind.
    pub(super) fn companion(&self, member: &Member, kind: &Place) -> Option<usize> {
        member.companion.filter(|index| self.members[*index].place == *kind)
    }

    /// Finds the member for a name in JSON. `buffer` only saves an allocation.
    pub(super) fn member_named(&self, name: &str, buffer: &mut String) -> Option<usize> {
        match self.by_json_name.get(fold(name, buffer))?.as_slice() {
            [only] => Some(*only),
            // Two members can differ only in case, as `ID` and `Id` do.
            several => several.iter().copied().find(|index| self.members[*index].name == name),
        }
    }
}

/// Returns a name in lower case and without separators, so that `OrderId`, `orderId` and `order_id` are equal.
pub(super) fn fold<'b>(name: &str, buffer: &'b mut String) -> &'b str {
    buffer.clear();
    for letter in name.chars().filter(|letter| !matches!(letter, '_' | '-' | ' ')) {
        if letter.is_ascii() {
            buffer.push(letter.to_ascii_lowercase());
        } else {
            buffer.extend(letter.to_lowercase());
        }
    }
    buffer
}
