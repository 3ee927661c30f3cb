//! Names the XML elements that are lists, which a document alone does not show if they have fewer than two items.

use crate::xml::write::is_name;

/// The XML elements that are lists. Names are local names, without a namespace prefix.
///
/// | Entry | XML | JSON |
/// | --- | --- | --- |
/// | `Lines/Line` | `<Lines><Line>a</Line></Lines>` | `"Lines":["a"]` |
/// | `Order/Lines/Line` | the same, only within `Order` | |
/// | `Line[]` | `<Line>a</Line>`, repeated without a wrapper | `"Line":["a"]` |
/// | `Order/Line[]` | the same, only within `Order` | `"Line":[]` if there is none |
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lists(Vec<List>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct List {
    parent: Option<String>,
    /// The wrapper, or the repeated element if there is no wrapper.
    name: String,
    /// The wrapper's items.
    item: Option<String>,
}

/// The error for an entry that [`Lists`] cannot use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    /// The entry has none of the valid forms.
    #[error(
        "{0:?} is not a list: write \"Lines/Line\" for an element with its items, or \"Order/Line[]\" for an element \
         that is repeated within another"
    )]
    Syntax(String),
    /// An earlier entry describes the same element.
    #[error("the element {0} is already named as a list; put its parent before it, as in \"Order/Lines/Line\"")]
    Repeated(String),
}

impl Lists {
    /// Adds an entry.
    pub fn add(&mut self, entry: &str) -> Result<(), ListError> {
        let repeated = entry.strip_suffix("[]");
        let names: Vec<_> = repeated.unwrap_or(entry).split('/').collect();
        let are_valid = names.iter().all(|name| is_name(name) && !name.contains(':'));
        let (parent, name, item) = match (&names[..], repeated) {
            _ if !are_valid => return Err(ListError::Syntax(entry.to_owned())),
            (&[name], Some(_)) => (None, name, None),
            (&[parent, name], Some(_)) => (Some(parent), name, None),
            (&[name, item], None) => (None, name, Some(item)),
            (&[parent, name, item], None) => (Some(parent), name, Some(item)),
            _ => return Err(ListError::Syntax(entry.to_owned())),
        };
        if self.0.iter().any(|list| list.name == name && list.parent.as_deref() == parent) {
            return Err(ListError::Repeated(name.to_owned()));
        }
        self.0.push(List { parent: parent.map(str::to_owned), name: name.to_owned(), item: item.map(str::to_owned) });
        Ok(())
    }

    /// Returns whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name of the items, if the element `name` within `parent` wraps a list.
    pub(crate) fn item_of(&self, parent: Option<&str>, name: &str) -> Option<&str> {
        self.find(parent, name)?.item.as_deref()
    }

    /// Returns whether the element `name` within `parent` is an item of a list that has no wrapper.
    pub(crate) fn is_repeated(&self, parent: Option<&str>, name: &str) -> bool {
        self.find(parent, name).is_some_and(|list| list.item.is_none())
    }

    /// Returns the lists without a wrapper that every element `parent` has, even if they are empty.
    pub(crate) fn repeated_in<'a>(&'a self, parent: &'a str) -> impl Iterator<Item = &'a str> {
        let lists = self.0.iter().filter(move |list| list.item.is_none() && list.parent.as_deref() == Some(parent));
        lists.map(|list| list.name.as_str())
    }

    /// Returns the wrapper for JSON that is an array: the only `ArrayOf…` that is within no other element.
    pub(crate) fn root(&self) -> Option<&str> {
        let is_item = |name: &str| self.0.iter().any(|list| list.item.as_deref() == Some(name));
        let mut roots = self.0.iter().filter(|list| {
            list.parent.is_none() && list.item.is_some() && list.name.starts_with("ArrayOf") && !is_item(&list.name)
        });
        roots.next().filter(|_| roots.next().is_none()).map(|list| list.name.as_str())
    }

    /// An entry with a parent takes precedence over one without.
    fn find(&self, parent: Option<&str>, name: &str) -> Option<&List> {
        let named = self.0.iter().filter(|list| list.name == name);
        named
            .filter(|list| list.parent.is_none() || list.parent.as_deref() == parent)
            .max_by_key(|list| list.parent.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_with_a_parent_takes_precedence() {
        let mut lists = Lists::default();
        for entry in ["Order/Items/Line", "Items/Parcel", "Note[]", "Order/Tag[]"] {
            lists.add(entry).unwrap();
        }
        assert_eq!(lists.item_of(Some("Order"), "Items"), Some("Line"));
        assert_eq!(lists.item_of(Some("Shipment"), "Items"), Some("Parcel"));
        assert!(lists.is_repeated(None, "Note") && lists.is_repeated(Some("Order"), "Tag"));
        assert!(!lists.is_repeated(Some("Shipment"), "Tag") && !lists.is_repeated(None, "Items"));
        assert_eq!(lists.repeated_in("Order").collect::<Vec<_>>(), ["Tag"]);
        assert_eq!(lists.add("Items[]"), Err(ListError::Repeated("Items".to_owned())));
    }

    #[test]
    fn invalid_entries_are_refused() {
        for entry in ["", "[]", "Lines", "a/", "/a", "a/b/c/d", "a/b/c[]", "a:b", "a b", "a.b/1"] {
            assert_eq!(Lists::default().add(entry), Err(ListError::Syntax(entry.to_owned())));
        }
    }
}
