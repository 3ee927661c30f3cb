//! Conformance checks for any connector.
//!
//! A connector's tests implement [`TestBroker`] and invoke [`conformance_tests!`](crate::conformance_tests) once, which makes
//! each check a separate test. A check panics when the connector violates the contract.
#![allow(clippy::panic, clippy::expect_used, reason = "a check fails by panicking")]
#![allow(clippy::missing_panics_doc, reason = "stated once in the module documentation")]
#![allow(clippy::disallowed_methods, reason = "the checks run against real brokers, in real time")]

mod arrived;
mod inlets;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

pub use self::arrived::{ArrivedMessage, ArrivedValue};
pub use self::inlets::*;
use crate::{
    Address, Body, Connector, DeliveryError, Fault, Headers, Message, Outlet, OutletOptions, Settlement, Status, Value,
};

/// Timeout for an expected event. Generous, because the machine may be busy.
const TIMEOUT: Duration = Duration::from_mins(1);

/// How long a check waits to verify that something does not happen.
const QUIET_PERIOD: Duration = Duration::from_millis(300);

/// Timeout for [`Connector::close`]: the few seconds that it may take, plus a margin for a busy machine.
const CLOSE_BOUND: Duration = Duration::from_secs(30);

/// A broker under test, with controls for fault injection. Each check gets its own.
pub trait TestBroker: Send + Sync {
    /// Creates a connector to the broker, without starting it.
    fn connector(&self) -> Box<dyn Connector>;

    /// Creates an address that stores the messages it receives.
    fn destination(&self) -> impl Future<Output = Address> + Send;

    /// Returns an address that the broker cannot route.
    fn unroutable(&self) -> impl Future<Output = Address> + Send;

    /// Returns an address whose messages the broker confirms negatively.
    fn refusing(&self) -> impl Future<Output = Address> + Send;

    /// Creates a queue for an inlet. [`arrived`](Self::arrived) drains the queue and its dead letters, by the addresses
    /// in the result.
    fn source(&self) -> impl Future<Output = SourceQueue> + Send;

    /// Deletes the queue of a source.
    fn delete(&self, queue: &str) -> impl Future<Output = ()> + Send;

    /// Removes and returns the messages at an address, in order.
    fn arrived(&self, address: &Address) -> impl Future<Output = Vec<ArrivedMessage>> + Send;

    /// Breaks the connection and refuses new ones.
    fn disconnect(&self) -> impl Future<Output = ()> + Send;

    /// Makes the broker stop answering while connections stay open. Use [`disconnect`](Self::disconnect) if that is not
    /// possible.
    fn freeze(&self) -> impl Future<Output = ()> + Send;

    /// Undoes [`disconnect`](Self::disconnect) and [`freeze`](Self::freeze).
    fn reconnect(&self) -> impl Future<Output = ()> + Send;

    /// Makes the broker block publishing and notify its clients.
    fn block(&self) -> impl Future<Output = ()> + Send;

    /// Undoes [`block`](Self::block).
    fn unblock(&self) -> impl Future<Output = ()> + Send;

    /// Returns the strings, such as the password, that must not appear in any status, error or debug output.
    fn secrets(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the size of the largest body to send.
    fn largest_body(&self) -> usize {
        700_000
    }

    /// Returns whether the broker marks redeliveries while it runs. If not, its inlets must not
    /// [claim](crate::Inlet::marks_redeliveries) it.
    fn marks_redeliveries(&self) -> bool {
        true
    }
}

/// Generates one test per check. `$rig` is an `async fn(check: &str) -> impl TestBroker` that creates the broker for the named
/// check. The calling crate needs tokio with `macros` and `rt-multi-thread`.
#[macro_export]
macro_rules! conformance_tests {
    ($rig:path) => {
        $crate::with_conformance_checks! { $crate::conformance_tests, $rig => }
    };
    ($rig:path => $($check:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $check() {
                $crate::conformance::$check(&$rig(stringify!($check)).await).await;
            }
        )*
    };
}

/// Invokes a macro with some tokens, followed by the names of all checks.
#[doc(hidden)]
#[macro_export]
macro_rules! with_conformance_checks {
    ($callback:path, $($first:tt)*) => {
        $callback! { $($first)*
            confirms_what_has_arrived
            keeps_the_order_of_the_calls
            carries_every_property_unchanged
            tells_unroutable_messages_from_those_around_them
            retries_after_a_negative_confirm
            loses_nothing_when_the_connection_breaks
            resolves_everything_when_the_system_freezes
            waits_for_a_system_that_is_not_there
            shows_that_it_is_blocked
            forgives_dropped_settlements
            settles_after_the_outlet_is_gone
            opens_outlets_that_do_not_disturb_each_other
            closes_in_bounded_time
            closes_in_bounded_time_when_the_system_is_frozen
            probes_once_with_a_sentence
            brings_in_every_property_unchanged
            forgets_what_was_accepted
            keeps_within_the_prefetch
            pauses_without_returning_a_message
            delivers_again_what_was_put_back
            leaves_what_it_had_to_the_next_inlet
            sends_refused_ones_to_the_dead_letters
            delivers_again_what_was_open_when_the_connection_broke
            notices_when_the_system_freezes_under_an_inlet
            waits_with_inlets_for_a_system_that_is_not_there
            tells_that_a_queue_is_missing
            fails_when_its_queue_is_deleted
            loses_no_delivery_when_receiving_is_given_up
            leaves_nothing_behind_when_opening_an_inlet_is_cancelled
            leaves_nothing_behind_when_an_inlet_is_dropped
            opens_inlets_that_do_not_disturb_each_other
            goes_on_receiving_while_sending_is_blocked
            closes_its_inlets
            closes_its_inlets_when_the_system_is_frozen
            says_which_places_are_missing
        }
    };
}

macro_rules! by_name {
    ($($check:ident)*) => {
        /// The names of all checks.
        pub const CHECKS: &[&str] = &[$(stringify!($check)),*];

        /// Runs one of [`CHECKS`], for a program that selects them at run time.
        pub async fn run_check<R: TestBroker>(name: &str, rig: &R) {
            match name {
                $(stringify!($check) => Box::pin($check(rig)).await,)*
                _ => panic!("there is no check {name}"),
            }
        }
    };
}

with_conformance_checks!(by_name,);

/// Checks that a message is complete in the broker by the time its settlement succeeds.
pub async fn confirms_what_has_arrived<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    assert!(outlet.deliver(Vec::new()).await.is_empty(), "an empty burst has no settlements");
    for number in 0..5 {
        let message = numbered(&address, number);
        let expected = ArrivedMessage::from(&message);
        settle(outlet.deliver(vec![message]).await).await.into_iter().for_each(|one| one.expect("confirmed"));
        assert_eq!(rig.arrived(&address).await, [expected]);
    }
}

/// Checks that order is kept within and across bursts of any size.
pub async fn keeps_the_order_of_the_calls<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    let mut settlements = Vec::new();
    let mut next = 0;
    for size in [1, 2, 64, 1, 7, 128, 3, 1, 1, 200] {
        let burst = (next..next + size).map(|number| numbered(&address, number)).collect();
        settlements.extend(outlet.deliver(burst).await);
        next += size;
    }
    assert!(settle(settlements).await.iter().all(Result::is_ok), "all confirmed");
    assert_eq!(numbers(&rig.arrived(&address).await), (0..next).collect::<Vec<_>>());
}

/// Checks all properties, all header types, and bodies from empty to larger than one frame.
pub async fn carries_every_property_unchanged<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    let messages = assorted(&address, rig.largest_body());
    let expected: Vec<_> = messages.iter().map(ArrivedMessage::from).collect();
    assert!(settle(outlet.deliver(messages).await).await.iter().all(Result::is_ok), "all confirmed");
    let mut arrived = rig.arrived(&address).await;
    // Brokers may order by priority.
    arrived.sort_by(|left, right| left.message_id.cmp(&right.message_id));
    assert_eq!(arrived.len(), expected.len());
    for (arrived, expected) in arrived.iter().zip(&expected) {
        assert_unchanged(arrived, expected);
    }
}

/// Checks that exactly the unroutable messages of a mixed burst fail, even if the broker also confirms what it returns.
pub async fn tells_unroutable_messages_from_those_around_them<R: TestBroker>(rig: &R) {
    const TOTAL: usize = 4000;
    const BURST: usize = 200;
    let (connector, there, nowhere) = (rig.connector(), rig.destination().await, rig.unroutable().await);
    let mut outlet = open(&*connector).await;
    let mut outcomes = Vec::new();
    let is_lost = |number: usize| number % 3 == 1 || number.is_multiple_of(7);
    // Confirms of messages that need not be written to disk overtake each other most.
    let message =
        |number| Message { durable: false, ..numbered(if is_lost(number) { &nowhere } else { &there }, number) };
    for start in (0..TOTAL).step_by(BURST) {
        outcomes.extend(settle(outlet.deliver((start..start + BURST).map(message).collect()).await).await);
    }
    for (number, outcome) in outcomes.into_iter().enumerate() {
        match outcome {
            Err(DeliveryError::Unroutable(fault)) if is_lost(number) => assert!(!fault.reveal().reason.is_empty()),
            Ok(()) if !is_lost(number) => {}
            other => {
                panic!("message {number}, {} unroutable: {other:?}", if is_lost(number) { "is" } else { "is not" })
            }
        }
    }
    let expected: Vec<_> = (0..TOTAL).filter(|number| !is_lost(*number)).collect();
    assert_eq!(numbers(&rig.arrived(&there).await), expected, "the others have arrived, once");
}

/// Checks that a negative confirm yields a retry and leaves the outlet usable.
pub async fn retries_after_a_negative_confirm<R: TestBroker>(rig: &R) {
    let (connector, there, full) = (rig.connector(), rig.destination().await, rig.refusing().await);
    let mut outlet = open(&*connector).await;
    let burst = (0..9).map(|number| numbered(if number % 3 == 0 { &full } else { &there }, number)).collect();
    for (number, outcome) in settle(outlet.deliver(burst).await).await.into_iter().enumerate() {
        match outcome {
            Err(DeliveryError::Retry(fault)) if number % 3 == 0 => assert!(!fault.reveal().reason.is_empty()),
            Ok(()) if number % 3 != 0 => {}
            other => panic!("message {number}: {other:?}"),
        }
    }
    assert_eq!(numbers(&rig.arrived(&there).await), [1, 2, 4, 5, 7, 8]);
    settle_one(&mut *outlet, numbered(&there, 10)).await.expect("the outlet is still usable");
}

/// Checks that after a broken connection all settlements resolve, confirmed messages have arrived, the old outlet only
/// yields retries, and republishing on a new outlet keeps the order.
pub async fn loses_nothing_when_the_connection_breaks<R: TestBroker>(rig: &R) {
    const TOTAL: usize = 3000;
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    let mut settlements = Vec::new();
    for start in (0..TOTAL).step_by(100) {
        settlements.extend(outlet.deliver((start..start + 100).map(|n| numbered(&address, n)).collect()).await);
        if start == TOTAL / 2 {
            rig.disconnect().await;
        }
    }
    let outcomes = settle(settlements).await;
    let confirmed: Vec<_> = (0..TOTAL).filter(|number| outcomes[*number].is_ok()).collect();
    let open_ones: Vec<_> = (0..TOTAL).filter(|number| outcomes[*number].is_err()).collect();
    for number in &open_ones {
        assert!(is_retry(&outcomes[*number]), "message {number}: {:?}", outcomes[*number]);
    }
    assert!(!open_ones.is_empty(), "nothing after the break can have been confirmed");
    assert!(is_retry(&settle_one(&mut *outlet, numbered(&address, TOTAL)).await), "the old outlet only yields retries");

    rig.reconnect().await;
    let mut outlet = open(&*connector).await;
    let burst = open_ones.iter().map(|number| numbered(&address, *number)).collect();
    assert!(settle(outlet.deliver(burst).await).await.iter().all(Result::is_ok), "the new outlet works");

    let mut seen = vec![false; TOTAL];
    let first_arrivals: Vec<_> = numbers(&rig.arrived(&address).await)
        .into_iter()
        .filter(|number| !std::mem::replace(&mut seen[*number], true))
        .collect();
    let missing: Vec<_> = confirmed.iter().filter(|number| !seen[**number]).collect();
    assert!(missing.is_empty(), "confirmed but missing: {missing:?}");
    assert_eq!(first_arrivals, (0..TOTAL).collect::<Vec<_>>(), "all messages arrived, in order");
}

/// Checks that settlements resolve when the broker stops answering without closing the connection.
pub async fn resolves_everything_when_the_system_freezes<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    rig.freeze().await;
    let settlements = outlet.deliver((0..50).map(|number| numbered(&address, number)).collect()).await;
    for (number, outcome) in settle(settlements).await.iter().enumerate() {
        assert!(is_retry(outcome), "message {number}: {outcome:?}");
    }
    await_status(&*connector, |status| matches!(status, Status::Connecting { fault: Some(_), .. })).await;
    rig.reconnect().await;
    settle_one(&mut *open(&*connector).await, numbered(&address, 50))
        .await
        .expect("publishing works after the broker resumes");
}

/// Checks that an unreachable broker is reported as a status, not an error, and that outlets wait for it.
pub async fn waits_for_a_system_that_is_not_there<R: TestBroker>(rig: &R) {
    let address = rig.destination().await;
    rig.disconnect().await;
    let connector = rig.connector();
    let status = await_status(&*connector, |status| matches!(status, Status::Connecting { fault: Some(_), .. })).await;
    assert_no_secrets(rig, &format!("{status:?} {connector:?}"));
    for _ in 0..3 {
        let waiting = timeout(QUIET_PERIOD, connector.outlet(options())).await;
        assert!(waiting.is_err(), "no outlet opens without a broker, and cancelling the wait is harmless");
    }
    let waiting = connector.outlet(options());
    rig.reconnect().await;
    let mut outlet = timeout(TIMEOUT, waiting).await.expect("an outlet opens once the broker is reachable");
    let status = await_status(&*connector, |status| matches!(status, Status::Up { .. })).await;
    assert_no_secrets(rig, &format!("{status:?} {connector:?}"));
    settle_one(&mut *outlet, numbered(&address, 0)).await.expect("confirmed");
}

/// Checks that a blocked broker is reported as a status, and that settlements wait until it unblocks and then succeed.
pub async fn shows_that_it_is_blocked<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    rig.block().await;
    // A broker may notify only connections that publish.
    let mut settlements = outlet.deliver(vec![numbered(&address, 0)]).await;
    await_status(
        &*connector,
        |status| matches!(status, Status::Blocked { fault, .. } if !fault.reveal().reason.is_empty()),
    )
    .await;
    settlements.extend(outlet.deliver((1..50).map(|number| numbered(&address, number)).collect()).await);
    let mut settled = Box::pin(settle(settlements));
    assert!(timeout(QUIET_PERIOD, &mut settled).await.is_err(), "nothing resolves while blocked");
    rig.unblock().await;
    await_status(&*connector, |status| matches!(status, Status::Up { .. })).await;
    assert!(settled.await.iter().all(Result::is_ok), "all confirmed after the block");
    assert_eq!(numbers(&rig.arrived(&address).await), (0..50).collect::<Vec<_>>());
}

/// Checks that dropping a settlement affects neither its message nor other settlements.
pub async fn forgives_dropped_settlements<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    drop(outlet.deliver((0..20).map(|number| numbered(&address, number)).collect()).await);
    let every_other = outlet
        .deliver((20..40).map(|number| numbered(&address, number)).collect())
        .await
        .into_iter()
        .step_by(2)
        .collect();
    assert!(settle(every_other).await.iter().all(Result::is_ok), "the remaining settlements succeed");
    settle_one(&mut *outlet, numbered(&address, 40)).await.expect("the outlet is still usable");
    assert_eq!(numbers(&rig.arrived(&address).await), (0..=40).collect::<Vec<_>>());
}

/// Checks that messages already handed over are still published and settled after the outlet is dropped.
pub async fn settles_after_the_outlet_is_gone<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    let settlements = outlet.deliver((0..100).map(|number| numbered(&address, number)).collect()).await;
    drop(outlet);
    assert!(settle(settlements).await.iter().all(Result::is_ok), "confirmed without the outlet");
    assert_eq!(numbers(&rig.arrived(&address).await).len(), 100);
}

/// Checks that failures on one outlet do not affect other outlets.
pub async fn opens_outlets_that_do_not_disturb_each_other<R: TestBroker>(rig: &R) {
    let (connector, left, right, nowhere) =
        (rig.connector(), rig.destination().await, rig.destination().await, rig.unroutable().await);
    let mut outlets = [open(&*connector).await, open(&*connector).await, open(&*connector).await];
    let mut settlements: [Vec<Settlement>; 3] = Default::default();
    for number in 0..60 {
        for (which, address) in [&left, &nowhere, &right].into_iter().enumerate() {
            settlements[which].extend(outlets[which].deliver(vec![numbered(address, number)]).await);
        }
    }
    let [first, lost, third] = settlements;
    assert!(settle(first).await.iter().all(Result::is_ok));
    assert!(settle(lost).await.iter().all(|one| matches!(one, Err(DeliveryError::Unroutable(_)))));
    assert!(settle(third).await.iter().all(Result::is_ok));
    for address in [&left, &right] {
        assert_eq!(numbers(&rig.arrived(address).await), (0..60).collect::<Vec<_>>());
    }
}

/// Checks that closing finishes in time, resolves all settlements, and prevents new outlets.
pub async fn closes_in_bounded_time<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    let open_ones = outlet.deliver((0..100).map(|number| numbered(&address, number)).collect()).await;
    close(&*connector).await;
    for outcome in settle(open_ones).await {
        assert!(outcome.is_ok() || is_retry(&outcome), "{outcome:?}");
    }
    assert!(
        is_retry(&settle_one(&mut *outlet, numbered(&address, 100)).await),
        "an outlet of a closed connector only yields retries"
    );
    assert!(timeout(QUIET_PERIOD, connector.outlet(options())).await.is_err(), "no outlet after closing");
    close(&*connector).await;
}

/// Checks that closing finishes in time even if the broker does not answer.
pub async fn closes_in_bounded_time_when_the_system_is_frozen<R: TestBroker>(rig: &R) {
    let (connector, address) = (rig.connector(), rig.destination().await);
    let mut outlet = open(&*connector).await;
    rig.freeze().await;
    let open_ones = outlet.deliver((0..100).map(|number| numbered(&address, number)).collect()).await;
    close(&*connector).await;
    assert!(settle(open_ones).await.iter().all(is_retry), "all pending settlements resolve as retries");
    rig.reconnect().await;
}

/// Checks that a probe succeeds if the broker is reachable, and otherwise fails in time with a one-line error without
/// credentials.
pub async fn probes_once_with_a_sentence<R: TestBroker>(rig: &R) {
    let connector = rig.connector();
    connector.probe(TIMEOUT).await.expect("the broker is reachable");
    rig.disconnect().await;
    let sentence = connector.probe(TIMEOUT).await.expect_err("the broker is unreachable").reveal().reason.clone();
    assert!(sentence.len() > 10 && !sentence.contains('\n'), "{sentence}");
    assert_no_secrets(rig, &sentence);
    rig.reconnect().await;
    rig.freeze().await;
    let allowed = Duration::from_secs(1);
    // The limit is a count of short sleeps, so that a stall of the machine, however long, uses up only one of them.
    let twice_as_long = async {
        for _ in 0..20 {
            sleep(allowed / 10).await;
        }
    };
    tokio::select! {
        biased;
        result = connector.probe(allowed) => assert!(result.is_err(), "the broker does not answer"),
        () = twice_as_long => panic!("the probe took more than twice its timeout"),
    }
    rig.reconnect().await;
}

/// The expiration may have counted down while the message waited.
fn assert_unchanged(arrived: &ArrivedMessage, sent: &ArrivedMessage) {
    const LONGEST_WAIT_MS: u64 = 600_000;
    assert!(arrived.body == sent.body, "body of {:?} differs", sent.message_id);
    let has_counted_down = |(left, limit): (u64, u64)| left <= limit && limit - left < LONGEST_WAIT_MS;
    let expiration = if arrived.expiration.zip(sent.expiration).is_some_and(has_counted_down) {
        sent.expiration
    } else {
        arrived.expiration
    };
    assert_eq!(
        ArrivedMessage { body: Bytes::new(), expiration, ..arrived.clone() },
        ArrivedMessage { body: Bytes::new(), ..sent.clone() }
    );
}

fn options() -> OutletOptions {
    OutletOptions { route: "conformance".to_owned(), max_in_flight: 4096 }
}

/// Drains an address until `count` messages have arrived, since the broker may still be moving them there.
async fn collect<R: TestBroker>(rig: &R, address: &Address, count: usize) -> Vec<ArrivedMessage> {
    let deadline = Instant::now() + TIMEOUT;
    let mut arrived = rig.arrived(address).await;
    while arrived.len() < count {
        assert!(Instant::now() < deadline, "only {} of {count} messages arrived", arrived.len());
        sleep(QUIET_PERIOD / 10).await;
        arrived.extend(rig.arrived(address).await);
    }
    arrived
}

async fn open(connector: &dyn Connector) -> Box<dyn Outlet> {
    timeout(TIMEOUT, connector.outlet(options())).await.expect("an outlet opens")
}

async fn close(connector: &dyn Connector) {
    timeout(CLOSE_BOUND, connector.close()).await.expect("the connector closes in time");
    assert_eq!(*connector.status().borrow(), Status::Closed);
}

async fn settle(settlements: Vec<Settlement>) -> Vec<Result<(), DeliveryError>> {
    timeout(TIMEOUT, join_all(settlements)).await.expect("all settlements resolve")
}

async fn settle_one(outlet: &mut dyn Outlet, message: Message) -> Result<(), DeliveryError> {
    let settlements = outlet.deliver(vec![message]).await;
    assert_eq!(settlements.len(), 1, "one settlement for each message");
    settle(settlements).await.remove(0)
}

fn is_retry(outcome: &Result<(), DeliveryError>) -> bool {
    matches!(outcome, Err(DeliveryError::Retry(_)))
}

async fn await_status(connector: &dyn Connector, wanted: impl Fn(&Status) -> bool) -> Status {
    await_any_status(connector.status(), wanted).await
}

async fn await_any_status(mut status: watch::Receiver<Status>, wanted: impl Fn(&Status) -> bool) -> Status {
    let found = timeout(TIMEOUT, status.wait_for(wanted))
        .await
        .ok()
        .map(|found| found.expect("the status sender is alive").clone());
    found.unwrap_or_else(|| panic!("the status stays {:?}", *status.borrow()))
}

fn assert_no_secrets<R: TestBroker>(rig: &R, text: &str) {
    for secret in rig.secrets() {
        assert!(!text.contains(&secret), "a secret is shown: {}", text.replace(&secret, "***"));
    }
}

/// Returns a simple test message identified by `number`. Also for use in a connector's own tests.
pub fn numbered(address: &Address, number: usize) -> Message {
    let mut headers = Headers::new();
    headers.set("msmq-label", Value::Text(format!("message {number}")));
    Message {
        address: address.clone(),
        message_id: format!("c778ca24-7c5a-4060-80c0-aeee428d53ae\\{number}"),
        correlation_id: None,
        reply_to: None,
        timestamp: Some(1_700_000_000),
        priority: 3,
        durable: true,
        expiration: None,
        content_type: "text/plain".to_owned(),
        content_encoding: None,
        headers,
        body: Body::Clear(Bytes::from(format!("body of {number}"))),
    }
}

/// Returns the numbers of [`numbered`] messages.
pub fn numbers(arrived: &[ArrivedMessage]) -> Vec<usize> {
    let number = |one: &ArrivedMessage| one.message_id.as_deref()?.rsplit_once('\\')?.1.parse().ok();
    arrived.iter().map(|one| number(one).expect("a message created by `numbered`")).collect()
}

fn assorted(address: &Address, largest_body: usize) -> Vec<Message> {
    let plain = |number| Message { headers: Headers::new(), timestamp: None, ..numbered(address, number) };
    let mut inner = Headers::new();
    inner.set("index", Value::Int(7));
    inner.set("first", Value::Bool(true));
    inner.set("empty", Value::Table(Headers::new()));
    let mut headers = Headers::new();
    headers.set("msmq-label", Value::Text("Grüße, 世界 \u{1F40C}".to_owned()));
    headers.set("msmq-empty", Value::Text(String::new()));
    headers.set("msmq-app-specific", Value::Int(4_294_967_295));
    headers.set("msmq-smallest", Value::Int(i64::MIN));
    headers.set("msmq-largest", Value::Int(i64::MAX));
    headers.set("msmq-authenticated", Value::Bool(true));
    headers.set("msmq-redelivered", Value::Bool(false));
    headers.set("msmq-extension", Value::Bytes(Bytes::from((0..=255).collect::<Vec<u8>>())));
    headers.set("msmq-nothing", Value::Bytes(Bytes::new()));
    headers.set("msmq-transaction", Value::Table(inner));
    headers.set("null", Value::Null);
    headers.set("float", Value::Float(-0.5));
    headers.set("decimal", Value::Decimal { scale: 2, unscaled: 1250 });
    headers.set("timestamp", Value::Timestamp(4_000_000_000));
    headers
        .set("list", Value::List(vec![Value::Int(1), Value::Text("two".to_owned()), Value::List(vec![Value::Null])]));
    let full = Message {
        correlation_id: Some("c778ca24-7c5a-4060-80c0-aeee428d53ae\\4294967295".to_owned()),
        reply_to: Some("replies".to_owned()),
        timestamp: Some(4_000_000_000),
        priority: 7,
        expiration: Some(123_456_789),
        content_type: "application/octet-stream".to_owned(),
        content_encoding: None,
        headers,
        ..numbered(address, 0)
    };
    let sealed = Body::Sealed {
        ciphertext: Bytes::from(vec![0xA5; 64]),
        encrypted_key: Bytes::from(vec![1; 140]),
        algorithm: 0x6610,
        provider: Some("a provider".to_owned()),
    };
    let large = Bytes::from((0..largest_body).map(|number| (number % 251) as u8).collect::<Vec<_>>());
    vec![
        full,
        Message { durable: false, priority: 0, ..plain(1) },
        Message { body: Body::Clear(Bytes::new()), ..plain(2) },
        Message { body: sealed, ..plain(3) },
        Message { body: Body::Clear(large), ..plain(4) },
        plain(5),
    ]
}

/// Returns the reasons of a check's findings.
pub fn reasons(faults: &[Fault]) -> Vec<String> {
    faults.iter().map(|fault| fault.reveal().reason.clone()).collect()
}
