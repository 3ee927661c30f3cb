//! Runs a page of the manual as its reader does: with a copy of the program in the `PATH`, in an empty folder outside the
//! checkout, against a private RabbitMQ.
//!
//! | In the page | What happens |
//! | --- | --- |
//! | a block `sh` | Each command runs in `sh` and must succeed. `cd` and `export` hold for all later ones |
//! | `mqbridge run`, `receive` or `tap` | gets a terminal of its own; the page goes on when it is ready |
//! | a block `text` | Its lines must appear, in this order, in the output of the last `sh` block or in one terminal |
//! | a block `toml` after a line with ``rite `FILE` `` or ``dd this to `FILE` `` | is written to the file, or appended |
//! | `<!-- fails -->` | The last command of the next `sh` block must fail |
//! | `<!-- stop: TEXT -->` | Ctrl-C in the terminals whose command contains the text |
//! | `<!-- end of the walkthrough -->` | The rest of the page is left out |
//! | `<!-- skip -->` | The next block is left out. Blocks of other languages always are |
//!
//! Output is compared without regard to GUIDs, times, message numbers and runs of spaces; `…` stands for any text. A last command
//! that only shows something is repeated until its output matches.
//!
//! The only substitutions are these, because fixed ports may be taken:
//!
//! * The ports 5672, 15672, 9180 and 1801 to 1809 become free ports: in commands, in `toml` blocks, and in the files that
//!   `mqbridge new` has written. Output is translated back.
//! * `send` without `--port` and `receive` without `--listen` get the substitute for their default.
//! * `sudo rabbitmqctl` addresses the private RabbitMQ. It starts with the management plugin if the page enables that.
//! * On a machine with `/etc/mqbridge/mqbridge.toml`, `MQBRIDGE_CONFIG` is `mqbridge.toml`, so that its bridge is left alone.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use test_support::process::TIMEOUT;
use test_support::shell;
use test_support::terminal::{CapturedCommand, finish};
use testkit::{BrokerOptions, PortBlock, PrivateBroker};

/// Long-running commands, and the text that each prints when it is ready.
const LONG_RUNNING: [(&str, &str); 3] =
    [("mqbridge run", "listening for MSMQ senders"), ("mqbridge receive", "listening"), ("mqbridge tap", "\n")];
/// Read-only commands whose output may lag, and which can therefore be retried.
const REPEATABLE: [&str; 5] =
    ["mqbridge status", "mqbridge queue peek", "mqbridge queue list", "rabbitmqctl list_", "ack_requeue_true"];
const ENABLE_MANAGEMENT: &str = "sudo rabbitmq-plugins enable rabbitmq_management";

/// Runs the page `docs/NAME`.
pub(crate) fn run(name: &str) {
    let page = fs::read_to_string(Path::new("docs").join(name)).unwrap();
    let mut reader = WalkthroughRunner::new(page.contains(ENABLE_MANAGEMENT));
    let (mut lines, mut prose) = (page.lines().take_while(|line| *line != "<!-- end of the walkthrough -->"), "");
    let mut compared = 0;
    while let Some(line) = lines.next() {
        let Some(language) = line.strip_prefix("```") else {
            if let Some(text) = line.strip_prefix("<!-- stop: ").and_then(|rest| rest.strip_suffix(" -->")) {
                reader.stop(text);
            }
            prose = if line.is_empty() { prose } else { line };
            continue;
        };
        let block: String = lines.by_ref().take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
        match (language, std::mem::take(&mut prose)) {
            (_, "<!-- skip -->") => {}
            ("sh", prose) => reader.type_block(&block, prose == "<!-- fails -->"),
            ("toml", prose) => reader.edit(prose, &block),
            ("text", _) => {
                reader.expect(&block);
                compared += 1;
            }
            _ => {}
        }
    }
    assert!(compared > 0, "{name} shows no output");
    reader.stop("");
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
    fn new(has_management: bool) -> Self {
        let home = tempfile::tempdir().unwrap();
        assert!(!home.path().starts_with(env!("CARGO_MANIFEST_DIR")), "the temporary folder is in the checkout");
        for folder in ["bin", "empty"] {
            fs::create_dir(home.path().join(folder)).unwrap();
        }
        // Copy with `cp`: if this process forked while it had the file open for writing, the file could not be
        // executed.
        let (code, text) = finish(Command::new("cp").arg(env!("CARGO_BIN_EXE_mqbridge")).arg(home.path().join("bin")));
        assert_eq!(code, 0, "{text}");
        let plugins = has_management.then_some("rabbitmq_management").into_iter().collect();
        let broker = PrivateBroker::new(BrokerOptions { plugins, ..BrokerOptions::default() }).unwrap();
        broker.start().unwrap();
        let ports = PortBlock::claim().unwrap();
        Self { terminals: Vec::new(), broker, ports, home, prelude: String::new(), last_block: Vec::new() }
    }

    fn type_block(&mut self, block: &str, last_fails: bool) {
        self.last_block.clear();
        let joined = block.replace("\\\n", "");
        let commands: Vec<_> = joined
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#') && *line != ENABLE_MANAGEMENT)
            .collect();
        for (index, command) in commands.iter().copied().enumerate() {
            if command.starts_with("cd ") || command.starts_with("export ") {
                self.prelude.extend([command, "\n"]);
            } else if let Some((_, ready)) = LONG_RUNNING.iter().find(|(start, _)| command.starts_with(start)) {
                let mut terminal =
                    CapturedCommand::start(&mut self.shell(&format!("exec {}", self.with_ports(command))));
                terminal.wait_for(ready);
                self.terminals.push((command.to_owned(), terminal));
            } else {
                let must_fail = last_fails && index + 1 == commands.len();
                let (is_done, output) = if must_fail { self.execute(command) } else { self.execute_or_retry(command) };
                assert_eq!(is_done, !must_fail, "{command}\n{output}");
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
        if let Some(arguments) = command.strip_prefix("sudo rabbitmqctl ") {
            let words = shell::commands(arguments).concat();
            let outcome = self.broker.rabbitmqctl(&words.iter().map(String::as_str).collect::<Vec<_>>());
            return (outcome.is_ok(), outcome.unwrap_or_else(|error| error.to_string()));
        }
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
            let is_repeatable = |(command, _): &mut (String, String)| REPEATABLE.iter().any(|it| command.contains(it));
            if let Some((command, _)) = self.last_block.pop_if(is_repeatable) {
                let (_, output) = self.execute(&command);
                self.last_block.push((command, output));
            }
        }
    }

    /// Stops the matching terminals, newest first, so that `tap` exits before its bridge.
    fn stop(&mut self, text: &str) {
        let stopped: Vec<_> = self.terminals.extract_if(.., |(command, _)| command.contains(text)).collect();
        assert!(text.is_empty() || !stopped.is_empty(), "no terminal runs {text}");
        for (command, mut terminal) in stopped.into_iter().rev() {
            assert!(terminal.interrupt().success(), "{command}\n{}", terminal.text());
        }
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        let path = format!("{}:/usr/bin:/bin", self.home.path().join("bin").display());
        command.args(["-ec", &format!("{}{script}", self.prelude)]).current_dir(self.home.path().join("empty"));
        command.env_clear().env("PATH", path).env("HOME", self.home.path());
        if !fs::symlink_metadata("/etc/mqbridge/mqbridge.toml").is_err_and(|error| error.kind() == ErrorKind::NotFound)
        {
            command.env("MQBRIDGE_CONFIG", "mqbridge.toml");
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
        for offset in 1..=9 {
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
