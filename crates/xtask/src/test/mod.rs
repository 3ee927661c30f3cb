//! `cargo xtask test`: starts the shared servers, then runs the test binaries in parallel, and then the lints.

mod build;
mod lints;
mod output;
mod plan;
mod runner;
mod servers;

use self::build::Build;
use self::runner::Runner;
use self::servers::Servers;
use crate::command::{TaskError, cargo, headline};
use crate::report::{Report, with_report};
use crate::{disk_space, python};

pub(crate) fn run(arguments: &[String]) -> Result<(), TaskError> {
    let (quick, others): (Vec<_>, Vec<_>) = arguments.iter().cloned().partition(|argument| argument == "--quick");
    with_report(&others, if quick.is_empty() { run_everything } else { run_quick })
}

fn run_everything(report: &mut Report) -> Result<(), TaskError> {
    let (build, mut runner) = prepare(report)?;
    headline("starting the servers that the tests share");
    let servers = Servers::start(report)?;
    runner.use_servers(&servers);
    headline("tests");
    report.merge(runner.run(plan::full(&build.tests)));
    drop(servers);
    // Not beside the tests: even at a low priority, the compiler takes processor time and disk bandwidth from them.
    headline("lints and API documentation");
    report.merge(lints::run());
    Ok(())
}

fn run_quick(report: &mut Report) -> Result<(), TaskError> {
    let (build, runner) = prepare(report)?;
    headline("tests that need no broker and no domain controller");
    report.merge(runner.run(plan::quick(&build.tests)));
    println!(
        "\n--quick leaves these out, and does not count them:\n    the test binaries {}\n    the seeded \
         simulations of the bridge and the store\n    Clippy, rustdoc, documentation tests, actionlint and the build for Windows",
        plan::NEED_SERVERS.join(", ")
    );
    Ok(())
}

/// Installs the tools that every run needs, checks the formatting and builds the tests.
fn prepare(report: &mut Report) -> Result<(Build, Runner), TaskError> {
    disk_space::check()?;
    headline("installing missing tools");
    testkit::install_jq_if_missing()?;
    let python = python::with_test_packages()?;
    headline("formatting");
    report.check("formatting", cargo(&["fmt", "--all", "--check"]));
    headline("building the tests");
    let build = Build::run()?;
    let mut runner = Runner::new()?;
    runner.set_variable("MQBRIDGE_TEST_PYTHON", python);
    runner.set_variable("CARGO_BIN_EXE_mqbridge", &build.program);
    Ok((build, runner))
}
