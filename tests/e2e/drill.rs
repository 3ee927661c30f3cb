//! Common faults, one at a time. For each, the text log alone must give cause, effect and remedy in the sentence of
//! one line, and report the recovery. The first warning must already have the remedy. The logs are left in `target/tmp/drill`.

mod broker_faults;
mod logins_on_rabbitmq4;
mod own_faults;
mod tls_faults;
mod windows_faults;

use std::cell::Cell;
use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::commands::http;
use crate::harness::process::{BridgeProcess, eventually, mqbridge, status};
use crate::harness::sender::{deliver, message};
use crate::harness::setup::Setup;

const HTTP: &str = "[http]\nlisten = \"127.0.0.1:0\"\npage = true";
const WAIT: &str = "messages of route orders wait, none is lost";

struct Drill {
    name: &'static str,
    setup: Setup,
    bridge: BridgeProcess,
    http: String,
    has_checked_first_line: Cell<bool>,
}

/// The number of a problem in the log.
#[must_use]
struct Opened(String);

impl Drill {
    fn start(name: &'static str, uri: &str, routes: &[(&str, &str)]) -> Self {
        Self::on(name, Setup::with_broker(uri, HTTP, routes))
    }

    /// Starts a bridge whose log has the default settings.
    fn on(name: &'static str, setup: Setup) -> Self {
        setup.edit("format = \"json\"", "");
        setup.edit("repeat_limit = 100000", "");
        let mut command = mqbridge(&["run", "--config", setup.config().to_str().unwrap()]);
        command.env_remove("JOURNAL_STREAM");
        let mut drill = Self {
            name,
            bridge: BridgeProcess::spawn(command),
            setup,
            http: String::new(),
            has_checked_first_line: Cell::default(),
        };
        let [tcp, http] = ["tcp", "http"].map(|protocol| {
            let line = drill.wait_for(&["event=listening", &format!("protocol={protocol}")]);
            field(&line, "address").to_owned()
        });
        (drill.bridge.address, drill.http) = (tcp.parse().unwrap(), http);
        drill
    }

    fn lines(&self) -> Vec<String> {
        self.bridge.log().iter().map(|line| line["not_json"].as_str().unwrap().to_owned()).collect()
    }

    fn wait_for(&self, parts: &[&str]) -> String {
        let has_all = |line: &Value| parts.iter().all(|part| line["not_json"].as_str().unwrap().contains(part));
        self.bridge.wait_for_count(1, has_all)[0]["not_json"].as_str().unwrap().to_owned()
    }

    fn count(&self, part: &str) -> usize {
        self.lines().iter().filter(|line| line.contains(part)).count()
    }

    /// Waits for a problem, and checks that `status`, the page and `/readyz` have it in the same words.
    fn expect(&self, cause: &str, effect: &str, remedy: &str) -> Opened {
        let line = self.wait_for(&["event=problem_opened", cause]);
        let sentence = line.split_once("  event=").unwrap().0;
        assert!([cause, effect, remedy].iter().all(|part| sentence.contains(part)), "{sentence}");
        if !self.has_checked_first_line.replace(true) {
            let is_warning = |line: &String| [" WARN ", " ERROR "].iter().any(|level| line.contains(level));
            let first = self
                .lines()
                .into_iter()
                .find(|line| is_warning(line) && !line.contains("event=config_warning"))
                .unwrap();
            assert!(first.split_once("  event=").unwrap().0.contains(remedy), "{first}");
        }
        let is_logged = |problem: &&Value| {
            let [text, remedy] = ["text", "remedy"].map(|name| problem[name].as_str().unwrap());
            line.contains(&format!(" {text} -> {remedy}  event="))
        };
        // A refusal's age is left out for the first minute, and counts may have risen since the line was logged.
        let same_cause = |problem: &&Value| line.contains(problem["cause"].as_str().unwrap());
        let (ready, problem) = eventually("status lists the problem", || {
            let report = status(&self.setup);
            let problems = report["problems"].as_array().unwrap();
            let found = problems
                .iter()
                .find(is_logged)
                .or_else(|| problems.iter().filter(|it| it["kind"] == "refused").find(same_cause));
            Some((report["ready"] == true, found?.clone()))
        });
        let has_it = |page: &Value| {
            page["problems"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["cause"] == problem["cause"] && it["remedy"] == problem["remedy"])
        };
        eventually("the page lists it", || {
            serde_json::from_str(&http(&self.http, "/status.json").1).ok().filter(has_it)
        });
        if !ready {
            let parts = ["cause", "remedy"].map(|name| problem[name].as_str().unwrap());
            eventually("/readyz lists it", || {
                Some(http(&self.http, "/readyz").1).filter(|body| parts.iter().all(|part| body.contains(part)))
            });
        }
        Opened(format!(" problem={} ", field(&line, "problem")))
    }

    /// Waits for the line that closes a problem, which must be the only one and have the level of the opening.
    fn recovers(&self, Opened(number): Opened, outcome: &str) {
        let line = self.wait_for(&["event=problem_closed", &number]);
        assert!(line.contains(" after ") && outcome.contains(field(&line, "outcome")), "{line}");
        let level = |line: &str| line.split_whitespace().nth(1).unwrap().to_owned();
        assert_eq!(level(&line), level(&self.wait_for(&["event=problem_opened", &number])));
        let lines = self.lines();
        let count = |event| lines.iter().filter(|line| line.contains(event) && line.contains(&number)).count();
        assert_eq!((count("event=problem_opened"), count("event=problem_closed")), (1, 1));
    }

    fn send(&self, queue: &str, ordinal: u32) {
        deliver(self.bridge.address, &[message(queue, ordinal)]);
    }

    fn edit(&self, file: &str, from: &str, to: &str) {
        let path = self.setup.path().join(file);
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(from), "{text}");
        // In one step, because the bridge rereads some files by itself.
        let new = self.setup.path().join("new");
        fs::copy(&path, &new).unwrap();
        fs::write(&new, text.replace(from, to)).unwrap();
        fs::rename(new, path).unwrap();
    }

    fn correct(&self, file: &str, from: &str, to: &str) {
        self.edit(file, from, to);
        self.command(&["reload", "--config", "mqbridge.toml"]);
    }

    fn command(&self, arguments: &[&str]) -> String {
        let output = mqbridge(arguments).current_dir(self.setup.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    fn expect_state(&self, route: &str, state: &str) {
        let shown = self.command(&["status", "--config", "mqbridge.toml"]);
        assert!(shown.lines().any(|line| line.starts_with(&format!("! {route} ")) && line.contains(state)), "{shown}");
    }

    /// Replays the failed messages, which ends their problem.
    fn replay(&self, problem: Opened) {
        self.command(&["queue", "replay", "failed", "--config", "mqbridge.toml"]);
        self.recovers(problem, "resolved");
    }

    fn kinds(&self) -> Vec<String> {
        let report = status(&self.setup);
        report["problems"]
            .as_array()
            .unwrap()
            .iter()
            .map(|problem| problem["kind"].as_str().unwrap().to_owned())
            .collect()
    }
}

impl Drop for Drill {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("drill");
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join(self.name).with_extension("log"), self.lines().join("\n") + "\n").unwrap();
        }
    }
}

/// Returns the value of a field that has no spaces.
fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let fields = line.split_once("  event=").unwrap().1;
    fields.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')).expect(line)
}
