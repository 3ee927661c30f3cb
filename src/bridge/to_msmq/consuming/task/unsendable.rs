//! Keeps a delivery that cannot become an MSMQ message.
//!
//! The delivery is still rejected, for the sites that collect dead letters in the broker. But the bridge cannot know
//! whether the broker keeps it, so its own copy is on disk first.

use std::sync::Arc;

use connector_api::{Fault, FaultKind, IncomingMessage};

use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::security_checks::diagnosis::shortened;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::DiscardReason;
use crate::bridge::services::kept_delivery::{KeptDelivery, identity_of};
use crate::bridge::services::queue_names::{ROUTE_PREFIX, UNSENDABLE};
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::services::{Services, tap};
use crate::bridge::tracking::deliveries::Fingerprinter;
use crate::bridge::tracking::queues::refused::RefusedQueue;
use crate::config::Protection;
use crate::store::{BrokerMessageKey, Enqueued, NewMessage, SetAside, StoreError};
use crate::telemetry::refusal_causes::{Dependency, Fate, RefusalAdvice, RefusalCause};

const CANNOT_KEEP: &str = "cannot keep a delivery that must be rejected";

/// What became of the copy of a delivery.
#[derive(Clone, Copy)]
enum CopyOutcome {
    Stored,
    /// The broker did not receive the first rejection, and has delivered the message again.
    Duplicate,
    NotStored(DiscardReason),
}

pub(super) struct UnsendableDeliveries {
    pub(super) route: Arc<ReturnEntry>,
    pub(super) fingerprinter: Fingerprinter,
    pub(super) services: Arc<Services>,
    pub(super) decryptor: BodyDecryptor,
    pub(super) queue: RefusedQueue,
}

impl UnsendableDeliveries {
    /// Keeps a delivery, so that it can be rejected. After an error it has to wait.
    pub(super) async fn refuse(&self, incoming: &IncomingMessage, fault: &Fault) -> Result<(), Fault> {
        let copy = self.keep(incoming, &fault.reveal().reason).await.map_err(|why| why.within(CANNOT_KEEP))?;
        self.report(incoming, fault, copy);
        Ok(())
    }

    /// Returns why the store cannot take the copy of a delivery now.
    pub(super) fn why_not_kept(&self, incoming: &IncomingMessage) -> Option<Fault> {
        let bytes = incoming.body.len();
        let error = match self.queue.with_room_for(bytes) {
            Ok(queue) => Some(self.services.store.room(queue?)).filter(|(free, _)| *free < bytes as u64)?.1,
            Err(error) => error,
        };
        Some(store_fault(&error).within(CANNOT_KEEP))
    }

    async fn keep(&self, incoming: &IncomingMessage, reason: &str) -> Result<CopyOutcome, Fault> {
        let (config, now) = (&self.route.config, self.services.clock.unix_now());
        let no_room = CopyOutcome::NotStored(self.queue.discard_reason());
        self.queue.create().await.map_err(|error| store_fault(&error))?;
        if self.queue.with_room_for(incoming.body.len()).map_err(|error| store_fault(&error))?.is_none() {
            return Ok(no_room);
        }
        let mut message = incoming.clone();
        // A body that the route encrypts never reaches the disk as plaintext.
        let is_encrypted = matches!(config.protection, Protection::Own { encrypt: Some(_), .. });
        if is_encrypted {
            match self
                .decryptor
                .encrypt_for_self(message.body)
                .await
                .map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))?
            {
                Some(jwe) => message.body = jwe,
                None => return Ok(CopyOutcome::NotStored(DiscardReason::KeepingOff)),
            }
        }
        let (connector, queue) = (config.from.connector.clone(), config.from.queue.clone());
        let frame = KeptDelivery { connector, queue, is_encrypted, message }.into_frame();
        let frame = frame.map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))?;
        let Some(row) = self.queue.row(&frame, 0, now).map_err(|error| store_fault(&error))? else {
            return Ok(no_room);
        };
        // Without an id, an equal delivery may be another message.
        let has_id = incoming.message_id.as_ref().is_some_and(|id| !id.is_empty());
        let key =
            BrokerMessageKey { key: self.fingerprinter.of_route(incoming), may_be_repeated: incoming.redelivered };
        let row = NewMessage { foreign: has_id.then_some(key), ..row };
        let (origin, class) = (format!("{ROUTE_PREFIX}{}", config.name), RefusalCode::UNSENDABLE.class.0);
        let why = SetAside { origin, class, reason: shortened(reason.to_owned()), at: now };
        match self.services.store.restore(row, Some(why)).await {
            Ok(Enqueued::Stored(_)) => Ok(CopyOutcome::Stored),
            Ok(_) => Ok(CopyOutcome::Duplicate),
            Err(StoreError::QueueFull { .. }) => Ok(no_room),
            Err(error) => Err(store_fault(&error)),
        }
    }

    fn report(&self, incoming: &IncomingMessage, fault: &Fault, copy: CopyOutcome) {
        let (reason, public) = (&fault.reveal().reason, fault.redacted());
        let (config, services) = (&self.route.config, &self.services);
        let account = || Account::Route(config.name.clone());
        if !matches!(copy, CopyOutcome::Duplicate) {
            services.balances.accepted(account());
        }
        if matches!(copy, CopyOutcome::Stored) {
            services.balances.kept(account(), 1);
        }
        let RefusalCode { reason: word, class } = RefusalCode::UNSENDABLE;
        let advice = public
            .remedy
            .clone()
            .map(|remedy| RefusalAdvice { cause: format!("cannot send a message: {}", public.cause), remedy });
        let cause = RefusalCause { outcome: word, advice, setting: None, dependency: Dependency::ReturnRoute };
        let fate = if matches!(copy, CopyOutcome::NotStored(_)) {
            Fate::Discarded
        } else {
            Fate::Kept { queue: Some(UNSENDABLE), reason }
        };
        services.counters.refusal_causes.note(&config.name, &cause, None, fate);
        services.counters.rejected(&config.name, word, class);
        let kept_in = (!matches!(copy, CopyOutcome::NotStored(_))).then_some(UNSENDABLE);
        let replay = kept_in.map(|queue| services.replay.of(Some(&config.name), queue));
        // Left out for the default exchange.
        let exchange = Some(incoming.address.exchange.as_str()).filter(|exchange| !exchange.is_empty());
        tracing::warn!(
            event = "delivery_refused", route = %config.name, queue = %config.from.queue,
            foreign_id = incoming.message_id.as_deref(), correlation_id = incoming.correlation_id.as_deref(),
            exchange, routing_key = %incoming.address.routing_key, reason = %reason, kept_in, replay,
            "{}: {}",
            if kept_in.is_some() { "message failed (can be replayed)" } else { "message failed, and is lost unless the broker keeps dead letters" },
            fault.reveal()
        );
        services.counters.taps.offer(&config.name, || tap::refused_delivery(incoming, reason));
        if let CopyOutcome::NotStored(why) = copy {
            services.balances.discard(account(), Some(&config.name), &identity_of(incoming), why);
        }
    }
}
