//! Every link has a valid target, and every page is in the book's table of contents.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use test_support::pages::{self, MarkdownPage};

#[test]
fn every_link_leads_to_a_file_that_is_there_and_every_anchor_to_a_heading() {
    let mut dead = Vec::new();
    let mut checked = 0;
    for page in pages::all() {
        for (line, link) in page.links() {
            if link.starts_with("https://") || link.starts_with("http://") {
                continue;
            }
            checked += 1;
            let (file, anchor) = link.split_once('#').map_or((link.as_str(), None), |(file, at)| (file, Some(at)));
            let target = if file.is_empty() { page.path.clone() } else { beside(&page.path, file) };
            if !target.exists() {
                dead.push(format!("{}:{line}: {link}: there is no {}", page.name(), target.display()));
            } else if let Some(anchor) = anchor
                && !MarkdownPage::read(&target).anchors().contains(anchor)
            {
                dead.push(format!("{}:{line}: {link}: no heading of {} has this", page.name(), target.display()));
            }
        }
    }
    assert!(checked > 50, "only {checked} links were found");
    assert!(dead.is_empty(), "\n{}", dead.join("\n"));
}

#[test]
fn the_pages_that_the_pilot_names_are_there() {
    let script = std::fs::read_to_string("windows/pilot.ps1").unwrap();
    let last_texts = script.lines().filter_map(|line| line.strip_suffix('\'')?.rsplit('\'').next());
    let links: Vec<_> = last_texts.filter(|text| text.contains(".md")).collect();
    assert!(links.len() > 10, "{links:?}");
    for link in links {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = MarkdownPage::read(&Path::new("docs").join(file));
        assert!(anchor.is_empty() || page.anchors().contains(anchor), "{link}");
    }
}

#[test]
fn the_pages_that_the_alerts_name_are_there() {
    let rules = std::fs::read_to_string("config/prometheus/alerts.yml").unwrap();
    let links: Vec<_> = rules.lines().filter_map(|line| line.trim().strip_prefix("runbook_url: ")).collect();
    assert!(links.len() > 10, "{links:?}");
    for link in links {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = MarkdownPage::read(Path::new(file));
        assert!(anchor.is_empty() || page.anchors().contains(anchor), "{link}");
    }
}

#[test]
fn every_page_is_in_the_summary_once() {
    let summary = MarkdownPage::read(Path::new("docs/SUMMARY.md"));
    let listed: Vec<PathBuf> = summary.links().iter().map(|(_, file)| beside(&summary.path, file)).collect();
    let there: BTreeSet<PathBuf> =
        pages::book_files().into_iter().filter(|file| !file.ends_with("SUMMARY.md")).collect();
    assert_eq!(listed.iter().cloned().collect::<BTreeSet<_>>(), there);
    assert_eq!(listed.len(), there.len(), "a page is listed twice");
}

/// Resolves a path relative to `page`.
fn beside(page: &Path, file: &str) -> PathBuf {
    let mut path = page.parent().unwrap_or(Path::new("")).to_owned();
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => assert!(path.pop(), "{file} leads out of the project"),
            Component::CurDir => {}
            part => path.push(part),
        }
    }
    path
}
