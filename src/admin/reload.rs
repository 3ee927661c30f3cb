//! The report of a reload.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::bridge::{ChangedNames, KeyUse, ReloadChanges, Stopping};
use crate::config::reading::problem::{PROBLEMS_SHOWN, omitted};
use crate::config::{LogLevel, Problem, Problems};

/// The reply channel of a reload request.
pub(crate) type ReloadReply = oneshot::Sender<Result<ReloadReport, Stopping>>;

/// The queue of pending reload requests.
pub(crate) type ReloadRequests = mpsc::Receiver<ReloadReply>;

/// The result of a reload, as `mqbridge reload --json` prints it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadReport {
    /// The main configuration file.
    pub file: String,
    /// Whether the new configuration was applied. If not, the previous one stays in effect.
    pub taken: bool,
    /// The routes and connectors that changed.
    #[serde(flatten)]
    pub changes: ReloadChanges,
    /// The changed keys that take effect only after a restart.
    pub next_start: Vec<String>,
    /// The new value of `queue_manager.accept_as`, if it changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept_as: Option<Vec<String>>,
    /// The log level now in effect.
    pub log_level: Option<String>,
    /// The configuration warnings, one line each.
    pub warnings: Vec<String>,
    /// The configuration errors.
    pub problems: Vec<ReloadProblem>,
    /// One line for each change of the private keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

/// A configuration error in a reload report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadProblem {
    /// The error and its location.
    #[serde(flatten)]
    pub problem: Problem,
    /// The error and its location, formatted as one line.
    pub shown: String,
}

impl From<&Problem> for ReloadProblem {
    fn from(problem: &Problem) -> Self {
        Self { problem: problem.clone(), shown: problem.to_string() }
    }
}

impl ReloadReport {
    /// Creates the report of a successful reload.
    pub fn taken(
        file: &Path,
        changes: ReloadChanges,
        next_start: &[&str],
        log_level: LogLevel,
        warnings: &Problems,
    ) -> Self {
        Self {
            file: file.display().to_string(),
            taken: true,
            changes,
            next_start: next_start.iter().map(ToString::to_string).collect(),
            accept_as: None,
            log_level: Some(log_level.word().to_owned()),
            warnings: warnings.warnings().map(ToString::to_string).collect(),
            problems: Vec::new(),
            keys: Vec::new(),
        }
    }

    /// Creates the report of a reload that failed validation.
    pub fn faulty(file: &Path, problems: &Problems) -> Self {
        Self {
            file: file.display().to_string(),
            taken: false,
            changes: ReloadChanges::default(),
            next_start: Vec::new(),
            accept_as: None,
            log_level: None,
            warnings: problems.warnings().map(ToString::to_string).collect(),
            problems: problems.errors().map(ReloadProblem::from).collect(),
            keys: Vec::new(),
        }
    }

    /// Adds what has become of the private keys.
    pub(super) fn with_key_changes(self, before: &[KeyUse], now: &[KeyUse]) -> Self {
        let role_in =
            |keys: &[KeyUse], key: &KeyUse| keys.iter().find(|it| it.fingerprint == key.fingerprint).map(KeyUse::role);
        let changed = now.iter().filter(|key| role_in(before, key) != Some(key.role()));
        let changed = changed.map(|key| format!("private key {}: now a {} key", key.fingerprint, key.role()));
        let removed = before.iter().filter(|key| role_in(now, key).is_none());
        let removed = removed.map(|key| format!("private key {}: removed, {}", key.fingerprint, key.last_use()));
        Self { keys: changed.chain(removed).collect(), ..self }
    }

    /// Adds the new `accept_as` names, if they differ from `before`.
    #[must_use]
    pub fn renamed(self, before: &[String], now: &[String]) -> Self {
        Self { accept_as: (before != now).then(|| now.to_vec()), ..self }
    }
}

/// Formats the report for a terminal: the changes, or else all errors.
impl fmt::Display for ReloadReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, changes: ReloadChanges { routes, connectors }, .. } = self;
        write_problems(f, self.warnings.iter())?;
        if !self.taken {
            write_problems(f, self.problems.iter().map(|problem| &problem.shown))?;
            let count = self.problems.len();
            let errors = if count == 1 { "1 error".to_owned() } else { format!("{count} errors") };
            return writeln!(f, "{errors}; nothing was applied, and the previous configuration stays in effect");
        }
        let level = self.log_level.as_deref().unwrap_or_default();
        writeln!(f, "{file} is in effect; the log level is {level}")?;
        write_differences(f, "route", routes)?;
        write_differences(f, "connector", connectors)?;
        match self.accept_as.as_deref() {
            Some([]) => writeln!(f, "queue_manager.accept_as: changed to an empty list")?,
            Some(names) => writeln!(f, "queue_manager.accept_as: changed to {}", names.join(", "))?,
            None => {}
        }
        let nothing = if routes.is_empty() && connectors.is_empty() { "no route has changed; " } else { "" };
        let count = routes.unchanged.len();
        let untouched = if count == 1 { "1 route is".to_owned() } else { format!("{count} routes are") };
        writeln!(f, "{nothing}{untouched} unchanged")?;
        for key in &self.next_start {
            writeln!(f, "{key} has changed and takes effect at the next start")?;
        }
        self.keys.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

fn write_problems(f: &mut fmt::Formatter<'_>, lines: impl ExactSizeIterator<Item: fmt::Display>) -> fmt::Result {
    let rest = omitted(lines.len());
    lines.take(PROBLEMS_SHOWN).try_for_each(|line| writeln!(f, "{line}"))?;
    rest.map_or(Ok(()), |line| writeln!(f, "{line}"))
}

fn write_differences(f: &mut fmt::Formatter<'_>, what: &str, differences: &ChangedNames) -> fmt::Result {
    let ChangedNames { added, changed, removed, .. } = differences;
    for (names, word) in [(removed, "removed"), (changed, "changed"), (added, "added")] {
        for name in names {
            writeln!(f, "{what} {name}: {word}")?;
        }
    }
    Ok(())
}
