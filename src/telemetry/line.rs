//! Collects the fields of a `tracing` event, and renders them as text or JSON.

use std::fmt::{self, Write as _};

use jiff::Timestamp;
use tracing::Level;
use tracing::field::{Field, Visit};

use crate::config::LogFormat;
use crate::text::breaks_lines;

/// The most bytes logged of a field value, since values can come from peers.
const MAX_VALUE: usize = 2048;

/// The text fields of library events that are logged. Others are dropped, because AMQP clients put whole messages,
/// bodies and credentials into them.
const LIBRARY_TEXTS: [&str; 5] = ["error", "err", "reason", "cause", "channel"];

/// The prefix of the events that open, repeat and close a problem.
pub(super) const PROBLEM_EVENTS: &str = "problem_";

/// The fields of a problem that its sentence consists of. Readable text does not repeat them.
const PARTS_OF_SENTENCE: [&str; 3] = ["cause", "effect", "remedy"];

const RED: &str = "\x1b[1;31m";
const YELLOW: &str = "\x1b[1;33m";
const GREEN: &str = "\x1b[32m";
const DIM: &str = "\x1b[2m";
const RESET: &str = "\x1b[0m";

/// The layout of a line of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Time, level, route, sentence, fields.
    Plain,
    /// The same for a terminal.
    Coloured,
}

/// One line of the log.
#[derive(Debug)]
pub(super) struct LogLine {
    pub(super) level: Level,
    /// The stable event name, or the `tracing` target for a library's event.
    pub(super) event: String,
    /// The fields, in the order in which they were given.
    pub(super) fields: Vec<(String, Value)>,
    pub(super) message: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Text(String),
    /// A number, already formatted; text and JSON use the same form.
    Number(String),
    Bool(bool),
}

impl LogLine {
    pub(super) fn of(event: &tracing::Event<'_>, is_ours: bool) -> Self {
        let metadata = event.metadata();
        let mut collector = FieldCollector {
            line: Self {
                level: *metadata.level(),
                event: metadata.target().to_owned(),
                fields: Vec::new(),
                message: String::new(),
            },
            is_ours,
        };
        event.record(&mut collector);
        collector.line
    }

    /// Returns the value of a text field.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.fields.iter().find(|(field, _)| field == name).and_then(|(_, value)| match value {
            Value::Text(text) => Some(text.as_str()),
            Value::Number(_) | Value::Bool(_) => None,
        })
    }

    /// Renders the line, including its line feed.
    pub(super) fn render(&self, format: LogFormat, layout: Layout, now: Timestamp) -> String {
        let mut out = String::with_capacity(256);
        let written = match format {
            LogFormat::Json => self.write_json(&mut out, now),
            // With journald, this text is the fallback that goes to stderr.
            LogFormat::Text | LogFormat::Auto | LogFormat::Journald => self.write_text(&mut out, layout, now),
        };
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
        out.push('\n');
        out
    }

    /// Renders the text for the journal, which shows the time itself.
    pub(super) fn journal_text(&self) -> String {
        let mut out = String::with_capacity(256);
        out.extend([self.level.as_str(), " "]);
        let written = self.write_sentence(&mut out).and_then(|()| self.write_event(&mut out));
        debug_assert!(written.is_ok(), "writing to a String cannot fail");
        out
    }

    fn write_text(&self, out: &mut String, layout: Layout, now: Timestamp) -> fmt::Result {
        let [colour, dim, reset] = match (layout, self.level) {
            (Layout::Plain, _) => [""; 3],
            (Layout::Coloured, Level::ERROR) => [RED, DIM, RESET],
            (Layout::Coloured, Level::WARN) => [YELLOW, DIM, RESET],
            (Layout::Coloured, Level::INFO) => [GREEN, DIM, RESET],
            (Layout::Coloured, _) => [DIM, DIM, RESET],
        };
        write!(out, "{dim}{}{reset} {colour}{:>5}{reset} ", Millis(now), self.level.as_str())?;
        self.write_sentence(out)?;
        out.push_str(dim);
        self.write_event(out)?;
        out.write_str(reset)
    }

    /// `route orders: message refused`
    fn write_sentence(&self, out: &mut String) -> fmt::Result {
        // The text of a problem already begins with its routes.
        let route = self.text("route").filter(|_| !self.event.starts_with(PROBLEM_EVENTS));
        let route = route.map(|route| format!("route {route}: ")).filter(|route| !self.message.starts_with(route));
        // Two spaces end the sentence, so a name in it must not have them.
        write_plain(out, &(route.unwrap_or_default() + &self.message).replace("  ", r" \u{20}"))
    }

    /// `  event=message_refused route=orders reason="no such queue"`
    fn write_event(&self, out: &mut String) -> fmt::Result {
        out.push_str("  event=");
        write_plain(out, &self.event)?;
        let is_problem = self.event.starts_with(PROBLEM_EVENTS);
        let is_in_sentence = |name: &str| is_problem && PARTS_OF_SENTENCE.contains(&name);
        write_fields(out, self.fields.iter().filter(|(name, _)| !is_in_sentence(name)))
    }

    fn write_json(&self, out: &mut String, now: Timestamp) -> fmt::Result {
        write!(out, "{{\"ts\":\"{}\",\"level\":\"{}\",\"event\":", Millis(now), self.level.as_str().to_lowercase())?;
        write_json_string(out, &self.event)?;
        for (name, value) in &self.fields {
            out.push(',');
            write_json_string(out, name)?;
            out.push(':');
            match value {
                Value::Text(text) => write_json_string(out, text)?,
                Value::Number(number) => out.push_str(number),
                Value::Bool(flag) => write!(out, "{flag}")?,
            }
        }
        if !self.message.is_empty() {
            out.push_str(",\"message\":");
            write_json_string(out, &self.message)?;
        }
        out.push('}');
        Ok(())
    }
}

fn write_fields<'a>(out: &mut String, fields: impl Iterator<Item = &'a (String, Value)>) -> fmt::Result {
    for (name, value) in fields {
        write!(out, " {name}=")?;
        match value {
            Value::Text(text) if is_bare(text) => out.push_str(text),
            Value::Text(text) => write_quoted(out, text)?,
            Value::Number(number) => out.push_str(number),
            Value::Bool(flag) => write!(out, "{flag}")?,
        }
    }
    Ok(())
}

/// RFC 3339 in UTC, with milliseconds.
struct Millis(Timestamp);

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.strftime("%Y-%m-%dT%H:%M:%S%.3fZ"))
    }
}

/// Whether a value needs no quotes.
fn is_bare(text: &str) -> bool {
    !text.is_empty()
        && !text
            .chars()
            .any(|character| character.is_whitespace() || breaks_lines(character) || matches!(character, '"' | '='))
}

fn write_plain(out: &mut String, text: &str) -> fmt::Result {
    text.chars().try_for_each(|character| {
        if breaks_lines(character) { write!(out, "{}", escaped(character)) } else { out.write_char(character) }
    })
}

/// Writes a quoted value. Backslashes stay single, so that a queue name can be copied. As on the Windows command line,
/// only those before a quote are doubled, which keeps the end of the value unambiguous.
fn write_quoted(out: &mut String, text: &str) -> fmt::Result {
    out.push('"');
    let mut backslashes = 0;
    for character in text.chars() {
        match character {
            '\\' => {
                backslashes += 1;
                out.push(character);
                continue;
            }
            '"' => {
                out.extend(std::iter::repeat_n('\\', backslashes + 1));
                out.push(character);
            }
            _ if breaks_lines(character) => write!(out, "{}", escaped(character))?,
            _ => out.push(character),
        }
        backslashes = 0;
    }
    out.extend(std::iter::repeat_n('\\', backslashes));
    out.push('"');
    Ok(())
}

fn write_json_string(out: &mut String, text: &str) -> fmt::Result {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(out, "\\{character}")?,
            // All these characters are in the Basic Multilingual Plane, so no surrogate pair is needed.
            _ if breaks_lines(character) => write!(out, "\\u{:04x}", u32::from(character))?,
            _ => out.push(character),
        }
    }
    out.push('"');
    Ok(())
}

fn escaped(character: char) -> impl fmt::Display {
    character.escape_default()
}

/// A `tracing` visitor that collects an event's fields into a log line.
struct FieldCollector {
    line: LogLine,
    is_ours: bool,
}

impl FieldCollector {
    fn put(&mut self, field: &Field, value: Value) {
        let name = field.name().strip_prefix("r#").unwrap_or(field.name());
        let text = match (name, value) {
            ("message", Value::Text(text)) => {
                self.line.message = text;
                return;
            }
            ("event", Value::Text(text)) => {
                self.line.event = text;
                return;
            }
            (_, Value::Text(_)) if !self.is_ours && !LIBRARY_TEXTS.contains(&name) => return,
            (_, value) => value,
        };
        // Rename fields that collide with the fixed keys of every line, and keep each name unique.
        let name =
            if matches!(name, "ts" | "level" | "event" | "message") { format!("{name}_") } else { name.to_owned() };
        match self.line.fields.iter_mut().find(|(present, _)| *present == name) {
            Some((_, slot)) => *slot = text,
            None => self.line.fields.push((name, text)),
        }
    }
}

impl Visit for FieldCollector {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, Value::Text(cut(value)));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, Value::Bool(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, Value::Number(value.to_string()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, Value::Number(value.to_string()));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        // JSON has no infinity.
        let value =
            if value.is_finite() { Value::Number(format!("{value:?}")) } else { Value::Text(value.to_string()) };
        self.put(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = TruncatingWriter(String::new());
        let _ = write!(text, "{value:?}");
        self.put(field, Value::Text(text.0));
    }
}

/// A string writer that truncates at [`MAX_VALUE`] bytes and then fails, to stop the formatting early.
struct TruncatingWriter(String);

impl fmt::Write for TruncatingWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.push_str(text);
        if self.0.len() <= MAX_VALUE {
            return Ok(());
        }
        self.0 = cut(&self.0);
        Err(fmt::Error)
    }
}

fn cut(text: &str) -> String {
    if text.len() <= MAX_VALUE {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(MAX_VALUE)])
}
