//! `cargo xtask book`: builds the manual with mdBook.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{TaskError, headline, root, run, succeeds};

/// The files and folders that the manual links to, and that are not pages of the book.
const LINKED: [&str; 10] = [
    "docs/development",
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "connectors/README.md",
    "crates/msmq/README.md",
    "config",
    "examples",
    "packaging",
    "windows",
];

/// Builds `docs/` into `target/book`, and copies the linked files there.
pub(crate) fn build() -> Result<(), TaskError> {
    if !succeeds(Command::new("mdbook").arg("--version")) {
        return Err(TaskError::Other(
            "mdbook is not installed; install it with `cargo install --locked mdbook`, which takes about four \
             minutes of CPU time, or read the Markdown files in docs/"
                .to_owned(),
        ));
    }
    headline("the book");
    run(Command::new("mdbook").arg("build"))?;
    let to = root().join("target/book");
    for name in LINKED.into_iter().filter(|name| root().join(name).exists()) {
        copy(&root().join(name), &to.join(name))?;
    }
    println!("\nthe book's first page is {}", to.join("docs/index.html").display());
    Ok(())
}

/// Copies a file or a directory tree. Markdown files become HTML pages, because mdBook rewrites links from `.md` to
/// `.html`.
fn copy(from: &Path, to: &Path) -> Result<(), TaskError> {
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| TaskError::File { path, source }
    };
    if from.is_dir() {
        fs::create_dir_all(to).map_err(failed(to))?;
        for entry in fs::read_dir(from).map_err(failed(from))? {
            let path: PathBuf = entry.map_err(failed(from))?.path();
            copy(&path, &to.join(path.file_name().unwrap_or_default()))?;
        }
        return Ok(());
    }
    if let Some(directory) = to.parent() {
        fs::create_dir_all(directory).map_err(failed(directory))?;
    }
    if from.extension().is_some_and(|end| end == "md") {
        let text = fs::read_to_string(from).map_err(failed(from))?;
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        let page = format!("<!doctype html><meta charset=\"utf-8\"><pre>{text}</pre>\n");
        let to = to.with_extension("html");
        return fs::write(&to, page).map_err(failed(&to));
    }
    fs::copy(from, to).map(drop).map_err(failed(from))
}
