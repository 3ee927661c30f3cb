//! Checks that the conformance tests detect connectors that violate the contract.

use std::mem::ManuallyDrop;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use connector_api::conformance::{self, ArrivedMessage, SourceQueue, TestBroker};
use connector_api::memory::MemoryConnector;
use connector_api::{
    Address, BrokerEntity, Connector, Delivery, Disposition, Fault, Headers, Inlet, InletError, InletOptions, Message,
    Outlet, OutletOptions, Receipt, Settlement, Status,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::MemoryTestBroker;

/// A deliberate violation of the connector contract.
#[derive(Clone, Copy, Debug)]
enum ContractViolation {
    /// Reports every message as accepted.
    AlwaysSaysYes,
    /// Publishes the messages of a burst in reverse order.
    Reverses,
    /// Leaves the headers out.
    DropsHeaders,
    /// Marks every message as durable.
    IgnoresDurability,
    /// Publishes the first message of each burst twice.
    SendsTwice,
    /// Never settles failed messages.
    SaysNothingOfFailures,
    /// Settles every message with a retry error.
    NeverSaysYes,
    /// Settles messages only while their outlet exists.
    SettlesOnlyWithItsOutlet,
    /// Closes too slowly.
    ClosesSlowly,
    /// Leaks the password in its status.
    TellsThePassword,
    /// Reports that it is connected when it is not.
    HidesAbsence,
    /// Accepts a delivery before the consumer has settled it.
    AcceptsTooEarly,
    /// Does not pass accepts on to the broker.
    ForgetsToAccept,
    /// Requeues refused deliveries.
    RequeuesRefused,
    /// Accepts deliveries that were dropped or requeued.
    AcceptsRequeued,
    /// Delivers more than the prefetch limit.
    IgnoresThePrefetch,
    /// Never marks a delivery as redelivered.
    HidesRepeats,
    /// Hangs instead of returning an error.
    HidesErrors,
    /// Loses a delivery when `receive` is cancelled.
    IsNotCancelSafe,
    /// Never returns a prefetched message when `inlet` is cancelled.
    AbandonsConsumers,
    /// Requeues unsettled deliveries only some time after closing.
    GivesBackLate,
    /// Goes on delivering during a pause.
    IgnoresPause,
    /// Reports every queue and exchange as existing.
    FindsEverything,
    /// Follows the contract.
    None,
}

macro_rules! caught {
    ($($name:ident: $crime:ident by $check:ident;)*) => {
        $(
            /// Uses virtual time, so that hangs time out immediately.
            #[tokio::test(start_paused = true)]
            async fn $name() {
                let crooked = FaultyTestBroker { honest: MemoryTestBroker::default(), crime: ContractViolation::$crime };
                let outcome = AssertUnwindSafe(conformance::$check(&crooked)).catch_unwind().await;
                assert!(outcome.is_err(), "{:?} goes unnoticed", crooked.crime);
            }
        )*
    };
}

caught! {
    a_yes_to_unroutable_messages: AlwaysSaysYes by tells_unroutable_messages_from_those_around_them;
    a_yes_to_negative_confirms: AlwaysSaysYes by retries_after_a_negative_confirm;
    a_yes_to_lost_messages: AlwaysSaysYes by loses_nothing_when_the_connection_breaks;
    a_yes_after_closing: AlwaysSaysYes by closes_in_bounded_time;
    a_yes_from_a_frozen_system: AlwaysSaysYes by resolves_everything_when_the_system_freezes;
    a_wrong_order: Reverses by keeps_the_order_of_the_calls;
    lost_headers: DropsHeaders by carries_every_property_unchanged;
    ignored_durability: IgnoresDurability by carries_every_property_unchanged;
    repeated_messages: SendsTwice by confirms_what_has_arrived;
    open_ends: SaysNothingOfFailures by loses_nothing_when_the_connection_breaks;
    a_needless_retry: NeverSaysYes by forgives_dropped_settlements;
    a_needless_retry_after_a_block: NeverSaysYes by shows_that_it_is_blocked;
    settlements_that_die_with_their_outlet: SettlesOnlyWithItsOutlet by settles_after_the_outlet_is_gone;
    a_slow_end: ClosesSlowly by closes_in_bounded_time;
    a_slow_end_of_a_frozen_system: ClosesSlowly by closes_in_bounded_time_when_the_system_is_frozen;
    a_told_secret: TellsThePassword by waits_for_a_system_that_is_not_there;
    a_told_secret_in_a_probe: TellsThePassword by probes_once_with_a_sentence;
    a_hidden_absence: HidesAbsence by waits_for_a_system_that_is_not_there;
    lost_incoming_headers: DropsHeaders by brings_in_every_property_unchanged;
    an_early_acceptance: AcceptsTooEarly by delivers_again_what_was_open_when_the_connection_broke;
    an_early_acceptance_at_closing: AcceptsTooEarly by closes_its_inlets;
    an_early_acceptance_of_a_frozen_system: AcceptsTooEarly by notices_when_the_system_freezes_under_an_inlet;
    a_forgotten_acceptance: ForgetsToAccept by forgets_what_was_accepted;
    a_forgotten_acceptance_that_fills_the_prefetch: ForgetsToAccept by loses_no_delivery_when_receiving_is_given_up;
    a_refused_message_that_comes_again: RequeuesRefused by sends_refused_ones_to_the_dead_letters;
    an_accepted_drop: AcceptsRequeued by delivers_again_what_was_put_back;
    an_accepted_drop_of_an_inlet: AcceptsRequeued by leaves_nothing_behind_when_an_inlet_is_dropped;
    a_full_memory: IgnoresThePrefetch by keeps_within_the_prefetch;
    an_ignored_pause: IgnoresPause by pauses_without_returning_a_message;
    a_late_return: GivesBackLate by leaves_what_it_had_to_the_next_inlet;
    a_hidden_repeat: HidesRepeats by delivers_again_what_was_put_back;
    a_silent_missing_queue: HidesErrors by tells_that_a_queue_is_missing;
    a_silent_deleted_queue: HidesErrors by fails_when_its_queue_is_deleted;
    a_silent_end: HidesErrors by closes_its_inlets;
    a_silent_end_of_a_frozen_system: HidesErrors by closes_its_inlets_when_the_system_is_frozen;
    a_lost_delivery: IsNotCancelSafe by loses_no_delivery_when_receiving_is_given_up;
    an_abandoned_consumer: AbandonsConsumers by leaves_nothing_behind_when_opening_an_inlet_is_cancelled;
    a_hidden_absence_from_inlets: HidesAbsence by waits_with_inlets_for_a_system_that_is_not_there;
    a_found_absentee: FindsEverything by says_which_places_are_missing;
}

/// The wrapper passes without a violation, so the failures above are caused by the violations.
#[tokio::test(start_paused = true)]
async fn a_conforming_connector_passes() {
    let honest = || FaultyTestBroker { honest: MemoryTestBroker::default(), crime: ContractViolation::None };
    conformance::tells_unroutable_messages_from_those_around_them(&honest()).await;
    conformance::retries_after_a_negative_confirm(&honest()).await;
    conformance::loses_nothing_when_the_connection_breaks(&honest()).await;
    conformance::closes_in_bounded_time(&honest()).await;
    conformance::resolves_everything_when_the_system_freezes(&honest()).await;
    conformance::keeps_the_order_of_the_calls(&honest()).await;
    conformance::carries_every_property_unchanged(&honest()).await;
    conformance::confirms_what_has_arrived(&honest()).await;
    conformance::forgives_dropped_settlements(&honest()).await;
    conformance::shows_that_it_is_blocked(&honest()).await;
    conformance::settles_after_the_outlet_is_gone(&honest()).await;
    conformance::closes_in_bounded_time_when_the_system_is_frozen(&honest()).await;
    conformance::waits_for_a_system_that_is_not_there(&honest()).await;
    conformance::probes_once_with_a_sentence(&honest()).await;
    conformance::brings_in_every_property_unchanged(&honest()).await;
    conformance::delivers_again_what_was_open_when_the_connection_broke(&honest()).await;
    conformance::closes_its_inlets(&honest()).await;
    conformance::notices_when_the_system_freezes_under_an_inlet(&honest()).await;
    conformance::forgets_what_was_accepted(&honest()).await;
    conformance::loses_no_delivery_when_receiving_is_given_up(&honest()).await;
    conformance::sends_refused_ones_to_the_dead_letters(&honest()).await;
    conformance::delivers_again_what_was_put_back(&honest()).await;
    conformance::leaves_what_it_had_to_the_next_inlet(&honest()).await;
    conformance::leaves_nothing_behind_when_an_inlet_is_dropped(&honest()).await;
    conformance::leaves_nothing_behind_when_opening_an_inlet_is_cancelled(&honest()).await;
    conformance::keeps_within_the_prefetch(&honest()).await;
    conformance::tells_that_a_queue_is_missing(&honest()).await;
    conformance::fails_when_its_queue_is_deleted(&honest()).await;
    conformance::closes_its_inlets_when_the_system_is_frozen(&honest()).await;
    conformance::waits_with_inlets_for_a_system_that_is_not_there(&honest()).await;
    conformance::says_which_places_are_missing(&honest()).await;
}

const PASSWORD: &str = "hunter2";

struct FaultyTestBroker {
    honest: MemoryTestBroker,
    crime: ContractViolation,
}

impl TestBroker for FaultyTestBroker {
    fn connector(&self) -> Box<dyn Connector> {
        let connector = FaultyConnector {
            honest: self.honest.system.connector("crooked"),
            crime: self.crime,
            status: watch::Sender::new(Status::Up { peer: "somewhere".to_owned() }),
        };
        Box::new(connector)
    }

    async fn destination(&self) -> Address {
        self.honest.destination().await
    }

    async fn unroutable(&self) -> Address {
        self.honest.unroutable().await
    }

    async fn refusing(&self) -> Address {
        self.honest.refusing().await
    }

    async fn source(&self) -> SourceQueue {
        self.honest.source().await
    }

    async fn delete(&self, queue: &str) {
        self.honest.delete(queue).await;
    }

    async fn arrived(&self, address: &Address) -> Vec<ArrivedMessage> {
        self.honest.arrived(address).await
    }

    async fn disconnect(&self) {
        let secret = if matches!(self.crime, ContractViolation::TellsThePassword) { PASSWORD } else { "***" };
        self.honest.system.disconnect(format!("can't log in as someone:{secret}"));
    }

    async fn freeze(&self) {
        self.honest.freeze().await;
    }

    async fn reconnect(&self) {
        self.honest.reconnect().await;
    }

    async fn block(&self) {
        self.honest.block().await;
    }

    async fn unblock(&self) {
        self.honest.unblock().await;
    }

    fn secrets(&self) -> Vec<String> {
        vec![PASSWORD.to_owned()]
    }
}

#[derive(Debug)]
struct FaultyConnector {
    honest: MemoryConnector,
    crime: ContractViolation,
    status: watch::Sender<Status>,
}

impl Connector for FaultyConnector {
    fn name(&self) -> &str {
        self.honest.name()
    }

    fn status(&self) -> watch::Receiver<Status> {
        if matches!(self.crime, ContractViolation::HidesAbsence) {
            self.status.subscribe()
        } else {
            self.honest.status()
        }
    }

    fn outlet(&self, options: OutletOptions) -> BoxFuture<'_, Box<dyn Outlet>> {
        let crime = self.crime;
        self.honest
            .outlet(options)
            .map(move |honest| {
                Box::new(FaultyOutlet { honest, crime, alive: watch::Sender::new(()) }) as Box<dyn Outlet>
            })
            .boxed()
    }

    fn inlet_status(&self) -> watch::Receiver<Status> {
        if matches!(self.crime, ContractViolation::HidesAbsence) {
            self.status.subscribe()
        } else {
            self.honest.inlet_status()
        }
    }

    fn inlet(&self, mut options: InletOptions) -> BoxFuture<'_, Box<dyn Inlet>> {
        let crime = self.crime;
        if matches!(crime, ContractViolation::IgnoresThePrefetch) {
            options.prefetch = 1000;
        }
        async move {
            let mut honest = self.honest.inlet(options).await;
            if matches!(crime, ContractViolation::AbandonsConsumers) {
                let prefetched = ManuallyDrop::new(honest.receive().now_or_never());
                tokio::task::yield_now().await;
                drop(ManuallyDrop::into_inner(prefetched));
            }
            Box::new(FaultyInlet { honest, crime }) as Box<dyn Inlet>
        }
        .boxed()
    }

    fn probe(&self, timeout: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.honest.probe(timeout)
    }

    fn missing<'a>(
        &'a self,
        wanted: &'a [BrokerEntity],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Vec<Fault>, Fault>> {
        let wanted = if matches!(self.crime, ContractViolation::FindsEverything) { &[] } else { wanted };
        self.honest.missing(wanted, timeout)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async {
            if matches!(self.crime, ContractViolation::ClosesSlowly) {
                tokio::time::sleep(Duration::from_mins(1)).await;
            }
            self.honest.close().await;
        }
        .boxed()
    }
}

struct FaultyOutlet {
    honest: Box<dyn Outlet>,
    crime: ContractViolation,
    alive: watch::Sender<()>,
}

impl Outlet for FaultyOutlet {
    fn deliver(&mut self, mut burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        match self.crime {
            ContractViolation::Reverses => burst.reverse(),
            ContractViolation::DropsHeaders => burst.iter_mut().for_each(|message| message.headers = Headers::new()),
            ContractViolation::IgnoresDurability => burst.iter_mut().for_each(|message| message.durable = true),
            ContractViolation::SendsTwice => burst.extend(burst.first().cloned()),
            _ => {}
        }
        let wanted = if matches!(self.crime, ContractViolation::SendsTwice) {
            burst.len().saturating_sub(1)
        } else {
            burst.len()
        };
        let (crime, alive) = (self.crime, self.alive.subscribe());
        let settlements = self.honest.deliver(burst);
        async move {
            let mut settlements = settlements.await;
            settlements.truncate(wanted);
            settlements.into_iter().map(|honest| distort(honest, crime, alive.clone())).collect()
        }
        .boxed()
    }
}

struct FaultyInlet {
    honest: Box<dyn Inlet>,
    crime: ContractViolation,
}

impl Inlet for FaultyInlet {
    fn has_opened(&self) -> bool {
        self.honest.has_opened()
    }

    fn pause(&self) -> Option<BoxFuture<'static, ()>> {
        if matches!(self.crime, ContractViolation::IgnoresPause) { None } else { self.honest.pause() }
    }

    fn resume(&self) {
        self.honest.resume();
    }

    fn close(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        if matches!(self.crime, ContractViolation::GivesBackLate) {
            let kept = self.honest.receive().now_or_never();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                drop((kept, self));
            });
            return std::future::ready(()).boxed();
        }
        self.honest.close()
    }

    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>> {
        let crime = self.crime;
        async move {
            let received = self.honest.receive().await;
            if matches!(crime, ContractViolation::IsNotCancelSafe) {
                tokio::task::yield_now().await;
            }
            let Ok(Delivery { mut message, receipt: honest }) = received else {
                return if matches!(crime, ContractViolation::HidesErrors) {
                    std::future::pending().await
                } else {
                    received
                };
            };
            match crime {
                ContractViolation::DropsHeaders => message.headers = Headers::new(),
                ContractViolation::HidesRepeats => message.redelivered = false,
                _ => {}
            }
            if matches!(crime, ContractViolation::AcceptsTooEarly) {
                honest.accept();
                return Ok(Delivery { message, receipt: Receipt::new(|_| {}) });
            }
            let receipt = Receipt::new(move |disposition| match (crime, disposition) {
                (ContractViolation::ForgetsToAccept, Disposition::Accept) => std::mem::forget(honest),
                (ContractViolation::AcceptsRequeued, Disposition::Requeue) | (_, Disposition::Accept) => {
                    honest.accept();
                }
                (ContractViolation::RequeuesRefused, Disposition::Refuse) | (_, Disposition::Requeue) => {
                    honest.requeue();
                }
                (_, Disposition::Refuse) => honest.refuse(),
            });
            Ok(Delivery { message, receipt })
        }
        .boxed()
    }
}

fn distort(honest: Settlement, crime: ContractViolation, mut alive: watch::Receiver<()>) -> Settlement {
    async move {
        match crime {
            ContractViolation::AlwaysSaysYes => Ok(()),
            ContractViolation::NeverSaysYes => Err(connector_api::DeliveryError::interrupted("again")),
            ContractViolation::SaysNothingOfFailures => match honest.await {
                Ok(()) => Ok(()),
                Err(_) => std::future::pending().await,
            },
            ContractViolation::SettlesOnlyWithItsOutlet if alive.changed().now_or_never().is_some() => {
                Err(connector_api::DeliveryError::interrupted("the outlet is gone"))
            }
            _ => honest.await,
        }
    }
    .boxed()
}
