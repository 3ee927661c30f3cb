//! Command output, as text or as JSON.

use std::fmt::Write as _;
use std::io::{self, Write};

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::context::{CommandContext, Exit, report_failure};
use crate::text::{Escaped, breaks_lines};

/// Like `writeln!`, but the result is exactly one line, without control characters. Use it for every line with a name,
/// label or reason: those come from other machines.
macro_rules! write_escaped {
    ($out:expr, $($format:tt)+) => {
        writeln!($out, "{}", $crate::text::Escaped(&format!($($format)+)))
    };
}
pub(super) use write_escaped;

/// Returns the line that [`write_escaped`] would write.
pub(super) fn escaped_line(text: &str) -> String {
    format!("{}\n", Escaped(text))
}

/// An output stream of a command. Escapes whatever a terminal would interpret, except line feeds and tabs, which only
/// the writer of a line can tell from layout. The escapes are those of JSON, so that `--json` keeps its values.
///
/// Each write must consist of whole characters.
pub(super) struct TextOnly<'a>(pub(super) &'a mut dyn Write);

impl Write for TextOnly<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(with_json_escapes(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn with_json_escapes(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if breaks_lines(character) && !matches!(character, '\n' | '\t') {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// The result of a command, as text and as the object that `--json` prints.
pub(crate) struct CommandOutput {
    /// The text form, ending with a line feed.
    pub text: String,
    /// The JSON form.
    pub json: Value,
}

impl CommandOutput {
    /// Creates the output from its text and JSON forms.
    pub(crate) fn new(text: impl Into<String>, json: Value) -> Self {
        Self { text: text.into(), json }
    }

    /// Prints the JSON form if `as_json` is set, otherwise the text.
    pub(crate) fn print(&self, as_json: bool, out: &mut dyn Write) {
        // A closed pipe is not an error.
        let _ = if as_json { print_json(&self.json, out) } else { out.write_all(self.text.as_bytes()) };
    }
}

/// Prints a value as indented JSON.
pub(crate) fn print_json(value: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{}", serde_json::to_string_pretty(value).unwrap_or_default())
}

/// Formats a value as one line of JSON, for commands that print a stream of objects.
pub(super) fn json_line(value: &impl Serialize) -> String {
    // JSON allows some control characters in strings, which a terminal would interpret.
    with_json_escapes(&serde_json::to_string(value).unwrap_or_default()) + "\n"
}

/// Runs a command that prints lines, and prints one JSON object instead: the fields of `more` (which the command may
/// extend), `done`, and the lines as `output`.
pub(crate) async fn output_as_json<'w>(
    mut more: Map<String, Value>,
    context: &mut CommandContext<'w>,
    command: impl AsyncFnOnce(&mut CommandContext<'_>, &mut Map<String, Value>) -> Exit,
) -> Exit {
    let mut output = Vec::new();
    let exit = {
        let CommandContext { err, environment, now, .. } = context;
        let mut inner = CommandContext { out: &mut output, err: &mut **err, environment: *environment, now: *now };
        command(&mut inner, &mut more).await
    };
    let output = String::from_utf8_lossy(&output);
    let lines: Vec<&str> = output.lines().filter(|line| !line.is_empty()).collect();
    more.insert("done".to_owned(), (exit == Exit::Done).into());
    more.insert("said".to_owned(), json!(lines));
    let _ = print_json(&more, context.out);
    exit
}

/// Prints the output of a command or its error, and returns the exit code.
pub(super) fn conclude(
    result: Result<CommandOutput, impl std::fmt::Display>,
    json: bool,
    context: &mut CommandContext<'_>,
) -> Exit {
    match result {
        Ok(output) => {
            output.print(json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}
