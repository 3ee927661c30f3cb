//! Finds a pulling route that was separated from its options.
//!
//! A [`Config`] has no field for `from.machine`. On its own, it describes such a route as one that listens for a queue of
//! the same name, so only the route's file can tell the two apart.

use std::path::{Path, PathBuf};

use crate::config::raw::{Context, Document};
use crate::config::{Config, Options, files};

/// A pulling route that would run as a listening one.
#[derive(Debug, thiserror::Error)]
#[error(
    "route {route} pulls from Windows, but this program left out its options; it must pass those of \
     config::Settings::split to Bridge::start_with and Reloader::plan_with"
)]
pub(crate) struct LostPullSource {
    pub(crate) route: String,
}

impl Options {
    /// Fails if a route that these options do not know has `from.machine` in its file. Reads no file if they were
    /// loaded together with `config`.
    pub(crate) fn check_pull_sources(&self, config: &Config) -> Result<(), LostPullSource> {
        let mut unknown = config.routes.iter().filter(|route| !self.routes.contains_key(&route.name));
        match unknown.find(|route| names_machine(&config.route_file(&route.name))) {
            Some(route) => Err(LostPullSource { route: route.name.clone() }),
            None => Ok(()),
        }
    }
}

/// An unreadable file is no error, because a program may build its routes without files.
fn names_machine(file: &Path) -> bool {
    let Ok(text) = files::read(file) else { return false };
    let context = Context::new(PathBuf::new(), &|_| None);
    let document = Document::new(file, &text, &context);
    let Some(table) = document.parse() else { return false };
    document.root(table.get_ref()).section("from").has("machine")
}
