//! A minimal Markdown parser for the documentation: headings, links, code blocks and prose.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns all documents that the tests check.
pub fn all() -> Vec<MarkdownPage> {
    let mut files: Vec<PathBuf> = [
        "README.md",
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "connectors/README.md",
        "crates/msmq/README.md",
    ]
    .into_iter()
    .map(PathBuf::from)
    .chain(book_files())
    .chain(markdown_files("docs/development"))
    .collect();
    files.sort();
    files.into_iter().map(|path| MarkdownPage::read(&path)).collect()
}

/// Returns the Markdown files in `docs/`.
pub fn book_files() -> Vec<PathBuf> {
    markdown_files("docs")
}

fn markdown_files(folder: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = entries.filter(|path| path.extension().is_some_and(|end| end == "md")).collect();
    files.sort();
    files
}

/// Returns the names in the first column of all tables in `docs/` whose header starts with `head`.
pub fn first_column(head: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for file in book_files() {
        let text = fs::read_to_string(&file).unwrap();
        let mut inside = false;
        for line in text.lines() {
            inside = line.starts_with(head) || (inside && line.starts_with('|'));
            if inside && !line.starts_with(head) {
                let cell = line.split('|').nth(1).unwrap();
                names.extend(cell.split('`').skip(1).step_by(2).map(str::to_owned));
            }
        }
    }
    names
}

/// A parsed Markdown document.
pub struct MarkdownPage {
    pub path: PathBuf,
    pub blocks: Vec<CodeBlock>,
    /// The lines outside code blocks, with their line numbers.
    pub prose: Vec<(usize, String)>,
}

/// A fenced or indented code block.
pub struct CodeBlock {
    /// Line number of the block's first line of code.
    pub line: usize,
    /// The language after the opening fence; empty for an indented block.
    pub language: String,
    pub text: String,
}

impl MarkdownPage {
    pub fn read(path: &Path) -> Self {
        let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let mut page = Self { path: path.to_owned(), blocks: Vec::new(), prose: Vec::new() };
        let mut fence: Option<CodeBlock> = None;
        let mut after_blank = true;
        let mut indented = false;
        for (index, line) in text.lines().enumerate() {
            let number = index + 1;
            if let Some(language) = line.trim_start().strip_prefix("```") {
                match fence.take() {
                    Some(block) => page.blocks.push(block),
                    None => {
                        fence =
                            Some(CodeBlock { line: number + 1, language: language.to_owned(), text: String::new() });
                    }
                }
                indented = false;
                continue;
            }
            if let Some(block) = &mut fence {
                block.text += line;
                block.text.push('\n');
                continue;
            }
            // After a blank line, four spaces start a code block unless they continue a list.
            let code = line.starts_with("    ") && (indented || (after_blank && !page.in_list()));
            if code {
                if !indented {
                    page.blocks.push(CodeBlock { line: number, language: String::new(), text: String::new() });
                }
                let block = page.blocks.last_mut().unwrap();
                block.text += line.trim_start_matches("    ");
                block.text.push('\n');
            } else {
                page.prose.push((number, line.to_owned()));
            }
            after_blank = line.trim().is_empty();
            indented = code || (indented && after_blank);
        }
        assert!(fence.is_none(), "{}: a block of code does not end", path.display());
        page
    }

    fn in_list(&self) -> bool {
        let last = self.prose.iter().rev().map(|(_, line)| line).find(|line| !line.trim().is_empty());
        last.is_some_and(|line| line.starts_with("* ") || line.starts_with("- ") || line.starts_with("  "))
    }

    pub fn name(&self) -> String {
        self.path.display().to_string()
    }

    /// Returns the anchors that GitHub and mdBook generate from the headings.
    pub fn anchors(&self) -> BTreeSet<String> {
        let mut anchors = BTreeSet::new();
        for (_, line) in &self.prose {
            for behind in line.split("<a id=\"").skip(1) {
                anchors.insert(behind.split('"').next().unwrap().to_owned());
            }
            let Some(title) = line.starts_with('#').then(|| line.trim_start_matches('#')) else { continue };
            let Some(title) = title.strip_prefix(' ') else { continue };
            let first = anchor(title);
            let mut name = first.clone();
            let mut count = 0;
            while !anchors.insert(name) {
                count += 1;
                name = format!("{first}-{count}");
            }
        }
        anchors
    }

    /// Returns the link targets with their line numbers. Links may span lines.
    pub fn links(&self) -> Vec<(usize, String)> {
        let mut found = Vec::new();
        for (number, line) in &self.prose {
            let line = without_code(line);
            let mut rest = line.as_str();
            while let Some((_, behind)) = rest.split_once("](") {
                let Some((target, next)) = behind.split_once(')') else { break };
                found.push((*number, target.to_owned()));
                rest = next;
            }
        }
        found
    }

    /// Returns the inline code spans with their line numbers.
    pub fn code_words(&self) -> Vec<(usize, String)> {
        let mut found = Vec::new();
        for (number, line) in &self.prose {
            for word in line.split('`').skip(1).step_by(2) {
                found.push((*number, word.to_owned()));
            }
        }
        found
    }
}

/// Converts a heading to its anchor: lower-case letters, digits, `-` and `_`, with `-` for spaces and without code or
/// link markup.
fn anchor(title: &str) -> String {
    let mut text = String::new();
    let mut rest = title;
    while let Some((before, behind)) = rest.split_once('[') {
        text += before;
        let Some((words, next)) = behind.split_once("](") else {
            rest = behind;
            continue;
        };
        text += words;
        rest = next.split_once(')').map_or("", |(_, next)| next);
    }
    text += rest;
    text.trim()
        .to_lowercase()
        .chars()
        .filter(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_' | ' '))
        .map(|letter| if letter == ' ' { '-' } else { letter })
        .collect()
}

fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join("`code`")
}

#[test]
fn headings_become_the_anchors_that_links_use() {
    assert_eq!(anchor("Where it goes: `{reply_to}`"), "where-it-goes-reply_to");
    assert_eq!(anchor("5. Certificates of users"), "5-certificates-of-users");
    assert_eq!(anchor("The sender's queue stays \"waiting to connect\""), "the-senders-queue-stays-waiting-to-connect");
    assert_eq!(anchor("[a](b.md) & c"), "a--c");
}
