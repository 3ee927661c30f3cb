//! `to.message_id = "guid"` and `to.correlation_id = "msmq-id"`, and the replies of services that use them.

use connector_api::{IncomingMessage, Message, Value};
use msmq::wire::{Guid, MessageId, QueueField, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::thread_log;

use super::bodies::sent;
use super::until;
use crate::harness::bridge::{arrived, message, send_as};
use crate::harness::sender::source;
use crate::harness::setup::{self, Setup, incoming, inward};

const GUID: &str = "message_id = 'guid'";

fn request(sender: Guid, ordinal: u32) -> UserMessage {
    message(sender, r"OS:bridge01\private$\in", ordinal)
}

/// A bridge with a route from MSMQ that has the keys `to`, and one to `machine`.
fn setup(machine: &FakeQueueManager, to: &str) -> Setup {
    let routes = [("in", inward("in", "x", "") + to), ("back", setup::route(&machine.queue("q"), "", ""))];
    let setup = Setup::new("", &routes);
    setup.know(&[machine]);
    setup
}

/// Starts the bridge, lets it publish the requests, and crashes it.
async fn published(setup: &Setup, requests: &[UserMessage]) -> Vec<Message> {
    let bridge = setup.start().await;
    for request in requests {
        send_as(request.id().source, bridge.address, [request.clone()]).await;
    }
    let messages = arrived(&setup.system, requests.len()).await;
    bridge.crash().await;
    messages
}

fn reply(correlation_id: &str) -> IncomingMessage {
    IncomingMessage { correlation_id: Some(correlation_id.to_owned()), ..incoming("reply") }
}

fn forwarded(message: Message) -> IncomingMessage {
    let Message { message_id, correlation_id, headers, .. } = message;
    IncomingMessage { message_id: Some(message_id), correlation_id, headers, ..incoming("") }
}

#[tokio::test]
async fn every_bridge_publishes_the_same_guid_for_a_message_and_another_for_each_other() {
    let machine = FakeQueueManager::new("win01");
    let requests = [request(source(), 1), request(source(), 2), request(machine.guid, 1)];
    let first = published(&setup(&machine, GUID), &requests).await;
    let second = published(&setup(&machine, GUID), &requests).await;
    let guids =
        |messages: &[Message]| -> Vec<Guid> { messages.iter().map(|it| it.message_id.parse().unwrap()).collect() };
    let [one, two, three] = guids(&first)[..] else { panic!("not three messages") };
    assert!(one != two && one != three && two != three);
    assert_eq!(guids(&second), [one, two, three]);
    assert_eq!(first[0].headers.get("msmq-message-id"), Some(&Value::Text(requests[0].id().to_text())));
}

#[tokio::test]
async fn a_reply_with_the_guid_matches_after_a_crash_although_it_goes_to_another_machine() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let setup = setup(&machine, GUID);
    let request = request(source(), u32::MAX);
    let guid = published(&setup, std::slice::from_ref(&request)).await.remove(0).message_id;
    let bridge = setup.start().await;
    setup.system.put("out", reply(&guid.to_uppercase()));
    assert_eq!(machine.wait_for(1).await[0].properties.correlation_id, request.id().to_wire());
    bridge.crash().await;
}

#[tokio::test]
async fn another_bridge_waits_for_the_requester_to_match_a_reply_and_warns_if_it_cannot() {
    thread_log::install();
    let mut machine = FakeQueueManager::new("win01");
    let requests = [request(machine.guid, 7), request(source(), 8)];
    let guids = published(&setup(&machine, GUID), &requests).await;
    let other = setup(&machine, GUID);
    let bridge = other.start().await;
    for guid in &guids {
        other.system.put("out", reply(&guid.message_id));
    }
    until("the reply waits", || format!("{:?}", bridge.report()).contains("needs the GUID of its destination")).await;
    machine.switch_on().await;
    let replies = machine.wait_for(2).await;
    let bare = MessageId { source: guids[1].message_id.parse().unwrap(), ordinal: 0 };
    let ids: Vec<_> = replies.iter().map(|reply| MessageId::from_wire(reply.properties.correlation_id)).collect();
    assert_eq!(ids, [requests[0].id(), bare]);
    let [warning] = &thread_log::take_lines("reply_unmatched")[..] else { panic!("not one warning") };
    assert!(warning.contains("msmq-message-id"), "{warning}");
    bridge.crash().await;
}

#[tokio::test]
async fn a_service_that_copies_the_correlation_id_replies_with_the_id_of_the_request() {
    let machine = FakeQueueManager::new("win01");
    let mut requests = [request(source(), 1), request(source(), 2)];
    requests[1].properties.correlation_id = [7; MessageId::SIZE];
    for keys in ["correlation_id = 'msmq-id'", "correlation_id = 'msmq-id'\nmessage_id = 'guid'"] {
        let messages = published(&setup(&machine, keys), &requests).await;
        let with_headers = |it: &Message| IncomingMessage {
            headers: it.headers.clone(),
            ..reply(it.correlation_id.as_ref().unwrap())
        };
        for (reply, request) in sent("", messages.iter().map(with_headers).collect()).await.iter().zip(&requests) {
            assert_eq!(reply.properties.correlation_id, request.id().to_wire());
            assert_ne!(reply.id(), request.id());
        }
        // The message itself returns as it came.
        let returned = sent("", vec![forwarded(messages[1].clone())]).await.remove(0);
        assert_eq!((returned.id(), returned.properties.correlation_id), (requests[1].id(), [7; MessageId::SIZE]));
    }
}

#[tokio::test]
async fn a_request_without_a_correlation_id_has_its_own_id_there_until_it_returns() {
    thread_log::install();
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let mut requests = [1, 2, 3].map(|ordinal| request(source(), ordinal));
    for request in &mut requests[..2] {
        request.user.response =
            QueueField::naming(&r"DIRECT=OS:win02\private$\r".parse().unwrap(), Guid::NULL).unwrap();
    }
    requests[1].properties.correlation_id = [7; MessageId::SIZE];
    let others = [Some(MessageId::from_wire([7; MessageId::SIZE]).to_text()), None];
    for keys in ["", GUID] {
        let setup = setup(&machine, keys);
        let messages = published(&setup, &requests).await;
        assert_eq!(messages[0].correlation_id.as_ref(), Some(&messages[0].message_id));
        assert_eq!([1, 2].map(|index| messages[index].correlation_id.clone()), others);

        let bare = reply(&messages[0].message_id);
        let with_headers = IncomingMessage { headers: messages[0].headers.clone(), ..bare.clone() };
        let (bridge, before) = (setup.start().await, machine.inbox.messages().len());
        for delivery in [bare, with_headers, forwarded(messages[0].clone())] {
            setup.system.put("out", delivery);
        }
        let arrived = machine.wait_for(before + 3).await;
        let ids: Vec<_> =
            arrived[before..].iter().map(|it| MessageId::from_wire(it.properties.correlation_id)).collect();
        assert_eq!(ids, [requests[0].id(), requests[0].id(), MessageId::default()]);
        bridge.crash().await;
    }
    assert_eq!(thread_log::take_lines("correlation_id_dropped"), [""; 0]);
    assert_eq!(published(&setup(&machine, "correlation_id = 'keep'"), &requests).await[0].correlation_id, None);
}
