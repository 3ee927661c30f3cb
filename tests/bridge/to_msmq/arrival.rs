//! A route that has only the required keys learns whether the queue on Windows has taken its messages. The receiver
//! follows MS-MQQB, so it withholds some refusals, and drops a message whose id it knows.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::IncomingMessage;
use mqbridge::internals::admin::page::{Hosts, Page, PageOptions};
use mqbridge::internals::bridge::{Disclosure, Selector};
use mqbridge::internals::store::{Store, StoreOptions};
use msmq::net::Clock;
use msmq::wire::{AckRequest, Guid, MessageClass, MessageId, QueueField, UserMessage};
use serde_json::Value;
use test_support::receiver::{DESTINATION, OrderAckMode, QueueCondition, ReferenceReceiver, guid};
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::{TIMEOUT, pass, until};
use crate::harness::bridge::{OPTIONS, arrived, message};
use crate::harness::metrics::HttpEndpoint;
use crate::harness::orders_route::replay;
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};
use crate::harness::transactional_receiver::depth;

const DEAD_LETTERS: &str = "system$;deadletter";
const SENT: &str = "sent:";
const ANSWERS: &str = r"TCP:127.0.0.1\private$\acks_arrival";

struct Site {
    windows: ReferenceReceiver,
    setup: Setup,
    bridge: RunningBridge,
    body_size: usize,
}

impl Site {
    async fn start(queue: QueueCondition) -> Self {
        Self::with(queue, "", &[("back", route(DESTINATION, "", ""))]).await
    }

    async fn with(queue: QueueCondition, settings: &str, routes: &[(&str, String)]) -> Self {
        thread_log::install();
        let (windows, setup) = (ReferenceReceiver::start(OrderAckMode::AtOnce), Setup::new(settings, routes));
        (windows.state().queue, windows.state().messages) = (queue, Some(Vec::new()));
        setup.write("directory.toml", windows.directory());
        Self { bridge: setup.start().await, windows, setup, body_size: 4 }
    }

    fn put(&self, numbers: Range<u32>) {
        for number in numbers {
            let mut body = number.to_be_bytes().to_vec();
            body.resize(self.body_size, 0);
            let message = IncomingMessage { message_id: Some(number.to_string()), body: body.into(), ..incoming("") };
            self.setup.system.put("out", message);
        }
    }

    /// Publishes messages, and waits until Windows has had them and the broker has given them up.
    async fn publish(&self, numbers: Range<u32>) {
        let judged = self.windows.state().judged + numbers.len();
        self.put(numbers);
        until("Windows has had them", || self.windows.state().judged == judged).await;
        until("they are settled", || self.setup.system.unsettled("out") == 0 && self.depth("outgoing:") == 0).await;
    }

    fn depth(&self, queue: &str) -> u64 {
        depth(&self.bridge, queue)
    }

    /// Advances the time second by second, because the bridge decides on its ticks.
    async fn wait(&self, what: &str, is_so: impl AsyncFn() -> bool) {
        let passing = async {
            while !is_so().await {
                pass(Duration::from_secs(1)).await;
            }
        };
        tokio::time::timeout(10 * TIMEOUT, passing).await.expect(what);
    }

    async fn wait_for_depth(&self, queue: &str, messages: u64) {
        self.wait(&format!("{messages} in {queue}"), async || self.depth(queue) == messages).await;
    }

    async fn page(&self, path: &str) -> Value {
        let hosts = Hosts::new(crate::harness::bridge::config(self.setup.path()).queue_manager, Vec::new());
        let options = PageOptions { disclosure: Disclosure::Nothing, hosts };
        let page = Page::new(self.bridge.bridge.view(), Clock::start(), options);
        let (_, body) = HttpEndpoint::with_page(&self.bridge, Some(Arc::new(page))).await.ask(path).await;
        serde_json::from_str(&body).unwrap()
    }

    async fn problems(&self) -> Vec<Value> {
        serde_json::from_value(self.page("/status.json").await["problems"].take()).unwrap()
    }

    async fn wait_for_silence(&self) -> Value {
        self.wait("a problem", async || !self.problems().await.is_empty()).await;
        let [problem] = <[Value; 1]>::try_from(self.problems().await).unwrap();
        assert_eq!(problem["kind"], "destination-silent", "{problem}");
        problem
    }

    async fn replay(&self, queue: &str) -> u64 {
        let mut replay = self.bridge.bridge.view().internal().begin_replay(queue, Selector::default()).unwrap();
        while replay.step().await.unwrap() {}
        assert!(replay.counts().skipped.is_empty(), "{:?}", replay.counts());
        replay.counts().messages
    }

    async fn restart(self) -> Self {
        self.bridge.bridge.stop().await.unwrap();
        Self { bridge: self.setup.start().await, ..self }
    }

    fn requests(&self) -> usize {
        let is_request = |message: &&UserMessage| message.properties.ack_request.asks(AckRequest::POSITIVE_ARRIVAL);
        self.windows.state().messages.iter().flatten().filter(is_request).count()
    }

    /// Checks that the queue has each of these messages once, that nothing else is left to do, and stops the bridge.
    async fn finish(self, expected: impl IntoIterator<Item = u32>) {
        let expected: Vec<_> = expected.into_iter().collect();
        until("the queue has them", || self.windows.state().accepted.len() >= expected.len()).await;
        assert_eq!(self.windows.state().accepted, expected);
        until("the balance adds up", || {
            let balances = self.bridge.bridge.view().balances();
            balances.iter().all(|it| it.accepted == it.delivered && it.kept + it.waiting + it.discarded == 0)
        })
        .await;
        self.wait("no problem is left", async || self.problems().await.is_empty()).await;
        self.bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_healthy_site_gets_every_message_once_and_logs_no_warning() {
    let site = Site::start(QueueCondition::Open).await;
    site.publish(0..300).await;
    pass(Duration::from_secs(6)).await;
    site.publish(300..301).await;
    site.wait_for_depth(SENT, 0).await;
    let first = site.windows.state().messages.as_ref().unwrap()[0].clone();
    assert_eq!(first.admin_queue().unwrap().to_string(), format!("DIRECT={ANSWERS}"));
    assert!(site.requests() < 100, "{}", site.requests());
    site.finish(0..301).await;
    assert_eq!(thread_log::take_lines("WARN"), [""; 0]);
}

#[tokio::test]
async fn the_last_copies_of_a_healthy_site_are_no_problem_and_go_away() {
    let site = Site::start(QueueCondition::Open).await;
    site.windows.state().holds_answers = true;
    site.publish(0..20).await;
    site.windows.state().holds_answers = false;
    site.wait_for_depth(SENT, 20 - site.requests() as u64).await;
    pass(Duration::from_mins(2)).await;
    assert_eq!((site.problems().await, site.bridge.report().outgoing[0].final_acks_awaited), (Vec::new(), 0));
    pass(Duration::from_mins(30)).await;
    site.wait_for_depth(SENT, 0).await;
    site.finish(0..20).await;
}

#[tokio::test]
async fn the_messages_that_a_full_queue_refuses_fail_and_can_be_replayed() {
    let site = Site::start(QueueCondition::Full).await;
    site.publish(0..20).await;
    site.wait_for_depth(DEAD_LETTERS, 20).await;
    let lines = thread_log::take_lines("message_not_delivered");
    assert_eq!(lines.iter().filter(|line| line.contains("NACK_Q_EXCEED_QUOTA") && line.contains("replay")).count(), 20);
    site.windows.state().queue = QueueCondition::Open;
    assert_eq!(site.replay("back").await, 20);
    site.finish(0..20).await;
}

#[tokio::test]
async fn a_refused_message_is_found_by_its_publishers_id_and_counts_as_failed_after_a_restart() {
    let site = Site::start(QueueCondition::Full).await;
    site.publish(4711..4712).await;
    site.wait_for_depth(DEAD_LETTERS, 1).await;
    let lines = thread_log::take_lines("message_not_delivered");
    assert!(lines.iter().any(|line| line.contains(r#"foreign_id="4711""#)), "{lines:?}");

    let site = site.restart().await;
    site.bridge.wait_for_balance("back", [1, 0, 0, 1, 0]).await;
    assert_eq!(site.bridge.peek(DEAD_LETTERS)[0].foreign_id.as_deref(), Some("4711"));
    assert_eq!(site.page("/set-aside.json").await["queues"][0]["newest"][0]["foreign_id"], "4711");
    let selector = Selector { filters: vec!["id=4711".parse().unwrap()], ..Selector::default() };
    site.windows.state().queue = QueueCondition::Open;
    assert_eq!(replay(&site.bridge.bridge, "back", selector).await.unwrap().messages, 1);
    site.finish([4711]).await;
}

#[tokio::test]
async fn the_messages_that_a_transactional_queue_refuses_are_replayed_as_the_corrected_route_sends() {
    let site = Site::start(QueueCondition::Transactional).await;
    site.publish(0..20).await;
    site.wait_for_depth(DEAD_LETTERS, 20).await;
    site.setup.write("routes/back.toml", route(DESTINATION, "", "delivery = 'transactional'"));
    let site = site.restart().await;
    assert_eq!(site.replay("back").await, 20);
    site.finish(0..20).await;
}

#[tokio::test]
async fn the_messages_for_a_missing_or_restricted_queue_fail_once_it_takes_a_later_one() {
    for (queue, restarts) in [(QueueCondition::Missing, false), (QueueCondition::Restricted, true)] {
        let mut site = Site::start(queue).await;
        site.publish(0..20).await;
        if restarts {
            site = site.restart().await;
        }
        let problem = site.wait_for_silence().await;
        for cause in ["queue is missing", "admits no such sender", "cannot reach the bridge", "20 sent messages"] {
            assert!(problem["text"].as_str().unwrap().contains(cause), "{problem}");
        }
        site.windows.state().queue = QueueCondition::Open;
        site.publish(20..21).await;
        site.wait_for_depth(DEAD_LETTERS, 20).await;
        assert_eq!(site.replay("back").await, 20);
        site.finish([20].into_iter().chain(0..20)).await;
    }
}

#[tokio::test]
async fn the_command_of_the_problem_sends_the_copies_again_without_a_later_message() {
    let site = Site::start(QueueCondition::Missing).await;
    site.publish(0..20).await;
    let (problem, sent) = (site.wait_for_silence().await, format!("{SENT}{DESTINATION}"));
    assert!(
        problem["replay"][0].as_str().unwrap().starts_with(&format!("mqbridge queue replay '{sent}'")),
        "{problem}"
    );
    site.windows.state().queue = QueueCondition::Open;
    assert_eq!(site.replay(&sent).await, 20);
    site.finish(0..20).await;
}

#[tokio::test]
async fn a_machine_that_cannot_reach_the_bridge_gets_every_message_once_and_keeps_few_answers() {
    let site = Site::start(QueueCondition::Open).await;
    site.windows.state().holds_answers = true;
    site.publish(0..300).await;
    assert!(site.wait_for_silence().await["cause"].as_str().unwrap().ends_with("the bridge at 127.0.0.1"));
    let site = site.restart().await;
    site.publish(300..600).await;
    assert!((2..60).contains(&site.windows.state().held_answers.len()));
    site.windows.state().holds_answers = false;
    site.wait("the late answers count", async || site.depth(SENT) < 300).await;
    site.finish(0..600).await;
}

#[tokio::test]
async fn at_a_quota_the_oldest_copies_are_dropped_and_the_route_goes_on() {
    for (to, store_quota) in [("quota = '1MiB'", OPTIONS.quota), ("", 2 << 20)] {
        let site = Site::with(QueueCondition::Missing, "", &[("back", route(DESTINATION, "", to))]).await;
        site.bridge.bridge.stop().await.unwrap();
        let options = StoreOptions { quota: store_quota, ..OPTIONS };
        let store = Store::open(&site.setup.path().join("small.redb"), options).unwrap();
        let site = Site { bridge: site.setup.start_on(store).await, body_size: 10_000, ..site };
        for first in (0..400).step_by(20) {
            site.publish(first..first + 20).await;
        }
        site.wait("the copies fit", async || site.depth(SENT) < 160).await;
        // So small a store can fill up before the copies are dropped, which the route reports for some seconds.
        site.wait("the route is ready", async || site.bridge.report().ready).await;
        assert!(site.wait_for_silence().await["effect"].as_str().unwrap().contains("had no room for"));
        let kept = site.depth(SENT);
        assert!(kept > 80, "{kept}");
        site.windows.state().queue = QueueCondition::Open;
        site.publish(400..401).await;
        site.wait_for_depth(SENT, 0).await;
        assert!(site.replay("back").await > 80);
        until("the newest has arrived", || site.windows.state().accepted.last() == Some(&399)).await;
        site.bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn refused_messages_wait_for_room_among_the_dead_letters() {
    let routes = [("back", route(DESTINATION, "", ""))];
    let mut site = Site::with(QueueCondition::Full, "[store]\ndead_letter_quota = '1MiB'", &routes).await;
    site.body_size = 300_000;
    site.publish(0..5).await;
    site.wait("two wait", async || site.problems().await.iter().any(|it| it["kind"] == "dead-letters-waiting")).await;
    site.windows.state().queue = QueueCondition::Open;
    let site = site.restart().await;
    site.wait("all are replayed", async || {
        site.replay("failed").await == 0 && site.depth(DEAD_LETTERS) == 0 && {
            site.windows.state().accepted.len() == 5
        }
    })
    .await;
    site.windows.state().accepted.sort_unstable();
    site.finish(0..5).await;
}

#[tokio::test]
async fn a_route_that_keeps_no_dead_letters_logs_what_it_discards() {
    let site = Site::with(QueueCondition::Full, "", &[("back", route(DESTINATION, "", "dead_letter = false"))]).await;
    site.publish(0..3).await;
    site.wait("they are counted", async || site.bridge.bridge.view().balances()[0].discarded == 3).await;
    assert_eq!((site.depth(SENT), site.depth(DEAD_LETTERS)), (0, 0));
    assert_eq!(thread_log::take_lines("refused-by-destination").len(), 3);
    site.bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_refusal_that_arrives_after_a_crash_finds_its_copy() {
    let site = Site::start(QueueCondition::Full).await;
    site.windows.state().holds_answers = true;
    site.publish(0..20).await;
    site.bridge.crash().await;
    let site = Site { bridge: site.setup.start().await, ..site };
    let answers: Vec<_> = site.windows.state().held_answers.drain(..).map(|(_, answer)| answer).collect();
    send_as(guid(), site.bridge.address, &answers).await;
    assert_eq!((site.depth(DEAD_LETTERS), site.depth(SENT)), (20, 0));
    site.bridge.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_journal_gets_each_message_once_whether_or_not_windows_answers() {
    for holds_answers in [false, true] {
        let site = Site::with(QueueCondition::Open, "", &[("back", route(DESTINATION, "", "journal = true"))]).await;
        site.windows.state().holds_answers = holds_answers;
        site.publish(0..50).await;
        assert_eq!(site.depth("system$;journal"), 50);
        site.bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn only_the_destination_answers_and_its_forwarded_messages_are_no_problem() {
    let routes =
        [("back", route(DESTINATION, "", "")), ("acks", inward("acks", "acks", "")), ("in", inward("in", "in", ""))];
    let site = Site::with(QueueCondition::Missing, "", &routes).await;
    site.publish(0..1).await;
    site.windows.state().queue = QueueCondition::Open;
    let answer = |source, ordinal, class, about: MessageId| {
        let mut answer = message(source, ANSWERS, ordinal);
        (answer.properties.class, answer.properties.correlation_id) = (class, about.to_wire());
        answer
    };
    let forwarded = MessageId { source: guid(), ordinal: 77 };
    let classes = [MessageClass::ACK_REACH_QUEUE, MessageClass::NACK_Q_EXCEED_QUOTA];
    send_as(guid(), site.bridge.address, &classes.map(|class| answer(guid(), class.0.into(), class, forwarded))).await;
    let mut back = message(guid(), r"OS:bridge01\private$\in", 78);
    back.user.admin = QueueField::naming(&format!("DIRECT={ANSWERS}").parse().unwrap(), Guid::NULL).unwrap();
    back.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL | AckRequest::NEGATIVE_ARRIVAL);
    send_as(guid(), site.bridge.address, &[back]).await;
    assert_eq!(arrived(&site.setup.system, 1).await[0].address.exchange, "in");

    let (stranger, own) = (Guid::from_random([99; 16]), site.windows.state().last_judged.unwrap());
    send_as(stranger, site.bridge.address, &[answer(stranger, 1, MessageClass::ACK_REACH_QUEUE, own)]).await;
    assert_eq!((site.depth(SENT), site.setup.system.arrived().len()), (1, 1));
    assert_eq!(site.bridge.report().rejected_without_route, 0);
    site.bridge.bridge.stop().await.unwrap();
    assert_eq!(thread_log::take_lines("WARN"), [""; 0]);
}

#[tokio::test]
async fn the_administration_queue_has_the_outside_address_unless_bridges_share_that() {
    let outside = "accept_as = ['bridge01.corp.example', 'fd00::1', '10.1.2.3']";
    let shared = ("in", inward("in", "in", "acknowledge = 'confirmed'") + "[on_failure]\nrefused = 'exchange:failed'");
    for (other, address) in [(None, "10.1.2.3"), (Some(shared), "127.0.0.1")] {
        let routes: Vec<_> = other.into_iter().chain([("back", route(DESTINATION, "", ""))]).collect();
        let site = Site::with(QueueCondition::Open, outside, &routes).await;
        site.publish(0..1).await;
        let queue = site.windows.state().messages.as_ref().unwrap()[0].admin_queue().unwrap();
        assert_eq!(queue.to_string(), format!(r"DIRECT=TCP:{address}\private$\acks_arrival"));
        site.wait_for_depth(SENT, 0).await;
        site.bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn some_messages_are_left_alone() {
    let header = |name: &'static str, value| {
        let mut message = IncomingMessage { body: Bytes::from_static(&[0; 4]), ..incoming("") };
        message.headers.set(name, value);
        message
    };
    let own = r"DIRECT=OS:win02\private$\admin";
    let transparent = "[security]\nmode = 'transparent'";
    for (to, message, admin) in [
        ("ack = []", header("any", connector_api::Value::Null), None),
        ("", header("msmq-class", connector_api::Value::Int(MessageClass::ACK_RECEIVE.0.into())), None),
        (transparent, header("msmq-admin-queue", connector_api::Value::Text(own.to_owned())), Some(own)),
    ] {
        let site = Site::with(QueueCondition::Open, "", &[("back", route(DESTINATION, "", to))]).await;
        site.setup.system.put("out", message);
        until("it is settled", || site.windows.state().judged == 1 && site.setup.system.unsettled("out") == 0).await;
        let sent = site.windows.state().messages.as_ref().unwrap()[0].clone();
        assert_eq!(sent.admin_queue().map(|queue| queue.to_string()).as_deref(), admin);
        assert_eq!((sent.properties.ack_request, site.depth(SENT)), (AckRequest::default(), 0));
        site.bridge.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn the_reply_to_a_replayed_request_reaches_its_requester() {
    let replies =
        "[from]\nqueue = 'private$\\replies'\n[to]\nconnector = 'memory'\nexchange = ''\nrouting_key = '{reply_to}'";
    let routes = [("back", route(DESTINATION, "", "")), ("replies", replies.to_owned())];
    let site = Site::with(QueueCondition::Full, "", &routes).await;
    let (reply_to, correlation_id) = (Some("client".to_owned()), Some("call 7".to_owned()));
    site.setup.system.put("out", IncomingMessage { reply_to, correlation_id, ..incoming("\0\0\0\0") });
    site.wait_for_depth(DEAD_LETTERS, 1).await;
    site.windows.state().queue = QueueCondition::Open;
    assert_eq!(site.replay("back").await, 1);
    until("it has arrived", || site.windows.state().accepted == [0]).await;
    let mut reply = message(guid(), r"OS:bridge01\private$\replies", 1);
    reply.properties.correlation_id = site.windows.state().last_judged.unwrap().to_wire();
    send_as(guid(), site.bridge.address, &[reply]).await;
    let reply = arrived(&site.setup.system, 1).await.remove(0);
    assert_eq!((&*reply.address.routing_key, reply.correlation_id.as_deref()), ("client", Some("call 7")));
    site.bridge.bridge.stop().await.unwrap();
}
