//! Creates the exchanges, queues and bindings that are missing. An exchange or queue that exists is used as it is, so its
//! type and arguments do not matter, and neither does the permission to configure it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use connector_api::{BrokerEntity, Fault, FaultKind, QueueDeclaration};
use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, Connection, ErrorKind, ExchangeKind};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::entity_checks::refuses_access;
use crate::error::{describe, fault_of};
use crate::passive::look;

/// An error while declaring a route's topology.
#[derive(Debug)]
pub(crate) enum DeclareError {
    Connection(Fault),
    TooLong(String),
    Refused { what: String, error: lapin::Error },
}

impl From<DeclareError> for Fault {
    fn from(error: DeclareError) -> Self {
        match error {
            DeclareError::Connection(fault) => fault,
            DeclareError::TooLong(name) => {
                Self::plain(FaultKind::Other, format!("{name:?} is longer than the 255 bytes that AMQP allows"))
            }
            DeclareError::Refused { what, error } => {
                let cause = format!("{what} can't be created: {}", describe(&error));
                let remedy =
                    "grant the bridge's user the configure, write and read permissions for it, or create it yourself";
                if refuses_access(&error) {
                    Self::new(FaultKind::Permission, cause, remedy)
                } else {
                    Self::plain(FaultKind::Other, cause)
                }
            }
        }
    }
}

/// Lets routes that share a queue create it once, while other queues do not wait for it.
#[derive(Default)]
pub(crate) struct CreationLocks(parking_lot::Mutex<HashMap<String, Weak<Mutex<()>>>>);

impl CreationLocks {
    fn lock(&self, queue: &QueueDeclaration) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        // The queue for dead letters is created with it, and may be shared.
        let entry = locks.entry(queue.dead_letters.as_ref().unwrap_or(&queue.name).clone()).or_default();
        let lock = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&lock);
        lock.lock_owned()
    }
}

/// Declares one route's topology, on a connection that carries no messages.
pub(crate) struct Declarer<'a> {
    connection: &'a Connection,
    route: &'a str,
    creating: &'a CreationLocks,
    /// `None` after an error, because the broker closes the channel.
    channel: Option<Channel>,
}

impl<'a> Declarer<'a> {
    pub(crate) const fn new(connection: &'a Connection, route: &'a str, creating: &'a CreationLocks) -> Self {
        Self { connection, route, creating, channel: None }
    }

    /// Creates the queue, its dead-letter queue, its exchange and its binding if they are missing. Every step is
    /// idempotent, so several bridges may declare at once, and a retry completes an interrupted attempt.
    ///
    /// Returns `Ok(Some(_))` if access to bind an existing queue and exchange was refused: the binding may already
    /// exist.
    pub(crate) async fn declare(&mut self, queue: &QueueDeclaration) -> Result<Option<DeclareError>, DeclareError> {
        let (place, creating) = (BrokerEntity::Queue(queue.name.clone()), self.creating);
        let is_missing = self.is_missing(&place).await?;
        let turn = if is_missing { Some(creating.lock(queue).await) } else { None };
        // Another route may have created it meanwhile.
        if is_missing && self.is_missing(&place).await? {
            if let Some(dead_letters) = &queue.dead_letters {
                self.declare_dead_letters(dead_letters).await?;
            }
            self.create(queue).await?;
        }
        drop(turn);
        let Some((exchange, key)) = &queue.binding else { return Ok(None) };
        let is_new = self.ensure_exchange(exchange).await? || is_missing;
        match self.bind(&queue.name, exchange, key).await {
            Err(refusal) if !is_new && refusal.is_for_lack_of_access() => Ok(Some(refusal)),
            outcome => outcome.map(|()| None),
        }
    }

    /// Returns whether a queue that has just been declared has the dead letters of its declaration. AMQP does not show a
    /// queue's arguments, but the broker accepts a second declaration only if they are the same.
    pub(crate) async fn has_dead_letters(&mut self, queue: &QueueDeclaration) -> Result<bool, DeclareError> {
        let Some(name) = &queue.dead_letters else { return Ok(false) };
        for place in [BrokerEntity::Exchange(name.clone()), BrokerEntity::Queue(name.clone())] {
            if self.is_missing(&place).await? {
                return Ok(false);
            }
        }
        let channel = self.channel().await?;
        match channel.queue_declare(short(&queue.name)?, durable(), arguments(queue)).await {
            Ok(_) => {
                self.channel = Some(channel);
                Ok(true)
            }
            // Its arguments differ, or the user may not configure it.
            Err(error) if soft_error(&error).is_some() => Ok(false),
            Err(error) => Err(DeclareError::Connection(fault_of(&error))),
        }
    }

    async fn declare_dead_letters(&mut self, name: &str) -> Result<(), DeclareError> {
        if self.is_missing(&BrokerEntity::Queue(name.to_owned())).await? {
            self.create(&QueueDeclaration::new(name)).await?;
        }
        self.ensure_exchange(name).await?;
        self.bind(name, name, QueueDeclaration::ANY_KEY).await
    }

    async fn is_missing(&mut self, place: &BrokerEntity) -> Result<bool, DeclareError> {
        let (BrokerEntity::Exchange(name) | BrokerEntity::Queue(name)) = place;
        let (name, channel) = (short(name)?, self.channel().await?);
        match look(&channel, place, name).await {
            Ok(()) => {
                self.channel = Some(channel);
                Ok(false)
            }
            Err(error) => match soft_error(&error) {
                Some(AMQPSoftError::NOTFOUND) => Ok(true),
                // A user who may not check may not create either. A locked queue is another connection's exclusive
                // queue.
                Some(AMQPSoftError::ACCESSREFUSED | AMQPSoftError::RESOURCELOCKED) => Ok(false),
                _ => Err(DeclareError::Refused { what: place.to_string(), error }),
            },
        }
    }

    async fn create(&mut self, queue: &QueueDeclaration) -> Result<(), DeclareError> {
        let channel = self.channel().await?;
        let outcome = channel.queue_declare(short(&queue.name)?, durable(), arguments(queue)).await.map(drop);
        self.created(channel, &BrokerEntity::Queue(queue.name.clone()), outcome)
    }

    /// Returns whether the exchange was missing.
    async fn ensure_exchange(&mut self, name: &str) -> Result<bool, DeclareError> {
        let place = BrokerEntity::Exchange(name.to_owned());
        if !self.is_missing(&place).await? {
            return Ok(false);
        }
        let options = ExchangeDeclareOptions { durable: true, ..ExchangeDeclareOptions::default() };
        let channel = self.channel().await?;
        let outcome = channel.exchange_declare(short(name)?, ExchangeKind::Topic, options, FieldTable::default()).await;
        self.created(channel, &place, outcome).map(|()| true)
    }

    /// Binds the queue. AMQP cannot query bindings, but adding an existing one has no effect.
    async fn bind(&mut self, queue: &str, exchange: &str, key: &str) -> Result<(), DeclareError> {
        let channel = self.channel().await?;
        let (options, arguments) = (QueueBindOptions::default(), FieldTable::default());
        channel.queue_bind(short(queue)?, short(exchange)?, short(key)?, options, arguments).await.map_err(
            |error| DeclareError::Refused {
                what: format!("the binding of queue {queue:?} to exchange {exchange:?}"),
                error,
            },
        )?;
        self.channel = Some(channel);
        Ok(())
    }

    fn created(
        &mut self,
        channel: Channel,
        place: &BrokerEntity,
        outcome: lapin::Result<()>,
    ) -> Result<(), DeclareError> {
        outcome.map_err(|error| DeclareError::Refused { what: place.to_string(), error })?;
        self.channel = Some(channel);
        let (exchange, queue) = match place {
            BrokerEntity::Exchange(name) => (Some(name.as_str()), None),
            BrokerEntity::Queue(name) => (None, Some(name.as_str())),
        };
        tracing::info!(
            event = "declared",
            route = self.route,
            exchange,
            queue,
            "exchange or queue created in the broker"
        );
        Ok(())
    }

    async fn channel(&mut self) -> Result<Channel, DeclareError> {
        match self.channel.take() {
            Some(channel) => Ok(channel),
            None => self.connection.create_channel().await.map_err(|error| DeclareError::Connection(fault_of(&error))),
        }
    }
}

impl DeclareError {
    fn is_for_lack_of_access(&self) -> bool {
        let Self::Refused { error, .. } = self else { return false };
        matches!(soft_error(error), Some(AMQPSoftError::ACCESSREFUSED | AMQPSoftError::RESOURCELOCKED))
    }
}

fn durable() -> QueueDeclareOptions {
    QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() }
}

fn arguments(queue: &QueueDeclaration) -> FieldTable {
    if let Some(bytes) = queue.stream_bytes {
        return stream_arguments(bytes);
    }
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), text("quorum"));
    // RabbitMQ 4 would remove a message after 20 returns, and each lost connection is one. -1 means "no limit" only
    // since 4.0.
    arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(i32::MAX));
    if let Some(dead_letters) = &queue.dead_letters {
        arguments.insert("x-dead-letter-exchange".into(), text(dead_letters));
        // The default strategy loses dead letters when a node fails. This one requires `reject-publish`.
        arguments.insert("x-dead-letter-strategy".into(), text("at-least-once"));
        arguments.insert("x-overflow".into(), text("reject-publish"));
    }
    if queue.single_active_consumer {
        arguments.insert("x-single-active-consumer".into(), AMQPValue::Boolean(true));
        // RabbitMQ 4.3 would wait a minute for the consumer of a dead node. Older versions ignore this.
        arguments.insert("x-consumer-disconnected-timeout".into(), AMQPValue::LongInt(1000));
    }
    arguments
}

fn stream_arguments(bytes: u32) -> FieldTable {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), text("stream"));
    arguments.insert("x-max-length-bytes".into(), AMQPValue::LongLongInt(bytes.into()));
    // A stream deletes only whole segments, which have 500 MB by default.
    arguments.insert("x-stream-max-segment-size-bytes".into(), AMQPValue::LongLongInt((bytes / 10).into()));
    arguments
}

fn soft_error(error: &lapin::Error) -> Option<&AMQPSoftError> {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return None };
    match refusal.kind() {
        AMQPErrorKind::Soft(kind) => Some(kind),
        AMQPErrorKind::Hard(_) => None,
    }
}

fn short(name: &str) -> Result<ShortString, DeclareError> {
    ShortString::try_new(name).map_err(|_| DeclareError::TooLong(name.to_owned()))
}

fn text(value: &str) -> AMQPValue {
    AMQPValue::LongString(value.into())
}
