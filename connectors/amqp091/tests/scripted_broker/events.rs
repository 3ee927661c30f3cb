//! The log events for a broker that blocks, refuses or stalls. A scripted broker does that without delay.

use std::sync::atomic::{AtomicBool, Ordering};

use connector_api::conformance::numbered;
use connector_api::{Connector, InletOptions, QueueDeclaration};
use test_support::event_log::{EventLog, assert_reason};
use testkit::{Call, ScriptedBroker};
use tokio::time::timeout;

use crate::peer::{BrokerClient, TIMEOUT, connector, deliver_one, open, options};

const BLOCKED: (u16, u16) = (10, 60);
const UNBLOCKED: (u16, u16) = (10, 61);
const DECLARE: (u16, u16) = (50, 10);
const CONSUME: (u16, u16) = (60, 20);
const PUBLISH: (u16, u16) = (60, 40);

/// The queue's name and the consumer tag, as short strings.
const QUEUE: &[u8] = b"\x05queue";
const TAG: &[u8] = b"\x0fmqbridge inward";

fn inward() -> InletOptions {
    InletOptions { route: "inward".to_owned(), address: "queue".to_owned(), prefetch: 100 }
}

fn is_passive(declaration: &Call) -> bool {
    declaration.arguments[2 + QUEUE.len()] & 1 == 1
}

#[tokio::test]
async fn a_block_and_its_end_are_logged() {
    let log = EventLog::capture();
    let broker = ScriptedBroker::start(|call| {
        let connection = Call { channel: 0, ..call.clone() };
        (call.method == PUBLISH)
            .then(|| [connection.answer(BLOCKED, b"\x0blow on disk"), connection.answer(UNBLOCKED, &[])].concat())
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut outlet = open(&connector, "outward").await;
    let _unconfirmed = outlet.deliver(vec![numbered(&BrokerClient::nowhere(), 0)]).await;
    let unblocked = log.wait_for("connector_unblocked").await;
    let blocked = log.only("connector_blocked");
    assert_reason(&blocked, "low on disk");
    for line in [blocked, unblocked] {
        assert!(line["connector"] == "rabbit" && line["purpose"] == "publishing", "{line}");
        assert_eq!(line["peer"], broker.uri().replace("guest:guest@", ""));
    }
}

#[tokio::test]
async fn a_publishing_channel_that_the_broker_closes_is_logged() {
    let log = EventLog::capture();
    let broker =
        ScriptedBroker::start(|call| (call.method == PUBLISH).then(|| call.refuse(404, "NOT_FOUND - no exchange 'x'")));
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut outlet = open(&connector, "outward").await;
    deliver_one(&mut *outlet, numbered(&BrokerClient::nowhere(), 0)).await.unwrap_err();
    let line = log.wait_for("outlet_failed").await;
    assert!(line["level"] == "warn" && line["route"] == "outward", "{line}");
    assert_reason(&line, "no exchange 'x'");
}

#[tokio::test]
async fn a_refused_declaration_its_retry_and_its_success_are_logged() {
    for (route, retry) in [("outward", "outlet_retry"), ("inward", "inlet_retry")] {
        let log = EventLog::capture();
        let (is_allowed, exists) = (AtomicBool::new(false), AtomicBool::new(false));
        let broker = ScriptedBroker::start(move |call| match call.method {
            DECLARE if exists.load(Ordering::SeqCst) => None,
            DECLARE if is_passive(call) => Some(call.refuse(404, "NOT_FOUND - no queue 'queue'")),
            DECLARE if !is_allowed.swap(true, Ordering::SeqCst) => Some(call.refuse(403, "ACCESS_REFUSED - not yet")),
            DECLARE => {
                exists.store(true, Ordering::SeqCst);
                None
            }
            _ => None,
        });
        let broker = broker.unwrap();
        let connector = connector(&[&broker.uri()]);
        assert!(connector.declare(route, vec![QueueDeclaration::new("queue")]));
        if route == "inward" {
            timeout(TIMEOUT, connector.inlet(inward())).await.unwrap();
        } else {
            timeout(TIMEOUT, connector.outlet(options(route))).await.unwrap();
        }
        for line in [log.only("declare_failed"), log.only(retry)] {
            assert_eq!(line["route"], route);
            assert_reason(&line, "403");
        }
        let line = log.only("declared");
        assert!(line["route"] == route && line["queue"] == "queue" && line.get("exchange").is_none(), "{line}");
    }
}

#[tokio::test]
async fn settlements_that_a_stalled_queue_may_not_have_applied_are_logged() {
    // More than a channel of RabbitMQ passes on to a quorum queue at once.
    const COUNT: u64 = 40;
    let log = EventLog::capture();
    let broker = ScriptedBroker::start(|call| match call.method {
        // The queue has five more messages, and never sends them.
        DECLARE => Some(call.answer((50, 11), &[QUEUE, &[0, 0, 0, 5, 0, 0, 0, 1]].concat())),
        CONSUME if call.arguments.windows(15).any(|text| text == b"x-stream-offset") => {
            Some(call.refuse(406, "PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue 'queue'"))
        }
        CONSUME => {
            let delivery = |tag: u64| {
                let deliver = [TAG, &tag.to_be_bytes(), &[0, 0], QUEUE].concat();
                [call.answer((60, 60), &deliver), call.frame(2, &[0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0])].concat()
            };
            Some(call.answer((60, 21), TAG).into_iter().chain((1..=COUNT).flat_map(delivery)).collect())
        }
        _ => None,
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut inlet = timeout(TIMEOUT, connector.inlet(inward())).await.unwrap();
    for _ in 0..COUNT {
        timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap().refuse();
    }
    drop(inlet);
    assert_eq!(log.wait_for("settlements_unconfirmed").await["queue"], "queue");
}
