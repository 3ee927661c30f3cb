//! Searches the whole file for rows that are not reachable from an intact tree.

use std::collections::BTreeMap;

use super::pages::{Blocks, LEAF, Layout, Node, PAGE_SIZE, PageFile, array};
use super::root::queue_row;
use crate::store::schema::{MessageKey, QueueRow, Row, SliceKey, cut};

/// Maximum size of a leaf with a single row, which a long set-aside reason can enlarge. A leaf with several rows takes
/// one block.
const MAX_ROW: usize = 1 << 20;
/// The smallest row takes 49 bytes of a leaf.
const MAX_ROWS: usize = PAGE_SIZE as usize / 49;

/// Offset and length of a value in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Extent {
    offset: u64,
    length: u32,
}

impl Extent {
    pub(super) fn read(self, file: &PageFile<'_>) -> Vec<u8> {
        file.read(self.offset, self.length as usize)
    }
}

/// Whether the last commit uses a page. Ordered from most to least trustworthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PageUsage {
    Used,
    Unknown,
    Free,
}

/// A message row with a valid header that was found outside the intact trees.
#[derive(Clone, Copy, Debug)]
pub(super) struct OrphanRow {
    pub(super) key: MessageKey,
    pub(super) body: u64,
    pub(super) extent: Extent,
    pub(super) usage: PageUsage,
}

#[derive(Debug, Default)]
pub(super) struct ScanResults {
    pub(super) messages: Vec<OrphanRow>,
    /// Sorted by key. Slices have no checksum of their own, so these are candidates until a message's checksum confirms
    /// them.
    pub(super) slices: Vec<(SliceKey, PageUsage, Extent)>,
    /// The newest row found for each queue.
    pub(super) queues: BTreeMap<u32, QueueRow>,
}

pub(super) struct Scan<'a> {
    /// Pages whose rows are already known.
    pub(super) intact: &'a Blocks,
    pub(super) free: Option<&'a Blocks>,
    /// Sorted offsets of damaged pages of the message table.
    pub(super) damaged: &'a [u64],
    /// Returns whether a message with this key and body number could be missing from the intact trees.
    pub(super) wants_message: &'a dyn Fn(&MessageKey, u64) -> bool,
    pub(super) wants_slice: &'a dyn Fn(&SliceKey) -> bool,
}

impl Scan<'_> {
    pub(super) fn run(&self, file: &PageFile<'_>) -> ScanResults {
        let mut found = ScanResults::default();
        for block in (1..file.length.div_ceil(PAGE_SIZE)).filter(|block| !self.intact.contains(*block)) {
            let offset = block * PAGE_SIZE;
            let bytes = file.read(offset, PAGE_SIZE as usize);
            let usage = self
                .free
                .map_or(PageUsage::Unknown, |it| if it.contains(block) { PageUsage::Free } else { PageUsage::Used });
            if self.damaged.binary_search(&offset).is_ok() {
                // The page's row count may be damaged too, so try every count.
                (1..=MAX_ROWS).for_each(|count| self.carve(file, (offset, &bytes), count, usage, &mut found));
            } else if bytes.first() == Some(&LEAF) {
                let leaf = |key| Node { bytes: &bytes, layout: Layout { key: Some(key), value: None } };
                self.carve(file, (offset, &bytes), leaf(0).count().min(MAX_ROWS), usage, &mut found);
                self.add_slices(offset, leaf(size_of::<SliceKey>()), usage, &mut found);
                add_queues(leaf(size_of::<u32>()), &mut found);
            }
        }
        found.slices.sort_unstable();
        found
    }

    /// Extracts the valid rows of a leaf, assuming that it has `count` messages. Looks for each row both after the
    /// previous one and at the offset in the leaf's index, since either may be damaged.
    fn carve(
        &self,
        file: &PageFile<'_>,
        (offset, page): (u64, &[u8]),
        count: usize,
        usage: PageUsage,
        found: &mut ScanResults,
    ) {
        let keys = 4 + 4 * count;
        let mut next = keys + count * size_of::<MessageKey>();
        let listed = |index: usize| array(page, 4 * index).map_or(0, |end| u32::from_le_bytes(end) as usize);
        let large = (count == 1 && (page.len()..=MAX_ROW).contains(&listed(1))).then(|| file.read(offset, listed(1)));
        let page = large.as_deref().unwrap_or(page);
        for index in 0..count {
            let Some(key) = array(page, keys + index * size_of::<MessageKey>()) else { return };
            let row_at = |start: usize| Some((start, Row::decode(&key, page.get(start..)?).ok()?));
            let Some((start, row)) = row_at(next).or_else(|| row_at(listed(index))) else { continue };
            let (length, body) = (row.head.length as usize, row.head.body);
            let sliced = cut::slices(length).last().map_or(0, |last| last.end);
            next = page.len() - row.inline.len() + (length - sliced);
            if (self.wants_message)(&key, body) {
                let extent = Extent { offset: offset + start as u64, length: (next - start) as u32 };
                found.messages.push(OrphanRow { key, body, extent, usage });
            }
        }
    }

    fn add_slices(&self, offset: u64, leaf: Node<'_>, usage: PageUsage, found: &mut ScanResults) {
        let slices = (0..leaf.count()).map_while(|index| Some((array(leaf.key(index)?, 0)?, leaf.value_range(index)?)));
        for (key, range) in slices.filter(|(key, range)| range.end <= cut::LARGEST_PAGE && (self.wants_slice)(key)) {
            found.slices.push((key, usage, Extent { offset: offset + range.start as u64, length: range.len() as u32 }));
        }
    }
}

/// Collects the rows of a leaf that looks like part of the queue table. Queue rows have no checksum, but other leaves
/// rarely parse as such.
fn add_queues(leaf: Node<'_>, found: &mut ScanResults) {
    let is_plausible = |row: &QueueRow| {
        !row.name.is_empty() && !row.name.contains(char::is_control) && row.messages <= row.next_arrival.min(row.bytes)
    };
    let rows = leaf.rows().map_while(|(key, value)| queue_row(key, value).filter(|(_, row)| is_plausible(row)));
    let rows: Vec<_> = rows.collect();
    if rows.len() < leaf.count() || !rows.is_sorted_by(|a, b| a.0 < b.0) {
        return;
    }
    for (number, row) in rows {
        if found.queues.get(&number).is_none_or(|known| known.next_arrival < row.next_arrival) {
            found.queues.insert(number, row);
        }
    }
}
