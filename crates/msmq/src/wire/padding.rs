use std::fmt;
use std::ops::Deref;

/// Up to 3 bytes that align a field to a multiple of 4. Their content is arbitrary (the sender's uninitialized memory)
/// and is preserved.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Padding {
    bytes: [u8; 3],
    length: u8,
}

impl Padding {
    /// No padding.
    pub const NONE: Self = Self { bytes: [0; 3], length: 0 };

    /// Creates padding from the first 3 of these bytes.
    pub fn new(padding: &[u8]) -> Self {
        let mut kept = Self::NONE;
        for (byte, new) in kept.bytes.iter_mut().zip(padding) {
            *byte = *new;
            kept.length += 1;
        }
        kept
    }

    /// Returns the zero bytes that align `length` to a multiple of 4.
    pub const fn zeros(length: usize) -> Self {
        Self { bytes: [0; 3], length: padding_to_4(length) as u8 }
    }
}

impl Deref for Padding {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.length)).unwrap_or_default()
    }
}

impl fmt::Debug for Padding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

/// Returns the number of bytes that align `length` to a multiple of 4.
pub(super) const fn padding_to_4(length: usize) -> usize {
    length.wrapping_neg() & 3
}
