//! The documentation as a book.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{TaskError, headline, root, run, succeeds};

/// What the pages link to beside themselves.
const BESIDE: [&str; 9] = [
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "connectors/README.md",
    "msmq/README.md",
    "config",
    "examples",
    "packaging",
    "windows",
];

/// Builds `docs/` into `target/book`, with what its pages link to beside it.
pub(crate) fn build() -> Result<(), TaskError> {
    if !succeeds(Command::new("mdbook").arg("--version")) {
        return Err(TaskError::Other(
            "mdbook is not installed. `cargo install --locked mdbook` brings it; on two cores that takes about four \
             minutes of processor time. The pages in docs/ can be read as they are, too"
                .to_owned(),
        ));
    }
    headline("the book");
    run(Command::new("mdbook").arg("build"))?;
    let to = root().join("target/book");
    for name in BESIDE.into_iter().filter(|name| root().join(name).exists()) {
        copy(&root().join(name), &to.join(name))?;
    }
    println!("\nthe book begins at {}", to.join("docs/index.html").display());
    Ok(())
}

/// A file, or what is in a directory. Of Markdown there is a page of HTML, for mdBook lets links to it lead there.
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
