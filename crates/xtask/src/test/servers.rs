//! The servers that all test binaries of a run share.

use std::thread;
use std::time::Duration;

use testkit::{PrivateBroker, PrivateDomain, ProtonBroker, Release, ScapyServer, SharedBroker, TestkitError};

use crate::command::{TaskError, joined};
use crate::progress::Progress;
use crate::report::Report;

/// A tool that whole test modules need. Without it they are not started.
#[derive(Clone)]
pub(super) struct MissingTool {
    pub(super) requirement: &'static str,
    /// Selects the tests that need it, by a part of their names.
    pub(super) filter: &'static str,
    pub(super) reason: String,
}

/// The servers stop when this is dropped.
pub(super) struct Servers {
    pub(super) rabbitmq3: PrivateBroker,
    pub(super) rabbitmq4: Result<PrivateBroker, MissingTool>,
    /// Each test starts its own Proton broker.
    pub(super) proton: Result<(), MissingTool>,
    /// Each test starts its own Scapy server.
    pub(super) scapy: Result<(), MissingTool>,
    /// Without it, the tests that need a domain record their own skips.
    pub(super) domain: Option<PrivateDomain>,
}

impl Servers {
    /// Starts the servers. One that is installed and does not start is reported as a failure.
    pub(super) fn start(report: &mut Report) -> Result<Self, TaskError> {
        let _progress = Progress::start("starting the shared servers");
        let (rabbitmq3, rabbitmq4, domain) = thread::scope(|threads| {
            let rabbitmq4 = threads.spawn(|| SharedBroker::start(Release::Newest));
            let domain = threads.spawn(PrivateDomain::running);
            (SharedBroker::start(Release::Packaged), joined(rabbitmq4), joined(domain))
        });
        let mut note = |requirement, filter, error: TestkitError| {
            if !error.is_unavailable() {
                report.fail(format!("starting {requirement}: {error}"));
            }
            MissingTool { requirement, filter, reason: error.to_string() }
        };
        Ok(Self {
            rabbitmq3: rabbitmq3?,
            rabbitmq4: rabbitmq4.map_err(|error| note("rabbitmq-4", "on_rabbitmq4::", error)),
            proton: ProtonBroker::install_if_missing().map_err(|error| note("qpid-proton", "on_proton::", error)),
            scapy: ScapyServer::install_if_missing().map_err(|error| note("scapy", "on_scapy::", error)),
            domain: domain.map_err(|error| note("samba", "", error)).ok(),
        })
    }

    /// No job's CPU time includes that of the shared brokers.
    pub(super) fn print_cpu_time(&self) -> Result<(), TaskError> {
        let brokers = self.rabbitmq4.iter().chain([&self.rabbitmq3]);
        let cpu: Duration = brokers.map(PrivateBroker::cpu_time).sum::<Result<_, _>>()?;
        println!("{:<28} CPU {} s", "the shared brokers", cpu.as_secs());
        Ok(())
    }
}
