//! Checks the documentation against the code: events, refusals, commands, configurations and links.
#![cfg(test)]

mod commands;
mod configurations;
mod conformance;
mod containers;
mod definitions;
mod events;
mod identifiers;
mod key_reference;
mod links;
mod performance;
mod powershell;
mod wording;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use mqbridge::internals::bridge::RefusalCode;
use test_support::pages;

#[test]
fn every_refusal_is_documented_and_every_documented_refusal_exists() {
    let text = fs::read_to_string("src/bridge/routes/rejection.rs").unwrap();
    let written: BTreeSet<String> = text
        .lines()
        .filter(|line| line.contains("\", MessageClass::NACK_"))
        .map(|line| line.split('"').nth(1).unwrap().to_owned())
        .collect();
    assert!(written.len() > 10);
    // The `reason` label values that `/metrics` exports from startup.
    let shown = RefusalCode::ALL.iter().chain([&RefusalCode::UNSENDABLE]).map(|code| code.reason.to_owned());
    assert_eq!(shown.collect::<BTreeSet<_>>(), written);
    assert_eq!(written, pages::first_column("| `outcome` | `class` |"));
}

fn sources(roots: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> = roots.iter().map(|root| Path::new(root).to_path_buf()).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    found
}
