//! Reads TOML files key by key, keeping line numbers.
//!
//! The caller reads each allowed key from a [`Section`]. Reading checks the type, substitutes environment variables and
//! records problems instead of stopping. Keys that were never read are reported as unknown, so no separate list of keys
//! can get out of step with the code.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::connection_string::is_connection_string;
use super::environment::{SubstitutionError, substitute};
use super::files::{FileUse, NamedFile};
use super::misplaced::{StrayKey, StrayReport, UnsetKeys};
use super::problem::{PROBLEMS_SHOWN, Problem, Severity, suggestion};
use super::secrets::Secret;
use super::values::{Size, Time};
use super::{secrets, values};
use crate::text::{Escaped, Quoted};

/// Maximum number of syntax errors shown for one file; later ones usually follow from the first.
const SYNTAX_ERRORS_SHOWN: usize = 5;

/// The results of reading schemas, by their paths, because many routes can name the same one.
type LoadedSchemas = RefCell<HashMap<PathBuf, Result<msmq_bodies::Schema, String>>>;

/// State shared by all files of a configuration while they are read.
pub(crate) struct Context<'a> {
    /// Looks up an environment variable by name.
    pub(crate) environment: &'a dyn Fn(&str) -> Option<String>,
    /// The directory of the main file: paths are relative to it.
    pub(crate) directory: PathBuf,
    /// The problems found so far.
    pub(crate) problems: RefCell<Vec<Problem>>,
    /// The files that the configuration refers to.
    pub(crate) named_files: RefCell<Vec<NamedFile>>,
    pub(in crate::config) schemas: LoadedSchemas,
    /// Every key that the code has tried to read.
    pub(crate) known: RefCell<BTreeSet<String>>,
    /// The secrets that the command uses. The variables of the others need not be set.
    pub(in crate::config) secrets: &'a [Secret<'a>],
    /// The keys that the finished files could have set.
    pub(in crate::config) unset: RefCell<UnsetKeys>,
    /// The keys of the finished files that belong to no table of their own file.
    pub(in crate::config) strays: RefCell<Vec<StrayKey>>,
}

/// One configuration file.
pub(crate) struct Document<'a> {
    /// The path, as shown in messages.
    pub(crate) path: &'a Path,
    /// The file's content.
    pub(crate) text: &'a str,
    /// State shared with the other files.
    pub(crate) context: &'a Context<'a>,
    /// Byte offsets of the line feeds.
    line_feeds: Vec<usize>,
    unset: RefCell<UnsetKeys>,
    strays: RefCell<Vec<StrayKey>>,
}

/// A configuration value with its line number.
#[derive(Clone, Debug)]
pub(crate) struct Located<T> {
    pub(crate) value: T,
    pub(crate) line: u32,
    /// Whether the value came wholly or partly from the environment.
    pub(crate) from_environment: bool,
}

impl<T> Located<T> {
    /// Returns another value with the same position.
    pub(crate) fn with<U>(&self, value: U) -> Located<U> {
        Located { value, line: self.line, from_environment: self.from_environment }
    }
}

impl<'a> Context<'a> {
    pub(crate) fn new(directory: PathBuf, environment: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self {
            environment,
            directory,
            problems: RefCell::default(),
            named_files: RefCell::default(),
            schemas: RefCell::default(),
            known: RefCell::default(),
            secrets: Secret::ALL,
            unset: RefCell::default(),
            strays: RefCell::default(),
        }
    }

    pub(crate) fn report(&self, severity: Severity, file: &Path, line: Option<u32>, key: Option<String>, text: String) {
        self.problems.borrow_mut().push(Problem { severity, file: file.to_owned(), line, key, text });
    }
}

impl<'a> Document<'a> {
    pub(crate) fn new(path: &'a Path, text: &'a str, context: &'a Context<'a>) -> Self {
        let line_feeds = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at).collect();
        Self { path, text, context, line_feeds, unset: RefCell::default(), strays: RefCell::default() }
    }

    /// Parses the text. Returns `None` on a syntax error, because the rest of the file can't be trusted.
    pub(crate) fn parse(&self) -> Option<Spanned<DeTable<'a>>> {
        let (root, errors) = DeTable::parse_recoverable(self.text);
        for error in errors.iter().take(SYNTAX_ERRORS_SHOWN) {
            let line = error.span().map(|span| self.line(span.start));
            // Only the description: the parser's own rendering shows the line, which may hold a password.
            self.context.report(
                Severity::Error,
                self.path,
                line,
                None,
                format!("not TOML: {}{}", error.message(), self.hint(error.message(), error.span())),
            );
        }
        errors.is_empty().then_some(root)
    }

    /// Returns a practical hint for a parser error. The hint never quotes a value.
    fn hint(&self, complaint: &str, at: Option<Range<usize>>) -> String {
        let at = at.map_or(0, |span| self.text.floor_char_boundary(span.start));
        let begin = self.text.get(..at).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
        let line = self.text.get(begin..).and_then(|text| text.lines().next()).unwrap_or_default();
        if complaint.contains("carriage return") {
            return "; the file has the line endings of classic Mac OS: save it with those of Unix or Windows"
                .to_owned();
        }
        if line.starts_with("```") {
            return "; the lines with ``` belong to the page that this was copied from: remove them".to_owned();
        }
        // A backslash in double quotes is a common mistake in queue names.
        if complaint.contains("escape") || complaint.contains("unicode") {
            return "; in double quotes a backslash begins an escape: write 'private$\\orders' or 'CORP\\alice' in single \
                    quotes"
                .to_owned();
        }
        if let Some(header) = header_before_more(line) {
            return format!("; write {} in a line of its own, and its keys in the lines below", Escaped(header));
        }
        // Search only the text before and after the quoted value.
        let mut around = line.split(['"', '\'']);
        let around = around.next().into_iter().chain(around.next_back());
        match around.flat_map(str::chars).find(|letter| LOOK_ALIKES.contains(letter)) {
            Some(letter) if letter.is_whitespace() => {
                format!(
                    "; the line has a space from a web page (U+{:04X}): replace it with a normal space",
                    u32::from(letter)
                )
            }
            Some(letter) => format!("; {letter} is not a quotation mark of TOML: write ' or \""),
            None => String::new(),
        }
    }

    /// Returns the file's root section.
    pub(crate) fn root<'s>(&'s self, table: &'s DeTable<'s>) -> Section<'s> {
        let (path, header) = (String::new(), String::new());
        Section { document: self, path, header, table: Some(table), line: None, asked: RefCell::default() }
    }

    /// Says where the stray keys belong, which is known only when all tables have been read.
    fn place_strays(&self) {
        let (unset, mut strays) = (self.unset.take(), self.strays.take());
        strays.retain(|stray| !stray.point_within(&unset, &mut self.context.problems.borrow_mut()));
        self.context.strays.borrow_mut().append(&mut strays);
        self.context.unset.borrow_mut().merge(unset);
    }

    fn line(&self, offset: usize) -> u32 {
        let before = self.line_feeds.partition_point(|at| *at < offset);
        u32::try_from(before).map_or(u32::MAX, |lines| lines.saturating_add(1))
    }
}

/// A TOML table, possibly absent, that records which of its keys were read.
pub(crate) struct Section<'a> {
    document: &'a Document<'a>,
    /// `connectors.rabbit`; empty for the root.
    path: String,
    /// `[connectors.rabbit]` or `[[user]]`; empty for the root.
    header: String,
    table: Option<&'a DeTable<'a>>,
    line: Option<u32>,
    asked: RefCell<BTreeSet<&'static str>>,
}

impl<'a> Section<'a> {
    /// Returns whether the file has this section.
    pub(crate) fn is_present(&self) -> bool {
        self.table.is_some()
    }

    /// Returns the line of the section's header.
    pub(in crate::config) const fn line(&self) -> Option<u32> {
        self.line
    }

    /// Returns `b.c` for the section `a` of `[a.b.c]`, if `a` has no keys of its own.
    pub(in crate::config) fn nested_name(&self) -> Option<String> {
        let (mut table, mut names) = (self.table?, Vec::<&str>::new());
        while table.values().all(|value| value.get_ref().is_table())
            && let Some((name, inner)) = table.iter().next()
        {
            names.push(name.get_ref());
            table = inner.get_ref().as_table()?;
        }
        (!names.is_empty()).then(|| names.join("."))
    }

    /// Returns whether the section has this key.
    pub(crate) fn has(&self, key: &'static str) -> bool {
        self.lookup(key).is_some()
    }

    /// Returns whether the key's value is an empty list.
    pub(crate) fn is_empty_list(&self, key: &str) -> bool {
        self.lookup(key).and_then(|value| value.get_ref().as_array()).is_some_and(|items| items.is_empty())
    }

    /// Returns a nested section. An absent one behaves as empty.
    pub(crate) fn section(&self, key: &'static str) -> Section<'a> {
        let path = self.path_of(key);
        let found = self.ask(key).and_then(|value| match value.get_ref() {
            DeValue::Table(table) => Some((table, self.line_of(value))),
            other => {
                self.wrong_type(key, value, "a section", other);
                None
            }
        });
        self.inner(path, found)
    }

    /// Like [`Self::section`], for a table that is usually written on one line, and so can be misplaced like a key.
    pub(crate) fn inline_section(&self, key: &'static str) -> Section<'a> {
        self.value(key);
        self.section(key)
    }

    /// Returns the nested sections with user-defined names.
    pub(crate) fn entries(&self) -> Vec<(&'a str, Section<'a>)> {
        let mut entries = Vec::new();
        for (name, value) in self.table.into_iter().flatten() {
            let name: &str = name.get_ref();
            let path = self.path_of(name);
            match value.get_ref() {
                DeValue::Table(table) => entries.push((name, self.inner(path, Some((table, self.line_of(value)))))),
                other => self.report(
                    Severity::Error,
                    Some(self.line_of(value)),
                    path,
                    format!("a section is expected, not {}", with_article(other.type_str())),
                ),
            }
        }
        entries
    }

    /// Returns the user-defined keys, each with its line and its string or list of strings.
    pub(crate) fn named_texts(&self) -> Vec<(&'a str, u32, Vec<Located<String>>)> {
        self.named_values("a string or a list of strings")
    }

    /// Like [`Self::named_texts`], with other words for what is `expected`.
    pub(crate) fn named_values(&self, expected: &str) -> Vec<(&'a str, u32, Vec<Located<String>>)> {
        let mut entries = Vec::new();
        for (name, value) in self.table.into_iter().flatten() {
            let (name, line): (&str, _) = (name.get_ref(), self.line_of(value));
            let texts = match value.get_ref() {
                DeValue::Array(items) => items.iter().map(|item| self.string(name, item, expected)).collect(),
                DeValue::Table(_) => {
                    self.error(name, line, format!("{expected} is expected; put a name that contains dots in quotes"));
                    None
                }
                _ => self.string(name, value, expected).map(|text| vec![text]),
            };
            entries.extend(texts.map(|texts| (name, line, texts)));
        }
        entries
    }

    /// Warns if `name`, a user-defined key of this section, is also a key of another table.
    pub(in crate::config) fn doubt_name(&self, name: &str, line: u32) {
        let (file, key) = (self.document.path.to_owned(), Some(self.path_of(name)));
        let warning = Problem { severity: Severity::Warning, file, line: Some(line), key, text: String::new() };
        self.note_stray(name, StrayReport::Name(warning));
    }

    fn note_stray(&self, name: &str, report: StrayReport) {
        self.document.strays.borrow_mut().push(StrayKey { name: name.to_owned(), header: self.header.clone(), report });
    }

    /// Returns the keys of this section with their lines.
    pub(in crate::config) fn names(&self) -> impl Iterator<Item = (&'a str, u32)> {
        self.table.into_iter().flatten().map(|(name, value)| (&**name.get_ref(), self.line_of(value)))
    }

    /// Reads an array of tables, such as `[[user]]`.
    pub(crate) fn tables(&self, key: &'static str) -> Vec<Section<'a>> {
        let Some(value) = self.ask(key) else { return Vec::new() };
        let expected = format!("a list of sections, [[{}]],", self.path_of(key));
        let DeValue::Array(items) = value.get_ref() else {
            self.wrong_type(key, value, &expected, value.get_ref());
            return Vec::new();
        };
        let table = |item: &'a Spanned<DeValue<'a>>| match item.get_ref() {
            DeValue::Table(table) => {
                let section = self.inner(self.path_of(key), Some((table, self.line_of(item))));
                Some(Section { header: format!("[{}]", section.header), ..section })
            }
            other => {
                self.wrong_type(key, item, &expected, other);
                None
            }
        };
        items.iter().filter_map(table).collect()
    }

    /// Returns whether the key's value is a table.
    pub(crate) fn has_section(&self, key: &str) -> bool {
        self.lookup(key).is_some_and(|value| value.get_ref().is_table())
    }

    fn inner(&self, path: String, found: Option<(&'a DeTable<'a>, u32)>) -> Section<'a> {
        let (table, line) = found.unzip();
        let header = format!("[{path}]");
        Section { document: self.document, path, header, table, line, asked: RefCell::default() }
    }

    /// Reads a string.
    pub(crate) fn text(&self, key: &'static str) -> Option<Located<String>> {
        let value = self.value(key)?;
        self.string(key, value, "a string")
    }

    /// Like [`Self::text`], but an absent key takes the value of an environment variable.
    pub(in crate::config) fn text_or_variable(&self, key: &'static str, variable: &str) -> Option<Located<String>> {
        if self.value(key).is_some() {
            return self.text(key);
        }
        Some(Located { value: self.variable(variable)?, line: self.line?, from_environment: true })
    }

    /// Returns whether the key holds a secret that the command does not use.
    pub(in crate::config) fn is_unused_secret(&self, key: &str) -> bool {
        secrets::is_unused(self.document.context.secrets, &self.path, key)
    }

    /// Returns an environment variable, unless it is empty.
    pub(in crate::config) fn variable(&self, name: &str) -> Option<String> {
        (self.document.context.environment)(name).filter(|value| !value.is_empty())
    }

    /// Like [`Self::text`], but also accepts an integer without quotes.
    pub(crate) fn text_or_number(&self, key: &'static str) -> Option<Located<String>> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Integer(number) => {
                Some(Located { value: number.to_string(), line: self.line_of(value), from_environment: false })
            }
            _ => self.text(key),
        }
    }

    /// Reads a list of strings.
    pub(crate) fn texts(&self, key: &'static str) -> Option<Vec<Located<String>>> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Array(items) => {
                Some(items.iter().filter_map(|item| self.string(key, item, "a list of strings")).collect())
            }
            other => {
                self.wrong_type(key, value, "a list of strings", other);
                None
            }
        }
    }

    /// Reads a boolean.
    pub(crate) fn flag(&self, key: &'static str) -> Option<Located<bool>> {
        self.choice(key, &[("true", true), ("false", false)])
    }

    /// Reads an integer within `range`.
    pub(crate) fn integer(&self, key: &'static str, range: RangeInclusive<u64>) -> Option<Located<u64>> {
        self.integer_in(key, self.value(key)?, &range)
    }

    fn integer_in(
        &self,
        key: &'static str,
        value: &Spanned<DeValue<'_>>,
        range: &RangeInclusive<u64>,
    ) -> Option<Located<u64>> {
        let number = self.number(key, value, "a whole number")?;
        if !range.contains(&number.value) {
            let text = format!("{} is not in the range {} to {}", number.value, range.start(), range.end());
            self.error(key, number.line, text);
            return None;
        }
        Some(number)
    }

    /// Reads an integer or a list of integers within `range`.
    pub(in crate::config) fn integers(&self, key: &'static str, range: RangeInclusive<u64>) -> Option<Vec<u64>> {
        let value = self.value(key)?;
        let items: Vec<_> = match value.get_ref() {
            DeValue::Array(items) => items.iter().collect(),
            _ => vec![value],
        };
        items.into_iter().map(|item| Some(self.integer_in(key, item, &range)?.value)).collect()
    }

    /// Returns whether the key has a string as its value.
    pub(in crate::config) fn has_text(&self, key: &str) -> bool {
        self.table.and_then(|table| table.get(key)).is_some_and(|value| value.get_ref().is_str())
    }

    /// Reads a size in bytes within `range`.
    pub(crate) fn size(&self, key: &'static str, range: RangeInclusive<u64>) -> Option<Located<u64>> {
        let value = self.value(key)?;
        let size = if value.get_ref().is_integer() {
            self.number(key, value, "a size")?
        } else {
            let text = self.string(key, value, "a size such as \"4 MiB\"")?;
            self.parsed(key, &text, values::parse_size)?
        };
        if !range.contains(&size.value) {
            let text =
                format!("{} is not in the range {} to {}", Size(size.value), Size(*range.start()), Size(*range.end()));
            self.error(key, size.line, text);
            return None;
        }
        Some(size)
    }

    /// Reads a duration within `range`.
    pub(crate) fn time(&self, key: &'static str, range: RangeInclusive<Duration>) -> Option<Located<Duration>> {
        let value = self.value(key)?;
        let text = self.string(key, value, "a time such as \"30s\"")?;
        let time = self.parsed(key, &text, values::parse_time)?;
        if !range.contains(&time.value) {
            let text =
                format!("{} is not in the range {} to {}", Time(time.value), Time(*range.start()), Time(*range.end()));
            self.error(key, time.line, text);
            return None;
        }
        Some(time)
    }

    /// Reads a duration, or `"infinite"` as `None`.
    pub(crate) fn time_or_infinite(&self, key: &'static str) -> Option<Located<Option<Duration>>> {
        let value = self.value(key)?;
        let text = self.string(key, value, "a time such as \"4d\" or \"infinite\"")?;
        self.parsed(key, &text, |text| match text {
            "infinite" => Ok(None),
            // MSMQ counts whole seconds, and rounding down could leave a message no time at all.
            _ => values::parse_time(text)
                .map(|time| Some(Duration::from_secs(time.as_secs().saturating_add((time.subsec_nanos() > 0).into())))),
        })
    }

    /// Reads one of the `valid` names. `true` and `false` among them match booleans.
    pub(crate) fn choice<T: Copy>(&self, key: &'static str, valid: &[(&'static str, T)]) -> Option<Located<T>> {
        let value = self.value(key)?;
        self.chosen(key, value, valid)
    }

    /// Reads a list of the `valid` names.
    pub(crate) fn choices<T: Copy>(&self, key: &'static str, valid: &[(&'static str, T)]) -> Option<Vec<Located<T>>> {
        let value = self.value(key)?;
        match value.get_ref() {
            DeValue::Array(items) => Some(items.iter().filter_map(|item| self.chosen(key, item, valid)).collect()),
            other => {
                self.wrong_type(key, value, "a list of strings", other);
                None
            }
        }
    }

    /// Reads a path, relative to the directory of the main file.
    pub(crate) fn path(&self, key: &'static str, used_as: FileUse) -> Option<Located<PathBuf>> {
        self.checked_path(key, &self.text(key)?, used_as)
    }

    /// Refuses a secret in the place of its file's path, because messages quote paths.
    pub(in crate::config) fn checked_path(
        &self,
        key: &'static str,
        text: &Located<String>,
        used_as: FileUse,
    ) -> Option<Located<PathBuf>> {
        let path = text.value.as_str();
        // Client secrets of Entra ID have this mark after their fourth character.
        let is_client_secret = path.get(4..6) == Some("Q~") && path.len() >= 37;
        let is_token = path.starts_with("eyJ") && path.len() > 255;
        let why = match path {
            "" => "the path is empty",
            _ if is_connection_string(path) || is_client_secret || is_token => {
                "is a secret, not a path; write the path of a file that holds it"
            }
            _ => return Some(self.named(key, text, used_as)),
        };
        self.error(key, text.line, why.to_owned());
        None
    }

    /// Reads a list of paths, each relative to the directory of the main file. Returns `None` if the key is absent.
    pub(crate) fn paths(&self, key: &'static str, used_as: FileUse) -> Option<Vec<Located<PathBuf>>> {
        let mut paths: Vec<Located<PathBuf>> = Vec::new();
        for text in self.texts(key)? {
            if text.value.is_empty() {
                self.error(key, text.line, "the path is empty".to_owned());
            } else if paths.iter().any(|path| path.value == self.beside(&text.value)) {
                self.error(key, text.line, format!("{} is listed twice", Quoted(&text.value)));
            } else {
                paths.push(self.named(key, &text, used_as));
            }
        }
        Some(paths)
    }

    pub(crate) fn named(&self, key: &'static str, text: &Located<String>, used_as: FileUse) -> Located<PathBuf> {
        let path = self.beside(&text.value);
        if used_as != FileUse::OurOwn {
            self.document.context.named_files.borrow_mut().push(NamedFile {
                path: path.clone(),
                used_as,
                config_file: self.document.path.to_owned(),
                line: text.line,
                key: self.path_of(key),
            });
        }
        text.with(path)
    }

    pub(in crate::config) const fn schemas(&self) -> &LoadedSchemas {
        &self.document.context.schemas
    }

    /// Resolves a path relative to the directory of the main file.
    pub(crate) fn beside(&self, path: &str) -> PathBuf {
        self.document.context.directory.join(path)
    }

    /// Parses a value with `parse`, and reports its error as a problem of `key`.
    pub(crate) fn parsed<T, E: std::fmt::Display>(
        &self,
        key: &'static str,
        text: &Located<String>,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<Located<T>> {
        match parse(&text.value) {
            Ok(value) => Some(Located { value, line: text.line, from_environment: text.from_environment }),
            Err(error) => {
                self.error(key, text.line, error.to_string());
                None
            }
        }
    }

    pub(crate) fn error(&self, key: &str, line: u32, text: String) {
        self.report(Severity::Error, Some(line), self.path_of(key), text);
    }

    pub(crate) fn warning(&self, key: &str, line: u32, text: String) {
        self.report(Severity::Warning, Some(line), self.path_of(key), text);
    }

    /// Reports that a required key is missing.
    pub(crate) fn missing(&self, key: &str, remedy: &str) {
        self.key_error(key, format!("is missing; {remedy}"));
    }

    /// Reports an error for a key, at the section's line if the key is absent.
    pub(crate) fn key_error(&self, key: &str, text: String) {
        self.report(Severity::Error, self.key_line(key), self.path_of(key), text);
    }

    /// Like [`Self::key_error`], for a warning.
    pub(in crate::config) fn key_warning(&self, key: &str, text: String) {
        self.report(Severity::Warning, self.key_line(key), self.path_of(key), text);
    }

    /// Returns the line of a key, or that of the section if the key is absent.
    pub(in crate::config) fn key_line(&self, key: &str) -> Option<u32> {
        self.lookup(key).map(|value| self.line_of(value)).or(self.line)
    }

    /// Reports an error if the section has this key, which is known but not allowed here.
    pub(in crate::config) fn refuse(&self, key: &'static str, text: &str) {
        if self.has(key) {
            self.asked.borrow_mut().insert(key);
            self.key_error(key, text.to_owned());
        }
    }

    /// Reports an error for the section itself.
    pub(crate) fn section_error(&self, text: String) {
        self.report(Severity::Error, self.line, self.path.clone(), text);
    }

    /// Reports all keys that were never read as unknown. The root must be the last section to finish.
    pub(crate) fn finish(&self) {
        let asked = self.asked.borrow();
        // So many keys are no typing errors, and a suggestion for each would take seconds.
        let has_advice = self.table.is_some_and(|table| table.len() <= asked.len() + PROBLEMS_SHOWN);
        for key in self.table.into_iter().flat_map(|table| table.keys()) {
            let name: &str = key.get_ref();
            if asked.contains(name) {
                continue;
            }
            let place = if self.path.is_empty() { "this file".to_owned() } else { format!("[{}]", self.path) };
            let advice = has_advice.then(|| suggestion(name, asked.iter().copied(), &format!("{place} may have")));
            let text = format!("unknown key{}", advice.unwrap_or_default());
            if has_advice && !self.has_section(name) {
                let index = self.document.context.problems.borrow().len();
                self.note_stray(name, StrayReport::Unknown(index, asked.iter().copied().collect()));
            }
            let line = self.document.line(key.span().start);
            self.report(Severity::Error, Some(line), self.path_of(name), text);
        }
        if self.path.is_empty() {
            self.document.place_strays();
        }
    }

    fn lookup(&self, key: &str) -> Option<&'a Spanned<DeValue<'a>>> {
        self.table.and_then(|table| table.get(key))
    }

    /// Like [`Self::ask`], for a key that is not a table.
    fn value(&self, key: &'static str) -> Option<&'a Spanned<DeValue<'a>>> {
        let value = self.ask(key);
        if value.is_none() {
            self.document.unset.borrow_mut().insert(&self.header, self.is_present(), key);
        }
        value
    }

    fn ask(&self, key: &'static str) -> Option<&'a Spanned<DeValue<'a>>> {
        self.asked.borrow_mut().insert(key);
        self.document.context.known.borrow_mut().insert(self.path_of(key));
        self.lookup(key)
    }

    fn string(&self, key: &str, value: &Spanned<DeValue<'_>>, expected: &str) -> Option<Located<String>> {
        let line = self.line_of(value);
        let DeValue::String(text) = value.get_ref() else {
            self.wrong_type(key, value, expected, value.get_ref());
            return None;
        };
        match substitute(text, self.document.context.environment) {
            Ok((value, from_environment)) => Some(Located { value, line, from_environment }),
            Err(SubstitutionError::NotSet(_) | SubstitutionError::UnusualNameNotSet) if self.is_unused_secret(key) => {
                let value = secrets::placeholder(key)?.to_owned();
                Some(Located { value, line, from_environment: true })
            }
            Err(why) => {
                self.error(key, line, why.to_string());
                None
            }
        }
    }

    /// Reads a number, or a string that environment substitution turns into one.
    fn number(&self, key: &str, value: &Spanned<DeValue<'_>>, expected: &str) -> Option<Located<u64>> {
        let line = self.line_of(value);
        match value.get_ref() {
            DeValue::Integer(number) => {
                let parsed = u64::from_str_radix(number.as_str(), number.radix()).ok();
                if parsed.is_none() {
                    self.error(key, line, format!("{number} is not a positive number"));
                }
                parsed.map(|value| Located { value, line, from_environment: false })
            }
            DeValue::String(text) if text.contains("${") => {
                let text = self.string(key, value, expected)?;
                let parsed = text.value.trim().parse().ok();
                if parsed.is_none() {
                    self.error(key, line, format!("{} is not a number", Quoted(&text.value)));
                }
                parsed.map(|value| Located { value, line, from_environment: true })
            }
            other => {
                self.wrong_type(key, value, expected, other);
                None
            }
        }
    }

    fn chosen<T: Copy>(
        &self,
        key: &str,
        value: &Spanned<DeValue<'_>>,
        valid: &[(&'static str, T)],
    ) -> Option<Located<T>> {
        let line = self.line_of(value);
        let is_truth = |word: &str| word == "true" || word == "false";
        let written = |word: &str| if is_truth(word) { word.to_owned() } else { format!("\"{word}\"") };
        let all = valid.iter().map(|(word, _)| written(word)).collect::<Vec<_>>();
        let expected = match all.split_last() {
            Some((last, others)) if !others.is_empty() => format!("{} or {last}", others.join(", ")),
            _ => all.concat(),
        };
        let (given, quoted, from_environment) = if let DeValue::Boolean(flag) = value.get_ref() {
            (flag.to_string(), flag.to_string(), false)
        } else {
            let text = self.string(key, value, &expected)?;
            let quoted = Quoted(&text.value).to_string();
            (text.value, quoted, text.from_environment)
        };
        let may_be_truth = value.get_ref().is_bool() || from_environment;
        let found = valid.iter().find(|(word, _)| *word == given && (may_be_truth || !is_truth(word)));
        if let Some((_, meaning)) = found {
            return Some(Located { value: *meaning, line, from_environment });
        }
        let text = match super::problem::nearest(&given, valid.iter().map(|(word, _)| *word)) {
            Some(word) => format!("{quoted} is not {expected}; did you mean {}?", written(word)),
            None => format!("{quoted} is not {expected}"),
        };
        self.error(key, line, text);
        None
    }

    fn wrong_type(&self, key: &str, value: &Spanned<DeValue<'_>>, expected: &str, given: &DeValue<'_>) {
        let text = format!("{expected} is expected, not {}", with_article(given.type_str()));
        self.error(key, self.line_of(value), text);
    }

    fn report(&self, severity: Severity, line: Option<u32>, key: String, text: String) {
        self.document.context.report(severity, self.document.path, line, Some(key), text);
    }

    fn line_of(&self, value: &Spanned<DeValue<'_>>) -> u32 {
        self.document.line(value.span().start)
    }

    fn path_of(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }
}

fn with_article(kind: &str) -> String {
    let article = if kind.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
    format!("{article} {kind}")
}

/// Characters that word processors and web pages substitute for quotes and spaces.
const LOOK_ALIKES: [char; 11] = ['“', '”', '„', '‘', '’', '«', '»', '\u{A0}', '\u{2007}', '\u{202F}', '\u{3000}'];

/// Returns the `[http]` of a line such as `[http] listen = "127.0.0.1:9180"`.
fn header_before_more(line: &str) -> Option<&str> {
    let line = line.trim();
    let closing = if line.starts_with("[[") { "]]" } else { "]" };
    let end = line.strip_prefix('[').and(line.find(closing))? + closing.len();
    let (header, more) = line.split_at(end);
    let more = more.trim_start();
    (!more.is_empty() && !more.starts_with('#')).then_some(header)
}
