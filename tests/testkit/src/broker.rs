use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::boot_slot::{Boot, BootSlot};
use crate::cluster::{Peers, name};
use crate::process::{Watchdog, freeze, run, signal};
use crate::scratch::private_dir;
use crate::{Certificates, PortBlock, Release, ScratchDir, TestkitError};

/// The start script, in the first of the release's program directories.
const SERVER: &str = "rabbitmq-server";
/// The server's name in error messages.
const NAME: &str = "the RabbitMQ node";

/// A node starts in about five seconds on an idle machine, but much more slowly beside builds and other nodes.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(50);
/// Raises Erlang's handshake timeout between nodes, which include `rabbitmqctl`, from seven seconds to the maximum.
const LONG_HANDSHAKE: &str = "-kernel net_setuptime 120";
/// Keeps the idle schedulers of `rabbitmqctl` from spinning, which would take CPU time from the tests.
const NO_BUSY_WAIT: &str = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none";

/// `/proc` reports process times in hundredths of a second, whatever the kernel's own tick rate is.
const TICKS_PER_SECOND: u64 = 100;

/// The options of a RabbitMQ node.
#[derive(Clone, Debug, Default)]
pub struct BrokerOptions {
    /// Plugins to enable, such as `rabbitmq_management` and `rabbitmq_shovel`; none by default.
    pub plugins: Vec<&'static str>,
    /// Whether the node also has a TLS listener.
    pub tls: Tls,
    /// The RabbitMQ version; [`Release::of_this_run`] if not set.
    pub release: Option<Release>,
}

/// The TLS mode of a node. Its certificates are generated when the node is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// No TLS listener.
    #[default]
    Off,
    /// A TLS listener that asks for no client certificate.
    Plain,
    /// A TLS listener that requires a client certificate and uses its common name, `guest`, as the user (SASL mechanism
    /// EXTERNAL).
    Mutual,
}

/// Offsets into the node's block of ports.
pub(crate) mod port {
    pub(crate) const AMQP: u16 = 0;
    pub(super) const AMQPS: u16 = 1;
    pub(super) const MANAGEMENT: u16 = 2;
    pub(super) const DISTRIBUTION: u16 = 3;
    pub(crate) const EPMD: u16 = 4;
    /// The first port of the range that `rabbitmqctl` uses.
    pub(super) const CONTROL: u16 = 5;
}

/// A private RabbitMQ node on loopback, with its own Erlang port mapper and the user `guest`/`guest`.
///
/// It is killed and its directory is removed when it is dropped, or when this process ends for any reason. The methods
/// block; a start takes about five seconds.
#[derive(Debug)]
pub struct PrivateBroker {
    // Fields are dropped in order: the processes must stop before their ports and files are released.
    node: Mutex<Node>,
    ports: PortBlock,
    peers: Peers,
    certificates: Option<Certificates>,
    scratch: ScratchDir,
    /// Directories for the node's `PATH`. The first one has the RabbitMQ scripts.
    programs: Vec<PathBuf>,
}

impl PrivateBroker {
    /// Installs this run's RabbitMQ version if it is missing and this process may do so.
    pub fn install_if_missing() -> Result<(), TestkitError> {
        Release::of_this_run().install_if_missing()
    }

    /// Starts a node without plugins and without TLS.
    pub fn running() -> Result<Self, TestkitError> {
        let broker = Self::new(BrokerOptions::default())?;
        broker.start()?;
        Ok(broker)
    }

    /// Prepares a node: its ports are claimed and its addresses known, but nothing listens yet.
    pub fn new(options: BrokerOptions) -> Result<Self, TestkitError> {
        let ports = [PortBlock::claim()?];
        let peers = Peers::at(&ports)?;
        let [ports] = ports;
        Self::one_of(&peers, ports, options)
    }

    /// Prepares a node of a cluster.
    pub(crate) fn one_of(peers: &Peers, ports: PortBlock, options: BrokerOptions) -> Result<Self, TestkitError> {
        let release = options.release.unwrap_or_else(Release::of_this_run);
        release.install_if_missing()?;
        let programs = release.directories()?;
        let scratch = ScratchDir::new("rabbitmq")?;
        let home = scratch.path();
        for name in ["mnesia", "log", "home"] {
            private_dir(&home.join(name))?;
        }
        write_cookie(&home.join("home/.erlang.cookie"), &peers.cookie)?;
        let certificates = match options.tls {
            Tls::Off => None,
            Tls::Plain | Tls::Mutual => Some(Certificates::make(&home.join("tls"), "guest")?),
        };
        let mut plugins = options.plugins;
        if options.tls == Tls::Mutual {
            plugins.push("rabbitmq_auth_mechanism_ssl");
        }
        write(&home.join("enabled_plugins"), &format!("[{}].\n", plugins.join(",")))?;
        let management = plugins.iter().any(|name| name.starts_with("rabbitmq_management"));
        let mut lines = configuration(&ports, management, options.tls, certificates.as_ref());
        lines.extend(peers.configuration());
        write(&home.join("rabbitmq.conf"), &(lines.join("\n") + "\n"))?;
        let watchdog = Watchdog::over(home)?;
        let node = Mutex::new(Node { beam: None, port_mapper: None, next_boot: Boot::First, watchdog });
        Ok(Self { node, ports, peers: peers.clone(), certificates, scratch, programs })
    }

    /// Starts the node and waits until it accepts connections. Does nothing if it is already running. If too many
    /// other nodes are booting on this machine, it waits for them first.
    pub fn start(&self) -> Result<(), TestkitError> {
        let mut node = self.node();
        if node.beam.is_some() {
            return Ok(());
        }
        let slot = BootSlot::claim(node.next_boot)?;
        self.boot(&mut node, &slot)
    }

    /// Starts a new node in a slot that it shares with the other nodes of its cluster.
    pub(crate) fn start_in(&self, slot: &BootSlot) -> Result<(), TestkitError> {
        self.boot(&mut self.node(), slot)
    }

    fn boot(&self, node: &mut Node, _slot: &BootSlot) -> Result<(), TestkitError> {
        node.next_boot = Boot::Restart;
        self.start_port_mapper(node)?;
        self.rename_old_logs()?;
        let console = self.file("log/console.out")?;
        let mut server = Command::new(self.script(SERVER));
        self.environment(&mut server);
        // With input allowed, the script `exec`s the Erlang VM, so the child process is the node itself.
        server
            .env("RABBITMQ_ALLOW_INPUT", "1")
            // By default each scheduler is bound to a core, and waits for it even while another one is free.
            .env("RABBITMQ_SCHEDULER_BIND_TYPE", "u")
            .env(
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                format!("-noinput -start_epmd false -kernel inet_dist_use_interface {{127,0,0,1}} {LONG_HANDSHAKE}"),
            )
            .stdout(duplicate(&console)?)
            .stderr(console);
        let beam = node.spawn(&mut server)?;
        let waited = self.await_service(node, beam);
        if waited.is_err() {
            node.kill_beam()?;
        }
        waited
    }

    /// Starts the node's port mapper, which the other nodes of a cluster also use.
    pub(crate) fn map_ports(&self) -> Result<(), TestkitError> {
        self.start_port_mapper(&mut self.node())
    }

    /// Kills the node with SIGKILL to simulate a crash. Its data is kept for the next [`start`](Self::start).
    pub fn kill(&self) -> Result<(), TestkitError> {
        self.node().kill_beam()
    }

    /// Crashes the node and starts it again on the same data and ports.
    pub fn restart(&self) -> Result<(), TestkitError> {
        let mut node = self.node();
        // Claim the slot first, so that the wait for it does not lengthen the outage.
        let slot = BootSlot::claim(Boot::Restart)?;
        node.kill_beam()?;
        self.boot(&mut node, &slot)
    }

    /// Freezes the node (SIGSTOP): the kernel still accepts its connections, but nothing answers.
    pub fn pause(&self) -> Result<(), TestkitError> {
        freeze(self.pid()?)
    }

    /// Resumes a paused node (SIGCONT).
    pub fn resume(&self) -> Result<(), TestkitError> {
        signal("CONT", self.pid()?)
    }

    /// Runs `rabbitmqctl` against the node (about 0.3 s) and returns what it printed.
    pub fn rabbitmqctl(&self, arguments: &[&str]) -> Result<String, TestkitError> {
        run(self.rabbitmqctl_command().arg("-q").args(arguments))
    }

    /// Returns `rabbitmqctl` with the environment that leads it to the node.
    pub fn rabbitmqctl_command(&self) -> Command {
        let mut command = Command::new(self.script("rabbitmqctl"));
        self.environment(&mut command);
        command
    }

    /// Returns the user and system CPU time that the node has used since it started.
    pub fn cpu_time(&self) -> Result<Duration, TestkitError> {
        let path = PathBuf::from(format!("/proc/{}/stat", self.pid()?));
        let stat = fs::read_to_string(&path).map_err(TestkitError::file("reading", &path))?;
        // The second field, the name in parentheses, may hold spaces: count from its end. utime and stime are the
        // 14th and 15th fields of the line.
        let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
        Ok(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
    }

    /// Returns the AMQP URI, with credentials.
    pub fn uri(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.port())
    }

    /// Returns the URI for AMQP over TLS, with credentials.
    pub fn tls_uri(&self) -> String {
        format!("amqps://guest:guest@localhost:{}/%2f", self.tls_port())
    }

    /// The AMQP port.
    pub fn port(&self) -> u16 {
        self.ports.port(port::AMQP)
    }

    /// The port of AMQP over TLS; nothing listens there when TLS is off.
    pub fn tls_port(&self) -> u16 {
        self.ports.port(port::AMQPS)
    }

    /// The port of the management plugin's HTTP interface; nothing listens there without the plugin.
    pub fn management_port(&self) -> u16 {
        self.ports.port(port::MANAGEMENT)
    }

    /// Returns the certificates of the TLS listener, if there is one.
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// Returns the node's directory, which has `log/`, `rabbitmq.conf` and `mnesia/`.
    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    fn node(&self) -> MutexGuard<'_, Node> {
        // Ignore poisoning: after a test has panicked, the processes must still be stopped.
        self.node.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pid(&self) -> Result<u32, TestkitError> {
        self.node().beam.as_ref().map(Child::id).ok_or(TestkitError::NotRunning(NAME))
    }

    fn script(&self, name: &str) -> PathBuf {
        self.programs.first().map_or_else(|| name.into(), |scripts| scripts.join(name))
    }

    fn environment(&self, command: &mut Command) {
        let home = self.directory();
        let control = self.ports.port(port::CONTROL);
        let rest = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(self.programs.iter().cloned().chain(std::env::split_paths(&rest)));
        // Clear the environment, so that no variable points the node to other files or nodes.
        command
            .env_clear()
            .env("PATH", path.unwrap_or(rest))
            .env("LANG", "C.UTF-8")
            .env("HOME", home.join("home"))
            .env("RABBITMQ_NODENAME", name(&self.ports))
            .env("RABBITMQ_USE_LONGNAME", "false")
            .env("RABBITMQ_CONF_ENV_FILE", home.join("no-env.conf"))
            .env("RABBITMQ_CONFIG_FILE", home.join("rabbitmq.conf"))
            .env("RABBITMQ_ADVANCED_CONFIG_FILE", home.join("advanced.config"))
            .env("RABBITMQ_MNESIA_BASE", home.join("mnesia"))
            .env("RABBITMQ_LOG_BASE", home.join("log"))
            .env("RABBITMQ_SCHEMA_DIR", home.join("schema"))
            .env("RABBITMQ_GENERATED_CONFIG_DIR", home.join("generated"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", home.join("enabled_plugins"))
            .env("RABBITMQ_PID_FILE", home.join("rabbitmq.pid"))
            .env("RABBITMQ_DIST_PORT", self.ports.port(port::DISTRIBUTION).to_string())
            .env("RABBITMQ_CTL_DIST_PORT_MIN", control.to_string())
            .env("RABBITMQ_CTL_DIST_PORT_MAX", self.ports.port(PortBlock::SIZE - 1).to_string())
            .env("RABBITMQ_CTL_ERL_ARGS", format!("{LONG_HANDSHAKE} {NO_BUSY_WAIT}"))
            .env("ERL_EPMD_PORT", self.peers.port_mapper.to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .current_dir(home)
            .stdin(Stdio::null());
    }

    fn start_port_mapper(&self, node: &mut Node) -> Result<(), TestkitError> {
        let port = self.ports.port(port::EPMD);
        if node.port_mapper.is_some() || port != self.peers.port_mapper {
            return Ok(());
        }
        let output = self.file("log/epmd.out")?;
        let mut epmd = Command::new("epmd");
        self.environment(&mut epmd);
        epmd.args(["-address", "127.0.0.1", "-port", &port.to_string()]).stdout(duplicate(&output)?).stderr(output);
        let child = node.spawn(&mut epmd)?;
        node.port_mapper = Some(child);
        Ok(())
    }

    fn await_service(&self, node: &mut Node, beam: Child) -> Result<(), TestkitError> {
        let (started, mut last_progress) = (Instant::now(), (Instant::now(), 0));
        let beam = node.beam.insert(beam);
        loop {
            let log = self.log();
            if log.contains("Server startup complete") {
                return Ok(());
            }
            // On a busy machine a start can take any time, but its log keeps growing.
            if log.len() != last_progress.1 {
                last_progress = (Instant::now(), log.len());
            }
            let ended = beam.try_wait().map_err(TestkitError::running(SERVER))?;
            let reason = match ended {
                Some(status) => format!("it exited with {status}"),
                None if last_progress.0.elapsed() > TIMEOUT => "its start has stalled".to_owned(),
                None => {
                    thread::sleep(POLL);
                    continue;
                }
            };
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            let log = lines[lines.len().saturating_sub(20)..].join("\n");
            return Err(TestkitError::NotStarted { server: NAME, seconds: started.elapsed().as_secs(), reason, log });
        }
    }

    /// Returns what the node has logged since its last start.
    fn log(&self) -> String {
        self.logs().iter().filter_map(|path| fs::read_to_string(path).ok()).collect()
    }

    fn logs(&self) -> Vec<PathBuf> {
        let Ok(entries) = fs::read_dir(self.directory().join("log")) else { return Vec::new() };
        let mut logs: Vec<_> = entries
            .filter_map(|entry| entry.ok().map(|entry| entry.path()))
            .filter(|path| path.extension().is_some_and(|end| end == "log"))
            .collect();
        logs.sort();
        logs
    }

    /// Renames the old logs, so that their startup message is not mistaken for that of the restarted node.
    fn rename_old_logs(&self) -> Result<(), TestkitError> {
        for path in self.logs() {
            fs::rename(&path, path.with_extension("log.old")).map_err(TestkitError::file("renaming", &path))?;
        }
        Ok(())
    }

    fn file(&self, name: &str) -> Result<File, TestkitError> {
        let path = self.directory().join(name);
        OpenOptions::new().create(true).append(true).open(&path).map_err(TestkitError::file("opening", &path))
    }
}

/// The processes of a node.
#[derive(Debug)]
struct Node {
    beam: Option<Child>,
    port_mapper: Option<Child>,
    next_boot: Boot,
    watchdog: Watchdog,
}

impl Node {
    fn spawn(&mut self, command: &mut Command) -> Result<Child, TestkitError> {
        let program = command.get_program().to_string_lossy().into_owned();
        // In its own process group, the node does not receive the terminal's Ctrl-C.
        let child = command.process_group(0).spawn().map_err(TestkitError::running(&program))?;
        self.watchdog.add(&child)?;
        Ok(child)
    }

    fn kill_beam(&mut self) -> Result<(), TestkitError> {
        self.beam.take().map_or(Ok(()), |beam| self.end(beam))
    }

    fn end(&mut self, mut process: Child) -> Result<(), TestkitError> {
        // An error means that the process has already exited.
        let _ = process.kill();
        process.wait().map_err(TestkitError::running("the node"))?;
        self.watchdog.forget(process.id())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        for process in [self.beam.take(), self.port_mapper.take()].into_iter().flatten() {
            // If this fails, the watchdog kills the process.
            let _ = self.end(process);
        }
    }
}

fn configuration(ports: &PortBlock, management: bool, tls: Tls, certificates: Option<&Certificates>) -> Vec<String> {
    let mut lines = vec![
        format!("listeners.tcp.1 = 127.0.0.1:{}", ports.port(port::AMQP)),
        "loopback_users.guest = true".to_owned(),
        "log.console = false".to_owned(),
        "log.file.level = info".to_owned(),
        "disk_free_limit.absolute = 64MB".to_owned(),
        "vm_memory_high_watermark.absolute = 4GB".to_owned(),
    ];
    if management {
        lines.push("management.tcp.ip = 127.0.0.1".to_owned());
        lines.push(format!("management.tcp.port = {}", ports.port(port::MANAGEMENT)));
    }
    if let Some(certificates) = certificates {
        let mutual = tls == Tls::Mutual;
        lines.extend([
            format!("listeners.ssl.1 = 127.0.0.1:{}", ports.port(port::AMQPS)),
            format!("ssl_options.cacertfile = {}", certificates.authority_file().display()),
            format!("ssl_options.certfile = {}", certificates.server_file().display()),
            format!("ssl_options.keyfile = {}", certificates.server_key_file().display()),
            "ssl_options.versions.1 = tlsv1.3".to_owned(),
            "ssl_options.versions.2 = tlsv1.2".to_owned(),
            format!("ssl_options.verify = {}", if mutual { "verify_peer" } else { "verify_none" }),
            format!("ssl_options.fail_if_no_peer_cert = {mutual}"),
        ]);
        if mutual {
            lines.extend(
                [
                    "auth_mechanisms.1 = EXTERNAL",
                    "auth_mechanisms.2 = PLAIN",
                    "auth_mechanisms.3 = AMQPLAIN",
                    "ssl_cert_login_from = common_name",
                ]
                .map(str::to_owned),
            );
        }
    }
    lines
}

fn write(path: &Path, text: &str) -> Result<(), TestkitError> {
    fs::write(path, text).map_err(TestkitError::file("writing", path))
}

/// Writes the shared secret of the node and `rabbitmqctl`. Erlang requires that only its owner can read the file.
fn write_cookie(path: &Path, cookie: &str) -> Result<(), TestkitError> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o400)
        .open(path)
        .and_then(|mut file| file.write_all(cookie.as_bytes()))
        .map_err(TestkitError::file("writing", path))
}

fn duplicate(file: &File) -> Result<File, TestkitError> {
    file.try_clone().map_err(TestkitError::running("the node"))
}
