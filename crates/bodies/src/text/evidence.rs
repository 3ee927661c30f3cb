//! What the bytes of a body show about its encoding.

use super::is_json;

/// Returns whether bytes have no control characters other than white space, escape and the separators, which frame HL7
/// and divide barcodes.
pub(super) fn is_8_bit_text(body: &[u8]) -> bool {
    body.iter().all(|byte| matches!(*byte, b'\t'..=b'\r' | 0x1b..))
}

/// Returns whether a body reads as text in UTF-8. Of UTF-16, only a few words in an Asian script can do that: in the
/// other scripts, every second byte is a control character.
pub fn is_utf8_text(body: &[u8]) -> bool {
    is_8_bit_text(body) && str::from_utf8(body).is_ok()
}

/// Returns whether a body reads as text in UTF-8, and cannot be UTF-16 that does so by chance, as `田中` does.
pub fn is_evidently_utf8(body: &[u8]) -> bool {
    const LONGEST_AMBIGUOUS: usize = 32;
    let is_too_regular = || body.len() > LONGEST_AMBIGUOUS || str::from_utf8(body).is_ok_and(is_json);
    is_utf8_text(body) && (body.len() % 2 == 1 || is_too_regular())
}

/// Returns whether a body is UTF-16LE whose characters are mostly of the scripts from Latin to Arabic. That is often
/// valid UTF-8 too, but half of it would be control characters.
pub fn is_evidently_utf16(body: &[u8]) -> bool {
    let (units, []) = body.as_chunks::<2>() else { return false };
    2 * units.iter().filter(|[_, high]| *high < b'\t').count() > units.len()
}
