//! The parts of XML names, and the lookup of elements in a route's lists.

use crate::Lists;

/// The namespace of `DataContractSerializer`'s own attributes and simple types.
pub(crate) const SERIALIZATION: &str = "http://schemas.microsoft.com/2003/10/Serialization/";
/// The namespace of a data contract's dictionaries, and of its lists of simple values.
pub(crate) const ARRAYS: &str = "http://schemas.microsoft.com/2003/10/Serialization/Arrays";
pub(crate) const SCHEMA_INSTANCE: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// Returns the prefix, which may be empty, and the local name.
pub(crate) fn split(name: &str) -> (&str, &str) {
    name.split_once(':').filter(|(_, local)| !local.is_empty()).unwrap_or(("", name))
}

pub(super) fn local(name: &str) -> &str {
    split(name).1
}

/// Returns the local name; for the field that C# generates for a property, the property's name.
pub(super) fn plain(name: &str) -> &str {
    undecorated(local(name))
}

pub(crate) fn undecorated(name: &str) -> &str {
    let property = name.strip_prefix("_x003C_").and_then(|name| name.strip_suffix("_x003E_k__BackingField"));
    property.filter(|property| !property.is_empty()).unwrap_or(name)
}

/// Finds elements in [`Lists`], whose entries can have the local or the [`plain`] names.
///
/// `name` is qualified. `parent` is a local name, so that it is not split again for each child.
#[derive(Clone, Copy)]
pub(super) struct NamedLists<'l>(pub(super) &'l Lists);

const SPELLINGS: [fn(&str) -> &str; 2] = [|name| name, undecorated];

impl<'l> NamedLists<'l> {
    /// Returns the local name of the items, if the element wraps a list.
    pub(super) fn item_of(self, parent: Option<&str>, name: &str) -> Option<&'l str> {
        if self.0.is_empty() {
            return None;
        }
        SPELLINGS.iter().find_map(|spell| self.0.item_of(parent.map(spell), spell(local(name))))
    }

    /// Returns the name under which the element is listed, if it is an item of a list without a wrapper.
    pub(super) fn repeated<'n>(self, parent: &str, name: &'n str) -> Option<&'n str> {
        if self.0.is_empty() {
            return None;
        }
        let name = local(name);
        SPELLINGS.iter().find_map(|spell| self.0.is_repeated(Some(spell(parent)), spell(name)).then(|| spell(name)))
    }

    /// Returns the lists without a wrapper that the element has even if they are empty.
    pub(super) fn repeated_in(self, name: &'l str) -> Vec<&'l str> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let mut found = SPELLINGS.iter().map(|spell| self.0.repeated_in(spell(local(name))).collect::<Vec<_>>());
        found.find(|lists| !lists.is_empty()).unwrap_or_default()
    }
}
