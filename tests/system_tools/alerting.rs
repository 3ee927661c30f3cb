//! The alerts of the manual fire: the real bridge logs to a private journald, which the examples for
//! `journalctl` and rsyslog read.

mod losses;

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use crate::harness::process::{self, BridgeProcess, NO_BROKER, eventually, mqbridge, route, until};
use crate::harness::setup::Setup;

const DOCUMENTS: [&str; 2] = ["docs/operations.md", "docs/alerting.md"];
const SCRIPT: &str = "config/journald/mqbridge-alerts.sh";
const RULES: &str = "config/rsyslog/mqbridge.conf";

/// Replaces the 900 seconds after which the examples report silence.
const SILENCE_SECONDS: u64 = 3;

/// Hides the machine's journal and starts another one. It runs in new mount and host name namespaces.
const JOURNALD: &str = r"
set -e
mount -t tmpfs none /run
mount -t tmpfs none /var/log
hostname bridge01.example.com
mkdir -p /run/log /run/systemd/journald.conf.d
printf '[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\nForwardToWall=no\n' >/run/systemd/journald.conf.d/zz-test.conf
echo private
SYSTEMD_LOG_TARGET=console SYSTEMD_LOG_LEVEL=warning unshare --net /lib/systemd/systemd-journald &
";

/// A shell that ends its background job when its input closes, which also happens if this process is killed.
struct Daemon(Child);

impl Daemon {
    /// `shell` is a command that ends in `sh`, and `script` starts one background job.
    fn start(mut shell: Command, script: &str) -> Self {
        let script = format!("{script}\nread -r _ || kill -KILL $!; wait");
        Self(shell.args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Waiting closes the input first.
        let _ = self.0.wait();
    }
}

/// A journald at the usual paths, which only the commands of [`PrivateJournal::command`] see.
struct PrivateJournal(Daemon);

impl PrivateJournal {
    /// Records a skip and returns `None` if journald is missing, or this process may not create namespaces.
    fn start() -> Option<Self> {
        testkit::require("journald", testkit::install_journald_if_missing())?;
        let unshare = || {
            let mut command = Command::new("unshare");
            command.args(["--mount", "--uts", "sh"]);
            command
        };
        let probe = unshare().args(["-c", "mount -t tmpfs none /run && unshare --net true"]).output().unwrap();
        if !probe.status.success() {
            testkit::skip("mount", &String::from_utf8_lossy(&probe.stderr));
            return None;
        }
        let mut daemon = Daemon::start(unshare(), JOURNALD);
        // Until this line arrives, entering the shell's namespaces could lead to the machine's journal.
        let mut line = String::new();
        BufReader::new(daemon.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "private\n");
        let journal = Self(daemon);
        until("journald listens", || journal.shell("test -S /run/systemd/journal/socket || echo no").is_empty());
        Some(journal)
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--uts", "--target", &self.0.0.id().to_string()]).arg(program).stdin(Stdio::null());
        command
    }

    /// Runs a command line that must succeed without a complaint, and returns its output.
    fn shell(&self, line: &str) -> String {
        let output = self.command(Path::new("sh")).args(["-c", line]).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Waits for an entry that has all of these fields, and returns its `field`.
    fn wait_for(&self, fields: &str, field: &str) -> String {
        let query = format!("journalctl --quiet --output=cat --output-fields={field} {fields}");
        eventually(fields, || self.shell(&query).lines().next().map(str::to_owned))
    }
}

/// A bridge with an unreachable broker, which discards what it refuses.
struct Scene<'a> {
    journal: &'a PrivateJournal,
    setup: Setup,
}

impl<'a> Scene<'a> {
    fn new(journal: &'a PrivateJournal) -> Self {
        let orders = route("orders", "orders", "x", "transactional = true", "");
        let setup = Setup::with_broker(NO_BROKER, "[store]\nrefused_quota = \"1 B\"", &[("orders", &orders)]);
        setup.edit("\"json\"", "\"journald\"\nheartbeat = \"1s\"");
        Self { journal, setup }
    }

    fn start(&self) -> BridgeProcess {
        let mut command = self.journal.command(&process::program());
        command.args(["run", "--config"]).arg(self.setup.config()).env_remove("NOTIFY_SOCKET");
        BridgeProcess::spawn(command)
    }

    /// Sends three messages that the route refuses, because they are not transactional.
    fn lose_messages(&self) {
        let address = self.journal.wait_for("MQBRIDGE_EVENT=listening MQBRIDGE_PROTOCOL=tcp", "MQBRIDGE_ADDRESS");
        let queue = r"DIRECT=OS:bridge01\private$\orders";
        succeed(mqbridge(&["send", "--to", queue, "--host", &address, "--count", "3", "--timeout", "2m"]));
    }

    /// Starts a second bridge on the same store, which logs `failed`.
    fn fail_to_start(&self) {
        assert!(!self.start().wait().success());
    }

    /// Removes the route and its connector, and reloads.
    fn remove_the_broker(&self) {
        let connector = format!("[connectors.rabbit]\ntype = \"amqp091\"\nuris = [\"{NO_BROKER}\"]\n");
        self.setup.edit(&connector, "");
        fs::remove_file(self.setup.path().join("routes/orders.toml")).unwrap();
        succeed(mqbridge(&["reload", "--config", self.setup.config().to_str().unwrap()]));
    }

    /// Waits until the broker's problem has opened, and returns its number and its sentence.
    fn problem(&self) -> (String, String) {
        let field = |name| self.journal.wait_for("MQBRIDGE_EVENT=problem_opened MQBRIDGE_KIND=connector", name);
        (field("MQBRIDGE_PROBLEM"), field("MQBRIDGE_MESSAGE"))
    }
}

fn succeed(mut command: Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn replaced(text: &str, from: &str, to: &str) -> String {
    assert_eq!(text.matches(from).count(), 1, "{from} in {text}");
    text.replace(from, to)
}

/// Returns the lines of the manual's pages that begin with `start`.
fn documented(start: &str) -> Vec<String> {
    let text = DOCUMENTS.map(|page| fs::read_to_string(page).unwrap()).concat();
    let lines: Vec<_> = text.lines().filter(|line| line.starts_with(start)).map(str::to_owned).collect();
    assert!(!lines.is_empty(), "no line begins with {start}");
    lines
}

#[test]
fn the_cron_job_reports_a_problem_its_end_and_silence() {
    let Some(journal) = PrivateJournal::start() else { return };
    let scene = Scene::new(&journal);
    let schedule = "* * * * * root ";
    let script = fs::canonicalize(SCRIPT).unwrap();
    let job = replaced(&documented(schedule)[0], schedule, "");
    let job = replaced(&job, "/usr/local/bin/mqbridge-alerts", &format!("'{}'", script.display()));
    let job = replaced(&job, "/var/lib/", "/run/");
    let impatient_job = replaced(&job, " 900", &format!(" {SILENCE_SECONDS}"));
    let mut printed = String::new();
    let mut run_until = |job: &str, words: &[&str]| {
        let seen = printed.len();
        until(&words.join(", "), || {
            printed += &journal.shell(job);
            printed[seen..].lines().any(|line| words.iter().all(|word| line.contains(word)))
        });
    };

    run_until(&job, &["The bridge is silent"]);
    assert_eq!(journal.shell(&job), "", "silence is reported once");
    let bridge = scene.start();
    let (number, sentence) = scene.problem();
    let number = format!(" problem={number} ");
    journal.wait_for("MQBRIDGE_EVENT=heartbeat", "MESSAGE");
    run_until(&job, &["event=problem_opened", &number, &sentence]);
    scene.lose_messages();
    run_until(&job, &["event=message_discarded"]);
    scene.fail_to_start();
    run_until(&job, &["event=failed"]);
    scene.remove_the_broker();
    run_until(&job, &["event=problem_closed", &number]);
    bridge.kill();
    run_until(&impatient_job, &["The bridge is silent"]);

    println!("{printed}");
    let count = |words: &[&str]| printed.lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
    assert_eq!(count(&["event=problem_opened", &number]), 1);
    assert_eq!(count(&["event=problem_closed", &number]), 1);
    assert_eq!(count(&["The bridge logs heartbeats again"]), 1);
    assert_eq!(count(&["The bridge is silent"]), 2);
    assert_ne!(count(&["event=starting"]), 0);
    assert_eq!(count(&["event=heartbeat"]) + count(&["event=message_refused"]), 0);
    for query in documented("journalctl ") {
        assert!(journal.shell(&query).contains("mqbridge"), "nothing found by {query}");
    }
}

#[derive(Clone, Debug)]
struct Mail {
    /// The subject without the name of the machine.
    subject: String,
    body: String,
}

/// A mail server on loopback that accepts everything.
struct Mailbox {
    port: u16,
    mails: Arc<Mutex<Vec<Mail>>>,
}

impl Mailbox {
    fn open() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mailbox = Self { port: listener.local_addr().unwrap().port(), mails: Arc::default() };
        let mails = Arc::clone(&mailbox.mails);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A session breaks when rsyslog is killed.
                let _ = Self::serve(&stream, &mails);
            }
        });
        mailbox
    }

    fn serve(mut stream: &TcpStream, mails: &Mutex<Vec<Mail>>) -> io::Result<()> {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        stream.write_all(b"220 ready\r\n")?;
        while let Some(command) = lines.next() {
            if command == "QUIT" {
                return stream.write_all(b"221 bye\r\n");
            }
            if command == "DATA" {
                stream.write_all(b"354 go on\r\n")?;
                let head: Vec<_> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
                let body = lines.by_ref().take_while(|line| line != ".").collect();
                let subject = head.iter().find_map(|line| line.strip_prefix("Subject: mqbridge on bridge01: "));
                let mail = Mail { subject: subject.unwrap_or_default().to_owned(), body };
                println!("{}\n{}\n", head.join("\n"), mail.body);
                mails.lock().unwrap().push(mail);
            }
            stream.write_all(b"250 ok\r\n")?;
        }
        Ok(())
    }

    fn with_subject(&self, subject: &str) -> Vec<Mail> {
        self.mails.lock().unwrap().iter().filter(|mail| mail.subject == subject).cloned().collect()
    }

    fn wait_for(&self, subject: &str) -> Mail {
        eventually(subject, || self.with_subject(subject).pop())
    }

    /// Counts instead of looking for one mail, because a busy machine can silence the bridge at any time.
    fn says_silent(&self) -> bool {
        self.with_subject("SILENT").len() > self.with_subject("ALIVE").len()
    }
}

/// Starts rsyslog with a file of rules, changed only in the mail server's port and the waiting times. Like Debian's
/// configuration, this one writes whatever passes the rules to a log file.
fn start_rsyslog(journal: &PrivateJournal, rules: &str, folder: &Path, mailbox: &Mailbox) -> Daemon {
    let rules = fs::read_to_string(rules).unwrap();
    let rules = replaced(&rules, "port=\"25\"", &format!("port=\"{}\"", mailbox.port));
    let rules = replaced(&rules, "interval=\"60\"", "interval=\"1\"");
    let rules = replaced(&rules, "silence_seconds = 900", &format!("silence_seconds = {SILENCE_SECONDS}"));
    let config = folder.join("rsyslog.conf");
    fs::write(&config, format!("global(workDirectory=\"/run\")\n{rules}\n*.* /var/log/syslog\n")).unwrap();
    let rsyslogd = format!("/usr/sbin/rsyslogd -f '{}'", config.display());
    // rsyslog runs in spite of most errors in its configuration, but this check fails.
    journal.shell(&format!("{rsyslogd} -N1 2>&1"));
    Daemon::start(journal.command(Path::new("sh")), &format!("{rsyslogd} -n -iNONE &"))
}

#[test]
fn rsyslog_mails_a_problem_its_end_and_silence() {
    let Some(journal) = PrivateJournal::start() else { return };
    let Some(()) = testkit::require("rsyslog", testkit::install_rsyslog_if_missing()) else { return };
    let (scene, mailbox, began) = (Scene::new(&journal), Mailbox::open(), Instant::now());
    let _rsyslog = start_rsyslog(&journal, RULES, scene.setup.path(), &mailbox);

    // A bridge that never starts is silent too.
    mailbox.wait_for("SILENT");
    let bridge = scene.start();
    mailbox.wait_for("STARTED");
    mailbox.wait_for("ALIVE");
    let (number, sentence) = scene.problem();
    let [opened, closed] = ["OPENED", "CLOSED"].map(|state| format!("{state} problem {number} (connector)"));
    let mail = mailbox.wait_for(&opened);
    assert!(mail.body.contains(&sentence), "{mail:?}");
    scene.lose_messages();
    mailbox.wait_for("EVENT message_discarded");
    scene.fail_to_start();
    mailbox.wait_for("EVENT failed");
    scene.remove_the_broker();
    mailbox.wait_for(&closed);
    until("the bridge counts as alive", || !mailbox.says_silent());
    bridge.kill();
    until("the bridge counts as silent", || mailbox.says_silent());

    for subject in [&opened, &closed, "EVENT message_discarded"] {
        assert_eq!(mailbox.with_subject(subject).len(), 1, "{subject}");
    }
    let silences = u64::try_from(mailbox.with_subject("SILENT").len()).unwrap();
    assert!(silences * SILENCE_SECONDS <= began.elapsed().as_secs(), "each heartbeat restarts the wait");
    assert_eq!(journal.shell("grep -s event= /var/log/syslog || true"), "", "the rules copy nothing to the log files");
}
