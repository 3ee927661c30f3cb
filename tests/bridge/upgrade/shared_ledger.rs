//! The kept messages and the shared ledger of a killed bridge of version 0.3.0, and of one of 0.7.0.

use connector_api::{Address, IncomingMessage};
use msmq::wire::{MessageClass, UserMessage};
use test_support::machine::FakeQueueManager;
use test_support::thread_log;
use test_support::upgrade_fixtures::{manifest, unpack};
use test_support::wait::{eventually, until};

use super::{acknowledge, contents, make_original, ordinals, published, received, set_clock};
use crate::harness::bridge::store;
use crate::harness::setup::{Builder, RunningBridge, Setup};

/// A fixture, a minute after its kill, and the number of its messages.
type State = (&'static str, i64, usize);

const FORMAT_3: State = ("format-3-ledger", 1_798_578_829, 11);
const FORMAT_4: State = ("format-4", 1_799_180_224, 15);
const RECEIPTS: &str = r"outgoing:DIRECT=OS:win02\private$\receipts";

/// Returns the folder of the killed bridge with the broker as it left it, and `win02`, which is on.
async fn unpacked((name, restarted_at, _): State, builder: Builder) -> (Setup, FakeQueueManager) {
    let mut setup = builder.impatient().build();
    unpack(name, setup.path());
    make_original(&setup.path().join("state/store.watermark"));
    set_clock(&setup, restarted_at);
    setup.guid = received(&setup, "receipt-1").id().source;

    let entries = (0..).map_while(|offset| std::fs::read(setup.path().join(format!("ledger/{offset}"))).ok());
    setup.system.replace_stream("receipts.ledger", entries.map(Into::into).collect());
    setup.system.single_active_consumer("receipts");
    setup.system.declare("notices");
    // The first two were acknowledged, but a broker can lose an acknowledgment.
    (1..=6).for_each(|number| setup.system.put("receipts", IncomingMessage { redelivered: true, ..receipt(number) }));

    let mut win02 = FakeQueueManager::new("win02");
    win02.switch_on().await;
    setup.know(&[&win02]);
    (setup, win02)
}

async fn start(setup: &Setup) -> RunningBridge {
    setup.start_on(store(&setup.path().join("state")).await).await
}

fn receipt(number: u32) -> IncomingMessage {
    let address = Address { exchange: String::new(), routing_key: "receipts".to_owned() };
    let receipt = IncomingMessage::new(address, format!("receipt {number}").into());
    IncomingMessage { message_id: Some(format!("id {number}")), ..receipt }
}

async fn wait_for_body(machine: &FakeQueueManager, body: &[u8]) -> UserMessage {
    let find = || machine.inbox.messages().into_iter().find(|message| message.properties.body == body);
    eventually("the message arrives", find).await
}

/// Checks that the four open receipts are sent with their former ids and positions, and only then a new one. Returns it.
async fn complete_receipts(setup: &Setup, win02: &FakeQueueManager, running: &RunningBridge) -> UserMessage {
    let identity = |message: &UserMessage| {
        let position = message.transaction().map(|header| (header.sequence_id, header.sequence_number));
        (message.id(), position, message.properties.body.clone())
    };
    let open = [3, 4, 5, 6].map(|number| received(setup, &format!("receipt-{number}")));
    assert_eq!(win02.wait_for(4).await[..4].iter().map(identity).collect::<Vec<_>>(), open.each_ref().map(identity));
    until("only the first two are settled", || setup.system.unsettled("receipts") == 4).await;
    acknowledge(win02, setup, running, &open[3], MessageClass::ORDER_ACK).await;
    until("all are settled", || setup.system.waiting("receipts") + setup.system.unsettled("receipts") == 0).await;

    setup.system.put("receipts", receipt(7));
    let new = wait_for_body(win02, b"receipt 7").await;
    let is_expected = |message: &UserMessage| open.iter().chain([&new]).any(|it| identity(it) == identity(message));
    assert!(win02.inbox.messages().iter().all(is_expected), "Windows would accept a receipt twice");
    assert!((1..=6).all(|number| received(setup, &format!("receipt-{number}")).id() != new.id()));
    new
}

#[tokio::test]
async fn every_message_is_there_before_and_after_a_run_without_a_broker() {
    for state in [FORMAT_3, FORMAT_4] {
        let ((setup, mut win02), expected) = (unpacked(state, Builder::in_process()).await, manifest(state.0));
        assert_eq!(expected.values().map(Vec::len).sum::<usize>(), state.2);
        assert_eq!(contents(&setup).await, expected);

        win02.switch_off().await;
        setup.system.disconnect("away");
        let running = start(&setup).await;
        for (queue, messages) in &expected {
            assert_eq!(running.peek(queue).len(), messages.len(), "{queue}");
        }
        running.bridge.stop().await.unwrap();
        assert_eq!(contents(&setup).await, expected);
    }
}

#[tokio::test]
async fn the_same_bridge_completes_its_open_deliveries() {
    for state in [FORMAT_3, FORMAT_4] {
        let (setup, win02) = unpacked(state, Builder::in_process()).await;
        let running = start(&setup).await;
        complete_receipts(&setup, &win02, &running).await;
        running.wait_for_depth(RECEIPTS, 1).await;
        running.crash().await;
    }
}

#[tokio::test]
async fn another_bridge_takes_the_open_deliveries_over_from_the_ledger_alone() {
    for state in [FORMAT_3, FORMAT_4] {
        thread_log::install();
        let (mut setup, win02) = unpacked(state, Builder::in_process().name("bridge02")).await;
        setup.guid = FakeQueueManager::new("bridge02").guid;
        let running = setup.start().await;
        assert_eq!(complete_receipts(&setup, &win02, &running).await.id().source, setup.guid);
        assert!(
            eventually("the takeover", || thread_log::take_lines("takeover_finished").pop()).await.contains("count=4")
        );
        running.crash().await;
    }
}

#[tokio::test]
async fn every_kind_of_kept_message_is_replayed_once_its_cause_is_gone() {
    let (setup, win02) = unpacked(FORMAT_3, Builder::in_process().settings("accept_as = ['linuxbox']")).await;
    let notices = std::fs::read_to_string(setup.path().join("routes/notices.toml")).unwrap();
    setup.write("routes/notices.toml", notices.replace("1 MiB", "2 MiB"));
    let running = start(&setup).await;
    let last = complete_receipts(&setup, &win02, &running).await;
    acknowledge(&win02, &setup, &running, &last, MessageClass::ORDER_ACK).await;

    for queue in
        [r"private$\invoices;failed", "system$;deadletter", "system$;refused", "system$;unsendable", "system$;deadxact"]
    {
        let counts = running.replay(queue).await;
        assert_eq!(counts.messages, 1, "{queue}: {counts:?}");
    }
    assert_eq!(ordinals(&published(&setup, "invoices", 2).await), [1, 3]);
    assert_eq!(ordinals(&published(&setup, "quotes", 1).await), [2]);
    wait_for_body(&win02, &b"notice ".repeat(150_000)).await;
    wait_for_body(&win02, b"receipt 1").await;
    assert_eq!(running.ordinals("system$;refused"), [4], "the payment is still not encrypted");
    running.crash().await;
}

/// Version 0.7.0 has returned the third notice, and has noted in the route's history that it did not fit.
#[tokio::test]
async fn a_route_that_lacked_room_continues_and_recognises_its_redeliveries() {
    let (setup, _win02) = unpacked(FORMAT_4, Builder::in_process()).await;
    let mut win03 = FakeQueueManager::new("win03");
    win03.switch_on().await;
    setup.know(&[&win03]);
    let body = |number| format!("notice {number} ").repeat(45_000);
    // The first two were acknowledged, but a broker can lose an acknowledgment.
    for number in 1..=3 {
        let address = Address { exchange: String::new(), routing_key: "notices".to_owned() };
        let notice = IncomingMessage::new(address, body(number).into());
        let message_id = Some(format!("id {number}"));
        setup.system.put("notices", IncomingMessage { message_id, redelivered: true, ..notice });
    }
    let running = start(&setup).await;
    until("all are settled", || setup.system.waiting("notices") + setup.system.unsettled("notices") == 0).await;
    let arrived = win03.wait_for(3).await;
    assert!(arrived.iter().map(|message| &message.properties.body[..]).eq([1, 2, 3].map(body).map(String::into_bytes)));
    assert_eq!(ordinals(&published(&setup, "samples", 2).await), [5, 6]);
    running.crash().await;
}
