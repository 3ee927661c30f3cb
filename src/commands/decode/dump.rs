//! Parses hex text: plain digits, or dumps from xxd, hexdump and Wireshark.

use super::packets::DecodeInputError;

/// Decodes hex text. Returns `None` if the file is not hex text.
pub(super) fn hex_text(file: &[u8]) -> Result<Option<Vec<u8>>, DecodeInputError> {
    let Ok(text) = std::str::from_utf8(file) else { return Ok(None) };
    match dump(text) {
        Some(bytes) => bytes.map(Some),
        None => digits(text),
    }
}

/// Decodes plain hex digits. White space is ignored, and `#` begins a comment.
fn digits(text: &str) -> Result<Option<Vec<u8>>, DecodeInputError> {
    let mut digits = String::new();
    for line in text.lines() {
        let written = line.split('#').next().unwrap_or_default();
        for character in written.chars().filter(|character| !character.is_ascii_whitespace()) {
            if !character.is_ascii_hexdigit() {
                return Ok(None);
            }
            digits.push(character);
        }
    }
    if !digits.len().is_multiple_of(2) {
        return Err(DecodeInputError::OddDigits(digits.len()));
    }
    Ok(Some(bytes_of(&digits)))
}

/// Decodes pairs of hex digits, ignoring an unpaired last digit.
pub(super) fn bytes_of(digits: &str) -> Vec<u8> {
    let digits: Vec<u8> = digits.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
    digits.as_chunks().0.iter().map(|[high, low]| high << 4 | low).collect()
}

/// A line of a dump.
struct Row<'a> {
    line: usize,
    offset: usize,
    /// The text after the offset.
    rest: &'a str,
    /// Column at which `rest` begins.
    column: usize,
    /// Whether a `*` line follows, which repeats this row up to the next offset.
    is_repeated: bool,
}

/// Decodes a dump whose rows have an offset, hex bytes and an optional character column. Returns `None` for other text.
/// A row's length comes from the next offset, so that characters are never mistaken for digits.
fn dump(text: &str) -> Option<Result<Vec<u8>, DecodeInputError>> {
    let mut bytes: Vec<u8> = Vec::new();
    let mut rows: Vec<Row<'_>> = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let written = line.trim_end();
        if written.trim_start().is_empty() || written.starts_with('#') {
            continue;
        }
        if written == "*" {
            if let Some(row) = rows.last_mut() {
                row.is_repeated = true;
            }
            continue;
        }
        rows.push(row(index + 1, written)?);
    }
    if rows.first()?.offset != 0 || !rows.is_sorted_by_key(|row| row.offset) {
        return None;
    }
    // The character column starts at the same position in every row as in the first.
    let mut characters_at = usize::MAX;
    let mut width = usize::MAX;
    for (index, row) in rows.iter().enumerate() {
        let next = rows.get(index + 1).map(|next| next.offset - row.offset);
        let wanted = if row.is_repeated { width } else { next.unwrap_or(width) };
        let (read, end) = row.bytes(wanted, characters_at);
        if index == 0 {
            width = read.len();
            characters_at = row
                .rest
                .get(end..)
                .map_or(usize::MAX, |behind| row.column + end + (behind.len() - behind.trim_start().len()));
        }
        if bytes.len() != row.offset || (next.is_some() && !row.is_repeated && Some(read.len()) != next) {
            return Some(Err(DecodeInputError::Row { line: row.line, offset: row.offset }));
        }
        bytes.extend_from_slice(&read);
        if row.is_repeated
            && let Some(next) = next
        {
            if read.is_empty() || !next.is_multiple_of(read.len()) || row.offset + next > LARGEST {
                return Some(Err(DecodeInputError::Row { line: row.line, offset: row.offset }));
            }
            for _ in 1..next / read.len() {
                bytes.extend_from_slice(&read);
            }
        }
    }
    Some(Ok(bytes))
}

/// Maximum size after expanding repeated rows, so that a short text can't exhaust memory.
const LARGEST: usize = 64 << 20;

/// Parses a dump row. Returns `None` if the line does not begin with an offset.
fn row(line: usize, text: &str) -> Option<Row<'_>> {
    let begin = text.len() - text.trim_start().len();
    let word = text.get(begin..)?.split(' ').next()?;
    let column = begin + word.len();
    let digits = word.strip_suffix(':').unwrap_or(word);
    let is_offset = (4..=16).contains(&digits.len()) && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let rest = text.get(column..)?;
    is_offset.then_some(())?;
    Some(Row { line, offset: usize::from_str_radix(digits, 16).ok()?, rest, column, is_repeated: false })
}

impl Row<'_> {
    /// Returns at most `wanted` bytes from before the character column, and the position where they end.
    fn bytes(&self, wanted: usize, characters_at: usize) -> (Vec<u8>, usize) {
        let mut bytes = Vec::new();
        let mut at = 0;
        let mut end = 0;
        for word in self.rest.split(' ') {
            let begin = at;
            at += word.len() + 1 /* the space */;
            if word.is_empty() {
                continue;
            }
            // Two spaces separate the halves of a row; three precede the character column.
            if !bytes.is_empty() && begin > end + 2 {
                break;
            }
            let is_hex = word.len().is_multiple_of(2) && word.bytes().all(|digit| digit.is_ascii_hexdigit());
            if !is_hex || bytes.len() + word.len() / 2 > wanted || self.column + begin >= characters_at {
                break;
            }
            bytes.extend(bytes_of(word));
            end = begin + word.len();
        }
        (bytes, end)
    }
}
