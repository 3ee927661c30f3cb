//! Divides the test binaries into jobs, and orders the jobs.

use testkit::Release;

use super::build::TestBinary;
use super::scope::Scope;

/// The test binaries that need RabbitMQ, Qpid Proton or Samba.
pub(super) const NEED_SERVERS: [&str; 6] = ["e2e", "rabbitmq", "brokers", "management", "directory", "private_broker"];

/// The tests in other binaries that start a server: Prometheus, journald or rsyslog.
pub(super) const START_SERVERS: [&str; 2] = ["prometheus::", "alerting::"];

/// The slowest binaries start first, so that the run does not end with one of them running alone.
const SLOWEST: [&str; 7] = ["e2e", "rabbitmq", "bridge", "mqbridge-lib", "directory", "store", "brokers"];

/// The modules of `e2e` that depend on the broker's behaviour under load and faults. They also run on RabbitMQ 4.
const BROKER_FAULTS: [&str; 9] = [
    "chaos::",
    "swarm::",
    "full_disk::",
    "prefetch::",
    "relay::",
    "replies::",
    "round_trip::",
    "stalled_peers::",
    "crash_recovery::",
];

/// The module of `e2e` that compares the bridge's findings with what RabbitMQ does, and the versions that it runs on.
const MANAGEMENT: [&str; 1] = ["management::"];
const ALL_VERSIONS: [&str; 4] = [Release::Packaged.word(), "3.13", "4.1", Release::Newest.word()];

/// The tests that need RabbitMQ 4 whichever version the shared broker has.
const NEED_RABBITMQ_4: [&str; 3] = ["on_rabbitmq4", "chaos::cluster", "the_newest_release"];

/// The tests that only one job of a pair has. The cluster consists of RabbitMQ 4 nodes in every run, and the other cases
/// of `e2e` do not depend on the version.
const E2E_ONCE: [&str; 4] = ["chaos::cluster", "swarm::stalls", "swarm::backlogs", "swarm::takeovers"];
/// RabbitMQ 3.10 has no channel limit for a node.
const CONNECTOR_ON_4: [&str; 1] = ["limit_of_a_node"];

/// The tests that need Wine and MinGW, which are large.
const NEED_WINE: &str = "on_wine::";

const CORES_PER_HEAVY_JOB: usize = 2;

/// One run of a test binary.
pub(super) struct Job<'a> {
    pub(super) binary: &'a TestBinary,
    pub(super) name: String,
    /// Only tests whose names contain one of these run. If it is empty, all run.
    pub(super) only: &'static [&'static str],
    /// Tests whose names contain one of these do not run in this job.
    pub(super) except: Vec<&'static str>,
    /// Whether the shared broker is RabbitMQ 4 with quorum queues, instead of the packaged RabbitMQ 3.
    pub(super) on_rabbitmq4: bool,
    /// The version of the brokers that its tests start, as in [`Release::VARIABLE`].
    pub(super) version: &'static str,
    /// Whether its tests keep the cores busy with brokers and clusters of their own.
    pub(super) is_heavy: bool,
    /// Set if a second job has the same tests on the other version of RabbitMQ, and each runs only every second one.
    half: Option<Half>,
}

#[derive(Clone, Copy)]
struct Half {
    /// Whether the job begins with the first test or the second.
    is_first: bool,
    /// The tests that the other job does not have.
    unpaired: &'static [&'static str],
}

/// How the tests that depend on the broker are assigned to its versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Versions {
    /// Each test runs on all of its versions.
    All,
    /// Each test runs on one, which changes with `turn`. Turn 0 needs only the packaged version in a default run.
    Alternating { turn: usize },
}

impl Job<'_> {
    /// Returns the tests to run, from those that match the job's filters.
    pub(super) fn select(&self, mut tests: Vec<String>) -> Vec<String> {
        if let Some(Half { is_first, unpaired }) = self.half {
            let mut is_next = is_first;
            tests.retain(|test| {
                unpaired.iter().any(|filter| test.contains(filter)) || {
                    is_next = !is_next;
                    !is_next
                }
            });
        }
        tests
    }
}

/// Hands out jobs in their order, but only as many heavy ones at once as the machine can carry.
pub(super) struct Schedule<'a> {
    waiting: Vec<Job<'a>>,
    free_heavy_slots: usize,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(jobs: Vec<Job<'a>>, cores: usize) -> Self {
        Self { waiting: jobs, free_heavy_slots: (cores / CORES_PER_HEAVY_JOB).max(1) }
    }

    /// Returns the next job for a worker that has `finished` its last one. After `None` the worker may end: the heavy
    /// jobs that are left go to the workers that run one now.
    pub(super) fn next(&mut self, finished: Option<&Job<'_>>) -> Option<Job<'a>> {
        self.free_heavy_slots += usize::from(finished.is_some_and(|job| job.is_heavy));
        let index = self.waiting.iter().position(|job| !job.is_heavy || self.free_heavy_slots > 0)?;
        let job = self.waiting.remove(index);
        self.free_heavy_slots -= usize::from(job.is_heavy);
        Some(job)
    }
}

/// Returns the jobs of a run, in the order in which they start.
pub(super) fn jobs(binaries: &[TestBinary], scope: Scope, versions: Versions) -> Vec<Job<'_>> {
    let versions = if scope < Scope::Ci { Versions::Alternating { turn: 0 } } else { versions };
    let mut jobs: Vec<_> = binaries.iter().flat_map(|binary| jobs_of(binary, versions)).collect();
    if scope == Scope::Quick {
        jobs.retain(|job| !NEED_SERVERS.contains(&job.binary.name.as_str()));
        for job in &mut jobs {
            job.except.extend(START_SERVERS);
        }
    }
    if scope < Scope::Ci {
        jobs.retain(|job| !job.on_rabbitmq4);
        for job in &mut jobs {
            job.except.extend(NEED_RABBITMQ_4);
            job.except.push(NEED_WINE);
            job.half = None;
        }
    }
    let rank = |job: &Job<'_>| SLOWEST.iter().position(|name| *name == job.binary.name).unwrap_or(SLOWEST.len());
    // Heavy jobs may have to run one after the other, so they start first.
    jobs.sort_by_key(|job| (!job.is_heavy, rank(job)));
    jobs
}

fn jobs_of(binary: &TestBinary, versions: Versions) -> Vec<Job<'_>> {
    let job = |suffix: &str, only: &'static [&'static str], except: &'static [&'static str]| Job {
        binary,
        name: format!("{}{suffix}", binary.name),
        only,
        except: except.to_vec(),
        on_rabbitmq4: false,
        version: Release::Packaged.word(),
        is_heavy: false,
        half: None,
    };
    let half = |is_first: bool, unpaired| match versions {
        Versions::All => None,
        Versions::Alternating { turn } => Some(Half { is_first: is_first == (turn % 2 == 0), unpaired }),
    };
    let on_4 = |suffix: &str, only, except| Job {
        on_rabbitmq4: true,
        version: Release::Newest.word(),
        ..job(suffix, only, except)
    };
    match binary.name.as_str() {
        "rabbitmq" => vec![
            Job { half: half(true, &CONNECTOR_ON_4), ..on_4("-on-4", &[], &[]) },
            Job { half: half(false, &CONNECTOR_ON_4), ..job("", &[], &CONNECTOR_ON_4) },
        ],
        "management" => vec![job("", &[], &[]), on_4("-on-4", &["rabbitmq::"], &[])],
        "e2e" => {
            let mut jobs = vec![
                Job { except: [&BROKER_FAULTS[..], &MANAGEMENT].concat(), ..job("", &[], &[]) },
                Job { is_heavy: true, half: half(true, &E2E_ONCE), ..job("-faults", &BROKER_FAULTS, &[]) },
                Job { is_heavy: true, half: half(false, &E2E_ONCE), ..on_4("-faults-on-4", &BROKER_FAULTS, &E2E_ONCE) },
            ];
            let chosen = match versions {
                Versions::All => &ALL_VERSIONS[..],
                Versions::Alternating { turn } => &ALL_VERSIONS[turn / 2 % ALL_VERSIONS.len()..][..1],
            };
            let name = |version: &str| format!("-management-{}", version.replace('.', "-"));
            jobs.extend(chosen.iter().map(|version| Job {
                is_heavy: true,
                version,
                ..job(&name(version), &MANAGEMENT, &[])
            }));
            jobs
        }
        "bridge" => vec![job("", &[], &["to_msmq::"]), job("-to-msmq", &["to_msmq::"], &[])],
        _ => vec![job("", &[], &[])],
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::command::root;

    fn binaries(names: &[&str]) -> Vec<TestBinary> {
        let binary = |name: &&str| TestBinary { name: (*name).to_owned(), path: PathBuf::new(), directory: root() };
        names.iter().map(binary).collect()
    }

    #[test]
    fn the_modules_that_run_on_rabbitmq_4_exist() {
        for name in BROKER_FAULTS {
            let file = root().join("tests/e2e").join(name.trim_end_matches("::")).with_extension("rs");
            assert!(file.is_file(), "{}", file.display());
        }
    }

    #[test]
    fn with_ci_every_test_is_in_a_job() {
        let binaries = binaries(&["new_binary", "bridge", "e2e", "rabbitmq"]);
        let jobs = jobs(&binaries, Scope::Ci, Versions::All);
        for binary in &binaries {
            let own: Vec<_> = jobs.iter().filter(|job| job.binary.name == binary.name).collect();
            for test in own.iter().flat_map(|job| &job.except).chain(&["any_other"]) {
                let matches = |filters: &[&str]| filters.iter().any(|filter| test.contains(filter));
                let runs = |job: &&Job<'_>| (job.only.is_empty() || matches(job.only)) && !matches(&job.except);
                assert!(own.iter().any(runs), "{}: {test}", binary.name);
            }
        }
    }

    #[test]
    fn alternating_versions_run_every_test_once_and_a_swap_changes_its_version() {
        let binaries = binaries(&["e2e"]);
        let tests = ["chaos::a", "chaos::cluster::b", "relay::c", "swarm::d", "swarm::stalls::e"];
        let selected = |versions| {
            let jobs = jobs(&binaries, Scope::Ci, versions);
            [&jobs[0], &jobs[1]].map(|job| {
                let listed = tests.iter().filter(|test| !job.except.iter().any(|filter| test.contains(filter)));
                job.select(listed.map(ToString::to_string).collect()).join(" ")
            })
        };
        assert_eq!(
            selected(Versions::Alternating { turn: 0 }),
            ["chaos::a chaos::cluster::b swarm::d swarm::stalls::e", "relay::c"]
        );
        assert_eq!(
            selected(Versions::Alternating { turn: 1 }),
            ["chaos::cluster::b relay::c swarm::stalls::e", "chaos::a swarm::d"]
        );
        assert_eq!(selected(Versions::All), [tests.join(" "), "chaos::a relay::c swarm::d".to_owned()]);
    }

    #[test]
    fn the_turns_cover_every_version_for_the_management_api() {
        let binaries = binaries(&["e2e"]);
        let chosen = |versions| {
            let jobs = jobs(&binaries, Scope::Ci, versions);
            jobs.iter().filter(|job| job.only == MANAGEMENT).map(|job| job.version).collect::<Vec<_>>()
        };
        assert_eq!([0, 3, 4, 15].map(|turn| chosen(Versions::Alternating { turn })).concat(), ALL_VERSIONS);
        assert_eq!(chosen(Versions::All), ALL_VERSIONS);
    }

    #[test]
    fn heavy_jobs_run_one_after_the_other_on_two_cores() {
        let binaries = binaries(&["store", "e2e"]);
        let mut schedule = Schedule::new(jobs(&binaries, Scope::Ci, Versions::All), 2);
        let running = [(); 3].map(|()| schedule.next(None).unwrap());
        assert_eq!(running.each_ref().map(|job| job.name.as_str()), ["e2e-faults", "e2e", "store"]);
        assert!(schedule.next(Some(&running[1])).is_none());
        assert_eq!(schedule.next(Some(&running[0])).unwrap().name, "e2e-faults-on-4");

        let mut schedule = Schedule::new(jobs(&binaries, Scope::Ci, Versions::All), 4);
        assert!((0..2).all(|_| schedule.next(None).unwrap().is_heavy));
    }

    #[test]
    fn a_default_run_uses_one_version_of_rabbitmq() {
        let binaries = binaries(&["brokers", "e2e", "rabbitmq"]);
        let jobs = jobs(&binaries, Scope::Default, Versions::Alternating { turn: 7 });
        let names: Vec<_> = jobs.iter().map(|job| job.name.as_str()).collect();
        assert_eq!(names, ["e2e-faults", "e2e-management-packaged", "e2e", "rabbitmq", "brokers"]);
        assert!(jobs.iter().all(|job| !job.on_rabbitmq4 && job.except.contains(&"on_rabbitmq4")));
        assert!(jobs.iter().all(|job| job.half.is_none()));
    }

    #[test]
    fn a_quick_run_starts_no_server_and_includes_new_binaries() {
        let binaries = binaries(&["new_binary", "e2e", "store"]);
        assert_eq!(
            jobs(&binaries, Scope::Quick, Versions::All).iter().map(|job| job.name.as_str()).collect::<Vec<_>>(),
            ["store", "new_binary"]
        );
    }
}
