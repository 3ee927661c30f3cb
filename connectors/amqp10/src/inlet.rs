//! The inlet and the task that drives its receiving link.
//!
//! A quorum queue redelivers messages in the order they were returned. So requeued deliveries are held here until the
//! bridge asks for more or closes the inlet, and are then returned in their original order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use connector_api::{
    Delivery, Disposition, Fault, FaultKind, IncomingMessage, Inlet, InletError, InletOptions, Receipt, reconnect,
};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use crate::connection::within;
use crate::dialect::Dialect;
use crate::direction::Direction;
use crate::error::BrokerError;
use crate::receiver::{MAX_MESSAGE, RawDelivery, Receiver};
use crate::{decode, inbox, node_checks};

type CommandSender = mpsc::UnboundedSender<InletCommand>;
/// A completion signal, given by dropping the sender.
type DoneSender = oneshot::Sender<()>;

/// State that an inlet shares with its task.
#[derive(Default)]
struct InletShared {
    /// Set once the link is attached.
    dialect: OnceLock<&'static Dialect>,
    /// Encoded size of the messages that wait for `receive`.
    buffered: AtomicUsize,
}

/// A request from an inlet to its task. Deliveries are numbered from 0 in arrival order.
enum InletCommand {
    /// With the reason for a refusal.
    Settle(u64, Disposition, Option<String>),
    /// The bridge is waiting for the delivery with this number.
    Want(u64),
    /// Whether to give the broker no further credit.
    SetPaused(bool),
    /// The inlet was closed after handing over this many deliveries.
    Leave(u64, Option<DoneSender>),
    /// Another inlet for the same address is about to open.
    YieldToSuccessor(DoneSender),
}

/// The tasks of a connector's inlets, with their addresses.
#[derive(Default)]
pub(crate) struct InletTasks(Mutex<Vec<(String, CommandSender)>>);

impl InletTasks {
    pub(crate) fn open(&self, direction: Arc<Direction>, options: InletOptions) -> Box<dyn Inlet> {
        let ((commands, inbox), (outbox, messages)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        self.living().push((options.address.clone(), commands.clone()));
        let (failure, shared) = (Arc::default(), Arc::default());
        let task = InletTask {
            direction,
            options,
            inbox,
            outbox,
            shared: Arc::clone(&shared),
            book: DeliveryTracker::default(),
        };
        task.direction.tasks.clone().spawn(task.run(Arc::clone(&failure)));
        Box::new(InletHandle { commands, messages, failure, shared, saw_dead_letter: false, handed: 0, done: None })
    }

    /// Waits until closed inlets of the address have returned their messages to the broker.
    pub(crate) async fn wait_for_predecessors(&self, address: &str) {
        let mut answers = Vec::new();
        for (_, commands) in self.living().iter().filter(|(theirs, _)| theirs == address) {
            let (done, answer) = oneshot::channel();
            tell(commands, InletCommand::YieldToSuccessor(done));
            answers.push(answer);
        }
        join_all(answers).await;
    }

    fn living(&self) -> MutexGuard<'_, Vec<(String, CommandSender)>> {
        let mut tasks = self.0.lock();
        tasks.retain(|(_, commands)| !commands.is_closed());
        tasks
    }
}

fn tell(commands: &CommandSender, command: InletCommand) {
    // If the task has ended, the broker has already requeued everything.
    let _ = commands.send(command);
}

struct InletHandle {
    commands: CommandSender,
    messages: mpsc::UnboundedReceiver<(IncomingMessage, usize)>,
    failure: Arc<OnceLock<InletError>>,
    shared: Arc<InletShared>,
    saw_dead_letter: bool,
    handed: u64,
    done: Option<DoneSender>,
}

impl Inlet for InletHandle {
    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>> {
        Box::pin(async {
            let number = self.handed;
            if self.messages.is_empty() {
                tell(&self.commands, InletCommand::Want(number));
            }
            let message = self.messages.recv().await.filter(|_| self.failure.get().is_none());
            let (message, size) = message.ok_or_else(|| self.failure.get().cloned().unwrap_or_else(closed))?;
            self.shared.buffered.fetch_sub(size, Ordering::Relaxed);
            self.saw_dead_letter |= message.headers.get("x-first-death-reason").is_some();
            self.handed += 1;
            let commands = self.commands.clone();
            Ok(Delivery {
                message,
                receipt: Receipt::with_reason(move |how, reason| {
                    tell(&commands, InletCommand::Settle(number, how, reason.map(str::to_owned)));
                }),
            })
        })
    }

    fn has_opened(&self) -> bool {
        self.shared.dialect.get().is_some()
    }

    fn pause(&self) -> Option<BoxFuture<'static, ()>> {
        tell(&self.commands, InletCommand::SetPaused(true));
        None
    }

    fn resume(&self) {
        tell(&self.commands, InletCommand::SetPaused(false));
    }

    /// Only RabbitMQ marks redeliveries reliably: after a restart, Artemis and ActiveMQ redeliver with `delivery-count`
    /// 0. RabbitMQ also clears `first-acquirer` on every dead-lettered message, whose redelivery can then look like its
    /// first delivery.
    fn marks_redeliveries(&self) -> bool {
        self.shared.dialect.get().is_some_and(|dialect| dialect.marks_redeliveries) && !self.saw_dead_letter
    }

    fn close(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        let (done, answer) = oneshot::channel();
        self.done = Some(done);
        answer.map(drop).boxed()
    }
}

impl Drop for InletHandle {
    fn drop(&mut self) {
        tell(&self.commands, InletCommand::Leave(self.handed, self.done.take()));
    }
}

#[derive(Default)]
struct DeliveryTracker {
    arrived: u64,
    /// The broker's delivery ids of unsettled deliveries, by local number.
    unsettled: BTreeMap<u64, u32>,
    /// The unsettled deliveries that are to be requeued.
    returning: BTreeSet<u64>,
    wanted: Option<u64>,
    is_paused: bool,
    /// The number of deliveries handed over, set when the inlet is closed.
    left_at: Option<u64>,
    has_successor: bool,
    waiting: Vec<DoneSender>,
}

struct InletTask {
    direction: Arc<Direction>,
    options: InletOptions,
    inbox: mpsc::UnboundedReceiver<InletCommand>,
    outbox: mpsc::UnboundedSender<(IncomingMessage, usize)>,
    shared: Arc<InletShared>,
    book: DeliveryTracker,
}

impl InletTask {
    async fn run(mut self, failure: Arc<OnceLock<InletError>>) {
        let stop = self.direction.stop.clone();
        let mut receiver = None;
        let outcome = tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            outcome = self.work(&mut receiver) => outcome,
        };
        if let Err(fault) = outcome {
            let InletOptions { route, address: queue, .. } = &self.options;
            let reporter = &self.direction.reporter;
            let fault = fault.fault.within(&format!("{queue:?}"));
            let InletError(fault) = failure.get_or_init(|| InletError(reporter.explain(fault)));
            if self.direction.failed(route, &fault.reveal().reason) {
                reporter.inlet_failed(route, queue, fault);
            }
            receiver.take_if(|receiver| !receiver.holds_locks());
        } else {
            receiver.take_if(|receiver| self.handle_pending_commands(receiver).is_err());
        }
        failure.get_or_init(closed);
        // Wakes the inlet, which need not wait for the broker's answer.
        self.outbox = mpsc::unbounded_channel().0;
        if let Some(mut receiver) = receiver {
            // After an error the broker requeues the unsettled messages itself.
            let _ = receiver.close().await;
        }
        inbox::close(self.inbox).await;
    }

    /// `limit` does not cover connecting, which has its own limit for each broker.
    async fn attach(&self, limit: Duration) -> Result<Receiver, BrokerError> {
        let InletOptions { route, address, .. } = &self.options;
        let mut connection = self.direction.connect(route).await?;
        if connection.dialect.has_streams {
            within(limit, Box::pin(node_checks::refuse_stream(connection, address))).await?;
            connection = self.direction.connect(route).await?;
        }
        within(limit, Box::pin(Receiver::attach(connection, &self.options, &self.direction))).await
    }

    async fn work(&mut self, slot: &mut Option<Receiver>) -> Result<(), BrokerError> {
        let limit = self.direction.settings.broker.confirm_timeout;
        let receiver = slot.insert(Box::pin(self.attach(limit)).await?);
        self.shared.dialect.get_or_init(|| receiver.connection.dialect);
        let mut steady = Box::pin(sleep(reconnect::STEADY).fuse());
        loop {
            self.handle_pending_commands(receiver)?;
            if self.book.left_at.is_none() {
                self.refill(receiver)?;
            } else {
                let is_settled = self.book.returning.len() == self.book.unsettled.len();
                if is_settled && receiver.connection.dialect.holds_back_settlements {
                    return within(limit, receiver.detach()).await;
                }
                if self.book.has_successor || is_settled {
                    within(limit, self.hand_back(receiver)).await?;
                }
                if !receiver.is_settling() {
                    if self.book.unsettled.is_empty() {
                        return Ok(());
                    }
                    self.book.waiting.clear();
                }
            }
            tokio::select! {
                biased;
                Some(command) = self.inbox.recv() => self.handle_command(command, receiver)?,
                arrival = receiver.next() => self.take(arrival?, receiver)?,
                () = &mut steady => self.direction.reset_backoff(&self.options.route),
            }
        }
    }

    fn handle_pending_commands(&mut self, receiver: &mut Receiver) -> Result<(), BrokerError> {
        while let Ok(command) = self.inbox.try_recv() {
            self.handle_command(command, receiver)?;
        }
        receiver.flush_settlements()
    }

    fn handle_command(&mut self, command: InletCommand, receiver: &mut Receiver) -> Result<(), BrokerError> {
        let book = &mut self.book;
        match command {
            InletCommand::Settle(number, Disposition::Requeue, _) => book.returning.extend([number]),
            InletCommand::Settle(number, how, reason) => match book.unsettled.remove(&number) {
                Some(id) if how == Disposition::Accept => receiver.accept(id)?,
                Some(id) => receiver.reject(id, reason.as_deref())?,
                None => {}
            },
            InletCommand::Want(number) => book.wanted = Some(number),
            InletCommand::SetPaused(is_paused) => book.is_paused = is_paused,
            InletCommand::Leave(handed, done) => {
                book.left_at = Some(handed);
                book.returning.extend(handed..book.arrived);
                book.waiting.extend(done);
                receiver.drain()?;
            }
            InletCommand::YieldToSuccessor(done) if book.left_at.is_some() => {
                book.has_successor = true;
                book.waiting.push(done);
            }
            InletCommand::YieldToSuccessor(_) => {}
        }
        Ok(())
    }

    fn take(&mut self, arrival: Option<RawDelivery>, receiver: &mut Receiver) -> Result<(), BrokerError> {
        let Some(RawDelivery { id, payload }) = arrival else { return Ok(()) };
        let InletOptions { route, address: queue, .. } = &self.options;
        let size = payload.as_ref().map_or(0, Bytes::len);
        let message = match payload {
            Some(payload) => decode::incoming(&payload, queue, receiver.connection.form)
                .ok_or_else(|| "its sections are malformed, or it has too many properties".to_owned()),
            None => Err(format!("it has more than {MAX_MESSAGE} bytes")),
        };
        match message {
            Ok(_) if self.book.left_at.is_some() => self.book.returning.extend([self.book.arrived]),
            Ok(message) => {
                self.shared.buffered.fetch_add(size, Ordering::Relaxed);
                // If the inlet was dropped, its `Leave` command will follow.
                drop(self.outbox.send((message, size)));
            }
            Err(reason) => {
                tracing::warn!(
                    event = "delivery_unreadable",
                    route,
                    queue,
                    reason,
                    "a message cannot be decoded, so the bridge has rejected it and has no copy"
                );
                return receiver.reject(id, Some(&reason));
            }
        }
        if self.book.arrived == 0 {
            self.direction.reset_backoff(route);
        }
        self.book.unsettled.insert(self.book.arrived, id);
        self.book.arrived += 1;
        Ok(())
    }

    fn refill(&mut self, receiver: &mut Receiver) -> Result<(), BrokerError> {
        receiver.renew_window(self.shared.buffered.load(Ordering::Relaxed) + receiver.excess_bytes())?;
        if self.book.wanted == Some(self.book.arrived) {
            self.put_back(receiver)?;
        }
        if self.book.is_paused || !self.book.returning.is_empty() {
            return Ok(());
        }
        receiver.grant(self.book.unsettled.len() as u32)
    }

    /// Returns the held messages to the broker. Drains the link first: with credit left, they would be delivered here
    /// again.
    async fn hand_back(&mut self, receiver: &mut Receiver) -> Result<(), BrokerError> {
        while receiver.credit() > 0 {
            receiver.renew_window(0)?;
            self.take(receiver.next().await?, receiver)?;
            receiver.flush_settlements()?;
        }
        if self.book.returning.is_empty() {
            return Ok(());
        }
        self.put_back(receiver)?;
        receiver.sync().await
    }

    fn put_back(&mut self, receiver: &mut Receiver) -> Result<(), BrokerError> {
        while let Some(number) = self.book.returning.pop_first() {
            if let Some(id) = self.book.unsettled.remove(&number) {
                receiver.put_back(id, self.book.left_at.is_none_or(|handed| number < handed))?;
            }
        }
        Ok(())
    }
}

fn closed() -> InletError {
    InletError(Fault::plain(FaultKind::Connection, crate::CLOSED))
}
