//! The connector for AMQP 1.0: RabbitMQ 4, Azure Service Bus and other brokers.
//!
//! Each outlet and each inlet is a task with its own connection and one session, so a broker error or limit affects
//! only one route. One more connection per direction only monitors the broker for the status.
//!
//! Frames, performatives and the transport come from fe2o3-amqp. Sessions and links are implemented here, because the
//! library's own hide what the contract needs: the peer's identity and whether it grants credit. They also write each
//! frame to the socket separately.

mod address;
mod artemis;
mod cbs;
mod connection;
mod decode;
mod dialect;
mod direction;
mod encode;
mod error;
mod frame_stream;
mod inbox;
mod inlet;
mod link;
mod message_form;
mod node_checks;
mod outcome;
mod outlet;
mod receiver;
mod request;
mod sasl;
mod sender;
mod session;
mod settings;
mod target;
mod tls;
mod token;
mod writer;

use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{
    BrokerEntity, Connector, CredentialSource, Fault, Inlet, InletOptions, Outlet, OutletOptions, QueueCounts,
    Reporter, SharedCredentials, Status,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub use crate::dialect::BrokerKind;
use crate::direction::Direction;
use crate::inlet::InletTasks;
use crate::node_checks::NodeCheck;
use crate::outlet::OutletHandle;
pub use crate::settings::{ConfigError, Login, Settings};
pub use crate::token::{AccessToken, TokenSource};

const CLOSED: &str = "the connector is closed";
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// The connector for one configured AMQP 1.0 broker. Methods that start a connection must be called inside a tokio
/// runtime.
pub struct Amqp10Connector {
    settings: Arc<Settings>,
    credentials: Arc<SharedCredentials>,
    reporter: Arc<Reporter>,
    publishing: Arc<Direction>,
    consuming: Arc<Direction>,
    inlets: InletTasks,
    stop: DropGuard,
    tasks: TaskTracker,
}

impl Amqp10Connector {
    /// Creates a connector and validates the settings. Reads no file and does not connect.
    pub fn new(settings: Settings) -> Result<Self, ConfigError> {
        settings.check()?;
        let settings = Arc::new(settings);
        let credentials = Arc::new(SharedCredentials::new(settings.to_credentials()));
        let reporter = Arc::new(Reporter::new(&settings.name, Arc::clone(&credentials), settings.clock));
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        let [publishing, consuming] = ["publishing", "consuming"]
            .map(|purpose| Direction::new(purpose, &settings, &credentials, &reporter, &stop, &tasks));
        let (inlets, stop) = (InletTasks::default(), stop.drop_guard());
        Ok(Self { settings, credentials, reporter, publishing, consuming, inlets, stop, tasks })
    }

    async fn ask(&self, questions: Vec<NodeCheck<'_>>, limit: Duration) -> Result<Vec<Fault>, Fault> {
        let settings = self.settings.with_credentials(&self.credentials.current());
        node_checks::ask(&settings, &self.reporter, questions, limit).await
    }

    /// Waits for the route's backoff to end and for the broker to be connected.
    async fn turn(direction: &Direction, mut status: watch::Receiver<Status>, route: &str) {
        direction.pause(route).await;
        if status.wait_for(Status::is_connected).await.is_err() {
            pending::<()>().await;
        }
    }
}

impl Connector for Amqp10Connector {
    fn name(&self) -> &str {
        &self.settings.name
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.publishing.start()
    }

    fn inlet_status(&self) -> watch::Receiver<Status> {
        self.consuming.start()
    }

    fn set_credential_source(&self, source: CredentialSource) {
        let (connector, settings) = (self.settings.name.clone(), Arc::clone(&self.settings));
        let checked = move || {
            let credentials = source()?;
            settings.with_credentials(&credentials).check().map_err(|error| error.to_string())?;
            Ok(credentials)
        };
        let log = move || tracing::info!(event = "credentials_reloaded", connector, "credentials reloaded");
        self.credentials.set_source(Box::new(checked), log);
    }

    fn begin(&self, route: &str) {
        self.publishing.reset_backoff(route);
        self.consuming.reset_backoff(route);
        self.publishing.set_address_limit(route, None);
    }

    fn restrict_addresses(&self, route: &str, example: &str) {
        self.publishing.set_address_limit(route, Some(address::AddressLimit::Like(example.to_owned())));
    }

    fn restrict_to_queues(&self, route: &str) {
        self.publishing.set_address_limit(route, Some(address::AddressLimit::Queue));
    }

    fn held_up(&self, route: &str) -> Option<Fault> {
        self.publishing.held_up(route)
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        let status = self.status();
        Box::pin(async move {
            Self::turn(&self.publishing, status, &options.route).await;
            Box::new(OutletHandle::open(Arc::clone(&self.publishing), options.route)) as Box<dyn Outlet>
        })
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        let status = self.inlet_status();
        Box::pin(async move {
            self.inlets.wait_for_predecessors(&options.address).await;
            Self::turn(&self.consuming, status, &options.route).await;
            self.inlets.open(Arc::clone(&self.consuming), options)
        })
    }

    /// The protocol has no counts, so this only waits for the broker.
    fn queue_counts<'a>(&'a self, route: &'a str, _: &'a str) -> BoxFuture<'a, Option<QueueCounts>> {
        Self::turn(&self.consuming, self.inlet_status(), route).map(|()| None).boxed()
    }

    fn probe(&self, limit: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.ask(Vec::new(), limit).map(|answer| answer.map(drop)).boxed()
    }

    fn missing<'a>(&'a self, wanted: &'a [BrokerEntity], limit: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        let questions = wanted.iter().filter_map(|entity| match entity {
            BrokerEntity::Exchange(name) if name.is_empty() => None,
            BrokerEntity::Exchange(name) => Some(NodeCheck::Exchange(name)),
            BrokerEntity::Queue(name) => Some(NodeCheck::Source(name)),
        });
        self.ask(questions.collect(), limit).boxed()
    }

    fn unfit<'a>(&'a self, sources: &'a [String], limit: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        self.ask(sources.iter().map(|name| NodeCheck::Kind(name)).collect(), limit).boxed()
    }

    fn unwritable<'a>(&'a self, targets: &'a [String], limit: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        self.ask(targets.iter().map(|name| NodeCheck::Target(name)).collect(), limit).boxed()
    }

    fn why_unchecked(&self, limit: Duration) -> BoxFuture<'_, Result<Option<String>, Fault>> {
        self.ask(vec![NodeCheck::Lookup], limit)
            .map(|answer| answer.map(|mut faults| Some(faults.pop()?.reveal().reason.clone())))
            .boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.stop.token().cancel();
        self.tasks.close();
        self.publishing.show(Status::Closed);
        self.consuming.show(Status::Closed);
        timeout(CLOSE_LIMIT, self.tasks.wait()).map(drop).boxed()
    }
}

impl fmt::Debug for Amqp10Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, credentials) = (&self.settings.name, self.credentials.current());
        f.debug_struct("Amqp10Connector").field("name", name).field("uris", &credentials.uris).finish_non_exhaustive()
    }
}

/// The fuzzing entry point. Returns whether the bytes parse as a frame (without its length prefix), and whether they
/// parse as a message.
#[doc(hidden)]
pub fn parses(input: &[u8]) -> (bool, bool) {
    let payload = bytes::Bytes::copy_from_slice(input);
    let is_message = |kind: BrokerKind, jms| {
        let dialect = kind.dialect();
        let form = message_form::MessageForm { dialect, jms_property_names: jms, jms_text_messages: jms, clock: || 0 };
        decode::incoming(&payload, "", form).is_some()
    };
    receiver::parse(&payload);
    // These forms reach every parser of names, values and bodies.
    let results = [(BrokerKind::RabbitMq, false), (BrokerKind::ActiveMq, false), (BrokerKind::ServiceBus, true)]
        .map(|(kind, jms)| is_message(kind, jms));
    (frame_stream::decode(input.into()).is_ok(), results.contains(&true))
}
