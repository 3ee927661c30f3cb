//! Checks and encodes XML names.

use std::borrow::Cow;
use std::fmt::Write as _;

use crate::encode_error::BodyEncodeError;

/// Returns whether `name` matches the `Name` production of XML 1.0.
pub(crate) fn is_name(name: &str) -> bool {
    name.starts_with(begins_name) && name.chars().all(|letter| continues_name(letter) || letter == ':')
}

pub(crate) fn invalid_name(name: &str) -> BodyEncodeError {
    BodyEncodeError::new(format!("{name:?} is not a valid XML name"))
}

/// Returns the prefix, which is empty if there is none, and the local name.
pub(crate) fn split_name(name: &str) -> (&str, &str) {
    match name.bytes().position(|byte| byte == b':').map(|colon| (&name[..colon], &name[colon + 1..])) {
        Some((prefix, local)) if is_name(prefix) && !local.is_empty() => (prefix, local),
        _ => ("", name),
    }
}

/// Returns the name that .NET's serializers use for a member, such as `Unit_x0020_Price` for `Unit Price`.
pub(crate) fn encode_name(name: &str) -> Result<Cow<'_, str>, BodyEncodeError> {
    let mut bytes = name.bytes();
    if bytes.next().is_some_and(|byte| byte.is_ascii_alphabetic()) && bytes.all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(name.into());
    }
    // Such members are metadata, like `$ref`. As an element, .NET would skip them and lose what they stand for.
    if name.is_empty() || name.starts_with(['$', '#']) {
        return Err(invalid_name(name));
    }
    let (prefix, local) = split_name(name);
    let mut encoded = if prefix.is_empty() { String::new() } else { format!("{prefix}:") };
    for (at, letter) in local.char_indices() {
        let is_valid = if at == 0 { begins_name(letter) } else { continues_name(letter) };
        if is_valid && !is_recent_symbol(letter) {
            encoded.push(letter);
        } else {
            let digits = if letter > '\u{ffff}' { 8 } else { 4 };
            // Writing to a string can't fail.
            let _ = write!(encoded, "_x{:0digits$X}_", u32::from(letter));
        }
    }
    Ok(encoded.into())
}

fn begins_name(letter: char) -> bool {
    matches!(letter, 'A'..='Z' | 'a'..='z' | '_' | '\u{c0}'..='\u{d6}' | '\u{d8}'..='\u{f6}' | '\u{f8}'..='\u{2ff}'
        | '\u{370}'..='\u{37d}' | '\u{37f}'..='\u{1fff}' | '\u{200c}' | '\u{200d}' | '\u{2070}'..='\u{218f}'
        | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}' | '\u{fdf0}'..='\u{fffd}'
        | '\u{10000}'..='\u{effff}')
}

fn continues_name(letter: char) -> bool {
    begins_name(letter)
        || matches!(letter, '0'..='9' | '-' | '.' | '\u{b7}' | '\u{300}'..='\u{36f}' | '\u{203f}' | '\u{2040}')
}

/// .NET follows the fourth edition of XML 1.0, whose names lack these characters, such as `€`, `™` and emoji.
fn is_recent_symbol(letter: char) -> bool {
    matches!(letter, '\u{2070}'..='\u{20cf}' | '\u{2100}'..='\u{2125}' | '\u{f900}'..)
}
