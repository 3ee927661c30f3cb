//! The connector for RabbitMQ over AMQP 0-9-1. This is the only crate that uses lapin.
//!
//! One connection publishes for all routes. A second one consumes, opened with the first inlet, so that a broker that
//! blocks publishers does not block incoming messages. Streams are read on a third. More connections are opened when channels run out. Each has a
//! supervisor task that connects, monitors, reports and reconnects. lapin's own recovery is not used, because the
//! caller must republish in-flight messages itself.
//!
//! Each [`Outlet`] is a channel in confirm mode, with a task that settles the published messages. Beyond the first
//! 32, an outlet has its channel only while it is in use. Messages are mandatory: the broker returns those it
//! cannot route, and a returned message is a failure even though the broker also confirms it. Each [`Inlet`] is a
//! channel with one consumer, manual acknowledgments and a prefetch that bounds memory.
//!
//! Only routes that [ask for it](Connector::declare) create anything in the broker. A missing exchange closes the
//! outlet's channel: in-flight messages settle as [`DeliveryError::Retry`](connector_api::DeliveryError::Retry) with
//! the broker's reply text, and the route's next outlet opens after a backoff of up to ten seconds. A missing or deleted
//! queue fails the inlet, with the same backoff.
//!
//! Every request has a time limit. A route whose request gets no answer, or makes the broker close the connection, makes
//! its next attempts on connections of its own.
//!
//! Deliveries are untrusted input and are sanitized before lapin parses them: deeply nested headers would otherwise
//! overflow the stack.

mod attribution;
mod backlog;
mod broker_channel;
mod burst;
mod channels;
mod closing_inlets;
mod confirm;
mod connection;
mod converted;
mod cork;
mod declarations;
mod decode;
mod delayed_exchange;
mod deliveries;
mod direct_reply;
mod encode;
mod entity_checks;
mod error;
mod in_flight;
mod inlet;
mod login;
mod on_demand;
mod opening;
mod outlet;
mod passive;
mod pool;
mod pool_status;
mod probe;
mod publisher;
mod replicas;
mod request_limit;
mod route_failures;
mod runtime;
mod sanitize;
mod settings;
mod side_connections;
mod stream;
mod subscribing;
mod supervised;
mod supervisor;
mod tls;
mod token_renewal;
mod topology;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{
    BrokerConfig, BrokerEntity, Connector, CredentialSource, Fault, Inlet, InletError, InletOptions, Outlet,
    OutletOptions, QueueCounts, QueueDeclaration, Status, StreamReader,
};
pub use connector_api::{BrokerUri, UriError};
pub use error::ConfigError;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join4};
use tokio::sync::{Semaphore, watch};

use crate::closing_inlets::ClosingInlets;
use crate::connection::BrokerConnection;
use crate::declarations::{Declarations, Usage};
use crate::direct_reply::DirectReplies;
use crate::on_demand::OnDemandOutlet;
use crate::outlet::OutletOpener;
use crate::pool::ConnectionPool;
use crate::replicas::ReadingPools;
use crate::settings::{ConnectionPurpose, PROBE_CLOSE_LIMIT, Settings};
use crate::side_connections::SideConnections;
use crate::stream::Start;
use crate::subscribing::Subscriber;

/// Log targets to silence: lapin duplicates this crate's events.
pub const CHATTY_LOG_TARGETS: [&str; 1] = ["lapin"];

/// The number of outlets that open their channel at once and keep it. With so few, an idle channel costs little, and a
/// channel limit of the broker shows before the first message.
const STANDING_OUTLETS: usize = 32;

/// The connector for one configured RabbitMQ broker or cluster.
pub struct Amqp091Connector {
    settings: Arc<Settings>,
    publishing: Arc<ConnectionPool>,
    outlets: Arc<OutletOpener>,
    /// Counts the outlets that keep their channel while they are idle.
    standing_outlets: Arc<Semaphore>,
    consuming: ConnectionPool,
    subscriber: Arc<Subscriber>,
    reading: ReadingPools,
    departures: Arc<ClosingInlets>,
    declarations: Declarations,
}

impl Amqp091Connector {
    /// Creates a connector with the name from the configuration, and validates the settings. Reads no file and does not
    /// connect.
    pub fn new(name: impl Into<String>, broker: BrokerConfig) -> Result<Self, ConfigError> {
        check_uris(&broker.uris, &broker.tls)?;
        let settings = Arc::new(Settings::new(name.into(), broker));
        let [publishing, consuming] = [ConnectionPurpose::Publishing, ConnectionPurpose::Consuming]
            .map(|purpose| ConnectionPool::new(purpose, &settings));
        let side = Arc::new(SideConnections::new(Arc::clone(&settings)));
        let declarations = Declarations::new(Arc::clone(&settings), Arc::clone(&side));
        let subscriber = Arc::new(Subscriber { routes: Arc::clone(&consuming.routes), side: Arc::clone(&side) });
        let reading = ReadingPools::new(Arc::clone(&settings), Arc::clone(&side));
        let direct_replies = DirectReplies::new(Arc::clone(&settings));
        let (publishing, confirm_timeout) = (Arc::new(publishing), settings.broker.confirm_timeout);
        let outlets = Arc::new(OutletOpener { pool: Arc::clone(&publishing), confirm_timeout, direct_replies, side });
        let standing_outlets = Arc::new(Semaphore::new(STANDING_OUTLETS));
        Ok(Self {
            reading,
            settings,
            publishing,
            outlets,
            standing_outlets,
            consuming,
            subscriber,
            departures: Arc::default(),
            declarations,
        })
    }
}

fn check_uris(uris: &[BrokerUri], tls: &connector_api::TlsFiles) -> Result<(), ConfigError> {
    let has_identity = tls.client.is_some();
    if uris.is_empty() {
        return Err(ConfigError::NoUri);
    }
    if uris.iter().any(|uri| login::is_by_certificate(uri) && !(uri.is_tls() && has_identity)) {
        return Err(ConfigError::NoCertificateForLogin);
    }
    if (tls.ca_file.is_some() || has_identity) && !uris.iter().any(BrokerUri::is_tls) {
        return Err(ConfigError::UnusedTls);
    }
    Ok(())
}

/// Methods that start a connection must be called inside a tokio runtime.
impl Connector for Amqp091Connector {
    fn name(&self) -> &str {
        &self.settings.name
    }

    fn status(&self) -> watch::Receiver<Status> {
        self.publishing.status()
    }

    fn inlet_status(&self) -> watch::Receiver<Status> {
        self.consuming.status()
    }

    fn set_credential_source(&self, source: CredentialSource) {
        let (connector, tls) = (self.settings.name.clone(), self.settings.broker.tls.clone());
        let checked = move || {
            let credentials = source()?;
            check_uris(&credentials.uris, &tls).map_err(|error| error.to_string())?;
            Ok(credentials)
        };
        let log = move || tracing::info!(event = "credentials_reloaded", connector, "credentials reloaded");
        self.settings.broker.uris.set_source(Box::new(checked), log);
    }

    fn begin(&self, route: &str) {
        self.publishing.routes.begin(route);
        self.consuming.routes.begin(route);
        self.declarations.forget(route);
    }

    fn declare(&self, route: &str, queues: Vec<QueueDeclaration>) -> bool {
        self.declarations.set(route, queues);
        true
    }

    fn keeps_expired(&self, route: &str) -> bool {
        self.declarations.keeps_expired(route)
    }

    fn held_up(&self, route: &str) -> Option<Fault> {
        let for_channel = self.publishing.held_up(route).or_else(|| self.consuming.held_up(route));
        for_channel.or_else(|| self.declarations.held_up(route))
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        self.publishing.start();
        async move {
            let route = options.route.as_str();
            let open = || Box::pin(self.outlets.open(route, Some(&self.declarations)));
            let on_demand = |outlet| Box::new(OnDemandOutlet::new(Arc::clone(&self.outlets), route.to_owned(), outlet));
            let outlet: Box<dyn Outlet> = if let Ok(permit) = Arc::clone(&self.standing_outlets).try_acquire_owned() {
                let mut outlet = open().await;
                outlet.hold(permit);
                outlet
            } else if self.publishing.routes.pause(route).is_some() {
                // It has failed, so it has messages, and should report what it waits for.
                on_demand(Some(open().await))
            } else {
                let declare = |link: Arc<BrokerConnection>| async move {
                    Box::pin(self.declarations.declare(route, &link, Usage::Publishing)).await
                };
                self.publishing.open(route, declare).await;
                on_demand(None)
            };
            self.declarations.guard(route, outlet)
        }
        .boxed()
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        let pool = &self.consuming;
        pool.start();
        async move {
            self.departures.finish(&options.address).await;
            let options = &options;
            let open = |link: Arc<BrokerConnection>| async move {
                self.declarations.declare(&options.route, &link, Usage::Reading).await?;
                let (subscriber, reporter) = (Arc::clone(&self.subscriber), Arc::clone(&pool.settings.reporter));
                let inlet = inlet::inlet(link, options.clone(), subscriber, reporter, Arc::clone(&self.departures));
                opening::cancel_safe(inlet.boxed(), &options.address, &self.departures).await
            };
            pool.open(&options.route, open).await
        }
        .boxed()
    }

    fn queue_counts<'a>(&'a self, route: &'a str, queue: &'a str) -> BoxFuture<'a, Option<QueueCounts>> {
        self.consuming.start();
        let count = move |link: Arc<BrokerConnection>| async move { self.subscriber.counts(&link, route, queue).await };
        self.departures.finish(queue).then(move |()| self.consuming.open(route, count)).boxed()
    }

    /// RabbitMQ takes up to three heartbeat intervals, and by default negotiates at most 60 seconds for one.
    fn dead_connection_timeout(&self) -> Option<Duration> {
        let broker = &self.settings.broker;
        let heartbeat =
            broker.uris.current().uris.iter().map(|uri| uri.heartbeat().unwrap_or(broker.heartbeat)).max()?;
        Some(3 * heartbeat.min(Duration::from_mins(1)))
    }

    fn stream<'a>(&'a self, route: &'a str, name: &'a str) -> BoxFuture<'a, Result<Box<dyn StreamReader>, InletError>> {
        self.reading.open(route, name, Start::First, &self.declarations).boxed()
    }

    fn stream_tail<'a>(
        &'a self,
        route: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn StreamReader>, InletError>> {
        self.reading.open(route, name, Start::Last, &self.declarations).boxed()
    }

    fn unfit<'a>(&'a self, sources: &'a [String], limit: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        async move {
            let queues: Vec<_> = sources.iter().cloned().map(BrokerEntity::Queue).collect();
            probe::each(&self.settings, &queues, limit, |link, queue| entity_checks::unfit(link, queue).boxed()).await
        }
        .boxed()
    }

    fn probe(&self, limit: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        async move {
            let link = probe::connect(&self.settings, limit).await?;
            link.close(PROBE_CLOSE_LIMIT).await;
            Ok(())
        }
        .boxed()
    }

    fn missing<'a>(&'a self, wanted: &'a [BrokerEntity], limit: Duration) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        probe::each(&self.settings, wanted, limit, |link, entity| entity_checks::missing(link, entity).boxed()).boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.publishing.stop();
        self.consuming.stop();
        let direct_replies = self.outlets.direct_replies.close(PROBE_CLOSE_LIMIT);
        join4(self.publishing.closed(), self.consuming.closed(), self.reading.close(), direct_replies).map(drop).boxed()
    }
}

/// Outlets share the pool, and must not keep its connections open.
impl Drop for Amqp091Connector {
    fn drop(&mut self) {
        self.publishing.stop();
    }
}

impl fmt::Debug for Amqp091Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Amqp091Connector")
            .field("name", &self.settings.name)
            .field("uris", &self.settings.broker.uris.current().uris)
            .field("status", &self.publishing.present_status())
            .field("inlet_status", &self.consuming.present_status())
            .finish_non_exhaustive()
    }
}
