//! Requests from the broker, and the replies to them from MSMQ.

use connector_api::memory::PublishResponse;
use connector_api::{Address, IncomingMessage, Message, Value};
use futures_util::FutureExt;
use msmq::wire::{Guid, MessageClass, MessageId, QueueField, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::until;
use crate::harness::bridge::{arrived, message};
use crate::harness::setup::{Builder, RunningBridge, Setup, incoming, inward, route};
use crate::harness::transactional_receiver::depth;

const UUID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";
const REPLIES: (&str, &str, &str) = ("replies", "", "{reply_to}");

struct Service {
    machine: FakeQueueManager,
    setup: Setup,
    sent: u32,
    log: Vec<String>,
}

impl Service {
    /// `to` is added to the route to the service. `back` has the queue, exchange and routing key of each route from MSMQ.
    async fn start(name: &str, to: &str, back: &[(&str, &str, &str)]) -> (Self, RunningBridge) {
        thread_log::install();
        let mut machine = FakeQueueManager::new(name);
        machine.switch_on().await;
        let back = back.iter().map(|(queue, exchange, key)| {
            let to = format!("connector = 'memory'\nexchange = '{exchange}'\nrouting_key = '{key}'");
            (*queue, format!("[from]\nqueue = 'private$\\{queue}'\n[to]\n{to}\n"))
        });
        let routes: Vec<_> = back.chain([("calls", route(&machine.queue("service"), "", to))]).collect();
        let setup = Setup::new("", &routes);
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        (Self { machine, setup, sent: 0, log: Vec::new() }, bridge)
    }

    /// Publishes a message, and returns it as the service receives it.
    async fn call(&self, request: IncomingMessage) -> UserMessage {
        let count = self.machine.inbox.messages().len();
        self.setup.system.put("out", request);
        self.machine.wait_for(count + 1).await.swap_remove(count)
    }

    fn reply_in(&mut self, queue: &str, correlation_id: [u8; 20]) -> UserMessage {
        self.sent += 1;
        let mut reply = message(self.machine.guid, &format!(r"OS:bridge01\private$\{queue}"), self.sent);
        reply.properties.correlation_id = correlation_id;
        reply
    }

    async fn send(&self, bridge: &RunningBridge, reply: UserMessage) {
        send_as(self.machine.guid, bridge.address, &[reply]).await;
    }

    /// Sends a reply, and returns it as the broker receives it.
    async fn reply(&mut self, bridge: &RunningBridge, queue: &str, correlation_id: [u8; 20]) -> Message {
        let (count, reply) = (self.setup.system.arrived().len(), self.reply_in(queue, correlation_id));
        // The session acknowledgment takes half a second, so only the arrival is awaited.
        tokio::select! {
            () = self.send(bridge, reply).then(|()| std::future::pending()) => unreachable!(),
            mut all = arrived(&self.setup.system, count + 1) => all.swap_remove(count),
        }
    }

    fn logged(&mut self, words: &[&str]) -> usize {
        self.log.extend(thread_log::take_lines("WARN"));
        self.log.iter().filter(|line| words.iter().all(|word| line.contains(word))).count()
    }
}

fn request(reply_to: &str, correlation_id: Option<&str>) -> IncomingMessage {
    IncomingMessage {
        reply_to: Some(reply_to.to_owned()),
        correlation_id: correlation_id.map(str::to_owned),
        ..incoming("?")
    }
}

fn response_queue(request: &UserMessage) -> Option<String> {
    Some(request.response_queue()?.to_string().rsplit('\\').next()?.to_owned())
}

/// Returns the correlation ids of a reply under both Windows conventions.
fn conventions(request: &UserMessage) -> [[u8; 20]; 2] {
    [request.id().to_wire(), request.properties.correlation_id]
}

fn addressed(reply: &Message) -> (&str, Option<&str>) {
    (&reply.address.routing_key, reply.correlation_id.as_deref())
}

#[tokio::test]
async fn every_kind_of_reply_to_and_correlation_id_comes_back() {
    let back = [REPLIES, ("fixed", "", "answers"), ("bound", "shop", "answers.eu")];
    let (mut service, bridge) = Service::start("kinds", "", &back).await;
    for (reply_to, queue, key) in [
        ("amq.gen-Xa2", "replies", "amq.gen-Xa2"),
        ("amq.rabbitmq.reply-to.g1h2.O3I/q==", "replies", "amq.rabbitmq.reply-to.g1h2.O3I/q=="),
        ("queue://elsewhere", "replies", "elsewhere"),
        ("/queues/a%2Fb", "replies", "a/b"),
        ("answers", "fixed", "answers"),
        ("queue://answers", "fixed", "answers"),
        ("shop/answers.eu", "bound", "answers.eu"),
        ("/exchanges/shop/answers.eu", "bound", "answers.eu"),
    ] {
        let guid = format!("{:08x}{}", service.sent, &UUID[8..]);
        let (upper, msmq, jms) = (guid.to_uppercase(), format!(r"{guid}\5"), format!("ID:{guid}"));
        let ids = [&guid, &upper, &msmq, &jms, "1", "order 17/ä", &"x".repeat(255)];
        for (id, convention) in ids.into_iter().flat_map(|id| [(id, 0), (id, 1)]) {
            let sent = service.call(request(reply_to, Some(id))).await;
            assert_eq!(response_queue(&sent).as_deref(), Some(queue), "{reply_to}");
            let native = conventions(&sent)[convention];
            let reply = service.reply(&bridge, queue, native).await;
            assert_eq!(addressed(&reply), (key, Some(id)));
            let native = Value::Text(MessageId::from_wire(native).to_string());
            assert_eq!(reply.headers.get("msmq-correlation-id"), Some(&native));
        }
    }
    assert_eq!(service.logged(&["_dropped"]), 0);
    bridge.crash().await;
}

#[tokio::test]
async fn without_a_correlation_id_the_reply_has_the_message_id_or_none() {
    let (mut service, bridge) = Service::start("jms", "", &[REPLIES]).await;
    for id in [Some("ID:host-4711-1:1:1:1:1"), None] {
        let sent = service.call(IncomingMessage { message_id: id.map(str::to_owned), ..request("temp", None) }).await;
        for native in conventions(&sent) {
            assert_eq!(addressed(&service.reply(&bridge, "replies", native).await), ("temp", id));
        }
    }
    bridge.crash().await;
}

#[tokio::test]
async fn a_guid_reaches_windows_unchanged_unless_another_client_has_used_it() {
    let (mut service, bridge) = Service::start("shared", "delivery = 'recoverable'", &[REPLIES]).await;
    let first = service.call(request("first", Some(UUID))).await;
    let second = service.call(request("second", Some(UUID))).await;
    assert_eq!(MessageId::from_wire(first.properties.correlation_id).to_string(), format!(r"{UUID}\0"));
    service.reply(&bridge, "replies", first.properties.correlation_id).await;
    let third = service.call(request("third", Some(UUID))).await;
    for (sent, client) in [(second, "second"), (first, "first"), (third, "third")] {
        let reply = service.reply(&bridge, "replies", sent.properties.correlation_id).await;
        assert_eq!(addressed(&reply), (client, Some(UUID)));
    }
    bridge.crash().await;
}

#[tokio::test]
async fn a_message_id_that_is_the_correlation_id_of_another_client_takes_no_reply() {
    let (mut service, bridge) = Service::start("crossed", "delivery = 'recoverable'", &[REPLIES]).await;
    let id = format!(r"{UUID}\5");
    let first = service.call(request("first", Some(&id))).await;
    let second = service.call(IncomingMessage { message_id: Some(id.clone()), ..request("second", Some("b")) }).await;
    for (sent, expected) in [(first, ("first", Some(id.as_str()))), (second, ("second", Some("b")))] {
        for native in conventions(&sent) {
            assert_eq!(addressed(&service.reply(&bridge, "replies", native).await), expected);
        }
    }
    bridge.crash().await;
}

#[tokio::test]
async fn a_service_that_copies_the_headers_of_its_request_gets_the_reply_to_its_own() {
    let (mut service, bridge) = Service::start("nested", "", &[REPLIES, ("outer", "", "service")]).await;
    let mut outer = service.reply_in("outer", [0; 20]);
    outer.user.response = QueueField::naming(&service.machine.queue("first").parse().unwrap(), Guid::NULL).unwrap();
    service.send(&bridge, outer).await;
    let outer = arrived(&service.setup.system, 1).await.remove(0);
    let copy = IncomingMessage { headers: outer.headers, message_id: Some(outer.message_id), ..incoming("?") };

    assert_eq!(response_queue(&service.call(copy.clone()).await).as_deref(), Some("first"));
    let inner =
        IncomingMessage { reply_to: Some("mine".to_owned()), correlation_id: Some("7".to_owned()), ..copy.clone() };
    let sent = service.call(inner.clone()).await;
    assert_eq!(response_queue(&sent).as_deref(), Some("replies"));
    assert_eq!(addressed(&service.reply(&bridge, "replies", sent.id().to_wire()).await), ("mine", Some("7")));

    // Another bridge has set that reply-to, or a bridge of version 0.2.0.
    let (mut of_other, mut of_older) = (inner.clone(), inner);
    of_other.headers.set("msmq-response-address", Value::Text("mine".to_owned()));
    of_older.headers.remove("msmq-response-address");
    let of_service = IncomingMessage { message_id: None, ..of_older.clone() };
    for (delivery, queue) in [(of_other, "first"), (of_older, "first"), (of_service, "replies")] {
        assert_eq!(response_queue(&service.call(delivery).await).as_deref(), Some(queue));
    }
    bridge.crash().await;
}

#[tokio::test]
async fn reply_to_can_be_the_key_of_a_named_exchange() {
    let (mut service, bridge) = Service::start("nameko", "", &[("replies", "nameko-rpc", "{reply_to}")]).await;
    let native = service.call(request(UUID, Some("7"))).await.id().to_wire();
    let reply = service.reply(&bridge, "replies", native).await;
    assert_eq!((reply.address.exchange.as_str(), addressed(&reply)), ("nameko-rpc", (UUID, Some("7"))));
    bridge.crash().await;
}

#[tokio::test]
async fn a_reply_goes_only_to_the_broker_of_its_request() {
    for (uri, is_same_broker) in [("amqp://reader:x@127.0.0.1", true), ("amqp://127.0.0.1/other", false)] {
        let mut machine = FakeQueueManager::new("brokers");
        machine.switch_on().await;
        let second = |queue, key| inward(queue, "", "").replace("memory", "second").replace("\"x\"", key);
        let routes = [
            ("calls", route(&machine.queue("service"), "", "")),
            ("replies", second("replies", "'{reply_to}'")),
            ("fixed", second("fixed", "'answers'")),
        ];
        let setup = Builder::in_process().connector("second", &[uri]).routes(&routes).build();
        setup.know(&[&machine]);
        let bridge = setup.start().await;
        let mut service = Service { machine, setup, sent: 0, log: Vec::new() };

        let sent = service.call(request("answers", Some("1"))).await;
        assert_eq!(response_queue(&sent).as_deref(), is_same_broker.then_some("fixed"));
        let mut named = request("client", Some("2"));
        named.headers.set("msmq-response-queue", Value::Text(r"DIRECT=OS:bridge01\private$\replies".to_owned()));
        let native = service.call(named).await.id().to_wire();
        if is_same_broker {
            assert_eq!(addressed(&service.reply(&bridge, "replies", native).await), ("client", Some("2")));
        } else {
            let reply = service.reply_in("replies", native);
            service.send(&bridge, reply).await;
            bridge.wait_for_depth(r"private$\replies;failed", 1).await;
            assert_eq!(service.setup.system.arrived(), []);
        }
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_route_sets_the_label_and_converts_the_priority() {
    for (rule, expected) in
        [("[1, 1, 2, 2, 3, 5]", [3, 1, 3, 5]), ("6", [6; 4]), ("'omit'", [3; 4]), ("'keep'", [3, 0, 4, 7])]
    {
        let (service, bridge) = Service::start("labels", &format!("label = 'GetPrice'\npriority = {rule}"), &[]).await;
        for (priority, expected) in [None, Some(0), Some(4), Some(31)].into_iter().zip(expected) {
            let mut delivery = IncomingMessage { priority, ..incoming("?") };
            delivery.headers.set("msmq-label", Value::Text("its own".to_owned()));
            let sent = service.call(delivery).await;
            assert_eq!(
                (sent.properties.label.as_ref().unwrap().to_text().as_str(), sent.base.priority()),
                ("GetPrice", expected)
            );
        }
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_service_may_reply_in_another_queue_or_more_than_once_across_restarts() {
    let (mut service, mut bridge) = Service::start("restarts", "", &[REPLIES, ("events", "", "audit")]).await;
    let native = service.call(request("client", Some("7"))).await.id().to_wire();
    service.call(request("unanswered", Some("8"))).await;
    for (queue, key) in [("replies", "client"), ("events", "audit"), ("replies", "client")] {
        bridge.bridge.stop().await.unwrap();
        bridge = service.setup.start().await;
        assert_eq!(addressed(&service.reply(&bridge, queue, native).await), (key, Some("7")));
    }
    // Both expire, and only one counts as unanswered.
    service.setup.set_forward(6 * 24 * 3600);
    until("they have expired", || service.logged(&["requests_forgotten"]) == 1).await;
    let late = service.reply_in("replies", native);
    service.send(&bridge, late).await;
    until("it is set aside", || depth(&bridge, r"private$\replies;failed") == 1).await;
    assert_eq!(service.logged(&["requests_forgotten", "count=1"]), 1);
    bridge.crash().await;
}

#[tokio::test]
async fn late_unknown_and_uncorrelated_replies_are_set_aside_with_their_reason() {
    let (mut service, bridge) =
        Service::start("late", "reply_timeout = '1h'", &[REPLIES, ("events", "", "audit")]).await;
    let sent = service.call(request("client", Some("7"))).await;
    // An acknowledgment is no reply.
    let mut acknowledgment = service.reply_in("replies", sent.id().to_wire());
    acknowledgment.properties.class = MessageClass::ACK_RECEIVE;
    service.send(&bridge, acknowledgment).await;
    arrived(&service.setup.system, 1).await;
    // Nor is an event in another queue.
    service.reply(&bridge, "events", sent.id().to_wire()).await;
    service.setup.set_forward(3700);
    until("it has expired", || service.logged(&["requests_forgotten", "count=1", "to.reply_timeout"]) == 1).await;
    for native in [sent.id().to_wire(), [9; 20], [0; 20]] {
        let reply = service.reply_in("replies", native);
        service.send(&bridge, reply).await;
    }
    until("they are set aside", || service.logged(&["message_set_aside"]) == 3).await;
    assert_eq!((service.logged(&["matches no request"]), service.logged(&["has no correlation id"])), (2, 1));
    until("they are kept", || depth(&bridge, r"private$\replies;failed") == 3).await;
    assert_eq!(service.setup.system.arrived().len(), 2);
    bridge.crash().await;
}

#[tokio::test]
async fn what_a_message_cannot_carry_is_logged() {
    let (mut service, bridge) = Service::start("warnings", "", &[("fixed", "", "answers")]).await;
    let mut invalid = incoming("?");
    invalid.headers.set("msmq-response-queue", Value::Text("win01/answers".to_owned()));
    for (request, words) in [
        (request("amq.gen-1", Some("1")), "{reply_to}"),
        (request("answers", Some(&"x".repeat(256))), "more than 255 bytes"),
        (invalid, "not a format name"),
    ] {
        service.call(request).await;
        assert_eq!(service.logged(&["reply_to_dropped", words]), 1, "{words}");
    }
    // A responder that copies the properties of its request expects no reply.
    for id in ["order 17", "order 18"] {
        assert_eq!(service.call(request("out", Some(id))).await.response_queue(), None);
    }
    assert_eq!((service.logged(&["reply_to_dropped"]), service.logged(&["correlation_id_dropped"])), (3, 1));
    bridge.crash().await;
}

#[tokio::test]
async fn the_route_can_choose_the_response_queue_or_none() {
    let back = [REPLIES, ("xml", "", "{reply_to}"), ("fixed", "", "answers")];
    for (to, expected) in [(r"'private$\xml'", Some("xml")), ("'none'", None)] {
        let (mut service, bridge) = Service::start("chosen", &format!("response_queue = {to}"), &back).await;
        for reply_to in ["amq.gen-1", "answers"] {
            assert_eq!(response_queue(&service.call(request(reply_to, None)).await).as_deref(), expected);
        }
        assert_eq!(service.logged(&["_dropped"]), 0);
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_request_from_msmq_keeps_its_msmq_ids() {
    let (mut service, bridge) = Service::start("forwarded", "", &[REPLIES, ("fixed", "", "answers")]).await;
    let id = format!(r"{UUID}\5");
    let mut forwarded =
        IncomingMessage { message_id: Some(id.clone()), ..request("back", Some(&format!(r"{UUID}\2"))) };
    forwarded.headers.set("msmq-source-machine", Value::Text(UUID.to_owned()));
    forwarded.headers.set("msmq-response-queue", Value::Text(r"DIRECT=OS:bridge01\private$\fixed".to_owned()));
    let sent = service.call(forwarded).await;
    assert_eq!(addressed(&service.reply(&bridge, "fixed", sent.id().to_wire()).await), ("answers", Some(id.as_str())));
    bridge.crash().await;
}

#[tokio::test]
async fn a_jms_responder_reaches_the_requester_on_msmq() {
    let mut machine = FakeQueueManager::new("requester");
    machine.switch_on().await;
    let setup = Setup::new("", &[("answers", route("{reply_to}", "", ""))]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    let id = format!(r"{UUID}\1");
    let spellings = ["ID:", "ID:AMQP_NO_PREFIX:", "ID:AMQP_STRING:"].map(|prefix| format!("{prefix}{id}"));
    let reply_to = format!("queue://{}", machine.queue("answers"));
    for spelling in &spellings {
        setup.system.put("out", request(&reply_to, Some(spelling)));
    }
    for reply in machine.wait_for(spellings.len()).await {
        assert_eq!(MessageId::from_wire(reply.properties.correlation_id).to_string(), id);
        assert_eq!(
            (reply.destination().unwrap().to_string(), reply.response_queue()),
            (machine.queue("answers"), None)
        );
    }
    bridge.crash().await;
}

#[tokio::test]
async fn every_reply_to_windows_keeps_the_id_of_its_request() {
    let (mut service, bridge) = Service::start("twice", "", &[REPLIES]).await;
    let id = format!(r"{UUID}\1");
    let jms = format!("ID:{id}");
    let repliers = [("first", &id), ("first", &jms), ("second", &id), ("second", &id)];
    for (replier, spelling) in repliers {
        let sent = service.call(request(replier, Some(spelling))).await;
        assert_eq!(MessageId::from_wire(sent.properties.correlation_id).to_string(), id, "{replier} {spelling}");
        // Windows can answer each reply by its own id.
        let answer = service.reply(&bridge, "replies", sent.id().to_wire()).await;
        assert_eq!(addressed(&answer), (replier, Some(spelling.as_str())));
    }
    // The shared id does not say which replier is meant, so none gets the message.
    let ambiguous = service.reply_in("replies", id.parse::<MessageId>().unwrap().to_wire());
    service.send(&bridge, ambiguous).await;
    bridge.wait_for_depth(r"private$\replies;failed", 1).await;
    bridge.crash().await;
}

#[tokio::test]
async fn two_services_answer_one_request_through_a_reply_to_route() {
    let mut machine = FakeQueueManager::new("asker");
    machine.switch_on().await;
    let back =
        "[from]\nqueue = 'private$\\replies'\n[to]\nconnector = 'memory'\nexchange = ''\nrouting_key = '{reply_to}'";
    let setup = Setup::new("", &[("answers", route("{reply_to}", "", "")), ("replies", back.to_owned())]);
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    // A service may copy the request's id or its correlation id.
    let ids = [format!(r"{UUID}\1"), format!(r"{UUID}\0")];
    for (id, service) in ids.iter().flat_map(|id| [(id, "stock"), (id, "prices")]) {
        let mut reply = request(service, Some(id));
        reply.headers.set("msmq-response-queue", Value::Text(machine.queue("answers")));
        setup.system.put("out", reply);
    }
    let arrived = machine.wait_for(4).await;
    let arrived = arrived.iter().map(|reply| MessageId::from_wire(reply.properties.correlation_id).to_string());
    assert_eq!(arrived.collect::<Vec<_>>(), [0, 0, 1, 1].map(|index| ids[index].clone()));
    bridge.crash().await;
}

#[tokio::test]
async fn a_full_reply_queue_does_not_block_other_clients() {
    let (mut service, bridge) = Service::start("full", "", &[REPLIES]).await;
    service
        .setup
        .system
        .treat(Address { exchange: String::new(), routing_key: "full".to_owned() }, PublishResponse::Nack);
    let blocked = service.call(request("full", Some("1"))).await.id().to_wire();
    let other = service.call(request("other", Some("1"))).await.id().to_wire();
    let blocked = service.reply_in("replies", blocked);
    service.send(&bridge, blocked).await;
    assert_eq!(addressed(&service.reply(&bridge, "replies", other).await), ("other", Some("1")));
    until("it is set aside", || service.logged(&["message_set_aside", "queue may be full"]) == 1).await;
    bridge.crash().await;
}

#[tokio::test]
async fn a_reply_to_that_the_route_cannot_serve_is_logged_with_the_request() {
    const TRANSPARENT: &str = "[security]\nmode = 'transparent'";
    let mut signed = request("amq.gen-1", None);
    signed.headers.set("msmq-signature", Value::Bytes(vec![1; 128].into()));
    signed.headers.set("msmq-hash-alg", Value::Int(0x8004));
    for (to, request, words) in [
        ("", request("/exchanges/shop/answers", None), "names an exchange"),
        ("pack = 'rebus'", request("amq.gen-1", None), "no reply address of the framework"),
        (TRANSPARENT, signed, "would invalidate the signature"),
    ] {
        let (mut service, bridge) = Service::start("unserved", to, &[REPLIES]).await;
        assert_eq!(service.call(request).await.response_queue(), None);
        assert_eq!(service.logged(&["reply_to_dropped", words]), 1, "{words}");
        bridge.crash().await;
    }
}

#[tokio::test]
async fn a_route_with_pack_can_expect_no_replies() {
    let (mut service, bridge) = Service::start("packed", "pack = 'rebus'\nresponse_queue = 'none'", &[REPLIES]).await;
    assert_eq!(service.call(request("amq.gen-1", None)).await.response_queue(), None);
    assert_eq!(service.logged(&["reply_to_dropped"]), 0);
    bridge.crash().await;
}
