use bytes::{BufMut, BytesMut};

use super::padding::padding_to_4;
use super::{Guid, Malformed, Padding, WideText};

/// Helpers shared by all packet encoders: GUIDs, UTF-16 strings, padding and sizes.
pub(super) trait Write {
    fn guid(&mut self, guid: Guid);

    /// Writes a UTF-16 string and its NUL.
    fn text(&mut self, text: &WideText);

    /// Pads the output since `start` to a multiple of 4, using the preserved padding bytes first and then zeros.
    fn pad(&mut self, start: usize, kept: Padding);

    /// Overwrites the 4 bytes at `at` with a size computed afterwards.
    ///
    /// # Errors
    /// Fails if the size exceeds `most`.
    fn set_size(&mut self, at: usize, size: usize, most: u32, field: &'static str) -> Result<(), Malformed>;
}

/// Converts a length to the integer type of its wire field.
///
/// # Errors
/// Fails if it does not fit.
pub(super) fn size_field<N: TryFrom<usize>>(size: usize, most: u64, field: &'static str) -> Result<N, Malformed> {
    N::try_from(size).map_err(|_| Malformed::size(field, size as u64, 0, most))
}

impl Write for BytesMut {
    fn guid(&mut self, guid: Guid) {
        self.put_slice(&guid.to_wire());
    }

    fn text(&mut self, text: &WideText) {
        self.put_slice(text.as_wire());
        self.put_u16_le(0);
    }

    fn pad(&mut self, start: usize, kept: Padding) {
        let wanted = padding_to_4(self.len() - start);
        let kept = kept.get(..wanted.min(kept.len())).unwrap_or_default();
        self.put_slice(kept);
        self.put_bytes(0, wanted - kept.len());
    }

    fn set_size(&mut self, at: usize, size: usize, most: u32, field: &'static str) -> Result<(), Malformed> {
        let place = self.get_mut(at..).and_then(|rest| rest.first_chunk_mut());
        match (u32::try_from(size), place) {
            (Ok(size), Some(place)) if size <= most => {
                *place = size.to_le_bytes();
                Ok(())
            }
            _ => Err(Malformed::size(field, size as u64, 0, most.into())),
        }
    }
}
