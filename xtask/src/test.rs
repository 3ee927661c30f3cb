use std::io::{IsTerminal, stderr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use testkit::{
    Browser, PrivateBroker, PrivateDomain, PrivatePrometheus, ProtonBroker, Release, SharedBroker, SharedDomain,
};

use crate::step::{Failure, cargo, cargo_command, clock, headline, missing, root, run, shown};
use crate::{python, room, windows};

/// Where nobody watches, a program of tests that hangs is ended after a quarter of an hour, with all that it has started. It has
/// named the test by then. The longest one takes three minutes on two cores.
const BOUNDED: &str = r#"target."cfg(all())".runner = ["timeout", "--kill-after=10", "900"]"#;

/// The end-to-end tests in which RabbitMQ has a part or breaks. They run on the newest one, too.
const ON_NEWEST: [&str; 8] =
    ["chaos::", "full_disk::", "prefetch::", "relay::", "replies::", "round_trip::", "standstill::", "storm::"];

/// Every check and every test.
pub(crate) fn run_all() -> Result<(), Failure> {
    room::for_whole_build()?;
    headline("the tools");
    PrivateBroker::install_if_missing()?;
    testkit::install_jq_if_missing()?;
    let python = python::with_client()?;
    if let Err(why) = Browser::install_if_missing() {
        println!("left out: the tests of the status page with a browser: {why}");
    }
    if let Err(why) = testkit::install_manual_judges_if_missing() {
        println!("left out: what mandoc and groff say of the manual pages: {why}");
    }
    let without_domain = PrivateDomain::install_if_missing().err();
    if let Err(why) = PrivatePrometheus::install_if_missing() {
        println!("left out: what Prometheus says of the metrics and alerts: {why}");
    }
    if let Err(why) = testkit::Mono::installed() {
        println!("left out: what .NET's formatters say of our bodies: {why}");
    }
    if let Err(why) = testkit::node_with_amqplib() {
        println!("left out: the example consumer for Node: {why}");
    }

    headline("formatting, lints, documentation");
    cargo(&["fmt", "--all", "--check"])?;
    cargo(&["clippy", "--workspace", "--all-targets", "--quiet", "--", "-D", "warnings"])?;
    run(cargo_command(&["doc", "--workspace", "--no-deps", "--quiet"]).env("RUSTDOCFLAGS", "-D warnings"))?;
    windows::check()?;

    headline("tests");
    // All at once: they take longer to start than to look at.
    let (broker, newest) = thread::scope(|scope| {
        let newest = scope.spawn(|| SharedBroker::start(Release::Newest));
        (SharedBroker::start(Release::Packaged), newest.join())
    });
    let broker = broker?;
    let newest = match newest {
        Ok(Ok(newest)) => Some(newest),
        Ok(Err(why)) => {
            println!("left out: the tests on the newest RabbitMQ, with quorum queues: {why}");
            None
        }
        Err(_) => return Err(Failure::Because("starting the newest RabbitMQ has panicked".to_owned())),
    };
    let mut tests = all_tests();
    tests.env(SharedBroker::VARIABLE, broker.uri()).env("MQBRIDGE_TEST_PYTHON", &python);
    tests.arg("--");
    match &newest {
        Some(newest) => tests.env(SharedBroker::NEWEST_VARIABLE, newest.uri()),
        None => tests.args(["--skip", "on_rabbitmq4::"]),
    };
    if let Err(why) = ProtonBroker::install_if_missing() {
        println!("left out: the tests of AMQP 1.0 with Qpid Proton: {why}");
        tests.args(["--skip", "on_proton::"]);
    }
    // Lives as long as the tests.
    let domain = match without_domain {
        None => Some(PrivateDomain::running()?),
        Some(why) => {
            println!("left out: the tests with an Active Directory domain: {why}");
            None
        }
    };
    if let Some(domain) = &domain {
        tests.env(SharedDomain::VARIABLE, domain.domain().directory());
    }
    cargo(&["test", "--workspace", "--quiet", "--no-run"])?;
    thread::scope(|scope| {
        let on_newest = newest.as_ref().map(|newest| scope.spawn(|| run_on_newest(newest, &python)));
        let outcome = run(&mut tests);
        let on_newest = on_newest.map_or(Ok(Ok(())), thread::ScopedJoinHandle::join);
        outcome.and(on_newest.unwrap_or_else(|_| Err(Failure::Because("a thread of xtask has panicked".to_owned()))))
    })?;
    println!("\neverything passed");
    Ok(())
}

fn all_tests() -> Command {
    let mut tests = cargo_command(&["test", "--workspace", "--quiet", "--no-fail-fast"]);
    // Most tests wait for a timer or a server, so that one for each processor leaves a small machine idle.
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        tests.env("RUST_TEST_THREADS", thread::available_parallelism().map_or(1, usize::from).max(5).to_string());
    }
    if !stderr().is_terminal() {
        tests.args(["--config", BOUNDED]);
    }
    tests
}

/// The connector's tests and some of those end to end once more, with quorum queues, while the others run.
fn run_on_newest(broker: &PrivateBroker, python: &Path) -> Result<(), Failure> {
    let connector = run_beside(broker, python, &["--test", "rabbitmq"]);
    // The cluster is of the newest RabbitMQ in the other run already.
    let end_to_end = run_beside(
        broker,
        python,
        &[&["--test", "e2e", "--", "--skip", "chaos::cluster"], ON_NEWEST.as_slice()].concat(),
    );
    connector.and(end_to_end)
}

/// What these tests say is shown when they have ended.
fn run_beside(broker: &PrivateBroker, python: &Path, which: &[&str]) -> Result<(), Failure> {
    // The same packages as the other run: with another choice cargo would build them anew.
    let mut tests = all_tests();
    tests.args(which).current_dir(root()).stdin(Stdio::null());
    tests.env(Release::VARIABLE, Release::Newest.word());
    tests.env(SharedBroker::VARIABLE, broker.uri()).env("MQBRIDGE_TEST_PYTHON", python);
    let started = clock();
    let output = tests.output().map_err(|source| missing(&tests, source))?;
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    let shown = format!("{}={} {}", Release::VARIABLE, Release::Newest.word(), shown(&tests));
    println!("$ {shown}\n{said}  ({:.1} s)", started.elapsed().as_secs_f64());
    if output.status.success() { Ok(()) } else { Err(Failure::Command { shown, code: output.status.code() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A filter that fits nothing would be no failure to cargo.
    #[test]
    fn what_runs_on_the_newest_broker_is_there() {
        for name in ON_NEWEST {
            let file = root().join("tests/e2e").join(name.trim_end_matches("::")).with_extension("rs");
            assert!(file.is_file(), "{}", file.display());
        }
    }
}
