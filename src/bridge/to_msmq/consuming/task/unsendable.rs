//! Keeps a delivery that cannot become an MSMQ message, and translates it again for a replay.
//!
//! The delivery is still rejected, for the sites that collect dead letters in the broker. But the bridge cannot know
//! whether the broker keeps it, so its own copy is on disk first.

use connector_api::{Fault, FaultKind, IncomingMessage};

use super::ConsumerTask;
use super::preparation::PreparedPacket;
use crate::bridge::encryption::protector::ProtectError;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::security_checks::diagnosis::shortened;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::DiscardReason;
use crate::bridge::services::kept_delivery::{KeptDelivery, identity_of};
use crate::bridge::services::queue_names::{ROUTE_PREFIX, UNSENDABLE};
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::services::tap;
use crate::bridge::to_msmq::consuming::consumer::{Event, TranslationJob};
use crate::config::Protection;
use crate::mqqb::wire::FormatName;
use crate::store::{BrokerMessageKey, Enqueued, NewMessage, Position, Requeue, SetAside, StoreError};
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

impl ConsumerTask {
    /// Keeps a delivery, so that it can be rejected. If the store cannot take it now, the delivery waits.
    pub(super) async fn refuse<P>(&self, job: Box<TranslationJob>, fault: Fault) -> Event<P> {
        let reason = &fault.reveal().reason;
        match self.keep(&job.message, reason).await {
            Ok(copy) => {
                self.report(&job.message, &fault, copy);
                Event::Invalid(job.number, reason.clone())
            }
            Err(why) => self.defer(job, why.within(CANNOT_KEEP)),
        }
    }

    /// Returns why the store cannot take the copy of a delivery now.
    pub(super) fn why_not_kept(&self, incoming: &IncomingMessage) -> Option<Fault> {
        let bytes = incoming.body.len();
        let error = match self.unsendable.with_room_for(bytes) {
            Ok(queue) => Some(self.services.store.room(queue?)).filter(|(free, _)| *free < bytes as u64)?.1,
            Err(error) => error,
        };
        Some(store_fault(&error).within(CANNOT_KEEP))
    }

    async fn keep(&self, incoming: &IncomingMessage, reason: &str) -> Result<CopyOutcome, Fault> {
        let (config, now) = (&self.route.config, self.services.clock.unix_now());
        let no_room = CopyOutcome::NotStored(self.unsendable.discard_reason());
        self.unsendable.create().await.map_err(|error| store_fault(&error))?;
        if self.unsendable.with_room_for(incoming.body.len()).map_err(|error| store_fault(&error))?.is_none() {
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
        let Some(row) = self.unsendable.row(&frame, 0, now).map_err(|error| store_fault(&error))? else {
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

    /// Translates a kept delivery as the route does now. Returns its destination and, unless `is_dry_run`, the move
    /// that replaces the copy at `position` with the MSMQ message.
    pub(crate) async fn replayed(
        &self,
        kept: KeptDelivery,
        position: Position,
        is_dry_run: bool,
    ) -> Result<(FormatName, Option<Requeue>), ProtectError> {
        let KeptDelivery { is_encrypted, mut message, .. } = kept;
        if is_encrypted {
            let no_key = || {
                ProtectError::refused(
                    "the bridge no longer has the key that its copy is encrypted for; add it to keys.former_key_files",
                    "restore that key",
                )
            };
            message.body = self.decryptor.decrypt_own(&message.body).await?.ok_or_else(no_key)?;
        }
        let prepared = self.translate(&message, None).await?;
        if is_dry_run {
            return Ok((prepared.destination, None));
        }
        self.warn_of_unreadable(&message, &prepared);
        let PreparedPacket { message, packet, destination, request, .. } = prepared;
        let item = self.replacement(position, &destination, &message, packet).await?;
        if let Ok(Some(mut request)) = request {
            let written = self.services.store.note(vec![request.commit().note()]).await;
            written.map_err(|error| ProtectError::Later(store_fault(&error)))?;
        }
        Ok((destination, Some(item)))
    }
}
