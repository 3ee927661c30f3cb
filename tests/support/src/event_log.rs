//! Captures the events that one thread logs, with their fields, and compares them with `docs/events.md`.

use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use serde_json::{Value, json};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use crate::event_docs::assert_documented;

/// The events of this thread at level `debug` and above, in the form of the JSON log. On a single-threaded runtime that
/// includes all tasks, but not the store's writer thread.
pub struct EventLog {
    lines: Recorder,
    _guard: DefaultGuard,
}

impl EventLog {
    /// Captures until the result is dropped.
    pub fn capture() -> Self {
        // With only one subscriber, the first thread to reach a call site decides whether it is enabled, and other
        // tests' threads have none. A second, disabled subscriber prevents that.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(tracing_subscriber::registry().with(LevelFilter::OFF)));
        let lines = Recorder::default();
        let subscriber = tracing_subscriber::registry().with(LevelFilter::DEBUG).with(lines.clone());
        Self { lines, _guard: tracing::subscriber::set_default(subscriber) }
    }

    /// Returns the lines of an event so far. Panics if the level or the fields of one differ from the manual.
    pub fn lines(&self, event: &str) -> Vec<Value> {
        let lines: Vec<_> =
            self.lines.0.lock().unwrap().iter().filter(|line| line["event"] == event).cloned().collect();
        lines.iter().for_each(assert_documented);
        lines
    }

    /// Returns the line of an event that must have been logged exactly once.
    #[track_caller]
    pub fn only(&self, event: &str) -> Value {
        let mut lines = self.lines(event);
        assert_eq!(lines.len(), 1, "{event}: {lines:?}");
        lines.remove(0)
    }

    /// Waits for the first line of an event.
    #[cfg(feature = "connector")]
    pub async fn wait_for(&self, event: &str) -> Value {
        crate::wait::eventually(event, || self.lines(event).into_iter().next()).await
    }
}

impl Drop for EventLog {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Ok(lines) = self.lines.0.lock()
        {
            lines.iter().skip(lines.len().saturating_sub(30)).for_each(|line| eprintln!("{line}"));
        }
    }
}

/// Asserts that the field `reason` of a line contains these words.
#[track_caller]
pub fn assert_reason(line: &Value, words: &str) {
    assert!(line["reason"].as_str().is_some_and(|reason| reason.contains(words)), "no {words:?} in {line}");
}

#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Vec<Value>>>);

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields(json!({ "level": event.metadata().level().as_str().to_lowercase() }));
        event.record(&mut fields);
        self.0.lock().unwrap().push(fields.0);
    }
}

struct Fields(Value);

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0[field.name()] = value.into();
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0[field.name()] = value.into();
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0[field.name()] = format!("{value:?}").into();
    }
}
