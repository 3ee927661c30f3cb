//! The real log, configured by a bridge's own files, for the tasks of one thread.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use mqbridge::internals::telemetry::line::Layout;
use mqbridge::internals::telemetry::log::{self, Record, Sink};
use test_support::wait::pass;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::layer::SubscriberExt;

use crate::harness::capture;
use crate::harness::setup::Setup;

pub(crate) struct ThreadLog {
    records: Records,
    seconds_passed: Arc<AtomicI64>,
    _guard: DefaultGuard,
}

#[derive(Clone, Default)]
struct Records(Arc<Mutex<Vec<Record>>>);

impl Sink for Records {
    fn put(&self, record: Record) -> bool {
        // To the bridge, the jumps of the test's clock look like a suspended machine.
        if !record.line.contains("time_gap") {
            self.0.lock().unwrap().push(record);
        }
        true
    }

    fn flush(&self, _: Duration) {}
}

impl ThreadLog {
    pub(crate) fn of(folder: &Path) -> Self {
        // With a single subscriber, other threads would decide which call sites are enabled.
        capture::install();
        let config = crate::harness::bridge::config(folder);
        let (records, seconds_passed) = (Records::default(), Arc::<AtomicI64>::default());
        let passed = Arc::clone(&seconds_passed);
        let clock = move || Timestamp::now() + SignedDuration::from_secs(passed.load(Ordering::Relaxed));
        let (layer, handle) = log::layer(config.log, &[], Layout::Plain, records.clone(), clock);
        handle.apply(&config);
        let guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
        Self { records, seconds_passed, _guard: guard }
    }

    pub(crate) fn records(&self) -> Vec<Record> {
        self.records.0.lock().unwrap().clone()
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.records().into_iter().map(|record| record.line).collect()
    }

    pub(crate) fn with(&self, part: &str) -> Vec<String> {
        self.lines().into_iter().filter(|line| line.contains(part)).collect()
    }

    /// Advances the clocks of the log, the runtime and the bridge.
    pub(crate) async fn pass(&self, setup: &Setup, seconds: u32) {
        let passed = self.seconds_passed.fetch_add(seconds.into(), Ordering::Relaxed) + i64::from(seconds);
        setup.set_forward(passed);
        pass(Duration::from_secs(seconds.into())).await;
    }

    /// Advances the clocks to the next line that contains `part`.
    pub(crate) async fn pass_until(&self, setup: &Setup, seconds: u32, part: &str) {
        let before = self.with(part).len();
        self.pass(setup, seconds).await;
        super::until(part, || self.with(part).len() > before).await;
    }
}
