//! Turns the bytes of a file into text, and formats values for people.

use std::borrow::Cow;
use std::fmt::{self, Display};

use encoding_rs::{DecoderResult, UTF_8};
use zeroize::Zeroizing;

/// Why a file is not text. It is worded to follow the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotText {
    #[error("is not UTF-8 text: line {line} has a character in another encoding; save it as UTF-8")]
    Malformed { line: usize },
    #[error("has NUL bytes, as UTF-16 without a byte order mark has; save it as UTF-8")]
    Nul,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark as PowerShell and Notepad write it, and removes the mark. The text may
/// be a secret, so it is decoded into one buffer that is wiped.
pub(crate) fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, NotText> {
    let mut decoder = UTF_8.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or_default();
    let mut text = Zeroizing::new(String::with_capacity(capacity));
    match decoder.decode_to_string_without_replacement(bytes, &mut text, true).0 {
        _ if text.contains('\0') => Err(NotText::Nul),
        DecoderResult::InputEmpty => Ok(text),
        _ => Err(NotText::Malformed { line: 1 + text.matches('\n').count() }),
    }
}

/// Returns at most the first `bytes` bytes of a text, in whole characters.
pub(crate) fn prefix(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Replaces what follows the first `characters` characters with an ellipsis.
pub(crate) fn abridged(text: &str, characters: usize) -> Cow<'_, str> {
    text.char_indices().nth(characters).map_or(text.into(), |(end, _)| format!("{}…", &text[..end]).into())
}

/// Displays bytes as two lower-case hexadecimal digits each.
pub(crate) struct Hex<'a>(pub(crate) &'a [u8]);

impl Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Displays text in quotes, escaped for a terminal and truncated to a readable length.
pub(crate) struct Quoted<'a>(pub(crate) &'a str);

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const READABLE: usize = 120;
        write!(f, "\"{}\"", Escaped(&abridged(self.0, READABLE)))
    }
}

/// Displays text with the characters that could [break lines](breaks_lines) escaped. Backslashes stay single, because
/// queue names are full of them.
pub(crate) struct Escaped<'a>(pub(crate) &'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            if breaks_lines(character) {
                write!(f, "{}", character.escape_default())?;
            } else {
                write!(f, "{character}")?;
            }
        }
        Ok(())
    }
}

/// Returns whether a character could end a line, move the cursor or change the text direction, which would let
/// untrusted text forge or hide lines.
pub(crate) fn breaks_lines(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}' | '\u{2029}' | '\u{061C}' | '\u{200E}' | '\u{200F}' | '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

/// Formats a count with its noun, such as "1 message" or "2 messages".
pub(crate) fn counted<N: Copy + Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    if number == N::from(1) { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Formats the lookups of a cache. The rate is rounded down, so that 100 % means no miss.
pub(crate) fn hit_rate(hits: u64, misses: u64) -> String {
    let counts = format!("{}, {misses} {}", counted(hits, "hit"), if misses == 1 { "miss" } else { "misses" });
    match hits.saturating_mul(1000).checked_div(hits.saturating_add(misses)) {
        Some(per_mille) => format!("{counts}, hit rate {}.{} %", per_mille / 10, per_mille % 10),
        None => counts,
    }
}

/// Formats a duration in its largest unit.
pub(crate) fn span(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats Unix seconds according to RFC 3339; `None` beyond the year 9999.
pub(crate) fn timestamp(seconds: u64) -> Option<String> {
    Some(jiff::Timestamp::from_second(i64::try_from(seconds).ok()?).ok()?.to_string())
}

/// Quotes a word for a POSIX shell, unless it has no special character.
pub(crate) fn shell_quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    if word.chars().all(is_plain) { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Removes the counts and sizes from a reason, so that two reports of one cause compare equal. Digits in names,
/// addresses and quoted text stay.
pub(crate) fn without_numbers(reason: &str) -> String {
    let words = reason.split(' ').filter(|word| !word.bytes().all(|byte| byte.is_ascii_digit()));
    words.collect::<Vec<_>>().join(" ")
}

/// Formats a duration in its two largest units.
pub(crate) fn exact_span(seconds: u64) -> String {
    let rest = match seconds {
        0..60 => 0,
        60..3600 => seconds % 60,
        3600..172_800 => seconds % 3600 / 60 * 60,
        _ => seconds % 86_400 / 3600 * 3600,
    };
    if rest == 0 { span(seconds) } else { format!("{} {}", span(seconds), span(rest)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_the_same_in_every_encoding_that_windows_saves() {
        let text = "name = 'Grüße 🦀'\r\n";
        let marked = format!("\u{FEFF}{text}");
        let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        for bytes in [text.into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            assert_eq!(*decode(&bytes).unwrap(), text);
        }
        assert_eq!(*decode(b"").unwrap(), "");
    }

    #[test]
    fn other_bytes_are_refused_with_their_cause() {
        assert_eq!(decode(b"a\nb\xFCro"), Err(NotText::Malformed { line: 2 }));
        assert_eq!(decode(b"\xFF\xFEa\0\n\0b"), Err(NotText::Malformed { line: 2 }));
        assert_eq!(decode(b"a\0\xFC\0"), Err(NotText::Nul));
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!((prefix("aüb", 2), prefix("aüb", 9)), ("a", "aüb"));
        assert_eq!((&*abridged("aüb", 2), &*abridged("aüb", 3)), ("aü…", "aüb"));
        assert_eq!(Hex(&[0x00, 0x0A, 0xF0]).to_string(), "000af0");
    }
}
