//! Keeps a delivery that cannot become an MSMQ message.
//!
//! The delivery is still rejected, for the sites that collect dead letters in the broker. But the bridge cannot know
//! whether the broker keeps it, so its own copy is on disk first. Without room for that, the delivery waits.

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
use crate::bridge::to_msmq::consuming::consumer::TranslationJob;
use crate::bridge::tracking::deliveries::Fingerprinter;
use crate::bridge::tracking::queues::refused::RefusedQueue;
use crate::bridge::translate::is_marked_decrypted;
use crate::config::Protection;
use crate::store::{Enqueued, NewMessage, SetAside, StoreError};
use crate::telemetry::refusal_causes::{Dependency, Fate, RefusalAdvice, RefusalCause};

const CANNOT_KEEP: &str = "cannot keep a delivery that must be rejected";

/// What became of the copy of a delivery.
#[derive(Clone, Copy)]
enum CopyOutcome {
    Stored,
    /// The broker did not receive the first rejection, or its dead letters lead back to the queue.
    Duplicate,
    KeepingOff,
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
    pub(super) async fn refuse(&self, job: &TranslationJob, fault: &Fault) -> Result<(), Fault> {
        let copy = self.keep(job, &fault.reveal().reason).await.map_err(|why| why.within(CANNOT_KEEP))?;
        self.report(&job.message, fault, copy);
        Ok(())
    }

    /// Returns why the store cannot take the copy of a delivery now.
    pub(super) async fn why_not_kept(&self, job: &TranslationJob) -> Option<Fault> {
        let store = &self.services.store;
        let why = match self.row(job).await {
            Ok(row) => row.and_then(|row| store.check_room(&row).err()).map(|error| self.no_room(&error)),
            Err(why) => Some(why),
        };
        Some(why?.within(CANNOT_KEEP))
    }

    async fn keep(&self, job: &TranslationJob, reason: &str) -> Result<CopyOutcome, Fault> {
        let Some(row) = self.row(job).await? else { return Ok(CopyOutcome::KeepingOff) };
        let (origin, class) = (format!("{ROUTE_PREFIX}{}", self.route.config.name), RefusalCode::UNSENDABLE.class.0);
        let why = SetAside { origin, class, reason: shortened(reason.to_owned()), at: row.received_at };
        match self.services.store.keep_rejected(row, why).await {
            Ok(Enqueued::Stored(_)) => Ok(CopyOutcome::Stored),
            Ok(_) => Ok(CopyOutcome::Duplicate),
            Err(error) => Err(self.no_room(&error)),
        }
    }

    fn no_room(&self, error: &StoreError) -> Fault {
        let StoreError::QueueFull { quota, .. } = error else { return store_fault(error) };
        let cause = format!("{UNSENDABLE} is full");
        let replay = self.services.replay.of(None, UNSENDABLE);
        let remedy =
            format!("raise [store] refused_quota, or export and purge it, or remove the cause and run: {replay}");
        Fault::new(FaultKind::Other, &cause, remedy)
            .because(format!("{cause}: it has reached [store] refused_quota ({quota} bytes)"))
            .edit(|it| it.effect = Some("the route's messages stay in the broker".to_owned()))
    }

    /// Returns the copy of a delivery, or `None` if the bridge keeps none.
    async fn row(&self, job: &TranslationJob) -> Result<Option<NewMessage>, Fault> {
        let (config, incoming) = (&self.route.config, &job.message);
        let Some((copies, quota)) = self.queue.create().await.map_err(|error| store_fault(&error))? else {
            return Ok(None);
        };
        let mut message = incoming.clone();
        // A body that the route encrypts, or that was once encrypted, does not reach the disk as plaintext.
        let must_encrypt = matches!(config.protection, Protection::Own { encrypt: Some(_), .. });
        let mut is_encrypted = false;
        if must_encrypt || is_marked_decrypted(incoming) {
            let jwe = self.decryptor.encrypt_for_self(message.body.clone()).await;
            match jwe.map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))? {
                Some(jwe) => (message.body, is_encrypted) = (jwe, true),
                None if must_encrypt => return Ok(None),
                None => {}
            }
        }
        let (connector, queue) = (config.from.connector.clone(), config.from.queue.clone());
        let frame = KeptDelivery { connector, queue, is_encrypted, message }.into_frame();
        let frame = frame.map_err(|error| Fault::plain(FaultKind::Other, error.to_string()))?;
        // An empty queue takes a message of any size.
        let quota = quota.max(frame.len() as u64);
        Ok(Some(NewMessage {
            foreign: Some(self.fingerprinter.key_of_rejected(incoming)),
            // Further returns could use up the delivery limit, also that of the good messages behind it.
            queue_quota: if job.has_gone_back { u64::MAX } else { quota },
            ..NewMessage::plain(copies, 0, frame, self.services.clock.unix_now())
        }))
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
        let fate = match copy {
            CopyOutcome::Stored => Some(Fate::Kept { queue: Some(UNSENDABLE), reason }),
            CopyOutcome::Duplicate => None,
            CopyOutcome::KeepingOff => Some(Fate::Discarded),
        };
        if let Some(fate) = fate {
            services.counters.refusal_causes.note(&config.name, &cause, None, fate);
        }
        services.counters.rejected(&config.name, word, class);
        let kept_in = (!matches!(copy, CopyOutcome::KeepingOff)).then_some(UNSENDABLE);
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
        if matches!(copy, CopyOutcome::KeepingOff) {
            services.balances.discard(account(), Some(&config.name), &identity_of(incoming), DiscardReason::KeepingOff);
        }
    }
}
