//! The examples that `build.rs` has embedded: one template for each folder of `config/examples`.

use std::collections::BTreeSet;

use crate::commands::config_file::FILE_NAME;

/// Template name, relative path and content of each file.
const FILES: &[(&str, &str, &str)] = include!(concat!(env!("OUT_DIR"), "/templates.rs"));

/// The file that is printed instead of written. Its commands are indented by two spaces.
const NEXT_STEPS: &str = "next.txt";
const USUAL_NEXT_STEPS: &str = "\
Adapt the files to your machines and your broker. Then check them, and start the bridge:
  mqbridge check -c mqbridge.toml --online
  mqbridge run -c mqbridge.toml
";

#[derive(Clone, Copy, Debug)]
pub(super) struct Template {
    pub(super) name: &'static str,
}

impl Template {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        FILES.iter().map(|(name, ..)| *name).collect::<BTreeSet<_>>().into_iter().map(|name| Self { name })
    }

    /// Returns the relative path and content of each file to write.
    pub(super) fn files(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let own = FILES.iter().filter(move |(name, path, _)| *name == self.name && *path != NEXT_STEPS);
        own.map(|(_, path, text)| (*path, *text))
    }

    /// Returns the first sentence of the main file's leading comment.
    pub(super) fn description(self) -> &'static str {
        let comment = self.file(FILE_NAME).and_then(|text| text.lines().next()?.strip_prefix("# ")).unwrap_or_default();
        comment.split(". ").next().unwrap_or_default().trim_end_matches('.')
    }

    pub(super) fn next_steps(self) -> &'static str {
        self.file(NEXT_STEPS).unwrap_or(USUAL_NEXT_STEPS)
    }

    fn file(self, wanted: &str) -> Option<&'static str> {
        FILES.iter().find(|(name, path, _)| *name == self.name && *path == wanted).map(|(.., text)| *text)
    }
}
