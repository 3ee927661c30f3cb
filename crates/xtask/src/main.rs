//! Development tasks: tests, demo, packaging and more. `cargo xtask` lists them.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for a terminal")]

mod audit;
mod bench;
mod book;
mod chaos;
mod command;
mod contents;
mod demo;
mod dependents;
mod disk_space;
mod fuzz;
mod install;
mod package;
mod progress;
mod python;
mod released;
mod report;
mod step;
mod test;
mod third_party;
mod tool;
mod usage;

use std::process::ExitCode;

use command::TaskError;
use report::with_report;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  demo     starts a private RabbitMQ and the bridge, and sends messages in both directions
  test     runs the tests that need no server, and the main paths on a private RabbitMQ; needs no root
             --quick                               only the tests that need no server
             --ci                                  installs the tools, then runs the lints and every test; needs
                                                   root and micromamba
             --full                                like --ci, with every seed and every version of RabbitMQ
  tools    installs the tools of `test --ci` from Debian, conda-forge, PyPI and npm
             --rabbitmq                            only the RabbitMQ of `demo` and `test`
  package  builds the release files from a static debug build, and tests them in separate namespaces: the Debian package
           under systemd, the image with Podman, and DNS and Kerberos; lints the shell scripts and the Dockerfile
  release  builds the optimised release files for x86-64 and arm64 into target/release-files, and tests them likewise
  audit    checks the licences, sources and security advisories of the dependencies with cargo-deny
           Options of test, package, release and audit:
             --ci                                  a skip is a failure unless .ci/allowed-skips lists its requirement
             --allow-skip REQUIREMENT              with --ci, allow skips for this requirement too
  bench    runs the benchmarks of docs/development/benchmarks.md (release build; several minutes); `cargo xtask bench costs`
           fails if a message takes many more instructions, round trips or commits than recorded
             costs --debug                         count them in the debug build of `test`
  chaos    runs the swarm test on RabbitMQ 3.10 and 4.x: each seed draws routes, messages, faults and operators' actions
           (release build; 100 seeds take about 10 minutes); `cargo xtask chaos MESSAGES` sets the largest backlog
             --direction to-amqp|to-msmq           only this direction
             --acknowledge stored|safe|confirmed   only routes to AMQP, with only this setting
             --debug                               use the debug build of `test`
             --runs N                              N consecutive seeds; default 100
             --seed N                              the first seed
             --cluster                             three RabbitMQ 4.x nodes: 10 seeds, then 200,000 messages through three
                                                   bridges in each direction, and a rolling upgrade
  conformance
           runs the connector's conformance kit against your AMQP 1.0 broker; --help lists the arguments
  soak     runs the simulations with new seeds for an hour (release build); `cargo xtask soak MINUTES` sets the time
  book     builds the manual as a book in target/book (needs mdbook: `cargo install --locked mdbook`)
  fuzz     runs each fuzz target for 60 seconds; `cargo xtask fuzz SECONDS` sets the time
  screenshot
           regenerates docs/status-page.png from sample data, with headless Chromium
  third-party
           writes the licences of the linked libraries to a file: `cargo xtask third-party FILE [TARGET]`";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next();
    let rest: Vec<String> = arguments.collect();
    let outcome = match command.as_deref() {
        Some("demo") => demo::run_all(),
        Some("test") => test::run(&rest),
        Some("tools") if rest == ["--rabbitmq"] => install::rabbitmq(),
        Some("tools") if rest.is_empty() => install::all(),
        Some("package") => with_report(&rest, package::build_and_test),
        Some("release") => with_report(&rest, package::release),
        Some("audit") => with_report(&rest, audit::run),
        Some("screenshot") => screenshot(),
        Some("bench") => bench::run(&rest),
        Some("chaos") => chaos::run_all(&rest),
        Some("conformance") => conformance(&rest),
        Some("soak") => soak(&rest),
        Some("book") => book::build(),
        Some("fuzz") => fuzz::run_all(&rest),
        Some("third-party") => third_party::write(&rest),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(TaskError::AlreadyReported) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("\nxtask: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Seeds in each soak round, for the protocol simulation and for the bridge simulation.
const ROUND: u64 = 50_000;
const BRIDGE_ROUND: u64 = 2_000;
/// The ordinary tests use the seeds below this one.
const FIRST_SEED: u64 = 1_000_000;

/// Runs the simulations with new seeds until the time is up or one fails.
fn soak(arguments: &[String]) -> Result<(), TaskError> {
    let minutes = match arguments.first() {
        None => 60,
        Some(text) => text.parse().map_err(|_| TaskError::Other(format!("{text} is not a number of minutes")))?,
    };
    let until = command::clock() + std::time::Duration::from_secs(60 * minutes);
    // The process id gives each run its own range of seeds.
    let mut first = FIRST_SEED + u64::from(std::process::id()) * ROUND * 1000;
    let mut rounds = 0_u64;
    while command::clock() < until {
        for (target, seeds) in [
            (["--package", "msmq", "--test", "simulation"], ROUND),
            (["--package", "mqbridge", "--lib", "simulation::"], BRIDGE_ROUND),
        ] {
            let mut command = command::cargo_command(&["test", "--release"]);
            command.args(target).env("MQBRIDGE_SEEDS", seeds.to_string()).env("MQBRIDGE_FIRST_SEED", first.to_string());
            command::run(&mut command)?;
        }
        first += ROUND;
        rounds += 1;
    }
    println!("\n{} seeds for the protocol and {} for the bridge, none failed", rounds * ROUND, rounds * BRIDGE_ROUND);
    Ok(())
}

/// Runs the layout test of the status page, which saves a screenshot when asked to.
fn screenshot() -> Result<(), TaskError> {
    testkit::Browser::install_if_missing()?;
    let picture = command::root().join("docs/status-page.png");
    let mut command =
        command::cargo_command(&["test", "--package", "mqbridge", "--test", "e2e", "page::the_page_fits"]);
    command::run(command.env("MQBRIDGE_SCREENSHOT", &picture))?;
    println!("\n{} was updated; check it before you commit it", picture.display());
    Ok(())
}

fn conformance(arguments: &[String]) -> Result<(), TaskError> {
    let mut command =
        command::cargo_command(&["run", "--package", "connector-amqp10", "--example", "conformance", "--"]);
    command::run(command.args(arguments))
}
