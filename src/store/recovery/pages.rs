//! Reads the pages of a redb file (file format 3, described in redb's `docs/design.md`) without redb.
//!
//! redb checks no checksum when it reads, stops at the first bad page and may panic on one.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;

use twox_hash::XxHash3_128;

use super::RecoveryProgress;

pub(super) const PAGE_SIZE: u64 = 4096;
/// The pages of a region. Regions follow the file's header without headers of their own.
pub(super) const REGION_PAGES: u64 = 1 << 20;
pub(super) const LEAF: u8 = 1;
const BRANCH: u8 = 2;
/// No page of a store is larger than 16 MiB.
const MAX_ORDER: u64 = 12;
/// Maximum number of pages searched for a flipped bit. Each search hashes its page 32,768 times, which would stall a
/// fuzzer.
const MAX_REPAIR_ATTEMPTS: usize = if cfg!(fuzzing) { 0 } else { 32 };

/// Location and expected checksum of a page, as recorded in its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageRef {
    pub(super) offset: u64,
    size: u64,
    checksum: u128,
}

impl PageRef {
    /// Reads a page number and the checksum that follows it.
    pub(super) fn at(bytes: &[u8], at: usize) -> Option<Self> {
        Some(Self::new(u64::from_le_bytes(array(bytes, at)?), u128::from_le_bytes(array(bytes, at + 8)?)))
    }

    pub(super) fn new(number: u64, checksum: u128) -> Self {
        let order = (number >> 59).min(MAX_ORDER);
        let (region, index) = (number >> 20 & 0xF_FFFF, number & 0xF_FFFF >> order);
        Self { offset: (1 + region * REGION_PAGES + (index << order)) * PAGE_SIZE, size: PAGE_SIZE << order, checksum }
    }

    /// Returns the 4 KiB blocks that the page occupies.
    pub(super) const fn blocks(self) -> Range<u64> {
        self.offset / PAGE_SIZE..(self.offset + self.size) / PAGE_SIZE
    }
}

/// The widths of a table's keys and values; `None` where they vary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) key: Option<usize>,
    pub(super) value: Option<usize>,
}

/// A B-tree leaf or branch page. All methods treat the bytes as untrusted.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) layout: Layout,
}

impl<'a> Node<'a> {
    pub(super) fn is_leaf(self) -> bool {
        self.bytes.first() == Some(&LEAF)
    }

    /// The number of keys.
    pub(super) fn count(self) -> usize {
        array(self.bytes, 2).map_or(0, |count| u16::from_le_bytes(count).into())
    }

    pub(super) fn key(self, index: usize) -> Option<&'a [u8]> {
        self.bytes.get(self.key_start(index)?..self.key_start(index + 1)?)
    }

    /// Returns the byte range of a leaf's value, which may extend past `bytes`.
    pub(super) fn value_range(self, index: usize) -> Option<Range<usize>> {
        Some(self.value_start(index)?..self.value_start(index + 1)?).filter(|range| range.start <= range.end)
    }

    /// The rows of a leaf, up to the first that is out of bounds.
    pub(super) fn rows(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        (0..self.count()).map_while(move |index| Some((self.key(index)?, self.bytes.get(self.value_range(index)?)?)))
    }

    /// Child `index` has the keys after key `index - 1`, up to and including key `index`.
    pub(super) fn child(self, index: usize) -> Option<PageRef> {
        let number = array(self.bytes, 8 + 16 * (self.count() + 1) + 8 * index)?;
        Some(PageRef::new(u64::from_le_bytes(number), u128::from_le_bytes(array(self.bytes, 8 + 16 * index)?)))
    }

    fn has_checksum(self, expected: u128) -> bool {
        let end = match self.bytes.first() {
            Some(&LEAF) => self.value_start(self.count()),
            Some(&BRANCH) => self.key_start(self.count()),
            _ => None,
        };
        end.and_then(|end| self.bytes.get(..end)).is_some_and(|used| checksum(used) == expected)
    }

    /// Returns the offsets of the key-end table and of the first key.
    fn sections(self) -> (usize, usize) {
        let ends = |width: Option<usize>| if width.is_none() { 4 * self.count() } else { 0 };
        if self.is_leaf() {
            (4, 4 + ends(self.layout.key) + ends(self.layout.value))
        } else {
            let key_ends = 8 + 24 * (self.count() + 1);
            (key_ends, key_ends + ends(self.layout.key))
        }
    }

    fn key_start(self, index: usize) -> Option<usize> {
        let (ends, first) = self.sections();
        self.start(index, self.layout.key, first, ends)
    }

    fn value_start(self, index: usize) -> Option<usize> {
        let ends = if self.layout.key.is_none() { 4 + 4 * self.count() } else { 4 };
        self.start(index, self.layout.value, self.key_start(self.count())?, ends)
    }

    fn start(self, index: usize, width: Option<usize>, first: usize, ends: usize) -> Option<usize> {
        match (index.checked_sub(1), width) {
            _ if index > self.count() => None,
            (None, _) => Some(first),
            (_, Some(width)) => first.checked_add(width.checked_mul(index)?),
            (Some(before), None) => u32_at(self.bytes, ends + 4 * before),
        }
    }
}

/// A page that has the checksum which its parent expects.
pub(super) struct Page {
    pub(super) bytes: Vec<u8>,
    /// Whether a flipped bit had to be corrected for the checksum to match.
    pub(super) is_repaired: bool,
}

pub(super) struct PageFile<'a> {
    file: &'a File,
    pub(super) length: u64,
    pub(super) meter: &'a RecoveryProgress,
    /// Cached results of the searches for a flipped bit, by page offset and checksum.
    repairs: RefCell<HashMap<(u64, u128), Option<usize>>>,
}

impl<'a> PageFile<'a> {
    pub(super) fn new(file: &'a File, meter: &'a RecoveryProgress) -> io::Result<Self> {
        Ok(Self { file, length: file.metadata()?.len(), meter, repairs: RefCell::default() })
    }

    /// Reads `size` bytes at `offset`. Bytes past the end or in a bad sector read as zeros, and so count as damage.
    pub(super) fn read(&self, offset: u64, size: usize) -> Vec<u8> {
        const SECTOR: usize = 512;
        self.meter.reads.fetch_add(1, Ordering::Relaxed);
        let (mut bytes, mut done) = (vec![0; size], 0);
        while let Some(rest) = bytes.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, offset + done as u64) {
                Ok(0) => break,
                Ok(length) => done += length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => done += SECTOR,
            }
        }
        bytes
    }

    /// Returns `None` if the page is damaged beyond repair.
    pub(super) fn page(&self, page: PageRef, layout: Layout) -> Option<Page> {
        let mut bytes = self.read(page.offset, page.size as usize);
        if (Node { bytes: &bytes, layout }).has_checksum(page.checksum) {
            return Some(Page { bytes, is_repaired: false });
        }
        let (mut repairs, key) = (self.repairs.borrow_mut(), (page.offset, page.checksum));
        let is_blank = bytes.iter().take(PAGE_SIZE as usize).all(|byte| *byte == 0);
        if is_blank || repairs.len() >= MAX_REPAIR_ATTEMPTS && !repairs.contains_key(&key) {
            return None;
        }
        let bit = (*repairs.entry(key).or_insert_with(|| find_flipped_bit(&mut bytes, layout, page.checksum)))?;
        flip(&mut bytes, bit);
        Some(Page { bytes, is_repaired: true })
    }
}

/// Searches the first 4 KiB, which hold the page's structure, for one flipped bit. The checksum has 128 bits, so a
/// match is the original content.
fn find_flipped_bit(bytes: &mut [u8], layout: Layout, expected: u128) -> Option<usize> {
    (0..8 * PAGE_SIZE as usize).find(|bit| {
        flip(bytes, *bit);
        let matches = Node { bytes, layout }.has_checksum(expected);
        flip(bytes, *bit);
        matches
    })
}

fn flip(bytes: &mut [u8], bit: usize) {
    if let Some(byte) = bytes.get_mut(bit / 8) {
        *byte ^= 1 << (bit % 8);
    }
}

pub(super) fn checksum(bytes: &[u8]) -> u128 {
    XxHash3_128::oneshot(bytes)
}

pub(super) fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    array(bytes, at).map(|value| u32::from_le_bytes(value) as usize)
}

/// A set of the 4 KiB blocks of a file.
#[derive(Clone, Debug)]
pub(super) struct Blocks(Vec<bool>);

impl Blocks {
    pub(super) fn new(file: &PageFile<'_>) -> Self {
        Self(vec![false; file.length.div_ceil(PAGE_SIZE) as usize])
    }

    pub(super) fn insert(&mut self, blocks: Range<u64>) {
        let end = (blocks.end as usize).min(self.0.len());
        if let Some(blocks) = self.0.get_mut(blocks.start as usize..end) {
            blocks.fill(true);
        }
    }

    pub(super) fn contains(&self, block: u64) -> bool {
        self.0.get(block as usize) == Some(&true)
    }
}
