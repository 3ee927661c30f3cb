//! An in-memory store medium for `route explain`.

use std::io;

use parking_lot::Mutex;

use crate::store::Medium;

/// An in-memory store medium, used to build the queues of a configuration without touching the disk.
#[derive(Debug, Default)]
pub(super) struct MemoryMedium(Mutex<Vec<u8>>);

impl MemoryMedium {}

fn range(offset: u64, length: usize) -> io::Result<std::ops::Range<usize>> {
    let begin = usize::try_from(offset).map_err(io::Error::other)?;
    let end = begin.checked_add(length).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(begin..end)
}

impl Medium for MemoryMedium {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.lock().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let bytes = self.0.lock();
        let from = bytes.get(range(offset, out.len())?).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(from);
        Ok(())
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.lock().resize(usize::try_from(length).map_err(io::Error::other)?, 0);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut bytes = self.0.lock();
        let to = bytes.get_mut(range(offset, data.len())?).ok_or(io::ErrorKind::UnexpectedEof)?;
        to.copy_from_slice(data);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
