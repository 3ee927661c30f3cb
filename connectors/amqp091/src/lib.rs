//! The connector for RabbitMQ over AMQP 0-9-1, and the only place that knows lapin.
//!
//! One connection publishes for all routes, and another consumes, once an inlet is wanted: a broker that holds up
//! publishers must not hold up what comes in. There are more when there are more routes than a connection has channels. A task of its own keeps each: connects, watches, reports, and connects
//! again; lapin's own recovery is not used, because what was in flight has to be published again by whoever still has it.
//!
//! Each [`Outlet`] is a channel in confirm mode, with a task that settles what was published. Messages are mandatory: the
//! broker returns what it can't route, and a returned message is a failure although the broker also confirms it. Each
//! [`Inlet`] is a channel with one consumer that acknowledges by hand, and a prefetch that bounds what is in memory.
//!
//! Only routes that [ask for it](Connector::declare) create anything in the broker. A missing exchange closes the outlet's channel: what was in flight
//! settles as [`DeliveryError::Retry`](connector_api::DeliveryError::Retry) with the broker's words, and the route's
//! next outlet opens after a pause that grows to ten seconds. An exchange that vanishes under traffic may cost the whole
//! connection once, because lapin writes on to a channel that the broker has closed; nothing is lost by that. A missing
//! or deleted queue is the inlet's error, with the same pauses.
//!
//! What comes from the broker was written by strangers, and is screened before lapin parses it: headers that are
//! nested too deep would end the process otherwise.

mod attribution;
mod backlog;
mod barrier;
mod channels;
mod config;
mod cork;
mod declarations;
mod decode;
mod deliveries;
mod departures;
mod encode;
mod error;
mod flight;
mod inlet;
mod lane;
mod lanes;
mod large;
mod link;
mod login;
mod outlet;
mod places;
mod publisher;
mod routes;
mod runtime;
mod screen;
mod settings;
mod supervisor;
mod tls;
mod topology;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{
    BrokerConfig, Connector, CredentialSource, Inlet, InletOptions, Outlet, OutletOptions, Place, QueueDeclaration,
    Status,
};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use tokio::sync::watch;
use tokio::time::timeout;

pub use config::{Amqp091Config, TlsFiles};
pub use connector_api::{BrokerUri, UriError};
pub use error::ConfigError;

use crate::declarations::Declarations;
use crate::departures::Departures;
use crate::lane::Purpose;
use crate::lanes::Lanes;
use crate::link::Link;
use crate::settings::{CONNECT_TIMEOUT, Settings};

/// Log targets to silence: lapin reports what this crate reports, in its own words, and prints returned messages with
/// their bodies.
pub const CHATTY_LOG_TARGETS: [&str; 1] = ["lapin"];

/// How long a probe's goodbye may take.
const PROBE_CLOSE_LIMIT: Duration = Duration::from_millis(500);

/// Why a channel could not be opened, when that is all there is to say.
const CONNECTION_LOST: &str = "connection lost";

/// One configured RabbitMQ.
pub struct Amqp091Connector {
    settings: Arc<Settings>,
    publishing: Lanes,
    consuming: Lanes,
    departures: Arc<Departures>,
    declarations: Declarations,
}

impl Amqp091Connector {
    /// Checks what can be checked without a file or a broker. The name is the one in the configuration. Nothing is started.
    pub fn for_broker(name: impl Into<String>, broker: BrokerConfig) -> Result<Self, ConfigError> {
        Self::checked(Settings::new(name.into(), broker, CONNECT_TIMEOUT))
    }

    /// Like [`for_broker`](Self::for_broker), with all settings in one struct.
    pub fn new(config: Amqp091Config) -> Result<Self, ConfigError> {
        Self::checked(config.into_settings()?)
    }

    fn checked(settings: Settings) -> Result<Self, ConfigError> {
        check_uris(&settings.broker.uris.current().uris, &settings.broker.tls)?;
        let settings = Arc::new(settings);
        let [publishing, consuming] =
            [Purpose::Publishing, Purpose::Consuming].map(|purpose| Lanes::new(purpose, &settings));
        let declarations = Declarations::new(Arc::clone(&settings));
        Ok(Self { settings, publishing, consuming, departures: Arc::default(), declarations })
    }

    /// Connects and logs in at the first address that lets it.
    async fn visit(&self, limit: Duration) -> Result<Link, String> {
        let uris = &self.settings.broker.uris.current().uris;
        let share = limit / u32::try_from(uris.len()).unwrap_or(u32::MAX);
        let mut reasons = Vec::new();
        for uri in uris {
            match Link::open(uri, &self.settings, Purpose::Probing, share).await {
                Ok(link) => return Ok(link),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(reasons.join("; "))
    }

    /// Has a question answered on a connection of its own.
    async fn ask<T, A>(&self, limit: Duration, what: &str, question: impl FnOnce(Arc<Link>) -> A) -> Result<T, String>
    where
        A: Future<Output = Result<T, String>>,
    {
        let share = limit / 2;
        let link = Arc::new(self.visit(share).await?);
        let answer = timeout(share, question(Arc::clone(&link))).await;
        link.close(PROBE_CLOSE_LIMIT).await;
        let silent = || format!("no answer within {} s on {what}", share.as_secs_f32());
        answer.unwrap_or_else(|_| Err(silent())).map_err(|reason| format!("{}: {reason}", link.peer))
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

/// The methods that start a connection need a tokio runtime around them.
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
        let log = move || tracing::info!(event = "credentials_reloaded", connector, "new credentials read");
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

    fn held_up(&self, route: &str) -> Option<String> {
        let for_channel = self.publishing.held_up(route).or_else(|| self.consuming.held_up(route));
        for_channel.or_else(|| self.declarations.held_up(route))
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        let lane = &self.publishing;
        lane.start();
        async move {
            let (route, limit) = (&options.route, self.settings.broker.confirm_timeout);
            let open = |link: Arc<Link>| async move {
                self.declarations.declare(route, &link).await?;
                outlet::outlet(link, route.clone(), Arc::clone(&lane.routes), limit).await
            };
            self.declarations.guard(route, lane.open(route, open).await)
        }
        .boxed()
    }

    fn inlet(&self, options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        let lane = &self.consuming;
        lane.start();
        async move {
            self.departures.finish(&options.address).await;
            let options = &options;
            let open = |link: Arc<Link>| async move {
                self.declarations.declare(&options.route, &link).await?;
                inlet::inlet(link, options.clone(), Arc::clone(&lane.routes), Arc::clone(&self.departures)).await
            };
            lane.open(&options.route, open).await
        }
        .boxed()
    }

    fn unfit<'a>(&'a self, sources: &'a [String], limit: Duration) -> BoxFuture<'a, Result<Vec<String>, String>> {
        self.ask(limit, "which queues are streams", |link| places::streams(link, sources)).boxed()
    }

    fn probe(&self, limit: Duration) -> BoxFuture<'_, Result<(), String>> {
        async move {
            let link = self.visit(limit).await?;
            link.close(PROBE_CLOSE_LIMIT).await;
            Ok(())
        }
        .boxed()
    }

    fn missing<'a>(&'a self, wanted: &'a [Place], limit: Duration) -> BoxFuture<'a, Result<Vec<String>, String>> {
        self.ask(limit, "whether the places are there", |link| places::missing(link, wanted)).boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        self.publishing.stop();
        self.consuming.stop();
        join(self.publishing.closed(), self.consuming.closed()).map(drop).boxed()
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
