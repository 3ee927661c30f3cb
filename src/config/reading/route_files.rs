//! Lists the folder of routes, and recognises files that a Windows editor has misnamed.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The contents of the routes directory.
#[derive(Debug, Default)]
pub(crate) struct RouteFiles {
    /// The route files, by name.
    pub(crate) routes: Vec<PathBuf>,
    /// Route files with a wrong extension; see [`meant_as`].
    pub(crate) misnamed: Vec<PathBuf>,
    /// Names of the other entries, which are not read. Hidden files are omitted.
    pub(crate) strays: Vec<String>,
}

/// Returns the intended name of a file that a Windows editor saved as `Orders.TOML` or `orders.toml.txt`.
pub(in crate::config) fn meant_as(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let lower = name.to_ascii_lowercase();
    let stem = lower.strip_suffix(".txt").unwrap_or(&lower).strip_suffix(".toml")?;
    let meant = format!("{}.toml", name.get(..stem.len())?);
    (meant != name).then(|| path.with_file_name(meant))
}

/// Finds a misnamed file that was probably meant to be the missing `path`.
pub(crate) fn misnamed(path: &Path) -> Option<PathBuf> {
    let directory = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
    let wanted = path.file_name()?;
    let is_it = |found: &PathBuf| {
        let name = meant_as(found).and_then(|meant| Some(meant.file_name()?.to_owned()));
        name.is_some_and(|name| name.eq_ignore_ascii_case(wanted))
    };
    let found =
        fs::read_dir(directory).ok()?.flatten().map(|entry| path.with_file_name(entry.file_name())).find(is_it)?;
    found.is_file().then_some(found)
}

/// Lists and classifies the entries of a routes directory.
pub(crate) fn list(directory: &Path) -> io::Result<RouteFiles> {
    let mut files = RouteFiles::default();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default();
        if name.as_encoded_bytes().starts_with(b".") {
            continue;
        }
        // Keep a dangling link: reading it reports an error, while skipping it would silently lose a route.
        if path.extension().is_some_and(|extension| extension == "toml") && !path.is_dir() {
            files.routes.push(path);
        } else if meant_as(&path).is_some() && path.is_file() {
            files.misnamed.push(path);
        } else {
            files.strays.push(name.to_string_lossy().into_owned());
        }
    }
    files.routes.sort();
    files.misnamed.sort();
    files.strays.sort();
    Ok(files)
}
