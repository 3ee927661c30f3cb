//! Checks the contents of the release files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::command::{TaskError, read, root, run};
use crate::package::files;

/// A dependency that the SBOM must list.
const LIBRARY: &str = "redb";
/// The files that the archive must contain besides the manual.
const IN_ARCHIVE: [&str; 9] = [
    "mqbridge",
    "man/mqbridge.1",
    "completions/mqbridge.bash",
    "systemd/mqbridge.service",
    "systemd/mqbridge.toml",
    "CHANGELOG.md",
    "LICENSE-MIT",
    "LICENSE-APACHE",
    "THIRD-PARTY",
];

/// The files of one architecture in the folder of a release.
#[derive(Clone, Copy)]
pub(crate) struct ReleaseFiles<'a> {
    pub(crate) folder: &'a Path,
    /// Rust's name for it.
    pub(crate) architecture: &'static str,
}

impl ReleaseFiles<'_> {
    pub(crate) const NATIVE: &'static str = std::env::consts::ARCH;

    pub(crate) fn with_extension(self, extension: &str) -> Result<PathBuf, TaskError> {
        self.ending_with(&format!("-{}-unknown-linux-musl.{extension}", self.architecture))
    }

    pub(crate) fn package(self) -> Result<PathBuf, TaskError> {
        self.ending_with(if self.architecture == "aarch64" { "_arm64.deb" } else { "_amd64.deb" })
    }

    fn ending_with(self, end: &str) -> Result<PathBuf, TaskError> {
        let is_it = |file: &PathBuf| file.to_string_lossy().ends_with(end);
        let none = || TaskError::Other(format!("there is no file *{end} in {}", self.folder.display()));
        files(self.folder)?.into_iter().find(is_it).ok_or_else(none)
    }
}

/// Checks that the SBOM lists a known dependency with its version from `Cargo.lock`.
pub(crate) fn check_sbom(release: ReleaseFiles<'_>) -> Result<(), TaskError> {
    let file = release.with_extension("cdx.json")?;
    let wrong = |why: String| TaskError::Other(format!("{}: {why}", file.display()));
    let bill: Value = serde_json::from_str(&read(&file)?).map_err(|error| wrong(error.to_string()))?;
    let lock = read(&root().join("Cargo.lock"))?;
    let version =
        locked(&lock, LIBRARY).ok_or_else(|| TaskError::Other(format!("Cargo.lock has no version of {LIBRARY}")))?;
    let components = bill.get("components").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let has = |component: &Value, key: &str, value: &str| component.get(key).and_then(Value::as_str) == Some(value);
    if components.iter().any(|it| has(it, "name", LIBRARY) && has(it, "version", version)) {
        println!("{} libraries, {LIBRARY} {version} among them", components.len());
        Ok(())
    } else {
        Err(wrong(format!("{LIBRARY} {version} is not among its {} components", components.len())))
    }
}

/// The version of a library in Cargo.lock.
fn locked<'a>(lock: &'a str, name: &str) -> Option<&'a str> {
    let value = |line: &'a str, key| line.strip_prefix(key)?.strip_prefix(" = \"")?.strip_suffix('"');
    let mut lines = lock.lines().skip_while(|line| value(line, "name") != Some(name));
    value(lines.nth(1)?, "version")
}

/// Unpacks the Debian package and the archive into `folder`, and checks their files and the links in their documents.
pub(crate) fn check_unpacked(release: ReleaseFiles<'_>, folder: &Path) -> Result<(), TaskError> {
    let (debian, archive) = (folder.join("debian"), folder.join("archive"));
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(|source| TaskError::File { path: folder.to_owned(), source })?;
    }
    fs::create_dir_all(&archive).map_err(|source| TaskError::File { path: archive.clone(), source })?;
    run(Command::new("dpkg-deb").arg("--extract").arg(release.package()?).arg(&debian))?;
    let mut tar = Command::new("tar");
    run(tar
        .args(["--extract", "--strip-components", "1", "--file"])
        .arg(release.with_extension("tar.gz")?)
        .arg("--directory")
        .arg(&archive))?;
    let missing: Vec<_> = IN_ARCHIVE.into_iter().filter(|file| !archive.join(file).is_file()).collect();
    if !missing.is_empty() {
        return Err(TaskError::Other(format!("the archive has no {}", missing.join(", "))));
    }
    for documents in [debian.join("usr/share/doc/mqbridge"), archive] {
        check_links(&documents)?;
    }
    Ok(())
}

/// Checks that every link points to a file below `folder`, because an installed manual has no repository beside it.
fn check_links(folder: &Path) -> Result<(), TaskError> {
    let mut dead = Vec::new();
    let mut count = 0;
    for inner in [folder.to_owned(), folder.join("docs"), folder.join("docs/development")] {
        for page in files(&inner)?.into_iter().filter(|file| file.extension().is_some_and(|end| end == "md")) {
            for link in links(&read(&page)?) {
                count += 1;
                let target = inner.join(&link).canonicalize();
                if !target.is_ok_and(|target| target.starts_with(folder)) {
                    dead.push(format!("{}: {link}", page.display()));
                }
            }
        }
    }
    if count < 50 {
        dead.push(format!("{} has only {count} links", folder.display()));
    }
    if dead.is_empty() { Ok(()) } else { Err(TaskError::Other(format!("dead links:\n{}", dead.join("\n")))) }
}

/// Returns the files that a Markdown page links to. `tests/documentation` checks the anchors.
fn links(page: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut is_code = false;
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            is_code = !is_code;
        }
        if is_code {
            continue;
        }
        // Ignore inline code.
        let prose: String = line.split('`').step_by(2).collect();
        let targets = prose.split("](").skip(1).filter_map(|behind| behind.split(')').next());
        let files = targets.map(|target| target.split('#').next().unwrap_or_default());
        found.extend(files.filter(|file| !file.is_empty() && !file.contains("://")).map(str::to_owned));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_that_of_the_package_and_not_of_what_depends_on_it() {
        let lock = "[[package]]\nname = \"one\"\nversion = \"1.0.0\"\ndependencies = [\n \"redb\",\n]\n\n\
                    [[package]]\nname = \"redb\"\nversion = \"4.6.0\"\n";
        assert_eq!(locked(lock, "redb"), Some("4.6.0"));
        assert_eq!(locked(lock, "two"), None);
    }

    #[test]
    fn links_are_found_and_code_is_none() {
        let page = "[a](a.md), [`b`](b.md#there) and ![c](c.png)\n[d](https://d) [e](#e) `[f](f.md)`\n```\n[g](g.md)\n```\n[h](../h)";
        assert_eq!(links(page), ["a.md", "b.md", "c.png", "../h"]);
    }
}
