//! Command output, as text or as JSON.

use std::fmt::Write as _;
use std::io::Write;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::context::{CommandContext, Exit};
use crate::config::problem::breaks_lines;

/// The result of a command, as text and as the object that `--json` prints.
pub struct CommandOutput {
    /// The text form, ending with a line feed.
    pub text: String,
    /// The JSON form.
    pub json: Value,
}

impl CommandOutput {
    /// Creates the output from its text and JSON forms.
    pub fn new(text: impl Into<String>, json: Value) -> Self {
        Self { text: text.into(), json }
    }

    /// Prints the JSON form if `as_json` is set, otherwise the text.
    pub fn print(&self, as_json: bool, out: &mut dyn Write) {
        // A closed pipe is not an error.
        let _ = if as_json { print_json(&self.json, out) } else { out.write_all(self.text.as_bytes()) };
    }
}

/// Prints a value as indented JSON.
pub fn print_json(value: &impl Serialize, out: &mut dyn Write) -> std::io::Result<()> {
    writeln!(out, "{}", serde_json::to_string_pretty(value).unwrap_or_default())
}

/// Formats a value as one line of JSON, for commands that print a stream of objects.
pub(super) fn json_line(value: &impl Serialize) -> String {
    let mut line = String::new();
    // JSON allows some control characters in strings, which a terminal would interpret.
    for character in serde_json::to_string(value).unwrap_or_default().chars() {
        if breaks_lines(character) {
            let _ = write!(line, "\\u{:04x}", u32::from(character));
        } else {
            line.push(character);
        }
    }
    line + "\n"
}

/// Runs a command that prints lines, and prints one JSON object instead: the fields of `more` (which the command may
/// extend), `done`, and the lines as `said`.
pub async fn said_as_json<'w>(
    mut more: Map<String, Value>,
    context: &mut CommandContext<'w>,
    command: impl AsyncFnOnce(&mut CommandContext<'_>, &mut Map<String, Value>) -> Exit,
) -> Exit {
    let mut said = Vec::new();
    let exit = {
        let CommandContext { err, environment, now, .. } = context;
        let mut inner = CommandContext { out: &mut said, err: &mut **err, environment: *environment, now: *now };
        command(&mut inner, &mut more).await
    };
    let said = String::from_utf8_lossy(&said);
    let lines: Vec<&str> = said.lines().filter(|line| !line.is_empty()).collect();
    more.insert("done".to_owned(), (exit == Exit::Done).into());
    more.insert("said".to_owned(), json!(lines));
    let _ = print_json(&more, context.out);
    exit
}
