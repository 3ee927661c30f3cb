//! The documented PowerShell commands are not destructive.

use std::fs;

use test_support::pages;

/// Each entry has a command, the argument that makes it destructive (empty if it always is), and its effect.
const DESTRUCTIVE: [(&str, &str, &str); 6] = [
    ("new-item", "-force", "replaces an existing registry key or file with an empty one"),
    ("remove-item", "-recurse", "removes a key or folder with all that is in it"),
    ("clear-item", "", "removes all values of a registry key"),
    ("reg", "delete", "removes a registry key unless it names a value: use Remove-ItemProperty"),
    ("clear-msmqqueue", "", "deletes messages"),
    ("clear-msmqoutgoingqueue", "", "deletes messages"),
];

fn harm(line: &str) -> Option<&'static str> {
    let line = line.to_lowercase();
    let words: Vec<&str> = line.split(|letter: char| letter.is_whitespace() || "(){};|".contains(letter)).collect();
    // An existing folder keeps its content.
    if words.windows(2).any(|pair| pair == ["-itemtype", "directory"]) {
        return None;
    }
    let found = DESTRUCTIVE
        .iter()
        .find(|(command, word, _)| words.contains(command) && (word.is_empty() || words.contains(word)));
    found.map(|(.., effect)| *effect)
}

#[test]
fn no_command_destroys_settings_or_messages() {
    let mut lines = Vec::new();
    for page in pages::all() {
        let blocks = page.blocks.iter().map(|block| block.text.clone());
        lines.extend(blocks.chain(page.code_words().into_iter().map(|(_, word)| word)).map(|text| (page.name(), text)));
    }
    for folder in ["windows", ".github", ".github/workflows"] {
        let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        lines.extend(files.map(|path| (path.display().to_string(), fs::read_to_string(path).unwrap())));
    }
    let mut wrong = Vec::new();
    for (file, text) in lines {
        // A backtick continues a line.
        for line in text.replace("`\n", " ").lines() {
            wrong.extend(harm(line).map(|effect| format!("{file}: {line}: {effect}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_destructive_command_is_found() {
    assert!(harm(r"New-Item HKLM:\SOFTWARE\Microsoft\MSMQ\Parameters\Security -Force | Out-Null").is_some());
    assert!(harm("$null = (new-item -force $key)").is_some());
    assert!(harm("if (-not (Test-Path $key)) { New-Item $key | Out-Null }").is_none());
    assert!(harm(r"New-Item -ItemType Directory -Force target\pilot").is_none());
}
