//! Messages with `x-delay`. The replies are those of RabbitMQ with and without the plugin for delayed exchanges.

use connector_api::conformance::numbered;
use connector_api::{Address, Value};
use testkit::ScriptedBroker;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::peer::{TIMEOUT, connector, open};

const DECLARE: (u16, u16) = (40, 10);
const PUBLISH: (u16, u16) = (60, 40);

/// Returns whether a message with this delay is mandatory, if the broker answers a declaration with `reply`.
async fn is_mandatory(delay: &str, reply: Option<(u16, &'static str)>) -> bool {
    let (seen, mut flags) = mpsc::unbounded_channel();
    let broker = ScriptedBroker::start(move |call| match (call.method, reply) {
        (DECLARE, Some((code @ 500.., text))) => Some(call.close_connection(code, text)),
        (DECLARE, Some((code, text))) => Some(call.refuse(code, text)),
        (PUBLISH, _) => seen.send(*call.arguments.last()?).ok().and(None),
        _ => None,
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut message = numbered(&Address { exchange: "later".to_owned(), routing_key: "key".to_owned() }, 1);
    message.headers.set("x-delay", Value::Text(delay.to_owned()));
    let mut outlet = open(&connector, "outward").await;
    let _unconfirmed = outlet.deliver(vec![message]).await;
    timeout(TIMEOUT, flags.recv()).await.unwrap().unwrap() & 1 == 1
}

#[tokio::test]
async fn only_a_message_that_a_delayed_exchange_holds_back_is_not_mandatory() {
    for (delay, reply, expected) in [
        ("5000", None, false),
        ("5000", Some((406, "PRECONDITION_FAILED - inequivalent arg 'durable' for exchange 'later'")), false),
        ("5000", Some((403, "ACCESS_REFUSED - configure access to exchange 'later' refused")), false),
        ("0", None, true),
        ("4294967296", None, true),
        ("5000", Some((406, "PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'later'")), true),
        ("5000", Some((406, "PRECONDITION_FAILED - unknown exchange type 'x-delayed-message'")), true),
        ("5000", Some((503, "COMMAND_INVALID - unknown exchange type 'x-delayed-message'")), true),
    ] {
        assert_eq!(is_mandatory(delay, reply).await, expected, "{delay} {reply:?}");
    }
}
