//! In text for people, a message that the bridge holds for a replay has one name: a failed message.

use std::fs;
use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};

/// "Dead letter" alone is missing, because RabbitMQ and Windows have their own.
const FORMER_NAMES: [&str; 10] = [
    "refused message",
    "kept message",
    "kept for replay",
    "set aside",
    "sets aside",
    "set-aside message",
    "unsendable message",
    "unsendable deliver",
    "dead-lettered",
    "becomes a dead letter",
];

fn check(file: &Path, text: &str) {
    let words: Vec<_> = text.split_whitespace().filter(|word| *word != "\\").collect();
    let text = words.join(" ").to_lowercase();
    for name in FORMER_NAMES {
        assert!(!text.contains(name), "{}: write \"failed\" in place of {name:?}", file.display());
    }
}

fn check_literals(file: &Path, tokens: TokenStream) {
    let is_comment =
        |tokens: TokenStream| matches!(tokens.into_iter().next(), Some(TokenTree::Ident(name)) if name == "doc");
    for token in tokens {
        match token {
            TokenTree::Literal(literal) => check(file, &literal.to_string()),
            TokenTree::Group(group) if !is_comment(group.stream()) => check_literals(file, group.stream()),
            _ => {}
        }
    }
}

fn check_folder(folder: &Path) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let text = || fs::read_to_string(&path).unwrap();
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("rs") => check_literals(&path, text().parse().unwrap()),
            Some("js" | "html") => check(&path, &text()),
            _ if path.is_dir() && !path.ends_with("simulation") => check_folder(&path),
            _ => {}
        }
    }
}

#[test]
fn the_program_the_page_and_the_manual_have_one_name_for_failed_messages() {
    check_folder(Path::new("src"));
    // The manual includes the texts of `--help`.
    let summary = fs::read_to_string("docs/SUMMARY.md").unwrap();
    for page in summary.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
        let file = Path::new("docs").join(page);
        check(&file, &fs::read_to_string(&file).unwrap());
    }
}
