//! What a newcomer reads first stays short.

use std::fs;
use std::path::Path;

/// At 220 words a minute, this is the hour that the README promises.
const MAX_WORDS: usize = 13_000;
const LINES_OF_A_SCREEN: usize = 24;

#[test]
fn the_guide_can_be_read_in_an_hour() {
    let summary = fs::read_to_string("docs/SUMMARY.md").unwrap();
    let (guide, _) = summary.split_once("# Reference").unwrap();
    let pages: Vec<_> = guide.split("](").skip(1).filter_map(|rest| rest.split(')').next()).collect();
    assert!(pages.contains(&"getting-started.md"), "{pages:?}");
    let count = |page: &&str| fs::read_to_string(Path::new("docs").join(page)).unwrap().split_whitespace().count();
    let words: usize = pages.iter().map(count).sum();
    assert!(words <= MAX_WORDS, "the guide has {words} words; move a topic to the reference, and compress no sentence");
}

#[test]
fn the_latest_section_of_the_changelog_is_short_and_begins_with_what_users_must_do() {
    let changelog = fs::read_to_string("CHANGELOG.md").unwrap();
    let (_, section) = changelog.split_once(concat!("\n## ", env!("CARGO_PKG_VERSION"), "\n")).unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    assert!(section.starts_with("\n### Before you upgrade\n"));
    assert!(section.split_whitespace().count() < 400, "{} words", section.split_whitespace().count());
}

#[test]
fn the_first_screen_of_the_readme_has_the_commands_and_the_route_of_getting_started() {
    let readme = fs::read_to_string("README.md").unwrap();
    let screen = readme.lines().take(LINES_OF_A_SCREEN).collect::<Vec<_>>().join("\n");
    assert!(screen.contains("\ncargo xtask demo ") && screen.contains("\ncargo xtask test "), "{screen}");
    let (_, rest) = screen.split_once("```toml\n").unwrap();
    let (route, _) = rest.split_once("```").unwrap();
    assert_eq!(route.lines().count(), 6);
    // A walkthrough runs that page.
    assert!(fs::read_to_string("docs/getting-started.md").unwrap().contains(&format!("```toml\n{route}```")));
}
