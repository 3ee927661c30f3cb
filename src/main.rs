//! The `mqbridge` program: the library's commands, with the RabbitMQ connector.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use connector_amqp091::{Amqp091Connector, CHATTY_LOG_TARGETS};
use connector_api::Connector;
use mqbridge::commands::{BuiltInConnectors, CommandContext, Invocation};
use mqbridge::config::{ConnectorConfig, UriSource};
use mqbridge::daemon;

/// A message is allocated on one thread, stored on another and freed on a third. That causes lock contention in the C
/// library's allocator, especially musl's (docs/development/benchmarks.md, "The allocator").
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let shielded = daemon::shield_memory();
    let invocation = match Invocation::parse(std::env::args_os()) {
        Ok(invocation) => invocation,
        Err(exit) => return exit.into(),
    };
    let built_in = BuiltInConnectors { make_connector: connector, chatty_log_targets: &CHATTY_LOG_TARGETS };
    let mut context = CommandContext {
        out: &mut io::stdout(),
        err: &mut io::stderr(),
        environment: &|name| std::env::var(name).ok(),
        now: jiff::Timestamp::now(),
    };
    invocation.execute(&built_in, &shielded, &mut context).into()
}

fn connector(name: &str, config: &ConnectorConfig) -> Result<Arc<dyn Connector>, String> {
    match config {
        ConnectorConfig::Amqp091(config) => {
            let connector = Amqp091Connector::for_broker(name, config.with_uris(UriSource::brokers)?);
            Ok(Arc::new(connector.map_err(|error| error.to_string())?))
        }
    }
}
