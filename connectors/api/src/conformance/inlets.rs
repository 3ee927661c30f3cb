//! Conformance checks for inlets.

use std::collections::BTreeSet;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};

use super::{
    ArrivedMessage, QUIET_PERIOD, TIMEOUT, TestBroker, assert_no_secrets, assert_unchanged, assorted, await_any_status,
    close, collect, numbered, numbers, open, reasons, settle,
};
use crate::{Address, BrokerEntity, Connector, Delivery, Inlet, InletError, InletOptions, Message, Status};

/// A new queue for an inlet to consume from, with its related addresses.
#[derive(Clone, Debug)]
pub struct SourceQueue {
    /// The queue, for [`InletOptions::address`].
    pub queue: String,
    /// The address that an outlet publishes to in order to reach the queue.
    pub entrance: Address,
    /// The address that holds refused messages.
    pub dead_letters: Address,
}

/// Checks that all properties, all header types, and bodies from empty to larger than one frame are received unchanged.
pub async fn brings_in_every_property_unchanged<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    let mut messages = assorted(&source.entrance, rig.largest_body());
    send(&*connector, messages.clone()).await;
    let mut inlet = open_inlet(&*connector, &source, 10).await;
    while !messages.is_empty() {
        let Delivery { message, receipt } = receive(&mut *inlet).await;
        // Brokers may order by priority.
        let position = messages.iter().position(|sent| message.message_id.as_ref() == Some(&sent.message_id));
        let sent = messages.remove(position.expect("a message that was sent, once"));
        assert_eq!(message.address, sent.address);
        assert!(!message.redelivered, "{message:?} has not been delivered before");
        assert_unchanged(&ArrivedMessage::from(&message), &ArrivedMessage::from(&sent));
        receipt.accept();
    }
}

/// Checks that accepted messages are removed, also when they are settled all at once, in any order, and from a thread
/// without a runtime.
pub async fn forgets_what_was_accepted<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..60).await;
    let mut inlet = open_inlet(&*connector, &source, 20).await;
    let mut taken = Vec::new();
    for round in 0..3 {
        let mut deliveries = Vec::new();
        for _ in 0..20 {
            deliveries.push(receive(&mut *inlet).await);
        }
        taken.extend(deliveries.iter().map(number));
        if round == 1 {
            deliveries.reverse();
        }
        let settling = std::thread::spawn(|| deliveries.into_iter().for_each(Delivery::accept));
        settling.join().expect("settling needs no runtime");
    }
    assert_eq!(taken, (0..60).collect::<Vec<_>>());
    assert_nothing_more(&mut *inlet).await;
    drop(inlet);
    close(&*connector).await;
    assert_eq!(rig.arrived(&source_of(&source)).await, [], "accepted messages are still in the queue");
    assert_eq!(rig.arrived(&source.dead_letters).await, []);
}

/// Checks that the prefetch limits unsettled deliveries, and that each accept or refusal admits one more.
pub async fn keeps_within_the_prefetch<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..10).await;
    let mut inlet = open_inlet(&*connector, &source, 3).await;
    let mut open_ones = Vec::new();
    for _ in 0..3 {
        open_ones.push(receive(&mut *inlet).await);
    }
    assert_nothing_more(&mut *inlet).await;
    open_ones.remove(1).accept();
    open_ones.push(receive(&mut *inlet).await);
    assert_nothing_more(&mut *inlet).await;
    open_ones.remove(0).refuse();
    open_ones.push(receive(&mut *inlet).await);
    assert_eq!(open_ones.iter().map(number).collect::<Vec<_>>(), [2, 3, 4]);
    assert_nothing_more(&mut *inlet).await;
}

/// Checks that a pause in a backlog ends the deliveries within the prefetch, and that the rest follows in order, as first
/// deliveries.
pub async fn pauses_without_returning_a_message<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..30).await;
    let mut inlet = open_inlet(&*connector, &source, 10).await;
    receive(&mut *inlet).await.accept();
    let mut withheld = vec![receive(&mut *inlet).await];
    assert!(inlet.has_opened());
    let window = inlet.pause();
    let must_cancel = window.is_some();
    if let Some(window) = window {
        withheld.extend(receive_during(&mut *inlet, window).await);
        let cancelling = inlet.cancel();
        withheld.extend(receive_during(&mut *inlet, cancelling).await);
    }
    let accept = |delivery: Delivery| {
        assert!(!delivery.message.redelivered, "message {} has gone back", number(&delivery));
        let number = number(&delivery);
        delivery.accept();
        number
    };
    let mut taken: Vec<_> = withheld.into_iter().map(accept).collect();
    while let Ok(delivery) = timeout(QUIET_PERIOD, inlet.receive()).await {
        taken.push(accept(delivery.expect("a paused inlet does not fail")));
    }
    assert!(taken.len() <= 10, "the pause has not stopped the deliveries");
    if must_cancel {
        timeout(TIMEOUT, inlet.close()).await.expect("the inlet closes in time");
        inlet = open_inlet(&*connector, &source, 10).await;
    } else {
        inlet.resume();
    }
    while taken.len() < 29 {
        taken.push(accept(receive(&mut *inlet).await));
    }
    assert_eq!(taken, (1..30).collect::<Vec<_>>());
}

async fn receive_during(inlet: &mut dyn Inlet, mut work: BoxFuture<'static, ()>) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    loop {
        tokio::select! {
            () = &mut work => return deliveries,
            delivery = receive(inlet) => deliveries.push(delivery),
        }
    }
}

/// Checks that a requeued or dropped delivery is redelivered and marked as such.
pub async fn delivers_again_what_was_put_back<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..2).await;
    let mut inlet = open_inlet(&*connector, &source, 1).await;
    let first = receive(&mut *inlet).await;
    assert!(!first.message.redelivered);
    first.requeue();
    let again = receive(&mut *inlet).await;
    assert_eq!((number(&again), may_be_repeat(rig, &*inlet, &again)), (0, true));
    drop(again);
    let once_more = receive(&mut *inlet).await;
    assert_eq!((number(&once_more), may_be_repeat(rig, &*inlet, &once_more)), (0, true));
    let Delivery { message, receipt } = once_more;
    drop(message);
    receipt.accept();
    let next = receive(&mut *inlet).await;
    assert_eq!((number(&next), next.message.redelivered), (1, false));
    next.accept();
    assert_nothing_more(&mut *inlet).await;
}

/// Checks that the next inlet first receives the closed inlet's prefetched and requeued messages, in order, and that
/// unsettled deliveries can still be settled.
pub async fn leaves_what_it_had_to_the_next_inlet<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..9).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    receive(&mut *inlet).await.accept();
    let open_one = receive(&mut *inlet).await;
    let put_back = receive(&mut *inlet).await;
    drop(put_back);
    timeout(TIMEOUT, inlet.close()).await.expect("the inlet closes in time");
    let mut next = open_inlet(&*connector, &source, 20).await;
    for expected in 2..9 {
        let delivery = receive(&mut *next).await;
        assert_eq!(number(&delivery), expected);
        delivery.accept();
    }
    open_one.accept();
    assert_nothing_more(&mut *next).await;
    drop(next);
    close(&*connector).await;
    assert_eq!(rig.arrived(&source_of(&source)).await, []);
}

/// Checks that refused messages are dead-lettered and not redelivered.
pub async fn sends_refused_ones_to_the_dead_letters<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..6).await;
    let mut inlet = open_inlet(&*connector, &source, 10).await;
    for number in 0..6 {
        let delivery = receive(&mut *inlet).await;
        if number % 2 == 0 { delivery.refuse() } else { delivery.accept() }
    }
    assert_nothing_more(&mut *inlet).await;
    assert_eq!(numbers(&collect(rig, &source.dead_letters, 3).await), [0, 2, 4]);
    drop(inlet);
    assert_eq!(rig.arrived(&source_of(&source)).await, []);
}

/// Checks that unsettled deliveries are redelivered to the next inlet after a broken connection, and that the old
/// receipts have no effect.
pub async fn delivers_again_what_was_open_when_the_connection_broke<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..8).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    receive(&mut *inlet).await.accept();
    let mut open_ones = Vec::new();
    // The last of these arrives only after the broker has processed the accept.
    for _ in 0..5 {
        open_ones.push(receive(&mut *inlet).await);
    }
    rig.disconnect().await;
    let error = expect_error(&mut *inlet).await;
    assert_no_secrets(rig, &format!("{error:?} {error}"));
    assert!(!error.to_string().is_empty());
    assert_eq!(expect_error(&mut *inlet).await, error, "every later call returns the same error");

    rig.reconnect().await;
    let mut next = open_inlet(&*connector, &source, 10).await;
    let mut came = BTreeSet::new();
    let mut redelivered = BTreeSet::new();
    let mut receipts = Vec::new();
    for _ in 1..8 {
        let delivery = receive(&mut *next).await;
        came.insert(number(&delivery));
        if may_be_repeat(rig, &*next, &delivery) {
            redelivered.insert(number(&delivery));
        }
        receipts.push(delivery);
    }
    assert_eq!(came, (1..8).collect(), "every message that was not accepted is delivered");
    assert!(
        redelivered.is_superset(&(1..6).collect()),
        "unsettled deliveries are marked as redelivered: {redelivered:?}"
    );
    // The old delivery tags may equal those of the current deliveries.
    open_ones.into_iter().for_each(Delivery::accept);
    drop(inlet);
    drop(receipts);
    for _ in 1..8 {
        receive(&mut *next).await.accept();
    }
    assert_nothing_more(&mut *next).await;
}

/// Checks that an inlet fails when the broker stops answering without closing the connection.
pub async fn notices_when_the_system_freezes_under_an_inlet<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..1).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    let open_one = receive(&mut *inlet).await;
    rig.freeze().await;
    expect_error(&mut *inlet).await;
    let down = |status: &Status| matches!(status, Status::Connecting { fault: Some(_), .. });
    await_any_status(connector.inlet_status(), down).await;
    open_one.accept();
    rig.reconnect().await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    let again = receive(&mut *inlet).await;
    assert_eq!((number(&again), may_be_repeat(rig, &*inlet, &again)), (0, true));
    again.accept();
}

/// Checks that an unreachable broker is reported as a status, not an error, and that inlets wait for it.
pub async fn waits_with_inlets_for_a_system_that_is_not_there<R: TestBroker>(rig: &R) {
    let source = rig.source().await;
    rig.disconnect().await;
    let connector = rig.connector();
    let down = |status: &Status| matches!(status, Status::Connecting { fault: Some(_), .. });
    let status = await_any_status(connector.inlet_status(), down).await;
    assert_no_secrets(rig, &format!("{status:?} {connector:?}"));
    for _ in 0..3 {
        let waiting = timeout(QUIET_PERIOD, connector.inlet(options(&source, 5))).await;
        assert!(waiting.is_err(), "no inlet opens without a broker, and cancelling the wait is harmless");
    }
    let waiting = connector.inlet(options(&source, 5));
    rig.reconnect().await;
    let mut inlet = timeout(TIMEOUT, waiting).await.expect("an inlet opens once the broker is reachable");
    await_any_status(connector.inlet_status(), |status| matches!(status, Status::Up { .. })).await;
    send_numbered(&*connector, &source, 0..1).await;
    receive(&mut *inlet).await.accept();
}

/// Checks that a missing queue fails the first `receive` with an error that names it, and that reopening the inlet
/// backs off.
pub async fn tells_that_a_queue_is_missing<R: TestBroker>(rig: &R) {
    let connector = rig.connector();
    let source = SourceQueue { queue: "no-such-queue".to_owned(), ..rig.source().await };
    let started = Instant::now();
    for _ in 0..4 {
        let mut inlet = open_inlet(&*connector, &source, 5).await;
        let error = expect_error(&mut *inlet).await;
        assert!(error.to_string().contains("no-such-queue"), "{error}");
        assert_eq!(expect_error(&mut *inlet).await, error);
    }
    // Delays of 100, 200 and 400 ms, each reduced by up to half.
    assert!(started.elapsed() >= QUIET_PERIOD, "four failures took only {:?}", started.elapsed());
    await_any_status(connector.inlet_status(), |status| matches!(status, Status::Up { .. })).await;
}

/// Checks that an inlet fails, rather than hangs, when its queue is deleted.
pub async fn fails_when_its_queue_is_deleted<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..1).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    let open_one = receive(&mut *inlet).await;
    rig.delete(&source.queue).await;
    assert!(!expect_error(&mut *inlet).await.to_string().is_empty());
    open_one.accept();
    expect_error(&mut *open_inlet(&*connector, &source, 5).await).await;
}

/// Checks that cancelling `receive` loses no delivery.
pub async fn loses_no_delivery_when_receiving_is_given_up<R: TestBroker>(rig: &R) {
    const TOTAL: usize = 200;
    let (connector, source) = (rig.connector(), rig.source().await);
    let mut inlet = open_inlet(&*connector, &source, 7).await;
    let mut taken = Vec::new();
    let mut outlet = open(&*connector).await;
    for start in (0..TOTAL).step_by(20) {
        let sent = outlet.deliver((start..start + 20).map(|n| numbered(&source.entrance, n)).collect()).await;
        let deadline = Instant::now() + TIMEOUT;
        while taken.len() < start + 20 {
            assert!(Instant::now() < deadline, "only {} deliveries arrived", taken.len());
            // Cancel one call after a single poll, and another after a short wait.
            let at_once = inlet.receive().now_or_never();
            let soon = timeout(Duration::from_micros(300), inlet.receive()).await.ok();
            for delivery in [at_once, soon].into_iter().flatten() {
                let delivery = delivery.expect("the inlet works");
                assert!(!delivery.message.redelivered, "{delivery:?} was requeued");
                taken.push(number(&delivery));
                delivery.accept();
            }
        }
        settle(sent).await.into_iter().for_each(|one| one.expect("confirmed"));
    }
    assert_eq!(taken, (0..TOTAL).collect::<Vec<_>>());
}

/// Checks that cancelling [`Connector::inlet`] at any point leaves no consumer behind, and that the next inlet receives
/// every message in order.
pub async fn leaves_nothing_behind_when_opening_an_inlet_is_cancelled<R: TestBroker>(rig: &R) {
    /// A limit for connectors that wake their task very often.
    const MAX_POLLS: usize = 32;
    const PER_ROUND: usize = 4;
    let (connector, source) = (rig.connector(), rig.source().await);
    for polls in 1..=MAX_POLLS {
        let first = polls * PER_ROUND;
        send_numbered(&*connector, &source, first..first + PER_ROUND).await;
        // The cancelled call begins while this inlet is still returning its prefetched message.
        let mut previous = open_inlet(&*connector, &source, 2).await;
        receive(&mut *previous).await.accept();
        drop(previous);
        let opening = cancel_after(polls, connector.inlet(options(&source, 2)));
        let has_opened = timeout(TIMEOUT, opening).await.expect("opening makes progress").is_some();
        let mut next = open_inlet(&*connector, &source, 10).await;
        for expected in first + 1..first + PER_ROUND {
            let delivery = receive(&mut *next).await;
            assert_eq!(number(&delivery), expected, "after a call that was cancelled after {polls} polls");
            delivery.accept();
        }
        timeout(TIMEOUT, next.close()).await.expect("the inlet closes in time");
        if has_opened {
            break;
        }
    }
}

/// Checks that dropping an inlet requeues its prefetched messages, and that its unsettled deliveries can still be
/// settled.
pub async fn leaves_nothing_behind_when_an_inlet_is_dropped<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..10).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    let (first, second) = (receive(&mut *inlet).await, receive(&mut *inlet).await);
    drop(inlet);
    let mut inlet = open_inlet(&*connector, &source, 20).await;
    let mut deliveries = Vec::new();
    for _ in 2..10 {
        deliveries.push(receive(&mut *inlet).await);
    }
    let came: BTreeSet<_> = deliveries.iter().map(number).collect();
    assert_eq!(came, (2..10).collect(), "unsettled deliveries are not redelivered and do not block the others");
    assert_nothing_more(&mut *inlet).await;
    first.accept();
    second.requeue();
    let again = receive(&mut *inlet).await;
    assert_eq!((number(&again), may_be_repeat(rig, &*inlet, &again)), (1, true));
    assert_nothing_more(&mut *inlet).await;
    again.accept();
    deliveries.into_iter().for_each(Delivery::accept);
}

/// Checks that a failing inlet does not affect other inlets.
pub async fn opens_inlets_that_do_not_disturb_each_other<R: TestBroker>(rig: &R) {
    let (connector, left, right) = (rig.connector(), rig.source().await, rig.source().await);
    let nowhere = SourceQueue { queue: "no-such-queue".to_owned(), ..left.clone() };
    let mut inlets = [open_inlet(&*connector, &left, 5).await, open_inlet(&*connector, &right, 5).await];
    let mut lost = open_inlet(&*connector, &nowhere, 5).await;
    send_numbered(&*connector, &left, 0..20).await;
    send_numbered(&*connector, &right, 20..40).await;
    expect_error(&mut *lost).await;
    for expected in 0..20 {
        for (which, first) in [0, 20].into_iter().enumerate() {
            let delivery = receive(&mut *inlets[which]).await;
            assert_eq!(number(&delivery), first + expected);
            delivery.accept();
        }
    }
}

/// Checks that inlets keep receiving while the broker blocks publishing.
pub async fn goes_on_receiving_while_sending_is_blocked<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..20).await;
    let mut inlet = open_inlet(&*connector, &source, 2).await;
    let mut outlet = open(&*connector).await;
    rig.block().await;
    let waiting = outlet.deliver(vec![numbered(&source.entrance, 20)]).await;
    await_any_status(connector.status(), |status| matches!(status, Status::Blocked { .. })).await;
    for expected in 0..20 {
        let delivery = receive(&mut *inlet).await;
        assert_eq!(number(&delivery), expected);
        delivery.accept();
    }
    let status = connector.inlet_status().borrow().clone();
    assert!(!matches!(status, Status::Connecting { .. }), "{status:?}");
    rig.unblock().await;
    settle(waiting).await.remove(0).expect("confirmed after the block");
    receive(&mut *inlet).await.accept();
}

/// Checks that closing the connector fails its inlets, prevents new ones, and requeues unsettled deliveries.
pub async fn closes_its_inlets<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    send_numbered(&*connector, &source, 0..3).await;
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    let open_one = receive(&mut *inlet).await;
    close(&*connector).await;
    assert_eq!(*connector.inlet_status().borrow(), Status::Closed);
    expect_error(&mut *inlet).await;
    open_one.accept();
    assert!(timeout(QUIET_PERIOD, connector.inlet(options(&source, 5))).await.is_err(), "no inlet after closing");
    drop(inlet);
    assert_eq!(numbers(&collect(rig, &source_of(&source), 3).await), [0, 1, 2]);
}

/// Checks that closing finishes in time and fails the inlets even if the broker does not answer.
pub async fn closes_its_inlets_when_the_system_is_frozen<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    let mut inlet = open_inlet(&*connector, &source, 5).await;
    rig.freeze().await;
    close(&*connector).await;
    expect_error(&mut *inlet).await;
    rig.reconnect().await;
}

/// Checks that missing exchanges and queues are reported and not created, unless the connector says that it cannot
/// check them.
pub async fn says_which_places_are_missing<R: TestBroker>(rig: &R) {
    let (connector, source) = (rig.connector(), rig.source().await);
    let there = [BrokerEntity::Queue(source.queue.clone()), BrokerEntity::Exchange(source.entrance.exchange.clone())];
    assert_eq!(connector.missing(&there, TIMEOUT).await, Ok(vec![]));
    let [queue, exchange] = there;
    let wanted =
        [BrokerEntity::Queue("no-such-queue".to_owned()), queue, BrokerEntity::Queue("neither".to_owned()), exchange];
    let is_unchecked = connector.why_unchecked(TIMEOUT).await.expect("the broker is reachable").is_some();
    for _ in 0..2 {
        let missing = reasons(&connector.missing(&wanted, TIMEOUT).await.expect("the broker is reachable"));
        if is_unchecked {
            assert!(missing.is_empty(), "{missing:?}");
            continue;
        }
        assert_eq!(missing.len(), 2, "checking must not create anything: {missing:?}");
        assert!(missing[0].contains("no-such-queue") && missing[1].contains("neither"), "{missing:?}");
        assert!(missing.iter().all(|one| one.len() > 10 && !one.contains('\n')), "{missing:?}");
    }
    rig.disconnect().await;
    let sentence =
        connector.missing(&wanted, TIMEOUT).await.expect_err("the broker is unreachable").reveal().reason.clone();
    assert_no_secrets(rig, &sentence);
    rig.reconnect().await;
}

fn options(source: &SourceQueue, prefetch: u16) -> InletOptions {
    InletOptions { route: format!("conformance of {}", source.queue), address: source.queue.clone(), prefetch }
}

/// Returns the address by which to inspect the source's queue.
fn source_of(source: &SourceQueue) -> Address {
    source.entrance.clone()
}

async fn open_inlet(connector: &dyn Connector, source: &SourceQueue, prefetch: u16) -> Box<dyn Inlet> {
    timeout(TIMEOUT, connector.inlet(options(source, prefetch))).await.expect("an inlet opens")
}

/// Polls a future at most `polls` times, each time after it was woken. Returns `None` if it was still pending.
async fn cancel_after<T>(mut polls: usize, mut future: BoxFuture<'_, T>) -> Option<T> {
    std::future::poll_fn(|context| {
        polls -= 1;
        match future.poll_unpin(context) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            poll => poll.map(Some),
        }
    })
    .await
}

async fn receive(inlet: &mut dyn Inlet) -> Delivery {
    timeout(TIMEOUT, inlet.receive()).await.expect("a delivery arrives").expect("the inlet works")
}

async fn expect_error(inlet: &mut dyn Inlet) -> InletError {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let received = timeout(TIMEOUT, inlet.receive()).await.expect("receive returns in time");
        match received {
            Err(error) => return error,
            // A delivery that was already in transit.
            Ok(delivery) => assert!(Instant::now() < deadline, "{delivery:?} and no error"),
        }
    }
}

async fn assert_nothing_more(inlet: &mut dyn Inlet) {
    if let Ok(outcome) = timeout(QUIET_PERIOD, inlet.receive()).await {
        panic!("expected no further delivery, got {outcome:?}");
    }
}

async fn send_numbered(connector: &dyn Connector, source: &SourceQueue, which: std::ops::Range<usize>) {
    send(connector, which.map(|number| numbered(&source.entrance, number)).collect()).await;
}

async fn send(connector: &dyn Connector, messages: Vec<Message>) {
    let mut outlet = open(connector).await;
    settle(outlet.deliver(messages).await).await.into_iter().for_each(|one| one.expect("confirmed"));
}

/// Returns whether the bridge would look for an earlier delivery of this message.
fn may_be_repeat<R: TestBroker>(rig: &R, inlet: &dyn Inlet, delivery: &Delivery) -> bool {
    delivery.message.redelivered || !(rig.marks_redeliveries() || inlet.marks_redeliveries())
}

fn number(delivery: &Delivery) -> usize {
    numbers(&[ArrivedMessage::from(&delivery.message)])[0]
}
