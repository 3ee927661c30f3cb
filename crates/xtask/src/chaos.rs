//! `cargo xtask chaos`: runs the fault injection tests with more messages and longer faults than `cargo xtask test`
//! does.

use std::process::Command;

use testkit::Release;

use crate::command::{TaskError, cargo_command, headline, run};
use crate::released;

const TO_AMQP: &str = "to-amqp";
const TO_MSMQ: &str = "to-msmq";

#[derive(Debug, PartialEq, Eq)]
struct Options {
    messages: u32,
    acknowledge: Option<String>,
    runs: u32,
    seed: u32,
    cluster: bool,
    direction: Option<&'static str>,
    debug: bool,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let mut options = Self {
            messages: 200_000,
            acknowledge: None,
            runs: 1,
            seed: 0,
            cluster: false,
            direction: None,
            debug: false,
        };
        let mut words = arguments.iter().map(String::as_str);
        while let Some(word) = words.next() {
            match word {
                "--cluster" => options.cluster = true,
                "--debug" => options.debug = true,
                "--direction" => match words.next() {
                    Some(TO_AMQP) => options.direction = Some(TO_AMQP),
                    Some(TO_MSMQ) => options.direction = Some(TO_MSMQ),
                    _ => return Err(format!("--direction must be {TO_AMQP} or {TO_MSMQ}")),
                },
                "--runs" => options.runs = number(word, words.next(), 1)?,
                "--seed" => options.seed = number(word, words.next(), 0)?,
                "--acknowledge" => match words.next() {
                    Some(setting @ ("stored" | "safe" | "confirmed")) => options.acknowledge = Some(setting.to_owned()),
                    _ => return Err("--acknowledge must be stored, safe or confirmed".to_owned()),
                },
                _ if word.starts_with('-') => return Err(format!("chaos has no option {word}")),
                _ => options.messages = number("MESSAGES", Some(word), 1)?,
            }
        }
        if options.cluster && options.acknowledge.is_some() {
            return Err("--cluster takes no --acknowledge: bridges that share a name need \"confirmed\"".to_owned());
        }
        if options.acknowledge.is_some() && options.direction.replace(TO_AMQP) == Some(TO_MSMQ) {
            return Err(format!("--acknowledge applies only to --direction {TO_AMQP}"));
        }
        Ok(options)
    }

    fn includes(&self, direction: &str) -> bool {
        self.direction.is_none_or(|chosen| chosen == direction)
    }

    /// Returns the test filters for a single broker node, each with its number of messages.
    fn single_node_tests(&self) -> Vec<(&'static str, u32)> {
        let tests = [
            self.includes(TO_AMQP).then_some(("chaos::one_bridge", self.messages)),
            self.includes(TO_MSMQ).then_some(("chaos::to_msmq", self.messages)),
            // Fewer messages, because this test waits for each confirm and its broker is down much of the time.
            self.direction.is_none().then_some(("chaos::back_to_back", self.messages.div_ceil(10))),
        ];
        tests.into_iter().flatten().collect()
    }

    /// Selects packages and profile as `xtask test` or `xtask bench` does, so that their build is reused.
    fn cargo_test(&self) -> Command {
        let mut command = cargo_command(&["test", "--test", "e2e"]);
        if self.debug {
            command.arg("--workspace");
        } else {
            command.args(["--package", "mqbridge", "--profile", "bench"]);
        }
        command
    }

    fn tests(&self, filter: &str, messages: u32) -> Command {
        let mut command = self.cargo_test();
        command
            .args(["--", "--nocapture", "--quiet", "--test-threads=1", filter])
            .env("MQBRIDGE_CHAOS_MESSAGES", messages.to_string())
            .env("MQBRIDGE_CHAOS_RUNS", self.runs.to_string())
            .env("MQBRIDGE_CHAOS_SEED", self.seed.to_string())
            .env("MQBRIDGE_CHAOS_PAUSE_MS", "2000")
            .env("MQBRIDGE_CHAOS_PACE_US", "1000")
            .env("MQBRIDGE_CHAOS_OUTAGE_S", "120")
            .envs(self.acknowledge.iter().map(|setting| ("MQBRIDGE_CHAOS_ACKNOWLEDGE", setting)));
        command
    }
}

fn number(what: &str, text: Option<&str>, least: u32) -> Result<u32, String> {
    let number = text.and_then(|text| text.parse().ok()).filter(|number| *number >= least);
    number.ok_or_else(|| format!("{what} must be a number, {least} or more"))
}

pub(crate) fn run_all(arguments: &[String]) -> Result<(), TaskError> {
    let options = Options::parse(arguments).map_err(TaskError::Other)?;
    run(options.cargo_test().arg("--no-run"))?;
    let steps = if options.cluster { on_cluster(&options) } else { on_single_nodes(&options) }?;
    // Each step takes minutes, so one failure does not cancel the others.
    let mut failures = Vec::new();
    for (title, mut command) in steps {
        headline(&title);
        failures.extend(run(&mut command).err().map(|failure| format!("{title}: {failure}")));
    }
    if failures.is_empty() { Ok(()) } else { Err(TaskError::Other(failures.join("\n"))) }
}

/// Commands with their titles.
type Steps = Vec<(String, Command)>;

/// Returns the steps for the oldest supported RabbitMQ and for the newest.
fn on_single_nodes(options: &Options) -> Result<Steps, TaskError> {
    Release::Packaged.install_if_missing()?;
    let mut releases = vec![Release::Packaged];
    match Release::Newest.install_if_missing() {
        Ok(()) => releases.push(Release::Newest),
        Err(error) if error.is_unavailable() => println!("skipped: the runs on RabbitMQ 4: {error}"),
        Err(error) => return Err(error.into()),
    }
    let mut steps = Steps::new();
    for release in releases {
        for (filter, messages) in options.single_node_tests() {
            let mut command = options.tests(filter, messages);
            command.env(Release::VARIABLE, release.word());
            steps.push((format!("{filter} on the {} RabbitMQ", release.word()), command));
        }
    }
    Ok(steps)
}

fn on_cluster(options: &Options) -> Result<Steps, TaskError> {
    Release::Newest.install_if_missing()?;
    let test = |direction: &str| {
        let mut command = options.tests("chaos::cluster", options.messages);
        command.env("MQBRIDGE_CHAOS_DIRECTION", direction);
        command
    };
    let directions = [TO_AMQP, TO_MSMQ].into_iter().filter(|direction| options.includes(direction));
    let mut steps: Steps =
        directions.map(|direction| (format!("three bridges and three nodes, {direction}"), test(direction))).collect();
    if options.includes(TO_AMQP) {
        if released::is_in_history() {
            let mut command = test(TO_AMQP);
            command.env("MQBRIDGE_CHAOS_UPGRADE_FROM", released::build()?);
            steps.push(("a rolling upgrade from the released version".to_owned(), command));
        } else {
            println!("skipped: the rolling upgrade: this clone lacks the released commit");
        }
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, String> {
        Options::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_direction_selects_its_tests() {
        let tests = |line| parse(line).map(|options| options.single_node_tests());
        assert_eq!(tests("--direction to-msmq 50"), Ok(vec![("chaos::to_msmq", 50)]));
        assert_eq!(tests("--direction to-amqp 50"), Ok(vec![("chaos::one_bridge", 50)]));
        assert_eq!(tests("").map(|tests| tests.len()), Ok(3));
    }

    #[test]
    fn options_come_in_any_order_and_wrong_ones_are_named() {
        let acknowledge = Some("safe".to_owned());
        let expected = Options {
            messages: 5000,
            acknowledge,
            runs: 20,
            seed: 7,
            cluster: false,
            direction: Some(TO_AMQP),
            debug: false,
        };
        assert_eq!(parse("--runs 20 5000 --acknowledge safe --seed 7"), Ok(expected));
        for wrong in [
            "--runs",
            "--runs 0",
            "--acknowledge soon",
            "--fast",
            "--direction up",
            "--direction to-msmq --acknowledge safe",
            "--cluster --acknowledge safe",
        ] {
            let option = wrong.split(' ').next().unwrap_or_default();
            assert!(parse(wrong).is_err_and(|why| why.contains(option)), "{wrong}");
        }
    }
}
