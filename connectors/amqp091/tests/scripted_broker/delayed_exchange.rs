//! Messages with `x-delay`. The replies are those of RabbitMQ with and without the plugin for delayed exchanges.

use std::sync::{Arc, Mutex};

use connector_api::conformance::numbered;
use connector_api::{Address, DeliveryError, Message, Value};
use testkit::{Call, ScriptedBroker};

use crate::peer::{connector, deliver_one, open};

const DECLARE: (u16, u16) = (40, 10);
const PUBLISH: (u16, u16) = (60, 40);
const RETURN: (u16, u16) = (60, 50);
const ACK: (u16, u16) = (60, 80);

#[derive(Clone, Copy, Debug)]
enum Exchange {
    Delayed { durable: bool },
    Refusing(u16, &'static str),
}

const ORDINARY: Exchange =
    Exchange::Refusing(406, "PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'later'");

/// A broker whose exchange has no queue for any message at the time of its publication.
fn broker(exchange: Arc<Mutex<Exchange>>) -> ScriptedBroker {
    let script = move |call: &Call| match (call.method, *exchange.lock().unwrap()) {
        (DECLARE, Exchange::Refusing(code @ 500.., text)) => Some(call.close_connection(code, text)),
        (DECLARE, Exchange::Refusing(code, text)) => Some(call.refuse(code, text)),
        (DECLARE, Exchange::Delayed { durable }) => {
            // The flags precede an empty table.
            let is_same = call.arguments[call.arguments.len() - 5] == u8::from(durable) << 1;
            (!is_same)
                .then(|| call.refuse(406, "PRECONDITION_FAILED - inequivalent arg 'durable' for exchange 'later'"))
        }
        (PUBLISH, _) => {
            let id = message("").message_id;
            let header = [&[0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x80, id.len() as u8], id.as_bytes()].concat();
            let returned =
                [call.answer(RETURN, b"\x01\x38\x08NO_ROUTE\x05later\x03key"), call.frame(2, &header)].concat();
            let is_mandatory = call.arguments.last()? & 1 == 1;
            Some(
                [if is_mandatory { returned } else { Vec::new() }, call.answer(ACK, &[0, 0, 0, 0, 0, 0, 0, 0, 1])]
                    .concat(),
            )
        }
        _ => None,
    };
    ScriptedBroker::start(script).unwrap()
}

fn message(delay: &str) -> Message {
    let mut message = numbered(&Address { exchange: "later".to_owned(), routing_key: "key".to_owned() }, 1);
    message.headers.set("x-delay", Value::Text(delay.to_owned()));
    message
}

#[tokio::test]
async fn only_a_message_that_a_delayed_exchange_holds_back_needs_no_queue() {
    for (delay, exchange, is_delivered) in [
        ("5000", Exchange::Delayed { durable: true }, true),
        ("5000", Exchange::Delayed { durable: false }, true),
        ("0", Exchange::Delayed { durable: true }, false),
        ("4294967296", Exchange::Delayed { durable: true }, false),
        ("5000", ORDINARY, false),
        ("5000", Exchange::Refusing(406, "PRECONDITION_FAILED - unknown exchange type 'x-delayed-message'"), false),
        ("5000", Exchange::Refusing(503, "COMMAND_INVALID - unknown exchange type 'x-delayed-message'"), false),
    ] {
        let broker = broker(Arc::new(Mutex::new(exchange)));
        let connector = connector(&[&broker.uri()]);
        let outcome = deliver_one(&mut *open(&connector, "outward").await, message(delay)).await;
        let is_returned = matches!(outcome, Err(DeliveryError::Unroutable(_)));
        assert_eq!((outcome.is_ok(), is_returned), (is_delivered, !is_delivered), "{delay} {exchange:?}: {outcome:?}");
    }
}

#[tokio::test]
async fn without_the_permission_to_ask_a_message_is_kept_and_the_remedy_names_that_permission() {
    let broker = broker(Arc::new(Mutex::new(Exchange::Refusing(403, "ACCESS_REFUSED - configure access refused"))));
    let connector = connector(&[&broker.uri()]);
    let outcome = deliver_one(&mut *open(&connector, "outward").await, message("5000")).await;
    let Err(DeliveryError::Unroutable(fault)) = outcome else { panic!("{outcome:?}") };
    let fault = fault.reveal().to_string();
    assert!(fault.contains("grant the configure permission"), "{fault}");
}

#[tokio::test]
async fn an_ordinary_exchange_that_replaces_a_delayed_one_loses_no_message() {
    let exchange = Arc::new(Mutex::new(Exchange::Delayed { durable: true }));
    let broker = broker(Arc::clone(&exchange));
    let connector = connector(&[&broker.uri()]);
    let mut outlet = open(&connector, "outward").await;
    for _ in 0..2 {
        assert_eq!(deliver_one(&mut *outlet, message("5000")).await, Ok(()));
    }
    *exchange.lock().unwrap() = ORDINARY;
    let outcome = deliver_one(&mut *outlet, message("5000")).await;
    assert!(matches!(outcome, Err(DeliveryError::Retry(_))), "{outcome:?}");
    let outcome = deliver_one(&mut *open(&connector, "outward").await, message("5000")).await;
    assert!(matches!(outcome, Err(DeliveryError::Unroutable(_))), "{outcome:?}");
}
