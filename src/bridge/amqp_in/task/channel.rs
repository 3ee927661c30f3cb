//! Does the I/O for the [`Consumer`] of one channel.

use std::pin::{Pin, pin};
use std::time::Duration;

use connector_api::{Delivery, Inlet, InletError};
use futures_util::FutureExt;

use super::burst::Burst;
use super::preparation::Packet;
use super::queue_watch::QueueWatch;
use super::shared_ledger::LedgerLink;
use super::{ConsumerTask, OpenChannel, completion};
use crate::bridge::amqp_in::consumer::{Action, CloseReason, Consumer, Event, Returned, SharingAction};
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::disk_watch::DISK_HUNG;
use crate::bridge::services::fairness;
use crate::bridge::services::route_state::RouteState;
use crate::mqqb::Moment;
use crate::net::Stop;
use crate::telemetry::wait::Awaited;

/// How long the broker may take to confirm the end of a channel.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A close that takes longer is not trusted: the connector may have stopped waiting for its settlements to take effect.
const PROMPT_CLOSE: Duration = Duration::from_secs(2);
/// While it stores a backlog, a route reads its shared ledger after this many messages, so that the first ones are sent.
const LEDGER_INTERVAL: u32 = 32;

struct Channel<'a> {
    task: &'a ConsumerTask,
    consumer: Consumer<Packet>,
    /// `None` once the deliveries have gone back because the disk hangs.
    inlet: Option<Box<dyn Inlet>>,
    watch: QueueWatch,
    /// The route's progress before this channel, and the channel's own when it was last noted.
    progress: (u64, u64),
}

impl ConsumerTask {
    /// Returns why the channel has ended, and what has gone back to the broker.
    pub(super) async fn consume(
        &self,
        (inlet, prefetch, shared): OpenChannel,
        backoff: &mut Backoff,
        stop: &mut Stop,
    ) -> (CloseReason, Option<Returned>) {
        let (clock, wait, mut connection) =
            (self.services.clock, &self.route.counters.wait, self.connector.inlet_status());
        connection.mark_unchanged();
        wait.begin(None, clock.now());
        let (options, (sharing, mut link)) = (self.options(prefetch, inlet.round_trip().is_some()), shared.unzip());
        let (consumer, has_former_records) = self.deliveries.with(|tracker, now| {
            (Consumer::new(options, sharing, tracker, now), tracker.has_records_of(options.channel.former_source))
        });
        let (burst, mut completions) = Burst::new(self, consumer.channel());
        let (mut wakeups, own_wakeups) = (self.deliveries.wakeups(), self.deliveries.wakeups_of(consumer.channel()));
        let (watch, progress) = (QueueWatch::new(clock.now()), (wait.read().progress, 0));
        let mut channel = Channel { task: self, consumer, inlet: Some(inlet), watch, progress };
        let (mut interruption, mut hung) = (pin!(self.interruption(stop)), pin!(self.services.disk.until(true)));
        let (mut event, mut round_trip, mut stored) = (None, None, 0_u32);
        let consuming = async {
            loop {
                match channel.poll(event.take()) {
                    Ok(Action::Prepare(job)) => {
                        event = Some(channel.perform(pin!(self.prepare(job)), Awaited::Preparation).await);
                    }
                    Ok(Action::Store(message)) => {
                        channel.perform(pin!(burst.add(message)), Awaited::Preparation).await;
                        stored = stored.wrapping_add(1);
                        if link.is_some() && stored.is_multiple_of(LEDGER_INTERVAL) && !channel.consumer.is_lost() {
                            event = LedgerLink::event(link.as_mut(), self).now_or_never();
                        }
                    }
                    Ok(Action::Retry(messages)) => {
                        channel.perform(pin!(burst.retry(messages)), Awaited::Preparation).await;
                    }
                    Ok(Action::Resend(job, id, position)) => {
                        let Some(link) = &mut link else { continue };
                        let mut resending = Box::pin(self.resend(&mut link.takeover, job, id, position));
                        event = channel.perform(resending.as_mut(), Awaited::Takeover).await.err();
                    }
                    Ok(Action::RoundTrip) => {
                        let answer = channel.inlet.as_ref().and_then(|inlet| inlet.round_trip());
                        round_trip = Some(answer.unwrap_or_else(|| std::future::ready(()).boxed()));
                    }
                    Ok(Action::Sharing(action)) => {
                        let (Some(link), Some(inlet)) = (&mut link, &mut channel.inlet) else { continue };
                        if let SharingAction::Verify(entry) = &action {
                            inlet.append(&link.name, entry.clone());
                        }
                        event =
                            channel.perform(Box::pin(self.share(link, action)).as_mut(), Awaited::Ledger).await.err();
                    }
                    Ok(Action::ReportRepeat(id)) => self.report_repeat(id.as_deref()),
                    Ok(Action::ReportHealthy) => {
                        backoff.reset();
                        self.services.states.set(&self.route.config.name, RouteState::Forwarding);
                    }
                    Ok(Action::Close(end)) => break end,
                    Err(deadline) => {
                        let Channel { consumer, inlet, watch, .. } = &mut channel;
                        let is_open = inlet.is_some();
                        event = tokio::select! {
                            biased;
                            Some(completion) = completions.recv() => Some(self.on_completion(completion)),
                            event = &mut interruption, if !consumer.is_draining() => Some(event),
                            event = LedgerLink::event(link.as_mut(), self), if !consumer.is_lost() => Some(event),
                            () = completion(&mut round_trip) => Some(Event::RoundTrip),
                            (received, marks_redeliveries) = receive(inlet), if consumer.wants_delivery() => {
                                Some(self.on_received(received, marks_redeliveries, has_former_records).await)
                            }
                            () = own_wakeups.notified() => None,
                            _ = wakeups.changed(), if consumer.waits_for_tracker() => None,
                            ready = watch.answer() => {
                                if let Some(ready) = ready {
                                    watch.on_answer(ready, wait, clock.now());
                                }
                                None
                            }
                            () = &mut hung, if is_open => {
                                Box::pin(channel.give_back()).await;
                                None
                            }
                            () = clock.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => None,
                        }
                    }
                }
            }
        };
        let end = burst.around(Box::pin(consuming)).await;
        drop((link, round_trip));
        let is_closed = channel.close().await && !matches!(end, CloseReason::Lost(_));
        self.deliveries.with(|tracker, _| {
            if is_closed && connection.has_changed().is_ok_and(|changed| !changed) {
                tracker.on_close_confirmed(channel.consumer.channel(), self.fingerprinter.source());
            }
            (end, channel.consumer.returned(tracker))
        })
    }

    /// Not cancel safe.
    async fn on_received(
        &self,
        received: Result<Delivery, InletError>,
        marks_redeliveries: bool,
        has_former_records: bool,
    ) -> Event<Packet> {
        match received {
            Ok(delivery) => {
                // An inlet with a backlog never suspends, which would starve the sender of a new outgoing queue.
                fairness::charge(delivery.message.body.len()).await;
                let identity = self.fingerprinter.identify(&delivery.message, marks_redeliveries, has_former_records);
                Event::Delivered(delivery, identity)
            }
            Err(error) => Event::ChannelLost(error.to_string()),
        }
    }
}

impl Channel<'_> {
    /// Returns the next action, or else notes what the route waits for and returns when to poll again.
    fn poll(&mut self, event: Option<Event<Packet>>) -> Result<Action<Packet>, Option<Moment>> {
        let Self { task, consumer, inlet, watch, progress: (before, last) } = self;
        task.deliveries.with(|tracker, now| {
            if let Some(event) = event {
                consumer.handle(event, tracker, now);
            }
            consumer.poll(tracker, now).ok_or_else(|| {
                let progress = consumer.progress(tracker);
                let idle_inlet = inlet.as_deref().filter(|_| consumer.is_idle(tracker));
                if std::mem::replace(last, progress) != progress || idle_inlet.is_none() {
                    watch.restart(now);
                }
                let awaited = idle_inlet.map_or_else(|| consumer.awaited(tracker), |inlet| watch.poll(inlet, now));
                task.route.counters.wait.note(awaited, *before + progress, now);
                consumer.deadline(tracker).into_iter().chain(watch.deadline()).min()
            })
        })
    }

    /// Carries out an action. It may wait for the disk, so the deliveries can go back meanwhile.
    async fn perform<T>(&mut self, mut action: Pin<&mut impl Future<Output = T>>, awaited: Awaited) -> T {
        let task = self.task;
        let hung = async {
            task.route.counters.wait.begin(Some(awaited), task.services.clock.now());
            task.services.disk.until(true).await;
        };
        tokio::select! {
            biased;
            output = &mut action => return output,
            () = hung => Box::pin(self.give_back()).await,
        }
        action.await
    }

    /// Ends the channel without waiting for the hung disk, so that another bridge can take over.
    async fn give_back(&mut self) {
        self.task.deliveries.with(|tracker, now| self.consumer.abandon(DISK_HUNG.to_owned(), tracker, now));
        self.task.fail(DISK_HUNG.to_owned());
        self.close().await;
    }

    /// Returns whether the broker has promptly confirmed the end of the channel.
    async fn close(&mut self) -> bool {
        let (Some(inlet), clock) = (self.inlet.take(), self.task.services.clock) else { return false };
        let prompt_until = clock.now() + PROMPT_CLOSE;
        tokio::time::timeout(CLOSE_TIMEOUT, inlet.close()).await.is_ok() && clock.now() < prompt_until
    }
}

/// Returns the next delivery, and whether the inlet marks redeliveries. Never resolves without an inlet. Cancel safe.
async fn receive(inlet: &mut Option<Box<dyn Inlet>>) -> (Result<Delivery, InletError>, bool) {
    let Some(inlet) = inlet else { return std::future::pending().await };
    (inlet.receive().await, inlet.marks_redeliveries())
}
