//! Each state change is logged as one line with stable names.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use connector_api::{Connector, InletOptions, Status};
use testkit::Proxy;
use tokio::time::timeout;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Metadata, Subscriber};

use crate::peer::{BrokerClient, TIMEOUT, await_status, connector};

#[derive(Clone)]
struct CapturedLog {
    lines: Arc<Mutex<Vec<BTreeMap<String, String>>>>,
    level: LevelFilter,
}

impl CapturedLog {
    /// Starts capturing this thread's log events.
    fn begin() -> (Self, DefaultGuard) {
        // With only one subscriber, the first thread to reach a call site decides whether it is enabled, and other
        // tests' threads have none. A second, disabled subscriber prevents that.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(Self { lines: Arc::default(), level: LevelFilter::OFF }));
        let log = Self { lines: Arc::default(), level: LevelFilter::INFO };
        (log.clone(), tracing::subscriber::set_default(log))
    }
}

impl Subscriber for CapturedLog {
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level && metadata.target().starts_with("connector_")
    }

    fn new_span(&self, _span: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = LogFields(BTreeMap::from([("level".to_owned(), event.metadata().level().to_string())]));
        event.record(&mut line);
        self.lines.lock().unwrap().push(line.0);
    }

    fn enter(&self, _span: &Id) {}

    fn exit(&self, _span: &Id) {}
}

struct LogFields(BTreeMap<String, String>);

impl Visit for LogFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}"));
    }
}

/// Runs on one thread, so that all events reach this test's subscriber.
#[tokio::test]
async fn each_change_of_state_is_one_line() {
    let peer = BrokerClient::shared().await;
    let (log, _guard) = CapturedLog::begin();
    let proxy = Proxy::to(peer.port()).unwrap();
    let connector = connector(&[&proxy.uri()]);
    let is_up = |status: &Status| matches!(status, Status::Up { .. });
    await_status(&connector, is_up).await;
    proxy.cut();
    await_status(&connector, |status| matches!(status, Status::Connecting { attempt: 4.., .. })).await;
    proxy.heal().unwrap();
    await_status(&connector, is_up).await;
    connector.close().await;

    let lines = log.lines.lock().unwrap().clone();
    let told: Vec<_> = lines.iter().map(|line| (line["level"].as_str(), line["event"].as_str())).collect();
    let expected = [
        ("INFO", "connector_up"),
        ("WARN", "connector_down"),
        ("WARN", "connector_retry"),
        ("INFO", "connector_up"),
        ("INFO", "connector_closed"),
    ];
    assert_eq!(told, expected, "and no line for each attempt: {lines:?}");
    assert!(lines.iter().all(|line| line["connector"] == "rabbit" && line["purpose"] == "publishing"), "{lines:?}");
    let address = format!("127.0.0.1:{}", proxy.port());
    assert_eq!(lines[0]["peer"], format!("amqp://{address}/%2f"));
    assert_eq!(lines[1]["reason"], "the broker closed the connection");
    assert!(lines[2]["reason"].contains(&address) && lines[2]["attempt"] == "1", "{:?}", lines[2]);
    assert!(!format!("{lines:?}").contains("guest"), "{lines:?}");
}

#[tokio::test]
async fn each_queue_problem_is_logged_as_one_line() {
    let peer = BrokerClient::shared().await;
    let source = peer.source().await;
    let (log, _guard) = CapturedLog::begin();
    let connector = connector(&[peer.uri()]);
    let options = InletOptions { route: "inward".to_owned(), address: source.queue.clone(), prefetch: 5 };
    let mut inlet = timeout(TIMEOUT, connector.inlet(options.clone())).await.expect("an inlet opens");
    peer.delete(&source.queue).await;
    for _ in 0..3 {
        timeout(TIMEOUT, inlet.receive()).await.expect("receiving ends").unwrap_err();
    }
    let mut inlet = timeout(TIMEOUT, connector.inlet(options)).await.expect("an inlet opens");
    for _ in 0..3 {
        timeout(TIMEOUT, inlet.receive()).await.expect("receiving ends").unwrap_err();
    }
    connector.close().await;

    let lines = log.lines.lock().unwrap().clone();
    let told: Vec<_> = lines.iter().map(|line| (line["level"].as_str(), line["event"].as_str())).collect();
    let expected =
        [("INFO", "connector_up"), ("WARN", "inlet_failed"), ("WARN", "inlet_failed"), ("INFO", "connector_closed")];
    assert_eq!(told, expected, "{lines:?}");
    assert!(lines[0]["purpose"] == "consuming" && lines[3]["purpose"] == "consuming", "{lines:?}");
    for line in &lines[1..3] {
        assert!(line["route"] == "inward" && line["queue"] == source.queue, "{line:?}");
    }
    assert!(lines[1]["reason"].contains("cancelled") && lines[1]["reason"].contains("deleted"), "{lines:?}");
    assert!(lines[2]["reason"].contains("404"), "{lines:?}");
}
