//! Walks redb's B+trees past damaged pages.

use std::collections::BTreeMap;

use super::pages::{Blocks, Layout, Node, PageFile, PageRef, u32_at};

/// Depth limit; far above that of any real tree.
const MAX_DEPTH: usize = 32;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tree {
    /// `None` for an empty table.
    pub(super) root: Option<PageRef>,
    pub(super) layout: Layout,
}

/// The tables of a commit, by name.
pub(super) type Catalog = BTreeMap<String, Tree>;

/// A damaged page and the key range that it covered.
#[derive(Clone, Debug)]
pub(super) struct DamagedRange {
    pub(super) offset: u64,
    after: Option<Vec<u8>>,
    up_to: Option<Vec<u8>>,
}

/// The damage in one tree.
#[derive(Clone, Debug, Default)]
pub(super) struct TreeDamage {
    /// In the order of their keys.
    pub(super) gaps: Vec<DamagedRange>,
    /// Offsets of pages with a flipped bit.
    pub(super) repaired: Vec<u64>,
}

impl TreeDamage {
    /// Whether a key was below a damaged page. Only for tables whose keys sort as bytes.
    pub(super) fn covers(&self, key: &[u8]) -> bool {
        let index = self.gaps.partition_point(|gap| gap.up_to.as_deref().is_some_and(|up_to| up_to < key));
        self.gaps.get(index).is_some_and(|gap| gap.after.as_deref().is_none_or(|after| after < key))
    }
}

pub(super) struct Row<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    /// Whether the row is in or below a repaired page.
    pub(super) is_repaired: bool,
}

struct TreeWalk<'a, 'f, F> {
    file: &'a PageFile<'f>,
    layout: Layout,
    visit: F,
    damage: TreeDamage,
    intact: Option<&'a mut Blocks>,
}

impl<E, F: FnMut(Row<'_>) -> Result<(), E>> TreeWalk<'_, '_, F> {
    fn descend(
        &mut self,
        at: PageRef,
        (after, up_to): (Option<&[u8]>, Option<&[u8]>),
        depth: usize,
        is_repaired: bool,
    ) -> Result<(), E> {
        let Some(page) = self.file.page(at, self.layout).filter(|_| depth < MAX_DEPTH) else {
            let (after, up_to) = (after.map(<[u8]>::to_vec), up_to.map(<[u8]>::to_vec));
            self.damage.gaps.push(DamagedRange { offset: at.offset, after, up_to });
            return Ok(());
        };
        self.damage.repaired.extend(page.is_repaired.then_some(at.offset));
        if let Some(intact) = &mut self.intact {
            intact.insert(at.blocks());
        }
        let (node, is_repaired) = (Node { bytes: &page.bytes, layout: self.layout }, is_repaired || page.is_repaired);
        if node.is_leaf() {
            return node.rows().try_for_each(|(key, value)| (self.visit)(Row { key, value, is_repaired }));
        }
        for (index, child) in (0..=node.count()).filter_map(|index| Some((index, node.child(index)?))) {
            let lower = index.checked_sub(1).and_then(|before| node.key(before)).or(after);
            self.descend(child, (lower, node.key(index).or(up_to)), depth + 1, is_repaired)?;
        }
        Ok(())
    }
}

impl Tree {
    /// Visits the rows of all intact pages in order, and adds those pages to `intact`.
    pub(super) fn try_walk<E>(
        self,
        file: &PageFile<'_>,
        intact: Option<&mut Blocks>,
        visit: impl FnMut(Row<'_>) -> Result<(), E>,
    ) -> Result<TreeDamage, E> {
        let mut walk = TreeWalk { file, layout: self.layout, visit, damage: TreeDamage::default(), intact };
        self.root.map_or(Ok(()), |root| walk.descend(root, (None, None), 0, false))?;
        Ok(walk.damage)
    }

    pub(super) fn walk(
        self,
        file: &PageFile<'_>,
        intact: Option<&mut Blocks>,
        mut visit: impl FnMut(Row<'_>),
    ) -> TreeDamage {
        let Ok(damage) = self.try_walk::<std::convert::Infallible>(file, intact, |row| {
            visit(row);
            Ok(())
        });
        damage
    }

    /// Returns a value, and whether a page on the way to it was repaired. Only for tables whose keys sort as bytes.
    pub(super) fn get(self, file: &PageFile<'_>, key: &[u8]) -> Option<(Vec<u8>, bool)> {
        let (mut at, mut is_repaired) = (self.root?, false);
        for _ in 0..MAX_DEPTH {
            let page = file.page(at, self.layout)?;
            let node = Node { bytes: &page.bytes, layout: self.layout };
            is_repaired |= page.is_repaired;
            if node.is_leaf() {
                return node.rows().find(|row| row.0 == key).map(|(_, value)| (value.to_vec(), is_repaired));
            }
            at =
                node.child((0..node.count()).position(|index| node.key(index) >= Some(key)).unwrap_or(node.count()))?;
        }
        None
    }

    /// Parses a row of redb's table list.
    pub(super) fn from_definition(name: &[u8], definition: &[u8]) -> Option<(String, Self)> {
        let is_set = |at: usize| definition.get(at).map(|flag| *flag != 0);
        let root = if is_set(9)? { Some(PageRef::at(definition, 10)?) } else { None };
        let (key, value) =
            (is_set(42)?.then_some(u32_at(definition, 43)?), is_set(47)?.then_some(u32_at(definition, 48)?));
        Some((String::from_utf8(name.to_vec()).ok()?, Self { root, layout: Layout { key, value } }))
    }
}

/// Reads the table list of a commit.
pub(super) fn read_catalog(file: &PageFile<'_>, root: Option<PageRef>) -> (Catalog, TreeDamage) {
    let mut catalog = Catalog::new();
    let tree = Tree { root, layout: Layout::default() };
    let damage = tree.walk(file, None, |row| catalog.extend(Tree::from_definition(row.key, row.value)));
    (catalog, damage)
}
