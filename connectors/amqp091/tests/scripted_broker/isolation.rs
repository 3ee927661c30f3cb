//! Requests over which the broker closes the whole connection, and declarations that it never answers.

use connector_api::conformance::numbered;
use connector_api::{Address, Connector, QueueDeclaration};
use futures_util::future::join_all;
use testkit::{Call, ScriptedBroker};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::peer::{TIMEOUT, connector, deliver_one, open, options};

const DECLARE: (u16, u16) = (50, 10);
const CONSUME: (u16, u16) = (60, 20);
const PUBLISH: (u16, u16) = (60, 40);
const ACK: (u16, u16) = (60, 80);

fn names(call: &Call, name: &str) -> bool {
    call.arguments.windows(name.len()).any(|text| text == name.as_bytes())
}

#[tokio::test]
async fn a_publish_that_closes_the_connection_is_repeated_on_one_of_its_own() {
    let broker = ScriptedBroker::start(|call| match call.method {
        PUBLISH if names(call, "broken") => {
            Some(call.close_connection(506, "RESOURCE_ERROR - Stream coordinator unavailable for queue 'broken'"))
        }
        // Confirms all messages so far.
        PUBLISH => Some(call.answer(ACK, &[0, 0, 0, 0, 0, 0, 0, 0, 1])),
        _ => None,
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let to = |queue: &str| numbered(&Address { exchange: String::new(), routing_key: queue.to_owned() }, 1);
    let fail = async || deliver_one(&mut *open(&connector, "broken").await, to("broken")).await.unwrap_err();
    // The reply can be lost with the connection, and then the route is not known yet.
    let first = async { while !fail().await.to_string().contains("Stream coordinator") {} };
    timeout(TIMEOUT, first).await.unwrap();

    let mut healthy = open(&connector, "healthy").await;
    for _ in 0..3 {
        fail().await;
        assert_eq!(deliver_one(&mut *healthy, to("sound")).await, Ok(()));
    }
}

#[tokio::test]
async fn a_stream_that_closes_the_connection_is_tried_on_a_side_connection() {
    let broker = ScriptedBroker::start(|call| {
        (call.method == CONSUME && names(call, "broken")).then(|| {
            call.close_connection(541, "INTERNAL_ERROR - queue 'broken' does not have a replica on the local node")
        })
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let read = async |name| timeout(TIMEOUT, connector.stream(name, name)).await.unwrap();
    assert!(read("broken").await.is_err());
    let mut healthy = read("sound").await.unwrap();
    for _ in 0..3 {
        tokio::select! {
            entry = healthy.next() => panic!("{entry:?}"),
            broken = read("broken") => assert!(broken.is_err()),
        }
    }
}

#[tokio::test]
async fn declarations_without_an_answer_do_not_hold_up_another_route() {
    const STUCK: usize = 6;
    let (seen, mut creations) = mpsc::unbounded_channel();
    let broker = ScriptedBroker::start(move |call| {
        let is_passive = *call.arguments.get(3 + usize::from(*call.arguments.get(2)?))? & 1 == 1;
        match call.method {
            DECLARE if is_passive => Some(call.refuse(404, "NOT_FOUND - no queue")),
            DECLARE if names(call, "stuck") => seen.send(()).ok().map(|()| Vec::new()),
            _ => None,
        }
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let outlet = |route: String| {
        connector.declare(&route, vec![QueueDeclaration::new(&route)]);
        connector.outlet(options(&route))
    };
    let healthy = async {
        for _ in 0..STUCK {
            creations.recv().await;
        }
        outlet("sound".to_owned()).await
    };
    tokio::select! {
        _ = join_all((0..STUCK).map(|number| outlet(format!("stuck-{number}")))) => panic!("there was no answer"),
        opened = timeout(TIMEOUT, healthy) => drop(opened.unwrap()),
    }
    assert_eq!(connector.held_up("stuck-0"), None, "the first declaration has not reached its time limit");
}
