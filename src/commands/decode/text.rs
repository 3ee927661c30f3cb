//! Renders a packet's JSON description as indented text.

use std::fmt::Write as _;

use jiff::Timestamp;
use serde_json::{Map, Value};

use super::dump::bytes_of;
use crate::commands::output::write_escaped;

/// Maximum number of hex digits shown for a byte string.
const SHOWN_DIGITS: usize = 64;

/// JSON fields that the text omits, because other fields carry the same information.
const WIRE_DETAILS: [&str; 7] =
    ["padding", "field", "direct_name", "count", "label_raw", "format_name_list", "padding_inside_header_size"];

pub(super) fn render(piece: &Value) -> String {
    let mut text = TextRenderer::default();
    if let Value::Object(fields) = piece {
        text.piece(fields);
    }
    text.0
}

#[derive(Default)]
struct TextRenderer(String);

impl TextRenderer {
    fn piece(&mut self, fields: &Map<String, Value>) {
        let number = |key: &str| fields.get(key).and_then(Value::as_u64).unwrap_or_default();
        let error = fields.get("error");
        let kind = match error.and_then(|error| error.get("kind")).and_then(Value::as_str) {
            Some(error @ ("missing" | "passed")) => format!("{error} bytes"),
            Some(error) => format!("{error} packet"),
            None => fields.get("kind").and_then(Value::as_str).unwrap_or("packet").to_owned(),
        };
        self.line(0, &format!("{kind} at byte {}, {} bytes", number("offset"), number("length")));
        if let Some(Value::Object(error)) = error {
            let text = |key: &str| error.get(key).and_then(Value::as_str);
            let why = text("why").unwrap_or_default();
            self.line(1, &text("field").map_or_else(|| why.to_owned(), |field| format!("{field}: {why}")));
        }
        let shown = |key: &str| !matches!(key, "offset" | "length" | "kind" | "error" | "layout");
        self.fields(1, fields.iter().filter(|(key, _)| shown(key)));
        if let Some(Value::Array(layout)) = fields.get("layout") {
            self.line(1, "layout");
            for part in layout {
                let number = |key: &str| part.get(key).and_then(Value::as_u64).unwrap_or_default();
                let name = part.get("part").and_then(Value::as_str).unwrap_or_default();
                self.line(2, &format!("{name} at {}, {} bytes", number("offset"), number("length")));
            }
        }
    }

    /// Writes the fields that have a value.
    fn fields<'a>(&mut self, depth: usize, fields: impl Iterator<Item = (&'a String, &'a Value)>) {
        for (key, value) in fields.filter(|(key, _)| !WIRE_DETAILS.contains(&key.as_str())) {
            let name = key.replace('_', " ");
            match value {
                Value::Null => {}
                Value::String(text) if text.is_empty() => {}
                Value::Array(items) if items.iter().any(Value::is_object) => {
                    for (index, item) in items.iter().enumerate() {
                        self.line(depth, &format!("{name} {}", index + 1));
                        self.nested(depth + 1, item);
                    }
                }
                value => match short(key, value) {
                    Some(text) if text.is_empty() => {}
                    Some(text) => self.line(depth, &format!("{name}: {text}")),
                    None => {
                        self.line(depth, &name);
                        self.nested(depth + 1, value);
                    }
                },
            }
        }
    }

    fn nested(&mut self, depth: usize, value: &Value) {
        if let Value::Object(fields) = value {
            self.fields(depth, fields.iter());
        }
    }

    fn line(&mut self, depth: usize, text: &str) {
        let _ = write_escaped!(self.0, "{:indent$}{text}", "", indent = depth * 2);
    }
}

/// Formats a value for a single line. Returns `None` if it needs nested lines.
fn short(key: &str, value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::Bool(yes) => Some(if *yes { "yes" } else { "no" }.to_owned()),
        Value::Number(number) => Some(number_in_words(key, number.as_u64().unwrap_or_default())),
        Value::String(text) => Some(string(key, text)),
        Value::Array(items) => Some(items.iter().filter_map(|item| short(key, item)).collect::<Vec<_>>().join(", ")),
        Value::Object(fields) => object(fields),
    }
}

fn number_in_words(key: &str, number: u64) -> String {
    const NO_LIMIT: u64 = 0xFFFF_FFFF;
    match key {
        "time_to_reach_queue" | "time_to_be_received" | "reach_queue_by" if number == NO_LIMIT => "no limit".to_owned(),
        "time_to_reach_queue" | "time_to_be_received" => format!("{number} s"),
        "recoverable_ack_timeout" | "ack_timeout" => format!("{number} ms"),
        "sent_time" | "arrived" | "reach_queue_by" => {
            match Timestamp::from_second(i64::try_from(number).unwrap_or_default()) {
                Ok(time) => format!("{time} ({number})"),
                Err(_) => number.to_string(),
            }
        }
        _ => number.to_string(),
    }
}

fn string(key: &str, text: &str) -> String {
    match key {
        "label" | "header" | "body" | "format_name" | "name" | "why" | "reading" | "certificate" | "preview"
        | "shown" | "unread" | "pulled_from" => text.to_owned(),
        _ => digits(text),
    }
}

/// Truncates a long string of hex digits.
fn digits(text: &str) -> String {
    match text.get(..SHOWN_DIGITS) {
        Some(start) if start.len() < text.len() => format!("{start}…"),
        _ => text.to_owned(),
    }
}

fn object(fields: &Map<String, Value>) -> Option<String> {
    let text = |key: &str| fields.get(key).and_then(Value::as_str);
    let number = |key: &str| fields.get(key).and_then(Value::as_u64);
    if let (Some(guid), Some(_)) = (text("guid"), text("raw")) {
        return Some(text("text").unwrap_or(guid).to_owned());
    }
    if let (Some(name), Some(number)) = (text("name"), number("number")) {
        return Some(format!("{name} ({})", text("hex").unwrap_or(&number.to_string())));
    }
    if let Some(length) = number("length") {
        return Some(match (text("hex"), text("sha256")) {
            (Some(""), _) => "empty".to_owned(),
            (Some(hex), _) => match readable(hex) {
                Some(readable) => format!("{length} bytes, \"{readable}\""),
                None => format!("{length} bytes, {}", digits(hex)),
            },
            (None, Some(hash)) => format!("{length} bytes, SHA-256 {hash}"),
            (None, None) => format!("{length} bytes"),
        });
    }
    if number("number").is_some() {
        return Some(flags(fields));
    }
    if let (Some(ordinal), Some(timestamp)) = (number("ordinal"), number("timestamp")) {
        return Some(format!("{ordinal} of {timestamp} ({})", text("hex").unwrap_or_default()));
    }
    None
}

/// Returns the start of a byte string if it is UTF-8 or UTF-16 text.
fn readable(hex: &str) -> Option<String> {
    const SHOWN_CHARACTERS: usize = 120;
    let bytes = bytes_of(hex);
    let is_plain = |character: char| !character.is_control() || matches!(character, '\r' | '\n' | '\t');
    let plain = |text: &String| text.chars().all(is_plain);
    let text = String::from_utf8(bytes.clone()).ok().filter(plain).or_else(|| utf16(&bytes).filter(plain))?;
    let mut shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
    if text.chars().nth(SHOWN_CHARACTERS).is_some() {
        shown.push('…');
    }
    Some(shown)
}

/// Decodes UTF-16 only up to the Cyrillic block; otherwise much ciphertext would pass as text.
fn utf16(bytes: &[u8]) -> Option<String> {
    const BEHIND_CYRILLIC: u16 = 0x0530;
    let (units, rest) = bytes.as_chunks();
    let units: Vec<u16> = units.iter().map(|unit| u16::from_le_bytes(*unit)).collect();
    let is_near = rest.is_empty() && units.iter().all(|unit| *unit < BEHIND_CYRILLIC);
    is_near.then(|| String::from_utf16_lossy(&units))
}

/// Formats a flags field: its number, the names of the set bits, and the multi-bit subfields.
fn flags(fields: &Map<String, Value>) -> String {
    let mut words = Vec::new();
    for (key, value) in fields {
        let name = key.replace('_', " ");
        match value {
            _ if matches!(key.as_str(), "number" | "hex") => {}
            Value::Bool(true) => words.push(name),
            Value::Bool(false) => {}
            value => match short(key, value) {
                Some(text) if text.is_empty() => {}
                Some(text) => words.push(format!("{name} {text}")),
                None => {}
            },
        }
    }
    let number = match (fields.get("hex"), fields.get("number")) {
        (Some(Value::String(hex)), _) => hex.clone(),
        (_, Some(number)) => number.to_string(),
        _ => String::new(),
    };
    if words.is_empty() { number } else { format!("{number}: {}", words.join(", ")) }
}
