//! What an element inherits from its ancestors.

use std::rc::Rc;

use crate::decode_error::{BodyDecodeError, excessive};
use crate::limits;
use crate::xml::document::Attribute;
use crate::xml::names::{ARRAYS, SCHEMA_INSTANCE, SERIALIZATION, split};

/// The namespaces that affect the JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Namespace {
    Schema,
    SchemaInstance,
    Serialization,
    Arrays,
    /// `XmlSerializer`'s `guid` and `char`.
    WsdlTypes,
    /// The private fields of the collections that `DataContractSerializer` does not write as lists.
    Collections,
    DiffGram,
    Other,
}

impl Namespace {
    fn of(uri: &str) -> Self {
        match uri {
            "http://www.w3.org/2001/XMLSchema" => Self::Schema,
            SCHEMA_INSTANCE => Self::SchemaInstance,
            SERIALIZATION => Self::Serialization,
            ARRAYS => Self::Arrays,
            "http://microsoft.com/wsdl/types/" => Self::WsdlTypes,
            "http://schemas.datacontract.org/2004/07/System.Collections"
            | "http://schemas.datacontract.org/2004/07/System.Collections.Generic"
            | "http://schemas.datacontract.org/2004/07/System.Collections.ObjectModel" => Self::Collections,
            "urn:schemas-microsoft-com:xml-diffgram-v1" => Self::DiffGram,
            _ => Self::Other,
        }
    }
}

/// The namespace bindings and the `xml:space` in effect. Unlike a stack, a scope can be kept for an element that a
/// reference leads back to.
#[derive(Clone, Default)]
pub(super) struct Scope<'a> {
    innermost: Option<Rc<Binding<'a>>>,
    length: usize,
    pub(super) preserves_space: bool,
}

struct Binding<'a> {
    prefix: &'a str,
    namespace: Namespace,
    outer: Option<Rc<Self>>,
}

impl<'a> Scope<'a> {
    /// Returns the scope of a child element with these attributes.
    pub(super) fn enter(&self, attributes: &[Attribute<'a>]) -> Result<Self, BodyDecodeError> {
        let mut scope = self.clone();
        for attribute in attributes {
            scope.preserves_space = attribute.preserves_space().unwrap_or(scope.preserves_space);
            let Some(prefix) = attribute.declared_prefix() else { continue };
            let namespace = Namespace::of(&attribute.value);
            if scope.resolve(prefix) == namespace {
                continue;
            }
            if scope.length == limits::NAMESPACES {
                return excessive("its XML declares too many namespaces");
            }
            scope.innermost = Some(Rc::new(Binding { prefix, namespace, outer: scope.innermost.take() }));
            scope.length += 1;
        }
        Ok(scope)
    }

    /// Returns the namespace of the name of an element or a type.
    pub(super) fn namespace_of(&self, name: &str) -> Namespace {
        self.resolve(split(name).0)
    }

    /// Returns the namespace and the local name of an attribute. The default namespace does not apply to it.
    pub(super) fn attribute<'n>(&self, name: &'n str) -> (Namespace, &'n str) {
        match split(name) {
            ("", local) => (Namespace::Other, local),
            (prefix, local) => (self.resolve(prefix), local),
        }
    }

    fn resolve(&self, prefix: &str) -> Namespace {
        let mut bindings = std::iter::successors(self.innermost.as_deref(), |binding| binding.outer.as_deref());
        bindings.find(|binding| binding.prefix == prefix).map_or(Namespace::Other, |binding| binding.namespace)
    }
}
