//! Lays text out for a terminal: aligned columns, and long sentences on several lines.

use std::fmt::{self, Write as _};

use crate::text::Escaped;

const WIDTH: usize = 100;
const GAP: usize = 2;

/// Escapes a line, and continues it on further ones that are indented four spaces more. It breaks only between clauses,
/// so that a name or a command in the text can still be copied.
pub(super) fn wrapped(line: &str) -> String {
    let line = Escaped(line).to_string();
    let indent = line.len() - line.trim_start_matches(' ').len() + 4;
    let words: Vec<_> = line.split_inclusive(' ').collect();
    let mut text = String::new();
    let mut column = 0;
    for clause in words.split_inclusive(|word| word.trim_end().ends_with([';', ',', ':'])).map(<[_]>::concat) {
        // A label such as "problem:" stays with its first clause.
        if column > indent + "problem: ".len() && column + width(clause.trim_end()) > WIDTH {
            text.truncate(text.trim_end().len());
            let _ = write!(text, "\n{:indent$}", "");
            column = indent;
        }
        text.push_str(&clause);
        column += width(&clause);
    }
    text + "\n"
}

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Rows of aligned cells. The first cell is a name, which gets a line of its own if the row would be too wide.
pub(super) struct Table {
    /// The columns after these have numbers, and are aligned to the right.
    text_columns: usize,
    /// Each row, with the lines below it.
    rows: Vec<(Vec<String>, String)>,
}

impl Table {
    pub(super) const fn new(text_columns: usize) -> Self {
        Self { text_columns, rows: Vec::new() }
    }

    /// Adds a row of titles, after an empty line.
    pub(super) fn heading(&mut self, titles: &[&str]) {
        self.rows.push(Default::default());
        self.row(titles);
    }

    pub(super) fn row(&mut self, cells: &[impl AsRef<str>]) {
        self.rows.push((cells.iter().map(|cell| Escaped(cell.as_ref()).to_string()).collect(), String::new()));
    }

    /// Adds a sentence below the last row.
    pub(super) fn detail(&mut self, text: &str) {
        if let Some((_, details)) = self.rows.last_mut() {
            details.push_str(&wrapped(&format!("      {text}")));
        }
    }

    fn widths(&self, column: usize) -> impl Iterator<Item = usize> {
        self.rows.iter().filter_map(move |(cells, _)| cells.get(column)).map(|cell| width(cell))
    }
}

/// Prints nothing if there is only a heading.
impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.widths(0).count() < 2 {
            return Ok(());
        }
        let widths: Vec<_> = (1..).map_while(|column| self.widths(column).max()).collect();
        let room = WIDTH.saturating_sub(widths.iter().map(|width| GAP + width).sum());
        let name_width = self.widths(0).filter(|width| *width <= room).max().unwrap_or(0);
        for (cells, details) in &self.rows {
            let mut name = cells.first().map_or("", String::as_str);
            if width(name) > name_width {
                writeln!(f, "{}", std::mem::take(&mut name))?;
            }
            let mut line = format!("{name:name_width$}");
            for ((column, cell), full) in cells.iter().enumerate().skip(1).zip(&widths) {
                let padding = " ".repeat(full - width(cell));
                let parts = if column < self.text_columns { [cell, &padding] } else { [&padding, cell] };
                write!(line, "{:GAP$}{}{}", "", parts[0], parts[1])?;
            }
            write!(f, "{}\n{details}", line.trim_end())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_breaks_between_clauses_and_never_within_a_command() {
        let command = format!("mqbridge queue purge failed --config {} --where route=orders", "/folder".repeat(9));
        let text = wrapped(&format!("  -> if nobody needs them, run: {command}; then reload"));
        assert_eq!(text, format!("  -> if nobody needs them, run:\n      {command};\n      then reload\n"));
    }

    #[test]
    fn a_long_name_is_complete_and_does_not_widen_the_table() {
        let name = "n".repeat(96);
        let mut table = Table::new(2);
        table.heading(&["name", "state", "count"]);
        table.row(&[&name, "up", "1"]);
        table.row(&["ä\n", "down", "10"]);
        let expected = format!("\nname  state  count\n{name}\n      up         1\nä\\n   down      10\n");
        assert_eq!(table.to_string(), expected);
    }
}
