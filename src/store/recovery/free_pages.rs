//! Finds the pages that a commit does not use. They may still contain rows that were removed long ago.

use super::pages::{Blocks, PageFile, PageRef, REGION_PAGES, array, u32_at};
use super::tree::Catalog;

/// Reads redb's allocator state and its list of pages that are about to be freed. `None` if either can't be read.
pub(super) fn read(file: &PageFile<'_>, system: &Catalog) -> Option<Blocks> {
    /// The first byte of a region's key.
    const REGION: u8 = 3;
    let (mut free, mut is_readable) = (Blocks::new(file), true);
    let damage = system.get("allocator_state")?.walk(file, None, |row| {
        if row.key.first() == Some(&REGION) {
            is_readable &=
                u32_at(row.key, 1).and_then(|region| add_region(&mut free, region as u64, row.value)).is_some();
        }
    });
    let unreachable = system.get("data_pages_unreachable").copied().unwrap_or_default().walk(file, None, |row| {
        let count = array(row.value, 0).map_or(0, u16::from_le_bytes);
        for number in (0..usize::from(count)).filter_map(|index| array(row.value, 2 + 8 * index)) {
            free.insert(PageRef::new(u64::from_le_bytes(number), 0).blocks());
        }
    });
    (is_readable && damage.gaps.is_empty() && unreachable.gaps.is_empty()).then_some(free)
}

/// A region's buddy allocator has a bitmap for each page size, in which a clear bit is a free page.
fn add_region(free: &mut Blocks, region: u64, allocator: &[u8]) -> Option<()> {
    let orders = usize::from(*allocator.first().filter(|max_order| **max_order <= 20)?) + 1;
    for order in 0..orders {
        let levels = section(allocator, 8, orders, order)?;
        let height = u32_at(levels, 0)?;
        let bitmap = section(levels, 4, height, height.checked_sub(1)?)?;
        for index in 0..u32_at(bitmap, 0)? {
            if bitmap.get(4 + index / 8)? & 1 << (index % 8) == 0 {
                let first = 1 + region * REGION_PAGES + ((index as u64) << order);
                free.insert(first..first + (1 << order));
            }
        }
    }
    Some(())
}

/// Returns section `index` of `count`. The sections follow a table of their end offsets, which starts at `list`.
fn section(bytes: &[u8], list: usize, count: usize, index: usize) -> Option<&[u8]> {
    let start = index.checked_sub(1).map_or(Some(list + 4 * count), |before| u32_at(bytes, list + 4 * before))?;
    bytes.get(start..u32_at(bytes, list + 4 * index)?)
}
