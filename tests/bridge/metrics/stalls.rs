//! How `/metrics`, `/status.json` and `mqbridge status` report stalled destinations. The tests advance the bridge's
//! clock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use connector_api::IncomingMessage;
use jiff::Timestamp;
use mqbridge::internals::admin::client::ask_status;
use mqbridge::internals::admin::page::{Hosts, Page, PageOptions};
use mqbridge::internals::admin::socket::{ControlHandler, ControlSocket};
use mqbridge::internals::bridge::{Disclosure, OutgoingStatus};
use mqbridge::internals::commands::configuration::ConfigArgs;
use mqbridge::internals::commands::status::{self, StatusArgs};
use mqbridge::internals::commands::{CommandContext, Exit};
use mqbridge::internals::telemetry::line::Layout;
use mqbridge::internals::telemetry::log;
use msmq::net::{Clock, StopSwitch};
use msmq::wire::{
    AckRequest, DeliveryMode, FormatName, Guid, MessageClass, MessageId, OrderAckBody, QueueField, UserMessage,
    WideText,
};
use serde_json::{Value, json};
use test_support::machine::FakeQueueManager;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::wait::{TIMEOUT, pass, until};

use crate::controlled::NullLogSink;
use crate::harness::bridge::send_as;
use crate::harness::metrics::HttpEndpoint;
use crate::harness::setup::{RunningBridge, Setup, incoming, inward, route};
use crate::harness::terminal::words;
use crate::harness::traffic::{message, send};

const TRANSACTIONAL: &str = "delivery = \"transactional\"";
/// Long enough for the bridge to sample its queues.
const SAMPLE: Duration = Duration::from_secs(2);

/// A bridge with its control socket and its status page.
struct MonitoredBridge {
    setup: Setup,
    bridge: RunningBridge,
    served: HttpEndpoint,
    _socket: StopSwitch,
}

impl MonitoredBridge {
    async fn start(setup: Setup) -> Self {
        let bridge = setup.start().await;
        let (view, config) = (bridge.bridge.view(), crate::harness::bridge::config(setup.path()));
        std::fs::create_dir_all(&config.queue_manager.state_dir).unwrap();
        let (_, log) = log::layer(config.log, &[], Layout::Plain, NullLogSink, Timestamp::now);
        let handler = ControlHandler::new(Arc::clone(&view), tokio::sync::mpsc::channel(1).0, log);
        let (switch, stop) = StopSwitch::new();
        tokio::spawn(ControlSocket::bind(&config.admin.socket).unwrap().run(handler, stop));
        let options = PageOptions { disclosure: Disclosure::Nothing, hosts: Hosts::new(config.queue_manager, vec![]) };
        let served = HttpEndpoint::with_page(&bridge, Some(Arc::new(Page::new(view, Clock::start(), options)))).await;
        until("it is ready", || bridge.report().ready).await;
        Self { setup, bridge, served, _socket: switch }
    }

    async fn command(&self, json: bool) -> String {
        let config = ConfigArgs { config: self.setup.path().join("mqbridge.toml") };
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut route_context =
            CommandContext { out: &mut out, err: &mut err, environment: &|_| None, now: Timestamp::now() };
        let exit = status::run(&StatusArgs { config, json, keys: false, senders: false }, &mut route_context).await;
        assert_eq!(exit, Exit::Done, "{}", String::from_utf8_lossy(&err));
        String::from_utf8(out).unwrap()
    }

    async fn problems(&self) -> Value {
        serde_json::from_str::<Value>(&self.command(true).await).unwrap()["problems"].take()
    }

    /// Waits until the first problem contains `wanted`, on the status page and in both output formats of `mqbridge
    /// status`.
    async fn wait_for_problem(&self, wanted: &str) -> Value {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let mut problems = self.problems().await;
            let page: Value = serde_json::from_str(&self.served.ask("/status.json").await.1).unwrap();
            let output = self.command(false).await;
            let field = |name| problems[0][name].as_str().unwrap_or_default();
            let lines = format!("problem: {}\n  -> {}\n", field("text"), field("remedy"));
            if field("text").contains(wanted)
                && without_reasons(&page["problems"]) == without_reasons(&problems)
                && words(&output).starts_with(&words(&lines))
            {
                return problems[0].take();
            }
            assert!(Instant::now() < deadline, "{problems}\n{}\n{output}", page["problems"]);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn stalled_seconds(&self, destination: &str) -> f64 {
        let queue = destination.replace('\\', r"\\");
        self.served.scrape().await.of(&format!("mqbridge_outgoing_stalled_seconds{{queue=\"outgoing:{queue}\"}}"))
    }

    async fn wait_for_queue(&self, what: &str, holds: impl Fn(&OutgoingStatus) -> bool) {
        until(what, || self.bridge.report().outgoing.first().is_some_and(&holds)).await;
    }
}

/// The page leaves out the reasons of dead letters, which can quote them.
fn without_reasons(problems: &Value) -> Value {
    let mut problems = problems.clone();
    for problem in problems.as_array_mut().unwrap().iter_mut().filter(|it| it["kind"] == "dead-letters") {
        problem["text"] = problem["text"].as_str().unwrap().split(" could not deliver").next().into();
    }
    problems
}

#[tokio::test]
async fn a_healthy_session_without_order_acknowledgments_is_a_stall() {
    let mut receiver = ReferenceReceiver::start(OrderAckMode::Withheld);
    let setup = Setup::new("", &[("back", route(DESTINATION, "", TRANSACTIONAL))]);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    let observed = MonitoredBridge::start(setup).await;
    for number in 1..=3_u32 {
        let body = Bytes::copy_from_slice(&number.to_be_bytes());
        observed.setup.system.put("out", IncomingMessage::new(incoming("").address, body));
    }
    observed.wait_for_queue("all are sent", |queue| queue.unacknowledged_messages == 3).await;
    observed.wait_for_queue("the session acknowledges", |queue| queue.state == "connected").await;

    // No status request has been made yet, so the bridge must detect the start of the stall by itself.
    pass(SAMPLE).await;
    let began = Timestamp::now();
    pass(Duration::from_mins(6)).await;
    let problem = observed.wait_for_problem("3 messages waiting: transactional messages were sent, but no order").await;
    assert_eq!((&problem["kind"], &problem["subject"]), (&json!("destination-stalled"), &json!(DESTINATION)));
    let text = problem["text"].as_str().unwrap();
    assert!(text.starts_with(&format!("destination {DESTINATION} has made no progress for ")), "{text}");
    let since: Timestamp = text.split_once("(since ").unwrap().1.split_once(')').unwrap().0.parse().unwrap();
    assert!(since <= began, "{text}");
    assert!(problem["remedy"].as_str().unwrap().contains("can reach this bridge"), "{problem}");
    assert!(observed.stalled_seconds(DESTINATION).await >= 360.0);
    // Older versions of the command must still parse the response.
    let report = ask_status(&crate::harness::bridge::config(observed.setup.path()).admin.socket).await.unwrap();
    assert!(report.ready && report.outgoing[0].queue_messages == 3);

    // A new session makes the bridge resend everything immediately.
    receiver.switch_off();
    receiver.state().order_acks = OrderAckMode::AtOnce;
    receiver.switch_on();
    pass(Duration::from_mins(6)).await;
    observed.wait_for_queue("all have left", |queue| queue.queue_messages == 0 && queue.state != "failing").await;
    assert_eq!(observed.problems().await, json!([]));
    assert_eq!(observed.stalled_seconds(DESTINATION).await, 0.0);
    let output = observed.command(false).await;
    assert!(output.starts_with("bridge01 ("), "without problems nothing is added: {output}");
}

#[tokio::test]
async fn an_unreachable_machine_is_a_stall_although_its_messages_expire() {
    let machine = FakeQueueManager::new("win01");
    let destination = machine.queue("q");
    let setup = Setup::new("", &[("back", route(&destination, "", ""))]);
    setup.know(&[&machine]);
    let observed = MonitoredBridge::start(setup).await;
    observed.setup.system.put("out", IncomingMessage { expiration: Some(3_600_000), ..incoming("expires") });
    observed.setup.system.put("out", incoming("stays"));
    observed.wait_for_queue("both wait", |queue| queue.queue_messages == 2).await;
    let problem = observed.wait_for_problem("is failing, 2 messages waiting: cannot connect").await;
    assert_eq!(problem["kind"], "destination-failing");

    pass(Duration::from_mins(4)).await;
    observed.setup.set_forward(7200);
    observed.wait_for_queue("the first has expired", |queue| queue.expired_messages == 1).await;
    pass(SAMPLE).await;
    pass(Duration::from_mins(1)).await;
    let seconds = observed.stalled_seconds(&destination).await;
    assert!((300.0..3600.0).contains(&seconds), "{seconds}: neither expiry nor the wall clock counts");
    let problem = observed.wait_for_problem("), 1 message waiting: cannot connect").await;
    assert_eq!(problem["kind"], "destination-stalled");
}

#[tokio::test]
async fn destinations_that_senders_name_share_one_series() {
    let machine = FakeQueueManager::new("win01");
    let setup = Setup::new("", &[("in", inward("orders", "x", ""))]);
    setup.know(&[&machine]);
    let observed = MonitoredBridge::start(setup).await;
    let messages = [1, 2].map(|ordinal| {
        let mut message = message("orders", ordinal);
        let admin: FormatName = machine.queue(&format!("admin{ordinal}")).parse().unwrap();
        message.user.admin = QueueField::naming(&admin, Guid::NULL).unwrap();
        message.properties.ack_request = AckRequest(AckRequest::POSITIVE_ARRIVAL);
        message.properties.label = Some(WideText::from_text("secret"));
        message
    });
    assert!(send(observed.bridge.address, &messages).await);
    until("both wait", || observed.bridge.report().outgoing.iter().map(|queue| queue.queue_messages).eq([1, 1])).await;
    pass(SAMPLE).await;
    pass(Duration::from_mins(6)).await;
    assert!(observed.stalled_seconds("*").await >= 360.0);
    let metrics = observed.served.scrape().await;
    assert_eq!(metrics.series().filter(|series| series.starts_with("mqbridge_outgoing_stalled")).count(), 1);
    let problems = observed.problems().await;
    let kinds: Vec<_> = problems.as_array().unwrap().iter().map(|problem| &problem["kind"]).collect();
    assert_eq!(kinds, ["destination-stalled"], "both queues are on one machine");
    assert!(problems[0]["text"].as_str().unwrap().starts_with("2 destinations have made no progress"), "{problems}");
    assert!(!problems.to_string().contains("secret"), "{problems}");
}

#[tokio::test]
async fn neither_a_slow_queue_nor_pending_final_acknowledgments_are_a_stall() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let destination = machine.queue("q");
    let setup = Setup::new("", &[("back", route(&destination, "", TRANSACTIONAL))]);
    setup.know(&[&machine]);
    let observed = MonitoredBridge::start(setup).await;
    for number in 0..8 {
        observed.setup.system.put("out", incoming(&number.to_string()));
    }
    // The last message waits for five minutes.
    for message in &machine.wait_for(8).await[..8] {
        pass(SAMPLE).await;
        pass(Duration::from_secs(40)).await;
        assert!((40.0..300.0).contains(&observed.stalled_seconds(&destination).await));
        assert!(!observed.problems().await.to_string().contains("destination-stalled"));
        let acknowledgment = order_ack(machine.guid, observed.setup.guid, message);
        send_as(machine.guid, observed.bridge.address, [acknowledgment]).await;
    }
    observed.wait_for_queue("all await their final acknowledgment", |queue| queue.final_acks_awaited == 8).await;
    pass(SAMPLE).await;
    pass(Duration::from_mins(10)).await;
    assert_eq!(observed.stalled_seconds(&destination).await, 0.0);
    assert!(!observed.problems().await.to_string().contains("destination-stalled"));
}

#[tokio::test]
async fn a_route_whose_broker_confirms_nothing_is_stalled() {
    let setup = Setup::new("", &[("in", inward("orders", "x", ""))]);
    setup.system.confirm_after(Duration::from_mins(5));
    let observed = MonitoredBridge::start(setup).await;
    assert!(send(observed.bridge.address, &[message("orders", 1)]).await);
    until("it is stored", || observed.bridge.report().routes[0].queue_messages == 1).await;
    // The first request for the problems begins the wait at the latest.
    assert_eq!(observed.problems().await, json!([]));
    pass(Duration::from_secs(61)).await;
    let problem = observed.wait_for_problem("route in: the broker confirms nothing; no message has moved").await;
    assert_eq!(problem["kind"], "route-stalled");
    assert!(observed.bridge.report().ready);
    pass(Duration::from_mins(5)).await;
    until("it is confirmed", || observed.bridge.report().routes[0].queue_messages == 0).await;
    assert_eq!(observed.problems().await, json!([]));
}

fn order_ack(machine: Guid, bridge: Guid, about: &UserMessage) -> UserMessage {
    let header = about.transaction().unwrap();
    let (sequence_id, sequence_number) = (header.sequence_id, header.sequence_number);
    let body =
        OrderAckBody { sequence_id, sequence_number, previous_sequence_number: sequence_number - 1, reserved: [0; 20] };
    let id = MessageId { source: machine, ordinal: sequence_number };
    let mut message = UserMessage::new(id, 1, bridge, QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID));
    message.delivery = DeliveryMode::Recoverable;
    message.properties.class = MessageClass::ORDER_ACK;
    message.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    message.properties.set_body(body.encode(), 0);
    message
}

#[tokio::test]
async fn expired_messages_wait_for_room_among_the_dead_letters_and_windows_is_not_blamed() {
    let mut machine = FakeQueueManager::new("crowded");
    let back = route(&machine.queue("q"), "", "delivery = 'recoverable'");
    let setup = Setup::new("[store]\ndead_letter_quota = '1 MiB'", &[("back", back)]);
    setup.know(&[&machine]);
    let observed = MonitoredBridge::start(setup).await;
    for number in 0..3 {
        observed.setup.system.put("out", incoming(&format!("{number}{}", "x".repeat(600_000))));
    }
    observed.wait_for_queue("all are stored", |queue| queue.queue_messages == 3).await;
    observed.setup.set_forward(5 * 86_400);
    observed.wait_for_problem("dead_letter_quota is full").await;
    observed.bridge.purge("system$;deadletter").await.unwrap();
    observed.wait_for_queue("one moves while the machine is off", |queue| queue.queue_messages == 1).await;

    machine.switch_on().await;
    observed.wait_for_queue("it has connected", |queue| queue.state == "idle").await;
    pass(Duration::from_mins(2)).await;
    let kinds = async || -> Vec<_> {
        observed.problems().await.as_array().unwrap().iter().map(|problem| problem["kind"].clone()).collect()
    };
    assert_eq!(kinds().await, ["dead-letters-waiting", "dead-letters"]);
    observed.bridge.purge("system$;deadletter").await.unwrap();
    observed.wait_for_queue("the last one moves", |queue| queue.expired_messages == 3).await;
    observed.wait_for_problem("1 failed message that the bridge could not deliver").await;
    assert_eq!(kinds().await, ["dead-letters"]);
}
