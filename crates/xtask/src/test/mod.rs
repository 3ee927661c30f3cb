//! `cargo xtask test`: installs what is missing, runs the lints, and then runs the test binaries in parallel.

mod build;
mod lints;
mod output;
mod plan;
mod runner;
mod schedule;
mod scope;
mod servers;

use testkit::Release;

use self::build::Build;
pub(crate) use self::build::test_binary;
use self::runner::Runner;
use self::scope::Scope;
use self::servers::Servers;
use crate::command::{TaskError, cargo_command, headline};
use crate::report::{Report, with_report};
use crate::{disk_space, install, python, step};

pub(crate) fn run(arguments: &[String]) -> Result<(), TaskError> {
    let scope = Scope::of(arguments);
    let others: Vec<_> = arguments.iter().filter(|it| *it != "--quick" && *it != "--full").cloned().collect();
    with_report(&others, |report| {
        disk_space::check()?;
        install_tools(scope)?;
        headline("lints");
        report.merge(lints::run(scope));
        headline("building the tests");
        let build = Build::run(scope)?;
        headline("tests");
        run_binaries(&build, scope, report)?;
        if scope > Scope::Quick {
            run_documentation_tests(report);
        }
        print_omissions(scope)
    })
}

fn install_tools(scope: Scope) -> Result<(), TaskError> {
    match scope {
        Scope::Quick => {}
        Scope::Default => install::rabbitmq()?,
        Scope::Ci | Scope::Full => install::all()?,
    }
    // Without conda-forge, the tests on its versions are skipped.
    if scope == Scope::Full && Release::Newest.install_if_missing().is_ok() {
        plan::VERSIONS_IN_BETWEEN.into_iter().try_for_each(install::rabbitmq_version)?;
    }
    Ok(())
}

fn run_binaries(build: &Build, scope: Scope, report: &mut Report) -> Result<(), TaskError> {
    let mut runner = Runner::new();
    runner.set_variable("CARGO_BIN_EXE_mqbridge", &build.program);
    runner.set_variable("MQBRIDGE_SEED_PERCENT", scope.seed_percent().to_string());
    runner.set_variable("MQBRIDGE_TEST_NO_INSTALL", "1");
    let jobs = plan::jobs(&build.tests, scope);
    if scope < Scope::Ci {
        return runner.run(jobs, report);
    }
    runner.set_variable("MQBRIDGE_TEST_PYTHON", python::with_test_packages()?);
    let servers = Servers::start(report)?;
    runner.use_servers(&servers);
    runner.run(jobs, report)?;
    servers.print_cpu_time()
}

fn run_documentation_tests(report: &mut Report) {
    let name = "documentation tests";
    match step::run(name, &mut cargo_command(&["test", "--workspace", "--doc"])) {
        Ok(text) => report.merge(output::parse_documentation_tests(&text)),
        Err(error) => report.check(name, Err(error)),
    }
}

fn print_omissions(scope: Scope) -> Result<(), TaskError> {
    if scope == Scope::Quick {
        println!("\nLeft to `cargo xtask test`: the test target {}, and the documentation tests", plan::MAIN_PATHS);
    }
    if scope < Scope::Ci {
        println!("\nLeft to `cargo xtask test --ci`, which needs root and installs further tools:");
        println!("    the tests with broker faults, RabbitMQ 4, AMQP 1.0 brokers, Samba, Mono and other programs,");
        println!("    which are the targets {}", build::targets_left_to_ci()?.join(", "));
        println!("    Clippy and the other lints");
        println!("    more seeds for the randomised tests, of which this run had {} %", scope.seed_percent());
    } else if scope == Scope::Ci {
        println!("\nLeft to `cargo xtask test --full`:");
        println!("    the tests of broker faults and of the management API on RabbitMQ before 4.2");
        println!("    {} % of the seeds of the randomised tests", 100 - scope.seed_percent());
    }
    Ok(())
}
