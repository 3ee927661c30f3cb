//! Runs a page of the manual as its reader does: with a copy of the program in the `PATH`, in an empty folder outside the
//! checkout, against a private RabbitMQ.
//!
//! | In the page | What happens |
//! | --- | --- |
//! | a block `sh` | Each command runs in `sh` and must succeed. `cd` and `export` hold for all later ones |
//! | `mqbridge run`, and a `consumer.py` | gets a terminal of its own; the page goes on when it is ready |
//! | a link `[up to step N](getting-started.md#…)` | Getting started runs up to the end of that step |
//! | a link `[clean up](getting-started.md#clean-up)` | That section runs, and the rest of the page is left out |
//! | a block `text` | Its lines must appear, in this order, in the output of the last `sh` block or in one terminal |
//! | a block `toml` or `python` after a line with ``rite `FILE` `` or ``dd this to `FILE` `` | is written to the file, or appended |
//! | `<!-- stop: TEXT -->` | Ctrl-C in the terminals whose command contains the text, or with `all` in every one |
//! | any other block | is left out |
//!
//! A page must leave RabbitMQ as it has found it.
//!
//! Output is compared without regard to GUIDs, times, message numbers and runs of spaces; `…` stands for any text. A last command
//! that only shows something is repeated until its output matches.
//!
//! The only substitutions are these, because fixed ports may be taken:
//!
//! * The ports 5672, 15672, 9180 and 1801 to 1808 become free ports: in commands, and in the files that the page
//!   or `mqbridge new` has written. Output is translated back.
//! * The broker and the authority of the production site become the private ones, which `sudo rabbitmqctl` reaches too.
//! * `send` without `--port` and `receive` without `--listen` get the substitute for their default.
//!
//! `python3` is `MQBRIDGE_TEST_PYTHON` if that is set, because it needs pika and cryptography. The package's
//! folder of documents is the current one, and `RABBIT_URI` leads its examples to the private broker.
//!
//! An installed package has a file that comes before `./mqbridge.toml`, so every command must name its own. To catch one that
//! does not, `MQBRIDGE_CONFIG` names a missing file. `cargo xtask package` sets `MQBRIDGE_TEST_PACKAGE` instead, on a machine
//! that has the package, whose program then runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use testkit::{BrokerOptions, PortBlock, PrivateBroker, Release, Tls};

use crate::harness::process::TIMEOUT;
use crate::harness::terminal::{CapturedCommand, finish};

/// Read-only commands whose output may lag, and which can therefore be retried.
const REPEATABLE: [&str; 4] = ["mqbridge status", "mqbridge queue peek", "mqbridge queue list", "jq '{messages}'"];
/// Marks a command that takes messages from RabbitMQ. Each retry shows only those that have arrived since.
const TAKES_MESSAGES: &str = "ack_requeue_false";
const CLEAN_UP: &str = "## Clean up\n";
const AUTHORITY: &str = "/usr/local/share/ca-certificates/corp.crt";
/// The offset of the management API's port for HTTPS.
const MANAGEMENT_TLS: u16 = 9;
const DOCUMENTS: &str = "/usr/share/doc/mqbridge";
/// The commands that run until Ctrl-C, each with the text that it prints when it is ready.
const LONG_RUNNING: [(&str, &str); 3] =
    [("mqbridge run", "event=ready"), ("python3 consumer.py", "waiting for messages"), ("/consumer.py", "")];

/// Runs the page `docs/NAME`.
pub(crate) fn run(name: &str) {
    let mut reader = WalkthroughRunner::new(BrokerOptions::default());
    reader.follow(&with_steps_of_getting_started(&page(name)));
    assert_eq!(reader.broker.rabbitmqctl(&["list_vhosts", "--silent"]).unwrap().trim(), "/");
    assert_eq!(reader.broker.rabbitmqctl(&["list_queues", "--silent"]).unwrap().trim(), "");
    let exchanges = reader.broker.rabbitmqctl(&["list_exchanges", "name", "--silent"]).unwrap();
    assert!(exchanges.split_whitespace().all(|name| name.starts_with("amq.")), "{exchanges}");
}

/// Runs a text in the form of a page.
pub(crate) fn run_text(text: &str) {
    WalkthroughRunner::new(BrokerOptions::default()).follow(text);
}

/// Runs `docs/production.md`, against a RabbitMQ with TLS.
pub(crate) fn run_production(release: Option<Release>) {
    let options = BrokerOptions { tls: Tls::Plain, release, ..BrokerOptions::default() };
    WalkthroughRunner::new(options).follow(&page("production.md"));
}

fn page(name: &str) -> String {
    fs::read_to_string(Path::new("docs").join(name)).unwrap()
}

/// Returns the trial of a page, with the sections of Getting started that it links to.
fn with_steps_of_getting_started(text: &str) -> String {
    let first_page = page("getting-started.md");
    let Some((_, link)) = text.split_once("[up to step ") else { return text.to_owned() };
    let last_step: u8 = link.split_once(']').unwrap().0.parse().unwrap();
    let (all_steps, clean_up) = first_page.split_once(CLEAN_UP).unwrap();
    let steps = all_steps.split(&format!("## {}. ", last_step + 1)).next().unwrap();
    let (trial, _) = text.split_once("[clean up](getting-started.md#clean-up)").unwrap();
    format!("{steps}{trial}\n{clean_up}")
}

/// The path is absolute, because the commands run in another folder.
fn python() -> PathBuf {
    std::env::var_os("MQBRIDGE_TEST_PYTHON").map_or_else(|| "python3".into(), |path| std::path::absolute(path).unwrap())
}

/// Returns the node's `rabbitmqctl` in the words of a shell. `env` finds it in the `PATH`, and would take its path, which
/// can contain `=`, for a variable.
fn rabbitmqctl(broker: &PrivateBroker) -> String {
    let command = broker.rabbitmqctl_command();
    let variables =
        command.get_envs().filter_map(|(name, value)| Some(format!("{}='{}'", name.display(), value?.display())));
    format!("env -i {} rabbitmqctl", variables.collect::<Vec<_>>().join(" "))
}

fn is_package_installed() -> bool {
    std::env::var_os("MQBRIDGE_TEST_PACKAGE").is_some()
}

struct WalkthroughRunner {
    // Fields are dropped in this order: processes first.
    terminals: Vec<(String, CapturedCommand)>,
    broker: PrivateBroker,
    ports: PortBlock,
    home: TempDir,
    /// The `cd` and `export` commands so far.
    prelude: String,
    /// The finished commands of the last block, with their output.
    last_block: Vec<(String, String)>,
}

impl WalkthroughRunner {
    fn new(mut options: BrokerOptions) -> Self {
        testkit::install_jq_if_missing().unwrap();
        let home = tempfile::tempdir().unwrap();
        assert!(!home.path().starts_with(env!("CARGO_MANIFEST_DIR")), "the temporary folder is in the checkout");
        for folder in ["bin", "empty"] {
            fs::create_dir(home.path().join(folder)).unwrap();
        }
        if !is_package_installed() {
            // Copy with `cp`: if this process forked while it had the file open for writing, the file could not be
            // executed.
            let (code, text) =
                finish(Command::new("cp").arg(env!("CARGO_BIN_EXE_mqbridge")).arg(home.path().join("bin")));
            assert_eq!(code, 0, "{text}");
        }
        options.plugins.push("rabbitmq_management");
        let broker = PrivateBroker::new(options).unwrap();
        let ports = PortBlock::claim().unwrap();
        if let Some(certificates) = broker.certificates() {
            let (file, port) = (broker.directory().join("rabbitmq.conf"), ports.port(MANAGEMENT_TLS));
            let https = format!(
                "management.ssl.ip = 127.0.0.1\nmanagement.ssl.port = {port}\nmanagement.ssl.certfile = {}\n\
                 management.ssl.keyfile = {}\n",
                certificates.server_file().display(),
                certificates.server_key_file().display()
            );
            fs::write(&file, fs::read_to_string(&file).unwrap() + &https).unwrap();
        }
        broker.start().unwrap();
        Self { terminals: Vec::new(), broker, ports, home, prelude: String::new(), last_block: Vec::new() }
    }

    fn follow(&mut self, page: &str) {
        let mut lines = page.lines();
        let mut prose = "";
        let mut compared = 0;
        while let Some(line) = lines.next() {
            let Some(language) = line.strip_prefix("```") else {
                if let Some(text) = line.strip_prefix("<!-- stop: ").and_then(|rest| rest.strip_suffix(" -->")) {
                    self.stop(text);
                }
                prose = if line.is_empty() { prose } else { line };
                continue;
            };
            let block: String =
                lines.by_ref().take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
            match (language, std::mem::take(&mut prose)) {
                ("sh", _) => self.type_block(&block),
                ("toml" | "python", prose) => self.edit(prose, &block),
                ("text", _) => {
                    self.expect(&block);
                    compared += 1;
                }
                _ => {}
            }
        }
        assert!(compared > 0, "the page shows no output");
        assert!(self.terminals.is_empty(), "the page leaves a program running");
    }

    fn type_block(&mut self, block: &str) {
        self.last_block.clear();
        for command in block.replace("\\\n", "").lines() {
            if command.starts_with("cd ") || command.starts_with("export ") {
                self.prelude.extend([&self.substitute(command), "\n"]);
            } else if let Some((_, ready)) = LONG_RUNNING.iter().find(|(part, _)| command.contains(part)) {
                let mut terminal = CapturedCommand::start(&mut self.shell(&format!("exec {command}")));
                terminal.wait_for(ready);
                self.terminals.push((command.to_owned(), terminal));
            } else {
                let (is_done, output) = self.execute_or_retry(command);
                assert!(is_done, "{command}\n{output}");
                self.last_block.push((command.to_owned(), output));
            }
        }
    }

    /// Like `execute`, but repeats `queue peek` until its queue exists: a sub-queue is created by its first message.
    fn execute_or_retry(&self, command: &str) -> (bool, String) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (is_done, output) = self.execute(command);
            if is_done || !command.contains("mqbridge queue peek") || Instant::now() >= deadline {
                return (is_done, output);
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Runs a command. Returns whether it succeeded, and its output.
    fn execute(&self, command: &str) -> (bool, String) {
        let (code, output) = finish(&mut self.shell(&self.with_ports(command)));
        if command.starts_with("mqbridge new") {
            let written = output.lines().filter_map(|line| line.strip_prefix("wrote "));
            for file in written.map(|file| self.folder().join(file)) {
                fs::write(&file, self.substitute(&fs::read_to_string(&file).unwrap())).unwrap();
            }
        }
        (code == 0, output)
    }

    fn edit(&self, prose: &str, block: &str) {
        let file = |before: &str| Some(self.folder().join(prose.split_once(before)?.1.split_once('`')?.0));
        if let Some(file) = file("rite `") {
            fs::write(file, self.substitute(block)).unwrap();
        } else if let Some(file) = file("dd this to `") {
            fs::write(&file, fs::read_to_string(&file).unwrap() + "\n" + &self.substitute(block)).unwrap();
        }
    }

    fn expect(&mut self, block: &str) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let of_block: String = self.last_block.iter().map(|(_, output)| output.as_str()).collect();
            let of_terminals = self.terminals.iter().map(|(_, terminal)| terminal.text());
            let screens: Vec<_> = std::iter::once(of_block).chain(of_terminals).map(|it| self.restore(&it)).collect();
            if screens.iter().any(|screen| shows(screen, block)) {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "the page shows\n{block}\nand the terminals\n{}",
                screens.join("----\n")
            );
            std::thread::sleep(Duration::from_millis(200));
            let Some((command, mut output)) = self.last_block.pop() else { continue };
            if command.contains(TAKES_MESSAGES) {
                output += &self.execute(&command).1;
            } else if REPEATABLE.iter().any(|it| command.contains(it)) {
                output = self.execute(&command).1;
            }
            self.last_block.push((command, output));
        }
    }

    fn stop(&mut self, text: &str) {
        let is_meant = |command: &str| text == "all" || command.contains(text);
        let stopped: Vec<_> = self.terminals.extract_if(.., |(command, _)| is_meant(command)).collect();
        assert!(!stopped.is_empty(), "no terminal runs {text}");
        // A consumer is killed when it is dropped. Python would ignore Ctrl-C if the tests run in the background.
        for (command, mut terminal) in stopped.into_iter().filter(|(command, _)| command.starts_with("mqbridge")) {
            assert!(terminal.interrupt().success(), "{command}\n{}", terminal.text());
        }
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        let path = format!("{}:/usr/bin:/bin", self.home.path().join("bin").display());
        let script = script.replace("python3 ", &format!("'{}' -u ", python().display()));
        let script = script.replace("sudo rabbitmqctl", &rabbitmqctl(&self.broker));
        let script = script.replace(DOCUMENTS, &format!("'{}'", std::env::current_dir().unwrap().display()));
        command.args(["-ec", &format!("{}{script}", self.prelude)]).current_dir(self.home.path().join("empty"));
        command.env_clear().env("PATH", path).env("HOME", self.home.path()).env("RABBIT_URI", self.broker.uri());
        if !is_package_installed() {
            command.env("MQBRIDGE_CONFIG", self.home.path().join("of-the-package.toml"));
        }
        command
    }

    /// Returns the working directory of the simulated shell.
    fn folder(&self) -> PathBuf {
        finish(&mut self.shell("pwd")).1.trim_end().into()
    }

    fn with_ports(&self, command: &str) -> String {
        let mut command = command.to_owned();
        for (name, flag, default) in
            [("mqbridge send", "--port", "1801"), ("mqbridge receive", "--listen", "127.0.0.1:1802")]
        {
            if !command.contains(flag) {
                command = command.replace(name, &format!("{name} {flag} {default}"));
            }
        }
        self.substitute(&command)
    }

    /// Returns pairs of text in the page and its replacement.
    fn substitutions(&self) -> Vec<(String, String)> {
        let others = [(5672, self.broker.port()), (15672, self.broker.management_port()), (9180, self.ports.port(0))];
        let mut pairs =
            others.map(|(fixed, free)| (format!("127.0.0.1:{fixed}"), format!("127.0.0.1:{free}"))).to_vec();
        if let Some(certificates) = self.broker.certificates() {
            let ports = [(5671, self.broker.tls_port()), (15671, self.ports.port(MANAGEMENT_TLS))];
            pairs.extend(
                ports.map(|(fixed, free)| (format!("rabbit1.corp.example:{fixed}"), format!("localhost:{free}"))),
            );
            pairs.push((AUTHORITY.to_owned(), certificates.authority_file().display().to_string()));
        }
        for offset in 1..=8 {
            let (fixed, free) = (1800 + offset, self.ports.port(offset));
            pairs.extend(
                ["127.0.0.1:", "--port "].map(|before| (format!("{before}{fixed}"), format!("{before}{free}"))),
            );
        }
        pairs
    }

    fn substitute(&self, text: &str) -> String {
        self.substitutions().iter().fold(text.to_owned(), |text, (fixed, free)| text.replace(fixed, free))
    }

    fn restore(&self, text: &str) -> String {
        self.substitutions().iter().fold(text.to_owned(), |text, (fixed, free)| text.replace(free, fixed))
    }
}

fn shows(screen: &str, expected: &str) -> bool {
    let mut lines = screen.lines().map(normalize);
    let mut expected = expected.lines().map(normalize).filter(|line| !line.is_empty());
    expected.all(|pattern| lines.any(|line| matches(&line, &pattern)))
}

fn matches(line: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return line == pattern };
    line.strip_prefix(start)
        .is_some_and(|line| (0..=line.len()).filter_map(|at| line.get(at..)).any(|tail| matches(tail, rest)))
}

/// Replaces values that vary between runs with placeholders.
fn normalize(line: &str) -> String {
    // In a pattern, `x` matches a hexadecimal digit. Trailing characters from the second field are skipped too.
    const VARIABLE: [(&str, &str, &str); 2] = [
        ("xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx", "\\0123456789", "GUID"),
        ("xxxx-xx-xxTxx:xx:xx", ".0123456789Z", "TIME"),
    ];
    let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    let (mut rest, mut normal) = (line.as_str(), String::new());
    while let Some(first) = rest.chars().next() {
        let fits = |(wanted, given): (u8, u8)| if wanted == b'x' { given.is_ascii_hexdigit() } else { wanted == given };
        let begins = |shape: &str| rest.len() >= shape.len() && shape.bytes().zip(rest.bytes()).all(fits);
        if let Some((shape, tail, name)) = VARIABLE.iter().find(|(shape, ..)| begins(shape)) {
            normal.push_str(name);
            rest = rest[shape.len()..].trim_start_matches(|letter| tail.contains(letter));
        } else {
            normal.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    normal
}

#[test]
fn output_is_compared_by_whole_lines_in_order() {
    let screen = "2026-01-02T03:04:05.678Z  sent 1ce17331-5291-44f1-9443-ae1e11b7f1c6\\17\nother\n2 waiting, for 3 s\n";
    assert!(shows(screen, "2027-01-01T00:00:00.000Z sent ee9a54cf-b836-49f4-be80-64e131a6845f\\1\n\n2 waiting…s\n"));
    for wrong in ["2 waiting", "1 waiting…", "2 waiting…\nother", "othe"] {
        assert!(!shows(screen, wrong), "{wrong}");
    }
}
