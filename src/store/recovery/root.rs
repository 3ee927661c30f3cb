//! Chooses the commit to read: the one that the file header points to, or else the latest that can be found in the
//! file.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use redb::TableHandle;

use super::header::{Commit, Header};
use super::pages::{Blocks, Layout, Node, PAGE_SIZE, PageFile, array};
use super::report::Report;
use super::tree::{Catalog, Tree, TreeDamage, read_catalog};
use super::{FileProtection, free_pages};
use crate::store::schema::{MESSAGES, META, QUEUES, QueueRow};

pub(super) struct CommitRoot {
    pub(super) catalog: Catalog,
    /// Whether this is certainly the last commit.
    pub(super) is_exact: bool,
    /// Pages that the commit does not use; `None` if unknown.
    pub(super) free: Option<Blocks>,
}

impl CommitRoot {
    /// Locates the last commit, and checks the file header and redb's system tables.
    pub(super) fn find(file: &PageFile<'_>, access: FileProtection, report: &mut Report) -> Self {
        let commit = match access {
            // A read can overlap the bridge's write of the header.
            FileProtection::Pinned => (0..100).find_map(|_| Header::read(file).primary),
            FileProtection::Locked => last_commit(file, report),
        };
        let free = commit.and_then(|commit| {
            let (system, mut damage) = read_catalog(file, commit.system_root);
            let free = free_pages::read(file, &system).filter(|_| damage.gaps.is_empty());
            // A pin does not keep a running bridge from reusing these pages.
            if access == FileProtection::Locked {
                for TreeDamage { gaps, repaired } in system.values().map(|tree| tree.walk(file, None, |_| ())) {
                    damage.gaps.extend(gaps);
                    damage.repaired.extend(repaired);
                }
                report.add_pages("free-page lists", &damage);
            }
            free
        });
        let named = commit.map(|commit| read_catalog(file, commit.user_root));
        let named = named.inspect(|(_, damage)| report.add_pages("list of tables", damage));
        if let Some((catalog, _)) = named.filter(|(_, damage)| damage.gaps.is_empty()) {
            return Self { catalog, is_exact: true, free };
        }
        report.damage.push("the last commit can't be located".to_owned());
        Self { catalog: search(file), is_exact: false, free }
    }

    pub(super) fn table(&self, table: &impl TableHandle) -> Tree {
        self.catalog.get(table.name()).copied().unwrap_or_default()
    }
}

fn last_commit(file: &PageFile<'_>, report: &mut Report) -> Option<Commit> {
    let header = Header::read(file);
    // A newer secondary slot is either an unfinished commit after a crash, or means that the slot selector bit has
    // flipped.
    let later = header.secondary.filter(|other| header.primary.is_some_and(|primary| other.id > primary.id));
    if !header.is_valid
        || header.primary.is_none()
        || header.was_closed && (later.is_some() || header.secondary.is_none())
    {
        report.damage.push("the file's header is damaged".to_owned());
    }
    if !file.length.is_multiple_of(PAGE_SIZE) || header.is_valid && header.was_closed && file.length < header.length {
        report.damage.push(format!("the file is truncated: it has {} bytes", file.length));
    }
    later.filter(|commit| is_complete(file, commit)).or(header.primary)
}

fn is_complete(file: &PageFile<'_>, commit: &Commit) -> bool {
    let (catalog, damage) = read_catalog(file, commit.user_root);
    damage.gaps.is_empty() && catalog.values().all(|tree| tree.walk(file, None, |_| ()).gaps.is_empty())
}

/// Searches the file for the newest table list; each commit writes one to a new page. These pages have no commit id, so
/// they are ranked by their queues' arrival counters.
fn search(file: &PageFile<'_>) -> Catalog {
    let catalogs = (1..file.length / PAGE_SIZE).filter_map(|block| {
        let bytes = file.read(block * PAGE_SIZE, PAGE_SIZE as usize);
        let node = Some(Node { bytes: &bytes, layout: Layout::default() }).filter(|node| node.is_leaf())?;
        let catalog: Catalog = node.rows().map_while(|(name, value)| Tree::from_definition(name, value)).collect();
        let (queues, damage) = read_queues(file, *catalog.get(QUEUES.name())?);
        let is_usable =
            damage.gaps.is_empty() && [META.name(), MESSAGES.name()].iter().all(|it| catalog.contains_key(*it));
        let messages = queues.values().fold(0_u64, |sum, queue| sum.saturating_add(queue.messages));
        is_usable.then(|| ((next_arrival(&queues), Reverse(messages), queues.len()), catalog))
    });
    catalogs.max_by_key(|(age, _)| *age).map_or_default(|(_, catalog)| catalog)
}

pub(super) fn read_queues(file: &PageFile<'_>, tree: Tree) -> (BTreeMap<u32, QueueRow>, TreeDamage) {
    let mut queues = BTreeMap::new();
    let damage = tree.walk(file, None, |row| queues.extend(queue_row(row.key, row.value)));
    (queues, damage)
}

pub(super) fn queue_row(key: &[u8], value: &[u8]) -> Option<(u32, QueueRow)> {
    Some((u32::from_le_bytes(array(key, 0)?), QueueRow::decode(value).ok()?))
}

pub(super) fn next_arrival(queues: &BTreeMap<u32, QueueRow>) -> u64 {
    queues.values().map(|queue| queue.next_arrival).max().unwrap_or(0)
}
