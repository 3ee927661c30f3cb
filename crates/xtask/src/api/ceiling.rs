//! Compares the public API with that of the last release, so that it grows only on purpose.

use std::collections::{BTreeMap, BTreeSet};

pub(super) const ADDITIONS: &str = "tests/operator/released/additions.txt";

/// Returns a line for each item that is new without a reason in `additions` or has gone, and for each invalid addition.
pub(super) fn violations(released: &str, current: &str, additions: &str) -> Vec<String> {
    let (released, current) = (Items::parse(released), Items::parse(current));
    let mut new: BTreeSet<_> =
        current.paths.iter().filter(|path| !released.contains(path)).map(String::as_str).collect();
    let mut violations = Vec::new();
    for line in additions.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (path, reason) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if !new.remove(path) {
            violations.push(format!("{path} is not a new public item; remove its line from {ADDITIONS}"));
        } else if reason.is_empty() {
            violations.push(format!("{path} has no reason in {ADDITIONS}"));
        }
    }
    let remedy = format!("make it pub(crate), or name it with a reason in {ADDITIONS}");
    violations.extend(new.iter().map(|path| format!("{path} is a new public item; {remedy}")));
    let gone = released.paths.iter().filter(|path| !current.contains(path));
    violations.extend(gone.map(|path| format!("{path} was released, and must stay")));
    violations
}

/// The items of a listing.
#[derive(Default)]
struct Items {
    /// An associated item ends in `()`, to tell it from a field of the same name.
    paths: BTreeSet<String>,
    /// For each further path of a type, the one under which its members are listed.
    aliases: BTreeMap<String, String>,
}

impl Items {
    fn parse(listing: &str) -> Self {
        let (mut items, mut module) = (Self::default(), "");
        // A module is indented by four spaces, its entries by eight, and their continuations by twelve.
        let listing = listing.replace("\n            ", " ");
        for line in listing.lines().filter_map(|line| line.strip_prefix("    ")) {
            let Some(entry) = line.strip_prefix("    ") else {
                module = line.trim_end_matches(" {");
                continue;
            };
            let Some((owner, members)) = entry.split_once(": ") else {
                items.paths.extend(words(entry).map(|name| format!("{module}::{name}")));
                continue;
            };
            let owner = format!("{module}::{}", words(owner).next().unwrap_or_default());
            let mut members = words(members);
            match members.next() {
                Some("same") => drop(items.aliases.insert(owner, members.collect::<Vec<_>>().join("::"))),
                Some("struct" | "enum") => items.paths.extend(members.map(|name| format!("{owner}::{name}"))),
                _ => items.paths.extend(members.map(|name| format!("{owner}::{name}()"))),
            }
        }
        items
    }

    fn contains(&self, path: &str) -> bool {
        let (owner, member) = path.rsplit_once("::").unwrap_or_default();
        let owner = self.aliases.get(owner).map_or(owner, String::as_str);
        self.paths.contains(&format!("{owner}::{member}"))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !matches!(*word, "" | "_"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::api::{RUSTDOC, RUSTDOC_FLAGS, listing};
    use crate::command::{root, run};

    const RELEASED: &str = "
        pub mod module {
            pub struct Open { pub name: u8 }
            #[non_exhaustive] pub struct Options { pub first: u8, /* field */ }
            #[non_exhaustive] pub enum Error { Io(u8), /* variant */ }
            pub trait Connector { fn open(&self); /* trait */ }
            impl Open { pub fn read<T>(_: T) {} /* method */ }
            /* item */
        }
        pub mod renamed { pub use crate::module::Open as Former; }";

    fn listing_of(source: &str) -> String {
        let folder = testkit::ScratchDir::new("api").unwrap();
        let file = folder.path().join("sample.rs");
        std::fs::write(&file, source).unwrap();
        let mut rustdoc = Command::new(root().join(RUSTDOC));
        run(rustdoc.args(RUSTDOC_FLAGS.split(' ')).arg("--edition=2024").arg(file).arg("-o").arg(folder.path()))
            .unwrap();
        listing(folder.path(), &["sample"]).unwrap()
    }

    #[test]
    fn every_kind_of_new_public_item_needs_a_line_with_a_reason() {
        let released = listing_of(RELEASED);
        for (place, code, path) in [
            ("item", "pub fn added() {}", "added"),
            ("item", "#[doc(hidden)] pub const ADDED: u8 = 0;", "ADDED"),
            ("method", "pub fn name(&self) {}", "Open::name()"),
            ("method", "pub fn write(_: impl Into<u8>) {}", "Open::write()"),
            ("field", "pub second: u8", "Options::second"),
            ("variant", "Timeout", "Error::Timeout"),
            ("trait", "fn close(&self) {}", "Connector::close()"),
        ] {
            let current = listing_of(&RELEASED.replace(&format!("/* {place} */"), code));
            let path = format!("sample::module::{path}");
            let is_only =
                |found: Vec<String>, text| found.len() == 1 && found[0].starts_with(&format!("{path} {text}"));
            assert!(is_only(violations(&released, &current, ""), "is a new public item"), "{code}\n{current}");
            assert!(is_only(violations(&released, &current, &path), "has no reason"), "{code}");
            let addition = format!("# A comment.\n\n{path}  connectors need it\n");
            assert_eq!(violations(&released, &current, &addition), [""; 0]);
            assert!(is_only(violations(&released, &released, &addition), "is not a new public item"), "{code}");
            assert!(is_only(violations(&current, &released, ""), "was released"), "{code}");
        }
    }

    #[test]
    fn a_private_item_is_no_addition() {
        let current = listing_of(&RELEASED.replace("/* method */", "pub(crate) fn added() {}"));
        assert_eq!(violations(&listing_of(RELEASED), &current, ""), [""; 0]);
    }
}
