//! `cargo xtask demo`: shows the bridge at work with a private RabbitMQ.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use testkit::{PrivateBroker, ScratchDir};

use crate::command::{TaskError, binary, cargo_command, clock, command_line, headline, spawn_error};
use crate::progress::Progress;
use crate::{install, step};

/// The timeout for a process of the demo to start.
const TIMEOUT: Duration = Duration::from_mins(1);
const MESSAGES: usize = 3;
const SECRET: &str = "card 4711";
const QUESTION: &str = "how many orders are there?";

/// Runs the demo: messages to RabbitMQ, a reply back to MSMQ, and both security modes.
pub(crate) fn run_all() -> Result<(), TaskError> {
    install::rabbitmq()?;
    headline("building the bridge (the first time, 7 to 9 minutes on two slow cores)");
    step::run("build", &mut cargo_command(&["build", "--package", "mqbridge", "--bins", "--examples"]))?;

    headline("starting a private RabbitMQ on this machine");
    let progress = Progress::start("RabbitMQ");
    let broker = PrivateBroker::running()?;
    drop(progress);
    quietly(&mut consumer(&broker, &["--declare-only"]))?;

    headline(
        "starting a service behind RabbitMQ, a machine win01 that receives MSMQ messages, and the bridge between them",
    );
    let scratch = ScratchDir::new("demo")?;
    let logs = logs()?;
    let mut responder = Command::new(binary("examples/responder"));
    responder.args([&broker.uri(), "requests", "answers"]);
    let (_responder, _) = Running::start("service", &mut responder, &logs, "waiting for requests ")?;
    let mut receiver = Command::new(binary("mqbridge"));
    receiver.args(["receive", "--listen", "127.0.0.1:0", "--count", "1"]);
    let (mut win01, address) = Running::start("win01", &mut receiver, &logs, "listening at ")?;
    let config = configure(scratch.path(), &broker.uri(), &address)?;
    let mut bridge = Command::new(binary("mqbridge"));
    bridge.args(["run", "--config"]).arg(&config);
    let (mut bridge, port) = Running::start("bridge", &mut bridge, &logs, "listening address=127.0.0.1:")?;
    println!("    the bridge's log: {}", bridge.log.display());
    let user = User { folder: scratch.path(), port };

    headline("three messages, sent in MSMQ's own protocol");
    for number in 1..=MESSAGES {
        let (label, body) = (format!("order-{number}"), format!("<order number=\"{number}\"/>"));
        user.send("orders", &["--label", &label, "--body", &body])?;
    }

    headline("what RabbitMQ has received");
    show(&consume(&broker, MESSAGES)?, &["routing key", "body"]);

    headline("a question to the service, which asks for the answer on win01");
    user.send("requests", &["--response-queue", ANSWERS, "--body", QUESTION])?;

    headline("what win01 has received");
    win01.wait()?;
    show(&win01.output()?, &["queue", "body"]);

    non_transparent(&user, &broker)?;
    transparent(&user, &broker)?;
    key_cache(&user)?;

    bridge.stop()?;
    println!(
        "\nMessages went from MSMQ to RabbitMQ, clear and encrypted, and an answer came back. Go on with docs/getting-started.md"
    );
    Ok(())
}

fn non_transparent(user: &User<'_>, broker: &PrivateBroker) -> Result<(), TaskError> {
    headline("non-transparent mode: two messages with one AES key, encrypted for the bridge, which decrypts them");
    user.save(&["id", "--config", CONFIG], "bridge01.txt")?;
    user.send("orders", &["--label", "card", "--body", SECRET, "--encrypt", "aes256,bridge01.txt", "--count", "2"])?;
    let arrived = consume(broker, 2)?;
    println!("    RabbitMQ has received plaintext:");
    show(&arrived, &["routing key", "body"]);
    expect(arrived.matches(SECRET).count() == 2, "RabbitMQ has not received the plaintext", &arrived)
}

fn transparent(user: &User<'_>, broker: &PrivateBroker) -> Result<(), TaskError> {
    headline("transparent mode: a message encrypted for the consumer, which the bridge passes on unread");
    user.run(&["key", "new", "consumer.pem", "--public", "consumer.pub"])?;
    user.send("sealed", &["--body", SECRET, "--encrypt", "aes256,consumer.pub"])?;
    let arrived = consume(broker, 1)?;
    let value = |name| arrived.lines().find_map(|line| line.trim_start().strip_prefix(name)).map(str::trim);
    let (Some("true"), Some(key), Some(body)) = (value("msmq-encrypted"), value("msmq-dest-symm-key"), value("body "))
    else {
        return expect(false, "RabbitMQ has not received the headers of an encrypted message", &arrived);
    };
    // The plaintext is shorter than one AES block.
    expect(body.contains("16 bytes") && !body.contains(SECRET), "RabbitMQ has not received ciphertext", &arrived)?;
    println!("    RabbitMQ has received 16 bytes of ciphertext, and the encrypted AES key in a header of {key}");
    Ok(())
}

fn key_cache(user: &User<'_>) -> Result<(), TaskError> {
    headline("the key cache: a miss for the first message, a hit for the second, nothing for the transparent one");
    let shown = user.run(&["status", "--keys", "--config", CONFIG])?;
    for line in shown.lines().skip_while(|line| !line.starts_with("key cache")) {
        println!("    {line}");
    }
    let json = quietly(&mut user.command(&["status", "--keys", "--json", "--config", CONFIG]))?;
    let cache: serde_json::Value = serde_json::from_str(&json).unwrap_or_default();
    expect(cache["misses"] == 1 && cache["hits"] == 1, "the key cache has not counted one miss and one hit", &json)
}

fn expect(holds: bool, otherwise: &str, seen: &str) -> Result<(), TaskError> {
    holds.then_some(()).ok_or_else(|| TaskError::Other(format!("{otherwise}:\n{seen}")))
}

/// Runs commands in the bridge's folder, and shows them as a user would type them.
struct User<'a> {
    folder: &'a Path,
    /// The bridge's MSMQ port.
    port: String,
}

impl User<'_> {
    fn send(&self, queue: &str, more: &[&str]) -> Result<(), TaskError> {
        let to = format!(r"DIRECT=TCP:127.0.0.1\private$\{queue}");
        self.run(&[&["send", "--to", &to, "--port", &self.port], more].concat()).map(drop)
    }

    fn run(&self, arguments: &[&str]) -> Result<String, TaskError> {
        println!("    {}", command_line(Command::new("mqbridge").args(arguments)));
        quietly(&mut self.command(arguments))
    }

    fn save(&self, arguments: &[&str], file: &str) -> Result<(), TaskError> {
        println!("    {} > {file}", command_line(Command::new("mqbridge").args(arguments)));
        let (output, path) = (quietly(&mut self.command(arguments))?, self.folder.join(file));
        fs::write(&path, output).map_err(|source| TaskError::File { path, source })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary("mqbridge"));
        command.args(arguments).current_dir(self.folder);
        command
    }
}

/// The next messages in RabbitMQ, as the example `consumer` prints them.
fn consume(broker: &PrivateBroker, count: usize) -> Result<String, TaskError> {
    quietly(&mut consumer(broker, &["--count", &count.to_string(), "--timeout", "30"]))
}

/// Prints the values of the named fields in the output of an example program, one row for each message.
fn show(printed: &str, names: &[&str]) {
    let line = |name: &&str| {
        printed.lines().filter(|line| line.trim_start().starts_with(*name)).map(str::trim).collect::<Vec<_>>()
    };
    let columns: Vec<Vec<&str>> = names.iter().map(line).collect();
    let value = |line: &str, name: &str| line.get(name.len()..).unwrap_or_default().trim().to_owned();
    for row in 0..columns.iter().map(Vec::len).max().unwrap_or_default() {
        let cells = names.iter().zip(&columns).filter_map(|(name, column)| Some(value(column.get(row)?, name)));
        println!("    {}", cells.collect::<Vec<_>>().join("  "));
    }
}

/// Runs a command and returns its output, which is printed only if the command fails.
fn quietly(command: &mut Command) -> Result<String, TaskError> {
    if command.get_current_dir().is_none() {
        command.current_dir(crate::command::root());
    }
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|source| spawn_error(command, source))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(said);
    }
    println!("{said}{}", String::from_utf8_lossy(&output.stderr));
    Err(TaskError::Command { line: command_line(command), code: output.status.code() })
}

/// Creates the directory for the logs, which is kept after the demo.
fn logs() -> Result<PathBuf, TaskError> {
    let logs = binary("demo");
    fs::create_dir_all(&logs).map_err(|source| TaskError::File { path: logs.clone(), source })?;
    Ok(logs)
}

const CONFIG: &str = "mqbridge.toml";

const ROUTES: [(&str, &str); 4] = [
    (
        "orders.toml",
        r#"
[from]
queue = 'private$\orders'

[to]
connector = "rabbit"
exchange = "orders"
routing_key = "orders.{label}"
content_type = "text/xml"
"#,
    ),
    (
        "sealed.toml",
        r#"
[from]
queue = 'private$\sealed'

[to]
connector = "rabbit"
exchange = "orders"
routing_key = "sealed"

[security]
mode = "transparent"
"#,
    ),
    (
        "requests.toml",
        r#"
[from]
queue = 'private$\requests'

[to]
connector = "rabbit"
exchange = ""
routing_key = "requests"
"#,
    ),
    (
        "answers.toml",
        r#"
[from]
connector = "rabbit"
queue = "answers"

[to]
queue = 'DIRECT=OS:win01\private$\answers'
"#,
    ),
];

/// The destination of the route `answers`.
const ANSWERS: &str = r"DIRECT=OS:win01\private$\answers";

fn configure(directory: &Path, uri: &str, win01: &str) -> Result<PathBuf, TaskError> {
    let mut process = String::new();
    let _ = write!(
        process,
        r#"[queue_manager]
name = "bridge01"
state_dir = "state"
listen = ["127.0.0.1:0"]
ping = []

[addresses]
win01 = "{win01}"

[connectors.rabbit]
type = "amqp091"
uris = ["{uri}"]

[admin]
socket = "admin.sock"

[log]
format = "text"
"#
    );
    let config = directory.join(CONFIG);
    let routes = directory.join("routes");
    let file = |path: &Path, source| TaskError::File { path: path.to_owned(), source };
    let write = |path: PathBuf, text: &str| fs::write(&path, text).map_err(|source| file(&path, source));
    fs::create_dir_all(&routes).map_err(|source| file(&routes, source))?;
    write(config.clone(), &process)?;
    for (name, route) in ROUTES {
        write(routes.join(name), route)?;
    }
    Ok(config)
}

fn consumer(broker: &PrivateBroker, options: &[&str]) -> Command {
    let mut command = Command::new(binary("examples/consumer"));
    command.args([&broker.uri(), "orders", "orders-demo"]).args(options);
    command
}

/// A child process whose output goes to a log file. It is killed when this is dropped.
struct Running {
    name: &'static str,
    child: Child,
    log: PathBuf,
}

impl Running {
    /// Starts the process and waits until it prints `words`. Also returns the word that follows them.
    fn start(name: &'static str, command: &mut Command, logs: &Path, words: &str) -> Result<(Self, String), TaskError> {
        let log = logs.join(name).with_extension("log");
        let failed = |source| TaskError::File { path: log.clone(), source };
        let file = File::create(&log).map_err(failed)?;
        command.stdin(Stdio::null()).stdout(file.try_clone().map_err(failed)?).stderr(file);
        let child = command.spawn().map_err(|source| spawn_error(command, source))?;
        let mut running = Self { name, child, log };
        let end = clock() + TIMEOUT;
        while clock() < end && !running.has_ended()? {
            let said = running.output()?;
            // The last line may still be incomplete.
            let told = said.split_once(words).and_then(|(_, told)| Some(told.split_once('\n')?.0));
            if let Some(word) = told.map(|told| told.split(' ').next().unwrap_or_default().to_owned()) {
                return Ok((running, word));
            }
            thread::sleep(POLL_INTERVAL);
        }
        println!("{}", running.output()?);
        Err(TaskError::Other(format!("{name} did not start; its output is above")))
    }

    /// Returns the output so far.
    fn output(&self) -> Result<String, TaskError> {
        fs::read_to_string(&self.log).map_err(|source| TaskError::File { path: self.log.clone(), source })
    }

    fn has_ended(&mut self) -> Result<bool, TaskError> {
        let failed = |source| TaskError::Spawn { program: self.name.to_owned(), source };
        self.child.try_wait().map(|status| status.is_some()).map_err(failed)
    }

    fn stop(&mut self) -> Result<(), TaskError> {
        // A minimal system has only the `kill` of the shell.
        quietly(Command::new("sh").args(["-c", "kill -TERM $0", &self.child.id().to_string()]))?;
        self.wait()
    }

    /// Waits until the process exits, and checks that it succeeded.
    fn wait(&mut self) -> Result<(), TaskError> {
        let end = clock() + 2 * TIMEOUT;
        while !self.has_ended()? {
            if clock() > end {
                return Err(TaskError::Other(format!(
                    "{} did not exit in time; see {}",
                    self.name,
                    self.log.display()
                )));
            }
            thread::sleep(POLL_INTERVAL);
        }
        let failed = |source| TaskError::Spawn { program: self.name.to_owned(), source };
        let status = self.child.wait().map_err(failed)?;
        let why = || TaskError::Other(format!("{} ended with {status}; see {}", self.name, self.log.display()));
        status.success().then_some(()).ok_or_else(why)
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Drop for Running {
    fn drop(&mut self) {
        // After a successful demo the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
