//! A fault of one queue, session or server delays only what needs it, and every request has a time limit.

use std::future::ready;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use connector_amqp10::{AccessToken, Amqp10Connector, BrokerKind, Settings, TokenSource};
use connector_api::conformance::numbered;
use connector_api::{
    BrokerConfig, BrokerEntity, Connector, DeliveryError, Fault, FaultKind, Inlet, InletOptions, Outlet, OutletOptions,
    Secret, Status,
};
use futures_util::future::{BoxFuture, join_all};
use tokio::join;
use tokio::time::{self, Instant, timeout};

use crate::client::{TIMEOUT, assert_says, at, receive};
use crate::faulty_broker::FaultyBroker;

/// Both are longer than [`TIMEOUT`], so that a test fails if it waits for one without [`skip`].
const CONFIRM_TIMEOUT: Duration = Duration::from_mins(2);
const CONNECTION_TIMEOUT: Duration = Duration::from_mins(5);

/// Advances the clock by slightly more than `time`. It does not stay paused, because it would then also advance while a
/// frame is in a socket.
async fn skip(time: Duration) {
    const STEP: Duration = Duration::from_millis(250);
    time::pause();
    for _ in 0..time.as_millis() / STEP.as_millis() + 8 {
        time::advance(STEP).await;
    }
    time::resume();
}

fn clock() -> i64 {
    static START: LazyLock<std::time::Instant> = LazyLock::new(std::time::Instant::now);
    Instant::now().duration_since((*START).into()).as_millis() as i64
}

/// No heartbeat is due during a test, so only the limit of a request can end a wait.
fn connector(brokers: &[&FaultyBroker], configure: impl FnOnce(&mut Settings)) -> Amqp10Connector {
    let defaults = BrokerConfig::new(brokers.iter().map(|broker| broker.uri.clone()).collect());
    let broker = BrokerConfig { heartbeat: Duration::from_hours(1), confirm_timeout: CONFIRM_TIMEOUT, ..defaults };
    let mut settings = Settings::new("bus", broker, clock);
    configure(&mut settings);
    Amqp10Connector::new(settings).unwrap()
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, work).await.expect("it is not delayed")
}

/// Each route has the name of its queue.
async fn outlet(connector: &Amqp10Connector, queue: &str) -> Box<dyn Outlet> {
    connector.outlet(OutletOptions { route: queue.to_owned(), max_in_flight: 1 }).await
}

async fn inlet(connector: &Amqp10Connector, queue: &str) -> Box<dyn Inlet> {
    connector.inlet(InletOptions { route: queue.to_owned(), address: queue.to_owned(), prefetch: 1 }).await
}

async fn send(outlet: &mut dyn Outlet, queue: &str) -> Result<(), DeliveryError> {
    outlet.deliver(vec![numbered(&at(queue), 0)]).await.remove(0).await
}

/// Opens a route in each direction, and returns whether each has moved a message.
async fn attempt(connector: &Amqp10Connector, queue: &str) -> [bool; 2] {
    let sending = async { send(&mut *outlet(connector, queue).await, queue).await.is_ok() };
    let receiving = async { inlet(connector, queue).await.receive().await.is_ok() };
    join!(sending, receiving).into()
}

#[tokio::test]
async fn a_hundred_failing_routes_delay_no_other_and_resume_after_the_repair() {
    let broker = FaultyBroker::start().await;
    let connector = connector(&[&broker], |_| ());
    let queues = ["missing", "denied", "closing", "dropping", "silent"]
        .map(|fault| (0..10).map(|number| format!("{fault}-{number}")).collect::<Vec<_>>())
        .concat();
    let (refusing, silent) = queues.split_at(40);
    let attempts = async |queues: &[String]| join_all(queues.iter().map(|queue| attempt(&connector, queue))).await;
    let (mut healthy_outlet, mut healthy_inlet) = (outlet(&connector, "q").await, inlet(&connector, "q").await);
    let mut lasting_outlet = outlet(&connector, "missing").await;
    let rounds = async {
        broker.wait_until(|state| state.ignored == 2 * silent.len()).await;
        for _ in 0..30 {
            // Ends the pauses.
            for route in refusing {
                connector.begin(route);
            }
            let healthy = async {
                assert_eq!(send(&mut *healthy_outlet, "q").await, Ok(()));
                receive(&mut *healthy_inlet).await.accept();
            };
            let (failed, ()) = soon(async { join!(attempts(refusing), healthy) }).await;
            assert_eq!(failed, [[false; 2]; 40]);
            // This outlet keeps its session, and attaches more links than the session has handles.
            assert_says(&soon(send(&mut *lasting_outlet, "missing")).await, &["Unroutable"]);
        }
        // An outlet counts timer ticks, and misses some of them during a skip.
        skip(4 * CONFIRM_TIMEOUT).await;
    };
    let (unanswered, ()) = join!(timeout(100 * TIMEOUT, attempts(silent)), rounds);
    assert_eq!(unanswered.unwrap(), [[false; 2]; 10]);

    broker.change(|state| state.is_repaired = true);
    assert_eq!(soon(attempts(&queues)).await, [[true; 2]; 50]);
    assert_eq!(soon(send(&mut *lasting_outlet, "missing")).await, Ok(()));
}

#[tokio::test]
async fn routes_pass_over_a_server_that_keeps_its_connections_and_ignores_new_ones() {
    let (first, second) = (FaultyBroker::start().await, FaultyBroker::start().await);
    let connector = connector(&[&first, &second], |_| ());
    assert_eq!(soon(attempt(&connector, "before")).await, [true; 2]);
    first.change(|state| state.ignores_new_connections = true);
    let (moved, ()) = join!(attempt(&connector, "during"), async {
        first.wait_until(|state| state.ignored == 2).await;
        skip(CONNECTION_TIMEOUT).await;
    });
    assert_eq!(moved, [true; 2]);
    assert_eq!(soon(attempt(&connector, "after")).await, [true; 2]);
}

#[tokio::test]
async fn a_closed_session_window_blocks_the_connector_only_if_all_sessions_have_one() {
    let broker = FaultyBroker::start().await;
    let (connector, is_up) = (connector(&[&broker], |_| ()), |status: &Status| matches!(status, Status::Up { .. }));
    let (mut healthy, mut stalled) = (outlet(&connector, "q").await, outlet(&connector, "stalled").await);
    let _waiting = stalled.deliver(vec![numbered(&at("stalled"), 0)]).await;
    soon(async {
        while connector.held_up("stalled").is_none() {
            time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    let mut status = connector.status();
    assert!(is_up(&status.borrow()), "{status:?}");
    assert_eq!(soon(send(&mut *healthy, "q")).await, Ok(()));

    broker.change(|state| state.has_alarm = true);
    soon(status.wait_for(|status| matches!(status, Status::Blocked { .. }))).await.unwrap();
    broker.change(|state| state.has_alarm = false);
    soon(status.wait_for(is_up)).await.unwrap();
}

#[tokio::test]
async fn a_check_names_each_failing_queue_behind_a_silent_server() {
    let (silent, broker) = (FaultyBroker::start().await, FaultyBroker::start().await);
    silent.change(|state| state.ignores_new_connections = true);
    let connector = connector(&[&silent, &broker], |_| ());
    let names = ["silent", "dropping", "closing", "denied", "missing", "q"].map(str::to_owned);
    let queues = names.clone().map(BrokerEntity::Queue);
    let checks = [connector.missing(&queues, CONFIRM_TIMEOUT), connector.unwritable(&names, CONFIRM_TIMEOUT)];
    let (results, ()) = join!(join_all(checks), async {
        silent.wait_until(|state| state.ignored == 2).await;
        skip(CONFIRM_TIMEOUT / 2).await;
        broker.wait_until(|state| state.ignored == 2).await;
        skip(CONFIRM_TIMEOUT).await;
    });
    for problems in results.into_iter().map(Result::unwrap) {
        let causes = ["state of the queue", "closed the connection", "internal-error", "unauthorized", "not-found"];
        assert_eq!(problems.len(), causes.len(), "{problems:?}");
        for ((problem, name), cause) in problems.iter().zip(&names).zip(causes) {
            assert_says(problem, &[name, cause]);
            let is_undecided = problem.kind() == FaultKind::Connection;
            assert_eq!(is_undecided, ["silent", "dropping"].contains(&name.as_str()), "{problem:?}");
        }
    }
    silent.wait_until(|state| state.ignored == 2).await;
}

#[tokio::test]
async fn a_silent_management_address_is_a_reason_why_addresses_are_unchecked() {
    let broker = FaultyBroker::start().await;
    let connector = connector(&[&broker], |options| options.dialect = Some(BrokerKind::Artemis));
    let (reason, ()) = join!(connector.why_unchecked(TIMEOUT), async {
        broker.wait_until(|state| state.ignored == 1).await;
        skip(TIMEOUT).await;
    });
    assert_says(&reason, &["Ok(Some", "management address", "no answer"]);
}

#[tokio::test]
async fn an_inlet_fails_if_its_locks_wait_too_long_for_the_management_links() {
    let broker = FaultyBroker::start().await;
    let connector = connector(&[&broker], |options| options.dialect = Some(BrokerKind::ServiceBus));
    let mut inlet = inlet(&connector, "q").await;
    let _unsettled = receive(&mut *inlet).await;
    skip(Duration::from_secs(45)).await;
    assert_says(&soon(inlet.receive()).await, &["takes no requests to renew locks"]);
}

/// Issues one token until this time, and then another.
#[derive(Debug)]
struct ChangingToken(Instant);

impl TokenSource for ChangingToken {
    fn token(&self) -> BoxFuture<'_, Result<AccessToken, Fault>> {
        let secret = Secret::new(if Instant::now() < self.0 { "first" } else { "second" });
        Box::pin(ready(Ok(AccessToken::jwt(secret, i64::MAX))))
    }
}

#[tokio::test]
async fn a_renewed_token_that_gets_no_answer_is_put_again() {
    const RENEWAL: Duration = Duration::from_mins(5);
    let broker = FaultyBroker::start().await;
    let tokens = Arc::new(ChangingToken(Instant::now() + RENEWAL));
    let connector = connector(&[&broker], |options| options.tokens = Some(tokens));
    let mut outlet = outlet(&connector, "q").await;
    assert_eq!(soon(send(&mut *outlet, "q")).await, Ok(()));
    for (time, count) in [(RENEWAL, 2), (Duration::from_secs(15), 3)] {
        skip(time).await;
        broker.wait_until(|state| state.tokens >= count).await;
    }
    assert_eq!(soon(send(&mut *outlet, "q")).await, Ok(()));
}
