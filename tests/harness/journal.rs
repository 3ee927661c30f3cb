//! A process that logs sample events to the journal.

use std::path::Path;

use mqbridge::internals::config::{LogConfig, LogFormat, LogLevel};
use mqbridge::internals::telemetry::log;

/// If `MQBRIDGE_TEST_JOURNAL` names a socket, logs in the format `MQBRIDGE_TEST_FORMAT` and exits with 42.
pub fn log_and_exit_if_asked() {
    let Some(journal) = std::env::var_os("MQBRIDGE_TEST_JOURNAL") else { return };
    std::panic::set_hook(Box::new(|_| std::process::exit(1)));
    let format = match std::env::var("MQBRIDGE_TEST_FORMAT").unwrap().as_str() {
        "auto" => LogFormat::Auto,
        "journald" => LogFormat::Journald,
        "json" => LogFormat::Json,
        _ => LogFormat::Text,
    };
    let config = LogConfig { format, level: LogLevel::Debug, ..LogConfig::default() };
    let handle = log::init(&config, &[], Path::new(&journal)).unwrap();
    tracing::warn!(
        event = "message_refused", route = %"orders", queue = %r"private$\orders", message_id = %r"c778ca24\7", attempt = 3,
        redelivered = true, reason = "one line\nand another=\n", "refused a message"
    );
    tracing::error!(event = "store_failed");
    tracing::debug!(event = "message_stored", r#type = "x", "ä");
    tracing::info!(target: "lapin::a", { error.code = 5 }, "it says");
    // Each flush waits at most two seconds, and the writer thread may be delayed for longer.
    (0..30).for_each(|_| handle.flush());
    std::process::exit(42);
}
