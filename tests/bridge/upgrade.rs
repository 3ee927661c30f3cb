//! The bridge continues the work that the released version had in hand when it was killed.
//! `tests/fixtures/upgrade/README.md` describes that state.

mod format_5;
mod shared_destination;
mod shared_ledger;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use connector_api::{Address, IncomingMessage, Message, Value};
use mqbridge::internals::store::StoredMessage;
use msmq::net::Clock;
use msmq::wire::{
    DeliveryMode, FinalAckBody, Frame, MessageClass, MessageId, OrderAckBody, Packet, QueueField, UserMessage, WideText,
};
use sha2::{Digest, Sha256};
use test_support::machine::FakeQueueManager;
use test_support::queued_packet::QueueForm;
use test_support::remote_read::RemoteReadServer;
use test_support::upgrade_fixtures::{manifest, unpack};
use test_support::wait::{eventually, until};
use test_support::{hex, thread_log};

use crate::harness::bridge::{message, send_as, store};
use crate::harness::memory_store::read_all;
use crate::harness::orders_route::{ORDERS, ordinal};
use crate::harness::sender;
use crate::harness::setup::{RunningBridge, Setup};

const STATE: &str = "format-3-late";
/// A minute after the kill.
const RESTARTED_AT: i64 = 1_798_353_054;
const PULLED: &str = r"pull:win01\private$\orders";
const INVOICES: &str = r"private$\invoices";
const LEDGER: &str = r"outgoing:DIRECT=OS:win02\private$\ledger";
const LEDGER_SENT: &str = r"sent:DIRECT=OS:win02\private$\ledger";
const NOTICES: &str = r"outgoing:DIRECT=OS:win03\private$\notices";
const DEAD_LETTERS: &str = "system$;deadletter";

/// The state and routes of the released version, and the machines that they name. `win02` and `win03` are off.
struct Site {
    setup: Setup,
    win01: RemoteReadServer,
    win02: FakeQueueManager,
    win03: FakeQueueManager,
}

impl Site {
    /// The state is where the released version left it.
    fn in_place() -> Self {
        let site = Self::copied();
        make_original(&site.setup.path().join("state/store.watermark"));
        site
    }

    /// The state was copied, as for a move to another host.
    fn copied() -> Self {
        let win01 = RemoteReadServer::running();
        win01.allow_anonymous(true);
        win01.create_queue(ORDERS);
        let machine = format!("[machines.win01]\nhost = '127.0.0.1'\nport = {}\nlogin = 'none'", win01.rpc_port());
        let mut setup = Setup::new(&machine, &[]);
        unpack(STATE, setup.path());
        set_clock(&setup, RESTARTED_AT);
        setup.guid = received(&setup, "entry-1").id().source;
        for queue in ["ledger", "prices", "notices"] {
            setup.system.declare(queue);
        }
        let [win02, win03] = ["win02", "win03"].map(FakeQueueManager::new);
        setup.know(&[&win02, &win03]);
        Self { setup, win01, win02, win03 }
    }

    async fn start(&self) -> RunningBridge {
        self.setup.start_on(store(&self.setup.path().join("state")).await).await
    }
}

/// Sets the bridge's clock to a fixed time, so that nothing in a state expires as the fixture ages.
fn set_clock(setup: &Setup, unix_seconds: i64) {
    setup.set_forward(unix_seconds - Clock::start().unix_now().cast_signed());
}

/// Returns the messages in the store by queue, in the form of the manifest.
async fn contents(setup: &Setup) -> BTreeMap<String, Vec<String>> {
    let store = store(&setup.path().join("state")).await;
    let queues = store.queues().into_iter();
    let queues = queues.map(|(name, queue)| (name, read_all(&store, queue).iter().map(described).collect()));
    queues.filter(|(_, rows): &(_, Vec<_>)| !rows.is_empty()).collect()
}

/// Sends an order acknowledgment from `win02`, or with any other class a final one.
async fn acknowledge(
    win02: &FakeQueueManager,
    setup: &Setup,
    running: &RunningBridge,
    about: &UserMessage,
    class: MessageClass,
) {
    let header = about.transaction().unwrap();
    let (sequence_id, sequence_number) = (header.sequence_id, header.sequence_number);
    let previous_sequence_number = header.previous_sequence_number;
    let (ordinal, body) = if class == MessageClass::ORDER_ACK {
        let body = OrderAckBody { sequence_id, sequence_number, previous_sequence_number, reserved: [0; 20] };
        // The bridge would drop a second acknowledgment with the same id.
        (!about.id().ordinal, body.encode())
    } else {
        (3, FinalAckBody { sequence_id, sequence_number, previous_sequence_number, message: about.id() }.encode())
    };
    let order_queue = QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID);
    let mut ack = UserMessage::new(MessageId { source: win02.guid, ordinal }, 1, setup.guid, order_queue);
    // The session acknowledges a recoverable message sooner.
    ack.delivery = DeliveryMode::Recoverable;
    ack.properties.class = class;
    ack.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    ack.properties.set_body(body, 0);
    send_as(win02.guid, running.address, [ack]).await;
}

/// Waits until the broker has `count` messages with this routing key, and returns them.
async fn published(setup: &Setup, routing_key: &str, count: usize) -> Vec<Message> {
    eventually(&format!("{count} messages for {routing_key}"), || {
        let mut messages = setup.system.arrived();
        messages.retain(|message| message.address.routing_key == routing_key);
        (messages.len() >= count).then_some(messages)
    })
    .await
}

/// A watermark names the file that it was written to, so an unpacked one marks the store as a restored copy. This gives
/// it the identity of the unpacked file, as the released version computes it.
fn make_original(watermark: &Path) {
    let file = fs::metadata(watermark).unwrap();
    let birth = file.created().map_or(file.ino(), |time| time.duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64);
    let text = fs::read_to_string(watermark).unwrap();
    let mut contents: serde_json::Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    contents["birth"] = birth.into();
    let json = contents.to_string();
    fs::write(watermark, format!("{json}\n{:08x}\n", crc32fast::hash(json.as_bytes()))).unwrap();
}

/// Returns a message that `win02` received from the released version.
fn received(setup: &Setup, name: &str) -> UserMessage {
    user_message(fs::read(setup.path().join("received").join(name)).unwrap().into())
}

fn user_message(packet: bytes::Bytes) -> UserMessage {
    match Packet::decode(&Frame::new(packet).unwrap()).unwrap() {
        Packet::User(message) => *message,
        other => panic!("{other:?}"),
    }
}

/// Formats a message as a line of the manifest.
fn described(stored: &StoredMessage) -> String {
    let hash = hex::encode(&Sha256::digest(&stored.frame));
    let why = stored.reason.as_ref().map(|why| format!("{}\t{:#06x}\t{}", why.origin, why.class, why.reason));
    let (priority, why) = (stored.position.priority(), why.as_deref().unwrap_or("-\t-\t-"));
    format!("{priority}\t{}\t{}\t{hash}\t{why}", stored.received_at, stored.marks)
}

/// Returns a message of the broker's queue `ledger`, as the released version got it from RabbitMQ.
fn entry(number: i64) -> IncomingMessage {
    let address = Address { exchange: String::new(), routing_key: "ledger".to_owned() };
    let mut entry = IncomingMessage::new(address, format!("entry {number}").into());
    entry.message_id = (number % 2 == 1).then(|| format!("id {number}"));
    entry.headers.set("part", Value::Int(number));
    entry
}

/// Returns the ordinals of the messages, after checking that each has its own body.
fn ordinals(messages: &[Message]) -> Vec<u32> {
    let checked = |message: &Message| {
        let ordinal = ordinal(&message.message_id);
        assert_eq!(message.body.bytes()[..], *format!("body {ordinal}").as_bytes());
        ordinal
    };
    messages.iter().map(checked).collect()
}

#[tokio::test]
async fn every_message_is_there_before_and_after_a_run_without_peers() {
    let (site, expected) = (Site::in_place(), manifest(STATE));
    assert_eq!(expected.values().map(Vec::len).sum::<usize>(), 17);
    assert_eq!(contents(&site.setup).await, expected);

    site.setup.system.disconnect("away");
    let running = site.start().await;
    for (queue, messages) in &expected {
        assert_eq!(running.peek(queue).len(), messages.len(), "{queue}");
    }
    running.bridge.stop().await.unwrap();
    assert_eq!(contents(&site.setup).await, expected);
}

#[tokio::test]
async fn pulled_messages_are_forwarded_before_new_ones() {
    let site = Site::in_place();
    site.win01.push(ORDERS, QueueForm::new(5, "body 5").build());
    let running = site.start().await;
    let messages = published(&site.setup, "orders", 4).await;
    assert_eq!(ordinals(&messages), [2, 3, 4, 5]);
    for message in &messages[..3] {
        assert_eq!(message.headers.get("msmq-pulled-from"), Some(&Value::Text(r"win01\private$\orders".to_owned())));
        assert_eq!(message.headers.get("msmq-redelivered"), Some(&Value::Bool(true)));
    }
    running.wait_for_depth(PULLED, 0).await;
    assert_eq!(running.depth(&format!("{PULLED};failed")), 1);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn waiting_messages_are_forwarded_and_their_repeats_dropped() {
    let site = Site::in_place();
    let store = store(&site.setup.path().join("state")).await;
    let repeat = read_all(&store, store.queues().into_iter().find(|(name, _)| name == INVOICES).unwrap().1).remove(1);
    let repeat = user_message(repeat.frame);
    let running = site.setup.start_on(store).await;
    // The sender has sent this one after the kill, under a number that it had used before.
    let reused = sender::message("invoices", 6);
    send_as(sender::source(), running.address, [repeat, reused, sender::message("invoices", 8)]).await;
    assert_eq!(ordinals(&published(&site.setup, "invoices", 4).await), [6, 7, 6, 8]);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn set_aside_messages_and_dead_letters_can_be_replayed() {
    let site = Site::in_place();
    let running = site.start().await;
    running.wait_for_depth(INVOICES, 0).await;
    assert_eq!(running.shift(&format!("{INVOICES};failed"), INVOICES, &[]).await.unwrap().messages, 2);
    assert_eq!(ordinals(&published(&site.setup, "invoices", 4).await), [6, 7, 1, 2]);
    assert_eq!(running.shift(DEAD_LETTERS, r"private$\quotes", &[]).await.unwrap().messages, 2);
    assert_eq!(ordinals(&published(&site.setup, "quotes", 2).await), [3, 4]);
    assert_eq!(running.ordinals(DEAD_LETTERS), [5], "the misaddressed one stays");
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn outgoing_messages_that_the_broker_no_longer_has_are_sent() {
    let mut site = Site::in_place();
    site.win03.switch_on().await;
    let running = site.start().await;
    let messages = site.win03.wait_for(2).await;
    assert_eq!(messages.iter().map(|it| &it.properties.body[..]).collect::<Vec<_>>(), [b"notice 1", b"notice 2"]);
    running.wait_for_depth(NOTICES, 0).await;
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn redeliveries_are_recognised_and_keep_their_ids_and_sequence_numbers() {
    thread_log::install();
    for is_copy in [false, true] {
        let mut site = if is_copy { Site::copied() } else { Site::in_place() };
        site.win02.switch_on().await;
        let Site { setup, win02, .. } = &site;
        // The first was acknowledged, but a broker can lose an acknowledgment.
        for number in 1..=4 {
            setup.system.put("ledger", IncomingMessage { redelivered: true, ..entry(number) });
        }
        setup.system.put("ledger", entry(5));
        let running = site.start().await;
        assert_eq!(thread_log::take_lines("store_restored").len(), usize::from(is_copy));

        let before = ["entry-1", "entry-2", "entry-3", "entry-4"].map(|name| received(setup, name));
        for (again, before) in win02.wait_for(3).await.iter().zip(&before[1..]) {
            assert_eq!((again.id(), &again.properties.body), (before.id(), &before.properties.body));
            let place = |it: &UserMessage| it.transaction().map(|it| (it.sequence_id, it.sequence_number));
            assert_eq!(place(again), place(before));
        }
        running.wait_for_depth(LEDGER, 4).await;
        until("only the new one is open", || setup.system.unsettled("ledger") == 1).await;
        let routes = running.report().return_routes;
        assert_eq!(routes.iter().find(|route| route.name == "ledger").unwrap().duplicates, 4);

        acknowledge(win02, setup, &running, &before[3], MessageClass::ORDER_ACK).await;
        let is_new = |message: &UserMessage| message.properties.body == "entry 5";
        let new = eventually("the new one", || win02.inbox.messages().into_iter().find(is_new)).await;
        assert!(before.iter().all(|old| old.id() != new.id()), "{}", new.id());

        running.wait_for_depth(LEDGER_SENT, 4).await;
        acknowledge(win02, setup, &running, &before[0], MessageClass::ACK_RECEIVE).await;
        running.wait_for_depth(LEDGER_SENT, 3).await;
        running.crash().await;
    }
}

#[tokio::test]
async fn redeliveries_that_come_after_new_messages_and_a_restart_are_recognised() {
    let mut site = Site::in_place();
    site.win02.switch_on().await;
    let Site { setup, win02, .. } = &site;
    setup.system.put("ledger", entry(5));
    let running = site.start().await;
    acknowledge(win02, setup, &running, &win02.wait_for(3).await[2], MessageClass::ORDER_ACK).await;
    acknowledge(win02, setup, &running, &win02.wait_for(4).await[3], MessageClass::ORDER_ACK).await;
    until("the new one is settled", || setup.system.unsettled("ledger") == 0).await;
    running.bridge.stop().await.unwrap();

    (1..=4).for_each(|number| setup.system.put("ledger", IncomingMessage { redelivered: true, ..entry(number) }));
    let running = site.start().await;
    until("they are settled", || setup.system.waiting("ledger") + setup.system.unsettled("ledger") == 0).await;
    let bodies: Vec<_> = win02.inbox.messages().into_iter().map(|message| message.properties.body).collect();
    assert_eq!(
        (bodies, running.depth(LEDGER)),
        (["entry 2", "entry 3", "entry 4", "entry 5"].map(Into::into).into(), 0)
    );
    running.crash().await;
}

#[tokio::test]
async fn replies_find_their_requests_by_either_convention() {
    let site = Site::in_place();
    let running = site.start().await;
    let [first, second] = ["request-1", "request-2"].map(|name| received(&site.setup, name));
    let replies =
        [(4, first.id().to_wire()), (5, second.properties.correlation_id)].map(|(ordinal, correlation_id)| {
            let mut reply = message(site.win02.guid, r"OS:bridge01\private$\replies", ordinal);
            reply.properties.correlation_id = correlation_id;
            reply
        });
    send_as(site.win02.guid, running.address, replies).await;
    for (client, call) in [("client-1", "call 1"), ("client-2", "call 2")] {
        assert_eq!(published(&site.setup, client, 1).await[0].correlation_id.as_deref(), Some(call));
    }
    running.bridge.stop().await.unwrap();
}
