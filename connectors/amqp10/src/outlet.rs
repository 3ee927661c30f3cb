//! The outlet and the task that connects, enforces the confirm timeout and reports failures.

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use connector_api::{DeliveryError, Fault, FaultKind, Message, Outlet, Settlement};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::connection::within;
use crate::direction::Direction;
use crate::error::{BrokerError, TOO_LARGE};
use crate::frame_stream::ticker;
use crate::inbox;
use crate::sender::{Content, QueuedMessage, Sender, log_idle};

const TICK: Duration = Duration::from_millis(250);
/// A wait for credit is reported as blocked only after this long; shorter waits are ordinary flow control.
const HELD_AFTER: Duration = Duration::from_secs(1);
const LOOKUP_HELD_AFTER: Duration = Duration::from_secs(3);
const LOOKUP_TIMEOUT: Duration = Duration::from_mins(5);

pub(crate) struct OutletHandle {
    bursts: mpsc::UnboundedSender<Vec<QueuedMessage>>,
    /// The error for every message that the task ends without settling.
    failure: Arc<OnceLock<DeliveryError>>,
}

impl OutletHandle {
    pub(crate) fn open(direction: Arc<Direction>, route: String) -> Self {
        let (bursts, inbox) = mpsc::unbounded_channel();
        let failure = Arc::default();
        direction.tasks.clone().spawn(OutletTask { direction, route, inbox }.run(Arc::clone(&failure)));
        Self { bursts, failure }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.bursts.is_closed()
    }

    pub(crate) fn submit(&self, burst: impl IntoIterator<Item = Content>) -> Vec<Settlement> {
        let wrap = |content| {
            let ((answer, answered), failure) = (oneshot::channel(), Arc::clone(&self.failure));
            let ended =
                move |_| Err(failure.get().cloned().unwrap_or_else(|| DeliveryError::interrupted(crate::CLOSED)));
            (QueuedMessage { content, answer }, answered.map(|outcome| outcome.unwrap_or_else(ended)).boxed())
        };
        let (messages, settlements): (Vec<_>, Vec<_>) = burst.into_iter().map(wrap).unzip();
        if !messages.is_empty() {
            // If the task has ended, dropping the messages settles them as retries.
            let _ = self.bursts.send(messages);
        }
        settlements
    }
}

impl Outlet for OutletHandle {
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        ready(self.submit(burst.into_iter().map(Content::Message))).boxed()
    }
}

struct OutletTask {
    direction: Arc<Direction>,
    route: String,
    inbox: mpsc::UnboundedReceiver<Vec<QueuedMessage>>,
}

impl OutletTask {
    async fn run(mut self, failure: Arc<OnceLock<DeliveryError>>) {
        let stop = self.direction.stop.clone();
        // Declared outside `work`, so that no message is dropped before the failure reason is recorded.
        let (mut first, mut sender) = (Vec::new(), None);
        self.direction.note_outlet(&self.route, None);
        let outcome = tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            outcome = self.work(&mut first, &mut sender) => outcome,
        };
        self.direction.forget_outlet();
        if let Err(fault) = outcome {
            let (route, reporter) = (self.route.as_str(), &self.direction.reporter);
            let explained = failure.get_or_init(|| DeliveryError::Retry(reporter.explain(fault.fault.clone()))).fault();
            reporter.outlet_failed(route, &explained);
            if !sender.is_some_and(|sender| sender.refuse_culprits(&fault)) {
                self.direction.failed(route, &explained.reveal().reason);
            }
        } else if let Some(sender) = &mut sender {
            sender.connection.close().await;
        }
        inbox::close(self.inbox).await;
    }

    /// Connects when the first message arrives, and again after an idle connection has ended.
    async fn work(&mut self, first: &mut Vec<QueuedMessage>, slot: &mut Option<Sender>) -> Result<(), BrokerError> {
        let mut is_replacement = false;
        while let Some(burst) = self.inbox.recv().await {
            *first = burst;
            let connection = self.direction.connect(&self.route).await?;
            let limit = self.direction.address_limit(&self.route);
            let sender =
                slot.insert(Sender::new(connection, self.route.clone(), limit, Arc::clone(&self.direction.reporter)));
            sender.is_replacement = std::mem::replace(&mut is_replacement, true);
            sender.push(std::mem::take(first));
            match self.serve(sender).await {
                Err(fault) if sender.is_idle() && fault.condition != TOO_LARGE => log_idle(&self.route, &fault),
                outcome => return outcome,
            }
            *slot = None;
        }
        Ok(())
    }

    /// Artemis gives a lookup no credit while it is short of memory or disk, so a slow attach counts as blocked.
    async fn attach(&self, sender: &mut Sender, handle: u32, to: String) -> Result<(), BrokerError> {
        let mut attaching = Box::pin(sender.attach(handle, to));
        let outcome = if let Ok(outcome) = timeout(LOOKUP_HELD_AFTER, &mut attaching).await {
            outcome
        } else {
            let cause = "the broker does not answer the lookup of an address";
            let fault = Fault::new(FaultKind::Other, cause, "check whether it is low on memory or disk");
            self.direction.note_outlet(&self.route, Some(fault));
            within(LOOKUP_TIMEOUT, attaching).await
        };
        self.direction.note_outlet(&self.route, None);
        outcome
    }

    async fn serve(&mut self, sender: &mut Sender) -> Result<(), BrokerError> {
        let (mut ticks, limit) = (ticker(TICK), self.direction.settings.broker.confirm_timeout);
        let (mut is_open, mut is_backoff_reset, mut shown) = (true, false, None);
        loop {
            sender.send()?;
            if let Some((handle, to)) = sender.missing_link() {
                self.attach(sender, handle, to).await?;
                shown = None;
                continue;
            }
            let hold = if sender.starved > HELD_AFTER { sender.hold() } else { None };
            if hold != shown {
                self.direction.note_outlet(&self.route, hold.clone());
                shown = hold;
            }
            if sender.has_succeeded && !std::mem::replace(&mut is_backoff_reset, true) {
                self.direction.reset_backoff(&self.route);
            }
            let is_idle = sender.is_idle();
            if is_idle && !is_open {
                return Ok(());
            }
            tokio::select! {
                biased;
                burst = self.inbox.recv(), if is_open => match burst {
                    Some(burst) => sender.push(burst),
                    None => is_open = false,
                },
                frame = sender.connection.next() => match frame {
                    Ok(frame) => sender.on_frame(frame)?,
                    Err(error) => sender.on_error(error)?,
                },
                _ = ticks.tick(), if !is_idle => {
                    sender.pass(TICK);
                    if sender.unanswered > limit {
                        let cause = format!("the broker has confirmed nothing for {} s (confirm_timeout)", limit.as_secs_f32());
                        let fault = Fault::new(FaultKind::Other, &cause, "check its disk, and the state of the queue");
                        return Err(fault.because(cause).into());
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use connector_api::BrokerConfig;
    use futures_util::future::join_all;

    use super::*;
    use crate::{Amqp10Connector, Settings};

    /// The connector has reached no broker, so the first burst ends each outlet's task. The second one follows after a
    /// varying delay.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_burst_that_is_submitted_while_the_task_ends_is_settled() {
        let broker = BrokerConfig::new(vec!["amqp://127.0.0.1:1".parse().unwrap()]);
        let connector = Amqp10Connector::new(Settings::new("bus", broker, || 0)).unwrap();
        let burst = || [Content::Encoded { to: "q".to_owned(), payload: bytes::Bytes::new() }];
        let mut time_is_up = Box::pin(tokio::time::sleep(Duration::from_secs(5)));
        for round in (0..).take_while(|_| time_is_up.as_mut().now_or_never().is_none()) {
            let outlet = OutletHandle::open(Arc::clone(&connector.publishing), "orders".to_owned());
            let mut settlements = outlet.submit(burst());
            // The reason is recorded shortly before the end. The loop is bounded for a machine with one free processor.
            (0..20_000).find(|_| outlet.failure.get().is_some());
            (0..round % 200).for_each(|_| std::hint::spin_loop());
            settlements.extend(outlet.submit(burst()));
            let outcomes = timeout(Duration::from_secs(60), join_all(settlements)).await;
            assert!(outcomes.is_ok_and(|all| all.iter().all(Result::is_err)), "round {round}");
        }
    }
}
