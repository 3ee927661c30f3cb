//! Captures the log of all in-process bridges, as JSON and as text, at level `debug` and above.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use jiff::Timestamp;
use mqbridge::internals::config::{LogConfig, LogFormat, LogLevel};
use mqbridge::internals::telemetry::line::Layout;
use mqbridge::internals::telemetry::log::{self, Record, Sink};
use serde_json::Value;
use tracing_subscriber::layer::SubscriberExt;

use crate::harness::setup::Setup;

#[derive(Clone, Default)]
struct MemoryLogSink(Arc<Mutex<Vec<String>>>);

impl Sink for MemoryLogSink {
    fn put(&self, record: Record) -> bool {
        self.0.lock().unwrap().push(record.line);
        true
    }

    fn flush(&self, _: Duration) {}
}

struct CapturedLogs {
    json: MemoryLogSink,
    text: MemoryLogSink,
}

fn both() -> &'static CapturedLogs {
    static BOTH: OnceLock<CapturedLogs> = OnceLock::new();
    BOTH.get_or_init(|| {
        let both = CapturedLogs { json: MemoryLogSink::default(), text: MemoryLogSink::default() };
        let layer = |format, memory: &MemoryLogSink| {
            let config = LogConfig { format, level: LogLevel::Debug, repeat_limit: u32::MAX, ..LogConfig::default() };
            let (layer, handle) = log::layer(config, &[], Layout::Plain, memory.clone(), Timestamp::now);
            handle.apply(&super::bridge::config(Setup::new("", &[]).path()));
            layer
        };
        let subscriber = tracing_subscriber::registry()
            .with(layer(LogFormat::Json, &both.json))
            .with(layer(LogFormat::Text, &both.text));
        tracing::subscriber::set_global_default(subscriber).unwrap();
        both
    })
}

/// Starts capturing the log.
pub fn install() {
    both();
}

pub fn json() -> Vec<Value> {
    both().json.0.lock().unwrap().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub fn json_lines() -> Vec<String> {
    both().json.0.lock().unwrap().clone()
}

pub fn text() -> Vec<String> {
    both().text.0.lock().unwrap().iter().map(|line| line.trim_end().to_owned()).collect()
}

/// Waits for a matching log line and returns it.
pub async fn wait_for(what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    test_support::wait::eventually(what, || json().into_iter().find(|line| wanted(line))).await
}
