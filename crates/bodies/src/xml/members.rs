//! Groups child elements into the members of a JSON object.

use std::collections::HashMap;

/// Elements grouped by their key. Groups are in order of first occurrence, and their elements in document order.
pub(super) struct Members<'k> {
    first: HashMap<&'k str, u32>,
    /// Each element, after the first one with its key.
    elements: Vec<(u32, u32)>,
}

/// The elements that share a key.
#[derive(Clone, Copy)]
pub(super) struct Member<'m> {
    pub(super) first: usize,
    elements: &'m [(u32, u32)],
}

impl<'k> Members<'k> {
    pub(super) fn new(children: impl Iterator<Item = usize>, key: impl Fn(usize) -> &'k str) -> Self {
        let mut first = HashMap::new();
        let mut elements: Vec<_> =
            children.map(|child| (*first.entry(key(child)).or_insert(child as u32), child as u32)).collect();
        elements.sort_unstable();
        Self { first, elements }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Member<'_>> {
        let groups = self.elements.chunk_by(|one, other| one.0 == other.0);
        groups.filter_map(|elements| Some(Member { first: elements.first()?.0 as usize, elements }))
    }

    /// Records a key that has no elements. Returns `false` if the key is in use.
    pub(super) fn add_absent(&mut self, key: &'k str) -> bool {
        self.first.insert(key, 0).is_none()
    }
}

impl Member<'_> {
    pub(super) fn is_repeated(self) -> bool {
        self.elements.len() > 1
    }

    pub(super) fn elements(self) -> impl Iterator<Item = usize> {
        self.elements.iter().map(|(_, element)| *element as usize)
    }
}
