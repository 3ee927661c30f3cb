//! Adapts two queues of any broker to the conformance kit. A local proxy breaks the connections.
#![allow(clippy::panic, clippy::expect_used, reason = "a check fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "the checks run in real time")]

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use clap::Parser;
use connector_amqp10::{Amqp10Connector, BrokerKind, Settings};
use connector_api::conformance::{ArrivedMessage, CHECKS, SourceQueue, TestBroker, run_check};
use connector_api::{Address, BrokerConfig, BrokerEntity, BrokerUri, Connector, InletOptions, TlsFiles};
use testkit::Proxy;
use tokio::net::lookup_host;
use tokio::time::timeout;

pub(crate) const URI_VARIABLE: &str = "MQBRIDGE_BROKER_URI";
const TIMEOUT: Duration = Duration::from_mins(1);
/// How the message ids of the kit begin.
const ID_PREFIX: &str = "c778ca24-7c5a-4060-80c0-aeee428d53ae";

/// Runs the conformance kit against the AMQP 1.0 broker whose URI is in the variable `MQBRIDGE_BROKER_URI`.
#[derive(Clone, Debug, Parser)]
#[command(name = "cargo xtask conformance", bin_name = "cargo xtask conformance")]
pub(crate) struct Arguments {
    /// Two empty queues that nothing else uses, without sessions or duplicate detection
    #[arg(value_name = "QUEUE", num_args = 2, required = true)]
    queues: Vec<String>,
    /// The empty queue that gets the dead letters of the first queue
    #[arg(long, value_name = "QUEUE")]
    dead_letters: Option<String>,
    /// Also use names that do not exist. Only for a broker that does not create queues
    #[arg(long)]
    missing_names: bool,
    /// The silence after which a queue counts as empty. On Service Bus, more than the lock duration
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0)]
    quiet: f32,
    /// The CA certificates for amqps://
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// The connector's setting of the same name
    #[arg(long, value_parser = dialect)]
    dialect: Option<BrokerKind>,
    /// Run only the checks whose names contain this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
}

fn dialect(text: &str) -> Result<BrokerKind, String> {
    let names: Vec<_> = BrokerKind::NAMES.iter().map(|(name, _)| *name).collect();
    let known = BrokerKind::NAMES.iter().find(|(name, _)| *name == text);
    known.map(|(_, kind)| *kind).ok_or_else(|| format!("use one of {}", names.join(", ")))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckResult {
    Passed,
    /// The panic message has the details.
    Failed,
    Skipped(&'static str),
}

/// Runs the checks in turn. Fails if the broker or a queue is unusable, and never removes a message that is not the kit's.
pub(crate) async fn run(
    uri: &str,
    arguments: Arguments,
    mut report: impl FnMut(&str, CheckResult),
) -> Result<(), String> {
    let uri = BrokerUri::parse(uri).map_err(|error| format!("{URI_VARIABLE}: {error}"))?;
    let quiet = Duration::try_from_secs_f32(arguments.quiet).map_err(|error| format!("--quiet: {error}"))?;
    let checks: Vec<_> =
        CHECKS.iter().filter(|check| check.contains(arguments.only.as_deref().unwrap_or_default())).collect();
    if checks.is_empty() || arguments.queues[0] == arguments.queues[1] {
        return Err("name two different queues, and with --only a part of a check's name".to_owned());
    }
    let queues = Arc::new(Queues { uri, arguments, quiet });
    let address = queues.verify().await?;
    for check in checks {
        if let Some(reason) = queues.why_skipped(check) {
            report(check, CheckResult::Skipped(reason));
            continue;
        }
        queues.empty_all().await?;
        let proxy = Proxy::refusing_for(address).map_err(|error| error.to_string())?;
        proxy.heal().map_err(|error| error.to_string())?;
        let rig = OwnBroker {
            queues: Arc::clone(&queues),
            proxy,
            taken: AtomicUsize::new(0),
            freezes: check.contains("freezes"),
        };
        let outcome = tokio::spawn(async move { run_check(check, &rig).await }).await;
        report(check, if outcome.is_ok() { CheckResult::Passed } else { CheckResult::Failed });
    }
    queues.empty_all().await
}

struct Queues {
    uri: BrokerUri,
    arguments: Arguments,
    quiet: Duration,
}

impl Queues {
    fn names(&self) -> impl Iterator<Item = &String> {
        self.arguments.queues.iter().chain(&self.arguments.dead_letters)
    }

    fn connector(&self, connect_to: Option<SocketAddr>, heartbeat: Duration) -> Result<Amqp10Connector, String> {
        let tls = TlsFiles { ca_file: self.arguments.ca_file.clone(), client: None };
        let broker = BrokerConfig { tls, heartbeat, ..BrokerConfig::new(vec![self.uri.clone()]) };
        let clock = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as i64);
        let settings =
            Settings { dialect: self.arguments.dialect, connect_to, ..Settings::new("conformance", broker, clock) };
        Amqp10Connector::new(settings).map_err(|error| error.to_string())
    }

    /// Checks the login and the queues. Returns the address at which the broker answers.
    async fn verify(&self) -> Result<SocketAddr, String> {
        let addresses =
            lookup_host((self.uri.host(), self.uri.port())).await.map_err(|error| format!("{}: {error}", self.uri))?;
        let wanted: Vec<_> = self.names().cloned().map(BrokerEntity::Queue).collect();
        let mut last_error = format!("{} has no address", self.uri);
        for address in addresses {
            match self.connector(Some(address), TIMEOUT)?.missing(&wanted, TIMEOUT).await {
                Ok(missing) if missing.is_empty() => return Ok(address),
                Ok(missing) => return Err(connector_api::conformance::reasons(&missing).join("\n")),
                Err(error) => last_error.clone_from(&error.reveal().reason),
            }
        }
        Err(last_error)
    }

    fn why_skipped(&self, check: &str) -> Option<&'static str> {
        let needs = |words: &[&str]| words.iter().any(|word| check.contains(word));
        if needs(&["negative_confirm", "blocked", "deleted"]) {
            Some("it must fill, block or delete a queue")
        } else if needs(&["unroutable", "missing", "disturb"]) && !self.arguments.missing_names {
            Some("it needs --missing-names")
        } else if needs(&["dead_letters", "prefetch"]) && self.arguments.dead_letters.is_none() {
            Some("it needs --dead-letters")
        } else {
            None
        }
    }

    async fn empty_all(&self) -> Result<(), String> {
        let drains = futures_util::future::join_all(self.names().map(|name| self.drain(name))).await;
        drains.into_iter().try_for_each(|drain| drain.map(drop))
    }

    async fn drain(&self, queue: &str) -> Result<Vec<ArrivedMessage>, String> {
        let connector = self.connector(None, TIMEOUT)?;
        // The silence counts from when the broker is known to answer.
        connector.probe(TIMEOUT).await.map_err(|fault| fault.reveal().reason.clone())?;
        let options = InletOptions { route: "conformance".to_owned(), address: queue.to_owned(), prefetch: 500 };
        let mut inlet = timeout(TIMEOUT, connector.inlet(options)).await.map_err(|_| "the broker is unreachable")?;
        let mut arrived = Vec::new();
        let outcome = loop {
            match timeout(self.quiet, inlet.receive()).await {
                Ok(Ok(delivery))
                    if delivery.message.message_id.as_ref().is_some_and(|id| id.starts_with(ID_PREFIX)) =>
                {
                    arrived.push(ArrivedMessage::from(&delivery.message));
                    delivery.accept();
                }
                Ok(Ok(_)) => break Err(format!("{queue:?} has messages of another program; use empty queues")),
                Ok(Err(error)) => break Err(error.to_string()),
                Err(_) => break Ok(arrived),
            }
        };
        timeout(TIMEOUT, inlet.close()).await.map_err(|_| "the broker does not answer")?;
        connector.close().await;
        outcome
    }
}

struct OwnBroker {
    queues: Arc<Queues>,
    proxy: Proxy,
    taken: AtomicUsize,
    freezes: bool,
}

fn at(name: &str) -> Address {
    Address { exchange: String::new(), routing_key: name.to_owned() }
}

impl TestBroker for OwnBroker {
    fn connector(&self) -> Box<dyn Connector> {
        let heartbeat = if self.freezes { Duration::from_secs(5) } else { TIMEOUT };
        let proxy = SocketAddr::from((Ipv4Addr::LOCALHOST, self.proxy.port()));
        Box::new(self.queues.connector(Some(proxy), heartbeat).expect("the settings were verified"))
    }

    async fn destination(&self) -> Address {
        at(&self.queues.arguments.queues[self.taken.fetch_add(1, Ordering::Relaxed)])
    }

    async fn unroutable(&self) -> Address {
        at("no-such-queue")
    }

    async fn refusing(&self) -> Address {
        panic!("this check must be skipped")
    }

    async fn source(&self) -> SourceQueue {
        let entrance = self.destination().await;
        let dead_letters = at(self.queues.arguments.dead_letters.as_deref().unwrap_or_default());
        SourceQueue { queue: entrance.routing_key.clone(), entrance, dead_letters }
    }

    async fn delete(&self, _: &str) {
        panic!("this check must be skipped")
    }

    async fn arrived(&self, address: &Address) -> Vec<ArrivedMessage> {
        match address.routing_key.as_str() {
            "" => Vec::new(),
            queue => self.queues.drain(queue).await.expect("the queue can be read"),
        }
    }

    async fn disconnect(&self) {
        self.proxy.cut();
    }

    async fn freeze(&self) {
        self.proxy.stall();
    }

    async fn reconnect(&self) {
        self.proxy.heal().expect("the proxy listens again");
    }

    async fn block(&self) {
        panic!("this check must be skipped")
    }

    async fn unblock(&self) {
        panic!("this check must be skipped")
    }

    fn secrets(&self) -> Vec<String> {
        self.queues.uri.password().map(|password| password.expose().to_owned()).into_iter().collect()
    }

    /// Below the limit of Service Bus Standard.
    fn largest_body(&self) -> usize {
        200_000
    }

    fn marks_redeliveries(&self) -> bool {
        false
    }
}
