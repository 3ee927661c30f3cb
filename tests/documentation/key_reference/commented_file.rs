//! Reads a commented file of `config/`.
//!
//! Blank lines divide the file into paragraphs. The first is for readers of the file alone, and the second introduces its
//! chapter of the reference. Each further one is a heading (`# --- Title ---`), a section's description and header, or a
//! key:
//!
//! ```text
//! # The description.
//! # Default: `VALUE`.     or "Default: A sentence.", or a sentence that begins with "Required"
//! # Example:              unless the next line shows the default
//! #key = VALUE
//! ```

use std::fs;

pub(super) struct CommentedFile {
    pub(super) introduction: String,
    /// The lines that are not commented out, without empty sections.
    pub(super) active_lines: Vec<String>,
    /// The first has no header.
    pub(super) sections: Vec<Section>,
}

#[derive(Default)]
pub(super) struct Section {
    pub(super) header: String,
    pub(super) description: String,
    pub(super) entries: Vec<Entry>,
}

pub(super) enum Entry {
    Heading(String),
    Key(Key),
}

pub(super) struct Key {
    pub(super) name: String,
    /// The value in the key's line.
    pub(super) value: String,
    pub(super) is_example: bool,
    pub(super) description: String,
    /// What happens without the key.
    pub(super) default: String,
}

impl CommentedFile {
    pub(super) fn read(file: &str) -> Self {
        let text = fs::read_to_string(file).unwrap();
        let mut paragraphs = text
            .split("\n\n")
            .skip(1)
            .map(|paragraph| paragraph.lines().map(|line| line.trim_start_matches('#').trim()).collect::<Vec<_>>());
        let introduction = paragraphs.next().unwrap().join(" ");
        let mut sections = vec![Section::default()];
        for paragraph in paragraphs {
            let (last, comment) = paragraph.split_last().unwrap();
            let entries = &mut sections.last_mut().unwrap().entries;
            if let Some(heading) = last.strip_prefix("--- ") {
                entries.push(Entry::Heading(heading.trim_end_matches([' ', '-']).to_owned()));
            } else if last.starts_with('[') {
                let header = (*last).to_owned();
                sections.push(Section { header, description: comment.join(" "), entries: Vec::new() });
            } else {
                entries
                    .push(Entry::Key(Key::parse(comment, last).unwrap_or_else(|why| panic!("{file}: {last}: {why}"))));
            }
        }
        let active: Vec<_> = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let tables = active.chunk_by(|_, next| !next.starts_with('[')).filter(|table| table.len() > 1);
        Self { introduction, active_lines: tables.flatten().map(|line| (*line).to_owned()).collect(), sections }
    }

    /// Returns each key with its dotted path.
    pub(super) fn keys(&self) -> impl Iterator<Item = (String, &Key)> {
        self.sections.iter().flat_map(|section| {
            let table = section.header.trim_matches(['[', ']']);
            section.entries.iter().filter_map(move |entry| match entry {
                Entry::Key(key) if table.is_empty() => Some((key.name.clone(), key)),
                Entry::Key(key) => Some((format!("{table}.{}", key.name), key)),
                Entry::Heading(_) => None,
            })
        })
    }
}

impl Key {
    fn parse(comment: &[&str], line: &str) -> Result<Self, &'static str> {
        let (name, value) = line.split_once(" = ").ok_or("the paragraph does not end with a key")?;
        let before_example = comment.strip_suffix(&["Example:"]);
        let comment = before_example.unwrap_or(comment);
        let start = comment.iter().position(|line| line.starts_with("Default: ") || line.starts_with("Required"));
        let (description, default) =
            comment.split_at(start.ok_or("no line begins with \"Default: \" or \"Required\"")?);
        let key = Self {
            name: name.to_owned(),
            value: value.to_owned(),
            is_example: before_example.is_some(),
            description: description.join(" "),
            default: default.join(" ").trim_start_matches("Default: ").to_owned(),
        };
        if key.is_example == (key.literal_default() == Some(value)) {
            return Err("\"Example:\" must stand above every value but the default");
        }
        Ok(key)
    }

    /// Returns the default if it is a value.
    pub(super) fn literal_default(&self) -> Option<&str> {
        let (value, rest) = self.default.strip_prefix('`')?.split_once('`')?;
        rest.starts_with('.').then_some(value)
    }
}
