//! `cargo xtask test`: starts the shared servers, then runs the test binaries in parallel, and then the lints.

mod build;
mod lints;
mod output;
mod plan;
mod runner;
mod scope;
mod servers;

use std::process::Command;

use self::build::Build;
use self::plan::Versions;
use self::runner::Runner;
use self::scope::Scope;
use self::servers::Servers;
use crate::command::{TaskError, cargo, headline, root};
use crate::report::{Report, with_report};
use crate::{disk_space, python};

pub(crate) fn run(arguments: &[String]) -> Result<(), TaskError> {
    let scope = Scope::of(arguments);
    let versions = if scope == Scope::Full { Versions::All } else { versions_of_commit() };
    let others: Vec<_> = arguments.iter().filter(|it| *it != "--quick" && *it != "--full").cloned().collect();
    with_report(&others, |report| {
        let (build, mut runner) = prepare(report)?;
        runner.set_variable("MQBRIDGE_SEED_PERCENT", scope.seed_percent().to_string());
        let jobs = plan::jobs(&build.tests, scope, versions);
        if scope == Scope::Quick {
            headline("tests that need no server");
            report.merge(runner.run(jobs));
        } else {
            headline("starting the servers that the tests share");
            let servers = Servers::start(report, scope)?;
            runner.use_servers(&servers);
            headline("tests");
            report.merge(runner.run(jobs));
            drop(servers);
            // Not beside the tests: even at a low priority, the compiler takes processor time and disk bandwidth from
            // them.
            headline("lints and API documentation");
            report.merge(lints::run());
        }
        print_omissions(scope);
        Ok(())
    })
}

/// The commit decides, so that a run can be repeated, and a few commits cover every test on all of its versions.
fn versions_of_commit() -> Versions {
    let output = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()).output();
    // An unpacked archive has no commit.
    let digit = output.ok().and_then(|output| char::from(*output.stdout.first()?).to_digit(16));
    Versions::Alternating { turn: digit.unwrap_or(0) as usize }
}

fn print_omissions(scope: Scope) {
    if scope == Scope::Full {
        return;
    }
    println!("\nThis run left these out, and does not count them; --full runs everything:");
    println!("    {} % of the seeds of simulations and property tests", 100 - scope.seed_percent());
    if scope == Scope::Quick {
        println!("    the test binaries {}", plan::NEED_SERVERS.join(", "));
        println!("    the modules {}", plan::START_SERVERS.join(", "));
        println!("    Clippy, rustdoc, the public API, documentation tests, actionlint and the build for Windows");
    } else if scope == Scope::Ci {
        println!("    the other versions of RabbitMQ for each test of broker faults or of the management API");
    } else {
        println!("    the tests on RabbitMQ 4");
    }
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
