//! The namespaces that `DataContractSerializer` expects, and their prefixes.

use std::borrow::Cow;

use crate::BodyEncodeError;
use crate::wcf::writer::binary_xml::Tag;
use crate::xml::write::{SCHEMA_INSTANCE, SERIALIZATION};

/// A namespace that is in scope. The prefixes avoid those of .NET, which counts from `a`, because JSON that was
/// converted from its XML declares them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Namespace {
    /// That of the service contract, as the default namespace.
    Service,
    /// None, as the default namespace.
    Empty,
    Arrays,
    /// That of a data contract, under this prefix.
    Data(&'static str),
}

/// The prefix of a parameter whose members need the default namespace for themselves.
pub(super) const SERVICE_PREFIX: &str = "u";
/// An element and its members may be in two data namespaces.
const DATA_PREFIXES: [&str; 2] = ["v", "w"];
const ARRAYS_PREFIX: &str = "x";

impl Namespace {
    /// Declares a data namespace on `tag`, without disturbing the tag's own.
    pub(super) fn declare<'a>(tag: &mut Tag<'a>, namespace: Cow<'a, str>) -> Self {
        if namespace.is_empty() {
            tag.declare("", namespace);
            return Self::Empty;
        }
        let prefix = DATA_PREFIXES[usize::from(tag.prefix == DATA_PREFIXES[0])];
        tag.declare(prefix, namespace);
        Self::Data(prefix)
    }

    pub(super) fn prefix(self) -> &'static str {
        match self {
            Self::Service | Self::Empty => "",
            Self::Arrays => ARRAYS_PREFIX,
            Self::Data(prefix) => prefix,
        }
    }
}

/// Refuses a declaration in the JSON that would change the meaning of a generated prefix.
pub(super) fn check_declaration(prefix: &str, namespace: &str) -> Result<(), BodyEncodeError> {
    let is_free = match prefix {
        "i" => namespace == SCHEMA_INSTANCE,
        "z" => namespace == SERIALIZATION,
        SERVICE_PREFIX | ARRAYS_PREFIX => false,
        _ => !DATA_PREFIXES.contains(&prefix),
    };
    if is_free { Ok(()) } else { Err(BodyEncodeError::new(format!("the prefix {prefix} is reserved; use another"))) }
}
