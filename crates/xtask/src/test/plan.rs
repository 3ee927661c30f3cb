//! Divides the test binaries into jobs, and fixes the version of RabbitMQ for each. Cargo's manifests decide which
//! binaries a run has.

use testkit::Release;

use super::build::TestBinary;
use super::scope::Scope;

/// The only target of plain `cargo test` that starts a server.
pub(super) const MAIN_PATHS: &str = "main_paths";

const OLDEST: &str = Release::Packaged.word();
const NEWEST: &str = Release::Newest.word();
pub(super) const VERSIONS_IN_BETWEEN: [&str; 2] = ["3.13", "4.1"];

/// The slowest binaries start first, so that the run does not end with one of them running alone.
const SLOWEST: [&str; 10] = [
    "e2e",
    "rabbitmq",
    "brokers",
    "mqbridge-lib",
    "domain",
    "system_tools",
    MAIN_PATHS,
    "operator",
    "logging",
    "security",
];

/// The modules of `e2e` that depend on the broker's behaviour under load and faults.
const BROKER_FAULTS: [&str; 6] =
    ["full_disk::", "prefetch::", "relay::", "replies::", "stalled_peers::", "swarm::sharing"];
/// The module that compares the bridge's findings with what RabbitMQ does.
const MANAGEMENT: [&str; 1] = ["management::"];
const CLUSTER: [&str; 1] = ["chaos::"];
const SWARM: [&str; 1] = ["swarm::every_promise"];
/// Fixed cases in the swarm's world, which do not depend on the version.
const SWARM_CASES: [&str; 6] =
    ["swarm::stalls", "swarm::returns", "swarm::bad_network", "swarm::planted", "swarm::backlogs", "swarm::takeovers"];

/// RabbitMQ 3.10 has no channel limit for a node.
const CONNECTOR_ONLY_ON_4: &str = "limit_of_a_node";

/// How much of the machine a job's tests need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Load {
    /// They judge progress by the clock, so nothing runs beside them.
    Alone,
    /// They keep the cores busy with brokers and clusters of their own.
    Heavy,
    /// They wait for timers and peers most of the time.
    Light,
    /// They compute most of the time.
    Normal,
}

/// One run of a test binary.
#[derive(Clone)]
pub(super) struct Job<'a> {
    pub(super) binary: &'a TestBinary,
    pub(super) name: String,
    /// The version of its brokers, as in [`Release::VARIABLE`]. With `None`, the caller's environment decides.
    pub(super) version: Option<&'static str>,
    pub(super) load: Load,
    /// It has only the tests whose names contain one of these.
    only: &'static [&'static str],
    except: Vec<&'static str>,
}

impl<'a> Job<'a> {
    pub(super) fn has(&self, test: &str) -> bool {
        let matches = |filters: &[&str]| filters.iter().any(|filter| test.contains(filter));
        matches(self.only) && !matches(&self.except)
    }

    fn whole(binary: &'a TestBinary, version: Option<&'static str>) -> Self {
        Self { binary, name: binary.name.clone(), version, load: Load::Normal, only: &[""], except: Vec::new() }
    }

    /// Moves some of this job's tests to a new one.
    fn split_off(&mut self, name: &str, only: &'static [&'static str], load: Load) -> Self {
        let part = Self { name: format!("{}-{name}", self.name), only, load, ..self.clone() };
        self.except.extend(only);
        part
    }

    fn on(&self, version: &'static str) -> Self {
        Self { name: format!("{}-{version}", self.name), version: Some(version), ..self.clone() }
    }
}

/// Returns the jobs of a run, in the order in which they start.
pub(super) fn jobs(binaries: &[TestBinary], scope: Scope) -> Vec<Job<'_>> {
    let mut jobs: Vec<_> = binaries.iter().flat_map(|binary| jobs_of(binary, scope)).collect();
    let rank = |job: &Job<'_>| SLOWEST.iter().position(|name| *name == job.binary.name).unwrap_or(SLOWEST.len());
    jobs.sort_by_key(|job| (job.load, rank(job)));
    jobs
}

/// What depends on the broker's version runs on the newest, and with `--full` also on the oldest. The rest runs on
/// the oldest.
fn jobs_of(binary: &TestBinary, scope: Scope) -> Vec<Job<'_>> {
    let mut whole = Job::whole(binary, (scope >= Scope::Ci).then_some(OLDEST));
    match (binary.name.as_str(), scope) {
        (MAIN_PATHS, Scope::Quick) => Vec::new(),
        (MAIN_PATHS | "management", Scope::Ci | Scope::Full) => vec![whole.on(NEWEST), whole.on(OLDEST)],
        ("rabbitmq", Scope::Full) => {
            vec![whole.on(NEWEST), Job { except: vec![CONNECTOR_ONLY_ON_4], ..whole.on(OLDEST) }]
        }
        ("rabbitmq", _) => vec![whole.on(NEWEST)],
        ("bridge", _) => vec![Job { load: Load::Light, ..whole }],
        ("e2e", _) => {
            let swarm = whole.split_off("swarm", &SWARM, Load::Alone);
            let cases = whole.split_off("swarm-cases", &SWARM_CASES, Load::Heavy);
            let cluster = whole.split_off("cluster", &CLUSTER, Load::Heavy);
            let faults = whole.split_off("faults", &BROKER_FAULTS, Load::Heavy);
            let management = whole.split_off("management", &MANAGEMENT, Load::Heavy);
            let mut jobs = vec![Job { load: Load::Light, ..whole }, cases, cluster];
            jobs.extend([&swarm, &faults, &management].map(|job| job.on(NEWEST)));
            if scope == Scope::Full {
                jobs.extend([&swarm, &faults, &management].map(|job| job.on(OLDEST)));
                jobs.extend(VERSIONS_IN_BETWEEN.map(|version| management.on(version)));
            }
            jobs
        }
        _ => vec![whole],
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::command::root;

    /// Returns the version and the load of each job that has the test.
    fn runs(binary: &str, test: &str, scope: Scope) -> Vec<(Option<&'static str>, Load)> {
        let binaries = [TestBinary { name: binary.to_owned(), path: PathBuf::new(), directory: root() }];
        jobs(&binaries, scope).iter().filter(|job| job.has(test)).map(|job| (job.version, job.load)).collect()
    }

    fn versions(binary: &str, test: &str, scope: Scope) -> Vec<&'static str> {
        runs(binary, test, scope).into_iter().map(|(version, _)| version.unwrap()).collect()
    }

    #[test]
    fn the_modules_that_run_on_rabbitmq_4_exist() {
        for name in BROKER_FAULTS {
            let file = root().join("tests/e2e").join(name.trim_end_matches("::").replace("::", "/"));
            assert!(file.with_extension("rs").is_file(), "{name}");
        }
    }

    #[test]
    fn with_ci_every_test_is_in_a_job() {
        let others = [CONNECTOR_ONLY_ON_4, "swarm::new", "management::relay::a", "any_other"];
        for test in [&BROKER_FAULTS[..], &MANAGEMENT, &CLUSTER, &SWARM, &SWARM_CASES, &others].concat() {
            for binary in ["new_binary", "e2e", "rabbitmq"] {
                assert_eq!(runs(binary, test, Scope::Ci).len(), 1, "{binary} {test}");
            }
        }
    }

    #[test]
    fn the_name_of_a_test_fixes_its_versions() {
        assert_eq!(versions("e2e", "backup::a", Scope::Full), [OLDEST]);
        assert_eq!(versions("e2e", "relay::a", Scope::Ci), [NEWEST]);
        assert_eq!(versions("e2e", "relay::a", Scope::Full), [NEWEST, OLDEST]);
        assert_eq!(versions("e2e", "management::a", Scope::Full), [NEWEST, OLDEST, "3.13", "4.1"]);
        assert_eq!(versions("rabbitmq", CONNECTOR_ONLY_ON_4, Scope::Full), [NEWEST]);
        assert_eq!(versions(MAIN_PATHS, "a", Scope::Ci), [NEWEST, OLDEST]);
    }

    #[test]
    fn the_swarm_runs_alone() {
        assert_eq!(runs("e2e", "swarm::every_promise_holds", Scope::Ci), [(Some(NEWEST), Load::Alone)]);
    }

    #[test]
    fn a_default_run_uses_one_version_of_rabbitmq() {
        assert_eq!(runs(MAIN_PATHS, "a", Scope::Default), [(None, Load::Normal)]);
    }

    #[test]
    fn a_quick_run_starts_no_server_and_includes_new_binaries() {
        assert_eq!(runs(MAIN_PATHS, "a", Scope::Quick), []);
        assert_eq!(runs("new_binary", "a", Scope::Quick).len(), 1);
    }
}
