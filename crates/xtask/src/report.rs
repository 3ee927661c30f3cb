//! Counts passed, failed and skipped tests and checks, and decides whether the run succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write as _};

use testkit::TestkitError;

use crate::command::{TaskError, headline, read, root};

const ALLOWED_SKIPS: &str = ".ci/allowed-skips";

/// Runs a task, then prints the report as the last output. `arguments` may hold `--ci` and `--allow-skip REQUIREMENT`.
pub(crate) fn with_report(
    arguments: &[String],
    task: impl FnOnce(&mut Report) -> Result<(), TaskError>,
) -> Result<(), TaskError> {
    let policy = SkipPolicy::from_arguments(arguments)?;
    let mut report = Report::default();
    if let Err(error) = task(&mut report) {
        report.fail(format!("the run was aborted: {error}"));
    }
    report.enforce(&policy);
    println!("\n{}", report.summary());
    if report.failed.is_empty() { Ok(()) } else { Err(TaskError::AlreadyReported) }
}

/// The requirements for which tests and checks may be skipped.
enum SkipPolicy {
    Any,
    Only(BTreeSet<String>),
}

impl SkipPolicy {
    fn from_arguments(arguments: &[String]) -> Result<Self, TaskError> {
        let (mut is_ci, mut allowed) = (false, BTreeSet::new());
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--ci" => is_ci = true,
                "--allow-skip" => {
                    let no_value = || TaskError::Other("--allow-skip needs the name of a requirement".to_owned());
                    allowed.insert(arguments.next().ok_or_else(no_value)?.clone());
                }
                _ => {
                    return Err(TaskError::Other(format!(
                        "unknown option {argument}; `cargo xtask` lists the options"
                    )));
                }
            }
        }
        if !is_ci {
            return Ok(Self::Any);
        }
        let list = read(&root().join(ALLOWED_SKIPS))?;
        let lines = list.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        allowed.extend(lines.map(str::to_owned));
        Ok(Self::Only(allowed))
    }
}

/// A test or check that did not run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Skip {
    pub(crate) name: String,
    /// What this machine lacks, such as `samba`.
    pub(crate) requirement: String,
    pub(crate) reason: String,
}

/// The results of a run so far.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) passed: usize,
    /// One description for each failed test or check.
    pub(crate) failed: Vec<String>,
    pub(crate) skipped: Vec<Skip>,
}

impl Report {
    pub(crate) fn fail(&mut self, description: String) {
        self.failed.push(description);
    }

    pub(crate) fn skip(&mut self, name: &str, requirement: &str, reason: &dyn Display) {
        self.skipped.push(Skip {
            name: name.to_owned(),
            requirement: requirement.to_owned(),
            reason: reason.to_string(),
        });
    }

    /// Counts the result of a check that later checks do not depend on.
    pub(crate) fn check(&mut self, name: &str, result: Result<(), TaskError>) {
        match result {
            Ok(()) => self.passed += 1,
            Err(error) => self.fail(format!("{name}: {error}")),
        }
    }

    /// Runs a check that later checks depend on. Its error is returned, so that the caller can abort the run.
    pub(crate) fn step(&mut self, title: &str, check: impl FnOnce() -> Result<(), TaskError>) -> Result<(), TaskError> {
        headline(title);
        check().map(|()| self.passed += 1)
    }

    /// Returns the tool for the check `name`. The check is skipped if the tool is missing, and fails if it is broken.
    pub(crate) fn require<T>(&mut self, name: &str, requirement: &str, setup: Result<T, TestkitError>) -> Option<T> {
        match setup {
            Ok(tool) => return Some(tool),
            Err(error) if error.is_unavailable() => self.skip(name, requirement, &error),
            Err(error) => self.fail(format!("{name}: {error}")),
        }
        None
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.skipped.extend(other.skipped);
    }

    pub(crate) fn counts(&self) -> String {
        format!("{} passed, {} failed, {} skipped", self.passed, self.failed.len(), self.skipped.len())
    }

    /// Turns the skips that the policy forbids into failures.
    fn enforce(&mut self, policy: &SkipPolicy) {
        let SkipPolicy::Only(allowed) = policy else { return };
        let forbidden = self.skipped.extract_if(.., |skip| !allowed.contains(&skip.requirement));
        self.failed.extend(forbidden.map(|Skip { name, requirement, reason }| {
            format!("{name}: needs {requirement}, which is not in {ALLOWED_SKIPS}: {reason}")
        }));
    }

    /// Lists the skips by reason, then the failures. The last line has the counts.
    fn summary(&self) -> String {
        let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for Skip { name, requirement, reason } in &self.skipped {
            by_reason.entry((requirement, reason)).or_default().push(name.as_str());
        }
        let mut text = String::new();
        for ((requirement, reason), names) in by_reason {
            let _ = writeln!(text, "skipped, needs {requirement}: {reason}\n    {}", names.join("\n    "));
        }
        for failure in &self.failed {
            let _ = writeln!(text, "FAILED {failure}");
        }
        text + &self.counts()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    fn succeeds_without(requirement: &str, options: &str) -> bool {
        let task = |report: &mut Report| {
            report.skip("a test", requirement, &"not installed");
            Ok(())
        };
        with_report(&arguments(options), task).is_ok()
    }

    #[test]
    fn ci_may_skip_only_what_is_listed() {
        assert!(succeeds_without("samba", ""));
        assert!(!succeeds_without("samba", "--ci"));
        assert!(succeeds_without("rustsec-database", "--ci"));
        assert!(succeeds_without("samba", "--ci --allow-skip samba"));
        assert!(!succeeds_without("samba", "--ci --allow-skip chromium"));
    }

    #[test]
    fn wrong_options_and_aborted_runs_fail() {
        for wrong in ["--c", "--ci --allow-skip"] {
            assert!(with_report(&arguments(wrong), |_| Ok(())).is_err(), "{wrong}");
        }
        assert!(with_report(&[], |_| Err(TaskError::Other("no disk space".to_owned()))).is_err());
    }

    #[test]
    fn a_missing_tool_is_a_skip_and_a_broken_tool_is_a_failure() {
        let missing = TestkitError::Missing { program: "samba".to_owned(), remedy: "apt-get".to_owned() };
        let broken = TestkitError::NotStarted { server: "RabbitMQ", seconds: 1, reason: "x".into(), log: "y".into() };
        let mut report = Report::default();
        assert_eq!(report.require::<()>("first", "samba", Err(missing)), None);
        assert_eq!(report.require::<()>("second", "rabbitmq-4", Err(broken)), None);
        report.check("third", Ok(()));
        report.check("fourth", Ok(()));
        let summary = report.summary();
        assert!(summary.contains("needs samba: ") && summary.contains("FAILED second: "), "{summary}");
        assert_eq!(summary.lines().last(), Some("2 passed, 1 failed, 1 skipped"));
        report.enforce(&SkipPolicy::Only(BTreeSet::new()));
        assert_eq!(report.counts(), "2 passed, 2 failed, 0 skipped");
    }
}
