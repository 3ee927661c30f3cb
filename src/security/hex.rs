//! Hexadecimal text for digests, keys and other bytes.

use std::fmt;

/// Formats bytes as two lower-case hexadecimal digits each.
pub(crate) struct Hex<'a>(pub(crate) &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_has_two_lower_case_digits() {
        assert_eq!(Hex(&[0x00, 0x0A, 0xF0]).to_string(), "000af0");
        assert_eq!(Hex(&[]).to_string(), "");
    }
}
