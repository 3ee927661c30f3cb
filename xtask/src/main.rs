//! The project's chores. `cargo xtask` lists them.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program for a terminal")]

mod api;
mod audit;
mod book;
mod chaos;
mod contents;
mod demo;
mod fuzz;
mod package;
mod python;
mod released;
mod room;
mod step;
mod test;
mod third_party;
mod tool;
mod windows;

use std::process::ExitCode;

use step::Failure;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  demo     installs RabbitMQ from the system's packages if it is missing, starts a private broker and the bridge, sends
           messages over the native MSMQ protocol, shows them arriving in RabbitMQ, and an answer coming back
  test     installs what the tests need if it is missing, then runs every check and every test, the real broker's too
  package  makes the Debian package of a debug build and tries it: installed, upgraded, removed, on a machine of its own with
           systemd as its first process; looks over scripts, image and compose file (packaging/release.sh makes releases)
  audit    the libraries' licences, sources and known defects, with cargo-deny
  api      at a release: records the public API that later versions must keep; `cargo xtask api FOLDER` reads rustdoc's JSON
           from there
  bench    the benchmarks of docs/performance.md (release builds; takes some minutes; needs valgrind);
           `cargo xtask bench instructions` only counts the instructions and allocations per message
  chaos    200,000 messages in each direction while bridge, broker and connection break, and a tenth as many between two
           bridges back to back, on RabbitMQ 3.10 and 4.x (the release build of `bench`; a quarter of an hour or more);
           `cargo xtask chaos MESSAGES` for more or fewer
             --direction to-amqp|to-msmq           only this direction
             --acknowledge stored|safe|confirmed   only one bridge to AMQP, with only this setting
             --debug                               use the debug build of `test`
             --runs N                              N runs, each with the next seed for its faults
             --seed N                              the seed of the first run
             --cluster                             three bridges before three nodes of RabbitMQ 4.x, and their rolling upgrade
  soak     the simulations with ever new seeds for an hour (release build); `cargo xtask soak MINUTES` for longer
  book     the documentation as a book, into target/book (needs mdbook: `cargo install --locked mdbook`)
  fuzz     each fuzz target for 60 seconds (needs the nightly toolchain); `cargo xtask fuzz SECONDS` for longer
  screenshot
           docs/status-page.png anew: the status page of a bridge that is made up, in headless Chromium
  third-party
           the licences of the libraries in the program, into a file: `cargo xtask third-party FILE [TARGET]`";

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next();
    let rest: Vec<String> = arguments.collect();
    let outcome = match command.as_deref() {
        Some("demo") => demo::run_all(),
        Some("test") => test::run_all(),
        Some("package") => package::build_and_try(),
        Some("api") => api::write(&rest),
        Some("audit") => audit::run_all(),
        Some("screenshot") => screenshot(),
        Some("bench") => bench(&rest),
        Some("chaos") => chaos::run_all(&rest),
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
        Err(failure) => {
            eprintln!("\nxtask: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// Seeds of one round, for the protocol and for the bridge.
const ROUND: u64 = 50_000;
const BRIDGE_ROUND: u64 = 2_000;
/// The tests have seen those below.
const FIRST_SEED: u64 = 1_000_000;

/// The simulations, round after round, until the time is up or one fails.
fn soak(arguments: &[String]) -> Result<(), Failure> {
    let minutes = match arguments.first() {
        None => 60,
        Some(text) => text.parse().map_err(|_| Failure::Because(format!("{text} is no number of minutes")))?,
    };
    let until = step::clock() + std::time::Duration::from_secs(60 * minutes);
    // Each run of this program has seeds of its own.
    let mut first = FIRST_SEED + u64::from(std::process::id()) * ROUND * 1000;
    let mut rounds = 0_u64;
    while step::clock() < until {
        for (target, seeds) in [
            (["--package", "msmq", "--test", "simulation"], ROUND),
            (["--package", "mqbridge", "--lib", "simulation::"], BRIDGE_ROUND),
        ] {
            let mut command = step::cargo_command(&["test", "--release"]);
            command.args(target).env("MQBRIDGE_SEEDS", seeds.to_string()).env("MQBRIDGE_FIRST_SEED", first.to_string());
            step::run(&mut command)?;
        }
        first += ROUND;
        rounds += 1;
    }
    println!("\n{} seeds for the protocol and {} for the bridge, none failed", rounds * ROUND, rounds * BRIDGE_ROUND);
    Ok(())
}

/// The test that looks at the page takes its picture, too.
fn screenshot() -> Result<(), Failure> {
    testkit::Browser::install_if_missing()?;
    let picture = step::root().join("docs/status-page.png");
    let mut command = step::cargo_command(&["test", "--package", "mqbridge", "--test", "e2e", "page::it_fits"]);
    step::run(command.env("MQBRIDGE_SCREENSHOT", &picture))?;
    println!("\n{} is new; look at it", picture.display());
    Ok(())
}

/// Runs all benchmarks, or the named ones. `instructions` is the section of `end_to_end` that runs under callgrind.
fn bench(names: &[String]) -> Result<(), Failure> {
    testkit::PrivateBroker::install_if_missing()?;
    let all = ["codec", "forms", "security", "store", "end_to_end"].map(str::to_owned);
    for name in if names.is_empty() { all.as_slice() } else { names } {
        if name == "instructions" {
            let mut command = step::cargo_command(&["bench", "--package", "mqbridge", "--bench", "end_to_end"]);
            step::run(command.env("MQBRIDGE_BENCH_ONLY", name))?;
            continue;
        }
        let package = if name == "forms" { "msmq-bodies" } else { "mqbridge" };
        step::cargo(&["bench", "--package", package, "--bench", name])?;
    }
    Ok(())
}
