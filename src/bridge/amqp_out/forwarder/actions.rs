//! Performs the state machine's actions, and logs and counts them.

use std::time::Duration;

use connector_api::{DeliveryError, Message};

use super::{Driver, MANY};
use crate::bridge::amqp_out::in_flight::{Delivered, Settled, Ticket};
use crate::bridge::amqp_out::machine::{Action, Event, Outcome, Queued};
use crate::bridge::amqp_out::preparation::{Preparation, Unprepared, expired};
use crate::bridge::amqp_out::reading::Decoded;
use crate::bridge::amqp_out::refusal_exchange::Diverted;
use crate::bridge::amqp_out::set_aside::Misfit;
use crate::bridge::routes::pace::Pace;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::tap;
use crate::config::{Aside, Unroutable};
use crate::mqqb::wire::MessageClass;
use crate::store::{Position, StoreError};
use crate::telemetry::millis;

impl<'a> Driver<'a> {
    /// Returns `Some` for [`Action::Exit`].
    pub(super) async fn perform(&mut self, action: Action<Decoded, Ticket>) -> Option<bool> {
        let (config, ground) = (&self.route.config, self.ground);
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
                // Reads from memory never suspend, so yield to other tasks here.
                tokio::task::coop::consume_budget().await;
                let messages = self.cursors.read(rewind, limit, bytes).await;
                self.handle(Event::Read(messages.map_err(|error| error.to_string())));
            }
            Action::Scan { rewind } => match self.cursors.scan(rewind).await {
                Ok(messages) => self.handle(Event::Scanned { messages, is_end: self.cursors.expiry.is_at_end() }),
                Err(error) => self.on_scan_failed(&error),
            },
            Action::Load(positions) => match self.cursors.load(positions).await {
                Ok(messages) => self.handle(Event::Loaded(messages)),
                Err(error) => self.on_scan_failed(&error),
            },
            Action::Publish(messages) => self.publish(messages).await,
            Action::Remove(tickets) => self.remove(&tickets),
            Action::Drop(tickets) => self.drop_unroutable(&tickets),
            Action::SetAside(refused) => {
                let misfits = refused.into_iter().map(|(ticket, error)| self.refusal(ticket, &error)).collect();
                self.set_aside(misfits).await;
            }
            Action::Expire(messages) => {
                let now = ground.clock.unix_now();
                let misfits =
                    messages.into_iter().map(|it| (expired(it.message, now), config.dead_letters())).collect();
                self.set_aside(misfits).await;
            }
            Action::ReportRetry(ticket, error) => {
                self.route.counters.retried();
                tracing::debug!(
                    event = "message_retried", route = %config.name, queue = %self.route.queue_name,
                    source_machine = %ticket.id.source, message_id = %ticket.id,
                    elapsed_ms = millis(ground.clock.now() - ticket.handed_over), reason = %error,
                    "the broker did not accept a message; it will be published again"
                );
            }
            Action::ReportWaiting => ground.states.set(&config.name, RouteState::Waiting),
            Action::ReportForwarding => ground.states.set(&config.name, RouteState::Forwarding),
            Action::ReportFailing(reason) => {
                ground.states.set(&config.name, RouteState::Failing { reason, since: ground.clock.unix_now() });
            }
            Action::Exit { is_settled } => return Some(is_settled),
        }
        None
    }

    fn on_scan_failed(&mut self, error: &StoreError) {
        tracing::warn!(
            event = "expiry_check_failed", route = %self.route.config.name, reason = %error,
            "cannot check the queue for expired messages; the check will be retried"
        );
        self.handle(Event::ScanFailed);
    }

    /// If a message can be neither published nor set aside, it stays in the queue with those behind it.
    async fn publish(&mut self, messages: Vec<Queued<Decoded>>) {
        let (route, ground) = (self.route, self.ground);
        let mut preparation =
            Preparation::begin(route, ground.clock, &ground.processors).await.map_err(|why| why.to_string());
        let (mut burst, mut tickets) = (Vec::with_capacity(messages.len()), Vec::with_capacity(messages.len()));
        for Queued { position, is_repeat, message, .. } in messages {
            let prepared = match &preparation {
                Ok(preparation) => preparation.prepare(message, is_repeat).await,
                Err(reason) => {
                    self.fail(position, reason.clone());
                    continue;
                }
            };
            match prepared {
                Ok((message, ticket)) => {
                    tracing::debug!(
                        event = "message_published", route = %route.config.name, queue = %route.queue_name,
                        source_machine = %ticket.id.source, message_id = %ticket.id, redelivered = is_repeat,
                        "message published to the broker"
                    );
                    let describe = || tap::published(&message, &ticket.packet, is_repeat);
                    ground.counters.taps.offer(&route.config.name, describe);
                    burst.push(message);
                    tickets.push(ticket);
                }
                Err(Unprepared::Misfit(misfit, place)) => {
                    if let Some(reason) = self.set_aside(vec![(misfit, place)]).await {
                        preparation = Err(reason);
                    }
                }
                Err(Unprepared::NotResealed(why)) => {
                    self.fail(position, why.to_string());
                    preparation = Err(why.to_string());
                }
            }
        }
        self.deliver(burst, tickets).await;
    }

    async fn deliver(&mut self, burst: Vec<Message>, tickets: Vec<Ticket>) {
        let mut settlements = match &mut self.outlet {
            Some(outlet) => outlet.deliver(burst).await.into_iter(),
            None => Vec::new().into_iter(),
        };
        for ticket in tickets {
            self.machine.handle(ticket.handed_over, Event::Published(ticket.position, ticket.size));
            match settlements.next() {
                Some(settlement) => self.in_flight.push(ticket, settlement),
                None => self.fail(ticket.position, "the connector did not accept a message".to_owned()),
            }
        }
    }

    pub(super) async fn on_settled(&mut self, Settled { delivered, diverted }: Settled) {
        if !diverted.is_empty() {
            self.on_diverted(diverted).await;
        }
        let answer = |Delivered { ticket, outcome }| {
            if let Err(DeliveryError::Unroutable { .. }) = outcome {
                self.route.counters.returned();
            }
            (ticket.position, ticket, outcome)
        };
        let answers = delivered.into_iter().map(answer).collect();
        self.handle(Event::Answered(answers));
    }

    /// Removes the messages that a refusal exchange confirmed, and sets aside on disk those it permanently refused.
    async fn on_diverted(&mut self, diverted: Vec<Diverted>) {
        let siding = self.siding;
        let (mut confirmed, mut answers, mut untaken) = (Vec::new(), Vec::new(), Vec::new());
        for Diverted { mut misfit, exchange, outcome } in diverted {
            let position = misfit.position;
            match outcome {
                Ok(()) => {
                    confirmed.push(position);
                    answers.extend(siding.answers(misfit.message.as_deref(), misfit.class));
                    siding.note_dead_letter(&misfit, &format!("exchange:{exchange}"));
                    self.handle(Event::Finished(position, Outcome::Diverted));
                }
                Err(DeliveryError::Retry { reason }) => {
                    self.route.counters.retried();
                    self.fail(position, format!("exchange {exchange:?} did not accept a refused message: {reason}"));
                }
                Err(error) => {
                    siding.note_untaken(&mut misfit, &exchange, &error);
                    untaken.push((misfit, Some(Aside::FAILED)));
                }
            }
        }
        if !confirmed.is_empty() {
            self.removals.start_without_copies(confirmed, answers);
        }
        self.on_moved(siding.move_all(untaken).await);
    }

    /// Removes confirmed messages and acknowledges them to their senders.
    fn remove(&mut self, tickets: &[Ticket]) {
        let (route, now, unix_now) = (self.route, self.ground.clock.now(), self.ground.clock.unix_now());
        let age = |ticket: &Ticket| unix_now.saturating_sub(ticket.received_at);
        let mut answers = Vec::new();
        for ticket in tickets {
            tracing::debug!(
                event = "message_confirmed", route = %route.config.name, queue = %route.queue_name,
                source_machine = %ticket.id.source, message_id = %ticket.id,
                elapsed_ms = millis(now - ticket.handed_over), age_s = age(ticket),
                "message confirmed by the broker"
            );
            answers.extend(self.siding.answers(ticket.asks.as_deref(), MessageClass::ACK_RECEIVE));
        }
        route.counters.confirmed(tickets.len() as u64);
        let ages = tickets.iter().map(|ticket| (ticket.position.arrival(), Duration::from_secs(age(ticket))));
        route.counters.latency.confirmed(ages, now);

        let confirmed: Vec<_> = tickets.iter().map(|ticket| ticket.position).collect();
        let is_awaited = self.ground.store.is_any_in_head(route.queue, &confirmed);
        let waited = |last: &Position| route.counters.latency.at_least(last.arrival(), now);
        if is_awaited || confirmed.last().and_then(waited).is_some_and(|waited| waited < Pace::SOON) {
            route.pace.prefer_broker();
        }
        if is_awaited {
            // The senders are waiting for acknowledgments that the removal triggers, so do not batch it.
            self.removals.start(confirmed, answers);
        } else if answers.is_empty() {
            self.removals.gather(confirmed);
        } else if self.machine.pending() >= MANY {
            // A busy session acknowledges final acknowledgments at once, so they need not be stored. A single one may take
            // half a second.
            self.removals.start_after(confirmed, self.siding.acknowledger.clone().tell(answers));
        } else {
            self.removals.start(confirmed, answers);
        }
    }

    fn drop_unroutable(&self, tickets: &[Ticket]) {
        let mut answers = Vec::new();
        for ticket in tickets {
            self.route.counters.dropped();
            tracing::debug!(
                event = "unroutable_dropped", route = %self.route.config.name, queue = %self.route.queue_name,
                source_machine = %ticket.id.source, message_id = %ticket.id, "an unroutable message was dropped"
            );
            answers.extend(self.siding.answers(ticket.asks.as_deref(), MessageClass::NACK_BAD_DST_Q));
        }
        self.removals.start_without_copies(tickets.iter().map(|ticket| ticket.position).collect(), answers);
    }

    fn refusal(&self, ticket: Ticket, error: &DeliveryError) -> (Misfit, &'a Aside) {
        let (class, place) = match (error, &self.route.config.unroutable) {
            (DeliveryError::Unroutable { .. }, Unroutable::SetAside(place)) => (MessageClass::NACK_BAD_DST_Q, place),
            _ => (MessageClass::NACK_RECEIVE_REJECTED, &self.route.config.refused),
        };
        (ticket.misfit(class, error.to_string()), place)
    }

    /// Moves messages to their set-aside queue or exchange. Returns the first failure.
    async fn set_aside(&mut self, misfits: Vec<(Misfit, &'a Aside)>) -> Option<String> {
        let mut moves = Vec::new();
        for (mut misfit, place) in misfits {
            misfit.is_repeat = self.machine.is_in_doubt(misfit.position);
            let describe = || tap::set_aside(&misfit.packet, &misfit.reason);
            self.ground.counters.taps.offer(&self.route.config.name, describe);
            match place {
                Aside::DeadLetter => moves.push((misfit, None)),
                Aside::SubQueue(name) => moves.push((misfit, Some(name.as_str()))),
                Aside::Exchange(name) => self.in_flight.divert(misfit, name),
            }
        }
        let results = self.siding.move_all(moves).await;
        let failure = results.iter().find_map(|(_, result)| result.clone().err());
        self.on_moved(results);
        failure
    }

    fn on_moved(&mut self, results: Vec<(Position, Result<(), String>)>) {
        for (position, result) in results {
            self.handle(Event::Finished(position, result.map_or_else(Outcome::Failed, |()| Outcome::Moved)));
        }
    }

    fn fail(&mut self, position: Position, reason: String) {
        self.handle(Event::Finished(position, Outcome::Failed(reason)));
    }
}
