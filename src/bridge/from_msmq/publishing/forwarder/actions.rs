//! Performs the state machine's actions, and logs and counts them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::{DeliveryError, Fault, Message, Status};
use msmq::wire::MessageClass;

use super::{ForwarderDriver, MANY};
use crate::bridge::from_msmq::publishing::in_flight::{PublishTicket, SettledBatch};
use crate::bridge::from_msmq::publishing::machine::{Action, Event, QueuedMessage, RouteFailure, SetAsideOutcome};
use crate::bridge::from_msmq::publishing::preparation::{PrepareError, PublishPreparer, expired};
use crate::bridge::from_msmq::publishing::reading::DecodedMessage;
use crate::bridge::from_msmq::publishing::refusal_exchange::DivertedMessage;
use crate::bridge::from_msmq::publishing::set_aside::UndeliverableMessage;
use crate::bridge::routes::order_gate::OrderGate;
use crate::bridge::routes::pace::ConfirmPace;
use crate::bridge::routes::redaction::about_addresses;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::route_state::RouteState;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::services::{fairness, tap};
use crate::bridge::tracking::queues::removals::Gathering;
use crate::config::{FailureDestination, Unroutable};
use crate::store::{Position, StoreError};
use crate::telemetry::millis;

/// The confirmed messages that share a commit, if no sender waits for their removal. A crash publishes them again.
const REMOVALS: Gathering = Gathering { count: 512, delay: Duration::from_millis(25) };

impl<'a> ForwarderDriver<'a> {
    /// Returns `Some` for [`Action::Exit`].
    pub(super) async fn perform(&mut self, action: Action<DecodedMessage, PublishTicket>) -> Option<bool> {
        let (config, services) = (&self.route.config, self.services);
        match action {
            Action::OpenOutlet => {
                self.outlet = None;
                self.opening = Some(self.connector.outlet(self.options.clone()));
            }
            Action::Unlock(in_doubt) => {
                if let Some(mut lock) = self.lock.take() {
                    *lock = in_doubt;
                }
            }
            Action::Read { rewind, limit, bytes } => {
                let messages = self.cursors.read(rewind, limit, bytes).await;
                let size = messages.iter().flatten().map(|message| message.size).sum();
                self.handle(Event::Read(messages.map_err(|error| store_fault(&error))));
                // Reads from memory never suspend, so yield to other tasks here.
                fairness::charge(size).await;
            }
            Action::Scan { rewind } => match self.cursors.scan(rewind).await {
                Ok(messages) => self.handle(Event::Scanned { messages, is_end: self.cursors.expiry.is_at_end() }),
                Err(error) => self.on_scan_failed(&error),
            },
            Action::Load(positions) => match self.cursors.load(positions).await {
                Ok(messages) => self.handle(Event::Loaded(messages)),
                Err(error) => self.on_scan_failed(&error),
            },
            // The forwarding cursor reports a store that cannot be read.
            Action::Survey { rewind } => {
                let messages = self.cursors.survey(rewind).await;
                self.handle(Event::Surveyed(messages.ok()));
            }
            Action::LoadProbe(position) => {
                let loaded = self.cursors.load(vec![position]).await;
                self.handle(Event::ProbeLoaded(loaded.ok().and_then(|mut messages| messages.pop())));
            }
            Action::Publish(messages) => self.publish(messages).await,
            Action::Remove(tickets) => self.remove(&tickets),
            Action::Drop(tickets) => self.drop_unroutable(&tickets),
            Action::SetAside(refused) => {
                let undeliverables = refused.into_iter().map(|(ticket, error)| self.refusal(ticket, &error)).collect();
                self.set_aside(undeliverables).await;
            }
            Action::Expire(messages) => {
                let now = services.clock.unix_now();
                let undeliverables =
                    messages.into_iter().map(|it| (expired(it.message, now), config.dead_letters())).collect();
                self.set_aside(undeliverables).await;
            }
            Action::ReportRetry(ticket, error) => {
                self.route.counters.retried();
                self.last_retried = Some(ticket.id);
                tracing::debug!(
                    event = "message_retried", route = %config.name, queue = %self.route.queue_name,
                    source_machine = %ticket.id.source, message_id = %ticket.id,
                    elapsed_ms = millis(services.clock.now() - ticket.handed_over), reason = %error,
                    "the broker did not accept a message; it will be published again"
                );
            }
            Action::ReportOvertaken => tracing::warn!(
                event = "messages_overtaken", route = %config.name,
                "a binding appeared while the route tried other routing keys, so one message has overtaken earlier ones"
            ),
            Action::ReportWaiting => services.states.set(&config.name, RouteState::Waiting),
            Action::ReportForwarding => services.states.set(&config.name, RouteState::Forwarding),
            Action::ReportFailing(failure) => {
                self.route.order.failed();
                let fault = match failure {
                    RouteFailure::Broker(error) => self.with_way_out(self.fault_of(&error), &error),
                    RouteFailure::Own(fault) => fault,
                };
                services.states.fail(&config.name, fault, services.clock.unix_now());
            }
            Action::Exit { is_settled } => return Some(is_settled),
        }
        None
    }

    fn fault_of(&self, error: &DeliveryError) -> Fault {
        about_addresses(error.fault(), [&self.route.config])
    }

    /// Names the message whose routing key holds up the route, and the command that sets it aside.
    fn with_way_out(&self, fault: Fault, error: &DeliveryError) -> Fault {
        let is_its_key =
            matches!(error, DeliveryError::Unroutable(_)) && self.route.config.to.routing_key.depends_on_message();
        let Some(id) = self.last_retried.filter(|_| is_its_key) else { return fault };
        let failed = self.route.sub_queue(FailureDestination::FAILED);
        let command = self.services.replay.to_set_aside(&self.route.queue_name, &failed, id);
        fault.edit(|it| {
            let first = it.remedy.as_deref().unwrap_or("correct that in the broker");
            it.remedy = Some(format!("{first}, or set message {id} aside: {command}"));
            if self.route.config.unroutable == Unroutable::RetryUntilOthersPass {
                it.effect = Some("messages wait until one has a key that the broker takes".to_owned());
            }
        })
    }

    fn on_scan_failed(&mut self, error: &StoreError) {
        tracing::warn!(
            event = "expiry_check_failed", route = %self.route.config.name, reason = %error,
            "cannot check the queue for expired messages; the check will be retried"
        );
        self.handle(Event::ScanFailed);
    }

    /// If a message can be neither published nor set aside, it stays in the queue with those behind it.
    async fn publish(&mut self, messages: Vec<QueuedMessage<DecodedMessage>>) {
        let (route, services) = (self.route, self.services);
        if route.config.declare {
            // The connector looks again whenever it reopens a channel, which the forwarder does not always see.
            route.keeps_expired.store(self.connector.keeps_expired(&route.config.name), Ordering::Relaxed);
        }
        let mut preparation =
            PublishPreparer::begin(route, services.clock, &services.cpu_pool, self.requests, self.admission)
                .await
                .map_err(Fault::from);
        let (mut burst, mut tickets) = (Vec::with_capacity(messages.len()), Vec::with_capacity(messages.len()));
        for QueuedMessage { position, is_repeat, message, .. } in messages {
            let prepared = match &mut preparation {
                Ok(preparation) => preparation.prepare(message, is_repeat).await,
                Err(fault) => {
                    self.fail(position, fault.clone());
                    continue;
                }
            };
            match prepared {
                Ok((message, ticket)) => {
                    if route.config.to.properties.has_guid_ids {
                        services.guid_senders.remember(ticket.id.source).await;
                    }
                    tracing::debug!(
                        event = "message_published", route = %route.config.name, queue = %route.queue_name,
                        source_machine = %ticket.id.source, message_id = %ticket.id, redelivered = is_repeat,
                        "message published to the broker"
                    );
                    let describe = || tap::published(&message, &ticket.packet, is_repeat);
                    services.counters.taps.offer(&route.config.name, describe);
                    burst.push(message);
                    tickets.push(ticket);
                }
                Err(PrepareError::Undeliverable(undeliverable, place)) => {
                    if let Some(fault) = self.set_aside(vec![(undeliverable, place)]).await {
                        preparation = Err(fault);
                    }
                }
                Err(PrepareError::Later(fault)) => {
                    self.fail(position, fault.clone());
                    preparation = Err(fault);
                }
            }
        }
        self.deliver(burst, tickets).await;
    }

    async fn deliver(&mut self, burst: Vec<Message>, tickets: Vec<PublishTicket>) {
        let settlement = match &mut self.outlet {
            Some(outlet) => outlet.deliver_burst(burst).await,
            None => Box::pin(futures_util::stream::empty()),
        };
        for ticket in &tickets {
            self.machine.handle(ticket.handed_over, Event::Published(ticket.position, ticket.size));
        }
        self.in_flight.push(tickets, settlement);
    }

    pub(super) async fn on_settled(&mut self, SettledBatch { mut delivered, diverted }: SettledBatch) {
        // A lost connection says nothing about a requester's queue.
        if let Some(attempts) = &mut self.reply_attempts
            && matches!(*self.status.borrow(), Status::Up { .. })
        {
            for (ticket, outcome) in &mut delivered {
                attempts.record(ticket.position, outcome);
            }
        }
        if !diverted.is_empty() {
            self.on_diverted(diverted).await;
        }
        let answer = |(ticket, outcome): (PublishTicket, _)| {
            if let Err(DeliveryError::Unroutable(_)) = outcome {
                self.route.counters.returned();
            }
            (ticket.position, ticket, outcome)
        };
        let answers = delivered.into_iter().map(answer).collect();
        self.handle(Event::Answered(answers));
    }

    /// Removes the messages that a refusal exchange confirmed, and sets aside on disk those it permanently refused.
    async fn on_diverted(&mut self, diverted: Vec<DivertedMessage>) {
        let set_aside_handler = self.set_aside_handler;
        let (mut confirmed, mut answers, mut untaken) = (Vec::new(), Vec::new(), Vec::new());
        for DivertedMessage { mut undeliverable, exchange, outcome } in diverted {
            let position = undeliverable.position;
            match outcome {
                Ok(()) => {
                    confirmed.push(position);
                    answers.extend(set_aside_handler.answers(undeliverable.message.as_ref(), undeliverable.class));
                    set_aside_handler.note_dead_letter(&undeliverable, &format!("exchange:{exchange}"), None);
                    self.handle(Event::Finished(position, SetAsideOutcome::Diverted));
                }
                Err(error @ DeliveryError::Retry(_)) => {
                    self.route.counters.retried();
                    let fault =
                        self.fault_of(&error).within(&format!("exchange {exchange:?} did not accept a failed message"));
                    let remedy = "make that exchange take messages, or correct it in on_failure";
                    self.fail(position, fault.edit(|it| it.remedy = Some(remedy.to_owned())));
                }
                Err(error) => {
                    set_aside_handler.note_exchange_refusal(&mut undeliverable, &exchange, &error);
                    untaken.push((undeliverable, Some(FailureDestination::FAILED)));
                }
            }
        }
        if !confirmed.is_empty() {
            self.removals.start_without_copies(confirmed, answers);
        }
        self.on_moved(set_aside_handler.move_all(untaken).await);
    }

    /// Removes confirmed messages and acknowledges them to their senders.
    fn remove(&mut self, tickets: &[PublishTicket]) {
        let (route, now, unix_now) = (self.route, self.services.clock.now(), self.services.clock.unix_now());
        let age = |ticket: &PublishTicket| unix_now.saturating_sub(ticket.received_at);
        let mut answers = Vec::new();
        for ticket in tickets {
            tracing::debug!(
                event = "message_confirmed", route = %route.config.name, queue = %route.queue_name,
                source_machine = %ticket.id.source, message_id = %ticket.id,
                elapsed_ms = millis(now - ticket.handed_over), age_s = age(ticket),
                "message confirmed by the broker"
            );
            answers.extend(self.set_aside_handler.answers(ticket.asks.as_ref(), MessageClass::ACK_RECEIVE));
        }
        route.counters.confirmed(tickets.len() as u64);
        self.advise_on_order();
        self.services.balances.delivered(Account::Queue(route.queue), tickets.len());
        let ages = tickets.iter().map(|ticket| (ticket.position.arrival(), Duration::from_secs(age(ticket))));
        route.counters.latency.confirmed(ages, now);

        let confirmed: Vec<_> = tickets.iter().map(|ticket| ticket.position).collect();
        let is_awaited = self.services.store.is_any_in_head(route.queue, &confirmed);
        let was_soon = |last: &PublishTicket| {
            let soon = ConfirmPace::SOON + ConfirmPace::transfer_time(last.size as u64);
            route.counters.latency.at_least(last.position.arrival(), now).is_some_and(|waited| waited < soon)
        };
        if is_awaited || tickets.last().is_some_and(was_soon) {
            route.pace.prefer_broker();
        }
        if is_awaited {
            // The senders are waiting for acknowledgments that the removal triggers, so do not batch it.
            self.removals.start(confirmed, answers);
        } else if answers.is_empty() {
            self.removals.gather(confirmed, REMOVALS);
        } else if self.machine.pending() >= MANY {
            // A busy session acknowledges final acknowledgments at once, so they need not be stored. A single one may take
            // half a second.
            self.removals.start_after(confirmed, self.set_aside_handler.acknowledger.clone().send_direct(answers));
        } else {
            self.removals.start(confirmed, answers);
        }
    }

    /// Says once that the wait for order limits the route.
    fn advise_on_order(&mut self) {
        const CONFIRMS: usize = 500;
        if self.waited_for_order == CONFIRMS {
            return;
        }
        let is_waiting = self.machine.is_waiting_for_order(|| self.services.store.depth(self.route.queue).messages);
        self.waited_for_order = if is_waiting { self.waited_for_order + 1 } else { 0 };
        if self.waited_for_order < CONFIRMS {
            return;
        }
        let config = &self.route.config;
        let reason = self.order.borrow().why_wait.clone().unwrap_or_default();
        let first = if reason == OrderGate::NO_API {
            format!("add [connectors.{}.management]", config.to.connector)
        } else {
            "remove that cause".to_owned()
        };
        let second = if config.to.strict_order { "strict_order = false and " } else { "" };
        tracing::info!(
            event = "order_limits_rate", route = %config.name, reason,
            remedy = %format_args!("{first}, or give up the order after a rejection with {second}transactional_order = false in [to]"),
            "the route is limited by waiting for each confirm, which keeps its messages in order"
        );
    }

    fn drop_unroutable(&self, tickets: &[PublishTicket]) {
        let mut answers = Vec::new();
        for ticket in tickets {
            self.route.counters.dropped();
            let (account, message) = (Account::Queue(self.route.queue), MessageIdentity::of_frame(&ticket.packet));
            self.services.balances.discard(account, Some(&self.route.config.name), &message, DiscardReason::Unroutable);
            tracing::debug!(
                event = "unroutable_dropped", route = %self.route.config.name, queue = %self.route.queue_name,
                source_machine = %ticket.id.source, message_id = %ticket.id, "an unroutable message was dropped"
            );
            answers.extend(self.set_aside_handler.answers(ticket.asks.as_ref(), MessageClass::NACK_BAD_DST_Q));
        }
        self.removals.start_without_copies(tickets.iter().map(|ticket| ticket.position).collect(), answers);
    }

    fn refusal(&self, ticket: PublishTicket, error: &DeliveryError) -> (UndeliverableMessage, &'a FailureDestination) {
        let (class, place) = match (error, &self.route.config.unroutable) {
            (DeliveryError::Unroutable(_), Unroutable::SetAside(place)) => (MessageClass::NACK_BAD_DST_Q, place),
            (DeliveryError::Unroutable(_), _) => (MessageClass::NACK_BAD_DST_Q, &self.route.config.refused),
            _ => (MessageClass::NACK_RECEIVE_REJECTED, &self.route.config.refused),
        };
        (ticket.undeliverable(class, error.to_string()), place)
    }

    /// Moves messages to their set-aside queue or exchange. Returns the first failure.
    async fn set_aside(
        &mut self,
        undeliverables: Vec<(UndeliverableMessage, &'a FailureDestination)>,
    ) -> Option<Fault> {
        let mut moves = Vec::new();
        for (mut undeliverable, place) in undeliverables {
            undeliverable.is_repeat = self.machine.is_in_doubt(undeliverable.position);
            let describe = || tap::set_aside(&undeliverable.packet, &undeliverable.reason);
            self.services.counters.taps.offer(&self.route.config.name, describe);
            match place {
                FailureDestination::DeadLetter => moves.push((undeliverable, None)),
                FailureDestination::SubQueue(name) => moves.push((undeliverable, Some(name.as_str()))),
                FailureDestination::Exchange(_) if undeliverable.is_confidential(self.route) => {
                    moves.push((undeliverable, Some(FailureDestination::FAILED)));
                }
                FailureDestination::Exchange(name) => self.in_flight.divert(undeliverable, name),
            }
        }
        let results = self.set_aside_handler.move_all(moves).await;
        let failure = results.iter().find_map(|(_, outcome)| match outcome {
            SetAsideOutcome::Failed(fault) => Some(fault.clone()),
            _ => None,
        });
        self.on_moved(results);
        failure
    }

    fn on_moved(&mut self, outcomes: Vec<(Position, SetAsideOutcome)>) {
        for (position, outcome) in outcomes {
            self.handle(Event::Finished(position, outcome));
        }
    }

    fn fail(&mut self, position: Position, fault: Fault) {
        self.handle(Event::Finished(position, SetAsideOutcome::Failed(fault)));
    }
}
