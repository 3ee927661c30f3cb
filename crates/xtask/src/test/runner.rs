//! Runs test jobs in parallel. The output of each goes to a file in `target/test-logs`.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{IsTerminal, stderr};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;

use testkit::{PrivateBroker, Release, SKIP_FILE_VARIABLE, SharedBroker, SharedDomain};

use super::output;
use super::plan::{Job, Schedule};
use super::servers::{MissingTool, Servers};
use crate::command::{TaskError, clock, command_line, file_error, joined, read, spawn_error, target};
use crate::report::Report;

/// Most tests wait for a timer or a server, so one job at a time would leave even two cores idle.
const PARALLEL_JOBS: usize = 3;
/// For the same reason, each job runs at least this many tests at once.
const MIN_TEST_THREADS: usize = 5;
/// The minimum for a heavy job, in which one test can run three brokers and three bridges.
const MIN_HEAVY_TEST_THREADS: usize = 3;
/// In an unattended run, a job that hangs is killed with its child processes after this time.
const JOB_TIMEOUT_SECONDS: &str = "1800";

pub(super) struct Runner {
    logs: PathBuf,
    cores: usize,
    environment: Vec<(&'static str, OsString)>,
    missing_tools: Vec<MissingTool>,
    /// The URI of the shared RabbitMQ 4; `None` if this run has none.
    rabbitmq4: Option<Result<String, MissingTool>>,
}

impl Runner {
    pub(super) fn new() -> Result<Self, TaskError> {
        let logs = target().join("test-logs");
        fs::create_dir_all(&logs).map_err(file_error(&logs))?;
        let cores = thread::available_parallelism().map_or(1, usize::from);
        Ok(Self { logs, cores, environment: Vec::new(), missing_tools: Vec::new(), rabbitmq4: None })
    }

    pub(super) fn set_variable(&mut self, name: &'static str, value: impl AsRef<OsStr>) {
        self.environment.push((name, value.as_ref().to_owned()));
    }

    pub(super) fn use_servers(&mut self, servers: &Servers) {
        self.set_variable(SharedBroker::VARIABLE, servers.rabbitmq3.uri());
        if let Some(domain) = &servers.domain {
            self.set_variable(SharedDomain::VARIABLE, domain.domain().directory());
        }
        let uri = |started: &Result<PrivateBroker, MissingTool>| {
            started.as_ref().map(PrivateBroker::uri).map_err(Clone::clone)
        };
        let rabbitmq4 = servers.rabbitmq4.as_ref().map(uri);
        match &rabbitmq4 {
            Some(Ok(uri)) => self.set_variable(SharedBroker::NEWEST_VARIABLE, uri),
            Some(Err(tool)) => self.missing_tools.push(tool.clone()),
            None => {}
        }
        self.missing_tools.extend(servers.proton.clone().err());
        self.missing_tools.extend(servers.scapy.clone().err());
        self.rabbitmq4 = rabbitmq4;
    }

    /// Starts the jobs in the given order, and prints one line for each as it ends.
    pub(super) fn run(&self, jobs: Vec<Job<'_>>) -> Report {
        let schedule = Mutex::new(Schedule::new(jobs, self.cores));
        let work = || {
            let (mut reports, mut finished) = (Vec::new(), None);
            loop {
                let next = schedule.lock().unwrap_or_else(PoisonError::into_inner).next(finished.as_ref());
                let Some(job) = next else { return reports };
                reports.push(self.run_job(&job));
                finished = Some(job);
            }
        };
        let mut total = Report::default();
        thread::scope(|scope| {
            let workers: Vec<_> = (0..PARALLEL_JOBS).map(|_| scope.spawn(work)).collect();
            workers.into_iter().flat_map(joined).for_each(|report| total.merge(report));
        });
        total
    }

    fn run_job(&self, job: &Job<'_>) -> Report {
        let started = clock();
        let mut report = Report::default();
        if let Err(error) = self.try_job(job, &mut report) {
            report.fail(format!("{}: {error}", job.name));
        }
        println!("{:<24} {} ({:.0} s)", job.name, report.counts(), started.elapsed().as_secs_f64());
        report
    }

    fn try_job(&self, job: &Job<'_>, report: &mut Report) -> Result<(), TaskError> {
        let mut command = self.command(job);
        let mut missing_tools = self.missing_tools.clone();
        match self.rabbitmq4.as_ref().filter(|_| job.version != Release::Packaged.word()) {
            Some(Ok(uri)) if job.on_rabbitmq4 => _ = command.env(SharedBroker::VARIABLE, uri),
            // The other versions come from the same source. The empty filter matches every test.
            Some(Err(tool)) => missing_tools.push(MissingTool { filter: "", ..tool.clone() }),
            _ => {}
        }
        let tests = self.list(job)?;
        if tests.is_empty() && !job.only.is_empty() {
            return Err(TaskError::Other(format!("no test matches {:?}", job.only)));
        }
        let mut runnable = Vec::new();
        for test in job.select(tests) {
            match missing_tools.iter().find(|tool| test.contains(tool.filter)) {
                Some(tool) => report.skip(&format!("{} {test}", job.name), tool.requirement, &tool.reason),
                None => runnable.push(test),
            }
        }
        if runnable.is_empty() {
            return Ok(());
        }
        command.arg("--exact").args(runnable);

        let [log, skips] = ["log", "skips"].map(|extension| self.logs.join(&job.name).with_extension(extension));
        File::create(&skips).map_err(file_error(&skips))?;
        let file = File::create(&log).map_err(file_error(&log))?;
        command.env(SKIP_FILE_VARIABLE, &skips).stdout(file.try_clone().map_err(file_error(&log))?).stderr(file);
        let status = command.status().map_err(|source| spawn_error(&command, source))?;
        let text = String::from_utf8_lossy(&fs::read(&log).map_err(file_error(&log))?).into_owned();
        report.merge(output::parse(&job.name, &text, &read(&skips)?, status.success()));
        if !report.failed.is_empty() {
            println!("\n{} ended with {status}; from {}:\n{}\n", job.name, log.display(), output::excerpt(&text));
        }
        Ok(())
    }

    /// Returns the names of the tests that match the job's filters.
    fn list(&self, job: &Job<'_>) -> Result<Vec<String>, TaskError> {
        let mut command = self.command(job);
        command.args(job.only).args(job.except.iter().flat_map(|filter| ["--skip", filter]));
        let output = command.arg("--list").output().map_err(|source| spawn_error(&command, source))?;
        if !output.status.success() {
            return Err(TaskError::Command { line: command_line(&command), code: output.status.code() });
        }
        let text = String::from_utf8_lossy(&output.stdout);
        Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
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
        if std::env::var_os("RUST_TEST_THREADS").is_none() {
            let threads = self.cores.max(if job.is_heavy { MIN_HEAVY_TEST_THREADS } else { MIN_TEST_THREADS });
            command.env("RUST_TEST_THREADS", threads.to_string());
        }
        command.envs(self.environment.iter().cloned()).env(Release::VARIABLE, job.version);
        command.current_dir(&job.binary.directory).stdin(Stdio::null());
        command
    }
}
