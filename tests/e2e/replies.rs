//! Request and reply: MSMQ sends requests, a Python program responds, and the replies return to MSMQ.

pub(crate) mod calls;

use std::collections::HashMap;
use std::process::{Command, Stdio};

use msmq::wire::{DirectField, MessageId, QueueField, UserMessage, WideText};
use testkit::SharedBroker;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::message_format::python;

const REQUESTS: u32 = 1_000;

#[test]
fn a_thousand_concurrent_requests_each_get_their_own_reply() {
    let uri = SharedBroker::uri().unwrap();
    let (requests, answers) = (unique("requests"), unique("answers"));
    runtime().block_on(async {
        drop(QueueConsumer::declare(&uri, &requests).await);
        Publisher::connect(&uri).await.declare(&answers, None).await;
    });
    let there = route("requests", &requests, "request", "", "");
    let back = return_route(&answers, r"DIRECT=OS:win01\private$\answers", "", "");
    let setup = Setup::with_broker(&uri, RETURNING, &[("requests", &there), ("answers", &back)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let mut responder = Command::new(python())
        .args(["tests/e2e/respond_with_pika.py", &uri, &requests, &REQUESTS.to_string()])
        .stdin(Stdio::null())
        .spawn()
        .expect("python3 is there; `cargo xtask test --ci` installs what it needs");

    let asked: Vec<UserMessage> = (1..=REQUESTS).map(request).collect();
    deliver(bridge.address, &asked);
    let answers = machine.wait_for(asked.len());
    assert!(responder.wait().unwrap().success());

    let mut questions: HashMap<_, _> = asked.iter().map(|asked| (asked.id(), asked)).collect();
    for answer in &answers {
        let correlation = MessageId::from_wire(answer.properties.correlation_id);
        let question =
            questions.remove(&correlation).unwrap_or_else(|| panic!("an answer to {correlation}, not asked"));
        let expected = [b"answer to ", question.properties.body.as_ref()].concat();
        assert_eq!(answer.properties.body, expected);
        assert_eq!(answer.destination().unwrap().to_string(), r"DIRECT=OS:win01\private$\answers");
    }
    assert_eq!((answers.len(), questions.len()), (asked.len(), 0));
    assert!(bridge.stop().success());
}

/// Returns a request whose response queue varies in letter case, which must not affect reply routing.
fn request(ordinal: u32) -> UserMessage {
    let mut request = message("requests", ordinal);
    let spelling = [r"OS:win01\private$\answers", r"OS:WIN01\PRIVATE$\Answers"][ordinal as usize % 2];
    request.user.response =
        QueueField::Direct(DirectField { name: WideText::from_text(spelling), ..DirectField::default() });
    request.properties.label = None;
    request
}
