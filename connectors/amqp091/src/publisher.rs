//! Publishes an outlet's messages in order and settles them by their confirms.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{DeliveryError, Fault, FaultKind, Reporter};
use lapin::Channel;
use lapin::options::BasicPublishOptions;
use lapin::types::ShortString;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::attribution::{Confirm, PublishOutcome, ReturnMatcher};
use crate::burst::OutcomeSetter;
use crate::confirm::ConfirmFuture;
use crate::connection::loss;
use crate::encode::{Publish, Routing};
use crate::error::{closed_channel, fault_of, is_about_message, is_failed_request, is_follow_on_error};
use crate::in_flight::InFlight;
use crate::route_failures::RouteFailures;

/// The handle through which one published message is settled.
#[derive(Debug)]
struct PendingPublish {
    settler: OutcomeSetter,
    address: Arc<Address>,
}

/// A message's destination, kept for the fault if the broker does not take it.
#[derive(Debug)]
struct Address {
    exchange: ShortString,
    routing_key: ShortString,
    routing: Routing,
}

impl Address {
    /// `make` gets the exchange and the routing key, which may come from a message. For the default exchange, which
    /// permits no binding, it also gets the queue that the key names.
    fn fault(&self, make: impl Fn(&str, Option<&str>) -> Fault) -> Fault {
        Fault::quoting(self.routing_key.as_str(), |key| {
            let address = format!("exchange {:?}, routing key {key:?}", self.exchange.as_str());
            let queue = self.exchange.as_str().is_empty().then_some(key);
            make(&address, queue).edit(|it| it.subject.clone_from(&address))
        })
    }
}

impl PendingPublish {
    fn settle(self, outcome: Result<(), DeliveryError>) {
        self.settler.settle(outcome);
    }
}

/// Publishes on one channel. Shared by the outlet, which starts messages, and a task, which settles them. Messages are
/// handed to lapin on the caller's thread, because moving them to another thread costs more than everything else here.
pub(crate) struct Publisher<W>(Mutex<PublisherState<W>>);

/// The confirm timeout of a publisher.
pub(crate) struct ConfirmTimeout {
    /// The longest time without any confirm.
    pub(crate) limit: Duration,
    /// Whether the broker has blocked publishing. The timeout is suspended meanwhile.
    pub(crate) blocked: watch::Receiver<bool>,
}

/// The number of progress checks per confirm timeout.
const PROGRESS_CHECKS: u32 = 8;

/// Resolves when the message is written to the socket. The first poll hands the frames to lapin.
pub(crate) async fn write(channel: Arc<Channel>, publish: Publish) -> lapin::Result<ConfirmFuture> {
    let Publish { exchange, routing_key, routing, properties, body } = publish;
    let mandatory = routing != Routing::Unreported;
    let options = BasicPublishOptions { mandatory, immediate: false };
    let confirm = channel.basic_publish(exchange, routing_key, options, &body, properties).await?;
    Ok(ConfirmFuture { confirm, mandatory })
}

impl<W: Future<Output = lapin::Result<ConfirmFuture>>> Publisher<W> {
    pub(crate) fn new(
        channel: Channel,
        write: fn(Arc<Channel>, Publish) -> W,
        route: String,
        routes: Arc<RouteFailures>,
        reporter: Arc<Reporter>,
        lost: watch::Receiver<Option<Fault>>,
    ) -> Self {
        let cautious = routes.cautious(&route);
        Self(Mutex::new(PublisherState {
            write,
            flight: InFlight::new(channel),
            held_back: VecDeque::new(),
            attribution: ReturnMatcher::new(),
            handler: ConfirmHandler {
                route,
                routes,
                reporter,
                answered: false,
                cautious,
                succeeded: false,
                close_reason: None,
                lost,
                unexplained: Vec::new(),
            },
            last_address: None,
            outlet_lives: true,
            moves: 0,
        }))
    }

    /// Hands a message to lapin. Messages are published in call order.
    pub(crate) fn start(&self, publish: Publish, settler: OutcomeSetter) {
        let mut work = self.0.lock();
        let address = work.address_of(&publish);
        work.take(publish, PendingPublish { settler, address });
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.0.lock().is_idle()
    }

    /// Signals that no more messages will be started.
    pub(crate) fn finish(&self) {
        let mut work = self.0.lock();
        work.outlet_lives = false;
        work.flight.wake();
    }

    /// Settles messages until the outlet is dropped and everything is settled. On a lost connection or a confirm
    /// timeout, fails the remaining messages with that reason.
    pub(crate) async fn run(self: Arc<Self>, mut lost: watch::Receiver<Option<Fault>>, confirm_wait: ConfirmTimeout) {
        let mut moved = 0;
        let limit = confirm_wait.limit;
        let no_confirm = self.no_confirm(confirm_wait);
        tokio::pin!(no_confirm);
        loop {
            // Yield to other tasks even when confirms arrive continuously.
            tokio::task::coop::consume_budget().await;
            // Confirms seen in one round are decided after the next, so run that round without waiting.
            if moved == 0 {
                tokio::select! {
                    biased;
                    fault = loss(&mut lost) => return self.0.lock().give_up(fault),
                    () = poll_fn(|context| self.0.lock().flight.poll_moved(context)) => {}
                    () = &mut no_confirm => return self.0.lock().abandon_after_timeout(limit),
                }
            }
            let mut work = self.0.lock();
            moved = work.round();
            if !work.outlet_lives && work.is_idle() {
                return;
            }
        }
    }

    /// Resolves when messages have been in flight for `limit` without progress. The timeout restarts when the broker
    /// unblocks the connection.
    async fn no_confirm(&self, ConfirmTimeout { limit, mut blocked }: ConfirmTimeout) {
        let mut seen = self.0.lock().moves;
        let mut quiet = 0;
        while quiet < PROGRESS_CHECKS {
            if *blocked.borrow_and_update() {
                // If the connection is gone, never resolve: `run` detects the loss itself.
                if blocked.wait_for(|blocked| !blocked).await.is_err() {
                    return std::future::pending().await;
                }
                quiet = 0;
            }
            tokio::select! {
                changed = blocked.changed() => if changed.is_err() {
                    return std::future::pending().await;
                },
                () = sleep(limit / PROGRESS_CHECKS) => {
                    let work = self.0.lock();
                    quiet = if work.is_idle() || work.moves != seen { 0 } else { quiet + 1 };
                    seen = work.moves;
                }
            }
        }
    }
}

/// The mutable state of a publisher.
struct PublisherState<W> {
    write: fn(Arc<Channel>, Publish) -> W,
    flight: InFlight<Channel, W, ConfirmFuture, PendingPublish>,
    /// Messages held back until the channel's first message is answered. If the broker closes the channel over that
    /// one, for example because the exchange is missing, lapin could queue another behind its `close-ok`, and the broker
    /// would then close the connection and fail all routes. While `handler.cautious` is above zero, every message is
    /// published alone like this.
    held_back: VecDeque<(Publish, PendingPublish)>,
    attribution: ReturnMatcher<PendingPublish>,
    handler: ConfirmHandler,
    last_address: Option<Arc<Address>>,
    outlet_lives: bool,
    /// A progress counter for the confirm timeout. Incremented when a message is written, confirmed, or started while
    /// idle.
    moves: usize,
}

impl<W: Future<Output = lapin::Result<ConfirmFuture>>> PublisherState<W> {
    /// Returns the message's address, reusing the previous allocation if it is the same, as it is for most routes.
    fn address_of(&mut self, publish: &Publish) -> Arc<Address> {
        let Publish { exchange, routing_key, routing, .. } = publish;
        let is_same = |last: &&Arc<Address>| {
            last.exchange == *exchange && last.routing_key == *routing_key && last.routing == *routing
        };
        if let Some(last) = self.last_address.as_ref().filter(is_same) {
            return Arc::clone(last);
        }
        let address =
            Arc::new(Address { exchange: exchange.clone(), routing_key: routing_key.clone(), routing: *routing });
        self.last_address = Some(Arc::clone(&address));
        address
    }

    fn take(&mut self, publish: Publish, ticket: PendingPublish) {
        if self.is_idle() {
            self.moves = self.moves.wrapping_add(1);
        }
        if let Some(close_reason) = &self.handler.close_reason {
            ticket.settle(Err(close_reason.clone()));
        } else if self.held_back.is_empty() && (self.handler.may_pipeline() || self.flight.is_empty()) {
            self.start(publish, ticket);
        } else {
            self.held_back.push_back((publish, ticket));
        }
    }

    fn start(&mut self, publish: Publish, ticket: PendingPublish) {
        let Self { write, flight, attribution, handler, .. } = self;
        if let Some((ticket, answer)) = flight.start(|channel| write(channel, publish), ticket) {
            // The channel was already closed.
            handler.observe(attribution, ticket, answer, usize::MAX);
            // Force a round: the failed message may be waiting for the close reason.
            flight.wake();
        }
    }

    fn round(&mut self) -> usize {
        let Self { flight, attribution, handler, .. } = self;
        let in_flight = flight.len() + handler.unexplained.len();
        let moved = flight.round(|ticket, answer| handler.observe(attribution, ticket, answer, in_flight));
        self.moves = self.moves.wrapping_add(moved);
        attribution.close_round(flight.len(), &mut |ticket, verdict| handler.settle(ticket, verdict));
        while self.handler.answered
            && self.handler.close_reason.is_none()
            && (self.handler.may_pipeline() || self.flight.is_empty())
            && let Some((publish, ticket)) = self.held_back.pop_front()
        {
            self.start(publish, ticket);
        }
        // With nothing in flight, no more specific close reason will arrive.
        if self.handler.close_reason.is_some() || self.flight.is_empty() {
            self.handler.explain(self.held_back.drain(..).map(|(_, ticket)| ticket));
        }
        moved
    }

    fn is_idle(&self) -> bool {
        self.flight.is_empty() && self.held_back.is_empty()
    }

    /// Abandons the channel after a confirm timeout.
    fn abandon_after_timeout(&mut self, limit: Duration) {
        let reason = format!(
            "the broker has neither confirmed nor refused anything for {} s; a quorum queue may have no leader",
            limit.as_secs()
        );
        let ConfirmHandler { route, routes, reporter, close_reason, .. } = &self.handler;
        let remedy = "check the state of the route's queues, and the broker's disk";
        let fault = Fault::new(FaultKind::Other, "the broker confirms nothing", remedy).because(reason);
        if close_reason.is_none() {
            routes.failed(route);
            // RabbitMQ stops reading from a connection whose messages pile up before a stalled queue.
            routes.isolate(route);
            reporter.outlet_failed(route, &fault);
        }
        self.give_up(fault);
    }

    fn give_up(&mut self, fault: Fault) {
        // The broker may have closed the channel over a message before it closed the connection; prefer that reason.
        self.round();
        self.handler.close_reason.get_or_insert(DeliveryError::Retry(fault));
        // Process the confirms that have already arrived.
        self.round();
        self.round();
        let Self { flight, attribution, handler, .. } = self;
        handler.explain(attribution.abandon().chain(flight.abandon()));
    }
}

/// Turns the broker's answers into settlements.
struct ConfirmHandler {
    route: String,
    routes: Arc<RouteFailures>,
    reporter: Arc<Reporter>,
    /// Whether the broker has confirmed any message, positively or negatively. That shows that this user may publish to
    /// the exchange.
    answered: bool,
    /// The number of messages still to publish one at a time, because one of them may have closed the previous channel.
    cautious: usize,
    /// Whether a message was confirmed on this channel, which resets the route's backoff.
    succeeded: bool,
    /// The reason why the channel is unusable; `None` while it is open.
    close_reason: Option<DeliveryError>,
    /// The reason why the connection ended. A publish can fail before [`Publisher::run`] has seen it.
    lost: watch::Receiver<Option<Fault>>,
    /// Messages that failed on a closed channel before the close reason was known.
    unexplained: Vec<PendingPublish>,
}

impl ConfirmHandler {
    /// Returns whether messages may be pipelined without waiting for each confirm.
    const fn may_pipeline(&self) -> bool {
        self.answered && self.cautious == 0
    }

    /// Processes the broker's answer for one message. `in_flight` is the number of messages that were in flight when it
    /// arrived.
    fn observe(
        &mut self,
        attribution: &mut ReturnMatcher<PendingPublish>,
        ticket: PendingPublish,
        answer: lapin::Result<Option<Confirm>>,
        in_flight: usize,
    ) {
        let confirm = match answer {
            Ok(Some(confirm)) => confirm,
            Ok(None) => {
                let remedy = "use a broker that supports publisher confirms";
                let fault = Fault::new(FaultKind::Other, "the channel is not in confirm mode", remedy);
                return ticket.settle(Err(DeliveryError::Retry(fault)));
            }
            Err(error) => return self.fail(ticket, &error, in_flight),
        };
        self.answered = true;
        self.cautious = self.cautious.saturating_sub(1);
        attribution.observe(ticket, confirm, &mut |ticket, verdict| self.settle(ticket, verdict));
    }

    fn settle(&mut self, ticket: PendingPublish, verdict: PublishOutcome) {
        let outcome = match verdict {
            PublishOutcome::Confirmed => {
                if !std::mem::replace(&mut self.succeeded, true) {
                    self.routes.reset_backoff(&self.route);
                    self.routes.end_isolation(&self.route);
                }
                Ok(())
            }
            PublishOutcome::Unroutable(reply) => {
                let fault = ticket.address.fault(|address, queue| {
                    let (cause, remedy) = match queue {
                        Some("") => ("the routing key names no queue".to_owned(), "set to.exchange".to_owned()),
                        Some(queue) => (
                            format!("the broker has no queue {queue:?}"),
                            format!("create the queue {queue:?}, or start the program that declares it"),
                        ),
                        None if ticket.address.routing == Routing::MandatoryButPerhapsDelayed => (
                            format!("{address} matches no queue, or is delayed and then delivers every attempt"),
                            "grant the configure permission for the exchange, so that the bridge can tell; or bind a queue"
                                .to_owned(),
                        ),
                        None => (format!("no queue matches {address}"), "bind a queue".to_owned()),
                    };
                    Fault::new(FaultKind::Other, cause, format!("{remedy}, or correct to.routing_key"))
                        .because(format!("{reply}, {address}"))
                });
                Err(DeliveryError::Unroutable(fault))
            }
            PublishOutcome::Nacked => {
                let fault = ticket.address.fault(|address, queue| {
                    let queue = queue
                        .map_or_else(|| format!("a queue that is bound to {address}"), |it| format!("queue {it:?}"));
                    let remedy = format!(
                        "if {queue} is full, let its consumers catch up, or raise its \
                         limit; otherwise start broker nodes that are down"
                    );
                    Fault::new(FaultKind::Other, "a queue in the broker is full or has no leader", remedy)
                        .because(format!("negative confirm: the broker did not accept the message, {address}"))
                });
                Err(DeliveryError::Retry(fault))
            }
        };
        ticket.settle(outcome);
    }

    /// Handles the loss of the channel or connection. All in-flight messages fail with the same error, which is logged
    /// and counted once. A message identified as the cause is refused instead of retried.
    fn fail(&mut self, ticket: PendingPublish, error: &lapin::Error, in_flight: usize) {
        if self.close_reason.is_none() && !is_follow_on_error(error) {
            let fault = self.reporter.explain(fault_of(error));
            if error.is_amqp_soft_error() {
                self.routes.failed(&self.route);
                self.reporter.outlet_failed(&self.route, &fault);
            }
            self.close_reason = Some(DeliveryError::Retry(fault.clone()));
            if is_about_message(error)
                && self.routes.is_poison_message(&self.route, in_flight, ticket.settler.message_id())
            {
                return ticket.settle(Err(DeliveryError::Refused(fault.reveal().reason.clone())));
            }
        }
        match &self.close_reason {
            Some(reason) => self.abandon(ticket, reason.clone()),
            None => self.unexplained.push(ticket),
        }
    }

    fn explain(&mut self, others: impl Iterator<Item = PendingPublish>) {
        for ticket in std::mem::take(&mut self.unexplained).into_iter().chain(others) {
            let error = self.close_reason.clone().unwrap_or_else(|| {
                let lost = self.lost.borrow().clone();
                DeliveryError::Retry(lost.unwrap_or_else(|| self.reporter.explain(closed_channel())))
            });
            self.abandon(ticket, error);
        }
    }

    /// A route retries with one message. So if the broker closes the connection over its messages, it does so before
    /// the channel's first confirm.
    fn abandon(&self, ticket: PendingPublish, error: DeliveryError) {
        if !self.answered && is_failed_request(&error.to_string()) {
            self.routes.isolate(&self.route);
        }
        ticket.settle(Err(error));
    }
}

impl AsRef<str> for PendingPublish {
    fn as_ref(&self) -> &str {
        self.settler.message_id()
    }
}

#[cfg(test)]
mod tests {
    use connector_api::{Credentials, SharedCredentials};

    use super::*;
    use crate::burst::Burst;

    #[tokio::test]
    async fn a_channel_that_has_closed_without_a_reason_fails_its_messages_with_a_remedy() {
        let credentials = Arc::new(SharedCredentials::new(Credentials::new(Vec::new(), None)));
        let mut handler = ConfirmHandler {
            route: "orders".to_owned(),
            routes: Arc::default(),
            reporter: Arc::new(Reporter::new("rabbit", credentials, || 0)),
            answered: false,
            cautious: 0,
            succeeded: false,
            close_reason: None,
            lost: watch::channel(None).1,
            unexplained: Vec::new(),
        };
        let address =
            Arc::new(Address { exchange: "".into(), routing_key: "orders".into(), routing: Routing::Mandatory });
        let burst = Burst::new(["1"].into_iter());
        handler.explain(burst.settlers().map(|settler| PendingPublish { settler, address: Arc::clone(&address) }));
        let error = burst.settlements().remove(0).await.unwrap_err();
        let fault = error.fault();
        assert!(fault.reveal().remedy.as_ref().unwrap().contains("see the broker's log"));
    }
}
