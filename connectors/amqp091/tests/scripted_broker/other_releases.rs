//! Uses a scripted broker for the behavior of RabbitMQ releases that are not available to the tests.

use connector_api::conformance::reasons;
use connector_api::{BrokerEntity, Connector, InletOptions};
use testkit::{Call, ScriptedBroker};
use tokio::time::timeout;

use crate::peer::{TIMEOUT, connector};

const DECLARE: (u16, u16) = (50, 10);
const CONSUME: (u16, u16) = (60, 20);
const CANCEL: (u16, u16) = (60, 30);
const DELIVER: (u16, u16) = (60, 60);

/// The consumer tag, as a short string.
const TAG: &[u8] = b"\x0fmqbridge inward";

/// Encodes the delivery of one message without properties.
fn delivery(call: &Call) -> Vec<u8> {
    let deliver = [TAG, &[0, 0, 0, 0, 0, 0, 0, 1, 0], b"\0\x05queue"].concat();
    let header = [0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0];
    [call.answer(DELIVER, &deliver), call.frame(2, &header), call.frame(3, b"body")].concat()
}

fn options() -> InletOptions {
    InletOptions { route: "inward".to_owned(), address: "queue".to_owned(), prefetch: 10 }
}

/// RabbitMQ 4.3 cancels the consumer, without giving a reason, where other releases close the channel.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_timeout_is_named_when_the_consumer_is_cancelled_under_an_open_delivery() {
    for takes_long in [true, false] {
        let broker = ScriptedBroker::start(move |call| {
            let cancel = || call.answer(CANCEL, &[TAG, &[1]].concat());
            match call.method {
                CONSUME => {
                    let delivery = if takes_long { delivery(call) } else { Vec::new() };
                    Some([call.answer((60, 21), TAG), delivery, cancel()].concat())
                }
                _ => None,
            }
        });
        let broker = broker.unwrap();
        let connector = connector(&[&broker.uri()]);
        let mut inlet = timeout(TIMEOUT, connector.inlet(options())).await.unwrap();
        let open_one = if takes_long { Some(timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap()) } else { None };
        let error = timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap_err();
        assert!(error.to_string().contains("cancelled") && error.to_string().contains("deleted"), "{error}");
        assert_eq!(error.to_string().contains("consumer_timeout"), takes_long, "{error}");
        drop(open_one);
        connector.close().await;
    }
}

/// LavinMQ accepts a consumer with a stream offset on any queue. The scripted broker names no product either.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_takes_no_deliveries_from_another_broker() {
    let (seen, calls) = std::sync::mpsc::channel();
    let broker = ScriptedBroker::start(move |call| seen.send(call.method).ok().and(None)).unwrap();
    assert_eq!(connector(&[&broker.uri()]).unfit(&["queue".to_owned()], TIMEOUT).await, Ok(Vec::new()));
    let methods: Vec<_> = calls.try_iter().collect();
    assert!(!methods.is_empty() && !methods.contains(&CONSUME), "{methods:?}");
}

/// RabbitMQ 4.2.6 and 4.3.0 require the configure permission for a passive declaration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_can_be_consumed_without_the_configure_permission() {
    const REFUSAL: &str = "ACCESS_REFUSED - configure access to queue 'queue' in vhost '/' refused for user 'reader'";
    let broker = ScriptedBroker::start(|call| match call.method {
        DECLARE => Some(call.refuse(403, REFUSAL)),
        CONSUME if call.arguments.windows(15).any(|text| text == b"x-stream-offset") => {
            Some(call.refuse(406, "PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue 'queue'"))
        }
        CONSUME => Some([call.answer((60, 21), TAG), delivery(call)].concat()),
        _ => None,
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut inlet = timeout(TIMEOUT, connector.inlet(options())).await.unwrap();
    let delivery = timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap();
    assert_eq!(delivery.message.body, "body");
    delivery.accept();
    let sentences = reasons(&connector.missing(&[BrokerEntity::Queue("queue".to_owned())], TIMEOUT).await.unwrap());
    assert!(sentences[0].contains("403") && sentences[0].contains("4.2.6"), "{sentences:?}");
    assert!(!sentences[0].contains("reader"), "the login stays out of every sentence: {sentences:?}");
    connector.close().await;
}
