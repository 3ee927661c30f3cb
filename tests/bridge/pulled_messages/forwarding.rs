//! The form and order in which pulled messages reach the broker.

use connector_api::memory::PublishResponse;
use connector_api::{Address, IncomingMessage, Value};
use msmq::wire::{MAX_PACKET_SIZE, MessageId};
use test_support::machine::FakeQueueManager;
use test_support::packets::guid;
use test_support::queued_packet::{Placement, QueueForm};
use test_support::wait::until;

use super::fixture::{ARRIVED, DEAD_LETTERS, ORIGIN, PLAIN, PULL, PullSetup, flag, frame, now, order, put};
use crate::harness::bridge::arrived as published;
use crate::harness::orders_route::{arrived, route};
use crate::harness::setup::{self, incoming};
use crate::harness::vectors::{decrypt_jwe, key};

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

#[tokio::test]
async fn every_form_is_published_in_order_with_its_origin() {
    let setup = PullSetup::new("journal = true", "");
    let running = setup.start().await;
    let forms = [
        QueueForm { priority: 1, extension_headers: Placement::Absent, ..order(1) },
        QueueForm { priority: 7, extension_headers: Placement::Behind, ..order(2) }.decrypted(),
        order(3).over_http(),
        order(4).signed(&[1; 128], b"not a certificate"),
        order(5).transactional(900, 17),
    ];
    put(&running, PULL, forms.iter().map(QueueForm::build)).await;
    let messages = published(&setup.system, forms.len()).await;
    for (message, form) in messages.iter().zip(&forms) {
        assert_eq!((&message.message_id, &message.body.bytes()[..]), (&form.id.to_string(), &form.body[..]));
        assert_eq!((message.priority, message.expiration), (form.priority, None));
        for (name, value) in [
            ("msmq-pulled-from", text(ORIGIN)),
            ("msmq-arrived", Value::Int(ARRIVED.into())),
            ("msmq-destination", text(r"DIRECT=OS:win01\private$\orders")),
            ("msmq-label", text(&form.label)),
            ("msmq-was-encrypted", Value::Bool(form.id.ordinal == 2)),
            ("msmq-windows-authenticated", Value::Bool(form.id.ordinal == 4)),
            ("msmq-authenticated", Value::Bool(false)),
        ] {
            assert_eq!(message.headers.get(name), Some(&value), "{name} of {}", form.id);
        }
        assert_eq!(message.headers.get("msmq-transaction").is_some(), form.transaction.is_some());
    }
    let journal = format!("{PULL};journal");
    running.wait_for_depth(&journal, 5).await;
    assert_eq!(running.export(&journal)[2].frame, frame(&forms[2].build()));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn extension_headers_do_not_count_against_the_size_limit() {
    let setup = PullSetup::new("", "");
    let running = setup.start().await;
    let packet = QueueForm::new(1, vec![7; MAX_PACKET_SIZE as usize - 200]).build();
    assert!(packet.len() > MAX_PACKET_SIZE as usize);
    put(&running, PULL, [packet]).await;
    assert_eq!(published(&setup.system, 1).await[0].body.bytes().len(), MAX_PACKET_SIZE as usize - 200);
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_message_is_still_a_pulled_one_after_a_crash() {
    let setup = PullSetup::new("", "");
    setup.system.disconnect("down");
    let running = setup.start().await;
    put(&running, PULL, [order(1).over_http().decrypted().build()]).await;
    running.crash().await;
    setup.system.reconnect();
    let running = setup.start().await;
    let message = published(&setup.system, 1).await.remove(0);
    assert!(&message.body.bytes()[..] == b"body 1" && flag(&message, "msmq-was-encrypted"));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn bodies_are_converted_and_extensions_unpacked() {
    let setup = PullSetup::new("", "body = 'json'\nunpack = 'rebus'");
    let running = setup.start().await;
    let form = QueueForm::new(1, "<?xml version=\"1.0\"?>\r\n<string>hi</string>").over_http().decrypted();
    put(&running, PULL, [QueueForm { extension: br#"{"rbs2-msg-id":"7"}"#.to_vec(), ..form }.build()]).await;
    let message = published(&setup.system, 1).await.remove(0);
    assert_eq!((&message.body.bytes()[..], message.headers.get("rbs2-msg-id")), (&b"\"hi\""[..], Some(&text("7"))));
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn bodies_are_resealed() {
    let setup = PullSetup::with(
        "[directory]\nkind = 'file'",
        "",
        "[security]\nreseal_for = 'consumer'\nreseal_as = 'jwe'",
        &[],
    );
    let consumer = key("qm-local-2048");
    std::fs::write(setup.path().join("consumer.pem"), consumer.public().to_pem().unwrap()).unwrap();
    let entry = format!("[[machine]]\nguid = '{}'\nname = 'consumer'\nkey_files = ['consumer.pem']\n", guid(1));
    std::fs::write(setup.path().join("directory.toml"), entry).unwrap();
    let running = setup.start().await;
    put(&running, PULL, [order(1).decrypted().build()]).await;
    let message = published(&setup.system, 1).await.remove(0);
    let jwe = std::str::from_utf8(message.body.bytes()).unwrap();
    assert_eq!(decrypt_jwe(jwe, &consumer), b"body 1".as_slice());
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_pulled_request_gets_a_reply_address_and_a_pulled_reply_finds_its_requester() {
    let mut machine = FakeQueueManager::new("service");
    machine.switch_on().await;
    let replies =
        "[from]\nqueue = 'private$\\replies'\n[to]\nconnector = 'memory'\nexchange = ''\nrouting_key = '{reply_to}'";
    let others = [("calls", setup::route(&machine.queue("calls"), "", "")), ("replies", replies.to_owned())];
    let setup = PullSetup::with("", "", "", &others);
    setup.know(&[&machine]);
    let running = setup.start().await;
    let request = IncomingMessage { correlation_id: Some("call-7".to_owned()), ..incoming("?") };
    setup.system.put("out", IncomingMessage { reply_to: Some("requester".to_owned()), ..request });
    let correlation_id = machine.wait_for(1).await[0].id().to_wire();
    let response = machine.queue("calls").strip_prefix("DIRECT=").map(str::to_owned);
    let reply = QueueForm { correlation_id, response, ..order(1) };
    for (count, queue, key) in [(1, PULL, "x"), (2, r"private$\replies", "requester")] {
        put(&running, queue, [reply.build()]).await;
        let reply = published(&setup.system, count).await.pop().unwrap();
        assert_eq!((reply.correlation_id.as_deref(), reply.reply_to.as_deref()), (Some("call-7"), Some("out")));
        assert_eq!(reply.address.routing_key, key);
    }
    running.bridge.stop().await.unwrap();
}

#[tokio::test]
async fn what_windows_hands_out_has_not_expired_and_keeps_the_time_that_is_left() {
    for from in ["", "ignore_expiry = true"] {
        let setup = PullSetup::new(from, "");
        let running = setup.start().await;
        let sent = |ordinal, age, limit| {
            QueueForm { sent_time: now() - age, reach_queue_by: 5, time_to_be_received: limit, ..order(ordinal) }
                .build()
        };
        let packets = [sent(1, 7200, u32::MAX), sent(2, 70, 2), sent(3, 7200, 0), sent(4, 0, 0), sent(5, 7200, 10_800)];
        put(&running, PULL, packets).await;
        running.wait_for_depth(PULL, 0).await;
        assert_eq!((arrived(&setup), running.depth(DEAD_LETTERS)), (vec![1, 2, 3, 4, 5], 0));
        let mut left: Vec<_> = setup.system.arrived().iter().map(|message| message.expiration).collect();
        let last = left.pop().unwrap();
        assert_eq!(left, [None; 4]);
        assert_eq!(last.is_some_and(|millis| millis <= 3_600_000), from.is_empty(), "{last:?}");
        running.bridge.stop().await.unwrap();
    }
}

#[tokio::test]
async fn transactional_messages_of_any_sender_do_not_overtake_after_a_negative_confirm() {
    let (name, text) = route("plain", "", "");
    let setup = PullSetup::with("", "", "", &[(name, text.replace("\"x\"", "\"{label}\""))]);
    let second = Address { exchange: "plain".to_owned(), routing_key: "order 2".to_owned() };
    setup.system.treat(second.clone(), PublishResponse::Nack);
    let running = setup.start().await;
    let from = |ordinal: u32| {
        let id = MessageId { source: guid(ordinal as u8 / 3), ordinal };
        QueueForm { id, ..order(ordinal) }.transactional(ordinal, 0).build()
    };
    put(&running, PLAIN, (1..=9).map(from)).await;
    until("the route fails", || running.report().routes.iter().any(|it| it.name == name && it.reason.is_some())).await;
    assert_eq!(arrived(&setup), [1]);
    setup.system.treat(second, PublishResponse::Accept);
    running.wait_for_depth(PLAIN, 0).await;
    assert_eq!(arrived(&setup), (1..=9).collect::<Vec<_>>());
    running.bridge.stop().await.unwrap();
}
