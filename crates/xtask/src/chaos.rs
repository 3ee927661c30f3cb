//! `cargo xtask chaos`: runs the swarm test with more seeds than `cargo xtask test` does, or the cluster with more
//! messages and longer faults.

use std::process::Command;

use testkit::Release;

use crate::command::{TaskError, cargo_command, headline, run};
use crate::released;

const TO_AMQP: &str = "to-amqp";
const TO_MSMQ: &str = "to-msmq";

#[derive(Debug, PartialEq, Eq)]
struct Options {
    messages: Option<u32>,
    acknowledge: Option<String>,
    runs: Option<u32>,
    seed: u32,
    cluster: bool,
    direction: Option<&'static str>,
    debug: bool,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let mut options = Self {
            messages: None,
            acknowledge: None,
            runs: None,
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
                "--runs" => options.runs = Some(number(word, words.next(), 1)?),
                "--seed" => options.seed = number(word, words.next(), 0)?,
                "--acknowledge" => match words.next() {
                    Some(setting @ ("stored" | "safe" | "confirmed")) => options.acknowledge = Some(setting.to_owned()),
                    _ => return Err("--acknowledge must be stored, safe or confirmed".to_owned()),
                },
                _ if word.starts_with('-') => return Err(format!("chaos has no option {word}")),
                _ => options.messages = Some(number("MESSAGES", Some(word), 1)?),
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

    fn tests(&self, filter: &str, usual_runs: u32) -> Command {
        let mut command = self.cargo_test();
        command
            .args(["--", "--nocapture", "--quiet", "--test-threads=1", filter])
            .env("MQBRIDGE_CHAOS_RUNS", self.runs.unwrap_or(usual_runs).to_string())
            .env("MQBRIDGE_CHAOS_SEED", self.seed.to_string())
            .envs(self.direction.map(|direction| ("MQBRIDGE_CHAOS_DIRECTION", direction)))
            .envs(self.acknowledge.iter().map(|setting| ("MQBRIDGE_CHAOS_ACKNOWLEDGE", setting)));
        command
    }

    fn swarm(&self) -> Command {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (runs, workers) = if self.cluster { (10, cores.div_ceil(2)) } else { (100, 2 * cores) };
        let mut command = self.tests("swarm::every_promise", runs);
        command
            .env("MQBRIDGE_CHAOS_WORKERS", workers.to_string())
            .envs(self.cluster.then_some(("MQBRIDGE_CHAOS_CLUSTER", "1")))
            .envs(self.messages.filter(|_| !self.cluster).map(|count| ("MQBRIDGE_CHAOS_BACKLOG", count.to_string())));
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
        let (mut swarm, mut backlogs) = (options.swarm(), options.tests("swarm::backlogs", 1));
        swarm.env(Release::VARIABLE, release.word());
        backlogs.env(Release::VARIABLE, release.word()).env("MQBRIDGE_CHAOS_LARGE", "300");
        steps.push((format!("the swarm on the {} RabbitMQ", release.word()), swarm));
        // A caller who has chosen the seeds wants only those.
        if options.runs.is_none() && options.includes(TO_MSMQ) {
            steps.push((format!("large backlogs on the {} RabbitMQ", release.word()), backlogs));
        }
    }
    if options.runs.is_none() && options.includes(TO_MSMQ) {
        if released::is_in_history() {
            let mut upgrade = options.tests("swarm::takeovers::a_rolling_upgrade", 1);
            upgrade.env("MQBRIDGE_CHAOS_UPGRADE_FROM", released::build()?);
            steps.push(("new and released bridges with one ledger".to_owned(), upgrade));
        } else {
            println!("skipped: the rolling upgrade: this clone lacks the released commit");
        }
    }
    Ok(steps)
}

fn on_cluster(options: &Options) -> Result<Steps, TaskError> {
    Release::Newest.install_if_missing()?;
    let test = |direction: &str| {
        let mut command = options.tests("chaos::cluster", 1);
        command
            .env("MQBRIDGE_CHAOS_DIRECTION", direction)
            .env("MQBRIDGE_CHAOS_MESSAGES", options.messages.unwrap_or(200_000).to_string())
            .env("MQBRIDGE_CHAOS_PAUSE_MS", "2000")
            .env("MQBRIDGE_CHAOS_OUTAGE_S", "120");
        command
    };
    let mut steps = vec![("the swarm on three nodes".to_owned(), options.swarm())];
    let directions = [TO_AMQP, TO_MSMQ].into_iter().filter(|direction| options.includes(direction));
    steps.extend(directions.map(|direction| (format!("three bridges and three nodes, {direction}"), test(direction))));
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
    fn the_options_reach_the_swarm() {
        let variable = |line, name: &str| {
            let swarm = parse(line).ok()?.swarm();
            let (_, value) = swarm.get_envs().find(|(key, _)| *key == format!("MQBRIDGE_CHAOS_{name}").as_str())?;
            Some(value?.to_str()?.to_owned())
        };
        assert_eq!(variable("--direction to-msmq 50", "DIRECTION").as_deref(), Some(TO_MSMQ));
        assert_eq!(variable("50", "BACKLOG").as_deref(), Some("50"));
        assert_eq!(
            ["", "--cluster", "--runs 7"].map(|line| variable(line, "RUNS")),
            ["100", "10", "7"].map(|it| Some(it.to_owned()))
        );
    }

    #[test]
    fn options_come_in_any_order_and_wrong_ones_are_named() {
        let acknowledge = Some("safe".to_owned());
        let expected = Options {
            messages: Some(5000),
            acknowledge,
            runs: Some(20),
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
