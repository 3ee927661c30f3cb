//! Installs what the demo and the tests need, before anything large is compiled.

use std::process::Command;
use std::thread;

use testkit::{
    Browser, Mono, NetworkNamespace, PrivateBroker, PrivateDomain, PrivatePrometheus, ProtonBroker, Release,
    ScapyServer, TestkitError, Wine,
};

use crate::command::{self, TaskError, clock, file_error, headline, joined};
use crate::progress::Progress;
use crate::python;

/// The name of a requirement, and the function that installs it if it is missing.
type Tool = (&'static str, fn() -> Result<(), TestkitError>);

const FROM_DEBIAN: [Tool; 13] = [
    ("jq", testkit::install_jq_if_missing),
    ("cppcheck", testkit::install_cppcheck_if_missing),
    ("journald", testkit::install_journald_if_missing),
    ("rsyslog", testkit::install_rsyslog_if_missing),
    ("mandoc", testkit::install_manual_judges_if_missing),
    ("valgrind", testkit::install_valgrind_if_missing),
    ("network-namespaces", || NetworkNamespace::new().map(drop)),
    ("prometheus", PrivatePrometheus::install_if_missing),
    ("qpid-proton", ProtonBroker::install_if_missing),
    ("samba", PrivateDomain::install_if_missing),
    ("chromium", Browser::install_if_missing),
    ("wine", || Wine::installed().map(drop)),
    ("scapy", ScapyServer::install_if_missing),
];

const FROM_CONDA_FORGE: [Tool; 6] = [
    ("rabbitmq-4", || Release::Newest.install_if_missing()),
    ("mono", || Mono::installed().map(drop)),
    ("powershell", || testkit::powershell().map(drop)),
    ("dotnet", || testkit::dotnet().map(drop)),
    ("actionlint", || testkit::actionlint().map(drop)),
    ("node", || testkit::node_with_amqplib().map(drop)),
];

/// Provides RabbitMQ, which is all that the demo and the default tests need.
pub(crate) fn rabbitmq() -> Result<(), TaskError> {
    headline("looking for RabbitMQ; if it is missing, it is downloaded for this clone alone");
    let _progress = Progress::start("RabbitMQ");
    Ok(PrivateBroker::install_if_missing()?)
}

/// `cargo xtask tools`: installs the tools of `test --ci`. What needs one that stays missing is skipped later.
pub(crate) fn all() -> Result<(), TaskError> {
    rabbitmq()?;
    headline("installing missing tools");
    let progress = Progress::start("installing");
    // These tests need it even if the environment has selected another release.
    Release::Packaged.install_if_missing()?;
    let install = |tools: &[Tool]| -> Result<(), TestkitError> {
        for (name, install) in tools {
            let started = clock();
            match install() {
                Ok(()) => progress.print(&format!("{name:<28} ready ({} s)", started.elapsed().as_secs())),
                Err(error) if error.is_unavailable() => progress.print(&format!("{name:<28} MISSING: {error}")),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let conda = scope.spawn(|| install(&FROM_CONDA_FORGE));
        install(&FROM_DEBIAN).and(joined(conda))
    })?;
    drop(progress);
    if let Err(error) = python::linters() {
        println!("{:<28} MISSING: {error}", "ruff and mypy");
    }
    python::with_test_packages().map(drop)
}

/// Installs another version of RabbitMQ. That takes a child process, because only the environment can select it.
pub(crate) fn rabbitmq_version(version: &str) -> Result<(), TaskError> {
    let xtask = std::env::current_exe().map_err(file_error("xtask".as_ref()))?;
    command::run(Command::new(xtask).args(["tools", "--rabbitmq"]).env(Release::VARIABLE, version))
}
