//! Converts JSON to XML (the inverse of `render`), and text to the form that `XmlMessageFormatter` reads.

use std::collections::HashSet;
use std::fmt::Write as _;

use crate::encode_error::BodyEncodeError;
use crate::json_index::{JsonIndex, Value, unescaped};
use crate::limits;

const DECLARATION: &str = "<?xml version=\"1.0\"?>\n";
const NIL: &str = " xsi:nil=\"true\" xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"/>";

/// Wraps text in the XML that `new XmlMessageFormatter(new[] { typeof(string) })` reads.
pub(crate) fn write_text(text: &str) -> String {
    let mut xml = format!("{DECLARATION}<string>");
    push_text(&mut xml, text);
    xml + "</string>"
}

pub(crate) fn write(json: &str, _lists: &crate::Lists) -> Result<String, BodyEncodeError> {
    let tape = JsonIndex::read(json)?;
    let mut write = Write { tape: &tape, xml: DECLARATION.to_owned(), limit: limits::result_size(json.len()) };
    match tape.value(0) {
        Value::Object => {
            let members = tape.members(0)?;
            let [(name, value)] = &members[..] else {
                let count = members.len();
                return Err(BodyEncodeError::new(format!(
                    "XML needs exactly one root element, but the JSON object has {count} members"
                )));
            };
            if name.starts_with(['@', '#']) || tape.value(*value) == Value::Array {
                return Err(BodyEncodeError::new(
                    "XML needs exactly one root element, but the JSON object's member is an attribute, text or \
                     array",
                ));
            }
            write.element(name, *value)?;
        }
        Value::Array => {
            return Err(BodyEncodeError::new("XML needs exactly one root element, but the JSON is an array"));
        }
        value => write.element(simple_name(value)?, 0)?,
    }
    Ok(write.xml)
}

/// Returns the element name that `XmlSerializer` uses for a scalar.
fn simple_name(value: Value) -> Result<&'static str, BodyEncodeError> {
    Ok(match value {
        Value::Word("null") => return Err(BodyEncodeError::new("a top-level null can't be converted to XML")),
        Value::Word("true" | "false") => "boolean",
        Value::Word(number) if number.parse::<i32>().is_ok() => "int",
        Value::Word(number) if number.parse::<i64>().is_ok() => "long",
        Value::Word(_) => "double",
        _ => "string",
    })
}

struct Write<'t, 'a> {
    tape: &'t JsonIndex<'a>,
    xml: String,
    limit: usize,
}

impl Write<'_, '_> {
    /// Writes an object member. An array becomes repeated elements of the same name.
    fn member(&mut self, name: &str, value: usize) -> Result<(), BodyEncodeError> {
        if self.tape.value(value) != Value::Array {
            return self.element(name, value);
        }
        for value in self.tape.children(value) {
            if self.tape.value(value) == Value::Array {
                return Err(BodyEncodeError::new(format!("{name} has a nested array, which XML can't represent")));
            }
            self.element(name, value)?;
        }
        Ok(())
    }

    fn element(&mut self, name: &str, value: usize) -> Result<(), BodyEncodeError> {
        check_name(name)?;
        if self.xml.len() > self.limit {
            return Err(BodyEncodeError::new(format!("its XML would be larger than {} bytes", self.limit)));
        }
        self.xml.push('<');
        self.xml.push_str(name);
        match self.tape.value(value) {
            Value::Word("null") => {
                self.xml.push_str(NIL);
                return Ok(());
            }
            Value::Object => self.content(value)?,
            Value::String(text) => {
                self.xml.push('>');
                push_text(&mut self.xml, &unescaped(text)?);
            }
            Value::Word(word) => {
                self.xml.push('>');
                self.xml.push_str(word);
            }
            Value::Array => {}
        }
        self.xml.push_str("</");
        self.xml.push_str(name);
        self.xml.push('>');
        Ok(())
    }

    fn content(&mut self, object: usize) -> Result<(), BodyEncodeError> {
        let members = self.tape.members(object)?;
        let mut names = HashSet::new();
        for (name, value) in &members {
            if let Some(attribute) = name.strip_prefix('@') {
                check_name(attribute)?;
                if !names.insert(attribute) {
                    return Err(BodyEncodeError::new(format!("the attribute {name} occurs twice")));
                }
                let text = self.word(name, *value)?;
                push_attribute(&mut self.xml, attribute, &text);
            }
        }
        self.xml.push('>');
        for (name, value) in &members {
            if name == "#text" {
                let text = self.word(name, *value)?;
                push_text(&mut self.xml, &text);
            } else if !name.starts_with('@') {
                self.member(name, *value)?;
            }
        }
        Ok(())
    }

    /// Returns a scalar as the text of an attribute or element.
    fn word(&self, name: &str, value: usize) -> Result<String, BodyEncodeError> {
        match self.tape.value(value) {
            Value::String(text) => unescaped(text),
            Value::Word("null") => Ok(String::new()),
            Value::Word(word) => Ok(word.to_owned()),
            _ => Err(BodyEncodeError::new(format!("{name} must be a string, number, boolean or null"))),
        }
    }
}

/// Returns whether `name` matches the `Name` production of XML 1.0.
pub(crate) fn is_name(name: &str) -> bool {
    let begins = |letter: char| {
        matches!(letter, 'A'..='Z' | 'a'..='z' | '_' | '\u{c0}'..='\u{d6}' | '\u{d8}'..='\u{f6}' | '\u{f8}'..='\u{2ff}'
            | '\u{370}'..='\u{37d}' | '\u{37f}'..='\u{1fff}' | '\u{200c}' | '\u{200d}' | '\u{2070}'..='\u{218f}'
            | '\u{2c00}'..='\u{2fef}' | '\u{3001}'..='\u{d7ff}' | '\u{f900}'..='\u{fdcf}' | '\u{fdf0}'..='\u{fffd}'
            | '\u{10000}'..='\u{effff}')
    };
    let goes_on = |letter: char| {
        begins(letter)
            || matches!(letter, '0'..='9' | '-' | '.' | ':' | '\u{b7}' | '\u{300}'..='\u{36f}' | '\u{203f}' | '\u{2040}')
    };
    name.starts_with(begins) && name.chars().all(goes_on)
}

fn check_name(name: &str) -> Result<(), BodyEncodeError> {
    if is_name(name) {
        return Ok(());
    }
    Err(BodyEncodeError::new(format!("{name:?} is not a valid XML name")))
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
