//! Escapes text for XML.

use std::fmt::Write as _;

/// Appends the whole text of an element.
pub(crate) fn push_content(xml: &mut String, text: &str) {
    // .NET's `XmlTextReader` drops text that is all white space, unless it has a decimal reference. Unlike `xml:space`,
    // that changes nothing for other readers.
    let is_blank = text.bytes().all(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    let mut letters = text.chars();
    if is_blank && let Some(first) = letters.next() {
        // Writing to a string can't fail.
        let _ = write!(xml, "&#{};", u32::from(first));
    }
    push_text(xml, letters.as_str());
}

/// Appends escaped text. Characters that XML would normalize or forbid become numeric references, as in .NET.
pub(crate) fn push_text(xml: &mut String, text: &str) {
    for letter in text.chars() {
        match letter {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '\n' | '\t' => xml.push(letter),
            letter if letter < ' ' || matches!(letter, '\u{fffe}' | '\u{ffff}') => push_number(xml, letter),
            letter => xml.push(letter),
        }
    }
}

pub(crate) fn push_attribute(xml: &mut String, name: &str, value: &str) {
    xml.push(' ');
    xml.push_str(name);
    xml.push_str("=\"");
    for letter in value.chars() {
        match letter {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '"' => xml.push_str("&quot;"),
            letter if letter < ' ' || matches!(letter, '\u{fffe}' | '\u{ffff}') => push_number(xml, letter),
            letter => xml.push(letter),
        }
    }
    xml.push('"');
}

fn push_number(xml: &mut String, letter: char) {
    // Writing to a string can't fail.
    let _ = write!(xml, "&#x{:X};", u32::from(letter));
}
