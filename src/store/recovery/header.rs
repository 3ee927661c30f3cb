//! The header of a redb file, with its two commit slots.

use super::pages::{PAGE_SIZE, PageFile, PageRef, REGION_PAGES, array, checksum, u32_at};

const MAGIC: &[u8] = b"redb\x1A\x0A\xA9\x0D\x0A";
const SIZE: usize = 320;
const SLOT_SIZE: usize = 128;
const FILE_FORMAT: u8 = 3;
const PRIMARY_SLOT: u8 = 1;
/// Set while the file is open, and so after a crash.
const RECOVERY_REQUIRED: u8 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub(super) id: u64,
    pub(super) user_root: Option<PageRef>,
    pub(super) system_root: Option<PageRef>,
}

/// The parsed file header. A commit is `None` if its slot is damaged.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) primary: Option<Commit>,
    pub(super) secondary: Option<Commit>,
    pub(super) was_closed: bool,
    /// Whether all fields outside the slots are valid.
    pub(super) is_valid: bool,
    /// The length of the file when it was closed.
    pub(super) length: u64,
}

impl Header {
    pub(super) fn read(file: &PageFile<'_>) -> Self {
        let bytes = file.read(0, SIZE);
        let flags = bytes.get(MAGIC.len()).copied().unwrap_or_default();
        let slot = |is_second: bool| bytes.get(64 + SLOT_SIZE * usize::from(is_second)..).unwrap_or_default();
        let (primary, secondary) = (slot(flags & PRIMARY_SLOT != 0), slot(flags & PRIMARY_SLOT == 0));
        let field = |at| u32_at(&bytes, at).unwrap_or_default() as u64;
        Self {
            primary: Commit::decode(primary),
            secondary: Commit::decode(secondary),
            was_closed: flags & RECOVERY_REQUIRED == 0,
            is_valid: bytes.starts_with(MAGIC)
                && [field(12), field(16), field(20)] == [PAGE_SIZE, 0, REGION_PAGES]
                && secondary.first() == Some(&FILE_FORMAT),
            length: (1 + field(24) * REGION_PAGES + field(28)).saturating_mul(PAGE_SIZE),
        }
    }
}

impl Commit {
    fn decode(slot: &[u8]) -> Option<Self> {
        let is_intact = u128::from_le_bytes(array(slot, 112)?) == checksum(slot.get(..112)?);
        let [version, has_user_root, has_system_root] = array(slot, 0)?;
        (is_intact && version == FILE_FORMAT).then_some(Self {
            id: u64::from_le_bytes(array(slot, 104)?),
            user_root: PageRef::at(slot, 8).filter(|_| has_user_root != 0),
            system_root: PageRef::at(slot, 40).filter(|_| has_system_root != 0),
        })
    }
}
