//! What commands print: in words, or as JSON.

use std::fmt::{Display, Write as _};
use std::io::Write;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::surroundings::{Exit, Surroundings};
use crate::config::problem::breaks_lines;

/// What a command says when it has done something: in words, or as the object of `--json`.
pub struct Said {
    /// In words, with a line feed at the end.
    pub text: String,
    /// The same for programs.
    pub json: Value,
}

impl Said {
    /// Both forms.
    pub fn new(text: impl Into<String>, json: Value) -> Self {
        Self { text: text.into(), json }
    }

    /// Says it.
    pub fn print(&self, as_json: bool, out: &mut dyn Write) {
        // A reader that is gone has seen enough.
        let _ = if as_json { print_json(&self.json, out) } else { out.write_all(self.text.as_bytes()) };
    }
}

/// Prints an object as all commands do.
pub fn print_json(value: &impl Serialize, out: &mut dyn Write) -> std::io::Result<()> {
    writeln!(out, "{}", serde_json::to_string_pretty(value).unwrap_or_default())
}

/// One line of a command that prints a stream of objects.
pub(super) fn json_line(value: &impl Serialize) -> String {
    let mut line = String::new();
    // JSON allows some control characters in strings. A terminal would obey them.
    for character in serde_json::to_string(value).unwrap_or_default().chars() {
        if breaks_lines(character) {
            let _ = write!(line, "\\u{:04x}", u32::from(character));
        } else {
            line.push(character);
        }
    }
    line + "\n"
}

/// Has a command that says in lines what it does say the same as an object: `done`, and the lines as `said`. `more` comes
/// before them, with what the command adds to it.
pub async fn said_as_json<'w>(
    mut more: Map<String, Value>,
    surroundings: &mut Surroundings<'w>,
    command: impl AsyncFnOnce(&mut Surroundings<'_>, &mut Map<String, Value>) -> Exit,
) -> Exit {
    let mut said = Vec::new();
    let exit = {
        let Surroundings { err, environment, now, .. } = surroundings;
        let mut inner = Surroundings { out: &mut said, err: &mut **err, environment: *environment, now: *now };
        command(&mut inner, &mut more).await
    };
    let said = String::from_utf8_lossy(&said);
    let lines: Vec<&str> = said.lines().filter(|line| !line.is_empty()).collect();
    more.insert("done".to_owned(), (exit == Exit::Done).into());
    more.insert("said".to_owned(), json!(lines));
    let _ = print_json(&more, surroundings.out);
    exit
}

/// Such as "1 message" and "2 messages".
pub(super) fn counted<N: Copy + Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    if number == N::from(1) { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// A time in its largest unit.
pub(super) fn span(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}
