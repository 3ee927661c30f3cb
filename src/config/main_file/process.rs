//! The process-wide sections of `mqbridge.toml`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use msmq::wire::MAX_PACKET_SIZE;

use super::directory;
use super::directory::DirectoryConfig;
use crate::config::names::queue_name::MachineNames;
use crate::config::reading::files::FileUse;
use crate::config::reading::raw::{Located, Section};
use crate::security::{KeyCache, Keyring, Provider, PublicKey};
use crate::text::Quoted;

/// `[queue_manager]`: the bridge's identity and settings as an MSMQ queue manager.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueManagerConfig {
    /// The computer name that senders use.
    pub name: String,
    /// Other names and addresses that refer to this machine.
    pub accept_as: Vec<String>,
    /// The directory for the identity, queues and keys.
    pub state_dir: PathBuf,
    /// TCP addresses to listen on; empty only if all routes pull. `[::]` covers all local addresses, including IPv4.
    pub listen: Vec<SocketAddr>,
    /// UDP addresses on which pings are answered; empty to disable.
    pub ping: Vec<SocketAddr>,
    /// Maximum number of concurrent sessions. Further connections are closed immediately.
    pub max_sessions: usize,
    /// Maximum packet size in bytes, including headers.
    pub max_message: u32,
    /// How far a sender's clock may be off before its messages count as expired.
    pub clock_skew: Duration,
    /// How long the handshake of a session may take (MS-MQQB 3.1.2.1).
    pub handshake_timeout: Duration,
    /// How long the rest of a packet may take after its first byte has arrived.
    pub slow_sender_timeout: Duration,
    /// How long a session may be without messages before it is closed (MS-MQQB 3.1.2.2).
    pub idle_timeout: Duration,
    /// Delay before reconnecting to a machine; each further failure doubles it (MS-MQQB 3.1.2.3).
    pub retry_interval: Duration,
    /// Upper limit of the reconnect delay.
    pub retry_interval_max: Duration,
    /// Whether to ping another machine before connecting to it (MS-MQQB 3.1.5.2.2).
    pub ping_first: bool,
    /// Timeout for connecting to one address.
    pub connect_timeout: Duration,
    /// Whether to send the negative acknowledgments that Windows withholds for security (MS-MQQB 3.1.7.15).
    pub insecure_nacks: bool,
    /// How long a shutdown waits for outstanding confirms and for connectors to close.
    pub shutdown_timeout: Duration,
}

impl QueueManagerConfig {
    /// Returns whether the host part of a direct name refers to this machine.
    pub fn is_called(&self, address: &str) -> bool {
        self.names().is_called(address)
    }

    pub(in crate::config) fn names(&self) -> MachineNames<'_> {
        MachineNames { name: &self.name, accept_as: &self.accept_as }
    }
}

/// `[store]`: quotas of the durable queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    /// Maximum bytes in all queues together. Beyond it no messages are accepted, and none are dropped.
    pub quota: u64,
    /// Maximum bytes in the journal of sent messages.
    pub journal_quota: u64,
    /// Maximum bytes in each of the two dead-letter queues and in the queue of unreadable packets. When one is full,
    /// messages stay in their current queue.
    pub dead_letter_quota: u64,
    /// `refused_quota`, if it is set.
    pub(in crate::config) given_refused_quota: Option<u64>,
}

impl StoreConfig {
    /// Returns the size limit of each queue for refused messages. 0 means that none are kept.
    pub(crate) fn refused_quota(&self) -> u64 {
        self.given_refused_quota.unwrap_or((self.quota / 10).min(1 << 30))
    }
}

/// `[keys]`: the keys that senders encrypt for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeysConfig {
    /// The private key as PEM; the one in the state directory if `None`.
    pub private_key_file: Option<PathBuf>,
    /// Key files of the Windows cryptographic providers that use a different key.
    pub of_providers: BTreeMap<Provider, PathBuf>,
    /// Keys that are no longer published but still decrypt bodies, in addition to those in the state directory.
    pub former_key_files: Vec<PathBuf>,
}

/// `[key_cache]`: the cache of body encryption keys, which avoids an RSA operation for each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyCacheConfig {
    /// Maximum number of sending machines in the cache.
    pub machines: NonZeroUsize,
    /// Maximum number of keys for each machine.
    pub keys_per_machine: NonZeroUsize,
    /// How long a key stays in the cache.
    pub lifetime: Duration,
    /// Maximum bytes that the cache takes.
    pub memory: u64,
}

impl Default for KeyCacheConfig {
    fn default() -> Self {
        const MACHINES: NonZeroUsize = NonZeroUsize::new(1_000_000).unwrap();
        const KEYS_PER_MACHINE: NonZeroUsize = NonZeroUsize::new(16).unwrap();
        Self {
            machines: MACHINES,
            keys_per_machine: KEYS_PER_MACHINE,
            lifetime: Duration::from_hours(12),
            memory: KeyCache::DEFAULT_MEMORY,
        }
    }
}

/// `[admin]`: the control socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminConfig {
    /// The path of the Unix socket.
    pub socket: PathBuf,
}

/// `[http]`: the listener for health probes, metrics and the status page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// The TCP address to listen on.
    pub listen: SocketAddr,
    /// Whether to serve the status page in addition to probes and metrics.
    pub page: bool,
    /// Host names accepted for the status page, in addition to IP addresses and this machine's names.
    pub hosts: Vec<String>,
    /// How many body bytes the status page shows of set-aside messages. With `None`, it shows neither bodies nor
    /// labels.
    pub body_preview: Option<usize>,
}

/// `[log]`: log format, level and rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// The output format and destination.
    pub format: LogFormat,
    /// The lowest level that is logged.
    pub level: LogLevel,
    /// Maximum lines for one event and route in ten seconds. Further ones are only counted.
    pub repeat_limit: u32,
    /// The interval of the line that shows that the bridge is alive.
    pub heartbeat: Duration,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { format: LogFormat::Auto, level: LogLevel::Info, repeat_limit: 10, heartbeat: Duration::from_mins(5) }
    }
}

/// The format and destination of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Journal fields if stderr is connected to the journal, otherwise text.
    Auto,
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
    /// Fields in systemd's journal; text on stderr while the journal is unavailable.
    Journald,
}

impl LogFormat {
    const WORDS: [(&'static str, Self); 4] =
        [("auto", Self::Auto), ("text", Self::Text), ("json", Self::Json), ("journald", Self::Journald)];
}

/// The lowest level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Failures that need an operator's immediate attention.
    Error,
    /// Every refusal and dead letter.
    Warn,
    /// State changes and the summary.
    Info,
    /// Every message.
    Debug,
    /// The internals of libraries.
    Trace,
}

impl LogLevel {
    /// All levels, by their names in the configuration.
    pub const WORDS: [(&'static str, Self); 5] = [
        (Self::Error.word(), Self::Error),
        (Self::Warn.word(), Self::Warn),
        (Self::Info.word(), Self::Info),
        (Self::Debug.word(), Self::Debug),
        (Self::Trace.word(), Self::Trace),
    ];

    /// Returns the name used in the configuration.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

/// Error for an unknown log level name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log level must be error, warn, info, debug or trace")]
pub struct ParseLogLevelError;

impl FromStr for LogLevel {
    type Err = ParseLogLevelError;

    fn from_str(word: &str) -> Result<Self, ParseLogLevelError> {
        Self::WORDS.into_iter().find(|(known, _)| *known == word).map(|(_, level)| level).ok_or(ParseLogLevelError)
    }
}

/// The sections of `mqbridge.toml` except connectors and routes.
pub(in crate::config) struct ProcessSections {
    pub(in crate::config) queue_manager: QueueManagerConfig,
    pub(in crate::config) store: StoreConfig,
    pub(in crate::config) keys: KeysConfig,
    pub(in crate::config) key_cache: KeyCacheConfig,
    pub(in crate::config) directory: Option<DirectoryConfig>,
    /// Whether there is a `[directory]` section, even an invalid one.
    pub(in crate::config) has_directory: bool,
    pub(in crate::config) admin: AdminConfig,
    pub(in crate::config) http: Option<HttpConfig>,
    pub(in crate::config) log: LogConfig,
    pub(in crate::config) routes_dir: Option<Located<PathBuf>>,
    /// The line of a password that is written in the file itself.
    pub(in crate::config) secret_line: Option<u32>,
    /// The line of `listen = []`.
    pub(in crate::config) empty_listen_line: Option<u32>,
}

const ONE_SECOND: Duration = Duration::from_secs(1);
const ONE_HOUR: Duration = Duration::from_hours(1);
const ONE_DAY: Duration = Duration::from_hours(24);

/// Reads the process-wide sections.
pub(in crate::config) fn read(root: &Section<'_>) -> ProcessSections {
    let manager = root.section("queue_manager");
    let queue_manager = read_queue_manager(&manager);
    let admin = read_admin(&root.section("admin"), &queue_manager);
    let (directory, secret_line) = directory::read(&root.section("directory"));
    ProcessSections {
        store: read_store(&root.section("store")),
        keys: read_keys(&root.section("keys")),
        key_cache: read_key_cache(&root.section("key_cache")),
        directory,
        has_directory: root.has("directory"),
        admin,
        http: read_http(&root.section("http")),
        log: read_log(&root.section("log")),
        routes_dir: root.path("routes_dir", FileUse::OurOwn),
        queue_manager,
        secret_line,
        empty_listen_line: manager.key_line("listen").filter(|_| manager.is_empty_list("listen")),
    }
}

fn read_queue_manager(section: &Section<'_>) -> QueueManagerConfig {
    let name = section.text("name").and_then(|name| section.parsed("name", &name, machine_name));
    if name.is_none() && !section.has("name") {
        section.missing("name", "write the computer name that senders use, such as name = \"bridge01\"");
    }
    let accept_as = section.texts("accept_as").unwrap_or_default();
    let accept_as = accept_as.iter().filter_map(|name| section.parsed("accept_as", name, machine_name));
    let accept_as = accept_as.map(|name| name.value).collect();
    let state_dir = section.path("state_dir", FileUse::OurOwn);
    let listen = read_addresses(section, "listen", "[::]:1801");
    let mut ping = read_addresses(section, "ping", "[::]:3527");
    // An answer to a ping invites a connection.
    if listen.is_empty() && !section.has("ping") {
        ping.clear();
    }
    let timeout = |key, default| section.time(key, ONE_SECOND..=ONE_HOUR).map_or(default, |time| time.value);
    let (retry_interval, retry_interval_max) = read_retry_intervals(section);
    let config = QueueManagerConfig {
        name: name.map_or_default(|name| name.value),
        accept_as,
        state_dir: state_dir.map_or_else(|| PathBuf::from("/var/lib/mqbridge"), |path| path.value),
        listen,
        ping,
        max_sessions: section
            .integer("max_sessions", 1..=65_535)
            .map_or(1024, |number| usize::try_from(number.value).unwrap_or(usize::MAX)),
        max_message: section
            .size("max_message", 1024..=u64::from(MAX_PACKET_SIZE))
            .map_or(MAX_PACKET_SIZE, |size| u32::try_from(size.value).unwrap_or(MAX_PACKET_SIZE)),
        clock_skew: section
            .time("clock_skew", Duration::ZERO..=ONE_DAY)
            .map_or(Duration::from_mins(5), |time| time.value),
        handshake_timeout: timeout("handshake_timeout", Duration::from_mins(1)),
        slow_sender_timeout: timeout("slow_sender_timeout", Duration::from_mins(1)),
        idle_timeout: timeout("idle_timeout", Duration::from_mins(5)),
        retry_interval,
        retry_interval_max,
        ping_first: section.flag("ping_first").is_some_and(|flag| flag.value),
        connect_timeout: timeout("connect_timeout", Duration::from_secs(5)),
        insecure_nacks: section.flag("insecure_nacks").is_some_and(|flag| flag.value),
        shutdown_timeout: timeout("shutdown_timeout", Duration::from_secs(30)),
    };
    section.finish();
    config
}

/// Reads the first and the longest delay. The default of either gives way to the other's value.
fn read_retry_intervals(section: &Section<'_>) -> (Duration, Duration) {
    const FIRST: Duration = Duration::from_secs(5);
    const LONGEST: Duration = Duration::from_mins(1);
    let first = section.time("retry_interval", Duration::from_millis(100)..=ONE_HOUR).map(|time| time.value);
    let longest = section.time("retry_interval_max", ONE_SECOND..=ONE_HOUR).map(|time| time.value);
    let first = first.unwrap_or_else(|| FIRST.min(longest.unwrap_or(LONGEST)));
    if longest.is_some_and(|longest| longest < first) {
        let text = "is shorter than retry_interval, so every delay is retry_interval; raise it or remove it";
        section.key_warning("retry_interval_max", text.to_owned());
    }
    (first, longest.unwrap_or(LONGEST).max(first))
}

/// Validates a machine's name or IP address.
fn machine_name(text: &str) -> Result<String, String> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok(text.to_owned());
    }
    let is_fine = !text.is_empty()
        && text.len() <= 256
        && !text.starts_with(['.', '-'])
        && text.chars().all(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_' | '.'));
    if is_fine {
        return Ok(text.to_owned());
    }
    Err(format!("{} is neither the name nor the address of a machine (without port or queue)", Quoted(text)))
}

fn read_addresses(section: &Section<'_>, key: &'static str, default: &str) -> Vec<SocketAddr> {
    if !section.has(key) {
        let _ = section.texts(key);
        return default.parse().into_iter().collect();
    }
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for text in section.texts(key).unwrap_or_default() {
        let Some(address) = section.parsed(key, &text, |text| socket_address(text, default)) else { continue };
        if addresses.contains(&address.value) {
            section.error(key, address.line, format!("{} is listed twice", Quoted(&text.value)));
            continue;
        }
        addresses.push(address.value);
    }
    addresses
}

fn socket_address(text: &str, example: &str) -> Result<SocketAddr, String> {
    match (text.parse::<SocketAddr>(), text.parse::<IpAddr>()) {
        (Ok(address), _) => Ok(address),
        (_, Ok(ip)) => {
            let port = example.rsplit_once(':').map_or("", |(_, port)| port);
            let with_port = if ip.is_ipv6() { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") };
            Err(format!("{} has no port; write \"{with_port}\"", Quoted(text)))
        }
        _ => Err(format!("{} is not an IP address and port such as \"{example}\"", Quoted(text))),
    }
}

fn read_store(section: &Section<'_>) -> StoreConfig {
    let quota = section.size("quota", 1 << 20..=1 << 50).map_or(10 << 30, |size| size.value);
    let gibibyte = |key| section.size(key, 1 << 20..=1 << 50).map_or(1 << 30, |size| size.value);
    let (journal_quota, dead_letter_quota) = (gibibyte("journal_quota"), gibibyte("dead_letter_quota"));
    let refused_quota = section.size("refused_quota", 0..=1 << 50);
    // Anyone who reaches the port can fill this queue.
    if let Some(size) = refused_quota.as_ref().filter(|size| size.value > quota / 2) {
        let text = "failed messages could take the store from the routes; set at most half of [store] quota";
        section.error("refused_quota", size.line, text.to_owned());
    }
    section.finish();
    StoreConfig { quota, journal_quota, dead_letter_quota, given_refused_quota: refused_quota.map(|size| size.value) }
}

fn read_keys(section: &Section<'_>) -> KeysConfig {
    let key = FileUse::PrivateKey { min_bits: Provider::Aes.min_key_bits() };
    let private_key_file = section.path("private_key_file", key).map(|path| path.value);
    let mut of_providers = BTreeMap::new();
    for (name, provider) in [("base", Provider::Base), ("enhanced", Provider::Enhanced), ("aes", Provider::Aes)] {
        let section = section.section(name);
        let file = section.path("private_key_file", FileUse::PrivateKey { min_bits: provider.min_key_bits() });
        if section.is_present() && !section.has("private_key_file") {
            section
                .missing("private_key_file", &format!("write the key of the {name} provider, or remove [keys.{name}]"));
        }
        section.finish();
        of_providers.extend(file.map(|file| (provider, file.value)));
    }
    // A former key may have belonged to any provider.
    let former = FileUse::PrivateKey { min_bits: PublicKey::MIN_BITS };
    let former_key_files: Vec<_> =
        section.paths("former_key_files", former).unwrap_or_default().into_iter().map(|path| path.value).collect();
    if former_key_files.len() > Keyring::MAX_FORMER {
        let text = format!("at most {} former keys are tried; remove the oldest", Keyring::MAX_FORMER);
        section.key_error("former_key_files", text);
    }
    section.finish();
    KeysConfig { private_key_file, of_providers, former_key_files }
}

fn read_key_cache(section: &Section<'_>) -> KeyCacheConfig {
    let defaults = KeyCacheConfig::default();
    let number = |number: Option<Located<u64>>, default| {
        number.and_then(|number| usize::try_from(number.value).ok()).and_then(NonZeroUsize::new).unwrap_or(default)
    };
    let config = KeyCacheConfig {
        machines: number(section.integer("machines", 1..=1_000_000), defaults.machines),
        keys_per_machine: number(section.integer("keys_per_machine", 1..=10_000), defaults.keys_per_machine),
        lifetime: section.time("lifetime", ONE_SECOND..=ONE_DAY * 366).map_or(defaults.lifetime, |time| time.value),
        memory: section.size("memory", 64 << 10..=1 << 40).map_or(defaults.memory, |size| size.value),
    };
    section.finish();
    config
}

fn read_admin(section: &Section<'_>, queue_manager: &QueueManagerConfig) -> AdminConfig {
    /// `sockaddr_un.sun_path` has 108 bytes, a NUL among them.
    const MAX_SOCKET_PATH: usize = 107;
    let given = section.path("socket", FileUse::OurOwn);
    let socket = given.map_or_else(|| queue_manager.state_dir.join("admin.sock"), |path| path.value);
    let length = socket.as_os_str().len();
    if length > MAX_SOCKET_PATH {
        let shown = socket.display();
        section.key_error(
            "socket",
            format!("the path of a socket has at most {MAX_SOCKET_PATH} bytes; {shown} has {length}"),
        );
    }
    section.finish();
    AdminConfig { socket }
}

fn read_http(section: &Section<'_>) -> Option<HttpConfig> {
    /// Default preview size in bytes, enough to recognise a message.
    const PREVIEW: usize = 256;
    let listen = section.text("listen");
    if listen.is_none() && section.is_present() && !section.has("listen") {
        section.missing("listen", "write listen = \"127.0.0.1:9180\", or remove [http]");
    }
    let listen = listen.and_then(|text| section.parsed("listen", &text, |text| socket_address(text, "127.0.0.1:9180")));
    let page = section.flag("page").is_none_or(|flag| flag.value);
    let hosts = section.texts("hosts").unwrap_or_default();
    let hosts =
        hosts.iter().filter_map(|name| section.parsed("hosts", name, host_name)).map(|name| name.value).collect();
    let shown = section.flag("body_preview").filter(|flag| flag.value);
    if let (Some(shown), Some(listen)) = (&shown, &listen)
        && page
        && !listen.value.ip().is_loopback()
    {
        let text = format!(
            "any client that reaches {} can read labels and the start of message bodies; the page has no password",
            listen.value
        );
        section.warning("body_preview", shown.line, text);
    }
    let limit = section.size("body_preview_limit", 1..=1 << 12);
    let limit = limit.map_or(PREVIEW, |size| usize::try_from(size.value).unwrap_or(PREVIEW));
    section.finish();
    listen.map(|address| HttpConfig { listen: address.value, page, hosts, body_preview: shown.map(|_| limit) })
}

/// Validates a host name as used in a browser's address bar.
fn host_name(text: &str) -> Result<String, String> {
    machine_name(text).map_err(|_| {
        format!("{} is not the name of a host such as \"status.corp.example\", without port", Quoted(text))
    })
}

fn read_log(section: &Section<'_>) -> LogConfig {
    let default = LogConfig::default();
    let config = LogConfig {
        format: section.choice("format", &LogFormat::WORDS).map_or(default.format, |format| format.value),
        level: section.choice("level", &LogLevel::WORDS).map_or(default.level, |level| level.value),
        heartbeat: section
            .time("heartbeat", ONE_SECOND..=ONE_DAY)
            .map_or(LogConfig::default().heartbeat, |time| time.value),
        repeat_limit: section
            .integer("repeat_limit", 1..=1_000_000)
            .map_or(default.repeat_limit, |limit| u32::try_from(limit.value).unwrap_or(u32::MAX)),
    };
    section.finish();
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_accepts_all_its_configured_names() {
        let machine = QueueManagerConfig {
            name: "bridge01".to_owned(),
            accept_as: vec!["Bridge01.corp.example".to_owned(), "10.1.2.3".to_owned(), "2001:db8::1".to_owned()],
            state_dir: PathBuf::new(),
            listen: Vec::new(),
            ping: Vec::new(),
            max_sessions: 1,
            max_message: 1,
            clock_skew: ONE_SECOND,
            handshake_timeout: ONE_SECOND,
            slow_sender_timeout: ONE_SECOND,
            idle_timeout: ONE_SECOND,
            retry_interval: ONE_SECOND,
            retry_interval_max: ONE_SECOND,
            ping_first: false,
            connect_timeout: ONE_SECOND,
            insecure_nacks: false,
            shutdown_timeout: ONE_SECOND,
        };
        for own in [
            "BRIDGE01",
            "bridge01.",
            ".",
            "localhost",
            "LocalHost",
            "127.0.0.1",
            "127.9.9.9",
            "::1",
            "bridge01.CORP.example",
            "10.1.2.3",
            "::ffff:10.1.2.3",
            "2001:DB8:0::1",
        ] {
            assert!(machine.is_called(own), "{own}");
        }
        for other in ["bridge02", "", "10.1.2.4", "bridge01.other.example", "corp.example"] {
            assert!(!machine.is_called(other), "{other}");
        }
    }
}
