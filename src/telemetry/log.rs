//! The log: one event, one line, on stderr or in systemd's journal.
//!
//! # How to write a line
//! ```
//! # let (route, class, why) = ("orders", "NACK_BAD_DST_Q", "no such queue");
//! tracing::warn!(event = "message_refused", route = %route, class = %class, reason = why, "refused a message");
//! ```
//! comes out as
//!
//! ```text
//! 2026-11-30T06:22:23.123Z  WARN route orders: refused a message  event=message_refused route=orders class=NACK_BAD_DST_Q reason="no such queue"
//! {"ts":"2026-11-30T06:22:23.123Z","level":"warn","event":"message_refused","route":"orders",…,"message":"refused a message"}
//! ```
//!
//! `event` is the stable name of what happened. Lines without one come from libraries: they are named after their
//! target, are logged only from WARN up unless the level is `debug` or `trace`, and keep only the fields that cannot
//! hold a message or a password. Control characters in values are escaped, so that no peer can forge a line, and values
//! are truncated at 2 KiB. The journal gets each field unescaped, under its name with the prefix `MQBRIDGE_`.
//!
//! A warning needs a row in `warnings.rs`, which adds its remedy, and an alert if it reports a loss.
//!
//! # Rate limiting
//! WARN and ERROR lines are limited by event and route: the first `repeat_limit` in ten seconds are logged, and the
//! others are counted. The count follows as one line with `suppressed` once the ten seconds are over and anything else
//! is logged or [`LogHandle::settle`] is called. The same applies to the INFO lines that a peer can trigger at will:
//! sessions being opened and closed. Other INFO lines are state changes or summaries, and are not limited. Neither are
//! DEBUG lines, nor the lines that open and close problems. A warning that each retry repeats is
//! logged once, unless the level is `debug`.
//!
//! Some events are the only record of a message. The line with their count also lists the ids, as `message_ids`.
//!
//! # Cost
//! A line is formatted by the thread that logs it, and written by a dedicated thread. If stderr blocks until 4 MiB of
//! lines are waiting, further lines are dropped and counted; the caller never blocks.

use std::fmt;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::{Mutex, RwLock};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

pub(crate) use super::journal::SOCKET as JOURNAL_SOCKET;
use super::journal::{self, Journal};
use super::limit::{LogRateLimiter, RateLimitKey, SuppressedLines};
use super::line::{Layout, LogLine, PROBLEM_EVENTS, Value};
use super::naming::Namer;
use super::repeats::Repeats;
use super::route_levels::{RouteLevels, Subject};
use super::sink::BackgroundSink;
pub use super::sink::{Record, Sink};
use super::warnings;
use crate::config::{Config, LogConfig, LogFormat, LogLevel};

/// Why the log can't be started.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A global subscriber is already installed.
    #[error("the log is already started")]
    AlreadyStarted,
    /// The writer thread cannot be spawned.
    #[error("cannot start the log thread: {0}")]
    Thread(io::Error),
}

/// Installs the process-wide log. It writes to the journal socket at `journal` if `[log] format` selects that, or is
/// unset and stderr is connected to the journal; otherwise to stderr.
///
/// `quiet` lists library targets that are never logged, because they duplicate the bridge's own events and print
/// message bodies.
pub fn init(config: &LogConfig, quiet: &'static [&'static str], journal: &Path) -> Result<LogHandle, LogError> {
    let format = match config.format {
        LogFormat::Auto if is_read_by(journal) => LogFormat::Journald,
        LogFormat::Auto => LogFormat::Text,
        chosen => chosen,
    };
    // If the socket cannot be created, fall back to stderr.
    let journal = (format == LogFormat::Journald).then(|| Journal::at(journal).ok()).flatten();
    let sink = BackgroundSink::start(io::stderr(), journal).map_err(LogError::Thread)?;
    let layout = if wants_colour() { Layout::Coloured } else { Layout::Plain };
    let (layer, handle) = layer(LogConfig { format, ..*config }, quiet, layout, sink, Timestamp::now);
    let subscriber = tracing_subscriber::registry().with(layer);
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LogError::AlreadyStarted)?;
    Ok(handle)
}

fn wants_colour() -> bool {
    let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
        || std::env::var_os("TERM").is_some_and(|terminal| terminal == "dumb");
    io::stderr().is_terminal() && !is_refused
}

fn is_read_by(journal: &Path) -> bool {
    let stream = std::env::var("JOURNAL_STREAM").ok();
    journal::reads_stderr(stream.as_deref()) && journal::is_there(journal)
}

/// Creates the log as a `tracing` layer with the given sink and clock.
pub fn layer(
    config: LogConfig,
    quiet: &'static [&'static str],
    layout: Layout,
    sink: impl Sink + 'static,
    clock: impl Fn() -> Timestamp + Send + Sync + 'static,
) -> (LogLayer, LogHandle) {
    let log = Arc::new(Log {
        format: config.format,
        layout,
        rules: RwLock::new(Rules::new(None).into()),
        repeats: Mutex::default(),
        namer: RwLock::default(),
        level: AtomicU8::new(rank(config.level)),
        quiet,
        limiter: Mutex::new(LogRateLimiter::new(config.repeat_limit)),
        lost: AtomicU64::new(0),
        has_lost_alert: AtomicBool::new(false),
        sink: Box::new(sink),
        clock: Box::new(clock),
    });
    (LogLayer(Arc::clone(&log)), LogHandle(log))
}

/// A handle for controlling the running log. Cheap to clone.
#[derive(Clone)]
pub struct LogHandle(Arc<Log>);

impl LogHandle {
    /// Applies the levels of the routes, starting with the next line.
    pub fn apply(&self, config: &Config) {
        let rules = Rules::new(RouteLevels::of(config));
        *self.0.rules.write() = Arc::new(rules);
        self.0.repeats.lock().set_routes(config.routes.len() + config.return_routes.len());
        tracing::callsite::rebuild_interest_cache();
    }

    /// Lets the lines name the machines and users that `namer` knows.
    pub(crate) fn set_namer(&self, namer: Weak<dyn Namer>) {
        *self.0.namer.write() = Some(namer);
    }

    /// Returns the current log level.
    pub fn level(&self) -> LogLevel {
        self.0.level()
    }

    /// Sets the log level, starting with the next line.
    pub fn set_level(&self, level: LogLevel) {
        self.0.level.store(rank(level), Ordering::Relaxed);
        // Each call site caches whether it is enabled.
        tracing::callsite::rebuild_interest_cache();
    }

    /// Sets the log level and logs the change, provided that the old or the new level includes INFO.
    pub fn change_level(&self, level: LogLevel) {
        let before = self.level();
        if before == level {
            return;
        }
        let say = || {
            let (from, to) = (before.word(), level.word());
            tracing::info!(event = "log_level_changed", from, to, "log level changed");
        };
        if level < before {
            say();
            self.set_level(level);
        } else {
            self.set_level(level);
            say();
        }
    }

    /// Logs the counts of suppressed lines that are due. Call it periodically, in case nothing else is logged.
    pub fn settle(&self) {
        let now = (self.0.clock)();
        let due = self.0.limiter.lock().take_over(now);
        let lists = self.0.limiter.lock().take_lists();
        self.0.show_suppressed(due.into_iter().chain(lists).collect(), now);
    }

    /// Logs all pending counts and waits up to two seconds for all lines to be written. Call it before the process
    /// ends.
    pub fn flush(&self) {
        const TIMEOUT: Duration = Duration::from_secs(2);
        let all = self.0.limiter.lock().take_all();
        self.0.show_suppressed(all, (self.0.clock)());
        self.0.sink.flush(TIMEOUT);
    }
}

impl fmt::Debug for LogHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogHandle").field("level", &self.level()).finish_non_exhaustive()
    }
}

/// The `tracing` layer that formats, rate-limits and writes events.
#[derive(Clone)]
pub struct LogLayer(Arc<Log>);

impl fmt::Debug for LogLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogLayer")
    }
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        // Exclude spans instead of requiring events, because a `tracing::enabled!` check is neither.
        !metadata.is_span() && self.0.shows(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::from_level(level_of(self.0.level().max(self.0.rules().most_verbose))))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Values are formatted while no lock is held: printing one may log something itself.
        let (rules, general, metadata) = (self.0.rules(), self.0.level(), event.metadata());
        // A problem can move between routes, so no route's level may decide about some of its lines.
        let level = match &rules.routes {
            Some(routes) if is_about_problem(metadata) => routes.most_verbose().map_or(general, |own| own.max(general)),
            Some(routes) => routes.level(Subject::of(event), general),
            None => general,
        };
        let is_shown = *metadata.level() <= level_of(level);
        if !is_shown && *metadata.level() > Level::INFO {
            return;
        }
        let mut line = LogLine::of(event, is_ours(metadata));
        warnings::add_remedy(&mut line);
        let is_wanted = if is_shown {
            level >= LogLevel::Debug || !self.0.leaves_out(&mut line)
        } else {
            AT_EVERY_LEVEL.contains(&line.event.as_str())
        };
        if is_wanted {
            let namer = self.0.namer.read().as_ref().and_then(Weak::upgrade);
            if let Some(namer) = namer {
                namer.add_to(&mut line);
            }
            self.0.put(&line);
        }
        if let Some(mut alert) = warnings::alert_for(&line, is_shown)
            && !self.0.leaves_out(&mut alert)
        {
            self.0.put(&alert);
        }
    }
}

/// What a reload can change, besides the level.
struct Rules {
    routes: Option<RouteLevels>,
    /// Lines up to this level may be logged even if the general level excludes them.
    most_verbose: LogLevel,
}

impl Rules {
    fn new(routes: Option<RouteLevels>) -> Self {
        // A loss raises its alert even if the level hides its warning, and some INFO lines appear at every level.
        let own = routes.as_ref().and_then(RouteLevels::most_verbose);
        Self { routes, most_verbose: own.map_or(LogLevel::Info, |own| own.max(LogLevel::Info)) }
    }
}

struct Log {
    format: LogFormat,
    layout: Layout,
    rules: RwLock<Arc<Rules>>,
    repeats: Mutex<Repeats>,
    /// Weak, because the log outlives the bridge.
    namer: RwLock<Option<Weak<dyn Namer>>>,
    level: AtomicU8,
    quiet: &'static [&'static str],
    limiter: Mutex<LogRateLimiter>,
    /// The number of lines dropped because the sink was full.
    lost: AtomicU64,
    /// Whether one of them reported a loss.
    has_lost_alert: AtomicBool,
    sink: Box<dyn Sink>,
    clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
}

impl Log {
    fn level(&self) -> LogLevel {
        let rank_now = self.level.load(Ordering::Relaxed);
        LEVELS.into_iter().find(|level| rank(*level) == rank_now).unwrap_or(LogLevel::Info)
    }

    fn shows(&self, metadata: &Metadata<'_>) -> bool {
        let level = self.level();
        // In `tracing`, a more verbose level compares as greater.
        if is_ours(metadata) {
            return *metadata.level() <= level_of(level.max(self.rules().most_verbose));
        }
        *metadata.level() <= level_of(level) && self.shows_library_event(metadata, level)
    }

    /// Whether a library's event is logged.
    fn shows_library_event(&self, metadata: &Metadata<'_>, level: LogLevel) -> bool {
        let is_quiet = |quiet: &&str| metadata.target().split("::").next() == Some(*quiet);
        !self.quiet.iter().any(is_quiet) && (*metadata.level() <= Level::WARN || level >= LogLevel::Debug)
    }

    /// Whether the line only repeats an earlier one, or is summed up in a later one.
    fn leaves_out(&self, line: &mut LogLine) -> bool {
        let mut repeats = self.repeats.lock();
        (self.format != LogFormat::Json && repeats.sum_up_start(line)) || repeats.is_repeat(line, (self.clock)())
    }

    fn put(&self, line: &LogLine) {
        let now = (self.clock)();
        let mut limiter = self.limiter.lock();
        let mut due = limiter.take_over(now);
        let is_info = line.level == Level::INFO;
        // Each problem has few lines, and its last one must never be lost.
        let is_warning = line.level <= Level::WARN && !line.event.starts_with(PROBLEM_EVENTS);
        let names_message = MESSAGE_EVENTS.contains(&line.event.as_str());
        let is_limited =
            is_warning || (is_info && (names_message || PEER_TRIGGERED_EVENTS.contains(&line.event.as_str())));
        let is_shown = !is_limited || {
            let route = line.text("route").map(str::to_owned);
            let listed_as = names_message.then(|| line.text("reason").unwrap_or_default().to_owned());
            let subject = RateLimitKey { event: line.event.clone(), route, is_info, listed_as };
            let is_admitted = limiter.admit(now, line.level, subject.clone());
            let id = line.text("message_id").filter(|_| names_message && !is_admitted);
            due.extend(id.and_then(|id| limiter.list(&subject, id)));
            is_admitted
        };
        drop(limiter);
        self.show_suppressed(due, now);
        if is_shown {
            self.show(line, now);
        }
    }

    fn show_suppressed(&self, suppressed: Vec<SuppressedLines>, now: Timestamp) {
        for SuppressedLines { subject, level, count, ids } in suppressed {
            let text = |name: &str, text: Option<String>| {
                Some((name.to_owned(), Value::Text(text.filter(|it| !it.is_empty())?)))
            };
            let count = Some(("suppressed".to_owned(), Value::Number(count.to_string())));
            let fields = [
                text("route", subject.route),
                text("reason", subject.listed_as),
                count,
                text("message_ids", Some(ids)),
            ];
            let (fields, message) =
                (fields.into_iter().flatten().collect(), "similar lines were suppressed".to_owned());
            self.show(&LogLine { level, event: subject.event, fields, message }, now);
        }
    }

    fn show(&self, line: &LogLine, now: Timestamp) {
        if !self.sink.put(self.record(line, now)) {
            let is_alert =
                line.text("warning").is_some() || line.level == Level::WARN && line.event == "message_discarded";
            self.has_lost_alert.fetch_or(is_alert, Ordering::Relaxed);
            self.lost.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let line = LogLine {
                level: Level::WARN,
                event: "log_lines_lost".to_owned(),
                fields: vec![("lost".to_owned(), Value::Number(lost.to_string()))],
                message: "log lines were dropped because the log output was blocked -> check the program that reads \
                          the log, and run mqbridge status to see problems and discarded messages"
                    .to_owned(),
            };
            if !self.sink.put(self.record(&line, now)) {
                self.lost.fetch_add(lost, Ordering::Relaxed);
            } else if self.has_lost_alert.swap(false, Ordering::Relaxed) {
                self.show(&warnings::alert("message_at_risk", &line), now);
            }
        }
    }

    fn record(&self, line: &LogLine, now: Timestamp) -> Record {
        let datagram = (self.format == LogFormat::Journald).then(|| journal::datagram(line));
        Record { line: line.render(self.format, self.layout, now), datagram }
    }

    fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read())
    }
}

/// The INFO events without which a reader of warnings could not tell a healthy bridge from a dead or restarted one.
const AT_EVERY_LEVEL: [&str; 2] = ["heartbeat", "starting"];

/// The INFO events that a peer can trigger without limit, and that are therefore rate-limited.
const PEER_TRIGGERED_EVENTS: [&str; 2] = ["session_opened", "session_closed"];

/// The events whose every message id must reach the log. Their `reason`, if any, is a fixed label.
const MESSAGE_EVENTS: [&str; 4] =
    ["message_discarded", "message_in_doubt", "message_not_delivered", "possible_duplicate"];

/// Whether an event is the bridge's own: those of libraries have no `event` field.
fn is_ours(metadata: &Metadata<'_>) -> bool {
    metadata.fields().field("event").is_some()
}

fn is_about_problem(metadata: &Metadata<'_>) -> bool {
    metadata.fields().field("problem").is_some()
}

const LEVELS: [LogLevel; 5] = [LogLevel::Error, LogLevel::Warn, LogLevel::Info, LogLevel::Debug, LogLevel::Trace];

const fn rank(level: LogLevel) -> u8 {
    level as u8
}

const fn level_of(level: LogLevel) -> Level {
    match level {
        LogLevel::Error => Level::ERROR,
        LogLevel::Warn => Level::WARN,
        LogLevel::Info => Level::INFO,
        LogLevel::Debug => Level::DEBUG,
        LogLevel::Trace => Level::TRACE,
    }
}
