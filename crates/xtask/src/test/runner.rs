//! Runs test jobs in parallel. The output of each goes to a file in `target/test-logs`.

use std::ffi::{OsStr, OsString};
use std::io::{IsTerminal, stderr};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use testkit::{Release, SKIP_FILE_VARIABLE, SharedBroker, SharedDomain};

use super::plan::Job;
use super::servers::{MissingTool, Servers};
use super::{output, schedule};
use crate::command::{self, TaskError, joined};
use crate::progress::Progress;
use crate::report::Report;
use crate::step::Log;
use crate::usage;

/// In an unattended run, a job that hangs is killed with its child processes after this time.
const JOB_TIMEOUT_SECONDS: &str = "2700";
/// `RUST_TEST_THREADS` in `.cargo/config.toml`. Any other value is the caller's choice, and applies to each job.
const THREADS_OF_PLAIN_CARGO: &str = "6";
/// The tests of a job share one limit of open files, which is often 1,024.
const MAX_THREADS: usize = 16;
const POLL: Duration = Duration::from_millis(100);

pub(super) struct Runner {
    cores: usize,
    environment: Vec<(&'static str, OsString)>,
    missing_tools: Vec<MissingTool>,
    /// The URI of the shared RabbitMQ 4; `None` if this run has none.
    rabbitmq4: Option<Result<String, MissingTool>>,
}

/// A job with those of its tests that this machine can run.
struct Batch<'a> {
    job: Job<'a>,
    tests: Vec<String>,
    ended: AtomicUsize,
}

impl Runner {
    pub(super) fn new() -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Self { cores, environment: Vec::new(), missing_tools: Vec::new(), rabbitmq4: None }
    }

    pub(super) fn set_variable(&mut self, name: &'static str, value: impl AsRef<OsStr>) {
        self.environment.push((name, value.as_ref().to_owned()));
    }

    pub(super) fn use_servers(&mut self, servers: &Servers) {
        self.set_variable(SharedBroker::VARIABLE, servers.rabbitmq3.uri());
        if let Some(domain) = &servers.domain {
            self.set_variable(SharedDomain::VARIABLE, domain.domain().directory());
        }
        let rabbitmq4 = servers.rabbitmq4.as_ref().map(testkit::PrivateBroker::uri).map_err(Clone::clone);
        match &rabbitmq4 {
            Ok(uri) => self.set_variable(SharedBroker::NEWEST_VARIABLE, uri),
            Err(tool) => self.missing_tools.push(tool.clone()),
        }
        self.missing_tools.extend(servers.proton.clone().err());
        self.missing_tools.extend(servers.scapy.clone().err());
        self.rabbitmq4 = Some(rabbitmq4);
    }

    /// Starts the jobs in the given order, as the schedule permits, and prints one line for each as it ends.
    pub(super) fn run(&self, jobs: Vec<Job<'_>>, report: &mut Report) -> Result<(), TaskError> {
        let batches = jobs.into_iter().map(|job| self.batch(job, report)).collect::<Result<Vec<_>, _>>()?;
        let total = batches.iter().map(|batch| batch.tests.len()).sum();
        let mut waiting: Vec<_> = batches.iter().filter(|batch| !batch.tests.is_empty()).collect();
        let progress = Progress::start("tests");
        thread::scope(|scope| {
            let mut running: Vec<(&Job<'_>, ScopedJoinHandle<'_, _>)> = Vec::new();
            while !waiting.is_empty() || !running.is_empty() {
                let loads: Vec<_> = running.iter().map(|(job, _)| job.load).collect();
                if let Some(next) = waiting.iter().position(|it| schedule::may_start(it.job.load, &loads, self.cores)) {
                    let batch = waiting.remove(next);
                    running.push((&batch.job, scope.spawn(|| self.run_batch(batch, &progress))));
                }
                let ended = batches.iter().map(|batch| batch.ended.load(Ordering::Relaxed)).sum();
                let names: Vec<_> = running.iter().map(|(job, _)| job.name.as_str()).collect();
                progress.set(ended, total, &names.join(", "));
                thread::sleep(POLL);
                for (job, worker) in running.extract_if(.., |(_, worker)| worker.is_finished()) {
                    match joined(worker) {
                        Ok(results) => report.merge(results),
                        Err(error) => report.fail(format!("{}: {error}", job.name)),
                    }
                }
            }
        });
        Ok(())
    }

    /// Lists the tests of a job, and reports those that lack a tool as skipped.
    fn batch<'a>(&self, job: Job<'a>, report: &mut Report) -> Result<Batch<'a>, TaskError> {
        let listing = command::output(self.command(&job).arg("--list"))?;
        let all: Vec<_> = listing.lines().filter_map(|line| line.strip_suffix(": test")).collect();
        if !all.is_empty() && !all.iter().any(|test| job.has(test)) {
            report.fail(format!("{}: no test matches the job's filters", job.name));
        }
        let mut tests = Vec::new();
        for test in all.into_iter().filter(|test| job.has(test)) {
            match self.missing_tool(&job, test) {
                Some(tool) => report.skip(&format!("{} {test}", job.name), tool.requirement, &tool.reason),
                None => tests.push(test.to_owned()),
            }
        }
        Ok(Batch { job, tests, ended: AtomicUsize::new(0) })
    }

    fn missing_tool(&self, job: &Job<'_>, test: &str) -> Option<&MissingTool> {
        match &self.rabbitmq4 {
            // All versions but the packaged one come from the same source.
            Some(Err(tool)) if job.version != Some(Release::Packaged.word()) => Some(tool),
            _ => self.missing_tools.iter().find(|tool| test.contains(tool.filter)),
        }
    }

    fn run_batch(&self, batch: &Batch<'_>, progress: &Progress) -> Result<Report, TaskError> {
        let Batch { job, tests, ended } = batch;
        let log = Log::create(&job.name, "log")?;
        let skips = Log::create(&job.name, "skips")?;
        let mut command = self.command(job);
        command.arg("--exact").args(tests).env(SKIP_FILE_VARIABLE, &skips.path);
        let (status, usage) = usage::measure(command.stdout(log.writer()?).stderr(log.writer()?), || {
            ended.store(log.text().map_or(0, |text| output::count_ended(&text)), Ordering::Relaxed);
        })?;
        ended.store(tests.len(), Ordering::Relaxed);
        let text = log.text()?;
        let report = output::parse(&job.name, &text, &skips.text()?, status.success());
        if !report.failed.is_empty() {
            let excerpt = output::excerpt(&text);
            progress.print(&format!("\n{} ended with {status}; from {}:\n{excerpt}\n", job.name, log.path.display()));
        }
        progress.print(&format!("{:<28} {} ({usage})", job.name, report.counts()));
        Ok(report)
    }

    fn command(&self, job: &Job<'_>) -> Command {
        // `timeout` starts a new process group, which Ctrl-C at a terminal would not reach.
        let mut command = if stderr().is_terminal() {
            Command::new(&job.binary.path)
        } else {
            let mut timeout = Command::new("timeout");
            timeout.args(["--kill-after=10", JOB_TIMEOUT_SECONDS]).arg(&job.binary.path);
            timeout
        };
        if !std::env::var("RUST_TEST_THREADS").is_ok_and(|threads| threads != THREADS_OF_PLAIN_CARGO) {
            let threads = MAX_THREADS.min(self.cores * schedule::tests_per_core(job.load));
            command.env("RUST_TEST_THREADS", threads.to_string());
        }
        command.envs(self.environment.iter().cloned()).envs(job.version.map(|version| (Release::VARIABLE, version)));
        if let Some(Ok(uri)) = &self.rabbitmq4
            && job.version == Some(Release::Newest.word())
        {
            command.env(SharedBroker::VARIABLE, uri);
        }
        command.current_dir(&job.binary.directory).stdin(Stdio::null());
        command
    }
}
